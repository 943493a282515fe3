# SPDX-License-Identifier: Apache-2.0
"""A JSON service on PostgreSQL, beside the same on axum and a bare loop on libpq's pipeline."""

import contextlib
import json
import math
import re
import shutil
import signal
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator
from functools import partial
from http.client import HTTPConnection

from .session import ROOT, Failed, Run, Session, Skipped, cpu_seconds, free_port, median, output, pinned, ratios, spread
from .web import built_peer, serving

SKEIN, AXUM, BARE = "Skein, skips_reset", "axum", "bare loop"
SKEIN_RESETTING, AXUM_RESETTING = "Skein, default", "axum, resetting"
AXUM_BUILD = "cargo build --release --locked --target-dir target && mv target/release/server . && rm -r target"
AXUM_SOURCES = [f"bench/web_database/{name}" for name in ("axum.rs", "Cargo.toml", "Cargo.lock")]
FILL = """CREATE TABLE items (id int PRIMARY KEY, name text, price int);
INSERT INTO items SELECT i, md5(i::text), i FROM generate_series(1, 10000) i; ANALYZE items"""
# The path, the number of rows, and the floor and the goal of the rate.
CASES = {"one row": ("/one", 1, 1.0, 1.4), "twenty rows": ("/page", 20, 0.95, 1.3)}
CPU_FLOOR, CPU_GOAL = 0.9, 0.5
RESETTING_FLOOR, RESETTING_GOAL = 1.1, 0.9


@contextlib.contextmanager
def postgres() -> Iterator[tuple[str, int]]:
    """Yields the URL and the process id of a private server on the second core."""
    port = free_port()
    url = f"postgresql://app:p%40ss%2Fword@127.0.0.1:{port}/app?sslmode=disable"
    # The server gives up root, and may not reach the session's folder then.
    with tempfile.TemporaryDirectory(dir="/tmp") as folder, subprocess.Popen(
            pinned(1, ROOT / "tests/db/server", "postgres", folder, port, "-c", "autovacuum=off")) as server:
        try:
            while "accepting" not in output("pg_isready", "-d", url, statuses=range(3), env={"LC_ALL": "C"}):
                if server.poll() is not None:
                    raise Failed("PostgreSQL did not start")
                time.sleep(0.1)
            output("psql", "-X", "-c", FILL, url)
            yield url, server.pid
        finally:
            server.send_signal(signal.SIGINT)


def database_seconds(pid: int) -> float:
    seconds = cpu_seconds(pid)
    for child in output("pgrep", "-P", pid).split():
        with contextlib.suppress(OSError):
            seconds += cpu_seconds(int(child))
    return seconds


def check_reply(port: int, path: str, row_count: int) -> None:
    with contextlib.closing(HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
        connection.request("GET", path)
        reply = json.load(connection.getresponse())
    rows = reply if row_count > 1 else [reply]
    if len(rows) != row_count or any(row["price"] != row["id"] or len(row["name"]) != 32 for row in rows):
        raise Failed(f"{path} gave {reply}")


def measure(session: Session, programs: dict[str, str], database: tuple[str, int], case: str, name: str) -> Run:
    (url, database_pid), (path, row_count, *_) = database, CASES[case]
    port, seconds = free_port(), 2 * math.ceil(session.form.seconds)
    mode = ["reset"] if name in (SKEIN_RESETTING, AXUM_RESETTING) else []
    with serving([programs[name], f"127.0.0.1:{port}", url, *mode], port) as pid:
        check_reply(port, path, row_count)
        before = cpu_seconds(pid), database_seconds(database_pid)
        text = output(*pinned(0, "wrk", "-t1", "-c64", f"-d{seconds}s", f"http://127.0.0.1:{port}{path}"))
        after = cpu_seconds(pid), database_seconds(database_pid)
    count = int((re.findall(r"(\d+) requests in", text) or [0])[0])
    if count == 0 or "Non-2xx" in text:
        raise Failed(f"{name}: requests failed:\n{text}")
    own_us, database_us = (1e6 * (end - begin) / count for begin, end in zip(before, after, strict=True))
    return {"per_sec": count / seconds, "cpu_us": own_us, "database_us": database_us, "total_us": own_us + database_us}


def web_database(session: Session) -> None:
    """Each service reads one random row, or twenty, from a table of 10,000 and answers with JSON. It
    shares one core with `wrk`, which has 64 connections, and PostgreSQL has the other core. With
    `skips_reset`, Skein's service shares connections, and axum has one thread and one tokio-postgres
    connection for all requests. The bare loop uses libpq's pipeline, and neither parses HTTP nor escapes
    text. Where the bare loop misses a floor, its own figure is the floor. Skein's default resets each
    session, so it is compared with axum on deadpool's `Clean` method, each with ten connections. The
    total is the CPU time of the service and of PostgreSQL."""
    if not shutil.which("cargo") or not output(ROOT / "tests/db/server", "postgres", statuses=(0, 1)):
        raise Skipped("it needs Rust and PostgreSQL")
    programs = {SKEIN: session.program("bench/bench_items"),
                AXUM: str(built_peer("axum", AXUM_BUILD, *AXUM_SOURCES)),
                BARE: session.program("bench/bench_items_bare")}
    programs |= {SKEIN_RESETTING: programs[SKEIN], AXUM_RESETTING: programs[AXUM]}
    peers = {name: AXUM_RESETTING if name in (SKEIN_RESETTING, AXUM_RESETTING) else AXUM for name in programs}
    rows = session.table("case", "service", "requests per second", "to axum", "CPU us", "to axum", "PostgreSQL's CPU us",
                         "total to axum")
    with postgres() as database:
        for case, (_, _, floor, goal) in CASES.items():
            runs = session.turns(list(programs), partial(measure, session, programs, database, case))
            rates, costs, totals = ({name: ratios(own, runs[peers[name]], figure) for name, own in runs.items()}
                                    for figure in ("per_sec", "cpu_us", "total_us"))
            for name, own in runs.items():
                rate, cost, total = ("" if name == peers[name] else spread(of[name]) for of in (rates, costs, totals))
                rows.append([case if name == SKEIN else "", name, median(own), rate, median(own, "cpu_us"), cost,
                             median(own, "database_us"), total])
            bare_rate, bare_cost = (round(statistics.median(own[BARE]), 2) for own in (rates, costs))
            session.target(f"JSON from PostgreSQL, {case}: rate to axum", rates[SKEIN], min(floor, bare_rate), goal)
            session.target(f"JSON from PostgreSQL, {case}: CPU to axum", costs[SKEIN], max(CPU_FLOOR, bare_cost), CPU_GOAL)
            session.target(f"JSON from PostgreSQL with resets, {case}: total CPU to axum",
                           totals[SKEIN_RESETTING], RESETTING_FLOOR, RESETTING_GOAL)
