# SPDX-License-Identifier: Apache-2.0
"""The rows of the store and of skein-etcd."""

import random
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import partial
from typing import Any

from .. import etcd, servers
from ..etcd_api import skein_etcd
from ..pipelines import LAST_REPLY
from ..servers import Server, peers
from ..session import Failed
from .libraries import KB, MB
from .sides import Bench, Command, Row, Turn, cpu_of, memory_of, repeating, start_of, under

SCRIPTS = {
    "a loop of 100,000 steps": "local sum = 0 for n = 1, 100000 do sum = sum + n % 9 end return sum",
    "1,000 commands": "for n = 1, 1000 do redis.call('HINCRBY', KEYS[1], 'field' .. n, 1) end",
    "cjson of 1,000 objects": "local all = {} for n = 1, 1000 do all[n] = {id = n, title = 't' .. n} end return #cjson.decode(cjson.encode(all))",
    "string functions": "local all = 0 for n = 1, 2000 do all = all + #string.format('%d, %s', n, 'x y z'):gsub(' ', '+') end return all",
}
ELEMENTS: dict[str, Callable[[int], Command]] = {
    "HSET": lambda n: (f"field{n}", n), "ZADD": lambda n: (n * 997 % 100_003, f"member{n}"),
    "SADD": lambda n: (f"member{n}",), "RPUSH": lambda n: (f"element{n}",)}
ETCD_KEYS = 100_000
# The fields of a RangeRequest: 3 limit, 5 and 6 the order, 8 keys_only, 9 count_only. Each reply counts the whole range.
RANGES: dict[str, list[tuple[int, int]]] = {
    "a range": [], "the names": [(8, 1)], "the count": [(9, 1)], "the first 500": [(3, 500)], "the newest": [(3, 1), (5, 2), (6, 3)]}

Start = Callable[[], AbstractContextManager[Server]]
Load = Callable[[Server], AbstractContextManager[Turn]]


def in_thousands(head: Command, count: int, element: Callable[[int], Command]) -> Iterator[Command]:
    for first in range(0, count, 1000):
        yield [*head, *(word for n in range(first, first + 1000) for word in element(n))]


def keys(count: int) -> Iterator[Command]:
    return in_thousands(["MSET"], count, lambda n: (f"key:{n}", "value"))


def value_of(size: int) -> bytes:
    return random.randbytes(size).replace(b"-", b"+")  # or it might look like an error


def exchange(client: Any, commands: Iterable[Command]) -> Callable[[], None]:
    """Returns a function that sends the commands, and only looks for errors in the replies."""
    request = b"".join(map(peers.encode, [*commands, ["ECHO", "last"]]))

    def once() -> None:
        client.socket.sendall(request)
        seen = b"\n"
        while not seen.endswith(LAST_REPLY):
            received = client.socket.recv(1 << 20)
            seen = seen[-len(LAST_REPLY):] + received
            if not received or b"\n-" in seen:
                raise Failed(f"{request[:60]!r} got {seen[seen.find(b'-'):][:200]!r}")
    return once


def sending(timed: Callable[[], Iterable[Command]], before: Callable[[], Iterable[Command]] = list, units: int = 1,
            bystanders: Sequence[Command] = ()) -> Load:
    """Each command of `bystanders` has a connection of its own. Those that subscribe to a channel get one message each time."""
    @contextmanager
    def load(server: Server) -> Iterator[Turn]:
        with ExitStack() as stack:
            node = server.node()
            client, *others = (stack.enter_context(server.client(node)) for _ in range(1 + len(bystanders)))
            exchange(client, before())()
            for other, command in zip(others, bystanders, strict=True):
                other.send(command)
            listeners = [other for other, command in zip(others, bystanders, strict=True) if command[0] == "SUBSCRIBE" and other.read()]
            send = exchange(client, timed())

            def once() -> None:
                send()
                for listener in listeners:
                    listener.socket.recv(4096)
            yield cpu_of(server.pids(), repeating(once, units))
    return load


