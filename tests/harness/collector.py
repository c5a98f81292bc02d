# SPDX-License-Identifier: Apache-2.0
"""usage: collector.py FOLDER BUILD PID FD

Writes the state of a process and its descendants, and their logs, into FOLDER. FD is a file with the
names of further folders that have logs, each followed by a zero. diagnostics.py starts it.
"""
import contextlib
import glob
import os
import pathlib
import shutil
import stat
import subprocess
import sys
import time

LOG_BYTES = 1 << 20  # the end of each log
LOG_COUNT = 200
DEBUGGER_SECONDS = 45  # for all processes
FIELDS = ("State", "TracerPid", "NSpid", "SigPnd", "ShdPnd", "SigBlk")
LOCAL = {"btrfs", "ext4", "overlay", "tmpfs", "xfs", "zfs"}  # tests let other file systems hang


def read(path):
    try:
        return pathlib.Path(path).read_text(errors="replace").rstrip("\n")
    except OSError as error:
        return f"({error.strerror})"


def status_of(directory):
    lines = (line.partition(":") for line in read(f"{directory}/status").splitlines())
    return {name: " ".join(value.split()) for name, _, value in lines}


def descendants(pid, depth=0):
    """(process id, depth), parents first."""
    if pid != os.getpid():
        yield pid, depth
        for path in glob.glob(f"/proc/{pid}/task/*/children"):
            for child in filter(str.isdigit, read(path).split()):
                yield from descendants(int(child), depth + 1)


def descriptors_of(pid):
    for path in glob.glob(f"/proc/{pid}/fd/*"):
        with contextlib.suppress(OSError):
            yield path, os.readlink(path)


def summarize(pid, depth):
    state = status_of(f"/proc/{pid}").get("State", "?")[0]
    command = " ".join(read(f"/proc/{pid}/cmdline").replace("\0", " ").split())[:300]
    return f"{'  ' * depth}{pid} {state} [{read(f'/proc/{pid}/comm')}] {read(f'/proc/{pid}/wchan')}: {command}"


def describe_process(pid):
    yield summarize(pid, 0)
    for task in glob.glob(f"/proc/{pid}/task/*"):
        status = status_of(task)
        yield f"  thread {os.path.basename(task)}: " + ", ".join(f"{name} {status.get(name)}" for name in FIELDS)
        yield f"    wchan: {read(f'{task}/wchan')}"
        yield f"    syscall: {read(f'{task}/syscall')}"
        yield "    kernel stack:"
        yield from (f"      {line}" for line in read(f"{task}/stack").splitlines())
    yield from (f"  fd {os.path.basename(path)}: {target}" for path, target in list(descriptors_of(pid))[:100])


def save_processes(folder, tree):
    with open(folder / "processes.txt", "w", encoding="utf-8", errors="replace", buffering=1) as output:
        print(f"load: {read('/proc/loadavg')}", read("/proc/pressure/cpu"), "", sep="\n", file=output)
        for pid, depth in tree:
            print(summarize(pid, depth), file=output)
        for pid, _ in tree:
            print("", *describe_process(pid), sep="\n", file=output)


def is_log(name):
    return name == "log" or name.endswith(".log")


def mounts_of(pid):
    """(id, mount point, kind of file system)"""
    for fields in map(str.split, read(f"/proc/{pid}/mountinfo").splitlines()):
        if "-" in fields:
            yield fields[0], fields[4], fields[fields.index("-") + 1]


def open_logs(pid):
    """CRIU's log is in memory, and can only be reached like this while it works."""
    remote = {number for number, _, kind in mounts_of(pid) if kind not in LOCAL}
    for path, target in descriptors_of(pid):
        if target.startswith("/") and (is_log(os.path.basename(target)) or path.endswith(("/1", "/2"))):
            details = read(path.replace("/fd/", "/fdinfo/"))
            if not any(f"mnt_id:\t{number}\n" in details for number in remote):
                yield path, f"open/{pid}-{os.path.basename(path)}-{os.path.basename(target)}"


