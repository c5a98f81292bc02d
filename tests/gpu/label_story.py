# SPDX-License-Identifier: Apache-2.0
"""A Deployment of a stock `vllm serve`, without and with the one label and a bucket: for cluster.py --label.

vLLM reserves nearly all of the GPU by default, so there is one pod at a time. Each time counts from the start of the
kubectl that leads to the pod. Requests come from the node, and only when the pod is Ready, as those of a Service do.
"""
import concurrent.futures
import dataclasses
import http.client
import json
import pathlib
import time
from collections.abc import Callable
from typing import Any

import api
import gpu_pods
import labelled
import pod_bucket
import pod_models
import vllm_server
from gpu_pods import NAMESPACE
from machine import Failure, wait_until
from processor_use import note_processor_use

NAME = "llm"
CHART = "label.yaml"
PORT = 8000
LINK_GBIT = 25
STARTED = "Application startup complete"  # uvicorn prints it, once in a cold start
POLL_SECONDS = 0.05
COLD_SECONDS, SAVE_SECONDS, RESTORE_SECONDS, END_SECONDS = 280, 150, 120, 60
# Shorter than a block of the prefix cache: a cached prefix is computed with other roundings.
QUESTIONS = ((vllm_server.PROMPT, 32), (vllm_server.OTHER_PROMPT, 64))
REQUESTS, CLIENTS, PROMPT_TOKENS, ANSWER_TOKENS = 64, 16, 512, 64  # of the traffic
VARIABLES = {
    # The machine has no network, and the kit no sources of FlashInfer's kernels.
    "HF_HUB_OFFLINE": "1", "VLLM_NO_USAGE_STATS": "1", "VLLM_USE_FLASHINFER_SAMPLER": "0",
    # The profile sets them in the source. They are part of the key of vLLM's compile cache, so all pods need them.
    "VLLM_ALLREDUCE_USE_SYMM_MEM": "0", "VLLM_FLASHINFER_ALLREDUCE_BACKEND": "trtllm",
    # Beside vLLM's own cache, on the volume that the pods share.
    "TRITON_CACHE_DIR": "/root/.cache/triton", "TORCHINDUCTOR_CACHE_DIR": "/root/.cache/inductor",
}

Object = dict[str, Any]


class StockVllm(pod_models.Vllm):
    """With the program `vllm` that pip would install."""

    programs: list[str] = []
    stand_in_program = "stand-in-engine.py"

    def prepare(self, story: Any, work: pathlib.Path, python: str) -> None:
        super().prepare(story, work, python)
        program = self.folder / "bin/vllm"
        program.parent.mkdir()
        program.write_text(f"#!{python}\nfrom vllm.entrypoints.cli.main import main\n"
                           "if __name__ == '__main__':\n    main()\n")
        program.chmod(0o755)

    def command(self, *_: Any) -> list[str]:
        return ["vllm", "serve", "/vllm/model", "--load-format", "dummy", *self.options]


@dataclasses.dataclass
class Served:
    """A pod that has answered."""

    name: str
    address: str
    seconds: float  # until its first answer
    answers: list[Object]


