#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: schemathesis, with all its checks, finds no fault against /openapi.json.

    schema_test.py SKEIN [SCHEMATHESIS OPTION...]
"""
import pathlib
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Cluster, enter_namespaces
from harness.peer_tools import ADMIN_PACKAGES, require_module

require_module("schemathesis", *ADMIN_PACKAGES)

# The node may dial a generated address, so it runs in a network namespace of its own.
enter_namespaces()

# The schema cannot say which files exist, or that one time must precede another.
CONFIG = """
checks.enabled = true

[[operations]]
include-operation-id = "record-shipping"
checks.positive_data_acceptance.enabled = false

# A node that does not answer gives 503, also if it is unknown, because it may just have joined.
[[operations]]
include-operation-id = "read-history"
checks.not_a_server_error.expected-statuses = ["2xx", "4xx", "503"]
checks.positive_data_acceptance.enabled = false
"""

# The password makes the checks of authentication meaningful.
with Cluster(sys.argv[1], 1, "--requirepass", "s3cret") as cluster:
    (cluster.dir / "schemathesis.toml").write_text(CONFIG)
    done = subprocess.run(
        [sys.executable, "-c", "from schemathesis.cli import schemathesis; schemathesis()", "run",
         f"{cluster.url(1)}/openapi.json", "--auth", "default:s3cret",
         "--exclude-operation-id", "rebalance",  # it would make up to 1,024 partitions
         *sys.argv[2:]], cwd=cluster.dir, check=False)
sys.exit(done.returncode)
