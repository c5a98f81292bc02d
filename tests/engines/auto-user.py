# SPDX-License-Identifier: Apache-2.0
"""`snapshotctl run --auto --user` holds whatever the store says (docs/reference/security.md)."""
import json
import os
import pathlib
import shutil
import stat
import sys
import tempfile

import pytest
from auto_start import PORT, QUESTION, Start, expect_restored, expect_saved, expect_unsaved, request, vllm

from harness import SOURCE, Skip, check, contains, equal, program, read, wait_until

sys.path += [str(SOURCE / "tests/container"), str(SOURCE / "tests/root")]
import craft  # noqa: E402
from fault_tools import reseal, rewrite_manifest  # noqa: E402

pytestmark = pytest.mark.usefixtures("own_network")

NOBODY = 65534
# Has much of what a restore creates or opens for a program.
SERVER = f"""
import http.server, json, mmap, os, socket, sys, tempfile, threading, time
folder = tempfile.mkdtemp(dir=sys.argv[1])
own, deleted, shared = open(folder + "/own", "w"), tempfile.TemporaryFile(), open("/dev/shm/shared", "w+b")
linked = open(folder + "/linked", "w")
os.link(linked.name, folder + "/kept")
os.unlink(linked.name)
shared.truncate(4096)
mapping = mmap.mmap(shared.fileno(), 0)
unix = socket.create_server(folder + "/socket", family=socket.AF_UNIX)
inner = socket.create_server(("127.0.0.1", 0))
ends = socket.create_connection(inner.getsockname()), inner.accept()
threading.Thread(target=time.sleep, args=[600], daemon=True).start()
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        rights = [line for line in open("/proc/self/status") if line.startswith(("Uid", "Gid", "Gro", "Cap", "Sec"))]
        self.wfile.write(json.dumps([os.getuid(), os.getcwd(), rights, os.stat(own.name).st_uid]).encode())
http.server.HTTPServer(("127.0.0.1", {PORT}), Handler).serve_forever()
"""


@pytest.fixture(name="command")
def command_of_server(machine):
    (machine.folder / "profile.yaml").write_text(f"port: {PORT}\nready: [{{http: {{path: /}}}}]")
    with tempfile.TemporaryDirectory(dir="/tmp") as temporary:
        pathlib.Path(temporary).chmod(0o1777)
        yield ["/usr/bin/python3", "-c", SERVER, temporary]


def serve_as_nobody(machine, command, *expected, **more):
    """Returns its answer."""
    start = Start(machine, command, "--user", "nobody", "--profile", machine.folder / "profile.yaml", **more)
    contains(start.line(), *expected)
    answer = json.loads(start.wait_for(lambda: request("/"), "an answer")[1])
    equal(answer[0], NOBODY, "the user of the server")
    start.stop()
    return answer


def only_version(machine):
    version, = machine.folder.glob("store/auto-*/versions/*")
    return version


def test_a_copy_has_the_rights_and_files_of_a_cold_start(machine, command):
    cold = serve_as_nobody(machine, command, ", and saved ")
    equal(serve_as_nobody(machine, command, "restored auto-"), cold)
    for folder in pathlib.Path(command[-1]).iterdir():
        shutil.rmtree(folder)
    equal(serve_as_nobody(machine, command, "restored auto-"), cold)


@pytest.mark.long
def test_somebody_who_has_logged_in_gets_a_copy(machine, command):
    login = pathlib.Path("/proc/self/loginuid")
    if not login.exists():
        raise Skip("this kernel has no audit ids")
    for way in ", and saved ", "restored auto-":
        serve_as_nobody(machine, command, way, preexec_fn=lambda: login.write_text("1234"))


@pytest.mark.long
def test_a_copy_keeps_a_working_directory_that_its_user_may_not_enter(machine, command):
    closed = machine.folder / "closed"
    closed.mkdir(mode=0o700)
    (closed / "below").mkdir()
    for folder in (closed, closed / "below"):
        cold = serve_as_nobody(machine, command, ", and saved ", cwd=folder)
        equal(serve_as_nobody(machine, command, "restored auto-", cwd=folder), cold)


@pytest.mark.long
def test_a_second_copy_gets_temporary_files_of_its_own(machine, command):
    serve_as_nobody(machine, command, ", and saved ")
    in_own_network = ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
    first = Start(machine, command, "--user", "nobody", "--profile", "profile.yaml", before=in_own_network)
    contains(first.line(), "restored auto-")
    serve_as_nobody(machine, command, "restored auto-", "files-private")


def test_a_detached_copy_gets_its_log_and_its_gpu(machine):
    engine = [shutil.copy(program("tests/engines/vllm"), machine.folder), *vllm("--test-gpu")[1:]]
    libraries = shutil.copytree(machine.environment["LD_LIBRARY_PATH"], machine.folder / "libraries")
    machine.environment["LD_LIBRARY_PATH"] = str(libraries)
    card = pathlib.Path(f"/dev/nvidia-{machine.folder.name}")  # only root can make one
    (machine.folder / "machine").write_text(f"card {card}\n")
    os.mknod(card, stat.S_IFCHR, os.makedev(10, 229))
    try:
        card.chmod(0o666)
        for name, way in (("first", ", and saved "), ("second", "restored auto-")):
            done = machine.call("run", "--auto", "--detach", "--name", name, "--user", "nobody", "--", *engine)
            contains(done.stderr, way)
            equal(request("/v1/completions", QUESTION)[0], 200)
            contains(read(json.loads(done.stdout)["log"]), "POST /v1/completions")
            machine.must("stop", name)
    finally:
        card.unlink()


