# SPDX-License-Identifier: Apache-2.0
"""Today's programs open the records and snapshots of each release: tests/fixtures/README.md."""
import contextlib
import ctypes
import json
import mmap
import os
import pathlib
import re
import shutil
import signal
import socket
import sys
import tarfile
import time

import pytest
from fault_tools import rewrite_manifest
from formats import MACHINE_LACKS, check, directory_in_snapshots  # noqa: F401 (a fixture)

from harness import SOURCE, Skip, alive, contains, equal, namespaces, program, read, stores, wait_until
from harness.cloud_servers import Azurite
from harness.plugin import needs_root
from harness.snapshotctl import Snapshotctl, expect_gone

FIXTURES = SOURCE / "tests/fixtures"
sys.path.append(str(FIXTURES))
from scene import (CUDA_WORKLOAD, DIRECTORY, LARGE_FILE, LIBRARY, USED_OFFSET, ask_server, container,  # noqa: E402
                   create_library, start_with_flag)

pytestmark = needs_root
ROOT = DIRECTORY / "root"
# What a record has of processes that existed only on the machine of the release.
IDENTITIES = ("keeper", "keeper_start", "root", "root_start", "main", "main_start", "pid", "start")
WITHOUT_COMPLETE_RECORD = "2d716dc9"  # the flag of 0.5.0 has recorded only the files that were read
WITHOUT_WORKING_SET = (WITHOUT_COMPLETE_RECORD, "5a6e6ebc")  # their records have no host names either
LAST = "release-df1e4bd0"


def archives(name, only="*", but=()):
    found = sorted(path for path in FIXTURES.glob(f"release-{only}/{name}.tar.xz")
                   if path.parent.name.removeprefix("release-") not in but)
    assert found, name
    return pytest.mark.parametrize("archive", found, ids=lambda path: path.parent.name)


def unpack(archive, directory=DIRECTORY):
    with tarfile.open(archive) as tar:
        tar.extractall(directory)
    return directory


def unpack_records(archive):
    """A record knows its store by the inode, which an archive can't keep."""
    path = unpack(archive) / "root/.workloads/run/record.json"
    path.write_text(re.sub(r'("saved_in_inode": )\d+', rf"\g<1>{ROOT.stat().st_ino}", path.read_text()))


@pytest.fixture(name="product")
def product_in_directory(directory):
    directory.mkdir()
    directory.chmod(0o755)
    product = Snapshotctl(program("src/programs/snapshotctl/snapshotctl"), str(ROOT))
    yield product
    for workload in ROOT.glob(".workloads/*"):
        product.start("stop", "--timeout", "0", workload.name)
    shutil.rmtree(directory)


def load(path):
    return json.loads(path.read_text())


def listed(product):
    return {workload["name"]: workload for workload in product.call("ps")["workloads"]}


def with_identities(old, new):
    """The old record, about the processes of the new one. It gets no key that it did not have."""
    return {key: new[key] if key in IDENTITIES else value for key, value in old.items()}


def replace_record(old_root, name):
    path = ROOT / ".workloads" / name / "record.json"
    path.write_text(json.dumps(with_identities(load(old_root / path.relative_to(ROOT)), load(path))))
    return load(path)


def restore(product, *arguments):
    done = product.start("restore", *arguments)
    code = re.search(r"^\s*code: (\S+)$", done.stderr, re.M)
    if code and code[1] in MACHINE_LACKS:
        raise Skip(code[1])
    equal(done.returncode, 0, done.stderr)
    return json.loads(done.stdout)


@pytest.mark.long(but=["release-6ff8112", LAST])
@archives("records")
def test_ended_workloads(product, archive):
    # The one that was running has ended with its machine, and the snapshot of the saved one is deleted.
    # Records of the first release name no store, so their snapshot may be in another one.
    saved = "saved" if "6ff8112" in str(archive) else "ended"
    unpack_records(archive)
    equal({name: (one["state"], one.get("status"), one["command"]) for name, one in listed(product).items()},
          {name: (state, status, [f"{DIRECTORY}/counter"]) for name, state, status in
           (("running", "ended", None), ("ended", "ended", 143), ("run", saved, 137))})
    contains(product.start("logs", "ended").stdout, "ok  0000")


