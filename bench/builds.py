#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Two builds of snapshotctl on the same workload, in turn, phase by phase.

  bench/builds.py --before BUILD --after BUILD [--rounds 5] [--place DIR] [--megabytes 512]
                  [--container | --stand-in] [--ready TEXT] [-- COMMAND...]

Prints the median of each phase in milliseconds and after / before: 1.05 is 5 % slower. Each round
is a checkpoint with --leave-running, one that ends the workload, and a restore. COMMAND (default: a
process with that much memory) prints TEXT (default: ready) when it may be saved. The default one also
measures the pause that --leave-running means for it. As root; the first round is not counted.
--container: the default workload in containers of containerd. --stand-in: that much device memory on
the stand-in driver of the second build.
"""
import argparse
import collections
import contextlib
import json
import os
import pathlib
import shutil
import statistics
import subprocess
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "tests/container"))
import bed  # noqa: E402

WORKLOAD = """
import os, sys, time
size = int(sys.argv[1]) << 20
block = os.urandom(1 << 20)
memory = bytearray(size)
for at in range(0, size, 1 << 20):
    memory[at:at + (1 << 20)] = block
print("ready", flush=True)
last = time.monotonic()
while True:
    time.sleep(0.001)
    now = time.monotonic()
    if now - last > 0.005:
        print("paused", now - last, flush=True)
    last = now
"""


def program_of(directory):
    for path in pathlib.Path(directory).resolve().rglob("snapshotctl"):
        if path.is_file() and os.access(path, os.X_OK):
            return path
    sys.exit(f"there is no snapshotctl below {directory}")


class Build:
    def __init__(self, name, directory, place):
        self.name, self.program, self.root = name, program_of(directory), place / name
        self.times = collections.defaultdict(list)

    def call(self, *arguments):
        begin = time.monotonic()
        done = subprocess.run([self.program, "--json", "--progress", "none", "--root", self.root,
                               *arguments], capture_output=True, text=True, check=False,
                              stdin=subprocess.DEVNULL)
        if done.returncode != 0:
            sys.exit(f"{self.name}: {arguments}: status {done.returncode}\n"
                     f"{done.stdout}{done.stderr}")
        return time.monotonic() - begin, json.loads(done.stdout) if done.stdout else {}

    def note_pause(self, title, log):
        """As the workload has seen it: all in all, as it may be stopped more than once."""
        time.sleep(0.05)
        pauses = [float(line.split()[1]) for line in log.read_text(errors="replace").splitlines()
                  if line.startswith("paused ")]
        if pauses:
            self.times[title, "(pause)"].append(sum(pauses))

    def note(self, title, wall, answer):
        self.times[title, "(whole command)"].append(wall)
        if "frozen_seconds" in answer:
            self.times[title, "(frozen)"].append(answer["frozen_seconds"])
        for phase in answer["phases"]:
            self.times[title, phase["name"]].append(phase["seconds"])

    def round(self, options, command, ready, counted):
        _, started = self.call("run", "--detach", "--name", "bench", *options, "--", *command)
        log = pathlib.Path(started["log"]) if "log" in started else \
            self.root / ".workloads/bench/log"
        end = time.monotonic() + 300
        while ready not in log.read_text(errors="replace"):
            if time.monotonic() > end:
                sys.exit(f"{command} did not print {ready!r}")
            time.sleep(0.01)
        left_running = "checkpoint --leave-running"
        answers = [(left_running, self.call("checkpoint", "bench", "--leave-running"))]
        if counted:
            self.note_pause(left_running, log)
        answers += [("checkpoint", self.call("checkpoint", "bench")),
                    ("restore", self.call("restore", "bench", "--detach"))]
        self.call("stop", "bench")
        self.call("delete", "bench", "--all-versions")
        if counted:
            for title, (wall, answer) in answers:
                self.note(title, wall, answer)

    def round_in_containers(self, containerd, command, ready, number):
        source = containerd.run("python", f"{self.name}-source-{number}", command)
        target = containerd.run("python", f"{self.name}-target-{number}", ["sleep", "1000000"])
        source.wait_text(ready)
        checkpoint = ["checkpoint", "--pid", str(source.pid), "--id", "bench"]
        answers = [("checkpoint --leave-running", self.call(*checkpoint, "--leave-running")),
                   ("checkpoint", self.call(*checkpoint)),
                   ("restore", self.call("restore", "bench", "--container-pid", str(target.pid)))]
        source.delete()
        target.delete()
        self.call("delete", "bench", "--all-versions")
        for title, (wall, answer) in answers if number > 0 else []:
            self.note(title, wall, answer)


def stand_in_command(options, place):
    tests = pathlib.Path(options.after).resolve() / "tests"
    (place / "machine").touch()
    os.environ.update(LD_LIBRARY_PATH=str(tests / "lib/fake-cuda"), FAKE_CUDA_CONFIG=str(place / "machine"))
    return [tests / "cuda/cuda-direct-workload", "--memory", f"{options.megabytes}M"]


def main():
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--before", required=True)
    parser.add_argument("--after", required=True)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--place", default="/dev/shm")
    parser.add_argument("--megabytes", type=int, default=512)
    parser.add_argument("--ready", default="ready")
    kind = parser.add_mutually_exclusive_group()
    kind.add_argument("--container", action="store_true")
    kind.add_argument("--stand-in", action="store_true")
    parser.add_argument("command", nargs="*")
    options = parser.parse_args()
    place = pathlib.Path(tempfile.mkdtemp(prefix="stasis-builds-", dir=options.place))
    python = "python3" if options.container else sys.executable
    command = options.command or [python, "-c", WORKLOAD, str(options.megabytes)]
    with contextlib.ExitStack() as stack:
        stack.callback(shutil.rmtree, place, ignore_errors=True)
        if options.stand_in:
            command = stand_in_command(options, place)
        containerd = stack.enter_context(bed.Bed()).containerd("1.6", "runc") if options.container else None
        builds = [Build("before", options.before, place), Build("after", options.after, place)]
        for number in range(options.rounds + 1):
            for build in builds if number % 2 else reversed(builds):
                if containerd:
                    build.round_in_containers(containerd, command, options.ready, number)
                else:
                    build.round(["--gpu-memory", "direct"] if options.stand_in else [], command, options.ready,
                                counted=number > 0)
    before, after = (build.times for build in builds)
    print(f"{'':28}{'':18}{'before':>10}{'after':>10}{'ratio':>8}")
    for key in after:
        new = statistics.median(after[key]) * 1000
        old = statistics.median(before[key]) * 1000 if key in before else float("nan")
        print(f"{key[0]:28}{key[1]:18}{old:10.1f}{new:10.1f}{new / old if old else 0:8.2f}")


main()
