#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a backup of a partitioned store has everything exactly once, or fails and says why.

    backup_test.py SKEIN CASE...

backup_sample.rdb is version 1 of the format. The case `new_sample` wrote it; never replace it.
"""
import concurrent.futures
import json
import os
import pathlib
import shutil
import subprocess
import sys
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness import Error, encode, until
from harness.store import Store, strings_in

SKEIN = sys.argv[1]
SAMPLE = pathlib.Path(__file__).with_name("backup_sample.rdb")
FAR = 4102444800000
LIBRARY = "#!lua name=lib\nredis.register_function('echo', function(keys, args) return args[1] end)"
PARTITIONED = ("--partitions", "4", "--replicas", "2", "--shards", "2")
# No election may put a write in doubt on a busy machine.
CALM = ("--election-ticks", "60")


def commands(size):
    """Keys of every type in two databases. The collections have `size` elements."""
    items = [f"item-{i:040}" for i in range(size)]
    result = [("FUNCTION", "LOAD", LIBRARY), ("SET", b"binary\0\xff", "\r\n\0"), ("SET", "", ""),
              ("RPUSH", "list", *items, "same", "same"), ("SADD", "set", *items),
              ("HSET", "hash", *(word for item in items for word in (item, item[::-1]))),
              ("ZADD", "zset", "-inf", "low", *(word for i, item in enumerate(items) for word in (i / 3, item))),
              *(("XADD", "stream", f"{i + 1}-1", "field", item) for i, item in enumerate(items)),
              "XDEL stream 3-1", "XGROUP CREATE stream group 0", "XGROUP CREATE stream idle $",
              "XREADGROUP GROUP group reader COUNT 2 STREAMS stream >", "XGROUP CREATE empty group 0 MKSTREAM",
              f"PEXPIREAT list {FAR}", f"PEXPIREAT stream {FAR + 1}", f"SET expiring v PXAT {FAR + 2}"]
    return [*result, *(f"SET key-{i} {i}" for i in range(40)), "SELECT 15", *(f"SET key-{i} other" for i in range(20))]


def write(store, node, size):
    with store.client(node) as client:
        errors = [reply for reply in client.pipeline(commands(size)) if isinstance(reply, Error)]
        assert not errors, errors[:3]


def value_of(client, key):
    kind = client("TYPE", key)
    if kind == "stream":
        groups = client("XINFO", "GROUPS", key)
        facts = client("XINFO", "STREAM", key)
        facts = {name: value for name, value in zip(facts[::2], facts[1::2]) if not name.startswith("radix")}
        return client("XRANGE", key, "-", "+"), facts, groups, [client("XPENDING", key, group[1]) for group in groups]
    reply = client(*{"string": ("GET", key), "list": ("LRANGE", key, 0, -1), "set": ("SMEMBERS", key),
                     "hash": ("HGETALL", key), "zset": ("ZRANGE", key, 0, -1, "WITHSCORES")}[kind])
    return set(reply) if kind == "set" else dict(zip(reply[::2], reply[1::2])) if kind == "hash" else reply


def content(store, node):
    result = {}
    with store.client(node) as client:
        assert client("FCALL echo 1 key-7 hello") == "hello"
        for db in (0, 15):
            client("SELECT", db)
            result |= {(db, key): (value_of(client, key), client("PEXPIRETIME", key)) for key in client("KEYS *")}
    return result


def same(got, wanted):
    assert got == wanted, sorted(key for key in {*got, *wanted} if got.get(key) != wanted.get(key))


def snapshot(store, *words):
    return json.loads(store.run("snapshot", *words, "--json").stdout)


def refused(store, status, why, *words):
    done = store.run("snapshot", *words, check=False)
    assert done.returncode == status and why in done.stderr, (words, done.returncode, done.stderr)


def restored(path, count, *flags, options=()):
    store = Store(SKEIN, count, *flags)
    store.run("snapshot", "restore", path, "--data", store.dir / "1", *options)
    return store


def token_names(store):
    return [token["name"] for token in store.api(1, "GET", "access")["tokens"]]


def add_token(store):
    return store.api(1, "POST", "access/tokens", {"name": "kept", "role": "admin"})["token"]


def crc64(data):
    crc = 0
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x95AC9329AC4BC9B5 if crc & 1 else 0)
    return crc.to_bytes(8, "little")


def new_sample():
    with Store(SKEIN, 3, *PARTITIONED) as store:
        store.settled()
        write(store, 1, 4)
        add_token(store)
        snapshot(store, "save", SAMPLE, "--connect", store.address())


def sample():
    with Store(SKEIN, 1) as store:
        write(store, 1, 4)
        wanted, data, bad = content(store, 1), SAMPLE.read_bytes(), store.dir / "bad"
        assert snapshot(store, "verify", SAMPLE) == {
            "format": "partitions", "partitions": 8, "keys": len(wanted), "expired": 0, "libraries": 1}
        for damaged in (data[:-1], data[:len(data) // 2], data[:-8] + bytes(8), data + b"\n",
                        data[:200] + bytes([data[200] ^ 1]) + data[201:]):
            bad.write_bytes(damaged)
            refused(store, 2, "damaged or incomplete", "verify", bad)
            refused(store, 2, "nothing was imported", "restore", bad, "--data", store.dir / "new")
            refused(store, 2, "nothing was loaded", "load", bad, "--replace", "--connect", store.address())
        newer = data[:-8].replace(b"skein-backup\x011", b"skein-backup\x012")
        bad.write_bytes(newer + crc64(newer))
        refused(store, 1, "use a newer one", "verify", bad)
        assert not (store.dir / "new").exists()

        refused(store, 1, "give --replace", "load", SAMPLE, "--connect", store.address())
        store.pipeline(1, ["SET list string", "RPUSH key-1 list", "FUNCTION FLUSH"])
        snapshot(store, "load", SAMPLE, "--replace", "--connect", store.address())
        same(content(store, 1), wanted)
        assert "index" in snapshot(store, "save", store.dir / "plain", "--connect", store.address())
        refused(store, 1, "give --replace", "load", store.dir / "plain", "--connect", store.address())
        store.pipeline(1, ["FLUSHALL", "FUNCTION FLUSH"])
        snapshot(store, "load", store.dir / "plain", "--connect", store.address())
        same(content(store, 1), wanted)
    with restored(SAMPLE, 1, "--store", "lmdb", "--groups", "2", options=("--groups", 2)) as store:
        same(content(store, 1), wanted)
        assert token_names(store) == ["kept"] and not store.map()["partitioned"]


def put_back(store, path, wanted):
    """After some damage, each form of load changes what its dry run has counted, and no more."""
    def load(*words, **counts):
        words, before = ("load", path, "--connect", store.address(), *words), content(store, 1)
        dry = snapshot(store, *words, "--dry-run")
        same(content(store, 1), before)
        assert {name: dry[name] for name in ("added", "replaced", "kept", "identical") if dry[name]} == counts, dry
        assert snapshot(store, *words) == dry | {"dry_run": False}
        return {key for key, value in content(store, 1).items() if before.get(key) != value}

    store.pipeline(1, ["DEL key-1 key-2 list stream hash empty", "SET key-10 new", "PEXPIRE key-11 9999999",
                       "DEL key-12", "RPUSH key-12 type", "SET key-new 1", "SADD set more", "SELECT 15", "DEL key-1"])
    refused(store, 1, "for 3 of the selected", "load", path, "--match", "key-1*", "--connect", store.address())
    assert not load("--match", "absent")
    assert load("--match", "key-?", "--db", 0, added=2, identical=8) == {(0, "key-1"), (0, "key-2")}
    assert load("--db", 15, "--keep", added=1, kept=19) == {(15, "key-1")}
    assert load("--match", "empty", added=1) == {(0, "empty")}
    assert not load("--match", "empty", identical=1)
    assert load("--keep", added=3, kept=len(wanted) - 3) == {(0, "list"), (0, "stream"), (0, "hash")}
    assert load("--match", "key-1?", "--replace", replaced=3, identical=17) == {(0, f"key-{i}") for i in (10, 11, 12)}
    assert load("--match", "set", "--replace", replaced=1) == {(0, "set")}
    assert store.pipeline(1, ["DEL key-new"]) == [":1"]
    same(content(store, 1), wanted)


def selective():
    """Each format of backup goes into each kind of cluster. The first set is too large for one command."""
    with Store(SKEIN, 1, "--groups", "2", "--shards", "1") as store, \
            Store(SKEIN, 1, "--partitions", "2", "--shards", "1") as divided:
        divided.settled()
        for words in (("load", SAMPLE, "--keep", "--replace"), ("load", SAMPLE, "--db", 16),
                      ("restore", SAMPLE, "--data", store.dir / "new", "--dry-run")):
            refused(store, 64, words[-1] if words[-1] != 16 else "--db", *words)
        write(store, 1, 4)
        with store.client(1) as client:
            client("SADD", "set", *(f"{i:01000}" for i in range(300)))
            client("RPUSH", "list", *(f"{i:01000}" for i in range(300)))
        wanted = content(store, 1)
        snapshot(store, "save", store.dir / "groups", "--connect", store.address())
        snapshot(store, "load", store.dir / "groups", "--keep", "--connect", divided.address())
        snapshot(store, "save", store.dir / "partitions", "--connect", divided.address())
        put_back(divided, store.dir / "groups", wanted)
        put_back(store, store.dir / "partitions", wanted)


def redis_cli_rdb(store, node, path, option="--rdb"):
    subprocess.run(["redis-cli", "-h", "127.0.0.1", "-p", str(store.base + node), option, path],
                   check=True, capture_output=True, timeout=120)
    return snapshot(store, "verify", path)


def routes(store, key_count):
    """Every way to a backup has every key. Returns the data node's file."""
    for node in (2, 4):
        path = store.dir / f"backup-{node}"
        said = snapshot(store, "save", path, "--connect", store.address(node))
        assert said["keys"] == key_count and said["partitions"] >= 4 and said["libraries"] == 1, said
    assert snapshot(store, "save", store.dir / "api", "--connect", store.url(3))["keys"] == key_count
    if shutil.which("redis-cli"):
        assert redis_cli_rdb(store, 4, store.dir / "dump") == {
            "format": "rdb", "keys": key_count, "expired": 0, "libraries": 1}
        assert b"skein-registry" not in (store.dir / "dump").read_bytes()
    store.api(1, "POST", "snapshot")
    checkpoint = max((store.dir / "1").glob("checkpoint-*.skc"))
    refused(store, 1, "lacks the other partitions", "verify", checkpoint)
    refused(store, 1, "lacks the other partitions", "restore", checkpoint, "--data", store.dir / "new")
    assert not list(store.dir.glob("*/backup-*.tmp"))
    return path


