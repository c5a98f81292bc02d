# SPDX-License-Identifier: Apache-2.0
"""Address spaces made by chance (workloads/random-memory.c), saved and restored: every byte of every
process is compared, after each of several restores.

A seed that fails makes the same history again: RANDOM_MEMORY_SEEDS=7 for this one, 1-12 for some.
"""
import os
import shutil

import pytest
from kinds import read_kinds, run_case

from harness import contains
from harness.plugin import needs_root
from harness.snapshotctl import Snapshotctl

FIRST, _, LAST = os.environ.get("RANDOM_MEMORY_SEEDS", "1-2").partition("-")
# The steps of a checkpoint that such a workload passes before it ends, and those of its restore.
FAULTS = {"checkpoint": ["capture-check", "capture-stage", "image-begin", "capture-locked", "capture-freeze",
                         "capture-memory", "capture-memory-saved", "capture-frozen", "capture-extra-state",
                         "capture-seal", "image-seal", "capture-publish", "image-manifest", "image-sum",
                         "image-sync", "image-rename", "image-published"],
          "restore": ["restore-verify", "restore-check", "restore-supervisor", "restore-requested",
                      "restore-restored"]}


def fail_first_attempts(monkeypatch, seed):
    """The first checkpoint and the first restore fail at a step that depends on the seed, and are
    repeated."""
    start, pending = Snapshotctl.start, dict(FAULTS)

    def start_after_failure(product, command, *arguments):
        if faults := pending.pop(command, None):
            with monkeypatch.context() as patch:
                patch.setenv("STASIS_FAULT", faults[seed % len(faults)])
                contains(start(product, command, *arguments).stderr, "code: injected")
            shutil.rmtree(os.path.join(product.root, ".logs"), ignore_errors=True)
        return start(product, command, *arguments)

    monkeypatch.setattr(Snapshotctl, "start", start_after_failure)


@pytest.mark.long(but=["1"])
@needs_root
@pytest.mark.parametrize("seed", range(int(FIRST), int(LAST or FIRST) + 1))
def test_seed(folder, monkeypatch, seed):
    monkeypatch.setenv("RANDOM_MEMORY_SEED", str(seed))
    fail_first_attempts(monkeypatch, seed)
    method = ("none", "lz4", "none", "zstd", "none", "auto")[seed % 6]
    run_case(folder, read_kinds()["random-memory"], "run", ("--compress", method))
