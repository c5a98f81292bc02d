#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Containers are captured and restored into others, for real. What it prints is TAP.

A case starts containers of a bed (see README.md), captures some and restores them; afterwards
nothing may be left of that but what was asked for (lab.Case.leftovers).
"""
import argparse
import concurrent.futures
import contextlib
import fnmatch
import os
import pathlib
import subprocess
import sys

sys.dont_write_bytecode = True
TESTS = pathlib.Path(__file__).resolve().parents[1]
sys.path += [str(TESTS / "root"), str(TESTS)]
import bed  # noqa: E402
import cases_advisories  # noqa: E402
import cases_authority  # noqa: E402
import cases_everyday  # noqa: E402
import cases_files  # noqa: E402
import cases_groups  # noqa: E402
import cases_inside  # noqa: E402
import cases_matrix  # noqa: E402
import cases_neighbours  # noqa: E402
import cases_node  # noqa: E402
import cases_rehearsal  # noqa: E402
import cases_servers  # noqa: E402
import cases_shapes  # noqa: E402
import cases_target  # noqa: E402
import cases_undo  # noqa: E402
import lab  # noqa: E402
import machine  # noqa: E402
from harness import Failure, Report, check, equal, tiers, wait_until  # noqa: E402

# What `make test` runs: the advisories, what a target has no right to, and a sample of each other file.
SAMPLE = [
    "crafted: *", "more than the target: *", "another seccomp filter *", "a target with few rights",
    "server: on another node*", "distroless: tcp-loopback", "distroless: posix-shm", "a user that is not root",
    "user namespace, containerd 2.1 crun", "a volume that the target lacks", "containerd 2.1 crun, there and *",
    "everyday: the worker of a hardened server", "everyday: refused: a file in /dev",
    "everyday: copies draw their own numbers", "files: of an emptyDir",
    "files: weights on another volume", "group: *", "inside: programs of the container",
    "neighbours: two engines in a pod", "node: the tmpfs of NVIDIA's toolkit", "node: files of hooks, containerd",
    "node: another driver build", "rehearsed: tcp-listener", "target: too little memory",
    "undo: failures in a container of a user", "files: private ones *", "lower resource limits are named",
]


def run_case(work, name, function, arguments):
    case = lab.Case(work, name)
    try:
        function(case, *arguments)
        # A helper ends a moment after the command that started it.
        with contextlib.suppress(Failure):
            wait_until(lambda: not case.leftovers(), "nothing left behind", 60)
        left = case.leftovers()
        check(not left, "expected nothing left behind, seen\n" + "\n".join(left))
    finally:
        case.delete_all()


def all_cases(settings):
    listing = subprocess.run([settings.workload, "--list"], capture_output=True, text=True,
                             check=True, timeout=30).stdout
    kinds = {line.split("\t")[0]: line.split("\t")[1] for line in listing.splitlines()}
    cases = [*cases_servers.cases(), *cases_shapes.cases(kinds), *cases_matrix.cases(),
             *cases_everyday.cases(),
             *cases_advisories.cases(), *cases_authority.cases(), *cases_files.cases(),
             *cases_groups.cases(), *cases_inside.cases(), *cases_neighbours.cases(),
             *cases_node.cases(), *cases_rehearsal.cases(), *cases_target.cases(),
             *cases_undo.cases()]
    names = tiers.choose([case[0] for case in cases], SAMPLE, settings.tier)
    return [case for case in cases
            if case[0] in names and any(fnmatch.fnmatch(case[0], pattern) for pattern in settings.only or ["*"])]


def run_all(here, settings, cases):
    report = Report(len(cases) + 1)
    work = lab.Lab(here, settings)
    try:
        with concurrent.futures.ThreadPoolExecutor(settings.jobs) as pool:
            for done in [pool.submit(report.run, name, run_case, work, name, function, arguments)
                         for name, function, *arguments in cases]:
                done.result()
    finally:
        work.close()
    return report


def expect_nothing_left(directory):
    equal(machine.leftovers(directory), [])


def parse_arguments():
    build = pathlib.Path(__file__).resolve().parents[2] / "build"
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--snapshotctl", default=str(build / "src/programs/snapshotctl/snapshotctl"))
    parser.add_argument("--workload", default=str(build / "tests/root/workloads/workload-static"))
    parser.add_argument("--only", action="append", metavar="PATTERN", help="names of cases")
    parser.add_argument("--tier", **tiers.OPTION)
    parser.add_argument("--list", action="store_true", help="print the names of the cases")
    parser.add_argument("--jobs", type=int, default=3, help="cases at the same time")
    settings = parser.parse_args()
    settings.snapshotctl = os.path.abspath(settings.snapshotctl)
    settings.workload = os.path.abspath(settings.workload)
    return settings


def main():
    settings = parse_arguments()
    cases = all_cases(settings)
    if settings.list:
        print("\n".join(case[0] for case in cases))
        return 0
    try:
        with bed.Bed(settings.workload) as here:
            directory = here.directory
            report = run_all(here, settings, cases)
    except bed.Unavailable as reason:
        print(f"1..0 # SKIP {reason}")
        return 0
    report.run("nothing is left on the machine", expect_nothing_left, directory)
    return report.end()


if __name__ == "__main__":
    sys.exit(main())
