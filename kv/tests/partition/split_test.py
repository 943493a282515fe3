#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: nodes that have every key split without sending any, the emptied root gives its disk space
back, and all of it survives a crash.

    split_test.py SKEIN
"""
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness import until
from harness.store import Store

LIBRARY = "#!lua name=lib\nredis.register_function('one', function() return 1 end)"
VALUES = {f"key{i}": f"{i:05}" * 2000 for i in range(2000)}


def root_bytes(store, node):
    data = pathlib.Path(store.data(node))
    return sum(path.stat().st_size for path in (*data.glob("checkpoint-*.skc"), *data.glob("table/data.mdb")))


for kind in ("memory", "lmdb"):
    with Store(sys.argv[1], 3, "--store", kind, "--shards", "2", "--election-ticks", "60",
               "--checkpoint-log-bytes", "2M") as store:
        store.set_keys(1, VALUES)
        store.pipeline(1, [("FUNCTION", "LOAD", "REPLACE", LIBRARY)])
        until(lambda: root_bytes(store, 1) > 9 << 20, "the root has stored its keys")
        store.ctl("rebalance", "--partitions", "4")
        for node in (1, 2, 3):
            until(lambda node=node: root_bytes(store, node) < 1 << 20, "the root is small")
            assert "snapshot installed" not in store.log(node)
        for node in (1, 2, 3):
            store.kill(node)
        for node in (1, 2, 3):
            store.start(node)
        store.await_ready()
        store.check_keys(2, VALUES)
        replies = store.pipeline(3, [("DBSIZE",), ("FCALL", "one", 1, "a"), ("FCALL", "one", 1, "b")])
        assert replies == [f":{len(VALUES)}", ":1", ":1"], replies
