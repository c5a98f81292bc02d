# SPDX-License-Identifier: Apache-2.0
"""Names that clients and restored processes look for: unix sockets that were renamed after they were
bound, and files that are gone when a snapshot is restored once more."""
import fcntl
import json
import os
import pathlib
import shutil
import socket
import subprocess
import sys

import pytest
from scripts import Case, table

from harness import equal
from harness.plugin import needs_root
from harness.snapshotctl import expect_gone

WORKLOAD = pathlib.Path(__file__).resolve().parent / "files-workload.py"


def ask(path, kind=socket.SOCK_STREAM):
    """What a client of the socket sees. The path may be longer than an address."""
    parent = os.open(os.path.dirname(path), os.O_RDONLY | os.O_DIRECTORY)
    with socket.socket(socket.AF_UNIX, kind) as client:
        client.settimeout(20)
        try:
            if kind == socket.SOCK_DGRAM:
                client.bind("")  # the kernel gives a name to answer to
            client.connect(f"/proc/self/fd/{parent}/{os.path.basename(path)}")
            if kind == socket.SOCK_DGRAM:
                client.send(b"?")
            return client.recv(64).decode()
        except OSError as error:
            return repr(error)
        finally:
            os.close(parent)


def tree(directory):
    """Every name, with kind, mode and owner."""
    names = {}
    for path in sorted(pathlib.Path(directory).rglob("*")):
        if path.name.startswith(".stasis-remap-"):  # as long as the snapshot
            continue
        status = path.lstat()
        names[str(path.relative_to(directory))] = (oct(status.st_mode), status.st_uid, status.st_gid)
    return names


def served_socket(case, names, kind=socket.SOCK_STREAM):
    source = case.start()
    before = tree(case.files)
    equal({code: level for code, level in case.findings().items() if code.startswith("unix-socket")},
          {}, "findings about sockets")
    case.product.checkpoint("w", "--leave-running")
    for name in names:
        equal(ask(f"{case.files}/{name}", kind), "served", f"{name} of the source")
    snapshot = case.product.checkpoint("w")
    expect_gone(source)
    for number in (1, 2):
        copy = case.product.restore(snapshot["id"], "--name", "w")
        copy.expect(number)
        equal(tree(case.files), before, "names")
        for name in names:
            equal(ask(f"{case.files}/{name}", kind), "served", f"{name} of a copy")
        # A copy is as good a source as the first one.
        snapshot = case.product.checkpoint("w")
        expect_gone(copy)


def socket_owner(case):
    """A restore beside a living owner would take the socket from it."""
    case.start()
    snapshot = case.product.checkpoint("w", "--leave-running")
    for options in ([], ["--network", "own"]):  # which doesn't help: the copy sees the same files
        done = case.product.start("restore", snapshot["id"], "--detach", "--name", "w-2", *options)
        equal((done.returncode, "code: socket-taken" in done.stderr), (3, True), done.stderr)
        equal("--network own" in done.stderr, False, f"advice: {done.stderr}")
        equal(ask(case.files + "/a"), "served", "a")


def socket_refused(case):
    case.start().expect(1)
    equal(case.product.refusal("w"), "unix-socket-relative", "code")
    equal(ask(case.files + "/a"), "served", "a")


def restore_again(case):
    source = case.start()
    before = tree(case.files)
    source.expect(1)
    snapshot = case.product.checkpoint("w")
    expect_gone(source)
    for _ in range(3):
        # Like a program that tidies up at its end, or a restart of the machine.
        shutil.rmtree(case.files)
        os.mkdir(case.files)
        copies = [case.product.restore(snapshot["id"], "--name", name) for name in ("w", "w-2")]
        for copy in copies:
            copy.expect(2)
        equal(tree(case.files), before, "names")
        for copy in copies:
            case.product.stop(copy)


def never_replaced(case):
    source = case.start()
    snapshot = case.product.checkpoint("w")
    expect_gone(source)
    [path] = pathlib.Path(case.files).iterdir()
    path.write_text("somebody has written more than that", encoding="ascii")
    done = case.product.start("restore", snapshot["id"], "--detach")
    equal(done.returncode != 0 and "file-changed" in done.stderr, True, "refused")
    equal(path.read_text(encoding="ascii"), "somebody has written more than that", "contents")


