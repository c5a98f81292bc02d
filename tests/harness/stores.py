# SPDX-License-Identifier: Apache-2.0
"""Real servers for object stores: MinIO, SeaweedFS and a registry.

    with Minio(tls=True) as server:
        store = server.store()
        run(snapshotctl, "--store", store.url, "list", env=os.environ | store.environment)

A server runs in the network of its caller, so use the fixture `own_network`. It raises Skip if
tools/fetch-test-runtimes can't get its program.
"""
import atexit
import base64
import contextlib
import functools
import hashlib
import hmac
import http.client
import itertools
import json
import os
import pathlib
import shutil
import ssl
import subprocess
import tempfile
import time
import urllib.parse
from xml.etree import ElementTree

from harness import namespaces
from harness.checks import Failure, Skip, check
from harness.processes import free_port, is_port_free, read, run
from harness.programs import SOURCE
from harness.waiting import wait_until

BUCKET, REGION = "snapshots", "us-east-1"
ACCESS_KEY, SECRET_KEY = "stasis-tests", "s3-secret-4be1d09a"
USER, PASSWORD = "stasis", "registry-secret-7c1f0e"
PASSWORD_HASH = "$2b$04$abcdefghijklmnopqrstuu5NpS2bGhNI0ySpaX790Rt/qBLWaxaum"  # bcrypt
BASIC = base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode()
AZURE_ACCOUNT, AZURE_KEY = "stasistests", base64.b64encode(b"azure-secret-91d2c7").decode()
SECRETS = (SECRET_KEY, PASSWORD, BASIC, AZURE_KEY)  # what must never show
TIME = "%Y%m%dT%H%M%SZ"
MANIFEST_TYPE = "application/vnd.oci.image.manifest.v1+json"
INDEX_TYPE = "application/vnd.oci.image.index.v1+json"

# Opened at the import, before a fixture leaves it.
MACHINE_NETWORK = os.open("/proc/self/ns/net", os.O_RDONLY)


@functools.cache
def fetch(name):
    left = not os.path.samestat(os.fstat(MACHINE_NETWORK), os.stat("/proc/thread-self/ns/net"))
    enter = ["nsenter", f"--net=/proc/self/fd/{MACHINE_NETWORK}"] if left else []
    done = run(*enter, SOURCE / "tools/fetch-test-runtimes", name, timeout=900, pass_fds=[MACHINE_NETWORK])
    return done.stdout.rstrip("\n").split("\t")[1:]


def runtime(name):
    """The folder of a name of tools/fetch-test-runtimes."""
    folder, *reason = fetch(name)
    if folder == "-":
        raise Skip(f"{name}: {reason[0]}")
    return pathlib.Path(folder)


def tool(name):
    """The path of minio, weed, docker-registry, s5cmd, oras or skopeo."""
    if name == "skopeo":
        if not shutil.which(name):
            raise Skip("there is no skopeo")
        return shutil.which(name)
    return f"{runtime(name)}/{name}"


@contextlib.contextmanager
def network_of_process(pid):
    """Meanwhile this thread, and what it starts, is in that network."""
    with open(f"/proc/{pid}/ns/net", encoding="ascii") as inside:
        namespaces.call(namespaces.libc.setns, inside.fileno(), namespaces.NETWORK)
    try:
        yield
    finally:
        namespaces.call(namespaces.libc.setns, MACHINE_NETWORK, namespaces.NETWORK)


def enter_own_network():
    """For programs that are no pytest suites. Users keep the network of the machine."""
    if os.geteuid() == 0:
        namespaces.unshare(namespaces.NETWORK)
        run("ip", "link", "set", "lo", "up")


def create_certificate(stem, subject, *options):
    run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "7",
        "-subj", f"/CN={subject}", "-keyout", f"{stem}.key", "-out", f"{stem}.crt", *options)
    return pathlib.Path(f"{stem}.crt"), pathlib.Path(f"{stem}.key")


