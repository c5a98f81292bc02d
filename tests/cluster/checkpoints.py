#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The operator in a real cluster: DynamoCheckpoints as the guides print them, what people see of them,
and what becomes of those that can't be made; PodSnapshots and SnapshotJobs. TAP."""
import json
import pathlib
import re
import sys

sys.dont_write_bytecode = True
import product  # noqa: E402
import bed  # noqa: E402
import pictures  # noqa: E402
import rights  # noqa: E402
import shapes  # noqa: E402
import suite  # noqa: E402
from api import wait_until  # noqa: E402
from product import events_of, pod_of_job, wait_event, wait_log  # noqa: E402
from harness import expect  # noqa: E402
from report import shared_story  # noqa: E402
from restores import model_of  # noqa: E402

NAMESPACE = "dynamo-system"
DOCUMENT = pathlib.Path(__file__).parent / "documents/dynamocheckpoint.yaml"
GRAPH = pathlib.Path(__file__).parent / "documents/dynamographdeployment.yaml"
HASH = "e5962d34ba272638"
DYNAMO = "nvcr.io/nvidia/ai-dynamo/dynamo-vllm:latest"
OPERATOR = "app.kubernetes.io/component=snapshot-operator"


def checkpoint(name, model, *, command=None, image=product.CHECKPOINT_IMAGE, container="main", **job):
    pod = {"containers": [{"name": container, "image": image, "imagePullPolicy": "Never",
                           "command": command or shapes.PROGRAM}]}
    return {"apiVersion": "nvidia.com/v1alpha1", "kind": "DynamoCheckpoint",
            "metadata": {"name": name},
            "spec": {"identity": {"model": model, "backendFramework": "vllm"},
                     "job": {"podTemplateSpec": {"spec": pod}, **job}}}


def wait_phase(cluster, name, phase, timeout=90):
    return cluster.wait_for("dckpt", name, lambda one: one.get("status", {}).get("phase") == phase,
                            NAMESPACE, timeout)


def wait_failed(cluster, name, part, timeout=90):
    """The reason is in the status and in an event."""
    message = wait_phase(cluster, name, "Failed", timeout)["status"]["message"]
    expect(part in message, f"{part!r} in {message!r}")
    expect(part in wait_event(cluster, name, "CheckpointFailed", NAMESPACE), "the same in an event")


@shared_story
def test_document(cluster, _):
    """The guide's DynamoCheckpoint, as printed, becomes Ready, and kubectl shows it as printed there"""
    text = DOCUMENT.read_text().replace(f"image: {DYNAMO}\n",
                                        f"image: {DYNAMO}\n            imagePullPolicy: Never\n")
    cluster.kubectl("create", "secret", "generic", "hf-token-secret", "--namespace", NAMESPACE,
                    "--from-literal=HF_TOKEN=x")
    cluster.apply(text, NAMESPACE)
    found = wait_phase(cluster, HASH, "Ready")
    status = found["status"]
    expect(status["identityHash"] == status["checkpointID"] == HASH, f"the hash, seen {status}")
    expect(status["location"] == f"/checkpoints/{HASH}" and status["storageType"] == "pvc",
           f"location and type, seen {status}")
    expect(re.fullmatch(r"[-0-9]+T[:0-9]+Z", status["createdAt"]), f"a time, seen {status}")
    head, row = cluster.kubectl("get", "dckpt", "-n", NAMESPACE).stdout.splitlines()
    expect(head.split() == ["NAME", "MODEL", "BACKEND", "PHASE", "HASH", "AGE"], f"columns, seen {head}")
    expect(row.split()[:5] == [HASH, "meta-llama/Meta-Llama-3-8B-Instruct", "vllm", "Ready", HASH],
           f"values, seen {row}")
    job = cluster.get("job", status["jobName"], NAMESPACE)
    expect(job["spec"]["backoffLimit"] == 0, "one attempt, whatever backoffLimit says")
    wait_until(lambda: cluster.get("job", status["jobName"], NAMESPACE)["spec"].get(
        "ttlSecondsAfterFinished") == 300, "the Job to be let go", 30)


