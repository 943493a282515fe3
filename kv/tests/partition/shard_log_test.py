#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the logs that partitions share lose no acknowledged write, whatever an operator does to a
node, and a node that cannot use them says what to do.

    shard_log_test.py SKEIN CASE
"""
import contextlib
import itertools
import pathlib
import shutil
import signal
import sys
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness import until
from harness.store import Store

SKEIN = sys.argv[1]
# The identity of a replica that shares its log, in format version 2.
IDENTITY_SAMPLE = ("534b45494e49444e020000003300000030ecaa380b706172746974696f6e2d3101000000bd82f6acebc2000001"
                   "0151b061bf2eefcc86536bcc6b9db3a20101bd82f6acebc20100")
MAP_EPOCH = slice(29, 33)  # in the file `map`


class Writer(threading.Thread):
    """Writes new keys through node 1 whenever it is up."""

    def __init__(self, store):
        super().__init__(daemon=True)
        self.store, self.acknowledged, self.running = store, [], True
        self.start()

    def run(self):
        serials = itertools.count()
        while self.running:
            with contextlib.suppress(OSError), self.store.client(1) as client:
                keys = [f"key-{next(serials)}" for _ in range(16)]
                client.send(*(("SET", key, key) for key in keys))
                self.acknowledged.extend(key for key in keys if client.read() == "OK")
            time.sleep(0.02)

    def await_more(self):
        count = len(self.acknowledged) + 48
        until(lambda: len(self.acknowledged) >= count, "more writes are acknowledged")

    def check(self):
        self.running = False
        self.join()
        values = self.store.pipeline(1, [f"GET {key}" for key in self.acknowledged])
        assert values == self.acknowledged, "acknowledged writes are lost"


def folder(store, node=1):
    return store.dir / str(node) / "partitions"


def replicas(store, node=1):
    return sorted(path for path in folder(store, node).glob("*-*") if not path.suffix)


def references(store):
    """Where each replica's log is. A start rewrites them while it moves the logs."""
    found = []
    for replica in replicas(store):
        with contextlib.suppress(FileNotFoundError):
            found.append((replica / "wal" / "shared").read_bytes())
    return found


def await_partitions(store, count):
    return store.settled(f"there are {count} partitions", lambda now: len(now["partitions"]) == count)


def refused_start(store, node, *flags):
    """What the node logs before it exits with 1."""
    before = len(store.log(node))
    store.start(node, *flags)
    store.await_exit(node, status=1)
    return store.log(node)[before:]


def shard_count():
    """The number of shards changes after stops and kills, and the starts are killed too."""
    for kind in ("memory", "lmdb"):
        with Store(SKEIN, 1, "--store", kind, "--partitions", "4",
                   node_flags={1: ["--shards", "1"]}) as store:
            await_partitions(store, 4)
            writer = Writer(store)
            for count, how in (("2", signal.SIGKILL), ("3", signal.SIGTERM), ("1", signal.SIGKILL)):
                writer.await_more()
                assert store.kill(1, how) in (0, -signal.SIGKILL)
                before = references(store)
                store.start(1, "--shards", count)
                until(lambda before=before: references(store) != before, "a log is moved", pause_max=0.001)
                assert store.kill(1) == -signal.SIGKILL
                store.start(1, "--shards", count)
                writer.await_more()
                until(lambda count=count: len(list(folder(store).glob("log.?"))) == int(count),
                      "each shard has a log")
            writer.check()
            store.stop(1)
            store.run("log", "verify", store.dir / "1")


def only_replica():
    """A replica that was moved here, and so has joined, is kept while its log is away or old."""
    with Store(SKEIN, 1, "--shards", "1", "--partitions", "2", "--replicas", "1") as store:
        await_partitions(store, 2)
        store.fill(100)
        store.start(2, "--data-node")
        store.ctl("attach", f"2={store.peer(2)}")
        store.settled("node 2 is in use", lambda now: any(2 in one["voters"] for one in now["partitions"]))
        store.ctl("drain", 1)
        store.settled("node 2 has all replicas",
                      lambda now: all(one["voters"] == [2] and not one["leaving"] for one in now["partitions"]))
        await_saved_map(store, 2)
        store.stop(2)
        log, away = folder(store, 2) / "log.0", store.dir / "away"
        log.rename(away)
        said = refused_start(store, 2, "--data-node")
        assert "the log is gone from log.0\"); no other node has it; put missing files back" in said, said
        assert not list(folder(store, 2).rglob("*.damaged"))
        away.rename(log)

        segment = min(log.glob("*.wal"))
        segment.rename(away)
        verified = store.run("log", "verify", store.dir / "2", check=False)
        assert verified.returncode == 3 and f"{log}/" in verified.stdout, verified
        assert "nothing was changed" in refused_start(store, 2, "--data-node")
        away.rename(segment)

        older = shutil.copytree(log, store.dir / "older")
        store.start(2, "--data-node")
        store.check_filler(1, 100)
        assert store.pipeline(1, ["SET late 1"]) == ["+OK"]
        store.kill(2)
        log.rename(away)
        older.rename(log)
        assert f"{log} is an older copy" in refused_start(store, 2, "--data-node")
        assert store.run("log", "verify", store.dir / "2", check=False).returncode == 3
        shutil.rmtree(log)
        away.rename(log)
        store.start(2, "--data-node")
        until(lambda: store.pipeline(1, ["GET late"]) == ["1"], "the last write is there")


def await_saved_map(store, node):
    epoch = store.map()["epoch"]
    until(lambda: int.from_bytes((folder(store, node) / "map").read_bytes()[MAP_EPOCH], "little") >= epoch,
          f"node {node} has saved the map")


def returned_replica():
    """A directory that returns after it was replaced is named, and the advice works."""
    with Store(SKEIN, 3, "--shards", "1", "--partitions", "2", "--replicas", "3") as store:
        await_partitions(store, 2)
        store.fill(100)
        store.stop(1)
        replica, away = replicas(store)[0], store.dir / "away"
        replica.rename(away)
        store.start(1)
        store.await_copies([1], 100)
        store.ctl("can-stop", 2, "--wait")
        store.stop(1)
        shutil.rmtree(replica)
        away.rename(replica)
        store.start(1)
        until(lambda: f"has taken the place of {replica}: stop the node, move" in store.log(1), "it says so")
        store.stop(1)
        replica.rename(away)
        store.start(1)
        store.await_copies([1], 100)
        store.check_filler(1, 100)
        store.stop_all()


def identity_sample():
    with Store(SKEIN, 1, "--shards", "1", "--partitions", "2") as store:
        await_partitions(store, 2)
        store.stop(1)
        for replica in replicas(store):
            assert (replica / "identity").read_bytes()[:12] == bytes.fromhex(IDENTITY_SAMPLE)[:12]
        (replicas(store)[0] / "identity").write_bytes(bytes.fromhex(IDENTITY_SAMPLE))
        store.run("log", "verify", store.dir / "1")


{case.__name__: case for case in (shard_count, only_replica, returned_replica, identity_sample)}[
    sys.argv[2]]()
print("ok")
