# SPDX-License-Identifier: Apache-2.0
"""Device memory that is shared in the way that the first argument names. Says "ready", and for each
SIGUSR1 "ok N" if a new value arrives wherever the memory is still shared."""
import ctypes
import itertools
import os
import signal
import socket
import sys
from ctypes import byref, c_size_t, c_uint64, c_void_p

SIZE = c_size_t(8 << 20)
PROPERTIES = (ctypes.c_int * 8)(1, 1, 1)  # pinned, exportable as a descriptor, on device 0
ACCESS = (ctypes.c_int * 3)(1, 0, 3)      # device 0 may read and write
cuda = ctypes.CDLL("libcuda.so.1")


class Handle(ctypes.Structure):
    _fields_ = [("bytes", ctypes.c_ubyte * 64)]


def call(name, *arguments):
    if result := cuda[name](*arguments):
        sys.exit(f"{name}: {result}")


def make(kind, name, *arguments):
    value = kind()
    call(name, byref(value), *arguments)
    return value


def begin():
    call("cuInit", 0)
    call("cuCtxSetCurrent", make(c_void_p, "cuDevicePrimaryCtxRetain", 0))


def mapped(handle):
    pointer = make(c_uint64, "cuMemAddressReserve", SIZE, c_size_t(), c_uint64(), c_uint64())
    call("cuMemMap", pointer, SIZE, c_size_t(), handle, c_uint64())
    call("cuMemSetAccess", pointer, SIZE, ACCESS, c_size_t(1))
    return pointer


def export(handle):
    return make(ctypes.c_int, "cuMemExportToShareableHandle", handle, 1, c_uint64()).value


def imported(descriptor):
    return make(c_uint64, "cuMemImportFromShareableHandle", c_void_p(descriptor), 1)


def opened(text):
    return make(c_uint64, "cuIpcOpenMemHandle_v2", Handle.from_buffer_copy(bytes.fromhex(text)), 1)


def read(pointer):
    return make(ctypes.c_ubyte, "cuMemcpyDtoH_v2", pointer, c_size_t(1)).value


def with_child(work):
    """Forks before CUDA starts. The child answers one message, and stays."""
    near, far = socket.socketpair()
    if os.fork() == 0:
        begin()
        work(*socket.recv_fds(far, 128, 1)[:2])
        far.send(b".")
        while True:
            signal.pause()
    far.close()
    begin()
    return near


def by_ipc(work):
    child = with_child(lambda text, _: work(opened(text.decode())))
    pointer = make(c_uint64, "cuMemAlloc_v2", SIZE)
    text = bytes(make(Handle, "cuIpcGetMemHandle", pointer)).hex()
    child.send(text.encode())
    if not child.recv(1):
        os.wait()
    print("ready", text, flush=True)
    return pointer, lambda: pointer


def by_descriptor(work):
    def receive(_, descriptors):
        work(imported(descriptors[0]))
        os.close(descriptors[0])

    child = with_child(receive)
    handle = make(c_uint64, "cuMemCreate", SIZE, PROPERTIES, c_uint64())
    kept, sent = export(handle), export(handle)
    socket.send_fds(child, [b"."], [sent])
    os.close(sent)
    child.recv(1)
    return handle, kept


def kept_descriptor():
    handle, kept = by_descriptor(mapped)
    pointer = mapped(handle)
    print("ready", flush=True)
    return pointer, lambda: mapped(imported(kept))


def never_mapped():
    """Only the child has the memory, and nothing tells it the size."""
    handle, kept = by_descriptor(lambda _: None)
    os.close(kept)
    call("cuMemRelease", handle)
    pointer = make(c_uint64, "cuMemAlloc_v2", SIZE)
    print("ready", flush=True)
    return pointer, lambda: pointer


def outsider():
    begin()
    pointer = opened(sys.argv[2])
    print("ready", flush=True)
    sys.stdin.read()
    call("cuIpcCloseMemHandle", pointer)
    sys.exit()


KINDS = {"open": lambda: by_ipc(read), "ended": lambda: by_ipc(lambda _: os._exit(0)),
         "closed": lambda: by_ipc(lambda pointer: call("cuIpcCloseMemHandle", pointer))}
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
memory, find_again = (KINDS.get(sys.argv[1]) or globals()[sys.argv[1]])()
for number in itertools.count(1):
    signal.sigwait([signal.SIGUSR1])
    call("cuMemsetD8_v2", memory, number, SIZE)
    call("cuCtxSynchronize")
    print(f"ok {number}" if read(find_again()) == number else "FAIL an old value", flush=True)
