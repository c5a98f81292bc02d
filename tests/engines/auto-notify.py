# SPDX-License-Identifier: Apache-2.0
"""`snapshotctl run --auto` notifies systemd when the program answers, whichever way it starts (docs/reference/flag.md).
The test takes the place of systemd; vm/services.py has the real one."""
import shutil
import signal
import socket
import struct
import subprocess

import pytest
from auto_start import PORT, QUESTION, Start, request, vllm

from harness import alive, check, contains, equal, namespaces, program, read, run, tree, wait_until
from harness.fault_points import stopped_at

pytestmark = pytest.mark.usefixtures("own_network")

NOBODY = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"]
CREDENTIALS = struct.Struct("iII")


class Manager:
    """As systemd by default, it wants all messages from the process that it has started."""

    def __init__(self, machine, name="@notify"):
        self.machine, self.name, self.messages = machine, name, []
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
        self.socket.bind(name.replace("@", "\0"))
        self.socket.setblocking(False)
        self.started = None

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.socket.close()

    def start(self, command, *options, variables=None, **more):
        self.messages = []
        self.started = Start(self.machine, command, *options, **more,
                             variables={"NOTIFY_SOCKET": self.name, **(variables or {})})
        return self.started

    def find(self, beginning):
        while True:
            try:
                message, ((_, _, sender),), *_ = self.socket.recvmsg(4096, socket.CMSG_SPACE(CREDENTIALS.size))
            except BlockingIOError:
                return [one for one in self.messages if one.startswith(beginning)]
            equal(CREDENTIALS.unpack(sender)[0], self.started.process.pid, f"the sender of {message}")
            self.messages.append(message.decode())

    def await_ready(self):
        """The first request after the message has to get its answer."""
        self.started.wait_for(lambda: self.find("READY=1"), "READY=1")
        equal([(request(*one) or [None])[0] for one in (["/health"], ["/v1/completions", QUESTION])], [200, 200])

    def stop(self):
        equal(self.started.stop(), 0)
        equal(self.find("READY="), ["READY=1"])
        equal(self.find("STATUS="), [f"STATUS=snapshotctl: {self.started.line()}"])


@pytest.fixture(name="manager")
def manager_of_machine(machine):
    with Manager(machine) as manager:
        yield manager


def test_systemd_is_notified_when_the_port_opens(machine):
    # The program prints the variable, whose value is not part of the snapshot's id.
    command = ["sh", "-c", 'echo "${NOTIFY_SOCKET-unset}"; exec "$@"', "sh", *vllm()]
    for name, fault, way in (("@notify", "hooks-prepared", ", and saved "),
                             (str(machine.folder / "streams/notify"), "hooks-copy-awake", "restored auto-")):
        with Manager(machine, name) as manager:
            start = manager.start(command, "--engine", "vllm", variables={"STASIS_FAULT": f"{fault}:stop"})
            with stopped_at(start.process, fault):
                equal(manager.find(""), ["EXTEND_TIMEOUT_USEC=9000000000"], "the messages while the port is closed")
            manager.await_ready()
            contains(start.line(), way)
            manager.stop()
            equal("unset" in read(start.output), "saved" in way)


def test_systemd_does_not_wait_for_the_snapshot(manager):
    start = manager.start(vllm(), variables={"STASIS_FAULT": "capture-publish:stop"})
    with stopped_at(start.process, "capture-publish"):
        manager.await_ready()
    contains(start.line(), ", and saved ")
    manager.stop()


def start_loading(manager, *options, **more):
    """Returns the file without which the server is ready, after it has said twice that it is not."""
    loading = manager.machine.folder / "loading"
    loading.touch()
    server = shutil.copy(program("tests/engines/vllm"), manager.machine.folder)
    start = manager.start([server, *vllm("--test-loading", loading)[1:]], *options, **more)
    start.wait_for(lambda: read(start.output).count("GET /health") >= 2 or manager.find("READY="), "two requests")
    equal(manager.find("READY="), [], "the messages while it loads")
    return loading


def as_nobody(machine):
    """The options of Start. The build may be in a folder that only root can enter."""
    copy = machine.folder / "snapshotctl"
    if not copy.exists():
        shutil.copy(program("src/programs/snapshotctl/snapshotctl"), copy)
    return {"before": [*NOBODY, "sh", "-c", f'shift; exec {copy} "$@"', "sh"]}


