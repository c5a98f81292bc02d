# SPDX-License-Identifier: Apache-2.0
"""Each copy has its own random numbers, unless the program has chosen their seed."""
import concurrent.futures
import json
import os
import pathlib
import shutil
import signal
import ssl  # noqa: F401 (loads libcrypto)
import subprocess
import sys

import pytest
from fault_tools import rewrite_manifest
from scripts import Case

from harness import Skip, contains, equal, read
from harness.plugin import needs_root

pytestmark = needs_root
WORKLOAD = pathlib.Path(__file__).resolve().parent / "randomness-workload.py"


@pytest.fixture(name="case")
def own_case():
    with Case(WORKLOAD, "usual") as case:
        yield case


def start(case, kind, *arguments):
    case.kind = kind
    return case.start(*arguments)


def draw(workload):
    offset = workload.log.size()
    os.kill(workload.pid, signal.SIGUSR1)
    return json.loads(workload.log.line_after(offset, workload.pid))


def save(case, *arguments):
    """Returns the notes about randomness."""
    answer = case.product.checkpoint(*arguments)
    return [note for note in answer.get("notes", []) if note.endswith("[randomness-shared]")]


def draw_in_copy(case, snapshot="w"):
    copy = case.product.restore(snapshot, "--name", "w-2")
    drawn = draw(copy)
    case.product.call("stop", "-t", "0", "w-2")
    return drawn


def draw_in_all(case, source, notes=()):
    """What the source and two copies draw next."""
    equal(save(case, "w", "--leave-running"), list(notes))
    return [draw(source), draw_in_copy(case), draw_in_copy(case)]


def repeated(draws):
    return [name for name in draws[0] if len({one[name] for one in draws}) < len(draws)]


def copy_of_libcrypto(case, name):
    [path] = {line.split()[-1] for line in read("/proc/self/maps").splitlines() if "/libcrypto" in line}
    return shutil.copy(path, f"{case.files}/{name}")


def test_copies_draw_their_own_numbers(case):
    source = start(case, "usual", copy_of_libcrypto(case, "bundled.so"))
    draw(source)
    equal(repeated(draw_in_all(case, source)), [])


@pytest.mark.long
def test_generators_in_large_and_forked_memory(case):
    equal(repeated(draw_in_all(case, start(case, "large"))), [])


@pytest.mark.long
def test_generators_in_a_mapped_file(case):
    source = start(case, "in_file", copy_of_libcrypto(case, "bundled.so"))
    draw(source)
    equal(repeated(draw_in_all(case, source)), [])


@pytest.mark.long
def test_a_copy_is_saved_again(case):
    draw(start(case, "usual"))
    save(case, "w")
    for used in (False, True):
        copy = case.product.restore("w")
        if used:
            draw(copy)
        equal(repeated(draw_in_all(case, copy)), [], f"used: {used}")
        case.product.call("stop", "-t", "0", "w")


def test_own_seeds_survive(case):
    source, *copies = draw_in_all(case, start(case, "seeded"))
    equal(copies, [source, source])


def test_ranks_still_agree(case):
    draws = draw_in_all(case, start(case, "ranks"), [
        "all copies may draw the same numbers from random generators of Python's random (equal in several processes) "
        "[randomness-shared]"])
    for one in draws:
        equal([one["rank 1"], one["behind"]], [one["rank 0"], one["ahead"]])
    equal(repeated(draws), ["ahead", "behind"])


def test_members_of_a_group_still_agree(case):
    names, seed = ["w", "w-2"], os.urandom(2500).hex()
    for name in names:
        case.product.run(name, [], [sys.executable, str(WORKLOAD), "member", case.files, seed]).wait_ready()
    drawn = []
    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(lambda rank: save(case, names[rank], "--id", "g", "--member", f"{rank}/2"), (0, 1)))
        for _ in range(2):
            first, second = pool.map(lambda rank: case.product.restore(f"g-{rank}", "--name", names[rank]), (0, 1))
            drawn.append(draw(first))
            equal(draw(second), drawn[-1])
            for name in names:
                case.product.call("stop", "-t", "0", name)
    equal(repeated(drawn), [])


@pytest.mark.parametrize("rounds", [2, pytest.param(40, marks=pytest.mark.long)])
def test_threads_are_frozen_inside_generators(case, rounds):
    workload = start(case, "busy")
    draw(workload)
    for _ in range(rounds):
        save(case, "w")
        other = draw_in_copy(case)
        workload = case.product.restore("w")
        equal(repeated([other, draw(workload)]), [])
        equal(list(other), ["system", "OpenSSL"])


def test_flags_for_forks_are_cleared(case):
    source, *copies = draw_in_all(case, start(case, "wiped"))
    equal([source["flag"], source["second flag"]], ["01", "01000000"])
    equal(copies, 2 * [{name: "0" * len(value) for name, value in source.items()}])


def test_a_key_that_children_do_not_get_is_kept(case):
    start(case, "wiped", "a key")
    contains(" ".join(save(case, "w")), "MADV_WIPEONFORK")
    drawn = draw_in_copy(case)
    equal([drawn["key"], drawn["flag"]], [b"a key".hex(), "00"])


def test_a_note_names_other_libraries(case):
    start(case, "usual", copy_of_libcrypto(case, "libgnutls.so.30"))
    equal(save(case, "w"),
          ["all copies may draw the same numbers from random generators of GnuTLS [randomness-shared]"])


def saved_version(case):
    start(case, "usual")
    return case.product.checkpoint("w")["path"]


def test_a_snapshot_of_an_older_release_gets_a_note(case):
    rewrite_manifest(saved_version(case), lambda manifest: manifest.pop("generators"))
    notes = case.product.call("restore", "w", "--detach")["notes"]
    contains(" ".join(notes), "OpenSSL and Python's random [randomness-shared]")


def test_a_manifest_names_only_memory_of_its_processes(case):
    path = saved_version(case)
    pid = json.loads(read(f"{path}/manifest.json"))["generators"][0]["pid"]
    for generators in ([{"pid": pid, "flags": [4096]}], [{"pid": pid, "twisters": [-8]}],
                       [{"pid": pid, "flags": ["x"]}], [{"pid": 99999, "flags": []}], "none"):
        rewrite_manifest(path, lambda manifest, value=generators: manifest.update(generators=value))
        contains(case.product.start("restore", "w", "--detach").stderr, "code: snapshot-manifest")


def test_a_copy_runs_although_its_memory_may_not_be_changed(case):
    if not shutil.which("strace"):
        raise Skip("there is no strace")
    start(case, "wiped")
    save(case, "w")
    done = subprocess.run(["strace", "-o", os.devnull, "-e", "inject=process_vm_writev:error=EPERM",
                           case.product.program, "--root", case.product.root, "restore", "w", "--detach"],
                          stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=180, check=True)
    contains(done.stderr, "(Operation not permitted) [randomness-shared]")
