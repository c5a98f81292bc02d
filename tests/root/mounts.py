# SPDX-License-Identifier: Apache-2.0
"""Checkpoints and restores on a machine with unusual mounts, and with mounts that change.

CRIU reads lines of at most 4095 bytes in /proc/<pid>/mountinfo. A container of many layers has a
longer one, and so has a mount whose paths are long. Three places are tried, with the workloads and
tests of suite.py:
  elsewhere   the workload has nothing to do with such mounts
  overlay     everything that it has lies on an overlay of many layers
  bind        the same on a bind mount of a long path on another

Mounts of the machine propagate to a running workload. MACHINE lists changes by the machine, with
which a checkpoint still works, and OWN those by the workload, for which it is refused.

All of it is done in a mount namespace of its own."""

import os
import pathlib
import subprocess
import tempfile

import pytest
from kinds import read_kinds, run_case

from harness import equal, program
from harness.namespaces import MOUNT, unshare
from harness.plugin import needs_root
from harness.snapshotctl import Snapshotctl

pytestmark = needs_root
CRIU_LINE = 4095
PLACES = {
    "elsewhere": ["files", "memfd", "cwd-umask", "tcp-listener"],
    "overlay": ["files", "mmap-file", "cwd-umask", "memfd"],
    "bind": ["files", "mmap-file", "cwd-umask", "inotify"],
}


def mount(*arguments):
    subprocess.run(["mount", *arguments], check=True)


def deep_directory(top, name, depth):
    """One whose path is long, and longer still where blanks are written as \\040. Made step by step,
    as the whole path may be too long for one call."""
    path = top
    for _ in range(depth):
        path = path / name
        path.mkdir(parents=True, exist_ok=True)
    return path


def make_overlay(top):
    """mount(2) takes a page of options: the mount point's own path makes the line too long."""
    count = 3700 // len(f"{top}/{'layer' * 18}00:")
    layers = [top / f"{'layer' * 18}{number}" for number in range(10, 10 + count)]
    for path in (*layers, top / "upper", top / "work"):
        path.mkdir()
    point = deep_directory(top, "overlay" * 30, 3)
    mount("-t", "overlay", "overlay", "-o",
          f"lowerdir={':'.join(map(str, layers))},upperdir={top}/upper,workdir={top}/work", point)
    return point


def make_binds(top):
    """The last of them is so far down that not even its own path fits into a line."""
    name = "a b " * 50 + "c"
    source, target = deep_directory(top / "from", name, 9), deep_directory(top / "to", name, 9)
    far = deep_directory(top / "far", name, 17)
    mount("--bind", source, target)
    mount("--bind", source, far)
    mount("-t", "tmpfs", "source" * 600, deep_directory(top, "tmpfs" * 40, 3))
    return target


def long_lines():
    with open("/proc/self/mountinfo", "rb") as table:
        return sum(len(line) > CRIU_LINE for line in table)


@pytest.fixture(name="places", scope="module")
def mounts_of_own():
    unshare(MOUNT)
    with tempfile.TemporaryDirectory(prefix="stasis-mounts.") as directory:
        mount("-t", "tmpfs", "-o", "mode=755", "stasis-mounts", directory)
        top = pathlib.Path(directory)
        yield {"elsewhere": tempfile.gettempdir(), "overlay": make_overlay(top), "bind": make_binds(top)}
        subprocess.run(["umount", "--lazy", directory], check=True)


def test_long_lines(places):
    equal((len(places), long_lines()), (3, 4))


@pytest.mark.parametrize("place, kind, mode", [
    pytest.param(place, kind, mode, id=f"{place}: {kind}: {mode}")
    for place, kinds in PLACES.items() for kind in kinds for mode in ("run", "by pid")])
@pytest.mark.long(but=["overlay: files: run", "bind: files: by pid"])
def test_mounts(places, place, kind, mode):
    with tempfile.TemporaryDirectory(prefix="p.", dir=places[place]) as directory:
        os.chmod(directory, 0o755)
        run_case(directory, read_kinds()[kind], mode)


