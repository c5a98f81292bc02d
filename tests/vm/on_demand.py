# SPDX-License-Identifier: Apache-2.0
"""The servers of docs/guides/on-demand.md on the ordinary server, and their clients."""
import contextlib
import http.client
import json

from on_server import TIMEOUT, await_success, follow

from harness import contains, equal

GUIDE = "guides/on-demand.md"
ENGINE, EMBEDDER = 8000, 8001
QUESTION = {"prompt": "The capital of France is", "max_tokens": 4, "temperature": 0}
# It answers with a number of its cold start, and closes an unused connection as vLLM does. A stream lasts until
# /srv/last-token exists.
EMBEDDER_PROGRAM = """#!/usr/bin/python3 -IS
import os, socket, sys, threading, time

def serve(connection):
    with connection, connection.makefile("rb") as lines:
        while first := lines.readline():
            while lines.readline().strip():
                pass
            connection.sendall(b"HTTP/1.1 200 OK\\r\\nContent-Length: 17\\r\\n\\r\\n" + born)
            while b"/stream" in first and not os.path.exists("/srv/last-token"):
                time.sleep(0.2)
            connection.sendall(b"\\n")
            connection.settimeout(2)

born = os.urandom(8).hex().encode()
threading.excepthook = lambda _: None
listener = socket.create_server(("127.0.0.1", int(sys.argv[-1])))
while True:
    threading.Thread(target=serve, args=[listener.accept()[0]], daemon=True).start()
"""
# A server fails to start while another one has not ended.
ONE_GPU = "[Service]\nExecStartPre=mkdir /run/gpu\nExecStopPost=rmdir /run/gpu\n"

# Prints TCP_NODELAY of each connection of a process, by pidfd_getfd(2).
NO_DELAY = """import ctypes, os, socket, stat, sys
for fd in os.listdir(f"/proc/{sys.argv[1]}/fd"):
    copy = ctypes.CDLL(None).syscall(438, os.pidfd_open(int(sys.argv[1])), int(fd), 0)
    if copy >= 0 and stat.S_ISSOCK(os.fstat(copy).st_mode) and (one := socket.socket(fileno=copy)).proto == 6:
        print(one.getsockopt(6, socket.TCP_NODELAY))
"""


@contextlib.contextmanager
def engine_on_demand(server):
    """The first steps of the guide, with a short idle time."""
    try:
        follow(server, GUIDE, "1. Name the server")
        set_idle_time(server, ENGINE, 1)
        server.write("/etc/systemd/system/stasis-server@.service.d/gpu.conf", ONE_GPU)
        follow(server, GUIDE, "2. Open the port")
        yield
    finally:
        print(server.run("journalctl --unit 'stasis-[psi]*' --lines 60 --output short-monotonic", check=False).stdout)
        follow(server, GUIDE, "Undo it")
        server.run("systemctl stop 'stasis-port@*'; systemctl stop 'stasis-idle@*'; systemctl reset-failed\n"
                   "rm -rf /etc/stasis/800[01].conf /etc/systemd/system/stasis-server@.service.d")


def set_idle_time(server, port, seconds):
    server.run(f"sed -i 's/^IDLE_SECONDS=.*/IDLE_SECONDS={seconds}/' /etc/stasis/{port}.conf")


def add_embedder(server):
    """Only the other server's turn can stop one from now on."""
    server.write("/opt/embedder/serve", EMBEDDER_PROGRAM)
    server.run("chmod 755 /opt/embedder/serve")
    follow(server, GUIDE, "Let two models take turns")
    for port in (ENGINE, EMBEDDER):
        set_idle_time(server, port, 100000)


def await_stop(server, port):
    await_success(server, f"systemctl show -P ActiveState stasis-server@{port} | grep -x inactive", "an idle server")


def await_line(command):
    """Adapts a command of the guide: snapshotctl prints its line after the server has begun to answer."""
    wait = f"until systemctl show -P StatusText stasis-server@{ENGINE} | grep -q .; do sleep 1; done; journalctl --sync"
    return f"{wait}; {command}" if command.startswith("journalctl") else command


def check_proxy(server, port):
    """It has one client. It has no rights and none of the server's variables, and delays no part of a request."""
    pid = server.run(f"systemctl show -P MainPID stasis-port@{port}").stdout.strip()
    status = server.run(f"cat /proc/{pid}/status /proc/{pid}/environ").stdout
    contains(status, "CapPrm:\t0000000000000000", "CapBnd:\t0000000000000000", "NoNewPrivs:\t1", "Seccomp:\t2")
    equal([text for text in ("Uid:\t0", "Uid:\t65534", "Gid:\t0", "RUN=") if text in status], [])
    equal(server.run(f"python3 -IS - {pid}", input=NO_DELAY).stdout.split(), ["1"] * 3, "TCP_NODELAY of its sockets")


def lines_of(server, port):
    """Those of snapshotctl since the boot."""
    return server.run(f"journalctl --sync; journalctl --boot --unit stasis-server@{port} --output cat "
                      "--grep ^snapshotctl:").stdout.splitlines()


def send(server, port, path="/"):
    """Returns the connection, which stays open."""
    connection = http.client.HTTPConnection(server.address, port, timeout=TIMEOUT)
    if port == ENGINE:
        connection.request("POST", "/v1/completions", json.dumps(QUESTION))
    else:
        connection.request("GET", path)
    return connection


def answer_of(connection):
    answer = connection.getresponse()
    text = answer.read().decode()
    equal(answer.status, 200, text)
    return json.loads(text)["choices"][0]["text"] if connection.port == ENGINE else text


def ask_each(server, ports):
    """Returns the different answers. As in a client's pool, no connection is closed, and no request is repeated."""
    with contextlib.ExitStack() as pool:
        return {(port, answer_of(pool.enter_context(contextlib.closing(send(server, port))))) for port in ports}
