# SPDX-License-Identifier: Apache-2.0
"""The node of bench/node: its link, disk and memory, its workloads, and the programs that it measures."""
import argparse
import contextlib
import dataclasses
import functools
import itertools
import json
import mmap
import os
import pathlib
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from typing import Any

from prefetch import drop_pages
from usage import Group

from harness import SOURCE, alive, check, read, run, stores
from harness.slow_disk import SlowDisk
from harness.snapshotctl import Workload

MIB = 1 << 20
TENSOR_MIB = 8
TIMEOUT = 3600
PROFILE = {"name": "bench", "model": {"variables": ["BENCH_MODEL"]}}
GPU_MEMORY = {"device": "direct", "staged": "driver"}  # by kind of workload
# Each peer is compared at its best. Many connections are the fastest through a link, and few the cheapest.
S5CMD_CONNECTIONS = (32, 2)
STREAMER_THREADS = (1, 4, 16)
Watcher = Callable[[Group], contextlib.AbstractContextManager[Any]]


@dataclasses.dataclass
class Sample:
    seconds: float
    processor: float
    answer: Any = None
    watcher: Any = None
    connections: int = 0


def write_model(path: pathlib.Path, megabytes: int) -> None:
    """Copies of real weights in bf16. Copy N has N xored into each mantissa, so it compresses like the first and
    shares nothing with it."""
    bounds = [*range(0, megabytes * MIB, TENSOR_MIB * MIB), megabytes * MIB]
    header = json.dumps({
        f"layer.{number}": {"dtype": "BF16", "shape": [(end - begin) // 2], "data_offsets": [begin, end]}
        for number, (begin, end) in enumerate(itertools.pairwise(bounds))}).encode()
    header += b" " * (-len(header) % 8)
    with open(stores.runtime("safetensors") / "model.safetensors", "rb") as source, open(path, "wb") as target:
        start = 8 + int.from_bytes(source.read(8), "little")
        pieces = (os.fstat(source.fileno()).st_size - start) // MIB
        check(megabytes <= pieces << 7, f"this model gives at most {pieces << 7} MiB")
        target.write(len(header).to_bytes(8, "little") + header)
        for number in range(megabytes):
            copy, index = divmod(number, pieces)
            piece = bytearray(os.pread(source.fileno(), MIB, start + index * MIB))
            piece[::2] = piece[::2].translate(bytes(value ^ copy for value in range(256)))
            target.write(piece)


def count_connections() -> int:
    """Those that were opened in this network namespace so far."""
    names, values = (line.split() for line in read("/proc/net/snmp").splitlines() if line.startswith("Tcp:"))
    return int(values[names.index("ActiveOpens")])


def touch_memory(size: int) -> None:
    """The host of a virtual machine provides memory at its first use, which takes longer than all copying."""
    free = os.sysconf("SC_AVPHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    mmap.mmap(-1, min(size, free * 3 // 4), flags=mmap.MAP_PRIVATE | mmap.MAP_POPULATE).close()


class Node:
    """Has at most one workload. If it is `slow`, the limits apply while a command is measured; otherwise it has
    none. All is undone with the stack."""

    def __init__(self, settings: argparse.Namespace, stack: contextlib.ExitStack, slow: bool, tls: bool) -> None:
        self.settings, self.stack, self.slow = settings, stack, slow
        self.size: int = settings.megabytes * MIB
        self.folder = pathlib.Path(stack.enter_context(
            tempfile.TemporaryDirectory(prefix="stasis-bench-", dir=settings.place)))
        self.server = stack.enter_context(stores.Minio(tls=tls, parent="/dev/shm"))
        if slow:  # a tenth of it, the quota of the cache, is enough for the largest snapshot
            self.disk = SlowDisk(stack, settings.place, 128 * self.size + 1024 * MIB, settings.disk_rate * 1e6)
        self.root = (self.disk.path if slow else self.folder) / "root"
        self.profile = self.folder / "profile.json"
        self.profile.write_text(json.dumps(PROFILE))
        (self.folder / "gpus").touch()
        self.variables: dict[str, str] = {}
        self.numbers = itertools.count()
        self.workloads = self.create_group()
        self.workload: Any = None
        self.expected, self.workload_size = "", self.size

    @functools.cached_property
    def model(self) -> pathlib.Path:
        """A folder on the fast disk."""
        (self.folder / "model").mkdir()
        write_model(self.folder / "model/model.safetensors", self.settings.megabytes)
        return self.folder / "model"

    def create_group(self, memory_limit: int = 0) -> Group:
        return Group(self.stack, str(next(self.numbers)), memory_limit)

    @contextlib.contextmanager
    def limited(self) -> Iterator[None]:
        """A burst is what the link carries in 4 ms, and at least some packets."""
        rate = int(self.settings.rate * 1e6)
        with contextlib.ExitStack() as stack:
            if self.slow:
                run("tc", "qdisc", "add", "dev", "lo", "root", "tbf", "rate", f"{rate}bps",
                    "burst", max(rate // 250, 256 << 10), "latency", "50ms")
                stack.callback(run, "tc", "qdisc", "delete", "dev", "lo", "root")
                stack.enter_context(self.disk.limited())
            yield

    def measure(self, command: list[object], variables: dict[str, str], memory_limit: int = 0,
                watch: Watcher | None = None) -> Sample:
        group = self.create_group(memory_limit)
        os.sync()
        touch_memory(3 * self.workload_size)
        with self.limited(), watch(group) if watch else contextlib.nullcontext() as watcher:
            begin, opened = time.monotonic(), count_connections()
            text = run(*group.command(*command), env=os.environ | variables, timeout=TIMEOUT).stdout
            seconds = time.monotonic() - begin
        return Sample(seconds, group.seconds(), text, watcher, count_connections() - opened)

    # Stasis

    def prepare(self, store: Any, arguments: tuple[object, ...], cache: bool) -> tuple[list[object], dict[str, str]]:
        """Without a store, a command uses the root as its directory."""
        variables = self.variables | {"STASIS_CRIU": self.settings.criu, "STASIS_ROOT": str(self.root)}
        if store:
            variables |= {"STASIS_STORE": store.url, **store.environment}
        if not cache:
            variables["STASIS_CACHE"] = "none"
        return [self.settings.snapshotctl, "--json", "--progress", "none", *arguments], variables

    def call(self, store: Any, *arguments: object) -> Any:
        """The answer of a command that is neither limited nor measured."""
        command, variables = self.prepare(store, arguments, cache=True)
        done = run(*self.workloads.command(*command), env=os.environ | variables, timeout=TIMEOUT)
        return json.loads(done.stdout or "{}")

    def operate(self, store: Any, *arguments: object, cache: bool, **options: Any) -> Sample:
        sample = self.measure(*self.prepare(store, arguments, cache), **options)
        answer = sample.answer = json.loads(sample.answer)
        if self.settings.verbose:
            phases = ", ".join(f"{phase['name']} {phase['seconds']:.2f}" for phase in answer["phases"])
            print(f"  {' '.join(map(str, arguments))}: {sample.seconds:.2f} s, {sample.processor:.2f} processor "
                  f"seconds; {phases}", *(f"note: {note}" for note in answer.get("notes", [])),
                  sep="\n    ", file=sys.stderr)
        return sample

    def start(self, kind: str, model: pathlib.Path | None = None, factor: int = 1) -> None:
        """On a new node. `kind` is random, of `factor` times the size; bf16; or device or staged, which have these
        weights in the device memory of the stand-in driver, with and without libstasis-gpumem.so."""
        self.renew()
        self.workload_size, self.variables, options = self.size * factor, {}, []
        if kind == "random":
            program = [SOURCE / "tests/stores/random-workload.py", self.workload_size // MIB]
        else:
            model = model or self.model
            self.variables["BENCH_MODEL"] = str(model)
            program = [SOURCE / "bench/weights-workload.py", "device" if kind in GPU_MEMORY else "host", model]
        if kind in GPU_MEMORY:
            options = ["--gpu-memory", GPU_MEMORY[kind]]
            self.variables |= {"FAKE_CUDA_CONFIG": str(self.folder / "gpus"),
                               "LD_LIBRARY_PATH": str(self.settings.bin / "tests/lib/fake-cuda")}
        self.adopt(self.call(None, "run", "--detach", "--name", "b", *options, "--",
                             sys.executable, "-I", "-S", *program))
        self.workload.wait_ready()
        self.expected = "ok 1" if kind == "random" else self.ask()
        if self.settings.verbose:
            print(f"{kind}, {self.workload_size // MIB} MiB", file=sys.stderr)

    def adopt(self, answer: Any) -> None:
        self.workload = Workload(answer["name"], answer["pid"], answer["log"])

    def ask(self) -> str:
        offset = self.workload.log.size()
        os.kill(self.workload.pid, signal.SIGUSR1)
        return str(self.workload.log.line_after(offset, self.workload.pid))

    def stop(self) -> None:
        if self.workload and alive(self.workload.pid):
            self.call(None, "stop", self.workload.name, "--timeout", "0")
        self.workload = None

    def renew(self) -> None:
        """A new node has no workload, no cache, and no record of anything."""
        self.stop()
        shutil.rmtree(self.root, ignore_errors=True)

    def checkpoint(self, store: Any, *options: object, cache: bool = True, watch: Watcher | None = None) -> Sample:
        limit = self.settings.memory * MIB if self.slow else 0
        return self.operate(store, "checkpoint", "b", *options, cache=cache, watch=watch, memory_limit=limit)

    def restore(self, store: Any, cache: bool = True, watch: Watcher | None = None, new: bool = True) -> Sample:
        """Verifies the memory of the copy, and ends it."""
        self.stop()
        if new and store:
            self.renew()
        if self.slow and any(path.is_file() for path in self.disk.path.rglob("*")):
            drop_pages(self.disk.path)
        sample = self.operate(store, "restore", "b", "--detach", cache=cache, watch=watch)
        self.adopt(sample.answer)
        answer = self.ask()
        check(answer == self.expected, f"expected the copy to answer {self.expected}, seen {answer}")
        self.stop()
        return sample

    @contextlib.contextmanager
    def store(self, via: Any = None) -> Iterator[Any]:
        """Each snapshot has its own, so it shares nothing with earlier ones."""
        store = self.server.store(via=via)
        yield store
        for digest in store.objects():
            store.remove(digest)

    # Peers. They move the file of the model.

    @property
    def object_path(self) -> str:
        return f"/{stores.BUCKET}/peers/model.safetensors"

    def peer_variables(self) -> dict[str, str]:
        authority = str(stores.authority()[0])
        return {**self.server.credentials(), "SSL_CERT_FILE": authority, "AWS_CA_BUNDLE": authority}

    def s5cmd(self, via: Any = None, connections: int = S5CMD_CONNECTIONS[0]) -> tuple[Sample, Sample]:
        """Up and down. It writes to a tmpfs, as a restore writes to memory."""
        def copy(source: object, target: object) -> Sample:
            return self.measure([stores.tool("s5cmd"), "--endpoint-url", (via or self.server).origin, "cp",
                                 "--concurrency", connections, "--part-size", 8, source, target], self.peer_variables())

        url = f"s3:/{self.object_path}"
        with tempfile.TemporaryDirectory(prefix="stasis-bench-", dir="/dev/shm") as folder:
            return copy(self.model / "model.safetensors", url), copy(url, f"{folder}/model")

    def curl(self) -> tuple[Sample, Sample]:
        """Up and down. It hashes nothing, and keeps nothing."""
        def request(method: str, *options: object) -> Sample:
            headers = stores.sign(method, self.object_path,
                                  {"host": self.server.host, "x-amz-content-sha256": "UNSIGNED-PAYLOAD"})
            return self.measure(["curl", "--disable", "--silent", "--show-error", "--fail", "--http1.1", "--cacert",
                                 stores.authority()[0], "--output", "/dev/null", *options,
                                 *(f"-H{name}: {value}" for name, value in headers.items()),
                                 self.server.origin + self.object_path], {})

        return request("PUT", "--upload-file", self.model / "model.safetensors"), request("GET")

    def streamer(self, threads: int) -> Sample:
        """Reads what another peer has uploaded."""
        command = [stores.runtime("transformers") / "bin/python", "-I", SOURCE / "bench/streamer.py",
                   stores.runtime("streamer") / "site", f"s3:/{self.object_path}", self.size]
        variables = {"AWS_ENDPOINT_URL": self.server.origin, "RUNAI_STREAMER_S3_USE_VIRTUAL_ADDRESSING": "0",
                     "RUNAI_STREAMER_CONCURRENCY": str(threads)}
        size, seconds, processor = self.measure(command, self.peer_variables() | variables).answer.split()[-3:]
        check(int(size) == self.size, f"expected the streamer to read {self.size} bytes, seen {size}")
        return Sample(float(seconds), float(processor))
