# SPDX-License-Identifier: Apache-2.0
"""What transactions across partitions cost when commits are slow, with and without rivals."""

import json
import random
import selectors
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from functools import partial
from typing import Any

from . import long_link
from .servers import peers
from .session import Failed, Run, Session, estimate, mean, output, ratios

NODES, PARTITIONS, WRITERS = (1, 2, 3, 4), 8, 16
FLAGS = "--partitions", str(PARTITIONS), "--preset", "production"
# A transfer takes about a second, so a turn must be much longer than in other sections.
TURN_STRETCH, TURN_SECONDS_MIN, TURN_SECONDS_MAX = 5, 4, 15
# Before a turn counts, the nodes get this long to find the contended keys and form their groups.
WARM_UP_SECONDS = 3
# A group of nodes, and a way to get onto the host of one of them.
Nodes = tuple[Any, Callable[[int], AbstractContextManager[object]]]


def await_partitions(group: Any) -> None:
    def is_settled() -> bool:
        shown = json.loads(output(group.skein, "cluster", "partitions", "--json", "--connect",
                                  f"127.0.0.1:{group.base + 1}", statuses=(0, 1)) or "{}")
        return bool(shown.get("settled")) and len(shown["partitions"]) >= PARTITIONS

    peers.until(is_settled, "the partitions have settled", 300)


@contextmanager
def slow_disks(session: Session, sync_ms: int) -> Iterator[Nodes]:
    with peers.Measured(session.program("skein"), len(NODES), "--shards", "1", *FLAGS, sync_ms=1) as group:
        await_partitions(group)
        group.disk.change(sync_ms=sync_ms)
        yield group, lambda node: nullcontext()


@contextmanager
def distant_nodes(session: Session, round_trip_ms: int) -> Iterator[Nodes]:
    with long_link.cluster(session, round_trip_ms, NODES, FLAGS) as cluster:
        with cluster.beside(1):
            await_partitions(cluster.group)
        yield cluster.group, cluster.beside


def transfers(session: Session, nodes: Nodes, account_count: int, tag: str) -> Run:
    """Each writer sends its next MULTI when it has the reply to the last. Any error fails the section."""
    group, beside = nodes
    draw, count, took = random.Random(0), 0, 0.0
    sent: dict[Any, float] = {}

    def send(client: Any) -> None:
        source, target = (f"{tag}account:{n}" for n in draw.sample(range(account_count), 2))
        sent[client] = time.monotonic()
        client.socket.sendall(b"".join(map(peers.encode, [["MULTI"], ["DECR", source], ["INCR", target], ["EXEC"]])))

    with ExitStack() as stack, selectors.DefaultSelector() as waiting:
        clients = []
        for node in (NODES * WRITERS)[:WRITERS]:
            with beside(node):
                clients.append(stack.enter_context(group.client(node)))
        warm = time.monotonic() + WARM_UP_SECONDS
        end = warm + min(max(session.form.seconds * TURN_STRETCH, TURN_SECONDS_MIN), TURN_SECONDS_MAX)
        for client in clients:
            waiting.register(client.socket, selectors.EVENT_READ, client)
            send(client)
        while waiting.get_map():
            for ready, _ in waiting.select():
                for _ in range(4):
                    if isinstance(reply := ready.data.read(), peers.Error):
                        raise Failed(f"a transfer among {account_count} accounts: {reply}")
                if sent[ready.data] >= warm:
                    count, took = count + 1, took + time.monotonic() - sent[ready.data]
                if time.monotonic() < end:
                    send(ready.data)
                else:
                    waiting.unregister(ready.fileobj)
    if count == 0:
        raise Failed(f"no transfer among {account_count} accounts began during its turn")
    return {"per_sec": WRITERS * count / took}


def slow_commits(session: Session) -> None:
    """Four nodes with one shard each have 8 partitions. 16 writers use all four, and move money
    between two random accounts with MULTI. One hash tag puts all accounts into one partition, where a
    transfer takes one commit. No transfer may fail."""
    rows = session.table("load", "per second", "with one tag", "ratio")
    for what, account_count, setup, floor in (
            ("100,000 accounts, syncs of 200 ms", 100_000, slow_disks(session, 200), 0.3),
            ("12 accounts, syncs of 100 ms", 12, slow_disks(session, 100), 0.25),
            ("20 accounts, a round trip of 150 ms", 20, distant_nodes(session, 150), 0.2)):
        with setup as nodes:
            runs = session.turns(["", "{bank}"], partial(transfers, session, nodes, account_count), lambda _: False)
        rates = ratios(runs[""], runs["{bank}"])
        rows.append([what, mean(runs[""]), mean(runs["{bank}"]), estimate(rates)])
        session.target(f"transfers among {what}, to one tag", rates, floor, 0.5)
