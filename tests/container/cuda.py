# SPDX-License-Identifier: Apache-2.0
"""CUDA workloads in containers, on the stand-in driver (tests/lib/fake-cuda): captured, and restored
into other containers.

The containers have busybox and, read-only, the machine's libraries and the stand-in. tests/gpu
does the same on a real GPU."""
import concurrent.futures
import functools
import json
import os
import pathlib
import shutil
import signal
import stat
import subprocess

import machine
import pytest
from agent_setup import AgentSetup

from harness import SOURCE, Skip, contains, equal, program, tree

SNAPSHOTCTL, BUILD = program("src/programs/snapshotctl/snapshotctl"), program("")
WORKLOAD, FAKE = program("tests/cuda/cuda-workload"), program("tests/lib/fake-cuda")
ODD_WORKLOAD = program("tests/cuda/cuda-odd-workload")
ENTRYPOINT = program("src/programs/entrypoint/restore-entrypoint")
MAKE_BUNDLE = SOURCE / "tools/make-bundle"
LIBRARY = program("src/host/gpu/memory/libstasis-gpumem.so")
LARGE_FILE = 48 << 20
PRELOADED = {"LD_PRELOAD": "/opt/share/" + pathlib.Path(LIBRARY).name}
LIBRARIES = [path for path in ("/lib", "/lib64", "/usr/lib", "/usr/lib64") if os.path.isdir(path)]


class Setup:
    def __init__(self, here):
        self.here = here
        self.containerd = here.containerd("2.1", "runc")
        self.store = here.directory / "store"
        self.share = here.directory / "share"
        self.share.mkdir(mode=0o755)
        for path in WORKLOAD, ODD_WORKLOAD, ENTRYPOINT, LIBRARY:
            shutil.copy(path, self.share)
        for name in os.listdir(FAKE):
            if ".so" in name and not os.path.isdir(os.path.join(FAKE, name)):
                shutil.copy(os.path.join(FAKE, name), self.share, follow_symlinks=False)
        self.device = here.directory / "fuse"
        os.mknod(self.device, 0o600 | stat.S_IFCHR, os.makedev(10, 229))
        self.config = here.directory / "machine"
        self.config.mkdir(mode=0o755)
        (self.config / "gpus").write_text("")
        # The programs on this side see the same stand-in; what they see of it is one file.
        self.environment = {**os.environ, "STASIS_ROOT": str(self.store),
                            "LD_LIBRARY_PATH": str(self.share),
                            "FAKE_CUDA_CONFIG": str(self.config / "gpus")}

    def run(self, *command, more_mounts=(), devices=(), env=None, **options):
        mounts = [(path, path, "rbind,ro") for path in LIBRARIES]
        mounts += [(self.share, "/opt/share", "rbind,ro"), (self.config, "/machine", "rbind,ro"),
                   *more_mounts]
        # The stand-in's "GPU" is a node of the device of /dev/fuse, which CRIU can't save either.
        return self.containerd.run(
            "busybox", self.here.next_name("gpu"), command, mounts=mounts,
            options=[word for device in (self.device, *devices) for word in ("--device", str(device))],
            env={"LD_LIBRARY_PATH": "/opt/share", "FAKE_CUDA_CONFIG": "/machine/gpus", **(env or {})},
            **options)

    def own_config(self, text):
        """A directory with what one container sees of the machine."""
        directory = self.here.directory / self.here.next_name("machine")
        directory.mkdir(mode=0o755)
        (directory / "gpus").write_text(text)
        return directory

    def workload(self, *arguments, **options):
        container = self.run("/opt/share/" + pathlib.Path(WORKLOAD).name, "--megabytes", "8",
                             *arguments, **options)
        container.wait_text("ready")
        return container

    def target(self, **options):
        return self.run("/opt/share/" + pathlib.Path(ENTRYPOINT).name, "--wait", "120", **options)

    @functools.cached_property
    def agent_node(self):
        return AgentSetup(self.here)

    def bundle(self):
        """The mount with what a container restores itself by."""
        bundle = self.here.directory / "bundle"
        if not bundle.exists():
            made = subprocess.run([MAKE_BUNDLE, "--build", BUILD, str(bundle)], capture_output=True,
                                  text=True, check=False)
            if made.returncode:
                raise Skip(f"no bundle: {made.stderr.strip()}")
        return bundle, "/usr/local/lib/stasis", "rbind,ro"

    def snapshotctl(self, *arguments, fault=None):
        environment = {**self.environment, **({"STASIS_FAULT": fault} if fault else {})}
        return subprocess.run([SNAPSHOTCTL, "--progress", "none", *map(str, arguments)], text=True,
                              env=environment, stdin=subprocess.DEVNULL, capture_output=True,
                              timeout=120, check=False)

    def must(self, *arguments):
        done = self.snapshotctl(*arguments)
        if done.returncode:
            logs = "".join(path.read_text(errors="replace")[-3500:]
                           for path in self.store.glob(".logs/*/*.log"))
            raise AssertionError(f"{arguments}: {done.stdout} {done.stderr} {logs}")

    def run_once(self, mounts, container, user):
        """Runs a container of a pod to its end."""
        self.run(*container["command"], more_mounts=mounts, user=user).wait_gone()

    def paths(self, name):
        """How the device memory of each process was saved."""
        manifest = json.loads(self.snapshotctl("inspect", name, "--json").stdout)
        return [process["memory_path"] for process in manifest["cuda"]["processes"]]

    def restore(self, name, **options):
        target = self.target(**options)
        self.must("restore", name, "--container-pid", target.pid)
        target.wait_text("restored")
        return target


