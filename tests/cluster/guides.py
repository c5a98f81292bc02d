#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""docs/start/one-label.md with the real vLLM and the published chart, and the guides that build on it. TAP."""
import json
import pathlib
import re
import sys
import tempfile

sys.dont_write_bytecode = True
import servers  # noqa: E402  (before all that it makes to be found)
import pages  # noqa: E402
import product  # noqa: E402
import real_vllm  # noqa: E402
import store_bench  # noqa: E402
import suite  # noqa: E402
from api import wait_until  # noqa: E402
from harness import contains, equal, expect, manual, stores  # noqa: E402
from labelled import LABEL, apply, expect_states, settled  # noqa: E402
from servers import AGENT_NAMESPACE, NAMESPACE  # noqa: E402

ONE_LABEL = "start/one-label.md"


class Reader:
    """Follows pages, with what only this cluster needs, and with the rows of one-label.md for a server without TLS."""

    def __init__(self, cluster, server, folder):
        self.cluster, self.server, self.folder = cluster, server, folder
        values = folder / "test-cluster.json"
        values.write_text(json.dumps({
            "storage": {"env": [{"name": key, "value": value} for key, value in store_bench.NO_CLOUD.items()]}}))
        self.names = {
            "$AWS_ACCESS_KEY_ID": stores.ACCESS_KEY, "$AWS_SECRET_ACCESS_KEY": stores.SECRET_KEY,
            "helm install ": f"helm install --values {values} ",
            "s3://my-bucket/snapshots": f"s3://my-bucket/snapshots --set storage.s3.endpoint={server.origin} "
                                        "--set storage.plainHttp=true",
            "/mnt/nvme": "/var/lib/nvme",  # a node's /mnt is that of the machine
        }

    def follow(self, page, *titles):
        return pages.follow(self.cluster, self.folder, page, *titles, names=self.names)

    def tags(self):
        """The tags of the label's snapshots."""
        return re.findall("<Key>([^<]*auto-[^<]*)</Key>", self.server.call("GET", "/my-bucket").decode())


def test_one_label(reader):
    """From the published chart, one pod of vLLM is saved, and two are restored that give its answer"""
    cluster = reader.cluster
    reader.follow(ONE_LABEL, "1. Install the chart", "2. Check the installation")
    deployment, service = real_vllm.example(cluster)
    del deployment["spec"]["template"]["metadata"]["labels"][LABEL]
    servers.container_of(deployment)["command"].remove("--enable-sleep-mode")
    apply(cluster, deployment, service)
    reader.follow(ONE_LABEL, "3. Prepare your Deployment", "4. Add the label", "5. Scale up")

    pods = settled(cluster, real_vllm.NAME)
    expect_states(cluster, pods, "saved", "restored", "restored")
    answer, = {real_vllm.completion(cluster, pod["status"]["podIP"]) for pod in pods}
    contains(answer, " Paris.")
    expect(reader.tags(), "the snapshot in the bucket")
    listing = next(one for one in manual.examples_of("../README.md") if "get autosnapshots" in one.command)
    table = cluster.kubectl(*listing.command.split()[1:]).stdout
    manual.expect_output(listing, table)
    expect(re.search(r"iB +2 +1 ", table), f"two restores and one cold start in {table}")


def test_monitoring(reader):
    """The operator has counted these pods"""
    metrics, = reader.follow("guides/monitoring.md", "1. Look at the metrics").outputs_of("grep")
    contains(metrics, "auto_restores_total 2\n", 'auto_cold_starts_total{code="auto-source"} 1\n')


def test_named_snapshot(reader):
    """A Deployment is restored from a named snapshot, which is listed, checked and deleted"""
    reader.follow("guides/pods.md", "1. Save one pod", "2. Restore the Deployment's pods from it")
    product.wait_log(reader.cluster, servers.pods_of(reader.cluster, "web")[0]["metadata"]["name"],
                     "serving, at 36", NAMESPACE)
    log, = reader.follow("guides/pods.md", "3. See that it worked").outputs_of("logs")
    expect("warm" not in log, f"no cold start in {log}")
    reader.follow("guides/cluster-snapshots.md", "1. List and check the snapshots", "2. Delete old snapshots",
                  "3. Let the cluster do that every night")
    reader.follow("guides/pods.md", "Clean up")


def test_new_nodes(reader):
    """The agents get another cache"""
    reader.follow("guides/new-nodes.md", "1. Keep the nodes alike", "2. Let the agent start early",
                  "3. Give the cache room")
    for node in reader.cluster.nodes.values():
        node.run("test", "-d", "/var/lib/nvme/stasis")


def test_values_of_the_clouds(reader):
    """The published chart has them"""
    reader.follow("guides/clouds.md", "2. Copy the values file of your cloud")
    equal((reader.folder / "my-values.yaml").read_text(),
          (product.SOURCE / "charts/snapshot/values-eks.yaml").read_text())


def test_removal(reader):
    """The pods serve without the label, and their snapshot leaves the bucket"""
    cluster = reader.cluster
    cluster.kubectl("scale", "--namespace", NAMESPACE, f"deployment/{real_vllm.NAME}", "--replicas=1")
    reader.follow(ONE_LABEL, "Remove it again")
    equal(reader.tags(), [], "snapshots in the bucket")
    equal(cluster.list("pods", AGENT_NAMESPACE), [])
    contains(wait_until(lambda: real_vllm.try_completion(cluster, real_vllm.service_address(cluster)), "an answer"),
             " Paris.")


def test_migration(reader):
    """The published chart `chrek` takes over a claim"""
    cluster = reader.cluster
    cluster.namespace(product.NAMESPACE, "privileged")
    cluster.apply(json.dumps({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "chrek-pvc"},
                              "spec": {"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Gi"}}}
                              }), product.NAMESPACE)
    reader.follow("guides/migration.md", "Move a cluster")
    equal([claim["metadata"]["name"] for claim in cluster.list("pvc", product.NAMESPACE)], ["chrek-pvc"])


def run(cluster, report):
    stores.runtime("vllm")  # the cluster's network reaches nothing
    with store_bench.network_of(cluster), store_bench.new_server("s3") as server, \
            tempfile.TemporaryDirectory() as folder:
        server.call("PUT", "/my-bucket")
        pages.publish(cluster)
        cluster.namespace(NAMESPACE)
        report.run_all([test_one_label, test_monitoring, test_named_snapshot, test_new_nodes, test_values_of_the_clouds,
                        test_removal, test_migration], Reader(cluster, server, pathlib.Path(folder)))


if __name__ == "__main__":
    sys.exit(suite.main(__doc__, run))
