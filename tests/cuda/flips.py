# SPDX-License-Identifier: Apache-2.0
"""Flips random bits all over snapshots with device memory, which the stand-in for the driver has: see
tests/harness/bitflips.py."""
import pytest

from harness import bitflips, equal, program
from harness.plugin import needs_root

pytestmark = [needs_root, pytest.mark.fake_only]
PATHS = {"direct": "direct", "staged": "driver"}  # as a manifest and as --gpu-memory name them


@pytest.mark.parametrize("path", PATHS)
@pytest.mark.long(but=["direct"])
def test_flips(folder, monkeypatch, path):
    (folder / "machine").write_text("")
    monkeypatch.setenv("FAKE_CUDA_CONFIG", str(folder / "machine"))
    monkeypatch.setenv("LD_LIBRARY_PATH", program("tests/lib/fake-cuda"))
    manifest = bitflips.expect_found(
        folder, 20, ["--gpu-memory", PATHS[path]],
        [program("tests/cuda/cuda-direct-workload"), "--memory", "100,3M", "--segments", "1",
         "--threads", "1"])
    equal([process["memory_path"] for process in manifest["cuda"]["processes"]], [path])
