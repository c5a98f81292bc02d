# SPDX-License-Identifier: Apache-2.0
"""Repositories in a Hugging Face cache, and a hub from which its library downloads them."""
import contextlib
import hashlib
import http.server
import json
import pathlib
import re
import shutil
import threading

COMMIT = "c" * 40


def download(repository: pathlib.Path, commit: str, folder: pathlib.Path) -> None:
    """Makes the files of a folder the only commit, as on a new node."""
    shutil.rmtree(repository, ignore_errors=True)
    for name in ("blobs", "refs", f"snapshots/{commit}"):
        (repository / name).mkdir(parents=True)
    for file in folder.iterdir():
        blob = hashlib.sha256(file.read_bytes()).hexdigest()
        shutil.copy(file, repository / "blobs" / blob)
        (repository / "snapshots" / commit / file.name).symlink_to(f"../../blobs/{blob}")
    (repository / "refs/main").write_text(commit)


@contextlib.contextmanager
def serving(folder: pathlib.Path):
    """Yields HF_ENDPOINT. Each repository has the files of the folder."""
    blobs = {file.name: hashlib.sha1(file.read_bytes()).hexdigest() for file in folder.iterdir()}

    class Routes(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"  # clients keep their connections, as they do with the real hub

        def answer(self, status, body, **headers):
            self.send_response(status)
            for name, value in {"Content-Length": len(body), "X-Repo-Commit": COMMIT, **headers}.items():
                self.send_header(name, value)
            self.end_headers()
            if self.command == "GET":
                self.wfile.write(body)

        def do_GET(self):
            path = self.path.partition("?")[0]
            if re.fullmatch(r"/api/models/[^/]+/[^/]+/tree/[^/]+", path):
                tree = [{"type": "file", "path": name, "oid": blob, "size": (folder / name).stat().st_size}
                        for name, blob in blobs.items()]
                self.answer(200, json.dumps(tree).encode())
            elif found := re.fullmatch(r"/api/models/([^/]+/[^/]+)(/revision/[^/]+)?", path):
                model = {"id": found[1], "sha": COMMIT, "siblings": [{"rfilename": name} for name in blobs]}
                self.answer(200, json.dumps(model).encode())
            elif (found := re.fullmatch(r"/[^/]+/[^/]+/resolve/[^/]+/(.+)", path)) and found[1] in blobs:
                self.answer(200, (folder / found[1]).read_bytes(), ETag=f'"{blobs[found[1]]}"')
            else:
                self.answer(404, b"", **{"X-Error-Code": "EntryNotFound"})

        do_HEAD = do_GET

        def log_message(self, *_):
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Routes) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
