# SPDX-License-Identifier: Apache-2.0
"""An ordinary server, emulated: Debian with its own kernel and modules, systemd, cgroup v2, AppArmor, sudo, and a
firewall that drops what it does not know (make-server). Its disk is as new at first, and keeps its contents across
reboots. It sees the files of this machine below /mnt/host, and can't change them."""
import os
import pathlib
import shlex
import shutil
import subprocess

from harness import Failure, Skip, check, read, run, wait_until
from harness.stores import runtime

HOST = "/mnt/host"
BOOT_TIMEOUT = 900
# Without the checks and defences that only cost time here, and with time for services on a busy machine. There,
# the kernel would also distrust the TSC, and each look at the clock would become a system call and a read of a device.
KERNEL_ARGUMENTS = ("console=ttyS0 loglevel=4 mitigations=off nowatchdog cryptomgr.notests no_timer_check "
                    "init_on_alloc=0 net.ifnames=0 systemd.default_timeout_start_sec=900 tsc=reliable")


def find_disk(kernel):
    """The folder that make-server has made. kernel: "6.12", "7.2", or None for the one of this Debian."""
    if not os.path.exists("/dev/net/tun"):
        raise Skip("the server's network needs /dev/net/tun")
    return runtime(f"server-{kernel}" if kernel else "server")


class Server:
    """Its network device ends in the network that the command `enter` enters, or else in that of the caller, which
    has to be one of its own. There it joins `bridge`, or gets the address of the gateway. `folder` gets the changes of
    the disk, and console.log. `disks` are the files of further ones, from /dev/vdb on."""

    def __init__(self, folder, kernel=None, enter=(), address="192.0.2.2", gateway="192.0.2.1", bridge=None,
                 memory="3G", hostname="server", disks=()):
        self.folder, self.disk, self.enter = pathlib.Path(folder), find_disk(kernel), list(enter)
        self.address, self.gateway, self.bridge = address, gateway, bridge
        self.memory, self.hostname, self.disks = memory, hostname, disks
        self.console = self.folder / "console.log"
        self.device = f"server{address.rpartition('.')[2]}"
        self.qemu = None

    def __enter__(self):
        try:
            self.start()
        except BaseException:
            self.stop()
            raise
        return self

    def __exit__(self, *_):
        self.stop()

    def start(self):
        run(*self.enter, "ip", "tuntap", "add", self.device, "mode", "tap")
        run(*self.enter, "ip", "link", "set", self.device, "up", *(["master", self.bridge] if self.bridge else []))
        if not self.bridge:
            run(*self.enter, "ip", "address", "add", f"{self.gateway}/24", "dev", self.device)
        run("qemu-img", "create", "-f", "qcow2", "-F", "raw", "-b", self.disk / "disk.img", self.folder / "disk")
        self.boot()

    def boot(self):
        """qemu ends at a reboot, because it can't start a kernel of this form twice."""
        with open(self.folder / "qemu.log", "wb") as log:
            self.qemu = subprocess.Popen(
                [*self.enter, "qemu-system-x86_64", "-accel", "tcg", "-cpu", "Nehalem", "-smp", "1", "-m", self.memory,
                 "-nodefaults", "-no-reboot", "-display", "none", "-device", "virtio-rng-pci",
                 "-chardev", f"file,id=console,append=on,path={self.console}", "-serial", "chardev:console",
                 "-nic", f"tap,ifname={self.device},script=no,downscript=no,model=virtio-net-pci",
                 "-drive", f"file={self.folder}/disk,format=qcow2,if=virtio,cache=unsafe",
                 *(word for one in self.disks for word in ("-drive", f"file={one},format=raw,if=virtio,cache=unsafe")),
                 "-virtfs", "local,path=/,mount_tag=host,security_model=none,readonly=on,multidevs=remap",
                 "-kernel", self.disk / "vmlinux", "-initrd", self.disk / "initrd.img",
                 "-append", f"{KERNEL_ARGUMENTS} systemd.hostname={self.hostname} address={self.address}/24 "
                            f"gateway={self.gateway}"],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log)

        def answers():
            check(self.qemu.poll() is None, f"qemu has ended: {read(self.folder / 'qemu.log')}")
            return run(*self.ssh("-oConnectTimeout=60", "true"), check=False, timeout=BOOT_TIMEOUT).returncode == 0

        wait_until(answers, f"a boot of the server (see {self.console})", BOOT_TIMEOUT, poll=1)

    def stop(self):
        """As when its power is cut."""
        self.disconnect()
        if self.qemu:
            self.qemu.kill()
            self.qemu.wait()
        run(*self.enter, "ip", "link", "delete", self.device, check=False)

    def ssh(self, *words):
        """All commands share one connection, because a login takes seconds."""
        options = ["BatchMode=yes", "StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null", "LogLevel=ERROR",
                   "KexAlgorithms=curve25519-sha256", "IdentitiesOnly=yes", "ControlMaster=auto", "ControlPersist=yes",
                   f"ControlPath={self.folder}/ssh"]
        return [*self.enter, shutil.which("ssh"), "-F", "none", "-i", str(self.disk / "key"),
                *(f"-o{option}" for option in options), f"root@{self.address}", *words]

    def disconnect(self):
        run(*self.ssh("-O", "exit"), check=False)

    def run(self, script, check=True, timeout=900, input=""):  # noqa: A002 (as in subprocess)
        """Runs shell commands as root, up to the first that fails."""
        done = run(*self.ssh(f"set -eo pipefail\n{script}"), check=False, timeout=timeout, stdin=None, input=input)
        if check and done.returncode != 0:
            raise Failure(f"on the server, {script}\nended with {done.returncode}:\n"
                          f"{done.stdout[-3000:]}{done.stderr[-3000:]}")
        return done

    def write(self, path, text):
        self.run(f"install -D /dev/stdin {shlex.quote(str(path))} -m 644", input=text)

    def copy(self, *paths):
        """Files and folders of this machine, to the same paths."""
        names = [str(path).lstrip("/") for path in paths]
        self.run(f"cd {HOST}; cp -a --parents {shlex.join(names)} /")

    def mount(self, folder):
        """A folder of this machine at the same path, until the next reboot. Changes stay in the server."""
        path, real = shlex.quote(str(folder)), shlex.quote(HOST + os.path.realpath(folder))
        self.run(f"mkdir -p {path}; changes=$(mktemp -d -p /var/lib); mkdir $changes/upper $changes/work\n"
                 f"mount -t overlay -o lowerdir={real},upperdir=$changes/upper,workdir=$changes/work host {path}")

    def open_port(self, port):
        """In the firewall, also after a reboot."""
        self.write(f"/etc/nftables.d/{port}", f"add element inet firewall open_ports {{ {port} }}\n")
        self.run(f"nft -f /etc/nftables.d/{port}")

    def reboot(self):
        self.run("systemctl --no-block reboot", check=False)
        self.disconnect()
        self.qemu.wait(BOOT_TIMEOUT)
        self.boot()
