#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: transactions across Raft groups cost what they touch, treat large collections as one group
does, end with a clear error beyond their limits, and are refused under --redirect.

    transactions_test.py SKEIN [FLAG...]
"""
import itertools
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness import Error, until
from harness.store import SLOTS, Store, slot

FLAGS = ("--shards", "1", "--election-ticks", "60", *sys.argv[2:])
A, B, C = [next(f"{{{i}}}" for i in itertools.count() if slot(str(i)) * 3 // SLOTS == part) for part in range(3)]
COUNT = 4000


def fails(reply, text):
    assert isinstance(reply, Error) and text in reply, reply


def fill(command, key, each=lambda i: (f"element-{i:040}",)):
    return (command, key, *(word for i in range(COUNT) for word in each(i)))


def script(text, *keys):
    return ("EVAL", text, len(keys), *keys)


def in_multi(*commands):
    return ["MULTI", *commands, "EXEC"]


COLLECTIONS = [
    fill("RPUSH", f"{A}list"), fill("RPUSH", f"{B}list"), fill("SADD", f"{A}set"),
    fill("SADD", f"{B}set", lambda i: (f"element-{3 * i:040}",)),
    fill("ZADD", f"{A}zset", lambda i: (i % 97, f"m{i}")), fill("HSET", f"{B}hash", lambda i: (f"f{i}", i)),
    f"HEXPIRE {B}hash 9000 FIELDS 2 f1 f2", f"EXPIRE {A}list 9000",
    # Pages change in place, split, merge and go.
    *[f"LMOVE {A}list {B}list LEFT RIGHT"] * 60, f"SMOVE {A}set {B}set element-{7:040}",
    script(f"redis.call('ltrim', '{A}list', 900, -900) return redis.call('rpush', '{B}list', 'x')"),
    script(f"for i = 1, 300 do redis.call('hdel', '{B}hash', 'f' .. 5 * i) end return redis.call('llen', KEYS[1])",
           f"{A}list"),
    # Collections move to other keys, and come back around a command on the whole keyspace.
    f"SINTERSTORE {C}both {A}set {B}set", f"ZUNIONSTORE {C}zset 2 {A}zset {B}set", f"COPY {B}hash {C}hash",
    f"RENAME {A}zset {B}zset", f"SORT {A}list ALPHA DESC STORE {C}sorted",
    *in_multi(f"RENAME {B}list {A}away", "DBSIZE", f"RENAME {A}away {B}list", f"LPOP {B}list 50"),
    *in_multi(f"LMOVE {A}list {B}list LEFT LEFT", f"MOVE {B}set 1", "SWAPDB 0 1", f"SMOVE {B}set {A}new element-{0:040}",
              "DBSIZE", "SWAPDB 0 1", f"LMOVE {A}list {B}list LEFT LEFT"),
    *in_multi("SELECT 1", f"RENAME {B}set {C}kept", f"MOVE {C}kept 0", "FLUSHDB", "DBSIZE", f"SET {A}late 1", "SELECT 0"),
    # A script that fails permanently takes its writes back, and its neighbours stay.
    *in_multi(f"INCR {A}n", ("FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('f', 1)"), f"INCR {B}n"),
    *(f"LRANGE {key} 0 -1" for key in (f"{A}list", f"{B}list", f"{C}sorted")),
    *(f"SORT {key} ALPHA" for key in (f"{A}set", f"{C}both", f"{C}kept")),
    *(f"ZRANGE {key} 0 -1 WITHSCORES" for key in (f"{B}zset", f"{C}zset")),
    *(f"{word} {key}hash" for key in (B, C) for word in ("HLEN", "HGETALL")),
    f"HPERSIST {C}hash FIELDS 3 f1 f2 f3", f"PERSIST {A}list", "DBSIZE", f"MGET {A}n {B}n"]


def check_cost(client):
    """A copy of either list would add 170 KB to the log."""
    def logged():
        return int(client.info("skein")["log_write_bytes"])
    before = logged()
    assert client(f"LMOVE {A}list {B}list LEFT RIGHT").startswith("element")
    assert logged() - before < 100_000, logged() - before


def check_limits(store, client):
    client(f"SETRANGE {A}big 15000000 x")
    copies = "for i = 1, 6 do redis.call('copy', KEYS[1], KEYS[2] .. i) end"
    fails(client(*script(copies, f"{A}big", f"{B}copy")), "too much across partitions")
    assert client(f"EXISTS {B}copy1") == 0
    with store.client(1) as other:
        client.send(script(f"redis.call('set', '{A}x', 1) redis.call('set', '{B}x', 1) while true do end"))
        until(lambda: other("SCRIPT KILL") == "OK", "the script can be killed")
    reply = client.read()
    assert isinstance(reply, Error) and ("killed" in reply or "was stopped" in reply), reply
    assert client(f"EXISTS {A}x {B}x") == 0


def check_redirect(client):
    assert client.pipeline([f"MSET {A}k 1 {B}k 2", f"MGET {A}k {B}k"]) == ["OK", ["1", "2"]]
    for command in (f"RENAME {A}k {B}k", f"WATCH {A}k {B}k", f"BLPOP {A}l {B}l 0", script("return 1", A, B)):
        fails(client.pipeline([command])[0], "CROSSSLOT")
    fails(client.pipeline(in_multi(f"INCR {A}k", f"INCR {B}k"))[2], "CROSSSLOT")


def main():
    with Store(sys.argv[1], 1, *FLAGS) as store, store.client(1) as client:
        wanted = client.pipeline(COLLECTIONS)
        assert not any(isinstance(reply, Error) for reply in wanted), wanted
    with Store(sys.argv[1], 1, *FLAGS, "--groups", "3") as store, store.client(1) as client:
        for command, got, reply in zip(COLLECTIONS, client.pipeline(COLLECTIONS), wanted):
            assert got == reply, (str(command)[:200], str(got)[:200], str(reply)[:200])
        check_cost(client)
        check_limits(store, client)
    with Store(sys.argv[1], 1, *FLAGS, "--groups", "3", "--redirect") as store, store.client(1) as client:
        check_redirect(client)
    print("ok")


if __name__ == "__main__":
    main()
