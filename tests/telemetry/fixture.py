# SPDX-License-Identifier: Apache-2.0
"""What the tests of telemetry share."""
import contextlib
import sys

from harness import Cluster, until


@contextlib.contextmanager
def cluster(count, flags=(), variables=None):
    """Nodes that have each served a SET. Node 1 leads."""
    with Cluster(sys.argv[1], count, *flags, http=False, started=False, graceful=False) as nodes:
        for node in nodes.founders():
            nodes.start(node, "--priority", 4 if node == 1 else 0, env=variables)
        nodes.while_running(1, lambda: nodes.info(1)["raft_role"] == "leader", "node 1 leads")
        for node in nodes.founders():
            until(lambda node=node: nodes.ask(node, "SET", "ready", 1) == "OK", f"node {node} serves")
        yield nodes
