# SPDX-License-Identifier: Apache-2.0
"""Flips random bits all over snapshots of processes: see tests/harness/bitflips.py."""
import pytest

from harness import bitflips, program
from harness.plugin import needs_root

pytestmark = needs_root
COUNTS = {"posix-shm": 200, "forked-memory": 20}  # flips by kind of workload; the second has bulk memory


@pytest.mark.parametrize("kind", COUNTS)
@pytest.mark.long(but=["forked-memory"])
def test_flips(folder, kind):
    bitflips.expect_found(folder, COUNTS[kind], [], [program("tests/root/workloads/workload"), kind,
                                                     "--dir", str(folder), "--private-shm"])
