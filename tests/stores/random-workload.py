# SPDX-License-Identifier: Apache-2.0
"""usage: random-workload.py MEGABYTES [FILE [WORD...]]

Has that much random memory, or of the file. Prints "ready", and answers each SIGUSR1 with "ok N" if the memory is
unchanged.
"""
import itertools
import mmap
import signal
import sys
import zlib

PIECE = 1 << 20

signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGUSR1})
memory = mmap.mmap(-1, int(sys.argv[1]) * PIECE, flags=mmap.MAP_PRIVATE)
with open(sys.argv[2] if sys.argv[2:] else "/dev/urandom", "rb", buffering=0) as source:
    for offset in range(0, len(memory), PIECE):
        source.readinto(memoryview(memory)[offset:offset + PIECE])
checksum = zlib.crc32(memory)
print("ready", flush=True)
for number in itertools.count(1):
    signal.sigwait({signal.SIGUSR1})
    print(f"ok {number}" if zlib.crc32(memory) == checksum else "FAIL: the memory has changed", flush=True)
