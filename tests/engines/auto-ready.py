# SPDX-License-Identifier: Apache-2.0
"""`snapshotctl run --auto --ready URL` (docs/reference/flag.md, "Other programs")."""
import json
import shlex
import sys

import pytest
from auto_start import PORT, Start, expect_restored, expect_saved, expect_unsaved, vllm

from harness import check, contains, equal, read, run

pytestmark = pytest.mark.usefixtures("own_network")

# It has one route for GET, which answers twice with 503 and then with a status of the test's choice. Its completion is
# the number of those requests, so a copy shows when its source was saved.
SERVER = f"""
import http.server, json, os, signal, sys
asked = 0
class Routes(http.server.BaseHTTPRequestHandler):
    def answer(self, status, body=b""):
        self.send_response(status)
        self.send_header("Location", "/elsewhere")
        self.end_headers()
        self.wfile.write(body)
    def do_GET(self):
        global asked
        asked += 1
        wanted = self.path == sys.argv[1] and self.headers["Host"] == sys.argv[3]
        self.answer(404 if not wanted else 503 if asked < 3 else int(sys.argv[2]))
    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.answer(200, json.dumps({{"choices": [{{"text": asked}}]}}).encode())
signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
http.server.HTTPServer(("127.0.0.1", {PORT}), Routes).serve_forever()
"""


def server(route, status=200, host="127.0.0.1"):
    return [sys.executable, "-ISc", SERVER, route, status, f"{host}:{PORT}"]


@pytest.mark.long(but=["a redirect"])
@pytest.mark.parametrize("url, command", [
    (f"http://localhost:{PORT}/health?deep=1#top", server("/health?deep=1", 307, "localhost")),
    (f"HTTP://0.0.0.0:{PORT}/health", server("/health")),
    (f"[::1]:{PORT}?a=b", server("/?a=b")),
    (f":{PORT}/health", server("/health")),
    (f"{PORT}", server("/", 404)),
], ids=["a redirect", "any address", "no scheme", "no host", "no route"])
def test_a_url_stands_for_a_profile(machine, url, command):
    equal(expect_saved(machine, command, "--ready", url), 3, "the requests until the server was ready")
    equal(expect_restored(machine, command, "--ready", url), 3, "the requests that the copy knows of")


def test_a_program_that_answers_while_it_loads_is_saved_when_it_is_idle(machine):
    loads = SERVER.replace("def do_POST(self):", """    if asked == 3:
            self.connection.shutdown(1)
            while time.process_time() < 1: pass
            print("loaded", flush=True)
    def do_POST(self):""").replace("signal, sys", "signal, sys, time")
    command = [sys.executable, "-ISc", loads, *server("/health")[3:]]
    for way, output in (", and saved ", "loaded\n"), ("restored ", ""):
        start = Start(machine, command, "--ready", f"{PORT}/health")
        contains(start.line(), way)
        start.text()
        equal((start.stop(), read(start.output)), (0, output), "the status, and whether it has loaded")


@pytest.mark.long
def test_a_redirect_answers_a_profile(machine):
    (machine.folder / "profile").write_text(json.dumps({"port": PORT, "ready": [{"http": {"path": "/"}}]}))
    equal(expect_saved(machine, server("/", 302), "--profile", machine.folder / "profile"), 3)


@pytest.mark.long
def test_a_wrong_route_is_reported_and_the_program_serves(machine):
    contains(expect_unsaved(machine, server("/health"), "--ready", f"{PORT}/helth", why="[hook-missing]"), "/helth")


@pytest.mark.long
def test_an_engine_keeps_its_hooks(machine):
    options = "--ready", f"localhost:{PORT}/v1/models"
    text = expect_saved(machine, vllm(), *options)
    equal(expect_restored(machine, vllm(), *options), text)
    [snapshot] = machine.must("list")["snapshots"]
    contains(json.dumps(machine.must("inspect", snapshot["id"])), '"vllm"', "/v1/completions")


@pytest.mark.long
def test_an_engine_beside_the_server_gets_no_requests(machine):
    script = machine.folder / "script"
    script.write_text(f'{shlex.join(map(str, vllm(port=PORT + 1)))} &\nexec "$@"\n')
    for expect in expect_saved, expect_restored:
        equal(expect(machine, ["sh", script, *server("/health")], "--ready", f"{PORT}/health"), 3)


@pytest.mark.long
def test_a_url_with_https(machine):
    pem = machine.folder / "pem"
    run("openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=other", "-keyout", pem, "-out", pem)
    secure = f"""
import http.server, ssl
server = http.server.HTTPServer(("127.0.0.1", {PORT}), http.server.SimpleHTTPRequestHandler)
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain("pem")
server.socket = context.wrap_socket(server.socket, server_side=True)
server.serve_forever()
"""
    start = Start(machine, [sys.executable, "-ISc", secure], "--ready", f"https://localhost:{PORT}/pem")
    contains(start.line(), ", and saved ")


@pytest.mark.long
def test_a_profile_adds_to_the_url(machine):
    profile = machine.folder / "profile"
    profile.write_text(json.dumps({"port": PORT + 1, "warmUp": [{"http": {"path": "/health"}}]}))
    equal(expect_saved(machine, server("/health"), "--ready", f"{PORT}/health", "--profile", profile), 4)


def test_a_wrong_url_starts_nothing(machine):
    wrong = {"needs a port": ["", "/health", "localhost/health", "localhost:0", ":65536", "[::1]:x/", "http://"],
             "http:// or https://": ["tcp://localhost:80"],
             "must be localhost": ["http://model.invalid:80/", "localhost.invalid:80"],
             "no user or password": ["http://me:hunter2@localhost:80/"],
             "in ASCII": ["80/a b", "80/\udcff"]}
    cases = [(["--auto", "--ready", url], problem) for problem, urls in wrong.items() for url in urls]
    for options, problem in [*cases, (["--ready", "80"], "--ready needs --auto")]:
        done = run(*machine.command()[:3], "run", *options, "--", "echo", "started", check=False)
        equal((done.returncode, done.stdout), (2, ""), f"the status and the output for {options}")
        contains(done.stderr, problem)
        check("hunter2" not in done.stderr, f"expected no password, seen: {done.stderr}")
