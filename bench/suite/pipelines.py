# SPDX-License-Identifier: Apache-2.0
"""What pipelines reach, on partitions and over long links, and what an idle client costs."""

import os
import resource
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing
from dataclasses import replace

from . import long_link, servers
from .contention import partitioned
from .servers import GET, LAST_RELEASE, SET, Server, peers, shape
from .session import Failed, Run, Session, Skipped, estimate, mean, median, number, ratios, spread, status_bytes

UNIT_COUNT = 1000
LAST_REPLY = b"$4\r\nlast\r\n"
COUNTER = ("local count = redis.call('incr', KEYS[1]) "
           "if count == 1 then redis.call('expire', KEYS[1], 3600) end return count")
Unit = Sequence[Sequence[str]]  # commands, in which # stands for the unit's number
# With the floor and the goal of 8 partitions, relative to none.
UNITS: dict[str, tuple[Unit, tuple[float, float] | None]] = {
    "SET": ([("SET", "text:#", "v" * 100)], None),
    "MULTI, INCR, EXPIRE, EXEC": ([("MULTI",), ("INCR", "count:#"), ("EXPIRE", "count:#", "3600"), ("EXEC",)], None),
    "a script with one key": ([("EVAL", COUNTER, "1", "limit:#")], (0.15, 0.6)),
    "SET with PUBLISH": ([("SET", "text:#", "#"), ("PUBLISH", "news", "#")], (0.15, 0.6)),
    "MSET of three keys": ([("MSET", "x:#", "1", "y:#", "2", "z:#", "3")], (0.05, 0.3)),
}
VALUE_BYTES = 4096
NEAR_MS, FAR_MS = 40, 300
STATE_BYTES = 800_000_000  # times the form's scale
IDLE_COUNT, IDLE_SECONDS = 5000, 4


def encode(words: Sequence[str]) -> bytes:
    return (f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words)).encode()


def pipeline_of(unit: Unit) -> bytes:
    commands = [[word.replace("#", str(n)) for word in words] for n in range(UNIT_COUNT) for words in unit]
    return b"".join(map(encode, [*commands, ["ECHO", "last"]]))


def repeat(server: Server, pipeline: bytes) -> Run:
    """Parsing the replies in Python would take longer than making them, so it only looks for errors."""
    with closing(server.group.client(server.node())) as client:
        began, count = time.monotonic(), 0
        while time.monotonic() < began + server.session.form.seconds / 2:
            client.socket.sendall(pipeline)
            replies = bytearray(b"\n")
            while not replies.endswith(LAST_REPLY):
                if not (received := client.socket.recv(1 << 18)):
                    raise Failed(f"{server.name} has closed the connection")
                replies += received
            if (at := replies.find(b"\n-")) >= 0:
                raise Failed(f"{server.name}: {bytes(replies[at + 1:at + 200])!r}")
            count += UNIT_COUNT
        run = {"per_sec": count / (time.monotonic() - began)}
    server.settle()
    return run


def mixes(session: Session) -> None:
    rows = session.table("unit", "Valkey, per second", "three nodes", "to Valkey", "8 partitions", "to none")
    with (servers.valkey(session) as peer, servers.skein(session, 3) as whole,
          partitioned(session, session.program("skein")) as divided):
        setups = {"peer": peer, "whole": whole, "divided": divided}
        for what, (unit, target) in UNITS.items():
            pipeline = pipeline_of(unit)
            runs = session.turns(list(setups), lambda name: repeat(setups[name], pipeline))
            to_peer, to_whole = ratios(runs["whole"], runs["peer"]), ratios(runs["divided"], runs["whole"])
            rows.append([what, median(runs["peer"]), median(runs["whole"]), spread(to_peer),
                         median(runs["divided"]), spread(to_whole)])
            if unit[0] == ("MULTI",):
                session.target("one client's pipelined MULTI blocks, to Valkey", to_peer, 0.4, 1)
            if target:
                session.target(f"{what}, 8 partitions to none", to_whole, *target)


