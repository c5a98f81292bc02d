#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""snapshotctl against a real cluster: pods of manifests are saved and go on elsewhere, and whoever
waits is told why not. TAP."""
import json
import os
import pathlib
import signal
import subprocess
import sys
import tarfile
import tempfile
import time

sys.dont_write_bytecode = True
import policy  # noqa: E402
import product  # noqa: E402
import pages  # noqa: E402
import rights  # noqa: E402
import shapes  # noqa: E402
import suite  # noqa: E402
from api import wait_until  # noqa: E402
from product import NAMESPACE, pod_of_job, wait_log  # noqa: E402
from harness import bug_report, contains, expect  # noqa: E402
from report import story  # noqa: E402
from restores import TRACED, expect_cold, expect_restored, model_of  # noqa: E402
from load import Load  # noqa: E402
from watch import Watch  # noqa: E402

PROGRAM = pathlib.Path(os.environ.get("SNAPSHOTCTL", product.SOURCE / "build/src/programs/snapshotctl/snapshotctl"))


def start(cluster, *words, manifest=None):
    """The program, as a person with a kubeconfig and kubectl runs it."""
    command = cluster.control.command(PROGRAM, *words)
    kubectl = pathlib.Path(cluster.programs.path("kubectl")).parent
    process = subprocess.Popen([str(word) for word in command], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                               stderr=subprocess.PIPE, text=True,
                               env={**os.environ, "KUBECONFIG": str(cluster.kubeconfig),
                                    "PATH": f"{kubectl}:{os.environ['PATH']}"})
    if manifest is not None:
        process.stdin.write(json.dumps(manifest))
    process.stdin.close()
    process.stdin = None
    return process


def run(cluster, *words, manifest=None):
    process = start(cluster, *words, manifest=manifest)
    out, err = process.communicate(timeout=600)
    return process.returncode, out, err


def succeed(cluster, *words, manifest=None):
    """What it says, as a dictionary."""
    status, out, err = run(cluster, *words, manifest=manifest)
    expect(status == 0, f"success of {words}, seen {status}: {err}")
    return dict(line.split("=", 1) for line in out.splitlines())


def fail(cluster, code, *words, manifest=None):
    status, out, err = run(cluster, "--json", *words, manifest=manifest)
    expect(status == 1, f"status 1 of {words}, seen {status}: {out}{err}")
    error = json.loads(out)["error"]
    expect(error["code"] == code, f"{code}, seen {error}")
    return error["message"], err


def pod(name, command=shapes.PROGRAM, image=shapes.CHECKPOINT_IMAGE, env=None, **more):
    """A manifest that knows nothing of agents."""
    container = {"name": "main", "image": image, "imagePullPolicy": "IfNotPresent", "command": command,
                 "env": [{"name": key, "value": value} for key, value in (env or {}).items()]}
    metadata = {"name": name, "namespace": NAMESPACE, "annotations": dict(shapes.OWN_NAME)}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata,
            "spec": {"terminationGracePeriodSeconds": 2, "containers": [container], **more}}


@story
def test_both(cluster):
    """checkpoint and restore of a pod: what is printed, and the program goes on on the other node"""
    said = succeed(cluster, "checkpoint", "--manifest", "-", manifest=pod("web", nodeName="n1"))
    expect(list(said) == ["status", "namespace", "name", "checkpoint_job", "checkpoint_id", "checkpoint_location"],
           f"seen {said}")
    expect((said["status"], said["namespace"], said["name"]) == ("completed", NAMESPACE, "web"), f"seen {said}")
    expect(said["checkpoint_id"].startswith("manual-snapshot-"), f"an id, seen {said}")
    model = model_of(wait_log(cluster, pod_of_job(cluster, said["checkpoint_job"]), "saved; the job is done"))
    again = succeed(cluster, "restore", "--manifest", "-", "--checkpoint-id", said["checkpoint_id"], "--wait",
                    manifest=pod("web", env={"COPY": "web.main"}, nodeName="n2"))
    expect(again == {"status": "completed", "namespace": NAMESPACE, "name": "web", "restore_pod": "web",
                     "checkpoint_id": said["checkpoint_id"],
                     "checkpoint_location": said["checkpoint_location"]}, f"seen {again}")
    expect_restored(cluster, "web", model)
    run(cluster, "doctor", "--namespace", NAMESPACE, "--report", cluster.directory / "report.tar.gz")
    files = bug_report.files_of(cluster.directory / "report.tar.gz", ["web.main"])
    contains(files["events.json"] + files["doctor/n2.json"], said["checkpoint_id"], "criu-works")


def test_user_namespace(cluster):
    """the same for pods with a user namespace, whose volumes refuse files of the node's root"""
    succeed(cluster, "checkpoint", "--manifest", "-", "--checkpoint-id", "mapped",
            manifest=pod("mapped", nodeName="n1", hostUsers=False))
    model = model_of(wait_log(cluster, pod_of_job(cluster, "mapped-checkpoint"), "saved; the job is done"))
    succeed(cluster, "restore", "--manifest", "-", "--checkpoint-id", "mapped", "--wait",
            manifest=pod("mapped", env={"COPY": "mapped.main"}, nodeName="n2", hostUsers=False))
    expect_restored(cluster, "mapped", model)


