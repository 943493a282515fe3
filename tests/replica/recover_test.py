#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a cluster that has lost two of three nodes goes on from the third with all that it held, also
if the recovery is killed midway. It grows again, and the lost nodes exit with the reason if they return.

    recover_test.py SKEIN [STORE]
"""
import json
import pathlib
import re
import shutil
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Cluster, until

VALUES = {f"key{i}": f"value{i}" for i in range(60)}


def recover(cluster, node, *flags, **options):
    return cluster.run("cluster", "recover", "--data", cluster.data(node), *flags, **options)


def looking_changes_nothing(cluster):
    report = recover(cluster, 3, "--json").stdout
    assert '"recovered": false' in report and int(re.search(r'"last_index": (\d+)', report)[1]) >= len(VALUES)
    assert "MAY BE LOST" in recover(cluster, 3).stdout
    assert cluster.run("cluster", "recover", "--accept-loss", check=False).returncode != 0


def a_killed_recovery_is_finished(cluster):
    for seconds in (0.002, 0.01, 0.03):
        copy = shutil.copytree(cluster.data(3), cluster.data(9))
        cluster.spawn("recover", [cluster.skein, "cluster", "recover", "--data", copy, "--accept-loss"])
        time.sleep(seconds)  # any moment must do
        cluster.kill("recover")
        recover(cluster, 9, "--accept-loss")
        assert not (copy / "recovery").exists()
        shutil.rmtree(copy)


def main(skein, store="memory"):
    with Cluster(skein, 3, "--tick-ms", 30, "--store", store) as cluster:
        cluster.set_keys(1, VALUES)
        assert "another process uses" in recover(cluster, 3, status=1).stderr
        until(lambda: cluster.client(3).pipeline(["SKEIN READ FOLLOWER", "DBSIZE"]) == ["OK", len(VALUES)],
              "node 3 has applied every write")
        for node in (1, 2, 3):
            cluster.kill(node)
        looking_changes_nothing(cluster)
        a_killed_recovery_is_finished(cluster)
        assert "only voter of cluster" in recover(cluster, 3, "--accept-loss").stdout

        cluster.start(3)
        cluster.check_keys(3, VALUES)
        cluster.await_serving(3)
        for node in (4, 5):
            cluster.start(node, "--join")
            cluster.ctl("add", cluster.peers(node), "--wait", at=cluster.address(3))

        # Together the lost nodes would be a majority of the old cluster.
        for node in (1, 2):
            cluster.start(node)
        for node in (1, 2):
            cluster.await_exit(node, status=None)
            cluster.logged(node, f"node {node} was left behind: its cluster had lost its quorum and was recovered on node 3")
        cluster.check_keys(4, VALUES)
        members = json.loads(cluster.ctl("members", "--json", at=cluster.address(3)).stdout)["members"]
        assert {one["node"]: one["role"] for one in members} == dict.fromkeys((3, 4, 5), "voter")
        cluster.kill(3)
        cluster.await_serving(4)
        cluster.check_keys(5, VALUES)


main(*sys.argv[1:])
