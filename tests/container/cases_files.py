# SPDX-License-Identifier: Apache-2.0
"""Files that a restore brings into a target whose first process is a plain user: he gets what he could
have made there himself. tests/unit/host/state/test-others-write.c is about who else writes there."""
import contextlib
import hashlib
import os
import pathlib
import struct
import tarfile

import bed
import craft
import fault_tools
import machine
from cases_shapes import usual
from lab import Restored, inside

from harness import equal, expect, wait_until

FEW = {"user": "1000:1000"}
OWN = {"uid": 1000, "gid": 1000}
FOLDER = {"type": tarfile.DIRTYPE, "mode": 0o755}
# What many images do: root makes a place for a service, which then runs as somebody else, who may not
# open the container's output again.
DROPPING = """
mkdir -m 750 /run/service && chown 1000:1000 /run/service && echo of root >/run/config
exec setpriv --reuid 1000 --regid 1000 --clear-groups --bounding-set -all --inh-caps -all sh -c '
exec </dev/null >/dev/null 2>&1; echo mine >/run/service/state; while :; do sleep 1000; done'"""


def fill_run(case, members):
    """A copy of the snapshot with these members in what was in /run."""
    def change(directory):
        mounts = []
        fault_tools.rewrite_manifest(directory, lambda manifest: mounts.extend(
            manifest["container"]["memory"]))
        archive = next(entry["archive"] for entry in mounts if entry["point"] == "/run")
        craft.write_archive(directory / archive, members)

    return craft.copy_snapshot(case.product.store, change)


def run_of(process):
    return pathlib.Path(f"/proc/{process.pid}/root/run")


def tmpfs_of_root(case):
    """Setuid programs trust what is in /run."""
    source = case.run(usual(case), "python", ["sh", "-c", inside("counter.sh")], **FEW)
    source.wait_text("ready")
    case.checkpoint_and_end(source)
    target = case.target(usual(case), "python", **FEW)
    own = fill_run(case, [("nscd", {**FOLDER, **OWN}, b"", {})])
    answer = case.product.refused("target-privileges", "restore", own, "--container-pid", target.pid)
    expect("/run: /nscd" in answer.errors, f"expected the name, seen {answer}")
    case.product.may_fail = True
    others = fill_run(case, [("sudo", FOLDER, b"", {}), ("sudo/ts", {"mode": 0o600}, b"token", {})])
    restored = case.restore(target, others)
    equal(os.listdir(run_of(restored)), [], "files of root in /run")
    seen = run_of(restored).stat()
    equal((seen.st_uid, seen.st_mode & 0o7777), (0, 0o755), "owner and mode of /run")


def run_dropping(case, word):
    container = case.run(usual(case), "python", ["sh", "-c", DROPPING], word)
    state = run_of(container) / "service/state"
    machine.wait_until(lambda: machine.read(state) == "mine\n", "the service")
    return container


def tmpfs_from_root(case):
    """Both containers begin with root, who leaves a directory to the user."""
    case.checkpoint_and_end(run_dropping(case, "source"))
    copy = case.restore(case.as_target(run_dropping(case, "target"), ["sh"]))
    equal((run_of(copy) / "service/state").read_text(), "mine\n", "the file of the user")
    equal((run_of(copy) / "config").read_text(), "of root\n", "the file of root")
    seen = (run_of(copy) / "service").stat()
    equal((seen.st_uid, seen.st_mode & 0o7777), (1000, 0o750), "the directory of the user")


def marker_of_user(case):
    """He writes it himself, and a link of his leads nowhere else."""
    source = case.run(usual(case), "python", ["sh", "-c", inside("counter.sh")], **FEW)
    source.wait_text("ready")
    case.checkpoint_and_end(source)
    target = case.target(usual(case), "python", **FEW)
    target.exec("ln", "-s", "/etc", "/tmp/way", user="1000:1000")
    case.product.refused("marker", "restore", "one", "--container-pid", target.pid,
                         "--marker", "/tmp/way/new")
    expect(not (target.root / "etc/new").exists(), "no marker in /etc")
    restored = case.restore(target, "one", "--marker", "/tmp/a/marker")
    marker = pathlib.Path(f"/proc/{restored.pid}/root/tmp/a/marker")
    equal((marker.read_text(), marker.stat().st_uid), ("restored", 1000), "text and owner")


