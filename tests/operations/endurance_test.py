#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a cluster under a changing load does not age.

Three nodes with 8 partitions serve a full cache whose values drift from small to large and back, beside queues,
collections, scripts and clients that come and go. No node may end, no command may fail, and each node's memory,
descriptors, files, disk space and metric series must level off. The load repeats in cycles, so only whole cycles
are compared.
"""
import argparse
import collections
import contextlib
import os
import pathlib
import random
import statistics
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Error
from harness.store import Store

MIB = 1 << 20
SIZES = 150, 1500, 20000, 300000
STEP_KEYS_MAX = 400
# A figure may rise by this share, plus this amount.
TOLERANCES = {"memory": (0.05, 6), "descriptors": (0, 4), "files": (0.15, 6), "disk": (0.2, 8), "series": (0.02, 0)}
# The short form lasts less than a minute, in which a busy machine alone moves a node's memory by 10 MiB.
SHORT_TOLERANCES = TOLERANCES | {"memory": (0.05, 14)}

Form = collections.namedtuple("Form", "cycles steps_per_size step_bytes step_seconds limit_bytes flags")
# Both loads are paced. A node keeps more memory at a higher rate, so a machine that frees up would look like growth.
SHORT = Form(12, 1, 600_000, 0.75, None,
             ("--maxmemory", "3M", "--checkpoint-log-bytes", "1M", "--keep-log-bytes", "256K", "--history-ms", 0))
HOUR = Form(12, 25, 1_500_000, 3, 256 * MIB, ("--segment-bytes", "8M", "--history-ms", 200000))


def own_cgroup():
    paths = dict(line.split(":", 2)[1:] for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines())
    return pathlib.Path("/sys/fs/cgroup" + ("/memory" + paths["memory"] if "memory" in paths else paths[""]))


class Nodes(Store):
    def __init__(self, skein, form, cgroup):
        # The long election timeout keeps a busy machine from failing a write.
        super().__init__(skein, 3, "--partitions", 8, "--shards", 2, "--maxmemory-policy", "allkeys-lru",
                         "--election-ticks", 100, *form.flags)
        self.limit_bytes, self.cgroup, self.groups = form.limit_bytes, cgroup, []

    def start(self, node):
        if not self.cgroup:
            return super().start(node, memory_bytes=self.limit_bytes)
        group = self.cgroup / f"{self.dir.name}-{node}"
        group.mkdir()
        self.groups.append(group)
        with (group / ("memory.max" if (group / "memory.max").exists() else "memory.limit_in_bytes")).open("r+") as file:
            file.write(str(self.limit_bytes))
        return super().start(node, wrap=["sh", "-c", 'echo $$ >"$0" && exec "$@"', group / "cgroup.procs"])

    def close(self, failed=False):
        super().close(failed)
        for group in self.groups:
            group.rmdir()

    def measure(self, node):
        """Memory and disk space are in MiB."""
        assert self.processes[node].poll() is None, f"node {node} has ended"
        sizes = []
        for folder, _, names in os.walk(self.data(node)):
            for name in names:
                with contextlib.suppress(FileNotFoundError):
                    sizes.append(os.stat(f"{folder}/{name}").st_blocks * 512)
        metrics = self.http(node, "GET", "/metrics").body.splitlines()
        return {"memory": self.memory_mib(node, "RssAnon"), "files": len(sizes), "disk": sum(sizes) / MIB,
                "descriptors": len(os.listdir(f"/proc/{self.processes[node].pid}/fd")),
                "series": sum(not line.startswith(b"#") for line in metrics)}


class Load:
    def __init__(self, nodes, form):
        self.nodes, self.form, self.random = nodes, form, random.Random(1)
        self.step_count = self.key_count = self.command_count = 0
        self.writers = [nodes.client(node) for node in nodes.founders()]
        self.visitors = collections.deque()
        # One key in twenty stays in use, and so outlives its neighbours in memory.
        self.popular = collections.deque(maxlen=45 * form.steps_per_size)

    def run(self, client, *commands):
        errors = [reply for reply in client.pipeline(commands) if isinstance(reply, Error)]
        assert not errors, f"step {self.step_count}: {errors[0]}"
        self.command_count += len(commands)

    def cache(self, client, size):
        numbers = range(self.key_count, self.key_count + min(self.form.step_bytes // size, STEP_KEYS_MAX))
        self.key_count = numbers.stop
        self.popular.extend(n for n in numbers if n % 20 == 0)
        self.run(client, *(["SET", f"page:{n}", self.random.randbytes(int(size * self.random.uniform(0.7, 1.3))),
                            *(["EX", 20] if n % 10 == 5 else [])] for n in numbers),
                 *(["DEL", f"page:{n - 500}"] for n in numbers if n % 10 == 3))
        self.run(client, *(["STRLEN", f"page:{n}"] for n in self.random.choices(self.popular, k=100)))

    def work(self, client, size):
        n, text = self.step_count, "x" * min(size // 10, 1000)
        self.run(client, ["HSET", f"user:{n % 10}", n % 70, text], ["ZADD", "ranks", n, f"player:{n}"],
                 ["ZREMRANGEBYRANK", "ranks", 0, -200], ["XADD", "events", "MAXLEN", 100, "*", "text", text],
                 ["LPUSH", "jobs", text], ["LTRIM", "jobs", 0, 50], ["PUBLISH", f"room:{n - 1}", text],
                 ["EVAL", f"return redis.call('incrby', KEYS[1], {n})", 1, "total"],
                 ["MULTI"], ["INCR", "credit"], ["DECR", "debit"], ["EXEC"])

    def visit(self):
        """Each client leaves something behind, and goes without a word."""
        n = self.step_count
        client = self.nodes.client(1 + n % 3, resp3=True)
        self.run(client, ["CLIENT", "SETNAME", f"visitor-{n}"])
        if n % 4 == 0:
            self.run(client, ["CLIENT", "TRACKING", "ON"], ["MGET", *(f"{{release:{n}}}:{i}" for i in range(300))])
        elif n % 4 == 1:
            self.run(client, ["SUBSCRIBE", f"room:{n}"], ["PSUBSCRIBE", f"news:{n}:*"])
        elif n % 4 == 2:
            client.send(["BRPOP", f"queue:{n}", 0])
        else:
            self.run(client, ["WATCH", f"cart:{n}"], ["MULTI"], ["SET", f"cart:{n}", "x" * 10000])
        self.visitors.append(client)
        if len(self.visitors) > 13:
            self.visitors.popleft().close()

    def step(self, size):
        self.step_count += 1
        client = self.writers[self.step_count % 3]
        self.cache(client, size)
        self.work(client, size)
        self.visit()


def growth(cycles, tolerances):
    """Compares the last third of the cycles with the third before, and its second half with its first."""
    for count in len(cycles) // 3, len(cycles) // 6:
        for name, (share, amount) in tolerances.items():
            before, after = (statistics.mean(cycle[name] for cycle in part)
                             for part in (cycles[-2 * count:-count], cycles[-count:]))
            if after > before * (1 + share) + amount:
                yield f"{name} rose from {before:.0f} to {after:.0f} in the last {count} cycles"


def endure(nodes, form):
    load, begun = Load(nodes, form), time.monotonic()
    cycles = {node: [] for node in nodes.founders()}
    for cycle in range(1, form.cycles + 1):
        samples = {node: [] for node in cycles}
        for size in SIZES:
            for _ in range(form.steps_per_size):
                load.step(size)
                time.sleep(max(0, begun + load.step_count * form.step_seconds - time.monotonic()))
                if load.step_count % min(2 * form.steps_per_size, 4) == 0:
                    for node, own in samples.items():
                        own.append(nodes.measure(node))
        for node, own in samples.items():
            cycles[node].append({name: statistics.mean(sample[name] for sample in own) for name in TOLERANCES})
            print(f"{time.monotonic() - begun:5.0f} s, cycle {cycle}, node {node}:",
                  ", ".join(f"{name} {value:.0f}" for name, value in cycles[node][-1].items()), flush=True)
    tolerances = SHORT_TOLERANCES if form == SHORT else TOLERANCES
    findings = [f"node {node}: {finding}" for node, own in cycles.items() for finding in growth(own, tolerances)]
    assert not findings, findings
    evicted_count = int(nodes.info(1, "stats")["evicted_keys"])
    assert evicted_count > 0, "the cache was never full"
    print(f"ok: {load.command_count} commands, {load.step_count} clients, {evicted_count} keys evicted, "
          f"at most {max(nodes.memory_mib(node, 'VmHWM') for node in cycles):.0f} MiB resident")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("skein")
    parser.add_argument("--hour", action="store_true", help="a paced load, with 256 MiB for each node as RLIMIT_DATA")
    parser.add_argument("--cgroup", nargs="?", const="", metavar="FOLDER",
                        help="set that limit in new cgroups below this folder, or below this process's own")
    parser.add_argument("--speed", type=float, default=1, help="run the load of the hour so many times faster")
    options = parser.parse_args()
    if options.cgroup is not None and not options.hour:
        parser.error("--cgroup needs --hour")
    form = HOUR._replace(step_seconds=HOUR.step_seconds / options.speed) if options.hour else SHORT
    cgroup = None if options.cgroup is None else pathlib.Path(options.cgroup or own_cgroup())
    with Nodes(options.skein, form, cgroup) as nodes:
        nodes.settled("there are 8 partitions", lambda now: len(now["partitions"]) == 8)
        endure(nodes, form)


main()
