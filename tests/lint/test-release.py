# SPDX-License-Identifier: Apache-2.0
"""Preparing a release: what tools/release refuses, what an SBOM says, files that have to agree, and
removing what was installed."""
import io
import json
import os
import pathlib
import shutil
import subprocess
import tarfile
import tempfile

import pytest

from harness import SOURCE, contains, equal

CHANGES = "# Changes\n\n## {} ({})\n\n### Added\n"
PACKAGE = "stasis ({}-1) {}; urgency=medium\n"


def run(*command, **options):
    return subprocess.run([str(word) for word in command], stdin=subprocess.DEVNULL, text=True,
                          capture_output=True, check=False, **options)


class Tree:
    """A repository with what tools/release looks at."""

    def __init__(self, directory):
        self.root = pathlib.Path(directory, "tree")
        (self.root / "tools").mkdir(parents=True)
        (self.root / "debian").mkdir()
        for name in ("release", "releasing.py"):
            shutil.copy(SOURCE / "tools" / name, self.root / "tools")
        self.git("init", "--quiet")

    def git(self, *words):
        done = run("git", "-C", self.root, "-c", "user.name=a", "-c", "user.email=a@example.org",
                   *words, env={**os.environ, "GIT_CONFIG_GLOBAL": "/dev/null"})
        if done.returncode != 0:
            raise AssertionError(done.stderr)

    def write(self, version="1.2.3", changes=("1.2.3", "2027-01-31"), package=("1.2.3", "unstable")):
        (self.root / "meson.build").write_text(f"project('stasis', 'c', version: '{version}')\n")
        (self.root / "CHANGELOG.md").write_text(CHANGES.format(*changes))
        (self.root / "debian/changelog").write_text(PACKAGE.format(*package))
        self.git("add", "--all")
        self.git("commit", "--quiet", "--allow-empty", "--message", "change")

    def reasons(self, *options):
        """What stands in the way of a release; an empty list when nothing does."""
        done = run(self.root / "tools/release", *options)
        if done.returncode == 0:
            return []
        return done.stdout.splitlines()


@pytest.fixture(name="directory")
def temporary_directory():
    with tempfile.TemporaryDirectory(prefix="release-test.") as directory:
        yield directory


def test_release_checks(directory):
    """A release needs a clean tree, and versions and dates that agree"""
    tree = Tree(directory)
    tree.write()
    equal(tree.reasons(), [])
    (tree.root / "new").touch()
    equal(tree.reasons(), ["The tree has changes that are not committed."])
    tree.write(changes=("1.2.2", "2027-01-31"))
    equal(tree.reasons(), ["CHANGELOG.md begins with 1.2.2, meson.build has 1.2.3."])
    tree.write(changes=("1.2.3", "not released yet"))
    equal(tree.reasons(), ["CHANGELOG.md gives 1.2.3 no date of release: 'not released yet'."])
    tree.write(package=("1.2.3", "UNRELEASED"))
    equal(tree.reasons(), ["debian/changelog still says UNRELEASED."])
    tree.write(package=("1.2.2", "unstable"))
    equal(tree.reasons(), ["debian/changelog begins with 1.2.2, meson.build has 1.2.3."])
    (tree.root / "charts/one").mkdir(parents=True)
    (tree.root / "charts/one/Chart.yaml").write_text('version: 1.2.3\nappVersion: "1.2.2"\n')
    tree.write()
    equal(tree.reasons(), ["charts/one/Chart.yaml has the appVersion 1.2.2, meson.build has 1.2.3."])


def test_release_tags(directory):
    """A version that is tagged elsewhere can't be released again"""
    tree = Tree(directory)
    tree.write()
    tree.git("tag", "v1.2.3")
    equal(tree.reasons("--tag", "v1.2.3"), [])
    equal(tree.reasons("--tag", "v1.2.4"), ["The tag is v1.2.4, meson.build has 1.2.3."])
    tree.write()
    equal([reason.partition(", ")[0] for reason in tree.reasons()],
          ["The tag v1.2.3 is on another commit"])


def test_versions_of_this_tree():
    """meson.build, CHANGELOG.md and debian/changelog of this tree name the same version"""
    version = (SOURCE / "meson.build").read_text().partition("version: '")[2].partition("'")[0]
    changes = (SOURCE / "CHANGELOG.md").read_text()
    equal(changes.partition("\n## ")[2].split()[0], version)
    equal((SOURCE / "debian/changelog").read_text().split()[1].rpartition("-")[0], f"({version}")


def test_readme_of_a_chart(directory):
    """A chart's README gets a row for each value, and the check finds one that is outdated or has no comment"""
    chart = pathlib.Path(shutil.copytree(SOURCE / "charts/snapshot", f"{directory}/chart"))
    tool, values = SOURCE / "tools/chart-readmes", chart / "values.yaml"
    values.write_text(values.read_text() + "new:\n  inner:\n    # Two\n    # lines.\n    size: 7\n")
    contains(run(tool, "--check", chart).stderr, "README.md differs from values.yaml")
    equal([run(tool, *options, chart).returncode for options in ([], ["--check"])], [0, 0])
    contains((chart / "README.md").read_text(), "| `new.inner.size` | `7` | Two lines. |\n",
             "| `operator.checkpoint.agentImage` | not set |")
    values.write_text(values.read_text() + "    silent: true\n")
    contains(run(tool, chart).stderr, "the value new.inner.silent has no comment")


