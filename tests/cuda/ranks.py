# SPDX-License-Identifier: Apache-2.0
"""Processes that work together on several GPUs, with memory that they share as NCCL does.

They never pause, and wait for each other on their GPUs. After every test all of them go on with the
right sums, or were restored so.
"""

import os
import pathlib
import shutil
import signal
import sys

import pytest
from preloaded import Program
from support import GPU_A, GPU_B, GPU_C, program

from harness import alive, check, wait_until

pytestmark = pytest.mark.fake_only
GPU_D = "GPU-dddddddd-0000-4000-8000-000000000004"
MORE_GPUS = [f"GPU-eeeeeeee-0000-4000-8000-00000000000{number}" for number in range(5, 9)]
GPUS = [f"gpu {uuid} 143771 {minor} Fake H200"
        for minor, uuid in enumerate((GPU_A, GPU_B, GPU_C, GPU_D, *MORE_GPUS))]
NCCL = ("descriptor", "legacy", "file")
WITHOUT_MEMORY = """
import ctypes, os, signal, sys
ctypes.CDLL(sys.argv[1])
reader, writer = os.pipe()
is_child = os.fork() == 0
assert ctypes.CDLL("libcuda.so.1").cuInit(0) == 0
if is_child:
    os.write(writer, b"x")
elif os.read(reader, 1):
    print("ready", flush=True)
signal.pause()
"""


def ranks(setup, *ways, count=2, gpus=2, options=()):
    setup.machine(*GPUS[:gpus])
    source = Program(setup, program("CUDA_RANK_WORKLOAD"), "--ranks", count, *options, *ways)
    source.verify()
    return source


def saved_twice(source):
    source.save("--leave-running")
    source.verify()
    source.save()
    source.restore()
    source.verify()
    source.save("--leave-running")
    source.verify()


def test_two_ranks(setup):
    saved_twice(ranks(setup, *NCCL))


@pytest.mark.long(but=["Dynamo 1.6"])
@pytest.mark.parametrize("variables", [("NCCL_CUMEM_ENABLE=0", "NCCL_NVLS_ENABLE=0"), ("NCCL_NVLS_ENABLE=0",)],
                         ids=["Dynamo 1.1 to 1.5", "Dynamo 1.6"])
def test_settings_of_dynamo(setup, variables):
    # The smallest buffers that NCCL shares have exactly 2 MiB (CUDA_IPC_MIN).
    setup.machine(*GPUS[:2])
    source = Program(setup, "env", *variables, program("CUDA_RANK_WORKLOAD"), "--size", 2, "nccl")
    source.verify()
    saved_twice(source)


@pytest.mark.long
def test_two_ranks_on_one_gpu(setup):
    saved_twice(ranks(setup, *NCCL, gpus=1, options=["--wait-on-host"]))


@pytest.mark.long
def test_four_ranks(setup):
    saved_twice(ranks(setup, *NCCL, count=4, gpus=4, options=("--ahead", 5)))


@pytest.mark.long
def test_eight_ranks(setup):
    saved_twice(ranks(setup, *NCCL, count=8, gpus=8))


@pytest.mark.long
def test_ranks_that_see_one_gpu_each(setup):
    # The others' memory is on GPUs that have no number there, or another one.
    saved_twice(ranks(setup, *NCCL, count=3, gpus=3, options=["--own-gpu"]))


@pytest.mark.long
def test_descriptors_that_are_kept(setup):
    # PyTorch keeps those of segments that it shares, and others take them whenever they like.
    source = ranks(setup, "kept", "legacy")
    saved_twice(source)
    source.ask(signal.SIGUSR2, "rounds .*")
    source.must("suspend", source.name)
    count, before = len(os.listdir(f"/proc/{source.pid}/fd")), len(source.lines())
    os.kill(source.pid, signal.SIGUSR2)
    wait_until(lambda: len(os.listdir(f"/proc/{source.pid}/fd")) == count + 2, "the descriptor")
    source.must("resume", source.name)
    wait_until(lambda: source.lines()[before:], "the memory that it stands for")
    check(source.lines()[before].startswith("rounds"), source.lines()[before])
    saved_twice(source)


@pytest.mark.long
def test_two_gpus_of_one_process(setup):
    # Its threads don't reach the same point together, so some attempts to stop it fail.
    setup.machine(*GPUS[:2])
    source = Program(setup, program("CUDA_PAIR_WORKLOAD"))
    source.verify()
    for _ in range(8):
        source.save("--leave-running")
        source.verify()
    source.save()
    source.restore()
    source.verify()


