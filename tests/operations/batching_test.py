#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a pipeline never fails where its commands would succeed singly, and never costs much more.

Each case draws commands from $SEED, and runs them from the same state one by one and pipelined. It
compares the replies, and counts errors, log entries, logged bytes and batches, but no time.

    [SEED=N] batching_test.py SKEIN [CASE...]
"""
import contextlib
import os
import pathlib
import random
import re
import sys
import zlib
from dataclasses import dataclass

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Error, plain, run_cases, until
from harness.store import Store

SKEIN, SEED = sys.argv[1], int(os.environ.get("SEED", "1"))
LIMITER = "local n = redis.call('incr', KEYS[1]) if n == 1 then redis.call('expire', KEYS[1], 6000) end return n"
STAMP = "return redis.call('setrange', KEYS[1], 0, ARGV[1])"
draw = random.Random()


@dataclass
class Cost:
    commits: int
    logged_bytes: int
    batches: int


@contextlib.contextmanager
def node(*flags, memory_bytes=None):
    draw.seed(SEED)
    with Store(SKEIN, 1, "--shards", 1, "--tick-ms", 10, "--segment-bytes", "4M", *flags, started=False,
               graceful=False) as store:
        store.start(1, memory_bytes=memory_bytes)
        store.await_serving(1)
        if "--partitions" in flags:
            store.settled()
        # A command of a late edition waits until the cluster has raised its own.
        until(lambda: not isinstance(store.ask(1, "INCREX", "ready"), Error), "the edition has risen")
        yield store


def totals(store):
    commits = sum(map(int, re.findall(r"\bcommit[:=](\d+)", store.ask(1, "INFO", "skein", "partitions"))))
    metrics = store.http(1, "GET", "/metrics").body.decode()
    return commits, *(int(sum(map(float, re.findall(rf"^{name}\S* (.*)", metrics, re.M))))
                      for name in ("skein_wal_written_bytes_total", "skein_kv_batches_total"))


def transactions(store):
    metrics = store.http(1, "GET", "/metrics").body.decode()
    return sum(map(float, re.findall(r"^skein_kv_transactions_total\S* (.*)", metrics, re.M)))


def brief(kind, value):
    return zlib.crc32(value) if kind == "$" and value else plain(kind, value)


def errors(reply):
    if isinstance(reply, list):
        return [error for part in reply for error in errors(part)]
    return [reply] if isinstance(reply, Error) else []


def multi(*commands):
    return [["MULTI"], *commands, ["EXEC"]]


def play(store, plans, depth, setup=()):
    """A plan is one client's units, and a unit is a list of commands. The first client sends `setup`."""
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(store.client(form=brief)) for _ in plans]
        for command in setup:
            assert not errors(clients[0](*command)), command[:2]
        replies, before = [], totals(store)
        for at in range(0, len(plans[0]), depth):
            sent = [[command for unit in plan[at:at + depth] for command in unit] for plan in plans]
            for client, commands in zip(clients, sent):
                client.send(*commands)
            replies += [client.read() for client, commands in zip(clients, sent) for _ in commands]
        return replies, Cost(*(now - then for now, then in zip(totals(store), before)))


def check_rule(store, plans, depths, setup=(["FLUSHALL"],)):
    """Returns the cost at the last depth."""
    expected, single = play(store, plans, 1, setup)
    assert not errors(expected), errors(expected)[0]
    for depth in depths:
        replies, cost = play(store, plans, depth, setup)
        print(f"SEED={SEED}, depth {depth}: {len(errors(replies))} errors, {cost}; singly {single}")
        assert not errors(replies), errors(replies)[0]
        assert len(plans) > 1 or replies == expected
        assert cost.commits <= 2 * single.commits + 100
        assert cost.logged_bytes <= 3 * single.logged_bytes + (1 << 20)
    return cost


def hot_keys():
    def unit():
        key = f"limit:{draw.randrange(10)}"
        return draw.choice([[["EVAL", LIMITER, 1, key]], multi(["INCR", key], ["EXPIRE", key, 6000])])

    with node("--partitions", 8) as store:
        check_rule(store, [[unit() for _ in range(160)] for _ in range(16)], [8, 40, 160])
        assert sum(int(store.ask(1, "GET", f"limit:{n}")) for n in range(10)) == 160 * 16


