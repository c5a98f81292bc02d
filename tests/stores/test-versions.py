# SPDX-License-Identifier: Apache-2.0
"""Versions in an object store: publishing, list, inspect, delete and gc, and groups that meet there."""
import concurrent.futures
import json
import os
import signal
import threading

import pytest
from machine import code_of

from harness import alive, check, contains, equal, expect, program, run, stores, wait_until
from harness.fault_points import stopped_at
from harness.link import Link
from harness.plugin import needs_root
from harness.snapshotctl import expect_gone

MIB = 1 << 20


@pytest.fixture(params=["minio", "registry"])
def server(request):
    return request.getfixturevalue(request.param)


def put_tag(store, tag, document):
    body = json.dumps(document).encode()
    if isinstance(store.server, stores.Registry):
        status, text = store.server.request("PUT", f"/v2/{store.name}/manifests/{tag}", body,
                                            {"Content-Type": stores.MANIFEST_TYPE})
        equal(status, 201, text)
    else:
        store.server.call("PUT", store.path("_tags", tag), body)


def items_of(result):
    return [(item["kind"], item["id"]) for item in result["items"]]


def is_version(request):
    return request.target.endswith("/w.v1")


@pytest.mark.long(but=["minio"])
def test_reading_takes_few_requests_and_writes_nothing(machine, make, server, link):
    store = machine.use(server.store(via=link))
    make(store, "w", f"big={3 * MIB}", *(f"criu/{number}=10" for number in range(20)))
    link.forget()
    shown = machine.call("inspect", "w")
    # The manifest, the table of chunks, and the search for snapshots that share its packs.
    equal([request.kind for request in link.seen() if request.kind != "other"],
          ["list", "tag", "object", "object", "list"])
    equal(shown["path"], store.url + (":w.v1" if store.url.startswith("oci") else "/_tags/w.v1"))
    equal(shown["stored"]["format"], 3)
    equal([pack["digest"] for pack in shown["stored"]["packs"]],
          [layer["digest"] for layer in store.document("w.v1")["layers"][2:]])
    equal(machine.snapshots(), {"w@1": "complete"})
    equal(machine.call("gc")["items"], [])
    equal({request.method for request in link.seen()}, {"GET"})
    contains(run(machine.program, "--store", store.url, "inspect", "w", env=os.environ | store.environment).stdout,
             "in format 3: 3.0 MiB in 2 packs")


@pytest.mark.long(but=["minio"])
def test_list_asks_side_by_side(machine, make, server, link):
    store = machine.use(server.store(via=link))
    make(store, "w")
    document = store.document("w.v1")
    for number in range(2, 41):
        put_tag(store, f"w.v{number}", document)
    together = threading.Barrier(8)

    def wait_for_others(_):
        together.wait(120)

    link.inject(wait_for_others, times=8, method="GET", kind="tag")
    link.forget()
    equal(machine.snapshots(), {f"w@{number}": "complete" for number in range(1, 41)})
    check(not together.broken, "the tags were read one after the other")
    equal(len({(request.kind, request.digest) for request in link.seen() if request.digest}), 3)


@pytest.mark.long(but=["minio"])
def test_a_missing_pack(machine, make, store):
    machine.use(store)
    make(store, "w", f"missing={3 * MIB + 1}")
    make(store, "v")
    store.remove(store.largest_object())
    equal(machine.snapshots(), {"v@1": "complete", "w@1": "damaged"})
    equal(items_of(machine.call("gc", "--keep", "0", "--dry-run")), [("snapshot", "v")])
    machine.call("delete", "w")
    equal(store.versions(), ["v.v1"])


@pytest.mark.long(but=["registry"])
def test_a_damaged_manifest(machine, make, store):
    machine.use(store)
    make(store, "w")
    store.damage(store.document("w.v1")["layers"][0]["digest"].removeprefix("sha256:"))
    equal(machine.snapshots(), {"w@1": "damaged"})
    equal(code_of(machine.start("inspect", "w")), "snapshot-damaged")
    machine.call("delete", "w")
    equal(store.versions(), [])