@pytest.fixture(name="gpus")
def device_files():
    """Two GPUs of the machine, as lines of the stand-in's configuration, and their device files."""
    files = ["/dev/nvidia0", "/dev/nvidia1"]
    if any(map(os.path.exists, files)):
        raise Skip("the machine has GPUs")
    try:
        for file in files:
            os.mknod(file, 0o600 | stat.S_IFCHR, os.makedev(10, 229))
        yield [(f"gpu GPU-{letter * 8}-0000-4000-8000-000000000001 1000 {number} Fake H200\n", files[number])
               for number, letter in enumerate("ab")]
    finally:
        for file in files:
            pathlib.Path(file).unlink(missing_ok=True)


def stopped_in(root):
    return [pid for pid in tree(root) if ") T " in machine.read(f"/proc/{pid}/stat")]


def verify(container, number):
    """The workload's answer, from device memory; the entrypoint passes the signal on."""
    container.kill(signal.SIGUSR1)
    container.wait_text(f"ok {number}\n")


@pytest.fixture(name="setup", scope="module")
def setup_in_bed(here):
    return Setup(here)


def test_captured_and_restored(setup):
    """Device memory goes from one container to another"""
    source = setup.workload()
    verify(source, 1)
    setup.must("checkpoint", "--pid", source.pid, "--id", "one")
    source.wait_gone()
    target = setup.restore("one")
    verify(target, 2)
    verify(target, 3)
    target.delete()


@pytest.mark.long
def test_left_running(setup):
    """A container that is captured and goes on; two copies of it"""
    source = setup.workload()
    verify(source, 1)
    setup.must("checkpoint", "--pid", source.pid, "--id", "kept", "--leave-running")
    verify(source, 2)
    first, second = setup.restore("kept"), setup.restore("kept")
    verify(first, 2)
    verify(second, 2)
    verify(source, 3)
    for container in (source, first, second):
        container.delete()


@pytest.mark.long
def test_several_processes(setup):
    """Three processes with device memory, one without, and one that was forked from the first"""
    source = setup.workload("--processes", "3", "--idle-child", "--forked-child")
    verify(source, 1)
    setup.must("checkpoint", "--pid", source.pid, "--id", "several")
    target = setup.restore("several")
    verify(target, 2)
    # And from there once more: the restored tree has ids of its own and others outside.
    setup.must("checkpoint", "--pid", restored_into(target), "--id", "again")
    target = setup.restore("again")
    verify(target, 3)
    target.delete()


def restored_into(container):
    children = machine.read(f"/proc/{container.pid}/task/{container.pid}/children").split()
    equal(len(children), 1, "children of the entrypoint")
    return children[0]


