# SPDX-License-Identifier: Apache-2.0
"""Device memory that leaves by descriptor: everything that can go wrong does.

The program under test never pauses: its threads launch kernels, allocate and free all the time, on
the stand-in driver. After every test it answers right, with the memory that it had, or was restored
so.
"""

import array
import contextlib
import ctypes
import os
import pathlib
import random
import re
import signal
import socket
import stat
import subprocess
import sys
import time

import pytest
from preloaded import Program
from support import GPU_A, GPU_B, WAIT, program, status_field

from harness import Failure, alive, check, tree, wait_until

pytestmark = pytest.mark.fake_only
POINTS = pathlib.Path(__file__).resolve().parents[2] / "src/basic/fault-points.def"
SYS_PIDFD_GETFD = 438
NEVER_PAUSES = ("--memory", "100,3M,5M", "--segments", 1, "--threads", 3, "--churn")


def never_pauses(place, *more):
    source = Program(place, program("CUDA_DIRECT_WORKLOAD"), *NEVER_PAUSES, *more)
    source.verify_sums()
    return source


def odd(place, habit, *more, options=()):
    source = Program(place, program("CUDA_ODD_WORKLOAD"), *more, habit, options=options)
    source.verify()
    return source


def test_again_and_again(place):
    source = never_pauses(place)
    for _ in range(3):
        source.save("--leave-running")
        source.verify_sums()
        source.save()
        source.restore()
        source.verify_sums()


def test_compressed(place):
    source = never_pauses(place)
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


def test_program_of_another_user(place):
    # It has neither root's rights nor its files.
    place.folder.chmod(0o755)
    with card_of_all():  # only root can make one
        source = Program(place, program("CUDA_DIRECT_WORKLOAD"), *NEVER_PAUSES, options=("--user", "nobody"))
        check(status_field(source.pid, source.pid, "Uid").split()[0] != "0", "it runs as root")
        saved_twice(source)


def test_user_with_many_pieces(place):
    # Unless a program has rights, the kernel compares its limit of open files with the number of
    # descriptors that its user has in sockets: those of its memory, and of other programs.
    place.folder.chmod(0o755)
    with card_of_all():
        first, second = (Program(place, "sh", "-c", "ulimit -Sn 64; exec \"$@\"", "-",
                                 program("CUDA_ODD_WORKLOAD"), "--pieces", 40, "quiet",
                                 options=("--user", "nobody")) for _ in range(2))
        saved_twice(first)
        saved_twice(second)


def test_monitor_of_wandb(place):
    # It uses NVML all the time, so the advice names its switch.
    monitor = place.folder / "gpu_stats"
    monitor.write_text("#!/bin/sh\nexec 3</dev/nvidia-stand-in\necho ready\nwhile sleep 1; do :; done\n")
    monitor.chmod(0o755)
    with card_of_all():
        source = Program(place, monitor)
        done = source.call("checkpoint", source.name)
    check(done.code == "nvidia-without-cuda" and "the GPU monitor of wandb" in done.errors and
          "WANDB_X_DISABLE_STATS=true" in done.errors, str(done))


def test_two_captures_at_once(place):
    # Of different stores, which don't know of each other: one at most gets the program.
    source = never_pauses(place)
    for _ in range(5):
        both = [source.start("checkpoint", "--pid", source.pid, "--id", "same", "--leave-running",
                             "--store", place.folder / name) for name in ("here", "there")]
        done = [source.end(running) for running in both]
        check(all(each.status == 0 or each.code for each in done), str(done))
        source.settled()
        source.verify_sums()
    source.save()
    source.restore()
    source.verify_sums()


def stopped(pid):
    """All threads of a process: each stops when it notices the signal."""
    return all(status_field(pid, tid, "State").startswith("T")
               for tid in os.listdir(f"/proc/{pid}/task"))


def test_memory_stays_away_while_it_is_copied(place):
    # CRIU has ended by then, and the other threads of the program run.
    source = never_pauses(place)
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


# Failures of a capture


