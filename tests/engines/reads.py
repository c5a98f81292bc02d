# SPDX-License-Identifier: Apache-2.0
"""A snapshot is valid for the files that its program has read (docs/reference/read-files.md)."""
import ctypes
import json
import os
import pathlib
import py_compile
import random
import signal
import sys

import pytest

from harness import check, contains, equal, run, safetensors, wait_until

pytestmark = pytest.mark.usefixtures("own_network")

MIB = 1 << 20

# Runs its first argument, and again after each SIGUSR1.
PROGRAM = """
import os, pathlib, signal, sys
def read(*names):
    return [pathlib.Path(name).read_bytes() for name in names]
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
while True:
    exec(pathlib.Path(sys.argv[1]).read_text())
    print("done", flush=True)
    signal.sigwait([signal.SIGUSR1])
"""


class Reader:
    """A Python program in the folder `work`, which is saved as an engine is."""

    def __init__(self, machine, files=None):
        self.machine, self.work = machine, machine.folder / "work"
        self.workload = {}
        self.work.mkdir(exist_ok=True)
        for name, text in (files or {}).items():
            self.write(name, text)

    def write(self, name, text):
        (self.work / name).parent.mkdir(parents=True, exist_ok=True)
        (self.work / name).write_text(text)

    def shell(self, command):
        run("sh", "-ec", f"cd {self.work}; {command}")

    def rounds(self):
        return pathlib.Path(self.workload["log"]).read_text().count("done\n")

    def start(self, code, *arguments, variables=()):
        profile = {"ready": [{"file": {"path": "/proc/version"}}]}
        if "--model" in arguments:
            profile["model"] = {"flags": ["--model"]}
        (self.machine.folder / "profile").write_text(json.dumps(profile))
        (self.machine.folder / "code").write_text(code)
        self.workload = self.machine.must("run", "--detach", "--name", "reader", "--", "env", "--chdir",
                                          self.work, f"PWD={self.work}", *variables, sys.executable, "-c", PROGRAM,
                                          self.machine.folder / "code", *arguments)
        wait_until(self.rounds, f"the end of the code, in {self.workload['log']}")

    def read_again(self):
        before = self.rounds()
        os.kill(self.workload["pid"], signal.SIGUSR1)
        wait_until(lambda: self.rounds() > before, "another round")

    def save(self, *options, engine=True):
        """Returns the notes."""
        hooks = ("--profile", self.machine.folder / "profile") if engine else ()
        saved = self.machine.must("checkpoint", "reader", *hooks, *options)
        if "--leave-running" not in options:
            wait_until(lambda: not os.path.exists(f"/proc/{self.workload['pid']}"), "the end of the source")
        return " ".join(saved["notes"])

    def restore(self, *options):
        """Returns the notes about files."""
        copy = self.machine.must("restore", "reader", "--detach", "--name", "copy", *options)
        self.machine.must("stop", copy["name"], "--timeout", "0")
        return " ".join(note for note in copy["notes"] if "[later-changes]" not in note)

    def expect_refused(self, name):
        done = self.machine.call("restore", "reader", "--detach", "--name", "copy")
        contains(done.stdout, '"file-changed"')
        contains(done.stdout, f"{self.work / name} has changed since the workload read it")


def find_recorders(machine):
    """A recorder is a fork of snapshotctl, and has its arguments."""
    def is_ours(process):
        try:
            return ((process / "comm").read_text() == "stasis-recorder\n" and
                    bytes(machine.folder) in (process / "cmdline").read_bytes())
        except OSError:
            return False
    return [int(process.name) for process in pathlib.Path("/proc").glob("[0-9]*") if is_ours(process)]


def await_recorder(machine, *timeouts):
    """It has caught up when it waits in poll(2): for 5000 ms with modules to hash, or else for ever."""
    recorder, = find_recorders(machine)

    def timeout():
        call = pathlib.Path(f"/proc/{recorder}/syscall").read_text().split()
        return ctypes.c_int(int(call[3], 16)).value if call[0] == "7" else None
    wait_until(lambda: timeout() in timeouts, "the recorder")


