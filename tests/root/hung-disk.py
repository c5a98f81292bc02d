# SPDX-License-Identifier: Apache-2.0
"""A disk or a file server that stops working does not keep the source frozen."""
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
from harness.fault_points import await_stop
from harness.plugin import needs_root

WORKLOAD = pathlib.Path(__file__).resolve().parent / "bulk-workload.py"
LIBC = ctypes.CDLL(None)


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
        await_stop(command, "capture-seal")
        with frozen(lower):  # the disk of the store is a file there
            command.send_signal(signal.SIGCONT)
            if code == "interrupted":
                wait_until(lambda: any(map(is_flushing, tree(command.pid))), "a wait for the disk")
                command.send_signal(signal.SIGINT)
            source.expect(1)
        contains(command.communicate(timeout=180)[1], f"code: {code}")
        equal(list(store.glob("w/**/*")), [], "what is left of the snapshot")


@pytest.fixture(name="case")
def case_with_a_file():
    """Its mounts reach the workload, but no other programs."""
    if not os.path.exists("/dev/fuse"):
        raise Skip("this machine has no FUSE")
    equal(LIBC.unshare(0x20000), 0, "a mount namespace")
    for propagation in ("--make-rprivate", "--make-rshared"):
        subprocess.run(["mount", propagation, "/"], check=True)
    with Case(WORKLOAD.with_name("files-workload.py"), "file_sizes") as case:
        yield case


@contextlib.contextmanager
def silent_server(point):
    """A FUSE daemon that never answers."""
    with open("/dev/fuse", "r+b", buffering=0) as server:
        options = f"fd={server.fileno()},rootmode=40000,user_id=0,group_id=0"
        equal(LIBC.mount(b"silent", point.encode(), b"fuse", 0, options.encode()), 0, "mount")
        try:
            yield
        finally:
            LIBC.umount2(point.encode(), 2)  # MNT_DETACH


def run_until(case, point, *arguments):
    command = subprocess.Popen([case.product.program, "--root", case.product.root, *arguments],
                               env={**os.environ, "STASIS_FAULT": f"{point}:stop"},
                               stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
    await_stop(command, point)
    return command


@needs_root
def test_file_server_that_hangs(case):
    case.kind = "file_by_path"
    with silent_server(case.files):
        source = case.start()
        equal(case.product.refusal("w", "--timeout", "1"), "file-server-hung")
        source.expect(1)


@needs_root
@pytest.mark.parametrize("point, timeout, code", [
    ("capture-freeze", "3", "frozen-too-long"),  # CRIU waits for it
    ("capture-files", "3", "file-server-hung"),
    ("capture-files", "600", "file-server-hung")])
def test_file_server_that_hangs_later(case, point, timeout, code):
    source = case.start()
    command = run_until(case, point, "checkpoint", "w", "--timeout", timeout)
    with silent_server(case.files):
        command.send_signal(signal.SIGCONT)
        if timeout == "600":
            wait_until(lambda: "fuse" in read(f"/proc/{command.pid}/stack"), "a wait for the server")
            command.send_signal(signal.SIGTERM)
        contains(command.communicate(timeout=180)[1], code)
    source.expect(1)
    equal(glob.glob(f"{case.product.root}/w/versions/[0-9]*"), [], "published snapshots")


@needs_root
def test_file_server_that_hangs_in_a_restore(case):
    case.start()
    case.product.checkpoint("w")
    with silent_server(case.files):
        contains(case.product.start("restore", "w", "--timeout", "3").stderr, "file-server-hung")
    case.product.restore("w").expect(1)


@needs_root
def test_source_continues_while_a_killed_command_waits(case):
    # Even SIGKILL does not end a wait for a frozen file system.
    with loop_disk(pathlib.Path(case.directory), "256M") as store:
        source = case.start()
        command = run_until(case, "capture-publish", "--store", store, "checkpoint", "w", "--timeout", "10")
        with frozen(store):
            command.send_signal(signal.SIGCONT)
            source.expect(1)
        contains(command.communicate(timeout=180)[1], "file-server-hung")
        equal(list(store.glob("w/versions/[0-9]*")), [], "published snapshots")
