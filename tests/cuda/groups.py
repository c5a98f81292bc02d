# SPDX-License-Identifier: Apache-2.0
"""Two workloads whose GPUs wait for each other over TCP, as the members of a group."""
import json
import signal

import pytest
from preloaded import Program
from support import program, status_field

from harness import alive, check, equal, wait_until


class Pair:
    def __init__(self, setup):
        self.store = setup.folder / "store"
        first = Program(setup, program("CUDA_SOCKET_RANK_WORKLOAD"))
        port = first.lines()[0].split()[1]
        self.members = [first, Program(setup, program("CUDA_SOCKET_RANK_WORKLOAD"), port)]
        self.verify()

    def verify(self):
        for member in self.members:
            member.verify()

    def start_checkpoint(self, rank, *options, fault=None):
        member = self.members[rank]
        return member.start("checkpoint", member.name, "--id", "pair", "--member", f"{rank}/2",
                            *options, fault=fault)

    def finish(self, running):
        results = [member.end(one) for member, one in zip(self.members, running)]
        wait_until(lambda: not (self.store / ".groups").exists(), "the files of the group to go")
        return results

    def checkpoint(self, *options, fault=None):
        """The fault is that of member 1."""
        return self.finish([self.start_checkpoint(0, *options),
                            self.start_checkpoint(1, *options, fault=fault)])

    def save(self, *options):
        for done in self.checkpoint(*options):
            check(done.status == 0, str(done))

    def restore(self, versions=("", ""), fault=None):
        return self.finish([member.start("restore", f"pair-{rank}{versions[rank]}", "--detach",
                                         fault=fault if rank else None)
                            for rank, member in enumerate(self.members)])

    def resume(self):
        for member, done in zip(self.members, self.restore()):
            check(done.status == 0, str(done))
            member.settle(json.loads(done.output))

    def snapshots(self):
        return sorted(f"{path.parts[-3]}@{path.name}" for path in self.store.glob("*/versions/[0-9]*"))

    def running(self):
        return [one for one in self.members[0].must("ps")["workloads"] if one["state"] == "running"]


def test_saved_and_restored_twice(setup):
    pair = Pair(setup)
    for _ in range(2):
        pair.save()
        check(not any(alive(member.pid) for member in pair.members), "the sources have ended")
        pair.resume()
        pair.verify()


@pytest.mark.fake_only
def test_sources_continue(setup):
    pair = Pair(setup)
    for options in ([], [], ["--rehearse"]):
        pair.save("--leave-running", *options)
        pair.verify()


@pytest.mark.fake_only
def test_a_member_fails(setup):
    pair = Pair(setup)
    for fault in ("capture-check", "capture-locked", "capture-memory", "capture-frozen", "capture-seal",
                  "image-rename", "capture-published"):
        other, failed = pair.checkpoint(fault=fault)
        check(failed.code == other.code == "injected" and "Member 1" in other.errors, f"{other} {failed}")
        equal(pair.snapshots(), [], fault)
        pair.verify()


@pytest.mark.fake_only
@pytest.mark.long
def test_a_member_is_killed(setup):
    pair = Pair(setup)
    for fault in ("capture-check", "capture-locked", "capture-frozen", "capture-seal", "image-rename"):
        equal(pair.snapshots(), [])
        other, _ = pair.checkpoint(fault=f"{fault}:kill")
        # In its first step, a member may be gone again before the other one has seen it join.
        check(other.code in ("group-failed", "group-undecided")
              or (fault, other.code) == ("capture-check", "group-timeout"), str(other))
        pair.verify()


@pytest.mark.fake_only
@pytest.mark.long
def test_a_member_gives_up_in_the_last_step(setup):
    pair = Pair(setup)
    first, late = pair.start_checkpoint(0), pair.start_checkpoint(1, fault="capture-published:stop")
    wait_until(lambda: status_field(late.pid, late.pid, "State")[0] == "T" and len(pair.snapshots()) == 2,
               "both snapshots")
    first.send_signal(signal.SIGINT)
    equal(pair.members[0].end(first).code, "group-undecided")
    late.send_signal(signal.SIGCONT)
    equal(pair.members[1].end(late).code, "group-undecided")
    pair.verify()


@pytest.mark.long
@pytest.mark.fake_only
def test_gc_keeps_a_complete_group(setup):
    pair = Pair(setup)
    for _ in range(3):
        pair.save("--leave-running")
    for command in (["delete", "pair-0@1"], ["delete", "pair-1@3"], ["gc", "--keep", 1]):
        pair.members[0].must(*command)
    equal(pair.snapshots(), ["pair-0@2", "pair-0@3", "pair-1@2"])


@pytest.mark.fake_only
def test_options_have_to_agree(setup):
    pair = Pair(setup)
    for options in (["--leave-running"], ["--tcp", "close"]):
        results = pair.finish([pair.start_checkpoint(0), pair.start_checkpoint(1, *options)])
        equal([done.code for done in results], ["group-mismatch"] * 2)
    pair.verify()


@pytest.mark.fake_only
@pytest.mark.long
def test_a_member_is_missing_or_hangs(setup):
    pair = Pair(setup)
    equal(pair.finish([pair.start_checkpoint(0, "--timeout", 1)])[0].code, "group-timeout")
    hanging = pair.start_checkpoint(1, fault="capture-check:hang")
    wait_until((pair.store / ".groups/checkpoint.pair/1").exists, "the member to join")
    equal(pair.members[0].end(pair.start_checkpoint(0, "--timeout", 2)).code, "group-timeout")
    pair.verify()
    hanging.kill()
    pair.members[1].end(hanging)
    pair.save("--leave-running")  # the file that is left does not count


@pytest.mark.fake_only
@pytest.mark.long
def test_restores_fail_together(setup):
    pair = Pair(setup)
    pair.save("--leave-running")
    pair.save()
    for done in pair.restore(versions=("@1", "@2")):
        check(done.status and "group-mismatch" in done.errors, str(done))
    for fault in ("restore-check", "restore-restored", "restore-restored:kill", "restore-resumed"):
        other, _ = pair.restore(fault=fault)
        # The end of a member that runs already resets its connection, which CRIU may still work on.
        check(other.code == "group-failed" or (other.status and fault == "restore-resumed"), str(other))
        equal(pair.running(), [], fault)
        pair.members[0].settled()
    pair.members[0].must("delete", "pair-1@1")
    equal(pair.members[0].call("restore", "pair-0@1", "--detach").code, "group-incomplete")
