#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the shards of a release and of this version connect to each other, also after a node has gone back or changed its key.
    SKEIN=NEW-PROGRAM check-upgrade-connections.py RELEASED-PROGRAM [--relay]
With --relay, only node 1 has an address, as if the others were behind NATs. The last line is the result."""
import signal
import subprocess
import sys
import tempfile

from nodes import ENV, PORT, SKEIN, Client, Cluster, Refused, harness

old, has_relay = sys.argv[1], "--relay" in sys.argv[2:]
# It is so long that nodes send each other only its digest.
LONG_SCRIPT = "return redis.call('GET', KEYS[1]) --" + "-" * 300


def new_key(path):
    subprocess.run([old, "key", "new", path], check=True, stdout=subprocess.DEVNULL)
    return subprocess.check_output([old, "key", "show", path], text=True).strip()


class Nodes(Cluster):
    def __init__(self, root):
        self.root, self.nodes = root, range(1, 4)
        self.key_flags = {n: ["--key", f"{root}/{n}.key"] for n in self.nodes}
        keys = {n: new_key(f"{root}/{n}.key") for n in self.nodes}
        places = {n: keys[n] if has_relay and n > 1 else f"{keys[n]}@127.0.0.1:{PORT + 20 + n}" for n in self.nodes}
        self.flags = ["--peers", ",".join(f"{n}={places[n]}" for n in self.nodes), *(["--relay", places[1]] if has_relay else [])]
        self.procs = [self.start(n, old) for n in self.nodes]

    def start(self, n, program):
        return subprocess.Popen(
            [program, "serve", "--node", str(n), *self.flags, *self.key_flags[n], "--data", f"{self.root}/node-{n}",
             "--listen", f"127.0.0.1:{PORT + n}", "--peer-listen", f"127.0.0.1:{PORT + 20 + n}", "--segment-bytes", "1M",
             "--shards", "2", "--partitions", "4"],
            env=ENV, stdout=subprocess.DEVNULL, stderr=open(f"{self.root}/node-{n}.log", "a"))

    def restart(self, n, program, rotates=False):
        self.procs[n - 1].send_signal(signal.SIGTERM)
        assert self.procs[n - 1].wait() == 0, f"node {n} did not end well"
        if rotates:
            new_key(f"{self.root}/{n}.next")
            self.key_flags[n] = ["--key", f"{self.root}/{n}.next", "--previous-key", f"{self.root}/{n}.key"]
        self.procs[n - 1] = self.start(n, program)


def check(cluster, stage):
    """Each node writes to all partitions, and the next node reads those keys."""
    def through(n):
        writer, reader = Client(n), Client(n % 3 + 1)
        for i in range(24):
            writer("SET", f"key:{i}", f"{stage} {n}")
            assert reader("GET", f"key:{i}") == f"{stage} {n}".encode(), f"{stage}, key:{i} is stale"
            assert reader("EVAL", LONG_SCRIPT, 1, f"key:{i}") == f"{stage} {n}".encode(), f"{stage}, a script fails"
        return True
    for n in cluster.nodes:
        cluster.client(n)
        harness.until(lambda: through(n), f"{stage}, node {n} reaches all partitions", ignoring=(Refused,))


with tempfile.TemporaryDirectory() as root, Nodes(root) as cluster:
    check(cluster, "before the upgrade")
    for stage, node, program, rotates in [("with node 2 upgraded", 2, SKEIN, False),
                                          ("after node 2 has gone back", 2, old, False),
                                          ("with a new key on the upgraded node 2", 2, SKEIN, True),
                                          ("with a new key on the release's node 3", 3, old, True),
                                          ("with node 1 upgraded", 1, SKEIN, False),
                                          ("with all nodes upgraded", 3, SKEIN, False)]:
        cluster.restart(node, program, rotates)
        check(cluster, stage)
    for n in cluster.nodes:
        with open(f"{root}/node-{n}.log") as log:
            assert "not a handshake" not in log.read(), f"node {n} has not understood a handshake"
print("ok: all partitions were reached through each node, in 7 mixes")
