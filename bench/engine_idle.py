# SPDX-License-Identifier: Apache-2.0
"""The part of bench/engine for a server that starts at its first request (docs/guides/on-demand.md)."""
import json
import os
import pathlib
import shlex
import statistics
import sys
import time

from engine_machine import QUESTION, START_SECONDS, Bench, call_engine
from private_systemd import Systemd, private_systemd

from harness import wait_until

RESTORED, COLD = 8000, 8001
INNER = 10000  # is added to the port of the clients
# What the same units need without Stasis.
PLAIN_SERVER = f"""[Service]
Type=exec
ExecStart=
ExecStart=env $RUN
ExecStartPost=sh -c 'until curl -sf --noproxy "*" localhost:{COLD + INNER}/health; do sleep 0.1; done'
TimeoutStartSec={START_SECONDS}
"""
WAYS = ("stopped, without Stasis", "stopped, restored", "running", "running, after a pause")


def open_port(bench: Bench, systemd: Systemd, port: int) -> None:
    settings = {name: bench.variables[name] for name in ("PATH", "HOME", "TMPDIR", "STASIS_CRIU", "STASIS_ROOT")}
    settings |= {"RUN": shlex.join(bench.command(port + INNER)), "SERVER_ADDRESS": f"127.0.0.1:{port + INNER}",
                 "IDLE_SECONDS": "5", "SHARED_GPU": "0"}
    systemd.write(f"/etc/stasis/{port}.conf", "".join(f"{name}={value}\n" for name, value in settings.items()))
    systemd.run(f"systemctl start stasis-port@{port}.socket")


def await_end(systemd: Systemd, unit: str) -> None:
    wait_until(lambda: systemd.run(f"systemctl show -P ActiveState {unit}").strip() in ("inactive", "failed"),
               f"the end of {unit}", START_SECONDS, poll=0.2)


def time_request(bench: Bench, port: int) -> float:
    """One request, which is not repeated."""
    begin = time.monotonic()
    answer = call_engine("POST", "/v1/completions", QUESTION, port)
    if not answer:
        sys.exit(f"a request to port {port} was lost")
    bench.answers.add(json.dumps(answer["choices"][0]["text"]))
    return time.monotonic() - begin


def time_wake(bench: Bench, systemd: Systemd, port: int, is_cached: bool) -> float:
    for one in (RESTORED, COLD):
        await_end(systemd, f"stasis-server@{one}")
    os.sync()
    if not is_cached:
        pathlib.Path("/proc/sys/vm/drop_caches").write_text("3")
    return time_request(bench, port)


def time_round(bench: Bench, systemd: Systemd, is_cached: bool) -> list[float]:
    """The seconds of each of WAYS."""
    times = [time_wake(bench, systemd, port, is_cached) for port in (COLD, RESTORED)]
    times.append(time_request(bench, RESTORED))
    await_end(systemd, f"stasis-port@{RESTORED}")
    times.append(time_request(bench, RESTORED))
    line = systemd.run(f"systemctl show -P StatusText stasis-server@{RESTORED}")
    if not line.startswith("snapshotctl: restored "):
        sys.exit(f"the start has taken another way: {line}")
    if bench.settings.verbose:
        print(" ".join(f"{seconds:.2f} s" for seconds in times), line, end="", file=sys.stderr)
    return times


def compare_wakes(bench: Bench) -> None:
    with private_systemd(bench.folder / "systemd", bench.settings.bin) as systemd:
        systemd.write(f"/etc/systemd/system/stasis-server@{COLD}.service.d/plain.conf", PLAIN_SERVER)
        for port in (COLD, RESTORED):  # fills the compile caches, and saves
            open_port(bench, systemd, port)
            time_request(bench, port)
        print(f"{'page cache':12}{'server':26}{'seconds':>8}{'from':>7}{'to':>7}{'ratio to the first':>20}")
        for is_cached in (True, False):
            samples = list(zip(*(time_round(bench, systemd, is_cached) for _ in range(bench.settings.rounds))))
            for way, times in zip(WAYS, samples):
                seconds = statistics.median(times)
                print(f"{'warm' if is_cached else 'empty':12}{way:26}{seconds:8.2f}{min(times):7.2f}{max(times):7.2f}"
                      f"{seconds / statistics.median(samples[0]):20.3f}", flush=True)
