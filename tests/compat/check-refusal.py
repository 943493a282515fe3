#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a node refuses the running peers of a release that is too old, names the release to install first, and leaves its
directory usable for the old program. Stopping all nodes and starting them with the new program keeps every key.
    SKEIN=NEW-PROGRAM check-refusal.py RELEASED-PROGRAM [--etcd | --keys] [SERVE-FLAG...]
Exit status: 0 when all holds. The last line is the result."""
import http.client
import importlib
import os
import pathlib
import signal
import subprocess
import sys
import tempfile

from nodes import SKEIN, Client, Cluster, Refused, harness

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "0.4.0"))
etcd = importlib.import_module("etcd")

IS_ETCD = "--etcd" in sys.argv
OLD, NEW = (sys.argv[1] + "-etcd", etcd.PROGRAM) if IS_ETCD else (sys.argv[1], SKEIN)
FLAGS = [flag for flag in sys.argv[2:] if flag not in ("--etcd", "--keys")]
REMEDY = "upgrade all nodes to 0.9.0 first"
written = []


def released_cluster(root):
    if IS_ETCD:
        return etcd.Nodes(root, FLAGS, OLD)
    if "--keys" not in sys.argv:
        return Cluster(root, FLAGS, program=OLD)
    for n in (1, 2, 3):
        subprocess.run([OLD, "key", "new", f"{root}/{n}.key"], check=True, stdout=subprocess.DEVNULL)
    return Cluster(root, FLAGS, key=lambda n: f"{root}/{n}.key", program=OLD)


def ask(node, *command):
    def attempt():
        assert cluster.procs[node - 1].poll() is None, f"node {node} has ended: {log_of(node)[-500:]}"
        if not IS_ETCD:
            with Client(node) as client:
                return [client(*command)]
        address, key = cluster.addresses[node - 1], etcd.b64(command[1])
        if command[0] == "SET":
            return [etcd.call(address, "kv/put", key=key, value=key)]
        return [command[1].encode() if etcd.call(address, "kv/range", key=key).get("kvs") else None]
    return harness.until(attempt, f"node {node} serves {command[0]}", ignoring=(Refused, http.client.HTTPException))[0]


def write(node, stage):
    for key in (f"{stage}:{i}" for i in range(20)):
        ask(node, "SET", key, key)
        written.append(key)


def check_keys(*nodes):
    for node in nodes:
        lost = [key for key in written if ask(node, "GET", key) != key.encode()]
        assert not lost, f"node {node} lacks {lost}"


def log_of(node):
    return pathlib.Path(f"{root}/node-{node}.log").read_text(errors="replace")


def restart(program, *nodes):
    for node in nodes:
        cluster.procs[node - 1].send_signal(signal.SIGTERM)
    for node in nodes:
        cluster.procs[node - 1].wait()
    for node in nodes:
        os.truncate(f"{root}/node-{node}.log", 0)
        cluster.procs[node - 1] = cluster.start(node, program)


def await_partitions():
    """Each node has a replica of each partition."""
    count = int(FLAGS[FLAGS.index("--partitions") + 1]) if "--partitions" in FLAGS else 0
    harness.until(lambda: len(list(pathlib.Path(root).glob("node-*/partitions/*/identity"))) >= 3 * count, "the partitions exist")


with tempfile.TemporaryDirectory() as root, released_cluster(root) as cluster:
    write(1, "old")
    await_partitions()
    write(2, "partitioned")
    check_keys(1, 2, 3)
    # A second start, as by a supervisor, must do no harm either.
    for attempt in ("first", "second"):
        restart(NEW, 1)
        assert cluster.procs[0].wait(harness.PATIENCE) == 1, log_of(1)
        assert REMEDY in log_of(1).splitlines()[-1], log_of(1)
        write(2, attempt)
    restart(OLD, 1)
    check_keys(1)
    # Node 1 is needed for these writes, so the old program has all of its directory.
    cluster.procs[2].send_signal(signal.SIGTERM)
    cluster.procs[2].wait()
    write(1, "back")

    restart(NEW, 1, 2, 3)
    write(3, "new")
    check_keys(1, 2, 3)
    assert not list(pathlib.Path(root).rglob("*.damaged")), "something was quarantined"
print(f"ok: the old peers were refused, and all {len(written)} keys were kept")