@shared_story
def test_restore(cluster, _):
    """A pod that names the checkpoint goes on with what was in memory"""
    source = pod_of_job(cluster, f"checkpoint-job-{HASH}-1", NAMESPACE)
    model = model_of(wait_log(cluster, source, "saved; the job is done", NAMESPACE))
    shapes.apply(cluster, NAMESPACE, shapes.pod("worker", "control", HASH, command=shapes.WAITING))
    log = wait_log(cluster, "worker", "running ", NAMESPACE)
    expect(f"running {model}" in log and "loaded" not in log, f"{model} and no cold start in {log!r}")


def test_gpu_library(cluster, _):
    """A pod that requests GPUs is saved with the library for device memory, which comes back with it"""
    source = cluster.get("pod", pod_of_job(cluster, f"checkpoint-job-{HASH}-1", NAMESPACE), NAMESPACE)
    ends = [one["state"].get("terminated", {}).get("exitCode")
            for one in source["status"]["initContainerStatuses"]]
    expect(ends == [0], f"it was brought, seen {ends}")
    files = cluster.exec("worker", "ls", shapes.CONTROL, namespace=NAMESPACE).stdout.split()
    expect("libstasis-gpumem.so" in files, f"seen {files}")
    maps = cluster.exec("worker", "sh", "-c", "cat /proc/[0-9]*/maps", namespace=NAMESPACE).stdout
    expect(f"{shapes.CONTROL}/libstasis-gpumem.so" in maps, "a process has it")


def test_another_version(cluster, installed):
    """A changed version makes another one, in another Job, and keeps the first; a rehearsal on request"""
    cluster.kubectl("annotate", "-n", NAMESPACE, "dckpt", HASH, "nvidia.com/snapshot-artifact-version=2",
                    "nvidia.com/snapshot-rehearse=true")
    cluster.wait_for("dckpt", HASH, lambda one: one["status"]["phase"] == "Ready" and
                     one["status"]["jobName"].endswith("-2"), NAMESPACE, 90)
    versions = {path.name for path in (installed.store() / HASH / "versions").iterdir()}
    expect({"1", "2"} <= versions, f"both versions, seen {versions}")
    pages = [installed.page(node, "/metrics") for node in cluster.nodes]
    rehearsed = re.findall(r'stasis_phase_seconds_count{.*phase="rehearse"} (\d+)', "".join(pages))
    expect(rehearsed == ["1"], f"one rehearsal, seen {rehearsed}")


def test_same_identity(cluster, _):
    """A second one with the same identity fails and names the first"""
    for name in ("first", "second"):
        shapes.apply(cluster, NAMESPACE, checkpoint(name, "shared"))
        if name == "first":
            wait_phase(cluster, "first", "Creating")
    wait_failed(cluster, "second", "'first'")
    wait_phase(cluster, "first", "Ready")
    refused = cluster.kubectl("patch", "dckpt", "first", "-n", NAMESPACE, "--type=merge", "-p",
                              '{"spec": {"identity": {"model": "another"}}}', check=False)
    expect(refused.returncode != 0 and "can't be changed" in refused.stderr, f"seen {refused.stderr}")


def test_failures(cluster, _):
    """What can't be made is Failed, with the reason; what only waits says for what"""
    shapes.apply(cluster, NAMESPACE,
                 checkpoint("no-container", "a", container="worker"),
                 checkpoint("no-image", "b", image="localhost/none:1"),
                 checkpoint("ends", "c", command=["sh", "-c", "exit 3"]),
                 checkpoint("invalid", "d", image="", activeDeadlineSeconds=60),
                 checkpoint("traced", "e", command=TRACED))
    wait_failed(cluster, "no-container", "no container 'main'")
    wait_failed(cluster, "invalid", "image")
    cluster.wait_for("dckpt", "no-image", lambda one: "ErrImageNeverPull" in
                     one.get("status", {}).get("message", ""), NAMESPACE)
    wait_failed(cluster, "traced", "trace")
    cluster.wait_for("dckpt", "ends", lambda one: one.get("status", {}).get("phase") == "Failed", NAMESPACE, 90)
    # The agent may have seen the pod only after its end.
    message = cluster.get("dckpt", "ends", NAMESPACE)["status"]["message"]
    expect("pod-failed" in message or "failed before its pod was saved" in message, f"seen {message}")
    job = cluster.get("dckpt", "no-image", NAMESPACE)["status"]["jobName"]
    cluster.delete("dckpt", "no-image", NAMESPACE)
    cluster.wait_gone("job", job, NAMESPACE)