# Knows nothing of snapshots, in an image that doesn't either.
COUNT = ["sh", "-c", "trap 'echo told to end; exit' TERM; n=0; while true; do n=$((n + 1)); echo at $n; "
         "[ $n -lt 20 ] || touch /tmp/warm; sleep 0.1; done"]


def test_deployment(cluster):
    """a Deployment of a program that knows nothing of snapshots: saved once, and an autoscaler's pods go on there"""
    probe = {"exec": {"command": ["cat", "/tmp/warm"]}, "periodSeconds": 1}
    template = pod("count", COUNT, "busybox:latest")
    template["spec"]["containers"][0]["readinessProbe"] = probe
    deployment = {"apiVersion": "apps/v1", "kind": "Deployment",
                  "metadata": {"name": "count", "namespace": NAMESPACE},
                  "spec": {"replicas": 1, "selector": {"matchLabels": {"app": "count"}},
                           "template": {"metadata": {"labels": {"app": "count"}}, "spec": template["spec"]}}}
    service = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "count", "namespace": NAMESPACE},
               "spec": {"selector": {"app": "count"}, "ports": [{"port": 80}]}}
    both = {"apiVersion": "v1", "kind": "List", "items": [service, deployment]}
    cluster.apply(json.dumps(service), NAMESPACE)
    with Watch(cluster, "endpoints", NAMESPACE) as endpoints:
        succeed(cluster, "checkpoint", "-f", "-", "--checkpoint-id", "counted", "--ready-by", "probe",
                manifest=both)
        served = [subset for _, one in endpoints.of("count") for subset in one.get("subsets", [])
                  if subset.get("addresses")]
        expect(not served, f"no request for a pod that is saved, seen {served}")
    expect(cluster.get("job", "count-checkpoint", NAMESPACE) is None, "the Job to be gone, as it would go on")
    status, shaped, err = run(cluster, "shape", "-f", "-", "--checkpoint-id", "counted", "--start", "asleep",
                              manifest=both)
    expect(status == 0, f"a shaped manifest, seen {status}: {err}")
    cluster.apply(shaped, NAMESPACE)
    load = Load(cluster, NAMESPACE)
    load.scale("count", most=3, each=10)
    cluster.wait_for("deployment", "count", lambda one: one["status"].get("readyReplicas") == 1, NAMESPACE)
    load.set(30)
    begin = time.monotonic()
    cluster.wait_for("deployment", "count", lambda one: one["status"].get("readyReplicas") == 3, NAMESPACE, 90)
    print(f"# from 1 to 3 pods {time.monotonic() - begin:.1f} s after the load", flush=True)
    for one in cluster.list("pods", NAMESPACE, "app=count,!job-name"):
        log = wait_log(cluster, one["metadata"]["name"], "at ")
        expect(int(log.split()[1]) > 20, f"no cold start, seen {log[:80]!r}")
    load.remove()
    expect_end_noticed(cluster, cluster.list("pods", NAMESPACE, "app=count")[0]["metadata"]["name"])
    cluster.delete("deployment", "count", NAMESPACE)