@functools.cache
def authority():
    """The certificate and the key of the private authority of all servers of this process."""
    folder = tempfile.mkdtemp(prefix="stasis-ca-")
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    return create_certificate(f"{folder}/ca", "Stasis tests", "-addext", "keyUsage=keyCertSign")


def sign_for(address, stem):
    """A certificate and a key for a server, as STEM.crt and STEM.key."""
    certificate, key = authority()
    return create_certificate(stem, "store", "-CA", certificate, "-CAkey", key,
                              "-addext", "basicConstraints=CA:FALSE",
                              "-addext", f"subjectAltName=IP:{address},DNS:localhost")


def sign(method, target, headers):
    """Returns the headers, whose names are in lower case, with the time and a Signature V4 over them."""
    now = time.strftime(TIME, time.gmtime())
    headers = dict(sorted((headers | {"x-amz-date": now}).items()))
    path, _, query = target.partition("?")
    pairs = sorted(pair.partition("=")[::2] for pair in query.split("&") if pair)
    canonical = "\n".join([method, path, "&".join(map("=".join, pairs)), *map(":".join, headers.items()), "",
                           ";".join(headers), headers["x-amz-content-sha256"]])
    scope = f"{now[:8]}/{REGION}/s3/aws4_request"
    text = "\n".join(["AWS4-HMAC-SHA256", now, scope, hashlib.sha256(canonical.encode()).hexdigest()])
    signature = f"AWS4{SECRET_KEY}".encode()
    for part in [*scope.split("/"), text]:
        signature = hmac.digest(signature, part.encode(), "sha256")
    return headers | {"authorization": f"AWS4-HMAC-SHA256 Credential={ACCESS_KEY}/{scope}, "
                                       f"SignedHeaders={';'.join(headers)}, Signature={signature.hex()}"}