def points_of(*prefixes, without=()):
    # Not passed here: what only containers, rehearsals, agents, deletions and other paths do.
    without = {*without, "capture-rootfs", "restore-rootfs", "restore-memory", "capture-memory",
               "capture-memory-saved", "capture-device-memory-stored", "image-delete"}
    names = re.findall(r'^FAULT\("([^"]+)"\)$', POINTS.read_text(), re.MULTILINE)
    return [name for name in names if name.startswith(prefixes) and name not in without]


def fault_capture(source, point, how, *options):
    done = source.call("checkpoint", source.name, *options,
                       fault=point if how == "fail" else f"{point}:kill")
    if how == "fail":
        check(done.status != 0 and done.code == "injected", f"{point}: {done}")
    else:
        check(done.status == -signal.SIGKILL, f"{point}: {done}")
    try:
        source.unhurt()
    except Failure as failure:
        raise Failure(f"{point} {how} {options}: {failure}") from None


def test_capture_fails_at_every_point(place):
    source = never_pauses(place)
    for point in points_of("capture-", "image-", without=("capture-continued", "capture-resumed")):
        for how in ("fail", "kill"):
            fault_capture(source, point, how)


def test_capture_with_leave_running_fails_at_every_point(place):
    source = never_pauses(place)
    for point in points_of("capture-", "image-", without=("capture-committed",)):
        for how in ("fail", "kill"):
            fault_capture(source, point, how, "--leave-running")


def test_restore_fails_at_every_point(place):
    source = never_pauses(place)
    source.save()
    for point in points_of("restore-"):
        for how in ("fail", "kill"):
            wait_until(lambda: not alive(source.pid), "the end of the source")
            done = source.call("restore", source.name, "--detach",
                               fault=point if how == "fail" else f"{point}:kill")
            check(done.status == -signal.SIGKILL if how == "kill" else done.code == "injected",
                  f"{point}: {done}")
            source.settled()
    source.restore()
    source.verify_sums()


# Whoever takes part is killed


def taking_part(running):
    """Who works for a snapshotctl, by what they do: ids."""
    found = {"snapshotctl": [running.pid]}
    for pid in tree(running.pid)[1:]:
        try:
            name = pathlib.Path(f"/proc/{pid}/comm").read_text().strip()
            command = pathlib.Path(f"/proc/{pid}/cmdline").read_bytes()
            uses_driver = "libcuda.so" in pathlib.Path(f"/proc/{pid}/maps").read_text()
        except OSError:
            continue
        if name in ("stasis-broker", "cuda-worker"):
            found.setdefault(name, []).append(pid)
        elif b"criu" in command.split(b"--root")[0]:
            found.setdefault("criu", []).append(pid)
        elif uses_driver and name == "snapshotctl":
            found.setdefault("copier", []).append(pid)
    return found


VICTIMS = [("snapshotctl",), ("stasis-broker",), ("cuda-worker",), ("copier",), ("criu",),
           ("snapshotctl", "cuda-worker"), ("snapshotctl", "stasis-broker"),
           ("cuda-worker", "copier"), ("stasis-broker", "cuda-worker"), ("stasis-broker", "criu")]


def kill_at(source, victims, moment, *arguments):
    """Returns how the command ended, and who was there to be killed."""
    running = source.start(*arguments)
    time.sleep(moment)
    there = taking_part(running)
    killed = [pid for victim in victims for pid in there.get(victim, ())]
    for pid in killed:
        try:
            os.kill(pid, signal.SIGKILL)
        except ProcessLookupError:
            pass
    return source.end(running), len(killed)


def kills(place, whole):
    """Victims and moments: the same each time, and others with another STASIS_SEED."""
    chance = random.Random(os.environ.get("STASIS_SEED", "1"))
    for number in range(int(os.environ.get("STASIS_ROUNDS", "2")) * len(VICTIMS)):
        yield VICTIMS[number % len(VICTIMS)], chance.uniform(0, whole)


