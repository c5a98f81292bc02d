# SPDX-License-Identifier: Apache-2.0
"""Cases of one_label.py: what `kubectl get autosnapshots`, the events and the bucket show after changes."""
import re

import agent_faults
import product
import servers
from api import wait_until
from harness import contains, equal, expect
from harness.processes import kill_at_once
from labelled import apply, expect_states, kubectl, name_of, report_of, scale, settled, snapshot_of, with_label
from report import story
from servers import NAMESPACE, container_of


def row_of(cluster, name):
    """As an account sees it that may only view its namespace. Cells may be empty, so they are cut where their
    headings begin."""
    apply(cluster, {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "RoleBinding", "metadata": {"name": "team"},
                    "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "view"},
                    "subjects": [{"kind": "User", "name": "developer"}]})
    head, row = wait_until(lambda: kubectl(cluster, "--as=developer", "get", "autosnapshot", name, check=False).stdout,
                           "the rights of the team").splitlines()
    starts = [found.start() for found in re.finditer(r"\S+", head)]
    return {head[start:end].strip(): row[start:end].strip() for start, end in zip(starts, [*starts[1:], None])}


def expect_row(cluster, name, ready, state, reason=""):
    kubectl(cluster, "wait", f"--for=condition=Ready={ready}", f"autosnapshot/{name}", "--timeout=60s")
    row = row_of(cluster, name)
    equal([row[key] for key in ("READY", "STATE", "REASON")], [str(ready), state, reason], f"the row {row}")
    expect(all(re.fullmatch(r"(\d+[smh])+", row[key]) for key in ("SINCE", "AGE")), f"times in {row}")
    return row


def warnings_of(cluster, *names):
    """Those of agents and the operator. The kubelet warns of each probe that the gate fails."""
    return [(one["reason"], one["message"]) for one in cluster.list("events", NAMESPACE)
            if one["type"] == "Warning" and one["involvedObject"]["name"].startswith(names)
            and "snapshot" in one["source"].get("component", "")]


def layers_of(store, *tags):
    return {layer["digest"].partition(":")[2] for tag in tags for layer in store.document(tag)["layers"]}


def expect_gone(store, layers):
    """Snapshots of other cases may have equal packs."""
    equal((layers - layers_of(store, *store.versions())) & set(store.objects()), set(), "packs that are left")


