# SPDX-License-Identifier: Apache-2.0
"""The built-in profiles, with the test server on the stand-in driver and with the real llama-server."""
import os
import pathlib
import re
import socket

import pytest
from engine_server import CACHE_BYTES, CACHE_TOKENS, Server, engine

from harness import check, contains, equal, stores, wait_until
from harness.snapshotctl import Log

pytestmark = pytest.mark.usefixtures("own_network")

OLD = ("--test-routes", "old")
DEV_MODE = ("env", "VLLM_SERVER_DEV_MODE=1")
ADMIN_KEY = ("env", "SGLANG_ADMIN_API_KEY=key-of-the-administrator")
SLACK = 256 << 10  # stacks and buffers of the process

# The start of the command, the engine with its arguments, and the routes that free and wake it.
ENGINES = {
    "vllm": ((), ("vllm", "--enable-sleep-mode"), "/checkpoint/prepare", "/checkpoint/restore"),
    "vllm-old": (DEV_MODE, ("vllm", "--enable-sleep-mode", *OLD), "/sleep", "/wake_up"),
    "sglang": (ADMIN_KEY, ("sglang", "--enable-memory-saver", "--api-key", "key-of-users"),
               "/checkpoint/prepare", "/checkpoint/restore"),
    "sglang-old": ((), ("sglang", "--enable-memory-saver", "--api-key", "key-of-users", *OLD),
                   "/release_memory_occupation", "/continue_generation"),
    "trtllm": ((), ("trtllm-serve", "--test-sleep-config", *OLD), "/release_memory", "/resume_memory"),
}


def save(machine, *options):
    return machine.must("checkpoint", "llm", *options)


def restore(machine, server):
    wait_until(lambda: not os.path.exists(f"/proc/{server.pid}"), "the end of the source")
    return machine.must("restore", "llm", "--detach")


def notes_of(saved):
    """Those about hooks."""
    return " ".join(note for note in saved["notes"] if re.search(r"\[(hook|canary|prepare|engine)-", note))


@pytest.mark.parametrize("name", ENGINES)
@pytest.mark.long(but=["vllm", "sglang", "trtllm"])
def test_traffic_does_not_grow_the_snapshot(machine, name):
    start, arguments, frees, wakes = ENGINES[name]
    server = Server(machine, "llm", [*start, *engine(*arguments, "--test-gpu")])
    server.key = "key-of-users"
    fresh = save(machine, "--engine", "auto", "--leave-running")
    text = server.text(CACHE_TOKENS)
    equal(server.state()["cacheBytes"], CACHE_BYTES, "the cache")
    plain = save(machine, "--leave-running")
    before = Log(server.log).size()
    used = save(machine, "--engine", "auto")
    print(f"{name}: fresh {fresh['bytes']}, used {used['bytes']}, without the profile {plain['bytes']}")
    check(abs(used["bytes"] - fresh["bytes"]) < SLACK, f"{used['bytes']} bytes, not {fresh['bytes']}")
    check(plain["bytes"] > fresh["bytes"] + CACHE_BYTES - SLACK, f"{plain['bytes']} bytes without it")
    equal(notes_of(used), "", "the notes")
    contains(Log(server.log).text()[before:], f"POST {frees}\n")

    before = Log(server.log).size()
    log = Log(restore(machine, server)["log"])
    contains(log.text()[before if log.path == server.log else 0:], f"POST {wakes}\n")
    equal(server.state()["asleep"], False, "whether the copy sleeps")
    equal(server.text(), text, "the answer of the copy")


@pytest.mark.long(but=["env-vllm-*", "env-sglang-*", "-trtllm-serve-signature"])
@pytest.mark.parametrize("start, arguments, advice", [
    (DEV_MODE, ("vllm", *OLD), "--enable-sleep-mode"),
    ((), ("vllm", "--enable-sleep-mode", *OLD), "before it has had traffic"),
    ((), ("vllm", "--enable-sleep-mode", "--kv-offloading-size", "1"), "has no KV connector"),
    (ADMIN_KEY, ("sglang",), "--enable-memory-saver"),
    ((), ("sglang", *OLD), "--enable-memory-saver"),
    ((), ("sglang", "--enable-memory-saver"), "SGLANG_ADMIN_API_KEY"),
    ((), ("trtllm-serve",), "signature"),
    ((), ("trtllm-serve", *OLD), "sleep_config"),
    ((), ("vllm", "--enable-sleep-mode", "--test-listens"), "set canary"),
], ids=lambda value: value if isinstance(value, str) else " ".join(value[:1]))
def test_a_missing_route_is_a_note(machine, start, arguments, advice):
    server = Server(machine, "llm", [*start, *engine(*arguments)])
    contains(notes_of(save(machine, "--engine", "auto", "--leave-running")), advice)
    equal(server.state()["asleep"], False, "whether the source sleeps")


