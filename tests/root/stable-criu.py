# SPDX-License-Identifier: Apache-2.0
"""The CRIU of Debian 13, which a machine gets when the newest tested one can't be had (tools/fetch-criu)."""
import os
import pathlib
import socket
import sys

import pytest
from scripts import Case

from harness import Skip, contains, equal, program
from harness.plugin import needs_root
from harness.stores import runtime

HERE = pathlib.Path(__file__).resolve().parent
SERVER = """
import socket
listener = socket.create_server(("127.0.0.1", 8000))
print("ready", flush=True)
for count in range(1, 100):
    with listener.accept()[0] as client:
        client.sendall(b"%d" % count)
        client.recv(1)
"""
pytestmark = needs_root


@pytest.fixture(name="stable", scope="module")
def stable_criu():
    return runtime("stable-criu") / "criu"


@pytest.fixture(name="case")
def case_with_own_trials(monkeypatch):
    with Case(HERE / "bulk-workload.py", "guarded") as case:
        monkeypatch.delenv("STASIS_CRIU", raising=False)
        monkeypatch.setenv("STASIS_RUN", f"{case.directory}/run")
        yield case


def ask():
    with socket.create_connection(("127.0.0.1", 8000)) as connection:
        return int(connection.recv(8))


def test_a_server_moves_between_the_versions(case, stable, own_network, monkeypatch):
    # The older CRIU's snapshots restore everywhere. It refuses those of the newer one, and does not displace it.
    ctl = case.product
    if "CRIU 4.1" in ctl.start("doctor").stdout:
        raise Skip("this machine has no newer CRIU")

    monkeypatch.setenv("STASIS_CRIU", str(stable))
    ctl.run("w", [], [sys.executable, "-c", SERVER]).wait_ready()
    equal(ask(), 1)
    ctl.checkpoint("w")
    copy = ctl.restore("w@1")
    equal(ask(), 2)
    ctl.stop(copy)

    # As on Debian 13 with its own package installed, beside the private copy.
    monkeypatch.delenv("STASIS_CRIU")
    monkeypatch.setenv("PATH", f"{stable.parent}:{os.environ['PATH']}")
    contains(ctl.start("restore", "w@1", "--detach").stderr, "taken with CRIU 4.1.1, and is restored with 4.2")
    equal(ask(), 2)
    ctl.checkpoint("w")

    monkeypatch.setenv("STASIS_CRIU", str(stable))
    refused = ctl.start("restore", "w@2", "--detach")
    equal(refused.returncode, 3)
    contains(" ".join(refused.stderr.split()), "code: criu-version", "the older 4.1.1", "snapshotctl setup")
    monkeypatch.delenv("STASIS_CRIU")
    ctl.restore("w@2")
    equal(ask(), 3)


@pytest.mark.parametrize("which", ["stable", "usual"])
def test_a_restartable_sequence_does_not_capture_criu(case, stable, monkeypatch, which):
    """CVE-2026-18107: the workload ends if its abort handler runs in the place of CRIU's code."""
    if which == "stable":
        monkeypatch.setenv("STASIS_CRIU", str(stable))
    source = case.product.run("w", [], [program("tests/root/sequence-workload")])
    source.wait_ready()
    case.product.checkpoint("w", "--leave-running")
    source.expect(1)
    case.product.stop(source)
    case.product.restore("w").expect(1)


def test_guard_pages_are_refused(case, stable, monkeypatch):
    if tuple(map(int, os.uname().release.split(".")[:2])) < (6, 15):
        raise Skip("this kernel does not report guard pages")
    monkeypatch.setenv("STASIS_CRIU", str(stable))
    source = case.start()
    equal(case.product.refusal("w"), "criu-too-old")
    source.expect(1)
