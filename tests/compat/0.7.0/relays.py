# SPDX-License-Identifier: Apache-2.0
"""A partitioned cluster of release 0.7.0 whose only node with an address is node 1, the relay. Members 2 and 3 have joined by
tickets of version 2, which have expired. Node 4 is a data node. So the roster and the partition map have nodes without
addresses, in a checkpoint and in the log. The keys were made for this sample and protect nothing."""
import os
import subprocess
from recorded import api
from common import run, unpack
from nodes import ENV, PORT, SKEIN, Cluster
from samples import Moments, Twin, compare, listing, nothing_is_damaged, pack, skein, wait, write_types


class Nodes(Cluster):
    def __init__(self, root, nodes):
        self.root, self.nodes = root, nodes
        self.procs = [self.start(n) for n in nodes]

    def public(self, n):
        return run(SKEIN, "key", "show", f"{self.root}/{n}.key")

    def start(self, n):
        relay = f"{self.public(1)}@127.0.0.1:{PORT + 21}"
        if n in (2, 3):  # the tickets have the port that the relay had then, which the flag replaces
            own = ["--ticket-file", f"{self.root}/{n}.ticket", "--relay", relay]
        else:
            own = ["--node", str(n), "--key", f"{self.root}/{n}.key", "--relay", relay,
                   *(["--peers", f"1={relay}", "--partitions", "4"] if n == 1 else ["--peers", f"1={relay},4={self.public(4)}", "--data-node"])]
        return subprocess.Popen([SKEIN, "serve", *own, "--data", f"{self.root}/node-{n}", "--listen", f"127.0.0.1:{PORT + 5 + n if n == 4 else PORT + n}",
                                 "--peer-listen", f"127.0.0.1:{PORT + 20 + n}", "--shards", "1", "--segment-bytes", "1M", "--history-ms", "0",
                                 "--command-timeout-ms", "10000", "--refuse-damaged"],
                                env=ENV, stdout=subprocess.DEVNULL, stderr=open(f"{self.root}/node-{n}.log", "a"))

    def add(self, n):
        self.nodes.append(n), self.procs.append(self.start(n))


def addresses():
    return {row["node"]: row["address"] for row in api("list-members")["members"] if row["role"] == "voter"}


def make(root):
    for n in (1, 4):
        run(SKEIN, "key", "new", f"{root}/{n}.key")
    with Twin("relays") as c, Nodes(root, [1]) as cluster:
        c.ours = cluster.client(1)
        write_types(c)
        for n in (2, 3):
            with open(f"{root}/{n}.ticket", "w") as f:
                print(skein("cluster", "invite", "--valid-seconds", "90"), file=f)
            cluster.add(n), wait(lambda: n in addresses(), f"node {n} votes")
            if n == 2:
                api("compact-log")
        cluster.add(4), skein("cluster", "attach", f"4={cluster.public(4)}"), skein("cluster", "rebalance")
        c.ours = cluster.client(2)
        c("MSET", *(x for i in range(24) for x in (f"tail:{i}", i))), c.note("last"), c.save()
    pack("relays", root, *(path for path in os.listdir(root) if not path.endswith(".log")))


def check(name, root):
    unpack(name, root)
    expected = Moments(name).load().lines["last"]
    with Nodes(root, [1, 2, 3, 4]) as cluster:
        for n in (1, 2, 3, 9):  # the last is the client port of node 4
            compare(f"port {PORT + n}", listing(cluster.client(n)), expected)
        assert [addresses().get(n) for n in (2, 3)] == ["relay", "relay"], f"the voters are {addresses()}"
        skein("cluster", "can-stop", "2", "--wait")  # nodes that serve reads may still be finding each other
        assert cluster.client(9)("INCR", "{old}a") == 6, "it takes no writes"
    nothing_is_damaged(root)
    return f"{len(expected)} lines through each of 4 nodes, of which 3 have no address"
