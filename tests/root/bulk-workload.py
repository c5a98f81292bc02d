# SPDX-License-Identifier: Apache-2.0
"""The workload of bulk.py: memory of the kind in its first argument, a third of it random."""
import ctypes
import itertools
import mmap
import os
import signal
import sys
import zlib

MIB = 1 << 20
SIZE = 48 * MIB
GUARD_INSTALL = 102  # madvise(2), Linux 6.13
kind = sys.argv[1]

if kind in ("private", "shared", "guarded", "locked"):
    memory = mmap.mmap(-1, SIZE, mmap.MAP_SHARED if kind == "shared" else mmap.MAP_PRIVATE)
else:
    file = os.memfd_create("bulk")
    os.ftruncate(file, SIZE)
    memory = mmap.mmap(file, SIZE)
    again = mmap.mmap(file, SIZE, mmap.MAP_PRIVATE if kind == "mapped_privately" else mmap.MAP_SHARED,
                      mmap.PROT_READ | (mmap.PROT_EXEC if kind == "executable" else mmap.PROT_WRITE))
for at in range(0, SIZE, MIB):
    memory.write(os.urandom(MIB) if at < SIZE // 3 else os.urandom(256) * (MIB // 256))
view = memoryview(memory)
guard = slice(MIB, MIB + (mmap.PAGESIZE if kind == "guarded" else 0))
address = ctypes.addressof(ctypes.c_char.from_buffer(memory))
libc = ctypes.CDLL(None)
if (kind == "guarded" and libc.madvise(ctypes.c_void_p(address + MIB), mmap.PAGESIZE, GUARD_INSTALL) or
        kind == "locked" and libc.mlock(ctypes.c_void_p(address), 4 * MIB)):
    print("skip: this machine has no such memory", flush=True)
    kind, guard = "private", slice(0, 0)


def observe():
    """The contents, whether the kernel can read the guard page, and how much memory is locked."""
    with open("/proc/self/status", encoding="ascii") as status, open(os.memfd_create("a"), "wb") as file:
        return (zlib.crc32(view[:guard.start]), zlib.crc32(view[guard.stop:]),
                libc.write(file.fileno(), ctypes.c_void_p(address + MIB), 1),
                [line for line in status if line.startswith("VmLck")])


before = observe()
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
print("ready", flush=True)
for number in itertools.count(1):
    signal.sigwait([signal.SIGUSR1])
    print(f"ok {number}" if observe() == before else "other contents", flush=True)
