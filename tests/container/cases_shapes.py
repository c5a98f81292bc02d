# SPDX-License-Identifier: Apache-2.0
"""Containers of every shape, and what is refused."""
import concurrent.futures
import contextlib
import json
import errno
import os
import pathlib
import signal
import subprocess
import sys
import tempfile

import bed
import machine
from cases_matrix import runtime_of
from lab import Counting, Restored, all_processes, inside, mounts_seen_by, tree_of

from harness import contains, equal, expect

COUNTER = ["sh", "-c", inside("counter.sh")]
# What of the workloads has to do with what is around a process, in an image with nothing else.
KINDS = ("aio", "amx", "avx512", "children", "deleted-directory", "deleted-file", "epoll", "eventfd",
         "fifo", "file-locks", "files", "forked-memory", "large-shared", "link-remap",
         "many-descriptors", "memfd",
         "mmap-file", "mptcp-listener", "orphans", "pipes", "posix-semaphore", "posix-shm", "posix-timers",
         "process-groups", "pty", "scm-rights", "sessions", "signalfd", "sysv-msg", "sysv-sem",
         "sysv-shm", "tcp-full", "tcp-listener", "tcp-loopback", "threads", "timerfd", "udp", "unix-abstract",
         "unix-dgram", "unix-renamed", "unix-seqpacket", "unix-stream", "vdso-clock",
         "blocked-calls", "credentials", "deep-tree", "netlink", "process-flags", "raw-socket",
         "rlimits", "rseq", "scheduling", "seccomp", "signals", "stopped", "subreaper",
         "timer-slack", "user-ids", "zombie")
ELSEWHERE = ("files", "fifo", "inotify", "unix-renamed", "unix-stream")


def usual(case):
    return case.lab.containerd("1.7", "runc")


def workload(kind, directory="/tmp"):
    return ["/bin/workload", kind, "--dir", directory]


def start(case, runtime, image, command, **options):
    source = case.run(runtime, image, command, **options)
    with contextlib.suppress(machine.Failure):  # which wait_text() explains
        machine.wait_until(lambda: {"ready", "skip:"} & set(source.text().split()) or not source.alive(),
                           "a word of the workload", 120)
    if "skip: " in source.text():
        raise bed.Unavailable(source.text().partition("skip: ")[2].strip())
    source.wait_text("ready")
    return source, Counting(source.pid, source)


def there_and_back(case, runtime, image, command, target_command, **options):
    """Captured twice, restored once, and the restored one, which counts on."""
    source, counting = start(case, runtime, image, command, **options)
    counting.expect_count(1)
    case.checkpoint(source, "one", "--leave-running")
    counting.expect_count(2)
    case.checkpoint_and_end(source)
    target = case.target(runtime, image, target_command, **options)
    copy = case.restore_counting(target)
    copy.expect_count(3)
    copy.expect_count(4)
    return target, copy


def counter(case, runtime, image="busybox", **options):
    return there_and_back(case, runtime, image, COUNTER, ["sleep", "1000000"], **options)


def test_kind(case, kind):
    there_and_back(case, usual(case), "distroless", workload(kind), workload("heap-stack"))


def test_kind_elsewhere(case, kind, place):
    """In a volume (which the target has, too), or in a tmpfs of the container's own."""
    options = {"mounts": [(case.volume(), "/place")]} if place == "volume" else {"tmpfs": ["/place"]}
    there_and_back(case, usual(case), "distroless", workload(kind, "/place"),
                   workload("heap-stack"), **options)


# Shapes


def test_read_only(case, kind):
    there_and_back(case, usual(case), "distroless", workload(kind), workload("heap-stack"),
                   read_only=True, tmpfs=["/tmp"])


def test_sixty_layers(case):
    containerd = case.lab.containerd("1.7", "runc", root_length=bed.LONG_ROOT)
    target, copy = counter(case, containerd, "sixty-layers")
    for pid in (target.pid, copy.pid):
        longest = max(map(len, machine.read(f"/proc/{pid}/mountinfo").splitlines()))
        expect(longest > 4095, f"a line of more than 4095 characters, seen {longest}")


