# SPDX-License-Identifier: Apache-2.0
"""snapshotctl copy, in all directions. It needs neither root nor CRIU."""
import ctypes
import hashlib
import json
import os
import random
import shutil
import signal
import struct
import subprocess
import tarfile

import pytest

from harness import SOURCE, contains, equal, expect, program, wait_until
from harness.link import Link
from harness.plugin import needs_root

MIB = 1 << 20
FIXTURES = SOURCE / "tests/fixtures"


class Digest(ctypes.Structure):
    _fields_ = [("low", ctypes.c_uint64), ("high", ctypes.c_uint64)]


def xxh3(data):
    function = ctypes.CDLL("libxxhash.so.0").XXH3_128bits
    function.restype, function.argtypes = Digest, [ctypes.c_char_p, ctypes.c_size_t]
    digest = function(data, len(data))
    return struct.pack(">QQ", digest.high, digest.low)


def make(root, reference, files=None, **members):
    """A snapshot of format 1, by docs/internals/snapshot-format.md. Its files are less than one block of checksums."""
    name, version = reference.split("@")
    files = files or {"data": reference.encode()}
    directory = root / name / "versions" / version
    (directory / "criu").mkdir(parents=True)
    for path, data in files.items():
        (directory / path).write_bytes(data)
    text = json.dumps({
        "format": 1, "id": name, "version": version, "created": "2026-12-26T10:00:00Z", "directories": ["criu"],
        "bytes": sum(map(len, files.values())), "checksum": {"name": "xxh3-128-of-blocks", "block": 64 * MIB},
        "files": [{"path": path, "bytes": len(data), "sum": xxh3(xxh3(data) if data else b"").hex()}
                  for path, data in files.items()], **members}).encode()
    (directory / "manifest.json").write_bytes(text)
    (directory / "manifest.sum").write_text(f"{xxh3(text).hex()}  manifest.json\n")
    return directory


def make_large(root):
    """Six packs, and six parts in a download: each is a little less than 4 MiB."""
    return make(root, "large@1", {"data": random.Random(1).randbytes(20 * MIB)})


def make_group(root):
    return [make(root, f"team-{rank}@{version}",
                 group={"name": "team", "rank": rank, "session": "s", "versions": ["1", "2"]})
            for rank, version in enumerate((1, 2))]


def flip(path):
    data = bytearray(path.read_bytes())
    data[0] ^= 1
    path.write_bytes(data)


def unpack(archive, folder):
    with tarfile.open(FIXTURES / archive) as tar:
        tar.extractall(folder)
    return folder / "root"


def contents(root):
    return {str(path.relative_to(root)): path.is_file() and hashlib.sha256(path.read_bytes()).digest()
            for path in root.rglob("*")}


def begin(source, destination, *arguments, snapshotctl=None, variables=None, **options):
    stores = (source, destination)
    environment = {name: value for store in stores for name, value in getattr(store, "environment", {}).items()}
    return subprocess.Popen(
        [snapshotctl or program("src/programs/snapshotctl/snapshotctl"), "--json", "copy",
         *(getattr(store, "url", store) for store in stores), *arguments],
        env=os.environ | environment | (variables or {}), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
        stderr=subprocess.PIPE, text=True, **options)


def copy(source, destination, *arguments, status=0, **options):
    """{reference: result or code}"""
    with begin(source, destination, *arguments, **options) as command:
        output, errors = command.communicate(timeout=180)
    equal(command.returncode, status, errors[-1500:])
    answer = json.loads(output)
    if "error" in answer:
        return answer["error"]["code"]
    return {f"{one['id']}@{one['version']}": one.get("error", {}).get("code", one["result"])
            for one in answer["snapshots"]}