def written(case, name, refused):
    """Contents of the same size are others all the same."""
    source = case.start()
    snapshot = case.product.checkpoint("w")
    expect_gone(source)
    path = pathlib.Path(case.files) / name
    before, contents = path.stat(), path.read_bytes()
    with open(path, "ab" if name == "log" else "r+b") as file:
        file.write(b"newer")
    restore = ["restore", snapshot["id"], "--detach"]
    if refused:
        done = case.product.start(*restore)
        equal(done.returncode, 3, "status")
        equal("code: file-changed" in done.stderr, True, "the code")
        equal(f" {path} " in done.stderr, True, "the file is named")
        copy = case.product.restore(snapshot["id"], "--any-files")
        copy.expect(1)
        case.product.stop(copy)
        path.write_bytes(contents)
        os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))  # a copy was put back
    case.product.restore(snapshot["id"]).expect(1)


def same_size_and_time(case, name, replaced, code):
    """Tools such as `cp -p` set the time, and reproducible builds give all files the same one."""
    case.start()
    snapshot = case.product.checkpoint("w")
    path = pathlib.Path(case.files, name)
    before = path.stat()
    if replaced:
        path.unlink()
    path.write_bytes(bytes(before.st_size - 1) + (b"x" if code else b"\0"))
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))
    done = case.product.start("restore", snapshot["id"], "--detach")
    equal(done.returncode, 3 if code == "file-changed" else 0, done.stderr)
    equal(code in done.stderr if code else "note:" not in done.stderr, True, done.stderr)


def download_again(path):
    """Gives the same contents another inode and time."""
    subprocess.run(["cp", "--sparse=always", path, f"{path}.new"], check=True)
    os.rename(f"{path}.new", path)


def flip_byte(path, offset):
    """Keeps the size and the time."""
    before = os.stat(path)
    with open(path, "r+b") as file:
        os.pwrite(file.fileno(), bytes([os.pread(file.fileno(), 1, offset)[0] ^ 1]), offset)
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))


def judged_by_contents(case, *options):
    case.start()
    case.product.checkpoint("w", *options)
    if options:
        case.product.call("stop", "w")
    paths = {name: f"{case.files}/{name}" for name in ("mapped", "open", "gone", "written")}
    restore = ["restore", "w", "--detach", "--name", "w-2"]

    def noted(*more):
        notes = " ".join(note for note in case.product.call(*restore, *more)["notes"] if "[file-differs]" in note)
        case.product.call("stop", "w-2")
        return [name for name, path in paths.items() if f"{path} " in notes]

    for path in paths.values():
        download_again(path)
    equal(noted(), [], "notes about equal files")
    # The machine remembers the checksums by now, which must not hide these changes.
    flip_byte(paths["mapped"], 33 << 20)
    flip_byte(paths["open"], (65 << 20) - 1)
    equal(noted("--any-files"), ["mapped", "open"], "notes")
    os.unlink(paths["gone"])
    done = case.product.start(*restore)
    error = json.loads(done.stdout)["error"]
    equal((done.returncode, error["code"]), (3, "file-changed"), done.stderr)
    equal([name for name, path in paths.items() if f" {path} " in error["message"]], ["mapped", "open", "gone"],
          error["message"])


def judged_by_samples(case, *options):
    case.start()
    case.product.checkpoint("w", *options)
    if options:
        case.product.call("stop", "w")
    read, changed = case.files + "/read", case.files + "/changed"

    def outcome():
        done = case.product.start("restore", "w", "--detach", "--name", "w-2")
        case.product.start("stop", "w-2")
        return done.returncode, [path for path in (read, changed) if f"{path} " in done.stderr], \
            "[file-sampled]" in done.stderr

    equal(outcome(), (0, [], False), "untouched files")
    download_again(read)
    flip_byte(read, 1 << 20)
    equal(outcome(), (0, [read], True), "a copy that differs only between two samples")
    flip_byte(read, (64 << 30) - 1)
    download_again(changed)
    equal(outcome(), (3, [read, changed], False), "another end, and data of the workload with another time")