def test_user_namespace(case, kind, oci_runtime):
    runtime = runtime_of(case.lab, kind, oci_runtime)
    target, copy = counter(case, runtime, userns=True)
    equal(os.readlink(f"/proc/{copy.pid}/ns/user"),
                 os.readlink(f"/proc/{target.pid}/ns/user"), "the target's user namespace")
    equal(os.stat(f"/proc/{copy.pid}").st_uid, 100000, "the owner")


def test_user(case):
    for command in (COUNTER, workload("forked-memory")):
        _, copy = there_and_back(case, usual(case), "busybox" if command is COUNTER else "distroless", command,
                                 ["sleep", "1000000"] if command is COUNTER else workload("heap-stack"),
                                 user="1000:1000")
        equal(os.stat(f"/proc/{copy.pid}").st_uid, 1000, "the owner")


def test_forks_in_user_namespace(case):
    there_and_back(case, usual(case), "distroless", workload("forked-memory"), workload("heap-stack"),
                   userns=True)


def test_terminal(case):
    runtime = usual(case)
    counter(case, runtime, terminal=True)
    plain = case.target(runtime, "busybox")
    case.product.refused("target-terminal", "restore", "one", "--container-pid", plain.pid)


def status_of(pid):
    lines = machine.read(f"/proc/{pid}/status").splitlines()
    fields = dict(line.split(":\t", 1) for line in lines if ":\t" in line)
    return {key: fields[key].strip() for key in (
        "Seccomp", "Seccomp_filters", "NoNewPrivs", "CapBnd", "CapEff", "CapPrm", "CapInh",
        "CapAmb", "Groups") if key in fields}


def test_rights(case):
    target, copy = counter(case, usual(case), no_new_privileges=True)
    seen = status_of(copy.pid)
    equal((seen["Seccomp"], seen["NoNewPrivs"]), ("2", "1"), "a filter, no new privileges")
    # The same profile is not always the same filter: then there are both.
    wanted = status_of(target.pid)
    filters, least = (int(status.pop("Seccomp_filters", 1)) for status in (seen, wanted))
    expect(filters >= least, f"no fewer filters than {least}, seen {filters}")
    equal(seen, wanted, "the target's rights")


def test_more_rights(case):
    """A source that may do more than its target is not restored there."""
    runtime = usual(case)
    for options in ({"caps": ["CAP_SYS_ADMIN"]}, {"seccomp": False}):
        name = "-".join(options)
        source, counting = start(case, runtime, "busybox", COUNTER, **options)
        counting.expect_count(1)
        case.checkpoint_and_end(source, name)
        target = case.target(runtime, "busybox")
        case.product.refused("target-privileges", "restore", name, "--container-pid", target.pid)


def refusal_to_write(path):
    try:
        os.close(os.open(path, os.O_WRONLY))
    except OSError as error:
        return errno.errorcode[error.errno]
    return None


def test_masks(case):
    target, copy = counter(case, usual(case))
    # The target's own /proc is still there, below the new one, and is listed as well.
    here, there = (sorted(set(mounts_seen_by(pid, "/proc/"))) for pid in (target.pid, copy.pid))
    expect(len(here) > 5, f"masked paths, seen {here}")
    equal(there, here, "what is mounted below /proc")
    here, there = (mounts_seen_by(pid, "/sys") for pid in (target.pid, copy.pid))
    equal(there, here, "what is mounted below /sys")
    root = f"/proc/{copy.pid}/root/proc"
    for name in ("irq/default_smp_affinity", "sys/kernel/domainname", "bus/new"):
        expect(refusal_to_write(f"{root}/{name}") in ("EROFS", "ENOENT"), f"no writing of {name}")
        expect(os.statvfs(f"{root}/{name.split('/')[0]}").f_flag & os.ST_RDONLY, f"a {name} to read")
    equal(os.stat(f"{root}/timer_list").st_rdev, os.makedev(1, 3), "what hides timer_list")
    # It is the /proc of its own processes: the first one is the restored one.
    equal(machine.read(f"{root}/1/comm"), machine.read(f"/proc/{copy.pid}/comm"), "process 1")


