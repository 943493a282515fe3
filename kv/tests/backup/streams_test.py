#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: backups and new disks need no checkpoint on the sender, and an absence needs no snapshot.

    streams_test.py SKEIN [CASE...]
"""
import os
import pathlib
import random
import re
import shutil
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness import Cluster, Disk, run_cases, until

SKEIN = os.path.abspath(sys.argv[1])
KEY_COUNT = 1200
FLAGS = ("--keep-log-bytes", "64K", "--catchup-log-bytes", "64K", "--history-ms", 0)


def fill(cluster, node, count):
    with cluster.client(node) as client:
        for first in range(0, count, 20):
            commands = [("SET", f"k{key}", random.randbytes(5000).hex()) for key in range(first, first + 20)]
            until(lambda commands=commands: set(client.pipeline(commands)) == {"OK"}, "the keys are set")


def checkpoints(cluster, node):
    return list(pathlib.Path(cluster.data(node)).glob("checkpoint-*"))


def come_back(cluster, node, leader, snapshot_count):
    index = int(cluster.info(leader, "skein")["applied"])
    cluster.start(node)
    until(lambda: int(cluster.info(node, "skein")["applied"]) >= index, "it has caught up")
    until(lambda: int(cluster.info(node, "skein")["snapshots_installed"]) == snapshot_count,
          f"it has installed {snapshot_count} snapshots")


def check_store(store):
    with Cluster(SKEIN, 3, "--store", store, *FLAGS) as cluster:
        leader = cluster.leading()
        follower = leader % 3 + 1
        fill(cluster, leader, KEY_COUNT)
        for address in (cluster.address(leader), cluster.url(leader)):
            last = f"written before the backup from {address}"
            cluster.set_keys(follower, {"last": last})
            cluster.run("snapshot", "save", cluster.dir / "backup", "--connect", address)
            # A block's head may divide the value.
            data = (cluster.dir / "backup").read_bytes()
            assert last.encode() in b"".join(data[at + 16:at + 65536] for at in range(4096, len(data), 65536))

        cluster.kill(follower)
        shutil.rmtree(cluster.data(follower))
        come_back(cluster, follower, leader, 1)
        assert not checkpoints(cluster, leader)
        assert store == "memory" or not checkpoints(cluster, follower)

        cluster.kill(follower)
        fill(cluster, leader, KEY_COUNT // 4)
        for node in cluster.running():
            assert cluster.ask(node, "SAVE") == "OK"
        come_back(cluster, follower, leader, 0)
        cluster.ctl("verify")


def in_memory():
    check_store("memory")


def in_lmdb():
    check_store("lmdb")


def with_partitions():
    """The shared logs keep what node 3 has missed, through checkpoints and a crash."""
    with Cluster(SKEIN, 3, *FLAGS) as cluster:
        cluster.ctl("rebalance", "--partitions", 4)
        fill(cluster, 1, KEY_COUNT)
        cluster.ctl("verify")
        cluster.stop(3)
        fill(cluster, 1, KEY_COUNT // 4)
        for node in (1, 2):
            cluster.run("api", "take-snapshot", "--connect", cluster.url(node))
        for node in (1, 2):
            cluster.kill(node)
            cluster.start(node)
        cluster.await_serving(1, 2)
        before = len(cluster.log(3))
        cluster.start(3)
        cluster.await_serving(3)
        until(lambda: cluster.ctl("verify", check=False).returncode == 0, "the replicas agree")
        # The root is so small that its snapshot is cheaper.
        sizes = re.findall(r"snapshot coming in.* bytes=(\d+)", cluster.log(3)[before:])
        assert sum(map(int, sizes)) < 100_000, sizes
        until(lambda: "missed entries sent" in cluster.log(1) + cluster.log(2), "the log has served")


def on_a_small_disk():
    """LMDB has room for its data once, and not for one and a half times as much."""
    key_count, data_bytes = 4000, 48 << 20
    with Cluster(SKEIN, 3, "--store", "lmdb", "--checkpoint-log-bytes", "1M", "--disk-reserve-bytes", "2M",
                 "--snapshot-bytes-per-second", "20M", *FLAGS) as cluster:
        leader = cluster.leading()
        node, disk = leader % 3 + 1, Disk(size_bytes=data_bytes * 10 // 7)
        cluster.kill(node)
        shutil.rmtree(cluster.data(node))
        fill(cluster, leader, key_count)

        # What an interrupted load has left is room for the next.
        cluster.start(node, disk=disk)
        until(lambda: any(file.stat().st_size > data_bytes * 2 // 3 for file in cluster.data(node).glob("*/*.mdb")),
              "most of the table is loaded")
        cluster.kill(node)
        cluster.start(node, disk=disk)
        cluster.await_ready(node)
        until(lambda: cluster.ctl("verify", check=False).returncode == 0, "the replicas agree")

        answer = cluster.http(node, "POST", "/api/v1/backups", {})
        assert answer.status >= 500 and b"lacks about" in answer.body, answer

        # The snapshot's file would fit, but loading it would stop the node.
        cluster.kill(node)
        fill(cluster, leader, key_count // 10)
        for other in cluster.running():
            cluster.run("api", "compact-log", "--connect", cluster.url(other))
        disk.change(size_bytes=data_bytes * 9 // 4)
        cluster.start(node, disk=disk)
        cluster.logged(node, "no room for a snapshot")

        def is_listed():
            status = cluster.run("status", "--connect", cluster.address(leader), check=False).output
            return re.search(rf"(?s)node {node} cannot catch up: its disk lacks \d+ MiB.*enlarge its disk", status)
        until(is_listed, "the status names the missing room")
        disk.change(size_bytes=data_bytes * 4)
        cluster.logged(node, "(?s)no room for a snapshot.*snapshot installed")
        until(lambda: not is_listed(), "the problem is gone")


def restored_on_a_small_disk():
    """The restored file fits, but not the table beside it."""
    with Cluster(SKEIN, 1, "--store", "lmdb", *FLAGS) as cluster:
        backup = cluster.dir / "backup"
        fill(cluster, 1, KEY_COUNT)
        cluster.run("snapshot", "save", backup, "--connect", cluster.address(1))
        cluster.kill(1)
        shutil.rmtree(cluster.data(1))
        cluster.run("snapshot", "restore", backup, "--data", cluster.data(1), "--node", 1)
        cluster.start(1, disk=(disk := Disk(size_bytes=backup.stat().st_size * 10 // 7)))
        cluster.await_exit(1, status=1)
        assert re.search(r"lacks at least \d+ MiB to build the table", cluster.log(1)), cluster.log(1)
        disk.change(size_bytes=backup.stat().st_size * 5)
        cluster.start(1, disk=disk)
        cluster.await_ready(1)
        with cluster.client(1) as client:
            assert client("DBSIZE") == KEY_COUNT


run_cases([in_memory, in_lmdb, with_partitions, on_a_small_disk, restored_on_a_small_disk], sys.argv[2:])
