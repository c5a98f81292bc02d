# SPDX-License-Identifier: Apache-2.0
"""The path "storage": device memory that the driver maps into the GPU worker.

Cases for the stand-in driver. What has to hold after every test is
the same: the workload answers "ok N" from its device memory, unless the test says that it is lost.
"""

import os
import pathlib
import re
import signal
import subprocess
import sys

import pytest
from support import GPU_A, GPU_B, GPU_C, Owner, PostDump, Snapshotctl, program, save_to_the_end

from harness import alive, check, children, tree, wait_until

pytestmark = pytest.mark.fake_only
DRIVER = "driver 13040"
TWO_GPUS = (DRIVER, f"gpu {GPU_A} 1000 0 Fake H200", f"gpu {GPU_B} 1000 1 Fake H200")


@pytest.fixture(autouse=True)
def custom_storage(monkeypatch):
    monkeypatch.setenv("STASIS_CUSTOM_STORAGE", "1")


def storage_owner(setup, directory=None):
    owner = Owner(setup)
    setup.owners.append(owner)
    owner.ok("storage-path")
    owner.ok("start")
    owner.ok("directory", directory or setup.images)
    return owner


def restore(setup, pids, device_map="-"):
    owner = storage_owner(setup)
    owner.ok("restore-plugin", device_map, *(f"{pid}:storage" for pid in pids))
    owner.criu("restore", "--restore-detached")
    return owner


def captured(setup, *arguments):
    workload = setup.workload(*arguments)
    workload.verify()
    pids = tree(workload.pid)
    owner = storage_owner(setup)
    owner.find(workload.pid)
    save_to_the_end(setup, owner, workload)
    owner.ok("free")
    workload.ended()
    return workload, pids


def leaf_of(owner, pid):
    """The GPU worker that calls the driver for the process `pid`: it has the most threads."""
    leaves = [each for each in children(owner.worker())
              if pathlib.Path(f"/proc/{each}/comm").read_text().strip() == "cuda-worker"]
    check(leaves, f"a GPU worker for {pid}")
    return max(leaves, key=lambda each: len(os.listdir(f"/proc/{each}/task")))


def test_capture_and_restore(setup):
    setup.machine(*TWO_GPUS)
    workload, pids = captured(setup, "--processes", 3, "--gpus", 2)
    for pid in pids:
        check((setup.images / f"device/{pid}.json").exists(), f"a list of the memory of {pid}")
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


def test_leave_running(setup):
    setup.machine(*TWO_GPUS)
    workload = setup.workload("--processes", 2, "--gpus", 2)
    workload.verify()
    owner = storage_owner(setup)
    owner.find(workload.pid)
    for _ in range(2):
        owner.ok("lock", 10000)
        owner.ok("capture-plugin")
        owner.criu("dump", "-t", workload.pid, "--leave-running")
        check(owner.ok("wait") == "exit 0", setup.log("dump")[-2000:])
        check(owner.ok("result") == "worked", "the driver has worked")
        workload.verify()


def test_without_criu(setup):
    setup.machine(*TWO_GPUS)
    workload = setup.workload("--processes", 2, "--gpus", 2)
    owner = storage_owner(setup)
    owner.find(workload.pid)
    owner.ok("lock", 10000)
    owner.ok("checkpoint")
    check(owner.ok("states") == "checkpointed checkpointed", "checkpointed")
    owner.ok("restore")
    check(owner.ok("states") == "locked locked", "restored")
    owner.ok("unlock")
    workload.verify()


def test_older_drivers_stage(setup):
    # Then the path is not taken, and a snapshot that needs it is refused.
    setup.machine("driver 13000")
    workload = setup.workload()
    owner = storage_owner(setup)
    owner.find(workload.pid)
    owner.ok("lock", 10000)
    owner.ok("checkpoint")
    check(not (setup.images / "device").exists(), "the driver has the memory")
    owner.ok("roll-back")
    workload.verify()
    owner.ok("free")
    answer = owner.error("cuda-driver-too-old", "restore-plugin", "-", f"{workload.pid}:storage")
    check("615" in answer, answer)


