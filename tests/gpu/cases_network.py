# SPDX-License-Identifier: Apache-2.0
"""vLLM with weights from files, saved to and restored from an S3 server with TLS on the same machine.

Server, engine and commands are in a network of their own, whose loopback device the kernel limits.
"""

import contextlib
import os
import shutil

from case import Snapshotctl, process_tree
from cases_engines import checkpoint, restore_by_hand, save_by_hand
from cases_models import gone
from harness import Skip, namespaces, stores
from llm_servers import Vllm

NO_LIMIT = 0
LIMIT_GBIT, STAND_IN_LIMIT_GBIT = 25, 1
S5CMD_SETTINGS = ["--concurrency", 32, "--part-size", 8]  # much faster than its defaults (bench/node)


def find(env, name):
    """In the kit, or else on the machine."""
    if env.tool(name).is_file():
        return env.tool(name)
    if name in ("minio", "s5cmd"):
        return stores.tool(name)
    if not shutil.which(name):
        raise Skip(f"there is no {name}; `make-kit --network` brings it")
    return name


@contextlib.contextmanager
def own_network(case, env):
    ip, machine = find(env, "ip"), os.open("/proc/thread-self/ns/net", os.O_RDONLY)
    try:
        namespaces.unshare(namespaces.NETWORK)
        case.must([ip, "link", "set", "lo", "up"])
        yield
    finally:
        namespaces.call(namespaces.libc.setns, machine, namespaces.NETWORK)
        os.close(machine)


class Link:
    """`rates` has those that this kernel can keep to, in Gbit/s."""

    def __init__(self, case, env):
        self.case, self.tc = case, [find(env, "tc"), "qdisc"]
        limit = STAND_IN_LIMIT_GBIT if env.stand_in else LIMIT_GBIT
        self.rates = [NO_LIMIT]
        tried = case.run(self.limit_command(limit))
        if tried.status == 0:
            self.rates.append(limit)
            self.lift()
        else:
            case.blocked(self.name(limit), f"the kernel can't limit a link: {tried.why}")

    @staticmethod
    def name(rate):
        return f"{rate} Gbit/s" if rate else "no limit"

    def limit_command(self, rate):
        """A burst is what the link carries in 2 ms."""
        return [*self.tc, "add", "dev", "lo", "root", "tbf", "rate", f"{rate}gbit", "burst", rate * 250000,
                "latency", "50ms"]

    def lift(self):
        self.case.must([*self.tc, "delete", "dev", "lo", "root"])

    def each(self):
        """Yields each rate and its name, while the link has it."""
        for rate in self.rates:
            if rate:
                self.case.must(self.limit_command(rate))
            yield rate, self.name(rate)
            if rate:
                self.lift()


class Bucket:
    """MinIO with its data in memory, and s5cmd as the other client."""

    def __init__(self, case, env, server):
        self.case, self.server = case, server
        self.s5cmd = [find(env, "s5cmd"), "--endpoint-url", server.origin]
        self.variables = server.environment | {"SSL_CERT_FILE": str(stores.authority()[0])}

    @classmethod
    @contextlib.contextmanager
    def started(cls, case, env):
        with stores.Minio(tls=True, parent=case.folder, program=find(env, "minio")) as server:
            yield cls(case, env, server)

    def copy(self, source, destination):
        """Returns the seconds."""
        return self.case.must([*self.s5cmd, "cp", *S5CMD_SETTINGS, source, destination], 180,
                              env=self.variables).seconds

    def discard(self, store):
        """Reads all objects at once and keeps nothing, which shows what the server can give. Returns the seconds."""
        commands = self.case.folder / "commands"
        commands.write_text("".join(f"cat s3:/{store.path('_objects', name)}\n" for name in store.objects()))
        return self.case.must(["sh", "-c", '"$@" >/dev/null', "sh", *self.s5cmd, "run", commands], 180,
                              env=self.variables).seconds


def using(case, env, store, cache="none"):
    """snapshotctl with an object store."""
    tool = Snapshotctl(case, env.snapshotctl, env.work / "network")
    tool.options = ["--store", store.url, "--cache", cache]
    tool.environment = store.environment | {"STASIS_CACHE_SIZE": "40GiB"}
    return tool


def times_the_link(seconds, size, rate):
    return seconds / (size * 8 / (rate * 1e9))


def case_network(case, env):
    vllm = Vllm(case, env, weights=True)
    tool = Snapshotctl(case, env.snapshotctl, env.work / "network")
    find(env, "minio")  # before the engine has cost minutes
    with own_network(case, env):
        link = Link(case, env)
        with Bucket.started(case, env) as bucket:
            workload, before = vllm.start(tool)
            whole = upload(case, env, vllm, bucket, link)
            referring = upload_without_weights(case, env, vllm, bucket)
            vllm.same("the source", vllm.answer(), before)
            tree = process_tree(workload.pid)
            checkpoint(case, tool, "to a directory", vllm.name)
            gone(case, tree)
            ours = {rate: restore_over_link(case, env, vllm, before, bucket, whole, rate) for rate, _ in link.each()}
            restore_from_cache(case, env, tool, vllm, before, whole)
            for _, name in link.each():
                vllm.restore(using(case, env, referring), f"by reference, {name}", before, vllm.name)
        shutil.rmtree(tool.root)  # the way by hand needs the memory
        with Bucket.started(case, env) as bucket:
            by_hand(case, env, vllm, bucket, link, ours)


