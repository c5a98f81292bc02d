#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The workloads of state.py: state-workload.py KIND DIRECTORY.

Each sets something up, prints "ready", and on SIGUSR1 checks it and prints "ok N", or what is wrong.
"""
import contextlib
import ctypes
import fcntl
import itertools
import mmap
import os
import queue
import select
import signal
import socket
import struct
import subprocess
import sys
import threading
import time

libc = ctypes.CDLL(None, use_errno=True)
HELD = []  # what has to stay open


class Unavailable(Exception):
    """This machine lacks what the kind is about."""


def mount(*arguments):
    done = subprocess.run(["mount", *arguments], capture_output=True, text=True, check=False)
    if done.returncode:
        raise Unavailable(done.stderr.strip())


def mount_tmpfs(directory):
    mount("-t", "tmpfs", "none", directory)


def mount_bind(directory):
    mount("--bind", "/usr", directory)


def mount_proc(directory):
    mount("-t", "proc", "none", directory)


def mount_overlay(directory):
    mount("-t", "overlay", "-o", "lowerdir=/usr:/etc", "none", directory)


def mount_read_only(directory):
    mount("-o", "remount,bind,ro", os.path.dirname(directory) + "/machine")


def unmount(directory):
    subprocess.run(["umount", os.path.dirname(directory) + "/machine"], check=True)


# ---- limits that a program puts on itself ----

MDWE, SPECULATION, STORE_BYPASS, SPECULATION_OFF = 65, 53, 0, 4
CLOCK, CLOCK_DENIED, BROKEN_MEMORY = 26, 2, 33
NO_NEW_PRIVILEGES, CREATE_RULESET, RESTRICT_SELF = 38, 444, 446
FILES, NETWORK = 0, 1  # the words of a Landlock ruleset


def call(function, *arguments):
    result = function(*[ctypes.c_long(a) if isinstance(a, int) else a for a in arguments])
    if result < 0:
        raise Unavailable(f"{arguments}: {os.strerror(ctypes.get_errno())}")
    return result


def clock_limit():
    value = ctypes.c_int()
    libc.prctl(25, ctypes.byref(value), 0, 0, 0)
    return value.value


def limits():
    return [libc.prctl(66, 0, 0, 0, 0), libc.prctl(52, STORE_BYPASS, 0, 0, 0) & 0x1c,
            libc.prctl(34, 0, 0, 0, 0), clock_limit()]


def limit_memory(_):
    call(libc.prctl, MDWE, 1, 0, 0, 0)
    HELD.append(limits())


def check_limits(_):
    assert limits() == HELD[0], (limits(), HELD[0])


def limit_memory_not_children(_):
    call(libc.prctl, MDWE, 3, 0, 0, 0)
    HELD.append(limits())


def limit_processor(_):
    try:
        call(libc.prctl, SPECULATION, STORE_BYPASS, SPECULATION_OFF, 0, 0)
    except Unavailable:
        pass
    call(libc.prctl, BROKEN_MEMORY, 1, 1, 0, 0)
    HELD.append(limits())


def clock_in_child(_):
    """Of a process that waits by read(2), which needs no clock."""
    asked, answer = os.pipe(), os.pipe()
    if os.fork() == 0:
        libc.prctl(CLOCK, CLOCK_DENIED, 0, 0, 0)
        while os.read(asked[0], 1):
            os.write(answer[1], bytes([clock_limit()]))
    HELD.extend([asked[1], answer[0]])
    check_clock_in_child(_)


def check_clock_in_child(_):
    os.write(HELD[0], b"?")
    assert os.read(HELD[1], 1)[0] == CLOCK_DENIED
    assert clock_limit() == 1


def dispatch(_):
    HELD.append(ctypes.c_byte(0))  # which lets all calls through
    call(libc.prctl, 59, 1, 0, 0, ctypes.byref(HELD[0]))


def restrict(word):
    ruleset = (ctypes.c_uint64 * 2)()
    ruleset[word] = 1
    call(libc.prctl, NO_NEW_PRIVILEGES, 1, 0, 0, 0)
    descriptor = call(libc.syscall, CREATE_RULESET, ruleset, 16, 0)
    call(libc.syscall, RESTRICT_SELF, descriptor, 0)
    os.close(descriptor)


def landlock_files(_):
    restrict(FILES)


def landlock_network(_):
    restrict(NETWORK)


def landlock_thread(_):
    done = queue.Queue()

    def work():
        try:
            restrict(FILES)
        except Unavailable as reason:
            done.put(reason)
        done.put(None)
        signal.pause()

    threading.Thread(target=work, daemon=True).start()
    reason = done.get()
    if reason:
        raise reason


def landlock_child(_):
    read, write = os.pipe()
    if os.fork() == 0:
        restrict(FILES)
        os.close(write)
        while True:
            signal.pause()
    os.close(write)
    os.read(read, 1)
    os.close(read)


# ---- what a process has asked the kernel for ----

def memory_policy():
    mode, nodes = ctypes.c_int(), (ctypes.c_uint64 * 16)()
    libc.syscall(239, ctypes.byref(mode), nodes, 1024, None, 0)
    return mode.value, nodes[0]


def locked_kilobytes():
    with open("/proc/self/status", encoding="ascii") as status:
        return [int(line.split()[1]) for line in status if line.startswith("VmLck")][0]


def new_memory():
    """Whether it is locked, and whether it is there before somebody uses it."""
    before, present = locked_kilobytes(), (ctypes.c_ubyte * 256)()
    with mmap.mmap(-1, 1 << 20) as memory:
        address = ctypes.addressof(ctypes.c_char.from_buffer(memory))
        call(libc.mincore, address, 1 << 20, present)
        return locked_kilobytes() >= before + 1024, all(present)


def text_of(name):
    with open("/proc/self/" + name, encoding="ascii") as file:
        return file.read().split(" ", 1)[-1]  # an autogroup has a number of its own


def requests():
    return [memory_policy(), new_memory(), libc.prctl(68, 0, 0, 0, 0),
            text_of("coredump_filter"), text_of("autogroup")]


def process_requests(_):
    call(libc.syscall, 238, 2, ctypes.byref(ctypes.c_uint64(1)), 64)
    call(libc.mlockall, 2)
    libc.prctl(67, 1, 0, 0, 0)
    for name, value in (("coredump_filter", "0x7f"), ("autogroup", "5")):
        with open("/proc/self/" + name, "w", encoding="ascii") as file:
            file.write(value)
    HELD.append(requests())


def check_process_requests(_):
    assert requests() == HELD[0], (requests(), HELD[0])


def lock_on_fault(_):
    call(libc.mlockall, 2 | 4)


def check_lock_on_fault(_):
    assert new_memory() == (True, False), new_memory()


def process_keyring(_):
    call(libc.syscall, 248, ctypes.c_char_p(b"user"), ctypes.c_char_p(b"stasis-test"),
         ctypes.c_char_p(b"key"), 3, -2)


def many_threads(_):
    """All of them have what the process had asked for before."""
    call(libc.prctl, BROKEN_MEMORY, 1, 1, 0, 0)
    asked, answer = os.pipe(), os.pipe()

    def work():
        while os.read(asked[0], 1):
            os.write(answer[1], bytes([libc.prctl(34, 0, 0, 0, 0)]))

    for _ in range(60):
        threading.Thread(target=work, daemon=True).start()
    HELD.extend([asked[1], answer[0]])


def check_many_threads(_):
    for _ in range(300):
        os.write(HELD[0], b"?")
        assert os.read(HELD[1], 1)[0] == 1


# ---- sockets ----

# (level, option, value) of listening and connected TCP sockets, UDP sockets, and others
TCP = [(1, 35, 1), (1, 40, 1), (1, 47, 100000), (6, 7, 3), (6, 8, 33), (6, 9, 7), (6, 18, 12345),
       (6, 25, 4242), (6, 27, 1), (6, 36, 1)]
LISTENING = [(6, 2, 1000), (6, 23, 16)]
UDP = [(1, 29, 1), (1, 37, 16 + 8), (1, 60, 1), (17, 103, 500), (17, 104, 1)]
INTERNET = [(0, 10, 2), (0, 11, 1), (0, 12, 1), (0, 13, 1), (0, 19, 1), (0, 24, 1)]
INTERNET_6 = [(41, 16, 33), (41, 23, 2), (41, 25, 1), (41, 51, 1), (41, 62, 1), (41, 66, 1),
              (41, 67, 8)]
MULTICAST = [(0, 33, 9), (0, 34, 0), (0, 49, 0)]
MULTICAST_6 = [(41, 17, 1), (41, 18, 7), (41, 19, 0)]
PAIR = [(1, 42, 3), (1, 76, 1)]
NETLINK = [(270, 5, 1), (270, 10, 1), (270, 11, 1)]


def set_options(one, *groups):
    for level, option, value in [entry for group in groups for entry in group]:
        before = one.getsockopt(level, option, 16)
        one.setsockopt(level, option, value)
        assert before != one.getsockopt(level, option, 16), (level, option)
        HELD.append((one, level, option, one.getsockopt(level, option, 16)))


def socket_options(_):
    for family, address, more in ((socket.AF_INET, "127.0.0.1", []),
                                  (socket.AF_INET6, "::1", INTERNET_6)):
        server = socket.create_server((address, 0), family=family)
        client = socket.create_connection(server.getsockname()[:2])
        accepted = server.accept()[0]
        datagrams = socket.socket(family, socket.SOCK_DGRAM)
        datagrams.bind((address, 0))
        set_options(server, TCP, LISTENING, INTERNET, more)
        set_options(client, TCP, INTERNET, more)
        set_options(accepted, INTERNET, more)
        set_options(datagrams, UDP, INTERNET, more, MULTICAST_6 if more else MULTICAST)
    pair = socket.socketpair()
    HELD.append((pair[0], 1, 3, pair[0].getsockopt(1, 3, 16)))
    set_options(pair[1], PAIR)
    set_options(socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, 0), NETLINK)


def check_socket_options(_):
    lost = [(one, level, option) for one, level, option, value in HELD
            if one.getsockopt(level, option, 16) != value]
    assert not lost, lost


GROUP = struct.pack("=4s4si", socket.inet_aton("239.7.7.7"), bytes(4), 1)
GROUP_6 = socket.inet_pton(socket.AF_INET6, "ff02::7:7") + struct.pack("=i", 1)


def multicast(_):
    """One socket that has joined a group, one that has not, and one of IPv6."""
    for _ in range(2):
        HELD.append(socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
        HELD[-1].bind(("", 0))
        HELD[-1].setsockopt(0, 49, 0)  # nothing but its own groups
    HELD[0].setsockopt(0, 35, GROUP)
    HELD.append(socket.socket(socket.AF_INET6, socket.SOCK_DGRAM))
    HELD[2].setsockopt(41, 20, GROUP_6)
    check_multicast(_)


def hears(receiver, seconds):
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
        sender.setsockopt(0, 32, struct.pack("=4s4si", bytes(4), bytes(4), 1))
        sender.sendto(b"!", ("239.7.7.7", receiver.getsockname()[1]))
    return bool(select.select([receiver], [], [], seconds)[0]) and receiver.recv(9) == b"!"


def check_multicast(_):
    assert hears(HELD[0], 20)
    assert not hears(HELD[1], 0.2)
    HELD[2].setsockopt(41, 21, GROUP_6)  # only a member can leave
    HELD[2].setsockopt(41, 20, GROUP_6)


def multicast_source(_):
    HELD.append(socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
    HELD[0].setsockopt(0, 39, socket.inet_aton("232.7.7.7") + socket.inet_aton("127.0.0.1") * 2)


def kernel_tls(_):
    server = socket.create_server(("127.0.0.1", 0))
    HELD.extend([socket.create_connection(server.getsockname()), server.accept()])
    try:
        HELD[0].setsockopt(6, 31, b"tls")
    except OSError as error:
        raise Unavailable(f"TLS of the kernel: {error}") from None


# ---- what waits to be read ----

def write_lease(directory):
    fcntl.fcntl(os.open(directory + "/leased", os.O_CREAT | os.O_RDWR), fcntl.F_SETLEASE, fcntl.F_WRLCK)


def unread_events(directory):
    HELD.append(call(libc.syscall, 294, 0))
    call(libc.inotify_add_watch, HELD[0], ctypes.c_char_p(directory.encode()), 0x100)
    os.close(os.open(directory + "/new", os.O_CREAT))


def unread_datagram(_):
    HELD.append(socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
    HELD[0].bind(("127.0.0.1", 0))
    HELD[0].sendto(b"!", HELD[0].getsockname())


# ---- FIFOs ----

def state_of(reader):
    poll = select.poll()
    poll.register(reader, select.POLLIN)
    return [event for _, event in poll.poll(0)]


def fifo_quiet(directory):
    """One that blocks, one that doesn't; no writer has come."""
    for name in ("one", "two"):
        os.mkfifo(f"{directory}/{name}")
        HELD.append(os.open(f"{directory}/{name}", os.O_RDONLY | os.O_NONBLOCK))
    os.set_blocking(HELD[1], True)


