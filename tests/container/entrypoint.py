# SPDX-License-Identifier: Apache-2.0
"""restore-entrypoint as the first process of real containers: waiting, restored into, falling back."""
import os
import pathlib
import re
import shutil
import signal
import subprocess

import machine
import pytest

from harness import Skip, contains, equal, program

SNAPSHOTCTL = program("src/programs/snapshotctl/snapshotctl")
ENTRYPOINT = program("src/programs/entrypoint/restore-entrypoint")
NAMES = ("restore-entrypoint", "smart-entrypoint", "smart-entrypoint.sh")
# It says what it hears, and ends when told to.
PROGRAM = """
trap 'echo heard TERM; exit 7' TERM
trap 'echo heard HUP' HUP
trap 'echo heard USR1; exit 0' USR1
echo started as $$
while :; do sleep 0.1; done
"""


class Setup:
    def __init__(self, here):
        self.here = here
        self.containerd = here.containerd("2.1", "runc")
        self.programs = here.directory / "programs"
        self.programs.mkdir(mode=0o755)
        shutil.copy(ENTRYPOINT, self.programs / NAMES[0])
        for name in NAMES[1:]:
            (self.programs / name).symlink_to(NAMES[0])
        self.store = here.directory / "store"
        self.saved = False

    def seen(self):
        """For UNTIL_READ: a folder, and its mount."""
        folder = self.here.directory / self.here.next_name("seen")
        folder.mkdir()
        return folder, (folder, "/seen")

    def start(self, *arguments, fault=None, **options):
        environment = {**os.environ, "STASIS_ROOT": str(self.store)}
        environment.pop("STASIS_FAULT", None)
        if fault:
            environment["STASIS_FAULT"] = fault
        return subprocess.Popen([SNAPSHOTCTL, "--progress", "none", *map(str, arguments)],
                                text=True, env=environment, stdin=subprocess.DEVNULL,
                                stdout=subprocess.PIPE, stderr=subprocess.STDOUT, **options)

    def run(self, *arguments, fault=None):
        process = self.start(*arguments, fault=fault)
        return process.communicate(timeout=120)[0], process.returncode

    def must(self, *arguments):
        text, status = self.run(*arguments)
        if status:
            raise AssertionError(f"{arguments}: {status}: {text}")

    def snapshot(self):
        """The program, saved once."""
        if not self.saved:
            source = self.containerd.run("busybox", "source", ["sh", "-c", PROGRAM])
            source.wait_text("started as 1")
            self.must("checkpoint", "--pid", source.pid, "--id", "web")
            self.saved = True
        return "web"

    def wait(self, *words, program=NAMES[0], mounts=(), **options):
        """A container whose first process is the entrypoint."""
        name = self.here.next_name("target")
        return self.containerd.run("busybox", name, [f"/stasis/{program}", *words],
                                   mounts=[(self.programs, "/stasis", "rbind,ro"), *mounts],
                                   **options)

    def restore(self, container):
        self.must("restore", self.snapshot(), "--container-pid", container.pid)
        container.wait_text("restored")

    def restored(self, *words, **options):
        """A container with the program restored into it; and the program's id on the machine."""
        self.snapshot()
        container = self.wait(*words, **options)
        self.restore(container)
        return container, restored_into(container)


def children(pid):
    return [int(word) for word in machine.read(f"/proc/{pid}/task/{pid}/children").split()]


def status_line(pid, name):
    lines = machine.read(f"/proc/{pid}/status").splitlines()
    return next((line.split()[1:] for line in lines if line.startswith(f"{name}:")), [])


def restored_into(container):
    """The restored first process, given away yet or not."""
    depth = len(status_line(container.pid, "NSpid"))
    found = []
    for pid in filter(str.isdigit, os.listdir("/proc")):
        ids = status_line(pid, "NSpid")
        try:
            same = os.readlink(f"/proc/{pid}/ns/net") == \
                os.readlink(f"/proc/{container.pid}/ns/net")
        except OSError:
            continue
        if same and len(ids) > depth and ids[-1] == "1":
            found.append(int(pid))
    equal(len(found), 1, "restored first processes")
    return found[0]


def says(container, part):
    """What a container has written is in its log at last, also when it has ended: but not when its
    task was deleted meanwhile."""
    try:
        machine.wait_until(lambda: part in container.text(), f"{part!r} of {container.id}")
    except machine.Failure as failure:
        raise machine.Failure(f"{failure}; its log has {container.text()!r}") from None


def status_of(container):
    """That of the container when it has ended; ctr tells when the task is deleted."""
    container.wait_gone()
    machine.wait_until(lambda: container.status() == "STOPPED", "the container to stop")
    done = container.runtime.ctr("tasks", "delete", container.id, check=False)
    told = re.search(r"non-zero exit code ([0-9]+)", done.stderr)
    return int(told[1]) if told else done.returncode


@pytest.fixture(name="setup", scope="module")
def setup_in_bed(here):
    return Setup(here)


def test_status_zero(setup):
    """The restored program's end is the container's: 0"""
    container, _ = setup.restored("--wait", "120")
    container.kill(signal.SIGUSR1)
    says(container, "heard USR1")
    equal(status_of(container), 0, "status")


