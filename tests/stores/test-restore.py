# SPDX-License-Identifier: Apache-2.0
"""Restores from S3, and the cache of the node."""
import concurrent.futures
import json
import os
import pathlib
import shutil
import sys
import tempfile
import threading

import pytest

from harness import SOURCE, check, contains, equal, program, read, run, wait_until
from harness.link import Link
from harness.plugin import needs_root
from harness.snapshotctl import Snapshotctl, Workload

pytestmark = needs_root
MEGABYTES = 24


class Node(Snapshotctl):
    """A machine that has never seen the snapshot `one`."""

    def __init__(self, root, cache, link, store):
        super().__init__(program("src/programs/snapshotctl/snapshotctl"), str(root))
        self.cache, self.link, self.remote = cache, link, store
        self.store = ["--store", store.url, "--cache", str(cache)]

    def packs(self):
        """{digest: bytes}"""
        layers = self.remote.document("one.v1")["layers"]
        return {layer["digest"].removeprefix("sha256:"): layer["size"] for layer in layers[2:]}

    def largest_pack(self):
        packs = self.packs()
        return max(packs, key=packs.get)

    def bytes_read(self):
        """Of packs, since the last call."""
        totals = self.link.objects_read()
        self.link.forget()
        return sum(totals[digest] for digest in self.packs())

    def expect_each_byte_once(self, twice=0):
        """Gaps between chunks need not be read. Returns the number of second requests for stragglers, which ask for
        the rest of a range. `twice`: the share of the bytes for which that does not hold."""
        packs = self.packs()
        ranges = [(request.digest, int(last), int(first)) for request in self.link.seen("GET", "object")
                  if request.digest in packs for first, last in [request.headers["range"][len("bytes="):].split("-")]]
        starts = {(digest, last): first for digest, last, first in sorted(ranges, reverse=True)}
        total, distinct = sum(packs.values()), sum(last - first + 1 for (_, last), first in starts.items())
        check(0.98 * total < distinct <= (1 + twice) * total + (256 << 10),
              f"requests for {total} bytes, seen {distinct}")
        return len(ranges) - len(starts)

    def restore_and_check(self, *options):
        answer = self.call("restore", "one", "--detach", *options)
        workload = Workload(answer["name"], answer["pid"], answer["log"])
        try:
            workload.expect(1)
        finally:
            self.call("stop", workload.name, "--timeout", "0")
        return answer

    def failure(self, *arguments):
        done = self.start(*arguments)
        check(done.returncode != 0, f"a failure of {arguments}")
        return json.loads(done.stdout)["error"]["code"]


@pytest.fixture(name="saved", scope="module")
def saved_workload(minio, pytestconfig):
    store = minio.store()
    with pytest.MonkeyPatch.context() as patch, tempfile.TemporaryDirectory(prefix="stasis-") as root:
        for name, value in {**store.environment, "STASIS_CRIU": pytestconfig.getoption("--criu")}.items():
            patch.setenv(name, str(value))
        source = Snapshotctl(program("src/programs/snapshotctl/snapshotctl"), root)
        source.store = ["--store", store.url, "--cache", "none"]
        source.run("one", [], [sys.executable, "-I", "-S", str(SOURCE / "tests/stores/random-workload.py"),
                               str(MEGABYTES)]).wait_ready()
        source.checkpoint("one")
        yield store


@pytest.fixture(name="node")
def new_node(minio, saved, folder):
    """Its cache is in memory, so that the free space of the disk does not matter."""
    with Link(minio) as link, tempfile.TemporaryDirectory(prefix="stasis-", dir="/dev/shm") as cache:
        yield Node(folder, pathlib.Path(cache), link, minio.store(saved.name, via=link))
        equal(list(folder.glob(".scratch/*")), [], "local copies that are left")


