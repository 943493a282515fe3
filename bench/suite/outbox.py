# SPDX-License-Identifier: Apache-2.0
"""A service's outside handlers and exports, beside NATS JetStream."""

import math
import re
import shutil
import statistics
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any
from urllib.request import ProxyHandler, Request, build_opener

from .servers import NODES, peers
from .session import Failed, Run, Runs, Session, Skipped, cpu_seconds, median, output, ratios
from .whole_service import CLIENT_COUNT, QUEUES, Side, nats

KEY_COUNT, PAYLOAD_BYTES, RECORD_COUNT = 1000, 256, 100_000


@contextmanager
def service(session: Session) -> Iterator[Any]:
    program = session.program("bench/bench_outbox")
    with peers.Measured("", 0) as group:
        for n in NODES:
            group.spawn(n, [program, f"--node={n}", f"--peers={group.peers(*NODES)}", f"--data={group.data(n)}",
                            f"--listen={group.address(n)}", f"--http={group.base + 200 + n}", "--shards=1"])
        for n in NODES:
            group.while_running(n, lambda: group.http(n, "GET", "/readyz").status == 200, f"node {n} is ready")
        yield group


def ask(address: str, method: str, path: str) -> int:
    with build_opener(ProxyHandler({})).open(Request(f"http://{address}{path}", method=method), timeout=120) as answer:
        return int(answer.read())


def timed(group: Any, load: Callable[[], int]) -> Run:
    def spent() -> float:
        return sum(cpu_seconds(group.processes[n].pid) for n in NODES)

    before, begun = spent(), time.monotonic()
    count = load()
    return {"per_sec": count / (time.monotonic() - begun), "cpu_us": (spent() - before) * 1e6 / count}


def run_jobs(session: Session, group: Any) -> Run:
    leader, body = group.address(group.leader()), session.folder / "body"
    body.write_text("p" * PAYLOAD_BYTES)
    for n in NODES:
        (session.folder / f"urls{n}").write_text(
            "".join(f"http://{group.address(n)}/jobs/key{key}\n" for key in range(n, KEY_COUNT, len(NODES))))

    def submit(n: int) -> None:
        text = output("h2load", "--h1", f"-c{len(range(n - 1, CLIENT_COUNT, len(NODES)))}",
                      f"-D{math.ceil(session.form.seconds)}", "-i", session.folder / f"urls{n}", "-d", body)
        if not re.search(r" [1-9]\d* 2xx, 0 3xx, 0 4xx, 0 5xx", text):
            raise Failed(f"requests failed:\n{text}")

    def load() -> int:
        with ThreadPoolExecutor(len(NODES)) as pool:
            list(pool.map(submit, NODES))
        return ask(leader, "GET", "/results") - before

    before = ask(leader, "GET", "/results")
    return timed(group, load)


def run_export(group: Any, count: int) -> Run:
    leader = group.address(group.leader())
    ask(leader, "POST", f"/records/{count}")
    return timed(group, lambda: ask(leader, "POST", "/export"))


def compare(session: Session, what: str, loads: dict[str, Callable[[], Run]]) -> dict[str, Runs]:
    runs = session.turns(list(loads), lambda name: loads[name]())
    rows = session.table(what, "per second", "servers' CPU us")
    rows += [[name, median(own), median(own, "cpu_us")] for name, own in runs.items()]
    return runs


def outside_messages(session: Session, group: Any, peer: Side) -> None:
    runs = compare(session, "outside messages", {
        "Skein": lambda: run_jobs(session, group),
        "NATS JetStream": lambda: peer.load("jobs", CLIENT_COUNT),
        "NATS JetStream, fetching ahead": lambda: peer.load("batches", CLIENT_COUNT)})
    ours = runs.pop("Skein")
    faster = max(runs.values(), key=lambda own: statistics.median(run["per_sec"] for run in own))
    session.target("outside messages a second, to a work queue of JetStream", ratios(ours, faster), 1.5, 3)


def exports(session: Session, group: Any, peer: Side) -> None:
    count, stream = int(RECORD_COUNT * session.form.scale), next(QUEUES)
    runs = compare(session, "exported records", {
        "Skein": lambda: run_export(group, count),
        "NATS JetStream": lambda: peer.load("export", count, stream),
        "NATS JetStream, acknowledging every 500th": lambda: peer.load("bulk-export", count, stream)})
    session.target("exported records a second, to a consumer of JetStream",
                   ratios(runs["Skein"], runs["NATS JetStream"]), 1.5, 3)


def outbox(session: Session) -> None:
    """A service in C and NATS {nats} have three nodes each, which sync every write. CPU time is that of all
    three nodes, which for Skein includes the handlers. Messages and records have 256 bytes.

    For outside messages, 50 clients on all nodes submit commands for 1,000 keys, each of which sends a message.
    It counts once its handler's result has been applied. NATS has the work queue of the section `whole-service`,
    and the target counts the faster of its two rates.

    An export drains a backlog in batches of 500, and ends when its last acknowledgement is committed. NATS has a
    durable consumer with three replicas, which fetches 500 records ahead. For the target it acknowledges each
    record without waiting. Its stream keeps the records, whereas Skein deletes them."""
    if not shutil.which("go"):
        raise Skipped("Go is not installed")
    with nats(session) as peer, service(session) as group:
        outside_messages(session, group, peer)
        exports(session, group, peer)
