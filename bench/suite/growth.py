# SPDX-License-Identifier: Apache-2.0
"""Dividing gigabytes of data into partitions, under writes."""

from pathlib import Path
from typing import Any

from .full_size import ROW_BYTES, SECONDS_MAX, Data, timed
from .on_disk import dirtied_bytes
from .servers import peers
from .session import Failed, Run, Runs, Session, median, ratios, status_bytes

# The text, the floor and the goal.
FIGURES: dict[str, tuple[str, float | None, float]] = {
    "sent": ("bytes sent, for each byte of data", 0.2, 0),
    "written": ("bytes that each node writes, for each byte of data", 3, 1),
    "memory": ("peak memory, to that before", None, 1.2),
    "slowest_ms": ("the slowest write, ms", None, 100)}


def loopback_bytes() -> int:
    lines = Path("/proc/net/dev").read_text().splitlines()
    return next(int(line.split(":")[1].split()[0]) for line in lines if line.strip().startswith("lo:"))


def applied(group: Any, node: int) -> int:
    return int(group.info(node, "skein").get("applied", 0))


def measure_start(session: Session, key_count: int) -> Run:
    with peers.Measured(session.program("skein"), 3, "--shards", 1) as group:
        leader = group.leading()
        follower = leader % 3 + 1
        Data(group, key_count).fill(leader, key_count)
        index = applied(group, leader)
        group.kill(follower)
        return {"seconds": timed(lambda: group.start(follower), lambda: applied(group, follower) >= index)}


def measure_split(session: Session, key_count: int) -> Run:
    with peers.Measured(session.program("skein"), 3, "--shards", 1) as group:
        data, leader = Data(group, key_count), group.leading()
        pids = [group.processes[node].pid for node in group.founders()]

        def counters() -> tuple[float, float]:
            return loopback_bytes(), sum(map(dirtied_bytes, pids)) / len(pids)

        data.fill(leader, key_count)
        before = [status_bytes(pid, "VmRSS") for pid in pids]
        for pid in pids:
            Path(f"/proc/{pid}/clear_refs").write_text("5")  # resets the peak
        first = counters()  # which waits until nothing is written
        with data.under_writes(leader):
            seconds = timed(lambda: group.run("cluster", "rebalance", "--partitions", 8, "--connect", group.address(),
                                              seconds=SECONDS_MAX))
        last = counters()
        if (found := group.ask(leader, "DBSIZE")) != key_count:
            raise Failed(f"{found} of {key_count} keys are left")
        # A write passes from the client to a node, and from there to the two others.
        clients_bytes = 3 * data.written_count * ROW_BYTES
        return {"seconds": seconds, "slowest_ms": data.slowest_ms,
                "sent": (last[0] - first[0] - clients_bytes) / (key_count * ROW_BYTES),
                "written": (last[1] - first[1]) / (key_count * ROW_BYTES),
                "memory": max(status_bytes(pid, "VmHWM") / was for pid, was in zip(pids, before, strict=True))}


def growth(session: Session) -> None:
    """Three nodes with one shard each are filled with {megabytes:,} MB of random values of 300 bytes
    (`--data-mb`). `skein cluster rebalance --partitions 8` then runs while a client writes 3,000 keys
    a second. The bytes sent are all traffic on the loopback interface, less three copies of the client's
    keys and values. The bytes written include the client's."""
    megabytes = session.data_mb or (1600 if session.form.is_real else 10)
    key_count = megabytes * 1_000_000 // ROW_BYTES
    turns = 3 if session.form.scale > 1 else 1  # a turn takes minutes
    runs: dict[str, Runs] = session.turns(
        ["split", "start"],
        lambda name: measure_split(session, key_count) if name == "split" else measure_start(session, key_count),
        lambda runs: len(runs["split"]) >= turns)
    session.result.values["megabytes"] = megabytes
    text, times = "time, to that of a start after a crash", ratios(runs["split"], runs["start"], "seconds")
    table = session.table("from one partition to eight", "Skein")
    table.append(["time, s", median(runs["split"], "seconds")])
    session.target(text, times, None, 2, at_most=True)
    for figure, (text, floor, goal) in FIGURES.items():
        table.append([text, median(runs["split"], figure)])
        session.target(text, [run[figure] for run in runs["split"]], floor, goal, at_most=True)
