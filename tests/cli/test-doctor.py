# SPDX-License-Identifier: Apache-2.0
"""snapshotctl doctor and setup, and the choice of a CRIU."""
import json
import os
import pathlib
import shutil
import subprocess
import tempfile

import pytest
from command_line import PROGRAM, Store, run

from harness import Skip, contains, equal


@pytest.fixture(name="store")
def temporary_store():
    with Store() as store:
        yield store


def test_doctor_reports_and_decides(store):
    done = store.run("doctor", "--json", env={"STASIS_CRIU": "/nonexistent/criu"})
    equal(done.returncode, 5)
    report = json.loads(done.stdout)
    equal(report["able"], False)
    for finding in report["findings"]:
        assert finding["level"] in ("ok", "note", "warning", "failure")
        assert finding["why"] and finding["cure"], finding
    failures = {f["code"] for f in report["findings"] if f["level"] == "failure"}
    assert failures & {"criu-missing", "criu-unusable", "not-root"}, failures
    text = store.run("doctor", env={"STASIS_CRIU": "/nonexistent/criu"}).stdout
    contains(text, "FAIL", "Snapshots can't work here yet")
    equal(os.listdir(store.root), [])


@pytest.mark.skipif(os.geteuid() != 0, reason="only root traces")
def test_doctor_shows_why_the_verifier_refuses_the_trace(store, tmp_path):
    # With another licence, the BPF programs may not call the helpers that they need.
    code = pathlib.Path(PROGRAM).read_bytes()
    licence = code.index(b"GPL\0", code.index(b"\x7fELF\2\1\1" + bytes(9) + b"\1\0\xf7\0"))
    changed = tmp_path / "snapshotctl"
    changed.write_bytes(code[:licence] + b"own" + code[licence + 3:])
    changed.chmod(0o755)
    without_criu = {**os.environ, "STASIS_CRIU": "/nonexistent/criu"}
    quiet, verbose = (subprocess.run([changed, "--root", store.root, "doctor", *options], env=without_criu, text=True,
                                     capture_output=True, check=False) for options in ([], ["--verbose"]))
    if "The kernel refuses to trace" not in quiet.stdout or "Operation not permitted" in verbose.stderr:
        raise Skip("no BPF program gets as far as the verifier here")
    equal(quiet.stderr, "")
    contains(verbose.stderr, "GPL", "libbpf: ")


def findings_of(store, **environment):
    """What `doctor` finds: a message for each code."""
    done = store.run("doctor", "--json", env=environment)
    return {found["code"]: found["message"] for found in json.loads(done.stdout)["findings"]}


def test_doctor_knows_advisories():
    # An older CRIU, as far as the doctor can tell: what it remembers of the trial is changed.
    with Store() as store, tempfile.TemporaryDirectory() as run_directory:
        def codes(**chosen):
            return findings_of(store, STASIS_RUN=run_directory, **chosen)

        works = codes().get("criu-works")
        if not works:
            raise Skip("no CRIU can be tried here")
        path = works.partition(": ")[2].removesuffix(" (private copy)")
        trials = pathlib.Path(run_directory, "criu-trials")
        versions = json.loads(trials.read_text())
        for version, warned in ((40101, True), (40200, True), (40201, False), (40300, False)):
            trials.write_text(json.dumps(dict.fromkeys(versions, version)))
            named = codes(STASIS_CRIU=path)
            equal([code in named for code in ("criu-works", "criu-advisory", "criu-untested")],
                  [True, warned, version not in (40101, 40201)])
        # A version that is not tested is used only if it is named.
        if "STASIS_CRIU" not in os.environ:
            found = codes()
            contains(found["criu-untested"], path, "4.3.0")
            assert "criu-works" not in found


def test_an_untested_criu_is_replaced_by_the_private_copy():
    with Store() as store, tempfile.TemporaryDirectory() as run_directory:
        def used():
            path = f"{run_directory}:{os.environ['PATH']}"
            return findings_of(store, STASIS_RUN=run_directory, PATH=path).get("criu-works", "")

        private = used().partition(": ")[2]
        if not private.endswith(" (private copy)"):
            raise Skip("no private copy of CRIU")
        in_path = pathlib.Path(run_directory, "criu")
        in_path.symlink_to(private.removesuffix(" (private copy)"))
        equal(used().partition(": ")[2], str(in_path))
        trials = pathlib.Path(run_directory, "criu-trials")
        for other in (31701, 40300):
            trials.write_text(json.dumps({key: other if key.startswith(str(in_path)) else version
                                          for key, version in json.loads(trials.read_text()).items()}))
            equal(used().partition(": ")[2], private)


