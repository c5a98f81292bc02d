# SPDX-License-Identifier: Apache-2.0
"""The bucket of cluster.py --label: MinIO with TLS in the network of the control plane, with its data in memory."""
import contextlib
import json
import pathlib
import shutil
from collections.abc import Iterator
from typing import Any

import control
import gpu_pods
from harness import stores


class Bucket:
    def __init__(self, bed: gpu_pods.Bed, server: stores.Minio, tc: str) -> None:
        self.bed, self.server, self.tc = bed, server, tc

    @classmethod
    @contextlib.contextmanager
    def started(cls, bed: gpu_pods.Bed, minio: str | None, tc: str) -> Iterator["Bucket"]:
        """Meanwhile this thread is in the server's network."""
        minio = minio or stores.tool("minio")  # it can't be fetched from there
        with stores.network_of_process(bed.cluster.control.holder.pid), \
                stores.Minio(tls=True, address=control.ADDRESS, parent=bed.work, program=minio) as server:
            yield cls(bed, server, tc)

    def install(self, chart: str) -> None:
        """The names and the words in capitals are those of make-cluster-kit."""
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "bucket"},
                  "stringData": self.server.credentials()}
        authority = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "authority"},
                     "data": {"ca.crt": pathlib.Path(stores.authority()[0]).read_text()}}
        self.bed.install(chart, (secret, authority),
                         {"s3://URL-OF-THE-BUCKET": self.server.url, "/FOLDER-IN-MEMORY": str(self.bed.store)})

    def size(self) -> int:
        return sum(self.server.keys().values())

    def manifest(self) -> Any:
        """That of its one snapshot."""
        store = self.server.store(f"store/{gpu_pods.NAMESPACE}")
        version, = store.versions()
        return json.loads(store.read_object(store.document(version)["layers"][0]["digest"].removeprefix("sha256:")))

    def empty_cache(self) -> None:
        for path in (self.bed.store / "cache").iterdir():
            if path.is_dir():
                shutil.rmtree(path)

    def limit(self, gbit: int) -> str:
        """Limits what goes to the node from now on. Returns why the kernel can't, or nothing."""
        burst = gbit * 250000  # what the link carries in 2 ms
        done = self.bed.cluster.control.run(self.tc, "qdisc", "add", "dev", "node1", "root", "tbf", "rate",
                                            f"{gbit}gbit", "burst", str(burst), "latency", "50ms", check=False)
        return done.stderr.strip() if done.returncode else ""
