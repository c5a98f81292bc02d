# SPDX-License-Identifier: Apache-2.0
"""tools/test-report counts what the test runs say, and is not pleased with silence."""
import json
import pathlib
import re
import subprocess
import sys
import tempfile

import pytest

from harness import SOURCE, contains, equal

REPORT = SOURCE / "tools/test-report"


def entry(result, stdout="", name="suite / a", **more):
    return {"name": name, "result": result, "stdout": stdout, "returncode": 0, "duration": 1.0, **more}


# what the log holds, status, last line
CASES = [
    ("nothing", [], 1, "0 passed, 0 failed, 0 skipped"),
    ("plain results", [entry("OK"), entry("SKIP", "no such device\n")], 0,
     "1 passed, 0 failed, 1 skipped"),
    ("a failure", [entry("OK"), entry("FAIL")], 1, "1 passed, 1 failed, 0 skipped"),
    ("only skipped", [entry("SKIP")], 1, "0 passed, 0 failed, 1 skipped"),
    ("a time-out", [entry("TIMEOUT", "1..2\nok 1 - a\nok 2 - b\n")], 1,
     "2 passed, 1 failed, 0 skipped"),
    ("a time-out before the plan", [entry("TIMEOUT", "ok 1 - a\nok 2 - b\n")], 1,
     "2 passed, 1 failed, 0 skipped"),
    ("TAP", [entry("OK", "1..3\nok 1 - a\nok 2 - b # SKIP why\nok 3\n")], 0,
     "2 passed, 0 failed, 1 skipped"),
    ("TAP failure", [entry("FAIL", "1..2\nok 1 - a\nnot ok 2 - b\n")], 1,
     "1 passed, 1 failed, 0 skipped"),
    ("TAP that broke off", [entry("ERROR", "1..4\nok 1 - a\n")], 1,
     "1 passed, 3 failed, 0 skipped"),
    ("TAP all skipped", [entry("SKIP", "1..0 # SKIP no GPU\n")], 1,
     "0 passed, 0 failed, 1 skipped"),
    ("good TAP, bad end", [entry("FAIL", "1..1\nok 1 - a\n")], 1, "1 passed, 1 failed, 0 skipped"),
    ("TAP failure under an OK", [entry("OK", "1..1\nnot ok 1 - a\n")], 1,
     "0 passed, 1 failed, 0 skipped"),
    ("cmocka", [entry("OK", "[==========] Running 3 test(s).\n[       OK ] a\n[       OK ] b\n"
                            "[  SKIPPED ] c\n[==========] 3 test(s) run.\n[  PASSED  ] 2 test(s).\n"
                            "[  SKIPPED ] 1 test(s), listed below:\n[  SKIPPED ] c\n")], 0,
     "2 passed, 0 failed, 1 skipped"),
    ("cmocka that broke off", [entry("FAIL", "[==========] Running 3 test(s).\n[       OK ] a\n")],
     1, "1 passed, 2 failed, 0 skipped"),
    ("a sanitizer under an OK", [entry("OK", stderr="SUMMARY: AddressSanitizer: heap-use-after-free a.c:1\n")], 1,
     "1 passed, 1 failed, 0 skipped"),
    ("undefined behaviour under an OK", [entry("OK", "1..1\nok 1 - a\n# a.c:1:2: runtime error: shift\n")], 1,
     "1 passed, 1 failed, 0 skipped"),
]


def report(*arguments):
    return subprocess.run([sys.executable, REPORT, *arguments], capture_output=True, text=True, check=False)


def write_log(path, entries):
    path.write_text("".join(json.dumps(e) + "\n" for e in entries))
    return path


def run(entries):
    with tempfile.TemporaryDirectory() as root:
        done = report(write_log(pathlib.Path(root, "testlog.json"), entries))
        return done.returncode, (done.stdout.splitlines() or [done.stderr])[-1]


@pytest.mark.parametrize("entries, status, line", [pytest.param(*case, id=title) for title, *case in CASES])
def test_report(entries, status, line):
    equal(run(entries), (status, line))


def test_a_skip_of_cmocka_has_its_reason(tmp_path):
    text = "[==========] Running 1 test(s).\n[ RUN      ] a\nThere is no room\n[  SKIPPED ] a\n"
    contains(report(write_log(tmp_path / "log.json", [entry("OK", text)])).stdout, "1 x There is no room")


