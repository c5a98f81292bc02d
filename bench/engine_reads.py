# SPDX-License-Identifier: Apache-2.0
"""The part of bench/engine for the files that an engine reads: what recording and comparing them costs."""
import contextlib
import json
import os
import pathlib
import re
import signal
import statistics
import sys
import time
from collections.abc import Iterator

from engine_machine import CHECKPOINT, QUESTION, Bench, await_engine

from harness import run, wait_until
from harness.processes import processor_seconds

WAYS = ("with", "without")

# Starts vary by more than recording costs. So this does only what the recorder sees of one: each of the engine's two
# processes reads its files.
READER = """
import json, signal, sys, time
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
paths = [file["path"] for file in json.load(open(sys.argv[1]))["files"]]
print("ready", flush=True)
signal.sigwait([signal.SIGUSR1])
begin = time.monotonic()
for path in paths * 2:
    with open(path, "rb") as file:
        file.read()
print(time.monotonic() - begin, "seconds", flush=True)
time.sleep(600)
"""


def find_recorder(bench: Bench) -> int:
    """A recorder is a fork of snapshotctl, and has its variables."""
    for process in pathlib.Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if ((process / "comm").read_text() == "stasis-recorder\n" and
                    bytes(bench.folder) in (process / "environ").read_bytes()):
                return int(process.name)
    raise SystemExit("the workload has no recorder")


def start_engine(bench: Bench, way: str) -> tuple[float, float]:
    """Returns the seconds to the answer, and the processor seconds of the recorder."""
    begin = time.monotonic()
    bench.start(*bench.command())
    recorder = find_recorder(bench)
    if way == "without":
        os.kill(recorder, signal.SIGKILL)
    bench.answers.add(json.dumps(await_engine("POST", "/v1/completions", QUESTION)["choices"]))
    return time.monotonic() - begin, processor_seconds(recorder) if way == "with" else 0


def time_reader(bench: Bench, way: str, listing: pathlib.Path) -> float:
    started = bench.call("run", "--detach", "--name", "llm", "--", sys.executable, "-c", READER, listing)
    bench.runs, log = True, pathlib.Path(started["log"])
    if way == "without":
        os.kill(find_recorder(bench), signal.SIGKILL)
    wait_until(lambda: "ready" in log.read_text(), "the reader")
    os.kill(started["pid"], signal.SIGUSR1)
    seconds = float(wait_until(lambda: re.search(r"(\S+) seconds", log.read_text()), "its time", poll=0.5)[1])
    bench.stop()
    return seconds


def time_restore(bench: Bench, way: str, is_cold: bool) -> float:
    if is_cold:
        os.sync()
        pathlib.Path("/proc/sys/vm/drop_caches").write_text("3")
    begin = time.monotonic()
    bench.call("--store", bench.folder / way, "restore", "llm", "--detach")
    seconds, bench.runs = time.monotonic() - begin, True
    bench.stop()
    return seconds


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


def print_pair(title: str, samples: dict[str, list[float]]) -> None:
    present, absent = (statistics.median(samples[way]) for way in WAYS)
    spread = max(max(values) - min(values) for values in samples.values())
    print(f"{title:48}{present:8.3f}{absent:9.3f}{present - absent:+8.3f}{present / absent:7.3f}{spread:8.3f}")


def measure_reads(bench: Bench) -> None:
    rounds = range(bench.settings.rounds)
    starts: dict[str, list[float]] = {way: [] for way in WAYS}
    recording = []
    start_engine(bench, "without")  # fills the page cache and the compile caches
    bench.stop()
    for number in rounds:
        for way in WAYS[::-1] if number % 2 else WAYS:
            seconds, used = start_engine(bench, way)
            starts[way].append(seconds)
            recording += [used] * (way == "with")
            if number == 0:
                bench.call("--store", bench.folder / way, *CHECKPOINT)
            bench.stop()
    print(f"\n{'seconds, with and without the record':48}{'with':>8}{'without':>9}{'more':>8}{'ratio':>7}{'spread':>8}")
    print_pair("start to the answer", starts)
    listing = next((bench.folder / "with").glob("**/read-files.json"))
    readers: dict[str, list[float]] = {way: [] for way in WAYS}
    for way in WAYS * 3 * len(rounds):
        readers[way].append(time_reader(bench, way, listing))
    print_pair("only reading its files twice", readers)
    for machine, files in ("the same machine", contextlib.nullcontext()), ("another machine", other_inodes(bench)):
        with files:
            for is_cold in False, True:
                restores: dict[str, list[float]] = {way: [] for way in WAYS}
                for way in WAYS * (1 + 2 * len(rounds)):
                    restores[way].append(time_restore(bench, way, is_cold))
                print_pair(f"restore, {machine}, {'cold' if is_cold else 'warm'} page cache",
                           {way: seconds[1:] for way, seconds in restores.items()})
    listed = json.loads(listing.read_text())["files"]
    print(f"{len(listed)} files with {sum(file['bytes'] for file in listed) / 1e6:.0f} MB; "
          f"the recorder took {statistics.median(recording):.2f} processor seconds")
