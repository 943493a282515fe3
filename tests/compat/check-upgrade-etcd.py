#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a released skein-etcd cluster is upgraded one node at a time, under load, and keeps its keys, history, leases and users.
    SKEIN=NEW-SKEIN check-upgrade-etcd.py RELEASED-SKEIN [FLAG...]        skein-etcd lies beside each
Exit status: 0 when all holds. The last line is the result."""
import http.client
import importlib
import itertools
import os
import signal
import sys
import tempfile
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "0.4.0"))
etcd = importlib.import_module("etcd")

FAILURES = (OSError, http.client.HTTPException)
done = threading.Event()
acknowledged = [{}, {}, {}]  # of each node's client: key -> revision


def put_keys(address, revisions):
    for i in itertools.takewhile(lambda _: not done.is_set(), itertools.count()):
        key = etcd.b64(f"load/{address}/{i}")
        try:
            revisions[key] = etcd.call(address, "kv/put", key=key, value=key)["header"]["revision"]
        except FAILURES:
            time.sleep(0.05)


def progress(stage):
    before, until = [len(revisions) for revisions in acknowledged], time.time() + 60
    while any(len(now) < then + 30 for now, then in zip(acknowledged, before)):
        assert time.time() < until, f"no progress {stage}"
        time.sleep(0.1)


def retry(call):
    """Repeats a read that an election has made fail."""
    until = time.time() + 60
    while True:
        try:
            return call()
        except FAILURES:
            if time.time() > until:
                raise
            time.sleep(0.1)


def check_all(nodes, expected):
    for address in nodes.addresses:
        differing = retry(lambda at=address: etcd.listing(at)) ^ expected
        assert not differing, f"{address}: {len(differing)} lines differ: {min(differing)}"
        rows = retry(lambda at=address: etcd.call(at, "kv/range", key=etcd.b64("load/"), range_end=etcd.b64("load0")))["kvs"]
        found = {row["key"]: row["mod_revision"] for row in rows if row["value"] == row["key"]}
        lost = [key for revisions in acknowledged for key, revision in revisions.items() if found.get(key) != revision]
        assert not lost, f"{address} lacks {len(lost)} acknowledged writes"


# The first writes cannot be repeated, so a node that stalls for a moment must not cause an election.
flags = ["--election-ticks", "100", "--command-timeout-ms", "15000", *sys.argv[2:]]
with tempfile.TemporaryDirectory() as root, etcd.Nodes(root, flags, sys.argv[1] + "-etcd") as nodes:
    etcd.write(nodes.addresses[0], "old")
    etcd.write(nodes.addresses[1], "tail")
    expected = retry(lambda: etcd.listing(nodes.addresses[0]))
    threads = [threading.Thread(target=put_keys, args=pair, daemon=True) for pair in zip(nodes.addresses, acknowledged)]
    for thread in threads:
        thread.start()
    progress("before the upgrade")
    for n in (1, 2, 3):
        nodes.procs[n - 1].send_signal(signal.SIGTERM)
        nodes.procs[n - 1].wait()
        nodes.procs[n - 1] = nodes.start(n, etcd.PROGRAM)
        nodes.await_ready()
        progress(f"with {n} of 3 nodes upgraded")
    done.set()
    for thread in threads:
        thread.join()
    check_all(nodes, expected)
    # What the two versions wrote together must also open after a crash of all nodes.
    nodes.end(signal.SIGKILL)
    nodes.procs = [nodes.start(n, etcd.PROGRAM) for n in (1, 2, 3)]
    check_all(nodes.await_ready(), expected)
print(f"ok: {sum(map(len, acknowledged))} writes during the upgrade, none lost")
