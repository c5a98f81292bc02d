# SPDX-License-Identifier: Apache-2.0
"""Tests of eras.py: pods on two nodes that are saved and restored as a group."""
import shapes
from product import NAMESPACE, SOURCE, events_of, wait_event, wait_log
from api import wait_until
from harness import expect

SIZE = "nvidia.com/snapshot-group-size"
RANK = "nvidia.com/snapshot-group-rank"
RING = ["python3", "-c", (SOURCE / "tests/container/inside/ring.py").read_text(), "2", "/tmp"]


def shell(cluster, pod, command):
    cluster.kubectl("exec", "--namespace", NAMESPACE, pod, "--", "sh", "-c", command)


def start_ring(cluster):
    """An indexed Job with one pod on each node. Returns the pods by rank."""
    apart = {"labelSelector": {"matchLabels": {"job-name": "ring"}}, "topologyKey": "kubernetes.io/hostname"}
    job = shapes.job("ring", "control", "ring", command=RING, affinity={
        "podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [apart]}})
    job["spec"].update(completionMode="Indexed", completions=2, parallelism=2)
    template = job["spec"]["template"]
    template["metadata"]["annotations"][SIZE] = "2"
    template["spec"]["containers"][0]["readinessProbe"]["exec"]["command"] = ["cat", "/tmp/ready"]
    shapes.apply(cluster, NAMESPACE, job)

    def running():
        pods = [pod for pod in cluster.list("pods", NAMESPACE, "job-name=ring")
                if pod["status"]["phase"] == "Running"]
        return len(pods) == 2 and sorted(pods, key=lambda pod: pod["metadata"]["name"])

    pods = wait_until(running, "both pods of the Job", 120)
    for rank, pod in enumerate(pods):
        wait_log(cluster, pod["metadata"]["name"], "listens")
        shell(cluster, pods[1 - rank]["metadata"]["name"], f"echo {pod['status']['podIP']} >/tmp/{rank}")
    return pods


def test_group(cluster, product_):
    """the pods of an indexed Job are saved together, and their connections continue on exchanged nodes"""
    del product_
    sources = start_ring(cluster)
    for rank, pod in enumerate(sources):
        name = pod["metadata"]["name"]
        expect(f"ring-{rank}" in wait_event(cluster, name, "CheckpointSucceeded"), f"{events_of(cluster, name)}")
    shapes.apply(cluster, NAMESPACE, *(
        shapes.pod(f"ring-copy-{rank}", "control", "ring", node=sources[1 - rank]["spec"]["nodeName"],
                   annotations={SIZE: "2", RANK: str(rank)}) for rank in range(2)))
    for name in ("ring-copy-0", "ring-copy-1"):
        wait_event(cluster, name, "RestoreSucceeded")
        shell(cluster, name, ". /snapshot-control/restore-complete; kill -USR1 $pid")
        wait_log(cluster, name, "ok 1")
    cluster.kubectl("delete", "--namespace", NAMESPACE, "--wait=false", "job/ring", "pod/ring-copy-0",
                    "pod/ring-copy-1")
