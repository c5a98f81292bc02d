# SPDX-License-Identifier: Apache-2.0
"""Puts the results of bench/all into the manual: the marked blocks of the page, the chart, and the flag's lines."""
import json
import pathlib
import re
import textwrap
from collections.abc import Callable
from statistics import median
from typing import Any

import chart

SOURCE = pathlib.Path(__file__).resolve().parents[1]
RESULTS, H200 = SOURCE / "bench/results.json", SOURCE / "bench/h200.json"
PAGE, CHART = SOURCE / "docs/reference/performance.md", SOURCE / "docs/headline.svg"
README, ONE_FLAG = SOURCE / "README.md", SOURCE / "docs/start/one-flag.md"
BLOCK = re.compile(r"(<!-- bench/all writes this block: ([\w-]+) -->\n).*?(<!-- end -->)", re.DOTALL)
COLD, PLAIN_POD, PULLED = "cold start", "without the label", "full pull, cold start"
# The names in the results, and those of the rows.
WAYS = {COLD: "cold start",
        "flag, first": "the flag: the first start, which is saved",
        "flag, second": "the flag: the second start, which is restored",
        "by hand, directory": "from a directory, by hand",
        "Stasis, directory": "from a directory, by Stasis",
        "by hand, s5cmd": "from a bucket, by hand with `s5cmd`",
        "by hand, s5cmd and zstd": "from a bucket, by hand with `s5cmd` and `zstd`",
        "Stasis, bucket": "from a bucket, by Stasis",
        "Stasis, cache": "the same, with the snapshot in the node's cache"}
PODS = {PLAIN_POD: "without the label",
        "the first pod": "the first one with the label, which is saved",
        "restored": "restored, on a node with an empty cache",
        "restored again": "restored once more on that node",
        "starts at once": "a server that starts at once, without the label"}
NEW_NODES = {PULLED: "pulled whole, with a cold start", "streamed, restore": "streamed, with a restore"}
TRANSFERS = {"bf16, bucket": "Stasis with a bucket, weights in bf16",
             "random, bucket": "Stasis with a bucket, random bytes",
             "bf16, directory": "Stasis with a directory, weights in bf16",
             "random, directory": "Stasis with a directory, random bytes",
             "curl": "`curl`, which only uploads or downloads a file"}
STEPS = ("checkpoint", "restore")
Results = dict[str, Any]


def duration(seconds: float) -> str:
    return f"{seconds * 1000:.0f} ms" if seconds < 1 else f"{seconds:.1f} s"


def spread(times: list[float]) -> str:
    return f"{min(times):.1f} to {max(times):.1f} s" if len(times) > 1 else ""


def compared(seconds: float, baseline: float) -> str:
    if seconds == baseline:
        return ""
    return f"{seconds / baseline:.2f} times as long" if seconds > baseline else \
        f"{baseline / seconds:.1f} times as fast"


def paragraph(text: str) -> str:
    return textwrap.fill(text, 100, break_on_hyphens=False)


def table(head: list[str], rows: list[list[str]]) -> str:
    lines = ["|" + "".join(f" {cell} |" if cell else " |" for cell in row) for row in [head, *rows]]
    return "\n".join([lines[0], "|---" * len(head) + "|", *lines[1:]])


def part_of(results: Results, name: str) -> Any:
    if name not in results["parts"]:
        raise ValueError(f"the results lack a part. Run: bench/all {name}")
    return results["parts"][name]


def run_block(results: Results) -> str:
    machine = results["machine"]
    return paragraph(f"That run was on {results['date']}, at commit `{results['commit']}`. The machine has "
                     f"{machine['cores']} cores ({machine['processor']}), {machine['memory']} GiB of memory, "
                     f"Linux {machine['linux']} and no GPU.")


def engine_block(results: Results) -> str:
    engine = part_of(results, "engine")
    seconds, reported = engine["seconds"], engine["reported"]
    rows = [[title, duration(median(seconds[way])), spread(seconds[way]),
             compared(median(seconds[way]), median(seconds[COLD])),
             f"{engine['moved'][way] / 1e6:.0f} MB" if "bucket" in title or "cache" in title else ""]
            for way, title in WAYS.items()]
    return "\n\n".join([
        table(["start", "time", "range", "beside the cold start", "downloaded"], rows),
        paragraph(f"A time with a range is the median of {len(seconds[COLD])} starts. The engine has "
                  f"{engine['memory'] / 1e9:.2f} GB of memory, and the link to the bucket carries {engine['rate']:g} "
                  "MB/s. The flag's own line, which the README shows, reported "
                  f"{median(reported['first']):.2f} s for the first start and "
                  f"{median(reported['second']):.2f} s for the second.")])


def label_block(results: Results) -> str:
    starts = part_of(results, "label")["pods"]
    pods = {kind: {name: median(sample[name] for sample in samples) for name in samples[0]}
            for kind, samples in starts.items()}
    rows = [[title, duration(pods[kind]["seconds"]), spread([sample["seconds"] for sample in starts[kind]]),
             compared(pods[kind]["seconds"], pods[PLAIN_POD]["seconds"]), f"{pods[kind]['pod_processor']:.1f}",
             "" if PLAIN_POD in title else f"{pods[kind]['stasis_processor']:.1f}"] for kind, title in PODS.items()]
    return table(["pod", "time", "range", "beside the first row", "processor seconds of the pod", "of Stasis"], rows)


