# SPDX-License-Identifier: Apache-2.0
"""docs/guides/spot.md, with real PyTorch on the processor. Its machines have only a bucket and the software in
common."""
import os
import pathlib
import re
import signal
import subprocess

import pytest

from harness import SOURCE, check, children, contains, equal, program, programs, read, run, stores, wait_until
from harness.link import Link
from harness.manual import examples_of, expect_output
from harness.plugin import needs_root

pytestmark = [needs_root, pytest.mark.usefixtures("own_network")]

START, NOTICE, CONTINUE, SEE, CLEAN_UP = (examples_of("guides/spot.md", title) for title in (
    "1. Start the job", "2. Pass the notice on", "3. Continue on another machine",
    "4. See that the job has finished", "Clean up"))
ADDRESS = "10.77.0.1"
END = "-- status"
# The arguments are an empty folder, and the software, which may be below /tmp.
BOOT = """set -e; tmp=$1; shift
          for one; do case $one in /tmp/*) mkdir -p "$tmp${one#/tmp}"; mount --rbind "$one" "$tmp${one#/tmp}" ;; esac
          done
          for one in /run /srv /dev/shm; do mount -t tmpfs none $one; done
          mount --rbind "$tmp" /tmp; cd "$PWD"; hostname "$0"; exec bash"""
# As sitecustomize.py, it keeps the job after a step for as long as its machine has a file for that step.
PAUSES = """import builtins, os, time
def print_and_pause(*words, original=print, **options):
    original(*words, **options)
    while words and str(words[0]).startswith("step ") and os.path.exists("/run/pause-" + words[0].split()[1]):
        time.sleep(0.05)
builtins.print = print_and_pause
"""


class Machine:
    """A shell with its own processes, network, host name, temporary folders, /srv, and root and cache of Stasis."""

    def __init__(self, cloud, number):
        name = f"spot-{number}"
        tmp, self.output, self.start = cloud.folder / name, cloud.folder / f"{name}.log", 0
        tmp.mkdir()
        with open(self.output, "a") as output:
            self.process = subprocess.Popen(
                ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "--net", "--uts", "--ipc",
                 "bash", "-c", BOOT, name, tmp, SOURCE, programs.build.resolve(), *cloud.software],
                stdin=subprocess.PIPE, stdout=output, stderr=output, text=True, cwd=SOURCE,
                env=cloud.environment | {"STASIS_ROOT": f"/tmp/root-of-{name}", "HOME": "/tmp"})
        self.run("true")
        [self.init] = children(self.process.pid)
        self.root = pathlib.Path(f"/proc/{self.init}/root")
        run("ip", "link", "add", name, "master", "cloud", "up", "type", "veth", "peer", "name", "eth0",
            "netns", self.init)
        self.run(f"ip link set lo up && ip address add 10.77.0.{number + 1}/24 dev eth0 && ip link set eth0 up")

    def printed(self):
        """Since the last command of a page."""
        return read(self.output)[self.start:]

    def run(self, command, status=0):
        """Returns what the machine has printed meanwhile."""
        start = len(read(self.output))
        self.process.stdin.write(f"{command}\necho {END} $?\n")
        self.process.stdin.flush()

        def answer():
            check(self.process.poll() is None, f"the machine has ended: {read(self.output)}")
            return re.search(rf"(?s)(.*){END} (\d+)\n", read(self.output)[start:])

        printed, seen = wait_until(answer, f"the end of `{command}`", timeout=500, poll=0.05).groups()
        equal(int(seen), status, f"the status of `{command}`, after\n{self.printed()}")
        return printed

    def paste(self, examples):
        for example in examples:
            self.start = len(read(self.output))
            self.run(example.command)

    def expect(self, examples):
        """The last command goes on in the background, so its output is compared when the test is ready."""
        expect_output(examples[-1], self.printed())

    def wait_for(self, text):
        """The script in the background prints it."""
        def has_printed():
            running = children(self.init)
            check(running or text in self.printed(), f"expected {text!r} in\n{self.printed()}")
            return text in self.printed()

        wait_until(has_printed, repr(text), timeout=500, poll=0.05)

    def pause_at(self, *steps):
        for step in steps:
            (self.root / f"run/pause-{step}").touch()

    def go_on_from(self, step):
        (self.root / f"run/pause-{step}").unlink()

    def steps(self):
        return [int(step) for step in re.findall(r"step (\d+) loss", read(self.output))]

    def losses(self):
        return (self.root / "srv/losses.csv").read_text().splitlines()

    def vanish(self):
        """The kernel kills all processes of the namespace with its first one."""
        if self.process.poll() is None:
            os.kill(self.init, signal.SIGKILL)
            self.process.wait()
            self.process.stdin.close()
            print(f"--- {self.output.name}\n{read(self.output)}")


