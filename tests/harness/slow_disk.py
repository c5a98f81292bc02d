# SPDX-License-Identifier: Apache-2.0
"""A disk as slow as that of a rented node."""
import contextlib
import os
import pathlib
import tempfile
import threading
import time
from collections.abc import Iterator

from harness import Skip, check, run

BLKIO = pathlib.Path("/sys/fs/cgroup/blkio")
DIRTY_BYTES = 128 << 20


def own_group() -> pathlib.Path:
    lines = pathlib.Path("/proc/self/cgroup").read_text().splitlines()
    return next(BLKIO / line.partition(":blkio:/")[2] for line in lines if ":blkio:/" in line)


@contextlib.contextmanager
def new_group(name: str) -> Iterator[None]:
    """For this process and its later children."""
    parent = own_group()
    group = parent / name
    group.mkdir()
    try:
        (group / "cgroup.procs").write_text(str(os.getpid()))
        yield
    finally:
        while members := (group / "cgroup.procs").read_text().split():
            for pid in members:
                with contextlib.suppress(ProcessLookupError):
                    (parent / "cgroup.procs").write_text(pid)
        group.rmdir()


class SlowDisk:
    """ext4 on a loop device, mounted at `path`. It is slow only within limited(), so that preparing a
    measurement takes no time. `rate` is in bytes a second, for reads and for writes.

    The kernel's writeback can only be limited in the root group, where all snapshots of the machine record the limit.
    So tests, which run side by side, are `private`: only what they read and write themselves is slow."""

    def __init__(self, stack: contextlib.ExitStack, parent: str, size: int, rate: float, private: bool = False) -> None:
        if not (BLKIO / "blkio.throttle.read_bps_device").exists():
            raise Skip("a slow disk needs the controller blkio, of version 1 of control groups")
        self.rate = int(rate)
        folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="stasis-disk-", dir=parent)))
        image, self.path = folder / "image", folder / "disk"
        self.path.mkdir()
        image.touch()
        os.truncate(image, size)
        run("mkfs.ext4", "-q", "-m", 0, "-N", 65536, "-J", "size=64", "-E", "lazy_itable_init=0", image)
        self.device: str = run("losetup", "--find", "--show", image).stdout.strip()
        stack.callback(run, "losetup", "--detach", self.device)
        number = os.stat(self.device).st_rdev
        self.number = f"{os.major(number)}:{os.minor(number)}"
        # These settings outlive the use of the device. The kernel keeps max_bytes as a ratio.
        backing = pathlib.Path("/sys/class/bdi", self.number)
        for name in ("max_ratio_fine", "strict_limit"):
            stack.callback((backing / name).write_text, (backing / name).read_text())
        (backing / "max_bytes").write_text(str(DIRTY_BYTES))
        (backing / "strict_limit").write_text("1")
        run("mount", self.device, self.path)
        stack.callback(run, "umount", "--lazy", self.path)
        if private:
            stack.enter_context(new_group(folder.name))
        self.groups = {own_group()} if private else {own_group(), BLKIO}
        if not private:
            self.check_rate()

    def set_rate(self, group: pathlib.Path, rate: int) -> None:
        for direction in ("read", "write"):
            (group / f"blkio.throttle.{direction}_bps_device").write_text(f"{self.number} {rate}")

    @contextlib.contextmanager
    def limited(self, *subtrees: str) -> Iterator[None]:
        """No group inherits a limit in version 1, so each one that is or appears in `subtrees` gets its own."""
        groups = set(self.groups)
        ended = threading.Event()

        def follow() -> None:
            while not ended.wait(0.2):
                found = {pathlib.Path(folder) for top in subtrees for folder, _, _ in os.walk(BLKIO / top)}
                for group in found - groups:
                    with contextlib.suppress(OSError):  # it has gone
                        self.set_rate(group, self.rate)
                        groups.add(group)

        def lift() -> None:
            for group in groups:
                with contextlib.suppress(OSError):
                    self.set_rate(group, 0)

        with contextlib.ExitStack() as stack:
            stack.callback(lift)
            for group in groups:
                self.set_rate(group, self.rate)
            if subtrees:
                thread = threading.Thread(target=follow)
                thread.start()
                stack.callback(thread.join)
                stack.callback(ended.set)
            yield

    def check_rate(self) -> None:
        """The bytes of a second must take most of one. The write is left to the kernel's writeback."""
        with self.limited(), tempfile.TemporaryFile(dir=self.path, buffering=0) as file:
            begin = time.monotonic()
            file.write(bytes(self.rate))
            run("sync", "--file-system", self.path)
            written = time.monotonic()
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            os.pread(file.fileno(), self.rate, 0)
            fastest = min(written - begin, time.monotonic() - written)
        check(fastest > 0.75, f"the limit of the disk has no effect: it moves {self.rate / fastest / 1e6:.0f} MB/s")

    @contextlib.contextmanager
    def filled(self, free: int) -> Iterator[None]:
        """Meanwhile only so many bytes are free."""
        os.sync()
        with tempfile.TemporaryFile(dir=self.path) as file:
            status = os.statvfs(self.path)
            os.posix_fallocate(file.fileno(), 0, status.f_bavail * status.f_frsize - free)
            yield
