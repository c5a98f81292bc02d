# SPDX-License-Identifier: Apache-2.0
"""Hooks around the checkpoint and the restore of a process tree: the source serves after every failure,
and no copy stays that has not answered like its source."""
import json
import os
import pathlib
import re
import signal
import socket
import subprocess

import pytest
from engine_server import Server, engine

from harness import alive, check, children, contains, equal, read, wait_until
from harness.fault_points import await_stop, is_stopped

pytestmark = pytest.mark.usefixtures("own_network")

KEY = "sk-not-for-the-manifest"
SLEEP, WAKE, CANARY = "/sleep", "/wake_up", "/v1/completions"
FAILED, USAGE, REFUSED, UNABLE = 1, 2, 3, 5


def post(path, **more):
    return {"http": {"method": "POST", "path": path}, **more}


def shell(script, **more):
    return {"exec": {"command": ["sh", "-c", script]}, **more}


def completion(**more):
    return {"http": {"method": "POST", "path": CANARY, "body": {"prompt": "a", "max_tokens": 4, "logprobs": 1}},
            **more}


class Engine(Server):
    """vLLM with the routes of its sleep mode, and a file for faults."""

    def __init__(self, machine, *arguments, options=()):
        self.machine, self.faults = machine, machine.folder / "faults"
        super().__init__(machine, "llm", engine("vllm", "--enable-sleep-mode", "--test-routes", "old",
                                                "--test-faults", str(self.faults), *arguments),
                         ["--env", "VLLM_SERVER_DEV_MODE=1", *options])

    def profile(self, **members):
        path = self.machine.folder / "profile.json"
        path.write_text(json.dumps({"extends": "vllm", **members}))
        return ["--profile", path]

    def requests(self, path):
        return len(re.findall(f"^POST {path}", self.log.read_text(), re.MULTILINE))

    def expect_serving(self):
        self.faults.unlink(missing_ok=True)
        equal(self.state()["asleep"], False, "whether it sleeps")
        return self.text()


def fails(machine, *arguments, status=FAILED, fault=None):
    """The code and the output of a command that has to fail."""
    machine.environment["STASIS_FAULT"] = fault or ""
    done = machine.call(*arguments)
    del machine.environment["STASIS_FAULT"]
    equal(done.returncode, status, f"status of {arguments}: {done.stdout} {done.stderr}")
    return re.search(r"^\s*code: (\S+)$", done.stderr, re.MULTILINE)[1], done.stdout + done.stderr


def run_until(machine, point, *arguments):
    """The command, in a process group of its own and stopped at a fault point."""
    process = subprocess.Popen(machine.command(*arguments), start_new_session=True, stdin=subprocess.DEVNULL,
                               stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
                               env={**machine.environment, "STASIS_FAULT": f"{point}:stop"})
    await_stop(process, point)
    return process


def waker_of(process):
    return next(pid for pid in children(process.pid) if read(f"/proc/{pid}/comm") == "stasis-waker\n")


def running(machine):
    return [one["name"] for one in machine.must("ps")["workloads"] if one["state"] == "running"]


def manifest_of(snapshot):
    return json.loads(pathlib.Path(snapshot["path"], "manifest.json").read_text())


def phases_of(result):
    return [phase["name"] for phase in result["phases"]]


def notes_of(result):
    return re.findall(r"\[([a-z-]+)\]", json.dumps(result["notes"]))


def test_hooks_follow_a_copy_to_its_new_port(machine):
    server = Engine(machine)
    text = server.text()
    wake = {"http": {"method": "POST", "path": WAKE, "port": server.port}}
    machine.must("checkpoint", "llm", "--leave-running",
                 *server.profile(port=server.port, pause=[{"name": "own", "prepare": [post(SLEEP)], "wake": [wake]}]))
    copy = machine.must("restore", "llm", "--detach", "--name", "copy", "--port", f"{server.port}=any")
    equal((phases_of(copy)[-2:], server.requests(WAKE)), (["wake", "canary"], 1))
    server.port = int(re.search(r" -> (\d+)", json.dumps(copy["notes"]))[1])
    equal(server.expect_serving(), text)


