# SPDX-License-Identifier: Apache-2.0
"""Device memory that leaves by descriptor: checkpoints and restores, the use of memory and descriptors,
and unusual programs. direct-faults.py has the failures.
"""

import array
import contextlib
import ctypes
import os
import pathlib
import re
import signal
import socket
import stat
import subprocess
import sys
import time

import pytest
from preloaded import (NEVER_PAUSES, TWO_GPUS, Program, never_pauses, odd, on_two_gpus, report_gpus,
                       saved_twice, stopped, taking_part)
from support import GPU_A, GPU_B, WAIT, program, status_field

from harness import alive, check, contains, equal, read, run, tree, wait_until

pytestmark = pytest.mark.fake_only
SYS_PIDFD_GETFD = 438


def test_again_and_again(setup):
    source = never_pauses(setup)
    for _ in range(3):
        source.save("--leave-running")
        source.verify_sums()
        source.save()
        source.restore()
        source.verify_sums()


@pytest.mark.long
def test_compressed(setup):
    source = never_pauses(setup)
    for method in ("lz4", "zstd", "auto"):
        source.save("--compress", method)
        source.restore()
        source.verify_sums()


@contextlib.contextmanager
def card_of_all():
    """A device that every user may open."""
    card = pathlib.Path("/dev/nvidia-stand-in")
    os.mknod(card, stat.S_IFCHR, os.makedev(10, 229))
    try:
        card.chmod(0o666)
        yield
    finally:
        card.unlink()


def test_program_of_another_user(setup):
    # It has neither root's rights nor its files.
    setup.folder.chmod(0o755)
    with card_of_all():  # only root can make one
        source = Program(setup, program("CUDA_DIRECT_WORKLOAD"), *NEVER_PAUSES, options=("--user", "nobody"))
        check(status_field(source.pid, source.pid, "Uid").split()[0] != "0", "it runs as root")
        saved_twice(source)


@pytest.mark.long
def test_program_with_the_pids_of_the_machine(setup):
    source = Program(setup, program("CUDA_DIRECT_WORKLOAD"), *NEVER_PAUSES, options=("--host-pids",))
    contains(read(f"/proc/{source.pid}/maps"), "/libstasis-gpumem.so")
    saved_twice(source)


@pytest.mark.parametrize(("sign", "options", "preloaded"), [
    ("/dev/nvidiactl", [], "/run/stasis/libstasis-gpumem.so"),
    ("/proc/driver/nvidia/version", [], "/run/stasis/libstasis-gpumem.so"),
    ("/dev/nvidiactl", ["--host-pids"], ""),
    ("/dev/other", [], ""),
], ids=["in use", "after a boot", "host pids", "no driver"])
def test_default_on_a_machine_with_a_gpu(setup, sign, options, preloaded):
    with_gpu = ('mount -t tmpfs dev "$0" && cp -a /dev/null "$0" && mkdir "$0/shm" && mount --move "$0" /dev && '
                f'mount -t tmpfs driver /proc/driver && mkdir /proc/driver/nvidia && touch {sign} && exec "$@"')
    (setup.folder / "dev").mkdir()
    done = run("unshare", "--mount", "sh", "-c", with_gpu, setup.folder / "dev", program("SNAPSHOTCTL"), "--root",
               setup.folder / "store", "run", *options, "--", "sh", "-c", 'echo "$LD_PRELOAD"')
    equal((done.stdout, done.stderr), (f"{preloaded}\n", ""))


@pytest.mark.parametrize("options, value", [
    (["direct"], "0"), (["direct", "--env", "NCCL_GRAPH_REGISTER=1"], "1"), (["driver"], ""),
], ids=["with the library", "the user's value", "without it"])
def test_nccl_registers_no_buffers_of_graphs(setup, options, value):
    done = run(program("SNAPSHOTCTL"), "--root", setup.folder / "store", "run", "--gpu-memory", *options, "--",
               "sh", "-c", 'echo "$NCCL_GRAPH_REGISTER"')
    equal(done.stdout, f"{value}\n")


