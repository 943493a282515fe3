#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: through a follower, a connection behaves as one to Redis 8.8 does in each of its states,
while it is blocked, and while it watches scripts. Streams keep what XADD IDMP and XNACK have left in
them on their way from either server to the other.

    [ONLY=CHECK] kv/tests/redis_states.py SKEIN [FLAG...]
"""
import itertools
import os
import pathlib
import random
import re
import shlex
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "tests"))
from harness import OK, Error, Servers, until
from harness.peer_tools import TOOLS

REDIS = 200


def commands(text):
    return [shlex.split(command) for command in text.split(";") if command.strip()]


def run(client, text):
    return [client(*words) for words in commands(text)]


def plain(reply):
    """Without the times, and without all of an error but its code."""
    if isinstance(reply, Error):
        return reply.split()[0]
    if isinstance(reply, (list, tuple)):
        return [plain(item) for item in reply]
    return "time" if isinstance(reply, int) and 10**11 < reply < 10**14 else reply


# ---- any commands, in any state ----

OPENINGS = ["", "SUBSCRIBE a", "PSUBSCRIBE p*", "SSUBSCRIBE s", "MULTI", "CLIENT REPLY OFF", "CLIENT REPLY SKIP",
            "WATCH k; SET k 1", "SELECT 3", "CLIENT REPLY OFF; SUBSCRIBE a"]
STEPS = commands("""PING; PING x; ECHO x; GET k; INCR k; GET; NOSUCH; SUBSCRIBE a b; UNSUBSCRIBE a; PSUBSCRIBE p*;
    PUNSUBSCRIBE p*; SSUBSCRIBE s; SUNSUBSCRIBE s; MULTI; EXEC; EXEC; DISCARD; WATCH k; UNWATCH; RESET; SELECT 1;
    CLIENT REPLY OFF; CLIENT REPLY SKIP; CLIENT REPLY ON; CLIENT SETNAME n; CLIENT GETNAME; BLPOP none 0.001;
    EVAL 'return 1' 0; INCREX k UBOUND 2""")


def is_intended(steps):
    """See MULTI in commands.md."""
    text = "; ".join(" ".join(words) for words in steps)
    return re.search(r"MULTI.*(CLIENT REPLY|SUBSCRIBE)", text)


def converse(servers, node, resp3, steps):
    client, replies = servers.client(node, resp3), []
    # After CLIENT REPLY SKIP the first RESET has no reply.
    client.send(["FLUSHALL"], *steps, ["RESET"], ["RESET"], ["ECHO", "end"])
    while (reply := client.read()) != b"end":
        replies.append(plain(reply))
    client.close()
    return replies


def states(servers, node):
    draw = random.Random(1)
    for opening, resp3, _ in itertools.product(OPENINGS, (False, True), range(12)):
        steps = commands(opening) + draw.choices(STEPS, k=4)
        if not is_intended(steps):
            yield (resp3, steps), *(converse(servers, side, resp3, steps) for side in (REDIS, node))


# ---- blocked clients ----

GROUP = "XADD {k} 1 f v; XGROUP CREATE {k} g $"
CLAIMS = GROUP + "; XADD {k} 2 f v; XREADGROUP GROUP g other STREAMS {k} >"
# What there is at first, the command, and what ends its wait.
WAITS = [("", "BLPOP {k} 0", "DEL {k}; RPUSH {k} last"),
         ("", "BLMOVE {k} {k}to LEFT LEFT 0", "DEL {k}; RPUSH {k} last"),
         ("", "BZPOPMIN {k} 0", "DEL {k}; ZADD {k} 1 last"),
         ("XADD {k} 1 f v", "XREAD BLOCK 0 STREAMS {k} $", "DEL {k}; XADD {k} 9 f last"),
         (GROUP, "XREADGROUP GROUP g c BLOCK 0 STREAMS {k} >", "XADD {k} 9 f last"),
         (CLAIMS, "XREADGROUP GROUP g c CLAIM 3600000 BLOCK 0 STREAMS {k} >", "XNACK {k} g FAIL IDS 1 2")]
# XGROUP SETID is missing: Skein serves the entries that it uncovers at once, and Redis with the next XADD.
EVENTS = ["PING", "DEL {k}", "SET {k} text", "FLUSHALL", "SWAPDB 0 1", "RENAME {k} {k}gone", "PEXPIREAT {k} 1",
          "RPUSH {k}new a; RENAME {k}new {k}", "XADD {k}new 5 f v; COPY {k}new {k} REPLACE",
          "MULTI; RPUSH {k} a; DEL {k}; EXEC", "XGROUP DESTROY {k} g",
          "XGROUP DELCONSUMER {k} g c", "XTRIM {k} MAXLEN 0; XADD {k} 3 f v", "CLIENT UNBLOCK ID", "CLIENT UNBLOCK ID ERROR"]


def blocked(servers, node):
    others = {side: servers.client(side) for side in (REDIS, node)}
    for (before, command, end), event in itertools.product(WAITS, EVENTS):
        replies, ends_wait = [], None
        for side, other in others.items():
            client = servers.client(side)
            number = client("CLIENT", "ID")

            def is_blocked(other=other, number=number):
                return b" flags=b " in other("CLIENT", "LIST", "ID", number)
            run(other, "FLUSHALL;" + before)
            client.send(*commands(command))
            until(is_blocked, f"{command} blocks")
            run(other, event.replace("ID", str(number)) if "UNBLOCK" in event else event)
            if side == REDIS:
                ends_wait = not is_blocked()
            if not ends_wait:
                run(other, end)
            replies.append(plain(client.read()))
            client.close()
        yield (command, event), *replies


# ---- watching scripts ----

LIBRARY = """#!lua name=lib
redis.register_function('add', function(keys) return redis.call('incr', keys[1]) end)"""
SCRIPTS = commands(r"""EVAL 'redis.call("set", KEYS[1], ARGV[1]) return redis.call("get", KEYS[1])' 1 k 'a "b"';
    EVAL_RO 'return {redis.call("get", KEYS[1]), redis.call("exists", KEYS[2])}' 2 k other;
    EVAL 'redis.call("select", 2) redis.call("mset", KEYS[1], 1, KEYS[2], 2) return redis.call("ping")' 2 k other;
    EVAL 'redis.pcall("incr", KEYS[1]) redis.pcall("nosuch") return redis.call("lpop", KEYS[1])' 1 k;
    EVAL 'return 1' 0; FCALL add 1 n; MULTI; FCALL add 1 n; GET n; FCALL add 1 other; EXEC""")


def monitored(servers, node):
    seen = []
    for side in (REDIS, node):
        client, monitor, lines = servers.client(side), servers.client(side), []
        client("FLUSHALL"), client("FUNCTION", "LOAD", "REPLACE", LIBRARY)
        assert monitor("MONITOR") == OK
        client.send(*SCRIPTS, ["ECHO", "end"])
        replies = [plain(client.read()) for _ in range(len(SCRIPTS) + 1)]
        while not (line := monitor.read()[1]).endswith(b'"end"'):
            lines += re.findall(rb"\[(\d+) lua\] (.*)", line)
        assert len(lines) > 9, lines
        seen.append((replies, lines))
        monitor.close()
    yield "MONITOR", *seen


# ---- streams that change servers ----

FILL = """FLUSHALL; XGROUP CREATE s g 0 MKSTREAM ENTRIESREAD 7; XCFGSET s IDMP-DURATION 9000 IDMP-MAXSIZE 2;
    XADD s IDMP p 1 * f 1; XADD s IDMP p 2 * f 2; XADD s IDMP p 3 * f 3; XADD s IDMPAUTO q * f 4 other ''"""
PROBE = """XADD s IDMPAUTO q * other '' f 4; XADD s IDMP p 3 * f 0; XADD s IDMP p 2 * f 0; XINFO STREAM s FULL;
    XREADGROUP GROUP g d CLAIM 3600000 STREAMS s >"""


def probe(client):
    replies = run(client, PROBE)
    replies[3][2:6] = []  # the radix tree
    return plain(replies)


def streams(servers, node):
    for source, target in itertools.permutations([servers.client(REDIS), servers.client(node)]):
        ids = run(source, FILL + "; XREADGROUP GROUP g c STREAMS s >")[3:7]
        assert source("XNACK", "s", "g", "FATAL", "IDS", 2, ids[2], ids[0]) == 2
        assert target("RESTORE", "s", 0, source("DUMP", "s"), "REPLACE") == OK
        wanted = probe(source)
        assert wanted[:3] == ids[:0:-1], wanted
        yield "RESTORE", wanted, probe(target)


def main():
    made = subprocess.run([TOOLS / "conda-env", "redis-server=8.8.0"], stdout=subprocess.PIPE, text=True)
    if made.returncode != 0:
        return made.returncode
    fault_count = 0
    with Servers(sys.argv[1], 3, "--redis-version", "8.8.0", *(sys.argv[2:] or ["--shards", "1"])) as servers:
        servers.start_redis(made.stdout.strip() + "/redis-server", "--hz", "200")
        if "--partitions" in sys.argv:
            until(lambda: re.search(rb"settled:1\s+policy_partitions:[1-9]", servers.client()("SKEIN", "PARTITIONS")),
                  "the map has settled")
        node = servers.leading() % 3 + 1
        until(lambda: isinstance(servers.client(node)("INCREX", "k"), list), "the newest commands work")
        for check in (states, blocked, monitored, streams):
            if os.environ.get("ONLY", check.__name__) != check.__name__:
                continue
            count = 0
            for count, (what, theirs, ours) in enumerate(check(servers, node), 1):  # noqa: B007
                if theirs != ours:
                    fault_count += 1
                    print(f"FAULT: {what}\n  redis {theirs}\n  skein {ours}")
            print(f"{check.__name__}: {count} compared", flush=True)
    return 1 if fault_count else 0


sys.exit(main())
