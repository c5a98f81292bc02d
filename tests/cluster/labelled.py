# SPDX-License-Identifier: Apache-2.0
"""Deployments with the one label, what agent and operator say of them, and a client of their Service."""
import collections
import http.client
import json
import threading

import servers
from api import wait_until
from harness import contains, equal, expect
from servers import NAMESPACE

LABEL = "nvidia.com/snapshot-auto"
RESULTS = ("restored", "saved", "not-saved", "not-restored", "cold")
PROMPT = {"prompt": "The capital of France is", "n_predict": 3, "temperature": 0, "n_probs": 3,
          "cache_prompt": False}
Answer = collections.namedtuple("Answer", "pod key model tokens")


def with_label(manifest, replicas=1):
    manifest["spec"]["replicas"] = replicas
    manifest["spec"]["template"]["metadata"]["labels"][LABEL] = "true"
    return manifest


def apply(cluster, *things):
    cluster.apply(json.dumps({"apiVersion": "v1", "kind": "List", "items": things}), NAMESPACE)


def kubectl(cluster, *arguments, **options):
    return cluster.kubectl("--namespace", NAMESPACE, *arguments, **options)


def name_of(pod):
    return pod["metadata"]["name"]


def report_of(pod):
    return json.loads(pod["metadata"].get("annotations", {}).get(f"{LABEL}-report", "{}"))


def state_of(pod):
    return report_of(pod).get("state")


def log_of(cluster, pod):
    return cluster.logs_so_far(name_of(pod), NAMESPACE)


def settled(cluster, name, timeout=90):
    """The pods of a Deployment, when all are Ready and have a result. None has been restarted."""
    pods = [cluster.wait_for("pod", name_of(pod), lambda one: state_of(one) in RESULTS, NAMESPACE, timeout)
            for pod in servers.wait_rollout(cluster, name, timeout)]
    equal({pod["status"]["containerStatuses"][0]["restartCount"] for pod in pods}, {0}, "restarts")
    return pods


def scale(cluster, name, replicas, timeout=90):
    """Returns the new pods, settled."""
    before = set(map(name_of, servers.pods_of(cluster, name)))
    kubectl(cluster, "scale", f"deployment/{name}", f"--replicas={replicas}")
    if replicas == 0:
        wait_until(lambda: not cluster.list("pods", NAMESPACE, f"app={name}"), f"the pods of {name} to be gone")
        return []
    return [pod for pod in settled(cluster, name, timeout) if name_of(pod) not in before]


def expect_states(cluster, pods, *states):
    """In any order."""
    equal(sorted(map(state_of, pods)), sorted(states),
          f"states of {[(report_of(pod), log_of(cluster, pod)[-600:]) for pod in pods]}")


def snapshot_of(cluster, pod, **status):
    """Its AutoSnapshot, when that has this status."""
    return cluster.wait_for("autosnapshot", report_of(pod)["id"], lambda one: all(
        one.get("status", {}).get(key) == value for key, value in status.items()), NAMESPACE)


def expect_cold_start(cluster, pod, code):
    contains(log_of(cluster, pod), f"[{code}]")
    expect(not servers.ask(cluster, pod)["restored"], "a cold start")


def ask_llama(address, keys):
    """The first of the keys that llama-server accepts, its name for the model, and its tokens."""
    for key in keys:
        connection = http.client.HTTPConnection(address, servers.PORT, timeout=120)
        try:
            connection.request("POST", "/completion", json.dumps(PROMPT), {"Authorization": f"Bearer {key}"})
            answer = connection.getresponse()
            status, body = answer.status, answer.read()
        finally:
            connection.close()
        if status == 200:
            found = json.loads(body)
            return key, found["model"], json.dumps([found["content"], found["completion_probabilities"]])
        if status != 401:
            break
    raise http.client.HTTPException(f"status {status}: {body[:300]}")


class Client:
    """Asks the ready endpoints of a Service of llama-server, one after the other, until it is closed. It has
    to be made in the network of the cluster."""

    def __init__(self, cluster, service, keys):
        self.cluster, self.service, self.keys = cluster, service, keys
        self.answers, self.errors = [], []
        self.closed = threading.Event()
        self.thread = threading.Thread(target=self.run)

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.closed.set()
        self.thread.join()

    def endpoints(self):
        slices = self.cluster.list("endpointslices", NAMESPACE, f"kubernetes.io/service-name={self.service}")
        return {one["targetRef"]["name"]: one["addresses"][0] for part in slices for one in part["endpoints"] or []
                if one["conditions"]["ready"]}

    def ask(self, pod, address):
        try:
            self.answers.append(Answer(pod, *ask_llama(address, self.keys)))
        except (OSError, http.client.HTTPException) as error:
            # Kubernetes ends a deleted pod without waiting for its clients.
            found = self.cluster.get("pod", pod, NAMESPACE)
            if found and "deletionTimestamp" not in found["metadata"]:
                self.errors.append(f"{pod}: {error!r}")

    def run(self):
        asked = {}  # when last: a new endpoint is asked first
        while not self.closed.wait(0.2):
            endpoints = self.endpoints()
            if endpoints:
                pod = min(endpoints, key=lambda name: asked.get(name, -1))
                asked[pod] = max(asked.values(), default=0) + 1
                self.ask(pod, endpoints[pod])

    def next_answers(self, pods):
        """All answers from now on, until each of these pods has given one."""
        first, wanted = len(self.answers) + 1, set(map(name_of, pods))  # one request may be under way
        wait_until(lambda: self.errors or wanted <= {one.pod for one in self.answers[first:]}, "answers of all")
        equal(self.errors, [], "errors of the client")
        return self.answers[first:]
