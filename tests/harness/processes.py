# SPDX-License-Identifier: Apache-2.0
"""The process table, and commands that run to their end."""
import contextlib
import glob
import os
import pathlib
import signal
import socket
import subprocess

from harness.checks import Failure


def run(*command, check=True, timeout=120, **options):
    """Runs a command without input and returns it with its output as text."""
    options.setdefault("stdin", subprocess.DEVNULL)
    words = [str(word) for word in command]
    done = subprocess.run(words, capture_output=True, text=True, errors="replace", check=False,
                          timeout=timeout, **options)
    if check and done.returncode != 0:
        raise Failure(f"{' '.join(words)}: expected status 0, seen {done.returncode}: "
                      f"{(done.stderr or done.stdout).strip()[-1500:]}")
    return done


def read(path):
    """The text of a file, or nothing where it can't be read (any more)."""
    try:
        return pathlib.Path(path).read_text(errors="replace")
    except OSError:
        return ""


def free_port():
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


def is_port_free(port):
    """Whether a server could listen there now. The end of the former one does not always free it at once."""
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("", port))
        except OSError:
            return False
    return True


def alive(pid):
    """Zombies are not alive."""
    fields = read(f"/proc/{pid}/stat").rpartition(")")[2].split()
    return bool(fields) and fields[0] not in "ZX"


def children(pid):
    """Those of all threads, in the order of their ids."""
    return sorted(int(word) for path in glob.glob(f"/proc/{pid}/task/*/children") for word in read(path).split())


def tree(pid):
    """A process and its descendants, parents first."""
    return [pid] + [one for child in children(pid) for one in tree(child)]


def kill_at_once(pids):
    """None of them notices the end of another."""
    for number in (signal.SIGSTOP, signal.SIGKILL):
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)


def all_pids():
    return [int(name) for name in os.listdir("/proc") if name.isdigit()]


def processor_seconds(pid: int) -> float:
    """Without those of its children; 0 if it has gone."""
    fields = read(f"/proc/{pid}/stat").rpartition(")")[2].split()
    return sum(map(int, fields[11:13])) / os.sysconf("SC_CLK_TCK")


def machine_seconds() -> float:
    """For which all processors together were busy."""
    user, nice, system, _idle, _waiting, interrupts, soft_interrupts = map(int, read("/proc/stat").split()[1:8])
    return (user + nice + system + interrupts + soft_interrupts) / os.sysconf("SC_CLK_TCK")


def arguments_of(pid):
    """The command line as one text, with zeros between the words."""
    return read(f"/proc/{pid}/cmdline")


def paths_of(pid):
    """Where its descriptors, its current and its root directory are."""
    links = [f"/proc/{pid}/cwd", f"/proc/{pid}/root"]
    try:
        links += [f"/proc/{pid}/fd/{number}" for number in os.listdir(f"/proc/{pid}/fd")]
    except OSError:
        pass
    for link in links:
        try:
            yield os.readlink(link)
        except OSError:
            pass


def processes_using(directory):
    """Those which name a directory in their arguments or hold something below it."""
    directory = str(directory)
    return [pid for pid in all_pids() if pid != os.getpid() and alive(pid) and (
        directory in arguments_of(pid) or any(path.startswith(directory) for path in paths_of(pid)))]
