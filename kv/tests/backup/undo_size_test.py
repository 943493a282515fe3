#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: on disks of the advised size, and within a node's memory, a mistake can be undone.

    undo_size_test.py SKEIN nodes --size 1600
    undo_size_test.py SKEIN bucket --size 4000 --memory 512
    undo_size_test.py SKEIN split --size 1100
"""
import argparse
import contextlib
import json
import pathlib
import random
import shutil
import subprocess
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness import PATIENCE, Cluster, Disk, run, until
from offsite import Place

parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
parser.add_argument("skein")
parser.add_argument("drills", nargs="+", choices=["nodes", "bucket", "tools", "split"])
parser.add_argument("--size", type=int, default=160, help="of the data, in MB")
parser.add_argument("--memory", type=int, default=150, help="of each tool and LMDB node, in MB")
parser.add_argument("--nodes", type=int, default=1, help="for the drill of that name")
parser.add_argument("--partitions", type=int, help="into which those split their data once they have it")
parser.add_argument("--disk", type=float, default=6, help="of each of those, in times the data")
ARGS = parser.parse_args()

VALUE_BYTES, BATCH_COUNT = 8000, 100
SIZE, MEMORY, SECONDS = ARGS.size * 10**6, ARGS.memory * 10**6, PATIENCE + ARGS.size
COUNT = SIZE // VALUE_BYTES
LIMIT = ["prlimit", f"--data={MEMORY}"]
# What does not grow with the data is scaled down with it.
FLAGS = ["--shards", 1, *(["--segment-bytes", "64M"] if ARGS.size >= 1000 else
                          ["--checkpoint-log-bytes", "4M", "--keep-log-bytes", "1M", "--disk-reserve-bytes", "4M"])]


@contextlib.contextmanager
def step(name):
    begun = time.monotonic()
    yield
    print(f"{name}: {time.monotonic() - begun:.1f} s", flush=True)


def batches(count, changed_count):
    """The first keys have another value. No value can be compressed."""
    for first in range(0, count, BATCH_COUNT):
        yield {f"key:{n}": random.Random(2 * n + (n < changed_count)).randbytes(VALUE_BYTES // 2).hex()
               for n in range(first, min(first + BATCH_COUNT, count))}


def write(cluster, count, changed_count=0):
    with step(f"writing {count} keys"), cluster.client(1) as client:
        for values in batches(count, changed_count):
            commands = [["SET", *pair] for pair in values.items()]
            until(lambda commands=commands: set(client.pipeline(commands)) == {"OK"}, "the writes are taken")


def check(cluster, changed_count=0):
    with step("comparing every key"), cluster.client(1) as client:
        assert client("DBSIZE") == COUNT
        for values in batches(COUNT, changed_count):
            assert client.pipeline([["GET", key] for key in values]) == list(values.values())


def ask(cluster, *words):
    return json.loads(cluster.run(*words, "--json", "--connect", cluster.address(), seconds=SECONDS).stdout)


def snapshot(cluster, *words):
    with step(f"snapshot {words[0]}"):
        run(*LIMIT, cluster.skein, "snapshot", *words, "--connect", cluster.address(), seconds=SECONDS,
            env={"TMPDIR": str(cluster.dir)})


def flush(cluster):
    assert cluster.ask(1, "FLUSHALL") == "OK"
    return "before " + ask(cluster, "history", "list", "--deletions")["large_deletions"][-1]["id"]


def restore_lmdb(cluster, backup, disk):
    shutil.rmtree(cluster.data(1))
    cluster.data(1).mkdir()
    snapshot(cluster, "restore", backup, "--data", cluster.data(1), "--store", "lmdb")
    assert not list(cluster.data(1).glob("checkpoint-*"))
    cluster.start(1, disk=disk, memory_bytes=MEMORY)
    cluster.await_serving(1)


def drill_nodes():
    """The window is so short that the history must have renewed its bases at the full size."""
    window_ms = 4000 + 25 * ARGS.size * ARGS.nodes
    with Cluster(ARGS.skein, ARGS.nodes, *FLAGS, "--history-ms", window_ms, started=False) as cluster:
        for node in cluster.founders():
            cluster.start(node, disk=Disk(size_bytes=int(ARGS.disk * SIZE)))
        cluster.await_serving(*cluster.founders())
        write(cluster, COUNT)
        if ARGS.partitions:
            cluster.run("cluster", "rebalance", "--partitions", ARGS.partitions, "--replicas", ARGS.nodes,
                        "--connect", cluster.address(), seconds=SECONDS)
            until(lambda: ask(cluster, "history")["from_ms"], "every partition has a base")
        filled_ms = time.time() * 1000

        def has_moved_on():
            assert cluster.ask(1, "DEL", "tick") in (0, 1) and cluster.ask(1, "SET", "tick", 1) == "OK"
            time.sleep(0.5)
            from_ms = ask(cluster, "history")["from_ms"]
            assert from_ms, "there is no undo"
            return from_ms > filled_ms + window_ms / 2
        with step("renewing the bases"):
            until(has_moved_on, "the load has left the history", seconds=SECONDS)
        cluster.ask(1, "DEL", "tick")
        write(cluster, COUNT // 10, COUNT // 10)
        status = cluster.run("status", "--connect", cluster.address()).stdout
        assert "health: ok" in status, status
        print(cluster.run("history", "--connect", cluster.address()).stdout)
        moment = flush(cluster)
        ask(cluster, "history", "hold")
        snapshot(cluster, "save", cluster.dir / "past", "--at", moment)
        snapshot(cluster, "load", cluster.dir / "past", "--keep")
        check(cluster, COUNT // 10)


def drill_bucket():
    """The node has a disk of three times the data, and its successor one that is 70 % full."""
    if not shutil.which("age"):
        sys.exit(77)
    with Cluster(ARGS.skein, 1, *FLAGS, "--store", "lmdb", started=False) as cluster:
        place = Place(cluster)

        def backup(*words, **options):
            with step(f"skein backup {words[0]}"):
                subprocess.run([*LIMIT * (words[0] == "fetch"), *place.command, *words], env=place.variables, check=True,
                               timeout=SECONDS, **options)
        cluster.start(1, disk=Disk(size_bytes=3 * SIZE), memory_bytes=MEMORY)
        cluster.await_serving(1)
        write(cluster, COUNT)
        ask(cluster, "history", "erase", "--yes")  # as two hours would, so that the base must be streamed
        backup("ship", "once")
        write(cluster, COUNT // 20, COUNT // 20)
        moment = flush(cluster)
        backup("ship", "once")
        cluster.kill(1)
        shutil.rmtree(cluster.data(1) / "table")
        with open(cluster.dir / "past", "wb") as file:
            backup("fetch", "--at", moment, stdout=file)
        restore_lmdb(cluster, cluster.dir / "past", Disk(size_bytes=int(SIZE / 0.7)))
        check(cluster, COUNT // 20)


def drill_tools():
    """The partitions together exceed the memory of each tool, and so would their open tables."""
    with Cluster(ARGS.skein, 1, *FLAGS, "--store", "lmdb") as cluster:
        cluster.ctl("rebalance", "--partitions", 48, "--replicas", 1)
        write(cluster, COUNT)
        past = cluster.dir / "past"
        snapshot(cluster, "save", past, "--at", flush(cluster))
        cluster.kill(1)
        snapshot(cluster, "restore", past, "--data", cluster.dir / "files")
        restore_lmdb(cluster, past, None)
        check(cluster)
        cluster.ask(1, "FLUSHALL")
        snapshot(cluster, "load", *cluster.dir.glob("files/checkpoint-*"))
        check(cluster)


def drill_split():
    """A table above 1 GiB gets no regular bases, so its history depends on the one from its split."""
    with Cluster(ARGS.skein, 1, *FLAGS, "--store", "lmdb", started=False) as cluster:
        cluster.start(1, disk=Disk(size_bytes=10 * SIZE))
        cluster.await_serving(1)
        write(cluster, COUNT)
        cluster.run("cluster", "rebalance", "--partitions", 1, "--replicas", 1, "--connect", cluster.address(),
                    seconds=SECONDS)
        until(lambda: list(cluster.data(1).glob("history/*.first")), "the child has its first base")
        write(cluster, BATCH_COUNT, BATCH_COUNT)
        snapshot(cluster, "save", cluster.dir / "past", "--at", flush(cluster))
        cluster.kill(1)
        restore_lmdb(cluster, cluster.dir / "past", None)
        check(cluster, BATCH_COUNT)


for drill in ARGS.drills:
    globals()[f"drill_{drill}"]()
