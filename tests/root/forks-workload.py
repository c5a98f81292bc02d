# SPDX-License-Identifier: Apache-2.0
"""The workloads of forks.py: processes that share a mapping since a fork, in the way that the first
argument names. After SIGUSR1, each process compares its bytes and the flags of its mappings."""
import ctypes
import itertools
import mmap
import os
import signal
import sys
import zlib

MIB, PAGE = 1 << 20, mmap.PAGESIZE
SIZE, ADDRESS = 32 * MIB, 0x200000003000  # as in forks.py
FIXED, NORESERVE = 0x10, 0x4000
libc = ctypes.CDLL(None)
libc.mmap.restype = ctypes.c_void_p
libc.mmap.argtypes = [ctypes.c_void_p, ctypes.c_size_t, *[ctypes.c_int] * 3, ctypes.c_long]
memory = memoryview((ctypes.c_ubyte * SIZE).from_address(ADDRESS)).cast("B")
children = []  # the pipes to each


def call(function, start, size, *arguments):
    assert function(ctypes.c_void_p(ADDRESS + start), ctypes.c_size_t(size), *arguments) == 0


def fill(start=0, size=SIZE):
    for at in range(start, start + size, PAGE):
        memory[at:at + PAGE] = os.urandom(PAGE)


def allocate(flags=0, size=SIZE):
    assert libc.mmap(ADDRESS, size, mmap.PROT_READ | mmap.PROT_WRITE,
                     mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS | FIXED | flags, -1, 0) == ADDRESS
    fill()


def observe():
    """Ranges, permissions, flags and contents of the mappings, and the same of all descendants."""
    seen, start, end = [], 0, 0
    with open("/proc/self/smaps", encoding="ascii") as smaps:
        for words in map(str.split, smaps):
            if not words[0].endswith(":"):
                start, end = (int(word, 16) - ADDRESS for word in words[0].split("-"))
            elif words[0] == "VmFlags:" and 0 <= start < SIZE:
                flags = sorted({"rd", "wr", "ex", "nr", "lo", "dc", "nh", "mg"}.intersection(words))
                seen.append((start, min(end, SIZE), flags,
                             "rd" in flags and zlib.crc32(memory[start:end])))
    for ask, answer in children:
        os.write(ask, b"?")
        seen.append(os.read(answer, 4096))
    return b"%d" % zlib.crc32(repr(seen).encode())


def fork(work=lambda: None, count=3):
    for _ in range(count):
        (question, ask), (answer, reply) = os.pipe(), os.pipe()
        if os.fork() == 0:
            children.clear()
            work()
            while os.read(question, 1):
                os.write(reply, observe())
            os._exit(0)
        children.append((ask, answer))


def unchanged():
    allocate()
    fork()


def changed():
    """Each child has a long run and short runs of its own, zeros that it wrote, and holes."""
    def change():
        fill(MIB, MIB)
        for at in range(2 * MIB, 3 * MIB, 3 * PAGE):
            fill(at, PAGE)
        memory[3 * MIB:4 * MIB] = bytes(MIB)
        for start, size in (0, PAGE), (5 * MIB, MIB), (SIZE - PAGE, PAGE):
            call(libc.madvise, start, size, mmap.MADV_DONTNEED)

    allocate()
    fork(change)


def scattered():
    """The own pages of the child are in runs that are too short for anybody but CRIU."""
    def change():
        for at in range(0, SIZE, 8 * PAGE):
            fill(at + PAGE, 7 * PAGE)

    allocate()
    fork(change, count=1)


def parent_rewrote():
    unchanged()
    fill()


def parent_unmapped():
    unchanged()
    call(libc.munmap, 0, SIZE)


def read_only():
    """The own pages of the children can't be written from outside."""
    def change():
        fill(MIB, MIB)
        call(libc.mprotect, 0, SIZE, mmap.PROT_READ)

    allocate()
    fork(change)
    call(libc.mprotect, 0, SIZE, mmap.PROT_READ)


def split():
    """CRIU itself shares pages only between mappings of the same range."""
    allocate()
    fork(lambda: call(libc.mprotect, SIZE // 2, PAGE, 0))


def generations():
    """The children have new memory at the same address, which each shares with its own children."""
    def renew():
        allocate()
        fork(count=2)

    allocate()
    fork(renew, count=2)


def sessions():
    """The leader of the session of the second child has ended, so CRIU forks it from a helper."""
    def leave():
        os.setsid()
        if os.fork():
            os._exit(0)

    libc.prctl(36, 1)  # PR_SET_CHILD_SUBREAPER
    allocate()
    fork(os.setsid, count=1)
    fork(leave, count=1)
    os.wait()


def sparse():
    """CRIU alone can't restore a forked mapping of this size."""
    allocate(NORESERVE, size=8 << 40)
    fork(lambda: fill(0, PAGE))


def advised():
    unchanged()
    call(libc.madvise, 0, SIZE, mmap.MADV_DONTFORK)
    call(libc.madvise, 0, SIZE, mmap.MADV_NOHUGEPAGE)


def locked():
    """Locking read-only memory leaves it shared."""
    unchanged()
    call(libc.mprotect, 0, SIZE, mmap.PROT_READ)
    call(libc.mlock, 0, 2 * MIB)


def locked_in_child():
    """The mappings have the same range, so CRIU lets the child inherit that of its parent."""
    allocate()
    call(libc.mprotect, 2 * MIB, PAGE, 0)
    fork(lambda: call(libc.mlock, 0, 2 * MIB), count=1)


def merged():
    """No fork: the kernel may merge the equal pages of the second half."""
    allocate()
    memory[SIZE // 2:] = os.urandom(PAGE) * (SIZE // 2 // PAGE)
    call(libc.madvise, 0, SIZE, mmap.MADV_MERGEABLE)


def large_file():
    """A private mapping that only the parent has, and that is larger than any machine's memory."""
    unchanged()
    with open(sys.argv[2] + "/model", "w+b") as file:
        file.truncate(1 << 42)
        assert libc.mmap(ADDRESS * 2, 1 << 42, mmap.PROT_READ, mmap.MAP_PRIVATE | FIXED,
                         file.fileno(), 0) == ADDRESS * 2


signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
globals()[sys.argv[1]]()
before = observe()
print("ready", flush=True)
for number in itertools.count(1):
    signal.sigwait([signal.SIGUSR1])
    print(f"ok {number}" if observe() == before else "other contents", flush=True)
