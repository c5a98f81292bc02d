# SPDX-License-Identifier: Apache-2.0
"""A machine with workloads, whose user works with an object store."""
import json
import os
import pathlib
import re
import subprocess
import sys
import tempfile

from harness import Failure, alive, check, equal, program, stores, tree
from harness.processes import arguments_of
from harness.snapshotctl import COMMAND_TIMEOUT, Snapshotctl, expect_gone

WORKLOAD = pathlib.Path(__file__).with_name("random-workload.py")


def code_of(done):
    """The code of a command that has to have failed."""
    codes = re.findall(r"^\s*code: ([a-z0-9-]+)$", done.stderr, re.MULTILINE)
    check(done.returncode > 0 and len(codes) == 1,
          f"{done.args}: expected a failure with a code, seen status {done.returncode}: {done.stderr[-1500:]!r}")
    return codes[0]


def text_of(fd):
    return os.pread(fd, os.fstat(fd).st_size, 0).decode(errors="replace")


def errors_of(command):
    """What a command that may still run has written to stderr."""
    return text_of(command.files[1])


def expect_no_secret(text, where):
    for secret in stores.SECRETS:
        check((secret if isinstance(text, str) else secret.encode()) not in text, f"a secret is in {where}")


def find_transfer(command):
    """The stasis-transfer of a command that has sent a request."""
    found = [pid for pid in tree(command.pid) if re.match("[^\0]*stasis-transfer\0(?!--monitor)", arguments_of(pid))]
    equal(len(found), 1, "the number of stasis-transfer")
    return found[0]


class Machine(Snapshotctl):
    """It has no cache, so that each restore reads the store. No output may have a secret."""

    def __init__(self, folder, criu):
        super().__init__(program("src/programs/snapshotctl/snapshotctl"), str(folder / "root"))
        self.local = {**os.environ, "STASIS_CRIU": criu, "STASIS_CACHE": "none"}
        self.variables = {}
        self.commands = []

    def use(self, store, **variables):
        self.store = ["--store", store.url]
        self.variables = store.environment | {name: str(value) for name, value in variables.items()}
        return store

    def begin(self, *arguments):
        """Workloads get no credentials: a snapshot would have them, as it has all their memory."""
        remote = arguments[0] not in ("run", "stop")
        with tempfile.TemporaryFile() as output, tempfile.TemporaryFile() as errors:
            command = subprocess.Popen(
                [self.program, "--root", self.root, *(self.store if remote else []), "--json", *map(str, arguments)],
                env=self.local | (self.variables if remote else {}), stdin=subprocess.DEVNULL, stdout=output,
                stderr=errors)
            command.files = [os.dup(output.fileno()), os.dup(errors.fileno())]
        self.commands.append(command)
        return command

    def finish(self, command):
        try:
            command.wait(COMMAND_TIMEOUT)
        except subprocess.TimeoutExpired:
            raise Failure(f"expected {command.args} to end within {COMMAND_TIMEOUT} s") from None
        output, errors = map(text_of, command.files)
        expect_no_secret(output + errors, f"the output of {command.args}")
        return subprocess.CompletedProcess(command.args, command.returncode, output, errors)

    def start(self, *arguments):
        return self.finish(self.begin(*arguments))

    def close(self):
        for command in self.commands:
            command.kill()
            command.wait()
        self.store, self.variables = [], {}
        for name in self.running():
            self.start("stop", "--timeout", "0", name)
        for command in self.commands:
            for fd in command.files:
                os.close(fd)

    def running(self):
        return [one["name"] for one in self.call("ps")["workloads"] if one["state"] == "running"]

    def snapshots(self):
        """{reference: state}"""
        return {one["reference"]: one["state"] for one in self.call("list")["snapshots"]}

    def start_workload(self, name="w", megabytes=12, file=None):
        """It has answered once, so it answers "ok 2" next."""
        workload = self.run(name, [], [sys.executable, "-I", "-S", str(WORKLOAD), str(megabytes),
                                       *([str(file)] if file else [])])
        workload.wait_ready()
        workload.expect(1)
        return workload

    def save(self, name="w", megabytes=12):
        """A snapshot of a new workload, which ends."""
        workload = self.start_workload(name, megabytes)
        self.checkpoint(name)
        expect_gone(workload)

    def expect_restored(self, snapshot="w", number=2):
        """With the right memory. It is ended again."""
        workload = self.restore(snapshot)
        workload.expect(number)
        self.call("stop", "--timeout", "0", workload.name)
        check(not alive(workload.pid), "the restored workload has not ended")

    def answer_of(self, command):
        done = self.finish(command)
        equal(done.returncode, 0, done.stderr[-1500:])
        return json.loads(done.stdout)