def marker_of_root(case):
    """Files that the user may not touch stay, whether the restore comes as far as the marker or not."""
    volume = case.volume(accounts="of root")
    (volume / "accounts").chmod(0o644)
    volume.chmod(0o755)
    options = {**FEW, "mounts": [(volume, "/volume")]}
    source = case.run(usual(case), "python", ["sh", "-c", inside("counter.sh")], **options)
    source.wait_text("ready")
    case.checkpoint_and_end(source)
    target = case.target(usual(case), "python", **options)
    answer = case.product.refused("marker", "restore", "one", "--container-pid", target.pid,
                                  "--marker", "/volume/accounts")
    expect("can't replace" in answer.errors, f"expected the reason, seen {answer}")
    case.product.refused("marker", "restore", "one", "--container-pid", target.pid,
                         "--marker", "/volume/new")
    root = case.target(usual(case), "python", userns=True, mounts=options["mounts"])
    case.product.refused("marker", "restore", "one", "--container-pid", root.pid,
                         "--marker", "/volume/accounts")
    privileged = craft.copy_snapshot(case.product.store, lambda directory: craft.change_image(
        directory, "core-1.img", lambda messages: messages[0].inside(5, 10).set(1, 0)))
    target.exec("sh", "-c", "ln -s /volume /tmp/way; echo mine >/tmp/own", user="1000:1000")
    for name in ("/volume/accounts", "/tmp/way/accounts", "/tmp/own"):
        case.product.refused("target-privileges", "restore", privileged, "--container-pid",
                             target.pid, "--marker", name)
    equal({path.name: path.read_text() for path in volume.iterdir()},
                 {"accounts": "of root"}, "files of root")
    equal((target.root / "tmp/own").read_text(), "mine\n", "a file of the user's")


# O_PATH takes the right to find a file, and none to read it.
LOOKING = """
import os, time
held = os.open('/volume/secret', os.O_PATH)
{more}
print('ready', flush=True)
time.sleep(100000)"""


def files_that_others_may_read(case):
    """What a user can't read is not in the snapshots of his processes."""
    volume = case.volume(secret="of root")
    (volume / "secret").chmod(0o600)
    options = {**FEW, "mounts": [(volume, "/volume")]}
    for more, code in (("", None), ("os.unlink('/volume/secret')", "deleted-file-unreadable")):
        source = case.run(usual(case), "python", ["python3", "-c", LOOKING.format(more=more)], **options)
        source.wait_text("ready")
        if code:
            case.product.refused(code, "checkpoint", "--pid", source.pid, "--id", "two")
            expect(machine.alive(source.pid), "the source to go on")
        else:
            case.checkpoint_and_end(source)
    found = [path for path in case.product.store.rglob("*")
             if path.is_file() and b"of root" in path.read_bytes()]
    equal(found, [], "files of the store with what root has written")


# A file that is written in place, and one that is mapped.
WRITING = """
import mmap, time
file = open('/volume/data', 'r+b')
mapped = open('/volume/mapped', 'r+b')
memory = mmap.mmap(mapped.fileno(), 0)
print('ready', flush=True)
time.sleep(100000)"""


def files_of_another_size(case):
    """Another container has written to the volume since."""
    volume = case.volume(data="data", mapped="m" * 8192)
    options = {"mounts": [(volume, "/volume")]}
    source = case.run(usual(case), "python", ["python3", "-c", WRITING], **options)
    source.wait_text("ready")
    case.checkpoint_and_end(source)
    target = case.target(usual(case), "python", **options)
    (volume / "data").write_text("data and more")
    case.product.refused("file-changed", "restore", "one", "--container-pid", target.pid)
    (volume / "mapped").write_text("m")
    answer = case.product.refused("file-changed", "restore", "one", "--container-pid", target.pid,
                                  "--any-files")
    expect("/volume/mapped" in answer.errors, f"expected the name, seen {answer}")
    (volume / "mapped").write_text("m" * 8192)
    case.restore(target, "one", "--any-files")
    equal((volume / "data").read_text(), "data and more", "the file")


