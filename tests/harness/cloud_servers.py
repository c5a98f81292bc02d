# SPDX-License-Identifier: Apache-2.0
"""More servers like those of harness/stores.py: Microsoft's Azurite, Ceph's gateway, and moto for AWS's services."""
import base64
import hmac
import json
import subprocess
import sys
import urllib.parse
import uuid
from xml.etree import ElementTree

from harness import stores
from harness.checks import check
from harness.processes import free_port, run
from harness.stores import ACCESS_KEY, AZURE_ACCOUNT, AZURE_KEY, BUCKET, SECRET_KEY

AZURE_VERSION = "2020-02-10"


def shared_access_signature(rights="rwdlac", expiry="2099-01-01T00:00:00Z"):
    """For the whole account."""
    fields = {"sp": rights, "ss": "b", "srt": "sco", "st": "", "se": expiry, "sip": "", "spr": "", "sv": AZURE_VERSION}
    signature = hmac.digest(base64.b64decode(AZURE_KEY), "\n".join([AZURE_ACCOUNT, *fields.values(), ""]).encode(),
                            "sha256")
    return urllib.parse.urlencode({name: value for name, value in fields.items() if value} |
                                  {"sig": base64.b64encode(signature)})


class AzureStore(stores.S3Store):
    def __init__(self, server, name, host):
        super().__init__(server, name, host)
        self.endpoint = f"{server.origin.partition(':')[0]}://{host}/{AZURE_ACCOUNT}"
        self.environment |= {"AZURE_STORAGE_SERVICE_ENDPOINT": self.endpoint}

    @property
    def url(self):
        return f"az://{BUCKET}/{self.name}"


class Azurite(stores.Server):
    """With `tls` it also takes bearer tokens, of which it checks all but the signature."""
    name = "azurite"
    Store = AzureStore

    def __enter__(self):
        self.installation = stores.runtime("azurite")
        self.program = self.installation / "bin/node"
        return super().__enter__()

    def credentials(self):
        return {"AZURE_STORAGE_ACCOUNT": AZURE_ACCOUNT, "AZURE_STORAGE_KEY": AZURE_KEY}

    def configure(self):
        secure = ["--cert", self.certificate, "--key", self.key, "--oauth", "basic"] if self.tls else []
        return ([self.installation / "node_modules/azurite/dist/src/blob/main.js", "--blobHost", self.address,
                 "--blobPort", self.port, "--location", "data", "--silent", "--disableTelemetry", *secure],
                {"AZURITE_ACCOUNTS": f"{AZURE_ACCOUNT}:{AZURE_KEY}"})

    def request(self, method, path, body=b"", query=None):
        """Returns the status and the body."""
        target = f"/{AZURE_ACCOUNT}{urllib.parse.quote(path)}?{shared_access_signature()}"
        if query:
            target += "&" + urllib.parse.urlencode(query)
        return self.send(method, target, body, {"x-ms-version": AZURE_VERSION, "x-ms-blob-type": "BlockBlob"})

    def keys(self, prefix=""):
        """{name without the prefix: bytes}"""
        found, query = {}, {"restype": "container", "comp": "list", "prefix": prefix}
        while True:
            page = ElementTree.fromstring(self.call("GET", f"/{BUCKET}", query=query))
            for blob in page.iterfind("Blobs/Blob"):
                found[blob.findtext("Name").removeprefix(prefix)] = int(blob.findtext("Properties/Content-Length"))
            if not page.findtext("NextMarker"):
                return found
            query["marker"] = page.findtext("NextMarker")

    def is_ready(self):
        return self.request("PUT", f"/{BUCKET}", query={"restype": "container"})[0] in (201, 409)


