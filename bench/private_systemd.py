# SPDX-License-Identifier: Apache-2.0
"""This machine's systemd as the first process of new namespaces, with an installed build. It has the caller's network.
Of the machine's units it knows only the journal, so it configures and cleans up nothing."""
import contextlib
import dataclasses
import os
import pathlib
import subprocess
from collections.abc import Iterator

from harness import Skip, run, wait_until

SYSTEMD = pathlib.Path("/lib/systemd/systemd")
BOOT = f"""set -e
for folder in /run /var/log; do mount -t tmpfs -o mode=755 tmpfs $folder; done
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mount --bind -o ro /proc/sys/fs /proc/sys/fs
for device in /dev/console /dev/kmsg; do [ ! -e $device ] || mount --bind /dev/null $device; done
mount -t overlay -o lowerdir=/etc,upperdir=etc,workdir=work overlay /etc
mount -t overlay -o lowerdir=installed/usr/local:/usr/local overlay /usr/local
mount -t tmpfs -o mode=755 tmpfs /etc/systemd
mkdir /etc/systemd/system
cd /etc/systemd/system
cp {SYSTEMD.parent}/system/systemd-journald.service {SYSTEMD.parent}/system/systemd-journald.socket .
printf '[Unit]\\nDefaultDependencies=no\\nWants=systemd-journald.service\\n' >sysinit.target
exec env -i container=bench SYSTEMD_UNIT_PATH=$PWD:/usr/local/lib/systemd/system SYSTEMD_GENERATOR_PATH=/dev/null \\
    {SYSTEMD} --unit sysinit.target
"""


@dataclasses.dataclass
class Systemd:
    pid: int

    def run(self, script: str) -> str:
        output: str = run("nsenter", "--target", self.pid, "--all", "sh", "-ec", script).stdout
        return output

    def write(self, path: str, text: str) -> None:
        inside = pathlib.Path(f"/proc/{self.pid}/root{path}")
        inside.parent.mkdir(parents=True, exist_ok=True)
        inside.write_text(text)


@contextlib.contextmanager
def new_control_group() -> Iterator[pathlib.Path]:
    mounts = run("findmnt", "--types", "cgroup2", "--noheadings", "--output", "TARGET", check=False).stdout.split()
    if not mounts or not SYSTEMD.exists():
        raise Skip("this needs cgroup v2, and the package systemd")
    group = pathlib.Path(mounts[0], f"stasis-bench-{os.getpid()}")
    group.mkdir()
    try:
        yield group
    finally:
        wait_until(lambda: "populated 0" in (group / "cgroup.events").read_text(), "the end of systemd's processes")
        for folder, _, _ in os.walk(group, topdown=False):
            os.rmdir(folder)


@contextlib.contextmanager
def private_systemd(folder: pathlib.Path, build: pathlib.Path) -> Iterator[Systemd]:
    for name in ("etc", "work"):
        (folder / name).mkdir(parents=True)
    run("meson", "install", "-C", build, "--no-rebuild", "--destdir", folder / "installed")
    with new_control_group() as group, subprocess.Popen(
            ["sh", "-c", f'echo $$ >{group}/cgroup.procs && exec "$@"', "sh", "setpriv", "--pdeathsig", "KILL",
             "unshare", "--mount", "--pid", "--ipc", "--uts", "--cgroup", "--kill-child", "--mount-proc",
             "sh", "-c", BOOT],
            cwd=folder, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, start_new_session=True) as unshare:
        try:
            children = pathlib.Path(f"/proc/{unshare.pid}/task/{unshare.pid}/children")
            systemd = Systemd(int(wait_until(children.read_text, "the first process")))
            wait_until(lambda: os.readlink(f"/proc/{systemd.pid}/exe").endswith("/systemd") and
                       systemd.run("systemctl is-active systemd-journald || true") == "active\n", "systemd's journal")
            yield systemd
        finally:
            unshare.kill()
