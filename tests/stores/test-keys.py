# SPDX-License-Identifier: Apache-2.0
"""Signed and encrypted snapshots in a store. The keys are made by openssl."""
import base64
import hashlib
import json
import os
import pathlib
import re
import secrets
import shutil
import struct
import sys
import tempfile

import pytest
from machine import WORKLOAD, code_of

from harness import contains, equal, expect, program, run, stores
from harness.fault_points import await_stop
from harness.plugin import needs_root

pytestmark = needs_root
SIGNS, ENCRYPTS = {"signing.pem": "a.pem"}, {"encryption.key": "a.key"}
BOTH = SIGNS | ENCRYPTS
PROTECTIONS = pytest.mark.parametrize("keys", [SIGNS, ENCRYPTS, BOTH], ids=["signed", "encrypted", "both"])


@pytest.fixture(scope="module")
def key_files(tmp_path_factory):
    """Two of each kind: a.pem, a.pub, a.key, and the same for b."""
    made = tmp_path_factory.mktemp("keys")
    for name in "ab":
        run("openssl", "genpkey", "-algorithm", "ed25519", "-out", made / f"{name}.pem")
        run("openssl", "pkey", "-in", made / f"{name}.pem", "-pubout", "-out", made / f"{name}.pub")
        (made / f"{name}.key").write_text(secrets.token_hex(32) + "\n")
    return made


class Site:
    """A machine and its store. Keys are given as {name in the folder: one of key_files}."""

    def __init__(self, machine, folder, key_files):
        self.machine, self.folder, self.key_files = machine, folder, key_files
        self.store = machine.use(stores.FolderStore(folder / "store"))

    def use(self, keys, namespace="team", **variables):
        """Each call makes a new folder, because a command may still read the former one."""
        folder = pathlib.Path(tempfile.mkdtemp(prefix="keys-", dir=self.folder))
        for name, source in (keys or {}).items():
            shutil.copy(self.key_files / source, folder / name)
        self.machine.use(self.store, STASIS_KEYS="" if keys is None else folder, STASIS_KEYS_NAMESPACE=namespace,
                         **variables)

    def make(self, name="w", *files, **manifest):
        """Without CRIU. Files with the same first letter and size are equal."""
        (self.folder / "manifest").write_text(json.dumps(manifest))
        run(program("tests/cli/make-snapshot"), self.store.url, name, self.folder / "manifest", *(files or ["a=99"]),
            env=os.environ | self.machine.variables | {"SCRATCH": str(self.folder / "scratch")})

    def refusal(self, reference="w"):
        return code_of(self.machine.start("restore", reference, "--detach"))

    def is_sound(self, reference="w"):
        return self.machine.call("verify", reference)["sound"]

    def layers(self, tag="w.v1"):
        return [layer["digest"].removeprefix("sha256:") for layer in self.store.document(tag)["layers"]]

    def put(self, tag, document):
        (self.store.folder / "_tags" / tag).write_text(json.dumps(document))

    def replace_layer(self, index, data):
        """As somebody would who can write to the store: all digests are right afterwards."""
        document, digest = self.store.document("w.v1"), hashlib.sha256(data).hexdigest()
        self.store.write_object(digest, data)
        document["layers"][index] |= {"digest": f"sha256:{digest}", "size": len(data)}
        self.put("w.v1", document)


@pytest.fixture
def site(machine, folder, key_files):
    return Site(machine, folder, key_files)


def files_with(text, *folders):
    return [path for folder in folders for path in folder.rglob("*") if path.is_file() and text in path.read_bytes()]


def test_a_workload_comes_back_and_its_secret_is_in_neither_store_nor_cache(site, machine, folder):
    secret, cache = secrets.token_hex(16), folder / "cache"
    machine.local["STASIS_CACHE"] = str(cache)
    machine.checkpoint_options = ["--compress", "none"]
    workload = machine.run("w", [], [sys.executable, "-I", "-S", str(WORKLOAD), "1", "/dev/urandom", secret])
    workload.wait_ready()

    site.use({"trusted.pem": "b.pub"} | BOTH)
    equal(code_of(machine.start("checkpoint", "w")), "keys-incomplete")
    equal(site.store.tags(), [])
    workload.expect(1)

    site.use(None)
    machine.use(stores.FolderStore(folder / "plain"), STASIS_CACHE="none")
    machine.checkpoint("w", "--leave-running")
    expect(files_with(secret.encode(), folder / "plain"), "the secret in a store without keys")

    site.use(BOTH)
    machine.checkpoint("w")
    shutil.rmtree(cache, ignore_errors=True)
    site.use({"trusted.pem": "a.pub"} | ENCRYPTS)
    machine.expect_restored()
    machine.expect_restored()  # from the cache
    expect(sum(path.stat().st_size for path in cache.rglob("*")) > 1 << 20, "packs in the cache")
    for text in (secret, "pages-", WORKLOAD.name):
        equal(files_with(text.encode(), site.store.folder, cache), [], text)


