#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a reader finds every page from the manual's index, and every link leads to a page and heading
that exist. So does every path of the source tree that a page names, and every page that a source file
names. A listing after <!-- from: FILE --> is an exact excerpt of that file. A page that only says
where it has moved keeps released links working, and needs no place in an index."""
import pathlib
import re
import sys

TOP = pathlib.Path(__file__).resolve().parents[2]
FOLDERS = "app bench bindings deploy docs etcd examples include kv packaging sim src testkit tests tools".split()


def links(page):
    prose = re.sub(r"`[^`\n]*`|^(?<=\n\n)(    .*\n)+", "", page.read_text(), flags=re.M)
    for target in re.findall(r"\]\(([^)\s]+)\)", prose):
        path, _, anchor = target.partition("#")
        if "://" not in path:
            yield target, (page.parent / path).resolve() if path else page, anchor


def anchors(page):
    return {re.sub(r"[^\w\- ]", "", title.lower()).replace(" ", "-")
            for title in re.findall(r"^#+ (.*)", page.read_text(), re.M)}


def missing_paths(page):
    for name in re.findall(rf"`((?:{'|'.join(FOLDERS)})/[\w./*-]+)`", page.read_text()):
        if not re.search(r"[A-Z]{3}.*[/_.]|/[A-Z]{3}", name.replace("README", "")) and not any(TOP.glob(name.rstrip("/"))):
            yield name


faults = []
for file in (file for folder in FOLDERS for file in (TOP / folder).rglob("*.[ch]*") if file.is_file()):
    for name, anchor in re.findall(r"(docs/design/[\w.-]*\w)(?:#([\w-]+))?", file.read_text(errors="replace")):
        if not (TOP / name).exists() or (anchor and anchor not in anchors(TOP / name)):
            faults.append(f"{file.relative_to(TOP)}: {name}#{anchor} does not exist")
for page in [*TOP.glob("*.md"), *TOP.glob("docs/**/*.md"), *TOP.glob("t[eo]*s/**/README.md")]:
    faults += [f"{page.relative_to(TOP)}: {name} does not exist" for name in missing_paths(page)]
    faults += [f"{page.relative_to(TOP)}: {target} does not exist" for target, path, anchor in links(page)
               if not path.exists() or (anchor and anchor not in anchors(path))]
    excerpts = re.findall(r"^<!-- from: (\S+) -->\n+```\w+\n(.*?)^```", page.read_text(), re.M | re.S)
    faults += [f"{page.relative_to(TOP)}: a listing differs from {name}" for name, listing in excerpts
               if listing not in (TOP / name).read_text()]
for index, pattern in (("docs/README.md", "docs/[st]*/*.md"), ("docs/README.md", "docs/[a-z]*.md"),
                       ("docs/README.md", "docs/*/README.md"), ("docs/library/README.md", "docs/library/[a-z]*.md"),
                       ("docs/design/README.md", "docs/design/[a-z]*.md")):
    listed = {path for _, path, _ in links(TOP / index)}
    faults += [f"{index} lacks {page.relative_to(TOP)}" for page in TOP.glob(pattern)
               if page not in listed and "\nThis page has moved to [" not in page.read_text()]
print(*faults, f"{len(faults)} faults", sep="\n")
sys.exit(bool(faults))
