#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the tools show long work, wait while it advances, and pass over a node that is loading.

    progress_test.py SKEIN [CASE...]
"""
import json
import os
import pathlib
import pty
import re
import select
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Cluster, Disk, run_cases, until

DATA_BYTES = 16_000_000
# A copy then takes 80 s, which is longer than any default timeout.
SLOW = DATA_BYTES // 80


class Filled(Cluster):
    def set_up(self):
        self.disks = {node: Disk() for node in range(1, 5)}
        for node in self.founders():
            self.start(node, disk=self.disks[node])
        self.await_ready(*self.founders())
        self.set_keys(1, {f"key{i}": os.urandom(DATA_BYTES // 160) for i in range(160)})


def a_loading_node_is_shown_and_passed_over(cluster):
    assert cluster.ask(3, "SAVE") == "OK"
    cluster.kill(3)
    cluster.disks[3].change(checkpoint_bytes_per_second=SLOW // 4)
    cluster.start(3, disk=cluster.disks[3])
    for at in (cluster.address(3), cluster.url(3), cluster.address(1, 2)):
        until(lambda at=at: "node 3 is loading its data" in cluster.run("status", "--connect", at, check=False).stdout,
              f"{at} says that node 3 is loading")
    status = json.loads(cluster.run("status", "--json", "--connect", cluster.address()).stdout)
    assert not status["nodes"][2]["reachable"] and "loading" in status["nodes"][2], status
    assert (3, "load") in [(task["on"], task["kind"]) for task in status["work"]], status
    for at in (cluster.address(3, 1, 2), f"{cluster.url(3)},{cluster.url(1)}"):
        cluster.run("set", "a", "b", "--connect", at)
        cluster.ctl("members", at=at)
        cluster.run("snapshot", "save", "backup", "--connect", at)
        cluster.ctl("can-stop", 1, at=at, status=1)
    # A timeout that is given ends the wait in spite of progress.
    cluster.run("cluster", "can-stop", 1, "--wait", "--timeout-ms", 2000, "--connect", cluster.address(), status=1)

    screen, terminal = pty.openpty()
    cluster.spawn("tool", [cluster.skein, "cluster", "can-stop", 1, "--wait", "--connect", cluster.address()],
                  stderr=terminal)
    until(lambda: select.select([screen], [], [], 0)[0] and
          re.search(rb"\r\[[# ]+\] node 3: load.* of [\d.]+ MiB", os.read(screen, 4096)), "a bar is drawn")
    cluster.disks[3].change(checkpoint_bytes_per_second=0)
    cluster.await_exit("tool")
    assert cluster.ask(3, "GET", "a") == "b"


def tools_outlast_their_default_timeouts(cluster):
    cluster.ctl("set", "snapshot-bytes-per-second", SLOW)
    follower = cluster.leader() % 3 + 1
    cluster.disks[follower].change(checkpoint_bytes_per_second=SLOW)
    cluster.ctl("set", "verify-bytes-per-second", SLOW)
    cluster.api(cluster.leader(), "POST", "log/compact")
    cluster.start(4, "--join")
    tools = {"add": ["cluster", "add", cluster.peers(4), "--wait", "--connect", cluster.address()],
             "checkpoint": ["api", "take-snapshot", "--connect", cluster.url(follower)]}
    for name, words in tools.items():
        cluster.spawn(name, [cluster.skein, *words])
    for name in tools:
        assert cluster.processes[name].wait(600) == 0, cluster.log(name)
        assert "MiB" in cluster.log(name), cluster.log(name)
    assert "MiB" in cluster.run("cluster", "verify", "--connect", cluster.address(), seconds=600).stderr


def a_wait_without_progress_ends(cluster):
    """Other work, such as these checkpoints, does not keep it alive."""
    cluster.kill(3)
    cluster.disks[1].change(checkpoint_bytes_per_second=DATA_BYTES // 4)
    tool = cluster.spawn("tool", [cluster.skein, "cluster", "can-stop", 1, "--wait", "--connect", cluster.address()])
    until(lambda: cluster.ask(1, "INCR", "n") and cluster.ask(1, "SAVE") and tool.poll(), "the tool gives up")
    cluster.await_exit("tool", 1)


run_cases([a_loading_node_is_shown_and_passed_over, tools_outlast_their_default_timeouts, a_wait_without_progress_ends],
          sys.argv[2:], lambda skein=os.path.abspath(sys.argv[1]): Filled(skein, 3))
