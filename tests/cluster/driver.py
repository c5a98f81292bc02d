# SPDX-License-Identifier: Apache-2.0
"""A node's GPU and its driver. Containers get them as on a real node: the device plugin names the GPU,
NVIDIA's container runtime applies the node's CDI specification, and NVIDIA's hooks run.

Two things are not NVIDIA's. The libraries are the stand-in. And there is no kernel module: the device
files are those of FUSE, which CRIU can't save either, and a first hook mounts /proc/driver."""
import json
import pathlib
import platform
import shutil

import machine
import stand_in
from hosts import Daemon

DEFAULT_BUILD = "580.95.05"
RESOURCE = "nvidia.com/gpu"
SHARES = 128  # so many pods can have a node's only GPU at once, as with time slicing
MEBIBYTES = 2048  # vLLM fills its GPU, and this one is in the machine's memory
LIBRARIES = f"/usr/lib/{platform.machine()}-linux-gnu"
ROOT = "/run/nvidia/driver"
MODULE = "/run/nvidia/proc"
RUNTIME_CLASS = {"apiVersion": "node.k8s.io/v1", "kind": "RuntimeClass", "metadata": {"name": "nvidia"},
                 "handler": "nvidia"}

# Runs in the mount namespace of the new container, in its root. NVIDIA's hook reads the first of these
# mounts, which ends when the container changes its root, and mounts a file over one in the second.
MOUNT_MODULE = f"""set -e
mount --make-private /proc
mount --bind -o ro {MODULE} /proc/driver
mount --bind -o ro {MODULE} proc/driver
"""


def device_file(path):
    return {"path": path, "type": "c", "major": 10, "minor": 229, "fileMode": 0o666}


def hook(path, *arguments):
    return {"hookName": "createContainer", "path": path, "args": [pathlib.Path(path).name, *arguments],
            "env": ["PATH=/usr/sbin:/usr/bin:/sbin:/bin"]}


class Driver:
    def __init__(self, node):
        self.node = node
        self.count = 1  # of GPUs, or 2. Each container sees both then, so pods have to ask for both.
        self.record = node.directory / "driver-build"
        self.plugin = Daemon(node, "device-plugin")
        self.numa_node = -1  # none; it counts from the next start of the kubelet

    @property
    def uuids(self):
        return [f"GPU-fa6e0000-{minor:04x}-4000-8000-{self.node.number:012x}" for minor in range(self.count)]

    @property
    def build(self):
        return machine.read(self.record) or DEFAULT_BUILD

    def write(self, path, content):
        """A file of the node, below /run or /etc. Whoever has the old one keeps it."""
        file = self.node.directory / path.lstrip("/")
        file.parent.mkdir(parents=True, exist_ok=True)
        partial = file.with_name(".partial")
        partial.write_bytes(content if isinstance(content, bytes) else content.encode())
        partial.chmod(0o644)
        partial.rename(file)

    def configure_runtime(self):
        """Before the node starts: its /etc is an overlay then."""
        self.write("/etc/nvidia-container-runtime/config.toml",
                   f'[nvidia-container-runtime]\nmode = "cdi"\n'
                   f'runtimes = ["{self.node.programs.path("runc")}"]\n')

    def install(self, build=None):
        """For containers that start from now on."""
        self.record.write_text(build or self.build)
        names = [self.install_library(path) for path in sorted(stand_in.directory().glob("lib*.so.1"))]
        self.write(f"{MODULE}/nvidia/params", "ModifyDeviceFiles: 1\nDeviceFileMode: 438\n")
        self.write(f"{MODULE}/nvidia/version", f"NVRM version: stand-in Kernel Module  {self.build}\n")
        cards = " ".join(f"/dev/nvidia{minor}" for minor in range(self.count))
        gpus = "".join(f"gpu {uuid} {MEBIBYTES} {minor} Fake H200\n" for minor, uuid in enumerate(self.uuids))
        self.write(f"{MODULE}/nvidia/stand-in", f"build {self.build}\ncard {cards}\n{gpus}")
        self.write("/run/cdi/nvidia.json", json.dumps(self.specification(names), indent=1))

    def install_library(self, library):
        name = f"{library.stem}.{self.build}"
        path = f"{ROOT}{LIBRARIES}/{name}"
        # The agent finds the stand-in in a process by its inode, so a file that exists has to stay.
        if not (self.node.directory / path.lstrip("/")).exists():
            self.write(path, library.read_bytes() + self.build.encode())
        return name

    def specification(self, libraries):
        """With the hooks that `nvidia-ctk cdi generate` lists, in their order."""
        toolkit = self.node.programs.path("nvidia-cdi-hook")
        files = {uuid: [device_file(f"/dev/nvidia{minor}")] for minor, uuid in enumerate(self.uuids)}
        files["all"] = [file for file, in files.values()]
        common = {
            "env": ["NVIDIA_VISIBLE_DEVICES=void", f"NVIDIA_CTK_LIBCUDA_DIR={LIBRARIES}",
                    "FAKE_CUDA_CONFIG=/proc/driver/nvidia/stand-in"],
            "deviceNodes": [device_file(f"/dev/{name}") for name in ("nvidiactl", "nvidia-uvm")],
            "mounts": [{"hostPath": f"{ROOT}{LIBRARIES}/{name}", "containerPath": f"{LIBRARIES}/{name}",
                        "options": ["ro", "nosuid", "nodev", "rbind", "rprivate"]} for name in libraries],
            "hooks": [hook(shutil.which("sh"), "-c", MOUNT_MODULE),
                      hook(toolkit, "create-symlinks", "--link", f"libcuda.so.1::{LIBRARIES}/libcuda.so"),
                      hook(toolkit, "enable-cuda-compat", f"--host-driver-version={self.build}"),
                      hook(toolkit, "update-ldcache", "--folder", LIBRARIES),
                      hook(toolkit, "disable-device-node-modification"),
                      hook(toolkit, "update-application-profile")]}
        return {"cdiVersion": "0.5.0", "kind": RESOURCE, "containerEdits": common,
                "devices": [{"name": name, "containerEdits": {"deviceNodes": own}} for name, own in files.items()]}

    @property
    def kubelet_socket(self):
        return self.node.directory / "lib/kubelet/device-plugins/kubelet.sock"

    def stop_plugin(self):
        """Before a kubelet starts: it removes the sockets of all plugins, and then makes its own."""
        self.plugin.kill()
        self.kubelet_socket.unlink(missing_ok=True)

    def start_plugin(self):
        def listens():
            self.node.kubelet.expect_alive()
            return self.kubelet_socket.exists()

        machine.wait_until(listens, f"the kubelet of {self.node.name} to accept device plugins", 120)
        self.plugin.start(*self.plugin_command())

    def plugin_command(self):
        return [self.node.programs.path("device-plugin"), "-each", ",".join(self.uuids),
                "-shares", SHARES if self.count == 1 else 1,
                "-variable", "NVIDIA_VISIBLE_DEVICES", "-numa", self.numa_node]
