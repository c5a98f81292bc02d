# SPDX-License-Identifier: Apache-2.0
"""An installed Stasis on an ordinary server: the flag, its units and `doctor`, on Debian's kernels."""
import json
import shlex
import socket

import pytest
from on_server import ask, await_success, booted_server, follow, install_build, install_small_vllm, line_of
from server import HOST

from harness import SOURCE, contains, equal, expect
from harness.manual import blocks_of

SERVICES, REBOOTS = "guides/services.md", "guides/reboots.md"
QUESTION = {"model": "Qwen/Qwen3-0.6B", "prompt": "The capital of France is", "max_tokens": 4, "temperature": 0}
FLAG = "snapshotctl run --auto -- /opt/vllm/bin/vllm serve small --port 8001"
ON_STOCK_KERNEL = pytest.mark.long(but=["stock"])


@pytest.fixture(name="server", scope="module", params=["stock", "6.12"])
def server_with_stasis(request, own_network):
    with booted_server(None if request.param == "stock" else request.param) as server:
        install_build(server, request.config.getoption("--criu"))
        install_small_vllm(server)
        server.open_port(8000)
        server.open_port(8001)
        yield server


def start_service(server, options, command=FLAG):
    """Returns the line of the flag."""
    server.run("systemctl stop trial || true; systemctl reset-failed\n"
               f"systemd-run --unit trial -p KillMode=mixed {shlex.join(f'-p{one}' for one in options)} {command}")
    return line_of(server, "trial")


def findings_of_doctor(server):
    report = json.loads(server.run("snapshotctl doctor --json", check=False).stdout)
    return {found["code"]: found for found in report["findings"]}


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


# Those in the second column have to be in the line, and no other option.
HARDENING = {
    "filters": (["NoNewPrivileges=yes", "ProtectSystem=full", "ProtectKernelTunables=yes", "RestrictSUIDSGID=yes"],
                {"ProtectKernelTunables=", "RestrictSUIDSGID="}),
    "read-only": (["ProtectSystem=strict", "PrivateTmp=yes"], {"ProtectSystem="}),
    "ptrace": (["CapabilityBoundingSet=~CAP_SYS_PTRACE", "NoNewPrivileges=yes"], {"CapabilityBoundingSet="}),
    **{option.partition("=")[0]: ([option], {option.partition("=")[0] + "="}) for option in (
        "User=vllm", "PrivateUsers=yes", "SecureBits=noroot", "ProcSubset=pid", "ReadOnlyPaths=/var/lib",
        "SystemCallFilter=@system-service", "SystemCallArchitectures=native", "SystemCallLog=mount",
        "RestrictAddressFamilies=AF_INET AF_UNIX", "RestrictNamespaces=yes", "RestrictRealtime=yes",
        "LockPersonality=yes", "MemoryDenyWriteExecute=yes", "PrivateDevices=yes", "ProtectClock=yes",
        "ProtectHostname=yes", "ProtectKernelLogs=yes", "ProtectKernelModules=yes")},
}


@pytest.mark.long(but=["stock-filters", "stock-read-only", "stock-ptrace"])
@pytest.mark.parametrize("case", HARDENING)
def test_hardening(server, case):
    """A unit whose options rule snapshots out starts its server, and the line names these options"""
    options, expected = HARDENING[case]
    line = start_service(server, options)
    named = line.partition("trial.service has ")[2].partition(", so ")[0]
    equal(set(named.split(", ")), expected, line)
    await_success(server, "curl -sf localhost:8001/health", "an answer of the server")
    server.run("systemctl stop trial")


@pytest.mark.long
def test_hardened_example(server):
    """With the options that the guide recommends, a server is saved and restored on a machine that has just booted"""
    options = dict(blocks_of(SERVICES, "A hardened unit"))["ini"].split()[1:]
    for way in (", and saved ", "snapshotctl: restored "):
        server.run("systemctl stop trial || true; rm -rf /run/stasis")
        contains(start_service(server, options, FLAG.replace("--auto", "--auto --user vllm")), way)
    server.run("systemctl stop trial")


@pytest.mark.long
def test_demo(server):
    """tools/demo passes"""
    done = server.run(f"{HOST}{SOURCE}/tools/demo --snapshotctl /usr/local/bin/snapshotctl --memory 32")
    contains(done.stdout, "the restored server had its whole state")


@pytest.mark.long
def test_missing_modules(server):
    """Where the kernel may not load a module, `doctor` says so, and the server starts all the same"""
    server.run("systemctl stop trial || true")
    for module, code in (("nft_queue", "port-gate"), ("nft_reject_inet", "port-gate"),
                         ("nfnetlink_queue", "port-gate"), ("udp_diag", "socket-diagnosis"),
                         ("unix_diag", "socket-diagnosis")):
        server.write("/etc/modprobe.d/forbidden.conf", f"install {module} /bin/false\n")
        try:
            server.run(f"modprobe --remove {module}")
            equal(findings_of_doctor(server)[code]["level"], "warning", f"{code} without {module}")
            line = start_service(server, [], f"{FLAG} --without {module}")
            expect(code != "port-gate" or "[source-no-gate]" in line, f"the gate to be named in {line}")
            await_success(server, "curl -sf localhost:8001/health", "an answer of the server")
        finally:
            server.run("rm /etc/modprobe.d/forbidden.conf; systemctl stop trial || true")
