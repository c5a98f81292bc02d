# SPDX-License-Identifier: Apache-2.0
"""Restores, copies and inspects snapshots that refer to a model file."""
import json
import os
import pathlib
import random
import subprocess
import sys

import pytest
from preloaded import Program
from support import program

from harness import alive, check, contains, equal, safetensors, stores, wait_until

pytestmark = pytest.mark.fake_only

MIB = 1 << 20
# Less than 8 MiB would be left to CRIU. The workload does not load the last tensor.
SIZES = [5 * MIB + 10, 2 * MIB + 4098, 2 * MIB, 9000]
WEIGHTS = sum(SIZES[:-1])


class Saved:
    """A workload with the weights in "host" or "device" memory, which was saved with --model."""

    def __init__(self, setup, where, store=None, options=()):
        generator = random.Random(1)
        self.file, self.mark = setup.folder / "models/tiny/model.safetensors", setup.folder / "ran"
        self.starts = safetensors.write(self.file, [generator.randbytes(size) for size in SIZES])
        self.store = str(store or setup.folder / "snapshots")
        self.source = Program(setup, sys.executable, "-S", pathlib.Path(__file__).with_name("models-workload.py"),
                              where, self.file, self.mark)
        self.name = self.source.name
        self.source.save("--store", self.store, "--model", self.file.parent, *options)
        wait_until(lambda: not alive(self.source.pid), "the end of the source")
        self.mark.with_suffix(".wanted").touch()

    def inspect(self, store=None):
        return self.source.must("inspect", self.name, "--store", store or self.store)

    def expect_restored(self, store=None):
        answer = self.source.must("restore", self.name, "--detach", "--store", store or self.store)
        self.source.settle(answer)
        self.source.count = 0
        self.source.verify()
        wait_until(self.mark.exists, "the mark of a process that runs")
        self.source.must("stop", answer["name"], "--timeout", "0")
        wait_until(lambda: not alive(self.source.pid), "the end of the copy")
        self.mark.unlink()

    def expect_refused(self, code):
        done = self.source.call("restore", self.name, "--detach", "--store", self.store)
        equal(done.code, code, str(done))
        contains(done.errors, str(self.file))
        check(not self.mark.exists(), "a restored process has run")

    def copy(self, source, destination, *options):
        """Returns the result, or the code of the failure."""
        done = self.source.call("copy", source, destination, *options)
        check(done.output, str(done))
        (entry,) = json.loads(done.output)["snapshots"]
        equal(done.status != 0, "error" in entry, str(done))
        return entry["error"]["code"] if "error" in entry else entry["result"]


@pytest.mark.parametrize("where", ["host", "device"])
@pytest.mark.long(but=["device"])
def test_weights_come_from_the_file(setup, where):
    saved = Saved(setup, where)
    shown = saved.inspect()
    equal((shown["format"], [model["path"] for model in shown["models"]]), (5, [str(saved.file)]))
    check(0.95 * WEIGHTS <= shown["footprint"]["referred"] < WEIGHTS, str(shown["footprint"]))
    content = saved.file.read_bytes()
    samples = [content[start + MIB // 4:][:64] for start in saved.starts[:-1]]
    for path in pathlib.Path(shown["path"]).rglob("*"):
        data = path.read_bytes() if path.is_file() else b""
        check(not any(sample in data for sample in samples), f"{path} has weights")

    # The header, weights that are referred to, and a tensor that no process has.
    for offset in (20, saved.starts[1] + MIB // 2, len(content) - 1):
        safetensors.flip(saved.file, offset)
        saved.expect_refused("model-changed")
        safetensors.flip(saved.file, offset)
    saved.file.unlink()
    saved.expect_refused("model-missing")

    saved.file.write_bytes(content)
    os.utime(saved.file, (1, 1))
    saved.expect_restored()


def test_packs_and_copies(setup):
    packs, complete_packs = (stores.FolderStore(setup.folder / name).url for name in ("packs", "complete-packs"))
    plain, complete = setup.folder / "plain", setup.folder / "complete"
    setup.environment["TMPDIR"] = str(scratch := setup.folder / "scratch")
    scratch.mkdir()
    saved = Saved(setup, "device", packs)
    saved.expect_restored()
    before = saved.inspect()
    equal(saved.copy(packs, plain), "copied")
    equal(saved.inspect(plain)["models"], before["models"])

    moved = saved.file.parent.rename(setup.folder / "elsewhere")
    equal(saved.copy(packs, complete, "--self-contained"), "model-missing")
    options = ["--self-contained", "--model", moved]
    for offset in (20, saved.starts[2] + MIB):
        safetensors.flip(moved / saved.file.name, offset)
        equal(saved.copy(packs, complete, *options), "model-changed")
        safetensors.flip(moved / saved.file.name, offset)
    equal(saved.source.must("list", "--store", complete)["snapshots"], [])
    equal(saved.copy(packs, complete, *options), "copied")
    equal(saved.copy(plain, complete, *options), "present")
    renamed = (moved / saved.file.name).rename(setup.folder / "renamed")
    equal(saved.copy(plain, complete_packs, "--self-contained", "--model", renamed), "copied")
    equal(saved.copy(plain, complete_packs), "snapshot-exists")
    equal(os.listdir(scratch), [])

    renamed.unlink()
    for store in (complete, complete_packs):
        shown = saved.inspect(store)
        equal((shown["format"], shown.get("models"), shown["footprint"]["referred"]), (2, None, 0))
        equal(shown["bytes"], before["bytes"] + before["footprint"]["referred"])
        saved.expect_restored(store)

    for arguments in ([], ["--html", "-"]):
        shown = subprocess.run([program("SNAPSHOTCTL"), "inspect", saved.name, "--store", packs, *arguments],
                               capture_output=True, text=True, check=True).stdout
        contains(shown, "MiB referred to")
        contains(shown, str(saved.file))
