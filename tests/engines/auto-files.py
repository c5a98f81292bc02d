# SPDX-License-Identifier: Apache-2.0
"""`snapshotctl run --auto` with the files of an ordinary installation, on one machine and on several."""
import contextlib
import json
import os
import pathlib
import re
import shutil
import sys
import tempfile
import uuid

import pytest
from auto_start import PORT, Start, expect_restored, expect_saved, expect_unsaved
from python_server import SERVER, server, write

from harness import check, contains, equal, read, run

pytestmark = pytest.mark.usefixtures("own_network")


@contextlib.contextmanager
def mounted(*arguments):
    run("mount", *arguments)
    try:
        yield
    finally:
        run("umount", "--lazy", arguments[-1])


@pytest.fixture(name="home")
def home_folder():
    """Outside the temporary directories."""
    with tempfile.TemporaryDirectory(prefix="stasis-home.", dir="/var/cache") as folder:
        yield pathlib.Path(folder).resolve()


@pytest.fixture(name="shm")
def shared_memory_of_machine():
    with mounted("-t", "tmpfs", "shm", "/dev/shm"):
        yield pathlib.Path("/dev/shm")


def test_a_copy_shares_the_clock_of_libuuid_with_its_machine(machine, home):
    library = re.search(r"libuuid.so.1 .*=> (.*)", run("ldconfig", "-p").stdout)[1]
    clock = home / "libuuid/clock.txt"
    clock.parent.mkdir()
    command = server(machine, f"made = ctypes.create_string_buffer(16); make = ctypes.CDLL('{library}')"
                     ".uuid_generate_time; make(made)", "(make(made), made.raw.hex())[1]")
    # libuuid would prefer a daemon of this machine.
    mounts = f'mount --bind {home} /var/lib; [ ! -d /run/uuidd ] || mount -t tmpfs none /run/uuidd; exec "$@"'
    more = {"before": ["unshare", "--mount", "sh", "-ec", mounts, "sh"]}

    def restored_sequence():
        start = Start(machine, *command, **more)
        sequence = uuid.UUID(start.text()).clock_seq
        contains(start.line(), "restored auto-")
        check("Notes" not in start.line(), f"expected no note, seen: {start.line()}")
        equal(start.stop(), 0)
        contains(read(clock), f"clock: {sequence:04x} ")
        return sequence

    first = uuid.UUID(expect_saved(machine, *command, **more)).clock_seq
    equal(restored_sequence(), first)
    clock.write_text("clock: 0123 tv: 0000000000000001 00000000 adj: 00000000\n")
    equal(restored_sequence(), 0x123, "the sequence that another program has written")

    def on_new_machine():
        shutil.rmtree(clock.parent)
        return restored_sequence()

    # One of 16383 random sequences is that of the source.
    check(any(on_new_machine() != first for _ in range(3)), "expected another sequence than that of the source")


KERNELS = {"flashinfer": ".cache/flashinfer/0.6/90a/cached_ops/sampling/sampling.so",
           "triton": ".triton/cache/KEY/cuda_utils.so", "inductor": "torchinductor_root/ab/key.so",
           "sglang": ".cache/sglang/jit/key/kernel.so", "variable": "named/KEY/cuda_utils.so",
           "tilelang": ".tilelang/cache/key/executable.so"}


@pytest.mark.parametrize("cache", KERNELS)
@pytest.mark.long(but=["flashinfer"])
def test_kernels_of_an_earlier_start_come_along(machine, home, cache):
    root = machine.folder if cache == "inductor" else home
    kernel, installed = root / KERNELS[cache], home / ".cache/sglang/site-packages/library.so"
    write(kernel, "a" * (2 << 20))
    write(installed, "1" * 100000)
    command = (*server(machine, f"code = [map_file(name, 5) for name in ('{kernel}', '{installed}')]",
                       "''.join(chr(one[-1]) for one in code)"), "--env", f"TRITON_CACHE_DIR={home}/named")
    equal(expect_saved(machine, *command), "a1")

    shutil.rmtree(kernel.parent.parent)
    equal(expect_restored(machine, *command), "a1", "without the kernel")
    for build in "b" * (2 << 20), "c" * 5000:
        write(kernel, build)
        equal(expect_restored(machine, *command), "a1", "beside another build")
        check(read(kernel) == build, "expected the machine's build to stay")
    alias, = set(kernel.parent.iterdir()) - {kernel}

    write(installed, "2" * 100000)
    contains(machine.call("restore", machine.must("list")["snapshots"][0]["id"]).stdout, "file-changed", str(installed))
    write(installed, "1" * 100000)
    write(alias, "d" * (2 << 20))
    # The words after the name depend on whether the alias has got the inode of the removed kernel.
    equal(expect_saved(machine, *command, why=f"{alias} "), "c1")


