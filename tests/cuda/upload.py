# SPDX-License-Identifier: Apache-2.0
"""Device memory goes to S3, on each device path."""
import signal

import pytest
from preloaded import Program
from support import GPU_A, program

from harness import contains, equal, read, stores, wait_until

pytestmark = pytest.mark.fake_only


@pytest.fixture(scope="module")
def minio(own_network):
    with stores.Minio() as server:
        yield server


@pytest.fixture
def store(setup, minio):
    store = minio.store()
    setup.environment |= store.environment | {"STASIS_STORE": store.url, "STASIS_CACHE": "none"}
    return store


class Source(Program):
    def start(self, *arguments, fault=None):
        """With --root alone, the snapshots would be there."""
        return super().start("--store", self.setup.environment["STASIS_STORE"], *arguments, fault=fault)


@pytest.mark.parametrize("path", ["staged", "storage"])
@pytest.mark.long(but=["storage"])
def test_paths_of_the_driver(setup, store, path):
    if path == "storage":
        setup.machine("driver 13040", f"gpu {GPU_A} 1000 0 Fake H200")
        setup.environment["STASIS_CUSTOM_STORAGE"] = "1"
    source = Source(setup, program("CUDA_WORKLOAD"), "--megabytes", "12", memory="driver")
    source.save()
    contains(store.read_object(store.document(store.versions()[0])["layers"][0]["digest"][7:]).decode(),
             f'"memory_path": "{path}"')
    equal(source.must("verify", source.name)["sound"], True)
    source.restore()
    source.verify()


@pytest.mark.long
def test_direct_memory_leaves_while_it_is_saved(setup, store):
    source = Source(setup, program("CUDA_DIRECT_WORKLOAD"), "--memory", "130M")
    command = source.start("checkpoint", source.name, "--leave-running", fault="capture-device-memory-saved:stop")
    wait_until(lambda: read(f"/proc/{command.pid}/stat").rpartition(") ")[2][0] == "T", "the stop")
    wait_until(lambda: any(size > 1 << 20 for size in store.objects().values()), "a pack", poll=0.2)
    source.verify()
    command.send_signal(signal.SIGCONT)
    equal(source.end(command).status, 0)
    source.saved_count = 0
    source.must("stop", source.name, "--timeout", 0)
    source.restore()
    source.verify()
