# SPDX-License-Identifier: Apache-2.0
"""A disk that stops working while a snapshot is flushed does not keep the source frozen."""
import contextlib
import ctypes
import glob
import os
import pathlib
import signal
import subprocess

import pytest
from scripts import Case

from harness import Skip, contains, equal, read, tree, wait_until
from harness.plugin import needs_root

WORKLOAD = pathlib.Path(__file__).resolve().parent / "bulk-workload.py"


@contextlib.contextmanager
def loop_disk(folder, size):
    """A file system in a file of `folder`. Yields its mount point."""
    image, point = folder / "image", folder / "disk"
    point.mkdir()
    subprocess.run(["mkfs.ext4", "-q", image, size], check=True, capture_output=True)
    if subprocess.run(["mount", "-o", "loop", image, point], check=False).returncode:
        raise Skip("loop devices are not available")
    try:
        yield point
    finally:
        subprocess.run(["umount", "--lazy", point], check=True)


@contextlib.contextmanager
def frozen(point):
    subprocess.run(["fsfreeze", "--freeze", point], check=True)
    try:
        yield
    finally:
        subprocess.run(["fsfreeze", "--unfreeze", point], check=True)


def is_flushing(pid):
    """Only the process that flushes the snapshot has several threads at this step."""
    threads = [read(path) for path in glob.glob(f"/proc/{pid}/task/*/stat")]
    return len(threads) > 1 and any(") D " in thread for thread in threads)


@needs_root
@pytest.mark.parametrize("code", ["interrupted", "frozen-too-long"])
def test_source_continues_while_the_disk_hangs(code):
    with (Case(WORKLOAD, "private") as case, loop_disk(pathlib.Path(case.directory), "512M") as lower,
          loop_disk(lower, "256M") as store):
        source = case.start()
        command = subprocess.Popen(
            [case.product.program, "--root", case.product.root, "--store", store, "checkpoint", "w",
             "--timeout", "600" if code == "interrupted" else "20"],
            env={**os.environ, "STASIS_FAULT": "capture-seal:stop"}, stderr=subprocess.PIPE, text=True)
        wait_until(lambda: ") T " in read(f"/proc/{command.pid}/stat"), "the fault point")
        with frozen(lower):  # the disk of the store is a file there
            command.send_signal(signal.SIGCONT)
            if code == "interrupted":
                wait_until(lambda: any(map(is_flushing, tree(command.pid))), "a wait for the disk")
                command.send_signal(signal.SIGINT)
            source.expect(1)
        contains(command.communicate(timeout=180)[1], f"code: {code}")
        equal(list(store.glob("w/**/*")), [], "what is left of the snapshot")


@needs_root
def test_file_server_that_hangs():
    if not os.path.exists("/dev/fuse"):
        raise Skip("this machine has no FUSE")
    libc = ctypes.CDLL(None)
    equal(libc.unshare(0x20000), 0, "a mount namespace")  # other programs must not meet the mount
    subprocess.run(["mount", "--make-rprivate", "/"], check=True)
    with (Case(WORKLOAD.with_name("files-workload.py"), "file_by_path") as case,
          open("/dev/fuse", "r+b", buffering=0) as server):
        options = f"fd={server.fileno()},rootmode=40000,user_id=0,group_id=0"
        equal(libc.mount(b"silent", case.files.encode(), b"fuse", 0, options.encode()), 0, "mount")
        try:
            source = case.start()
            equal(case.product.refusal("w", "--timeout", "1"), "file-server-hung")
            source.expect(1)
        finally:
            libc.umount2(case.files.encode(), 2)  # MNT_DETACH