def server_with_secret(cluster, name, key):
    apply(cluster, {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": {"key": key}})
    made = with_label(servers.cuda_deployment(cluster, name, args=[name]))
    container_of(made)["env"] = [{"name": "SERVER_KEY", "valueFrom": {"secretKeyRef": {"name": name, "key": "key"}}}]
    return made


def restart(cluster, name):
    kubectl(cluster, "rollout", "restart", f"deployment/{name}")
    return settled(cluster, name)


@story
def test_rotation(bench):
    """A rotated Secret raises no warning, and its snapshot leaves the bucket. So does a deleted AutoSnapshot"""
    cluster, store = bench.cluster, bench.store(NAMESPACE)
    apply(cluster, server_with_secret(cluster, "rotated", "first-key"))
    source, = settled(cluster, "rotated")
    name = name_of(snapshot_of(cluster, source))
    expect_row(cluster, name, True, "Ready")
    first = layers_of(store, f"{name}.v1")

    server_with_secret(cluster, "rotated", "second-key")
    source, = restart(cluster, "rotated")
    expect_states(cluster, [source], "saved")
    second = layers_of(store, f"{name}.v2")
    equal(first & second, set(), "packs of the replaced version in the new one")
    cluster.wait_for("autosnapshot", name, lambda one: one["status"]["snapshot"].get("purgedUpTo") == 1, NAMESPACE)
    expect_gone(store, first)
    copy, = scale(cluster, "rotated", 2)
    equal([servers.ask(cluster, copy)[key] for key in ("restored", "SERVER_KEY")], [True, "second-key"])
    cluster.wait_for("autosnapshot", name, lambda one: "restoreSeconds" in one["status"], NAMESPACE)
    row = expect_row(cluster, name, True, "Ready")
    expect(row["COLD-SEC"].isdigit() and row["RESTORE-SEC"].isdigit(), f"seconds in {row}")
    equal([row[key] for key in ("WORKLOAD", "RESTORES", "COLD")], ["Deployment/rotated", "1", "2"])
    expect(re.fullmatch(r"[\d.]+ [KM]iB", row["SIZE"]), f"a size in {row}")
    contains(cluster.kubectl("--as=developer", "get", "autosnapshots", "-A", check=False).stderr, "Forbidden")

    kubectl(cluster, "delete", "autosnapshot", name, "--wait=false")
    snapshot_of(cluster, source, state="Pending")
    equal([tag for tag in store.versions() if name in tag], [], "versions")
    expect_gone(store, second)
    later, = scale(cluster, "rotated", 3)
    equal((report_of(later)["state"], report_of(later)["version"]), ("saved", 3))
    equal(warnings_of(cluster, "rotated", name), [], "warnings")
    shown = kubectl(cluster, "get", "pods,events,autosnapshots", "--output=json").stdout + bench.agents.logs()
    equal([key for key in ("first-key", "second-key") if key in shown], [], "keys that are shown")
    cluster.delete("deployment", "rotated", NAMESPACE)


def test_trouble_and_cure(bench):
    """The row shows a store that is away, and forgets it. A lost version's number is not used again"""
    cluster, store = bench.cluster, bench.store(NAMESPACE)
    manifest = servers.on_node(server_with_secret(cluster, "troubled", "key"), "n1")
    apply(cluster, manifest)
    name = name_of(snapshot_of(cluster, settled(cluster, "troubled")[0], state="Ready"))
    bench.server.stop()
    try:
        apply(cluster, servers.on_node(manifest, "n2"))  # whose cache is empty
        cold, = settled(cluster, "troubled")
        expect_row(cluster, name, False, "Ready", report_of(cold)["problem"]["code"])
    finally:
        bench.server.start()
    expect(warnings_of(cluster, name), "a warning")
    expect_states(cluster, restart(cluster, "troubled"), "restored")
    expect_row(cluster, name, True, "Ready")

    bench.server.call("DELETE", store.path("_tags", f"{name}.v1"))
    source, = restart(cluster, "troubled")
    equal((report_of(source)["state"], report_of(source)["version"]), ("saved", 2))
    expect_row(cluster, name, True, "Ready")
    cluster.delete("deployment", "troubled", NAMESPACE)


def test_drain(bench):
    """A pod that is deleted during its save raises no warning, and the next one is saved. Nor does a new argument"""
    cluster = bench.cluster
    agent_faults.halt_operations(cluster, bench.agents, "capture-stage")
    try:
        apply(cluster, servers.on_node(server_with_secret(cluster, "drained", "key"), "n1"))
        operation = agent_faults.halted_operation(cluster, "n1")
        pod, = servers.pods_of(cluster, "drained")
        name = name_of(snapshot_of(cluster, pod))
        # The finalizer keeps the pod until its agent has a result.
        kubectl(cluster, "patch", "pod", name_of(pod), "--patch", '{"metadata": {"finalizers": ["example.com/test"]}}')
        kubectl(cluster, "scale", "deployment/drained", "--replicas=0")
        cluster.wait_for("pod", name_of(pod), lambda one: one["status"]["phase"] != "Running", NAMESPACE)
        kill_at_once([operation])  # a failure, like that of an engine that ends and can't be woken
        product.wait_event(cluster, name_of(pod), "SnapshotCancelled", NAMESPACE)
        kubectl(cluster, "patch", "pod", name_of(pod), "--patch", '{"metadata": {"finalizers": null}}')
    finally:
        agent_faults.halt_operations(cluster, bench.agents, None)
    expect_row(cluster, name, False, "Pending")
    expect_states(cluster, scale(cluster, "drained", 1), "saved")
    expect_row(cluster, name, True, "Ready")
    kubectl(cluster, "patch", "deployment/drained", "--type=json", "--patch",
            '[{"op": "add", "path": "/spec/template/spec/containers/0/args/-", "value": "more"}]')
    changed = name_of(snapshot_of(cluster, settled(cluster, "drained")[0], state="Ready"))
    expect(changed != name, "another id")
    equal(warnings_of(cluster, "drained", name, changed), [], "warnings")
    cluster.delete("deployment", "drained", NAMESPACE)


TESTS = [test_rotation, test_trouble_and_cure, test_drain]