@pytest.mark.long
def test_user_with_many_pieces(setup):
    # Unless a program has rights, the kernel compares its limit of open files with the number of
    # descriptors that its user has in sockets: those of its memory, and of other programs.
    setup.folder.chmod(0o755)
    with card_of_all():
        first, second = (Program(setup, "sh", "-c", "ulimit -Sn 64; exec \"$@\"", "-",
                                 program("CUDA_ODD_WORKLOAD"), "--pieces", 40, "quiet",
                                 options=("--user", "nobody")) for _ in range(2))
        saved_twice(first)
        saved_twice(second)


def test_monitor_of_wandb(setup):
    # It uses NVML all the time, so the advice names its switch.
    monitor = setup.folder / "gpu_stats"
    monitor.write_text("#!/bin/sh\nexec 3</dev/nvidia-stand-in\necho ready\nwhile sleep 1; do :; done\n")
    monitor.chmod(0o755)
    with card_of_all():
        source = Program(setup, monitor)
        done = source.call("checkpoint", source.name)
    check(done.code == "nvidia-without-cuda" and "the GPU monitor of wandb" in done.errors and
          "WANDB_X_DISABLE_STATS=true" in done.errors, str(done))


@pytest.mark.long
def test_two_captures_at_once(setup):
    # Of different stores, which don't know of each other: one at most gets the program.
    source = never_pauses(setup)
    for _ in range(5):
        both = [source.start("checkpoint", "--pid", source.pid, "--id", "same", "--leave-running",
                             "--store", setup.folder / name) for name in ("here", "there")]
        done = [source.end(running) for running in both]
        check(all(each.status == 0 or each.code for each in done), str(done))
        source.settled()
        source.verify_sums()
    source.save()
    source.restore()
    source.verify_sums()


@pytest.mark.long
def test_memory_stays_away_while_it_is_copied(setup):
    # CRIU has ended by then, and the other threads of the program run.
    source = never_pauses(setup)
    running = source.start("checkpoint", source.name, "--leave-running",
                           fault="capture-continued:stop")
    wait_until(lambda: stopped(running.pid), "the end of the dump")
    wait_until(lambda: "criu" not in taking_part(running), "the end of CRIU")
    before = len(source.lines())
    os.kill(source.pid, signal.SIGUSR1)
    time.sleep(2)
    early = source.lines()[before:]
    os.kill(running.pid, signal.SIGCONT)
    done = source.end(running)
    check(done.status == 0 and not early, f"{early} before the end of the copy: {done}")
    source.count += 1
    wait_until(lambda: source.lines()[before:] == [f"ok {source.count}"], "the answer")
    source.verify_sums()


def test_source_continues_while_the_buffer_is_written(setup):
    # Its counters in device memory go on meanwhile. The snapshot has the earlier ones.
    source = on_two_gpus(setup, "hang blocking-event")
    running = source.start("checkpoint", source.name, "--leave-running", "--gpu-buffer", "200M",
                           fault="capture-device-memory-read:stop")
    wait_until(lambda: stopped(running.pid), "the copy into the buffer")
    os.kill(running.pid, signal.SIGCONT)
    source.saved_count = source.count
    source.verify_sums()
    check(running.poll() is None, "the checkpoint has ended before the copy")
    report_gpus(source)
    done = source.end(running)
    check(done.status == 0, str(done))
    source.must("stop", source.name, "--timeout", 0)
    source.restore()
    source.verify_sums()


@pytest.mark.parametrize("size", ["1M", "11M", "26M"])
@pytest.mark.long
def test_buffer_for_a_part_of_the_memory(setup, size):
    source = on_two_gpus(setup)
    answer = source.save("--leave-running", "--gpu-buffer", size)
    check("gpu-buffer-unused" not in str(answer), str(answer))
    source.verify_sums()
    source.must("stop", source.name, "--timeout", 0)
    source.restore()
    source.verify_sums()


