#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The workloads of state.py: state-workload.py KIND DIRECTORY.

Each sets something up, prints "ready", and on SIGUSR1 checks it and prints "ok N", or what is wrong.
"""
import concurrent.futures
import ctypes
import fcntl
import mmap
import os
import select
import resource
import signal
import struct
import subprocess
import sys
import threading
import time

sys.dont_write_bytecode = True
import state_files  # noqa: E402
import state_sockets  # noqa: E402
from state_calls import KEPT, Unavailable, call, libc, works  # noqa: E402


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


def clock_limit():
    value = ctypes.c_int()
    libc.prctl(25, ctypes.byref(value), 0, 0, 0)
    return value.value


def limits():
    return [libc.prctl(66, 0, 0, 0, 0), libc.prctl(52, STORE_BYPASS, 0, 0, 0) & 0x1c,
            libc.prctl(34, 0, 0, 0, 0), clock_limit()]


def limit_memory(_):
    call(libc.prctl, MDWE, 1, 0, 0, 0)
    KEPT.append(limits())


def check_limits(_):
    assert limits() == KEPT[0], (limits(), KEPT[0])


def limit_memory_not_children(_):
    call(libc.prctl, MDWE, 3, 0, 0, 0)
    KEPT.append(limits())


def limit_processor(_):
    try:
        call(libc.prctl, SPECULATION, STORE_BYPASS, SPECULATION_OFF, 0, 0)
    except Unavailable:
        pass
    call(libc.prctl, BROKEN_MEMORY, 1, 1, 0, 0)
    KEPT.append(limits())


def clock_in_child(_):
    """Of a process that waits by read(2), which needs no clock."""
    asked, answer = os.pipe(), os.pipe()
    if os.fork() == 0:
        libc.prctl(CLOCK, CLOCK_DENIED, 0, 0, 0)
        while os.read(asked[0], 1):
            os.write(answer[1], bytes([clock_limit()]))
    KEPT.extend([asked[1], answer[0]])
    check_clock_in_child(_)


def check_clock_in_child(_):
    os.write(KEPT[0], b"?")
    assert os.read(KEPT[1], 1)[0] == CLOCK_DENIED
    assert clock_limit() == 1


def dispatch(_):
    KEPT.append(ctypes.c_byte(0))  # which lets all calls through
    call(libc.prctl, 59, 1, 0, 0, ctypes.byref(KEPT[0]))


def restrict(word, without_new_privileges=True):
    ruleset = (ctypes.c_uint64 * 2)()
    ruleset[word] = 1
    if without_new_privileges:
        call(libc.prctl, NO_NEW_PRIVILEGES, 1, 0, 0, 0)
    descriptor = call(libc.syscall, CREATE_RULESET, ruleset, 16, 0)
    call(libc.syscall, RESTRICT_SELF, descriptor, 0)
    os.close(descriptor)


def landlock_files(_):
    restrict(FILES)


def no_more_threads(_):
    """As HAProxy does it."""
    os.setuid(33)
    call(libc.prctl, 38, 1, 0, 0, 0)  # PR_SET_NO_NEW_PRIVS
    resource.setrlimit(resource.RLIMIT_NPROC, (0, 0))
    return lambda: resource.getrlimit(resource.RLIMIT_NPROC)


def landlock_network(_):
    restrict(NETWORK)


SECOND_THREAD = concurrent.futures.ThreadPoolExecutor(1)


def in_second_thread(function, *arguments):
    return SECOND_THREAD.submit(function, *arguments).result()


def landlock_thread(_):
    in_second_thread(restrict, FILES)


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
    KEPT.append(requests())


def check_process_requests(_):
    assert requests() == KEPT[0], (requests(), KEPT[0])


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
    KEPT.extend([asked[1], answer[0]])


def check_many_threads(_):
    for _ in range(300):
        os.write(KEPT[0], b"?")
        assert os.read(KEPT[1], 1)[0] == 1


# ---- what waits to be read ----

def write_lease(directory):
    fcntl.fcntl(os.open(directory + "/leased", os.O_CREAT | os.O_RDWR), fcntl.F_SETLEASE, fcntl.F_WRLCK)


def unread_events(directory):
    KEPT.append(call(libc.syscall, 294, 0))
    call(libc.inotify_add_watch, KEPT[0], ctypes.c_char_p(directory.encode()), 0x100)
    os.close(os.open(directory + "/new", os.O_CREAT))


# ---- FIFOs ----

def state_of(reader):
    poll = select.poll()
    poll.register(reader, select.POLLIN)
    return [event for _, event in poll.poll(0)]


def fifo_quiet(directory):
    """One that blocks, one that doesn't; no writer has come."""
    for name in ("one", "two"):
        os.mkfifo(f"{directory}/{name}")
        KEPT.append(os.open(f"{directory}/{name}", os.O_RDONLY | os.O_NONBLOCK))
    os.set_blocking(KEPT[1], True)


