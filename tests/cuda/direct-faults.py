# SPDX-License-Identifier: Apache-2.0
"""Device memory that leaves by descriptor: everything that can go wrong does.

The program under test never pauses: its threads launch kernels, allocate and free all the time, on
the stand-in driver. After every test it answers right, with the memory that it had, or was restored
so.
"""

import os
import pathlib
import random
import re
import signal
import subprocess
import time

import pytest
from preloaded import never_pauses, on_two_gpus, report_gpus, stopped, taking_part
from support import status_field

from harness import Failure, alive, check, tree, wait_until
from harness.processes import kill_at_once

pytestmark = pytest.mark.fake_only
POINTS = pathlib.Path(__file__).resolve().parents[2] / "src/base/basic/fault-points.def"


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
        source.unhurt(*options)
    except Failure as failure:
        raise Failure(f"{point} {how} {options}: {failure}") from None


def test_capture_fails_at_every_point(setup):
    source = never_pauses(setup)
    continuing = ("capture-continued", "capture-device-memory-read", "capture-resumed")
    for point in points_of("capture-", "image-", without=continuing):
        for how in ("fail", "kill"):
            fault_capture(source, point, how)


def test_capture_with_leave_running_fails_at_every_point(setup):
    source = never_pauses(setup)
    for point in points_of("capture-", "image-", without=("capture-committed",)):
        for how in ("fail", "kill"):
            fault_capture(source, point, how, "--leave-running")


def test_restore_fails_at_every_point(setup):
    source = never_pauses(setup)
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


# Each process of Stasis is killed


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


def kills(setup, whole):
    """Victims and moments: the same each time, and others with another STASIS_SEED."""
    chance = random.Random(os.environ.get("STASIS_SEED", "1"))
    for number in range(int(os.environ.get("STASIS_ROUNDS", "2")) * len(VICTIMS)):
        yield VICTIMS[number % len(VICTIMS)], chance.uniform(0, whole)


def test_capture_survives_kills(setup):
    # At many moments. Nobody may have the only descriptor of the program's memory.
    source = never_pauses(setup)
    start = time.monotonic()
    source.save("--leave-running")
    seconds = time.monotonic() - start
    source.verify_sums()  # from here on, that snapshot can't pass for the state of the source
    for number, (victims, moment) in enumerate(kills(setup, seconds)):
        options = ["--leave-running"] if number % 3 else []
        done, killed = kill_at(source, victims, moment, "checkpoint", source.name, *options)
        try:
            check(done.status == 0 or killed, str(done))
            source.unhurt(*options)
        except Failure as failure:
            raise Failure(f"{victims} killed after {moment:.3f} s, {options}: {failure}\n{done}") \
                from None


def supervisor_of(pid):
    root = int(status_field(pid, pid, "PPid"))
    return int(status_field(root, root, "PPid"))


def test_everything_is_killed_as_by_a_reset_of_the_node(setup):
    # Afterwards there is the earlier snapshot, or a complete new one.
    source = never_pauses(setup)
    source.save("--leave-running")
    for point in ("capture-device-memory", "capture-frozen", "capture-device-memory-saved",
                  "image-rename", "capture-published"):
        source.verify_sums()
        running = source.start("checkpoint", source.name, fault=f"{point}:stop")
        wait_until(lambda running=running: running.poll() is not None or stopped(running.pid), point)
        if running.poll() is not None:
            raise Failure(f"{point}: {source.end(running)}")
        everything = {*tree(running.pid), *tree(supervisor_of(source.pid)), *source.helpers()}
        kill_at_once(everything)
        source.end(running)
        wait_until(lambda pids=everything: not any(map(alive, pids)), "the end of all processes")
        source.must("verify", source.name)
        if point == "capture-published":
            source.saved_count = source.count
        source.restore()
    source.verify_sums()


def test_restore_survives_kills(setup):
    # All of it runs, or nothing of it.
    source = never_pauses(setup)
    source.save()
    start = time.monotonic()
    source.restore()
    for victims, moment in kills(setup, time.monotonic() - start):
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


def test_capture_with_a_driver_that_fails(setup):
    # Also on the way back: then the memory returns as soon as the driver lets it.
    source = never_pauses(setup)
    for call in ("export", "import", "map", "reserve", "create", "lock", "checkpoint"):
        setup.machine(f"fail {call} 999")
        done = source.call("checkpoint", source.name)
        setup.machine()
        check(done.status == 0 or done.code.startswith(("cuda-", "gpu-memory-")), f"{call}: {done}")
        source.settled()
        check(alive(source.pid) == (done.status != 0), f"{call}: {done}")
        source.unhurt()


