# SPDX-License-Identifier: Apache-2.0
"""examples/vllm/deployment.yaml with the real vLLM: on the processor (tests/engines/cpu), and its CUDA build on the
stand-in (tests/engines/cuda)."""
import contextlib
import http.client
import json
import shutil
import threading

import servers  # before all that it makes to be found

import policy
import product
import server_images
from api import connect_inside, wait_until
from harness import contains, equal, expect, hub, safetensors, small_llama, stores
from labelled import apply, deployed, expect_replaced, expect_states, kubectl, log_of, name_of, scale, settled
from labelled import report_of, snapshot_of, state_of
from report import by_name, story
from servers import AGENT_NAMESPACE, NAMESPACE, container_of, spec_of

NAME, PORT = "qwen", 8000
QUESTION = {"model": NAME, "prompt": "The capital of France is", "max_tokens": 2, "temperature": 0, "logprobs": 3}
SMALL_LLAMA = "volumes/small-llama"
LOADING = "Loading weights took"
START_SECONDS = 1200  # for a cold start and a save, while other suites use the processors


def example(cluster, build="vllm"):
    """Its Deployment and Service, with what has to differ here. The nodes get the image, and the claims are made."""
    folder = stores.runtime(build)
    # In an image, each node would have to unpack it.
    cluster.claim_folder(build, folder, NAMESPACE)
    deployment, service = policy.documents(kubectl(cluster, "create", "--dry-run=client", "--output=json", "--filename",
                                                   product.SOURCE / "examples/vllm/deployment.yaml").stdout)
    spec, container = spec_of(deployment), container_of(deployment)
    container["image"] = cluster.load(server_images.REAL_VLLM if build == "vllm" else server_images.CUDA_ENGINE)
    container["command"][container["command"].index("/models/Qwen3-0.6B")] = "/models"
    if build == "vllm":
        cluster.claim_folder("models", folder / "model", NAMESPACE)
        del container["resources"]["limits"]["nvidia.com/gpu"]
    spec["volumes"].append({"name": "vllm", "persistentVolumeClaim": {"claimName": build}})
    container["volumeMounts"].append({"name": "vllm", "mountPath": server_images.VLLM_FOLDER, "readOnly": True})
    restricted = servers.deployment(NAME, "")
    spec["securityContext"] = spec_of(restricted)["securityContext"]
    container["securityContext"] = container_of(restricted)["securityContext"]
    return deployment, service


def use_models(cluster, deployment, volume):
    """The folder takes the place of the example's claim."""
    cluster.claim_folder(volume.name, volume, NAMESPACE)
    claim, = (one["persistentVolumeClaim"] for one in spec_of(deployment)["volumes"] if one["name"] == "models")
    claim["claimName"] = volume.name


@contextlib.contextmanager
def deployed_example(cluster, ranks=1, build="vllm"):
    deployment, service = example(cluster, build)
    if ranks > 1 or build != "vllm":
        volume = cluster.directory / SMALL_LLAMA
        small_llama.write(volume, stores.runtime(build) / "model")
        use_models(cluster, deployment, volume)
    if build != "vllm":
        container_of(deployment)["args"].append("--enforce-eager")  # the story of the flag compiles
    if ranks > 1:
        container_of(deployment)["args"] += ["--tensor-parallel-size", str(ranks)]
    try:
        apply(cluster, deployment, service)
        yield deployment
    finally:
        kubectl(cluster, "delete", "deployment,service", NAME, "--ignore-not-found")


def request(cluster, address, path, body=None):
    """The JSON of an answer. It is asked from a node, where the address of a Service leads somewhere."""
    connection = http.client.HTTPConnection(address, PORT)
    connection.sock = connect_inside(cluster.nodes["n1"].holder.pid, (address, PORT))
    try:
        connection.sock.settimeout(START_SECONDS)
        connection.request("POST" if body else "GET", path, body and json.dumps(body),
                           {"Content-Type": "application/json"})
        answer = connection.getresponse()
        if answer.status != 200:
            raise http.client.HTTPException(f"{path}: status {answer.status}: {answer.read(300)}")
        return json.load(answer)
    finally:
        connection.close()


