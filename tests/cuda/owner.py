# SPDX-License-Identifier: Apache-2.0
"""Owners of a CUDA worker: what it does for them, and what becomes of the workload when the worker, its
owner or the driver fails."""
import os
import pathlib
import signal

import pytest
from support import GPU_A, GPU_B, Owner, program, status_field

from harness import alive, check, tree, wait_until


def test_worker_find(setup):
    workload = setup.workload("--processes", 3, "--idle-child")
    owner = setup.owner()
    pids = tree(workload.pid)
    check(len(pids) == 4, f"four processes: {pids}")
    found = owner.find(workload.pid)
    check(len(found) == 3 and found[0][0] == workload.pid, f"three of them use CUDA: {found}")
    for pid, tid in found:
        check(str(tid) in os.listdir(f"/proc/{pid}/task"), "restore threads")
    check(owner.ok("find", os.getpid(), 1) == "", "others do not")
    worker = owner.worker()
    check(os.getsid(worker) == worker, "the worker has a session of its own")
    owner.ok("free")
    check(not alive(worker), "the worker has ended")


def test_worker_actions(setup):
    workload = setup.workload("--processes", 2)
    owner = setup.owner()
    owner.find(workload.pid)
    owner.ok("lock", 10000)
    check(owner.ok("states") == "locked locked", "locked")
    owner.ok("checkpoint")
    check(owner.ok("states") == "checkpointed checkpointed", "checkpointed")
    owner.error("cuda-wrong-state", "unlock")
    owner.ok("restore")
    check(owner.ok("states") == "locked locked", "restored")
    owner.ok("unlock")
    workload.verify()
    owner.ok("free")
    workload.verify()


def test_worker_inner_tid(setup):
    # Whichever number the driver tells for a process in another pid namespace.
    setup.machine("inner-tid")
    workload = setup.workload(wrapper=("unshare", "--pid", "--fork", "--mount-proc"))
    owner = setup.owner()
    (pid, tid), = owner.find(workload.pid)
    check(str(tid) in os.listdir(f"/proc/{pid}/task"), f"{tid} is a thread here")
    check(status_field(pid, tid, "NSpid").split()[-1] != str(tid), "and not the inner number")


@pytest.mark.fake_only
def test_worker_lock_failure_unlocks(setup):
    workload = setup.workload("--processes", 3)
    owner = setup.owner()
    found = owner.find(workload.pid)
    setup.machine(f"fail-pid {found[1][0]} lock 304")
    owner.error("cuda-permission", "lock", 1000)
    check(owner.ok("states") == "running running running", "all run")
    setup.machine("busy")
    owner.error("cuda-lock-timeout", "lock", 60)
    setup.machine()
    check(owner.ok("states") == "running running running", "all run")
    workload.verify()


@pytest.mark.fake_only
def test_worker_checkpoint_failure_goes_back_to_locked(setup):
    workload = setup.workload("--processes", 3)
    owner = setup.owner()
    found = owner.find(workload.pid)
    owner.ok("lock", 1000)
    setup.machine(f"fail-pid {found[2][0]} checkpoint 2")
    owner.error("cuda-out-of-memory", "checkpoint")
    check(owner.ok("states") == "locked locked locked", "all locked")
    owner.ok("roll-back")
    workload.verify()


def test_worker_survives_owner(setup):
    for group in (False, True):
        for steps in (("lock 10000",), ("lock 10000", "checkpoint")):
            workload = setup.workload("--processes", 2)
            owner = setup.owner()
            owner.find(workload.pid)
            worker = owner.worker()
            for step in steps:
                owner.ok(step)
            owner.kill(group)
            wait_until(lambda worker=worker: not alive(worker), "the end of the worker")
            workload.verify()
            workload.close()


def test_worker_commit(setup):
    workload = setup.workload()
    owner = setup.owner()
    owner.find(workload.pid)
    owner.ok("lock", 10000)
    owner.ok("checkpoint")
    owner.ok("commit")
    owner.ok("free")
    check(setup.state(workload.pid) == "checkpointed", "left as it was")
    check(setup.cuda_checkpoint("--toggle", "--pid", workload.pid).returncode == 0, "toggle")
    workload.verify()


@pytest.mark.fake_only
def test_worker_crash(setup):
    for call, steps, ending in (("lock", ("lock 1000",), "roll-back"),
                                ("checkpoint", ("lock 1000", "checkpoint"), "roll-back"),
                                ("checkpoint", ("lock 1000", "checkpoint"), "free"),
                                ("tid", (), "free")):
        setup.machine()
        workload = setup.workload()
        owner = setup.owner()
        owner.find(workload.pid)
        for step in steps[:-1]:
            owner.ok(step)
        setup.machine(f"crash {call}")
        answer = owner.error("cuda-worker-died", steps[-1] if steps else f"find {workload.pid}")
        check("signal 11" in answer, answer)
        owner.error("cuda-worker-died", "find", workload.pid)
        setup.machine()
        owner.ok(ending)
        workload.verify()
        workload.close()


def test_worker_killed(setup):
    workload = setup.workload()
    owner = setup.owner()
    owner.find(workload.pid)
    owner.ok("lock", 10000)
    owner.ok("checkpoint")
    os.kill(owner.worker(), signal.SIGKILL)
    owner.error("cuda-worker-died", "states")
    owner.ok("roll-back")
    owner.ok("roll-back")
    workload.verify()


@pytest.mark.fake_only
def test_worker_hangs(setup):
    workload = setup.workload()
    owner = setup.owner()
    owner.find(workload.pid)
    worker = owner.worker()
    owner.ok("lock", 1000)
    setup.machine("hang checkpoint")
    owner.ok("deadline", 1)
    owner.error("cuda-hung", "checkpoint")
    owner.error("cuda-hung", "states")
    owner.ok("free")
    check(alive(worker), "the worker stays with the call")
    setup.machine()
    wait_until(lambda worker=worker: not alive(worker), "the end of the worker")
    workload.verify()


@pytest.mark.fake_only
def test_worker_start_failures(setup):
    owner = Owner(setup)
    setup.owners.append(owner)
    setup.machine()
    owner.close()
    for variable, code in (("/nonexistent.so", "cuda-driver-missing"),
                           (str(pathlib.Path(program("FAKE_CUDA")) / "libcuda-550.so"),
                            "cuda-driver-too-old"),
                           (str(pathlib.Path(program("FAKE_CUDA")) / "libnvidia-ml.so.1"),
                            "cuda-driver-broken")):
        setup.environment["STASIS_LIBCUDA"] = variable
        owner = Owner(setup)
        setup.owners.append(owner)
        owner.error(code, "start")


@pytest.mark.fake_only
def test_devices(setup):
    setup.machine(f"gpu {GPU_A} 1000 3 Fake H200", f"gpu {GPU_B} 2000 1 Other", "persistence",
                  "compute-mode 3")
    owner = setup.owner()
    answer = owner.ok("devices")
    check(answer == f"{GPU_A}|Fake H200|1048576000|3|0|1|3; {GPU_B}|Other|2097152000|1|0|1|3; "
                    "driver 580.0.0-fake", answer)
    setup.machine(f"gpu {GPU_A} 1000 3 Fake H200", "crash nvml")
    owner.error("cuda-worker-died", "devices")
    setup.machine(f"gpu {GPU_A} 1000 3 Fake H200", "fail nvml 9")
    answer = owner.ok("devices")
    check(answer == f"{GPU_A}|Fake H200|1048576000|-1|-1|-1|-1; driver", answer)
