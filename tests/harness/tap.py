# SPDX-License-Identifier: Apache-2.0
"""The report of pytest for meson."""
import re

import pytest

from harness.report import Report, comments


def title_of(item):
    """The documentation of a test's function or else its name; the parameters where it has some."""
    function = item.function
    name = function.__name__.removeprefix("test_").replace("_", " ")
    if hasattr(item, "callspec"):
        return f"{name}: {item.callspec.id}"
    return " ".join((function.__doc__ or name).split())


def reason_of(skipped):
    """pytest keeps (file, line, reason)."""
    return " ".join(re.sub(r"^(Skipped|unittest\.case\.SkipTest): ", "", skipped.longrepr[2]).split())


class Tap:
    def __init__(self):
        self.report = None
        self.titles = {}
        self.phases = []  # what pytest reports of the running test: setup, call, teardown
        self.refused = []  # files that could not be loaded, or that skip all of their tests

    def pytest_collectreport(self, report):
        if report.outcome != "passed":
            self.refused.append(report)

    def pytest_collection_finish(self, session):
        self.titles = {item.nodeid: title_of(item) for item in session.items}
        failed = [report for report in self.refused if report.failed]
        if failed:
            self.report = Report(len(failed))
            for one in failed:
                self.report.result("load the suite", 0, one.longreprtext)
        elif session.items:
            self.report = Report(len(session.items))
        elif self.refused:
            Report.emit(f"1..0 # SKIP {reason_of(self.refused[0])}")
        else:
            Report.emit("Bail out! No test has such a name")

    def pytest_runtest_logreport(self, report):
        self.phases.append(report)
        if report.when != "teardown":
            return
        phases, self.phases = self.phases, []
        problem = "\n".join(one.longreprtext for one in phases if one.failed)
        if problem:
            problem += "".join(f"\n{title}:\n{text[-2000:]}" for title, text in report.sections)
        skipped = [reason_of(one) for one in phases if one.skipped]
        self.report.result(self.titles[report.nodeid], sum(one.duration for one in phases), problem,
                           skipped[0] if skipped else "")

    @staticmethod
    def pytest_internalerror(excrepr):
        Report.emit("Bail out! pytest failed", *comments(str(excrepr)))

    @pytest.hookimpl(trylast=True)
    def pytest_sessionfinish(self, session, exitstatus):
        """That all tests are skipped is no error, unless none was chosen."""
        if exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED and self.refused:
            session.exitstatus = pytest.ExitCode.OK
