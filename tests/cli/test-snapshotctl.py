# SPDX-License-Identifier: Apache-2.0
"""The commands of snapshotctl for snapshots and workloads that need neither CRIU nor a GPU."""
import html.parser
import json
import os
import pathlib
import shutil
import subprocess
import tarfile

import pytest
from command_line import MANIFEST, PROGRAM, Store, run

from harness import SOURCE, Skip, contains, equal

FIXTURES = SOURCE / "tests/fixtures"


@pytest.fixture(name="store")
def temporary_store():
    with Store() as store:
        yield store


def test_list_of_nothing(store):
    done = store.run("list")
    equal((done.returncode, done.stdout), (0, ""))
    contains(done.stderr, "There are no snapshots")
    equal(store.json("list")["snapshots"], [])


def test_list_of_a_missing_snapshot(store):
    store.make("a")
    done = store.run("list", "b")
    equal((done.returncode, done.stdout), (1, ""))
    contains(done.stderr, "There is no snapshot 'b'", "code: snapshot-missing")
    equal(store.json("list", "b")["error"]["code"], "snapshot-missing")


def test_list_of_some(store):
    store.make("a")
    store.make("a")
    store.make("b")
    entries = store.json("list")["snapshots"]
    equal([e["reference"] for e in entries], ["a@1", "a@2", "b@1"])
    equal({e["state"] for e in entries}, {"complete"})
    equal(entries[0]["bytes"], 70010)
    equal([e["reference"] for e in store.json("list", "b")["snapshots"]], ["b@1"])
    lines = store.run("list").stdout.splitlines()
    equal(len(lines), 4)
    contains(lines[0], "ID", "VERSION", "AGE", "SIZE")


def engine(directory, name, identifier, running=True, paused=False):
    """A program that answers as `docker container inspect` does, for a container called "web"."""
    answer = json.dumps([{"Id": identifier, "Name": "/web",
                          "State": {"Running": running, "Paused": paused},
                          "Config": {"Image": "nginx:1"}}])
    program = pathlib.Path(directory, name)
    program.write_text("#!/bin/sh\n"
                       "[ \"$*\" = 'container inspect -- web' ] || { echo no such container >&2; exit 1; }\n"
                       f"echo '{answer}'\n")
    program.chmod(0o755)


def test_names_of_containers_come_from_their_engine(store):
    path = {"PATH": f"{store.root}:/usr/bin:/bin"}
    engine(store.root, "podman", "a" * 64)
    engine(store.root, "docker", "a" * 64)
    done = store.run("preflight", "--container", "web", env=path)
    contains(done.stderr, f"There is no container \"{'a' * 64}\"", "code: container-missing")
    done = store.run("preflight", "--container", "other", env=path)
    contains(done.stderr, "snapshotctl: There is no container \"other\"")
    assert "no such container" not in done.stderr, done.stderr
    engine(store.root, "docker", "a" * 64, running=False)
    done = store.run("preflight", "--container", "web", env=path)
    contains(done.stderr, "The container 'web' is not running", "code: container-not-running")
    engine(store.root, "docker", "a" * 64, running=False, paused=True)
    done = store.run("preflight", "--container", "web", env=path)
    contains(done.stderr, "The container 'web' is paused", "code: container-paused")
    engine(store.root, "docker", "b" * 64)
    done = store.run("preflight", "--container", "web", env=path)
    contains(done.stderr, "Docker (bbbbbbbbbbbb)", "podman (aaaaaaaaaaaa)", "code: container-ambiguous")


def test_the_root_can_come_from_the_environment(store):
    store.make("a")
    done = run("list", "--json", env={"STASIS_ROOT": store.root})
    equal(len(json.loads(done.stdout)["snapshots"]), 1)


