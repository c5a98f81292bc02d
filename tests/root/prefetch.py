# SPDX-License-Identifier: Apache-2.0
"""The agent reads a snapshot into memory for a pod that still waits for its image. Agent and snapshot
are real, and the API server is a small program that knows one pod."""
import contextlib
import glob
import http.server
import json
import os
import re
import subprocess
import threading
import time
import urllib.request

import pytest

from harness import check, contains, program, read, wait_until
from harness.json_server import JsonHandler, kubeconfig
from harness.plugin import needs_root
from harness.processes import free_port

BYTES = 32 << 20
pytestmark = [needs_root, pytest.mark.usefixtures("own_network")]


def pod(snapshot):
    return {"metadata": {"name": "web-0", "namespace": "team", "uid": "u-1", "resourceVersion": "1",
                         "annotations": {"nvidia.com/snapshot-prefetch": snapshot}},
            "spec": {"nodeName": "here", "containers": [{"name": "main", "image": "web"}]},
            "status": {"phase": "Pending", "conditions": [{"type": "Initialized", "status": "True"}],
                       "containerStatuses": [{"name": "main", "ready": False, "state": {
                           "waiting": {"reason": "ContainerCreating"}}}]}}


class Handler(JsonHandler):
    def do_GET(self):
        path, _, query = self.path.partition("?")
        if "watch=" in query:  # the pod never changes
            self.send_response(200)
            self.send_header("Transfer-Encoding", "chunked")
            self.end_headers()
            time.sleep(600)
        elif path.endswith("/pods"):
            self.answer(200, {"kind": "List", "metadata": {"resourceVersion": "1"},
                              "items": [self.server.pod]})
        elif path == "/api/v1/namespaces/team/pods/web-0":
            self.answer(200, self.server.pod)
        else:
            self.answer(404, {"kind": "Status", "code": 404, "reason": "NotFound"})

    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if "reason" in body:
            self.server.events[body["reason"]] = body["message"]
        self.answer(201, body)

    do_PATCH = do_POST


@contextlib.contextmanager
def api_server(snapshot):
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    server.daemon_threads = True
    server.pod, server.events = pod(snapshot), {}
    threading.Thread(target=server.serve_forever, daemon=True).start()
    try:
        yield server
    finally:
        server.shutdown()


@contextlib.contextmanager
def agent(folder, server, **restore):
    """Yields the address of its metrics."""
    address = f"127.0.0.1:{free_port()}"
    config, settings = folder / "kubeconfig", folder / "agent.yaml"
    config.write_text(kubeconfig(server))
    settings.write_text(json.dumps({
        "restore": restore, "storage": {"basePath": str(folder / "store")},
        "agent": {"nodeName": "here", "listenAddr": address, "stateDir": str(folder / "state")}}))
    with subprocess.Popen([program("src/programs/agent/snapshot-agent"), "--config", settings],
                          stdin=subprocess.DEVNULL,
                          env={**os.environ, "KUBECONFIG": str(config), "POD_NAMESPACE": "team"}) as process:
        try:
            yield address
        finally:
            process.terminate()


def make_snapshot(folder):
    """A snapshot of which nothing is in memory. Returns its large file."""
    store, manifest = folder / "store", folder / "manifest"
    store.mkdir()
    manifest.write_text("{}")
    subprocess.run([program("tests/cli/make-snapshot"), store, "web", manifest, f"bulk={BYTES}"], check=True,
                   stdout=subprocess.DEVNULL)
    path = store / "web/versions/1/bulk"
    with open(path, "rb") as file:
        for _ in range(20):  # the kernel passes over pages that are in use at the moment
            os.fsync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            if not bytes_in_memory(path):
                break
            time.sleep(0.1)
        else:
            pytest.skip("this file system keeps its files in memory")
    return path


def bytes_in_memory(path):
    done = subprocess.run(["fincore", "--bytes", "--noheadings", "--output", "RES", path], check=True,
                          capture_output=True, text=True)
    return int(done.stdout)


def test_reads_before_the_container_runs(folder):
    """The snapshot is in memory while the container is still being created"""
    path = make_snapshot(folder)
    with api_server("web") as server, agent(folder, server) as address:
        message = wait_until(lambda: server.events.get("SnapshotInMemory"), "an event of the agent")
        seen = bytes_in_memory(path)  # other programs may have taken some of it since
        check(seen >= 0.9 * BYTES, f"expected {BYTES} bytes in memory, seen {seen}")
        contains(message, "Snapshot web@1 is in memory: 32.0 MiB read in")
        with urllib.request.urlopen(f"http://{address}/metrics", timeout=20) as answer:
            page = answer.read().decode()
        contains(page, 'stasis_prefetches_total{outcome="success"} 1\n')
        contains(page, f"stasis_prefetch_bytes_total {BYTES}\n")


def bytes_after_eviction(path):
    with open(path, "rb") as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    return bytes_in_memory(path)


def locked_kib(path):
    """Of the processes that have mapped the file."""
    found = (re.search(re.escape(str(path)) + r"\n(?:.*\n)*?Locked: +(\d+)", read(name))
             for name in glob.glob("/proc/[0-9]*/smaps") if read(name[:-5] + "comm") == "snapshot-pin\n")
    return sum(int(each[1]) for each in found if each)


def snapshotctl(folder, *arguments):
    subprocess.run([program("src/programs/snapshotctl/snapshotctl"), "--root", folder / "store", *arguments],
                   check=True, capture_output=True, timeout=120)


def delete_pinned(folder, path):
    holders = [name for name in glob.glob("/proc/[0-9]*/maps") if str(path) in read(name)]
    snapshotctl(folder, "delete", "web")
    wait_until(lambda: not any(map(read, holders)), "the end of the process with the lock")


def test_pin_outlives_the_agent_until_the_snapshot_is_deleted(folder):
    path = make_snapshot(folder)
    with api_server("web") as server, agent(folder, server, prefetchPinSeconds=600):
        contains(wait_until(lambda: server.events.get("SnapshotInMemory"), "an event of the agent"),
                 "locked for 600 s")
    assert (bytes_after_eviction(path), locked_kib(path)) == (BYTES, BYTES >> 10)
    delete_pinned(folder, path)


def test_pin_ends_in_time(folder):
    path = make_snapshot(folder)
    snapshotctl(folder, "prefetch", "web", "--pin", "1")
    wait_until(lambda: bytes_after_eviction(path) < BYTES // 2, "the end of the lock")


def test_pin_with_a_duration_above_32_bits(folder):
    path = make_snapshot(folder)
    snapshotctl(folder, "prefetch", "web", "--pin", str(1 << 32))
    try:
        assert locked_kib(path) == BYTES >> 10
    finally:
        delete_pinned(folder, path)


def test_reports_a_missing_snapshot(folder):
    """A snapshot that does not exist is reported in an event of the pod"""
    with api_server("other") as server, agent(folder, server):
        message = wait_until(lambda: server.events.get("SnapshotNotInMemory"), "an event of the agent")
        contains(message, "[snapshot-missing]")