def test_signals_in_status_out(setup):
    """Signals of the runtime reach the restored program, and its status is the container's"""
    container, _ = setup.restored()
    container.kill(signal.SIGHUP)
    container.wait_text("heard HUP")
    equal(container.alive(), True, "goes on")
    container.kill(signal.SIGTERM)
    says(container, "heard TERM")
    equal(status_of(container), 7, "status")


def test_ended_by_a_signal(setup):
    """A restored program that a signal ends: 128 and its number"""
    container, first = setup.restored("/bin/never")
    os.kill(first, signal.SIGKILL)
    equal(status_of(container), 128 + signal.SIGKILL, "status")


def test_ends_at_once(setup):
    """A restored program that ends before it was given away is no lost restore"""
    snapshot = setup.snapshot()
    container = setup.wait("--wait", "120")
    restore = setup.start("restore", snapshot, "--container-pid", container.pid,
                          fault="restore-resumed:stop")
    try:
        machine.wait_until(lambda: status_line(restore.pid, "State")[:1] != ["R"] and
                           (status_line(restore.pid, "State")[:1] == ["T"] or
                            restore.poll() is not None), "the fault point")
        if restore.poll() is not None:
            raise Skip(f"this build has no fault points: {restore.stdout.read()}")
        first = restored_into(container)
        os.kill(first, signal.SIGUSR1)
        machine.wait_until(lambda: not machine.alive(first), "the end of the program")
    finally:
        if restore.poll() is None:
            os.kill(restore.pid, signal.SIGCONT)
    equal((restore.communicate(timeout=60)[0] and 0, restore.returncode), (0, 0), "restore")
    says(container, "heard USR1")
    equal(status_of(container), 0, "status")


def test_orphans_are_reaped(setup):
    """What a probe leaves behind is not taken for a restore, and is reaped"""
    container = setup.wait("--wait", "120")
    container.exec("sh", "-c", "sh -c 'sleep 0.3; exit 3' & exit 0")
    machine.wait_until(lambda: not children(container.pid), "the orphan to be gone")
    equal(container.alive(), True, "still waits")
    setup.restore(container)
    container.exec("sh", "-c", "sh -c 'sleep 0.3; exit 3' & exit 0")
    machine.wait_until(lambda: len(children(container.pid)) == 1, "the second one to be gone")
    container.kill()
    equal(status_of(container), 7, "status")


def test_nothing_for_others_to_reap(setup):
    """A target that reaps nothing keeps no zombie of a restore"""
    container = setup.containerd.run("busybox", "sleeper", ["sleep", "1000"])
    setup.must("restore", setup.snapshot(), "--container-pid", container.pid)
    equal(children(container.pid), [restored_into(container)], "children")
    container.delete()


def test_undone_restore(setup):
    """A restore that fails and is undone is none; the next one counts"""
    container = setup.wait("--wait", "120")
    _, status = setup.run("restore", setup.snapshot(), "--container-pid", container.pid,
                          fault="restore-resumed")
    if status == 0:
        raise Skip("this build has no fault points")
    equal(container.alive(), True, "still waits")
    setup.restore(container)
    container.kill()
    equal(status_of(container), 7, "status")


def test_restore_across_the_timeout(setup):
    """A restore that is under way when the time is over is waited for"""
    snapshot = setup.snapshot()
    container = setup.wait("--wait", "1", "/bin/never")
    restore = setup.start("restore", snapshot, "--container-pid", container.pid,
                          fault="restore-resumed:stop")
    try:
        machine.wait_until(lambda: status_line(restore.pid, "State")[:1] == ["T"] or
                           restore.poll() is not None, "the fault point")
        if restore.poll() is not None:
            raise Skip(f"no time, or no fault points: {restore.stdout.read()}")
        # Time does not show what it waits for; its own clock has to run out.
        machine.wait_until(lambda: age(container.pid) > 2, "two seconds")
        equal(container.alive(), True, "still waits")
    finally:
        if restore.poll() is None:
            os.kill(restore.pid, signal.SIGCONT)
    restore.communicate(timeout=60)
    equal(restore.returncode, 0, "restore")
    container.wait_text("restored")
    container.kill()
    equal(status_of(container), 7, "status")


def test_timeout_before_the_first_change(setup):
    """The time is over while a restore still checks the snapshot: the command runs, and stays alone"""
    container = setup.wait("--wait", "2", "sh", "-c", "echo cold; exec sleep 1000")
    restore = setup.start("restore", setup.snapshot(), "--container-pid", container.pid,
                          fault="restore-check:stop")
    try:
        machine.wait_until(lambda: status_line(restore.pid, "State")[:1] == ["T"] or
                           restore.poll() is not None, "the fault point")
        if restore.poll() is not None:
            raise Skip(f"no time, or no fault points: {restore.stdout.read()}")
        says(container, "cold")
    finally:
        if restore.poll() is None:
            os.kill(restore.pid, signal.SIGCONT)
    contains(restore.communicate(timeout=60)[0], "target-started")
    equal((restore.returncode != 0, container.alive()), (True, True), "failure, and alive")
    equal(children(container.pid), [], "children")


