# SPDX-License-Identifier: Apache-2.0
"""Two checkpoints, restores or deletions at once."""
import signal
import time

from fault_tools import KindSource, OutsideSource
from fault_track import Track

from harness import check

EXIT_REFUSED = 3


class ConflictTrack(Track):
    """Two of everything at once."""

    ROUNDS = 4

    def __init__(self, settings, title, make):
        super().__init__(settings)
        self.title = title
        self.make = make

    def make_source(self):
        source = self.make(self.setup, "source").start()
        source.answer()
        return source

    def cases(self):
        for options in (["--leave-running"], []):
            for number in range(self.ROUNDS):
                name = " ".join([f"conflicts: {self.title}: two checkpoints", *options,
                                 str(number + 1)])
                yield name, lambda n=number, o=options: self.two_checkpoints(n, o)
        yield f"conflicts: {self.title}: the source lives", self.source_lives
        yield f"conflicts: {self.title}: two restores", self.two_restores
        yield f"conflicts: {self.title}: checkpoint while restoring", self.checkpoint_meanwhile
        yield f"conflicts: {self.title}: delete while restoring", self.delete_meanwhile

    @property
    def has_own_ids(self):
        return not isinstance(self.source, OutsideSource)

    def two_checkpoints(self, number, options):
        """One is refused clearly, or both succeed."""
        setup, source = self.setup, self.source
        source.note()
        first = setup.start("checkpoint", *source.selection, *options)
        time.sleep(number * 0.04)
        second = setup.start("checkpoint", *source.selection, *options)
        done = [first.wait(), second.wait()]
        good = [one for one in done if one.status == 0]
        check(good, f"expected one to succeed: {done[0]}; {done[1]}")
        for one in done:
            check(one.status == 0 or one.code in ("checkpoint-running", "workload-ended",
                                                   "process-gone", "workload-missing"),
                   f"expected it to be refused clearly: {one}")
        setup.expect_quiet([source])
        for reference in setup.snapshots():
            setup.expect_sound(reference)
        check(len(setup.snapshots()) == len(good), f"expected {len(good)} snapshots")
        if options:
            source.expect_undisturbed()
        else:
            check(not source.alive(), "expected the source to end with its checkpoint")
            source.restore(setup.snapshots()[-1])
            source.answer()
        self.forget_snapshots()

    def source_lives(self):
        """A restore that needs the source's name or process ids while it runs."""
        setup, source = self.setup, self.source
        setup.must("checkpoint", *source.selection, "--leave-running")
        source.note()
        if self.has_own_ids:
            done = setup.call("restore", source.id, "--detach", "--name", source.name)
            check(done.status not in (0, -signal.SIGKILL) and done.code == "workload-exists",
                   f"expected the name to be taken: {done}")
            done = setup.call("run", "--detach", "--name", source.name, "--", "true")
            check(done.code == "workload-exists", f"expected the name to be taken: {done}")
        else:
            done = setup.call("restore", source.id, "--detach")
            check(done.status == EXIT_REFUSED and done.code == "pid-taken",
                   f"expected the process ids to be taken: {done}")
        setup.expect_quiet([source])
        setup.expect_clean()
        source.expect_undisturbed()
        self.forget_snapshots()

    def save(self):
        self.setup.must("checkpoint", *self.source.selection)
        check(not self.source.alive(), "expected the source to end with its checkpoint")

    def two_restores(self):
        """Side by side where each has process ids of its own; else one is refused."""
        setup, source = self.setup, self.source
        self.save()
        number = source.number
        options = [["--name", name] for name in ("copy", source.name)]
        running = [setup.start("restore", source.id, "--detach", *option) for option in options]
        done = [one.wait() for one in running]
        good = [one for one in done if one.status == 0]
        check(len(good) == 2 if self.has_own_ids else len(good) == 1,
               f"expected {'both' if self.has_own_ids else 'one'} to succeed: {done[0]}; {done[1]}")
        for one in done:
            check(one.status == 0 or one.code == "pid-taken",
                   f"expected the process ids to be taken: {one}")
        for one in good:
            source.number = number
            source.settle(one.answer["pid"])
            source.answer()
            if one is not good[-1]:
                source.stop()
        setup.expect_quiet([source])
        self.forget_snapshots()

    def checkpoint_meanwhile(self):
        """Another version of the id that is being restored."""
        setup, source = self.setup, self.source
        other = KindSource(setup, "other")
        other.kind = "threads"
        other.start()
        self.save()
        running = setup.start("restore", source.id, "--detach")
        saved = setup.call("checkpoint", other.name, "--id", source.id, "--leave-running")
        done = running.wait()
        check(saved.status == 0 and done.status == 0, f"expected both to succeed: {saved}; {done}")
        source.settle(done.answer["pid"])
        source.answer()
        for reference in setup.snapshots():
            setup.expect_sound(reference)
        other.answer()
        other.stop()
        setup.expect_quiet([source])
        self.forget_snapshots()

    def delete_meanwhile(self):
        """A snapshot that is being restored is not deleted."""
        setup, source = self.setup, self.source
        self.save()
        reference = setup.snapshots()[-1]
        running = setup.start("restore", source.id, "--detach")
        deleted = []
        while not running.ended() and not any(one.status == 0 for one in deleted):
            deleted.append(setup.call("delete", reference))
        done = running.wait()
        for one in deleted:
            check(one.status == 0 or one.code == "snapshot-busy", f"expected it to be busy: {one}")
        if done.status == 0:
            source.settle(done.answer["pid"])
            source.answer()
        else:  # the deletion was first
            check(done.code == "snapshot-missing" and deleted and deleted[-1].status == 0,
                   f"expected it to be missing: {done}")
            self.abandon()
            return
        setup.expect_quiet([source])
        self.forget_snapshots()
