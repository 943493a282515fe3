# SPDX-License-Identifier: Apache-2.0
"""Writes results into the marked blocks of the performance pages and the README, and draws the plot."""

import html
import json
import math
import re
import statistics
import textwrap
from collections import Counter
from pathlib import Path
from typing import Any

from .session import Failed, Result, margin, number

PAGES = "docs/performance.md", "docs/performance-details.md"
BLOCK = re.compile(r"<!-- bench: (\S+) -->\n\n(.*?)\n\n<!-- end -->", re.DOTALL)
THIS_RUN = "Unless a section says otherwise, its figures are from "
ANOTHER_RUN = "The figures of this section are from "
AHEAD, BEHIND, INK = "#1b7f79", "#c2603f", "#2c3340"
ROW_HEIGHT, LABEL_WIDTH, PLOT_WIDTH = 22, 370, 420


def wrapped(text: str) -> str:
    return textwrap.fill(" ".join(text.split()), 100, break_long_words=False, break_on_hyphens=False)


def markdown(rows: list[list[str]]) -> str:
    lines = ["|" + "".join(f" {cell} |" if cell else " |" for cell in row) for row in rows]
    return "\n".join([lines[0], "|---" * len(rows[0]) + "|", *lines[1:]])


def block(name: str, result: Result, machine: str) -> str:
    parts = [f"    bench/run {name}", wrapped(result.method.format(**result.values)),
             *map(markdown, result.tables)]
    if result.machine != machine:
        parts.append(wrapped(ANOTHER_RUN + result.machine))
    # The bars stay with their table, so that the plot agrees with a page of which a part was rerun.
    for bar in result.headlines:
        parts.append(f"<!-- plot: {json.dumps(bar | {'ratios': [round(r, 3) for r in bar['ratios']]})} -->")
    return "\n\n".join(parts)


def with_blocks(text: str, blocks: dict[str, str]) -> str:
    return BLOCK.sub(lambda old: f"<!-- bench: {old[1]} -->\n\n{blocks.get(old[1], old[2])}\n\n<!-- end -->", text)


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
        middle = statistics.geometric_mean(ratios)
        least, most = middle / (1 + margin(ratios)), middle * (1 + margin(ratios))
        if row == 0 or headline["peer"] != headlines[row - 1]["peer"]:
            parts.append(f'<text x="12" y="{y + 12}" font-weight="bold">{html.escape(headline["peer"])}</text>')
        parts.append(f'<text x="110" y="{y + 12}">{html.escape(headline["what"])}</text>'
                     f'<rect x="{x(min(middle, 1))}" y="{y}" width="{abs(x(middle) - x(1)):.1f}" height="16" '
                     f'fill="{AHEAD if middle >= 1 else BEHIND}"/>'
                     f'<path d="M{x(least)} {y + 8}H{x(most)}" stroke="{INK}"/>'
                     f'<text x="{x(max(most, 1)) + 6}" y="{y + 12}">{number(middle)}</text>')
    return "\n".join([*parts, "</svg>", ""])


def summary(headlines: list[dict[str, Any]]) -> str:
    by_peer: dict[str, list[tuple[float, str]]] = {}
    for headline in headlines:
        by_peer.setdefault(headline["peer"], []).append((statistics.geometric_mean(headline["ratios"]), headline["what"]))
    rows = [["Skein's rate, divided by that of", "lowest", "highest"]]
    for peer, cases in by_peer.items():
        lowest, highest = (f"{number(ratio)} ({what})" for ratio, what in (min(cases), max(cases)))
        rows.append([peer, lowest, highest if len(cases) > 1 else ""])
    return markdown(rows)


def overview(headlines: list[dict[str, Any]]) -> str:
    """The page's first sentence, with the range of the summary's first row."""
    peer = headlines[0]["peer"]
    values = [statistics.geometric_mean(headline["ratios"]) for headline in headlines if headline["peer"] == peer]
    return wrapped(f"Three Skein nodes that share a machine and sync every write reach {number(min(values))} to "
                   f"{number(max(values))} times the rate of {peer} that does the same. That range covers single "
                   "commands, the secure set-up and three applications.")


def write(results: dict[str, Result], source: Path, target: Path) -> None:
    """`source` is the top of a tree. A section without a result keeps its figures, and their origin."""
    pages = {name: (source / name).read_text() for name in (*PAGES, "README.md")}
    blocks = {name: body for page in PAGES for name, body in BLOCK.findall(pages[page])}
    if missing := set(results) - set(blocks):
        raise Failed(f"the pages have no block for {', '.join(missing)}")
    earlier = " ".join(blocks["machine"].split()).removeprefix(THIS_RUN)
    kept = [name for name, body in blocks.items()
            if name not in results and "|---" in body and ANOTHER_RUN.strip() not in body]
    origins = [result.machine for result in results.values()] + [earlier] * len(kept)
    machine = Counter(origins).most_common(1)[0][0]
    if earlier != machine:
        for name in kept:
            blocks[name] += "\n\n" + wrapped(ANOTHER_RUN + earlier)
    blocks |= {name: block(name, result, machine) for name, result in results.items()}
    bars = [json.loads(bar) for bar in re.findall(r"^<!-- plot: (.*) -->$", "\n".join(blocks.values()), re.MULTILINE)]
    peers = [bar["peer"] for bar in bars]
    bars.sort(key=lambda bar: peers.index(bar["peer"]))
    blocks |= {"machine": wrapped(THIS_RUN + machine), "summary": summary(bars), "overview": overview(bars)}
    pages = {name: with_blocks(text, blocks) for name, text in pages.items()}
    (target / "docs").mkdir(parents=True, exist_ok=True)
    for name, text in (pages | {"docs/performance.svg": plot(bars)}).items():
        (target / name).write_text(text)
        print(f"wrote {target / name}")
