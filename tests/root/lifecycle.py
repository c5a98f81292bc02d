# SPDX-License-Identifier: Apache-2.0
"""A workload between its checkpoints and restores: what users learn about its only copy and its later changes."""
import contextlib
import ctypes
import fcntl
import json
import os
import pathlib
import pwd
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile

import pytest

from harness import contains, equal, program, wait_until
from harness.fault_points import await_stop, is_stopped, stopped_at
from harness.plugin import needs_root
from harness.processes import alive, all_pids, arguments_of, paths_of, read, tree
from harness.snapshotctl import COMMAND_TIMEOUT, Log, Snapshotctl, expect_gone

pytestmark = needs_root
SNAPSHOTCTL = program("src/programs/snapshotctl/snapshotctl")
COUNT = ["sh", "-c", "echo ready; while :; do sleep 0.1; done"]


@pytest.fixture(name="product")
def product_with_own_root():
    root = tempfile.mkdtemp(prefix="stasis-lifecycle.")
    yield Snapshotctl(SNAPSHOTCTL, root)
    for name in ("w", "w-2", "w-3", "w-4", "copy"):
        subprocess.run([SNAPSHOTCTL, "--root", root, "stop", "-t", "0", name], stdin=subprocess.DEVNULL,
                       capture_output=True, check=False)
    shutil.rmtree(root)


class Comparison(ctypes.Structure):
    """struct scmp_arg_cmp of libseccomp."""
    _fields_ = [("argument", ctypes.c_uint), ("operator", ctypes.c_int),
                ("first", ctypes.c_uint64), ("second", ctypes.c_uint64)]


def refuse_slow_filters():
    """From here on seccomp(2) fails for SECCOMP_SET_MODE_FILTER without SECCOMP_FILTER_FLAG_SPEC_ALLOW."""
    not_equal, equal_to, masked_equal = 1, 4, 7
    rules = (Comparison * 3)((0, equal_to, 1, 0), (1, masked_equal, 4, 0), (2, not_equal, 0, 0))
    library = ctypes.CDLL("libseccomp.so.2")
    library.seccomp_init.restype = ctypes.c_void_p
    filters = ctypes.c_void_p(library.seccomp_init(0x7fff0000))
    number = library.seccomp_syscall_resolve_name(b"seccomp")
    if library.seccomp_rule_add_array(filters, 0x50001, number, 3, rules) or library.seccomp_load(filters):
        raise OSError("no filter")


def start(product):
    workload = product.run("w", [], COUNT)
    wait_until(lambda: "ready" in workload.log.text(), "ready")
    return workload


def states_of(product):
    return {w["name"]: w["state"] for w in product.call("ps")["workloads"]}


def notes_of(product, *arguments, code="later-changes"):
    notes = product.call(*arguments)["notes"]
    return [note for note in notes if f"[{code}]" in note]


def created(product, reference):
    return {s["reference"]: s["created"] for s in product.call("list")["snapshots"]}[reference]


def test_gc_keeps_the_only_copy(product):
    workload = start(product)
    product.checkpoint("w")
    expect_gone(workload)
    equal(product.call("gc", "--keep", "0")["kept"], [{"reference": "w@1", "workload": "w"}])
    product.restore("w")
    equal([item["id"] for item in product.call("gc", "--keep", "0")["items"]], ["w"])


def test_a_source_that_did_not_end_in_time(product, monkeypatch):
    """A killed process can take long to end. Its snapshot is the only copy all the same."""
    start(product)
    monkeypatch.setenv("STASIS_FAULT", "source-ended")
    contains(product.start("checkpoint", "w").stderr, "code: injected")
    monkeypatch.delenv("STASIS_FAULT")
    equal([w["state"] for w in product.call("ps")["workloads"]], ["saved"])
    equal(product.call("gc", "--keep", "0")["kept"], [{"reference": "w@1", "workload": "w"}])


def test_a_store_that_is_not_mounted(product):
    """It does not look as if the snapshot was deleted."""
    store, away = (pathlib.Path(product.root, name) for name in ("store", "away"))
    store.mkdir()
    product.store = ["--store", str(store)]
    product.checkpoint(start(product).name)
    store.rename(away)
    for mount_point in (False, True):
        if mount_point:
            store.mkdir()
        equal([w["state"] for w in product.call("ps")["workloads"]], ["saved"], f"with a mount point: {mount_point}")
    start(product)
    store.rmdir()
    away.rename(store)
    equal(states_of(product), {"w": "running", "w-2": "saved"})
    product.call("delete", "w")
    equal(states_of(product), {"w": "running", "w-2": "ended"})


