# SPDX-License-Identifier: Apache-2.0
"""The archive of `make dist`, in clean systems of Debian 12 and 13 that have none of its dependencies."""
import hashlib
import http.server
import json
import pathlib
import shutil
import ssl
import tempfile
import threading

import pytest

from clean_system import SUITES, clean_system
from harness import SOURCE, contains, equal, manual, program, read, run, stores, wait_until
from harness.json_server import JsonHandler, kubeconfig
from harness.plugin import needs_root

pytestmark = needs_root
UNPACKED = "/opt/a folder/stasis"
AS_NOBODY = ("setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups")
AUTHORITIES_OF_RHEL = "etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem"
POD = """\
{apiVersion: v1, kind: Pod, metadata: {name: worker},
 spec: {containers: [{name: main, image: "my-app:1", command: [python3, app.py]}]}}
"""


@pytest.fixture(name="archive", scope="module")
def made_archive():
    with tempfile.TemporaryDirectory(prefix="archive.", dir="/var/tmp") as output:
        run(SOURCE / "tools/make-dist", "--build", program(""), output, timeout=600)
        yield next(pathlib.Path(output).glob("*.tar.gz"))


def unpack(archive, folder):
    folder.mkdir(parents=True)
    run("tar", "-xzf", archive, "--strip-components=1", "-C", folder)
    return folder


@pytest.fixture(name="system", params=SUITES)
def system_with_archive(request, archive):
    with tempfile.TemporaryDirectory(prefix="archive.", dir="/var/tmp") as shared, \
            clean_system(request.param, pathlib.Path(shared)) as system:
        system.shared.chmod(0o755)
        unpack(archive, system.root / UNPACKED[1:])
        yield system


def attempt(system, *command):
    return run(*system.enter, *command, check=False)


def trust_as_rhel(system):
    (system.root / AUTHORITIES_OF_RHEL).parent.mkdir(parents=True)
    shutil.copy(stores.authority()[0], system.root / AUTHORITIES_OF_RHEL)


@pytest.mark.long
def test_checksums_and_licences(archive, tmp_path):
    """The archive has checksums, and a licence, a source and an entry in its SBOM for each package"""
    contains(run("sha256sum", "--check", "SHA256SUMS", cwd=archive.parent).stdout, f"{archive.name}: OK")
    sbom = json.loads(archive.with_name(f"{archive.name}.spdx.json").read_text())["packages"]
    equal(sbom[0]["checksums"][0]["checksumValue"], hashlib.sha256(archive.read_bytes()).hexdigest())
    top = unpack(archive, tmp_path / "top")
    licensed = {path.parent.name for path in top.glob("licences/*/*/copyright")}
    equal({package["name"] for package in sbom[1:]}, licensed)
    equal({"criu", "libc6", "libcurl4", "libarchive-dev"} - {name.removesuffix("t64") for name in licensed}, set())
    contains((top / "licences/SOURCES").read_text(), "/package/criu/4.2.1-1/", "/package/glibc/")


@pytest.mark.long
def test_needs_are_checked(archive, tmp_path):
    """A file that needs more from the machine than glibc 2.28 is found"""
    top = unpack(archive, tmp_path / "top")
    run(SOURCE / "tools/make-dist", "--check", top)
    (top / "bundle/lib/libzstd.so.1").unlink()
    shutil.copy(top / "bundle/libexec/criu-inside.so", top / "bundle/libexec/libstasis-gpumem.so")
    done = run(SOURCE / "tools/make-dist", "--check", top, check=False)
    equal(done.returncode, 1)
    contains(done.stderr, "bundle/bin/snapshotctl needs libzstd.so.1",
             "libstasis-gpumem.so needs GLIBC_2.34 of libc.so.6")


@pytest.mark.long(but=["bookworm"])
def test_unpacked(system):
    """Unpacked at a path with a space, it saves and restores a server, and all its programs start"""
    system.run_demo(f"{UNPACKED}/bin/snapshotctl")
    for name, text in {"kubectl-snapshot": "shape", "cuda-checkpoint": "--get-state",
                       "snapshot-agent": "--runtime-socket", "snapshot-operator": "--remove-finalizers"}.items():
        contains(system.run(f"{UNPACKED}/bin/{name}", "--help"), text)
    contains(system.run(f"{UNPACKED}/bin/snapshotctl", "setup"), f"{UNPACKED}/bundle/criu/criu")


