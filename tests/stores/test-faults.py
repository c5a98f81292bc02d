# SPDX-License-Identifier: Apache-2.0
"""Checkpoints and restores through a link with faults.

A fault that passes goes unnoticed. One that stays has its code; then nothing is published or restored, and the
source continues.
"""
import json
import os
import pathlib
import signal

import pytest
from machine import code_of, errors_of, find_transfer

from harness import alive, check, contains, equal, expect, stores, tree, wait_until
from harness.link import Link
from harness.plugin import needs_root
from harness.snapshotctl import Workload, expect_gone

pytestmark = needs_root


@pytest.fixture
def store(machine, server, link):
    return machine.use(server.store(via=link))


def once_for_each(key):
    """A condition for Link.inject."""
    known = set()
    return lambda request: not (key(request) in known or known.add(key(request)))


def first_attempts():
    """Gives every step of the protocol its fault. A range that is resumed has the same end."""
    return once_for_each(lambda request: (request.method, request.digest or request.target,
                                          request.headers.get("range", "").partition("-")[2]))


def is_version(request):
    return request.method == "PUT" and request.target.endswith("/w.v1")


def is_pack(request):
    """Of a PUT."""
    return int(request.headers.get("content-length", 0)) > 1 << 20


def run_impatiently(machine, codes, *command):
    """With a short timeout. On a loaded machine that may pass before the fault strikes; then it is raised."""
    for seconds in (1, 4, 16, 64):
        machine.variables["STASIS_STORE_TIMEOUT"] = str(seconds)
        done = machine.start(*command)
        if done.returncode == 0 or code_of(done) not in {"store-timeout", "store-unreachable"} - set(codes):
            break
    del machine.variables["STASIS_STORE_TIMEOUT"]
    return done


def fail(machine, codes, *command):
    done = run_impatiently(machine, codes, *command)
    check(code_of(done) in codes, f"{command}: expected one of {codes}, seen: {done.stderr[-1500:]}")


def expect_unharmed(machine, store, source):
    """After a checkpoint that has failed, and with a sound link."""
    equal(store.versions(), [], "what is published")
    source.expect(2)
    machine.checkpoint("w")
    expect_gone(source)


def expect_nothing_restored(machine, link):
    link.restore()
    equal(machine.running(), [])
    machine.expect_restored(number=3)


@pytest.mark.parametrize("fault", ["reset", "lost-answer", "reset-in-body", "short-body", "server-error", "slow-down"])
@pytest.mark.long
def test_each_request_fails_once(machine, store, link, fault):
    link.inject(fault, when=first_attempts())
    machine.save(megabytes=8)
    equal(store.versions(), ["w.v1"])
    link.restore()
    rule = link.inject(fault, when=first_attempts())
    machine.expect_restored()
    expect(rule.hits > 3, "faults")


@pytest.mark.long
def test_a_pack_stalls_once(machine, store, link):
    machine.save(megabytes=8)
    pack = store.largest_object()
    rule = link.inject("stall", times=1, method="GET", when=lambda request: request.digest == pack)
    machine.expect_restored()
    equal(rule.hits, 1)


@pytest.mark.long
def test_each_object_is_wrong_once(machine, store, link):
    rules = [link.inject("wrong-bytes-up", method="PUT", kind="object", when=first_attempts()),
             link.inject("wrong-bytes-down", method="GET", kind="object",
                         when=once_for_each(lambda request: request.digest))]
    machine.save(megabytes=8)
    machine.expect_restored()
    expect(all(rule.hits >= 3 for rule in rules), "faults")


@pytest.mark.long(but=["minio"])
def test_many_faults_at_random(machine, store, link):
    for fault in ("reset", "lost-answer", "short-body", "server-error", "slow-down", "no-ranges"):
        link.inject(fault, one_in=25)
    machine.save(megabytes=32)
    machine.expect_restored()