def new_node_block(results: Results) -> str:
    part = part_of(results, "new-node")
    pods = part["pods"]
    rows = [[title, duration(pods[kind]["seconds"]), compared(pods[kind]["seconds"], pods[PULLED]["seconds"]),
             f"{pods[kind]['megabytes']:.0f} MB"] for kind, title in NEW_NODES.items()]
    return "\n\n".join([
        table(["image", "time", "beside the first row", "from the registry"], rows),
        paragraph(f"A full pull gets the layer with vLLM over one connection, at {part['connection_rate']:g} MB/s.")])


def process_block(results: Results) -> str:
    columns = [f"{step}, {way}" for step in STEPS for way in ("by hand", "Stasis")]
    parts = [part_of(results, name) for name in ("small-process", "large-process")]
    return table(["memory", *columns], [
        [f"{part['megabytes']} MiB", *(duration(median(part["seconds"][column])) for column in columns)]
        for part in parts])


def sizing_block(results: Results) -> str:
    part = part_of(results, "sizing")
    costs = {name: [median(part["samples"][f"{name}, {step}, seconds/GB"]) for step in STEPS] for name in TRANSFERS}
    checkpoint, restore = costs["bf16, bucket"]
    return "\n\n".join([
        table(["processor seconds for each GB", *STEPS],
              [[title, *(f"{cost:.1f}" for cost in costs[name])] for name, title in TRANSFERS.items()]),
        paragraph(f"The workload has {part['megabytes']} MiB. For example, a link of 10 Gbit/s carries 1.25 GB/s. "
                  f"To move weights at that speed, a restore needs {1.25 * restore:.1f} such processors, and a "
                  f"checkpoint needs {1.25 * checkpoint:.1f}.")])


BLOCKS: dict[str, Callable[[Results], str]] = {
    "run": run_block, "engine": engine_block, "label": label_block, "new-node": new_node_block,
    "process": process_block, "sizing": sizing_block}


def engine_record(results: Results) -> dict[str, Any]:
    """The lower half of the chart. By hand, the faster way counts."""
    engine = part_of(results, "engine")
    seconds = {way: round(median(times), 1) for way, times in engine["seconds"].items()}

    def bars(step: str, store: str, *by_hand: str) -> dict[str, Any]:
        return {"workload": "vLLM 0.36, SmolLM2-135M", "step": step, "seconds": {
            COLD: seconds[COLD], "by hand": min(seconds[f"by hand, {way}"] for way in by_hand),
            "Stasis": seconds[f"Stasis, {store}"]}}

    return {"hardware": f"{results['machine']['cores']} processors without a GPU", "date": results["date"],
            "method": "The page cache is empty. By hand: CRIU, s5cmd and zstd.",
            "results": [bars("from a disk to the first answer", "directory", "directory"),
                        bars(f"from a bucket at {engine['rate']:g} MB/s", "bucket", "s5cmd", "s5cmd and zstd")]}


def alternative_text(h200: dict[str, Any], engine: dict[str, Any]) -> str:
    vllm, _, memory, _ = (result["seconds"] for result in h200["results"])
    bucket = engine["results"][1]["seconds"]
    return paragraph(
        f"![Bar chart. On an H200, Stasis restores vLLM to its first answer in {vllm['Stasis']} s, where a cold start "
        f"with warm caches takes {vllm[COLD]} s. It restores 32 GiB of device memory in {memory['Stasis']} s, where "
        f"cuda-checkpoint and CRIU take {memory['by hand']} s. On {engine['hardware']}, a small vLLM answers from a "
        f"bucket in {bucket['Stasis']} s, by hand in {bucket['by hand']} s, and after a cold start in "
        f"{bucket[COLD]} s.](docs/headline.svg)")


def replace(text: str, pattern: str, replacement: str) -> str:
    text, count = re.subn(pattern, replacement, text)
    if count == 0:
        raise ValueError(f"a page of the manual no longer has a match of {pattern}")
    return text


def with_transcript(path: pathlib.Path, results: Results) -> str:
    first, second = (median(part_of(results, "engine")["reported"][way]) for way in ("first", "second"))
    text = replace(path.read_text(), r"(snapshotctl: started cold in) [\d.]+ s", rf"\1 {first:.2f} s")
    text = re.sub(r"(Its cold start took) \d+ s", rf"\1 {int(first + 0.5)} s", text)  # a page may leave that out
    return replace(text, r"(snapshotctl: restored \S+ in) [\d.]+ s", rf"\1 {second:.2f} s")


def render(results: Results) -> dict[pathlib.Path, str]:
    """What these files have to contain. Raises ValueError if a result or a text to replace is missing."""
    h200, engine = json.loads(H200.read_text()), engine_record(results)
    page = BLOCK.sub(lambda found: f"{found[1]}\n{BLOCKS[found[2]](results)}\n\n{found[3]}", PAGE.read_text())
    return {PAGE: page, CHART: chart.draw([h200, engine]) + "\n", ONE_FLAG: with_transcript(ONE_FLAG, results),
            README: replace(with_transcript(README, results), r"!\[Bar chart[^\]]*\]\(docs/headline\.svg\)",
                            alternative_text(h200, engine))}