def test_each_criu_has_a_kernel_cache(store):
    """It would remove that of another version, and probe the kernel anew in each container."""
    with tempfile.TemporaryDirectory() as folder:
        def used(**chosen):
            findings = findings_of(store, STASIS_RUN=f"{folder}/run", **chosen)
            return findings.get("criu-works", "").partition(": ")[2]

        private = used()
        if not private.endswith(" (private copy)"):
            raise Skip("no private copy of CRIU")
        shutil.copytree(pathlib.Path(private.removesuffix(" (private copy)")).parent, f"{folder}/copy")
        contains(used(STASIS_CRIU=f"{folder}/copy/criu"), f"{folder}/copy/criu")
        equal(len(list(pathlib.Path(folder).glob("run/*/criu.kdat"))), 2)


def test_an_unusable_criu_is_tried_once(store):
    with tempfile.TemporaryDirectory() as folder:
        def used(**chosen):
            return findings_of(store, STASIS_RUN=f"{folder}/run", PATH=f"{folder}:{os.environ['PATH']}", **chosen)

        in_path, tries = pathlib.Path(folder, "criu"), pathlib.Path(folder, "criu.tries")
        in_path.write_text('#!/bin/sh\necho one >>"$0.tries"\nexit 1\n')
        in_path.chmod(0o755)
        if not used().get("criu-works", "").endswith(" (private copy)"):
            raise Skip("no private copy of CRIU")
        before = tries.read_text()
        contains(used()["criu-works"], " (private copy)")
        equal(tries.read_text(), before)
        contains(used(STASIS_CRIU=str(in_path))["criu-unusable"], str(in_path))
        assert tries.read_text() > before, "expected another trial of the only CRIU"


def test_criu_works_in_a_deleted_directory(store):
    with tempfile.TemporaryDirectory() as folder:
        deleted = pathlib.Path(folder, "deleted")
        deleted.mkdir()
        if "criu-works" not in store.run("doctor", "--json", env={"STASIS_RUN": f"{folder}/run"}).stdout:
            raise Skip("no CRIU can be tried here")
        done = subprocess.run(["sh", "-c", 'rmdir "$PWD" && exec "$0" doctor --json', PROGRAM],
                              env={**os.environ, "STASIS_RUN": f"{folder}/other"}, cwd=deleted,
                              capture_output=True, text=True, stdin=subprocess.DEVNULL)
        contains(done.stdout, "criu-works")


def test_doctor_measures_speed(store):
    done = store.run("doctor", "--speed", "--json", "--progress", "json")
    speed = json.loads(done.stdout)["speed"]
    assert speed["write_bytes_per_second"] > 0 and speed["read_bytes_per_second"] > 0
    events = [json.loads(line)["event"] for line in done.stderr.splitlines()]
    equal(events, ["phase-begin", "phase-end"])
    equal(os.listdir(store.root), [])


def test_doctor_finds_a_broken_installation(store):
    if os.geteuid() != 0:
        raise Skip("needs root")
    done = store.run("doctor", env={"STASIS_LIBEXEC": "/nonexistent"})
    equal(done.returncode, 5)
    equal(done.stdout.count("installation-broken"), 1)


def test_doctor_without_rights():
    if os.geteuid() != 0:
        raise Skip("needs root")
    with tempfile.TemporaryDirectory() as directory:
        program = shutil.copy(PROGRAM, directory)
        os.chmod(directory, 0o755)
        done = subprocess.run([program, "doctor"], capture_output=True, text=True, user=65534,
                              group=65534, extra_groups=[])
        equal(done.returncode, 5)
        equal(done.stdout.count("FAIL"), 1)
        contains(done.stdout, "not-root")
        for arguments, status in ((["setup"], 5), (["checkpoint", "x"], 5), (["run", "-d", "true"], 5),
                                  (["run", "true"], 125), (["stop", "x"], 5)):
            done = subprocess.run([program, *arguments], capture_output=True, text=True, user=65534,
                                  group=65534, extra_groups=[])
            equal((arguments, done.returncode), (arguments, status))
            contains(done.stderr, "code: not-root")


def test_setup_runs_the_script_that_is_installed():
    if os.geteuid() != 0:
        raise Skip("needs root")
    with tempfile.TemporaryDirectory() as directory:
        script = pathlib.Path(directory, "fetch-criu")
        script.write_text("#!/bin/sh\necho out; echo \"arguments: $*\" >&2; exit 7\n")
        script.chmod(0o755)
        done = run("setup", "--force", env={"STASIS_LIBEXEC": directory})
        equal((done.returncode, done.stdout), (1, ""))
        contains(done.stderr, "arguments: --force /", "out", "ended with status 7", "code: setup-failed")
        script.unlink()
        equal(run("setup", env={"STASIS_LIBEXEC": directory}).returncode, 5)
