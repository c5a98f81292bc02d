# SPDX-License-Identifier: Apache-2.0
"""A workload for hook-actions.py. Its first argument is a JSON object:

  listen    pairs of host and port, or names of unix sockets; default: 127.0.0.1, port 8000
  options   socket options, as triples for setsockopt
  tls       a file with a key and its certificate
  backlog   accepts nothing until so many connections wait
  root      becomes its root directory
  forbid    a system call that a seccomp filter refuses
"""
import contextlib
import ctypes
import encodings.idna  # noqa: F401  (not available after chroot)
import errno
import json
import os
import select
import socket
import struct
import sys
import threading
import time

SETTINGS = json.loads(sys.argv[1])
counts = {}


def forbid(call):
    library = ctypes.CDLL("libseccomp.so.2")
    library.seccomp_init.restype = ctypes.c_void_p
    rules = ctypes.c_void_p(library.seccomp_init(0x7fff0000))  # SCMP_ACT_ALLOW
    number = library.seccomp_syscall_resolve_name(call.encode())
    assert library.seccomp_rule_add(rules, 0x50000 | errno.EDOM, number, 0) == 0  # SCMP_ACT_ERRNO
    assert library.seccomp_load(rules) == 0


def listen(address):
    unix = isinstance(address, str)
    listener = socket.socket(socket.AF_UNIX if unix else socket.AF_INET6 if ":" in address[0] else socket.AF_INET)
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    for option in SETTINGS.get("options", ()):
        listener.setsockopt(*option)
    listener.bind(address.replace("@", "\0") if unix else tuple(address))
    listener.listen(100)
    return listener


def answer(connection):
    """The path is a list such as /503,200: a status for each request, of which the last one stays."""
    with connection.makefile("rb") as stream:
        method, path, _ = stream.readline().decode().split()
        headers = dict(line.decode().strip().split(": ", 1) for line in iter(stream.readline, b"\r\n"))
        body = stream.read(int(headers.get("Content-Length", 0))).decode()
    count = counts[path] = counts.get(path, 0) + 1
    steps = path[1:].partition("?")[0].split(",")
    step = steps[min(count, len(steps)) - 1]
    if step == "exit":
        os._exit(0)
    if step == "hang":
        return
    if step == "garbage":
        connection.sendall(b"SSH-2.0\r\n\r\n")
        return
    text = json.dumps({"method": method, "headers": headers, "body": body, "count": count,
                       "reversed": headers.get("Authorization", "")[::-1],
                       "padding": "x" * (1 << 20 if step == "large" else 0)}).replace("/", "\\/")
    connection.sendall(f"HTTP/1.1 {step if step.isdigit() else 200} X\r\nLocation: /200\r\n"
                       f"Content-Length: {len(text)}\r\n\r\n{text}".encode())
    if step == "linger":
        connection.shutdown(socket.SHUT_WR)
        with contextlib.suppress(ConnectionResetError):
            connection.recv(1)
        time.sleep(0.2)


def serve(connection):
    try:
        if TLS:
            connection = TLS.wrap_socket(connection, server_side=True)
        answer(connection)
        while connection.recv(1):
            pass
    except (OSError, ValueError):
        pass
    connection.close()


def waiting(listener):
    """For a listener, tcpi_unacked is the length of its queue."""
    return struct.unpack_from("I", listener.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 32), 24)[0]


TLS = None
if "tls" in SETTINGS:
    import ssl
    TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    TLS.load_cert_chain(SETTINGS["tls"])
if "forbid" in SETTINGS:
    forbid(SETTINGS["forbid"])
if "root" in SETTINGS:
    os.chroot(SETTINGS["root"])
    os.chdir("/")
listeners = [listen(address) for address in SETTINGS.get("listen", [["127.0.0.1", 8000]])]
print("ready", flush=True)
while "backlog" in SETTINGS and waiting(listeners[0]) < SETTINGS["backlog"]:
    time.sleep(0.01)
while True:
    for ready in select.select(listeners, [], [])[0]:
        threading.Thread(target=serve, args=(ready.accept()[0],)).start()
