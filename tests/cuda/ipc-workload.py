#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Two processes that share device memory by legacy CUDA IPC; on the stand-in and on a real driver.

Says "ok" when each has seen what the other wrote, at an offset, through two openings of one handle.
With --stay both wait afterwards, with the memory shared, and for each SIGUSR1 say "ok N" once more.
With --small the driver puts the memory together with that of others.
With --child-preload=PATH the process that opens the memory has this LD_PRELOAD, which may be empty.
"""

import ctypes
import os
import signal
import subprocess
import sys

SIZE = 1 << 20 if "--small" in sys.argv else 6 << 20


class Handle(ctypes.Structure):
    _fields_ = [("bytes", ctypes.c_char * 64)]


cuda = ctypes.CDLL("libcuda.so.1")
cuda.cuIpcOpenMemHandle_v2.argtypes = [ctypes.POINTER(ctypes.c_uint64), Handle, ctypes.c_uint]
cuda.cuIpcGetMemHandle.argtypes = [ctypes.POINTER(Handle), ctypes.c_uint64]
cuda.cuIpcCloseMemHandle.argtypes = [ctypes.c_uint64]
cuda.cuMemcpyHtoD_v2.argtypes = [ctypes.c_uint64, ctypes.c_char_p, ctypes.c_size_t]
cuda.cuMemcpyDtoH_v2.argtypes = [ctypes.c_char_p, ctypes.c_uint64, ctypes.c_size_t]
cuda.cuMemFree_v2.argtypes = [ctypes.c_uint64]


def must(name, *arguments):
    result = getattr(cuda, name)(*arguments)
    if result:
        sys.exit(f"{name}: {result}")


def write(pointer, data):
    must("cuMemcpyHtoD_v2", pointer, data, len(data))
    must("cuCtxSynchronize")  # small copies may still be under way


def begin():
    context = ctypes.c_void_p()
    must("cuInit", 0)
    must("cuDevicePrimaryCtxRetain", ctypes.byref(context), 0)
    must("cuCtxSetCurrent", context)


def read(pointer, length):
    buffer = ctypes.create_string_buffer(length)
    must("cuMemcpyDtoH_v2", buffer, pointer, length)
    return buffer.raw


def child(text):
    begin()
    handle = Handle.from_buffer_copy(bytes.fromhex(text))
    first, second = ctypes.c_uint64(), ctypes.c_uint64()
    must("cuIpcOpenMemHandle_v2", ctypes.byref(first), handle, 1)
    must("cuIpcOpenMemHandle_v2", ctypes.byref(second), handle, 1)
    if read(first.value + 4096, 5) != b"hello":
        sys.exit("the child does not see it")
    write(second.value + SIZE - 8, b"good day")
    must("cuIpcCloseMemHandle", second)
    print("seen", flush=True)
    for line in sys.stdin:  # add one to what the parent has written
        seen = int.from_bytes(read(first.value + 64, 8), "little")
        write(first.value + SIZE - 64, (seen + 1).to_bytes(8, "little"))
        print(line.strip(), flush=True)
    must("cuIpcCloseMemHandle", first)


def stay(pointer, other):
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
    for number in range(1, 1 << 30):
        signal.sigwait([signal.SIGUSR1])
        if number > 1 and int.from_bytes(read(pointer + 64, 8), "little") != number - 1:
            print("FAIL an earlier write is lost", flush=True)
        write(pointer + 64, number.to_bytes(8, "little"))
        other.stdin.write("go on\n")
        other.stdin.flush()
        other.stdout.readline()
        seen = int.from_bytes(read(pointer + SIZE - 64, 8), "little")
        print(f"ok {number}" if seen == number + 1 else f"FAIL {seen}", flush=True)


def parent():
    begin()
    pointer, handle = ctypes.c_uint64(), Handle()
    must("cuMemAlloc_v2", ctypes.byref(pointer), ctypes.c_size_t(SIZE))
    write(pointer.value + 4096, b"hello")
    must("cuIpcGetMemHandle", ctypes.byref(handle), pointer)
    for argument in sys.argv:
        if argument.startswith("--child-preload="):
            os.environ["LD_PRELOAD"] = argument.partition("=")[2]
    with subprocess.Popen([sys.executable, __file__, "--child", bytes(handle).hex(), *sys.argv[1:]],
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as other:
        if other.stdout.readline().strip() != "seen":
            sys.exit("the child failed")
        if read(pointer.value + SIZE - 8, 8) != b"good day":
            sys.exit("the parent does not see it")
        print("ok", flush=True)
        if "--stay" in sys.argv:
            stay(pointer.value, other)
        other.stdin.close()
        if other.wait() != 0:
            sys.exit("the child failed to close it")
    must("cuMemFree_v2", pointer)


if __name__ == "__main__":
    if sys.argv[1:2] == ["--child"]:
        child(sys.argv[2])
    else:
        parent()
