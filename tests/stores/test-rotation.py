# SPDX-License-Identifier: Apache-2.0
"""snapshotctl keys, and copies of signed and encrypted snapshots. It needs no CRIU."""
import base64
import json
import os
import pty
import shutil
import subprocess
import tarfile

import pytest
from machine import code_of

from harness import SOURCE, contains, equal, expect, program, run, stores
from harness.link import Link
from harness.plugin import needs_root

FIRST_FILES = ["encryption.key", "signing.pem", "trusted.pem"]


class User:
    """Has a folder of keys, and a directory with the snapshot run@1."""

    def __init__(self, folder):
        self.folder, self.keys, self.directory = folder, folder / "new" / "keys", folder / "root"
        self.variables = {"STASIS_ROOT": str(folder / "state"), "STASIS_CACHE": "none", "TMPDIR": str(folder)}
        with tarfile.open(SOURCE / "tests/fixtures/format-1/run.tar.xz") as tar:
            tar.extractall(folder)
        self.ids = self.call("keys", "create", self.keys)

    def start(self, *arguments, stdout=subprocess.PIPE, **variables):
        for argument in arguments:
            variables |= getattr(argument, "environment", {})
        return subprocess.run(
            [program("src/programs/snapshotctl/snapshotctl"), "--json",
             *(str(getattr(argument, "url", argument)) for argument in arguments)],
            env=os.environ | self.variables | variables, stdin=subprocess.DEVNULL, stdout=stdout,
            stderr=subprocess.PIPE, text=True, timeout=120, check=False)

    def call(self, *arguments, **variables):
        done = self.start(*arguments, **variables)
        equal(done.returncode, 0, done.stderr[-1500:])
        return json.loads(done.stdout)

    def refusal(self, *arguments):
        return code_of(self.start(*arguments))

    def results(self, *arguments):
        """Of a copy or a rewrap: the result or the code of each version."""
        done = self.start(*arguments)
        answer = json.loads(done.stdout)
        expect("snapshots" in answer, done.stderr)
        equal(done.returncode != 0, any("error" in one for one in answer["snapshots"]), "whether it fails")
        return [one.get("error", {}).get("code", one["result"]) for one in answer["snapshots"]]

    def store(self, name):
        return stores.FolderStore(self.folder / name)

    def save(self, store, *options, keys=None):
        equal(self.results("copy", self.directory, store, "--keys", keys or self.keys, *options), ["copied"])
        return store

    def expect_sound(self, store, *options, keys=None):
        expect(self.call("verify", "run", "--store", store, "--keys", keys or self.keys, *options)["sound"], "sound")

    def files(self):
        return {path.name: path.read_bytes() for path in sorted(self.keys.iterdir())}

    def other_keys(self, name, *files):
        """Some of today's files."""
        (self.folder / name).mkdir()
        for file in files:
            shutil.copy(self.keys / file, self.folder / name)
        return self.folder / name

    def withdraw(self):
        for path in self.keys.glob("*-former-*"):
            path.unlink()


@pytest.fixture
def user(folder):
    return User(folder)


def protection_of(store):
    annotations = store.document("run.v1")["annotations"]
    return {name: annotations[name] for name in ("stasis.signature", "stasis.key") if name in annotations}


def contents(root):
    return {path.relative_to(root): path.read_bytes() for path in root.glob("run/**/*") if path.is_file()}


def test_new_keys_are_private_and_never_overwritten(user):
    files = user.files()
    equal(list(files), FIRST_FILES)
    equal([path.stat().st_mode & 0o777 for path in (user.keys, *user.keys.iterdir())], [0o700, 0o600, 0o600, 0o600])
    run("openssl", "pkey", "-in", user.keys / "signing.pem", "-pubout", "-out", user.folder / "public")
    equal((user.folder / "public").read_bytes(), files["trusted.pem"])
    equal(user.refusal("keys", "create", user.keys), "keys-exist")
    equal(user.files(), files)
    other = user.call("keys", "create", STASIS_KEYS=str(user.folder / "other"))
    expect(all(other[kind] != user.ids[kind] for kind in ("signing", "encryption")), "other keys each time")