def test_buffer_that_can_not_be_used(setup):
    source = odd(setup, "quiet")
    options = ("checkpoint", source.name, "--gpu-buffer", "64M")
    check(source.call(*options).code == "usage", "a buffer for a source that ends")
    check("gpu-buffer-unused" in str(source.must(*options, "--leave-running")), "no note")
    setup.machine(TWO_GPUS[0], f"use {GPU_A} {source.pid} 200", "fail alloc 2")
    done = source.call(*options, "--leave-running", fault="capture-locked")
    setup.machine()
    check(done.code == "gpu-buffer-room", str(done))
    source.verify()


# Memory


def limited(setup, limit, *more):
    return Program(setup, "sh", "-c", f"ulimit -Sn {limit}; exec \"$@\"", "-",
                   program("CUDA_ODD_WORKLOAD"), *more, "quiet")


@pytest.mark.long
def test_few_descriptors(setup):
    # Too few to open those of all pieces once more. What is freed is free all the same.
    source = limited(setup, 64, "--pieces", 40)
    source.verify()
    saved_twice(source)
    used = int(source.ask(signal.SIGUSR2, "used .*").split()[1])
    check(used < 3 * (2 << 20), f"one piece is left, and {used} bytes are in use")
    wait_until(lambda: source.lines()[-1] == "ready", "new memory")
    kept = kept_memory(source.pid)
    check(kept <= 40 * (2 << 20), f"{kept} bytes are kept for 40 pieces")
    limits = pathlib.Path(f"/proc/{source.pid}/limits").read_text()
    check(re.search(r"Max open files +64 ", limits), limits)


@pytest.mark.long
def test_fewer_descriptors_than_pieces(setup):
    # Neither the command nor its helpers may open all pieces at once. CRIU needs more than that, and so
    # does the stand-in to make the memory again.
    source = odd(setup, "quiet", "--pieces", 300)
    source.wrapper = ["prlimit", "--nofile=256"]
    source.must("suspend", source.name)
    source.wrapper = []
    source.must("resume", source.name)
    source.verify()


def kept_memory(pid):
    """Bytes of device memory that descriptors of a process keep, also those on their way."""
    pidfd, seen = os.pidfd_open(pid), {}

    def look(fd):
        status = os.fstat(fd)
        if stat.S_ISSOCK(status.st_mode):
            with socket.socket(fileno=os.dup(fd)) as end:
                try:
                    _, ancillary, _, _ = end.recvmsg(1 << 16, socket.CMSG_SPACE(1024),
                                                     socket.MSG_PEEK | socket.MSG_DONTWAIT)
                except OSError:
                    return
            for _, _, data in ancillary:
                for inner in array.array("i", data):
                    look(inner)
                    os.close(inner)
        elif "fake-nvidia-" in os.readlink(f"/proc/self/fd/{fd}"):
            seen[status.st_ino] = status.st_size

    for name in os.listdir(f"/proc/{pid}/fd"):
        fd = ctypes.CDLL(None).syscall(SYS_PIDFD_GETFD, pidfd, int(name), 0)
        if fd >= 0:
            look(fd)
            os.close(fd)
    os.close(pidfd)
    return sum(seen.values())


@pytest.mark.long
def test_the_driver_gets_memory_back(setup):
    # What is freed after a restore is free, though descriptors had kept it.
    pieces, size = 300, 2 << 20
    source = odd(setup, "quiet", "--pieces", pieces)
    for _ in range(2):
        source.save()
        source.restore()
        source.verify()
        check(kept_memory(source.pid) >= pieces * size, "descriptors keep it")
        used = int(source.ask(signal.SIGUSR2, "used .*").split()[1])
        check(used < 3 * size, f"one piece is left, and {used} bytes are in use")
        wait_until(lambda: source.lines()[-1] == "ready", "new memory")
        kept = kept_memory(source.pid)
        check(kept <= pieces * size, f"{kept} bytes are kept for {pieces} pieces")
        source.verify()


def test_memory_is_the_source_s_again_before_the_snapshot_is_complete(setup):
    # What it frees from then on is free.
    source = odd(setup, "quiet")
    running = source.start("checkpoint", source.name, "--leave-running", fault="capture-seal:stop")
    wait_until(lambda: stopped(running.pid), "the end of the copy")
    # The process that has copied it may still be about to end.
    wait_until(lambda: not any(kept_memory(pid) for pid in tree(running.pid) if alive(pid)),
               "the end of all copies of its descriptors")
    os.kill(running.pid, signal.SIGCONT)
    done = source.end(running)
    check(done.status == 0, str(done))
    source.verify()


