# SPDX-License-Identifier: Apache-2.0
"""`snapshotctl run --auto` and copies that would be worse than a cold start (docs/reference/flag.md)."""
import contextlib
import json
import socket

import pytest
from auto_start import PORT, Start, expect_restored, expect_saved, expect_unsaved, request, running, vllm

from harness import check, contains, equal, read, run, wait_until

pytestmark = pytest.mark.usefixtures("own_network")

# It connects once, to the address in its first argument. /end/N ends it with that status, and SIGTERM with 1.
SERVER = f"""
import ast, os, select, signal, socket, sys
signal.signal(signal.SIGTERM, lambda *_: os._exit(1))
listener = socket.create_server(("127.0.0.1", {PORT}))
address = ast.literal_eval(sys.argv[1])
service = socket.socket(socket.AF_UNIX if isinstance(address, str) else socket.AF_INET)
service.connect(address)
inner = socket.create_server(("127.0.0.1", 0))
own = socket.create_connection(inner.getsockname()), inner.accept(), socket.socketpair()
while True:
    while not select.select([listener], [], [], 0.1)[0]:
        pass  # a handler would not run if its signal came just before a call that blocks
    with listener.accept()[0] as client:
        path = client.recv(4096).split()[1].decode()
        print(path, flush=True)
        client.sendall(b"HTTP/1.0 200 OK\\r\\nContent-Length: 0\\r\\n\\r\\n")
    if path.startswith("/end/"):
        os._exit(int(path[5:]))
"""
PROFILE = {"port": PORT, "ready": [{"http": {"path": "/health"}}],
           "pause": [{"prepare": [{"http": {"path": "/pause"}}], "wake": [{"http": {"path": "/wake"}}]}]}
PUBLIC = "192.0.2.1"


@contextlib.contextmanager
def service_at(address):
    with socket.create_server(address, family=socket.AF_UNIX if isinstance(address, str) else socket.AF_INET) as one:
        yield one


def server(machine, address, **members):
    """Returns the command and the options."""
    (machine.folder / "profile.json").write_text(json.dumps({**PROFILE, **members}))
    return ["/usr/bin/python3", "-ISc", SERVER, repr(address)], "--profile", machine.folder / "profile.json"


def serve(machine, *words, end=None, **more):
    """Returns the line. The server is stopped, or ends with the status `end`."""
    start = Start(machine, *words, **more)
    line = start.line()
    start.wait_for(lambda: request("/health" if end is None else f"/end/{end}"), "an answer")
    equal(start.stop() if end is None else start.process.wait(machine.timeout), 1 if end is None else end, line)
    return line


@pytest.mark.long(but=["tcp"])
@pytest.mark.parametrize("kind", ["tcp", "not accepted", "unix"])
def test_a_program_with_a_connection_is_not_saved(machine, kind):
    address = str(machine.folder / "database") if kind == "unix" else ("127.0.0.1", PORT + 1)
    with service_at(address) as service:
        for _ in range(3 if kind == "tcp" else 1):  # it causes no back-off
            start = Start(machine, *server(machine, address, ready=[*PROFILE["ready"], {"file": {
                "path": str(machine.folder / "accepted")}}]))
            with contextlib.nullcontext() if kind == "not accepted" else service.accept()[0]:
                (machine.folder / "accepted").touch()
                contains(start.line(), "Not saved: python3 ", "[auto-connected]",
                         *([address] if kind == "unix" else [f"127.0.0.1:{PORT + 1}", "`reconnects: true`"]))
                equal(request("/health")[0], 200)
                start.stop()
            (machine.folder / "accepted").unlink()
            check("/pause" not in read(start.output), f"expected no pause, seen {read(start.output)}")


def test_only_a_connection_to_the_hub_does_no_harm(machine):
    run("ip", "address", "add", f"{PUBLIC}/32", "dev", "lo")
    unset = ["env", "-u", "HF_ENDPOINT", "-u", "https_proxy", "-u", "HTTPS_PROXY"]
    for address, named, outcome in (((PUBLIC, 443), [], ", and saved "), (("127.0.0.1", 443), [], "[auto-connected]"),
                                    (("127.0.0.1", 8443), ["HF_ENDPOINT=https://mirror:8443"], ", and saved ")):
        with service_at(address):
            contains(serve(machine, *server(machine, address), before=unset + named), outcome)


