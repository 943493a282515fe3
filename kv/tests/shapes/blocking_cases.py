# SPDX-License-Identifier: Apache-2.0
"""Goal: blocked clients are woken from any node and in order, and nothing is popped for a client that
has timed out or gone."""
from shape import OK, Error, case, expect, until

NOTHING = ("*", None)


def block(shape, node, *words, db=0, resp3=False):
    """A new client that is waiting in the command."""
    client, watcher = shape.client(node, resp3), shape.client(node)
    before = int(watcher.field("blocked_clients"))
    assert client("SELECT", db) == OK
    client.send(words)
    until(lambda: int(watcher.field("blocked_clients")) > before, f"{words} blocks")
    return client


@case(sampled=True)
def every_command_wakes(shape):
    other = shape.client(1)
    entry = [b"1-1", [b"f", b"v"]]
    expect(other("XGROUP", "CREATE", "s", "g", "$", "MKSTREAM"), OK)
    for n, (waiting, waking, reply) in enumerate([
        ("BLPOP x l 0", "RPUSH l a", [b"l", b"a"]),
        ("BRPOP l l 0", "LPUSH l a", [b"l", b"a"]),
        ("BLMOVE l m LEFT RIGHT 0", "RPUSH l a", b"a"),
        ("BRPOPLPUSH l m 0", "RENAME m l", b"a"),
        ("BLMPOP 0 2 x l LEFT COUNT 5", "RPUSH l a b", [b"l", [b"a", b"b"]]),
        ("BZPOPMIN z 0", "ZADD z 1 a", [b"z", b"a", b"1"]),
        ("BZPOPMAX x z 0", "ZINCRBY z 1.5 a", [b"z", b"a", b"1.5"]),
        ("BZMPOP 0 1 z MAX COUNT 2", "ZADD z 1 a 2 b", [b"z", [[b"b", b"2"], [b"a", b"1"]]]),
        ("XREAD BLOCK 0 STREAMS x t $ $", "XADD t 1-1 f v", [[b"t", [entry]]]),
        ("XREADGROUP GROUP g c BLOCK 0 STREAMS s >", "XADD s 1-1 f v", [[b"s", [entry]]]),
    ]):
        client = block(shape, n % 3 + 1, *waiting.split())
        assert not isinstance(other(*waking.split()), Error)
        expect(client.read(), reply)
    client = block(shape, 2, "XREADGROUP", "GROUP", "g", "c", "BLOCK", 0, "STREAMS", "s", ">")
    other("DEL", "s")
    assert client.read().startswith("NOGROUP")
    client = block(shape, 3, "XREAD", "BLOCK", 0, "STREAMS", "t", "$", resp3=True)
    other("XADD", "t", "2-1", "f", "v")
    expect(client.read(), ("%", [b"t", [[b"2-1", [b"f", b"v"]]]]))


@case(sampled=True)
def each_gets_one(shape):
    """A node that stalls loses its turn, so kv/tests/scenario/server/blocking/blocking_order.txt has the order."""
    clients = [block(shape, number, "BLPOP", "q", 0) for number in (2, 1, 3, 3, 1, 2)]
    expect(shape.client(1)("RPUSH", "q", *range(6)), 6)
    got = [int(client.read()[1]) for client in clients]
    expect(sorted(got), list(range(6)))


@case(sampled=True)
def nothing_for_the_absent(shape):
    other = shape.client(1)
    late = shape.client(2)
    expect(late("BLPOP", "w", "0.05"), NOTHING)
    expect(late("XREAD", "BLOCK", 20, "STREAMS", "w", "$"), NOTHING)
    block(shape, 3, "BLPOP", "w", 0).close()
    until(lambda: shape.client(3).field("blocked_clients") == "0", "the disconnect is noticed")
    patient = block(shape, 1, "BLPOP", "w", 0)
    patient.send(["ECHO", "sent while blocked"])
    expect(other("RPUSH", "w", "a", "b"), 2)
    expect([patient.read(), patient.read()], [[b"w", b"a"], b"sent while blocked"])
    expect(late("LRANGE", "w", 0, -1), [b"b"])


@case(sampled=True)
def other_databases_and_types(shape):
    other = shape.client(1)
    client = block(shape, 2, "BLPOP", "k", 0, db=3)
    other.send(["RPUSH", "k", "a"], ["MULTI"], ["BLPOP", "none", 0], ["EXEC"])
    expect([other.read() for _ in range(4)][3], [NOTHING])
    expect(other("SWAPDB", 0, 3), OK)
    expect(client.read(), [b"k", b"a"])
    client = block(shape, 3, "BLPOP", "k", 0)
    other.send(["SET", "k", "v"], ["DEL", "k"], ["RPUSH", "k", "b"])
    expect([other.read() for _ in range(3)], [OK, 1, 1])
    expect(client.read(), [b"k", b"b"])


@case(destructive=True, nodes_min=3, sampled=True)
def dead_node_loses_its_turn(shape):
    shape.ctl("transfer", 1, "--wait")
    doomed = block(shape, 1, "BLPOP", "d", 0)
    client = block(shape, 2, "BLPOP", "d", 0)
    shape.kill(1)
    shape.await_serving(shape.node_of(2))
    expect(shape.client(2)("RPUSH", "d", "a"), 1)
    expect(client.read(), [b"d", b"a"])
    doomed.close()


@case(sampled=True)
def moves_precede_the_next_read(shape):
    """Of the same node's clients; docs/store/data-types.md lists that difference."""
    pusher, reader = shape.client(1), shape.client(2)
    for last in "ca":  # a chain, and a circle
        movers = [block(shape, 2, "BRPOPLPUSH", *pair, 0) for pair in ("ab", "b" + last)]
        expect(pusher("RPUSH", "a", "job"), 1)
        expect([reader("LLEN", key) for key in "cba"], [key == last for key in "cba"])
        expect([mover.read() for mover in movers], [b"job"] * 2)
        expect(pusher("DEL", last), 1)
    block(shape, 2, "BLMOVE", "a", "b", "LEFT", "LEFT", 0)
    reader.send(["WATCH", "b"], ["MULTI"], ["SET", "c", 1])
    expect([reader.read() for _ in range(3)][1], OK)
    expect(pusher("RPUSH", "a", "job"), 1)
    expect(reader("EXEC"), NOTHING)


@case(sampled=True)
def claim_wakes_for_an_idle_entry(shape):
    other = shape.client(1)
    expect(other("XGROUP", "CREATE", "s", "g", "$", "MKSTREAM"), OK)
    client = block(shape, 3, "XREADGROUP", "GROUP", "g", "heir", "BLOCK", 0, "CLAIM", 300, "STREAMS", "s", ">")
    other.send(["MULTI"], ["XADD", "s", 1, "f", "v"], ["XREADGROUP", "GROUP", "g", "dead", "STREAMS", "s", ">"], ["EXEC"])
    [[_, [[name, _, idle_ms, delivery_count]]]] = client.read()
    expect((name, idle_ms >= 300, delivery_count), (b"1-0", True, 1))
