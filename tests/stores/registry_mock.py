# SPDX-License-Identifier: Apache-2.0
"""A registry in memory, for what Debian's does not do: tokens, redirects, pages, and no ranges.

A test changes its behaviour with `rules`: functions that get a Request, and return an answer or None.
An answer is (status, headers, body).
"""
import base64
import dataclasses
import hashlib
import http.server
import itertools
import json
import re
import secrets
import ssl
import threading
import time
import urllib.parse


def digest_of(data):
    return "sha256:" + hashlib.sha256(data).hexdigest()


def basic(user, password):
    return base64.b64encode(f"{user}:{password}".encode()).decode()


def refusal(status, code, message="no", headers=None):
    return status, headers or {}, json.dumps({"errors": [{"code": code, "message": message}]}).encode()


@dataclasses.dataclass
class Request:
    method: str
    path: str
    query: dict
    headers: object
    body: bytes

    @property
    def is_blob_get(self):
        return self.method == "GET" and "/blobs/sha256:" in self.path


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_):
        pass

    def serve(self):
        url = urllib.parse.urlsplit(self.path)
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        request = Request(self.command, url.path, urllib.parse.parse_qs(url.query), self.headers, body)
        status, headers, data = self.server.answer(request)
        headers = {"Content-Length": len(data), "Date": self.date_time_string(time.time() + self.server.clock_offset),
                   **headers}
        self.send_response_only(status)
        for name, value in headers.items():
            self.send_header(name, str(value))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(data)
            self.close_connection = len(data) < headers["Content-Length"]

    do_GET = do_HEAD = do_POST = do_PUT = do_DELETE = serve


class MockRegistry(http.server.ThreadingHTTPServer):
    """All repositories share their contents. With `like`, so does another mock. `tls`: certificate and key."""
    request_queue_size = 128

    def __init__(self, like=None, tls=None, address="127.0.0.1", client_authority=None):
        super().__init__((address, 0), Handler)
        if tls:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(*tls)
            if client_authority:
                context.load_verify_locations(client_authority)
                context.verify_mode = ssl.CERT_REQUIRED
            self.socket = context.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        self.host = f"{address}:{self.server_port}"
        self.origin = f"{'https' if tls else 'http'}://{self.host}"
        self.url = f"oci://{self.host}/team/app"
        self.blobs, self.tags = (like.blobs, like.tags) if like else ({}, {})
        self.rules, self.requests, self.ranges, self.clock_offset = [], [], True, 0
        self.lock = threading.Lock()
        threading.Thread(target=self.serve_forever, args=[0.02], daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def handle_error(self, request, client_address):
        """Clients close connections whenever they like."""

    def add(self, data):
        self.blobs[digest_of(data)] = data
        return digest_of(data).removeprefix("sha256:")

    def blob_gets(self):
        return [request for request in self.requests if request.is_blob_get]

    def answer(self, request):
        with self.lock:
            self.requests.append(request)
            return next(filter(None, (rule(request) for rule in self.rules)), None) or self.usual(request)

    def usual(self, request):
        name = request.path.rpartition("/")[2]
        if request.path.endswith("/blobs/uploads/"):
            return 202, {"Location": "1?state=a%2Fb"}, b""
        if "/blobs/uploads/" in request.path:
            if request.query != {"state": ["a/b"], "digest": [digest_of(request.body)]}:
                return refusal(400, "DIGEST_INVALID")
            self.add(request.body)
            return 201, {}, b""
        if "/blobs/" in request.path:
            return self.blob(request, name)
        if "/manifests/" in request.path:
            return self.manifest(request, name)
        if request.path.endswith("/tags/list"):
            return 200, {}, json.dumps({"tags": sorted(self.tags) or None}).encode()
        return 200, {}, b"{}"

    def blob(self, request, digest):
        if digest not in self.blobs:
            return refusal(404, "BLOB_UNKNOWN")
        data, asked = self.blobs[digest], re.fullmatch(r"bytes=(\d+)-(\d+)", request.headers.get("Range", ""))
        if not asked or not self.ranges:
            return 200, {}, data
        return 206, {"Content-Range": f"bytes {asked[1]}-{asked[2]}/{len(data)}"}, data[int(asked[1]):int(asked[2]) + 1]

    def manifest(self, request, name):
        if request.method == "PUT":
            self.tags[name] = request.body
            return 201, {"Docker-Content-Digest": digest_of(request.body)}, b""
        found = [tag for tag, document in self.tags.items() if name in (tag, digest_of(document))]
        if not found:
            return refusal(404, "MANIFEST_UNKNOWN")
        if request.method != "DELETE":
            return 200, {"Docker-Content-Digest": digest_of(self.tags[found[0]])}, self.tags[found[0]]
        for tag in found:
            del self.tags[tag]
        return 202, {}, b""


class Tokens:
    """A rule: the registry wants tokens, and gives them at /token. `rights` has the actions for each value of
    the header Authorization or refresh token; None is anybody. A token ends after `uses` requests."""

    def __init__(self, registry, rights, uses=None, seconds=3600):
        self.registry, self.rights, self.uses, self.seconds = registry, rights, uses, seconds
        self.issued, self.scopes, self.refused = {}, [], 0
        registry.rules.insert(0, self)

    def __call__(self, request):
        if request.path == "/token":
            return self.issue(request)
        action = {"GET": "pull", "HEAD": "pull", "DELETE": "delete"}.get(request.method, "push")
        value = request.headers.get("Authorization", "")
        actions, counter = self.issued.get(value.removeprefix("Bearer "), ((), None))
        if action in actions and (not self.uses or next(counter) < self.uses):
            return None
        self.refused += bool(value)
        challenge = f'Bearer realm="{self.registry.origin}/token",service="the mock"'
        return refusal(401, "UNAUTHORIZED", f"no {action} with {value}", {"WWW-Authenticate": challenge})

    def issue(self, request):
        form = urllib.parse.parse_qs(request.body.decode()) or request.query
        who = form.get("refresh_token", [request.headers.get("Authorization")])[0]
        if who not in self.rights or form["service"] != ["the mock"]:
            return refusal(401, "UNAUTHORIZED", f"who is {who}?")
        self.scopes += form["scope"]
        token = "token-" + secrets.token_hex(8)
        self.issued[token] = set(form["scope"][0].split(":")[2].split(",")) & self.rights[who], itertools.count()
        name = "access_token" if request.body else "token"
        return 200, {}, json.dumps({name: token, "expires_in": self.seconds}).encode()
