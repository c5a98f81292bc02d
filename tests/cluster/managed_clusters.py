#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The label with the values files of the clouds, on nodes that are set up as their providers document it. TAP."""
import collections
import contextlib
import json
import re
import sys

sys.dont_write_bytecode = True
import servers  # noqa: E402  (before all that it makes to be found)
import agent_faults  # noqa: E402
import control  # noqa: E402
import driver  # noqa: E402
import identities  # noqa: E402
import kubelets  # noqa: E402
import machine  # noqa: E402
import one_label  # noqa: E402
import policy  # noqa: E402
import product  # noqa: E402
import server_images  # noqa: E402
import store_bench  # noqa: E402
import suite  # noqa: E402
import webhook  # noqa: E402
from admission_mock import Webhook, apply_constraints  # noqa: E402
from api import wait_until  # noqa: E402
from entra_mock import CLIENT  # noqa: E402
from harness import contains, equal, expect, stores  # noqa: E402
from label_status import warnings_of  # noqa: E402
from labelled import deployed, expect_cold_start, expect_source_and_copy, kubectl, name_of, settled  # noqa: E402
from labelled import snapshot_of, with_label  # noqa: E402
from servers import AGENT_NAMESPACE, NAMESPACE, spec_of  # noqa: E402

CHART = product.SOURCE / "charts/snapshot"
GPU_OPERATOR = "nvidia.com/gpu.present=true"
GKE_LIBRARIES = "/home/kubernetes/bin/nvidia/lib64"
# `script` runs on the node with the GPU.
Cloud = collections.namedtuple("Cloud", "identity label taints has_runtime_class script admit",
                               defaults=[False, "", lambda pod, namespace: None])
CLOUDS = {
    "eks": Cloud(identities.amazon, GPU_OPERATOR, ["nvidia.com/gpu=true"]),
    "gke": Cloud(identities.google, "cloud.google.com/gke-gpu=true",
                 ["nvidia.com/gpu=present", "cloud.google.com/gke-spot=true"], script=f"""
                 cd {driver.ROOT}{driver.LIBRARIES}
                 for name in libcuda libnvidia-ml; do ln -s $name.so.{driver.DEFAULT_BUILD} $name.so.1; done
                 mount -t tmpfs gke /home; mkdir -p {GKE_LIBRARIES}; mount --bind . {GKE_LIBRARIES}"""),
    "aks": Cloud(identities.azure, "kubernetes.azure.com/accelerator=nvidia",
                 ["sku=gpu", "kubernetes.azure.com/scalesetpriority=spot"]),
    # containerd answers at the socket of CRI-O.
    "openshift": Cloud(identities.amazon, GPU_OPERATOR, ["nvidia.com/gpu=true"], True,
                       "mkdir /run/crio; ln /run/containerd/containerd.sock /run/crio/crio.sock", apply_constraints)}


@contextlib.contextmanager
def rented(cluster, cloud):
    """n1 is in the pool with GPUs, and n2 in that for the system."""
    taints = [f"{taint}:NoSchedule" for taint in cloud.taints]
    cluster.kubectl("label", "nodes", "--all", "nvidia.com/gpu.present-")
    cluster.kubectl("label", "node", "n1", cloud.label)
    cluster.kubectl("taint", "node", "n1", *taints)
    cluster.nodes["n1"].run("sh", "-ec", cloud.script)
    if not cloud.has_runtime_class:
        cluster.delete("runtimeclass", "nvidia")
    try:
        yield
    finally:
        cluster.apply(json.dumps(driver.RUNTIME_CLASS))
        cluster.kubectl("taint", "node", "n1", *(f"{taint}-" for taint in taints))
        cluster.kubectl("label", "node", "n1", cloud.label.partition("=")[0] + "-")
        cluster.kubectl("label", "nodes", "--all", GPU_OPERATOR)


