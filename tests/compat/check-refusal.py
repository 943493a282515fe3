#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a node refuses the running peers of a release that is too old, names the release to install first, and leaves its
directory usable for the old program. Stopping all nodes and starting them with the new program keeps every key.
    SKEIN=NEW-PROGRAM check-refusal.py RELEASED-PROGRAM [--keys] [SERVE-FLAG...]
Exit status: 0 when all holds. The last line is the result."""
import os
import pathlib
import signal
import subprocess
import sys
import tempfile

from nodes import SKEIN, Client, Cluster, Refused, harness

OLD, NEW = sys.argv[1], SKEIN
FLAGS = [flag for flag in sys.argv[2:] if flag != "--keys"]
REMEDY = "upgrade all nodes to 0.10.0 first"
written = []


def released_cluster(root):
    if "--keys" not in sys.argv:
        return Cluster(root, FLAGS, program=OLD)
    for n in (1, 2, 3):
        subprocess.run([OLD, "key", "new", f"{root}/{n}.key"], check=True, stdout=subprocess.DEVNULL)
    return Cluster(root, FLAGS, key=lambda n: f"{root}/{n}.key", program=OLD)


def ask(node, *command):
    def attempt():
        assert cluster.procs[node - 1].poll() is None, f"node {node} has ended: {log_of(node)[-500:]}"
        with Client(node) as client:
            return [client(*command)]
    return harness.until(attempt, f"node {node} serves {command[0]}", ignoring=(Refused,))[0]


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
