#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: after the mistake of a real tool, skein undo --exact restores each key or names it.

    undo_tools_test.py SKEIN FIRST COUNT

A seed deletes, overwrites or expires keys by the pages of SCAN, in the chunks of xargs or one by one, with pauses and
on several connections. An application sends the same command all the time, also during the undo. If it uses another
prefix, every key must equal the model, which is the store without the mistake.
"""
import concurrent.futures
import itertools
import os
import pathlib
import random
import re
import shlex
import sys
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness import until
from harness.resp import Error
from harness.store import Store

SKEIN, FIRST, COUNT = os.path.abspath(sys.argv[1]), int(sys.argv[2]), int(sys.argv[3])
SHAPES = [[], ["--partitions", 3, "--replicas", 1], ["--groups", 2]]
WRONG_EXPIRY, RIGHT_EXPIRY = int(time.time()) + 10**5, int(time.time()) + 10**6
OLD, ABSENT = ("old", -1), (None, -2)


def send(client, commands):
    replies = client.pipeline(commands)
    assert not any(isinstance(reply, Error) for reply in replies), replies
    return replies


def commands_of(name, keys, value, expiry=None):
    if name == "EXPIREAT":
        return [[name, key, expiry] for key in keys]
    return [[name, *(word for key in keys for word in ([key, value] if name == "MSET" else [key]))]]


class Seed:
    def __init__(self, store, clients, number):
        self.store, self.clients, self.draw = store, clients, random.Random(number)
        self.name = self.draw.choice(["DEL", "UNLINK", "MSET", "EXPIREAT"])
        self.tool = self.draw.choice(["scan", "xargs", "singles"])
        self.shares_prefix = number % 2 == 1
        self.victims = [f"user:1{n}" for n in range(self.draw.randrange(300, 400))]
        self.own = [f"{'user' if self.shares_prefix else 'job'}:2{n}" for n in range(400)]
        self.model = dict.fromkeys(self.victims + self.own, OLD)
        self.hit, self.step_count, self.ending = [], 0, threading.Event()

    def run_application(self, draw):
        """It also writes keys that the mistake has hit, so some of its deletions find nothing."""
        for own in itertools.cycle(self.own):
            keys = [own] + ([draw.choice(self.hit)] if self.shares_prefix and self.hit and draw.random() < 0.5 else [])
            self.step_count += 1
            value, expiry = f"new{self.step_count}", RIGHT_EXPIRY + self.step_count
            send(self.clients[-1], [commands_of(self.name, [key], value, expiry)[0] for key in keys])
            self.model |= dict.fromkeys(keys, {"MSET": (value, -1), "EXPIREAT": ("old", expiry)}.get(self.name, ABSENT))
            if self.ending.wait(0.08):
                return

    def pages(self):
        if self.tool != "scan":
            size = self.draw.choice([7, 50, 128]) if self.tool == "xargs" else 1
            return [self.victims[at:at + size] for at in range(0, len(self.victims), size)]
        pages, cursor, count = [], 0, self.draw.choice([10, 20, 100])
        while cursor != "0":
            cursor, page = self.clients[0]("SCAN", cursor, "MATCH", "user:1*", "COUNT", count)
            pages += [page] if page else []
        return pages

    def make_mistake(self):
        """The pages between two pauses are sent without waiting, so that a busy machine adds no pauses of its own."""
        pages, clients = self.pages(), self.clients[:self.draw.randint(1, 3)]
        cuts = [0, *sorted(self.draw.sample(range(1, len(pages)), self.draw.randrange(3))), len(pages)]
        for begin, end in itertools.pairwise(cuts):
            # A few writes that stand apart could be anybody's. undo_exact_test.py has that case.
            if min(sum(map(len, part)) for part in (pages[:begin], pages[begin:end])) >= 30:
                time.sleep(self.draw.choice([0.05, 0.3, 1]))
            commands = [one for page in pages[begin:end] for one in commands_of(self.name, page, "bad", WRONG_EXPIRY)]
            shares = [commands[n::len(clients)] for n in range(min(len(clients), len(commands)))]
            with concurrent.futures.ThreadPoolExecutor() as pool:
                list(pool.map(send, clients, shares))
            self.hit += itertools.chain(*pages[begin:end])

    def undo(self, *words):
        return self.store.run("undo", "--yes", "--list-kept", *words, check=False)

    def differing(self):
        replies = send(self.clients[0], [[word, key] for key in self.model for word in ("GET", "EXPIRETIME")])
        return {key: state for key, state in zip(self.model, zip(replies[::2], replies[1::2])) if state != self.model[key]}

    def check(self):
        db = self.draw.randrange(3)
        for client in self.clients:
            client("SELECT", db)
        send(self.clients[0], ["FLUSHALL", *(["SET", key, "old"] for key in self.model)])
        self.store.api(1, "DELETE", "history")
        until(lambda: self.store.api(1, "GET", "history")["from_ms"], "the history begins again")
        with concurrent.futures.ThreadPoolExecutor() as pool:
            application = pool.submit(self.run_application, random.Random(self.draw.random()))
            try:
                lead_count = self.draw.choice([2, 10, 30])
                until(lambda: self.step_count > lead_count, "the application runs")
                self.make_mistake()
                done = self.undo("--exact", "--connect", self.store.address(1))
            finally:
                self.ending.set()
            application.result()
        wrong, output = self.differing(), done.stdout + done.stderr
        # Slow single writes may not stand out from the application's. Undo then fails, and counts them as routine.
        if self.shares_prefix and done.returncode == 1 and "no write stands out" in output:
            assert self.tool == "singles" or self.name == "EXPIREAT", output
            assert sum(map(int, re.findall(r"the first of (\d+) such keys", output))) >= len(self.victims), output
            return
        assert done.returncode == 0 or (self.shares_prefix and "cannot be told from" in output), output
        if not self.shares_prefix:
            assert not wrong and "NOT included" not in output and "EARLIER" not in output, f"{wrong}\n{output}"
        unnamed = wrong.keys() - set(re.findall(f'^[^"]*: "(.*)" in db {db}$', output, re.M))
        assert not unnamed, f"{unnamed}\n{output}"
        # The advised commands take back the rest of the mistake.
        if any(self.model[key] == OLD for key in wrong):
            for command in re.findall("To take those back too, run: skein undo (.*)", output):
                assert self.undo(*shlex.split(command)).returncode == 0, output
                wrong = [key for key in self.differing() if self.model[key] == OLD]
                if not wrong:
                    break
            assert not wrong, f"{wrong}\n{output}"


def run_seeds(shape, numbers):
    """**Returns** how many have passed."""
    passed_count = 0
    with Store(SKEIN, 1, "--shards", 1, *shape) as store:
        if "--partitions" in shape:
            store.settled(condition=lambda map_: len(map_["partitions"]) >= shape[1])
        clients = [store.client(1) for _ in range(4)]
        for number in numbers:
            seed = Seed(store, clients, number)
            try:
                seed.check()
                passed_count += 1
            except AssertionError as failure:
                print(f"{failure}\n{seed.name} by {seed.tool}; replay it with: {sys.argv[0]} {SKEIN} {number} 1", flush=True)
    return passed_count


PASSED = sum(run_seeds(SHAPES[ten % len(SHAPES)], numbers)
             for ten, numbers in itertools.groupby(range(FIRST, FIRST + COUNT), lambda number: number // 10))
print(f"{PASSED} of {COUNT} seeds")
sys.exit(PASSED != COUNT)
