# SPDX-License-Identifier: Apache-2.0
"""The processor time and the memory that programs use. The folder tests/ has to be in the path of modules."""
import contextlib
import os
import pathlib
import signal
import threading
import time
from typing import Self

from harness import Skip, check, read, tree, wait_until


def program_of(pid: int) -> pathlib.Path:
    """The root if it has gone."""
    try:
        return pathlib.Path(f"/proc/{pid}/exe").readlink()
    except OSError:
        return pathlib.Path("/")


class Group:
    """Control groups (version 1) below those of this process. They count a command and all that it starts."""

    def __init__(self, stack: contextlib.ExitStack, name: str, memory_limit: int = 0) -> None:
        self.processor, self.memory = (self.create(stack, controller, name) for controller in ("cpuacct", "memory"))
        stack.callback(wait_until, self.kill, f"the processes of {self.memory} to end")
        if memory_limit:
            (self.memory / "memory.limit_in_bytes").write_text(str(memory_limit))

    @staticmethod
    def create(stack: contextlib.ExitStack, controller: str, name: str) -> pathlib.Path:
        for _, controllers, own in (line.split(":", 2) for line in read("/proc/self/cgroup").splitlines()):
            if controller in controllers.split(","):
                path = pathlib.Path(f"/sys/fs/cgroup/{controller}{own}/stasis-bench-{os.getpid()}-{name}")
                path.mkdir()
                stack.callback(path.rmdir)
                return path
        raise Skip(f"there is no controller {controller}, of version 1 of control groups")

    def command(self, *words: object) -> list[object]:
        script = 'echo $$ >"$1/cgroup.procs" && echo $$ >"$2/cgroup.procs" && shift 2 && exec "$@"'
        return ["sh", "-c", script, "sh", self.processor, self.memory, *words]

    def pids(self) -> list[int]:
        return [int(word) for word in read(self.processor / "cgroup.procs").split()]

    def kill(self) -> bool:
        """Whether it was empty."""
        pids = self.pids()
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        return not pids

    def seconds(self) -> float:
        """Waits until its processes rest, so that work which a command leaves behind counts too. The stand-in driver
        never rests completely."""
        before, deadline = -1.0, time.monotonic() + 30
        while (now := int(read(self.processor / "cpuacct.usage")) / 1e9) > before + 0.01:
            check(time.monotonic() < deadline, f"the processes {self.pids()} are still busy after their command")
            before = now
            time.sleep(0.2)
        return now

    def shared_bytes(self) -> int:
        """Shared anonymous memory, memfds and files in a tmpfs, mapped or not."""
        return int(dict(line.split() for line in read(self.memory / "memory.stat").splitlines())["shmem"])


class Sampler:
    """Calls sample() in a thread, within `with`."""
    period = 0.02

    def __enter__(self) -> Self:
        self.ended = threading.Event()
        self.thread = threading.Thread(target=self.watch)
        self.thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.ended.set()
        self.thread.join()

    def watch(self) -> None:
        while not self.ended.wait(self.period):
            self.sample()

    def sample(self) -> None:
        raise NotImplementedError


class Usage(Sampler):
    """The peak of the memory that no file backs, of the programs of a build directory: those in a group, or else
    those that descend from this process. Only a group shows shared memory that is not mapped."""

    def __init__(self, directory: pathlib.Path, group: Group | None = None) -> None:
        self.directory, self.group = directory.resolve(), group
        self.peak = 0

    def sample(self) -> None:
        if self.group:
            pids, total, kinds = self.group.pids(), self.group.shared_bytes(), ["Pss_Anon:"]
        else:
            pids, total, kinds = tree(os.getpid()), 0, ["Pss_Anon:", "Pss_Shmem:"]
        for pid in pids:
            if program_of(pid).is_relative_to(self.directory):
                lines = map(str.split, read(f"/proc/{pid}/smaps_rollup").splitlines())
                total += sum(int(words[1]) << 10 for words in lines if words[0] in kinds)
        self.peak = max(self.peak, total)


class MainThreads(Sampler):
    """The processor time of the first thread of each process in a group. Its last `period` may be missed."""
    period = 0.002

    def __init__(self, directory: pathlib.Path, group: Group) -> None:
        self.group, self.directory = group, directory.resolve()
        self.names: dict[int, str] = {}
        self.times: dict[int, float] = {}

    def sample(self) -> None:
        for pid in self.group.pids():
            if not (fields := read(f"/proc/{pid}/schedstat").split()):
                continue
            self.times[pid] = int(fields[0]) / 1e9
            # All that is not ours is CRIU, which may run through a loader, and turns into the workload.
            if (program := program_of(pid)).is_relative_to(self.directory):
                self.names[pid] = read(f"/proc/{pid}/comm").strip() or self.names.get(pid, program.name)
            elif program.name:
                self.names[pid] = "CRIU"

    def seconds(self) -> dict[str, float]:
        """By name. Of several processes with one name, the busiest counts. Children that keep the name of the
        command are not taken for it."""
        first = next(iter(self.names))
        names = {pid: f"a child of {name}" if name == self.names[first] and pid != first else name
                 for pid, name in self.names.items()}
        return {names[pid]: self.times[pid] for pid in sorted(names, key=self.times.__getitem__)}
