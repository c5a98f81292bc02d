# SPDX-License-Identifier: Apache-2.0
"""The real Gradio, LitServe and `transformers serve`, with the flag and `--ready` alone.

Each begins with a new installation and an empty home folder, and downloads its model from a hub of the test. What the
first start leaves there, such as Gradio's seed, may cost a second cold start, but no third.
"""
import contextlib
import json
import math
import os
import pathlib
import shutil
import tempfile

import pytest
from auto_start import PORT, QUESTION, Start, request

from harness import SOURCE, check, contains, equal, hub, run, stores

pytestmark = pytest.mark.usefixtures("own_network")

RESTARTS = 10
EMBEDDER, MODEL = "sentence-transformers/all-MiniLM-L6-v2", "HuggingFaceTB/SmolLM2-135M-Instruct"
# The network of the suite reaches no other host, and with these nothing tries to.
WITHOUT_TELEMETRY = {"GRADIO_ANALYTICS_ENABLED": "False", "HF_HUB_DISABLE_TELEMETRY": "1",
                     "HF_HUB_DISABLE_UPDATE_CHECK": "1", "HF_HUB_DISABLE_XET": "1"}


@contextlib.contextmanager
def installation(machine, model):
    """Yields the folder of the application. Nothing is in /tmp, whose files have rules of their own."""
    layers = f"{stores.runtime('web-servers')}:{stores.runtime('vllm')}"  # the second has Python and PyTorch
    with tempfile.TemporaryDirectory(prefix="stasis-host.", dir="/var/lib") as name, hub.serving(model) as endpoint:
        folders = [pathlib.Path(name, part) for part in ("app", "home", "venv", "upper", "work")]
        for folder in folders:
            folder.mkdir()
        app, home, venv, upper, work = folders
        inherited = {key: value for key, value in os.environ.items() if not key.startswith(("HF_", "XDG_", "PYTHON"))}
        machine.environment = {**inherited, **WITHOUT_TELEMETRY, "PATH": f"{venv}/bin:{os.environ['PATH']}",
                               "HOME": str(home), "HF_ENDPOINT": endpoint, "OMP_NUM_THREADS": "1"}
        machine.timeout = 600
        run("mount", "-t", "overlay", "-o", f"lowerdir={layers},upperdir={upper},workdir={work}", "none", venv)
        try:
            yield app
            check(any(home.glob(".cache/huggingface/hub/*/snapshots/*/model.safetensors")), "expected the download")
        finally:
            run("umount", "--lazy", venv)


def text_of(path, body=None):
    status, text = request(path, body)
    equal(status, 200, text)
    return text


def restart(machine, app, command, ready, ask):
    """Returns the answer of the first start, which all others have given, too."""
    answers = []
    for number in range(1, RESTARTS + 2):
        start = Start(machine, command, "--ready", f"http://localhost:{PORT}{ready}", cwd=app)
        print(number, start.line())
        if number != 2:
            contains(start.line(), "started cold " if number == 1 else "restored auto-")
        answers.append(ask())
        equal(answers[-1], answers[0], f"the answer of start {number}")
        start.stop()
    return answers[0]


def check_embedder(machine, script, ready, embed):
    with installation(machine, stores.runtime("embedder")) as app:
        shutil.copy(SOURCE / "tests/engines" / script, app)
        cat, kitten, invoice = restart(machine, app, ["python3.13", script, EMBEDDER, PORT], ready,
                                       lambda: [embed(word) for word in ("cat", "kitten", "invoice")])
    check(math.dist(cat, kitten) < math.dist(cat, invoice), "expected a cat to be more like a kitten than an invoice")


def test_gradio(machine):
    def embed(word):
        event = json.loads(text_of("/gradio_api/call/embed", {"data": [word]}))["event_id"]
        stream = text_of(f"/gradio_api/call/embed/{event}")
        contains(stream, "event: complete")
        return json.loads(stream.rpartition("data: ")[2])[0]

    check_embedder(machine, "gradio_app.py", "/", embed)


def test_litserve(machine):
    check_embedder(machine, "litserve_app.py", "/health",
                   lambda word: json.loads(text_of("/predict", {"prompt": word}))["embedding"])


def test_transformers_serve(machine):
    def complete():
        return json.loads(text_of("/v1/completions", {**QUESTION, "model": MODEL}))["choices"][0]["text"]

    command = ["python3.13", "-m", "transformers.cli.transformers", "serve", MODEL, "--port", PORT]
    with installation(machine, stores.runtime("vllm") / "model") as app:
        equal(restart(machine, app, command, "/health", complete), " Paris.")
