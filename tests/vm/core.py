# SPDX-License-Identifier: Apache-2.0
"""The suite core, on the kernel and under the cgroup v2 of an ordinary server."""
import json
import os
import pathlib
import re
import shlex

import pytest
from on_server import booted_server

from harness import SOURCE, check, equal, program, read

CACHE = pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache", "stasis")
SUITES = {test["name"]: test["cmd"] for test in json.loads(read(program("meson-info/intro-tests.json")))
          if "stasis:core" in test["suite"]}


@pytest.fixture(name="server", scope="module")
def server_with_source(own_network):
    with booted_server(memory="4G") as server:
        for folder in (SOURCE, program(""), CACHE):
            server.mount(folder)
        yield server


@pytest.mark.parametrize("suite", SUITES)
def test_suite(server, suite):
    """It passes there"""
    command = shlex.join(["/usr/bin/python3", *SUITES[suite][1:]])
    done = server.run(f"STASIS_OFFLINE=1 XDG_CACHE_HOME={CACHE.parent} {command} 2>&1", check=False, timeout=3600)
    print(done.stdout)
    equal((done.returncode, re.findall(r"(?m)^not ok .*", done.stdout)), (0, []), "the status and the failures")
    check(re.search(r"(?m)^ok (?!.*# SKIP)", done.stdout), "expected a test that was not skipped")