def test_mistakes_on_the_command_line_change_nothing(user):
    files = user.files()
    for arguments in (["keys", "create"], ["keys", "renew", user.keys], ["keys", "rotate", user.keys, "--dry-run"],
                      ["keys", "secret", user.keys, "-n", "Team"], ["keys", "secret", user.keys, "-n", "a", "-n", "b"],
                      ["list", "--keys", ""], ["list", "--namespace", "a", "--keys", user.keys],
                      ["copy", user.directory, user.store("a"), "--accept-unsigned"]):
        equal(user.refusal(*arguments), "usage", arguments)
    equal(user.refusal("keys", "rewrap", user.keys), "keys-store")
    equal(user.refusal("keys", "rewrap", user.keys, "--store", user.store("misspelt")), "snapshot-missing")
    equal(user.files(), files)


def test_a_key_given_as_a_folder_is_not_shown(user):
    files = user.files()
    secret = bytes.fromhex(files["encryption.key"].decode())
    for text in (secret.hex(), base64.b64encode(secret).decode(), files["signing.pem"].decode().strip()):
        for arguments in (["list", "--store", user.store("a")], ["list"], ["keys", "rotate"], ["keys", "secret"]):
            done = user.start(*arguments, STASIS_KEYS=text)
            expect(code_of(done) in ("keys-folder", "keys-store"), done.stderr)
            expect(max(text.split("\n"), key=len) not in done.stdout + done.stderr, arguments)


def test_a_prepared_rotation_needs_its_hidden_key(user):
    user.call("keys", "rotate", user.keys, "--prepare")
    (user.keys / ".signing-next.pem").unlink()
    files = user.files()
    equal(user.refusal("keys", "rotate", user.keys), "keys-incomplete")
    equal(user.files(), files)


def test_a_copy_that_is_only_signed_does_not_count_as_encrypted(user):
    store = user.save(user.store("a"), keys=user.other_keys("signs", "signing.pem"))
    equal(user.results("copy", user.directory, store, "--keys", user.folder / "signs"), ["present"])
    equal(user.results("copy", user.directory, store, "--keys", user.keys), ["snapshot-exists"])


def test_the_secret_works_as_the_kubelet_mounts_it(user):
    secret = user.call("keys", "secret", user.keys, "--namespace", "team")
    equal((secret["kind"], secret["metadata"]), ("Secret", {"name": "stasis-keys", "namespace": "team"}))
    mount = user.folder / "mount"
    (mount / "..2026_01_01").mkdir(parents=True)
    (mount / "..data").symlink_to("..2026_01_01")
    for name, text in secret["data"].items():
        (mount / "..data" / name).write_bytes(base64.b64decode(text, validate=True))
        (mount / name).symlink_to(f"..data/{name}")
    user.expect_sound(user.save(user.store("a"), keys=mount))
    equal(user.refusal("keys", "rotate", mount), "keys-folder")

    ours, theirs = pty.openpty()
    equal(code_of(user.start("keys", "secret", user.keys, stdout=theirs)), "usage", "on a terminal")
    os.close(ours)
    os.close(theirs)