class Cloud:
    def __init__(self, folder, server, link):
        self.folder, self.link, self.machines = folder, link, []
        python, pauses = stores.runtime("cuda-vllm"), folder / "pauses"
        pauses.mkdir()
        (pauses / "sitecustomize.py").write_text(PAUSES)
        self.software = [python, pauses]
        snapshotctl = program("src/programs/snapshotctl/snapshotctl")
        variables = {key: value for key, value in os.environ.items() if not key.startswith(("TMP", "XDG_", "PYTHON"))}
        self.environment = variables | server.environment | {
            "AWS_ENDPOINT_URL": link.origin, "STASIS_STORE_PLAIN_HTTP": "1", "PYTHONPATH": str(pauses),
            "PYTHONDONTWRITEBYTECODE": "1", "OMP_WAIT_POLICY": "passive",
            "PATH": f"{os.path.dirname(snapshotctl)}:{python}/bin:{os.environ['PATH']}"}

    def rent(self):
        self.machines.append(Machine(self, len(self.machines) + 1))
        return self.machines[-1]


@pytest.fixture(name="cloud")
def cloud_with_a_bucket(folder):
    run("ip", "link", "add", "cloud", "up", "type", "bridge")
    run("ip", "address", "add", f"{ADDRESS}/24", "dev", "cloud")
    try:
        with stores.Minio() as server, Link(server, address=ADDRESS) as link:
            server.call("PUT", "/my-bucket")
            cloud = Cloud(folder, server, link)
            yield cloud
            for machine in cloud.machines:
                machine.vanish()
    finally:
        run("ip", "link", "delete", "cloud")


def uninterrupted_losses(cloud, arguments=""):
    machine = cloud.rent()
    machine.run(f"python3 examples/spot/train.py /srv/losses.csv {arguments}")
    return machine.losses()


def test_a_training_job_has_the_same_losses_across_three_machines(cloud):
    first = cloud.rent()
    first.pause_at(25, 30)  # An epoch has 20 steps, so the DataLoader's processes have batches ready.
    first.paste(START)
    first.wait_for("step 25 ")
    first.run("kill -ALRM $!")  # as the script's timer does
    first.wait_for("\ntrain@1 ")
    first.go_on_from(25)
    first.wait_for("step 30 ")
    first.expect(START)
    first.vanish()

    second = cloud.rent()
    cloud.link.cut()
    second.paste(CONTINUE)
    second.run("wait $!", status=1)
    contains(second.printed(), "code: store-")
    equal(second.run("snapshotctl --json ps | grep -c train", status=1), "0\n", "the jobs without a bucket")
    cloud.link.restore()
    second.pause_at(33)
    second.paste(CONTINUE)
    second.wait_for("step 33 ")
    second.paste(NOTICE)
    second.run("wait $!", status=75)
    second.expect(NOTICE)
    equal(second.steps(), list(range(26, 34)), "the steps of the second machine")
    second.vanish()

    third = cloud.rent()
    third.paste(CONTINUE)
    third.run("wait $!")
    third.expect(CONTINUE)
    equal(third.steps(), list(range(34, 61)), "the steps of the third machine")
    equal(third.losses(), uninterrupted_losses(cloud))

    fourth = cloud.rent()
    fourth.paste(CONTINUE)
    fourth.run("wait $!")
    contains(fourth.printed(), "train has finished")
    equal(fourth.steps(), [], "the steps after the end of the job")
    for examples in SEE, CLEAN_UP:
        fourth.paste(examples)
        fourth.expect(examples)
    contains(fourth.run("snapshotctl list"), "There are no snapshots")


