# SPDX-License-Identifier: Apache-2.0
"""The CRIU plugin in a capture: however it ends, the workload runs on or its images are complete."""
import glob
import os
import signal
import stat

import pytest
from support import GPU_A, PostDump, restore, status_field

from harness import Skip, alive, check, read, tree, wait_until


def capture(setup, workload, *arguments):
    """Up to CRIU's start; returns the owner."""
    owner = setup.owner()
    owner.find(workload.pid)
    owner.ok("lock", 10000)
    owner.ok("capture-plugin")
    owner.criu("dump", "-t", workload.pid, *arguments)
    return owner


# The mask of the thread that runs for the driver. SIGKILL and SIGSTOP can't be blocked.
ALL_BUT_TRAP = (1 << 64) - 1 - sum(1 << number - 1
                                   for number in (signal.SIGTRAP, signal.SIGKILL, signal.SIGSTOP))


def masks(owner, pid):
    return {tid: status_field(p, tid, "SigBlk") for p, tid in owner.find(pid)}


def test_capture_leave_running(setup):
    workload = setup.workload("--processes", 2, "--idle-child")
    workload.verify()
    owner = setup.owner()
    before = masks(owner, workload.pid)
    owner = capture(setup, workload, "--leave-running")
    check(owner.ok("wait") == "exit 0", setup.log("dump")[-2000:])
    check(owner.ok("result") == "worked", "the driver has worked")
    workload.verify()
    check(masks(owner, workload.pid) == before, "signal masks as before")
    owner.ok("free")
    workload.verify()


def test_capture_and_restore(setup):
    workload = setup.workload("--processes", 3, "--idle-child")
    workload.verify()
    pids = [pid for pid, _ in setup.owner().find(workload.pid)]
    post_dump = PostDump(setup)
    owner = capture(setup, workload, "--action-script", post_dump.script)
    post_dump.wait()
    owner.ok("commit")
    post_dump.answer(0)
    check(owner.ok("wait") == "exit 0", setup.log("dump")[-2000:])
    owner.ok("result")
    workload.ended()
    owner.ok("free")
    for _ in range(2):
        owner = restore(setup, pids)
        check(owner.ok("wait") == "exit 0", setup.log("restore")[-2000:])
        check(owner.ok("result") == "worked", "the driver has worked")
        workload.verify()
        owner.ok("free")
        workload.verify()
        workload.count -= 2
        workload.close()
        workload.ended()


def test_capture_program_that_never_pauses(setup):
    workload = setup.direct_workload("--memory", "100,5M", "--segments", 2, "--threads", 2)
    workload.verify()
    _, sums = workload.sums()
    pids = [pid for pid, _ in setup.owner().find(workload.pid)]
    post_dump = PostDump(setup)
    owner = capture(setup, workload, "--action-script", post_dump.script)
    post_dump.wait()
    owner.ok("commit")
    post_dump.answer(0)
    check(owner.ok("wait") == "exit 0", setup.log("dump")[-2000:])
    workload.ended()
    owner.ok("free")
    owner = restore(setup, pids)
    check(owner.ok("wait") == "exit 0", setup.log("restore")[-2000:])
    workload.verify()
    check(workload.sums()[1] == sums, "the same memory")


def test_capture_refused_at_the_end(setup):
    workload = setup.workload("--processes", 2)
    post_dump = PostDump(setup)
    owner = capture(setup, workload, "--action-script", post_dump.script)
    post_dump.wait()
    if not setup.real:  # a real driver's question waits for a thread that is stopped now
        check(owner.ok("states") == "checkpointed checkpointed", "saved")
    post_dump.answer(1)
    check(owner.ok("wait") != "exit 0", "the dump fails")
    owner.ok("result")
    workload.verify()