def test_whole_story_without_the_key(machine):
    server = Engine(machine, "--test-gpu", "--api-key", KEY, options=["--gpu-memory", "direct"])
    server.key = KEY
    text = server.text()
    snapshot = machine.must("checkpoint", "llm", "--engine", "auto", "--leave-running", "--rehearse")
    equal(phases_of(snapshot)[:4] + phases_of(snapshot)[-1:],
          ["ready", "warm up", "canary", "prepare", "wake source"])
    equal((server.expect_serving(), server.requests(SLEEP), server.requests(WAKE)), (text, 1, 1))
    manifest = manifest_of(snapshot)
    equal((manifest["format"], manifest["hooks"]["answer"]["exact"]), (4, True))
    shown = subprocess.run([word for word in machine.command("inspect", "llm") if word != "--json"],
                           capture_output=True, text=True, check=True).stdout
    contains(shown, "vllm with tiny; prepared by sleep; the canary compares answers")
    machine.must("stop", "llm")
    copy = machine.must("restore", "llm", "--detach")
    equal(phases_of(copy)[-2:], ["wake", "canary"])
    equal(server.expect_serving(), text)
    check(KEY not in json.dumps([manifest, snapshot, copy, shown]), "expected the key nowhere")
    # The record of a copy has no key, but its processes have.
    machine.must("checkpoint", "llm", "--engine", "auto")
    equal(server.requests(WAKE), 2, "wakes, of which a source that ends needs none")


def test_each_hook_fails_and_hangs(machine):
    server = Engine(machine)
    text = server.text()
    for kind in ("fail", "hang"):
        limit = {"timeoutSeconds": 0.2} if kind == "hang" else {}
        usual = "hook-timeout" if kind == "hang" else "hook-failed"
        for fault, members, code, wakes in (
                (f"{kind} /health", {"ready": [{"http": {"path": "/health"}, **limit}]}, usual, 0),
                (f"{kind} {CANARY}", {"warmUp": [completion(**limit)]}, usual, 0),
                (f"{kind} {CANARY}", {"warmUp": [], "canary": {"request": completion(**limit)}},
                 "canary-failed", 0),
                (f"{kind} {SLEEP}", {"pause": [{"name": "own", "prepare": [post(SLEEP, **limit)],
                                                "wake": [post(WAKE)]}]}, usual, 1),
                (f"{kind} /health", {"ready": [], "pause": [{
                    "name": "own", "prepare": [post(SLEEP), {"http": {"path": "/health"}, **limit}],
                    "wake": [post(WAKE)]}]}, usual, 1)):
            before = server.requests(WAKE)
            server.faults.write_text(fault)
            equal(fails(machine, "checkpoint", "llm", *server.profile(**members))[0], code, fault)
            equal((server.expect_serving(), server.requests(WAKE) - before), (text, wakes), f"after {members}")
    equal(machine.must("list")["snapshots"], [])


@pytest.mark.long(but=["exit 1"])
@pytest.mark.parametrize("first_try", ["exit 1", "sleep 1000"])
def test_wake_is_repeated(machine, first_try):
    server = Engine(machine)
    mark = machine.folder / "tried"
    wake = [shell(f"[ -e {mark} ] || {{ : > {mark}; {first_try}; }}", timeoutSeconds=1), post(WAKE)]
    machine.must("checkpoint", "llm", "--leave-running",
                 *server.profile(pause=[{"name": "own", "prepare": [post(SLEEP)], "wake": wake}]))
    server.expect_serving()


def test_source_that_stays_asleep(machine):
    server = Engine(machine)
    server.faults.write_text(f"fail {WAKE}")
    code, output = fails(machine, "checkpoint", "llm", "--engine", "vllm", "--leave-running")
    equal((code, server.requests(WAKE)), ("source-asleep", 3))
    contains(output, "The snapshot llm@1 is complete: The source could not be woken")
    server.faults.unlink()
    server.request(WAKE, {})
    server.faults.write_text(f"fail {WAKE}")
    code, output = fails(machine, "checkpoint", "llm", "--engine", "vllm", fault="capture-check")
    equal(code, "source-asleep")
    contains(output, "[injected]")


def test_mirrored_method_undoes_only_what_began(machine):
    server = Engine(machine)
    done = machine.folder / "done"
    method = {"name": "own", "mirrored": True, "prepare": [shell("false"), shell(f"echo second >> {done}")],
              "wake": [shell(f"echo undo second >> {done}"), shell(f"echo undo first >> {done}")]}
    equal(fails(machine, "checkpoint", "llm", *server.profile(pause=[method]))[0], "hook-failed")
    equal(done.read_text(), "undo first\n")