def check_fifo_quiet(directory):
    assert [state_of(reader) for reader in KEPT] == [[], []], [state_of(r) for r in KEPT]
    assert [os.get_blocking(reader) for reader in KEPT] == [False, True]
    # A writer is still noticed, when it comes and when it goes.
    new = os.open(f"{directory}/one", os.O_RDONLY | os.O_NONBLOCK)
    writer = os.open(f"{directory}/one", os.O_WRONLY)
    os.write(writer, b"!")
    assert state_of(KEPT[0]) == [select.POLLIN] and os.read(KEPT[0], 9) == b"!"
    os.close(writer)
    assert state_of(KEPT[0]) == [select.POLLHUP]
    os.close(KEPT[0])
    os.close(new)
    KEPT[0] = os.open(f"{directory}/one", os.O_RDONLY | os.O_NONBLOCK)


def fifo_left(directory):
    """A writer has come and gone; from another it has data."""
    for name, data in (("one", b""), ("two", b"data")):
        os.mkfifo(f"{directory}/{name}")
        KEPT.append(os.open(f"{directory}/{name}", os.O_RDONLY | os.O_NONBLOCK))
        writer = os.open(f"{directory}/{name}", os.O_WRONLY)
        os.write(writer, data)
        os.close(writer)


def check_fifo_left(_):
    assert state_of(KEPT[0]) == [select.POLLHUP]
    assert state_of(KEPT[1]) == [select.POLLHUP | select.POLLIN]


# ---- what an IPC namespace has ----

def message_queue(_):
    """Nobody has it open."""
    name = ctypes.c_char_p(b"jobs")
    queue_ = call(libc.syscall, 240, name, os.O_CREAT | os.O_RDWR, 0o600, None)
    call(libc.syscall, 242, queue_, ctypes.c_char_p(b"job"), 3, 1, None)
    os.close(queue_)


def attach():
    libc.shmat.restype = ctypes.c_void_p
    return libc.shmat(KEPT[0], None, 0)


def system_v(_):
    """Nobody is attached to the segment."""
    KEPT.append(libc.shmget(0, 4096, 0o1600))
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
    KEPT.append(subprocess.Popen(["sleep", "1000"]))
    threading.Thread(target=signal.pause, daemon=True).start()
    if KEPT[0].pid != last + 1:
        raise Unavailable(f"the child has the id {KEPT[0].pid}")


def check_high_ids(_):
    assert KEPT[0].poll() is None and threading.active_count() == 2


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
        while os.getppid() != KEPT[0]:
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
    KEPT.append(os.getpid())
    KEPT.append(forked(lead_session))
    os.read(ready[0], 1)


def check_adopted_daemon(_):
    with open(f"/proc/{DAEMON}/stat", encoding="ascii") as file:
        parent, _, session = file.read().rpartition(")")[2].split()[1:4]
    assert [int(parent), int(session)] == KEPT, (parent, session, KEPT)


# ---- kinds that return a function, whose result has to stay the same ----

MMAP, MBIND, MSEAL, PKEY_MPROTECT, PKEY_ALLOC, PKEY_FREE = 9, 237, 462, 329, 330, 331
ADD_KEY, KEYCTL, SCHED_SETATTR, SCHED_GETATTR = 248, 250, 314, 315
PAGE = 4096


def allocate_key(rights=0):
    try:
        return call(libc.syscall, PKEY_ALLOC, 0, rights)
    except Unavailable:
        raise Unavailable("this machine has no protection keys") from None


def new_page(access=3):
    return call(libc.syscall, MMAP, 0, PAGE, access, mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS, -1, 0)


def sealed_memory(_):
    pages = [new_page(), new_page()]
    call(libc.syscall, MSEAL, pages[0], PAGE, 0)
    return lambda: [works(libc.mprotect, page, PAGE, 3) for page in pages]


def sealed_vdso(_):
    libc.getauxval.restype = ctypes.c_long
    start = libc.getauxval(33)  # AT_SYSINFO_EHDR
    length = int(text_of("maps").split(f"{start:x}-")[1].split()[0], 16) - start
    call(libc.syscall, MSEAL, start, length, 0)
    return lambda: works(libc.mprotect, start, length, mmap.PROT_READ | mmap.PROT_EXEC)


def mapping_locked_on_fault(_):
    call(libc.mlock2, new_page(), PAGE, 1)
    return locked_kilobytes


def protection_keys(_, rights=2):
    """A key that was freed, one that protects a page, and an unused one."""
    keys = [allocate_key(each) for each in (0, rights, 0)]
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
    allocate_key()
    new_page(mmap.PROT_EXEC)
    return observe


def unreadable_code(_):
    page, pipe = new_page(), os.pipe()
    ctypes.memset(page, 7, PAGE)
    call(libc.syscall, PKEY_MPROTECT, page, PAGE, mmap.PROT_EXEC, allocate_key())
    return lambda: works(libc.write, pipe[1], page, 1)


