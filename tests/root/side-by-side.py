# SPDX-License-Identifier: Apache-2.0
"""The temporary files of copies: the first has those of the machine, and each further one its own."""
import concurrent.futures
import json
import os
import pathlib
import re
import shutil
import socket
import tarfile

import pytest
from scripts import Case

from harness import equal, wait_until
from harness.plugin import needs_root
from harness.processes import free_port

pytestmark = needs_root
WORKLOAD = pathlib.Path(__file__).resolve().parent / "side-by-side-workload.py"


@pytest.fixture(name="case")
def own_case():
    with Case(WORKLOAD, "files") as case:
        yield case
        case.product.start("stop", "-t", "1", "w-3")


def exchange(family, address, request):
    with socket.socket(family) as connection:
        connection.settimeout(180)
        connection.connect(address)
        with connection.makefile("rw") as stream:
            print(json.dumps(request), file=stream, flush=True)
            return json.loads(stream.readline())


class Copy:
    """A restored workload, the codes of its notes, and the socket that it has."""

    def __init__(self, case, name, *options):
        answer = case.product.call("restore", "w", "--detach", "--name", name, *options)
        self.pid, self.log, self.notes = answer["pid"], answer["log"], answer.get("notes", [])
        self.codes = [re.search(r"\[([a-z-]+)\]$", note)[1] for note in self.notes if "[file" in note]
        self.socket = f"/proc/{self.pid}/root{case.files}/control"

    def do(self, *request):
        return exchange(socket.AF_UNIX, self.socket, request)


def by_usual_path(case, *request):
    return exchange(socket.AF_UNIX, case.files + "/control", request)


def contents(directory):
    return {str(path.relative_to(directory)): path.read_text() if path.is_file() else None
            for path in pathlib.Path(directory).rglob("*")}


def test_each_copy_has_its_files(case):
    case.start()
    case.product.checkpoint("w")
    shutil.rmtree(case.files)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        copies = {name: pool.submit(Copy, case, name) for name in ("w", "w-2")}
    (name, first), (other, second) = sorted(((name, copy.result()) for name, copy in copies.items()),
                                            key=lambda pair: pair[1].codes)
    equal([first.codes, second.codes], [[], ["files-private"]], "notes of restores at the same time")
    second.do("write", "state", "second")
    equal([by_usual_path(case, "read", "state"), second.do("read", "state")], ["saved", "second"])
    first.do("remove", "work")
    equal(second.do("read", "work/closed"), "saved", "after the first has removed its directory")
    equal([second.do("remove", "work"), second.do("read", "work/closed")], [None, "FileNotFoundError"])

    case.product.call("stop", name)
    third = Copy(case, "w-3")
    equal([third.codes, by_usual_path(case, "read", "work/closed")], [[], "saved"], "the paths are free again")
    case.product.call("stop", other)
    equal(f"archived in {os.path.dirname(second.log)}" in " ".join(second.notes), True, str(second.notes))
    with tarfile.open(pathlib.Path(second.log).with_name("private-1.tar")) as archive:
        [state] = [member for member in archive if os.path.basename(member.name) == "state"]
        equal(archive.extractfile(state).read(), b"second", "what the second copy has left")


def test_private_copy_reaches_the_files_of_others(case):
    files = pathlib.Path(case.files)
    (files / "results").mkdir()
    (files / "settings").write_text("old")
    case.start()
    case.product.checkpoint("w", "--leave-running")
    copy = Copy(case, "w-2")
    equal(copy.codes, ["files-private"], "beside the source")
    copy.do("write", "results/one", "result")
    copy.do("write", "settings", "written")
    copy.do("log", "copy ")
    by_usual_path(case, "log", "source")
    equal([(files / name).read_text() for name in ("results/one", "settings", "server.log")],
          ["result", "written", "copy source"])

    equal(copy.do("read", "later"), "FileNotFoundError")
    (files / "new").write_text("replaced")
    (files / "new").rename(files / "settings")
    shutil.rmtree(files / "results")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as outside:
        outside.bind(str(files / "later"))
        wait_until(lambda: copy.do("send", "later") == 5, "a socket that is newer than the copy")
        equal(outside.recv(10), b"hello")
    equal(copy.do("read", "settings"), "replaced")
    equal(copy.do("list", "."), ["control", "later", "server.log", "settings", "state", "work"])


