# SPDX-License-Identifier: Apache-2.0
"""Sockets: their peers, backlogs and unread data."""
import os
import select
import socket
import struct

from preflight_tools import Unavailable, case, split


def unix_pair(kind):
    a, b = socket.socketpair(socket.AF_UNIX, kind)
    pid = split(a.close, b.close)
    globals()["kept"] = b
    return pid


@case("unix-peer-outside", dump="fails", text="open in process")
def unix_stream_outside():
    return unix_pair(socket.SOCK_STREAM)


@case("unix-peer-outside", dump="fails")
def unix_packets_outside():
    return unix_pair(socket.SOCK_SEQPACKET)


@case("unix-peer-outside", dump="fails")
def unix_datagrams_outside():
    return unix_pair(socket.SOCK_DGRAM)


@case("unix-datagram-outside", level="warn", dump="works", restore="works")
def unix_log_outside():
    server = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    server.bind(os.path.abspath("log"))
    globals()["kept"] = server

    def inside():
        server.close()
        client = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        client.connect(os.path.abspath("log"))
        globals()["kept"] = client

    return split(lambda: None, inside)


@case("unix-socket-relative", dump="fails", text="a.tmp")
def unix_relative_renamed():
    server = socket.socket(socket.AF_UNIX)
    server.bind("a.tmp")
    server.listen()
    os.rename("a.tmp", "a")
    return server


@case("unix-backlog-closed", dump="fails")
def unix_backlog_closed():
    server = socket.socket(socket.AF_UNIX)
    server.bind("s")
    server.listen()
    client = socket.socket(socket.AF_UNIX)
    client.connect("s")
    client.close()
    return server


@case("unix-backlog-data", dump="fails")
def unix_backlog_data():
    server = socket.socket(socket.AF_UNIX)
    server.bind("s")
    server.listen()
    client = socket.socket(socket.AF_UNIX)
    client.connect("s")
    client.send(b"x")
    return server, client


@case("unix-credentials", dump="fails")
def unix_credentials():
    a, b = socket.socketpair(socket.AF_UNIX, socket.SOCK_DGRAM)
    b.setsockopt(socket.SOL_SOCKET, 16, 1)
    a.send(b"x")
    return a, b


@case("netlink-data", level="warn", dump="fails")
def netlink_data():
    s = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, 0)
    s.bind((0, 0))
    s.send(struct.pack("IHHII", 20, 18, 0x301, 1, 0) + bytes(4))
    select.select([s], [], [])
    return s


@case("socket-family", dump="fails", text="VSOCK")
def vsock():
    try:
        return socket.socket(socket.AF_VSOCK, socket.SOCK_STREAM)
    except OSError as error:
        raise Unavailable(str(error)) from error


def mptcp_socket():
    try:
        return socket.socket(socket.AF_INET, socket.SOCK_STREAM, 262)
    except OSError as error:
        raise Unavailable(str(error)) from error


@case("mptcp-listener", level="note", dump="fails", text="127.0.0.1")
def mptcp_listener():
    s = mptcp_socket()
    s.bind(("127.0.0.1", 0))
    s.listen()
    return s


@case("socket-family", dump="fails", text="MPTCP")
def mptcp_connection():
    server, client = mptcp_socket(), mptcp_socket()
    server.bind(("127.0.0.1", 0))
    server.listen()
    client.connect(server.getsockname())
    accepted, _ = server.accept()
    return server, client, accepted


def tcp_pair():
    server = socket.socket()
    server.bind(("127.0.0.1", 0))
    server.listen()
    client = socket.create_connection(server.getsockname())
    return server, client, server.accept()


def tcp_outside():
    server = socket.socket()
    server.bind(("127.0.0.1", 0))
    server.listen()
    address = server.getsockname()

    def inside():
        server.close()
        globals()["kept"] = socket.create_connection(address)

    pid = split(lambda: None, inside)
    globals()["kept"] = server, server.accept()
    return pid


@case(dump="works")
def tcp_inside():
    return tcp_pair()


@case("tcp-connection", dump="fails", options=["tcp-refuse"])
def tcp_inside_refused():
    return tcp_pair()


@case("tcp-outside", level="warn", dump="works")
def tcp_outside_kept():
    return tcp_outside()


@case("tcp-outside", level="warn", dump="works")
def tcp_outside_half_closed():
    """The other process still reads."""
    pid = tcp_outside()
    globals()["kept"][1][0].shutdown(socket.SHUT_WR)
    return pid


@case("tcp-outside", level="note", dump="works", options=["tcp-close"])
def tcp_outside_closed():
    return tcp_outside()


@case("tcp-outside", dump="fails", options=["tcp-refuse"])
def tcp_outside_refused():
    return tcp_outside()


@case("tcp-backlog", dump="fails")
def tcp_backlog():
    server = socket.socket()
    server.bind(("127.0.0.1", 0))
    server.listen()
    return server, socket.create_connection(server.getsockname())


@case("tcp-backlog", level="warn", dump="works", options=["skip-in-flight"], criu=["--skip-in-flight"])
def tcp_backlog_skipped():
    return tcp_backlog()