def test_capture_survives_kills(place):
    # At many moments. Nobody may have the only descriptor of the program's memory.
    source = never_pauses(place)
    start = time.monotonic()
    source.save("--leave-running")
    for number, (victims, moment) in enumerate(kills(place, time.monotonic() - start)):
        options = ["--leave-running"] if number % 3 else []
        done, killed = kill_at(source, victims, moment, "checkpoint", source.name, *options)
        try:
            check(done.status == 0 or killed, str(done))
            source.settled()
            if "criu" in victims and done.status != 0 and not alive(source.pid):
                source = never_pauses(place)  # CRIU was just looking into a thread, which is lost
            source.unhurt()
        except Failure as failure:
            raise Failure(f"{victims} killed after {moment:.3f} s, {options}: {failure}\n{done}") \
                from None


def test_restore_survives_kills(place):
    # All of it runs, or nothing of it.
    source = never_pauses(place)
    source.save()
    start = time.monotonic()
    source.restore()
    for victims, moment in kills(place, time.monotonic() - start):
        source.must("stop", source.name)
        done, killed = kill_at(source, victims, moment, "restore", source.name, "--detach")
        try:
            check(done.status == 0 or killed, "it fails by itself")
            source.find_running()
            source.settled()
            if not alive(source.pid):
                source.restore()
            source.count = source.saved_count
            source.verify_sums()
        except Failure as failure:
            raise Failure(f"{victims} killed after {moment:.3f} s: {failure}\n{done}") from None


# The driver fails, or does not answer


def test_capture_with_a_driver_that_fails(place):
    # Also on the way back: then the memory returns as soon as the driver lets it.
    source = never_pauses(place)
    for call in ("export", "import", "map", "reserve", "create", "lock", "checkpoint"):
        place.machine(f"fail {call} 999")
        done = source.call("checkpoint", source.name)
        place.machine()
        check(done.status == 0 or done.code.startswith(("cuda-", "gpu-memory-")), f"{call}: {done}")
        source.settled()
        check(alive(source.pid) == (done.status != 0), f"{call}: {done}")
        source.unhurt()


def asleep(pid):
    """Threads in a sleep of the stand-in: its own, and those whose call hangs."""
    calls = [(task / "syscall").read_text().split()[0]
             for task in pathlib.Path(f"/proc/{pid}/task").iterdir()]
    return sum(call in ("35", "230") for call in calls)


def test_capture_with_a_driver_that_hangs(place):
    # The time limit counts, whatever the program or the driver does.
    source = never_pauses(place)
    for call in ("export", "create"):
        place.machine(f"hang {call}")
        if call == "create":
            wait_until(lambda: asleep(source.pid) > 1, "a call that does not end")
        start = time.monotonic()
        done = source.call("checkpoint", source.name, "--timeout", 2)
        seconds = time.monotonic() - start
        place.machine()
        check(done.status == 1 and done.code.startswith(("cuda-", "gpu-memory-")), f"{call}: {done}")
        check(seconds < 100, f"{call}: {seconds} s")
        source.settled()
        source.verify_sums()
    source.save("--leave-running")
    source.verify_sums()


def test_capture_of_a_stopped_program(place):
    source = never_pauses(place)
    os.kill(source.pid, signal.SIGSTOP)
    start = time.monotonic()
    done = source.call("checkpoint", source.name, "--timeout", 2)
    check(done.status != 0 and time.monotonic() - start < 100, str(done))
    os.kill(source.pid, signal.SIGCONT)
    source.settled()
    source.verify_sums()
    source.save()
    source.restore()
    source.verify_sums()


def test_program_that_is_stopped_before_its_memory_returns(place):
    # It gets its memory when it continues, also if the capture has ended by then.
    source = never_pauses(place)
    running = source.start("checkpoint", source.name, "--leave-running",
                           fault="capture-device-memory-saved:stop")
    wait_until(lambda: stopped(running.pid), "the end of the copy")
    os.kill(source.pid, signal.SIGSTOP)
    wait_until(lambda: stopped(source.pid), "the stop of the program")
    os.kill(running.pid, signal.SIGCONT)
    done = source.end(running)
    os.kill(source.pid, signal.SIGCONT)
    check(done.code == "process-stopped", str(done))
    source.settled()
    source.verify_sums()