def upload(case, env, vllm, bucket, link):
    """Each into an empty store, so that nothing is shared. Returns the last one."""
    for rate, name in link.each():
        store = bucket.server.store()
        taken = checkpoint(case, using(case, env, store), f"upload, {name}", vllm.name, "--leave-running")
        sent = taken["traffic"]["sent"]
        case.note(f"upload, {name}: sent", f"{sent / 1e9:.3f} GB, frozen for {taken['frozen_seconds']:.2f} s")
        if rate:
            case.goal("upload, times bytes/rate", times_the_link(taken["wall"], sent, rate), at_most=1.3)
    return store


def upload_without_weights(case, env, vllm, bucket):
    store = bucket.server.store()
    tool = using(case, env, store)
    taken = checkpoint(case, tool, "upload by reference", vllm.name, "--leave-running", "--model", vllm.model)
    weights = sum(path.stat().st_size for path in vllm.model.glob("*.safetensors"))
    referred = tool.call("inspect", taken["id"])["footprint"]["referred"]
    case.check("it refers to the weights", referred > 0.9 * weights, f"{referred} of {weights} bytes")
    case.goal("by reference, GB in the store", sum(store.objects().values()) / 1e9, at_most=1)
    return store


def restore_over_link(case, env, vllm, before, bucket, store, rate):
    """With an empty cache, beside s5cmd. Returns the seconds to the answer."""
    name, size, cache = Link.name(rate), sum(store.objects().values()), case.folder / "cache"
    shutil.rmtree(cache, ignore_errors=True)
    best = bucket.discard(store)
    download = bucket.copy(f"s3:/{store.path('_objects', '*')}", f"{case.folder}/download/")
    shutil.rmtree(case.folder / "download")
    back, seconds = vllm.restore(using(case, env, store, cache), f"empty cache, {name}", before, vllm.name)
    case.check(f"{name}: it came over the link", back["traffic"]["received"] > 0.9 * size, back["traffic"])
    case.note(f"{name}: GB/s", f"restore {size / back['wall'] / 1e9:.2f}, s5cmd {size / download / 1e9:.2f}, "
                               f"s5cmd without keeping {size / best / 1e9:.2f}")
    case.goal(f"{name}: times s5cmd's download", back["wall"] / download, at_most=1)
    if rate:
        case.check("the link keeps to its limit", times_the_link(min(best, download), size, rate) > 0.95)
        case.goal("restore, times bytes/rate", times_the_link(back["wall"], size, rate), at_most=1.15)
    else:
        case.goal("share of the server's best rate", min(best, download) / back["wall"], at_least=0.9)
    return seconds


def restore_from_cache(case, env, tool, vllm, before, store):
    """The last restore has filled it. The directory is on the same file system."""
    cached, _ = vllm.restore(using(case, env, store, case.folder / "cache"), "from the cache", before, vllm.name)
    traffic = cached["traffic"]
    case.check("the cache has given the bytes", traffic["received"] < traffic["cached"] / 20, traffic)
    directory, _ = vllm.restore(tool, "from a directory", before, vllm.name)
    case.goal("cache, times a directory", cached["wall"] / directory["wall"], at_most=1.05)
    shutil.rmtree(case.folder / "cache")


def by_hand(case, env, vllm, bucket, link, ours):
    """cuda-checkpoint, CRIU and s5cmd. Its start is the cold start with warm compile caches."""
    classic, before, _ = save_by_hand(case, env, vllm)
    remote, downloads = f"s3://{stores.BUCKET}/images/", {}
    case.note("images by hand", f"{sum(path.stat().st_size for path in classic.folder.iterdir()) / 1e9:.2f} GB")
    case.time("upload by hand, no limit", bucket.copy(f"{classic.folder}/*", remote))
    for rate, _ in link.each():
        shutil.rmtree(classic.folder)
        downloads[rate] = bucket.copy(f"{remote}*", f"{classic.folder}/")
    # The restored processes need the room.
    bucket.server.stop()
    shutil.rmtree(bucket.server.folder / "data")
    restore = restore_by_hand(case, vllm, classic, before)
    for rate, download in downloads.items():
        case.note(f"by hand / ours, {link.name(rate)}", f"({download:.2f} + {restore:.2f} s) / {ours[rate]:.2f} s = "
                                                        f"{(download + restore) / ours[rate]:.1f}")
