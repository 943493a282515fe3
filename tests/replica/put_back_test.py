#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: another LMDB's files stop a node unchanged, a damaged node waits for a majority, and put-back
restores a whole directory with its partitions.

    tests/replica/put_back_test.py SKEIN
"""
import mmap
import shutil
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
from harness import Cluster, until

SKEIN = sys.argv[1]


def contents(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def foreign_then_damaged():
    with Cluster(SKEIN, 3, "--store", "lmdb", "--segment-bytes", "1M") as cluster:
        cluster.await_serving(1)
        cluster.ask(1, "SET", "a", "kept")
        cluster.stop_all()
        data = Path(cluster.data(1))
        table = data / "table/data.mdb"
        sound = table.read_bytes()
        # As in LMDB 1.0, a page's header has 8 more bytes.
        size = mmap.PAGESIZE
        metas = [sound[at:at + 8] + bytes(8) + sound[at + 8:at + size - 8] for at in (0, size)]
        table.write_bytes(b"".join(metas) + sound[2 * size:])
        before = contents(data)
        assert cluster.start(1).wait(60) == 1
        assert "file format of another LMDB" in cluster.log(1)
        assert contents(data) == before

        table.write_bytes(sound[:size] + bytes(size) + sound[2 * size:])
        cluster.start(2)
        waiting = cluster.start(1)
        until(lambda: "is kept until a majority" in cluster.log(1), "node 1 waits")
        waiting.terminate()
        assert waiting.wait(60) == 1 and not list(data.glob("*.damaged"))
        cluster.start(1)
        cluster.start(3)
        cluster.await_ready(1)
        assert "another process" in cluster.run("cluster", "put-back", "--data", data, status=1).stderr
        cluster.stop(1)
        before = contents(data)
        assert "cluster recover" in cluster.run("cluster", "put-back", "--data", data, "--force", status=1).stderr
        assert contents(data) == before and (data / "table.damaged").exists()


def interrupted_quarantines():
    with Cluster(SKEIN, 1, "--partitions", "2", "--replicas", "1") as cluster:
        cluster.await_serving(1)
        data = Path(cluster.data(1))
        cluster.ctl("rebalance")
        cluster.ask(1, "MSET", "a", "1", "b", "2")
        cluster.stop(1)
        before = contents(data)
        replicas = [path.parent for path in data.rglob("identity")]
        assert len(replicas) == 3
        for replica in replicas:
            shutil.copy(replica / "identity", replica / "identity.damaged")
        for path in [*data.rglob("wal"), *data.rglob("*.skc"), *data.glob("partitions/log.*")]:
            path.rename(f"{path}.damaged")
        cluster.run("cluster", "put-back", "--data", data)
        assert before.items() <= contents(data).items()
        assert "nothing to put back" in cluster.run("cluster", "put-back", "--data", data).stdout
        cluster.start(1)
        cluster.await_ready(1)
        assert cluster.ask(1, "EXISTS", "a", "b") == 2


foreign_then_damaged()
interrupted_quarantines()
