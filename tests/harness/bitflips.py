# SPDX-License-Identifier: Apache-2.0
"""Flips random bits all over a snapshot, one at a time: `verify` has to name the file each time, and
`restore` has to refuse the snapshot and leave nothing.

STASIS_FLIPS=2500 flips so many bits of each snapshot, instead of the few that the suites have time for.
STASIS_SEED=7 chooses other bits. The suites are flips.py in tests/root, tests/cuda and tests/container.
"""
import json
import os
import pathlib
import random

from harness.checks import equal
from harness.leftovers import mounts_below
from harness.processes import processes_using
from harness.programs import program
from harness.snapshotctl import Snapshotctl, expect_gone

DAMAGED = 4  # the exit status


def flip(path, bit):
    with open(path, "r+b") as file:
        file.seek(bit // 8)
        byte = file.read(1)[0] ^ (1 << bit % 8)
        file.seek(bit // 8)
        file.write(bytes([byte]))


def pick(files, chance):
    """Half of the time any bit of the whole, else any file first: small files are hit, too."""
    if chance.random() < 0.5:
        return chance.choice(files)
    return chance.choices(files, [size for _, size in files])[0]


def files_named(output):
    """The files that `verify --json` complains about. The manifest is checked first, by its checksum in
    manifest.sum: a flip in either is damage of the manifest."""
    answer = json.loads(output)
    if "findings" in answer:
        return [finding["path"] for finding in answer["findings"]]
    return ["manifest"] if "manifest" in answer["error"]["message"] else []


def complaint(call, reference, options, name):
    """What is wrong with the answers while the file `name` has a flipped bit, or None."""
    expected = ["manifest"] if name in ("manifest.json", "manifest.sum") else [name]
    status, output = call("verify", reference)
    if status != DAMAGED or files_named(output) != expected:
        return f"verify: status {status}: {output[-500:]}"
    status, output = call("restore", reference, *options)
    if status != DAMAGED or json.loads(output)["error"]["code"] != "snapshot-damaged":
        return f"restore: status {status}: {output[-500:]}"
    return None


def complaints(call, snapshot, options, count):
    """Flips `count` bits, or STASIS_FLIPS, in the folder of a snapshot, and puts each right again before
    the next one. call() runs a command of snapshotctl with --json, and returns its status and output;
    options: those of `restore`. Returns what was missed, as texts."""
    reference = f"{snapshot.parents[1].name}@{snapshot.name}"
    files = [(path, path.stat().st_size) for path in sorted(snapshot.rglob("*"))
             if path.is_file() and path.stat().st_size > 0]
    chance = random.Random(int(os.environ.get("STASIS_SEED", "1")))
    found = []
    for number in range(int(os.environ.get("STASIS_FLIPS", count))):
        path, size = pick(files, chance)
        bit = chance.randrange(size * 8)
        name = str(path.relative_to(snapshot))
        flip(path, bit)
        try:
            text = complaint(call, reference, options, name)
        finally:
            flip(path, bit)
        if text:
            found.append(f"flip {number}, bit {bit} of {name}: {text}")
    return found


def expect_found(folder, count, options, command):
    """Saves a workload that answers as those of tests/root/workloads do, damages the snapshot, and
    restores it in the end. Returns its manifest."""
    tool = Snapshotctl(program("src/programs/snapshotctl/snapshotctl"), str(folder / "root"))
    source = tool.run("s", options, command)
    source.wait_ready()
    source.expect(1)
    snapshot = pathlib.Path(tool.checkpoint("s")["path"])
    expect_gone(source)
    before = tool.call("ps")

    def call(*arguments):
        done = tool.start(*arguments)
        return done.returncode, done.stdout

    equal(complaints(call, snapshot, ("--name", "back", "--detach"), count), [])
    equal(tool.call("ps"), before, "the workloads afterwards")
    equal(processes_using(folder), [], "the processes afterwards")
    equal(mounts_below(folder), [], "the mounts afterwards")
    # Every bit is right again.
    copy = tool.restore("s")
    copy.expect(2)
    tool.stop(copy)
    return tool.call("inspect", "s")