@pytest.mark.long(but=["no store"])
@pytest.mark.parametrize("way", ["no root", "no store", "a full disk", "a failed save"])
def test_a_start_that_is_not_saved_is_awaited(machine, manager, way):
    options, more = [], {}
    if way == "no root":
        more = as_nobody(machine)
    elif way == "no store":
        (machine.folder / "store").mkdir(exist_ok=True)
        (machine.folder / "store").chmod(0o777)
    elif way == "a full disk":
        namespaces.unshare(namespaces.MOUNT)
        run("mount", "-t", "tmpfs", "-o", "size=4k,nr_inodes=1,mode=755", "tmpfs", "/mnt")
        options = ["--root", "/mnt/stasis"]
    else:
        more = {"variables": {"STASIS_FAULT": "hooks-warm"}}
    start_loading(manager, *options, **more).unlink()
    manager.await_ready()
    check(", and saved " not in manager.started.line(), manager.started.line())
    manager.stop()


@pytest.mark.long
def test_a_source_that_is_started_again_is_awaited(machine, manager):
    command = ["sh", "-c", 'if [ -e first ]; then : >loading; fi; : >first; exec "$@"', "sh",
               *vllm("--test-spoils", "--test-loading", machine.folder / "loading")]
    start = manager.start(command, "--engine", "vllm")
    contains(start.line(), "started again")
    start.wait_for(lambda: (request("/health") or [None])[0] == 503, "the second server")
    equal(manager.find("READY="), [], "the messages while it loads")
    (machine.folder / "loading").unlink()
    manager.await_ready()
    manager.stop()


@pytest.mark.long(but=["no URL"])
@pytest.mark.parametrize("options", [[], ["--ready", f"localhost:{PORT}/absent"]], ids=["no URL", "a wrong route"])
def test_a_program_that_cannot_be_asked_counts_as_ready(machine, manager, options):
    server = shutil.copy(program("tests/engines/vllm"), machine.folder / "server")
    start = manager.start(["sh", "-c", f"exec {server} serve tiny --port {PORT}"], *options)
    start.wait_for(lambda: manager.find("READY=1"), "READY=1")
    start.text()
    manager.stop()


@pytest.mark.long
def test_an_engine_that_cannot_be_saved_is_ready_when_it_listens(manager):
    start = manager.start(vllm("--kv-offloading-backend", "lmcache"))
    manager.await_ready()
    contains(start.line(), "[engine-unsupported]")
    manager.stop()


def test_without_root_signals_and_status_are_those_of_the_program(machine, manager):
    for script, status in (("exit 3", 3), ("kill -USR2 $$", -signal.SIGUSR2)):
        start = manager.start(["sh", "-c", script], "--ready", str(PORT), **as_nobody(machine))
        equal((start.process.wait(), manager.find("READY=")), (status, []))
    for number in (signal.SIGABRT, signal.SIGRTMIN + 3):
        start = manager.start(["sh", "-c", f"trap 'exit 4' {number}; echo waits; while sleep 0.05; do :; done"],
                              "--ready", str(PORT), **as_nobody(machine))
        start.wait_for(lambda start=start: read(start.output), "its trap")
        start.process.send_signal(number)
        equal((start.process.wait(), manager.find("READY=")), (4, []))
    equal(manager.start(["/absent"], "--ready", str(PORT), **as_nobody(machine)).process.wait(), 127)
    manager.find("")

    start_loading(manager, **as_nobody(machine))
    processes = tree(manager.started.process.pid)
    manager.started.process.kill()
    wait_until(lambda: not any(map(alive, processes)), "the end of the program")


def test_a_unit_with_a_watchdog_gets_the_messages_of_the_program(manager):
    start = manager.start(["sh", "-c", "echo $NOTIFY_SOCKET"], variables={"WATCHDOG_USEC": "1000000"})
    equal((start.process.wait(), read(start.output)), (0, "@notify\n"))


def test_a_socket_that_is_gone_keeps_no_program_from_starting(machine):
    start = Start(machine, vllm(), variables={"NOTIFY_SOCKET": "@absent"}, stdout=subprocess.DEVNULL)
    start.text()
    equal(start.stop(), 0)
    equal(read(start.errors).count("Can't notify systemd"), 1, read(start.errors))