def age(pid):
    ticks = int(machine.read(f"/proc/{pid}/stat").rpartition(")")[2].split()[19])
    return float(machine.read("/proc/uptime").split()[0]) - ticks / os.sysconf("SC_CLK_TCK")


def test_termination_request(setup):
    """An end that is asked for while it waits"""
    container = setup.wait("sleep", "1000", env={"RESTORE_WAIT_TIMEOUT": "0"})
    container.wait_text("waiting for")
    container.kill(signal.SIGTERM)
    equal(status_of(container), 128 + signal.SIGTERM, "status")


# containerd loses what a container has written to standard error just before it ended. So commands
# end when their output was read.
UNTIL_READ = "until [ -e /seen/all ]; do sleep 0.1; done"


def test_timeout(setup):
    """No restore in time: the command is started, with all signals as they were"""
    seen, mount = setup.seen()
    container = setup.wait("--", "sh", "-c",
                           f"grep SigBlk /proc/$$/status; echo cold $$; {UNTIL_READ}; exit 5",
                           mounts=[mount], env={"RESTORE_WAIT_TIMEOUT": "1"})
    for part in ("Falling back", "SigBlk:\t0000000000000000", "cold 1"):
        says(container, part)
    (seen / "all").touch()
    equal(status_of(container), 5, "status")
    alone = setup.wait("--wait", "1")
    equal(status_of(alone), 1, "status without a command")


def test_failed(setup):
    """An agent says that the restore failed: cold start at once"""
    control = setup.here.directory / "control"
    control.mkdir()
    seen, mount = setup.seen()
    container = setup.wait("sh", "-c", f"echo cold; {UNTIL_READ}",
                           mounts=[(control, "/control"), mount],
                           env={"RESTORE_WAIT_TIMEOUT": "0", "SNAPSHOT_CONTROL_DIR": "/control"})
    container.wait_text("waiting for")
    (control / "restore-failed").write_text("done\n")
    says(container, "Falling back")
    says(container, "cold")
    (seen / "all").touch()
    equal(status_of(container), 0, "status")


def test_no_snapshot(setup):
    """smart-entrypoint starts the command at once when there is nothing to wait for"""
    missing = {"DYN_CHECKPOINT_HASH": "web", "DYN_CHECKPOINT_PATH": "/nowhere"}
    for name, env, reason in ((NAMES[1], {}, "DYN_CHECKPOINT_HASH is not set"),
                              (NAMES[2], {}, "DYN_CHECKPOINT_HASH is not set"),
                              (NAMES[1], missing, "there is no /nowhere/web")):
        seen, mount = setup.seen()
        container = setup.wait("sh", "-c", f"echo cold; {UNTIL_READ}; exit 4", program=name, mounts=[mount],
                               env=env)
        says(container, f"cold start: {reason}")
        says(container, "cold\n")
        (seen / "all").touch()
        equal(status_of(container), 4, "status")
    nothing = setup.wait(program=NAMES[1])
    equal(status_of(nothing), 1, "status without a command")


def test_a_snapshot(setup):
    """smart-entrypoint waits when it sees our snapshot, and is restored into"""
    setup.snapshot()
    (setup.store / "web/checkpoint.done").write_text('{"success": true}')
    container, _ = setup.restored("sh", "-c", "echo cold; exit 4", program=NAMES[2],
                                  mounts=[(setup.store, "/checkpoints", "rbind,ro")],
                                  env={"DYN_CHECKPOINT_HASH": "web"})
    container.kill()
    says(container, "there is a snapshot in /checkpoints/web")
    equal(status_of(container), 7, "status")


def test_login(setup):
    """Somebody who has logged in can restore into a container, and the program does not get that audit id"""
    login = pathlib.Path("/proc/self/loginuid")
    if not login.exists():
        raise Skip("this kernel has no audit ids")
    snapshot, container = setup.snapshot(), setup.wait("sh", "-c", "exit 4")
    process = setup.start("restore", snapshot, "--container-pid", container.pid,
                          preexec_fn=lambda: login.write_text("1234"))
    text = process.communicate(timeout=120)[0]
    equal(process.returncode, 0, text)
    equal(machine.read(f"/proc/{restored_into(container)}/loginuid"), machine.read(f"/proc/{container.pid}/loginuid"))


def test_bad_usage(setup):
    """Wrong options: status 2"""
    # Not as first processes: the output of a container that ends at once may be lost.
    container = setup.wait("sleep", "1000")
    for words in (["--fly"], ["--wait"], ["--wait", "soon", "true"], ["--wait", "-1", "true"]):
        # Under load, ctr also loses the output of such a program now and then.
        for _ in range(5):
            done = container.exec(f"/stasis/{NAMES[0]}", *words, check=False)
            if done.stderr:
                break
        contains(done.stderr, "usage:")
        equal(done.returncode, 2, f"status of {words}")
    missing = setup.wait("--wait", "1", "/bin/never")
    equal(status_of(missing), 127, "status of a command that is not there")
