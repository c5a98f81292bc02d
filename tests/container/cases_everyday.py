# SPDX-License-Identifier: Apache-2.0
"""What common programs do in a container, also as a user without capabilities."""
import os
import pathlib

import bed
from cases_shapes import COUNTER, start, there_and_back, usual

from harness import contains, equal, read

SLEEP = ["sleep", "1000000"]
FILE_CAPABILITIES = ["CAP_DAC_OVERRIDE", "CAP_FOWNER"]
COUNT = """
import signal
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
print('ready', flush=True)
for number in range(1, 100):
    signal.sigwait([signal.SIGUSR1])
    check()
    print('ok', number, flush=True)
"""
CHILD = """
import time
child = os.fork() or time.sleep(1e6)
"""
KEPT = {
    "a deleted file in its own directory": """
os.mkdir('/tmp/d', 0o700); os.open('/tmp/d', os.O_TMPFILE | os.O_RDWR)""",
    "a socket that was linked to its name, as by supervisord": """
server = socket.create_server('/tmp/s.7', family=socket.AF_UNIX)
os.link('/tmp/s.7', '/tmp/s'); os.unlink('/tmp/s.7')
def check(): socket.socket(socket.AF_UNIX).connect('/tmp/s'); server.accept()""",
    "socket options that need no capability": """
import contextlib, struct
one, values = socket.socket(type=socket.SOCK_DGRAM), {}
for option in (46, 61, 75, 82):
    with contextlib.suppress(OSError):
        one.setsockopt(1, option, struct.pack('ii', 1, 0))
        values[option] = one.getsockopt(1, option, 8)
def check(): assert values and all(one.getsockopt(1, o, 8) == values[o] for o in values)""",
    "a timer of a child that has ended": CHILD + """
import ctypes
timer = ctypes.c_void_p()
assert ctypes.CDLL(None).timer_create(~child << 3 | 2, None, ctypes.byref(timer)) == 0
os.kill(child, 9); os.wait()""",
    "a file whose mode forbids what it is open for": """
fd = os.open('/tmp/pack', os.O_CREAT | os.O_RDWR, 0o444)
def check(): assert os.write(fd, b'x') and os.fstat(fd).st_mode & 0o777 == 0o444""",
    "a socket without a name in a private directory": """
os.mkdir('/tmp/d', 0o700)
server = socket.create_server('/tmp/d/s', family=socket.AF_UNIX)
os.unlink('/tmp/d/s')
check = server.getsockname""",
    "a masked file and standard devices": """
for name in ('/proc/timer_list', '/proc/keys', '/dev/urandom', '/dev'): os.open(name, os.O_RDONLY)""",
    "the mappings of a child, and its own memory": CHILD + """
files = [os.open(f'/proc/{name}', os.O_RDONLY)
         for name in (f'{child}/smaps', f'{child}/task/{child}/maps', 'self/environ')]
def check(): assert os.pread(files[0], 100, 0)"""}
KEPT_BY_ROOT = {
    "a transparent proxy": """
one = socket.socket()
one.setsockopt(0, socket.IP_TRANSPARENT, 1); one.bind(('192.0.2.7', 80)); one.listen()
def check(): assert one.getsockname()[0] == '192.0.2.7'""",
    "a mark for routing": """
one = socket.socket()
one.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, 5)
def check(): assert one.getsockopt(socket.SOL_SOCKET, socket.SO_MARK) == 5"""}
REFUSED = {
    "a deleted file behind a link": ("deleted-file-directory", """
os.mkdir('/tmp/d'); os.open('/tmp/d', os.O_TMPFILE | os.O_RDWR)
os.rmdir('/tmp/d'); os.symlink('/tmp', '/tmp/d')"""),
    "the descriptors of a child": (
        "proc-file-restricted", CHILD + "os.open(f'/proc/{child}/fdinfo', os.O_RDONLY)"),
    "a file in /dev": ("file-in-dev", "os.open('/dev/state', os.O_CREAT)"),
    "a directory in /dev": ("file-in-dev", "os.mkdir('/dev/d'); os.chdir('/dev/d')"),
    "a device in /dev": (
        "file-in-dev", "os.mknod('/dev/z', 0o20666, os.makedev(1, 5)); os.open('/dev/z', 0)"),
    "a mapped file in /dev": ("file-in-dev", """
import ctypes
fd = os.open('/dev/m', os.O_CREAT | os.O_RDWR)
ctypes.CDLL(None).mmap(0, 4096, 3, 1, fd, 0); os.close(fd)"""),
    "an open namespace": ("namespace-open", "os.open('/proc/self/ns/net', os.O_RDONLY)"),
    "the page map": ("proc-file-restricted", "os.open('/proc/self/pagemap', os.O_RDONLY)"),
    "the environment of a child": (
        "proc-file-restricted", CHILD + "os.open(f'/proc/{child}/environ', os.O_RDONLY)")}
