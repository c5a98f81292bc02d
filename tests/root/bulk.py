# SPDX-License-Identifier: Apache-2.0
"""Which memory is saved beside CRIU's images, and in which form."""
import json
import os
import pathlib
import struct

import pytest
from scripts import Case

from harness import contains, equal, expect
from harness.plugin import needs_root

WORKLOAD = pathlib.Path(__file__).resolve().parent / "bulk-workload.py"
MIB = 1 << 20
SIZE = 48 * MIB  # as in the workload
pytestmark = needs_root


def save_and_restore(case, *options):
    """Returns the manifest. The workload compares all of its memory before each answer."""
    case.start().expect(1)
    snapshot = case.product.checkpoint("w", *options)
    case.product.call("verify", "w")
    for path in pathlib.Path(snapshot["path"]).glob("bulk/*"):  # the restore has to read the disk
        with open(path, "rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    case.product.restore("w").expect(2)
    return json.loads(pathlib.Path(snapshot["path"], "manifest.json").read_text())


@pytest.mark.parametrize("kind, in_bulk", [("shared", SIZE), ("memfd", SIZE), ("mapped_privately", 0),
                                           ("executable", 0)])
@pytest.mark.long(but=["shared-*"])
def test_shared_memory_is_stored_once(kind, in_bulk):
    with Case(WORKLOAD, kind) as case:
        manifest = save_and_restore(case)
        equal(manifest["bulk"]["memory"]["shared"] if "bulk" in manifest else 0, in_bulk)
        expect(SIZE < manifest["bytes"] < 2 * SIZE, f"one copy, seen {manifest['bytes']} bytes")


@pytest.mark.parametrize("kind", ["guarded", "locked"])
def test_guard_pages_and_locks_stay(kind):
    with Case(WORKLOAD, kind) as case:
        saved = save_and_restore(case)["bulk"]["memory"]["process"]
        expect(saved > SIZE - MIB, f"the memory in the bulk data, seen {saved} bytes")


@pytest.mark.parametrize("kind, method, least, most", [
    ("private", "none", 0, 0), ("private", "lz4", SIZE // 2, SIZE), ("private", "zstd", SIZE // 2, SIZE),
    ("shared", "zstd", SIZE // 2, SIZE), ("private", "auto", 0, SIZE)])
@pytest.mark.long(but=["private-lz4-*", "shared-zstd-*"])
def test_compression(kind, method, least, most):
    with Case(WORKLOAD, kind) as case:
        manifest = save_and_restore(case, "--compress", method)
        bulk = manifest["bulk"]
        stored = sum(file["bytes"] for file in manifest["files"] if file["path"] in bulk["shards"])
        saved = sum(bulk["memory"].values()) - bulk["zero"] - stored
        equal(bulk["saved_by_compression"], saved)
        expect(least <= saved <= most, f"{least} to {most} bytes less, seen {saved}")


@pytest.mark.long(but=["data"])
@pytest.mark.parametrize("part", ["data", "padding"])
def test_damage_in_a_compressed_extent(part):
    with Case(WORKLOAD, "private") as case:
        case.start()
        bulk = pathlib.Path(case.product.checkpoint("w", "--compress", "lz4")["path"], "bulk")
        records = struct.iter_unpack("<24xQQIxB18x", (bulk / "index").read_bytes()[64:])
        offset, stored, shard, _ = next(each for each in records if each[3] == 2 and each[1] % 4096)
        contents = bytearray((bulk / str(shard)).read_bytes())
        contents[offset + stored - (part == "data")] ^= 1
        (bulk / str(shard)).write_bytes(contents)
        contains(case.product.start("restore", "w", "--detach").stderr, "code: snapshot-damaged")
        contains(case.product.start("list").stdout, "damaged")
        contains(case.product.start("verify", "w").stdout, "does not match its checksum")
