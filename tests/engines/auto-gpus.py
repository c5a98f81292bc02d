# SPDX-License-Identifier: Apache-2.0
"""`snapshotctl run --auto` on machines whose GPUs differ, with the stand-in driver."""
import json
import shutil

import pytest
from auto_start import Start, expect_restored, expect_saved, expect_unsaved, running, vllm

from harness import check, contains, equal, read, tree

pytestmark = pytest.mark.usefixtures("own_network")

ENGINE = vllm("--test-gpu")
WITH_MODULE = 'mount --bind "$0" /proc/driver && exec "$@"'
ANOTHER_PROGRAM = 1  # a process that always exists


def uuids(letters):
    return [f"GPU-{letter * 8}-0000-4000-8000-000000000001" for letter in letters]


def install(machine, gpus, *lines):
    """Gives the machine these GPUs of 1000 MiB, with further lines of fake-cuda.h. Returns the options of a start."""
    module = machine.folder / "driver/nvidia"
    shutil.rmtree(module, ignore_errors=True)
    for minor, uuid in enumerate(gpus):
        (module / f"gpus/{minor}").mkdir(parents=True)
        (module / f"gpus/{minor}/information").write_text(f"Model: Fake H200\nGPU UUID: {uuid}\n")
    (module / "version").write_text("NVRM version: NVIDIA UNIX x86_64 Kernel Module  580.65.06\n")
    config = machine.folder / "driver.log"  # the engine reads it, and logs are not compared
    cards = [f"gpu {uuid} 1000 {minor} Fake H200" for minor, uuid in enumerate(gpus)]
    config.write_text("".join(f"{line}\n" for line in [*cards, *lines]))
    machine.environment["FAKE_CUDA_CONFIG"] = str(config)
    return {"before": ["unshare", "--mount", "sh", "-c", WITH_MODULE, module.parent]}


def save_with_memory(machine, gpus, used, *options):
    """Saves an engine that has 900 MiB on the GPU `used`. The driver has to learn its pid before it is ready."""
    loading = machine.folder / "loading"
    loading.touch()
    command = [*ENGINE, "--test-loading", loading]
    source = Start(machine, command, *options, **install(machine, gpus))
    source.wait_for(lambda: "serving" in read(source.output) and running(machine), "a running engine")
    install(machine, gpus, f"use {used} {tree(running(machine)[0]['pid'])[-1]} 900")
    loading.unlink()
    contains(source.line(), ", and saved ")
    equal(source.stop(), 0)
    return command


def test_a_gpu_without_room_for_the_cache_costs_no_restore(machine):
    (gpu,) = uuids("a")
    free_cache = ["sed", "-i", "s/ 900$/ 300/", str(machine.folder / "driver.log")]
    pause = {"name": "own", "prepare": [{"exec": {"command": free_cache}}], "wake": [{"exec": {"command": ["true"]}}]}
    profile = machine.folder / "profile.json"
    profile.write_text(json.dumps({"extends": "vllm", "pause": [pause]}))
    command = save_with_memory(machine, [gpu], gpu, "--profile", profile)
    (process,) = machine.must("inspect", machine.must("list")["snapshots"][0]["id"])["cuda"]["processes"]
    equal(process["device_memory"], [{"gpu": gpu, "bytes": 300 << 20}], "the memory of the paused engine")

    line = expect_unsaved(machine, command, "--profile", profile, why="[cuda-gpu-full]",
                          **install(machine, [gpu], f"use {gpu} {ANOTHER_PROGRAM} 101"))
    contains(line, "900.0 MiB of memory are needed")
    expect_restored(machine, command, "--profile", profile,
                    **install(machine, [gpu], f"use {gpu} {ANOTHER_PROGRAM} 100"))
