# SPDX-License-Identifier: Apache-2.0
"""The real Ollama with the flag (docs/reference/engines.md, "Ollama")."""
import json
import os
import pathlib
import re
import tempfile

import pytest
from auto_start import PORT, Start, request
from machine_gpus import install, uuids

from harness import SOURCE, check, contains, equal, run, stores

pytestmark = pytest.mark.usefixtures("own_network")

QUESTION = {"model": "small", "prompt": "The capital of France is", "raw": True, "stream": False,
            "options": {"temperature": 0, "num_predict": 2, "num_thread": 1}}


class Ollama:
    """Its home is outside of /tmp, whose files would be in the snapshot."""

    def __init__(self, machine, home):
        self.machine, self.home, self.start, self.port = machine, home, None, 11434
        machine.environment = {**machine.environment, "PATH": f"{stores.runtime('ollama')}/bin:{os.environ['PATH']}",
                               "HOME": str(home)}
        machine.timeout = 300

    def serve(self, *options, before=()):
        """Starts it anew. Returns whether it was restored; otherwise it was saved."""
        if self.start:
            equal(self.start.stop(), 0, "the status after SIGTERM")
        self.start = Start(self.machine, [*before, "ollama", "serve"], *options)
        line = self.start.line()
        print(line)
        check(re.search(r"^restored|and saved", line), f"expected a restore or a save, seen: {line}")
        return line.startswith("restored")

    def ask(self, path, body=None):
        status, answer = request(path, body, self.port)
        equal(status, 200, answer)
        return json.loads(answer)

    def models(self, path="/api/tags"):
        return [model["name"] for model in self.ask(path)["models"]]

    def call(self, *arguments):
        run("ollama", *arguments, env=self.machine.environment, timeout=self.machine.timeout)

    def create_model(self):
        (self.home / "Modelfile").write_text(f"FROM {stores.runtime('model')}/model.gguf\n")
        self.call("create", "small", "--file", self.home / "Modelfile")


@pytest.fixture(name="ollama")
def ollama_with_a_home(machine):
    with tempfile.TemporaryDirectory(prefix="stasis-home.", dir="/var/lib") as home:
        yield Ollama(machine, pathlib.Path(home))


def test_ollama_needs_no_option(ollama):
    equal([ollama.serve(), ollama.serve(), ollama.models()], [False, True, []])
    ollama.create_model()
    equal([ollama.serve(), ollama.serve(), ollama.models()], [False, True, ["small:latest"]])
    equal(ollama.ask("/api/generate", QUESTION)["response"], " Paris.")
    ollama.call("rm", "small")
    equal([ollama.serve(), ollama.models()], [False, []])


@pytest.mark.long(but=["no variable"])
@pytest.mark.parametrize("variable, is_saved", [
    ("A=b", False), (f"CUDA_VISIBLE_DEVICES={uuids('a')[0]}", False), ("CUDA_VISIBLE_DEVICES=0,-1", False),
    ("OLLAMA_LLM_LIBRARY=cuda_v13", False), ("CUDA_VISIBLE_DEVICES=-1", True), ("CUDA_VISIBLE_DEVICES=1", True),
    ("OLLAMA_LLM_LIBRARY=cpu", True),
], ids=["no variable", "by id", "by index", "CUDA's library", "hidden", "no such index", "another library"])
def test_it_is_not_saved_without_a_gpu_that_it_may_use(ollama, variable, is_saved):
    # This build has no library for CUDA, so its search always fails.
    start = Start(ollama.machine, ["env", variable, "ollama", "serve"], **install(ollama.machine, uuids("a")))
    contains(start.line(), ", and saved " if is_saved else "Not saved: ollama has not found the GPU")
    equal(ollama.models(), [])


@pytest.mark.long
def test_its_key_counts_and_its_cache_does_not(ollama):
    cache, key = ollama.home / ".ollama/cache/model-recommendations.json", ollama.home / ".ollama/id_ed25519"
    ollama.serve()
    cache.parent.mkdir(exist_ok=True)
    cache.write_text("{}")  # as each start does that reaches ollama.com
    check(ollama.serve(), "expected a restore with another cache")
    key.unlink()
    equal([ollama.serve(), key.exists()], [False, True], "whether it was restored, and has a key")


@pytest.mark.long
def test_its_port_is_that_of_its_variable(ollama):
    ollama.port = PORT
    before = ["env", f"OLLAMA_HOST=http://[::]:{PORT}/"]
    equal([ollama.serve(before=before), ollama.serve(before=before), ollama.models()], [False, True, []])


@pytest.mark.long
def test_the_profile_of_the_manual_keeps_a_model_loaded(ollama):
    page = (SOURCE / "docs/reference/engines.md").read_text()
    profile = ollama.home / "profile.yaml"
    profile.write_text(re.search(r"(?s)### Ollama.*?```yaml\n(.*?)```", page)[1].replace("MODEL", "small"))
    ollama.serve()
    ollama.create_model()
    equal([ollama.serve("--profile", profile), ollama.serve("--profile", profile)], [False, True])
    equal(ollama.models("/api/ps"), ["small:latest"], "the loaded models")
    equal(ollama.ask("/api/generate", {**QUESTION, "options": {"temperature": 0, "num_predict": 2}})["response"],
          " Paris.")


@pytest.mark.long
def test_a_checkpoint_finds_its_profile(ollama):
    ollama.machine.must("run", "--detach", "--name", "llm", "--", "ollama", "serve")
    ollama.machine.must("checkpoint", "llm", "--engine", "auto")
    contains(json.dumps(ollama.machine.must("inspect", "llm")["hooks"]), '"ollama"', "/api/version")
