# SPDX-License-Identifier: Apache-2.0
"""Every call of the CUDA driver fails, or takes long while somebody is killed."""
import pathlib
import signal

from fault_tools import CudaSource, kill
from fault_track import Track

from harness import alive, check, wait_until


class DriverTrack(Track):
    """The driver refuses a call, or crashes in it."""

    # Those on the way to a saved process: a driver that refuses the way back leaves none.
    CAPTURE = ("tid", "lock", "checkpoint")
    RESTORE = ("tid", "init", "restore", "unlock")
    BACK = ("state", "restore", "unlock")

    def make_source(self):
        return CudaSource(self.setup, "source").start()

    def cases(self):
        for call in self.CAPTURE:
            for rule in (f"fail {call} 2", f"fail {call} 999", f"crash {call}"):
                for options in ([], ["--leave-running"]):
                    name = " ".join(["driver: checkpoint", *options, rule])
                    yield name, lambda r=rule, o=options: self.capture(r, o)
        for call in self.BACK:
            yield f"driver: way back, fail {call} 2", lambda c=call: self.way_back(f"fail {c} 2")
        for call in self.RESTORE:
            for rule in (f"fail {call} 2", f"crash {call}"):
                yield f"driver: restore {rule}", lambda r=rule: self.restore(r)

    def with_rule(self, rule, *arguments):
        self.setup.set_machine(rule)
        done = self.setup.call(*arguments)
        self.setup.set_machine()
        check(done.status not in (0, -signal.SIGKILL) and done.code and
               done.code.startswith("cuda-"), f"expected the driver's failure as cause: {done}")
        return done

    def capture(self, rule, options):
        self.source.note()
        before = self.setup.snapshots()
        self.with_rule(rule, "checkpoint", *self.source.selection, *options)
        added = self.expect_unhurt(before)
        check(not added, f"expected no snapshot, seen {added}")
        self.expect_capture_works()
        self.forget_snapshots()

    def way_back(self, rule):
        """Nothing can be done but to say so; when the driver works again, a person can."""
        source = self.source
        self.with_rule(rule, "checkpoint", *source.selection, "--leave-running")
        for pid in source.pids:
            if source.cuda_state(pid) == "locked":
                source.cuda_checkpoint("--action", "unlock", "--pid", str(pid))
            if source.cuda_state(pid) == "checkpointed":
                source.cuda_checkpoint("--toggle", "--pid", str(pid))
        source.answer()
        self.setup.expect_quiet([source])
        self.expect_capture_works()
        self.forget_snapshots()

    def restore(self, rule):
        setup, source = self.setup, self.source
        setup.must("checkpoint", *source.selection)
        check(not source.alive(), "expected the source to end with its checkpoint")
        self.with_rule(rule, "restore", source.id, "--detach")
        setup.expect_quiet()
        setup.expect_no_name()
        setup.expect_clean()
        source.restore()
        source.answer()
        self.forget_snapshots()


class HungDriverTrack(Track):
    """While the driver is in a call that takes long, somebody is killed."""

    CAPTURE = (("lock", "snapshotctl"), ("lock", "cuda-worker"), ("checkpoint", "snapshotctl"),
               ("checkpoint", "cuda-worker"), ("checkpoint", "criu"))
    RESTORE = (("restore", "snapshotctl"), ("restore", "cuda-worker"), ("restore", "criu"),
               ("restore", "stasis-superv"), ("unlock", "snapshotctl"), ("unlock", "cuda-worker"))

    def make_source(self):
        return CudaSource(self.setup, "source").start()

    def cases(self):
        for call, victim in self.CAPTURE:
            for options in ([], ["--leave-running"]):
                name = " ".join(["driver: checkpoint", *options, f"{victim} killed in {call}"])
                yield name, lambda c=call, v=victim, o=options: self.capture(c, v, o)
        for victim in ("cuda-worker", "cuda-broker"):
            yield f"driver: checkpoint {victim} stopped", lambda v=victim: self.stopped(v)
        for call, victim in self.RESTORE:
            yield (f"driver: restore {victim} killed in {call}",
                   lambda c=call, v=victim: self.restore(c, v))

    def stopped(self, victim):
        """Somebody stops a helper while the driver works. It goes on, and so does the source."""
        setup = self.setup
        setup.set_machine("hang checkpoint")
        running = setup.start("checkpoint", *self.source.selection, "--leave-running")
        wait_until(lambda: any(sleeps(pid) for pid in setup.find("cuda-worker")),
                   "the driver to be at work")
        for pid in setup.find(victim):
            kill(pid, signal.SIGSTOP)
        setup.set_machine()
        done = running.wait()
        check(done.status == 0, f"expected it to go on: {done}")
        self.expect_capture_works()
        self.forget_snapshots()

    def kill_in(self, call, victim, *arguments):
        setup = self.setup
        helpers = set(setup.find("stasis-superv"))
        setup.set_machine(f"hang {call}")
        running = setup.start(*arguments)
        wait_until(lambda: any(sleeps(pid) for pid in setup.find("cuda-worker")) and
                   (victim == "snapshotctl" or set(setup.find(victim)) - helpers),
                   f"the driver to be in {call}, and {victim} at work")
        victims = [running.pid] if victim == "snapshotctl" else \
            set(setup.find(victim)) - helpers
        for pid in victims:
            kill(pid)
        if victim != "snapshotctl":  # whoever depends on it has to notice
            wait_until(lambda: not any(alive(pid) for pid in victims),
                       f"the end of {victim}")
        setup.set_machine()
        done = running.wait()
        check(done.status != 0, f"expected a failure: {done}")
        if victim != "snapshotctl":
            check(done.code, f"expected an error: {done}")
        return done

    def capture(self, call, victim, options):
        self.source.note()
        before = self.setup.snapshots()
        self.kill_in(call, victim, "checkpoint", *self.source.selection, *options)
        added = self.expect_unhurt(before)
        check(not added, f"expected no snapshot, seen {added}")
        self.expect_capture_works()
        self.forget_snapshots()

    def restore(self, call, victim):
        setup, source = self.setup, self.source
        setup.must("checkpoint", *source.selection)
        check(not source.alive(), "expected the source to end with its checkpoint")
        self.kill_in(call, victim, "restore", source.id, "--detach")
        setup.expect_quiet()
        setup.expect_no_name()
        source.restore()
        source.answer()
        setup.expect_quiet([source])
        self.forget_snapshots()


def sleeps(pid):
    """Whether it is in a sleep of the stand-in driver, not in a wait for orders."""
    try:
        words = pathlib.Path(f"/proc/{pid}/syscall").read_text().split()
    except OSError:
        return False
    return words[0] in ("35", "230", "101", "115")  # nanosleep and clock_nanosleep, x86 and ARM
