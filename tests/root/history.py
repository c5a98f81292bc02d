# SPDX-License-Identifier: Apache-2.0
"""A workload's answers before, after and across checkpoints and restores are one legal history.

Each seed starts one workload and then makes rounds. A round picks a random operation (checkpoint,
restore, stop, a crash of the workload, delete) and mostly a random fault for it: a fault point that
fails or kills, a SIGKILL or a SIGTERM at some moment. Requests go on meanwhile. The workload adds each
request to a chain (history-workload.c), so one answer proves all that went before. Checked is, after
every round:

* a workload that runs goes on from its own last state, and answers every request exactly once;
* a workload that does not run was stopped, has crashed by our hand, or is in a complete snapshot;
* a restored copy goes on from a state that its source had while the snapshot was taken, with no
  answered request lost;
* no failed restore leaves a workload, and its snapshot can still be restored.

At the end all snapshots are verified and restored once more, and nothing may be left. The operations
follow from the seed alone: HISTORY_SEEDS=7 plays one again, 1-12 some, and HISTORY_ROUNDS=500 makes
more of it."""
import collections
import contextlib
import ctypes
import json
import os
import random
import re
import shutil
import signal
import subprocess
import threading
import time

import pytest

from harness import SOURCE, Failure, alive, program, wait_until
from harness.plugin import needs_root
from harness.processes import processes_using
from harness.snapshotctl import Log

FIRST, _, LAST = os.environ.get("HISTORY_SEEDS", "1-3").partition("-")
ROUNDS = int(os.environ.get("HISTORY_ROUNDS", "12"))
POINTS = SOURCE / "src/base/basic/fault-points.def"
NOT_PASSED = {"capture-rootfs", "restore-memory", "restore-rootfs", "capture-device-memory",
              "capture-device-memory-saved", "capture-device-memory-stored", "restore-device-memory",
              "capture-device-memory-read", "capture-memory", "capture-memory-saved", "restore-resumed"}
WORD = (1 << 64) - 1
COPIES = 3          # that run at the same time
SNAPSHOTS = 6       # that are kept
COMMAND_TIMEOUT = 120
LIBC = ctypes.CDLL(None, use_errno=True)


def mix(chain, request):
    """As in history-workload.c."""
    x = ((chain ^ request) + 0x9E3779B97F4A7C15) & WORD
    x = ((x ^ x >> 30) * 0xBF58476D1CE4E5B9) & WORD
    x = ((x ^ x >> 27) * 0x94D049BB133111EB) & WORD
    return x ^ x >> 31


def fault_points(*prefixes):
    names = re.findall(r'^FAULT\("([^"]+)"\)$', POINTS.read_text(), re.MULTILINE)
    return [name for name in names if name.startswith(prefixes) and name not in NOT_PASSED]


class Workload:
    """A running workload, and what it must answer next."""

    def __init__(self, name, pid, log, origin=None):
        self.name = name
        self.pid = pid
        self.log = Log(log)
        self.origin = origin                 # the snapshot it was restored from
        self.chains = {}                     # by number of requests: states that it has been in
        self.count = 0 if origin is None else None  # None: not known before the first answer
        if origin is None:
            self.chains[0] = 0
        self.read = 0                        # how much of the log was looked at
        self.sent = set(origin.sent) if origin else set()
        self.answered = {}                   # by request: its number

    def send(self, request):
        self.sent.add(request)
        value = ctypes.c_void_p(request)
        if LIBC.sigqueue(self.pid, signal.SIGRTMIN, value) != 0 and alive(self.pid):
            raise Failure(f"expected to signal {self.name}, seen {os.strerror(ctypes.get_errno())}")

    def look(self):
        """Checks all new answers."""
        text = self.log.text()
        end = text.rfind("\n") + 1
        lines = text[self.read:end].splitlines()
        self.read = end
        for line in lines:
            if line != "ready":
                self.check(line)

    def check(self, line):
        match = re.fullmatch(r"(\d+) (\d+) ([0-9a-f]{16})", line)
        if not match:
            raise Failure(f"expected an answer of {self.name}, seen {line!r}")
        count, request, chain = int(match[1]), int(match[2]), int(match[3], 16)
        if self.count is None:
            self.begin_from(count - 1)
        if count != self.count + 1 or chain != mix(self.chains[self.count], request):
            raise Failure(f"expected {self.name} to go on from request {self.count} with the chain "
                          f"{self.chains[self.count]:016x}, seen {line!r}")
        if request in self.answered or request not in self.sent:
            raise Failure(f"expected {self.name} to answer each request once, seen {line!r}")
        self.count = count
        self.chains[count] = chain
        self.answered[request] = count

    def begin_from(self, count):
        """A state of the source between the last answer before the checkpoint and its end."""
        origin = self.origin
        if not origin.first <= count <= origin.last:
            raise Failure(f"expected {self.name} to go on from one of the requests {origin.first} to "
                          f"{origin.last} of {origin.reference}, seen request {count}")
        self.count = count
        self.chains = {number: chain for number, chain in origin.chains.items() if number <= count}
        self.answered = {request: number for request, number in origin.answered.items() if number <= count}

    def await_answer(self, request, may_end=False):
        """Whether there is one: a workload that may end may do so before."""
        def answered():
            running = alive(self.pid)
            self.look()
            return request in self.answered or not running

        wait_until(answered, f"an answer of {self.name} to request {request}")
        if request not in self.answered and not may_end:
            raise Failure(f"expected {self.name} to run on, seen its end; the log ends with "
                          f"{self.log.text()[-200:]!r}")
        return request in self.answered