@pytest.mark.long(but=["root"])
@pytest.mark.parametrize("user, arguments, why", [
    ("root", [], "is user 0, but the target is user 65534"),
    ("daemon", [], "is user 1, but the target is user 65534"),
    ("nobody", ["more"], "was taken of another command [target-template]"),
], ids=["root", "another user", "another command"])
def test_another_snapshot_under_the_id_is_replaced(machine, command, user, arguments, why):
    cold = serve_as_nobody(machine, command, ", and saved ")
    machine.must("run", "--detach", "--name", "other", "--user", user, "--", *command, *arguments)
    wait_until(lambda: request("/"), "the other server")
    machine.must("checkpoint", "other", "--id", only_version(machine).parents[1].name)
    equal(serve_as_nobody(machine, command, ", and saved ", "@3 ", why), cold)
    serve_as_nobody(machine, command, "restored auto-", "@3 ")


def test_one_thread_of_root_is_refused(machine, command):
    serve_as_nobody(machine, command, ", and saved ")
    version = only_version(machine)
    last = max(version.glob("criu/core-*.img"), key=lambda path: int(path.stem[len("core-"):]))
    # thread_core, creds, euid
    craft.change_image(version, last.name, lambda cores: cores[0].inside(5, 10).set(3, 0))
    reseal(version)
    serve_as_nobody(machine, command, ", and saved ", "Thread ", "is user 0", "[target-privileges]")


def rename_open_file(machine, part, name):
    def change(files):
        for file in files:
            if file.get(3) and part in file.inside(3).get(6):  # reg, name
                file.inside(3).set(6, bytes(name))

    craft.change_image(only_version(machine), "files.img", change)
    reseal(only_version(machine))


def test_a_file_of_root_is_not_opened(machine, command):
    secret = machine.folder / "secret"
    secret.touch(mode=0o600)
    serve_as_nobody(machine, command, ", and saved ")
    rename_open_file(machine, b"/own", secret)
    serve_as_nobody(machine, command, ", and saved ", f"{secret} open", "[target-privileges]")


def test_criu_creates_no_deleted_file_in_a_folder_of_root(machine, command):
    serve_as_nobody(machine, command, ", and saved ")
    rename_open_file(machine, b"/#", machine.folder / "deleted")
    serve_as_nobody(machine, command, "started cold ", "Permission denied")


@pytest.mark.parametrize("archive", ["files.tar", "temporary.tar"])
def test_archives_create_nothing_that_the_user_could_not(machine, command, archive):
    planted = machine.folder / "planted"
    serve_as_nobody(machine, command, ", and saved ")
    version = only_version(machine)
    if not (version / archive).exists():
        craft.add_file(version, archive)
    craft.write_archive(version / archive, [(str(planted)[1:], {"uid": NOBODY}, b"text", {})])
    reseal(version)
    serve_as_nobody(machine, command, "restored auto-")
    check(not planted.exists(), f"expected no {planted}")


def test_a_manifest_gets_no_link_to_a_file_of_root_and_hides_none(machine, command):
    secret = machine.folder / "secret"
    secret.touch(mode=0o600)
    serve_as_nobody(machine, command, ", and saved ")
    rewrite_manifest(only_version(machine), lambda manifest: manifest["own_files"].append(str(secret)))
    serve_as_nobody(machine, command, ", and saved ", f"temporary file {secret}", "[target-privileges]")
    link = {"path": f"{machine.folder}/link_remap.1", "kept": str(secret)}
    rewrite_manifest(only_version(machine), lambda manifest: manifest["remaps"].append(link))
    serve_as_nobody(machine, command, "started cold ", f"Can't restore {link['path']}")


@pytest.mark.long
def test_the_directory_of_stasis_may_be_closed_to_the_user(machine):
    mount = 'mkdir -p /run/stasis; mount -t tmpfs -o mode=700 run /run/stasis; exec "$@"'
    closed, ready = ["unshare", "--mount", "sh", "-ec", mount, "sh"], machine.folder / "open/ready"
    ready.parent.mkdir()
    ready.parent.chmod(0o777)
    machine.folder.chmod(0o755)
    command = ["/bin/sh", "-c", f": > {ready}; exec sleep 600"]
    (machine.folder / "file.yaml").write_text(f"ready: [file: {{path: {ready}}}]")
    for way in ", and saved auto-", "restored auto-":
        start = Start(machine, command, "--user", "nobody", "--profile", machine.folder / "file.yaml", before=closed)
        contains(start.line(), way)
        start.stop()


def test_a_store_that_everybody_may_write_to_is_not_used(machine):
    store = machine.folder / "shared"
    expect_saved(machine, vllm(), "--store", store)
    store.chmod(0o1777)
    expect_unsaved(machine, vllm(), "--store", store, why=f"Everybody may write to the store {store} [storage]")
    store.chmod(0o775)
    os.chown(store, NOBODY, NOBODY)  # as on NFS with root_squash
    expect_restored(machine, vllm(), "--store", store)
