# SPDX-License-Identifier: Apache-2.0
"""The images, really built by buildah, and started: their programs need nothing of the machine that
built them, and a placeholder is its base with our programs before what it starts."""
import json
import os
import pathlib
import shutil
import signal
import stat
import subprocess
import sys
import tarfile
import tempfile
import time

import pytest

from harness import SOURCE, Skip, contains, equal, program

sys.path.append(str(SOURCE / "tests/container"))
import images  # noqa: E402

BUILD, WORKLOAD = program(""), program("tests/root/workloads/workload-static")

ENTRY = "/usr/local/bin/smart-entrypoint.sh"
LABELS = {"org.example.team": "inference", "maintainer": "somebody"}
OURS = ("restore-entrypoint", "smart-entrypoint", "smart-entrypoint.sh")


class Setup:
    """An installed tree, and buildah with a storage of its own."""

    def __init__(self, directory):
        self.directory = pathlib.Path(directory)
        self.storage = self.directory / "storage"
        self.saved = self.directory / "saved"
        self.installed = self.directory / "installed"
        self.temporary = self.directory / "tmp"
        self.temporary.mkdir()
        self.environment = {**os.environ, "BUILDAH_ISOLATION": "chroot", "TMPDIR": str(self.temporary)}
        self.roots = {}

    def run(self, *command, **options):
        return subprocess.run([str(word) for word in command], stdin=subprocess.DEVNULL,
                              capture_output=True, text=True, env=self.environment,
                              check=options.pop("check", True), **options)

    def buildah(self, *words):
        return self.run("buildah", "--root", self.storage / "root", "--runroot",
                        self.storage / "run", *words).stdout.strip()

    def install(self):
        if not self.installed.exists():
            self.run("meson", "install", "-C", BUILD, "--no-rebuild", "--quiet", "--destdir",
                     self.installed)
        return self.installed

    def command(self, *words):
        return [SOURCE / "tools/build-images", "--installed", self.install(), "--storage",
                self.storage, *words]

    def build(self, *words, **options):
        """The images are in the storage then."""
        return self.run(*self.command(*words), **options)

    def state(self):
        """Images, containers, mounts, and the folders that builds make."""
        mounts = pathlib.Path("/proc/self/mountinfo").read_text().splitlines()
        return {"images": sorted(self.buildah("images", "--all", "--quiet").split()),
                "containers": sorted(self.buildah("containers", "--quiet").split()),
                "mounts": sorted(line.split()[4] for line in mounts if f"{self.directory}/" in line),
                "folders": sorted(map(str, [*self.temporary.iterdir(), *self.storage.iterdir()]))}

    def settings(self, image):
        text = self.buildah("inspect", "--type", "image", image)
        return json.loads(text)["OCIv1"]["config"]

    def root(self, image):
        """A container of the image, mounted."""
        if image not in self.roots:
            self.roots[image] = self.buildah("mount", self.buildah("from", image))
        return self.roots[image]

    def inside(self, image, *command, environment=None):
        """What a program says whose root is the image, with an environment as empty as there."""
        return subprocess.run(["chroot", self.root(image), *command], stdin=subprocess.DEVNULL,
                              capture_output=True, text=True, check=False,
                              env={"PATH": images.PATH[5:], **(environment or {})})

    def base(self, name, layer, *settings):
        """An image of one layer; what it starts as buildah's words."""
        file = self.directory / f"{name}.tar"
        file.write_bytes(layer)
        container = self.buildah("from", "scratch")
        self.buildah("add", container, file, "/")
        self.buildah("config", *settings, container)
        self.buildah("commit", container, f"localhost/{name}")
        return f"localhost/{name}"

    def done(self):
        if self.storage.exists():
            self.buildah("rm", "--all")
            self.buildah("rmi", "--all", "--force")


