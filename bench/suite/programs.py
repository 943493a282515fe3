# SPDX-License-Identifier: Apache-2.0
"""The sections whose programs take their own turns, and only need their output put in a table."""

import json
import math
import os
import re
import statistics
from typing import Any

from .session import ROOT, Failed, Session, Skipped, number, output


def report(session: Session, name: str, *arguments: object) -> list[Any]:
    text = output(session.program(f"bench/{name}"), "--json", *arguments)
    return [json.loads(line) for line in text.splitlines()]


def matches(pattern: str, text: str) -> list[list[str]]:
    rows = [list(match.groups()) for match in re.finditer(pattern, text, re.MULTILINE)]
    if not rows:
        raise Failed(f"this output has no figures:\n{text}")
    return rows


def log(session: Session) -> None:
    """The log is compared with fio doing the same durable writes. fio has its default small pages,
    while the log writes from a huge page.
    The Raft core runs three nodes in one process without a disk, on entries of 256 bytes that
    are encoded in batches of 16."""
    form = session.form
    rows = session.table("measures", "result")
    wal = report(session, "bench_wal_log", "--dir", session.folder, "--seconds", max(form.seconds / 2, 0.1))[0]
    for size, name in ("4 KiB", "block_4k"), ("64 KiB", "blocks_64k"):
        rows.append([f"append and sync of {size}, to fio's rate", number(wal[f"{name}_ours"] / wal[f"{name}_fio"])])
    for row in report(session, "bench_raft", "--seconds", form.seconds / 4):
        if (row["messages"], row["entry_bytes"], row["batch"]) == ("encoded", 256, 16):
            rows.append(["the Raft core, entries per second", number(row["entries_per_s"])])
    groups = 1000 if form.is_real else 20
    for row in report(session, "bench_hosts", "--groups", groups, "--writes", 10 * groups, "--seconds",
                      math.ceil(4 * form.seconds), "--dir", session.folder):
        rows.append([f"CPU of a process with {groups:,} idle Raft groups, {row['how']}, %",
                     number(max(row["cpu_percent"]))])


def runtime(session: Session) -> None:
    """Each program takes turns with libuv, fio, or a bare loop that makes only the necessary system
    calls."""
    form = session.form
    rows = session.table("measures", "result")
    fiber = report(session, "bench_fiber", "--parked", int(200_000 * form.scale))[0]
    rows.append(["a switch between fibers, through the scheduler, ns", number(fiber["switch_ns"])])
    rows.append(["memory of a suspended fiber, with page tables, bytes", number(fiber["parked_bytes"])])
    shards = report(session, "bench_shards", 1 if form.is_real else 500)[0]
    rows.append(["a call to another shard and back, to passing a cache line", number(shards["call_ratio"])])
    rows.append(["waking a shard, to waking a thread through an eventfd", number(shards["wake_ratio"])])
    rows.append(["passing a cache line there and back, which depends on where the host runs the processors, ns",
                 f"{number(shards['line_ns'])} ({number(shards['line_ns_min'])}-{number(shards['line_ns_max'])})"])
    rows.append(["messages to another shard, in that time", number(shards["messages_per_line"])])
    rows.append(["messages to another shard, per second", number(shards["messages_per_second"])])
    cases = report(session, "echo", "--seconds", form.seconds / 5, "--repeats", form.long_repeats, "--idle", 0)[0]["cases"]
    cost = {(case["server"], case["connections"]): case["cpu_us"] for case in cases}
    for count in sorted({count for _, count in cost}):
        rows.append([f"CPU per echo of 64 bytes with {count:,} open, to libuv and to a bare loop",
                     ", ".join(number(cost["ours", count] / cost[peer, count]) for peer in ("libuv", "bare"))])
    files = report(session, "bench_file", "--dir", session.folder, "--seconds", form.seconds / 3,
                   "--repeats", form.long_repeats, "--file-mib", math.ceil(512 * form.scale))[0]
    rows.append(["random reads of 4 KiB, to fio's rate", number(files["cases"][0]["ratio"])])
    rows.extend(file_calls(session))


def file_calls(session: Session) -> list[list[str]]:
    rounds = [report(session, "bench_shares", session.folder, session.form.scale)
              for _ in range(session.form.long_repeats)]
    what = "the slowest `critical` read beside stores of 32 MiB in `idle`, to that beside small ones"
    ratios = [lines[-1]["large_ms"] / lines[-1]["small_ms"] for lines in rounds]
    session.target(what, ratios, 2, 1.2)
    rows = [[what, number(statistics.median(ratios))]]
    goals = {"io_uring": (0.35, 0.4, 0.7), "epoll": (0.5, 0.8, 0.8)}
    for index, line in enumerate(rounds[0][:-1]):
        what = f"CPU for {line['call']}, to libuv's"
        medians = []
        for way in "io_uring", "epoll", "bare":
            ratios = [lines[index][way] / lines[index]["libuv"] for lines in rounds]
            medians.append(number(statistics.median(ratios)))
            if way in goals:
                session.target(f"{what}, on {way}", ratios, None, goals[way][index], at_most=True)
        rows.append([f"{what}: io_uring, epoll and a bare loop", ", ".join(medians)])
    return rows


