# SPDX-License-Identifier: Apache-2.0
"""Ends everything that a suite has started, even if the suite was killed.

Tests start sessions, daemons and restored processes that no process group holds together. They have
one thing in common: they descend from the suite. So a suite runs below a keeper, which adopts
processes whose parents have ended (PR_SET_CHILD_SUBREAPER) and ends what is left when the suite is
over. The keeper has a session of its own: meson kills the group of a test that takes too long, and
the keeper notices by a pipe that the launcher is gone.

As root, it also has namespaces of its own for mounts and process ids. CRIU, for one, can't save any
process that sees a mount whose line in /proc/PID/mountinfo is long, so what one suite mounts must not
be seen by others. Process ids are given out again within minutes on a busy machine: a suite could kill
somebody else's process by an old id, and could not restore a process whose id has been taken. The same
is true of the numbers of terminals, and of names in /dev/shm.

Before the keeper passes SIGTERM on to a suite, it saves stacks and logs (diagnostics.py).
"""
import contextlib
import ctypes
import os
import select
import signal
import sys
import time

from namespaces import MOUNT, PROCESS, mount_proc, mount_shared_memory, mount_terminals, unshare  # beside this file

from harness.diagnostics import begin

SET_CHILD_SUBREAPER = 36
GRACE = 10  # seconds that a suite has for its own cleanup after it was interrupted


def run_below_keeper(suite, create_diagnostics):
    """Returns the exit status of suite(), which runs in a process of its own."""
    isolated = False
    with contextlib.suppress(PermissionError):  # users, and root in some containers
        unshare(PROCESS)  # the keeper is the first process of the namespace
        isolated = True
    alive, launcher = os.pipe()  # nothing is written: the end of the launcher closes it
    keeper = os.fork()
    if keeper == 0:
        os.close(launcher)
        os._exit(keep(suite, alive, isolated, create_diagnostics()))
    os.close(alive)
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda number, _: os.kill(keeper, number))
    _, status = os.waitpid(keeper, 0)
    return os.waitstatus_to_exitcode(status)


def keep(suite, launcher, isolated, diagnostics):
    os.setsid()
    if isolated:
        unshare(MOUNT)
        mount_proc()
        mount_shared_memory()
        mount_terminals()
    if ctypes.CDLL(None, use_errno=True).prctl(SET_CHILD_SUBREAPER, 1, 0, 0, 0) != 0:
        sys.exit("harness: the keeper can't adopt processes")
    child = os.fork()
    if child == 0:
        os.close(launcher)
        signal.signal(signal.SIGTERM, interrupt)
        signal.signal(signal.SIGHUP, interrupt)
        begin(diagnostics)
        sys.exit(suite())  # as any program ends, with its finalizers
    # A handler that writes to a pipe wakes select() for ended children and for signals alike.
    reader, writer = os.pipe()
    os.set_blocking(writer, False)
    signal.set_wakeup_fd(writer, warn_on_full_buffer=False)
    signal.signal(signal.SIGCHLD, lambda *_: None)
    interruptions = []
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda number, _: interruptions.append(number))
    status = wait_for(child, reader, launcher, interruptions, diagnostics)
    end_descendants()
    return status


def interrupt(number, _):
    """What Ctrl-C does: pytest ends the running test, and its fixtures clean up."""
    signal.signal(number, signal.SIG_IGN)
    raise KeyboardInterrupt


def wait_for(child, reader, launcher, interruptions, diagnostics):
    """Reaps all that ends, as init does: a zombie would keep the process id that a restore needs."""
    watched, end = [reader, launcher], None
    while True:
        ready, _, _ = select.select(watched, [], [], end and max(0, end - time.monotonic()))
        if launcher in ready:
            watched.remove(launcher)
            interruptions.append(signal.SIGTERM)
        if interruptions:
            if end is None and signal.SIGTERM in interruptions:
                diagnostics.save_at_time_limit()
            os.kill(child, interruptions.pop())
            end = end or time.monotonic() + GRACE
        if reader in ready:
            os.read(reader, 4096)
        elif end and time.monotonic() >= end:
            os.kill(child, signal.SIGKILL)
            end = time.monotonic() + GRACE
        status = reap().get(child)
        if status is not None:
            return status if status >= 0 else 128 - status


def reap():
    """{process id: exit status} of the children that have ended."""
    ended = {}
    while True:
        try:
            pid, status = os.waitpid(-1, os.WNOHANG)
        except ChildProcessError:
            return ended
        if pid == 0:
            return ended
        ended[pid] = os.waitstatus_to_exitcode(status)


def descendants(pid):
    found = []
    try:
        for thread in os.listdir(f"/proc/{pid}/task"):
            with open(f"/proc/{pid}/task/{thread}/children", encoding="ascii") as listing:
                found += [int(word) for word in listing.read().split()]
    except OSError:
        return found
    return found + [one for child in found for one in descendants(child)]


def end_descendants():
    """In rounds, as the children of what ends come here next."""
    end = time.monotonic() + 10
    named = set()
    while (left := descendants(os.getpid())) and time.monotonic() < end:
        for pid in left:
            if pid not in named and (command := command_of(pid)):
                print(f"# ended process {pid}, which was left behind: {command}", flush=True)
            named.add(pid)
            try:
                os.kill(pid, signal.SIGKILL)
            except ProcessLookupError:
                pass
        reap()
        time.sleep(0.01)


def command_of(pid):
    try:
        with open(f"/proc/{pid}/cmdline", "rb") as line:
            return " ".join(line.read().replace(b"\0", b" ").decode(errors="replace").split())[:200]
    except OSError:
        return ""
