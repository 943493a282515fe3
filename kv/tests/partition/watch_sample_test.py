#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a stored log of the store's edition 9 gives the same data when it is applied again.

    watch_sample_test.py SKEIN [--write]

The log has a transaction that failed because a watched key was created and deleted, one that
succeeded although its key was absent, and calls of SPOP. Never write it again once it is released.
"""
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness.cluster import Cluster
from harness.sandbox import run

SAMPLE = pathlib.Path(__file__).resolve().with_name("watch_sample.tar.xz")
MEMBERS = [f"m{number}" for number in range(40)]


def write():
    with Cluster(sys.argv[1], 1) as cluster, cluster.client(1) as client, cluster.client(1) as other:
        cluster.await_edition(1)
        for key, is_touched in (("touched", True), ("untouched", False)):
            assert client("WATCH", key) == "OK"
            if is_touched:
                assert other("SET", key, 1) == "OK" and other("DEL", key) == 1
            assert client("MULTI") == "OK" and client("APPEND", "committed", key) == "QUEUED"
            assert (client("EXEC") is None) == is_touched
        client("SADD", "set", *MEMBERS)
        client("SADD", "popped", *(client("SPOP", "set") for _ in range(10)))
        cluster.kill(1)
        run("tar", "--owner=0", "--group=0", "--exclude=history", "-cJf", SAMPLE, "-C", cluster.data(1), ".")


if "--write" in sys.argv:
    write()
with Cluster(sys.argv[1], 1, started=False) as cluster:
    cluster.data(1).mkdir(mode=0o700)
    run("tar", "--no-same-owner", "-xf", SAMPLE, "-C", cluster.data(1))
    cluster.start(1)
    cluster.await_ready(1)
    cluster.check_keys(1, {"committed": "untouched"})
    with cluster.client(1) as client:
        assert client("SCARD", "popped") == 10 and client("SINTER", "set", "popped") == []
        assert client("SCARD", "set") == len(MEMBERS) - 10
