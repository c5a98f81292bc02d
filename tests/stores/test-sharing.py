# SPDX-License-Identifier: Apache-2.0
"""Snapshots that share packs: what that saves, and that none is published or left with a pack missing."""
import concurrent.futures
import threading

import pytest

from harness import equal, expect, stores, wait_until
from harness.link import Link
from harness.plugin import needs_root

MIB = 1 << 20
FILE = f"big={3 * MIB}"
SHORTER = f"big={2 * MIB}"  # can share the pack of FILE, but never makes the same one


def is_sound(machine, snapshot):
    return machine.start("verify", snapshot).returncode == 0


@needs_root
def test_a_second_checkpoint_shares_and_outlives_the_first(machine, folder):
    store = machine.use(stores.FolderStore(folder / "store"))
    workload = machine.start_workload(megabytes=16)
    first = machine.checkpoint("w", "--leave-running")["traffic"]["sent"]
    workload.expect(2)
    second = machine.checkpoint("w")["traffic"]["sent"]
    expect(first > 16 * MIB > 2 * second, f"less than half to be sent again, seen {first} and {second}")
    own = set(store.packs("w.v2"))
    machine.call("delete", "w@1")
    machine.call("gc", "--grace", "0s")
    equal((len(store.objects()), own - store.objects().keys()), (len(own) + 2, set()))
    machine.expect_restored(number=3)


def test_a_copy_without_sharing_avoids_a_damaged_pack(machine, make, folder):
    store = machine.use(stores.FolderStore(folder / "store"))
    for name in ("first", "second", "third"):
        make(folder / "plain", name, FILE)
    machine.store = []
    machine.call("copy", folder / "plain", store.url, "first")
    store.damage(store.largest_object())
    machine.call("copy", folder / "plain", store.url, "second")
    machine.call("copy", folder / "plain", store.url, "third", "--no-share")
    machine.use(store)
    equal([is_sound(machine, name) for name in ("first", "second", "third")], [False, False, True])


def test_a_pack_that_is_gone_is_not_shared(machine, make, folder):
    store = machine.use(stores.FolderStore(folder / "store"))
    make(store, "old", FILE)
    [pack] = store.packs("old.v1")
    make(store, "before", SHORTER)
    store.remove(pack)
    make(store, "after", SHORTER)
    equal([pack in store.packs(tag) for tag in ("before.v1", "after.v1")], [True, False])
    expect(is_sound(machine, "after"), "a sound snapshot")


@pytest.mark.long
def test_a_shared_pack_goes_while_the_writer_waits_for_a_sweep(machine, make, minio):
    """The sweep stands before its first deletion until the writer has sent its table, which names the pack"""
    with Link(minio) as link, concurrent.futures.ThreadPoolExecutor(1) as pool:
        store = machine.use(minio.store(via=link))
        make(store, "old", FILE)
        [pack] = store.packs("old.v1")
        store.write_object("0" * 64, b"orphan")
        removed = threading.Event()

        def remove_pack(_):
            minio.call("DELETE", store.path("_tags", "old.v1"))
            store.remove(pack)
            removed.set()

        link.forget()
        deletions = link.inject(lambda _: removed.wait(120) and None, method="DELETE", kind="object")
        sweep = machine.begin("gc", "--grace", "0s")
        wait_until(lambda: deletions.hits, "a deletion")
        link.inject(remove_pack, times=1, method="GET",
                    when=lambda request: "_sweep." in request.target and len(link.seen("PUT", "object")) >= 2)
        writer = pool.submit(make, store, "w", SHORTER)
        machine.finish(sweep)
        writer.result()
        expect(removed.is_set() and pack in {request.digest for request in link.seen(kind="presence")},
               "a shared pack to go")
        expect(is_sound(machine, "w"), "a sound snapshot")


def test_a_shared_pack_goes_before_a_registry_gets_the_tag(machine, make, registry):
    def is_version(request):
        return request.target.endswith("/w.v1")

    with Link(registry) as link:
        store = machine.use(registry.store(via=link))
        make(store, "old", FILE)
        [pack] = store.packs("old.v1")
        link.inject(lambda _: store.remove(pack), times=1, method="PUT", when=is_version)
        make(store, "w", SHORTER)
        expect(len(list(filter(is_version, link.seen("PUT")))) > 1, "the first tag to be refused")
        expect(is_sound(machine, "w"), "a sound snapshot")
