# SPDX-License-Identifier: Apache-2.0
"""Clean systems of Debian, which have only what debootstrap puts into every one."""
import contextlib
import shlex
import subprocess

from harness import SOURCE, equal, run, stores

SUITES = ("bookworm", "trixie")

# The system becomes the root of a mount namespace, as if it was booted. The process that keeps the
# namespace prints a line when everything is mounted.
PREPARE = """
set -e
mount --make-rprivate /
mount --bind "$1" "$1"
mount -t proc proc "$1/proc"
mount -t sysfs sysfs "$1/sys"
mount --rbind /dev "$1/dev"
mount -t tmpfs tmpfs "$1/run"
mkdir -p "$1$2"
mount --bind "$2" "$1$2"
cd "$1"
mkdir -p old
pivot_root . old
umount -l /old
echo ready
exec sleep infinity
"""


class System:
    """It shares process ids, the network and the folder `shared` with the machine. Its files are in
    `root`."""

    def __init__(self, pid, root, shared):
        self.enter = ["nsenter", f"--target={pid}", "--mount", "--root", "--wd", "env", "-i",
                      "PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "DEBIAN_FRONTEND=noninteractive",
                      "LC_ALL=C.UTF-8"]
        self.root, self.shared = root, shared

    def run(self, *command):
        return run(*self.enter, *command, timeout=900).stdout

    def wrapper(self, snapshotctl="snapshotctl"):
        """`snapshotctl` of this system, as a program for the machine's."""
        path = self.shared / "snapshotctl"
        path.write_text(f'#!/bin/sh\nexec {shlex.join([*self.enter, str(snapshotctl)])} "$@"\n')
        path.chmod(0o755)
        return path

    def run_demo(self, snapshotctl="snapshotctl"):
        """Fails unless the restored server has its whole state."""
        run(SOURCE / "tools/demo", "--cpu", "--memory", "32", "--snapshotctl", self.wrapper(snapshotctl),
            "--directory", self.shared, timeout=300)


@contextlib.contextmanager
def clean_system(suite, shared):
    """A System of its own, in a mount namespace."""
    root = shared / suite
    root.mkdir()
    run("tar", "-xpf", stores.runtime(f"root-{suite}") / "root.tar", "-C", root)
    with subprocess.Popen(["unshare", "--mount", "sh", "-c", PREPARE, "sh", str(root), str(shared)],
                          stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True) as keeper:
        try:
            equal(keeper.stdout.readline(), "ready\n", f"mounts of {suite}")
            yield System(keeper.pid, root, shared)
        finally:
            keeper.kill()
