# SPDX-License-Identifier: Apache-2.0
"""Flips random bits all over the snapshot of a container with changed files: see
tests/harness/bitflips.py."""
import pathlib
import types

import lab

from harness import bitflips, equal, program

# In the root file system and in /run, which is a tmpfs.
CHANGES = """
mkdir -p /data/sub && ln -s sub /data/link && rm /etc/passwd && echo changed >/etc/group
head -c 200000 /dev/urandom >/data/random && echo here >/run/word"""


def expect_flips_found(case):
    runtime = case.lab.containerd()
    source = case.run(runtime, "busybox", ["sh", "-c", f"{CHANGES}\n{lab.inside('counter.sh')}"])
    source.wait_text("ready")
    lab.Counting(source.pid, source).expect_count(1)
    snapshot = pathlib.Path(case.checkpoint_and_end(source)["path"])
    equal([name for name in ("rootfs.tar", "memory-1.tar") if not (snapshot / name).exists()], [],
          "missing archives")
    target = case.target(runtime, "busybox")

    def call(*arguments):
        answer = case.product.call(*arguments)
        return answer.status, answer.output

    case.product.may_fail = True
    equal(bitflips.complaints(call, snapshot, ("--container-pid", target.pid), 20), [])
    equal(case.leftovers(), [], "what is left")
    # Everything is put right again.
    case.restore_counting(target).expect_count(2)


def test_flips(here):
    work = lab.Lab(here, types.SimpleNamespace(snapshotctl=program("src/programs/snapshotctl/snapshotctl")))
    case = lab.Case(work, "flips")
    try:
        expect_flips_found(case)
    finally:
        case.delete_all()
        work.close()
