# SPDX-License-Identifier: Apache-2.0
"""run.py with the stand-in driver, so that its cases still work on the day when there is a GPU."""
import json
import subprocess
import sys

import pytest

from harness import SOURCE, contains, equal, program, stores

pytestmark = pytest.mark.usefixtures("own_network")
PASS = ["vllm-auto", "vllm", "network", "vllm-default", "vllm-engine", "sglang-default", "sglang-engine", "crowded",
        "rules", "allocations", "ranks", "vllm-parallel"]


@pytest.fixture
def plan(folder, request):
    """Calls run.py on a kit whose commit the test chooses. Returns its output, and the verdicts that it has added."""
    build = program("src/programs/snapshotctl/snapshotctl").removesuffix("/src/programs/snapshotctl/snapshotctl")
    kit, results = folder / "kit", folder / "out/results.json"
    kit.mkdir()
    for path in ("src/programs/snapshotctl/snapshotctl", "src/programs/cuda-checkpoint/cuda-checkpoint",
                 "src/host/gpu/memory/libstasis-gpumem.so", "tests/cuda/cuda-driver-rules",
                 "tests/cuda/cuda-direct-workload", "tests/cuda/cuda-rank-workload"):
        (kit / path.rpartition("/")[2]).symlink_to(program(path))

    def call(commit, *arguments, status=0):
        (kit / "commit").write_text(commit + "\n")
        known = len(json.loads(results.read_text())) if results.exists() else 0
        done = subprocess.run([sys.executable, "-B", SOURCE / "tests/gpu/run.py", "--stand-in", build, "--bin", kit,
                               "--criu", request.config.getoption("--criu"), "--out", results.parent, *arguments],
                              capture_output=True, text=True, timeout=850, check=False)
        failures = [line for line in done.stdout.splitlines() if line.startswith("FAIL")]
        equal(done.returncode, status, f"the exit status after {failures} {done.stderr[-1000:]}")
        rows = json.loads(results.read_text())[known:]
        equal({row["commit"] for row in rows}, {commit})
        return done.stdout, {row["case"]: row["label"] for row in rows if row["kind"] == "=="}

    return call


def passed(verdicts):
    return [name for name, verdict in verdicts.items() if verdict == "passed"]


def test_plan_runs_in_order_and_once_for_a_commit(plan):
    for name in ("minio", "s5cmd"):  # run.py is in another network, and can't fetch them
        stores.tool(name)
    plan("older", "crowded")
    equal(passed(plan("newer", "rules")[1]), ["rules"])
    output, verdicts = plan("newer", "--all")
    equal(passed(verdicts), [name for name in PASS if name != "rules"])
    contains(output, "empty cache, no limit: processor seconds all ")
    contains(output, "not run: memory, all of it: needs a real GPU")
    contains(output, "not run: ranks, 4 GPUs: this machine has 2")
    equal(output.splitlines()[-1], f"{len(PASS)} passed, 0 failed, 12 skipped")
    equal(set(plan("newer", "--all")[1].values()), {"blocked"})


def test_plan_begins_no_case_that_may_be_cut_short(plan):
    stores.tool("minio")
    output, verdicts = plan("one", "--all", "--seconds", "500")
    equal(passed(verdicts), ["vllm-auto"])
    contains(output, "not run: label: no time was left")


@pytest.mark.parametrize(("option", "value"), [("--bin", "nothing"), ("--criu", "/"), ("--stand-in", "nothing"),
                                               ("--out", __file__), ("--seconds", "5")])
def test_wrong_option_is_refused_before_any_case(folder, option, value):
    build = program("src/programs/snapshotctl/snapshotctl").removesuffix("/snapshotctl")
    done = subprocess.run([sys.executable, "-B", SOURCE / "tests/gpu/run.py", "--bin", build, option, value],
                          cwd=folder, capture_output=True, text=True, timeout=60, check=False)
    equal(done.returncode, 2)
    contains(done.stderr, f"error: {option}")
    equal(list(folder.iterdir()), [])


def test_failed_case_fails_the_run(plan):
    output, verdicts = plan("one", "--criu", "/bin/false", "allocations", status=1)
    equal(verdicts, {"allocations": "failed"})
    equal(output.splitlines()[-1], "0 passed, 1 failed, 0 skipped")