def test_another_workload_takes_the_name(product):
    """The saved one gets another name, and continues under that"""
    for _ in range(2):
        workload = start(product)
        product.checkpoint("w")
        expect_gone(workload)
    equal(states_of(product), {"w": "saved", "w-2": "saved"})
    equal(product.call("gc", "--keep", "1")["kept"], [{"reference": "w@1", "workload": "w-2"}])
    equal(product.call("restore", "w@1", "--detach")["name"], "w-2")
    equal(product.call("gc", "--keep", "0")["kept"], [{"reference": "w@2", "workload": "w"}])


def test_stop_asks_what_the_command_left(product, tmp_path):
    """Helpers get SIGTERM as well, and can end in order"""
    helper = f"trap 'touch {tmp_path}/asked; exit' TERM; touch {tmp_path}/ready; while :; do sleep 0.1; done"
    product.call("run", "--detach", "--name", "w", "--", "sh", "-c", f"({helper}) & exec sleep 1000")
    wait_until((tmp_path / "ready").exists, "the helper")
    product.call("stop", "w", "--timeout", "20")
    equal((tmp_path / "asked").exists(), True, "SIGTERM in the helper")


def test_a_saved_workload_keeps_its_new_name(product):
    """Also when the workload that has taken the old one has ended"""
    product.checkpoint(start(product).name)
    start(product)
    equal(states_of(product), {"w": "running", "w-2": "saved"})
    product.call("stop", "w")
    equal(product.call("restore", "w@1", "--detach")["name"], "w-2")
    equal(states_of(product), {"w": "ended", "w-2": "running"})
    equal(product.call("gc", "--keep", "0")["kept"], [])


def test_a_failed_start_does_not_keep_the_name(product):
    """A saved workload gets its name back from one that has not started"""
    product.checkpoint(start(product).name)
    contains(product.start("run", "--name", "w", "/missing").stderr, "code: command-not-found")
    equal(states_of(product), {"w-2": "saved"})
    equal(notes_of(product, "restore", "w", "--detach", code="name-in-use"), [])
    equal(states_of(product), {"w": "running"})


def test_names_of_simultaneous_starts(product):
    """All choose the first free name and wait for its lock, which is free only then"""
    lock = pathlib.Path(product.root, ".workloads/w/lock")
    lock.parent.mkdir(parents=True)
    program_path = pathlib.Path(product.root, "w")
    program_path.symlink_to(shutil.which("sleep"))

    with lock.open("w") as file:
        fcntl.flock(file, fcntl.LOCK_SH)
        starts = [subprocess.Popen([SNAPSHOTCTL, "--root", product.root, "run", "--detach", "--", program_path, "1000"],
                                   stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True) for _ in range(3)]
        wait_until(lambda: all(str(lock) in paths_of(process.pid) for process in starts), "all to wait for the lock")
    equal(sorted(process.communicate(timeout=COMMAND_TIMEOUT)[0] for process in starts), ["w\n", "w-2\n", "w-3\n"])


def test_a_failed_rehearsal_on_a_shared_store(product, monkeypatch):
    """Its snapshot still takes space. (ramfs stands for a network file system.)"""
    store = pathlib.Path(product.root, "store")
    store.mkdir()
    start(product)
    subprocess.run(["mount", "-t", "ramfs", "none", store], check=True)
    try:
        product.store = ["--store", str(store)]
        monkeypatch.setenv("STASIS_FAULT", "rehearsal-done")
        failed = product.start("checkpoint", "w", "--rehearse")
        contains(failed.stderr, "code: injected", "the snapshot was deleted", "[freed-later]")
    finally:
        subprocess.run(["umount", store], check=True)


def test_stop_and_restore_report_later_changes(product):
    workload = start(product)
    product.checkpoint("w")
    expect_gone(workload)
    date = created(product, "w@1")
    equal(notes_of(product, "restore", "w", "--detach"), [], "first restore")
    [note] = notes_of(product, "stop", "w")
    contains(note, f"w@1 of {date} does not contain what 'w' did afterwards")
    [note] = notes_of(product, "restore", "w", "--detach", "--name", "copy")
    contains(note, f"'w' ran on after this checkpoint of {date}")
    product.checkpoint("copy")
    equal(notes_of(product, "restore", "copy", "--detach"), [], "saved again")


