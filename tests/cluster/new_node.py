# SPDX-License-Identifier: Apache-2.0
"""Pods with the one label on a node that has just joined, as after a scale-up of an autoscaler."""
import json
import shutil

import labelled
import product
import servers
from api import is_ready, wait_until
from harness import contains, equal, expect
from labelled import apply, expect_states, kubectl, log_of, name_of, settled, snapshot_of, with_label
from report import story
from servers import AGENT_NAMESPACE, NAMESPACE

NOTICE = "nvidia.com/snapshot-auto-agent-wait"
GPU_NODE = "nvidia.com/gpu.present"
LATE_SECONDS = 30


def delay_agents(cluster, agents):
    """From now on, the pod of an agent stays in an init container while its node has /var/lib/late."""
    patch = {"spec": {"template": {"spec": {
        "volumes": [{"name": "late", "hostPath": {"path": "/var/lib"}}],
        "initContainers": [{"name": "late", "image": "busybox:latest", "imagePullPolicy": "IfNotPresent",
                            "command": ["sh", "-c", "while [ -e /node/late ]; do sleep 0.2; done"],
                            "volumeMounts": [{"name": "late", "mountPath": "/node"}]}]}}}}
    cluster.kubectl("patch", "daemonset", agents.name, "--namespace", AGENT_NAMESPACE, "-p", json.dumps(patch))


def replace_node(cluster, node):
    """The new one has nothing of Stasis on its disk, and its agent is late."""
    cluster.kubectl("drain", node.name, "--ignore-daemonsets", "--delete-emptydir-data", "--force", timeout=300)
    cluster.kubectl("label", "node", node.name, f"{GPU_NODE}-")
    wait_until(lambda: not node.daemon_pods(AGENT_NAMESPACE), "the agent to be gone", 120)
    node.stop()
    cluster.delete("node", node.name)
    for folder in [*(node.directory / "lib").glob("stasis*"), node.directory / "lib/kubelet/seccomp"]:
        shutil.rmtree(folder)
    (node.directory / "lib/late").touch()
    cluster.kubectl("rollout", "status", "deployment/snapshot-operator", "--namespace", AGENT_NAMESPACE, timeout=300)
    node.start()
    node.join()
    cluster.wait_ready()


def new_pod_on(cluster, node, name):
    """One more replica, when its entry point runs."""
    others = [other for other in cluster.nodes if other != node]
    before = set(map(name_of, servers.pods_of(cluster, name)))
    cluster.kubectl("cordon", *others)
    try:
        kubectl(cluster, "scale", f"deployment/{name}", f"--replicas={len(before) + 1}")
        return wait_until(lambda: next((pod for pod in servers.pods_of(cluster, name) if name_of(pod) not in before
                                        and "waiting for a restore" in log_of(cluster, pod)), None), "a new pod", 120)
    finally:
        cluster.kubectl("uncordon", *others)


def annotations_of(cluster, pod):
    return cluster.get("pod", name_of(pod), NAMESPACE)["metadata"]["annotations"]


@story
def test_new_node(bench):
    """On a node that joins, a pod waits for an agent that is 30 s late, and is restored. Without one it does not"""
    cluster, node = bench.cluster, bench.cluster.nodes["n2"]
    apply(cluster, with_label(servers.cuda_deployment(cluster, "joined", args=["joined"])))
    try:
        source, = settled(cluster, "joined")
        snapshot_of(cluster, source, state="Ready")
        right = servers.ask(cluster, source)
        labelled.scale(cluster, "joined", 0)
        delay_agents(cluster, bench.agents)
        replace_node(cluster, node)

        # The agent's pod comes with the label of the GPU Operator.
        cluster.kubectl("label", "node", node.name, f"{GPU_NODE}-")
        wait_until(lambda: not node.daemon_pods(AGENT_NAMESPACE), "a node without an agent", 120)
        alone = cluster.wait_pod(name_of(new_pod_on(cluster, node.name, "joined")), NAMESPACE)
        contains(log_of(cluster, alone), "No agent has worked for this container for 8 seconds [agent-absent]")
        expect(NOTICE not in annotations_of(cluster, alone), "no notice")

        cluster.kubectl("label", "node", node.name, f"{GPU_NODE}=true")
        pod = new_pod_on(cluster, node.name, "joined")
        product.settle(LATE_SECONDS)
        equal(annotations_of(cluster, pod).get(NOTICE), "60", "the notice")
        expect(not is_ready(cluster.get("pod", name_of(pod), NAMESPACE)), "a pod that waits")
        (node.directory / "lib/late").unlink()
        pods = settled(cluster, "joined")
        expect_states(cluster, pods, "cold", "restored")
        copy, = (one for one in pods if name_of(one) == name_of(pod))
        equal(servers.ask(cluster, copy), {**right, "restored": True})
        wait_until(lambda: NOTICE not in annotations_of(cluster, pod), "the notice to be withdrawn")
        reasons = {one["reason"] for one in cluster.list("events", NAMESPACE)
                   if one["involvedObject"]["name"] == name_of(pod)}
        expect("SnapshotAgentMissing" not in reasons, f"no word of a missing agent in {reasons}")
    finally:
        (node.directory / "lib/late").unlink(missing_ok=True)
        cluster.delete("deployment", "joined", NAMESPACE)
    bench.agents.wait()
