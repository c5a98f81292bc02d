# SPDX-License-Identifier: Apache-2.0
"""Programs under test that have the GPU memory library, started and saved by snapshotctl."""
import json
import os
import pathlib
import re
import signal
import subprocess

from support import GPU_A, GPU_B, WAIT, program, status_field

from harness import Failure, alive, check, tree, wait_until

NEVER_PAUSES = ("--memory", "100,3M,5M", "--segments", 1, "--threads", 3, "--churn")
TWO_GPUS = (f"gpu {GPU_A} 1000 0 Fake H200", f"gpu {GPU_B} 1000 1 Fake H200")


class Done:
    """A snapshotctl that has ended."""

    def __init__(self, arguments, status, output, errors):
        self.arguments, self.status, self.output, self.errors = arguments, status, output, errors
        found = re.findall(r"^  code: (\S+)$", errors, re.MULTILINE)
        self.code = found[0] if found else None

    def __str__(self):
        return f"{self.arguments}: status {self.status}, {self.output[-300:]} {self.errors[-1500:]}"


class Program:
    """A workload with the library, started by snapshotctl."""

    def __init__(self, setup, *command, options=(), memory="direct"):
        self.setup = setup
        self.name = f"one{len(setup.workloads)}"
        self.count = self.saved_count = 0
        self.sums = None
        self.wrapper = []  # of snapshotctl
        setup.workloads.append(self)
        answer = self.must("run", "--detach", "--name", self.name, "--gpu-memory", memory, *options,
                           "--", *command)
        self.settle(answer)
        wait_until(lambda: "ready" in self.lines(), "the workload")
        self.pids = tree(self.pid)  # it may have started children since

    def settle(self, answer):
        self.pid = answer["pid"]
        self.log = pathlib.Path(answer["log"])
        self.pids = tree(self.pid)

    # snapshotctl

    def start(self, *arguments, fault=None):
        environment = dict(self.setup.environment)
        if fault:
            environment["STASIS_FAULT"] = fault
        return subprocess.Popen(
            [*self.wrapper, program("SNAPSHOTCTL"), "--root", str(self.setup.folder / "store"),
             "--progress", "none", "--json", *map(str, arguments)], env=environment, stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)

    def end(self, running):
        output, errors = running.communicate(timeout=2 * WAIT)
        arguments = running.args[running.args.index("--json") + 1:]
        return Done(arguments, running.returncode, output, errors)

    def call(self, *arguments, fault=None):
        return self.end(self.start(*arguments, fault=fault))

    def must(self, *arguments):
        done = self.call(*arguments)
        check(done.status == 0, str(done))
        return json.loads(done.output) if done.output else None

    def save(self, *options):
        answer = self.must("checkpoint", self.name, *options)
        self.saved_count = self.count
        return answer

    def restore(self, *options):
        wait_until(lambda: not alive(self.pid), "the end of the source")
        self.settle(self.must("restore", self.name, "--detach", *options))
        self.count = self.saved_count

    # What it says

    def lines(self):
        return self.log.read_text(errors="replace").splitlines()

    def ask(self, number, expected):
        before = len(self.lines())
        os.kill(self.pid, number)
        wait_until(lambda: self.lines()[before:] or not alive(self.pid), f"\"{expected}\"")
        line = (self.lines()[before:] or [""])[0]
        check(re.fullmatch(expected, line), f"it says \"{line}\", not \"{expected}\"")
        return line

    def verify(self):
        """It runs, and all of its memory is right."""
        self.count += 1
        self.ask(signal.SIGUSR1, f"ok {self.count}")

    def verify_sums(self):
        """The same for the checksums that the GPU makes, and it gets on."""
        self.verify()
        launches, *sums = self.ask(signal.SIGUSR2, "sums .*").split()[1:]
        check(self.sums in (None, sums), f"{sums} instead of {self.sums}")
        self.sums = sums
        wait_until(lambda: self.ask(signal.SIGUSR2, "sums .*").split()[1] != launches, "more launches")

    def find_running(self):
        """Whoever restored it may have been killed when all was done."""
        for workload in self.must("ps")["workloads"]:
            if workload["state"] == "running":
                self.settle({**workload, "log": self.log})

    def settled(self):
        wait_until(lambda: not self.helpers(), "the end of all helpers")

    def unhurt(self, *options):
        """After a capture with these options that may have gone wrong: it runs on. Unless it was to be left
        running, it may also have ended with a complete snapshot of that capture."""
        self.settled()
        count = self.count
        try:
            self.verify_sums()
            return
        except (Failure, ProcessLookupError):
            if alive(self.pid) or "--leave-running" in options:
                raise
        self.saved_count = count  # an older snapshot has a lower count
        self.restore()
        self.verify_sums()

    # Helpers at work

    def helpers(self):
        """Whatever works for this setup: id and name of each."""
        found = {}
        mark = str(self.setup.config).encode()
        mine = set(self.pids)
        for entry in os.listdir("/proc"):
            if not entry.isdigit() or int(entry) in mine:
                continue
            try:
                name = pathlib.Path(f"/proc/{entry}/comm").read_text().strip()
                environment = pathlib.Path(f"/proc/{entry}/environ").read_bytes()
            except OSError:
                continue
            if mark in environment and alive(int(entry)) and name not in (
                    "stasis-superv", "stasis-recorder", "stasis-root", "root", "sh"):
                found[int(entry)] = name
        return found

    def close(self):
        try:
            self.call("stop", self.name, "--timeout", 1)
        except subprocess.TimeoutExpired:
            pass
        for pid in (*self.pids, *self.helpers()):
            try:
                os.kill(pid, signal.SIGKILL)
            except ProcessLookupError:
                pass


def never_pauses(setup, *more):
    source = Program(setup, program("CUDA_DIRECT_WORKLOAD"), *NEVER_PAUSES, *more)
    source.verify_sums()
    return source


def report_gpus(source, *rules):
    """Lets the stand-in report that the program has memory on its first two GPUs."""
    source.setup.machine(*TWO_GPUS, *(f"use {gpu} {source.pid} 200" for gpu in (GPU_A, GPU_B)),
                         *rules)


def on_two_gpus(setup, *rules):
    setup.machine(*TWO_GPUS)
    source = never_pauses(setup, "--gpus", 2)
    report_gpus(source, *rules)
    return source


def odd(setup, habit, *more, options=()):
    source = Program(setup, program("CUDA_ODD_WORKLOAD"), *more, habit, options=options)
    source.verify()
    return source


def stopped(pid):
    """All threads of a process: each stops when it notices the signal."""
    return all(status_field(pid, tid, "State").startswith("T")
               for tid in os.listdir(f"/proc/{pid}/task"))


def saved_twice(source):
    source.save("--leave-running")
    source.verify()
    source.save()
    source.restore()
    source.verify()
    source.save("--leave-running")
    source.verify()


def taking_part(running):
    """Who works for a snapshotctl, by what they do: ids."""
    found = {"snapshotctl": [running.pid]}
    for pid in tree(running.pid)[1:]:
        try:
            name = pathlib.Path(f"/proc/{pid}/comm").read_text().strip()
            command = pathlib.Path(f"/proc/{pid}/cmdline").read_bytes()
            uses_driver = "libcuda.so" in pathlib.Path(f"/proc/{pid}/maps").read_text()
        except OSError:
            continue
        if name in ("stasis-broker", "cuda-worker"):
            found.setdefault(name, []).append(pid)
        elif b"criu" in command.split(b"--root")[0]:
            found.setdefault("criu", []).append(pid)
        elif uses_driver and name == "snapshotctl":
            found.setdefault("copier", []).append(pid)
    return found
