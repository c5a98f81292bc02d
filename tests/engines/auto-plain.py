# SPDX-License-Identifier: Apache-2.0
"""The same programs run plainly, cold with the flag, and restored. Their output and their status have to be equal."""
import concurrent.futures
import fcntl
import os
import re
import resource
import signal
import socket
import subprocess
import termios

import pytest
from auto_start import PORT, request, running

from harness import children, contains, equal, program, read, wait_until
from harness.fault_points import await_stop
from harness.terminal import SCRIPT, terminal

pytestmark = pytest.mark.usefixtures("own_network")

# Runs its argument at the start, and the body of each request after it has answered that.
SERVER = f"""
import json, os, select, signal, socket, subprocess, sys, time
def report(number, _):
    os.write(1, b"got %d\\n" % number)
copies = os.dup(1), os.dup(2)
signal.signal(signal.SIGPIPE, signal.SIG_DFL)
exec(sys.argv[1])
server = socket.create_server(("127.0.0.1", {PORT}))
while True:
    while not select.select([server], [], [], 0.1)[0]:
        pass  # a handler would not run if its signal came just before a call that blocks
    with server.accept()[0] as client, client.makefile("rb") as lines:
        head = dict(line.lower().partition(b":")[::2] for line in iter(lines.readline, b"\\r\\n"))
        code = json.loads(lines.read(int(head.get(b"content-length", 0))) or '""')
        client.sendall(b"HTTP/1.0 200 OK\\r\\nContent-Length: 0\\r\\n\\r\\n")
    exec(code)
"""

WRITE_AND_EXIT = """
print("buffered unless", sys.stdout.isatty(), sys.stderr.isatty())
for line in range(200):
    os.write((1, 2, *copies)[line % 4], b"%d %s\\n" % (line, b"x" * 90))
subprocess.run("echo child; echo child >&2", shell=True)
sys.exit(3)
"""

WAYS = {"plain": "", "cold": ", and saved ", "restored": "restored auto-"}
LINE = re.compile(rb"snapshotctl: .*\n")
LAST_LINES = (b"after\n", b"after\r\n")
STOPS = {signal.SIGSTOP, signal.SIGTSTP, signal.SIGTTIN, signal.SIGTTOU}
HARMLESS = {signal.SIGCHLD, signal.SIGCONT, signal.SIGURG, signal.SIGWINCH}
PASSED = sorted(signal.valid_signals() - {signal.SIGKILL, signal.SIGSTOP})


def server(start=""):
    return ["/usr/bin/python3", "-IS", "-c", SERVER, start]


def start_in_way(machine, way, command, *options, ignored=(), variables=None, lead=os.setpgrp, **streams):
    """Starts a job, as a shell does. Without `streams`, both go to the file `log`."""
    def prepare():
        lead()
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        for number in PASSED:
            signal.signal(number, signal.SIG_IGN if number in ignored else signal.SIG_DFL)

    flag = [program("src/programs/snapshotctl/snapshotctl"), "--root", machine.folder / "store", "run", "--auto",
            "--ready", f"http://127.0.0.1:{PORT}/", *options, "--"]
    with (machine.folder / "log").open("wb") as log:
        process = subprocess.Popen([*(flag if WAYS[way] else []), *command], stdin=subprocess.DEVNULL, cwd="/",
                                   env={**machine.environment, **(variables or {})}, preexec_fn=prepare,
                                   **{"stdout": log, "stderr": log, **streams})
    machine.callers.append(process)
    return process


def await_server(machine, process):
    wait_until(lambda: process.poll() is not None or request("/"), "an answer", machine.timeout)
    equal(process.poll(), None, f"the status after {read(machine.folder / 'log')}")
    return process


def await_log(machine, text):
    wait_until(lambda: text in read(machine.folder / "log"), f"{text!r} in the log", machine.timeout)


def serve_in_way(machine, way, command, **more):
    process = await_server(machine, start_in_way(machine, way, command, **more))
    await_log(machine, "snapshotctl: " if WAYS[way] else "")
    contains(read(machine.folder / "log"), WAYS[way])
    return process