def test_source_that_is_lost_when_it_continues(place):
    # Others have the memory that its CUDA context needs again. The snapshot is the only copy then.
    source = never_pauses(place)
    place.machine(f"fail-pid {source.pid} restore 2 failed")
    done = source.call("checkpoint", source.name, "--leave-running")
    place.machine()
    check(done.code == "cuda-failed-state" and "The snapshot is complete" in done.errors, str(done))
    source.must("stop", source.name, "--timeout", 0)
    source.saved_count = source.count
    source.restore()
    source.verify_sums()


def test_memory_that_returns_at_the_second_attempt(place):
    # The driver has mapped it, and then refuses access to it.
    source = never_pauses(place)
    running = source.start("checkpoint", source.name, "--leave-running",
                           fault="capture-device-memory-saved:stop")
    wait_until(lambda: stopped(running.pid), "the end of the copy")
    place.machine("fail access 999")
    os.kill(running.pid, signal.SIGCONT)
    done = source.end(running)
    place.machine()
    check(done.code == "gpu-memory-failed", str(done))
    source.settled()
    source.verify_sums()


def test_stacks_that_do_not_fit_for_a_while(place):
    # The program waits for them. Stacks that can't be freed don't prevent a checkpoint.
    source = odd(place, "quiet")
    running = source.start("checkpoint", source.name, "--leave-running",
                           fault="capture-device-memory-saved:stop")
    wait_until(lambda: stopped(running.pid), "the end of the copy")
    place.machine("fail limit 2")
    os.kill(running.pid, signal.SIGCONT)
    done = source.end(running)
    place.machine()
    check(done.status != 0 and "cuCtxSetLimit" in done.errors, str(done))
    source.settled()
    source.verify()
    place.machine("fail limit 999")
    saved_twice(source)


def test_capture_onto_a_full_disk(place):
    store = place.folder / "small"
    store.mkdir()
    source = never_pauses(place)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=12m", "tmpfs", store], check=True)
    try:
        for options in ([], ["--leave-running"]):
            done = source.call("checkpoint", source.name, "--store", store, *options)
            check(done.status != 0, str(done))
            source.settled()
            source.verify_sums()
    finally:
        subprocess.run(["umount", "-l", store], check=True)


# Memory


def limited(place, limit, *more):
    return Program(place, "sh", "-c", f"ulimit -Sn {limit}; exec \"$@\"", "-",
                   program("CUDA_ODD_WORKLOAD"), *more, "quiet")


def test_few_descriptors(place):
    # Too few to open those of all pieces once more. What is freed is free all the same.
    source = limited(place, 64, "--pieces", 40)
    source.verify()
    saved_twice(source)
    used = int(source.ask(signal.SIGUSR2, "used .*").split()[1])
    check(used < 3 * (2 << 20), f"one piece is left, and {used} bytes are in use")
    wait_until(lambda: source.lines()[-1] == "ready", "new memory")
    kept = held_memory(source.pid)
    check(kept <= 40 * (2 << 20), f"{kept} bytes are kept for 40 pieces")
    limits = pathlib.Path(f"/proc/{source.pid}/limits").read_text()
    check(re.search(r"Max open files +64 ", limits), limits)


def test_fewer_descriptors_than_pieces(place):
    # Neither the command nor its helpers may open all pieces at once. CRIU needs more than that, and so
    # does the stand-in to make the memory again.
    source = odd(place, "quiet", "--pieces", 300)
    source.wrapper = ["prlimit", "--nofile=256"]
    source.must("suspend", source.name)
    source.wrapper = []
    source.must("resume", source.name)
    source.verify()


def held_memory(pid):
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


def test_the_driver_gets_memory_back(place):
    # What is freed after a restore is free, though descriptors had kept it.
    pieces, size = 300, 2 << 20
    source = odd(place, "quiet", "--pieces", pieces)
    for _ in range(2):
        source.save()
        source.restore()
        source.verify()
        check(held_memory(source.pid) >= pieces * size, "descriptors keep it")
        used = int(source.ask(signal.SIGUSR2, "used .*").split()[1])
        check(used < 3 * size, f"one piece is left, and {used} bytes are in use")
        wait_until(lambda: source.lines()[-1] == "ready", "new memory")
        kept = held_memory(source.pid)
        check(kept <= pieces * size, f"{kept} bytes are kept for {pieces} pieces")
        source.verify()