def test_each_direction_keeps_each_byte(folder, minio, registry):
    first = unpack("format-2/pid.forked-in-bulk.tar.xz", folder)
    unpack("format-1/run.tar.xz", folder)
    noise = random.Random(2).randbytes
    make(first, "odd@7", {"empty": b"", "zeros": bytes(5 * MIB), "tail": noise(2 * MIB + 1),
                          "holes": noise(100) + bytes(5 * MIB) + noise(100), "twice": b"t" * (8 * MIB),
                          **{f"criu/{number}": noise(number) for number in range(300)}})
    make(first, "nothing@1", {"empty": b""})
    way = [first, minio.store(), registry.store(), folder / "second", folder / "third"]
    for source, destination in zip(way, way[1:], strict=False):
        equal(copy(source, destination), dict.fromkeys(["nothing@1", "odd@7", "pid@1", "run@1"], "copied"))
        equal(copy(source, destination, "odd"), {"odd@7": "present"})
    equal(contents(way[-1]), contents(first))
    equal(way[2].packs("odd.v7"), way[1].packs("odd.v7"))
    expect(sum(layer["size"] for layer in way[1].document("odd.v7")["layers"]) < 12 * MIB, "zeros and twins omitted")
    copied = way[-1] / "odd/versions/7"
    equal((copied / "zeros").stat().st_blocks, 0)
    equal([path.stat().st_mode & 0o777 for path in (copied, copied / "criu", copied / "tail")], [0o700, 0o700, 0o600])


def test_format_3_stays_readable(folder, minio):
    store = minio.store()
    with tarfile.open(FIXTURES / "format-3/store.txz") as tar:
        for member in filter(tarfile.TarInfo.isfile, tar):
            minio.call("PUT", store.path(*member.name.split("/")), tar.extractfile(member).read())
    equal(copy(store, folder / "copy"), {"pid@1": "copied"})
    equal(contents(folder / "copy"), contents(unpack("format-2/pid.tar.xz", folder)))


def decompress(frame, length):
    data = ctypes.create_string_buffer(length)
    sizes = ctypes.c_size_t(length), ctypes.c_size_t(len(frame))
    equal(ctypes.CDLL("libzstd.so.1").ZSTD_decompress(data, sizes[0], frame, sizes[1]), length)
    return data.raw


def test_the_specification_is_enough_to_read_a_snapshot(folder, minio):
    original, store = unpack("format-2/pid.tar.xz", folder) / "pid/versions/1", minio.store()
    copy(folder / "root", store, "--compress", "zstd")
    manifest, table, *packs = (store.read_object(layer["digest"].removeprefix("sha256:"))
                               for layer in store.document("pid.v1")["layers"])
    magic, count, _, path_bytes = struct.unpack_from("<16sQQQ", table)
    equal((magic, len(table)), (b"stasis chunks 1\0", 64 + 64 * count + path_bytes))
    paths = table[-path_bytes:].decode().split("\0")[:-1]
    files = {path: bytearray() for path in paths}
    for number, pack, offset, length, stored, form, digest in struct.iter_unpack("<IIQIIB7x32s", table[64:-path_bytes]):
        data = packs[pack][offset:offset + stored] if form else bytes(length)
        data = decompress(data, length) if form == 3 else data
        equal(digest, hashlib.sha256(data).digest() if form else bytes(32))
        files[paths[number]] += data
    equal(paths, sorted(file["path"] for file in json.loads(manifest)["files"]))
    equal([path for path, data in files.items() if data != (original / path).read_bytes()], [])
    equal(manifest, (original / "manifest.json").read_bytes())


@pytest.mark.parametrize("arguments, copied", [
    ([], ["a@2", "a@10", "b@1"]), (["a"], ["a@10"]), (["a", "--all-versions"], ["a@2", "a@10"]),
    (["b", "a@2", "b@1"], ["b@1", "a@2"])])
def test_which_versions(folder, arguments, copied):
    for reference in ("a@2", "a@10", "b@1"):
        make(folder / "from", reference)
    equal(copy(folder / "from", folder / "to", "--dry-run", *arguments), dict.fromkeys(copied, "missing"))
    expect(not (folder / "to").exists(), "nothing written by a dry run")
    equal(list(copy(folder / "from", folder / "to", *arguments)), copied)
    equal(len(list(folder.glob("to/*/versions/*"))), len(copied))