def test_snapshots_can_live_in_a_store_of_their_own():
    with Store() as store, Store() as other:
        reference = other.make("far")
        store.make("near")

        def ids(*arguments, **more):
            return [s["id"] for s in json.loads(run("--json", *arguments, "list", **more).stdout)["snapshots"]]

        equal(ids(root=store.root), ["near"])
        equal(ids("--store", other.root, root=store.root), ["far"])
        equal(ids("--store", f"file://{other.root}", root=store.root), ["far"])
        equal(ids(env={"STASIS_STORE": other.root}, root=store.root), ["near"])
        equal(ids(env={"STASIS_STORE": other.root, "STASIS_ROOT": store.root}), ["far"])
        equal(ids("--store", store.root, env={"STASIS_STORE": other.root}), ["near"])
        relative = run("--json", "--store", os.path.basename(other.root), "inspect", "far", root=store.root,
                       cwd=os.path.dirname(other.root))
        equal(json.loads(relative.stdout)["path"], str(other.path(reference)))
        for command in (["verify", "far"], ["inspect", "far"], ["gc"], ["delete", "far"]):
            equal(store.run("--store", other.root, *command).returncode, 0)
        equal(sorted(os.listdir(other.root)), [])
        equal(sorted(os.listdir(store.root)), ["near"])


def test_a_store_of_an_unknown_kind_is_refused(store):
    for command in (["list"], ["restore", "x"], ["checkpoint", "x"], ["delete", "x"], ["gc"]):
        done = store.run("--json", "--store", "ftp://server/snapshots", *command)
        if json.loads(done.stdout)["error"]["code"] == "not-root":
            continue
        assert done.returncode != 0
        equal(json.loads(done.stdout)["error"]["code"], "store-scheme")
        contains(done.stderr, "ftp://server/snapshots", "file://")
    equal(os.listdir(store.root), [])


def test_a_url_is_no_local_directory(store):
    url = "s3://127.0.0.1:9/bucket"
    for name, options, variables in (("--root", ["--root", url], {}), ("--cache", ["--cache", url], {}),
                                     ("STASIS_ROOT", [], {"STASIS_ROOT": url}),
                                     ("STASIS_CACHE", [], {"STASIS_CACHE": url})):
        done = run(*options, "list", env=variables, cwd=store.root)
        equal(done.returncode, 2)
        contains(done.stderr, f"{name} must be a directory", "--store")
    equal(run("list", root=store.root, env={"STASIS_ROOT": url}).returncode, 0)
    equal(run("help", env={"STASIS_ROOT": url}).returncode, 0)
    equal(run("--root", f"file://{store.root}", "list").returncode, 0, "as in the released versions")


def test_inspect_for_people(store):
    store.make("demo")
    done = store.run("inspect", "demo")
    equal(done.returncode, 0)
    contains(done.stdout, "Snapshot demo@1", "node<1>", "Big GPU", "150.0 GiB", "4.2.1",
             "  root-process", "    child \\x1b[2J", "freeze", "1.50 s", "bulk", str(store.path("demo@1")))
    assert "\x1b" not in done.stdout
    rows = {line.split()[0]: line.split()[5] for line in done.stdout.splitlines()
            if "child" in line or "  root-process" in line}
    equal(rows, {"1": "-", "2": "direct"})


def test_inspect_as_json(store):
    store.make("demo")
    manifest = store.json("inspect", "demo@1")
    equal(manifest["path"], str(store.path("demo@1")))
    equal(manifest["workload"]["name"], "demo")
    equal((manifest["id"], manifest["version"]), ("demo", "1"))
    equal(manifest["cuda"]["processes"], [{"pid": 2, "memory_path": "direct"}])


class Page(html.parser.HTMLParser):
    def __init__(self):
        super().__init__()
        self.tags, self.attributes, self.open, self.text = set(), [], [], ""

    def handle_starttag(self, tag, attributes):
        self.tags.add(tag)
        self.attributes += attributes
        if tag not in ("meta", "br"):
            self.open.append(tag)

    def handle_endtag(self, tag):
        equal(self.open.pop(), tag)

    def handle_data(self, data):
        self.text += data


