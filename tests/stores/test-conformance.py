# SPDX-License-Identifier: Apache-2.0
"""What every store has to do (tests/lib/store-conformance.c), with real servers. Then again through faults."""
import json
import os
import subprocess

import pytest
from cloud_registries import Ecr, Quay

from harness import check, contains, expect, program, stores
from harness.link import Link


def run_conformance(store, **variables):
    done = subprocess.run([program("tests/stores/store-conformance")], stdin=subprocess.DEVNULL, text=True,
                          env=os.environ | store.environment | {"STASIS_STORE": store.url} | variables,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=1500, check=False)
    check(done.returncode == 0, "\n".join(line for line in done.stdout.splitlines() if "  OK ]" not in line)[-4000:])
    contains(done.stdout, "[  PASSED  ]")


def test_directly(minio):
    run_conformance(minio.store())


@pytest.mark.long
def test_directly_in_a_folder(folder):
    run_conformance(stores.FolderStore(folder))


@pytest.mark.parametrize("name", ["azurite", "ceph", "registry", "seaweedfs"])
@pytest.mark.long
def test_with_other_servers(request, name):
    run_conformance(request.getfixturevalue(name).store())


@pytest.mark.parametrize("rules", [Ecr, Quay])
@pytest.mark.long
def test_with_the_rules_of_a_cloud(registry, folder, rules):
    with rules(registry, folder) as front:
        run_conformance(front.store())


def renewable_keys(folder):
    """The first ones have expired."""
    for name, key in (("first", "EXPIRED"), ("later", stores.ACCESS_KEY)):
        (folder / name).write_text(json.dumps({"Version": 1, "AccessKeyId": key, "SecretAccessKey": stores.SECRET_KEY}))
    (folder / "keys").write_text(f"cd {folder} && cat first && cp later first\n")
    (folder / "config").write_text(f"[default]\ncredential_process = sh {folder}/keys\n")
    return {"AWS_ACCESS_KEY_ID": "", "AWS_SECRET_ACCESS_KEY": "", "AWS_CONFIG_FILE": str(folder / "config")}


@pytest.mark.long
def test_through_faults(server, folder):
    # The server's clock is an hour ahead, too, and it ignores conditions.
    with Link(server, skew=3600) as link:
        rules = {fault: link.inject(fault, one_in=100)
                 for fault in ("reset", "lost-answer", "server-error", "slow-down")}
        rules |= {fault: link.inject(fault, one_in=40, method="GET")
                  for fault in ("reset-in-body", "short-body")}
        rules["wrong-bytes-down"] = link.inject("wrong-bytes-down", one_in=3, times=1, method="GET", kind="object")
        rules["stall"] = link.inject("stall", one_in=3, times=1, method="GET", kind="object")
        if isinstance(server, stores.S3Server):
            rules["expired"] = link.inject(
                "expired", when=lambda request: "EXPIRED" in request.headers.get("authorization", ""))
        link.inject("no-conditions", method="PUT", kind="tag")
        run_conformance(server.store(via=link), **renewable_keys(folder))
    for fault, rule in rules.items():
        expect(rule.hits, f"the fault {fault} to have happened")
