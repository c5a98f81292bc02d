# SPDX-License-Identifier: Apache-2.0
"""Whatever happens between its starts, a server with `run --auto` is what it would be without the flag.

A history installs a small server twice (deployments.py). One installation is always started plainly, and the other with
the flag, so neither sees what the other's starts write. Both get the same random changes and the same requests. After
each start, their answers and their files have to be equal, but a copy need not fetch what a cache has lost. A start has
to be restored if the last one was saved or restored, and the changes since then are harmless. A cold start has to be
saved, except for the last, which may only read the store. One that creates a file may say that it is not saved.

All follows from the seed: DIFFERENTIAL_SEEDS=7 plays one history again, and 1-50 some. The kinds of deployments take
turns, so 7-500/11, which is every eleventh, plays one kind.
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
import shutil
import socket
import subprocess
import tempfile
import zlib

import deployments
import pytest
from auto_start import PORT

from harness import Failure, check, equal, program, run
from harness.plugin import needs_root
from harness.snapshotctl import COMMAND_TIMEOUT

pytestmark = [needs_root, pytest.mark.usefixtures("own_network")]

SIDE_BY_SIDE = 3
CHANGES = [1, 1, 1, 1, 1, 2, 2, 4]  # in a history; saves take most of the time
SAVES_BEFORE_PAUSE = 3  # in a row, of snapshots that are never restored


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


def contents_of(path):
    contents = path.read_bytes()
    return zlib.crc32(contents) if b"\0" in contents else contents.decode()


def files_of(root):
    """Without compiled modules, the log that has the probes, and the loader's cache, which has absolute paths. A
    database has random bytes, and the answers show its rows."""
    return {str(path.relative_to(root)): contents_of(path) for path in root.rglob("*")
            if path.is_file() and not re.search(r"\.(pyc|db)\b", path.name)
            and path.name not in (deployments.LOG, deployments.LOADER_CACHE)}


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
        self.unused_saves = 0

    def apply(self, function, *arguments):
        self.events.append(" ".join(str(getattr(word, "__name__", word)) for word in (function, *arguments)))
        for root in self.plain, self.flagged:
            function(root, *arguments)

    def apply_random(self, choose):
        self.apply(*choose(self.deployment, self.plain, self.chance, next(self.values)))
        self.update_loader()

    def update_loader(self):
        if self.deployment.has_libraries:
            self.apply(deployments.ldconfig)

    def serve(self, root, flag, paths):
        """One start. Returns its line, the files that it has created until then, its answers, and whether it has
        changed a database after that line."""
        variables = {**self.variables, "LOG": str(root / deployments.LOG),
                     **{name: value.format(root=root) for name, value in self.deployment.variables.items()}}
        command, names = [*flag, *(word.format(root=root) for word in self.deployment.command)], files_of(root).keys()
        if self.deployment.has_libraries:
            command[:0] = deployments.with_mount("--bind", root / deployments.LOADER_CACHE, "/etc/ld.so.cache")
        with subprocess.Popen(command, cwd=root / self.deployment.directory, env=variables,
                              stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE) as process:
            try:
                line, databases = await_start(process, bool(flag)), databases_of(root)
                created = files_of(root).keys() - names
                answers = [ask(self.port, path) for path in paths]
            finally:
                process.terminate()
            self.events += [f"{root.name}: {text}" for text in re.findall(r".*Error.*", process.stderr.read().decode())]
        return line, created, answers, databases_of(root) != databases

    def prevent_pause(self):
        """As a user would end it. So each start can be saved, and a pause that comes too early is a failure."""
        if self.unused_saves == SAVES_BEFORE_PAUSE:
            self.events.append("remove .auto")
            shutil.rmtree(self.store / "root/.auto")
            self.unused_saves = 0

    def compare_starts(self, paths, is_unchanged, may_save=True):
        """Returns whether a snapshot fits the files now. None does after a skipped save, or if the server has changed
        its database, as SQLite does when it closes a write-ahead log. A log that it has created in a listed folder
        may be a journal."""
        self.prevent_pause()
        store = self.store.parents[1] / ("writable" if may_save else "read-only") / self.store.name / "snapshots"
        _, created, expected, has_written = self.serve(self.plain, [], paths)
        flag = [program("src/programs/snapshotctl/snapshotctl"), "--store", store, *self.flag]
        line, _, seen, has_flagged_written = self.serve(self.flagged, flag, paths)
        is_restored, is_saved = line.startswith("restored "), ", and saved " in line
        self.events.append(f"start, GET {' '.join(paths)}: {line}")
        equal(seen, expected, "the answers")
        if is_restored:
            for name in created.intersection(self.deployment.downloads):
                if not (self.flagged / name).exists():
                    deployments.delete(self.plain, name)
        equal(files_of(self.flagged), files_of(self.plain), "the files")
        if not is_restored:
            check(not is_unchanged, "expected a restore")
            may_skip = created.difference(self.deployment.downloads) and re.search(r"Not saved.*\[file-changed]", line)
            check(is_saved or may_skip or not may_save, "expected a save")
        self.unused_saves = 0 if is_restored else self.unused_saves + is_saved
        return (is_restored or is_saved) and not (has_written or has_flagged_written
                                                  or os.path.normpath(self.deployment.rotated_log) in created)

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
        self.update_loader()
        steps, is_unchanged = ["harmless", *["change"] * self.chance.choice(CHANGES)], False
        for step in self.chance.sample(steps, len(steps)):
            # A request that writes is a change for the next start.
            writes = step == "change" and self.deployment.has_state and self.chance.random() < 0.5
            has_snapshot = self.compare_starts(["/", *[f"/add/{next(self.values)}"] * writes], is_unchanged)
            is_unchanged = step == "harmless" and has_snapshot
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
    span, _, step = os.environ.get("DIFFERENTIAL_SEEDS", tier).partition("/")
    first, _, last = span.partition("-")
    return range(int(first), int(last or first) + 1, int(step or 1))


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
