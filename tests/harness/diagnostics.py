# SPDX-License-Identifier: Apache-2.0
"""Saves stacks and logs when a test fails, before anything is ended.

Tests end their processes on the way out of a failure: in `finally`, in `with`, or in subprocess.run()
after its time limit. The report comes too late for those. So an audit hook (sys.addaudithook) notices
the first step of such a cleanup while a failure is being handled, and collects then.

The collector (collector.py) is a process of its own, because it may hang on a file system of the test.
"""
import atexit
import contextlib
import fcntl
import os
import pathlib
import shutil
import subprocess
import sys
import time

from harness import programs

COLLECTOR = pathlib.Path(__file__).resolve().with_name("collector.py")
COLLECTOR_TIMEOUT = 90
FAILURES_SAVED = 5  # of one suite; later ones mostly follow from these
CLEANUP_EVENTS = {"os.kill", "os.killpg", "subprocess.Popen", "shutil.rmtree"}
FAILURES = (AssertionError, subprocess.TimeoutExpired)


class Diagnostics:
    """Those of one suite. Its keeper creates this before the fork, and so has a copy."""

    def __init__(self, build, suite):
        self.build, self.suite = pathlib.Path(build).resolve(), pathlib.Path(suite).stem
        self.root = os.getpid()  # the process from which all others descend
        self.reported = 0
        self.unreported = set()  # folders of failures that a test has expected, or will report later
        self.watched = os.memfd_create("watched-folders")  # a file, because the keeper reads it too
        fcntl.fcntl(self.watched, fcntl.F_SETFL, os.O_APPEND)

    def watch(self, folder):
        os.write(self.watched, os.fsencode(os.path.abspath(folder)) + b"\0")

    def create_folder(self):
        parent = self.build / "meson-logs/failures"
        parent.mkdir(parents=True, exist_ok=True)
        folder = parent / f"{self.suite}-{time.strftime('%Y%m%d-%H%M%S')}-{os.urandom(3).hex()}"
        folder.mkdir()
        return folder

    def collect(self, folder):
        with open(folder / "collector.txt", "wb") as output:
            collector = subprocess.Popen(
                [sys.executable, "-I", COLLECTOR, folder, self.build, str(self.root), str(self.watched)],
                stdin=subprocess.DEVNULL, stdout=output, stderr=output, pass_fds=[self.watched],
                start_new_session=True)
            try:
                collector.wait(COLLECTOR_TIMEOUT)
            except subprocess.TimeoutExpired:
                collector.kill()  # without a wait: a hung file system delays its end
                output.write(b"given up: the collector hangs\n")

    def save(self, exception):
        """Collects once for an exception and those that follow from it. Returns the one that has the result."""
        for cause in causes_of(exception):
            if hasattr(cause, "diagnostics"):
                return cause
        exception.diagnostics = None  # the steps below come to the audit hook, too
        if self.reported < FAILURES_SAVED:
            try:
                exception.diagnostics = self.create_folder()
                self.unreported.add(exception.diagnostics)
                self.collect(exception.diagnostics)
            except OSError as error:
                exception.diagnostics = error
        return exception

    def describe(self, exception):
        """A line for the report of a failure."""
        result = self.save(exception).diagnostics
        if not isinstance(result, pathlib.Path):
            return f"no stacks and logs: {result or f'only the first {FAILURES_SAVED} failures have them'}"
        self.reported += 1
        self.unreported.discard(result)
        return f"stacks and logs: {result}"

    def save_at_time_limit(self):
        """For the keeper. The folder is named first: meson stops reading soon after its SIGTERM."""
        with contextlib.suppress(OSError):
            folder = self.create_folder()
            with contextlib.suppress(BrokenPipeError):
                os.write(1, f"# the suite is being ended; stacks and logs: {folder}\n".encode())
            self.collect(folder)

    def audit(self, event, arguments):
        if event == "tempfile.mkdtemp":
            self.watch(arguments[0])
        elif event in CLEANUP_EVENTS and isinstance(exception := sys.exc_info()[1], FAILURES):
            self.save(exception)

    def remove_unreported(self):
        for folder in self.unreported:
            shutil.rmtree(folder, ignore_errors=True)


def causes_of(exception):
    while exception is not None:
        yield exception
        exception = exception.__context__


current = None  # in the process of a suite


def begin(diagnostics=None):
    """In the process of a suite. Without an argument: for pytest, which may run without a keeper."""
    global current
    if current is None:
        current = diagnostics or Diagnostics(programs.build, "pytest")
        sys.addaudithook(current.audit)
        atexit.register(current.remove_unreported)


def watch(folder):
    """Logs below this folder are saved, too. Those of tempfile.mkdtemp() need no such call."""
    if current:
        current.watch(folder)


def describe(exception):
    """Saves stacks and logs unless that is done, and returns a line that names their folder."""
    return current.describe(exception) if current else ""
