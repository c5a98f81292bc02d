# SPDX-License-Identifier: Apache-2.0
"""A DynamoGraphDeployment with one worker, from `kubectl apply` to a second worker that was restored:
for cluster.py --graph. Workers share a GPU: each asks for one of its shares."""
import json
import pathlib
import shutil
import time

import gpu_pods
import pod_models
from inside_network import wait_answer
from machine import Failure, wait_until

NAME = "my-llm"
WORKER = "VllmWorker"
CHART = "graphs.yaml"
SHARES = 3  # the first worker, the pod that is saved, and one more
ENTRYPOINT = pathlib.Path("/usr/local/bin/restore-entrypoint")
SELECTOR = f"nvidia.com/dynamo-graph-deployment-name={NAME}"


class Entrypoint:
    """Pods have the /usr of this machine, so that what placeholders have there has to be here."""

    def __init__(self, kit):
        self.source = kit / "libexec/restore-entrypoint"
        self.made = False

    def __enter__(self):
        if not ENTRYPOINT.exists():
            shutil.copy(self.source, ENTRYPOINT)
            self.made = True
        return self

    def __exit__(self, *_):
        if self.made:
            ENTRYPOINT.unlink(missing_ok=True)


class GraphStory:
    def __init__(self, story, bed):
        self.story, self.bed, self.model = story, bed, bed.model
        self.cluster = bed.cluster

    def manifest(self):
        spec = self.bed.spec(self.bed.server_command(), False)
        container, = spec.pop("containers")
        # The operator adds these where they belong.
        control = "snapshot-control"
        spec["volumes"] = [one for one in spec["volumes"] if one["name"] != control]
        container["volumeMounts"] = [one for one in container["volumeMounts"] if one["name"] != control]
        container["env"] = [one for one in container["env"] if one["name"] != "SNAPSHOT_CONTROL_DIR"]
        for key in ("restartPolicy", "securityContext"):
            spec.pop(key)
        del container["name"]
        return {"apiVersion": "nvidia.com/v1alpha1", "kind": "DynamoGraphDeployment", "metadata": {"name": NAME},
                "spec": {"backendFramework": "vllm", "services": {WORKER: {
                    "replicas": 1, "extraPodSpec": {**spec, "mainContainer": container},
                    "checkpoint": {"enabled": True}}}}}

    def pods(self):
        return {pod["metadata"]["name"] for pod in self.cluster.list("pods", gpu_pods.NAMESPACE, SELECTOR)
                if "deletionTimestamp" not in pod["metadata"]}

    def log(self, pod):
        return self.cluster.kubectl("logs", "--namespace", gpu_pods.NAMESPACE, pod, check=False).stdout

    def serves(self, name, seconds):
        """Its answer, and the process that gives it."""
        def running():
            pod = self.cluster.get("pod", name, gpu_pods.NAMESPACE)
            states = (pod or {}).get("status", {}).get("containerStatuses", [{"state": {}}])
            return pod if "running" in states[0]["state"] else None

        pid = self.bed.pid_of(wait_until(running, f"{name} to run", seconds, poll=0.01))
        return wait_answer(pid, self.model.tokens, seconds), pid

    def scale(self, replicas):
        """Names of the pods that are new."""
        before = self.pods()
        self.cluster.kubectl("patch", "dgd", NAME, "--namespace", gpu_pods.NAMESPACE, "--type=merge", "-p", json.dumps(
            {"spec": {"services": {WORKER: {"replicas": replicas}}}}))
        wait_until(lambda: len(self.pods()) == replicas, f"{replicas} pods", 60)
        return self.pods() - before

    def begin(self):
        """Applied: the first worker starts cold, and beside it one is saved."""
        limits = self.model.seconds
        with self.story.step("the first worker", limits["cold"] * 2):
            self.begun = time.time()
            self.bed.apply(self.manifest())
            wait_until(self.pods, "a worker", 60)
            self.first, = self.pods()
            found, self.first_pid = self.serves(self.first, limits["cold"])
            self.story.time("kubectl apply to the first worker's tokens, cold", time.time() - self.begun)
            self.story.need("the first worker answers", found, found)
        with self.story.step("its checkpoint", limits["cold"] * 2 + limits["capture"]):
            self.wait_checkpoint(limits["cold"] * 2 + limits["capture"])
            self.story.time("kubectl apply to a checkpoint that is Ready", time.time() - self.begun)

    def wait_checkpoint(self, seconds):
        def row():
            graph = self.cluster.get("dgd", NAME, gpu_pods.NAMESPACE)
            return graph.get("status", {}).get("checkpoints", {}).get(WORKER, {})

        def settled():
            name = row().get("checkpointName")
            checkpoint = self.cluster.get("dckpt", name, gpu_pods.NAMESPACE) if name else None
            phase = (checkpoint or {}).get("status", {}).get("phase")
            if phase == "Failed":
                raise Failure(checkpoint["status"]["message"])
            return checkpoint if phase == "Ready" and row().get("ready") else None

        checkpoint = wait_until(settled, "the checkpoint", seconds, poll=0.01)
        pod = self.bed.pod_of_job(checkpoint["status"]["jobName"])
        words = pod_models.parse_events(self.log(pod))
        self.warm, self.sums = words["warm"]["ids"], words["summed"]["sums"]

    def restore(self, label):
        """Another worker; it goes on with what was saved, and the first one is as it was."""
        limit = self.model.seconds["restore"]
        with self.story.step(f"{label} by scaling up", limit * 2):
            begin = time.time()
            name, = self.scale(2)
            tokens, pid = self.serves(name, limit)
            self.story.time(f"{label}: scale-up to tokens, restored", time.time() - begin)
            self.story.check(f"{label}: the tokens of the one that was saved", tokens == self.warm, tokens)
            rest = wait_answer(pid, self.model.rest)
            self.story.check(f"{label}: the same {self.model.second}", rest == self.sums, str(rest)[:16])
            self.story.check(f"{label}: it was no cold start", "warm" not in pod_models.parse_events(self.log(name)),
                             self.log(name)[-200:])
            self.story.note(f"{label}: events", self.bed.events(name))
            status = self.cluster.get("pod", self.first, gpu_pods.NAMESPACE)["status"]["containerStatuses"][0]
            self.story.check("the first worker was left alone", status["restartCount"] == 0 and
                             wait_answer(self.first_pid, self.model.tokens), status["state"])
            return name

    def show(self):
        self.begin()
        self.restore("second worker")
        with self.story.step("scaling down", 60):
            self.scale(1)
            self.first, = self.pods()
            _, self.first_pid = self.serves(self.first, 60)
        self.restore("another one")
        with self.story.step("the end", 120):
            self.cluster.delete("dgd", NAME, gpu_pods.NAMESPACE)
            wait_until(lambda: not self.pods(), "all workers to go", 60)
