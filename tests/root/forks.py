# SPDX-License-Identifier: Apache-2.0
"""Pages that processes share since a fork are stored once, stay shared in the source, and are shared
again after a restore."""
import json
import os
import pathlib
import struct

import pytest
from scripts import Case

from harness import Skip, contains, equal, expect, wait_until
from harness.plugin import needs_root

WORKLOAD = pathlib.Path(__file__).resolve().parent / "forks-workload.py"
MIB, PAGE = 1 << 20, 4096
SIZE, ADDRESS = 32 * MIB, 0x200000003000  # as in the workload
PYTHON = 8 * MIB  # the interpreter shares some memory, too
pytestmark = needs_root


def descendants(pid):
    yield pid
    for child in pathlib.Path(f"/proc/{pid}/task/{pid}/children").read_text().split():
        yield from descendants(int(child))


def physical_bytes(workload):
    """The memory that the mapping takes in all processes together."""
    frames = set()
    for pid in descendants(workload.pid):
        with open(f"/proc/{pid}/pagemap", "rb") as pagemap:
            pagemap.seek(ADDRESS // PAGE * 8)
            frames.update(entry % (1 << 55) for entry, in
                          struct.iter_unpack("<Q", pagemap.read(SIZE // PAGE * 8)) if entry >> 63)
    return len(frames) * PAGE


def expect_at_most(workload, most, what):
    used = physical_bytes(workload)
    expect(used <= most, f"at most {most} bytes {what}, seen {used}")


# `sets`: how many different contents are shared. `copied`: MiB that a restore does not share again.
@pytest.mark.parametrize("kind, sets, copied", [
    ("unchanged", 1, 0), ("changed", 1, 0), ("parent_rewrote", 1, 0), ("parent_unmapped", 1, 0),
    ("read_only", 1, 0), ("split", 1, 0), ("generations", 2, 0), ("sessions", 1, 0), ("sparse", 1, 0),
    ("advised", 1, 0), ("locked", 1, 2), ("locked_in_child", 1, 0), ("large_file", 1, 0)])
@pytest.mark.long(but=["changed-*"])
def test_shared_pages(kind, sets, copied):
    with Case(WORKLOAD, kind) as case:
        workload = case.start()
        most = physical_bytes(workload) + (copied + 1) * MIB
        case.product.checkpoint("w", "--leave-running")
        workload.expect(1)
        expect_at_most(workload, most, "in the source")
        for answer in (2, 3):
            snapshot = case.product.checkpoint("w")
            manifest = json.loads(pathlib.Path(snapshot["path"], "manifest.json").read_text())
            forked = manifest["bulk"]["memory"]["forked"]
            expect(sets * (SIZE - 3 * MIB) < forked < sets * (SIZE + PYTHON), f"{sets} sets, seen {forked}")
            workload = case.product.restore("w")
            workload.expect(answer)
            expect_at_most(workload, most, "after the restore")


def test_own_pages_are_not_needed_twice():
    def peak(workload):
        status = pathlib.Path(f"/proc/{list(descendants(workload.pid))[-1]}/status").read_text()
        return int(status.split("VmHWM:")[1].split()[0]) << 10

    with Case(WORKLOAD, "scattered") as case:
        most = peak(case.start()) + SIZE // 2
        case.product.checkpoint("w")
        workload = case.product.restore("w")
        expect(peak(workload) < most, f"less than {most} bytes, seen {peak(workload)}")
        workload.expect(1)


@pytest.mark.long
def test_merged_pages():
    run, most = pathlib.Path("/sys/kernel/mm/ksm/run"), SIZE // 2 + MIB
    if not os.access(run, os.W_OK) or not os.path.exists("/proc/self/ksm_merging_pages"):
        raise Skip("this kernel can't merge pages, or does not report it")
    with Case(WORKLOAD, "merged") as case:
        workload, before = case.start(), run.read_text()
        run.write_text("1")
        try:
            wait_until(lambda: physical_bytes(workload) <= most, "merged pages")
        finally:
            run.write_text(before)
        case.product.checkpoint("w", "--leave-running")
        expect_at_most(workload, most, "in the source")
        case.product.checkpoint("w")
        case.product.restore("w").expect(1)


def test_damage_stops_the_restore():
    with Case(WORKLOAD, "unchanged") as case:
        case.start()
        bulk = pathlib.Path(case.product.checkpoint("w")["path"], "bulk")
        records = struct.iter_unpack("<24xQ8xIBB18x", (bulk / "index").read_bytes()[64:])
        offset, shard, _, _ = next(each for each in records if each[2:] == (5, 1))
        contents = bytearray((bulk / str(shard)).read_bytes())
        contents[offset] ^= 1
        (bulk / str(shard)).write_bytes(contents)
        contains(case.product.start("verify", "w").stdout, "forked memory of set")
        done = case.product.start("restore", "w", "--detach")
        equal((done.returncode != 0, "code: snapshot-damaged" in done.stderr), (True, True), done.stderr)
