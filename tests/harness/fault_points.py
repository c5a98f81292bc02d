# SPDX-License-Identifier: Apache-2.0
"""Processes that stand still at a fault point (src/base/basic/fault.h), so that a test can look at them.

    command = subprocess.Popen([...], env={**os.environ, "STASIS_FAULT": "capture-frozen:stop"})
    with stopped_at(command, "capture-frozen") as pid:
        ...

The process that reaches the point may be the command, or a process of Stasis below it."""
import contextlib
import glob
import os
import signal

from harness.checks import check
from harness.processes import read, tree
from harness.waiting import wait_until

PAUSE = "34"  # the number of the system call


def is_stopped(pid):
    """By a signal, and with all of its threads, which stop one after the other."""
    states = [read(path).rpartition(") ")[2][:1] for path in glob.glob(f"/proc/{pid}/task/*/stat")]
    return set(states) - {"", "Z"} == {"T"}


def is_pending(pid, number):
    """Whether a signal waits for a stopped process."""
    mask = read(f"/proc/{pid}/status").partition("ShdPnd:")[2].split()[0]
    return bool(int(mask, 16) >> number - 1 & 1)


def await_process(command, condition, what):
    """Leaves out workloads, which may be stopped or paused for reasons of their own."""
    def find():
        check(command.poll() is None, f"expected {what}, seen status {command.returncode}")
        own = (pid for pid in tree(command.pid)
               if pid == command.pid or read(f"/proc/{pid}/comm").startswith(("snapshotctl", "stasis-")))
        return next(filter(condition, own), None)

    return wait_until(find, what)


def await_stop(command, point):
    """For STASIS_FAULT=POINT:stop. Returns the id of the process, which stays stopped."""
    return await_process(command, is_stopped, f"a stop at {point}")


def await_hang(command, point):
    """The same for POINT:hang. A packer needs that, because its command continues it if it is stopped."""
    return await_process(command, lambda pid: read(f"/proc/{pid}/syscall").split()[:1] == [PAUSE], f"a hang at {point}")


@contextlib.contextmanager
def stopped_at(command, point):
    """Like await_stop(), but the process continues after the block, unless it was killed."""
    pid = await_stop(command, point)
    try:
        yield pid
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGCONT)
