# SPDX-License-Identifier: Apache-2.0
"""A command whose CRIU dies says how that has ended, and keeps its log."""
import json
import os
import pathlib
import re
import signal
import subprocess

import pytest

from harness import contains, equal, program, tree
from harness.fault_points import stopped_at
from harness.plugin import needs_root
from harness.processes import arguments_of
from harness.snapshotctl import COMMAND_TIMEOUT, Snapshotctl

pytestmark = needs_root


@pytest.fixture(name="product")
def product_with_workload(folder):
    product = Snapshotctl(program("src/programs/snapshotctl/snapshotctl"), str(folder))
    product.run("w", [], ["sh", "-c", "echo ready; exec sleep 1000"]).wait_ready()
    yield product
    product.start("stop", "-t", "0", "w")


def expect_explained(product, point, number, log, *arguments):
    """Ends CRIU by a signal while it waits for a command that is stopped at a fault point."""
    with subprocess.Popen([product.program, "--root", product.root, "--json", *arguments], text=True,
                          env={**os.environ, "STASIS_FAULT": f"{point}:stop"}, stdin=subprocess.DEVNULL,
                          stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as running:
        with stopped_at(running, point):
            os.kill(next(pid for pid in tree(running.pid) if re.search("criu.* (dump|restore)", arguments_of(pid))),
                    number)
        error = json.loads(running.communicate(timeout=COMMAND_TIMEOUT)[0])["error"]
    equal(error["code"], "criu-died", error["message"])
    contains(error["message"], f"CRIU ended by signal {int(number)} (", "(logs: ")
    equal(pathlib.Path(re.search(r"\(logs: (\S+)\)", error["message"])[1], log).is_file(), True, log)


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGUSR2], ids=lambda number: number.name)
def test_checkpoint(product, number):
    expect_explained(product, "capture-frozen", number, "dump.log", "checkpoint", "w")


def test_restore(product):
    product.checkpoint("w")
    expect_explained(product, "restore-restored", signal.SIGKILL, "restore.log", "restore", "w", "--detach")
