# SPDX-License-Identifier: Apache-2.0
"""Preflight estimates how much a checkpoint will write. What can't fit is refused before the tree is
frozen, and what fits is not."""
import os
import pathlib
import subprocess

import pytest
from scripts import Case

from harness import equal
from harness.plugin import needs_root

WORKLOAD = pathlib.Path(__file__).resolve().parent / "space-workload.py"
ROOM = 1 << 30
KINDS = ["alone", "zeros", "forked", "forked_and_freed", "forked_and_rewritten", "forked_read_only",
         "forked_and_split", "forked_in_pieces", "shared", "memfd", "shared_file", "system_v"]


class Disk:
    """A small file system for the store."""

    def __init__(self, path):
        self.path = path

    def __enter__(self):
        os.mkdir(self.path)
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={ROOM}", "small", self.path], check=True)
        return self

    def __exit__(self, *_):
        subprocess.run(["umount", self.path], check=True)

    def used(self):
        state = os.statvfs(self.path)
        return (state.f_blocks - state.f_bfree) * state.f_frsize

    def resize(self, size):
        subprocess.run(["mount", "-o", f"remount,size={size}", self.path], check=True)


@needs_root
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.long(but=["forked"])
def test_space(kind):
    with Case(WORKLOAD, kind) as case, Disk(case.directory + "/store") as disk:
        case.product.store = ["--store", disk.path]
        case.start()
        snapshot = case.product.checkpoint("w", "--leave-running")
        written = disk.used()
        case.product.call("delete", "--all-versions", snapshot["id"])
        disk.resize(disk.used() + written * 4 // 5)
        done = case.product.start("checkpoint", "w", "--leave-running")
        equal((done.returncode, "code: disk-full" in done.stderr), (3, True),
              f"refused with room for 80 % of {written}: {done.stderr}")
        disk.resize(disk.used() + written * 5 // 4)
        equal(case.findings().get("store-space"), None, "a warning with room for 125 %")
        case.product.checkpoint("w", "--leave-running")


@needs_root
def test_compressed_snapshot_may_fit():
    with Case(WORKLOAD.with_name("bulk-workload.py"), "private") as case, \
            Disk(case.directory + "/store") as disk:
        case.product.store = ["--store", disk.path]
        source = case.start()
        disk.resize(12 << 20)
        equal(case.product.refusal("w", "--compress", "lz4"), "disk-full")
        source.expect(1)
        disk.resize(40 << 20)
        equal(case.product.refusal("w"), "disk-full")
        equal([case.product.start("preflight", "w", "--compress", method).returncode
               for method in ("auto", "lz4")], [3, 0])
        case.product.checkpoint("w", "--leave-running", "--compress", "lz4")