@contextlib.contextmanager
def installed(cluster, name, url, variables):
    """With a copy of the values file, changed as it says. A second file has what only this cluster needs."""
    own, extra = cluster.directory / f"values-{name}.yaml", cluster.directory / "values-extra.json"
    text = re.sub(r"uri: .*", f"uri: {url}", (CHART / own.name).read_text())
    own.write_text(re.sub(r"client-id: .*", f"client-id: {CLIENT}", text))
    cluster.apply(json.dumps({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "authority"},
                              "data": {"ca.crt": stores.authority()[0].read_text()}}), AGENT_NAMESPACE)
    extra.write_text(json.dumps({
        "daemonset": {"image": {"tag": "test"}},
        "storage": {"s3": {"tls": {"caBundleConfigMapRef": "authority"}},
                    "env": [{"name": key, "value": value}
                            for key, value in {**store_bench.NO_CLOUD, **variables}.items()]}}))
    try:
        cluster.helm("install", "snapshot", CHART, "--namespace", AGENT_NAMESPACE, "--values", own, "--values", extra,
                     "--wait", "--timeout=3m", timeout=400)
        wait_until(lambda: webhook.is_prepared(cluster), "the webhook")
        yield
    except Exception:
        product.Product(cluster, "snapshot-agent", AGENT_NAMESPACE).print_logs()
        raise
    finally:
        cluster.helm("uninstall", "snapshot", "--namespace", AGENT_NAMESPACE, "--wait", timeout=400)
        # The next operator would wait until it has expired.
        cluster.kubectl("delete", "leases", "--all", "--namespace", AGENT_NAMESPACE)


def on_gpu_pool(manifest):
    spec_of(manifest)["tolerations"] = [{"operator": "Exists"}]
    return servers.on_node(with_label(manifest), "n1")


def expect_constraints_to_fit(cluster):
    """Those other than OpenShift's default. The image has a user, which is not root."""
    cluster.namespace(NAMESPACE, "baseline")
    for name, user in (("anyuid", None), ("privileged", 0), ("nonroot-v2", None)):
        manifest = on_gpu_pool(servers.cuda_deployment(cluster, name, args=[name]))
        manifest["spec"]["template"]["metadata"]["annotations"] = {"openshift.io/required-scc": name}
        spec_of(manifest)["securityContext"] = {"runAsUser": user}
        with deployed(cluster, manifest):
            expect_source_and_copy(cluster, name)
    cluster.namespace(NAMESPACE)


def test_values_file(cluster, name):
    """Agents start on the GPU pool, and with the identity of their account they save, restore and delete"""
    cloud = CLOUDS[name]
    cluster.namespace(NAMESPACE)
    with rented(cluster, cloud), cloud.identity(cluster) as (url, variables, objects), \
            Webhook(cluster, "constraints", cloud.admit), installed(cluster, name, url, variables):
        with deployed(cluster, on_gpu_pool(servers.cuda_deployment(cluster, name))):
            expect_source_and_copy(cluster, name)
        if name == "openshift":
            expect_constraints_to_fit(cluster)
        expect(any("_objects/" in key for key in objects()), "snapshots in the bucket")
        wait_until(lambda: not cluster.list("pods", NAMESPACE), "the pods to be gone")
        kubectl(cluster, "delete", "autosnapshots", "--all", timeout=200)
        equal([key for key in objects() if "_objects/" in key], [], "the bucket")


@contextlib.contextmanager
def behind_overlay(cluster):
    """The API server reaches nodes, but no pods."""
    rule = ["from", "all", "to", "10.244.0.0/16", "dport", "10250", "unreachable"]
    cluster.control.run("ip", "rule", "add", *rule)
    try:
        yield
    finally:
        cluster.control.run("ip", "rule", "del", *rule)


def test_overlay_network(bench):
    """Where the API server can't reach pods, auto.webhookHostPort prepares them, also after a rollout"""
    cluster = bench.cluster
    with behind_overlay(cluster):
        expect(not webhook.is_prepared(cluster), "a webhook that is out of reach")
        one_label.install(bench, {"operator": {"nodeSelector": {"kubernetes.io/hostname": "n2"}}}, webhookHostPort=9443)
        webhook.in_release(cluster, "rollout", "restart", f"deployment/{webhook.OPERATOR}")
        webhook.in_release(cluster, "rollout", "status", f"deployment/{webhook.OPERATOR}")
        equal(webhook.only_operator(cluster)["status"]["podIP"], control.node_address(2))
        wait_until(lambda: webhook.is_prepared(cluster), "the webhook")
        with deployed(cluster, with_label(servers.cuda_deployment(cluster, "overlay"))):
            expect_source_and_copy(cluster, "overlay")
    one_label.install(bench)


