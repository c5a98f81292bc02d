#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""How soon a checkpoint obeys Ctrl-C, beside the time that it would have needed to finish.

  bench/interrupt.py --bin build --criu CRIU [--megabytes 2048] [--rounds 4] [--place DIR]

For each kind of memory, the signals are spread evenly over the time of a whole checkpoint. Printed are
the longest times until the source answers, and until the command has ended. As root.
"""
import json
import pathlib
import signal
import subprocess
import sys
import tempfile
import time

from process import WORKLOAD, find, make_parser, start_workload, timed, wait_alive

ALLOCATION = 'memory = mmap.mmap(-1, size) if os.environ.get("BENCH_SHARED") else bytearray(size)'
SYSTEM_V = """import ctypes
libc = ctypes.CDLL(None)
libc.shmat.restype = ctypes.c_void_p
address = libc.shmat(libc.shmget(0, ctypes.c_size_t(size), 0o600), None, 0)
memory = memoryview((ctypes.c_ubyte * size).from_address(address)).cast("B")"""
# A child of CRIU copies the second kind, and Stasis the others.
KINDS = {"private": WORKLOAD, "System V": WORKLOAD.replace(ALLOCATION, SYSTEM_V),
         "shared by 8 forks": WORKLOAD.replace('os.environ.get("BENCH_FORKS")', "8")}


def interrupt(command, environment, delay, pid, log):
    """Returns both times, or None if the checkpoint has finished first."""
    with subprocess.Popen(command, env=environment, stdout=subprocess.DEVNULL,
                          stderr=subprocess.DEVNULL) as process:
        time.sleep(delay)
        log.write_text("")
        start = time.monotonic()
        process.send_signal(signal.SIGINT)
        wait_alive(pid, log)
        answered = time.monotonic() - start
        return (answered, time.monotonic() - start) if process.wait() else None


def measure(settings, directory, source):
    environment, tool, log = start_workload(settings, directory, source)
    command = [*tool, "checkpoint", "b", "--leave-running"]
    try:
        pid = json.loads(timed([*tool, "ps"], environment)[1])["workloads"][0]["pid"]
        whole = min(timed(command, environment)[0] for _ in range(2))
        times = [interrupt(command, environment, whole * (number + 0.5) / settings.rounds, pid, log)
                 for number in range(settings.rounds)]
    finally:
        timed([*tool, "stop", "b", "--timeout", "0"], environment)
    return whole, list(filter(None, times))


def main():
    settings = make_parser(__doc__, megabytes=2048, rounds=4).parse_args()
    settings.snapshotctl = find(settings.bin, "snapshotctl")
    for kind, source in KINDS.items():
        with tempfile.TemporaryDirectory(prefix="stasis-bench-", dir=settings.place) as directory:
            whole, times = measure(settings, pathlib.Path(directory), source)
        if not times:
            sys.exit(f"{kind}: each checkpoint has finished before its signal")
        answered, ended = map(max, zip(*times))
        print(f"{kind:18} whole checkpoint {whole:5.2f} s   {len(times)} interrupted: source answers "
              f"{answered:4.2f} s, command ends {ended:4.2f} s", flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
