# SPDX-License-Identifier: Apache-2.0
"""An object that is damaged, archived or denied is named, and spoils only the snapshots that need it."""
import itertools
import json
import os

import pytest
from machine import code_of

from harness import contains, equal, expect, run, stores
from harness.cloud_servers import AZURE_VERSION, shared_access_signature
from harness.link import Link
from harness.plugin import needs_root
from harness.stores import AZURE_ACCOUNT, BUCKET

LOSSES = {
    "damaged": lambda store, digest: store.damage(digest),
    "missing": lambda store, digest: store.remove(digest),
    "short": lambda store, digest: store.write_object(digest, store.read_object(digest)[:-9000]),
}


def layers_of(store, tag):
    """The manifest, the table of chunks, and the packs."""
    return [layer["digest"].removeprefix("sha256:") for layer in store.document(tag)["layers"]]


def problems_of(machine):
    return {one["reference"]: one.get("problem") for one in machine.call("list")["snapshots"]}


def expect_named(machine, folder, store, digest):
    for command in (["verify", "w"], ["prefetch", "w"], ["restore", "w", "--detach"],
                    ["copy", store.url, folder / "plain", "w"], ["copy", store.url, f"packs://{folder}/other", "w"]):
        machine.store = [] if command[0] == "copy" else ["--store", store.url]
        done = machine.start(*command)
        equal(done.returncode, 4, done.stderr)
        contains(done.stdout + done.stderr, digest)


@needs_root
@pytest.mark.parametrize("kind, loss", [*itertools.product(["folder", "minio"], LOSSES), ("registry", "damaged")])
@pytest.mark.long(but=["folder-damaged"])
def test_errors_name_the_object(machine, folder, request, kind, loss):
    store = stores.FolderStore(folder / "store") if kind == "folder" else request.getfixturevalue(kind).store()
    machine.use(store)
    machine.save()
    layers = layers_of(store, "w.v1")
    for number, digest in enumerate([store.largest_object(), layers[0], layers[1], layers[-1]]):
        machine.use(store, STASIS_CACHE=folder / f"cache-{number}")
        kept = store.read_object(digest)
        LOSSES[loss](store, digest)
        expect_named(machine, folder / str(number), store, digest)
        store.write_object(digest, kept)
    machine.use(store, STASIS_CACHE=folder / "cache-0")
    machine.expect_restored()


def test_verify_names_all_objects_and_only_those(machine, make, folder):
    store = machine.use(stores.FolderStore(folder / "store"))
    make(store, "w", "memory:7=40000000", "large=20000000")
    packs = store.packs("w.v1")
    for pack in packs[::2]:
        store.damage(pack)
    store.remove(packs[2])
    report = machine.start("verify", "w").stdout
    equal([pack in report for pack in packs], [number % 2 == 0 for number in range(len(packs))])
    contains(report, f"{packs[0]} is damaged", f"{packs[2]} is missing")


@pytest.fixture
def bucket(machine, minio):
    """A store with the attribute `link`."""
    with Link(minio) as link:
        store = machine.use(minio.store(via=link))
        store.link = link
        yield store


def refuse(store, fault, names, method="GET"):
    return store.link.inject(fault, method=method, when=lambda request: request.target.rpartition("/")[2] in names)


@pytest.mark.parametrize("fault, code", [("archived", "store-refused"), ("denied", "store-denied")],
                         ids=["archived", "denied"])
@pytest.mark.parametrize("what", ["pack", "table", "manifest", "tag"])
@pytest.mark.long(but=["pack-archived", "tag-archived"])
def test_other_snapshots_go_on_and_nothing_is_lost(machine, make, folder, bucket, what, fault, code):
    for name, file in (("a", "x"), ("a", "y"), ("b", "z"), ("gone", "g")):
        make(bucket, name, f"{file}=3000000")
    manifest, table, pack = layers_of(bucket, "a.v2")[:3]
    name = {"pack": pack, "table": table, "manifest": manifest, "tag": "a.v2"}[what]
    unused = set(bucket.packs("gone.v1"))
    refuse(bucket, fault, [name])
    equal(machine.snapshots(), {"a@1": "complete", "a@2": "unreadable", "b@1": "complete", "gone@1": "complete"})
    contains(problems_of(machine)["a@2"], name, f"[{code}]")
    equal(code_of(machine.start("verify", "a@2")), code)

    make(bucket, "a", "y=3000000", "z=10")
    machine.call("verify", "a@3")
    for reference in ("a@3", "gone"):
        machine.call("delete", reference)
    answer = machine.call("gc", "--keep", "1", "--grace", "0s")
    if what == "tag":
        contains(str(answer["notes"]), "'a.v2' is unreadable")
    else:
        equal(unused & set(bucket.objects()), set())

    machine.store = []
    done = machine.start("copy", bucket.url, folder / "plain")
    equal(code_of(done), code)
    equal(sorted(path.parts[-3] for path in folder.glob("plain/*/versions/1")), ["a", "b"])
    machine.use(bucket)
    bucket.link.restore()
    for reference in ("a@1", "a@2", "b@1"):
        machine.call("verify", reference)


