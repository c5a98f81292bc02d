# SPDX-License-Identifier: Apache-2.0
"""The workload of busy.py: threads that create and close kernel objects without a pause. It could be saved
at every moment. The first argument names the objects, the second is a directory."""
import ctypes
import itertools
import mmap
import os
import select
import signal
import socket
import sys
import tempfile
import threading
import time

libc = ctypes.CDLL(None)
directory = sys.argv[2]
epoll = select.epoll()


def pause():
    time.sleep(0.0002)


def watched_sockets():
    left, right = socket.socketpair()
    with left, right:
        epoll.register(left)
        pause()


def watched_events():
    event = os.eventfd(0)
    epoll.register(event)
    pause()
    os.close(event)


def pipes():
    for end in os.pipe():
        pause()
        os.close(end)


def unix_connections():
    path = f"{directory}/{threading.get_ident()}.socket"
    with socket.socket(socket.AF_UNIX) as server, socket.socket(socket.AF_UNIX) as client:
        server.bind(path)
        server.listen()
        client.connect(path)
        with server.accept()[0]:
            pause()
    os.unlink(path)


def datagrams():
    with socket.socket(type=socket.SOCK_DGRAM) as each:
        each.bind(("127.0.0.1", 0))
        pause()


def temporary_files():
    with tempfile.NamedTemporaryFile(dir=directory) as named, tempfile.TemporaryFile(dir=directory):
        os.truncate(named.fileno(), 8192)
        with mmap.mmap(named.fileno(), 8192):
            pause()


def directories():
    with tempfile.TemporaryDirectory(dir=directory) as path:
        opened = os.open(path, os.O_RDONLY)
        pause()
        os.close(opened)


def shared_memory():
    memory = os.memfd_create("busy")
    os.truncate(memory, 2 << 20)
    with mmap.mmap(memory, 2 << 20), mmap.mmap(-1, 2 << 20):
        pause()
    os.close(memory)


def terminals():
    ends = os.openpty()
    pause()
    for end in reversed(ends):
        os.close(end)


def threads():
    thread = threading.Thread(target=pause)
    thread.start()
    thread.join()


def ending_threads():
    """A child ends its threads at once if its time has passed during a checkpoint."""
    child = os.fork()
    if child == 0:
        for _ in range(16):
            libc.pthread_create(ctypes.byref(ctypes.c_ulong()), None, libc.pause, None)
        libc.usleep(20000)
        os._exit(0)
    assert os.waitpid(child, 0)[1] == 0


def removed_directory():
    """The name of the directory is used again right after a restore."""
    path = f"{directory}/{threading.get_ident()}"
    os.mkdir(path)
    with open(path + "/file", "wb"):
        os.unlink(path + "/file")
        os.rmdir(path)
        time.sleep(0.05)
    os.mkdir(path)
    time.sleep(0.02)
    os.rmdir(path)


def watches():
    inotify = libc.inotify_init1(os.O_CLOEXEC)
    libc.inotify_add_watch(inotify, directory.encode(), 0x400)  # IN_DELETE_SELF
    pause()
    os.close(inotify)


def repeat(work):
    while True:
        work()


signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
workers = [threading.Thread(target=repeat, args=[globals()[name]], daemon=True)
           for name in sys.argv[1].split(",") for _ in range(2)]
for worker in workers:
    worker.start()
print("ready", flush=True)
for number in itertools.count(1):
    signal.sigwait([signal.SIGUSR1])
    print(f"ok {number}" if all(each.is_alive() for each in workers) else "a thread has failed", flush=True)