def test_inspect_as_a_page(store):
    store.make("demo")
    path = pathlib.Path(store.root, "page.html")
    done = store.run("inspect", "demo", "--html", str(path))
    equal((done.returncode, done.stdout), (0, ""))
    page = Page()
    page.feed(path.read_text())
    equal(page.open, [])
    contains(page.text, "<script>alert(1)</script>", "node<1>", "Some & CPU", "child \\x1b[2J", "Big GPU",
             "GPU memory: direct", "1 x Big GPU", "snapshotctl restore demo@1 --detach", "1 small file")
    assert page.text.index("Command") < page.text.index("Restore") < page.text.index("Processes"), page.text
    assert not page.tags & {"script", "img", "link", "iframe"}, page.tags
    assert not [v for n, v in page.attributes if n in ("src", "href") or n.startswith("on")]
    equal(store.run("inspect", "demo", "--html", "-").stdout, path.read_text())
    contains(store.run("inspect", "demo", "--html", "/dev/stdout").stdout, "</html>")
    done = store.run("inspect", "demo", "--html", "/nonexistent/page.html")
    equal(done.returncode, 1)
    contains(done.stderr, "/nonexistent/page.html")


def test_the_page_of_a_container_says_how_to_restore_it():
    mounts = [{"point": "/data", "type": "ext4", "role": "volume", "used": True},
              {"point": "/etc/hosts", "type": "ext4", "role": "volume", "used": False}]
    with Store() as store:
        store.make("web", manifest={**MANIFEST, "container": {"image": "nginx:1 & more", "mounts": mounts}})
        page = Page()
        page.feed(store.run("inspect", "web", "--html", "-").stdout)
        equal(page.open, [])
        contains(page.text, "snapshotctl restore web@1 --container NAME", "the image nginx:1 & more with",
                 "and the volumes at /data.")


def test_inspect_with_hardly_any_field(store):
    store.make("bare", manifest={})
    for arguments in (["inspect", "bare"], ["inspect", "bare", "--html", "-"], ["inspect", "bare", "--json"]):
        done = store.run(*arguments)
        equal(done.returncode, 0)
        assert "stdio" not in done.stdout and "Input and output" not in done.stdout, done.stdout
    store.make("odd", manifest={"workload": [1], "cuda": "x", "phases": {"a": 1}, "source": None,
                                "criu": {"version": -1}})
    for arguments in (["inspect", "odd"], ["inspect", "odd", "--html", "-"]):
        equal(store.run(*arguments).returncode, 0)


def test_prefetch_reads_everything(store):
    store.make("demo")
    done = store.run("prefetch", "demo")
    equal(done.returncode, 0)
    contains(done.stdout, "demo@1 is in memory")
    equal(store.json("prefetch", "demo")["bytes"], store.json("inspect", "demo")["bytes"])
    equal(store.run("prefetch", "nothing").returncode, 1)
    (store.path("demo@1") / "bulk").unlink()
    equal(store.run("prefetch", "demo").returncode, 1)


@pytest.mark.parametrize("file", ["bulk/0", "bulk/index"])
@pytest.mark.parametrize("damage", [pathlib.Path.unlink, lambda path: os.truncate(path, 8)], ids=["gone", "short"])
def test_prefetch_of_damaged_bulk_data(store, file, damage):
    damage(store.path(store.make("demo", "memory:7=12288")) / file)
    done = store.run("prefetch", "demo")
    equal(done.returncode, 1)
    contains(done.stderr, "code: copy-read")