@pytest.mark.long(but=["release-6ff8112", LAST])
@archives("records")
def test_saved_workload(product, archive):
    # A restore takes its name.
    unpack_records(archive)
    unpack(FIXTURES / "format-1/run.tar.xz")
    equal(listed(product)["run"]["state"], "saved")
    equal(restore(product, "run", "--detach")["name"], "run")


@pytest.mark.long(but=["release-6ff8112", LAST])
@archives("records")
def test_running_workload(product, archive, folder):
    # It has been running since before the upgrade.
    source = product.run("running", [], ["sh", "-c", "echo ready; exec sleep 1000"])
    source.wait_ready()
    replace_record(unpack(archive, folder) / "root", "running")
    seen = listed(product)["running"]
    equal((seen["state"], seen["pid"], seen["command"]), ("running", source.pid, [f"{DIRECTORY}/counter"]))
    product.checkpoint("running")
    expect_gone(source)
    copy = product.restore("running")
    equal((copy.name, alive(copy.pid)), ("running", True))


@pytest.fixture(name="serve")
def server_with_archive(product, folder, monkeypatch, own_network):
    """A function that starts a server with the stores of an archive. Their snapshot is that of format-2/pid.tar.xz."""
    def serve(server_type, archive):
        unpack(archive, folder)
        server = servers.enter_context(server_type())
        if server_type is stores.Registry:
            shutil.copytree(folder / "registry", server.folder / "data", dirs_exist_ok=True)
        else:
            for path in folder.glob("bucket/*/*/*"):
                server.call("PUT", f"/{stores.BUCKET}/{path.relative_to(folder / 'bucket')}", path.read_bytes())
        store = server.store("plain")
        for name, value in store.environment.items():
            monkeypatch.setenv(name, value)
        product.store = ["--store", store.url, "--cache", "none"]
        return store

    with tarfile.open(FIXTURES / "format-2/pid.tar.xz") as tar:
        tar.extractall(DIRECTORY, [member for member in tar if not member.name.startswith("root")])
    with contextlib.ExitStack() as servers:
        yield serve


def states_in_store(product):
    return [(one["id"], one["state"]) for one in product.call("list")["snapshots"]]


@pytest.mark.long(but=[f"*{LAST}"])
@archives("stores")
@pytest.mark.parametrize("server_type", [stores.Minio, stores.Registry], ids=["bucket", "registry"])
def test_object_stores(product, archive, server_type, serve, folder):
    protected = serve(server_type, archive).server.store("protected")
    log = (DIRECTORY / "log").read_bytes()
    check(product, "pid")
    (DIRECTORY / "log").write_bytes(log)
    product.store = ["--store", protected.url, "--cache", "none", "--keys", str(folder / "keys")]
    check(product, "pid")


@archives("azure")
@pytest.mark.long(but=["release-175a5003"])
def test_snapshot_in_azure(product, archive, serve):
    serve(Azurite, archive)
    equal((states_in_store(product), product.call("verify", "pid")["sound"]), ([("pid", "complete")], True))
    check(product, "pid")


@archives("parts")
@pytest.mark.long(but=["release-175a5003"])
def test_snapshot_in_parts(product, archive, serve):
    store = serve(stores.Registry, archive)
    tags = store.tags()
    equal(len(store.document("pid.v1")["manifests"]), 2, "parts")
    product.call("gc", "--grace", "0s")
    equal((store.tags(), states_in_store(product)), (tags, [("pid", "complete")]))
    equal(product.call("verify", "pid")["sound"], True)
    check(product, "pid")
    product.call("delete", "pid")
    product.call("gc", "--grace", "0s")
    equal(store.tags(), [])


def set_host_name(name):
    """Only for this suite."""
    namespaces.unshare(namespaces.HOST_NAME)
    socket.sethostname(name)


def unpack_flag(archive):
    """Returns the id of its snapshot. The histories are used today, or they would expire."""
    if len(os.sched_getaffinity(0)) < 2:
        raise Skip("the snapshot is for two processors")
    for history in unpack(archive).glob("root/.auto/*"):
        history.touch()
    create_library()
    # The name of make.py's machine is a word of DIRECTORY, so newer records ask for it.
    set_host_name("another" if archive.parent.name.endswith(WITHOUT_WORKING_SET) else "fixture")
    return next(ROOT.glob("auto-*/versions/1")).parents[1].name


def skip_without_criu(line):
    for code in MACHINE_LACKS:
        if f"[{code}]" in line:
            raise Skip(code)
    return line


