#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A CPU process, saved and brought back by snapshotctl and by `criu` by hand, in one run.

  bench/process.py --bin build --criu CRIU [--megabytes 512] [--rounds 3] [--place DIR]

Both ways are taken in turn, from the same program; printed are medians in seconds and ratios
(by hand / snapshotctl, so more is better), and what snapshotctl costs beside CRIU and bytes.
As root. The first round is not counted.

The host of a virtual machine provides memory when it is first used, which takes longer than all
copying. With --touch, as much memory as the program has is used and released before each step, so
that the host has provided it already.
"""
import argparse
import contextlib
import ctypes
import json
import mmap
import os
import pathlib
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time

PR_SET_CHILD_SUBREAPER = 36
WORKLOAD = """
import mmap, os, signal, sys
size = int(sys.argv[1]) << 20
block = os.urandom(1 << 20)
memory = mmap.mmap(-1, size) if os.environ.get("BENCH_SHARED") else bytearray(size)
for at in range(0, size, 1 << 20):
    memory[at:at + (1 << 20)] = block
for _ in range(int(os.environ.get("BENCH_FORKS") or 0)):
    if os.fork() == 0:
        while True:
            signal.pause()
signal.signal(signal.SIGUSR1, lambda *_: print("alive", len(memory), flush=True))
print("ready", flush=True)
while True:
    signal.pause()