def expect_end_noticed(cluster, name):
    """The kubelet restarts a container when its restored program ends, and SIGTERM reaches that program."""
    found = []
    for target, said in (("TERM 1", "told to end"), ("KILL $(cat /proc/1/task/1/children)", "has ended")):
        before = cluster.get("pod", name, NAMESPACE)["status"]["containerStatuses"][0]["restartCount"]
        # The container may end before the shell does.
        cluster.exec(name, "sh", "-c", f"kill -{target}", namespace=NAMESPACE, check=False)
        cluster.wait_for("pod", name, lambda one, before=before: one["status"]["containerStatuses"][0][
            "restartCount"] > before and one["status"]["containerStatuses"][0]["ready"], NAMESPACE, 90)
        # The kubelet removes the log of the container before if it tidies up while the next one is created.
        done = cluster.kubectl("logs", "--previous", "--namespace", NAMESPACE, name, check=False)
        expect(said in done.stdout or "previous terminated container" in done.stderr,
               f"{said!r} in the log of the container before, seen {done.stdout[-200:]!r}{done.stderr}")
        found.append(said in done.stdout)
        log = wait_log(cluster, name, "at ")
        expect(int(log.split()[1]) > 20, f"no cold start after the restart, seen {log[:80]!r}")
    expect(any(found), "the log of one of the two")


def ids(cluster):
    status, out, err = run(cluster, "--json", "list", "--namespace", NAMESPACE)
    expect(status == 0, f"a list, seen {status}: {err}")
    return {one["id"] for one in json.loads(out)["snapshots"]}


def test_stored(cluster):
    """a snapshot on a volume is backed up as docs/guides/cluster-snapshots.md shows, checked and deleted"""
    succeed(cluster, "checkpoint", "-f", "-", "--checkpoint-id", "counter", manifest=pod("counter"))
    with tempfile.TemporaryDirectory() as folder:
        pages.follow(cluster, pathlib.Path(folder), "guides/cluster-snapshots.md", "Back up a snapshot")
        with tarfile.open(f"{folder}/counter.tar") as copy:
            expect("counter/checkpoint.done" in copy.getnames(), f"a whole copy: {copy.getnames()[:9]}")
    for words in (["inspect"], ["verify"], ["delete", "--all-versions"]):
        status, out, err = run(cluster, *words, "counter", "--namespace", NAMESPACE)
        expect(status == 0 and "counter" in out, f"a result of {words}, seen {status}: {out}{err}")
    expect("counter" not in ids(cluster), "nothing of what was deleted")


def test_agents_are_asked(cluster):
    """what an agent says of a snapshot, and its exit status, are those of the command; without one it fails"""
    status, out, err = run(cluster, "verify", "nothing", "--namespace", NAMESPACE)
    expect(status == 1 and "snapshot-missing" in err, f"its own status and words, seen {status}: {out}{err}")
    fail(cluster, "agent-missing", "list", "--namespace", "default")
    _, out, _ = run(cluster, "--json", "doctor", "--namespace", NAMESPACE)
    found = {one["node"]: one["report"]["findings"] for one in json.loads(out)["nodes"]}
    expect(set(found) == set(cluster.nodes) and all(found.values()), f"findings of each node, seen {out}")


def test_retention(cluster):
    """by a rule old snapshots go, but none that an object refers to; a dry run says which"""
    for name in ("kept", "spare"):
        said = succeed(cluster, "checkpoint", "-f", "-", "--checkpoint-id", name, manifest=pod(name))
        product.wait_job(cluster, said["checkpoint_job"])  # until then it is in use
    waiting = shapes.pod("user", "control", "kept", nodeSelector={"disk": "none"})
    shapes.apply(cluster, NAMESPACE, waiting)
    status, out, err = run(cluster, "gc", "--dry-run", "--older-than", "0s", "--namespace", NAMESPACE)
    expect(status == 0 and "spare" in out and "kept" not in out, f"what nothing refers to, seen {status}: {out}{err}")
    expect({"kept", "spare"} <= ids(cluster), "both after a dry run")
    product.install(cluster, "snapshot", **{"retention.enabled": "true", "retention.olderThan": "0s"})
    cluster.kubectl("create", "job", "--namespace", NAMESPACE, "--from=cronjob/snapshot-retention", "tidy")
    product.wait_job(cluster, "tidy")
    left = ids(cluster)
    expect("kept" in left and "spare" not in left, f"what is in use, seen {left}")
    rights.expect_minimal(cluster, "snapshot-retention", NAMESPACE)
    cluster.delete("pod", "user", NAMESPACE)


