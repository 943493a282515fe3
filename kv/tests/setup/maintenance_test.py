#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: every kind of cluster does an operator's whole routine, and keeps its data through it.

    maintenance_test.py SKEIN peers|tickets|discovery whole|partitioned [STEP...]
"""
import os
import pathlib
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness import until
from sites import KEY_COUNT, LIBRARY, Discovery, FixedPeers, Tickets


class Routine:
    def __init__(self, site):
        self.site, self.marks, self.saved_marks = site, [], []
        self.file = site.dir / "backup"

    def check(self, step):
        """Every member votes, holds its share and serves all that was written, and one more key."""
        site = self.site
        site.await_voters()
        # A new member may complete copies while it is a learner. They stay for minutes, or until a rebalance.
        if site.partitioned and any(one["readers"] for one in site.settled()["partitions"]):
            site.ctl("rebalance")
        copies = 3 if site.partitioned else len(site.members)
        site.await_copies(site.members, copies * KEY_COUNT, lambda counts: all(counts.values()))
        self.marks.append(f"after-{step}")
        site.write(site.members[-1], self.marks[-1], "yes")
        for node in site.members:
            site.check_filler(node, KEY_COUNT)
            replies = site.pipeline(node, ["LRANGE list 0 -1", "FCALL echo 1 list hello",
                                           *(f"GET {mark}" for mark in self.marks)])
            assert replies == ["a b c", "hello", *["yes"] * len(self.marks)], replies

    def found(self):
        site = self.site
        site.create()
        site.found()
        site.await_voters()
        if site.partitioned:
            site.settled()
        site.fill(KEY_COUNT)
        until(lambda: site.ask(1, "FUNCTION", "LOAD", "REPLACE", LIBRARY) == "site", "a function")
        site.pipeline(1, ["DEL list", "RPUSH list a b c"])

    def backup(self):
        for node in self.site.members:
            self.site.run("snapshot", "save", self.file, "--connect", self.site.address(node))
        self.saved_marks = list(self.marks)

    def replace(self):
        self.site.replace(1)

    def replace_another(self):
        """The last replacement may have its data and not yet its vote, so this asks first."""
        self.site.ctl("can-stop", self.site.number(3), "--wait")
        self.site.replace(3)

    def grow(self):
        self.site.grow(4)

    def shrink(self):
        self.site.shrink(2)

    def move(self):
        """Two members exchange their addresses, and the others get new ones."""
        site = self.site
        site.kill_all()
        first, second, *others = site.members
        site.places.update({first: site.places[second], second: site.places[first]})
        site.places.update({node: site.places[node] + 20 for node in others})
        site.restart_elsewhere()

    def move_with_data_node(self):
        """The data node's saved map has only old addresses. It needs fixed peers and partitions."""
        site = self.site

        def start():
            peers = ",".join(f"{n}={site.place(n)}" for n in (*site.members, 9))
            site.serve(9, "--node", 9, "--peers", peers, "--data-node")
        start()
        site.ctl("attach", f"9={site.place(9)}")
        site.await_copies([*site.members, 9], 3 * KEY_COUNT, lambda counts: counts[9])
        site.settled()
        site.kill_all()
        site.places = {node: place + 10 for node, place in site.places.items()}
        site.restart_elsewhere()
        start()
        site.check_filler(9, KEY_COUNT)
        site.ctl("drain", 9)
        site.ctl("detach", 9)
        site.empty(9)

    def restore(self):
        self.site.lose_everything()
        self.site.run("snapshot", "restore", self.file, "--data", self.site.data(1))
        self.site.found()
        self.marks = list(self.saved_marks)

    def load(self):
        site = self.site
        site.lose_everything()
        site.create()
        site.found()
        site.await_voters()
        site.run("snapshot", "load", self.file, "--connect", site.address(2))
        self.marks = list(self.saved_marks)


def main(skein, kind, layout, *steps):
    kinds = {"peers": FixedPeers, "tickets": Tickets, "discovery": Discovery}
    steps = steps or ("backup", "replace", "replace_another", "grow", "shrink", "move", "restore", "load",
                      *["move_with_data_node"] * ((kind, layout) == ("peers", "partitioned")))
    with kinds[kind](os.path.abspath(skein), layout == "partitioned") as site:
        routine = Routine(site)
        for step in ("found", *steps):
            begun = time.monotonic()
            getattr(routine, step)()
            routine.check(step)
            print(f"{step}: {time.monotonic() - begun:.0f} s", flush=True)
        site.kill_all()


main(*sys.argv[1:])