UNNAMED = "os.open('/tmp/d/e', os.O_TMPFILE | os.O_RDWR)"
CLOSED = {
    "a deleted file in a read-only directory": (
        "deleted-file-directory", "0:0", f"{UNNAMED}; os.chmod('/tmp/d/e', 0o555)"),
    "a deleted file below a closed directory": (
        "deleted-file-directory", "1000:1000", f"{UNNAMED}; os.chmod('/tmp/d', 0)"),
    "a socket in a read-only directory": (
        "unix-socket-directory", "1000:1000",
        "s = socket.create_server('/tmp/d/s', family=socket.AF_UNIX); os.chmod('/tmp/d', 0o555)")}


def python(text):
    return ["python3", "-c", f"import os, socket\ncheck = int\n{text}\n{COUNT}"]


def test_kept(case, text):
    there_and_back(case, usual(case), "python", python(text), SLEEP, user="1000:1000",
                   drop=FILE_CAPABILITIES)


def test_kept_by_root(case, text):
    there_and_back(case, usual(case), "python", python(text), SLEEP)


def test_worker_of_hardened_server(case):
    """Root has only the capabilities that it needs to start its worker."""
    text = """
import tempfile
for name in ('/tmp/w', '/place/w', '/dev/shm/w'):
    os.mkdir(name, 0o700); os.chown(name, 33, 33)
os.setgid(33); os.setuid(33)
names = [f'{parent}/w/file' for parent in ('/tmp', '/place', '/dev/shm')]
files = [open(name, 'w') for name in names] + [tempfile.TemporaryFile(dir='/place/w')]
os.chdir('/tmp/w')
def check(): assert all(os.stat(name).st_uid == 33 for name in names)"""
    there_and_back(case, usual(case), "python", python(text), SLEEP, drop=FILE_CAPABILITIES,
                   mounts=[(case.volume(), "/place")])


def test_deleted_file_of_another_user(case):
    volume = pathlib.Path(case.volume())
    volume.chmod(0o777)
    (volume / "old").write_text("kept")
    text = """
fd = os.open('/place/old', os.O_RDONLY); os.unlink('/place/old')
def check(): assert os.pread(fd, 9, 0) == b'kept'"""
    there_and_back(case, usual(case), "python", python(text), SLEEP, user="1000:1000",
                   mounts=[(str(volume), "/place")])


def test_refused(case, code, text):
    source, counting = start(case, usual(case), "python", python(text))
    case.product.refused(code, "checkpoint", "--pid", source.pid, "--id", "one")
    counting.expect_count(1)


def test_closed_directory(case, code, user, text):
    source, counting = start(case, usual(case), "python", python(f"os.makedirs('/tmp/d/e'); {text}"),
                             user=user, drop=[*FILE_CAPABILITIES, "CAP_SETUID"])
    case.product.refused(code, "checkpoint", "--pid", source.pid, "--id", "one")
    counting.expect_count(1)


