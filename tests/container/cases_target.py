# SPDX-License-Identifier: Apache-2.0
"""What restored processes get from their target, and not from their source."""
import os
import pathlib
import subprocess

import bed
import machine
from cases_shapes import COUNTER, start, usual, workload
from lab import all_processes, tree_of

from harness import equal, expect

SIZE = 48 << 20


def group_of(container, controller):
    for line in machine.read(f"/proc/{container.pid}/cgroup").splitlines():
        _, controllers, path = line.split(":", 2)
        if controller in controllers.split(","):
            return machine.CGROUPS / controller / path[1:]
    return machine.CGROUPS / path[1:]


def processors(case):
    """The source may use one only, by its control group."""
    source, counting = start(case, usual(case), "busybox", COUNTER)
    file = group_of(source, "cpuset") / "cpuset.cpus"
    if not file.exists():
        raise bed.Unavailable("containers have no cpuset here")
    file.write_text("0")
    counting.expect_count(1)
    case.checkpoint_and_end(source)
    target = case.target(usual(case), "busybox")
    copy = case.restore(target)
    equal(os.sched_getaffinity(copy.pid), os.sched_getaffinity(target.pid), "processors")


def shared_memory_of(container):
    lines = machine.read(group_of(container, "memory") / "memory.stat").splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("shmem "))


def shared_memory(case):
    source, _ = start(case, usual(case), "busybox", COUNTER)
    pathlib.Path(f"/proc/{source.pid}/root/dev/shm/large").write_bytes(os.urandom(SIZE))
    case.checkpoint_and_end(source)
    target = case.target(usual(case), "busybox")
    before = shared_memory_of(target)
    case.restore(target)
    grown = shared_memory_of(target) - before
    expect(grown >= SIZE, f"/dev/shm in the memory of the target, seen {grown} bytes more")


def protection(case):
    """Kubernetes gives 1000 to a pod without requests, and less to others."""
    source, _ = start(case, usual(case), "busybox", COUNTER)
    for pid in tree_of(source.pid, all_processes()):
        pathlib.Path(f"/proc/{pid}/oom_score_adj").write_text("1000")
    case.checkpoint_and_end(source)
    target = case.target(usual(case), "busybox")
    pathlib.Path(f"/proc/{target.pid}/oom_score_adj").write_text("3")
    copy = case.restore(target)
    equal({machine.read(f"/proc/{pid}/oom_score_adj") for pid in tree_of(copy.pid, all_processes())},
          {"3\n"}, "oom_score_adj")


def volumes_in_tmpfs(case):
    """`ctr run` mounts a tmpfs on /run."""
    outer, inner = case.volume(), case.volume()
    options = {"mounts": [(outer, "/run/app"), (inner, "/run/app/inner")],
               "env": {"KEEP": "/run/app/inner/log"}}
    source, counting = start(case, usual(case), "busybox", COUNTER, **options)
    counting.expect_count(1)
    case.checkpoint_and_end(source)
    copy = case.restore_counting(case.target(usual(case), "busybox", **options))
    copy.expect_count(2)
    for folder, volume in (("app", outer), ("app/inner", inner)):
        pathlib.Path(f"/proc/{copy.pid}/root/run/{folder}/new").write_text(folder)
        equal(machine.read(volume / "new"), folder, "what the volume gets")


def gpu_directories(case):
    """NVIDIA's runtime mounts a tmpfs into /proc, and there directories of the machine's own /proc."""
    source, _ = start(case, usual(case), "busybox", COUNTER)
    case.checkpoint_and_end(source)
    target = case.run(usual(case), "busybox", ["sleep", "1000000"], "target")
    for command in ("mount -t tmpfs none /proc/tty", "touch /proc/tty/gpu",
                    "mount -o bind /proc/filesystems /proc/tty/gpu"):
        subprocess.run(["nsenter", f"--target={target.pid}", "--mount", *command.split()], check=True)
    copy = case.restore(case.as_target(target, ["sleep"]))
    equal(machine.read(f"/proc/{copy.pid}/root/proc/tty/gpu"), machine.read("/proc/filesystems"),
          "the mounted file")


def too_little_memory(case):
    source, _ = start(case, usual(case), "distroless", workload("big-memory"))
    case.checkpoint_and_end(source)
    target = case.target(usual(case), "distroless", workload("heap-stack"))
    group = group_of(target, "memory")
    # The second name is of version 2, and the others keep the memory out of swap.
    limits = {"memory.limit_in_bytes": 48 << 20, "memory.max": 48 << 20, "memory.swappiness": 0,
              "memory.swap.max": 0}
    for name, value in limits.items():
        if (group / name).exists():
            (group / name).write_text(str(value))
    answer = case.product.refused("restored-killed", "restore", "one", "--container-pid", target.pid)
    expect("lack of memory" in answer.errors, f"the cause, seen {answer}")


def cases():
    yield "target: its processors", processors
    yield "target: /dev/shm counts as its memory", shared_memory
    yield "target: its protection from the OOM killer", protection
    yield "target: too little memory", too_little_memory
    yield "target: volumes in a tmpfs", volumes_in_tmpfs
    yield "target: directories of its GPUs in /proc", gpu_directories
