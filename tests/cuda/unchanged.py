# SPDX-License-Identifier: Apache-2.0
"""What works without the library for device memory works with it: RDMA, newer functions, CUDA IPC."""

import sys

import pytest
from preloaded import TWO_GPUS, Program, saved_twice

pytestmark = pytest.mark.fake_only

# Has a context on each GPU, and that of the first is current. `memory` has an allocation on each.
BEGIN = """
import ctypes, signal, sys
from ctypes import byref, c_size_t, c_uint, c_uint64, c_void_p
cuda, SIZE = ctypes.CDLL("libcuda.so.1"), 4 << 20
def must(name, *arguments):
    result = cuda[name](*arguments)
    assert result == 0, f"{name}: {result}"
def make(kind, name, *arguments):
    made = kind()
    must(name, byref(made), *arguments)
    return made
def serve(check):
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
    print("ready", flush=True)
    for number in range(1, 100):
        signal.sigwait([signal.SIGUSR1])
        print(f"ok {number}" if check() else "FAIL", flush=True)
must("cuInit", 0)
contexts, memory = [], []
for device in range(make(c_uint, "cuDeviceGetCount").value):
    contexts.append(make(c_void_p, "cuDevicePrimaryCtxRetain", device))
    must("cuCtxSetCurrent", contexts[-1])
    memory.append(make(c_uint64, "cuMemAlloc_v2", c_size_t(SIZE)))
must("cuCtxSetCurrent", contexts[0])
"""

RDMA = """
ATTRIBUTE, FLAG, BLOCKING = 6, 0x80, 4
def flags_of(context):
    must("cuCtxSetCurrent", context)
    return make(c_uint, "cuCtxGetFlags").value
must("cuCtxSetFlags", BLOCKING)
must("cuPointerSetAttribute", byref(c_uint(1)), ATTRIBUTE, memory[1])
assert make(c_void_p, "cuCtxGetCurrent").value == contexts[0].value
serve(lambda: [flags_of(context) for context in contexts] == [FLAG | BLOCKING, FLAG] and
      [make(c_uint, "cuPointerGetAttribute", ATTRIBUTE, each).value for each in memory] == [0, 1])
"""


def test_memory_for_a_network_card(setup):
    # The contexts that use it keep the promise of the attribute, and their other flags.
    setup.machine(*TWO_GPUS)
    source = Program(setup, sys.executable, "-c", BEGIN + RDMA)
    source.verify()
    saved_twice(source)
