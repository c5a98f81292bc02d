# SPDX-License-Identifier: Apache-2.0
"""A server for the flag whose start and answer are a line of Python each."""
import json
import sys

from auto_start import PORT

# Runs its first argument at the start, and answers with the value of the second.
SERVER = """
import ctypes, http.server, json, mmap, os, pathlib, signal, sys
def read(name):
    return pathlib.Path(name).read_text()
def map_file(name, protection=mmap.PROT_READ):
    with open(name, "rb") as file:
        return mmap.mmap(file.fileno(), 0, mmap.MAP_PRIVATE, protection)
class Routes(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        text = eval(sys.argv[3]) if self.command == "POST" else ""
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps({"choices": [{"text": text}]}).encode())
    do_GET = do_POST
signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
exec(sys.argv[2])
http.server.HTTPServer(("127.0.0.1", int(sys.argv[1])), Routes).serve_forever()
"""


def server(machine, start, answer, *arguments, **members):
    """The command and the options for expect_saved() and its siblings. `members` are those of the profile."""
    profile = machine.folder / "profile"
    profile.write_text(json.dumps({"port": PORT, "ready": [{"http": {"path": "/health"}}], **members}))
    return [sys.executable, "-IS", "-c", SERVER, PORT, start, answer, *arguments], "--profile", profile


def write(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
