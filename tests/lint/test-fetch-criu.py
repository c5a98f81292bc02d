# SPDX-License-Identifier: Apache-2.0
"""tools/fetch-criu while Debian moves on. The mirror is a folder that a key of the test signs, and its CRIU is a
program that prints a version."""
import email.utils
import getpass
import hashlib
import os
import pathlib
import re
import shutil
import tempfile

import pytest

from harness import SOURCE, Skip, contains, equal, run

SCRIPT = (SOURCE / "tools/fetch-criu").read_text()
NEWEST, STABLE, ARCHIVED = (re.search(rf"(?m)^{name}=(\S+)", SCRIPT)[1]
                            for name in ("version", "stable_version", "archived"))


def digest(path):
    return hashlib.sha256(path.read_bytes()).hexdigest()


class Packages:
    """Builds each package once."""

    def __init__(self, folder):
        self.folder = folder
        self.architecture = run("dpkg", "--print-architecture").stdout.strip()
        self.keys = folder / "keys"
        self.keys.mkdir(mode=0o700)
        self.gpg("--passphrase", "", "--quick-generate-key", "mirror", "ed25519", "sign", "never")
        self.gpg("--output", folder / "keyring.gpg", "--export")

    def gpg(self, *arguments):
        run("gpg", "--homedir", self.keys, "--batch", "--yes", *arguments)

    def control(self, name, version):
        return (f"Package: {name}\nVersion: {version}\nArchitecture: {self.architecture}\nMaintainer: nobody\n"
                f"Description: none\n{'Depends: libc-renamed' if name == 'criu' else 'Section: libs'}\n")

    def build(self, name, version):
        package = self.folder / f"{name}_{version}_{self.architecture}.deb"
        if package.exists():
            return package
        root = self.folder / f"{name}-{version}"
        for inner in ("DEBIAN", "usr/sbin", "usr/lib"):
            (root / inner).mkdir(mode=0o755, parents=True)
        (root / "DEBIAN/control").write_text(self.control(name, version))
        if name == "criu":
            source = self.folder / "criu.c"
            source.write_text(f'#include <stdio.h>\nint main(void) {{ puts("Version: {version.split("-")[0]}"); }}\n')
            run("cc", "-o", root / "usr/sbin/criu", source)
        else:
            for library in re.findall(r"/\S+/(?:libc\.so|ld-linux)\S+", run("ldd", "/bin/true").stdout):
                shutil.copy(library, root / "usr/lib")
        run("dpkg-deb", "-Znone", "--build", root, package)
        return package