def test_wrong_names_copy_nothing(folder):
    make(folder / "from", "a@1")
    equal(copy(folder / "from", folder / "to", "a", "a@2", status=1), "snapshot-missing")
    equal(copy(folder / "from", folder / "to", "a", "../a", status=2), "snapshot-id")
    equal(copy(folder / "mistyped", folder / "to", status=1), "snapshot-missing")
    equal(copy(folder / "from", folder / "to", "--store", folder, status=2), "usage")
    expect(not (folder / "to").exists(), "no destination")


@pytest.fixture(params=["directory", "minio"])
def destination(request, folder):
    return folder / "to" if request.param == "directory" else request.getfixturevalue("minio").store()


@pytest.mark.long(but=["minio"])
def test_another_snapshot_of_the_same_name_stays(folder, destination):
    make(folder / "first", "a@1", {"data": b"first"})
    make(folder / "second", "a@1", {"data": b"other"})
    make(folder / "second", "b@1")
    copy(folder / "first", destination)
    equal(copy(folder / "second", destination, status=1), {"a@1": "snapshot-exists", "b@1": "copied"})
    equal(copy(folder / "first", destination), {"a@1": "present"})


@pytest.mark.long(but=["minio"])
def test_damage_in_a_directory_is_not_copied(folder, destination):
    flip(unpack("format-2/pid.tar.xz", folder) / "pid/versions/1/bulk/0")
    flip(make(folder / "root", "flipped@1") / "data")
    flip(make(folder / "root", "manifest@1") / "manifest.json")
    (make(folder / "root", "missing@1") / "data").unlink()
    make(folder / "root", "sound@1")
    equal(copy(folder / "root", destination, status=4),
          dict.fromkeys(["flipped@1", "manifest@1", "missing@1", "pid@1"], "snapshot-damaged") | {"sound@1": "copied"})
    equal(copy(destination, folder / "check", "--dry-run"), {"sound@1": "missing"})
    equal(list(folder.glob("to/*/versions/.*")), [])


@pytest.mark.long(but=["directory-damage", "minio-remove"])
@pytest.mark.parametrize("harm", ["damage", "remove"])
def test_damage_in_a_pack_is_not_copied(folder, minio, destination, harm):
    source = minio.store()
    make(folder / "from", "a@1")
    copy(folder / "from", source)
    getattr(source, harm)(source.packs("a.v1")[0])
    equal(copy(source, destination, status=4), {"a@1": "snapshot-damaged"})
    equal(copy(destination, folder / "check", status=1), "snapshot-missing")


@pytest.mark.long(but=["minio"])
def test_a_group_stays_whole(folder, destination):
    members = make_group(folder / "from")
    flip(members[1] / "data")
    equal(copy(folder / "from", destination, "team-0", status=4),
          {"team-0@1": "group-incomplete", "team-1@2": "snapshot-damaged"})
    equal(copy(destination, folder / "check", status=1), "snapshot-missing")
    flip(members[1] / "data")
    equal(copy(folder / "from", destination, "team-1"), {"team-1@2": "copied", "team-0@1": "copied"})
    shutil.rmtree(members[0])
    equal(copy(folder / "from", folder / "other", status=1), {"team-1@2": "group-incomplete"})


def test_a_group_whose_name_is_taken(folder):
    make_group(folder / "from")
    make(folder / "to", "team-1@2")
    equal(copy(folder / "from", folder / "to", status=1),
          {"team-0@1": "group-incomplete", "team-1@2": "snapshot-exists"})
    expect(not (folder / "to/team-0").exists(), "no member copied")


