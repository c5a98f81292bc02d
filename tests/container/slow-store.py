# SPDX-License-Identifier: Apache-2.0
"""The agent saves a container to a store that has no directory and answers each read late. snapshotctl
restores it from there, and so does a container by itself."""
import json
import shutil
import subprocess

import lab
import pytest
from agent_setup import AgentSetup

from harness import SOURCE, Skip, children, equal, program
from harness.slow_store import SlowStore

BUNDLE = "/usr/local/lib/stasis"
COMMAND = ["/bin/workload", "big-memory", "--dir", "/tmp"]


@pytest.fixture(name="setup", scope="module")
def saved_by_agent(own_network, here):
    del own_network
    setup = AgentSetup(here)
    (here.directory / "shared").mkdir()
    setup.slow = SlowStore(here.directory / "shared")
    setup.settings.write_text(setup.settings.read_text().replace(str(setup.store), setup.slow.url))
    source = setup.pod.run("distroless", "source", COMMAND)
    source.wait_text("ready")
    lab.Counting(source.pid, source).expect_count(1)
    with setup.agent(program("tests/lib/slow-snapshot-agent")):
        status, answer = setup.ask("/checkpoint", {"container_id": source.id, "checkpoint_id": "web"})
    equal(status, 200, str(answer))
    return setup


def test_agent_marks_the_snapshot(setup):
    equal(json.loads((setup.slow.data / "web/checkpoint.done").read_text())["success"], True)


def test_restore_into_a_container(setup):
    target = setup.pod.run("distroless", "target", ["/bin/workload", "heap-stack", "--dir", "/tmp"])
    target.wait_text("ready")
    setup.slow.forget_reads()
    restored = lab.Product(setup.slow.snapshotctl, setup.store).restore("web", target, "--store", setup.slow.url)
    lab.Counting(restored.pid, target).expect_count(2)
    setup.slow.expect_many_reads()


def test_container_restores_itself(setup, here):
    bundle = here.directory / "bundle"
    made = subprocess.run([SOURCE / "tools/make-bundle", "--build", program(""), bundle], capture_output=True,
                          text=True, check=False)
    if made.returncode:
        raise Skip(f"no bundle: {made.stderr.strip()[-300:]}")
    shutil.copy(program("tests/lib/slow-container-restore"), bundle / "bin/container-restore")
    target = setup.containerd.run(
        "distroless", "itself", [f"{BUNDLE}/libexec/smart-entrypoint", "/bin/workload", "--list"],
        privileged=True, seccomp=False,
        mounts=[(bundle, BUNDLE, "rbind,ro"), (setup.slow.data.parent, "/shared")],
        env={"DYN_CHECKPOINT_HASH": "web", "DYN_CHECKPOINT_PATH": "slow:///shared/remote"})
    target.wait_text("restored; process")
    restored, = children(target.pid)
    lab.Counting(restored, target).expect_count(2)
