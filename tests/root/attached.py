# SPDX-License-Identifier: Apache-2.0
"""`run` and `restore` in the foreground, when the workload does not end as it was asked to."""
import contextlib
import ctypes
import errno
import fcntl
import json
import os
import pathlib
import select
import shutil
import signal
import struct
import subprocess
import tempfile
import time

import pytest

from harness import children, equal, program, read, wait_until
from harness.plugin import needs_root
from harness.snapshotctl import Snapshotctl
from harness.terminal import SCRIPT, terminal

pytestmark = needs_root
SNAPSHOTCTL = program("src/programs/snapshotctl/snapshotctl")
IGNORES = "trap '' TERM INT; echo ready; while :; do sleep 0.1; echo still here; done"
KILLED = 128 + signal.SIGKILL
LIBC = ctypes.CDLL(None, use_errno=True)


@pytest.fixture(name="root")
def own_root():
    root = tempfile.mkdtemp(prefix="stasis-attached.")
    yield root
    subprocess.run([SNAPSHOTCTL, "--root", root, "stop", "-t", "0", "w"], stdin=subprocess.DEVNULL,
                   capture_output=True, check=False)
    shutil.rmtree(root)


@contextlib.contextmanager
def attached(root, *arguments, **options):
    with subprocess.Popen([SNAPSHOTCTL, "--root", root, *arguments], stdin=subprocess.DEVNULL,
                          stdout=subprocess.PIPE, text=True, **options) as process:
        try:
            yield process
        finally:
            process.kill()


def end_by_second(process):
    """The first SIGTERM does not end it, and the second one kills it. Two within a second count as one, by the
    clock of the receiver, which may be late."""
    os.kill(process.pid, signal.SIGTERM)
    with pytest.raises(subprocess.TimeoutExpired):
        process.wait(1.5)
    for _ in range(20):
        os.kill(process.pid, signal.SIGTERM)
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(1.5)
            break
    equal(process.poll(), KILLED, "status")


def test_second_sigterm_kills(root):
    with attached(root, "run", "--name", "w", "--", "sh", "-c", IGNORES) as process:
        equal(process.stdout.readline(), "ready\n", "output")
        end_by_second(process)


def test_second_sigterm_kills_a_copy(root):
    product = Snapshotctl(SNAPSHOTCTL, root)
    source = product.run("w", [], ["sh", "-c", IGNORES])
    wait_until(lambda: "ready" in source.log.text(), "ready")
    snapshot = product.checkpoint("w")
    with attached(root, "restore", snapshot["id"]) as process:
        equal(process.stdout.readline(), "still here\n", "output")
        end_by_second(process)


def test_repeated_ctrl_c_kills(root):
    with attached(root, "run", "--name", "w", "--", "sh", "-c", IGNORES) as process:
        equal(process.stdout.readline(), "ready\n", "output")
        sent = 0
        while process.poll() is None and sent < 100:
            os.kill(process.pid, signal.SIGINT)
            sent += 1
            time.sleep(0.3)
        equal((process.returncode, sent >= 3), (KILLED, True), f"status after {sent}")


def test_sigterm_reaches_what_the_command_has_left(root):
    """The command has ended, and a process that it has started goes on."""
    with attached(root, "run", "--name", "w", "--", "sh", "-c",
                  "setsid sleep 1000 & sleep 0.5; echo ready; exit 3") as process:
        equal(process.stdout.readline(), "ready\n", "output")
        with pytest.raises(subprocess.TimeoutExpired):
            process.wait(1)
        os.kill(process.pid, signal.SIGTERM)
        equal(process.wait(30), 3, "status")


@contextlib.contextmanager
def server_behind_script(root, way, **options):
    """The server reports the SIGHUP that ends it, and answers SIGWINCH."""
    command = [*SCRIPT, "sh", "-c", "trap 'echo server; kill $! 2>&-; exit' HUP; trap 'echo serves' WINCH; "
                                    "sleep 1000 & echo ready; while wait; [ $? -gt 128 ]; do :; done"]
    if way == "restored":
        product = Snapshotctl(SNAPSHOTCTL, root)
        source = product.run("w", [], command)
        wait_until(lambda: "ready" in source.log.text(), "ready")
        product.checkpoint("w")
    arguments = ["restore", "w", "--name", "w"] if way == "restored" else ["run", "--name", "w", "--", *command]
    with attached(root, *arguments, **options) as process:
        wait_until(lambda: "stasis-group\n" in [read(f"/proc/{pid}/comm") for pid in children(process.pid)], "a probe")
        if way == "cold":
            equal(process.stdout.readline(), "ready\n")
        yield process


def command_of(root):
    return json.loads(read(f"{root}/.workloads/w/record.json"))["main"]


def expect_serving(root, process):
    """A shell would take a SIGHUP first, because that has the lower number."""
    os.killpg(command_of(root), signal.SIGWINCH)
    equal(process.stdout.readline(), "serves\n")


@pytest.mark.parametrize("way", ["cold", "restored"])
def test_closed_terminal_reaches_a_server_when_its_script_has_ended(root, way):
    with terminal() as (close, lead), server_behind_script(root, way, preexec_fn=lead) as process:
        close()
        equal(process.stdout.readline(), "script\n")
        expect_serving(root, process)
        process.send_signal(signal.SIGUSR1)
        equal((process.communicate(timeout=60)[0], process.returncode), ("server\n", 3))


def test_hangup_of_a_job_passes_a_script(root):
    """A shell sends it to each of its jobs when its terminal is closed."""
    with server_behind_script(root, "cold", process_group=0) as process:
        process.send_signal(signal.SIGHUP)
        equal(process.stdout.readline(), "script\n")
        expect_serving(root, process)
        os.killpg(process.pid, signal.SIGHUP)
        equal({process.stdout.readline(), process.stdout.readline()}, {"script\n", "server\n"})


