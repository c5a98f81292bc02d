#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The source never gets hurt: everything that can go wrong does, for real.

Tracks run side by side; each has a setup of its own and works through its cases in order, mostly
with one and the same workload, which has to survive them all.

  capture     every fault point of a checkpoint fails, and kills snapshotctl; afterwards the source
              runs on undisturbed or a complete snapshot is there, and nothing else
  restore     the same for a restore: all of it runs or nothing of it
  orders      the source is told to end before it is frozen
  run         the same for starting a workload
  driver      every call of the CUDA driver fails
  killed      CRIU, the supervisor, the CUDA worker and snapshotctl are killed at various moments
  disk full   at various moments
  damage      a flipped byte in every kind of file
  conflicts   two of everything at once
What is printed is TAP.
"""

import argparse
import concurrent.futures
import os
import pathlib
import random
import shutil
import sys
import tempfile

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1]))
from fault_tools import BulkSource, CudaSource, OutsideSource, TreeSource  # noqa: E402
from faults_conflicts import ConflictTrack  # noqa: E402
from faults_driver import DriverTrack, HungDriverTrack  # noqa: E402
from faults_killed import KilledTrack  # noqa: E402
from faults_points import CaptureTrack, OrderTrack, RestoreTrack, RunTrack  # noqa: E402
from faults_store import DamageTrack, DiskFullTrack  # noqa: E402
from harness import Report, tiers  # noqa: E402

# What `make test` runs: each step of a capture and of a restore fails, and a sample of the rest.
SAMPLE = [
    "cuda: checkpoint [!-]* fail", "cuda: checkpoint --leave-running capture-continued fail",
    "cuda: checkpoint --leave-running capture-resumed fail", "cuda: delete * fail", "cuda: restore * fail",
    "tree: checkpoint capture-frozen kill", "tree: checkpoint image-rename kill",
    "by pid: checkpoint capture-committed kill", "bulk: checkpoint capture-memory fail",
    "tree: restore restore-restored kill", "orders: checkpoint SIGTERM", "run *",
    "driver: checkpoint fail checkpoint 2", "driver: way back, fail restore 2", "driver: restore crash restore",
    "driver: checkpoint cuda-worker killed in lock", "disk full: bulk 70% *", "damage: *",
]

TRACKS = {}


def track(name):
    def keep(make):
        TRACKS[name] = make
        return make

    return keep


@track("capture")
def capture_tracks(settings):
    return [CaptureTrack(settings, "tree", TreeSource),
            CaptureTrack(settings, "by pid", OutsideSource,
                         left_points=("capture-resumed", "image-rename")),
            CaptureTrack(settings, "bulk", BulkSource, ("capture-memory", "capture-frozen")),
            CaptureTrack(settings, "cuda", CudaSource),
            OrderTrack(settings)]


@track("restore")
def restore_tracks(settings):
    return [RestoreTrack(settings, "tree", TreeSource),
            RestoreTrack(settings, "by pid", OutsideSource),
            RestoreTrack(settings, "cuda", CudaSource),
            RestoreTrack(settings, "bulk", BulkSource, "restore-re"),
            RunTrack(settings)]


@track("driver")
def driver_tracks(settings):
    return [DriverTrack(settings), HungDriverTrack(settings)]


@track("killed")
def killed_tracks(settings):
    return [KilledTrack(settings)]


@track("disk-full")
def disk_full_tracks(settings):
    return [DiskFullTrack(settings, "tree", TreeSource),
            DiskFullTrack(settings, "by pid", OutsideSource),
            DiskFullTrack(settings, "bulk", BulkSource)]


@track("damage")
def damage_tracks(settings):
    return [DamageTrack(settings)]


@track("conflicts")
def conflict_tracks(settings):
    return [ConflictTrack(settings, "tree", TreeSource),
            ConflictTrack(settings, "by pid", OutsideSource)]


def parse_arguments():
    here = pathlib.Path(__file__).resolve().parent
    build = here.parents[1] / "build"
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--build", type=pathlib.Path, default=build)
    parser.add_argument("--tracks", help="names, separated by commas, of: " + ", ".join(TRACKS))
    parser.add_argument("--only", help="a regular expression for the names of cases")
    parser.add_argument("--tier", **tiers.OPTION)
    parser.add_argument("--jobs", type=int, default=2, help="tracks at the same time")
    parser.add_argument("--keep", action="store_true", help="leave the files of failures")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 16))
    settings = parser.parse_args()
    settings.snapshotctl = str(settings.build / "src/programs/snapshotctl/snapshotctl")
    settings.workload = str(settings.build / "tests/root/workloads/workload")
    settings.cuda_workload = str(settings.build / "tests/cuda/cuda-workload")
    settings.cuda_checkpoint = str(settings.build / "src/programs/cuda-checkpoint/cuda-checkpoint")
    settings.fake_cuda = str(settings.build / "tests/lib/fake-cuda")
    return settings


def run_all(settings, tracks):
    names = tiers.choose([name for one in tracks for name, _ in one.cases()], SAMPLE, settings.tier)
    report = Report(sum(len(one.chosen(names)) for one in tracks))
    print(f"# --seed {settings.seed}", flush=True)
    with concurrent.futures.ThreadPoolExecutor(settings.jobs) as pool:
        for done in [pool.submit(one.run, report, names) for one in tracks]:
            done.result()
    return report.failed


def main():
    settings = parse_arguments()
    names = settings.tracks.split(",") if settings.tracks else list(TRACKS)
    if os.geteuid() != 0:
        print("1..0 # SKIP checkpoints need root")
        return 0
    settings.directory = os.path.realpath(tempfile.mkdtemp(prefix="stasis-faults."))
    os.chmod(settings.directory, 0o755)
    try:
        return 1 if run_all(settings, [one for name in names
                                       for one in TRACKS[name](settings)]) else 0
    finally:
        if not settings.keep:
            shutil.rmtree(settings.directory, ignore_errors=True)


if __name__ == "__main__":
    sys.exit(main())
