# SPDX-License-Identifier: Apache-2.0
"""Cases of faults.py that share a setup and run one after the other, and what has to hold after each."""
import pathlib
import re
import signal

from fault_tools import Setup

from harness import check

HOWS = ("fail", "kill")

POINTS = pathlib.Path(__file__).resolve().parents[2] / "src/base/basic/fault-points.def"

# What only a container has: tests/container/faults.py passes these.
OF_CONTAINERS = {"capture-rootfs", "restore-memory", "restore-rootfs"}
# What only a program with device memory has: tests/cuda passes these.
OF_DEVICE_MEMORY = {"capture-device-memory", "capture-device-memory-saved", "capture-device-memory-stored",
                    "capture-device-memory-read", "restore-device-memory"}


def points_of(*prefixes, without=()):
    without = {*without, *OF_CONTAINERS, *OF_DEVICE_MEMORY}
    names = re.findall(r'^FAULT\("([^"]+)"\)$', POINTS.read_text(), re.MULTILINE)
    return [name for name in names if name.startswith(prefixes) and name not in without]


def fault_of(point, how):
    return point if how == "fail" else f"{point}:kill"


class Track:
    """Cases that share a setup and run one after the other."""

    def __init__(self, settings):
        self.settings = settings
        self.setup = None
        self.source = None

    def cases(self):
        """(name, function) of each."""
        raise NotImplementedError

    def make_source(self):
        return None

    def begin(self):
        """Before a case: a setup and a running source, afresh after a failure."""
        if self.setup is None:
            self.setup = Setup(self.settings)
        if self.source is None:
            self.source = self.make_source()

    def abandon(self):
        """After a failure nothing is trusted any more."""
        if self.setup is not None:
            if self.settings.keep:
                self.setup.end()
            else:
                self.setup.remove()
        self.setup = self.source = None

    def chosen(self, names):
        return [(name, function) for name, function in self.cases()
                if name in names and re.search(self.settings.only or "", name)]

    def run(self, report, names):
        for name, function in self.chosen(names):
            if not report.run(name, self.run_case, function):
                self.abandon()
        self.abandon()

    def run_case(self, function):
        self.begin()
        function()

    # What has to hold

    def expect_faulted(self, done, point, how):
        """The command ended at that point and said so."""
        if how == "kill":
            check(done.status == -signal.SIGKILL, f"expected it to be killed at {point}: {done}")
            return
        check(done.status not in (0, -signal.SIGKILL), f"expected it to fail at {point}: {done}")
        check(done.code == "injected" and f"fault point {point}" in done.message,
               f"expected the message to name {point}: {done}")

    def expect_unhurt(self, before, options=()):
        """After a capture with these options that went wrong: the source runs on, or it was saved completely."""
        setup, source = self.setup, self.source
        setup.expect_quiet([source])
        added = [name for name in setup.snapshots() if name not in before]
        for reference in added:
            setup.expect_sound(reference)
        if source.alive():
            source.expect_undisturbed()
        else:
            check("--leave-running" not in options, "expected the source to be left running")
            check(added, "expected a snapshot, as the source has ended")
            source.restore(added[-1])
            source.answer()
        return set(added)

    def expect_capture_works(self):
        """A checkpoint afterwards works, and takes away what was left before it."""
        setup, source = self.setup, self.source
        done = setup.must("checkpoint", *source.selection, "--leave-running")
        reference = f"{done['id']}@{done['version']}"
        setup.must("verify", reference)
        setup.expect_quiet([source])
        setup.expect_clean()
        source.answer()
        return reference

    def forget_snapshots(self):
        for name in {reference.partition("@")[0] for reference in self.setup.snapshots()}:
            self.setup.must("delete", name, "--all-versions")
        self.setup.expect_clean()
