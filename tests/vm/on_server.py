# SPDX-License-Identifier: Apache-2.0
"""What the suites on the ordinary server share."""
import contextlib
import json
import pathlib
import shlex
import tempfile
import urllib.request

from server import HOST, Server

from harness import SOURCE, program, run, wait_until
from harness.manual import Session, examples_of

TIMEOUT = 1800
FLAG = "snapshotctl run --auto -- /opt/vllm/bin/vllm serve small --port 8001"
# It starts with vLLM's command, and listens on all addresses as vLLM does.
SMALL_VLLM = "#!/bin/sh\nTEST_FLAGS=\"--host 0.0.0.0 $TEST_FLAGS\" exec /opt/vllm/libexec/vllm \"$@\"\n"


@contextlib.contextmanager
def booted_server(kernel=None, **options):
    """The caller has a network of its own."""
    with tempfile.TemporaryDirectory(prefix="stasis-server.", dir="/var/tmp") as folder, \
            Server(folder, kernel, **options) as server:
        yield server


@contextlib.contextmanager
def server_with_build(config, kernel=None):
    """Stasis is installed as by `make install`, and a small vLLM is where the example unit expects it."""
    criu = pathlib.Path(config.getoption("--criu")).parent  # the programs look for it where it is on this machine
    with booted_server(kernel) as server:
        run("meson", "install", "-C", program(""), "--no-rebuild", "--destdir", server.folder / "installed")
        server.run(f"cp -a {HOST}{server.folder}/installed/usr/local /usr")
        server.copy(*{criu, criu.resolve()})
        server.write("/opt/vllm/bin/vllm", SMALL_VLLM)
        server.run(f"chmod 755 /opt/vllm/bin/vllm; install -D {HOST}{program('tests/engines/engine-server')} "
                   "/opt/vllm/libexec/vllm; useradd --system --create-home vllm")
        server.open_port(8000)
        server.open_port(8001)
        yield server


def findings_of_doctor(server):
    report = json.loads(server.run("snapshotctl doctor --json", check=False).stdout)
    return {found["code"]: found for found in report["findings"]}


def follow(server, page, title, adapt=str):
    """Runs a section of a guide there, and compares what it prints with the page."""
    def shell(script):
        return server.run(f"cd {HOST}{SOURCE}; exec 2>&1; . {HOST}{script}", check=False, timeout=TIMEOUT)

    print(Session(examples_of(page, title), server.folder, TIMEOUT, adapt, shell))


def await_success(server, script, what):
    """Returns what the commands print when they succeed. Each try takes the server's processor for a while."""
    def attempt():
        done = server.run(script, check=False)
        return done.returncode == 0 and [done.stdout]

    return wait_until(attempt, what, TIMEOUT, poll=3)[0]


def line_of(server, unit):
    """What the flag has printed about the last start of a unit."""
    invocation = await_success(server, f"systemctl show -P InvocationID {unit} | grep .", f"a start of {unit}").strip()
    journal = f"journalctl _SYSTEMD_INVOCATION_ID={invocation} --output cat --follow --lines all 2>&1"
    line = server.run(f"grep -aE -m 1 '^snapshotctl: (started|restored)' <(exec {journal})", timeout=TIMEOUT).stdout
    print(line)
    return line


def start_service(server, options, command=FLAG):
    """Returns the line of the flag, when systemd has been notified."""
    server.run("systemctl stop trial || true; systemctl reset-failed\n"
               "systemd-run --unit trial -p Type=notify -p KillMode=mixed "
               f"{shlex.join(f'-p{one}' for one in options)} {command}")
    return line_of(server, "trial")


def options_named(line):
    """Those of the unit of start_service() that rule snapshots out."""
    return set(line.partition("trial.service has ")[2].partition(", so ")[0].split(", "))


def ask(server, port, path, body=None):
    """As a client on another machine."""
    request = urllib.request.Request(f"http://{server.address}:{port}{path}", body and json.dumps(body).encode(),
                                     {"Content-Type": "application/json"})
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=TIMEOUT) as answer:
        return json.load(answer)
