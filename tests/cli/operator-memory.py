# SPDX-License-Identifier: Apache-2.0
"""The memory of snapshot-operator in a large cluster: 2 000 DynamoCheckpoints and 5 000 pods, all of
them pods that it follows, served by an API server that is made up."""
import http.server
import json
import os
import pathlib
import re
import subprocess
import threading
import time
import urllib.parse
import urllib.request

import pytest

from harness import program, wait_until
from harness.json_server import JsonHandler

CHECKPOINTS, PODS, MAXIMUM = 2000, 5000, 24 << 20
NOW = "2026-01-01T00:00:00Z"
SPEC = {"containers": [{"name": "main", "image": "registry.example/vllm-runtime:1.0",
                        "command": ["python3", "-m", "dynamo.vllm"], "args": ["--model", "Qwen/Qwen3-0.6B"],
                        "env": [{"name": f"VARIABLE_{number}", "value": "x" * 40} for number in range(40)],
                        "resources": {"limits": {"nvidia.com/gpu": "1"}}}]}


def checkpoint(number):
    return {"metadata": {"name": f"checkpoint-{number:032x}", "namespace": f"team-{number % 50}", "uid": f"c-{number}",
                         "resourceVersion": "1", "creationTimestamp": NOW,
                         "labels": {"nvidia.com/snapshot-checkpoint-id": f"{number:016x}"}},
            "spec": {"identity": {"model": f"model-{number}", "backendFramework": "vllm"},
                     "job": {"podTemplateSpec": {"spec": SPEC}}},
            "status": {"phase": "Ready", "checkpointID": f"{number:016x}", "identityHash": f"{number:016x}",
                       "jobName": f"checkpoint-job-{number:016x}-1"}}


def pod(number):
    return {"metadata": {"name": f"checkpoint-job-{number:016x}-1-abcde", "namespace": f"team-{number % 50}",
                         "uid": f"p-{number}", "resourceVersion": "1", "creationTimestamp": NOW,
                         "labels": {"nvidia.com/snapshot-is-checkpoint-source": "true"},
                         "annotations": {"nvidia.com/dynamo-checkpoint-name": f"checkpoint-{number:032x}"}},
            "spec": SPEC, "status": {"phase": "Running", "containerStatuses": [
                {"name": "main", "ready": True, "state": {"running": {"startedAt": NOW}}}]}}


THERE = {"dynamocheckpoints": (checkpoint, CHECKPOINTS), "pods": (pod, PODS)}


class Handler(JsonHandler):
    def do_GET(self):
        url = urllib.parse.urlsplit(self.path)
        query = dict(urllib.parse.parse_qsl(url.query))
        if "watch" in query:  # nothing ever happens
            self.send_response(200)
            self.send_header("Transfer-Encoding", "chunked")
            self.end_headers()
            time.sleep(600)
            return
        if "/leases/" in url.path:
            self.answer(404, {"kind": "Status", "code": 404, "reason": "NotFound"})
            return
        make, count = THERE.get(url.path.rpartition("/")[2], (None, 0))
        begin, limit = int(query.get("continue") or 0), int(query.get("limit") or count)
        end = min(count, begin + limit)
        following = str(end) if end < count else ""
        self.answer(200, {"kind": "List",
                          "metadata": {"resourceVersion": "1", "continue": following},
                          "items": [make(number) for number in range(begin, end)]})

    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        body["metadata"].update(uid="1", resourceVersion="1")
        self.answer(201, body)

    do_PATCH = do_PUT = do_POST


def status_of(process, key):
    text = pathlib.Path(f"/proc/{process.pid}/status").read_text()
    return int(re.search(rf"{key}:\s+(\d+) kB", text)[1]) << 10


@pytest.fixture(name="address")
def api_server():
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    server.daemon_threads = True
    threading.Thread(target=server.serve_forever, daemon=True).start()
    yield f"http://127.0.0.1:{server.server_port}"
    server.shutdown()


@pytest.mark.usefixtures("own_network")
def test_memory(folder, address):
    """2000 checkpoints and 5000 pods in less than 24 MiB"""
    config = folder / "config"
    config.write_text(json.dumps({
        "apiVersion": "v1", "kind": "Config", "current-context": "here",
        "clusters": [{"name": "here", "cluster": {"server": address}}],
        "users": [{"name": "me", "user": {"token": "x"}}],
        "contexts": [{"name": "here", "context": {"cluster": "here", "user": "me"}}]}))
    settings = folder / "settings"
    port = 20000 + os.getpid() % 20000
    settings.write_text(f'listenAddr: "127.0.0.1:{port}"\n')
    process = subprocess.Popen([program("src/programs/operator/snapshot-operator"), "--config", settings],
                               env={**os.environ, "KUBECONFIG": str(config)})

    def knows_all():
        assert process.poll() is None, "the operator has ended"
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{port}/readyz", timeout=5):
                pass
            with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics", timeout=5) as answer:
                return f'{{phase="Ready"}} {CHECKPOINTS}' in answer.read().decode()
        except OSError:
            return False

    try:
        wait_until(knows_all, "an operator that knows all checkpoints", poll=0.5)
        time.sleep(1)
        now, peak = status_of(process, "VmRSS"), status_of(process, "VmHWM")
    finally:
        process.terminate()
        process.wait()
    assert now < MAXIMUM, f"{now / (1 << 20):.1f} MiB, {peak / (1 << 20):.1f} MiB at most"