@pytest.mark.long
def test_a_missing_pack_among_very_many(machine, make, minio):
    store = machine.use(minio.store())
    make(store, "w")
    document = store.document("w.v1")
    document["layers"] += [document["layers"][2] | {"digest": f"sha256:{number:064x}"} for number in range(600)]
    put_tag(store, "v.v1", document)
    equal(machine.snapshots(), {"v@1": "damaged", "w@1": "complete"})


@pytest.mark.long(but=["manifest"])
@pytest.mark.parametrize("layer", [None, 0, 2], ids=["tag", "manifest", "pack"])
def test_a_failing_server_damages_no_snapshot(machine, make, minio, layer):
    with Link(minio) as link:
        store = minio.store(via=link)
        make(store, "w")
        machine.use(store, STASIS_STORE_TIMEOUT=1)
        name = "w.v1" if layer is None else store.document("w.v1")["layers"][layer]["digest"].removeprefix("sha256:")
        link.inject("server-error", when=lambda request: request.target.endswith(name))
        for command in (["list"], ["gc", "--keep", "0", "--grace", "0s"]):
            contains(["store-server", "store-timeout"], code_of(machine.start(*command)))
    equal(store.tags(), ["w.v1"])


@pytest.mark.long(but=["registry"])
def test_tags_of_others(machine, make, store):
    machine.use(store)
    make(store, "w")
    document = store.document("w.v1")
    put_tag(store, "w.v2", document | {"artifactType": "application/vnd.example"})
    put_tag(store, "later.v1", document | {"artifactType": "application/vnd.stasis.snapshot.v4"})
    equal(machine.snapshots(), {"later@1": "unsupported", "w@1": "complete"})
    equal(machine.call("inspect", "w")["version"], "1")
    equal(code_of(machine.start("delete", "w@2")), "snapshot-missing")
    machine.call("delete", "w", "--all-versions")
    equal(store.versions(), ["later.v1", "w.v2"])
    equal(make(store, "w"), "w@3")


@pytest.mark.long
def test_a_second_tag_outlives_the_first(machine, make, registry):
    store = machine.use(registry.store())
    make(store, "w")
    run(stores.tool("oras"), "tag", "--plain-http", f"{store.host}/{store.name}:w.v1", "other.v7")
    equal(machine.snapshots(), {"other@7": "complete", "w@1": "complete"})
    machine.call("delete", "w")
    equal(store.versions(), ["other.v7"])
    check(machine.call("verify", "other")["sound"], "a sound snapshot")


def test_the_longest_ids(machine, make, minio, registry):
    make(machine.use(minio.store()), "x" * 128)
    equal(machine.snapshots(), {"x" * 128 + "@1": "complete"})
    store = registry.store()
    make(store, "x" * 125)
    contains(make(store, "x" * 126, must=False).stderr, "too long for a registry")
    equal(store.tags(), ["x" * 125 + ".v1"])


@pytest.mark.long(but=["minio"])
def test_writers_at_once_get_different_versions(make, server, link):
    store = server.store(via=link)
    together = threading.Barrier(4)

    def wait_for_others(_):
        together.wait(120)

    link.inject(wait_for_others, times=4, method="PUT", kind="tag")
    link.inject("no-conditions")
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        made = list(pool.map(lambda _: make(store, "w"), range(4)))
    equal(len(set(made)), 4, str(made))
    equal(store.tags(), sorted(reference.replace("@", ".v") for reference in made))


