# SPDX-License-Identifier: Apache-2.0
"""Writes the report of all results, and from one whole run the manual's page, its plot and the README."""

import html
import math
import re
import statistics
import textwrap
from pathlib import Path
from typing import Any

from .session import MARGIN_MAX, Failed, Result, estimate, is_tie, margin

PAGE, PLOT = "docs/performance.md", "docs/performance.svg"
# The sections of `bench/run page`. The page has the first paragraph and the first table of each.
SECTIONS = ["valkey", "secure-setup", "applications", "memory", "etcd", "failover", "home-line", "rust",
            "fibers", "threads", "feed", "http", "wide"]
BLOCK = re.compile(r"<!-- bench: (\S+) -->\n\n(.*?)\n\n<!-- end -->", re.DOTALL)
AHEAD, BEHIND, TIE, INK = "#1b7f79", "#c2603f", "#9aa1ad", "#2c3340"
ROW_HEIGHT, LABEL_WIDTH, PLOT_WIDTH, VALUE_WIDTH = 22, 370, 420, 110


def wrapped(text: str) -> str:
    return textwrap.fill(" ".join(text.split()), 100, break_long_words=False, break_on_hyphens=False)


def markdown(rows: list[list[str]]) -> str:
    lines = ["|" + "".join(f" {cell} |" if cell else " |" for cell in row) for row in rows]
    return "\n".join([lines[0], "|---" * len(rows[0]) + "|", *lines[1:]])


def paragraphs(result: Result) -> list[str]:
    return [wrapped(text) for text in result.method.format(**result.values).split("\n\n")]


def block(name: str, result: Result) -> str:
    return "\n\n".join([f"    bench/run {name}", paragraphs(result)[0], markdown(result.tables[0])])


def report(results: dict[str, Result]) -> str:
    """Every paragraph and table of every section, whichever run it is from."""
    parts = ["# Benchmark results", f"The method is described in `{PAGE}`."]
    for name, result in results.items():
        parts += [f"## {name}", *paragraphs(result), *map(markdown, result.tables),
                  wrapped(f"These figures are from {result.machine}")]
    return "\n\n".join(parts) + "\n"


def with_blocks(text: str, blocks: dict[str, str]) -> str:
    return BLOCK.sub(lambda old: f"<!-- bench: {old[1]} -->\n\n{blocks[old[1]]}\n\n<!-- end -->", text)


def headlines_of(results: dict[str, Result]) -> list[dict[str, Any]]:
    """Those of one peer stand together."""
    headlines = [headline for result in results.values() for headline in result.headlines]
    peers = [headline["peer"] for headline in headlines]
    return sorted(headlines, key=lambda headline: peers.index(headline["peer"]))


def imprecise(results: dict[str, Result]) -> list[str]:
    """A warning for each of the README's ratios whose margin is too wide."""
    return [f"the margin of {headline['what']} beside {headline['peer']} is {margin(headline['ratios']):.1%}, which "
            f"is above {MARGIN_MAX:.0%}; run `bench/run {name}` again, in the short form and on a quiet machine"
            for name, result in results.items() for headline in result.headlines
            if margin(headline["ratios"]) > MARGIN_MAX]


def plot(headlines: list[dict[str, Any]]) -> str:
    """Bars that grow from 1 on a logarithmic scale, so that half and double are equally long."""
    values = [ratio for headline in headlines for ratio in headline["ratios"]]
    low, high = math.floor(math.log2(min(*values, 0.5))), math.ceil(math.log2(max(*values, 2)))
    bottom, width = 50 + ROW_HEIGHT * len(headlines), LABEL_WIDTH + PLOT_WIDTH + VALUE_WIDTH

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
                     f'fill="{TIE if is_tie(ratios) else AHEAD if middle >= 1 else BEHIND}"/>'
                     f'<path d="M{x(least)} {y + 8}H{x(most)}" stroke="{INK}"/>'
                     f'<text x="{x(max(most, 1)) + 6}" y="{y + 12}">{estimate(ratios)}</text>')
    return "\n".join([*parts, "</svg>", ""])


def summary(headlines: list[dict[str, Any]]) -> str:
    by_peer: dict[str, list[dict[str, Any]]] = {}
    for headline in sorted(headlines, key=lambda headline: statistics.geometric_mean(headline["ratios"])):
        by_peer.setdefault(headline["peer"], []).append(headline)
    rows = [["Skein's rate, divided by that of", "worst workload", "best workload"]]
    for peer in dict.fromkeys(headline["peer"] for headline in headlines):
        cells = [f"{case['what']}: {estimate(case['ratios'])}" for case in by_peer[peer]]
        rows.append([peer, cells[0], cells[-1] if len(cells) > 1 else ""])
    return markdown(rows)


def obstacle(results: dict[str, Result]) -> str:
    """Why these results cannot make the page, or nothing. The page never mixes machines or forms."""
    if missing := [name for name in SECTIONS if name not in results]:
        return f"there is no result for {', '.join(missing)}"
    first = results[SECTIONS[0]].machine
    if others := [name for name in SECTIONS if results[name].machine != first]:
        return f"the machine, the build or the form of {', '.join(others)} is not that of {SECTIONS[0]}"
    return ""


def write(results: dict[str, Result], source: Path, target: Path) -> None:
    """`source` is the top of a tree, and `target` gets its page, plot and README with new figures."""
    if reason := obstacle(results):
        raise Failed(reason)
    results = {name: results[name] for name in SECTIONS}
    headlines = headlines_of(results)
    blocks = {name: block(name, result) for name, result in results.items()}
    blocks |= {"machine": wrapped(f"All figures are from {results[SECTIONS[0]].machine}"),
               "summary": summary(headlines), "pauses": markdown(results["failover"].summary)}
    files = {name: with_blocks((source / name).read_text(), blocks) for name in (PAGE, "README.md")}
    (target / "docs").mkdir(parents=True, exist_ok=True)
    for name, text in (files | {PLOT: plot(headlines)}).items():
        (target / name).write_text(text)
        print(f"wrote {target / name}")