@pytest.mark.parametrize("fault", ["no-conditions", "no-ranges"])
@pytest.mark.long
def test_a_server_that_ignores_a_header(machine, store, link, fault):
    link.inject(fault)
    source = machine.start_workload(megabytes=8)
    machine.checkpoint("w", "--leave-running")
    source.expect(2)
    machine.checkpoint("w")
    expect_gone(source)
    machine.expect_restored("w@1", 2)
    machine.expect_restored("w@2", 3)


@pytest.mark.parametrize("skew", [-7200, 7200])
@pytest.mark.long
def test_a_server_with_another_time(machine, server, skew):
    with Link(server, skew=skew) as link:
        machine.use(server.store(via=link))
        machine.save(megabytes=4)
        machine.expect_restored()
        expect(isinstance(server, stores.Registry) or any(one.fault == "skewed" for one in link.seen()), "a refusal")


@pytest.mark.parametrize("fault, code", [("reset", "store-unreachable"), ("server-error", "store-server"),
                                         ("slow-down", "store-throttled"), ("expired", "store-denied")])
@pytest.mark.long(but=["minio-reset-*"])
def test_packs_always_fail(machine, store, link, fault, code):
    codes = [code, "store-credentials"] if fault == "expired" else [code]  # the registry has no login
    source = machine.start_workload(megabytes=8)
    link.inject(fault, when=is_pack)
    fail(machine, codes, "checkpoint", "w")
    link.restore()
    expect_unharmed(machine, store, source)
    pack = store.largest_object()
    link.inject(fault, when=lambda request: request.digest == pack)
    fail(machine, codes, "restore", "w", "--detach")
    expect_nothing_restored(machine, link)


@pytest.mark.long
def test_packs_are_always_wrong(machine, store, link):
    source = machine.start_workload(megabytes=8)
    link.inject("wrong-bytes-up", when=is_pack)
    fail(machine, ["store-answer"], "checkpoint", "w")
    link.restore()
    expect_unharmed(machine, store, source)
    pack = store.largest_object()
    link.inject("wrong-bytes-down", when=lambda request: request.digest == pack)
    fail(machine, ["snapshot-damaged"], "restore", "w", "--detach")
    expect_nothing_restored(machine, link)


@pytest.mark.parametrize("fault", ["server-error", "lost-answer", "wrong-bytes-up"])
@pytest.mark.long(but=["minio-lost-answer", "registry-wrong-bytes-up"])
def test_the_last_request_of_a_checkpoint_always_fails(machine, store, link, fault):
    """If it has reached the server, the checkpoint may find that out and succeed."""
    codes = {"server-error": ["store-server"], "lost-answer": ["store-unreachable"],
             "wrong-bytes-up": ["store-answer", "store-refused", "store-not-found"]}[fault]
    source = machine.start_workload(megabytes=4)
    link.inject(fault, when=is_version)
    done = run_impatiently(machine, codes, "checkpoint", "w")
    link.restore()
    if done.returncode == 0:
        machine.expect_restored()
    else:
        check(code_of(done) in codes, done.stderr)
        expect_unharmed(machine, store, source)


@pytest.mark.parametrize("after", [0, 3 << 20], ids=["at once", "in the middle"])
@pytest.mark.parametrize("outage", ["cut", "black_hole"])
@pytest.mark.long
def test_an_outage(machine, store, link, outage, after):
    codes = ["store-unreachable"] if outage == "cut" else ["store-timeout", "store-unreachable"]
    source = machine.start_workload(megabytes=8)
    getattr(link, outage)(after)
    fail(machine, codes, "checkpoint", "w")
    link.restore()
    expect_unharmed(machine, store, source)
    getattr(link, outage)(after)
    fail(machine, codes, "restore", "w", "--detach")
    expect_nothing_restored(machine, link)