def attach(store, node):
    store.ctl("attach", f"{node}={store.peer(node)}", "--no-wait")
    store.start(node, "--data-node")
    until(lambda: int(store.info(node)["partition_epoch"]), "the data node has the map")


def whole():
    with Store(SKEIN, 3, *PARTITIONED, *CALM) as store:
        store.settled()
        write(store, 1, 7000)
        token, wanted = add_token(store), content(store, 2)
        attach(store, 4)
        path = routes(store, len(wanted))
        store.stop_all()
        with restored(path, 2, "--partitions", "2", "--redirect", options=["--without-keys"]) as new:
            new.settled()
            new.run("snapshot", "load", path, "--connect", new.address(), "--token", token)
            assert token_names(new) == ["kept"]
            snapshot(new, "save", store.dir / "again", "--connect", new.address())
            new.stop_all()
        with restored(store.dir / "again", 1) as new:
            same(content(new, 1), wanted)
            assert not new.map()["partitioned"]


class Writer(threading.Thread):
    """Each round sets both keys of every pair to its number, and moves a marker to a new key."""
    PAIRS = 200

    def __init__(self, store):
        super().__init__(daemon=True)
        self.store, self.acknowledged, self.running = store, 0, True

    def run(self):
        while self.running:
            number = self.acknowledged + 1
            self.store.pipeline(1, [f"MSET {{{i}}}a {number} {{{i}}}b {number}" for i in range(self.PAIRS)] +
                                [f"SET marker-{number} v", f"DEL marker-{number - 1}"])
            self.acknowledged = number
            time.sleep(0.02)

    def check_backup(self, node, filler):
        before, path = self.acknowledged, self.store.dir / "backup"
        self.store.run("snapshot", "save", path, "--connect", self.store.address(*([node] if node else [])))
        if not path.read_bytes().startswith(b"REDIS"):
            return
        keys = strings_in(path)
        for i in range(self.PAIRS):
            assert int(keys[f"{{{i}}}a"]) == int(keys[f"{{{i}}}b"]) >= before, (i, before)
        assert all(int(key[7:]) >= before for key in keys if key.startswith("marker-")), "a deleted key is back"
        assert sum(key.startswith("filler-") for key in keys) == filler


