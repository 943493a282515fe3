# SPDX-License-Identifier: Apache-2.0
"""How long a failure stops one ordinary connection, and what noticing failures costs."""

import ctypes
import http.client
import importlib
import json
import multiprocessing
import random
import signal
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any

from . import etcd, servers
from .relays import CLONE_NEWNS
from .replication import NODES, on_ethernet
from .servers import Server, peers
from .session import Run, Runs, Session, Skipped, number, output, spread

lan: Any = importlib.import_module("harness.lan")
OnLan = lan.on_lan(peers.Measured)

DATA_NODE = 4
KILL, HANG, CUT = "the leader is killed", "the leader hangs", "the link to the leader is cut"
REMOTE = "a partition's leader hangs, and the client's node has no replica"
TARGETS = {HANG: (1000, 150), CUT: (1500, 300), REMOTE: (1200, 200)}
PRODUCTION = "--preset", "production"
# etcd's pauses are of two kinds: an election, or a request that waits for its own timeout.
TURNS, KILL_TURNS, ETCD_TURNS = 10, 5, 5
# A node takes a shorter silence for a false alarm, and becomes more patient.
FAULT_SECONDS_MIN = 1.2
# This is longer than etcd's own limit for a request.
PAUSE_SECONDS_MAX = 8


@contextmanager
def cluster(session: Session, *flags: str, transport: str = "") -> Iterator[Server]:
    with OnLan(session.program("skein"), 0, "--allow-plaintext", "--allow-unauthenticated", *flags) as group:
        group.count, group.keyed = len(NODES), bool(transport)
        for node in NODES:
            group.start(node, *["--peer-transport", transport.lower()] * group.keyed)
        group.await_serving(*NODES)
        yield Server("Skein", session, group)


def partition(group: Any) -> None:
    group.ctl("rebalance", "--partitions", 1, "--replicas", 3)
    group.start(DATA_NODE, "--data-node")
    group.ctl("attach", group.peers(DATA_NODE))
    group.await_serving(DATA_NODE)
    group.ctl("rebalance", "--partitions", 8)


def open_http(server: Server, node: int) -> http.client.HTTPConnection:
    return http.client.HTTPConnection(server.group.address(node), timeout=PAUSE_SECONDS_MAX)


def post(connection: http.client.HTTPConnection, path: str, **body: str) -> Any:
    connection.request("POST", path, json.dumps(body))
    return json.load(connection.getresponse())


@contextmanager
def writer(server: Server, node: int, key: str) -> Iterator[Callable[[], bool]]:
    """One connection, as a function that writes and says whether that has succeeded."""
    if server.name == "etcd":
        with closing(open_http(server, node)) as connection:
            yield lambda: "header" in post(connection, "/v3/kv/put", key="YQ==", value="Yg==")
    else:
        with server.group.client(node, seconds=PAUSE_SECONDS_MAX) as client:
            yield lambda: bool(client("SET", key, "b") == peers.OK)


def choose_nodes(server: Server, fault: str) -> tuple[int, int, str]:
    """The leader, the client's node and a key."""
    def leads_etcd(node: int) -> bool:
        with closing(open_http(server, node)) as connection:
            status = post(connection, "/v3/maintenance/status")
        return bool(status.get("leader") == status["header"]["member_id"])

    group, key = server.group, str(random.random())
    if fault == REMOTE:
        _, chosen, _ = group.ask(1, "SKEIN", "SLOT", key)[0]
        partitions = json.loads(group.ctl("partitions", "--json").stdout)["partitions"]
        voters = next(one["voters"] for one in partitions if one["id"] == chosen)
        leader = peers.until(lambda: group.ask(1, "SKEIN", "SLOT", key)[0][2], "the partition has a leader")
        return leader, min(set(group.running()) - set(voters)), key
    if server.name == "etcd":
        leader = peers.until(lambda: next(filter(leads_etcd, NODES), 0), "etcd has a leader")
    else:
        leader = server.node()
    return leader, leader % len(NODES) + 1, key


def inject(group: Any, fault: str, leader: int, node: int) -> float:
    """Returns the time from which a successful write ends the turn."""
    time.sleep(random.uniform(0.05, 0.15))  # anywhere between two heartbeats
    if fault == CUT:
        lan.cut((leader, node), (node, leader))
    else:
        group.processes[leader].send_signal(signal.SIGKILL if fault == KILL else signal.SIGSTOP)
    return time.monotonic() + (0.1 if fault == KILL else FAULT_SECONDS_MIN)


def measure_pause(server: Server, fault: str) -> Run:
    def serves(node: int) -> bool:
        with writer(server, node, key) as write:
            return write()

    # A node that has just started keeps the disk busy, and takes its partitions back after a second.
    time.sleep(1.5 if fault == REMOTE else 0.5)
    leader, node, key = choose_nodes(server, fault)
    longest, error_count = 0.0, 0
    with writer(server, node, key) as write, ThreadPoolExecutor(1) as pool:
        end, last = pool.submit(inject, server.group, fault, leader, node), time.monotonic()
        watchdog = partial(signal.setitimer, signal.ITIMER_REAL)
        with suppress(TimeoutError):
            watchdog(PAUSE_SECONDS_MAX)
            while not (end.done() and last > end.result()):
                if write():
                    longest, last = max(longest, time.monotonic() - last), time.monotonic()
                    watchdog(PAUSE_SECONDS_MAX)
                else:
                    error_count += 1
                time.sleep(0.001)
        watchdog(0)
        longest = max(longest, time.monotonic() - last)
    lan.heal()
    # A new process remembers no detour and no earlier hang, so each turn measures a first failure.
    server.group.restart(node if fault == CUT else leader)
    peers.until(lambda: all(map(serves, server.group.running())), "all nodes serve again")
    return {"ms": 1000 * longest, "errors": error_count}


