#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Restores from a disk, with and without a prefetch of the snapshot.

  bench/prefetch.py --bin build --criu CRIU [--megabytes 2048] [--rounds 5] [--place DIR]

Before each restore, all files of the snapshot are removed from the page cache, and from no other. Every
second time `snapshotctl prefetch` reads them again before the restore begins, as the agent does while an
image is pulled. Printed are medians in seconds. As root, and DIR has to be on a disk.
"""
import json
import os
import pathlib
import shutil
import statistics
import subprocess
import sys
import tempfile

from process import WORKLOAD, find, make_parser, timed, wait_alive, wait_for


def drop_pages(directory):
    """Removes the files from the page cache, and checks that nothing of them is left there."""
    files = [path for path in directory.rglob("*") if path.is_file()]
    for path in files:
        with open(path, "rb") as file:
            os.fsync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    if not shutil.which("fincore"):
        print("fincore is not installed, so the page cache was not checked", file=sys.stderr)
        return
    done = subprocess.run(["fincore", "--bytes", "--noheadings", "--output", "RES", *files], check=True,
                          capture_output=True, text=True)
    left = sum(map(int, done.stdout.split()))
    if left > 1 << 20:
        sys.exit(f"{left} bytes of {directory} are still in memory")


def restore(tool, environment, log, snapshot, prefetch):
    """Seconds of the prefetch (0: without one) and of the restore."""
    drop_pages(snapshot)
    read = timed([*tool, "prefetch", "b"], environment)[0] if prefetch else 0
    log.write_text("")
    seconds, text = timed([*tool, "restore", "b", "--detach"], environment)
    wait_alive(json.loads(text)["pid"], log)
    timed([*tool, "stop", "b", "--timeout", "0"], environment)
    return read, seconds


def main():
    settings = make_parser(__doc__, megabytes=2048, rounds=5).parse_args()
    with tempfile.TemporaryDirectory(prefix="stasis-bench-", dir=settings.place) as place:
        environment = {**os.environ, "STASIS_CRIU": settings.criu, "STASIS_ROOT": place}
        tool = [find(settings.bin, "snapshotctl"), "--json", "--progress", "none"]
        _, text = timed([*tool, "run", "--detach", "--name", "b", "--", sys.executable, "-c", WORKLOAD,
                         settings.megabytes], environment)
        log = pathlib.Path(json.loads(text)["log"])
        wait_for(log, "ready")
        saved = json.loads(timed([*tool, "checkpoint", "b"], environment)[1])
        snapshot = pathlib.Path(saved["path"])
        results = {prefetch: [] for prefetch in (False, True)}
        for _ in range(settings.rounds):
            for prefetch, list_of_times in results.items():
                list_of_times.append(restore(tool, environment, log, snapshot, prefetch))
                print(f"prefetch {list_of_times[-1][0]:7.3f} s   restore {list_of_times[-1][1]:7.3f} s",
                      flush=True)
    cold = statistics.median(seconds for _, seconds in results[False])
    warm = statistics.median(seconds for _, seconds in results[True])
    read = statistics.median(seconds for seconds, _ in results[True])
    print(f"{settings.megabytes} MiB, {settings.rounds} rounds, snapshot in {settings.place}: restore {cold:.3f} s, "
          f"after a prefetch of {read:.3f} s {warm:.3f} s, ratio {cold / warm:.2f}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
