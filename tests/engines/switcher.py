# SPDX-License-Identifier: Apache-2.0
"""Runs the models of a configuration of llama-swap, one at a time, as that program does: it starts `cmd` in a
process group, asks /health until that gives 200, and ends the group by SIGTERM, or by SIGKILL ten seconds later."""
import concurrent.futures
import contextlib
import json
import os
import shlex
import signal
import subprocess
import threading

import yaml
from auto_start import QUESTION, request

from harness import SOURCE, check, equal, program, read, wait_until

START_PORT, STOP_SECONDS, SWITCHES = 5800, 10, 10


class Switcher:
    def __init__(self, machine, configuration):
        self.machine, self.models = machine, configuration["models"]
        self.timeout = configuration["healthCheckTimeout"]
        self.log = machine.folder / "switcher.log"
        self.name, self.process, self.switches, self.requests = None, None, -1, 0
        self.turn, self.idle = threading.Lock(), threading.Condition()

    def port(self, name):
        return START_PORT + sorted(self.models).index(name)

    def unload(self):
        if self.process:
            os.killpg(self.process.pid, signal.SIGTERM)
            with contextlib.suppress(subprocess.TimeoutExpired):
                self.process.wait(STOP_SECONDS)
            self.process.kill()
            self.process.wait()

    def load(self, name):
        command = shlex.split(self.models[name]["cmd"].replace("${PORT}", str(self.port(name))))
        with self.log.open("a") as log:
            self.process = subprocess.Popen(command, env=self.machine.environment, stdin=subprocess.DEVNULL,
                                            stdout=subprocess.DEVNULL, stderr=log, process_group=0)
        self.machine.callers.append(self.process)
        self.name, self.switches = name, self.switches + 1

        def is_healthy():
            check(self.process.poll() is None, f"{name} has ended: {read(self.log)}")
            return (request("/health", port=self.port(name)) or [0])[0] == 200

        wait_until(is_healthy, f"the health of {name}", self.timeout)

    def complete(self, name):
        """Waits for the requests to another model, and tries only once."""
        with self.turn:
            if name != self.name:
                with self.idle:
                    self.idle.wait_for(lambda: self.requests == 0)
                self.unload()
                self.load(name)
            with self.idle:
                self.requests += 1
        try:
            return request("/v1/completions", {**QUESTION, "model": name}, self.port(name))
        finally:
            with self.idle:
                self.requests -= 1
                self.idle.notify_all()


def use_programs_of_build(machine, *names):
    """For commands that name neither a path nor a root."""
    folders = [os.path.dirname(program(name)) for name in names]
    machine.environment |= {"PATH": ":".join([*folders, machine.environment["PATH"]]),
                            "STASIS_ROOT": str(machine.folder / "store")}


def switch_under_load(machine, replaced):
    """Runs the example with two clients for each model. `replaced`: other texts for its commands. Returns the texts
    of each model, and the lines of snapshotctl."""
    text = (SOURCE / "examples/llama-swap/config.yaml").read_text()
    for old, new in replaced.items():
        text = text.replace(old, str(new))
    switcher = Switcher(machine, yaml.safe_load(text))
    texts = {name: set() for name in switcher.models}

    def ask_all_the_time(name):
        while switcher.switches < SWITCHES:
            answer = switcher.complete(name)
            equal(answer and answer[0], 200, f"the status of {answer}")
            texts[name].add(json.loads(answer[1])["choices"][0]["text"])

    with concurrent.futures.ThreadPoolExecutor(2 * len(texts)) as pool:
        try:
            clients = [pool.submit(ask_all_the_time, name) for name in [*texts] * 2]
            for client in concurrent.futures.as_completed(clients):
                client.result()
        finally:
            switcher.switches = SWITCHES
    switcher.unload()
    return texts, [line for line in read(switcher.log).splitlines() if "snapshotctl: " in line]
