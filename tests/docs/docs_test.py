#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a reader finds every page from the manual's index, and every link leads to a page and heading
that exist. A listing after <!-- from: FILE --> is an exact excerpt of that file. A page that only says
where it has moved keeps released links working, and needs no place in an index."""
import pathlib
import re
import sys

TOP = pathlib.Path(__file__).resolve().parents[2]


def links(page):
    prose = re.sub(r"`[^`\n]*`|^(?<=\n\n)(    .*\n)+", "", page.read_text(), flags=re.M)
    for target in re.findall(r"\]\(([^)\s]+)\)", prose):
        path, _, anchor = target.partition("#")
        if "://" not in path:
            yield target, (page.parent / path).resolve() if path else page, anchor


def anchors(page):
    return {re.sub(r"[^\w\- ]", "", title.lower()).replace(" ", "-")
            for title in re.findall(r"^#+ (.*)", page.read_text(), re.M)}


faults = []
for page in [*TOP.glob("*.md"), *TOP.glob("docs/**/*.md")]:
    faults += [f"{page.relative_to(TOP)}: {target} does not exist" for target, path, anchor in links(page)
               if not path.exists() or (anchor and anchor not in anchors(path))]
    excerpts = re.findall(r"^<!-- from: (\S+) -->\n+```\w+\n(.*?)^```", page.read_text(), re.M | re.S)
    faults += [f"{page.relative_to(TOP)}: a listing differs from {name}" for name, listing in excerpts
               if listing not in (TOP / name).read_text()]
for index, pattern in (("docs/README.md", "docs/[st]*/*.md"), ("docs/README.md", "docs/[a-z]*.md"),
                       ("docs/README.md", "docs/*/README.md"), ("docs/library/README.md", "docs/library/[a-z]*.md"),
                       ("docs/design/README.md", "docs/design/0*.md")):
    listed = {path for _, path, _ in links(TOP / index)}
    faults += [f"{index} lacks {page.relative_to(TOP)}" for page in TOP.glob(pattern)
               if page not in listed and "\nThis page has moved to [" not in page.read_text()]
print(*faults, f"{len(faults)} faults", sep="\n")
sys.exit(bool(faults))
