# SPDX-License-Identifier: Apache-2.0
"""Which processes use the processors during a restore. The bucket's server shares them with Stasis."""

import collections
import contextlib
import os
import pathlib
import threading
from collections.abc import Iterator
from typing import Any

PERIOD_SECONDS = 0.1  # of a process that ends, so much may be missed
NAMES_SHOWN = 6
TICKS = os.sysconf("SC_CLK_TCK")


def read_processes() -> dict[int, tuple[str, int]]:
    """The name and the ticks of each pid."""
    found = {}
    for path in pathlib.Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            name, _, fields = (path / "stat").read_text(errors="replace").partition("(")[2].rpartition(")")
            found[int(path.name)] = name, sum(map(int, fields.split()[11:13]))
    return found


def read_busy_ticks() -> int:
    """Of all processors, with interrupts."""
    user, nice, system, _, _, hard, soft = map(int, pathlib.Path("/proc/stat").read_text().split()[1:8])
    return user + nice + system + hard + soft


@contextlib.contextmanager
def note_processor_use(report: Any, label: str) -> Iterator[None]:
    """`report` is a Case or a Story. A process counts under its last name, so a restored one is not CRIU."""
    before, busy, ended = read_processes(), read_busy_ticks(), threading.Event()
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
    used = collections.Counter({"all": read_busy_ticks() - busy})
    for pid, (name, ticks) in last.items():
        used[name] += ticks - before.get(pid, (name, 0))[1]
    report.note(f"{label}: processor seconds",
                ", ".join(f"{name} {ticks / TICKS:.2f}" for name, ticks in (+used).most_common(1 + NAMES_SHOWN)))