def test_verify_finds_a_flipped_bit(store):
    store.make("demo")
    done = store.run("verify", "demo")
    equal(done.returncode, 0)
    contains(done.stdout, "demo@1 is sound: 2 files")
    equal(store.json("verify", "demo")["sound"], True)
    bulk = store.path("demo@1") / "bulk"
    data = bytearray(bulk.read_bytes())
    data[40000] ^= 4
    bulk.write_bytes(data)
    done = store.run("verify", "demo@1")
    equal(done.returncode, 4)
    contains(done.stdout, "damaged", "bulk", "DAMAGED")
    contains(" ".join(done.stderr.split()), "code: snapshot-damaged", "`snapshotctl restore ID@VERSION`")
    done = store.run("verify", "demo", "--json")
    equal(done.returncode, 4)
    report = json.loads(done.stdout)
    equal((report["sound"], report["findings"][0]["path"]), (False, "bulk"))
    equal([one["state"] for one in store.json("list")["snapshots"]], ["damaged"])
    data[40000] ^= 4
    bulk.write_bytes(data)
    equal(store.run("verify", "demo").returncode, 0)
    equal([one["state"] for one in store.json("list")["snapshots"]], ["complete"])
    data[40000] ^= 4
    bulk.write_bytes(data)
    equal(store.run("verify", "demo").returncode, 4)
    equal(store.run("delete", "demo").returncode, 0)
    equal(bulk.parents[2].exists(), False, "the directory of the id")


def test_bulk_data_is_shown_and_verified(store):
    store.make("demo", "small=10", "memory:7=12288")
    contains(store.run("inspect", "demo").stdout, "Bulk data (3 extents in 1 file, 0 B of it zero)",
             "12.0 KiB  memory of processes", "bulk/index")
    contains(store.run("inspect", "demo", "--html", "-").stdout, "Bulk data (3 extents", "memory of processes")
    manifest = store.json("inspect", "demo")
    equal((manifest["format"], manifest["bulk"]["memory"]["process"]), (2, 12288))
    equal(store.json("verify", "demo")["files"], 3)
    shard = store.path("demo@1") / "bulk" / "0"
    data = bytearray(shard.read_bytes())
    data[5000] ^= 4
    shard.write_bytes(data)
    done = store.run("verify", "demo")
    equal(done.returncode, 4)
    contains(done.stdout, "bulk/0", "memory of process 7 from 0x11000 to 0x12000")
    store.make("plain")
    equal(store.json("inspect", "plain")["format"], 1)
    assert "Bulk data" not in store.run("inspect", "plain").stdout


def test_snapshots_of_every_format_are_read():
    archives = sorted(FIXTURES.glob("format-*/*.tar.xz"))
    assert len(archives) >= 2, archives
    for archive in archives:
        with Store() as store:
            with tarfile.open(archive) as tar:
                tar.extractall(store.root)
            name, root = archive.name.partition(".")[0], pathlib.Path(store.root, "root")
            equal([(e["id"], e["state"]) for e in json.loads(run("list", "--json", root=root).stdout)["snapshots"]],
                  [(name, "complete")])
            contains(run("inspect", name, root=root).stdout, f"Snapshot {name}@1", "counter", "4.2.1")
            done = run("verify", name, root=root)
            equal(done.returncode, 0)
            contains(done.stdout, f"{name}@1 is sound")


def test_verify_finds_missing_and_foreign_files(store):
    store.make("demo")
    (store.path("demo@1") / "small").unlink()
    (store.path("demo@1") / "stray").write_text("x")
    report = store.json("verify", "demo")
    equal([(f["kind"], f["path"], f["text"]) for f in report["findings"]],
          [("missing", "small", "is not there"), ("foreign", "stray", "is a file that does not belong here")])


def test_a_damaged_manifest(store):
    store.make("demo")
    (store.path("demo@1") / "manifest.json").write_text("{}")
    equal(store.run("inspect", "demo").returncode, 4)
    equal(store.json("list")["snapshots"][0]["state"], "damaged")
    contains(store.run("list").stdout, "damaged")
    equal(store.run("delete", "demo").returncode, 0)


