# SPDX-License-Identifier: Apache-2.0
"""A CUDA program with 320 MiB of dense host memory, and 1 GiB that has 256 KiB of data in each 2 MiB."""
import ctypes
import itertools
import mmap
import signal
import zlib

MIB = 1 << 20
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
cuda = ctypes.CDLL("libcuda.so.1")
assert cuda.cuInit(0) == cuda.cuDevicePrimaryCtxRetain(ctypes.byref(ctypes.c_void_p()), 0) == 0
dense = b"dense" * (64 * MIB)
sparse = mmap.mmap(-1, 1024 * MIB, mmap.MAP_PRIVATE)
pieces = [slice(at, at + MIB // 4) for at in range(0, len(sparse), 2 * MIB)]
for piece in pieces:
    sparse[piece] = dense[:MIB // 4]
checksum = zlib.crc32(dense)
print("ready", flush=True)
for number in itertools.count(1):
    signal.sigwait([signal.SIGUSR1])
    same = zlib.crc32(dense) == checksum and all(sparse[piece] == dense[:MIB // 4] for piece in pieces)
    print(f"ok {number}" if same else "other contents", flush=True)
