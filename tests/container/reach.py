# SPDX-License-Identifier: Apache-2.0
"""Nothing of ours is within reach of a container: one with CAP_SYS_PTRACE tries to trace and to open
whatever comes into its pid namespace, while snapshots are restored into it."""
import contextlib
import os
import pathlib
import shutil
import signal
import socket
import subprocess
import sys
import time

import machine
import pytest

from harness import SOURCE, contains, equal, program
from harness.processes import kill_at_once

sys.path.append(str(SOURCE / "tests/root"))
from fault_tools import state_of_task, tree_of  # noqa: E402

SNAPSHOTCTL = program("src/programs/snapshotctl/snapshotctl")
TRACER = (pathlib.Path(__file__).parent / "inside/tracer.py").read_text(encoding="utf-8")
ROUNDS = 8


class Setup:
    def __init__(self, here):
        self.here = here
        self.containerd = here.containerd("1.7", "runc")
        self.environment = {**os.environ, "STASIS_ROOT": str(here.directory / "store")}
        self.environment.pop("STASIS_FAULT", None)
        self.saved = False

    def start(self, *arguments, fault=None):
        environment = {**self.environment, **({"STASIS_FAULT": fault} if fault else {})}
        return subprocess.Popen([SNAPSHOTCTL, "--progress", "none", *map(str, arguments)],
                                text=True, env=environment, stdin=subprocess.DEVNULL,
                                stdout=subprocess.PIPE, stderr=subprocess.STDOUT)

    def run(self, *arguments):
        process = self.start(*arguments)
        return process.communicate(timeout=120)[0], process.returncode

    def must(self, *arguments):
        text, status = self.run(*arguments)
        equal(status, 0, f"{arguments}: {text}")

    def snapshot(self):
        if not self.saved:
            source = self.containerd.run("python", "source", ["sleep", "1000001"])
            self.must("checkpoint", "--pid", source.pid, "--id", "web")
            self.saved = True
        return "web"

    def tracer(self, **options):
        """A container that does its worst."""
        container = self.containerd.run("python", self.here.next_name("tracer"),
                                        ["python3", "-c", TRACER], caps=["CAP_SYS_PTRACE"],
                                        seccomp=False, **options)
        container.wait_text("ready")
        return container


def inside(container, path):
    return machine.read(f"/proc/{container.pid}/root{path}")


def states(pid):
    """Of all threads of a process: (state, tracer)."""
    return {state_of_task(task)[:2] for task in pathlib.Path(f"/proc/{pid}/task").iterdir()}


def expect_running(container):
    """It works on, and nobody traces any of its processes."""
    turns = len(inside(container, "/tmp/turns"))
    machine.wait_until(lambda: len(inside(container, "/tmp/turns")) > turns, "it to go on")
    for pid in tree_of(container.pid):
        for state, tracer in states(pid):
            contains("RSDZ", state)
            if state != "Z":  # what it has traced itself, and that has ended, waits for it
                equal(tracer, "0", f"the tracer of {pid}")


def command_of(pid):
    return machine.read(f"/proc/{pid}/cmdline")


def end_restored(container):
    for pid in tree_of(container.pid):
        if "1000001" in command_of(pid):
            os.kill(pid, signal.SIGKILL)


@pytest.fixture(name="setup", scope="module")
def setup_in_bed(here):
    return Setup(here)


def test_restores(setup):
    """restores: a container with CAP_SYS_PTRACE reaches no process of ours, and goes on"""
    name, target = setup.snapshot(), setup.tracer()
    for _ in range(ROUNDS):
        setup.must("restore", name, "--container-pid", target.pid)
        end_restored(target)
    equal(inside(target, "/tmp/reached"), "", "what it reached")
    expect_running(target)
    target.delete()


# Programs of the container, by names that lead to different mounts: a file of the image, and a copy
# in memory that a process has open.
LATE = {"image": "/bin/sh", "memory": "/proc/1/fd/100"}


def start_in(setup, container, name, program):
    return subprocess.Popen(
        [os.path.join(setup.containerd.folder, "ctr"), "--address", setup.containerd.socket,
         "--namespace", setup.containerd.namespace, "tasks", "exec", "--exec-id", name,
         container.id, program, "-c", "echo went on"], text=True, stdout=subprocess.PIPE,
        env=setup.containerd.environment)


def paused_restore(setup, target, programs=None):
    """One that stands still among the target's processes, and programs that came after it."""
    restore = setup.start("restore", setup.snapshot(), "--container-pid", target.pid,
                          fault="restore-restored:stop")
    machine.wait_until(lambda: states(restore.pid) == {("T", "0")}, "the restore to be held")
    late = [start_in(setup, target, name, program) for name, program in programs or LATE.items()]
    time.sleep(1)
    for command in late:
        equal(command.poll(), None, f"{command.args[-3:]}, while the restore is under way")
    return restore, late


