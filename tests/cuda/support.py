# SPDX-License-Identifier: Apache-2.0
"""What the suites of this folder share: the machine as the stand-in driver sees it, workloads, owners of
CUDA workers, and snapshotctl."""
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import tempfile
import threading

from harness import Failure, check, children, programs, tree, wait_until

WAIT = 180
GPU_A = "GPU-aaaaaaaa-0000-4000-8000-000000000001"
GPU_B = "GPU-bbbbbbbb-0000-4000-8000-000000000002"
GPU_C = "GPU-cccccccc-0000-4000-8000-000000000003"

# Paths in the build directory.
PROGRAMS = {
    "CRIU_PLUGINS": "src/host/criu/plugin",
    "CUDA_CHECKPOINT": "src/programs/cuda-checkpoint/cuda-checkpoint",
    "CUDA_DIRECT_WORKLOAD": "tests/cuda/cuda-direct-workload",
    "CUDA_DRIVER_RULES": "tests/cuda/cuda-driver-rules",
    "CUDA_ODD_WORKLOAD": "tests/cuda/cuda-odd-workload",
    "CUDA_OWNER": "tests/cuda/cuda-owner",
    "CUDA_PAIR_WORKLOAD": "tests/cuda/cuda-pair-workload",
    "CUDA_RANK_WORKLOAD": "tests/cuda/cuda-rank-workload",
    "CUDA_SOCKET_RANK_WORKLOAD": "tests/cuda/cuda-socket-rank-workload",
    "CUDA_WORKLOAD": "tests/cuda/cuda-workload",
    "FAKE_CUDA": "tests/lib/fake-cuda",
    "GPUMEM_LIBRARY": "src/host/gpu/memory/libstasis-gpumem.so",
    "SNAPSHOTCTL": "src/programs/snapshotctl/snapshotctl",
}


def program(name):
    """An environment variable of that name comes first: GPU machines have no build directory."""
    return os.environ.get(name) or programs.program(PROGRAMS[name])


def status_field(pid, tid, name):
    text = pathlib.Path(f"/proc/{pid}/task/{tid}/status").read_text()
    return re.search(rf"^{name}:\s*(.*)$", text, re.M).group(1)


class Setup:
    """A temporary folder, the machine as the stand-in sees it, and everything started in a test."""

    def __init__(self, criu, real):
        self.folder = pathlib.Path(tempfile.mkdtemp(prefix="cuda-suite-"))
        self.config = self.folder / "machine"
        self.config.write_text("")
        self.images = self.folder / "images"
        self.images.mkdir()
        self.workloads = []
        self.owners = []
        self.environment = dict(os.environ)
        self.criu_program = criu
        self.real = real
        if not real:
            self.environment["LD_LIBRARY_PATH"] = program("FAKE_CUDA")
            self.environment["FAKE_CUDA_CONFIG"] = str(self.config)

    def machine(self, *lines):
        """Replaces the stand-in's configuration at once."""
        new = self.folder / "machine.new"
        new.write_text("".join(line + "\n" for line in lines))
        new.rename(self.config)

    def workload(self, *arguments, wrapper=(), descriptors=()):
        return self.started([program("CUDA_WORKLOAD"), "--megabytes", "4", *arguments], wrapper,
                            descriptors)

    def direct_workload(self, *arguments):
        return self.started([program("CUDA_DIRECT_WORKLOAD"), *arguments])

    def started(self, command, wrapper=(), descriptors=()):
        workload = Workload(self, [*wrapper, *map(str, command)], bool(wrapper), descriptors)
        self.workloads.append(workload)
        workload.wait_line("ready")
        workload.pids = tree(workload.pid)
        return workload

    def owner(self, *arguments):
        owner = Owner(self)
        self.owners.append(owner)
        owner.ok("start")
        return owner

    def cuda_checkpoint(self, *arguments, environment=None):
        return subprocess.run([program("CUDA_CHECKPOINT"), *map(str, arguments)],
                              env={**self.environment, **(environment or {})},
                              stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=WAIT)

    def state(self, pid):
        answer = self.cuda_checkpoint("--get-state", "--pid", pid)
        return answer.stdout.strip() or answer.stderr.splitlines()[0]

    def criu(self, *arguments, environment=None):
        return subprocess.run(self.criu_command(*arguments),
                              env={**self.environment, **(environment or {})},
                              stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=WAIT)

    def criu_command(self, verb, *arguments):
        return [self.criu_program, verb, "-v4", "-D", str(self.images),
                "-o", f"{verb}.log", "--shell-job", *map(str, arguments)]

    def log(self, verb):
        try:
            return (self.images / f"{verb}.log").read_text(errors="replace")
        except FileNotFoundError:
            return ""

    def close(self):
        for owner in self.owners:
            owner.close()
        for workload in self.workloads:
            workload.close()
        shutil.rmtree(self.folder, ignore_errors=True)