def test_a_workload_is_not_slowed_down_by_its_filter(product):
    """Before Linux 5.16 a seccomp filter turns off speculation, unless a flag says otherwise."""
    done = subprocess.run([SNAPSHOTCTL, "--root", product.root, "run", "--name", "w", "--", "true"],
                          stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False,
                          preexec_fn=refuse_slow_filters)
    equal(done.returncode, 0, done.stderr)


def test_a_child_process_is_saved_with_its_workload(product):
    workload = product.run("w", [], ["sh", "-c", "sleep 1000 & echo ready; wait"])
    wait_until(lambda: "ready" in workload.log.text(), "ready")
    child = next(pid for pid in tree(workload.pid) if pid != workload.pid)
    for command in ("checkpoint", "preflight"):
        done = product.start(command, "--pid", str(child))
        equal(done.returncode, 3, command)
        contains(done.stderr, f"Process {child} is only a part of the workload 'w'", "code: inside-workload",
                 "snapshotctl checkpoint NAME")
    equal(product.checkpoint("--pid", str(workload.pid))["id"], "w", "its first process")


def test_a_daemon_outlives_its_command(product):
    """Among the processes of the machine nothing forwards a signal to it."""
    daemon = "trap 'echo asked to end; exit' TERM; echo ready; while :; do sleep 0.1; done"
    workload = product.run("w", ["--host-pids"], ["sh", "-c", f"setsid sh -c \"{daemon}\" &"])
    wait_until(lambda: "ready" in workload.log.text() and not alive(workload.pid), "the end of the command")
    done = product.start("checkpoint", "w")
    equal(done.returncode, 3)
    pid = int(re.search(r"The command of w has ended, but process (\d+) \(sh ", done.stderr)[1])
    contains(done.stderr, "code: command-ended")
    product.checkpoint("--pid", str(pid), "--leave-running")
    product.call("stop", "w", "--timeout", "60")
    contains(workload.log.text(), "asked to end")


def test_a_link_instead_of_a_program(product):
    """The snapshot must not get files that the workload may not read."""
    script = "ln -s /etc/shadow /run/stasis/libstasis-gpumem.so; echo ready; sleep 1000"
    workload = product.run("w", ["--gpu-memory", "driver"], ["sh", "-c", script])
    wait_until(lambda: "ready" in workload.log.text(), "ready")
    contains(product.start("checkpoint", "w").stderr, "libstasis-gpumem.so of the workload: Too many levels")


def test_a_checkpoint_that_leaves_it_running(product):
    start(product)
    equal(notes_of(product, "stop", "w"), [], "without a snapshot")
    start(product)
    product.checkpoint("w", "--leave-running")
    equal(len(notes_of(product, "stop", "w")), 1, "stop")
    equal(len(notes_of(product, "restore", "w", "--detach")), 1, "restore")
    product.call("stop", "w", "--remove")
    equal(product.call("ps")["workloads"], [], "after its removal")


def test_messages_without_a_reader(product):
    """As with `snapshotctl ... 2>&1 | head -1`: the work goes on when nothing reads its messages any more."""
    workload = start(product)
    for arguments in (["checkpoint", "w"], ["restore", "w", "--detach"]):
        reader, writer = os.pipe()
        os.close(reader)
        done = subprocess.run([SNAPSHOTCTL, "--root", product.root, "--progress", "json", *arguments],
                              stdin=subprocess.DEVNULL, stdout=writer, stderr=writer, check=False)
        os.close(writer)
        equal(done.returncode, 0, arguments[0])
        if arguments[0] == "checkpoint":
            expect_gone(workload)
    equal([w["state"] for w in product.call("ps")["workloads"]], ["running"])


def ids_of(pid):
    status = pathlib.Path(f"/proc/{pid}/status").read_text()
    return [[int(word) for word in re.search(rf"^{key}:(.*)$", status, re.MULTILINE)[1].split()]
            for key in ("Uid", "Gid", "Groups")]


