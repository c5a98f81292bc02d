# SPDX-License-Identifier: Apache-2.0
"""The main job on one machine: a stock vLLM with `run --auto` and a bucket, beside its cold start.

It has only two cold starts, and the one that matters less comes last, so it suits a GPU that is lent for minutes.
The weights come from a seed, so all of them go through the bucket.
"""

import pathlib
import shutil
from typing import Any

from case import Case, Snapshotctl
from cases_network import Bucket, Link, own_network, times_the_link, using
from gpu_machine import Environment
from llm_servers import Vllm


def read_link_bytes() -> int:
    """What the loopback device has carried. `run --auto` reports no traffic."""
    return int(pathlib.Path("/proc/thread-self/net/dev").read_text().partition(" lo:")[2].split()[0])


def run_auto(tool: Snapshotctl, vllm: Vllm) -> Any:
    return tool.call("run", "--auto", "--detach", "--", *vllm.argv(), env=vllm.environment, seconds=400)


def save_first(case: Case, tool: Snapshotctl, vllm: Vllm) -> Any:
    """Returns the answer of the source."""
    label = vllm.start_label()
    source = run_auto(tool, vllm)
    case.time(f"{label}, and its save", source["wall"])
    case.need("the first start is saved", ", and saved " in source["errors"], source["errors"].strip())
    answer = vllm.answer()
    case.need("the source answers", answer)
    tool.call("stop", source["name"], "--remove")
    return answer


def restore(case: Case, tool: Snapshotctl, vllm: Vllm, label: str, before: Any) -> tuple[float, int]:
    """As on a new machine, without records of earlier starts. Returns the seconds to the answer, and the bytes."""
    shutil.rmtree(tool.root)
    carried = read_link_bytes()
    copy, seconds = vllm.start_copy(label, before, lambda: run_auto(tool, vllm))
    case.need(f"{label}: restored", "snapshot" in copy, copy["errors"].strip())
    return seconds, read_link_bytes() - carried


def case_vllm_auto(case: Case, env: Environment) -> None:
    vllm, cache, seconds = Vllm(case, env, stock=True), case.folder / "cache", {}
    vllm.options.append("--enable-sleep-mode")
    with own_network(case, env), Bucket.started(case, env) as bucket:
        link, store = Link(case, env), bucket.server.store()
        tool = using(case, env, store, cache)
        before = save_first(case, tool, vllm)
        size = sum(store.objects().values())
        case.note("in the bucket", f"{size / 1e9:.3f} GB")
        for rate, name in link.each():
            shutil.rmtree(cache, ignore_errors=True)
            seconds[name], carried = restore(case, tool, vllm, f"empty cache, {name}", before)
            case.check(f"{name}: it came over the link", carried > 0.9 * size, f"{carried} bytes")
            if rate:
                case.goal("to the answer, times bytes/rate", times_the_link(seconds[name], size, rate), at_most=1.15)
        seconds["from the cache"], carried = restore(case, tool, vllm, "from the cache", before)
        case.check("the cache has given the bytes", carried < size / 10, f"{carried} bytes")
        # Only `restore` reports its phases.
        shutil.rmtree(cache)
        vllm.restore(tool, "`restore`, empty cache, no limit", before, tool.call("list")["snapshots"][0]["id"])
        _, _, plain = vllm.start_plain()
    for name, restored in seconds.items():
        case.goal(f"{name}: times as fast as cold", plain / restored, at_least=10)