@pytest.mark.long
def test_gpus_for_one_process(setup):
    # The worker can't have a context beside the program's: the driver stages.
    setup.machine(DRIVER)
    workload = setup.workload()
    setup.machine(DRIVER, "fail context 46")
    owner = storage_owner(setup)
    owner.find(workload.pid)
    owner.ok("lock", 10000)
    owner.ok("checkpoint")
    check(not (setup.images / "device").exists(), "the driver has the memory")
    owner.ok("restore")
    owner.ok("unlock")
    workload.verify()


@pytest.mark.long
def test_process_without_memory(setup):
    setup.machine(DRIVER)
    program = ("import ctypes, time; cuda = ctypes.CDLL('libcuda.so.1'); "
               "print('ready' if cuda.cuInit(0) == 0 else 'no driver', flush=True); time.sleep(1000)")
    workload = setup.started([sys.executable, "-c", program])
    owner = storage_owner(setup)
    check(len(owner.find(workload.pid)) == 1, "it uses CUDA")
    owner.ok("lock", 10000)
    owner.ok("checkpoint")
    check((setup.images / f"device/{workload.pid}.json").exists(), "saved")
    owner.ok("restore")
    owner.ok("unlock")
    check(setup.state(workload.pid) == "running", "it runs")


@pytest.mark.long
def test_restore_onto_other_gpus(setup):
    setup.machine(*TWO_GPUS)
    workload, pids = captured(setup, "--processes", 2, "--gpus", 2)
    setup.machine(DRIVER, f"gpu {GPU_C} 1000 0 Fake H200", f"gpu {GPU_A} 1000 1 Fake H200")
    owner = restore(setup, pids)
    check(owner.ok("wait") != "exit 0", "GPUs are missing")
    owner.error("cuda-gpu-missing", "result")
    owner.ok("free")
    workload.ended()
    owner = restore(setup, pids, f"{GPU_A}={GPU_C},{GPU_B}={GPU_A}")
    check(owner.ok("wait") == "exit 0", setup.log("restore")[-2000:])
    owner.ok("result")
    check(workload.gpus() == [GPU_C, GPU_A], "moved")
    workload.verify()


def test_driver_fails(setup):
    # At each step, once and for as long as the first attempts last.
    workload = setup.workload("--processes", 2)
    pids = tree(workload.pid)
    for call, code in (("checkpoint", "cuda-out-of-memory"), ("complete", "gpu-memory-lost")):
        setup.machine(DRIVER)
        owner = storage_owner(setup)
        owner.find(workload.pid)
        owner.ok("lock", 10000)
        setup.machine(DRIVER, f"fail-pid {pids[1]} {call} 2")
        owner.error(code, "checkpoint")
        setup.machine(DRIVER)
        owner.ok("roll-back")
        check(owner.ok("states") == "running running", f"all run after a failed {call}")
        workload.verify()
        owner.ok("free")


@pytest.mark.long
def test_restore_fails(setup):
    setup.machine(DRIVER)
    workload, pids = captured(setup, "--processes", 2)
    for call, code in (("restore", "cuda-out-of-memory"), ("complete", "cuda-out-of-memory")):
        setup.machine(DRIVER, f"fail-pid {pids[1]} {call} 2")
        owner = restore(setup, pids)
        check(owner.ok("wait") != "exit 0", "CRIU fails as well")
        owner.error(code, "result")
        workload.ended()
        owner.ok("free")
    setup.machine(DRIVER)
    shard = max((setup.images / f"device/{pids[1]}/bulk").glob("[0-9]*"),
                key=lambda path: path.stat().st_size)
    with shard.open("r+b") as file:
        byte = file.read(1)
        file.seek(0)
        file.write(bytes([byte[0] ^ 1]))
    owner = restore(setup, pids)
    check(owner.ok("wait") != "exit 0", "CRIU fails as well")
    owner.error("snapshot-damaged", "result")
    workload.ended()
    owner.ok("free")
    with shard.open("r+b") as file:
        file.write(byte)
    owner = restore(setup, pids)
    check(owner.ok("wait") == "exit 0", setup.log("restore")[-2000:])
    workload.verify()