def moving(*flags):
    filler, counts = 30000, []
    with Store(SKEIN, 3, "--groups", "2", "--shards", "2", "--snapshot-bytes-per-second", "8M", *flags) as store:
        store.fill(filler)
        writer = Writer(store)
        writer.start()
        until(lambda: writer.acknowledged, "a write")

        def during(change, nodes):
            with concurrent.futures.ThreadPoolExecutor(1) as pool:
                changing, count = pool.submit(change), 0
                while not changing.done():
                    writer.check_backup(nodes[count % len(nodes)], filler)
                    count += 1
                changing.result()
                counts.append(count)
        during(lambda: store.ctl("rebalance", "--partitions", 8, "--replicas", 2), [None])
        during(lambda: (attach(store, 4), store.ctl("rebalance")), [2, 3])
        during(lambda: store.ctl("drain", 2), [4, 2, 1])
        writer.running = False
        writer.join()
        print("backups during each change:", counts)


def moving_lmdb():
    moving("--store", "lmdb")


def open_files(store, node):
    folder = pathlib.Path(f"/proc/{store.processes[node].pid}/fd")
    return [link for link in folder.iterdir() if "/backup-" in os.path.realpath(link)]


def failures():
    filler = 20000
    with Store(SKEIN, 3, "--partitions", "3", "--replicas", "3", "--snapshot-bytes-per-second", "400K") as store:
        store.settled()
        store.fill(filler)
        path = store.dir / "backup"
        with store.client(1) as client:
            assert client("CONFIG SET command-timeout-ms 3000") == "OK"
            client.socket.sendall(encode("SKEIN SNAPSHOT"))
            assert client.read().startswith("PIECES")
            until(lambda: open_files(store, 1), "the backup runs")
        until(lambda: not open_files(store, 1), "the backup of a client that left has ended")

        def begin():
            return subprocess.Popen([SKEIN, "snapshot", "save", path, "--connect", store.address(1)],
                                    stderr=subprocess.PIPE, stdout=subprocess.DEVNULL, text=True)

        def sent(node):
            return int(store.http(node, "GET", "/metrics").body.decode().split(
                "\nskein_replica_snapshot_sent_bytes_total ")[1].split()[0])
        before, begun, saving = sent(1), time.monotonic(), begin()
        until(lambda: sent(1) > before + 500000, "the first partition is being sent")
        store.kill(2)
        assert saving.wait(120) == 0, saving.stderr.read()
        print(f"{path.stat().st_size} bytes at a limit of 400K/s: {time.monotonic() - begun:.1f} s")
        assert len(strings_in(path)) == filler and sent(1) - before > 0.99 * path.stat().st_size
        path.rename(store.dir / "kept")

        store.kill(3)
        saving = begin()
        assert saving.wait(120) == 1 and "is unavailable" in saving.stderr.read()
        assert not list(store.dir.glob("backup*"))
        with Store(SKEIN, 3, "--partitions", "3", "--replicas", "3") as new:
            new.settled()
            with subprocess.Popen([SKEIN, "snapshot", "load", store.dir / "kept", "--connect", new.address()]) as loading:
                until(lambda: int(new.info(2)["keys_expiring"]), "the load has begun")
                new.kill(1)
            assert loading.returncode == 0
            new.check_filler(2, filler)


for case in sys.argv[2:]:
    globals()[case]()
    print("ok", case, flush=True)