def test_key_files_as_people_save_them(user):
    store, files = user.save(user.store("a")), user.files()
    raw = bytes.fromhex(files["encryption.key"].decode())
    spellings = [(name, text) for name, good in files.items()
                 for text in (good.rstrip(), b"\xef\xbb\xbf" + good.replace(b"\n", b"\r\n"))]
    spellings += [("encryption.key", base64.b64encode(raw) + b"\n"), ("encryption.key", raw.hex().upper().encode()),
                  ("trusted.pem", b"# ours\n" + files["trusted.pem"] * 2)]
    for name, text in spellings:
        (user.keys / name).write_bytes(text)
        user.expect_sound(store)
    for name, text in (("encryption.key", b"a horse as a password\n"), ("encryption.key", raw.hex()[:62].encode()),
                       ("trusted.pem", files["signing.pem"]), ("signing.pem", files["trusted.pem"]),
                       ("signing.pem", files["signing.pem"].decode().encode("utf-16")), ("signing.pem", b""),
                       ("trusted.pem", files["trusted.pem"] * 1000)):
        (user.keys / name).write_bytes(text)
        for arguments in (["secret"], ["rotate"]):
            done = user.start("keys", *arguments, user.keys)
            equal(code_of(done), "keys-file", name)
            contains(done.stderr, name)
            for secret in ("horse", raw.hex()[:32], files["signing.pem"].split()[3].decode()[24:]):
                expect(secret not in done.stdout + done.stderr, "no key in a message")
        (user.keys / name).write_bytes(files[name])
    (user.keys / "encryption.key").rename(user.keys / "encrypton.key")
    equal(user.refusal("list", "--store", store, "--keys", user.keys), "keys-folder")


@needs_root
def test_a_workload_does_not_inherit_the_variables(user):
    done = user.start("run", "--store", user.store("a"), "--", "env", STASIS_KEYS=str(user.keys),
                      STASIS_KEYS_NAMESPACE="team", WITNESS="1")
    contains(done.stdout, "WITNESS=1")
    expect("STASIS_KEYS" not in done.stdout, "neither variable")


@pytest.mark.parametrize("kind", ["minio", "registry"])
@pytest.mark.long(but=["minio"])
def test_rotation_moves_no_object(user, request, kind):
    server = request.getfixturevalue(kind)
    with Link(server) as link:
        store = user.save(server.store(via=link))
        old, rewrap = user.other_keys("old", *FIRST_FILES), ("keys", "rewrap", user.keys, "--store", store)
        layers = store.document("run.v1")["layers"]
        user.call("keys", "rotate", user.keys)
        user.expect_sound(store)
        link.forget()
        equal(user.results(*rewrap, "--dry-run"), ["outdated"])
        equal(link.seen("PUT"), [])
        equal(user.results(*rewrap), ["rewrapped"])
        equal(user.results(*rewrap), ["current"])
        named = {request.digest for request in link.seen() if request.digest}
        equal([layer for layer in layers if layer["digest"].removeprefix("sha256:") in named], [])
        equal((store.tags(), store.document("run.v1")["layers"]), (["run.v1"], layers))
        user.withdraw()
        equal(list(user.files()), FIRST_FILES)
        user.expect_sound(store)
        equal(user.refusal("verify", "run", "--store", store, "--keys", old), "snapshot-signer")
        user.call("delete", "run", "--store", store)


def test_rotation_in_steps_keeps_all_machines_able_to_read(user):
    friend = user.folder / "friend"
    user.call("keys", "create", friend)
    (friend / "encryption.key").unlink()
    with (user.keys / "trusted.pem").open("ab") as file:
        file.write((friend / "trusted.pem").read_bytes())
    forgotten, befriended = user.save(user.store("old")), user.save(user.store("b"), keys=friend)
    for _ in range(2):
        equal(user.call("keys", "rotate", user.keys, "--prepare"), user.ids)
    late = user.other_keys("late", *user.call("keys", "secret", user.keys)["data"])
    ids = user.call("keys", "rotate", user.keys)
    expect(all(ids[kind] != user.ids[kind] for kind in ("signing", "encryption")), "new keys")
    user.expect_sound(user.save(user.store("a")), keys=late)
    user.withdraw()
    equal(list(user.files()), FIRST_FILES)
    user.expect_sound(befriended)
    equal(user.results("keys", "rewrap", user.keys, "--store", forgotten), ["snapshot-signer"])


def test_a_signing_key_alone_is_rotated(user):
    keys = user.other_keys("signs", "signing.pem")
    store = user.save(user.store("a"), keys=keys)
    equal(user.call("keys", "rotate", keys)["encryption"], None)
    equal(user.results("keys", "rewrap", keys, "--store", store), ["rewrapped"])
    equal(list(protection_of(store)), ["stasis.signature"])