def test_no_space(setup):
    # The bytes are in the worker by then: it puts them back.
    setup.machine(DRIVER)
    workload = setup.workload("--processes", 2)
    workload.verify()
    small = setup.folder / "small"
    small.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=6m", "small", small], check=True)
    try:
        owner = storage_owner(setup, small)
        owner.find(workload.pid)
        owner.ok("lock", 10000)
        owner.error("disk-full", "checkpoint")
        check(owner.ok("states") == "locked locked", "both have their memory")
        owner.ok("unlock")
        workload.verify()
        owner.ok("free")
        owner.close()
    finally:
        subprocess.run(["umount", small], check=True)


def test_worker_killed(setup):
    # Before its memory is mapped, and after it was saved, a process gets it back.
    setup.machine(DRIVER)
    workload = setup.workload("--processes", 2)
    for saved in (False, True):
        for broker in (False, True):
            owner = storage_owner(setup)
            owner.find(workload.pid)
            owner.ok("lock", 10000)
            if saved:
                owner.ok("checkpoint")
            os.kill(owner.worker() if broker else leaf_of(owner, workload.pid), signal.SIGKILL)
            if broker:
                owner.error("cuda-worker-died", "states")
            owner.ok("roll-back")
            workload.verify()
            owner.ok("free")


@pytest.mark.long
def test_worker_killed_in_between(setup):
    # While it has the memory mapped there is no way back, and that is said.
    setup.machine(DRIVER)
    workload = setup.workload()
    owner = storage_owner(setup)
    owner.find(workload.pid)
    owner.ok("lock", 10000)
    leaf = leaf_of(owner, workload.pid)
    setup.machine(DRIVER, "hang complete")
    owner.send("checkpoint")
    wait_until(lambda: setup.state(workload.pid) == "checkpointing", "the copy")
    os.kill(leaf, signal.SIGKILL)
    answer = owner.receive()
    check(answer.startswith("error cuda-worker-died"), answer)
    setup.machine(DRIVER)
    owner.error("gpu-memory-lost", "roll-back")


@pytest.mark.long
def test_owner_killed(setup):
    setup.machine(DRIVER)
    for group in (False, True):
        workload = setup.workload("--processes", 2)
        post_dump = PostDump(setup)
        owner = storage_owner(setup)
        owner.find(workload.pid)
        worker = owner.worker()
        owner.ok("lock", 10000)
        owner.ok("capture-plugin")
        owner.criu("dump", "-t", workload.pid, "--action-script", post_dump.script)
        post_dump.wait()
        owner.kill(group)
        if not group:
            post_dump.answer(1)
        wait_until(lambda pid=worker: not alive(pid), "the end of the worker")
        workload.verify()
        workload.close()
        for fifo in (post_dump.ask, post_dump.answer_to):
            fifo.unlink()


def test_snapshotctl(setup):
    # From `run` to `restore`, with the failures in between that only this path has.
    tool = Snapshotctl(setup)
    setup.machine(*TWO_GPUS)
    try:
        pid = tool.start("--gpus", 2, "--processes", 2)
        tool.wait_ready()

        def verify(count):
            os.kill(pid, signal.SIGUSR1)
            wait_until(lambda: f"ok {count}" in tool.run("logs", "one").stdout, f"ok {count}")

        verify(1)
        setup.environment["STASIS_FAULT"] = "capture-device-memory-stored"
        check(tool.run("checkpoint", "one").returncode != 0, "injected")
        verify(2)
        del setup.environment["STASIS_FAULT"]
        tool.must("checkpoint", "one", "--leave-running")
        verify(3)
        tool.must("checkpoint", "one")
        found = tool.must("inspect", "one")
        check([each["memory_path"] for each in found["cuda"]["processes"]] == ["storage"] * 2,
              str(found["cuda"]))
        text = subprocess.run([program("SNAPSHOTCTL"), "--root", setup.folder / "store", "inspect", "one"],
                              env=setup.environment, capture_output=True, text=True, check=True).stdout
        check(len(re.findall(r" storage +\S*cuda-workload", text)) == 2, text)
        check(found["bulk"]["memory"]["device"] > 0, str(found["bulk"]))
        tool.must("verify", "one")
        pid = tool.must("restore", "one", "--detach")["pid"]
        verify(4)
        setup.environment["STASIS_FAULT"] = "capture-device-memory-stored:kill"
        check(tool.run("checkpoint", "one").returncode != 0, "killed")
        del setup.environment["STASIS_FAULT"]
        verify(5)
    finally:
        tool.run("stop", "one")
