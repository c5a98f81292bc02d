# SPDX-License-Identifier: Apache-2.0
"""The parts of bench/engine for a large snapshot, and for many nodes."""
import concurrent.futures
import shlex
import shutil
import time
from typing import Any

from engine_machine import CHECKPOINT, PORT, Bench, Sample, await_engine, median
from process import timed
from usage import Usage

from harness import stores
from harness.link import Link

FACTOR = 10
FLEET, S3_REQUESTS = 200, 5500  # GET in a second, of one partition
CROWD = 4  # the nodes of the fleet that really run
MIRROR_SECONDS = 5  # it fetches its own copy in the background


def measure_size(bench: Bench, engines: int) -> dict[str, float]:
    """One tree with so many engines. They are idle, and have no hooks."""
    urls = {"directory": str(bench.folder / "directory"), "bucket": bench.server.store(via=bench.link).url}
    ports = range(PORT, PORT + engines)
    checkpoints: dict[str, list[Sample]] = {}
    bench.start("sh", "-c", "".join(f"{shlex.join(bench.command(port))} & " for port in ports) + "wait")
    for port in ports:
        await_engine("GET", "/health", port=port)
    for way, url in urls.items():
        with bench.measured(checkpoints, way):
            saved = bench.call("--store", url, "checkpoint", "llm", "--model", bench.model, "--leave-running")
    bench.stop()
    bench.restores.clear()
    for _ in range(bench.settings.rounds):
        for way, url in urls.items():
            bench.clear_cache()
            bench.restore(way, url)
    bench.clear_cache()
    with Usage(bench.settings.bin) as usage:  # it takes processor time, so this one is not timed
        bench.restore("watched", urls["bucket"])
    shutil.rmtree(urls["directory"])
    return {"snapshot, GB": saved["bytes"] / 1e9,
            **{f"checkpoint, {way}, seconds": median(checkpoints[way]) for way in urls},
            **{f"restore, {way}, seconds": median(bench.restores[way]) for way in urls},
            "restore, bucket, requests": median(bench.restores["bucket"], lambda sample: sample.requests),
            "restore, bucket, peak MiB": usage.peak / 2**20}


def compare_sizes(bench: Bench) -> None:
    small, large = measure_size(bench, 1), measure_size(bench, FACTOR)
    print(f"\n{'engines':34}{1:10}{FACTOR:10}{'ratio':>10}")
    for name, value in small.items():
        print(f"{name:34}{value:10.2f}{large[name]:10.2f}{large[name] / value:10.2f}")


def limit_requests(link: Any, rate: float) -> None:
    """As S3 does, the link answers 503 above this rate. What one second leaves is not saved up."""
    left, since = rate, time.monotonic()

    def admit(_request: object) -> str | None:
        nonlocal left, since
        with link.lock:
            now = time.monotonic()
            left, since = min(rate, left + (now - since) * rate), now
            if left < 1:
                return "slow-down"
            left -= 1
            return None

    link.restore()
    link.inject(admit)


def prefetch_at_once(bench: Bench, url: str, nodes: int, **variables: str) -> float:
    """Seconds of the slowest node. Each has an empty cache of its own."""
    def prefetch(node: int) -> float:
        cache = bench.folder / f"cache-{node}"
        seconds: float = timed([bench.settings.snapshotctl, "--store", url, "--cache", cache, "prefetch", "llm"],
                               bench.variables | variables)[0]
        shutil.rmtree(cache)
        return seconds

    with concurrent.futures.ThreadPoolExecutor(nodes) as pool:
        return max(pool.map(prefetch, range(nodes)))


def print_traffic(title: str, seconds: float, link: Any, nodes: int) -> None:
    requests = link.seen()
    refused = sum(one.fault == "slow-down" for one in requests)
    print(f"{title:52}{seconds:8.2f}{(len(requests) - refused) / nodes:10.0f}{refused / nodes:9.0f}"
          f"{sum(one.down for one in requests) / nodes / 1e6:7.0f}", flush=True)
    link.forget()


def simulate_fleet(bench: Bench) -> None:
    """Real nodes with real timers, each of which gets its share of what the fleet has."""
    store = bench.server.store(via=bench.link)
    direct = bench.server.store(store.name).url
    bench.start(*bench.command())
    bench.call("--store", direct, *CHECKPOINT)
    bench.stop()
    print(f"\n{'for each node':52}{'seconds':>8}{'requests':>10}{'refused':>9}{'MB':>7}")
    for title, rate in (("S3: a restore alone", S3_REQUESTS), (f"S3: a restore among {FLEET}", S3_REQUESTS / FLEET)):
        limit_requests(bench.link, rate)
        bench.clear_cache()
        bench.restore(title, store.url)
        print_traffic(title, median(bench.restores[title]), bench.link, 1)
    limit_requests(bench.link, S3_REQUESTS / FLEET * CROWD)
    seconds = prefetch_at_once(bench, store.url, CROWD)
    print_traffic(f"S3: the slowest of {CROWD} prefetches among {FLEET}", seconds, bench.link, CROWD)
    with stores.Registry(parent=bench.folder) as origin, Link(origin) as link:
        url = origin.url
        bench.call("copy", direct, url)
        for turns in ({"at once": CROWD}, {"first": 1, "afterwards": CROWD}):
            with stores.Registry(proxy_of=link, parent=bench.folder) as mirror:
                for turn, nodes in turns.items():
                    seconds = prefetch_at_once(bench, url, nodes, STASIS_STORE_MIRROR=mirror.origin)
                    time.sleep(MIRROR_SECONDS)
                    print_traffic(f"a registry's mirror: {nodes} {turn}", seconds, link, nodes)