def test_delete_one_and_all(store):
    for _ in range(3):
        store.make("a")
    done = store.run("delete", "a")
    equal(done.returncode, 2)
    contains(done.stderr, "has 3 versions", "--all-versions")
    equal(store.run("delete", "a@1", "--all-versions").returncode, 2)
    done = store.run("delete", "a@2")
    equal((done.returncode, done.stdout), (0, "deleted a@2\n"))
    equal(store.run("delete", "a@2").returncode, 1)
    equal(store.json("delete", "a", "--all-versions")["deleted"], ["a@1", "a@3"])
    equal(store.json("list")["snapshots"], [])
    equal(store.run("delete", "a").returncode, 1)
    store.make("b")
    equal(store.run("delete", "b").stdout, "deleted b@1\n")


def test_gc_keeps_the_requested_number(store):
    for _ in range(4):
        store.make("a")
    equal(store.json("gc")["items"], [])
    result = store.json("gc", "--keep", "1", "--dry-run")
    equal((result["dry_run"], sorted(i["version"] for i in result["items"])), (True, ["1", "2", "3"]))
    equal(len(store.json("list")["snapshots"]), 4)
    equal(store.json("gc", "--keep", "3", "--older-than", "1d")["items"], [])
    contains(store.run("gc", "--keep", "2").stdout, "freed")
    equal([e["version"] for e in store.json("list")["snapshots"]], ["3", "4"])


def test_deleted_snapshots_that_other_machines_may_read(store):
    """ramfs stands for a network file system"""
    if os.geteuid() != 0 or subprocess.run(["mount", "-t", "ramfs", "none", store.root], check=False).returncode:
        raise Skip("no right to mount")
    try:
        store.make("a")
        store.make("a")
        contains(store.run("delete", "a@1").stderr, "Its space is free after three hours", "[freed-later]")
        result = store.json("gc", "--keep", "0")
        equal((result["bytes"], len(result["items"]), len(result["notes"])), (0, 2, 1))
        equal(store.json("list")["snapshots"], [])
    finally:
        subprocess.run(["umount", store.root], check=True)


def test_a_snapshot_without_its_files_is_not_complete(store):
    for _ in range(3):
        store.make("a", "criu/one=10", "small=10")
    shutil.rmtree(store.path("a@3") / "criu")
    with (store.path("a@2") / "small").open("a") as small:
        small.write("more")
    entries = store.json("list")["snapshots"]
    equal([e["state"] for e in entries], ["complete", "damaged", "damaged"])
    contains(entries[2]["problem"], "'criu/one' is missing")
    contains(entries[1]["problem"], "'small' has 14 bytes instead of 10")
    equal(store.json("gc", "--keep", "1")["items"], [])
    equal([i["version"] for i in store.json("gc", "--keep", "0")["items"]], ["1"])


def add_workload(store, name, **record):
    """The record of a workload that is not running."""
    directory = pathlib.Path(store.root, ".workloads", name)
    directory.mkdir(parents=True)
    (directory / "record.json").write_text(json.dumps({"name": name, "mode": "own", "command": ["x"], **record}))


def test_a_workload_is_saved_until_its_snapshot_is_deleted(store):
    store.make("job")
    store.make("job")
    add_workload(store, "known", saved="job@1", saved_in=store.root, saved_in_inode=os.stat(store.root).st_ino)
    add_workload(store, "unknown", saved="job@1")

    def states():
        return {w["name"]: w["state"] for w in store.json("ps")["workloads"]}

    equal(states(), {"known": "saved", "unknown": "saved"})
    equal(store.run("delete", "job@1").returncode, 0)
    equal(states(), {"known": "ended", "unknown": "saved"})


def test_ended_workloads_can_be_removed(store):
    if os.geteuid() != 0:
        raise Skip("needs root")
    for name in ("web", "other"):
        add_workload(store, name)
        pathlib.Path(store.root, ".workloads", name, "lock").touch()
    equal(store.json("stop", "web")["error"]["code"], "workload-ended")
    equal(store.run("stop", "web", "--remove").returncode, 0)
    equal([w["name"] for w in store.json("ps")["workloads"]], ["other"])
    equal(store.json("stop", "web", "--remove")["error"]["code"], "workload-missing")


