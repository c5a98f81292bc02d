#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Containers never get hurt: everything that can go wrong with a capture or a restore does, for real.

  capture     every fault point of a checkpoint fails, and kills snapshotctl: the container runs on
              undisturbed, and the next checkpoint works
  rehearsal   a checkpoint with --rehearse fails, or is killed, at every point of the restore: the
              container runs on, and the snapshot is deleted
  restore     the same for a restore, in snapshotctl and in nsrestore: the target has its own process
              and nothing else, the snapshot is sound, and the next restore into it works
  killed      while the story is held at one of its steps, somebody of it is killed
  room        the store is full, or the target, or the target can't be written
  damage      a flipped byte is found before anything is touched

One container is captured and one is restored into again and again, as long as they are whole.
What is printed is TAP.
"""
import argparse
import os
import pathlib
import re
import signal
import sys
import time

sys.dont_write_bytecode = True
HERE = pathlib.Path(__file__).resolve().parent
sys.path += [str(HERE.parent / "root"), str(HERE.parent)]
import bed  # noqa: E402
import fault_tools  # noqa: E402
import machine  # noqa: E402
from fault_containers import SETTLE_TIMEOUT, Captured, Setup, Target, answer_of  # noqa: E402
from fault_tools import kill, tree_of  # noqa: E402
from harness import Failure, Report, alive, check, tiers, wait_until  # noqa: E402
from harness.fault_points import stopped_at  # noqa: E402

POINTS = HERE.parents[1] / "src/base/basic/fault-points.def"
EXIT_DAMAGED = 4
HOWS = ("fail", "kill")
# Of a container that is captured: those that a capture passes with --leave-running, and without.
# tests/cuda/direct-faults.py passes those of device memory.
NEVER = {"image-delete", "capture-device-memory", "capture-device-memory-saved",
         "capture-device-memory-read", "capture-device-memory-stored"}
ONLY_LEFT, ONLY_ENDED = {"capture-continued", "capture-resumed"}, {"capture-committed"}
RESTORE_POINTS_OF_OTHERS = {"restore-record", "restore-device-memory"}
AFTER_REHEARSAL = {"restore-resumed", "nsrestore-release"}  # when processes already run

WITH_TARGET = ("placeholder", "stop", "shim")  # with them the target ends

# What `make test` runs: the steps that only a container has, and a sample of the rest.
SAMPLE = [
    "capture: capture-rootfs *", "capture: --leave-running capture-frozen kill", "rehearsal: restore-restored fail",
    "restore: restore-memory fail", "restore: restore-rootfs fail", "restore: nsrestore-* fail",
    "killed: capture criu at capture-frozen", "killed: restore nsrestore at restore-restored",
    "room: capture 80% *", "room: the target is read-only", "damage: rootfs.tar",
]


def points_of(*prefixes, without=()):
    names = re.findall(r'^FAULT\("([^"]+)"\)$', POINTS.read_text(), re.MULTILINE)
    return [name for name in names if name.startswith(prefixes) and name not in without]


def fault_of(point, how):
    return point if how == "fail" else f"{point}:{how}"


class Suite:
    """What all cases share."""

    def __init__(self, settings, here):
        self.settings = settings
        self.here = here
        self.containerd = here.containerd("1.7", "runc")
        self.setup = None
        self.source = None
        self.target = None
        self.saved = None  # the number that the snapshot "web" was taken at
        self.count = 0

    def begin(self):
        if self.setup is None:
            self.setup = Setup(self.settings, self.here)

    def run_case(self, function):
        self.begin()
        function()

    def abandon(self):
        """After a failure nothing is trusted any more."""
        for one in (self.source, self.target):
            self.end(one)
        if self.setup is not None:
            self.setup.remove()
        self.setup = self.source = self.target = self.saved = None

    def end(self, one):
        if one is None:
            return
        for pid in tree_of(one.pid) + list(one.members() if isinstance(one, Target) else ()):
            kill(pid)
        self.containerd.ctr("tasks", "delete", "--force", one.container.id, check=False)
        self.containerd.ctr("containers", "delete", one.container.id, check=False)

    def name(self, word):
        self.count += 1
        return f"{word}-{self.count}"

    def need_source(self):
        self.begin()
        if self.source is None or not self.source.alive():
            self.end(self.source)
            self.source = Captured(self.setup, self.containerd, self.name("source"))
        return self.source

    def need_target(self):
        self.begin()
        if self.target is None or not alive(self.target.pid):
            self.end(self.target)
            self.target = Target(self.setup, self.containerd, self.name("target"))
        return self.target

    def need_snapshot(self):
        """The newest one of the source, and the number that comes back with it."""
        if self.saved is None:
            source = self.need_source()
            self.setup.must("checkpoint", *source.selection, "--leave-running")
            self.saved = source.number
        return self.saved

    def drop_snapshots(self):
        self.saved = None
        self.setup.forget_snapshots()

    def expect_faulted(self, done, point, how):
        if how == "kill" and not point.startswith("nsrestore-"):
            check(done.status == -signal.SIGKILL, f"expected it to be killed at {point}: {done}")
            return
        check(done.status not in (0, -signal.SIGKILL), f"expected it to fail at {point}: {done}")
        if how == "kill":
            check(done.code == "nsrestore-died", f"expected the helper to have died: {done}")
        else:
            check(done.code == "injected" and f"fault point {point}" in done.message,
                   f"expected the message to name {point}: {done}")

    def expect_unhurt(self, before, mappings=True):
        setup, source = self.setup, self.source
        setup.expect_quiet()
        added = [name for name in setup.snapshots() if name not in before]
        for reference in added:
            setup.expect_sound(reference)
        check(source.alive(), "expected the container to run on")
        source.expect_undisturbed(mappings)
        return added

    def expect_capture_works(self):
        """Also one that takes away what was left before it."""
        setup, source = self.setup, self.source
        done = setup.must("checkpoint", *source.selection, "--leave-running")
        setup.must("verify", f"{done['id']}@{done['version']}")
        setup.expect_quiet()
        setup.expect_clean()
        source.answer()

    # The cases

    def cases(self):
        yield from self.capture_cases()
        yield from self.rehearsal_cases()
        yield from self.restore_cases()
        yield from self.killed_cases()
        yield from self.room_cases()
        yield from self.damage_cases()

    def capture_cases(self):
        for options, without in (([], NEVER | ONLY_LEFT), (["--leave-running"], NEVER | ONLY_ENDED)):
            for point in points_of("capture-", "image-", without=without):
                for how in HOWS:
                    name = " ".join(["capture:", *options, point, how])
                    yield name, lambda p=point, h=how, o=options: self.capture(p, h, o)

    def capture(self, point, how, options):
        source = self.need_source()
        source.note()
        before = self.setup.snapshots()
        done = self.setup.call("checkpoint", *source.selection, *options,
                               fault=fault_of(point, how))
        self.expect_faulted(done, point, how)
        self.expect_unhurt(before)
        self.expect_capture_works()
        self.drop_snapshots()

    def rehearsal_cases(self):
        for point in points_of("restore-", "nsrestore-", "rehearsal-",
                               without=RESTORE_POINTS_OF_OTHERS | AFTER_REHEARSAL):
            for how in HOWS:
                yield f"rehearsal: {point} {how}", lambda p=point, h=how: self.rehearsal(p, h)
        for point in self.REHEARSAL_HELD:
            for options in ([], ["--leave-running"]):
                name = " ".join(["killed: rehearsal", *options, f"snapshotctl at {point}"])
                yield name, lambda p=point, o=options: self.rehearsal_killed(p, o)

    def rehearsal(self, point, how):
        source = self.need_source()
        source.note()
        done = self.setup.call("checkpoint", *source.selection, "--rehearse",
                               fault=fault_of(point, how))
        if how == "kill" and point.startswith("restore-"):
            check(done.code == "helper-died", f"expected the rehearsal to have died: {done}")
        else:
            self.expect_faulted(done, point, how)
        # A snapshotctl that is killed after the rehearsal can't delete the snapshot, which is sound.
        sound = point == "rehearsal-done" and how == "kill"
        check(len(self.expect_unhurt([])) == sound, f"expected {int(sound)} snapshots: {done}")
        self.expect_capture_works()
        self.drop_snapshots()

    def rehearsal_killed(self, point, options):
        """The restored copies, their container and all helpers end with snapshotctl."""
        source, setup = self.need_source(), self.setup
        source.note()
        # A helper of ours that has stopped is continued, but nsrestore is not.
        how = "stop" if point.startswith("nsrestore-") else "hang"
        running = setup.start("checkpoint", *source.selection, "--rehearse", *options,
                              fault=f"{point}:{how}")

        def waiting_pids():
            """The first process of the copied container waits like one that hangs."""
            return [pid for pid in setup.marked() if state_of(pid) == "T" or
                    "pause" in machine.read(f"/proc/{pid}/wchan") and inner_pid(pid) == pid]

        wait_until(lambda: running.ended() or waiting_pids(), f"it to be at {point}")
        holders = waiting_pids()
        kill(running.pid)
        done = running.wait()
        check(done.status == -signal.SIGKILL, f"expected it to be at {point}: {done}")
        for pid in holders:
            kill(pid, signal.SIGCONT)
        check(len(self.expect_unhurt([])) == 1, "expected the snapshot to stay")
        self.expect_capture_works()
        self.drop_snapshots()

    def restore_cases(self):
        for point in points_of("restore-", "nsrestore-", without=RESTORE_POINTS_OF_OTHERS):
            for how in HOWS:
                yield f"restore: {point} {how}", lambda p=point, h=how: self.restore(p, h)

    def restore(self, point, how):
        number, target = self.need_snapshot(), self.need_target()
        target.note()
        done = self.setup.call("restore", "web", "--container-pid", str(target.pid),
                               fault=fault_of(point, how))
        self.expect_faulted(done, point, how)
        self.expect_whole(number)

    def expect_whole(self, number):
        """After a restore that went wrong."""
        self.target.expect_untouched()
        self.target.expect_noted_files()
        self.setup.expect_sound(self.setup.snapshots()[-1])
        self.target.restore(number)

    # Killed

    CAPTURE_HELD = ("capture-frozen", "capture-rootfs", "capture-seal", "image-rename")
    AFTER_CRIU = ("capture-seal", "image-rename")  # when the source is left running
    # Of a CRIU that ends "unseen" its parent, who stands still, has not heard yet.
    CAPTURE_VICTIMS = ("snapshotctl", "between", "criu", "criu unseen", "snapshotctl and criu", "first")
    REHEARSAL_HELD = ("restore-rootfs", "nsrestore-entered", "nsrestore-proc", "restore-restored")
    RESTORE_HELD = ("restore-rootfs", "nsrestore-entered", "nsrestore-proc", "restore-restored",
                    "restore-resumed", "nsrestore-release")
    RUNS_ALREADY = ("restore-resumed", "nsrestore-release")
    RESTORE_VICTIMS = ("snapshotctl", "nsrestore", "criu", "nsrestore and snapshotctl",
                       "nsrestore and criu", "reaper", "nsrestore and reaper", "placeholder", "stop", "shim")

    def killed_cases(self):
        for point in self.CAPTURE_HELD:
            for victim in self.CAPTURE_VICTIMS:
                for options in ([], ["--leave-running"]):
                    if options and point in self.AFTER_CRIU and ("criu" in victim or
                                                                 victim == "between"):
                        continue  # they have ended
                    name = " ".join(["killed: capture", *options, f"{victim} at {point}"])
                    yield name, lambda p=point, v=victim, o=options: self.capture_killed(p, v, o)
        for point in self.RESTORE_HELD:
            for victim in self.RESTORE_VICTIMS:
                if point == "restore-rootfs" and victim in ("nsrestore", "criu", "reaper") or \
                        point == "nsrestore-entered" and victim == "reaper" or \
                        " and " in victim and point in ("restore-rootfs", "nsrestore-entered"):
                    continue  # they are not there yet
                if "criu" in victim and point in ("nsrestore-entered", "restore-resumed",
                                                  "nsrestore-release"):
                    continue  # not there yet, or no longer
                yield (f"killed: restore {victim} at {point}",
                       lambda p=point, v=victim: self.restore_killed(p, v))

    def start_until(self, point, *arguments):
        """A command that has stopped at a point, in snapshotctl or in nsrestore."""
        setup = self.setup
        running = setup.start(*arguments, fault=f"{point}:stop")
        found = []

        def stopped():
            found[:] = setup.find("nsrestore") if point.startswith("nsrestore-") else [running.pid]
            found[:] = [pid for pid in found if state_of(pid) == "T"]
            return found or running.ended()

        try:
            wait_until(stopped, f"it to be at {point}")
        except Failure:
            kill(running.pid)
            raise
        if not found:
            raise Failure(f"expected it to stop at {point}: {running.wait()}")
        return running, found[0]

    def parts(self, running, one):
        """(pid, how it is killed) of those that a word stands for."""
        setup = self.setup
        criu = setup.find("criu")
        if one == "between":
            return [fault_tools.parent_of(pid) for pid in criu]
        return {"snapshotctl": lambda: [running.pid], "criu": lambda: criu, "criu unseen": lambda: criu,
                "nsrestore": lambda: setup.find("nsrestore"),
                "reaper": lambda: setup.find("stasis-reaper"),
                "first": lambda: [self.source.pid],
                "placeholder": lambda: [self.target.pid],
                "shim": lambda: [fault_tools.parent_of(self.target.pid)]}[one]()

    def strike(self, running, holder, victim):
        """Kills all that the words stand for, and lets the one that was held go on."""
        if victim == "stop":
            self.containerd.ctr("tasks", "kill", "--all", "-s", "9", self.target.container.id,
                                check=False)
        pids = [pid for one in victim.split(" and ") if one != "stop"
                for pid in self.parts(running, one)]
        check(pids or victim == "stop", f"expected {victim} to be there")
        # Who is left of a double kill takes away what CRIU left, and ends.
        last = self.parts(running, "between") if victim == "snapshotctl and criu" else []
        unaware = self.parts(running, "between") if victim == "criu unseen" else []
        for pid in unaware:
            kill(pid, signal.SIGSTOP)
            wait_until(lambda pid=pid: state_of(pid) == "T", "a parent that stands still")
        for pid in pids:
            kill(pid)
        wait_until(lambda: not any(alive(pid) for pid in last), "the end of CRIU's parent")
        if victim not in WITH_TARGET:  # which ends when those who look after its children let it
            wait_until(lambda: not any(alive(pid) for pid in pids), f"the end of {victim}")
        kill(holder, signal.SIGCONT)
        if unaware:
            time.sleep(0.5)
        for pid in unaware:
            kill(pid, signal.SIGCONT)
        return running.wait()

    def capture_killed(self, point, victim, options):
        source = self.need_source()
        source.note()
        running, holder = self.start_until(point, "checkpoint", *source.selection, *options)
        done = self.strike(running, holder, victim)
        setup = self.setup
        setup.expect_quiet()
        for reference in setup.snapshots():
            setup.expect_sound(reference)
        if victim == "first":
            wait_until(lambda: not source.alive(), "its end")
            check(done.code or done.status == 0, f"expected it to say what happened: {done}")
        else:
            check(done.status != 0, f"expected it to fail: {done}")
            if "snapshotctl" not in victim:
                check(done.code == "criu-died", f"expected it to say what happened: {done}")
            # A CRIU that is killed leaves its own mappings in the processes.
            self.expect_unhurt([], mappings="criu" not in victim)
        self.need_source()
        self.expect_capture_works()
        self.drop_snapshots()

    def restore_killed(self, point, victim):
        number, target = self.need_snapshot(), self.need_target()
        target.note()
        running, holder = self.start_until(point, "restore", "web", "--container-pid", str(target.pid))
        done = self.strike(running, holder, victim)
        setup = self.setup
        if "snapshotctl" not in victim:
            check(done.code or done.status == 0, f"expected it to say what happened: {done}")
        if victim == "criu" and done.code == "criu-died":
            check("CRIU ended by signal 9" in done.message, f"expected it to name the signal: {done}")
        if victim in WITH_TARGET:
            self.expect_gone_together(done, victim, point in self.RUNS_ALREADY)
        elif "snapshotctl" in victim and point == "nsrestore-release":
            self.expect_all_or_nothing(number)
        elif victim == "reaper" and point == "nsrestore-release":  # nobody needs it any more
            target.expect_restored(done, number)
        else:
            check(done.status != 0, f"expected it to fail: {done}")
            self.expect_whole(number)
        setup.expect_sound(setup.snapshots()[-1])
        self.need_target().restore(number)

    def expect_gone_together(self, done, victim, late):
        """With the target goes all that was in it."""
        target = self.target
        try:
            wait_until(lambda: not target.members() and not self.setup.marked(), "the end of all",
                       SETTLE_TIMEOUT)
        except Failure:
            seen = {pid: fault_tools.name_of(pid) for pid in target.members() | self.setup.marked()}
            raise Failure(f"expected nothing to be left, seen {seen}: {done}") from None
        if victim != "shim":
            wait_until(lambda: not alive(target.pid), "the end of the target", SETTLE_TIMEOUT)
        check(victim == "shim" or done.status != 0 or late, f"expected it to fail: {done}")
        kill(target.pid)
        wait_until(lambda: not alive(target.pid), "the end of the target", SETTLE_TIMEOUT)

    def expect_all_or_nothing(self, number):
        """The helper was told that all is well before it was known that nobody wants it."""
        target = self.target
        wait_until(lambda: not self.setup.marked(), "the end of all helpers", SETTLE_TIMEOUT)
        first = [pid for pid in target.members() if inner_pid(pid) == 1]
        if first:
            answer_of(first[0], target.log, number + 1)
            kill(first[0])
        target.expect_untouched()

    # No room

    PARTS = (0.02, 0.4, 0.8, 0.97)

    def room_cases(self):
        for part in self.PARTS:
            for options in ([], ["--leave-running"]):
                name = " ".join(["room: capture", *options, f"{part:.0%} of the room"])
                yield name, lambda p=part, o=options: self.store_full(p, o)
        yield "room: the target is full", self.target_full
        yield "room: the target is read-only", self.target_read_only

    def store_full(self, part, options):
        source, setup = self.need_source(), self.setup
        full = Full(setup.root)
        if not full.is_mounted():
            self.drop_snapshots()
            full.mount()
        before = full.used()
        setup.must("checkpoint", *source.selection, "--leave-running")
        size = full.used() - before
        self.drop_snapshots()
        source.note()
        # Others fill the disk after preflight, which would refuse the checkpoint.
        running = setup.start("checkpoint", *source.selection, *options, fault="capture-stage:stop")
        with stopped_at(running.process, "capture-stage"):
            full.resize(full.used() + int(size * part))
        done = running.wait()
        full.resize("1g")
        check(done.status != 0 and done.code == "disk-full", f"expected code disk-full: {done}")
        added = self.expect_unhurt([])
        check(not added, f"expected no snapshot, seen {added}")
        setup.expect_clean()
        self.expect_capture_works()
        self.drop_snapshots()

    def target_full(self):
        """A containerd on a small disk of its own."""
        number, setup = self.need_snapshot(), self.setup
        full = Full(self.here.directory / f"c{self.here.count + 1}")
        full.mount()
        containerd = self.here.containerd("1.7", "runc")
        check(str(containerd.directory) == str(full.path), "expected it on the small disk")
        target = Target(setup, containerd, self.name("target"))
        full.resize(full.used())
        done = setup.call("restore", "web", "--container-pid", str(target.pid))
        full.resize("1g")
        check(done.code == "disk-full", f"expected code disk-full: {done}")
        target.expect_untouched()
        target.restore(number)
        target.container.delete()

    def target_read_only(self):
        self.need_snapshot()
        target = Target(self.setup, self.containerd, self.name("target"), read_only=True)
        done = self.setup.call("restore", "web", "--container-pid", str(target.pid))
        check(done.code == "rootfs-read-only", f"expected code rootfs-read-only: {done}")
        target.expect_untouched()
        target.container.delete()

    # Damage

    def damage_cases(self):
        for name in ("rootfs.tar", "memory-1.tar", "criu/files.img", "criu/pages-1.img"):
            yield f"damage: {name}", lambda n=name: self.damage(n)
        yield "damage: a large rootfs.tar", self.damage_large

    def flip(self, name):
        """The middle byte; returns what puts it back."""
        path = next(pathlib.Path(self.setup.root).glob(f"web/versions/[0-9]*/{name}"))
        with open(path, "r+b") as file:
            file.seek(path.stat().st_size // 2)
            byte = file.read(1)
            file.seek(-1, os.SEEK_CUR)
            file.write(bytes([byte[0] ^ 1]))
        return lambda: self.unflip(path)

    def unflip(self, path):
        with open(path, "r+b") as file:
            file.seek(path.stat().st_size // 2)
            byte = file.read(1)
            file.seek(-1, os.SEEK_CUR)
            file.write(bytes([byte[0] ^ 1]))

    def expect_refused(self, name, touched=False):
        target = self.need_target()
        files = target.files()
        back = self.flip(name)
        done = self.setup.call("restore", "web", "--container-pid", str(target.pid))
        check(done.status == EXIT_DAMAGED and done.code == "snapshot-damaged",
               f"expected code snapshot-damaged: {done}")
        target.expect_untouched()
        if not touched:
            check((new := sorted(set(target.files()) ^ set(files))) == [],
                   f"expected no file of the target to be changed, seen {new}")
        back()

    def damage(self, name):
        number = self.need_snapshot()
        self.end(self.target)
        self.target = None  # nothing was brought into a new one yet
        # Pages are read while CRIU works with them.
        self.expect_refused(name, touched=name.startswith("criu/pages"))
        self.target.restore(number)

    def damage_large(self):
        """Larger than what is read beside other work."""
        self.drop_snapshots()
        large = pathlib.Path(f"/proc/{self.need_source().pid}/root/data/large")
        large.write_bytes(os.urandom(1 << 20) * 40)
        try:
            self.damage("rootfs.tar")
        finally:
            large.unlink()
            self.drop_snapshots()


class Full:
    """A small disk."""

    def __init__(self, path):
        self.path = pathlib.Path(path)

    def is_mounted(self):
        return os.path.ismount(self.path)

    def mount(self):
        self.path.mkdir(exist_ok=True)
        machine.run("mount", "-t", "tmpfs", "-o", "size=1g,mode=711", "full", self.path)

    def resize(self, size):
        machine.run("mount", "-o", f"remount,size={size}", self.path)

    def used(self):
        state = os.statvfs(self.path)
        return (state.f_blocks - state.f_bfree) * state.f_frsize


def state_of(pid):
    text = machine.read(f"/proc/{pid}/stat")
    return text.rpartition(")")[2].split()[0] if text else ""


def inner_pid(pid):
    with open(f"/proc/{pid}/status", encoding="ascii", errors="replace") as file:
        for line in file:
            if line.startswith("NSpid:"):
                return int(line.split()[-1])
    return 0


def run_all(settings, here):
    suite = Suite(settings, here)
    names = tiers.choose([name for name, _ in suite.cases()], SAMPLE, settings.tier)
    chosen = [(name, function) for name, function in suite.cases()
              if name in names and re.search(settings.only or "", name)]
    report = Report(len(chosen))
    for name, function in chosen:
        if not report.run(name, suite.run_case, function):
            suite.abandon()
    suite.abandon()
    return report.failed


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--build", type=lambda path: pathlib.Path(path).resolve(),
                        default=HERE.parents[1] / "build")
    parser.add_argument("--only", help="a regular expression for the names of cases")
    parser.add_argument("--tier", **tiers.OPTION)
    settings = parser.parse_args()
    settings.snapshotctl = str(settings.build / "src/programs/snapshotctl/snapshotctl")
    try:
        with bed.Bed() as here:
            settings.directory = str(here.directory / "places")
            os.mkdir(settings.directory)
            return 1 if run_all(settings, here) else 0
    except bed.Unavailable as reason:
        print(f"1..0 # SKIP {reason}")
        return 0


if __name__ == "__main__":
    sys.exit(main())