# Its child is traced by another: nobody can save that.
TRACED = ["python3", "-c", """
import ctypes, os, runpy, time
libc = ctypes.CDLL(None)
if os.fork() == 0:
    if os.fork() == 0:
        libc.ptrace(0, 0, 0, 0)
        while True:
            time.sleep(1)
    while True:
        time.sleep(1)
time.sleep(0.5)
runpy.run_path('/app/your_app.py', run_name='__main__')
"""]


def operators(cluster):
    """Those that are ready."""
    return [pod["metadata"]["name"] for pod in cluster.list("pods", NAMESPACE, OPERATOR)
            if "deletionTimestamp" not in pod["metadata"] and bed.is_ready(pod)]


def test_operators_are_killed(cluster, installed):
    """Two operators, one of them killed again and again: each checkpoint has one Job and is Ready"""
    product.install(cluster, "snapshot", NAMESPACE, **{**VALUES, "operator.replicas": "2"})
    wait_until(lambda: len(operators(cluster)) == 2, "two operators", 60)
    names = [f"many{number}" for number in range(4)]
    shapes.apply(cluster, NAMESPACE, *(checkpoint(name, name) for name in names))

    def ready():
        found = {one["metadata"]["name"]: one.get("status", {}).get("phase")
                 for one in cluster.list("dckpt", NAMESPACE)}
        if all(found[name] == "Ready" for name in names):
            return True
        victims = operators(cluster)
        if len(victims) == 2:
            cluster.kubectl("delete", "pod", "-n", NAMESPACE, victims[0], "--grace-period=0", "--force",
                            check=False)
        product.settle(8)
        return False

    wait_until(ready, "all to be Ready", 240)
    for name in names:
        jobs = [job for job in cluster.list("jobs", NAMESPACE) if
                name in [owner["name"] for owner in job["metadata"].get("ownerReferences", [])]]
        expect(len(jobs) == 1, f"one Job of {name}, seen {len(jobs)}")
        events = [message for reason, message in events_of(cluster, name, NAMESPACE)
                  if reason == "CheckpointFailed"]
        expect(not events, f"no failure, seen {events}")


def pods_of(cluster, graph):
    return {pod["metadata"]["name"]: pod for pod in cluster.list(
        "pods", NAMESPACE, f"nvidia.com/dynamo-graph-deployment-name={graph}")
        if "deletionTimestamp" not in pod["metadata"]}


def scale(cluster, graph, service, replicas):
    """The pods there are then."""
    cluster.kubectl("patch", "dgd", graph, "-n", NAMESPACE, "--type=merge", "-p", json.dumps(
        {"spec": {"services": {service: {"replicas": replicas}}}}))
    wait_until(lambda: len(pods_of(cluster, graph)) == replicas, f"{replicas} pods", 60)
    return pods_of(cluster, graph)


@shared_story
def test_graph(cluster, installed):
    """The guide's DynamoGraphDeployment: its worker starts cold, and a second one goes on from there"""
    text = GRAPH.read_text().replace(f"image: {DYNAMO}\n",
                                     f"image: {DYNAMO}\n          imagePullPolicy: Never\n")
    cluster.apply(text, NAMESPACE)
    wait_until(lambda: pods_of(cluster, "my-llm"), "a worker", 30)
    first, = pods_of(cluster, "my-llm")
    cold = wait_log(cluster, first, "running ", NAMESPACE)
    expect("loaded" in cold, f"a cold start in {cold!r}")
    found = cluster.wait_for("dgd", "my-llm", lambda one: one.get("status", {}).get("checkpoints", {}).get(
        "VllmWorker", {}).get("ready"), NAMESPACE, 90)
    checkpoint = found["status"]["checkpoints"]["VllmWorker"]["checkpointName"]
    source = pod_of_job(cluster, cluster.get("dckpt", checkpoint, NAMESPACE)["status"]["jobName"], NAMESPACE)
    model = model_of(wait_log(cluster, source, "saved; the job is done", NAMESPACE))
    second, = set(scale(cluster, "my-llm", "VllmWorker", 2)) - {first}
    log = wait_log(cluster, second, "running ", NAMESPACE)
    expect(f"running {model}" in log and "loaded" not in log, f"{model} and no cold start in {log!r}")
    kept = cluster.get("pod", first, NAMESPACE)["status"]["containerStatuses"][0]
    expect(kept["restartCount"] == 0 and "running" in kept["state"], f"an untouched {first}, seen {kept}")
    scale(cluster, "my-llm", "VllmWorker", 1)
    snapshot = installed.store() / found["status"]["checkpoints"]["VllmWorker"]["checkpointID"]
    expect(snapshot.exists(), f"{snapshot}")
    cluster.delete("dgd", "my-llm", NAMESPACE)
    wait_until(lambda: not pods_of(cluster, "my-llm"), "all of its pods to go", 60)
    cluster.wait_gone("dckpt", checkpoint, NAMESPACE)
    expect(not snapshot.exists(), f"{snapshot} to go with it")


