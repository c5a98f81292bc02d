# SPDX-License-Identifier: Apache-2.0
"""The NVIDIA driver is replaced while an agent runs. A file stands in for the kernel module."""
import json
import subprocess
import time
import urllib.error
import urllib.request

import pytest

from harness import contains, equal, program, wait_until
from harness.plugin import needs_root
from harness.processes import free_port

pytestmark = needs_root

VERSION = "NVRM version: NVIDIA UNIX x86_64 Kernel Module  {}  Sun Jul 27 07:06:23 UTC 2025\n"


def is_ready(address):
    try:
        with urllib.request.urlopen(f"http://{address}/ready", timeout=10) as answer:
            return answer.status == 200
    except (urllib.error.URLError, ConnectionError):
        return False


@pytest.mark.usefixtures("own_network")
def test_the_agent_ends(tmp_path):
    """It survives the time without a driver, and ends for the libraries of the new one"""
    address, settings = f"127.0.0.1:{free_port()}", tmp_path / "agent.yaml"
    version = tmp_path / "driver/nvidia/version"
    version.parent.mkdir(parents=True)
    version.write_text(VERSION.format("570.172.08"))
    settings.write_text(json.dumps({
        "storage": {"basePath": str(tmp_path / "store")},
        "agent": {"nodeName": "here", "signalSource": "http", "listenAddr": address,
                  "stateDir": str(tmp_path / "state")}}))
    with subprocess.Popen(
            ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /proc/driver && exec "$@"', tmp_path / "driver",
             program("src/programs/agent/snapshot-agent"), "--config", settings],
            stdin=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as agent:
        try:
            wait_until(lambda: is_ready(address), "the agent is ready")
            version.rename(tmp_path / "version")
            time.sleep(6)  # it looks every 5 s
            equal(agent.poll(), None, "the agent without a driver")
            (tmp_path / "version").write_text(VERSION.format("580.65.06"))
            (tmp_path / "version").rename(version)
            equal(agent.wait(60), 1, "status")
            contains(agent.stderr.read(), "The NVIDIA driver is now 580.65.06, and was 570.172.08")
        finally:
            agent.kill()
