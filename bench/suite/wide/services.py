# SPDX-License-Identifier: Apache-2.0
"""The rows of services, the Python package, three nodes, the tools and the simulator."""

import resource
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

from .. import servers
from ..servers import Server
from ..session import Run, output
from .libraries import KB, MB
from .sides import Bench, Command, Row, Turn, cpu_of, repeating, under
from .stores import exchange, keys, sending, value_of


def service(bench: Bench) -> Iterator[Row]:
    @contextmanager
    def node(side: str, case: str, size: int, kind: str = "-") -> Iterator[Turn]:
        with tempfile.TemporaryDirectory() as folder, bench.alone(
                "service", side, case, size, kind, "--node=1", "--peers=1=127.0.0.1:{port}", f"--data={folder}/data") as turn:
            yield turn

    for case, action in ("write", "writing"), ("read", "reading"):
        for kind in "ASCII", "Cyrillic", "bytes":
            for size in bench.sizes(KB, 100 * KB):
                yield Row(f"a service in C++, {action} {{bytes}} of {kind}", size, "raw bytes in C", node("skein", case, size, kind), node("peer", case, size))
    for feature, case, sizes in [
            ("a service in C++, listing each of {count} rows", "list", (500, 5000)),
            ("a feed, a record for each of {count} followers", "fan-out", (1000, 10_000)),
            ("a feed, a write for one of {count} followers", "prefixes", (1000, 10_000)),
            ("a feed, catching up with each of {count} records", "catch-up", (5000, 50_000)),
            ("a feed, resuming after {count} writes", "resume", (500, 5000))]:
        for size in bench.sizes(*sizes):
            yield Row(feature, size, "", node("skein", case, size), None)


def python(bench: Bench) -> Iterator[Row]:
    tcp = "tcp://127.0.0.1:{port}"
    for feature, case, sizes, url in [("push/pull of {bytes}", "push", (MB, 10 * MB), tcp), ("each of {count} parts", "parts", (20, 200), tcp),
                                      ("polling each of {count} sockets", "poll", (30, 300), "inproc://poll"),
                                      ("each of {count} requests at once", "requests", (100, 1000), tcp)]:
        yield from bench.pair(f"Python, {feature}", "pyzmq", "python", case, sizes, url)


def three_nodes(bench: Bench) -> Iterator[Row]:
    ours, theirs = partial(servers.skein, bench.session, 3), partial(servers.replicated_valkey, bench.session)
    has_peer = servers.valkey_program(bench.session)[1] == "Valkey"
    for size in bench.sizes(100 * KB, MB, 10 * MB):
        write = "SET", "k", value_of(size)
        yield Row("three nodes, SET of {bytes}", size, "three Valkeys", under(ours, sending(lambda: [write])),
                  under(theirs, sending(lambda: [write, ("WAIT", 2, 0), ("WAITAOF", 1, 1, 0)])) if has_peer else None)


@contextmanager
def tool(command: Command, units: int = 1, server: Server | None = None) -> Iterator[Turn]:
    """The CPU time of a program that runs to its end, and of the server that it uses."""
    def children() -> float:
        return sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])

    yield cpu_of(server.pids() if server else [], repeating(lambda: output(*command), units), children)


def tools(bench: Bench) -> Iterator[Row]:
    file, store = bench.session.folder / "backup", partial(servers.skein, bench.session, 1)

    def skein(server: Server, *words: object) -> Command:
        return [bench.session.program("skein"), *words, "--connect", server.group.address(1)]

    @contextmanager
    def backing_up(words: Command, count: int, server: Server) -> Iterator[Turn]:
        """Except for `save`, each turn finds that all keys were deleted."""
        with server.client() as client:
            exchange(client, keys(count))()
        output(*skein(server, "backup", "save", file))
        with tool(skein(server, *words), count, server) as measure:
            def turn(_: float) -> Run:
                if "save" not in words:
                    server.call("FLUSHALL")
                return measure(0)
            yield turn

    yield Row("a run of `skein set`", 1, "redis-cli", under(store, lambda server: tool(skein(server, "set", "k", "v"))),
              under(store, lambda server: tool(["redis-cli", "-p", server.group.base + 1, "set", "k", "v"])))
    for name, last in ("backup save", file), ("backup load", file), ("undo", "--dry-run"):
        for count in bench.sizes(10_000, 100_000):
            yield Row(f"`skein {name}`, each of {{count}} keys", count, "",
                      under(store, partial(backing_up, [*name.split(), last], count)), None, is_long=True)
    for count in bench.sizes(10, 100):
        command = bench.session.program("skein"), "sim", "--seed", 1, "--seconds", count
        yield Row("the simulator, each of {count} seconds of a seed", count, "", tool(command, count), None, is_long=True)