def busybox_placeholder(setup):
    """Shell words are in its CMD; it has labels, a user, a folder, and no entry point."""
    base = setup.base("base-busybox", images.busybox_layer(), "--cmd",
                      "/bin/sh -c 'echo cold start as $(id -u) with $0' word",
                      "--user", "app", "--workingdir", "/home", "--env", "GREETING=hello",
                      "--env", images.PATH,
                      *(word for key, value in LABELS.items()
                        for word in ("--label", f"{key}={value}")))
    setup.build("placeholder", "--base", base, "--placeholder-name", "localhost/busybox-restore")
    return base, "localhost/busybox-restore"


@pytest.fixture(name="setup", scope="module")
def temporary_setup():
    if os.geteuid() != 0:
        raise Skip("needs root")
    if not shutil.which("buildah"):
        raise Skip("there is no buildah")
    with tempfile.TemporaryDirectory(prefix="pictures.", dir="/var/tmp") as directory:
        setup = Setup(directory)
        yield setup
        setup.done()


def test_placeholder_keeps_its_base(setup):
    """A placeholder has the command, user, labels, folder and environment of its base"""
    base, made = busybox_placeholder(setup)
    before, after = setup.settings(base), setup.settings(made)
    equal(after["Entrypoint"], [ENTRY], "entry point")
    equal(len(before["Cmd"]), 4, "words of the base's command")
    for name in ("Cmd", "User", "WorkingDir", "Env"):
        equal(after[name], before[name], name)
    equal({key: after["Labels"].get(key) for key in LABELS}, LABELS, "labels")


def test_placeholder_starts_the_command(setup):
    """Its entry point, as the image has it, starts the command where there is no snapshot"""
    settings = setup.settings("localhost/busybox-restore")
    done = setup.inside("localhost/busybox-restore", *settings["Entrypoint"], *settings["Cmd"])
    equal((done.returncode, done.stdout), (0, "cold start as 0 with word\n"), done.stderr)
    done = setup.inside("localhost/busybox-restore", *settings["Entrypoint"], "/bin/echo", "args")
    equal((done.returncode, done.stdout), (0, "args\n"), done.stderr)


def test_placeholder_launches_jobs(setup):
    """The program that Dynamo's operator puts before commands is in PATH, after one of the base's own"""
    words = ["cuda-checkpoint", "--launch-job", "/bin/echo", "launched"]
    done = setup.inside("localhost/busybox-restore", "/bin/sh", "-c", '"$@"', "sh", *words)
    equal((done.returncode, done.stdout), (0, "launched\n"), done.stderr)
    own = pathlib.Path(setup.root("localhost/busybox-restore")) / "usr/local/bin/cuda-checkpoint"
    equal(own.exists(), False, "a file where a base may have its own")


def test_placeholder_of_an_entry_point(setup):
    """What the base's entry point is stays before arguments, in an image with one static program"""
    base = setup.base("base-distroless", images.program_layer(str(WORKLOAD)), "--entrypoint",
                      '["/bin/workload"]', "--cmd", "--list")
    setup.build("placeholder", "--base", base, "--placeholder-name", "localhost/distroless-restore")
    settings = setup.settings("localhost/distroless-restore")
    equal(settings["Entrypoint"], [ENTRY, "/bin/workload"], "entry point")
    equal(settings["Cmd"], ["--list"], "command")
    root = pathlib.Path(setup.root("localhost/distroless-restore"))
    equal(list(root.glob("lib*")) + list(root.glob("bin/sh")), [], "libraries and shells")
    done = setup.inside("localhost/distroless-restore", *settings["Entrypoint"], *settings["Cmd"])
    equal(done.returncode, 0, done.stderr)
    contains(done.stdout, "memfd")


