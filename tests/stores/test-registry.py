# SPDX-License-Identifier: Apache-2.0
"""The backend for registries: blobs, tags, redirects, servers without ranges, and mirrors."""
import json
import random

import pytest
from registry_client import EMPTY, Client, document
from registry_mock import MockRegistry, digest_of, refusal

from harness import contains, equal, expect, stores, wait_until
from harness.link import Link

DATA = random.Random(1).randbytes(1 << 20)
PIECE = len(DATA) // 16


@pytest.fixture
def mock():
    with MockRegistry() as server:
        server.add(DATA)
        yield server


@pytest.fixture
def other(mock):
    """A mirror, or the storage behind the registry."""
    with MockRegistry(like=mock) as server:
        yield server


def test_objects_and_tags(registry):
    store = registry.store()
    with Client(store.url) as client:
        equal(client.tags(), [])
        client.fails("store-not-found", client.get_tag, "a.v1")
        client.fails("store-not-found", client.head, DATA)
        client.fails("store-not-found", client.read, DATA, PIECE)
        client.fails("store-not-found", client.put_tag, "a.v1", document(DATA))
        client.put(DATA)
        client.head(DATA)
        client.read(DATA, PIECE)
        client.put_tag("a.v1", document(DATA), exclusive=True)
        client.fails("store-tag-exists", client.put_tag, "a.v1", document(), exclusive=True)
        client.put_tag("_b", document())
        equal(client.get_tag("a.v1"), document(DATA))
        equal([client.tags(), client.tags("a.")], [["_b", "a.v1"], ["a.v1"]])
        client.delete_tag("a.v1")
        client.delete_tag("a.v1")
        equal(store.tags(), ["_b"])
        # As if the registry had collected it.
        store.remove(digest_of(EMPTY).removeprefix("sha256:"))
        client.put_tag("c", document(DATA))


def test_registry_that_forbids_deletion():
    with stores.Registry(deletion=False) as server, Client(server.url) as client:
        client.put_tag("a", document())
        contains(client.fails("store-refused", client.delete_tag, "a"), "405", "UNSUPPORTED")


def test_round_trips_of_tags(mock):
    with Client(mock.url) as client:
        client.put_tag("a", document())
        client.put_tag("b", document())
    equal([request.method for request in mock.requests], ["GET", "GET", "POST", "PUT", "PUT", "PUT"])
    equal(mock.requests[-1].headers["Content-Type"], stores.MANIFEST_TYPE)
    equal(mock.blobs[digest_of(EMPTY)], EMPTY)


@pytest.mark.parametrize("method, part, answer, code, reason", [
    ("PUT", "/manifests/", refusal(400, "TAG_INVALID", "it is immutable"), "store-refused", "it is immutable"),
    ("PUT", "/manifests/", refusal(403, "DENIED", "Immutable tag"), "store-refused", "Immutable tag"),
    ("PUT", "/manifests/", refusal(403, "DENIED", "not\nyou"), "store-denied", "not?you"),
    ("POST", "/uploads/", refusal(404, "NAME_UNKNOWN"), "store-bucket", "repository"),
    ("GET", "/v2/", (404, {}, b"<html>"), "store-url", "is not a registry"),
])
def test_refusals(mock, method, part, answer, code, reason):
    mock.rules.append(lambda request: request.method == method and part in request.path and answer)
    with Client(mock.url) as client:
        contains(client.fails(code, client.put_tag, "a", document()), reason)


def test_passing_failures_are_repeated(mock):
    answers = [refusal(429, "TOOMANYREQUESTS"), (200, {}, b"<html>"), (206, {"Content-Range": "bytes 0-0/1"}, b"x"),
               (302, {"Location": "file:///x"}, b"")]
    mock.rules.append(lambda request: request.is_blob_get and answers and answers.pop())
    with Client(mock.url) as client:
        client.read_range(DATA, PIECE, PIECE)
    equal(answers, [])


def test_document_that_changes_on_its_way_is_replaced(mock):
    def change_once(request):
        if request.method == "PUT" and "/manifests/" in request.path:
            request.body += b" "
            mock.rules.clear()

    mock.rules.append(change_once)
    with Client(mock.url) as client:
        client.put_tag("a", document(), exclusive=True)
    equal(mock.tags, {"a": document().encode()})


