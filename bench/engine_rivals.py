# SPDX-License-Identifier: Apache-2.0
"""The part of bench/engine that compares Stasis with a cold start and with the way by hand."""
import contextlib
import json
import os
import pathlib
import shlex
import shutil
import signal
import subprocess

from engine_machine import CHECKPOINT, SHARED_MEMORY, Bench, Sample, await_engine, median, print_table
from process import timed, wait_gone

from harness import stores
from harness.programs import SOURCE

CRIU_OPTIONS = ("--tcp-established", "--file-locks", "--link-remap", "-v2")
S5CMD_OPTIONS = "--concurrency 32 --part-size 8"
COLD = "cold start"
# Each is the time of the best of some ways, divided by that of the best of others.
GOALS = (
    ("directory, times as fast as the cold start", (COLD,), ("Stasis, directory",), ">= 50"),
    ("directory, times as fast as by hand", ("by hand, directory",), ("Stasis, directory",), ">= 2"),
    ("packs, times as long as a directory", ("Stasis, packs",), ("Stasis, directory",), "<= 1.5"),
    ("cache, times as long as a directory", ("Stasis, cache",), ("Stasis, directory",), "<= 1.5"),
    ("bucket, times as fast as by hand", ("by hand, s5cmd", "by hand, s5cmd and zstd"), ("Stasis, bucket",), ">= 3"))


class ByHand:
    """What a user would do with a shell."""

    def __init__(self, bench: Bench) -> None:
        self.bench, self.pid = bench, 0
        self.images, self.fetched, self.log = (bench.folder / name for name in ("images", "fetched", "vllm.log"))
        self.s5cmd = f"{stores.tool('s5cmd')} --endpoint-url {bench.link.origin}"
        self.bucket = f"s3://{stores.BUCKET}/by-hand"
        self.log_bytes = 0
        self.remapped: dict[pathlib.Path, bytes] = {}  # deleted semaphores; each restore removes CRIU's names
        # CRIU can't save a ring of io_uring. `snapshotctl run` prevents one by itself.
        self.wrapper = bench.folder / "without-io-uring"
        timed(["cc", "-o", self.wrapper, SOURCE / "tests/gpu/without-io-uring.c"])

    def shell(self, line: str) -> None:
        timed(["bash", "-o", "pipefail", "-c", line], self.bench.variables)

    def start_cold(self) -> None:
        profile = json.loads((SOURCE / "src/host/engine/profiles/vllm.json").read_text())
        self.close()
        with self.log.open("wb") as log, self.bench.until_answer(COLD):
            self.pid = subprocess.Popen([self.wrapper, *self.bench.command()], stdin=subprocess.DEVNULL, stdout=log,
                                        stderr=log, env=self.bench.variables | profile["variables"],
                                        start_new_session=True).pid

    def close(self) -> None:
        if self.pid:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.pid, signal.SIGKILL)
            wait_gone(self.pid)

    def save(self, checkpoints: dict[str, list[Sample]]) -> int:
        """Returns the bytes of the images."""
        bench, images = self.bench, shlex.quote(str(self.images))
        self.images.mkdir()
        with bench.measured(checkpoints, "by hand, directory"):
            await_engine("POST", "/checkpoint/prepare?mode=wait")
            await_engine("GET", "/checkpoint/status")
            timed([bench.settings.criu, "dump", "-t", self.pid, "-D", self.images, *CRIU_OPTIONS])
            self.shell(f"sync --file-system {images}")
        wait_gone(self.pid)
        self.log_bytes = self.log.stat().st_size
        self.remapped = {path: path.read_bytes() for path in SHARED_MEMORY.glob("link_remap.*")}
        with bench.measured(checkpoints, "by hand, then s5cmd"):
            self.shell(f"{self.s5cmd} cp {S5CMD_OPTIONS} {images}/ {self.bucket}/files/")
        with bench.measured(checkpoints, "by hand, then zstd and s5cmd"):
            self.shell(f"tar -C {images} -c . | zstd -1 -T0 | "
                       f"{self.s5cmd} pipe {S5CMD_OPTIONS} {self.bucket}/images.tar.zst")
        return sum(path.stat().st_size for path in self.images.iterdir())

    def restore(self, way: str, download: str = "") -> None:
        os.truncate(self.log, self.log_bytes)  # or CRIU refuses it
        for path, contents in self.remapped.items():
            path.write_bytes(contents)
            path.chmod(0o600)
        self.fetched.mkdir()
        with self.bench.until_answer(f"by hand, {way}"):
            if download:
                self.shell(f"cd {shlex.quote(str(self.fetched))} && {download}")
            timed([self.bench.settings.criu, "restore", "-d", "-D", self.fetched if download else self.images,
                   *CRIU_OPTIONS])
            await_engine("POST", "/checkpoint/restore")
        self.close()
        shutil.rmtree(self.fetched)

    def restore_all(self) -> None:
        self.restore("directory")
        self.restore("s5cmd", f"{self.s5cmd} cp {S5CMD_OPTIONS} '{self.bucket}/files/*' .")
        self.restore("s5cmd and zstd",
                     f"{self.s5cmd} cat {S5CMD_OPTIONS} {self.bucket}/images.tar.zst | zstd -d | tar -x")