def test_a_program_of_another_user(product):
    """It may do what the user may, also after a restore, and open its output by name."""
    user = pwd.getpwnam("nobody")
    groups = sorted(os.getgrouplist(user.pw_name, user.pw_gid))
    script = 'echo "$HOME $USER $LOGNAME $SHELL $PWD"; while sleep 0.1; do echo ready >>/dev/stdout; done'
    workload = product.run("w", ["--user", user.pw_name, "--cwd", "/usr"], ["sh", "-c", script])
    wait_until(lambda: "ready" in workload.log.text(), "ready")
    contains(workload.log.text(), f"{user.pw_dir} nobody nobody {user.pw_shell} /usr\n")
    expected = [[user.pw_uid] * 4, [user.pw_gid] * 4, groups]
    equal(ids_of(workload.pid), expected)
    product.checkpoint("w")
    expect_gone(workload)
    before = workload.log.size()
    copy = product.restore("w")
    equal(ids_of(copy.pid), expected, "after the restore")
    wait_until(lambda: "ready" in copy.log.text()[before:], "more output")
    contains(product.start("run", "--user", "no-such-user", "--", "true").stderr, "code: user-missing")


def test_a_directory_that_the_user_may_not_enter(product):
    directory = pathlib.Path(product.root, "private")
    directory.mkdir(0o700)
    done = product.start("run", "--user", "nobody", "--cwd", str(directory), "--", "true")
    contains(done.stderr, f"Can't use the working directory {directory}: Permission denied", "code: directory-missing")


def test_input_from_a_named_pipe(product):
    """Its writer has ended, so that to open it once more would wait for another one."""
    pipe = pathlib.Path(product.root, "pipe")
    os.mkfifo(pipe)
    reader = os.open(pipe, os.O_RDONLY | os.O_NONBLOCK)
    os.set_blocking(reader, True)
    pipe.write_text("all of it")
    command = [SNAPSHOTCTL, "--root", product.root, "run", "--name", "w", "--stdio", "inherit", "--", "cat"]
    done = subprocess.run(command, stdin=reader, capture_output=True, text=True, timeout=COMMAND_TIMEOUT, check=False)
    os.close(reader)
    equal((done.returncode, done.stdout), (0, "all of it"), done.stderr)


def test_a_second_copy_reports_its_name(product):
    workload = start(product)
    product.checkpoint("w")
    expect_gone(workload)
    equal(notes_of(product, "restore", "w", "--detach", code="name-in-use"), [], "the first copy")
    [note] = notes_of(product, "restore", "w", "--detach", code="name-in-use")
    contains(note, "the name of this copy is 'w-2'", "--name")
    equal(sorted(w["name"] for w in product.call("ps")["workloads"] if w["state"] == "running"), ["w", "w-2"])
    equal(notes_of(product, "restore", "w", "--detach", "--name", "copy", code="name-in-use"), [], "a chosen name")


def test_parallel_restores(product):
    """Each gets a name of its own, although all look for a free one at the same time."""
    workload = start(product)
    product.checkpoint("w")
    expect_gone(workload)
    restores = [subprocess.Popen([SNAPSHOTCTL, "--root", product.root, "restore", "w", "--detach"],
                                 stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE)
                for _ in range(4)]
    messages = [restore.communicate()[1].decode() for restore in restores]
    equal([restore.returncode for restore in restores], [0] * 4, "\n".join(messages))
    names = [w["name"] for w in product.call("ps")["workloads"] if w["state"] == "running"]
    equal(sorted(names), ["w", "w-2", "w-3", "w-4"])


def test_children_that_start_during_a_checkpoint(product):
    """They have inherited pipes, which are still pipes within the workload."""
    script = "while :; do sleep 0.01 | sleep 0.01; done | cat & echo ready; wait"
    workload = product.run("w", [], ["sh", "-c", script])
    wait_until(lambda: "ready" in workload.log.text(), "ready")
    for _ in range(10):
        equal(notes_of(product, "checkpoint", "w", "--leave-running", code="pipe-outside"), [])


ECHO = """
import socket, threading
listener = socket.create_server(("127.0.0.1", 0))
print(listener.getsockname()[1], flush=True)
def answer(client):
    while data := client.recv(100):
        client.sendall(data)
while True:
    threading.Thread(target=answer, args=[listener.accept()[0]], daemon=True).start()
"""


