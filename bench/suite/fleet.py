# SPDX-License-Identifier: Apache-2.0
"""How the cost of a write grows with the nodes."""

import statistics
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from .servers import AS_RELEASED, LAST_RELEASE, SET, Server, peers, shape
from .session import Session, median, ratios, spread

MEMBERS = 3
LOAD = (*SET, *shape(20, 16))


@contextmanager
def cluster(session: Session, program: str, nodes: int, partitions: int) -> Iterator[Server]:
    zones = {node: ["--zone", f"zone-{node % 3}"] for node in range(1, nodes + 1)}
    group = peers.Measured(program, MEMBERS, "--shards", "1", "--segment-bytes", "16M")
    group.node_flags = zones
    with group:
        peers.until(lambda: group.ctl("rebalance", "--replicas", 3, "--partitions", 1, "--moves", nodes,
                                      check=False).returncode == 0, "the cluster has a partition map")
        for node in range(MEMBERS + 1, nodes + 1):
            group.ctl("attach", group.peers(node))
            group.start(node, "--data-node", *zones[node])
        group.await_serving(*zones)
        group.ctl("rebalance", "--partitions", partitions)
        server = Server("Skein", session, group, 1)
        server.load(*LOAD)
        yield server


def fleet(session: Session) -> None:
    """All nodes share one machine, and have one shard each. Every partition has three replicas, in
    three zones. 20 clients of one node each send 16 SETs of 256 bytes at a time. The CPU time is that
    of all nodes for one write."""
    programs = {"own": session.program("skein"), "old": session.release(LAST_RELEASE)}
    sizes = small, large = (3, 16), (12, 64) if session.form.is_real else (4, 16)
    with ExitStack() as stack:
        setups = {(name, size): stack.enter_context(cluster(session, program, *size))
                  for name, program in programs.items() for size in sizes}
        runs = session.turns(list(setups), lambda name: setups[name].load(*LOAD, seconds=1.5 * session.form.seconds))
    growth = {name: ratios(runs[name, large], runs[name, small], "cpu_us") for name in programs}
    rows = session.table("nodes", "partitions", "writes per second", "CPU, µs")
    rows.extend([*map(str, size), median(runs["own", size]), median(runs["own", size], "cpu_us")] for size in sizes)
    print(f"{LAST_RELEASE}: {median(runs['old', small], 'cpu_us')} and {median(runs['old', large], 'cpu_us')} µs, "
          f"which is {spread(growth['old'])} times as much")
    floor = round(statistics.median(growth["old"]) / AS_RELEASED, 2)
    session.target(f"CPU of a SET with {large[0]} nodes, to {small[0]} nodes", growth["own"], floor, 2)
    session.result.targets[-1]["at_most"] = True  # also if the measured floor lies below the goal