def asleep(pid):
    """Threads in a sleep of the stand-in: its own, and those whose call hangs."""
    calls = [(task / "syscall").read_text().split()[0]
             for task in pathlib.Path(f"/proc/{pid}/task").iterdir()]
    return sum(call in ("35", "230") for call in calls)


def test_capture_with_a_driver_that_hangs(setup):
    # The time limit counts, whatever the program or the driver does.
    source = never_pauses(setup)
    for call in ("export", "create"):
        setup.machine(f"hang {call}")
        if call == "create":
            wait_until(lambda: asleep(source.pid) > 1, "a call that does not end")
        start = time.monotonic()
        done = source.call("checkpoint", source.name, "--timeout", 2)
        seconds = time.monotonic() - start
        setup.machine()
        check(done.status == 1 and done.code.startswith(("cuda-", "gpu-memory-")), f"{call}: {done}")
        check(seconds < 100, f"{call}: {seconds} s")
        source.settled()
        source.verify_sums()
    source.save("--leave-running")
    source.verify_sums()


def test_capture_of_a_stopped_program(setup):
    source = never_pauses(setup)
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


def test_program_that_is_stopped_before_its_memory_returns(setup):
    # It gets its memory when it continues, also if the capture has ended by then.
    source = never_pauses(setup)
    running = source.start("checkpoint", source.name, "--leave-running",
                           fault="capture-device-memory-read:stop")
    wait_until(lambda: stopped(running.pid), "the end of the copy")
    os.kill(source.pid, signal.SIGSTOP)
    wait_until(lambda: stopped(source.pid), "the stop of the program")
    os.kill(running.pid, signal.SIGCONT)
    done = source.end(running)
    os.kill(source.pid, signal.SIGCONT)
    check(done.code == "process-stopped", str(done))
    source.settled()
    source.verify_sums()


def test_source_that_is_lost_when_it_continues(setup):
    # Others have the memory that its CUDA context needs again. The snapshot is the only copy then.
    source = never_pauses(setup)
    setup.machine(f"fail-pid {source.pid} restore 2 failed")
    done = source.call("checkpoint", source.name, "--leave-running")
    setup.machine()
    check(done.code == "cuda-failed-state" and "The snapshot is complete" in done.errors, str(done))
    source.must("stop", source.name, "--timeout", 0)
    source.saved_count = source.count
    source.restore()
    source.verify_sums()


def test_memory_that_returns_at_the_second_attempt(setup):
    # The driver has mapped it, and then refuses access to it.
    source = never_pauses(setup)
    running = source.start("checkpoint", source.name, "--leave-running",
                           fault="capture-device-memory-read:stop")
    wait_until(lambda: stopped(running.pid), "the end of the copy")
    setup.machine("fail access 999")
    os.kill(running.pid, signal.SIGCONT)
    done = source.end(running)
    setup.machine()
    check(done.code == "gpu-memory-failed", str(done))
    source.settled()
    source.verify_sums()


@pytest.mark.parametrize("victim", ["snapshotctl", "copier"])
def test_kill_while_the_buffer_is_written(setup, victim):
    source = on_two_gpus(setup, "hang blocking-event")
    running = source.start("checkpoint", source.name, "--leave-running", "--gpu-buffer", "200M",
                           fault="capture-device-memory-read:stop")
    wait_until(lambda: stopped(running.pid), "the copy into the buffer")
    os.kill(running.pid, signal.SIGCONT)
    source.verify_sums()
    os.kill(taking_part(running)[victim][0], signal.SIGKILL)
    check(source.end(running).status != 0, "the checkpoint has succeeded")
    report_gpus(source)
    source.settled()
    source.verify_sums()
    check(source.call("verify", source.name).code == "snapshot-missing", "a snapshot remains")


def test_worker_hangs_while_the_buffer_is_written(setup):
    # The source runs again, so the limit for the time that it is frozen does not apply.
    source = on_two_gpus(setup, "hang blocking-event")
    done = source.call("checkpoint", source.name, "--leave-running", "--gpu-buffer", "200M",
                       "--timeout", 5)
    check(done.code == "helper-hung", str(done))
    report_gpus(source)
    source.settled()
    source.verify_sums()
    check(source.call("verify", source.name).code == "snapshot-missing", "a snapshot remains")


def test_capture_onto_a_full_disk(setup):
    store = setup.folder / "small"
    store.mkdir()
    source = never_pauses(setup)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=12m", "tmpfs", store], check=True)
    try:
        for options in ([], ["--leave-running"]):
            done = source.call("checkpoint", source.name, "--store", store, *options)
            check(done.status != 0, str(done))
            source.settled()
            source.verify_sums()
    finally:
        subprocess.run(["umount", "-l", store], check=True)
