# SPDX-License-Identifier: Apache-2.0
"""A container whose image has no C library restores itself from a bucket, over TLS."""
import os

import lab
import pytest

from harness import SOURCE, children, contains, equal, program, run, stores

BUNDLE = "/usr/local/lib/stasis"
COMMAND = ["/bin/workload", "forked-memory", "--dir", "/tmp"]


class Scene:
    def __init__(self, here, server):
        self.here, self.store = here, server.store()
        self.containerd = here.containerd("1.7", "runc")
        self.network = f"/proc/{server.process.pid}/ns/net"
        self.bundle = here.directory / "bundle"
        run(SOURCE / "tools/make-bundle", "--build", program(""), self.bundle)

    def start(self, name, entrypoint, **variables):
        isolation = {key: value for key, value in os.environ.items() if key.startswith(("AWS_EC2_", "GCE_"))}
        return self.containerd.run(
            "distroless", name, [f"{BUNDLE}/libexec/{entrypoint}", "/bin/workload", "heap-stack", "--dir", "/tmp"],
            privileged=True, seccomp=False, netns=self.network,
            mounts=[(self.bundle, BUNDLE, "rbind,ro"), (stores.authority()[0], "/authority", "rbind,ro")],
            env={**isolation, **self.store.environment, "STASIS_STORE_CA": "/authority",
                 "DYN_CHECKPOINT_STORAGE_TYPE": "s3", "DYN_CHECKPOINT_LOCATION": f"{self.store.url}/{name}",
                 **variables})


@pytest.fixture(name="scene", scope="module")
def bucket_and_bundle(own_network, here):
    del own_network
    with stores.Minio(tls=True) as server:
        yield Scene(here, server)


def test_waits_for_its_snapshot(scene):
    source = scene.containerd.run("distroless", "source", COMMAND, netns=scene.network)
    source.wait_text("ready")
    lab.Counting(source.pid, source).expect_count(1)
    target = scene.start("web", "restore-entrypoint")
    target.wait_text("snapshot-missing")
    lab.Product(program("src/programs/snapshotctl/snapshotctl"), scene.here.directory / "state").must(
        "checkpoint", "--pid", source.pid, "--id", "web", "--store", scene.store.url, **scene.store.environment)
    target.wait_text("restored; process")
    restored, = children(target.pid)
    lab.Counting(restored, target).expect_count(2)


@pytest.mark.long(but=["snapshot-missing-*"])
@pytest.mark.parametrize("code, variables", [("snapshot-missing", {}),
                                             ("store-denied", {"AWS_SECRET_ACCESS_KEY": "wrong"})])
def test_starts_cold_with_the_reason(scene, code, variables):
    target = scene.start(code, "smart-entrypoint", **variables)
    target.wait_text("ready")
    contains(target.text(), f"Falling back to cold start: The restore failed ({code}")
    equal(stores.SECRET_KEY in target.text(), False)
