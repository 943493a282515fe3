#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the commands on hashes, lists, sets, sorted sets, streams, bitmaps, HyperLogLogs, positions
and databases reply as a real server does, errors included. Commands are drawn from the patterns in
redis_types.txt and sent to both. An even seed uses RESP3, and a seed divisible by 3 uses LMDB.

    [REDIS_SERVER=PROGRAM] kv/tests/redis_types.py SKEIN [SEED [COUNT [FLAG...]]]

The flags are the node's, such as --partitions 8. With any, most commands are sent in transactions.

Skein follows Redis 7.2. With 7.0, which Debian 12 has, what changed since is not compared.
Exit status: 0 when all replies are equal, 77 without a suitable redis-server, else 1.
"""
import itertools
import os
import pathlib
import random
import re
import shutil
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "tests"))
from harness import Error, Servers, until

KEYS = {"list": "l1 l2 l3", "hash": "h1 h2", "set": "s1 s2 s3", "zset": "z1 z2 z3", "lex": "y1 y2",
        "stream": "x1 x2", "string": "b1 b2", "hll": "p1 p2 p3", "geo": "g1 g2"}
# Redis leaves it open what some commands do with unsuitable contents, so these keys keep theirs.
PURE = ("lex", "hll", "geo")
ORDINARY = [key for kind, keys in KEYS.items() if kind not in PURE for key in keys.split()]
BAD = ["x", "", "1.5", "-1", "0", "9223372036854775808", "01"]
UNORDERED = {"SMEMBERS", "SUNION", "SINTER", "SDIFF", "HKEYS", "HVALS", "KEYS"}
RANDOM = {"SRANDMEMBER": "SISMEMBER", "HRANDFIELD": "HEXISTS", "ZRANDMEMBER": "ZSCORE"}
SCANS = {"SCAN", "SSCAN", "HSCAN", "ZSCAN"}
VARYING = {b"idle", b"inactive", b"seen-time", b"active-time", b"radix-tree-keys",
           b"radix-tree-nodes"}


class Words:
    """Fills in a pattern: $kind, a|b, [ optional ], { a few times }, << many times >>."""

    def __init__(self, draw):
        self.draw, self.time = draw, 1

    def value(self, kind):
        draw = self.draw
        if kind in KEYS:
            wrong = kind not in PURE and draw.random() < 0.04
            return draw.choice(ORDINARY if wrong else KEYS[kind].split())
        if kind in ("index", "count", "score", "id", "unit", "bits") and draw.random() < 0.03:
            return draw.choice(BAD)
        if kind == "next":
            self.time += draw.choice([1, 1, 1, 300])
        return str({
            "key": lambda: draw.choice(ORDINARY),
            "word": lambda: draw.choice([*"abcdef", "", "1", "2", "-7", "10", "\r\n\0", "w" * 70,
                                         "v" * 1500, f"m{draw.randrange(400)}", draw.randrange(600)]),
            "many": lambda: f"m{draw.randrange(4000)}",
            "number": lambda: draw.randrange(-300, 3000),
            "index": lambda: draw.choice([0, 1, 2, -1, -2, -3, 5, draw.randrange(-900, 900)]),
            "count": lambda: draw.choice([1, 1, 2, 3, 7, 150]),
            "score": lambda: draw.choice([0, 1, 2, -1, 2.5, "1e3", "inf", "-inf", 0.1, 1e-7, 3e25,
                                          "nan", draw.randrange(-99, 99) / 8]),
            "bound": lambda: draw.choice(["", "", "("]) + self.value("score"),
            "name": lambda: draw.choice(["-", "+", "[a", "(a", "[d", "(m2", "[m30", "[", "x"]),
            "next": lambda: f"{self.time}-{draw.choice(['0', '*', '3'])}",
            "id": lambda: draw.choice(["0", "0-1", f"{self.time - draw.randrange(min(self.time, 9))}",
                                       f"{draw.randrange(self.time + 1)}-{draw.choice('03')}"]),
            "edge": lambda: draw.choice(["-", "+", self.value("id"), "(" + self.value("id")]),
            "bits": lambda: draw.choice(["u1", "i5", "u8", "i16", "u63", "i64", "u64", "i0"]),
            "offset": lambda: draw.choice([0, 3, 17, "#1", "#40", 9000, 20000, -1, "#x"]),
            "large": lambda: draw.choice([1, -1, 100, -200, 2**31, 2**62, -2**62]),
            "lon": lambda: draw.choice([13, 13, 179, -179.9]) + round(draw.random() * 1.01, 6),
            "lat": lambda: draw.choice([38, 38, -60, 70]) + round(draw.random(), 6),
            "unit": lambda: draw.choice(["km", "km", "MI", "m", "ft"]),
        }[kind]())

    def fill(self, tokens):
        words = []
        while tokens:
            token, tokens = tokens[0], tokens[1:]
            if token in ("[", "{", "<<"):
                end = tokens.index({"[": "]", "{": "}", "<<": ">>"}[token])
                times = {"[": self.draw.random() < 0.35, "{": self.draw.randint(1, 3),
                         "<<": self.draw.choice([20, 100, 500])}[token]
                for _ in range(times):
                    words += self.fill(tokens[:end])
                tokens = tokens[end + 1:]
            else:
                token = self.draw.choice(token.split("|"))
                words.append(self.value(token[1:]) if token[1:2].isalpha() and token[0] == "$" else token)
        return words

    def command(self, pattern):
        words = self.fill(pattern)
        if self.draw.random() < 0.03 and not any(f"${kind}" in pattern for kind in PURE):
            words = words[:-1] if self.draw.random() < 0.5 and len(words) > 1 else [*words, "x"]
        return words


def items(reply):
    return reply[1] if isinstance(reply, tuple) and isinstance(reply[1], list) else reply


def pairs(flat):
    return list(zip(flat[::2], flat[1::2]))


def rounded(reply, digits):
    """Numbers are compared by value: 7.0 prints more digits, and its sine differs in the last."""
    if isinstance(reply, (list, tuple)):
        return type(reply)(rounded(item, digits) for item in reply)
    if isinstance(reply, bytes) and re.fullmatch(rb"-?\d+(\.\d+)?(e[-+]\d+)?", reply):
        return b"%.*g" % (digits, float(reply) + 0.0)
    return reply


def timeless(reply, old):
    """XINFO's reply without clock readings and internals."""
    values = items(reply)
    if not isinstance(values, list):
        return reply
    if values[:1] in ([b"name"], [b"length"]):
        return (isinstance(reply, tuple),
                [(name, 0 if name in VARYING else timeless(value, old)) for name, value in pairs(values)
                 if not (old and name in (b"inactive", b"active-time"))])
    return [0 if isinstance(value, int) and value > 10**9 else timeless(value, old) for value in values]