def change_port(cluster, installed):
    """The Service follows when the new pod is ready, and the earlier checkpoint is removed with its pod."""
    earlier = cluster.get("dgd", "waits", NAMESPACE)["status"]["checkpoints"]["VllmWorker"]
    cluster.kubectl("patch", "dgd", "waits", "-n", NAMESPACE, "--type=merge", "-p", json.dumps(
        {"spec": {"services": {"VllmWorker": {"extraPodSpec": {"mainContainer": {
            "ports": [{"containerPort": 9000}]}}}}}}))
    cluster.wait_for("service", "waits-vllmworker", lambda one: one["spec"]["ports"][0]["port"] == 9000,
                     NAMESPACE, 120)
    cluster.wait_gone("dckpt", earlier["checkpointName"], NAMESPACE)
    snapshot = installed.store() / earlier["checkpointID"]
    expect(not snapshot.exists(), f"{snapshot} to go with it")


@shared_story
def test_graph_that_waits(cluster, installed):
    """With WaitForCheckpoint there are no pods until they can be restored; a Service finds them"""
    text = GRAPH.read_text().replace("name: my-llm", "name: waits").replace(
        "mode: auto", "startupPolicy: WaitForCheckpoint").replace(
        "spec:\n  services:\n    VllmWorker:\n",
        "spec:\n  pvcs: [{name: models, create: true, size: 1Gi, volumeAccessMode: ReadWriteMany}]\n"
        "  services:\n    VllmWorker:\n      volumeMounts: [{name: models, mountPoint: /models}]\n").replace(
        "mainContainer:\n", "mainContainer:\n          ports: [{containerPort: 8000}]\n").replace(
        f"image: {DYNAMO}\n", f"image: {DYNAMO}\n          imagePullPolicy: Never\n")
    cluster.apply(text, NAMESPACE)
    cluster.wait_for("dgd", "waits", lambda one: "checkpoints" in one.get("status", {}), NAMESPACE)
    expect(not pods_of(cluster, "waits"), "no pods yet")
    wait_until(lambda: pods_of(cluster, "waits"), "a worker", 90)
    worker, = pods_of(cluster, "waits")
    log = wait_log(cluster, worker, "running ", NAMESPACE)
    expect("loaded" not in log, f"no cold start in {log!r}")
    cluster.exec(worker, "touch", "/models/mine", namespace=NAMESPACE)
    volume = cluster.get("pv", cluster.get("pvc", "models", NAMESPACE)["spec"]["volumeName"])
    expect(pathlib.Path(volume["spec"]["hostPath"]["path"], "mine").exists(), "the graph's claim at /models")
    owned = [one["spec"] for one in cluster.list("services", NAMESPACE)
             if one["metadata"].get("ownerReferences", [{}])[0].get("name") == "waits"]
    expect([one["ports"][0]["port"] for one in owned] == [8000], f"a Service with the port, seen {owned}")
    change_port(cluster, installed)
    # A component that is taken out goes, with its pods.
    cluster.kubectl("patch", "dgd", "waits", "-n", NAMESPACE, "--type=merge", "-p",
                    '{"spec": {"services": {"VllmWorker": null}}}')
    wait_until(lambda: not pods_of(cluster, "waits"), "its pods to go", 60)
    cluster.delete("dgd", "waits", NAMESPACE)


def wait_condition(cluster, kind, name, condition, timeout=90):
    """Returns the condition when it is True."""
    found = cluster.wait_for(kind, name, lambda one: (product.condition_of(one, condition) or {}).get(
        "status") == "True", NAMESPACE, timeout)
    return product.condition_of(found, condition)


