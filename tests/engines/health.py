# SPDX-License-Identifier: Apache-2.0
"""Only a healthy, whole engine is saved: its canary, each of its ranks, and its configuration file."""
import json
import os
import pathlib
import re

import pytest
from engine_server import Server, engine

from harness import check, contains, equal

pytestmark = pytest.mark.usefixtures("own_network")

TEXT, PREPARE = "/v1/completions", "/checkpoint/prepare"
KEY, PORT = "sk-only-in-the-file", 31050


class Engine(Server):
    """With a file for faults."""

    def __init__(self, machine, name, *arguments):
        self.faults = machine.folder / "faults"
        super().__init__(machine, "llm", engine(name, "--test-faults", self.faults, *arguments))


def refusal(machine, *arguments):
    """The code and the message."""
    done = machine.call(*arguments)
    check(done.returncode != 0, f"expected a failure of {arguments}, seen {done.stdout}")
    return re.search(r"(?m)^\s*code: (\S+)$", done.stderr)[1], done.stdout


def expect_unsaved(machine, code, part, *options, profile="auto"):
    seen, message = refusal(machine, "checkpoint", "llm", "--engine", profile, *options)
    equal(seen, code, message)
    contains(message, part)
    equal(machine.must("list")["snapshots"], [])


def save(machine, *options, profile="auto"):
    """The member `hooks` of the manifest, and the codes of the notes."""
    saved = machine.must("checkpoint", "llm", "--engine", profile, *options)
    return (json.loads(pathlib.Path(saved["path"], "manifest.json").read_text())["hooks"],
            re.findall(r"\[([a-z-]+)\]", json.dumps(saved["notes"])))


@pytest.mark.long(but=["vllm"])
@pytest.mark.parametrize("name, profile, route, nan", [
    ("vllm", "auto", TEXT, "not JSON compliant: nan"),
    ("vllm", "openai", TEXT, "not JSON compliant: nan"),
    ("sglang", "auto", "/generate", "null instead of numbers"),
    ("trtllm-serve", "auto", TEXT, None),
], ids=["vllm", "openai", "sglang", "trtllm"])
def test_an_engine_that_fails_its_canary_is_not_saved(machine, name, profile, route, nan):
    server = Engine(machine, name)
    server.faults.write_text(f"fail {route}")
    expect_unsaved(machine, "canary-failed", "status 500", profile=profile)
    if nan:
        server.faults.write_text(f"nan {route}")
        expect_unsaved(machine, "canary-failed", nan, profile=profile)


@pytest.mark.long(but=["vllm"])
@pytest.mark.parametrize("name, profile, route", [
    ("vllm", "auto", "/v1/embeddings"), ("sglang", "auto", "/encode"), ("vllm", "openai", "/v1/embeddings"),
    ("trtllm-serve", "auto", "/v1/embeddings")], ids=["vllm", "sglang", "openai", "trtllm"])
def test_a_model_for_embeddings_has_a_canary(machine, name, profile, route):
    server = Engine(machine, name, "--test-embeds")
    server.faults.write_text(f"nan {route}")
    expect_unsaved(machine, "canary-failed", "NaN", profile=profile)
    server.faults.unlink()
    hooks, _ = save(machine, profile=profile)
    equal(hooks["recipe"]["canary"]["request"]["http"]["path"], route)
    server.faults.write_text(f"nan {route}")
    equal(refusal(machine, "restore", "llm", "--detach")[0], "canary-differs")


@pytest.mark.parametrize("route", [TEXT, PREPARE, "/checkpoint/restore"])
@pytest.mark.long(but=[TEXT, PREPARE])
def test_a_crash_is_reported_as_that(machine, route):
    server = Engine(machine, "vllm", "--enable-sleep-mode", "--test-worker")
    server.faults.write_text(f"crash {route}")
    code, message = refusal(machine, "checkpoint", "llm", "--engine", "auto", "--leave-running")
    equal(code, "engine-crashed", message)
    contains(message, "EngineCore encountered an issue")
    equal(len(machine.must("list")["snapshots"]), int(route == "/checkpoint/restore"), "snapshots")


def test_a_source_that_ends_in_its_wake_is_not_asleep(machine):
    server = Engine(machine, "vllm", "--enable-sleep-mode")
    server.faults.write_text("exit /checkpoint/restore")
    equal(refusal(machine, "checkpoint", "llm", "--engine", "auto", "--leave-running")[0], "engine-crashed")