# A mapped model, a mapped adapter, and a token that is open.
READING = """
import mmap, time
token = open('/volume/token', 'rb')
files = [open('/volume/' + name, 'rb') for name in ('model', 'adapter')]
weights = [mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) for file in files]
print('ready', flush=True)
time.sleep(100000)"""


def weights_on_another_volume(case):
    """Each node has downloaded the model itself, and each pod has its own token."""
    def mounts(last, token):
        volume = case.volume(model="w" * (5 << 20) + last, adapter="a" + last, token=token)
        return [(volume, "/volume")]

    source = case.run(usual(case), "python", ["python3", "-c", READING], mounts=mounts("1", "one"))
    source.wait_text("ready")
    case.checkpoint_and_end(source)
    target = case.target(usual(case), "python", mounts=mounts("2", "one"))
    answer = case.product.refused("file-changed", "restore", "one", "--container-pid", target.pid)
    expect("/volume/model " in answer.errors and "/volume/adapter " in answer.errors,
           f"expected both names, seen {answer}")
    case.restore(case.target(usual(case), "python", mounts=mounts("1", "two")), "one")


# Maps a compiled kernel, and keeps the clock of libuuid open.
COMPILED = """
import mmap, os, time
with open('/volume/kernel.so', 'rb') as file:
    code = mmap.mmap(file.fileno(), 0, mmap.MAP_PRIVATE, mmap.PROT_READ | mmap.PROT_EXEC)
os.makedirs('/tmp/var/lib/libuuid')
clock = open('/tmp/var/lib/libuuid/clock.txt', 'w+', 1)
clock.write('clock: 0123 tv: 0000000000000001 00000002 adj: 00000000    \\n')
while True:
    clock.seek(0)
    print('build', chr(code[-1]), clock.read(11), flush=True)
    time.sleep(0.1)"""


def kernels_on_another_volume(case):
    """Each node has a compile cache of its own."""
    def options(volume):
        for path in volume, *volume.iterdir():
            os.chown(path, **OWN)
        return {"mounts": [(volume, "/volume")], **FEW}

    source = case.run(usual(case), "python", ["env", "TRITON_CACHE_DIR=/volume", "python3", "-c", COMPILED],
                      **options(case.volume(**{"kernel.so": "a" * 300000})))
    source.wait_text("build a clock: 0123")
    case.checkpoint_and_end(source)
    for files in {}, {"kernel.so": "b" * 200000}:
        volume = case.volume(**files)
        target = case.target(usual(case), "python", **options(volume))
        case.restore(target, "one")
        target.wait_text("build a clock: 0000")
        equal((volume / "kernel.so").read_text()[0], "b" if files else "a", "the build on the volume")


def log_on_a_volume(case):
    """As with `program > /volume/log`. What was written there since stays."""
    volume = case.volume()
    options = {"mounts": [(volume, "/volume")]}
    source = case.run(usual(case), "python", [
        "sh", "-c", "exec >/volume/log; i=0; while :; do i=$((i + 1)); echo $i; sleep 0.1; done"], **options)
    wait_until(lambda: machine.read(volume / "log").endswith("3\n"), "output")
    case.checkpoint_and_end(source)
    target = case.target(usual(case), "python", **options)
    before = (volume / "log").read_text() + "of another container\n"
    (volume / "log").write_text(before)
    (volume / "log").chmod(0o600)
    case.product.refused("output-changed", "restore", "one", "--container-pid", target.pid)
    case.restore(target, "one", "--append-output")
    wait_until(lambda: len((volume / "log").read_text()) > len(before) + 4, "more output")
    equal((volume / "log").read_text()[:len(before)], before, "the earlier lines")


# Watches two files by their names in the volume, and has one of them open. A changed file is reported
# by the number of its watch.
WATCHING = """
import ctypes, os
libc = ctypes.CDLL(None, use_errno=True)
events = libc.inotify_init1(0)
for name in (b'/certs/tls.crt', b'/certs/ca.crt'):
    assert libc.inotify_add_watch(events, name, 4) > 0, os.strerror(ctypes.get_errno())
held = open('/certs/tls.crt')
print('ready', flush=True)
while True:
    number = int.from_bytes(os.read(events, 4096)[:4], 'little')
    print('changed', number, os.pread(held.fileno(), 99, 0).decode(), flush=True)"""


