# SPDX-License-Identifier: Apache-2.0
"""The store beside Valkey, and beside itself."""

import json
import os
import re
import shutil
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from unittest.mock import patch

from . import servers
from .servers import AS_RELEASED, GET, LAST_RELEASE, SET, Server, shape
from .session import (
    ROOT, Failed, Run, Runs, Session, estimate, mean, median, number, output, ratios, spread,
    status_bytes,
)  # fmt: skip

ELEMENT = "element:{key}"
SCRIPT = "local n = redis.call('incr', KEYS[1]) if n == 1 then redis.call('expire', KEYS[1], 600) end return n"
TYPES = {
    "LPUSH": ("LPUSH", "k", ELEMENT),
    "HSET": ("HSET", "k", ELEMENT, "xxx"),
    "SADD": ("SADD", "k", ELEMENT),
    "ZADD": ("ZADD", "k", "{key}", ELEMENT),
    "XADD": ("XADD", "k", "*", "field", ELEMENT),
    "a small script": ("EVAL", SCRIPT, "1", ELEMENT),
}


def bare_chain(session: Session) -> Run:
    count = max(int(1000 * session.form.scale), 100)
    text = output(session.program("bench/floor"), "--dir", session.folder, "--count", count)
    return {"per_sec": 1e6 / json.loads(text)["median_us"]}


def lease_reads(session: Session, peer: Server, loop: Server, rows: list[list[str]], costs: list[list[str]]) -> None:
    with servers.skein(session, 3, ("--lease-drift-ppm", "500", "--read-level", "lease")) as ours:
        setups = {"ours": ours.warm(), "peer": peer, "bare": loop}
        runs = session.precise_turns(list(setups), lambda name: setups[name].load(
            *GET, *shape(50, 1), seconds=session.form.seconds / (6 if name == "bare" else 1)))
    what, rates = "GET 50x1 with leases", ratios(runs["ours"], runs["peer"])
    rows.append([what, mean(runs["ours"]), mean(runs["peer"]), estimate(rates), "", "", mean(runs["bare"])])
    costs.append([what, mean(runs["ours"], "cpu_us"), *(mean(runs[name], "busiest_us") for name in ("ours", "peer")), ""])
    session.target(f"three nodes to {peer.name}, {what}", rates, 0.9, 1.1)


def valkey(session: Session) -> None:
    """Three nodes with default settings are compared with one {peer} with `appendfsync always`, and
    with three Valkeys: a primary and two replicas, whose clients wait for two disk syncs with
    `WAITAOF`. Clients connect to the leader and use 100,000 random keys with random 256-byte
    values. Skein's reads are linearizable. The "bare loop", a minimal server that answers without
    parsing or storing anything, shows the machine's limit.

    For one client the bare loop is a chain of four processes that only sync and forward, and its rate is that
    of its median. The clients of the three Valkeys end each pipeline with `WAIT 1 0` and `WAITAOF 1 1 0`.
    Without the `WAIT`, a lone client waits up to a second for each write. For the row with leases, three other
    nodes have `--lease-drift-ppm 500 --read-level lease`. The second table has the CPU time for one command, in
    microseconds."""
    release = session.release(LAST_RELEASE)
    with (servers.skein(session, 3, ()) as ours, servers.valkey(session) as peer, servers.bare(session) as loop,
          servers.skein(session, 3, (), release) as old, servers.replicated_valkey(session) as replicated):
        readers = {"ours": ours.warm(), "peer": peer.warm(), "bare": loop}
        setups = readers | {"old": old.warm()} | ({"replicated": replicated.warm()} if replicated else {})
        rows = session.table("command", "Skein, per second", peer.name, "ratio", "three Valkeys", "ratio", "bare loop")
        costs = session.table("command", "all three nodes", "the busiest node", peer.name, "the busiest of three Valkeys")
        for words, clients, outstanding, target in [
                (SET, 1, 1, (0.55, 0.85)), (SET, 50, 1, (0.85, 1.05)), (SET, 50, 16, (0.9, 1.3)),
                (GET, 50, 1, (0.85, 1.1)), (GET, 50, 16, None)]:
            def measure(name: str) -> Run:
                if name == "bare" and clients == 1:
                    return bare_chain(session)
                seconds = session.form.seconds / (6 if name == "bare" else 1)
                # The bare loop counts the asterisks that begin commands, so its values must have none.
                sent = [word.replace("{random-body}", "{body}") if name == "bare" else word for word in words]
                return setups[name].load(*sent, *shape(clients, outstanding), seconds=seconds)

            runs = session.precise_turns(list(setups if words is SET else readers), measure, also="replicated")
            what, rates = f"{words[0]} {clients}x{outstanding}", ratios(runs["ours"], runs["peer"])
            session.headline(what, f"one {peer.name}", rates)
            rows.append([what, mean(runs["ours"]), mean(runs["peer"]), estimate(rates),
                         *servers.compare_replicated(session, what, runs), mean(runs["bare"])])
            costs.append([what, mean(runs["ours"], "cpu_us"),
                          *(mean(runs.get(name), "busiest_us") for name in ("ours", "peer", "replicated"))])
            if target:
                session.target(f"three nodes to {peer.name}, {what}", rates, *target)
            if words is SET:
                session.target(f"{what}, to release {LAST_RELEASE}", ratios(runs["ours"], runs["old"]), AS_RELEASED, 1)
        lease_reads(session, peer, loop, rows, costs)


