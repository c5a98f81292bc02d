# SPDX-License-Identifier: Apache-2.0
"""The Debian packages: built, installed in clean systems of Debian 12 and 13, and used there as a
newcomer does (tools/demo)."""
import contextlib
import os
import pathlib
import shutil
import subprocess
import tempfile

import pytest

from harness import SOURCE, Skip, equal, program, run, wait_until
from harness.plugin import needs_root

pytestmark = needs_root
SUITES = ("bookworm", "trixie")
PRIVATE_CRIU = "var/lib/stasis-criu"
PROGRAMS = ("debootstrap", "dh", "dpkg-buildpackage", "nsenter", "unshare")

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


class Setup:
    """The packages, and a folder for clean systems."""

    def __init__(self, directory):
        self.directory = pathlib.Path(directory)
        self.packages = self.directory / "packages"

    def root_of(self, suite):
        """An archive of a clean system; made once, outside of the checkout."""
        answer = run(SOURCE / "tools/fetch-test-runtimes", f"root-{suite}", timeout=600).stdout
        _, folder, *reason = answer.strip().split("\t")
        if folder == "-":
            raise Skip(f"no clean system of {suite}: {reason[0]}")
        return pathlib.Path(folder, "root.tar")

    @contextlib.contextmanager
    def system(self, suite):
        """A clean system of its own, in a mount namespace."""
        root = self.directory / suite
        root.mkdir()
        run("tar", "-xpf", self.root_of(suite), "-C", root)
        shutil.copy("/etc/resolv.conf", root / "etc/resolv.conf")
        proxies = [line for line in run("apt-config", "dump").stdout.splitlines()
                   if line.startswith(("Acquire::http", "Acquire::Proxy"))]
        (root / "etc/apt/apt.conf.d/proxies").write_text("\n".join([*proxies, 'Acquire::Retries "5";', ""]))
        with subprocess.Popen(["unshare", "--mount", "sh", "-c", PREPARE, "sh", str(root),
                               str(self.directory)], stdin=subprocess.DEVNULL,
                              stdout=subprocess.PIPE, text=True) as keeper:
            try:
                equal(keeper.stdout.readline(), "ready\n", f"mounts of {suite}")
                yield System(keeper.pid, self)
            finally:
                keeper.kill()


class System:
    """An installed system. It shares process ids and the network with the machine."""

    def __init__(self, pid, setup):
        self.enter = ["nsenter", f"--target={pid}", "--mount", "--root", "--wd", "env", "-i",
                      "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "DEBIAN_FRONTEND=noninteractive",
                      "LC_ALL=C.UTF-8"]
        self.setup = setup

    def run(self, *command):
        return run(*self.enter, *command, timeout=900).stdout

    def install(self, *names):
        """By apt, which brings the libraries that the packages name."""
        files = [str(next(self.setup.packages.glob(f"{name}_*.deb"))) for name in names]
        self.run("apt-get", "-qq", "update")
        self.run("apt-get", "-qq", "install", "--yes", "--no-install-recommends", *files)

    def add_criu(self):
        """The copy of CRIU that developers share, where `snapshotctl setup` would put one."""
        cache = pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache")
        shared = (cache / "stasis/criu").resolve()
        copy = self.setup.directory / "criu"
        if not copy.exists():
            run(SOURCE / "tools/fetch-criu", shared, timeout=300)
            shutil.copytree(shared, copy, symlinks=True)
        self.run("cp", "-a", copy, f"/{PRIVATE_CRIU}")

    def wrapper(self):
        """`snapshotctl` of this system, as a program for the machine's."""
        path = self.setup.directory / "snapshotctl"
        words = " ".join(f"'{word}'" for word in self.enter)
        path.write_text(f'#!/bin/sh\nexec {words} snapshotctl "$@"\n')
        path.chmod(0o755)
        return path


@pytest.fixture(name="setup", scope="module")
def temporary_setup():
    missing = [name for name in PROGRAMS if not shutil.which(name)]
    if missing:
        raise Skip(f"missing programs: {' '.join(missing)}")
    with tempfile.TemporaryDirectory(prefix="packages.", dir="/var/tmp") as directory:
        made = Setup(directory)
        # Not optimized, as the test is about contents and dependencies. The build directory keeps
        # the objects for the next time.
        work = pathlib.Path(program("."), "packages")
        run(SOURCE / "tools/packages", "--quick", "--work", work, made.packages, timeout=800)
        yield made


def use_service(system):
    """What stasis@NAME.service runs: each stop saves the workload, each start goes on with it, and
    two snapshots stay."""
    service = "/usr/libexec/stasis/workload-service"
    for stops in range(4):
        with subprocess.Popen([*system.enter, service, "start", "web", "--", "sleep", "1000"],
                              stdin=subprocess.DEVNULL) as started:
            # A restored workload names its snapshot.
            expected = [" running ", f"web@{stops}" if stops else "sleep 1000"]
            wait_until(lambda parts=expected: all(part in system.run("snapshotctl", "ps")
                                                  for part in parts), f"a workload with {expected}")
            system.run("env", f"MAINPID={started.pid}", service, "stop", "web")
            equal(started.wait(timeout=60), 0, "status of a saved workload")
    saved = [line.split()[:2] for line in system.run("snapshotctl", "list").splitlines()[1:]]
    equal(saved, [["web", "3"], ["web", "4"]], "snapshots")
    system.run("snapshotctl", "delete", "web", "--all-versions")
    system.run("rm", "-r", "/var/lib/stasis")


@pytest.mark.parametrize("suite", SUITES)
def test_clean_system(setup, suite):
    """The packages install, save and restore a server, and leave no file when they are purged"""
    with setup.system(suite) as system:
        system.install("stasis", "stasis-gpumem", "stasis-agent")
        system.run("env", "NODE_NAME=here", "snapshot-agent", "--check-config", "--config",
                   "/etc/stasis/agent.yaml")
        system.add_criu()
        # The demo fails unless the restored server has its whole state.
        run(SOURCE / "tools/demo", "--cpu", "--memory", "32", "--snapshotctl", system.wrapper(),
            "--directory", setup.directory, timeout=300)
        use_service(system)
        system.run("apt-get", "-qq", "purge", "--yes", "stasis", "stasis-gpumem", "stasis-agent")
        equal(system.run("find", "/usr", "/etc", "/var/lib", "-name", "*stasis*"), "",
              "files that stay")