def check_fifo_quiet(directory):
    assert [state_of(reader) for reader in HELD] == [[], []], [state_of(r) for r in HELD]
    assert [os.get_blocking(reader) for reader in HELD] == [False, True]
    # A writer is still noticed, when it comes and when it goes.
    new = os.open(f"{directory}/one", os.O_RDONLY | os.O_NONBLOCK)
    writer = os.open(f"{directory}/one", os.O_WRONLY)
    os.write(writer, b"!")
    assert state_of(HELD[0]) == [select.POLLIN] and os.read(HELD[0], 9) == b"!"
    os.close(writer)
    assert state_of(HELD[0]) == [select.POLLHUP]
    os.close(HELD[0])
    os.close(new)
    HELD[0] = os.open(f"{directory}/one", os.O_RDONLY | os.O_NONBLOCK)


def fifo_left(directory):
    """A writer has come and gone; from another it has data."""
    for name, data in (("one", b""), ("two", b"data")):
        os.mkfifo(f"{directory}/{name}")
        HELD.append(os.open(f"{directory}/{name}", os.O_RDONLY | os.O_NONBLOCK))
        writer = os.open(f"{directory}/{name}", os.O_WRONLY)
        os.write(writer, data)
        os.close(writer)


def check_fifo_left(_):
    assert state_of(HELD[0]) == [select.POLLHUP]
    assert state_of(HELD[1]) == [select.POLLHUP | select.POLLIN]


