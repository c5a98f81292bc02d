# SPDX-License-Identifier: Apache-2.0
"""After a failed restore, the target has the files that it had before."""
import fcntl
import os
import pathlib
import signal
import subprocess

import compare
import machine
from cases_shapes import COUNTER, start, usual
from lab import Restored, all_processes

from harness import equal, expect

# Root gives these to the user, as the image of an application would.
PREPARE = """mkdir -p /app/tree/below /app/closed; cd /app
for name in replaced removed tree/below/file closed/shared becomes-directory; do echo old > $name; done
ln -s replaced link; chmod 666 closed/shared; chown {user} . link -h; chown -R {user} tree
chown {user} replaced; echo old > /volume/marker; chown {user} /volume/marker"""
CHANGES = """cd /app; echo new > replaced; echo new > closed/shared; rm -rf removed tree link becomes-directory
ln -s nowhere link; mkdir -p new/below becomes-directory; chmod 700 .
head -c 9000000 /dev/urandom > new/below/large
echo kept > /volume/open; exec 5< /volume/open
exec /volume/workload unix-renamed --dir /volume"""


def prepared(case, volume, user, userns, command):
    """A container with files in /app, which runs a command once they are there."""
    if userns:  # files below a directory of an unmapped user are not saved
        os.chown(volume, 100000, 100000)
    container = case.run(usual(case), "busybox", ["sh", "-c", (
        f"until [ -e /app/go ]; do sleep 0.05; done; {command}")], user=user, userns=userns,
        mounts=[(volume, "/volume")])
    container.exec("sh", "-ec", PREPARE.format(user=user) + "; touch /app/go", user="0:0")
    return container


def volume_with_program(case):
    volume = case.volume()
    subprocess.run(["cp", "-p", case.lab.settings.workload, volume / "workload"], check=True)
    return volume


def files_of(target, volume):
    return {**compare.read_tree(target.pid), **compare.read_tree(volume),
            "/dev": sorted(os.listdir(f"/proc/{target.pid}/root/dev"))}


def is_stopped(pid):
    return machine.read(f"/proc/{pid}/stat").rpartition(")")[2].split()[0] in "tT"


def expect_files(target, volume, before, what):
    """They are back as soon as the target continues."""
    machine.wait_until(lambda: not is_stopped(target.pid), "the target to continue")
    now = files_of(target, volume)
    equal({name: (before.get(name), now.get(name)) for name in {*before, *now}
           if before.get(name) != now.get(name)}, {}, f"changed files after {what}")