class Ceph(stores.S3Server):
    """A cluster of one monitor and one disk in memory, with its gateway."""
    name = "ceph"

    def __enter__(self):
        self.installation = stores.runtime("ceph")
        self.program, self.daemons = self.installation / "bin/radosgw", []
        self.variables = {"LD_LIBRARY_PATH": f"{self.installation}/lib:{self.installation}/lib/ceph"}
        return super().__enter__()

    def __exit__(self, *_):
        for daemon in self.daemons:
            daemon.kill()
            daemon.wait()
        super().__exit__()

    def command(self, name, *arguments):
        return [f"{self.installation}/bin/{name}", "--conf", f"{self.folder}/ceph.conf", *map(str, arguments)]

    def start_daemon(self, name, *arguments):
        run(*self.command(name, "--mkfs", *arguments), env=self.variables)
        with open(self.folder / "server.log", "a") as log:
            self.daemons.append(subprocess.Popen(self.command(name, "--foreground", *arguments), env=self.variables,
                                                 stdin=subprocess.DEVNULL, stdout=log, stderr=log))

    def configure(self):
        check(not self.daemons and not self.tls, "Ceph starts only once, and without TLS")
        libraries = self.installation / "lib"
        settings = {
            "fsid": uuid.uuid4(), "mon_host": f"[v2:127.0.0.1:{free_port()}]", "public_addr": "127.0.0.1",
            **dict.fromkeys(["auth_cluster_required", "auth_service_required", "auth_client_required"], "none"),
            "run_dir": self.folder, "crash_dir": self.folder, "admin_socket": '""', "log_file": "$run_dir/server.log",
            "mon_cluster_log_file": "/dev/null", "mon_data": "$run_dir/monitor", "mon_data_avail_crit": 0,
            "osd_data": "$run_dir/data", "rgw_data": "$run_dir/gateway", "plugin_dir": libraries / "ceph",
            "erasure_code_dir": libraries / "ceph/erasure-code", "osd_class_dir": libraries / "rados-classes",
            "osd_objectstore": "memstore", "memstore_device_bytes": 8 << 30, "osd_pool_default_size": 1,
            "osd_pool_default_pg_num": 4, "osd_crush_chooseleaf_type": 0, "ms_mon_client_mode": "crc",
            "rgw_frontends": f"beast endpoint={self.host}"}
        (self.folder / "ceph.conf").write_text("[global]\n" + "".join(f"{name} = {value}\n"
                                                                      for name, value in settings.items()))
        run(*self.command("monmaptool", "--create", "--fsid", settings["fsid"], "--addv", "a", settings["mon_host"],
                          self.folder / "monmap"), env=self.variables)
        self.start_daemon("ceph-mon", "--id", "a", "--monmap", self.folder / "monmap")
        self.add_disk()
        run(*self.command("radosgw-admin", "user", "create", "--uid", "tests", "--display-name", "tests",
                          "--access-key", ACCESS_KEY, "--secret", SECRET_KEY), env=self.variables, timeout=300)
        return ["--conf", self.folder / "ceph.conf", "--foreground"], self.variables

    def add_disk(self):
        """Ceph's own command is in Python, for the version of one Debian. So this asks its library."""
        disk = str(uuid.uuid4())
        script = ("import ctypes as c, sys; rados, cluster = c.CDLL('librados.so.2'), c.c_void_p();"
                  "rados.rados_create(c.byref(cluster), None);"
                  "rados.rados_conf_read_file(cluster, sys.argv[1].encode());"
                  "assert rados.rados_connect(cluster) == 0;"
                  "assert rados.rados_mon_command(cluster, (c.c_char_p * 1)(sys.argv[2].encode()), c.c_size_t(1), b'',"
                  "c.c_size_t(0), None, None, None, None) == 0")
        run(sys.executable, "-c", script, self.folder / "ceph.conf", json.dumps({"prefix": "osd create", "uuid": disk}),
            env=self.variables, timeout=300)
        self.start_daemon("ceph-osd", "--id", "0", "--osd-uuid", disk, "--no-mon-config")


class Moto(stores.Server):
    """S3, STS and ECR's API. After demand_signatures() it checks signatures and policies."""
    name = "moto"

    def __enter__(self):
        self.site = stores.runtime("moto") / "site"
        self.program = self.site.with_name("python")
        return super().__enter__()

    def configure(self):
        return (["-m", "moto.server", "--host", self.address, "--port", self.port],
                {"PYTHONPATH": str(self.site), "AWS_EC2_METADATA_DISABLED": "true",
                 "MOTO_EC2_LOAD_DEFAULT_AMIS": "false"})

    def is_ready(self):
        return self.send("GET", "/moto-api/data.json", b"", {})[0] == 200

    def client(self, service):
        """Of botocore, for the time before demand_signatures()."""
        sys.path.append(str(self.site))
        import botocore.session
        return botocore.session.Session().create_client(service, stores.REGION, endpoint_url=self.origin,
                                                        aws_access_key_id="setup", aws_secret_access_key="setup")

    def demand_signatures(self):
        check(self.send("POST", "/moto-api/reset-auth", b"0", {"Content-Type": "text/plain"})[0] == 200, self.log())
