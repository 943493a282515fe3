#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the stored logs of a partitioned store of the editions 9 give the same data when they are applied again.

    units_sample_test.py SKEIN [--write]

They have a transaction with every kind of unit marker. They also have a session that only its renewals kept open
in the partition of its last write, and pops in a serial session, with and without a stored reply. Never write the
sample again once it is released.
"""
import pathlib
import re
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness.cluster import Cluster
from harness.sandbox import run, until

SAMPLE = pathlib.Path(__file__).resolve().with_name("units_sample.tar.xz")
FLAGS = "--partitions", 2, "--shards", 1
TTL_S, USE_COUNT, ROUNDS, LARGE_BYTES = 4, 20, 40, 1 << 18
SCRIPT = "redis.call('APPEND', KEYS[1], 'y') return redis.call('INCR', KEYS[2])"
# The tags a and b lie in different partitions.
PIPELINE = [("SET", "{a}large", "x" * LARGE_BYTES), ("MSET", "{a}both", 1, "{b}both", 2), ("SET", "{a}old", 3),
            ("RENAME", "{a}old", "{b}new"),
            *[("EVAL", SCRIPT, 2, "{a}large", "{b}count")] * ROUNDS]
MOVES = [("SADD", "{a}set", 1), *[("SMOVE", f"{{{a}}}set", f"{{{b}}}set", 1) for a, b in ("ab", "ba", "ab")]]
PLAIN = [("INCR", key) for _ in range(ROUNDS) for key in ("{a}plain", "{b}plain")]


def write():
    with Cluster(sys.argv[1], 1, *FLAGS) as cluster, cluster.client(1) as client:
        until(lambda: [part["state"] for part in cluster.api(1, "GET", "partitions")["partitions"]] == ["stable"] * 2)
        until(lambda: min(map(int, cluster.info(1)["edition"].split("."))) >= 9, "the editions have risen")
        session = client("SKEIN", "SESSION", "OPEN", TTL_S * 1000)
        for sequence in range(1, USE_COUNT + 1):
            assert client("SKEIN", "ONCE", session, sequence, "INCR", "{a}used") == sequence
            time.sleep(1.5 * TTL_S / USE_COUNT)
        assert client("SKEIN", "ONCE", session, USE_COUNT + 1, "INCR", "{b}renewed") == 1
        assert client("RPUSH", "{a}jobs", 1, 2, 3, 4) == 4
        assert [client("LPOP", "{a}jobs") for _ in range(2)] == ["1", "2"]
        client.pipeline([("MULTI",), ("LPOP", "{a}jobs"), ("LRANGE", "{a}jobs", 0, -1), ("EXEC",)])
        client.pipeline(PLAIN)
        client.pipeline(MOVES)
        client.pipeline(PIPELINE)
        cluster.kill(1)
        run("tar", "--owner=0", "--group=0", "--exclude=history", "-cJf", SAMPLE, "-C", cluster.data(1), ".")


if "--write" in sys.argv:
    write()
with Cluster(sys.argv[1], 1, *FLAGS, started=False) as cluster:
    cluster.data(1).mkdir(mode=0o700)
    run("tar", "--no-same-owner", "-xf", SAMPLE, "-C", cluster.data(1))
    logs = b"".join(path.read_bytes() for path in cluster.data(1).rglob("*.wal"))
    kinds = {kind[0] for kind in re.findall(rb"\x01\0\0\0\x0f\x05\0\0\0(.)", logs, re.S)}
    assert kinds == {0, 1, 2, 3}, kinds
    serials = {low[0] for low in re.findall(rb"([\x01-\x0f])\0{5}\xff\xff", logs)}
    assert {2, 4, 7} <= serials, serials
    cluster.start(1)
    cluster.await_ready(1)
    cluster.check_keys(1, {"{a}used": str(USE_COUNT), "{b}renewed": "1", "{a}both": "1", "{b}both": "2", "{b}new": "3",
                           "{a}plain": str(ROUNDS), "{b}plain": str(ROUNDS), "{b}count": str(ROUNDS),
                           "{a}large": "x" * LARGE_BYTES + "y" * ROUNDS})
    with cluster.client(1) as client:
        assert client("LRANGE", "{a}jobs", 0, -1) == ["4"]
        assert client("SMEMBERS", "{b}set") == ["1"] and client("EXISTS", "{a}set", "{a}old") == 0