def test_first_memory_during_a_capture(setup):
    # The way to save it was chosen before. The capture begins again with another one.
    source = odd(setup, "grows", "--size", 1)
    running = source.start("checkpoint", source.name, fault="capture-stage:stop")
    attempts = 0
    while running.poll() is None:
        if stopped(running.pid):
            if attempts == 0:
                source.ask(signal.SIGUSR2, "grown")
            attempts += 1
            os.kill(running.pid, signal.SIGCONT)
        time.sleep(0.01)
    done = source.end(running)
    check(done.status == 0 and attempts == 2, f"{attempts} attempts: {done}")
    source.saved_count = source.count
    source.restore()
    source.verify()


def test_suspend_with_first_memory(setup):
    source = odd(setup, "grows", "--size", 1)
    running = source.start("suspend", source.name, fault="suspend-begun:stop")
    wait_until(lambda: stopped(running.pid), "the stop")
    source.ask(signal.SIGUSR2, "grown")
    os.kill(running.pid, signal.SIGCONT)
    done = source.end(running)
    check(done.code == "gpu-memory-changed", str(done))
    source.verify()


@pytest.mark.long
def test_gpu_without_room_for_a_context(setup):
    # The program can see it, and has no memory there that would have to be copied.
    gpus = [f"gpu {GPU_A} 143771 0 Fake H200", f"gpu {GPU_B} 0 1 Fake H200"]
    setup.machine(*gpus)
    source = never_pauses(setup)
    source.save("--leave-running")  # from now on the driver alone can't save it
    setup.machine(*gpus, *(f"use {gpu} {pid} 1" for pid in source.pids for gpu in (GPU_A, GPU_B)))
    source.save("--leave-running")
    source.verify_sums()


@pytest.mark.long
def test_gpu_that_does_not_admit_the_worker(setup):
    # The driver can't stand in for it, as the memory was away before. The program learns nothing of it.
    gpu = f"gpu {GPU_A} 1000 0 Fake H200"
    setup.machine(gpu)
    source = never_pauses(setup)
    source.save("--leave-running")
    for result, code in ((2, "gpu-memory-worker"), (46, "cuda-gpu-busy")):
        setup.machine(gpu, f"use {GPU_A} {source.pid} 100", f"fail context {result}")
        done = source.call("checkpoint", source.name, "--leave-running", fault="capture-locked")
        check(done.code == code and "was saved before" in done.errors, str(done))
        done = source.call("checkpoint", source.name)
        check(done.code == code, str(done))
        done = source.call("suspend", source.name)
        check(done.code == code, str(done))
        setup.machine(gpu)
        source.settled()
        source.verify_sums()


# Programs that the library is not for


def run_with(library, command, **environment):
    environment = {**os.environ, **environment}
    if library:
        environment["LD_PRELOAD"] = program("GPUMEM_LIBRARY")
    done = subprocess.run(command, env=environment, stdin=subprocess.DEVNULL, capture_output=True,
                          text=True, timeout=WAIT, check=False)
    return done.returncode, done.stdout, done.stderr


def path_of(source, snapshot):
    return source.must("inspect", snapshot["id"])["cuda"]["processes"][0]["memory_path"]


@pytest.mark.long
def test_driver_whose_functions_have_two_addresses(setup):
    # Only some of them could be replaced, so none is, and the driver moves the memory.
    for variable, path in (("OTHER=1", "direct"), ("FAKE_CUDA_STUBS=1", "staged")):
        source = odd(setup, "quiet", options=("--env", variable))
        taken = source.save("--leave-running")
        check(path_of(source, taken) == path, f"{variable}: {path_of(source, taken)}")
        source.verify()


def test_driver_that_exports_no_memory(setup):
    # As in virtual machines with a part of a GPU. The program works as without the library.
    setup.machine("fail shareable 801")
    source = never_pauses(setup)
    check(path_of(source, source.save()) == "staged", "the driver moves the memory")
    source.restore()
    source.verify_sums()