def test_a_changed_file_is_refused_by_name(machine):
    reader = Reader(machine, {"keys": "team former", "by a tool": "first", "unread": "first", "pkg/module.py": "A = 1"})
    py_compile.compile(str(reader.work / "pkg/module.py"))  # so Python never opens the source
    reader.start("read('keys'); os.system('cat by?a?tool >/dev/null'); import pkg.module")
    equal(reader.save(), "", "the notes")

    reader.shell("echo second > unread; touch keys; chgrp 5 keys; cp -r pkg new; rm -r pkg; mv new pkg")
    equal(reader.restore(), "", "the notes for the same contents with other times")
    for name, text in ("keys", "team latter"), ("by a tool", "other"), ("pkg/module.py", "A = 2"):
        former, times = (reader.work / name).read_text(), (reader.work / name).stat()
        reader.write(name, text)
        os.utime(reader.work / name, ns=(times.st_atime_ns, times.st_mtime_ns))
        reader.expect_refused(name)
        reader.write(name, former)

    reader.write("keys", "team")
    contains(reader.restore("--any-files"), "keys has changed since the workload read it [file-differs]")
    reader.shell("rm -r keys pkg")
    equal(reader.restore(), "", "the notes of a target without the files")
    wait_until(lambda: not find_recorders(machine), "the recorders to end with their workloads")


def test_without_an_engine_a_change_is_a_note(machine):
    settings = machine.folder / "settings"
    settings.write_text("first\n")
    machine.folder.chmod(0o755)
    started = machine.must("run", "--detach", "--name", "reader", "--user", "nobody", "--cwd", "/", "--", "sh", "-c",
                           f"read line < {settings}; echo $line; exec sleep 600")
    wait_until(lambda: "first" in pathlib.Path(started["log"]).read_text(), "the line")
    machine.must("checkpoint", "reader")
    settings.write_text("second\n")
    contains(Reader(machine).restore(), "settings has changed since the workload read it [file-differs]")


def test_a_file_counts_as_it_was_when_it_was_read(machine):
    reader = Reader(machine, {"certificate": "first", "same": "first"})
    reader.start("read('certificate', 'same')")
    equal(reader.save("--leave-running"), "", "the notes")  # and the recorder has caught up
    reader.shell("cp -p certificate former; echo second > certificate; cp same new; mv new same")
    notes = reader.save("--leave-running")
    contains(notes, "certificate has changed since the workload read it, so a restore that finds it like this")
    check("same" not in notes, notes)
    reader.expect_refused("certificate")

    reader.read_again()
    equal(reader.save(), "", "the notes after the program has read the new file")
    equal(reader.restore(), "", "the notes")
    reader.shell("cp former certificate")
    reader.expect_refused("certificate")


@pytest.mark.long
def test_a_package_that_is_upgraded_before_the_checkpoint(machine):
    reader = Reader(machine, {"module.py": "VERSION = 1"})
    reader.start("import module")
    await_recorder(machine, 5000, -1)
    reader.write("module.py", "VERSION = 2")
    contains(reader.save(), "module.py has changed since the workload read it")
    reader.expect_refused("module.py")


@pytest.mark.long
def test_a_package_that_is_installed_again_before_the_checkpoint(machine):
    reader = Reader(machine, {"module.py": "VERSION = 1"})
    reader.start("import module")
    await_recorder(machine, -1)
    reader.shell("cp module.py new; mv new module.py")
    equal(reader.save() + reader.restore(), "", "the notes")


