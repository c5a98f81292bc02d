# SPDX-License-Identifier: Apache-2.0
"""`snapshotctl shape` and kubectl agree on random manifests. No cluster is needed.

MANIFEST_SEEDS=FIRST-LAST chooses the manifests."""
import json
import os
import pathlib
import subprocess

import pytest
from manifest_generator import WORKLOAD, Generator

from harness import Skip, equal, program

PROGRAM = program("src/programs/snapshotctl/snapshotctl")
FETCH = pathlib.Path(__file__).resolve().parents[2] / "tools/fetch-kubernetes"
FIRST, LAST = map(int, os.environ.get("MANIFEST_SEEDS", "1-100").split("-"))
BATCH = 100
BY_ID = ("--checkpoint-id", "warm")
MODES = [BY_ID, ("--auto",), (*BY_ID, "--json"), ("--auto", "--json")]
END = {"apiVersion": "v1", "kind": "End", "metadata": {"name": "end"}}
VOLUMES = {"snapshot-control", "snapshot-entrypoint", "snapshot-notices"}
VARIABLES = {"SNAPSHOT_CONTROL_DIR", "DYN_SNAPSHOT_CONTROL_DIR", "RESTORE_AGENT_TIMEOUT", "WAIT_FOR_CHECKPOINT",
             "LD_AUDIT"}
KEYS = {"nvidia.com/snapshot-" + key for key in ("auto", "checkpoint-id", "is-restore-target", "target-containers")}


@pytest.fixture(name="kubectl", scope="module")
def kubectl_program():
    made = subprocess.run([FETCH, "kubernetes"], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True,
                          check=False)
    found = made.stdout.strip().partition("\t")[2]
    if not found.startswith("/"):
        raise Skip(f"there is no kubectl: {found}")
    return pathlib.Path(found, "kubectl")


def run(*words, data=None):
    done = subprocess.run(words, input=data, capture_output=True, check=False,
                          env={**os.environ, "KUBECONFIG": os.devnull})
    equal(done.returncode, 0, f"{words[:8]}: {done.stderr.decode(errors='replace')}")
    return done.stdout


def read_with_kubectl(kubectl, folder, files):
    """The objects of each file. kubectl starts slowly, so it gets all files at once."""
    end = folder / "end.json"
    end.write_text(json.dumps(END))
    text = run(kubectl, "patch", "--local", "--type=merge", "--patch={}", "--output=json",
               *(f"--filename={one}" for file in files for one in (file, end))).decode()
    objects, position = [], 0
    while (position := text.find("{", position)) >= 0:
        one, position = json.JSONDecoder().raw_decode(text, position)
        if one == END:
            yield objects
            objects = []
        else:
            objects.append(one)


def template_of(workload):
    spec = workload["spec"]
    return workload if workload["kind"] == "Pod" else spec.get("jobTemplate", workload)["spec"]["template"]


def remove_added(shaped, original, member, names):
    """Removes the named entries of a list or mapping, and the member itself if it is new and has no others."""
    entries = shaped[member]
    shaped[member] = ([one for one in entries if one["name"] not in names] if isinstance(entries, list) else
                      {key: value for key, value in entries.items() if key not in names})
    if not shaped[member] and member not in original:
        del shaped[member]


def remove_shaping(shaped, original, by_id):
    """Fails if a pod or template lacks what `shape` has to add."""
    for member in ("labels", "annotations"):
        remove_added(shaped["metadata"], original["metadata"], member, KEYS)
    for member in ("volumes", "initContainers"):
        remove_added(shaped["spec"], original["spec"], member, VOLUMES)
    if by_id and "kind" in shaped and "restartPolicy" not in original["spec"]:
        equal(shaped["spec"].pop("restartPolicy"), "Never")
    container, before = shaped["spec"]["containers"][-1], original["spec"]["containers"][-1]
    remove_added(container, before, "env", VARIABLES)
    remove_added(container, before, "volumeMounts", VOLUMES)
    del container["startupProbe"]
    if before.get("command"):
        del container["command"][:2]


def difference(seen, expected, path=""):
    """The first one, or None. For Python, True is equal to 1."""
    if isinstance(seen, dict) and isinstance(expected, dict) and seen.keys() == expected.keys():
        pairs = [(seen[key], expected[key], f"{path}/{key!r}") for key in seen]
    elif isinstance(seen, list) and isinstance(expected, list) and len(seen) == len(expected):
        pairs = [(one, expected[i], f"{path}/{i}") for i, one in enumerate(seen)]
    else:
        return None if repr(seen) == repr(expected) else f"{path}: {seen!r} instead of {expected!r}"
    return next(filter(None, (difference(*pair) for pair in pairs)), None)


def shape_twice(folder, seed):
    """Returns the files before and after."""
    rival = seed % 5 == 0
    words = [PROGRAM, "shape", "--agent-image=agent:1", *MODES[seed % len(MODES)], *["--workload", WORKLOAD] * rival]
    before, after = folder / f"{seed}.yaml", folder / f"{seed}-shaped.yaml"
    before.write_bytes(Generator(seed).manifest(rival))
    shaped = run(*words, "--manifest", before)
    equal(run(*words, "--manifest=-", data=shaped), shaped, f"the second run of seed {seed}")
    after.write_bytes(shaped)
    return before, after


@pytest.mark.parametrize("first", range(FIRST, LAST + 1, BATCH))
def test_shape_agrees_with_kubectl(kubectl, folder, first):
    """kubectl reads the same objects before and after, except for what `shape` sets. A second run changes nothing"""
    seeds = range(first, min(first + BATCH, LAST + 1))
    read = list(read_with_kubectl(kubectl, folder, [file for seed in seeds for file in shape_twice(folder, seed)]))
    differences = {}
    for seed, before, after in zip(seeds, read[::2], read[1::2], strict=True):
        chosen, = (i for i, one in enumerate(before)
                   if one["metadata"].get("name", one["metadata"].get("generateName")) == WORKLOAD)
        by_id = "--auto" not in MODES[seed % len(MODES)]
        remove_shaping(template_of(after[chosen]), template_of(before[chosen]), by_id)
        if found := difference(after, before):
            differences[seed] = found
    equal(differences, {}, "differences, by seed")
