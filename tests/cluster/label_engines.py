# SPDX-License-Identifier: Apache-2.0
"""The label on engines as platforms deploy them, and on a source that its save has harmed."""
import servers  # before all that it makes to be found

import product
from api import is_ready
from harness import contains, equal, expect
from labelled import apply, completion_of, deployed, expect_states, kubectl, name_of, report_of, scale, settled
from labelled import snapshot_of, state_of, vllm_deployment
from report import story
from servers import NAMESPACE, container_of
from watch import Watch

POD_IP = {"name": "POD_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}


@story
def test_platforms(bench):
    """An engine behind KServe's `eval` is restored. With llm-d's topic of its own address, it starts cold"""
    cluster = bench.cluster
    manifest = vllm_deployment(cluster, "platform")
    container = container_of(manifest)
    container["command"] = ["sh", "-c", 'eval "exec vllm serve $@"', "--"]
    container["args"].remove("serve")
    container["env"].append(POD_IP)  # as production-stack has it, without a use
    with deployed(cluster, manifest):
        source, = settled(cluster, "platform")
        expect_states(cluster, [source], "saved")
        contains((servers.process_of(cluster, source, "vllm") / "environ").read_text(),
                 "TORCH_SYMM_MEM_DISABLE_MULTICAST=1")
        snapshot_of(cluster, source, state="Ready")
        expect_states(cluster, scale(cluster, "platform", 2), "restored")

        container["args"] += ["--kv-events-config", "kv@$(POD_IP)"]
        apply(cluster, manifest)
        pod, = settled(cluster, "platform")
        expect_states(cluster, [pod], "cold")
        contains(product.wait_event(cluster, name_of(pod), "SnapshotRequestInvalid", NAMESPACE),
                 "Its command uses POD_IP [auto-pod-address]")


@story
def test_proxy_comes_first(bench):
    """Of a pod whose first container is a proxy, the engine is saved and restored"""
    cluster = bench.cluster
    manifest = vllm_deployment(cluster, "meshed")
    engine = container_of(manifest)
    engine["name"] = "engine"
    servers.spec_of(manifest)["containers"].insert(0, {
        "name": "proxy", "image": "busybox:latest", "imagePullPolicy": "IfNotPresent", "args": ["sleep", "1000"],
        "securityContext": {**engine["securityContext"], "runAsUser": 2102}})
    with deployed(cluster, manifest):
        source, = settled(cluster, "meshed")
        snapshot_of(cluster, source, state="Ready")
        copy, = scale(cluster, "meshed", 2)
        expect_states(cluster, [source, copy], "saved", "restored")
        logs = [cluster.logs(name_of(pod), NAMESPACE, "engine") for pod in (source, copy)]
        equal([f"serving {servers.PORT}\n" in log for log in logs], [True, False], "cold starts of the engine")
        equal(completion_of(cluster, copy), completion_of(cluster, source))


def test_kv_connector(bench):
    """An engine with a KV connector serves, has one reason, and is not tried again"""
    cluster = bench.cluster
    manifest = vllm_deployment(cluster, "connected")
    container_of(manifest)["args"] += ["--kv-transfer-config", '{"kv_connector": "NixlConnector"}']
    with deployed(cluster, manifest):
        source, = settled(cluster, "connected")
        snapshot_of(cluster, source, state="Failed")
        later, = scale(cluster, "connected", 2)
        equal([(state_of(pod), report_of(pod)["problem"]["code"]) for pod in (source, later)],
              [("not-saved", "engine-unsupported"), ("cold", "engine-unsupported")])
        equal(completion_of(cluster, source), completion_of(cluster, later))


def expect_replaced_container(cluster, name, flag, code):
    manifest = vllm_deployment(cluster, name)
    container_of(manifest)["args"].append(flag)
    with Watch(cluster, "pods", NAMESPACE) as watch, deployed(cluster, manifest):
        pod, = servers.wait_rollout(cluster, name)
        watch.wait(name_of(pod), lambda _, one: is_ready(one), "the watch")
        equal({one["status"]["containerStatuses"][0]["restartCount"] for _, one in watch.of(name_of(pod))
               if is_ready(one)}, {1}, "restarts of the container that got traffic")
        contains(product.wait_event(cluster, name_of(pod), "CheckpointFailed", NAMESPACE), f"[{code}]")
        contains(kubectl(cluster, "logs", "--previous", name_of(pod)).stdout, "POST /checkpoint/prepare")
        expect("POST /checkpoint/prepare" not in kubectl(cluster, "logs", name_of(pod)).stdout, "no second attempt")
        completion_of(cluster, pod)


def test_wrong_source(bench):
    """A source that answers differently after its wake gets no traffic, and a new container serves"""
    expect_replaced_container(bench.cluster, "spoiled", "--test-spoils", "canary-differs")


def test_failed_prepare(bench):
    """A source whose prepare has failed for good gets no traffic, and a new container serves"""
    expect_replaced_container(bench.cluster, "broken", "--test-breaks", "source-asleep")


TESTS = [test_platforms, test_proxy_comes_first, test_kv_connector, test_wrong_source, test_failed_prepare]
