# SPDX-License-Identifier: Apache-2.0
"""The plugin of pytest: options and fixtures for all suites."""
import contextlib
import functools
import os
import pathlib
import shutil
import tempfile

import pytest

from harness import diagnostics, environment, programs, run, tiers
from harness.namespaces import NETWORK, unshare
from harness.tap import Tap


needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")


def pytest_addoption(parser):
    group = parser.getgroup("stasis")
    group.addoption("--build", type=pathlib.Path, default=programs.build, metavar="DIR",
                    help="the build directory whose programs are tested (default: build)")
    group.addoption("--criu", default="criu", metavar="PROGRAM", help="a CRIU, for suites that start one")
    group.addoption("--real", action="store_true", help="tests/cuda: use the driver of this machine")
    group.addoption("--tier", **tiers.OPTION)
    group.addoption("--tap", action="store_true", help="print TAP, a line as each test ends")


@pytest.hookimpl(trylast=True)  # after the reporter that --tap replaces
def pytest_configure(config):
    programs.build = config.getoption("--build").resolve()
    config.addinivalue_line("markers", "long(but=[]): only in `make test-long`, except the cases with such ids")
    environment.isolate()
    diagnostics.begin()
    if config.getoption("--tap"):
        config.pluginmanager.unregister(config.pluginmanager.getplugin("terminalreporter"))
        config.option.tbstyle = "short"
        config.pluginmanager.register(Tap())


def id_of(item):
    return item.callspec.id if hasattr(item, "callspec") else ""


@pytest.hookimpl(tryfirst=True)  # before -k hides the cases that a pattern is for
def pytest_collection_modifyitems(config, items):
    if not (tier := config.getoption("--tier")):
        return
    long = set()
    for function in {item.function for item in items}:
        cases = [item for item in items if item.function is function]
        long_ids = functools.cache(functools.partial(tiers.choose, [*map(id_of, cases)], tier="long"))
        long.update(item for item in cases for mark in item.iter_markers("long")
                    if id_of(item) in long_ids(tuple(mark.kwargs.get("but", []))))
    items[:] = [item for item in items if (item in long) == (tier == "long")]


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(call):
    """After each phase of a test, and so before its fixtures clean up."""
    report = (yield).get_result()
    if report.failed and hasattr(report.longrepr, "addsection"):
        report.longrepr.addsection("diagnostics", diagnostics.describe(call.excinfo.value))


@pytest.fixture(scope="module")
def own_network():
    """For suites whose programs, or restored copies of them, need a port that was free a moment ago. In the
    network of the machine, others may take it. Users keep that network."""
    with contextlib.suppress(PermissionError):
        unshare(NETWORK)
        run("ip", "link", "set", "lo", "up")


@pytest.fixture
def folder():
    """A temporary folder of the test. Its path is short: a socket's address has 107 bytes."""
    path = pathlib.Path(tempfile.mkdtemp(prefix="stasis-")).resolve()
    path.chmod(0o755)
    yield path
    shutil.rmtree(path)