@pytest.mark.parametrize("env", [{}, PRELOADED], ids=["staged", "direct"])
@pytest.mark.long(but=["direct"])
def test_another_gpu(setup, gpus, env):
    """A container gets its own GPU, although the machine still has the one of the source"""
    uuid = gpus[0][0].split()[1]
    places = [{"devices": [file], "env": {**env, "FAKE_CUDA_CONFIG": "/own/gpus"},
               "more_mounts": [(setup.own_config(line), "/own", "rbind,ro")]} for line, file in gpus]
    source = setup.workload(**places[0])
    (setup.config / "gpus").write_text("".join(line for line, _ in gpus) + f"use {uuid} {source.pid} 8\n")
    try:
        verify(source, 1)
        setup.must("checkpoint", "--pid", source.pid, "--id", "moved")
        target = setup.target(**places[1])
        setup.must("restore", "moved", "--container-pid", target.pid)
        target.wait_text("restored")
        verify(target, 2)
        target.delete()
    finally:
        (setup.config / "gpus").write_text("")


def test_another_driver(setup):
    """A node with another build of the driver is refused before anything in the target changes"""
    source = setup.workload()
    setup.must("checkpoint", "--pid", source.pid, "--id", "driver")
    saved = json.loads(setup.snapshotctl("inspect", "driver", "--json").stdout)["cuda"]["driver"]
    target = setup.target()
    (setup.config / "gpus").write_text("driver 12080\n")
    try:
        done = setup.snapshotctl("restore", "driver", "--container-pid", target.pid,
                                 fault="restore-check")
    finally:
        (setup.config / "gpus").write_text("")
    for part in ("code: driver-differs", f"driver {saved}, but the target has 570."):
        contains(done.stderr, part)
    target.delete()


def test_handed_over(setup):
    """Device memory of a program that preloads the library leaves and returns by descriptor"""
    source = setup.workload("--processes", "2", "--idle-child", env=PRELOADED)
    verify(source, 1)
    # Saved while device memory is, into the same files.
    content = os.urandom(LARGE_FILE)
    pathlib.Path(f"/proc/{source.pid}/root/large").write_bytes(content)
    setup.must("checkpoint", "--pid", source.pid, "--id", "direct", "--leave-running")
    equal(setup.paths("direct"), ["direct", "direct"])
    verify(source, 2)
    first, second = setup.restore("direct"), setup.restore("direct")
    equal(pathlib.Path(f"/proc/{first.pid}/root/large").read_bytes() == content, True,
          "the container's file is the same")
    verify(first, 2)
    verify(second, 2)
    setup.must("checkpoint", "--pid", restored_into(first), "--id", "direct-again")
    equal(setup.paths("direct-again"), ["direct", "direct"])
    third = setup.restore("direct-again")
    verify(third, 3)
    for container in (source, first, second, third):
        container.delete()


@pytest.mark.long
def test_copies_in_one_network(setup):
    """Processes that open memory by CUDA IPC find those of their own copy"""
    source = setup.run("/opt/share/" + pathlib.Path(ODD_WORKLOAD).name, "opens", env=PRELOADED)
    source.wait_text("ready")
    verify(source, 1)
    setup.must("checkpoint", "--pid", source.pid, "--id", "ipc", "--leave-running")
    verify(source, 2)
    copies = [setup.restore("ipc", netns=f"/proc/{source.pid}/ns/net") for _ in range(2)]
    for number in (2, 3):
        for copy in copies:
            verify(copy, number)
    verify(source, 3)
    for container in (source, *copies):
        container.delete()


@pytest.mark.long
def test_handed_over_by_users(setup):
    """The same for a user who is not root, and in a user namespace"""
    setup.device.chmod(0o666)
    device = (setup.device, "/dev/nvidia-stand-in", "bind")
    for name, options in (("user", {"user": "1000:1000", "no_new_privileges": True}),
                          ("userns", {"userns": True})):
        options["more_mounts"] = [device]
        source = setup.workload(env=PRELOADED, **options)
        verify(source, 1)
        # The node that ctr has made for the device is no part of the workload.
        setup.must("checkpoint", "--pid", source.pid, "--id", name, "--exclude", "/var/tmp*")
        equal(setup.paths(name), ["direct"])
        target = setup.target(**options)
        setup.must("restore", name, "--container-pid", target.pid)
        target.wait_text("restored")
        verify(target, 2)
        target.delete()


