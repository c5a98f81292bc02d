# SPDX-License-Identifier: Apache-2.0
"""Processes that are restored in another network namespace, at another address, once and twice.

A workload (tests/root/network-workload.py) has every kind of socket in namespace A, with peers in
namespace B. CRIU saves it; its images are rewritten by rewrite-network; it comes back in namespace
C, at an address that A never had, and is asked over that address what it sees. All traffic stays
inside the namespaces that are made here."""
import json
import os
import pathlib
import secrets
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time

import pytest

from harness import Failure, Skip, check, equal, program, run, wait_until
from harness.plugin import needs_root

HERE = pathlib.Path(__file__).resolve().parent
REWRITE = program("tests/root/rewrite-network")
LIMIT = 60
# A run that was killed leaves its namespaces, and a pid may be the same each time.
RUN = secrets.token_hex(3)
NAMES = {letter: f"stasis-{RUN}-{letter}" for letter in "abc"}
SOURCE4, SOURCE6 = "10.77.1.2", "fd77:1::2"
PEER4, PEER6 = "10.77.1.1", "fd77:1::1"
FAR4 = "10.77.1.99"  # answers nothing
# Others each time: what was killed leaves ports in TIME_WAIT.
TARGETS = [(f"10.77.2.{n}", f"fd77:2::{n}") for n in (2, 3, 4, 5)]
RESET = ["ConnectionResetError"]


def inside(letter, *command):
    return ["nsenter", f"--net=/run/netns/{NAMES[letter]}", *command]


def link(one, one_addresses, two, two_addresses):
    ends = [(one, f"st{RUN}{one}{two}", one_addresses),
            (two, f"st{RUN}{two}{one}", two_addresses)]
    run("ip", "link", "add", ends[0][1], "netns", NAMES[one], "type", "veth", "peer", "name",
         ends[1][1], "netns", NAMES[two])
    for letter, device, addresses in ends:
        for address in addresses:
            nodad = ["nodad"] if ":" in address else []
            run(*inside(letter, "ip", "address", "add", address, "dev", device, *nodad))
        run(*inside(letter, "ip", "link", "set", device, "up"))
    return [end[1] for end in ends]


def make_network():
    for letter in NAMES:
        run("ip", "netns", "add", NAMES[letter])
        run(*inside(letter, "ip", "link", "set", "lo", "up"))
    devices = link("a", [SOURCE4 + "/24", SOURCE6 + "/64"], "b", [PEER4 + "/24", PEER6 + "/64"])
    run(*inside("a", "ip", "neighbour", "add", FAR4, "lladdr", "02:00:00:00:00:63", "dev", devices[0]))
    link("c", [t[0] + "/24" for t in TARGETS] + [t[1] + "/64" for t in TARGETS],
         "b", ["10.77.2.1/24", "fd77:2::1/64"])
    # A connected UDP socket needs a way to where it is connected.
    run(*inside("c", "ip", "route", "add", "default", "via", "10.77.2.1"))
    run(*inside("c", "ip", "-6", "route", "add", "default", "via", "fd77:2::1"))
    return devices[1]


def connect_again(device):
    """After cut_off: a device that is down loses its IPv6 addresses."""
    run(*inside("b", "ip", "link", "set", device, "up"))
    run(*inside("b", "ip", "address", "replace", PEER6 + "/64", "dev", device, "nodad"))


def remove_network():
    for letter in NAMES:
        run("ip", "netns", "delete", NAMES[letter], check=False)


class Namespace:
    """Code that runs in a thread, in a network namespace."""

    def __init__(self, letter):
        self.path = f"/run/netns/{NAMES[letter]}"

    def run(self, function):
        result = {}

        def body():
            import ctypes
            libc = ctypes.CDLL(None, use_errno=True)
            fd = os.open(self.path, os.O_RDONLY)
            if libc.setns(fd, 0x40000000) < 0:
                result["error"] = OSError(ctypes.get_errno(), "setns")
                return
            os.close(fd)
            try:
                result["value"] = function()
            except Exception as problem:  # passed on below
                result["error"] = problem

        thread = threading.Thread(target=body)
        thread.start()
        thread.join()
        if "error" in result:
            raise result["error"]
        return result["value"]


