# SPDX-License-Identifier: Apache-2.0
"""The GPU worker on machines that make its work hard: full GPUs, MIG, and no compiler in the search path."""

import os
import pathlib
import subprocess

import pytest
from preloaded import NEVER_PAUSES, TWO_GPUS, Program, never_pauses, odd, on_two_gpus, saved_twice
from support import GPU_A, GPU_B, GPU_C, program

from harness import check

pytestmark = pytest.mark.fake_only
COMPILER = "libnvidia-ptxjitcompiler.so.1"


def checkpoint(source, *options):
    """Its notes, and the path in the snapshot."""
    done = source.call("checkpoint", source.name, *options)
    check(done.status == 0, str(done))
    source.saved_count = source.count
    return done.errors, source.must("inspect", source.name)["cuda"]["processes"][0]["memory_path"]


def refuse_contexts(source, result=2, megabytes=100):
    source.setup.machine(TWO_GPUS[0], f"use {GPU_A} {source.pid} {megabytes}", f"fail context {result}")


@pytest.mark.parametrize("result, reason", [(2, "has no room"), (46, "does not accept")], ids=["full", "exclusive"])
@pytest.mark.long
def test_staged_without_a_context(setup, result, reason):
    setup.machine(TWO_GPUS[0])
    source = never_pauses(setup)
    refuse_contexts(source, result)
    for options in (["--leave-running"], []):
        source.verify_sums()
        notes, path = checkpoint(source, *options)
        check(path == "staged" and "[gpu-memory-staged]" in notes and reason in notes, f"{path}: {notes}")
    source.restore()
    source.verify_sums()
    setup.machine(TWO_GPUS[0])
    check(checkpoint(source, "--leave-running")[1] == "direct", "with room again")
    source.verify_sums()


def test_staged_if_one_of_two_gpus_is_full(setup):
    source = on_two_gpus(setup)
    setup.machine(TWO_GPUS[0], f"gpu {GPU_B} 0 1 Fake H200", *(f"use {gpu} {source.pid} 200" for gpu in (GPU_A, GPU_B)))
    check(checkpoint(source)[1] == "staged", "the path")
    setup.machine(*TWO_GPUS)
    source.restore()
    source.verify_sums()


@pytest.mark.long
def test_suspend_without_a_context(setup):
    setup.machine(TWO_GPUS[0])
    source, files = never_pauses(setup), setup.folder / "files"
    files.mkdir()
    refuse_contexts(source)
    done = source.call("suspend", source.name, "--to", files)
    check(done.status == 0 and "[gpu-memory-staged]" in done.errors, str(done))
    check(not list(files.iterdir()), "files are left")
    source.must("resume", source.name)
    source.verify_sums()


def test_shared_memory_is_never_staged(setup):
    # The driver would save it, and lose the processes.
    setup.machine(TWO_GPUS[0])
    source = Program(setup, program("CUDA_RANK_WORKLOAD"), "--wait-on-host", "legacy")
    refuse_contexts(source)
    done = source.call("checkpoint", source.name, fault="capture-locked")
    check(done.code == "gpu-memory-worker" and "shares GPU memory" in done.errors, str(done))
    source.verify()


def test_not_staged_beyond_the_memory_limit(setup):
    top, limit = pathlib.Path("/sys/fs/cgroup/memory"), "memory.limit_in_bytes"
    if not (top / limit).exists():
        top, limit = top.parent, "memory.max"
    setup.machine(TWO_GPUS[0])
    source, group = odd(setup, "quiet"), top / f"stasis-staged-{os.getpid()}"
    try:
        group.mkdir()
    except OSError as error:
        pytest.skip(f"no control group: {error}")
    try:
        if not (group / limit).exists():
            pytest.skip("no memory controller")
        (group / limit).write_text(str(300 << 20))
        (group / "cgroup.procs").write_text(str(source.pid))
        refuse_contexts(source, megabytes=900)
        done = source.call("checkpoint", source.name, fault="capture-locked")
        check(done.code == "gpu-memory-worker" and "of host memory" in done.errors, str(done))
        source.verify()
    finally:
        (top / "cgroup.procs").write_text(str(source.pid))
        group.rmdir()


@pytest.mark.long(but=["compiler"])
@pytest.mark.parametrize("rule, reason", [(f"compiler {COMPILER}", "compiler library not found"),
                                          ("fail search 2", "cuLaunchKernel")], ids=["compiler", "launch"])
def test_without_the_search_for_zeros(setup, rule, reason):
    source = odd(setup, "quiet")
    setup.machine(rule)
    notes, path = checkpoint(source)
    check(path == "direct" and "[gpu-zeros-copied]" in notes and reason in notes, f"{path}: {notes}")
    source.restore()
    source.verify()


@pytest.mark.long
def test_compiler_beside_the_driver(setup):
    # As with the chart's gpu.libraries: the folder is in no search path.
    source, folder = odd(setup, "quiet"), setup.folder / "driver"
    folder.mkdir()
    for name, variable in (("libcuda.so.1", "STASIS_LIBCUDA"), ("libnvidia-ml.so.1", "STASIS_LIBNVML")):
        (folder / name).symlink_to(pathlib.Path(program("FAKE_CUDA")) / name)
        setup.environment[variable] = str(folder / name)
    del setup.environment["LD_LIBRARY_PATH"]
    setup.machine("compiler libnvidia-ptxjitcompiler.so.1")
    check("[gpu-zeros-copied]" in checkpoint(source, "--leave-running")[0], "no compiler yet")
    subprocess.run(["cc", "-shared", f"-Wl,-soname,{COMPILER}", "-o", folder / COMPILER, "-x", "c", "/dev/null"],
                   check=True)
    notes, _ = checkpoint(source, "--leave-running")
    check("[gpu-zeros-copied]" not in notes, notes)
    source.verify()


def test_whole_gpu_beside_mig(setup):
    gpus = (*TWO_GPUS, f"gpu {GPU_C} 1000 2 Fake H200", f"divided {GPU_A}")
    setup.machine(*gpus)
    source = Program(setup, "env", f"CUDA_VISIBLE_DEVICES={GPU_C}", program("CUDA_DIRECT_WORKLOAD"), *NEVER_PAUSES)
    setup.machine(*gpus, f"use {GPU_C} {source.pid} 100")
    check(checkpoint(source, "--leave-running")[1] == "direct", "the path")
    source.must("suspend", source.name)
    source.must("resume", source.name)
    saved_twice(source)