def test_driver_alone_after_a_capture(setup):
    # It would save the program, and could not restore it.
    source = odd(setup, "quiet")
    for _ in range(2):
        done = setup.cuda_checkpoint("--toggle", "--pid", source.pid)
        check(done.returncode == 0, str(done))
    source.verify()
    source.save("--leave-running")
    done = setup.cuda_checkpoint("--toggle", "--pid", source.pid)
    check(done.returncode == 1 and "snapshotctl suspend" in done.stderr, str(done))
    source.verify()
    source.must("suspend", source.name)
    source.must("resume", source.name)
    source.verify()


def test_programs_without_cuda_notice_nothing():
    look = ("import os; print(sorted(os.listdir('/proc/self/fd')), os.listdir('/proc/self/task') =="
            "[str(os.getpid())]); import ctypes; print(ctypes.CDLL(None).getppid() == os.getppid());"
            "os.abort() if os.fork() == 0 else print(os.wait()[1]); exit(7)")
    nobody = ["setpriv", "--reuid", "65534", "--regid", "65534", "--clear-groups"]
    for command in (["/bin/sh", "-c", "ls /proc/self/fd; ls /proc/self/task | wc -l; exit 3"],
                    [sys.executable, "-c", look],
                    ["/sbin/ldconfig", "--version"],  # static
                    [*nobody, "su", "--version"],
                    [*nobody, "/bin/sh", "-c", "kill -9 $$"]):
        for bind_now in ({}, {"LD_BIND_NOW": "1"}):
            plain, preloaded = (run_with(library, command, **bind_now) for library in (False, True))
            check(plain == preloaded, f"{command}: {preloaded} instead of {plain}")


# Rules of the driver that programs with the library see differently: what it makes possible, and
# two that only matter to programs with several GPUs. Its allocations are mapped memory for the
# driver: another GPU needs peer access to fill them or to copy them to the host, and keeps it.
OTHER_RULES = {
    "an imported handle can't be exported",
    "memory opened the old way can't be checkpointed",
    "the stand-in fails when it is told to",
    "another GPU can copy an allocation, but not mapped memory without access",
    "a kernel needs peer access to the allocations of another GPU",
}


def test_the_driver_answers_as_ever(setup):
    # Also to wrong arguments, and however the program finds its functions.
    for bind_now in ({}, {"LD_BIND_NOW": "1"}):
        for library, expected in ((False, set()), (True, OTHER_RULES)):
            _, output, _ = run_with(library, [program("CUDA_DRIVER_RULES")],
                                    LD_LIBRARY_PATH=program("FAKE_CUDA"),
                                    FAKE_CUDA_CONFIG=str(setup.config), **bind_now)
            different = set(re.findall(r"^not ok \d+ - (.*)$", output, re.MULTILINE))
            check("\n1.." in output and different == expected, f"library {library}: {output}")


def test_processes_open_memory_of_each_other(setup):
    # At the same time: neither may wait for the other with a lock held.
    done = run_with(True, [program("CUDA_ODD_WORKLOAD"), "swaps"], FAKE_CUDA_CONFIG=str(setup.config),
                    LD_LIBRARY_PATH=program("FAKE_CUDA"))
    check(done == (0, "", ""), str(done))


@pytest.mark.long
def test_handles_from_before(setup):
    # A handle of CUDA IPC is as good after a restore.
    saved_twice(odd(setup, "opens"))


@pytest.mark.parametrize("function", ["loaded_find", "loaded_find_next"])
def test_library_that_nobody_else_sees(setup, function):
    # Python loads libraries so. They get the same functions as everybody.
    path = pathlib.Path(program("CUDA_ODD_WORKLOAD")).with_name("cuda-loaded.so")
    find = ("import ctypes, sys; find = ctypes.CDLL(sys.argv[1])[sys.argv[2]];"
            "find.restype = ctypes.c_void_p; print(find(b'cuMemAlloc_v2') =="
            "ctypes.cast(ctypes.CDLL('libcuda.so.1').cuMemAlloc_v2, ctypes.c_void_p).value)")
    done = run_with(True, [sys.executable, "-c", find, path, function],
                    FAKE_CUDA_CONFIG=str(setup.config), LD_LIBRARY_PATH=program("FAKE_CUDA"))
    check(done == (0, "True\n", ""), str(done))


