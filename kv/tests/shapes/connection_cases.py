# SPDX-License-Identifier: Apache-2.0
"""Goal: the commands that manage and describe clients do what they say: CLIENT PAUSE, the idle
timeout, LATENCY, LASTSAVE, the flags of keys, the tips of commands, and the count of tracked keys."""
import time

from shape import OK, Error, case, until

LONG_MS = 600_000


def is_closed(admin, client_id):
    return admin("CLIENT", "LIST", "ID", client_id) == b""


@case(sampled=True)
def paused_writes(shape):
    admin, writer, scripter, transactor = (shape.client(number) for number in (1, 2, 3, 1))
    for wrong in (("x",), (-1,), (2**63 - 1,), (1, "READ"), (1, "ALL", "ALL")):
        assert isinstance(admin("CLIENT", "PAUSE", *wrong), Error), wrong
    assert admin("CLIENT", "PAUSE", LONG_MS, "WRITE") == OK
    assert admin("CLIENT", "PAUSE", 0, "WRITE") == OK  # it does not shorten the first
    writer.send(("GET", "n"), ("INCR", "n"))
    scripter.send(("PING",), ("EVAL", "return redis.call('incr', KEYS[1])", 1, "n"))
    transactor.send(("MULTI",), ("INCR", "n"), ("EXEC",))
    assert writer.read() is None and scripter.read() == ("+", b"PONG")
    assert [transactor.read(), transactor.read()] == [OK, ("+", b"QUEUED")]
    assert admin("GET", "n") is None

    killed = shape.client(3)
    killed_id = killed("CLIENT", "ID")
    killed.send(("PING",), ("INCRBY", "n", 100))
    killed.read()
    assert admin("CLIENT", "KILL", "ID", killed_id) == 1
    assert admin("CLIENT", "UNPAUSE") == OK
    assert sorted([writer.read(), scripter.read(), *transactor.read()]) == [1, 2, 3]
    assert admin("GET", "n") == b"3"


@case(sampled=True)
def paused_reads(shape):
    client = shape.client()
    begun = time.monotonic()
    assert client("CLIENT", "PAUSE", 200) == OK
    assert client("PING") == ("+", b"PONG") and time.monotonic() - begun >= 0.19
    assert client("CLIENT", "PAUSE", LONG_MS, "ALL") == OK
    client.send(("EXISTS", "nothing"))
    assert shape.client(2, resp3=True)("CLIENT", "UNPAUSE") == OK
    assert client.read() == 0


@case
def idle_clients(shape):
    subscriber, blocked, idle, admin = (shape.client() for _ in range(4))
    assert isinstance(admin("CONFIG", "SET", "timeout", -1), Error)
    subscriber("SUBSCRIBE", "news")
    blocked.send(("BLPOP", "jobs", 0))
    until(lambda: admin.field("blocked_clients") == "1", "the client blocks")
    idle_id = idle("CLIENT", "ID")
    assert admin("CONFIG", "SET", "timeout", 1) == OK
    until(lambda: is_closed(shape.client(), idle_id), "the idle client is closed")
    until(lambda: shape.client()("CONFIG", "SET", "timeout", 0) == OK, "the timeout is off")
    admin = shape.client()
    assert admin("PUBLISH", "news", 1) == 1 and admin("RPUSH", "jobs", "job") == 1
    assert blocked.read() == [b"jobs", b"job"]


@case
def latency(shape):
    client = shape.client()
    slow = ("EVAL", "for i = 1, 3000000 do end", 0)
    assert client(*slow) is None and client("LATENCY", "LATEST") == []
    assert client("CONFIG", "SET", "latency-monitor-threshold", 1) == OK
    begun = int(time.time())
    assert [client(*slow) for _ in range(3)] == [None] * 3
    assert client("CONFIG", "SET", "latency-monitor-threshold", 0) == OK
    history = client("LATENCY", "HISTORY", "command")
    seconds = [second for second, _ in history]
    assert seconds == sorted(set(seconds)) and begun <= seconds[-1] <= time.time()
    longest = max(ms for _, ms in history)
    assert client("LATENCY", "LATEST") == [[b"command", *history[-1], longest]] and longest >= 1
    assert client("LATENCY", "HISTORY", "fork") == [] and client("LATENCY", "RESET", "fork") == 0
    assert client("LATENCY", "RESET") == 1 and client("LATENCY", "LATEST") == []


@case
def tracked_keys(shape):
    clients, other = [shape.client(resp3=True) for _ in range(2)], shape.client()

    def counts():
        return other.field("tracking_total_keys"), other.field("tracking_total_items")
    for client in clients:
        assert client("CLIENT", "TRACKING", "ON") == OK
        client("MGET", "a", "ab")
    assert counts() == ("2", "4")
    other("SET", "a", 1)
    until(lambda: counts() == ("1", "2"), "the key is forgotten")


@case
def descriptions(shape):
    client = shape.client()
    begun = int(time.time())
    assert begun <= client("LASTSAVE") <= time.time()
    assert client("COMMAND", "LIST", "FILTERBY", "PATTERN", "GETR*") == [b"getrange"]
    for command, wanted in (("GET a", ["RO access"]), ("SET a 1", ["OW update"]), ("SET a 1 GET", ["RW access update"]),
                            ("DEL a b", ["RM delete"] * 2), ("SMOVE a b m", ["RW access delete", "RW insert"]),
                            ("ZUNIONSTORE a 1 b", ["OW update", "RO access"]), ("SORT a STORE b", ["RO access", "OW update"])):
        keys = client("COMMAND", "GETKEYSANDFLAGS", *command.split())
        assert [key for key, _ in keys] == [b"a", b"b"][:len(wanted)], command
        assert [" ".join(flag.decode() for _, flag in flags) for _, flags in keys] == wanted, command


@case
def tips(shape):
    client = shape.client()
    touch, dbsize = client("COMMAND", "INFO", "touch", "dbsize")
    assert touch[7] == [("+", b"request_policy:multi_shard"), ("+", b"response_policy:agg_sum")]
    assert dbsize[7] == []


@case(sampled=True)
def pipeline_is_written_before_it_is_read(shape):
    """It is far longer than the sockets' buffers in both directions, as redis-py's may be."""
    client, other, value = shape.client(2), shape.client(1), b"v" * 100_000
    client.send(("BLPOP", "jobs", 0), *[("ECHO", value)] * 150)
    assert other("RPUSH", "jobs", 1) == 1
    client.send(*[("ECHO", value), ("INCR", "n")] * 150)
    until(lambda: other("GET", "n") == b"150", "the commands run while their replies wait")
    assert client.read() == [b"jobs", b"1"]
    assert [client.read() for _ in range(150)] == [value] * 150
    assert [client.read() for _ in range(300)] == [x for n in range(150) for x in (value, n + 1)]
