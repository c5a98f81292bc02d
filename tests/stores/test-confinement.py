# SPDX-License-Identifier: Apache-2.0
"""What the process that talks to the network can't do, and what works although it can open no file."""
import contextlib
import os
import pathlib
import re
import select
import shutil
import signal
import socket
import socketserver
import threading

import pytest
from cloud_registries import Names
from machine import code_of, find_transfer
from s3_client import Client, failure_of, variables_of
from s3_mocks import BUCKET, S3, Issuer

from harness import contains, equal, program, read, run, stores, wait_until
from harness.fault_points import is_stopped
from harness.plugin import needs_root

pytestmark = needs_root
NAME = "store.corp.test"


@pytest.fixture
def s3():
    with S3() as server:
        server.public = True
        yield server


def url_of(server, host="127.0.0.1"):
    return f"s3://{host}:{server.server_port}/{BUCKET}"


def with_file(path, replacement):
    """A command that starts another one, for which a file or folder is replaced."""
    return ["unshare", "--mount", "sh", "-ec", 'mount --bind "$0" "$1"; shift; exec "$@"', replacement, path]


def with_hosts(folder, *names):
    (folder / "hosts").write_text(f"127.0.0.1 localhost {' '.join(names)}\n")
    (folder / "hosts").chmod(0o644)
    return with_file("/etc/hosts", folder / "hosts")


def try_from_inside(machine, s3, folder, through=()):
    """A library tries files and calls whenever the process connects, as code would that a server has got into it.
    Returns the warnings."""
    machine.call("keys", "create", folder / "keys")
    (folder / "token").write_text("")
    run("chmod", "a+r", folder / "token")
    paths = [folder / "token", folder / "keys/signing.pem", folder / "keys/encryption.key",
             f"/proc/{os.getpid()}/root{folder}/token"]
    done = run(*through, machine.program, "--root", machine.root, "--store", url_of(s3), "inspect", "w", check=False,
               env=machine.local | {"STASIS_KEYS": str(folder / "keys"), "OPEN_ON_CONNECT": ":".join(map(str, paths)),
                                    "LD_PRELOAD": str(program("tests/stores/try-on-connect.so"))})
    equal(code_of(done), "snapshot-missing")
    equal(set(re.findall(r"(?m)^open (.*): (.*)$", done.stderr)), {(str(path), "refused") for path in paths})
    equal(set(re.findall(r"(?m)^call (.*): allowed$", done.stderr)), {"getpid"})
    return re.findall(r"(?m)^stasis-transfer: (.*)$", done.stderr)


def test_it_opens_neither_a_token_nor_keys_and_reaches_no_process(machine, s3, folder):
    equal(try_from_inside(machine, s3, folder), [])


@pytest.mark.parametrize("capability", ["SYS_ADMIN", "SYS_CHROOT", "SETUID"])
def test_without_a_capability_it_warns_and_keeps_its_filter(machine, s3, folder, capability):
    warning, = try_from_inside(machine, s3, folder, ["setpriv", "--bounding-set", f"-{capability.lower()}"])
    contains(warning, f"CAP_{capability}")


def test_in_a_rootless_container(machine, s3, folder):
    warning, = try_from_inside(machine, s3, folder, ["unshare", "--map-root-user", "--mount"])
    contains(warning, "CAP_SETUID")


def test_its_root_is_empty(s3):
    with Client(url_of(s3)) as client:
        client.tags()
        process = pathlib.Path(f"/proc/{find_transfer(client.process)}")
        equal([os.listdir(process / name) for name in ("root", "cwd")], [[], []])
        contains(read(process / "status"), "Seccomp:\t2", "Uid:\t65534\t", "CapPrm:\t0000000000000000")


def memory_of(pid):
    """It is stopped meanwhile, because a thread that ends takes mappings with it."""
    os.kill(pid, signal.SIGSTOP)
    try:
        wait_until(lambda: is_stopped(pid), "a stop")
        with open(f"/proc/{pid}/mem", "rb", buffering=0) as memory:
            return b"".join(os.pread(memory.fileno(), int(end, 16) - int(start, 16), int(start, 16))
                            for start, end in re.findall(r"(?m)^(\w+)-(\w+) rw-p", read(f"/proc/{pid}/maps")))
    finally:
        os.kill(pid, signal.SIGCONT)


