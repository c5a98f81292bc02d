# SPDX-License-Identifier: Apache-2.0
"""A checkpoint and a restore under the memory limit of their workload."""
import contextlib
import os
import pathlib

import pytest
from machine import code_of

from harness import contains, equal, run
from harness.memory_limit import MemoryLimit
from harness.plugin import needs_root

pytestmark = needs_root

MEGABYTES = 256
WORKLOAD = MEGABYTES + 8  # with Python and the supervisor


@pytest.fixture
def server(minio):
    return minio


@pytest.fixture
def limit(machine, folder):
    """It applies to all commands of the machine, and to its workloads."""
    with MemoryLimit(folder) as group:
        program, machine.program = machine.program, str(folder / "snapshotctl")
        pathlib.Path(machine.program).write_text(f'#!/bin/sh\nexec {group.launcher} {program} "$@"\n')
        os.chmod(machine.program, 0o755)
        yield group
        machine.program = program


@contextlib.contextmanager
def tmpfs_at(path):
    path.mkdir(parents=True, exist_ok=True)
    run("mount", "-t", "tmpfs", "tmpfs", path)
    try:
        yield
    finally:
        run("umount", "--lazy", path)


def test_a_save_and_a_restore_stay_below_the_limit(machine, store, folder, limit):
    limit.set(WORKLOAD + 110)
    workload = machine.start_workload(megabytes=MEGABYTES)
    machine.use(store)
    machine.checkpoint("w", "--leave-running")
    workload.expect(2)
    machine.call("stop", "--timeout", "0", "w")

    limit.set(WORKLOAD + 50)
    machine.expect_restored()
    limit.set(WORKLOAD + 1000)
    machine.use(store, STASIS_CACHE=str(folder / "cache"))
    machine.expect_restored()
    limit.set(WORKLOAD + 50)
    machine.expect_restored()
    equal(limit.kills(), 0, "the processes that were killed")


def test_memory_high_refuses_nothing(machine, store, folder):
    """The control groups of version 2 are imitated, because a real memory.high would make the test very slow."""
    workload = machine.start_workload()
    program, machine.program = machine.program, str(folder / "snapshotctl")
    pathlib.Path(machine.program).write_text(f"""#!/usr/bin/env -S unshare --mount sh -e
top=$(findmnt --types cgroup2 --first-only --noheadings --output TARGET)
mount -t tmpfs tmpfs "$top"
echo 4096 >"$top/memory.high"
exec {program} "$@"
""")
    os.chmod(machine.program, 0o755)
    try:
        machine.use(store)
        machine.checkpoint("w", "--leave-running")
        workload.expect(2)
        machine.call("stop", "--timeout", "0", "w")
        machine.expect_restored()
    finally:
        machine.program = program


def test_a_source_that_continues_does_not_wait_for_a_slow_upload(machine, store, limit):
    # Neither memory nor a disk can take the bytes, which would keep moving for four minutes.
    limit.set(WORKLOAD + 230)
    workload = machine.start_workload(megabytes=MEGABYTES)
    machine.use(store, STASIS_STORE_RATE="1M")
    processors = os.sched_getaffinity(0)
    os.sched_setaffinity(0, [min(processors)])  # each has a shard, which needs room in the tmpfs
    try:
        with tmpfs_at(pathlib.Path(machine.root, ".scratch")):
            done = machine.start("checkpoint", "w", "--leave-running", "--timeout", "5")
    finally:
        os.sched_setaffinity(0, processors)
    equal(code_of(done), "frozen-too-long")
    contains(done.stderr, "wait for the upload")
    workload.expect(2)
    equal(store.tags(), [])


@pytest.mark.long
def test_a_directory_in_memory_needs_room_for_the_snapshot(machine, folder, limit):
    limit.set(WORKLOAD + 110)
    workload = machine.start_workload(megabytes=MEGABYTES)
    with tmpfs_at(folder / "memory"):
        done = machine.start("--store", folder / "memory/store", "checkpoint", "w", "--leave-running")
    equal(code_of(done), "host-memory")
    machine.checkpoint("w", "--leave-running")
    workload.expect(2)
    equal(limit.kills(), 0, "the processes that were killed")
