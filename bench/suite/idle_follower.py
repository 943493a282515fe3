# SPDX-License-Identifier: Apache-2.0
"""What an idle follower behind a home router sends and receives."""

import ctypes
import multiprocessing
import os
import time
from concurrent.futures import ProcessPoolExecutor
from typing import Any

from .relays import CLONE_NEWNS, nats
from .replication import on_ethernet
from .servers import peers
from .session import Failed, Session, Skipped, number, output

SETTLE_SECONDS = 20
# With the preset, everything repeats within a minute. Without it, ten seconds are enough.
QUIET_SECONDS = 60
DEFAULT_SECONDS = 10
ETHERNET_HEADER_BYTES = 14
DAY_SECONDS = 86400


def ip_bytes(host: Any) -> int:
    line = next(line for line in output(*host.wrap, "cat", "/proc/net/dev").splitlines() if "eth:" in line)
    counts = [int(word) for word in line.split(":")[1].split()]
    return counts[0] + counts[8] - ETHERNET_HEADER_BYTES * (counts[1] + counts[9])


def megabytes_a_day(session: Session, hosts: dict[int, Any], seconds: int, *flags: str) -> float:
    with peers.Measured(str(session.program("skein")), 0, "--shards=1") as group:
        own = f"{group.key(1)}@{nats.PUBLIC}:{group.base + 101}"
        group.start(1, f"--peers=1={own}", f"--relay={own}", "--key", group.key_file(1), *flags)
        group.await_ready(1)
        for node, host in hosts.items():
            ticket = group.ctl("invite", at=group.address(1)).stdout.strip()
            group.start(node, "--ticket", ticket, wrap=host.wrap)
        peers.until(lambda: len(group.voters(group.address(1))) == 3, "three nodes vote")
        time.sleep(SETTLE_SECONDS)
        before = [ip_bytes(host) for host in hosts.values()]
        time.sleep(seconds)
        moved = max(ip_bytes(host) - count for host, count in zip(hosts.values(), before, strict=True))
        if group.info(1)["raft_role"] != "leader":
            raise Failed("the leader has changed while the cluster was idle")
    return moved * DAY_SECONDS / seconds / 1e6


def compare_timings(session: Session) -> None:
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    if ctypes.CDLL(None).unshare(CLONE_NEWNS) != 0:
        raise Skipped("this user may not create a mount namespace")
    try:
        nats.open_internet()
        hosts = {node: nats.Host(node, nats.Router(node)) for node in (2, 3)}
    except (AssertionError, FileNotFoundError) as error:
        raise Skipped(f"it needs nftables, and NAT in network namespaces: {error}") from error
    rows = session.table("timing", "MB a day")
    quiet = megabytes_a_day(session, hosts, QUIET_SECONDS, "--preset=distant")
    default = megabytes_a_day(session, hosts, DEFAULT_SECONDS)
    rows += [["default", number(default)], ["`--preset distant`", number(quiet)]]
    session.target("an idle follower with the preset, MB a day", [quiet], 100, 20)


def idle_follower(session: Session) -> None:
    """The IP packets of a follower in both directions, counted for up to a minute. It is one of three idle nodes
    in network namespaces. The leader is the relay, and the followers have joined by ticket from
    behind NATs."""
    session.program("skein")
    with ProcessPoolExecutor(1, multiprocessing.get_context("fork")) as child:
        session.result = child.submit(on_ethernet, compare_timings, session).result()
