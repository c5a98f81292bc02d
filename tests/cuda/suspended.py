# SPDX-License-Identifier: Apache-2.0
"""snapshotctl suspend and resume, on the stand-in for the driver.

The workload never pauses: its threads count in device memory while that leaves and returns. What has
to hold after whatever went wrong: it runs, or it is suspended and `resume` brings it back; and all
its device memory has the checksums of before.
"""

import os
import pathlib
import signal
import subprocess
import sys
import threading
import types

import pytest
from support import GPU_A, GPU_B, WAIT, Snapshotctl, program, status_field

from harness import alive, check, tree, wait_until
from harness.processes import kill_at_once, read

pytestmark = pytest.mark.fake_only
FAULTS = pathlib.Path(__file__).resolve().parents[2] / "src/base/basic/fault-points.def"
IPC_WORKLOAD = pathlib.Path(__file__).parent / "ipc-workload.py"
SHARING_WORKLOAD = IPC_WORKLOAD.with_name("sharing-workload.py")
# The GPU that the stand-in has if no other is named, with less memory, and who uses it.
GPU = "gpu GPU-fa6e0000-0000-4000-8000-000000000001 1000 0 Fake H200"
USE = "use GPU-fa6e0000-0000-4000-8000-000000000001"
DIRECT = ("--memory", "100,5M,30M", "--segments", "2", "--threads", "2", "--churn")


def points(prefix):
    names = [line.split('"')[1] for line in FAULTS.read_text().splitlines()
             if line.startswith("FAULT")]
    return [name for name in names if name.startswith(prefix)]


def inner_pid(pid):
    return status_field(pid, pid, "NSpid").split()[-1]


