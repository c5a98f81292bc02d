# SPDX-License-Identifier: Apache-2.0
"""A source ends only when its snapshot can be read, whatever a server has lost or refuses."""
import contextlib
import os
import threading

import pytest
from cloud_registries import Front, Quay, references_of
from machine import code_of
from registry_mock import refusal

from harness import contains, equal, expect, stores
from harness.link import Link
from harness.plugin import needs_root
from harness.snapshotctl import expect_gone

pytestmark = needs_root


@pytest.fixture
def front(registry, folder):
    with Front(registry, folder) as started:
        yield started


def is_large_put(request):
    return request.method == "PUT" and len(request.body) > 1 << 20


def save_for_good(machine, source, number):
    machine.checkpoint("w")
    expect_gone(source)
    machine.expect_restored(number=number)


def fail_and_continue(machine, store, source, code):
    """Returns the message."""
    before, done = store.versions(), machine.start("checkpoint", "w")
    equal(code_of(done), code, done.stderr)
    equal(store.versions(), before, "what is published")
    source.expect(2)
    return " ".join(done.stderr.split())


def test_a_registry_remembers_blobs_that_it_has_collected(machine):
    with stores.Registry(remembers_blobs=True) as registry:
        store = machine.use(registry.store())
        source = machine.start_workload()
        machine.checkpoint("w", "--leave-running")
        pack = store.largest_object()
        machine.call("delete", "w")
        machine.call("gc", "--grace", "0s")
        registry.collect_garbage()
        equal((store.objects(), registry.request("HEAD", f"/v2/{store.name}/blobs/sha256:{pack}")[0]), ({}, 200))
        save_for_good(machine, source, 2)


LOSSES = {
    "removed": lambda store, pack: store.remove(pack),
    "shortened": lambda store, pack: store.write_object(pack, store.read_object(pack)[:-1]),
    "emptied": lambda store, pack: store.write_object(pack, b""),
    "damaged": lambda store, pack: store.damage(pack),
}


@pytest.mark.parametrize("loss", LOSSES)
@pytest.mark.long(but=["minio-damaged"])
def test_the_packs_of_an_earlier_version_are_lost(machine, server, loss):
    """A registry does not replace a blob whose file it has. So there the checkpoint may have to fail."""
    store = machine.use(server.store())
    source = machine.start_workload()
    machine.checkpoint("w", "--leave-running")
    for pack in store.packs("w.v1"):
        LOSSES[loss](store, pack)
    done = machine.start("checkpoint", "w")
    if done.returncode != 0:
        expect(isinstance(server, stores.Registry) and loss != "removed", f"a success, seen {done.stderr}")
        equal(store.versions(), ["w.v1"])
        contains(" ".join(done.stderr.split()), "--no-share")
        machine.checkpoint("w", "--no-share")
    expect_gone(source)
    machine.expect_restored()


@pytest.mark.long(but=["minio"])
def test_a_pack_disappears_after_its_upload(machine, server):
    lost, losing = [], threading.Lock()

    def lose(request):
        # A slow request gets a second one beside it, which must not overtake the loss.
        with losing, contextlib.suppress(FileNotFoundError):
            if not lost:
                lost.append(request.digest)
                store.remove(request.digest)

    def was_sent(request):
        return any(put.digest == request.digest and put.up > 1 << 20 for put in link.seen("PUT", "object"))

    with Link(server) as link:
        store = machine.use(server.store(via=link))
        link.inject(lose, kind="presence", when=was_sent)
        save_for_good(machine, machine.start_workload(), 2)
    equal(len(lost), 1)


def test_a_server_accepts_packs_and_keeps_none(machine, front):
    store = machine.use(front.store())
    front.rules.append(lambda request: is_large_put(request) and (201, {}, b""))
    contains(fail_and_continue(machine, store, machine.start_workload(), "store-not-found"), "has lost the object")


def test_a_server_accepts_the_version_and_does_not_keep_it(machine, front):
    store = machine.use(front.store())
    front.rules.append(lambda request: request.method == "PUT" and request.path.endswith("/w.v1") and (201, {}, b""))
    contains(fail_and_continue(machine, store, machine.start_workload(megabytes=4), "store-stale"), "does not return")


def test_a_listing_that_stays_old_is_found_before_any_upload(machine, registry, folder):
    with Quay(registry, folder, forgets=False) as quay:
        store = machine.use(quay.store())
        fail_and_continue(machine, store, machine.start_workload(megabytes=4), "store-stale")
        equal([request for request in quay.requests if is_large_put(request)], [])
        contains(machine.start("doctor").stdout, '"store-stale"')


@pytest.mark.parametrize("answer, code, reason", [
    ((413, {}, b"<html>Too large</html>"), "store-refused", "Raise its limit for the body size to 300 MiB"),
    (refusal(403, "DENIED", "Quota exceeded"), "store-refused", "Quota exceeded"),
    (refusal(400, "SIZE_INVALID", headers={"X-Request-Id": "4be1-d09a"}), "store-refused", "(request id 4be1-d09a)"),
], ids=["too large", "quota", "request id"])
@pytest.mark.long(but=["too large"])
def test_a_server_refuses_packs(machine, front, answer, code, reason):
    store = machine.use(front.store())
    front.rules.append(lambda request: is_large_put(request) and answer)
    contains(fail_and_continue(machine, store, machine.start_workload(), code), reason)
    contains(machine.start("doctor").stdout, reason)


@pytest.mark.long
def test_a_server_refuses_the_manifest(machine, front):
    store = machine.use(front.store())
    front.rules.append(lambda request: len(references_of(request)) > 3 and refusal(405, "UNSUPPORTED"))
    fail_and_continue(machine, store, machine.start_workload(), "store-refused")


@pytest.mark.long
def test_doctor_tries_the_largest_pack(machine, front):
    machine.use(front.store(), STASIS_CRIU=os.devnull)
    front.rules.append(lambda request: len(request.body) > 100 << 20 and (413, {}, b""))
    expect("413" not in machine.start("doctor").stdout, "small objects to pass")
    contains(machine.start("doctor", "--speed").stdout, "refuses a request of 256.0 MiB")