def limit_tasks(container, number):
    groups = dict(line.split(":", 2)[1:] for line in read(f"/proc/{container.pid}/cgroup").splitlines())
    path = f"/sys/fs/cgroup/pids{groups['pids']}" if "pids" in groups else f"/sys/fs/cgroup{groups['']}"
    if not os.path.exists(f"{path}/pids.max"):
        raise bed.Unavailable("containers have no limit of processes here")
    pathlib.Path(path, "pids.max").write_text(str(number))


def test_limit_of_tasks(case):
    """A target with the same limit says why it fails, and another one works."""
    text = "import threading, time\nfor _ in range(19): threading.Thread(target=time.sleep, args=[1e6]).start()"
    source, _ = start(case, usual(case), "python", python(text))
    limit_tasks(source, 20)
    contains(case.product.call("checkpoint", "--pid", source.pid, "--id", "one").errors, "[limit-tasks]")
    target = case.target(usual(case), "python", SLEEP)
    limit_tasks(target, 20)
    case.product.refused("limit-tasks", "restore", "one", "--container-pid", target.pid)
    limit_tasks(target, 28)
    case.restore_counting(target).expect_count(1)


def test_link_in_dev(case):
    source, _ = start(case, usual(case), "python", python("os.symlink('a', '/dev/mine')"))
    done = case.product.call("checkpoint", "--pid", source.pid, "--id", "one")
    contains(done.errors, "/dev/mine [file-in-dev]")


def test_controlling_terminal(case):
    """As an interactive sh has it open. The answers are written there."""
    command = [*COUNTER[:-1], f"exec >/dev/tty; {COUNTER[-1]}"]
    there_and_back(case, usual(case), "busybox", command, SLEEP, terminal=True, user="1000:1000")


def test_deleted_name_in_a_restored_tmpfs(case):
    """The restored tmpfs covers that of the target, and the kernel lists it first."""
    text = "os.open('/t/a', os.O_CREAT); os.link('/t/a', '/t/b'); os.unlink('/t/a')"
    target, copy = there_and_back(case, usual(case), "python", python(text), SLEEP, tmpfs=["/t"])
    case.checkpoint(target, "two", "--leave-running")
    copy.expect_count(5)


def test_own_random_numbers(case):
    text = """
import random, ssl
ssl.RAND_bytes(16)
seeded = random.Random(1)
def check():
    with open('/tmp/drawn', 'w') as file:
        print(ssl.RAND_bytes(16).hex(), random.getrandbits(128), seeded.getrandbits(128), file=file)"""
    source, _ = start(case, usual(case), "python", python(text), user="1000:1000")
    case.checkpoint_and_end(source)
    drawn = []
    for _ in range(2):
        copy = case.restore_counting(case.target(usual(case), "python", SLEEP, user="1000:1000"))
        copy.expect_count(1)
        drawn.append(read(f"/proc/{copy.pid}/root/tmp/drawn").split())
    equal([one == other for one, other in zip(*drawn)], [False, False, True], "OpenSSL, random, and an own seed")


def cases():
    yield "everyday: copies draw their own numbers", test_own_random_numbers
    for name, text in KEPT.items():
        yield f"everyday: {name}", test_kept, text
    for name, text in KEPT_BY_ROOT.items():
        yield f"everyday: {name}", test_kept_by_root, text
    for name, (code, text) in REFUSED.items():
        yield f"everyday: refused: {name}", test_refused, code, text
    for name, arguments in CLOSED.items():
        yield f"everyday: refused: {name}", test_closed_directory, *arguments
    yield "everyday: at the limit of processes", test_limit_of_tasks
    yield "everyday: the worker of a hardened server", test_worker_of_hardened_server
    yield "everyday: a deleted file of another user", test_deleted_file_of_another_user
    yield "everyday: a link in /dev", test_link_in_dev
    yield "everyday: /dev/tty is open", test_controlling_terminal
    yield "everyday: a deleted name in a restored tmpfs", test_deleted_name_in_a_restored_tmpfs