def copy_of(name, snapshot, command=shapes.PROGRAM):
    """A pod that waits, and names only a PodSnapshot."""
    pod = shapes.pod(name, "control", "", command=[shapes.WAITING[0], *command])
    pod["metadata"] = {"name": name, "annotations": {"nvidia.com/restore-from": snapshot, **shapes.OWN_NAME}}
    return pod


def unprepared(name, snapshot):
    """A pod that knows nothing of us but the annotation. The admission policy does the rest."""
    return {"apiVersion": "v1", "kind": "Pod",
            "metadata": {"name": name, "annotations": {"nvidia.com/restore-from": snapshot}},
            "spec": {"containers": [{"name": "main", "image": product.CHECKPOINT_IMAGE,
                                     "imagePullPolicy": "Never", "command": shapes.PROGRAM}]}}


def pod_snapshot(name, pod):
    return {"apiVersion": "nvidia.com/v1alpha1", "kind": "PodSnapshot", "metadata": {"name": name},
            "spec": {"source": {"podRef": {"name": pod, "containers": ["main"]}}}}


@shared_story
def test_snapshot_job(cluster, _):
    """A SnapshotJob runs a pod for a PodSnapshot. A pod that names it waits for it, and is restored from it"""
    slow = {"name": "main", "image": product.CHECKPOINT_IMAGE, "imagePullPolicy": "Never",
            "command": ["sh", "-c", f"sleep 10; exec {' '.join(shapes.PROGRAM)}"]}
    job = {"apiVersion": "nvidia.com/v1alpha1", "kind": "SnapshotJob", "metadata": {"name": "made"},
           "spec": {"podSnapshotTemplate": {}, "podTemplate": {"spec": {"containers": [slow]}}}}
    shapes.apply(cluster, NAMESPACE, job, copy_of("early", "made", slow["command"]))
    cluster.wait_for("pod", "early", lambda pod: (product.condition_of(pod, "nvidia.com/Restored") or {}).get(
        "reason") == "RestoreInProgress", NAMESPACE)
    expect(wait_condition(cluster, "snapjob", "made", "Completed")["reason"] == "CaptureCompleted", "its reason")
    cluster.wait_gone("job", "made", NAMESPACE)
    log = wait_log(cluster, "early", "running ", NAMESPACE)
    expect("loaded" not in log, f"no cold start in {log!r}")
    head, row = cluster.kubectl("get", "snapjob", "-n", NAMESPACE).stdout.splitlines()
    expect(head.split() == ["NAME", "RUNNING", "CAPTURED", "COMPLETED", "PODSNAPSHOT", "AGE"], f"seen {head}")
    expect(row.split()[:5] == ["made", "False", "True", "True", "made"], f"seen {row}")


@shared_story
def test_pod_snapshot(cluster, installed):
    """A PodSnapshot of a running pod; its snapshot goes with it. A pod that can't be saved is left alone"""
    source = shapes.pod("running", "control", "", command=shapes.PROGRAM)
    source["metadata"] = {"name": "running"}
    source["spec"]["containers"][0]["env"] = [{"name": "DYN_SNAPSHOT_CONTROL_DIR", "value": shapes.CONTROL}]
    source["spec"]["containers"][0]["readinessProbe"] = {
        "exec": {"command": ["cat", shapes.READY["control"]]}, "periodSeconds": 1}
    plain = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "plain"}, "spec": {"containers": [
        {"name": "main", "image": "busybox:latest", "imagePullPolicy": "IfNotPresent",
         "command": ["sleep", "infinity"]}]}}
    shapes.apply(cluster, NAMESPACE, source, plain, pod_snapshot("good", "running"), pod_snapshot("bad", "plain"))
    wait_condition(cluster, "podsnap", "good", "Ready")
    expect(wait_condition(cluster, "podsnap", "bad", "Failed")["reason"] == "InvalidTargetContainer", "its reason")
    model = model_of(wait_log(cluster, "running", "saved; ", NAMESPACE))
    found = cluster.get("podsnap", "good", NAMESPACE)
    snapshot = installed.store() / found["metadata"]["labels"]["nvidia.com/snapshot-checkpoint-id"]
    # There is no PodSnapshot with the name of the last one, so it is the id of a snapshot.
    shapes.apply(cluster, NAMESPACE, copy_of("later", "good"), unprepared("by-name", "good"),
                 unprepared("by-id", snapshot.name))
    for name in ("later", "by-name", "by-id"):
        log = wait_log(cluster, name, "running ", NAMESPACE)
        expect(f"running {model}" in log and "loaded" not in log, f"{model} and no cold start in {log!r}")
    cluster.wait_pod("plain", NAMESPACE)
    expect(snapshot.exists(), f"{snapshot}")
    for name in ("good", "bad"):
        cluster.delete("podsnap", name, NAMESPACE, wait=False)
        cluster.wait_gone("podsnap", name, NAMESPACE)
    expect(not snapshot.exists(), f"{snapshot} to go with it")
    contents = [one["spec"]["snapshotRef"]["name"] for one in cluster.list("podsnapshotcontents")]
    expect("good" not in contents, f"its PodSnapshotContent to go, seen {contents}")


