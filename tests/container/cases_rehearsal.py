# SPDX-License-Identifier: Apache-2.0
"""checkpoint --rehearse of containers: a snapshot that can be restored is restored beside its source,
which does not notice, and one that can't is deleted, and its source runs on."""
import bed
import machine
from cases_shapes import COUNTER, start, usual, workload
from lab import mounts_seen_by

from harness import equal, expect


# What differs between a copy and its source, or is shared by them.
KINDS = ("children", "deleted-file", "fifo", "file-locks", "forked-memory", "link-remap", "pty",
         "seccomp", "sessions", "sysv-shm", "tcp-listener", "tcp-loopback", "unix-abstract")
ELSEWHERE = ("files", "fifo", "inotify", "unix-stream")


def picture_of(volume):
    """What others see of the files in a volume."""
    found = {}
    for path in sorted(volume.rglob("*")):
        status = path.lstat()
        found[str(path)] = (status.st_ino, status.st_size, status.st_mode, status.st_mtime_ns)
    return found


def expect_phase(answer):
    phases = {phase["name"]: phase["seconds"] for phase in answer["phases"]}
    expect(phases.get("rehearse", 0) > 0, f"the time of a rehearsal, seen {phases}")


def rehearse(case, command, target_command, image="distroless", **options):
    runtime = usual(case)
    source, counting = start(case, runtime, image, command, **options)
    counting.expect_count(1)
    before = mounts_seen_by(source.pid)
    expect_phase(case.checkpoint(source, "one", "--rehearse", "--leave-running"))
    equal(mounts_seen_by(source.pid), before, "the mounts of the source")
    counting.expect_count(2)
    expect_phase(case.checkpoint_and_end(source, "one", "--rehearse"))
    case.restore_counting(case.target(runtime, image, target_command, **options)).expect_count(3)


def test_kind(case, kind, **options):
    directory = (options.get("tmpfs") or ["/tmp"])[0]
    rehearse(case, workload(kind, directory), workload("heap-stack"), **options)


def test_counter(case, **options):
    rehearse(case, COUNTER, ["sleep", "1000000"], "busybox", **options)


def test_volume(case, kind):
    """The copy sees the files of a volume, and changes none."""
    volume = case.volume()
    runtime = usual(case)
    source, counting = start(case, runtime, "distroless", workload(kind, "/place"),
                             mounts=[(volume, "/place")])
    counting.expect_count(1)
    before = picture_of(volume)
    case.checkpoint(source, "one", "--rehearse", "--leave-running")
    equal(picture_of(volume), before, "the files in the volume")
    counting.expect_count(2)


def test_growing_file(case):
    """A source that continues writes to its volume during the rehearsal."""
    script = "exec 3<>/data/file; echo ready; while :; do echo x >&3; sleep 0.02; done"
    source = case.run(usual(case), "busybox", ["sh", "-c", script], mounts=[(case.volume(), "/data")])
    source.wait_text("ready")
    expect_phase(case.checkpoint(source, "one", "--rehearse", "--leave-running"))


def test_generations(case):
    """What was restored into a container is rehearsed, too."""
    runtime = usual(case)
    source, counting = start(case, runtime, "busybox", COUNTER)
    counting.expect_count(1)
    case.checkpoint_and_end(source, "one", "--rehearse")
    target = case.target(runtime, "busybox")
    copy = case.restore_counting(target)
    copy.expect_count(2)
    case.checkpoint(target, "one", "--rehearse")
    machine.wait_until(lambda: not machine.alive(copy.pid), "the end of the restored")
    case.restore_counting(case.target(runtime, "busybox")).expect_count(3)


def test_withdrawn(case):
    """A file that no restore could open for writing."""
    volume = case.volume()
    source, counting = start(case, usual(case), "distroless", workload("files", "/place"),
                             mounts=[(volume, "/place")])
    files = [str(path) for path in volume.rglob("*") if path.is_file()]
    machine.run("chattr", "+i", *files)
    try:
        case.product.refused("file-protected", "checkpoint", "--pid", source.pid, "--id", "one",
                             "--rehearse")
    finally:
        machine.run("chattr", "-i", *files)
    equal(case.product.versions(), [], "snapshots")
    counting.expect_count(1)
    case.checkpoint_and_end(source, "one", "--rehearse")


def limit_memory(case, size):
    """From now on, snapshotctl runs in a control group with this limit."""
    top = machine.CGROUPS / ("memory" if machine.cgroup_version() == 1 else "")
    group = top / case.lab.bed.name / case.next_name("limited")
    group.mkdir(parents=True)
    limit = group / ("memory.limit_in_bytes" if machine.cgroup_version() == 1 else "memory.max")
    if not limit.exists():
        raise bed.Unavailable("there is no control group for memory")
    limit.write_text(str(size))
    script = case.directory / "snapshotctl"
    script.write_text(f'#!/bin/sh\necho $$ >{group}/cgroup.procs\nexec {case.product.program} "$@"\n')
    script.chmod(0o755)
    case.product.program = script


def test_memory_limit(case):
    """The copy needs room within the limits of snapshotctl, or nothing begins."""
    source, counting = start(case, usual(case), "distroless", workload("big-memory"))
    limit_memory(case, 32 << 20)
    answer = case.product.refused("rehearsal-memory", "checkpoint", "--pid", source.pid, "--id",
                                  "one", "--rehearse")
    expect("within the memory limit" in answer.errors, f"the limit to be named, seen {answer}")
    equal(case.product.versions(), [], "snapshots")
    counting.expect_count(1)


def test_restored_in_user_namespace(case):
    """Its mounts belong to the machine, so nothing begins."""
    runtime = usual(case)
    source, counting = start(case, runtime, "busybox", COUNTER, userns=True)
    counting.expect_count(1)
    case.checkpoint_and_end(source, "one", "--rehearse")
    target = case.target(runtime, "busybox", userns=True)
    copy = case.restore_counting(target)
    case.product.refused("rehearsal-container", "checkpoint", "--pid", target.pid, "--id", "one",
                         "--rehearse")
    copy.expect_count(2)


def cases():
    for kind in KINDS:
        yield f"rehearsed: {kind}", test_kind, kind
    for kind in ELSEWHERE:
        yield f"rehearsed, in a volume: {kind}", test_volume, kind
        yield f"rehearsed, in a tmpfs: {kind}", lambda case, kind=kind: test_kind(
            case, kind, tmpfs=["/place"])
    yield "rehearsed, read-only root: posix-shm", lambda case: test_kind(
        case, "posix-shm", tmpfs=["/tmp"], read_only=True)
    yield "rehearsed, a terminal", lambda case: test_counter(case, terminal=True)
    yield "rehearsed, a user namespace", lambda case: test_counter(case, userns=True)
    yield "rehearsed, a terminal and a user in a user namespace", lambda case: test_counter(
        case, terminal=True, userns=True, user="1000:1000")
    yield "rehearsed, a user that is not root", lambda case: test_counter(case, user="1000:1000")
    yield "rehearsed, what was restored", test_generations
    yield "rehearsed, while a file grows", test_growing_file
    yield "rehearsed, and withdrawn", test_withdrawn
    yield "rehearsed, with too little memory", test_memory_limit
    yield "rehearsed, what was restored in a user namespace", test_restored_in_user_namespace
