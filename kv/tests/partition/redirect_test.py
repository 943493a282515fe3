#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a client that asked for redirections gets MOVED to the leader of a key's partition, ASK while
that partition moves, and is served after ASKING. Other clients are never redirected.

    redirect_test.py SKEIN
"""
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness import until
from harness.store import Store, slot

KEY = "key"


def owner(now):
    return next(one for one in now["partitions"] if one["last_slot"] >= slot(KEY))


def ask(store, node, *commands):
    with store.client(node) as client:
        assert client("CLIENT CAPA redirect") == "OK"
        return client.pipeline(commands)


def redirects(store, word):
    """False if the leader changed meanwhile."""
    leader = owner(store.map())["leader"]
    other = leader % 3 + 1
    redirection = f"{word} {slot(KEY)} {store.address(leader)}"
    return leader and ask(store, leader, f"GET {KEY}") == ["value"] and ask(
        store, other, f"GET {KEY}", "ASKING", f"GET {KEY}", f"GET {KEY}") == [redirection, "OK", "value", redirection]


with Store(sys.argv[1], 3, "--replicas", "2", "--shards", "1", "--redis-mode", "cluster") as store:
    store.settled()
    store.pipeline(1, [f"SET {KEY} value"])
    until(lambda: redirects(store, "MOVED"), "MOVED names the leader")
    assert [store.pipeline(node, [f"GET {KEY}"]) for node in (1, 2, 3)] == [["value"]] * 3

    # The move lasts for as long as the rate limit keeps its copy from ending.
    store.pipeline(1, [f"SET {{{KEY}}}{i} {i:02000}" for i in range(1500)])
    store.ctl("rebalance", "--bytes-per-second", "16K")
    partition = owner(store.settled())
    source = next(node for node in partition["voters"] if node != partition["leader"])
    store.ctl("move", partition["id"], source, min({1, 2, 3} - set(partition["voters"])), "--no-wait")
    until(lambda: redirects(store, "ASK"), "ASK names the leader during the move")
    store.ctl("rebalance", "--bytes-per-second", "100M")
    store.settled()
    until(lambda: redirects(store, "MOVED"), "MOVED follows the move")
print("ok")
