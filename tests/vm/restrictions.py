# SPDX-License-Identifier: Apache-2.0
"""The flag on an ordinary server that somebody has hardened: by options of its unit, or by forbidding modules."""
import pytest
from on_server import FLAG, await_success, findings_of_doctor, options_named, server_with_build, start_service

from harness import contains, equal, expect
from harness.manual import blocks_of

# Those in the second column have to be in the line, and no other option.
HARDENING = {
    "read-only": (["ProtectSystem=strict", "PrivateTmp=yes"], {"ProtectSystem="}),
    "ptrace": (["CapabilityBoundingSet=~CAP_SYS_PTRACE", "NoNewPrivileges=yes"], {"CapabilityBoundingSet="}),
    **{option.partition("=")[0]: ([option], {option.partition("=")[0] + "="}) for option in (
        "User=vllm", "PrivateUsers=yes", "SecureBits=noroot", "ProcSubset=pid", "ReadOnlyPaths=/var/lib",
        "SystemCallFilter=@system-service", "SystemCallArchitectures=native", "SystemCallLog=mount",
        "RestrictAddressFamilies=AF_INET AF_UNIX", "RestrictNamespaces=yes", "RestrictRealtime=yes",
        "LockPersonality=yes", "MemoryDenyWriteExecute=yes", "PrivateDevices=yes", "ProtectClock=yes",
        "ProtectHostname=yes", "ProtectKernelLogs=yes", "ProtectKernelModules=yes",
        "CapabilityBoundingSet=", "IPAddressDeny=any")},
}

LARGE_SERVER = """import http.server, os
weights = os.urandom(1 << 20) * 100
http.server.HTTPServer(("127.0.0.1", 8001), http.server.SimpleHTTPRequestHandler).serve_forever()
"""


@pytest.fixture(name="server", scope="module")
def server_with_stasis(request, own_network):
    with server_with_build(request.config) as server:
        yield server


@pytest.mark.parametrize("case", HARDENING)
def test_hardening(server, case):
    """A unit whose options rule snapshots out starts its server, and the line names these options"""
    options, expected = HARDENING[case]
    line = start_service(server, options)
    equal(options_named(line), expected, line)
    server.run("ss -ltn | grep :8001" if case == "IPAddressDeny" else "curl -sf localhost:8001/health")
    server.run("systemctl stop trial")


def test_hardened_example(server):
    """With the options that the guide recommends, a server is saved and restored on a machine that has just booted"""
    options = dict(blocks_of("guides/services.md", "A hardened unit"))["ini"].split()[1:]
    for way in (", and saved ", "snapshotctl: restored "):
        server.run("systemctl stop trial || true; rm -rf /run/stasis")
        contains(start_service(server, options, FLAG.replace("--auto", "--auto --user vllm")), way)
    server.run("systemctl stop trial")


def test_memory_limit(server):
    """Under MemoryMax=, a server is saved only if that has room, and nothing is killed"""
    server.write("/srv/large/app.py", LARGE_SERVER)
    command = "snapshotctl run --auto --ready 8001 -- python3 -IS /srv/large/app.py"
    for limit, way in (("124M", "[host-memory]"), ("170M", ", and saved "), ("170M", "snapshotctl: restored ")):
        contains(start_service(server, [f"MemoryMax={limit}", "MemorySwapMax=0"], command), way)
        server.run("curl -sf localhost:8001")
        contains(server.run("cat /sys/fs/cgroup/system.slice/trial.service/memory.events").stdout, "oom_kill 0")
    server.run("systemctl stop trial")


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
