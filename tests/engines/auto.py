# SPDX-License-Identifier: Apache-2.0
"""`snapshotctl run --auto`: when it saves, restores and removes (docs/reference/flag.md)."""
import json
import os
import pathlib
import re
import shlex
import shutil

import pytest
from auto_start import (PORT, Start, expect_restored, expect_saved, expect_unsaved, flip_memory, request, running,
                        serve_once, vllm)
from switcher import SWITCHES, switch_under_load, use_programs_of_build

from harness import SOURCE, check, cloud_servers, contains, equal, program, read, run, safetensors, stores
from harness.memory_limit import MemoryLimit

pytestmark = pytest.mark.usefixtures("own_network")

IN_OWN_NETWORK = ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]


def snapshots(machine, *options):
    return [(one["id"], one["version"]) for one in machine.must(*options, "list")["snapshots"]]


def test_the_first_start_is_saved_and_the_next_one_restored(machine):
    source = Start(machine, vllm("--test-gpu"))
    text = source.text()
    contains(source.line(), "started cold in ", ", and saved auto-vllm-", "Not restored: It had no snapshot yet")
    equal(source.stop(), 0)
    contains(read(source.output), "serving", "POST /checkpoint/prepare")

    shell = {"SHLVL": "7", "OLDPWD": "/srv", "SSH_CONNECTION": "a b", "INVOCATION_ID": "1", "TERM": "other"}
    copy = Start(machine, vllm("--test-gpu"), variables=shell)
    equal(copy.text(), text)
    contains(copy.line(), f"restored {snapshots(machine)[0][0]}@1 in ", " ago. Its cold start took ")
    equal(copy.stop(), 0)
    equal(read(copy.output).splitlines(), ["POST /checkpoint/restore", *["POST /v1/completions"] * 2],
          "the wake, the canary and the client")
    equal(len(read(source.errors).splitlines() + read(copy.errors).splitlines()), 2, "the lines on standard error")
    equal(running(machine), [])


@pytest.mark.long(but=["argument"])
@pytest.mark.parametrize("part, arguments, options", [
    ("the arguments", ["--seed", "1"], []),
    ("the variable MODE", [], ["--env", "MODE=fast"]),
    ("the folder", [], ["--cwd", "/usr"]),
    ("the user", [], ["--user", "nobody"]),
], ids=["argument", "variable", "folder", "user"])
def test_another_start_has_a_snapshot_of_its_own(machine, part, arguments, options):
    first = [shutil.copy(program("tests/engines/vllm"), machine.folder / "vllm"), *vllm()[1:]]
    same = ["--env", "HOME=/", "--env", "USER=a", "--env", "LOGNAME=a", "--env", "SHELL=sh"]
    expect_saved(machine, first, *same)
    expect_saved(machine, first + arguments, *same, *options, why=f"differs in {part} [snapshot-missing]")
    expect_restored(machine, first + arguments, *same, *options)
    expect_restored(machine, first, *same)


SETTINGS = {"umask 077": "umask, nice value or limits", "ulimit -Sn 999": "umask, nice value or limits",
            "chrt -b -p 0 $$": "the scheduling policy"}


@pytest.mark.long(but=["umask 077"])
@pytest.mark.parametrize("setting", SETTINGS)
def test_a_copy_would_lack_a_new_setting(machine, setting):
    expect_saved(machine, vllm())
    expect_saved(machine, vllm(), before=["sh", "-c", f'{setting}; exec "$@"', "sh"], why=SETTINGS[setting])


@pytest.mark.skipif(len(os.sched_getaffinity(0)) < 2, reason="needs two processors")
def test_another_number_of_processors_has_a_snapshot_of_its_own(machine):
    first, second = (["taskset", "-c", number] for number in sorted(os.sched_getaffinity(0))[:2])
    expect_saved(machine, vllm())
    expect_saved(machine, vllm(), before=first, why="differs in the number of processors [")
    expect_restored(machine, vllm(), before=second)
    expect_restored(machine, vllm())


def test_with_too_little_memory_the_program_serves_and_is_not_saved(machine):
    with MemoryLimit(machine.folder) as limit:
        limit.set(24)
        source = Start(machine, vllm(), before=[limit.launcher])
        source.text()
        contains(source.line(), "[host-memory]")
        equal(source.stop(), 0)
        check("/checkpoint/prepare" not in read(source.output), "the engine was put to sleep")
        equal(limit.kills(), 0, "the processes that were killed")

        limit.set(256)
        expect_saved(machine, vllm(), before=[limit.launcher])

        limit.set(24)
        contains(expect_unsaved(machine, vllm(), before=[limit.launcher], why="[host-memory]"), "Restoring needs")
        equal(limit.kills(), 0, "the processes that were killed")
        limit.set(256)
        expect_restored(machine, vllm(), before=[limit.launcher])