class LabelStory:
    def __init__(self, story: Any, bed: gpu_pods.Bed, bucket: pod_bucket.Bucket, variables: dict[str, str]) -> None:
        self.story, self.bed, self.bucket, self.cluster = story, bed, bucket, bed.cluster
        self.variables = variables
        self.caches = bed.work / "caches"
        self.caches.mkdir()

    # The Deployment

    def paths(self) -> list[tuple[str, Any, str]]:
        """What pods see of the machine: (name, path here, path there)."""
        paths = [*self.bed.folders(), ("caches", self.caches, "/root/.cache")]
        if isinstance(self.bed.gpu, gpu_pods.StandIn):
            # By this file the entry point knows that a container has a GPU. The stand-in's has another name.
            paths.append(("nvidiactl", self.bed.gpu.each[0], "/dev/nvidiactl"))
        return paths

    def container(self) -> Object:
        machine = self.bed.gpu.environment
        variables = {**machine, "PATH": f"/vllm/bin:{machine['PATH']}", "PYTHONPATH": "/vllm/site", **VARIABLES,
                     **({} if self.bed.direct else {"STASIS_GPU_MEMORY": "driver"}), **self.variables}
        mounts = [{"name": name, "mountPath": there, "readOnly": name != "caches"} for name, _, there in self.paths()]
        return {"name": "main", "image": gpu_pods.IMAGE, "imagePullPolicy": "Never",
                "command": self.bed.server_command(),
                "env": [{"name": name, "value": value} for name, value in variables.items()],
                "readinessProbe": {"httpGet": {"path": "/health", "port": PORT}, "periodSeconds": 1,
                                   "timeoutSeconds": 5},
                "resources": {"limits": {"nvidia.com/gpu": "1"}},
                "volumeMounts": [*mounts, {"name": "shm", "mountPath": "/dev/shm"}]}

    def manifest(self, with_label: bool) -> Object:
        volumes = [{"name": name, "hostPath": {"path": str(path)}} for name, path, _ in self.paths()]
        # The cluster has no DNS server, for which each lookup would wait.
        spec = {"containers": [self.container()], "dnsPolicy": "Default", "terminationGracePeriodSeconds": 5,
                "volumes": [*volumes, {"name": "shm", "emptyDir": {"medium": "Memory"}}]}
        made = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": NAME},
                "spec": {"replicas": 1, "selector": {"matchLabels": {"app": NAME}},
                         "template": {"metadata": {"labels": {"app": NAME}}, "spec": spec}}}
        return labelled.with_label(made) if with_label else made

    def kubectl(self, *arguments: str, **options: Any) -> str:
        return self.cluster.kubectl("--namespace", NAMESPACE, *arguments, **options).stdout

    def policy_works(self) -> bool:
        """It does so some moments after its object exists."""
        template = self.manifest(True)["spec"]["template"]
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {**template["metadata"], "name": "trial"},
               "spec": template["spec"]}
        admitted = self.kubectl("create", "--dry-run=server", "--output=json", "--filename=-", input=json.dumps(pod))
        return "initContainers" in json.loads(admitted)["spec"]

    # Its pod

    def pods(self) -> list[Object]:
        return self.cluster.list("pods", NAMESPACE, f"app={NAME}")

    def wait_pod(self, condition: Callable[[Object], bool]) -> Object:
        """The step sets the limit."""
        def found() -> Object | None:
            for pod in self.pods():
                if any(one["restartCount"] for one in pod["status"].get("containerStatuses", [])):
                    raise Failure(f"the container of {labelled.name_of(pod)} has ended")
                if condition(pod):
                    return pod
            return None

        return wait_until(found, "the pod", 3600, POLL_SECONDS)

    def log(self, served: Served) -> str:
        return self.cluster.logs_so_far(served.name, NAMESPACE)

    def complete(self, address: str, prompt: list[int], count: int) -> Object:
        body = {"prompt": prompt, "max_tokens": count, "temperature": 0, "logprobs": 1, "ignore_eos": True}
        connection = http.client.HTTPConnection(address, PORT)
        connection.sock = api.connect_inside(self.cluster.nodes["n1"].holder.pid, (address, PORT))
        connection.sock.settimeout(120)  # a first request may compile kernels
        try:
            connection.request("POST", "/v1/completions", json.dumps(body), {"content-type": "application/json"})
            reply = connection.getresponse()
            text = reply.read()
        finally:
            connection.close()
        if reply.status != 200:
            raise Failure(f"status {reply.status}: {text[:300]!r}")
        found = json.loads(text)["choices"][0]["logprobs"]
        if len(found["tokens"]) != count:
            raise Failure(f"{len(found['tokens'])} tokens instead of {count}")
        return {"tokens": found["tokens"], "log-probabilities": found["token_logprobs"]}

    def start(self, label: str, create: Callable[[], Any]) -> Served:
        begin = time.monotonic()
        create()
        self.wait_pod(lambda pod: any("running" in one["state"] for one in pod["status"].get("containerStatuses", [])))
        running = time.monotonic() - begin
        pod = self.wait_pod(api.is_ready)
        ready = time.monotonic() - begin
        address = pod["status"]["podIP"]
        first = self.complete(address, *QUESTIONS[0])
        seconds = time.monotonic() - begin
        for what, value in (("container running", running), ("Ready", ready), ("answer", seconds)):
            self.story.time(f"{label}: pod created to {what}", value)
        others = [self.complete(address, *question) for question in QUESTIONS[1:]]
        return Served(labelled.name_of(pod), address, seconds, [first, *others])

    def traffic(self, label: str, served: Served) -> None:
        """Afterwards it has to answer as before."""
        def ask(number: int) -> Object:
            return self.complete(served.address, [100 + number + step for step in range(PROMPT_TOKENS)], ANSWER_TOKENS)

        begin = time.monotonic()
        with concurrent.futures.ThreadPoolExecutor(CLIENTS) as pool:
            list(pool.map(ask, range(REQUESTS)))
        self.story.time(f"{label}: {REQUESTS} requests of {CLIENTS} clients", time.monotonic() - begin)
        self.story.check(f"{label}: the same answer after traffic",
                         self.complete(served.address, *QUESTIONS[0]) == served.answers[0])

    def end(self, label: str, served: Served, *command: str) -> None:
        """Frees the GPU. The log would go with the pod."""
        with self.story.step(f"{label}: its end", END_SECONDS):
            with open(self.story.out / "pods.log", "a", encoding="utf-8") as file:
                file.write(f"== {label}\n{self.log(served)}\n")
            self.kubectl(*command)
            wait_until(lambda: not self.pods(), "the pod to be gone", END_SECONDS, POLL_SECONDS)

    def expect_result(self, label: str, served: Served, state: str) -> Object:
        """Returns the agent's report."""
        report = labelled.report_of(self.wait_pod(lambda pod: labelled.state_of(pod) in labelled.RESULTS))
        self.story.note(f"{label}: events", [text for text in self.bed.events(served.name)
                                             if not text.startswith(("Scheduled", "Pulled", "Created", "Started"))])
        self.story.need(f"{label}: the agent reports it as {state}", report["state"] == state, report)
        self.story.check(f"{label}: unprivileged", self.bed.is_unprivileged(served.name))
        return report

    def expect_phases(self, label: str, operation: str, before: dict[str, float], *wanted: str) -> None:
        """The agent counts them when an operation ends."""
        def new() -> dict[str, float]:
            return {name: seconds - before.get(name, 0) for name, seconds in self.bed.phases(operation).items()
                    if seconds != before.get(name)}

        phases = wait_until(new, f"the phases of the {operation}", 20)
        self.story.check(f"{label}: the {operation} had the phases {' and '.join(wanted)}", set(wanted) <= set(phases))
        self.story.note(f"{label}: phases", " ".join(f"{name} {seconds:.2f}" for name, seconds in phases.items()))

    # The story

    def start_cold(self, label: str) -> None:
        with self.story.step(label, COLD_SECONDS):
            served = self.start(label, lambda: self.bed.apply(self.manifest(False)))
            self.story.check(f"{label}: Stasis left it alone", "initContainers" not in self.pods()[0]["spec"])
            self.traffic(label, served)
        self.end(label, served, "delete", "deployment", NAME)

    def check_snapshot(self, report: Object) -> None:
        found = self.bucket.manifest()
        hooks = found.get("hooks", {})
        recipe = hooks.get("recipe", {})
        self.story.check("the snapshot has the profile of vLLM", recipe.get("engine") == "vllm", recipe.get("engine"))
        self.story.check("the canary compares the answers", hooks.get("answer", {}).get("exact"), hooks.get("answer"))
        # A process that has only initialized CUDA is always "staged".
        paths = {process["memory_path"] for process in found["cuda"]["processes"]}
        self.story.check("path of the device memory", ("direct" in paths) == self.bed.direct, paths)
        self.story.note("snapshot", f"{report['bytes'] / 1e9:.2f} GB, {self.bucket.size() / 1e9:.2f} in the bucket")

    def save_first(self, label: str) -> tuple[Served, str]:
        """Returns the source, and the id of its snapshot."""
        with self.story.step(label, COLD_SECONDS + SAVE_SECONDS):
            source = self.start(label, lambda: self.bed.apply(self.manifest(True)))
            report = self.expect_result(label, source, "saved")
            self.story.check(f"{label}: it was a cold start", STARTED in self.log(source))
            self.expect_phases(label, "checkpoint", {}, "canary")
            self.traffic(label, source)
            self.cluster.wait_for("autosnapshot", report["id"],
                                  lambda one: one.get("status", {}).get("state") == "Ready", NAMESPACE)
            self.check_snapshot(report)
        self.end(label, source, "scale", f"deployment/{NAME}", "--replicas=0")
        return source, report["id"]

    def restore(self, label: str, source: Served, cached: bool = False) -> None:
        with self.story.step(label, RESTORE_SECONDS):
            if not cached:
                self.bucket.empty_cache()
            before, received = self.bed.phases("restore"), self.bed.bytes_received()
            with note_processor_use(self.story, label):
                copy = self.start(label, lambda: self.kubectl("scale", f"deployment/{NAME}", "--replicas=1"))
            self.expect_result(label, copy, "restored")
            self.story.check(f"{label}: it was no cold start", STARTED not in self.log(copy))
            self.expect_phases(label, "restore", before, "canary", *["device memory"] * self.bed.direct)
            share = (self.bed.bytes_received() - received) / self.bucket.size()
            self.story.check(f"{label}: share of the bucket that it read", share < 0.1 if cached else share > 0.9,
                             f"{share:.2f}")
            for part in ("tokens", "log-probabilities"):
                ours, theirs = ([answer[part] for answer in one.answers] for one in (copy, source))
                self.story.check(f"{label}: the {part} of the source", ours == theirs,
                                 ours[0][:4] if ours == theirs else f"{ours} instead of {theirs}")
            self.traffic(label, copy)
        self.end(label, copy, "scale", f"deployment/{NAME}", "--replicas=0")

    def show(self) -> None:
        with self.story.step("the agent, the operator and the policy", 120):
            self.bucket.install(CHART)
            self.kubectl("wait", "--for=condition=Available", "deployments", "--all", "--timeout=60s")
            wait_until(self.policy_works, "the policy", 60)
        self.story.note("command", " ".join(self.bed.server_command()))
        self.start_cold("no label, empty compile caches")
        source, snapshot = self.save_first("first pod with the label, filled compile caches")
        self.restore("new pod", source)
        refusal = self.bucket.limit(LINK_GBIT)
        if refusal:
            self.story.note(f"{LINK_GBIT} Gbit/s", f"not measured: {refusal}")
        self.restore("new pod, again" if refusal else f"new pod, {LINK_GBIT} Gbit/s", source)
        self.restore("new pod, from the cache", source, cached=True)
        with self.story.step("the AutoSnapshot", 30):
            status = self.cluster.wait_for("autosnapshot", snapshot, lambda one: one["status"].get("restores") == 3,
                                           NAMESPACE)["status"]
            self.story.check("it has counted three restores and one cold start", status["coldStarts"] == 1, status)
            self.kubectl("delete", "deployment", NAME)
        # Last, because it matters least. It takes less time than the source, which was also saved.
        label = "no label, filled compile caches"
        if self.story.seconds_left() > source.seconds + 20:
            self.start_cold(label)
        else:
            self.story.note(label, "not measured: too little time is left")