def await_end_of_attempt(process):
    """The kernel would merge the SIGCHLD for it with one that is meant for the server."""
    wait_until(lambda: all(read(f"/proc/{pid}/comm") != "stasis-auto\n" for pid in children(process.pid)),
               "the end of the child that saves or restores")


def finish(machine, process):
    """Returns the status, and the log without the line of the flag."""
    return process.wait(machine.timeout), LINE.sub(b"", (machine.folder / "log").read_bytes()).decode()


def open_file(path, flags):
    return os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | flags), os.open(path, os.O_RDONLY)


def open_deleted_file(path):
    ends = open_file(path, 0)
    path.unlink()
    return ends


def open_fifo(path):
    os.mkfifo(path)
    reader = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
    os.set_blocking(reader, True)
    return os.open(path, os.O_WRONLY), reader


def open_memory_file(_):
    writer = os.memfd_create("log")
    return writer, os.open(f"/proc/self/fd/{writer}", os.O_RDONLY)


def open_connection(family, address):
    with socket.create_server(address, family=family) as listener, socket.socket(family) as client:
        client.connect(listener.getsockname())
        return client.detach(), listener.accept()[0].detach()


# Each returns the end for writing, and that for reading.
OUTPUTS = {
    "file": lambda path: open_file(path, 0),
    "appended file": lambda path: open_file(path, os.O_APPEND),
    "deleted file": open_deleted_file,
    "file in memory": open_memory_file,
    "null": lambda _: open_file("/dev/null", 0),
    "pipe": lambda _: os.pipe()[::-1],
    "named pipe": open_fifo,
    "terminal": lambda _: os.openpty()[::-1],
    "socket": lambda path: open_connection(socket.AF_UNIX, f"\0{path.name}"),
    "pair of sockets": lambda _: [end.detach() for end in socket.socketpair()],
    "tcp": lambda _: open_connection(socket.AF_INET, ("127.0.0.1", 0)),
}


def read_until_end(reader):
    """A file has no other end than the caller's last line. A terminal may deliver the end of that line apart."""
    text = bytearray()
    with open(reader, "rb", buffering=0) as file:
        def has_ended():
            text.extend(file.read(1 << 16))
            return text.endswith(LAST_LINES) or os.path.samestat(os.fstat(reader), os.stat("/dev/null"))

        wait_until(has_ended, "the end of the output", poll=0.001)
    return bytes(text)


def test_the_last_line_is_read_to_its_end():
    writer, reader = socket.socketpair(type=socket.SOCK_SEQPACKET)  # each read gets one piece
    with writer:
        for piece in b"after", b"\r", b"\n":
            writer.send(piece)
        equal(read_until_end(reader.detach()), b"after\r\n")


def describe_descriptor(fd):
    """What a restore might change for the caller."""
    return fcntl.fcntl(fd, fcntl.F_GETFL), os.isatty(fd) and (os.fstat(fd).st_uid, termios.tcgetattr(fd))


def write_to_outputs(machine, way, kinds, *options):
    """With one kind, both streams share it. Returns the status and the text of each."""
    writers, readers = zip(*(OUTPUTS[kind](machine.folder / f"{way}.{i}") for i, kind in enumerate(kinds)), strict=True)
    if os.isatty(writers[0]):  # each start has another terminal
        settings = termios.tcgetattr(writers[0])
        settings[6][termios.VERASE] = way[0].encode()
        termios.tcsetattr(writers[0], termios.TCSANOW, settings)
    before = [describe_descriptor(writer) for writer in writers]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        texts = [pool.submit(read_until_end, reader) for reader in readers]
        try:
            for writer in writers:
                os.write(writer, b"before\n")
            process = start_in_way(machine, way, server(), *options, stdout=writers[0], stderr=writers[-1])
            await_server(machine, process)
            workloads = running(machine)
            request("/", WRITE_AND_EXIT)
            status = process.wait(machine.timeout)
            equal([describe_descriptor(writer) for writer in writers], before, "the caller's descriptors")
        finally:
            for writer in writers:
                os.write(writer, b"after\n")
                os.close(writer)
    equal([bool(one["from"]) for one in workloads], {"plain": [], "cold": [False], "restored": [True]}[way],
          f"whether it is restored: {texts[-1].result()[:400]}")
    return status, [LINE.sub(b"", text.result()) for text in texts]


