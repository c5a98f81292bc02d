# SPDX-License-Identifier: Apache-2.0
"""engine-server.c as a workload of snapshotctl."""
import http.client
import json
import os
import pathlib
import re
import subprocess

from harness import check, program, wait_until
from harness.snapshotctl import COMMAND_TIMEOUT

CACHE_BYTES = 16 << 20
CACHE_TOKENS = 4096


def engine(name, *arguments):
    """The command line of the test server as vllm, sglang or trtllm-serve, at a port that it chooses."""
    return [program(f"tests/engines/{name}"), "serve", "tiny", "--port", "0", *arguments]


class Machine:
    """A store, and a GPU of the stand-in driver."""

    def __init__(self, folder):
        self.folder = pathlib.Path(folder)
        self.timeout = COMMAND_TIMEOUT
        self.callers = []  # processes of `run --auto`
        config = self.folder / "machine"
        config.write_text("")
        self.environment = {**os.environ, "LD_LIBRARY_PATH": program("tests/lib/fake-cuda"),
                            "FAKE_CUDA_CONFIG": str(config)}

    def command(self, *arguments):
        return [program("src/programs/snapshotctl/snapshotctl"), "--root", str(self.folder / "store"),
                "--progress", "none", "--json", *map(str, arguments)]

    def call(self, *arguments):
        return subprocess.run(self.command(*arguments), env=self.environment, stdin=subprocess.DEVNULL,
                              capture_output=True, text=True, timeout=self.timeout, check=False)

    def must(self, *arguments):
        done = self.call(*arguments)
        check(done.returncode == 0, f"{arguments}: {done.stdout[-600:]} {done.stderr[-1500:]}")
        return json.loads(done.stdout or "{}")

    def close(self):
        for caller in self.callers:
            caller.kill()
            caller.wait()
        for workload in self.must("ps")["workloads"]:
            self.call("stop", workload["name"])


class Server:
    """A running server. A copy has the same port."""

    def __init__(self, machine, name, command, options=(), announcement=r"serving (\d+)"):
        self.name, self.key = name, None
        started = machine.must("run", "--detach", "--name", name, *options, "--", *command)
        self.pid, self.log = started["pid"], pathlib.Path(started["log"])
        whole_line = announcement + r".*\n"  # or the port could lack digits
        self.port = int(wait_until(lambda: re.search(whole_line, self.log.read_text(errors="replace")),
                                   f"{announcement!r} in {self.log}")[1])

    def request(self, path, body=None):
        """The status and the JSON of the answer."""
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=COMMAND_TIMEOUT)
        headers = {"Connection": "close", **({"Authorization": f"Bearer {self.key}"} if self.key else {})}
        try:
            connection.request("GET" if body is None else "POST", path,
                               None if body is None else json.dumps(body), headers)
            answer = connection.getresponse()
            return answer.status, json.load(answer)
        finally:
            connection.close()

    def state(self):
        return self.request("/test/state")[1]

    def text(self, tokens=1):
        status, answer = self.request("/v1/completions", {"model": "tiny", "prompt": "Once upon a time",
                                                          "max_tokens": tokens, "temperature": 0})
        check(status == 200, f"expected a completion, seen {status} {answer}")
        return answer["choices"][0]["text"]
