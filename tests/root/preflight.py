# SPDX-License-Identifier: Apache-2.0
"""Preflight against real processes, and each of its refusals against the real CRIU.

Every case is a program of its own that gets into one situation (preflight_cases.py). Preflight must say
what the case expects (no more refusals than that), and `criu dump` (and, where the case says so,
`criu restore`) must really fail, or really work.
"""
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time

import preflight_cases
import pytest
from preflight_tools import CASES, NEWIPC, NEWNET, NEWNS, libc

from harness import Failure, Skip, program, run
from harness.plugin import needs_root


def descendants(pid):
    found = [pid]
    try:
        for task in os.listdir(f"/proc/{pid}/task"):
            for one in open(f"/proc/{pid}/task/{task}/children").read().split():
                found += descendants(int(one))
    except OSError:
        pass
    return found


def end_tree(pids):
    for pid in reversed(pids):
        try:
            os.kill(pid, signal.SIGKILL)
        except OSError:
            pass
    deadline = time.monotonic() + 10
    while time.monotonic() < deadline:
        try:
            while os.waitpid(-1, os.WNOHANG)[0]:
                pass
        except ChildProcessError:
            return
        if not any(os.path.exists(f"/proc/{pid}") for pid in pids):
            return
        time.sleep(0.01)


class Runner:
    def __init__(self, print_program, criu):
        self.print_program = print_program
        self.criu = criu

    def start(self, name, directory):
        """Returns (first process, root of the tree as seen here)."""
        read, write = os.pipe()
        environment = dict(os.environ, PREFLIGHT_READY=str(write))
        command = CASES[name]["pre"] + [sys.executable, preflight_cases.__file__, name]
        with open(os.path.join(directory, "output"), "wb") as output:
            process = subprocess.Popen(command, cwd=directory, stdin=subprocess.DEVNULL,
                                       stdout=output, stderr=output, start_new_session=True,
                                       pass_fds=[write], env=environment)
        os.close(write)
        answer = b""
        while True:
            piece = os.read(read, 4096)
            if not piece:
                break
            answer += piece
            if answer.startswith(b"ready "):
                break
        os.close(read)
        word, _, rest = answer.decode().partition(" ")
        if word == "skip":
            end_tree(descendants(process.pid))
            raise Skip(rest)
        if word != "ready":
            end_tree(descendants(process.pid))
            raise Failure("the case did not start:\n" +
                          open(os.path.join(directory, "output")).read())
        return process.pid, self.outer(process.pid, int(rest))

    @staticmethod
    def outer(first, inner):
        for pid in descendants(first):
            for line in open(f"/proc/{pid}/status"):
                if line.startswith("NSpid:") and int(line.split()[-1]) == inner and (
                        pid != first or len(line.split()) == 2):
                    return pid
        raise Failure(f"process {inner} is not there")

    def preflight(self, root, options):
        result = subprocess.run([self.print_program, str(root), *options], capture_output=True,
                                text=True, errors="replace")
        if result.returncode != 0 or "Sanitizer" in result.stderr:
            raise Failure(f"preflight ended with {result.returncode}: {result.stderr}")
        return [line.split("\t") for line in result.stdout.splitlines()]

    @staticmethod
    def judge(expected, findings):
        shown = "\n".join(" ".join(f) for f in findings)
        for code in expected["codes"]:
            texts = [f[3] for f in findings if f[0] == expected["level"] and f[1] == code]
            if not texts:
                raise Failure(f"no {expected['level']} {code} in:\n{shown}")
            if expected["text"] and not any(expected["text"] in t for t in texts):
                raise Failure(f"{code} does not mention {expected['text']}:\n{shown}")
            counts = [int(f[5]) for f in findings if f[0] == expected["level"] and f[1] == code]
            if expected["count"] and counts != [expected["count"]]:
                raise Failure(f"expected one {code} for {expected['count']}, seen {counts}:\n{shown}")
        refusals = {f[1] for f in findings if f[0] == "refuse"}
        allowed = set(expected["codes"]) if expected["level"] == "refuse" else set()
        if refusals - allowed:
            raise Failure(f"refused for {refusals - allowed}:\n{shown}")
        errors = [f for f in findings if f[0] == "error"]
        if bool(errors) != bool(refusals) or (errors and errors[0][1] not in refusals):
            raise Failure(f"the error does not fit the refusals:\n{shown}")

    def run_criu(self, action, images, expected, extra):
        options = ["--shell-job", "--link-remap", "--file-locks", "--ext-unix-sk",
                   "--network-lock=skip", "--manage-cgroups=ignore", *expected["criu"]]
        if "tcp-close" in expected["options"]:
            options.append("--tcp-close")
        elif "tcp-refuse" not in expected["options"]:
            options.append("--tcp-established")
        result = subprocess.run([self.criu, action, "-D", images, "-o", action + ".log", "-v2",
                                 *options, *extra], capture_output=True, text=True, errors="replace",
                                timeout=300)
        log = os.path.join(images, action + ".log")
        text = open(log, errors="replace").read() if os.path.exists(log) else result.stderr
        return result.returncode == 0, "\n".join(line for line in text.splitlines() if "Error" in line)

    def check_dump(self, expected, root, images):
        if not self.criu or not expected["dump"]:
            return
        works, log = self.run_criu("dump", images, expected, ["-R", "-t", str(root)])
        if works != (expected["dump"] == "works"):
            raise Failure(f"criu dump {'works' if works else 'fails'}: {log}")

    def check_restore(self, expected, images):
        if not self.criu or not expected["restore"]:
            return
        works, log = False, ""
        for _ in range(10):
            works, log = self.run_criu("restore", images, expected, ["-d", "--pidfile", "pid"])
            if works or "File exists" not in log:
                break
            time.sleep(0.5)
        if works:
            end_tree(descendants(int(open(os.path.join(images, "pid")).read())))
        if works != (expected["restore"] == "works"):
            raise Failure(f"criu restore {'works' if works else 'fails'}: {log}")

    def run(self, name):
        expected = CASES[name]
        directory = tempfile.mkdtemp(prefix="preflight-")
        images = os.path.join(directory, "images")
        os.mkdir(images)
        pids = []
        try:
            first, root = self.start(name, directory)
            pids = descendants(first)
            self.judge(expected, self.preflight(root, expected["options"]))
            self.check_dump(expected, root, images)
            # What belongs to the tree ends, what is outside of it stays.
            end_tree(descendants(root))
            if root == first or expected["pre"]:
                end_tree(pids)
            self.check_restore(expected, images)
        finally:
            end_tree(pids)
            for place in (os.path.join(directory, "t"), directory):
                libc.umount2(place.encode(), 2)
            shutil.rmtree(directory, ignore_errors=True)


@pytest.fixture(name="runner", scope="module")
def runner_in_private_surroundings(request):
    """Mounts, shared memory, message queues and ports of the cases are nobody else's; orphans come
    back to us."""
    libc.prctl(36, 1, 0, 0, 0)
    if libc.unshare(NEWNS | NEWIPC | NEWNET) < 0 or libc.mount(b"none", b"/", None, 0x44000, None) < 0:
        raise Skip("this process may not have namespaces of its own")
    run("ip", "link", "set", "lo", "up")
    libc.mount(b"shm", b"/dev/shm", b"tmpfs", 0, None)
    return Runner(program("tests/unit/base/proc/preflight-print"), shutil.which(request.config.getoption("--criu")))


@needs_root
@pytest.mark.parametrize("name", CASES)
def test_preflight(runner, name):
    runner.run(name)
