# SPDX-License-Identifier: Apache-2.0
"""CRIU works inside of containers with rights that they lack. So it believes nothing of theirs, and
does what a snapshot says with the rights of the target."""
import fcntl
import functools
import os
import re
import socket
import struct
import subprocess
import tarfile

import craft
import fault_tools
import machine
from cases_shapes import usual, workload
from lab import inside, mounts_seen_by

from harness import equal, expect

FEW = {"user": "1000:1000"}
OPEN = "/tmp/open"
COUNTING = f"exec 3<>{OPEN}; {inside('counter.sh')}"


def save(case, command=COUNTING, image="busybox", **options):
    command = command if isinstance(command, list) else ["sh", "-c", command]
    source = case.run(usual(case), image, command, **options)
    source.wait_text("ready")
    case.checkpoint_and_end(source)


def plant(container, path, text, mode=0o644):
    place = container.root / path
    place.parent.mkdir(parents=True, exist_ok=True)
    place.write_text(text)
    place.chmod(mode)


def configuration_of_the_container(case):
    """CRIU gives up at an option that it does not know."""
    source = case.run(usual(case), "busybox", ["sh", "-c", COUNTING])
    source.wait_text("ready")
    target = case.target(usual(case), "busybox")
    for container in (source, target):
        plant(container, "etc/criu/default.conf", "no-such-option\n")
    case.checkpoint_and_end(source)
    case.restore_counting(target)


def programs_of_the_container(case):
    """CRIU unlocks connections by iptables, if the images say that it has locked them so."""
    serve = "mkfifo /tmp/p; nc -l -p 7777 -e cat & sleep 0.2; nc 127.0.0.1 7777 </tmp/p & exec 4>/tmp/p; "
    save(case, serve + COUNTING)
    name = craft.copy_snapshot(case.product.store, lambda directory: craft.change_image(
        directory, "inventory.img", lambda messages: messages[0].set(11, 0)))
    target = case.target(usual(case), "busybox")
    for program in ("iptables", "ip6tables", "nft", "sh"):
        for place in ("usr/local/sbin", "usr/sbin"):
            plant(target, f"{place}/{program}", "#!/bin/sh\necho ran >>/tmp/ran\n", 0o755)
    case.restore(target, name)
    expect(not (target.root / "tmp/ran").exists(), "expected no program of the container to run")


def a_proc_of_the_snapshot(case):
    save(case)
    target = case.target(usual(case), "busybox")
    for point in ("/proc", "/sys", "/", "/dev", "/etc/../proc", "/proc/self"):
        def change(directory, point=point):
            craft.write_archive(directory / "memory-9.tar", [])
            craft.add_file(directory, "memory-9.tar")
            fault_tools.rewrite_manifest(directory, lambda manifest: manifest["container"]["memory"].append(
                {"archive": "memory-9.tar", "point": point, "options": "rw", "super_options": "rw",
                 "files": 0, "directories": 0, "removed": 0, "replaced": 0, "bytes": 0}))

        answer = case.product.call("restore", craft.copy_snapshot(case.product.store, change),
                                   "--container-pid", target.pid)
        expect(answer.code in ("target-privileges", "snapshot-manifest"),
               f"expected a refusal of a tmpfs on {point}, seen {answer}")


def change_open_file(directory, name, flags=None):
    def change(messages):
        regular = next(message.inside(3) for message in messages
                       if message.get(3) and message.inside(3).get(6) == OPEN.encode())
        regular.set(6, name.encode())
        if flags is not None:
            regular.set(2, flags)
        for field in (8, 10):  # size, mode
            regular.remove(field)

    craft.change_image(directory, "files.img", change)


def files_that_only_root_may_change(case):
    """Others may read them: by flags and by links that come with the snapshot, CRIU would do more."""
    volume = case.volume(config="of root")
    volume.chmod(0o755)
    (volume / "config").chmod(0o644)
    options = {**FEW, "mounts": [(volume, "/volume")]}
    save(case, **options)
    target = case.target(usual(case), "busybox", **options)
    for flags, name in ((os.O_RDONLY | os.O_TRUNC, "config"), (os.O_RDWR, "config"),
                        (os.O_WRONLY | os.O_CREAT, "new")):
        copy = craft.copy_snapshot(case.product.store, lambda directory, name=name, flags=flags:
                                   change_open_file(directory, f"/volume/{name}", flags))
        case.product.refused("target-privileges", "restore", copy, "--container-pid", target.pid)

    def link(directory):
        change_open_file(directory, "/tmp/link", os.O_RDWR)
        craft.write_archive(directory / "rootfs.tar", [
            ("tmp/link", {"type": tarfile.SYMTYPE, "linkname": "/volume/config", "uid": 1000,
                          "gid": 1000}, b"", {})], b"overlay 1")

    case.product.refused("file-linked", "restore", craft.copy_snapshot(case.product.store, link),
                         "--container-pid", target.pid)
    equal(sorted(os.listdir(volume)), ["config"], "files of the volume")
    equal((volume / "config").read_text(), "of root", "the file of root")