@pytest.mark.long(but=["vllm*"])
@pytest.mark.parametrize("name, flag", [("vllm", "-dp"), ("sglang", "--dp-size")])
def test_each_rank_is_asked(machine, name, flag):
    server = Engine(machine, name, "--enable-sleep-mode", flag, "3")
    server.faults.write_text("nan rank-2")
    expect_unsaved(machine, "canary-failed", "Data-parallel rank 2")
    server.faults.unlink()
    before = server.log.read_text().count("rank-1")
    hooks, notes = save(machine, "--leave-running")
    check("canary-weak" not in notes, f"expected an exact canary, seen {notes}")
    if name == "vllm":
        equal(server.log.read_text().count("rank-1") - before, 3, "requests before and after the wake")
    # Earlier releases refuse a recipe with a member that they don't know.
    equal((sorted(hooks["recipe"]["canary"].keys() - {"equal", "near", "tolerance"}),
           "missingTexts" in json.dumps(hooks), "ranks" in hooks["recipe"]), (["request"], False, False))
    machine.must("stop", "llm")
    server.faults.write_text("fail rank-2")
    code, message = refusal(machine, "restore", "llm", "--detach", "--any-files")
    equal(code, "canary-silent")
    contains(message, "Data-parallel rank 2")
    server.faults.unlink()
    machine.must("restore", "llm", "--detach")


@pytest.mark.long(but=["connector"])
@pytest.mark.parametrize("answer, code", [
    ("ExampleConnector does not support process checkpoints", "engine-unsupported"),
    ("Preparing for a checkpoint requires an awake engine", "hook-failed")], ids=["connector", "other"])
def test_a_refusal_is_no_missing_route(machine, answer, code):
    server = Engine(machine, "vllm", "--enable-sleep-mode", "--test-refuses", answer)
    expect_unsaved(machine, code, answer)
    equal(server.state()["asleep"], False, "whether it sleeps")
    if code == "engine-unsupported":
        profile = machine.folder / "profile"
        profile.write_text("unsupported: null")
        contains(save(machine, "--profile", profile)[1], "prepare-missing")


def start_with_config(machine, text, *options, flags=""):
    """Behind a shell that stays, and in another directory. Returns the server and the file."""
    config = machine.folder / "my settings/config.yaml"
    config.parent.mkdir()
    config.write_bytes(text.replace("\n", "\r\n").encode("utf-8-sig"))
    script = f'(cd "$0" && exec {engine("vllm")[0]} serve {flags} --config config.yaml) & trap "kill $!" TERM; wait'
    return Server(machine, "llm", ["sh", "-c", script, config.parent], options), config


def test_port_key_and_model_are_in_the_configuration_file(machine):
    text = f"# mine\nmodel: org/tiny\nport: {PORT}\napi_key:\n  - {KEY}\n  - other\ndata_parallel_size: 2\n"
    server, _ = start_with_config(machine, text, "--env", f"TEST_FLAGS=--port {PORT} --api-key {KEY}")
    hooks, _ = save(machine)
    equal((hooks["recipe"]["model"], hooks["answer"]["exact"], hooks["ranks"]["count"]), ("org/tiny", True, 2))
    check(KEY not in json.dumps(hooks), "expected no key in the manifest")
    equal(machine.must("restore", "llm", "--detach")["phases"][-1]["name"], "canary")
    equal(server.request(TEXT, {})[0], 401)


@pytest.mark.long
def test_the_configuration_file_is_refused_like_flags(machine):
    server, config = start_with_config(machine, "", flags="tiny --port 0")
    for text, reason in (("kv_transfer_config:\n  kv_connector: ExampleConnector", "KV connector"),
                         ("nnodes: 2", "several nodes"),
                         ("ssl-certfile: a.pem\nssl-cert-reqs: 2", "no client certificate")):
        config.write_text(text)
        expect_unsaved(machine, "engine-unsupported", reason)
    check("GET" not in server.log.read_text(), "it was asked before")


@pytest.mark.parametrize("problem", ["syntax", "large", "pipe", "missing"])
@pytest.mark.long
def test_a_configuration_file_that_cannot_be_read_is_a_note(machine, problem):
    _, config = start_with_config(machine, "", flags="tiny --port 0")
    config.unlink()
    if problem == "pipe":
        os.mkfifo(config)
    elif problem != "missing":
        config.write_text("nnodes: 2\n" + ("a: [" if problem == "syntax" else "#" * (1 << 20)))
    equal(save(machine)[1].count("engine-config"), 1)


def test_the_configuration_file_is_read_with_the_rights_of_the_engine(machine):
    config = machine.folder / "config.yaml"
    config.write_text("nnodes: 2")
    config.chmod(0)
    Server(machine, "llm", ["setpriv", "--bounding-set", "-dac_override,-dac_read_search",
                            *engine("vllm", "--config", config)])
    contains(save(machine)[1], "engine-config")
