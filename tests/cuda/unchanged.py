# SPDX-License-Identifier: Apache-2.0
"""What works without the library for device memory works with it: RDMA, newer functions, CUDA IPC."""

import pathlib
import signal
import subprocess
import sys

import pytest
from preloaded import TWO_GPUS, Program, saved_twice
from support import WAIT, program

from harness import check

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


def run_python(setup, library, *arguments):
    environment = {**setup.environment, "LD_PRELOAD": program("GPUMEM_LIBRARY") if library else ""}
    return subprocess.run([sys.executable, *arguments], env=environment, stdin=subprocess.DEVNULL,
                          capture_output=True, text=True, timeout=WAIT, check=False)


def works_alike(setup, script, *arguments):
    setup.machine(*TWO_GPUS)
    for library in (False, True):
        done = run_python(setup, library, "-c", BEGIN + script, *arguments)
        check(done.returncode == 0, f"library {library}: {done.stderr}")


COPIES = """
name, stream = sys.argv[1], make(c_void_p, "cuStreamCreate", 1)
near, far = (each.value for each in memory)
def array(*numbers):
    return (c_uint64 * len(numbers))(*numbers)
def attributes(*orders):
    return (c_uint * (6 * len(orders)))(*(word for order in orders for word in (order, 0, 0, 0, 0, 0)))
def batch(to, source, orders, firsts):
    failed = array(99)
    return cuda[name](array(*to), array(*source), array(*[4] * len(to)), c_size_t(len(to)),
                      attributes(*orders), array(*firsts), c_size_t(len(orders)),
                      *[failed] * (name == "cuMemcpyBatchAsync"), stream), failed[0]
must("cuMemcpyHtoD_v2", memory[0], b"one two ", c_size_t(8))
to, source = (far, near + 12, near + 8), (near, near + 4, far)
if name == "cuMemcpyWithAttributesAsync":
    for pair in zip(to, source):
        must(name, *map(c_uint64, pair), c_size_t(4), attributes(1), stream)
else:
    assert batch(to[:2], source[:2], (2, 1), (0, 1)) == (0, 99)
    assert batch(to[2:], source[2:], (1,), (0,)) == (0, 99)
    # The last copy has an invalid attribute.
    assert batch((far + 4, near + 20, near + 24), (near,) * 3, (1, 0), (0, 2)) == (
        1, 2 if name == "cuMemcpyBatchAsync" else 99)
must("cuStreamSynchronize", stream)
seen = ctypes.create_string_buffer(16)
must("cuMemcpyDtoH_v2", seen, memory[0], c_size_t(16))
assert seen.raw == b"one two one two ", seen.raw
"""


@pytest.mark.parametrize("name", ["cuMemcpyBatchAsync", "cuMemcpyBatchAsync_v2", "cuMemcpyWithAttributesAsync"])
def test_copies_between_gpus_without_peer_access(setup, name):
    works_alike(setup, COPIES, name)


CAPTURES = """
def free_bytes():
    return make(c_size_t, "cuMemGetInfo_v2", byref(c_size_t())).value
stream, graph = make(c_void_p, "cuStreamCreate", 1), make(c_void_p, "cuGraphCreate", 0)
end = ("cuStreamEndCapture", stream, byref(c_void_p()))
for begin, end in ((("cuStreamBeginCapture", stream), end),
                   (("cuStreamBeginRecaptureToGraph", stream, 2, graph, None, None), end),
                   (("cuStreamBeginCaptureToCig", stream, None), ("cuStreamEndCaptureToCig", stream))):
    before, pointer = free_bytes(), make(c_uint64, "cuMemAlloc_v2", c_size_t(SIZE))
    must(*begin)
    must("cuMemFree_v2", pointer)
    must(*end)
    must("cuMemFree_v2", make(c_uint64, "cuMemAlloc_v2", c_size_t(SIZE)))
    assert free_bytes() == before, begin[0]
"""


def test_memory_is_freed_during_each_kind_of_capture(setup):
    setup.machine(TWO_GPUS[0])
    done = run_python(setup, True, "-c", BEGIN + CAPTURES)
    check(done.returncode == 0, done.stderr)


ENDPOINT = """
properties = (c_uint * 8)(1, 1, 1)  # pinned, for descriptors, on the device 0
handle = make(c_uint64, "cuMemCreate", c_size_t(SIZE), properties, c_uint64(0))
must("cuLogicalEndpointCreate", 7, properties)
must("cuLogicalEndpointBindMem", 7, 0, c_uint64(0), handle, c_uint64(0), c_uint64(SIZE), c_uint64(0))
serve(lambda: cuda.cuLogicalEndpointDestroy(7) == 0)
"""


def test_logical_endpoint(setup):
    # It gets the driver's handle. It would keep the old memory, so it has to end before a checkpoint.
    source = Program(setup, sys.executable, "-c", BEGIN + ENDPOINT)
    done = source.call("checkpoint", source.name, "--leave-running")
    check(done.code == "gpu-memory-unknown", str(done))
    source.ask(signal.SIGUSR1, "ok 1")
    source.save("--leave-running")


IPC = pathlib.Path(__file__).with_name("ipc-workload.py")


def test_ipc_with_a_process_without_the_library(setup):
    # It can't open large allocations of a program with the library. All other pairs work.
    for maker, opener, options, works in ((True, False, (), False), (True, False, ("--small",), True),
                                          (False, True, (), True), (False, False, (), True)):
        done = run_python(setup, maker, IPC, f"--child-preload={program('GPUMEM_LIBRARY') if opener else ''}",
                          *options)
        check(done.stdout == "ok\n" if works else "cuIpcOpenMemHandle_v2: " in done.stderr,
              f"{maker}, {opener}, {options}: {done}")
