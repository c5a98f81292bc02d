# SPDX-License-Identifier: Apache-2.0
"""The store is full at various moments, and its snapshots are damaged."""
import os
import pathlib
import re
import shutil
import signal
import struct
import subprocess

from fault_tools import BulkSource, reseal, rewrite_manifest
from fault_track import Track

from harness import Failure, check
from harness.fault_points import stopped_at

EXIT_DAMAGED = 4
EXIT_REFUSED = 3


class DiskFullTrack(Track):
    """The store has room for a part of the snapshot only."""

    PARTS = (0.02, 0.3, 0.7, 0.9, 0.97, 0.99)

    def __init__(self, settings, title, make):
        super().__init__(settings)
        self.title = title
        self.make = make
        self.bytes = 0

    def make_source(self):
        setup = self.setup
        os.makedirs(setup.root)
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=1g,mode=700", "full", setup.root],
                       check=True)
        source = self.make(setup, "source").start()
        source.answer()
        return source

    def cases(self):
        for part in self.PARTS:
            for options in ([], ["--leave-running"]):
                name = " ".join([f"disk full: {self.title}", *options, f"{part:.0%} of the room"])
                yield name, lambda p=part, o=options: self.capture(p, o)

    def resize(self, size):
        subprocess.run(["mount", "-o", f"remount,size={size}", self.setup.root], check=True)

    def used(self):
        state = os.statvfs(self.setup.root)
        return (state.f_blocks - state.f_bfree) * state.f_frsize

    def capture(self, part, options):
        setup, source = self.setup, self.source
        before = self.used()
        if not self.bytes:
            setup.must("checkpoint", *source.selection, "--leave-running")
            self.bytes = self.used() - before
            self.forget_snapshots()
        source.note()
        # Others fill the disk after preflight, which would refuse the checkpoint.
        running = setup.start("checkpoint", *source.selection, *options, fault="capture-stage:stop")
        with stopped_at(running.process, "capture-stage"):
            self.resize(before + int(self.bytes * part))
        done = running.wait()
        self.resize("1g")
        check(done.status not in (0, -signal.SIGKILL) and done.code == "disk-full",
               f"expected code disk-full: {done}")
        added = self.expect_unhurt([])
        check(not added, f"expected no snapshot, seen {added}")
        setup.expect_clean()
        self.expect_capture_works()
        self.forget_snapshots()
        shutil.rmtree(os.path.join(setup.root, ".logs"))
        check(self.used() <= before + (1 << 16), f"expected {before} bytes in use after the "
               f"failure, seen {self.used()}")


class DamageTrack(Track):
    """A snapshot in which something is wrong is not restored. (flips.py flips bits all over.)"""

    def make_source(self):
        source = BulkSource(self.setup, "source").start()
        source.answer()
        self.setup.must("checkpoint", source.name)
        check(not source.alive(), "expected the source to end with its checkpoint")
        return source

    def cases(self):
        yield "damage: a flipped byte in every kind of file", self.flips
        for kind in ("criu/pages-N.img", "bulk/N"):
            for what in ("missing", "shorter", "longer", "foreign", "link"):
                yield f"damage: {kind} is {what}", lambda k=kind, w=what: self.spoilt(k, w)
        yield "damage: memory for a place where the process has none", self.misplaced
        yield "damage: memory for a process that was not saved", self.of_an_unknown_process
        yield "damage: unknown format", self.unknown_format
        yield "damage: unknown format, newer members", self.newer_members
        yield "damage: put right again, it restores", self.right_again

    @property
    def directory(self):
        return pathlib.Path(self.setup.root, "source/versions/1")

    def expect_refused(self, status, *codes):
        setup = self.setup
        done = setup.call("restore", self.source.id, "--detach")
        check(done.status == status and done.code in codes,
               f"expected status {status} with {codes}: {done}")
        setup.expect_quiet()
        setup.expect_no_name()
        setup.expect_clean()

    def kinds(self):
        """One file of each kind: names without their numbers."""
        found = {}
        for path in sorted(self.directory.rglob("*")):
            if path.is_file() and path.stat().st_size:
                name = str(path.relative_to(self.directory))
                found.setdefault(re.sub(r"\d+", "N", name), path)
        return found

    def flips(self):
        kinds = self.kinds()
        check({"manifest.json", "manifest.sum", "bulk/index", "bulk/N", "criu/pages-N.img",
                "criu/core-N.img", "criu/files.img", "criu/inventory.img"} <= set(kinds),
               f"seen only {sorted(kinds)}")
        for name, path in kinds.items():
            data = path.read_bytes()
            at = len(data) // 2
            path.write_bytes(data[:at] + bytes([data[at] ^ 1]) + data[at + 1:])
            try:
                self.expect_refused(EXIT_DAMAGED, "snapshot-damaged")
            except Failure as failure:
                raise Failure(f"{name}: {failure}") from None
            path.write_bytes(data)

    def spoilt(self, kind, how):
        path = self.kinds()[kind]
        data = path.read_bytes()
        added = path.with_name(pathlib.Path(kind).name.replace("N", "99"))
        if how == "missing":
            path.unlink()
        elif how == "shorter":
            path.write_bytes(data[:-1])
        elif how == "longer":
            path.write_bytes(data + b"x")
        elif how == "foreign":
            added.write_bytes(b"x")
        else:
            path.unlink()
            path.symlink_to("/etc/passwd")
        self.expect_refused(EXIT_DAMAGED, "snapshot-damaged")
        if path.is_symlink():
            path.unlink()
        path.write_bytes(data)
        added.unlink(missing_ok=True)

    def with_extent(self, number, offset, value):
        """With another number in an extent of the index (docs/internals/snapshot-format.md), and checksums
        that are right."""
        files = {path: path.read_bytes()
                 for path in (self.directory / "bulk/index", *self.directory.glob("manifest.*"))}
        index = bytearray(files[self.directory / "bulk/index"])
        struct.pack_into("<Q", index, len(index) * (number < 0) + 64 * number + offset, value)
        (self.directory / "bulk/index").write_bytes(index)
        reseal(self.directory)
        self.setup.must("verify", self.source.id)
        self.expect_refused(EXIT_DAMAGED, "snapshot-extents")
        for path, data in files.items():
            path.write_bytes(data)

    def misplaced(self):
        self.with_extent(1, 8, 0x10000)

    def of_an_unknown_process(self):
        self.with_extent(-1, 0, 99999)

    def with_manifest(self, change, status, code):
        files = {path: path.read_bytes() for path in self.directory.glob("manifest.*")}
        rewrite_manifest(self.directory, change)
        self.expect_refused(status, code)
        for path, data in files.items():
            path.write_bytes(data)

    def unknown_format(self):
        self.with_manifest(lambda manifest: manifest.update(format=3), EXIT_REFUSED,
                           "snapshot-version")

    def newer_members(self):
        def change(manifest):
            manifest.clear()
            manifest.update(format=7, everything={"is": "different"})

        self.with_manifest(change, EXIT_REFUSED, "snapshot-version")

    def right_again(self):
        self.source.restore()
        self.source.answer()
        self.source.stop()
