# SPDX-License-Identifier: Apache-2.0
"""The processor time and the memory that programs use. The folder tests/ has to be in the path of modules."""
import os
import pathlib
import threading

from harness import read, tree


def processor_seconds(pid: int) -> float:
    """Without those of its children; 0 if it has gone."""
    fields = read(f"/proc/{pid}/stat").rpartition(")")[2].split()
    return sum(map(int, fields[11:13])) / os.sysconf("SC_CLK_TCK")


def machine_seconds() -> float:
    """For which all processors together were busy."""
    user, nice, system, _idle, _waiting, interrupts, soft_interrupts = map(int, read("/proc/stat").split()[1:8])
    return (user + nice + system + interrupts + soft_interrupts) / os.sysconf("SC_CLK_TCK")


class Usage:
    """Watches the programs of a build directory that descend from this process."""

    def __init__(self, directory: pathlib.Path) -> None:
        self.directory = directory.resolve()
        self.times: dict[int, tuple[str, float]] = {}
        self.peak = 0
        self.ended = threading.Event()
        self.thread = threading.Thread(target=self.watch)

    def __enter__(self) -> "Usage":
        self.thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.ended.set()
        self.thread.join()

    def watch(self) -> None:
        while not self.ended.wait(0.02):
            self.peak = max(self.peak, sum(self.sample(pid) for pid in tree(os.getpid())))

    def sample(self, pid: int) -> int:
        """Notes its processor time, and returns its share of the memory that no file backs."""
        try:
            program = pathlib.Path(f"/proc/{pid}/exe").readlink()
        except OSError:
            return 0
        if not program.is_relative_to(self.directory):
            return 0
        if seconds := processor_seconds(pid):
            self.times[pid] = program.name, seconds
        lines = read(f"/proc/{pid}/smaps_rollup").splitlines()
        return sum(int(line.split()[1]) << 10 for line in lines if line.startswith(("Pss_Anon", "Pss_Shmem")))

    def seconds(self, program: str | None = None) -> float:
        return sum(seconds for name, seconds in self.times.values() if program in (None, name))
