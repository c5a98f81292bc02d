# SPDX-License-Identifier: Apache-2.0
"""Checkpoints and restores every kind of workload with snapshotctl, for real.

Each kind is a small program that verifies its own state when asked (SIGUSR1) and
counts its answers in memory: after a restore from a snapshot taken behind "ok 2",
nothing but "ok 3" will do.

Tests of a kind:
  run            started by snapshotctl; checkpoint that leaves it running,
                 checkpoint that ends it, two restores from the same snapshot
  side by side   two copies restored from one snapshot, running at the same time
  again          a restored copy is saved and restored, twice
  by pid         started by this program, with the machine's own process ids
  rehearsed      a checkpoint tries a restore beside the workload, which notices nothing
  refused        a checkpoint says no, with a code, and the workload goes on
At the end: nothing is left running, mounted or linked.
"""
import os
import pathlib
import tempfile

import pytest
from kinds import pairs_of, parameters, read_kinds, run_case

from harness import equal
from harness.leftovers import mounts_below, shared_remaps
from harness.plugin import needs_root
from harness.processes import arguments_of, processes_using

pytestmark = [needs_root, pytest.mark.usefixtures("own_network")]

HUGE_PAGES = 32  # two for each copy of a workload


@pytest.fixture(name="directory", scope="module")
def suite_directory():
    with tempfile.TemporaryDirectory(prefix="stasis-suite.") as directory:
        os.chmod(directory, 0o755)
        yield os.path.realpath(directory)


@pytest.fixture(name="remaps_before", scope="module", autouse=True)
def remaps_before_all():
    return shared_remaps()


@pytest.fixture(name="huge_pages", scope="module", autouse=True)
def reserve_huge_pages():
    """Most machines have no huge pages in their pool. Without them, the tests of hugetlb are skipped."""
    pool = pathlib.Path("/proc/sys/vm/nr_hugepages")
    before = int(pool.read_text()) if pool.exists() else 0
    try:
        pool.write_text(str(before + HUGE_PAGES))
    except OSError:  # in a container
        yield
        return
    if int(pool.read_text()) < before + HUGE_PAGES:  # too few would make a restore fail
        pool.write_text(str(before))
    yield
    pool.write_text(str(before))


@pytest.mark.parametrize("kind, mode", parameters(pairs_of(read_kinds().values())))
@pytest.mark.long(but=[
    "*: refused", "heap-stack: *", "orphans: again", "fifo: side by side", "tcp-loopback: rehearsed",
    "children: by pid", "traced: refused by pid", "registers: run", "forked-memory: run", "memory-kinds: run",
    "mmap-file: run", "memfd: run", "posix-shm: run", "sysv-shm: run", "threads: run", "blocked-calls: run",
    "rseq: run", "sessions: run", "zombie: run", "stopped: run", "shared-descriptors: run", "pidfd: run", "pipes: run",
    "unix-stream: run", "scm-rights: run", "tcp-listener: run", "udp: run", "netlink: run", "files: run",
    "devices: run", "deleted-file: run", "link-remap: run", "file-locks: run", "pty: run", "inotify: run",
    "posix-timers: run", "timerfd: run", "eventfd: run", "epoll: run", "signals: run", "aio: run", "rlimits: run",
    "credentials: run", "scheduling: run", "seccomp: run", "vdso-clock: run"])
def test_workload(directory, kind, mode):
    run_case(directory, kind, mode)


def test_nothing_left_behind(directory, remaps_before):
    left = [f"process {pid}: {arguments_of(pid)!r}" for pid in processes_using(directory)]
    left += [f"mount {line}" for line in mounts_below(directory)]
    left += [f"/dev/shm/{name}" for name in sorted(shared_remaps() - remaps_before)]
    left += [f"{directory}/{name}" for name in os.listdir(directory)]
    equal(left, [])