def completion(cluster, address):
    """Its text and log-probabilities."""
    return json.dumps(request(cluster, address, "/v1/completions", QUESTION)["choices"])


def service_address(cluster):
    return cluster.get("service", NAME, NAMESPACE)["spec"]["clusterIP"]


def try_completion(cluster, address):
    """None while a Service has no endpoint."""
    try:
        return completion(cluster, address)
    except ConnectionRefusedError:
        return None


class Client:
    """Asks the Service ten times a second, each time over a new connection, and repeats nothing. A completion
    takes much processor time, so most requests are for the list of models."""

    def __init__(self, cluster):
        self.cluster, self.address = cluster, service_address(cluster)
        self.count, self.answers, self.errors = 0, set(), []
        self.alone = threading.Lock()  # in a batch with another request, the roundings are different
        self.closed = threading.Event()
        self.thread = threading.Thread(target=self.run)

    def __enter__(self):
        self.answers.add(wait_until(lambda: try_completion(self.cluster, self.address), "an endpoint of the Service"))
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.closed.set()
        self.thread.join()

    def complete(self, address):
        with self.alone:
            self.answers.add(completion(self.cluster, address))

    def run(self):
        while not self.closed.wait(0.1):
            self.count += 1
            try:
                if self.count % 30:
                    request(self.cluster, self.address, "/v1/models")
                else:
                    self.complete(self.address)
            except Exception as error:  # whatever it is, the request is lost
                self.errors.append(f"request {self.count}: {error!r}")


def expect_one_cold_start(cluster, client, pods, length):
    """Each of the pods answers, with this length of its context."""
    expect_states(cluster, pods, "saved", "restored", "restored")
    for pod in pods:
        equal(LOADING in log_of(cluster, pod), state_of(pod) == "saved", f"whether {name_of(pod)} has loaded a model")
        client.complete(pod["status"]["podIP"])
        equal(request(cluster, pod["status"]["podIP"], "/v1/models")["data"][0]["max_model_len"], length)
    print(f"# Ready after {sorted((round(servers.seconds_until_ready(pod)), state_of(pod)) for pod in pods)}")


def expect_copy_on_other_node(bench, ranks, build="vllm"):
    """Returns the completion that both pods give, and their logs."""
    cluster = bench.cluster
    with deployed_example(cluster, ranks, build):
        source, = settled(cluster, NAME, START_SECONDS)
        expect_states(cluster, [source], "saved")
        contains(log_of(cluster, source), LOADING)
        contains(log_of(cluster, source), f"world_size={ranks} rank={ranks - 1}")
        contains(log_of(cluster, source).partition("POST /checkpoint/prepare")[2], "POST /checkpoint/restore")
        python, = stores.runtime(build).glob("bin/python3.1?")
        contains((servers.process_of(cluster, source, python.name) / "environ").read_text(), "VLLM_NO_USAGE_STATS=1")
        name = name_of(snapshot_of(cluster, source, state="Ready"))
        expect(f"{name}.v1" in bench.store(NAMESPACE).versions(), "the snapshot in the bucket")
        equal(cluster.list("pvc", AGENT_NAMESPACE), [], "claims for snapshots")
        right = completion(cluster, source["status"]["podIP"])

        cluster.kubectl("cordon", source["spec"]["nodeName"])
        try:
            copy, = scale(cluster, NAME, 2, START_SECONDS)
        finally:
            cluster.kubectl("uncordon", source["spec"]["nodeName"])
        expect_states(cluster, [copy], "restored")
        expect(LOADING not in log_of(cluster, copy), "no cold start")
        equal(completion(cluster, copy["status"]["podIP"]), right)
        return right, [log_of(cluster, pod) for pod in (source, copy)]


@story
def test_vllm_cuda(bench):
    """The example's vLLM, in its CUDA build, is saved with its label, and has the same weights on the other node"""
    _, (source, copy) = expect_copy_on_other_node(bench, ranks=1, build="cuda-vllm")
    weights = small_llama.weights_on_device(source)
    equal([total for _, total in weights], [small_llama.sum_of(bench.cluster.directory / SMALL_LLAMA)], "their sum")
    equal(small_llama.weights_on_device(copy), weights, "the weights of the copy")


