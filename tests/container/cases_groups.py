# SPDX-License-Identifier: Apache-2.0
"""Pods that send data to each other all the time, as the members of a group."""
import concurrent.futures

from lab import Counting, inside

SIZE = 3


def together(function, items):
    with concurrent.futures.ThreadPoolExecutor(len(items)) as pool:
        return list(pool.map(function, range(len(items)), items))


def test_ring(case):
    containerd, peers = case.lab.containerd(), case.volume()
    mounts = [(peers, "/peers")]
    sources = [case.pod(containerd, "python", ["env", f"JOB_COMPLETION_INDEX={rank}", "python3", "-c",
                                               inside("ring.py"), str(SIZE), "/peers"], mounts=mounts)
               for rank in range(SIZE)]
    for rank, source in enumerate(sources):
        source.wait_text("listens")
        (peers / str(rank)).write_text(source.pod.ip)
    for source in sources:
        source.wait_text("ready")
    together(lambda rank, source: case.checkpoint(source, "ring", "--member", f"{rank}/{SIZE}",
                                                  "--leave-running"), sources)
    targets = [case.target_pod(containerd, "python", mounts=mounts) for _ in range(2 * SIZE)]
    copies = together(lambda number, target: case.restore_counting(
        target, f"ring-{number % SIZE}", "--replica", number // SIZE), targets)
    for member in [*copies, *(Counting(source.pid, source) for source in sources)]:
        member.expect_count(1)
    alone = case.target_pod(containerd, "python", mounts=mounts)
    case.product.refused("group-timeout", "restore", "ring-0", "--container-pid", alone.pid, "--timeout", 1)
    case.restore(alone, "ring-0", "--alone")
    alone.wait_text("ConnectionResetError")


def cases():
    yield "group: two copies of a ring of pods continue its connections", test_ring