def give_up(*_: object) -> None:
    raise TimeoutError


def cells(runs: Runs | None) -> list[str]:
    if not runs:
        return ["", ""]
    pauses, limit = [run["ms"] for run in runs], 1000 * PAUSE_SECONDS_MAX
    return [f"over {limit:,}" if min(pauses) >= limit else spread(pauses),
            f"{sum(run['errors'] > 0 for run in runs)} of {len(runs)}"]


def election_ms(session: Session, *flags: str) -> int:
    options = json.loads(output(session.program("skein"), "config", "show", "--json", *flags))
    return int(options["tick-ms"]["value"]) * int(options["election-ticks"]["value"])


def summarize(session: Session, ours: dict[str, Runs], production: dict[str, Runs], theirs: dict[str, Runs]) -> None:
    """The README's table. A pause depends on the election timeout, so each row states its own."""
    session.result.values.update(default_ms=election_ms(session), production_ms=election_ms(session, *PRODUCTION),
                                 etcd_ms=etcd.ELECTION_MS)
    values = session.result.values
    systems = [("Skein", values["default_ms"], ours),
               ("Skein with the preset `production`", values["production_ms"], production),
               (f"etcd {values['version']}", values["etcd_ms"], theirs)]
    session.result.summary = [["pause of writes, ms", "election timeout, ms", KILL, HANG]]
    session.result.summary += [[name, f"{timeout_ms:,}", cells(pauses[KILL])[0], cells(pauses[HANG])[0]]
                               for name, timeout_ms, pauses in systems]


def compare_pauses(session: Session) -> None:
    def turns(server: Server, fault: str, count: int) -> Runs:
        return [measure_pause(server, fault) for _ in range(count if session.form.is_real else 1)]

    if ctypes.CDLL(None).unshare(CLONE_NEWNS) != 0:
        raise Skipped("this user may not create a mount namespace")
    lan.open_lan(DATA_NODE)
    signal.signal(signal.SIGALRM, give_up)
    with cluster(session) as server:
        ours = {KILL: turns(server, KILL, KILL_TURNS)}
    for transport in "TLS", "QUIC":
        with cluster(session, transport=transport) as server:
            ours[f"the leader is killed, with {transport} between the nodes"] = turns(server, KILL, KILL_TURNS)
    for fault, (floor, goal) in TARGETS.items():
        with cluster(session) as server:
            if fault == REMOTE:
                partition(server.group)
            ours[fault] = turns(server, fault, TURNS)
        session.target(f"pause in ms: {fault.split(',')[0]}", [run["ms"] for run in ours[fault]], floor, goal)
    production = {}
    for fault, count in (KILL, KILL_TURNS), (HANG, TURNS):
        with cluster(session, *PRODUCTION) as server:
            production[fault] = turns(server, fault, count)
    with etcd.cluster(session, OnLan) as server:
        theirs = {fault: turns(server, fault, ETCD_TURNS) for fault in (KILL, HANG, CUT)}
    session.result.runs += [ours, production, theirs]
    rows = session.table("fault", "Skein's pause, ms", "runs with failed writes",
                         "etcd's pause, ms", "runs with failed writes")
    for fault, runs in ours.items():
        rows.append([fault, *cells(runs), *cells(theirs.get(fault))])
        if fault in production:
            rows.append(["the same, with the preset `production`", *cells(production[fault]), *cells(None)])
    summarize(session, ours, production, theirs)


def idle_percent(server: Server) -> float:
    """That of the busiest node. The ticks of /proc/PID/stat are too coarse for it."""
    def used_ns() -> list[int]:
        return [sum(int(path.read_text().split()[0]) for path in Path(f"/proc/{pid}/task").glob("*/schedstat"))
                for pid in server.pids()]

    server.settle()
    before, began_ns = used_ns(), time.monotonic_ns()
    time.sleep(4 * server.session.form.seconds)
    return 100 * max(new - old for old, new in zip(before, used_ns(), strict=True)) / (time.monotonic_ns() - began_ns)


def measure_idle(session: Session) -> None:
    with servers.skein(session, 3, ()) as ours:
        idle = idle_percent(ours)
    session.table("without a fault", "Skein").append(["CPU of the busiest idle node, % of a core", number(idle)])
    session.target("an idle node, % of a core", [idle], None, 1, at_most=True)


def failover(session: Session) -> None:
    """One client writes through a healthy follower. The client has no timeout and never reconnects,
    and its pause is the longest time between two successful writes. Skein and etcd {version} have
    three nodes each, but the last row has four nodes and 8 partitions. The election timeout is
    {default_ms:,} ms for Skein, {production_ms:,} ms with the preset `production`, and {etcd_ms:,}
    ms for etcd.

    Each node has its own network namespace, and a turn ends after a pause of 8 s."""
    session.program("skein")
    etcd.find_etcd(session)  # building it needs the network
    with ProcessPoolExecutor(1, multiprocessing.get_context("fork")) as child:
        session.result = child.submit(on_ethernet, compare_pauses, session).result()
    measure_idle(session)
