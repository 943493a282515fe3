#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: docs/store/commands.md and docs/store/metrics.md name every command and metric of a running node.

    reference_test.py SKEIN DOCS
"""
import pathlib
import re
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Cluster

# The LMDB store has all the metrics of the memory store, and some more.
with Cluster(sys.argv[1], 1, "--store", "lmdb") as cluster:
    cluster.set_keys(1, {"key": "value"})
    commands = cluster.ask(1, "COMMAND LIST")
    metrics = re.findall(r"^# TYPE (\w+)", cluster.run("metrics", "--connect", cluster.url(1)).stdout, re.M)
assert "get" in commands and "skein_kv_keys" in metrics, (commands, metrics)

pages = {name: pathlib.Path(sys.argv[2], f"store/{name}.md").read_text() for name in ("commands", "metrics")}
faults = [f"commands.md lacks {name.upper()}" for name in commands if f"`{name.upper()}`" not in pages["commands"]]
faults += [f"metrics.md lacks {name}" for name in metrics if not re.search(f"`{name}[`{{]", pages["metrics"])]
assert not faults, "\n".join(faults)
