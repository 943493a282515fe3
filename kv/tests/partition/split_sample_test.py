#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: stored data of log edition 6 and store edition 8 opens whole, in both stores.

    split_sample_test.py SKEIN [--write]

Each sample is a node that was killed after splits in place under writes. So it has seeds, and logs
with markers, deltas, pruning and digests of ranges. Never write it again once it is released.
"""
import concurrent.futures
import pathlib
import shutil
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness.resp import Error
from harness.sandbox import Sandbox, run
from harness.store import Store

SAMPLE = pathlib.Path(__file__).resolve().with_name("split_sample.tar.xz")
KINDS = ("memory", "lmdb")
LIBRARY = "#!lua name=lib\nredis.register_function('one', function() return 1 end)"
EXPIRY_MS = 4102444800000
VALUES = {f"key{i}": f"{i:05}" * 2000 for i in range(60)}
ITEMS = [f"{i:04}" * 100 for i in range(40)]


def node_of(kind, **options):
    return Store(sys.argv[1], 1, "--store", kind, "--shards", "1", "--replicas", "1", **options)


def step(number):
    """The list's pages change their owner, and rows of the indexes come and go."""
    return [("RENAME", f"list{number}", f"list{number + 1}"), ("DEL", f"brief{number}"),
            ("SET", f"brief{number + 1}", 1), ("SET", f"step{number}", number, "PXAT", EXPIRY_MS)]


def write(kind, folder):
    with node_of(kind) as store, store.client() as client, concurrent.futures.ThreadPoolExecutor() as pool:
        def apply(commands):
            replies = [client(*command) for command in commands]
            assert not any(isinstance(reply, Error) for reply in replies), replies
        store.set_keys(1, VALUES)
        apply([("FUNCTION", "LOAD", LIBRARY), ("RPUSH", "list0", *ITEMS), ("SADD", "{s}a", *ITEMS)])
        count = 0
        for partitions in (3, 6):
            splitting = pool.submit(store.ctl, "rebalance", "--partitions", partitions)
            while not splitting.done():
                apply(step(count))
                count += 1
            splitting.result()
        apply([("SUNIONSTORE", "{s}b", *["{s}a"] * 100), ("SET", "steps", count)])
        store.ctl("verify")
        check(store)
        store.kill(1)
        shutil.copytree(store.data(1), folder / kind, ignore=shutil.ignore_patterns("history"))


def check(store):
    store.check_keys(1, VALUES)
    with store.client() as client:
        count = int(client("GET", "steps"))
        steps = {f"step{i}": str(i) for i in range(count)}
        store.check_keys(1, steps)
        keys = [*VALUES, *steps, "steps", "{s}a", "{s}b", f"list{count}", f"brief{count}"]
        assert sorted(client.scan()) == sorted(keys) and client("DBSIZE") == len(keys)
        assert set(client.pipeline([("PEXPIRETIME", key) for key in steps])) == {EXPIRY_MS}
        assert client("LRANGE", f"list{count}", 0, -1) == ITEMS == sorted(client("SMEMBERS", "{s}b"))
        assert {client("FCALL", "one", 1, key) for key in VALUES} == {1}


with Sandbox() as box:
    if "--write" in sys.argv:
        for kind in KINDS:
            write(kind, box.dir)
        run("tar", "--owner=0", "--group=0", "-cJf", SAMPLE, "-C", box.dir, *KINDS)
    run("tar", "--no-same-owner", "-xf", SAMPLE, "-C", box.dir)
    for kind in KINDS:
        with node_of(kind, started=False) as store:
            shutil.copytree(box.dir / kind, store.data(1))
            store.start(1)
            store.await_ready(1)
            assert len(store.settled()["partitions"]) >= 6
            check(store)
