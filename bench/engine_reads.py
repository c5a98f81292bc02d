# SPDX-License-Identifier: Apache-2.0
"""The part of bench/engine for the record of what a start depends on: what making and comparing it costs."""
import contextlib
import json
import os
import pathlib
import re
import resource
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from typing import Any

from engine_machine import PORT, QUESTION, START_SECONDS, Bench, await_engine

from harness import read, run, tree, wait_until
from harness.processes import processor_seconds
from root.fault_tools import hash_128, rewrite_manifest

WAYS = ("with", "without")
RECORD = "read-files.json"
LISTENS = "Application startup complete"
Times = tuple[float, float]  # seconds, and processor seconds

# Starts vary by more than recording costs. So this does only what the recorder sees of one: each of the engine's two
# processes looks for the paths of the record, and reads or lists those that exist.
READER = """
import os, sys, time
paths = open(sys.argv[1]).read().splitlines()
begin = time.monotonic()
for path in paths * 2:
    if os.path.isdir(path):
        os.listdir(path)
    elif os.path.isfile(path):
        with open(path, "rb") as file:
            file.read(4096)
print("read in", time.monotonic() - begin, "seconds", flush=True)
time.sleep(600)
"""


def time_start(bench: Bench, way: str, command: list[str], pattern: str, recorder: list[float]) -> Times:
    """Until the command prints the pattern, or the seconds in its group. `recorder` gets the recorder's share."""
    log, root, profile = bench.folder / "output", bench.folder / "unsaved", bench.folder / "profile"
    profile.write_text(json.dumps({"port": PORT, "ready": [{"http": {"path": "/never"}}]}))
    options = [] if command == bench.command() else ["--profile", str(profile)]
    flag = [bench.settings.snapshotctl, "--root", root, "run", "--auto", *options, "--"] if way == "with" else []
    others, begin = set(tree(os.getpid())), time.monotonic()
    with log.open("w") as output, subprocess.Popen([*flag, *command], env=bench.variables, stdout=output,
                                                   stderr=output) as process:
        try:
            found = wait_until(lambda: re.search(pattern, read(log)), pattern, START_SECONDS, poll=0.05)
            seconds = float(found[1]) if found.groups() else time.monotonic() - begin
            used = {pid: processor_seconds(pid) for pid in set(tree(os.getpid())) - others}
            recorders = [used[pid] for pid in used if read(f"/proc/{pid}/comm") == "stasis-recorder\n"]
            if flag and (not recorders or "snapshotctl: " in read(log)):
                sys.exit(f"the start was not recorded: {read(log)}")
        finally:
            process.terminate()
    recorder += recorders
    shutil.rmtree(root, ignore_errors=True)
    return seconds, sum(used.values())


def start_with_flag(bench: Bench, way: str, expected: str) -> Times:
    """The processor seconds are those of snapshotctl and the helpers that it waits for."""
    before, begin = resource.getrusage(resource.RUSAGE_CHILDREN), time.monotonic()
    done = run(bench.settings.snapshotctl, "--store", bench.folder / way, "run", "--auto", "--detach", "--name", "llm",
               "--", *bench.command(), env=bench.variables, timeout=START_SECONDS)
    seconds, after, bench.runs = time.monotonic() - begin, resource.getrusage(resource.RUSAGE_CHILDREN), True
    if expected not in done.stderr:
        sys.exit(f"the start has taken another way: {done.stderr}")
    bench.answers.add(json.dumps(await_engine("POST", "/v1/completions", QUESTION)["choices"]))
    bench.stop()
    return seconds, after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def time_restore(bench: Bench, way: str, is_cold: bool) -> Times:
    if is_cold:
        os.sync()
        pathlib.Path("/proc/sys/vm/drop_caches").write_text("3")
    return start_with_flag(bench, way, "snapshotctl: restored ")


