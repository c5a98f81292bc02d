# SPDX-License-Identifier: Apache-2.0
"""Snapshots whose processes would have more than their target: each is refused, whatever its manifest
says. And targets with few rights, for which right snapshots still work."""
import base64
import concurrent.futures
import ctypes
import functools
import os
import re
import signal
import stat
import struct
import tarfile

import craft
import fault_tools
import machine
from cases_shapes import COUNTER, counter, start, status_of, there_and_back, usual, workload
from lab import inside

from harness import equal, expect

FEW = {"user": "1000:1000", "no_new_privileges": True}
CREDENTIALS = (5, 10)
GROUPS, NO_NEW_PRIVILEGES = 14, 18
USERS, GROUP_IDS = (1, 3, 5, 7), (2, 4, 6, 8)
CAPABILITY_SETS = {"inheritable": 9, "permitted": 10, "effective": 11, "bounding": 12, "ambient": 19}
SYS_ADMIN = 1 << 21
SECCOMP_MODE, SECCOMP_FILTER = 11, 12
ALLOW_ALL = bytes.fromhex("060000000000ff7f")


def save(case, name, image="busybox", command=COUNTER, **options):
    source, _ = start(case, usual(case), image, command, **options)
    case.checkpoint_and_end(source, name)


def copy_of(case, name, change):
    craft.copy_snapshot(case.product.store, change, name)


def crafted(case, name, image, change):
    """The same with one image changed; `change` gets its first message."""
    def change_image(directory):
        images = sorted(path.name for path in (directory / "criu").glob(image))
        craft.change_image(directory, images[-1], lambda messages: change(messages[0]))

    copy_of(case, name, change_image)


def expect_refused(case, target, word, code="target-privileges"):
    answer = case.product.refused(code, "restore", "crafted", "--container-pid", target.pid)
    expect(word in answer.errors.replace("\n", " "), f"{word!r} in the reason, seen {answer}")


def set_in_credentials(field, *values):
    return lambda core: core.inside(*CREDENTIALS).set(field, *values)


def test_capabilities(case):
    """Of each set, for the main thread and for another one."""
    save(case, "one", "distroless", workload("threads"))
    target = case.target(usual(case), "distroless", workload("heap-stack"))
    for image in ("core-1.img", "core-*.img"):
        for name, field in CAPABILITY_SETS.items():
            crafted(case, "one", image, set_in_credentials(field, SYS_ADMIN, 0))
            expect_refused(case, target, f"({name} set): CAP_SYS_ADMIN")


def test_ids(case):
    save(case, "one", **FEW)
    target = case.target(usual(case), "busybox", **FEW)
    for field in USERS:
        crafted(case, "one", "core-1.img", set_in_credentials(field, 0))
        expect_refused(case, target, "is user 0")
    for field in (*GROUP_IDS, GROUPS):
        crafted(case, "one", "core-1.img", set_in_credentials(field, 0))
        expect_refused(case, target, "is in group 0")


def test_flags(case):
    save(case, "one", **FEW)
    target = case.target(usual(case), "busybox", **FEW)
    crafted(case, "one", "core-1.img", set_in_credentials(NO_NEW_PRIVILEGES, 0))
    expect_refused(case, target, "no_new_privs")
    crafted(case, "one", "core-1.img", lambda core: core.inside(5).set(SECCOMP_MODE, 0))
    expect_refused(case, target, "no seccomp filter")
    crafted(case, "one", "core-1.img", lambda core: core.inside(5).remove(10))
    expect_refused(case, target, "no credentials", "criu-images")


def test_other_filter(case):
    """One that allows everything does not take the place of the target's."""
    def weaken(filters):
        for number in range(len(filters.fields)):
            filters.fields[number][2] = craft.Message(filters.fields[number][2])
            filters.fields[number][2].set(1, ALLOW_ALL)

    save(case, "one", **FEW)
    crafted(case, "one", "seccomp.img", weaken)
    target = case.target(usual(case), "busybox", **FEW)
    copy = case.restore_counting(target, "crafted")
    copy.expect_count(1)
    equal(int(status_of(copy.pid)["Seccomp_filters"]),
                 int(status_of(target.pid)["Seccomp_filters"]) + 1, "filters")


CHANGED = ["sh", "-c", f"echo new >/tmp/changed; {inside('counter.sh')}"]
NET_ADMIN = struct.pack("<5I", 0x02000001, 1 << 12, 0, 0, 0)


def change_archive(directory, change):
    """`change` gets the one file that the container had made."""
    craft.change_archive(directory, "tmp/changed", change)


def become_device(member):
    member.type, member.size, member.devmajor, member.devminor = tarfile.CHRTYPE, 0, 1, 1


def run_as_root(member):
    member.mode, member.uid = 0o4755, 0


def run_in_group_of_root(member):
    member.mode, member.gid = 0o2755, 0


def get_capabilities(member):
    member.pax_headers["LIBARCHIVE.xattr.security.capability"] = base64.b64encode(NET_ADMIN).decode()


