# SPDX-License-Identifier: Apache-2.0
"""The store as it is deployed, and under the loads of applications."""

from . import secure, servers
from .contention import partitioned
from .servers import GET, SET, Server, shape
from .session import ROOT, Runs, Session, median, output, ratios, spread
from .store import SCRIPT

RELEASE = "0.5.0"
# Equal programs differ by this much between runs.
AS_RELEASED = 0.95
CLIENT_COUNT = 200
# tests/instructions counts a small form of each.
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


def take_turns(session: Session, setups: dict[str, Server], *words: str) -> dict[str, Runs]:
    return session.turns(list(setups), lambda name: setups[name].load(*words))


def setups(session: Session) -> None:
    """The load is that of the comparison with Valkey. The first three nodes have default settings.
    The secure cluster runs on the files of `skein setup`, with TLS for
    clients and peers, the production preset and the user `app`. It ships no backups. Its {peer} has TLS
    and such a user too. The nodes of the second table have one shard each, and the clients use one node."""
    kind = ["optimized"] if session.form.is_real else []
    release = output(ROOT / "tools/build-release", RELEASE, *kind).strip() + "/bin/skein"
    with (servers.skein(session, 3, ()) as ours, servers.skein(session, 3, (), release) as old,
          servers.valkey(session) as peer, secure.skein(session) as ours_tls, secure.valkey(session) as peer_tls):
        rows = session.table("command", "per second", f"to {peer.name}", "secure, per second",
                             f"to {peer.name} with TLS")
        warmed = {"old": old.warm(), "ours": ours.warm(), "peer": peer.warm(), "ours_tls": ours_tls.warm(),
                  "peer_tls": peer_tls.warm()}
        for clients, outstanding, goal, secure_goal in (1, 1, 0.85, 0.8), (50, 1, 1.1, 1), (50, 16, 1.3, 1.2):
            what, runs = f"SET {clients}x{outstanding}", take_turns(session, warmed, *SET, *shape(clients, outstanding))
            to_old, to_peer = ratios(runs["ours"], runs["old"]), ratios(runs["ours"], runs["peer"])
            with_tls = ratios(runs["ours_tls"], runs["peer_tls"])
            rows.append([what, median(runs["ours"]), spread(to_peer), median(runs["ours_tls"]), spread(with_tls)])
            session.target(f"{what}, to release {RELEASE}", to_old, AS_RELEASED, 1)
            session.target(f"{what}, to one durable {peer.name}", to_peer, None, goal)
            session.target(f"{what} in the secure set-up, to {peer.name} with TLS", with_tls, None, secure_goal)
    with servers.skein(session, 3) as whole, partitioned(session, session.program("skein"), 16) as divided:
        rows = session.table("command", "16 partitions, per second", "one partition", "ratio")
        warmed = {"divided": divided.warm(), "whole": whole.warm()}
        for words, outstanding in (SET, 1), (SET, 16), (GET, 16):
            what, runs = f"{words[0]} 50x{outstanding}", take_turns(session, warmed, *words, *shape(50, outstanding))
            rates = ratios(runs["divided"], runs["whole"])
            rows.append([what, median(runs["divided"]), median(runs["whole"]), spread(rates)])
            session.target(f"{what} on 16 partitions, to one", rates, None, 0.85)


def applications(session: Session) -> None:
    """200 connections use three nodes with default settings, one {peer} that syncs every write, or three
    nodes with 8 partitions. The rate limiter runs a script on one of 100 keys, four calls at a time. A job of
    200 bytes is pushed, moved to a second list, and removed and counted in a `MULTI`. A request for sessions
    reads two of 20,000 values of 500 bytes, prolongs one and replaces one. Each job or request is one pipeline."""
    with (servers.skein(session, 3, ()) as ours, servers.valkey(session) as peer,
          partitioned(session, session.program("skein")) as divided):
        rows = session.table("application", "Skein, per second", peer.name, "ratio", "Skein, p99 ms", peer.name,
                             "8 partitions, to one")
        for what, words in APPLICATIONS.items():
            runs = take_turns(session, {"ours": ours, "peer": peer, "divided": divided}, *words)
            rates = ratios(runs["ours"], runs["peer"])
            rows.append([what, median(runs["ours"]), median(runs["peer"]), spread(rates), median(runs["ours"], "p99_ms"),
                         median(runs["peer"], "p99_ms"), spread(ratios(runs["divided"], runs["ours"]))])
            session.target(f"{what}, to one durable {peer.name}", rates, None, 1)
