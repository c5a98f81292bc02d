#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Dynamo with the chart chrek: a graph of Dynamo's real frontend and runtime. TAP."""
import json
import shutil
import sys

sys.dont_write_bytecode = True
import product  # noqa: E402
import bed  # noqa: E402
import dynamo_guide  # noqa: E402
import dynamo_image  # noqa: E402
import shapes  # noqa: E402
import suite  # noqa: E402
from api import wait_until  # noqa: E402
from checkpoints import NAMESPACE, pods_of  # noqa: E402
from harness import Skip, expect  # noqa: E402

GRAPH = "agg"
ETCD = ["etcd", "--data-dir=/tmp/etcd", "--unsafe-no-fsync", "--listen-client-urls=http://0.0.0.0:2379",
        "--advertise-client-urls=http://0.0.0.0:2379"]
# Prints a line for each request: the text of the answer, or "failed". It never repeats one.
CLIENT = """
import json, sys, time, urllib.request
request = urllib.request.Request(sys.argv[1], b'{"model": "m", "prompt": "x"}', {"Content-Type": "application/json"})
while True:
    try:
        print(json.load(urllib.request.urlopen(request, timeout=60))["choices"][0]["text"], flush=True)
    except Exception as problem:
        print("failed", time.strftime("%X"), repr(problem), flush=True)
    time.sleep(0.1)
"""