def expect_all_go_on(target, late):
    for command in late:
        contains(command.communicate(timeout=60)[0], "went on")
    expect_running(target)


def ways_to_the_host(pid):
    """Descriptors, and the working directory, from which ".." leads to this machine's root."""
    host, found = os.stat("/"), []
    for link in [f"/proc/{pid}/cwd", *map(str, pathlib.Path(f"/proc/{pid}/fd").iterdir())]:
        try:
            top = os.stat(link + "/.." * 40)
        except OSError:  # no directory, or closed meanwhile
            continue
        if (top.st_dev, top.st_ino) == (host.st_dev, host.st_ino):
            found.append(f"{link} -> {os.readlink(link)}")
    return found


def expect_secluded(setup, *command, fault):
    """Names that CRIU creates, binds and removes are the workload's: none may lead to the host."""
    running = setup.start(*command, fault=fault)
    machine.wait_until(lambda: states(running.pid) == {("T", "0")}, "it to be held")
    seen = []
    for pid in tree_of(running.pid):
        try:
            if os.readlink(f"/proc/{pid}/ns/pid") != os.readlink("/proc/self/ns/pid"):
                seen.append(pid)
                equal(ways_to_the_host(pid), [], f"ways of {command_of(pid)} to the host")
        except FileNotFoundError:
            continue
    equal(bool(seen), True, "a CRIU in the container")
    running.send_signal(signal.SIGCONT)
    text = running.communicate(timeout=120)[0]
    equal(running.returncode, 0, text)


def test_secluded(setup):
    """CRIU has nothing open in a container by which a name could lead to the host"""
    source = setup.containerd.run("python", setup.here.next_name("plain"), ["sleep", "1000001"])
    expect_secluded(setup, "checkpoint", "--pid", source.pid, "--id", "plain",
                    "--leave-running", fault="capture-frozen:stop")
    source.delete()
    target = setup.containerd.run("python", setup.here.next_name("plain"), ["sleep", "1000002"])
    expect_secluded(setup, "restore", setup.snapshot(), "--container-pid", target.pid,
                    fault="restore-restored:stop")
    target.delete()


def test_newcomers(setup):
    """restores: a program that is started in the container meanwhile waits, wherever it lies"""
    target = setup.tracer()
    restore, late = paused_restore(setup, target)
    restore.send_signal(signal.SIGCONT)
    text = restore.communicate(timeout=120)[0]
    equal(restore.returncode, 0, text)
    expect_all_go_on(target, late)
    equal(inside(target, "/tmp/reached"), "", "what it reached")
    target.delete()


@pytest.mark.long
def test_newcomers_without_rights(setup):
    """restores: it also waits in an ordinary container, which can trace nobody"""
    target = setup.containerd.run("python", setup.here.next_name("plain"), ["sleep", "1000002"])
    restore, late = paused_restore(setup, target, [("image", "/bin/sh")])
    restore.send_signal(signal.SIGCONT)
    text = restore.communicate(timeout=120)[0]
    equal(restore.returncode, 0, text)
    contains(late[0].communicate(timeout=60)[0], "went on")
    target.delete()


# Keeps what it is given open. Any user of the machine can give it.
TAKER = """
import socket, time
with socket.socket(socket.AF_UNIX) as line:
    line.connect('/volume/line')
    kept = socket.recv_fds(line, 10, 1)[1]
print('ready', flush=True)
time.sleep(1000002)"""


def taker(setup, volume, given):
    """A container of which a process has the directory `given` of the host open."""
    with socket.socket(socket.AF_UNIX) as door:
        door.bind(str(volume / "line"))
        door.listen()
        door.settimeout(60)
        container = setup.containerd.run("python", setup.here.next_name("taker"),
                                         ["python3", "-c", TAKER], mounts=[(volume, "/volume")])
        line = door.accept()[0]
        directory = os.open(given, os.O_RDONLY | os.O_DIRECTORY)
        socket.send_fds(line, [b"x"], [directory])
        os.close(directory)
        line.close()
    (volume / "line").unlink()
    container.wait_text("ready")
    return container