# ---- what an IPC namespace has ----

def message_queue(_):
    """Nobody has it open."""
    name = ctypes.c_char_p(b"jobs")
    queue_ = call(libc.syscall, 240, name, os.O_CREAT | os.O_RDWR, 0o600, None)
    call(libc.syscall, 242, queue_, ctypes.c_char_p(b"job"), 3, 1, None)
    os.close(queue_)


def attach():
    libc.shmat.restype = ctypes.c_void_p
    return libc.shmat(HELD[0], None, 0)


def system_v(_):
    """Nobody is attached to the segment."""
    HELD.append(libc.shmget(0, 4096, 0o1600))
    address = attach()
    ctypes.memmove(address, b"kept", 5)
    libc.shmdt(ctypes.c_void_p(address))


def check_system_v(_):
    address = attach()
    assert ctypes.string_at(address) == b"kept"
    libc.shmdt(ctypes.c_void_p(address))


def high_ids(_):
    """The last ids that the machine gives, as after weeks of starting processes."""
    with open("/proc/sys/kernel/pid_max", encoding="ascii") as file:
        last = int(file.read()) - 2
    with open("/proc/sys/kernel/ns_last_pid", "w", encoding="ascii") as file:
        file.write(str(last))
    HELD.append(subprocess.Popen(["sleep", "1000"]))
    threading.Thread(target=signal.pause, daemon=True).start()
    if HELD[0].pid != last + 1:
        raise Unavailable(f"the child has the id {HELD[0].pid}")


