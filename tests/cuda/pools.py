# SPDX-License-Identifier: Apache-2.0
"""Memory of the stream-ordered allocator, with and without STASIS_GPU_POOLS=direct."""
import pathlib
import subprocess
import sys

import pytest
from preloaded import TWO_GPUS, Program
from support import WAIT, Setup, program

from harness import check

pytestmark = pytest.mark.fake_only
WORKLOAD = (sys.executable, str(pathlib.Path(__file__).with_name("pools-workload.py")))
MIB = 1 << 20


def run_preloaded(setup: Setup, *command: object, value: str = "direct") -> subprocess.CompletedProcess[str]:
    setup.machine(TWO_GPUS[0])
    done = subprocess.run(list(map(str, command)), stdin=subprocess.DEVNULL, capture_output=True, text=True,
                          env={**setup.environment, "LD_PRELOAD": program("GPUMEM_LIBRARY"), "STASIS_GPU_POOLS": value},
                          timeout=WAIT, check=False)
    check(done.returncode == 0, str(done))
    return done


def path_and_bytes(source: Program, *options: str) -> tuple[str, int]:
    """Saves it. Returns its path, and the bytes that the library has handed over."""
    process, = source.must("inspect", source.save(*options)["id"])["cuda"]["processes"]
    pieces = process.get("device_objects", {}).get("objects", ())
    return process["memory_path"], sum(size * count for _, size, count in pieces)


@pytest.mark.parametrize("value, sizes, expected", [
    ("direct", (100, 3 * MIB, 8 * MIB), ("direct", 12 * MIB)),
    ("direct", (100,), ("direct", 16 * MIB)),  # the library has only memory that it keeps
    (None, (100, 3 * MIB, 8 * MIB), ("staged", 0))])
@pytest.mark.long(but=["direct-sizes0-*"])
def test_saved_and_restored(setup: Setup, value: str | None, sizes: tuple[int, ...], expected: tuple[str, int]) -> None:
    source = Program(setup, *WORKLOAD, "serve", *sizes, options=("--env", f"STASIS_GPU_POOLS={value}") if value else ())
    assert path_and_bytes(source, "--leave-running") == expected
    source.verify()
    assert path_and_bytes(source) == expected
    source.restore()
    source.verify()


def test_rules_of_the_driver(setup: Setup) -> None:
    output = run_preloaded(setup, program("CUDA_DRIVER_RULES"), "pool").stdout
    check("ok 13 " in output and "SKIP" not in output, output)


@pytest.mark.long(but=["4-False-True-1"])
@pytest.mark.parametrize("mebibytes, crosses, may_join, blocks", [
    (4, False, True, 1), (900, False, False, 1), (4, True, True, 8), (400, True, True, 1), (4, True, False, 20)])
def test_loop_does_not_grow(setup: Setup, mebibytes: int, crosses: bool, may_join: bool, blocks: int) -> None:
    assert int(run_preloaded(setup, *WORKLOAD, "loop", mebibytes, int(crosses), int(may_join)).stdout) == blocks


def test_thread_far_ahead_of_the_gpu(setup: Setup) -> None:
    # Its allocations have 932 of the 1000 MiB together, and the largest has 154.
    assert int(run_preloaded(setup, *WORKLOAD, "ahead").stdout) >= (1000 - 154) // 2


def test_full_device(setup: Setup) -> None:
    assert run_preloaded(setup, *WORKLOAD, "full").stdout == "done\n"


@pytest.mark.parametrize("value, message", [
    ("driver", ""), ("1", 'stasis: STASIS_GPU_POOLS is "1", not direct or driver; using driver\n')])
def test_other_values(setup: Setup, value: str, message: str) -> None:
    # The stand-in never makes one stream wait for another.
    done = run_preloaded(setup, *WORKLOAD, "loop", 4, 1, 1, value=value)
    assert (done.stdout, done.stderr) == ("20\n", message)