def unreadable_seal(_):
    call(libc.syscall, MSEAL, new_page(0), PAGE, 0)


def attribute_of_link(_):
    os.symlink("nothing", "/dev/shm/link")
    call(libc.lsetxattr, b"/dev/shm/link", b"trusted.a", b"", 0, 0)
    return lambda: os.listxattr("/dev/shm/link", follow_symlinks=False)


def odd_shared_files(_):
    """An exabyte of holes, a large file, a device, and the file of a closed socket."""
    sparse, large = (os.open(f"/dev/shm/{name}", os.O_RDWR | os.O_CREAT) for name in ("sparse", "large"))
    os.pwrite(sparse, b"end", 1 << 44)
    os.ftruncate(sparse, 1 << 60)
    os.write(large, os.urandom(40 << 20))
    os.mknod("/dev/shm/device", 0o20600, os.makedev(1, 3))
    os.mknod("/dev/shm/socket", 0o140600)
    return lambda: (sorted(os.listdir("/dev/shm")), os.pread(sparse, 9, 1 << 44), hash(os.pread(large, 1 << 26, 0)))


def unreadable_key(directory):
    return protection_keys(directory, rights=1)


def huge_pages_on_request(_):
    call(libc.prctl, 41, 1, 2, 0, 0)
    return lambda: libc.prctl(42, 0, 0, 0, 0)


def many_groups(_):
    os.setgroups(range(10**9, 10**9 + 800))


def open_shared_memory(_):
    memory = mmap.mmap(-1, PAGE)
    start = ctypes.addressof(ctypes.c_char.from_buffer(memory))
    file = os.open(f"/proc/self/map_files/{start:x}-{start + PAGE:x}", os.O_RDWR)
    return lambda: os.pwrite(file, data := os.urandom(8), 0) and memory[:8] == data


def file_of_ended_child(_):
    child = forked(os.getpid)
    os.open(f"/proc/{child}/status", os.O_RDONLY)
    os.waitpid(child, 0)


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


def session_keyring(_):
    call(libc.syscall, KEYCTL, 1, 0)  # a new one
    call(libc.syscall, ADD_KEY, b"user", b"name", b"x", 1, -3)
    return lambda: works(libc.syscall, KEYCTL, 10, -3, b"user", b"name", 0)


def second_thread_keyring(directory):
    in_second_thread(thread_keyring, directory)
    return lambda: in_second_thread(works, libc.syscall, KEYCTL, 10, -1, b"user", b"name", 0)


def second_thread_setting(_):
    in_second_thread(call, libc.prctl, BROKEN_MEMORY, 1, 1, 0, 0)
    return lambda: in_second_thread(limits)


def privileged_landlock(_):
    restrict(FILES, without_new_privileges=False)
    return lambda: os.system("true")


def second_thread_landlock(directory):
    call(libc.prctl, NO_NEW_PRIVILEGES, 1, 0, 0, 0)
    landlock_thread(directory)
    return lambda: in_second_thread(os.system, "true")


def security_label(_):
    file = os.memfd_create("a")
    call(libc.fsetxattr, file, b"security.a", b"", 0, 0)
    return lambda: os.listxattr(file)


def start_time(_):
    return lambda: text_of("stat").rpartition(")")[2].split()[19]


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


# ---- more kinds that are refused or reported ----


def attribute_of_memory_file(_):
    call(libc.fsetxattr, os.memfd_create("a"), b"trusted.a", b"", 0, 0)


def attribute_of_deleted_file(directory):
    call(libc.fsetxattr, os.open(directory, os.O_TMPFILE | os.O_RDWR), b"trusted.a", b"", 0, 0)


def second_thread(_):
    in_second_thread(os.getpid)


def thread_keyring(_):
    call(libc.syscall, ADD_KEY, b"user", b"name", b"x", 1, -1)


def directory_watch(directory):
    call(libc.fcntl, os.open(directory, os.O_RDONLY), fcntl.F_NOTIFY, fcntl.DN_CREATE)


def bound_memory(_):
    call(libc.syscall, MBIND, new_page(), PAGE, 2, ctypes.byref(ctypes.c_long(1)), 64, 0)


def nothing(_):
    pass


check_limit_memory = check_limit_memory_not_children = check_limit_processor = check_limits


def main():
    kind, directory = sys.argv[1:]
    functions, answers = {**globals(), **vars(state_sockets), **vars(state_files)}, 0
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1, signal.SIGTERM])
    try:
        observe = functions[kind](directory) or (lambda: None)
        before = observe()
    except Unavailable as reason:
        print("skip:", reason, flush=True)
    print("ready", flush=True)
    while signal.sigwait([signal.SIGUSR1, signal.SIGTERM]) == signal.SIGUSR1:
        answers += 1
        try:
            functions.get(f"check_{kind}", nothing)(directory)
            assert (now := observe()) == before, (before, now)
            print("ok", answers, flush=True)
        except (AssertionError, OSError) as error:
            print(f"wrong: {error!r}", flush=True)


main()