@pytest.mark.long
def test_environment(system):
    """A workload gets the user's environment, even with a library that the programs can't load"""
    # It ends every process that loads it, except for the workload.
    source = system.shared / "picky.c"
    source.write_text('#define _GNU_SOURCE\n#include <errno.h>\n#include <string.h>\n#include <unistd.h>\n'
                      '__attribute__((constructor)) static void start(void)\n'
                      '{ if (strcmp(program_invocation_short_name, "env")) _exit(99); }\n')
    run("cc", "-shared", "-fPIC", "-o", system.shared / "picky.so", source)
    given = [f"LD_PRELOAD={system.shared}/picky.so", "LD_LIBRARY_PATH=/opt/mine", "odd.name=1"]
    seen = system.run("env", *given, f"{UNPACKED}/bin/snapshotctl", "run", "--stdio", "pty", "--", "env").splitlines()
    equal(set(given) - set(seen), set())
    equal([line for line in seen if UNPACKED in line or "LAUNCHED" in line], [])


@pytest.mark.long
@pytest.mark.parametrize("named_by", ("cache", "variable"))
def test_driver_of_the_machine(system, named_by):
    """The driver of the GPU is found in /usr/lib64 by the loader's cache, or by LD_LIBRARY_PATH"""
    command = (f"{UNPACKED}/bin/cuda-checkpoint", "--get-state", "--pid", "1")
    missing = "Can't load the CUDA driver library"
    contains(attempt(system, *command).stderr, missing)
    shutil.copy(program("tests/lib/fake-cuda/libcuda.so.1"), system.root / "usr/lib64")
    if named_by == "cache":
        system.run("ldconfig", "/usr/lib64")
    variables = ["LD_LIBRARY_PATH=/usr/lib64"] if named_by == "variable" else []
    done = attempt(system, "env", "LD_DEBUG=files", *variables, *command)
    contains(done.stderr, "calling init: /usr/lib64/libcuda.so.1")


@pytest.mark.long
def test_bucket(system):
    """A workload comes back from a bucket after the folder has moved; its server is found by name,
    and trusted by the authorities at RHEL's path"""
    (system.root / "etc/hosts").write_text("127.0.0.1 localhost\n")
    with stores.Minio(tls=True) as server:
        variables = {**server.credentials(), "AWS_ENDPOINT_URL": f"https://localhost:{server.port}",
                     "AWS_EC2_METADATA_DISABLED": "true", "STASIS_S3_ADDRESSING": "path"}

        def command(folder, *words):
            return ("env", *(f"{name}={value}" for name, value in variables.items()), f"{folder}/bin/snapshotctl",
                    "--store", f"s3://{stores.BUCKET}/archive", "--cache", "none", "--json", *words)

        contains(attempt(system, *command(UNPACKED, "list")).stderr, "certificate")
        trust_as_rhel(system)
        system.run(*command(UNPACKED, "run", "--detach", "--name", "one", "--user", "nobody", "--", "sleep", "1000"))
        system.run(*command(UNPACKED, "checkpoint", "one"))
        system.run("mv", UNPACKED, "/opt/moved")
        restored = json.loads(system.run(*command("/opt/moved", "restore", "one", "--detach")))
        equal(pathlib.Path(f"/proc/{restored['pid']}/cmdline").read_text(), "sleep\x001000\x00")
        system.run(*command("/opt/moved", "stop", restored["name"]))


def listing(system, folder):
    return sorted(system.run("find", folder).splitlines())


@pytest.mark.long
def test_install(system):
    """`install` installs, upgrades and removes; a failure leaves what was there"""
    install, versions = f"{UNPACKED}/install", "usr/local/libexec/stasis-archive/version.*/bin"
    before = listing(system, "/usr/local")
    library = system.root / UNPACKED[1:] / "bundle/lib/libcurl.so.4"
    whole = library.read_bytes()

    def refused_when_damaged():
        present = listing(system, "/usr/local")
        library.write_bytes(whole[:-1])
        contains(attempt(system, install).stderr, "damaged")
        library.write_bytes(whole)
        equal(listing(system, "/usr/local"), present)

    refused_when_damaged()
    (system.root / "usr/local/bin/snapshotctl").write_text("of another installation")
    contains(attempt(system, install).stderr, "/usr/local/bin/snapshotctl is not from an archive")
    (system.root / "usr/local/bin/snapshotctl").unlink()
    system.run(install)
    refused_when_damaged()
    contains(system.run("cat", "/usr/local/lib/systemd/system/stasis@.service"),
             "ExecStart=/usr/local/libexec/stasis/workload-service")
    system.run("test", "-f", "/usr/local/lib/systemd/system/stasis-port@.socket",
               "-a", "-x", "/usr/local/libexec/stasis/on-demand-service")
    # The version that supervises a workload stays as long as that.
    system.run("snapshotctl", "run", "--detach", "--name", "old", "--", "sleep", "1000")
    system.run(install)
    equal(len(list(system.root.glob(versions))), 2)
    system.run("snapshotctl", "stop", "old")
    system.run("rm", "-r", UNPACKED)
    system.run_demo()
    installed = "/usr/local/lib/stasis-archive/current/install"
    system.run(installed)
    equal(len(list(system.root.glob(versions))), 1)
    system.run(installed, "--remove")
    equal(listing(system, "/usr/local"), before)


