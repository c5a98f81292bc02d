# SPDX-License-Identifier: Apache-2.0
"""The rarer calls of a start, up to its restore. tests/unit/host/reads/test-trace.c has each of them by itself."""
import pathlib
import tempfile

import pytest
from auto_start import expect_restored, expect_saved
from python_server import server

from harness import equal, run

pytestmark = pytest.mark.usefixtures("own_network")

START = """
import socket, subprocess
os.link('/proc/self/cwd/model', 'link'); model = read('link'); os.remove('link')
read('settings'); os.chmod('settings', 0o600)
for name in 'socket', 'pipe': pathlib.Path(name).unlink(missing_ok=True)
listener = socket.socket(socket.AF_UNIX); listener.bind('socket'); listener.listen(); os.mkfifo('pipe')
subprocess.run(['bash', '-ec', 'cat <(echo a) /dev/stdin <<< b >> /dev/stdout; ls -l /proc/self/fd/'], check=True)
"""


def test_rare_calls_count_and_cost_no_cold_start(machine):
    with tempfile.TemporaryDirectory(prefix="stasis-home.", dir="/var/lib") as folder:
        home = pathlib.Path(folder).resolve()
        run("sh", "-ec", f"cd {home}; printf old > model; echo a > settings; touch -d yesterday *")
        command = server(machine, START, "model")
        equal(expect_saved(machine, *command, cwd=home), "old")
        equal(expect_restored(machine, *command, cwd=home), "old")
        (home / "model").write_text("new")
        equal(expect_saved(machine, *command, why=f"{home}/model has changed", cwd=home), "new")
