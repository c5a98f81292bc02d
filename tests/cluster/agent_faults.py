# SPDX-License-Identifier: Apache-2.0
"""Takes the agents of a cluster away, or halts and kills their operations."""
import contextlib
import json
import os
import pathlib
import signal

import machine
from api import wait_until
from servers import AGENT_NAMESPACE


def select_nodes(cluster, agents, label):
    """Agents leave all nodes while their selector has a label."""
    cluster.kubectl("patch", "daemonset", agents.name, "--namespace", AGENT_NAMESPACE, "--type=merge", "-p",
                    json.dumps({"spec": {"template": {"spec": {"nodeSelector": {"stopped": label}}}}}))


@contextlib.contextmanager
def agents_leaving(cluster, agents):
    select_nodes(cluster, agents, "true")
    try:
        yield
    finally:
        select_nodes(cluster, agents, None)
        agents.wait()


def agent_processes(cluster, node):
    """Those of the node's agent, its operations and their helpers: all have its variables."""
    found = {}
    for process in pathlib.Path("/proc").glob("[0-9]*"):
        variables = machine.read(process / "environ").split("\0")
        if f"NODE_NAME={node}" in variables and f"TEST_CLUSTER={cluster.title}" in variables:
            fields = machine.read(process / "stat").rpartition(")")[2].split()
            if fields:  # it may have ended meanwhile
                found[int(process.name)] = fields[0]
    return found


def halt_operations(cluster, agents, point):
    """From now on, an operation stops at a fault point; with None, at none."""
    cluster.kubectl("set", "env", "--namespace", AGENT_NAMESPACE, f"daemonset/{agents.name}", "--containers=agent",
                    f"STASIS_FAULT={point}:stop" if point else "STASIS_FAULT-", f"TEST_CLUSTER={cluster.title}")
    cluster.kubectl("rollout", "status", "--namespace", AGENT_NAMESPACE, f"daemonset/{agents.name}")


def halted_operation(cluster, node):
    return wait_until(lambda: next((pid for pid, state in agent_processes(cluster, node).items() if state == "T"),
                                   None), "an operation to be halted", 120)


def continue_operations(cluster):
    """Returns whether one was halted."""
    halted = [pid for node in cluster.nodes for pid, state in agent_processes(cluster, node).items() if state == "T"]
    for pid in halted:
        os.kill(pid, signal.SIGCONT)
    return bool(halted)
