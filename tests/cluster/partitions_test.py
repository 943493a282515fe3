#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Real processes of examples/10_partitions.c grow, drain a node and crash while clients write.

usage: partitions_test.py EXAMPLE SKEIN plaintext|keys
"""
import contextlib
import pathlib
import random
import socket
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Cluster, until

COUNTERS = 40


def ask(port, line):
    """The reply, or None if the node could not be reached or reported an error."""
    with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), 60) as peer:
        peer.sendall(line.encode() + b"\n")
        reply = peer.makefile().readline().strip()
        return reply if reply and not reply.startswith("error") else None
    return None


class Counters(Cluster):
    def __init__(self, example, skein, keyed):
        super().__init__(skein, 3, keyed=keyed, started=False, graceful=False)
        self.example, self.ports = example, {n: self.base + n for n in (1, 2, 3, 4)}

    def start(self, n):
        keys = {"KEY_FILE": self.key_file(n), "ADMIT": self.key(4)} if self.keyed else {}
        own_address = [self.peer(n).split("@")[-1]] if n == 4 else []
        self.spawn(n, [self.example, n, self.peers(1, 2, 3), self.data(n), self.ports[n], *own_address], keys)

    def kill_all(self):
        for n in self.running():
            self.kill(n)

    def settles(self, what, condition):
        def holds():
            assert all(process.poll() is None for process in self.processes.values())
            state, *partitions = (ask(self.ports[1], "map") or "unknown").split()
            return state == "settled" and condition([p.split(",") for p in partitions])
        until(holds, what, 240)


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
    until(lambda: all(writer.highest), "a write to every counter", 240)
    cluster.start(4)
    cluster.settles("equal shares", lambda partitions: len(partitions) == 8 and all(
        sum(str(n) in nodes for nodes in partitions) == 6 for n in cluster.ports))
    cluster.kill_all()
    for n in cluster.ports:
        cluster.start(n)
    until(lambda: ask(cluster.ports[2], "drain 4") == "OK", "the request to drain")
    cluster.settles("an empty node 4", lambda partitions: all(
        sorted(nodes) == ["1", "2", "3"] for nodes in partitions))
    writer.stop.set()
    writer.join()
    assert not writer.repeats, writer.repeats
    for key in range(COUNTERS):
        value = int(until(lambda key=key: ask(cluster.ports[4], f"get {key}"), "a read"))
        assert writer.highest[key] <= value <= writer.sent[key], (key, value)
    until(lambda: not any(
        path.is_dir() for path in pathlib.Path(cluster.dir, "4", "partitions").iterdir()), "node 4 to delete its replicas")


def main():
    with Counters(sys.argv[1], sys.argv[2], sys.argv[3] == "keys") as cluster:
        exercise(cluster)


if __name__ == "__main__":
    main()
