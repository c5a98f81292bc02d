# SPDX-License-Identifier: Apache-2.0
"""Whatever happens between its starts, a server with `run --auto` is what it would be without the flag.

A history installs a small server twice (deployments.py). One installation is always started plainly, and the other with
the flag, so neither sees what the other's starts write. Both get the same random changes and the same requests. After
each start, their answers and their files have to be equal. A start has to be restored if only logs, inodes or times
have changed since the last one. A cold start has to be saved, except for the last, which may only read the store.

All follows from the seed: DIFFERENTIAL_SEEDS=7 plays one history again, and 1-50 some.
"""
import concurrent.futures
import contextlib
import itertools
import json
import os
import pathlib
import queue
import random
import re
import select
import socket
import subprocess
import tempfile

import deployments
import pytest
from auto_start import PORT

from harness import Failure, check, equal, program, run
from harness.plugin import needs_root
from harness.snapshotctl import COMMAND_TIMEOUT

pytestmark = [needs_root, pytest.mark.usefixtures("own_network")]

SIDE_BY_SIDE = 3
CHANGES = [1, 1, 1, 1, 1, 2, 2, 4]  # in a history; saves take most of the time


def ask(port, path):
    with socket.create_connection(("127.0.0.1", port), COMMAND_TIMEOUT) as client, client.makefile() as answer:
        client.sendall(f"GET {path} HTTP/1.0\r\n\r\n".encode())
        return answer.read().partition("\n\n")[2]


def await_start(process, has_flag):
    """Returns the line of snapshotctl. A copy does not say again that it listens."""
    errors = ""
    while True:
        line = re.search(r"snapshotctl: (.*)\n" if has_flag else "()", errors)
        if line and (line[1].startswith("restored ") or "listening\n" in errors):
            return line[1]
        check(select.select([process.stderr], [], [], COMMAND_TIMEOUT)[0], f"expected a start, seen {errors!r}")
        part = os.read(process.stderr.fileno(), 4096)
        check(part, f"expected a start, seen its end after {errors!r}")
        errors += part.decode()


def files_of(root):
    """Without logs and compiled modules. A database has random bytes, and the answers show its rows."""
    return {str(path.relative_to(root)): path.read_text() for path in root.rglob("*")
            if path.is_file() and not re.search(r"\.(log|pyc|db)\b", path.name)}


def databases_of(root):
    return [path.read_bytes() for path in root.glob("*.db") if path.exists()]


