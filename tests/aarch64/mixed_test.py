#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: this processor and an emulated aarch64 give the same simulation and the same replies. Their
nodes form one cluster whose digests agree, with pages of 4, 16 and 64 KiB, and open each other's
data. tools/aarch64 runs this, and tells the emulator where its libraries are.

    mixed_test.py SKEIN SKEIN-FOR-AARCH64
"""
import os
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Cluster, Error, run, until

NATIVE = [os.path.abspath(sys.argv[1])]
KEY_COUNT = 300
SCRIPT = "return {string.format('%x %d', -1, 2^63), tostring(0/0), cjson.encode({1/3}), struct.pack('d', 0/0)}"


def emulated(page_bytes):
    return [pathlib.Path(__file__).resolve().parents[2] / "tools/aarch64-run", "-p", str(page_bytes),
            os.path.abspath(sys.argv[2])]


def write(cluster, round_name):
    """Commands with floating point, vector instructions and bytes above 127, through every node."""
    for node in cluster.founders():
        key = f"{round_name}:{node}"
        cluster.await_serving(node)
        with cluster.client(node) as client:
            replies = client.pipeline([
                *(["SET", f"{key}:{i}", bytes(range(100, 256)) * (i % 40)] for i in range(KEY_COUNT // 3)),
                ["PFADD", f"{key}:a", *range(4000)], ["PFADD", f"{key}:b", *range(3000, 8000)],
                ["PFMERGE", f"{key}:union", f"{key}:a", f"{key}:b"],
                ["BITOP", "XOR", f"{key}:bits", f"{key}:7", f"{key}:a"],
                ["INCRBYFLOAT", f"{key}:float", "0.1"], ["INCRBYFLOAT", f"{key}:float", "1e-17"],
                ["GEOADD", f"{key}:geo", 13.361389, 38.115556, "a", 15.087269, 37.502669, "b"],
                ["GEOSEARCHSTORE", f"{key}:near", f"{key}:geo", "FROMLONLAT", 15, 37, "BYRADIUS", 200, "km", "STOREDIST"]])
        assert not [reply for reply in replies if isinstance(reply, Error)], replies


def compare(cluster, round_name):
    key = f"{round_name}:1"
    reads = [["PFCOUNT", f"{key}:union"], ["BITCOUNT", f"{key}:bits"], ["GEODIST", f"{key}:geo", "a", "b"],
             ["ZRANGE", f"{key}:near", 0, -1, "WITHSCORES"], ["GET", f"{key}:float"], ["EVAL_RO", SCRIPT, 0]]
    answers = []
    for node in cluster.founders():
        with cluster.client(node) as client:
            answers.append(client.pipeline(reads))
    assert not [reply for reply in answers[0] if isinstance(reply, Error)], answers[0]
    assert answers[0] == answers[1] == answers[2], answers
    cluster.ctl("verify")


def run_round(cluster, round_name, programs):
    for node, program in enumerate(programs, 1):
        cluster.start(node, *(["--store", "lmdb"] if node > 1 else []), program=[*program, "serve"])
    cluster.await_ready(1, 2, 3)
    until(lambda: len(cluster.voters()) == 3, "all nodes vote")
    write(cluster, round_name)
    compare(cluster, "first")
    cluster.stop_all()


simulation = ["sim", "--seed", "1"]
assert run(*emulated(4096), *simulation, seconds=1200).stdout == run(*NATIVE, *simulation).stdout

with Cluster(NATIVE[0], 3, "--election-ticks", 100, started=False) as nodes:
    run_round(nodes, "first", [NATIVE, emulated(16384), emulated(65536)])
    run_round(nodes, "second", [emulated(4096), NATIVE, NATIVE])