def logs_grow(case):
    """Each copy appends to them. They must still have the lines that the source has seen."""
    case.start()
    case.product.checkpoint("w")
    logs = [pathlib.Path(case.files, name) for name in ("both.log", "twice.log")]
    for name in ("w", "w-2"):
        case.product.restore("w", "--name", name).expect(1)
    equal([log.read_text(encoding="ascii") for log in logs], [3 * "line\n"] * 2, "contents")
    logs[0].write_text("", encoding="ascii")
    logs[1].write_text("rotated, and longer\n", encoding="ascii")
    done = case.product.start("restore", "w", "--detach", "--name", "w-3")
    equal((done.returncode, "both.log has become shorter" in done.stderr,
           "twice.log no longer has its former lines" in done.stderr), (3, True, True), done.stderr)


def written_by_mapping(case):
    source = case.start()
    snapshot = case.product.checkpoint("w", "--leave-running")
    source.expect(1)
    case.product.stop(source)
    done = case.product.start("restore", snapshot["id"], "--detach")
    equal(done.returncode == 3 and "counter was written to" in done.stderr, True, done.stderr)
    with open(case.files + "/counter", "r+b") as file:
        file.write(b"\1")
    done = case.product.start("restore", snapshot["id"], "--detach")
    equal(done.returncode == 0 and "huge is too large" in done.stderr, True, done.stderr)


def program_not_executable(case):
    case.start()
    snapshot = case.product.checkpoint("w")
    os.chmod(case.files + "/program", 0o644)
    done = case.product.start("restore", snapshot["id"], "--detach")
    equal("code: program-unusable" in done.stderr, True, done.stderr)


def fifo_instead(case):
    case.start()
    snapshot = case.product.checkpoint("w")
    os.unlink(case.files + "/library")
    os.mkfifo(case.files + "/library")
    done = case.product.start("restore", snapshot["id"], "--detach", "--any-files")
    equal("library is no longer a regular file" in done.stderr, True, done.stderr)


def hard_limit_of_descriptors(case):
    case.start()
    done = subprocess.run(["prlimit", "--nofile=1024", case.product.program, "--root", case.product.root,
                           "checkpoint", "w"], capture_output=True, text=True, check=False)
    equal((done.returncode, "code: descriptor-too-high" in done.stderr), (3, True), done.stderr)


def images_locked(case):
    """Another restore has the lock for the names of deleted files."""
    case.start()
    snapshot = case.product.checkpoint("w")
    done = subprocess.run(["flock", "--close", snapshot["path"] + "/criu", case.product.program, "--root",
                           case.product.root, "restore", "w", "--detach", "--timeout", "1"],
                          capture_output=True, text=True, timeout=60, check=False)
    equal("code: restore-timeout" in done.stderr, True, done.stderr)


def store_in_latin_1(case):
    case.start()
    equal(case.product.refusal("w", "--store", case.files + os.fsdecode(b"/caf\xe9")), "text-not-utf8")


def name_in_latin_1(case):
    same_size_and_time(case, os.fsdecode(b"caf\xe9"), False, "file-changed")


def written_twice(case, name=None):
    """A copy beside the source, which writes to the same file."""
    source = case.start()
    snapshot = case.product.checkpoint("w", "--leave-running")
    restore = ["restore", snapshot["id"], "--detach", "--name", "w-2"]
    done = case.product.start(*restore, "--progress", "none")  # which hides no note
    notes = [line for line in done.stderr.splitlines() if "[file-written" in line]
    equal(len(notes), 1 if name else 0, "notes")
    equal([f"note: {note}" for note in json.loads(done.stdout)["notes"]], notes, "notes in the result")
    if name:
        equal(f"the workload w (process {source.pid}) also has {case.files}/{name} open" in notes[0], True,
              notes[0])
    case.product.call("stop", "w-2")
    case.product.stop(source)
    done = case.product.start(*restore)
    equal((done.returncode, "[file-written" in done.stderr), (0, False), "alone: " + done.stderr)


