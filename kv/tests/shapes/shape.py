# SPDX-License-Identifier: Apache-2.0
"""The three shapes of cluster in which every case of this folder runs.

    single        one node
    replicated    three voters
    partitioned   four partitions on three voters, a learner (node 4) and a data node (node 5)

A case must not ask which shape it has, except for a difference that the manual lists.
"""
import collections
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness import OK, Client, Error, exact, until
from harness.store import Store

__all__ = ["CASES", "OK", "SHAPES", "Client", "Error", "Shape", "case", "expect", "until"]

# The nodes that the clients 1, 2 and 3 of a case connect to.
SHAPES = {"single": (1, 1, 1), "replicated": (1, 2, 3), "partitioned": (1, 4, 5)}
LEARNER, DATA_NODE = 4, 5
PARTITION_COUNT = 4

Case = collections.namedtuple("Case", "name run flags destructive nodes_min sampled")
CASES = []


def case(run=None, *, flags=(), destructive=False, nodes_min=1, sampled=False):
    """Registers a function that takes a Shape with an empty store.

    Cases with the same `flags` share a cluster, which is discarded after a `destructive` one. The
    gate runs a `sampled` case in every shape, and the others only with partitions.
    """
    def register(run):
        CASES.append(Case(f"{run.__module__}.{run.__name__}", run, tuple(flags), destructive, nodes_min, sampled))
        return run
    return register(run) if run else register


def expect(got, wanted):
    assert got == wanted, f"got {got!r}, wanted {wanted!r}"


class Shape(Store):
    """A running cluster. client() and port() take a client's number, and the rest a node's."""

    def __init__(self, skein, name, *flags):
        self.name, self.clients = name, []
        self.voters = [1] if name == "single" else [1, 2, 3]
        self.nodes = self.voters + [LEARNER, DATA_NODE] * (name == "partitioned")
        # A long election timeout keeps the leaders in place on a busy machine.
        timing = ("--tick-ms", "10") if name == "single" else ("--election-ticks", "30")
        mode = () if "--redis-mode" in flags else ("--redis-mode", "standalone")
        super().__init__(skein, len(self.voters), "--shards", "2", *timing, *mode, *flags)

    def set_up(self):
        super().set_up()
        if self.name == "partitioned":
            self.partition()
        self.await_serving(*self.nodes)

    def tear_down(self):
        self.close_clients()
        super().tear_down()

    def start(self, node, *flags):
        role = {LEARNER: ["--join"], DATA_NODE: ["--data-node"]}.get(node, []) if node in self.nodes else []
        super().start(node, *role, *flags)

    def partition(self):
        self.start(LEARNER)
        self.ctl("learner", f"{LEARNER}={self.peer(LEARNER)}", "--wait")
        self.ctl("rebalance", "--partitions", PARTITION_COUNT, "--replicas", 3)
        self.start(DATA_NODE)
        self.ctl("attach", f"{DATA_NODE}={self.peer(DATA_NODE)}")
        self.ctl("rebalance")
        # Until the data node has polled for the map it counts as down, and the map as settled without it.
        self.settled(condition=lambda now: any(DATA_NODE in one["voters"] for one in now["partitions"]))

    def serves(self, node):
        """All keys, and with the newer commands."""
        with self.resp(node) as resp:
            return resp("HTTL", "nothing", "FIELDS", 1, "f") == ":-2" and resp("DBSIZE")[:1] == ":"

    def node_of(self, number):
        return SHAPES[self.name][number - 1]

    def port(self, number):
        return self.base + self.node_of(number)

    def client(self, number=1, resp3=False):
        """A new connection, which is closed after the case. Each number has its own node."""
        return self.client_at(self.node_of(number), resp3)

    def client_at(self, node, resp3=False):
        self.clients.append(Client(self.base + node, resp3, form=exact))
        return self.clients[-1]

    def close_clients(self):
        while self.clients:
            self.clients.pop().close()

    def reset(self):
        expect(self.client()("FLUSHALL"), OK)
        self.close_clients()
