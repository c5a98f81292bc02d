# SPDX-License-Identifier: Apache-2.0
"""What the library for device memory costs while a program runs: tokens per second of a Llama, and
the time of an allocation. The same program without the library runs beside it."""

import json
import math
import os
import random
import statistics
import time

from case import Failure, Snapshotctl, tcp_ask, tcp_is_listening

PORT = 10300
PATHS = ("direct", "driver")
PROMPT = [3, 17, 411, 42, 99, 500, 77, 123]
TOKENS, ROUNDS = 3, 60
SERVERS = 4  # of each kind


def case_overhead(case, env):
    env.models_warm()
    tool = Snapshotctl(case, env.snapshotctl, env.work / "overhead")
    allocations(case, env, tool)
    token_rate(case, env, tool)


def start_servers(case, env, tool):
    """Returns the path of each port. All servers compute on the same processor."""
    paths = {PORT + number: PATHS[number % 2] for number in range(2 * SERVERS)}
    servers = {port: tool.run(f"llama-{port}", env.python, env.here / "llama-server.py", "--port",
                              port, "--size", env.options.llama_size, "--device",
                              env.options.llama_device, options=["--gpu-memory", path])
               for port, path in paths.items()}
    for port, server in servers.items():
        case.wait_for_start(server, lambda port=port: tcp_is_listening(port), 120)
        os.sched_setaffinity(server.pid, {max(os.sched_getaffinity(0))})
    return paths


def token_rate(case, env, tool):
    """The speed of a machine varies by a tenth within seconds, so short answers are compared within
    each round. Equal processes differ, too, so there are several of each kind."""
    paths = start_servers(case, env, tool)
    relative, seconds, answers = {port: [] for port in paths}, [], set()
    for number in range(ROUNDS):
        times = {}
        for port in random.Random(number).sample(list(paths), len(paths)):
            answer = tcp_ask(port, {"ids": PROMPT, "count": TOKENS}, case.left(60))
            if answer is None:
                raise Failure(f"no answer in time, in round {number}")
            answers.add(tuple(answer["ids"]))
            times[port] = answer["seconds"]
        seconds.append(statistics.median(times.values()))
        for port, own in times.items():
            relative[port].append(seconds[-1] / own)
    case.equal("same tokens with and without the library", len(answers), 1)
    case.note("tokens per second", f"{TOKENS / statistics.median(seconds):.1f}")
    speeds = {path: [statistics.median(relative[port]) for port in paths if paths[port] == path]
              for path in PATHS}
    for path in PATHS:
        case.note(f"{path}: each server", " ".join(f"{speed:.3f}" for speed in speeds[path]))
    ratio = statistics.mean(speeds["direct"]) / statistics.mean(speeds["driver"])
    error = math.sqrt(sum(map(statistics.variance, speeds.values())) / SERVERS)
    case.note("with the library, in relation", f"{ratio:.3f}, standard error {error:.3f}")


def allocations(case, env, tool):
    runs = {path: [] for path in PATHS}
    for number, path in enumerate(PATHS * 3):
        program = tool.run(f"allocate-{number}", env.python, env.here / "allocate.py",
                           options=["--gpu-memory", path])
        while program.alive() and case.left(60):
            time.sleep(0.1)
        runs[path].append(json.loads(program.words().strip().splitlines()[-1]))
    for size in runs["direct"][0]:
        ours, theirs = (", ".join(f"{statistics.median(times):.1f}"
                                  for times in zip(*(run[size] for run in runs[path])))
                        for path in PATHS)
        case.note(f"{size}: allocate, free", f"{ours} us; without the library {theirs} us")