def restore_each_way(bench: Bench, by_hand: ByHand, urls: dict[str, str]) -> None:
    """The bucket has to be the last of `urls`, because its restore fills the cache."""
    by_hand.restore_all()
    for way, url in urls.items():
        bench.clear_cache()
        bench.restore(f"Stasis, {way}", url)
    bench.restore("Stasis, cache", urls["bucket"])


def print_goals(seconds: dict[str, float]) -> None:
    print()
    for title, dividends, divisors, goal in GOALS:
        ratio = min(seconds[way] for way in dividends) / min(seconds[way] for way in divisors)
        print(f"{title:46}{ratio:7.2f}   goal {goal}")


def measure_search(bench: Bench) -> float:
    """Seconds on one processor, with the rewriting of the shards."""
    processors = os.sched_getaffinity(0)
    os.sched_setaffinity(0, [min(processors)])
    try:
        answer = bench.call(*CHECKPOINT, "--id", "search")
    finally:
        os.sched_setaffinity(0, processors)
    return float(next(phase["seconds"] for phase in answer["phases"] if phase["name"] == "find weights"))


def compare_with_rivals(bench: Bench) -> None:
    checkpoints: dict[str, list[Sample]] = {}
    urls = {"directory": str(bench.folder / "directory"), "packs": f"packs://{bench.folder}/packs",
            "bucket": bench.server.store(via=bench.link).url}
    bench.start(*bench.command())
    await_engine("GET", "/health")
    for way, url in urls.items():
        with bench.measured(checkpoints, f"Stasis, {way}"):
            bench.call("--store", url, *CHECKPOINT)
    search = measure_search(bench)
    bench.stop()
    with contextlib.closing(ByHand(bench)) as by_hand:
        for _ in range(bench.settings.rounds):
            by_hand.start_cold()
        memory = by_hand.save(checkpoints)
        for _ in range(bench.settings.rounds):
            restore_each_way(bench, by_hand, urls)
            bench.restore("Stasis, directory, no canary", urls["directory"], "--no-canary")
    print(f"{memory / 1e9:.2f} GB of memory, {bench.settings.rounds} rounds, {os.cpu_count()} processors")
    print_table("checkpoint, once", checkpoints, memory)
    print_table("to the first answer", bench.restores, memory)
    seconds = {way: median(samples) for way, samples in bench.restores.items()}
    print_goals(seconds)
    print(f"{'search for weights on one processor, GB/s':46}{memory / search / 1e9:7.2f}   goal >= 2")