@pytest.mark.long
def test_a_link_to_another_release_is_another_program(machine):
    for release in "12":
        (machine.folder / release).mkdir()
        shutil.copy(program("tests/engines/vllm"), machine.folder / release / "vllm")
        (machine.folder / "current").unlink(missing_ok=True)
        (machine.folder / "current").symlink_to(release)
        expect_saved(machine, ["vllm", *vllm()[1:]], "--env", "PATH=/absent:current")


def test_a_changed_model_or_file_and_damage_cost_one_cold_start(machine):
    weights = machine.folder / "model/model.safetensors"
    safetensors.write(weights, [b"a" * 4096])
    (machine.folder / "settings").write_text("first\n")
    command = ["sh", "-c", f"read line <settings; exec {shlex.join(vllm('--test-mapped', weights, model='model'))}"]
    first = expect_saved(machine, command)
    equal(expect_restored(machine, command), first)

    safetensors.flip(weights, weights.stat().st_size - 2)
    second = expect_saved(machine, command, why="model.safetensors")
    check(second != first, "expected the answer of the new weights")
    equal(expect_restored(machine, command), second)

    (machine.folder / "settings").write_text("second\n")
    expect_saved(machine, command, why="settings has changed since the workload read it")
    expect_restored(machine, command)

    flip_memory(machine)
    expect_saved(machine, command, why="[snapshot-damaged]")
    equal(expect_restored(machine, command), second)
    equal([version for _, version in snapshots(machine)], ["4"], "the versions that remain")


@pytest.mark.long
def test_a_variable_that_always_differs_stops_the_saves(machine):
    for number in "123":
        expect_saved(machine, vllm(), variables={"RUN": number})
    contains(expect_unsaved(machine, vllm(), why="[auto-templates-differ]", variables={"RUN": "secret"}),
             "differs in the variable RUN")
    expect_saved(machine, vllm())  # as the line has advised
    expect_restored(machine, vllm())
    expect_saved(machine, vllm(), variables={"RUN": "secret"})
    check(not any("secret" in read(path) for path in machine.folder.glob("store/.auto/*")), "expected only digests")


def test_failed_saves_back_off(machine):
    fault = {"STASIS_FAULT": "capture-frozen"}
    for _ in range(2):
        expect_unsaved(machine, vllm(), why="[injected]", variables=fault)
    contains(expect_unsaved(machine, vllm(), why="[auto-backoff]"), "[injected]. No save until ",
             f"remove {machine.folder}/store/.auto ")
    history, = machine.folder.glob("store/.auto/*.json")
    history.write_text(json.dumps({**json.loads(history.read_text()), "retry": 1}))
    expect_saved(machine, vllm())
    history.write_text("{damaged")
    expect_restored(machine, vllm())


@pytest.mark.long
def test_only_a_refused_warm_up_gets_advice(machine):
    (machine.folder / "faults").write_text("fail /v1/completions\n")
    for arguments, status, has_advice in (["--test-embeds"], 404, True), (["--test-faults", "faults"], 500, False):
        start = Start(machine, vllm(*arguments), "--verbose")
        start.line()
        start.stop()
        note, = re.findall(r"note: POST /v1/completions.*", read(start.errors))
        contains(note, f"status {status}")
        equal("generates no text" in note, has_advice, note)


def test_three_failed_restores_give_a_new_version(machine):
    expect_saved(machine, vllm())
    fault = {"STASIS_FAULT": "restore-restored:kill"}
    for _ in range(2):
        expect_unsaved(machine, vllm(), why="Not restored: ", variables=fault)
    expect_saved(machine, vllm(), why="[operation-lost]", variables=fault)
    contains(serve_once(machine, vllm())[0], "restored auto-", "@2 in ")


@pytest.mark.long(but=["two machines"])
@pytest.mark.parametrize("roots", ["aa", "ab"], ids=["one machine", "two machines"])
def test_two_starts_at_once_save_once(machine, roots):
    loading, shared = machine.folder / "loading", ["--store", machine.folder / "shared"]
    loading.touch()
    starts = [Start(machine, vllm("--test-loading", loading), "--root", machine.folder / root, *shared,
                    before=IN_OWN_NETWORK) for root in roots]
    for start in starts:
        start.wait_for(lambda start=start: "GET /health" in read(start.output), "a request for its health")
    loading.unlink()
    waiting, saved = sorted((start.line() for start in starts), key=lambda line: ", and saved " in line)
    contains(saved, ", and saved auto-")
    contains(waiting, "[auto-other-source]")
    equal([version for _, version in snapshots(machine, *shared)], ["1"])
    equal([start.stop() for start in starts], [0, 0])


@pytest.mark.parametrize("server", [stores.Minio, stores.Registry, cloud_servers.Azurite],
                         ids=["bucket", "registry", "azure"])
@pytest.mark.long(but=["bucket"])
def test_a_new_machine_starts_from_the_store(machine, server):
    with server() as started:
        store = started.store()
        machine.environment |= store.environment

        def on_machine(name):
            return vllm(), "--store", store.url, "--root", machine.folder / name

        text = expect_saved(machine, *on_machine("first"))
        equal(expect_restored(machine, *on_machine("second")), text)
        store.damage(store.largest_object())
        expect_saved(machine, *on_machine("third"), why="[snapshot-damaged]")
        equal(expect_restored(machine, *on_machine("fourth")), text)
        equal([version for _, version in snapshots(machine, "--store", store.url)], ["2"])
    expect_unsaved(machine, *on_machine("first"), why="Not restored: ",
                   variables={"STASIS_STORE_TIMEOUT": "1"})