@pytest.fixture(name="client")
def connected_client(product):
    """Connected to the workload w, which echoes."""
    workload = product.run("w", [], [sys.executable, "-c", ECHO])
    wait_until(lambda: "\n" in workload.log.text(), "the port")
    with socket.create_connection(("127.0.0.1", int(workload.log.text())), timeout=60) as client:
        equal(asked(client), b"x", "before the checkpoint")
        yield client


def asked(client):
    try:
        client.sendall(b"x")
        return client.recv(1)
    except ConnectionResetError:
        return "reset"


@pytest.mark.parametrize("how, expected", [
    (["restore", "w", "--detach"], b"x"),
    (["run", "--detach", "--name", "w", "--", "sleep", "1000"], "reset"),
    (["delete", "w"], "reset"),
    (["gc", "--keep", "0"], "waits"),  # it keeps the only copy
])
def test_clients_after_a_checkpoint(product, client, how, expected):
    """They wait for a restore, unless there will be none."""
    product.checkpoint("w")
    product.call(*how)
    if expected == "waits":
        client.settimeout(1)
        with pytest.raises(TimeoutError):
            asked(client)
        product.call("delete", "w")
    else:
        equal(asked(client), expected)


@contextlib.contextmanager
def killed_criu(product, fault, codes, *options):
    """CRIU was killed, and the checkpoint stands still at this point until the end."""
    command = [SNAPSHOTCTL, "--root", product.root, "checkpoint", "w", *options]
    with subprocess.Popen(command, env={**os.environ, "STASIS_FAULT": f"{fault}:stop"},
                          stdin=subprocess.DEVNULL, stderr=subprocess.PIPE) as running:
        with stopped_at(running, fault):
            criu = next(pid for pid in tree(running.pid) if re.search("criu.*dump", arguments_of(pid)))
            os.kill(criu, signal.SIGKILL)
            yield
        equal(re.findall(r"code: (\S+)", running.communicate()[1].decode()), codes)


def test_clients_after_criu_was_killed(product, client):
    """The workload runs on, and so do its connections."""
    with killed_criu(product, "capture-frozen", ["criu-died"]):
        equal(asked(client), b"x", "while snapshotctl stands still")
    equal(asked(client), b"x", "at the end")


def test_clients_after_criu_was_killed_late(product, client):
    """The snapshot is complete. So the workload ends, and its clients wait for the restore."""
    with killed_criu(product, "capture-committed", []):
        pass
    product.call("restore", "w", "--detach")
    equal(asked(client), b"x")


INNER_CONNECTION = """
import itertools, socket, time
listener = socket.create_server(("127.0.0.1", 0))
one = socket.create_connection(listener.getsockname())
other = listener.accept()[0]
for number in itertools.count():
    one.sendall(b"x")
    other.recv(1)
    print(number, flush=True)
    time.sleep(0.01)
"""


def test_inner_connection_after_criu_was_killed(product):
    """CRIU takes it out of the kernel's hands, too, although it blocks no packets."""
    log = product.run("w", [], [sys.executable, "-c", INNER_CONNECTION]).log
    wait_until(lambda: "1\n" in log.text(), "the connection")
    with killed_criu(product, "capture-frozen", ["criu-died"], "--leave-running"):
        after_next = log.text().count("\n") + 1
        wait_until(lambda: f"\n{after_next}\n" in log.text(), "more data")


@contextlib.contextmanager
def stopped_checkpoint(product):
    """A checkpoint of a new workload, which is stopped while that is frozen and continues afterwards."""
    start(product)
    command = [SNAPSHOTCTL, "--root", product.root, "checkpoint", "w"]
    with subprocess.Popen(command, env={**os.environ, "STASIS_FAULT": "capture-frozen:stop"},
                          stdin=subprocess.DEVNULL, stderr=subprocess.PIPE) as running:
        with stopped_at(running, "capture-frozen"):
            yield running
        equal((running.wait(60), running.stderr.read().count(b"code:")), (0, 0))


def test_a_checkpoint_is_stopped_and_continued(product):
    """A user who has stopped all of its processes may continue only the first one."""
    with stopped_checkpoint(product) as running:
        for pid in tree(running.pid):
            os.kill(pid, signal.SIGSTOP)


def test_ctrl_z_does_not_keep_the_source_frozen(product):
    with stopped_checkpoint(product) as running:
        ignored = re.search(r"SigIgn:\s(\w+)", read(f"/proc/{running.pid}/status"))[1]
    equal(int(ignored, 16) >> signal.SIGTSTP - 1 & 1, 1)


