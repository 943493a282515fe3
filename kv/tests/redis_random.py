#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: what Redis answers, Skein answers, byte for byte, to commands nobody thought of: drawn from
a seed, with options in any order, edges of numbers, binary keys, wrong counts of arguments, and
transactions. Both get the same bytes, in pipelines of drawn length; with an even
seed they are asked for RESP3. Left out is what depends on the
moment or is known to differ (docs/design/store.md).

    kv/tests/redis_random.py SKEIN [SEED [COUNT]]

Exit status: 0 when all replies are equal, 77 without redis-server, else 1; the
last line is the one that repeats it.
"""
import os
import pathlib
import random
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "tests"))
from harness import Servers, encode, need

KEYS = [b"a", b"b", b"c", b"d", b"n", b"", b"\x00\xff\r\n key", b"key:1", b"key:2"]
INTEGERS = [b"0", b"1", b"-1", b"2", b"5", b"-5", b"10", b"100", b"9223372036854775807",
            b"-9223372036854775808", b"9223372036854775808", b"01", b"+1", b"-0", b" 1", b"1 ", b"",
            b"x", b"1.0", b"4294967295"]
# Sums of these are exact in binary, too.
FLOATS = [b"0", b"0.5", b"-0.25", b"1.5", b"3.0e3", b"125e-3", b".5", b"5.", b"-", b"nan", b"1e",
          b"x", b"0.0625", b"100", b"1.2.3", b"", b" 1"]
VALUES = INTEGERS + FLOATS + [b"hello", b"\r\n", b"\x00\x01\xfe\xff", b"x" * 300]
# Far enough not to come true, and further apart than a run is long.
TIMES = [b"100000", b"1000000", b"100000000", b"0", b"-1", b"9223372036854775807", b"-9223372036854775808",
         b"9223372036854776", b"x", b""]
MOMENTS = [b"4102444800", b"4102444800000", b"1", b"0", b"-1", b"x", b"9223372036854775807"]
PATTERNS = [b"a", b"k*", b"[ab]", b"[^a]", b"key:?", b"\\a", b"[a-c]", b"[z-a]", b"nothing*", b"?"]

# Errors are caught: Redis says more of those that end a script.
SCRIPTS = [b"if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end",
           b"return redis.pcall('incrby', KEYS[1], ARGV[1])",
           b"return {redis.pcall('append', KEYS[1], ARGV[1]), redis.call('strlen', KEYS[1])}",
           b"return redis.call('mget', KEYS[1], KEYS[1])",
           b"return {#ARGV[1], tonumber(ARGV[1]) or ARGV[1], ARGV[1] .. 'x', ARGV[1] == 'a'}",
           b"local n = 0 for i = 1, 5 do n = n + (tonumber(ARGV[1]) or i) / 2 end return n .. ''",
           b"return redis.pcall('set', KEYS[1], ARGV[1], 'PX', 100000, 'NX', 'GET')"]

# Watched keys that change or do not, on one connection.
WATCHED = [line.split() for line in (
    b"SET w 1", b"WATCH w", b"GET w", b"MULTI", b"INCR w", b"EXEC",
    b"WATCH w", b"SET w 5", b"MULTI", b"GET w", b"EXEC",
    b"WATCH w none", b"SET none 1", b"MULTI", b"EXEC",
    b"WATCH w", b"INCR w", b"UNWATCH", b"MULTI", b"GET w", b"EXEC",
    b"WATCH w", b"INCR w", b"MULTI", b"DISCARD", b"MULTI", b"GET w", b"EXEC",
    b"MULTI", b"WATCH w", b"SET w 7", b"EXEC", b"WATCH", b"UNWATCH x",
    b"WATCH w", b"EXPIRE w 100", b"MULTI", b"GET w", b"EXEC", b"GET w", b"DEL w none")]


def any_of(draw, words):
    return draw.choice(words)


def key(draw):
    return any_of(draw, KEYS)


def small_offset(draw):
    return any_of(draw, [b"0", b"1", b"7", b"8", b"63", b"100", b"-1", b"x", b"4294967296"])


def expiry(draw):
    word = any_of(draw, [b"EX", b"px", b"Exat", b"PXAT"])
    amount = any_of(draw, MOMENTS if b"A" in word.upper() else TIMES)
    if word == b"px" and amount in (b"100000", b"1000000"):
        amount = b"100000000"
    # PXAT with seconds is in the past: the key is gone at once on both.
    return [word, amount]


def set_options(draw):
    words = []
    for _ in range(any_of(draw, [0, 0, 1, 1, 2, 3])):
        words += any_of(draw, [[b"NX"], [b"xx"], [b"GET"], [b"KEEPTTL"], expiry(draw), [b"what"]])
    return words


def getex_options(draw):
    return any_of(draw, [[], expiry(draw), [b"PERSIST"], expiry(draw) + [b"persist"], [b"NX"]])


def expire_options(draw, *comparisons):
    """Two equal durations end at different moments by chance, so only moments get GT and LT."""
    return [any_of(draw, [b"NX", b"XX", b"what", *comparisons])
            for _ in range(any_of(draw, [0, 0, 1, 1, 2]))]


def copy_options(draw):
    return any_of(draw, [[], [b"REPLACE"], [b"DB", b"0"], [b"db", any_of(draw, INTEGERS)], [b"x"]])


def bit_range(draw):
    """Only valid ranges: versions differ in whether they look at the key or the range first."""
    some = [any_of(draw, INTEGERS[:10]), any_of(draw, INTEGERS[:10])]
    return any_of(draw, [[], some, some + [b"BIT"], some + [b"byte"]])


def pairs(draw):
    words = []
    for _ in range(draw.randint(1, 3)):
        words += [key(draw), any_of(draw, VALUES)]
    return words


def keys(draw):
    return [key(draw) for _ in range(draw.randint(1, 4))]


# Name, and what draws its arguments.
COMMANDS = [
    (b"SET", lambda d: [key(d), any_of(d, VALUES)] + set_options(d)),
    (b"set", lambda d: [key(d), any_of(d, VALUES)]),
    (b"SETNX", lambda d: [key(d), any_of(d, VALUES)]),
    (b"SETEX", lambda d: [key(d), any_of(d, TIMES), any_of(d, VALUES)]),
    (b"PSETEX", lambda d: [key(d), any_of(d, [b"100000000", b"0", b"x"]), any_of(d, VALUES)]),
    (b"GET", lambda d: [key(d)]),
    (b"GETSET", lambda d: [key(d), any_of(d, VALUES)]),
    (b"GETDEL", lambda d: [key(d)]),
    (b"GETEX", lambda d: [key(d)] + getex_options(d)),
    (b"MGET", keys),
    (b"MSET", pairs),
    (b"MSETNX", pairs),
    (b"APPEND", lambda d: [key(d), any_of(d, VALUES)]),
    (b"STRLEN", lambda d: [key(d)]),
    (b"INCR", lambda d: [key(d)]),
    (b"DECR", lambda d: [key(d)]),
    (b"INCRBY", lambda d: [key(d), any_of(d, INTEGERS)]),
    (b"DECRBY", lambda d: [key(d), any_of(d, INTEGERS)]),
    # A key of its own: large integers would use up the bits of Redis' floats.
    (b"INCRBYFLOAT", lambda d: [b"float", any_of(d, FLOATS)]),
    (b"SET", lambda d: [b"float", any_of(d, FLOATS)] + set_options(d)),
    (b"GETRANGE", lambda d: [key(d), any_of(d, INTEGERS), any_of(d, INTEGERS)]),
    (b"SUBSTR", lambda d: [key(d), any_of(d, INTEGERS), any_of(d, INTEGERS)]),
    (b"SETRANGE", lambda d: [key(d), any_of(d, INTEGERS[:8]), any_of(d, VALUES)]),
    (b"SETBIT", lambda d: [key(d), small_offset(d), any_of(d, [b"0", b"1", b"2", b"x"])]),
    (b"GETBIT", lambda d: [key(d), small_offset(d)]),
    (b"BITCOUNT", lambda d: [key(d)] + bit_range(d)),
    (b"DEL", keys),
    (b"UNLINK", keys),
    (b"EXISTS", keys),
    (b"TOUCH", keys),
    (b"TYPE", lambda d: [key(d)]),
    (b"RENAME", lambda d: [key(d), key(d)]),
    (b"RENAMENX", lambda d: [key(d), key(d)]),
    (b"COPY", lambda d: [key(d), key(d)] + copy_options(d)),
    (b"EXPIRE", lambda d: [key(d), any_of(d, TIMES)] + expire_options(d)),
    (b"PEXPIRE", lambda d: [key(d), any_of(d, [b"100000000", b"0", b"-1", b"x"])] + expire_options(d)),
    (b"EXPIREAT", lambda d: [key(d), any_of(d, MOMENTS)] + expire_options(d, b"GT", b"LT")),
    (b"PEXPIREAT", lambda d: [key(d), any_of(d, MOMENTS)] + expire_options(d, b"GT", b"LT")),
    (b"PERSIST", lambda d: [key(d)]),
    (b"EVAL", lambda d: [any_of(d, SCRIPTS), any_of(d, [b"1"] * 5 + [b"3", b"-1", b"x"]), key(d),
                         any_of(d, [value for value in VALUES if value != b"nan"])]),
    (b"KEYS", lambda d: [any_of(d, PATTERNS)]),
    (b"PING", lambda d: any_of(d, [[], [b"hi"], [b"a", b"b"]])),
    (b"ECHO", lambda d: [any_of(d, VALUES)]),
    (b"SELECT", lambda d: [any_of(d, [b"0", b"99", b"x"])]),
    (b"nothing", keys),
]
# The order of the elements is each server's own.
UNORDERED = {b"KEYS"}
RARE = {b"FLUSHALL": lambda d: any_of(d, [[], [b"ASYNC"], [b"x"]])}


def command(draw):
    if draw.random() < 0.005:
        name = any_of(draw, list(RARE))
        return [name] + RARE[name](draw)
    name, arguments = any_of(draw, COMMANDS)
    words = [name] + arguments(draw)
    if draw.random() < 0.02:
        words = words[:-1] if draw.random() < 0.5 and len(words) > 1 else words + [b"more"]
    return words


def local(words):
    return words[0] in (b"PING", b"ECHO", b"SELECT")


def transaction(draw):
    """MULTI to EXEC. Commands that a node answers itself are refused in one, so none is in it."""
    inside = [words for words in (command(draw) for _ in range(draw.randint(0, 6)))
              if not local(words) and words[0] not in UNORDERED]
    extra = any_of(draw, [[], [], [], [[b"MULTI"]], [[b"DISCARD"]], [[b"EXEC", b"x"]]])
    return [[b"MULTI"]] + inside + extra + [[b"EXEC"]]


def as_sent(kind, value):
    """The form of replies that has their bytes."""
    if value is None:
        return b"_\r\n" if kind == "_" else kind.encode() + b"-1\r\n"
    if isinstance(value, list):
        return b"%s%d\r\n%s" % (kind.encode(), len(value) // (2 if kind == "%" else 1), b"".join(value))
    return kind.encode() + (b"%d\r\n" % len(value) if kind in "$=" else b"") + value + b"\r\n"


def compare(draw, count, redis, skein):
    """Faults among the next `count` commands or more: texts."""
    faults = []
    sent = 0
    while sent < count:
        pipeline = [] if sent else list(WATCHED)
        for _ in range(draw.randint(1, 12)):
            pipeline += transaction(draw) if draw.random() < 0.1 else [command(draw)]
        data = b"".join(encode(words) for words in pipeline)
        redis.socket.sendall(data)
        skein.socket.sendall(data)
        for words in pipeline:
            wanted, got = redis.read(), skein.read()
            if words[0].upper() in UNORDERED:
                wanted, got = (sorted(text.split(b"\r\n")) for text in (wanted, got))
            if wanted != got:
                faults.append("FAULT: %r\n    redis %r\n    skein %r" % (words, wanted, got))
        sent += len(pipeline)
    # What all that left behind. DBSIZE is last: Redis counts what has expired until it is touched.
    left = [[name, k] for k in KEYS + [b"float"] for name in (b"GET", b"TTL")]
    for words in left + [[b"DBSIZE"]]:
        for client in (redis, skein):
            client.socket.sendall(encode(words))
        wanted, got = redis.read(), skein.read()
        if words[0] == b"TTL" and min(ttls := [int(wanted[1:]), int(got[1:])]) > 0 and max(ttls) - min(ttls) < 1000:
            continue  # the servers have got their commands at different times
        if wanted != got:
            faults.append("FAULT: in the end %r\n    redis %r\n    skein %r" % (words, wanted, got))
    return faults


def main():
    skein_program = os.path.abspath(sys.argv[1])
    seed = int(sys.argv[2]) if len(sys.argv) > 2 else 1
    count = int(sys.argv[3]) if len(sys.argv) > 3 else 3000
    need("redis-server")
    with Servers(skein_program) as servers:
        redis, skein = (servers.client(number, seed % 2 == 0, form=as_sent)
                        for number in (servers.start_redis("redis-server"), 1))
        faults = compare(random.Random(seed), count, redis, skein)
    for fault in faults[:20]:
        print(fault)
    print("%d commands of seed %d, %s" % (count, seed, "%d faults; again: %s %s %d %d" % (
        len(faults), sys.argv[0], sys.argv[1], seed, count) if faults else "equal replies"))
    return 1 if faults else 0


sys.exit(main())