def kubelet_volume(case, date, **files):
    """The layout of a Secret or ConfigMap: tls.crt -> ..data/tls.crt, ..data -> ..DATE"""
    volume = case.volume()
    (volume / f"..{date}").mkdir()
    (volume / "..data").symlink_to(f"..{date}")
    for name, text in files.items():
        name = name.replace("_", ".")
        (volume / f"..{date}" / name).write_text(text)
        (volume / name).symlink_to(f"..data/{name}")
    return volume


def watched_secret(case):
    """Each pod has its own name for the directory with the current files."""
    command = ["python3", "-c", WATCHING]
    first = kubelet_volume(case, "2026_12_24_13_37_00.123456789", tls_crt="one", ca_crt="ca")
    source = case.run(usual(case), "python", command, mounts=[(first, "/certs")])
    source.wait_text("ready")
    case.checkpoint_and_end(source)
    second = kubelet_volume(case, "2026_12_25_00_00_00.987654321", tls_crt="two")
    target = case.target(usual(case), "python", mounts=[(second, "/certs")])
    answer = case.product.must("restore", "one", "--container-pid", target.pid)
    case.restored.append(Restored(answer.json()["pid"], answer.json()["container_pid"], target))
    expect("/ca.crt" in answer.errors, f"expected a note on the missing file, seen {answer}")
    target.wait_text("changed 2")  # its watch has ended
    (second / "tls.crt").chmod(0o600)
    target.wait_text("changed 1 two")


# As Hugging Face's library does: its log stays open, and weights are mapped.
CACHING = """
import mmap, os, time
cache = '/root/.cache/huggingface'
os.makedirs(cache + '/logs')
for name in ('logs/old', 'weights', 'other'):
    open(f'{cache}/{name}', 'w').write(name)
mapped = mmap.mmap(os.open(cache + '/weights', os.O_RDONLY), 0, mmap.MAP_SHARED, mmap.PROT_READ)
log = open(cache + '/logs/new', 'w')
print('ready', flush=True)
while True:
    print(mapped[:].decode(), file=log, flush=True)
    time.sleep(0.1)"""


def files_of_an_excluded_directory(case):
    """A restore needs those that are open, and only those."""
    source = case.run(usual(case), "python", ["python3", "-c", CACHING])
    source.wait_text("ready")
    case.checkpoint_and_end(source, "one", "--exclude", "*/.cache/huggingface")
    target = case.target(usual(case), "python")
    case.restore(target)
    cache = target.root / "root/.cache/huggingface"
    equal(sorted(str(path.relative_to(cache)) for path in cache.rglob("*")),
          ["logs", "logs/new", "weights"], "files of the cache")
    size = (cache / "logs/new").stat().st_size
    wait_until(lambda: (cache / "logs/new").stat().st_size > size, "more lines in the log")


# A database of 5 MB, and a directory to work in.
CACHING_OUTSIDE = """
import os, time
database = open('/cache/database', 'w+b')
database.write(b'x' * {size})
database.flush()
os.makedirs('/cache/work')
os.chdir('/cache/work')
print('ready', flush=True)
time.sleep(100000)"""


def files_of_an_empty_directory(case):
    """Each pod has an emptyDir of its own, which is empty at first."""
    def options():
        return {"mounts": [(empty_directory(case), "/cache")]}

    check_empty_directories(case, options)


def files_of_an_empty_directory_in_memory(case):
    """With `medium: Memory`, it is a tmpfs."""
    with contextlib.ExitStack() as stack:
        def options():
            folder = empty_directory(case)
            machine.run("mount", "-t", "tmpfs", "tmpfs", folder)
            stack.callback(machine.run, "umount", "--lazy", folder)
            return {"mounts": [(folder, "/cache")]}

        check_empty_directories(case, options)


