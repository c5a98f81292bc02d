# SPDX-License-Identifier: Apache-2.0
"""A control group with a memory limit, in either version. Programs run in a group below it."""
import contextlib
import os
import pathlib
import re
import signal

from harness import Skip, read, wait_until

MIB = 1 << 20


class MemoryLimit:
    """`launcher` is a program that runs its arguments in the group. There is no limit at first."""

    def __init__(self, folder):
        own = re.search(r"^\d+:memory:(.*)$", read("/proc/self/cgroup"), re.MULTILINE)
        self.is_v1 = own is not None
        self.group = pathlib.Path(f"/sys/fs/cgroup/memory{own[1]}" if own else "/sys/fs/cgroup",
                                  f"stasis-memory-{os.getpid()}")
        self.inner = self.group / "inner"
        self.file = self.group / ("memory.limit_in_bytes" if own else "memory.max")
        self.launcher = folder / "limited"
        self.launcher.write_text(f'#!/bin/sh\necho $$ > {self.inner}/cgroup.procs && exec "$@"\n')
        self.launcher.chmod(0o755)

    def __enter__(self):
        try:
            self.inner.mkdir(parents=True)
        except OSError as error:
            raise Skip(f"no control group: {error}") from None
        if not self.file.exists():
            self.__exit__()
            raise Skip("no memory controller")
        return self

    def __exit__(self, *_):
        def is_empty():
            pids = read(self.inner / "cgroup.procs").split()
            for pid in pids:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(int(pid), signal.SIGKILL)
            return not pids

        wait_until(is_empty, "an empty control group")
        self.inner.rmdir()
        self.group.rmdir()

    def set(self, megabytes):
        self.file.write_text(str(megabytes * MIB))

    def kills(self):
        """How many processes the kernel has killed for memory."""
        events = self.inner / "memory.oom_control" if self.is_v1 else self.group / "memory.events"
        return int(re.search(r"^oom_kill (\d+)$", read(events), re.MULTILINE)[1])
