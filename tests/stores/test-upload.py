# SPDX-License-Identifier: Apache-2.0
"""A checkpoint sends its packs while it runs: when that begins, what it may cost the source, and how it ends."""
import json
import os
import pathlib
import signal

import pytest
from machine import code_of

from harness import children, contains, equal, expect, read, run, wait_until
from harness.fault_points import await_hang, stopped_at
from harness.plugin import needs_root
from harness.snapshotctl import expect_gone

MIB = 1 << 20
pytestmark = needs_root


@pytest.fixture
def server(minio):
    return minio


def packs_sent(link):
    return [request for request in link.seen("PUT", "object") if int(request.headers["content-length"]) > MIB]


def keep_packs_back(link):
    """The packer never learns whether the store has them. Throttling would hold its other requests back, too."""
    link.inject("server-error", kind="presence")


def begin_checkpoint(machine, store, fault, *options):
    machine.use(store, STASIS_FAULT=fault)
    command = machine.begin("checkpoint", "w", *options)
    machine.use(store)
    return command


def await_packer(command):
    """It names itself some time after the fork."""
    return wait_until(
        lambda: next((pid for pid in children(command.pid) if read(f"/proc/{pid}/comm") == "stasis-packer\n"), None),
        "the packer")


def worker_policies(packer):
    return {os.sched_getscheduler(int(task)) for task in os.listdir(f"/proc/{packer}/task") if int(task) != packer}


def test_packs_leave_before_the_source_is_saved(machine, server, link):
    # With one processor, one shard gets all the memory, and so enough for a pack.
    workload = machine.start_workload(megabytes=20)
    processors = os.sched_getaffinity(0)
    os.sched_setaffinity(0, [min(processors)])
    try:
        command = begin_checkpoint(machine, server.store(via=link), "capture-memory-saved:stop")
    finally:
        os.sched_setaffinity(0, processors)
    with stopped_at(command, "capture-memory-saved"):
        early = wait_until(lambda: packs_sent(link), "a pack")[0].digest
    answer = machine.answer_of(command)
    expect_gone(workload)
    machine.expect_restored()
    expect(early in link.objects_read(), "the early pack to be part of the snapshot")
    contains([phase["name"] for phase in answer["phases"]], "upload")
    expect(answer["traffic"]["sent"] > 20 * MIB, f"the traffic to be counted: {answer['traffic']}")


@pytest.mark.parametrize("point, policies", [("capture-frozen", {os.SCHED_IDLE}),
                                             ("capture-seal", {os.SCHED_OTHER, os.SCHED_IDLE})])
def test_a_source_that_continues_has_the_processors_while_it_is_frozen(machine, store, point, policies):
    """Afterwards only the threads that fill the cache still wait for an idle one, and the others are nice"""
    workload = machine.start_workload()
    command = begin_checkpoint(machine, store, f"{point}:stop", "--leave-running")
    with stopped_at(command, point):
        packer = await_packer(command)
        wait_until(lambda: worker_policies(packer) == policies, f"threads with the policies {policies}")
    machine.answer_of(command)
    workload.expect(2)


def test_the_packer_takes_nothing_from_the_source(machine, store):
    workload = machine.start_workload()
    command = begin_checkpoint(machine, store, "packer-begin:hang", "--leave-running")
    packer = await_hang(command, "packer-begin")
    equal(os.getpriority(os.PRIO_PROCESS, packer), max(os.getpriority(os.PRIO_PROCESS, 0), 10), "the nice value")
    # In a session of its own, that value would count against the whole machine.
    equal(os.getsid(packer), os.getsid(command.pid), "the session")
    equal(read(f"/proc/{packer}/oom_score_adj"), "1000\n")
    targets = [os.readlink(fd) for fd in pathlib.Path(f"/proc/{packer}/fd").iterdir() if int(fd.name) > 2]
    equal([target for target in targets if not target.startswith("socket:") and "/.scratch/" not in target],
          ["anon_inode:[eventfd]"], "what it has open beside its channels and the folder of the snapshot")
    os.kill(packer, signal.SIGKILL)
    equal(code_of(machine.finish(command)), "helper-died")
    workload.expect(2)


@pytest.mark.long
def test_a_slow_upload_is_no_reason_to_give_up(machine, store):
    # It needs eight seconds, and the source may be frozen for five without any progress.
    workload = machine.start_workload()
    megabytes = machine.checkpoint("w", "--leave-running")["bytes"] // MIB
    machine.use(store, STASIS_STORE_RATE=f"{megabytes * 128}K")
    machine.checkpoint("w", "--timeout", "5", "--compress", "none")
    expect_gone(workload)


@pytest.mark.long
def test_an_upload_that_stands_still_ends_the_freeze(machine, server, link):
    workload = machine.start_workload()
    store = machine.use(server.store(via=link), STASIS_STORE_TIMEOUT=600)
    keep_packs_back(link)
    equal(code_of(machine.start("checkpoint", "w", "--timeout", "3")), "frozen-too-long")
    workload.expect(2)
    equal(store.tags(), [])


@pytest.mark.parametrize("victim, number, code", [("command", signal.SIGINT, "interrupted"),
                                                  ("packer", signal.SIGKILL, "helper-died")])
def test_the_source_continues_after_a_signal(machine, store, victim, number, code):
    workload = machine.start_workload()
    command = begin_checkpoint(machine, store, "packer-finish:hang")
    packer = await_hang(command, "packer-finish")
    os.kill(command.pid if victim == "command" else packer, number)
    equal(code_of(machine.finish(command)), code)
    workload.expect(2)
    equal(store.tags(), [])
    equal(os.listdir(f"{machine.root}/.scratch"), [])


def test_a_rehearsal_reads_the_cache(machine, folder, server, link):
    workload = machine.start_workload()
    machine.use(server.store(via=link), STASIS_CACHE=folder / "cache", STASIS_CACHE_SIZE="1G")
    answer = machine.checkpoint("w", "--rehearse")
    if any("has not kept up" in json.dumps(note) for note in answer["notes"]):
        pytest.skip(f"the disk is too slow for a cache: {answer['notes']}")
    expect_gone(workload)
    equal({request.digest for request in packs_sent(link)} & set(link.objects_read()), set())


def test_preflight_checks_the_scratch_directory(machine, store):
    workload = machine.start_workload()
    scratch = pathlib.Path(machine.root, ".scratch")
    scratch.mkdir(exist_ok=True)
    run("mount", "-t", "tmpfs", "-o", "size=1m", "tmpfs", scratch)
    try:
        machine.use(store)
        done = machine.start("checkpoint", "w")
    finally:
        run("umount", scratch)
    equal((code_of(done), done.returncode), ("disk-full", 3))
    contains(done.stderr, str(scratch))
    workload.expect(2)
