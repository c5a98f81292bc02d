#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Checkpoints to a disk and restores from it, beside plain direct I/O of the same bytes in parallel.

  bench/disk.py --bin build --criu CRIU [--megabytes 2048] [--rounds 3] [--place DIR]

Before each restore and each read, the files are removed from the page cache. A checkpoint is complete when
its files are on the disk. Printed are medians in seconds. As root, and DIR has to be on a disk.
"""
import concurrent.futures
import json
import mmap
import os
import pathlib
import statistics
import sys
import tempfile
import time

from prefetch import drop_pages
from process import find, make_parser, start_workload, timed, wait_alive

BLOCK = 4 << 20


def move_file(path, size, write):
    """Reads or writes a file past the page cache."""
    buffer = mmap.mmap(-1, BLOCK)
    if write:
        buffer[:] = os.urandom(BLOCK)
    flags = (os.O_WRONLY | os.O_CREAT if write else os.O_RDONLY) | os.O_DIRECT
    file = os.open(path, flags, 0o600)
    for offset in range(0, size, BLOCK):
        view = memoryview(buffer)[:min(BLOCK, size - offset)]
        (os.pwritev if write else os.preadv)(file, [view], offset)
    if write:
        os.fdatasync(file)
    os.close(file)


def move_files(files, write):
    """Seconds for all files at once. `files`: path and size of each."""
    begin = time.monotonic()
    with concurrent.futures.ThreadPoolExecutor(len(files)) as pool:
        list(pool.map(lambda file: move_file(*file, write), files))
    return time.monotonic() - begin


def time_direct_io(snapshot, place):
    """Seconds to write files like the shards of a snapshot to `place`, and to read the shards."""
    shards = [path for path in snapshot.rglob("bulk/*") if path.name != "index"]
    sizes = [path.stat().st_size // 4096 * 4096 for path in shards]
    write = move_files([(place / f"direct-{number}", size) for number, size in enumerate(sizes)], True)
    drop_pages(snapshot)
    return write, move_files(list(zip(shards, sizes)), False)


def measure(settings, place):
    environment, tool, log = start_workload(settings, place)
    os.sync()
    begin = time.monotonic()
    snapshot = pathlib.Path(json.loads(timed([*tool, "checkpoint", "b"], environment)[1])["path"])
    os.sync()
    checkpoint = time.monotonic() - begin
    write, read = time_direct_io(snapshot, place)
    restore, text = timed([*tool, "restore", "b", "--detach"], environment)
    wait_alive(json.loads(text)["pid"], log)
    timed([*tool, "stop", "b", "--timeout", "0"], environment)
    return {"checkpoint": (write, checkpoint), "restore": (read, restore)}


def main():
    settings = make_parser(__doc__, megabytes=2048).parse_args()
    settings.snapshotctl = find(settings.bin, "snapshotctl")
    rounds = []
    for _ in range(settings.rounds):
        with tempfile.TemporaryDirectory(prefix="stasis-bench-", dir=settings.place) as place:
            rounds.append(measure(settings, pathlib.Path(place)))
    print(f"{settings.megabytes} MiB, {settings.rounds} rounds, snapshots in {settings.place}")
    for step in rounds[0]:
        direct, ours = (statistics.median(each[step][i] for each in rounds) for i in range(2))
        print(f"{step:12} direct I/O {direct:7.3f} s   snapshotctl {ours:7.3f} s   "
              f"ratio {ours / direct:.2f}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