def restore_until(case, target, point, *options):
    process = subprocess.Popen(
        [case.product.program, "restore", "one", "--container-pid", str(target.pid), *options],
        env={**os.environ, "STASIS_ROOT": str(case.product.store), "STASIS_FAULT": f"{point}:stop"},
        stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    machine.wait_until(lambda: process.poll() is not None or is_stopped(process.pid), point)
    equal(process.poll(), None, f"the status at {point}")
    return process


def failures(case, user, userns=False):
    source = prepared(case, volume_with_program(case), user, userns, CHANGES)
    source.wait_text("ready")
    case.checkpoint_and_end(source)
    volume = volume_with_program(case)
    target = prepared(case, volume, user, userns, "exec sleep 1000000")
    machine.wait_until(lambda: machine.read(f"/proc/{target.pid}/comm") == "sleep\n", "its sleep")
    case.as_target(target, ["sleep"])
    case.product.may_fail = True
    before = files_of(target, volume)
    for fault, marker in (("restore-files", "/volume/marker"),
                          ("restore-restored", "/volume/marker"),
                          ("restore-supervisor:kill", "/volume/marker"),
                          ("restore-restored:kill", "/volume/a/b/marker"),
                          ("restore-resumed:kill", "/volume/marker")):
        answer = case.product.call("restore", "one", "--container-pid", target.pid, "--marker",
                                   marker, STASIS_FAULT=fault)
        expect(answer.code == "injected" or answer.status == -signal.SIGKILL, f"{fault}: {answer}")
        expect_files(target, volume, before, fault)

    process = restore_until(case, target, "restore-supervisor")
    equal(machine.read(f"/proc/{target.pid}/root/app/closed/shared"), "new\n", "a changed file")
    process.terminate()
    process.send_signal(signal.SIGCONT)
    expect(process.wait(120) != 0, "a restore that SIGTERM ends")
    expect_files(target, volume, before, "SIGTERM")

    case.restore_counting(target, "one", "--marker", "/volume/marker").expect_count(1)
    equal({path.name: path.read_text() for path in volume.glob("*marker*")},
          {"marker": "restored"}, "markers")
    equal(machine.read(f"/proc/{target.pid}/root/app/replaced"), "new\n", "a restored file")


def damaged_bulk_data(case):
    """It is found only while the large file is written."""
    source, _ = start(case, usual(case), "busybox", ["sh", "-c", (
        "echo new > /etc/passwd; head -c 40000000 /dev/urandom > /tmp/large; echo ready; "
        "exec sleep 1000")], user="0")
    case.checkpoint_and_end(source)
    shard = max((path for path in case.product.versions()[-1].rglob("*") if path.is_file()),
                key=lambda path: path.stat().st_size)
    with open(shard, "r+b") as file:
        file.seek(shard.stat().st_size // 2)
        file.write(bytes(64))
    target, volume = case.target(usual(case), "busybox"), case.volume()
    before = files_of(target, volume)
    case.product.refused("snapshot-damaged", "restore", "one", "--container-pid", target.pid)
    expect_files(target, volume, before, "damage")
    expect(not pathlib.Path(f"/proc/{target.pid}/root/tmp/large").exists(), "no large file")


def is_locked(path):
    with open(path, "rb") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
    return False


def progress_file(case):
    source, _ = start(case, usual(case), "busybox", COUNTER, env={"KEEP": "/etc/log"})
    case.checkpoint_and_end(source)
    target = case.target(usual(case), "busybox")
    case.product.may_fail = True
    progress, log = case.directory / "progress", pathlib.Path(f"/proc/{target.pid}/root/etc/log")
    progress.touch()
    program = pathlib.Path(case.product.program).parents[3] / "tests/container/restore-with-progress"

    def begin(fault):
        return subprocess.Popen([program, case.product.store, "one", str(target.pid), progress],
                                env={**os.environ, "STASIS_FAULT": fault}, stdout=subprocess.PIPE)

    def state():
        return progress.stat().st_size, is_locked(progress), log.exists()

    def stopped_with_guard():
        process = begin("restore-supervisor:stop")
        machine.wait_until(lambda: process.poll() is not None or is_stopped(process.pid), "a stop")
        equal(state(), (1, True, True), "size, lock and file during a restore")
        # The guard is the last process that the restore has started so far.
        children = [pid for pid, (parent, *_) in all_processes().items() if parent == process.pid]
        return process, max(children, key=lambda pid: (
            int(machine.read(f"/proc/{pid}/stat").rpartition(")")[2].split()[19]), pid))

    with begin("restore-files") as process:
        equal((process.wait(120), state()), (1, (0, False, False)), "after a failure")

    process, guard = stopped_with_guard()
    with process:
        os.kill(guard, signal.SIGSTOP)
        process.kill()
    try:
        equal((state(), is_stopped(target.pid)), ((1, True, True), True), "before the undo")
    finally:
        os.kill(guard, signal.SIGCONT)
    machine.wait_until(lambda: not is_locked(progress), "the end of the undo")
    equal(state(), (0, False, False), "after the undo")

    process, guard = stopped_with_guard()
    with process:
        os.kill(guard, signal.SIGKILL)
        process.kill()
    machine.wait_until(lambda: not is_locked(progress), "the end of the restore")
    equal(state(), (1, False, True), "without an undo")
    with begin("restore-files") as process:
        equal((process.wait(120), state()), (1, (1, False, True)), "after another failure")

    with begin("") as process:
        case.restored.append(Restored(int(process.stdout.readline()), None, target))
    machine.wait_until(lambda: not is_locked(progress), "the end of the restore")
    equal(state(), (0, False, True), "after a success")


def missing_hooks(case):
    """Each hook in CRIU is turned off in turn (tests/root/hooks.py has the same for trees)."""
    source = case.run(usual(case), "busybox", COUNTER)
    source.wait_text("ready")
    case.checkpoint_and_end(source)
    target = case.target(usual(case), "busybox")
    for hook in ("start", "open", "session", "socket", "forked", "threads", "detach"):
        answer = case.product.refused("criu-hook", "restore", "one", "--container-pid", target.pid,
                                      STASIS_FAULT=f"hook-{hook}")
        expect(f"hook '{hook}'" in answer.errors, f"expected the name of the hook, seen {answer}")
        equal(case.left_in_target(target), [], f"what is left without the hook {hook}")
    case.restore(target, "one")


def cases():
    yield "undo: a hook in CRIU is missing", missing_hooks
    yield "undo: failures in a container of root", failures, "0"
    yield "undo: failures in a container of a user", failures, "1000"
    yield "undo: failures in a user namespace", failures, "0", True
    yield "undo: damaged bulk data", damaged_bulk_data
    yield "undo: the progress file", progress_file