@pytest.mark.parametrize("streams", ["merged", "apart"])
@pytest.mark.parametrize("kind", OUTPUTS)
@pytest.mark.long(but=["file-merged", "pipe-apart", "terminal-merged"])
def test_the_output_is_that_of_the_program(machine, kind, streams):
    kinds = [kind] if streams == "merged" else [kind, "file" if kind == "null" else kind]
    status, texts = write_to_outputs(machine, "plain", kinds)
    equal((status, b"".join(texts).count(b"x" * 90)), (3, (200 if kind != "null" else 100 * (len(kinds) - 1))))
    for way in "cold", "restored":
        equal(write_to_outputs(machine, way, kinds), (status, texts), way)


@pytest.mark.parametrize(("saved", "restored"), [("file", "socket"), ("named pipe", "file"), ("pipe", "socket")])
@pytest.mark.long(but=["named pipe-file"])
def test_a_copy_takes_another_kind_of_output(machine, saved, restored):
    expected = write_to_outputs(machine, "cold", [saved], "--user", "nobody")
    equal(write_to_outputs(machine, "restored", [restored], "--user", "nobody"), expected)


@pytest.mark.long(but=["a terminal"])
@pytest.mark.parametrize("kinds", [["terminal"], ["file", "file"]], ids=["a terminal", "two files"])
def test_output_that_a_copy_would_get_wrong_has_its_own_snapshot(machine, kinds):
    serve_in_way(machine, "cold", server()).terminate()
    wait_until(lambda: not running(machine), "the end of the first start")
    result = write_to_outputs(machine, "plain", kinds)
    equal(write_to_outputs(machine, "cold", kinds), result)


def test_each_signal_reaches_its_handler(machine):
    command = server(f"for number in {[*map(int, PASSED)]}: signal.signal(number, report)")
    for way in WAYS:
        process = serve_in_way(machine, way, command)
        await_end_of_attempt(process)
        for number in PASSED:
            process.send_signal(number)
            await_log(machine, f"got {number:d}\n")
        request("/", "sys.exit(4)")
        equal(finish(machine, process), (4, "".join(f"got {number:d}\n" for number in PASSED)), way)


@pytest.mark.parametrize("number", sorted({*PASSED, signal.SIGKILL} - STOPS), ids=lambda number: f"signal {number:d}")
@pytest.mark.long(but=["signal 1"])
def test_a_signal_without_a_handler_has_its_usual_effect(machine, number):
    command, results = server("for one in signal.SIGINT, signal.SIGXFSZ: signal.signal(one, signal.SIG_DFL)"), []
    for way in WAYS:
        process = serve_in_way(machine, way, command)
        process.send_signal(number)
        if number in HARMLESS:
            request("/", "sys.exit(4)")
        results.append(finish(machine, process))
        wait_until(lambda: not running(machine), "the end of the workload")
    equal(results[1:], results[:1] * 2)


def test_ignored_signals_stay_ignored(machine):
    ignored = signal.SIGHUP, signal.SIGINT, signal.SIGUSR1
    for way in WAYS:
        process = serve_in_way(machine, way, server("signal.signal(signal.SIGUSR1, report)"), ignored=ignored)
        for number in ignored:
            process.send_signal(number)
        await_log(machine, "got")
        request("/", "sys.exit(4)")
        equal(finish(machine, process), (4, "got 10\n"), way)
    process = await_server(machine, start_in_way(machine, "restored", server("signal.signal(signal.SIGUSR1, report)")))
    await_log(machine, "snapshotctl: ")
    contains(read(machine.folder / "log"), "started cold", "the ignored signals")