def other_permissions(case):
    """What a process has open, it may use whatever becomes of the permissions."""
    source = case.start()
    snapshot = case.product.checkpoint("w")
    expect_gone(source)
    for name in ("log", "data", "library"):
        os.chmod(f"{case.files}/{name}", 0o600)
    case.product.restore(snapshot["id"]).expect(1)


def output_continued(case):
    """A log that the source and each copy continue: nothing in it may be overwritten."""
    log = pathlib.Path(case.files, "log")
    source = case.start()
    snapshot = case.product.checkpoint("w")
    expect_gone(source)
    first = case.product.restore(snapshot["id"])
    first.expect(1)
    restore = ["restore", snapshot["id"], "--detach", "--name", "w-2"]
    done = case.product.start(*restore)
    equal((done.returncode, "code: output-changed" in done.stderr, "--append-output" in done.stderr),
          (3, True, True), done.stderr)
    done = case.product.start(*restore, "--append-output")
    equal((done.returncode, "[file-written-twice]" in done.stderr), (0, True), "the first copy: " + done.stderr)
    case.product.stop(first)
    case.product.call("stop", "w-2")
    for option in ("--append-output", "--any-files"):
        copies = [case.product.restore(snapshot["id"], "--name", name, option) for name in ("w", "w-2")]
        before = log.read_text(encoding="ascii")
        for copy in copies:
            copy.expect(1)
        equal(log.read_text(encoding="ascii"), before + 2 * "checked\n", option)
        for copy in copies:
            case.product.stop(copy)


def output_beside_source(case):
    """The log is the same as at the checkpoint. Source and copy share it from then on."""
    log = pathlib.Path(case.files, "log")
    source = case.start()
    snapshot = case.product.checkpoint("w", "--leave-running")
    copy = case.product.restore(snapshot["id"], "--name", "w-2", "--append-output")
    source.expect(1)
    copy.expect(1)
    equal(log.read_text(encoding="ascii"), "start\nchecked\nchecked\n", "contents")


def data_changed(case, started_there):
    """Closed files of a database. Programs write anything to the directory that a user has started them in."""
    settings = pathlib.Path(case.files, "settings")
    settings.write_text("old", encoding="ascii")
    os.utime(settings, (1, 1))
    place = ["env", "-C", case.files, f"PWD={case.files}"] if started_there else []
    source = case.product.run("w", [], [*place, sys.executable, str(WORKLOAD), "file_data", case.files])
    source.wait_ready()
    snapshot = case.product.checkpoint("w")
    expect_gone(source)

    def note(*options):
        done = case.product.start("restore", snapshot["id"], "--detach", *options)
        equal(done.returncode, 0, done.stderr)
        case.product.call("stop", "w")
        return "".join(line for line in done.stderr.splitlines() if "[data-changed]" in line)

    equal(note(), "", "unchanged")
    for name in ("settings", "server.log", "new"):
        pathlib.Path(case.files, name).write_text("newer", encoding="ascii")
    equal(note(), "", "other files")
    download_again(case.files + "/base/table")
    equal(note(), "", "the same contents")
    pathlib.Path(case.files, "base/table").write_text("more", encoding="ascii")
    equal(f"{case.files}/base/table " in note(), not started_there, "changed")
    equal(note("--any-files"), "", "--any-files")


def resized(case, name, size, reason=None):
    """With --any-files, only a file with which the copy would crash is refused."""
    source = case.start()
    snapshot = case.product.checkpoint("w")
    expect_gone(source)
    os.truncate(f"{case.files}/{name}", size)
    restore = ["restore", snapshot["id"], "--detach"]
    equal("code: file-changed" in case.product.start(*restore).stderr, True, "refused without it")
    if reason:
        done = case.product.start(*restore, "--any-files")
        equal((done.returncode, "code: file-changed" in done.stderr, reason in done.stderr),
              (3, True, True), done.stderr)
    else:
        case.product.restore(snapshot["id"], "--any-files").expect(1)
    equal(os.stat(f"{case.files}/{name}").st_size, size, "size")


