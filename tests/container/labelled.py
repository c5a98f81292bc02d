# SPDX-License-Identifier: Apache-2.0
"""A real pod with the label, and the operations of the agent on it, without a cluster."""
import json
import os
import signal
import socket
import subprocess

import machine

from harness import children, contains, equal, program
from harness.processes import kill_at_once

RUN_ORDER = program("tests/container/run-order")
ENTRYPOINT = "/snapshot-entrypoint/restore-entrypoint"
HEALTH = ["http", "", "8000", "/health"]
ENGINE = ["/snapshot-entrypoint/vllm", "serve", "model", "--host", "0.0.0.0", "--test-loading", "/data/loading",
          "--test-faults", "/data/faults", "--test-reread", "/data/weights", "--enable-sleep-mode"]


class Operation:
    def __init__(self, arguments, fault):
        ours, theirs = socket.socketpair()
        with ours, theirs:
            self.lines = ours.makefile()
            self.process = subprocess.Popen(arguments, stdin=subprocess.DEVNULL, stdout=theirs, start_new_session=True,
                                            env={**os.environ, "NODE_NAME": "here", "STASIS_FAULT": fault})

    def finish(self):
        """All its lines. The last one is the result."""
        with self.lines:
            lines = [json.loads(line) for line in self.lines]
        equal(self.process.wait(), 0, "status of the operation")
        return lines

    def result(self):
        return self.finish()[-1]

    def await_stop(self):
        machine.wait_until(lambda: "(stopped)" in machine.read(f"/proc/{self.process.pid}/status") or
                           self.process.poll() is not None, "the fault point")
        equal(self.process.poll(), None, "status at the fault point")

    def kill(self, with_children=False):
        pid = self.process.pid
        kill_at_once([pid, *children(pid)] if with_children else [pid])
        self.process.wait()
        self.lines.close()


class Labelled:
    """A pod with the label, as it is shaped. Its user is not root."""

    def __init__(self, setup, command=None, own=None, annotations=None, limits=None, **variables):
        here = setup.containerd.bed
        self.setup, self.name = setup, here.next_name("pod")
        self.control, self.data = (here.directory / f"{self.name}-{name}" for name in ("control", "data"))
        for folder in (self.control, self.data):
            folder.mkdir()
            folder.chmod(0o777)
        (self.data / "weights").write_text("right weights")
        self.gate = [ENTRYPOINT, "--probe", *(own or HEALTH)]
        self.spec = {"name": "main", "command": [ENTRYPOINT, "--", *(command or ENGINE)],
                     "resources": {"limits": limits or {}},
                     "startupProbe": {"exec": {"command": self.gate}, "failureThreshold": 1800}}
        self.json = {"metadata": {"labels": {"nvidia.com/snapshot-auto": "true"}, "annotations": annotations or {}},
                     "spec": {"containers": [self.spec]}}
        self.variables = {"SNAPSHOT_CONTROL_DIR": "/snapshot-control", "RESTORE_WAIT_TIMEOUT": "0", **variables}
        self.pod = setup.containerd.cri.run_pod(self.name)
        self.container, self.operations = None, []

    def __enter__(self):
        return self.start()

    def __exit__(self, *_):
        for operation in self.operations:  # after a failure, a stopped one would keep the pod from ending
            operation.process.send_signal(signal.SIGCONT)
        self.pod.delete()

    def start(self):
        mounts = [(self.setup.containerd.bed.directory / "programs", "/snapshot-entrypoint", "ro"),
                  (self.control, "/snapshot-control"), (self.data, "/data")]
        self.container = self.pod.run("python", "main", self.spec["command"], mounts=mounts, env=self.variables,
                                      user="1000:1000", attempt=len(self.pod.containers))
        return self

    def order(self, members, snapshot=None, fault=""):
        order = {"key": "test", "protocol": "test", "namespace": "default", "pod": self.name, "container": "main",
                 "id": snapshot or self.name, "control": "/snapshot-control", "last": True, **members}
        self.operations.append(Operation([
            RUN_ORDER, self.setup.settings, self.setup.containerd.socket, json.dumps(self.json),
            json.dumps({name: value for name, value in order.items() if value is not None})], fault))
        return self.operations[-1]

    def probe(self):
        """Why the gate is closed, or "open"."""
        done = self.container.exec(*self.gate, check=False)
        return done.stdout.strip() if done.returncode else "open"

    def await_probe(self, part):
        machine.wait_until(lambda: part in self.probe(), f"a probe with {part!r}", poll=0.1)

    def await_start(self):
        """Probes until the agent knows that the container's own probe has passed."""
        self.container.wait_text("serving")
        contains(self.probe(), "is saved before it gets requests")

    def state(self):
        return json.loads(self.container.exec("python3", "-S", "-c", """import socket
client = socket.create_connection(("127.0.0.1", 8000))
client.sendall(b"GET /test/state HTTP/1.1\\r\\nConnection: close\\r\\n\\r\\n")
print(client.makefile().read().partition("\\n\\n")[2])""").stdout)

    def environment(self):
        return machine.read(f"/proc/{self.container.pid}/environ").split("\0")
