# SPDX-License-Identifier: Apache-2.0
"""What meson reads: the Test Anything Protocol, a line as each test ends."""
import threading
import time
import traceback

from harness import diagnostics
from harness.checks import Failure, Skip


def comments(text):
    return [f"#   {line}".rstrip() for line in text.splitlines()]


class Report:
    """The tests may end in several threads. `count` None: end() says how many there were."""

    def __init__(self, count=None):
        self.count = count
        self.number = self.failed = 0
        self.lock = threading.Lock()
        if count is not None:
            self.emit(f"1..{count}")

    @staticmethod
    def emit(*lines):
        print(*lines, sep="\n", flush=True)

    def result(self, title, seconds, problem="", skipped=""):
        with self.lock:
            self.number += 1
            self.failed += bool(problem)
            self.emit(f"{'not ok' if problem else 'ok'} {self.number} - {title}"
                      + (f" # SKIP {' '.join(skipped.split())}" if skipped and not problem else ""),
                      *([f"#   {seconds:.1f} s"] if seconds >= 1 else []), *comments(problem))

    def run(self, title, function, *arguments):
        """Runs a test of a suite that pytest does not run: because cases go on side by side, or with
        what the case before has left to them. Returns whether it has not failed."""
        begin, problem, skipped = time.monotonic(), "", ""
        try:
            function(*arguments)
        except Skip as reason:
            skipped = str(reason) or "no reason given"
        except Failure as failure:
            problem = f"{str(failure) or 'failed'}\n{diagnostics.describe(failure)}"
        except Exception as error:  # a test that breaks has not passed, and the others go on
            problem = traceback.format_exc() + diagnostics.describe(error)
        self.result(title, time.monotonic() - begin, problem, skipped)
        return not problem

    def end(self):
        """The exit status."""
        if self.count is None:
            self.emit(f"1..{self.number}")
        return 1 if self.failed else 0