def test_openssl_verifies_the_signature_as_the_format_describes_it(site, folder, key_files):
    site.use(BOTH)
    site.make()
    document = site.store.document("w.v1")
    notes = document["annotations"]
    texts = ["stasis signature 1", "team", "w", "1", notes["stasis.outline"], notes["stasis.key"]]
    statement = b"".join(text.encode() + b"\0" for text in texts) + b"".join(
        bytes.fromhex(layer["digest"][7:]) + struct.pack("<Q", layer["size"]) for layer in document["layers"])
    (folder / "digest").write_bytes(hashlib.sha256(statement).digest())
    (folder / "signature").write_bytes(base64.b64decode(notes["stasis.signature"].partition(":")[2]))
    run("openssl", "pkeyutl", "-verify", "-pubin", "-inkey", key_files / "a.pub", "-rawin", "-in", folder / "digest",
        "-sigfile", folder / "signature")


def test_inspect_shows_the_protection(site):
    def protection(name):
        shown = site.machine.call("inspect", name)["protection"]
        return [shown["signed"], bool(shown["signer"]), shown["encrypted"], bool(shown["encryption_key"])]

    for name, keys in {"plain": None, "signed": SIGNS, "both": BOTH}.items():
        site.use(keys)
        site.make(name)
    equal(protection("both"), [True, True, True, True])
    site.use(None)
    equal(protection("signed"), [True, False, False, False])
    equal(protection("plain"), [False, False, False, False])


