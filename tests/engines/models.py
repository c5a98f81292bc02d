# SPDX-License-Identifier: Apache-2.0
"""A snapshot is valid for the model that its engine was started with (docs/reference/models.md)."""
import os
import random
import shutil
import time

import pytest
from engine_server import Server

from harness import check, contains, equal, hub, program, run, safetensors, wait_until

pytestmark = pytest.mark.usefixtures("own_network")

MIB = 1 << 20


def write_weights(path, seeds, size=4096):
    return safetensors.write(path, [random.Random(seed).randbytes(size) for seed in seeds])


def write_model(folder):
    write_weights(folder / "model.safetensors", "ab")
    for name in ("config.json", "tokenizer.json", "chat_template.jinja", "README.md"):
        (folder / name).write_text(f"the first {name}")
    return folder


def serve(machine, *arguments, launcher=()):
    (machine.folder / "work").mkdir()
    return Server(machine, "llm", ["env", "--chdir", machine.folder / "work", *launcher, program("tests/engines/vllm"),
                                   "serve", *arguments, "--port", "0", "--enable-sleep-mode"])


def save(machine, server, *options):
    """Returns the notes."""
    saved = machine.must("checkpoint", "llm", "--engine", "auto", *options)
    wait_until(lambda: not os.path.exists(f"/proc/{server.pid}"), "the end of the source")
    return " ".join(saved["notes"])


def expect_restored(machine, *options):
    """Returns the notes."""
    copy = machine.must("restore", "llm", "--detach", *options)
    machine.must("stop", copy["name"], "--timeout", "0")
    return " ".join(note for note in copy["notes"] if "[later-changes]" not in note)


def expect_refused(machine, text):
    done = machine.call("restore", "llm", "--detach")
    contains(done.stdout, '"model-changed"')
    contains(done.stdout, str(text))


@pytest.mark.parametrize("options", [(), ("--model", "none")], ids=["found", "none"])
@pytest.mark.long(but=["none"])
def test_a_changed_model_is_refused_by_name(machine, options):
    model, template, adapter = write_model(machine.folder / "v1"), machine.folder / "own.jinja", machine.folder / "sql"
    (machine.folder / "current").symlink_to("v1")
    template.write_text("{{ first }}")
    write_weights(adapter / "adapter_model.safetensors", "c")
    server = serve(machine, "../current/", f"--chat_template={template}", "--lora-modules", "a=absent", "sql=../sql")
    check("model-unchecked" not in save(machine, server, *options), "the model was found")

    for file in (*(model / name for name in ("model.safetensors", "tokenizer.json", "chat_template.jinja")), template,
                 adapter / "adapter_model.safetensors"):
        safetensors.flip(file, file.stat().st_size - 1)
        expect_refused(machine, f"/{file.name} has other contents")
        safetensors.flip(file, file.stat().st_size - 1)
    (model / "README.md").write_text("another one")
    equal(expect_restored(machine), "", "the notes")

    write_weights(write_model(machine.folder / "v2") / "model.safetensors", "xy")
    (machine.folder / "current").unlink()
    (machine.folder / "current").symlink_to("v2")
    expect_refused(machine, machine.folder / "current/model.safetensors")
    contains(expect_restored(machine, "--any-files"), "model.safetensors has other contents [file-differs]")

    shutil.rmtree(machine.folder / "v2")
    contains(expect_restored(machine), "current is missing, but the copy still has it [model-unchecked]")
    shutil.rmtree(adapter)
    template.unlink()
    equal(expect_restored(machine), "", "the notes of a target without the model")


# What happens to the model while its engine runs, and the first file that may then be another one.
REPLACEMENTS = {
    "write": ("echo second > v1/chat_template.jinja", "chat_template.jinja"),
    "rename": ("mv v2/tokenizer.json v1", "tokenizer.json"),
    "copy": ("cp -p v2/model.safetensors v1", "model.safetensors"),
    "folder": ("mv v1 old; mv v2 v1", "chat_template.jinja"),
    "link": ("ln -sfn v2 current", "chat_template.jinja"),
    "group": ("chgrp -R 5 v1", None),
    "readme": ("echo new > v1/NOTES.md; touch log", None),
}


@pytest.mark.parametrize("name", REPLACEMENTS)
@pytest.mark.long(but=["link"])
def test_the_engine_may_have_an_earlier_file(machine, name):
    command, file = REPLACEMENTS[name]
    for version in ("v1", "v2"):
        write_model(machine.folder / version)
    (machine.folder / "current").symlink_to("v1")
    server = serve(machine, machine.folder / "current", "--test-thread")
    time.sleep(0.2)  # clocks may differ by a tenth of a second
    run("sh", "-c", f"cd {machine.folder}; {command}")
    notes = save(machine, server, "--model", "none")
    equal("[model-changed]" in notes, bool(file), notes)
    if file:
        expect_refused(machine, f"checkpoint: {machine.folder}/current/{file} is newer than the saved engine")
    else:
        expect_restored(machine)


@pytest.mark.long
def test_a_script_may_download_before_it_starts_the_engine(machine):
    source, model = write_model(machine.folder / "source"), machine.folder / "model"
    script = f"sleep 0.2; cp -r {source} {model}; exec \"$@\" --test-thread"
    server = serve(machine, model, launcher=["sh", "-c", script, "sh"])
    check("[model-" not in save(machine, server, "--model", "none"), "no doubt about the model")
    expect_restored(machine)


def test_a_hub_cache_is_compared_by_its_files(machine):
    repository, model = machine.folder / "hf/hub/models--org--tiny", write_model(machine.folder / "upstream")
    starts = write_weights(model / "model.safetensors", "abc", 12 * MIB)
    hub.download(repository, "first", model)
    server = serve(machine, "--trust-remote-code", "org/tiny", launcher=[f"HOME={machine.folder}", "HF_HOME=~/hf"])
    check("[model-" not in save(machine, server, "--model", "none"), "the model was found")

    (model / "README.md").write_text("another one")
    hub.download(repository, "second", model)
    expect_restored(machine)
    safetensors.flip(model / "model.safetensors", starts[1] + 100)  # in no sample
    hub.download(repository, "third", model)
    expect_refused(machine, repository / "snapshots/third/model.safetensors")


@pytest.mark.long
def test_an_edit_between_the_samples_gives_one_note(machine):
    parts = [machine.folder / f"model/{number}.safetensors" for number in range(2)]
    for part in parts:
        starts = write_weights(part, "abc", 12 * MIB)
    save(machine, serve(machine, parts[0].parent), "--model", "none")
    for part in parts:
        safetensors.flip(part, starts[1] + 100)
    notes = expect_restored(machine)
    equal([notes.count(text) for text in ("[file-sampled]", *map(str, parts))], [1, 1, 1], notes)


def test_a_model_that_is_not_found_is_reported(machine):
    contains(save(machine, serve(machine, "s3://user:password@bucket/model"), "--model", "none"),
             "the command line of the engine names no model file [model-unchecked]")