@pytest.mark.long
def test_another_build_in_a_read_only_cache_is_a_change(machine, home):
    kernel = home / KERNELS["triton"]
    write(kernel, "a" * 100000)
    command = server(machine, f"code = map_file('{kernel}', 5)", "chr(code[0])")
    expect_saved(machine, *command)
    write(kernel, "b" * 100000)
    with mounted("--bind", "-o", "ro", home, home):
        equal(expect_saved(machine, *command, why="[file-changed]"), "b")


@pytest.mark.parametrize("mode", ["a", "w"], ids=["appended", "written"])
@pytest.mark.long
def test_a_large_log_starts_empty_on_another_machine(machine, home, mode):
    log = home / "xet/logs/xet_20260101T000000000+0000_7.log"
    log.parent.mkdir(parents=True)
    command = server(machine, f"log = open('{log}', '{mode}', 1); print('x' * (2 << 20), file=log)",
                     "print('asked', file=log)")
    expect_saved(machine, *command)
    expect_restored(machine, *command)
    equal(read(log).split(), ["x" * (2 << 20), "asked", "asked"])
    shutil.rmtree(home / "xet")
    if mode == "w":
        contains(machine.call("restore", machine.must("list")["snapshots"][0]["id"]).stdout, "file-missing")
    expect_restored(machine, *command)
    equal(read(log), "asked\n")


@pytest.mark.parametrize("name, start", [
    ("model/weights", "weights = read('/dev/shm/model/' + 'weights')"),
    ("model.gguf", "weights = map_file('/dev/shm/model.' + 'gguf')"),
    ("weights", "weights = read('/dev/shm/weights')"),
    ("model/weights", "weights = read('weights')"),
    ("model/weights", "weights = read('/dev/shm/current/weights')"),
], ids=["folder", "mapped", "named", "working directory", "link"])
@pytest.mark.long(but=["folder"])
def test_a_model_in_the_shared_memory_of_the_machine(machine, shm, name, start):
    write(shm / name, "old")
    if "current" in start:
        (shm / "current").symlink_to("model")
    command = server(machine, start, "str(weights[:3])")
    more = {"cwd": shm / "model"} if "/dev/shm" not in start else {}
    contains(expect_saved(machine, *command, **more), "old")
    contains(expect_restored(machine, *command, **more), "old")
    write(shm / name, "new")
    contains(expect_saved(machine, *command, why="[file-changed]", **more), "new")
    contains(expect_restored(machine, *command, **more), "new")


@pytest.mark.parametrize("name, script", [
    ("model/weights", "rm -rf /dev/shm/model; cp -r model /dev/shm/model"),
    ("model/weights", "cp -r model /dev/shm/"),
    ("model.gguf", "rm /dev/shm/model.gguf; cp model/weights /dev/shm/model.gguf"),
    ("model.gguf", "cp model/weights /dev/shm/part; mv /dev/shm/part /dev/shm/model.gguf"),
], ids=["rm -r", "cp -r", "rm", "mv"])
@pytest.mark.long(but=["mv"])
def test_a_script_replaces_its_model_in_the_shared_memory(machine, shm, home, name, script):
    write(shm / name, "of an earlier start")
    write(home / "model/weights", "old")
    write(home / "start", f'set -e; {script}; exec "$@"')
    command, *options = server(machine, f"weights = read('/dev/shm/' + '{name}')", "weights")
    start = ["sh", "start", *command], *options
    equal(expect_saved(machine, *start, cwd=home), "old")
    equal(expect_restored(machine, *start, cwd=home), "old")
    write(home / "model/weights", "new")
    equal(expect_saved(machine, *start, why="[file-changed]", cwd=home), "new")
    equal(expect_restored(machine, *start, cwd=home), "new")
    equal(read(shm / name), "new")