@pytest.mark.long(but=["auto-vllm"])
@pytest.mark.parametrize("profile, name", [("auto", "vllm"), ("auto", "sglang"), ("openai", "vllm")])
def test_log_probabilities_show_what_the_text_does_not(machine, profile, name):
    weights = machine.folder / "weights"
    weights.write_bytes(b"weights\0")
    server = Server(machine, "llm", engine(name, "--test-reread", weights))
    text = server.text()
    weights.write_bytes(b"weights\1")
    equal(server.text(), text, "the text with other weights")
    save(machine, "--engine", profile)
    wait_until(lambda: not os.path.exists(f"/proc/{server.pid}"), "the end of the source")
    weights.write_bytes(b"weights\0")
    contains(machine.call("restore", "llm", "--detach", "--any-files").stderr, "canary-differs")


def test_a_source_that_wakes_up_wrong_is_reported(machine):
    Server(machine, "llm", engine("vllm", "--enable-sleep-mode", "--test-spoils"))
    notes = notes_of(save(machine, "--engine", "auto", "--leave-running"))
    contains(notes, "The source is not as before")
    contains(notes, "[canary-differs]")


def test_a_failed_engine_is_not_waited_for(machine):
    server = Server(machine, "llm", engine("vllm", "--enable-sleep-mode", "--test-breaks"))
    contains(machine.call("checkpoint", "llm", "--engine", "auto").stderr, "source-asleep")
    equal(server.log.read_text().count("POST /checkpoint/restore"), 3, "attempts to wake it")
    contains(machine.call("checkpoint", "llm", "--engine", "auto").stderr, "did not get ready")


def test_a_kv_connector_is_refused_before_any_change(machine):
    arguments = " ".join(engine("vllm", "--enable-sleep-mode"))
    connector = """CONNECTOR=--kv-transfer-config='{"kv_connector":"LMCacheConnectorV1"}'"""
    server = Server(machine, "llm", ["sh", "-c", f'{connector}; eval "exec {arguments} $CONNECTOR"'])
    done = machine.call("checkpoint", "llm", "--engine", "auto")
    equal(done.returncode, 3, done.stderr)
    contains(done.stderr, "engine-unsupported")
    check("POST" not in server.log.read_text(), "it was asked to do something")


def test_a_dropped_library_is_reported(machine):
    command = " ".join(engine("sglang", "--test-gpu"))
    Server(machine, "llm", ["sh", "-c", f'LD_PRELOAD= {command} & trap "kill $!" TERM; wait'],
           ["--gpu-memory", "direct"])
    contains(" ".join(save(machine, "--leave-running")["notes"]), "[gpu-library-dropped]")


def test_idle_connections_to_the_hub_are_not_revived(machine):
    with socket.create_server(("127.0.0.1", 0)) as hub, socket.create_server(("127.0.0.1", 0)) as other:
        hub_port, other_port = hub.getsockname()[1], other.getsockname()[1]
        opens = " ".join(f"{fd}<>/dev/tcp/127.0.0.1/{port}" for fd, port in
                         ((7, hub_port), (8, other_port), (9, other_port)))
        server = Server(machine, "llm", ["bash", "-c", f"exec {opens} {' '.join(engine('vllm'))}"],
                        ["--env", f"HF_ENDPOINT=http://127.0.0.1:{hub_port}/"])
        accepted = [listener.accept()[0] for listener in (hub, other, other)]
        note, = (note for note in save(machine, "--engine", "auto")["notes"] if "[tcp-outside]" in note)
        equal(re.findall(r"to 127.0.0.1:(\d+), outside", note), [str(other_port)] * 2)
        equal(restore(machine, server)["notes"], [])
        peers = re.findall(r":(\w{4}) 01 ", pathlib.Path("/proc/thread-self/net/tcp").read_text())
        equal([peers.count(f"{port:04X}") for port in (hub_port, other_port)], [0, 2], "connections of the copy")
        for connection in accepted:
            connection.close()