class Workload:
    def __init__(self, setup, command, wrapped, descriptors):
        self.setup = setup
        self.count = 0
        self.lines = 0
        self.output = setup.folder / f"output.{len(setup.workloads)}"
        with self.output.open("ab") as output:
            self.process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=output, stderr=output,
                env=setup.environment, pass_fds=descriptors, start_new_session=True)
        # A dumped process ends; its zombie would keep the id that a restore needs.
        threading.Thread(target=self.process.wait, daemon=True).start()
        self.pid = self.process.pid
        if wrapped:
            self.pid = wait_until(lambda: next(iter(children(self.process.pid)), None),
                                  "the workload")
        self.pids = [self.pid]

    def read(self):
        return self.output.read_text(errors="replace").splitlines()

    def wait_line(self, expected):
        line = wait_until(lambda: (self.read() + [None] * (self.lines + 1))[self.lines],
                          f"\"{expected}\" of the workload")
        self.lines += 1
        check(re.fullmatch(expected, line), f"the workload says \"{line}\", not \"{expected}\"")
        return line

    def verify(self):
        os.kill(self.pid, signal.SIGUSR1)
        self.count += 1
        self.wait_line(f"ok {self.count}")

    def sums(self):
        """Of a direct workload: launches, and the checksums of its memory."""
        os.kill(self.pid, signal.SIGUSR2)
        launches, *sums = self.wait_line("sums .*").split()[1:]
        return int(launches), sums

    def gpus(self):
        os.kill(self.pid, signal.SIGUSR2)
        return self.wait_line("gpu .*").split()[1:]

    def ended(self):
        """All of it, zombies too: their ids have to be free for a restore."""
        for pid in self.pids:
            wait_until(lambda p=pid: not pathlib.Path(f"/proc/{p}").exists(), f"the end of {pid}")

    def close(self):
        for pid in set(tree(self.pid)) | set(self.pids):
            try:
                os.kill(pid, signal.SIGKILL)
            except ProcessLookupError:
                pass


class Owner:
    """tests/cuda/owner.c: a program that owns a CUDA worker."""

    def __init__(self, setup):
        self.setup = setup
        # Its worker, CRIU and the scripts of that are in one process group.
        self.process = subprocess.Popen([program("CUDA_OWNER")], stdin=subprocess.PIPE,
                                        stdout=subprocess.PIPE, text=True, bufsize=1,
                                        env=setup.environment, start_new_session=True)

    def send(self, *words):
        self.process.stdin.write(" ".join(map(str, words)) + "\n")
        self.process.stdin.flush()

    def receive(self):
        answer = self.process.stdout.readline().strip()
        if not answer:
            raise Failure("the owner is gone")
        return answer

    def ask(self, *words):
        self.send(*words)
        return self.receive()

    def ok(self, *words):
        answer = self.ask(*words)
        check(answer.split()[0] == "ok", f"{words}: {answer}")
        return answer[3:].strip()

    def error(self, code, *words):
        answer = self.ask(*words)
        check(answer.startswith(f"error {code} -"), f"{words}: {answer} instead of {code}")
        return answer

    def find(self, pid):
        found = self.ok("find", *tree(pid)).split()
        return [tuple(map(int, pair.split(":"))) for pair in found]

    def worker(self):
        return int(self.ok("worker-pid").split()[0])

    def criu(self, verb, *arguments):
        return int(self.ok("criu", *self.setup.criu_command(
            verb, "-L", program("CRIU_PLUGINS"), *arguments)))

    def kill(self, group=False):
        if group:
            os.killpg(self.process.pid, signal.SIGKILL)
        else:
            os.kill(self.process.pid, signal.SIGKILL)
        wait_until(self.ended, "the end of the owner")

    def ended(self):
        """It stays a zombie, which keeps the number of its process group from being given to others."""
        return os.waitid(os.P_PID, self.process.pid, os.WEXITED | os.WNOWAIT | os.WNOHANG)

    def close(self):
        """Ends the owner, and what it has left: the script of a CRIU that was killed still waits."""
        if self.process.returncode is not None:  # closed before
            return
        try:
            self.process.stdin.close()
            wait_until(self.ended, "the end of the owner")
        except (OSError, Failure):
            pass
        os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()


