# SPDX-License-Identifier: Apache-2.0
"""usage: python3 bed_crash.py WORKLOAD

For bed_selftest.py: starts containers in a bed, prints its folder, and kills itself."""
import os
import signal
import sys

import bed
from bed import Unavailable


def crash(workload):
    """A test that is killed in the middle."""
    here = bed.Bed(workload)
    node = here.node("crash")
    containerd = here.containerd("1.7", "runc", node=node)
    containerd.run("busybox", "one", ["sleep", "1000"])
    here.podman("runc").run("busybox", "two", ["sleep", "1000"])
    try:
        containerd.cri.run_pod("three").run("busybox", "main", ["sleep", "1000"])
    except Unavailable:
        pass
    print(here.directory, flush=True)
    os.kill(os.getpid(), signal.SIGKILL)


if __name__ == "__main__":
    crash(sys.argv[1])