"""


def find(directory, name):
    for path in pathlib.Path(directory).rglob(name):
        if path.is_file() and os.access(path, os.X_OK):
            return path
    sys.exit(f"there is no {name} below {directory}")


def timed(command, environment=None):
    begin = time.monotonic()
    done = subprocess.run([str(word) for word in command], capture_output=True, text=True,
                          env=environment, stdin=subprocess.DEVNULL, check=False)
    seconds = time.monotonic() - begin
    if done.returncode != 0:
        sys.exit(f"{command}: status {done.returncode}\n{done.stdout}{done.stderr}")
    return seconds, done.stdout


def touch(settings):
    if settings.touch:
        memory = mmap.mmap(-1, settings.megabytes * 5 // 4 << 20, flags=mmap.MAP_PRIVATE |
                           mmap.MAP_ANONYMOUS | mmap.MAP_POPULATE)
        memory.close()


def wait_for(path, text, times=1):
    end = time.monotonic() + 120
    while path.read_text().count(text) < times:
        if time.monotonic() > end:
            sys.exit(f"waited in vain for {text!r} in {path}")
        time.sleep(0.002)


def wait_alive(pid, path):
    """Until it has answered. A signal just before its pause(2) would wait there with it."""
    end = time.monotonic() + 60
    while "alive" not in path.read_text():
        if time.monotonic() > end:
            sys.exit(f"process {pid} does not answer")
        os.kill(pid, signal.SIGUSR1)
        time.sleep(0.01)


def wait_gone(group):
    """Reaps a process group. This process has adopted its orphans."""
    with contextlib.suppress(ChildProcessError):
        while True:
            os.waitpid(-group, 0)


def by_hand(settings, place):
    images, log = place / "images", place / "by-hand.log"
    images.mkdir()
    with open(log, "ab") as out:
        process = subprocess.Popen([sys.executable, "-c", WORKLOAD, str(settings.megabytes)],
                                   stdin=subprocess.DEVNULL, stdout=out, stderr=out,
                                   start_new_session=True)
    wait_for(log, "ready")
    touch(settings)
    begin = time.monotonic()
    timed([settings.criu, "dump", "-t", process.pid, "-D", images, "-v2"])
    process.wait()
    wait_gone(process.pid)  # as snapshotctl does: it returns when the source has gone
    dump = time.monotonic() - begin
    touch(settings)
    restore, _ = timed([settings.criu, "restore", "-d", "-D", images, "-v2"])
    wait_alive(process.pid, log)
    os.killpg(process.pid, signal.SIGKILL)
    wait_gone(process.pid)
    shutil.rmtree(images)
    log.unlink()
    return {"checkpoint": dump, "restore": restore}


def start_workload(settings, place, source=WORKLOAD):
    """Returns the environment and first words of further commands, and the log of the workload."""
    environment = {**os.environ, "STASIS_CRIU": str(settings.criu), "STASIS_ROOT": str(place)}
    tool = [settings.snapshotctl, "--json", "--progress", "none"]
    _, text = timed([*tool, "run", "--detach", "--name", "b", "--", sys.executable, "-c", source,
                     settings.megabytes], environment)
    log = pathlib.Path(json.loads(text)["log"])
    wait_for(log, "ready")
    return environment, tool, log


def ours(settings, place):
    environment, tool, log = start_workload(settings, place)
    touch(settings)
    checkpoint, text = timed([*tool, "checkpoint", "b"], environment)
    saved = json.loads(text)
    touch(settings)
    restore, text = timed([*tool, "restore", "b", "--detach"], environment)
    back = json.loads(text)
    wait_alive(back["pid"], log)
    timed([*tool, "stop", "b", "--timeout", "0"], environment)
    timed([*tool, "delete", "b", "--all-versions"], environment)
    phases = {f"checkpoint: {p['name']}": p["seconds"] for p in saved["phases"]}
    phases.update({f"restore: {p['name']}": p["seconds"] for p in back["phases"]})
    return {"checkpoint": checkpoint, "restore": restore, **phases}


def make_parser(usage, megabytes, rounds=3, place="/var/tmp"):
    parser = argparse.ArgumentParser(description=usage.splitlines()[0])
    parser.add_argument("--bin", required=True)
    parser.add_argument("--criu", required=True)
    if megabytes:
        parser.add_argument("--megabytes", type=int, default=megabytes)
    parser.add_argument("--rounds", type=int, default=rounds)
    parser.add_argument("--place", default=place, help="where the snapshots lie")
    return parser


def main():
    parser = make_parser(__doc__, megabytes=512, place="/dev/shm")
    parser.add_argument("--touch", action="store_true", help="use memory before each step")
    parser.add_argument("--shared", action="store_true", help="the program has shared memory")
    parser.add_argument("--forks", type=int, default=0, help="children that share its memory")
    parser.add_argument("--json", type=pathlib.Path, metavar="FILE", help="gets the samples, for bench/all")
    settings = parser.parse_args()
    os.environ["BENCH_FORKS"] = str(settings.forks)
    os.environ["BENCH_SHARED"] = "1" if settings.shared else ""
    settings.snapshotctl = find(settings.bin, "snapshotctl")
    ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1)
    hand, own = [], []
    for _ in range(settings.rounds + 1):
        with tempfile.TemporaryDirectory(prefix="stasis-bench-", dir=settings.place) as place:
            hand.append(by_hand(settings, pathlib.Path(place)))
            own.append(ours(settings, pathlib.Path(place)))
    hand, own = hand[1:], own[1:]
    median = {name: statistics.median(r[name] for r in own) for name in own[0]}
    print(f"{settings.megabytes} MiB, {settings.rounds} rounds, snapshots in {settings.place}")
    for name in ("checkpoint", "restore"):
        classic = statistics.median(r[name] for r in hand)
        print(f"{name:12} by hand {classic:7.3f} s   snapshotctl {median[name]:7.3f} s   "
              f"ratio {classic / median[name]:.2f}")
    for name, seconds in median.items():
        if ":" in name:
            print(f"  {name:28} {seconds:7.3f} s")
    if settings.json:
        ways = {"by hand": hand, "Stasis": own}
        seconds = {f"{step}, {way}": [one[step] for one in samples]
                   for step in ("checkpoint", "restore") for way, samples in ways.items()}
        settings.json.write_text(json.dumps({"megabytes": settings.megabytes, "seconds": seconds}))
    return 0


if __name__ == "__main__":
    sys.exit(main())