@pytest.mark.long
def test_other_library(setup):
    """A target in which the library is missing or another one is refused, and told so"""
    folder = setup.here.directory / "library"
    folder.mkdir(mode=0o755)
    library = folder / pathlib.Path(LIBRARY).name
    shutil.copy(LIBRARY, library)
    mount = (folder, "/opt/library", "rbind,ro")
    source = setup.workload(env={"LD_PRELOAD": f"/opt/library/{library.name}"}, more_mounts=[mount])
    setup.must("checkpoint", "--pid", source.pid, "--id", "library")
    target = setup.target(more_mounts=[mount])
    for change in (library.unlink, lambda: shutil.copy(WORKLOAD, library)):
        change()
        done = setup.snapshotctl("restore", "library", "--container-pid", target.pid)
        contains(done.stderr, f"/opt/library/{library.name}")
        contains(done.stderr, "code: gpu-memory-library")
    shutil.copy(LIBRARY, library)
    setup.must("restore", "library", "--container-pid", target.pid)
    target.wait_text("restored")
    verify(target, 1)
    target.delete()


@pytest.mark.long
def test_preloaded_by_the_entrypoint(setup):
    """A command that smart-entrypoint starts hands its device memory over, unless told otherwise"""
    program = "/opt/share/" + pathlib.Path(WORKLOAD).name
    for word, path in (("direct", "direct"), ("driver", "staged"), ("auto", "staged")):
        source = setup.run("/usr/local/lib/stasis/libexec/smart-entrypoint", program,
                           env={"STASIS_GPU_MEMORY": word}, more_mounts=[setup.bundle()])
        source.wait_text("ready")
        setup.must("checkpoint", "--pid", source.pid, "--id", f"started-{word}")
        equal(setup.paths(f"started-{word}"), [path], word)
    target = setup.target(more_mounts=[setup.bundle()])
    setup.must("restore", "started-direct", "--container-pid", target.pid)
    target.wait_text("restored")
    verify(target, 1)
    target.delete()


POD = """
apiVersion: v1
kind: Pod
metadata: {name: worker}
spec:
  containers:
    - {name: main, image: busybox, resources: {limits: {nvidia.com/gpu: 1}}}
"""


def test_preloaded_by_a_pod(setup):
    """A pod that is shaped to be saved gets the library from the agent's image, whoever its user is"""
    manifest = setup.here.directory / "pod.yaml"
    manifest.write_text(POD)
    done = setup.snapshotctl("shape", "--source", "--manifest", manifest, "--checkpoint-id", "pod",
                             "--gpu-library", "agent", "--json")
    spec = json.loads(done.stdout)["spec"]["template"]["spec"]
    bring, = spec["initContainers"]
    variables = {one["name"]: one["value"] for one in spec["containers"][0]["env"]}
    setup.device.chmod(0o666)
    device = (setup.device, "/dev/nvidia-stand-in", "bind")

    def empty_volume(path):
        folder = setup.here.directory / setup.here.next_name("volume")
        folder.mkdir()
        folder.chmod(0o777)
        return folder, path, "rbind"

    def control():
        return [device, empty_volume("/snapshot-control")]

    brought = empty_volume("/snapshot-entrypoint")
    agent = [(path, "/usr/local/libexec/stasis/" + pathlib.Path(path).name, "bind,ro")
             for path in (LIBRARY, ENTRYPOINT, program("src/programs/entrypoint/restore-hook.so"))]
    setup.run_once([brought, *agent], bring, "65534:65534")
    # The pod names no command, and its image preloads a library of its own.
    source = setup.workload(env={**variables, "LD_PRELOAD": "libm.so.6"}, more_mounts=[*control(), brought],
                            user="1000:1000")
    contains(pathlib.Path(f"/proc/{source.pid}/environ").read_text().split("\0"),
             "LD_PRELOAD=/snapshot-control/libstasis-gpumem.so:libm.so.6")
    setup.must("checkpoint", "--pid", source.pid, "--id", "pod", "--exclude", "/var/tmp*")
    equal(setup.paths("pod"), ["direct"])
    target = setup.target(more_mounts=control(), user="1000:1000")
    setup.must("restore", "pod", "--container-pid", target.pid)
    target.wait_text("restored")
    verify(target, 1)
    target.delete()


