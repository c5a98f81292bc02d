# SPDX-License-Identifier: Apache-2.0
"""What a snapshot has of the files that its workload has created: temporary files, and mapped ones."""
import contextlib
import json
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import tarfile
import tempfile
import time

import pytest
from scripts import Case

from harness import contains, equal
from harness.plugin import needs_root
from harness.processes import tree
from harness.snapshotctl import Workload
from harness.waiting import wait_until

WORKLOAD = pathlib.Path(__file__).resolve().parent / "created-workload.py"


class Creator(Case):
    """A workload that runs the code that it is given, in the folder `files`."""

    def __init__(self):
        super().__init__(WORKLOAD, None)
        self.running = None
        self.answers = 0
        self.order = pathlib.Path(self.directory, "order")

    def start(self, *options):
        self.running = self.product.run("w", options, [sys.executable, str(WORKLOAD), str(self.order), self.files])
        self.running.wait_ready()

    def do(self, *lines):
        self.order.write_text("\n".join(lines), encoding="ascii")
        self.answers += 1
        self.running.expect(self.answers)

    def save(self, *options):
        """Returns the manifest, the folder of the snapshot, and the warnings."""
        done = self.product.start("checkpoint", "w", *options)
        equal(done.returncode, 0, done.stderr)
        path = pathlib.Path(json.loads(done.stdout)["path"])
        return json.loads((path / "manifest.json").read_bytes()), path, done.stderr

    def own(self, manifest):
        return [os.path.relpath(path, self.files) for path in manifest.get("own_files", [])]

    @contextlib.contextmanager
    def supervisor_stopped(self):
        """Meanwhile the kernel queues its events, and merges them."""
        record = pathlib.Path(self.product.root, ".workloads/w/record.json")
        supervisor = json.loads(record.read_bytes())["keeper"]
        equal(self.running.pid in tree(supervisor), True, "it is the supervisor")
        os.kill(supervisor, signal.SIGSTOP)
        try:
            yield
        finally:
            os.kill(supervisor, signal.SIGCONT)


@pytest.fixture
def case():
    with Creator() as creator:
        yield creator


@pytest.fixture
def cache():
    """A folder outside the temporary directories."""
    with tempfile.TemporaryDirectory(prefix="stasis-created.", dir="/var/cache") as folder:
        yield pathlib.Path(folder).resolve()


@contextlib.contextmanager
def mounted(kind, folder):
    subprocess.run(["mount", "-t", kind, "stasis-test", folder], check=True)
    try:
        yield
    finally:
        subprocess.run(["umount", "--lazy", folder], check=True)


def wait_for_next_tick():
    """The start of a process is known only to the tick, so a file of the same tick counts as newer."""
    later = time.monotonic() + 2 / os.sysconf("SC_CLK_TCK")
    wait_until(lambda: time.monotonic() > later, "the next clock tick")


@pytest.mark.long(but=["at once"])
@needs_root
@pytest.mark.parametrize("late", [False, True], ids=["at once", "late"])
def test_own_files_are_saved_and_no_others(case, late):
    files = pathlib.Path(case.files)
    (files / "old/deep").mkdir(parents=True)
    (files / "old/file").write_text("foreign", encoding="ascii")
    case.start()
    with case.supervisor_stopped() if late else contextlib.nullcontext():
        (files / "job").write_text("foreign", encoding="ascii")
        (files / "beside").mkdir()
        case.do("os.makedirs('draft/below'); write('draft/below/file'); os.rename('draft', 'tree')",
                "os.chown('tree/below/file', 7, 8); os.chmod('tree/below/file', 0o640)",
                "os.utime('tree/below/file', (5, 5)); os.link('tree/below/file', 'tree/twin')",
                "write('old/deep/new'); write('old/file'); os.symlink('old', 'link'); os.mkfifo('fifo')",
                "socket.socket(socket.AF_UNIX).bind('socket')",
                "write('gone'); os.unlink('gone'); write('again'); os.unlink('again'); write('again')",
                "write('part'); os.rename('part', 'first'); write('part'); os.rename('part', 'second')",
                "os.rename('job', 'job.taken'); os.rename('job.taken', 'job.done')",
                "write('replaced'); write('reused'); os.unlink('reused')")
        (files / "replaced").unlink()
        for name in ("replaced", "reused"):
            (files / name).write_text("foreign", encoding="ascii")
    manifest, path, warnings = case.save()
    equal(case.own(manifest), ["again", "fifo", "first", "link", "old/deep/new", "second", "socket", "tree"])
    equal("own-files" in warnings, False, warnings)
    with tarfile.open(path / "temporary.tar") as archive:
        below = {os.path.relpath("/" + entry.name, files): entry for entry in archive
                 if f"/{entry.name}".startswith(f"{files}/")}
        equal(sorted(set(below) - set(case.own(manifest))),
              ["old", "old/deep", "tree/below", "tree/below/file", "tree/twin"])
        file = below["tree/below/file"]
        equal((file.uid, file.gid, file.mode, file.mtime, archive.extractfile(file).read()), (7, 8, 0o640, 5, b"own"))
        equal((below["tree/twin"].linkname, below["link"].linkname, below["fifo"].isfifo()), (file.name, "old", True))