def test_a_name_without_a_manifest_is_no_version(machine, make, registry):
    store = machine.use(registry.store())
    make(store, "w")
    make(store, "w")
    store.revision_of("w.v2").unlink()
    contains(registry.call("GET", f"/v2/{store.name}/tags/list").decode(), "w.v2")
    equal(machine.snapshots(), {"w@1": "complete"})
    equal(machine.call("inspect", "w")["path"], store.url + ":w.v1")
    equal(machine.call("gc")["items"], [])
    made = make(store, "w")
    equal(machine.snapshots(), {"w@1": "complete", made: "complete"})


@pytest.mark.long
def test_a_waiting_writer_renews_its_reservation(make, minio):
    # That takes a minute.
    with Link(minio) as link:
        store = minio.store(via=link)
        renewed = threading.Event()
        link.inject(lambda _: renewed.wait(400) and None, method="PUT", kind="object")
        link.inject(lambda _: renewed.set(), method="PUT",
                    when=lambda request: "_upload." in request.target and len(link.seen("PUT", "tag")) > 1)
        make(store, "w", STASIS_STORE_TIMEOUT="1000")
        first, second, *_ = link.seen("PUT", "tag")
        equal(second.target, first.target)
    equal(store.tags(), ["w.v1"])


@pytest.mark.long(but=["registry"])
def test_a_lost_answer_to_the_last_request(make, server, link):
    store = server.store(via=link)
    rule = link.inject("lost-answer", times=1, method="PUT", when=is_version)
    equal((make(store, "w"), rule.hits, store.tags()), ("w@1", 1, ["w.v1"]))


def test_an_outcome_that_stays_unknown_is_withdrawn(make, minio):
    with Link(minio) as link:
        store = minio.store(via=link)
        sent = link.inject("lost-answer", method="PUT", when=is_version)
        link.inject("server-error", method="GET", when=lambda request: sent.hits and is_version(request))
        check(make(store, "w", must=False, STASIS_STORE_TIMEOUT="3").returncode, "the writer has succeeded")
    expect(sent.hits, "the tag to have been written")
    equal(store.versions(), [])


def test_a_registry_that_cannot_delete(machine, make):
    with stores.Registry(deletion=False) as registry:
        store = machine.use(registry.store())
        equal([make(store, "w"), make(store, "w")], ["w@1", "w@2"])
        equal(machine.call("gc")["items"], [])
        equal(code_of(machine.start("delete", "w@1")), "store-refused")
        equal(machine.snapshots(), {"w@1": "complete", "w@2": "complete"})


