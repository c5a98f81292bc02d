# SPDX-License-Identifier: Apache-2.0
"""What is special about an object store in a folder (packs://). test-conformance.py has what all stores do."""
import contextlib
import json
import os
import signal
import stat

import pytest
from machine import code_of

from harness import contains, equal, expect, run, stores, wait_until
from harness.fault_points import await_stop
from harness.plugin import needs_root

pytestmark = needs_root


@pytest.fixture
def store(machine, folder):
    return machine.use(stores.FolderStore(folder / "new folder" / "store"))


@contextlib.contextmanager
def small_disk(path):
    path.mkdir(parents=True)
    run("mount", "-t", "tmpfs", "-o", "size=32m", "tmpfs", path)
    try:
        yield
    finally:
        run("umount", "--lazy", path)


def fill(path):
    with contextlib.suppress(OSError), path.open("ab", buffering=0) as file:
        while True:
            file.write(bytes(1 << 20))


def test_the_life_of_a_snapshot(machine, store, folder):
    del machine.local["STASIS_CACHE"]
    equal(machine.snapshots(), {})
    expect(not store.folder.exists(), "no folder before the first checkpoint")
    machine.save(megabytes=4)
    equal(store.tags(), ["w.v1"])
    modes = {stat.filemode(path.lstat().st_mode) for path in [store.folder, *store.folder.rglob("*")]}
    equal(modes, {"drwx------", "-rw-------"})
    machine.expect_restored()
    expect(not (folder / "root/.cache").exists(), "no cache by default")
    received = [machine.call("prefetch", "w", "--cache", f"{folder}/cache")["traffic"]["received"] for _ in range(2)]
    expect(received[0] > 4e6 > 400 * received[1], f"a second prefetch to read only the tag, seen {received}")
    expect(machine.call("restore", "w", "--detach", "--cache", f"{folder}/cache")["traffic"]["cached"] > 4e6,
           "a cache on request")
    machine.call("stop", "--timeout", "0", "w")

    store.damage(store.largest_object())
    equal(code_of(machine.start("restore", "w", "--detach")), "snapshot-damaged")
    machine.call("delete", "w")
    machine.call("gc", "--grace", "0")
    equal((store.tags(), store.objects()), ([], {}))


def test_links_in_the_folder_are_not_followed(machine, store, folder):
    machine.save(megabytes=1)
    for path in (store.folder / "_objects" / store.largest_object(), store.folder / "_tags/w.v1",
                 store.folder / "_objects"):
        path.rename(folder / "outside")
        path.symlink_to(folder / "outside")
        equal(code_of(machine.start("restore", "w", "--detach")),
              "store-folder" if path.is_dir() else "snapshot-damaged", path.name)
        path.unlink()
        (folder / "outside").rename(path)
    (folder / "link").symlink_to(store.folder)
    machine.use(stores.FolderStore(folder / "link"))
    expect(machine.call("verify", "w")["sound"], "a sound snapshot behind a link to the folder itself")


def test_gc_removes_what_a_killed_writer_has_left(machine, store, folder):
    machine.store = []
    machine.save(megabytes=4)
    machine.variables["STASIS_FAULT"] = "transfer-written:stop"
    copy = machine.begin("copy", folder / "root", store.url)
    transfer = await_stop(copy, "transfer-written")
    os.kill(transfer, signal.SIGKILL)  # first, or it would remove the file when its owner ends
    copy.kill()
    copy.wait()
    wait_until(lambda: not os.path.exists(f"/proc/{transfer}/exe"), "the end of stasis-transfer")
    left = store.objects()
    expect(left, "a file of the killed writer")
    machine.use(store)
    for tag in store.tags():  # the reservation, which would expire in ten minutes
        (store.folder / "_tags" / tag).unlink()
    machine.call("gc", "--grace", "0", "--dry-run")
    machine.call("gc")
    expect(left.keys() <= store.objects().keys(), "the files to stay for the grace period")
    machine.call("gc", "--grace", "0")
    equal(store.objects(), {})


@pytest.mark.long
def test_a_full_disk(machine, store):
    with small_disk(store.folder):
        machine.save("old", megabytes=4)
        workload = machine.start_workload(megabytes=40)
        done = machine.start("checkpoint", "w")
        equal(code_of(done), "disk-full")
        contains(done.stderr, str(store.folder))
        workload.expect(2)
        equal(store.tags(), ["old.v1"])

        fill(store.folder / "of another program")
        machine.call("delete", "old")
        machine.call("gc", "--grace", "0")
        equal((store.tags(), store.objects()), ([], {}))


def test_doctor_with_the_folder_of_another_user_and_a_read_only_one(machine, store):
    def examine():
        findings = json.loads(machine.start("doctor").stdout)["findings"]
        return {found["code"]: found["level"] for found in findings}

    machine.local["STASIS_CRIU"] = "/nonexistent"
    with small_disk(store.folder):
        os.chown(store.folder, 1234, 1234)
        store.folder.chmod(0o700)
        levels = examine()
        for name in ("list", "read", "write", "delete", "exclusive", "ranges", "clock"):
            equal(levels.get(f"store-{name}"), "ok", name)
        equal((store.tags(), store.objects()), ([], {}))
        run("mount", "-o", "remount,ro", store.folder)
        equal(examine().get("store-read-only"), "warning")


def test_inspect_shows_where_the_bytes_are(machine, store):
    def footprint(name):
        return machine.call("inspect", name)["footprint"]

    machine.start_workload(megabytes=4)
    machine.checkpoint("w", "--id", "one", "--leave-running")
    alone = footprint("one")
    packs = sum(layer["size"] for layer in store.document("one.v1")["layers"][2:])
    expect(4e6 < alone["stored"] <= packs and alone["shared"] == 0, f"{alone} in packs of {packs} bytes")
    machine.checkpoint("w", "--id", "two")
    second = footprint("two")
    expect(4e6 < second["shared"] < second["stored"], f"the random memory is shared: {second}")
    expect(footprint("one")["shared"] >= second["shared"], "the first one shares them, too")
    machine.call("delete", "one")
    equal(footprint("two"), second | {"shared": 0})

    store.damage(store.document("two.v1")["layers"][1]["digest"].partition(":")[2])
    equal(footprint("two")["error"]["code"], "snapshot-damaged")