def test_capture_fails_in_criu(setup):
    # Before CRIU looks at the tasks, and after.
    workload = setup.workload()
    owner = capture(setup, workload, "--no-such-option")
    check(owner.ok("wait") != "exit 0", "a wrong option")
    owner.error("cuda-plugin-silent", "result")
    check(owner.ok("states") == "running", "brought back")
    workload.verify()
    owner.ok("free")
    owner = capture(setup, workload, "--freeze-cgroup", "/nonexistent")
    check(owner.ok("wait") != "exit 0", "no such cgroup")
    owner.ok("result")
    workload.verify()
    owner.ok("free")
    (setup.images / "pstree.img").mkdir()
    owner = capture(setup, workload)
    check(owner.ok("wait") != "exit 0", "an image that can't be written")
    check(owner.ok("result") == "worked", "saved and brought back")
    workload.verify()


@pytest.mark.fake_only
def test_capture_without_room_to_return(setup):
    # Another program has taken the memory meanwhile, and the driver would not try twice.
    gpu = f"gpu {GPU_A} 1000 0 Fake H200"
    setup.machine(gpu)
    workload = setup.workload()
    setup.machine(gpu, f"use {GPU_A} {workload.pid} 600")
    post_dump = PostDump(setup)
    owner = capture(setup, workload, "--leave-running", "--action-script", post_dump.script)
    post_dump.wait()
    setup.machine(gpu, f"use {GPU_A} {os.getpid()} 500")
    post_dump.answer(0)
    check(owner.ok("wait") == "exit 0", setup.log("dump")[-2000:])
    answer = owner.error("cuda-gpu-taken", "result")
    check(GPU_A in answer and f"process {os.getpid()} " in answer, answer)
    owner.ok("free")
    check(setup.state(workload.pid) == "checkpointed", "it waits")
    setup.machine(gpu)
    done = setup.cuda_checkpoint("--toggle", "--pid", workload.pid)
    check(done.returncode == 0, str(done))
    workload.verify()


@pytest.mark.fake_only
def test_capture_fails_in_driver(setup):
    workload = setup.workload("--processes", 3)
    found = setup.owner().find(workload.pid)
    for fault, code in ((f"fail-pid {found[1][0]} checkpoint 2", "cuda-out-of-memory"),
                        (f"fail-pid {found[2][0]} checkpoint 801", "cuda-not-supported")):
        owner = setup.owner()
        owner.find(workload.pid)
        owner.ok("lock", 1000)
        owner.ok("capture-plugin")
        setup.machine(fault)
        owner.criu("dump", "-t", workload.pid)
        check(owner.ok("wait") != "exit 0", "the dump fails")
        setup.machine()
        owner.error(code, "result")
        check(owner.ok("states") == "running running running", "all run")
        workload.verify()
        owner.ok("free")


@pytest.mark.fake_only
def test_capture_worker_crashes(setup):
    workload = setup.workload("--processes", 2)
    owner = setup.owner()
    owner.find(workload.pid)
    owner.ok("lock", 1000)
    owner.ok("capture-plugin")
    setup.machine("crash checkpoint")
    owner.criu("dump", "-t", workload.pid)
    check(owner.ok("wait") != "exit 0", "the dump fails")
    setup.machine()
    owner.error("cuda-worker-died", "result")
    owner.ok("roll-back")
    workload.verify()


def test_capture_worker_killed_at_the_end(setup):
    workload = setup.workload()
    owner = setup.owner()
    post_dump = PostDump(setup)
    owner.find(workload.pid)
    worker = owner.worker()
    owner.ok("lock", 10000)
    owner.ok("capture-plugin")
    owner.criu("dump", "-t", workload.pid, "--action-script", post_dump.script)
    post_dump.wait()
    os.kill(worker, signal.SIGKILL)
    owner.error("cuda-worker-died", "commit")
    post_dump.answer(1)
    owner.ok("wait")
    owner.ok("free")
    workload.verify()


