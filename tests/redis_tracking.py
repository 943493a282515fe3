#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a client that caches what it reads never keeps a stale value, in any mode of CLIENT TRACKING,
through any node, and also when its node misses changes.

    tests/redis_tracking.py SKEIN [--partitions COUNT]
"""
import random
import signal
import sys
import threading

from redis_peer import OK, Client, Error, Servers, until

PONG = ("+", b"PONG")


class Tracker(Client):
    """Keeps the invalidations apart from the replies. None stands for all keys."""

    def __init__(self, servers, node, *options):
        self.heard = []
        super().__init__(servers.base + node, resp3=True)
        assert self.ask("CLIENT", "TRACKING", "ON", *options) == OK

    def answer(self):
        while isinstance(reply := self.reply(), tuple) and reply[0] == ">":
            kind, keys = reply[1]
            self.heard += (keys or [None]) if kind == b"invalidate" else [kind]
        return reply

    def ask(self, *words):
        self.send(words)
        return self.answer()

    def take(self):
        assert self.ask("PING") == PONG
        heard, self.heard = self.heard, []
        return heard


class Dropped(Exception):
    """A busy machine or a new leader has made a node invalidate everything, so try again."""


def expect(tracker, *keys):
    heard = tracker.take()
    if None in heard:
        raise Dropped
    assert sorted(heard) == sorted(keys), heard


def default_mode(servers, node, writer):
    tracker = Tracker(servers, node)
    tracker.ask("MGET", "a", "b", "c")
    tracker.ask("EVAL_RO", "return redis.call('hget', KEYS[1], 'f')", 1, "h")
    for words in (("MSET", "a", 1, "b", 1, "unread", 1), ("SET", "a", 2), ("HSET", "h", "f", 1)):
        writer.call(*words)
    expect(tracker, b"a", b"b", b"h")
    assert tracker.ask("SET", "c", 1) == OK
    tracker.send(("ECHO", "next"))
    assert tracker.answer() == b"next" and tracker.heard
    expect(tracker, b"c")
    tracker.ask("GET", "b")
    writer.call("PEXPIRE", "b", 1)
    assert tracker.reply()[1][1] in ([b"b"], None)
    tracker.ask("GET", "a")
    assert tracker.ask("CLIENT", "TRACKING", "OFF") == OK
    writer.call("DEL", "a")
    assert b"a" not in tracker.take()


def choices(servers, node, writer):
    tracker = Tracker(servers, node, "OPTIN")
    commands = (("GET", "a"), ("CLIENT", "CACHING", "YES"), ("MULTI",), ("PTTL", "{b}"), ("GET", "b"), ("EXEC",), ("GET", "c"))
    tracker.send(*commands)
    assert not any(isinstance(tracker.answer(), Error) for _ in commands)
    other = Tracker(servers, node, "OPTOUT")
    for words in (("CLIENT", "CACHING", "NO"), ("GET", "a"), ("GET", "c")):
        other.ask(*words)
    writer.call("MSET", "a", 1, "b", 1, "c", 1)
    expect(tracker, b"b")
    expect(other, b"c")
    assert "only valid" in other.ask("CLIENT", "CACHING", "YES")
    assert "can't switch" in other.ask("CLIENT", "TRACKING", "ON", "BCAST")


def broadcasts(servers, node, writer):
    tracker = Tracker(servers, node, "BCAST", "PREFIX", "u:", "PREFIX", "v:", "NOLOOP")
    assert "overlap" in tracker.ask("CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", "u")
    assert tracker.ask("CLIENT", "TRACKINGINFO") == (
        "%", [b"flags", ("~", [b"on", b"bcast", b"noloop"]), b"redirect", 0, b"prefixes", [b"u:", b"v:"]])
    for words in (("SET", "u:own", 1), ("MSET", "u:x", 1, "v:y", 1), ("EVAL", "redis.call('del', KEYS[1])", 1, "u:x"),
                  ("MULTI",), ("SET", "u:own", 2), ("EXEC",)):
        assert not isinstance(tracker.ask(*words), Error)
    writer.call("MSET", "u:1", 1, "v:1", 1, "w:1", 1)
    expect(tracker, b"u:1", b"v:1")


def redirection(servers, node, writer):
    listener = servers.client(node)
    target = listener.call("CLIENT", "ID")
    listener.call("SUBSCRIBE", "__redis__:invalidate")
    tracker = Tracker(servers, node, "REDIRECT", target)
    assert tracker.ask("CLIENT", "GETREDIR") == target
    tracker.ask("MGET", "a", "b")
    writer.call("SET", "a", 3)
    until(lambda: listener.reply() == [b"message", b"__redis__:invalidate", [b"a"]], "the target hears")
    writer.call("FLUSHALL")
    assert listener.reply()[2] is None
    listener.close()
    until(lambda: b"broken_redirect" in tracker.ask("CLIENT", "TRACKINGINFO")[1][1][1], "the target is gone")
    tracker.ask("GET", "a")
    writer.call("SET", "a", 4)
    assert b"tracking-redir-broken" in tracker.take()
    assert "does not exist" in tracker.ask("CLIENT", "TRACKING", "ON", "REDIRECT", target)


def eviction(servers, node, writer):
    tracker = Tracker(servers, node)
    keys = [b"%060000d" % i for i in range(100)]
    for key in keys:
        tracker.ask("EXISTS", key)
    assert int(servers.client(node).info("tracking_total_items")) < len(keys)
    for key in keys:
        writer.call("SET", key, 1)
    expect(tracker, *keys)


def races(servers, node, writer):
    """Whatever is in the cache after a PING is at least as new as what was written before it."""
    tracker, cache, written, done = Tracker(servers, node), {}, {}, threading.Event()

    def write():
        while not done.is_set():
            key = b"r%d" % random.randrange(8)
            if isinstance(count := writer.call("INCR", key), int):
                written[key] = count

    def drop(keys):
        for key in keys:
            cache.clear() if key is None else cache.pop(key, None)
    thread = threading.Thread(target=write)
    thread.start()
    try:
        for _ in range(150):
            key = b"r%d" % random.randrange(8)
            value = tracker.ask("GET", key)
            drop(tracker.heard)
            tracker.heard = []
            cache[key] = int(value or 0)
            before = dict(written)
            drop(tracker.take())
            assert all(count >= before.get(key, 0) for key, count in cache.items()), (cache, before)
    finally:
        done.set()
        thread.join()


def cut_off(servers, node):
    tracker = Tracker(servers, node)
    others = [servers.processes[other] for other in (1, 2, 3) if other != node]
    for process in others:
        process.send_signal(signal.SIGSTOP)
    assert tracker.reply() == (">", [b"invalidate", None])


def main():
    flags = ["--value-bytes-max", "1M", "--query-bytes-max", "2M", *sys.argv[2:]]
    with Servers(sys.argv[1], 3, flags) as servers:
        if sys.argv[2:]:
            until(lambda: all(servers.client(node).info("partitions") == sys.argv[-1] for node in (1, 2, 3)),
                  "the keys are partitioned")
        leader = servers.leader()
        for node in (leader, leader % 3 + 1):
            until(lambda node=node: servers.client(node).call("HTTL", "h", "FIELDS", 1, "f"), "the edition is raised")
            for check in (default_mode, choices, broadcasts, redirection, eviction, races):
                def passes(check=check, node=node):
                    try:
                        return not check(servers, node, servers.client(node % 3 + 1))
                    except Dropped:
                        return False
                until(passes, check.__name__)
                print("ok", check.__name__, flush=True)
        cut_off(servers, leader % 3 + 1)


if __name__ == "__main__":
    main()
