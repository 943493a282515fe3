# SPDX-License-Identifier: Apache-2.0
"""The store as it is deployed, and under the loads of applications."""

from dataclasses import replace

from . import secure, servers
from .contention import drain_queue, need_npm, partitioned
from .servers import AS_RELEASED, GET, LAST_RELEASE, NODES, SET, Server, shape
from .session import Runs, Session, estimate, mean, median, ratios, spread
from .store import SCRIPT

CLIENT_COUNT = 200
WORKER_COUNT, SLOW_SYNC_MS = 48, 10
# tests/instructions counts a small form of each, and bench/train trains releases on them.
APPLICATIONS = {
    "rate limiter": ("EVAL", SCRIPT, "1", "limit:{key}", "--keys=100", *shape(CLIENT_COUNT, 4)),
    "job queue": ("LPUSH", "{jobs}:waiting", "{random-body}", "{then}",
                  "LMOVE", "{jobs}:waiting", "{jobs}:active", "RIGHT", "LEFT", "{then}",
                  "MULTI", "{then}", "RPOP", "{jobs}:active", "{then}", "INCR", "{jobs}:done", "{then}", "EXEC",
                  "--size=200", *shape(CLIENT_COUNT, 1)),
    "sessions": ("GET", "session:{key}", "{then}", "EXPIRE", "session:{key}", "1800", "{then}",
                 "GET", "session:{key}", "{then}", "SET", "session:{key}", "{random-body}", "EX", "1800",
                 "--size=500", "--keys=20000", *shape(CLIENT_COUNT, 1)),
}
# The floor and the goal for each rate, as a share of one durable Valkey's.
TARGETS = {"rate limiter": (0.8, 1), "job queue": (0.85, 1), "sessions": (0.7, 0.9)}


def take_turns(session: Session, setups: dict[str, Server], *words: str) -> dict[str, Runs]:
    return session.turns(list(setups), lambda name: setups[name].load(*words))


def secure_setup(session: Session) -> None:
    """The same load runs on three nodes configured by `skein setup`, with TLS for clients and
    peers, the preset `production` and a login as user `app`. No backups are uploaded. A single
    {peer} also uses TLS and a login."""
    release = session.release(LAST_RELEASE)
    with secure.skein(session) as ours, secure.valkey(session) as peer, secure.skein(session, release) as old:
        rows = session.table("command", "Skein, per second", peer.name, "ratio",
                             "busiest node, CPU us/command", peer.name)
        setups = {"ours": ours.warm(), "peer": peer.warm(), "old": old.warm()}
        for clients, outstanding, goal in (1, 1, 0.7), (50, 1, 0.9), (50, 16, 1.1):
            runs = session.precise_turns(list(setups), lambda name: setups[name].load(*SET, *shape(clients, outstanding)))
            what, rates = f"SET {clients}x{outstanding}", ratios(runs["ours"], runs["peer"])
            rows.append([what, mean(runs["ours"]), mean(runs["peer"]), estimate(rates),
                         mean(runs["ours"], "busiest_us"), mean(runs["peer"], "busiest_us")])
            session.headline(f"{what} with TLS", f"one {peer.name}", rates)
            session.target(f"secure {what}, to {peer.name} with TLS", rates, None, goal)
            session.target(f"secure {what}, to release {LAST_RELEASE}", ratios(runs["ours"], runs["old"]), AS_RELEASED, 1)


def applications(session: Session) -> None:
    """200 connections use the same servers as in the first comparison. The rate limiter runs a
    script on one of 100 keys. A job is pushed, moved to a second list, and removed in a `MULTI`. A
    session request reads two values, extends one TTL and replaces one value. Each job or request is
    one pipeline.

    The peer is {peer}. The rate limiter sends four calls at a time, a job has 200 bytes, and there are 20,000
    sessions of 500 bytes. The second table has the CPU time of the busiest process for one request, in
    microseconds, also with the connections spread over all nodes. Its last column divides one Valkey's time
    by that of the spread load, which predicts the ratio of their rates if each process had a machine with one
    core."""
    release = session.release(LAST_RELEASE)
    with (servers.skein(session, 3, ()) as ours, servers.valkey(session) as peer,
          servers.skein(session, 3, (), release) as old, servers.replicated_valkey(session) as replicated):
        setups = {"ours": ours, "peer": peer, "spread": replace(ours, is_spread=True), "old": old}
        setups |= {"replicated": replicated} if replicated else {}
        rate_rows = session.table("application", "Skein, per second", peer.name, "ratio", "three Valkeys", "ratio",
                                  "Skein, p99 ms", peer.name)
        cost_rows = session.table("application", "clients on the leader", "spread", peer.name, "three Valkeys",
                                  "predicted ratio")
        for what, words in APPLICATIONS.items():
            for server in setups.values():  # the first requests create the keys
                if not server.is_spread:
                    server.load(*words)
            runs = session.precise_turns(list(setups), lambda name: setups[name].load(*words), also="replicated")
            rates, predicted = ratios(runs["ours"], runs["peer"]), ratios(runs["peer"], runs["spread"], "busiest_us")
            session.headline(what, f"one {peer.name}", rates)
            rate_rows.append([what, mean(runs["ours"]), mean(runs["peer"]), estimate(rates),
                              *servers.compare_replicated(session, what, runs),
                              mean(runs["ours"], "p99_ms"), mean(runs["peer"], "p99_ms")])
            costs = [mean(runs.get(name), "busiest_us") for name in ("ours", "spread", "peer", "replicated")]
            cost_rows.append([what, *costs, estimate(predicted)])
            session.target(f"{what}, to one durable {peer.name}", rates, *TARGETS[what])
            session.target(f"{what}, to release {LAST_RELEASE}", ratios(runs["ours"], runs["old"]), AS_RELEASED, 1)
            session.target(f"{what}, spread, by the busiest node's CPU", predicted, 0.9, 1.3)


