# SPDX-License-Identifier: Apache-2.0
"""The part of bench/engine for docs/reference/performance.md: the main ways to start vLLM, beside one cold start."""
import contextlib
import re
import sys
from typing import Any

from engine_flag import LOG, time_start, vllm_server
from engine_machine import CHECKPOINT, Bench, await_engine, median
from engine_rivals import ByHand, restore_each_way

REPORTED_TIME = re.compile(r"snapshotctl: (?:started cold|restored \S+) in (?:(\d+) min )?([\d.]+) s")


def reported_seconds(bench: Bench) -> float:
    """The time in the line that the flag has printed in its last start."""
    log = (bench.folder / LOG).read_text()
    if not (found := REPORTED_TIME.search(log)):
        sys.exit(f"snapshotctl has reported no time: {log}")
    return 60 * int(found[1] or 0) + float(found[2])


def compare_with_cold_start(bench: Bench) -> dict[str, Any]:
    urls = {"directory": str(bench.folder / "directory"), "bucket": bench.server.store(via=bench.link).url}
    seconds: dict[str, list[float]] = {}
    reported: dict[str, list[float]] = {}
    bench.start(*bench.command())  # also fills the compile caches
    await_engine("GET", "/health")
    for url in urls.values():
        bench.call("--store", url, *CHECKPOINT)
    bench.stop()
    for way in ["first", *["second"] * bench.settings.rounds]:
        seconds.setdefault(f"flag, {way}", []).append(time_start(bench, vllm_server(bench), way, is_cached=False))
        reported.setdefault(way, []).append(reported_seconds(bench))
    with contextlib.closing(ByHand(bench)) as by_hand:
        for _ in range(bench.settings.rounds):
            by_hand.start_cold()
        memory = by_hand.save({})
        for _ in range(bench.settings.rounds):
            restore_each_way(bench, by_hand, urls)
    seconds |= {way: [sample.seconds for sample in samples] for way, samples in bench.restores.items()}
    for way, times in seconds.items():
        print(f"{way:30}", *(f"{one:8.2f}" for one in times))
    return {"rate": bench.settings.rate, "memory": memory, "seconds": seconds, "reported": reported,
            "moved": {way: median(samples, lambda sample: sample.moved) for way, samples in bench.restores.items()}}