class Snapshot:
    def __init__(self, reference, source, first):
        source.look()
        self.reference = reference
        self.first = first                   # the last answer before the checkpoint began
        self.last = source.count             # and before it was over
        self.chains = dict(source.chains)
        self.answered = dict(source.answered)
        self.sent = set(source.sent)


class Requests(threading.Thread):
    """Sends requests to a workload until it is stopped."""

    def __init__(self, history, workload):
        super().__init__(daemon=True)
        self.history = history
        self.workload = workload
        self.over = threading.Event()
        self.problem = None

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.over.set()
        self.join()
        if self.problem:
            raise self.problem

    def run(self):
        while not self.over.wait(0.02):
            try:
                self.workload.send(self.history.next_request())
            except Failure as failure:
                self.problem = failure
                return


class History:
    def __init__(self, seed, root):
        self.snapshotctl = program("src/programs/snapshotctl/snapshotctl")
        self.root = root
        self.random = random.Random(seed)
        self.lock = threading.Lock()
        self.last_request = 0
        self.copies = 0
        self.workloads = []
        self.snapshots = []
        self.steps = []
        self.done = collections.Counter()

    def next_request(self):
        with self.lock:
            self.last_request += 1
            return self.last_request

    # ---- the product ----

    def call(self, *arguments, fault=None, moment=None):
        """The exit status, the answer, and the messages. `moment`: (signal, seconds)."""
        environment = {**os.environ, **({"STASIS_FAULT": fault} if fault else {})}
        with subprocess.Popen([self.snapshotctl, "--root", self.root, "--json", *arguments],
                              stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                              text=True, env=environment) as process:
            if moment:
                with contextlib.suppress(subprocess.TimeoutExpired):
                    process.wait(moment[1])
                process.send_signal(moment[0])  # unless it has ended
            try:
                output, errors = process.communicate(timeout=COMMAND_TIMEOUT)
            except subprocess.TimeoutExpired:
                process.kill()
                raise Failure(f"expected '{' '.join(arguments)}' to end in {COMMAND_TIMEOUT} s") from None
        try:
            answer = json.loads(output)
        except json.JSONDecodeError:
            answer = None
        return process.returncode, answer, errors

    def must(self, *arguments):
        status, answer, errors = self.call(*arguments)
        if status != 0:
            raise Failure(f"'{' '.join(arguments)}': expected status 0, seen {status}: {errors}")
        return answer

    def running(self):
        return {w["name"]: w for w in self.must("ps")["workloads"] if w["state"] == "running"}

    def complete(self):
        return {s["reference"] for s in self.must("list")["snapshots"] if s["state"] == "complete"}

    def choose_fault(self, prefixes, longest):
        """Arguments of `call`, and words for people."""
        kind = self.random.choice(["none", "none", "none", "fail", "point", "kill", "end"])
        if kind in ("fail", "point"):
            fault = self.random.choice(fault_points(*prefixes)) + (":kill" if kind == "point" else "")
            return {"fault": fault}, fault
        if kind in ("kill", "end"):
            number = signal.SIGKILL if kind == "kill" else signal.SIGTERM
            seconds = self.random.uniform(0, longest)
            return {"moment": (number, seconds)}, f"{number.name} after {seconds:.3f} s"
        return {}, "no fault"

    # ---- operations ----

    def start(self):
        answer = self.must("run", "--detach", "--name", "source", "--", program("tests/root/history-workload"))
        workload = Workload("source", answer["pid"], answer["log"])
        self.workloads.append(workload)
        # Until then, the signal of a request would end it.
        wait_until(lambda: "ready" in workload.log.text(), "a source that is ready")
        self.ask(workload)

    def ask(self, workload, may_end=False):
        request = self.next_request()
        workload.send(request)
        return workload.await_answer(request, may_end)

    def checkpoint(self):
        source = self.random.choice(self.workloads)
        leave = self.random.random() < 0.5
        how, words = self.choose_fault(("capture-", "image-"), 0.8)
        self.steps.append(f"checkpoint {source.name}{' --leave-running' if leave else ''}: {words}")
        before = self.complete()
        self.ask(source)
        first = source.count
        with Requests(self, source):
            status, _, errors = self.call("checkpoint", source.name,
                                          *(["--leave-running"] if leave else []), **how)
        made = self.complete() - before
        if status == 0 and not made:
            raise Failure("expected a snapshot after a checkpoint that worked, seen none")
        if status != 0 and not how:
            raise Failure(f"expected a checkpoint without a fault to work, seen {errors}")
        if status == 0 and not leave:
            wait_until(lambda: not alive(source.pid), f"the end of {source.name}", 10)
        self.settle(source, made)
        self.snapshots += [Snapshot(reference, source, first) for reference in sorted(made)]
        self.done["checkpoints" if status == 0 else "failed checkpoints"] += 1

    def settle(self, source, made):
        """A source that has ended must be in a snapshot. Who ends it may have been killed in the
        middle of that: a signal that was sent still has its effect, on a busy machine after a while."""
        if made:
            time.sleep(0.3)
        if not self.ask(source, may_end=bool(made)):
            self.workloads.remove(source)
            return
        for request in sorted(source.sent - source.answered.keys()):
            if source.origin is None or request not in source.origin.sent:
                source.await_answer(request)

    def restore(self):
        if not self.snapshots:
            return self.checkpoint()
        if len(self.workloads) >= COPIES:
            return self.stop()
        snapshot = self.random.choice(self.snapshots)
        how, words = self.choose_fault(("restore-",), 0.4)
        self.steps.append(f"restore {snapshot.reference}: {words}")
        return self.restore_one(snapshot, how)

    def restore_one(self, snapshot, how):
        self.copies += 1
        name = f"copy-{self.copies}"
        status, _, errors = self.call("restore", snapshot.reference, "--detach", "--name", name, **how)
        if status != 0 and not how:
            raise Failure(f"expected a restore without a fault to work, seen {errors}")
        if how:
            time.sleep(0.3)  # the workload ends with the command that started it
        found = self.running().get(name)
        if status == 0 and not found:
            raise Failure(f"expected {name} to run after its restore, seen that it does not")
        if found:
            log = os.path.join(self.root, ".workloads", name, "log")
            copy = Workload(name, found["pid"], log, snapshot)
            # It may still end: its supervisor waits for CRIU first.
            found = self.ask(copy, may_end=status != 0)
        if found:
            self.workloads.append(copy)
        self.done["restores" if found else "failed restores"] += 1

    def stop(self):
        workload = self.random.choice(self.workloads)
        crash = self.random.random() < 0.5
        self.steps.append(f"{'crash' if crash else 'stop'} {workload.name}")
        if crash:
            os.kill(workload.pid, signal.SIGKILL)
        else:
            self.must("stop", "--timeout", "1s", workload.name)
        wait_until(lambda: not alive(workload.pid), f"the end of {workload.name}", 10)
        workload.look()
        self.workloads.remove(workload)

    def delete(self):
        if len(self.snapshots) < 2:
            return self.checkpoint()
        snapshot = self.random.choice(self.snapshots)
        self.steps.append(f"delete {snapshot.reference}")
        self.must("delete", snapshot.reference)
        self.snapshots.remove(snapshot)
        return None

    def round(self):
        if not self.workloads:
            if not self.snapshots:
                self.steps.append("start again")
                shutil.rmtree(os.path.join(self.root, ".workloads", "source"), ignore_errors=True)
                return self.start()
            return self.restore()
        if len(self.snapshots) > SNAPSHOTS:
            return self.delete()
        operations = [self.checkpoint] * 4 + [self.restore] * 4 + [self.stop, self.delete]
        return self.random.choice(operations)()

    def finish(self):
        """Every snapshot is whole and can be restored; then all is ended."""
        self.steps.append("finish")
        for workload in self.workloads:
            self.ask(workload)
        while self.workloads:
            self.stop()
        for snapshot in self.snapshots:
            self.must("verify", snapshot.reference)
            self.restore_one(snapshot, {})
            self.stop()
        wait_until(lambda: not processes_using(self.root), "no process that uses the root", 20)


@pytest.mark.long(but=["1"])
@needs_root
@pytest.mark.parametrize("seed", range(int(FIRST), int(LAST or FIRST) + 1))
def test_history(folder, seed):
    history = History(seed, str(folder))
    try:
        history.start()
        for _ in range(ROUNDS):
            history.round()
        history.finish()
    except Failure as failure:
        steps = "\n".join(history.steps[-12:])
        raise Failure(f"{failure}\nseed {seed}, round {len(history.steps)}:\n{steps}") from None
    finally:
        for workload in history.workloads:
            if alive(workload.pid):
                os.kill(workload.pid, signal.SIGKILL)
    print(", ".join(f"{count} {what}" for what, count in sorted(history.done.items())))