@pytest.mark.parametrize("source_kind", ["directory", "minio"])
@pytest.mark.long(but=["minio"])
def test_an_upload_continues_after_a_kill(folder, minio, registry, source_kind):
    make_large(folder / "from")
    reference = minio.store()
    copy(folder / "from", reference)
    packs, source = reference.packs("large.v1"), reference if source_kind == "minio" else folder / "from"
    with Link(registry) as link:
        destination = registry.store(via=link)
        link.inject("reset", method="PUT", when=lambda request: request.digest == packs[2])
        with begin(source, destination, variables={"STASIS_STORE_TIMEOUT": "600"}) as command:
            wait_until(lambda: set(packs) - set(destination.objects()) == {packs[2]}, "all packs but one")
            command.kill()
        link.restore()
        link.forget()
        equal(copy(source, destination), {"large@1": "copied"})
        equal({request.digest for request in link.seen("PUT")} & set(packs), {packs[2]})


def count_arrived(root):
    return sum(path.read_bytes().count(b"+") for path in root.glob("large/versions/.staging-*/.arrived-*"))


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGINT], ids=["kill", "Ctrl-C"])
@pytest.mark.long(but=["kill"])
def test_a_download_continues(folder, minio, number):
    make_large(folder / "from")
    with Link(minio) as link:
        source = minio.store(via=link)
        copy(folder / "from", source)
        packs = source.packs("large.v1")
        link.inject("reset", method="GET", when=lambda request: request.digest == packs[0])
        with begin(source, folder / "to", variables={"STASIS_STORE_TIMEOUT": "600"}) as command:
            wait_until(lambda: count_arrived(folder / "to") == 5, "all parts but one")
            command.send_signal(number)
            command.communicate()  # until its children have ended, too
        link.restore()
        link.forget()
        equal(copy(source, folder / "to"), {"large@1": "copied"})
        # The first part may end in the second pack.
        equal(set(link.objects_read()) & set(packs) - {packs[1]}, {packs[0]})
    equal(contents(folder / "to"), contents(folder / "from"))


def interrupt_local_copy(folder):
    """At this rate, only the first part is ever due."""
    with begin(folder / "from", folder / "to", "--rate", "1K") as command:
        wait_until(lambda: count_arrived(folder / "to") == 1, "the first part")
        command.terminate()
        contains(command.communicate()[1], "code: interrupted")
    return next(folder.glob("to/large/versions/.staging-*/large/versions/1/data"))


@pytest.mark.long
def test_a_local_copy_continues(folder):
    original = make_large(folder / "from")
    interrupt_local_copy(folder)
    expected = contents(folder / "from")
    flip(original / "data")  # in the part that has arrived
    equal(copy(folder / "from", folder / "to"), {"large@1": "copied"})
    equal(contents(folder / "to"), expected)


@pytest.mark.long
def test_a_damaged_partial_copy_is_begun_again(folder):
    make_large(folder / "from")
    flip(interrupt_local_copy(folder))
    equal(copy(folder / "from", folder / "to"), {"large@1": "copied"})
    equal(contents(folder / "to"), contents(folder / "from"))


def test_gc_removes_a_partial_copy(folder):
    make_large(folder / "from")
    partial = interrupt_local_copy(folder)
    subprocess.run([program("src/programs/snapshotctl/snapshotctl"), "--root", folder / "to", "gc"], check=True,
                   capture_output=True)
    expect(not partial.exists(), "the partial copy removed")


@needs_root
def test_it_needs_no_root(folder, minio):
    # The user may be unable to reach the build directory.
    for name in ("snapshotctl/snapshotctl", "transfer/stasis-transfer"):
        shutil.copy(program(f"src/programs/{name}"), folder)
    make(folder / "from", "a@1")
    subprocess.run(["chmod", "-R", "a+rwX", folder], check=True)
    way = [folder / "from", minio.store(), minio.store(), folder / "to"]
    for source, destination in zip(way, way[1:], strict=False):
        equal(copy(source, destination, snapshotctl=folder / "snapshotctl", user=65534, group=65534, extra_groups=[],
                   variables=dict.fromkeys(["HOME", "TMPDIR", "STASIS_LIBEXEC"], str(folder))),
              {"a@1": "copied"})
