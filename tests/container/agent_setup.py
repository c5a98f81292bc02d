# SPDX-License-Identifier: Apache-2.0
"""An agent on a machine without Kubernetes, which is asked by HTTP."""
import contextlib
import json
import os
import subprocess
import urllib.error
import urllib.request

import machine

from harness import SOURCE, equal, program
from harness.processes import free_port

AGENT = program("src/programs/agent/snapshot-agent")
SETTINGS = SOURCE / "deploy/systemd/agent.yaml"


class AgentSetup:
    """A container runtime, and an agent with the shipped settings, but with a port and folders of its
    own."""

    def __init__(self, here):
        self.containerd = here.containerd("1.7", "runc", node=here.node("one"))
        self.pod = self.containerd.cri.run_pod("web")
        self.store = here.directory / "store-of-agent"
        self.address = f"127.0.0.1:{free_port()}"
        text = SETTINGS.read_text(encoding="utf-8")
        for old, new in (("127.0.0.1:8411", self.address), ("/var/lib/stasis", str(self.store)),
                         ("agent:\n", f"agent:\n  stateDir: {here.directory}/state\n")):
            equal(text.count(old), 1, f"{old} in {SETTINGS}")
            text = text.replace(old, new)
        self.settings = here.directory / "agent.yaml"
        self.settings.write_text(text, encoding="utf-8")
        self.store.mkdir()

    @contextlib.contextmanager
    def agent(self, executable=AGENT, **environment):
        with subprocess.Popen([executable, "--config", self.settings, "--runtime-socket",
                               self.containerd.socket], stdin=subprocess.DEVNULL,
                              env={**os.environ, **environment, "NODE_NAME": "here"}) as process:
            try:
                machine.wait_until(lambda: self.ask("/health")[0] == 200, "an agent that answers")
                yield process
            finally:
                process.terminate()

    def ask(self, path, body=None):
        """Status and answer; status 0 where nobody answers."""
        data = json.dumps(body).encode() if body else None
        try:
            with urllib.request.urlopen(f"http://{self.address}{path}", data, timeout=120) as answer:
                return answer.status, json.load(answer)
        except urllib.error.HTTPError as error:
            return error.code, json.load(error)
        except urllib.error.URLError:
            return 0, {}
