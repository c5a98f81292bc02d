# SPDX-License-Identifier: Apache-2.0
"""The trace of a start on Debian's Linux 7.2, which preempts BPF programs (src/host/reads/trace.c)."""
import json

import pytest
from on_server import findings_of_doctor, line_of, server_with_build

from harness import contains, equal

# The start looks at hundreds of files, so that it is preempted while one is reported.
START = "sh -c 'ls -l /usr/bin >/dev/null; exec busybox httpd -f -p 8001'"


@pytest.fixture(name="server", scope="module")
def busy_server(request, own_network):
    with server_with_build(request.config, "7.2") as server:
        print(server.run("uname -rv; journalctl --dmesg --output cat --grep 'Dynamic Preempt'").stdout)
        server.run("echo ok >/srv/health; systemd-run --unit busy dd if=/dev/zero of=/dev/null bs=1")
        yield server


def test_ten_starts(server):
    """Beside a busy process, ten starts of ten are saved, and the next one is restored"""
    def start(unit, root):
        server.run(f"systemd-run --unit {unit} --working-directory /srv snapshotctl --root /var/lib/{root} "
                   f"run --auto --ready localhost:8001/health -- {START}")
        line = line_of(server, unit)
        server.run(f"systemctl stop {unit}")
        return line

    lines = [start(f"start{number}", f"store{number}") for number in range(10)]
    equal([line for line in lines if ", and saved " not in line], [], "the starts that were not saved")
    contains(start("again", "store9"), "snapshotctl: restored ")


def test_doctor(server):
    """`doctor` notices that traces are incomplete if they can't use tracefs"""
    equal(findings_of_doctor(server)["file-events"]["level"], "ok")
    report = server.run("systemd-run --quiet --pipe -p SystemCallFilter=~fsopen -p SystemCallErrorNumber=EPERM "
                        "snapshotctl doctor --json", check=False).stdout
    found, = (found for found in json.loads(report)["findings"] if found["code"] == "file-events")
    contains(found["message"], "The kernel has left system calls out of the trace")
