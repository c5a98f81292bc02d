# SPDX-License-Identifier: Apache-2.0
"""What users run: cuda-checkpoint, and snapshotctl with a program that has device memory."""
import os
import pathlib
import re
import signal
import subprocess
import threading

import pytest
from support import GPU_A, GPU_B, GPU_C, Snapshotctl, program

from harness import check, tree, wait_until
from harness.processes import arguments_of


# cuda-checkpoint


def test_cli_states_and_actions(setup):
    workload = setup.workload()
    pid = workload.pid

    def act(*arguments):
        answer = setup.cuda_checkpoint(*arguments, "--pid", pid)
        check(answer.returncode == 0 and answer.stderr == "", f"{arguments}: {answer}")
        return answer.stdout

    check(act("--get-state") == "running\n", "running")
    tid = int(act("--get-restore-tid"))
    check(str(tid) in os.listdir(f"/proc/{pid}/task"), "the restore thread is one of its threads")
    for action, state in (("lock", "locked"), ("checkpoint", "checkpointed"),
                          ("restore", "locked"), ("unlock", "running")):
        check(act("--action", action) == "", f"{action} prints nothing")
        check(act("--get-state") == state + "\n", f"{state} after {action}")
    workload.verify()
    act("--toggle")
    check(act("--get-state") == "checkpointed\n", "toggled")
    act("--toggle")
    check(act("--get-state") == "running\n", "toggled back")
    workload.verify()
    answer = setup.cuda_checkpoint("--get-state", "-p", tid)
    check(answer.stdout == "running\n", "a thread's id does for its process")


def test_cli_calls_wait_while_suspended(setup):
    workload = setup.workload()
    setup.cuda_checkpoint("--toggle", "-p", workload.pid)
    os.kill(workload.pid, signal.SIGUSR1)
    setup.cuda_checkpoint("--toggle", "-p", workload.pid)
    workload.count += 1
    workload.wait_line("ok 1")


def test_cli_program_that_never_pauses(setup):
    workload = setup.direct_workload("--memory", "100,5M,30M", "--segments", 2, "--threads", 4,
                                     "--churn")
    launches, sums = workload.sums()
    for _ in range(5):
        answer = setup.cuda_checkpoint("--toggle", "-p", workload.pid)
        check(answer.returncode == 0, str(answer))
        check(setup.state(workload.pid) == "checkpointed", "checkpointed")
        answer = setup.cuda_checkpoint("--toggle", "-p", workload.pid)
        check(answer.returncode == 0, str(answer))
        workload.verify()
    more, after = workload.sums()
    check(after == sums, f"{after} instead of {sums}")
    check(more > launches, "it goes on")


def test_cli_several_processes(setup):
    first, second = setup.workload(), setup.workload()
    both = f"{first.pid},{second.pid}"
    answer = setup.cuda_checkpoint("--get-state", "--pid", both)
    check(answer.stdout == f"{first.pid}: running\n{second.pid}: running\n", str(answer))
    answer = setup.cuda_checkpoint("--toggle", "-p", first.pid, "-p", second.pid)
    check(answer.returncode == 0, str(answer))
    answer = setup.cuda_checkpoint("--get-state", first.pid, second.pid)
    check(answer.stdout == f"{first.pid}: checkpointed\n{second.pid}: checkpointed\n", str(answer))
    answer = setup.cuda_checkpoint("--get-state", "--pid", f"{both},{os.getpid()}")
    check(answer.returncode == 1 and answer.stdout.count("checkpointed") == 2 and
          f"process ID {os.getpid()}" in answer.stderr, str(answer))
    setup.cuda_checkpoint("--toggle", "-p", second.pid)
    answer = setup.cuda_checkpoint("--toggle", "--pid", both)
    check(answer.returncode == 1 and "Could not toggle" in answer.stderr, str(answer))
    setup.cuda_checkpoint("--toggle", "-p", first.pid)
    first.verify()
    second.verify()


