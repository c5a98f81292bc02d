# SPDX-License-Identifier: Apache-2.0
"""What the parts of bench/engine share: a machine with vLLM, a bucket behind a link, and the samples."""
import argparse
import contextlib
import dataclasses
import http.client
import json
import os
import pathlib
import shutil
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from typing import Any

from process import timed

from harness import stores, wait_until
from harness.link import LIKE_A_CLOUD, Link
from harness.processes import machine_seconds, processor_seconds

PORT, START_SECONDS = 8000, 1200
QUESTION = {"prompt": "The largest ocean is", "max_tokens": 1, "temperature": 0, "logprobs": 3}
CHECKPOINT = ("checkpoint", "llm", "--engine", "auto", "--leave-running")
SHARED_MEMORY = pathlib.Path("/dev/shm")


@dataclasses.dataclass
class Sample:
    seconds: float
    processor_seconds: float
    moved: int  # bytes through the link
    read: int  # bytes from the disk
    requests: int


def call_engine(method: str, path: str, body: object, port: int) -> Any:
    """The answer; None while there is none, or it is no success."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=START_SECONDS)
    try:
        connection.request(method, path, json.dumps(body) if body else None, {"content-type": "application/json"})
        response = connection.getresponse()
        return json.loads(response.read() or "true") if response.status < 300 else None
    except ConnectionError:
        return None
    finally:
        connection.close()


def await_engine(method: str, path: str, body: object = None, port: int = PORT) -> Any:
    return wait_until(lambda: call_engine(method, path, body, port), f"an answer to {path}", START_SECONDS, poll=0.02)


def bytes_from_disks() -> int:
    counters = dict(line.split() for line in pathlib.Path("/proc/vmstat").read_text().splitlines())
    return int(counters["pgpgin"]) << 10


class Bench:
    """For one part. It has at most one workload of Stasis. Samples have the names of their ways."""

    def __init__(self, settings: argparse.Namespace, stack: contextlib.ExitStack, bucket_in_memory: bool) -> None:
        self.settings, self.runs = settings, False
        self.folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="stasis-bench-",
                                                                                   dir=settings.place)))
        self.server = stack.enter_context(stores.Minio(parent=SHARED_MEMORY if bucket_in_memory else self.folder))
        self.link = stack.enter_context(Link(self.server, total_rate=settings.rate * 1e6, **LIKE_A_CLOUD))
        runtime = stores.runtime("vllm")
        self.model = runtime / "model"
        self.variables = {**os.environ, **self.server.environment, "PATH": f"{runtime}/bin:{os.environ['PATH']}",
                          "HOME": str(self.folder), "TMPDIR": str(self.folder),
                          "STASIS_CRIU": settings.criu, "STASIS_ROOT": str(self.folder / "root")}
        self.restores: dict[str, list[Sample]] = {}
        self.answers: set[str] = set()
        stack.callback(self.stop)

    def own_seconds(self) -> float:
        seconds: float = machine_seconds() - processor_seconds(os.getpid()) - processor_seconds(self.server.process.pid)
        return seconds

    @contextlib.contextmanager
    def measured(self, samples: dict[str, list[Sample]], way: str) -> Iterator[None]:
        self.link.forget()
        begin, used, read = time.monotonic(), self.own_seconds(), bytes_from_disks()
        yield
        seconds, requests = time.monotonic() - begin, self.link.seen()
        sample = Sample(seconds, self.own_seconds() - used, sum(one.up + one.down for one in requests),
                        bytes_from_disks() - read, len(requests))
        samples.setdefault(way, []).append(sample)
        if self.settings.verbose:
            print(f"{way}: {seconds:.2f} s", file=sys.stderr)

    @contextlib.contextmanager
    def until_answer(self, way: str) -> Iterator[None]:
        os.sync()
        pathlib.Path("/proc/sys/vm/drop_caches").write_text("3")
        with self.measured(self.restores, way):
            yield
            answer = await_engine("POST", "/v1/completions", QUESTION)
        self.answers.add(json.dumps(answer["choices"]))

    def command(self, port: int = PORT) -> list[str]:
        return ["vllm", "serve", str(self.model), "--enable-sleep-mode", "--port", str(port)]

    def call(self, *arguments: object) -> Any:
        """The answer of snapshotctl."""
        answer = json.loads(timed([self.settings.snapshotctl, "--json", "--progress", "none", *arguments],
                                  self.variables)[1] or "{}")
        if self.settings.verbose and "phases" in answer:
            print("   ", ", ".join(f"{one['name']} {one['seconds']:.2f}" for one in answer["phases"]), file=sys.stderr)
        return answer

    def start(self, *command: str) -> None:
        self.call("run", "--detach", "--name", "llm", "--", *command)
        self.runs = True

    def stop(self) -> None:
        if self.runs:
            self.runs = False
            self.call("stop", "llm", "--timeout", "0", "--remove")

    def restore(self, way: str, url: str, *options: str) -> None:
        with self.until_answer(way):
            self.call("--store", url, "restore", "llm", "--detach", *options)
            self.runs = True
        self.stop()

    def clear_cache(self) -> None:
        shutil.rmtree(self.folder / "root/.cache", ignore_errors=True)


def median(samples: list[Sample], figure: Callable[[Sample], float] = lambda sample: sample.seconds) -> float:
    return statistics.median(map(figure, samples))


def print_table(title: str, ways: dict[str, list[Sample]], memory: int) -> None:
    print(f"\n{title:30}{'seconds':>8}{'from':>7}{'to':>7}{'processor s/GB':>16}{'link MB':>9}{'disk MB':>9}"
          f"{'requests':>10}")
    for way, samples in ways.items():
        times = [sample.seconds for sample in samples]
        print(f"{way:30}{median(samples):8.2f}{min(times):7.2f}{max(times):7.2f}"
              f"{median(samples, lambda one: one.processor_seconds) / memory * 1e9:16.2f}"
              f"{median(samples, lambda one: one.moved) / 1e6:9.0f}{median(samples, lambda one: one.read) / 1e6:9.0f}"
              f"{median(samples, lambda one: one.requests):10.0f}")
