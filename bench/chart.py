# SPDX-License-Identifier: Apache-2.0
"""Draws the chart of the README, from records like bench/h200.json. All bars have the same linear scale."""
from typing import Any
from xml.sax.saxutils import escape

WIDTH, MARGIN = 720, 16
BARS_LEFT, LONGEST_BAR = 290, 365
LINE, BAR_HEIGHT, GAP = 19, 13, 12
# The chart has its own background, because an image can't know the colours of its page.
BACKGROUND, BORDER, TEXT, FAINT_TEXT = "#f6f8fa", "#d0d7de", "#1f2328", "#59636e"
COLOURS = {"cold start": "#afb8c1", "by hand": "#6e7781", "Stasis": "#0969da"}


def text(x: float, y: int, words: str, colour: str = TEXT, bold: bool = False,
         anchor: str = "start") -> str:
    return (f'<text x="{x:g}" y="{y}" fill="{colour}" text-anchor="{anchor}"'
            f' font-weight="{"bold" if bold else "normal"}">{escape(words)}</text>')


def bar(y: int, way: str, seconds: float, longest: float) -> list[str]:
    """A bar between its name and its time; y is the baseline of both."""
    length = round(LONGEST_BAR * seconds / longest, 1)
    ours = way == "Stasis"
    colour = COLOURS[way] if ours else TEXT
    return [text(BARS_LEFT - 8, y, way, colour, ours, "end"),
            f'<rect x="{BARS_LEFT}" y="{y - BAR_HEIGHT + 2}" width="{length:g}"'
            f' height="{BAR_HEIGHT}" fill="{COLOURS[way]}"/>',
            text(BARS_LEFT + length + 6, y, f"{seconds:g} s", colour, ours)]


def draw_section(record: dict[str, Any], y: int, longest: float) -> tuple[list[str], int]:
    """The results of one machine below y, and where they end."""
    y += BAR_HEIGHT
    parts = [text(MARGIN, y, f"Seconds on {record['hardware']}", bold=True)]
    y += LINE
    parts.append(text(MARGIN, y, f"{record['method']} Measured on {record['date']}.", FAINT_TEXT))
    for result in record["results"]:
        y += GAP
        parts += [text(MARGIN, y + LINE, result["workload"], bold=True),
                  text(MARGIN, y + 2 * LINE, result["step"], FAINT_TEXT)]
        for row, (way, seconds) in enumerate(result["seconds"].items(), 1):
            parts += bar(y + row * LINE, way, seconds, longest)
        y += max(2, len(result["seconds"])) * LINE
    return parts, y


def draw(records: list[dict[str, Any]]) -> str:
    longest = max(max(result["seconds"].values()) for record in records for result in record["results"])
    title = "Seconds on " + ", and on ".join(record["hardware"] for record in records)
    parts, y = [], -MARGIN
    for record in records:
        section, y = draw_section(record, y + 2 * MARGIN, longest)
        parts += section
    height = y + MARGIN
    return "\n".join([
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}"'
        f' viewBox="0 0 {WIDTH} {height}" role="img" font-family="Helvetica, Arial, sans-serif"'
        ' font-size="13">',
        f"<title>{escape(title)}</title>",
        f'<rect x="0.5" y="0.5" width="{WIDTH - 1}" height="{height - 1}" rx="6"'
        f' fill="{BACKGROUND}" stroke="{BORDER}"/>',
        *parts, "</svg>"])