def check_high_ids(_):
    assert HELD[0].poll() is None and threading.active_count() == 2


def forked(function):
    pid = os.fork()
    if pid == 0:
        function()
        os._exit(0)
    return pid


# A restore begins to look for the ids of its own helpers above this one.
DAEMON = 300


def adopted_daemon(_):
    """It has the highest id, and is in the session of another child."""
    ready = os.pipe()

    def be_daemon():
        while os.getppid() != HELD[0]:
            os.sched_yield()
        os.write(ready[1], b"1")
        signal.pause()

    def fork_daemon():
        with open("/proc/sys/kernel/ns_last_pid", "w", encoding="ascii") as file:
            file.write(str(DAEMON - 1))
        forked(be_daemon)

    def lead_session():
        os.setsid()
        os.waitpid(forked(fork_daemon), 0)
        signal.pause()

    call(libc.prctl, 36, 1, 0, 0, 0)  # PR_SET_CHILD_SUBREAPER
    HELD.append(os.getpid())
    HELD.append(forked(lead_session))
    os.read(ready[0], 1)


def check_adopted_daemon(_):
    with open(f"/proc/{DAEMON}/stat", encoding="ascii") as file:
        parent, _, session = file.read().rpartition(")")[2].split()[1:4]
    assert [int(parent), int(session)] == HELD, (parent, session, HELD)