def test_cli_errors(setup):
    workload = setup.workload()
    for arguments, begin in (
            (("--get-state", "--pid", os.getpid()),
             f"Error getting process state for process ID {os.getpid()}: \""),
            (("--get-restore-tid", "--pid", os.getpid()),
             f"Could not find restore thread for process ID {os.getpid()}"),
            (("--action", "checkpoint", "--pid", workload.pid),
             f"Could not checkpoint on process ID {workload.pid}: \""),
            (("--action", "restore", "--pid", workload.pid),
             f"Could not restore on process ID {workload.pid}: \""),
            (("--action", "unlock", "--pid", workload.pid),
             f"Could not unlock on process ID {workload.pid}: \""),
            (("--action", "fly", "--pid", workload.pid), "cuda-checkpoint: "),
            (("--toggle",), "cuda-checkpoint: "),
            (("--pid", workload.pid), "cuda-checkpoint: "),
            (("--toggle", "--get-state", "--pid", workload.pid), "cuda-checkpoint: "),
            (("--toggle", "--pid", "x"), "cuda-checkpoint: "),
            (("--toggle", "--pid", workload.pid, "--timeout", "soon"), "cuda-checkpoint: "),
            (("--toggle", "--pid", workload.pid, "--device-map", "GPU-1"), "Device map: ")):
        answer = setup.cuda_checkpoint(*arguments)
        check(answer.returncode == 1 and answer.stdout == "", f"{arguments}: {answer}")
        check(answer.stderr.startswith(begin), f"{arguments}: {answer.stderr}")
    check(setup.state(workload.pid) == "running", "nothing was touched")
    workload.verify()


def test_cli_help(setup):
    for option in ("--help", "-h"):
        answer = setup.cuda_checkpoint(option)
        check(answer.returncode == 0 and answer.stderr == "", str(answer))
        for word in ("--get-state", "--action", "--toggle", "--get-restore-tid", "--pid|-p",
                     "--timeout|-t", "--help|-h", "--device-map", "--launch-job"):
            check(word in answer.stdout, word)


def test_cli_launch_job(setup):
    answer = setup.cuda_checkpoint("--launch-job", "true", "--toggle")
    check(answer.returncode == 1 and len(answer.stderr.splitlines()) == 1 and
          "610" in answer.stderr, str(answer))


@pytest.mark.fake_only
def test_cli_lock_timeout(setup):
    workload = setup.workload()
    setup.machine("busy")
    answer = setup.cuda_checkpoint("--action", "lock", "--timeout", 50, "--pid", workload.pid)
    check(answer.returncode == 1 and
          answer.stderr.startswith(f"Could not lock on process ID {workload.pid}: \""), str(answer))
    check(setup.state(workload.pid) == "running", "runs on")
    answer = setup.cuda_checkpoint("--toggle", "-t", 50, "--pid", workload.pid)
    check(answer.returncode == 1 and setup.state(workload.pid) == "running", str(answer))
    setup.machine()
    workload.verify()


@pytest.mark.fake_only
def test_cli_toggle_is_all_or_nothing(setup):
    first, second, third = setup.workload(), setup.workload(), setup.workload()
    pids = f"{first.pid},{second.pid},{third.pid}"
    for call in ("lock", "checkpoint"):
        setup.machine(f"fail-pid {second.pid} {call} 2")
        answer = setup.cuda_checkpoint("--toggle", "--pid", pids)
        check(answer.returncode == 1 and "out of memory" in answer.stderr, str(answer))
        for workload in (first, second, third):
            check(setup.state(workload.pid) == "running", f"all run after a failed {call}")
    setup.machine(f"fail-pid {second.pid} checkpoint 2 failed")
    setup.cuda_checkpoint("--toggle", "--pid", pids)
    check(setup.state(second.pid) == "failed", "lost")
    check(setup.state(first.pid) == setup.state(third.pid) == "running", "the others run")
    setup.machine()
    check(setup.cuda_checkpoint("--toggle", first.pid, third.pid).returncode == 0, "toggle")
    setup.machine(f"fail-pid {third.pid} restore 2")
    check(setup.cuda_checkpoint("--toggle", first.pid, third.pid).returncode == 1, "toggle back")
    check(setup.state(first.pid) == setup.state(third.pid) == "checkpointed", "still saved")
    setup.machine()
    check(setup.cuda_checkpoint("--toggle", first.pid, third.pid).returncode == 0, "toggle back")
    first.verify()
    third.verify()


@pytest.mark.fake_only
def test_cli_failed_state(setup):
    workload = setup.workload()
    setup.cuda_checkpoint("--toggle", "--pid", workload.pid)
    setup.machine("fail restore 2 failed")
    answer = setup.cuda_checkpoint("--toggle", "--pid", workload.pid)
    check(answer.returncode == 1 and "state failed" in answer.stderr, str(answer))
    setup.machine()
    check(setup.state(workload.pid) == "failed", "terminal")
    answer = setup.cuda_checkpoint("--toggle", "--pid", workload.pid)
    check(answer.returncode == 1, str(answer))