@pytest.mark.long(but=["both"])
@PROTECTIONS
def test_what_was_changed_in_the_store_is_refused(site, keys):
    site.use(keys)
    site.make("w", "a=5000", "b=5000")
    expect(site.is_sound(), "a sound snapshot")
    original, (manifest, _, pack, *_) = site.store.document("w.v1"), site.layers()

    site.replace_layer(0, site.store.read_object(manifest) + b" ")
    equal(site.refusal(), "snapshot-altered", "another manifest")

    data = site.store.read_object(pack)
    swapped = data[len(data) // 2:] + data[:len(data) // 2]
    site.put("w.v1", original)
    site.replace_layer(2, swapped)
    equal(site.refusal(), "snapshot-altered", "another pack")
    site.put("w.v1", original)
    site.store.write_object(pack, swapped)
    equal(site.refusal(), "snapshot-damaged", "swapped chunks under the name of the pack")
    site.store.write_object(pack, data)

    for tag, reference in (("other.v1", "other"), ("w.v2", "w@2")):
        site.put(tag, original)
        equal(site.refusal(reference), "snapshot-renamed", tag)
    site.put("w.v2", original | {"annotations": original["annotations"] | {"stasis.version": "2"}})
    equal(site.refusal(), "snapshot-altered", "another version in the annotation, too")
    site.put("w.v2", original | {"annotations": {}})
    equal(site.refusal(), "snapshot-unsigned" if "signing.pem" in keys else "snapshot-unencrypted")
    equal(site.machine.snapshots(), {"other@1": "untrusted", "w@1": "complete", "w@2": "untrusted"})

    site.use(keys, namespace="another")
    equal(site.refusal("w@1"), "snapshot-renamed", "another namespace")


def test_keys_that_are_wrong_missing_or_withdrawn(site):
    site.use(BOTH)
    site.make()
    for keys in ({"trusted-a.pem": "a.pub", "signing.pem": "b.pem", "encryption-1.key": "a.key"}, ENCRYPTS):
        site.use(keys)
        expect(site.is_sound(), f"a sound snapshot with {keys}")
    for digest in site.layers()[:2]:  # so that only a refusal that reads no layer has the right code
        site.store.write_object(digest, bytes(len(site.store.read_object(digest))))
    for keys, code, state in ((None, "snapshot-encrypted", "locked"),
                              (SIGNS, "snapshot-encrypted", "locked"),
                              (SIGNS | {"encryption.key": "b.key"}, "snapshot-key", "locked"),
                              (BOTH | {"signing.pem": "b.pem"}, "snapshot-signer", "untrusted"),
                              (BOTH | {"trusted.pem": "b.pub"}, "snapshot-signer", "untrusted")):
        site.use(keys)
        equal(site.refusal(), code, str(keys))
        [entry] = site.machine.call("list")["snapshots"]
        equal(entry["state"], state)
        contains(entry["problem"], code)
    site.use({})
    equal(site.refusal(), "keys-folder", "an empty folder")
    site.use(BOTH)
    site.machine.store = []
    equal(site.refusal(), "keys-store", "a plain directory")


def test_only_snapshots_that_could_be_restored_are_shared_from(site):
    def packs_of_new(name, keys, namespace="team"):
        site.use(keys, namespace)
        site.make(name, "a=300000", f"{name}=5000")
        return set(site.layers(f"{name}.v1")[2:])

    plain = packs_of_new("p", None)
    signed = packs_of_new("s", SIGNS)
    encrypted = packs_of_new("e", BOTH)
    equal(plain & signed | signed & encrypted, set())
    expect(signed & packs_of_new("t", SIGNS), "a shared pack under one signing key")
    expect(encrypted & packs_of_new("f", BOTH), "a shared pack under one encryption key")
    expect(site.is_sound("f"), "a sound snapshot")
    equal(encrypted & packs_of_new("g", BOTH, "another"), set())
    equal(encrypted & packs_of_new("h", BOTH | {"signing.pem": "b.pem"}), set())
    equal(encrypted & packs_of_new("i", SIGNS | {"encryption.key": "b.key", "encryption-1.key": "a.key"}), set())


def test_retention_needs_no_keys(site, machine):
    for keys in (None, SIGNS | {"encryption.key": "b.key"}, BOTH, None):
        site.use(keys)
        site.make()
    site.use(BOTH)
    equal(list(machine.snapshots().values()), ["untrusted", "locked", "complete", "untrusted"])
    machine.call("gc", "--keep", "1", "--grace", "0")
    equal(site.store.versions(), ["w.v3", "w.v4"], "an untrusted version displaces none")

    site.make()
    site.make(group={"name": "g", "session": "1", "rank": 0, "versions": ["1", "1"]})
    site.make("old", created="2020-01-01T00:00:00Z")
    site.use(None)
    machine.call("gc", "--older-than", "1h", "--grace", "0")
    equal(machine.snapshots(), {"w@3": "locked", "w@4": "complete", "w@5": "locked", "w@6": "damaged"})
    machine.call("gc", "--keep", "1", "--grace", "0")
    equal(site.store.versions(), ["w.v4", "w.v5", "w.v6"], "a locked version displaces no complete one")
    site.use(BOTH)
    expect(site.is_sound("w@5"), "a sound snapshot after a collection without keys")
    site.use(None)
    machine.call("delete", "w", "--all-versions")
    machine.call("gc", "--grace", "0")
    equal((site.store.tags(), site.store.objects()), ([], {}))


@pytest.mark.long(but=["encrypted"])
@pytest.mark.parametrize("keys", [BOTH, SIGNS], ids=["encrypted", "signed"])
def test_an_unprotected_version_displaces_no_protected_one(site, machine, keys):
    for used in (keys, keys, None, None):
        site.use(used)
        site.make()
    machine.call("gc", "--keep", "1", "--grace", "0")
    equal(site.store.versions(), ["w.v2", "w.v4"])


def test_a_group_meets_on_an_encrypted_board(site, machine):
    def begin(name, rank, **variables):
        site.use(BOTH, **variables)
        return machine.begin("checkpoint", f"{name}{rank}", "--id", name, "--member", f"{rank}/2")

    members = [machine.start_workload(f"lost{rank}", 1) for rank in range(2)]
    other, going = begin("lost", 0), begin("lost", 1, STASIS_FAULT="capture-frozen:stop")
    await_stop(going, "capture-frozen")
    texts = [site.store.document(tag)["annotations"]["stasis.text"] for tag in site.store.tags()
             if re.fullmatch(r"_board\..*\.entry", tag)]
    expect(texts and all(re.fullmatch("[0-9a-f]{16}:[A-Za-z0-9+/=]+", text) for text in texts), "encrypted entries")
    going.kill()  # its guard needs the keys to recognize the entry, and to remove it
    equal(code_of(machine.finish(other)), "group-failed")
    for member in members:
        member.expect(2)

    for rank in range(2):
        machine.start_workload(f"pair{rank}", 1)
    for command in [begin("pair", rank) for rank in range(2)]:
        machine.answer_of(command)
    equal(machine.snapshots(), {"pair-0@1": "complete", "pair-1@1": "complete"})
    site.use(None)
    equal(machine.snapshots(), {"pair-0@1": "locked", "pair-1@1": "locked"})