def copy_with_empty_record(bench: Bench) -> Any:
    """The flag saves nothing without a record, so the other store gets the same snapshot with an empty one.
    Returns the complete record."""
    run("cp", "--archive", bench.folder / "with", bench.folder / "without")
    path, = (bench.folder / "without").glob(f"*/versions/*/{RECORD}")
    record = json.loads(path.read_text())
    data = json.dumps({**record, "files": [], "paths": []}).encode()
    path.write_bytes(data)

    def change(manifest: dict[str, Any]) -> None:
        file, = (file for file in manifest["files"] if file["path"] == RECORD)
        manifest["bytes"] += len(data) - file["bytes"]
        file.update(bytes=len(data), sum=hash_128(bytes.fromhex(hash_128(data))))

    rewrite_manifest(path.parent, change)
    return record


@contextlib.contextmanager
def other_inodes(bench: Bench) -> Iterator[None]:
    """The engine's files are the same, but their times show that no more than on another machine."""
    folder, empty = bench.model.parent, bench.folder / "empty"
    empty.mkdir(exist_ok=True)
    run("mount", "-t", "overlay", "-o", f"lowerdir={empty}:{folder}", "none", folder)
    try:
        yield
    finally:
        run("umount", "--lazy", folder)


def compare_pairs(title: str, count: int, measure: Callable[[str], Times]) -> None:
    """The order alternates. Prints medians, and the quartiles of the differences within the pairs."""
    pairs = [{way: measure(way) for way in (WAYS[::-1] if number % 2 else WAYS)} for number in range(count)]
    for index, unit in enumerate(("s", "processor s")):
        present, absent = (statistics.median(pair[way][index] for pair in pairs) for way in WAYS)
        low, more, high = statistics.quantiles([pair["with"][index] - pair["without"][index] for pair in pairs],
                                               method="inclusive")
        print(f"{title:44}{unit:12}{count:6}{present:8.3f}{absent:9.3f}{more:+8.3f}{low:+8.3f}{high:+8.3f}", flush=True)


def measure_comparing(bench: Bench) -> None:
    rounds = bench.settings.rounds
    for machine, files in ("the same machine", contextlib.nullcontext()), ("other inodes", other_inodes(bench)):
        with files:
            for way in WAYS:
                time_restore(bench, way, is_cold=False)
            compare_pairs(f"restore, {machine}", 4 * rounds, lambda way: time_restore(bench, way, is_cold=False))
            compare_pairs(f"restore, {machine}, empty page cache", 2 * rounds,
                          lambda way: time_restore(bench, way, is_cold=True))


def measure_recording(bench: Bench, record: Any) -> None:
    rounds, paths = bench.settings.rounds, bench.folder / "paths"
    paths.write_text("\n".join(entry["path"] for entry in record["files"] + record["paths"]))
    reader = [sys.executable, "-c", READER, str(paths)]
    time_start(bench, "without", bench.command(), LISTENS, [])  # fills the page cache again
    compare_pairs("only the paths of the record, twice", 4 * rounds,
                  lambda way: time_start(bench, way, reader, r"read in (\S+) seconds", []))
    recorder: list[float] = []
    compare_pairs("start until it listens", max(rounds, 2),
                  lambda way: time_start(bench, way, bench.command(), LISTENS, recorder))
    print(f"The recorder has taken {statistics.median(recorder):.2f} processor seconds of a start")


def measure_reads(bench: Bench) -> None:
    start_with_flag(bench, "with", ", and saved ")  # also fills the page cache and the compile caches
    record = copy_with_empty_record(bench)
    size = sum(file["bytes"] for file in record["files"])
    print(f"The record has {len(record['files'])} files with {size / 1e6:.0f} MB, and {len(record['paths'])} paths")
    print(f"\n{'with and without the record':56}{'pairs':>6}{'with':>8}{'without':>9}{'more':>8}{'quartiles':>16}")
    measure_comparing(bench)
    measure_recording(bench, record)