def replaced(case):
    """As by an upgrade, which gives a library of the same size."""
    source = case.start()
    snapshot = case.product.checkpoint("w")
    expect_gone(source)
    pathlib.Path(case.files, "new").write_bytes(b"1" * 4096)
    os.rename(case.files + "/new", case.files + "/library")
    done = case.product.start("restore", snapshot["id"], "--detach")
    equal(done.returncode == 3 and f" {case.files}/library " in done.stderr, True, "refused")


def withdrawn(case):
    """After a failed restore nothing is left of what was put back for it."""
    source = case.start()
    snapshot = case.product.checkpoint("w")
    expect_gone(source)
    shutil.rmtree(case.files + "/session")
    environment = dict(os.environ, STASIS_FAULT="restore-restored")
    done = subprocess.run([case.product.program, "--root", case.product.root, "restore", snapshot["id"],
                           "--detach"], env=environment, stdin=subprocess.DEVNULL,
                          capture_output=True, text=True, check=False)
    equal(done.returncode != 0, True, "failed")
    equal(tree(case.files), {}, "names")


def large(case):
    """The file is not the workload's own, or else the snapshot would have it."""
    pathlib.Path(case.files, "large").touch()
    source = case.start()
    equal(case.findings().get("temporary-file-large"), "warn", "level")
    snapshot = case.product.checkpoint("w")
    expect_gone(source)
    case.product.stop(case.product.restore(snapshot["id"]))
    os.unlink(case.files + "/large")
    done = case.product.start("restore", snapshot["id"], "--detach")
    equal(done.returncode != 0 and "file-missing" in done.stderr, True, "refused")
    equal(f" {case.files}/large " in done.stderr, True, "the file is named")


def locked(case):
    """A copy beside its source would wait for the lock without end."""
    source = case.start()
    snapshot = case.product.checkpoint("w", "--leave-running")
    restore = ["restore", snapshot["id"], "--detach", "--name", "w-2", "--timeout", "5"]
    done = case.product.start(*restore)
    equal((done.returncode, "code: file-locked" in done.stderr), (3, True), done.stderr)
    equal(f"Process {source.pid} (" in done.stderr and f" {case.files}/lock" in done.stderr, True,
          f"process and file are named: {done.stderr}")
    source.expect(1)
    case.product.stop(source)
    copy = case.product.restore(snapshot["id"], "--name", "w-2")
    copy.expect(1)
    done = case.product.start(*restore[:-4], "--name", "w", "--timeout", "5")
    equal("code: file-locked" in done.stderr, True, f"the copy has the lock: {done.stderr}")


def not_locked(case):
    """Locks that don't exclude each other."""
    source = case.start()
    snapshot = case.product.checkpoint("w", "--leave-running")
    with open(case.files + "/lock", "a", encoding="ascii") as file:
        fcntl.flock(file, fcntl.LOCK_SH)
        copy = case.product.restore(snapshot["id"], "--name", "w-2", "--timeout", "20")
    copy.expect(1)
    source.expect(1)


def stuck(case):
    """A restored process waits for a lock, and CRIU for the process. CRIU has to undo the restore itself."""
    case.start()
    snapshot = case.product.checkpoint("w", "--leave-running")
    done = case.product.start("restore", snapshot["id"], "--detach", "--name", "w-2", "--timeout", "2")
    equal("code: criu-timeout" in done.stderr, True, done.stderr)
    [log] = pathlib.Path(case.product.root, ".logs").glob("*/restore.log")
    equal("Restoring FAILED" in log.read_text(errors="replace"), True, "CRIU's log has its end")


def nothing_left(case):
    """CRIU needs directories for a moment that were deleted."""
    source = case.start()
    before = tree(case.files)
    snapshot = case.product.checkpoint("w")
    expect_gone(source)
    for _ in range(2):
        copy = case.product.restore(snapshot["id"], "--name", "w")
        copy.expect(1)
        equal(tree(case.files), before, "names")
        case.product.stop(copy)


