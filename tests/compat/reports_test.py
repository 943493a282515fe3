#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: nodes of a release and of this version know each other's figures and shortages.
    run.sh BUILD with RELEASE reports_test.py [--partitions N]
With --partitions, each version also has a data node, which gets replicas from a leader of the other."""
import os
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
from harness import Cluster, until

OLD, NEW = [os.environ["RELEASED_SKEIN"], "serve"], [os.environ["SKEIN"], "serve"]
FLAGS = sys.argv[1:]
programs = {1: OLD, 2: NEW, 3: NEW}


def start(cluster, node, *flags):
    cluster.start(node, *(["--data-node"] if node > 3 else []), *flags, program=programs[node])


def restart(cluster, node, *flags):
    cluster.stop(node)
    start(cluster, node, *flags)


def has_all_figures(cluster, member):
    """Whether the member has current figures of every node, from the program that runs there now."""
    view = cluster.api(member, "GET", "cluster")
    versions = {node["node"]: node["version"] for node in view["members"] + view["data_nodes"]
                if node["memory_bytes"] and node["url"] == cluster.url(node["node"])}
    return set(versions) == set(programs) and all(
        (versions[node] == versions[1]) == (programs[node] == OLD) for node in programs)


def check_figures(cluster):
    for member in (1, 2, 3):
        until(lambda member=member: has_all_figures(cluster, member), f"node {member} has the figures of all nodes")


def check_shortage(cluster, short):
    others = [node for node in programs if node != short]
    for flags, wanted in ((["--maxmemory", "64K"], "memory"), ([], "none")):
        restart(cluster, short, *flags)
        for node in others:
            until(lambda node=node, wanted=wanted: cluster.info(node)["shortage"].startswith(wanted),
                  f"node {node} knows that the shortage of node {short} is {wanted}")


def holds_replicas(cluster, node):
    nodes = cluster.api(1, "GET", "partitions")["nodes"]
    return any(one["node"] == node and one["replicas"] > 0 for one in nodes)


def add_data_node(cluster, node, program, leader):
    until(lambda: cluster.ctl("transfer", leader, check=False).returncode == 0, f"node {leader} leads")
    programs[node] = program
    cluster.ctl("attach", cluster.peers(node))
    start(cluster, node)
    until(lambda: holds_replicas(cluster, node), f"node {node} gets replicas")


with Cluster(os.environ["SKEIN"], 3, *FLAGS, started=False) as cluster:
    for node in programs:
        start(cluster, node)
    cluster.await_ready(*programs)
    cluster.set_keys(2, {f"key{i}": "x" * 100_000 for i in range(24)})
    if FLAGS:
        add_data_node(cluster, 4, OLD, leader=2)
        add_data_node(cluster, 5, NEW, leader=1)
    check_figures(cluster)
    for node in (4, 5) if FLAGS else (1, 2):
        check_shortage(cluster, node)
    # Its peers must notice that a node which has gone back reads only the release's formats.
    programs[2] = OLD
    restart(cluster, 2)
    cluster.await_ready(2)
    check_figures(cluster)
print(f"ok: {len(programs)} nodes of two versions report to each other")