def test_files(case):
    """Files that give rights, and devices, come only from who could have made them."""
    changes = {run_as_root: "as user 0", run_in_group_of_root: "or group 0",
               get_capabilities: "CAP_SETFCAP", become_device: "/tmp/changed"}
    save(case, "one", command=CHANGED, **FEW)
    few = case.target(usual(case), "busybox", **FEW)
    for change, word in changes.items():
        copy_of(case, "one", functools.partial(change_archive, change=change))
        code = "rootfs-device" if change is become_device else "target-privileges"
        expect_refused(case, few, word, code)
        expect(not os.path.lexists(f"/proc/{few.pid}/root/tmp/changed"), "nothing changed")
        root = case.target(usual(case), "busybox")
        case.restore(root, "crafted")
        expect(os.path.lexists(f"/proc/{root.pid}/root/tmp/changed"), "the changed file")
    # What only root could have changed stays as the target has it.
    copy_of(case, "one", functools.partial(
        change_archive, change=lambda member: setattr(member, "name", "etc/planted")))
    case.restore(few, "crafted")
    expect(not os.path.lexists(f"/proc/{few.pid}/root/etc/planted"), "nothing new in /etc")
    case.restore(few, "one")
    expect(os.path.lexists(f"/proc/{few.pid}/root/tmp/changed"), "the changed file")


HOLDER = ["sh", "-c", f"exec 3<>/tmp/open 4<>/tmp/gone; rm /tmp/gone; {inside('counter.sh')}"]
REGULAR, NAME, SIZE, MODE = 3, 6, 8, 10


def test_open_files(case):
    """CRIU opens and makes files as root: none that only root could open or make."""
    volume = case.volume()
    os.mknod(volume / "device", stat.S_IFCHR | 0o600, os.makedev(1, 3))
    options = {"mounts": [(volume, "/volume")], **FEW}
    save(case, "one", command=HOLDER, **options)
    target = case.target(usual(case), "busybox", **options)
    for mode in (0o104755, 0o102755, 0o020666):
        crafted(case, "one", "ghost-file-*.img",
                lambda file, mode=mode: (file.set(1, 0), file.set(2, 0), file.set(3, mode)))
        expect_refused(case, target, "deleted")

    def open_device(messages):
        for message in messages:
            if message.get(REGULAR) and message.inside(REGULAR).get(NAME) == b"/tmp/open":
                message.inside(REGULAR).set(NAME, b"/volume/device")
                message.inside(REGULAR).remove(SIZE)
                message.inside(REGULAR).remove(MODE)

    copy_of(case, "one", lambda directory: craft.change_image(directory, "files.img", open_device))
    expect_refused(case, target, "/volume/device")
    # Its manifest says that the images bring an IPC namespace, for which the target's is not used.
    copy_of(case, "one", lambda directory: fault_tools.rewrite_manifest(
        directory, lambda manifest: manifest["container"].update(system_v=True)))
    expect_refused(case, target, "IPC namespace", "criu-images")
    case.restore_counting(target).expect_count(1)


# What is right


def test_few_rights(case, **options):
    caps = [f"CAP_{name}" for name in (
        "CHOWN DAC_OVERRIDE FSETID FOWNER MKNOD NET_RAW SETGID SETUID SETFCAP SETPCAP "
        "NET_BIND_SERVICE SYS_CHROOT KILL AUDIT_WRITE").split()]
    target, copy = counter(case, usual(case), drop=caps, **FEW, **options)
    seen = status_of(copy.pid)
    equal({key: seen[key] for key in ("CapBnd", "CapPrm", "NoNewPrivs")},
                 {"CapBnd": "0" * 16, "CapPrm": "0" * 16, "NoNewPrivs": "1"}, "rights")
    equal(seen["Groups"], status_of(target.pid)["Groups"], "groups")


def give_all(path):
    os.setxattr(path, "security.capability", struct.pack("<5I", 0x02000001, 0xffffffff, 0, 0, 0))


def refuse_in(case, name, word, prepare=None, **options):
    target = case.target(usual(case), "capable", **options)
    if prepare:
        prepare(f"/proc/{target.pid}/root/bin/busybox-capable")
    answer = case.product.refused("target-privileges", "restore", name, "--container-pid", target.pid)
    expect(word in answer.errors.replace("\n", " "), f"{word!r} in the reason, seen {answer}")


def test_program_capabilities(case):
    """A user's program with file capabilities, in targets that only sleep."""
    user = {"user": "1000:1000"}
    save(case, "one", "capable", ["busybox-capable", *COUNTER], **user)
    copy = case.restore_counting(case.target(usual(case), "capable", **user))
    copy.expect_count(1)
    equal(status_of(copy.pid)["CapEff"], f"{1 << 10 | 1 << 13:016x}", "capabilities")
    # Where starting that program would not give them.
    lacks = "(permitted set): CAP_NET_BIND_SERVICE"
    refuse_in(case, "one", lacks, lambda path: os.removexattr(path, "security.capability"), **user)
    refuse_in(case, "one", lacks, lambda path: os.chmod(path, 0o754), **user)
    refuse_in(case, "one", lacks, no_new_privileges=True, **user)
    # A forged snapshot would run any code with them: none that make a user root.
    crafted(case, "one", "core-1.img", set_in_credentials(CAPABILITY_SETS["permitted"], 1 << 7, 0))
    refuse_in(case, "crafted", "(permitted set): CAP_SETUID", give_all, **user)