def tried(cluster, manifest):
    """What the API server would make of a pod."""
    return json.loads(cluster.kubectl("create", "--namespace", NAMESPACE, "--dry-run=server", "-o", "json", "-f", "-",
                                      input=json.dumps(manifest)).stdout)


def trial(*containers, **annotations):
    annotations = {f"nvidia.com/{key.replace('_', '-')}": value for key, value in annotations.items()}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "tried", "annotations": annotations},
            "spec": {"containers": [{"image": "x", **one} for one in containers]}}


def admitted(cluster, *containers, **annotations):
    """The commands that containers of a pod would have, and whether an agent would look at it."""
    made = tried(cluster, trial(*containers, **annotations))
    return ([one.get("command") for one in made["spec"]["containers"]],
            made["metadata"].get("labels", {}).get("nvidia.com/snapshot-is-restore-target") == "true")


def start_of(made):
    """All that decides how a pod starts."""
    container = made["spec"]["containers"][0]
    # The API server mounts its token, with a random name, into the containers that it is given.
    for one in (container, *made["spec"].get("initContainers", [])):
        one["volumeMounts"] = sorted((mount for mount in one["volumeMounts"] if "kube-api" not in mount["name"]),
                                     key=lambda mount: mount["name"])
    container["env"].sort(key=lambda variable: variable["name"])
    return container, made["spec"].get("initContainers"), made["status"]["qosClass"]


def expect_like_shape(cluster, container, start="inject"):
    status, shaped, err = run(cluster, "--json", "shape", "-f", "-", "--checkpoint-id", "x", "-n", NAMESPACE,
                              "--start", start, manifest=trial(container))
    expect(status == 0, f"a shaped pod, seen {status}: {err}")
    wanted = start_of(tried(cluster, json.loads(shaped)))
    chosen = {} if start == "inject" else {"restore_start": start}
    seen = start_of(tried(cluster, trial(container, restore_from="x", **chosen)))
    expect(seen == wanted, f"{wanted} of {container} with {start}, seen {seen}")
    expect("initialDelaySeconds" not in json.dumps(seen), f"no delay of {container}, seen {seen}")


def expect_same_pods(cluster):
    """The policy makes the same pods as `shape`, and no probe delays a restored one."""
    live, ready, started = ({"tcpSocket": {"port": port}, "initialDelaySeconds": 60} for port in (1, 2, 3))
    begun = {"exec": {"command": ["/usr/local/bin/restore-entrypoint", "--has-started"]}}
    for probes in ({}, {"readinessProbe": {**ready, "successThreshold": 2}},
                   {"livenessProbe": live, "readinessProbe": ready},
                   {"livenessProbe": live, "readinessProbe": ready, "startupProbe": started},
                   {"startupProbe": {**started, "failureThreshold": 720}},
                   {"livenessProbe": live, "startupProbe": begun}):
        for command in (["a"], shapes.WAITING):
            expect_like_shape(cluster, {"name": "main", "command": command, **probes})
    guaranteed = {"resources": {"limits": {"cpu": "2", "memory": "1Gi", "nvidia.com/gpu": "1"}},
                  "securityContext": {"runAsUser": 7}, "env": [{"name": "RESTORE_AGENT_TIMEOUT", "value": "30"}]}
    for start in ("inject", "entrypoint", "asleep"):
        for container in ({"args": ["b"]}, {"command": ["a"], "args": ["b"], **guaranteed},
                          {"command": ["sleep"], "args": ["infinity"]}):
            expect_like_shape(cluster, {"name": "main", **container}, start)