@pytest.mark.long(but=["as the command"])
@pytest.mark.parametrize("in_script", [False, True], ids=["as the command", "in a script"])
def test_a_worker_of_dynamo_is_not_saved_even_if_it_reconnects(machine, in_script):
    (machine.folder / "dynamo").mkdir()
    (machine.folder / "dynamo/vllm.py").write_text(SERVER.replace("print(path,", "print(*os.environ,"))
    (machine.folder / "start.sh").write_text('exec /usr/bin/python3 -BSm dynamo.vllm "$1"')
    (machine.folder / "profile.json").write_text('{"reconnects": true}')
    address = ("127.0.0.1", PORT + 1)
    command = ["sh", "start.sh"] if in_script else ["/usr/bin/python3", "-BSm", "dynamo.vllm"]
    with service_at(address):
        start = Start(machine, [*command, repr(address)], "--ready", PORT, "--profile", machine.folder / "profile.json")
        contains(start.line(), "started cold ", "save it with a DynamoCheckpoint instead [engine-unsupported]")
        equal(start.wait_for(lambda: request("/health"), "an answer")[0], 200)
        start.stop()
    equal([name in read(start.output).split() for name in ("PATH", "NCCL_IB_DISABLE")], [True, False],
          "whether it has our variables, and those of the profile")


def test_an_engine_reconnects(machine):
    command = ["bash", "-c", f'exec 7<>/dev/tcp/127.0.0.1/{PORT + 1} && exec "$@"', "bash", *vllm()]
    (machine.folder / "profile.json").write_text('{"extends": "vllm", "reconnects": false}')
    with service_at(("127.0.0.1", PORT + 1)):
        expect_saved(machine, command, "--engine", "vllm")
        expect_restored(machine, command, "--engine", "vllm")
        expect_unsaved(machine, command, "--profile", machine.folder / "profile.json", why="[auto-connected]")


def test_copies_that_keep_ending_are_given_up(machine):
    def end_pause():
        history, = machine.folder.glob("store/.auto/*.json")
        history.write_text(json.dumps({**json.loads(history.read_text()), "retry": 1}))

    address = "127.0.0.1", PORT + 1
    words = server(machine, address, reconnects=True)
    with service_at(address):
        contains(serve(machine, *words), ", and saved ")
        for end in (1, 1, None, 1, 0, 3):
            contains(serve(machine, *words, end=end), "restored ")
        for _ in range(2):
            contains(serve(machine, *words), "started cold ", "with status 3 [auto-copies-ended]", "[auto-backoff]")
        end_pause()
        contains(serve(machine, *words), ", and saved ", "@2 ")
        contains(serve(machine, *words), "restored ")
        contains(serve(machine, *words, end=1), "restored ")
        contains(serve(machine, *words), "4 restored programs", "[auto-backoff]")


@pytest.mark.long
def test_the_next_start_finds_how_a_detached_copy_has_ended(machine):
    address = "127.0.0.1", PORT + 1
    command, *options = server(machine, address, reconnects=True)
    with service_at(address):
        for way, crashes in [(", and saved ", False), *[("restored ", False)] * 3, *[("restored ", True)] * 3,
                             ("[auto-copies-ended]", False)]:
            contains(machine.call("run", "--auto", "--detach", "--name", "web", *options, "--", *command).stderr,
                     "snapshotctl: restored " if way == "restored " else way)
            if crashes:
                request("/end/1")
                wait_until(lambda: not running(machine), "the end of the copy")
            else:
                machine.must("stop", "web")


@pytest.mark.long
@pytest.mark.parametrize("first", ["server", "client"])
def test_our_requests_leave_the_port_free(machine, first):
    """Whoever closes first. Without SO_REUSEADDR, a connection in TIME-WAIT would keep the next start out."""
    port = PORT + 2 + (first == "client")
    code = f"""
import socket
listener = socket.socket()
listener.bind(("127.0.0.1", {port}))
listener.listen()
while True:
    with listener.accept()[0] as client:
        client.recv(4096)
        client.sendall(b"HTTP/1.1 200 OK\\r\\nContent-Length: 0\\r\\n\\r\\n")
        while {first == "client"} and client.recv(4096):
            pass
"""
    _, *options = server(machine, None, port=port)
    for edit, way in [("", ", and saved "), ("", "restored auto-"), ("# edited", ", and saved ")]:
        start = Start(machine, ["/usr/bin/python3", "-ISc", code + edit], *options)
        contains(start.line(), way)
        start.stop()


def test_after_three_edits_a_start_is_saved_once_its_files_repeat(machine):
    command = ["sh", "-c", 'read line <settings; exec "$@"', "sh", *vllm()]
    for number in range(3):
        (machine.folder / "settings").write_text("#" * number + "\n")
        expect_saved(machine, command, "--engine", "vllm", why="[file-changed]" if number else "[snapshot-missing]")
    (machine.folder / "settings").write_text("the last edit\n")
    contains(expect_unsaved(machine, command, "--engine", "vllm", why="settings has changed"),
             "The last 3 snapshots were never restored", f"unless you remove {machine.folder}/store/.auto ")
    expect_saved(machine, command, "--engine", "vllm", why="[file-changed]")
