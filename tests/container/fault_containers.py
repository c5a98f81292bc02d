# SPDX-License-Identifier: Apache-2.0
"""The containers of faults.py: one that is captured and one that is restored into. Each says whether it is
unhurt."""
import os
import pathlib
import signal

import compare
import fault_tools
import machine
from fault_tools import kill, tree_of

from harness import Failure, alive, check, read, wait_until
from harness.snapshotctl import Log

SETTLE_TIMEOUT = 120
# Counts its answers in memory, in a second process, in a file without a name, in a file that lost one
# of its two names, in shared memory and in a file of the image: an answer is right in all of them.
COUNTER = r"""
import os, signal, threading, time
os.makedirs("/data", exist_ok=True)
deleted = open("/data/deleted", "w+b", 0)
os.unlink("/data/deleted")
linked = open("/data/first", "w+b", 0)
os.link("/data/first", "/data/second")
os.unlink("/data/first")
shared = open("/dev/shm/count", "w+b", 0)
changed = open("/etc/count", "w+b", 0)
open("/scratch/word", "w").write("here")
ask, asked = os.pipe()
answer, answered = os.pipe()
if os.fork() == 0:
    count = 0
    while os.read(ask, 1):
        count += 1
        os.write(answered, b"%9d\n" % count)
    os._exit(0)
ticks = 0
def tick():
    global ticks
    while True:
        ticks += 1
        time.sleep(0.005)
threading.Thread(target=tick, daemon=True).start()
count, queue = 0, os.pipe()
os.set_blocking(queue[1], False)
signal.set_wakeup_fd(queue[1])  # whichever thread a signal comes to
signal.signal(signal.SIGUSR1, lambda *_: None)
print("ready", flush=True)
while os.read(queue[0], 1):
    count += 1
    os.write(asked, b"?")
    seen = [int(os.read(answer, 10))]
    for file in (deleted, linked, shared, changed):
        file.write(b"x")
        seen.append(os.fstat(file.fileno()).st_size)
    before, end = ticks, time.monotonic() + 10
    while ticks == before and time.monotonic() < end:
        time.sleep(0.005)
    good = set(seen) == {count} and ticks > before and open("/scratch/word").read() == "here"
    print(f"ok {count}" if good else f"wrong {count} {seen} {before} {ticks}", flush=True)
"""
PLACEHOLDER = ["sleep", "1000000"]
MOUNTS = {"tmpfs": ["/scratch"]}


def cgroup_members(name):
    """Processes in the control groups of a container, in whichever hierarchies there are."""
    found = set()
    roots = [machine.CGROUPS] if machine.cgroup_version() == 2 else machine.CGROUPS.iterdir()
    for root in roots:
        # A group may go while it is looked at: os.walk() takes that for an empty one.
        for directory, _, _ in os.walk(root / name):
            found.update(int(word) for word in machine.read(f"{directory}/cgroup.procs").split())
    return found


def link_of(pid, name):
    try:
        return os.readlink(f"/proc/{pid}/{name}")
    except OSError:
        return ""


class Setup(fault_tools.Setup):
    """A store, and a look at what may be left of snapshotctl."""

    def __init__(self, settings, here):
        self.here = here
        super().__init__(settings)

    def leftovers(self):
        return [str(path) for path in pathlib.Path(self.root).glob("*/versions/.*")] + [
            f"mount {line}" for line in read("/proc/self/mountinfo").splitlines()
            if self.directory in line and f" {self.root} " not in line]

    def forget_snapshots(self):
        for name in {reference.partition("@")[0] for reference in self.snapshots()}:
            self.must("delete", name, "--all-versions")
        self.expect_clean()