def test_a_second_restore_reads_no_pack(node):
    traffic = node.restore_and_check()["traffic"]
    check(node.expect_each_byte_once() <= traffic["hedges"] + traffic["retries"], "no range that is asked twice")
    check(traffic["received"] > MEGABYTES << 20 > 4 * traffic["cached"], f"bytes from the store, seen {traffic}")
    node.link.forget()
    answer = node.restore_and_check()
    equal(node.bytes_read(), 0)
    check(answer["traffic"]["cached"] > MEGABYTES << 20, f"bytes from the cache, seen {answer['traffic']}")
    check("cache-incomplete" not in json.dumps(answer["notes"]), "no note about the cache")


@pytest.mark.long
def test_without_a_cache(node):
    node.store[-1] = "none"
    traffic = node.restore_and_check()["traffic"]
    check(traffic["received"] < (1.05 + traffic["hedges"]) * sum(node.packs().values()), f"each byte once: {traffic}")
    equal(list(node.cache.iterdir()) + list(pathlib.Path(node.root).glob(".cache")), [])


def test_a_store_that_answers_late_gets_many_connections(node):
    node.link.delay = 0.3
    node.restore_and_check()
    check(node.link.most_connections >= 20, f"a connection for most MiB, seen {node.link.most_connections}")


def test_two_at_once_fetch_each_byte_once(node):
    both = threading.Barrier(2, timeout=120)
    node.link.inject(lambda request: both.wait() and None, times=2, method="GET", kind="tag")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        answers = list(pool.map(lambda name: node.restore_and_check("--name", name), ["a", "b"]))
    repeated = sum(answer["traffic"]["hedges"] + answer["traffic"]["retries"] for answer in answers)
    check(node.expect_each_byte_once() <= repeated, "no range that is asked twice")


def test_a_damaged_entry_is_fetched_again(node):
    node.call("prefetch", "one")
    node.bytes_read()
    with open(next(node.cache.glob(f"*/{node.largest_pack()}")), "r+b") as entry:
        entry.seek(1 << 20)  # a pack may begin with padding
        entry.write(b"damage")
    node.restore_and_check()
    check(0 < node.bytes_read() < MEGABYTES << 19, "only the damaged chunk from the store")
    node.restore_and_check()
    equal(node.bytes_read(), 0)


@pytest.mark.long
def test_a_tiny_quota(node, monkeypatch):
    monkeypatch.setenv("STASIS_CACHE_SIZE", "10MiB")
    for _ in range(2):
        notes = node.restore_and_check()["notes"]
        equal(json.dumps(notes).count("cache-incomplete"), 1, str(notes))
        check(0 < sum(entry.stat().st_size for entry in node.cache.glob("*/*")) <= 10 << 20, "a cache in its quota")
    equal(node.failure("prefetch", "one"), "cache-incomplete")


@pytest.mark.long
def test_a_read_only_cache(node):
    node.call("prefetch", "one")
    next(node.cache.glob(f"*/{node.largest_pack()}")).unlink()
    node.bytes_read()
    run("mount", "--bind", "-o", "ro", node.cache, node.cache)
    try:
        contains(json.dumps(node.restore_and_check()["notes"]), "Read-only file system")
    finally:
        run("umount", "--lazy", node.cache)
    check(0 < node.bytes_read() < sum(node.packs().values()), "the other packs from the cache")


def test_a_pin_prevents_eviction(node, monkeypatch):
    def pins():
        return [path for path in pathlib.Path("/proc").glob("[0-9]*/maps") if str(node.cache) in read(path)]

    node.call("prefetch", "one", "--pin", "10m")
    try:
        equal(len(pins()), 1)
        monkeypatch.setenv("STASIS_CACHE_SIZE", "1K")
        node.call("gc")
        node.bytes_read()
        node.restore_and_check()
        equal(node.bytes_read(), 0)
    finally:
        shutil.rmtree(next(node.cache.glob("store-*")))
    wait_until(lambda: not pins(), "the end of the pin")


def test_wrong_bytes_are_asked_for_again(node):
    packs = node.packs()
    rule = node.link.inject("wrong-bytes-down", times=2, method="GET", when=lambda request: request.digest in packs)
    node.restore_and_check()
    equal(rule.hits, 2)