class Debian:
    """A mirror, snapshot.debian.org, and a machine with the script, whose table pins two packages of the test."""

    def __init__(self, packages, folder):
        self.packages = packages
        self.folder = folder
        self.mirror = folder / "mirror"
        self.archive = folder / "snapshot/archive/debian" / ARCHIVED
        self.choice_of_mirror = {"STASIS_DEBIAN_MIRROR": f"file:{self.mirror}"}
        self.installed = folder / "machine"
        self.prefix = self.installed / "usr/local/lib/stasis/criu"
        self.pinned = [packages.build("criu", f"{NEWEST}-1"), packages.build("libc-renamed", "1")]
        table = "".join(f"{digest(package)} p/{package.name}\n" for package in self.pinned)
        script = re.sub(r"(?m)(^[0-9a-f]{64} .*\n)+", table, SCRIPT)
        (folder / "fetch-criu").write_text(script.replace("http://deb.debian.org/debian", f"file:{folder}/main-server"))

    @staticmethod
    def put(server, *files):
        (server / "pool/main/p").mkdir(parents=True, exist_ok=True)
        for file in files:
            shutil.copy(file, server / "pool/main/p")

    def publish(self, suite, criu, label="Debian"):
        """A suite with that build of CRIU, and a newer library than the pinned one."""
        dists, entries = self.mirror / "dists" / suite, []
        for name, version in (("criu", criu), ("libc-renamed", "2")):
            file = self.packages.build(name, version)
            self.put(self.mirror, file)
            entries.append(f"{self.packages.control(name, version)}Filename: pool/main/p/{file.name}\n"
                           f"Size: {file.stat().st_size}\nSHA256: {digest(file)}\n")
        listing = dists / f"main/binary-{self.packages.architecture}/Packages"
        listing.parent.mkdir(parents=True, exist_ok=True)
        listing.write_text("\n".join(entries))
        (dists / "Release").write_text(
            f"Label: {label}\nCodename: {suite}\nDate: {email.utils.formatdate(usegmt=True)}\nComponents: main\n"
            f"Architectures: {self.packages.architecture}\n"
            f"SHA256:\n {digest(listing)} {listing.stat().st_size} {listing.relative_to(dists)}\n")
        self.packages.gpg("--output", dists / "InRelease", "--clearsign", dists / "Release")

    def set_up_apt(self, *addresses):
        """The script then has to find the mirror among these sources of the machine."""
        apt = self.folder / "apt"
        (apt / "lists/partial").mkdir(parents=True)
        keyring = self.packages.folder / "keyring.gpg"
        (apt / "sources").write_text("".join(f"deb [signed-by={keyring}] {one} forky main\n" for one in addresses))
        settings = {"Dir::Etc::Parts": "/dev/null", "Dir::Etc::SourceList": apt / "sources",
                    "Dir::Etc::SourceParts": "/dev/null", "Dir::State::Lists": apt / "lists", "Dir::Cache": apt,
                    "Dir::State::status": "/dev/null", "APT::Sandbox::User": getpass.getuser()}
        (apt / "apt.conf").write_text("".join(f'{name} "{value}";\n' for name, value in settings.items()))
        self.choice_of_mirror = {"STASIS_DEBIAN_MIRROR": "", "APT_CONFIG": str(apt / "apt.conf")}
        run("apt-get", "update", env={**os.environ, **self.choice_of_mirror})

    def fetch(self, *options):
        return run("bash", self.folder / "fetch-criu", *options, self.prefix, check=False, env={
            **os.environ, **self.choice_of_mirror,
            "STASIS_DEBIAN_SNAPSHOT": f"file:{self.folder}/snapshot",
            "STASIS_DEBIAN_KEYRING": str(self.packages.folder / "keyring.gpg")})

    def expect(self, build, *options):
        """Fetches, and returns what the script has said."""
        done = self.fetch(*options)
        equal(done.returncode, 0, done.stderr)
        contains((self.prefix / "VERSION").read_text(), f"package criu_{build}_")
        equal(run(self.prefix / "criu").stdout, f"Version: {build.split('-')[0]}\n")
        equal(os.listdir(self.prefix.parent), ["criu"])
        return done.stderr


@pytest.fixture(name="packages", scope="module")
def built_packages():
    if not all(map(shutil.which, ("apt-get", "gpg", "gpg-agent"))):
        raise Skip("there is no apt or no gpg")
    with tempfile.TemporaryDirectory() as name:
        try:
            yield Packages(pathlib.Path(name))
        finally:
            run("gpgconf", "--homedir", f"{name}/keys", "--kill", "gpg-agent", check=False)


@pytest.fixture(name="debian")
def empty_servers(packages, folder):
    return Debian(packages, pathlib.Path(folder))


