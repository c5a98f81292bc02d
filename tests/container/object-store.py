# SPDX-License-Identifier: Apache-2.0
"""Saves a container to S3, and restores it on a node with an empty cache."""
import lab

from harness import check, program, stores


def test_restore_into_a_container(own_network, here):
    del own_network
    pod = here.containerd("1.7", "runc", node=here.node("one")).cri.run_pod("web")
    source = pod.run("distroless", "source", ["/bin/workload", "forked-memory", "--dir", "/tmp"])
    target = pod.run("distroless", "target", ["/bin/workload", "heap-stack", "--dir", "/tmp"])
    source.wait_text("ready")
    target.wait_text("ready")
    lab.Counting(source.pid, source).expect_count(1)
    product = lab.Product(program("src/programs/snapshotctl/snapshotctl"), here.directory / "root")
    with stores.Minio() as server:
        variables = {**server.environment, "STASIS_STORE": server.url}
        product.must("checkpoint", "--pid", source.pid, "--id", "web", "--cache", "none", **variables)
        answer = product.must("restore", "web", "--container-pid", target.pid, **variables).json()
    lab.Counting(answer["pid"], target).expect_count(2)
    check(answer["traffic"]["received"] > 24 << 20, f"the memory from the store, seen {answer['traffic']}")
