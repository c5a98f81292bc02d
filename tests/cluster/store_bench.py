# SPDX-License-Identifier: Apache-2.0
"""The chart with a bucket or a registry: a server in the network of the control plane, which both nodes
reach, and agents of all namespaces that have its credentials. There is no volume."""
import contextlib
import json
import os
import re

from bed import Unavailable  # before all that it makes to be found

import control
import pictures
import product
from checkpoints import DYNAMO, NAMESPACE
from harness import Skip, cloud_servers, stores

HOME = "stasis"
SECRET = "store"
STALL_SECONDS = 10
# Without them, an agent whose Secret does not work would ask for the credentials of a cloud.
NO_CLOUD = {"AWS_EC2_METADATA_DISABLED": "true", "AWS_EC2_METADATA_SERVICE_ENDPOINT": "http://127.0.0.1:9",
            "GCE_METADATA_HOST": "127.0.0.1:9", "STASIS_REGISTRY_HOSTS": "none"}
FEATURES = {"operator": {"enabled": True, "graphs": {"enabled": True}},
            "retention": {"enabled": True, "olderThan": "0s", "schedule": "0 0 30 2 *"}}


@contextlib.contextmanager
def network_of(cluster):
    """This thread, and what it starts, is in the network of the control plane."""
    for name in ("minio", "docker-registry"):
        try:
            stores.tool(name)
        except Skip as reason:
            raise Unavailable(str(reason)) from None
    cluster.programs.path("helm")  # may have to be fetched
    with stores.network_of_process(cluster.control.holder.pid):
        yield


def new_server(kind, **options):
    return {"s3": stores.Minio, "az": cloud_servers.Azurite, "oci": stores.Registry}[kind](address=control.ADDRESS,
                                                                                           **options)


class Bench:
    def __init__(self, cluster, kind, server):
        self.cluster, self.kind, self.server = cluster, kind, server
        self.prefix = f"run-{os.getpid()}"
        self.agents = self.url = None
        self.models = {}  # what each snapshot has in memory
        cluster.namespace(HOME, "privileged")
        cluster.namespace(NAMESPACE, "privileged")
        cluster.kubectl("delete", "jobs,pods", "--all", "--namespace", NAMESPACE)  # of another store
        for node in cluster.nodes.values():
            node.ctr("images", "tag", "--force", pictures.full_name(product.CHECKPOINT_IMAGE), DYNAMO)

    def name(self, name):
        """Of an object or a snapshot: both kinds of stores may be tried in one cluster."""
        return f"{self.kind}-{name}"

    def store(self, namespace=NAMESPACE):
        return self.server.store(f"{self.prefix}/{namespace}")

    def set_secret(self, host, password=None):
        if self.kind == "s3":
            data = {"AWS_ACCESS_KEY_ID": stores.ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": password or stores.SECRET_KEY}
        elif self.kind == "az":
            data = {name: value for name, value in self.store().environment.items() if name.startswith("AZURE_")}
        else:
            data = {".dockerconfigjson": json.dumps({"auths": {host: {
                "username": stores.USER, "password": password or stores.PASSWORD}}})}
        self.apply({"kind": "Secret", "metadata": {"name": self.name(SECRET)}, "stringData": data})

    def apply(self, thing):
        self.cluster.apply(json.dumps({"apiVersion": "v1", **thing}), HOME)

    def install(self, via=None, features=None, chart=product.SOURCE / "charts/snapshot", variables=None, **storage):
        """via: what stands in front of the server. features: values instead of FEATURES. variables: more
        for agent and operator. storage: further values."""
        self.url = self.server.store(self.prefix, via).url
        self.set_secret((via or self.server).host)
        self.apply({"kind": "ConfigMap", "metadata": {"name": "authority"},
                    "data": {"ca.crt": stores.authority()[0].read_text()}})
        variables = {**NO_CLOUD, "STASIS_STORE_TIMEOUT": str(STALL_SECONDS), **(variables or {})}
        tls = {} if self.kind == "az" else {"tls": {"caBundleConfigMapRef": "authority"}}
        values = self.cluster.directory / "store-values.json"
        values.write_text(json.dumps({
            "storage": {"type": self.kind, "env": [{"name": key, "value": value} for key, value in variables.items()],
                        self.kind: {"uri": self.url, "credentialsSecretRef": self.name(SECRET), **tls}, **storage},
            "daemonset": {"image": {"tag": "test"}},
            "rbac": {"namespaceRestricted": False}, "config": {"restore": {"storeTimeoutSeconds": STALL_SECONDS}},
            **(features or FEATURES)}))
        self.cluster.helm("upgrade", "--install", "snapshot", chart, "--namespace", HOME, "--values", values)
        for name in ("daemonset/snapshot-agent", "deployment/snapshot-operator"):
            self.cluster.kubectl("rollout", "status", name, "--namespace", HOME, "--timeout=280s", timeout=300)
        self.agents = product.Product(self.cluster, "snapshot-agent", HOME).wait()

    def counted(self, node, name, *operations):
        """A metric stasis_store_NAME_total of an agent, for these operations together."""
        found = re.findall(rf'(?m)^stasis_store_{name}_total{{operation="(\w+)"}} (\S+)$',
                           self.agents.page(node, "/metrics"))
        return sum(float(value) for operation, value in found if operation in operations)
