# SPDX-License-Identifier: Apache-2.0
"""The rules of the clouds' registries, in front of a real one. And their names, which a proxy leads to loopback."""
import contextlib
import http.client
import http.server
import json
import re
import select
import socket
import threading
import urllib.parse

from registry_mock import MockRegistry, basic, refusal

from harness import stores


class Front(MockRegistry):
    """Passes what no rule answers to `registry`. Its stores are those of that registry."""

    def __init__(self, registry, folder, **options):
        super().__init__(**options)
        self.registry, self.folder = registry, folder
        self.lock = contextlib.nullcontext()
        (folder / "config.json").write_text(json.dumps({"auths": {self.host: {"auth": stores.BASIC}}}))

    def store(self, name=None):
        store = self.registry.store(name, via=self)
        store.environment = {"DOCKER_CONFIG": str(self.folder)}
        return store

    def usual(self, request):
        target = f"{request.path}?{urllib.parse.urlencode(request.query, doseq=True)}".removesuffix("?")
        with contextlib.closing(http.client.HTTPConnection(self.registry.host)) as connection:
            connection.request(request.method, target, request.body or None, dict(request.headers))
            answer = connection.getresponse()
            headers = {name: value for name, value in answer.getheaders()
                       if name not in ("Transfer-Encoding", "Content-Length", "Date")}
            if request.method == "HEAD":
                headers["Content-Length"] = int(answer.getheader("Content-Length", 0))
            return answer.status, headers, answer.read()


def references_of(request):
    """What the manifest of a PUT refers to."""
    if request.method != "PUT" or "/manifests/" not in request.path:
        return []
    document = json.loads(request.body)
    return document.get("manifests") or [document["config"], *document["layers"]]


class Ecr(Front):
    """It wants a password, answers 403 to one that has expired, and takes 500 layers (spinframework/spin#1787)."""

    def __init__(self, registry, folder, password=None, **options):
        super().__init__(registry, folder, **options)
        self.login = f"Basic {basic('AWS', password) if password else stores.BASIC}"
        self.rules.append(self.obey)

    def obey(self, request):
        if "Authorization" not in request.headers:
            return 401, {"WWW-Authenticate": f'Basic realm="{self.origin}/",service="ecr.amazonaws.com"'}, b""
        if request.headers["Authorization"] != self.login:
            return refusal(403, "DENIED", "Your authorization token has expired")
        if len(references_of(request)) > 501:
            return refusal(405, "UNSUPPORTED", "Invalid parameter at 'layerDigests'")
        return None


class Quay(Front):
    """By quay/quay at ffba0c70e: endpoints/v2/v2auth.py and tag.py, and data/registry_model/registry_oci_model.py.
    Tokens know only pull and push, and one to push creates the repository. Each page of a listing has 100 tags,
    and is cached until a tag is deleted. Without `forgets`, as before 2026-08, it stays cached."""

    def __init__(self, registry, folder, forgets=True):
        super().__init__(registry, folder)
        self.forgets, self.pages, self.repositories, self.tokens = forgets, {}, set(), {}
        self.changing = threading.Lock()
        self.rules.append(self.obey)

    def issue(self, request):
        rights = set()
        for scope in request.query["scope"]:
            found = re.fullmatch(r"repository:([^:]+):((?:push|pull|\*)(?:,(?:push|pull|\*))*)", scope)
            if not found:
                return refusal(400, "INVALID_REQUEST", "Unable to decode repository and actions")
            if "push" in found[2]:
                self.repositories.add(found[1])
            rights |= {(found[1], action) for action in found[2].split(",") if found[1] in self.repositories}
        if request.headers.get("Authorization") != f"Basic {stores.BASIC}":
            return refusal(401, "UNAUTHORIZED")
        with self.changing:
            token = f"token-{len(self.tokens)}"
            self.tokens[f"Bearer {token}"] = rights
        return 200, {}, json.dumps({"token": token}).encode()

    def list_page(self, name, last):
        with self.changing:
            if (name, last) not in self.pages:
                self.pages[name, last] = [tag for tag in self.registry.store(name).tags() if tag > last]
            tags = self.pages[name, last]
        link = {"Link": f'</v2/{name}/tags/list?n=100&last={tags[99]}>; rel="next"'} if tags[100:] else {}
        return 200, link, json.dumps({"tags": tags[:100]}).encode()

    def obey(self, request):
        if request.path == "/token":
            return self.issue(request)
        name = re.sub(r"/(tags|manifests|blobs)/.*", "", request.path.removeprefix("/v2/"))
        action = "pull" if request.method in ("GET", "HEAD") else "push"
        if (name, action) not in self.tokens.get(request.headers.get("Authorization"), ()):
            return refusal(401, "UNAUTHORIZED", headers={"WWW-Authenticate": f'Bearer realm="{self.origin}/token"'})
        if request.path.endswith("/tags/list"):
            return self.list_page(name, request.query.get("last", [""])[0])
        if request.method != "DELETE" or not self.forgets:
            return None
        with self.changing:
            self.pages = {key: tags for key, tags in self.pages.items() if key[0] != name}
            return self.usual(request)


class Tunnel(http.server.BaseHTTPRequestHandler):
    def do_CONNECT(self):
        name = self.path.removesuffix(":443")
        self.server.asked.append(name)
        self.close_connection = True
        if self.server.login and self.headers["Proxy-Authorization"] != f"Basic {basic(*self.server.login)}":
            self.send_error(407)
        elif name not in self.server.ports:
            self.send_error(502)
        else:
            self.relay(self.server.ports[name])

    def relay(self, port):
        with socket.create_connection(("127.0.0.1", port)) as far, contextlib.suppress(OSError):
            self.connection.sendall(b"HTTP/1.1 200 Connected\r\n\r\n")
            other = {far: self.connection, self.connection: far}
            while data := (ready := select.select(list(other), [], [])[0][0]).recv(1 << 16):
                other[ready].sendall(data)

    def log_message(self, *_):
        pass


class Names(http.server.ThreadingHTTPServer):
    """A proxy that knows only the names in `ports`. It resolves none, so no request leaves loopback."""
    request_queue_size = 128

    def __init__(self, folder):
        super().__init__(("127.0.0.1", 0), Tunnel)
        self.folder, self.ports, self.asked, self.login = folder, {}, [], None
        self.host = f"127.0.0.1:{self.server_port}"
        self.environment = {"HTTPS_PROXY": f"http://{self.host}", "STASIS_STORE_CA": str(stores.authority()[0])}
        threading.Thread(target=self.serve_forever, args=[0.02], daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def certificate(self, name):
        authority, key = stores.authority()
        return stores.create_certificate(self.folder / name, "store", "-CA", authority, "-CAkey", key,
                                         "-addext", f"subjectAltName=DNS:{name}")

    def add(self, name, server):
        self.ports[name] = server.server_port
        server.host, server.origin = name, f"https://{name}"
