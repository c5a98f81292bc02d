# SPDX-License-Identifier: Apache-2.0
"""The options of snapshot-agent and snapshot-operator, without a cluster."""
import http.client
import http.server
import json
import os
import socket
import subprocess
import threading
import urllib.parse

import pytest

from harness import contains, equal, program
from harness.json_server import JsonHandler, kubeconfig

AGENT, OPERATOR = "snapshot-agent", "snapshot-operator"
FOLDERS = {AGENT: "agent", OPERATOR: "operator"}
both = pytest.mark.parametrize("name", [AGENT, OPERATOR])


def start(name, *arguments):
    return subprocess.run([program(f"src/programs/{FOLDERS[name]}/{name}"), *arguments], capture_output=True,
                          text=True, check=False, timeout=60)


@both
def test_help_and_version(name):
    done = start(name, "--help")
    equal((done.returncode, done.stderr), (0, ""))
    contains(done.stdout, f"usage: {name} ", "--check-config")
    equal(start(name, "-h").stdout, done.stdout)
    done = start(name, "--version")
    equal((done.returncode, done.stderr), (0, ""))
    equal(done.stdout.split()[0], name)


@both
def test_an_invalid_command_line(name):
    for arguments in (["--nothing"], ["--config"], ["--check-config", "more"]):
        done = start(name, *arguments)
        equal((done.returncode, done.stdout), (2, ""), " ".join(arguments))
        contains(done.stderr, f"usage: {name} ")


@both
def test_the_check_of_a_file(name, folder):
    file = folder / "config.yaml"
    file.write_text("checkpoint: {}\n")
    done = start(name, "--check-config", "--config", file)
    equal((done.returncode, done.stdout, done.stderr), (0, "", ""))
    file.write_text("checkpoint:\n  nothing: 1\n")
    done = start(name, "--check-config", "--config", file)
    equal(done.returncode, 1)
    entry = json.loads(done.stderr)
    equal(entry["code"], FOLDERS[name] + "-config")
    contains(entry["msg"], "checkpoint.nothing")


@pytest.mark.parametrize("name, text, message", [
    (AGENT, "checkpoint: {}\nrestore: {}\ncheckpoint: {}\n", "Line 3: the key 'checkpoint' stands twice"),
    (AGENT, "storage.basePath: /a\nstorage: {basePath: /b}\n", "storage.basePath: the key stands twice"),
    (OPERATOR, '{"checkpoint": {"enabled": true, "enabled": false}}', "Line 1: the key 'enabled' stands twice"),
    (OPERATOR, """checkpoint: {cleanupPod: '{"a": 1, "a": 2}'}""", "checkpoint.cleanupPod: a key stands twice"),
], ids=["section", "dots", "JSON", "JSON in a value"])
def test_a_key_that_stands_twice(name, text, message, folder):
    file = folder / "config.yaml"
    file.write_text(text)
    done = start(name, "--check-config", "--config", file)
    equal(done.returncode, 1)
    contains(json.loads(done.stderr)["msg"], message)


def test_options_that_only_the_agent_has(folder):
    file = folder / "config.yaml"
    file.write_text("")
    check = [AGENT, "--check-config", "--config", file]
    equal(start(*check, "--runtime", "crio", "--runtime-socket=/run/x.sock").returncode, 0)
    done = start(*check, "--runtime", "docker")
    equal(done.returncode, 1)
    contains(done.stderr, "Unknown runtime 'docker'")
    equal(start(OPERATOR, "--runtime", "crio").returncode, 2)


class Checkpoints(JsonHandler):
    """An API server that lists one object a page."""
    def do_GET(self):
        url = urllib.parse.urlsplit(self.path)
        if url.path != "/apis/nvidia.com/v1alpha1" + self.server.listed:
            self.answer(self.server.others, {"message": "none"})
            return
        place = int(dict(urllib.parse.parse_qsl(url.query)).get("continue", 0))
        following = str(place + 1) if place + 1 < len(self.server.objects) else ""
        self.answer(200, {"metadata": {"continue": following}, "items": [self.server.objects[place]]})

    def do_PATCH(self):
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.server.patches[self.path.rpartition("/namespaces/")[2]] = body["metadata"]["finalizers"]
        self.answer(200, body)