@pytest.mark.long
def test_an_old_sglang_resumes_only_what_it_has_released(machine):
    # Otherwise the real one ends with a KeyError.
    faults = machine.folder / "faults"
    faults.write_text("fail-after /pause_generation\n")
    server = Server(machine, "llm", engine("sglang", "--enable-memory-saver", "--test-faults", faults, *OLD))
    contains(machine.call("checkpoint", "llm", "--engine", "auto").stderr, "hook-failed")
    equal(server.state()["asleep"], False, "whether the source sleeps")
    check("/resume_memory_occupation" not in server.log.read_text(), "it was asked to resume")


@pytest.mark.long
def test_an_engine_behind_a_shell_at_a_unix_socket(machine):
    vllm = " ".join(engine("vllm", "--enable-sleep-mode"))
    script = f'"$0" --port 0 & a=$!; {vllm} --uds "$1" & trap "kill $a $!" TERM; wait'
    other = machine.folder / "other"
    other.symlink_to(engine("vllm")[0])
    server = Server(machine, "llm", ["sh", "-c", script, other, machine.folder / "socket"])
    wait_until(lambda: server.log.read_text().count("serving") == 2, "both servers")
    equal(notes_of(save(machine, "--engine", "auto", "--leave-running")), "", "the notes")


def fetched(name):
    folder, *reason = stores.fetch(name) or ["-", "tools/fetch-test-runtimes failed"]
    if folder == "-":
        pytest.skip(f"{name}: {reason[0]}")
    return pathlib.Path(folder)


@pytest.mark.long
def test_the_real_llama_server(machine):
    command = [fetched("llama-server") / "bin/llama-server", "--model", fetched("model") / "model.gguf",
               "--ctx-size", "512", "--threads", "1", "--port", "0", "--api-key", "key-of-users"]
    server = Server(machine, "llm", command, announcement=r"listening on http://127.0.0.1:(\d+)")
    server.key = "key-of-users"
    # Its log-probabilities have another form than OpenAI's.
    notes = notes_of(save(machine, "--engine", "openai", "--leave-running"))
    equal(re.findall(r"\[([a-z-]+)\]", notes), ["canary-partial"], notes)
    text = server.text(4)
    saved = save(machine, "--engine", "auto")
    print(f"llama.cpp: {saved['bytes']}")
    equal(notes_of(saved), "", "the notes")
    equal(search_of(saved), (False, ""), "the search for a model that is mapped")
    restore(machine, server)
    equal(server.text(4), text, "the answer of the copy")


def search_of(saved):
    """Whether the checkpoint has looked for weights, and its notes about that."""
    return (any(phase["name"] == "find weights" for phase in saved["phases"]),
            " ".join(note for note in saved["notes"] if "[model-unused]" in note))


def test_the_profile_finds_the_model_in_a_hub_cache(machine):
    repository = machine.folder / "hub/models--tiny"
    server = Server(machine, "llm", ["env", f"HF_HOME={machine.folder}", *engine("vllm")])

    def search(*options):
        return search_of(save(machine, "--engine", "auto", "--leave-running", *options))

    contains(search()[1], "found no files of the model tiny")
    equal(search("--model", "none"), (False, ""))
    (repository / "snapshots/c1").mkdir(parents=True)
    (repository / "snapshots/c1/model.safetensors").symlink_to("../../blob")
    (repository / "blob").write_text("damaged")
    contains(search()[1], "neither safetensors nor GGUF")
    before = Log(server.log).size()
    refused = machine.call("checkpoint", "llm", "--engine", "auto", "--model", repository)
    contains(refused.stdout, '"model-format"')
    check("/checkpoint/prepare" not in server.log.read_text()[before:], "the engine was prepared")
    header = b'{"a": {"data_offsets": [0, 65536]}}'
    (repository / "blob").write_bytes(len(header).to_bytes(8, "little") + header + b"other..." * 8192)
    searched, note = search()
    check(searched, "no search")
    contains(note, f"0 B of the 64.0 KiB of tensors in {repository}/snapshots/c1/model.safetensors")
