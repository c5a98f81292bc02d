# SPDX-License-Identifier: Apache-2.0
"""The parts of bench/engine for `run --auto`: what its first start costs, and what the second one gains."""
import dataclasses
import json
import os
import pathlib
import shutil
import statistics
import subprocess
import sys
import time

from engine_machine import PORT, QUESTION, START_SECONDS, Bench, await_engine

from harness import stores

WAYS = {"plain": "", "first": ", and saved ", "second": "snapshotctl: restored "}
LOG = "errors"


@dataclasses.dataclass
class Server:
    command: list[str]
    options: list[str]  # of `run --auto`
    route: str
    member: str  # the part of its answers that has to be the same


def vllm_server(bench: Bench) -> Server:
    return Server(bench.command(), [], "/v1/completions", "choices")


def time_start(bench: Bench, server: Server, way: str, is_cached: bool) -> float:
    """The seconds to the first answer. The start ends only when its snapshot is complete. Its standard error stays in
    the file LOG of the bench's folder."""
    flag = [] if way == "plain" else [bench.settings.snapshotctl, "run", "--auto", *server.options, "--"]
    log = bench.folder / LOG
    if way == "first":
        shutil.rmtree(bench.folder / "root", ignore_errors=True)
    os.sync()
    if not is_cached:
        pathlib.Path("/proc/sys/vm/drop_caches").write_text("3")
    begin = time.monotonic()
    with log.open("w") as errors, subprocess.Popen([*flag, *server.command], env=bench.variables,
                                                   stdout=subprocess.DEVNULL, stderr=errors) as process:
        try:
            bench.answers.add(json.dumps(await_engine("POST", server.route, QUESTION)[server.member]))
            seconds = time.monotonic() - begin
        finally:
            process.terminate()
            process.wait(START_SECONDS)
    if WAYS[way] not in log.read_text():
        sys.exit(f"the {way} start has taken another way: {log.read_text()}")
    if bench.settings.verbose:
        print(f"{way}: {seconds:.2f} s", file=sys.stderr)
    return seconds


def compare_starts(bench: Bench, server: Server) -> None:
    time_start(bench, server, "plain", is_cached=True)  # fills the compile caches
    print(f"{'page cache':12}{'start':8}{'seconds':>8}{'from':>7}{'to':>7}{'ratio to plain':>16}")
    for is_cached in (True, False):
        samples: dict[str, list[float]] = {way: [] for way in WAYS}
        for _ in range(bench.settings.rounds):
            for way in WAYS:
                samples[way].append(time_start(bench, server, way, is_cached))
        for way, times in samples.items():
            seconds = statistics.median(times)
            print(f"{'warm' if is_cached else 'empty':12}{way:8}{seconds:8.2f}{min(times):7.2f}{max(times):7.2f}"
                  f"{seconds / statistics.median(samples['plain']):16.3f}", flush=True)


def compare_starts_of_vllm(bench: Bench) -> None:
    compare_starts(bench, vllm_server(bench))


def compare_starts_of_fastapi(bench: Bench) -> None:
    script = pathlib.Path(__file__).resolve().parents[1] / "tests/engines/fastapi_app.py"
    command = ["python3.13", "-I", str(script), str(stores.runtime("embedder")), str(PORT)]
    compare_starts(bench, Server(command, ["--ready", f"http://localhost:{PORT}"], "/embed", "embedding"))