@pytest.mark.parametrize("kind, own", [("dynamocheckpoints", "nvidia.com/checkpoint-artifact"),
                                       ("podsnapshots", "nvidia.com/podsnapshotcontent-cleanup"),
                                       ("autosnapshots", "nvidia.com/autosnapshot-cleanup")])
def test_the_removal_of_finalizers(folder, kind, own):
    """What the chart does last: only the operator's own finalizer goes, from each object that has it"""
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Checkpoints)
    server.objects = [{"metadata": {"name": f"c{number}", "namespace": "n", "finalizers": finalizers}}
                      for number, finalizers in enumerate([[own], [], ["another"], ["another", own]])]
    server.others = 404
    threading.Thread(target=server.serve_forever, daemon=True).start()
    config = folder / "config"
    config.write_text(kubeconfig(server))
    for namespace, listed in (("n", f"/namespaces/n/{kind}"), ("", f"/{kind}"),
                              ("other", "")):
        server.listed, server.patches = listed, {}
        done = subprocess.run([program("src/programs/operator/snapshot-operator"), "--remove-finalizers", namespace],
                              env={**os.environ, "KUBECONFIG": str(config)}, capture_output=True, text=True,
                              check=False, timeout=60)
        equal((done.returncode, done.stderr), (0, ""), namespace)
        equal(server.patches, {f"n/{kind}/c0": [], f"n/{kind}/c3": ["another"]}
              if listed else {}, namespace)
    server.listed, server.patches, server.others = f"/{kind}", {}, 403
    done = subprocess.run([program("src/programs/operator/snapshot-operator"), "--remove-finalizers", ""],
                          env={**os.environ, "KUBECONFIG": str(config)}, capture_output=True, text=True,
                          check=False, timeout=60)
    equal((done.returncode, len(server.patches), done.stderr.count(" alone: ")), (0, 2, 2), "rights for one kind")
    server.shutdown()
    done = subprocess.run([program("src/programs/operator/snapshot-operator"), "--remove-finalizers", ""],
                          env={**os.environ, "KUBECONFIG": "/nonexistent"}, capture_output=True, text=True,
                          check=False, timeout=60)
    equal(done.returncode, 1, "without a cluster")


class EmptyCluster(JsonHandler):
    """An API server without objects, whose watches stay silent."""
    def do_GET(self):
        url = urllib.parse.urlsplit(self.path)
        query = dict(urllib.parse.parse_qsl(url.query))
        if "/leases" in url.path:
            self.answer(503, {"message": "not now"})
            return
        self.server.followed.add((url.path, query.get("labelSelector")))
        if "watch" in query:
            self.server.watches.release()
            self.server.over.wait()
            return
        self.answer(200, {"metadata": {"resourceVersion": "1"}, "items": []})


def test_an_operator_only_for_the_label(folder):
    """It needs no other type, and follows only pods with the label, and the agents beside it"""
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), EmptyCluster)
    server.followed, server.watches, server.over = set(), threading.Semaphore(0), threading.Event()
    threading.Thread(target=server.serve_forever, daemon=True).start()
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{unused.getsockname()[1]}"
    (folder / "config").write_text(kubeconfig(server))
    (folder / "settings").write_text(f"listenAddr: {address}\nauto: {{enabled: true}}\n"
                                     "checkpoint: {enabled: false}\npodSnapshots: {enabled: false}\n")
    with subprocess.Popen([program("src/programs/operator/snapshot-operator"), "--config", folder / "settings"],
                          env={**os.environ, "KUBECONFIG": str(folder / "config")}) as operator:
        try:
            equal([server.watches.acquire(timeout=60) for _ in range(3)], [True] * 3, "watches")
            pages = {}
            for page in ("/readyz", "/metrics"):
                connection = http.client.HTTPConnection(address, timeout=60)
                connection.request("GET", page)
                pages[page] = connection.getresponse().read().decode()
                connection.close()
        finally:
            operator.terminate()
    server.over.set()
    server.shutdown()
    equal((operator.returncode, pages["/readyz"]), (0, "ok\n"))
    contains(pages["/metrics"], 'stasis_operator_auto_snapshots{state="Ready"} 0',
             "stasis_operator_auto_nodes_without_agent 0", "stasis_operator_leading 0")
    equal(server.followed, {("/apis/nvidia.com/v1alpha1/autosnapshots", None),
                            ("/api/v1/pods", "nvidia.com/snapshot-auto=true"),
                            ("/api/v1/namespaces/default/pods", "app.kubernetes.io/component=snapshot-agent")})
