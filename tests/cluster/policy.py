# SPDX-License-Identifier: Apache-2.0
"""The admission policies make the same pods as `snapshotctl shape`, and never an invalid one. The API
server only tries the pods, so this needs no node."""
import json
import pathlib
import subprocess

from harness import expect

LABEL = {"nvidia.com/snapshot-auto": "true"}
HTTP = {"httpGet": {"port": 80, "path": "/a"}}
PLACEHOLDER = ["/usr/local/bin/restore-entrypoint", "--", "a"]
RESTRICTED = {"runAsNonRoot": True, "runAsUser": 7, "allowPrivilegeEscalation": False,
              "capabilities": {"drop": ["ALL"]}, "seccompProfile": {"type": "RuntimeDefault"}}
CONTAINERS = [
    {}, {"command": ["a"], "args": ["$(B)"]}, {"command": ["sleep", "infinity"]},
    {"command": PLACEHOLDER, "startupProbe": {"exec": {"command": [PLACEHOLDER[0], "--has-started"]}}},
    {"securityContext": RESTRICTED, "resources": {"limits": {"cpu": "2", "memory": "1Gi", "nvidia.com/gpu": "1"}}},
    {"resources": {"limits": {"cpu": "1000m", "memory": "1Gi"}, "requests": {"cpu": 1}}},
    {"resources": {"limits": {"cpu": "2", "memory": "1Gi"}, "requests": {"cpu": "1"}}},
    {"resources": {"limits": {"cpu": "1.5", "memory": "1Gi"}}}, {"resources": {"limits": {"cpu": "2"}}},
    {"env": [{"name": "A", "value": "1"}, {"name": "A", "value": "2"},
             {"name": "RESTORE_AGENT_TIMEOUT", "value": "3"}]},
    {"ports": [{"containerPort": 1}, {"name": "api", "containerPort": 81}],
     "readinessProbe": {"httpGet": {"port": "api", "path": "$(A)", "httpHeaders": [{"name": "K", "value": "$$:"}]},
                        "timeoutSeconds": 5, "initialDelaySeconds": 9, "successThreshold": 2}},
    {"livenessProbe": {"exec": {"command": ["a", "$(B)"]}, "initialDelaySeconds": 60}},
    {"readinessProbe": HTTP, "livenessProbe": HTTP},
    {"readinessProbe": {"httpGet": {"port": 80, "host": "localhost"}}, "livenessProbe": {"tcpSocket": {"port": 80}}},
    {"startupProbe": {"tcpSocket": {"port": 1, "host": "::1"}, "failureThreshold": 720}, "livenessProbe": HTTP},
    {"startupProbe": {"httpGet": {"port": 1, "scheme": "HTTPS"}}, "livenessProbe": HTTP},
    {"startupProbe": {"grpc": {"port": 1}}, "livenessProbe": {**HTTP, "initialDelaySeconds": 99}},
    {"startupProbe": {"httpGet": {"port": 1, "host": "db"}}, "livenessProbe": HTTP},
    {"livenessProbe": {"tcpSocket": {"port": "unknown"}}},
    {"startupProbe": {"grpc": {"port": 1}, "periodSeconds": 2**31 - 1, "timeoutSeconds": 2**31 - 1},
     "livenessProbe": HTTP}]


def pod(container, metadata=None, **spec):
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "tried", "labels": LABEL, **(metadata or {})},
            "spec": {"containers": [{"name": "web", "image": "x", **container}, {"name": "side", "image": "x"}],
                     "automountServiceAccountToken": False, **spec}}


def behind_proxy(container):
    made = pod({"name": "proxy"}, resourceClaims=[{"name": "gpu", "resourceClaimName": "gpu"}])
    made["spec"]["containers"][1].update(container)
    return made


PROFILES = pathlib.Path(__file__).resolve().parents[2] / "src/host/engine/profiles"
# The policy can't read the profiles, so tools/chart-engines turns their commands into a pattern.
ENGINES = [{"command": ["sh", "-c", f"exec {command} --port 80"]} for file in sorted(PROFILES.glob("*.json"))
           for command in json.loads(file.read_text()).get("commands", [])]
