# SPDX-License-Identifier: Apache-2.0
"""Others reach what a capture or a restore uses: the store, the network namespace of a pod, a volume. They
get nothing by it, and stop nothing."""
import contextlib
import json
import os
import pathlib
import re
import signal
import struct
import subprocess
import tarfile
import threading

import craft
import machine
from cases_shapes import usual
from lab import Restored, inside

from harness import equal, expect
from harness.fault_points import stopped_at

HOLDS_A_FILE = "import time; f = open('/tmp/open', 'w'); print('ready', flush=True); time.sleep(100000)"
TOKEN = "var/run/secrets/kubernetes.io/serviceaccount"


def add_name(path, name, done):
    """Adds a regular file to a files.img, once for each length that it has."""
    data, at, last = path.read_bytes(), 8, None
    while at + 4 <= len(data) and (path.parent, len(data)) not in done:
        length = struct.unpack_from("<I", data, at)[0]
        message = craft.Message(data[at + 4:at + 4 + length])
        last = message if message.get(3) else last
        at += 4 + length
    if last is None or at != len(data):
        return
    regular = last.inside(3)
    for entry, field in ((last, 2), (regular, 1)):
        entry.set(field, 90000)
    regular.set(6, name.encode())
    with open(path, "ab") as file:
        file.write(struct.pack("<I", len(last.pack())) + last.pack())
    done.add((path.parent, len(data) + 4 + len(last.pack())))


def write_names(store, name, end):
    """What a pod may do that mounts the store."""
    done = set()
    while not end.is_set():
        with contextlib.suppress(OSError, struct.error, IndexError):
            for path in store.glob("*/versions/.staging-*/criu/files.img"):
                add_name(path, name, done)


def writer_of_the_store(case):
    """What is saved of the source is not decided by files that others can write."""
    secrets = case.volume(token="token of the service account")
    (secrets / "token").chmod(0o600)
    case.product.store.mkdir(exist_ok=True)
    end = threading.Event()
    writer = threading.Thread(target=write_names, args=(
        case.product.store, f"/{TOKEN.removeprefix('var/')}/token", end))
    writer.start()
    try:
        source = case.run(usual(case), "python", ["python3", "-c", HOLDS_A_FILE],
                          mounts=[(secrets, f"/{TOKEN}")])
        source.wait_text("ready")
        for i in range(4):
            case.product.must("checkpoint", "--pid", source.pid, "--id", f"n{i}", "--leave-running")
    finally:
        end.set()
        writer.join()
    for archive in case.product.store.glob("*/versions/*/*.tar"):
        with tarfile.open(archive) as members:
            equal([member.name for member in members if os.path.basename(member.name) == "token"], [],
                         f"secrets in {archive.name}")


MANY_PROCESSES = """import os, time
for _ in range(12):
    if os.fork() == 0:
        time.sleep(100000)
print("ready", flush=True)
time.sleep(100000)
"""


def network_of_a_pod(case):
    """Containers of a pod share their network, and with it the names of CRIU's sockets."""
    containerd = usual(case)
    cri = case.lab.cri(containerd)
    case.lab.pull(containerd, "python", namespace="k8s.io")
    with case.lab.lock:
        pod = cri.run_pod(case.next_name("shared"))
    case.pods.append(pod)
    source = pod.run("python", "source", ["python3", "-c", MANY_PROCESSES])
    target = pod.run("python", "target", ["sleep", "1000000"])
    others = [pod.run("python", f"other-{i}", ["python3", "-c", inside("neighbour.py")], user="1000")
              for i in range(2)]
    for container in (source, *others):
        container.wait_text("ready")
    # The sockets exist for milliseconds, in which the others may have no processor.
    for _ in range(10):
        case.product.must("checkpoint", "--pid", source.pid, "--id", "one", "--leave-running", "--timeout", "30")
        expect(machine.alive(source.pid), "the source to go on")
        case.product.must("restore", "one", "--container-pid", target.pid)
        said = "".join(other.text() for other in others)
        if "spoke to 0002" in said and "spoke to 0005" in said:
            break
    for other in others:
        os.kill(other.pid, signal.SIGTERM)
        other.wait_text("that is all")
    said = "".join(other.text() for other in others)
    for kind in ("0002", "0005"):
        expect(f"spoke to {kind}" in said, f"the others to find a socket of type {kind}: {said}")
    expect("descriptor" not in said, f"nothing to be given to others: {said}")


ENGINE = """import socket, time
proxy = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
proxy.bind("\\0tmp/nccl-socket-0-5f3a9c".ljust(108, "\\0"))
public, rank = (socket.create_server(("", port)) for port in (8000, 40000))
print("ready", flush=True)
time.sleep(100000)
"""


def two_engines_in_a_pod(case):
    containerd = usual(case)
    source = case.pod(containerd, "python", ["python3", "-c", ENGINE])
    source.wait_text("ready")
    case.checkpoint_and_end(source)
    first, second = (case.pods[-1].run("python", name, ["sleep", "1000000"]) for name in ("first", "second"))

    def suffixes():
        return sorted(re.findall(r"@tmp/nccl-socket-0-5f3a9c(\.?)", machine.read(f"/proc/{first.pid}/net/unix")))

    case.product.must("restore", "one", "--container-pid", first.pid)
    equal(suffixes(), [""], "names of NCCL")
    refusal = str(case.product.refused("address-taken", "restore", "one", "--container-pid", second.pid))
    expect("0.0.0.0:8000, 0.0.0.0:40000" in refusal, f"both ports to be named: {refusal}")
    case.product.must("restore", "one", "--container-pid", second.pid, "--port", "8000=8001", "--port", "40000=any")
    equal(suffixes(), ["", "."], "names of NCCL")
    expect(f":{8001:X} " in machine.read(f"/proc/{first.pid}/net/tcp"), "a listener on the new port")


