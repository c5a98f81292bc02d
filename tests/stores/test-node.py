# SPDX-License-Identifier: Apache-2.0
"""A node whose disk is small and slow. The speeds here differ by a factor of a hundred or more."""
import contextlib
import json
import os
import pathlib

import pytest
from machine import code_of

from harness import contains, equal, expect, run
from harness.link import Link
from harness.plugin import needs_root
from harness.slow_disk import SlowDisk
from harness.snapshotctl import expect_gone

MIB = 1 << 20
pytestmark = needs_root


@pytest.fixture
def server(minio):
    return minio


@pytest.fixture
def disk(folder):
    with contextlib.ExitStack() as stack:
        yield SlowDisk(stack, str(folder), 1024 * MIB, 500e3, private=True)


@pytest.fixture
def small_scratch(machine):
    scratch = pathlib.Path(machine.root, ".scratch")
    scratch.mkdir(parents=True)
    run("mount", "-t", "tmpfs", "-o", "size=12m", "tmpfs", scratch)
    yield
    run("umount", "--lazy", scratch)


def write_model(folder, megabytes):
    header = json.dumps({"w": {"dtype": "U8", "shape": [megabytes * MIB], "data_offsets": [0, megabytes * MIB]}})
    header += " " * (-len(header) % 8)
    path = folder / "model.safetensors"
    path.write_bytes(len(header).to_bytes(8, "little") + header.encode() + os.urandom(megabytes * MIB))
    return path


def write_profile(folder, model):
    profile = folder / "profile.json"
    profile.write_text(json.dumps({"name": "test", "model": {"variables": ["TEST_MODEL"]}}))
    return profile, {"TEST_MODEL": str(model)}


def notes_of(answer):
    return " ".join(map(str, answer["notes"]))


def referred_megabytes(machine, snapshot):
    return round(machine.call("inspect", snapshot)["footprint"]["referred"] / MIB)


@pytest.mark.usefixtures("small_scratch")
def test_a_snapshot_needs_no_room_on_the_disk(machine, store, folder):
    model = write_model(folder, 120)
    machine.use(store)
    workload = machine.start_workload(megabytes=120, file=model)
    machine.checkpoint("w", "--id", "stored", "--leave-running")
    answer = machine.checkpoint("w", "--id", "referred", "--model", model, "--no-share")
    expect_gone(workload)
    expect(answer["traffic"]["sent"] < 12 * MIB, f"no weights to be sent: {answer['traffic']}")
    equal([referred_megabytes(machine, name) for name in ("stored", "referred")], [0, 120])
    machine.expect_restored("stored")
    machine.expect_restored("referred")


def test_weights_are_stored_if_their_volume_is_slower_than_the_store(machine, store, folder, disk):
    model = write_model(disk.path, 16)
    profile, variables = write_profile(folder, model)
    machine.local |= variables
    machine.use(store)
    machine.start_workload(megabytes=16, file=model)
    os.sync()
    contains(notes_of(machine.checkpoint("w", "--id", "fast", "--leave-running", "--profile", profile)),
             "[model-referred]")
    with disk.limited():
        contains(notes_of(machine.checkpoint("w", "--id", "slow", "--leave-running", "--profile", profile)),
                 "and the store at least")
        machine.checkpoint("w", "--id", "chosen", "--profile", profile, "--model", model)
    equal([referred_megabytes(machine, name) for name in ("fast", "slow", "chosen")], [16, 0, 16])
    used = {layer["digest"][7:] for version in store.versions() for layer in store.document(version)["layers"]}
    equal([size for digest, size in store.objects().items() if digest not in used and size > MIB], [],
          "what the measurement has left")
    model.unlink()
    machine.expect_restored("slow")


def test_a_restore_waits_neither_to_fill_a_slow_cache_nor_to_read_it(machine, store, disk):
    def restore():
        answer = machine.call("restore", "w", "--detach")
        machine.call("stop", "--timeout", "0", answer["name"])
        return answer

    machine.use(store)
    machine.save(megabytes=64)
    machine.use(store, STASIS_CACHE=disk.path / "cache", STASIS_CACHE_SIZE="500M")
    with disk.limited():
        contains(notes_of(restore()), "has not kept up with the store")
    machine.call("prefetch", "w")
    with disk.limited():
        expect(restore()["traffic"]["received"] < MIB, "the page cache to be used")
    run("umount", disk.path)  # empties the page cache
    run("mount", disk.device, disk.path)
    with disk.limited():
        expect(restore()["traffic"]["received"] > 60 * MIB, "the store to be used")
        machine.expect_restored()


@pytest.mark.parametrize("options", [[], ["--leave-running"]], ids=["ends", "continues"])
@pytest.mark.long(but=["ends"])
def test_a_store_fails_while_the_source_is_saved(machine, server, options):
    workload = machine.start_workload(megabytes=200)
    with Link(server) as link:
        store = machine.use(server.store(via=link))
        link.inject("expired", method="PUT", kind="object",
                    when=lambda request: int(request.headers["content-length"]) > MIB)
        done = machine.start("checkpoint", "w", *options)
    equal(code_of(done), "store-denied", done.stderr)
    equal(store.versions(), [])
    workload.expect(2)