def test_unstable_tests(tmp_path):
    unstable = tmp_path / "unstable.txt"
    unstable.write_text("# a comment\nsuite / a: b -- a race\nsuite / c: d -- a port\n")

    def result(stdout):
        done = report("--unstable", unstable, f"gcc={write_log(tmp_path / 'log.json', [entry('FAIL', stdout)])}")
        contains(done.stdout, "known to be unstable: suite / c: d (a port)")
        return done.returncode, done.stdout.splitlines()[-1]

    equal(result("ok 1 - a\nnot ok 2 - b\n1..2\n"), (0, "1 passed, 0 failed, 1 skipped"))
    equal(result("not ok 1 - a\nok 2 - b\n1..2\n"), (1, "1 passed, 1 failed, 0 skipped"))
    equal(result("ok 1 - a\nnot ok 2 - b\n# SUMMARY: ThreadSanitizer: data race\n1..2\n"),
          (1, "1 passed, 1 failed, 1 skipped"))


@pytest.mark.parametrize("text", ["suite / a: b\n", "".join(f"suite / a: {n} -- a race\n" for n in range(11))],
                         ids=["no reason", "too long"])
def test_bad_list_of_unstable_tests(tmp_path, text):
    (tmp_path / "unstable.txt").write_text(text)
    done = report("--unstable", tmp_path / "unstable.txt", "--passed", "a build")
    equal(done.returncode, 1)
    contains(done.stderr, "TEST -- REASON")


def test_sanitizer_reports_of_other_processes(tmp_path):
    (tmp_path / "reports").write_text("snapshotctl: SUMMARY: AddressSanitizer: SEGV\n")
    done = report("--sanitizer-reports", tmp_path / "reports", "--passed", "a build")
    equal((done.returncode, done.stdout.splitlines()[-2:]),
          (1, ["  snapshotctl: SUMMARY: AddressSanitizer: SEGV", "1 passed, 1 failed, 0 skipped"]))


def test_times(tmp_path):
    stderr = subprocess.run([SOURCE / "tools/timed", "sh", "-c", "printf text >&2"], capture_output=True, text=True,
                            check=True).stderr
    log = write_log(tmp_path / "log.json", [
        entry("OK", name="p:root+core / slow", duration=40.2, stderr=re.sub(r"[\d.]+", "8.000", stderr)),
        entry("OK", name="p:root / quick", duration=2, stderr="processor time: 0.600 + 0.400\n")])
    (tmp_path / "steps").write_text("5.0 7.5 1.5 build gcc\n")
    (tmp_path / "budgets").write_text("# seconds\n10 build gcc\n 15 gcc root\n99 gcc stores\n")
    done = report("--steps", tmp_path / "steps", "--budgets", tmp_path / "budgets", f"gcc={log}")
    equal((done.returncode, [" ".join(line.split()) for line in done.stdout.splitlines()[1:5]]),
          (0, ["5 s 9 s 10 s build gcc", "42 s 17 s 15 s gcc root (over its budget)", "40 s 16 s slow",
               "26 s 25 s all (over its budget)"]))


def test_stories(tmp_path):
    """A story of the table that has not run is a failure, unless it was skipped."""
    table = tmp_path / "stories.md"
    table.write_text("| row | feature | program | test |\n|---|---|---|---|\n| A1 | one | `a` | it is saved |\n"
                     "| A2 | two | `a` | it is restored |\n| A3 | three | `b` | any |\n| A4 | four | `c` | any |\n"
                     "| A5 | five | | needs a GPU |\n")
    log = write_log(tmp_path / "log.json", [entry("OK", "1..1\nok 1 - it is saved, and goes on\n"),
                                            entry("SKIP", "1..0 # SKIP no root\n", "suite / b")])
    done = report("--stories", table, log)
    equal(sorted(set(re.findall(r"the story of (\w+) did not run", done.stdout))), ["A2", "A4"])
    equal(done.stdout.splitlines()[-1], "1 passed, 2 failed, 1 skipped")


def test_reasons(tmp_path):
    """The end of the report alone says why."""
    log = write_log(tmp_path / "log.json", [
        entry("FAIL", "1..1\nnot ok 1 - a\n#   3.4 s\n#   x.py:5: in test\n#   E   Failure: expected b\n"),
        entry("FAIL", "not ok 1 - c\n#   3.4 s\n#   expected d\n#   or e\n1..1\n"),
        entry("TIMEOUT", "ok 1 - f\n", "suite / g")])
    equal(report(log).stdout.partition("\nfailed:\n")[2].splitlines(),
          ["  suite / a: a", "    Failure: expected b", "  suite / a: c", "    expected d",
           "  suite / g: ended with TIMEOUT, status 0, after: f", "1 passed, 3 failed, 0 skipped"])


def test_what_was_tested_otherwise():
    done = report("--passed", "a build", "--failed", "another", "--skipped", "fuzz targets", "no clang")
    equal(done.stdout.splitlines(),
          ["skipped:", "  1 x no clang (fuzz targets)", "failed, and what they said:", "  another",
           "failed:", "  another", "1 passed, 1 failed, 1 skipped"])
    equal(done.returncode, 1)