CODE_OF_A_VOLUME = """import ctypes, mmap, os, time
c = ctypes.CDLL(None)
c.mmap.restype = ctypes.c_void_p
c.mmap.argtypes = [ctypes.c_void_p, ctypes.c_size_t, *[ctypes.c_int] * 3, ctypes.c_long]
file = os.open("/volume/code", os.O_RDWR | os.O_CREAT)
os.ftruncate(file, 4096)
print("ready", flush=True)
while not os.path.exists("/volume/%s"):
    time.sleep(0.01)
print("mapped at", c.mmap(0x10000, 4096, 7, 0x10 | mmap.%s, file, 0), flush=True)
while True:
    time.sleep(0.1)
"""


def map_code(case, volume, kind):
    """A container that has code of the volume first in its memory, once it is told to."""
    name = case.next_name("now")
    source = case.run(usual(case), "python", ["python3", "-c", CODE_OF_A_VOLUME % (name, kind)],
                      mounts=[(volume, "/volume")])
    source.wait_text("ready")

    def do_it():
        (volume / name).touch()
        source.wait_text("mapped at 65536")

    return source, do_it


def code_in_a_volume(case):
    """What a process runs for CRIU is nothing that another container could change meanwhile."""
    volume = case.volume()
    source, do_it = map_code(case, volume, "MAP_SHARED")
    do_it()
    case.product.refused("code-shared", "checkpoint", "--pid", source.pid, "--id", "one", "--leave-running")
    private, do_it = map_code(case, volume, "MAP_PRIVATE")
    do_it()
    case.product.must("checkpoint", "--pid", private.pid, "--id", "one", "--leave-running")
    for container in (source, private):
        expect(machine.alive(container.pid), "the source to go on")


def code_after_the_checks(case):
    """The same for a process that does it between the checks and the freeze."""
    source, do_it = map_code(case, case.volume(), "MAP_SHARED")
    case.product.may_fail = True
    running = subprocess.Popen(
        [case.product.program, "checkpoint", "--pid", str(source.pid), "--id", "one", "--leave-running"],
        env={**os.environ, "STASIS_ROOT": str(case.product.store), "STASIS_FAULT": "capture-stage:stop"},
        stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
    machine.wait_until(lambda: "State:\tT" in machine.read(f"/proc/{running.pid}/status"), "the checks to be over")
    do_it()
    running.send_signal(signal.SIGCONT)
    said = running.communicate(timeout=60)[1]
    expect(running.returncode != 0 and "code-shared" in said, f"a refusal with code-shared, seen {said}")
    expect(machine.alive(source.pid), "the source to go on")


# Files and a directory without a name, as of a server that keeps its temporary files on a volume.
NAMELESS = """import os, tempfile, time
files = [tempfile.TemporaryFile(dir="/volume"), open("/volume/named", "w+b")]
for file in files:
    file.write(b"mine")
    file.flush()
os.unlink("/volume/named")
os.mkdir("/volume/work")
os.chdir("/volume/work")
os.rmdir("/volume/work")
print("ready", flush=True)
time.sleep(100000)
"""


def deleted_files_of(process):
    links = list(pathlib.Path(f"/proc/{process.pid}/fd").iterdir())
    return [link for link in links if os.readlink(link).startswith("/volume/")]


def two_restores_on_a_volume(case):
    """Two replicas start at the same time, and each gets its own copies of deleted files."""
    volume = case.volume()
    options = {"mounts": [(volume, "/volume")]}
    source = case.run(usual(case), "python", ["python3", "-c", NAMELESS], **options)
    source.wait_text("ready")
    case.checkpoint_and_end(source)
    first, second = (case.target(usual(case), "python", **options) for _ in range(2))
    command = [case.product.program, "--json", "--progress", "none", "restore", "one", "--container-pid",
               str(first.pid)]
    environment = {**os.environ, "STASIS_ROOT": str(case.product.store),
                   "STASIS_FAULT": "restore-restored:stop"}
    with subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, text=True) as slow:
        with stopped_at(slow, "restore-restored"):
            copies = [case.restore(second)]
        text = slow.communicate(timeout=60)[0]
    equal(slow.returncode, 0, text)
    answer = json.loads(text)
    copies.append(Restored(answer["pid"], answer["container_pid"], first))
    case.restored.append(copies[1])
    for copy in copies:
        equal([link.read_text() for link in deleted_files_of(copy)], ["mine"] * 2, "deleted files")
    links = [link for copy in copies for link in deleted_files_of(copy)]
    equal(len({link.stat().st_ino for link in links}), 4, "number of files")
    equal(os.listdir(volume), [], "names in the volume")


def cases():
    yield "neighbours: a writer of the store", writer_of_the_store
    yield "neighbours: the network of a pod", network_of_a_pod
    yield "neighbours: two engines in a pod", two_engines_in_a_pod
    yield "neighbours: code in a volume", code_in_a_volume
    yield "neighbours: two restores on a volume", two_restores_on_a_volume
    yield "neighbours: code after the checks", code_after_the_checks