def test_memory_is_the_source_s_again_before_the_snapshot_is_complete(place):
    # What it frees from then on is free.
    source = odd(place, "quiet")
    running = source.start("checkpoint", source.name, "--leave-running", fault="capture-seal:stop")
    wait_until(lambda: stopped(running.pid), "the end of the copy")
    # The process that has copied it may still be about to end.
    wait_until(lambda: not any(held_memory(pid) for pid in tree(running.pid) if alive(pid)),
               "the end of all copies of its descriptors")
    os.kill(running.pid, signal.SIGCONT)
    done = source.end(running)
    check(done.status == 0, str(done))
    source.verify()


def test_first_memory_during_a_capture(place):
    # The way to save it was chosen before. The capture begins again with another one.
    source = odd(place, "grows", "--size", 1)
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


def test_suspend_with_first_memory(place):
    source = odd(place, "grows", "--size", 1)
    running = source.start("suspend", source.name, fault="suspend-begun:stop")
    wait_until(lambda: stopped(running.pid), "the stop")
    source.ask(signal.SIGUSR2, "grown")
    os.kill(running.pid, signal.SIGCONT)
    done = source.end(running)
    check(done.code == "gpu-memory-changed", str(done))
    source.verify()


def test_gpu_without_room_for_a_context(place):
    # The program can see it, and has no memory there that would have to be copied.
    gpus = [f"gpu {GPU_A} 143771 0 Fake H200", f"gpu {GPU_B} 0 1 Fake H200"]
    place.machine(*gpus)
    source = never_pauses(place)
    place.machine(*gpus, *(f"use {gpu} {pid} 1" for pid in source.pids for gpu in (GPU_A, GPU_B)))
    source.save("--leave-running")
    source.verify_sums()


def test_gpu_that_does_not_admit_the_worker(place):
    # The program learns nothing of it if it is to go on.
    gpu = f"gpu {GPU_A} 1000 0 Fake H200"
    place.machine(gpu)
    source = never_pauses(place)
    for result, code in ((2, "gpu-memory-worker"), (46, "cuda-gpu-busy")):
        place.machine(gpu, f"use {GPU_A} {source.pid} 100", f"fail context {result}")
        done = source.call("checkpoint", source.name, "--leave-running", fault="capture-locked")
        check(done.code == code, str(done))
        done = source.call("checkpoint", source.name)
        check(done.code == code, str(done))
        done = source.call("suspend", source.name)
        check(done.code == code, str(done))
        place.machine(gpu)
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


def test_driver_whose_functions_have_two_addresses(place):
    # Only some of them could be replaced, so none is, and the driver moves the memory.
    for variable, path in (("OTHER=1", "direct"), ("FAKE_CUDA_STUBS=1", "staged")):
        source = odd(place, "quiet", options=("--env", variable))
        taken = source.save("--leave-running")
        check(path_of(source, taken) == path, f"{variable}: {path_of(source, taken)}")
        source.verify()


def test_driver_that_exports_no_memory(place):
    # As in virtual machines with a part of a GPU. The program works as without the library.
    place.machine("fail shareable 801")
    source = never_pauses(place)
    check(path_of(source, source.save()) == "staged", "the driver moves the memory")
    source.restore()
    source.verify_sums()


def test_driver_alone_after_a_capture(place):
    # It would save the program, and could not restore it.
    source = odd(place, "quiet")
    for _ in range(2):
        done = place.cuda_checkpoint("--toggle", "--pid", source.pid)
        check(done.returncode == 0, str(done))
    source.verify()
    source.save("--leave-running")
    done = place.cuda_checkpoint("--toggle", "--pid", source.pid)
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


