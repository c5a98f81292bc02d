# SPDX-License-Identifier: Apache-2.0
"""The guides for one machine in docs/guides, with the commands and the output of their pages.
tests/container/docker.py has those for Docker, and real-engines.py the one for SGLang."""
import json
import os
import re
import shutil
import signal

import pytest

from harness import SOURCE, check, contains, equal, namespaces, program, run, stores, wait_until
from harness.manual import Session, examples_of
from harness.plugin import needs_root

pytestmark = [needs_root, pytest.mark.usefixtures("own_network", "own_example")]

SNAPSHOTCTL = program("src/programs/snapshotctl/snapshotctl")


def steps(page, *titles):
    return [example for title in titles or [None] for example in examples_of(f"guides/{page}", title)]


STARTED = steps("any-program.md", "1. Start the program")
SAVED_TWICE = STARTED + steps("any-program.md", "2. Save it", "3. Restore it", "4. Save it again, and let it run")
ENCRYPTED = STARTED + steps("keys.md", "1. Create the keys", "2. Save and restore with them")


class Reader:
    """Follows guides. `names` has what the test puts in place of the names of a page."""

    def __init__(self, folder):
        self.folder = folder
        self.names = {"/var/lib/stasis": folder / "stasis", "/etc/stasis": folder / "etc", "/mnt": folder / "mnt",
                      "--memory 64": "--memory 4"}

    def adapt(self, command):
        for name, ours in self.names.items():
            command = command.replace(name, str(ours))
        return command

    def follow(self, examples):
        session = Session(examples, self.folder, timeout=500, adapt=self.adapt)
        print(session)
        return session


def ask(*arguments):
    return json.loads(run(SNAPSHOTCTL, "--json", *arguments).stdout)


def states():
    return {workload["name"]: workload["state"] for workload in ask("ps")["workloads"]}


def counts(session):
    return [json.loads(answer)["count"] for answer in session.outputs_of("curl")]


@pytest.fixture(name="own_example", scope="module")
def copy_of_the_example(tmp_path_factory):
    """The guides build the example, which must not write into the source."""
    example = SOURCE / "examples/counter"
    copy = shutil.copytree(example, tmp_path_factory.mktemp("guides") / "counter")
    namespaces.unshare(namespaces.MOUNT)
    run("mount", "--bind", copy, example)


@pytest.fixture(name="reader")
def reader_with_a_root(folder, monkeypatch):
    monkeypatch.setenv("PATH", os.path.dirname(SNAPSHOTCTL), prepend=":")
    monkeypatch.setenv("STASIS_ROOT", str(folder / "stasis"))
    yield Reader(folder)
    for name in states():
        run(SNAPSHOTCTL, "stop", name, check=False)


@pytest.fixture(name="bucket")
def bucket_of_the_pages(monkeypatch):
    """Its URLs name no server, so the variable keeps them from AWS."""
    with stores.Minio() as server:
        server.call("PUT", "/my-bucket")
        for name, value in {**server.environment, "AWS_ENDPOINT_URL": server.origin}.items():
            monkeypatch.setenv(name, value)
        yield server


def test_any_program(reader):
    session = reader.follow(SAVED_TWICE + steps("any-program.md", "5. Run a second copy", "Clean up"))
    equal(counts(session), [1, 2, 2], "the counts of the source and of its two copies")
    equal(states(), {"counter": "ended", "copy": "ended"})


def test_inspect_and_delete(reader):
    session = reader.follow(SAVED_TWICE + steps("manage-snapshots.md"))
    equal([re.findall(r"(?m)^snapshot +counter +(\d+)", table) for table in session.outputs_of(" gc ")],
          [["1"], ["1"]], "what gc would delete, and what it has deleted")
    equal(session.outputs_of(" delete "), ["deleted counter@2\n"])


@pytest.mark.usefixtures("bucket")
def test_a_bucket(reader):
    session = reader.follow(STARTED + steps("buckets.md"))
    equal(counts(session), [1, 2], "the counts of the source and of its copy")
    equal(ask("list")["snapshots"], [], "the snapshots on the machine")


@pytest.mark.long
def test_a_registry(reader):
    with stores.Registry() as registry:
        reader.names["registry.example"] = registry.host
        store = registry.store("snapshots")
        name, *test = steps("registries.md", "1. Name the repository, and test it")
        session = reader.follow([*STARTED, name, *test, *steps("registries.md", "2. Save and restore the workload")])
        equal(counts(session), [1, 2], "the counts of the source and of its copy")
        equal(store.versions(), ["counter.v1"])
        reader.follow([name, *steps("registries.md", "Clean up")])
        equal(store.versions(), [])


