# SPDX-License-Identifier: Apache-2.0
"""`snapshotctl run --auto` on machines whose GPUs differ, with the stand-in driver."""
import json

import pytest
from auto_start import PORT, Start, expect_restored, expect_saved, expect_unsaved, request, running, vllm
from machine_gpus import DRIVER_FILE, install, uuids

from harness import contains, equal, program, read, tree

pytestmark = pytest.mark.usefixtures("own_network")

ENGINE = vllm("--test-gpu", "--test-loading", "loading")
ANOTHER_PROGRAM = 1  # a process that always exists
SEARCHER = f"""
import os, socket
found, variables = open("found").read(), dict(os.environ)
listener = socket.create_server(("127.0.0.1", {PORT}))
while True:
    with listener.accept()[0] as client:
        client.recv(4096)
        client.sendall(b"HTTP/1.0 200 OK\\r\\nContent-Length: 0\\r\\n\\r\\n")
"""


def engine_pid(machine):
    return tree(running(machine)[0]["pid"])[-1]


def save_with_memory(machine, gpus, used, *options):
    """Saves an engine that has 900 MiB on the GPU `used`. The driver has to learn its pid before it is ready."""
    loading = machine.folder / "loading"
    loading.touch()
    source = Start(machine, ENGINE, *options, **install(machine, gpus))
    source.wait_for(lambda: "serving" in read(source.output) and running(machine), "a running engine")
    install(machine, gpus, f"use {used} {engine_pid(machine)} 900")
    loading.unlink()
    contains(source.line(), ", and saved ")
    equal(source.stop(), 0)


@pytest.mark.long
def test_a_gpu_without_room_for_the_cache_costs_no_restore(machine):
    (gpu,) = uuids("a")
    free_cache = ["sed", "-i", "s/ 900$/ 300/", str(machine.folder / DRIVER_FILE)]
    pause = {"name": "own", "prepare": [{"exec": {"command": free_cache}}], "wake": [{"exec": {"command": ["true"]}}]}
    profile = machine.folder / "profile.json"
    profile.write_text(json.dumps({"extends": "vllm", "pause": [pause]}))
    save_with_memory(machine, [gpu], gpu, "--profile", profile)
    (process,) = machine.must("inspect", machine.must("list")["snapshots"][0]["id"])["cuda"]["processes"]
    equal(process["device_memory"], [{"gpu": gpu, "bytes": 300 << 20}], "the memory of the paused engine")

    line = expect_unsaved(machine, ENGINE, "--profile", profile, why="[cuda-gpu-full]",
                          **install(machine, [gpu], f"use {gpu} {ANOTHER_PROGRAM} 101"))
    contains(line, "900.0 MiB of memory are needed")
    expect_restored(machine, ENGINE, "--profile", profile,
                    **install(machine, [gpu], f"use {gpu} {ANOTHER_PROGRAM} 100"))


def test_each_number_of_gpus_has_its_snapshot(machine):
    expect_saved(machine, ENGINE, **install(machine, uuids("ab")))
    expect_saved(machine, ENGINE, why="differs in the GPU", **install(machine, uuids("a")))
    expect_restored(machine, ENGINE, **install(machine, uuids("ab")))
    expect_restored(machine, ENGINE, **install(machine, uuids("a")))


def test_a_machine_keeps_an_id_of_release_0_5_0_while_it_fits(machine):
    # That id lacks the numbers of GPUs and processors. The history of a machine shows that it has used it.
    expect_saved(machine, ENGINE, **install(machine, uuids("ab")))
    (history,) = machine.folder.glob("store/.auto/*.json")
    stem, _, machine_class = history.stem.rpartition("-")
    processors = json.loads(history.read_text())["processors"]
    former_class = (int(machine_class, 16) - 2 - (processors << 16)) % 2**32
    former = history.rename(history.with_stem(f"{stem}-{former_class:08x}"))
    machine.must("delete", history.stem)
    former.write_text(json.dumps({"version": 1, "restored": True, "processors": processors}))
    save_with_memory(machine, uuids("ab"), uuids("b")[0])
    equal([one["id"] for one in machine.must("list")["snapshots"]], [former.stem])
    expect_restored(machine, ENGINE, **install(machine, uuids("ab")))

    expect_unsaved(machine, ENGINE, why="[cuda-gpu-missing]", **install(machine, uuids("a")))
    expect_saved(machine, ENGINE, **install(machine, uuids("a")))