def test_a_signal_to_the_group_passes_a_script(machine):
    start = "for one in 10, 12: signal.signal(one, report)\nsignal.signal(15, lambda *_: (report(15, 0), sys.exit(5)))"
    script = ["sh", "-c", 'trap : USR1 USR2 TERM; "$@"; echo "status $?"', "sh", *server(start)]
    for way in WAYS:
        process = serve_in_way(machine, way, script)
        process.send_signal(signal.SIGUSR1)
        os.killpg(process.pid, signal.SIGUSR2)
        await_log(machine, "got 12")
        os.killpg(process.pid, signal.SIGTERM)
        equal(finish(machine, process), (0, "got 12\ngot 15\nstatus 5\n"), way)


def test_a_closed_terminal_reaches_a_server_when_its_script_has_ended(machine):
    start = "signal.signal(1, lambda *_: (report(1, 0), os._exit(0)))"
    for way in WAYS:
        with terminal() as (close, lead):
            process = serve_in_way(machine, way, [*SCRIPT, *server(start)], lead=lead)
            close()
            await_log(machine, "script")
            request("/", "os.write(1, b'serves\\n')")
            await_log(machine, "serves")
            process.send_signal(signal.SIGUSR1)
            await_log(machine, "got")
            equal(finish(machine, process), (3, "script\nserves\ngot 1\n"), way)


def test_a_job_stops_and_continues(machine):
    for way in WAYS:
        process = serve_in_way(machine, way, server())
        pid = running(machine)[0]["pid"] if WAYS[way] else process.pid
        os.killpg(process.pid, signal.SIGTSTP)
        equal(os.WSTOPSIG(os.waitpid(process.pid, os.WUNTRACED)[1]), signal.SIGTSTP)
        wait_until(lambda pid=pid: ") T " in read(f"/proc/{pid}/stat"), "a stopped program")
        os.killpg(process.pid, signal.SIGCONT)
        request("/", "sys.exit(4)")
        equal(finish(machine, process), (4, ""), way)


def test_the_status_survives_a_reload_and_a_stuck_worker(machine):
    start = """
signal.signal(signal.SIGHUP, report)
if os.fork() == 0:
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    time.sleep(600)
"""
    process = serve_in_way(machine, "cold", server(start))
    process.send_signal(signal.SIGHUP)
    await_log(machine, "got 1")
    request("/", "os._exit(0)")
    equal(finish(machine, process), (0, "got 1\n"))


def test_a_signal_during_the_start_is_passed_and_not_saved(machine):
    command = server("""
signal.signal(signal.SIGUSR1, report)
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGHUP])
print("loads", flush=True)
signal.sigwait([signal.SIGHUP])
""")
    for way, moment in ("cold", "capture-frozen"), ("restored", "restore-restored"):
        process = start_in_way(machine, way, command, variables={"STASIS_FAULT": f"{moment}:stop"})
        if way == "cold":
            await_log(machine, "loads")
            process.send_signal(signal.SIGHUP)
        attempt = await_stop(process, moment)
        process.send_signal(signal.SIGUSR1)
        wait_until(lambda pid=process.pid: "ShdPnd:\t0000000000000000" in read(f"/proc/{pid}/status"), "its receipt")
        if way == "cold":
            contains(read(f"/proc/{running(machine)[0]['pid']}/status"), "ShdPnd:\t0000000000000000")
        os.kill(attempt, signal.SIGCONT)
        await_log(machine, "got 10")
        await_log(machine, WAYS[way])
        request("/", "sys.exit(4)")
        equal(finish(machine, process), (4, "loads\n" * (way == "cold") + "got 10\n"), way)


def test_a_reader_that_takes_nothing_does_not_delay_the_end(machine):
    for way in WAYS:
        reader, writer = os.pipe()
        os.write(writer, bytes(fcntl.fcntl(writer, fcntl.F_GETPIPE_SZ)))
        process = await_server(machine, start_in_way(machine, way, server(), stdout=writer, stderr=writer))
        request("/", "os.write(1, b'x')")
        process.terminate()
        equal(process.wait(machine.timeout), -signal.SIGTERM, way)
        os.close(reader)
        os.close(writer)