@pytest.mark.long
def test_copies_create_the_same_new_names(case):
    case.start()
    case.product.checkpoint("w")
    first = Copy(case, "w")
    first.do("write", "before", "first")
    second = Copy(case, "w-2")
    first.do("write", "after", "first")
    pathlib.Path(case.files, "outside").mkdir()
    wait_until(lambda: second.do("list", "outside") == [], "an entry that is newer than those of the first")
    names = ("before", "after", "last")
    for name in names:
        second.do("write", name, "second")
    first.do("write", "last", "first")
    equal([first.do("read", name) for name in names], ["first"] * 3)
    case.product.checkpoint("w-2", "--id", "w")
    third = Copy(case, "w-3")
    equal([third.do("read", name) for name in names], ["second"] * 3, "in a copy of the second")


def test_private_copy_is_saved_again(case):
    pathlib.Path(case.files, "settings").write_text("of others")
    case.start()
    case.product.checkpoint("w", "--leave-running")
    copy = Copy(case, "w-2")
    pathlib.Path(case.files, "later").mkdir()
    wait_until(lambda: copy.do("list", "later") == [], "a directory that is newer than the copy")
    copy.do("write", "work/closed", "newer")
    copy.do("write", "created", "new")
    before = contents(case.files)
    case.product.checkpoint("w-2", "--id", "w", "--rehearse")
    copy = Copy(case, "w-2")
    equal([copy.do("read", name) for name in ("work/closed", "created")], ["newer", "new"])
    copy.do("open", "settings")
    case.product.checkpoint("w-2", "--id", "w")
    # The lock would now keep two copies from writing to the settings.
    done = case.product.start("restore", "w", "--detach", "--name", "w-2")
    equal((done.returncode, "code: file-locked" in done.stderr), (3, True), done.stderr)
    equal(contents(case.files), before, "files of the source")
    case.product.call("stop", "w")
    copy = Copy(case, "w-2")
    equal([copy.do("read", name) for name in ("work/closed", "created", "settings")], ["newer", "new", "of others"])


@pytest.mark.long
def test_changes_of_an_earlier_copy_are_moved_aside(case, monkeypatch):
    case.start()
    case.product.checkpoint("w")
    earlier = Copy(case, "w")
    for name, text in (("work/closed", "other"), ("work/events.log", "saved and more"), ("work/result", "result")):
        earlier.do("write", name, text)
    case.product.call("stop", "w")
    before = contents(case.files)
    with monkeypatch.context() as patch:
        patch.setenv("STASIS_FAULT", "restore-restored")
        equal("code: injected" in case.product.start("restore", "w", "--detach", "--name", "w-2").stderr, True)
    equal({**contents(case.files), "control": None}, before, "after a failed restore")

    copy = Copy(case, "w")
    equal(copy.codes, ["files-reset"])
    equal([by_usual_path(case, "read", f"work/{name}") for name in ("closed", "events.log", "result")],
          ["saved", "saved and more", "result"])
    [aside] = pathlib.Path(case.files).glob("stasis-earlier.*")
    equal((f" {aside} " in " ".join(copy.notes), contents(aside)), (True, {"work": None, "work/closed": "other"}))


@pytest.mark.usefixtures("own_network")
def test_two_copies_of_an_engine():
    def generate(port, copy, count):
        namespaces, counters = exchange(socket.AF_INET, ("127.0.0.1", port), None)
        equal(namespaces, 3 * [os.readlink(f"/proc/{copy.pid}/ns/pid")], "front end, engine and second rank")
        equal(counters, 3 * [count], "counters")

    with Case(WORKLOAD, "engine") as case:
        port = free_port()
        generate(port, case.start(str(port)), 1)
        case.product.checkpoint("w")
        first = Copy(case, "w")
        generate(port, first, 2)
        generate(port, first, 3)
        other = free_port()
        second = Copy(case, "w-2", "--network", "shared", "--port", f"{port}={other}")
        generate(other, second, 2)
        generate(port, first, 4)
        case.product.call("stop", "-t", "0", "w")
        generate(other, second, 3)
        generate(port, Copy(case, "w"), 2)
