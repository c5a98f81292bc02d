# SPDX-License-Identifier: Apache-2.0
"""The Debian packages: built, installed in clean systems of Debian 12 and 13, and used there as a
newcomer does (tools/demo)."""
import os
import pathlib
import shutil
import subprocess
import tempfile

import pytest

from clean_system import SUITES, clean_system
from harness import SOURCE, Skip, equal, program, run, wait_until
from harness.plugin import needs_root

pytestmark = needs_root
PRIVATE_CRIU = "var/lib/stasis-criu"
PROGRAMS = ("debootstrap", "dh", "dpkg-buildpackage", "nsenter", "unshare")


def install(system, *names):
    """By apt, which brings the libraries that the packages name."""
    shutil.copy("/etc/resolv.conf", system.root / "etc/resolv.conf")
    proxies = [line for line in run("apt-config", "dump").stdout.splitlines()
               if line.startswith(("Acquire::http", "Acquire::Proxy"))]
    (system.root / "etc/apt/apt.conf.d/proxies").write_text("\n".join([*proxies, 'Acquire::Retries "5";', ""]))
    files = [str(next(system.shared.glob(f"packages/{name}_*.deb"))) for name in names]
    system.run("apt-get", "-qq", "update")
    system.run("apt-get", "-qq", "install", "--yes", "--no-install-recommends", *files)


def add_criu(system):
    """The copy of CRIU that developers share, where `snapshotctl setup` would put one."""
    cache = pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache")
    shared = (cache / "stasis/criu").resolve()
    run(SOURCE / "tools/fetch-criu", shared, timeout=300)
    shutil.copytree(shared, system.root / PRIVATE_CRIU, symlinks=True)


@pytest.fixture(name="shared", scope="module")
def folder_with_packages():
    missing = [name for name in PROGRAMS if not shutil.which(name)]
    if missing:
        raise Skip(f"missing programs: {' '.join(missing)}")
    with tempfile.TemporaryDirectory(prefix="packages.", dir="/var/tmp") as directory:
        made = pathlib.Path(directory)
        # Not optimized, as the test is about contents and dependencies. The build directory keeps
        # the objects for the next time.
        work = pathlib.Path(program("."), "packages")
        run(SOURCE / "tools/packages", "--quick", "--work", work, made / "packages", timeout=2400)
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
def test_clean_system(shared, suite):
    """The packages install, save and restore a server, and leave no file when they are purged"""
    with clean_system(suite, shared) as system:
        install(system, "stasis", "stasis-gpumem", "stasis-agent")
        system.run("env", "NODE_NAME=here", "snapshot-agent", "--check-config", "--config",
                   "/etc/stasis/agent.yaml")
        add_criu(system)
        system.run_demo()
        use_service(system)
        system.run("apt-get", "-qq", "purge", "--yes", "stasis", "stasis-gpumem", "stasis-agent")
        equal(system.run("find", "/usr", "/etc", "/var/lib", "-name", "*stasis*"), "",
              "files that stay")
