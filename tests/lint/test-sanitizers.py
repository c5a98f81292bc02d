# SPDX-License-Identifier: Apache-2.0
"""A sanitizer's report is recorded even if nobody looks at the process that it is about."""
import os
import subprocess

import pytest

from harness import contains, equal, program


@pytest.mark.parametrize("mistake, summary", [("shift", "UndefinedBehaviorSanitizer"),
                                              ("heap", "heap-buffer-overflow"), ("leak", "leaked")])
def test_report_of_a_child(tmp_path, mistake, summary):
    reports = tmp_path / "reports"
    reports.touch()
    settings = {"SANITIZER_REPORTS": str(reports), "UBSAN_OPTIONS": "halt_on_error=1:print_summary=1"}
    done = subprocess.run([program("tests/lint/faulty"), mistake], env={**os.environ, **settings},
                          stderr=subprocess.DEVNULL, check=False)
    equal(done.returncode, 0)
    contains(reports.read_text(), summary)