def test_placeholder_programs(setup):
    """Its programs are there under their names, executable by all, and are static"""
    root = pathlib.Path(setup.root("localhost/busybox-restore"))
    for name in OURS:
        file = root / "usr/local/bin" / name
        equal(stat.S_IMODE(file.stat().st_mode) & 0o555, 0o555, name)
        done = setup.run("ldd", file, check=False)
        contains(done.stdout + done.stderr, "not a dynamic executable")
    for image in ("localhost/busybox-restore", "localhost/distroless-restore"):
        done = setup.inside(image, "/usr/local/bin/restore-entrypoint", "--help")
        equal(done.returncode, 0, done.stderr)
        contains(done.stdout, "usage: restore-entrypoint")


def test_agent_image(setup):
    """The agent's image has our programs and CRIU, which start in it, and names of others"""
    setup.build("agent", "cli")
    image = images_name("agent")
    settings = setup.settings(image)
    equal(setup.settings("localhost/stasis-agent:0.1.0"), settings, "by the tag of the first releases")
    equal(settings["Entrypoint"], ["/usr/local/bin/snapshot-agent"], "entry point")
    equal({key: settings["Labels"].get(f"org.opencontainers.image.{key}")
           for key in ("title", "version", "licenses")},
          {"title": "stasis-agent", "version": image.rpartition(":")[2],
           "licenses": "Apache-2.0"}, "labels")
    for name in ("criu", "/usr/local/sbin/criu"):
        contains(setup.inside(image, name, "--version").stdout, "Version: 4.2.1")
    contains(setup.inside(image, "snapshotctl", "--version").stdout, "snapshotctl ")
    contains(setup.inside(image, "/usr/local/sbin/cuda-checkpoint", "--help").stdout, "--pid")
    root = pathlib.Path(setup.root(image))
    for name in ("usr/local/libexec/stasis/nsrestore", "usr/local/bin/nsrestore",
                 "usr/local/libexec/stasis/criu-inside.so",
                 "usr/local/libexec/stasis/criu-plugins/stasis_plugin.so",
                 "usr/local/libexec/stasis/stasis-root", "usr/local/libexec/stasis/stasis-transfer",
                 "usr/share/doc/stasis/LICENSE",
                 "usr/share/doc/libc6/copyright", "var/lib/dpkg/status.d/libc6"):
        equal((root / name).is_file(), True, name)
    equal((root / "checkpoints").is_dir(), True, "/checkpoints")
    installed = (setup.installed / "usr/local/bin/snapshot-agent").exists()
    equal((root / "usr/local/bin/snapshot-agent").exists(), installed, "snapshot-agent")


def test_every_library_is_there(setup):
    """Each program of the agent's image finds its libraries there, and so do the driver's"""
    image = images_name("agent")
    root = pathlib.Path(setup.root(image))
    loader = next(root.glob("usr/lib*/**/ld-linux*"))
    seen = 0
    for file in sorted(root.glob("usr/local/bin/*")):
        if file.is_symlink():
            continue
        done = setup.inside(image, f"/{loader.relative_to(root)}", "--list",
                            f"/{file.relative_to(root)}")
        equal((done.returncode, "not found" in done.stdout), (0, False), done.stdout + done.stderr)
        seen += 1
    equal(seen >= 2, True, f"{seen} programs")
    names = {file.name for file in root.glob("usr/lib/**/*.so.*")}
    equal({"libdl.so.2", "libpthread.so.0", "librt.so.1", "libm.so.6"} - names, set(), "libraries")
    equal(b"/libc.so.6" in (root / "etc/ld.so.cache").read_bytes(), True, "the loader's cache")


def test_seccomp_step(setup):
    """The command of the chart's init container leaves the profile where the kubelet looks"""
    image = images_name("agent")
    root = pathlib.Path(setup.root(image))
    (root / "host/seccomp").mkdir(parents=True)
    text = (SOURCE / "charts/snapshot/templates/daemonset.yaml").read_text()
    lines = [line.strip() for line in text.splitlines() if " /host/seccomp/profiles" in line]
    equal(len(lines), 3, "lines of the init container")
    done = setup.inside(image, "/bin/sh", "-ec", "\n".join(lines))
    equal(done.returncode, 0, done.stderr)
    written = root / "host/seccomp/profiles"
    equal([file.name for file in written.iterdir()], ["block-iouring.json"], "files")
    equal((written / "block-iouring.json").read_text(),
          (SOURCE / "deploy/seccomp/block-iouring.json").read_text(), "profile")