# ---- kinds that return a function, whose result has to stay the same ----

MMAP, MBIND, MSEAL, PKEY_MPROTECT, PKEY_ALLOC, PKEY_FREE = 9, 237, 462, 329, 330, 331
ADD_KEY, KEYCTL, SCHED_SETATTR, SCHED_GETATTR = 248, 250, 314, 315
PAGE = 4096
libc.syscall.restype = ctypes.c_long


def new_page(access=3):
    return call(libc.syscall, MMAP, 0, PAGE, access, mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS, -1, 0)


def works(*arguments):
    try:
        return call(*arguments) >= 0
    except Unavailable:
        return False


def sealed_memory(_):
    pages = [new_page(), new_page()]
    call(libc.syscall, MSEAL, pages[0], PAGE, 0)
    return lambda: [works(libc.mprotect, page, PAGE, 3) for page in pages]


def protection_keys(_, rights=2):
    """A key that was freed, one that protects a page, and an unused one."""
    keys = [call(libc.syscall, PKEY_ALLOC, 0, each) for each in (0, rights, 0)]
    page, scratch, zeros = new_page(), new_page(), os.open("/dev/zero", os.O_RDONLY)
    ctypes.memset(page, 7, PAGE)
    call(libc.syscall, PKEY_MPROTECT, page, PAGE, 3, keys[1])
    call(libc.syscall, PKEY_FREE, keys[0])
    return lambda: (works(libc.read, zeros, page, 1), [libc.pkey_get(key) for key in keys],
                    [works(libc.syscall, PKEY_MPROTECT, scratch, PAGE, 3, key) for key in range(16)])


def protection_keys_beside_code(directory):
    """The kernel takes the first key for memory that may only be executed."""
    new_page(mmap.PROT_EXEC)
    return protection_keys(directory)


def protection_keys_before_code(directory):
    observe = protection_keys(directory)
    call(libc.syscall, PKEY_ALLOC, 0, 0)
    new_page(mmap.PROT_EXEC)
    return observe


