# SPDX-License-Identifier: Apache-2.0
"""An installed Stasis on an ordinary server: the flag, its units and `doctor`, on Debian's kernels."""
import socket

import pytest
from on_server import FLAG, ask, await_success, findings_of_doctor, follow, line_of, server_with_build
from server import HOST

from harness import SOURCE, contains, equal

SERVICES, REBOOTS = "guides/services.md", "guides/reboots.md"
QUESTION = {"model": "Qwen/Qwen3-0.6B", "prompt": "The capital of France is", "max_tokens": 4, "temperature": 0}
ON_STOCK_KERNEL = pytest.mark.long(but=["stock"])


@pytest.fixture(name="server", scope="module", params=["stock", "6.12"])
def server_with_stasis(request, own_network):
    with server_with_build(request.config, None if request.param == "stock" else request.param) as server:
        yield server


@ON_STOCK_KERNEL
def test_reboot(server):
    """Right after a boot, the example unit is saved, and after a reboot it and stasis@ are restored"""
    equal(server.run("grep -ci queue /proc/modules", check=False).stdout, "0\n", "loaded modules for the gate")
    follow(server, SERVICES, "1. Install the unit")
    follow(server, SERVICES, "2. Start the service")
    contains(line_of(server, "vllm"), ", and saved ")
    follow(server, SERVICES, "3. See that it was saved")
    answer = ask(server, 8000, "/v1/completions", QUESTION)["choices"]

    def other_port(command):
        return command.replace("8000", "8002")

    follow(server, REBOOTS, "1. Name the command", other_port)
    follow(server, REBOOTS, "2. Start the service")
    await_success(server, "curl -sf localhost:8002", "an answer of stasis@web")

    server.reboot()
    contains(line_of(server, "vllm"), "snapshotctl: restored ")
    follow(server, SERVICES, "4. See that it is restored")
    equal(ask(server, 8000, "/v1/completions", QUESTION)["choices"], answer, "the answer after a reboot")
    equal(server.run("ps -o user= -C vllm").stdout, "vllm\n", "the user of the restored server")
    await_success(server, "curl -sf localhost:8002", "an answer of stasis@web after a reboot")
    follow(server, REBOOTS, "3. See that it is restored")
    follow(server, REBOOTS, "Undo it")
    server.run("systemctl disable --now vllm")
    equal(server.run("systemctl show -P Result vllm").stdout, "success\n", "how the restored server has stopped")


@ON_STOCK_KERNEL
def test_doctor(server):
    """`doctor` has no warning for an ordinary server"""
    findings = findings_of_doctor(server)
    equal([found["message"] for found in findings.values() if found["level"] in ("warning", "failure")], [])
    equal([findings[code]["level"] for code in ("port-gate", "file-events", "socket-diagnosis")], ["ok"] * 3)
    contains(findings["cgroups"]["message"], "version 2")
    contains(findings["security-module"]["message"], "AppArmor")
    equal(server.run("cat /proc/sys/kernel/tainted").stdout, "0\n", "the taint of the kernel")


@ON_STOCK_KERNEL
def test_firewall(server):
    """Under sudo, the port is closed until the save, and the firewall can be saved and reloaded meanwhile"""
    server.run(f"touch /srv/loading; systemd-run --unit login --uid admin sudo {FLAG} --test-loading /srv/loading")
    await_success(server, "ss -ltn | grep :8001", "a server that listens")
    equal(server.run("nft list ruleset | tee /srv/firewall | grep -c stasis-gate").stderr, "", "warnings of nft")
    server.run("systemctl reload nftables")
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection((server.address, 8001), 600).close()
    server.run("rm /srv/loading")
    contains(line_of(server, "login"), ", and saved ")
    equal(ask(server, 8001, "/test/state")["asleep"], False)
    server.run("nft flush ruleset; nft -f /srv/firewall")
    equal(server.run("nft list tables").stdout, "table inet firewall\n")
    server.run("systemctl stop login")


@pytest.mark.long
def test_demo(server):
    """tools/demo passes"""
    done = server.run(f"{HOST}{SOURCE}/tools/demo --snapshotctl /usr/local/bin/snapshotctl --memory 32")
    contains(done.stdout, "the restored server had its whole state")
