#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a stored log of edition 7 opens whole.

    outcome_sample_test.py SKEIN [--write]

The sample is the last node of a cluster whose leader hung under forwarded writes. So its log has
numbered writes and an inquiry. Never write it again once it is released.
"""
import pathlib
import signal
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness.cluster import Cluster
from harness.sandbox import run

SAMPLE = pathlib.Path(__file__).resolve().with_name("outcome_sample.tar.xz")
SCRIPT = "return redis.call('APPEND', KEYS[1], 'x')"
ROUNDS = 20


def write():
    with Cluster(sys.argv[1], 3) as cluster, cluster.client(1) as client:
        cluster.await_edition(1)
        cluster.ctl("transfer", 3)
        for count in range(1, ROUNDS + 1):
            if count == ROUNDS // 2:
                cluster.processes[3].send_signal(signal.SIGSTOP)
            assert client("INCR", "counter") == client("EVAL", SCRIPT, 1, "text") == count
        assert any(cluster.metric(node, "skein_replica_inquiries_total") for node in (1, 2))
        cluster.kill(3)
        cluster.ctl("remove", 3, "--force")
        cluster.ctl("remove", 2, "--force")
        assert list(cluster.voters()) == [1]
        assert client("SET", "alone", 1) == "OK"
        cluster.kill(1)
        run("tar", "--owner=0", "--group=0", "--exclude=history", "-cJf", SAMPLE, "-C", cluster.data(1), ".")


if "--write" in sys.argv:
    write()
with Cluster(sys.argv[1], 1, started=False) as cluster:
    cluster.data(1).mkdir(mode=0o700)
    run("tar", "--no-same-owner", "-xf", SAMPLE, "-C", cluster.data(1))
    cluster.start(1)
    cluster.await_ready(1)
    cluster.check_keys(1, {"counter": str(ROUNDS), "text": "x" * ROUNDS, "alone": "1"})