def unreadable_code(_):
    page, pipe = new_page(), os.pipe()
    ctypes.memset(page, 7, PAGE)
    call(libc.syscall, PKEY_MPROTECT, page, PAGE, mmap.PROT_EXEC, call(libc.syscall, PKEY_ALLOC, 0, 0))
    return lambda: works(libc.write, pipe[1], page, 1)


def unreadable_seal(_):
    call(libc.syscall, MSEAL, new_page(0), PAGE, 0)


def attribute_of_link(_):
    os.symlink("nothing", "/dev/shm/link")
    call(libc.lsetxattr, b"/dev/shm/link", b"trusted.a", b"", 0, 0)


def unreadable_key(directory):
    return protection_keys(directory, rights=1)


def huge_pages_on_request(_):
    call(libc.prctl, 41, 1, 2, 0, 0)
    return lambda: libc.prctl(42, 0, 0, 0, 0)


def time_slice(_):
    now = ctypes.create_string_buffer(48)
    call(libc.syscall, SCHED_SETATTR, 0, struct.pack("IIQiIQQQ", 48, 0, 0, os.nice(0), 0, 5000000, 0, 0), 0)
    return lambda: (call(libc.syscall, SCHED_GETATTR, 0, now, 48, 0), now.raw)


def extended_attributes(_):
    paths = ["/dev/shm/folder", "/dev/shm/folder/file", "/dev/shm/fifo", "/dev/shm"]
    os.mkdir(paths[0])
    os.mknod(paths[1])
    os.mkfifo(paths[2])
    for path, value in zip(paths, (b"", b"\0\xff" * 500, b"a", b"b")):
        call(libc.setxattr, path.encode(), b"trusted.\xff", value, len(value), 0)
    return lambda: [os.getxattr(path, b"trusted.\xff") for path in paths]


def packet_headers(_):
    padding = b"\0\0\1\4\0\0\0\0"
    rows = [(socket.socket(), 0, socket.IP_OPTIONS, b"\1" * 40),
            (socket.socket(socket.AF_INET6, socket.SOCK_DGRAM), 41, socket.IPV6_HOPOPTS, padding),
            (socket.socket(socket.AF_INET6), 41, socket.IPV6_DSTOPTS, padding)]
    for one, *option in rows:
        one.setsockopt(*option)
    return lambda: [one.getsockopt(level, name, 64) for one, level, name, _ in rows]


def all_numeric_options(_):
    """Tries every number, so it also finds the options of a newer kernel."""
    # TCP_REPAIR, IPV6_ADDRFORM and IP_OPTIONS are no numbers to keep, UDP_CORK is refused, and
    # TCP_QUICKACK is temporary. Streams have no multicast, and unix sockets ignore SO_REUSEADDR.
    never = {(6, 19), (41, 1), (0, 4), (17, 1), (6, 12)}
    multicast_options = {(0, 34), (0, 49), (41, 19), (41, 29)}
    kinds = [(socket.AF_UNIX, socket.SOCK_STREAM, {(1, 2)})]
    for family in (socket.AF_INET, socket.AF_INET6):
        kinds += [(family, socket.SOCK_STREAM, multicast_options), (family, socket.SOCK_DGRAM, set())]
    changed = {}
    for family, kind, ignored in kinds:
        options = set(itertools.product((0, 1, 6, 17, 41), range(1, 128))) - never - ignored
        for option, value in itertools.product(options, (5000, 0, 1)):
            one = socket.socket(family, kind)
            with contextlib.suppress(OSError):
                before = one.getsockopt(*option)
                one.setsockopt(*option, value)
                if one.getsockopt(*option) != before:
                    changed[family, kind, option] = one, one.getsockopt(*option)
    assert len(changed) > 200
    return lambda: [key for key, (one, value) in changed.items() if one.getsockopt(*key[2]) != value]