def expect_admission(cluster):
    """What becomes of pods, tried without making any."""
    side, waits = {"name": "side", "command": ["a"]}, {"name": "web", "command": shapes.WAITING}
    for containers, annotations, expected in (
            ((side,), {}, ([["a"]], False)),
            ((side, {"name": "main", "command": ["b"]}), {"restore_from": "x"},
             ([["a"], ["/snapshot-entrypoint/restore-entrypoint", "--", "b"]], True)),
            ((side, waits), {"restore_from": "x", "snapshot_target_containers": "web"},
             ([["a"], shapes.WAITING], True)),
            ((side,), {"restore_from": "x", "snapshot_target_containers": "nobody"}, ([["a"]], False))):
        seen = admitted(cluster, *containers, **annotations)
        expect(seen == expected, f"{expected} of {annotations}, seen {seen}")
    expect_same_pods(cluster)


def test_admission(cluster):
    """pods of whatever kind that name a snapshot in an annotation are restored, by the API server's own policy"""
    product.install(cluster, "snapshot", **{"admission.enabled": "true"})
    said = succeed(cluster, "checkpoint", "-f", "-", "--checkpoint-id", "named", manifest=pod("named"))
    model = model_of(wait_log(cluster, pod_of_job(cluster, said["checkpoint_job"]), "saved; the job is done"))
    made = pod("named", env={"COPY": "named.main"})
    template = {"metadata": {"labels": {"app": "named"},
                             "annotations": {"nvidia.com/restore-from": "named", **shapes.OWN_NAME}},
                "spec": made["spec"]}
    # A policy is in force some moments after it was made.
    wait_until(lambda: admitted(cluster, {"name": "a"}, restore_from="x")[1], "the policy to be in force", 30)
    expect_admission(cluster)
    policy.Trial(lambda *words, **options: cluster.kubectl(*words, "--namespace", NAMESPACE, **options).stdout,
                 PROGRAM, f"{product.AGENT}:test").expect_annotations()
    shapes.apply(cluster, NAMESPACE, {
        "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "named"},
        "spec": {"replicas": 1, "serviceName": "named", "selector": {"matchLabels": {"app": "named"}},
                 "template": template}})
    cluster.wait_pod("named-0", NAMESPACE)
    log = wait_log(cluster, "named-0", "running ")
    expect(f"running {model}" in log and "loaded" not in log, f"{model} and no cold start in {log!r}")
    # A pod whose snapshot is not there starts cold, with its own entry point or without.
    for name, start in (("cold", {}), ("placeholder", {"nvidia.com/restore-start": "entrypoint"})):
        annotations = {"nvidia.com/restore-from": "not-there", **start}
        shapes.apply(cluster, NAMESPACE, {"apiVersion": "v1", "kind": "Pod", "spec": made["spec"],
                                          "metadata": {"name": name, "annotations": annotations}})
        expect_cold(cluster, name, "snapshot-missing")
        cluster.delete("pod", name, NAMESPACE)
    cluster.delete("statefulset", "named", NAMESPACE)


def test_standby(cluster):
    """a pod that waits is told later which snapshot it gets; one that does not fit is refused"""
    said = succeed(cluster, "checkpoint", "-f", "-", "--checkpoint-id", "later", manifest=pod("later"))
    model = model_of(wait_log(cluster, pod_of_job(cluster, said["checkpoint_job"]), "saved; the job is done"))
    standby = shapes.pod("standby", "control", "later")
    standby["metadata"] = {"name": "standby", "annotations": shapes.OWN_NAME}
    shapes.apply(cluster, NAMESPACE, standby, pod("busy", ["sleep", "infinity"]))
    cluster.wait_pod("standby", NAMESPACE)
    here = ("--namespace", NAMESPACE)
    message, _ = fail(cluster, "pod-unfit", "restore", "--pod", "busy", "--checkpoint-id", "later", *here)
    expect("no control volume" in message, f"what is missing, seen {message}")
    said = succeed(cluster, "restore", "--pod", "standby", "--checkpoint-id", "later", *here)
    expect(said["status"] == "requested" and said["restore_pod"] == "standby", f"seen {said}")
    succeed(cluster, "restore", "--pod", "standby", "--checkpoint-id", "later", "--wait", *here)
    expect_restored(cluster, "standby", model)
    fail(cluster, "pod-spent", "restore", "--pod", "standby", "--checkpoint-id", "web", *here)