@pytest.mark.long
def test_retention_applies_to_a_version_with_an_archived_pack(machine, make, bucket):
    for file in "xy":
        make(bucket, "a", f"{file}=100000")
    refuse(bucket, "archived", bucket.packs("a.v1"))
    machine.call("gc", "--keep", "1", "--grace", "0s")
    equal((machine.snapshots(), set(bucket.objects())), ({"a@2": "complete"}, set(layers_of(bucket, "a.v2"))))


@pytest.mark.long
def test_gc_deletes_what_it_may_and_fails_for_the_rest(machine, make, bucket):
    make(bucket, "a", "x=20000000")
    pack = bucket.largest_object()
    refuse(bucket, "denied", [pack], "DELETE")
    machine.call("delete", "a")
    done = machine.start("gc", "--grace", "0s")
    equal((done.returncode, list(bucket.objects()), bucket.tags()), (1, [pack], []))
    contains(str([item.get("problem") for item in json.loads(done.stdout)["items"]]), pack, "[store-denied]")


@pytest.mark.long
def test_an_archived_pack_that_no_snapshot_has_is_replaced(machine, make, bucket):
    make(bucket, "a", "x=3000000")
    (pack,) = bucket.packs("a.v1")
    machine.call("delete", "a")
    bucket.link.inject("archived", method="GET", when=lambda request: request.digest == pack and not any(
        put.digest == pack for put in bucket.link.seen("PUT", "object")[sent:]))
    sent = len(bucket.link.seen("PUT", "object"))
    make(bucket, "b", "x=3000000")
    equal(bucket.packs("b.v1"), [pack])
    machine.call("verify", "b")

    machine.call("delete", "b")
    refuse(bucket, "archived", [pack])
    contains(make(bucket, "c", "x=3000000", must=False).stderr, pack, "--no-share")
    equal(bucket.versions(), [])


def change_blob(store, path, query, headers):
    """As a lifecycle rule or a backup tool would."""
    status, body = store.server.send("PUT", f"/{AZURE_ACCOUNT}{path}?{shared_access_signature()}{query}", b"",
                                     {"x-ms-version": AZURE_VERSION} | headers)
    expect(status in (200, 201), f"a success for {path}, seen {status} {body}")


@needs_root
@pytest.mark.parametrize("archived", ["packs", "everything", "trash"])
@pytest.mark.long(but=["everything"])
def test_a_workload_is_saved_again_beside_archived_blobs(machine, azurite, folder, archived):
    store = machine.use(azurite.store())
    (folder / "weights").write_bytes(os.urandom(24 << 20))
    machine.start_workload(megabytes=24, file=folder / "weights")
    machine.checkpoint("w", "--leave-running")
    digests = store.packs("w.v1") if archived == "packs" else store.objects()
    paths = [store.path("_objects", digest) for digest in digests]
    if archived == "trash":
        machine.call("delete", "w")
    for path in paths + [store.path("_tags", "w.v1")] * (archived == "everything"):
        change_blob(store, path, "&comp=tier", {"x-ms-access-tier": "Archive"})
    if archived != "trash":
        contains(problems_of(machine)["w@1"], "BlobArchived")
    machine.checkpoint("w")
    machine.expect_restored()


@pytest.mark.long
def test_blobs_with_snapshots_and_folders_do_no_harm(machine, make, azurite, folder):
    def back_up(kind, name):
        change_blob(store, store.path(kind, name), "&comp=snapshot", {})

    store = machine.use(azurite.store())
    make(store, "a", "x=20000000")
    make(store, "b", "y=100000")
    for marker in ("", "/_objects", "/_objects/", "/_tags", "/_tags/"):
        change_blob(store, f"/{BUCKET}/{store.name}{marker}", "",
                    {"x-ms-blob-type": "BlockBlob", "x-ms-meta-hdi_isfolder": "true"})
    pack = store.largest_object()
    back_up("_objects", pack)
    back_up("_tags", "a.v1")
    machine.call("delete", "a")
    back_up("_tags", next(tag for tag in store.tags() if tag.startswith("_trash.")))
    equal(machine.snapshots(), {"b@1": "complete"})
    for _ in range(2):
        contains(str(machine.call("gc", "--grace", "0s")["notes"]), pack, "SnapshotsPresent", "[objects-remain]")
    equal(set(store.objects()), {"", pack, *layers_of(store, "b.v1")})
    machine.store = []
    machine.call("copy", store.url, folder / "plain")
    machine.use(store)
    make(store, "a", "x=20000000")
    for name in "ab":
        machine.call("verify", name)


@needs_root
def test_a_file_of_a_folder_may_not_be_read(machine, make, folder):
    store = machine.use(stores.FolderStore(folder / "store"))
    for name in "ab":
        make(store, name, f"{name}=100000")
    (store.folder / "_objects" / store.packs("a.v1")[0]).chmod(0)
    listed = run("setpriv", "--bounding-set=-dac_override,-dac_read_search", machine.program, "--root", machine.root,
                 *machine.store, "--json", "list")
    equal([one["state"] for one in json.loads(listed.stdout)["snapshots"]], ["unreadable", "complete"])
