# SPDX-License-Identifier: Apache-2.0
"""`snapshotctl run --auto` with a program that does not get ready (docs/reference/flag.md)."""
import re
import sys

import pytest
from auto_start import PORT, Start, check_line, request

from harness import contains, equal, read

pytestmark = pytest.mark.usefixtures("own_network")

# Does what its second argument says until the file of the third one exists, and then serves.
PROGRAM = """
import http.server, os, socket, sys, time
port, trouble, mended = int(sys.argv[1]), sys.argv[2], sys.argv[3]
def is_mended():
    return os.path.exists(mended)
class Routes(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        while trouble == "hangs" and not is_mended():
            time.sleep(0.1)
        self.send_response(200 if is_mended() else int(trouble))
        self.end_headers()
    def log_message(self, *_):
        pass
other = socket.create_server(("127.0.0.1", port - 20000)) if trouble in ("other port", "loads") else None
while trouble in ("other port", "loads", "no port") and not is_mended():
    time.sleep(0.1)
    if trouble == "loads":
        with open("/dev/zero", "rb") as weights:
            weights.read(1 << 20)
http.server.HTTPServer(("127.0.0.1", port), Routes).serve_forever()
"""


def start_with(machine, trouble, port, *options):
    command = [sys.executable, "-IS", "-c", PROGRAM, port, trouble, machine.folder / "mended"]
    return Start(machine, command, "--ready", f"http://127.0.0.1:{port}/health", *options)


def waits_of(start):
    return re.findall(r"snapshotctl: (waiting .*)\n", read(start.errors))


def expect_wait(start, *parts):
    line, = start.wait_for(lambda: waits_of(start), "a line about the wait")
    check_line(line)
    contains(line, *parts)


def test_a_line_says_what_the_start_waits_for(machine):
    """A wrong port and a failing route get a line; a program that loads gets none"""
    loading = start_with(machine, "loads", PORT + 2)
    elsewhere, failing = start_with(machine, "other port", PORT), start_with(machine, "500", PORT + 1)
    expect_wait(elsewhere, f"GET /health on port {PORT}", f"listens on port {PORT - 20000} [hook-address]", "--ready")
    expect_wait(failing, f"GET /health on port {PORT + 1}", "status 500 [hook-failed]")
    equal(request("/health", port=PORT + 1), None, "the answer at the closed port")
    (machine.folder / "mended").touch()
    for start in elsewhere, failing, loading:
        contains(start.line(), "started cold in ")
    equal([len(waits_of(start)) for start in (elsewhere, failing, loading)], [1, 1, 0])
    equal(request("/health")[0], 200)


@pytest.mark.long
def test_an_idle_program_gets_a_line_after_a_minute(machine):
    loading = start_with(machine, "loads", PORT + 3)
    starts = {"listens on no port [hook-address]": start_with(machine, "no port", PORT),
              "does not answer [hook-timeout]": start_with(machine, "hangs", PORT + 1),
              "status 503 [hook-failed]": start_with(machine, "503", PORT + 2)}
    for reason, start in starts.items():
        expect_wait(start, reason)
    equal(waits_of(loading), [])


@pytest.mark.long
def test_a_detached_start_that_is_not_saved_names_its_wait(machine):
    machine.environment["STASIS_CRIU"] = "/absent"
    start = start_with(machine, "500", PORT, "--detach")
    expect_wait(start, "status 500")
    (machine.folder / "mended").touch()
    equal(start.process.wait(machine.timeout), 0)
