# SPDX-License-Identifier: Apache-2.0
"""Backups, starts and catching up with gigabytes of data, beside Valkey."""

import random
import shutil
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from .on_disk import dirtied_bytes
from .servers import peers, valkey
from .session import Failed, Run, Runs, Session, median, ratios, spread

VALUE_BYTES = 300
ROW_BYTES = 16 + VALUE_BYTES
WRITES_PER_SECOND = 3000
BATCH_COUNT = 20
SECONDS_MAX = 3600
# The text, and the floor and the goal of a time's ratio to Valkey's, or else of the figure itself.
FIGURES: dict[str, tuple[str, float | None, float]] = {
    "backup_s": ("a backup, s", 1.2, 0.5),
    "refill_s": ("filling a lost disk, s", 2.5, 1),
    "start_s": ("a start after a crash, s", None, 0.4),
    "resent": ("bytes sent to a follower, for each that it missed", 2, 1.2),
    "written": ("bytes that a node writes, for each of a fill", 3.5, 3),
    "slowest_ms": ("the slowest write during a backup or a refill, ms", None, 50)}


def write(client: Any, keys: Iterable[int]) -> None:
    commands = [b"*3\r\n$3\r\nSET\r\n$16\r\nkey:%012d\r\n$%d\r\n%s\r\n" % (key, VALUE_BYTES, random.randbytes(VALUE_BYTES))
                for key in keys]
    client.socket.sendall(b"".join(commands))
    for _ in commands:
        if (reply := client.file.readline()) != b"+OK\r\n":
            raise Failed(f"a write got {reply!r}")


def timed(action: Callable[[], object], is_done: Callable[[], object] = lambda: True) -> float:
    begun = time.monotonic()
    action()
    peers.until(is_done, "the operation ends", seconds=SECONDS_MAX, pause_max=0.02)
    return time.monotonic() - begun


@dataclass
class Data:
    group: Any
    key_count: int
    slowest_ms: float = 0
    written_count: int = 0

    def fill(self, node: int, count: int) -> None:
        with self.group.client(node) as client:
            for first in range(0, count, 2000):
                write(client, range(first, min(first + 2000, count)))

    @contextmanager
    def under_writes(self, node: int) -> Iterator[None]:
        stopping = threading.Event()

        def run() -> None:
            with self.group.client(node) as client:
                while not stopping.is_set():
                    took = timed(lambda: write(client, random.sample(range(self.key_count), BATCH_COUNT)))
                    self.slowest_ms = max(self.slowest_ms, took * 1000)
                    self.written_count += BATCH_COUNT
                    stopping.wait(BATCH_COUNT / WRITES_PER_SECOND - took)

        with ThreadPoolExecutor() as pool:
            writer = pool.submit(run)
            try:
                yield
            finally:
                stopping.set()
            writer.result()


def measure_valkey(session: Session, key_count: int) -> Run:
    with valkey(session) as server:
        group, node = server.group, server.node()
        data, process = Data(group, key_count), group.processes["redis"]

        def is_idle() -> bool:
            info = group.info(node, "persistence")
            return bool(info["aof_rewrite_in_progress"] == info["rdb_bgsave_in_progress"] == "0")

        def save() -> None:
            if "started" not in (reply := group.ask(node, "BGSAVE")):
                raise Failed(f"BGSAVE: {reply}")

        timed(lambda: data.fill(node, key_count), is_idle)
        group.ask(node, "CONFIG", "SET", "auto-aof-rewrite-percentage", 0)  # a rewrite would refuse BGSAVE
        timed(lambda: None, is_idle)
        run = {"written": dirtied_bytes(process.pid) / (key_count * ROW_BYTES)}
        with data.under_writes(node):
            run["backup_s"] = timed(save, is_idle)
        group.kill("redis")
        run["start_s"] = run["refill_s"] = timed(lambda: group.spawn("redis", process.args), lambda: group.serves(node))
        return run | {"slowest_ms": data.slowest_ms}


def measure_skein(session: Session, key_count: int) -> Run:
    with peers.Measured(session.program("skein"), 3, "--shards", 1) as group:
        data, leader = Data(group, key_count), group.leading()
        follower = leader % 3 + 1

        def field(node: int, name: str) -> int:
            """A node that is loading has no fields."""
            lines = group.ask(node, "INFO", "skein").split()
            return next((int(line.split(":")[1]) for line in lines if line.startswith(f"{name}:")), 0)

        def come_back() -> float:
            index = field(leader, "applied")
            return timed(lambda: group.start(follower), lambda: field(follower, "applied") >= index)

        data.fill(leader, key_count)
        run = {"written": dirtied_bytes(group.processes[leader].pid) / (key_count * ROW_BYTES)}
        with data.under_writes(leader):
            run["backup_s"] = timed(lambda: group.run("snapshot", "save", group.dir / "backup", "--connect",
                                                      group.address(leader), seconds=SECONDS_MAX))
        (group.dir / "backup").unlink()
        group.kill(follower)
        run["start_s"] = come_back()

        group.stop(follower)
        data.fill(leader, key_count // 50)
        with group.client(leader, seconds=SECONDS_MAX) as client:
            if (reply := client("SAVE")) != peers.OK:
                raise Failed(f"SAVE: {reply}")
        come_back()
        run["resent"] = field(follower, "link_received_bytes") / (key_count // 50 * ROW_BYTES)

        group.kill(follower)
        shutil.rmtree(group.data(follower))
        with data.under_writes(leader):
            run["refill_s"] = come_back()
        return run | {"slowest_ms": data.slowest_ms}


def full_size(session: Session) -> None:
    """Three nodes with one shard each, and then one {peer} that syncs every write, are filled with
    {megabytes:,} MB of random values of 300 bytes (`--data-mb`). A client writes 3,000 keys a second
    during the backup, which for the peer is `BGSAVE`, and during the refill, which is compared with the
    peer's start from its own files. A start lasts until one node has caught up. The absent follower
    misses a fiftieth of the data, and a checkpoint. The last column is a run with a tenth of the data."""
    megabytes = session.data_mb or (1600 if session.form.is_real else 10)
    key_count = megabytes * 1_000_000 // ROW_BYTES
    measures: dict[str, Callable[[], Run]] = {"Skein": lambda: measure_skein(session, key_count),
                                              "peer": lambda: measure_valkey(session, key_count),
                                              "tenth": lambda: measure_skein(session, key_count // 10)}
    turns = 3 if session.form.scale > 1 else 1  # a turn takes minutes
    runs: dict[str, Runs] = session.turns(list(measures), lambda name: measures[name](),
                                          lambda runs: len(runs["Skein"]) >= turns)
    ours, theirs, tenth = runs["Skein"], runs["peer"], runs["tenth"]
    session.result.values["megabytes"] = megabytes
    table = session.table("figure", "Skein", session.result.values["peer"], "ratio", "Skein with a tenth")
    for figure, (text, floor, goal) in FIGURES.items():
        compared = [median(theirs, figure), spread(ratios(ours, theirs, figure))] if figure in theirs[0] else ["", ""]
        table.append([text, median(ours, figure), *compared, median(tenth, figure)])
        if figure.endswith("_s"):
            what = text.removesuffix(", s")
            session.target(f"time of {what}, to Valkey's", ratios(ours, theirs, figure), floor, goal, at_most=True)
            session.target(f"time of {what}, to a tenth's", ratios(ours, tenth, figure), None, 10, at_most=True)
        else:
            session.target(text, [run[figure] for run in ours], floor, goal, at_most=True)
