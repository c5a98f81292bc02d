# SPDX-License-Identifier: Apache-2.0
"""Tile registers (AMX), which few machines have, played by registers of AVX-512.

criu-inside-stand-in.so is what is preloaded into CRIU, built to look after mask and upper vector
registers as if they were tiles, and to hide them from CRIU. So they come back by that way or not at
all. Workloads and tests are those of suite.py; where there is AMX, its kind "amx" is the real thing."""

import json
import os
import pathlib
import platform
import tempfile

import pytest
from kinds import pairs_of, parameters, read_kinds, run_case

from harness import contains, equal, program, run
from harness.plugin import needs_root
from harness.snapshotctl import Snapshotctl

pytestmark = needs_root

KINDS = ["avx512", "threads", "stopped", "seccomp", "signals", "altstack", "rseq", "children",
         "blocked-calls"]
RECORD_SIZE = 8272  # of one thread (src/host/criu/inside/memory/amx.h)


def processor_has(feature):
    return f" {feature} " in pathlib.Path("/proc/cpuinfo").read_text().replace("\n", " ")


@pytest.fixture(name="directory", scope="module")
def directory_with_stand_in():
    """snapshotctl takes its parts from there: the stand-in is preloaded into CRIU."""
    with tempfile.TemporaryDirectory(prefix="stasis-amx.") as directory, pytest.MonkeyPatch.context() as patch:
        os.chmod(directory, 0o755)
        top = pathlib.Path(directory)
        for name in ("parts", "cases"):
            (top / name).mkdir()
        (top / "parts/criu-inside.so").symlink_to(program("tests/root/workloads/criu-inside-stand-in.so"))
        (top / "parts/stasis-root").symlink_to(program("src/host/workload/stasis-root"))
        (top / "parts/libstasis-gpumem.so").symlink_to(program("src/host/gpu/memory/libstasis-gpumem.so"))
        (top / "parts/criu-plugins").symlink_to(program("src/host/criu/plugin"))
        patch.setenv("STASIS_LIBEXEC", str(top / "parts"))
        yield str(top / "cases")


def restore_published(directory, source, *files):
    """Restores a snapshot that has only a manifest, so nothing can be started of it."""
    store = os.path.join(directory, "store")
    manifest = os.path.join(directory, "manifest.json")
    workload = {"name": "tiles", "command": ["tiles"], "mode": "own", "root": 2, "main": 2,
                "shell_job": False, "processes": [{"pid": 2}], "tcp": "keep",
                "outside": [], "stdio": None, "private_shm": False, "personality": 0}
    pathlib.Path(manifest).write_text(json.dumps(
        {"source": {"architecture": platform.machine(), **source}, "workload": workload}))
    run(program("tests/cli/make-snapshot"), store, "tiles", manifest, *files)
    done = Snapshotctl(program("src/programs/snapshotctl/snapshotctl"), store).start("restore", "tiles", "--detach")
    equal(done.returncode, 3, done.stderr)
    contains(done.stderr, "code: cpu-lacks-feature")
    return done.stderr


@pytest.mark.skipif(processor_has("amx_tile"), reason="this machine has AMX")
def test_refusal(directory):
    """a machine without AMX refuses"""
    restore_published(directory, {}, f"criu/amx-state={RECORD_SIZE}")


def test_missing_instructions(directory):
    """a processor without instructions that the source had refuses, and names them"""
    message = restore_published(directory, {"cpu_features": "no_such popcnt neither_this"}, "criu/x=1")
    contains(message, "lacks: no_such, neither_this\n" if processor_has("popcnt") else "no_such")


@pytest.mark.parametrize("kind, mode", parameters(pairs_of(read_kinds()[name] for name in KINDS)))
@pytest.mark.long(but=["avx512: run"])
def test_workload(directory, kind, mode):
    run_case(directory, kind, mode)