def test_program_socket(case):
    """What it opened with them."""
    user = {"user": "1000:1000"}
    source = case.run(usual(case), "capable", ["busybox-capable", "ping", "127.0.0.1"], **user)
    source.wait_text("seq=1")
    case.checkpoint_and_end(source)
    target = case.target(usual(case), "capable", **user)
    case.restore(target)
    target.wait_text("seq=")


def test_program_port(case):
    """A port below 1024, which the target that only sleeps could not have."""
    def listens(process):
        sockets = "".join(machine.read(f"/proc/{process.pid}/net/{kind}") for kind in ("tcp", "tcp6"))
        return re.search(r":0050 0+:0000 0A ", sockets)

    user = {"user": "1000:1000"}
    source = case.run(usual(case), "capable", ["busybox-capable", "nc", "-l", "-p", "80"], **user)
    machine.wait_until(lambda: listens(source), "a server")
    case.checkpoint_and_end(source)
    expect(listens(case.restore(case.target(usual(case), "capable", **user))), "a server on port 80")


DROPPING = """
import os, signal
os.setgroups([4]); os.setgid(999); os.setuid(999)
count = 0
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
os.write(1, b"ready\\n")
while signal.sigwait([signal.SIGUSR1]):
    count += 1
    os.write(1, b"ok %d\\n" % count)
"""


def test_dropped(case):
    _, copy = there_and_back(case, usual(case), "python", ["python3", "-c", DROPPING],
                             ["sleep", "1000000"])
    equal(machine.read(f"/proc/{copy.pid}/status").split("Uid:\t")[1].split()[0], "999",
                 "the user")


ASKING = """
import ctypes, os, signal
KEYCTL_GET_KEYRING_ID, SESSION = 0, -3
keyctl = 250
os.setgroups([])
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
print("ready", flush=True)
while signal.sigwait([signal.SIGUSR1]):
    print(ctypes.CDLL(None).syscall(keyctl, KEYCTL_GET_KEYRING_ID, SESSION, 0), os.getgroups(), flush=True)
"""


def test_session(case):
    """Who orders a restore leaves no keys and no groups of his own in it."""
    source = case.run(usual(case), "python", ["python3", "-c", ASKING], seccomp=False)
    source.wait_text("ready")
    case.checkpoint_and_end(source)
    target = case.target(usual(case), "python", seccomp=False)
    program = case.directory / "in-groups"
    program.write_text(f'#!/bin/sh\nexec setpriv --groups 27,33 {case.product.program} "$@"\n')
    program.chmod(0o755)
    case.product.program = program
    copy = case.restore(target)
    os.kill(copy.pid, signal.SIGUSR1)
    keys, _, groups = machine.wait_until(target.text, "an answer").partition(" ")
    equal(groups, "[]\n", "groups")
    number = 250  # keyctl(2)
    ours = ctypes.CDLL(None).syscall(number, 0, -3, 0)
    expect(int(keys) not in (-1, ours), f"another session keyring than {ours}, seen {keys}")


def test_hidden_processes(case):
    """In a /proc that shows each user only his own processes."""
    target, _ = counter(case, usual(case), **FEW, options=[
        "--mount", "type=proc,src=proc,dst=/proc,options=nosuid:noexec:nodev:hidepid=2"])
    expect("hidepid=" in machine.read(f"/proc/{target.pid}/mountinfo"), "hidepid in the target")


def test_together(case):
    """Reading a target's filters and holding its processes still are for one tracer at a time."""
    save(case, "one", **FEW)
    target = case.target(usual(case), "busybox", **FEW)
    with concurrent.futures.ThreadPoolExecutor(3) as pool:
        copies = list(pool.map(lambda _: case.restore_counting(target), range(3)))
    for copy in copies:
        copy.expect_count(1)


def cases():
    yield "more than the target: capabilities", test_capabilities
    yield "more than the target: users and groups", test_ids
    yield "more than the target: no_new_privs, no filter", test_flags
    yield "more than the target: files with rights, devices", test_files
    yield "more than the target: open files, devices, IPC", test_open_files
    yield "another seccomp filter than the target's", test_other_filter
    yield "a target with few rights", test_few_rights
    yield "a target with few rights, read-only", functools.partial(
        test_few_rights, read_only=True, tmpfs=["/tmp"])
    yield "a target with few rights, in a user namespace", functools.partial(
        test_few_rights, userns=True, read_only=True, tmpfs=["/tmp"])
    yield "root that became another user", test_dropped
    yield "a program with file capabilities", test_program_capabilities
    yield "a program with file capabilities, its raw socket", test_program_socket
    yield "a program with file capabilities, its port", test_program_port
    yield "a /proc with hidepid", test_hidden_processes
    yield "three restores into one target at once", test_together
    yield "keys and groups of a session", test_session
