#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The second day of a Deployment that is restored: whatever changes or fails, its new pods become
Ready, and answer as a pod without Stasis does. TAP.

Each row starts such a pod at the same moment, and prints how much later the other one was Ready.
STASIS_DELAY_LIMIT=15 makes more seconds than that a failure, for a machine that does nothing else."""
import copy
import itertools
import json
import os
import shutil
import signal
import sys

sys.dont_write_bytecode = True
import product  # noqa: E402
import machine  # noqa: E402
import restores  # noqa: E402
import server_images  # noqa: E402
import servers  # noqa: E402
import suite  # noqa: E402
from agent_faults import agent_processes, agents_leaving, halt_operations, halted_operation  # noqa: E402
from api import wait_until  # noqa: E402
from harness import contains, equal, expect  # noqa: E402
from harness.processes import kill_at_once  # noqa: E402
from servers import AGENT_NAMESPACE, NAMESPACE, container_of, spec_of  # noqa: E402

NODE = "n2"
# Like a server with a pid file, it does not start beside the files of another.
GUARDED = ["sh", "-ec", 'test ! -e /tmp/lock; touch /tmp/lock; exec /bin/cuda-server "$@"', "sh"]
FILES_CHANGED = "restore-supervisor"  # a fault point: the restore has changed the files of its target
rollouts = itertools.count()


def configure(cluster, setting="one", key="key-one"):
    cluster.apply(json.dumps({"apiVersion": "v1", "kind": "List", "items": [
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "web"}, "data": {"value": setting}},
        {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "web"}, "stringData": {"value": key}},
    ]}), NAMESPACE)


def manifest(cluster, node=NODE, command=None, more_args=(), variable="1", image=server_images.CUDA):
    """Without `command`, only the image knows what it starts."""
    made = servers.cuda_deployment(cluster, "web", image, node=node, env={"SERVER_A": variable, "DEBUG": "1"},
                                   args=["@/config/value", "@/secret/value", *more_args])
    spec_of(made)["volumes"] = [{"name": "config", "configMap": {"name": "web"}},
                                {"name": "secret", "secret": {"secretName": "web"}}]
    container_of(made)["volumeMounts"] = [{"name": name, "mountPath": f"/{name}"} for name in ("config", "secret")]
    if command:
        container_of(made)["command"] = command
    return made


def roll_out(cluster, made, snapshot):
    """Replaces the pods of `web`, and those of its twin `cold`, which knows nothing of Stasis."""
    made["spec"]["template"]["metadata"]["annotations"] = {"rollout": str(next(rollouts))}
    twin = copy.deepcopy(made)
    twin["metadata"]["name"] = "cold"
    twin["spec"]["selector"]["matchLabels"] = twin["spec"]["template"]["metadata"]["labels"] = {"app": "cold"}
    shaped = servers.snapshotctl(cluster, "shape", made, "--checkpoint-id", snapshot).stdout
    cluster.apply(f"{shaped}---\n{json.dumps(twin)}", NAMESPACE)


def expect_like_twin(cluster, restored, restarts=0):
    """Returns the name of the new pod, and its answer."""
    (pod,), (twin,) = servers.wait_rollout(cluster, "web", 150), servers.wait_rollout(cluster, "cold", 150)
    name, answer = pod["metadata"]["name"], servers.ask(cluster, pod)
    equal(answer, {**servers.ask(cluster, twin), "restored": restored}, cluster.logs(name, NAMESPACE))
    equal(pod["status"]["containerStatuses"][0]["restartCount"], restarts, "restarts")
    delay = servers.seconds_until_ready(pod) - servers.seconds_until_ready(twin)
    print(f"# Ready {delay:.0f} s later than a cold pod", flush=True)
    expect(delay <= float(os.environ.get("STASIS_DELAY_LIMIT", "inf")), f"less delay than {delay} s")
    return name, answer


def expect_cold(cluster, agents, code, *reasons):
    """Log, event and metric say why. Returns the answer."""
    name, answer = expect_like_twin(cluster, restored=False)
    event = product.wait_event(cluster, name, "RestoreFailed", NAMESPACE)
    log = cluster.logs(name, NAMESPACE)
    contains(log, "Falling back to cold start", f"[{code}]", *reasons)
    contains(event, code, *reasons)
    contains(agents.page(NODE, "/metrics"), f'stasis_failures_total{{operation="restore",code="{code}"}}')
    expect("key-" not in log + event, f"no value of the Secret in {log!r} and {event!r}")
    return answer


def store_of(agents):
    return agents.store() / ".namespaces" / NAMESPACE


def test_unchanged(cluster, _):
    """nothing has changed: the pod is restored on the other node, with a command of its own or without"""
    for snapshot, command in (("warm", None), ("guarded", GUARDED)):
        roll_out(cluster, manifest(cluster, command=command), snapshot)
        expect_like_twin(cluster, restored=True)


def test_argument(cluster, agents):
    """a changed argument"""
    roll_out(cluster, manifest(cluster, more_args=["--new"]), "warm")
    contains(expect_cold(cluster, agents, "target-template", "argument")["arguments"], "--new")


def test_variable(cluster, agents):
    """a changed variable"""
    roll_out(cluster, manifest(cluster, variable="2"), "warm")
    equal(expect_cold(cluster, agents, "target-template", "SERVER_A")["SERVER_A"], "2")


def changed_object(cluster, agents, file, **change):
    configure(cluster, **change)
    try:
        roll_out(cluster, manifest(cluster), "warm")
        equal(expect_cold(cluster, agents, "target-template", file)[f"@{file}"], *change.values())
    finally:
        configure(cluster)


def test_config_map(cluster, agents):
    """a changed ConfigMap"""
    changed_object(cluster, agents, "/config/value", setting="two")


def test_secret(cluster, agents):
    """a rotated Secret"""
    changed_object(cluster, agents, "/secret/value", key="key-two")


def test_image(cluster, agents):
    """another image"""
    roll_out(cluster, manifest(cluster, image=server_images.CUDA_NEXT), "warm")
    equal(expect_cold(cluster, agents, "target-image")["SERVER_IMAGE"], "2")


def test_deleted(cluster, agents):
    """the snapshot was deleted"""
    snapshot = store_of(agents) / "warm"
    away = snapshot.rename(snapshot.with_name(".away"))
    try:
        roll_out(cluster, manifest(cluster), "warm")
        expect_cold(cluster, agents, "snapshot-missing")
    finally:
        away.rename(snapshot)


def test_damaged(cluster, agents):
    """the snapshot is damaged"""
    restores.damage(store_of(agents), "guarded", "damaged")
    roll_out(cluster, manifest(cluster, command=GUARDED), "damaged")
    expect_cold(cluster, agents, "snapshot-damaged")


def test_static_command(cluster, _):
    """an image whose own command is linked statically starts cold, and the event says what to add"""
    made = servers.deployment("static", "busybox:latest", NODE, args=["httpd", "-f", "-p", "8080", "-h", "/bin"],
                              probe="/busybox")
    spec_of(made)["securityContext"]["runAsUser"] = 1000
    servers.apply_shaped(cluster, made, "warm")
    pod, = servers.wait_rollout(cluster, "static")
    contains(product.wait_event(cluster, pod["metadata"]["name"], "RestoreFailed", NAMESPACE), "target-command",
             "`command`")
    equal(servers.wait_rollout(cluster, "static")[0]["status"]["containerStatuses"][0]["restartCount"], 0)
    cluster.delete("deployment", "static", NAMESPACE)


def test_agent_stopped(cluster, agents):
    """the agent is stopped; when it is back, it reports why the pod started cold, and leaves it alone"""
    with agents_leaving(cluster, agents):
        wait_until(lambda: not cluster.list("pods", AGENT_NAMESPACE), "the agents to be gone", 90)
        # As on a node that has never had an agent.
        shutil.rmtree(cluster.nodes[NODE].directory / "lib/kubelet/seccomp")
        roll_out(cluster, manifest(cluster), "warm")
        name, _ = expect_like_twin(cluster, restored=False)
        contains(cluster.logs(name, NAMESPACE), "Falling back to cold start", "[agent-absent]")
    contains(product.wait_event(cluster, name, "RestoreFailed", NAMESPACE), "target-started", "agent-absent")
    contains(agents.page(NODE, "/metrics"), 'code="target-started"')
    pod, = servers.wait_rollout(cluster, "web")
    equal((pod["metadata"]["name"], pod["status"]["containerStatuses"][0]["restartCount"]), (name, 0))


def test_agent_killed(cluster, agents):
    """the agent and its operation are killed during the restore; the cold start sees no file of the snapshot"""
    halt_operations(cluster, agents, FILES_CHANGED)
    roll_out(cluster, manifest(cluster, command=GUARDED), "guarded")
    operation = halted_operation(cluster, NODE)
    agent = int(machine.read(f"/proc/{operation}/stat").rpartition(")")[2].split()[1])
    with agents_leaving(cluster, agents):
        kill_at_once([agent, operation])
        name, _ = expect_like_twin(cluster, restored=False)
        contains(cluster.logs(name, NAMESPACE), "[agent-absent]")


def test_all_killed(cluster, agents):
    """also the process that would undo the restore is killed: a new container starts cold"""
    halt_operations(cluster, agents, FILES_CHANGED)
    roll_out(cluster, manifest(cluster, command=GUARDED), "guarded")
    halted_operation(cluster, NODE)
    with agents_leaving(cluster, agents):
        kill_at_once(agent_processes(cluster, NODE))
        name, _ = expect_like_twin(cluster, restored=False, restarts=1)
        contains(cluster.logs(name, NAMESPACE), "A restore has left its files in the previous container")


def test_queued(cluster, agents):
    """a pod whose restore waits for another one does not take the agent for absent"""
    halt_operations(cluster, agents, FILES_CHANGED)
    made = manifest(cluster)
    made["metadata"]["name"] = "pair"
    made["spec"].update(replicas=2, selector={"matchLabels": {"app": "pair"}})
    made["spec"]["template"]["metadata"]["labels"] = {"app": "pair"}
    servers.apply_shaped(cluster, made, "warm")
    first = halted_operation(cluster, NODE)
    for pod in servers.pods_of(cluster, "pair"):
        product.wait_log(cluster, pod["metadata"]["name"], "waiting for a restore", NAMESPACE)
    product.settle(10)  # longer than RESTORE_AGENT_TIMEOUT
    os.kill(first, signal.SIGCONT)
    os.kill(halted_operation(cluster, NODE), signal.SIGCONT)
    equal([servers.ask(cluster, pod)["restored"] for pod in servers.wait_rollout(cluster, "pair")], [True, True])
    cluster.delete("deployment", "pair", NAMESPACE)


def test_driver(cluster, agents):
    """the node has got another build of the driver"""
    cluster.nodes[NODE].set_driver("580.178.01")
    agents.wait()
    roll_out(cluster, manifest(cluster), "warm")
    expect_cold(cluster, agents, "driver-differs", "580.178.01")


TESTS = [test_unchanged, test_argument, test_variable, test_config_map, test_secret, test_image, test_deleted,
         test_damaged, test_static_command, test_agent_stopped, test_queued, test_agent_killed, test_all_killed,
         test_driver]


def run_all(cluster, report):
    agents = servers.install(cluster, **{"config.agent.maxConcurrentRestores": "1"})
    configure(cluster)
    servers.checkpoint(cluster, manifest(cluster, "n1"), "warm")
    servers.checkpoint(cluster, manifest(cluster, "n1", GUARDED), "guarded")
    if not report.run_all(TESTS, cluster, agents):
        agents.print_logs()


if __name__ == "__main__":
    sys.exit(suite.main(__doc__, run_all))
