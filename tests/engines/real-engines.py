# SPDX-License-Identifier: Apache-2.0
"""The commands of the manual for one machine, with the real vLLM and SGLang on the processor (cpu/), and ten
restarts of each real engine."""
import json
import math
import os
import pathlib
import re
import shlex
import shutil
import signal
import tempfile
import zipfile

import pytest
from auto_start import PORT, Start, expect_restored, expect_saved, flip_memory, request
from ollama import QUESTION as QUESTION_FOR_OLLAMA
from ollama import Ollama
from switcher import switch_under_load, use_programs_of_build

from harness import check, contains, equal, hub, manual, read, run, safetensors, stores, wait_until
from harness.programs import SOURCE

pytestmark = pytest.mark.usefixtures("own_network")

MODEL = "HuggingFaceTB/SmolLM2-135M-Instruct"
QUESTION = {"model": MODEL, "prompt": "The capital of France is", "max_tokens": 2, "temperature": 0, "logprobs": 3}
SGLANG = ["sglang", "serve", "--model-path", MODEL, "--enable-memory-saver", "--device", "cpu", "--attention-backend",
          "torch_native", "--sampling-backend", "pytorch", "--max-total-tokens", "2048"]


def install(machine, engine, home=None):
    """The engine is in PATH, and the model in a cache of Hugging Face."""
    folder = stores.runtime(engine)
    cache = home / ".cache/huggingface" if home else machine.folder
    repository, commit = cache / f"hub/models--{MODEL.replace('/', '--')}", "c" * 40
    for name in ("refs", f"snapshots/{commit}"):
        (repository / name).mkdir(parents=True)
    (repository / "refs/main").write_text(commit)
    for file in (folder / "model").iterdir():
        (repository / "snapshots" / commit / file.name).symlink_to(file)
    machine.environment = {**os.environ, "PATH": f"{folder}/bin:{os.environ['PATH']}",
                           "HOME": str(home or machine.folder), "HF_HOME": str(cache)}
    machine.timeout = 600


@pytest.fixture(name="empty_home")
def home_outside_of_tmp():
    """The files in /tmp have rules of their own."""
    with tempfile.TemporaryDirectory(prefix="stasis-home.", dir="/var/lib") as name:
        yield pathlib.Path(name)


@pytest.fixture(name="home")
def home_with_installation(machine):
    """Of a user who has a vLLM of their own in ~/venv, an empty cache, a hub to download from, and a bucket."""
    runtime = stores.runtime("vllm")
    with (tempfile.TemporaryDirectory(prefix="stasis-home.", dir="/var/lib") as name,
          hub.serving(runtime / "model") as endpoint, stores.Minio() as minio):
        venv, upper, work = pathlib.Path(name, "venv"), machine.folder / "upper", machine.folder / "work"
        for folder in venv, upper, work:
            folder.mkdir()
        run("mount", "-t", "overlay", "-o", f"lowerdir={runtime},upperdir={upper},workdir={work}", "none", venv)
        try:
            (venv / "bin/vllm").write_text(read(venv / "bin/vllm").replace('HF_HUB_OFFLINE="1"', 'HF_HUB_OFFLINE="0"'))
            machine.environment = {key: value for key, value in os.environ.items() if not key.startswith("HF_")}
            machine.environment |= {"PATH": f"{venv}/bin:{os.environ['PATH']}", "HOME": name, "HF_ENDPOINT": endpoint}
            machine.environment |= {**minio.environment, "STASIS_STORE": minio.url}
            machine.timeout = 600
            yield venv.parent
        finally:
            run("umount", "--lazy", venv)


def install_plugin(machine, venv):
    wheel = machine.folder / "greeter-1-py3-none-any.whl"
    with zipfile.ZipFile(wheel, "w") as archive:
        archive.writestr("greeter.py", "def register():\n    print('The plugin is loaded', flush=True)\n")
        for name, text in {"METADATA": "Metadata-Version: 2.1\nName: greeter\nVersion: 1\n", "RECORD": "",
                           "WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
                           "entry_points.txt": "[vllm.general_plugins]\ngreeter = greeter:register\n"}.items():
            archive.writestr(f"greeter-1.dist-info/{name}", text)
    pip, = venv.glob("lib/*/ensurepip/_bundled/pip-*.whl")
    run(venv / "bin/python3.13", pip / "pip", "--isolated", "install", "--no-index", wheel, env=machine.environment)


def commands_of(page):
    """The arguments of its first example for vLLM, with a smaller model."""
    example = re.search(r"(?ms)^snapshotctl run [^\n]* vllm serve .*?(?=^```)", (SOURCE / page).read_text())[0]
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


