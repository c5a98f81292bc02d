# SPDX-License-Identifier: Apache-2.0
"""Whether the bed of the container tests is what it says: every runtime starts every kind of
container, and nothing is left of it, after a crash neither."""
import contextlib
import os
import pathlib
import re
import signal
import subprocess
import sys

import bed
import compare
import machine
import net
import pytest
from bed import Failure

from harness import expect, program
from harness.plugin import needs_root

pytestmark = needs_root
WORKLOAD = program("tests/root/workloads/workload-static")
USUAL_CAPABILITIES = "00000000a80425fb"
RUNTIMES = [(version, runtime) for version in bed.VERSIONS for runtime in bed.OCI_RUNTIMES]
# See Containerd.run().
USERNS_RUNTIMES = [(version, runtime) for version, runtime in RUNTIMES if runtime == "runc" or version == "2.1"]


@pytest.fixture(name="cleanup", scope="module")
def exit_stack():
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture(name="here", scope="module")
def closable_bed(cleanup):
    return cleanup.enter_context(bed.Bed(WORKLOAD))


@pytest.fixture(name="image_runtime", scope="module")
def node_with_containerd(here):
    node = here.node("images")
    return node, here.containerd("1.6", "runc", node=node)


def process_status(pid):
    return dict(line.split(":\t", 1) for line in machine.read(f"/proc/{pid}/status").splitlines()
                if ":\t" in line)


def expect_usual_shape(container):
    """As Kubernetes makes them: few capabilities, a filter, namespaces of its own."""
    status = process_status(container.pid)
    expect(status["CapBnd"] == USUAL_CAPABILITIES, f"usual capabilities, seen {status['CapBnd']}")
    expect(status["Seccomp"].strip() == "2", "a seccomp filter")
    for name in ("pid", "mnt", "uts", "ipc", "net"):
        own, ours = (os.readlink(f"/proc/{pid}/ns/{name}") for pid in (container.pid, "self"))
        expect(own != ours, f"a namespace of its own: {name}")
    mounts = machine.read(f"/proc/{container.pid}/mountinfo")
    expect(" /proc/keys " in mounts and " /proc/sys ro," in mounts, "masked paths")


@pytest.mark.parametrize("version, oci_runtime", RUNTIMES)
def test_containers(here, version, oci_runtime):
    node = here.node(f"{version}-{oci_runtime}".replace(".", ""))
    containerd = here.containerd(version, oci_runtime, node=node)
    source = here.directory / f"shared-{node.name}"
    source.mkdir()
    (source / "word").write_text("hello\n")
    container = containerd.run(
        "busybox", "one", ["sh", "-c", "cat /shared/word; id -u; echo $WORD; exec sleep 1000"],
        mounts=[(source, "/shared", "rbind,ro")], tmpfs=["/scratch"], env={"WORD": "said"},
        user="1000:1000", read_only=True)
    container.wait_text("hello\n1000\nsaid\n")
    expect_usual_shape(container)
    expect(os.readlink(f"/proc/{container.pid}/fd/1").startswith("pipe:"), "a pipe of the shim")
    expect(container.exec("touch", "/scratch/new", check=False).returncode == 0, "a tmpfs")
    expect(container.exec("touch", "/new", check=False).returncode != 0, "a root that is read-only")
    expect(container.status() == "RUNNING", "a running container")
    # Containers outlive their containerd.
    containerd.stop()
    expect(container.alive(), "the container to go on")
    containerd.start()
    expect(container.status() == "RUNNING", "a running container after a restart")
    container.delete()
    expect(container.status() == "GONE", "a container that is gone")
    bare = containerd.run("distroless", "two", ["/bin/workload", "--list"])
    bare.wait_text("heap-stack")
    terminal = containerd.run("busybox", "three", terminal=True, command=[
        "sh", "-c", "while sleep 0.1; do tty; done"])
    terminal.wait_text("/dev/")


