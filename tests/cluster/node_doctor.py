# SPDX-License-Identifier: Apache-2.0
"""A case of one_label.py: what `doctor` in an agent's pod finds out about its node."""
import json
import re

import servers  # before all that it makes to be found

from harness import contains, equal
from report import story


def findings_of(cluster, agent, preparation="true"):
    """Those of `doctor` in the agent's pod, after a shell command in a mount namespace of its own."""
    done = cluster.exec(agent, "unshare", "-m", "sh", "-ec", f"{preparation}; exec snapshotctl --json doctor",
                        namespace=servers.AGENT_NAMESPACE, check=False, timeout=900)
    return json.loads(done.stdout)["findings"]


def failures_in(findings):
    return [one["code"] for one in findings if one["level"] == "failure"]


@story
def test_doctor(bench):
    """`doctor` fails in an agent that can't reach the runtime, or the changed files or control groups of containers"""
    cluster, node, agent = bench.cluster, bench.cluster.nodes["n1"], bench.agents.pod_on("n1")
    findings = findings_of(cluster, agent)
    equal(failures_in(findings), [])
    contains(next(one["message"] for one in findings if one["code"] == "node-containers"), "containerd")

    equal(failures_in(findings_of(cluster, agent, "mount -t tmpfs none /run/containerd")), ["grpc-unreachable"])
    read_only = """for point in $(awk '$3 ~ /^cgroup/ { print $2 }' /proc/mounts); do
        mount -o remount,bind,ro $point; done"""
    equal(failures_in(findings_of(cluster, agent, read_only)), ["cgroup-join"])

    mounts = cluster.exec(agent, "cat", "/proc/mounts", namespace=servers.AGENT_NAMESPACE).stdout
    upper = re.search(r"(?m)^overlay / .*upperdir=([^,]+)", mounts)[1]
    node.run("mount", "-t", "tmpfs", "none", upper)
    try:
        equal(failures_in(findings_of(cluster, agent)), ["rootfs-upper"])
    finally:
        node.run("umount", upper)
