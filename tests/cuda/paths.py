# SPDX-License-Identifier: Apache-2.0
"""Trees whose processes take different device paths, or use different GPUs."""
import pathlib

import pytest
from support import GPU_A, GPU_B, Owner, captured, save_to_the_end

from harness import check, children, tree


def owner_of_two_paths(setup, second):
    """The processes `second` take the second path, the others the staged one."""
    owner = Owner(setup)
    setup.owners.append(owner)
    for pid in second:
        owner.ok("second-path", pid)
    owner.ok("start")
    owner.ok("directory", setup.images)
    return owner


def test_two_paths(setup):
    workload = setup.workload("--processes", 3)
    workload.verify()
    pids = tree(workload.pid)
    second = pids[1:2]
    owner = owner_of_two_paths(setup, second)
    check([pid for pid, _ in owner.find(workload.pid)] == pids, "all three are found, in order")
    save_to_the_end(setup, owner, workload)
    workload.ended()
    owner.ok("free")
    files = sorted(path.name for path in setup.images.iterdir()
                   if path.name.startswith(("released-", "second-")))
    check(files == [f"released-{second[0]}", f"second-{second[0]}"],
          f"files of the second path's own: {files}")
    expected = [f"{pid}:{'second' if pid in second else 'staged'}" for pid in pids]
    owner = owner_of_two_paths(setup, second)
    owner.ok("restore-plugin", "-", *expected)
    owner.criu("restore", "--restore-detached")
    check(owner.ok("wait") == "exit 0", setup.log("restore")[-2000:])
    owner.ok("result")
    workload.verify()


def test_two_paths_need_what_they_saved(setup):
    # A path that is not known is refused, and one that misses its file fails the restore.
    workload, pids = captured(setup)
    owner = setup.owner()
    answer = owner.error("cuda-path-unknown", "restore-plugin", "-", f"{pids[0]}:second")
    check("second" in answer, answer)
    owner.ok("free")
    owner = owner_of_two_paths(setup, pids)
    owner.ok("restore-plugin", "-", f"{pids[0]}:second")
    owner.criu("restore", "--restore-detached")
    check(owner.ok("wait") != "exit 0", "CRIU fails as well")
    owner.error("snapshot-read", "result")
    workload.ended()


@pytest.mark.fake_only
def test_two_paths_are_one_group(setup):
    # What fails on one path is taken back on the other.
    workload = setup.workload("--processes", 3)
    pids = tree(workload.pid)
    for index in (0, 1):
        for fault in ("lock", "checkpoint"):
            owner = owner_of_two_paths(setup, pids[1:2])
            owner.find(workload.pid)
            if fault == "checkpoint":
                owner.ok("lock", 1000)
            setup.machine(f"fail-pid {pids[index]} {fault} 801")
            owner.error("cuda-not-supported", *(("lock", 1000) if fault == "lock" else (fault,)))
            setup.machine()
            state = "running" if fault == "lock" else "locked"
            check(owner.ok("states") == " ".join([state] * 3), f"all are {state}")
            owner.ok("free")
            workload.verify()
            for path in setup.images.glob("second-*"):
                path.unlink()


def leaves_of(owner):
    return [pid for pid in children(owner.worker())
            if pathlib.Path(f"/proc/{pid}/comm").read_text().strip() == "cuda-worker"]


@pytest.mark.fake_only
def test_memory_tells_the_gpu_of_a_process(setup):
    # It may have a little on others, too, as ranks often have on the first.
    gpus = [f"gpu {uuid} 1000 {minor} Fake H200" for minor, uuid in enumerate((GPU_A, GPU_B))]
    setup.machine(*gpus)
    workload = setup.workload("--processes", 3)
    pids = tree(workload.pid)
    setup.machine(*gpus, f"use {GPU_A} {pids[0]} 300", f"use {GPU_A} {pids[1]} 100",
                  f"use {GPU_B} {pids[1]} 300", f"use {GPU_B} {pids[2]} 300")
    owner = setup.owner()
    owner.find(workload.pid)
    owner.ok("lock", 1000)
    check(len(leaves_of(owner)) == 2, f"{leaves_of(owner)} for two GPUs")
    owner.ok("unlock")
    workload.verify()


@pytest.mark.fake_only
def test_each_gpu_has_a_leaf(setup):
    # Processes of different GPUs are moved at the same time, and all or none of them.
    workload = setup.workload("--processes", 3)
    pids = tree(workload.pid)
    owner = setup.owner()
    owner.find(workload.pid)
    owner.ok("other-gpu", pids[1])
    owner.ok("lock", 1000)
    check(len(leaves_of(owner)) == 2, f"a leaf for each GPU, seen {leaves_of(owner)}")
    for index in (0, 1):
        setup.machine(f"fail-pid {pids[index]} checkpoint 801")
        owner.error("cuda-not-supported", "checkpoint")
        setup.machine()
        check(owner.ok("states") == "locked locked locked", "what went well is taken back")
    owner.ok("checkpoint")
    owner.ok("restore")
    owner.ok("unlock")
    workload.verify()


@pytest.mark.fake_only
def test_what_cant_be_taken_back_returns_later(setup):
    # One GPU refuses the lock, and another one the way back.
    workload = setup.workload("--processes", 3)
    pids = tree(workload.pid)
    for ending in ("roll-back", "free"):
        owner = setup.owner()
        owner.find(workload.pid)
        owner.ok("other-gpu", pids[1])
        setup.machine(f"fail-pid {pids[0]} lock 801", f"fail-pid {pids[1]} unlock 999")
        owner.error("cuda-not-supported", "lock", 1000)
        check(owner.ok("states") == "running locked running", "one is still locked")
        setup.machine()
        owner.ok(ending)
        workload.verify()
