#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: schemathesis, with all its checks, finds no fault against /openapi.json.

    schema_test.py SKEIN [SCHEMATHESIS OPTION...]
"""
import os
import pathlib
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "support"))
from harness import PIP_PACKAGES, Cluster  # noqa: E402
from peer_tools import require_module  # noqa: E402

require_module("schemathesis", *PIP_PACKAGES)

# The node may dial a generated address, so it runs in a network namespace of its own.
if not os.environ.get("IN_TEST_NAMESPACE"):
    if subprocess.run(["unshare", "-rn", "ip", "link", "set", "lo", "up"], check=False).returncode:
        sys.exit(77)
    os.environ["IN_TEST_NAMESPACE"] = "1"
    os.execvp("unshare", ["unshare", "-rn", "sh", "-c", 'ip link set lo up && exec "$@"', "-",
                          sys.executable, *sys.argv])

# The password makes the checks of authentication meaningful.
with Cluster(sys.argv[1], 1, "--requirepass", "s3cret", keyed=False) as cluster:
    done = subprocess.run(
        [sys.executable, "-c", "from schemathesis.cli import schemathesis; schemathesis()", "run",
         f"{cluster.url(1)}/openapi.json", "--checks", "all", "--auth", "default:s3cret",
         "--exclude-operation-id", "rebalance",  # it would make up to 1,024 partitions
         *sys.argv[2:]], cwd=cluster.dir, check=False)
sys.exit(done.returncode)
