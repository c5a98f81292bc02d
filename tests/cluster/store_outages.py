# SPDX-License-Identifier: Apache-2.0
"""Cases of one_label.py behind a link that counts, and that is away at times. The agents have their default waits."""
import contextlib
import re
import time

import agent_faults
import control
import labelled
import product
import servers
import store_bench
import webhook
from api import wait_until
from harness import contains, equal, expect
from harness.link import Link
from labelled import apply, expect_states, name_of, report_of, scale, settled, snapshot_of, with_label
from report import story
from servers import AGENT_NAMESPACE, NAMESPACE, container_of, spec_of

OUTAGE_SECONDS = 5


def tag_of(source):
    return "{id}.v{version}".format(**report_of(source))


class Site:
    """Each server has weights of its own, so no cache has them at first."""

    def __init__(self, bench, link, stack):
        self.bench, self.cluster, self.link, self.stack = bench, bench.cluster, link, stack

    def manifest(self, name, node, replicas):
        """Deployments whose names begin with the same word have the same snapshot."""
        self.stack.callback(self.cluster.delete, "deployment", name, NAMESPACE)
        return with_label(servers.cuda_deployment(self.cluster, name, node=node, args=[name.partition("-")[0]]),
                          replicas)

    def save(self, name):
        """On n1. Returns the pod, and the bytes of its version."""
        apply(self.cluster, self.manifest(name, "n1", 1))
        source, = settled(self.cluster, name)
        expect_states(self.cluster, [source], "saved")
        snapshot_of(self.cluster, source, state="Ready")
        document = self.bench.store(NAMESPACE).document(tag_of(source))
        self.link.forget()
        return source, sum(layer["size"] for layer in document["layers"])

    def start_pulling(self, name, replicas=1):
        """On n2. An init container stands for the pull of the image."""
        made = self.manifest(name, "n2", replicas)
        spec_of(made)["initContainers"] = [{
            "name": "pull", "image": self.cluster.load("busybox:latest"), "imagePullPolicy": "IfNotPresent",
            "command": ["sh", "-c", "trap exit TERM; until [ -e /dev/shm/pulled ]; do sleep 0.1; done"],
            "securityContext": {**container_of(made)["securityContext"], "runAsUser": 1000}}]
        apply(self.cluster, made)

    def finish_pulling(self, name):
        for pod in servers.pods_of(self.cluster, name):
            self.cluster.wait_for("pod", name_of(pod), lambda one: any(
                status["name"] == "pull" and "running" in status["state"]
                for status in one["status"].get("initContainerStatuses", [])), NAMESPACE)
            labelled.kubectl(self.cluster, "exec", name_of(pod), "--container=pull", "--", "touch", "/dev/shm/pulled",
                             check=False)  # the container may end first

    def interrupt(self):
        """The store is away for some seconds, from the next request on. Returns the rule."""
        ends = []

        def fault(_):
            ends.append(time.monotonic() + OUTAGE_SECONDS)
            return "reset" if time.monotonic() < ends[0] else None

        return self.link.inject(fault)

    def bytes_read(self):
        return sum(self.link.objects_read().values())

    def expect_copies(self, source, pods):
        expect_states(self.cluster, pods, *["restored"] * len(pods))
        for pod in pods:
            equal(servers.ask(self.cluster, pod), {**servers.ask(self.cluster, source), "restored": True})

    def expect_read(self, size, what):
        print(f"# {what}: {self.bytes_read() / size:.2f} times its {size} bytes, in "
              f"{len(self.link.seen('GET', 'object'))} requests", flush=True)
        expect(self.bytes_read() < size * 2, f"the snapshot to be read once, seen {self.bytes_read()} of {size}")

    def prefetches(self, outcome):
        return int(re.search(rf'stasis_prefetches_total{{outcome="{outcome}"}} (\d+)',
                             self.bench.agents.page("n2", "/metrics"))[1])


def install_label(bench, via=None, values=None, **storage):
    bench.install(via, features={"auto": {"enabled": True}, **(values or {})}, **storage)
    wait_until(lambda: webhook.is_prepared(bench.cluster), "pods to be prepared")


@contextlib.contextmanager
def site_beside(bench):
    with store_bench.new_server("s3") as server, Link(server, address=control.ADDRESS) as link, \
            contextlib.ExitStack() as stack:
        own = store_bench.Bench(bench.cluster, "s3", server)
        stack.callback(install_label, bench)
        install_label(own, link, {"config": {}}, plainHttp=True)
        yield Site(own, link, stack)


