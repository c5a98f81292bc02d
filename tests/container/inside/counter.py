# SPDX-License-Identifier: Apache-2.0
"""A server for Docker's story. It counts its requests, and draws a number that only its copies share."""
import http.server
import json
import os
import pathlib
import signal
import sys

STATUS_TERM, STATUS_END = 7, 3
# Like the caches and temporary files of an engine, which it needs again later.
FILES = [pathlib.Path("/root/drawn"), pathlib.Path("/tmp/drawn")]
state = {"drawn": os.urandom(8).hex(), "count": 0}


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        state["count"] += self.path == "/count"
        files = [path.exists() and path.read_text(encoding="ascii") == state["drawn"] for path in FILES]
        body = json.dumps({**state, "files": files}).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)
        if self.path == "/end":
            os._exit(STATUS_END)

    def log_message(self, *_):
        pass


def end(*_):
    print("received SIGTERM", flush=True)
    os._exit(STATUS_TERM)


signal.signal(signal.SIGTERM, end)
for file in FILES:
    file.write_text(state["drawn"], encoding="ascii")
http.server.socket.getfqdn = str  # it would ask a name server
server = http.server.HTTPServer(("", 8000), Handler)
print("serving", file=sys.stderr, flush=True)
server.serve_forever()