def any_commands():
    def command():
        n, other = draw.randrange(12), draw.randrange(12)
        return draw.choice([
            ["INCR", f"n{n}"], ["EVAL", LIMITER, 1, f"n{n}"], ["MSET", f"n{n}", 1, f"n{other}", 2],
            ["MGET", f"n{n}", f"page{other}"], ["GET", f"page{n}"], ["SETBIT", f"page{n}", 1000 * other, 1],
            ["COPY", f"page{n}", f"copy{other}", "REPLACE"], ["GETDEL", f"copy{n}"], ["RPUSH", f"list{n}", other],
            ["LPOP", f"list{n}"], ["PUBLISH", "news", n]])

    def unit():
        return draw.choice([[command()], [command()], multi(command(), command()), [["PING"]]])

    setup = [["FLUSHALL"], *(["SET", f"page{n}", f"{n:03}" * 10000] for n in range(12))]
    for flags in ([], ["--partitions", 4]):
        with node("--value-bytes-max", "64K", "--reply-bytes-max", "128K", "--maxmemory", "8M", *flags) as store:
            check_rule(store, [[unit() for _ in range(400)]], [7, 400], setup)


def large_values():
    pages = [["SET", f"page{n}", f"{n:02}" * 50000] for n in range(40)]
    lists = [["RPUSH", f"list{n}", *["e" * 2000] * 50] for n in range(8)]
    with node("--partitions", 2, "--value-bytes-max", "256K", "--reply-bytes-max", "1M") as store:
        # The replies of a batch share a limit, and no read can be repeated after a later write.
        for read, write in ("GET page%d", "INCR n%d"), ("LRANGE list%d 0 -1", "INCR n%d"):
            plan = [[read % draw.randrange(8), write % draw.randrange(8)] for _ in range(60)]
            assert check_rule(store, [plan], [60], [["FLUSHALL"], *pages[:8], *lists]).commits < 60
        # A transaction would log each whole value for a change of one byte.
        check_rule(store, [[[["EVAL", STAMP, 1, f"page{n}", "x"]] for n in draw.sample(range(40), 40)]], [40], pages)
        # An offset shows that a string is long, so no transaction has to fetch it to find that out.
        before = transactions(store)
        for edit in "SETBIT active 2000000 1", "SETRANGE active 250000 x":
            check_rule(store, [[[["EVAL", LIMITER, 1, f"limit:{n}"], edit] for n in range(20)]], [4],
                       [["DEL", key] for key in ("active", *(f"limit:{n}" for n in range(20)))])
        assert transactions(store) == before


def uneven_values():
    """A collection's large elements need not be where the leader takes a sample."""
    body = "b" * 60000
    setup = [["FLUSHALL"], ["HSET", "page", "body", body, "type", "html", "etag", 1, "age", 2, "code", 200],
             ["HSET", "wide", "body", body, *range(6000)], ["RPUSH", "parts", body, "a", "b", "c"],
             ["XGROUP", "CREATE", "jobs", "g", 0, "MKSTREAM"],
             *(["XADD", "jobs", n, "job", body] for n in range(1, 31)),
             *["XREADGROUP GROUP g c COUNT 10 STREAMS jobs >".split()] * 3]
    with node("--value-bytes-max", "256K", "--reply-bytes-max", "1M") as store:
        play(store, [[]], 1, setup)
        for read in "HGETALL page", "HGET wide body", "LINDEX parts 0", "XRANGE jobs 5 5":
            check_rule(store, [[[read, "INCR n"]] * 30], [30], [["DEL", "n"]])


def uneven_queues():
    """Repeated pops reach large elements that are neither first nor in the middle."""
    small, large = [f"{n}" for n in range(4000)], [f"{n:02}" * 30000 for n in range(40)]
    jobs = [*small[:5], *large, *small[5:]]
    stream = [["XGROUP", "CREATE", "q", "g", 0, "MKSTREAM"],
              *(["XADD", "q", n + 1, "job", job] for n, job in enumerate(jobs[:150]))]
    read = "XREADGROUP GROUP g c COUNT %d STREAMS q %s"
    fills = {"LPOP q": [["RPUSH", "q", *jobs]], "RPOP q 2": [["LPUSH", "q", *jobs]],
             "ZPOPMIN q": [["ZADD", "q", *(word for n, job in enumerate(jobs) for word in (n, job))]],
             "ZPOPMAX q 2": [["ZADD", "q", *(word for n, job in enumerate(jobs) for word in (-n, job))]],
             read % (2, ">"): stream, read % (2, 6): [*stream, (read % (9, ">")).split()]}
    with node("--value-bytes-max", "256K", "--reply-bytes-max", "1M") as store:
        for take, fill in fills.items():
            check_rule(store, [[[take, "INCR n"]] * 40], [40], [["FLUSHALL"], *fill])


