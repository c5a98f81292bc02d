# SPDX-License-Identifier: Apache-2.0
"""An installed Stasis on an ordinary server: the flag, its units and `doctor`, on Debian's kernels."""
import concurrent.futures
import contextlib
import socket

import pytest
from on_demand import (EMBEDDER, ENGINE, GUIDE, add_embedder, answer_of, ask_each, await_line, await_stop,
                       check_proxy, engine_on_demand, lines_of, send, set_idle_time)
from on_server import (FLAG, ask, await_success, findings_of_doctor, follow, line_of, options_named, server_with_build,
                       start_service)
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


@ON_STOCK_KERNEL
def test_hardened_unit(server):
    """A hardened unit starts its server, and the line names only the options that rule snapshots out"""
    line = start_service(server, ["NoNewPrivileges=yes", "ProtectSystem=full", "ProtectKernelTunables=yes",
                                  "RestrictSUIDSGID=yes"])
    equal(options_named(line), {"ProtectKernelTunables=", "RestrictSUIDSGID="}, line)
    server.run("curl -sf localhost:8001/health; systemctl stop trial")


@ON_STOCK_KERNEL
def test_on_demand(server):
    """An idle server ends and is restored by the next request, and two take turns without cutting off a stream"""
    with engine_on_demand(server):
        with contextlib.closing(socket.create_connection((server.address, ENGINE))):  # so it is not idle yet
            follow(server, GUIDE, "3. Send a request")
            answers = ask_each(server, [ENGINE])
        await_stop(server, ENGINE)
        equal(server.run("pgrep -u vllm", check=False).stdout, "", "the processes of an idle server")
        set_idle_time(server, ENGINE, 100000)
        follow(server, GUIDE, "4. See that it stops and is restored", await_line)

        add_embedder(server)
        with contextlib.closing(send(server, EMBEDDER, "/stream")) as stream:
            tokens = stream.getresponse()
            born = tokens.read(16).decode()
            check_proxy(server, EMBEDDER)
            with contextlib.closing(send(server, ENGINE)) as waiting:
                await_success(server, "pgrep -x flock", "a proxy that waits for its turn")
                server.run("touch /srv/last-token")
                equal(tokens.read(), b"\n", "the end of the stream")
                equal({(ENGINE, answer_of(waiting))}, answers)
        # The output of the restored server, in the journal of this start.
        await_success(server, "journalctl _SYSTEMD_INVOCATION_ID=$(systemctl show -P InvocationID stasis-server@8000) "
                              "| grep 'POST /v1/completions'", "the output of a restored server")
        equal(ask_each(server, [EMBEDDER]), {(EMBEDDER, f"{born}\n")}, "the answer of the restored server")
        contains(lines_of(server, ENGINE)[-1], "snapshotctl: restored ")


@pytest.mark.long
def test_turns(server):
    """A client that asks two servers in turn, twenty times, loses no request, and neither do several at once"""
    with engine_on_demand(server):
        add_embedder(server)
        answers = ask_each(server, [ENGINE, EMBEDDER])
        before = [len(lines_of(server, port)) for port in (ENGINE, EMBEDDER)]
        equal(ask_each(server, [ENGINE, EMBEDDER] * 10), answers)
        for port, count in zip((ENGINE, EMBEDDER), before):
            equal([line.split()[1] for line in lines_of(server, port)[count:]], ["restored"] * 10)
        with concurrent.futures.ThreadPoolExecutor(16) as clients:
            orders = [[ENGINE, EMBEDDER] * 2, [EMBEDDER, ENGINE] * 2] * 8
            equal(list(clients.map(lambda ports: ask_each(server, ports), orders)), [answers] * 16)

        set_idle_time(server, EMBEDDER, 2)
        equal(ask_each(server, [ENGINE, EMBEDDER]), answers)
        await_stop(server, EMBEDDER)


@pytest.mark.long
def test_failures_on_demand(server):
    """After a crash, the next request starts the server again, and one that can't start lets no client wait"""
    with engine_on_demand(server):
        set_idle_time(server, ENGINE, 100000)
        answers = ask_each(server, [ENGINE])
        server.run("kill -KILL $(pgrep -u vllm)")
        await_success(server, "systemctl is-failed stasis-server@8000", "the end of the server")
        equal(ask_each(server, [ENGINE]), answers)

        for setting, reason in (("RUN=--engine vllm false", "[workload-ended]"),
                                ("SERVER_ADDRESS=", "SERVER_ADDRESS is missing"),
                                ("SERVER_ADDRESS=http://127.0.0.1:18000", "has to be an address and a port"),
                                ("IDLE_SECONDS=5min", "IDLE_SECONDS has to be a whole number"),
                                ("SHARED_GPU=/dev/nvidia0", "SHARED_GPU has to be a name")):
            server.run(f"echo {setting} >>/etc/stasis/8000.conf; systemctl stop stasis-server@8000 stasis-port@8000")
            with pytest.raises(ConnectionError):
                ask_each(server, [ENGINE])
            await_success(server, "systemctl show -P ActiveState stasis-port@8000 | grep -x inactive", "no proxy")
            contains(server.run("journalctl --sync; journalctl --unit 'stasis-*@8000.service'").stdout, reason)
            server.run("sed -i '$d' /etc/stasis/8000.conf")
        equal(ask_each(server, [ENGINE]), answers)


@pytest.mark.long
def test_demo(server):
    """tools/demo passes"""
    done = server.run(f"{HOST}{SOURCE}/tools/demo --snapshotctl /usr/local/bin/snapshotctl --memory 32")
    contains(done.stdout, "the restored server had its whole state")