def another_root_directory(case):
    """What is root for a program decides which libraries its setuid programs load."""
    save(case, f"mkdir /tmp/r; exec 4</tmp/r; {COUNTING}", **FEW)
    target = case.target(usual(case), "busybox", **FEW)

    def change(directory):
        ids = {}
        craft.change_image(directory, "files.img", lambda messages: ids.update(
            {message.inside(3).get(6): message.get(2) for message in messages if message.get(3)}))
        craft.change_image(directory, "fs-1.img", lambda messages: messages[0].set(2, ids[b"/tmp/r"]))

    answer = case.product.refused("criu-failed", "restore", craft.copy_snapshot(
        case.product.store, change), "--container-pid", target.pid)
    expect("change root" in answer.errors, f"expected the reason, seen {answer}")


def sockets_of_root(case):
    """A restored process takes the place of no service, by none of the names that a manifest has."""
    volume = case.volume(config="")
    (volume / "run").mkdir()
    (volume / "free").mkdir()
    (volume / "free").chmod(0o777)
    service = socket.socket(socket.AF_UNIX)
    service.bind(str(volume / "run/service"))
    (volume / "run/service").chmod(0o666)
    before = (volume / "run/service").stat().st_ino
    options = {**FEW, "mounts": [(volume, "/volume")]}
    save(case, ["python3", "-c", "import socket, time; own = socket.socket(socket.AF_UNIX); "
                "own.bind('/volume/free/own'); own.listen(); print('ready', flush=True); "
                "time.sleep(100000)"], "python", **options)
    target = case.target(usual(case), "python", **options)

    def change(manifest):
        manifest["names"] = [{"unix": "/volume/free/own", "also": ["/volume/run/service"]}]

    answer = case.product.call("restore", craft.copy_snapshot(
        case.product.store, lambda directory: fault_tools.rewrite_manifest(directory, change)),
        "--container-pid", target.pid)
    expect(answer.status != 0, f"expected a refusal, seen {answer}")
    case.product.may_fail = True
    equal((volume / "run/service").stat().st_ino, before, "the socket of root")
    service.close()


def mappings_in_disorder(case):
    """CRIU's own code has its place in a restored process between the mappings, as they are listed."""
    save(case)
    target = case.target(usual(case), "busybox")

    def exchange(memory):
        places = [i for i, field in enumerate(memory.fields) if field[0] == 14]
        fields = memory.fields
        fields[places[0]], fields[places[1]] = fields[places[1]], fields[places[0]]

    def mark(memory):
        first = next(field for field in memory.fields if field[0] == 14)
        mapping = craft.Message(first[2])
        mapping.set(7, mapping.get(7) | 1 << 30)
        first[2] = mapping.pack()

    for change in (exchange, mark, lambda memory: memory.remove(14)):
        copy = craft.copy_snapshot(case.product.store, lambda directory, change=change: craft.change_image(
            directory, "mm-1.img", lambda messages: change(messages[0])))
        answer = case.product.refused("criu-images", "restore", copy, "--container-pid", target.pid)
        expect("mappings" in answer.errors, f"expected the reason, seen {answer}")


def offset_of_page(directory, address):
    """Where a page of process 1 is in pages-1.img."""
    place = {"end": 0}

    def look(messages):
        for entry in messages[1:]:
            start, size = entry.get(1), (entry.get(5) or entry.get(2)) * 4096
            if start <= address < start + size:
                place["found"] = place["end"] + address - start
            place["end"] += size

    craft.change_image(directory, "pagemap-1.img", look)
    return place["found"]