def test_the_page_of_the_flag(machine, monkeypatch):
    def follow(*examples, ids=""):
        def adapt(command):
            return re.sub(r"auto-vllm-\S+", ids, command).replace("snapshotctl", shlex.join(machine.command()[:3]))

        session = manual.Session(examples, machine.folder, 300, adapt)
        print(session)
        return session

    install(machine, "vllm")
    for name, value in machine.environment.items():
        monkeypatch.setenv(name, value)
    doctor, first, second, question, listing, deletion = manual.examples_of("start/one-flag.md")[:6]
    follow(doctor)
    for example, in_readme in zip((first, second), manual.examples_of("../README.md", "On one machine: one flag")):
        equal(in_readme.command, example.command)
        start = Start(machine, example.command.partition(" -- ")[2].split())
        line = f"snapshotctl: {start.line()}"
        print(line)
        manual.expect_output(example, line)
        manual.expect_output(in_readme, line)
        follow(question)
        start.process.send_signal(signal.SIGINT)
        equal(start.process.wait(machine.timeout), 0, "the status after Ctrl-C")
    follow(listing, deletion, ids=machine.must("list")["snapshots"][0]["id"])
    equal(machine.must("list")["snapshots"], [])


def test_fastapi_with_a_url(machine):
    python = stores.runtime("vllm") / "bin/python3.13"  # it has FastAPI and transformers
    command = [python, "-I", SOURCE / "tests/engines/fastapi_app.py", stores.runtime("embedder"), PORT]
    machine.timeout = 600
    answers = []
    for way in "and saved", "restored auto-":
        start = Start(machine, command, "--ready", f"http://localhost:{PORT}")
        contains(start.line(), way)
        answers.append([json.loads(request("/embed", {"prompt": word})[1])["embedding"]
                        for word in ("cat", "kitten", "invoice")])
        start.stop()
    equal(answers[1], answers[0], "the embeddings of the copy")
    cat, kitten, invoice = answers[1]
    check(math.dist(cat, kitten) < math.dist(cat, invoice), "expected a cat to be more like a kitten than an invoice")


def test_vllm_with_the_flag(machine):
    install(machine, "vllm")
    command = ["vllm", "serve", MODEL, "--enable-sleep-mode", "--port", PORT]

    def expect_cold_once(why):
        equal(expect_saved(machine, command, why=why), " Paris.")
        equal(expect_restored(machine, command), " Paris.")

    expect_cold_once("[snapshot-missing]")
    flip_memory(machine)
    expect_cold_once("[snapshot-damaged]")

    weights, = machine.folder.glob("hub/*/snapshots/*/model.safetensors")
    original = weights.resolve()
    weights.unlink()
    shutil.copy(original, weights)
    safetensors.flip(weights, weights.stat().st_size - 2)
    expect_cold_once("model.safetensors")

    command += ["--max-model-len", "512"]
    expect_cold_once("differs in the arguments")


def test_ten_restarts_of_vllm_are_restored_until_a_plugin_is_installed(machine, home):
    def serve(*expected, root="store"):
        """As `vllm serve … >> vllm.log` in the home folder, with some clients. Returns the new part of the log."""
        with (home / "vllm.log").open("a") as log:
            begin = log.tell()
            start = Start(machine, ["vllm", "serve", MODEL, "--enable-sleep-mode", "--port", PORT], cwd=home,
                          stdout=log, variables={"STASIS_ROOT": str(machine.folder / root)})
        print(start.line())
        contains(start.line(), *expected)
        answers = [completion(PORT) for _ in range(3)]
        equal([answer[0]["text"] for answer in answers], [" Paris."] * 3)
        equal(start.stop(), 0)
        return read(home / "vllm.log")[begin:]

    cache = home / ".cache/huggingface"
    serve(", and saved ", "[snapshot-missing]")
    check(any(cache.glob("hub/*/snapshots/*/model.safetensors")), "expected the download of the model")
    for number in range(10):
        if number in (2, 6):
            run(home / "venv/bin/python3.13", home / "venv/bin/hf", "download", f"other/model-{number}",
                env=machine.environment)
        (home / f"client-{number}.log").write_text("3 requests")
        (home / f"results-{number // 2}.json").write_text(json.dumps({"run": number}))
        serve("restored auto-", "@1 ")
    equal(len(list(cache.glob("hub/*/snapshots/*/model.safetensors"))), 3, "models in the cache")

    # A new machine has the software, and nothing that a start has left.
    for left in set(home.iterdir()) - {home / "venv"}:
        run("rm", "-r", left)
    serve("restored auto-", "@1 ", root="new")

    install_plugin(machine, home / "venv")
    contains(serve(", and saved ", "@2 ", "site-packages", "[file-changed]"), "The plugin is loaded")
    serve("restored auto-", "@2 ")


def expect_ten_restores(machine, command, home):
    for expected in [(", and saved ", "[snapshot-missing]"), *[("restored auto-", "@1 ")] * 10]:
        start = Start(machine, command, cwd=home)
        print(start.line())
        contains(start.line(), *expected)
        equal(completion(PORT)[0]["text"], " Paris.")
        start.stop()