@pytest.mark.long(but=["release-2d716dc9", LAST])
@archives("flag")
def test_snapshot_of_the_flag_restores_with_new_seeds(product, archive, own_network):
    name = unpack_flag(archive)
    source = load(DIRECTORY / "answer.json")
    twisters = {source["twister"]}
    for _ in range(2):
        copy = restore(product, name, "--detach")
        answer = ask_server()
        equal((answer["start"], answer["settings"], read(f"/proc/{copy['pid']}/root/{DIRECTORY}/own")),
              (source["start"], "of the source", "of the source"))
        equal((int(source["flag"], 16), int(answer["flag"], 16)), (1, 0), "the flag by which a library notices a fork")
        twisters.add(answer["twister"])
        product.call("stop", copy["name"])
    equal(len(twisters), 3, "states of Python's generator in the source and two copies")
    (DIRECTORY / "settings").write_text("of the SOURCE")
    contains(product.start("restore", name, "--detach").stderr,
             f"{DIRECTORY}/settings has changed since the workload read it", "code: file-changed")


@pytest.mark.long(but=[LAST])
@archives("flag", but=[WITHOUT_COMPLETE_RECORD])
def test_flag_compares_the_record_of_a_start(product, archive, own_network):
    name = unpack_flag(archive)
    with start_with_flag(product.program) as line:
        contains(skip_without_criu(line), f"restored {name}@1 in ")
        equal(ask_server()["start"], load(DIRECTORY / "answer.json")["start"])
    (DIRECTORY / "settings").write_text("of the SOURCE")
    contains(product.start("restore", name, "--detach").stderr, f"{DIRECTORY}/settings has changed",
             "code: file-changed")
    (DIRECTORY / "settings").write_text("of the source")
    (DIRECTORY / "plugins/second").touch()
    with start_with_flag(product.program) as line:
        contains(line, f"{DIRECTORY}/plugins/second is new [file-changed]", f"and saved {name}@2 ")


@pytest.mark.long
@archives("flag", but=WITHOUT_WORKING_SET)
def test_flag_compares_the_host_name_in_a_record(product, archive, own_network):
    name = unpack_flag(archive)
    set_host_name("another")
    with start_with_flag(product.program) as line:
        contains(skip_without_criu(line), "host name or address fixture", "[file-changed]", f"and saved {name}@2 ")


def is_used_page_cached():
    state = ctypes.c_ubyte()
    with (LIBRARY.open("rb") as file,
          mmap.mmap(file.fileno(), mmap.PAGESIZE, mmap.MAP_PRIVATE, offset=USED_OFFSET) as page):
        equal(ctypes.CDLL(None).mincore(ctypes.byref(ctypes.c_char.from_buffer(page)), ctypes.c_size_t(mmap.PAGESIZE),
                                        ctypes.byref(state)), 0, "the result of mincore()")
    return bool(state.value & 1)


@archives("flag", but=WITHOUT_WORKING_SET)
def test_flag_reads_the_working_set(product, archive, own_network):
    name = unpack_flag(archive)
    with start_with_flag(product.program) as line:
        contains(skip_without_criu(line), f"restored {name}@1 in ")
        wait_until(is_used_page_cached, "the page that the source has used")


@pytest.mark.long
@archives("flag", but=WITHOUT_WORKING_SET)
def test_nothing_but_the_working_set_reads_that_page(product, archive, own_network):
    name = unpack_flag(archive)
    rewrite_manifest(ROOT / name / "versions/1", lambda manifest: manifest.pop("working_set"))
    with start_with_flag(product.program) as line:
        contains(skip_without_criu(line), f"restored {name}@1 in ")
        equal(is_used_page_cached(), False)


@archives("flag", only="5a6e6ebc")
def test_flag_takes_a_former_snapshot_only_for_its_number_of_processors(product, archive, own_network):
    name = unpack_flag(archive)
    shutil.rmtree(ROOT / ".auto")  # as on a new machine with a bucket
    with start_with_flag(product.program, processors=1) as line:
        contains(skip_without_criu(line), "[snapshot-missing]", "@1 ")
    with start_with_flag(product.program) as line:
        contains(line, f"restored {name}@1 in ")


@archives("flag", only=WITHOUT_COMPLETE_RECORD)
def test_flag_replaces_a_snapshot_without_a_complete_record(product, archive, own_network):
    name = unpack_flag(archive)
    with start_with_flag(product.program) as line:
        contains(skip_without_criu(line), "has no complete record", "[reads-unknown]", f"and saved {name}@2 ")
    with start_with_flag(product.program) as line:
        contains(line, f"restored {name}@2 in ")
    equal([one["reference"] for one in product.call("list")["snapshots"]], [f"{name}@2"])