@pytest.mark.parametrize("version, oci_runtime", RUNTIMES)
def test_pods(here, version, oci_runtime):
    node = here.node(f"pods-{version}-{oci_runtime}".replace(".", ""))
    containerd = here.containerd(version, oci_runtime, node=node)
    pod = containerd.cri.run_pod("web")
    server = pod.run("busybox", "main", [
        "sh", "-c", "hostname >/home/index.html; echo ready; exec httpd -f -p 8080 -h /home"])
    server.wait_text("ready")
    expect_usual_shape(server)
    page = machine.wait_until(lambda: fetch(f"http://{pod.ip}:8080/", node), "a page")
    expect(page == "web\n", f"the host name of the pod, seen {page!r}")
    expect(server.exec("id", "-u").stdout == "0\n", "an answer to id")
    beside = pod.run("busybox", "beside", [
        "sh", "-c", "wget -q -O - http://127.0.0.1:8080/; exec sleep 1000"], user="1000")
    beside.wait_text("web\n")
    server.stop()
    expect(server.status() == "EXITED", f"a stopped container, seen {server.status()}")
    server.delete()
    again = pod.run("busybox", "main", ["sleep", "1000"], attempt=1)
    expect(again.status() == "RUNNING", "a second attempt that runs")
    pod.delete()
    expect(not beside.alive(), "the pod's containers to end with it")


@pytest.mark.parametrize("version, oci_runtime", USERNS_RUNTIMES)
def test_user_namespace(here, version, oci_runtime):
    containerd = here.containerd(version, oci_runtime)
    container = containerd.run("busybox", "users", ["sleep", "1000"], userns=True)
    numbers = machine.read(f"/proc/{container.pid}/uid_map").split()
    expect(numbers == ["0", "100000", "65536"], f"mapped users, seen {numbers}")


@pytest.mark.parametrize("version, oci_runtime", [(version, "runc") for version in bed.VERSIONS])
def test_sixty_layers(here, version, oci_runtime):
    containerd = here.containerd(version, oci_runtime, root_length=bed.LONG_ROOT)
    container = containerd.run("sixty-layers", "layers", ["sleep", "1000"])
    line = machine.read(f"/proc/{container.pid}/mountinfo").splitlines()[0]
    lower = re.search(r"lowerdir=([^, ]*)", line)
    expect(lower and lower[1].count(":") == 59, f"sixty layers, seen {line[:300]}")
    expect(len(line) > 4095, f"a line of more than 4095 characters, seen {len(line)}")
    expect(container.exec("cat", "/layers/last").stdout == "59\n", "the last layer's file")


def fetch(url, node):
    try:
        return net.http_get(url, node=node)
    except Failure:
        return None


@pytest.mark.parametrize("image", ["python", "nginx", "redis", "postgresql"])
def test_image(image_runtime, image):
    node, containerd = image_runtime
    options = {"netns": node.path}
    if image == "python":
        container = containerd.run(image, image, ["python3", "-m", "http.server", "8000"], **options)
        expect("Directory listing" in machine.wait_until(
            lambda: fetch("http://127.0.0.1:8000/", node), "a page"), "a list of files")
    elif image == "nginx":
        container = containerd.run(image, image, **options)
        expect("nginx" in machine.wait_until(lambda: fetch("http://127.0.0.1/", node), "a page"),
               "the first page of nginx")
    elif image == "redis":
        container = containerd.run(image, image, **options)
        machine.wait_until(lambda: container.exec("redis-cli", "ping", check=False)
                           .stdout == "PONG\n", "an answer of redis")
    else:
        container = containerd.run(image, image, **options)
        machine.wait_until(lambda: container.exec(
            "psql", "-h", "/tmp", "-Atc", "select 6 * 7", user="postgres", check=False).stdout == "42\n",
            f"an answer of PostgreSQL, which said {container.text()!r}")
    container.delete()