def workers(session: Session) -> None:
    """48 BullMQ workers empty a queue. Each has its own connections and takes one job at a time, with
    a long script. They share one Node.js process. They use three nodes with default settings, or one {peer}
    that syncs every write. A preloaded library adds 10 ms to each sync, as on a slow network disk, and makes
    the nodes run without io_uring."""
    need_npm()
    with servers.skein(session, 3, (), sync_ms=SLOW_SYNC_MS) as ours, servers.valkey(session, sync_ms=SLOW_SYNC_MS) as peer:
        setups = {"the leader": (ours, [ours.node()] * WORKER_COUNT), "peer": (peer, [peer.node()] * WORKER_COUNT),
                  "all nodes": (ours, list(NODES) * (WORKER_COUNT // len(NODES)))}
        runs = session.turns(list(setups), lambda name: drain_queue(setups[name][0], "bull", setups[name][1], 1))
    rows = session.table("the workers use", "Skein, jobs per second", peer.name, "ratio")
    for name in "the leader", "all nodes":
        rates = ratios(runs[name], runs["peer"])
        rows.append([name, median(runs[name]), median(runs["peer"]), spread(rates)])
        session.target(f"{WORKER_COUNT} BullMQ workers on {name}, to one durable {peer.name}", rates, 1, 1.3)


def partition_costs(session: Session) -> None:
    """50 clients without pipelines use one of three nodes, which have 8 partitions or none. CPU time is that
    of all three nodes for one command."""
    rows = session.table("load", "shards", "CPU on 8 partitions, µs", "without partitions", "ratio")
    for name, flags in ("one", ("--shards", "1")), ("default", ()):
        with (servers.skein(session, 3, flags) as whole,
              partitioned(session, session.program("skein"), shards=flags) as divided):
            warmed = {"divided": divided.warm(), "whole": whole.warm()}
            for command, floor, goal in (SET, 2.8, 1.8), (GET, 2.4, 1.5):
                runs = take_turns(session, warmed, *command, *shape(50, 1))
                what, costs = f"{command[0]} 50x1", ratios(runs["divided"], runs["whole"], "cpu_us")
                rows.append([what, name, *(median(one, "cpu_us") for one in runs.values()), spread(costs)])
                session.target(f"CPU of {what} on 8 partitions, to none, shards: {name}", costs, floor, goal, at_most=True)


def partitions(session: Session) -> None:
    """The loads above run on three nodes with partitions and one shard each, and the clients use one
    node. The nodes without partitions have one shard for the commands, and default settings for the
    applications."""
    rows = session.table("load", "partitions", "rate, to that without partitions")
    with servers.skein(session, 3) as whole, partitioned(session, session.program("skein"), 16) as divided:
        warmed = {"divided": divided.warm(), "whole": whole.warm()}
        for command, outstanding in (SET, 1), (SET, 16), (GET, 16):
            runs = take_turns(session, warmed, *command, *shape(50, outstanding))
            what, rates = f"{command[0]} 50x{outstanding}", ratios(runs["divided"], runs["whole"])
            rows.append([what, "16", spread(rates)])
            session.target(f"{what} on 16 partitions, to one", rates, None, 0.85)
    with servers.skein(session, 3, ()) as whole, partitioned(session, session.program("skein")) as divided:
        for what, words in APPLICATIONS.items():
            runs = take_turns(session, {"divided": divided, "whole": whole}, *words)
            rows.append([what, "8", spread(ratios(runs["divided"], runs["whole"]))])