def test_vllm_ranks(bench):
    """The example's vLLM is saved with two ranks and its label, and the other node gives the same log-probabilities"""
    choice, = json.loads(expect_copy_on_other_node(bench, ranks=2)[0])
    expect(len(set(choice["logprobs"]["top_logprobs"][0].values())) > 1, f"weights that matter in {choice}")


@by_name  # in the suite engines-long
def test_vllm_rollout(bench):
    """The example's vLLM is saved once and restored twice, also after a new argument. A client loses no request"""
    cluster = bench.cluster
    with deployed_example(cluster) as deployment:
        source, = settled(cluster, NAME, START_SECONDS)
        first = name_of(snapshot_of(cluster, source, state="Ready"))
        with Client(cluster) as client:
            pods = [source, *scale(cluster, NAME, 3, START_SECONDS)]
            equal({pod["spec"]["nodeName"] for pod in pods}, {"n1", "n2"})
            expect_one_cold_start(cluster, client, pods, 8192)

            deployment["spec"]["replicas"] = 3
            container_of(deployment)["args"] += ["--max-model-len", "4096"]
            apply(cluster, deployment)
            later = settled(cluster, NAME, START_SECONDS)
            expect_one_cold_start(cluster, client, later, 4096)
            second = name_of(snapshot_of(cluster, later[0], state="Ready", restores=2, coldStarts=1))
            expect(second != first, "another snapshot")
            for pod in pods:
                cluster.wait_gone("pod", name_of(pod), NAMESPACE)
    equal(client.errors, [], f"errors in {client.count} requests")
    equal(len(client.answers), 1, f"different answers in {client.answers}")
    contains(client.answers.pop(), " Paris.")
    print(f"# the client has sent {client.count} requests")


def answers(cluster):
    """Of all pods, which have to agree: the completion, and the prompt that the chat template makes."""
    chat = {"model": NAME, "messages": [{"role": "user", "content": "Hello"}]}
    seen, = {(completion(cluster, pod["status"]["podIP"]),
              tuple(request(cluster, pod["status"]["podIP"], "/tokenize", chat)["tokens"]))
             for pod in servers.pods_of(cluster, NAME)}
    return seen


def expect_new_model(cluster, file):
    """Returns the answers of the next source and its copy."""
    scale(cluster, NAME, 0)
    source = expect_replaced(cluster, NAME, "model-changed", START_SECONDS)
    contains(report_of(source)["whyOutdated"]["message"], file)
    print(f"# {report_of(source)['whyOutdated']['message']}")
    return answers(cluster)


@by_name  # in the suite engines-long
def test_vllm_model(bench):
    """vLLM is restored after a new commit in its cache, but never with an earlier chat template or weights"""
    cluster, volume = bench.cluster, bench.cluster.directory / "volumes/vllm-models"
    model, repository = volume / "plain", volume / "hub/models--org--small"
    shutil.copytree(stores.runtime("vllm") / "model", model)
    hub.download(repository, "first", model)
    deployment, _ = example(cluster)
    use_models(cluster, deployment, volume)
    container = container_of(deployment)
    container["command"][container["command"].index("/models")] = "org/small"
    container["env"] = [{"name": "HF_HOME", "value": "/models"}]
    del container["lifecycle"]
    with deployed(cluster, deployment):
        source, = settled(cluster, NAME, START_SECONDS)
        snapshot_of(cluster, source, state="Ready")
        first = answers(cluster)

        scale(cluster, NAME, 0)
        (model / "README.md").write_text("new")
        hub.download(repository, "second", model)
        expect_states(cluster, scale(cluster, NAME, 1, START_SECONDS), "restored")
        equal(answers(cluster), first)

        (model / "chat_template.jinja").write_text("Question: {{ messages[0].content }}")
        hub.download(repository, "third", model)
        second = expect_new_model(cluster, "chat_template.jinja")
        equal([before == now for before, now in zip(first, second)], [True, False], "equal completion and prompt")

        safetensors.clear(model / "model.safetensors", "model.layers.3.mlp.down_proj.weight")
        hub.download(repository, "fourth", model)
        third = expect_new_model(cluster, "model.safetensors")
        expect(third[0] != second[0], "another completion")

        # A plain folder has no hashes, and a snapshot with its weights has no references.
        scale(cluster, NAME, 0)
        container["command"][container["command"].index("org/small")] = "/models/plain"
        deployment["spec"]["template"]["metadata"]["annotations"] = {"nvidia.com/snapshot-model": "none"}
        apply(cluster, deployment)
        source, = settled(cluster, NAME, START_SECONDS)
        snapshot_of(cluster, source, state="Ready")
        equal(answers(cluster), third)
        shutil.copy(stores.runtime("vllm") / "model/model.safetensors", model)
        equal(expect_new_model(cluster, "/models/plain/model.safetensors"), second)