@pytest.mark.long
@pytest.mark.usefixtures("bucket")
def test_copies_with_and_without_keys(reader):
    reader.follow(SAVED_TWICE + steps("copy-snapshots.md")
                  + steps("keys.md", "1. Create the keys", "Protect snapshots that you already have"))
    equal([(one["version"], one["state"]) for one in ask("list", "--store", "s3://my-bucket/signed")["snapshots"]],
          [("1", "locked"), ("2", "locked")])


@pytest.mark.long
@pytest.mark.usefixtures("bucket")
def test_keys_and_their_rotation(reader):
    rotation = steps("rotate-keys.md", "1. Make new keys", "2. Move the snapshots to the new keys",
                     "3. Withdraw the old keys")
    inspect, listing = steps("keys.md", "3. See that the snapshot is protected")
    session = reader.follow([*ENCRYPTED, inspect, listing, *rotation, inspect])
    made = session.outputs_of("keys create") + session.outputs_of("keys rotate")
    ids = [re.findall("[0-9a-f]{16}", text) for text in made + session.outputs_of("inspect")]
    check(ids[0] != ids[1], f"expected new keys: {made}")
    equal(ids[2:], ids[:2], "the keys of the snapshot before and after the rotation")


def test_free_a_gpu(reader, monkeypatch):
    def start(title, name):
        reader.follow(steps("free-a-gpu.md", title))
        wait_until(lambda: "ready" in run(SNAPSHOTCTL, "logs", name).stdout, f"{name} to be ready")

    monkeypatch.setenv("LD_LIBRARY_PATH", program("tests/lib/fake-cuda"))
    server = f"{program('tests/cuda/cuda-workload')} --megabytes 64"
    for name in ("llama", "mistral"):  # the library is the default only with a real GPU
        reader.names[f"-- python3 serve.py {name}"] = f"--gpu-memory direct -- {server}"
    start("1. Start the first server", "llama")
    start("2. Suspend it, and start the second one", "mistral")
    equal(states(), {"llama": "suspended", "mistral": "running"})
    reader.follow(steps("free-a-gpu.md", "3. Switch back"))
    os.kill(next(one["pid"] for one in ask("ps")["workloads"] if one["name"] == "llama"), signal.SIGUSR1)
    wait_until(lambda: "ok 1" in run(SNAPSHOTCTL, "logs", "llama").stdout, "llama to find its device memory")
    reader.follow(steps("free-a-gpu.md", "Clean up"))
    equal(states(), {"llama": "ended", "mistral": "ended"})


def test_a_group(reader):
    session = reader.follow(steps("groups.md"))
    equal(re.findall(r'"count": (\d+)', "".join(session.outputs_of("curl"))), ["1", "1", "2", "2"],
          "the counts of both sources and of their copies")
    equal(ask("list")["snapshots"], [])


def test_a_server_of_your_own(reader):
    reader.follow(steps("engines.md", "A server of your own"))
    contains(run("curl", "-sSf", "localhost:8000/factor/15").stdout, '"factors": [3, 5]')
    [of_url] = [snapshot["id"] for snapshot in ask("list")["snapshots"]]
    reader.follow(steps("engines.md", "Test each restored server"))
    [of_profile] = {snapshot["id"] for snapshot in ask("list")["snapshots"]} - {of_url}
    clean_up = steps("engines.md", "Clean up")
    reader.names[clean_up[-1].command.split()[-1]] = of_profile
    reader.follow(clean_up)
    equal([snapshot["id"] for snapshot in ask("list")["snapshots"]], [of_url])


@pytest.mark.long
def test_llama_cpp(reader):
    # This build of the server lacks the libraries for larger batches.
    reader.names["llama-server"] = f"{stores.runtime('llama-server')}/bin/llama-server --threads 1 --ubatch-size 16"
    reader.names["model.gguf"] = stores.runtime("model") / "model.gguf"
    reader.follow(steps("engines.md", "llama.cpp"))
    question = json.dumps({"prompt": "The capital of France is", "n_predict": 2, "temperature": 0})
    equal(json.loads(run("curl", "-sSf", "localhost:8080/completion", "--json", question).stdout)["content"], " Paris.")