def test_selinux_denies(bench):
    """On a node whose SELinux would deny a restore, nothing is saved, the pod serves, and one event says why"""
    cluster = bench.cluster
    agent_faults.halt_operations(cluster, bench.agents, "agent-source-waits")
    try:
        with deployed(cluster, with_label(servers.cuda_deployment(cluster, "denied", args=["denied"], node="n1"))):
            operation = agent_faults.halted_operation(cluster, "n1")
            pod, = servers.pods_of(cluster, "denied")
            waiting = servers.process_of(cluster, pod, "waits-for-agent").name
            # The operation sees Bottlerocket's labels. This kernel does not know them, and refuses the change.
            for pid, label in ((operation, "control_t"), (waiting, "container_t")):
                machine.run("nsenter", f"--mount=/proc/{operation}/ns/mnt", "sh", "-ec",
                            f"mount -t tmpfs label /proc/{pid}/attr; echo u:r:{label}:s0 >/proc/{pid}/attr/current")
            agent_faults.continue_operations(cluster)
            pod, = settled(cluster, "denied")
            expect_cold_start(cluster, pod, "label-restore")
            name = name_of(snapshot_of(cluster, pod, state="Failed", reason="label-restore"))
            product.wait_event(cluster, name_of(pod), "CheckpointFailed", NAMESPACE)
            (_, message), = warnings_of(cluster, name_of(pod))
            contains(message, "SELinux", "[label-restore]")
            equal([tag for tag in bench.store(NAMESPACE).tags() if name in tag], [], "the bucket")
    finally:
        agent_faults.halt_operations(cluster, bench.agents, None)


def test_policy_for_openshift(cluster):
    """With openshift.enabled, the policy for pods that name a snapshot prepares them as `shape --openshift` does"""
    cluster.enable_policies()
    objects = cluster.helm("template", "policy", CHART, "--namespace=default", "--show-only=templates/admission.yaml",
                           "--api-versions=admissionregistration.k8s.io/v1beta1/MutatingAdmissionPolicy",
                           "--set=openshift.enabled=true,admission.enabled=true,daemonset.image.tag=test").stdout
    trial = policy.Trial(lambda *words, **options: cluster.kubectl(*words, **options).stdout, servers.SNAPSHOTCTL,
                         f"{product.AGENT}:test")
    named = policy.pod({}, {"labels": {}, "annotations": {"nvidia.com/restore-from": "x"}})
    cluster.apply(objects)
    wait_until(lambda: "initContainers" in trial.admitted([named])[0][0], "the policy")
    trial.expect_annotations("--openshift")


# The last one leaves its node changed.
WITH_MINIO = [test_overlay_network, test_selinux_denies, kubelets.test_static_cpu_policy, kubelets.test_noexec]


def run_tests(cluster, report):
    cluster.namespace(AGENT_NAMESPACE, "privileged")
    stores.runtime("azurite")  # these may have to be fetched, which the network of the cluster can't
    for name in ("runc", "crun"):
        cluster.programs.fetched("fetch-test-runtimes", name)
    for image in (server_images.CUDA, server_images.VLLM):
        cluster.load(image)
    with store_bench.network_of(cluster), store_bench.new_server("s3", tls=True) as server:
        for name in CLOUDS:
            report.run(test_values_file, cluster, name, variant=name)
        if any(map(report.wants, WITH_MINIO)):
            bench = store_bench.Bench(cluster, "s3", server)
            cluster.namespace(NAMESPACE)
            one_label.install(bench)
            if not report.run_all(WITH_MINIO, bench):
                bench.agents.print_logs()
    report.run(test_policy_for_openshift, cluster)


if __name__ == "__main__":
    sys.exit(suite.main(__doc__, run_tests))
