# SPDX-License-Identifier: Apache-2.0
"""After a prefetch that succeeds, the cache alone is enough for a restore."""
import os
import random

import pytest
from machine import code_of

from harness import contains, equal, run, stores
from harness.plugin import needs_root

pytestmark = needs_root


@pytest.fixture
def store(machine, folder):
    """Has the snapshot w. Its largest pack is of noise, and others compress well, so they are fetched whole.
    Without sharing, each pack ends with bytes that no chunk uses."""
    chance = random.Random(1)
    pieces = [chance.randbytes(64) for _ in range(300)]
    (folder / "memory").write_bytes(b"".join(chance.choices(pieces, k=(24 << 20) // 64)) + chance.randbytes(8 << 20))
    store = machine.use(stores.FolderStore(folder / "store"))
    machine.start_workload(megabytes=32, file=folder / "memory")
    machine.checkpoint("w", "--no-share")
    return machine.use(store, STASIS_CACHE=folder / "cache", STASIS_CACHE_SIZE="200M")


def entry_of(folder, digest):
    (entry,) = folder.glob(f"cache/*/{digest}")
    return entry


def flip(path, offset):
    with open(path, "r+b") as file:
        os.pwrite(file.fileno(), bytes([os.pread(file.fileno(), 1, offset)[0] ^ 1]), offset)


def expect_restored_from_the_cache(machine, store):
    for digest in store.objects():
        store.remove(digest)
    machine.expect_restored()


def test_damage_in_the_cache_is_mended(machine, store, folder):
    machine.call("prefetch", "w")
    equal(machine.call("prefetch", "w")["traffic"]["received"], 0)
    for lacks_a_pack in (False, True):
        if lacks_a_pack:
            entry_of(folder, store.largest_object()).unlink()
        for entry in folder.glob("cache/*/*"):
            if entry.name in store.objects():
                flip(entry, store.objects()[entry.name] // (2 + lacks_a_pack))
        machine.call("prefetch", "w")
        equal(machine.call("prefetch", "w")["traffic"]["received"], 0)
    expect_restored_from_the_cache(machine, store)


@pytest.mark.parametrize("command", [["restore", "w", "--detach"], ["prefetch", "w"]], ids=["restore", "prefetch"])
@pytest.mark.long
def test_a_failure_leaves_nothing_that_a_prefetch_believes(machine, store, command):
    """A restore adds bytes to the cache before it has checked them."""
    packs = [pack for pack in store.packs("w.v1") if store.objects()[pack] > 1 << 20]
    for pack in packs:
        store.damage(pack)
    equal(code_of(machine.start(*command)), "snapshot-damaged")
    equal(code_of(machine.start("prefetch", "w")), "snapshot-damaged")
    for pack in packs:
        store.damage(pack)
    machine.call("prefetch", "w")
    expect_restored_from_the_cache(machine, store)


def test_damage_in_unused_bytes_does_no_harm(machine, store):
    for pack in store.packs("w.v1"):
        store.damage(pack, -1)
    machine.call("prefetch", "w")
    expect_restored_from_the_cache(machine, store)


def test_an_entry_that_takes_nothing_is_named(machine, store, folder):
    machine.call("prefetch", "w")
    entry = entry_of(folder, store.largest_object())
    entry.unlink()
    entry.mkdir()
    done = machine.start("prefetch", "w")
    equal(code_of(done), "cache-incomplete")
    contains(done.stderr, entry.name)
    entry.rmdir()
    machine.call("prefetch", "w")
    expect_restored_from_the_cache(machine, store)


def test_a_disk_below_its_reserve_is_named(machine, folder, make):
    """Only a pod leaves the share that the kubelet needs"""
    store, cache = stores.FolderStore(folder / "store"), folder / "cache"
    make(store, "w", f"big={1 << 20}")
    cache.mkdir()
    run("mount", "-t", "tmpfs", "-o", "size=100m,mode=700", "tmpfs", cache)

    def prefetch(free_megabytes, **variables):
        (cache / "other").write_bytes(bytes((100 - free_megabytes) << 20))
        machine.use(store, STASIS_CACHE=cache, **variables)
        return machine.start("prefetch", "w")

    try:
        for free, reserve, cluster in (15, 16, "127.0.0.1"), (4, 5, ""):
            done = prefetch(free, KUBERNETES_SERVICE_HOST=cluster)
            equal(code_of(done), "cache-incomplete")
            contains(done.stderr, f"it leaves {reserve}.0 MiB of its disk free, and only {free}.0 MiB are free")
        done = prefetch(10)
        equal(done.returncode, 0, done.stderr)
    finally:
        run("umount", "--lazy", cache)


def test_damage_in_a_cache_that_is_read_only_is_reported(machine, store, folder):
    machine.call("prefetch", "w")
    flip(entry_of(folder, store.largest_object()), 1 << 20)
    run("mount", "--bind", "-o", "ro", folder / "cache", folder / "cache")
    try:
        equal(code_of(machine.start("prefetch", "w")), "cache-incomplete")
        machine.expect_restored()
    finally:
        run("umount", "--lazy", folder / "cache")