def ask(address, port, text, tries=1):
    """Asks the workload over one of its listeners."""
    def once():
        with socket.create_connection((address, port), timeout=10) as connection:
            connection.sendall(text.encode() + b"\n")
            data = b""
            while piece := connection.recv(65536):
                data += piece
        return json.loads(data)

    for attempt in range(tries):
        try:
            return Namespace("b").run(once)
        except (ConnectionError, socket.timeout, OSError) as problem:
            if attempt == tries - 1:
                raise Failure(f"{address} port {port}: {problem}") from None
            time.sleep(0.1)
    return None


def peers_of_workload():
    """The far ends in B: what each does decides the state that the workload's end is in."""
    held = []

    def connect(address, port, name):
        connection = socket.create_connection((address, port), timeout=10)
        connection.sendall(name.encode() + b"\n")
        if connection.recv(1) != b"+":
            raise Failure(f"{name} was not taken")
        held.append(connection)
        return connection

    def all_of_them():
        listener = socket.create_server((PEER4, 7100))
        held.append(listener)
        connect(SOURCE4, 7001, "keep plain")
        connect(SOURCE4, 7001, "keep unread").sendall(b"left")
        closer = connect(SOURCE4, 7001, "keep close-wait")
        closer.sendall(b"bye")
        closer.shutdown(socket.SHUT_WR)
        connect(SOURCE4, 7001, "keep fin-wait")
        connect(SOURCE4, 7001, "keep last-ack").shutdown(socket.SHUT_WR)
        connect(SOURCE6, 7002, "keep six")
        connect(SOURCE6, 7002, "keep six-close-wait").shutdown(socket.SHUT_WR)
        connect(SOURCE4, 7003, "keep mapped")
        connect(SOURCE4, 7003, "keep mapped-close-wait").shutdown(socket.SHUT_WR)
        held.append(connect(SOURCE4, 7001, "keep full"))
        if ask_here(SOURCE4, "dial") != "ok":
            raise Failure("the workload could not dial")
        held.append(listener.accept()[0])

    def ask_here(address, text):
        with socket.create_connection((address, 7001), timeout=10) as connection:
            connection.sendall(text.encode() + b"\n")
            return json.loads(connection.makefile().read())

    Namespace("b").run(all_of_them)
    return held


class Source:
    def __init__(self, device, criu, directory, wildcard):
        self.device = device
        self.program = criu
        self.wildcard = wildcard  # listens on all addresses and on the loopback one, too
        self.before = None
        self.targets = TARGETS[:2] if wildcard else TARGETS[2:]
        self.directory = directory
        self.images = directory / "images"
        self.images.mkdir()
        self.log = directory / "workload.log"

    def criu(self, *arguments):
        return [self.program, *arguments, "-v4", "--tcp-established", "--network-lock",
                "skip", "--ghost-limit", "64M"]

    def save(self):
        with open(self.log, "wb") as log:
            process = subprocess.Popen(
                inside("a", "setsid", sys.executable, str(HERE / "network-workload.py"), SOURCE4,
                       SOURCE6, PEER4, FAR4),
                stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd="/")
        end = time.monotonic() + LIMIT
        while "ready" not in self.log.read_text():
            if process.poll() is not None or time.monotonic() > end:
                raise Failure(f"the workload did not start: {self.log.read_text()[-800:]}")
            time.sleep(0.05)
        held = peers_of_workload()
        if not self.wildcard:
            ask(SOURCE4, 7001, "narrow")
        self.before = ask(SOURCE4, 7001, "where")
        self.cut_off(process.pid)
        done = run(*inside("a", *self.criu("dump", "-t", str(process.pid), "-D", str(self.images),
                                            "-o", "dump.log")), check=False)
        process.wait(timeout=LIMIT)
        if done.returncode:
            text = (self.images / "dump.log").read_text(errors="replace")
            errors = [line for line in text.splitlines() if "Error" in line]
            raise Failure(f"dump: {errors[-5:]}")
        for connection in held:
            connection.close()

    def cut_off(self, pid):
        """From here on nothing that the workload sends is acknowledged."""
        run(*inside("b", "ip", "link", "set", self.device, "down"))
        os.kill(pid, signal.SIGUSR1)
        wait_until(lambda: "cut off" in self.log.read_text(), "the workload to notice that it is cut off")

    def rewrite(self, output, *options):
        """The answer of rewrite-network, and its process, which holds ports."""
        output.mkdir()
        process = subprocess.Popen(
            inside("c", REWRITE, str(self.images), str(output), *options),
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        return json.loads(process.stdout.readline()), process

    def restore(self, name, target, *options):
        new = self.directory / f"{name}.new"
        moves = ["--move", f"{SOURCE4}={target[0]}", "--move", f"{SOURCE6}={target[1]}"]
        answer, holder = self.rewrite(new, *moves, *options)
        if "code" in answer:
            raise Failure(f"rewrite: {answer}")
        merged = self.directory / name
        shutil.copytree(self.images, merged)
        shutil.copytree(new, merged, dirs_exist_ok=True)
        command = inside("c", "unshare", "--pid", "--fork", "--kill-child", "--mount-proc",
                         *self.criu("restore", "-D", str(merged), "-o", "restore.log"))
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL,
                                   stderr=subprocess.DEVNULL)
        try:
            self.wait_restored(merged / "restore.log", process)
        finally:
            holder.stdin.close()
            holder.wait(timeout=LIMIT)
        return Copy(process, target, answer)

    def wait_restored(self, log, process):
        end = time.monotonic() + LIMIT
        while True:
            text = log.read_text(errors="replace") if log.exists() else ""
            if "Restore finished successfully" in text:
                return
            if process.poll() is not None or time.monotonic() > end:
                errors = [line for line in text.splitlines() if "Error" in line]
                raise Failure(f"restore: {errors[:6]}")
            time.sleep(0.05)


