#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the generated parts of the manual are current, and say what a running node says.

    reference_test.py SKEIN DOCS
"""
import json
import pathlib
import re
import subprocess
import sys
import urllib.request

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Cluster

skein, docs = sys.argv[1], pathlib.Path(sys.argv[2])
subprocess.run([docs / "../tools/update-manual", "--check", skein], check=True)


def rows(page):
    """The generated rows by their first cell: the other cells, and the prose of their section."""
    found = {}
    for section in (docs / "store" / page).read_text().split("\n## "):
        parts = re.split(r"<!-- generated.*|<!-- end -->", section)
        for row in re.findall(r"^\| (`.*) \|$", "".join(parts[1::2]), re.M):
            name, *cells = row.replace("`", "").split(" | ")
            found[name] = [*cells, "".join(parts[::2])]
    return found


# The LMDB store has all the metrics of the memory store, and some more.
with Cluster(skein, 1, "--store", "lmdb") as cluster:
    cluster.set_keys(1, {"key": "value"})
    commands = {name.upper() for name in cluster.ask(1, "COMMAND LIST")}
    scrape = cluster.run("metrics", "--connect", cluster.url(1)).stdout
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(cluster.url(1) + "/openapi.json") as reply:
        paths = json.load(reply)["paths"]
assert "GET" in commands and "# HELP skein_kv_keys " in scrape, (commands, scrape)

faults = [f"commands.md and the node disagree on {name}" for name in commands ^ set(rows("commands.md"))]

operations = {(one["operationId"], f"{method.upper()} {path.removeprefix('/api/v1/')}", one["x-skein-role"])
              for path, methods in paths.items() for method, one in methods.items()}
listed = {(name, *cells[:2]) for name, cells in rows("management.md").items()}
faults += [f"management.md and the node disagree on {operation}" for operation in operations ^ listed]

metrics = rows("metrics.md")
for name, text in re.findall(r"^# HELP (\w+) (.*)", scrape, re.M):
    meaning, prose = metrics.get(name, ("", ""))
    if not meaning.startswith(text):
        faults.append(f"metrics.md lacks {name}: {text}")
    labels = set(re.findall(r'(\w+)="', " ".join(re.findall(rf"^{name}(?:_count)?\{{.*", scrape, re.M))))
    faults += [f"metrics.md does not name the label {label} of {name}" for label in labels
               if label not in meaning and f"`{label}`" not in prose]
assert not faults, "\n".join(faults)
