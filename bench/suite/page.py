# SPDX-License-Identifier: Apache-2.0
"""Writes results into the marked blocks of docs/performance.md and README.md, and draws the plot."""

import html
import math
import re
import statistics
import textwrap
from collections import Counter
from pathlib import Path
from typing import Any

from .session import Failed, Result, number

AHEAD, BEHIND, INK = "#1b7f79", "#c2603f", "#2c3340"
ROW_HEIGHT, LABEL_WIDTH, PLOT_WIDTH = 22, 370, 420


def wrapped(text: str) -> str:
    return textwrap.fill(" ".join(text.split()), 100, break_long_words=False, break_on_hyphens=False)


def markdown(rows: list[list[str]]) -> str:
    lines = ["| " + " | ".join(row) + " |" for row in rows]
    return "\n".join([lines[0], "|---" * len(rows[0]) + "|", *lines[1:]]).replace("|  |", "| |")


def block(name: str, result: Result, machine: str) -> str:
    method = result.method.format(**result.values)
    if result.machine != machine:
        method += f" This section is from another run: {result.machine}"
    return "\n\n".join([f"    bench/run {name}", wrapped(method), *map(markdown, result.tables)])


def replaced(page: Path, blocks: dict[str, str]) -> str:
    text = page.read_text()
    for name, body in blocks.items():
        start = f"<!-- bench: {name} -->\n"
        text, count = re.subn(f"{start}.*?<!-- end -->", lambda _: f"{start}\n{body}\n\n<!-- end -->",
                              text, flags=re.DOTALL)
        if count != 1:
            raise Failed(f"{page} must have the line {start.strip()} once")
    return text


def plot(headlines: list[dict[str, Any]]) -> str:
    """Bars that grow from 1 on a logarithmic scale, so that half and double are equally long."""
    values = [ratio for headline in headlines for ratio in headline["ratios"]]
    low, high = math.floor(math.log2(min(*values, 0.5))), math.ceil(math.log2(max(*values, 2)))
    bottom, width = 50 + ROW_HEIGHT * len(headlines), LABEL_WIDTH + PLOT_WIDTH + 50

    def x(ratio: float) -> float:
        return round(LABEL_WIDTH + PLOT_WIDTH * (math.log2(ratio) - low) / (high - low), 1)

    parts = [f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{bottom + 28}" '
             f'font-family="sans-serif" font-size="12" fill="{INK}">',
             '<rect width="100%" height="100%" fill="#fff"/>',
             '<text x="12" y="26" font-size="15" font-weight="bold">'
             "Skein's rate divided by the peer's; right of 1 is faster</text>"]
    for tick in (2.0**power for power in range(low, high + 1)):
        parts.append(f'<path d="M{x(tick)} 44V{bottom}" stroke="{INK if tick == 1 else "#ddd"}"/>'
                     f'<text x="{x(tick)}" y="{bottom + 16}" text-anchor="middle">{tick:g}</text>')
    for row, headline in enumerate(headlines):
        y, ratios = 50 + ROW_HEIGHT * row, headline["ratios"]
        middle = statistics.median(ratios)
        if row == 0 or headline["peer"] != headlines[row - 1]["peer"]:
            parts.append(f'<text x="12" y="{y + 12}" font-weight="bold">{html.escape(headline["peer"])}</text>')
        parts.append(f'<text x="110" y="{y + 12}">{html.escape(headline["what"])}</text>'
                     f'<rect x="{x(min(middle, 1))}" y="{y}" width="{abs(x(middle) - x(1)):.1f}" height="16" '
                     f'fill="{AHEAD if middle >= 1 else BEHIND}"/>'
                     f'<path d="M{x(min(ratios))} {y + 8}H{x(max(ratios))}" stroke="{INK}"/>'
                     f'<text x="{x(max(*ratios, 1)) + 6}" y="{y + 12}">{number(middle)}</text>')
    return "\n".join([*parts, "</svg>", ""])


def summary(headlines: list[dict[str, Any]]) -> str:
    by_peer: dict[str, list[tuple[float, str]]] = {}
    for headline in headlines:
        by_peer.setdefault(headline["peer"], []).append((statistics.median(headline["ratios"]), headline["what"]))
    rows = [["Skein's rate, divided by that of", "lowest", "highest"]]
    for peer, cases in by_peer.items():
        lowest, highest = (f"{number(ratio)} ({what})" for ratio, what in (min(cases), max(cases)))
        rows.append([peer, lowest, highest if len(cases) > 1 else ""])
    return markdown(rows)


def write(results: dict[str, Result], source: Path, target: Path, with_plot: bool) -> None:
    """Blocks without a result stay as they are in `source`, which is the top of a tree."""
    machine = Counter(result.machine for result in results.values()).most_common(1)[0][0]
    blocks = {name: block(name, result, machine) for name, result in results.items()}
    blocks["machine"] = wrapped(f"Unless a section says otherwise, its figures are from one run: {machine}")
    files = {"docs/performance.md": replaced(source / "docs/performance.md", blocks)}
    if with_plot:
        headlines = [headline for result in results.values() for headline in result.headlines]
        peers = [headline["peer"] for headline in headlines]
        headlines.sort(key=lambda headline: peers.index(headline["peer"]))
        files["docs/performance.svg"] = plot(headlines)
        files["README.md"] = replaced(source / "README.md", {"summary": summary(headlines)})
    (target / "docs").mkdir(parents=True, exist_ok=True)
    for name, text in files.items():
        (target / name).write_text(text)
        print(f"wrote {target / name}")