def ordered_pipelines(session: Session) -> None:
    """Three nodes with one shard each have 8 partitions, and their clients send pipelines of 16 commands
    on 100,000 random keys with 256 bytes each. Those keep their order, as they do not with
    `--unordered-pipelines`. A mixed pipeline alternates between SET and GET. The second table divides
    its CPU time on all three nodes by that with `--unordered-pipelines`."""
    mixed = (*SET[:3], "{then}", *GET[:2], *SET[3:])
    rows = session.table("load", "per second", f"rate, to {LAST_RELEASE}", f"CPU per command, to {LAST_RELEASE}")
    with (partitioned(session, session.program("skein")) as ours,
          partitioned(session, session.release(LAST_RELEASE)) as old):
        setups = {"ours": ours.warm(), "old": old.warm()}
        for what, words, width in ("SET", SET, 1), ("GET", GET, 1), ("mixed", mixed, 2):
            for where, is_spread, clients in ("one node", False, 50), ("all nodes", True, 60):
                runs = session.precise_turns(list(setups), lambda name: replace(setups[name], is_spread=is_spread).load(
                    *words, *shape(clients, 16 // width)))
                rates = ratios(runs["ours"], runs["old"])
                commands = [{"per_sec": run["per_sec"] * width} for run in runs["ours"]]
                name = f"{what} {clients}x16 through {where}"
                rows.append([name, mean(commands), estimate(rates),
                             estimate(ratios(runs["ours"], runs["old"], "cpu_us"))])
                session.target(f"{name} on 8 partitions, to {LAST_RELEASE}", rates, 0.9, 1)
        with partitioned(session, session.program("skein"), flags=["--unordered-pipelines"]) as unordered:
            orders = {"ordered": ours, "unordered": unordered.warm()}
            runs = session.precise_turns(list(orders), lambda name: orders[name].load(*mixed, *shape(50, 8)))
    costs = ratios(runs["ordered"], runs["unordered"], "cpu_us")
    session.table("load", "CPU per command, to unordered").append(["mixed 50x16", estimate(costs)])
    session.target("CPU of mixed ordered pipelines, to unordered ones", costs, 1, 0.8)


def stream_sets(nodes: long_link.Cluster) -> Run:
    with nodes.beside(nodes.leader()) as server:
        run = server.load("SET", "key:{key}", "{body}", f"--size={VALUE_BYTES}", "--keys=10000",
                          *shape(1, 4096), seconds=3 * server.session.form.seconds)
    return {"mb_per_sec": run["per_sec"] * VALUE_BYTES / 1e6}


def long_links(session: Session) -> None:
    rows = session.table("transfer", "round trip, ms", "MB/s", "plain TCP", "ratio")
    key_count = int(STATE_BYTES * session.form.scale) // VALUE_BYTES
    state_bytes = key_count * VALUE_BYTES
    session.result.values["state_mb"] = round(state_bytes / 1e6)

    def compare(what: str, ms: int, own: Callable[[], Run], turn_count: int) -> tuple[list[float], list[float]]:
        def plain() -> Run:
            return nodes.plain_tcp(nodes.leader(), follower(), state_bytes)

        runs = session.turns(["own", "plain"], lambda name: own() if name == "own" else plain(),
                             lambda runs: len(runs["own"]) >= turn_count)
        shares = ratios(runs["own"], runs["plain"], "mb_per_sec")
        rows.append([what, str(ms), *(median(one, "mb_per_sec") for one in runs.values()), spread(shares)])
        return [run["mb_per_sec"] for run in runs["own"]], shares

    def follower() -> int:
        return nodes.leader() % len(long_link.NODES) + 1

    with long_link.cluster(session, NEAR_MS) as nodes:
        rates, _ = compare("one client's SETs", NEAR_MS, lambda: stream_sets(nodes), session.form.long_repeats)
        session.target(f"one client's SETs of 4 KiB at {NEAR_MS} ms, MB/s", rates, 10, 50)
    with long_link.cluster(session, 0) as nodes:
        with nodes.beside(nodes.leader()) as server:
            server.fill(key_count, b"SET", b"key:%012d", b"v" * VALUE_BYTES)
            server.call("SAVE")
            server.settle()
        nodes.set_round_trip(FAR_MS)
        _, shares = compare("an emptied follower", FAR_MS,
                            lambda: nodes.refill(follower(), key_count, state_bytes),
                            session.form.long_repeats // 2)
        session.target(f"an emptied follower catches up at {FAR_MS} ms, to plain TCP", shares, None, 0.8)


def idle_bytes(server: Server) -> float:
    (pid,) = server.pids()
    node = server.node()

    def open_clients(stack: ExitStack, count: int) -> int:
        for n in range(count):
            client = stack.enter_context(closing(server.group.client(node)))
            if isinstance(reply := client("GET", f"key:{n}"), peers.Error):
                raise Failed(f"{server.name}: {reply}")
        time.sleep(IDLE_SECONDS if server.session.form.is_real else 0)
        return status_bytes(pid, "VmRSS")

    count = IDLE_COUNT if server.session.form.is_real else 100
    with ExitStack() as stack:
        # The first clients also pay for what a server sets up once.
        before = open_clients(stack, count // 10)
        after = open_clients(stack, count)
    return max(after - before, 1) / count


def idle_clients(session: Session) -> None:
    with servers.skein(session, 1) as own, servers.valkey(session) as peer:
        sizes = [idle_bytes(own), idle_bytes(peer)]
    session.table("memory", "Skein", "Valkey", "ratio").append(
        ["an idle client, KiB", *(number(size / 1024) for size in sizes), number(sizes[0] / sizes[1])])
    session.target("memory of an idle client, to Valkey's", [sizes[0] / sizes[1]], None, 2, at_most=True)


def pipelines(session: Session) -> None:
    """One client writes 1,000 units, reads all replies, and repeats that. It uses one {peer} that
    syncs every write, the leader of three nodes, or one of three nodes with 8 partitions. In the second
    table `skein netem` delays the packets, of 9,000 bytes, between all three nodes. A client beside the
    leader sends pipelines of 4,096 SETs of 4 KiB. A follower starts without its directory, and is timed
    until it has joined and loaded {state_mb} MB. Plain TCP sends as much to one host, with the kernel's
    default settings. The last table is the growth of resident memory with 5,000 clients that have each
    sent one GET."""
    if os.geteuid() != 0:
        raise Skipped("it needs root")
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    mixes(session)
    long_links(session)
    idle_clients(session)
