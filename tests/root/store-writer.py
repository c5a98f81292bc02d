# SPDX-License-Identifier: Apache-2.0
"""Somebody else writes to the store while snapshotctl works on it.

A restore is stopped right behind its checks. Then every file of the snapshot is exchanged, and the
restore goes on: it has to use what it has checked. A file may also be a pipe, which waits for a
writer for ever: no command may wait with it."""
import contextlib
import os
import pathlib
import subprocess

import pytest

from harness import Failure, program
from harness.fault_points import stopped_at
from harness.plugin import needs_root
from harness.snapshotctl import Snapshotctl

FAILED = {1, 4}


def files_of(place):
    return [path for path in sorted(place.rglob("*")) if path.is_file()]


def links_to_another(place, directory):
    """Each name leads out of the store, to a file of the right length with other contents."""
    for number, path in enumerate(files_of(place)):
        other = directory / f"other{number}"
        with open(other, "wb") as file:
            file.truncate(path.stat().st_size)
        path.unlink()
        path.symlink_to(other)


def pipes(place, _directory):
    for path in files_of(place):
        path.unlink()
        os.mkfifo(path)


def other_files(place, _directory):
    for path in files_of(place):
        size = path.stat().st_size
        path.unlink()
        with open(path, "wb") as file:
            file.truncate(size)


def nothing(place, _directory):
    for path in files_of(place):
        path.unlink()


def start(directory, kind):
    tool = Snapshotctl(program("src/programs/snapshotctl/snapshotctl"), f"{directory}/root")
    source = tool.run("s", [], [program("tests/root/workloads/workload"), kind, "--dir", str(directory),
                                "--private-shm"])
    source.wait_ready()
    return tool, source


def interrupted(tool, point, change, *words):
    """Status and complaint of a command that stood still at a fault point for a change."""
    running = subprocess.Popen(
        [tool.program, "--root", tool.root, "--progress", "none", *words],
        env={**os.environ, "STASIS_FAULT": f"{point}:stop"}, stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
    with stopped_at(running, point):
        change()
    try:
        return running.communicate(timeout=60)[1], running.returncode
    except subprocess.TimeoutExpired:
        running.terminate()
        raise


def expect_alive(tool, source):
    """The workload knows all of its memory, and counts on."""
    workload, = tool.call("ps")["workloads"]
    source.pid = workload["pid"]
    source.expect(1)
    tool.stop(source)


def exchanged(directory, kind, exchange):
    tool, source = start(directory, kind)
    place = pathlib.Path(tool.checkpoint("s")["path"])
    problem, status = interrupted(tool, "restore-check", lambda: exchange(place, directory),
                                  "restore", "s", "--detach")
    if status != 0:
        raise Failure(f"restore: status {status}: {problem}")
    expect_alive(tool, source)


def written_into(directory):
    """The images with the memory are checked, and CRIU reads them again."""
    def overwrite():
        for path in place.glob("criu/pages-*.img"):
            # The restore keeps writers waiting, and then can't tell whether they have written.
            with contextlib.suppress(BlockingIOError), \
                    open(os.open(path, os.O_WRONLY | os.O_NONBLOCK), "wb") as file:
                file.write(b"other")

    tool, _ = start(directory, "big-memory")
    place = pathlib.Path(tool.checkpoint("s")["path"])
    problem, status = interrupted(tool, "restore-restored", overwrite, "restore", "s", "--detach")
    if status not in FAILED or "during the restore" not in problem:
        raise Failure(f"restore: status {status}: {problem}")


def written_through(directory):
    """Where CRIU is about to write its images there are links to a file elsewhere."""
    victim = directory / "victim"
    victim.write_bytes(b"precious")
    tool, source = start(directory, "posix-shm")

    def plant():
        staging, = (directory / "root/s/versions").glob(".staging-*")
        for name in ("inventory", "pstree", "files", "fdinfo-2", "core-2"):
            (staging / f"criu/{name}.img").symlink_to(victim)

    problem, status = interrupted(tool, "capture-freeze", plant, "checkpoint", "s")
    if victim.read_bytes() != b"precious":
        raise Failure("a file outside of the store was overwritten")
    if status == 0:
        raise Failure(f"checkpoint: status 0: {problem}")
    expect_alive(tool, source)


def unreadable(directory, names):
    """Files that are pipes from the start: each command ends, and says so."""
    tool, _ = start(directory, "posix-shm")
    place = pathlib.Path(tool.checkpoint("s")["path"])
    for name in names:
        (place / name).unlink(missing_ok=True)
        os.mkfifo(place / name)
    for command in (["verify", "s"], ["restore", "s", "--detach"], ["inspect", "s"], ["list"],
                    ["gc"], ["delete", "s"]):
        done = tool.start(*command)
        if command[0] in ("verify", "restore") and done.returncode not in FAILED:
            raise Failure(f"{command}: status {done.returncode}: {done.stderr}")
    if place.exists():
        raise Failure("the snapshot is still there")


CASES = [
    *((f"links in the place of files, {kind}", exchanged, kind, links_to_another)
      for kind in ("posix-shm", "big-memory")),
    ("other files in their places", exchanged, "posix-shm", other_files),
    ("pipes in their places", exchanged, "big-memory", pipes),
    ("no files any more", exchanged, "posix-shm", nothing),
    ("data is written into large files", written_into),
    ("links where images are written", written_through),
    ("manifest.json is a pipe", unreadable, ["manifest.json"]),
    ("manifest.sum is a pipe", unreadable, ["manifest.sum"]),
    ("images are pipes", unreadable, ["criu/files.img", "criu/pages-1.img", "kept-names.json"]),
]


@needs_root
@pytest.mark.parametrize("function, arguments", [pytest.param(function, arguments, id=name)
                                                 for name, function, *arguments in CASES])
@pytest.mark.long(but=["links in the place of files*", "manifest.json is a pipe", "no files any more"])
def test_store(folder, function, arguments):
    function(folder, *arguments)