class PostDump:
    """An action script that asks this program what to answer at the end of a dump."""

    def __init__(self, setup):
        self.ask, self.answer_to = setup.folder / "ask", setup.folder / "answer"
        os.mkfifo(self.ask)
        os.mkfifo(self.answer_to)
        self.script = setup.folder / "post-dump.sh"
        self.script.write_text("#!/bin/sh\n"
                               "[ \"$CRTOOLS_SCRIPT_ACTION\" = post-dump ] || exit 0\n"
                               f"echo asked > {self.ask}\n"
                               f"read answer < {self.answer_to}\n"
                               "exit $answer\n")
        self.script.chmod(0o755)

    def wait(self):
        # Opened for both so that a CRIU that never asks can't block the test for ever.
        fd = os.open(self.ask, os.O_RDWR | os.O_NONBLOCK)

        def asked():
            try:
                return os.read(fd, 100)
            except BlockingIOError:
                return None
        try:
            wait_until(asked, "the end of the dump")
        finally:
            os.close(fd)

    def answer(self, status):
        self.answer_to.write_text(f"{status}\n")


def save_to_the_end(setup, owner, workload):
    """A capture of the processes that `owner` has found, which end with it."""
    post_dump = PostDump(setup)
    owner.ok("lock", 10000)
    owner.ok("capture-plugin")
    owner.criu("dump", "-t", workload.pid, "--action-script", post_dump.script)
    post_dump.wait()
    owner.ok("commit")
    post_dump.answer(0)
    check(owner.ok("wait") == "exit 0", setup.log("dump")[-2000:])
    owner.ok("result")


def captured(setup, *arguments):
    workload = setup.workload(*arguments)
    workload.verify()
    pids = [pid for pid, _ in setup.owner().find(workload.pid)]
    owner = setup.owner()
    owner.find(workload.pid)
    save_to_the_end(setup, owner, workload)
    owner.ok("free")
    workload.ended()
    return workload, pids


def restore(setup, pids, device_map="-", *arguments):
    owner = setup.owner()
    owner.ok("restore-plugin", device_map, *pids)
    owner.criu("restore", "--restore-detached", *arguments)
    return owner


class Snapshotctl:
    def __init__(self, setup):
        self.setup = setup

    def command(self, *arguments, progress="none"):
        return [program("SNAPSHOTCTL"), "--root", str(self.setup.folder / "store"), "--progress",
                progress, "--json", *map(str, arguments)]

    def run(self, *arguments, **options):
        return subprocess.run(self.command(*arguments, **options), env=self.setup.environment,
                              stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=WAIT)

    def must(self, *arguments):
        done = self.run(*arguments)
        check(done.returncode == 0, f"{arguments}: {done.stdout} {done.stderr}")
        return json.loads(done.stdout)

    def start(self, *arguments):
        return self.must("run", "--detach", "--name", "one", "--gpu-memory", "driver", "--",
                         program("CUDA_WORKLOAD"), "--megabytes", 4, *arguments)["pid"]

    def wait_ready(self):
        wait_until(lambda: "ready" in self.run("logs", "one").stdout, "the workload")