def shifted_queues():
    """Another command of the pipeline decides which elements the repeated ones get."""
    jobs = [*(f"{n}" for n in range(100)), *(f"{n:03}" * 5000 for n in range(90)), *["x" * 40] * 4000]
    queue = [["RPUSH", "q", *jobs]]
    stream = [["XGROUP", "CREATE", "q", "g", 0, "MKSTREAM"], *(["XADD", "q", n + 1, "job", "x" * 999] for n in range(20))]
    read = "XREADGROUP GROUP g c COUNT 20 STREAMS q "
    with node("--value-bytes-max", "256K", "--reply-bytes-max", "1M") as store:
        for fill, first, take in (stream, read + ">", read + "0"), (queue, "LTRIM q 100 -1", "LPOP q"):
            check_rule(store, [[[first], *[[take]] * 80]], [81], [["FLUSHALL"], *fill])


def tracking():
    with node("--partitions", 8) as store:
        keys = [f"user:{n}" for n in draw.sample(range(10000), 300)]
        writes = [multi(["SET", key, key]) for key in keys]
        assert check_rule(store, [writes], [300], [["CLIENT", "TRACKING", "ON", "NOLOOP"]]).commits < 100
        reads = [[["CLIENT", "CACHING", "YES"], *multi(["PTTL", key], ["GET", key])] for key in keys]
        assert check_rule(store, [reads], [300], [["CLIENT", "TRACKING", "ON", "OPTIN"]]).batches < 30
        with store.client(resp3=True, form=plain) as client:
            assert client("CLIENT TRACKING ON OPTIN NOLOOP") == "OK"
            replies = client.pipeline([command for unit in reads + writes[:99] for command in unit])
            assert "invalidate" not in str(replies)
            store.ask(1, "DEL", keys[250])
            assert client.read() == ["invalidate", [keys[250]]]


def maxmemory():
    def unit():
        bit = ["SETBIT", f"filter{draw.randrange(3)}", draw.randrange(32_000_000), 1]
        return draw.choice([[bit], multi(bit, bit), [["BITFIELD", "counters", "INCRBY", "u8", 8, 1]],
                            [["SUNIONSTORE", "union", "set"]]])

    setup = [["FLUSHALL"], ["SADD", "set", 1], *(["SETBIT", f"filter{n}", 32_000_000, 0] for n in range(3))]
    with node("--maxmemory", "40M") as store:
        assert check_rule(store, [[unit() for _ in range(400)]], [400], setup).commits < 20
        # Commands that do add data stop where they would singly.
        growing = [[["SETBIT", f"new{n}", 16_000_000, 1]] for n in range(100)]
        fields = [[["BITFIELD", f"new{n}", "SET", "u8", 0, 1, "INCRBY", "i64", "#250000", 1]] for n in range(100)]
        for plan in growing, [multi(*unit) for unit in growing], fields:
            refused = errors(play(store, [plan], 100, setup)[0])
            assert refused and all("OOM" in error or "EXECABORT" in error for error in refused)
            assert 30 << 20 < int(store.info(1, "memory")["used_memory"]) < 48 << 20
    with node("--maxmemory", "40M", "--partitions", 4) as store:
        counters = [multi(f"BITFIELD n{n} INCRBY u8 #2 1", f"EXPIRE n{n} 6000") for n in range(200)]
        assert check_rule(store, [counters], [200]).commits < 100


def memory_limit():
    with node("--maxmemory", "100M", memory_bytes=256 << 20) as store:
        keys = [f"page:{n}" for n in draw.sample(range(10000), 350)]
        assert not errors(play(store, [[[["SETRANGE", key, 200_000, "p"]] for key in keys]], 1)[0])
        for unit in (["EXPIRE %s 6000"], ["MULTI", "EXPIRE %s 7000", "EXEC"], ["GET %s"], ["GET %s", "SET last %s"]):
            plan = [[command.replace("%s", key) for command in unit] for key in keys]
            assert check_rule(store, [plan], [350], setup=()).commits < 100


run_cases([hot_keys, any_commands, large_values, uneven_values, uneven_queues, shifted_queues, tracking,
           maxmemory, memory_limit], sys.argv[2:])