HANDLER = """
import signal, threading, time
signal.signal(signal.SIGUSR1, lambda *_: print("handled", flush=True))
threading.Thread(target=time.sleep, args=[1000]).start()
print("ready", flush=True)
while True:
    time.sleep(0.1)
"""


def test_a_process_that_was_stopped_twice_keeps_its_signals(product):
    workload = product.run("w", [], [sys.executable, "-c", HANDLER])
    workload.wait_ready()
    os.kill(workload.pid, signal.SIGSTOP)
    wait_until(lambda: is_stopped(workload.pid), "a stopped process")
    for number in signal.SIGUSR1, signal.SIGSTOP:
        os.kill(workload.pid, number)
    product.checkpoint("w", "--leave-running")
    product.checkpoint("w")
    workload = product.restore("w")
    wait_until(lambda: is_stopped(workload.pid), "a stopped copy")
    os.kill(workload.pid, signal.SIGCONT)
    wait_until(lambda: "handled" in workload.log.text(), "the handler")


def test_a_process_is_killed_while_its_memory_is_restored(product):
    def children():
        return [pid for pid in all_pids() if arguments_of(pid) == f"sleep\0{seconds}\0"]

    seconds = 10**6 + os.getpid()  # no other process has this argument
    product.run("w", [], ["sh", "-c", f"sleep {seconds} & wait"])
    wait_until(children, "a child")
    product.checkpoint("w")
    with subprocess.Popen([SNAPSHOTCTL, "--root", product.root, "restore", "w", "--detach", "--timeout", "100"],
                          env={**os.environ, "STASIS_FAULT": "restore-restored:stop"},
                          stdin=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as running:
        with stopped_at(running, "restore-restored"):
            child, = children()
            os.kill(child, signal.SIGKILL)
        contains(running.communicate()[1], "code: restored-killed")
    product.restore("w")


WAITING_CLIENT = """
import signal, socket
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
listener = socket.create_server(("127.0.0.1", 0))
client = socket.create_connection(listener.getsockname())
print("ready", flush=True)
signal.sigwait([signal.SIGUSR1])
server = listener.accept()
print("accepted", flush=True)
signal.pause()
"""


def test_a_connection_that_is_accepted_soon(product):
    """A busy server always has one, so the checkpoint tries again."""
    workload = product.run("w", [], [sys.executable, "-c", WAITING_CLIENT])
    wait_until(lambda: "ready" in workload.log.text(), "ready")
    with subprocess.Popen([SNAPSHOTCTL, "--root", product.root, "checkpoint", "w"],
                          env={**os.environ, "STASIS_FAULT": "capture-check:stop"},
                          stdin=subprocess.DEVNULL, stderr=subprocess.PIPE) as running:
        try:
            await_stop(running, "capture-check")
            running.send_signal(signal.SIGCONT)
            with stopped_at(running, "capture-check"):  # the second attempt
                os.kill(workload.pid, signal.SIGUSR1)
                wait_until(lambda: "accepted" in workload.log.text(), "the connection")
            message = running.communicate()[1].decode()
        finally:
            running.kill()
    equal(running.returncode, 0, message)


@contextlib.contextmanager
def output_socket(kind):
    """What a program gets as its output from Node.js (a pair of sockets), and from systemd or a desktop."""
    if kind == "pair":
        ours, theirs = socket.socketpair()
        with ours, theirs:
            yield theirs
        return
    path = pathlib.Path("/run/systemd/journal/stdout")
    made = not path.exists()
    with socket.socket(socket.AF_UNIX) as listener, socket.socket(socket.AF_UNIX) as client:
        if made:
            path.parent.mkdir(parents=True, exist_ok=True)
            listener.bind(str(path))
            listener.listen()
        try:
            client.connect(str(path))
            client.sendall(b"stasis-test\n\n6\n0\n0\n0\n0\n")  # as sd_journal_stream_fd(3)
            client.shutdown(socket.SHUT_RD)
            with listener.accept()[0] if made else contextlib.nullcontext():
                yield client
        finally:
            if made:
                path.unlink()
                with contextlib.suppress(OSError):  # others may use it by now
                    path.parent.rmdir()


@pytest.mark.parametrize("kind", ["pair", "journal"])
def test_output_to_a_socket(product, kind):
    """It continues in the log, as that to a pipe."""
    with output_socket(kind) as output:
        source = subprocess.Popen(COUNT[:2] + ["while :; do echo line; sleep 0.1; done"], stdin=subprocess.DEVNULL,
                                  stdout=output, stderr=output, start_new_session=True)
        [note] = notes_of(product, "checkpoint", "--pid", str(source.pid), "--id", "w", code="pipe-outside")
        contains(note, "descriptor 1 writes to a socket of process")
        source.wait()
    done = product.call("restore", "w", "--detach", "--pids", "new")
    contains("".join(done["notes"]), "now goes to its log: `snapshotctl logs w` [pipe-outside]")
    wait_until(lambda: "line" in Log(done["log"]).text(), "output in the log")
    product.checkpoint("w")


def test_a_service_that_systemd_starts_again(product, monkeypatch):
    with subprocess.Popen(["sleep", "1000"], start_new_session=True) as source:
        systemctl = pathlib.Path(product.root, "systemctl")
        for policy, expected in (("always", 1), ("on-failure", 1), ("no", 0)):
            systemctl.write_text(f"""#!/bin/sh
printf '%s\\n' Restart=always MainPID=1 Id=other.service '' Restart={policy} MainPID={source.pid} Id=web.service
""")
            systemctl.chmod(0o755)
            monkeypatch.setenv("PATH", f"{product.root}:{os.environ['PATH']}")
            found = [finding["message"] for finding in product.call("preflight", "--pid", str(source.pid))["findings"]
                     if finding["code"] == "service-restarts"]
            equal(len(found), expected, policy)
            equal([message for message in found if "web.service" not in message], [], "findings without its name")
        source.kill()


def test_the_output_of_a_pipeline(product):
    """Only the first program of `PROGRAM | READER` is saved."""
    script = "exec 3<>/dev/stdout; while :; do echo line; sleep 0.1; done"
    with subprocess.Popen(["sh", "-c", script], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                          stderr=subprocess.DEVNULL, start_new_session=True) as source:
        equal(source.stdout.readline(), b"line\n", "output")
        arguments = ["checkpoint", "--pid", str(source.pid), "--id", "w"]
        [note] = notes_of(product, *arguments, code="pipe-outside")
        contains(note, "descriptor 1 writes to a pipe of process")
        source.communicate()
    done = product.call("restore", "w", "--detach", "--pids", "new")
    contains("".join(done["notes"]), "now goes to its log: `snapshotctl logs w` [pipe-outside]")
    wait_until(lambda: "line" in Log(done["log"]).text(), "output in the log")
    equal(notes_of(product, "checkpoint", "w", code="pipe-outside"), [], "of a restored workload")


SELF_PIPE = """
import os, time
reader, writer = os.pipe()
os.set_inheritable(reader, True), os.set_inheritable(writer, True)
if os.fork() == 0:
    if os.fork() == 0:
        os.execvp("sleep", ["sleep", "1000"])
    os._exit(0)
os.wait()
while os.write(writer, b"x") and os.read(reader, 1):
    print("woken up", flush=True)
    time.sleep(0.1)
"""


def test_a_pipe_that_a_daemon_has_inherited(product):
    """Both of its ends are in the workload, which continues to wake itself up with it."""
    output = pathlib.Path(product.root, "output")
    with output.open("a") as file, subprocess.Popen([sys.executable, "-c", SELF_PIPE], stdin=subprocess.DEVNULL,
                                                    stdout=file, stderr=file, start_new_session=True) as source:
        wait_until(lambda: "woken up" in output.read_text(), "its output")
        inherited = os.readlink(f"/proc/{source.pid}/fd/3")
        daemons = [pid for pid in all_pids() if pid != source.pid and inherited in paths_of(pid)]
        try:
            equal(len(daemons), 1, "daemons")
            snapshot = pathlib.Path(product.checkpoint("--pid", str(source.pid), "--id", "w")["path"])
        finally:
            for pid in [*daemons, source.pid]:
                os.kill(pid, signal.SIGKILL)
    equal(json.loads((snapshot / "manifest.json").read_text())["workload"]["outside"], [], "replaced by a restore")
    before = output.stat().st_size
    product.call("restore", "w", "--detach", "--pids", "new")
    wait_until(lambda: output.stat().st_size > before, "more output")