def flags(session: Session) -> None:
    """By default a node has one shard for each core. Here three such nodes share the machine, beside
    three nodes with `--shards 1`. The load is that of the comparison with Valkey."""
    with servers.skein(session, 3, ()) as default, servers.skein(session, 3) as single:
        setups = {"default": default.warm(), "single": single.warm()}
        rows = session.table("command", "rate, to `--shards 1`", "CPU per command, to `--shards 1`")
        for words, outstanding in (SET, 16), (GET, 1):
            runs = session.turns(list(setups), lambda name: setups[name].load(*words, *shape(50, outstanding)))
            what, rates = f"{words[0]} 50x{outstanding}", ratios(runs["default"], runs["single"])
            rows.append([what, spread(rates), spread(ratios(runs["default"], runs["single"], "cpu_us"))])
            session.target(f"default flags to --shards 1, {what}", rates, 0.9, 1.0)


def types(session: Session) -> None:
    """50 clients with 16 outstanding commands each add elements of 20 bytes, drawn from a million, to
    one key that is empty at the start of a turn. The rate is that of three nodes. The CPU time is
    that of a single node, which like {peer} syncs every write and has no replica."""
    with (servers.skein(session, 3, ()) as three, servers.skein(session, 1) as one,
          servers.valkey(session) as peer):
        setups = {"three": three, "peer": peer, "one": one}
        rows = session.table("command", "three nodes, per second", peer.name, "ratio",
                             "one node, CPU us", peer.name, "ratio")
        for what, words in TYPES.items():
            def measure(name: str) -> Run:
                run = setups[name].load(*words, "--keys", "1000000", *shape(50, 16))
                setups[name].call("FLUSHALL")
                setups[name].settle()
                return run

            runs = session.turns(list(setups), measure)
            rates, costs = ratios(runs["three"], runs["peer"]), ratios(runs["one"], runs["peer"], "cpu_us")
            rows.append([what, mean(runs["three"]), mean(runs["peer"]), estimate(rates),
                         mean(runs["one"], "cpu_us"), mean(runs["peer"], "cpu_us"), estimate(costs)])
            if what in ("LPUSH", "HSET", "SADD", "ZADD"):
                session.target(f"three nodes to {peer.name}, {what} 50x16", rates, 0.6, 1.0)
            if what in ("SADD", "ZADD"):
                session.target(f"one node to {peer.name}, CPU per {what}", costs, 1.2, 0.8)