def expect_nothing_left(cluster, name):
    wait_until(lambda: cluster.get("job", f"{name}-checkpoint", NAMESPACE) is None and
                       not cluster.list("pods", NAMESPACE, f"job-name={name}-checkpoint"),
                       f"nothing of {name}", 40)


def test_not_saved(cluster):
    """what can't be saved: the reason of the cluster, the node or the agent, and nothing is left"""
    cases = {
        "traced": ("traced", pod("traced", TRACED), "was not saved"),
        "ends": ("pod-ended", pod("ends", ["sh", "-c", "echo no model; exit 3"]), "ended with status 3"),
        "image": ("pod-image", pod("image", image="No-Such:Image"), "InvalidImageName"),
        "nowhere": ("pod-unschedulable", pod("nowhere", nodeSelector={"disk": "none"}), "nodes are available"),
        "silent": ("pod-timeout", pod("silent", ["sleep", "infinity"]), "not reported that it is ready"),
    }
    for name, (code, manifest, part) in cases.items():
        # Two last until the limit. By then, the container of "silent" must have started.
        limit = {"nowhere": "30", "silent": "90"}.get(name, "120")
        message, notes = fail(cluster, code, "checkpoint", "-f", "-", "--timeout", limit, manifest=manifest)
        expect(part in message, f"{part!r} in {message!r}")
        if name == "ends":
            expect("log: no model" in notes, f"its last words in {notes!r}")
        expect_nothing_left(cluster, name)


def test_interrupted(cluster):
    """Ctrl-C while it waits: the Job and its pod are removed"""
    process = start(cluster, "checkpoint", "-f", "-", manifest=pod("stopped", ["sleep", "infinity"]))
    pod_of_job(cluster, "stopped-checkpoint")
    process.send_signal(signal.SIGINT)
    _, err = process.communicate(timeout=200)
    expect(process.returncode == 1 and "code: interrupted" in err, f"seen {process.returncode}: {err}")
    expect_nothing_left(cluster, "stopped")


def test_not_restored(cluster):
    """a snapshot that is not there: the agent's reason, and the pod starts cold, or fails if it is asleep"""
    words = ("restore", "-f", "-", "--checkpoint-id", "nothing", "--wait")
    message, _ = fail(cluster, "snapshot-missing", *words, manifest=pod("empty"))
    expect("'empty' was not restored" in message, f"seen {message}")
    expect_cold(cluster, "empty", "snapshot-missing")
    fail(cluster, "snapshot-missing", *words, "--start", "asleep", manifest=pod("asleep"))
    cluster.wait_for("pod", "asleep", lambda one: one["status"]["phase"] == "Failed", NAMESPACE)
    fail(cluster, "kube-exists", *words, manifest=pod("empty"))
    fail(cluster, "pod-spent", "restore", "--pod", "empty", "--checkpoint-id", "nothing", "-n", NAMESPACE)


TESTS = [test_both, test_deployment, test_stored, test_agents_are_asked, test_retention, test_admission,
         test_standby, test_not_saved, test_interrupted, test_not_restored]


def has_user_namespaces(cluster):
    """For pods, as containerd 2 with runc 1.2 has."""
    features = subprocess.run(["runc", "features"], capture_output=True, text=True, check=False).stdout
    return cluster.options["containerd"] >= "2" and "mountExtensions" in features


def run_tests(cluster, report):
    snapshot = product.install(cluster, "snapshot")
    if not report.run_all(TESTS + [test_user_namespace] * has_user_namespaces(cluster), cluster):
        snapshot.print_logs()


if __name__ == "__main__":
    sys.exit(suite.main(__doc__, run_tests, policies=True))