def test_pages(cluster, _):
    """Metrics count the checkpoints, and the operator stays small"""
    pod = cluster.get("pod", wait_until(lambda: operators(cluster), "an operator that is ready")[0], NAMESPACE)
    node = cluster.nodes[pod["spec"]["nodeName"]]
    page = node.run("curl", "-s", "--max-time", "5",
                    f"http://{pod['status']['podIP']}:8081/metrics").stdout
    ready = re.search(r'stasis_operator_checkpoints{phase="Ready"} (\d+)', page)
    memory = re.search(r"process_resident_memory_bytes (\d+)", page)
    expect(ready and int(ready[1]) >= 5, f"checkpoints, seen {page}")
    expect(memory and int(memory[1]) < 24 << 20, f"less than 24 MiB, seen {page}")


# An event that happens again is counted up: not in this suite, or by chance.
RARELY = ("patch /events",)


def test_rights(cluster, _):
    """The accounts of operator and agent have all the rights that they need, and no other"""
    for account in ("snapshot-operator", "snapshot-agent"):
        rights.expect_minimal(cluster, account, NAMESPACE, RARELY)


def test_uninstall(cluster, _):
    """Without the operator, a checkpoint that should take its snapshot along can be deleted"""
    one = checkpoint("left", "left")
    one["metadata"]["annotations"] = {"nvidia.com/dynamo-checkpoint-deletion-policy": "Delete"}
    shapes.apply(cluster, NAMESPACE, one)
    wait_phase(cluster, "left", "Ready")
    expect(cluster.get("dckpt", "left", NAMESPACE)["metadata"].get("finalizers"), "a finalizer")
    cluster.helm("uninstall", "snapshot", "--namespace", NAMESPACE, timeout=300)
    cluster.delete("dckpt", "left", NAMESPACE, wait=False)
    cluster.wait_gone("dckpt", "left", NAMESPACE)
    left = [one["metadata"]["name"] for kind in ("jobs", "serviceaccounts", "roles", "rolebindings")
            for one in cluster.list(kind, NAMESPACE) if "uninstall" in one["metadata"]["name"]]
    expect(not left, f"nothing of the hook to stay, seen {left}")


VALUES = {"operator.enabled": "true", "operator.graphs.enabled": "true", "admission.enabled": "true"}
TESTS = [test_document, test_restore, test_gpu_library, test_another_version, test_same_identity, test_failures,
         test_graph, test_graph_that_waits, test_operators_are_killed, test_snapshot_job, test_pod_snapshot,
         test_pages, test_rights, test_uninstall]


def run_tests(cluster, report):
    reference = pictures.full_name(product.CHECKPOINT_IMAGE)
    for node in cluster.nodes.values():
        node.ctr("images", "tag", "--force", reference, DYNAMO)
    installed = product.install(cluster, "snapshot", NAMESPACE, **VALUES)
    if not report.run_all(TESTS, cluster, installed):
        for pod in cluster.list("pods", NAMESPACE, OPERATOR):
            print("# " + cluster.logs_so_far(pod["metadata"]["name"], NAMESPACE)[-6000:].replace("\n", "\n# "))
        print("# " + json.dumps([one.get("status") for one in cluster.list("dckpt", NAMESPACE)]))


if __name__ == "__main__":
    sys.exit(suite.main(__doc__, run_tests, policies=True))
