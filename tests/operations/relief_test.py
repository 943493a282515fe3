#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: three more nodes halve the share of three full ones, under writes. No write is refused or
lost, no key is evicted, and the old nodes give their disk space back, or take new keys in the
memory that they have freed. That lies between the remaining rows, so the kernel does not get it.

Full means 90 % of the automatic --maxmemory, or with LMDB 45 % of the disk. The folder needs about
twenty times the size.
"""
import argparse
import contextlib
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from full_size_test import Drill, size_of, value_of
from harness import Cluster, Disk, until

MIB = 1 << 20
OLD, NEW = (1, 2, 3), (4, 5, 6)


class Relief(Drill):
    def __init__(self, options):
        super().__init__(options)
        self.is_on_disk = options.store == "lmdb"
        self.disks = {node: Disk() for node in OLD + NEW}
        self.before = {}

    def defaults(self, node):
        """The log's files shrink with the data, or a small run would measure only them."""
        log_mib = min(max(self.options.size // MIB // 24, 1), 64)
        patience = {"--election-ticks": 100, "--command-timeout-ms": 60000} if self.options.patient else {}
        return super().defaults(node) | patience | {
            "--shards": self.options.shards, "--maxmemory-policy": self.options.policy,
            "--segment-bytes": f"{log_mib}M", "--checkpoint-log-bytes": f"{log_mib}M" if self.is_on_disk else None}

    def start(self, node, *flags):
        if self.is_on_disk:
            return Cluster.start(self, node, *flags, disk=self.disks[node])
        data_bytes = 2.4 * self.options.size
        return Cluster.start(self, node, *flags, memory_bytes=int(min(1.19 * data_bytes + 38 * MIB, data_bytes + 176 * MIB)))

    def disk_mib(self, node):
        """Without the history, which gives way."""
        total = 0
        for path in self.data(node).rglob("*"):
            with contextlib.suppress(FileNotFoundError):
                total += 0 if "history" in path.relative_to(self.data(node)).parts else path.stat().st_blocks * 512
        return total / MIB

    def taken_mib(self, node):
        return self.disk_mib(node) if self.is_on_disk else int(self.info(node, "memory")["used_memory"]) / MIB

    def fullness(self):
        info = self.info(1, "memory")
        return int(info["used_memory"]) / int(info["maxmemory"])

    def add_keys(self, is_enough):
        with contextlib.closing(self.protocol(self, 1)) as client:
            while not is_enough():
                client.put({key: value_of(key, 0, self.options.value_bytes)
                            for key in range(len(self.versions), len(self.versions) + 500)})
                self.versions.extend([0] * 500)

    # ---- the steps ----

    def fill(self):
        del self.versions[:]
        self.add_keys(lambda: len(self.versions) * self.options.value_bytes >= self.options.size if self.is_on_disk
                      else self.fullness() >= 0.9)
        if self.is_on_disk:
            for node in OLD:
                assert self.ask(node, "SAVE") == "OK"
            for disk in self.disks.values():
                disk.limits["size_bytes"] = int(self.disk_mib(1) * MIB / 0.45)
            for node in OLD:
                self.disks[node].change()
        self.before = {node: self.taken_mib(node) for node in OLD}
        self.write_through(1)
        self.patiently(lambda: self.waits, "the client writes")

    def add_nodes(self):
        for node in NEW:
            self.start(node, "--join")
        self.tool("cluster", "add", *(f"{node}={self.peer(node)}" for node in NEW), "--wait")

    def rebalance(self):
        self.tool("cluster", "rebalance", "--replicas", 3)

    def give_back(self):
        shares = {node: int(self.info(node, "skein")["keys"]) / len(self.versions) for node in OLD + NEW}
        assert all(0.4 < share < 0.6 for share in shares.values()), shares
        try:
            until(lambda: all(self.taken_mib(node) < 0.8 * self.before[node] for node in OLD), "the old nodes shrink")
        finally:
            print("MiB of", "disk:" if self.is_on_disk else "memory:",
                  ", ".join(f"{self.before[node]:.0f} to {self.taken_mib(node):.0f}" for node in OLD))

    def fill_again(self):
        count = len(self.versions) * 3 // 2
        self.add_keys(lambda: len(self.versions) >= count)

    def read_back(self):
        self.write_through(None)
        assert self.read_all(NEW[0]) == self.versions, "an acknowledged write is lost"
        self.compare()


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("skein")
    parser.add_argument("--size", type=size_of, default="1.6G", help="of the values, roughly; at least 100M (1.6G)")
    parser.add_argument("--store", choices=("memory", "lmdb"), default="memory")
    parser.add_argument("--policy", default="allkeys-lru", help="for --maxmemory-policy (allkeys-lru)")
    parser.add_argument("--shards", type=int, default=1)
    parser.add_argument("--value-bytes", type=int, default=1000, help="the length of each value (1000)")
    parser.add_argument("--rate", type=int, default=3000, help="writes a second (3000)")
    parser.add_argument("--patient", action="store_true", help="use long timeouts, for a busy machine")
    parser.add_argument("--folder", help="for the data, instead of the temporary folder")
    parser.set_defaults(program=None)
    with Relief(parser.parse_args()) as drill:
        drill.take(drill.fill, drill.add_nodes, drill.rebalance, drill.give_back, drill.fill_again, drill.read_back)


main()