def comparable(words, reply, old):
    name, values = words[0], items(reply)
    if isinstance(reply, Error):
        changed = "Unbalanced|out of range|WITHDIST|timeout" + ("|ERR" if "RANK" in name else "")
        return "ERR" if old and re.search(changed, reply) else reply
    if isinstance(values, list):
        if name == "HGETALL":
            reply = (type(reply), sorted(pairs(values)))
        elif name in UNORDERED or (name.startswith(("GEOR", "GEOS")) and "ASC" not in words):
            reply = (type(reply), sorted(values, key=repr))
        elif name == "XINFO":
            reply = timeless(reply, old)
        elif name == "XPENDING" and len(words) > 3:
            reply = [row[:2] + row[3:] for row in values]
    if "geo-out" in words:
        return rounded(reply, 9)
    return rounded(reply, 17) if old or name == "ZSCAN" or name.startswith("GEO") or "b'-0'" in repr(reply) else reply


def scan(client, words):
    """Everything that a whole iteration returns."""
    at, found = 1 if words[0] == "SCAN" else 2, []
    while True:
        reply = client(*words)
        if isinstance(reply, Error):
            return reply
        found += pairs(reply[1]) if words[0] in ("HSCAN", "ZSCAN") else reply[1]
        if reply[0] == b"0":
            return sorted(set(found))
        words = [*words[:at], reply[0], *words[at + 1:]]


def shape(reply):
    values = items(reply)
    if isinstance(values, list):
        return (type(reply), [shape(value) for value in values])
    return reply if isinstance(reply, Error) else type(reply)


def exchange(redis, skein, words):
    """The two replies. Random choices must have the same shape and come from the collection."""
    name = words[0]
    if name in SCANS:
        return scan(redis, words), scan(skein, words)
    if name != "SPOP" and name not in RANDOM:
        redis.send(words)
        got = skein(*words)
        return redis.read(), got
    got = skein(*words)
    chosen = [got] if isinstance(got, bytes) else items(got) if isinstance(items(got), list) else []
    if chosen and len(words) == 4:
        chosen = [pair[0] for pair in (chosen if isinstance(chosen[0], list) else pairs(chosen))]
    if name == "SPOP" and chosen:
        count = min(int(words[2]) if words[2:] else 1, redis("SCARD", words[1]))
        removed = redis("SREM", words[1], *chosen)
        # They are put back, so that the rest of the run depends only on the seed.
        return ((count, count, redis("SADD", words[1], *chosen)),
                (len(chosen), removed, skein("SADD", words[1], *chosen)))
    absent = [m for m in chosen if redis(RANDOM[name], words[1], m) in (0, None)]
    repeated = len(set(chosen)) < len(chosen) and int(words[2]) > 0
    return (shape(redis(*words)), [], False), (shape(got), absent, repeated)