def test_shared_objects_are_freed_with_their_last_snapshot(machine, make, minio):
    store = machine.use(minio.store())
    for own in "ab":
        make(store, own, f"shared={4 * MIB}", f"{own}={3 * MIB}")
    equal(machine.call("gc", "--max-size", "11MiB")["items"], [])
    before = store.objects()
    tried = machine.call("gc", "--max-size", "8MiB", "--dry-run")
    equal((items_of(tried), tried["bytes"] // MIB, len(store.tags())), ([("snapshot", "a")], 3, 2))
    deleted = machine.call("gc", "--max-size", "8MiB")
    equal((items_of(deleted), deleted["bytes"], store.objects()), ([("snapshot", "a")], 0, before))
    contains(str(deleted["notes"]), "freed-later")
    equal((machine.call("gc", "--grace", "0s", "--dry-run")["bytes"], store.objects()), (tried["bytes"], before))
    freed = machine.call("gc", "--grace", "0s")
    equal((items_of(freed), freed["bytes"]), ([("trash", "a")], sum(before.values()) - sum(store.objects().values())))
    check(machine.call("verify", "b")["sound"], "a sound snapshot")
    last = machine.call("gc", "--keep", "0", "--grace", "0s")
    equal((items_of(last), last["bytes"] // MIB, store.objects(), store.tags()), ([("snapshot", "b")], 7, {}, []))


def test_purge_frees_only_the_versions_that_it_names(machine, make, minio):
    store = machine.use(minio.store())
    layers = {}
    for name, own in (("w", "a"), ("w", "b"), ("w", "c"), ("v", "d")):
        tag = make(store, name, f"shared={4 * MIB}", f"{own}={3 * MIB}").replace("@", ".v")
        layers[own] = {layer["digest"].removeprefix("sha256:") for layer in store.document(tag)["layers"]}
    expect(layers["a"] & layers["c"], "a shared pack")
    for reference in ("w@1", "w@2", "v@1"):
        machine.call("delete", reference)
    machine.call("gc", "--purge", "w@1")
    equal(set(store.objects()), layers["b"] | layers["c"] | layers["d"])
    machine.call("gc", "--purge", "w")
    equal(set(store.objects()), layers["c"] | layers["d"])
    check(machine.call("verify", "w")["sound"], "a sound snapshot")
    equal(code_of(machine.start("gc", "--purge", "../w")), "snapshot-id")
    # The operator's Job looks for these words, and tries again.
    make(store, "dead", DIE="1")
    contains(str(machine.call("gc", "--purge", "v")["notes"]), "Unused objects remain: 'dead' is being written")


def test_a_registry_frees_the_space_itself(machine, make, registry):
    store = machine.use(registry.store())
    make(store, "w", f"only-here={3 * MIB}")
    result = machine.call("gc", "--keep", "0", "--grace", "0s")
    equal((result["bytes"], store.tags()), (0, []))
    contains(str(result["notes"]), "The registry frees 3.0 MiB")


def test_what_keeps_orphans(machine, make, minio):
    store = machine.use(minio.store())
    store.write_object("0" * 64, b"orphan")
    equal(machine.call("gc")["items"], [], "within the grace period")
    make(store, "dead", DIE="1")
    contains(str(machine.call("gc", "--grace", "0s")["notes"]), "'dead' is being written")
    upload, = store.tags()
    expired = store.document(upload)
    expired["annotations"]["stasis.date"] = "1000"
    put_tag(store, upload, expired)
    put_tag(store, "unknown", [])
    result = machine.call("gc", "--grace", "0s")
    equal((items_of(result), len(store.objects())), ([("staging", "dead")], 1))
    contains(str(result["notes"]), "Unused objects remain: the tag 'unknown'")
    minio.call("DELETE", store.path("_tags", "unknown"))
    result = machine.call("gc", "--grace", "0s")
    equal((items_of(result), result["bytes"], store.objects(), store.tags()), ([("objects", "")], 6, {}, []))


def test_a_writer_sends_again_what_a_sweep_has_removed(machine, make, minio):
    # The sweep stands just before its first deletion until the writer has skipped the object.
    with Link(minio) as link, concurrent.futures.ThreadPoolExecutor(1) as pool:
        store = machine.use(minio.store(via=link))
        make(store, "w", f"big={3 * MIB}")
        machine.call("delete", "w")
        waiting = threading.Event()
        deletions = link.inject(lambda _: waiting.wait(120) and None, method="DELETE", kind="object")
        sweep = machine.begin("gc", "--grace", "0s")
        wait_until(lambda: deletions.hits, "a deletion")
        link.inject(lambda _: waiting.set(), method="GET", when=lambda request: "_sweep." in request.target)
        writer = pool.submit(make, store, "w", f"big={3 * MIB}")
        expect(machine.answer_of(sweep)["bytes"] > 3 * MIB, "the pack to be removed")
        writer.result()
        check(machine.call("verify", "w")["sound"], "a sound snapshot")


def test_the_cache_forgets_what_is_deleted(machine, make, minio, folder):
    store = machine.use(minio.store(), STASIS_CACHE=folder / "cache")

    def cached():
        return sum(path.stat().st_blocks for path in (folder / "cache").rglob("*")) * 512 // MIB

    for name in "abc":
        make(store, name, f"{name}={3 * MIB}")
        machine.call("prefetch", name)
    equal(cached(), 9)
    machine.call("delete", "a")
    equal(cached(), 6)
    minio.call("DELETE", store.path("_tags", "b.v1"))
    contains(items_of(machine.call("gc")), ("cache", ""))
    equal(cached(), 3)


def test_completion(machine, make, minio):
    with Link(minio) as link:
        store = minio.store(via=link)
        make(store, "web")

        def complete():
            return run(machine.program, "__complete", "--", "inspect", "--store", store.url, "w", timeout=100,
                       env=os.environ | store.environment | {"STASIS_STORE_TIMEOUT": "1000"}).stdout

        contains(complete(), "web")
        link.black_hole()
        check("web" not in complete(), "a name without an answer")


@needs_root
def test_ps_knows_only_what_the_store_answers(machine, minio):
    with Link(minio) as link:
        store = machine.use(minio.store(via=link))
        machine.save(megabytes=1)
        machine.use(store, STASIS_STORE_TIMEOUT=1000)

        def state():
            return machine.call("ps")["workloads"][0]["state"]

        equal(state(), "saved")
        minio.call("DELETE", store.path("_tags", "w.v1"))
        equal(state(), "ended")
        link.black_hole()
        equal(state(), "saved")


@needs_root
def test_kept_names_go_with_the_snapshot(machine, minio, folder):
    machine.use(minio.store())
    (folder / "files").mkdir()
    source = machine.run("w", [], [str(program("tests/root/workloads/workload")), "link-remap",
                                   "--dir", str(folder / "files")])
    source.wait_ready()
    next((folder / "files").rglob("kept*")).rename(folder / "elsewhere")  # or the snapshot would use this name
    machine.checkpoint("w", "--leave-running")
    at_once = ["gc", "--grace", "0s"]
    for command, links in ((at_once, 1), (["delete", "w"], 1), (["gc"], 1), (at_once, 0)):
        machine.call(*command)
        equal(len(list((folder / "files").rglob(".stasis-remap-*"))), links, f"links after {command}")


def begin_member(machine, store, rank, **variables):
    machine.use(store, **variables)
    return machine.begin("checkpoint", f"w{rank}", "--id", "pair", "--member", f"{rank}/2")


@pytest.mark.long(but=["minio"])
@needs_root
def test_group(machine, store):
    members = [machine.start_workload(f"w{rank}", 1) for rank in range(2)]
    for command in [begin_member(machine, store, rank) for rank in range(2)]:
        machine.answer_of(command)
    for member in members:
        expect_gone(member)
    for command in [machine.begin("restore", f"pair-{rank}", "--detach") for rank in range(2)]:
        check(alive(machine.answer_of(command)["pid"]), "a member does not run")
    equal(machine.snapshots(), {"pair-0@1": "complete", "pair-1@1": "complete"})
    machine.call("delete", "pair-1")
    equal(machine.snapshots(), {"pair-0@1": "damaged"})
    for name in machine.running():
        machine.call("stop", "--timeout", "0", name)
    machine.call("gc", "--keep", "0")
    equal(store.versions(), ["pair-0.v1"], "a young orphan")
    machine.call("gc", "--keep", "0", "--grace", "0s")
    equal(store.versions(), [])


@pytest.mark.long(but=["killed"])
@needs_root
@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGINT], ids=["killed", "interrupted"])
def test_a_member_goes(machine, minio, number):
    store = minio.store()
    members = [machine.start_workload(f"w{rank}", 1) for rank in range(2)]
    other, going = begin_member(machine, store, 0), begin_member(machine, store, 1, STASIS_FAULT="capture-frozen:stop")
    with stopped_at(going, "capture-frozen"):
        going.send_signal(number)
    equal(code_of(machine.finish(other)), "group-failed")
    machine.finish(going)
    for member in members:
        member.expect(2)
    equal(store.versions(), [])
    if number == signal.SIGINT:
        equal([tag for tag in store.tags() if tag.startswith("_upload.")], [])
