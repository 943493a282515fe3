# SPDX-License-Identifier: Apache-2.0
"""What a message between partitions gains over a transaction."""

import json
import math
import re
import time
import urllib.request
from typing import Any

from .servers import NODES, peers
from .session import Failed, Run, Session, cpu_seconds, median, output, ratios

CLIENT_COUNT, PARTITION_COUNT = 32, 8
DRAIN_SECONDS_MAX = 60


def count(group: Any, what: str) -> int:
    with urllib.request.urlopen(f"http://{group.address(1)}/{what}", timeout=DRAIN_SECONDS_MAX) as response:
        return int(json.load(response)["count"])


def sell(session: Session, group: Any, way: str) -> Run:
    def spent() -> float:
        return sum(cpu_seconds(group.processes[n].pid) for n in NODES)

    sold_before, cpu_before, begun = count(group, "sold"), spent(), time.monotonic()
    seconds = math.ceil(2 * session.form.seconds)
    text = output("h2load", "--h1", f"-c{CLIENT_COUNT}", f"-D{seconds}", f"http://{group.address(1)}/sell/{way}")
    if not re.search(r"[1-9]\d* 2xx, 0 3xx, 0 4xx, 0 5xx", text):
        raise Failed(f"sales failed:\n{text}")
    while count(group, "indexed") != (sold := count(group, "sold")):
        if time.monotonic() > begun + seconds + DRAIN_SECONDS_MAX:
            raise Failed("the buyers' tickets differ from the event's sales")
        time.sleep(0.01)
    return {"per_sec": (sold - sold_before) / (time.monotonic() - begun),
            "cpu_us": (spent() - cpu_before) * 1e6 / (sold - sold_before)}


def sales(session: Session) -> None:
    """Three nodes with one shard each have 8 partitions, and sync every write. 32 clients buy the seats of one
    event from one node over HTTP/1.1. Each ticket also goes into the index of one of 500 buyers, who are spread
    over all partitions. The time ends when the indexes have every ticket. CPU time is that of all three nodes."""
    program = session.program("bench/bench_sales")
    with peers.Measured("", 0) as group:
        for n in NODES:
            group.spawn(n, [program, f"--node={n}", f"--peers={group.peers(*NODES)}", f"--data={group.data(n)}",
                            f"--listen={group.address(n)}", f"--http={group.base + 200 + n}", "--shards=1",
                            f"--partitions={PARTITION_COUNT}"])
        for n in NODES:
            group.while_running(n, lambda: group.http(n, "GET", "/readyz").status == 200, f"node {n} is ready")
        group.while_running(1, lambda: len(group.api(1, "GET", "partitions")["partitions"]) == PARTITION_COUNT,
                            "the partitions exist")
        runs = session.turns(["message", "transaction"], lambda way: sell(session, group, way))
    rows = session.table("the buyer's index is changed by", "sales per second", "CPU us")
    for way, own in runs.items():
        rows.append([f"a {way}", median(own), median(own, "cpu_us")])
    session.target("sales a second for one event with a message, to those with a transaction",
                   ratios(runs["message"], runs["transaction"]), 5, 20)
