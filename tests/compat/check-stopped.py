#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the stopped nodes of a release that is too old for a rolling upgrade start with this program, have every key, and
reach the newest edition. That also holds if one of them is lost, and must be removed while it holds the edition back.
    SKEIN=PROGRAM check-stopped.py whole|one-lost [RELEASE/SAMPLE...]
check-data.sh compares the values of the same samples. Exit status: 0 when all holds. The last line is the result."""
import pathlib
import subprocess
import sys
import tempfile

from nodes import ENV, PORT, SKEIN, Client, Cluster, Refused, harness

HERE = pathlib.Path(__file__).resolve().parent
FLAGS = {"groups": ["--groups", "4"], "lmdb": ["--store", "lmdb"], "types-lmdb": ["--shards", "1", "--store", "lmdb"],
         "partitions": ["--shards", "2", "--partitions", "4"],
         "partitions-lmdb": ["--shards", "1", "--partitions", "3", "--store", "lmdb"]}
WHOLE = ["0.1.0/groups", "0.1.0/lmdb", *(f"0.{minor}.0/{name}" for minor in (2, 3, 4, 5) for name in ("partitions", "partitions-lmdb"))]
ONE_LOST = ["0.1.0/groups", "0.2.0/types-lmdb", "0.2.0/partitions", "0.3.0/partitions-lmdb", "0.5.0/partitions"]
SPANNING = ["MSET", *(word for i in range(16) for word in (f"spanning:{i}", i))]


class TwoOfThree(Cluster):
    def start(self, n, program):
        return super().start(n, program if n < 3 else "true")


def ask(node, *command):
    def attempt():
        with Client(node) as client:
            return [client(*command)]
    return harness.until(attempt, f"node {node} serves {command[0]}", ignoring=(Refused,))[0]


def stored_keys(release, name):
    """Those of database 0. The listing of 0.1.0 has them in hex, or only a digest of a long one."""
    data = HERE / release / "data"
    if release == "0.1.0":
        words = [line.split()[0] for line in (data / f"{name}.txt").read_text().splitlines()]
        return [bytes.fromhex(word.strip("-")) for word in words if ":" not in word]
    return [line.split()[1].encode() for line in (data / "listing.txt").read_text().splitlines() if line.startswith("0 ")]


def check_keys(node, keys):
    def read():
        with Client(node) as client:
            return [[key for key in keys if not client("EXISTS", key)]]
    lost = harness.until(read, f"node {node} answers reads", ignoring=(Refused,))[0]
    assert len(keys) > 100 and not lost, f"node {node} lacks {lost[:5]} of {len(keys)} keys"


def edition(node):
    with Client(node) as client:
        return tuple(map(int, client.info()["edition"].split(".")))


def remove_third(is_partitioned):
    def skein(*words):
        command = [SKEIN, "cluster", *words, "--connect", f"127.0.0.1:{PORT + 1},127.0.0.1:{PORT + 2}"]
        harness.until(lambda: subprocess.run(command, env=ENV, check=False).returncode == 0, " ".join(words))
    if is_partitioned:
        ask(1, "SKEIN", "REBALANCE", "REPLICAS", 2)
        skein("drain", "3")
    skein("remove", "3", "--wait")


def check(sample, is_one_lost, root):
    release, name = sample.split("/")
    subprocess.run(["tar", "-xJf", HERE / release / "data" / f"{name}.tar.xz", "-C", root], check=True)
    keys, nodes = stored_keys(release, name), (1, 2) if is_one_lost else (1, 2, 3)
    with (TwoOfThree if is_one_lost else Cluster)(root, FLAGS[name]):
        check_keys(1, keys)
        if is_one_lost:
            ask(2, "SET", "meanwhile", "served")
            keys.append(b"meanwhile")
            assert edition(1) < (7, 8), "the edition has risen without the lost member"
            remove_third("partitions" in name)
        harness.until(lambda: all(edition(node) >= (8, 8) for node in nodes), "the edition rises")
        assert ask(1, *SPANNING) == b"OK" and ask(2, "INCREX", "counter")
        for node in nodes:
            check_keys(node, keys + [key.encode() for key in SPANNING[1::2]])
    assert not list(pathlib.Path(root).rglob("*.damaged")), "something was quarantined"


for sample in sys.argv[2:] or {"whole": WHOLE, "one-lost": ONE_LOST}[sys.argv[1]]:
    with tempfile.TemporaryDirectory() as root:
        check(sample, sys.argv[1] == "one-lost", root)
    print(f"ok    {sample}", flush=True)
print("ok: the stopped nodes have started with this program, and have every key")