class Copy:
    def __init__(self, process, target, summary):
        self.process = process
        self.target = target
        self.summary = summary

    def end(self):
        self.process.kill()  # and with it the first process of the pid namespace
        self.process.wait()


# Tests. `source` is saved once; `copies` are those that run.


def running(copies):
    check(copies, "no copy runs")
    return copies


def missing_addresses(source, copies):
    answer, holder = source.rewrite(source.directory / "missing")
    holder.stdin.close()
    holder.wait()
    equal(answer.get("code"), "address-missing", "code")
    for address in (SOURCE4, SOURCE6):
        if address not in answer["message"]:
            raise Failure(f"{address} is not in {answer['message']!r}")


def foreign_refused(source, copies):
    answer, holder = source.rewrite(source.directory / "refused", "--foreign", "refuse", "--move",
                                    f"{SOURCE4}={TARGETS[0][0]}", "--move",
                                    f"{SOURCE6}={TARGETS[0][1]}")
    holder.stdin.close()
    holder.wait()
    equal(answer.get("code"), "tcp-outside", "code")


def restored(source, copies):
    copies.append(source.restore("one", source.targets[0], "--clone", "one"))


def second(source, copies):
    if not copies:
        raise Failure("the first one is not there")
    # What cannot be there twice: the wildcard and the loopback listener.
    try:
        copies.append(source.restore("refused", source.targets[1], "--clone", "two"))
    except Failure as failure:
        if "address-taken" not in str(failure):
            raise
    else:
        raise Failure("expected 'address-taken'")


def listeners(source, copies):
    for copy in running(copies):
        for address, port in ((copy.target[0], 7001), (copy.target[1], 7002),
                              (copy.target[0], 7003), (copy.target[1], 7003)):
            if port == 7003 and not source.wildcard:
                continue
            where = ask(address, port, "where")
            equal(where["descriptors"], source.before["descriptors"], "descriptors")


def inside_pairs(source, copies):
    for copy in running(copies):
        for round_ in range(2):
            for name, result in ask(copy.target[0], 7001, f"pairs {round_}").items():
                equal(result, "ok", f"pair {name}")


def addresses(source, copies):
    for copy in running(copies):
        where = ask(copy.target[0], 7001, "where")
        text = json.dumps(where["names"])
        for address in (SOURCE4, SOURCE6):
            if address in text:
                raise Failure(f"{address} is still in {text}")
        if copy.target[0] not in text or copy.target[1] not in text:
            raise Failure(f"{copy.target} are not in {text}")