class Captured:
    """The container that is captured."""

    def __init__(self, setup, containerd, name):
        self.setup = setup
        self.container = containerd.run("python", name, ["python3", "-c", COUNTER], **MOUNTS)
        self.pid = self.container.pid
        self.container.wait_text("ready")
        self.log = Log(self.container.log)
        self.number = 0
        self.picture = {}
        self.mounts = ""
        self.answer()

    @property
    def selection(self):
        return ["--pid", str(self.pid), "--id", "web"]

    def processes(self):
        return set(tree_of(self.pid))

    def answer(self):
        self.number += 1
        answer_of(self.pid, self.log, self.number)

    def note(self):
        self.picture = {pid: fault_tools.picture_of(pid) for pid in self.processes()}
        self.mounts = machine.read(f"/proc/{self.pid}/mountinfo")
        self.files = self.names()

    def names(self):
        root = pathlib.Path(f"/proc/{self.pid}/root")
        return sorted(str(path) for top in ("data", "dev", "etc", "run", "tmp", "scratch")
                      for path in (root / top).rglob("*") if "/pts/" not in str(path))

    def alive(self):
        return alive(self.pid)

    def expect_undisturbed(self, mappings=True):
        for pid, before in self.picture.items():
            for task in pathlib.Path(f"/proc/{pid}/task").iterdir():
                state, tracer, *_ = fault_tools.state_of_task(task)
                check(state not in "tTZ" and tracer == "0",
                       f"expected thread {task} to run untraced, seen {state}, {tracer}")
            now = fault_tools.picture_of(pid)
            if not mappings:
                now["mappings"] = before["mappings"]
            for key, value in before.items():
                check(now[key] == value, f"expected the same {key} in process {pid} ("
                       f"{machine.read(f'/proc/{pid}/cmdline')[:40]!r}), seen "
                       f"{[one for one in now[key] if one not in value]} now and "
                       f"{[one for one in value if one not in now[key]]} before")
        check(self.processes() == set(self.picture), "expected the same processes")
        check(machine.read(f"/proc/{self.pid}/mountinfo") == self.mounts, "expected no new mount")
        check((left := sorted(set(self.names()) ^ set(self.files))) == [],
               f"expected no new file, seen {left}")
        members = cgroup_members(f"{self.setup.here.name}/{self.container.id}")
        check(members == set(self.picture), f"expected no stranger in its control group: {members}")
        self.answer()
        check(self.container.status() == "RUNNING", "expected the runtime to know that it runs")


def answer_of(pid, log, number):
    offset = log.size()
    try:
        os.kill(pid, signal.SIGUSR1)
    except ProcessLookupError:
        raise Failure(f"expected 'ok {number}', seen no process {pid}") from None
    line = log.line_after(offset, pid)
    check(line == f"ok {number}", f"expected 'ok {number}', seen {line!r}")


class Target:
    """The container that snapshots are restored into."""

    def __init__(self, setup, containerd, name, **options):
        self.setup = setup
        self.container = containerd.run("python", name, PLACEHOLDER, **{**MOUNTS, **options})
        self.pid = self.container.pid
        self.log = Log(self.container.log)
        self.mounts = machine.read(f"/proc/{self.pid}/mountinfo")
        self.space = link_of(self.pid, "ns/pid")
        self.noted = None

    def contents(self):
        """Of the directories in which the counter has files."""
        root = pathlib.Path(f"/proc/{self.pid}/root")
        return {(top, name): entry for top in ("data", "etc") if (root / top).exists()
                for name, entry in compare.read_tree(root / top).items()}

    def note(self):
        self.noted = self.contents()

    def expect_noted_files(self):
        now = self.contents()
        changed = sorted(key for key in {*now, *self.noted} if now.get(key) != self.noted.get(key))
        check(not changed, f"expected the files that it had before, seen changes of {changed}")

    def files(self):
        """Names, with when they were changed."""
        root = pathlib.Path(f"/proc/{self.pid}/root")
        return [(str(path), path.lstat().st_ctime_ns) for top in ("data", "etc", "scratch")
                for path in (root / top).rglob("*")]

    def members(self):
        """Whoever lives in it, beside its first process."""
        found = cgroup_members(f"{self.setup.here.name}/{self.container.id}") | set(tree_of(self.pid))
        found |= {pid for pid in fault_tools.all_pids() if link_of(pid, "ns/pid") == self.space}
        return {pid for pid in found if alive(pid)} - {self.pid}

    def expect_untouched(self):
        """Only its own first process, and no helper anywhere, soon."""
        def quiet():
            return not self.members() and not self.setup.marked()

        try:
            wait_until(quiet, "the end of all", SETTLE_TIMEOUT)
        except Failure:
            seen = {pid: (fault_tools.name_of(pid), machine.read(f"/proc/{pid}/wchan"),
                          fault_tools.parent_of(pid)) for pid in self.members() | self.setup.marked()}
            raise Failure(f"expected the placeholder alone, seen {seen}") from None
        state, tracer, *_ = fault_tools.state_of_task(pathlib.Path(f"/proc/{self.pid}"))
        check(alive(self.pid) and state in "RSD" and tracer == "0",
               f"expected the placeholder to run on, seen {state}, traced by {tracer}")
        check(machine.read(f"/proc/{self.pid}/mountinfo") == self.mounts, "expected no new mount")
        check(link_of(self.pid, "ns/pid") == self.space, "expected the same namespace")

    def expect_restored(self, done, number):
        """It runs, counts on, and is ended again."""
        check(done.status == 0, f"expected the restore to work: {done}")
        pid = done.answer["pid"]
        answer_of(pid, self.log, number + 1)
        check(self.members() == set(tree_of(pid)), f"expected the tree of {pid} alone in it, seen "
               f"{self.members()}")
        wait_until(lambda: not self.setup.marked(), "the end of all helpers", SETTLE_TIMEOUT)
        kill(pid)
        self.expect_untouched()

    def restore(self, number):
        self.expect_restored(self.setup.call("restore", "web", "--container-pid", str(self.pid)),
                             number)