# Name: commands before the start of the workload, and after it. A container engine keeps the files
# of its containers ("merged") inside a private mount.
TMPFS = "mount -t tmpfs none a"
ENGINE = "mount --bind a a; mount --make-private a"
OVERLAY = "mkdir a/merged; mount -t overlay -o lowerdir=b:c overlay a/merged"
NO_OVERLAY = "umount a/merged; rmdir a/merged"
MACHINE = {
    "bind": ("", "mount --bind b a"),
    "tmpfs": ("", TMPFS),
    "mount over a mount": (TMPFS, f"{TMPFS}; mount --bind b a; {TMPFS}"),
    "mount on itself, read-only": (TMPFS, "mount --bind a a; mount -o remount,bind,ro a"),
    "remount of a new mount": ("", f"{TMPFS}; mount -o remount,ro a"),
    "remount of an old mount": (TMPFS, "mount -o remount,ro a"),
    "unmount of an old mount": (TMPFS, "umount a"),
    "unmount of a new mount": ("", f"{TMPFS}; umount a"),
    "unmount of a private mount": (ENGINE, "umount a"),
    "read-only bind, again": ("mount --bind b a; mount -o remount,bind,ro a",
                              "umount a; mount --bind b a; mount -o remount,bind,ro a"),
    "move": (f"{ENGINE}; mkdir a/from; mount -t tmpfs none a/from", "mount --move a/from b"),
    "renamed directory": ("mkdir a/from a/from/point; mount -t tmpfs none a/from/point",
                          "mv a/from a/to; mount -o remount,ro a/to/point"),
    "overlay, again": (OVERLAY, f"{NO_OVERLAY}; {OVERLAY}; {NO_OVERLAY}; {OVERLAY}"),
    "first container": ("", f"{ENGINE}; {OVERLAY}"),
    "last container": (f"{ENGINE}; {OVERLAY}", f"{NO_OVERLAY}; umount a"),
    "next container": (f"{ENGINE}; {OVERLAY}", f"{NO_OVERLAY}; umount a; {ENGINE}; {OVERLAY}"),
    "same container": (f"{ENGINE}; {OVERLAY}", f"{NO_OVERLAY}; {OVERLAY}"),
    "same directory": (f"{ENGINE}; mkdir a/merged; mount --bind b a/merged",
                       f"{NO_OVERLAY}; mkdir a/merged; mount --bind b a/merged"),
}
# Name: commands of the machine before the start, of the machine after it, and of the workload.
OWN = {
    "bind": ("", "", "mount --bind b a"),
    "tmpfs": ("", "", TMPFS),
    "tmpfs over a mount": ("", TMPFS, TMPFS),
    "mount on itself, read-only": (TMPFS, "", "mount --bind a a; mount -o remount,bind,ro a"),
    "new mount on itself, read-only": ("", TMPFS, "mount --bind a a; mount -o remount,bind,ro a"),
    "remount": (TMPFS, "", "mount -o remount,bind,ro a"),
    "remount, and the machine another": (TMPFS, "mount -o remount,bind,nosuid a",
                                         "mount -o remount,bind,ro a"),
    "move": (f"{ENGINE}; mkdir a/from; mount -t tmpfs none a/from", "", "mount --move a/from b"),
    "unmount": (TMPFS, "", "umount a"),
    "unmount of a remounted mount": (TMPFS, "mount -o remount,bind,ro a", "umount a"),
    "unmount inside a private mount": (f"{ENGINE}; {OVERLAY}", "", "umount a/merged"),
    "unmount of /dev/shm": ("", "", "umount /dev/shm"),
}


@pytest.fixture(name="shared_mounts", scope="module")
def shared_mount_namespace():
    """What is mounted here propagates to workloads, and not to the machine."""
    unshare(MOUNT)
    mount("--make-rshared", "/")


def check_refusal(before, after, own, code):
    with tempfile.TemporaryDirectory(prefix="stasis-mounts.") as directory:
        mount("-t", "tmpfs", "stasis-mounts", directory)
        product = Snapshotctl(program("src/programs/snapshotctl/snapshotctl"), directory + "/root")

        def change(commands, *prefix):
            subprocess.run([*prefix, "sh", "-ec", f"cd {directory}; {commands}"], check=True)

        change(f"mkdir a b c; {before}")
        workload = product.run("w", [], ["sleep", "1000"])
        try:
            change(after)
            change(own, "nsenter", f"--target={workload.pid}", "--mount", "--pid", "--")
            equal(product.refusal("w", "--leave-running"), code, "code")
        finally:
            product.stop(workload)
            subprocess.run(["umount", "--lazy", directory], check=True)


@pytest.mark.long(but=[
    "bind", "remount of an old mount", "unmount of an old mount", "move", "first container", "next container"])
@pytest.mark.parametrize("before, after", MACHINE.values(), ids=MACHINE)
def test_machine_changes_mounts(shared_mounts, before, after):
    del shared_mounts
    check_refusal(before, after, "", None)


@pytest.mark.long(but=["bind", "tmpfs", "remount", "unmount"])
@pytest.mark.parametrize("before, after, own", OWN.values(), ids=OWN)
def test_workload_changes_mounts(shared_mounts, before, after, own):
    del shared_mounts
    check_refusal(before, after, own, "own-mount")