@pytest.mark.long(but=["private"])
@pytest.mark.parametrize("has_model", [True, False], ids=["beside a model", "private"])
def test_shared_memory_of_the_program_is_as_it_was_saved(machine, shm, has_model):
    write(shm / "psm_other", "of the machine")
    (shm / "multipath").mkdir()
    if has_model:
        (shm / "model").mkdir()
    command = server(machine, "import multiprocessing; lock = multiprocessing.Lock()\n"
                     "own = open('/dev/shm/psm_' + 'own', 'x+b'); own.truncate(100 << 20)\n"
                     "memory = mmap.mmap(own.fileno(), 0); memory.write(b'saved')",
                     "[memory[:6].decode(), memory.write(b'!'), lock.acquire(False), "
                     "os.path.exists('/dev/shm/psm_' + 'other')]")
    expected = ["saved\0", 1, True, has_model]
    equal(expect_saved(machine, *command), expected)
    equal(expect_restored(machine, *command), expected)
    equal(read(shm / "psm_other"), "of the machine")
    run("find", shm, "-mindepth", "1", "!", "-name", "model", "!", "-name", "psm_other", "-delete")
    equal(expect_restored(machine, *command), expected)


@pytest.mark.long
def test_a_copy_leaves_the_shared_memory_of_another_workload_alone(machine, shm):
    # Programs put their process ids into such names, and those are the same in all workloads.
    write(shm / "model/weights", "old")
    command = server(machine, "pathlib.Path('/dev/shm/omp_' + '2').write_text('saved')",
                     "[read('/dev/shm/omp_' + '2'), read('/dev/shm/model/weights')]")
    expect_saved(machine, *command)
    (shm / "omp_2").unlink()
    profile = machine.folder / "other-profile"
    profile.write_text(json.dumps({"port": int(PORT) + 1, "ready": [{"http": {"path": "/health"}}]}))
    other = Start(machine, [sys.executable, "-IS", "-c", SERVER, int(PORT) + 1,
                            "pathlib.Path('/dev/shm/omp_' + '2').write_text('other')", "0"], "--profile", profile)
    contains(other.line(), ", and saved ")
    equal(expect_restored(machine, *command), ["saved", "old"])
    equal(read(shm / "omp_2"), "other")


@pytest.mark.long
def test_the_line_names_a_model_that_has_appeared_in_the_shared_memory(machine, shm):
    command = server(machine, "", "os.listdir('/dev/shm')")
    equal(expect_saved(machine, *command), [])
    (shm / "model").mkdir()
    equal(expect_saved(machine, *command, why="differs in whether /dev/shm has a folder or a model"), ["model"])
    (shm / "model").rmdir()
    equal(expect_restored(machine, *command), [])


@pytest.mark.long
def test_headers_of_the_system_count_like_any_file(machine):
    header = machine.folder / "include/linux/errno.h"
    write(header, "first")
    command = server(machine, "read('/usr/' + 'include/linux/errno.h')", "''")
    with mounted("--bind", machine.folder / "include", "/usr/include"):
        expect_saved(machine, *command)
        expect_restored(machine, *command)
        write(header, "second")
        expect_saved(machine, *command, why="errno.h has changed")


def writer_of_temporary_file(machine, folder):
    return (*server(machine, f"pathlib.Path('{folder}/own').write_text('own')", f"read('{folder}/own')"),
            "--env", f"TMPDIR={folder}")


def test_nothing_is_saved_if_temporary_files_are_unknown(machine, home):
    with mounted("-t", "ramfs", "none", home):
        contains(expect_unsaved(machine, *writer_of_temporary_file(machine, home), why="[own-files-unknown]"),
                 "Not saved: ", f"{home} can't be watched")
    equal(machine.must("list")["snapshots"], [])


@pytest.mark.long
def test_temporary_files_on_a_subvolume_of_btrfs(machine, home):
    if not shutil.which("mkfs.btrfs") or not os.path.exists("/dev/loop-control"):
        pytest.skip("needs btrfs-progs and loop devices")
    image = machine.folder / "image"
    run("truncate", "--size=16M", image)
    run("mkfs.btrfs", "--mixed", image)
    with mounted("-o", "loop", image, home):
        run("btrfs", "subvolume", "create", home / "root")
    with mounted("-o", "loop,subvol=root", image, home):
        command = writer_of_temporary_file(machine, home)
        expect_saved(machine, *command)
        (home / "own").unlink()
        equal(expect_restored(machine, *command), "own")
