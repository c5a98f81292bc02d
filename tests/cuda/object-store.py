# SPDX-License-Identifier: Apache-2.0
"""Restores workloads with GPU memory from S3."""
import pytest
from preloaded import Program
from support import program

from harness import check, equal, stores

pytestmark = pytest.mark.fake_only


@pytest.fixture(name="minio", scope="module")
def started_minio(own_network):
    del own_network
    with stores.Minio() as server:
        yield server


@pytest.mark.parametrize("memory", ["direct", "driver"])
@pytest.mark.long(but=["direct"])
def test_device_memory(minio, setup, memory):
    store = minio.store()
    setup.environment |= {**store.environment, "STASIS_CACHE": "none"}
    source = Program(setup, program("CUDA_DIRECT_WORKLOAD"), "--memory", "40M", memory=memory)
    source.verify()
    source.must("--store", store.url, "checkpoint", source.name)
    saved_count = source.count
    for cache in ("none", setup.folder / "cache", setup.folder / "cache"):
        answer = source.must("--store", store.url, "--cache", cache, "restore", source.name, "--detach")
        source.settle(answer)
        source.count = saved_count
        source.verify()
        source.must("stop", answer["name"], "--timeout", "0")
        check(answer["traffic"]["received"] + answer["traffic"]["cached"] > 40 << 20, str(answer["traffic"]))
    equal(list(setup.folder.glob("store/.scratch/*")), [], "local copies that are left")
