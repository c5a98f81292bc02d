# SPDX-License-Identifier: Apache-2.0
"""The charts: the operator in both of them, and what depends on the kind of cluster."""
import subprocess

from charts import CHARTS, daemonset, helm_program, refused  # noqa: F401 (a fixture)

from harness import contains, equal, program

GUIDE = {"dynamo-operator": {"checkpoint": {"enabled": True, "storage": {
    "type": "pvc", "pvc": {"pvcName": "chrek-pvc", "basePath": "/checkpoints"},
    "signalHostPath": "/var/lib/chrek/signals"}}}}


def kinds(objects):
    return {one["spec"]["names"]["kind"] for (kind, _), one in objects.items() if kind == "CustomResourceDefinition"}


def checked_configuration(tool, objects, name):
    """Its text, which the operator takes."""
    file = tool.directory / "operator.yaml"
    file.write_text(objects[("ConfigMap", f"{name}-operator-config")]["data"]["config.yaml"])
    done = subprocess.run([program("src/programs/operator/snapshot-operator"), "--check-config", "--config", file],
                          check=False, capture_output=True, text=True, stdin=subprocess.DEVNULL)
    equal(done.returncode, 0, done.stdout + done.stderr)
    return file.read_text()


def test_values_of_the_guide(tool):
    """They start the operator with graphs, also if the values of an older release lack its section"""
    for sets in ([], ["operator=null"]):
        objects = tool.render(CHARTS["chrek"], *sets, values=GUIDE)
        equal(kinds(objects), {"DynamoCheckpoint", "DynamoGraphDeployment"}, str(sets))
        equal(objects[("Deployment", "chrek-operator")]["spec"]["replicas"], 1, "replicas")
        text = checked_configuration(tool, objects, "chrek")
        for part in ("graphs:\n  enabled: true", "pvcName: chrek-pvc", "shareByIdentity: true"):
            contains(text, part)
    contains(refused(tool, "chrek", "dynamo-operator.checkpoint.enable=true"), "enable")


def test_beside_dynamo(tool):
    """Where Dynamo's operator is installed, the same values start no second one"""
    objects = tool.render(CHARTS["chrek"], values=GUIDE, apis=["nvidia.com/v1alpha1/DynamoComponentDeployment"])
    equal(sorted(objects), sorted(tool.render(CHARTS["chrek"])), "objects")


def test_entry_point(tool):
    """Restored pods get it from the agent's image, also without the library for device memory"""
    for name, chart in CHARTS.items():
        objects = tool.render(chart, "operator.enabled=true", "operator.checkpoint.gpuLibraryImage=")
        contains(checked_configuration(tool, objects, name), "agentImage: localhost/stasis-agent:")


def test_openshift(tool):
    """There, the operator's pods name no user, and it knows of the constraints"""
    for enabled, user in (("false", 65534), ("true", None)):
        objects = tool.render(CHARTS["snapshot"], "operator.enabled=true", f"openshift.enabled={enabled}")
        for key in (("Deployment", "snapshot-operator"), ("Job", "snapshot-uninstall")):
            security = objects[key]["spec"]["template"]["spec"]["containers"][0]["securityContext"]
            equal((security.get("runAsUser"), security["runAsNonRoot"]), (user, True), str(key))
        contains(checked_configuration(tool, objects, "snapshot"), f"openshift:\n  enabled: {enabled}")


def test_priority(tool):
    """Agents are critical pods, for which GKE needs a quota"""
    for name, chart in CHARTS.items():
        equal(daemonset(tool.render(chart), f"{name}-agent")["priorityClassName"], "system-cluster-critical", name)
    key, apis = ("ResourceQuota", "chrek-agent"), ["networking.gke.io/v1"]
    scope, = tool.render(CHARTS["chrek"], apis=apis)[key]["spec"]["scopeSelector"]["matchExpressions"]
    equal(scope["values"], ["system-cluster-critical"], "class")
    equal(key in tool.render(CHARTS["chrek"], "daemonset.priorityClassName=", apis=apis), False, "without a class")
