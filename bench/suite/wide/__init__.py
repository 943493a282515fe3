# SPDX-License-Identifier: Apache-2.0
"""Many features, each at a small and a large size, beside their peers."""

import itertools
import re
import resource
import shutil
import statistics
import subprocess
from contextlib import ExitStack
from dataclasses import dataclass

from ..servers import peers
from ..session import Failed, Runs, Session, Skipped, number, ratios, spread
from . import databases, libraries, protocols, services, stores
from .sides import Bench, Row, in_units

AREAS = [protocols.http, protocols.connections, protocols.messages, libraries.json, libraries.parts, libraries.runtime,
         libraries.messaging, databases.sql, databases.redis, stores.store, stores.etcd_calls,
         services.service, services.python, services.three_nodes, services.tools]
TURN_SHARE = 0.06  # of the form's turn
NAMED_RATIO, NAMED_COUNT, GROWTH_COUNT = 1.5, 6, 10
UNCOUNTED = r"jansson|RSA|C\+\+"
# The worst row that matches a pattern is held to its floor and its goal.
TARGETS = [
    ("SQLite.* batch", 2, 1.1), ("MariaDB.* batch", 3, 1.2), ("SQLite, (reading one|inserting)", None, 2),
    ("PostgreSQL.* blob", 1.5, 1), ("PostgreSQL.* timestamp", 1.2, 1),
    ("JSON, reading structs", 2.5, 1.2), ("JSON, reading a string", 4, 1.5),
    ("JSON, writing doubles", 1.2, 0.6), ("a line of the log", 1.2, 0.5),
    ("a static file", 1.1, 0.6), ("a precompressed file", 1.1, 0.6), ("a gzipped file", 1.1, 0.6),
    ("WebSocket echo.* binary", 1.2, 0.6), ("gRPC .* echo of .* [kM]B", 1.2, 0.6), ("Redis client, .ET of .* [kM]B", 1.2, 0.6),
    ("the store, GET of 1 MB", 1.3, 0.8), ("the store, PUBLISH of 64 kB", 1.3, 0.8), ("the store, .* 50 consumer groups", 1.3, 0.8),
    ("further idle HTTP ", 1.3, 0.95), ("further idle HTTPS", 1.3, 0.8), ("further idle WebSocket", 1, 0.3),
    ("a proxied body of 30 kB", 1.2, 0.8), ("idle server CPU with .* certificates", 3, 1.2)]
DEAR_FLOOR, DEAR_GOAL, CHEAP_FLOOR, CHEAP_GOAL = 15, 0, 60, 115
GROWTH_GOAL = 2


@dataclass
class Measured:
    row: Row
    ours: Runs
    theirs: Runs  # empty without a peer

    def ratios(self) -> list[float]:
        return ratios(self.ours, self.theirs, "cost")

    def ratio(self) -> float:
        return statistics.median(self.ratios())

    def cells(self) -> list[str]:
        both = self.ours, self.theirs
        return [self.row.title(), self.row.peer, *(in_units(cost(runs), self.row.unit) if runs else "" for runs in both),
                spread(self.ratios()) if self.theirs else "",
                *(in_units(max(run["peak"] for run in runs), "B") if runs and runs[0]["peak"] else "" for runs in both)]


def cost(runs: Runs) -> float:
    return statistics.median(run["cost"] for run in runs)


def measure(session: Session, row: Row) -> Measured:
    seconds, ours = TURN_SHARE * session.form.seconds, row.title()
    with ExitStack() as stack:
        turns = {name: stack.enter_context(side) for name, side in ((ours, row.ours), (row.peer, row.theirs)) if side}
        for turn in [] if row.is_long else turns.values():
            turn(0)  # warms it up
        is_once = row.unit == "B"  # memory hardly scatters
        runs = session.turns(list(turns), lambda name: turns[name](seconds), (lambda _: is_once) if is_once or row.is_long else None)
    return Measured(row, runs[ours], runs.get(row.peer, []))


