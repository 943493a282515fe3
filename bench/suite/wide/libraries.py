# SPDX-License-Identifier: Apache-2.0
"""The rows of the libraries that need no server: JSON, logs, metrics, tables, the runtime and messaging."""

from collections.abc import Iterator

from .sides import Bench, Row

KB, MB = 1000, 1_000_000


def json(bench: Bench) -> Iterator[Row]:
    for case, action, peer in ("write", "writing", "RapidJSON"), ("read", "reading", "simdjson"):
        for kind, sizes in ("structs", (1, 1000, 10_000)), ("doubles", (1000, 10_000)), ("integers", (10_000,)):
            yield from bench.pair(f"JSON, {action} {kind}, each of {{count}}", peer, "json", case, sizes, kind)
        for kind in "ASCII", "Cyrillic":
            yield from bench.pair(f"JSON, {action} a string of {{bytes}}, {kind}", peer, "json", case, (10 * KB, 100 * KB), kind)
    yield from bench.pair("JSON, checking structs, each of {count}", "simdjson", "json", "check", (1, 1000, 10_000), "structs")
    yield from bench.pair("jansson's tree of structs, each of {count}", "simdjson", "json", "tree", (1000, 10_000), "structs")


def parts(bench: Bench) -> Iterator[Row]:
    for feature, peer, case, sizes in [
            ("a line of the log, as text", "spdlog", "log-text", [1]),
            ("a line of the log, as JSON", "spdlog", "log-json", [1]),
            ("metrics, recording in a histogram", "prometheus-cpp", "record", [1]),
            ("metrics, adding and removing each of {count} series", "prometheus-cpp", "series", [300, 3000]),
            ("metrics, scraping each of {count} counters", "prometheus-cpp", "counters", [10_000, 100_000]),
            ("metrics, scraping each of {count} histograms", "prometheus-cpp", "histograms", [300, 3000]),
            ("a table of {count} keys, write", "Abseil's B-tree", "table-write", [10_000, 100_000]),
            ("a table of {count} keys, read", "Abseil's B-tree", "table-read", [10_000, 100_000])]:
        yield from bench.pair(feature, peer, "parts", case, sizes)


def runtime(bench: Bench) -> Iterator[Row]:
    for feature, case, sizes in [
            ("spawn, yield and join, {count} at once", "spawn", [10, 1000, 10_000, 100_000]),
            ("spawn and sleep, {count} at once", "sleep", [1000, 100_000]),
            ("a channel, {count} sending", "channel", [1, 100]),
            ("a mutex with {count} contenders", "mutex", [10]),
            ("moving one of {count} timers", "timer", [1000, 1_000_000]),
            ("a call to another shard, {count} at once", "shard", [1, 100]),
            ("a call to a helper thread, {count} at once", "helper", [1, 100])]:
        yield from bench.pair(feature, "Go", "runtime", case, sizes, in_go=True)
    yield from bench.pair("memory of each of {count} idle fibers", "Go", "runtime", "fibers", [100_000], in_go=True, unit="B")
    yield from bench.pair("QUIC, a stream of {bytes}, both ends", "quic-go", "runtime", "quic-stream", [100, MB, 10 * MB], in_go=True)
    yield from bench.pair("QUIC, a handshake, both ends", "quic-go", "runtime", "quic-handshake", [100], in_go=True)


def messaging(bench: Bench) -> Iterator[Row]:
    tcp, feature, sizes = "tcp://127.0.0.1:{port}", "push/pull of {bytes} over ", (64, MB, 16 * MB)
    for name, url in ("inproc", "inproc://wide"), ("IPC", "ipc://push-{port}"), ("TCP", tcp):
        yield from bench.pair(feature + name, "libzmq", "msg", "push", sizes, url)
    for name, words in ("TLS", [tcp.replace("tcp", "tls")]), ("QUIC", [tcp.replace("tcp", "quic")]), ("CURVE", [tcp, "curve"]):
        for size in bench.sizes(*sizes):
            yield Row(feature + name, size, "libzmq with CURVE", bench.alone("msg", "skein", "push", size, *words),
                      bench.alone("msg", "peer", "push", size, tcp, "curve"))
    yield from bench.pair("publishing and receiving in one process, each of {count} subscribers", "libzmq", "msg", "fan-out", (100, 1000), tcp)
    yield from bench.pair("publishing to one of {count} topics", "libzmq", "msg", "topics", (10_000, 100_000), tcp)
    yield from bench.pair("subscribing to each of {count} topics", "libzmq", "msg", "subscribe", (1000, 10_000), "ipc://topics-{port}-")