class Server:
    """`address` is an IPv4 address of the caller's network. The data is in a new folder below `parent`.
    Without `program`, the server's program is fetched."""

    def __init__(self, tls=False, address="127.0.0.1", parent=None, program=None):
        self.tls, self.address, self.parent, self.program = tls, address, parent, program
        self.port = free_port()
        self.host = f"{address}:{self.port}"
        self.origin = f"{'https' if tls else 'http'}://{self.host}"
        self.folder = self.process = self.certificate = self.key = None
        self.names = (f"store-{number}" for number in itertools.count(1))

    def __enter__(self):
        self.program = self.program or tool(self.name)
        self.folder = pathlib.Path(tempfile.mkdtemp(prefix=f"stasis-{self.name}-", dir=self.parent))
        try:
            (self.folder / "data").mkdir()
            if self.tls:
                self.certificate, self.key = sign_for(self.address, self.folder / "server")
            self.start()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        self.stop()
        shutil.rmtree(self.folder)

    def start(self):
        """Also after stop(), with the same data and port."""
        if self.process:
            wait_until(lambda: is_port_free(self.port), f"a free port {self.port} for {self.name}")
        arguments, variables = self.configure()
        with open(self.folder / "server.log", "a") as log:
            self.process = subprocess.Popen([self.program, *map(str, arguments)], cwd=self.folder,
                                            env={"HOME": str(self.folder), "PATH": "/usr/bin:/bin", **variables},
                                            stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        wait_until(self.has_started, f"{self.name} to serve at {self.host}", poll=0.1)

    def has_started(self):
        check(self.process.poll() is None, f"{self.name} has ended: {self.log()[-1500:]}")
        try:
            return self.is_ready()
        except OSError:
            return False

    def stop(self):
        if self.process:
            self.process.kill()
            self.process.wait()

    def log(self):
        return read(self.folder / "server.log")

    def send(self, method, target, body, headers):
        """Returns the status and the body of the answer."""
        if self.tls:
            context = ssl.create_default_context(cafile=authority()[0])
            connection = http.client.HTTPSConnection(self.host, timeout=120, context=context)
        else:
            connection = http.client.HTTPConnection(self.host, timeout=120)
        try:
            connection.request(method, target, body or None, headers)
            answer = connection.getresponse()
            return answer.status, answer.read()
        finally:
            connection.close()

    def call(self, method, path, *arguments, **options):
        """The body of an answer that has to be a success."""
        status, body = self.request(method, path, *arguments, **options)
        if status >= 300:
            raise Failure(f"{method} {path} at {self.name}: expected success, seen {status}: {body[:500]!r}")
        return body

    def store(self, name=None, via=None):
        """The store with this prefix or repository; by default a new one. With `via`, a Link, its URL leads
        through that. The methods of the store always ask the server itself."""
        return self.Store(self, name or next(self.names), (via or self).host)

    @property
    def url(self):
        return self.store("store").url

    @property
    def environment(self):
        """What a client needs beside the URL. It can be merged with that of another server."""
        variables = self.credentials()
        if self.tls:
            variables["STASIS_STORE_CA"] = str(authority()[0])
        elif not self.address.startswith("127."):
            variables["STASIS_STORE_PLAIN_HTTP"] = "1"
        return variables


class Store:
    """Objects are named by their hexadecimal digests."""

    def __init__(self, server, name, host):
        self.server, self.name, self.host = server, name, host
        self.environment = server.environment

    def largest_object(self):
        objects = self.objects()
        return max(objects, key=objects.get)

    def damage(self, digest, offset=None):
        """Flips a bit, by default in the middle. A second call mends the object."""
        data = bytearray(self.read_object(digest))
        data[len(data) // 2 if offset is None else offset] ^= 1
        self.write_object(digest, bytes(data))

    def packs(self, tag):
        return [layer["digest"].removeprefix("sha256:") for layer in self.document(tag)["layers"][2:]]

    def versions(self):
        """The tags that are snapshots."""
        return [tag for tag in self.tags() if not tag.startswith("_")]


class FolderStore(Store):
    """packs://, which needs no server. The folder need not exist."""

    def __init__(self, folder):
        self.folder, self.url, self.environment = pathlib.Path(folder), f"packs://{folder}", {}

    def objects(self):
        """{digest: bytes}"""
        found = {}
        for path in self.folder.glob("_objects/*"):
            with contextlib.suppress(FileNotFoundError):
                found[path.name] = path.stat().st_size
        return found

    def tags(self):
        return sorted(path.name for path in self.folder.glob("_tags/*"))

    def document(self, tag):
        return json.loads((self.folder / "_tags" / tag).read_text())

    def read_object(self, digest):
        return (self.folder / "_objects" / digest).read_bytes()

    def write_object(self, digest, data):
        (self.folder / "_objects" / digest).write_bytes(data)

    def remove(self, digest):
        (self.folder / "_objects" / digest).unlink()


class S3Store(Store):
    @property
    def url(self):
        return f"s3://{self.host}/{BUCKET}/{self.name}"

    def path(self, kind, name):
        return f"/{BUCKET}/{self.name}/{kind}/{name}"

    def objects(self):
        """{digest: bytes}"""
        return self.server.keys(f"{self.name}/_objects/")

    def tags(self):
        return sorted(self.server.keys(f"{self.name}/_tags/"))

    def document(self, tag):
        return json.loads(self.server.call("GET", self.path("_tags", tag)))

    def read_object(self, digest):
        return self.server.call("GET", self.path("_objects", digest))

    def write_object(self, digest, data):
        self.server.call("PUT", self.path("_objects", digest), data)

    def remove(self, digest):
        self.server.call("DELETE", self.path("_objects", digest))


class S3Server(Server):
    Store = S3Store

    def credentials(self):
        return {"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY, "AWS_REGION": REGION}

    def request(self, method, path, body=b"", query=None):
        """Returns the status and the body."""
        target = urllib.parse.quote(path)
        if query:
            target += "?" + urllib.parse.urlencode(query, quote_via=urllib.parse.quote)
        headers = {"host": self.host, "x-amz-content-sha256": hashlib.sha256(body).hexdigest()}
        return self.send(method, target, body, sign(method, target, headers))

    def keys(self, prefix=""):
        """{key without the prefix: bytes}"""
        found, query = {}, {"list-type": "2", "prefix": prefix}
        while True:
            page = ElementTree.fromstring(self.call("GET", f"/{BUCKET}", query=query))
            for entry in page.iterfind("{*}Contents"):
                found[entry.findtext("{*}Key").removeprefix(prefix)] = int(entry.findtext("{*}Size"))
            if page.findtext("{*}IsTruncated") != "true":
                return found
            query["continuation-token"] = page.findtext("{*}NextContinuationToken")

    def is_ready(self):
        """A server may answer before it can keep data."""
        probe = f"/{BUCKET}/ready"
        return (self.request("PUT", f"/{BUCKET}")[0] in (200, 409) and
                self.request("PUT", probe, bytes(100000))[0] == 200 and self.request("DELETE", probe)[0] == 204)


class Minio(S3Server):
    name = "minio"

    def configure(self):
        certificates = self.folder / "certificates"
        certificates.mkdir(exist_ok=True)
        if self.tls:
            shutil.copy(self.certificate, certificates / "public.crt")
            shutil.copy(self.key, certificates / "private.key")
        return (["server", "--quiet", "--address", self.host, "--certs-dir", certificates, self.folder / "data"],
                {"MINIO_ROOT_USER": ACCESS_KEY, "MINIO_ROOT_PASSWORD": SECRET_KEY, "MINIO_UPDATE": "off",
                 "MINIO_CALLHOME_ENABLE": "off", "MINIO_BROWSER": "off", "MINIO_SCANNER_SPEED": "slowest",
                 "MINIO_CI_CD": "on",  # or it reserves gigabytes for buffers
                 "MINIO_API_REQUESTS_MAX": "1024"})


class Seaweedfs(S3Server):
    name = "weed"

    def __init__(self, **options):
        super().__init__(**options)
        ports = {self.port}
        while len(ports) < 8:
            ports.add(free_port())
        self.inner_ports = sorted(ports - {self.port})

    def configure(self):
        identity = {"name": "tests", "credentials": [{"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}],
                    "actions": ["Admin", "Read", "Write", "List"]}
        (self.folder / "s3.json").write_text(json.dumps({"identities": [identity]}))
        inner = [f"{part}.port{kind}" for part in ("master", "volume", "filer") for kind in ("", ".grpc")]
        options = {"dir": "data", "ip": "127.0.0.1", "master.telemetry": "false", "master.peers": "none",
                   "master.volumeSizeLimitMB": 1024, "volume.max": 100, "volume.minFreeSpace": "64MiB",
                   "filer.localSocket": self.folder / "filer.socket", "s3.localSocket": self.folder / "s3.socket",
                   "s3": "true", "s3.config": "s3.json", "s3.ip.bind": self.address, "s3.port": self.port,
                   "s3.port.iceberg": 0, **dict(zip([*inner, "s3.port.grpc"], self.inner_ports, strict=True))}
        if self.tls:
            options |= {"s3.cert.file": self.certificate, "s3.key.file": self.key}
        return ["-logtostderr", "server", *(f"-{name}={value}" for name, value in options.items())], {}

    def is_ready(self):
        """Its master adds volumes only 15 s after the start. The first write may pass at once; then the second
        one waits for that."""
        return super().is_ready() and super().is_ready()

    def stop(self):
        """No option moves these sockets into its folder."""
        super().stop()
        for port in self.inner_ports:
            for path in pathlib.Path("/tmp").glob(f"seaweedfs-*-grpc-{port}.sock"):
                path.unlink()


class RegistryStore(Store):
    """All repositories of a registry share the file of an object, and so its damage."""

    @property
    def url(self):
        return f"oci://{self.host}/{self.name}"

    def path(self, *parts):
        return self.server.folder.joinpath("data/docker/registry/v2", *parts)

    def file_of(self, digest):
        return self.path("blobs/sha256", digest[:2], digest, "data")

    def objects(self):
        """{digest: bytes}"""
        links = self.path("repositories", self.name).glob("_layers/sha256/*/link")
        files = {link.parent.name: self.file_of(link.parent.name) for link in links}
        return {digest: file.stat().st_size for digest, file in files.items() if file.exists()}

    def revision_of(self, tag):
        """The file without which the registry has no manifest for the tag."""
        manifests = self.path("repositories", self.name, "_manifests")
        digest = (read(manifests / "tags" / tag / "current/link") or "").removeprefix("sha256:")
        return manifests / "revisions/sha256" / digest / "link"

    def tags(self):
        """Without the names that distribution keeps if a deletion collides with another request."""
        tags = self.path("repositories", self.name).glob("_manifests/tags/*")
        return sorted(tag.name for tag in tags if self.revision_of(tag.name).exists())

    def document(self, tag):
        return json.loads(self.server.call("GET", f"/v2/{self.name}/manifests/{tag}"))

    def read_object(self, digest):
        return self.file_of(digest).read_bytes()

    def write_object(self, digest, data):
        self.file_of(digest).write_bytes(data)

    def remove(self, digest):
        shutil.rmtree(self.file_of(digest).parent)


class Registry(Server):
    """With `htpasswd` it wants USER and PASSWORD. With `proxy_of`, a Registry or a Link, it is a pull-through
    cache of that one. With `remembers_blobs` it has the cache of its image's configuration."""
    name = "docker-registry"
    Store = RegistryStore

    def __init__(self, htpasswd=False, deletion=True, proxy_of=None, remembers_blobs=False, **options):
        super().__init__(**options)
        self.htpasswd, self.deletion, self.proxy_of = htpasswd, deletion, proxy_of
        self.remembers_blobs = remembers_blobs

    def credentials(self):
        if not self.htpasswd:
            return {}
        return {"DOCKER_CONFIG": str(self.folder / "docker")}

    def log_in(self, host):
        """Adds a name of this registry to the configuration of its clients."""
        path = self.folder / "docker/config.json"
        path.parent.mkdir(exist_ok=True)
        known = json.loads(read(path) or "{}").get("auths", {})
        path.write_text(json.dumps({"auths": known | {host: {"auth": BASIC}}}))

    def store(self, name=None, via=None):
        if self.htpasswd and via:
            self.log_in(via.host)
        return super().store(name, via)

    def configure(self):
        settings = {"version": "0.1", "log": {"level": "warn"}, "http": {"addr": self.host, "secret": "uploads"},
                    "storage": {"filesystem": {"rootdirectory": str(self.folder / "data")},
                                "delete": {"enabled": self.deletion}}}
        if self.remembers_blobs:
            settings["storage"]["cache"] = {"blobdescriptor": "inmemory"}
        if self.tls:
            settings["http"]["tls"] = {"certificate": str(self.certificate), "key": str(self.key)}
        if self.htpasswd:
            (self.folder / "htpasswd").write_text(f"{USER}:{PASSWORD_HASH}\n")
            settings["auth"] = {"htpasswd": {"realm": "tests", "path": str(self.folder / "htpasswd")}}
            self.log_in(self.host)
        variables = {}
        if self.proxy_of:
            settings["proxy"] = {"remoteurl": self.proxy_of.origin}
            if self.proxy_of.origin.startswith("https:"):
                variables["SSL_CERT_FILE"] = str(authority()[0])
        (self.folder / "registry.yml").write_text(json.dumps(settings))
        return ["serve", "registry.yml"], variables

    def request(self, method, path, body=b"", headers=None):
        """Returns the status and the body."""
        usual = {"Authorization": f"Basic {BASIC}", "Accept": f"{MANIFEST_TYPE}, {INDEX_TYPE}"}
        return self.send(method, path, body, usual | (headers or {}))

    def is_ready(self):
        return self.request("GET", "/v2/")[0] == 200

    def collect_garbage(self):
        """What its administrator does to free space."""
        run(self.program, "garbage-collect", "--delete-untagged", self.folder / "registry.yml")


SERVERS = {"minio": Minio, "seaweedfs": Seaweedfs, "registry": Registry}
