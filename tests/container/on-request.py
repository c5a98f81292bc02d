# SPDX-License-Identifier: Apache-2.0
"""The agent on a machine without Kubernetes: it saves a container of a real runtime when it is asked by
HTTP, with the settings that stasis-agent.service has."""
import subprocess

import pytest
from agent_setup import AgentSetup

from harness import contains, equal, program

SNAPSHOTCTL = program("src/programs/snapshotctl/snapshotctl")


@pytest.fixture(name="setup", scope="module")
def setup_in_bed(own_network, here):
    del own_network
    return AgentSetup(here)


def test_saves_on_request(setup):
    """A request saves a container, which goes on, and its snapshot is restored into another one"""
    source = setup.pod.run("busybox", "source", ["sleep", "1000001"])
    with setup.agent():
        status, answer = setup.ask("/checkpoint", {"container_id": source.id, "checkpoint_id": "web"})
        equal((status, answer["success"], answer["checkpoint_id"]), (200, True, "web"), str(answer))
        listed, = setup.ask("/checkpoints")[1]["checkpoints"]
        equal((listed["id"], listed["state"]), ("web", "complete"), "snapshot")
        equal((listed["created_at"], listed["source_node"], listed["container_id"]),
              (listed["created"], "here", source.id), "members of ChReK")
    equal(source.alive(), True, "the source")
    target = setup.pod.run("busybox", "target", ["sleep", "infinity"])
    done = subprocess.run([SNAPSHOTCTL, "--root", setup.store, "restore", "web", "--container",
                           target.id, "--runtime", setup.containerd.socket],
                          stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    equal(done.returncode, 0, done.stderr)
    contains(target.exec("ps").stdout, "sleep 1000001")


def test_rehearses(setup):
    """With checkpoint.rehearse, a snapshot that can't be restored is an error, and is deleted"""
    with open(setup.settings, "a", encoding="utf-8") as settings:
        settings.write("checkpoint:\n  rehearse: true\n")
    source = setup.pod.run("busybox", "rehearsed", ["sleep", "1000002"])
    request = {"container_id": source.id, "checkpoint_id": "rehearsed"}
    with setup.agent(STASIS_FAULT="nsrestore-proc"):
        status, answer = setup.ask("/checkpoint", request)
        equal((status, answer["code"]), (500, "injected"), str(answer))
        contains(answer["error"], "The rehearsal failed, and the snapshot was deleted")
    with setup.agent():
        equal("rehearsed" in str(setup.ask("/checkpoints")), False, "a snapshot")
        status, answer = setup.ask("/checkpoint", request)
        equal((status, answer["success"]), (200, True), str(answer))
    equal(source.alive(), True, "the source")


def test_refuses(setup):
    """A container that is not there, and a request without one, are refused with a reason"""
    with setup.agent():
        status, answer = setup.ask("/checkpoint", {"container_id": "0123456789ab"})
        equal((status, answer["success"], answer["code"]), (500, False, "container-missing"),
              str(answer))
        equal(setup.ask("/checkpoint", {"checkpoint_id": "web"}),
              (400, {"success": False, "error": "container_id is required"}), "no container")