@pytest.mark.long
def test_preloaded_where_it_works(setup):
    """In an image whose C library does not take the library, the command starts without it"""
    folder = setup.here.directory / "loader"
    folder.mkdir(mode=0o755)
    loader = folder / "ld-linux-x86-64.so.2"
    loader.write_text("#!/bin/sh\nexit 1\n")
    loader.chmod(0o755)
    container = setup.run(
        "/usr/local/lib/stasis/libexec/smart-entrypoint", "/bin/sh", "-c", "echo with:$LD_PRELOAD.; sleep 1000",
        env={"STASIS_GPU_MEMORY": "direct"}, more_mounts=[setup.bundle(), (folder, "/lib64", "rbind,ro")])
    container.wait_text("with:.")
    container.wait_text("the C library of this image does not take")
    container.delete()


def test_restored_by_itself(setup):
    """A privileged container restores device memory into itself, with the driver that it sees"""
    for name, environment in (("own", None), ("own-direct", PRELOADED)):
        source = setup.workload(env=environment)
        verify(source, 1)
        setup.must("checkpoint", "--pid", source.pid, "--id", name)
        equal(setup.paths(name), ["direct" if environment else "staged"])
        (setup.store / name / "checkpoint.done").write_text('{"success": true}')
        target = setup.run("/usr/local/lib/stasis/libexec/restore-entrypoint", privileged=True,
                           seccomp=False, env={"DYN_CHECKPOINT_HASH": name},
                           more_mounts=[setup.bundle(),
                                        (setup.store, "/checkpoints", "rbind,ro")])
        target.wait_text("restored; process")
        verify(target, 2)
        target.delete()


@pytest.mark.long
def test_failures(setup):
    """A capture that fails leaves the container's GPU state as it was"""
    for environment, more in ((None, ()), (PRELOADED, ("device-memory", "device-memory-saved"))):
        source = setup.workload(env=environment)
        for fault in ("locked", "frozen", "rootfs", "publish", *more):
            done = setup.snapshotctl("checkpoint", "--pid", source.pid, "--id", "never",
                                     fault="capture-" + fault)
            if done.returncode == 0:
                raise Skip("this build has no fault points")
        equal(source.alive(), True, "the source lives")
        verify(source, 1)
        source.delete()


@pytest.mark.parametrize("point", ["device-memory", "frozen", "device-memory-read"])
@pytest.mark.long(but=["frozen"])
def test_death_of_the_agent(setup, own_network, point):
    """The container gets its device memory back when the agent and its operation are killed"""
    del own_network
    node = setup.agent_node
    mounts = [(path, path, "ro") for path in LIBRARIES]
    mounts += [(setup.share, "/opt/share", "ro"), (setup.config, "/machine", "ro")]
    source = node.pod.run(
        "busybox", point, ["/opt/share/" + pathlib.Path(WORKLOAD).name, "--megabytes", "8"],
        mounts=mounts, devices=[setup.device], caps=["MKNOD"],
        env={"LD_LIBRARY_PATH": "/opt/share", "FAKE_CUDA_CONFIG": "/machine/gpus", **PRELOADED})
    source.wait_text("ready")
    request = {"container_id": source.id, "checkpoint_id": point}
    with (concurrent.futures.ThreadPoolExecutor() as pool,
          node.agent(**setup.environment, STASIS_FAULT=f"capture-{point}:stop") as agent):
        pool.submit(node.ask, "/checkpoint", request)
        machine.wait_until(lambda: stopped_in(agent.pid), "the fault point")
        for pid in (*stopped_in(agent.pid), agent.pid):
            os.kill(pid, signal.SIGKILL)
    verify(source, 1)
    with node.agent(**setup.environment):
        equal(node.ask("/checkpoint", request)[0], 200, "the status of the next agent")
    verify(source, 2)
    source.stop()


@pytest.mark.long
def test_failed_restores(setup):
    """A restore that fails with the GPU in the middle is undone; the next one succeeds"""
    for name, environment, more in (("hard", None, ()),
                                    ("hard-direct", PRELOADED, ("restore-device-memory",))):
        source = setup.workload(env=environment)
        verify(source, 1)
        setup.must("checkpoint", "--pid", source.pid, "--id", name)
        target = setup.target()
        for fault in ("restore-restored", "restore-resumed", "nsrestore-release", *more):
            done = setup.snapshotctl("restore", name, "--container-pid", target.pid, fault=fault)
            if done.returncode == 0:
                raise Skip("this build has no fault points")
            equal(target.alive(), True, "the target lives")
        setup.must("restore", name, "--container-pid", target.pid)
        target.wait_text("restored")
        verify(target, 2)
        target.delete()
