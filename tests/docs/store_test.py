#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: what a released program or alert says about the manual still holds, and the operator of three
plain nodes finds steps first and no exceptions for other shapes."""
import pathlib
import re
import sys

DOCS = pathlib.Path(__file__).resolve().parents[2] / "docs"
# What releases name in messages, alerts, the chart, manual pages and public headers. A message cites
# a heading by its text. Never remove an entry.
CITED_PAGES = """etcd performance performance-details library/guide library/machines library/partitions
    library/rust library/services library/tables library/upgrades store/clients store/cluster
    store/deployment store/keys store/kubernetes store/management store/monitoring store/recovery
    store/scripting store/secure-cluster store/telemetry library/http
    library/tracing""".split()
CITED_HEADINGS = ["When something is wrong", "Moving to LMDB 1.0"]


def part(title):
    table = (DOCS / "README.md").read_text().split(f"\n## {title}\n")[1].split("\n## ")[0]
    return {name: (DOCS / name).read_text() for name in re.findall(r"\]\((.*?)\)", table)}


store = "".join(page.read_text() for page in DOCS.glob("store/*.md"))
faults = [f"a release cites docs/{name}.md" for name in CITED_PAGES if not (DOCS / f"{name}.md").exists()]
faults += [f'a release cites the heading "{title}"' for title in CITED_HEADINGS if f"# {title}\n" not in store]

for name, text in (part("Applications") | part("Running three nodes") | part("Emergencies")).items():
    without_links = re.sub(r"\[[^\]]*\]\(.*?\)", "", text)
    faults += [f'{name}: "{word}" belongs on a page under "Other shapes"'
               for word in re.findall(r"partition|witness|data node|(?<![\d.])0\.[1-9]\d*\.0", without_links, re.I)]
faults += [f"{name} does not begin with its steps" for name, text in part("Emergencies").items()
           if len(text.partition("\n1. ")[0].split()) > 60]
print(*faults, f"{len(faults)} faults", sep="\n")
sys.exit(bool(faults))
