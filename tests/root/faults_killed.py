# SPDX-License-Identifier: Apache-2.0
"""CRIU, the supervisor and snapshotctl are killed at some moment of a capture or a restore."""
import random
import signal
import time

from fault_tools import KindSource, children_of, kill
from fault_track import Track

from harness import alive, check


class KilledTrack(Track):
    """Everybody is killed at some moment of a capture or restore of 300 MB."""

    MOMENTS = 3
    HELPER_KILLS = 10
    CAPTURE = (("criu", signal.SIGKILL), ("criu", signal.SIGSTOP),
               ("snapshotctl", signal.SIGKILL),
               ("snapshotctl", signal.SIGINT), ("snapshotctl", signal.SIGTERM),
               ("stasis-superv", signal.SIGKILL))
    RESTORE = (("criu", signal.SIGKILL), ("snapshotctl", signal.SIGKILL),
               ("snapshotctl", signal.SIGINT), ("snapshotctl", signal.SIGTERM),
               ("stasis-superv", signal.SIGKILL))

    def __init__(self, settings):
        super().__init__(settings)
        self.chance = random.Random(settings.seed)
        self.seconds = {}

    def make_source(self):
        source = KindSource(self.setup, "source").start()
        source.answer()
        return source

    def cases(self):
        for victim, number in self.CAPTURE:
            for moment in range(self.MOMENTS):
                name = f"killed: checkpoint {victim} {signal.Signals(number).name} {moment + 1}"
                yield name, lambda v=victim, n=number, m=moment: self.capture(v, n, m)
        yield "killed: checkpoint criu beside its helper", self.beside_helper
        yield "killed: checkpoint criu stopped again and again", self.kept_from_work
        for victim, number in self.RESTORE:
            for moment in range(self.MOMENTS):
                name = f"killed: restore {victim} {signal.Signals(number).name} {moment + 1}"
                yield name, lambda v=victim, n=number, m=moment: self.restore(v, n, m)

    def interrupted(self, victim, number, moment, *arguments):
        """Runs a command and kills somebody in one of the parts of the time that it takes."""
        verb = arguments[0]
        before = set(self.setup.find("stasis-superv")) if verb == "restore" else set()
        delay = self.seconds[verb] * (moment + self.chance.random()) / self.MOMENTS
        start = time.monotonic()
        running = self.setup.start(*arguments)
        time.sleep(delay)
        victims = []
        while not running.ended() and not victims:
            victims = [running.pid] if victim == "snapshotctl" else \
                [pid for pid in self.setup.find(victim) if pid not in before]
        for pid in victims:
            kill(pid, number)
        done = running.wait()
        print(f"#   {victim} after {time.monotonic() - start:.2f} s: status {done.status}, "
              f"code {done.code}", flush=True)
        if victims and number in (signal.SIGINT, signal.SIGTERM):
            check(done.status == 0 or done.code == "interrupted" or done.status == -number,
                   f"expected it to say that it was interrupted: {done}")
        elif victims and victim != "snapshotctl":
            check(done.status == 0 or done.code, f"expected it to say what happened: {done}")
        return done, bool(victims)

    def measure(self, verb, function):
        if verb not in self.seconds:
            start = time.monotonic()
            function()
            self.seconds[verb] = time.monotonic() - start

    def capture(self, victim, number, moment):
        setup, source = self.setup, self.source
        options = ["--leave-running"] if moment % 2 else []
        self.measure("checkpoint", lambda: setup.must("checkpoint", source.name,
                                                      "--leave-running"))
        self.forget_snapshots()
        source.note()
        done, hit = self.interrupted(victim, number, moment, "checkpoint", source.name, *options)
        if victim == "stasis-superv" and hit:
            self.expect_end_of_all(done)
            return
        if victim == "criu" and done.status != 0:
            source.carries_mappings = False  # it can't take its own out of the processes again
        self.expect_unhurt([], options)
        self.expect_capture_works()
        self.forget_snapshots()

    def beside_helper(self):
        """CRIU tries out what the kernel can do on a stopped child, which keeps its socket open.
        With CRIU killed just then, nobody waits for an answer, and no child is left."""
        setup, source = self.setup, self.source
        for _ in range(self.HELPER_KILLS):
            source.note()
            running = setup.start("checkpoint", source.name, "--leave-running")
            criu = []
            while not running.ended() and not any(children_of(pid) for pid in criu):
                criu = criu or setup.find("criu")
            for pid in criu:
                kill(pid, signal.SIGKILL)
            done = running.wait()
            check(done.status == 0 or done.code == "criu-died", f"expected criu-died: {done}")
            self.expect_unhurt([], ["--leave-running"])
            self.forget_snapshots()
        self.expect_capture_works()
        self.forget_snapshots()

    def kept_from_work(self):
        """Somebody stops CRIU each time that it goes on. The source does not wait for it."""
        setup, source = self.setup, self.source
        source.note()
        source.carries_mappings = False  # as after a killed CRIU
        running = setup.start("checkpoint", source.name, "--leave-running", "--timeout", "1")
        criu = []
        while not running.ended():
            criu = [pid for pid in criu if alive(pid)] or setup.find("criu")
            for pid in criu:
                kill(pid, signal.SIGSTOP)
            time.sleep(0.001)
        done = running.wait()
        check(done.code == "frozen-too-long", f"expected it to be given up: {done}")
        self.expect_unhurt([], ["--leave-running"])
        self.expect_capture_works()
        self.forget_snapshots()

    def expect_end_of_all(self, done):
        """With its supervisor the source has ended; what there is of a snapshot is complete."""
        setup = self.setup
        setup.expect_quiet()
        setup.expect_no_name()
        for reference in setup.snapshots():
            setup.expect_sound(reference)
        check(done.status != 0 or setup.snapshots(), f"expected a snapshot: {done}")
        self.forget_snapshots()
        self.abandon()

    def restore(self, victim, number, moment):
        setup, source = self.setup, self.source
        if not setup.snapshots():
            source.answer()
            setup.must("checkpoint", source.name)
            check(not source.alive(), "expected the source to end with its checkpoint")
            self.number = source.number
        self.measure("restore", lambda: (source.restore(), source.stop()))
        done, hit = self.interrupted(victim, number, moment, "restore", source.id, "--detach")
        source.number = self.number
        if done.status == 0 and not (victim == "stasis-superv" and hit):
            source.settle(done.answer["pid"])
        else:
            setup.expect_quiet()
            setup.expect_no_name()
            setup.expect_sound(setup.snapshots()[0])
            source.restore()
        source.answer()
        source.stop()
        setup.expect_quiet()
        setup.expect_clean()