def code_of_another_kernel(case):
    """A program knows where the functions of the kernel's code are in its memory. There they call those of
    this kernel then, also when it is saved again."""
    code = []

    def look(messages):
        mappings = [craft.Message(value) for number, _, value in messages[0].fields if number == 14]
        code.extend(mapping.get(2) for mapping in mappings if mapping.get(7) & 1 << 3)

    def change(directory):
        craft.change_image(directory, "mm-1.img", look)
        last = offset_of_page(directory, code[0] - 4096) + 4095
        pages = bytearray((directory / "criu/pages-1.img").read_bytes())
        pages[last] ^= 1
        (directory / "criu/pages-1.img").write_bytes(pages)

    source = case.run(usual(case), "distroless", workload("vdso-clock"))
    source.wait_text("ready")
    case.checkpoint_and_end(source)
    name = craft.copy_snapshot(case.product.store, change)
    target = case.target(usual(case), "distroless", workload("heap-stack"))
    case.restore_counting(target, name)
    case.checkpoint(target, "again")
    case.restore_counting(case.target(usual(case), "distroless", workload("heap-stack")), "again")


def directories_and_links_of_root(case):
    """Marks in the archives have nothing replaced, and nothing linked, that the user may not touch."""
    volume = case.volume(key="of root")
    (volume / "key").chmod(0o600)
    (volume / "free").mkdir()
    (volume / "free").chmod(0o777)
    options = {**FEW, "mounts": [(volume, "/volume")]}
    save(case, **options)
    own = {"uid": 1000, "gid": 1000}

    def change(directory):
        craft.write_archive(directory / "rootfs.tar", [
            ("etc", {}, b"", {"mount-point": b""}),
            ("etc", {"type": tarfile.DIRTYPE, **own}, b"", {"mount-point": b""}),
            ("etc/passwd", own, b"root::0:0::/:/bin/sh\n", {}),
            (OPEN.lstrip("/"), {**own, "mode": 0o644}, b"", {})], b"overlay 1")
        craft.write_archive(directory / "files.tar", [
            ("volume/key", {}, b"", {"linked": b""}),
            ("volume/free/key", {"type": tarfile.LNKTYPE, "linkname": "volume/key", **own}, b"", {})])
        craft.add_file(directory, "files.tar")

    target = case.target(usual(case), "busybox", **options)
    passwd = (target.root / "etc/passwd").read_text()
    case.restore(target, craft.copy_snapshot(case.product.store, change))
    equal((target.root / "etc/passwd").read_text(), passwd, "users of the container")
    equal((target.root / "etc").stat().st_uid, 0, "the owner of /etc")
    equal(os.listdir(volume / "free"), [], "links to files of root")


PLACE = 0x600000000000

# Memory that is there and was never touched, and a filter of its own, which only no_new_privs lets a
# plain user have. Says how many filters it has once it is restored.
FILTERED = f"""
import ctypes, os, struct, time
libc = ctypes.CDLL(None, use_errno=True)
libc.mmap.restype = ctypes.c_void_p
libc.mmap.argtypes = [ctypes.c_void_p, ctypes.c_size_t] + [ctypes.c_int] * 3 + [ctypes.c_long]
assert libc.mmap({PLACE}, 4096, 3, 0x32, -1, 0) == {PLACE}
text = ctypes.create_string_buffer(struct.pack('HBBI', 6, 0, 0, 0x7fff0000))
program = ctypes.create_string_buffer(struct.pack('HxxxxxxQ', 1, ctypes.addressof(text)))
assert libc.prctl(38, 1, 0, 0, 0) == 0 and libc.prctl(22, 2, program, 0, 0) == 0
print('ready', flush=True)
while not os.path.exists('/dev/stasis'):
    time.sleep(0.1)
print([line.split() for line in open('/proc/self/status') if line.startswith('Seccomp_')], flush=True)
time.sleep(100000)
"""


def filters_of_a_plain_user(case):
    """Without no_new_privs a filter could lead setuid programs astray: those of the target take its
    place."""
    save(case, ["python3", "-c", FILTERED], "python", **FEW)

    def change(directory):
        craft.change_image(directory, "core-1.img",
                           lambda messages: messages[0].inside(5, 10).set(18, 0))

    # The same profile is not always the same filter: then a process that keeps its own has both.
    for name, filters in (("one", "23"), (craft.copy_snapshot(case.product.store, change), "1")):
        target = case.target(usual(case), "python", **FEW)
        case.restore(target, name)
        target.wait_text("Seccomp_filters:")
        seen = re.findall(r"Seccomp_filters:', '(\d+)'", target.text())
        expect(len(seen) == 1 and seen[0] in filters, f"one of {filters} filters, seen {seen}")