def test_failed_checkpoints_wake_the_source(machine):
    server = Engine(machine, "--test-gpu")
    text = server.text()
    for point, options, wakes in (("hooks-warm", [], 0), ("hooks-prepared", [], 1), ("capture-frozen", [], 1),
                                  ("capture-publish", [], 1), ("capture-publish", ["--leave-running"], 1)):
        before = server.requests(WAKE)
        equal(fails(machine, "checkpoint", "llm", "--engine", "auto", *options, fault=point)[0], "injected")
        equal((server.expect_serving(), server.requests(WAKE) - before), (text, wakes), point)


@pytest.mark.long(but=["hooks-prepared"])
@pytest.mark.parametrize("point", ["hooks-prepared", "capture-frozen"])
def test_killed_between_prepare_and_wake(machine, point):
    server = Engine(machine, "--test-gpu")
    text = server.text()
    process = run_until(machine, point, "checkpoint", "llm", "--engine", "auto")
    waker = waker_of(process)
    equal((server.requests(SLEEP), server.requests(WAKE)), (1, 0))
    os.killpg(process.pid, signal.SIGKILL)
    process.wait()
    wait_until(lambda: not alive(waker), "the end of the waker")
    equal((server.expect_serving(), server.requests(WAKE)), (text, 1))


def test_waker_waits_for_a_stopped_source(machine):
    server = Engine(machine)
    stopped = machine.folder / "stopped"
    wake = [shell(f"grep -l '^State:.T' /proc/[0-9]*/status >> {stopped}; true"), post(WAKE)]
    process = run_until(machine, "hooks-prepared", "checkpoint", "llm",
                        *server.profile(pause=[{"name": "own", "prepare": [post(SLEEP)], "wake": wake}]))
    waker = waker_of(process)
    os.kill(server.pid, signal.SIGSTOP)
    wait_until(lambda: is_stopped(server.pid), "a stopped source")
    process.kill()
    process.wait()
    equal(fails(machine, "checkpoint", "llm")[0], "checkpoint-running")
    os.kill(server.pid, signal.SIGCONT)
    wait_until(lambda: not alive(waker), "the end of the waker")
    server.expect_serving()
    equal((server.requests(WAKE), stopped.read_text()), (1, ""), "wakes, and what was stopped meanwhile")


def test_prepare_outlasts_a_killed_command(machine):
    server = Engine(machine)
    begun, proceed = machine.folder / "begun", machine.folder / "proceed"
    prepare = [{"file": {"path": str(begun), "create": True}}, {"file": {"path": str(proceed)}}, post(SLEEP)]
    options = server.profile(pause=[{"name": "own", "prepare": prepare, "wake": [post(WAKE)]}])
    with subprocess.Popen(machine.command("checkpoint", "llm", *options), env=machine.environment) as process:
        wait_until(begun.exists, "the prepare")
        waker = waker_of(process)
        process.kill()
    proceed.touch()
    wait_until(lambda: not alive(waker), "the end of the waker")
    equal(server.requests(SLEEP), 1)
    server.expect_serving()


@pytest.mark.parametrize("victim", ["waker", "command"])
def test_killed_waker_and_interrupted_command(machine, victim):
    server = Engine(machine)
    process = run_until(machine, "hooks-prepared", "checkpoint", "llm", "--engine", "auto", "--leave-running")
    if victim == "waker":
        os.kill(waker_of(process), signal.SIGKILL)
    else:
        process.terminate()
    process.send_signal(signal.SIGCONT)
    equal(process.wait() == 0, victim == "waker", "whether the checkpoint succeeds")
    server.expect_serving()


@pytest.mark.long
def test_changed_weights_on_disk(machine):
    weights, good = machine.folder / "weights", b"weights!" * 512
    weights.write_bytes(good)
    server = Engine(machine, "--test-reread", str(weights))
    text = server.text()
    machine.must("checkpoint", "llm", "--engine", "auto")
    for data, where in ((b"W" + good[1:], "/choices/0/text"), (good[:-1] + b"\xff", "/token_logprobs")):
        weights.write_bytes(data)
        equal(fails(machine, "restore", "llm", "--detach", status=REFUSED)[0], "file-changed")
        code, output = fails(machine, "restore", "llm", "--detach", "--any-files")
        equal((code, running(machine)), ("canary-differs", []))
        contains(output, where)
    equal("canary" in phases_of(machine.must("restore", "llm", "--detach", "--any-files", "--no-canary")), False)
    server.expect_serving()
    machine.must("stop", "llm")
    weights.write_bytes(good)
    machine.must("restore", "llm", "--detach")
    equal(server.expect_serving(), text)