ROWS = [
    ("socket_renamed", served_socket, ["a"]),
    ("socket_renamed", socket_owner),
    ("socket_linked", served_socket, ["a"]),
    ("socket_linked_elsewhere", served_socket, ["new/place/b"]),
    ("socket_many_names", served_socket, ["a", "b", "sub/c"]),
    ("socket_same_first_name", served_socket, ["a", "b"]),
    ("socket_directory_renamed", served_socket, ["new/a"]),
    ("socket_datagram", served_socket, ["a"], socket.SOCK_DGRAM),
    ("socket_relative", served_socket, ["new/a", "new/b"]),
    ("socket_long_name", served_socket, ["d" * 100 + "/a"]),
    ("socket_gone", served_socket, []),
    ("socket_replaced", served_socket, ["a"]),
    ("socket_relative_renamed", socket_refused),
    ("file_temporary", restore_again),
    ("file_temporary", never_replaced),
    ("file_kinds", other_permissions),
    ("file_kinds", written, "data", True),
    ("file_kinds", written, "library", True),
    ("file_kinds", written, "log", False),
    ("file_kinds", written, "state", False),
    ("file_kinds", written_twice, "data"),
    ("file_updated_log", written, "data.txt", True),
    ("file_mapped", written_by_mapping),
    ("file_program", program_not_executable),
    ("file_sizes", same_size_and_time, "small", False, "file-changed"),
    ("file_sizes", same_size_and_time, "small", True, "file-changed"),
    ("file_sizes", same_size_and_time, "small", True, None),
    ("file_sizes", same_size_and_time, "large", False, "file-changed"),
    ("file_sizes", same_size_and_time, "large", True, None),
    ("file_models", judged_by_contents),
    ("file_models", judged_by_contents, "--leave-running"),
    ("file_data_sets", judged_by_samples),
    ("file_data_sets", judged_by_samples, "--leave-running"),
    ("file_read_logs", logs_grow),
    ("file_kinds", fifo_instead),
    ("file_high_and_unnamed", hard_limit_of_descriptors),
    ("file_high_and_unnamed", images_locked),
    ("file_log", store_in_latin_1),
    ("file_sizes", name_in_latin_1),
    ("file_only_mapped", written_twice, "state"),
    ("file_log", written_twice),
    ("file_journal", written, "appendonly.aof", True),
    ("file_journal", written_twice, "appendonly.aof"),
    ("file_output", output_continued),
    ("file_output", output_beside_source),
    ("file_data", data_changed, False),
    ("file_data", data_changed, True),
    ("file_kinds", replaced),
    ("file_kinds", resized, "data", 5000),
    ("file_kinds", resized, "data", 0),
    ("file_kinds", resized, "library", 100),
    ("file_kinds", resized, "state", 10000),
    ("file_kinds", resized, "state", 1),
    ("file_kinds", resized, "state", 0, "lost part"),
    ("file_code", resized, "code", 10000, "run code from it"),
    ("file_session", restore_again),
    ("file_session", withdrawn),
    ("file_renamed_link", restore_again),
    ("file_large", large),
    ("file_locked", locked),
    ("file_locked_forked", locked),
    ("file_locked_posix", locked),
    ("file_locked_description", locked),
    ("file_locked_shared", not_locked),
    ("file_locked_deleted", not_locked),
    ("file_locked_renamed", stuck),
    ("file_deleted_directory", nothing_left),
    ("terminal_closed", nothing_left),
]

# In a temporary directory, each copy would have these files for itself (side-by-side.py).
WITH_SHARED_FILES = {socket_owner, written_twice, written_by_mapping, locked, not_locked, stuck,
                     judged_by_contents, judged_by_samples, logs_grow}


@needs_root
@table(ROWS)
@pytest.mark.long(but=[
    "socket_renamed: *", "socket_gone: *", "socket_replaced: *", "socket_relative*", "file_temporary: *",
    "file_kinds: other_permission*", "file_kinds: written0", "file_kinds: replaced", "file_kinds: resized0",
    "file_mapped: *", "file_program: *", "file_sizes: same_size*0", "file_models: *", "file_data_sets: *0",
    "file_read_logs: *", "file_log: written_twice", "file_output: *", "file_data: *0", "file_code: *",
    "file_session: *", "file_large: *", "file_locked: *", "file_deleted_directory: *", "terminal_closed: *"])
def test_files(kind, function, arguments):
    with Case(WORKLOAD, kind, "/var/lib" if function in WITH_SHARED_FILES else None) as case:
        function(case, *arguments)
