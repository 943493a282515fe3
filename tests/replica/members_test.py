#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: members change in every way under load, and writes go on and are not lost. A removed node
exits by itself, and a change that would stop the cluster is refused with the reason.

    members_test.py SKEIN [GROUPS]
"""
import json
import pathlib
import random
import re
import shutil
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import PATIENCE, Cluster, Writer, until

GROUPS = int(sys.argv[2]) if sys.argv[2:] else 1
NODES = (1, 2, 3, 4, 5, 6)


class Members(Cluster):
    def address(self, *nodes):
        return super().address(*(nodes or NODES))

    def join(self, node):
        self.count = max(self.count, node)
        self.start(node, "--join")

    def change(self, *words):
        self.ctl(*words, "--wait")
        self.writer.await_more()

    def first_leader(self):
        """The leader of the first Raft group, by its own word."""
        def look():
            report = json.loads(self.ctl("members", "--json", check=False).stdout or "{}")
            return report.get("leader") == report.get("asked") and report.get("leader")
        return until(look, "a node leads")

    def await_removal(self, node):
        self.await_exit(node)
        assert f"node {node} was removed from the cluster" in self.log(node)


def grow(cluster):
    cluster.join(4)
    cluster.change("add", cluster.peers(4))
    cluster.ctl("add", cluster.peers(5))
    cluster.join(5)
    cluster.change("add", cluster.peers(5))
    cluster.join(6)
    cluster.change("learner", cluster.peers(6))
    cluster.change("promote", 6)


def a_change_outlives_its_leader(cluster):
    leader = cluster.first_leader()
    learner = 4 if leader == 5 else 5
    cluster.spawn("demote", [cluster.skein, "cluster", "demote", learner, "--wait", "--connect", cluster.address(),
                             "--timeout-ms", PATIENCE * 1000])
    time.sleep(random.uniform(0, 0.1))  # any moment must do
    cluster.kill(leader)
    cluster.await_exit("demote")
    cluster.join(leader)
    cluster.change("promote", learner)


def the_leader_leaves_and_returns_empty(cluster):
    first = cluster.first_leader()
    cluster.change("remove", first)
    cluster.await_removal(first)
    second = cluster.first_leader()
    third = min({4, 5, 6} - {first, second})
    cluster.change("transfer", third)
    cluster.change("demote", second)
    cluster.change("promote", second)
    shutil.rmtree(cluster.data(first))
    cluster.join(first)
    cluster.change("replace", third, cluster.peers(first))
    cluster.await_removal(third)


def an_absent_node_learns_of_its_removal(cluster):
    cluster.kill(3)
    cluster.change("set", *cluster.running())
    assert cluster.voters().keys() == set(cluster.running())
    cluster.start(3, "--join", "--peers", cluster.peers(1, 2, 3))
    cluster.await_removal(3)


def refusals(cluster):
    assert "node 9 is not a member" in cluster.ctl("remove", 9, status=1).stderr
    cluster.kill(1)
    until(lambda: re.search("member:1 .* answers=0", cluster.ask(cluster.first_leader(), "SKEIN MEMBERS")),
          "the leader misses node 1")
    assert "silent: node 1" in cluster.ctl("set", cluster.first_leader(), 1, status=1).stderr
    cluster.change("stepdown")


with Members(sys.argv[1], 3, "--election-ticks", 20, "--checkpoint-log-bytes", "1M", "--keep-log-bytes", 0,
             "--groups", GROUPS) as members:
    if GROUPS == 1:
        until(lambda: {members.ask(node, "SKEIN LEADER") for node in (1, 2, 3)} ==
              {members.address(members.first_leader())}, "every node sends clients to the leader")
    with Writer(members, NODES) as members.writer:
        for step in (grow, a_change_outlives_its_leader, the_leader_leaves_and_returns_empty,
                     an_absent_node_learns_of_its_removal, refusals):
            step(members)
    members.writer.check(2)