def test_a_copy_uses_the_gpu_that_its_command_names(machine):
    second = ["--env", "CUDA_VISIBLE_DEVICES=1"]
    save_with_memory(machine, uuids("ab"), uuids("b")[0], *second)
    other, named = gpus = uuids("cd")
    line = expect_unsaved(machine, ENGINE, *second, why="[cuda-gpu-full]",
                          **install(machine, gpus, f"use {named} {ANOTHER_PROGRAM} 500"))
    contains(line, f"needed on {named}")
    expect_restored(machine, ENGINE, *second, **install(machine, gpus, f"use {other} {ANOTHER_PROGRAM} 500"))


@pytest.mark.long(but=["one machine"])
@pytest.mark.parametrize("arguments, is_set", [([], True), (["--distributed-executor-backend", "ray"], False)],
                         ids=["one machine", "several"])
def test_flashinfer_uses_no_multicast_on_one_machine(machine, arguments, is_set):
    source = Start(machine, vllm("-tp", 2, *arguments))
    contains(source.line(), ", and saved ")
    variables = read(f"/proc/{engine_pid(machine)}/environ").split("\0")
    equal("VLLM_FLASHINFER_ALLREDUCE_BACKEND=trtllm" in variables, is_set, "whether the backend is chosen")
    (history,) = machine.folder.glob("store/.auto/*.json")
    parts = [part for part in json.loads(history.read_text())["parts"] if part.startswith("the variable VLLM_")]
    equal(sorted(parts), ["the variable VLLM_ALLREDUCE_USE_SYMM_MEM", "the variable VLLM_NO_USAGE_STATS"],
          "vLLM's variables in the id, as in release 0.5.0")


@pytest.mark.long
def test_the_transports_of_ucx_are_no_part_of_the_id(machine):
    source = Start(machine, [program("tests/engines/trtllm-serve"), "tiny", "--port", PORT])
    contains(source.line(), ", and saved ")
    contains(read(f"/proc/{engine_pid(machine)}/environ"), "UCX_TLS=tcp,")
    (history,) = machine.folder.glob("store/.auto/*.json")
    equal([part for part in json.loads(history.read_text())["parts"] if "UCX" in part], [], "as in release 0.5.0")


def test_a_program_that_searches_once_is_saved_when_it_has_found_a_gpu(machine):
    (gpu,) = uuids("a")
    (machine.folder / "server.py").write_text(SEARCHER)
    (machine.folder / "profile").write_text("{commands: [server.py], findsGpusOnce: {}}")
    for found, outcome in ("", "has not found the GPU"), ("", "has not found"), ("Fake H200", ", and saved "):
        (machine.folder / "found").write_text(found)
        start = Start(machine, ["/usr/bin/python3", "-IS", "server.py"], "--ready", PORT, "--profile",
                      machine.folder / "profile", "--env", f"CUDA_VISIBLE_DEVICES={gpu}", **install(machine, [gpu]))
        line = start.line()
        contains(line, outcome)
        equal(["backoff" in line, request("/")[0]], [False, 200], line)
        start.stop()


@pytest.mark.long
def test_a_program_that_remembers_its_gpus_needs_the_same_ones(machine):
    profile = machine.folder / "profile"
    profile.write_text("remembersGpus: true\n")
    expect_saved(machine, vllm(), "--profile", profile, **install(machine, uuids("a")))
    expect_saved(machine, vllm(), "--profile", profile, why="the ids of the GPUs", **install(machine, uuids("b")))
    expect_restored(machine, vllm(), "--profile", profile, **install(machine, uuids("a")))