class Subject:
    """A workload of `snapshotctl run`, and what it says."""

    def __init__(self, setup, *command, name="one", memory="direct", ready="ready"):
        self.tool = Snapshotctl(setup)
        self.setup, self.name, self.lines, self.count = setup, name, 0, 0
        self.files = setup.folder / f"bytes of {name}"
        self.files.mkdir()
        self.pid = self.tool.must("run", "--detach", "--gpu-memory", memory, "--name", name, "--",
                                  *(command or (program("CUDA_DIRECT_WORKLOAD"), *DIRECT)))["pid"]
        self.expect(ready)
        self.sums = None if command else self.ask_sums()

    def log_lines(self):
        return self.tool.run("logs", self.name).stdout.splitlines()

    def expect(self, beginning):
        line = wait_until(lambda: (self.log_lines() + [None] * (self.lines + 1))[self.lines],
                          f"\"{beginning}\" of the workload")
        self.lines += 1
        check(line.startswith(beginning), f"it says \"{line}\", not \"{beginning}\"")
        return line

    def ask_sums(self):
        os.kill(self.pid, signal.SIGUSR2)
        return self.expect("sums").split()[2:]

    def ask(self):
        os.kill(self.pid, signal.SIGUSR1)
        self.count += 1

    def verify(self):
        self.ask()
        self.expect(f"ok {self.count}")
        sums = self.sums and self.ask_sums()
        check(sums == self.sums, f"{sums} instead of {self.sums}")

    def state(self):
        return next(w["state"] for w in self.tool.must("ps")["workloads"] if w["name"] == self.name)

    def suspend(self, *arguments):
        return self.tool.must("suspend", self.name, "--to", self.files, *arguments)

    def resume(self, *arguments):
        return self.tool.must("resume", self.name, *arguments)

    def faulted(self, fault, *arguments):
        environment = {**self.setup.environment, "STASIS_FAULT": fault}
        return subprocess.run(
            [program("SNAPSHOTCTL"), "--root", str(self.setup.folder / "store"), "--progress",
             "none", *map(str, arguments)], env=environment, stdin=subprocess.DEVNULL,
            capture_output=True, text=True, timeout=WAIT)

    def started(self, *arguments, **environment):
        return subprocess.Popen(
            [program("SNAPSHOTCTL"), "--root", str(self.setup.folder / "store"),
             *map(str, arguments)], env={**self.setup.environment, **environment},
            stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def expect_refused(self, code, *arguments, status=1):
        done = self.tool.run(*arguments)
        check(done.returncode == status and code in done.stdout, f"{code}: {done}")

    def close(self):
        self.tool.run("stop", self.name, "--timeout", "0")


@pytest.fixture(name="subject")
def running_subject(request, setup):
    """The marker `subject` of a test has the arguments for Subject."""
    marker = request.node.get_closest_marker("subject", pytest.mark.subject.mark)
    subject = Subject(setup, *marker.args, **marker.kwargs)
    yield subject
    subject.close()


def test_takes_turns(subject):
    for _ in range(3):
        result = subject.suspend()
        check(result["bytes"] >= 35 << 20, str(result))
        check(subject.state() == "suspended", "ps tells")
        check(subject.setup.state(subject.pid) == "checkpointed", "its CUDA state is saved")
        check(any(subject.files.iterdir()), "its memory is where it was asked for")
        subject.ask()
        check(len(subject.log_lines()) == subject.lines, "calls wait")
        subject.resume()
        subject.expect(f"ok {subject.count}")
        subject.verify()
        check(subject.state() == "running" and not any(subject.files.iterdir()), "nothing is left")


def test_suspend_fails_or_is_killed(subject):
    # At every step; another command may come at once.
    check(len(points("suspend-")) > 3, "there are fault points")
    for point in points("suspend-"):
        for how in ("", ":kill"):
            done = subject.faulted(point + how, "suspend", subject.name, "--to", subject.files)
            check(done.returncode == (-signal.SIGKILL if how else 1), f"{point}{how}: {done}")
            resumed = subject.tool.run("resume", subject.name)
            suspended = how and point == "suspend-settled"
            check(resumed.returncode == (0 if suspended else 1) and
                  (suspended or "not-suspended" in resumed.stdout), f"{point}{how}: {resumed}")
            subject.verify()
            check(not any(subject.files.iterdir()), f"{point}{how}: nothing is left")


@pytest.mark.long
def test_resume_fails_or_is_killed(subject):
    check(len(points("resume-")) > 3, "there are fault points")
    for point in points("resume-"):
        for how in ("", ":kill"):
            subject.suspend()
            done = subject.faulted(point + how, "resume", subject.name)
            check(not how or done.returncode == -signal.SIGKILL, f"{point}{how}: {done}")
            again = subject.tool.run("resume", subject.name)
            stayed = point in ("resume-loaded", "resume-ready")
            check(again.returncode == (0 if stayed else 1) and
                  (stayed or "not-suspended" in again.stdout), f"{point}{how}: {again}")
            subject.verify()
            check(not any(subject.files.iterdir()), f"{point}{how}: nothing is left")


@pytest.mark.long
def test_killed_at_any_moment(subject):
    # Not only where somebody thought of it.
    for number in range(24):
        verb = ("suspend", subject.name, "--to", subject.files)
        if subject.state() == "suspended":
            verb = ("resume", subject.name)
        with subject.started(*verb) as command:
            timer = threading.Timer(0.02 * (number + 1), command.kill)
            timer.start()
            command.wait()
            timer.cancel()
        # Waits until the helpers of the one that was killed are done.
        subject.tool.run("resume", subject.name)
        subject.verify()
    check(not any(subject.files.iterdir()), "nothing is left")


def names_with_keeper(root, alone):
    names = {pid: read(f"/proc/{pid}/comm").strip() for pid in tree(root)}
    return names if alone or "stasis-keeper" in names.values() else None


@pytest.mark.long
def test_killed_with_its_helpers(subject):
    # All but the keeper, which is there for this.
    for point, stays in (("suspend-locked", False), ("suspend-saved", False),
                         ("suspend-settled", True), ("resume-loaded", True),
                         ("resume-ready", True), ("resume-ended", False)):
        verb = ("suspend", subject.name, "--to", subject.files)
        if point.startswith("resume"):
            subject.suspend()
            verb = ("resume", subject.name)
        with subject.started(*verb, STASIS_FAULT=f"{point}:stop") as command:
            wait_until(lambda pid=command.pid: status_field(pid, pid, "State")[0] == "T",
                       f"the stop at {point}")
            # It has its name when it has begun; a resume has none before there is something to keep.
            names = wait_until(lambda pid=command.pid, alone=point == "resume-loaded":
                               names_with_keeper(pid, alone), f"the keeper at {point}")
            kill_at_once([pid for pid, name in names.items() if name != "stasis-keeper"])
        resumed = subject.tool.run("resume", subject.name)
        check(resumed.returncode == (0 if stays else 1), f"{point}: {resumed}")
        subject.verify()
        check(not any(subject.files.iterdir()), f"{point}: nothing is left")


def test_what_does_not_go_while_suspended(setup, subject):
    subject.expect_refused("not-suspended", "resume", subject.name)
    subject.suspend()
    for verb in ("suspend", "checkpoint", "preflight"):
        subject.expect_refused("workload-suspended", verb, subject.name, status=3)
        subject.expect_refused("workload-suspended", verb, "--pid", subject.pid, status=3)
    subject.expect_refused("workload-exists", "run", "--detach", "--name", subject.name, "--",
                           "true")
    os.kill(subject.pid, signal.SIGSTOP)
    subject.expect_refused("process-stopped", "resume", subject.name, status=3)
    os.kill(subject.pid, signal.SIGCONT)
    subject.resume()
    subject.verify()
    subject.suspend()
    subject.tool.must("stop", subject.name, "--timeout", "0")
    check(not any(subject.files.iterdir()), "its memory went with it")
    check(not list((setup.folder / "store" / ".suspended").iterdir()), "nothing is left")


def test_ended_while_suspended(setup, subject):
    subject.suspend()
    os.kill(subject.pid, signal.SIGKILL)
    wait_until(lambda: subject.state() == "ended", "its end")
    subject.expect_refused("workload-ended", "resume", subject.name)
    other = Subject(setup, name="two")
    try:
        check(not any(subject.files.iterdir()), "the next command removes what it had")
    finally:
        other.close()


def test_needs_room(setup, subject):
    gpus = (f"gpu {GPU_A} 1000 0 Fake H200",)
    setup.machine(*gpus, f"use {GPU_A} {subject.pid} 900000000")
    subject.expect_refused("suspend-space", "suspend", subject.name, "--to", subject.files, status=3)
    subject.verify()


@pytest.mark.long
@pytest.mark.subject(sys.executable, SHARING_WORKLOAD, "closed")
def test_zeros_need_no_room(subject):
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=4m", "small", subject.files], check=True)
    try:
        subject.suspend()
        subject.resume()
        subject.verify()  # fills its 8 MiB
        subject.expect_refused("suspend-space", "suspend", subject.name, "--to", subject.files, status=3)
        subject.verify()
    finally:
        subprocess.run(["umount", subject.files], check=True)


def test_stays_suspended_with_damaged_files(subject):
    subject.suspend()
    shard = max(subject.files.glob("*/bulk/[0-9]*"), key=lambda path: path.stat().st_size)
    contents = shard.read_bytes()
    shard.write_bytes(bytes([contents[0] ^ 1]) + contents[1:])
    subject.expect_refused("suspension-damaged", "resume", subject.name)
    shard.write_bytes(contents)
    subject.resume()
    subject.verify()


@pytest.mark.long
def test_stays_suspended_without_room_on_the_gpu(setup, subject):
    setup.machine(GPU, f"{USE} {subject.pid} 600")
    subject.suspend()
    setup.machine(GPU, f"{USE} {os.getpid()} 401")
    subject.expect_refused("cuda-gpu-full", "resume", subject.name, status=3)
    # What nobody could know before.
    for line in ("fail create 2", f"fail-pid {subject.pid} restore 2", "crash restore"):
        setup.machine(GPU, line)
        done = subject.tool.run("resume", subject.name)
        check(done.returncode == 1 and "cuda-" in done.stdout, f"{line}: {done}")
        check(subject.state() == "suspended", f"{line}: it stays suspended")
    setup.machine(GPU)
    subject.resume()
    subject.verify()


@pytest.mark.subject(memory="driver")
@pytest.mark.long
def test_suspend_fails_when_others_have_taken_the_gpu(setup, subject):
    # The workload can't continue yet. What the message advises brings it back.
    setup.machine(GPU, f"{USE} {subject.pid} 600", f"{USE} {os.getpid()} 500")
    done = subject.faulted("suspend-saved", "suspend", subject.name)
    for words in ("code: cuda-gpu-taken", "suspend-saved", f"process {os.getpid()} (", "--toggle"):
        check(done.returncode != 0 and words in done.stderr, f"{words}: {done}")
    done = subject.tool.run("suspend", subject.name)
    check("checkpoint-running" in done.stdout and "already saved" in done.stdout, str(done))
    setup.machine(GPU)
    done = setup.cuda_checkpoint("--toggle", "--pid", subject.pid)
    check(done.returncode == 0, str(done))
    subject.verify()
    subject.suspend()
    subject.resume()
    subject.verify()


@pytest.mark.long
def test_suspend_fails_in_the_driver(setup, subject):
    # Memory that has been away is not exported any more, so that comes first.
    for line in ("fail export 999", "fail lock 999", "fail checkpoint 999", "crash checkpoint",
                 "busy"):
        setup.machine(line)
        done = subject.tool.run("suspend", subject.name, "--to", subject.files, "--timeout", "1")
        check(done.returncode != 0, f"{line}: {done}")
        setup.machine()
        subject.verify()
        check(subject.state() == "running" and not any(subject.files.iterdir()), line)


@pytest.mark.subject(memory="driver")
def test_memory_through_the_driver(subject):
    # Without the library it lies in the process itself.
    subject.suspend()
    check(subject.setup.state(subject.pid) == "checkpointed", "its CUDA state is saved")
    subject.resume()
    subject.verify()


@pytest.mark.long
@pytest.mark.subject(sys.executable, IPC_WORKLOAD, "--stay", ready="ok")
def test_shared_memory_that_one_process_gets_late(subject):
    # The other one runs already, so a second resume must not make a second copy.
    subject.suspend()
    subject.setup.machine(f"fail-pid {inner_pid(tree(subject.pid)[-1])} import 999")
    subject.expect_refused("gpu-memory-failed", "resume", subject.name)
    subject.setup.machine()
    subject.tool.run("resume", subject.name)
    subject.verify()


@pytest.mark.subject(sys.executable, IPC_WORKLOAD, "--stay", ready="ok")
def test_memory_that_processes_share(subject):
    child = tree(subject.pid)[-1]
    for _ in range(2):
        subject.suspend()
        subject.resume()
        subject.verify()
    subject.expect_refused("gpu-memory-shared", "suspend", "--pid", child, status=3)
    subject.verify()


def suspend_and_save(subject):
    subject.suspend()
    subject.resume()
    subject.verify()
    done = subject.tool.run("checkpoint", subject.name, "--leave-running")
    check(done.returncode == 0 and "gpu-memory-copied" not in done.stderr, str(done))
    subject.verify()


@pytest.mark.long
@pytest.mark.subject(sys.executable, SHARING_WORKLOAD, "kept_descriptor")
def test_memory_that_was_exported_twice(subject):
    suspend_and_save(subject)


@pytest.mark.parametrize("kind", ["closed", "ended"])
@pytest.mark.long
def test_memory_that_is_no_longer_shared(setup, kind):
    subject = Subject(setup, sys.executable, SHARING_WORKLOAD, kind)
    try:
        suspend_and_save(subject)
    finally:
        subject.close()


@pytest.mark.long
@pytest.mark.subject(sys.executable, SHARING_WORKLOAD, "open")
def test_memory_that_is_also_shared_outside(subject):
    environment = {**subject.setup.environment, "LD_PRELOAD": program("GPUMEM_LIBRARY")}
    with subprocess.Popen([sys.executable, SHARING_WORKLOAD, "outsider", subject.log_lines()[0].split()[1]],
                          env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as outsider:
        check(outsider.stdout.readline() == b"ready\n", "the other process has opened the memory")
        subject.expect_refused("gpu-memory-shared", "suspend", subject.name, status=3)
        subject.verify()
    suspend_and_save(subject)


@pytest.mark.long
@pytest.mark.subject(sys.executable, SHARING_WORKLOAD, "never_mapped")
def test_imported_memory_of_unknown_size(subject):
    for command in ("suspend", "checkpoint"):
        subject.expect_refused("gpu-memory-unmapped", command, subject.name, status=3)
        subject.verify()


@pytest.mark.long
@pytest.mark.subject(sys.executable, IPC_WORKLOAD, "--stay", "--small", ready="ok")
def test_small_memory_that_processes_share(subject):
    # The driver would hang with the process that has opened it, and that has no other memory.
    subject.expect_refused("gpu-memory-ipc-small", "suspend", subject.name, status=3)
    subject.verify()


@pytest.mark.subject(sys.executable, IPC_WORKLOAD, "--stay", ready="ok")
def test_second_resume_after_a_failed_mapping(subject):
    # The program must not compute in the first copy, and later hand over the second one.
    subject.suspend()
    subject.setup.machine(*(f"fail-pid {inner_pid(pid)} map 999" for pid in tree(subject.pid)))
    subject.expect_refused("gpu-memory-failed", "resume", subject.name)
    subject.setup.machine()
    subject.resume()
    subject.verify()
    subject.suspend()
    subject.resume()
    subject.verify()


@pytest.mark.long
def test_interrupted(subject):
    # By Ctrl-C, at any moment: the one or the other.
    for number in range(8):
        with subject.started("suspend", subject.name, "--to", subject.files) as command:
            threading.Timer(0.04 * (number + 1), command.send_signal, [signal.SIGINT]).start()
            done = command.wait()
        check(subject.state() == ("running" if done else "suspended"), f"exit status {done}")
        if done == 0:
            subject.resume()
        subject.verify()


@pytest.mark.long
def test_worker_that_hangs(setup, subject):
    setup.machine("hang blocking-event")
    subject.expect_refused("helper-hung", "suspend", subject.name, "--to", subject.files,
                           "--timeout", "1")
    setup.machine()
    check(subject.state() == "running" and not any(subject.files.iterdir()), "nothing is left")
    subject.verify()
    subject.suspend()
    setup.machine("hang blocking-event")
    subject.expect_refused("helper-hung", "resume", subject.name, "--timeout", "1")
    setup.machine()
    subject.resume()
    subject.verify()


def test_trees_of_others(setup):
    workload = setup.workload("--processes", 2)
    tool = Snapshotctl(setup)
    with subprocess.Popen(["sleep", "60"]) as sleeper:
        done = tool.run("suspend", "--pid", sleeper.pid)
        sleeper.kill()
    check("cuda-no-state" in done.stdout, str(done))
    tool.must("suspend", "--pid", workload.pid)
    check(all(setup.state(pid) == "checkpointed" for pid in workload.pids), "all processes")
    tool.must("resume", "--pid", workload.pid)
    workload.verify()


@pytest.mark.long
def test_a_part_of_a_workload(setup):
    # Its memory is not in its process, so that nothing can save the whole.
    subject = Subject(setup, "sh", "-c", '"$@" & "$@" & wait', "sh", program("CUDA_DIRECT_WORKLOAD"), *DIRECT)
    other_root = Snapshotctl(types.SimpleNamespace(folder=setup.folder / "other", environment=setup.environment))
    try:
        subject.expect("ready")
        running, suspended = tree(subject.pid)[1:]
        for tool, code in ((subject.tool, "workload-suspended"), (other_root, "checkpoint-running")):
            tool.must("suspend", "--pid", suspended, "--to", subject.files)
            for verb in ("suspend", "checkpoint"):
                done = subject.tool.run(verb, subject.name)
                check(done.returncode != 0 and code in done.stdout, f"{verb}, {code}: {done}")
                states = setup.state(running), setup.state(suspended)
                check(states == ("running", "checkpointed"), f"after {verb}: {states}")
            if tool is subject.tool:
                check(subject.state() == "suspended", "ps tells")
                subject.resume()
            else:
                tool.must("resume", "--pid", suspended)
            check(setup.state(suspended) == "running", "it is back")
    finally:
        subject.close()


@pytest.mark.long
def test_two_programs_begin_at_once(setup):
    # The slower one lets its own processes run again, and none that the other has saved.
    subject = Subject(setup, "sh", "-c", '"$@" & "$@" & wait', "sh", program("CUDA_DIRECT_WORKLOAD"),
                      "--memory", "5M")
    other_root = Snapshotctl(types.SimpleNamespace(folder=setup.folder / "other", environment=setup.environment))
    slow = setup.folder / "slow"
    slow.write_text("hang lock\n")
    try:
        subject.expect("ready")
        first, second = tree(subject.pid)[1:]
        with subject.started("suspend", subject.name, FAKE_CUDA_CONFIG=str(slow)) as command:
            # It has a keeper when it has seen that nobody saves the processes. The first one keeps it.
            try:
                wait_until(lambda: names_with_keeper(command.pid, False), "the keeper")
                faster = other_root.run("suspend", "--pid", second, "--to", subject.files)
            finally:
                slow.write_text("")
            check(command.wait() != 0 and faster.returncode == 0, f"one succeeds: {faster}")
        states = setup.state(first), setup.state(second)
        check(states == ("running", "checkpointed"), str(states))
        done = other_root.run("resume", "--pid", second)
        check(done.returncode == 0 and setup.state(second) == "running", f"it is back: {done}")
    finally:
        subject.close()


@pytest.mark.long
def test_members_outlive_the_first_process(setup):
    workload = setup.workload(wrapper=("sh", "-c", '"$@" & wait', "sh"))
    tool = Snapshotctl(setup)
    tool.must("suspend", "--pid", workload.process.pid)
    os.kill(workload.process.pid, signal.SIGKILL)
    wait_until(lambda: not alive(workload.process.pid), "the end of the shell")
    tool.must("run", "--detach", "--name", "other", "--", "true")  # removes what is left of ended ones
    tool.must("resume", "--pid", workload.pid)
    workload.verify()


def test_another_gpu(setup, subject):
    first = "GPU-fa6e0000-0000-4000-8000-000000000001"
    gpus = (f"gpu {first} 143771 0 Fake H200", f"gpu {GPU_B} 143771 1 Fake H200")
    setup.machine(*gpus)
    subject.suspend()
    setup.machine(*gpus, f"use {first} {os.getpid()} 143771")
    subject.resume("--device-map", f"{first}={GPU_B},{GPU_B}={first}")
    subject.verify()