# Writes to files of all kinds, and watches two in its emptyDir, of which only the open one is in the snapshot.
WRITING_AND_WATCHING = """
import ctypes, os, struct
files = [open(path, 'w') for path in ('/own', '/dev/shm/own', '/cache/open', '/data/common')]
open('/cache/closed', 'w').close()
libc = ctypes.CDLL(None)
events = libc.inotify_init1(0)
for name in (b'/cache/open', b'/cache/closed'):
    assert libc.inotify_add_watch(events, name, 4) > 0
print('ready', flush=True)
while True:
    print('event %d %#x' % struct.unpack('iI8x', os.read(events, 16)), flush=True)"""


def private_files_that_are_written_and_watched(case):
    volume = case.volume()

    def options():
        return {"mounts": [(empty_directory(case), "/cache"), (volume, "/data")]}

    source = case.run(usual(case), "python", ["python3", "-c", WRITING_AND_WATCHING], **options())
    source.wait_text("ready")
    answer = case.product.must("checkpoint", "--pid", source.pid, "--id", "one", "--leave-running")
    [note] = (note for note in answer.json()["notes"] if "[file-written]" in note)
    equal((note.count("open for writing"), "/data/common" in note), (1, True), note)
    target = case.target(usual(case), "python", **options())
    restored = case.restore(target)
    target.wait_text("event 2 0x8000")
    pathlib.Path(f"/proc/{restored.pid}/root/cache/open").chmod(0o600)
    target.wait_text("event 1 0x4")


def empty_directory(case):
    folder = case.volume() / "kubernetes.io~empty-dir" / "cache"
    folder.mkdir(parents=True)
    return folder


def check_empty_directories(case, options):
    source = case.run(usual(case), "python", ["python3", "-c", CACHING_OUTSIDE.format(size=5 << 20)],
                      **options())
    source.wait_text("ready")
    case.checkpoint_and_end(source)
    restored = case.restore(case.target(usual(case), "python", **options()))
    root = pathlib.Path(f"/proc/{restored.pid}/root")
    equal((root / "cache/database").stat().st_size, 5 << 20, "size of the file")
    equal(os.readlink(f"/proc/{restored.pid}/cwd"), "/cache/work", "directory")
    large = case.run(usual(case), "python", ["python3", "-c", CACHING_OUTSIDE.format(size=65 << 20)],
                     **options())
    large.wait_text("ready")
    report = case.product.must("preflight", "--pid", large.pid)
    expect("temporary-file-large" in report.output, f"expected a warning, seen {report}")


# An access control list: the owner may read and write, user 1000 may read, others nothing.
READ_BY_USER = struct.pack("<I" + "HHI" * 5, 2, 1, 6, 0xffffffff, 2, 4, 1000, 4, 0, 0xffffffff,
                           0x10, 4, 0xffffffff, 0x20, 0, 0xffffffff)


def files_with_an_access_list(case):
    """Owner and mode say that the user may not read the file, but he may."""
    volume = case.volume(shared="of root")
    try:
        os.setxattr(volume / "shared", "system.posix_acl_access", READ_BY_USER)
    except OSError as error:
        raise bed.Unavailable(f"no access control lists here: {error}") from None
    options = {**FEW, "mounts": [(volume, "/volume")]}
    source = case.run(usual(case), "python", ["python3", "-c", """
import time
held = open('/volume/shared')
print('ready', flush=True)
time.sleep(100000)"""], **options)
    source.wait_text("ready")
    case.checkpoint_and_end(source)
    case.restore(case.target(usual(case), "python", **options))
    (volume / "shared").chmod(0o600)
    answer = case.product.refused("target-privileges", "restore", "one", "--container-pid",
                                  case.target(usual(case), "python", **options).pid)
    expect("/volume/shared" in answer.errors, f"expected the name, seen {answer}")


# As `flock FILE PROGRAM` does, also for a script that is its own lock file.
LOCKING = """
import fcntl, time
held = open('{name}')
fcntl.flock(held, fcntl.LOCK_EX | fcntl.LOCK_NB)
print('ready', flush=True)
time.sleep(100000)"""


