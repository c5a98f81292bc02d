# SPDX-License-Identifier: Apache-2.0
"""Process trees at other addresses, and next to each other. Each machine is a network namespace."""
import concurrent.futures
import contextlib
import json
import os
import pathlib
import re
import signal
import socket
import sys
import threading

import pytest

from harness import check, contains, equal, program, run, wait_until
from harness.namespaces import NETWORK, call, libc, unshare
from harness.plugin import needs_root
from harness.snapshotctl import Snapshotctl, Workload, expect_gone

pytestmark = needs_root

WORKLOAD = pathlib.Path(__file__).resolve().parent / "addresses-workload.py"
FAILED, USAGE, REFUSED = 1, 2, 3
OLD4, OLD6 = "10.1.0.5", "fd01::5"
NEW4, NEW6 = "10.2.0.6", "fd02::6"
NCCL = ["tmp/nccl-socket-0-5f3a9c", "tmp/nccl-socket-1-77b0e1"]


def enter_machine(*addresses):
    unshare(NETWORK)
    run("ip", "link", "set", "lo", "up")
    for address in addresses:
        run("ip", "address", "add", address, "dev", "lo", *(["nodad"] if ":" in address else []))


def ask(address="127.0.0.1", port=8000):
    with socket.create_connection((address, port), timeout=60) as client:
        return json.loads(client.makefile().read())


def bound(family, kind, name):
    one = socket.socket(family, kind)
    one.bind(name)
    return one


class Product(Snapshotctl):
    def __init__(self, folder):
        super().__init__(program("src/programs/snapshotctl/snapshotctl"), str(folder / "root"))
        self.names = ["w"]

    def save(self, *options, **wanted):
        source = self.run("w", [], [sys.executable, str(WORKLOAD), json.dumps(wanted)])
        source.wait_ready()
        self.checkpoint("w", *options)
        expect_gone(source)

    def copy(self, name, *options):
        """Returns its process id, and the text of its notes."""
        self.names.append(name)
        answer = self.call("restore", "w", "--detach", "--name", name, *options)
        return answer["pid"], json.dumps(answer["notes"])

    def refused(self, status, code, *options):
        """Returns the error as one line."""
        self.names.append("refused")
        done = self.start("restore", "w", "--detach", "--name", "refused", *options)
        equal((done.returncode, f"code: {code}" in done.stderr), (status, True), done.stderr)
        check("CRIU:" not in done.stderr, done.stderr)
        return " ".join(done.stderr.split())


@pytest.fixture
def product(folder):
    product = Product(folder)
    yield product
    for name in set(product.names):
        product.start("stop", "-t", "1", name)


def test_addresses_of_the_old_machine_are_replaced(product):
    enter_machine(OLD4, OLD6)
    product.save(public=OLD4, ranks=[OLD4, OLD6], wildcard=[OLD4])

    enter_machine(NEW4, NEW6)
    _, notes = product.copy("clear")
    for text in (OLD4, NEW4, OLD6, NEW6, "can reach its listeners", "address-replaced"):
        contains(notes, text)
    answer = ask(NEW4)
    equal(answer["own"], [True] * 3)
    equal([address for address, _ in answer["listeners"]], [NEW4, NEW6, "0.0.0.0", NEW4, NEW6])

    enter_machine(NEW4, "10.3.0.7")
    contains(product.refused(REFUSED, "address-missing"), f"lacks the address {OLD4}, {OLD6}")
    product.copy("chosen", "--address", f"{OLD4}=10.3.0.7", "--address", f"{OLD6}=::1")
    equal(ask("10.3.0.7")["own"], [True] * 3)

    enter_machine("11.0.0.1", NEW6)  # a public address, in a network that leads nowhere
    contains(product.refused(REFUSED, "address-missing"), f"lacks the address {OLD4}. ")

    pid, _ = product.copy("isolated", "--network", "own")
    with open(f"/proc/{pid}/ns/net") as network:
        call(libc.setns, network.fileno(), NETWORK)
    answer = ask(OLD4)
    equal((answer["own"], answer["listeners"][1][0]), ([True] * 3, OLD6))


@pytest.mark.parametrize("guests, expected", [("172.17.0.1/16", NEW4), ("10.1.0.1/16", "10.1.0.1")],
                         ids=["not that of guests", "that in the same subnet"])
def test_choice_among_two_addresses(product, guests, expected):
    enter_machine(OLD4)
    product.save(public=OLD4)
    enter_machine()
    run("ip", "link", "add", "eth0", "type", "veth", "peer", "name", "docker0")
    for device, address in (("docker0", guests), ("eth0", f"{NEW4}/24")):
        run("ip", "address", "add", address, "dev", device)
        run("ip", "link", "set", device, "up")
    contains(product.copy("w")[1], f"have {expected} instead")
    check(ask(expected)["copy"], "an answer")


def test_connections_at_an_address_that_is_gone(product):
    enter_machine(OLD4)
    with socket.create_server((OLD4, 0)) as server:
        product.save("--tcp", "keep", wildcard=[OLD4], outside=server.getsockname())
    enter_machine()
    contains(product.refused(REFUSED, "address-missing", "--tcp", "keep"), OLD4)
    _, notes = product.copy("moved")
    contains(notes, "tcp-outside")
    answer = ask()
    equal((answer["own"], answer["lost"]), ([True], True))