def test_engines_of_a_chart(directory):
    """A new profile is all that the chart needs, and the check finds a chart that lacks it"""
    for folder in "charts/snapshot/templates", "src/host/engine/profiles":
        shutil.copytree(SOURCE / folder, f"{directory}/{folder}")
    tool, root = SOURCE / "tools/chart-engines", pathlib.Path(directory)
    (root / "src/host/engine/profiles/new.json").write_text('{"commands": ["new.py serve"], "images": ["new-*"]}')
    contains(run(tool, "--check", root).stderr, "differs from the profiles")
    equal([run(tool, *options, root).returncode for options in ([], ["--check"])], [0, 0])
    contains((root / "charts/snapshot/templates/_engines.tpl").read_text(), r"|new\.py\s+serve|", "|new-[^/]*|")


def image_with(path, files):
    """An archive as `docker save` makes it, with one layer."""
    layer = io.BytesIO()
    with tarfile.open(fileobj=layer, mode="w") as tar:
        for name, text in files.items():
            add(tar, name, text.encode())
    with tarfile.open(path, "w") as tar:
        add(tar, "layer.tar", layer.getvalue())
        add(tar, "manifest.json", json.dumps([{"Layers": ["layer.tar"]}]).encode())


def add(tar, name, data):
    entry = tarfile.TarInfo(name)
    entry.size = len(data)
    tar.addfile(entry, io.BytesIO(data))


def test_sbom_of_an_image(directory):
    """The SBOM of an image names the packages whose files it has, and those of the private CRIU"""
    image = pathlib.Path(directory, "agent.tar")
    image_with(image, {
        "var/lib/dpkg/status.d/libc6":
            "Package: libc6\nVersion: 2.36-9+deb12u1\nArchitecture: amd64\nDescription: C library\n"
            " More: of it\n",
        "usr/local/lib/stasis/criu/VERSION":
            "key forky-amd64-1\ncriu 4.2.1\npackage criu_4.2.1-1_amd64.deb\n"})
    done = run(SOURCE / "tools/make-sbom", "--version", "1.2.3", image)
    equal((done.returncode, done.stderr), (0, ""))
    sbom = json.loads(image.with_name("agent.tar.spdx.json").read_text())
    equal([(one["name"], one["versionInfo"]) for one in sbom["packages"]],
          [("agent.tar", "1.2.3"), ("criu", "4.2.1-1"), ("libc6", "2.36-9+deb12u1")])
    equal(sbom["packages"][2]["externalRefs"][0]["referenceLocator"],
          "pkg:deb/debian/libc6@2.36-9%2Bdeb12u1?arch=amd64")
    names = {one["SPDXID"] for one in sbom["packages"]} | {"SPDXRef-DOCUMENT"}
    equal([one for one in sbom["relationships"]
           if {one["spdxElementId"], one["relatedSpdxElement"]} - names], [])


def test_uninstall(directory):
    """`make uninstall` removes what was installed and the private CRIU, and no file of others"""
    root = pathlib.Path(directory)
    ours = ("bin/snapshotctl", "libexec/stasis/nsrestore", "lib/stasis/criu/criu")
    others = ("bin/other", "share/man/man1/other.1")
    for name in ours + others:
        (root / "usr/local" / name).parent.mkdir(parents=True, exist_ok=True)
        (root / "usr/local" / name).touch()
    (root / "etc").mkdir()
    (root / "etc/passwd").touch()
    (root / "usr/local/lib/stasis/installed-files").write_text(
        "".join(f"/usr/local/{name}\n" for name in (*ours[:2], "bin", "libexec", "libexec/stasis"))
        + "/etc/passwd\n")
    command = (SOURCE / "tools/uninstall", "/usr/local")
    environment = {**os.environ, "DESTDIR": directory}
    equal(run(*command, env=environment).returncode, 0)
    equal(sorted(str(path.relative_to(root)) for path in root.rglob("*") if path.is_file()),
          ["etc/passwd", *(f"usr/local/{name}" for name in others)])
    equal(sorted(path.name for path in (root / "usr/local").iterdir()), ["bin", "lib", "share"])
    equal(list(root.glob("usr/local/lib/*")), [])
    done = run(*command, env=environment)
    equal((done.returncode, "nothing was installed" in done.stderr), (1, True))


def test_without_apt(directory):
    """Where there is no apt, the build names the packages that it lacks"""
    for name in ("dirname", "readlink", "cat", "sort"):
        os.symlink(shutil.which(name), f"{directory}/{name}")
    done = run(SOURCE / "tools/build", f"{directory}/build", env={"PATH": directory})
    equal(done.returncode, 1)
    contains(done.stderr, "dnf install gcc clang meson ", " libseccomp-devel ", " libseccomp-dev ")


def test_templates():
    """The templates of both kinds of forge ask the same"""
    pairs = {".github/ISSUE_TEMPLATE/fault.md": ".gitlab/issue_templates/Fault.md",
             ".github/ISSUE_TEMPLATE/feature-request.md":
                 ".gitlab/issue_templates/Feature-request.md",
             ".github/pull_request_template.md": ".gitlab/merge_request_templates/Default.md"}
    for first, second in pairs.items():
        equal((SOURCE / first).read_text().rpartition("---\n")[2].strip(),
              (SOURCE / second).read_text().strip())


def test_nothing_is_built_or_offered_for_arm64(tmp_path):
    cross = tmp_path / "arm64.ini"
    cross.write_text("[binaries]\nc = 'cc'\n[host_machine]\nsystem = 'linux'\ncpu_family = 'aarch64'\n"
                     "cpu = 'aarch64'\nendian = 'little'\n")
    done = run("meson", "setup", "--cross-file", cross, tmp_path / "build", SOURCE)
    equal(done.returncode, 1)
    contains(done.stdout, "Stasis builds only for x86-64, and not for aarch64")
    lines = (SOURCE / "debian/control").read_text().splitlines()
    equal({line for line in lines if line.startswith("Architecture:")}, {"Architecture: amd64"})
