#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The label on a node with a stock kernel, systemd's control groups and AppArmor, installed by one-label.md. TAP."""
import json
import pathlib
import sys
import tempfile

sys.dont_write_bytecode = True
import servers  # noqa: E402  (before all that it makes to be found)
import emulated_node  # noqa: E402
import guides  # noqa: E402
import node_doctor  # noqa: E402
import pages  # noqa: E402
import product  # noqa: E402
import server_images  # noqa: E402
import sidecars  # noqa: E402
import store_bench  # noqa: E402
import suite  # noqa: E402
import webhook  # noqa: E402
from api import wait_until  # noqa: E402
from emulated_node import TIMEOUT  # noqa: E402
from harness import contains, equal, expect  # noqa: E402
from labelled import completion_of, deployed, expect_states, name_of, scale, settled, snapshot_of  # noqa: E402
from labelled import vllm_deployment  # noqa: E402
from servers import AGENT_NAMESPACE, NAMESPACE, container_of, spec_of  # noqa: E402

NODE = "n2"
PROFILE = "cri-containerd.apparmor.d (enforce)"
ENGINE = "user-container"
# Like a proxy, it tries the engine's port until it gets an answer.
ASK_ENGINE = f"""until printf 'GET /test/state HTTP/1.0\\r\\n\\r\\n' | nc 127.0.0.1 {servers.PORT} | grep born
do sleep 1; done; exec sleep 100000"""


def engine_deployment(cluster, name):
    made = servers.on_node(vllm_deployment(cluster, name), NODE)
    container_of(made)["name"] = ENGINE
    container_of(made)["args"].append("--test-worker")
    for probe in ("readinessProbe", "livenessProbe"):
        container_of(made)[probe]["periodSeconds"] = 10
    return made


def threads_of_engine(cluster, pod):
    """The AppArmor profile, user and mode of seccomp of each thread of vllm in the scope that systemd has made for the
    container."""
    status, = (one for one in pod["status"]["containerStatuses"] if one["name"] == ENGINE)
    scope = f"cri-containerd-{status['containerID'].partition('://')[2]}.scope"
    return cluster.nodes[NODE].server.run(f"""
        for thread in $(cat /sys/fs/cgroup$(systemctl show --value -p ControlGroup {scope})/cgroup.threads); do
            cd /proc/$thread && [ "$(<comm)" = vllm ] || continue
            echo $(<attr/current) $(awk '/^(Uid|Seccomp):/ {{ print $2 }}' status)
        done""").stdout.splitlines()


def save_and_restore(cluster, name):
    """Returns the source and the copy, which are confined alike."""
    source, = settled(cluster, name, TIMEOUT)
    expect_states(cluster, [source], "saved")
    snapshot_of(cluster, source, state="Ready")
    copy, = scale(cluster, name, 2, TIMEOUT)
    expect_states(cluster, [copy], "restored")
    threads = threads_of_engine(cluster, source)
    equal(set(threads), {f"{PROFILE} 1000 2"}, "the threads of the source")
    equal(threads_of_engine(cluster, copy), threads, "the threads of the copy")
    return source, copy


def test_installation(reader):
    """The published chart is installed, and `doctor` has no warning on the node"""
    cluster = reader.cluster
    cluster.kubectl("cordon", NODE)  # the operator runs faster on the other one
    reader.follow(guides.ONE_LABEL, "1. Install the chart")
    for name in ("daemonset/snapshot-agent", "deployment/snapshot-operator"):
        cluster.kubectl("rollout", "status", name, "--namespace", AGENT_NAMESPACE, timeout=2 * TIMEOUT)
    cluster.kubectl("uncordon", NODE)
    wait_until(lambda: webhook.is_prepared(cluster), "the webhook")
    findings = node_doctor.findings_of(cluster, "daemonset/snapshot-agent")
    # Under emulation, every store is slow.
    equal([one for one in findings if one["level"] in ("warning", "failure") and one["code"] != "store-speed"], [])
    contains(json.dumps(findings), "node-containers", "Control groups version 2", "AppArmor does not restrict")


def test_label(reader):
    """A pod without root is saved and restored. The copy has the container's profile and scope, and ends with it"""
    cluster, server = reader.cluster, reader.cluster.nodes[NODE].server
    with deployed(cluster, engine_deployment(cluster, "alone")):
        source, copy = save_and_restore(cluster, "alone")
        equal(completion_of(cluster, copy), completion_of(cluster, source))
        equal(json.loads(servers.request(cluster, copy, "/test/state"))["born"], name_of(source))
        expect(reader.tags(), "the snapshot in the bucket")
    wait_until(lambda: not cluster.list("pods", NAMESPACE), "the pods to be gone", TIMEOUT)
    equal(server.run("ps -e -o comm=").stdout.split().count("vllm"), 0, "processes of the engines")
    equal([line for line in server.run("dmesg").stdout.splitlines() if "DENIED" in line], [], "denials of AppArmor")


def test_sidecar(reader):
    """A sidecar reaches the engine only after the save of the first pod, and after the canary of the second"""
    cluster = reader.cluster
    manifest = engine_deployment(cluster, "beside")
    manifest["spec"]["template"]["metadata"]["annotations"] = {
        "nvidia.com/snapshot-profile": json.dumps(sidecars.SLOW_WAKE)}
    spec_of(manifest)["containers"].insert(0, {
        "name": "proxy", "image": "busybox:latest", "imagePullPolicy": "IfNotPresent", "args": ["sh", "-c", ASK_ENGINE],
        "securityContext": {**container_of(manifest)["securityContext"], "runAsUser": 2102}})
    with deployed(cluster, manifest):
        for pod in save_and_restore(cluster, "beside"):
            contains(wait_until(lambda pod=pod: cluster.logs_so_far(name_of(pod), NAMESPACE, "proxy").partition(
                '"asleep"')[2], "the sidecar's answer", TIMEOUT), "false")
            equal([line for line in sidecars.requests_since_client(cluster, pod) if line != "GET /health"],
                  ["GET /test/state"], f"requests to {name_of(pod)}, from that of its sidecar on")
            equal([text for _, text in product.events_of(cluster, name_of(pod), NAMESPACE) if "[port-open]" in text],
                  [])


def run(cluster, report):
    cluster.kubectl("label", "node", "n1", "nvidia.com/gpu.present-")
    cluster.namespace(NAMESPACE)
    pages.publish(cluster)
    cluster.load(server_images.VLLM)
    with emulated_node.replacing(cluster, NODE), store_bench.network_of(cluster), \
            store_bench.new_server("s3") as server, tempfile.TemporaryDirectory() as folder:
        server.call("PUT", "/my-bucket")
        reader = guides.Reader(cluster, server, pathlib.Path(folder))
        if not report.run_all([test_installation, test_label, test_sidecar], reader):
            product.Product(cluster, "snapshot-agent", AGENT_NAMESPACE).print_logs()


if __name__ == "__main__":
    sys.exit(suite.main(__doc__, run))