@pytest.mark.fake_only
def test_capture_criu_killed_in_the_hook(setup):
    workload = setup.workload()
    owner = setup.owner()
    before = masks(owner, workload.pid)
    owner.ok("lock", 1000)
    owner.ok("capture-plugin")
    setup.machine("hang checkpoint")
    criu = owner.criu("dump", "-t", workload.pid)
    (pid, tid), = [(workload.pid, tid) for tid in before]
    wait_until(lambda: int(status_field(pid, tid, "SigBlk"), 16) == ALL_BUT_TRAP, "the hook")
    os.kill(criu, signal.SIGKILL)
    check(owner.ok("wait") == "signal 9", "killed")
    setup.machine()
    owner.error("cuda-plugin-lost", "result")
    check(owner.ok("states") == "running", "brought back")
    check(masks(owner, workload.pid) == before, "with its signal mask")
    workload.verify()


@pytest.mark.fake_only
def test_processes_are_saved_at_the_same_time(setup):
    # All their threads run for the driver, and get their masks back if CRIU is killed then.
    workload = setup.workload("--processes", 3)
    owner = setup.owner()
    threads, before = owner.find(workload.pid), masks(owner, workload.pid)
    owner.ok("lock", 10000)
    owner.ok("capture-plugin")
    setup.machine("hang checkpoint")
    criu = owner.criu("dump", "-t", workload.pid)
    expected = 3 * ["cuda-prefault\n"] * (len(os.sched_getaffinity(0)) > 1) + 3 * ["cuda-worker\n"]
    wait_until(lambda: any(sorted(map(read, glob.glob(f"/proc/{pid}/task/*/comm"))) == expected
                           for pid in tree(os.getpid())), "three calls of the driver")
    check(all(int(status_field(*thread, "SigBlk"), 16) == ALL_BUT_TRAP for thread in threads), "three threads")
    os.kill(criu, signal.SIGKILL)
    owner.ok("wait")
    setup.machine()
    owner.error("cuda-plugin-lost", "result")
    check(masks(owner, workload.pid) == before, "signal masks as before")
    workload.verify()


def test_capture_criu_killed_at_the_end(setup):
    workload = setup.workload("--processes", 2)
    post_dump = PostDump(setup)
    owner = setup.owner()
    owner.find(workload.pid)
    owner.ok("lock", 10000)
    owner.ok("capture-plugin")
    criu = owner.criu("dump", "-t", workload.pid, "--action-script", post_dump.script)
    post_dump.wait()
    os.kill(criu, signal.SIGKILL)
    owner.ok("wait")
    owner.error("cuda-plugin-lost", "result")
    check(owner.ok("states") == "running running", "brought back")
    workload.verify()


def test_capture_owner_killed(setup):
    for group in (False, True):
        workload = setup.workload("--processes", 2)
        post_dump = PostDump(setup)
        owner = setup.owner()
        owner.find(workload.pid)
        worker = owner.worker()
        owner.ok("lock", 10000)
        owner.ok("capture-plugin")
        owner.criu("dump", "-t", workload.pid, "--action-script", post_dump.script)
        post_dump.wait()
        owner.kill(group)
        if not group:
            check(alive(worker), "the worker waits for CRIU")
            post_dump.answer(1)
        wait_until(lambda worker=worker: not alive(worker), "the end of the worker")
        workload.verify()
        workload.close()
        for fifo in (post_dump.ask, post_dump.answer_to):
            fifo.unlink()


def test_capture_device_left_open(setup):
    # Something of the GPU that CUDA does not know of: said to the owner, in plain words.
    (setup.folder / "dev").mkdir()
    device = setup.folder / "dev" / "nvidia-caps"
    # Any device that CRIU can't save will do: that of the loop devices' control.
    os.mknod(device, 0o600 | stat.S_IFCHR, os.makedev(10, 237))
    try:
        fd = os.open(device, os.O_RDONLY)
    except OSError as error:
        raise Skip(f"no such device here: {error}") from error
    workload = setup.workload(descriptors=(fd,))
    os.close(fd)
    owner = capture(setup, workload)
    check(owner.ok("wait") != "exit 0", "the dump fails")
    check("nvidia-caps" in owner.error("cuda-plugin-failed", "result"), "by name")
    workload.verify()