@pytest.mark.long(but=["by a child"])
@needs_root
@pytest.mark.parametrize("last", ["os.system('mv part second')",
                                  "os.rename('job', 'taken'); os.rename('part', 'second')"],
                         ids=["by a child", "after a foreign file"])
def test_a_name_is_used_twice_and_renamed(case, last):
    """The kernel merges the events of one process for one name, but not those of its child."""
    case.start()
    pathlib.Path(case.files, "job").write_text("foreign", encoding="ascii")
    with case.supervisor_stopped():
        case.do("write('part'); os.rename('part', 'first'); write('part')", last)
    equal(case.own(case.save()[0]), ["first", "second"])


@needs_root
def test_a_copy_saves_what_it_got_and_what_it_created(case, cache):
    case.start("--env", f"TMPDIR={cache}")
    case.do("os.mkdir('first'); write('first/file'); write('single')", f"write('{cache}/first')")
    case.save()
    case.running = case.product.restore("w")
    case.do("write('second'); write('first/more')", f"write('{cache}/second')")
    manifest, path, _ = case.save()
    equal(manifest["own_files"], sorted([f"{case.files}/first", f"{case.files}/second", f"{case.files}/single",
                                         f"{cache}/first", f"{cache}/second"]))
    with tarfile.open(path / "temporary.tar") as archive:
        for name in ("first/file", "first/more", "single"):
            equal(archive.extractfile(f"{case.files[1:]}/{name}").read(), b"own", name)


@needs_root
def test_what_is_left_out_is_named_once(case):
    case.start()
    case.do("os.mkdir('spill'); allocate('spill/large', 257 << 20); write('small'); write(b'caf\\xe9'.decode("
            "errors='surrogateescape')); os.mkdir('stores')")
    equal(case.findings().get("own-files-left-out"), "warn", "preflight")
    case.product.store = ["--store", f"{case.files}/stores/one"]
    manifest, _, warnings = case.save()
    equal(case.own(manifest), ["small"])
    for text in ("spill is left out: the limit", "stores is left out: it has", "is left out: its name"):
        equal(warnings.count(text), 1, warnings)


@needs_root
def test_lost_events_are_reported(case):
    limit = pathlib.Path("/proc/sys/fs/fanotify/max_queued_events")
    events = int(limit.read_text(encoding="ascii")) if limit.exists() else 16384
    if events > 1 << 16:
        pytest.skip("the queue of events is too long to fill")
    flood = pathlib.Path(case.files, "flood")
    flood.mkdir()
    with mounted("tmpfs", flood):
        case.start("--env", f"TMPDIR={flood}")
        equal(case.findings().get("own-files-unknown"), None, "before")
        with case.supervisor_stopped():
            for number in range(events + 1):
                os.mkfifo(flood / str(number))
        equal(case.findings().get("own-files-unknown"), "warn", "afterwards")


@needs_root
def test_a_directory_that_cannot_be_watched_is_named_if_it_has_new_files(case, cache):
    with mounted("ramfs", cache):
        case.start("--env", f"TMPDIR={cache}")
        equal(case.findings().get("own-files-unknown"), None, "while it is empty")
        case.do(f"write('{cache}/file')")
        contains(case.save()[2], f"{cache} can't be watched")


@needs_root
def test_new_mapped_files_come_along(case, cache):
    (cache / "installed").write_bytes(b"i" * 300000)
    wait_for_next_tick()
    case.start()
    kernel = cache / "kernels/hash/kernel.so"
    case.do(f"os.makedirs('{kernel.parent}'); write('{kernel}', 'k' * 300000); map_file('{kernel}')",
            f"allocate('{cache}/model', 129 << 20); map_file('{cache}/model'); map_file('{cache}/installed')",
            f"allocate('{cache}/table', 2 << 20); map_file('{cache}/table', mmap.MAP_SHARED, mmap.PROT_WRITE)")
    for removed in (False, True):
        manifest, path, warnings = case.save()
        equal(manifest["created_files"], [str(kernel), f"{cache}/model"])
        contains(warnings, f"{cache}/model, of 129")
        with tarfile.open(path / "files.tar") as archive:
            equal([entry.name for entry in archive if entry.size > 100000], [str(kernel)[1:]])
        if removed:
            shutil.rmtree(cache / "kernels")
        case.running = case.product.restore("w")
    case.do("assert kept[0][:] == b'k' * 300000")
    equal(kernel.stat().st_size, 300000)


@needs_root
def test_a_tree_that_another_program_has_started_keeps_its_kernel(case, cache):
    log = pathlib.Path(case.directory, "log")
    with log.open("ab") as output:
        process = subprocess.Popen([sys.executable, WORKLOAD, case.order, case.files], stdin=subprocess.DEVNULL,
                                   stdout=output, stderr=output, start_new_session=True)
    try:
        case.running = Workload("w", process.pid, log)
        case.running.wait_ready()
        case.do(f"write('{cache}/kernel.so', 'k' * 300000); map_file('{cache}/kernel.so')")
        snapshot = case.product.checkpoint("--pid", str(process.pid))
    finally:
        process.kill()
        process.wait()
    (cache / "kernel.so").unlink()
    case.running = case.product.restore(snapshot["id"], "--name", "w", "--pids", "new", log=log)
    case.do("assert kept[0][:] == b'k' * 300000")
