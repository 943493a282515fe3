#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The data that release 0.2.0 stored: every data type, keys, tokens, partitions and backups.
    PYTHONPATH=.. SKEIN=... stored.py check    opens each archive and compares it with data/listing.txt
    PYTHONPATH=.. SKEIN=... stored.py make     how data/ was made; never run it over the baseline
The listing comes from a redis-server that was given the same commands, not from Skein. It is valid until 2046."""
import glob
import hashlib
import os
import signal
import subprocess
import sys
import tempfile
import time

from nodes import ENV, PORT, SKEIN, Client, Cluster, Refused

DATA = os.path.join(os.path.dirname(os.path.abspath(__file__)), "data")
EXPIRY = 2_420_000_000_000
LIBRARY = "#!lua name=kept\nredis.register_function('twice', function(keys, args) return 2 * args[1] end)"
SETS = {
    "types": ["--shards", "1"],
    "types-lmdb": ["--shards", "1", "--store", "lmdb"],
    "keys": ["--shards", "1"],
    "partitions": ["--shards", "2", "--partitions", "4"],
    "partitions-lmdb": ["--shards", "1", "--partitions", "3", "--store", "lmdb"],
}


def run(*args):
    done = subprocess.run(args, env=ENV, capture_output=True, text=True)
    assert done.returncode == 0, f"{' '.join(args[1:3])}: {(done.stderr or done.stdout).strip()[-300:]}"
    return done.stdout.strip()


def write(c, tag):
    for db in (3, 0):
        c("SELECT", db)
        c("MSET", *(x for i in range(60) for x in (f"{{{tag}}}string:{i}", f"value {i} " * (1 + i % 5))))
        for size in (3, 700):  # below and above the point where a collection takes several pages
            k, items = f"{tag}:{size}:", [b"\0item %d" % i for i in range(size)]
            c("RPUSH", k + "list", *items), c("LPOP", k + "list"), c("LSET", k + "list", -1, "last")
            c("HSET", k + "hash", *(x for i in items for x in (i, i * 3))), c("HINCRBY", k + "hash", "n", -7)
            c("SADD", k + "set", *items), c("SADD", k + "numbers", *range(size)), c("SREM", k + "set", items[1])
            c("ZADD", k + "zset", "-inf", "low", *(x for n, i in enumerate(items) for x in (n / 4 - 9, i)))
            c("PFADD", k + "hll", *items), c("PEXPIREAT", k + "hash", EXPIRY + size)
            for i in range(min(size, 150)):
                c("XADD", k + "stream", f"{i + 1}-5", "field", i)
            c("XGROUP", "CREATE", k + "stream", "workers", 0)
            c("XREADGROUP", "GROUP", "workers", "one", "COUNT", 3, "STREAMS", k + "stream", ">")
            c("XACK", k + "stream", "workers", "1-5"), c("XDEL", k + "stream", "2-5")
        c("GEOADD", f"{tag}:geo", 13.4, 52.5, "a", 2.35, 48.85, "b"), c("SET", f"{tag}:large", bytes(range(256)) * 300)
        c("EVAL", "redis.call('HSET', KEYS[1], 'json', cjson.encode({1, 'two'}))", 1, f"{tag}:script")
        c("MULTI"), c("INCRBY", f"{{{tag}}}a", 5), c("RENAME", f"{{{tag}}}string:0", f"{{{tag}}}b"), c("EXEC")
    c("FUNCTION", "LOAD", "REPLACE", LIBRARY)


def contents(c, key, kind):
    if kind == "string":
        return c("PFCOUNT", key) if key.endswith(b"hll") else c("GET", key)
    if kind == "list":
        return c("LRANGE", key, 0, -1)
    if kind == "set":
        return sorted(c("SMEMBERS", key))
    if kind == "stream":
        return c("XRANGE", key, "-", "+"), c("XPENDING", key, "workers"), c("XINFO", "GROUPS", key)[0][:8]
    flat = c("HGETALL", key) if kind == "hash" else c("ZRANGE", key, 0, -1, "WITHSCORES")
    return sorted(zip(flat[::2], flat[1::2] if kind == "hash" else map(float, flat[1::2])))


def listing(c):
    lines = {f"function {c('FCALL', 'twice', 0, 21)}"}
    for db in (3, 0):
        c("SELECT", db)
        for key in c("KEYS", "*"):
            kind = c("TYPE", key).decode()
            digest = hashlib.sha256(repr(contents(c, key, kind)).encode()).hexdigest()[:16]
            lines.add(f"{db} {key.decode()} {kind} {digest} {c('PEXPIRETIME', key)}")
    return lines


class Nodes(Cluster):
    def __init__(self, root, name, more=()):
        flags = SETS.get(name, ["--shards", "1"]) + list(more)
        if name == "keys":
            super().__init__(root, flags, key=lambda n: f"{root}/node-{n}.key")
        else:
            super().__init__(root, flags)


def check(name, root):
    run("tar", "-xJf", f"{DATA}/{name}.tar.xz", "-C", root)
    if name.startswith("backup"):
        run(SKEIN, "snapshot", "verify", f"{root}/backup.snap")
        run(SKEIN, "snapshot", "restore", f"{root}/backup.snap", "--data", f"{root}/node-1")
    expected = set(open(f"{DATA}/listing.txt").read().splitlines())
    with Nodes(root, name) as cluster:
        for n in cluster.nodes:
            c = cluster.client(n)
            found = listing(c)
            assert found == expected, f"node {n}: {len(found ^ expected)} lines differ: {min(found ^ expected)}"
        assert c("INCR", "{old}a") == 6, "it takes no writes"
        if name == "keys":
            assert c("AUTH", open(f"{root}/token").read()) == b"OK", "the token is refused"
    assert not glob.glob(f"{root}/**/*.damaged", recursive=True), "something was quarantined"
    return len(expected) - 1


def make(name, root):
    def pack(name, *paths):
        run("tar", "--sparse", "--owner=0", "--group=0", "-cJf", f"{DATA}/{name}.tar.xz", "-C", root, *paths)

    if name == "keys":
        for n in (1, 2, 3):
            run(SKEIN, "key", "new", f"{root}/node-{n}.key")
    with Nodes(root, name, ["--checkpoint-interval-ms", "300"]) as cluster:
        write(cluster.client(1), "old")
        if "--partitions" in SETS[name]:
            run(SKEIN, "cluster", "rebalance", "--connect", f"127.0.0.1:{PORT + 1}")
        if name == "keys":
            public = run(SKEIN, "key", "show", f"{root}/node-1.key")
            with open(f"{root}/token", "w") as f:
                f.write(run(SKEIN, "api", "create-token", "name=kept", "role=admin", "valid_seconds=315360000", "--field", "token",
                            "--connect", f"quic://{public}@127.0.0.1:{PORT + 21}", "--client-key", f"{root}/node-2.key"))
        time.sleep(3)
        cluster.end(signal.SIGTERM)
    with Nodes(root, name) as cluster:  # these writes are in the log only
        write(cluster.client(1), "tail")
        time.sleep(1)
    pack(name, *(p for p in sorted(os.listdir(root)) if not p.endswith(".log")))
    if name in ("types", "partitions"):
        with Nodes(root, name) as cluster:
            cluster.client(1)
            run(SKEIN, "snapshot", "save", f"{root}/backup.snap", "--connect", ",".join(f"127.0.0.1:{PORT + n}" for n in cluster.nodes))
        pack(f"backup-{name}", "backup.snap")


def make_listing():
    redis = subprocess.Popen([os.environ.get("REAL", "redis-server"), "--bind", "127.0.0.1",
                              "--port", str(PORT + 1), "--save", ""], stdout=subprocess.DEVNULL)
    try:
        time.sleep(2)
        c = Client(1)
        write(c, "old"), write(c, "tail")
        with open(f"{DATA}/listing.txt", "w") as f:
            f.writelines(line + "\n" for line in sorted(listing(c)))
    finally:
        redis.kill(), redis.wait()


def main():
    if sys.argv[1:] == ["make"]:
        make_listing()
        for name in SETS:
            with tempfile.TemporaryDirectory() as root:
                make(name, root)
    else:
        names, good = [*SETS, "backup-types", "backup-partitions"], 0
        for name in names:
            with tempfile.TemporaryDirectory() as root:
                try:
                    print(f"ok    {name}: {check(name, root)} keys on each of 3 nodes")
                    good += 1
                except (AssertionError, OSError, Refused) as e:
                    print(f"FAULT {name}: {e}")
        print(f"{good} of {len(names)}")
        sys.exit(good != len(names))


if __name__ == "__main__":
    main()
