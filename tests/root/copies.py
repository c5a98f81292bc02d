# SPDX-License-Identifier: Apache-2.0
"""What a restored workload learns about itself, and what users learn about its processors and limits.
Also umasks, watched files, and the limit of open files of Stasis itself."""
import contextlib
import json
import os
import pathlib
import re
import resource
import shutil
import signal
import subprocess
import sys
import tempfile

import pytest

from harness import contains, equal, program, wait_until
from harness.checks import Skip
from harness.plugin import needs_root
from harness.processes import read
from harness.snapshotctl import COMMAND_TIMEOUT, Snapshotctl, Workload

pytestmark = needs_root
SNAPSHOTCTL = program("src/programs/snapshotctl/snapshotctl")
CGROUPS = pathlib.Path("/sys/fs/cgroup")
SLEEP = ["sh", "-c", "echo ready; exec sleep 1000"]

# Answers SIGUSR1 with what it finds. Once it has an identity, it keeps that open and watches it.
READER = """
import ctypes, json, os, select, signal
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
libc, kept, path = ctypes.CDLL(None), None, "/dev/stasis/identity.json"
print("ready", flush=True)
while signal.sigwait([signal.SIGUSR1]):
    answer = {"directory": os.path.exists("/dev/stasis"), "marker": os.path.exists("/dev/shm/restored")}
    if answer["directory"]:
        if kept is None:
            kept, watch = os.open(path, os.O_RDONLY), libc.inotify_init()
            libc.inotify_add_watch(watch, path.encode(), 8)  # IN_CLOSE_WRITE
        answer |= {"identity": json.load(open(path)), "kept": json.loads(os.pread(kept, 65536, 0)),
                   "event": bool(select.select([watch], [], [], 0)[0] and os.read(watch, 4096)),
                   "environment": open("/dev/stasis/environment").read().split("\\0")}
    print(json.dumps(answer), flush=True)
"""


@pytest.fixture(name="product")
def product_with_own_root():
    root = tempfile.mkdtemp(prefix="stasis-copies.")
    product = Snapshotctl(SNAPSHOTCTL, root)
    yield product
    for workload in product.call("ps")["workloads"]:
        product.start("stop", "-t", "0", workload["name"])
    shutil.rmtree(root)


def ask(workload):
    offset = workload.log.size()
    os.kill(workload.pid, signal.SIGUSR1)
    return json.loads(workload.log.line_after(offset, workload.pid))


def call_after(prefix, product, *arguments):
    """Runs snapshotctl as the last arguments of the command `prefix`."""
    done = subprocess.run([*prefix, product.program, "--root", product.root, "--json", *arguments],
                          stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=COMMAND_TIMEOUT,
                          check=False)
    equal(done.returncode, 0, done.stderr)
    return json.loads(done.stdout)


def with_umask(mask):
    return ["sh", "-c", f'umask {mask}; exec "$@"', "sh"]


def umask_of(pid):
    return re.search(r"^Umask:\s+0(\d+)$", read(f"/proc/{pid}/status"), re.M)[1]


@pytest.mark.long(but=["077-022-002"])
@pytest.mark.parametrize("masks", [("077", "022", "002"), ("002", "777", "027"), ("777", "077", "777")], ids="-".join)
def test_any_umask(product, masks):
    """Those of run, checkpoint and restore. The workload keeps the first, and its user opens the log by name."""
    script = "exec 3>>/dev/stdout; echo ready; exec sleep 1000"
    started = call_after(with_umask(masks[0]), product, "run", "--detach", "--name", "w", "--user", "nobody",
                         "--cwd", "/usr", "--", "sh", "-c", script)
    Workload("w", started["pid"], started["log"]).wait_ready()
    equal(umask_of(started["pid"]), masks[0])
    call_after(with_umask(masks[1]), product, "checkpoint", "w", "--rehearse")
    copy = call_after(with_umask(masks[2]), product, "restore", "w", "--detach", "--name", "copy",
                      "--marker", "/dev/shm/new/marker")
    equal(umask_of(copy["pid"]), masks[0])
    equal(os.stat(f"/proc/{copy['pid']}/root/dev/shm/new").st_mode & 0o777, 0o755)


def test_a_workload_that_a_release_has_started_with_another_umask(product):
    # The releases gave their own files the mode that the umask of `run` left.
    source = product.run("w", [], SLEEP)
    source.wait_ready()
    os.chmod(f"/proc/{source.pid}/root/run/stasis/root", 0o750)
    os.chmod(source.log.path, 0o400)
    product.checkpoint("w")
    product.restore("w")
    product.restore("w", "--name", "with-a-new-log")