class History:
    def __init__(self, seed, folder, store, port):
        self.chance, self.values, self.port = random.Random(seed), itertools.count(100), port
        self.deployment = deployments.KINDS[seed % len(deployments.KINDS)](self.chance)
        self.plain, self.flagged, profile = folder / "plain", folder / "flagged", folder / "profile"
        profile.write_text(json.dumps({"port": port, "ready": [{"http": {"path": "/health"}}]}))
        self.store, self.flag = store, ["--root", store / "root", "run", "--auto", "--profile", profile, "--"]
        self.variables = {**os.environ, "PATH": "/usr/bin:/usr/sbin:/bin:/sbin", "PORT": str(port)}
        self.events = [f"seed {seed}: {' '.join(self.deployment.command)}, in {self.deployment.directory}"]

    def apply(self, function, *arguments):
        self.events.append(" ".join(map(str, [function.__name__, *arguments])))
        for root in self.plain, self.flagged:
            function(root, *arguments)

    def apply_random(self, choose):
        self.apply(*choose(self.deployment, self.plain, self.chance, next(self.values)))

    def serve(self, root, flag, paths):
        """One start. Returns its line, its answers, and whether it has changed a database after that line."""
        variables = {**self.variables, "LOG": str(root / deployments.LOG)}
        with subprocess.Popen([*flag, *self.deployment.command], cwd=root / self.deployment.directory, env=variables,
                              stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE) as process:
            try:
                line, databases = await_start(process, bool(flag)), databases_of(root)
                answers = [ask(self.port, path) for path in paths]
            finally:
                process.terminate()
            self.events += [f"{root.name}: {text}" for text in re.findall(r".*Error.*", process.stderr.read().decode())]
        return line, answers, databases_of(root) != databases

    def compare_starts(self, paths, is_unchanged, may_save=True):
        """Returns whether the server has created its settings, or has changed its database, as SQLite does when it
        closes a write-ahead log. Both are changes for the next start."""
        names = files_of(self.plain).keys()
        store = self.store.parents[1] / ("writable" if may_save else "read-only") / self.store.name / "snapshots"
        _, expected, has_written = self.serve(self.plain, [], paths)
        line, seen, _ = self.serve(self.flagged, [program("src/programs/snapshotctl/snapshotctl"), "--store", store,
                                                  *self.flag], paths)
        self.events.append(f"start, GET {' '.join(paths)}: {line}")
        equal(seen, expected, "the answers")
        equal(files_of(self.flagged), files_of(self.plain), "the files")
        if not line.startswith("restored "):
            check(not is_unchanged, "expected a restore")
            check(", and saved " in line or not may_save, "expected a save")
        return has_written or files_of(self.plain).keys() != names

    def change(self):
        if self.chance.random() < 0.08:
            self.variables["MODE"] = self.chance.choice(["fast", "safe"])
            self.events.append(f"MODE={self.variables['MODE']}")
        else:
            self.apply_random(deployments.random_change)

    def play(self):
        for root in self.plain, self.flagged:
            root.mkdir()
        for change in deployments.first_changes(self.deployment, self.chance, self.values):
            self.apply(*change)
        steps, is_unchanged = ["harmless", *["change"] * self.chance.choice(CHANGES)], False
        for step in self.chance.sample(steps, len(steps)):
            # A request that writes is a change for the next start.
            writes = step == "change" and self.deployment.has_state and self.chance.random() < 0.5
            has_written = self.compare_starts(["/", *[f"/add/{next(self.values)}"] * writes], is_unchanged)
            is_unchanged = step == "harmless" and not has_written
            if step == "harmless" and self.chance.random() < 0.7:
                self.apply_random(deployments.random_harmless_change)
            elif step == "change" and not writes:
                self.change()
        self.compare_starts(["/", "/add/last"], is_unchanged, may_save=False)


@pytest.fixture(name="stores")
def stores_in_memory(folder):
    run("mount", "-t", "tmpfs", "-o", "mode=755", "none", folder)
    for name in "writable", "read-only":
        (folder / name).mkdir()
    run("mount", "--bind", "-o", "ro", folder / "writable", folder / "read-only")
    yield folder / "writable"
    run("umount", "--lazy", folder)


def seeds_of(tier):
    first, _, last = os.environ.get("DIFFERENTIAL_SEEDS", tier).partition("-")
    return range(int(first), int(last or first) + 1)


@pytest.mark.parametrize("seeds", ["1-28", "29-1028"], ids=["some", "thousand"])
@pytest.mark.long(but=["some"])
def test_a_start_with_the_flag_is_like_a_plain_one(stores, seeds):
    ports = queue.SimpleQueue()
    for number in range(SIDE_BY_SIDE):
        ports.put(PORT + number)

    def failure_of(seed):
        with contextlib.ExitStack() as stack:
            # Servers are not installed in temporary directories, whose files have rules of their own.
            folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="stasis-app.", dir="/var/lib"))
            store, port = stack.enter_context(tempfile.TemporaryDirectory(dir=stores)), ports.get()
            stack.callback(ports.put, port)
            history = History(seed, pathlib.Path(folder), pathlib.Path(store), port)
            try:
                history.play()
            except (Failure, OSError) as failure:
                return "\n    ".join([*history.events, f"FAILED: {failure}"])
        return None

    with concurrent.futures.ThreadPoolExecutor(SIDE_BY_SIDE) as pool:
        results = list(pool.map(failure_of, seeds_of(seeds)))
    failures = [result for result in results if result]
    check(not failures, "\n".join([f"{len(failures)} of {len(results)} histories have failed:", *failures]))