@pytest.mark.parametrize("naming", ["argument", "variable", "settings", "included"])
@pytest.mark.long
def test_a_renewal_may_only_change_a_link(machine, naming):
    reader = Reader(machine, {f"archive/{number}.pem": f"certificate {number}" for number in (1, 2, 3)})
    reader.shell("mkdir live; ln -s ../archive/1.pem live/cert.pem")
    folder = f"{reader.work}/" * (naming == "included")
    reader.write("server.yaml", f"ssl-certfile: '{folder}live/cert.pem'\r\n")
    arguments = {"argument": ["--ssl-certfile=live/cert.pem"], "settings": ["--config", "server.yaml"]}.get(naming, [])
    # As nginx does, it reads the certificate while its settings are still open.
    reader.start("with open('server' + '.yaml'): read(os.path.join('live', 'cert' + '.pem'))", *arguments,
                 variables=[f"CERTIFICATE={reader.work}/live/cert.pem"] * (naming == "variable"))
    reader.save("--leave-running")
    reader.shell("ln -sf ../archive/2.pem live/cert.pem")
    reader.expect_refused("live/cert.pem")

    reader.read_again()
    equal(reader.save(), "", "the notes after the program has followed the link again")
    equal(reader.restore(), "", "the notes")
    reader.shell("ln -sf ../archive/3.pem live/cert.pem")
    reader.expect_refused("live/cert.pem")


BY_DESIGN = {
    "home/.cache/vllm/modelinfos/vllm-llama.json": "{}",
    "home/.triton/cache/AB/kernel.ptx": "code",
    "volume/torch_compile_cache/0a/vllm_compile_cache.py": "{}",
    "by-variable/kernel.cu": "{}",
    "volume/cache/flashinfer/build.ninja": "rules",
    "identity/token": "eyJhbGciOiJSUzI1NiJ9.e30.c2ln",
    "hub/token": "hf_first",
    "venv/torch-2.dist-info/RECORD": "lines",
    "etc/resolv.conf": "nameserver 127.0.0.1",
    "other/daemon.pid": "1",
    "other/old.log": "line",
    "rewritten": "first",
    "replaced": "first",
    "appended.log": "first",
}
STILL_COUNTED = {"home/.cache/pypoetry/site-packages/module.py": "A = 1", "source/mem_cache/radix.py": "A = 1",
                 "by-variable/tls.key": "key", "api-token": "abc", "plain/keys": "key",
                 "by-argument/weights.pt": "weights", "home/.cache/whisper/large.pt": "weights"}


def test_what_differs_by_design_does_not_count(machine):
    reader = Reader(machine, BY_DESIGN | STILL_COUNTED)
    reader.start("""
read(*filter(pathlib.Path.is_file, pathlib.Path().rglob("*")))
pathlib.Path("rewritten").write_text("second")
for name in "replaced", "created":
    pathlib.Path("new").write_text("second")
    os.rename("new", name)
read("created")
log = open("appended.log", "a")
""", "--key", "by-variable/tls.key", "--compilation-config", '{"cache_dir": "./by-argument"}',
                 "--no-cache", "./plain",
                 variables=[f"DG_JIT_CACHE_DIR={reader.work}/by-variable"])
    equal(reader.save(), "", "the notes")
    for name in [*BY_DESIGN, "created"]:
        with open(reader.work / name, "a", encoding="ascii") as file:
            file.write("by another program")
    equal(reader.restore(), "", "the notes")
    for name, text in STILL_COUNTED.items():
        reader.write(name, "other")
        reader.expect_refused(name)
        reader.write(name, text)


def test_a_copy_that_is_saved_has_the_files_of_its_source_and_its_own(machine):
    reader = Reader(machine, {"early": "first", "late": "first"})
    reader.start("read(os.readlink('wanted') if os.path.islink('wanted') else 'early')")
    reader.save()
    reader.workload = machine.must("restore", "reader", "--detach")
    reader.shell("ln -s late wanted")
    reader.read_again()
    reader.save()
    for name in "early", "late":
        reader.write(name, "other")
        reader.expect_refused(name)
        reader.write(name, "first")


@pytest.mark.long
def test_a_file_server_is_watched_for_reads_only(machine):
    (machine.folder / "work").mkdir()
    # It is no known local file system, so it is treated as NFS is.
    run("mount", "-t", "ramfs", "none", machine.folder / "work")
    try:
        reader = Reader(machine, {"settings": "first"})
        reader.shell("touch -d yesterday settings")
        reader.start("pathlib.Path('own').write_text('first'); read('settings', 'own')")
        reader.save()
        reader.write("own", "other")
        equal(reader.restore(), "", "the notes")
        reader.write("settings", "other")
        reader.expect_refused("settings")
    finally:
        run("umount", "--lazy", machine.folder / "work")


