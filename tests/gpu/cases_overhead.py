# SPDX-License-Identifier: Apache-2.0
"""What the library for device memory costs while a program runs: tokens per second of a Llama, and
the time of an allocation. The same program without the library runs beside it."""

import json
import statistics
import time

from case import Failure, Snapshotctl, tcp_ask, tcp_is_listening

PORT = 10300
PATHS = ("direct", "driver")
PROMPT = [3, 17, 411, 42, 99, 500, 77, 123]
TOKENS, ROUNDS = 32, 12


def case_overhead(case, env):
    env.models_warm()
    tool = Snapshotctl(case, env.snapshotctl, env.work / "overhead")
    token_rate(case, env, tool)
    allocations(case, env, tool)


def token_rate(case, env, tool):
    """The two servers answer in turn, so that both see the same machine."""
    ports, speeds, answers = {}, {path: [] for path in PATHS}, {}
    for number, path in enumerate(PATHS):
        ports[path] = PORT + number
        server = tool.run(f"llama-{path}", env.python, env.here / "llama-server.py", "--port",
                          ports[path], "--size", env.options.llama_size, "--device",
                          env.options.llama_device, options=["--gpu-memory", path])
        case.wait_for_start(server, lambda port=ports[path]: tcp_is_listening(port), 120)
    for number in range(ROUNDS + 1):
        for path in PATHS if number % 2 else reversed(PATHS):
            answer = tcp_ask(ports[path], {"ids": PROMPT, "count": TOKENS}, case.left(60))
            if answer is None:
                raise Failure(f"no answer in time, in round {number}")
            answers[path] = answer["ids"]
            if number > 0:  # the first round warms up
                speeds[path].append(TOKENS / answer["seconds"])
    case.equal("same tokens with and without the library", answers["direct"], answers["driver"])
    ratios = [mine / other for mine, other in zip(*(speeds[path] for path in PATHS))]
    case.note("tokens per second", ", ".join(
        f"{path} {statistics.median(speeds[path]):.1f}" for path in PATHS))
    case.note("with the library, in relation",
              f"{statistics.median(ratios):.4f} ({min(ratios):.4f} to {max(ratios):.4f})")


def allocations(case, env, tool):
    times = {}
    for path in PATHS:
        name = f"allocate-{path}"
        program = tool.run(name, env.python, env.here / "allocate.py",
                           options=["--gpu-memory", path])
        while program.alive() and case.left(60):
            time.sleep(0.1)
        times[path] = json.loads(program.words().strip().splitlines()[-1])
    for size, (allocated, freed) in times["direct"].items():
        case.note(f"{size}: allocate, free",
                  f"{allocated:.1f}, {freed:.1f} us; without the library "
                  f"{times['driver'][size][0]:.1f}, {times['driver'][size][1]:.1f} us")