@pytest.mark.long
def test_upgrade_from_lib(system):
    """An installation in the layout of 0.6.0 is upgraded, with its workloads and snapshots, and then removed"""
    before, home = listing(system, "/usr/local"), "/usr/local/lib/stasis-archive"
    system.run(f"{UNPACKED}/install")
    system.run("sh", "-ec", f"cd {home}; mv $(readlink current) version.060; ln -sfn version.060 current\n"
                            "rmdir /usr/local/libexec/stasis-archive; sed -i /libexec.stasis-archive/d folders")
    for name in ("saved", "running"):
        started = system.run("snapshotctl", "--json", "run", "--detach", "--name", name, "--", "env",
                             "LD_PRELOAD=/usr/local/libexec/stasis/libstasis-gpumem.so", "sleep", "1000")
        maps = f"/proc/{json.loads(started)['pid']}/maps"
        wait_until(lambda maps=maps: f"{home}/version.060/" in read(maps), "a library of the old version")
    system.run("snapshotctl", "checkpoint", "saved")

    system.run(f"{UNPACKED}/install")
    # SELinux gives all below /usr/local/lib the type of libraries.
    for path in system.run("realpath", "/usr/local/bin/snapshotctl", "/usr/local/libexec/stasis").splitlines():
        contains(path, "/usr/local/libexec/stasis-archive/")
    system.run("snapshotctl", "checkpoint", "running")
    system.run(f"{UNPACKED}/install")
    equal(system.run("find", f"{home}/version.060", "-type", "f", "-printf", "%f "), "libstasis-gpumem.so ")
    for name in ("saved", "running"):
        system.run("snapshotctl", "restore", name, "--name", name, "--detach")
        system.run("snapshotctl", "stop", name)
    system.run(f"{home}/current/install", "--remove")
    equal(listing(system, "/usr/local"), before)


@pytest.mark.long
def test_page(system, archive):
    """The commands of the page on installation install the archive and remove it, and print what it shows"""
    shutil.copytree(archive.parent, system.root / "download")
    for example in manual.examples_of("start/installation.md", "The archive"):
        manual.expect_output(example, system.run("sh", "-c", f"cd /download; {example.command.removeprefix('sudo ')}"))
    equal((system.root / "usr/local/bin/snapshotctl").exists(), False)


class RefusingApi(JsonHandler):
    def do_GET(self):
        self.server.tokens.append(self.headers["Authorization"])
        self.answer(403, {"message": "the answer of the API server"})

    do_POST = do_GET


@pytest.mark.long
def test_user_of_a_cluster(system):
    """An ordinary user installs it, and works with a cluster without CRIU"""
    system.run("install", "-d", "-o", "nobody", "/home/me")
    prefix = "/home/me/my programs"
    system.run(*AS_NOBODY, f"{UNPACKED}/install", prefix)
    system.run("rm", "-r", f"{UNPACKED}/bundle/criu", f"{prefix}/lib/stasis-archive/current/bundle/criu")
    trust_as_rhel(system)
    (system.shared / "pod.yaml").write_text(POD)
    snapshotctl = (*AS_NOBODY, "env", f"KUBECONFIG={system.shared}/config", f"{prefix}/bin/snapshotctl")
    contains(system.run(*snapshotctl, "shape", "--checkpoint-id", "warm", "--agent-image", "agent:1", "--manifest",
                        system.shared / "pod.yaml"), "my-app:1", "warm")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*stores.sign_for("127.0.0.1", system.shared / "api"))
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), RefusingApi) as server:
        server.socket, server.tokens = context.wrap_socket(server.socket, server_side=True), []
        threading.Thread(target=server.serve_forever, daemon=True).start()
        (system.shared / "config").write_text(kubeconfig(server).replace("http:", "https:"))
        done = attempt(system, *snapshotctl, "checkpoint", "--ready-by", "probe", "--manifest",
                       system.shared / "pod.yaml")
        server.shutdown()
    contains(done.stderr, "the answer of the API server")
    equal(set(server.tokens), {"Bearer x"})
    system.run(*AS_NOBODY, f"{UNPACKED}/install", "--remove", prefix)
    equal(listing(system, prefix), [prefix])
