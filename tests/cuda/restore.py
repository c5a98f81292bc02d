# SPDX-License-Identifier: Apache-2.0
"""The CRIU plugin in a restore: all processes run with their device memory, or none does."""
import contextlib
import os
import signal
import subprocess

import pytest
from support import GPU_A, GPU_B, GPU_C, captured, program, restore, status_field

from harness import Failure, alive, check, tree, wait_until


@pytest.mark.fake_only
def test_restore_fails_in_driver(setup):
    workload, pids = captured(setup, "--processes", 3, "--idle-child")
    for fault, code in ((f"fail-pid {pids[1]} restore 2", "cuda-out-of-memory"),
                        (f"fail-pid {pids[2]} restore 2 failed", "cuda-failed-state"),
                        (f"fail-pid {pids[0]} unlock 401", "cuda-wrong-state")):
        setup.machine(fault)
        owner = restore(setup, pids)
        check(owner.ok("wait") != "exit 0", "CRIU fails as well")
        owner.error(code, "result")
        workload.ended()
        owner.ok("free")
    setup.machine()
    owner = restore(setup, pids)
    check(owner.ok("wait") == "exit 0", setup.log("restore")[-2000:])
    owner.ok("result")
    workload.verify()


def test_restore_attached(setup):
    # CRIU stays as the parent of what it has restored.
    workload, pids = captured(setup, "--processes", 2)
    owner = setup.owner()
    owner.ok("restore-plugin", "-", *pids)
    criu = owner.criu("restore")
    wait_until(lambda: "Tasks resumed" in setup.log("restore"), "the end of the restore")
    check(owner.ok("result") == "worked", "the driver has worked")
    check(alive(criu), "CRIU is still there")
    workload.verify()
    owner.ok("free")
    workload.verify()


@pytest.mark.fake_only
def test_restore_worker_crashes(setup):
    workload, pids = captured(setup, "--processes", 2)
    setup.machine("crash restore")
    owner = restore(setup, pids)
    check(owner.ok("wait") != "exit 0", "CRIU fails as well")
    owner.error("cuda-worker-died", "result")
    workload.ended()
    owner.ok("free")
    setup.machine()
    owner = restore(setup, pids)
    check(owner.ok("wait") == "exit 0", setup.log("restore")[-2000:])
    workload.verify()


@pytest.mark.fake_only
def test_restore_owner_killed(setup):
    # An abandoned restore leaves nothing behind that runs without its GPU state.
    workload, pids = captured(setup, "--processes", 2)
    setup.machine("hang tid")
    owner = restore(setup, pids)
    wait_until(lambda: "stasis: " in setup.log("restore") or "late stage" in setup.log("restore"),
               "the hook")
    owner.kill()
    setup.machine()
    workload.ended()


@pytest.mark.fake_only
def test_restore_onto_other_gpus(setup):
    setup.machine(f"gpu {GPU_A} 1000 0 Fake H200", f"gpu {GPU_B} 1000 1 Fake H200")
    workload, pids = captured(setup, "--processes", 2, "--gpus", 2)
    setup.machine(f"gpu {GPU_C} 1000 0 Fake H200", f"gpu {GPU_A} 1000 1 Fake H200")
    owner = restore(setup, pids)
    check(owner.ok("wait") != "exit 0", "GPUs are missing")
    owner.error("cuda-gpu-missing", "result")
    owner.ok("free")
    workload.ended()
    owner = setup.owner()
    owner.error("cuda-device-map", "restore-plugin", f"{GPU_A}", *pids)
    owner.ok("free")
    owner = restore(setup, pids, f"{GPU_A}={GPU_C},{GPU_B}={GPU_A}")
    check(owner.ok("wait") == "exit 0", setup.log("restore")[-2000:])
    owner.ok("result")
    check(workload.gpus() == [GPU_C, GPU_A], "moved")
    workload.verify()


def test_restore_needs_the_plugin(setup):
    workload, pids = captured(setup)
    answer = setup.criu("restore", "--restore-detached", "-L", setup.folder)
    check(answer.returncode != 0 and "Missing required plugin" in setup.log("restore"),
          setup.log("restore")[-2000:])
    answer = setup.criu("restore", "--restore-detached", "-L", program("CRIU_PLUGINS"))
    check(answer.returncode != 0 and "processes that use CUDA" in setup.log("restore"),
          setup.log("restore")[-2000:])
    check(not alive(workload.pid), "nothing runs")
    owner = setup.owner()
    owner.ok("restore-plugin", "-", *pids, 99999999)
    owner.criu("restore", "--restore-detached")
    check(owner.ok("wait") == "exit 0", setup.log("restore")[-2000:])
    owner.error("cuda-process-missing", "result")


def pid_outside(launcher, inner):
    """The id that a process of another pid namespace has here. Commands of the launcher may end while
    it is looked for."""
    for pid in tree(launcher):
        with contextlib.suppress(OSError):
            if status_field(pid, pid, "NSpid").split()[-1] == str(inner):
                return pid
    raise Failure(f"expected process {inner} in {launcher}")


def test_restore_inside_a_pid_namespace(setup):
    # CRIU and the restored tree live in another pid namespace than the worker.
    workload, pids = captured(setup, "--processes", 2)
    owner = setup.owner()
    owner.ok("restore-plugin", "-", *pids)
    done = setup.folder / "done"
    script = setup.folder / "inside.sh"
    command = " ".join(setup.criu_command("restore", "-L", program("CRIU_PLUGINS"),
                                          "--restore-detached"))
    script.write_text(f"#!/bin/sh\n{command}\necho $? > {done}.new\nmv {done}.new {done}\n"
                      "exec 7<&-\nexec sleep 1000\n")
    script.chmod(0o755)
    launcher = int(owner.ok("criu", "unshare", "--pid", "--fork", "--kill-child", "--mount-proc",
                            script))
    wait_until(done.exists, "the restore inside")
    check(done.read_text() == "0\n", setup.log("restore")[-2000:])
    owner.ok("result")
    workload.pid = pid_outside(launcher, pids[0])
    workload.verify()
    os.kill(launcher, signal.SIGKILL)


def test_plugin_keeps_out_of_the_way(setup):
    # A tree without CUDA, and a CRIU without a worker.
    sleeper = subprocess.Popen(["sleep", "1000"], stdin=subprocess.DEVNULL,
                               stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
                               start_new_session=True)
    try:
        answer = setup.criu("dump", "-t", sleeper.pid, "-L", program("CRIU_PLUGINS"),
                            "--leave-running")
        check(answer.returncode == 0, setup.log("dump")[-2000:])
        owner = setup.owner()
        check(owner.find(sleeper.pid) == [], "no CUDA")
        owner.ok("capture-plugin")
        owner.criu("dump", "-t", sleeper.pid)
        check(owner.ok("wait") == "exit 0", setup.log("dump")[-2000:])
        owner.ok("result")
        sleeper.wait()
        answer = setup.criu("restore", "--restore-detached", "-L", program("CRIU_PLUGINS"))
        check(answer.returncode == 0, setup.log("restore")[-2000:])
        answer = setup.criu("dump", "-t", sleeper.pid, "-L", program("CRIU_PLUGINS"),
                            environment={"STASIS_PLUGIN_FD": "99"})
        check(answer.returncode != 0 and "STASIS_PLUGIN_FD" in setup.log("dump"),
              setup.log("dump")[-2000:])
        os.kill(sleeper.pid, signal.SIGKILL)
    finally:
        sleeper.kill()