def locked_files(case):
    """The restored process would wait for the lock for as long as the other one runs."""
    options = {"mounts": [(case.volume(lock=""), "/volume")]}
    for name in ("/volume/lock", "/etc/passwd"):
        command = ["python3", "-c", LOCKING.format(name=name)]
        source = case.run(usual(case), "python", command, **options)
        source.wait_text("ready")
        case.checkpoint(source, "one", "--leave-running")
        # The source has locked the file of the volume, and the target its own file of the image.
        shared = name.startswith("/volume")
        target = case.target(usual(case), "python", ["sleep", "1000000"] if shared else command, **options)
        owner = source if shared else target
        owner.wait_text("ready")
        answer = case.product.refused("file-locked", "restore", "one", "--container-pid", target.pid)
        expect(f"Process {owner.pid} (" in answer.errors and f" {name}" in answer.errors,
               f"expected process and file, seen {answer}")
        source.stop()
        if shared:
            case.restore(target)


# Large ones, one of them with a hole and mapped; who runs this writes to both places.
LARGE = """
import hashlib, mmap, os, time
for path in ('/tmp/large', '/dev/shm/large'):
    with open(path, 'wb') as file:
        file.write(os.urandom(20 << 20) + b'end')
        file.seek(50 << 20)
        file.write(os.urandom(5 << 20))
held = open('/dev/shm/large', 'r+b')
mapped = mmap.mmap(held.fileno(), 0)
print('ready', flush=True)
while mapped[0:3] != b'go!':
    time.sleep(0.05)
print('sum', hashlib.sha256(mapped).hexdigest(), flush=True)
time.sleep(100000)"""


def large_files(case, user):
    """They are in no archive, and come back as they were."""
    options = {"user": user} if user else {}
    source = case.run(usual(case), "python", ["python3", "-c", LARGE], **options)
    source.wait_text("ready")
    root = pathlib.Path(f"/proc/{source.pid}/root")
    names = ("tmp/large", "dev/shm/large")
    had = [(hashlib.sha256((root / name).read_bytes()).hexdigest(), (root / name).stat())
           for name in names]
    case.checkpoint_and_end(source)
    archives = [path for path in case.product.store.rglob("*.tar") if path.stat().st_size > 16 << 20]
    equal(archives, [], "archives with contents of large files")
    target = case.target(usual(case), "python", **options)
    root = pathlib.Path(f"/proc/{case.restore(target).pid}/root")
    for name, (digest, stat_before) in zip(names, had):
        seen = (root / name).stat()
        equal(hashlib.sha256((root / name).read_bytes()).hexdigest(), digest, name)
        for attribute in ("st_size", "st_mtime_ns", "st_uid", "st_mode"):
            equal(getattr(seen, attribute), getattr(stat_before, attribute),
                         f"{attribute} of {name}")
        # A file system may need a few more blocks once it has written them, for its own data.
        expect(abs(seen.st_blocks - stat_before.st_blocks) <= 64,
               f"{stat_before.st_blocks} blocks of {name}, seen {seen.st_blocks}")
    with open(root / "dev/shm/large", "r+b") as file:
        file.write(b"go!")
    whole = hashlib.sha256((root / "dev/shm/large").read_bytes()).hexdigest()
    target.wait_text(f"sum {whole}")


def cases():
    yield "files: large ones of root", large_files, ""
    yield "files: large ones of a user", large_files, "1000:1000"
    yield "files: a tmpfs that only root may change", tmpfs_of_root
    yield "files: a tmpfs that root has made ready", tmpfs_from_root
    yield "files: a marker where the user may write", marker_of_user
    yield "files: a marker where the user may not write", marker_of_root
    yield "files: what only others may read", files_that_others_may_read
    yield "files: of a volume, of another size", files_of_another_size
    yield "files: weights on another volume", weights_on_another_volume
    yield "files: kernels on another volume", kernels_on_another_volume
    yield "files: log on a volume", log_on_a_volume
    yield "files: of an excluded directory", files_of_an_excluded_directory
    yield "files: of an emptyDir", files_of_an_empty_directory
    yield "files: of an emptyDir in memory", files_of_an_empty_directory_in_memory
    yield "files: private ones that are written and watched", private_files_that_are_written_and_watched
    yield "files: with an access control list", files_with_an_access_list
    yield "files: that others have locked", locked_files
    yield "files: of a Secret that are watched", watched_secret
