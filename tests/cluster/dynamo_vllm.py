#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The complete example of the guide to ChReK with Dynamo, with Dynamo's real worker and frontend and the CUDA build of
the vLLM that it pins (tests/engines/cuda). TAP."""
import json
import pathlib
import sys

sys.dont_write_bytecode = True
import product  # noqa: E402, F401  (first: it makes the next to be found)
import bed  # noqa: E402
import checkpoints  # noqa: E402
import driver  # noqa: E402
import dynamo  # noqa: E402
import dynamo_guide  # noqa: E402
import images  # noqa: E402
import policy  # noqa: E402
import server_images  # noqa: E402
import shapes  # noqa: E402
import suite  # noqa: E402
from api import wait_until  # noqa: E402
from checkpoints import NAMESPACE, pods_of  # noqa: E402
from harness import contains, equal, expect, small_llama, stores  # noqa: E402

IMAGE = "localhost/dynamo-vllm:1"
MODEL = "/models"
START_SECONDS = 1200
# In the image, each node would have to unpack the wheels.
VOLUMES = [{"name": name, "persistentVolumeClaim": {"claimName": name}} for name in ("engine", "model")]
MOUNTS = [{"name": "engine", "mountPath": server_images.VLLM_FOLDER, "readOnly": True},
          {"name": "model", "mountPath": MODEL, "readOnly": True}]


def prepare(cluster):
    """The image, the claims, and what the guide takes for granted: a secret and an etcd."""
    engine, archive = stores.runtime("cuda-dynamo"), cluster.directory / "dynamo-vllm.tar"
    recipe = server_images.cuda_engine_recipe()
    recipe.layers.append(images.tar_of([("bin/etcd", pathlib.Path(cluster.programs.path("etcd")).read_bytes())]))
    recipe.environment.append("VLLM_USE_FLASHINFER_SAMPLER=0")  # this vLLM would need nvcc for it
    images.write_archive(recipe, IMAGE, archive)
    cluster.load(IMAGE, archive)
    small_llama.write(cluster.directory / "volumes/model", engine / "model")
    cluster.claim_folder("model", cluster.directory / "volumes/model", NAMESPACE)
    cluster.claim_folder("engine", engine, NAMESPACE)
    cluster.kubectl("create", "secret", "generic", "hf-token-secret", "--namespace", NAMESPACE,
                    "--from-literal=HF_TOKEN=x")
    etcd = {"containers": [{"name": "main", "image": IMAGE, "command": dynamo.ETCD}]}
    shapes.apply(cluster, NAMESPACE, {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "etcd"}, "spec": etcd})
    cluster.wait_pod("etcd", NAMESPACE, 180)


def parse(cluster, text):
    document, = policy.documents(cluster.kubectl("create", "--dry-run=client", "--output=json", "--filename=-",
                                                 input=text).stdout)
    return document


def adapt(spec, container, ranks):
    spec["volumes"] = VOLUMES
    container |= {"image": IMAGE, "volumeMounts": MOUNTS, "resources": {"limits": {driver.RESOURCE: str(ranks)}}}


def create_checkpoint(cluster, name, ranks, *arguments):
    checkpoint = parse(cluster, checkpoints.DOCUMENT.read_text())
    checkpoint["metadata"]["name"] = name
    checkpoint["spec"]["identity"] |= {"model": name, "tensorParallelSize": ranks}
    spec = checkpoint["spec"]["job"]["podTemplateSpec"]["spec"]
    container, = spec["containers"]
    adapt(spec, container, ranks)
    for flag, value in ("--model", MODEL), ("--tensor-parallel-size", str(ranks)):
        container["args"][container["args"].index(flag) + 1] = value
    container["args"] += arguments
    shapes.apply(cluster, NAMESPACE, checkpoint)


def create_graph(cluster, name, ranks):
    """The guide's graph, with a frontend."""
    graph = parse(cluster, dynamo_guide.REFERRING)
    graph["metadata"] = {"name": name}
    etcd = cluster.get("pod", "etcd", NAMESPACE)["status"]["podIP"]
    graph["spec"]["envs"] = [{"name": "ETCD_ENDPOINTS", "value": f"http://{etcd}:2379"},
                             {"name": "DYN_EVENT_PLANE", "value": "zmq"}]
    services = graph["spec"]["services"]
    services["Frontend"] = {"componentType": "frontend", "extraPodSpec": {
        "volumes": VOLUMES, "mainContainer": {"image": IMAGE, "volumeMounts": MOUNTS}}}
    worker = services["VllmWorker"]
    worker["componentType"] = "worker"
    worker["checkpoint"]["checkpointRef"] = name
    adapt(worker["extraPodSpec"], worker["extraPodSpec"]["mainContainer"], ranks)
    shapes.apply(cluster, NAMESPACE, graph)


