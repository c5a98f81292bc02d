# SPDX-License-Identifier: Apache-2.0
"""The workloads of state.py with terminals, files of /proc, and files in /dev/shm."""
import contextlib
import ctypes
import fcntl
import itertools
import mmap
import os
import queue
import select
import signal
import stat
import struct
import termios
import threading
import time

from state_calls import KEPT, call, libc


def read_exactly(fd, count):
    data = b""
    while len(data) < count and select.select([fd], [], [], 5)[0]:
        data += os.read(fd, 65536)
    return data


def terminal_data(_):
    """Both directions have unread data. The input has a line, one ended by EOF, and a part of one."""
    master, slave = os.openpty()

    def fill():
        os.write(slave, b"out\n" * 500)
        os.write(master, b"line\nended\x04\x16\x7fpart")
        assert select.select([slave], [], [], 5)[0]

    def empty_and_fill():
        os.write(master, b"\n")
        lines = [read_exactly(slave, 1) for _ in range(3)]
        output = read_exactly(master, 2500)
        while not output.endswith(b"part\r\n") and (more := read_exactly(master, 1)):
            output += more
        fill()
        return lines, output, termios.tcgetattr(slave)
    fill()
    return empty_and_fill


def terminal_for_reading(_):
    """The only descriptor of the slave is open for reading."""
    master, first = os.openpty()
    KEPT.append(os.open(os.ttyname(first), os.O_RDONLY | os.O_NOCTTY))
    os.write(first, b"output")
    os.close(first)
    assert select.select([master], [], [], 5)[0]
    return lambda: select.select([master], [], [], 5)[0] and fcntl.ioctl(master, termios.FIONREAD, bytes(4))


def full_terminal(_):
    """More output than can be put back. The source keeps all of it."""
    master, slave = os.openpty()
    os.set_blocking(slave, False)

    def fill():
        KEPT[:] = [b""]
        with contextlib.suppress(BlockingIOError):
            for number in itertools.count():
                line = b"%79d " % number
                KEPT[0] += line[:os.write(slave, line)]

    def empty_and_fill():
        same = read_exactly(master, len(KEPT[0])) == KEPT[0]
        fill()
        return same
    fill()
    return empty_and_fill


def closed_terminal(_):
    os.close(os.openpty()[1])


def in_thread(function, stays):
    done = threading.Event()

    def work():
        function()
        done.set()
        time.sleep(9999 if stays else 0)
    thread = threading.Thread(target=work, daemon=True)
    thread.start()
    done.wait()
    while not stays and os.path.exists(f"/proc/self/task/{thread.native_id}"):
        time.sleep(0.01)


def proc_file_of_thread(_):
    in_thread(lambda: os.open("/proc/thread-self/stat", os.O_RDONLY), stays=True)


def proc_file_by_thread_id(_):
    in_thread(lambda: os.open(f"/proc/{threading.get_native_id()}/stat", os.O_RDONLY), stays=True)


def proc_file_of_descriptor(_):
    os.dup2(0, 50)
    os.open("/proc/self/fdinfo/50", os.O_RDONLY)
    os.close(50)


def file_of_first_thread(_):
    fd = os.open("/proc/thread-self/comm", os.O_RDONLY)
    return lambda: os.pread(fd, 100, 0)


def timer_of_ended_thread(_):
    timer, thread_id = ctypes.c_void_p(), 4

    def create():
        event = struct.pack("qiii44x", 0, signal.SIGUSR2, thread_id, threading.get_native_id())
        call(libc.timer_create, time.CLOCK_MONOTONIC, event, ctypes.byref(timer))
    in_thread(create, stays=False)
    return lambda: libc.timer_getoverrun(timer)


def timer_of_thread_clock(_):
    """As a profiler has it. The thread computes until its timer fires."""
    requests, answers = queue.SimpleQueue(), queue.SimpleQueue()

    def profile():
        timer = ctypes.c_void_p()
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGPROF])
        event = struct.pack("qiii44x", 0, signal.SIGPROF, 4, threading.get_native_id())
        call(libc.timer_create, time.CLOCK_THREAD_CPUTIME_ID, event, ctypes.byref(timer))
        while requests.get():
            call(libc.timer_settime, timer, 0, struct.pack("4q", 0, 0, 0, 10**7), None)
            end = time.thread_time() + 1
            while not (fired := signal.sigtimedwait([signal.SIGPROF], 0)) and time.thread_time() < end:
                pass
            answers.put(bool(fired))
    threading.Thread(target=profile, daemon=True).start()
    return lambda: requests.put(True) or answers.get()


def thread_timer(notification):
    event = struct.pack("qiiP40x", 0, signal.SIGPROF, notification, 0)
    in_thread(lambda: call(libc.timer_create, time.CLOCK_THREAD_CPUTIME_ID, event,
                           ctypes.byref(ctypes.c_void_p())), stays=True)


def timer_for_process(_):
    thread_timer(0)  # SIGEV_SIGNAL


def timer_for_function(_):
    thread_timer(2)  # SIGEV_THREAD


def lock_of_mapping(directory):
    with open(f"{directory}/locked", "w+b") as file:
        file.truncate(mmap.PAGESIZE)
        fcntl.flock(file, fcntl.LOCK_EX)
        call(libc.syscall, 9, 0, mmap.PAGESIZE, mmap.PROT_READ, mmap.MAP_SHARED, file.fileno(), 0)


def directory_position(_):
    for number in range(3000):
        os.mknod(f"/dev/shm/{number}")
    KEPT.append(os.scandir("/dev/shm"))
    next(KEPT[-1])