SECOND_CONTAINERS = [
    *ENGINES, {"command": ["/opt/bin/vllm"], "args": ["serve"]}, {"command": ["python3", "-m", "sglang_router"]},
    {"resources": {"limits": {"nvidia.com/mig-1g.10gb": 1}}}, {"resources": {"claims": [{"name": "gpu"}]}},
    {"image": "mirror:5000/vllm/vllm-openai:v1"}, {"image": "ggml-org/llama.cpp"}, {"image": "vllm/vllm-router"},
    {"image": "vllm/vllm-openai", "command": ["download"]}]
SHAPED = [*map(pod, CONTAINERS), *map(behind_proxy, SECOND_CONTAINERS), pod({"name": "linkerd-proxy"}),
          pod({}, initContainers=[{"name": "fetch", "image": "x"}]),
          pod({}, {"annotations": {"nvidia.com/snapshot-target-containers": "side"}})]
LEFT_ALONE = [
    pod({"env": [{"name": "LD_AUDIT", "value": "own.so"}]}),
    pod({"env": [{"name": "SNAPSHOT_CONTROL_DIR", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}]}),
    pod({"volumeMounts": [{"name": "a", "mountPath": "/snapshot-control"}]}, volumes=[{"name": "a", "emptyDir": {}}]),
    pod({"volumeMounts": [{"name": "a", "mountPath": "/snapshot-notices"}]}, volumes=[{"name": "a", "emptyDir": {}}]),
    pod({"volumeMounts": [{"name": "a", "mountPath": "/snapshot-entrypoint/a"}]},
        volumes=[{"name": "a", "emptyDir": {}}]),
    pod({}, volumes=[{"name": "snapshot-notices", "configMap": {"name": "a"}}]),
    pod({}, volumes=[{"name": "snapshot-control", "configMap": {"name": "a"}}]), pod({}, os={"name": "windows"}),
    pod({}, {"labels": {**LABEL, "nvidia.com/checkpoint-source": "true"}}),
    pod({}, {"labels": {"nvidia.com/snapshot-auto": "false"}}),
    pod({}, {"annotations": {"nvidia.com/snapshot-target-containers": "nobody"}})]


def as_list(pods):
    return json.dumps({"apiVersion": "v1", "kind": "List", "items": pods})


def documents(text):
    decoder, position = json.JSONDecoder(), 0
    while text[position:].strip():
        one, position = decoder.raw_decode(text, text.index("{", position))
        yield from one.get("items", [one])


class Trial:
    """kubectl(*words, input=) returns its output, for a namespace that the policies serve."""

    def __init__(self, kubectl, program, image):
        self.kubectl, self.program, self.image = kubectl, program, image

    def admitted(self, pods):
        text = self.kubectl("create", "--dry-run=server", "--validate=false", "-o", "json", "-f", "-",
                            input=as_list(pods))
        return [(one["spec"], one["metadata"].get("annotations")) for one in documents(text)]

    def shaped(self, pods, *words):
        done = subprocess.run([self.program, "--json", "shape", "-f", "-", "--agent-image", self.image, *words],
                              input=as_list(pods), text=True, capture_output=True, check=True)
        return list(documents(done.stdout))

    def expect_same(self, pods, others):
        for one, seen, wanted in zip(pods, self.admitted(pods), self.admitted(others), strict=True):
            expect(seen == wanted, f"{wanted} of {one}, seen {seen}")

    def expect_label(self):
        """Pods without the label show what the API server makes of them without the policy."""
        shaped = self.shaped(SHAPED + LEFT_ALONE, "--auto")
        expect(shaped[len(SHAPED):] == LEFT_ALONE, f"pods that `shape` leaves alone, seen {shaped[len(SHAPED):]}")
        expect(all("--probe" in json.dumps(one) for one in shaped[:len(SHAPED)]), "a gate in all other pods")
        unlabelled = [{**one, "metadata": {**one["metadata"], "labels": {}}} for one in shaped]
        self.expect_same(SHAPED + LEFT_ALONE + shaped[:2], unlabelled + unlabelled[:2])

    def expect_annotations(self, *options):
        """For admission.enabled. The profile of llama.cpp has no variables, which the policy can't add."""
        annotations = {"nvidia.com/restore-from": "x", "nvidia.com/snapshot-engine": "llama.cpp",
                       "nvidia.com/snapshot-target-containers": "web"}
        pods = [pod(one, {"labels": {}, "annotations": annotations}, restartPolicy="Never") for one in CONTAINERS]
        self.expect_same(pods, [self.shaped([one], "--checkpoint-id", "x", *options)[0] for one in pods])
