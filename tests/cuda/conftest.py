# SPDX-License-Identifier: Apache-2.0
"""The fixture and the markers of the suites in this folder."""
import os
import shutil

import pytest
from support import Setup


def pytest_configure(config):
    config.addinivalue_line("markers", "fake_only: needs the stand-in driver; --real deselects the test")
    config.addinivalue_line("markers", "subject(*command, **options): the workload of a test in suspended.py")


def pytest_collection_modifyitems(config, items):
    if config.getoption("--real"):
        deselected = [item for item in items if item.get_closest_marker("fake_only")]
        config.hook.pytest_deselected(items=deselected)
        items[:] = [item for item in items if item not in deselected]


@pytest.fixture(name="setup")
def temporary_setup(pytestconfig):
    if os.geteuid() != 0:
        pytest.skip("needs root")
    criu = pytestconfig.getoption("--criu")
    setup = Setup(shutil.which(criu) or criu, pytestconfig.getoption("--real"))
    yield setup
    setup.close()
