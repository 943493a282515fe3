#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""How data/ was made, by release 0.1.0: SKEIN=... make-data.py OUT. Never run it over the baseline; a later release adds a
folder of its own. The listings come from the dict below, not from the program (but for expiries, checked to 5 s)."""

import signal
import subprocess
import sys
import tempfile
import time
from nodes import PORT, SKEIN, Client, Cluster, Refused, line

YEARS_20 = 20 * 365 * 86400
OUT = sys.argv[1]


def write(c, keys, ends, tag, count):
    def put(k, v):
        c("SET", k, v)
        keys[k] = v

    def expires(k):
        ends[k] = c("PEXPIRETIME", k)
        assert abs(ends[k] / 1000 - time.time() - YEARS_20) < 5

    def counted(k, by):
        keys[k] = b"%d" % (int(keys.get(k, 0)) + by)

    for i in range(count):
        put(b"%s:%d" % (tag, i), b"value %d " % i * (1 + i % 5))
    for i in range(0, 256, 16):
        put(b"\0\xff\r\n " + tag + bytes([i]), bytes(range(i, i + 16)))
    (
        put(b"", tag),
        put(tag + b":empty", b""),
        put(tag + b":large", bytes(range(256)) * 300),
        put(tag * 300, b"long key"),
    )
    for i in range(10):
        c("INCRBY", f"counter:{i}", 7 * i - 20), counted(b"counter:%d" % i, 7 * i - 20)
    put(tag + b":max", b"9223372036854775806"), c("INCR", tag + b":max"), counted(tag + b":max", 1)
    c("INCRBYFLOAT", tag + b":float", "0.1"), c("INCRBYFLOAT", tag + b":float", "0.2")
    keys[tag + b":float"] = b"0.3"
    bits = bytearray(126)
    for bit in (0, 7, 9, 100, 1000):
        c("SETBIT", tag + b":bits", bit, 1)
        bits[bit // 8] |= 128 >> bit % 8
    keys[tag + b":bits"] = bytes(bits)
    c("APPEND", "appended", tag)
    keys[b"appended"] = keys.get(b"appended", b"") + tag
    c("SETRANGE", tag + b":range", 3, "x")
    keys[tag + b":range"] = b"\0\0\0x"
    c("SET", tag + b":ttl", "twenty years", "EX", YEARS_20), expires(tag + b":ttl")
    keys[tag + b":ttl"] = b"twenty years"
    c("SET", tag + b":gone", "soon", "PX", 1)
    gone = b"old:%d" % count  # in the tail: a key of the checkpoint
    c("DEL", gone), keys.pop(gone, None)
    (
        put(tag + b":ifeq", b"a"),
        c("SET", tag + b":ifeq", "b", "IFEQ", "a"),
        c("SET", tag + b":ifeq", "c", "IFEQ", "a"),
    )
    keys[tag + b":ifeq"] = b"b"
    a, b, d = (b"{%s}%s" % (tag, x) for x in (b"a", b"b", b"d"))
    c(
        "EVAL",
        "local t = {} for i = 1, tonumber(ARGV[1]) do table.insert(t, i * i) end "
        "redis.call('SET', KEYS[1], table.concat(t, ',') .. string.upper(ARGV[2]) .. 1 / 4) "
        "if redis.call('INCRBY', KEYS[2], #t) == 5 then redis.call('EXPIRE', KEYS[2], ARGV[3]) end",
        2,
        a,
        b,
        5,
        "x",
        YEARS_20,
    )
    keys[a], keys[b] = b"1,4,9,16,25X0.25", b"5"
    expires(b)
    c("EVALSHA", c("SCRIPT", "LOAD", "return redis.call('APPEND', KEYS[1], ARGV[1])"), 1, a, b"\0!")
    keys[a] += b"\0!"
    try:  # what a script wrote before it failed stays
        c(
            "EVAL",
            "redis.call('SET', KEYS[1], 'half') redis.call('INCR', KEYS[1]) redis.call('DEL', KEYS[1])",
            1,
            d,
        )
    except Refused:
        keys[d] = b"half"
    m, n = b"{m%s}1" % tag, b"{m%s}2" % tag
    c("WATCH", m), c("MULTI"), c("SET", m, "10"), c("INCRBY", m, 5), c("MSET", n, "two"), c("EXEC")
    keys[m], keys[n] = b"15", b"two"
    c("WATCH", n), Client(2)("SET", n, "other"), c("MULTI"), c("SET", m, "never")
    assert c("EXEC") is None
    keys[n] = b"other"
    session = c("SKEIN", "SESSION", "OPEN")
    for _ in range(2):
        c("SKEIN", "ONCE", session, 1, "INCR", "once")
    counted(b"once", 1)


def save(name, keys, ends):
    with open(f"{OUT}/{name}.txt", "w") as f:
        f.writelines(sorted(line(k, v, ends.get(k, -1)) + "\n" for k, v in keys.items()))


for name, flags, how in (
    ("memory", [], signal.SIGKILL),
    ("lmdb", ["--store", "lmdb"], signal.SIGKILL),
    ("groups", ["--groups", "4"], signal.SIGTERM),
):
    with tempfile.TemporaryDirectory() as root:
        keys, ends = {}, {}
        with Cluster(root, flags + ["--checkpoint-interval-ms", "300"]) as cluster:
            write(cluster.client(1), keys, ends, b"old", 200)
            time.sleep(2)
            cluster.end(signal.SIGTERM)
        with Cluster(root, flags) as cluster:
            write(cluster.client(1), keys, ends, b"tail", 60)
            time.sleep(0.5)
            for n in cluster.nodes:
                print(
                    name,
                    n,
                    {
                        k: v
                        for k, v in cluster.client(n).info().items()
                        if k in ("applied", "edition") or "checkpoint" in k
                    },
                )
            cluster.end(how)
        save(name, keys, ends)
        subprocess.check_call(
            [
                "tar",
                "--sparse",
                "--owner=0",
                "--group=0",
                "-cJf",
                f"{OUT}/{name}.tar.xz",
                "-C",
                root,
                "node-1",
                "node-2",
                "node-3",
            ]
        )
        if name == "memory":  # after the packing: a backup makes a checkpoint
            with Cluster(root, flags) as cluster:
                cluster.client(1)
                subprocess.check_call(
                    [
                        SKEIN,
                        "snapshot",
                        "save",
                        f"{root}/backup.snap",
                        "--connect",
                        ",".join(f"127.0.0.1:{PORT + n}" for n in cluster.nodes),
                    ]
                )
            save("backup", keys, ends)
            subprocess.check_call(
                ["tar", "--sparse", "-cJf", f"{OUT}/backup.tar.xz", "-C", root, "backup.snap"]
            )