def test_two_nodes(here):
    nodes = [here.node(name) for name in ("first", "second")]
    net.link(*nodes, ["192.168.77.1/24", "192.168.77.2/24"])
    net_two = here.containerd("1.7", "runc", node=nodes[1], subnet="10.244.2.0/24")
    server = net_two.run("busybox", "web", [
        "sh", "-c", "echo far >/tmp/index.html; exec httpd -f -p 8080 -h /tmp"],
        netns=nodes[1].path)
    page = machine.wait_until(lambda: fetch("http://192.168.77.2:8080/", nodes[0]), "a page")
    expect(page == "far\n", f"the page of the other node, seen {page!r}")
    expect(net.http_get("http://127.0.0.1:8080/", pid=server.pid) == "far\n", "the same by process")


@pytest.mark.parametrize("oci_runtime", bed.OCI_RUNTIMES)
def test_podman(here, oci_runtime):
    podman = here.podman(oci_runtime)
    container = podman.run("busybox", "one", ["sh", "-c", "id -u; exec sleep 1000"],
                           user="1000:1000", tmpfs=["/scratch"], hostname="house")
    container.wait_text("1000")
    expect(container.exec("hostname").stdout == "house\n", "a host name")
    expect((container.root / "bin/busybox").exists(), "a mounted root")
    expect((container.bundle / "config.json").exists(), "a bundle")
    container.stop()
    expect(container.status() == "exited", f"a stopped container, seen {container.status()}")
    container.delete()
    mapped = podman.run("busybox", "two", ["sleep", "1000"], userns=True)
    expect(machine.read(f"/proc/{mapped.pid}/uid_map").split()[1] == "100000", "mapped users")


def test_trees_are_compared(here):
    trees = [here.directory / name for name in ("tree1", "tree2")]
    for tree in trees:
        (tree / "folder").mkdir(parents=True)
        (tree / "folder/file").write_text("text")
        os.link(tree / "folder/file", tree / "twin")
        os.symlink("folder", tree / "link")
        os.mkfifo(tree / "pipe")
        for name in ("folder/file", "pipe", "link", "folder", "."):
            os.utime(tree / name, ns=(0, 5), follow_symlinks=False)
    expect(compare.compare_trees(*trees) == [], f"no difference: {compare.compare_trees(*trees)}")
    changes = [
        ("content", lambda tree: (tree / "twin").write_text("Text")),
        ("mode", lambda tree: (tree / "pipe").chmod(0o600)),
        ("owner", lambda tree: os.lchown(tree / "link", 1, 1)),
        ("attributes", lambda tree: os.setxattr(tree / "twin", "user.word", b"1")),
        ("times", lambda tree: os.utime(tree / "folder", ns=(0, 6))),
        ("links", lambda tree: ((tree / "twin").unlink(), (tree / "twin").write_text("Text"))),
        ("only in the second", lambda tree: (tree / "more").write_text("")),
    ]
    for word, change in changes:
        change(trees[1])
        seen = compare.compare_trees(*trees)
        expect(any(word in line for line in seen), f"a difference of {word}, seen {seen}")


def test_nothing_is_left(here, cleanup):
    # This closes the bed, so all tests that use it come before this one.
    cleanup.close()
    expect(not (left := machine.leftovers(here.directory)), f"nothing left behind, seen {left}")


def test_nothing_is_left_of_a_crashed_test():
    done = subprocess.run([sys.executable, "-B", pathlib.Path(__file__).with_name("bed_crash.py"), WORKLOAD],
                          capture_output=True, text=True, timeout=120, check=False)
    expect(done.returncode == -signal.SIGKILL, f"a crash, seen {done.returncode}: {done.stderr}")
    directory = done.stdout.strip()
    before = machine.leftovers(directory)
    expect(len(before) > 10, f"a lot to be left by the crash, seen {before}")
    with bed.Bed(WORKLOAD):
        left = machine.leftovers(directory)
    expect(not left, f"nothing left of a crashed test, seen {left}")
