# SPDX-License-Identifier: Apache-2.0
"""The README's commands for one machine, with the real vLLM and SGLang on the processor (cpu/)."""
import json
import os
import pathlib
import re
import shlex

import pytest

from harness import contains, equal, run, stores, wait_until
from harness.programs import SOURCE

pytestmark = pytest.mark.usefixtures("own_network")

MODEL = "HuggingFaceTB/SmolLM2-135M-Instruct"
QUESTION = {"model": MODEL, "prompt": "The capital of France is", "max_tokens": 2, "temperature": 0, "logprobs": 3}


def install(machine, engine):
    """The engine is in PATH, and the model in a cache of Hugging Face."""
    folder = stores.runtime(engine)
    repository, commit = machine.folder / f"hub/models--{MODEL.replace('/', '--')}", "c" * 40
    for name in ("refs", f"snapshots/{commit}"):
        (repository / name).mkdir(parents=True)
    (repository / "refs/main").write_text(commit)
    for file in (folder / "model").iterdir():
        (repository / "snapshots" / commit / file.name).symlink_to(file)
    machine.environment = {**os.environ, "PATH": f"{folder}/bin:{os.environ['PATH']}", "HOME": str(machine.folder),
                           "HF_HOME": str(machine.folder)}
    machine.timeout = 600


def readme_commands():
    """Their arguments, with a smaller model."""
    example = re.search(r"(?ms)^snapshotctl run [^\n]* vllm serve .*?(?=^```)", (SOURCE / "README.md").read_text())[0]
    return [shlex.split(re.sub(r"(?<=vllm serve )\S+", MODEL, line), comments=True)[1:]
            for line in example.splitlines()]


def completion(port):
    """None while nothing answers."""
    done = run("curl", "--silent", "--fail", "--max-time", "120", "--json", json.dumps(QUESTION),
               f"http://127.0.0.1:{port}/v1/completions", check=False, timeout=150)
    return json.loads(done.stdout)["choices"] if done.returncode == 0 else None


def save_and_restore(machine, source, checkpoint, restore):
    """Returns the notes about hooks and the model, and the log of the copy."""
    saved = machine.must(*checkpoint)
    print(saved)
    wait_until(lambda: not os.path.exists(f"/proc/{source['pid']}"), "the end of the source")
    copy = machine.must(*restore)
    notes = [note for note in saved["notes"] if not note.startswith("Waiting up to")]
    return (" ".join(note for note in notes if re.search(r"\[(hook|canary|prepare|engine|model)-", note)),
            pathlib.Path(copy["log"]).read_text(errors="replace"))


def test_vllm(machine):
    install(machine, "vllm")
    start, *others = readme_commands()
    notes, log = save_and_restore(machine, machine.must(*start), *others)
    equal(notes, "", "the notes")
    contains(log, "Restoring from a process checkpoint")
    equal(completion(8000)[0]["text"], " Paris.")


def test_vllm_without_sleep_mode(machine):
    install(machine, "vllm")
    start, *others = readme_commands()
    start.remove("--enable-sleep-mode")
    source = machine.must(*start)
    cold = wait_until(lambda: completion(8000), "an answer", machine.timeout, poll=1)
    contains(save_and_restore(machine, source, *others)[0], "--enable-sleep-mode")
    equal(completion(8000), cold, "the answer of the copy")


def test_sglang(machine):
    install(machine, "sglang")
    machine.environment["SGLANG_ADMIN_API_KEY"] = "key-of-the-administrator"
    start, *others = readme_commands()
    source = machine.must(*start[:start.index("vllm")], "sglang", "serve", "--model-path", MODEL,
                          "--enable-memory-saver", "--device", "cpu", "--attention-backend", "torch_native",
                          "--sampling-backend", "pytorch", "--max-total-tokens", "2048")
    notes, log = save_and_restore(machine, source, *others)
    equal(notes, "", "the notes")
    contains(log, "Restoring from a process checkpoint")
    equal(completion(30000)[0]["text"], " Paris.")