def test_exec(case):
    """A session from outside is refused, a probe is waited for."""
    source, counting = start(case, usual(case), "busybox", COUNTER)
    session = start_exec(source, "sleep", "1000")
    case.product.refused("container-exec", "checkpoint", "--pid", source.pid, "--id", "one")
    counting.expect_count(1)
    session.terminate()
    session.wait(30)
    for pid in others_in(source, "1000"):
        os.kill(pid, 9)
    machine.wait_until(lambda: not others_in(source, "1000"), "the end of the session")
    probe = start_exec(source, "sleep", "2")
    case.checkpoint(source, "one", "--leave-running")
    probe.wait(30)
    counting.expect_count(2)
    copy = case.restore_counting(case.target(usual(case), "busybox"))
    copy.expect_count(2)


def test_probes_without_a_gap(case):
    """As on a slow node: whenever the checkpoint looks, a probe is in the container."""
    source, counting = start(case, usual(case), "busybox", COUNTER)

    def start_probe():
        probe = subprocess.Popen(["nsenter", f"--target={source.pid}", "--pid", "sh", "-c", "echo; read -r _"],
                                 stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        equal(probe.stdout.readline(), b"\n", "the first line of a probe")
        return probe

    probe = start_probe()
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        checkpoint = pool.submit(case.checkpoint, source, "one", "--leave-running")
        while not concurrent.futures.wait([checkpoint], timeout=0.2).done:
            earlier, probe = probe, start_probe()
            earlier.communicate()
    probe.communicate()
    checkpoint.result()
    counting.expect_count(1)
    case.restore_counting(case.target(usual(case), "busybox")).expect_count(1)


def start_exec(container, *command):
    """Runs a sleep in a container, and waits until it is there."""
    before = others_in(container, command[-1])
    runtime = container.runtime
    started = subprocess.Popen(
        [os.path.join(runtime.folder, "ctr"), "--address", runtime.socket, "--namespace",
         runtime.namespace, "tasks", "exec", "--exec-id", f"exec-{os.getpid()}-{id(command)}",
         container.id, *command], stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL, env=runtime.environment)
    # It may have ended before anybody looks.
    machine.wait_until(lambda: others_in(container, command[-1]) - before or started.poll() is not None,
                       "a program in the container")
    expect(started.poll() in (None, 0), "a program in the container")
    return started


def others_in(container, seconds):
    """Processes of its pid namespace that are there by exec, and sleep so long."""
    space = os.readlink(f"/proc/{container.pid}/ns/pid")
    found = set()
    for name in filter(str.isdigit, os.listdir("/proc")):
        try:
            if os.readlink(f"/proc/{name}/ns/pid") == space and \
                    machine.read(f"/proc/{name}/cmdline") == f"sleep\0{seconds}\0":
                found.add(int(name))
        except OSError:
            continue
    children = machine.read(f"/proc/{container.pid}/task/{container.pid}/children").split()
    for child in children:
        found -= set(map(int, machine.read(f"/proc/{child}/task/{child}/children").split()))
    return found


def test_missing_volume(case):
    volume = case.volume(old="old\n")
    runtime = usual(case)
    source, counting = start(case, runtime, "busybox", COUNTER, mounts=[(volume, "/volume")],
                             env={"KEEP": "/volume/log"})
    counting.expect_count(1)
    case.checkpoint_and_end(source)
    bare = case.target(runtime, "busybox")
    case.product.refused("mount-missing", "restore", "one", "--container-pid", bare.pid)
    copy = case.restore_counting(case.target(runtime, "busybox", mounts=[(volume, "/volume")]))
    copy.expect_count(2)


def test_missing_volume_without_open_files(case):
    """The processes would fail later, or write to a directory that ends with the container."""
    mounts = {"mounts": [(case.volume(old="old\n"), "/volume"), (case.volume(), "/work")]}
    runtime = usual(case)
    source, counting = start(case, runtime, "busybox", COUNTER, **mounts)
    counting.expect_count(1)
    case.checkpoint_and_end(source)
    bare = case.target(runtime, "busybox")
    answer = case.product.refused("volume-missing", "restore", "one", "--container-pid", bare.pid)
    expect("/volume, /work" in answer.errors, f"expected both names, seen {answer}")
    case.restore_counting(bare, "one", "--any-volumes").expect_count(2)


def test_current_directory_in_a_missing_volume(case):
    """The image has a directory of that name, too. It must not take the place of the volume."""
    runtime = usual(case)
    source = case.run(runtime, "busybox", ["sh", "-c", "mkdir -p /volume/a; cd /volume/a; echo ready; "
                                           "exec sleep 100000"], mounts=[(case.volume(), "/volume")])
    source.wait_text("ready")
    case.checkpoint_and_end(source)
    bare = case.target(runtime, "busybox")
    case.product.refused("mount-missing", "restore", "one", "--container-pid", bare.pid, "--any-volumes")


def test_empty_volume(case):
    """As an emptyDir is: small files that were open in it are put back."""
    source, counting = start(case, usual(case), "distroless", workload("files", "/place"),
                             mounts=[(case.volume(), "/place")])
    counting.expect_count(1)
    case.checkpoint_and_end(source)
    for _ in range(2):
        copy = case.restore_counting(case.target(usual(case), "distroless", workload("heap-stack"),
                                                 mounts=[(case.volume(), "/place")]))
        copy.expect_count(2)


def test_linked_in_volume(case):
    """Open by a name that is gone: what a volume has is not in the snapshot, and it stays as is."""
    volume = case.volume()
    source, counting = start(case, usual(case), "distroless", workload("link-remap", "/place"),
                             mounts=[(volume, "/place")])
    before = sorted(os.listdir(volume))
    case.product.refused("volume-deleted-name", "checkpoint", "--pid", source.pid, "--id", "one")
    equal(sorted(os.listdir(volume)), before, "the volume")
    counting.expect_count(1)
    equal(case.product.versions(), [], "snapshots")


def test_no_container(case):
    source, _ = start(case, usual(case), "busybox", COUNTER)
    case.checkpoint_and_end(source)
    case.product.refused("needs-container", "restore", "one", "--detach")
    case.product.refused("target-unfit", "restore", "one", "--container-pid", os.getpid())


def test_generations(case):
    """What was restored is captured again, and restored again, and once more."""
    runtime = usual(case)
    source, counting = start(case, runtime, "busybox", COUNTER)
    counting.expect_count(1)
    case.checkpoint_and_end(source)
    for number in (2, 5):
        target = case.target(runtime, "busybox")
        copy = case.restore_counting(target)
        copy.expect_count(number)
        case.checkpoint(target, "one", "--leave-running")
        copy.expect_count(number + 1)
        beside = case.restore_counting(case.target(runtime, "busybox"))
        beside.expect_count(number + 1)
        copy.expect_count(number + 2)
        case.checkpoint(target, "one")
        machine.wait_until(lambda pid=copy.pid: not machine.alive(pid), "the end of the restored")
        expect(target.alive(), "the target's own command to go on")


OPEN_IDENTITY = "trap 'exec 7</dev/stasis/environment' USR2\n"


def test_open_identity(case):
    """A copy has its environment open, which has another size in the next copy."""
    runtime = usual(case)
    source, counting = start(case, runtime, "busybox", ["sh", "-c", OPEN_IDENTITY + COUNTER[-1]])
    counting.expect_count(1)
    case.checkpoint_and_end(source)
    target = case.target(runtime, "busybox")
    copy = case.restore_counting(target)
    os.kill(copy.pid, signal.SIGUSR2)
    machine.wait_until(lambda: os.path.exists(f"/proc/{copy.pid}/fd/7"), "the open file")
    case.checkpoint(target, "one")
    copy = case.restore_counting(case.target(runtime, "busybox", env={"COLOR": "green"}))
    copy.expect_count(2)
    contains(machine.read(f"/proc/{copy.pid}/fd/7"), "COLOR=green")


def test_other_limits(case):
    runtime = usual(case)
    source, counting = start(case, runtime, "busybox", COUNTER, options=("--memory-limit", str(256 << 20)))
    counting.expect_count(1)
    case.checkpoint_and_end(source)
    target = case.target(runtime, "busybox", options=("--memory-limit", str(512 << 20)))
    answer = case.product.must("restore", "one", "--container-pid", target.pid).json()
    case.restored.append(Restored(answer["pid"], answer["container_pid"], target))
    contains(str(answer["notes"]), "memory.max (source: 256.0 MiB, copy: 512.0 MiB)")
    equal([code for code in ("limits-tighter", "fewer-processors") if code in str(answer["notes"])], [])


def test_lower_resource_limits(case, options):
    """The source's limit of core files is above that of the restore, and its locked memory above the target's."""
    def limited(script):
        return ["sh", "-c", f"{script}; echo ready; exec sleep 1000000"]

    source, _ = start(case, usual(case), "busybox", limited("ulimit -Sc 0; ulimit -l 64"), **options)
    case.checkpoint_and_end(source)
    target = case.run(usual(case), "busybox", limited("ulimit -l 32"), "target", **options)
    case.as_target(target, ["sleep", "1000000"])
    done = machine.run("setpriv", "--bounding-set=-sys_resource", "prlimit", "--core=4096", case.product.program,
                       "--root", case.product.store, "--json", "restore", "one", "--container-pid", target.pid)
    answer = json.loads(done.stdout)
    case.restored.append(Restored(answer["pid"], answer["container_pid"], target))
    contains(str(answer["notes"]), "copy: 0:4096), memlock (source: 65536:65536, copy: 32768:32768) [limits-tighter]")
    limits = " ".join(machine.read(f"/proc/{answer['pid']}/limits").split())
    contains(limits, "Max core file size 0 4096 ")
    contains(limits, "Max locked memory 32768 32768 ")


# At SIGUSR2 the container makes a pid namespace, as sandboxes of browsers and build tools do.
SANDBOX = """trap 'unshare {options} sh -c "{first} && sleep 1000000" >/dev/null 2>&1 &' USR2\n"""
OF_ROOT = "-p -m -f --mount-proc"
OF_ANYBODY = "-U -r -p -f"
# What tells restored processes who they are, made by somebody else.
IMITATION = "mount -t tmpfs stasis /dev/stasis"


def sandbox(options, first="true"):
    return ["sh", "-c", "mkdir /dev/stasis\n" + SANDBOX.format(options=options, first=first)
            + inside("counter.sh")]


def expect_sandbox_refused(case, container, pid):
    """No part of the container is saved, and who made the namespace is said."""
    os.kill(pid, signal.SIGUSR2)
    machine.wait_until(lambda: any(machine.read(f"/proc/{one}/cmdline") == "sleep\x001000000\0"
                                   for one in tree_of(pid, all_processes())), "the sandbox")
    answer = case.product.refused("namespace-nested", "checkpoint", "--pid", container.pid, "--id",
                                  "part")
    expect("(unshare) created it" in answer.errors, f"the creator of the namespace, seen {answer}")
    expect(not (case.product.store / "part").exists(), "no snapshot")


def test_sandbox(case, options, first, **rights):
    source, counting = start(case, usual(case), "busybox", sandbox(options, first), **rights)
    expect_sandbox_refused(case, source, source.pid)
    counting.expect_count(1)


def test_sandbox_in_restored(case):
    """It inherits the mounts of the restored tree, and is no restored tree all the same."""
    runtime = usual(case)
    source, counting = start(case, runtime, "busybox", sandbox(OF_ANYBODY), seccomp=False)
    counting.expect_count(1)
    case.checkpoint_and_end(source)
    target = case.target(runtime, "busybox", seccomp=False)
    copy = case.restore_counting(target)
    expect_sandbox_refused(case, target, copy.pid)
    copy.expect_count(2)


def test_by_name(case):
    """The runtime's own names of containers, instead of process ids."""
    runtime = usual(case)
    state = ["--runtime-state", runtime.oci_root / runtime.namespace]
    source, counting = start(case, runtime, "busybox", COUNTER)
    counting.expect_count(1)
    case.product.must("checkpoint", "--container", source.id, "--id", "one", *state)
    target = case.target(runtime, "busybox")
    answer = case.product.must("restore", "one", "--container", target.id, *state).json()
    Counting(answer["pid"], target).expect_count(2)
    case.restored.append(Restored(answer["pid"], answer["container_pid"], target))


def test_end_in_podman(case):
    """What only podman knows: the image, and that it deletes unnamed volumes or restarts a container."""
    podman = case.lab.podman("runc")
    state = ["--runtime-state", podman.directory / "o"]
    program = case.directory / "podman"
    program.write_text("#!/bin/sh\n" + "".join(
        f"export {name}='{podman.environment[name]}'\n"
        for name in ("CONTAINERS_CONF", "CONTAINERS_STORAGE_CONF", "TMPDIR")) +
        f"exec {podman.program} --root {podman.root} --runroot {podman.directory}/run "
        f"--tmpdir {podman.directory}/tmp/libpod --cgroup-manager=cgroupfs \"$@\"\n")
    program.chmod(0o755)

    def warnings(container, *options, path=os.environ["PATH"]):
        answer = case.product.call("preflight", "--container", container, *state, *options, PATH=path)
        return [(found["code"], found["message"]) for found in answer.json()["findings"]
                if found["level"] == "warn"]

    volumes = ("--volume", "/scratch", "--volume", f"{case.next_name('kept')}:/kept")
    removed = case.run(podman, "busybox", ["sleep", "1000"], options=("--rm", *volumes))
    deleted = [("volume-removed", "the volume on /scratch is deleted when the container ends")]
    equal(warnings(removed.id), deleted)
    equal(warnings(removed.id, "--leave-running"), [])
    restarted = case.run(podman, "busybox", ["sleep", "1000"], options=("--restart", "always", *volumes))
    equal(warnings(restarted.id), [], "without podman in PATH")
    asked = f"{case.directory}:{os.environ['PATH']}"
    for name in (restarted.id, restarted.name):
        equal([code for code, _ in warnings(name, path=asked)], ["container-restarts"], name)
    other = case.run(podman, "busybox", ["sleep", "1000"])
    target = case.target(podman, "capable")
    case.product.must("checkpoint", "--container", other.name, "--id", "one", *state, PATH=asked)
    case.product.refused("target-image", "restore", "one", "--container", target.name, *state, PATH=asked)
    shared = case.run(podman, "busybox", ["sleep", "1000"], options=("--ipc", "host"))
    equal([code for code, _ in warnings(shared.id)], ["machine-shared-memory"])


def test_podman_without_root(case):
    """`sudo snapshotctl` finds the containers of the user by their names."""
    for name in ("podman", "newuidmap", "runc", "busybox"):
        bed.program(name)
    script = pathlib.Path(__file__).with_name("rootless.sh")
    with tempfile.TemporaryDirectory() as directory:
        os.chmod(directory, 0o755)  # for the user
        done = machine.run("unshare", "--mount", script, directory, case.product.program, timeout=120)
    last, following = map(int, done.stdout.split())
    equal(following, last + 1)


def test_connections_closed(case):
    source, _ = start(case, usual(case), "distroless", workload("tcp-loopback"))
    case.checkpoint_and_end(source)
    for choice, connected in (("keep", True), ("close", False)):
        target = case.target(usual(case), "distroless", workload("heap-stack"))
        table = machine.read(f"/proc/{case.restore(target, 'one', '--tcp', choice).pid}/net/tcp")
        equal(" 01 " in table, connected, f"an established connection after --tcp {choice}")


def test_file_changed_in_volume(case):
    volume = case.volume()
    for name in ("written", "read"):
        (volume / name).write_text("old")
    mounts = [(volume, "/data")]
    source, _ = start(case, usual(case), "busybox",
                      ["sh", "-c", "exec 3<>/data/written 4</data/read; echo ready; sleep 1000"], mounts=mounts)
    case.checkpoint_and_end(source)
    for changed in (False, True):
        target = case.target(usual(case), "busybox", mounts=mounts)
        answer = case.product.must("restore", "one", "--container-pid", target.pid).json()
        case.restored.append(Restored(answer["pid"], answer["container_pid"], target))
        notes = str(answer["notes"])
        equal(["file-differs" in notes, "file-written-twice" in notes], [changed] * 2, notes)
        (volume / "read").write_text("new")
    (volume / "written").write_text("new")
    target = case.target(usual(case), "busybox", mounts=mounts)
    case.product.refused("file-changed", "restore", "one", "--container-pid", target.pid)
    case.restore(target, "one", "--any-files")


def test_closed_directory_in_tmpfs(case):
    script = "mkdir -p /dev/shm/a/b; chmod 0 /dev/shm/a; echo ready; sleep 1000"
    source, _ = start(case, usual(case), "busybox", ["sh", "-c", script], user="1000:1000")
    case.checkpoint_and_end(source)
    copy = case.restore(case.target(usual(case), "busybox", user="1000:1000"), "one")
    closed = f"/proc/{copy.pid}/root/dev/shm/a"
    equal((os.stat(closed).st_mode & 0o777, os.listdir(closed)), (0, ["b"]))


def test_read_only_directory_in_new_volume(case):
    first, second = case.volume(), case.volume()
    for volume in (first, second):
        volume.chmod(0o777)
    script = "mkdir /data/a; echo x >/data/a/b; exec 3</data/a/b; chmod 555 /data/a; echo ready; sleep 1000"
    source, _ = start(case, usual(case), "busybox", ["sh", "-c", script], user="1000:1000", mounts=[(first, "/data")])
    case.checkpoint_and_end(source)
    case.restore(case.target(usual(case), "busybox", user="1000:1000", mounts=[(second, "/data")]), "one")
    equal(((second / "a").stat().st_mode & 0o777, (second / "a/b").read_text()), (0o555, "x\n"))


def test_too_many_tmpfs(case):
    source, _ = start(case, usual(case), "busybox", COUNTER, tmpfs=[f"/m{n}" for n in range(65)])
    case.product.refused("tmpfs-many", "checkpoint", "--pid", source.pid, "--id", "one")


def test_personalities(case):
    """The first process of a container counts like any other."""
    script = "setarch -R sh -c 'echo ready; exec sleep 1000'; true"
    source = case.run(usual(case), "python", ["sh", "-c", script], seccomp=False)
    source.wait_text("ready")
    case.product.refused("personality", "checkpoint", "--pid", source.pid, "--id", "one")


def test_watch(case):
    runtime = usual(case)
    source, counting = start(case, runtime, "distroless", workload("inotify"))
    told = case.product.must("preflight", "--pid", source.pid)
    expect("watch-on-overlay" in told.output, f"expected a warning, seen {told}")
    case.product.refused("watch-on-overlay", "checkpoint", "--pid", source.pid, "--id", "one")
    counting.expect_count(1)


def test_endless_files(case):
    """Files that are holes only cost their owner nothing, and nobody else either."""
    places = {"/dev/shm/endless": (1 << 63) - 4096, "/tmp/endless": 1 << 40}
    runtime = usual(case)
    source, counting = start(case, runtime, "busybox", COUNTER)
    for place, size in places.items():
        with open(f"/proc/{source.pid}/root{place}", "wb") as file:
            file.truncate(size)
    counting.expect_count(1)
    case.checkpoint_and_end(source)
    copy = case.restore_counting(case.target(runtime, "busybox"))
    copy.expect_count(2)
    for place, size in places.items():
        equal(os.stat(f"/proc/{copy.pid}/root{place}").st_size, size, f"the size of {place}")


def test_odd_names(case):
    """Host names and mounts are named by any bytes. What a snapshot can't say in text is refused."""
    def enter(container, namespace, *command):
        subprocess.run(["nsenter", "--target", str(container.pid), namespace, *command], check=True)

    def rename(container):
        enter(container, "--uts", sys.executable, "-c", "import socket; socket.sethostname(b'h\\xff')")

    runtime = usual(case)
    source, counting = start(case, runtime, "busybox", COUNTER)
    counting.expect_count(1)
    enter(source, "--mount", "mkdir", b"/tmp/\xff")
    enter(source, "--mount", "mount", "-t", "tmpfs", "none", b"/tmp/\xff")
    case.product.refused("mount-name", "checkpoint", "--pid", source.pid, "--id", "one")
    counting.expect_count(2)
    enter(source, "--mount", "umount", b"/tmp/\xff")
    rename(source)
    case.checkpoint_and_end(source)
    target = case.target(runtime, "busybox")
    rename(target)
    case.restore_counting(target).expect_count(3)


def cases(kinds):
    for kind in KINDS:
        if kind in kinds:
            yield f"distroless: {kind}", test_kind, kind
    for kind in ("posix-shm", "posix-semaphore"):
        yield f"read-only root, tmpfs: {kind}", test_read_only, kind
    yield "sixty layers", test_sixty_layers
    for kind in ELSEWHERE:
        for place in ("volume", "tmpfs"):
            yield f"distroless, in a {place}: {kind}", test_kind_elsewhere, kind, place
    yield "distroless, in a tmpfs: link-remap", test_kind_elsewhere, "link-remap", "tmpfs"
    yield "a file of a volume by a name that is gone", test_linked_in_volume
    for names in (("containerd 1.7", "runc"), ("containerd 2.1", "crun"), ("podman", "crun")):
        yield f"user namespace, {' '.join(names)}", test_user_namespace, *names
    yield "restore --tcp close", test_connections_closed
    yield "a file of a volume is changed, and written twice", test_file_changed_in_volume
    yield "different personalities", test_personalities
    yield "what is watched in the image", test_watch
    yield "a user that is not root", test_user
    yield "forked memory in a user namespace", test_forks_in_user_namespace
    yield "terminal, and a target without", test_terminal
    yield "terminal, in a user namespace", lambda case: counter(
        case, usual(case), terminal=True, userns=True, user="1000:1000")
    yield "seccomp and no new privileges", test_rights
    yield "a target with fewer rights", test_more_rights
    yield "masked and read-only paths of /proc", test_masks
    yield "a session by exec, and a probe", test_exec
    yield "probes that follow each other without a gap", test_probes_without_a_gap
    yield "a volume that the target lacks", test_missing_volume
    yield "a volume that the target lacks, without open files", test_missing_volume_without_open_files
    yield "a volume that the target lacks, with the current directory", test_current_directory_in_a_missing_volume
    yield "a volume that is empty in the target", test_empty_volume
    yield "a restore that names no container", test_no_container
    yield "what was restored is captured again", test_generations
    yield "a copy with its identity open is captured again", test_open_identity
    yield "a target with other limits is named", test_other_limits
    yield "lower resource limits are named", test_lower_resource_limits, {"user": "1000:1000"}
    yield "lower resource limits are named, in a user namespace", test_lower_resource_limits, {"userns": True}
    yield "a sandbox of root", lambda case: test_sandbox(case, OF_ROOT, "true",
                                                         caps=["CAP_SYS_ADMIN"])
    yield "a sandbox of anybody", lambda case: test_sandbox(case, OF_ANYBODY, "true", seccomp=False)
    yield "a sandbox that looks restored", lambda case: test_sandbox(
        case, f"-m {OF_ANYBODY}", IMITATION, seccomp=False)
    yield "a sandbox in what was restored", test_sandbox_in_restored
    yield "containers by name", test_by_name
    yield "podman deletes or restarts a container", test_end_in_podman
    yield "podman without root", test_podman_without_root
    yield "files that are endless holes", test_endless_files
    yield "names that are no text", test_odd_names
    yield "a closed directory in a tmpfs", test_closed_directory_in_tmpfs
    yield "a read-only directory in a new volume", test_read_only_directory_in_new_volume
    yield "too many tmpfs mounts", test_too_many_tmpfs
