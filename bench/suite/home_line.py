# SPDX-License-Identifier: Apache-2.0
"""What a refill costs a cluster whose uplinks are slow and have long queues."""

import ctypes
import json
import multiprocessing
import os
import random
import re
import shutil
import time
from concurrent.futures import ProcessPoolExecutor
from typing import Any

from .relays import CLONE_NEWNS, PUNCHED, BehindNats, cluster, nats
from .replication import NODES, on_ethernet
from .servers import peers
from .session import Failed, Run, Session, Skipped, number, output

VALUE_BYTES = 100_000
# The copy takes 17 s. That is eight times the queue, and covers a whole epoch of the congestion control.
VALUE_COUNT = 20
ETHERNET_HEADER_BYTES = 14
WRITE_GAP_SECONDS = 0.05
REFILL_SECONDS_MAX = 180
SENT = re.compile(r"snapshot sent.* result=whole from=(\d+) bytes=(\d+)")


def received_bytes(host: Any) -> int:
    """Of the IP packets that have reached the host's router from outside."""
    (link,) = json.loads(output(*nats.inside(host.router.name), "ip", "-s", "-j", "link", "show", "wan"))
    counters = link["stats64"]["rx"]
    return int(counters["bytes"] - ETHERNET_HEADER_BYTES * counters["packets"])


def fill(server: BehindNats, value_count: int) -> None:
    """The log is dropped afterwards, so that an emptied node needs a snapshot."""
    values = random.Random(0)
    for n in range(value_count):
        server.call("SET", f"key:{n}", values.randbytes(VALUE_BYTES))
    for node in NODES:
        server.call("SKEIN", "API", "compact-log", node=node)


def refill(server: BehindNats, hosts: dict[int, Any]) -> Run:
    group, leader = server.group, server.node()
    target, bystander = (node for node in NODES if node != leader)

    def term() -> int:
        return max(int(group.info(node, "skein")["term"]) for node in (leader, bystander))

    def copied_bytes() -> int:
        """The other follower gets the same heartbeats and writes, which are no part of the copy."""
        return received_bytes(hosts[target]) - received_bytes(hosts[bystander])

    def snapshot_bytes() -> int:
        sent = SENT.search(group.log(leader) + group.log(bystander))
        return int(sent[1]) + int(sent[2]) if sent else 0

    command = group.processes[target].args
    group.kill(target)
    shutil.rmtree(group.data(target))
    for host in hosts.values():
        output(*nats.inside(host.router.name), "tc", "qdisc", "add", "dev", "wan", "root", "tbf",
               "rate", "1mbit", "burst", 3000, "latency", "2s")
    first_term, bytes_before = term(), copied_bytes()
    began = written = time.monotonic()
    pause = 0.0
    group.spawn(target, command)
    with server.client(leader) as client:
        while not (size := snapshot_bytes()):
            if time.monotonic() > began + REFILL_SECONDS_MAX:
                raise Failed(f"node {target} does not get a snapshot")
            if client("SET", "probe", 1) == peers.OK:
                pause, written = max(pause, time.monotonic() - written), time.monotonic()
            time.sleep(WRITE_GAP_SECONDS)
    ended = time.monotonic()
    return {"mb": size / 1e6, "seconds": ended - began, "sent": (copied_bytes() - bytes_before) / size,
            "elections": term() - first_term, "pause": max(pause, ended - written)}


def measure(session: Session) -> None:
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    if ctypes.CDLL(None).unshare(CLONE_NEWNS) != 0:
        raise Skipped("this user may not create a mount namespace")
    try:
        nats.open_internet()
        hosts = {node: nats.Host(node, nats.Router(node)) for node in NODES}
    except (AssertionError, FileNotFoundError) as error:
        raise Skipped(f"it needs nftables, and NAT in network namespaces: {error}") from error
    with cluster(session, PUNCHED, hosts) as server:
        fill(server, VALUE_COUNT if session.form.is_real else VALUE_COUNT // 4)
        run = refill(server, hosts)
    rows = session.table("snapshot, MB", "transfer, s", "traffic/snapshot size", "elections",
                         "longest write pause, s")
    rows.append([number(run["mb"]), number(run["seconds"]), number(run["sent"]), f"{run['elections']:g}",
                 number(run["pause"])])
    session.target("a refill at 1 Mbit/s: bytes sent, to the snapshot's size", [run["sent"]], 1.3, 1.1)
    session.target("the same: elections", [run["elections"]], 0, 0, at_most=True)
    session.target("the same: the longest pause of writes, s", [run["pause"]], 2, 0.5)


def home_line(session: Session) -> None:
    """Three nodes behind NATs communicate over QUIC, and each uplink has 1 Mbit/s and buffers 2 s
    of traffic. One follower loses its data and receives a snapshot while a client writes every 50
    ms. Traffic counts the IP bytes that this follower receives, minus those that the other follower
    receives."""
    session.program("skein")
    with ProcessPoolExecutor(1, multiprocessing.get_context("fork")) as child:
        session.result = child.submit(on_ethernet, measure, session).result()
