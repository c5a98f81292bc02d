# SPDX-License-Identifier: Apache-2.0
"""The GPUs that a start with the flag finds in /proc and in the stand-in driver."""
import shutil

# It stands for the state of the GPUs. The engine reads it, so it has a name that no restore compares.
DRIVER_FILE = "__pycache__/driver"
WITH_MODULE = 'mount --bind "$0" /proc/driver && exec "$@"'


def uuids(letters):
    return [f"GPU-{letter * 8}-0000-4000-8000-000000000001" for letter in letters]


def install(machine, gpus, *lines, mebibytes=1000):
    """Gives the machine these GPUs, with further lines of fake-cuda.h. Returns the options of a start."""
    module = machine.folder / "driver/nvidia"
    shutil.rmtree(module, ignore_errors=True)
    for minor, uuid in enumerate(gpus):
        (module / f"gpus/{minor}").mkdir(parents=True)
        (module / f"gpus/{minor}/information").write_text(f"Model: Fake H200\nGPU UUID: {uuid}\n")
    (module / "version").write_text("NVRM version: NVIDIA UNIX x86_64 Kernel Module  580.65.06\n")
    config = machine.folder / DRIVER_FILE
    config.parent.mkdir(exist_ok=True)
    cards = [f"gpu {uuid} {mebibytes} {minor} Fake H200" for minor, uuid in enumerate(gpus)]
    config.write_text("".join(f"{line}\n" for line in [*cards, *lines]))
    machine.environment["FAKE_CUDA_CONFIG"] = str(config)
    return {"before": ["unshare", "--mount", "sh", "-c", WITH_MODULE, module.parent]}
