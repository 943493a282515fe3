# SPDX-License-Identifier: Apache-2.0
"""What partitions cost an application whose keys have no {tag}."""

import json
import shutil
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace

from . import servers
from .servers import AS_RELEASED, GET, LAST_RELEASE, Server, peers, shape
from .session import CACHE, ROOT, Run, Session, Skipped, estimate, mean, output, ratios

PACKAGES = ("bullmq@6.9.0", "ioredis@6.2.0")
SCRIPT = "redis.call('incr', KEYS[1]) return redis.call('incr', KEYS[2])"
MANY_KEYS = ("--keys", "1000000")


@contextmanager
def partitioned(session: Session, program: str, count: int = 8, flags: Sequence[str] = (),
                shards: Sequence[str] = ("--shards", "1")) -> Iterator[Server]:
    with peers.Measured(program, 3, *shards, "--partitions", str(count), *flags) as group:
        def is_settled() -> bool:
            shown = json.loads(output(program, "cluster", "partitions", "--json", "--connect",
                                      f"127.0.0.1:{group.base + 1}", statuses=(0, 1)) or "{}")
            return bool(shown.get("settled")) and len(shown["partitions"]) >= count

        peers.until(is_settled, "the partitions have settled")
        yield Server("Skein", session, group, 1)


def load_all_nodes(server: Server, *words: str) -> Run:
    return replace(server, is_spread=True).load(*words)


def need_npm() -> None:
    if not shutil.which("npm"):
        raise Skipped("BullMQ needs npm")


def drain_queue(server: Server, prefix: str, nodes: Sequence[int] = servers.NODES, concurrency: int = 20) -> Run:
    """Each element of `nodes` gets one worker."""
    folder = CACHE / "-".join(PACKAGES)
    if not (folder / "node_modules/.package-lock.json").exists():
        output("npm", "install", "--prefix", folder, "--no-audit", "--no-fund", "--ignore-scripts", *PACKAGES)
    server.call("FLUSHALL")
    ports = [server.group.base + node for node in nodes]
    return {"per_sec": float(output("node", ROOT / "bench/bullmq.js", prefix, int(5000 * server.session.form.scale),
                                    concurrency, *ports, env={"NODE_PATH": str(folder / "node_modules")}))}


def contention(session: Session) -> None:
    """Three nodes with one shard each have 8 partitions, and the clients use all three. BullMQ has
    one worker on each node, with a concurrency of 20. The other loads have 60 clients, and a script
    increments two keys. A hash tag puts all keys into one partition, where they need no transaction.
    In the second table, 50x16 commands go through one node. GET reads 256 bytes from 100,000 random
    keys. SADD, without partitions, adds one of 1,000 members that the set already has, which neither
    Skein nor {peer} logs."""
    need_npm()
    release = session.release(LAST_RELEASE)
    rows = session.table("load", "per second", "compared with", "per second", "ratio")

    def compare(what: str, other: str, measure: Callable[[bool], Run], floor: float, goal: float) -> None:
        runs = session.precise_turns(["own", "other"], lambda name: measure(name == "other"))
        rates = ratios(runs["own"], runs["other"])
        compared = ["", "", ""] if LAST_RELEASE in other else [other, mean(runs["other"]), estimate(rates)]
        rows.append([what, mean(runs["own"]), *compared])
        session.target(f"{what}, to {other}", rates, floor, goal)

    with partitioned(session, session.program("skein")) as ours, partitioned(session, release) as old:
        compare("BullMQ's jobs with its default prefix", "a hash tag",
                lambda tagged: drain_queue(ours, "{bull}" if tagged else "bull"), 0.25, 0.7)
        compare("scripts on one hot and one random key", "a hash tag",
                lambda tagged: load_all_nodes(ours, "EVAL", SCRIPT, "2", "{t}" * tagged + "hot",
                                              "{t}" * tagged + "n:{key}", *MANY_KEYS, *shape(60, 1)), 0.15, 0.5)
        ours.call("FLUSHALL")
        for what, words in {
                "MSET without conflicts": ("MSET", "a:{key}", "1", "b:{key}", "1", *MANY_KEYS, *shape(60, 1)),
                "scripts without conflicts": ("EVAL", SCRIPT, "2", "a:{key}", "b:{key}", *MANY_KEYS, *shape(60, 1)),
        }.items():
            compare(what, f"release {LAST_RELEASE}", lambda is_old: load_all_nodes(old if is_old else ours, *words),
                    AS_RELEASED, 1)
    read_paths(session)


def read_paths(session: Session) -> None:
    rows = session.table("load", "per second", "compared with", "per second", "ratio")

    def compare(what: str, own: Server, other_name: str, other: Server, words: tuple[str, ...], goal: float) -> None:
        setups = {"own": own, "other": other}
        runs = session.precise_turns(list(setups), lambda name: setups[name].load(*words, *shape(50, 16)))
        rates = ratios(runs["own"], runs["other"])
        rows.append([what, mean(runs["own"]), other_name, mean(runs["other"]), estimate(rates)])
        session.target(f"{what}, to {other_name}", rates, None, goal)

    with servers.skein(session, 3) as whole:
        with partitioned(session, session.program("skein"), 16) as divided:
            compare("GET on 16 partitions", divided.warm(), "one partition", whole.warm(), GET, 0.8)
        with servers.valkey(session) as peer:
            for server in whole, peer:
                server.fill(1000, b"SADD", b"set", b"element:%012d")
            compare("SADD of a present member", whole, peer.name, peer,
                    ("SADD", "set", "element:{key}", "--keys", "1000"), 0.9)