def complete(cluster, address):
    """None while the frontend knows no worker."""
    question = {"model": MODEL, "prompt": "The capital of France is", "max_tokens": 4, "ignore_eos": True}
    done = cluster.nodes["n1"].run("curl", "--silent", "--fail", "--max-time", "300", "--json", json.dumps(question),
                                   f"http://{address}:8000/v1/completions", check=False, timeout=330)
    return json.loads(done.stdout) if done.returncode == 0 else None


def expect_two_copies(cluster, name, ranks, *arguments):
    """Returns the weights that the source and both copies have on their GPUs."""
    create_checkpoint(cluster, name, ranks, *arguments)
    status = cluster.wait_for("dckpt", name, lambda one: one.get("status", {}).get("phase") in ("Ready", "Failed"),
                              NAMESPACE, START_SECONDS)["status"]
    source = cluster.kubectl("logs", "--namespace", NAMESPACE, f"job/{status['jobName']}").stdout
    equal(status["phase"], "Ready", f"the phase of {status}, after {source[-3000:]}")
    contains(source, "Loading weights took", f"world_size={ranks} rank={ranks - 1}")
    weights = small_llama.weights_on_device(source)
    equal(len(weights), ranks, f"the parts of the model in {weights}")

    create_graph(cluster, name, ranks)
    cluster.wait_for("dgd", name, bed.is_ready, NAMESPACE, 300)
    workers = [pod for pod in pods_of(cluster, name) if "frontend" not in pod]
    equal(len(workers), 2, f"workers in {workers}")
    address = cluster.get("service", f"{name}-frontend", NAMESPACE)["spec"]["clusterIP"]
    before = {pod: len(cluster.logs_so_far(pod, NAMESPACE)) for pod in workers}

    def both_have_answered():
        answer = complete(cluster, address)
        expect(not answer or answer["usage"]["completion_tokens"] == 4, f"four tokens, seen {answer}")
        return answer and all(len(weights_since(pod)) == ranks for pod in workers)

    def weights_since(pod):
        return small_llama.weights_on_device(cluster.logs_so_far(pod, NAMESPACE)[before[pod]:])

    wait_until(both_have_answered, "an answer of each worker", 300)
    for pod in workers:
        expect("Loading weights took" not in cluster.logs_so_far(pod, NAMESPACE), f"no cold start of {pod}")
        equal(weights_since(pod), weights, f"the weights of {pod}")
    cluster.delete("dgd", name, NAMESPACE)
    wait_until(lambda: not pods_of(cluster, name), "the end of the graph's pods", 180)
    return weights


def test_worker(cluster):
    """Dynamo's worker is saved by a DynamoCheckpoint, and two restored ones answer through the frontend"""
    (_, total), = expect_two_copies(cluster, "one-rank", 1)
    equal(total, small_llama.sum_of(cluster.directory / "volumes/model"), "the sum of the weights")


def test_nixl(cluster):
    """A worker with NIXL is refused, and the DynamoCheckpoint says why"""
    connector = json.dumps({"kv_connector": "NixlConnector", "kv_role": "kv_both"})
    create_checkpoint(cluster, "nixl", 1, "--kv-transfer-config", connector)
    checkpoints.wait_failed(cluster, "nixl", "KV connector")


def test_two_ranks(cluster):
    """A worker with two ranks, whose GPUs could share memory by multicast, is saved and restored, too"""
    for node in cluster.nodes.values():
        node.driver.count = 2
        node.restart_kubelet()
        node.set_driver(node.driver.build)
        cluster.wait_for("node", node.name, lambda one: one["status"]["allocatable"][driver.RESOURCE] == "2")
    expect_two_copies(cluster, "two-ranks", 2, "--enforce-eager")


def run(cluster, report):
    installed = dynamo_guide.install(cluster)
    prepare(cluster)
    if not report.run_all((test_worker, test_two_ranks, test_nixl), cluster):
        installed.print_logs()
        for pod in cluster.list("pods", NAMESPACE):
            name = pod["metadata"]["name"]
            print(f"# {name}: " + cluster.logs_so_far(name, NAMESPACE)[-3000:].replace("\n", "\n# "))


if __name__ == "__main__":
    sys.exit(suite.main(__doc__, run))
