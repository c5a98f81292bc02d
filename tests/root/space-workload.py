#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The workloads of space.py: space-workload.py KIND. Each has memory of a kind, and prints "ready"."""
import ctypes
import mmap
import os
import sys
import time

SIZE, STEP, CHILDREN = 48 << 20, 1 << 20, 3
libc = ctypes.CDLL(None)
libc.shmat.restype = ctypes.c_void_p
HELD = []


def private(data=None):
    memory = mmap.mmap(-1, SIZE, flags=mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS)
    fill(memory, data)
    return memory


def fill(memory, data=None):
    data = data or os.urandom(STEP)
    for start in range(0, SIZE, STEP):
        memory[start:start + STEP] = data


def fork(work=lambda: None):
    read, write = os.pipe()
    for _ in range(CHILDREN):
        if os.fork() == 0:
            work()
            os.write(write, b"x")
            time.sleep(1000000)
    os.close(write)
    for _ in range(CHILDREN):
        assert os.read(read, 1)


def alone():
    HELD.append(private())


def zeros():
    """Memory that was used and holds nothing."""
    alone()  # the estimate is from samples, and too coarse for the few megabytes of Python itself
    HELD.append(private(bytes(STEP)))


def forked():
    HELD.append(private())
    fork()


def forked_and_freed():
    """Only the children still have the pages."""
    memory = private()
    fork()
    memory.close()


def forked_and_rewritten():
    HELD.append(private())
    fork()
    fill(HELD[0])


def forked_read_only():
    HELD.append(private())
    address = ctypes.addressof(ctypes.c_char.from_buffer(HELD[0]))
    assert libc.mprotect(ctypes.c_void_p(address), ctypes.c_size_t(SIZE), mmap.PROT_READ) == 0
    fork()


def forked_and_split():
    """The mappings of the children have other ranges than that of the parent."""
    def split():
        middle = ctypes.addressof(ctypes.c_char.from_buffer(HELD[0], SIZE // 2))
        assert libc.mprotect(ctypes.c_void_p(middle), ctypes.c_size_t(mmap.PAGESIZE), 0) == 0

    HELD.append(private())
    fork(split)


def forked_in_pieces():
    """The children have changed every other page."""
    def change():
        for start in range(0, SIZE, 2 * mmap.PAGESIZE):
            HELD[0][start] = 1

    HELD.append(private())
    fork(change)


def shared():
    HELD.append(mmap.mmap(-1, SIZE))
    fill(HELD[0])
    fork()


def memfd():
    """Never mapped."""
    HELD.append(os.memfd_create("data"))
    for _ in range(0, SIZE, STEP):
        os.write(HELD[0], os.urandom(STEP))


def shared_file():
    """Closed again."""
    with open("/dev/shm/data", "wb") as file:
        for _ in range(0, SIZE, STEP):
            file.write(os.urandom(STEP))


def system_v():
    """Used by no process."""
    segment = libc.shmget(0, ctypes.c_size_t(SIZE), 0o1600)
    address = libc.shmat(segment, None, 0)
    ctypes.memset(ctypes.c_void_p(address), 1, SIZE)
    assert libc.shmdt(ctypes.c_void_p(address)) == 0


globals()[sys.argv[1]]()
print("ready", flush=True)
time.sleep(1000000)
