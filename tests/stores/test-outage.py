# SPDX-License-Identifier: Apache-2.0
"""What an agent does for a pod with the one label while its store is away: it waits, or uses the cache."""
import collections
import contextlib
import os
import re
import shutil
import subprocess
import time

import pytest
from machine import code_of

from harness import contains, equal, expect, program, run, wait_until
from harness.link import Link

SIZE = 6 << 20
NEVER = 3600  # seconds that no test waits
OUTAGES = {"refuses": lambda link: link.cut(), "hangs": lambda link: link.black_hole(),
           "500": lambda link: link.inject("server-error"), "503": lambda link: link.inject("slow-down")}


class Node:
    """With a cache, and a store behind a link that has w@1."""

    def __init__(self, folder, server, link, make):
        self.link, self.cache, self.keys = link, folder / "cache", folder / "keys"
        self.store = server.store(via=link)
        self.snapshotctl("keys", "create", self.keys)
        self.make = lambda name, *files: make(self.store, name, *files, STASIS_KEYS=str(self.keys))
        self.make("w", f"a={SIZE}")
        link.forget()

    def environment(self, **variables):
        return os.environ | self.store.environment | {
            "STASIS_CACHE": str(self.cache), "STASIS_KEYS": str(self.keys)} | variables

    def snapshotctl(self, *words, **variables):
        run(program("src/programs/snapshotctl/snapshotctl"), "--root", self.cache.with_name("root"), "--store",
            self.store.url, *words, env=self.environment(**variables))

    @contextlib.contextmanager
    def reading(self, digest="", reference="w@1", seconds=NEVER, **variables):
        with subprocess.Popen([program("tests/stores/read-named"), self.store.url, reference, digest], text=True,
                              env=self.environment(STASIS_STORE_TIMEOUT=str(seconds), **variables),
                              stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as command:
            try:
                yield command
            finally:
                command.kill()

    def attempt(self, *arguments, **options):
        with self.reading(*arguments, **options) as command:
            return finish(command)

    def read(self, *arguments, **options):
        """The digest, and what has opened the snapshot."""
        return result_of(self.attempt(*arguments, **options))

    def document(self, digest):
        found, = self.cache.glob(f"*/{digest}")
        return found


def finish(command):
    output, errors = command.communicate(timeout=120)
    return subprocess.CompletedProcess(command.args, command.returncode, output, errors)


def result_of(done):
    equal(done.returncode, 0, done.stderr)
    return done.stdout.split()


@pytest.fixture
def node(request, folder, make):
    server = request.getfixturevalue(getattr(request, "param", "minio"))
    with Link(server) as link:
        yield Node(folder, server, link, make)


@pytest.mark.parametrize("node", ["minio", "registry"], indirect=True)
@pytest.mark.parametrize("outage", OUTAGES)
@pytest.mark.long(but=["refuses-minio", "503-registry"])
def test_a_read_goes_on_when_the_store_is_back(node, outage):
    """Also if the store never answers what it got meanwhile. No attempt times out here."""
    OUTAGES[outage](node.link)
    with node.reading() as command:
        time.sleep(3)
        equal(command.poll(), None, "the status of the reader")
        node.link.restore(silently=True)
        equal(result_of(finish(command))[1], "store")


@pytest.mark.parametrize("outage", ["cut", "black_hole"])
@pytest.mark.long(but=["cut"])
def test_an_outage_in_the_middle_of_the_packs(node, outage):
    getattr(node.link, outage)(after=SIZE // 2)
    with node.reading() as command:
        wait_until(lambda: node.link.outage, "the outage")
        time.sleep(3)
        node.link.restore(silently=True)
        result_of(finish(command))


@pytest.mark.parametrize("outage", ["refuses", "hangs", "500"])
@pytest.mark.long(but=["refuses"])
def test_a_store_that_stays_away_gets_all_of_its_time(node, outage):
    """Any other command gives one that refuses connections 2 s of these 5."""
    OUTAGES[outage](node.link)
    done = node.attempt(seconds=5)
    expect(code_of(done).startswith("store-"), done.stderr)
    expect(int(re.search(r"Gave up after \d+ attempts in (\d+) s", done.stderr)[1]) >= 4, done.stderr)


@pytest.mark.long
@pytest.mark.parametrize("kind", ["tag", "object"])
def test_the_stalls_of_a_read_add_up(node, kind):
    """Each attempt brings half of what is left, which must not earn it new time. A slow machine makes fewer."""
    node.link.inject("stall", method="GET", kind=kind)
    equal(code_of(node.attempt(seconds=10)), "store-timeout")
    attempts = collections.Counter(request.target for request in node.link.seen("GET", kind))
    expect(max(attempts.values()) <= 10, f"the attempts of 10 s, seen {attempts}")


def test_what_waiting_does_not_cure_fails_also_with_a_cache(node):
    digest, _ = node.read()
    equal(code_of(node.attempt(digest, AWS_SECRET_ACCESS_KEY="another-password")), "store-denied")
    node.snapshotctl("delete", "w", STASIS_CACHE="none")
    equal(code_of(node.attempt(digest)), "snapshot-missing")


@pytest.mark.parametrize("outage", OUTAGES)
@pytest.mark.long(but=["hangs"])
def test_the_cache_does_without_the_store(node, outage):
    digest, _ = node.read()
    OUTAGES[outage](node.link)
    equal(node.read(digest), [digest, "cache"])


def test_the_cache_has_only_the_version_that_is_named(node):
    node.make("other")
    digest, other = node.read()[0], node.read(reference="other@1")[0]
    node.link.cut()
    for named in ("", "0" * 64, other):
        equal(code_of(node.attempt(named, seconds=1)), "store-unreachable", named)
    shutil.copy(node.document(other), node.document(digest))
    equal(code_of(node.attempt(digest, seconds=1)), "store-unreachable")


def test_a_cached_document_needs_its_signature_and_its_keys(node, folder):
    digest, _ = node.read()
    node.link.cut()
    node.snapshotctl("keys", "create", folder / "later")
    equal(code_of(node.attempt(digest, seconds=1, STASIS_KEYS=str(folder / "later"))), "store-unreachable")
    equal(node.read(digest, seconds=1)[1], "cache")
    sound = node.document(digest).read_bytes()
    node.document(digest).write_bytes(sound.replace(b'.version":"1"', b'.version":"2"'))
    equal(code_of(node.attempt(digest, seconds=1)), "store-unreachable")
    node.link.restore()
    node.read(digest)
    equal(node.document(digest).read_bytes(), sound, "the document after a read from the store")


def test_the_digest_outlasts_new_keys(node):
    digest, _ = node.read()
    before = node.document(digest).read_bytes()
    node.snapshotctl("keys", "rotate", node.keys)
    node.snapshotctl("keys", "rewrap", node.keys)
    equal(node.read(), [digest, "store"])
    expect(node.document(digest).read_bytes() != before, "the new document in the cache")
    node.link.cut()
    equal(node.read(digest)[1], "cache")


def test_a_document_stays_as_long_as_its_version_and_the_quota_allow(node):
    node.make("other")
    digest, other = node.read()[0], node.read(reference="other@1")[0]
    node.snapshotctl("delete", "other")
    names = [path.name for path in node.cache.glob("*/*")]
    contains(names, digest)
    expect(other not in names, "no document of a deleted version")
    node.snapshotctl("gc", STASIS_CACHE_SIZE="1")
    equal(list(node.cache.glob("*/*")), [])
