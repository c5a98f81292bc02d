# SPDX-License-Identifier: Apache-2.0
"""snapshotctl doctor with an object store."""
import json
import os
import signal
import subprocess
import threading

import pytest
from registry_mock import MockRegistry, Tokens, digest_of, refusal

from harness import contains, equal, expect, program, run
from harness.link import Link
from harness.processes import free_port
from harness.stores import BUCKET

WORKS = dict.fromkeys(["store-list", "store-read", "store-write", "store-delete", "store-ranges", "store-clock"], "ok")


@pytest.fixture
def mock():
    with MockRegistry() as server:
        server.environment = {}
        yield server


def command(folder, store, *options):
    return [program("src/programs/snapshotctl/snapshotctl"), "--root", str(folder), "--store", store.url, "doctor",
            *options]


def environment_for(store, **variables):
    """Without a CRIU, which takes long to try."""
    return os.environ | store.environment | {"STASIS_CRIU": "/nonexistent", "STASIS_STORE_TIMEOUT": "120"} | variables


class Examination:
    def __init__(self, folder, store, *options, **variables):
        done = run(*command(folder, store, "--json", *options), env=environment_for(store, **variables), check=False)
        self.report = json.loads(done.stdout)
        self.findings = {found["code"]: found for found in self.report["findings"]}
        for found in self.report["findings"]:
            expect(found["why"] and found["cure"], f"advice for {found}")

    def has(self, levels):
        equal({code: self.findings.get(code, {}).get("level") for code in levels}, levels, str(self.messages()))

    def messages(self):
        return {code: found["message"] for code, found in self.findings.items() if code.startswith(("store", "cache"))}


def test_s3_works_and_stays_empty(folder, minio):
    store = minio.store()
    examination = Examination(folder, store)
    examination.has(WORKS | {"store-exclusive": "ok", "storage": "ok"})
    expect(all(examination.report["store_speed"].values()), f"figures in {examination.report['store_speed']}")
    contains(examination.messages()["cache-directory"], f"{folder}/.cache")
    equal([store.tags(), store.objects(), os.listdir(folder)], [[], {}, []])


def test_registry_keeps_the_same_blobs(folder, registry):
    store = registry.store()
    for _ in range(2):
        Examination(folder, store).has(WORKS | {"store-leftover": "note", "store-exclusive": "note"})
        equal([store.tags(), sorted(store.objects().values())], [[], [2, 8 << 20]])


def test_weaknesses_of_a_server(folder, minio):
    (folder / "file").touch()
    with Link(minio, skew=3600) as link:
        link.inject("no-ranges", method="GET")
        link.inject("no-conditions", kind="tag")
        examination = Examination(folder, minio.store(via=link), STASIS_CACHE=f"{folder}/file")
    examination.has({"store-ranges": "warning", "store-clock": "warning", "store-exclusive": "note",
                     "store-read": "ok", "cache-directory": "warning"})
    contains(examination.messages()["store-clock"], "behind that of the store")


def test_reading_is_enough_to_restore(folder, mock):
    Tokens(mock, {None: {"pull"}})
    Examination(folder, mock).has({"store-read": "note", "store-read-only": "warning"})
    data = bytes(9 << 20)
    mock.add(data)
    mock.tags["a.v1"] = json.dumps({
        "schemaVersion": 2, "artifactType": "application/vnd.stasis.probe.v1",
        "annotations": {"stasis.token": "0" * 32, "stasis.date": "1"},
        "layers": [{"mediaType": "application/vnd.stasis.manifest.v1+json", "digest": digest_of(data),
                    "size": len(data)}]}).encode()
    examination = Examination(folder, mock, STASIS_CACHE="none")
    examination.has({"store-read": "ok", "store-ranges": "ok", "store-write": None, "cache-directory": "note"})
    text = run(*command(folder, mock), env=environment_for(mock), check=False).stdout
    contains(" ".join(text.split()), "WARN store-read-only Read-only access is enough to restore", "do: On a machine")


def test_a_public_bucket_needs_no_credentials_to_restore(folder, minio):
    policy = {"Version": "2012-10-17", "Statement": [{
        "Effect": "Allow", "Principal": "*", "Action": ["s3:ListBucket", "s3:GetObject"],
        "Resource": [f"arn:aws:s3:::{BUCKET}", f"arn:aws:s3:::{BUCKET}/*"]}]}
    minio.call("PUT", f"/{BUCKET}", json.dumps(policy).encode(), query={"policy": ""})
    try:
        examination = Examination(folder, minio.store(), AWS_ACCESS_KEY_ID="", AWS_SECRET_ACCESS_KEY="",
                                  AWS_EC2_METADATA_DISABLED="true", HOME=str(folder))
    finally:
        minio.call("DELETE", f"/{BUCKET}", query={"policy": ""})
    examination.has({"store-list": "ok", "store-read-only": "warning", "store-credentials": None})


def test_missing_rights(folder, mock, minio):
    mock.rules.append(lambda request: request.method == "DELETE" and refusal(405, "UNSUPPORTED"))
    examination = Examination(folder, mock)
    examination.has({"store-write": "ok", "store-delete": "warning"})
    [left] = mock.tags
    contains(examination.messages()["store-delete"], left)
    examination = Examination(folder, minio.store(), AWS_SECRET_ACCESS_KEY="wrong")
    examination.has({"store-list": "failure", "store-write": "failure", "store-read-only": None})


def test_store_that_is_not_there(folder, mock):
    mock.url = f"oci://127.0.0.1:{free_port()}/a"
    examination = Examination(folder, mock, STASIS_STORE_TIMEOUT="1")
    examination.has({"store-unreachable": "failure", "store-write": None})
    equal(examination.report["able"], False)


@pytest.mark.long(but=["PUT-object"])
@pytest.mark.parametrize("method, kind", [("PUT", "tag"), ("PUT", "object"), ("GET", "object")])
def test_interruption_leaves_nothing(folder, minio, method, kind):
    started = threading.Event()

    def interrupt(_):
        started.wait()
        doctor.send_signal(signal.SIGINT)

    with Link(minio) as link:
        store = minio.store(via=link)
        link.inject(interrupt, times=1, method=method, kind=kind)
        with subprocess.Popen(command(folder, store), env=environment_for(store), text=True,
                              stdout=subprocess.DEVNULL, stderr=subprocess.PIPE) as doctor:
            started.set()
            contains(doctor.communicate()[1], "code: interrupted")
    equal([store.tags(), store.objects()], [[], {}])