def put_files(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


# As the first release of the script has made it, and with the licences of later ones.
EARLIER_COPY = {"VERSION": "key forky-amd64-1\ncriu 4.2\n", "criu": "", "criu.bin": "", "lib/loader": "",
                "licences/criu/copyright": ""}
USED_FOLDERS = {"programs": {"bin/tool": "mine"}, "only lib": {"lib/libmine.so": "mine"}, "hidden": {".mine": "mine"},
                "another VERSION": {"VERSION": "1.0\n"}, "added to a copy": {**EARLIER_COPY, "notes": "mine"},
                "a file": {".": "mine"}}


@pytest.mark.parametrize("kind", USED_FOLDERS)
@pytest.mark.long(but=["programs"])
def test_files_of_others_stay(debian, kind):
    debian.put(debian.mirror, *debian.pinned)
    put_files(debian.prefix, USED_FOLDERS[kind])
    done = debian.fetch("--force")
    equal(done.returncode, 1)
    contains(done.stderr, "is not a folder" if kind == "a file" else "name a new or empty folder")
    equal({name: (debian.prefix / name).read_text() for name in USED_FOLDERS[kind]}, USED_FOLDERS[kind])


@pytest.mark.long
def test_an_empty_folder_is_filled(debian):
    debian.put(debian.mirror, *debian.pinned)
    debian.prefix.mkdir(parents=True)
    debian.expect(f"{NEWEST}-1")


def test_pinned_files_come_from_either_server(debian):
    put_files(debian.prefix, EARLIER_COPY)
    equal(debian.fetch("--check").returncode, 1)
    debian.put(debian.mirror, debian.pinned[1])
    debian.put(debian.archive, debian.pinned[0])
    debian.publish("forky", f"{NEWEST}-1+b1")
    debian.expect(f"{NEWEST}-1")
    shutil.rmtree(debian.mirror)
    equal(debian.expect(f"{NEWEST}-1"), "", "a current copy is kept without a word")


@pytest.mark.parametrize("kind", ["address", "list of mirrors", "none", "without the suite"])
@pytest.mark.long(but=["list of mirrors"])
def test_a_signed_rebuild_is_taken_from_debian_and_not_from_docker(debian, kind):
    docker, listing = debian.folder / "docker/debian", debian.folder / "debian.list"
    debian.publish("forky", f"{NEWEST}-2", label="Docker CE")
    docker.parent.mkdir()
    debian.mirror.rename(docker)
    debian.publish("forky", f"{NEWEST}-1+b1")
    debian.publish("trixie", f"{STABLE}-1")
    listing.write_text(f"# the nearest first\nfile:{debian.mirror}\tpriority:1\n")
    own = {"list of mirrors": [f"mirror+file://{listing}"], "none": []}.get(kind, [f"file:{debian.mirror}"])
    debian.set_up_apt(f"file:{docker}", *own)
    if kind in ("none", "without the suite"):
        debian.mirror.rename(debian.folder / "main-server")
    debian.expect(f"{NEWEST}-1+b1")


def test_the_stable_release_is_the_last_resort(debian):
    # Until the newest one is back. After that, it does not replace the newest one.
    debian.publish("forky", f"{NEWEST}0-1")
    debian.publish("trixie", f"{STABLE}-1+deb13u1")
    contains(debian.expect(f"{STABLE}-1+deb13u1"), f"forky has CRIU {NEWEST}0-1", "snapshotctl setup")
    equal([debian.fetch("--check", *more).returncode for more in ([], ["--stable"])], [1, 0])
    equal(run(SOURCE / "deploy/arrange-files", debian.installed, debian.folder / "images", check=False).stderr,
          f"arrange-files: {debian.prefix} is not the newest tested CRIU, which images need; "
          "tools/fetch-criu renews it\n")

    debian.publish("sid", f"{NEWEST}-2")
    debian.expect(f"{NEWEST}-2")

    shutil.rmtree(debian.mirror / "dists/sid")
    contains(debian.expect(f"{NEWEST}-2", "--force"), "stays as it is")


@pytest.mark.long
def test_the_last_resort_is_kept_but_not_released(debian):
    debian.publish("trixie", f"{STABLE}-1")
    debian.expect(f"{STABLE}-1")
    contains(debian.expect(f"{STABLE}-1"), f"keeps {STABLE}")
    done = debian.fetch("--licences")
    equal(done.returncode, 1)
    contains(done.stderr, f"must not be the older {STABLE}")


def test_nothing_is_taken_on_trust(debian):
    # Neither another file under a pinned or a listed name, nor a list without a signature.
    other = debian.packages.build("criu", f"{NEWEST}-2")
    debian.publish("forky", f"{NEWEST}-1+b1")
    debian.put(debian.mirror, *debian.pinned)
    for package in (debian.mirror / "pool/main/p").glob("criu_*"):
        shutil.copy(other, package)
    debian.publish("trixie", f"{STABLE}-1")
    (debian.mirror / "dists/trixie/InRelease").unlink()
    debian.prefix.mkdir(parents=True)
    (debian.prefix / "VERSION").write_text("key old\n")

    done = debian.fetch()
    equal(done.returncode, 1)
    contains(done.stderr, "Hash Sum mismatch", "its signature or date is not good", "no tested CRIU could be had")
    equal([str(path.relative_to(debian.prefix.parent)) for path in sorted(debian.prefix.parent.rglob("*"))],
          ["criu", "criu/VERSION"])
