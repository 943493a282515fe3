#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: examples/11_transactions.c keeps its data on real nodes.

    inventory_test.py SKEIN INVENTORY SCENARIO

rescue        a stale backup is loaded into a new cluster, whose timers wait until that has ended
partial       a backup without a lost partition says so wherever it is used, as does a stored one
totals        with the program totals.c, a load refuses a backup whose partitions share an entry
sample        a directory of log edition 8, which was stored in the middle of pruning, opens whole
write_sample  stores that directory; never do so again once it is released
full          a full node refuses only growth, and a stored log of edition 9 opens
write_full    stores that log, likewise
upgrade       five nodes equal a model through an upgrade from 0.10.0, splits, moves, kills and a restore
large         data of twice a node's memory limit is restored
"""
import collections
import concurrent.futures
import http.client
import json
import os
import pathlib
import random
import shutil
import struct
import sys
import threading
import urllib.parse

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Cluster, Disk, run, until, web

SKEIN, INVENTORY = (os.path.abspath(path) for path in sys.argv[1:3])
TOP = pathlib.Path(__file__).resolve().parents[2]
SAMPLE = TOP / "tests/node/pruning_sample.tar.xz"
FULL_SAMPLE = TOP / "tests/node/full_sample.tar.xz"
PARTIAL_SAMPLE = TOP / "tests/node/partial_sample.backup"


class Inventory(Cluster):
    def __init__(self, count, *flags):
        super().__init__(SKEIN, count, "--shards", 1, *flags, started=False, graceful=False)
        self.backup = self.dir / "backup"

    def server(self):
        return [INVENTORY]

    def start_all(self, **options):
        for node in self.founders():
            self.start(node, **options)
        self.await_ready(*self.founders())
        until(lambda: len(self.voters(self.url(1))) == self.count, "all nodes vote")

    def manage(self, *words, **options):
        return self.run(*words, "--connect", ",".join(map(self.url, self.running())), **options)

    def insist(self, path, **query):
        def attempt():
            try:
                answer = web.request(self.host, self.base + random.choice(self.founders()), "POST",
                                     f"/{path}?{urllib.parse.urlencode(query)}")
            except (OSError, http.client.HTTPException):
                return None
            return answer.status in (200, 409) and answer
        return until(attempt, f"/{path} is served")

    def stock(self):
        rows = [line.split() for line in self.insist("stock").body.decode().splitlines()]
        stock = {item: (int(free), int(reserved)) for item, free, reserved in rows}
        assert len(stock) == len(rows) and all(min(pair) >= 0 for pair in stock.values()), rows
        return stock

    def expect(self, model):
        until(lambda: not any(reserved for _, reserved in self.stock().values()), "all reservations lapse")
        assert self.stock() == {item: (count, 0) for item, count in model.items()}

    def load_shops(self, shops, padding=0, lapses_ms=1):
        """Each shop gets 9 pieces of tea, and one more that is reserved. The load stays open."""
        def entry(end_ms, shop, value):
            key = struct.pack(">Q32s", end_ms, b"{%d}tea" % shop)
            return b"".join(struct.pack("<I", len(part)) + part for part in (key, value))
        self.api(1, "PUT", "backup/begin")
        for end_ms, value in (lapses_ms, struct.pack("qq", 0, 1)), (0, struct.pack("qq", 9, 1) + bytes(padding)):
            self.api(1, "PUT", "backup/entries", b"".join(entry(end_ms, shop, value) for shop in shops))

    def restore(self, *flags, **options):
        for node in self.running():
            self.kill(node)
        for node in self.founders():
            shutil.rmtree(self.data(node))
        self.run("snapshot", "restore", self.backup, "--data", self.data(1), *flags)
        self.start_all(**options)


def shops_with_tea(count):
    return {f"{shop}/tea": 10 for shop in range(count)}


def rescue():
    with Inventory(2) as cluster:
        cluster.start_all()
        for path, body, status in ("entries", b"x", 400), ("begin?service=other", b"", 409), ("begin?edition=2", b"", 409):
            until(lambda: cluster.http(1, "PUT", f"/api/v1/backup/{path}", body).status == status, f"{path} is refused")
        assert cluster.http(1, "GET", "/api/v1/strays?cursor=ffff").status == 400
        cluster.load_shops(range(2000))
        cluster.manage("cluster", "rebalance", "--partitions", 2)
        until(lambda: "unfinished_load" in str(cluster.api(1, "GET", "cluster")), "the load is listed")
        assert set(cluster.stock().values()) == {(9, 1)}
        cluster.api(1, "PUT", "backup/end")
        cluster.expect(shops_with_tea(2000))
        until(lambda: "unfinished_load" not in str(cluster.api(1, "GET", "cluster")), "the load has ended")
        assert "stray" not in cluster.manage("cluster", "verify").stderr
        assert cluster.manage("cluster", "remove-strays").stdout == "stray entries removed: 0\n"
        cluster.api(1, "POST", "access/tokens", {"name": "clerk", "role": "observer"})
        cluster.kill(2)
        cluster.manage("backup", "save", cluster.backup, "--stale")

        cluster.restore("--without-keys")
        assert not cluster.stock() and "clerk" in str(cluster.api(1, "GET", "access"))
        cluster.manage("cluster", "rebalance", "--partitions", 3, "--replicas", 1)
        assert "load it whole" in cluster.manage("backup", "load", cluster.backup, "--keep", status=1).stderr
        cluster.manage("backup", "load", cluster.backup, "--dry-run")
        cluster.manage("backup", "load", cluster.backup)
        assert "--replace" in cluster.manage("backup", "load", cluster.backup, status=1).stderr
        cluster.manage("backup", "load", cluster.backup, "--replace")
        cluster.expect(shops_with_tea(2000))

        cluster.manage("cluster", "attach", cluster.peers(3))
        cluster.start(3, "--data-node")
        cluster.await_ready(3)
        row = json.loads(cluster.manage("status", "--json").stdout)["nodes"][2]
        assert (row["node"], row["role"]) == (3, "data"), row


def partial():
    with Inventory(1) as cluster:
        cluster.start_all()
        cluster.load_shops(range(20))
        cluster.api(1, "PUT", "backup/end")
        cluster.expect(shops_with_tea(20))
        cluster.manage("cluster", "rebalance", "--partitions", 2, "--replicas", 1)
        cluster.manage("cluster", "attach", cluster.peers(2))
        cluster.start(2, "--data-node")
        cluster.await_ready(2)
        cluster.manage("cluster", "rebalance")
        cluster.kill(2)
        assert "LACKS partition" in cluster.manage("backup", "save", cluster.backup, "--stale", "--partial").stderr
        for path in cluster.backup, PARTIAL_SAMPLE:
            assert json.loads(cluster.run("snapshot", "verify", path, "--json").stdout)["missing_slots"] == 8192
            assert "PARTIAL" in cluster.run("snapshot", "verify", path).stdout
        assert "PARTIAL" in cluster.run("snapshot", "restore", cluster.backup, "--data", cluster.dir / "other").stdout
        cluster.restore()
        assert set() < set(cluster.stock()) < set(shops_with_tea(20))
        assert "PARTIAL" in cluster.manage("backup", "load", cluster.backup, "--replace", "--dry-run").stderr


def totals():
    with Inventory(1) as cluster:
        def try_load():
            cluster.backup.unlink(missing_ok=True)
            cluster.manage("backup", "save", cluster.backup)
            return cluster.manage("backup", "load", cluster.backup, "--replace", "--dry-run", status=None)
        cluster.start_all()
        assert try_load().returncode == 0
        cluster.manage("cluster", "rebalance", "--partitions", 2)
        until(lambda: try_load().returncode != 0, "both partitions have their total")
        assert cluster.manage("snapshot", "verify", cluster.backup).stdout.startswith("partitions 2, log time ")
        refusal = cluster.manage("backup", "load", cluster.backup, "--replace", status=1).stderr
        assert 'have the entry "total"' in refusal and "merge_value" in refusal, refusal


def is_dropping(cluster):
    return "dropping" in str(cluster.api(1, "GET", "partitions"))


def write_sample():
    with Inventory(1) as cluster:
        cluster.start_all(disk=Disk(size_bytes=8 << 30, sync_ms=100))
        cluster.manage("cluster", "rebalance", "--partitions", 1)
        cluster.insist("transfer", item="0/tea", to="1/tea", count=1, session=int(cluster.insist("session").body), sequence=1)
        cluster.load_shops(range(6000))
        cluster.manage("cluster", "split", 1, "--no-wait")
        until(lambda: is_dropping(cluster), "the parent drops keys")
        cluster.stop(1)
        run("tar", "--owner=0", "--group=0", "--exclude=history", "-cJf", SAMPLE, "-C", cluster.data(1), ".")


def sample():
    with Inventory(1) as cluster:
        cluster.data(1).mkdir(mode=0o700)
        run("tar", "--no-same-owner", "-xf", SAMPLE, "-C", cluster.data(1))
        cluster.start_all(disk=Disk(size_bytes=8 << 30, sync_ms=50))  # the next steps meet the pruning
        assert cluster.stock() == dict.fromkeys(shops_with_tea(6000), (9, 1))
        cluster.api(1, "PUT", "backup/end")
        cluster.manage("backup", "save", cluster.backup)
        cluster.expect(shops_with_tea(6000))
        cluster.restore()
        cluster.expect(shops_with_tea(6000))


def write_on_full_disk(cluster):
    """Leaves a killed node, whose log ends with a write that its trial has admitted."""
    disk = Disk(size_bytes=8 << 30)
    cluster.start_all(disk=disk)
    cluster.insist("add", item="0/tea", count=9)
    disk.change(size_bytes=12 << 20)
    until(lambda: "service_full" in str(cluster.api(1, "GET", "cluster")), "the shortage is listed")
    until(lambda: list(cluster.data(1).glob("**/*.skc")), "the shortage causes a checkpoint")
    assert web.request(cluster.host, cluster.base + 1, "POST", "/add?item=1/tea&count=1").status == 503
    cluster.insist("add", item="0/tea", count=1)
    cluster.kill(1)


def write_full():
    with Inventory(1, "--segment-bytes", "64K") as cluster:
        write_on_full_disk(cluster)
        run("tar", "--owner=0", "--group=0", "--exclude=history", "-cJf", FULL_SAMPLE, "-C", cluster.data(1), ".")


def full():
    for is_stored in False, True:
        with Inventory(1, "--segment-bytes", "64K") as cluster:
            if is_stored:
                cluster.data(1).mkdir(mode=0o700)
                run("tar", "--no-same-owner", "-xf", FULL_SAMPLE, "-C", cluster.data(1))
            else:
                write_on_full_disk(cluster)
            cluster.start_all(disk=Disk(size_bytes=8 << 30))
            cluster.expect(shops_with_tea(1))


def build_with_old_library(path):
    release = run(TOP / "tools/build-release", "0.10.0", status=None)
    if release.returncode:
        sys.exit(release.returncode)
    lib = release.stdout.strip() + "/lib"
    flags = run("pkg-config", f"--with-path={lib}/pkgconfig", "--cflags", "--libs", "skein").stdout.split()
    commit = (TOP / "tests/compat/0.10.0/commit").read_text().strip()
    source = path.with_suffix(".c")
    source.write_text(run("git", "-C", TOP, "show", f"{commit}:examples/11_transactions.c").stdout)
    run("cc", "-o", path, source, *flags, f"-Wl,--disable-new-dtags,-rpath,{lib}")


def trade(cluster, items, stop):
    """Returns what it has added to each item."""
    session, sequence, changes = int(cluster.insist("session").body), 0, collections.Counter()
    while not stop.wait(0.01):
        sequence += 1
        action, count = random.choice(["reserve", "relabel", "transfer"]), random.randint(1, 8)
        item, to = random.sample(items, 2)
        if action == "relabel":
            to = item.split("/")[0] + "/tea"
        answer = cluster.insist(action, item=item, to=to, count=count, ms=random.randrange(3000), session=session,
                                sequence=sequence)
        if answer.status == 200 and action != "reserve":
            changes[item] -= count
            changes[to] += count
    return changes


def upgrade():
    model = collections.Counter({f"{shop}/{product}": 20 for shop in range(20) for product in ("tea", "chai")})
    stop = threading.Event()
    with Inventory(5) as cluster, concurrent.futures.ThreadPoolExecutor() as pool:
        build_with_old_library(cluster.dir / "old")
        cluster.start_all(program=[cluster.dir / "old"])
        cluster.manage("cluster", "rebalance", "--partitions", 2, "--replicas", 3)
        for item, count in model.items():
            cluster.insist("add", item=item, count=count, session=int(cluster.insist("session").body), sequence=1)
        clients = [pool.submit(trade, cluster, list(model), stop) for _ in range(4)]
        try:
            for node in cluster.founders():
                cluster.manage("cluster", "can-stop", node, "--wait")
                cluster.kill(node)
                cluster.start(node)
                cluster.await_ready(node)
            for node, change in enumerate([("rebalance", "--partitions", 10), ("drain", 5), ("undrain", 5)], 1):
                cluster.manage("cluster", *change, "--no-wait")
                cluster.kill(node)
                assert cluster.stock().keys() == model.keys()
                cluster.start(node)
                cluster.await_ready(node)
                cluster.manage("cluster", "rebalance")
        finally:
            stop.set()
        for client in clients:
            model.update(client.result())
        cluster.manage("backup", "save", cluster.backup)
        cluster.expect(model)
        assert "stray" not in cluster.manage("cluster", "verify").stderr
        cluster.restore()
        cluster.expect(model)


def large():
    limit_bytes, entry_bytes = 256 << 20, 16 << 10
    count = 2 * limit_bytes // entry_bytes
    # A node also keeps its recent log in memory, which at this small size would equal its data.
    with Inventory(7, "--checkpoint-log-bytes", "4M", "--keep-log-bytes", "1M") as cluster:
        cluster.start_all(memory_bytes=limit_bytes)
        cluster.manage("cluster", "rebalance", "--partitions", 7, "--replicas", 1)
        for first in range(0, count, 256):
            cluster.load_shops(range(first, first + 256), entry_bytes, lapses_ms=1 << 60)
        cluster.api(1, "PUT", "backup/end")
        cluster.manage("backup", "save", cluster.backup)
        assert cluster.backup.stat().st_size > 2 * limit_bytes
        cluster.restore("--without-keys", memory_bytes=limit_bytes)
        cluster.manage("cluster", "rebalance", "--partitions", 7, "--replicas", 1)
        cluster.manage("backup", "load", cluster.backup)
        assert cluster.stock() == dict.fromkeys(shops_with_tea(count), (9, 1))


{scenario.__name__: scenario for scenario in (rescue, partial, totals, sample, write_sample, full, write_full, upgrade, large)}[sys.argv[3]]()