def notes_of_copy(product, prefix):
    """Restores the snapshot "w", ends the copy, and returns the notes by their codes."""
    answer = call_after(prefix, product, "restore", "w", "--detach")
    product.call("stop", "-t", "0", answer["name"])
    return {re.search(r"\[([a-z-]+)\]$", note)[1]: note for note in answer["notes"] if "[later-changes]" not in note}


def test_each_copy_has_its_own_identity(product, monkeypatch):
    python = shutil.which("python3", path="/usr/bin:/bin") or sys.executable
    monkeypatch.setenv("COLOR", "of the source")
    source = product.run("w", ["--user", "nobody"], [python, "-c", READER])
    source.wait_ready()
    product.checkpoint("w", "--leave-running")
    monkeypatch.setenv("COLOR", "of the restore")
    first = product.restore("w", "--name", "first", "--marker", "/dev/shm/restored")
    second = product.restore("w", "--name", "second")
    answers = [ask(first), ask(second)]
    equal(ask(source), {"directory": False, "marker": False})
    equal(os.path.exists("/dev/stasis/identity.json"), False, "an identity on the machine")
    equal([answer["marker"] for answer in answers], [True, False], "markers")
    equal((answers[0]["identity"]["snapshot"], answers[0]["identity"]["host_name"]), ("w@1", os.uname().nodename))
    contains(answers[0]["environment"], "COLOR=of the source")
    equal(ask(second), answers[1], "the identity, a little later")

    product.checkpoint("second")
    answers.append(ask(product.restore("second")))  # the longer name changes the size of the open file
    equal((answers[2]["kept"], answers[2]["event"]), (answers[2]["identity"], True), "the open and watched file")
    generations = {answer["identity"]["generation"] for answer in answers}
    equal([len(generation) for generation in generations], [32, 32, 32], "different generations")

    refused = product.start("restore", "w", "--detach", "--name", "third", "--marker", f"{product.root}/restored")
    contains(refused.stderr, "code: marker")
    equal(os.path.exists(f"{product.root}/restored"), False, "a marker that the user may not write")
    equal([one["name"] for one in product.call("ps")["workloads"] if one["name"] == "third"], [])


