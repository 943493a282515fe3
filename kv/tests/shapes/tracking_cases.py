# SPDX-License-Identifier: Apache-2.0
"""Goal: a client that caches what it reads never keeps a stale value, in any mode of CLIENT TRACKING,
through any node, and also when its node misses changes.

On a busy machine a node may invalidate all keys at any time, also one by one. That it does not do so
without cause is checked in virtual time, by kv/tests/scenario/server/pubsub/caching_modes.txt."""
import collections
import functools
import random
import signal
import threading

from harness import exact
from shape import OK, Client, Error, case, until

PONG = ("+", b"PONG")
FLAGS = ("--value-bytes-max", "1M", "--query-bytes-max", "2M")
CANARY = b"never written"
ATTEMPT_COUNT = 10


class Tracker(Client):
    """Keeps the invalidations apart from the replies. None stands for all keys."""

    def __init__(self, shape, node, *options):
        self.heard, self.was_flushed = [], False
        super().__init__(shape.port(node), resp3=True, form=exact)
        shape.clients.append(self)
        assert self.ask("CLIENT", "TRACKING", "ON", *options) == OK
        self.send(*[("CLIENT", "CACHING", "YES")] * ("OPTIN" in options), ("EXISTS", CANARY))
        while self.answer() == OK:
            pass

    def note(self, push):
        kind, keys = push[1]
        heard = (keys or [None]) if kind == b"invalidate" else [kind]
        self.was_flushed |= None in heard or CANARY in heard
        self.heard += [key for key in heard if key != CANARY]

    def await_invalidation(self, key):
        while key not in self.heard:
            self.note(self.read())

    def answer(self):
        while isinstance(reply := self.read(), tuple) and reply[0] == ">":
            self.note(reply)
        return reply

    def ask(self, *words):
        self.send(words)
        return self.answer()

    def take(self):
        assert self.ask("PING") == PONG
        heard, self.heard = self.heard, []
        return heard


def through_each_node(check):
    @functools.wraps(check)
    def run(shape):
        for number in (1, 2, 3):
            shape.reset()
            check(shape, number, shape.client(number % 3 + 1))
    return case(run, flags=FLAGS, sampled=True)


def was_flushed(shape):
    trackers = [client for client in shape.clients if isinstance(client, Tracker)]
    for tracker in trackers:
        tracker.take()
    return any(tracker.was_flushed for tracker in trackers)


def undisturbed(check):
    """For a check of exactly which keys are invalidated. It must pass, but may begin again if it
    failed while the node invalidated everything."""
    @functools.wraps(check)
    def run(shape, node, writer):
        for _ in range(ATTEMPT_COUNT - 1):
            try:
                return check(shape, node, writer)
            except AssertionError:
                if not was_flushed(shape):
                    raise
            print(f"{check.__name__}: the node invalidated all keys", flush=True)
            shape.reset()
            writer = shape.client(node % 3 + 1)
        return check(shape, node, writer)
    return run


def expect(tracker, *keys):
    heard = tracker.take()
    assert collections.Counter(heard) == collections.Counter(keys), heard


@through_each_node
@undisturbed
def default_mode(shape, node, writer):
    tracker = Tracker(shape, node)
    tracker.ask("MGET", "a", "b", "c")
    tracker.ask("EVAL_RO", "return redis.call('hget', KEYS[1], 'f')", 1, "h")
    for words in (("MSET", "a", 1, "b", 1, "unread", 1), ("SET", "a", 2), ("HSET", "h", "f", 1)):
        writer(*words)
    expect(tracker, b"a", b"b", b"h")
    assert tracker.ask("SET", "c", 1) == OK
    tracker.send(("ECHO", "next"))
    assert tracker.answer() == b"next" and tracker.heard
    expect(tracker, b"c")
    tracker.ask("GET", "b")
    writer("PEXPIRE", "b", 1)
    tracker.await_invalidation(b"b")
    expect(tracker, b"b")
    tracker.ask("GET", "a")
    assert tracker.ask("CLIENT", "TRACKING", "OFF") == OK
    writer("DEL", "a")
    assert b"a" not in tracker.take()


