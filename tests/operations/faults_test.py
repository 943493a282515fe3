#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: while nodes are killed, hang or lose links, the clients of healthy nodes get no error, and each
of their writes is applied exactly once and in order.

The clients keep their connections and repeat nothing. They leave a node before it is made to fail,
but stay at both ends of a link that is cut. There is one fault at a time, so a majority is always up.
The only error allowed is UNKNOWN for a transaction on contended keys of several partitions, which
may have been forwarded to a coordinator that fails.

The partitioned shape needs the disk to itself. A lock is held for several syncs, so once a sync takes
100 ms, the queue for the contended keys outlasts the command timeout even without a fault, and some of
those transactions get BUSY. Busy processors alone do not cause that.
"""
import argparse
import collections
import pathlib
import random
import signal
import statistics
import sys
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Error, enter_namespaces, lan, need, until
from harness.store import Store

SCRIPT = "return {redis.call('INCR', KEYS[1]), redis.call('INCR', KEYS[2])}"
SHARED, CONTENDED = ["shared"], ["contended-a", "contended-b"]
NODE_FAULTS, LINK_FAULTS = ("kill", "hang", "unplug"), ("cut", "cut from", "cut to")


def pipeline(client, keys):
    return client.pipeline([("INCR", key) for key in keys])


def multi(client, keys):
    return client.pipeline(["MULTI", *(("INCR", key) for key in keys), "EXEC"])[-1]


def script(client, keys):
    return client("EVAL", SCRIPT, 2, *keys)


def read(client, keys):
    return [reply if isinstance(reply, Error) else int(reply or 0)
            for reply in client.pipeline([("GET", key) for key in keys])]


class User(threading.Thread):
    """One connection. It knows what its own counters must be, and so checks every reply."""

    def __init__(self, drill, number):
        super().__init__(daemon=True)
        self.drill, self.number, self.random = drill, number, random.Random(drill.random.random())
        self.node, self.client, self.served_since, self.longest = None, None, 0, 0
        self.acknowledged, self.doubtful = collections.Counter(), collections.Counter()
        self.shared_values = []

    def choose(self):
        near = [f"{{{self.number}}}{name}" for name in "ab"]
        far = [f"{self.number}-{name}" for name in self.random.sample("abcdef", 2)]
        return self.random.choice([
            ("INCR", pipeline, far[:1]), ("shared INCR", pipeline, SHARED), ("pipeline", pipeline, (near + far) * 2),
            ("MULTI", multi, near), ("MULTI across slots", multi, far), ("contended MULTI", multi, CONTENDED),
            ("script", script, near), ("script across slots", script, far), ("GET", read, near + far)])

    def work(self, begun):
        what, send, keys = self.choose()
        replies = send(self.client, keys)
        if keys != CONTENDED:
            self.longest = max(self.longest, time.monotonic() - begun)
        for key, reply in zip(keys, [replies] * len(keys) if isinstance(replies, Error) else replies, strict=True):
            if isinstance(reply, Error):
                is_unknown = reply.startswith("UNKNOWN")
                self.doubtful[key] += is_unknown
                if not (is_unknown and keys == CONTENDED and self.drill.is_partitioned):
                    self.drill.fail(f"{what} through node {self.node}: {reply}")
                continue
            self.acknowledged[key] += send is not read
            if keys == SHARED:
                self.shared_values.append(reply)
            elif keys != CONTENDED and not 0 <= reply - self.acknowledged[key] <= self.doubtful[key]:
                self.drill.fail(f"{what} through node {self.node}: {key} is {reply}, not {self.acknowledged[key]}")
        self.served_since = begun

    def run(self):
        try:
            self.serve()
        except OSError as error:
            if self.drill.is_running:
                self.drill.fail(f"the connection to node {self.node}: {error}")

    def serve(self):
        drill = self.drill
        while drill.is_running:
            begun = time.monotonic()  # before the node is chosen, as await_users needs it
            home = drill.nodes[self.number % len(drill.nodes)]
            node = home if home != drill.shunned else home % len(drill.nodes) + 1
            if node != self.node:
                if self.client:
                    self.client.close()
                self.client, self.node = drill.store.client(node), node
            self.work(begun)
            drill.hurry.wait(self.random.uniform(0, 2 * drill.pause))
        self.client.close()


class Drill:
    def __init__(self, store, options):
        self.store, self.nodes, self.random = store, sorted(store.running()), random.Random(options.seed)
        self.is_partitioned, self.pause = options.shape == "partitioned", options.pause_ms / 1000
        self.is_running, self.shunned, self.hurry = True, None, threading.Event()
        self.fault, self.failures, self.pauses = "before any fault", set(), collections.defaultdict(list)
        self.users = [User(self, number) for number in range(options.clients)]

    def fail(self, text):
        if (line := f"FAILED in {self.fault}: {text}") not in self.failures:
            self.failures.add(line)
            print(line, flush=True)

    def await_users(self):
        """Until each has finished a request that it began after this call."""
        now = time.monotonic()

        def have_worked():
            assert all(user.is_alive() for user in self.users), f"a client has lost its connection in {self.fault}"
            return all(user.served_since > now for user in self.users)
        until(have_worked, f"all clients are served in {self.fault}")

    def choose_victim(self):
        if self.random.random() < 0.25:
            return self.random.choice(self.nodes)
        if self.is_partitioned:
            return until(lambda: self.random.choice(self.store.map()["partitions"])["leader"], "a partition is led")
        return self.store.leading()

    def inject(self, kind, victim, other):
        if kind in ("kill", "hang"):
            self.store.processes[victim].send_signal(signal.SIGKILL if kind == "kill" else signal.SIGSTOP)
            return
        peers = self.nodes if kind == "unplug" else [other]
        lan.cut(*[(victim, peer) for peer in peers if kind != "cut to"],
                *[(peer, victim) for peer in peers if kind != "cut from"])

    def repair(self, kind, victim):
        if kind == "kill":
            self.store.restart(victim)
        elif kind == "hang":
            self.store.processes[victim].send_signal(signal.SIGCONT)
        else:
            lan.heal()
        self.store.await_serving(victim)

    def run_fault(self, number, kind):
        victim = self.choose_victim()
        other = self.random.choice([node for node in self.nodes if node != victim])
        self.store.ctl("can-stop", victim, "--wait")
        self.shunned = victim if kind in NODE_FAULTS else None
        self.await_users()
        self.fault = f"fault {number} ({kind} {victim}{f' and {other}' * (kind in LINK_FAULTS)})"
        begun = time.strftime("%T", time.gmtime())
        for user in self.users:
            user.longest = 0
        # The clients do not pause around the fault, so that it meets requests at every stage.
        self.hurry.set()
        time.sleep(self.random.uniform(0.02, 0.06))
        self.inject(kind, victim, other)
        self.hurry.clear()
        # A short fault ends while the others are still reacting to it.
        time.sleep(self.random.uniform(0.05, 1.5))
        if self.random.random() < 0.75:
            self.await_users()
        self.repair(kind, victim)
        self.await_users()
        self.pauses[kind].append(max(user.longest for user in self.users))
        print(f"{begun} {self.fault}: the longest pause was {self.pauses[kind][-1]:.2f} s", flush=True)

    def check_counters(self):
        acknowledged = sum((user.acknowledged for user in self.users), collections.Counter())
        doubtful = sum((user.doubtful for user in self.users), collections.Counter())
        for node in self.nodes:
            with self.store.client(node) as client:
                values = dict(zip(acknowledged, read(client, acknowledged)))
            wrong = {key: (values[key], count) for key, count in acknowledged.items()
                     if not 0 <= values[key] - count <= doubtful[key]}
            assert not wrong, f"through node {node}, these counters differ from what was acknowledged: {wrong}"
            assert len({values[key] for key in CONTENDED}) == 1, "a transaction was applied in part"
        shared = [value for user in self.users for value in user.shared_values]
        assert len(shared) == len(set(shared)), "two increments have got the same reply"
        print(f"{acknowledged.total()} increments; {doubtful[CONTENDED[0]]} contended transactions got UNKNOWN")

    def run(self, count, kinds):
        for user in self.users:
            user.start()
        try:
            for number in range(count):
                self.run_fault(number + 1, self.random.choice(kinds))
        finally:
            self.is_running = False
        for user in self.users:
            user.join()
        for kind, pauses in sorted(self.pauses.items()):
            print(f"{len(pauses)} times {kind}: median {statistics.median(pauses):.2f} s, at most {max(pauses):.2f} s")
        self.check_counters()
        assert not self.failures, f"clients have seen {len(self.failures)} failures"


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("skein")
    parser.add_argument("shape", choices=["plain", "partitioned"])
    parser.add_argument("--faults", type=int, default=100)
    parser.add_argument("--kind", action="append", choices=NODE_FAULTS + LINK_FAULTS, help="only these faults")
    parser.add_argument("--clients", type=int, default=50)
    parser.add_argument("--pause-ms", type=int, default=200, help="the mean pause between a client's requests")
    parser.add_argument("--transport", choices=["tcp", "tls", "quic"], default="tcp")
    parser.add_argument("--command-timeout-ms", type=int, default=5000, help="a busy machine may need more")
    parser.add_argument("--seed", type=int, default=random.randrange(10**6))
    options = parser.parse_args()
    enter_namespaces()
    need("nft", "nsenter")
    print(f"--seed {options.seed}", flush=True)
    lan.open_lan(5)
    keyed = options.transport != "tcp"
    flags = ["--shards", 1, "--allow-plaintext", "--allow-unauthenticated",
             "--command-timeout-ms", options.command_timeout_ms,
             *["--peer-transport", options.transport] * keyed]
    with lan.on_lan(Store)(options.skein, 3, *flags, keyed=keyed) as store:
        if options.shape == "partitioned":
            store.ctl("rebalance", "--partitions", 1, "--replicas", 3)
            for node in 4, 5:
                store.start(node, "--data-node")
                store.ctl("attach", store.peers(node))
            store.await_serving(4, 5)
            store.ctl("rebalance", "--partitions", 8)
        store.await_serving(*store.running())
        Drill(store, options).run(options.faults, options.kind or ("kill", "hang", *NODE_FAULTS, *LINK_FAULTS))


main()
