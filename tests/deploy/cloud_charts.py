# SPDX-License-Identifier: Apache-2.0
"""The charts: the values files of the clouds, and what managed clusters need."""
import json

import pytest
from auto_charts import POLICIES
from charts import CHARTS, daemonset, environment, helm_program, refused  # noqa: F401 (a fixture)
from operator_charts import checked_configuration

from harness import contains, equal

CHART = CHARTS["snapshot"]
ANY_TAINT = {"operator": "Exists", "effect": "NoSchedule"}
WEBHOOK = ("MutatingWebhookConfiguration", "my-app-snapshot-auto")
LIMITS = ("ValidatingAdmissionPolicyBinding", "my-app-snapshot-agent")


@pytest.mark.parametrize("cloud, selector, runtime", [
    ("eks", {"nvidia.com/gpu.present": "true"}, "containerd"),
    ("gke", {"cloud.google.com/gke-gpu": "true"}, "containerd"),
    ("aks", {"kubernetes.azure.com/accelerator": "nvidia"}, "containerd"),
    ("openshift", {"nvidia.com/gpu.present": "true"}, "crio")], ids=["eks", "gke", "aks", "openshift"])
def test_values_file(tool, cloud, selector, runtime):
    """It turns the label on, for the cloud's GPU nodes whatever their taints, and without a Secret"""
    objects = tool.render(CHART, values_file=CHART / f"values-{cloud}.yaml", apis=POLICIES)
    pod = daemonset(objects, "snapshot-agent")
    equal((pod["nodeSelector"], ANY_TAINT in pod["tolerations"]), (selector, True))
    equal(pod.get("runtimeClassName"), "nvidia" if cloud == "openshift" else None)
    equal(environment(objects, "snapshot-agent")["RUNTIME_TYPE"], runtime)
    equal([volume for volume in pod["volumes"] if "secret" in volume], [], "keys")
    equal((WEBHOOK in objects, LIMITS in objects), (cloud == "openshift", True), "the webhook, and the agent's limits")
    contains(checked_configuration(tool, objects, "snapshot"), "auto:\n  enabled: true")


def test_jobs_tolerate_no_other_taints(tool):
    """Jobs tolerate every taint only if the agent's tolerations name none"""
    for tolerations, wanted in (([{"key": "sku"}, ANY_TAINT], [{"key": "sku"}]), ([ANY_TAINT], [ANY_TAINT])):
        objects = tool.render(CHART, "auto.enabled=true", "retention.enabled=true",
                              values={"daemonset": {"tolerations": tolerations}})
        equal(objects[("CronJob", "snapshot-retention")]["spec"]["jobTemplate"]["spec"]["template"]["spec"]
              ["tolerations"], wanted)
        contains(checked_configuration(tool, objects, "snapshot"),
                 '"tolerations":' + json.dumps(wanted, separators=(",", ":"), sort_keys=True))


def test_webhook_on_the_node(tool):
    """auto.webhookHostPort moves both ports of the operator to its node, but only where the webhook is needed"""
    def operator(*sets, apis=()):
        objects = tool.render(CHART, "auto.enabled=true", *sets, apis=apis)
        pod = objects[("Deployment", "snapshot-operator")]["spec"]["template"]["spec"]
        ports = [port["containerPort"] for port in pod["containers"][0]["ports"]]
        contains(checked_configuration(tool, objects, "snapshot"), f'listenAddr: ":{ports[0]}"')
        return pod.get("hostNetwork"), ports

    equal(operator(), (None, [8081, 10250]))
    equal(operator("auto.webhookHostPort=9443"), (True, [9444, 9443]))
    equal(operator("auto.webhookHostPort=9443", apis=POLICIES), (None, [8081]))
    for port in (443, 10250, 65535):
        contains(refused(tool, "snapshot", f"auto.webhookHostPort={port}"), "webhookHostPort")


def test_enforcer_of_aks(tool):
    """AKS is asked to leave the webhook as it is"""
    equal(tool.render(CHART, "auto.enabled=true")[WEBHOOK]["metadata"]["annotations"],
          {"admissions.enforcer/disabled": "true"})


@pytest.mark.long(but=["auto.enabled=true-True", "rbac.limitAgent=true-True"])
@pytest.mark.parametrize("sets, limited", [
    ("rbac.namespaceRestricted=true", False), ("rbac.limitAgent=true", True), ("rbac.namespaceRestricted=false", True),
    ("auto.enabled=true", True), ("auto.enabled=true,rbac.limitAgent=false", False),
    ("auto.enabled=true,serviceAccount.create=false", False), ("auto.enabled=true,rbac.create=false", False)])
def test_limits_of_the_agent(tool, sets, limited):
    """A release that needs only its namespace, or an account of others, gets the policy only on request"""
    equal(LIMITS in tool.render(CHART, sets), limited)
    equal("No policy limits" in tool.notes(CHART, sets), not limited, "a warning")