@pytest.mark.long(but=[LAST])
@archives("flag")
def test_flag_remembers_a_failed_save(product, archive, own_network):
    # The release has set a pause of 16 minutes, which begins anew here.
    name = unpack_flag(archive)
    history, = (path for path in ROOT.glob(".auto/*.json") if path.stem != name)
    history.write_text(re.sub(r'("retry": )\d+', rf"\g<1>{int(time.time()) + 16 * 60}", history.read_text()))
    with start_with_flag(product.program, "failing.json") as line:
        contains(skip_without_criu(line), "started cold", "[source-asleep]. No save until ", "[auto-backoff]")


@pytest.fixture(name="driver")
def stand_in_for_the_driver(monkeypatch, folder):
    (folder / "machine").touch()
    monkeypatch.setenv("LD_LIBRARY_PATH", program("tests/lib/fake-cuda"))
    monkeypatch.setenv("FAKE_CUDA_CONFIG", str(folder / "machine"))


def load_suspension(root, name):
    return next(record for record in map(load, root.glob(".suspended/*/suspended")) if record["name"] == name)


def save_suspension(record):
    path = ROOT / f".suspended/{record['root']}/suspended"
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(json.dumps(record))


@pytest.mark.long(but=["release-a73e5401", LAST])
@archives("suspended")
def test_suspended_by_the_driver(product, driver, archive, folder):
    old_root = unpack(archive, folder) / "root"
    workload = product.run("driver", ["--gpu-memory", "driver"], CUDA_WORKLOAD)
    workload.wait_ready()
    product.call("suspend", "driver", "--to", str(folder))
    replace_record(old_root, "driver")
    old, new = load_suspension(old_root, "driver"), load_suspension(ROOT, "driver")
    save_suspension({**with_identities(old, new),
                     "processes": list(map(with_identities, old["processes"], new["processes"]))})
    equal(listed(product)["driver"]["state"], "suspended")
    product.call("resume", "driver")
    workload.expect(1)


@pytest.mark.long(but=["release-a73e5401", LAST])
@archives("suspended")
def test_suspended_into_files(product, driver, archive, folder):
    # The memory belongs to a process that is gone. A resume reads it all the same, for the rest of the tree.
    old_root = unpack(archive, folder) / "root"
    files = shutil.copytree(folder / "files", DIRECTORY / "files")
    product.run("direct", [], ["sh", "-c", "echo ready; exec sleep 1000"]).wait_ready()
    save_suspension(with_identities(load_suspension(old_root, "direct"), replace_record(old_root, "direct")))
    equal(listed(product)["direct"]["state"], "suspended")
    shard = max(files.glob("*/bulk/*"), key=lambda path: path.stat().st_size)
    sound = shard.read_bytes()
    shard.write_bytes(b"?" + sound[1:])
    contains(product.start("resume", "direct").stderr, "code: suspension-damaged")
    shard.write_bytes(sound)
    equal(product.call("resume", "direct")["bytes"], 2 << 20)
    equal((listed(product)["direct"]["state"], os.listdir(files)), ("running", []))


@pytest.mark.long(but=["release-6ff8112", LAST])
@archives("container")
def test_container_is_read(product, archive):
    unpack(archive)
    equal(states_in_store(product), [("container", "complete")])
    contains(json.dumps(product.call("inspect", "container")), "/counter", "rootfs.tar", "memory-1.tar")
    product.call("verify", "container")


@pytest.mark.long(but=["release-6ff8112", LAST])
@archives("container")
@pytest.mark.skipif(not shutil.which("runc"), reason="needs runc")
def test_container_is_restored(product, archive):
    unpack(archive)
    with container() as target:
        pid = restore(product, "container", "--container-pid", str(target.pid))["pid"]
        os.kill(pid, signal.SIGUSR1)
        target.expect_line("ok  0002")
        root = pathlib.Path(f"/proc/{pid}/root")
        equal([read(root / name) for name in ("etc/changed", "etc/new", "tmp/new")], ["of the source\n"] * 3)
        equal(((root / "etc/large").read_bytes() == LARGE_FILE, (root / "etc/removed").exists()), (True, False))