def pod_spec(**container):
    """It has no seccomp profile, so the Job gets ours: that of this containerd would let uvloop use io_uring."""
    return {"securityContext": {"runAsNonRoot": True},
            "containers": [{"name": "main", "image": dynamo_image.NAME, **container, "securityContext": {
                "allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}}]}


def start_pod(cluster, name, command):
    shapes.apply(cluster, NAMESPACE, {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name},
                                      "spec": pod_spec(command=command)})
    return cluster.wait_pod(name, NAMESPACE, 180)


def apply_graph(cluster, text, block_size, workers=1):
    """As NVIDIA's agg.yaml: a frontend without a command, and workers without probes. Both change with `text`."""
    etcd = cluster.get("pod", "etcd", NAMESPACE)["status"]["podIP"]
    variables = {"ETCD_ENDPOINTS": f"http://{etcd}:2379", "DYN_EVENT_PLANE": "zmq", "RELEASE": text}
    worker = pod_spec(command=["python3", "-m", "dynamo_worker"], args=[
        "--model", "m", "--text", text, "--block-size", str(block_size), "--load-seconds", "12"])
    shapes.apply(cluster, NAMESPACE, {
        "apiVersion": "nvidia.com/v1beta1", "kind": "DynamoGraphDeployment", "metadata": {"name": GRAPH},
        "spec": {"backendFramework": "vllm",
                 "env": [{"name": name, "value": value} for name, value in variables.items()],
                 "components": [
                     {"name": "Frontend", "type": "frontend", "replicas": 1, "podTemplate": {"spec": pod_spec()}},
                     {"name": "worker", "type": "worker", "replicas": workers, "podTemplate": {"spec": worker},
                      "experimental": {"checkpoint": {"enabled": True}}}]}})


def answers(cluster):
    """Of the client, from its first success on: [text, pod that has loaded, pod that answers]."""
    lines = [line.split() for line in cluster.logs_so_far("client", NAMESPACE).splitlines()]
    first = next((number for number, line in enumerate(lines) if line[0] != "failed"), len(lines))
    return lines[first:]


def expect_no_gap(cluster):
    """Dynamo's frontend cancels a request that is on its way to a worker when that unregisters. So one may
    fail, as the last one for the old worker, while the new one serves already."""
    seen = answers(cluster)
    texts = [line[0] for line in seen]
    failed = [" ".join(line) for line in seen if line[0] == "failed"]
    print(f"# {len(seen)} requests, {len(failed)} failed", flush=True)
    if failed:
        position = texts.index("failed")
        expect("503" in failed[0] and "two" in texts[:position] and set(texts[position + 1:]) == {"two"},
               f"no gap, seen {failed[:3]} … {failed[-1]}")


def need_graph(cluster):
    if not cluster.get("pod", "client", NAMESPACE):
        raise Skip("the graph has not started")


def test_graph_serves(cluster, _):
    """A frontend without a command and a worker without probes come up, and the Service answers"""
    try:
        dynamo_image.load(cluster)
    except bed.Unavailable as reason:
        raise Skip(str(reason)) from None
    start_pod(cluster, "etcd", ETCD)
    apply_graph(cluster, "one", 16)
    address = cluster.wait_for("service", f"{GRAPH}-frontend", bool, NAMESPACE)["spec"]["clusterIP"]
    start_pod(cluster, "client", ["python3", "-c", CLIENT, f"http://{address}:8000/v1/completions"])
    graph = cluster.wait_for("dgd", GRAPH, bed.is_ready, NAMESPACE, 240)
    expect(not product.condition_of(graph, "Warnings"), f"no warnings, seen {graph['status']}")
    expect(wait_until(lambda: answers(cluster), "an answer", 60)[0][0] == "one", "the worker's text")


def test_graph_changes(cluster, _):
    """While frontend and worker are replaced, and the model is described anew, a client sees no gap"""
    need_graph(cluster)
    old = set(pods_of(cluster, GRAPH))
    apply_graph(cluster, "two", 32)
    for pod in old:
        cluster.wait_gone("pod", pod, NAMESPACE, 300)
    count = len(answers(cluster))
    later = wait_until(lambda: answers(cluster)[count + 10:], "more answers", 60)
    expect_no_gap(cluster)
    expect({line[0] for line in later} == {"two"}, f"answers of the new worker, seen {later}")


def add_worker(cluster, workers):
    """Returns the new pod, and the name of the one in which its model was loaded."""
    before = set(pods_of(cluster, GRAPH))
    apply_graph(cluster, "two", 32, workers)
    name, = wait_until(lambda: set(pods_of(cluster, GRAPH)) - before, "another worker", 60)
    pod = cluster.wait_pod(name, NAMESPACE, 240)
    answer = wait_until(lambda: next((line for line in answers(cluster) if line[2:] == [name]), None),
                        f"an answer of {name}", 60)
    expect(answer[0] == "two" and pod["status"]["containerStatuses"][0]["restartCount"] == 0, f"seen {answer}")
    return pod, answer[1]


def test_graph_restores(cluster, installed):
    """In the unchanged image, a further worker is restored and serves; without the snapshot, one starts cold"""
    need_graph(cluster)
    snapshot = dynamo_guide.wait_checkpoint(cluster, GRAPH, "worker")["checkpointID"]
    pod, origin = add_worker(cluster, 2)
    expect(origin.startswith("checkpoint-job-"), f"the model of the Job, seen that of {origin}")
    # The namespace of the agent allows everything, so another one is asked.
    cluster.namespace("restricted")
    pod["spec"]["securityContext"]["seccompProfile"] = {"type": "RuntimeDefault"}
    cluster.kubectl("create", "--dry-run=server", "--namespace", "restricted", "-f", "-", input=json.dumps(
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "copy"}, "spec": pod["spec"]}))
    shutil.rmtree(installed.store() / snapshot)
    pod, origin = add_worker(cluster, 3)
    expect(origin == pod["metadata"]["name"], f"a cold start, seen the model of {origin}")
    expect_no_gap(cluster)


def run(cluster, report):
    installed = dynamo_guide.install(cluster)
    if not report.run_all((test_graph_serves, test_graph_changes, test_graph_restores), cluster, installed):
        for pod in cluster.list("pods", NAMESPACE):
            name = pod["metadata"]["name"]
            print(f"# {name}: " + cluster.logs_so_far(name, NAMESPACE)[-1500:].replace("\n", "\n# "))
        print("# " + json.dumps([one.get("status") for kind in ("dgd", "dckpt")
                                 for one in cluster.list(kind, NAMESPACE)]))


if __name__ == "__main__":
    sys.exit(suite.main(__doc__, run))