def test_rewrap_leaves_alone_what_it_can_not_vouch_for(user):
    base = user.store("cluster")
    mine, moved, altered, unsigned, stripped = (user.store(f"cluster/{name}") for name in "abcde")
    for store, namespace in ((mine, "a"), (moved, "a"), (altered, "c"), (stripped, "e")):
        user.save(store, "--keys-namespace", namespace)
    user.call("copy", user.directory, unsigned)
    for store, change in ((altered, lambda document: document["layers"].pop()),
                          (stripped, lambda document: document["annotations"].pop("stasis.signature"))):
        document = store.document("run.v1")
        change(document)
        (store.folder / "_tags/run.v1").write_text(json.dumps(document))
    refused = [moved, altered, unsigned, stripped]
    before = [store.document("run.v1") for store in refused]
    user.call("keys", "rotate", user.keys)
    unable = user.other_keys("unable", *(path.name for path in user.keys.glob("encryption*")))
    equal(user.results("keys", "rewrap", unable, "--store", base, "-na"), ["keys-incomplete"])
    equal(user.results("keys", "rewrap", user.keys, "--store", base, "-nb", "-nc", "-nd", "-ne", "-na"),
          ["snapshot-renamed", "snapshot-altered", "snapshot-unsigned", "snapshot-unsigned", "rewrapped"])
    equal([store.document("run.v1") for store in refused], before)
    user.withdraw()
    user.expect_sound(mine, "--keys-namespace", "a")


def test_a_copy_between_object_stores_is_as_its_original(user, registry):
    first = user.save(user.store("a"), "--keys-namespace", "team")
    equal(len(protection_of(first)), 2)
    checks = ["--keys", user.other_keys("checks", "trusted.pem"), "--keys-namespace", "team"]
    reads = ["--keys", user.other_keys("reads", "trusted.pem", "encryption.key"), "--keys-namespace", "team"]
    for store, options in ((registry.store(), []), (user.store("b"), checks), (user.store("c"), reads)):
        equal(user.results("copy", first, store, *options), ["copied"])
        equal(user.results("copy", first, store, *options), ["present"])
        equal(protection_of(store), protection_of(first))
        user.expect_sound(store, "--keys-namespace", "team")
    equal(user.results("copy", first, user.store("d"), "--keys", user.keys), ["snapshot-renamed"])
    user.call("copy", user.directory, user.store("plain"))
    equal(user.results("copy", first, user.store("plain")), ["snapshot-exists"])


def test_a_copy_loses_its_protection_only_on_request(user):
    signed = user.save(user.store("signed"), keys=user.other_keys("signs", "signing.pem"))
    both, plain = user.save(user.store("both")), user.folder / "plain"
    equal(user.results("copy", signed, plain), ["copy-unprotected"])
    equal(user.results("copy", both, plain, "--unprotected"), ["snapshot-encrypted"])
    for source in (both, user.directory):
        equal(user.refusal("copy", source, plain, "--keys", user.keys), "copy-unprotected")
    equal(contents(plain), {})
    equal(user.results("copy", both, plain, "--keys", user.keys, "--unprotected"), ["copied"])
    equal(contents(plain), contents(user.directory))


def test_a_copy_is_signed_only_on_request(user):
    unsigned = user.store("unsigned")
    user.call("copy", user.directory, unsigned)
    encrypted = user.save(user.store("encrypted"), keys=user.other_keys("encrypts", "encryption.key"))
    for source, store in ((unsigned, user.store("a")), (encrypted, user.store("b"))):
        equal(user.results("copy", source, store, "--keys", user.keys), ["snapshot-unsigned"])
        equal(user.results("copy", source, store, "--keys", user.keys, "--accept-unsigned"), ["copied"])
        equal(len(protection_of(store)), 2)
        user.expect_sound(store)
    user.call("keys", "create", user.folder / "stranger")
    equal(user.results("copy", store, user.store("c"), "--keys", user.folder / "stranger", "--accept-unsigned"),
          ["snapshot-signer"])