FOREIGN = {
    # read until it ends, then poll before that, then a write
    "plain": ["ConnectionResetError", "end"],
    "unread": ["left", "ConnectionResetError", "end"],
    "close-wait": ["bye", "end"],
    "last-ack": ["end"],
    "fin-wait": ["ConnectionResetError", "end"],
    "six": ["ConnectionResetError", "end"],
    "six-close-wait": ["end"],
    "mapped": ["ConnectionResetError", "end"],
    "mapped-close-wait": ["end"],
    "full": ["ConnectionResetError", "end"],
    "dialed": ["ConnectionResetError", "end"],
    "dialing": ["ConnectionRefusedError", "end"],
}


def foreign(source, copies):
    for copy in running(copies):
        equal(copy.summary["closed"], len(FOREIGN), "closed connections")
        seen = ask(copy.target[0], 7001, "foreign")
        print(f"# {json.dumps(seen)}")
        for name, expected in FOREIGN.items():
            equal(seen[name]["reads"], expected, f"reads of {name}")
            equal(seen[name]["write"], "BrokenPipeError", f"write to {name}")
            wanted = "in" if FOREIGN[name][-2:] in (["end"], ["bye", "end"]) else "hup"
            if wanted not in seen[name]["poll"]:
                raise Failure(f"poll of {name}: {seen[name]['poll']}")


def exchanged(source, copies):
    """The first one kept the ports of connections without a listener, the second one could not."""
    equal(copies[0].summary["renamed"], 4, "names of the first")
    equal(copies[0].summary["exchanged"], 0, "ports of the first")
    # Both ends of the one over 127.0.0.1: all others have addresses of their own.
    equal(copies[1].summary["exchanged"], 2, "ports of the second")


def lone_sockets(source, copies):
    for copy in running(copies):
        for name, result in ask(copy.target[0], 7001, "lone").items():
            equal(result, "ok", name)

        def datagram(copy=copy):
            with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
                sender.settimeout(10)
                sender.sendto(b"hello", (copy.target[0], 7010))
                return sender.recvfrom(100)
        data, origin = Namespace("b").run(datagram)
        equal(data, b"hello", "answer")
        equal(origin, (copy.target[0], 7010), "origin")


def end_copies(copies):
    for copy in copies:
        copy.end()


TESTS = [
    ("lists the addresses that have no place", missing_addresses),
    ("refuses foreign connections when told to", foreign_refused),
    ("restores at another address", restored),
    ("listeners answer at the new address", listeners),
    ("sockets tell the new address", addresses),
    ("connections inside carry data", inside_pairs),
    ("foreign connections end as lost ones", foreign),
    ("datagrams and unix names", lone_sockets),
    ("a second one is refused where the first listens", second),
]

CLONE_TESTS = [
    ("the first clone is restored", restored),
    ("the second clone is restored beside it",
     lambda source, copies: copies.append(
         source.restore("two", source.targets[1], "--clone", "two"))),
    ("only what was taken is exchanged", exchanged),
    ("both clones: listeners", listeners),
    ("both clones: addresses", addresses),
    ("both clones: connections inside", inside_pairs),
    ("both clones: foreign connections", foreign),
    ("both clones: datagrams and unix names", lone_sockets),
]


@pytest.fixture(name="device", scope="module")
def network():
    if not shutil.which("ip"):
        raise Skip("there is no program ip")
    try:
        yield make_network()
    finally:
        remove_network()


@pytest.fixture(name="saved", scope="class")
def saved_source(request, device):
    """A source that was saved, and the copies of it that the tests make, one test after the other."""
    criu = request.config.getoption("--criu")
    if not shutil.which(criu):
        raise Skip(f"there is no {criu}")
    copies = []
    with tempfile.TemporaryDirectory(prefix="stasis-network-") as directory:
        connect_again(device)
        source = Source(device, criu, pathlib.Path(directory), request.cls.wildcard)
        source.save()
        yield source, copies
        end_copies(copies)


def table(rows):
    return pytest.mark.parametrize("function", [pytest.param(row[1], id=row[0]) for row in rows])


@needs_root
class TestOne:
    wildcard = True

    @table(TESTS)
    def test_one(self, saved, function):
        function(*saved)


@needs_root
class TestClones:
    wildcard = False

    @table(CLONE_TESTS)
    def test_clones(self, saved, function):
        function(*saved)