def publishing(count: int, size: int) -> Load:
    @contextmanager
    def load(server: Server) -> Iterator[Turn]:
        with ExitStack() as stack:
            node = server.node()
            client, *listeners = (stack.enter_context(server.client(node)) for _ in range(1 + count))
            for listener in listeners:
                listener("SUBSCRIBE", "news")
            text = value_of(size)
            send, push_bytes = exchange(client, [("PUBLISH", "news", text)]), len(peers.encode(["message", "news", text]))

            def once() -> None:
                send()
                for listener in listeners:
                    left = push_bytes
                    while left and (received := listener.socket.recv(left)):
                        left -= len(received)
                    if left:
                        raise Failed("a subscriber was closed")
            yield cpu_of(server.pids(), repeating(once, count))
    return load


def consuming(count: int) -> Load:
    """Each group has one blocked consumer, which acknowledges its entry and then waits again."""
    @contextmanager
    def load(server: Server) -> Iterator[Turn]:
        with ExitStack() as stack:
            node = server.node()
            client, *consumers = (stack.enter_context(server.client(node)) for _ in range(1 + count))
            exchange(client, (("XGROUP", "CREATE", "jobs", group, 0, "MKSTREAM") for group in range(count)))()

            def once() -> None:
                for group, consumer in enumerate(consumers):
                    consumer.send(("XREADGROUP", "GROUP", group, "worker", "COUNT", 10, "BLOCK", 0, "STREAMS", "jobs", ">"))
                client("XADD", "jobs", "*", "job", "j" * 200)
                for group, consumer in enumerate(consumers):
                    consumer.send(("XACK", "jobs", group, consumer.read()[0][1][0][0]))
                for consumer in consumers:
                    consumer.read()
            yield cpu_of(server.pids(), repeating(once, count))
    return load


