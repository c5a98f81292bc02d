# SPDX-License-Identifier: Apache-2.0
"""Servers for the suites of this folder. Each starts once for a file, when a test first needs it."""
import os
import subprocess

import pytest
from machine import Machine

from harness import check, cloud_servers, program, stores
from harness.link import Link


@pytest.fixture(scope="module", autouse=True)
def closed_network(own_network):
    """As root, neither the product nor a server can reach anything that the suite has not started."""


@pytest.fixture(scope="module")
def minio():
    with stores.Minio() as server:
        yield server


@pytest.fixture(scope="module")
def seaweedfs():
    with stores.Seaweedfs() as server:
        yield server


@pytest.fixture(scope="module")
def registry():
    with stores.Registry() as server:
        yield server


@pytest.fixture(scope="module")
def azurite():
    with cloud_servers.Azurite() as server:
        yield server


@pytest.fixture(scope="module")
def ceph():
    with cloud_servers.Ceph() as server:
        yield server


@pytest.fixture(params=["minio", pytest.param("seaweedfs", marks=pytest.mark.long), "registry"])
def server(request):
    """Repeats a test with each of the three. SeaweedFS is a second S3 server, and the costliest."""
    return request.getfixturevalue(request.param)


@pytest.fixture
def store(server):
    """An empty one."""
    return server.store()


@pytest.fixture
def link(server):
    """Without limits or faults so far. server.store(via=link) is a store behind it."""
    with Link(server) as started:
        yield started


@pytest.fixture
def machine(folder, pytestconfig):
    started = Machine(folder, pytestconfig.getoption("--criu"))
    yield started
    started.close()


@pytest.fixture(name="make")
def snapshot_maker(folder):
    """Publishes a snapshot without CRIU. Files with the same first letter begin with the same bytes."""
    (folder / "manifest").write_text("{}")

    def make(store, name, *files, must=True, **variables):
        done = subprocess.run(
            [program("tests/cli/make-snapshot"), getattr(store, "url", store), name, folder / "manifest",
             *(files or ["small=10"])],
            env=os.environ | getattr(store, "environment", {}) | {"SCRATCH": str(folder / "scratch")} | variables,
            stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=600, check=False)
        check(done.returncode == 0 or not must, done.stderr)
        return done.stdout.strip() if must else done
    return make
