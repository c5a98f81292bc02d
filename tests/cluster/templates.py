# SPDX-License-Identifier: Apache-2.0
"""Tests of eras.py: a pod is restored only from a snapshot of its own template."""
import json
import re

import shapes
from api import wait_until
from harness import expect
from product import NAMESPACE, events_of, pod_of_job, wait_event, wait_job, wait_log
from restores import expect_cold, expect_restored, failures, model_of

SETTINGS = {
    "volumes": [{"name": "keys", "secret": {"secretName": "keys"}},
                {"name": "mixed", "projected": {"sources": [
                    {"configMap": {"name": "limits"}}, {"serviceAccountToken": {"path": "token"}}]}}],
    "mounts": [{"name": "keys", "mountPath": "/keys"}, {"name": "mixed", "mountPath": "/mixed"},
               {"name": "keys", "mountPath": "/etc/key", "subPath": "key"}]}


def set_objects(cluster, key, context):
    shapes.apply(cluster, NAMESPACE,
                 {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "keys"}, "stringData": {"key": key}},
                 {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "limits"},
                  "data": {"CONTEXT": context}})


def add_variables(spec):
    container = spec["containers"][0]
    container["envFrom"] = [{"configMapRef": {"name": "limits"}}]
    container["env"] += [{"name": "ADDRESS", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}},
                         {"name": "URL", "value": "http://$(ADDRESS)"},
                         {"name": "KEY", "valueFrom": {"secretKeyRef": {"name": "keys", "key": "key"}}}]


def start_source(cluster, name):
    job = shapes.job(name, "control", "fitted", node="n1", **SETTINGS)
    add_variables(job["spec"]["template"]["spec"])
    shapes.apply(cluster, NAMESPACE, job)
    source = pod_of_job(cluster, name)
    wait_job(cluster, name)
    return source


def target(name, snapshot="fitted", *, by_hash=False, command=shapes.WAITING, **more):
    pod = shapes.pod(name, "control", snapshot, node="n2", command=command, **SETTINGS, **more)
    add_variables(pod["spec"])
    if not by_hash:
        del pod["metadata"]["labels"]["nvidia.com/snapshot-checkpoint-hash"]
    return pod


def test_template(cluster, product_):
    """the same template is restored; another starts cold or gets a warning, which names no value"""
    set_objects(cluster, "key-one", "1024")
    source = start_source(cluster, "fitted")
    model = model_of(cluster.logs(source, NAMESPACE))
    shapes.apply(cluster, NAMESPACE, {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "later"},
                                      "spec": {"ports": [{"name": "http", "port": 80}]}}, target("same"))
    expect_restored(cluster, "same", model)
    wait_event(cluster, "same", "RestoreSucceeded")
    expect("template" not in str(events_of(cluster, "same")), f"seen {events_of(cluster, 'same')}")
    expect(not re.search(r"\.\d{16}", product_.logs()), "no digits without meaning in the log")
    manifest = next((product_.store() / "fitted").rglob("manifest.json")).read_text()
    expect("/keys" in json.loads(manifest)["container"]["template"]["volumes"] and "key-one" not in manifest,
           f"a record without values in {manifest}")

    set_objects(cluster, "key-two", "2048")
    cluster.delete("pod", "same", NAMESPACE)  # the kubelet keeps the objects that its pods use
    shapes.apply(cluster, NAMESPACE, target("other", command=[*shapes.WAITING, "--more"]),
                 target("by-hash", by_hash=True),
                 target("skips", annotations={"nvidia.com/snapshot-skip-compat-check": "true"}))
    names = ["variable KEY", "variable CONTEXT", "file /keys/key", "file /etc/key", "file /mixed/CONTEXT"]
    expect_cold(cluster, "other", "target-template")
    message, = failures(cluster, "other")
    expect(all(name in message for name in ["command", *names]) and message.count("changed)") == 6 and
           "key-two" not in message, f"what differs, seen {message!r}")
    cluster.wait_for("pod", "other", lambda pod: any(
        one.get("reason") == "RestoreIncompatible" for one in pod["status"]["conditions"]), NAMESPACE)
    for name in ("by-hash", "skips"):
        expect_restored(cluster, name, model)
        wait_until(lambda name=name: any(reason == "RestoreWarning" and all(one in text for one in names)
                                         for reason, text in events_of(cluster, name)), f"a warning for {name}")
    message = wait_event(cluster, start_source(cluster, "fitted-again"), "CheckpointSucceeded")
    expect("does not fit this container" in message and "variable KEY" in message, f"seen {message!r}")


def test_updated_source(cluster, product_):
    """a Secret that changes while the source runs: it may have either value, so no pod matches"""
    del product_
    volumes = {"volumes": [{"name": "word", "secret": {"secretName": "rotated"}}],
               "mounts": [{"name": "word", "mountPath": "/word"}]}
    command = ["sh", "-c", f"echo begun; until grep -q two /word/word; do sleep 0.1; done; "
               f"exec {' '.join(shapes.PROGRAM)}"]
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "rotated"}}
    shapes.apply(cluster, NAMESPACE, {**secret, "stringData": {"word": "one"}},
                 shapes.job("rotated", "control", "rotated", command=command, **volumes))
    source = pod_of_job(cluster, "rotated")
    wait_log(cluster, source, "begun")
    shapes.apply(cluster, NAMESPACE, {**secret, "stringData": {"word": "two"}})
    # Without a change of the pod, the kubelet takes up to a minute.
    cluster.kubectl("annotate", "--namespace", NAMESPACE, "pod", source, "changed=true")
    wait_job(cluster, "rotated")
    pod = shapes.pod("rotated", "control", "rotated", command=[shapes.WAITING[0], *command], **volumes)
    del pod["metadata"]["labels"]["nvidia.com/snapshot-checkpoint-hash"]
    shapes.apply(cluster, NAMESPACE, pod)
    expect_cold(cluster, "rotated", "volume /word (updated while the source ran)")
    wait_until(lambda: "No pod will match" in str(events_of(cluster, source)), "a warning for the source")
