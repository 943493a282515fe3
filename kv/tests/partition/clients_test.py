#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: redis-py, ioredis and redis-cli -c use the real map, with and without --redirect, and keep
working while partitions move. Installs the two libraries.

    clients_test.py SKEIN
"""
import os
import pathlib
import shutil
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness import until
from harness.peer_tools import require_module
from harness.store import Store, slot

if not shutil.which("npm") or not shutil.which("redis-cli"):
    sys.exit(77)
require_module("redis", "redis==8.2.1")
from redis.cluster import RedisCluster

IOREDIS = "ioredis@6.2.0"
FOLDER = pathlib.Path(os.environ.get("XDG_CACHE_HOME", pathlib.Path.home() / ".cache"), "skein", IOREDIS)
KEYS = [f"key-{i}" for i in range(200)]
SCRIPT = """
const cluster = new (require("ioredis").Cluster)([{ host: "127.0.0.1", port: +process.argv[1] }]);
Promise.all([...Array(200).keys()].map((i) => cluster.incr(`key-${i}`))).then((counts) => {
  console.log([...new Set(counts)].join(), cluster.nodes("master").length);
  cluster.disconnect();
});
"""


def output(*words, **options):
    return subprocess.run([*map(str, words)], check=True, stdout=subprocess.PIPE, text=True, timeout=600,
                          **options).stdout


def has_the_map(client, store):
    client.nodes_manager.initialize()
    ranges = store.settled()["partitions"]
    return all(client.get_node_from_key(key).port - store.base ==
               next(one["leader"] for one in ranges if one["last_slot"] >= slot(key)) for key in KEYS)


def use(store, client, count):
    """Each client increments every key once."""
    assert {client.incr(key) for key in KEYS} == {count + 1}
    pipeline = client.pipeline()
    for key in KEYS:
        pipeline.incr(key)
    assert set(pipeline.execute()) == {count + 2}
    counts, masters = output("node", "-e", SCRIPT, store.base + 2,
                             env=os.environ | {"NODE_PATH": str(FOLDER / "node_modules")}).split()
    assert counts == str(count + 3) and int(masters) > 1, (counts, masters)
    said = output("redis-cli", "-c", "-h", "127.0.0.1", "-p", store.base + 3,
                  input="".join(f"INCR {key}\n" for key in KEYS)).splitlines()
    assert [line for line in said if "Redirected" not in line] == [str(count + 4)] * len(KEYS), said
    return any("Redirected" in line for line in said)


if not (FOLDER / "node_modules/ioredis").exists():
    output("npm", "install", "--prefix", FOLDER, "--no-audit", "--no-fund", "--ignore-scripts", IOREDIS)

for flags in ([], ["--redirect"]):
    with Store(sys.argv[1], 4, "--replicas", "3", "--shards", "1", "--redis-mode", "cluster", *flags) as store:
        store.settled()
        client = RedisCluster("127.0.0.1", store.base + 1)
        until(lambda: has_the_map(client, store), "redis-py knows the leaders")  # noqa: B023
        assert len(client.cluster_nodes()) == 4 and client.cluster_info()["cluster_state"] == "ok"
        assert len(client.cluster_shards()) == len(store.map()["partitions"])
        assert use(store, client, 0) == bool(flags)
        store.ctl("drain", 4, "--no-wait")
        use(store, client, 4)
        store.ctl("drain", 4)
        use(store, client, 8)
        assert client.mget_nonatomic(KEYS) == [b"12"] * len(KEYS)
        assert {key.decode() for key in client.scan_iter()} == set(KEYS)
        print("ok", *flags, flush=True)