def own_mount(setup):
    """Stands for the host's "/": a mount with all programs that a restore starts, and another one."""
    folder = setup.here.directory / "host"
    folder.mkdir()
    machine.run("mount", "-t", "tmpfs", "-o", "mode=755", setup.here.name, folder)
    for part in ("src/programs/nsrestore/nsrestore", "src/host/criu/inside/criu-inside.so"):
        shutil.copy(program(part), folder)
    (folder / "criu-plugins").mkdir()
    shutil.copy(program("src/host/criu/plugin/stasis_plugin.so"), folder / "criu-plugins")
    shutil.copy("/bin/true", folder)
    setup.environment["STASIS_LIBEXEC"] = str(folder)
    private = pathlib.Path("~/.cache/stasis/criu").expanduser()
    if private.is_dir() and "STASIS_CRIU" not in os.environ:
        shutil.copytree(private, folder / "criu")
        setup.environment["STASIS_CRIU"] = str(folder / "criu/criu")
    return folder


@contextlib.contextmanager
def host_in_reach(setup):
    """A restore that stands still in a container which has a directory of the host's open."""
    name, before = setup.snapshot(), dict(setup.environment)
    volume, folder = setup.here.directory / "volume", own_mount(setup)
    volume.mkdir()
    target = taker(setup, volume, folder)
    restore = setup.start("restore", name, "--container-pid", target.pid,
                          fault="restore-restored:stop")
    try:
        machine.wait_until(lambda: states(restore.pid) == {("T", "0")}, "the restore to be held")
        yield target, restore, folder / "true"
    finally:
        if restore.poll() is None:
            kill_at_once(tree_of(restore.pid))
        restore.communicate(timeout=60)
        setup.environment = before
        target.delete()
        volume.rmdir()
        machine.run("umount", "-l", folder)
        folder.rmdir()


def test_programs_of_the_host(setup):
    """restores: programs of the host start meanwhile, also where the container has a directory of theirs
    open, and so does what the restore itself needs"""
    with host_in_reach(setup) as (target, restore, program):
        late = start_in(setup, target, "late", "/bin/sh")
        machine.run("timeout", "-s", "KILL", "10", program)
        time.sleep(1)
        equal(late.poll(), None, "a program of the container, while the restore is under way")
        restore.send_signal(signal.SIGCONT)
        text = restore.communicate(timeout=60)[0]
        equal(restore.returncode, 0, text)
        contains(late.communicate(timeout=60)[0], "went on")


@pytest.mark.long
def test_killed_alone(setup):
    """restores: there, too, all helpers end when snapshotctl is killed"""
    with host_in_reach(setup) as (target, restore, _):
        helpers = [pid for pid in tree_of(restore.pid) if pid != restore.pid]
        late = start_in(setup, target, "late", "/bin/sh")
        restore.kill()
        machine.wait_until(lambda: not any(map(machine.alive, helpers)), "its helpers to end")
        contains(late.communicate(timeout=60)[0], "went on")


def test_killed(setup):
    """restores: all that waits goes on when nsrestore is killed"""
    target = setup.tracer()
    restore, late = paused_restore(setup, target)
    for pid in tree_of(restore.pid):
        if machine.read(f"/proc/{pid}/comm").strip() == "nsrestore":
            os.kill(pid, signal.SIGKILL)
    restore.send_signal(signal.SIGCONT)
    text = restore.communicate(timeout=120)[0]
    equal(restore.returncode != 0, True, f"a failure: {text}")
    expect_all_go_on(target, late)
    target.delete()


def test_captures(setup):
    """checkpoints: a container that could trace CRIU is refused before CRIU starts"""
    for options in ({}, {"user": "1000"}):
        source = setup.tracer(**options)
        text, status = setup.run("checkpoint", "--pid", source.pid, "--id", "traces")
        contains(text, "container-traces")
        equal(status != 0, True, "a refusal")
        equal(inside(source, "/tmp/reached"), "", "what it reached")
        expect_running(source)
        source.delete()


@pytest.mark.long
def test_trusted(setup):
    """checkpoints: CAP_SYS_PTRACE is no reason in a user namespace, in a privileged container, and in one
    that is trusted"""
    command = ["sleep", "1000001"]  # of the smallest image: for a user namespace all files are copied
    for options in ({"userns": True, "caps": ["CAP_SYS_PTRACE"]}, {"privileged": True}):
        source = setup.containerd.run("busybox", setup.here.next_name("trusted"), command, **options)
        setup.must("checkpoint", "--pid", source.pid, "--id", "trusted", "--leave-running")
        source.delete()
    source = setup.containerd.run("busybox", setup.here.next_name("trusted"), command,
                                  caps=["CAP_SYS_PTRACE"])
    text, status = setup.run("checkpoint", "--pid", source.pid, "--id", "trusted")
    contains(text, "container-traces")
    equal(status != 0, True, "a refusal")
    setup.must("checkpoint", "--pid", source.pid, "--id", "trusted", "--trust-container")
    source.delete()
