#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Real processes of examples/10_partitions.c grow, drain a node and crash while clients write.

usage: partitions_test.py EXAMPLE SKEIN plaintext|keys
"""
import contextlib
import os
import pathlib
import random
import socket
import subprocess
import sys
import tempfile
import threading

sys.path.insert(0, str(pathlib.Path(__file__).parents[1] / "support"))
from serve_node import free_port, until  # noqa: E402

COUNTERS = 40


def ask(port, line):
    """The reply, or None if the node could not be reached or reported an error."""
    with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), 60) as peer:
        peer.sendall(line.encode() + b"\n")
        reply = peer.makefile().readline().strip()
        return reply if reply and not reply.startswith("error") else None
    return None


class Cluster:
    def __init__(self, example, skein, folder, keyed):
        self.example, self.folder, self.processes = example, folder, {}
        self.ports = {n: free_port() for n in (1, 2, 3, 4)}
        self.addresses = {n: f"127.0.0.1:{free_port()}" for n in self.ports}
        self.keys = {n: subprocess.check_output([skein, "key", "new", f"{folder}/{n}.key"],
                                                text=True).strip() for n in self.ports if keyed}
        self.peers = ",".join(f"{n}={self.keys[n] + '@' if keyed else ''}{self.addresses[n]}"
                              for n in (1, 2, 3))

    def start(self, n):
        keys = {"KEY_FILE": f"{self.folder}/{n}.key", "ADMIT": self.keys[4]} if self.keys else {}
        self.processes[n] = subprocess.Popen(
            [self.example, str(n), self.peers, f"{self.folder}/{n}", str(self.ports[n])]
            + [self.addresses[n]] * (n == 4), env={**os.environ, **keys})

    def kill_all(self):
        for process in self.processes.values():
            process.kill()
        for process in self.processes.values():
            process.wait()

    def settles(self, what, condition):
        def holds():
            assert all(process.poll() is None for process in self.processes.values())
            state, *partitions = (ask(self.ports[1], "map") or "unknown").split()
            return state == "settled" and condition([p.split(",") for p in partitions])
        until(what, holds, 240)


class Writer(threading.Thread):
    def __init__(self, cluster):
        super().__init__(daemon=True)
        self.cluster, self.stop = cluster, threading.Event()
        self.sent, self.highest, self.repeats = [0] * COUNTERS, [0] * COUNTERS, []

    def run(self):
        while not self.stop.wait(0.005):
            key = random.randrange(COUNTERS)
            self.sent[key] += 1
            reply = ask(self.cluster.ports[random.randint(1, 3)], f"add {key}")
            if reply and int(reply) <= self.highest[key]:
                self.repeats.append((key, reply))
            self.highest[key] = int(reply or self.highest[key])


def exercise(cluster):
    for n in (1, 2, 3):
        cluster.start(n)
    cluster.settles("the first map", lambda partitions: partitions)
    writer = Writer(cluster)
    writer.start()
    until("a write to every counter", lambda: all(writer.highest), 240)
    cluster.start(4)
    cluster.settles("equal shares", lambda partitions: len(partitions) == 8 and all(
        sum(str(n) in nodes for nodes in partitions) == 6 for n in cluster.ports))
    cluster.kill_all()
    for n in cluster.ports:
        cluster.start(n)
    until("the request to drain", lambda: ask(cluster.ports[2], "drain 4") == "OK")
    cluster.settles("an empty node 4", lambda partitions: all(
        sorted(nodes) == ["1", "2", "3"] for nodes in partitions))
    writer.stop.set()
    writer.join()
    assert not writer.repeats, writer.repeats
    for key in range(COUNTERS):
        value = int(until("a read", lambda key=key: ask(cluster.ports[4], f"get {key}")))
        assert writer.highest[key] <= value <= writer.sent[key], (key, value)
    until("node 4 to delete its replicas", lambda: not any(
        path.is_dir() for path in pathlib.Path(cluster.folder, "4", "partitions").iterdir()))


def main():
    with tempfile.TemporaryDirectory() as folder:
        cluster = Cluster(sys.argv[1], sys.argv[2], folder, sys.argv[3] == "keys")
        try:
            exercise(cluster)
        finally:
            cluster.kill_all()


if __name__ == "__main__":
    main()