def overload(session: Session) -> None:
    """A service gets three times the requests that it can answer. Goodput counts the replies that
    arrive within 50 ms, and the peak is the best goodput without overload."""
    result = report(session, "bench_overload", "--seconds", max(session.form.seconds / 2, 0.1),
                    "--repeats", session.form.long_repeats)[0]
    rows = session.table("protection", "goodput, to the peak")
    for name, title in (("neither", "none"), ("breaker", "a circuit breaker in the clients"),
                        ("pressure", "a bounded queue in the server"), ("both", "both")):
        rows.append([title, number(result[f"{name}_of_peak"])])
    session.target("goodput under overload, to the peak", [result["both_of_peak"]], None, 0.8)


def splice(session: Session) -> None:
    """A proxy's CPU per message with `skein_socket_splice`, to that with a receive and a send."""
    program = session.program("bench/bench_splice")
    columns = {backend: matches(r"^ *(\d+) +\S+ +\S+ +(\S+)$", output(program, backend))
               for backend in ("io_uring", "epoll")}
    rows = session.table("bytes", *columns)
    for (size, first), (_, second) in zip(*columns.values(), strict=True):
        rows.append([f"{int(size):,}", first, second])


def generator(session: Session) -> None:
    """The generator sends SET with 256 bytes to Redis over 50 connections, and each has one core. The
    open loop gets the rate that redis-benchmark reached. In the second table Redis is frozen for 1 s
    of a 4 s run, which only an open loop shows in its percentiles."""
    session.program("skein")
    text = output(ROOT / "bench/kit", session.build, "generator", "pause")
    rows = session.table("generator", "CPU per request, us", "per second")
    for name, cost, rate in matches(r"^(.*?) +(\S+) us of CPU.*, (\d+) a second", text):
        rows.append([name if "redis" in name else f"`skein bench`, {name}", cost, number(float(rate))])
    session.table("latency, ms", "p50", "p90", "p99", "p99.9", "max").extend(
        matches(r"^(.*?) +p50 (\S+) ms, p90 (\S+) ms, p99 (\S+) ms, p999 (\S+) ms, max (\S+) ms", text))


def emulator(session: Session) -> None:
    """ping and iperf3 measure an emulated link. Its rate counts IP packets, of which TCP's payload is
    96.5 %. In the second table three regions are 40, 80 and 120 ms apart, and one client is beside
    the leader."""
    if os.geteuid() != 0:
        raise Skipped("it needs root")
    session.program("skein")
    text = output(ROOT / "bench/kit", session.build, "link", "regions")
    session.table("set", "measured").extend(matches(r"^(\S.*?=\S+) +([\d.]+ .*?) +[-+][\d.]+ %$", text))
    session.table("the leader's region", "median SET, ms", "its nearest peer, ms").extend(
        matches(r"^leader in (\S+) +p50 (\S+) ms, nearest peer (\d+) ms", text))


def gossip(session: Session) -> None:
    """The production state machine runs on a simulated network with 5 % packet loss and a delay of up
    to 10 ms each way, so the figures do not depend on the machine. After {minutes} quiet minutes, 10
    nodes crash one after another. Traffic includes encryption and IPv4 headers."""
    minutes = session.result.values["minutes"] = 10 if session.form.is_real else 1
    text = output(session.program("bench/bench_gossip"), minutes)
    session.table("nodes", "crash known everywhere: mean", "worst", "healthy nodes declared failed",
                  "bytes/s sent per node").extend(matches(r"^ *(\d+) +\S+ s +(\S+ s) +(\S+ s) +(\d+) +(\d+)$", text))


def hundred_nodes(session: Session) -> None:
    """`skein/partition.h` runs on simulated machines with one shard each and no clients, so the figures
    do not depend on the machine. Traffic is TCP payload without TLS. {facts}."""
    lines = output(session.program("bench/bench_partitions_sim"), 100 if session.form.is_real else 9).splitlines()
    facts = lines[:next(i for i, line in enumerate(lines) if line.startswith("sent by"))]
    session.result.values["facts"] = ". ".join(fact[0].upper() + fact[1:] for fact in facts if fact)
    session.table("sent", "by a data node: mean", "most", "by the root's leader").extend(
        matches(r"^(.*kB\S*) +([\d.]+) +([\d.]+) +([\d.]+)$", "\n".join(lines)))
