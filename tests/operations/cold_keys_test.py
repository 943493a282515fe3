#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: on cold data, a command with many keys reads about as many pages as a command for each key.

    cold_keys_test.py SKEIN
"""
import os
import pathlib
import random
import signal
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Cluster, skip, until

STRING_COUNT, SET_COUNT = 50000, 4000
STRINGS = [f"string:{n}" for n in range(STRING_COUNT)]
SETS = [f"set:{n}" for n in range(SET_COUNT)]


def pages_read(cluster, commands):
    cluster.kill(1, signal.SIGTERM)
    for path in cluster.data(1).glob("table/*"):
        with path.open("rb") as file:
            os.fsync(file)
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    cluster.start(1)
    cluster.await_serving(1)
    before = cluster.metric(1, "skein_kv_table_warmed_total")
    with cluster.client(1) as client:
        for at in range(0, len(commands), 100):
            assert not any(isinstance(reply, Exception) for reply in client.pipeline(commands[at:at + 100]))
    return cluster.metric(1, "skein_kv_table_warmed_total") - before


with Cluster(sys.argv[1], 1, "--store", "lmdb", "--shards", 1, "--history-ms", 0, "--command-timeout-ms", 60000) as cluster:
    with cluster.client(1) as client:
        for at in range(0, STRING_COUNT, 500):
            assert client("MSET", *(word for key in STRINGS[at:at + 500] for word in (key, "v" * 1500))) == "OK"
        for at in range(0, SET_COUNT, 100):
            client.pipeline([["SADD", key, *(f"{n:0200}" for n in range(30))] for key in SETS[at:at + 100]])
        flushed = cluster.metric(1, "skein_replica_checkpoints_total")
        assert client("CONFIG", "SET", "checkpoint-entries", 1) == "OK"
        until(lambda: client("SET", "last", 1) == "OK" and cluster.metric(1, "skein_replica_checkpoints_total") > flushed + 1,
              "all keys are in the file")
    for single, joined, keys, count in (("GET", "MGET", STRINGS, 5000), ("SMEMBERS", "SUNION", SETS, 400),
                                        ("STRLEN", "DEL", STRINGS, 6000)):
        chosen = random.Random(count).sample(keys, count)
        apart = pages_read(cluster, [[single, key] for key in chosen])
        if apart < count / 2:
            skip("the file system keeps the table in memory")
        together = pages_read(cluster, [[joined, *chosen]])
        print(f"{count} keys: {apart} pages for {single}, and {together} for {joined}", flush=True)
        assert together < 1.25 * apart