def logs_below(top, avoided):
    for directory, below, names in os.walk(top):
        below[:] = [name for name in below if os.path.join(directory, name) not in avoided
                    and name not in ("rootfs", "snapshots", "images")]  # of containers
        for name in filter(is_log, names):
            yield os.path.join(directory, name), os.path.join(directory, name).lstrip("/")


def save_logs(folder, tree, watched):
    avoided = {point for _, point, kind in mounts_of("self") if kind not in LOCAL}
    candidates = [log for top in watched if top not in avoided for log in logs_below(top, avoided)]
    candidates += [log for pid, _ in tree for log in open_logs(pid)]
    logs = {}
    for path, name in candidates:
        with contextlib.suppress(OSError):
            found = os.stat(path)
            if stat.S_ISREG(found.st_mode) and found.st_size:
                logs.setdefault((found.st_dev, found.st_ino), (found.st_mtime, found.st_size, path, name))
    for _, size, path, name in sorted(logs.values(), reverse=True)[:LOG_COUNT]:
        copy = folder / "logs" / name
        with contextlib.suppress(OSError), open(path, "rb") as log:
            log.seek(max(0, size - LOG_BYTES))
            copy.parent.mkdir(parents=True, exist_ok=True)
            copy.write_bytes(log.read(LOG_BYTES))


def own_programs(build):
    """{name: file with its symbols}. Not the one that is part of each workload: other tests may be saving it."""
    built = {path.name: path for path in (build / "src").rglob("*")
             if path.is_file() and os.access(path, os.X_OK) and ".so" not in path.name and path.name != "stasis-root"}
    return {**built, "criu": None, "criu.bin": None}


def find_program(pid, names):
    """(address, path) of the mapping of one of these programs. A bundle starts stripped copies by its loader."""
    for fields in map(str.split, read(f"/proc/{pid}/maps").splitlines()):
        if len(fields) == 6 and int(fields[2], 16) == 0 and os.path.basename(fields[5]) in names:
            return int(fields[0].partition("-")[0], 16), fields[5]
    return None


def save_user_stacks(folder, tree, names):
    if not shutil.which("gdb"):
        print("no user stacks: there is no gdb")
        return
    end = time.monotonic() + DEBUGGER_SECONDS
    for pid, _ in tree:
        status = status_of(f"/proc/{pid}")
        if status.get("TracerPid") != "0" or status["State"][0] in "DZ" or not (found := find_program(pid, names)):
            continue
        address, path = found
        symbols = names[os.path.basename(path)] or f"/proc/{pid}/root{path}"
        commands = ["-ex", "thread apply all backtrace 40"]
        with contextlib.suppress(OSError):
            if os.readlink(f"/proc/{pid}/exe") != path:
                commands[:0] = ["-ex", f"add-symbol-file {symbols} -o {address:#x}"]
        with open(folder / f"stack-{pid}-{os.path.basename(path)}.txt", "wb") as output:
            try:
                subprocess.run(["gdb", "-batch", "-nx", "-iex", "set debuginfod enabled off", "-iex",
                                "set auto-load off", "-p", str(pid), *commands], stdout=output, stderr=output,
                               timeout=end - time.monotonic(), check=False)
            except subprocess.TimeoutExpired:
                print(f"no user stacks from process {pid} on: out of time")
                return


def main():
    folder, build, root, listing = pathlib.Path(sys.argv[1]), pathlib.Path(sys.argv[2]), *map(int, sys.argv[3:])
    watched = os.fsdecode(os.pread(listing, os.fstat(listing).st_size, 0)).split("\0")[:-1]
    tree = list(descendants(root))
    # The debugger comes last: it interrupts system calls.
    save_processes(folder, tree)
    save_logs(folder, tree, watched)
    save_user_stacks(folder, tree, own_programs(build))


if __name__ == "__main__":
    main()