@pytest.mark.long
def test_an_outage_that_ends(machine, store, link):
    machine.start_workload(megabytes=8)
    for command in (["checkpoint", "w"], ["restore", "w", "--detach"]):
        link.cut(after=3 << 20)
        running = machine.begin(*command)
        wait_until(lambda running=running: link.outage or running.poll() is not None, "the outage")
        link.restore()
        machine.answer_of(running)
    machine.call("stop", "--timeout", "0", "w")
    machine.expect_restored()


@pytest.mark.parametrize("kind", ["tag", "list"])
@pytest.mark.long
def test_wrong_answers_about_names_restore_nothing_wrong(machine, store, link, kind):
    """S3 gives them no checksum, so the restore may fail."""
    machine.save(megabytes=4)
    rule = link.inject("wrong-bytes-down", times=1, method="GET", kind=kind)
    done = machine.start("restore", "w", "--detach")
    equal(rule.hits, 1)
    if done.returncode == 0:
        answer = json.loads(done.stdout)
        Workload(answer["name"], answer["pid"], answer["log"]).expect(2)
    else:
        contains(["snapshot-damaged", "snapshot-missing", "snapshot-version"], code_of(done))
        equal(machine.running(), [])


def kill_at(machine, link, victim, when, *command):
    """Kills the command or its stasis-transfer when it sends a request, which the server does not see."""
    processes = []

    def kill(_):
        running = machine.commands[-1]
        processes.extend(tree(running.pid))
        os.kill(find_transfer(running) if victim == "stasis-transfer" else running.pid, signal.SIGKILL)
        return "reset"

    link.inject(kill, times=1, when=when)
    link.inject("reset", when=when)  # stasis-transfer may try again before it notices
    done = machine.start(*command)
    check(processes, f"the command has ended before the kill: {done.stderr[-1000:]}")
    if victim == "stasis-transfer":
        equal(code_of(done), "transfer-died")
    wait_until(lambda: not any(map(alive, processes)), "all processes of the command to end")
    wait_until(lambda: not link.connections, "the link to be idle")
    link.restore()


@pytest.mark.parametrize("victim", ["snapshotctl", "stasis-transfer"])
@pytest.mark.parametrize("when", [is_pack, is_version], ids=["in the upload", "before it publishes"])
@pytest.mark.long(but=["minio-in the upload-snapshotctl"])
def test_a_checkpoint_is_killed(machine, store, link, victim, when):
    source = machine.start_workload(megabytes=8)
    kill_at(machine, link, victim, when, "checkpoint", "w")
    expect("complete" not in machine.snapshots().values(), "no complete snapshot")
    scratch = pathlib.Path(machine.root) / ".scratch"
    wait_until(lambda: machine.call("gc") and not list(scratch.glob(".staging-*")), "gc to remove the local files")
    expect_unharmed(machine, store, source)
    machine.expect_restored(number=3)


@pytest.mark.parametrize("victim", ["snapshotctl", "stasis-transfer"])
@pytest.mark.long
def test_a_restore_is_killed(machine, store, link, victim):
    machine.save(megabytes=8)
    pack = store.largest_object()
    kill_at(machine, link, victim, lambda request: request.digest == pack, "restore", "w", "--detach")
    wait_until(lambda: not machine.running(), "nothing of the workload to be left")
    machine.expect_restored()


@pytest.mark.long
def test_a_source_that_continues_does_not_wait_for_the_network(machine, store, link):
    source = machine.start_workload(megabytes=8)
    rule = link.inject("slow-down", when=is_pack)
    command = machine.begin("checkpoint", "w", "--leave-running")
    # Not earlier: the snapshot would have the signal that asks the source.
    wait_until(lambda: rule.hits and "resume source" in errors_of(command), "the source to continue")
    source.expect(2)
    equal((command.poll(), store.versions()), (None, []))
    link.restore()
    machine.answer_of(command)
    machine.call("stop", "--timeout", "0", "w")
    machine.expect_restored()