PLUGIN = """
import ctypes, signal, sys
cuda, getenv, libc_dlopen = ctypes.CDLL("libcuda.so.1"), ctypes.CDLL(None).getenv, ctypes.CDLL(None).dlopen
getenv.restype = ctypes.c_char_p
context, pointer = ctypes.c_void_p(), ctypes.c_uint64()
assert not (cuda.cuInit(0) or cuda.cuDevicePrimaryCtxRetain(ctypes.byref(context), 0) or
            cuda.cuCtxSetCurrent(context) or cuda.cuMemAlloc_v2(ctypes.byref(pointer), 4 << 20))
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
libc_dlopen(sys.argv[1].encode(), 1)  # RTLD_LAZY; no dlsym(3) follows
print("ready", flush=True)
signal.sigwait([signal.SIGUSR1])
address = int(getenv(b"LOADED_FUNCTIONS"), 16)
free = (ctypes.CFUNCTYPE(ctypes.c_int, ctypes.c_uint64) * 3).from_address(address)[2]
print("ok 1" if free(pointer) == 0 else "its cuMemFree does not know the memory", flush=True)
signal.pause()
"""


@pytest.mark.parametrize("by_path", [True, False])
def test_plugin_that_is_not_looked_into(setup, by_path):
    path = pathlib.Path(program("CUDA_ODD_WORKLOAD")).with_name("cuda-loaded.so")
    source = Program(setup, sys.executable, "-c", PLUGIN, path if by_path else path.name, options=(
        "--env", f"LD_LIBRARY_PATH={path.parent}:{setup.environment['LD_LIBRARY_PATH']}"))
    if not by_path:  # then a checkpoint is the latest time
        source.save("--leave-running")
    source.verify()


FREED_IN_ORDER = """
import ctypes
cuda = ctypes.CDLL("libcuda.so.1")
context, event, pointer, size = (ctypes.c_void_p() for _ in range(4))
cuda.cuInit(0), cuda.cuDevicePrimaryCtxRetain(ctypes.byref(context), 0), cuda.cuCtxSetCurrent(context)
cuda.cuEventCreate(ctypes.byref(event), 0)
for wait, argument in (("cuCtxSynchronize", None), ("cuCtxSynchronize_v2", None), ("cuEventSynchronize", event),
                       ("cuStreamSynchronize", None), ("cuStreamSynchronize_ptsz", None)):
    suffix = "_ptsz" * wait.endswith("_ptsz")
    print(cuda.cuMemAlloc_v2(ctypes.byref(pointer), 600 << 20), cuda["cuMemFreeAsync" + suffix](pointer, None),
          cuda.cuEventRecord(event, None), cuda[wait](argument),
          cuda.cuMemAllocPitch_v2(ctypes.byref(pointer), ctypes.byref(size), 1 << 20, 600, 4),
          cuda.cuMemFree_v2(pointer))
"""


def test_memory_is_free_after_waiting(setup):
    # Also for allocations that the driver makes itself.
    setup.machine(TWO_GPUS[0])
    done = run_with(True, [sys.executable, "-c", FREED_IN_ORDER], FAKE_CUDA_CONFIG=str(setup.config),
                    LD_LIBRARY_PATH=program("FAKE_CUDA"))
    check(done == (0, "0 0 0 0 0 0\n" * 5, ""), str(done))


SLOW_PLUGIN = """
#include <stdio.h>
#include <unistd.h>
int cuStreamQuery(void *stream);
__attribute__((constructor)) static void wait_in_constructor(void)
{
    puts("ready"), fflush(stdout), pause(), cuStreamQuery(0);
}
"""


