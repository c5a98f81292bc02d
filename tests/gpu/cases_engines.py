# SPDX-License-Identifier: Apache-2.0
"""Inference engines: without a profile and by hand, as people run them, and in a pod with the label."""

import json
import shutil
import sys
import time

from case import Snapshotctl, gpu_pids, gpu_uuids, phases_text, process_tree
from cases_models import compare, gone, pause
from classic import Classic
from harness import Skip
from llm_servers import Sglang, Vllm

CLUSTER_END_SECONDS = 50  # cluster.py removes its cluster after its own limit

# --- without a profile ---------------------------------------------------------


def case_vllm(case, env):
    vllm = Vllm(case, env)
    env.results["vllm"] = save_and_restore(case, env, vllm)
    case.goal("restore to the answer, seconds", env.results["vllm"]["restore"], at_most=1.0)
    if env.options.with_classic:
        classic, before, checkpoint = save_by_hand(case, env, vllm)
        compare(case, env, "vllm", checkpoint, restore_by_hand(case, vllm, classic, before))


def case_vllm_parallel(case, env):
    """Tensor parallelism. For the second restore, each rank moves to the next GPU."""
    gpus = gpu_uuids()
    moved = ",".join(f"{old}={new}" for old, new in zip(gpus, gpus[1:] + gpus[:1]))
    # Dynamo sets NCCL_CUMEM_ENABLE=0, with which NCCL shares memory by CUDA IPC.
    for count, variables in ((2, {}), (2, {"NCCL_CUMEM_ENABLE": "0"}), (4, {})):
        label = " ".join([f"{count} GPUs", *map("=".join, variables.items())])
        if count > len(gpus):
            case.blocked(label, f"this machine has {len(gpus)}")
            continue
        case.note("ranks", label)
        vllm = Vllm(case, env)
        # Turns off what may create multicast objects, which can't be saved (docs/reference/gpus.md).
        vllm.options += ["--tensor-parallel-size", count, "--compilation-config",
                         json.dumps({"pass_config": {"fuse_allreduce_rms": False}})]
        vllm.environment.update(variables, NCCL_NVLS_ENABLE="0")
        with case.part(label):
            save_and_restore(case, env, vllm, ["--device-map", moved])


def save_and_restore(case, env, vllm, second_options=()):
    tool = Snapshotctl(case, env.snapshotctl, env.work / "vllm")
    workload, before = vllm.start(tool)
    tree = process_tree(workload.pid)
    case.note("processes", f"{len(tree)}, {len(gpu_pids() & set(tree))} on the GPU")
    pause(case, tool, vllm.name)
    vllm.same("the source", vllm.answer(), before)
    taken = checkpoint(case, tool, "checkpoint", vllm.name)
    gone(case, tree)
    _, seconds = vllm.restore(tool, "restore", before, taken["id"])
    vllm.restore(tool, "restore again", before, taken["id"], *second_options)
    # The way by hand needs the room twice: in the processes and in the images.
    shutil.rmtree(tool.root, ignore_errors=True)
    return {"checkpoint": taken["wall"], "restore": seconds}


def checkpoint(case, tool, label, *arguments):
    taken = tool.call("checkpoint", *arguments, seconds=180)
    case.time(label, taken["wall"])
    case.note(f"{label}: phases", phases_text(taken))
    case.note(f"{label}: snapshot", f"{taken['bytes'] / 1e9:.3f} GB")
    return taken


# --- by hand -------------------------------------------------------------------


def save_by_hand(case, env, vllm):
    """Starts another server, without the product. Returns its images, its answer and the seconds of saving."""
    server, before, _ = vllm.start_plain(env.program("without-io-uring"), start_new_session=True)
    classic = Classic(case, env.cuda_checkpoint, env.criu, server.pid, env.work / "classic")
    case.processes.disown(server.child)
    seconds = classic.checkpoint(200)
    case.time("checkpoint by hand", seconds)
    case.note("checkpoint steps", classic.checkpoint_text())
    return classic, before, seconds


def restore_by_hand(case, vllm, classic, before):
    """Returns the seconds to the answer."""
    start = time.monotonic()
    classic.restore(200)
    answer = vllm.answer()
    seconds = time.monotonic() - start
    case.time("restore by hand to first answer", seconds)
    case.note("restore steps", classic.restore_text())
    vllm.same("by hand", answer, before)
    case.processes.end(classic.pid)
    shutil.rmtree(classic.folder, ignore_errors=True)
    return seconds


# --- as people run them --------------------------------------------------------


def case_vllm_default(case, env):
    save_after_traffic(case, env, Vllm(case, env, weights=True, stock=True), frees_cache=False)


def case_vllm_engine(case, env):
    vllm = Vllm(case, env, weights=True, stock=True)
    vllm.options.append("--enable-sleep-mode")
    vllm.environment["VLLM_SERVER_DEV_MODE"] = "1"  # for versions before 0.34
    save_after_traffic(case, env, vllm, frees_cache=True)


def case_sglang_default(case, env):
    save_after_traffic(case, env, Sglang(case, env), frees_cache=False)


def case_sglang_engine(case, env):
    sglang = Sglang(case, env)
    sglang.options.append("--enable-memory-saver")
    sglang.environment["SGLANG_ADMIN_API_KEY"] = "key-of-the-cases"
    save_after_traffic(case, env, sglang, frees_cache=True)


def phase_names(answer):
    return {phase["name"] for phase in answer["phases"]}


def save_after_traffic(case, env, server, frees_cache):
    """With its profile. The first checkpoint only shows how large a snapshot of the fresh engine is."""
    tool = Snapshotctl(case, env.snapshotctl, env.work / server.name)
    workload, before = server.start(tool)
    fresh = checkpoint(case, tool, "fresh", server.name, "--engine", "auto", "--leave-running")
    tool.status("delete", fresh["id"], "--all-versions")
    server.serve_traffic()
    server.same("the source", server.answer(), before)
    tree = process_tree(workload.pid)
    taken = checkpoint(case, tool, "after traffic", server.name, "--engine", "auto")
    gone(case, tree)
    for note in taken.get("notes", []):
        case.note("it notes", note)
    if frees_cache:
        case.goal("size, times that of a fresh one", taken["bytes"] / fresh["bytes"], at_most=1.05)
    for label in ("restore", "restore again"):
        back, _ = server.restore(tool, label, before, taken["id"])
        case.equal(f"{label}: hooks", phase_names(back) & {"wake", "canary"},
                   {"wake", "canary"} if frees_cache else {"canary"})


def case_label(case, env):
    """cluster.py tells the story, and its results become rows."""
    if not env.options.cluster_kit:
        raise Skip("no cluster: --cluster-kit is not given")
    engine = ["--stand-in", env.stand_in] if env.stand_in else ["--vllm-site", env.vllm_site(case)]
    programs = [word for name in ("minio", "tc") if env.tool(name).is_file() for word in (f"--{name}", env.tool(name))]
    seconds = case.left(560)
    done = case.run([sys.executable, env.here / "cluster.py", "--label", "--kit", env.options.cluster_kit, *engine,
                     *programs, "--out", case.logs, "--seconds", int(seconds) - CLUSTER_END_SECONDS], seconds)
    if (case.logs / "cluster.json").exists():
        record = json.loads((case.logs / "cluster.json").read_text())
        for check in record["checks"]:
            case.check(check["label"], check["ok"], check["detail"])
        for label, time_taken in record["times"].items():
            case.time(label, time_taken)
        for label, value in record["notes"].items():
            case.note(label, value)
    case.check("cluster.py has ended well", done.status == 0, done.why if done.status else "")
