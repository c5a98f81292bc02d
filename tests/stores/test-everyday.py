# SPDX-License-Identifier: Apache-2.0
"""What users do with a store, with each real server."""
import pathlib

import pytest
from machine import code_of, expect_no_secret

from harness import contains, equal, expect, stores, tree, wait_until
from harness.link import Link
from harness.plugin import needs_root
from harness.processes import arguments_of
from harness.snapshotctl import Workload, expect_gone

pytestmark = needs_root


def test_the_life_of_a_snapshot(machine, store):
    machine.use(store)
    equal(machine.snapshots(), {})
    workload = machine.start_workload()
    equal(machine.checkpoint("w", "--leave-running")["version"], "1")
    workload.expect(2)
    equal(machine.checkpoint("w")["version"], "2")
    expect_gone(workload)
    equal(store.tags(), ["w.v1", "w.v2"])
    equal(sorted(machine.snapshots()), ["w@1", "w@2"])
    contains(str(machine.call("inspect", "w@1")), "random-workload.py")
    expect(machine.call("verify", "w")["sound"], "a sound snapshot")

    machine.expect_restored("w", 3)
    machine.expect_restored("w@1", 2)
    machine.call("delete", "w@2")
    equal(store.versions(), ["w.v1"])
    machine.expect_restored("w", 2)
    equal(code_of(machine.start("restore", "w@2", "--detach")), "snapshot-missing")


@pytest.mark.long(but=["minio"])
def test_gc(machine, store):
    machine.use(store)
    machine.start_workload(megabytes=4)
    for _ in range(3):
        machine.checkpoint("w", "--leave-running")
    machine.call("stop", "--timeout", "0", "w")
    planned = machine.call("gc", "--keep", "1", "--dry-run")["items"]
    equal(sorted(item["version"] for item in planned), ["1", "2"])
    equal(len(store.versions()), 3)
    machine.call("gc", "--keep", "1")
    equal(store.versions(), ["w.v3"])
    machine.expect_restored()


@pytest.mark.long
def test_a_rehearsal(machine, store):
    machine.use(store)
    workload = machine.start_workload(megabytes=4)
    machine.checkpoint("w", "--rehearse")
    expect_gone(workload)
    machine.expect_restored()


@pytest.mark.long
def test_a_group(machine, store):
    machine.use(store)
    sources = [machine.start_workload(f"rank-{rank}", megabytes=4) for rank in range(2)]
    for command in [machine.begin("checkpoint", f"rank-{rank}", "--id", "pair", "--member", f"{rank}/2")
                    for rank in range(2)]:
        machine.answer_of(command)
    for source in sources:
        expect_gone(source)
    equal(store.versions(), ["pair-0.v1", "pair-1.v1"])
    for command in [machine.begin("restore", f"pair-{rank}", "--detach") for rank in range(2)]:
        answer = machine.answer_of(command)
        Workload(answer["name"], answer["pid"], answer["log"]).expect(2)


@pytest.mark.parametrize("harm", ["damage", "remove"])
@pytest.mark.long(but=["minio-damage"])
def test_a_pack_that_was_harmed_in_the_store(machine, store, harm):
    machine.use(store)
    machine.save()
    getattr(store, harm)(store.largest_object())
    equal(machine.start("verify", "w").returncode, 4)
    equal(code_of(machine.start("restore", "w", "--detach")), "snapshot-damaged")
    equal(machine.running(), [])


@pytest.mark.long
def test_stores_below_each_other_are_separate(machine, server):
    outer = machine.use(server.store())
    machine.save(megabytes=4)
    machine.use(server.store(f"{outer.name}/team"))
    equal(machine.snapshots(), {})
    machine.call("gc", "--keep", "0")
    machine.save("inner", megabytes=4)
    machine.use(outer)
    equal(list(machine.snapshots()), ["w@1"])
    machine.expect_restored()


@pytest.mark.long(but=["minio"])
def test_readers_write_nothing(machine, server, link):
    machine.use(server.store(via=link))
    machine.save(megabytes=4)
    link.forget()
    for command in (["list"], ["inspect", "w"], ["verify", "w"]):
        machine.call(*command)
    machine.expect_restored()
    equal({request.method for request in link.seen()}, {"GET"})


@pytest.mark.parametrize("name", list(stores.SERVERS))
@pytest.mark.long(but=["registry"])
def test_a_private_authority(machine, name):
    with stores.SERVERS[name](tls=True) as server:
        machine.use(server.store())
        machine.save(megabytes=4)
        machine.expect_restored()
        del machine.variables["STASIS_STORE_CA"]
        # Reading the machine's own authorities counts as connecting, and is slow beside other suites.
        machine.variables["STASIS_STORE_TIMEOUT"] = "120"
        equal(code_of(machine.start("list")), "store-untrusted")


@pytest.mark.parametrize("name", ["minio", "registry"])
@pytest.mark.long
def test_no_secret_shows(machine, folder, name):
    """Machine looks at all output. This looks at command lines while requests are sent, at files, and at the store."""
    lines = set()

    def note_command_lines(_):
        lines.update(arguments_of(pid) for pid in tree(machine.commands[-1].pid))

    with stores.Registry(htpasswd=True) if name == "registry" else stores.Minio() as server, Link(server) as link:
        store = machine.use(server.store(via=link), STASIS_CACHE=folder / "cache")
        link.inject("server-error", times=2, kind="object")
        link.inject(note_command_lines)
        machine.start_workload(megabytes=4)
        machine.checkpoint("w", "--keep-logs")
        restored = machine.restore("w")
        machine.call("inspect", "w")
        machine.call("inspect", "w", "--html", str(folder / "page.html"))
        machine.start("doctor")
        expect_no_secret(pathlib.Path(f"/proc/{restored.pid}/environ").read_bytes(), "the workload's environment")
        link.restore()
        link.inject("expired")
        equal(code_of(machine.start("verify", "w")), "store-denied")

        contains("".join(lines), "stasis-transfer")
        expect_no_secret("".join(lines), "a command line")
        for digest in store.objects():
            expect_no_secret(store.read_object(digest), f"the object {digest}")
        expect_no_secret(str(store.document("w.v1")), "the document")
        wait_until(lambda: not link.connections, "all commands to hang up")
    for path in folder.rglob("*"):
        if path.is_file():
            expect_no_secret(path.read_bytes(), path)
