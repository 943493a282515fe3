# SPDX-License-Identifier: Apache-2.0
"""What the typed layer of services costs at run time, and in the compiler."""

import json
import math
import re
import resource
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from .servers import NODES, peers
from .session import ROOT, Failed, Run, Session, cpu_seconds, free_port, median, output, ratios, spread

CLIENT_COUNT, EVENT_COUNT, ORDER_COUNT = 50, 32, 10_000
RELEASE = "0.10.0"


@contextmanager
def holds(session: Session, kind: str) -> Iterator[Any]:
    program = session.program("bench/bench_holds")
    with peers.Measured("", 0) as group:
        for n in NODES:
            group.spawn(n, [program, kind, f"--node={n}", f"--peers={group.peers(*NODES)}", f"--data={group.data(n)}",
                            f"--listen={group.address(n)}", f"--http={group.base + 200 + n}", "--shards=1"])
        for n in NODES:
            group.while_running(n, lambda: group.http(n, "GET", "/readyz").status == 200, f"node {n} is ready")
        yield group


def send_holds(session: Session, group: Any) -> Run:
    def spent() -> float:
        return sum(cpu_seconds(group.processes[n].pid) for n in NODES)

    body, urls = session.folder / "body", session.folder / "urls"
    body.write_text(json.dumps({"buyer": "ann-lee", "ttl_ms": 60000, "seats": [17, 18]}))
    address = group.address(group.leader())
    urls.write_text("".join(f"http://{address}/events/concert-{n % EVENT_COUNT}/orders/order-{n}\n" for n in range(ORDER_COUNT)))
    before = spent()
    text = output("h2load", "--h1", f"-c{CLIENT_COUNT}", f"-D{math.ceil(session.form.seconds)}", "-i", urls, "-d", body,
                  "-H", ":method: PUT", "-H", "content-type: application/json")
    counts = re.search(r"(\d+) 2xx, 0 3xx, 0 4xx, 0 5xx", text)
    if not counts or counts[1] == "0":
        raise Failed(f"requests failed:\n{text}")
    return {"cpu_us": (spent() - before) * 1e6 / int(counts[1])}


def requests(session: Session) -> None:
    with holds(session, "typed") as ours, holds(session, "plain") as plain:
        groups = {"typed": ours, "by hand": plain}
        runs = session.turns(list(groups), lambda name: send_holds(session, groups[name]))
    costs = ratios(runs["typed"], runs["by hand"], "cpu_us")
    session.table("a request in C", "typed, CPU us", "by hand", "ratio").append(
        ["4 rows read and 5 written", median(runs["typed"], "cpu_us"), median(runs["by hand"], "cpu_us"), spread(costs)])
    session.target("CPU of a typed request in C, to one written by hand", costs, 1.3, 1)


def tables(session: Session) -> None:
    def measure(_: str) -> Run:
        with tempfile.TemporaryDirectory() as folder:
            text = output(session.program("bench/bench_typed_table"), "--node=1", f"--peers=1=127.0.0.1:{free_port()}",
                          f"--data={folder}/data", "--command-timeout-ms=60000")
        return {name: float(ns) for name, ns in re.findall(r"^([\w-]+) ([\d.]+)$", text, re.MULTILINE)}

    runs = session.turns(["table"], measure)["table"]
    rows = session.table("a table of numbers in C++", "typed, ns", "bare table", "std::map", "ratio")
    for order in "strided", "shuffled":
        for call, floor, goal in ("put", 3, 1.5), ("get", 2, 1):
            name = f"{call}-{order}"
            costs = [run[name] / run[f"map-{name}"] for run in runs]
            rows.append([f"{call}, {order} keys", *(median(runs, side + name) for side in ("", "bare-", "map-")),
                         spread(costs)])
            session.target(f"{call} of {order} keys in a typed table of numbers, to std::map", costs, floor, goal)


def compiling(session: Session) -> None:
    def spent() -> float:
        return sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])

    def measure(name: str) -> Run:
        before = spent()
        output("c++", "-std=c++17", "-c", "-o", session.folder / "tickets.o", "-I", headers[name],
               ROOT / "bench/typed/tickets.cc", env={"CCACHE_DISABLE": "1"})
        return {"seconds": spent() - before}

    headers = {"now": ROOT / "include", RELEASE: Path(output(ROOT / "tools/build-release", RELEASE).strip()) / "include"}
    runs = session.turns(list(headers), measure, lambda _: False)
    costs = ratios(runs["now"], runs[RELEASE], "seconds")
    session.table("compiling without optimization", "CPU seconds", f"with {RELEASE}", "ratio").append(
        ["tickets.cc", median(runs["now"], "seconds"), median(runs[RELEASE], "seconds"), spread(costs)])
    session.target(f"CPU to compile tickets.cc, to that with {RELEASE}", costs, 0.8, 0.4)


def typed(session: Session) -> None:
    """A request's CPU time is that of three nodes with one shard each, which sync every write, while
    50 clients use the leader over HTTP/1.1. The version by hand stores its structs as they are in
    memory. The table has 100,000 rows, and one command uses them all: first at a fixed stride, in the
    order in which they were added, and then shuffled."""
    requests(session)
    tables(session)
    compiling(session)
