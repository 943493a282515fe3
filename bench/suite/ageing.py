# SPDX-License-Identifier: Apache-2.0
"""The memory of a store whose data shrinks or changes its shape."""

import random
import time
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager

from . import servers
from .servers import Server
from .session import Failed, Run, Session, median, ratios, spread, status_bytes

MB = 1_000_000
KEY_COUNT, CACHE_BYTES = 2_000_000, 500 * MB  # times the form's scale
SIZES = 1000, 20_000, 400_000
# By default Valkey tolerates 100 MB of gaps, which is most of the data here.
DEFRAG = "--activedefrag", "yes", "--active-defrag-ignore-bytes", "1mb"
# jemalloc returns its free pages over ten seconds.
LEVEL_SECONDS, SETTLE_SECONDS_MAX = 10, 60


def send(server: Server, commands: Sequence[Sequence[object]]) -> None:
    with server.client() as client:
        for reply in client.pipeline(commands):
            if isinstance(reply, servers.peers.Error):
                raise Failed(f"{server.name}: {reply}")


def after_deletes(server: Server) -> Run:
    count, pid = int(KEY_COUNT * server.session.form.scale), server.pids()[0]
    server.fill(count, b"SET", b"key:%012d", b"v" * 300)
    doomed = [b"key:%012d" % n for n in random.Random(1).sample(range(count), count * 9 // 10)]
    send(server, [["DEL", *doomed[at:at + 1000]] for at in range(0, len(doomed), 1000)])
    resident = [status_bytes(pid, "VmRSS")]
    for second in range(1, SETTLE_SECONDS_MAX if server.session.form.is_real else 2):
        time.sleep(1)
        resident.append(status_bytes(pid, "VmRSS"))
        if second >= LEVEL_SECONDS and resident[-1] > 0.98 * resident[-LEVEL_SECONDS]:
            break
    return {"mb": resident[-1] / MB, "used_mb": server.used_memory() / MB}


def while_drifting(server: Server) -> Run:
    limit, draw, count = int(CACHE_BYTES * server.session.form.scale), random.Random(1), 0
    server.call("CONFIG", "SET", "maxmemory", limit, "maxmemory-policy", "allkeys-lru")
    popular: list[int] = []
    for size in SIZES:
        batch_count = MB // size
        for batch in range(int(1.3 * limit) // (batch_count * size)):
            numbers, count = range(count, count + batch_count), count + batch_count
            send(server, [["SET", n, bytes(int(size * draw.uniform(0.7, 1.3)))] for n in numbers])
            popular += [n for n in numbers if n % 20 == 0]
            if batch % (limit // 5 // MB) == 0:
                send(server, [["STRLEN", n] for n in popular])
    return {"mb": status_bytes(server.pids()[0], "VmHWM") / MB, "used_mb": server.used_memory() / MB}


def memory(session: Session) -> None:
    setups: dict[str, Callable[[], AbstractContextManager[Server]]] = {
        "ours": lambda: servers.skein(session, 1), "peer": lambda: servers.valkey(session, *DEFRAG)}
    peer = servers.valkey_program(session)[1]
    rows = session.table("resident memory, MB", "Skein", peer, "ratio", "the keys in Skein")
    for what, measure, floor in [("after nine keys in ten were deleted", after_deletes, 1.2),
                                 ("at its peak while value sizes drift", while_drifting, 1.1)]:
        def turn(name: str) -> Run:
            with setups[name]() as server:
                return measure(server)

        runs = session.turns(list(setups), turn, lambda _: True)
        shares = ratios(runs["ours"], runs["peer"], "mb")
        rows.append([what, median(runs["ours"], "mb"), median(runs["peer"], "mb"), spread(shares),
                     median(runs["ours"], "used_mb")])
        session.target(f"memory {what}, to {peer}", shares, floor, 0.8)


def ageing(session: Session) -> None:
    """One node runs beside one {peer} with `activedefrag yes` and `active-defrag-ignore-bytes 1mb`, once each.
    First they get {keys:,} values of 300 bytes, lose nine in ten at random, and rest until their memory is
    level. Then each is a cache of {cache_mb} MB whose values grow from about 1 KB to 20 KB and to 400 KB, while one
    key in twenty stays in use. The child that Valkey forks is not counted."""
    session.result.values |= {"keys": int(KEY_COUNT * session.form.scale),
                              "cache_mb": int(CACHE_BYTES * session.form.scale) // MB}
    memory(session)