def test_a_tree_that_was_not_started_by_run(product):
    with subprocess.Popen(["sleep", "1000"], start_new_session=True, stdin=subprocess.DEVNULL,
                          stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as source:
        try:
            snapshot = product.checkpoint("--pid", str(source.pid))["id"]
        finally:
            source.kill()
    marker = f"{product.root}/new/restored"
    product.stop(product.restore(snapshot, "--marker", marker))
    equal(read(marker), "restored")
    copy = product.restore(snapshot, "--pids", "new")
    equal(json.loads(read(f"/proc/{copy.pid}/root/run/stasis/identity/identity.json"))["snapshot"], f"{snapshot}@1")


def with_own_dev(script):
    """A /dev with only /dev/null and /dev/shm, which `script` changes."""
    return ["unshare", "--mount", "sh", "-ec",
            f'mount -t tmpfs dev /dev; mknod -m 666 /dev/null c 1 3; mkdir /dev/shm; {script}; exec "$@"', "sh"]


def test_a_dev_without_the_link(product):
    product.run("w", [], SLEEP).wait_ready()
    product.checkpoint("w")
    equal(list(notes_of_copy(product, with_own_dev("mount -o remount,ro /dev"))), ["identity-elsewhere"])
    copy = call_after(with_own_dev("mkdir /dev/stasis"), product, "restore", "w", "--detach")
    equal("identity-elsewhere" in str(copy["notes"]), False, "a note")
    equal(json.loads(read(f"/proc/{copy['pid']}/root/dev/stasis/identity.json"))["snapshot"], "w@1")


def test_fewer_processors(product):
    processors = sorted(os.sched_getaffinity(0))
    if len(processors) < 2:
        raise Skip("there is only one processor")
    product.run("w", [], SLEEP).wait_ready()
    product.checkpoint("w")
    equal(notes_of_copy(product, []), {})
    notes = notes_of_copy(product, ["taskset", "-c", str(processors[0])])
    equal(list(notes), ["fewer-processors"])
    contains(notes["fewer-processors"], ": 1 instead of ")


@contextlib.contextmanager
def task_limit(limit):
    """Yields a command that runs its arguments in a new control group."""
    top = CGROUPS / "pids" if (CGROUPS / "pids").exists() else CGROUPS
    try:
        group = pathlib.Path(tempfile.mkdtemp(prefix="stasis-copies.", dir=top))
    except OSError as error:
        raise Skip(f"no control group: {error}") from None
    (group / "inner").mkdir()
    try:
        if not (group / "pids.max").exists():
            raise Skip("the controller pids is off")
        (group / "pids.max").write_text(str(limit))
        yield ["sh", "-ec", f'echo 0 >{group}/inner/cgroup.procs; exec "$@"', "sh"]
    finally:
        for each in (group / "inner", group):
            wait_until(lambda each=each: not read(each / "cgroup.procs"), "an empty control group")
            each.rmdir()


def test_other_limits(product):
    with task_limit(500) as same, task_limit(400) as lower:
        call_after(same, product, "run", "--detach", "--name", "w", "--", "sleep", "1000")
        try:
            contains(str(product.checkpoint("w")), "/pids.max will not apply")
        finally:
            product.start("stop", "-t", "0", "w")
        equal(notes_of_copy(product, same), {})
        contains(notes_of_copy(product, [])["limits-looser"], "pids.max (source: 500, copy: ")
        contains(notes_of_copy(product, lower)["limits-tighter"], "pids.max (source: 500, copy: 400)")


MANY_FILES = """
import mmap, os, resource, signal, socket, sys
resource.setrlimit(resource.RLIMIT_NOFILE, (2048, 2048))
listener = socket.create_server(("127.0.0.1", 0))
kept = [mmap.mmap(-1, 4096) for _ in range(int(sys.argv[1]))]
kept += [(socket.create_connection(listener.getsockname()), listener.accept()) for _ in range(int(sys.argv[2]))]
os.dup2(0, int(sys.argv[3]))
print("ready", flush=True)
signal.pause()
"""
# With this capability, CRIU raises its own limit.
LIMITED = ["setpriv", "--bounding-set=-sys_resource", "prlimit"]


def start_with_many_files(product, mappings=0, connections=0, highest=0):
    if resource.getrlimit(resource.RLIMIT_NOFILE)[1] < 2048:
        raise Skip("the limit of open files is low")
    product.run("w", [], [sys.executable, "-c", MANY_FILES, *map(str, (mappings, connections, highest))]).wait_ready()


def test_the_usual_soft_limit_of_open_files(product):
    start_with_many_files(product, highest=1500)
    product.checkpoint("w")
    copy = call_after([*LIMITED, "--nofile=1024:"], product, "restore", "w", "--detach")
    equal(os.readlink(f"/proc/{copy['pid']}/fd/1500"), "/dev/null")


def limits_of(pid, name):
    return re.search(rf"^Max {name} +(\w+) +(\w+)", read(f"/proc/{pid}/limits"), re.M).groups()


def test_resource_limits_above_those_of_the_restore(product):
    # The soft ones stay as far as possible, also for another user, and a note names what is lower.
    limits = ["prlimit", "--nofile=300:2000", "--core=0:20000", "--memlock=65536:65536", "--sigpending=10100:10100"]
    started = call_after(limits, product, "run", "--detach", "--name", "w", "--user", "nobody", "--cwd", "/usr", "--",
                         *SLEEP)
    Workload("w", started["pid"], started["log"]).wait_ready()
    product.checkpoint("w")
    equal(notes_of_copy(product, LIMITED[:-1]), {})
    lower = ["--nofile=500:1500", "--core=9000:9000", "--memlock=4096:8192", "--sigpending=10050:10050"]
    copy = call_after([*LIMITED, *lower], product, "restore", "w", "--detach")
    equal([limits_of(copy["pid"], name) for name in ("open files", "core file size", "locked memory")],
          [("300", "1500"), ("0", "9000"), ("8192", "8192")])
    contains("".join(copy["notes"]),
             ": core (source: 0:20000, copy: 0:9000), nofile (source: 300:2000, copy: 300:1500), "
             "memlock (source: 65536:65536, copy: 8192:8192) [limits-tighter]")


@pytest.mark.long(but=["mappings"])
@pytest.mark.usefixtures("own_network")
@pytest.mark.parametrize("what, text", [({"mappings": 1100}, " files mapped"), ({"connections": 300}, "600 ends")],
                         ids=["mappings", "connections"])
def test_more_than_the_hard_limit_is_refused_before_the_freeze(product, what, text):
    start_with_many_files(product, **what)
    done = subprocess.run([*LIMITED, "--nofile=1024", product.program, "--root", product.root, "--json", "preflight",
                           "w"], capture_output=True, text=True, timeout=COMMAND_TIMEOUT, check=False)
    finding, = (one for one in json.loads(done.stdout)["findings"] if one["code"] == "limit-open-files")
    equal(finding["level"], "refuse")
    contains(finding["message"], text)
    contains(finding["message"], "a limit of 1024")


# Watches the paths in its arguments, and answers SIGUSR1 with the events since, as [number, mask].
WATCHER = """
import ctypes, json, os, select, signal, struct, sys
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
libc = ctypes.CDLL(None)
events = libc.inotify_init()
open("/dev/shm/own", "w").close()
for path in sys.argv[1:]:
    assert libc.inotify_add_watch(events, path.encode(), 0x402) > 0  # IN_MODIFY, IN_DELETE_SELF
print("ready", flush=True)
while signal.sigwait([signal.SIGUSR1]):
    data = os.read(events, 4096) if select.select([events], [], [], 0)[0] else b""
    new = libc.inotify_add_watch(events, b"/usr", 0x400)
    print(json.dumps({"events": sorted(struct.iter_unpack("iI8x", data)), "new": new}), flush=True)
"""
MODIFIED, DELETED, ENDED = 0x2, 0x400, 0x8000


def test_watched_files_that_are_gone_or_replaced(product, folder):
    def fill(directory):
        (folder / directory).mkdir()
        (folder / directory / "key").write_text(directory)

    def link_data(directory):
        (folder / "new").symlink_to(directory)
        (folder / "new").rename(folder / "..data")

    for directory in ("gone", "replaced", "..1", "last"):
        fill(directory)
    link_data("..1")
    paths = [f"{folder}/gone/key", f"{folder}/replaced/key", f"{folder}/..data/key", "/dev/shm/own", f"{folder}/last"]
    product.run("w", [], [sys.executable, "-c", WATCHER, *paths]).wait_ready()
    product.checkpoint("w")
    for directory in ("gone", "replaced", "..1", "last"):
        shutil.rmtree(folder / directory)
    for directory in ("replaced", "..2"):
        fill(directory)
    link_data("..2")

    answer = product.call("restore", "w", "--detach")
    [note] = (note for note in answer["notes"] if "[watch-ended]" in note)
    equal([path in note for path in paths], [True, False, False, False, True], note)
    copy = Workload("w", answer["pid"], answer["log"])
    equal(ask(copy), {"events": [[1, DELETED], [1, ENDED], [5, DELETED], [5, ENDED]], "new": 6})
    for path in paths[1:4]:
        with open(f"/proc/{copy.pid}/root{path}", "a") as file:
            file.write("renewed")
    equal(ask(copy)["events"], [[number, MODIFIED] for number in (2, 3, 4)])


# Writes to the files in its arguments, and has two connections whose other ends it has closed and reset.
WRITER = """
import fcntl, signal, socket, struct, sys, time
files = [open(path, "w") for path in sys.argv[1:]]
fcntl.flock(files[0], fcntl.LOCK_EX)
listener = socket.create_server(("127.0.0.1", 0))
client = socket.create_connection(listener.getsockname())
with listener.accept()[0] as accepted:
    accepted.setsockopt(socket.IPPROTO_TCP, socket.TCP_LINGER2, 1)
ended = "0100007F:%04X 0100007F:%04X" % (client.getpeername()[1], client.getsockname()[1])
while ended in open("/proc/net/tcp").read():
    time.sleep(0.1)
reset = socket.create_connection(listener.getsockname())
with listener.accept()[0] as accepted:
    accepted.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
print("ready", flush=True)
signal.pause()
"""


@pytest.mark.usefixtures("own_network")
def test_no_warnings_about_private_files_and_ended_connections(product, folder):
    (folder / "common").touch()
    product.run("w", ["--env", f"TMPDIR={folder}"],
                [sys.executable, "-c", WRITER, "/dev/shm/queue", f"{folder}/own", f"{folder}/common"]).wait_ready()
    findings = product.call("preflight", "w", "--leave-running")["findings"]
    equal([(one["code"], one["message"].split("/")[-1]) for one in findings
           if one["code"] in ("file-written", "file-lock", "tcp-outside")], [("file-written", "common")])
    product.checkpoint("w", "--leave-running")
    notes = product.call("restore", "w", "--detach", "--network", "shared")["notes"]
    equal([note for note in notes if "[tcp-outside]" in note], [])
