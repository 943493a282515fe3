#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a cluster of a release is upgraded one node at a time, under load, and loses nothing.
    SKEIN=NEW-PROGRAM check-upgrade.py RELEASED-PROGRAM [--keys] [SERVE-FLAG...]
Six clients count on keys of their own through all nodes. With partitions, others compete for a few accounts in each mix of
versions, and none of them may get an error. Exit status: 0 when all holds. The last line is the result."""
import random
import signal
import subprocess
import sys
import tempfile
import threading
import time

from nodes import SKEIN, Client, Cluster, Refused, harness

old, flags = sys.argv[1], [flag for flag in sys.argv[2:] if flag != "--keys"]
done, faults, connections = threading.Event(), [], {}
last, unsure = [0] * 6, [0] * 6
ACCOUNTS, RIVAL_COUNT, TRANSFER_COUNT = [f"account:{name}" for name in "abcd"], 18, 12
Cluster.timeout_ms = 10000  # ample on a busy machine, but not for transactions that keep deadlocking


def count(i):
    node = i
    while not done.is_set():
        try:
            c = Client(node % 3 + 1)
        except OSError:
            node += 1
            time.sleep(0.05)
            continue
        try:
            while not done.is_set():
                value = c("INCR", f"count:{i}")
                if not last[i] < value <= last[i] + 1 + unsure[i]:
                    faults.append(f"count:{i} went from {last[i]} to {value}")
                unsure[i] -= min(unsure[i], max(0, value - last[i] - 1))
                last[i] = value
                time.sleep(0.002)
        except (OSError, Refused):
            unsure[i] += 1
            node += 1


def progress(stage):
    before, until = list(last), time.time() + 60
    while any(now < then + 50 for now, then in zip(last, before)):
        assert time.time() < until, f"no progress {stage}"
        time.sleep(0.1)


def transfer(i: int, amounts: list[int], stage: str) -> None:
    """Every second client watches an account, and so may get null."""
    draw = random.Random(i)
    try:
        c = Client(i % 3 + 1)
        for _ in range(TRANSFER_COUNT):
            if faults:
                return
            source, target = draw.sample(range(len(ACCOUNTS)), 2)
            if i % 2:
                c("WATCH", ACCOUNTS[source])
            c("MULTI")
            c("DECR", ACCOUNTS[source])
            c("INCR", ACCOUNTS[target])
            if c("EXEC") is not None:
                amounts[source] -= 1
                amounts[target] += 1
    except (OSError, Refused) as error:
        faults.append(f"a transfer through node {i % 3 + 1} {stage} failed: {error}")


def compete(cluster: Cluster, stage: str) -> None:
    for account in ACCOUNTS:
        call(cluster, 1, "SET", account, 0)
    amounts = [[0] * len(ACCOUNTS) for _ in range(RIVAL_COUNT)]
    rivals = [threading.Thread(target=transfer, args=(i, amounts[i], stage), daemon=True) for i in range(RIVAL_COUNT)]
    for t in rivals:
        t.start()
    for t in rivals:
        t.join()
    found, expected = [int(call(cluster, 1, "GET", account)) for account in ACCOUNTS], [sum(column) for column in zip(*amounts)]
    if found != expected:
        faults.append(f"{stage}, the accounts have {found} instead of {expected}")


def released_cluster(root):
    if "--keys" not in sys.argv:
        return Cluster(root, flags, program=old)
    for n in (1, 2, 3):
        subprocess.run([old, "key", "new", f"{root}/{n}.key"], check=True, stdout=subprocess.DEVNULL)
    return Cluster(root, flags, key=lambda n: f"{root}/{n}.key", program=old)


def call(cluster, node, *command):
    """Repeats a command that an election or a split has made fail."""
    def attempt():
        try:
            if node not in connections:
                connections[node] = cluster.client(node)
            return [connections[node](*command)]
        except (OSError, Refused):
            connections.pop(node, None)
            raise
    return harness.until(attempt, f"node {node} serves {command[0]}", ignoring=(Refused,))[0]


def check_all(cluster):
    for n in cluster.nodes:
        faults.extend(f"node {n} lacks key:{i}" for i in range(500) if call(cluster, n, "GET", f"key:{i}") != b"%d" % i)
        faults.extend(f"node {n} has a wrong count:{i}" for i in range(6)
                      if not 0 <= int(call(cluster, n, "GET", f"count:{i}")) - last[i] <= unsure[i])


with tempfile.TemporaryDirectory() as root, released_cluster(root) as cluster:
    for i in range(500):
        call(cluster, 1, "SET", f"key:{i}", i)
    threads = [threading.Thread(target=count, args=(i,), daemon=True) for i in range(6)]
    for t in threads:
        t.start()
    progress("before the upgrade")
    for n in cluster.nodes:
        cluster.procs[n - 1].send_signal(signal.SIGTERM)
        assert cluster.procs[n - 1].wait() == 0, f"node {n} of the release did not end well"
        cluster.procs[n - 1] = cluster.start(n, SKEIN)
        cluster.client(n)
        progress(f"with {n} of 3 nodes upgraded")
        if "--partitions" in flags:
            compete(cluster, f"with {n} of 3 nodes upgraded")
    done.set()
    for t in threads:
        t.join()
    check_all(cluster)
    # What the two versions wrote together must also open after a crash of all nodes.
    cluster.end(signal.SIGKILL)
    cluster.procs = [cluster.start(n, SKEIN) for n in cluster.nodes]
    check_all(cluster)
print(f"FAILED: {faults[0]}" if faults else f"ok: {sum(last)} writes during the upgrade, none lost")
sys.exit(bool(faults))
