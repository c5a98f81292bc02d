# SPDX-License-Identifier: Apache-2.0
"""Which processes use the processors during a restore. The bucket's server shares them with Stasis."""

import collections
import contextlib
import threading
from collections.abc import Iterator
from typing import Any

from harness.processes import all_pids, machine_seconds, processor_seconds, read

PERIOD_SECONDS = 0.1  # of a process that ends, so much may be missed
NAMES_SHOWN = 6


def read_processes() -> dict[int, tuple[str, float]]:
    """The name and the processor seconds of each pid that has used some."""
    return {pid: (name, seconds) for pid in all_pids()
            if (seconds := processor_seconds(pid)) and (name := read(f"/proc/{pid}/comm").strip())}


@contextlib.contextmanager
def note_processor_use(report: Any, label: str) -> Iterator[None]:
    """`report` is a Case or a Story. A process counts under its last name, so a restored one is not CRIU."""
    before, busy, ended = read_processes(), machine_seconds(), threading.Event()
    last = dict(before)

    def watch() -> None:
        while not ended.wait(PERIOD_SECONDS):
            last.update(read_processes())

    watcher = threading.Thread(target=watch)
    watcher.start()
    try:
        yield
    finally:
        ended.set()
        watcher.join()
    last.update(read_processes())
    used = collections.Counter({"all": machine_seconds() - busy})
    for pid, (name, seconds) in last.items():
        used[name] += seconds - before.get(pid, (name, 0))[1]
    report.note(f"{label}: processor seconds",
                ", ".join(f"{name} {seconds:.2f}" for name, seconds in (+used).most_common(1 + NAMES_SHOWN)))
