# SPDX-License-Identifier: Apache-2.0
"""What the history of writes costs, and how fast it is replayed."""

import os
import subprocess
import time

from . import servers
from .servers import KEYS, SET, Server, shape
from .session import Failed, Run, Session, estimate, median, number, ratios, spread

WRITE_COUNT = 1_000_000  # times the form's scale
VALUES = {"equal values": tuple(word.replace("{random-body}", "{body}") for word in SET), "random values": SET}
ONE_SHARD = ("--shards", "1")


def restore(server: Server) -> Run:
    """Fetches and replays all of the history."""
    session, began = server.session, time.monotonic()
    command = [str(session.program("skein")), "snapshot", "save", str(session.folder / "past"), "--at", "latest",
               "--connect", f"127.0.0.1:{server.group.base + server.node()}"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE) as tool:
        errors = tool.stderr.read() if tool.stderr else b""
        _, status, usage = os.wait4(tool.pid, 0)
    if status != 0:
        raise Failed(f"the restore has failed: {errors!r}")
    return {"seconds": time.monotonic() - began, "peak_mb": usage.ru_maxrss * 1024 / 1e6}


def replays(session: Session) -> None:
    rows = session.table("writes", "made per second", "replayed per second", "ratio", "restore, s", "peak, MB")
    count, written, write_seconds, found = max(int(WRITE_COUNT * session.form.scale), 2 * KEYS), 0.0, 0.0, []
    # A budget that asks for no later checkpoint, from which a restore would start.
    with servers.skein(session, 3, (*ONE_SHARD, "--history-disk-bytes", "1000G")) as server:
        for total in (count, 10 * count) if session.form.is_real else (1, 2):
            while written < total:
                run = server.load(*SET, *shape(50, 16), seconds=session.form.seconds / (8 if total == count else 2))
                written, write_seconds = written + run["per_sec"] * run["end_s"], write_seconds + run["end_s"]
            runs = session.turns(["restore"], lambda _: restore(server))["restore"]
            speeds = [write_seconds / run["seconds"] for run in runs]
            seconds = sorted(run["seconds"] for run in runs)[len(runs) // 2]
            rows.append([number(written), number(written / write_seconds), number(written / seconds),
                         spread(speeds), number(seconds), median(runs, "peak_mb")])
            found.append((written, runs))
    (few, short), (many, long) = found
    session.target("replaying writes, to the rate at which they were made", speeds, None, 2)
    session.target("ten times the history: time of a restore for each write",
                   [ratio * few / many for ratio in ratios(long, short, "seconds")], None, 1, at_most=True)
    session.target("ten times the history: memory of a restore", ratios(long, short, "peak_mb"), None, 1.1,
                   at_most=True)


def history(session: Session) -> None:
    """Three nodes take SETs of 256 bytes on 100,000 keys from 50 clients with 16 outstanding commands
    each, with the default history and with `--history-ms 0`. The history is compressed,
    so equal values are its best case and random ones its worst. In the second table
    `skein snapshot save --at latest` fetches writes of random values, replays them, and writes the backup."""
    rows = session.table("SET 50x16", "rate with history, to that without", "CPU per command, ratio")
    with (servers.skein(session, 3) as kept, servers.skein(session, 3, (*ONE_SHARD, "--history-ms", "0")) as bare):
        setups = {"kept": kept.warm(), "bare": bare.warm()}
        for what, words in VALUES.items():
            runs = session.precise_turns(list(setups), lambda name: setups[name].load(*words, *shape(50, 16)))
            rates = ratios(runs["kept"], runs["bare"])
            rows.append([what, estimate(rates), estimate(ratios(runs["kept"], runs["bare"], "cpu_us"))])
            session.target(f"SET 50x16 with the local history, to without: {what}", rates, 0.8, 0.95)
    replays(session)
