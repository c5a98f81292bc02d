# SPDX-License-Identifier: Apache-2.0
"""`snapshotctl run --auto` as its caller sees it: a command that serves until SIGTERM."""
import functools
import http.client
import itertools
import json
import re
import subprocess

from harness import check, contains, equal, program, read, run, safetensors, wait_until

PORT = 31050
QUESTION = {"prompt": "The capital of France is", "max_tokens": 2, "temperature": 0}
LINE_LENGTH = 200
numbers = itertools.count()


@functools.cache
def options_of_run():
    return set(re.findall(r"^  (?:-\w, |    )?(--[a-z-]+)",
                          run(program("src/programs/snapshotctl/snapshotctl"), "run", "--help").stdout, re.MULTILINE))


def check_line(line):
    """A line is short, and is for a person at one machine. Paths, ids, codes, numbers and variables count as one
    letter, and a list of files as its first."""
    rest = re.sub(r"(\d+ files differ: [^;]*);[^[]*", r"\1 ", line)
    rest = re.sub(r"[^ ]*/[^ ]+|auto-[^ ]+@\d+|[0-9.]+ m?s\b|\d+|(?:\[|explain )[a-z-]+|\b[A-Z]+_[A-Z_]+", "X", rest)
    check(len(rest) <= LINE_LENGTH, f"expected at most {LINE_LENGTH} characters, seen {len(rest)}: {rest}")
    equal(set(re.findall(r"--[a-z][a-z-]*", rest)) - options_of_run(), set(), f"options that `run` lacks in: {line}")
    equal(re.findall(r"\bpods?\b|annotation|kubectl|\bchart\b", rest), [], f"words for clusters in: {line}")


def vllm(*arguments, model="tiny", port=PORT):
    """The command line of the test server."""
    return [program("tests/engines/vllm"), "serve", model, "--port", str(port), "--enable-sleep-mode",
            *map(str, arguments)]


def running(machine):
    return [workload for workload in machine.must("ps")["workloads"] if workload["state"] == "running"]


def flip_memory(machine):
    """Damages the only snapshot."""
    largest = max(machine.folder.glob("store/auto-*/versions/*/**/*"), key=lambda path: path.stat().st_size)
    safetensors.flip(largest, largest.stat().st_size // 2)


def request(path, body=None, port=PORT, host="127.0.0.1"):
    """The status and the text of the answer, or None if the port is closed."""
    connection = http.client.HTTPConnection(host, port, timeout=600)
    try:
        connection.request("GET" if body is None else "POST", path, body and json.dumps(body),
                           {"Connection": "close", "Content-Type": "application/json"})
        answer = connection.getresponse()
        return answer.status, answer.read().decode()
    except ConnectionRefusedError:
        return None
    finally:
        connection.close()


class Start:
    """It is killed when the machine is closed, if it still runs."""

    def __init__(self, machine, command, *options, variables=None, before=(), **more):
        self.machine = machine
        # `python -c` lists its working directory, where a new file would cost a cold start.
        streams = machine.folder / "streams"
        streams.mkdir(exist_ok=True)
        self.output, self.errors = (streams / f"{name}.{next(numbers)}" for name in ("output", "errors"))
        words = [*before, program("src/programs/snapshotctl/snapshotctl"), "run", "--auto", *options, "--", *command]
        variables = {**machine.environment, "STASIS_ROOT": str(machine.folder / "store"), **(variables or {})}
        with self.output.open("w") as output, self.errors.open("w") as errors:
            self.process = subprocess.Popen([str(word) for word in words], stdin=subprocess.DEVNULL, env=variables,
                                            **{"stdout": output, "stderr": errors, "cwd": machine.folder, **more})
        machine.callers.append(self.process)

    def wait_for(self, condition, what):
        def holds():
            ended = self.process.poll() is not None
            value = condition()
            check(value or not ended, f"expected {what}, seen status {self.process.returncode}: {read(self.errors)}")
            return value

        return wait_until(holds, what, self.machine.timeout)

    def line(self):
        """Waits for the line that says how the program was started."""
        line = self.wait_for(lambda: re.search(r"snapshotctl: ((?:started|restored) .*)\n", read(self.errors)),
                             "its line")[1]
        if "--verbose" not in self.process.args:
            check_line(line)
        return line

    def text(self, port=PORT):
        """The first answer that a client gets has to be a completion."""
        status, answer = self.wait_for(lambda: request("/v1/completions", QUESTION, port), "an answer")
        equal(status, 200, answer)
        return json.loads(answer)["choices"][0]["text"]

    def stop(self):
        """Returns the exit status."""
        self.process.terminate()
        return self.process.wait(self.machine.timeout)


def serve_once(machine, command, *options, **more):
    """Returns the line and the text of an engine."""
    start = Start(machine, command, *options, **more)
    text, line = start.text(), start.line()
    equal(start.stop(), 0, f"the status after {line}")
    equal(read(start.errors).count("snapshotctl: "), 1, f"the lines in {read(start.errors)}")
    return line, text


def expect_saved(machine, command, *options, why="[snapshot-missing]", **more):
    """Returns the text."""
    line, text = serve_once(machine, command, *options, **more)
    contains(line, "started cold in ", ", and saved auto-", why)
    return text


def expect_restored(machine, command, *options, **more):
    """Returns the text."""
    line, text = serve_once(machine, command, *options, **more)
    check(line.startswith("restored auto-"), f"expected a restore, seen: {line}")
    return text


def expect_unsaved(machine, command, *options, why, **more):
    """Returns the line."""
    line, _ = serve_once(machine, command, *options, **more)
    contains(line, "started cold ", why)
    check(", and saved " not in line, f"expected no snapshot, seen: {line}")
    return line
