# SPDX-License-Identifier: Apache-2.0
"""Azure Blob Storage, with Microsoft's emulator."""
import base64
import concurrent.futures

import pytest
from entra_mock import CLIENT, Entra
from s3_client import Client, failure_of, name_of
from s3_mocks import Answer, Mock

from harness import contains, equal, expect
from harness.cloud_servers import Azurite, shared_access_signature
from harness.link import Link
from harness.plugin import needs_root
from harness.snapshotctl import expect_gone
from harness.stores import AZURE_ACCOUNT, AZURE_KEY

DATA = bytes(range(256)) * 4096
NO_KEY = {"AZURE_STORAGE_KEY": ""}


def connect(store, **variables):
    return Client(store.url, **store.environment | variables)


def use_all_requests(client):
    client.put(DATA)
    client.head(DATA)
    client.get(DATA, 1000, 70000)
    client.put_tag("a.v1", "{}", exclusive=True)
    equal(failure_of(client.put_tag, "a.v1", "[]", True).code, "store-tag-exists")
    equal((client.tags("a."), client.get_tag("a.v1"), client.objects()), (["a.v1"], "{}", dict([name_of(DATA)])))
    for _ in range(2):
        client.delete(DATA)
        client.delete_tag("a.v1")
    equal([failure_of(client.head, DATA).code, failure_of(client.get_tag, "a.v1").code], ["store-not-found"] * 2)


@needs_root
def test_a_workload_is_saved_and_restored(machine, azurite):
    store = machine.use(azurite.store("a team/ü+1"))
    source = machine.start_workload()
    machine.checkpoint("w")
    expect_gone(source)
    equal(store.tags(), ["w.v1"])
    machine.expect_restored()
    machine.call("delete", "w")
    machine.call("gc", "--grace", "0s")
    equal((store.tags(), store.objects()), ([], {}))


@pytest.mark.long(but=["key", "SAS", "connection string"])
@pytest.mark.parametrize("variables", [
    lambda store: {"AZURE_STORAGE_KEY": f"{AZURE_KEY}\n"},
    lambda store: NO_KEY | {"AZURE_STORAGE_SAS_TOKEN": shared_access_signature()},
    lambda store: NO_KEY | {"AZURE_STORAGE_SAS_TOKEN": f"{store.endpoint}?{shared_access_signature()}\r\n"},
    lambda store: {"AZURE_STORAGE_ACCOUNT": "other", "AZURE_STORAGE_CONNECTION_STRING":
                   f'"DefaultEndpointsProtocol=http;AccountName={AZURE_ACCOUNT};AccountKey={AZURE_KEY};'
                   f'BlobEndpoint={store.endpoint}/"'},
    lambda store: {"AZURE_STORAGE_CONNECTION_STRING":
                   f"BlobEndpoint={store.endpoint};SharedAccessSignature={shared_access_signature()}"},
], ids=["key", "SAS", "SAS as a URL", "connection string", "connection string with a SAS"])
def test_credentials_as_people_have_them(azurite, variables):
    store = azurite.store()
    with connect(store, **variables(store)) as client:
        use_all_requests(client)


def test_workload_identity(folder):
    with Azurite(tls=True) as server, Entra(folder) as entra:
        store = server.store()
        entra.lifetime = -30
        with connect(store, **NO_KEY, **entra.environment) as client:
            contains(failure_of(client.tags).message, f"the workload identity {CLIENT}")
            entra.lifetime = 3600
            entra.renew("second")
            use_all_requests(client)
        equal(entra.audience, "https://storage.azure.com")
        entra.assertion = "of another account"
        with connect(store, **NO_KEY, **entra.environment) as client:
            failure = failure_of(client.tags)
        equal(failure.code, "store-credentials")
        contains(failure.message, "AADSTS700213", CLIENT)


@pytest.mark.long(but=["wrong key", "none", "expired SAS"])
@pytest.mark.parametrize("variables, code, hint", [
    ({"AZURE_STORAGE_KEY": base64.b64encode(b"another").decode()}, "store-denied", "from AZURE_STORAGE_KEY"),
    ({"AZURE_STORAGE_KEY": "not base64!"}, "store-credentials", "AZURE_STORAGE_KEY"),
    (NO_KEY, "store-credentials", "AZURE_FEDERATED_TOKEN_FILE is not set"),
    (NO_KEY | {"AZURE_STORAGE_SAS_TOKEN": shared_access_signature("r")}, "store-denied", "AZURE_STORAGE_SAS_TOKEN"),
    (NO_KEY | {"AZURE_STORAGE_SAS_TOKEN": shared_access_signature(expiry="2020-01-01T00:00:00Z")}, "store-denied",
     "ends on 2020-01-01"),
    (NO_KEY | {"AZURE_STORAGE_SAS_TOKEN": "sv=2020-02-10"}, "store-credentials", "AZURE_STORAGE_SAS_TOKEN"),
    (NO_KEY | {"AZURE_FEDERATED_TOKEN_FILE": "/token"}, "store-credentials", "AZURE_CLIENT_ID"),
    ({"AZURE_STORAGE_ACCOUNT": "", "AZURE_STORAGE_SERVICE_ENDPOINT": ""}, "store-setting", "Set AZURE_STORAGE_ACCOUNT"),
    ({"AZURE_STORAGE_CONNECTION_STRING": f"AccountKey={AZURE_KEY}"}, "store-setting", "neither AccountName"),
], ids=["wrong key", "malformed key", "none", "too few rights", "expired SAS", "cut SAS", "half an identity",
        "no account", "cut connection string"])
def test_a_wrong_setting_is_named(azurite, variables, code, hint):
    with connect(azurite.store(), **variables) as client:
        failure = failure_of(client.tags)
    equal(failure.code, code, failure.message)
    contains(failure.message, hint)
    expect("sig=" not in failure.message.replace("&sig=...", ""), f"no SAS in {failure.message}")


def test_a_missing_container(azurite):
    with Client("az://absent", **azurite.store().environment) as client:
        failure = failure_of(client.get_tag, "a.v1")
    equal(failure.code, "store-bucket")
    contains(failure.message, "in the container absent", "does not exist.) (request id ")


def test_bytes_that_change_on_their_way_are_not_stored(azurite):
    with Link(azurite) as link:
        store = azurite.store(via=link)
        link.inject("wrong-bytes-up", method="PUT")
        with connect(store, STASIS_STORE_TIMEOUT="1") as client:
            failure_of(client.put, DATA)
            failure_of(client.put_tag, "a.v1", "{}")
    equal((store.objects(), store.tags()), ({}, []))


def test_a_mirror_gets_no_credentials(azurite):
    store = azurite.store()
    with Mock() as mirror, connect(store, STASIS_STORE_MIRROR=mirror.url, **NO_KEY,
                                   AZURE_STORAGE_SAS_TOKEN=shared_access_signature()) as client:
        mirror.answer = lambda request: Answer(403)
        client.put(DATA)
        client.get(DATA)
    equal({(request.target, request.headers.get("authorization")) for request in mirror.requests},
          {(f"/{AZURE_ACCOUNT}{store.path('_objects', name_of(DATA)[0])}", None)})


@pytest.mark.long
def test_a_listing_with_two_pages(azurite):
    store, tags = azurite.store(), [f"t{number:04}" for number in range(5001)]
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda tag: azurite.call("PUT", store.path("_tags", tag), b"{}"), tags))
    with connect(store) as client:
        equal(client.tags(), tags)
