# SPDX-License-Identifier: Apache-2.0
"""ring.py SIZE PEERS

A member of a ring: sends numbered blocks to the next one as fast as that takes them, and checks
those from the previous one. The file PEERS/RANK has the address of each. Prints "ready" when it
is connected, and "ok N" for SIGUSR1 when it has received more than the kernels can have queued."""
import hashlib
import itertools
import os
import pathlib
import signal
import socket
import sys
import threading
import time

BLOCK, BUFFER = 1 << 16, 1 << 17
size, peers = int(sys.argv[1]), pathlib.Path(sys.argv[2])
rank = int(os.environ["JOB_COMPLETION_INDEX"])
received = 0


def block(number):
    return hashlib.sha256(str(number).encode()).digest() * (BLOCK // 32)


def send(connection):
    for number in itertools.count():
        connection.sendall(block(number))


def receive(stream):
    global received
    while stream.read(BLOCK) == block(received):
        received += 1
        time.sleep(0.01)
    print(f"block {received} is wrong", flush=True)


signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
listener = socket.create_server(("", 7000))
listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, BUFFER)
print("listens", flush=True)
following = peers / str((rank + 1) % size)
while not following.exists() or not following.read_text():
    time.sleep(0.05)
outgoing = socket.create_connection((following.read_text().strip(), 7000))
outgoing.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, BUFFER)
threading.Thread(target=send, args=[outgoing], daemon=True).start()
threading.Thread(target=receive, args=[listener.accept()[0].makefile("rb")], daemon=True).start()
pathlib.Path("/tmp/ready").touch()
print("ready", flush=True)
for answer in itertools.count(1):
    signal.sigwait([signal.SIGUSR1])
    wanted = received + 10 * BUFFER // BLOCK
    while received < wanted:
        time.sleep(0.01)
    print(f"ok {answer}", flush=True)