def test_the_driver_answers_as_ever(place):
    # Also to wrong arguments, and however the program finds its functions.
    for bind_now in ({}, {"LD_BIND_NOW": "1"}):
        for library, expected in ((False, set()), (True, OTHER_RULES)):
            _, output, _ = run_with(library, [program("CUDA_DRIVER_RULES")],
                                    LD_LIBRARY_PATH=program("FAKE_CUDA"),
                                    FAKE_CUDA_CONFIG=str(place.config), **bind_now)
            different = set(re.findall(r"^not ok \d+ - (.*)$", output, re.MULTILINE))
            check("\n1.." in output and different == expected, f"library {library}: {output}")


def test_processes_open_memory_of_each_other(place):
    # At the same time: neither may wait for the other with a lock held.
    done = run_with(True, [program("CUDA_ODD_WORKLOAD"), "swaps"], FAKE_CUDA_CONFIG=str(place.config),
                    LD_LIBRARY_PATH=program("FAKE_CUDA"))
    check(done == (0, "", ""), str(done))


def test_handles_from_before(place):
    # A handle of CUDA IPC is as good after a restore.
    saved_twice(odd(place, "opens"))


def test_library_that_nobody_else_sees(place):
    # Python loads libraries so. They get the same functions as everybody.
    path = pathlib.Path(program("CUDA_ODD_WORKLOAD")).with_name("cuda-loaded.so")
    find = ("import ctypes, sys; loaded = ctypes.CDLL(sys.argv[1]); loaded.loaded_find.restype = ctypes.c_void_p;"
            "print(loaded.loaded_find(b'cuMemAlloc_v2') =="
            "ctypes.cast(ctypes.CDLL('libcuda.so.1').cuMemAlloc_v2, ctypes.c_void_p).value)")
    done = run_with(True, [sys.executable, "-c", find, path], FAKE_CUDA_CONFIG=str(place.config),
                    LD_LIBRARY_PATH=program("FAKE_CUDA"))
    check(done == (0, "True\n", ""), str(done))


def test_libraries_are_loaded_while_functions_are_looked_up(place):
    # The linker still writes to the pages where the library replaces functions.
    done = run_with(True, [program("CUDA_ODD_WORKLOAD"), "loads"], FAKE_CUDA_CONFIG=str(place.config),
                    LD_LIBRARY_PATH=program("FAKE_CUDA"))
    check(done == (0, "", ""), str(done))


# Programs with odd habits


def saved_twice(source):
    source.save("--leave-running")
    source.verify()
    source.save()
    source.restore()
    source.verify()
    source.save("--leave-running")
    source.verify()


def test_program_that_forks(place):
    # A thread that is stopped within fork() holds locks that the driver needs. That passes, and nothing
    # may hang.
    source = odd(place, "forks")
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


def test_forked_worker(place):
    # The workers of a PyTorch DataLoader have the parent's devices. CRIU can't save these.
    # Any device that can be mapped will do: a loop device without a file.
    mapped = pathlib.Path(f"/dev/nvidia-mapped-{os.getpid()}")
    os.mknod(mapped, 0o600 | stat.S_IFBLK, os.makedev(7, 0))
    try:
        source = odd(place, "worker", "--mapped", mapped)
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


def test_program_that_spawns(place):
    saved_twice(odd(place, "spawns"))


def test_program_whose_threads_end(place):
    saved_twice(odd(place, "threads"))


def test_program_that_jumps_out_of_the_driver(place):
    saved_twice(odd(place, "jumps"))


def test_program_that_closes_descriptors_first(place):
    saved_twice(odd(place, "closes"))


def test_program_that_loses_its_descriptors(place):
    source = odd(place, "loses")
    os.kill(source.pid, signal.SIGUSR2)
    source.verify()
    done = source.call("checkpoint", source.name)
    check(done.code == "gpu-memory-unreachable", str(done))
    source.verify()


def test_huge_pages_do_not_fill_gaps(place):
    source = Program(place, sys.executable, pathlib.Path(__file__).with_name("sparse-workload.py"))
    before = int(status_field(source.pid, source.pid, "RssAnon").split()[0])
    source.save()
    source.restore()
    after = int(status_field(source.pid, source.pid, "RssAnon").split()[0])
    source.verify()
    check(after < before * 1.2, f"{before} KiB before the checkpoint, {after} KiB after the restore")
