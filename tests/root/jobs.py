# SPDX-License-Identifier: Apache-2.0
"""Jobs of a shell that runs in a terminal: the shell is not saved with them, so their copies have another
terminal, without a session."""
import contextlib
import os
import pty
import shutil
import signal
import subprocess
import sys
import tempfile
import threading

import pytest

from harness import equal, program, wait_until
from harness.plugin import needs_root
from harness.snapshotctl import Snapshotctl

pytestmark = needs_root
SNAPSHOTCTL = program("src/programs/snapshotctl/snapshotctl")
COUNTER = "n=0; while sleep 0.1; do n=$((n + 1)); echo $n >>$0; echo seen $n; done"
# Like a shell, it gives its job a process group, and reports the process id. The first program of a
# pipeline leads the group.
SHELL = """
import os, subprocess, sys
group = 0
if sys.argv[1] == "pipeline":
    group = subprocess.Popen(["sleep", "1000"], preexec_fn=os.setpgrp).pid
job = subprocess.Popen(sys.argv[2:], preexec_fn=lambda: os.setpgid(0, group))
print("job", job.pid, flush=True)
job.wait()
"""


@pytest.fixture(name="product")
def own_product():
    root = tempfile.mkdtemp(prefix="stasis-jobs.")
    yield Snapshotctl(SNAPSHOTCTL, root)
    subprocess.run([SNAPSHOTCTL, "--root", root, "stop", "-t", "0", "job"], stdin=subprocess.DEVNULL,
                   capture_output=True, check=False)
    shutil.rmtree(root)


class InTerminal:
    """A program in a terminal of its own."""

    def __init__(self, *command):
        self.pid, self.terminal = pty.fork()
        if self.pid == 0:
            os.execv(command[0], command)

    def read_until(self, word):
        text = ""
        while word not in text:
            text += os.read(self.terminal, 1000).decode()
        return text

    def wait(self):
        """Its status. Its output has to be read, or it would wait for that."""
        with contextlib.suppress(OSError):
            while os.read(self.terminal, 1000):
                pass
        status = os.waitstatus_to_exitcode(os.waitpid(self.pid, 0)[1])
        self.pid = None
        return status

    def close(self):
        if self.pid:
            os.kill(self.pid, signal.SIGKILL)
            os.waitpid(self.pid, 0)
        os.close(self.terminal)


def write_all(fd, data):
    while data:
        data = data[os.write(fd, data[:1000]):]


@contextlib.contextmanager
def job_of_shell(kind, *command):
    shell = InTerminal(sys.executable, "-c", SHELL, kind, *command)
    try:
        yield int(shell.read_until("\n").split()[1])
    finally:
        shell.close()


def numbers_of(log):
    with contextlib.suppress(FileNotFoundError):
        with open(log, encoding="ascii") as file:
            return [int(line) for line in file]
    return []


def is_gone(group):
    try:
        os.killpg(group, signal.SIGKILL)
    except ProcessLookupError:
        return True
    return False


def save_counter(product, kind="program"):
    """Saves a job that counts, and returns the file that it writes to."""
    log = os.path.join(product.root, "numbers")
    with job_of_shell(kind, "/bin/sh", "-c", COUNTER, log) as pid:
        group = os.getpgid(pid)
        wait_until(lambda: len(numbers_of(log)) > 3, "numbers")
        product.checkpoint("--pid", str(pid), "--id", "job")
    # The copy gets the same process ids, which zombies keep.
    wait_until(lambda: is_gone(group), "the end of all processes of the job")
    return log


@pytest.mark.parametrize("kind", ["program", "pipeline"])
def test_job_counts_on(product, kind):
    log = save_counter(product, kind)
    saved = len(numbers_of(log))
    product.restore("job")
    wait_until(lambda: len(numbers_of(log)) > saved + 3, "more numbers")
    numbers = numbers_of(log)
    equal(numbers, list(range(1, len(numbers) + 1)), "numbers")


def test_ctrl_c_ends_a_restored_job(product):
    save_counter(product)
    copy = InTerminal(SNAPSHOTCTL, "--root", product.root, "restore", "job")
    try:
        copy.read_until("seen")
        os.write(copy.terminal, b"\x03")
        equal(copy.wait(), 128 + signal.SIGINT, "status")
    finally:
        copy.close()


def test_large_paste_is_read_whole(product):
    """The program reads no input while it waits for a reader of its output, which is longer."""
    lines = "".join(f"line {n}\n" for n in range(10_000))
    command = ("run", "--name", "job", "--stdio", "pty", "--", "sh", "-c",
               f"stty raw -echo; echo ready; exec sed -u 's/.*/{20 * '&'}/'")
    source = InTerminal(SNAPSHOTCTL, "--root", product.root, *command)
    try:
        source.read_until("ready\n")
        writer = threading.Thread(target=write_all, args=(source.terminal, lines.encode()))
        writer.start()
        seen = source.read_until("line 9999\n")
        writer.join()
        equal(seen, "".join(20 * line + "\n" for line in lines.splitlines()), "output")
    finally:
        source.close()


def has_open(pid, path):
    """As descriptor 3, which is another file while the program is loaded."""
    try:
        return os.readlink(f"/proc/{pid}/fd/3") == path
    except OSError:
        return False


def test_open_controlling_terminal_is_refused(product):
    with job_of_shell("program", "/bin/sh", "-c", "exec 3</dev/tty; exec sleep 1000") as pid:
        wait_until(lambda: has_open(pid, "/dev/tty"), "an open terminal")
        equal(product.refusal("--pid", str(pid), "--id", "job"), "terminal-job", "code")
        os.kill(pid, signal.SIGKILL)  # it has gone on
