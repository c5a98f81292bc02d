# SPDX-License-Identifier: Apache-2.0
"""The S3 backend of stasis-transfer: with real servers, and with a mock for what they don't do on demand."""
import hashlib
import random
import socket

import pytest
from s3_client import Client, failure_of, variables_of
from s3_mocks import BUCKET, S3, SECRET, Answer, Cache, iso_date, refusal

from harness import contains, equal, expect, stores

DATA = random.Random(1).randbytes(200000)
DIGEST = hashlib.sha256(DATA).hexdigest()
KEY = f"p/_objects/{DIGEST}"
ODD_PREFIX = "a b+c/größe 雪%20&=?#~*'(;,@:$"


@pytest.fixture
def s3():
    with S3() as server:
        server.keys[KEY] = DATA
        yield server


def connect(s3, path=f"{BUCKET}/p", **variables):
    return Client(f"s3://{path}", AWS_ENDPOINT_URL=s3.url, **variables_of(s3.add_account("key", True)) | variables)


def use_all_verbs(client):
    equal(client.tags(), [])
    equal(failure_of(client.head, DATA).code, "store-not-found")
    for data in (DATA, b""):
        client.put(data)
        client.head(data)
    equal(client.objects(), {DIGEST: len(DATA), hashlib.sha256().hexdigest(): 0})
    client.get(DATA)
    client.get(DATA, 70000, 1)
    for tag in ("a.v1", "a.v2", "_b"):
        client.put_tag(tag, '{"first":1}', exclusive=True)
    client.put_tag("a.v1", "{}")
    equal(client.get_tag("a.v1"), "{}")
    equal(client.tags("a."), ["a.v1", "a.v2"])
    for _ in range(2):
        client.delete_tag("a.v1")
        client.delete(DATA)
    equal(client.tags(), ["_b", "a.v2"])
    equal(failure_of(client.get_tag, "a.v1").code, "store-not-found")
    equal(failure_of(client.get, DATA).code, "store-not-found")


@pytest.mark.parametrize("name", ["minio", "seaweedfs"])
@pytest.mark.long(but=["minio"])
def test_a_real_server(name, request):
    server = request.getfixturevalue(name)
    store = server.store(ODD_PREFIX)
    with Client(f"{store.url}/_tags/below", **store.environment) as client:
        client.put_tag("of-another-store", "{}")
    with Client(store.url, **store.environment) as client:
        use_all_verbs(client)
        equal(failure_of(client.put_tag, "a.v2", "{}", True).code, "store-tag-exists")
    equal(store.document("a.v2"), {"first": 1})
    with Client(store.url, **store.environment | {"AWS_SECRET_ACCESS_KEY": SECRET}) as client:
        failure = failure_of(client.head, b"")
        equal(failure.code, "store-denied")
        contains(failure.message, "SignatureDoesNotMatch")
    with Client(f"s3://{server.host}/no-such-bucket", **store.environment) as client:
        equal(failure_of(client.tags).code, "store-bucket")


def test_a_role_from_the_sts_of_minio(minio, folder):
    (folder / "config").write_text("[default]\nrole_arn = arn:x:x:x:x\nsource_profile = default\n")
    (folder / "keys").write_text(f"[default]\naws_access_key_id = {stores.ACCESS_KEY}\n"
                                 f"aws_secret_access_key = {stores.SECRET_KEY}\n")
    with Client(f"s3://{stores.BUCKET}/role", AWS_ENDPOINT_URL=minio.origin, AWS_CONFIG_FILE=str(folder / "config"),
                AWS_SHARED_CREDENTIALS_FILE=str(folder / "keys")) as client:
        client.put(DATA)
        client.get(DATA)


@pytest.mark.parametrize("temporary", [False, True])
def test_signatures_equal_those_of_awscrt(s3, temporary):
    s3.page_size = 1
    with Client(f"s3://{BUCKET}/{ODD_PREFIX}", AWS_ENDPOINT_URL=s3.url,
                **variables_of(s3.add_account("key", temporary))) as client:
        use_all_verbs(client)
    expect(f"{ODD_PREFIX}/_tags/_b" in s3.keys, "the prefix as it was written")
    expect(any("+" in request.query.get("continuation-token", "") for request in s3.requests), "a second page")


