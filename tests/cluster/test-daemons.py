# SPDX-License-Identifier: Apache-2.0
"""Restarts of a cluster's daemons, with a small listener instead of Kubernetes."""
import os
import socket
import sys
import types

import bed
import hosts
import pytest

from harness import Failure, alive, equal, wait_until, waiting
from harness.processes import free_port, is_port_free

# Its first thread ends at once, as may happen to a process that is killed.
LISTENER = """
import ctypes, signal, socket, sys, threading
listener = socket.create_server(("127.0.0.1", int(sys.argv[1])))
threading.Thread(target=signal.pause).start()
ctypes.CDLL(None).pthread_exit(None)
"""


class PlainHost(hosts.Host):
    """It has no namespaces and no control group."""
    groups = ()

    def command(self, *command):
        return list(map(str, command))


@pytest.fixture(name="daemon")
def daemon_of_plain_host(folder):
    daemon = hosts.Daemon(PlainHost(folder, "", os.environ, []), "listener")
    yield daemon
    for child in hosts.CHILDREN:
        child.kill()
        child.wait()


def test_a_daemon_lasts_as_long_as_its_last_thread(daemon):
    port = free_port()
    daemon.start(sys.executable, "-c", LISTENER, port)
    wait_until(lambda: not alive(hosts.CHILDREN[-1].pid), "the end of its first thread")
    daemon.expect_alive()
    daemon.kill()
    equal(is_port_free(port), True)


def test_a_daemon_starts_when_its_port_is_free(daemon, monkeypatch):
    with socket.create_server(("127.0.0.1", 0)) as former, monkeypatch.context() as patch:
        patch.setattr(waiting.time, "sleep", lambda _: former.close())
        daemon.start("true", port=former.getsockname()[1])
        equal(former.fileno(), -1, "the former listener, which only a wait closes")


def test_the_next_story_repeats_a_failed_restart():
    steps = []

    def start():
        steps.append("start")
        if steps.count("start") == 1:
            raise Failure("the API server has ended")

    cluster = types.SimpleNamespace(options={}, save=lambda: None, start_api_server=start,
                                    stop_api_server=lambda: steps.append("stop"))
    with pytest.raises(Failure):
        bed.Cluster.enable_policies(cluster)
    bed.Cluster.enable_policies(cluster)
    equal(steps, ["stop", "start", "start"])
