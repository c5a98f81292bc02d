# SPDX-License-Identifier: Apache-2.0
"""The Jobs by which the operator deletes snapshots leave nothing in a bucket: their scripts with a real server."""
import json
import os
import pathlib
import subprocess
import threading

import pytest

from harness import check, contains, equal, expect, program, read, run, wait_until
from harness.fault_points import stopped_at
from harness.link import Link

MIB = 1 << 20


@pytest.fixture(name="job")
def job_starter(folder):
    """Starts a script of src/programs/operator/plan/removal-scripts.h. Its output is in the result's file `log`."""
    started = []

    def start(store, reference, script="both"):
        programs = pathlib.Path(program("src/programs/snapshotctl/snapshotctl")).parent
        log = folder / f"job-{len(started)}.log"
        with open(log, "wb") as output:
            started.append(subprocess.Popen(
                ["/bin/sh", "-c", run(program("tests/stores/removal-script"), script).stdout, store.url, reference],
                env=os.environ | store.environment | {"PATH": f"{programs}:{os.environ['PATH']}",
                                                      "STASIS_ROOT": str(folder / "job"), "STASIS_CACHE": "none"},
                stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT))
        started[-1].log = log
        return started[-1]

    yield start
    for one in started:
        one.kill()
        one.wait()


def expect_status(job, status):
    equal(job.wait(120), status, read(job.log))


def expect_waiting(job):
    wait_until(lambda: "'w' is being written" in read(job.log) or job.poll() is not None, "the Job to find the writer")
    equal(job.poll(), None, read(job.log))


def expect_empty(store):
    """The tag of a sweep stays if one of its requests was slow, and was repeated."""
    equal((store.objects(), [tag for tag in store.tags() if not tag.startswith("_sweep.")]), ({}, []))


def test_jobs_at_once(make, job, minio):
    # As after `kubectl delete autosnapshots --all`. Each purge sees the trash of the others before any is removed.
    with Link(minio) as link:
        store = minio.store(via=link)
        for own in "abc":
            make(store, own, f"shared={4 * MIB}", f"{own}={MIB}")
        expect(set(store.packs("a.v1")) & set(store.packs("b.v1")) & set(store.packs("c.v1")), "a shared pack")
        deleted, surveyed = threading.Barrier(3), threading.Barrier(3)
        link.inject(lambda _: deleted.wait(120) and None, times=3, kind="list",
                    when=lambda one: "_sweep." in one.target)
        link.inject(lambda _: surveyed.wait(120) and None, times=3, method="DELETE",
                    when=lambda one: "_trash." in one.target)
        for one in [job(store, own) for own in "abc"]:
            expect_status(one, 0)
        check(not surveyed.broken, "the purges ran one after the other")
    expect_empty(store)


@pytest.mark.long(but=["minio-both"])
@pytest.mark.parametrize("script", ["both", "delete"])
def test_no_snapshot_is_no_failure(job, store, script):
    expect_status(job(store, "w", script), 0)


def test_a_save_that_has_failed(make, job, minio):
    store = minio.store()
    check(make(store, "w", f"big={MIB}", must=False, STASIS_FAULT="image-rename").returncode, "the save has succeeded")
    expect(store.objects(), "objects without a version")
    expect_status(job(store, "w"), 0)
    expect_empty(store)


def test_a_job_after_one_that_has_failed(make, job, minio):
    with Link(minio) as link:
        store = minio.store(via=link)
        make(store, "w")
        link.inject("denied", method="DELETE", kind="object")
        expect_status(job(store, "w"), 1)
        link.restore()
        expect_status(job(store, "w"), 0)
    expect_empty(store)


def test_a_version_that_another_process_deletes(make, job, minio):
    with Link(minio) as link:
        store = minio.store(via=link)
        for _ in range(2):
            make(store, "w")
        link.inject(lambda _: minio.call("DELETE", store.path("_tags", "w.v1")) or None, times=1, method="PUT")
        expect_status(job(store, "w"), 0)
    expect_empty(store)


def test_a_source_that_publishes_late(machine, make, job, minio, folder):
    store = machine.use(minio.store())
    writer = subprocess.Popen([program("tests/cli/make-snapshot"), store.url, "w", folder / "manifest", f"big={MIB}"],
                              env=os.environ | store.environment | {"SCRATCH": str(folder / "scratch"),
                                                                    "STASIS_FAULT": "image-rename:stop"},
                              stdout=subprocess.DEVNULL)
    try:
        with stopped_at(writer, "image-rename"):
            first = job(store, "w")
            expect_waiting(first)
        equal(writer.wait(120), 0)
    finally:
        writer.kill()
        writer.wait()
    expect_status(first, 1)
    contains(read(first.log), "A version was saved after the deletion")
    check(machine.call("verify", "w")["sound"], "the waiting Job has harmed the save")
    expect_status(job(store, "w"), 0)
    expect_empty(store)


@pytest.mark.long
def test_a_source_that_was_killed_before_its_first_object(make, job, minio):
    store = minio.store()
    make(store, "w", DIE="1")
    waiting = job(store, "w")
    expect_waiting(waiting)
    upload, = store.tags()
    expired = store.document(upload)
    expired["annotations"]["stasis.date"] = "1000"
    minio.call("PUT", store.path("_tags", upload), json.dumps(expired).encode())
    expect_status(waiting, 0)
    expect_empty(store)


@pytest.mark.long(but=["minio"])
def test_a_purge_waits_only_for_writers_of_its_versions(machine, make, job, store):
    machine.use(store)
    make(store, "w")
    make(store, "w", DIE="1")
    for other in ("v", "w@1"):
        expect_status(job(store, other, "purge"), 0)
    contains(str(machine.call("gc", "--purge", "w")["notes"]), "Unused objects remain: 'w' is being written")
    equal(store.versions(), ["w.v1"])
