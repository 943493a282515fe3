#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a subscriber misses nothing while its node stands still and leaders die, and is closed when
its node has fallen too far behind, with partitions and without.

    messages_test.py SKEIN
"""
import contextlib
import pathlib
import signal
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness import Error, until
from harness.store import Store

SKEIN = sys.argv[1]
PUBLISH = "local n = redis.call('INCR', KEYS[1]) redis.call('PUBLISH', 'news', n) return n"


@contextlib.contextmanager
def standing_still(store, node):
    store.processes[node].send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        store.processes[node].send_signal(signal.SIGCONT)


def served(store, node, *words):
    def attempt():
        with store.client(node) as client:
            reply = client(*words)
        return not isinstance(reply, Error) and [reply]
    return until(attempt, f"node {node} serves {words[0]}")[0]


def subscribe(stack, store, node):
    listener = stack.enter_context(store.client(node))
    assert listener("CONFIG SET notify-keyspace-events E$") == "OK"
    listener.send("SUBSCRIBE news __keyevent@0__:incrby")
    assert [listener.read()[2] for _ in range(2)] == [1, 2]
    return listener


def check_closed(store, node, listener):
    """What came before the gap may still arrive, but nothing after it."""
    with contextlib.suppress(ConnectionError):
        while True:
            assert listener.read()[2] != "after"
    assert "may have missed messages" in store.log(node)


def with_partitions():
    with Store(SKEIN, 3, "--shards", "2") as store, contextlib.ExitStack() as stack:
        store.ctl("rebalance", "--partitions", 2, "--replicas", 3)
        store.ctl("attach", f"4={store.peer(4)}", "--no-wait")
        store.start(4, "--data-node")
        until(lambda: int(store.info(4)["partition_epoch"]), "the data node has the map")
        store.ctl("drain", 4)
        store.settled()
        listener, last = subscribe(stack, store, 4), 0

        def publish(node):
            nonlocal last
            for _ in range(5):
                last = served(store, node, "EVAL", PUBLISH, 1, "n")
        with standing_still(store, 4):
            for node in (1, 2):
                publish(node)
                store.kill(node)
                publish(3)
                store.start(node)
                store.await_ready(node)
        publish(1)
        for n in range(1, last + 1):
            assert [listener.read()[2] for _ in range(2)] == ["n", str(n)]
        with standing_still(store, 4):
            for _ in range(40):
                served(store, 1, "PUBLISH", "news", "v" * (1 << 20))
            served(store, 1, "PUBLISH", "news", "after")
        check_closed(store, 4, listener)
        listener = subscribe(stack, store, 4)
        served(store, 1, "PUBLISH", "news", "again")
        while listener.read()[2] != "again":
            continue
        store.stop_all()


def without_partitions():
    flags = ("--checkpoint-log-bytes", "64K", "--keep-log-bytes", "4K", "--catchup-log-bytes", "64K")
    with Store(SKEIN, 3, *flags) as store, contextlib.ExitStack() as stack:
        store.await_edition(3)
        listener = subscribe(stack, store, 3)
        with standing_still(store, 3):
            # More than the sockets and the leader's queue to the node hold.
            for _ in range(100):
                served(store, 1, "SET", "filler", "v" * (1 << 20))
            served(store, 1, "PUBLISH", "news", "after")
        check_closed(store, 3, listener)
        store.stop_all()


if __name__ == "__main__":
    with_partitions()
    without_partitions()
