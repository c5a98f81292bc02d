# SPDX-License-Identifier: Apache-2.0
"""A case of one_label.py: a cluster of the last release is upgraded while it works, as the guide says: to a
published chart, whose image the nodes pull."""
import os
import pathlib
import re
import signal
import tempfile

import servers  # before all that it makes to be found

import agent_faults
import checkpoints
import pages
import product
import registry
import release
import restores
import shapes
import store_bench
import webhook
from api import wait_until
from harness import contains, equal
from labelled import apply, expect_states, kubectl, name_of, scale, settled, snapshot_of, with_label
from report import story
from servers import NAMESPACE

VERSION = re.search(r"version: '([^']+)'", (product.SOURCE / "meson.build").read_text())[1]


def last_release(cluster):
    if release.is_in_history():
        return release.load(cluster)
    print(f"# this clone lacks the commit {release.COMMIT}, so the upgrade begins with today's programs", flush=True)
    release.name_image(cluster, f"{product.AGENT}:test", VERSION)
    return release.Release(product.SOURCE / "charts/snapshot", servers.SNAPSHOTCTL)


def server(cluster, name, node):
    return servers.cuda_deployment(cluster, name, node=node, args=[name])


def let_save(cluster):
    wait_until(lambda: agent_faults.continue_operations(cluster), "a save")


@story
def test_upgrade(bench):
    """An upgrade from the last release finishes a save that has begun, and restores what the release has saved"""
    cluster, other = bench.cluster, checkpoints.NAMESPACE
    old = last_release(cluster)
    pages.publish(cluster)
    # An operation that outlives its agent's pod has no network. So it is halted when its snapshot is published, and
    # in a store of its own: there, the mark that it is writing stays, and delays the removal of packs.
    bench = store_bench.Bench(cluster, bench.kind, bench.server)
    bench.prefix += "-upgrade"
    bench.install(features={"auto": {"enabled": True}, "operator": {"enabled": True}, "daemonset": {}}, chart=old.chart,
                  variables={"TEST_CLUSTER": cluster.title, "STASIS_FAULT": "capture-published:stop"})
    wait_until(lambda: webhook.is_prepared(cluster), "the webhook of the release")
    apply(cluster, with_label(server(cluster, "before", "n1")))
    let_save(cluster)
    source, = settled(cluster, "before")
    snapshot_of(cluster, source, state="Ready")
    expect_states(cluster, scale(cluster, "before", 2), "restored")
    answers = {name_of(pod): servers.ask(cluster, pod) for pod in settled(cluster, "before")}
    shapes.apply(cluster, other, checkpoints.checkpoint("before", "before"))
    let_save(cluster)
    status = checkpoints.wait_phase(cluster, "before", "Ready")["status"]
    model = restores.model_of(product.wait_log(cluster, product.pod_of_job(cluster, status["jobName"], other),
                                               "saved; ", other))
    shaped = servers.snapshotctl(cluster, "shape", server(cluster, "during", "n2"), "--auto", program=old.snapshotctl)
    cluster.apply(shaped.stdout, NAMESPACE)
    operation = agent_faults.halted_operation(cluster, "n2")

    with tempfile.TemporaryDirectory() as folder:
        pages.follow(cluster, pathlib.Path(folder), "guides/upgrade.md", "Upgrade a cluster")
    for node in cluster.nodes.values():
        contains(node.ctr("images", "ls", "-q").stdout, f"{registry.HOST}/stasis-agent:{VERSION}")
    wait_until(lambda: webhook.is_prepared(cluster), "the webhook")
    os.kill(operation, signal.SIGCONT)

    saved, = settled(cluster, "during")
    expect_states(cluster, [saved], "saved")
    product.wait_event(cluster, name_of(saved), "CheckpointSucceeded", NAMESPACE)
    reasons = [reason for reason, _ in product.events_of(cluster, name_of(saved), NAMESPACE)]
    equal((reasons.count("CheckpointStarted"), "CheckpointFailed" in reasons), (1, False), f"one attempt in {reasons}")
    snapshot_of(cluster, saved, state="Ready", saves=1)
    equal({name_of(pod): servers.ask(cluster, pod) for pod in settled(cluster, "before")}, answers, "pods from before")
    # One pod is prepared as the release did that, and the other one by today's webhook.
    copies = scale(cluster, "during", 2)
    stock = with_label(server(cluster, "before", "n2"))
    stock["metadata"]["name"] = stock["spec"]["selector"]["matchLabels"]["app"] = "after"
    stock["spec"]["template"]["metadata"]["labels"]["app"] = "after"
    apply(cluster, stock)
    copies += settled(cluster, "after")
    expect_states(cluster, copies, "restored", "restored")
    for copy, original in zip(copies, (saved, source)):
        equal(servers.ask(cluster, copy), {**servers.ask(cluster, original), "restored": True})
    equal(cluster.get("dckpt", "before", other)["status"], status, "the DynamoCheckpoint")
    shapes.apply(cluster, other, shapes.pod("after", "control", status["checkpointID"], command=shapes.WAITING))
    restores.expect_restored(cluster, "after", model, namespace=other)
    kubectl(cluster, "delete", "deployment", "before", "during", "after")
    cluster.kubectl("delete", "pod/after", "dckpt/before", "--namespace", other)
