# SPDX-License-Identifier: Apache-2.0
"""Every fault point of a checkpoint, a restore and a start fails, and kills snapshotctl."""
import os
import pathlib
import shutil
import signal

from fault_tools import KindSource, kill
from fault_track import HOWS, Track, fault_of, points_of

from harness import check, wait_until
from harness.fault_points import is_stopped, stopped_at

EXIT_REFUSED = 3


class CaptureTrack(Track):
    """Every fault point of a checkpoint, over one kind of source."""

    def __init__(self, settings, title, make, points=("capture-", "image-", "rehearsal-"),
                 left_points=None):
        super().__init__(settings)
        self.title = title
        self.make = make
        self.points = points
        self.left_points = left_points or points  # those to try with --leave-running

    def make_source(self):
        return self.make(self.setup, "source").start()

    def cases(self):
        never_left = {"capture-committed", "image-delete"}
        never_ended = {"capture-continued", "capture-resumed", "image-delete"}
        for options, without, prefixes in (
                ([], never_ended, self.points),
                (["--leave-running"], never_left, self.left_points)):
            for point in points_of(*prefixes, without=without):
                for how in HOWS:
                    name = " ".join([f"{self.title}: checkpoint", *options, point, how])
                    yield name, lambda p=point, h=how, o=options: self.capture(p, h, o)
        for how in HOWS:
            yield f"{self.title}: delete image-delete {how}", lambda h=how: self.delete(h)

    def capture(self, point, how, options):
        setup, source = self.setup, self.source
        if point.startswith("rehearsal-"):
            options = [*options, "--rehearse"]
        source.note()
        before = setup.snapshots()
        done = setup.call("checkpoint", *source.selection, *options,
                          fault=fault_of(point, how))
        self.expect_faulted(done, point, how)
        self.expect_unhurt(before, options)
        self.expect_capture_works()
        self.forget_snapshots()

    def delete(self, how):
        reference = self.expect_capture_works()
        done = self.setup.call("delete", reference, fault=fault_of("image-delete", how))
        self.expect_faulted(done, "image-delete", how)
        check(reference not in self.setup.snapshots(), "expected it to be out of sight")
        self.expect_capture_works()
        self.forget_snapshots()


class OrderTrack(Track):
    """The source is told to end while it is being saved: its copy would end as soon as it runs."""

    TAKEN = ("SIGTERM", "SIGINT", "SIGQUIT")

    def cases(self):
        for name in self.TAKEN:
            for options in ([], ["--leave-running"]):
                yield (" ".join(["orders: checkpoint", *options, name]),
                       lambda n=name, o=options: self.pending_signal(n, o))

    def pending_signal(self, name, options):
        setup = self.setup
        source = KindSource(setup, "source")
        source.kind = "threads"
        source.start()
        running = setup.start("checkpoint", source.name, *options, fault="capture-freeze:stop")
        with stopped_at(running.process, "capture-freeze"):
            os.kill(source.pid, signal.SIGSTOP)  # so that it can't receive what it is sent
            wait_until(lambda: is_stopped(source.pid), "a source that stands still")
            os.kill(source.pid, signal.Signals[name])
        done = running.wait()
        check(done.code == "workload-ending" and name in done.message,
               f"expected it to be refused: {done}")
        done = setup.call("checkpoint", source.name, *options)
        check(done.status == EXIT_REFUSED and done.code == "workload-ending",
               f"expected preflight to see it, too: {done}")
        check(setup.snapshots() == [], "expected no snapshot")
        os.kill(source.pid, signal.SIGCONT)
        wait_until(lambda: not source.alive(), "the end that it was told")
        setup.expect_quiet()
        shutil.rmtree(source.files)
        os.mkdir(source.files)


class RestoreTrack(Track):
    """Every fault point of a restore. The source is saved once and restored again and again."""

    def __init__(self, settings, title, make, points="restore-"):
        super().__init__(settings)
        self.title = title
        self.make = make
        self.points = points
        self.saved_number = 0

    def make_source(self):
        source = self.make(self.setup, "source").start()
        source.answer()
        self.setup.must("checkpoint", *source.selection)
        self.saved_number = source.number
        check(not source.alive(), "expected the source to end with its checkpoint")
        return source

    def cases(self):
        for point in points_of(self.points):
            for how in HOWS:
                yield (f"{self.title}: restore {point} {how}",
                       lambda p=point, h=how: self.restore(p, h))

    def restore(self, point, how):
        done = self.setup.call("restore", self.source.id, "--detach",
                               fault=fault_of(point, how))
        self.expect_faulted(done, point, how)
        self.expect_nothing_runs()
        if how == "fail":  # what a kill leaves, the next restore removes
            self.setup.expect_clean()
        self.expect_restore_works()

    def expect_nothing_runs(self):
        setup = self.setup
        setup.expect_quiet()
        setup.expect_no_name()
        for reference in setup.snapshots():
            setup.expect_sound(reference)

    def expect_restore_works(self, *options):
        self.source.number = self.saved_number
        self.source.restore(None, *options)
        self.source.answer()
        self.setup.expect_quiet([self.source])
        self.source.stop()
        self.setup.expect_quiet()
        self.setup.expect_clean()


class RunTrack(Track):
    def cases(self):
        for options in ([], ["--host-pids"]):
            for point in points_of("run-"):
                for how in HOWS:
                    name = " ".join(["run", *options, point, how])
                    yield name, lambda p=point, h=how, o=options: self.start(p, h, o)
        yield "run: who is attached to it is killed", self.attached

    def start(self, point, how, options):
        source = KindSource(self.setup, "started")
        source.kind = "threads"
        arguments = ["run", "--detach", "--name", source.name, *options, "--", *source.command()]
        done = self.setup.call(*arguments, fault=fault_of(point, how))
        self.expect_faulted(done, point, how)
        self.setup.expect_quiet()
        self.setup.expect_no_name()
        self.setup.expect_clean()
        for log in pathlib.Path(source.files).iterdir():
            log.unlink()
        source.settle(self.setup.must(*arguments)["pid"], ready=True)
        source.answer()
        self.setup.must("stop", source.name)
        self.setup.expect_quiet()

    def attached(self):
        """Once started, a workload stands alone."""
        setup = self.setup
        source = KindSource(setup, "started")
        source.kind = "threads"
        command = " ".join(["echo begun;", source.command()[-1]])
        running = setup.start("run", "--name", source.name, "--", "sh", "-c", command)
        # What the workload prints is passed on once it stands alone: not before, when it would be
        # taken along by the end of whoever starts it.
        wait_until(running.has_output, "the output of the workload")
        kill(running.pid)
        running.wait()
        pid, = [one["pid"] for one in setup.must("ps")["workloads"] if one["state"] == "running"]
        source.settle(pid, ready=True)
        source.answer()
        setup.must("checkpoint", source.name)
        check(not source.alive(), "expected it to end with its checkpoint")
        source.restore()
        source.answer()
        setup.must("stop", source.name)
        setup.expect_quiet()
