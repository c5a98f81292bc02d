# SPDX-License-Identifier: Apache-2.0
"""Settings of the kernel that a kubelet changes for the whole machine: as they were, once the last
cluster is down."""
import json
import pathlib

import machine

FILE = "settings.json"
NAMES = ("vm/overcommit_memory", "vm/panic_on_oom", "kernel/panic", "kernel/panic_on_oops",
         "kernel/keys/root_maxkeys", "kernel/keys/root_maxbytes", "net/netfilter/nf_conntrack_max")


def current():
    return {name: machine.read(f"/proc/sys/{name}").strip() for name in NAMES}


def original(parent):
    """As they are without a cluster. Of the clusters in that folder, the first one has seen them so."""
    for other in sorted(pathlib.Path(parent).glob(f"stasis-*.cluster/{FILE}")):
        if text := machine.read(other):
            return json.loads(text)
    return current()


def remember(directory):
    directory = pathlib.Path(directory)
    (directory / FILE).write_text(json.dumps(original(directory.parent)))


def restore(directory):
    text = machine.read(pathlib.Path(directory) / FILE)
    for name, value in json.loads(text or "{}").items():
        path = pathlib.Path("/proc/sys", name)
        if value and machine.read(path).strip() != value:
            try:
                path.write_text(value)
            except OSError:
                pass  # not ours to change here, so it was not changed either