def test_nohup(root):
    def ignore_hangup():
        signal.signal(signal.SIGHUP, signal.SIG_IGN)

    with server_behind_script(root, "cold", process_group=0, preexec_fn=ignore_hangup) as process:
        os.killpg(process.pid, signal.SIGHUP)
        process.send_signal(signal.SIGUSR1)  # is passed after it
        wait_until(lambda: not os.path.exists(f"/proc/{command_of(root)}"), "the end of the script")
        expect_serving(root, process)


def start_with_pid(pid):
    """Starts a process with this pid (clone3(2) with set_tid). The pid is free when no process has it, and none
    is in its session or group any more."""
    wanted = ctypes.c_int32(pid)
    request = struct.pack("=10Q", 0, 0, 0, 0, signal.SIGCHLD, 0, 0, 0, ctypes.addressof(wanted), 1)

    def start():
        child = LIBC.syscall(435, request, len(request))
        if child == 0:
            os.execvp("sleep", ["sleep", "1000"])
        if child < 0 and ctypes.get_errno() == errno.EEXIST:
            return False
        equal(child, pid, f"pid; error {ctypes.get_errno()}")
        return True

    wait_until(start, "a free pid")
    wait_until(lambda: pathlib.Path(f"/proc/{pid}/comm").read_text() == "sleep\n", "the other process")


def test_signals_reach_no_later_process(root):
    """The command has ended, and another process of the machine has its pid."""
    end = pathlib.Path(root, "end")
    with attached(root, "run", "--name", "w", "--", "sh", "-c",
                  f"echo ready; while [ ! -e {end} ]; do sleep 0.1; done; setsid sleep 1000 & exit 3") as process:
        equal(process.stdout.readline(), "ready\n", "output")
        pid = json.loads(pathlib.Path(root, ".workloads/w/record.json").read_text())["main"]
        end.touch()
        wait_until(lambda: not pathlib.Path(f"/proc/{pid}").exists(), "the end of the command")
        start_with_pid(pid)
        try:
            os.kill(process.pid, signal.SIGTERM)
            equal(process.wait(30), 3, "status")
            equal(os.waitpid(pid, os.WNOHANG), (0, 0), "state of the other process")
        finally:
            os.kill(pid, signal.SIGKILL)
            os.waitpid(pid, 0)


def refuse_inotify():
    """As if all instances were in use: a seccomp filter for inotify_init1(2) on x86-64."""
    rules = [(0x20, 0, 0, 0), (0x15, 0, 1, 294), (0x06, 0, 0, 0x50000 | errno.EMFILE), (0x06, 0, 0, 0x7fff0000)]
    code = ctypes.create_string_buffer(b"".join(struct.pack("=HBBI", *rule) for rule in rules))
    program_of_filter = struct.pack("@HP", len(rules), ctypes.addressof(code))
    equal(LIBC.prctl(22, 2, program_of_filter, 0, 0), 0, "prctl")


def test_output_without_inotify(root):
    with attached(root, "run", "--name", "w", "--", "sh", "-c", "sleep 0.5; echo ready; sleep 1000",
                  preexec_fn=refuse_inotify) as process:
        equal(select.select([process.stdout], [], [], 60)[0], [process.stdout], "output")
        equal(process.stdout.readline(), "ready\n", "output")


@contextlib.contextmanager
def full_pipe():
    reader, writer = os.pipe()
    os.write(writer, bytes(fcntl.fcntl(writer, fcntl.F_GETPIPE_SZ)))
    try:
        yield writer
    finally:
        os.close(writer)
        os.close(reader)


def test_signal_passes_a_stalled_reader(root):
    ready, ended = pathlib.Path(root, "ready"), pathlib.Path(root, "ended")
    script = f"trap 'touch {ended}; exit' TERM; echo text; while sleep 0.2; do touch {ready}; done"
    with full_pipe() as pipe:
        process = subprocess.Popen([SNAPSHOTCTL, "--root", root, "run", "--name", "w", "--", "sh", "-c", script],
                                   stdout=pipe)
        wait_until(ready.exists, "the start")
        process.terminate()
        wait_until(ended.exists, "the signal")
    process.wait(30)


def test_checkpoint_passes_a_stalled_reader(root):
    Snapshotctl(SNAPSHOTCTL, root).run("w", [], ["sleep", "1000"])
    with full_pipe() as pipe:
        process = subprocess.Popen([SNAPSHOTCTL, "--root", root, "checkpoint", "w"], stdout=pipe, stderr=pipe)
        wait_until(pathlib.Path(root, "w/versions/1").exists, "the snapshot")
    equal(process.wait(30), 0, "status")


def test_signal_ends_an_error_that_nobody_reads(root):
    with full_pipe() as pipe:
        process = subprocess.Popen([SNAPSHOTCTL, "--root", root, "restore", "nothing"], stderr=pipe)
        try:
            wait_until(lambda: "pipe_write" in read(f"/proc/{process.pid}/wchan"), "the error")
            process.terminate()
            process.wait(30)
        finally:
            process.kill()


def test_output_to_a_full_disk(root):
    with open("/dev/full", "wb") as full:
        done = subprocess.run([SNAPSHOTCTL, "--root", root, "run", "--name", "w", "--", "echo"], stdout=full,
                              stderr=subprocess.PIPE, text=True, check=False)
    equal((done.returncode, "No space left" in done.stderr), (125, True), done.stderr)