def test_changed_weights_in_the_snapshot(machine):
    Engine(machine)
    snapshot = machine.must("checkpoint", "llm", "--engine", "auto")
    # The weights are most of the memory of a sleeping engine.
    largest = max(manifest_of(snapshot)["files"], key=lambda file: file["bytes"])
    with pathlib.Path(snapshot["path"], largest["path"]).open("r+b") as file:
        data = bytearray(file.read())
        data[len(data) // 2] ^= 1
        file.seek(0)
        file.write(data)
    equal(fails(machine, "restore", "llm", "--detach", "--no-verify")[0], "canary-differs")
    equal(running(machine), [])


def test_no_unchecked_copy_stays(machine):
    server = Engine(machine)
    machine.must("checkpoint", "llm", "--engine", "auto")
    for fault, code in ((f"fail {WAKE}", "wake-failed"), (f"exit {WAKE}", "wake-failed"),
                        (f"fail {CANARY}", "canary-silent")):
        server.faults.write_text(fault)
        equal((fails(machine, "restore", "llm", "--detach")[0], running(machine)), (code, []), fault)
    server.faults.write_text(f"hang {CANARY}")
    before = server.requests(CANARY)
    with subprocess.Popen(machine.command("restore", "llm", "--detach"), env=machine.environment,
                          stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        wait_until(lambda: server.requests(CANARY) > before, "the canary")
        process.terminate()
    equal(running(machine), [])
    server.faults.unlink()
    for point in ("hooks-copy-runs", "hooks-copy-awake"):
        process = run_until(machine, point, "restore", "llm", "--detach")
        equal(server.state()["asleep"], point == "hooks-copy-runs", f"whether it sleeps at {point}")
        started = children(process.pid)
        process.kill()
        process.wait()
        wait_until(lambda pids=started: not any(map(alive, pids)), "the end of the supervisor")
        with pytest.raises(ConnectionRefusedError):
            server.state()


@pytest.mark.long
def test_engine_that_is_not_deterministic(machine):
    server = Engine(machine, "--test-random")
    contains(notes_of(machine.must("checkpoint", "llm", "--engine", "auto")), "canary-weak")
    equal(phases_of(machine.must("restore", "llm", "--detach"))[-1], "canary")
    snapshot = machine.must("checkpoint", "llm", "--no-canary", *server.profile(pause=[]))
    manifest = manifest_of(snapshot)
    equal((manifest["format"] < 4, "answer" in manifest["hooks"]), (True, False), "what earlier versions read")


@pytest.mark.long
def test_sleeping_snapshot_with_bulk_data(machine):
    program = "import signal; data = b'x' * (72 << 20); print('serving 0', flush=True); signal.pause()"
    Server(machine, "large", ["python3", "-c", program])
    path, woken = machine.folder / "profile.json", machine.folder / "woken"
    path.write_text(json.dumps({"pause": [{"name": "own", "wake": [{"file": {"path": str(woken), "create": True}}]}]}))
    manifest = manifest_of(machine.must("checkpoint", "large", "--profile", path))
    equal((manifest["format"], "bulk" in manifest, woken.exists()), (4, True, False))
    machine.must("restore", "large", "--detach")
    check(woken.exists(), "expected the copy to be woken")


def test_waiting_connection_fails_no_checkpoint(machine):
    program = ("import signal, socket; listener = socket.create_server(('127.0.0.1', 0)); "
               "print('serving', listener.getsockname()[1], flush=True); signal.pause()")
    server = Server(machine, "deaf", ["python3", "-c", program])
    with socket.create_connection(("127.0.0.1", server.port)):
        equal(fails(machine, "checkpoint", "deaf", status=REFUSED)[0], "tcp-backlog")
        snapshot = machine.must("checkpoint", "deaf", "--engine", "auto")
    equal((notes_of(snapshot)[:2], "hooks" in manifest_of(snapshot)), (["engine-not-found", "tcp-backlog"], False))


@pytest.mark.long
def test_profiles_as_people_save_them(machine):
    server = Engine(machine)
    path = machine.folder / "my profile"
    members = {"warmUp": [{"http": {"path": "/v1/models"}, "keep": {"model": "/data/0/id"}}]}
    yaml = "ready: []\n# mine\nwarmUp:\n  - http: {path: /v1/models}\n    keep:\n      model: /data/0/id\n"
    for text, encoding in ((yaml, "utf-16"), (json.dumps(members, indent="\t"), "utf-8-sig")):
        path.write_bytes(text.replace("\n", "\r\n").encode(encoding))
        snapshot = machine.must("checkpoint", "llm", "--leave-running", "--profile", path)
        equal(manifest_of(snapshot)["hooks"]["kept"], {"model": "tiny"})
    for text in ("", "- ready", "ready: [", "unknown: []", "ready: []\n---\nready: []", "ready: []\nready: []"):
        path.write_text(text)
        code, output = fails(machine, "checkpoint", "llm", "--profile", path, status=USAGE)
        equal(code, "profile-invalid", text)
        contains(output, str(path))
    equal(server.requests(SLEEP), 0)


def test_refusals_come_before_the_prepare(machine):
    server = Engine(machine)
    secret = {"http": {"method": "POST", "path": WAKE, "headers": {"Authorization": f"Bearer {KEY}"}}}
    for options, code, status in (
            (["--engine", "auto", "--id", "all", "--member", "0/2"], "hooks-group", REFUSED),
            (server.profile(pause=[{"name": "own", "prepare": [post(SLEEP)], "wake": [secret]}]),
             "hook-secret", USAGE)):
        seen, output = fails(machine, "checkpoint", "llm", *options, status=status)
        equal((seen, KEY in output), (code, False))
    machine.environment["STASIS_CRIU"] = "/nowhere/criu"
    contains(fails(machine, "checkpoint", "llm", "--engine", "auto", status=UNABLE)[0], "criu-")
    equal(server.requests(SLEEP), 0)


def test_mistakes_in_a_profile_are_named(machine):
    server = Engine(machine, "--api-key", KEY)
    typos = server.profile(pause=[{"name": "own", "prepare": [post("/slep")]}],
                           canary={"request": completion(), "equal": ["/txet"], "near": ["/choices/0/logprobs"]})
    notes = json.dumps(machine.must("checkpoint", "llm", "--leave-running", *typos)["notes"])
    contains(notes, "/txet [canary-partial]")
    contains(notes, "POST /slep: The workload answered with status 404")
    no_key = server.profile(apiKey=None, warmUp=None, pause=None, advice=None)
    equal(fails(machine, "checkpoint", "llm", "--leave-running", *no_key)[0], "hook-denied")
    optional = server.profile(apiKey=None, warmUp=None, pause=None, advice=None,
                              canary={"request": completion(optional=True)})
    equal(notes_of(machine.must("checkpoint", "llm", "--leave-running", *optional)),
          ["canary-skipped", "model-unused"])
    contains(fails(machine, "checkpoint", "llm", "--profile", "vllm", status=USAGE)[1], "--engine vllm")


def test_forgotten_wake_is_noticed(machine):
    server = Engine(machine)
    breaks = [shell(f"echo fail {CANARY} > {server.faults}")]
    options = server.profile(pause=[{"name": "own", "prepare": breaks}])
    equal(fails(machine, "checkpoint", "llm", "--leave-running", *options)[0], "source-asleep")


@pytest.mark.long
def test_long_wait_is_explained(machine):
    server = Engine(machine)
    output = machine.folder / "output"
    with output.open("w") as file, subprocess.Popen(machine.command("checkpoint", "llm", *server.profile(port=1)),
                                                    env=machine.environment, stdout=file, stderr=file):
        try:
            wait_until(lambda: f"listens on port 1, only on {server.port}" in output.read_text(), "a note")
        finally:
            os.kill(server.pid, signal.SIGKILL)
    contains(output.read_text(), "workload-ended")


def test_run_adds_variables(machine):
    def started(name, *options):
        done = machine.call("run", "--detach", "--name", name, *options, "--", *engine("vllm"))
        return read(f"/proc/{json.loads(done.stdout)['pid']}/environ").split("\0"), done.stderr

    variables, note = started("one", "--env", "NCCL_NVLS_ENABLE=1")
    contains(variables, "VLLM_NO_USAGE_STATS=1")
    equal([one for one in variables if one.startswith("NCCL_NVLS")], ["NCCL_NVLS_ENABLE=1"])
    equal(("VLLM_NO_USAGE_STATS=1" in note, "NCCL_NVLS" in note), (True, False), note)
    variables, note = started("two", "--engine", "none")
    equal(("VLLM_NO_USAGE_STATS=1" in variables, note), (False, ""))