@pytest.mark.long
def test_a_dead_file_server_keeps_nothing_from_starting(machine):
    (machine.folder / "dead").mkdir()
    with open("/dev/fuse", "r+b", buffering=0) as device:
        options = f"fd={device.fileno()},rootmode=40000,user_id=0,group_id=0,default_permissions"
        run("mount", "-i", "-t", "fuse", "-o", options, "dead", machine.folder / "dead", pass_fds=[device.fileno()])
        try:
            reader = Reader(machine, {"settings": "first"})
            reader.start("read('settings')")
        finally:
            run("umount", "--lazy", "--no-canonicalize", machine.folder / "dead")
    reader.save()
    reader.write("settings", "other")
    reader.expect_refused("settings")


@pytest.mark.parametrize("loss", ["killed", "too-many"])
@pytest.mark.long(but=["killed"])
def test_a_lost_record_costs_only_a_note(machine, loss):
    reader = Reader(machine, {f"data/{number}": "" for number in range(131100 if loss == "too-many" else 1)})
    reader.start("read(*pathlib.Path('data').iterdir())")
    if loss == "killed":
        os.kill(*find_recorders(machine), signal.SIGKILL)
    reader.read_again()
    contains(reader.save(), "so a restore compares only its model and its open files [reads-unknown]")
    equal(reader.restore(), "", "the notes")


def write_weights(path, seeds):
    return safetensors.write(path, [random.Random(seed).randbytes(4 * MIB) for seed in seeds])


@pytest.mark.parametrize("command", ["tar -C v2 -c . | tar -C v1 -x", "cp -a v2/. v1"], ids=["tar", "cp"])
@pytest.mark.long(but=["tar"])
def test_weights_that_are_replaced_with_all_their_times(machine, command):
    reader = Reader(machine)
    write_weights(reader.work / "v1/model.safetensors", "ab")
    write_weights(reader.work / "v2/model.safetensors", "cd")
    reader.shell("touch -d yesterday v2/* v2")
    reader.start("weights = read('v1/model.safetensors')", "--model", "v1")
    check("[model-" not in reader.save("--leave-running", "--model", "none"), "no doubt about the model")
    reader.shell(command)
    contains(reader.save("--model", "none"), "model.safetensors has changed since the engine read it")
    contains(machine.call("restore", "reader", "--detach").stdout, '"model-changed"')


# The argument of the engine, the files that it reads, and those that it doesn't.
FORMS = {
    "shards": ("m", ["m/model-1.safetensors", "m/model-2.safetensors"], ["m/consolidated.safetensors"]),
    "consolidated": ("m", ["m/consolidated.safetensors"], ["m/model-1.safetensors", "m/model-2.safetensors"]),
    "subfolder": ("m", ["m/fp8/model.safetensors"], ["m/consolidated.safetensors"]),
    "unknown": ("org/absent", ["m/fp8/model.safetensors"], ["m/consolidated.safetensors"]),
}


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.long(but=["shards"])
def test_references_go_only_to_files_that_were_read(machine, form):
    model, loaded, unread = FORMS[form]
    reader = Reader(machine, {"m/vocab.json": "first"})
    for name, seeds in {"model-1": "ab", "model-2": "cd", "consolidated": "abcd", "fp8/model": "efgh"}.items():
        write_weights(reader.work / f"m/{name}.safetensors", seeds)
    reader.start(f"weights = [data[8 + int.from_bytes(data[:8], 'little'):] for data in read(*{loaded})]",
                 "--model", model)
    for _ in "first", "second":  # a checkpoint opens all files, which does not count
        equal(reader.save("--leave-running"), "", "the notes")
    inspected = machine.must("inspect", "reader")
    check(inspected["footprint"]["referred"] > 15 * MIB, inspected["footprint"])
    for name in *unread, "m/vocab.json":
        reader.write(name, "other")
    equal(reader.restore(), "", "the notes")
