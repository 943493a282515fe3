#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a node whose log ends in an unreadable block, or whose checkpoint is damaged, comes back by
itself under load, as a new disk and with all data. The second time it is refused.

    aside_test.py SKEIN
"""
import pathlib
import re
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Cluster, Writer, run, until
from harness.disk import flip

BLOCK_BYTES = 4096


def disk_of(cluster):
    return cluster.voters().get(3, {}).get("raft_id")


def comes_back(cluster):
    old = until(lambda: disk_of(cluster), "node 3 is listed")
    cluster.start(3)
    cluster.while_running(3, lambda: disk_of(cluster) not in (None, old), "it votes with another disk")
    cluster.await_ready(3)


def damaged_end(cluster, data):
    """The last block may have held a vote."""
    cluster.kill(3)
    listed = cluster.run("log", "inspect", data, "--json", check=False).stdout
    number, blocks = map(int, re.findall(r'"number":(\d+),[^}]*"blocks":([1-9]\d*),', listed)[-1])
    flip(data / f"wal/{number:08}.wal", blocks * BLOCK_BYTES + 100)
    cluster.run("log", "verify", data, status=3)
    comes_back(cluster)
    assert "is quarantined; this node rejoins" in cluster.log(3) and (data / "wal.damaged").exists()


def damaged_checkpoint(cluster, data):
    cluster.api(3, "POST", "log/compact")
    cluster.kill(3)
    cluster.run("log", "verify", data)
    checkpoint = max(data.glob("checkpoint-*.skc"))
    flip(checkpoint, 5000)
    assert str(checkpoint) in cluster.run("log", "verify", data, status=3).output
    cluster.start(3)
    refusal = cluster.last_words(3)
    assert "it was quarantined once before" in refusal and "move the data directory" not in refusal
    run("rm", "-r", *data.glob("*.damaged"))
    cluster.start(3, "--refuse-damaged")
    assert "move the data directory away" in cluster.last_words(3)
    comes_back(cluster)


with Cluster(sys.argv[1], 3, "--tick-ms", 30, "--checkpoint-log-bytes", "256K", "--keep-log-bytes", 0) as nodes:
    with Writer(nodes, (1, 2, 3), value_bytes=20000) as writer:
        writer.await_more(150)
        for node in (1, 2, 3):
            nodes.api(node, "POST", "log/compact")
        for damage in (damaged_end, damaged_checkpoint):
            writer.await_more()
            damage(nodes, nodes.data(3))
    # Every majority now needs the node that came back.
    nodes.kill(1)
    writer.check(3)