def shared_memory_of_others(case):
    """Which segment of System V a mapping is of is for CRIU to know, and not for its images."""
    save(case, ["python3", "-c", FILTERED], "python", **FEW)
    target = case.target(usual(case), "python", **FEW)

    def attach(memory):
        for field in memory.fields:
            mapping = craft.Message(field[2]) if field[0] == 14 else None
            if mapping and mapping.get(1) == PLACE:
                mapping.set(7, 1 | 1 << 10)
                mapping.set(8, 0)
                field[2] = mapping.pack()

    copy = craft.copy_snapshot(case.product.store, lambda directory: craft.change_image(
        directory, "mm-1.img", lambda messages: attach(messages[0])))
    answer = case.product.refused("criu-images", "restore", copy, "--container-pid", target.pid)
    expect("mappings" in answer.errors, f"expected the reason, seen {answer}")


# A terminal of its own, at which a session of its own is; and a netlink socket that hears of addresses
# and another that is connected to the kernel.
WITH_TERMINAL = """
import os, pty, socket, time
child, master = pty.fork()
if child == 0:
    print('here', flush=True)
    time.sleep(100000)
os.read(master, 4)
hears, asks = (socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE) for _ in range(2))
hears.bind((0, 1 << 4))
asks.connect((0, 0))
print('ready', flush=True)
time.sleep(100000)
"""


TIOCGPTN, TIOCSPTLCK = 0x80045430, 0x40045431  # the number of a terminal; its lock


class Session:
    """At a terminal of a container, as who starts a program in it makes them."""

    def __init__(self, container, owner):
        devices = f"/proc/{container.pid}/root/dev/pts"
        masters = [os.open(f"{devices}/ptmx", os.O_RDWR | os.O_NOCTTY) for _ in range(4)]
        self.master = masters.pop()
        for master in masters:
            os.close(master)
        fcntl.ioctl(self.master, TIOCSPTLCK, struct.pack("i", 0))
        number, = struct.unpack("I", fcntl.ioctl(self.master, TIOCGPTN, bytes(4)))
        self.name = f"/dev/pts/{number}"
        os.chown(f"{devices}/{number}", owner, 5)
        with open(f"{devices}/{number}", "rb", buffering=0, opener=lambda path, flags: os.open(
                path, flags | os.O_NOCTTY)) as terminal:
            self.process = subprocess.Popen(["setsid", "--ctty", "sleep", "100000"], stdin=terminal)
        machine.wait_until(self.has_terminal, "a session at a terminal")

    def has_terminal(self):
        fields = machine.read(f"/proc/{self.process.pid}/stat").rpartition(")")[2].split()
        return fields[4] != "0"

    def close(self):
        self.process.kill()
        self.process.wait()
        os.close(self.master)


def terminals_of_others(case):
    """CRIU can open any terminal of a container, and take it from the session that is there."""
    save(case, ["python3", "-c", WITH_TERMINAL], "python", **FEW)
    case.restore(case.target(usual(case), "python", **FEW), "one")
    target = case.target(usual(case), "python", **FEW)

    def rename(messages, name):
        files = [message.inside(3) for message in messages if message.get(3)]
        slave = next(file for file in files if re.fullmatch(rb"/dev/pts/\d+", file.get(6)))
        slave.set(6, name.encode())

    def take_for_console(messages):
        for terminal in messages:
            if terminal.get(1) & 1:
                terminal.set(6, 0)  # the other end is of no session
            else:
                terminal.set(8, 5 << 8 | 1)

    def change(directory, name):
        craft.change_image(directory, "files.img", lambda messages: rename(messages, name))
        craft.change_image(directory, "tty-info.img", take_for_console)

    for owner in (0, 1000):
        session = Session(target, owner)
        try:
            copy = craft.copy_snapshot(case.product.store, functools.partial(change, name=session.name))
            answer = case.product.refused("target-privileges", "restore", copy, "--container-pid",
                                          target.pid)
            expect("tty" in answer.errors, f"expected the terminal, seen {answer}")
            expect(session.has_terminal(), "the session to keep its terminal")
        finally:
            session.close()


def events_of_the_network(case):
    """Which the kernel tells to who may change the network."""
    save(case, ["python3", "-c", WITH_TERMINAL], "python", **FEW)
    target = case.target(usual(case), "python", **FEW)
    netfilter, multicast_routes = (12, 1), (socket.NETLINK_ROUTE, 1 << 29)
    for protocol, groups in (netfilter, multicast_routes):
        def change(messages, protocol=protocol, groups=groups):
            hears = next(message.inside(7) for message in messages
                         if message.get(7) and message.inside(7).get(8))
            hears.set(3, protocol)
            hears.set(8, groups)

        copy = craft.copy_snapshot(case.product.store, lambda directory, change=change:
                                   craft.change_image(directory, "files.img", change))
        answer = case.product.refused("target-privileges", "restore", copy, "--container-pid", target.pid)
        expect("netlink" in answer.errors, f"expected the socket, seen {answer}")
    case.restore(target, "one")