@pytest.mark.long
def test_checkpoint_while_a_plugin_is_loaded(setup):
    path = setup.folder / "slow.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-Wl,-z,lazy", "-o", path, "-x", "c", "-", "-L", program("FAKE_CUDA"),
                    "-l:libcuda.so.1"], input=SLOW_PLUGIN, text=True, check=True)
    Program(setup, sys.executable, "-c", PLUGIN, path).save("--leave-running")


@pytest.mark.long
def test_libraries_are_loaded_while_functions_are_looked_up(setup):
    # The linker still writes to the pages where the library replaces functions.
    done = run_with(True, [program("CUDA_ODD_WORKLOAD"), "loads"], FAKE_CUDA_CONFIG=str(setup.config),
                    LD_LIBRARY_PATH=program("FAKE_CUDA"))
    check(done == (0, "", ""), str(done))


# Programs with odd habits


@pytest.mark.long
def test_program_that_forks(setup):
    # A thread that is stopped within fork() holds locks that the driver needs. That passes, and nothing
    # may hang.
    source = odd(setup, "forks")
    saved = 0
    for _ in range(10):
        start = time.monotonic()
        done = source.call("checkpoint", source.name, "--leave-running")
        seconds = time.monotonic() - start
        check(done.status == 0 or done.code in ("cuda-plugin-failed", "cuda-thread-blocked"), str(done))
        check(seconds < 100, f"a checkpoint took {seconds:.1f} s")
        saved += done.status == 0
        source.verify()
    check(saved >= 5, f"only {saved} of 10 checkpoints succeeded")


def devices_of(pid):
    """NVIDIA's devices, and any that the stand-in has instead, that a process has open or mapped."""
    files = [os.readlink(f"/proc/{pid}/fd/{fd}") for fd in os.listdir(f"/proc/{pid}/fd")]
    return re.findall("/dev/nvidia-[a-z]+", " ".join(files) + pathlib.Path(f"/proc/{pid}/maps").read_text())


def test_forked_worker(setup):
    # The workers of a PyTorch DataLoader have the parent's devices. CRIU can't save these.
    # Any device that can be mapped will do: a loop device without a file.
    mapped = pathlib.Path(f"/dev/nvidia-mapped-{os.getpid()}")
    os.mknod(mapped, 0o600 | stat.S_IFBLK, os.makedev(7, 0))
    try:
        source = odd(setup, "worker", "--mapped", mapped)
        done = source.call("checkpoint", source.name, "--leave-running")
        check(done.status == 0 and "nvidia-inherited" in done.errors, str(done))
        source.verify()
        kept = devices_of(tree(source.pid)[-1])
        check(kept == ["/dev/nvidia-stand", "/dev/nvidia-mapped"], f"the source keeps {kept}")
        source.save()
    finally:
        mapped.unlink()
    source.restore()
    source.verify()
    check(devices_of(tree(source.pid)[-1]) == [], "the copy has none")
    saved_twice(source)


@pytest.mark.long
def test_program_that_spawns(setup):
    saved_twice(odd(setup, "spawns"))


@pytest.mark.long
def test_program_whose_threads_end(setup):
    saved_twice(odd(setup, "threads"))


@pytest.mark.long
def test_program_that_jumps_out_of_the_driver(setup):
    saved_twice(odd(setup, "jumps"))


@pytest.mark.long
def test_program_that_closes_descriptors_first(setup):
    saved_twice(odd(setup, "closes"))


def test_program_that_loses_its_descriptors(setup):
    source = odd(setup, "loses")
    os.kill(source.pid, signal.SIGUSR2)
    source.verify()
    done = source.call("checkpoint", source.name)
    check(done.code == "gpu-memory-unreachable", str(done))
    source.verify()


@pytest.mark.long
def test_huge_pages_do_not_fill_gaps(setup):
    source = Program(setup, sys.executable, pathlib.Path(__file__).with_name("sparse-workload.py"))
    before = int(status_field(source.pid, source.pid, "RssAnon").split()[0])
    source.save()
    source.restore()
    after = int(status_field(source.pid, source.pid, "RssAnon").split()[0])
    source.verify()
    check(after < before * 1.2, f"{before} KiB before the checkpoint, {after} KiB after the restore")