def crowd(count: int, figure: Callable[..., Turn]) -> Load:
    @contextmanager
    def load(server: Server) -> Iterator[Turn]:
        node = server.node()
        clients: list[Any] = []

        def once() -> None:
            while len(clients) < count:
                clients.append(stack.enter_context(server.client(node)))
            for client in clients:
                client.socket.sendall(b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\n")
            for client in clients:
                client.socket.recv(64)
        with ExitStack() as stack:
            yield figure(server.pids(), repeating(once, count))
    return load


@contextmanager
def reconnecting(server: Server) -> Iterator[Turn]:
    node = server.node()
    yield cpu_of(server.pids(), repeating(lambda: server.call("GET", "k", node=node)))


@contextmanager
def scanning(server: Server) -> Iterator[Turn]:
    def scan() -> None:
        cursor = b"0"
        while (cursor := client("SCAN", cursor, "COUNT", 1000)[0]) != b"0":
            pass
    with server.client() as client:
        exchange(client, keys(50_000))()
        yield cpu_of(server.pids(), repeating(scan, 50_000))


def store(bench: Bench) -> Iterator[Row]:
    # The child that rewrites Valkey's log would be counted only when it ends.
    ours, theirs = partial(servers.skein, bench.session, 1), partial(servers.valkey, bench.session, "--auto-aof-rewrite-percentage", "0")

    def row(feature: str, size: int, load: Load, unit: str = "ns") -> Row:
        return Row(f"the store, {feature}", size, "Valkey", under(ours, load), under(theirs, load), unit)

    # The loads call these functions only once their row runs, which is before the loops go on.
    for size in bench.sizes(10 * KB, 100 * KB, MB, 10 * MB):
        yield row("SET of {bytes}", size, sending(lambda: [("SET", "k", value_of(size))]))
        yield row("GET of {bytes}", size, sending(lambda: [("GET", "k")], lambda: [("SET", "k", value_of(size))]))
    yield row("MSET of 1,000 keys", 1, sending(partial(keys, 1000)))
    yield row("MGET of 1,000 keys", 1, sending(lambda: [("MGET", *(f"key:{97 * n}" for n in range(1000)))], partial(keys, 100_000)))
    yield row("MULTI with 1,000 INCR", 1, sending(lambda: [["MULTI"], *(("INCR", n) for n in range(1000)), ["EXEC"]]))
    yield row("SCAN, each of {count} keys", 50_000, scanning)
    for name, element in ELEMENTS.items():
        for count in bench.sizes(10_000, 100_000):
            yield row(f"{name} and DEL of each of {{count}} elements", count,
                      sending(lambda: [*in_thousands((name, "k"), count, element), ("DEL", "k")], units=count))
    yield row("ZRANGE of each of {count} with scores", 100_000, sending(
        lambda: [("ZRANGE", "k", 0, -1, "WITHSCORES")], lambda: in_thousands(("ZADD", "k"), 100_000, lambda n: (n / 7, n)), 100_000))
    yield row("XRANGE of each of {count} entries", 20_000, sending(
        lambda: [("XRANGE", "k", "-", "+")], lambda: (("XADD", "k", "*", "n", n, "kind", "sale") for n in range(20_000)), 20_000))
    for name, script in SCRIPTS.items():
        yield row(f"Lua, {name}", 1, sending(lambda: [("EVAL", script, 1, "k")]))
    publish = "PUBLISH", "news", "v" * 100
    for count in bench.sizes(100, 1000):
        yield row("PUBLISH to each of {count} subscribers", count, sending(lambda: [publish], units=count, bystanders=[("SUBSCRIBE", "news")] * count))
    for size in bench.sizes(8 * KB, 64 * KB):
        yield row("PUBLISH of {bytes} to each of 200 subscribers", size, publishing(200, size))
    for count in bench.sizes(50, 500):
        yield row("an entry for each of {count} consumer groups", count, consuming(count))
    for count in bench.sizes(500, 5000):
        yield row("PUBLISH beside each of {count} patterns", count,
                  sending(lambda: [publish] * 100, units=100 * count, bystanders=[("PSUBSCRIBE", f"user:{n}:*") for n in range(count)]))
        yield row("SET beside {count} blocked clients", count,
                  sending(lambda: [("SET", "k", "v")] * 100, units=100, bystanders=[("BLPOP", n, 0) for n in range(count)]))
        yield row("memory of each of {count} idle connections", count, crowd(count, memory_of), "B")
    yield row("GET from each of {count} connections", count, crowd(count, cpu_of))
    yield row("GET on a new connection", 1, reconnecting)
    yield Row("starting the store", 1, "Valkey", start_of(ours), start_of(theirs))


def varint(value: int) -> bytes:
    return bytes([value]) if value < 128 else bytes([value & 127 | 128]) + varint(value >> 7)


def message(*fields: tuple[int, int | bytes]) -> bytes:
    """Protobuf, from the numbers and the values of the fields."""
    return b"".join(varint(8 * number) + varint(value) if isinstance(value, int) else varint(8 * number + 2) + varint(len(value)) + value
                    for number, value in fields)


def etcd_key(number: int) -> bytes:
    return b"/objects/%07d" % number


def puts(first: int) -> bytes:
    return message(*((2, message((2, message((1, etcd_key(n)), (2, b"v" * 256))))) for n in range(first, first + 100)))


def etcd_calls(bench: Bench) -> Iterator[Row]:
    key_count = bench.sizes(ETCD_KEYS // 10, ETCD_KEYS)[-1]

    @contextmanager
    def calling(server: Server, method: str, requests: Iterable[bytes], units: int = 1) -> Iterator[Turn]:
        file = bench.file("requests", b"".join(varint(len(request)) + request for request in requests))
        with bench.worker("go", "peer", "grpc-file", units, server.group.address(1), f"/etcdserverpb.KV/{method}", file) as (_, work):
            yield cpu_of(server.pids(), work)

    @contextmanager
    def filled(start: Start) -> Iterator[Server]:
        with start() as server:
            with calling(server, "Txn", map(puts, range(0, key_count, 100))) as turn:
                turn(0)
            server.settle()
            yield server

    @contextmanager
    def side(start: Callable[..., AbstractContextManager[Server]], method: str, request: bytes, units: int) -> Iterator[Turn]:
        with calling(bench.shared(start.__name__, partial(filled, partial(start, bench.session))), method, [request], units) as turn:
            yield turn

    def row(feature: str, size: int, *call: Any) -> Row:
        return Row(f"skein-etcd, {feature}", size, "etcd", side(skein_etcd, *call), side(etcd.cluster, *call))

    for count in bench.sizes(ETCD_KEYS // 10, ETCD_KEYS):
        for feature, fields in RANGES.items():
            yield row(feature + ", for each of {count} keys", count, "Range", message((1, etcd_key(0)), (2, etcd_key(count)), *fields), count)
    yield row("a transaction of 100 puts", 1, "Txn", puts(0), 1)
    for size in bench.sizes(100 * KB, MB):
        yield row("a put of {bytes}", size, "Put", message((1, b"large"), (2, value_of(size))), 1)
