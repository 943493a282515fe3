#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the machine of examples/sqlite passes the conformance suite, and has each row once after a
kill, a stop and a recovery. The offline tools read its directory.

    sqlite_test.py JOURNAL CHECK SKEIN
"""
import os
import pathlib
import re
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Cluster, run
from harness.web import request

JOURNAL, CHECK, SKEIN = map(os.path.abspath, sys.argv[1:4])


def send(method, path, body=None):
    answer = request(cluster.host, cluster.base + 1, method, path, body)
    assert answer.status < 300, answer
    return answer.body.decode().strip()


def rows_after_start():
    cluster.start(1, program=[JOURNAL])
    cluster.await_ready(1)
    return int(send("GET", "/"))


with Cluster(SKEIN, 1, "--shards", 1, "--segment-bytes", 65536, "--checkpoint-entries", 300, started=False) as cluster:
    run(CHECK, cluster.dir / "check")
    assert rows_after_start() == 0
    for _ in range(1000):
        send("POST", "/", "hello")
    for end in (cluster.kill, cluster.stop):
        end(1)
        assert rows_after_start() == 1000
    cluster.stop(1)
    cluster.logged(1, "directory read.*checkpoint=[1-9]")
    cluster.run("log", "verify", cluster.data(1))
    assert re.search(r"^0 +\d+ +10\d\d ", cluster.run("cluster", "recover", "--data", cluster.data(1)).stdout, re.M)
    run(JOURNAL, "recover", cluster.data(1), "--accept-loss")
    assert rows_after_start() == 1000 and send("GET", "/1000") == "hello"
