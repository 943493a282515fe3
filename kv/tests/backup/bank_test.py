#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the accounts of a bank, which lie in all partitions, add up to zero in every read and every
backup while nodes are killed and partitions move. Every acknowledged transfer counts exactly once.

    bank_test.py SKEIN KILLS MOVES [FLAG of the nodes ...]
"""
import collections
import pathlib
import random
import sys
import threading
import time
import traceback

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness import Error, until
from harness.store import Store, strings_in

NODES = [1, 2, 3, 4]
TELLERS = 4
ACCOUNTS = [f"account:{i}" for i in range(24)]
# Each teller counts its transfers in a key of its own, within the transfer.
COUNTERS = [f"transfers:{i}" for i in range(TELLERS)]
KEYS = ACCOUNTS + COUNTERS
NOT_APPLIED = ("NOLEADER", "BUSY", "STOPPING", "LOADING")
TRANSFER = ("redis.call('DECRBY', ARGV[1], ARGV[4]) redis.call('INCRBY', ARGV[2], ARGV[4]) "
            "return redis.call('INCR', ARGV[3])")


def failed(reply):
    """A lost node may fail a command, but keys in several partitions may not."""
    assert not isinstance(reply, Error) or reply.startswith((*NOT_APPLIED, "UNKNOWN")), reply
    return isinstance(reply, Error)


def transaction(client, *commands):
    return client.pipeline(["MULTI", *commands, "EXEC"])[-1]


class Bank:
    def __init__(self, store):
        self.store, self.running, self.faults = store, True, []
        self.acknowledged, self.possible = [0] * TELLERS, [0] * TELLERS
        self.counts = collections.Counter()
        jobs = [*((self.transfer, teller) for teller in range(TELLERS)), (self.audit,), (self.back_up,)]
        self.threads = [threading.Thread(target=self.repeat, args=job, daemon=True) for job in jobs]

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.running = False
        for thread in self.threads:
            thread.join()
        assert not self.faults, self.faults[0]

    def repeat(self, job, *arguments):
        while self.running:
            try:
                with self.store.client(random.choice(NODES)) as client:
                    for _ in range(20):
                        if not self.running or not job(client, *arguments):
                            break
                        time.sleep(0.005)
            except OSError:
                time.sleep(0.02)
            except Exception:
                self.faults.append(traceback.format_exc())
                self.running = False

    def transfer(self, client, teller):
        (source, target), counter = random.sample(ACCOUNTS, 2), COUNTERS[teller]
        amount, way = random.randint(1, 10**6), random.choice(["multi", "watch", "declared", "undeclared"])
        writes = [("DECRBY", source, amount), ("INCRBY", target, amount)]
        if way == "watch":
            if failed(client("WATCH", source, target)) or failed(old := client("MGET", source, target)):
                return False
            writes = [("MSET", source, int(old[0] or 0) - amount, target, int(old[1] or 0) + amount)]
        self.possible[teller] += 1
        if way in ("multi", "watch"):
            reply = transaction(client, *writes, ("INCR", counter))
        else:
            declared = [source, target, counter] if way == "declared" else []
            reply = client("EVAL", TRANSFER, len(declared), *declared, source, target, counter, amount)
        if failed(reply) or reply is None:
            assert reply or way == "watch", "EXEC without WATCH was aborted"
            self.possible[teller] -= reply is None or reply.startswith(NOT_APPLIED)
            return False
        self.acknowledged[teller] += 1
        return True

    def check(self, what, values, least):
        numbers = [int(value or 0) for value in values]
        assert sum(numbers[:len(ACCOUNTS)]) == 0, f"{what} has half of a transfer: {numbers}"
        for teller, count in enumerate(numbers[len(ACCOUNTS):]):
            assert least[teller] <= count <= self.possible[teller], (what, teller, count, least, self.possible)
        self.counts[what] += 1

    def audit(self, client):
        least = list(self.acknowledged)
        reply = random.choice([
            lambda: client("MGET", *KEYS),
            lambda: transaction(client, *(("GET", key) for key in KEYS)),
            lambda: client("EVAL_RO", "return redis.call('MGET', unpack(ARGV))", 0, *KEYS)])()
        if not failed(reply):
            self.check("a read", reply, least)
        return not failed(reply)

    def back_up(self, _):
        least, path = list(self.acknowledged), self.store.dir / "backup"
        at = self.store.address(random.choice(NODES))
        if self.store.run("snapshot", "save", path, "--connect", at, check=False).returncode == 0:
            keys = strings_in(path)
            self.check("a backup", [keys.get(key) for key in KEYS], least)
        time.sleep(0.1)
        return False

    def await_progress(self):
        """Nobody waits for a lock of the dead, and nobody starves."""
        before = [*self.acknowledged, self.counts["a read"], self.counts["a backup"]]

        def all_are_further():
            now = [*self.acknowledged, self.counts["a read"], self.counts["a backup"]]
            return self.faults or all(new > old + 1 for new, old in zip(now, before))
        until(all_are_further, f"every teller, the audits and the backups go on from {before}")
        assert not self.faults, self.faults[0]


def begin_move(store):
    """Returns a check that the move has ended."""
    partition = random.choice(store.settled()["partitions"])
    number, voters = partition["id"], partition["voters"]
    source, target = random.choice(voters), next(node for node in NODES if node not in voters)

    def has_begun():
        store.ctl("move", number, source, target, "--no-wait", check=False)
        return any(one["id"] == number and (one["state"] == "moving" or target in one["voters"])
                   for one in store.map()["partitions"])
    until(has_begun, f"partition {number} moves")


def main(skein, kills, moves, *flags):
    kills, moves, moved = int(kills), int(moves), 0
    with Store(skein, len(NODES), "--partitions", "8", "--replicas", "3", "--shards", "1", *flags) as store:
        store.settled(condition=lambda now: len(now["partitions"]) >= 8)
        with Bank(store) as bank:
            for turn in range(1, kills + 1):
                bank.await_progress()
                while moved < moves * turn // kills:
                    begin_move(store)
                    moved += 1
                victim = random.choice(NODES)
                store.kill(victim)
                if turn % 2:  # the others finish its transactions without it
                    bank.await_progress()
                store.start(victim)
                store.await_ready(victim)
                store.settled()
            bank.await_progress()
        with store.client(1) as client:
            until(lambda: bank.audit(client), "the last audit is answered")
        print(f"{kills} kills, {moved} moves: {sum(bank.acknowledged)} transfers; the sum held in "
              f"{bank.counts['a read']} reads and {bank.counts['a backup']} backups")


if __name__ == "__main__":
    main(*sys.argv[1:])