def test_registry_that_deletes_no_manifest_with_a_tag(mock):
    mock.tags["a"] = b"{}"
    mock.rules.append(lambda request: request.method == "DELETE" and "sha256:" in request.path and mock.tags and
                      refusal(400, "GOOGLE_MANIFEST_DANGLING_TAG"))
    with Client(mock.url) as client:
        client.delete_tag("a")
    equal(mock.tags, {})


@pytest.mark.parametrize("page_size, links", [(700, True), (1000, False)])
def test_pages_of_tags(mock, page_size, links):
    names = sorted(f"{'ab'[number % 2]}{number}" for number in range(2100))

    def page(request):
        if not request.path.endswith("/tags/list"):
            return None
        tags = [name for name in names if name > request.query.get("last", [""])[0]][:page_size]
        link = {"Link": f'<list?last={tags[-1]}>; rel="next"'} if links and tags else {}
        return 200, link, json.dumps({"tags": tags}).encode()

    mock.rules.append(page)
    with Client(mock.url) as client:
        equal(client.tags("b"), [name for name in names if name.startswith("b")])


def redirect_blobs(registry, storage):
    """Returns a list whose only element is the signature that is valid."""
    valid = ["secret-1"]
    registry.rules.append(lambda request: request.is_blob_get and
                          (307, {"Location": f"{storage.origin}{request.path}?signature={valid[0]}"}, b""))
    storage.rules.append(lambda request: request.query["signature"] != valid and (403, {}, b"<Error/>"))
    return valid


def test_signed_url_serves_all_ranges_until_it_expires(mock, other):
    valid = redirect_blobs(mock, other)
    with Client(mock.url) as client:
        client.read(DATA, PIECE, window=1)
        asked = len(mock.blob_gets())
        valid[0] = "secret-2"
        client.read(DATA, PIECE)
        expect(asked < len(mock.blob_gets()) < 8, f"a few requests for a URL, seen {len(mock.blob_gets())}")
        other.rules.insert(0, lambda request: (403, {}, request.query["signature"][0].encode()))
        contains(client.fails("store-denied", client.read, DATA, len(DATA)), f"Redirected by {mock.host}")
    expect("secret-" not in client.output, f"no signature in {client.output!r}")


def test_server_without_ranges_sends_each_blob_once(mock):
    mock.add(DATA[::-1])
    mock.ranges = False
    with Client(mock.url) as client:
        client.read_range(DATA, PIECE, PIECE)
        client.read(DATA[::-1], PIECE)
        client.read(DATA, PIECE, window=1)
    # A first request that is slow to answer gets company.
    expect(2 <= len(mock.blob_gets()) <= 6, f"about 2 requests for 33 ranges, seen {len(mock.blob_gets())}")


def test_whole_blob_that_breaks_off_or_is_wrong(mock):
    lengths = iter([3 * PIECE])
    mock.ranges = False
    mock.rules.append(lambda request: request.is_blob_get and
                      (200, {"Content-Length": len(DATA)}, bytes(next(lengths, len(DATA)))))
    with Client(mock.url) as client:
        equal(client.ranges(DATA, PIECE), digest_of(bytes(len(DATA))))
        mock.rules.clear()
        client.read(DATA, PIECE, fresh=True)


def test_whole_blob_that_always_breaks_off(mock):
    mock.rules.append(lambda request: request.is_blob_get and (200, {"Content-Length": len(DATA)}, DATA[:PIECE]))
    with Client(mock.url, STASIS_STORE_TIMEOUT="1") as client:
        client.fails(("store-answer", "store-unreachable", "store-timeout"), client.read, DATA, PIECE)


def test_mirror_serves_only_blobs(mock, other):
    with Client(mock.url, STASIS_STORE_MIRROR=other.origin) as client:
        client.put_tag("a", document(DATA))
        client.get_tag("a")
        client.head(DATA)
        equal(other.requests, [])
        mock.requests.clear()
        client.read(DATA, PIECE)
        equal(mock.blob_gets(), [])
        equal({(request.is_blob_get, request.query["ns"][0]) for request in other.requests}, {(True, mock.host)})
        digest = mock.add(DATA[::-1])
        client.read(DATA[::-1], PIECE, fresh=True)
        equal([request for request in other.requests if digest in request.path], [])


