# SPDX-License-Identifier: Apache-2.0
"""The chart of the README, the page of measurements and the flag's transcripts agree with the recorded results."""
import json
import sys

from harness import SOURCE, equal

sys.path.append(str(SOURCE / "bench"))

import manual_figures  # noqa: E402

RECORD = json.loads(manual_figures.H200.read_text())


def outdated(results):
    return sorted(path.name for path, text in manual_figures.render(results).items() if path.read_text() != text)


def section_of(title):
    page = (SOURCE / "docs/reference/performance.md").read_text()
    return page.partition(f"\n## {title}\n")[2].partition("\n#")[0]


def times_of_table(section):
    """{(workload, step): {column: seconds}} of the first table."""
    table = next(part for part in section.split("\n\n") if part.startswith("|"))
    head, _, *rows = ([cell.strip() for cell in line.split("|")[1:-1]] for line in table.splitlines())
    times, workload = {}, None
    for row in rows:
        workload = row[0] or workload
        times[workload, row[1]] = {column: float(cell.removesuffix(" s"))
                                   for column, cell in zip(head, row, strict=True)
                                   if cell.endswith(" s")}
    return times


def test_manual_is_current():
    """The manual has what `bench/all --render` writes from bench/results.json"""
    equal(outdated(json.loads(manual_figures.RESULTS.read_text())), [])


def test_other_results_change_the_manual():
    """Each part of the results reaches the page, and vLLM's times also reach the chart and the transcripts"""
    text = manual_figures.RESULTS.read_text()
    doubled = json.loads(text, parse_float=lambda number: 2 * float(number))["parts"]
    for name, part in doubled.items():
        results = json.loads(text)
        results["parts"][name] = part
        others = ["README.md", "headline.svg", "one-flag.md"] if name == "engine" else []
        equal(outdated(results), [*others, "performance.md"], name)


def test_page_has_the_results():
    """docs/reference/performance.md has the H200's times, and their hardware, store, date and cases"""
    section = section_of("GPU workloads on one machine")
    times = times_of_table(section)
    for result in RECORD["results"]:
        equal(times.get((result["workload"], result["step"])), result["seconds"])
    facts = [RECORD[name] for name in ("hardware", "store", "date", "command")]
    facts += [f"`{result['cases']}`" for result in RECORD["results"]]
    words = " ".join(section.lower().split())
    equal([fact for fact in facts if fact.lower() not in words], [])