def measure_all(session: Session) -> list[Measured]:
    """A row that fails does not keep the others from running and being printed."""
    results, failed = [], []
    with peers.Measured("", 0) as group:
        bench = Bench(session, group)
        bench.write_certificates()
        for area in AREAS:
            with bench.stack:
                for row in (row for row in area(bench) if re.search(session.rows, row.title())):
                    try:
                        results.append(measure(session, row))
                        print(*results[-1].cells()[:5], sep=" | ", flush=True)
                    except (Failed, AssertionError, OSError, subprocess.SubprocessError) as error:
                        print(f"{row.title()}: {error}", flush=True)
                        failed.append(row.title())
    if failed or not results:
        raise Failed("; ".join(failed) or f"no row matches {session.rows}")
    return results


def report_growth(session: Session, results: list[Measured]) -> None:
    """Between neighbouring sizes. A peer that grows as much shows the machine's caches, and no fault."""
    steps = []
    for feature in dict.fromkeys(result.row.feature for result in results):
        for small, large in itertools.pairwise(result for result in results if result.row.feature == feature):
            job = large.row.size / small.row.size if "{bytes}" in feature else 1
            ours = cost(large.ours) / cost(small.ours) / job
            theirs = cost(large.theirs) / cost(small.theirs) / job if large.theirs else 0
            steps.append((ours / max(theirs, 1), [large.row.title(), f"{small.row.size:,}", number(ours), number(theirs) if theirs else ""]))
    steps.sort(reverse=True)
    session.table("row", "smaller size", "growth of the cost beyond the job's", "the peer's").extend(cells for _, cells in steps[:GROWTH_COUNT])
    for growth, cells in steps[:1]:
        session.target(f"growth: {cells[0]}", [growth], None, GROWTH_GOAL, at_most=True)


def wide(session: Session) -> None:
    """In {count} comparisons of CPU time or memory, Skein costs at most half as much as the
    compared system in {cheap}, and at least twice as much in {dear}. These features are furthest
    behind.

    CPU time includes the kernel and all threads. It is the server's where there is a load, and
    otherwise the client's. Programs that could use more have one shard or one thread, and none is pinned
    or polls. The store has one node, which like Valkey syncs every write, and skein-etcd and etcd have
    three. Memory is the growth of the resident size, 2.5 s after the last request. For idle HTTP
    connections it is the slope between two servers, which are sized for 1,000 and for 10,000. The counts leave out
    jansson's tree and RSA, whose time is spent in other libraries, and the service in C++, whose peer encodes
    nothing. Rows without a peer show only how a cost grows. `--rows PATTERN` measures only some rows."""
    if not shutil.which("go"):
        raise Skipped("Go is not installed")
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    results = measure_all(session)
    ranked = sorted((result for result in results if result.theirs), key=Measured.ratio, reverse=True)
    counted = [result for result in ranked if not re.search(UNCOUNTED, result.row.feature)]
    dear, cheap = sum(result.ratio() >= 2 for result in counted), sum(result.ratio() <= 0.5 for result in counted)
    session.result.values.update(count=len(counted), dear=dear, cheap=cheap)

    worst: dict[str, Measured] = {}
    for result in counted:
        if result.ratio() >= NAMED_RATIO:
            worst.setdefault(result.row.feature, result)
    session.table("feature", "compared with", "cost, Skein/other").extend(
        [result.row.title(), result.row.peer, number(result.ratio())] for result in list(worst.values())[:NAMED_COUNT])
    session.table("row", "peer", "Skein's cost", "the peer's", "ratio", "Skein's peak memory", "the peer's").extend(
        result.cells() for result in [*ranked, *(result for result in results if not result.theirs)])
    for pattern, floor, goal in TARGETS:
        for result in [result for result in ranked if re.search(pattern, result.row.title())][:1]:
            session.target(result.row.title(), result.ratios(), floor, goal, at_most=True)
    if not session.rows:
        session.target(f"rows at least twice as dear as the peer, of {len(counted)}", [dear], DEAR_FLOOR, DEAR_GOAL)
        session.target(f"rows at most half as dear as the peer, of {len(counted)}", [cheap], CHEAP_FLOOR, CHEAP_GOAL)
    report_growth(session, results)