@pytest.mark.long
def test_a_failure_of_the_store_is_no_damage(node, monkeypatch):
    monkeypatch.setenv("STASIS_STORE_TIMEOUT", "1")
    largest = node.largest_pack()
    node.link.inject("server-error", when=lambda request: request.digest == largest)
    for command in (["restore", "one", "--detach"], ["verify", "one"], ["prefetch", "one"]):
        check(node.failure(*command) in ("store-server", "store-timeout"), f"the code of the store from {command}")
    equal(node.call("ps")["workloads"], [])


@pytest.mark.parametrize("waits_for", ["table", "small files", "memory"])
@pytest.mark.long(but=["memory"])
def test_the_time_limit_ends_a_wait_for_the_store(node, waits_for):
    layers = node.remote.document("one.v1")["layers"]
    late = {"table": [layers[1]["digest"].removeprefix("sha256:")], "small files": node.packs(),
            "memory": [node.largest_pack()]}[waits_for]
    ended = threading.Event()
    node.link.inject(lambda request: ended.wait() and None, when=lambda request: request.digest in late)
    try:
        check(node.failure("restore", "one", "--detach", "--timeout", "1") in ("restore-timeout", "criu-timeout"),
              "the end at the time limit")
    finally:
        ended.set()


@pytest.mark.long
def test_verify_reads_the_store(node):
    def findings():
        return [finding["kind"] for finding in json.loads(node.start("verify", "one").stdout)["findings"]]

    node.call("prefetch", "one")
    node.link.forget()
    equal(findings(), [])
    node.expect_each_byte_once(twice=1 / 64)  # without a cache: the chunk in which a slice of a load ends
    largest = node.largest_pack()
    data = node.remote.read_object(largest)
    try:
        node.remote.damage(largest)
        equal(findings(), ["damaged"])
        node.store[-1] = "none"
        equal(node.failure("restore", "one", "--detach"), "snapshot-damaged")
        node.remote.write_object(largest, data[:len(data) // 8])
        equal(node.failure("restore", "one", "--detach"), "snapshot-damaged")
        node.remote.remove(largest)
        equal(findings(), ["missing"])
        equal(node.failure("restore", "one", "--detach"), "snapshot-damaged")
    finally:
        node.remote.write_object(largest, data)


def test_inspect_and_verify_write_nothing(node):
    node.call("inspect", "one")
    equal(len(node.link.objects_read()), 2, "only the manifest and the table of chunks")
    node.call("verify", "one")
    equal(os.listdir(node.root) + os.listdir(node.cache), [])


SCATTERED = """
import mmap, os, signal, zlib
signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGUSR1})
memory = mmap.mmap(-1, 40 << 20, flags=mmap.MAP_PRIVATE)
memory.madvise(mmap.MADV_NOHUGEPAGE)
starts = range(0, len(memory), 32 << 10)
for start in starts:
    memory[start:start + (16 << 10)] = os.urandom(16 << 10)
def checksums():
    return [zlib.crc32(memory[start:start + (16 << 10)]) for start in starts]
before = checksums()
print("ready", flush=True)
signal.sigwait({signal.SIGUSR1})
print("ok 1" if checksums() == before else "changed", flush=True)
signal.pause()
"""


def test_large_images_arrive_in_the_background(node, minio):
    """Short runs of pages stay in CRIU's images"""
    node.remote = minio.store(via=node.link)
    node.store = ["--store", node.remote.url, "--cache", "none"]
    node.run("one", [], [sys.executable, "-I", "-S", "-c", SCATTERED]).wait_ready()
    node.checkpoint("one")
    check("download" in [phase["name"] for phase in node.restore_and_check()["phases"]], "a phase for the images")
    node.remote.damage(node.largest_pack())
    equal(node.failure("restore", "one", "--detach", "--no-verify"), "snapshot-damaged")