def transact(client, commands):
    client.send(["MULTI"], *commands, ["EXEC"])
    replies = [client.read() for _ in range(len(commands) + 2)][-1]
    return replies if isinstance(replies, list) else [replies] * len(commands)


def fits_transaction(redis, words):
    """A bad subcommand aborts a transaction in Redis, and is an ordinary error in Skein."""
    redis.send(["MULTI"], words, ["DISCARD"])
    return [redis.read() for _ in range(3)][1] == ("+", b"QUEUED") and words[0] not in {"SPOP", *RANDOM, *SCANS}


def exchange_all(draw, redis, skein, commands, transacts):
    """Yields each command with its two replies."""
    while commands:
        size = draw.randrange(8) if transacts else 0
        some = list(itertools.takewhile(lambda words: fits_transaction(redis, words), commands[:size]))
        del commands[:len(some)]
        if some:
            # These keys are in two partitions, so the node executes the whole transaction itself.
            some += [["SMOVE", "a", "b", "none"]] * draw.randrange(2)
            yield from zip(some, transact(redis, some), transact(skein, some))
        else:
            yield commands[0], *exchange(redis, skein, commands.pop(0))


def final_reads():
    reads = {"list": "LRANGE 0 -1", "hash": "HGETALL", "set": "SMEMBERS", "string": "GET",
             "zset": "ZRANGE 0 -1 WITHSCORES", "stream": "XRANGE - +"}
    for db in (0, 1, 15):
        yield ["SELECT", str(db)]
        for key in ORDINARY:
            for read in reads.values():
                yield [read.split()[0], key, *read.split()[1:]]
        yield ["DBSIZE"]


def compare(draw, count, redis, skein, old, transacts):
    with open(os.path.join(os.path.dirname(__file__), "redis_types.txt")) as text:
        lines = [line.split() for line in text if line.strip() and line[0] != "#"]
    patterns = [line[line[0] == "7.2":] for line in lines if not (old and line[0] == "7.2")]
    words, commands = Words(draw), []
    while len(commands) < count:
        for pattern in draw.sample(patterns, len(patterns)):
            if pattern[0] != "rarely" or draw.random() < 0.15:
                commands.append(words.command(pattern[pattern[0] == "rarely":]))
    faults = []
    for command, *replies in exchange_all(draw, redis, skein, commands + list(final_reads()), transacts):
        wanted, got = (comparable(command, reply, old) for reply in replies)
        # Newer servers check the arguments of BITPOS before its key; redis_current.py compares that.
        if command[0] == "BITPOS" and isinstance(replies[1], Error) and (wanted in (0, -1) or "WRONGTYPE" in str(wanted)):
            continue
        if wanted != got:
            faults.append(f"FAULT: {command!r:.300}\n    redis {wanted!r:.400}\n    skein {got!r:.400}")
    return faults


def main():
    seed = int(sys.argv[2]) if len(sys.argv) > 2 else 1
    count = int(sys.argv[3]) if len(sys.argv) > 3 else 3000
    program = shutil.which(os.environ.get("REDIS_SERVER", "redis-server"))
    version = program and re.search(r"v=(7\.\d|8\.\d)\.", subprocess.check_output([program, "-v"], text=True))
    if not version:
        print("skipped: needs redis-server 7 or 8")
        return 77
    flags = ["--store", "lmdb", "--checkpoint-log-bytes", "256K"] if seed % 3 == 0 else []
    with Servers(sys.argv[1], 1, *flags, *sys.argv[4:]) as servers:
        if "--partitions" in sys.argv:
            until(lambda: b"settled:1" in servers.client()("SKEIN", "PARTITIONS"), "the map has settled")
        real = servers.start_redis(program, "--hash-max-listpack-entries", "128")
        redis, skein = (servers.client(n, resp3=seed % 2 == 0) for n in (real, 1))
        faults = compare(random.Random(seed), count, redis, skein, version.group(1) == "7.0", bool(sys.argv[4:]))
    for fault in faults[:10]:
        print(fault)
    outcome = f"{len(faults)} faults" if faults else "equal replies"
    print(f"{count} commands of seed {seed} beside Redis {version.group(1)}: {outcome}")
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(main())