def test_cli_image(setup):
    """The image of the command line is it and its libraries"""
    image = images_name("cli")
    equal(setup.settings(image)["Entrypoint"], ["/usr/local/bin/snapshotctl"], "entry point")
    done = setup.inside(image, "/usr/local/bin/snapshotctl", "--version")
    contains(done.stdout, "snapshotctl ")
    root = pathlib.Path(setup.root(image))
    equal([file.name for file in root.glob("usr/local/bin/*")], ["snapshotctl"], "programs")


def test_archives(setup):
    """What is saved is an archive that runtimes import under the image's name; nothing else is left"""
    before = setup.state()
    setup.build("--save", setup.saved, "agent", "cli", "placeholder", "--base",
                "localhost/base-distroless", "--placeholder-name", "localhost/saved-restore")
    equal(setup.state(), before, "what is left")
    for target in ("agent", "cli", "placeholder"):
        with tarfile.open(setup.saved / f"{target}.tar") as tar:
            content = json.load(tar.extractfile("manifest.json"))
            names = set(tar.getnames())
        equal(len(content), 1, target)
        equal(set(content[0]["Layers"]) - names, set(), target)
        wanted = ["localhost/saved-restore:latest"] if target == "placeholder" \
            else [images_name(target), f"localhost/stasis-{target}:0.1.0"]
        equal(content[0]["RepoTags"], wanted, target)


@pytest.mark.long
def test_interrupted(setup):
    """A build that is told to end, at any time, leaves nothing, and no half archive"""
    setup.build("--save", setup.saved, "agent", "cli")
    before = setup.state(), archive_sizes(setup)
    # While files are arranged, while an image is built, while it is saved.
    for number, folder, sign in ((signal.SIGINT, setup.temporary, "build-images.*/files/agent"),
                                 (signal.SIGTERM, setup.temporary, "build-images.*/build-images.*/root"),
                                 (signal.SIGHUP, setup.saved, ".agent.tar")):
        with subprocess.Popen([str(word) for word in setup.command("--save", setup.saved, "agent", "cli")],
                              stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL,
                              stderr=subprocess.DEVNULL, env=setup.environment) as build:
            while build.poll() is None and not any(folder.glob(sign)):
                time.sleep(0.01)
            build.send_signal(number)
            status = build.wait(timeout=60)
        equal(status, 128 + number, f"status at {sign}")
        equal((setup.state(), archive_sizes(setup)), before, f"what is left at {sign}")


def archive_sizes(setup):
    return {path.name: path.stat().st_size for path in setup.saved.iterdir()}


def test_refusals(setup):
    """A placeholder needs a base, a target a name that there is, a tree its programs"""
    done = setup.build("placeholder", check=False)
    equal(done.returncode, 2, "status")
    contains(done.stderr, "--base IMAGE")
    done = setup.build("operator", check=False)
    contains(done.stderr, "there is no target operator")
    only_criu = setup.directory / "empty/usr/local/lib/stasis/criu"
    only_criu.parent.mkdir(parents=True)
    only_criu.symlink_to(setup.install() / "usr/local/lib/stasis/criu")
    done = setup.run(SOURCE / "tools/build-images", "--installed", setup.directory / "empty", "cli",
                     "--storage", setup.storage, check=False)
    equal(done.returncode, 1, "status")
    contains(done.stderr, "usr/local/bin/snapshotctl is not there")


def images_name(target):
    text = (SOURCE / "meson.build").read_text()
    version = text.partition("version: '")[2].partition("'")[0]
    return f"localhost/stasis-{target}:{version}"