def test_logs_of_the_workload_before(store):
    add_workload(store, "web")
    directory = pathlib.Path(store.root, ".workloads", "web")
    (directory / "log").write_text("new\n")
    done = store.run("logs", "web", "--previous")
    equal((done.returncode, done.stdout), (1, ""))
    contains(done.stderr, "There was no earlier workload named web")
    (directory / "log.previous").write_text("old\n")
    equal(store.run("logs", "web", "--previous").stdout, "old\n")
    equal(store.run("logs", "web").stdout, "new\n")


def test_gc_deletes_nothing_if_a_record_is_damaged(store):
    store.make("job")
    add_workload(store, "worker", saved="job@1")
    pathlib.Path(store.root, ".workloads/worker/record.json").write_text("{")
    contains(store.run("gc", "--keep", "0").stderr, "record of worker")
    equal(len(store.json("list")["snapshots"]), 1)


def test_a_page_is_written_through_a_link(store):
    link = pathlib.Path(store.root, "link")
    link.symlink_to("page")
    link.write_text("old" * 100000)
    equal(store.run("inspect", store.make("job"), "--html", str(link)).returncode, 0)
    assert link.is_symlink() and link.read_text().rstrip().endswith("</html>")


def test_a_container_has_its_own_network_and_pids(store):
    if os.geteuid() != 0:
        raise Skip("needs root")
    for option in ("--network=own", "--pids=same", "--name=a"):
        equal(store.run("restore", "job", "--container-pid", "1", option).returncode, 2)


def test_gc_keeps_the_only_copy_of_a_workload(store):
    for name in ("job", "job", "other"):
        store.make(name)
    add_workload(store, "worker", saved="job@1")
    add_workload(store, "other")
    done = store.run("gc", "--keep", "0", "--dry-run")
    contains(done.stdout, "would keep job@1: the workload 'worker' is saved in it and not running\n")
    result = store.json("gc", "--keep", "0")
    equal(result["kept"], [{"reference": "job@1", "workload": "worker"}])
    equal([f"{i['id']}@{i['version']}" for i in result["items"]], ["job@2", "other@1"])
    equal([e["reference"] for e in store.json("list")["snapshots"]], ["job@1"])
    equal(store.json("gc", "--keep", "1")["kept"], [])
    equal(store.json("gc", "--max-size", "1GiB")["kept"], [])
    equal(store.json("gc", "--max-size", "1")["kept"], result["kept"])
    equal(store.run("delete", "job").returncode, 0)


def test_other_users_learn_that_workloads_need_root(store):
    if os.geteuid() != 0:
        raise Skip("needs root")
    add_workload(store, "worker")
    pathlib.Path(store.root, ".workloads").chmod(0o700)
    os.chmod(store.root, 0o755)
    program = shutil.copy(PROGRAM, store.root)
    for command in (["ps"], ["gc", "--keep", "1"]):
        done = subprocess.run([program, "--root", store.root, *command], capture_output=True, text=True,
                              user=65534, group=65534, extra_groups=[])
        equal(done.returncode, 5)
        contains(done.stderr, f"Only root can read the records in {store.root}", "code: not-root")


def test_gc_removes_what_an_interrupted_capture_left(store):
    store.make("a", die=True)
    equal(store.json("list")["snapshots"], [])
    result = store.json("gc", "--dry-run")
    equal([i["kind"] for i in result["items"]], ["staging"])
    equal(len(store.json("gc")["items"]), 1)
    equal(store.json("gc")["items"], [])


def test_names_that_are_no_ids(store):
    for name in ("../etc", "a/b", "", ".x", "a@", "a@x", "a@0"):
        for command in ("inspect", "verify", "delete"):
            done = store.run(command, name)
            assert done.returncode in (1, 2), (command, name, done.returncode)
            assert done.stderr.count("code: ") == 1, done.stderr
