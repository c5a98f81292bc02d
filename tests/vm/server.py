# SPDX-License-Identifier: Apache-2.0
"""An ordinary server, emulated: Debian with its own kernel and modules, systemd, cgroup v2, AppArmor, sudo, and a
firewall that drops what it does not know (make-server). Its disk is as new at first, and keeps its contents across
reboots. It sees the files of this machine below /mnt/host, and can't change them."""
import os
import pathlib
import platform
import shlex
import shutil
import subprocess

from harness import SOURCE, Failure, Skip, check, read, run, wait_until

HOST = "/mnt/host"
BOOT_TIMEOUT = 900
# Without the checks and defences that only cost time here, and with time for services on a busy machine.
KERNEL_ARGUMENTS = ("console=ttyS0 loglevel=4 mitigations=off nowatchdog cryptomgr.notests no_timer_check "
                    "init_on_alloc=0 net.ifnames=0 systemd.default_timeout_start_sec=900")


def find_disk(kernel):
    """The folder that make-server has made. kernel: such as "6.12", or None for the one of this Debian."""
    if os.geteuid() != 0 or not os.path.exists("/dev/net/tun"):
        raise Skip("the server needs root and /dev/net/tun")
    if platform.machine() != "x86_64" or "ID=debian\n" not in read("/etc/os-release"):
        raise Skip("the server is made of Debian's packages for x86-64")
    run(SOURCE / "tools/install-dependencies", "vm", timeout=1800)
    package = "linux-image-amd64"
    if kernel and f"linux-image-{kernel}." not in run("apt-cache", "depends", package).stdout:
        package = f"linux-image-{kernel}-amd64"
        if run("apt-cache", "show", package, check=False).returncode != 0:
            raise Skip(f"this release of Debian has no Linux {kernel}")
    return pathlib.Path(run(SOURCE / "tests/vm/make-server", package, timeout=3600).stdout.strip())


class Server:
    """Its network device ends in the network that the command `enter` enters, or else in that of the caller, which
    has to be one of its own. There it joins `bridge`, or gets the address of the gateway. `folder` gets the changes of
    the disk, and console.log."""

    def __init__(self, folder, kernel=None, enter=(), address="192.0.2.2", gateway="192.0.2.1", bridge=None,
                 memory="3G", hostname="server"):
        self.folder, self.disk, self.enter = pathlib.Path(folder), find_disk(kernel), list(enter)
        self.address, self.gateway, self.bridge = address, gateway, bridge
        self.memory, self.hostname = memory, hostname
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
        with open(self.folder / "qemu.log", "wb") as log:
            self.qemu = subprocess.Popen(
                [*self.enter, "qemu-system-x86_64", "-accel", "tcg", "-cpu", "Nehalem", "-smp", "1", "-m", self.memory,
                 "-nodefaults", "-display", "none", "-serial", f"file:{self.console}", "-device", "virtio-rng-pci",
                 "-nic", f"tap,ifname={self.device},script=no,downscript=no,model=virtio-net-pci",
                 "-drive", f"file={self.disk}/disk.img,format=raw,if=virtio,snapshot=on",
                 "-virtfs", "local,path=/,mount_tag=host,security_model=none,readonly=on,multidevs=remap",
                 "-kernel", self.disk / "vmlinux", "-initrd", self.disk / "initrd.img",
                 "-append", f"{KERNEL_ARGUMENTS} systemd.hostname={self.hostname} address={self.address}/24 "
                            f"gateway={self.gateway}"],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log, env={**os.environ, "TMPDIR": str(self.folder)})
        self.wait_for_boot()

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

    def wait_for_boot(self, earlier=None):
        def has_booted():
            check(self.qemu.poll() is None, f"qemu has ended: {read(self.folder / 'qemu.log')}")
            done = run(*self.ssh("-oConnectTimeout=60", "cat /proc/sys/kernel/random/boot_id"), check=False,
                       timeout=BOOT_TIMEOUT)
            if done.stdout == earlier:
                self.disconnect()
            return done.returncode == 0 and done.stdout != earlier

        wait_until(has_booted, f"a boot of the server (see {self.console})", BOOT_TIMEOUT, poll=1)

    def reboot(self):
        boot = self.run("cat /proc/sys/kernel/random/boot_id").stdout
        self.run("systemctl --no-block reboot", check=False)
        self.disconnect()
        self.wait_for_boot(boot)