def pipes_instead_of_files(case):
    """Whoever opens one waits for somebody at its other end."""
    volume = case.volume()
    os.mkfifo(volume / "pipe")
    (volume / "pipe").chmod(0o666)
    options = {**FEW, "mounts": [(volume, "/volume")]}
    save(case, **options)
    target = case.target(usual(case), "busybox", **options)
    for flags in (os.O_RDONLY, os.O_WRONLY):
        copy = craft.copy_snapshot(case.product.store, lambda directory, flags=flags:
                                   change_open_file(directory, "/volume/pipe", flags))
        answer = case.product.refused("file-missing", "restore", copy, "--container-pid", target.pid,
                                      "--timeout", "60")
        expect("/volume/pipe" in answer.errors, f"expected its name, seen {answer}")


def settings_in_a_user_namespace(case):
    """Those of System V IPC are written to /proc/sys, which the processes find protected afterwards."""
    source = case.run(usual(case), "distroless", workload("sysv-shm"), userns=True)
    source.wait_text("ready")
    case.checkpoint_and_end(source)
    target = case.target(usual(case), "distroless", workload("heap-stack"), userns=True)

    def open_settings(messages):
        next(message.inside(3) for message in messages if message.get(3)).set(6, b"/proc/sys/kernel")

    copy = craft.copy_snapshot(case.product.store, lambda directory: craft.change_image(
        directory, "files.img", open_settings))
    answer = case.product.refused("kernel-setting-open", "restore", copy, "--container-pid", target.pid)
    expect("/proc/sys/kernel" in answer.errors, f"expected its name, seen {answer}")
    restored = case.restore_counting(target, "one")
    restored.expect_count(1)
    protected = [options for _, _, options, _ in mounts_seen_by(restored.pid, "/proc/sys")]
    expect(protected and all(options.startswith("ro") for options in protected),
           f"a /proc/sys that is read-only, seen {protected}")


def ports_of_root(case):
    """Below 1024, for which the kernel asks who binds them."""
    save(case, ["python3", "-c", "import socket, time; own = socket.create_server(('127.0.0.1', 7777)); "
                "print('ready', flush=True); time.sleep(100000)"], "python", **FEW)

    def change(messages):
        next(message.inside(4) for message in messages if message.get(4)).set(7, 777)

    copy = craft.copy_snapshot(case.product.store, lambda directory: craft.change_image(
        directory, "files.img", change))
    target = case.target(usual(case), "python", **FEW)
    case.product.refused("target-privileges", "restore", copy, "--container-pid", target.pid)
    case.restore(target, "one")
    case.restore(case.target(usual(case), "python"), copy)


NO_RANDOM_ADDRESSES, EXECUTABLE_DATA = 0x40000, 0x400000


def ways_of_execution(case):
    """CRIU runs as the processes will: an attacker would have its memory at known places, to be executed."""
    save(case)
    target = case.target(usual(case), "busybox")

    def crafted(flags):
        return craft.copy_snapshot(case.product.store, lambda directory: fault_tools.rewrite_manifest(
            directory, lambda manifest: manifest["workload"].update(personality=flags)))

    case.product.refused("snapshot-manifest", "restore", crafted(EXECUTABLE_DATA), "--container-pid",
                         target.pid)
    restored = case.restore(target, crafted(NO_RANDOM_ADDRESSES))
    equal(int(machine.read(f"/proc/{restored.pid}/personality"), 16), 0, "the personality")


def cases():
    yield "inside: configuration of the container", configuration_of_the_container
    yield "inside: programs of the container", programs_of_the_container
    yield "inside: a /proc of the snapshot", a_proc_of_the_snapshot
    yield "inside: files that only root may change", files_that_only_root_may_change
    yield "inside: another root directory", another_root_directory
    yield "inside: sockets of root", sockets_of_root
    yield "inside: mappings in disorder", mappings_in_disorder
    yield "inside: code of another kernel", code_of_another_kernel
    yield "inside: directories and links of root", directories_and_links_of_root
    yield "inside: filters of a plain user", filters_of_a_plain_user
    yield "inside: shared memory of others", shared_memory_of_others
    yield "inside: terminals of others", terminals_of_others
    yield "inside: events of the network", events_of_the_network
    yield "inside: pipes in the place of files", pipes_instead_of_files
    yield "inside: settings in a user namespace", settings_in_a_user_namespace
    yield "inside: ways of execution", ways_of_execution
    yield "inside: ports of root", ports_of_root