def test_its_memory_has_no_key_of_another_profile(s3, folder):
    key, secret, _ = s3.add_account("ours")
    (folder / "credentials").write_text(f"[default]\naws_access_key_id = {key}\naws_secret_access_key = {secret}\n" +
                                        "".join(f"[p{n}]\naws_secret_access_key = {'-' * n}of-another-profile\n"
                                                for n in range(1000)))
    with Client(url_of(s3), AWS_SHARED_CREDENTIALS_FILE=str(folder / "credentials")) as client:
        client.tags()
        memory = memory_of(find_transfer(client.process))
    equal([text.encode() in memory for text in (secret, "of-another-profile")], [True, False])


def test_a_name_that_appears_during_the_operation(s3, folder):
    with Client(url_of(s3, NAME), with_hosts(folder), STASIS_STORE_PLAIN_HTTP="1",
                STASIS_STORE_TIMEOUT="2", **variables_of(s3.add_account("ours"))) as client:
        contains(failure_of(client.tags).message, NAME, "Can't resolve its name")
        with_hosts(folder, NAME)
        equal(client.tags(), [])


def test_a_service_for_credentials_with_a_name(s3, folder):
    with Issuer(s3) as issuer, Client(url_of(s3), with_hosts(folder, "issuer.test"), STASIS_S3_DIALECT="google",
                                      GCE_METADATA_HOST=f"issuer.test:{issuer.server_port}") as client:
        client.tags()
        equal(issuer.issued, 1)


def test_a_proxy_with_a_name(folder):
    with Names(folder) as proxy, S3(tls=proxy.certificate(NAME)) as s3:
        s3.public = True
        proxy.add(NAME, s3)
        variables = proxy.environment | {"HTTPS_PROXY": f"proxy.test:{proxy.server_port}"}
        with Client(f"s3://{NAME}/{BUCKET}", with_hosts(folder, "proxy.test"), **variables) as client:
            equal(client.tags(), [])
        with Client(f"s3://{NAME}/{BUCKET}", with_hosts(folder), STASIS_STORE_TIMEOUT="1", **variables) as client:
            contains(failure_of(client.tags).message, "The proxy in HTTPS_PROXY", "Can't resolve its name")


class Socks4(socketserver.BaseRequestHandler):
    def handle(self):
        request = self.request.recv(256)
        self.server.asked.append(socket.inet_ntoa(request[4:8]))
        with socket.create_connection(self.server.behind) as far, contextlib.suppress(OSError):
            self.request.sendall(b"\0\x5a" + bytes(6))
            other = {far: self.request, self.request: far}
            while data := (ready := select.select(list(other), [], [])[0][0]).recv(1 << 16):
                other[ready].sendall(data)


def test_a_proxy_that_needs_the_address_of_the_store(s3, folder):
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Socks4) as proxy:
        proxy.asked, proxy.behind = [], s3.server_address
        threading.Thread(target=proxy.serve_forever, args=[0.01], daemon=True).start()
        try:
            with Client(url_of(s3, NAME), with_hosts(folder, NAME, "proxy.test"), STASIS_STORE_PLAIN_HTTP="1",
                        ALL_PROXY=f"socks4://proxy.test:{proxy.server_address[1]}") as client:
                equal(client.tags(), [])
        finally:
            proxy.shutdown()
    equal(set(proxy.asked), {"127.0.0.1"})


@pytest.mark.parametrize("form", ["hashed", "bundle"])
def test_an_authority_of_the_machine(folder, form):
    certificates = folder / "certificates"
    certificates.mkdir()
    if form == "hashed":  # behind another authority of the same name
        name = run("openssl", "x509", "-hash", "-noout", "-in", stores.authority()[0]).stdout.strip()
        shutil.copy(stores.create_certificate(folder / "namesake", "Stasis tests")[0], certificates / f"{name}.0")
    shutil.copy(stores.authority()[0], certificates / (f"{name}.1" if form == "hashed" else "ca-certificates.crt"))
    run("chmod", "-R", "a+rX", certificates)
    with S3(tls=stores.sign_for("127.0.0.1", folder / "server")) as s3, \
            Client(f"s3://{BUCKET}", with_file("/etc/ssl/certs", certificates), AWS_ENDPOINT_URL=s3.url,
                   SSL_CERT_FILE="", SSL_CERT_DIR="", REQUESTS_CA_BUNDLE="") as client:
        s3.public = True
        equal(client.tags(), [])