def restart_peak(session: Session, key_count: int, has_checkpoint: bool) -> tuple[float, float]:
    """Returns the peak of a node's resident memory after a crash, and what it had while serving."""
    words = b"SET", b"key:%012d", b"v" * 300
    with servers.skein(session, 1) as server:
        server.fill(key_count, *words)
        if has_checkpoint:
            server.call("SAVE")
            server.fill(key_count * 2 // 5, *words)
        server.settle()
        serving = status_bytes(server.pids()[0], "VmRSS")
        server.group.kill(1)
        server.group.start(1)
        servers.peers.until(lambda: server.group.ask(1, "DBSIZE") == key_count, "the log is replayed")
        server.settle()
        return status_bytes(server.pids()[0], "VmHWM"), serving


def memory(session: Session) -> None:
    """A new node and a new {peer} are loaded with {keys:,} keys of 16 bytes with values of 20
    bytes, in random order. The peak is the maximum resident memory, excluding Valkey's forked
    child. The other figures are the growth of `used_memory`, and each collection has {elements:,}
    elements of 20 bytes. The last column is the size of the data alone.

    The restarts follow a crash of a node with values of 300 bytes, whose log holds either all of
    them, or two fifths after a checkpoint."""
    keys, elements = (2_000_000, 200_000) if session.form.is_real else (20_000, 5000)
    session.result.values.update(keys=keys, elements=elements)
    element = b"element:%012d"
    loads = [("a key", keys, 36, (b"SET", b"key:%012d", b"v" * 20)),
             ("an element of a list", elements, 20, (b"LPUSH", b"list", element)),
             ("a field of a hash", elements, 23, (b"HSET", b"hash", element, b"xxx")),
             ("a member of a set", elements, 20, (b"SADD", b"set", element)),
             ("a member of a sorted set", elements, 28, (b"ZADD", b"sorted", b"1.5", element)),
             ("an entry of a stream", elements, 41, (b"XADD", b"stream", b"*", b"field", element))]

    def measure(server: Server) -> tuple[list[float], float]:
        sizes, peak = [], 0
        for _, count, _, words in loads:
            before = server.used_memory()
            server.fill(count, *words)
            server.settle()
            peak = peak or status_bytes(server.pids()[0], "VmHWM")
            if server.name == "Skein":
                server.call("SAVE")  # a checkpoint that still runs would keep old pages alive
            elif words[0] == b"SET":
                # Valkey holds two tables while it rehashes, and each lookup moves a part of the old one.
                server.fill(count, b"EXISTS", words[1])
            sizes.append((server.used_memory() - before) / count)
        if min(sizes) <= 0:
            raise Failed(f"{server.name} has freed the memory of one load during the next, so the sizes are wrong")
        if server.call("DBSIZE") != keys + len(loads) - 1:
            raise Failed(f"{server.name} has lost keys")
        return sizes, peak / 1e6

    with servers.skein(session, 1) as server:
        sizes, peak = measure(server)
    with servers.valkey(session) as peer:
        peer_sizes, peer_peak = measure(peer)
    rows = session.table("memory", "Skein", peer.name, "ratio", "data")
    rows.append(["peak while the keys are loaded, MB", number(peak), number(peer_peak),
                 number(peak / peer_peak), number(keys * 36 / 1e6)])
    for (what, _, payload, _), size, other in zip(loads, sizes, peer_sizes, strict=True):
        rows.append([f"{what}, bytes", number(size), number(other), number(size / other), str(payload)])
    session.target(f"memory per key, to {peer.name}", [sizes[0] / peer_sizes[0]], 1.2, 0.9)
    session.target(f"peak resident memory, to {peer.name}", [peak / peer_peak], 1.6, 1.1)

    megabytes = 300 if session.form.is_real else 10
    rows, factors = session.table("restart", "peak, MB", "while serving, MB", "ratio"), []
    for what, has_checkpoint in ("from the log", False), ("from a checkpoint and the log", True):
        highest, serving = restart_peak(session, megabytes * 1_000_000 // 316, has_checkpoint)
        factors.append(highest / serving)
        rows.append([f"{megabytes} MB {what}", number(highest / 1e6), number(serving / 1e6), number(factors[-1])])
    session.target(f"resident memory at a restart, to that while serving, with {megabytes} MB of data",
                   [max(factors)], 1.3, 1.1)


def await_calm_disk(session: Session) -> None:
    """The kernel would otherwise write other programs' files, such as a build's, in the middle of a
    turn, which stalls the log for 100 ms. And the nodes free an old log in steps."""
    os.sync()
    for _ in range(100):
        before = shutil.disk_usage(session.folder).used
        time.sleep(0.1)
        if abs(shutil.disk_usage(session.folder).used - before) < 1 << 20:
            return


def checkpoints(session: Session) -> None:
    """Three nodes hold {keys:,} values of 1,000 bytes. 200 clients overwrite them in an open loop at
    {rate} a second, half of what they reach in a closed loop, and latency counts from when a SET was
    due. In one turn all three nodes get `SAVE` and write a checkpoint to the one disk at once, which
    takes {seconds} s. The turn without a checkpoint is as long, and begins when the old log
    has been deleted. These turns are long, so they end early when a majority of them agree within a
    factor of 1.5; this run had {turns}. A virtual disk can stall for 100 ms even under a bare loop of
    small writes. One such stall decides a turn's p99.9, with or without a checkpoint."""
    keys = 1_000_000 if session.form.is_real else 10_000
    words = ("SET", "key:{key}", "{body}", "--size", "1000", "--keys", str(keys), *shape(200, 1))
    lengths: list[float] = []
    only_on_request = ("--checkpoint-log-bytes", "64G", "--command-timeout-ms", "60s")
    with servers.skein(session, 3, ("--shards", "1", *only_on_request)) as server:
        server.fill(keys, b"SET", b"key:%012d", b"v" * 1000)
        await_calm_disk(session)
        rate = int(server.load(*words, seconds=3 * session.form.seconds)["per_sec"] / 2)

        def save_everywhere() -> None:
            time.sleep(0.3)  # the generator connects
            with ThreadPoolExecutor(3) as pool:
                list(pool.map(lambda node: server.call("SAVE", node=node), (1, 2, 3)))

        def measure(name: str) -> Run:
            await_calm_disk(session)
            if name == "without":
                return server.load(*words, f"--rate={rate}", seconds=lengths[-1])
            run = server.load(*words, f"--rate={rate}", seconds=600, during=save_everywhere)
            lengths.append(run["end_s"])
            return run

        def is_decided(runs: dict[str, Runs]) -> bool:
            """The median of all turns would lie among these, whatever the others gave."""
            so_far = ratios(runs["during"], runs["without"], "p999_ms")
            return 2 * len(so_far) > session.form.long_repeats and max(so_far) <= 1.5 * min(so_far)

        runs = session.turns(["during", "without"], measure, is_decided)
    session.result.values.update(keys=keys, rate=number(rate), seconds=median(runs["during"], "end_s"),
                                 turns=len(runs["during"]))
    rows = session.table("latency of SET", "during checkpoints, ms", "without, ms", "ratio")
    for what, figure in ("median", "p50_ms"), ("p99", "p99_ms"), ("p99.9", "p999_ms"):
        slowdown = ratios(runs["during"], runs["without"], figure)
        rows.append([what, median(runs["during"], figure), median(runs["without"], figure), spread(slowdown)])
    session.target("p99.9 of SET during checkpoints of 1 GB, to without", slowdown, 3, 1.5)


def scaling(session: Session) -> None:
    """`bench/scaling` sends SET with 256 bytes to 100,000 random keys, unless a row says otherwise. A
    row with a ratio is compared with the nearest row above it that has none. CPU is that of all
    server processes. Nodes that share the machine have one shard each."""
    usage = output(ROOT / "bench/scaling", "--help")
    offered = re.findall(r"\w+", usage.split("\n  LINE")[1].split("\n\n")[0])
    # The page has Valkey elsewhere, and no comparison with an older commit.
    left_out = ("peer", "before", "shards_before", "disk", "move", "idle")
    words = [line for line in offered if line not in left_out] + ["move"]
    words += [f"{flag}=" for flag in set(re.findall(r"--before[\w-]*", usage))]
    text = output(ROOT / "bench/scaling", "--skein", session.program("skein"), "--seconds",
                  session.form.seconds, "--repeats", session.form.repeats, *words,
                  statuses=(0, 1), with_errors=True)
    header, *lines = [[cell.strip() for cell in line.split("|")[1:-1]]
                      for line in text.splitlines() if line.startswith("| ")]
    # Its exit status does not tell a missed floor from a failure.
    if not any("keys move" in cells[0] for cells in lines):
        raise Failed(f"bench/scaling stopped early:\n{text}")
    kept = [i for i, name in enumerate(header) if name not in ("generator's", "floor", "goal", "reached")]
    rows = session.table(*(header[i] for i in kept))
    for cells in lines:
        row = dict(zip(header, cells, strict=True))
        rows.append([cells[i] if header[i] in ("setup", "ratio") else cells[i].split()[0] for i in kept])
        if row["floor"]:
            session.target(f"{row['setup']}, {row['ratio'].split()[0]}", [float(row["ratio"].split()[1])],
                           float(row["floor"]), float(row["goal"]))


def lmdb(session: Session) -> None:
    """{keys:,} random keys have values of 256 bytes. The "table" columns measure the table alone, in
    one run. The "node" columns measure one node that has every key and syncs its log, with 50
    clients and 16 outstanding commands each. LMDB's file fits in the page cache."""
    keys = int(2_000_000 * session.form.scale)
    session.result.values["keys"] = keys
    rows = session.table("store", "table: put/s", "get/s", "resident MiB", "node: SET/s", "GET/s")
    for store in "memory", "lmdb":
        cells = output(session.program("bench/bench_store"), "--store", store, "--keys", keys,
                       "--seconds", 600, "--dir", session.folder / store).split()
        with servers.skein(session, 1, ("--shards", "1", "--store", store)) as server:
            server.fill(keys, b"SET", b"key:%012d", b"v" * 256)
            loads = {"SET": SET[:-1], "GET": GET[:-1]}
            runs = session.turns(list(loads), lambda name: server.load(*loads[name], str(keys), *shape(50, 16)))
        rows.append([store, *(number(float(cells[i])) for i in (2, 4, 6)), median(runs["SET"]), median(runs["GET"])])


class Collector(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")


def tracing(session: Session) -> None:
    """One node gets SET from 50 clients. The collector is a Python thread on the same cores."""
    with (ThreadingHTTPServer(("127.0.0.1", 0), Collector) as collector,
          socket.create_server(("127.0.0.1", 0)) as silent, ExitStack() as stack):
        threading.Thread(target=collector.serve_forever, daemon=True).start()
        stack.callback(collector.shutdown)
        sampled = {"OTEL_EXPORTER_OTLP_ENDPOINT": f"http://127.0.0.1:{collector.server_port}"}
        setups = {}
        for name, variables in {
            "off": {},
            "1 % sampled": sampled | {"OTEL_TRACES_SAMPLER": "traceidratio", "OTEL_TRACES_SAMPLER_ARG": "0.01"},
            "all sampled": sampled,
            "all sampled, and the collector never answers": {
                "OTEL_EXPORTER_OTLP_ENDPOINT": f"http://127.0.0.1:{silent.getsockname()[1]}"},
        }.items():
            with patch.dict(os.environ, variables):
                setups[name] = stack.enter_context(servers.skein(session, 1)).warm()
        runs = session.turns(list(setups), lambda name: setups[name].load(*SET, *shape(50, 1)))
    rows = session.table("tracing", "rate, to off", "p99, to off", "CPU per SET, to off")
    for name in list(setups)[1:]:
        rows.append([name, *(spread(ratios(runs[name], runs["off"], figure))
                             for figure in ("per_sec", "p99_ms", "cpu_us"))])
