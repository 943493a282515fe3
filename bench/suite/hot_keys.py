# SPDX-License-Identifier: Apache-2.0
"""What short pipelines on a few keys cost on partitions, where locks do not pay."""

import random
import selectors
import time
from collections.abc import Callable
from contextlib import ExitStack

from .contention import partitioned
from .servers import LAST_RELEASE, Server, peers
from .session import Failed, Run, Session, mean, ratios

CLIENTS, KEYS = 36, 10
LIMITER = "local n = redis.call('incr', KEYS[1]) if n == 1 then redis.call('expire', KEYS[1], 600) end return n"
Unit = Callable[[int], list[list[object]]]
UNITS: dict[str, Unit] = {
    "a rate limiter's script": lambda n: [["EVAL", LIMITER, 1, f"limit:{n}"]],
    "INCR and EXPIRE in a MULTI": lambda n: [["MULTI"], ["INCR", f"hits:{n}"], ["EXPIRE", f"hits:{n}", 600], ["EXEC"]],
    "HSET and ZADD": lambda n: [["HSET", f"job:{n}", "state", 1], ["ZADD", f"queue:{n}", 1, "job"]],
}


def load(server: Server, unit: Unit, depth: int) -> Run:
    """Each client sends its next pipeline when it has the replies to the last."""
    encoded = [b"".join(map(peers.encode, unit(n))) for n in range(KEYS)]
    draw, count = random.Random(0), 0
    with ExitStack() as stack, selectors.DefaultSelector() as waiting:
        clients = [stack.enter_context(server.group.client(1 + i % 3)) for i in range(CLIENTS)]
        cpu_before, begun = server.cpu_seconds(), time.monotonic()
        for client in clients:
            waiting.register(client.socket, selectors.EVENT_READ, client)
            client.socket.sendall(b"".join(draw.choices(encoded, k=depth)))
        while waiting.get_map():
            for ready, _ in waiting.select():
                for _ in range(depth * len(unit(0))):
                    if isinstance(reply := ready.data.read(), peers.Error):
                        raise Failed(f"{server.name}: {reply}")
                count += depth
                if time.monotonic() < begun + server.session.form.seconds:
                    ready.data.socket.sendall(b"".join(draw.choices(encoded, k=depth)))
                else:
                    waiting.unregister(ready.fileobj)
    return {"per_sec": count / (time.monotonic() - begun),
            "cpu_us": (server.cpu_seconds() - cpu_before) * 1e6 / count}


def hot_keys(session: Session) -> None:
    """Three nodes with one shard each have 8 partitions. 36 clients use all three, and pipeline
    units of work that each choose among ten keys. The CPU time is that of all nodes for one unit."""
    release = session.release(LAST_RELEASE)
    rows = session.table("unit", "pipelined", "per second", "CPU, µs")

    def compare(what: str, depth: int) -> None:
        runs = session.turns(list(setups), lambda name: load(setups[name], UNITS[what], depth))
        costs = ratios(runs["own"], runs["old"], "cpu_us")
        rows.append([what, str(depth), mean(runs["own"]), mean(runs["own"], "cpu_us")])
        session.target(f"CPU of {what} on hot keys, {depth} at a time, to {LAST_RELEASE}", costs, 1.2, 1, at_most=True)

    with partitioned(session, session.program("skein")) as ours, partitioned(session, release) as old:
        setups = {"own": ours, "old": old}
        for what in UNITS:
            for depth in 8, 32:
                compare(what, depth)
