#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Runs the GPU cases: real programs, a real driver, a real CRIU. Needs root and an NVIDIA GPU.

  run.py --bin BUILD --criu /usr/sbin/criu --out RESULTS [--all | CASE...]

Without CASE those run that are quick (BY_DEFAULT). Each case prints its checks as a table; one that fails does
not stop the others. RESULTS gets table.txt, results.json and logs.tar.gz. README.md has the rest.
"""

import argparse
import os
import pathlib
import shutil
import signal
import sys
import time
import traceback

import cases_auto
import cases_cuda
import cases_edges
import cases_engines
import cases_frameworks
import cases_memory
import cases_models
import cases_network
import cases_overhead
import cases_ranks
import cases_turns
from case import Case, Failure, OutOfTime, Processes, quick
from gpu_machine import Environment
from harness import SOURCE, Skip, environment
from table import Table

# case: function, seconds that it may take, GiB of memory to touch first
CASES = {
    "abi": (cases_cuda.case_abi, 30, 0),
    "counter": (cases_cuda.case_counter, 120, 0),
    "counter-snapshotctl": (cases_cuda.case_counter_snapshotctl, 120, 0),
    "full-gpu": (cases_cuda.case_full_gpu, 120, 0),
    "rules": (cases_cuda.case_rules, 300, 0),
    "suite": (cases_cuda.case_suite, 260, 0),
    "two-process": (cases_cuda.case_two_process, 120, 0),
    "other-gpu": (cases_cuda.case_other_gpu, 120, 0),
    "other-gpu-auto": (cases_cuda.case_other_gpu_auto, 120, 0),
    "memory": (cases_memory.case_memory, 240, 80),
    "memory-driver": (cases_memory.case_memory_driver, 240, 80),
    "large": (cases_memory.case_large, 120, 108),
    "host-memory": (cases_memory.case_host_memory, 240, 100),
    "disk": (cases_memory.case_disk, 120, 24),
    "threads": (cases_memory.case_threads, 200, 32),
    "again": (cases_memory.case_again, 560, 2),
    "memory-classic": (cases_memory.case_memory_classic, 200, 80),
    "llama": (cases_models.case_llama, 150, 48),
    "llama-driver": (cases_models.case_llama_driver, 150, 48),
    "llama-modes": (cases_models.case_llama_modes, 300, 48),
    "llama-classic": (cases_models.case_llama_classic, 180, 48),
    "turns": (cases_turns.case_turns, 400, 48),
    "turns-classic": (cases_turns.case_turns_classic, 120, 48),
    "overhead": (cases_overhead.case_overhead, 150, 8),
    "ranks": (cases_ranks.case_ranks, 500, 16),
    "frameworks": (cases_frameworks.case_frameworks, 240, 8),
    "programs": (cases_frameworks.case_programs, 300, 32),
    "allocations": (cases_edges.case_allocations, 120, 10),
    "crowded": (cases_edges.case_crowded, 120, 10),
    "vllm": (cases_engines.case_vllm, 560, 100),
    "vllm-default": (cases_engines.case_vllm_default, 560, 48),
    "vllm-engine": (cases_engines.case_vllm_engine, 560, 48),
    "vllm-auto": (cases_auto.case_vllm_auto, 560, 48),
    "vllm-parallel": (cases_engines.case_vllm_parallel, 1200, 100),
    "sglang-default": (cases_engines.case_sglang_default, 560, 48),
    "sglang-engine": (cases_engines.case_sglang_engine, 560, 48),
    "label": (cases_engines.case_label, 560, 48),
    "network": (cases_network.case_network, 900, 100),
}
BY_DEFAULT = ["abi", "counter", "counter-snapshotctl", "full-gpu", "two-process", "other-gpu", "other-gpu-auto",
              "memory", "memory-driver", "again", "memory-classic", "llama", "llama-classic", "turns",
              "turns-classic", "frameworks"]
# For --all, the most important first: what has to be seen on a real GPU before a release.
PLAN = {
    "the main job": ["vllm-auto", "label"],
    "correct": ["counter-snapshotctl", "two-process", "frameworks", "memory", "llama", "vllm"],
    "across a network": ["network"],
    "engines as people run them": ["vllm-default", "vllm-engine", "sglang-default", "sglang-engine", "crowded"],
    "other programs": ["abi", "rules", "programs", "allocations", "overhead"],
    "speed beside the way by hand": ["memory-driver", "memory-classic", "llama-classic"],
    "several GPUs": ["ranks", "vllm-parallel"],
}
# The others need nvcc or PyTorch.
WITH_STAND_IN = {"rules", "ranks", "allocations", "crowded", "vllm", "vllm-default", "vllm-engine", "vllm-auto",
                 "vllm-parallel", "sglang-default", "sglang-engine", "label", "network"}
BACKSTOP_SECONDS = 20  # after a case's own limit
LEAST_SECONDS = 20  # no case begins with less


def check_paths(parser, options):
    """Before any case, because --all does not repeat one that a wrong path has made fail."""
    if not any(path.is_file() for path in options.bin.rglob("snapshotctl")):
        parser.error(f"--bin: {options.bin} is no folder with a snapshotctl; name a build or an unpacked kit")
    if options.criu and not (os.path.isfile(options.criu) and os.access(options.criu, os.X_OK)):
        parser.error(f"--criu: {options.criu} is no program; a kit has it as criu/criu")
    if options.stand_in and not (options.stand_in / "tests/lib/fake-cuda/libcuda.so.1").exists():
        parser.error(f"--stand-in: {options.stand_in} has no stand-in driver; name a build with tests")
    if options.out.exists() and not options.out.is_dir():
        parser.error(f"--out: {options.out} is no folder")


def options_from_command_line():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    add = parser.add_argument
    add("cases", nargs="*", metavar="CASE", help=f"of: {', '.join(CASES)}")
    add("--all", action="store_true",
        help="the whole plan in its order, without cases that --out already has for this commit")
    add("--stand-in", type=pathlib.Path, metavar="BUILD",
        help="without a GPU: the stand-in driver and engines of a build with tests")
    add("--bin", default=os.environ.get("STASIS_BIN", "build"), type=pathlib.Path,
        help="folder with (or above) snapshotctl and cuda-checkpoint; $STASIS_BIN")
    add("--criu", default=os.environ.get("STASIS_CRIU") or shutil.which("criu"),
        help="CRIU for the classic way; snapshotctl is given it as $STASIS_CRIU")
    add("--out", default="gpu-results", type=pathlib.Path, help="for table, results and logs")
    add("--seconds", type=int, help="no case goes on after this long; default: 540, and no limit with --all")
    add("--work", type=pathlib.Path,
        help="folder for snapshots and images, best in memory; default: a tmpfs of our own")
    add("--work-gib", default=110, type=int, help="the size of that tmpfs")
    add("--disk", default="/var/tmp", type=pathlib.Path,
        help="folder on a disk, for the cases disk and host-memory")
    add("--scratch", type=pathlib.Path, help="folder for caches and programs, kept if given")
    add("--programs", type=pathlib.Path, help="folder with counter, pattern, … already built")
    add("--touch-gib", type=int, help="memory to touch before timing (0: none)")
    add("--python", default=sys.executable, help="Python with torch and transformers")
    add("--rounds", default=50, type=int, help="of the cases again and turns")
    add("--memory-gib", default=32, type=int, help="device memory of the case memory")
    add("--llama-size", default="8b", help="8b or tiny")
    add("--llama-device", default="cuda")
    add("--kit", type=pathlib.Path, default=os.environ.get("STASIS_KIT"),
        help="folder with vllm.1 … vllm.N, pieces of a tar.xz whose one folder, site, holds vLLM "
             "and what it needs; $STASIS_KIT")
    add("--vllm-site", type=pathlib.Path, help="the same, already unpacked")
    add("--sglang-site", type=pathlib.Path, help="folder with SGLang, of `pip install --target`")
    add("--cluster-kit", type=pathlib.Path, help="folder of make-cluster-kit, for the case label")
    add("--vllm-share", default=0.3, type=float, help="of the GPU's memory that vLLM reserves")
    add("--vllm-option", action="append", default=[], help="one more word for vllm serve")
    add("--with-classic", action="store_true", help="vllm by hand as well")
    options = parser.parse_args()
    for name in options.cases:
        if name not in CASES:
            parser.error(f"no case {name}; there are {', '.join(CASES)}")
    if options.all and options.cases:
        parser.error("--all takes no CASE")
    if options.seconds is None:
        options.seconds = sum(seconds for _, seconds, _ in CASES.values()) if options.all else 540
    if options.seconds <= LEAST_SECONDS:
        parser.error(f"--seconds has to be more than {LEAST_SECONDS}")
    check_paths(parser, options)
    options.cases = [name for step in PLAN.values() for name in step] if options.all else options.cases or BY_DEFAULT
    return options


def out_of_time(*_):
    raise OutOfTime("the case ran into the backstop")


def exit_on_signal(*_):
    raise SystemExit("told to end")


def run_case(name, env, end):
    function, seconds, gib = CASES[name]
    table, start = env.table, time.monotonic()
    folder, logs = env.work / f"case-{name}", env.scratch / "logs" / name
    case = Case(name, table, env.processes, folder, logs, min(start + seconds, end))
    signal.alarm(int(case.limit - start) + BACKSTOP_SECONDS)
    try:
        if env.stand_in and name not in WITH_STAND_IN:
            raise Skip("needs a real GPU")
        env.touch(gib)
        function(case, env)
    except Skip as missing:
        case.blocked("all of it", missing)
    except Exception as error:  # pylint: disable=broad-except
        table.row("FAIL", name, "ended early", " ".join(str(error).split()) or repr(error))
        (logs / "traceback").write_text(traceback.format_exc())
    finally:
        signal.alarm(0)
        env.processes.end_all()
        keep_roots(case, env)
        shutil.rmtree(folder, ignore_errors=True)
        table.keep_logs(env.scratch / "logs")
    table.add_verdict(name, time.monotonic() - start)


def run_cases(env, end):
    """With --all, a case that might be cut short is left to the next run, unless it is the first that runs."""
    options, table, has_run = env.options, env.table, False
    for name in options.cases:
        if options.all and table.verdict(name) in ("passed", "failed"):
            continue
        if end - time.monotonic() < (CASES[name][1] if options.all and has_run else LEAST_SECONDS):
            table.line(f"no time is left for {name}")
            return
        run_case(name, env, end)
        has_run = has_run or table.verdict(name) != "blocked"


def keep_roots(case, env):
    """Logs that the product wrote beside its snapshots; then the snapshots go."""
    for root in sorted(env.work.iterdir()):
        if root.name.startswith("case-"):
            continue
        for path in root.rglob("*"):
            if path.is_file() and path.stat().st_size < 2 << 20 and \
                    (path.suffix in (".log", ".json") or "log" in path.name):
                target = case.logs / root.name / path.relative_to(root)
                target.parent.mkdir(parents=True, exist_ok=True)
                shutil.copyfile(path, target)
        shutil.rmtree(root, ignore_errors=True)


def find_commit(options):
    """A kit has that of its build."""
    if (options.bin / "commit").is_file():
        return (options.bin / "commit").read_text().strip()
    try:
        return quick(["git", "-C", SOURCE, "describe", "--always", "--dirty", "--abbrev=8", "--exclude", "*"]).strip()
    except (OSError, Failure):
        return "unknown"


def describe_gpus():
    query = ["nvidia-smi", "--query-gpu=name,driver_version,memory.total", "--format=csv,noheader"]
    try:
        return "; ".join(quick(query).strip().splitlines())
    except (OSError, Failure) as error:
        sys.exit(f"run.py: no GPU can be seen ({error}); --stand-in runs some cases without one")


def summary(table, options):
    """Names all that has not run. With --all it counts earlier runs, too."""
    ran = {row["case"] for row in table.rows}
    verdicts = {name: table.verdict(name) if options.all or name in ran else "not run" for name in options.cases}
    for step, names in PLAN.items() if options.all else ():
        table.line(f"{step}: {', '.join(f'{name} {verdicts[name]}' for name in names)}")
    for name, verdict in verdicts.items():
        if verdict == "not run":
            table.line(f"not run: {name}: no time was left")
            continue
        for row in table.last_run(name):
            if row["kind"] == "blocked":
                table.line(f"not run: {name}, {row['label']}: {row['detail']}")
    passed, failed = (list(verdicts.values()).count(word) for word in ("passed", "failed"))
    table.line(f"{passed} passed, {failed} failed, {len(verdicts) - passed - failed} skipped")
    return 1 if failed else 0


def main():
    options = options_from_command_line()
    end = time.monotonic() + options.seconds
    environment.isolate()
    options.out.mkdir(parents=True, exist_ok=True)
    processes = Processes()
    signal.signal(signal.SIGALRM, out_of_time)
    signal.signal(signal.SIGTERM, exit_on_signal)
    env = Environment(options, processes)
    try:
        env.table = table = Table(options.out.resolve(), find_commit(options), describe_gpus())
        table.line(f"commit {table.commit}, GPUs: {table.machine}")
        table.line(f"kernel {os.uname().release}, {os.cpu_count()} cores, CRIU {env.criu}")
        env.start_builds()
        if any(name.startswith(("llama", "overhead", "turns")) for name in options.cases):
            env.start_warming()
        run_cases(env, end)
    finally:
        processes.end_all()
        env.close()
    return summary(table, options)


if __name__ == "__main__":
    try:
        sys.exit(main())
    except Failure as failure:
        sys.exit(f"run.py: {failure}")
    except KeyboardInterrupt:
        sys.exit("run.py: interrupted; the results so far are kept")