def test_mirror_that_lacks_a_blob_serves_the_next(mock):
    with MockRegistry() as mirror, Client(mock.url, STASIS_STORE_MIRROR=mirror.host) as client:
        client.read(DATA, PIECE, window=1)
        expect(len(mirror.blob_gets()) < 8, "the mirror not to be asked for each range")
        mirror.add(b"only here")
        client.read(b"only here", 4)
    equal(client.log, "")


@pytest.mark.parametrize("answer", [refusal(500, "UNKNOWN"), refusal(401, "UNAUTHORIZED"),
                                    (200, {"Content-Length": len(DATA)}, DATA[:PIECE // 2])],
                         ids=["error", "login", "short"])
def test_mirror_that_fails_is_skipped(mock, other, answer):
    with MockRegistry() as broken, Client(mock.url, STASIS_STORE_MIRROR=f"{broken.origin},{other.origin}") as client:
        broken.rules.append(lambda request: answer)
        client.read(DATA, PIECE, window=1)
    expect(0 < len(broken.requests) < 8, f"the mirror to be skipped, seen {len(broken.requests)} requests")
    equal(mock.blob_gets(), [])
    contains(client.log, f"The mirror {broken.host} is skipped")


def test_mirror_is_used_again_after_its_pause(mock, other):
    other.rules.append(lambda request: refusal(500, "UNKNOWN"))

    def origin_is_spared():
        mock.requests.clear()
        client.read(DATA, len(DATA) // 2, window=1)
        return not mock.blob_gets()

    with Client(mock.url, STASIS_STORE_MIRROR=other.origin) as client:
        equal(origin_is_spared(), False)
        other.rules.clear()
        wait_until(origin_is_spared, "the mirror to serve again", poll=1)


@pytest.mark.parametrize("name", ["127.0.0.1:{}", "127.0.0.1_{}_", "_default"])
def test_mirrors_of_containerd(mock, other, folder, name):
    directory = folder / name.format(mock.server_port)
    directory.mkdir()
    (directory / "ca.pem").write_bytes(stores.authority()[0].read_bytes())
    with MockRegistry(like=mock, tls=stores.sign_for("127.0.0.1", folder / "mirror")) as mirror:
        (directory / "hosts.toml").write_text(f"""
            [host."{other.origin}"]
              capabilities = ["resolve"]
            [host."{mirror.origin}/cache"]
              override_path = true
              ca = "ca.pem"
              [host."{mirror.origin}/cache".header]
                X-Upstream = "here"
            """)
        with Client(mock.url, STASIS_REGISTRY_HOSTS=str(folder)) as client:
            client.read(DATA, len(DATA))
    equal([mock.blob_gets(), other.requests], [[], []])
    equal([mirror.requests[0].path, mirror.requests[0].headers["X-Upstream"]],
          [f"/cache/team/app/blobs/{digest_of(DATA)}", "here"])


def test_malformed_hosts_file_is_reported(mock, folder):
    (folder / "_default").mkdir()
    (folder / "_default/hosts.toml").write_text("\n[host")
    with Client(mock.url, STASIS_REGISTRY_HOSTS=str(folder)) as client:
        client.read(DATA, PIECE)
    contains(client.log, "hosts.toml: Line 2 is malformed")


def test_second_node_reads_nothing_from_the_origin(registry):
    digest = digest_of(DATA).removeprefix("sha256:")
    with Link(registry) as link, stores.Registry(proxy_of=link) as mirror:
        store = registry.store()
        with Client(store.url, STASIS_STORE_MIRROR=mirror.origin) as client:
            client.put(DATA)
            client.read(DATA, PIECE)
            wait_until(lambda: digest in mirror.store(store.name).objects(), "the mirror to have the blob")
        # distribution 2.8 fetches a blob for its client, and again for itself.
        expect(0 < len(link.seen("GET", "object")) <= 8, "no download for each range")
        store.remove(digest)
        with Client(store.url, STASIS_STORE_MIRROR=mirror.origin) as client:
            client.read(DATA, PIECE)
