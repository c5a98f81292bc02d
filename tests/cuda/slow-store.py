# SPDX-License-Identifier: Apache-2.0
"""Saves to and restores from a store that has no directory, and answers each read late."""
import json
import os

import pytest
from groups import Pair
from preloaded import Program
from support import program

from harness import check, equal, programs
from harness.slow_store import SlowStore

pytestmark = pytest.mark.fake_only


@pytest.fixture(name="store")
def slow_store(setup, monkeypatch):
    store = SlowStore(setup.folder)
    script = setup.folder / "snapshotctl"
    script.write_text(f'#!/bin/sh\nexec "{store.snapshotctl}" --store "{store.url}" "$@"\n')
    script.chmod(0o755)
    monkeypatch.setenv("SNAPSHOTCTL", str(script))
    yield store
    equal(list(setup.folder.glob("store/.scratch/*")), [], "local copies that are left")


def tree_workload(setup, kind):
    (setup.folder / "files").mkdir()
    return Program(setup, programs.program("tests/root/workloads/workload"), kind, "--dir", setup.folder / "files",
                   memory="driver")


def save_and_restore(store, source):
    source.verify()
    equal(source.save()["path"], f"{store.url}/{source.name}/versions/1")
    store.forget_reads()
    source.restore()
    source.verify()


@pytest.mark.long
def test_tree(setup, store):
    save_and_restore(store, tree_workload(setup, "big-memory"))
    store.expect_many_reads()


def test_deleted_files(setup, store):
    """Their restore needs a lock that all restores of the snapshot share"""
    save_and_restore(store, tree_workload(setup, "deleted-file"))


@pytest.mark.long
def test_gpu(setup, store):
    save_and_restore(store, Program(setup, program("CUDA_DIRECT_WORKLOAD"), "--memory", "192M"))
    store.expect_many_reads()


def test_group(setup, store):
    pair = Pair(setup)
    pair.store = store.data
    pair.save()
    equal(pair.snapshots(), ["pair-0@1", "pair-1@1"])
    pair.resume()
    pair.verify()


def test_commands(setup, store):
    source = Program(setup, program("CUDA_DIRECT_WORKLOAD"), "--memory", "5M")
    source.save()
    equal([entry["state"] for entry in source.must("list")["snapshots"]], ["complete"])
    check(source.must("verify", source.name)["sound"], "a sound snapshot")
    equal(source.call("prefetch", source.name).code, "cache-incomplete")
    images = store.data / source.name / "versions/1/criu"
    (images / "files.img").unlink()
    os.truncate(images / "pstree.img", 1)
    equal([(finding["path"], finding["kind"])
           for finding in json.loads(source.call("verify", source.name).output)["findings"]],
          [("criu/files.img", "missing"), ("criu/pstree.img", "wrong-size")])
    equal(source.call("restore", source.name, "--detach").code, "snapshot-damaged")
    source.must("delete", source.name)
    equal(source.must("list")["snapshots"], [])
