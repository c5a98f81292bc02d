#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Makes the kit for a GPU machine, and runs tests/gpu/cluster.py from it with the stand-in driver. TAP."""
import argparse
import json
import os
import pathlib
import sys
import tempfile

sys.dont_write_bytecode = True
import product  # noqa: E402  (before all that it makes to be found)
import machine  # noqa: E402
from harness import equal, expect  # noqa: E402
from report import Report  # noqa: E402

GPU = product.SOURCE / "tests/gpu"


def run_story(folder: pathlib.Path, build: pathlib.Path, *options: str) -> dict[str, float]:
    """Returns its times."""
    with tempfile.TemporaryDirectory(dir=folder) as out:
        done = machine.run(sys.executable, GPU / "cluster.py", "--kit", folder / "kit", "--stand-in", build, "--out",
                           out, "--seconds", "900", *options, check=False, timeout=1000)
        equal(done.returncode, 0, f"the exit status after {done.stdout[-20000:]}{done.stderr[-2000:]}")
        return json.loads(pathlib.Path(out, "cluster.json").read_text())["times"]


def test_label(folder: pathlib.Path, build: pathlib.Path) -> None:
    """A Deployment with the label is saved once and restored from a bucket"""
    expect("new pod, from the cache: pod created to answer" in run_story(folder, build, "--label"), "a copy's time")


def test_job(folder: pathlib.Path, build: pathlib.Path, model: str) -> None:
    """A Job is saved and restored into two pods, and the same is done by hand"""
    expect("by hand: restore to tokens" in run_story(folder, build, "--model", model), "the last time")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("build", type=pathlib.Path, help="a build directory with tests")
    parser.add_argument("tests", nargs="*", help="words in their names")
    arguments = parser.parse_args()
    report = Report(arguments.tests)
    with tempfile.TemporaryDirectory(prefix="stasis-kit.", dir="/var/tmp") as name:
        folder = pathlib.Path(name)
        # For Go's modules. Tests themselves get no proxy.
        environment = {**os.environ, "https_proxy": os.environ.get("STASIS_FETCH_PROXY", "")}
        machine.run(GPU / "make-cluster-kit", folder / "kit", env=environment, timeout=3000)
        report.run(test_label, folder, arguments.build)
        for model in ("llama", "vllm"):
            report.run(test_job, folder, arguments.build, model, variant=model)
    return report.end()


if __name__ == "__main__":
    sys.exit(main())