def test_google_gets_its_own_headers(s3):
    s3.region = "auto"
    variables = variables_of(s3.add_account("key"))
    with Client(f"s3://{s3.host}/{BUCKET}", STASIS_S3_DIALECT="google", **variables) as client:
        use_all_verbs(client)
        equal(failure_of(client.put_tag, "_b", "{}", True).code, "store-tag-exists")


@pytest.mark.parametrize("redirects", [False, True])
def test_region_and_clock_are_learned_from_the_server(s3, redirects):
    s3.region, s3.clock_offset = "eu-north-1", -7200
    if redirects:
        moved = refusal(301, "PermanentRedirect", headers={"x-amz-bucket-region": s3.region})
        s3.rule = lambda request: request.signed["region"] != s3.region and moved
    with connect(s3) as client:
        client.head(DATA)
        s3.rule = lambda request: s3.authorize(request) and refusal(400, "ForgottenAgain")
        client.get(DATA)


def test_the_time_in_a_refusal_goes_before_that_of_a_proxy(s3):
    def behind_proxy(request):
        if s3.check_signature(request, "s3", s3.now() + 7200):
            return refusal(403, "RequestTimeTooSkewed", more=f"<ServerTime>{iso_date(s3.now() + 7200)}</ServerTime>")
        return Answer(body="{}")

    s3.rule = behind_proxy
    with connect(s3) as client:
        equal(client.get_tag("a"), "{}")


@pytest.mark.parametrize("answer", [
    Answer(body=DATA),
    Answer(200, DATA[1000:3000], {"Content-Range": f"bytes 1000-2999/{len(DATA)}"}),
    Answer(206, DATA[512:4096], {"Content-Range": "bytes 512-4095/*"}),
], ids=["whole", "status-200", "wider"])
def test_other_answers_that_contain_the_range(s3, answer):
    s3.rule = lambda request: answer
    with connect(s3) as client:
        client.get(DATA, 1000, 2000)


@pytest.mark.parametrize("answer", [
    Answer(206, DATA[1001:3001], {"Content-Range": f"bytes 1001-3000/{len(DATA)}"}),
    Answer(206, DATA[1000:1500], {"Content-Range": f"bytes 1000-1499/{len(DATA)}"}),
    Answer(206, DATA[1000:1500], {"Content-Range": f"bytes 1000-2999/{len(DATA)}", "Content-Length": 2000}),
    Answer(206, DATA[:2000]),
    Answer(200, DATA[1000:3000]),
    Answer(404, "<html>No backend</html>"),
], ids=["later", "less", "cut", "no-range", "unmarked", "page-of-proxy"])
def test_a_doubtful_answer_is_asked_for_again(s3, answer):
    s3.answer_once(answer)
    with connect(s3) as client:
        client.get(DATA, 1000, 2000)


def test_an_object_with_another_length(s3):
    s3.keys[KEY] = DATA[:1000]
    with connect(s3) as client:
        equal(failure_of(client.head, DATA).code, "store-not-found")
        equal(failure_of(client.get, DATA, 0, 10).code, "snapshot-damaged")
        equal(failure_of(client.get, DATA, 5000, 10).code, "snapshot-damaged")


def test_refusals_that_pass_are_repeated(s3):
    with connect(s3) as client:
        for status, code in [(400, "XAmzContentSHA256Mismatch"), (400, "RequestTimeout"), (500, "InternalError"),
                             (503, "SlowDown"), (409, "ConditionalRequestConflict")]:
            s3.answer_once(refusal(status, code))
            client.put_tag(code, "{}", exclusive=True)
            expect(f"p/_tags/{code}" in s3.keys, f"the tag after {code}")


def test_a_server_without_conditions(s3):
    s3.rule = lambda request: "if-none-match" in request.headers and refusal(501, "NotImplemented")
    with connect(s3) as client:
        client.put_tag("a", "{}", exclusive=True)
    equal(s3.keys["p/_tags/a"], b"{}")