@pytest.mark.fake_only
def test_cli_old_drivers(setup):
    old = str(pathlib.Path(program("FAKE_CUDA")) / "libcuda-550.so")
    answer = setup.cuda_checkpoint("--get-state", "--pid", 1, environment={"STASIS_LIBCUDA": old})
    check(answer.returncode == 1 and answer.stderr.startswith("Insufficient driver") and
          "570" in answer.stderr, str(answer))
    workload = setup.workload()
    setup.machine("driver 12080")
    answer = setup.cuda_checkpoint("--action", "restore", "--pid", workload.pid,
                                   "--device-map", f"{GPU_A}={GPU_B}")
    check(answer.returncode == 1 and "580" in answer.stderr, str(answer))
    check(setup.cuda_checkpoint("--toggle", "--pid", workload.pid).returncode == 0, "570 toggles")
    check(setup.cuda_checkpoint("--toggle", "--pid", workload.pid).returncode == 0, "and back")
    workload.verify()


@pytest.mark.fake_only
def test_cli_no_driver(setup):
    answer = setup.cuda_checkpoint("--get-state", "--pid", 1,
                                   environment={"STASIS_LIBCUDA": "/nonexistent/libcuda.so.1"})
    check(answer.returncode == 1 and "Can't load the CUDA driver" in answer.stderr, str(answer))


@pytest.mark.fake_only
def test_cli_device_map(setup):
    setup.machine(f"gpu {GPU_A} 1000 0 Fake H200", f"gpu {GPU_B} 1000 1 Fake H200")
    workload = setup.workload("--gpus", 2)
    check(workload.gpus() == [GPU_A, GPU_B], "as on the machine")
    setup.cuda_checkpoint("--toggle", "--pid", workload.pid)

    def restore(device_map):
        return setup.cuda_checkpoint("--action", "restore", "--pid", workload.pid,
                                     "--device-map", device_map)

    setup.machine(f"gpu {GPU_B} 1000 0 Fake H200", f"gpu {GPU_C} 1000 1 Fake H200",
                  f"gpu {GPU_A} 1000 2 Other")
    for device_map, text in ((f"{GPU_A}={GPU_C}", "every GPU that"),
                             (f"{GPU_A}={GPU_A},{GPU_B}={GPU_B}", "not supported"),
                             (f"{GPU_A}={GPU_C},{GPU_B}={GPU_C}", "named twice")):
        answer = restore(device_map)
        check(answer.returncode == 1 and text in answer.stderr, f"{device_map}: {answer}")
        check(setup.state(workload.pid) == "checkpointed", "still saved")
    answer = restore(f"{GPU_A}={GPU_C},{GPU_B}={GPU_B}")
    check(answer.returncode == 0, str(answer))
    check(setup.state(workload.pid) == "locked", "a restore with a map ends locked, too")
    setup.cuda_checkpoint("--action", "unlock", "--pid", workload.pid)
    check(workload.gpus() == [GPU_C, GPU_B], "moved")
    workload.verify()


def test_document_example(setup):
    # toggle, criu dump, criu restore, toggle: as NVIDIA's document does it.
    workload = setup.workload()
    workload.verify()
    answer = setup.criu("dump", "-t", workload.pid)
    check(answer.returncode != 0, "a process with GPU state can't be dumped as it is")
    workload.verify()
    for _ in range(2):
        answer = setup.cuda_checkpoint("--toggle", "--pid", workload.pid)
        check(answer.returncode == 0, str(answer))
        answer = setup.criu("dump", "-t", workload.pid)
        check(answer.returncode == 0, setup.log("dump")[-2000:])
        workload.ended()
        answer = setup.criu("restore", "--restore-detached")
        check(answer.returncode == 0, setup.log("restore")[-2000:])
        check(setup.state(workload.pid) == "checkpointed", "restored without CUDA")
        answer = setup.cuda_checkpoint("--toggle", "--pid", workload.pid)
        check(answer.returncode == 0, str(answer))
        workload.verify()


# snapshotctl: what a checkpoint records of device memory, and what a restore checks