@pytest.mark.long
def test_the_notice_meets_a_job_at_work(cloud):
    # The job pauses only at its last step, so that it can't end before the last machine.
    def start(pause):
        machine = cloud.rent()
        machine.pause_at(pause)
        machine.paste(START[:1])
        machine.run("examples/spot/spot-job train 600 -- python3 examples/spot/train.py /srv/losses.csv 20 &")
        return machine

    for sign_of_work in "step 1 ", "from train@1 ", "from train@2 ":
        machine = start(pause=400)
        machine.wait_for(sign_of_work)
        machine.run("kill $!; wait $!", status=75)
        machine.vanish()
    last = start(pause=None)
    last.run("wait $!")
    equal(last.losses(), uninterrupted_losses(cloud, 20))


COUNTER = "sh -c 'for step in 1 2 3; do echo step $step loss; while [ -e /run/pause-$step ]; do sleep 0.1; done; done'"


def start_counter(cloud, seconds, pause=None, command=COUNTER):
    machine = cloud.rent()
    machine.pause_at(pause)
    machine.paste(START[:1])
    machine.run(f"examples/spot/spot-job count {seconds} -- {command} &")
    return machine


def versions(machine):
    return re.findall(r"(?m)^count +(\d+) ", machine.run("snapshotctl list"))


@pytest.mark.long
def test_the_timer_saves_again_and_again_and_old_versions_are_deleted(cloud):
    machine = start_counter(cloud, seconds=1, pause=1)
    machine.wait_for("\ncount@4 ")
    machine.run("kill $!; wait $!", status=75)
    newest = int(re.findall(r"(?m)^count@(\d+) ", machine.printed())[-1])
    equal(versions(machine), [str(newest - back) for back in (2, 1, 0)], "two of the timer, and that of the notice")


@pytest.mark.long
def test_a_machine_vanishes_during_a_checkpoint(cloud):
    first = start_counter(cloud, seconds=600, pause=1)
    first.pause_at(2)
    first.wait_for("step 1 ")
    first.run("kill -ALRM $!")
    first.wait_for("\ncount@1 ")
    first.go_on_from(1)
    first.wait_for("step 2 ")
    refusals = cloud.link.inject("slow-down", method="PUT", kind="tag",
                                 when=lambda request: "/_tags/count.v" in request.target)
    first.run("kill $!")
    wait_until(lambda: refusals.hits, "the last request of the checkpoint")
    first.vanish()
    cloud.link.restore()

    second = start_counter(cloud, seconds=600, pause=2)
    second.wait_for("step 2 ")
    second.run("kill $!; wait $!", status=75)
    contains(second.printed(), "from count@1 ")
    third = start_counter(cloud, seconds=600)
    third.run("wait $!")
    equal(third.steps(), [3])


@pytest.mark.long
def test_a_failed_restore_or_job_keeps_the_snapshots(cloud):
    failing = COUNTER.removesuffix("'") + "; exit 3'"
    first = start_counter(cloud, seconds=600, pause=1, command=failing)
    first.wait_for("step 1 ")
    first.run("kill $!; wait $!", status=75)

    cloud.link.inject("denied", method="GET", kind="object")
    second = start_counter(cloud, seconds=600, command=failing)
    second.run("wait $!", status=1)
    equal(second.steps(), [], "the steps after a failed restore")
    cloud.link.restore()

    third = start_counter(cloud, seconds=600, command=failing)
    third.run("wait $!", status=1)
    contains(third.printed(), "count has failed with status 3")
    equal((third.steps(), versions(third)), ([2, 3], ["1"]))