# Answers SIGUSR1 with what has become of a request on its connection. SIGUSR2 ends it as a crash of its machine does.
POOL = """
import os, signal, socket, sys
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1, signal.SIGUSR2])
pool = socket.create_connection(("127.0.0.1", int(sys.argv[1])), 20)
print("ready", flush=True)
while signal.sigwait([signal.SIGUSR1, signal.SIGUSR2]) == signal.SIGUSR1:
    try:
        pool.sendall(b"request")
        print("ok", pool.recv(99).decode(), flush=True)
    except OSError as error:
        print("ok", type(error).__name__, flush=True)
pool.setsockopt(socket.IPPROTO_TCP, 19, 1)  # TCP_REPAIR: the peer gets no packet
os._exit(1)
"""


@pytest.fixture(name="pool")
def source_with_a_connection(product):
    def echo(peer):
        with peer, contextlib.suppress(OSError):
            while peer.send(peer.recv(99)):
                pass

    enter_machine()
    with socket.create_server(("127.0.0.1", 0)) as server:
        source = product.run("w", [], [sys.executable, "-c", POOL, str(server.getsockname()[1])])
        source.wait_ready()
        threading.Thread(target=echo, args=[server.accept()[0]], daemon=True).start()
    return source


def use_and_crash(product, workload):
    for _ in range(2):
        workload.expect("request")
    os.kill(workload.pid, signal.SIGUSR2)
    wait_until(lambda: all(one["state"] != "running" for one in product.call("ps")["workloads"]), "its end")


def expect_reset(product, user):
    answer = product.call("restore", "w", "--detach", "--name", "w")
    contains("".join(answer["notes"]), f"sees as lost, because {user} may have used them since the checkpoint: 1 ")
    Workload("w", answer["pid"], answer["log"]).expect("ConnectionResetError")


def test_a_connection_that_the_source_has_used_is_reset(product, pool):
    product.checkpoint("w", "--leave-running")
    use_and_crash(product, pool)
    expect_reset(product, "its source")
    product.call("stop", "-t", "0", "w")
    contains(product.copy("w", "--tcp", "keep")[1], "may hang in the copy")


def test_only_the_first_copy_continues_a_connection(product, pool):
    product.checkpoint("w")
    product.copy("isolated", "--network", "own")  # does not get the connection, so it does not count
    product.call("stop", "-t", "0", "isolated")
    use_and_crash(product, product.restore("w", "--name", "w"))
    expect_reset(product, "an earlier copy")


def test_all_that_is_taken_or_missing_is_named_at_once(product, folder):
    log = str(folder / "log")
    enter_machine(OLD4)
    with bound(socket.AF_UNIX, socket.SOCK_DGRAM, log), bound(socket.AF_UNIX, socket.SOCK_DGRAM, "\0metrics"):
        product.save(ranks=[OLD4], udp=[5000], names=["lock"], peers=[log, "\0metrics"])

    enter_machine()
    with socket.create_server(("", 8000)), bound(socket.AF_INET, socket.SOCK_DGRAM, ("", 5000)), \
            bound(socket.AF_UNIX, socket.SOCK_DGRAM, "\0lock".ljust(108, "\0")):
        error = product.refused(REFUSED, "address-taken")
    for text in ("TCP port 127.0.0.1:8000", "UDP port 127.0.0.1:5000", "@lock", OLD4, log, "@metrics"):
        contains(error, text)

    moved = ["--address", f"{OLD4}=127.0.0.1"]
    contains(product.refused(FAILED, "socket-peer-missing", *moved), "@metrics")
    pathlib.Path(log).unlink()
    with bound(socket.AF_UNIX, socket.SOCK_DGRAM, log), \
            bound(socket.AF_UNIX, socket.SOCK_DGRAM, "\0metrics") as metrics:
        product.copy("served", *moved)
        equal(ask()["own"], [True])
        equal(metrics.recv(10, socket.MSG_DONTWAIT), b"asked")


def test_copies_share_one_network(product):
    enter_machine(OLD4)
    product.save(ranks=[OLD4, "::1"], wildcard=["127.0.0.1"], names=NCCL)
    equal(product.copy("first")[1], "[]")
    first = ask()
    equal(first["names"], NCCL)

    error = product.refused(REFUSED, "address-taken")
    for _, port in first["listeners"]:
        contains(error, f":{port}")
    for wrong in ("8000", "8000=0", "9=8001"):
        product.refused(USAGE, "usage", "--port", wrong)

    product.copy("second", "--network", "shared", "--port", "8000=8001")
    _, notes = product.copy("third", "--network", "shared", "--port", "8000=any")
    contains(notes, "socket-renamed")
    answers = [ask(), ask(port=8001), ask(port=int(re.search(r"8000 -> (\d+)", notes)[1]))]
    equal([answer["own"] for answer in answers], [[True] * 3] * 3)
    equal(len({answer["copy"] for answer in answers}), 3, "copies")
    equal(len({tuple(one) for answer in answers for one in answer["listeners"]}), 3 * 5, "listeners")
    equal(len({name for answer in answers for name in answer["names"]}), 3 * 2, "names")


def test_one_of_simultaneous_copies_keeps_the_names_of_nccl(product):
    enter_machine()
    product.save(names=NCCL)
    ports = [8001, 8002, 8003]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(lambda port: product.copy(f"w{port}", "--port", f"8000={port}"), ports))
    kept = [[name in NCCL for name in ask(port=port)["names"]] for port in ports]
    equal(sorted(kept), [[False, False], [False, False], [True, True]])