@story
def test_short_outage(bench):
    """The store is away for 5 s during a scale-up: no pod starts cold. A node with the snapshot needs no store"""
    with site_beside(bench) as site:
        cluster = site.cluster
        source, size = site.save("away")
        made = site.manifest("away-copies", "n2", 3)
        # So the restores have all of the outage.
        made["spec"]["template"]["metadata"]["annotations"] = {"nvidia.com/snapshot-prefetch": "false"}
        site.interrupt()
        apply(cluster, made)
        site.expect_copies(source, settled(cluster, "away-copies"))
        expect(any(request.fault for request in site.link.seen()), "requests during the outage")
        site.expect_read(size, "three pods on a node with an empty cache")
        site.link.restore()
        site.link.black_hole()
        copies = [*scale(cluster, "away", 2), *scale(cluster, "away-copies", 4)]  # n1 has only saved it
        site.expect_copies(source, copies)
        contains(product.wait_event(cluster, name_of(copies[0]), "RestoreWarning", NAMESPACE), "from the cache")
        site.link.restore()


def check_long_outage(site):
    cluster = site.cluster
    source, _ = site.save("kept")
    site.link.cut()
    apply(cluster, site.manifest("kept-late", "n2", 1), site.manifest("unsaved", "n1", 1))
    pods = [*settled(cluster, "kept-late"), *settled(cluster, "unsaved")]
    expect_states(cluster, pods, "not-restored", "not-saved")
    for pod in pods:
        problem = report_of(pod)["problem"]
        print(f"# {problem}", flush=True)
        equal(problem["code"], "store-unreachable")
        expect(int(re.search(r"attempts in (\d+) s", problem["message"])[1]) > OUTAGE_SECONDS, problem["message"])
        expect(not servers.ask(cluster, pod)["restored"], "a cold start")
    site.link.restore()
    site.expect_copies(source, scale(cluster, "kept-late", 2))


def check_save(site):
    site.interrupt()
    source, _ = site.save("saved")
    site.link.restore()
    store = site.bench.store(NAMESPACE)
    store.server.call("DELETE", store.path("_tags", tag_of(source)))
    later, = scale(site.cluster, "saved", 2)
    expect_states(site.cluster, [later], "saved")
    equal(report_of(later)["whyOutdated"]["code"], "snapshot-missing")


def test_long_outage(bench):
    """Without the store and a cache, pods start cold. A save outlasts 5 s. No cache hides that a version is deleted"""
    with site_beside(bench) as site:
        check_long_outage(site)
        check_save(site)


def check_pull(site):
    """The agent comes after the pods, and its first attempt meets an outage."""
    cluster = site.cluster
    source, size = site.save("pulled")
    site.link.cut()
    with agent_faults.agents_leaving(cluster, site.bench.agents):
        wait_until(lambda: not cluster.list("pods", AGENT_NAMESPACE, "app.kubernetes.io/component=snapshot-agent"),
                   "the agents to be gone", 90)
        site.start_pulling("pulled-copies", 3)
        wait_until(lambda: [bool(pod["spec"].get("nodeName")) for pod in servers.pods_of(cluster, "pulled-copies")] ==
                   [True] * 3, "the pods to be scheduled")
    wait_until(lambda: site.prefetches("failure"), "a prefetch to fail", 90)
    site.link.restore()
    wait_until(lambda: site.prefetches("success"), "a prefetch", 50)  # another failure pauses for 60 s
    site.expect_read(size, "during the pull")
    site.link.forget()
    site.finish_pulling("pulled-copies")
    site.expect_copies(source, settled(cluster, "pulled-copies"))
    equal(site.link.objects_read(), {}, "what the restores have read")


def check_short_pull(site):
    """The prefetch has all of the snapshot on its way when the restore begins. So slow a link also carries second
    requests for stragglers, which the agent does not count."""
    def received():
        return site.bench.counted("n2", "received_bytes", "prefetch", "restore")

    source, size = site.save("hasty")
    before = received()
    site.link.set_total_rate(size / 12)
    site.start_pulling("hasty-copy")
    wait_until(lambda: site.bytes_read() > size / 4, "a part of the snapshot")
    site.finish_pulling("hasty-copy")
    site.expect_copies(source, settled(site.cluster, "hasty-copy"))
    count = wait_until(lambda: (grown := received() - before) > size * 0.9 and grown, "the agent to count the bytes")
    expect(count < size * 1.1, f"prefetch and restore to share {size} bytes, seen {count}")


def test_pull(bench):
    """Bytes are fetched while the image is pulled, and not again"""
    with site_beside(bench) as site:
        check_pull(site)
        check_short_pull(site)


TESTS = [test_short_outage, test_long_outage, test_pull]