def test_final_refusals_have_a_code_and_the_reason(s3):
    with connect(s3) as client:
        for status, theirs, ours in [(403, "AccessDenied", "store-denied"), (400, "ExpiredToken", "store-denied"),
                                     (400, "EntityTooLarge", "store-refused"), (507, "Full", "store-refused"),
                                     (301, "PermanentRedirect", "store-refused")]:
            answer = refusal(status, theirs, "Because <of> this")
            s3.rule = lambda request, answer=answer: answer
            failure = failure_of(client.get_tag, "a")
            equal(failure.code, ours)
            contains(failure.message, f"{theirs}: Because <of> this", "p/_tags/a")
            equal("s3:ListBucket" in failure.message, theirs == "AccessDenied", "the hint")


def test_a_missing_bucket_is_no_missing_key(s3):
    with connect(s3, "other/p") as client:
        for call in [(client.head, DATA), (client.get, DATA), (client.put, DATA), (client.delete, DATA),
                     (client.get_tag, "a"), (client.delete_tag, "a"), (client.tags,)]:
            equal(failure_of(*call).code, "store-bucket", call[0].__name__)


def test_what_the_server_quotes_of_a_request_is_hidden(s3):
    s3.rule = lambda request: refusal(
        400, "Odd", f"Got {request.signed['signature']}\nand {request.headers['x-amz-security-token']}.")
    with connect(s3) as client:
        contains(failure_of(client.tags).message, "Got ***?and ***.")


def test_tls_is_found_and_never_given_up(folder):
    with S3(tls=stores.sign_for("127.0.0.1", folder / "server")) as s3:
        url, variables = f"s3://{s3.host}/{BUCKET}", variables_of(s3.add_account("key"))
        with Client(url, **variables) as client:
            equal(failure_of(client.tags).code, "store-untrusted")
        equal(s3.requests, [])
        with Client(url, STASIS_STORE_CA=str(stores.authority()[0]), **variables) as client:
            client.put(DATA)
            client.get(DATA)


def test_plain_http_is_found_once_and_without_credentials(s3):
    with Client(f"s3://{s3.host}/{BUCKET}/p", **variables_of(s3.add_account("key"))) as client:
        client.get(DATA)
        equal((s3.requests[0].target, s3.requests[0].signed), ("/", None))
        s3.rule = lambda request: None if request.signed else refusal(400, "WantsHTTPS")
        client.get(DATA)


@pytest.mark.parametrize("public", [False, True])
def test_a_mirror_gets_only_reads_of_objects(s3, public):
    s3.public = public
    with Cache(s3) as cache, connect(s3, STASIS_STORE_MIRROR=f"{cache.url}/") as client:
        client.get(DATA, 0, 10)
        client.put_tag("a", "{}")
        equal((client.get_tag("a"), client.tags()), ("{}", ["a"]))
        client.head(DATA)
        del s3.keys[KEY]
        client.get(DATA, 5000, 100000)
        equal(failure_of(client.get, DATA, 0, 10, True).code, "store-not-found", "a fresh read")
    equal({(request.method, request.target) for request in cache.requests}, {("GET", f"/{BUCKET}/{KEY}")})
    equal(any(request.signed for request in cache.requests), not public, "whether it has seen a signature")


def test_a_mirror_that_fails_gives_way_to_the_next(s3):
    with Cache(s3) as first, Cache(s3) as second:
        first.rule = lambda request: Answer(502)
        second.rule = lambda request: Answer(200, DATA[:5000], {"Content-Length": len(DATA)})
        with connect(s3, STASIS_STORE_MIRROR=f"{first.url}, {second.url}") as client:
            client.get(DATA)
        contains(client.log, f"{first.url} is not used", "status 502", f"{second.url} is not used")
    expect(f"bytes=5000-{len(DATA) - 1}" in [request.headers["range"] for request in s3.requests], "only the rest")


def test_silent_mirrors_leave_the_origin_its_time(s3):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        mirrors = ",".join(f"http://127.0.0.1:{silent.getsockname()[1]}/{name}" for name in "abc")
        with connect(s3, STASIS_STORE_MIRROR=mirrors, STASIS_STORE_TIMEOUT="8") as client:
            client.get(DATA)
