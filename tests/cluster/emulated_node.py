# SPDX-License-Identifier: Apache-2.0
"""A node as nearly all real ones are: the server of tests/vm, with Debian's kernel, AppArmor and cgroup v2. systemd
runs Debian's containerd and the kubelet, and makes the control groups of their containers."""
import contextlib
import json
import shlex
import shutil
import sys
import tempfile

import product  # before all that it makes to be found

import control
import driver
import machine
from api import is_ready, wait_until
from harness import Skip
from node import PAUSE, Node
from programs import TOOLKIT

sys.path.append(str(product.SOURCE / "tests/vm"))
from server import Server  # noqa: E402

TIMEOUT = 600  # for what takes seconds without emulation
KUBELET_PORT = 10250
CRI = 'plugins."io.containerd.grpc.v1.cri"'

# In place of kube-proxy, which would take processor time: the agent uses no other Service.
API_SERVICE = f"""table ip services {{
    chain prerouting {{
        type nat hook prerouting priority dstnat
        ip daddr 10.96.0.1 tcp dport 443 dnat to {control.ADDRESS}:{control.PORT}
    }}
}}
"""


def unit(*command):
    return f"[Service]\nExecStart={shlex.join(map(str, command))}\nEnvironment=GOGC=400\nRestart=always\nRestartSec=5\n"


class EmulatedNode(Node):
    """Takes the name, the addresses and the images of a node that has stopped."""

    def __init__(self, cluster, number):
        super().__init__(cluster, number)
        self.disk = self.directory / "disk.img"
        self.server = Server(self.directory, enter=cluster.control.command(), address=self.address,
                             gateway=control.ADDRESS, bridge="switch", hostname=self.name, disks=[self.disk])

    def run(self, *command, **options):
        return self.server.run(shlex.join(map(str, command)), **options)

    def start(self):
        self.write_files()
        self.driver.install()
        self.write_units()
        self.driver.write("/etc/nftables.d/services", API_SERVICE)
        programs = [self.programs.path(name) for name in ("kubelet", "device-plugin", *TOOLKIT)]
        self.make_disk(programs)
        self.server.start()
        self.server.open_port(KUBELET_PORT)
        self.server.run(f"""mkdir -p /mnt/node /var/lib/containerd; mount /dev/vdb /mnt/node; cd /mnt/node
            for path in {shlex.join(programs)}; do mkdir -p ${{path%/*}}; ln -s $PWD/${{path##*/}} $path; done
            mount --bind containerd /var/lib/containerd; cp -r etc run /
            sysctl net.ipv4.ip_forward=1; nft -f /etc/nftables.d/services""")

    def make_disk(self, programs):
        """With all that the node needs. Under emulation, it would take minutes to copy that and unpack the images."""
        with tempfile.TemporaryDirectory(dir=self.directory) as folder:
            for path in ("lib/containerd", "etc", "run"):
                shutil.move(self.directory / path, folder)
            for program in programs:
                shutil.copy(program, folder)
            machine.run("mke2fs", "-q", "-t", "ext4", "-O", "^has_journal", "-d", folder, self.disk, "4G", timeout=600)

    def join(self):
        self.server.run("systemctl start containerd; systemctl start --no-block kubelet device-plugin")

        def has_gpus():
            found = self.cluster.get("node", self.name)
            return found and is_ready(found) and int(found["status"]["allocatable"].get(driver.RESOURCE, 0)) > 0

        wait_until(has_gpus, f"{self.name} to be Ready", TIMEOUT)

    def stop(self):
        self.server.stop()

    def write_units(self):
        settings = json.loads(self.cluster.control.kubeconfig(f"system:node:{self.name}").read_text())
        settings["clusters"][0]["cluster"]["certificate-authority"] = "/etc/kubernetes/ca.crt"
        self.driver.write("/etc/kubernetes/ca.crt", self.cluster.control.certificate.read_text())
        self.driver.write("/etc/kubernetes/kubelet.conf", json.dumps(settings))
        self.driver.write("/etc/systemd/system/kubelet.service", unit(
            self.programs.path("kubelet"), "--config=/etc/kubernetes/kubelet.yaml",
            "--kubeconfig=/etc/kubernetes/kubelet.conf", f"--node-ip={self.address}",
            "--housekeeping-interval=90s", "--node-labels=nvidia.com/gpu.present=true"))
        # A kubelet that starts removes the sockets of all plugins, and then makes its own.
        self.driver.write("/etc/systemd/system/device-plugin.service", unit(*self.driver.plugin_command()) +
                          "ExecStartPre=test -S /var/lib/kubelet/device-plugins/kubelet.sock\n")

    def containerd_configuration(self):
        """Debian's own, with what kubeadm and NVIDIA's GPU Operator ask for."""
        lines = ["version = 2", f"[{CRI}]", f'sandbox_image = "{PAUSE}"',
                 f"[{CRI}.containerd]", 'default_runtime_name = "nvidia"',
                 f"[{CRI}.cni]", 'bin_dir = "/usr/lib/cni"',
                 f"[{CRI}.registry]", 'config_path = "/etc/containerd/certs.d"']
        for handler, program in {"runc": "runc", "nvidia": self.programs.path("nvidia-container-runtime")}.items():
            lines += [f"[{CRI}.containerd.runtimes.{handler}]", 'runtime_type = "io.containerd.runc.v2"',
                      f"[{CRI}.containerd.runtimes.{handler}.options]", f'BinaryName = "{program}"',
                      "SystemdCgroup = true"]
        return "\n".join(lines) + "\n"

    def kubelet_configuration(self):
        kept = ("apiVersion", "kind", "authentication", "authorization", "clusterDNS", "clusterDomain")
        usual = super().kubelet_configuration()
        return {**{key: usual[key] for key in kept}, "cgroupDriver": "systemd",
                "makeIPTablesUtilChains": False}  # they only cost time here

    def ctr(self, *arguments, **options):
        return self.run("ctr", "--namespace", "k8s.io", *arguments, **options)

    def import_image(self, archive):
        raise machine.Failure(f"{archive} comes too late: an emulated node has the images of the one that it replaces")


@contextlib.contextmanager
def replacing(cluster, name):
    """An emulated node in place of this one. The cluster has one node less afterwards."""
    try:
        node = EmulatedNode(cluster, cluster.nodes[name].number)
    except Skip as reason:
        raise product.Unavailable(str(reason)) from None
    cluster.nodes.pop(name).stop()
    cluster.delete("node", name)
    try:
        node.start()
        cluster.nodes[name] = node
        node.join()
        yield node
    finally:
        cluster.nodes.pop(name, None)
        node.stop()
