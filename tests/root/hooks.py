# SPDX-License-Identifier: Apache-2.0
"""The ties between Stasis and CRIU (docs/internals/architecture.md): hooks, replaced functions and versions."""
import json
import pathlib
import re
import tempfile
import types

import pytest

from harness import SOURCE, Skip, contains, equal, program, run, wait_until
from harness.plugin import needs_root
from harness.processes import processes_using
from harness.snapshotctl import Snapshotctl

HOOKS = re.findall(r"^    HOOK_([A-Z]+), +/\*",
                   (SOURCE / "src/host/criu/inside/core/hooks.h").read_text(), re.MULTILINE)
# Once "go" exists, the first instructions of a copy create "ran".
SCRIPT = 'trap "kill \\$!; exit" TERM; sleep 1000 & : >"$0/ready"; until [ -e "$0/go" ]; do :; done; : >"$0/ran"; wait'


def option(name):
    options = json.loads(pathlib.Path(program("meson-info/intro-buildoptions.json")).read_text())
    return next(one["value"] for one in options if one["name"] == name)


@pytest.fixture(name="saved", scope="module")
def saved_workload():
    needs_root()
    with tempfile.TemporaryDirectory() as name, pytest.MonkeyPatch.context() as patch:
        folder = pathlib.Path(name)
        patch.setenv("STASIS_RUN", f"{folder}/run")
        ctl = Snapshotctl(program("src/programs/snapshotctl/snapshotctl"), f"{folder}/root")
        ctl.run("one", [], ["sh", "-c", SCRIPT, name])
        wait_until((folder / "ready").exists, "the start of the workload")
        ctl.checkpoint("one")
        (folder / "go").touch()
        yield types.SimpleNamespace(ctl=ctl, folder=folder, ran=folder / "ran")


def expect_refusal(saved, *texts, may_run=False):
    done = saved.ctl.start("restore", "one", "--detach")
    assert done.returncode != 0, done
    contains(done.stderr, *texts)
    wait_until(lambda: not processes_using(saved.folder), "the end of all processes")
    if may_run:
        saved.ran.unlink(missing_ok=True)
    equal(saved.ran.exists(), False, "a process has run")


def expect_restore(saved):
    done = saved.ctl.start("restore", "one", "--detach")
    equal(done.returncode, 0, done.stderr)
    wait_until(saved.ran.exists, "the copy to run")
    saved.ctl.call("stop", json.loads(done.stdout)["name"])
    saved.ran.unlink()
    return done


@pytest.mark.parametrize("hook", [name.lower() for name in HOOKS])
def test_a_missing_hook_ends_a_restore(saved, monkeypatch, hook):
    if not option("fault_injection"):
        raise Skip("this build has no fault points")
    monkeypatch.setenv("STASIS_FAULT", f"hook-{hook}")
    # "detach" is the call that lets the processes go: only the trial can miss it before that.
    expect_refusal(saved, "code: criu-hook", f"hook '{hook}'", may_run=hook == "detach")
    # A CRIU that lacks it does not even pass its trial.
    monkeypatch.setenv("STASIS_RUN", f"{saved.folder}/run-{hook}")
    expect_refusal(saved, "code: criu-unusable", f"hook '{hook}'")


def test_all_hooks_fire(saved):
    equal(len(HOOKS), 7)
    assert "criu-version" not in expect_restore(saved).stderr


def test_the_version_of_the_snapshot_counts(saved, monkeypatch):
    """Another CRIU, as far as a restore can tell: what it remembers of the trial is changed."""
    trials = saved.folder / "run/criu-trials"
    before = trials.read_text()
    key, version = next(trial for trial in reversed(json.loads(before).items()) if trial[1])
    monkeypatch.setenv("STASIS_CRIU", key.split()[0])
    try:
        trials.write_text(json.dumps({key: version - 100}))
        expect_refusal(saved, "code: criu-version")
        trials.write_text(json.dumps({key: version + 100}))
        contains(expect_restore(saved).stderr, "[criu-version]")
        trials.write_text(json.dumps({key: version // 100 * 100}))
        assert "criu-version" not in expect_restore(saved).stderr
    finally:
        trials.write_text(before)


def symbols(path, kind):
    lines = run("nm", "--dynamic", kind, path).stdout.splitlines()
    return {line.split()[-1].partition("@")[0] for line in lines}


def test_criu_calls_what_the_library_replaces():
    criu = pathlib.Path(option("criu_prefix"), "criu.bin")
    if not criu.exists():
        raise Skip("no private copy of CRIU")
    imported = symbols(criu, "--undefined-only")
    replaced = symbols(program("src/host/criu/inside/criu-inside.so"), "--defined-only")
    assert "ptrace" in replaced
    # Debian builds CRIU without libselinux.
    equal(replaced - imported, {"setsockcreatecon_raw"}, "functions that CRIU does not call")
    # The C library has other names for some, by which CRIU would get around the library.
    stems = {name.removesuffix("64") for name in replaced}
    equal({name for name in imported - replaced
           if re.sub(r"^__|(64)?(_2|_chk)?$", "", name) in stems}, set(), "other names")


@pytest.mark.parametrize("variable", ["version", "stable_version"])
def test_the_fetched_versions_are_tested(variable):
    version = re.search(rf"(?m)^{variable}=(.*)", (SOURCE / "tools/fetch-criu").read_text())[1]
    major, minor, patch = map(int, version.split("."))
    table = re.search(r"tested_versions\[\] = \{(.*?)\}", (SOURCE / "src/host/criu/find.c").read_text())[1]
    assert str(major * 10000 + minor * 100 + patch) in table.split(", ")
