# SPDX-License-Identifier: Apache-2.0
"""The guide to ChReK with Dynamo, from top to bottom, with the chart chrek: stories of stories.py.
Its workers are examples/workload/workload.py under the name dynamo.vllm."""
import pathlib

import checkpoints
import pictures
import product
from api import wait_until
from checkpoints import DYNAMO, HASH, NAMESPACE, pods_of, scale, wait_phase
from harness import expect
from product import wait_log
from report import story

VALUES = pathlib.Path(__file__).parent / "documents/dynamo-values.yaml"
# The second document of the guide's complete example.
REFERRING = f"""
apiVersion: nvidia.com/v1alpha1
kind: DynamoGraphDeployment
metadata: {{name: referring}}
spec:
  services:
    VllmWorker:
      replicas: 2
      extraPodSpec:
        mainContainer:
          image: {DYNAMO}
          resources: {{limits: {{nvidia.com/gpu: "1"}}}}
      checkpoint: {{enabled: true, checkpointRef: "{HASH}"}}
"""


def install(cluster):
    """The first two steps."""
    for node in cluster.nodes.values():
        node.ctr("images", "tag", "--force", pictures.full_name(product.CHECKPOINT_IMAGE), DYNAMO)
    installed = product.install(cluster, "chrek", NAMESPACE, gpus=True)
    cluster.helm("upgrade", "chrek", product.SOURCE / "deploy/helm/charts/chrek", "--namespace", NAMESPACE,
                 "--reset-then-reuse-values", "--values", VALUES)
    cluster.kubectl("wait", "--for=condition=Established", "crd", "--all")
    return installed


def apply(cluster, text):
    """No registry has the image, and its tag would make the kubelet ask one."""
    lines = [f"{line}\n{line.partition('image')[0]}imagePullPolicy: Never" if DYNAMO in line else line
             for line in text.splitlines()]
    cluster.apply("\n".join(lines), NAMESPACE)


def shown(cluster, *words):
    return cluster.kubectl("--namespace", NAMESPACE, *words).stdout


def wait_checkpoint(cluster, graph, component="VllmWorker", other_than=None):
    """The row of the graph's status, once new pods are restored."""
    def row(found):
        return found.get("status", {}).get("checkpoints", {}).get(component, {})

    return row(cluster.wait_for("dgd", graph, lambda one: row(one).get("ready") and
                                row(one)["checkpointID"] != other_than, NAMESPACE, 240))


def expect_restored(cluster, pod):
    log = wait_log(cluster, pod, "running ", NAMESPACE, 120)
    expect("loaded" not in log, f"no cold start in {log!r}")


@story
def test_guide_auto_mode(cluster, _):
    """The guide's graph: a cold worker, a checkpoint named by its hash, and the commands that look into it"""
    apply(cluster, checkpoints.GRAPH.read_text())
    first, = wait_until(lambda: pods_of(cluster, "my-llm"), "a worker", 120)
    name = wait_checkpoint(cluster, "my-llm")["checkpointName"]
    expect(len(name) == 16 and name in shown(cluster, "get", "dckpt"), f"a hash as its name, seen {name}")
    expect("loaded" in wait_log(cluster, first, "running ", NAMESPACE), "a cold start of the first")
    second, = set(scale(cluster, "my-llm", "VllmWorker", 2)) - {first}
    expect_restored(cluster, second)
    job = shown(cluster, "get", "jobs", "-l", "nvidia.com/chrek-is-checkpoint-source=true", "-o", "name").strip()
    expect(job.startswith("job.batch/checkpoint-") and "saved" in shown(cluster, "logs", job), f"seen {job!r}")
    expect(shown(cluster, "logs", "daemonset/chrek-agent"), "the log of an agent")
    expect(name in shown(cluster, "exec", second, "--", "ls", "-la", "/checkpoints"), "the snapshot in the store")
    variables = {line for line in shown(cluster, "exec", second, "--", "env").splitlines() if "DYN_CHECKPOINT" in line}
    expect(variables == {f"DYN_CHECKPOINT_HASH={name}", "DYN_CHECKPOINT_PATH=/checkpoints",
                         "DYN_CHECKPOINT_STORAGE_TYPE=pvc"}, f"seen {variables}")
    warning = product.wait_event(cluster, "my-llm", "GraphWarning", NAMESPACE)
    expect("'VllmWorker' has no readiness probe" in warning, f"seen {warning}")


@story
def test_guide_sharing(cluster, _):
    """A second graph with the same identity is restored from the checkpoint of the first"""
    apply(cluster, checkpoints.GRAPH.read_text().replace("name: my-llm", "name: second"))
    worker, = wait_until(lambda: pods_of(cluster, "second"), "a worker", 60)
    expect_restored(cluster, worker)
    cluster.kubectl("delete", "dgd", "my-llm", "second", "--namespace", NAMESPACE)


@story
def test_guide_complete_example(cluster, installed):
    """A DynamoCheckpoint and a graph that refers to it; without the snapshot, a worker starts cold"""
    cluster.kubectl("create", "secret", "generic", "hf-token-secret", "--namespace", NAMESPACE,
                    "--from-literal=HF_TOKEN=x")
    apply(cluster, checkpoints.DOCUMENT.read_text())
    wait_phase(cluster, HASH, "Ready", 180)
    expect(f"/checkpoints/{HASH}" in shown(cluster, "describe", "dckpt", HASH), "its location")
    apply(cluster, REFERRING)
    wait_until(lambda: len(pods_of(cluster, "referring")) == 2, "two workers", 60)
    restored = pods_of(cluster, "referring")
    for worker in restored:
        expect_restored(cluster, worker)
    (installed.store() / HASH).rename(installed.store() / "moved")
    third, = set(scale(cluster, "referring", "VllmWorker", 3)) - set(restored)
    log = wait_log(cluster, third, "running ", NAMESPACE, 120)
    expect("Falling back to cold start" in log and "loaded" in log, f"seen {log!r}")
    cluster.delete("dgd", "referring", NAMESPACE)


TESTS = [test_guide_auto_mode, test_guide_sharing, test_guide_complete_example]


def run_tests(cluster, report):
    installed = install(cluster)
    if not report.run_all(TESTS, cluster, installed):
        installed.print_logs()
