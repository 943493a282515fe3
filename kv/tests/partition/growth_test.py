#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: under load, a store with three replicas grows from 3 nodes to 6 and shrinks back. Each node
holds about its share, no acknowledged write is lost, and the history is linearizable.

    growth_test.py SKEIN [--kill N] [--keys N] [--rounds N] [--shards N] [--pause-max SECONDS]
"""
import argparse
import pathlib
import random
import sys
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness import until
from harness.store import Load, Store

parser = argparse.ArgumentParser()
parser.add_argument("skein")
parser.add_argument("--kill", type=int, default=0, help="kill -9 so many nodes in each direction")
parser.add_argument("--keys", type=int, default=8000)
parser.add_argument("--rounds", type=int, default=1)
parser.add_argument("--shards", default="1")
parser.add_argument("--pause-max", type=float, help="only for an otherwise idle machine")
options = parser.parse_args()


class Killer(threading.Thread):
    """Kills and restarts one node at a time, each while a partition that it holds moves or splits."""

    def __init__(self, store):
        super().__init__(daemon=True)
        self.store, self.running, self.victims, self.error = store, True, [], None

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.running = False
        self.join()
        assert not self.error, self.error

    def run(self):
        try:
            while self.running and len(self.victims) < options.kill:
                self.kill_one()
                time.sleep(0.05)
        except Exception as error:  # reported by the main thread
            self.error = error

    def kill_one(self):
        busy = [node for one in self.store.map()["partitions"] if one["state"] in ("moving", "splitting")
                for node in one["voters"] + one["leaving"]]
        if busy:
            node = random.choice(busy)
            self.victims.append(node)
            assert self.store.kill(node) == -9
            self.store.start(node, *["--join"] * (node > 3))
            self.store.await_ready(node)


def check_shares(store, nodes, holders):
    share = 3 * options.keys / len(holders)
    counts = store.await_copies(nodes, 3 * options.keys, lambda counts: all(
        0.7 * share <= counts[node] <= 1.3 * share if node in holders else counts[node] == 0 for node in nodes))
    print(f"keys on each node: {counts}", flush=True)


def grow(store, load, new):
    for node in new:
        store.start(node, "--join")
    load.phase = "adding members"
    store.ctl("add", *(f"{node}={store.peer(node)}" for node in new), "--wait")
    load.nodes, load.phase = [1, 2, 3, *new], "growing"
    with Killer(store) as killer:
        store.ctl("rebalance")
    assert len(store.map()["partitions"]) > 1
    # A node that was down at the end gets its share only now.
    store.settled("every node has its share", lambda now: all(
        node["up"] and node["slots"] >= 0.7 * 8192 for node in now["nodes"]))
    check_shares(store, load.nodes, load.nodes)
    return killer.victims


def shrink(store, load, old):
    load.phase = "draining"
    with Killer(store) as killer:
        for node in old[:-1]:
            store.ctl("drain", node, "--no-wait")
        for node in reversed(old):
            store.ctl("drain", node)
    check_shares(store, load.nodes, [1, 2, 3])
    load.nodes, load.phase = [1, 2, 3], "removing members"
    store.ctl("remove", *old, "--wait", at=store.address(1, 2, 3, *old))
    for node in old:
        store.await_exit(node)
    store.settled("three nodes are left", lambda now: len(now["nodes"]) == 3)
    return killer.victims


with Store(options.skein, 3, "--replicas", "3", "--shards", options.shards) as store:
    store.settled()
    store.fill(options.keys)
    if options.kill:  # leaves time to kill during a move
        store.ctl("rebalance", "--bytes-per-second", 240 * options.keys)
    victims = []
    with Load(store, [1, 2, 3]) as load:
        until(lambda: len(load.acknowledged) > 50, "the load runs")
        for first in range(4, 4 + 3 * options.rounds, 3):
            extra = [first, first + 1, first + 2]
            victims += grow(store, load, extra)
            victims += shrink(store, load, extra)
    store.check_filler(3, options.keys)
    print(load.check())
    print(f"{len(load.acknowledged)} acknowledged keys are all there; killed during moves: {victims}")
    print(f"longest unavailability of a key: {load.longest[0]:.3f} s, while {load.longest[1]}")
    assert victims or not options.kill
    assert options.pause_max is None or load.longest[0] < options.pause_max
