#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: an older copy of a data directory is noticed, and its leader repairs it. If a majority has
forgotten acknowledged writes, the node that has them exits and says how to keep them. A copy that
runs beside its original exits, and so does a replaced disk. The loss of most disks is reported.

    copies_test.py SKEIN [CASE...]
"""
import os
import pathlib
import shutil
import signal
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Cluster, run_cases, until

SKEIN = os.path.abspath(sys.argv[1])
ACKNOWLEDGED = {f"key-{i}": str(i) for i in range(5)}


def start_older_copy(cluster):
    shutil.rmtree(cluster.data(1))
    shutil.copytree("older", cluster.data(1))
    cluster.start(1)


def an_older_copy(cluster):
    cluster.set_keys(1, {"before": 1})
    # Node 2 keeps its term throughout. In a new one it would write entries that nodes 1 and 3 later
    # write with the same term, and it would not know what node 1 had.
    cluster.ctl("transfer", 2, "--wait")
    cluster.kill(1)
    shutil.copytree(cluster.data(1), "older")
    cluster.start(1)
    cluster.ctl("can-stop", 3, "--wait", at=cluster.address(2))
    cluster.kill(3)
    cluster.set_keys(2, ACKNOWLEDGED)
    cluster.kill(1)
    start_older_copy(cluster)
    cluster.logged(1, "this disk has lost writes that it had acknowledged")
    cluster.set_keys(2, {"repaired": 1})

    # Nodes 1 and 3 elect a leader that lacks the writes.
    cluster.kill(1)
    cluster.kill(2)
    start_older_copy(cluster)
    cluster.start(3)
    cluster.set_keys(1, {"after": 1})
    cluster.start(2)
    assert "a majority of the disks has forgotten them" in cluster.last_words(2)

    # The message's advice works.
    cluster.kill(1)
    cluster.kill(3)
    cluster.run("cluster", "recover", "--data", cluster.data(2), "--accept-loss")
    cluster.start(2)
    cluster.check_keys(2, ACKNOWLEDGED)


def start_as_node_1(cluster):
    cluster.start(4, "--node", 1, "--peers", f"1={cluster.peer(4)},{cluster.peers(2, 3)}")


def a_copy_beside_its_original(cluster):
    cluster.set_keys(1, {"before": 1})
    cluster.kill(1)
    shutil.copytree(cluster.data(1), cluster.data(4))
    cluster.start(1)
    cluster.await_serving(1)
    start_as_node_1(cluster)
    assert "another process runs as node 1" in cluster.last_words(4)
    cluster.await_serving(1)


def a_replaced_machine_returns(cluster):
    cluster.ctl("transfer", 2, "--wait")
    cluster.processes[1].send_signal(signal.SIGSTOP)
    cluster.await_serving(2)
    start_as_node_1(cluster)
    cluster.logged(4, 'replica "was admitted"')
    cluster.processes[1].send_signal(signal.SIGCONT)
    # With status 0, a service manager does not start it again.
    assert "now runs with another disk" in cluster.last_words(1, status=0)
    cluster.await_serving(4)


def most_disks_are_lost(cluster):
    cluster.set_keys(3, {"before": 1})
    for node in (1, 2):
        cluster.kill(node)
        shutil.rmtree(cluster.data(node))
    for node in (1, 2):
        cluster.start(node)
    cluster.logged(3, "a majority of the voters has lost its disks")
    until(lambda: "node 3 waits for the former disks of nodes 1 2" in
          cluster.run("status", "--connect", cluster.address(), check=False).stdout, "the status says so")


run_cases([an_older_copy, a_copy_beside_its_original, a_replaced_machine_returns, most_disks_are_lost],
          sys.argv[2:], lambda: Cluster(SKEIN, 3, "--election-ticks", 100, graceful=False))