def watch_of_deleted_file(_):
    os.open("/dev/shm/watched", os.O_CREAT)
    call(libc.inotify_add_watch, call(libc.inotify_init), b"/dev/shm/watched", 2)
    os.unlink("/dev/shm/watched")


def special_shared_files(_):
    os.mknod("/dev/shm/whiteout", stat.S_IFCHR, 0)
    os.mkfifo("/dev/shm/fifo")
    os.link("/dev/shm/fifo", "/dev/shm/link")
    os.symlink("nothing", "/dev/shm/symbolic")
    os.link("/dev/shm/symbolic", "/dev/shm/again", follow_symlinks=False)
    return lambda: (os.stat("/dev/shm/whiteout").st_mode, os.lstat("/dev/shm/again").st_nlink,
                    os.path.samefile("/dev/shm/fifo", "/dev/shm/link"))


def mode_of_empty_shm(_):
    os.chmod("/dev/shm", 0o700)
    return lambda: os.stat("/dev/shm").st_mode


def reserved_blocks(_):
    fd = os.open("/dev/shm/reserved", os.O_CREAT | os.O_RDWR)
    os.ftruncate(fd, 64 << 20)
    os.posix_fallocate(fd, 0, 8 << 20)
    return lambda: os.fstat(fd).st_blocks


def flags_of_shared_file(_):
    get_flags, set_flags, no_dump = 0x80086601, 0x40086602, 0x40
    fd = os.open("/dev/shm/flagged", os.O_CREAT)
    call(libc.ioctl, fd, set_flags, ctypes.byref(ctypes.c_int(no_dump)))
    return lambda: fcntl.ioctl(fd, get_flags, bytes(4))


def taken_edge(_):
    epoll, (reader, writer) = select.epoll(), os.pipe()
    os.write(writer, b"x")
    epoll.register(reader, select.EPOLLIN | select.EPOLLET)
    epoll.poll(0)
    return lambda: epoll.poll(0)


def permissions_of_child(_):
    """Parent and child have the same ranges. Each may run code where the other may not."""
    guarded = call(libc.syscall, 9, 0, 5 * mmap.PAGESIZE, 0, mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS, -1, 0)
    pages, (reader, writer) = (guarded + mmap.PAGESIZE, guarded + 3 * mmap.PAGESIZE), os.pipe()

    def protect(*permissions):
        for page, permission in zip(pages, permissions):
            call(libc.mprotect, page, mmap.PAGESIZE, permission)
            ctypes.memset(page, 1, 1)
    protect(3, 7)
    if not (child := os.fork()):
        protect(7, 3)
        os.write(writer, b"x")
        time.sleep(9999)
    os.read(reader, 1)

    def read_permissions():
        with open(f"/proc/{child}/maps", encoding="utf-8") as maps:
            return [line.split()[1] for line in maps if int(line.split("-")[0], 16) in pages]
    return read_permissions


def taken_stop(_):
    child = os.fork() or signal.pause()
    os.kill(child, signal.SIGSTOP)
    os.waitpid(child, os.WUNTRACED)
    return lambda: os.waitpid(child, os.WUNTRACED | os.WNOHANG)


def directory_of_process(_):
    fd = os.open("/proc/self", os.O_RDONLY | os.O_DIRECTORY)
    os.chdir("/proc/self")
    return lambda: ("status" in os.listdir(fd), "status" in os.listdir("."))


def path_of_pipe(_):
    os.open(f"/proc/self/fd/{os.pipe()[0]}", os.O_PATH)


def memory_of_protected_child(_):
    """The child executes a program and then hides its memory, as ssh-agent does."""
    os.setuid(33)
    call(libc.prctl, 4, 1, 0, 0, 0)  # PR_SET_DUMPABLE
    start, ready = os.pipe(), os.pipe()
    child = os.fork()
    if child == 0:
        os.read(start[0], 1)
        os.dup2(ready[1], 1)
        os.execv("/usr/bin/python3", ["python3", "-uc", "import ctypes, signal; "
                                      "print(ctypes.CDLL(None).prctl(4, 0)); signal.pause()"])
    os.open(f"/proc/{child}/mem", os.O_RDWR)
    os.write(start[1], b"x")
    os.read(ready[0], 1)


def replaced_directory(directory):
    os.mkdir(f"{directory}/d")
    os.open(f"{directory}/d", os.O_TMPFILE | os.O_RDWR)
    os.rmdir(f"{directory}/d")
    os.mknod(f"{directory}/d")


def waiting_write(_):
    read, write = os.pipe()
    threading.Thread(target=os.write, args=(write, bytes(1 << 20)), daemon=True).start()
    os.read(read, 1)
    time.sleep(0.1)


def waiting_for_events(_):
    results, epoll = [], libc.epoll_create1(0)

    def wait():
        results.append(libc.epoll_wait(epoll, ctypes.create_string_buffer(12), 1, -1))
    threading.Thread(target=wait, daemon=True).start()
    time.sleep(0.1)
    return lambda: time.sleep(0.5) or list(results)


def directory_created_again(directory):
    names = [f"{directory}/empty", f"{directory}/full"]
    for name in names:
        os.mkdir(name)
        os.open(name, os.O_RDONLY)
        os.chdir(name)
        os.rmdir(name)
        os.mkdir(name)
    os.mknod(f"{directory}/full/new")
    return lambda: [os.listdir(name) for name in names]


def mappings_of_parent(_):
    fd, ready = os.open("/proc/self/smaps_rollup", os.O_RDONLY), os.pipe()
    if os.fork() == 0:
        os.setuid(33)
        os.write(ready[1], b"x")
        time.sleep(1e6)
    os.read(ready[0], 1)
    return lambda: len(os.pread(fd, 9, 0))