def session_keyring(_):
    call(libc.syscall, KEYCTL, 1, 0)  # a new one
    call(libc.syscall, ADD_KEY, b"user", b"name", b"x", 1, -3)
    return lambda: works(libc.syscall, KEYCTL, 10, -3, b"user", b"name", 0)


def processor_time(_):
    while time.process_time() < 0.5:
        pass
    return lambda: time.process_time() >= 0.5


def semaphore_undo(_):
    """Each look undoes the adjustment, as the end of the process would, and makes it again."""
    semaphore = call(libc.semget, 0, 1, 0o600)

    def value_after_undo():
        call(libc.unshare, 0x40000)  # CLONE_SYSVSEM
        value = call(libc.semctl, semaphore, 0, 12)
        call(libc.semop, semaphore, struct.pack("Hhh", 0, 1, 0x1000), 1)
        return value
    return value_after_undo


def unnamed_file(directory):
    files = [os.open(directory, os.O_TMPFILE | os.O_RDWR) for _ in range(2)]

    def link_next():
        with open(files.pop(), "rb") as file:
            return works(libc.linkat, file.fileno(), b"", -1, f"{directory}/{len(files)}".encode(), 0x1000)
    return link_next


def peer_user(_):
    os.seteuid(5)
    HELD.extend(socket.socketpair())
    os.seteuid(0)
    return lambda: HELD[0].getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12)


# ---- more kinds that are refused or reported ----


def thread_keyring(_):
    call(libc.syscall, ADD_KEY, b"user", b"name", b"x", 1, -1)


def corked_datagram(_):
    HELD.append(socket.socket(type=socket.SOCK_DGRAM))
    HELD[0].setsockopt(socket.IPPROTO_UDP, 1, 1)


def unread_error(_):
    HELD.append(socket.socket(type=socket.SOCK_DGRAM))
    HELD[0].connect(("127.0.0.1", 9))
    HELD[0].send(b"x")
    select.select(HELD, [], [])


def unread_empty(_):
    HELD.append(socket.socket(type=socket.SOCK_DGRAM))
    HELD[0].bind(("127.0.0.1", 0))
    HELD[0].sendto(b"", HELD[0].getsockname())


def unread_urgent(_):
    HELD.extend(socket.socketpair())
    call(libc.send, HELD[0].fileno(), b"x", 1, int(socket.MSG_OOB))


def directory_watch(directory):
    call(libc.fcntl, os.open(directory, os.O_RDONLY), fcntl.F_NOTIFY, fcntl.DN_CREATE)


def bound_memory(_):
    call(libc.syscall, MBIND, new_page(), PAGE, 2, ctypes.byref(ctypes.c_long(1)), 64, 0)


def nothing(_):
    pass


CHECKS = {"limit_memory": check_limits, "limit_memory_not_children": check_limits,
          "limit_processor": check_limits, "clock_in_child": check_clock_in_child,
          "socket_options": check_socket_options, "multicast": check_multicast,
          "system_v": check_system_v,
          "process_requests": check_process_requests, "many_threads": check_many_threads,
          "lock_on_fault": check_lock_on_fault,
          "high_ids": check_high_ids, "adopted_daemon": check_adopted_daemon,
          "fifo_quiet": check_fifo_quiet, "fifo_left": check_fifo_left}


def main():
    kind, directory = sys.argv[1:]
    answers = 0
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1, signal.SIGTERM])
    try:
        observe = globals()[kind](directory) or (lambda: None)
        before = observe()
    except Unavailable as reason:
        print("skip:", reason, flush=True)
    print("ready", flush=True)
    while signal.sigwait([signal.SIGUSR1, signal.SIGTERM]) == signal.SIGUSR1:
        answers += 1
        try:
            CHECKS.get(kind, nothing)(directory)
            assert (now := observe()) == before, (before, now)
            print("ok", answers, flush=True)
        except (AssertionError, OSError) as error:
            print(f"wrong: {error!r}", flush=True)


main()
