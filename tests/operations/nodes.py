# SPDX-License-Identifier: Apache-2.0
"""What the scripts here share. Their first argument is the program, and the others name cases."""
import os
import sys

from harness import Cluster, run, run_cases, until

SKEIN = os.path.abspath(sys.argv[1])


def skein(*words, status=0):
    return run(SKEIN, *words, status=status).output


def system(line):
    run(*line.split())


class Nodes(Cluster):
    """A case starts its nodes itself, with `members` as their --peers and with log segments of full size."""

    def __init__(self):
        super().__init__(SKEIN, http=False, started=False, graceful=False)
        self.members = self.peers(1)

    def data(self, node):
        return self.dir / f"data-{node}"

    def defaults(self, node):
        return super().defaults(node) | {"--peers": self.members, "--segment-bytes": None,
                                         "--command-timeout-ms": 50000}

    def serves(self, node):
        return self.ask(node, "set", "probe", 1) == "OK"

    def pipeline(self, node, lines):
        """The flat replies to commands that are all sent at once."""
        with self.resp(node) as client:
            client.send(*lines)
            return [client.read() for _ in lines]


def spread_leaders(nodes):
    """Starts three nodes with 100 keys, each leading some Raft groups. Returns the first group's leader."""
    nodes.members = nodes.peers(1, 2, 3)
    for n in (1, 2, 3):
        nodes.start(n, "--redis-mode", "both", "--groups", 6, "--segment-bytes", "1M", "--election-ticks", 60)
    nodes.await_serving(1, 2, 3)
    until(lambda: set(nodes.pipeline(1, [f"SET key:{i} {i}" for i in range(100)])) == {"+OK"}, "the keys are set")
    assert nodes.ask(1, "del", "probe") == 1
    until(lambda: sum(nodes.info(n)["raft_role"] == "leader" for n in (1, 2, 3)) > 1, "more than one node leads")

    def maps():
        return [nodes.ask(n, "cluster", "nodes").splitlines() for n in (1, 2, 3)]

    until(lambda: len({(len(lines), lines[0].split()[0]) for lines in maps()}) == 1, "all know each other")
    return int(maps()[0][0].split()[0], 16)


def main(*cases):
    run_cases(cases, sys.argv[2:], Nodes)