def test_ten_restarts_of_sglang(machine, empty_home):
    install(machine, "sglang", empty_home)
    expect_ten_restores(machine, [*SGLANG, "--port", PORT], empty_home)


def test_ten_restarts_of_llama_cpp(machine, empty_home):
    machine.environment["HOME"] = str(empty_home)
    # This build of the server lacks the libraries for larger batches.
    command = [stores.runtime("llama-server") / "bin/llama-server", "--model", stores.runtime("model") / "model.gguf",
               "--ctx-size", "512", "--threads", "1", "--ubatch-size", "16", "--port", PORT]
    expect_ten_restores(machine, command, empty_home)


def test_ten_restarts_of_ollama(machine, empty_home):
    ollama = Ollama(machine, empty_home)
    ollama.serve()
    ollama.create_model()
    for number in range(11):
        equal(ollama.serve(), number > 0, "whether it was restored")
        equal(ollama.ask("/api/generate", QUESTION_FOR_OLLAMA)["response"], " Paris.")


def test_a_switcher_between_two_of_vllm(machine):
    install(machine, "vllm")
    use_programs_of_build(machine, "src/programs/snapshotctl/snapshotctl")
    texts, lines = switch_under_load(machine, {"Qwen/Qwen3-0.6B": MODEL, "Qwen/Qwen3-8B": MODEL})
    print("\n".join(lines))
    equal(texts, {"small": {" Paris."}, "large": {" Paris."}})
    check(all(": restored " in line for line in lines[2:]), f"expected restores: {lines}")


def test_vllm(machine):
    install(machine, "vllm")
    start, *others = commands_of("docs/reference/engines.md")
    notes, log = save_and_restore(machine, machine.must(*start), *others)
    equal(notes, "", "the notes")
    contains(log, "Restoring from a process checkpoint")
    equal(completion(8000)[0]["text"], " Paris.")


@pytest.mark.parametrize("most", [20, 1])
def test_the_canary_of_vllm_notices_faults(machine, most):
    install(machine, "vllm")
    plugins, faults = machine.folder / "plugins", machine.folder / "faults"
    for folder in plugins / "faults-1.dist-info", faults:
        folder.mkdir(parents=True)
    shutil.copy(SOURCE / "tests/engines/vllm_faults.py", plugins)
    (plugins / "faults-1.dist-info/METADATA").write_text("Metadata-Version: 2.1\nName: faults\nVersion: 1\n")
    (plugins / "faults-1.dist-info/entry_points.txt").write_text("[vllm.general_plugins]\nf = vllm_faults:register\n")
    machine.environment |= {"PYTHONPATH": str(plugins), "TEST_FAULTS": str(faults)}
    start, checkpoint, restore = commands_of("docs/reference/engines.md")
    source = machine.must(*start, "--max-logprobs", str(most))
    machine.must(*checkpoint)
    wait_until(lambda: not os.path.exists(f"/proc/{source['pid']}"), "the end of the source")
    for fault in "weights", "decode":
        (faults / fault).touch()
        refusal = machine.call(*restore).stdout
        print(refusal)
        contains(refusal, "canary-differs")
        (faults / fault).unlink()
    machine.must(*restore)


def test_vllm_without_sleep_mode(machine):
    install(machine, "vllm")
    start, *others = commands_of("docs/reference/engines.md")
    start.remove("--enable-sleep-mode")
    source = machine.must(*start)
    cold = wait_until(lambda: completion(8000), "an answer", machine.timeout, poll=1)
    contains(save_and_restore(machine, source, *others)[0], "--enable-sleep-mode")
    equal(completion(8000), cold, "the answer of the copy")


def test_sglang(machine):
    install(machine, "sglang")
    machine.environment["SGLANG_ADMIN_API_KEY"] = "key-of-the-administrator"
    start, *others = commands_of("docs/reference/engines.md")
    source = machine.must(*start[:start.index("vllm")], *SGLANG)
    notes, log = save_and_restore(machine, source, *others)
    equal(notes, "", "the notes")
    contains(log, "Restoring from a process checkpoint")
    equal(completion(30000)[0]["text"], " Paris.")


def test_sglang_with_the_flag(machine, monkeypatch):
    # It sends requests to its own port before it is ready.
    def adapt(command):
        command = command.replace("snapshotctl", shlex.join(machine.command()[:3]))
        return command.replace("sglang serve --model-path MODEL --enable-memory-saver", shlex.join(SGLANG))

    install(machine, "sglang")
    for name, value in machine.environment.items():
        monkeypatch.setenv(name, value)
    print(manual.Session(manual.examples_of("guides/engines.md", "SGLang"), machine.folder, 1200, adapt))
    equal(completion(30000)[0]["text"], " Paris.")