@pytest.mark.fake_only
def test_snapshotctl_gpu_memory(setup):
    tool = Snapshotctl(setup)
    gpus = (f"gpu {GPU_A} 1000 0 Fake H200", f"gpu {GPU_B} 1000 1 Fake H200")
    setup.machine(*gpus)
    try:
        pid = tool.start()
        tool.wait_ready()
        setup.machine(*gpus, f"use {GPU_A} {pid} 600")
        tool.must("checkpoint", "one")
        (process,) = tool.must("inspect", "one")["cuda"]["processes"]
        check(process["memory_path"] == "staged" and
              process["device_memory"] == [{"gpu": GPU_A, "bytes": 600 << 20}], str(process))
        setup.machine(*gpus, f"use {GPU_A} {os.getpid()} 401")
        done = tool.run("restore", "one", "--detach")
        check(done.returncode == 3 and "cuda-gpu-full" in done.stderr + done.stdout and
              f"process {os.getpid()} (python3" in done.stderr + done.stdout, str(done))
        done = tool.run("restore", "one", "--detach", "--device-map",
                        f"{GPU_A}={GPU_B},{GPU_B}={GPU_A}")
        check(done.returncode == 0, f"the other GPU has room: {done}")
        tool.must("stop", "one")
        # Of a process that has just ended: the driver frees its memory a little later.
        later = threading.Timer(1, setup.machine, [*gpus, f"use {GPU_A} {os.getpid()} 400"])
        later.start()
        tool.must("restore", "one", "--detach")
        later.join()
    finally:
        tool.run("stop", "one")


@pytest.mark.fake_only
def test_snapshotctl_rehearses_without_the_gpus(setup):
    # There is no room on the GPU for a second copy, and none is needed.
    tool = Snapshotctl(setup)
    gpu = f"gpu {GPU_A} 1000 0 Fake H200"
    setup.machine(gpu)
    try:
        pid = tool.start()
        tool.wait_ready()
        setup.machine(gpu, f"use {GPU_A} {pid} 900")
        done = tool.run("checkpoint", "one", "--leave-running", "--rehearse", progress="plain")
        check(done.returncode == 0 and "does not cover the GPUs" in done.stderr, str(done))
        tool.must("checkpoint", "one", "--rehearse")
        setup.machine(gpu)
        tool.must("restore", "one", "--detach")
    finally:
        tool.run("stop", "one")


@pytest.mark.fake_only
def test_snapshotctl_preflight_knows_the_gpus(setup):
    tool = Snapshotctl(setup)
    gpu = f"gpu {GPU_A} 1000 0 Fake H200"
    setup.machine(gpu)
    try:
        pid = tool.start()
        tool.wait_ready()
        for lines, code in (((gpu, f"use {GPU_A} {pid} 900000000"), "host-memory"),
                            ((gpu, f"use {GPU_A} {pid} 900000000"), "store-space"),
                            ((gpu, f"mps-use {GPU_A} {pid} 1"), "gpu-mps-in-use"),
                            ((gpu, f"use {GPU_A} {pid} 1", "mig"), "gpu-mig-in-use")):
            setup.machine(*lines)
            done = tool.run("preflight", "one")
            check(code in done.stdout, f"{code}: {done}")
        setup.machine(gpu, f"use {GPU_A} {pid} 1")
        done = tool.run("preflight", "one")
        check("host-memory" not in done.stdout and "gpu-m" not in done.stdout, str(done))
    finally:
        tool.run("stop", "one")


@pytest.mark.fake_only
@pytest.mark.long
def test_snapshotctl_gives_up_in_the_driver(setup):
    # CRIU is killed then. That is not what users have to know.
    tool = Snapshotctl(setup)
    try:
        tool.start()
        tool.wait_ready()
        setup.machine("hang checkpoint")
        # Long enough for CRIU to start on a busy machine.
        command = tool.command("checkpoint", "one", "--leave-running", "--timeout", 10)
        with subprocess.Popen(command, env=setup.environment, stdin=subprocess.DEVNULL,
                              stdout=subprocess.PIPE, text=True) as running:
            def works():
                return any(re.search("criu.*dump", arguments_of(pid)) for pid in tree(running.pid))

            wait_until(works, "CRIU")
            wait_until(lambda: not works(), "the end of CRIU")
            setup.machine()
            answer = running.communicate()[0]
        check('"frozen-too-long"' in answer, answer)
        tool.must("checkpoint", "one")
    finally:
        tool.run("stop", "one")