@by_name  # in the suite engines-long
def test_vllm_cache(bench):
    """Ten restores of vLLM need no new version, although its caches change. A changed module of Python does"""
    cluster, volume = bench.cluster, bench.cluster.directory / "volumes/vllm-shared"
    shutil.copytree(stores.runtime("vllm") / "cache", volume / "written")
    (volume / "modules").mkdir()
    (volume / "modules/sitecustomize.py").write_text("VERSION = 1")
    cluster.claim_folder(volume.name, volume, NAMESPACE)
    models = cluster.directory / "volumes/vllm-hub"
    hub.download(models / "hub/models--org--small", "first", stores.runtime("vllm") / "model")
    other_model = volume / "other-model"
    other_model.mkdir()
    shutil.copy(stores.runtime("vllm") / "model/config.json", other_model)
    deployment, _ = example(cluster)
    use_models(cluster, deployment, models)
    container = container_of(deployment)
    container["command"][container["command"].index("/models")] = "org/small"
    spec_of(deployment)["volumes"].append({"name": "shared", "persistentVolumeClaim": {"claimName": volume.name}})
    container["volumeMounts"] += [
        {"name": "shared", "subPath": "written", "mountPath": f"{server_images.VLLM_FOLDER}/cache"},
        {"name": "shared", "subPath": "modules", "mountPath": "/modules"}]
    container["env"] = [{"name": "PYTHONPATH", "value": "/modules"}, {"name": "HF_HOME", "value": "/models"}]
    container["args"] = []
    del container["lifecycle"]
    cached = [file for file in (volume / "written").rglob("*") if file.is_file()]
    expect(cached, "files in the cache of the installation")
    with deployed(cluster, deployment):
        source, = settled(cluster, NAME, START_SECONDS)
        name, first = name_of(snapshot_of(cluster, source, state="Ready")), answers(cluster)
        for number in range(10):
            scale(cluster, NAME, 0)
            for file in cached:  # as the pods of other models and versions do
                file.write_bytes(file.read_bytes() + b" ")
                file.with_name(f"{number}-{file.name}").write_text("new")
            hub.download(models / f"hub/models--org--other-{number}", "first", other_model)
            (volume / f"modules/job-{number}.log").write_text("done")
            expect_states(cluster, scale(cluster, NAME, 1, START_SECONDS), "restored")
            equal(answers(cluster), first)
        snapshot_of(cluster, source, state="Ready", restores=10, coldStarts=1)
        equal([one for one in bench.store(NAMESPACE).versions() if one.startswith(name)], [f"{name}.v1"], "versions")

        scale(cluster, NAME, 0)
        (volume / "modules/sitecustomize.py").write_text("VERSION = 2")
        later = expect_replaced(cluster, NAME, "file-changed", START_SECONDS)
        contains(report_of(later)["whyOutdated"]["message"], "/modules/sitecustomize.py")


@by_name  # in the suite engines-long, with a cluster of its own
def test_vllm_azure(bench):
    """The example's vLLM is saved with its label, and restored on the other node from a container of Azurite"""
    contains(expect_copy_on_other_node(bench, ranks=1)[0], " Paris.")
    expect(sum(bench.counted(node, "received_bytes", "restore", "prefetch") for node in ("n1", "n2")) > 100 << 20,
           "the snapshot to come from the store")


TESTS = [test_vllm_cuda, test_vllm_ranks, test_vllm_rollout, test_vllm_model, test_vllm_cache]