def test_onto_other_gpus(setup):
    # In another order, and only onto GPUs that access each other's memory.
    source = ranks(setup, *NCCL)
    source.save()
    setup.machine(*GPUS[:4], f"apart {GPU_A} {GPU_C}")
    done = source.call("restore", source.name, "--detach", "--device-map",
                       f"{GPU_A}={GPU_C},{GPU_B}={GPU_A}")
    check(done.status == 3 and done.code == "cuda-gpu-peers", str(done))
    source.restore("--device-map", f"{GPU_A}={GPU_D},{GPU_B}={GPU_A}")
    source.verify()
    source.save("--leave-running")
    source.verify()


def test_memory_that_cant_return(setup):
    # It is found before anything is touched, and the message has the cure.
    for way, code, *cures in (("multicast", "gpu-memory-multicast", "NCCL_NVLS_ENABLE=0",
                               "VLLM_FLASHINFER_ALLREDUCE_BACKEND=trtllm"),
                              ("host", "gpu-memory-host-shared", "NCCL_CUMEM_HOST_ENABLE=0"),
                              ("small", "gpu-memory-ipc-small", "2 MiB or more")):
        source = ranks(setup, way)
        for command in (("checkpoint", source.name), ("suspend", source.name)):
            done = source.call(*command)
            check(done.status == 3 and done.code == code and all(cure in done.errors for cure in cures),
                  f"{way}: {done}")
            source.verify()
        source.close()


def test_preflight_knows_what_returns(setup):
    source = ranks(setup, *NCCL)
    found = source.must("preflight", source.name)["findings"]
    shared = [each for each in found if each["code"] == "gpu-memory-ranks"]
    check([each["count"] for each in shared] == [2] and "4 pieces" in shared[0]["message"], str(found))


def test_nccl_without_the_library(setup):
    # The driver can't restore what ranks share, and that can't be seen from outside.
    library = setup.folder / "libnccl.so.2"
    shutil.copy(pathlib.Path(program("FAKE_CUDA")) / "libnvidia-ml.so.1", library)
    setup.machine(*GPUS)
    source = Program(setup, "env", f"LD_PRELOAD={library}", program("CUDA_RANK_WORKLOAD"), "file",
                     memory="driver")
    found = source.must("preflight", source.name)["findings"]
    check("nccl-without-library" in [each["code"] for each in found], str(found))


@pytest.mark.long
def test_no_warning_for_processes_that_have_nccl_and_no_device_memory(setup):
    library = setup.folder / "libnccl.so.2"
    shutil.copy(pathlib.Path(program("FAKE_CUDA")) / "libnvidia-ml.so.1", library)
    source = Program(setup, sys.executable, "-c", WITHOUT_MEMORY, library)
    found = source.must("preflight", source.name)["findings"]
    check("nccl-without-library" not in [each["code"] for each in found], str(found))
    saved = source.must("inspect", source.must("checkpoint", source.name)["id"])["cuda"]["processes"]
    check([process["memory_path"] for process in saved] == ["staged", "staged"], str(saved))


def test_the_driver_fails_for_one_rank(setup):
    # Then all go on, whichever step it is.
    source = ranks(setup, *NCCL, count=3, gpus=3)
    for call in ("lock", "checkpoint", "tid"):
        setup.machine(*GPUS[:3], f"fail-pid {source.pids[-1]} {call} 999")
        done = source.call("checkpoint", source.name, "--timeout", 30)
        setup.machine(*GPUS[:3])
        check(done.status != 0 and done.code.startswith(("cuda-", "gpu-memory-")), f"{call}: {done}")
        source.settled()
        source.verify()
    source.save("--leave-running")
    source.verify()


@pytest.mark.long
def test_a_capture_that_fails(setup):
    # By an error or by SIGKILL: all ranks go on, or all are in the snapshot.
    source = ranks(setup, *NCCL)
    for point in ("capture-locked", "capture-device-memory", "capture-frozen", "capture-published"):
        for how in ("", ":kill"):
            done = source.call("checkpoint", source.name, fault=point + how)
            check(done.status != 0, f"{point}{how}: {done}")
            source.settled()
            if not alive(source.pid):
                source.saved_count = source.count
                source.restore()
            source.verify()


@pytest.mark.long
def test_a_restore_gives_up_on_a_driver_that_hangs(setup):
    source = ranks(setup, *NCCL)
    source.save()
    setup.machine(*GPUS[:2], "hang restore")
    done = source.call("restore", source.name, "--detach", "--timeout", 2)
    check(done.code == "criu-timeout", str(done))
    source.settled()
    setup.machine(*GPUS[:2])
    source.restore()
    source.verify()


@pytest.mark.long
def test_a_rank_that_ends(setup):
    # The others wait for it on their GPUs for ever: no capture, and nothing hangs.
    source = ranks(setup, "descriptor", count=3)
    os.kill(source.pids[-1], signal.SIGKILL)
    done = source.call("checkpoint", source.name, "--timeout", 2)
    check(done.status != 0 and done.code, str(done))
    source.settled()
    check(alive(source.pid), "the others are there")