@through_each_node
@undisturbed
def choices(shape, node, writer):
    tracker = Tracker(shape, node, "OPTIN")
    commands = (("GET", "a"), ("CLIENT", "CACHING", "YES"), ("MULTI",), ("PTTL", "{b}"), ("GET", "b"), ("EXEC",), ("GET", "c"))
    tracker.send(*commands)
    assert not any(isinstance(tracker.answer(), Error) for _ in commands)
    other = Tracker(shape, node, "OPTOUT")
    for words in (("CLIENT", "CACHING", "NO"), ("GET", "a"), ("GET", "c")):
        other.ask(*words)
    writer("MSET", "a", 1, "b", 1, "c", 1)
    expect(tracker, b"b")
    expect(other, b"c")
    assert "only valid" in other.ask("CLIENT", "CACHING", "YES")
    assert "can't switch" in other.ask("CLIENT", "TRACKING", "ON", "BCAST")


@through_each_node
@undisturbed
def broadcasts(shape, node, writer):
    tracker = Tracker(shape, node, "BCAST", "PREFIX", "u:", "PREFIX", "v:", "NOLOOP")
    assert "overlap" in tracker.ask("CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", "u")
    assert tracker.ask("CLIENT", "TRACKINGINFO") == (
        "%", [b"flags", ("~", [b"on", b"bcast", b"noloop"]), b"redirect", 0, b"prefixes", [b"u:", b"v:"]])
    for words in (("SET", "u:own", 1), ("MSET", "u:x", 1, "v:y", 1), ("EVAL", "redis.call('del', KEYS[1])", 1, "u:x"),
                  ("MULTI",), ("SET", "u:own", 2), ("EXEC",)):
        assert not isinstance(tracker.ask(*words), Error)
    writer("MSET", "u:1", 1, "v:1", 1, "w:1", 1)
    expect(tracker, b"u:1", b"v:1")


@through_each_node
def redirection(shape, node, writer):
    listener = shape.client(node)
    target = listener("CLIENT", "ID")
    listener("SUBSCRIBE", "__redis__:invalidate")
    tracker = Tracker(shape, node, "REDIRECT", target)
    assert tracker.ask("CLIENT", "GETREDIR") == target
    tracker.ask("MGET", "a", "b")
    writer("SET", "a", 3)
    until(lambda: listener.read() == [b"message", b"__redis__:invalidate", [b"a"]], "the target hears")
    writer("FLUSHALL")
    assert listener.read()[2] is None
    listener.close()
    until(lambda: b"broken_redirect" in tracker.ask("CLIENT", "TRACKINGINFO")[1][1][1], "the target is gone")
    tracker.ask("GET", "a")
    writer("SET", "a", 4)
    assert b"tracking-redir-broken" in tracker.take()
    assert "does not exist" in tracker.ask("CLIENT", "TRACKING", "ON", "REDIRECT", target)


@through_each_node
@undisturbed
def eviction(shape, node, writer):
    tracker = Tracker(shape, node)
    keys = [b"%060000d" % i for i in range(100)]
    for key in keys:
        tracker.ask("EXISTS", key)
    assert int(shape.client(node).field("tracking_total_items")) < len(keys)
    for key in keys:
        writer("SET", key, 1)
    expect(tracker, *keys)


@through_each_node
def races(shape, node, writer):
    """Whatever is in the cache after a PING is at least as new as what was written before it."""
    tracker, cache, written, done = Tracker(shape, node), {}, {}, threading.Event()

    def write():
        while not done.is_set():
            key = b"r%d" % random.randrange(8)
            if isinstance(count := writer("INCR", key), int):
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


@through_each_node
@undisturbed
def flush(shape, node, writer):
    writer("MSET", *"a1b1c1d1")
    tracker = Tracker(shape, node)
    tracker.ask("MGET", *"abcd")
    tracker.take()
    writer("FLUSHALL")
    assert None in tracker.take(), "the flush was not reported before the reply to PING"


@case(flags=FLAGS, nodes_min=3, destructive=True, sampled=True)
def cut_off(shape):
    tracker = Tracker(shape, 3)
    tracker.ask("GET", "cached")
    others = [shape.processes[other] for other in shape.nodes if other != shape.node_of(3)]
    for process in others:
        process.send_signal(signal.SIGSTOP)
    try:
        tracker.await_invalidation(b"cached")
    finally:
        for process in others:
            process.send_signal(signal.SIGCONT)