def test_unused_snapshots_are_removed_within_the_quota(machine):
    def last_used(name, date):
        (machine.folder / "store" / name / "last-used").write_text(date)

    def save(model, **variables):
        before = snapshots(machine)
        line, _ = serve_once(machine, vllm(model=model), variables=variables)
        return next(name for name, version in snapshots(machine) if (name, version) not in before), line

    machine.must("run", "--detach", "--name", "by-hand", "--", "sleep", "600")
    machine.must("checkpoint", "by-hand")
    idle, returned, older = (save(model)[0] for model in ("idle", "returned", "older"))
    last_used(idle, "2020-01-01T00:00:00Z")
    last_used(returned, "2020-01-01T00:00:00Z")
    expect_restored(machine, vllm(model="returned"))
    newer, _ = save("newer")
    equal({name for name, _ in snapshots(machine)}, {"by-hand", returned, older, newer})
    check(not (machine.folder / "store" / idle).exists(), "expected nothing of the idle one")

    for name in (returned, newer):
        last_used(name, "2099-01-01T00:00:00Z")
    size = machine.must("inspect", newer)["bytes"]
    last, line = save("last", STASIS_CACHE_SIZE=str(size * 7 // 2))
    contains(line, "Removed 1 other snapshot to stay within $STASIS_CACHE_SIZE")
    equal({name for name, _ in snapshots(machine)}, {"by-hand", returned, newer, last})
    alone, _ = save("too large", STASIS_CACHE_SIZE="1M")
    equal({name for name, _ in snapshots(machine)}, {"by-hand", alone})


@pytest.mark.long
def test_a_script_starts_the_engine_on_another_port(machine):
    script = machine.folder / "serve"
    script.write_text(f"#!/bin/sh\nwhile [ ! -e go ]; do sleep 0.01; done\nexec {shlex.join(vllm())}\n")
    script.chmod(0o755)
    source = Start(machine, [script], "--engine", "vllm")
    source.wait_for(lambda: running(machine), "the workload")
    (machine.folder / "go").touch()
    contains(source.line(), ", and saved auto-serve-")
    equal(source.stop(), 0)
    expect_restored(machine, [script], "--engine", "vllm")


def test_detach_returns_when_the_program_serves(machine):
    for way in ("started cold in ", "restored "):
        done = machine.call("run", "--auto", "--detach", "--name", "llm", "--", *vllm())
        contains(done.stderr, f"snapshotctl: {way}")
        equal(request("/health")[0], 200)
        contains(pathlib.Path(json.loads(done.stdout)["log"]).read_text(), "GET /health")
        equal("snapshot" in json.loads(done.stdout), way == "restored ", done.stdout)
        contains(machine.call("run", "--auto", "--detach", "--", *vllm()).stdout, "workload-ended")  # its port is taken
        equal(machine.call("stop", "llm").stderr, "")
    machine.environment["STASIS_CRIU"] = "/absent"
    machine.must("run", "--auto", "--detach", "--", "sh", "-c", f"sleep 1; exec {shlex.join(vllm())}")
    equal(request("/health")[0], 200)
    contains(machine.call("run", "--auto", "--detach", "--engine", "vllm", "--", "false").stdout, "workload-ended")


def test_a_switcher_loses_no_request(machine):
    use_programs_of_build(machine, "src/programs/snapshotctl/snapshotctl", "tests/engines/vllm")
    texts, lines = switch_under_load(machine, {})
    equal([len(one) for one in texts.values()], [1, 1], "the different texts of each model")
    check(texts["small"] != texts["large"], f"expected two models, seen {texts}")
    equal([", and saved " in line for line in lines[:2]], [True, True], str(lines))
    check(len(lines) > SWITCHES and all(": restored " in line for line in lines[2:]), f"expected restores: {lines}")


def test_the_command_of_the_unit(machine):
    unit = (SOURCE / "examples/systemd/vllm.service").read_text()
    words = shlex.split(next(line for line in unit.splitlines() if line.startswith("ExecStart=")))
    equal(words[:4], ["ExecStart=snapshotctl", "run", "--auto", "--user"])
    shutil.copy(program("tests/engines/vllm"), machine.folder / "vllm")
    command, user = [*words[6:], "--port", PORT], ["--user", "nobody", "--env", f"PATH={machine.folder}"]
    for number, expect in enumerate((expect_saved, expect_restored)):
        expect(machine, command, *user, cwd="/", variables={name: str(number) for name in (
            "INVOCATION_ID", "JOURNAL_STREAM", "SYSTEMD_EXEC_PID", "MEMORY_PRESSURE_WATCH")})
    equal(run("nft", "list", "tables").stdout, "", "what the gate has left")
