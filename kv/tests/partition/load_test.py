#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a partition that outgrows --split-bytes splits by itself, and the others stay as they are.
Partitions take reloaded options, appear in INFO, are scanned in full, and give memory back.

    load_test.py SKEIN
"""
import itertools
import pathlib
import signal
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness import until
from harness.store import SLOTS, Store, slot


def info(store, *sections):
    with store.resp(1) as resp:
        return dict(line.split(":", 1) for line in resp("INFO", *sections).split("\r\n") if ":" in line)


def partitions(store):
    return [dict(pair.split("=") for pair in line.split(",")) for line in info(store, "partitions").values()]


def scan(store, count):
    cursor, found = "0", set()
    with store.resp(1) as resp:
        while True:
            cursor, *keys = resp("SCAN", cursor, "COUNT", count).split()
            found |= set(map(int, keys))
            if cursor == "0":
                return found


def gives_memory_back(store):
    """The node samples its memory, and may miss a brief peak."""
    store.pipeline(1, [f"SETRANGE large-{i} 20000 x" for i in range(5000)])
    time.sleep(1)
    full, deadline = int(info(store)["used_memory_rss"]), time.monotonic() + 15
    assert store.pipeline(1, ["FLUSHALL"]) == ["+OK"]
    while int(info(store)["used_memory_rss"]) > full - 40_000_000 and time.monotonic() < deadline:
        time.sleep(0.05)
    return time.monotonic() < deadline


def like_the_root(config):
    config.write_text("checkpoint-interval-ms = 0\n")
    with Store(sys.argv[1], 1, "--partitions", "2", "--shards", "2", "--config", config) as store:
        store.settled("there are two partitions", lambda now: len(now["partitions"]) == 2)
        before = int(info(store)["log_write_bytes"])
        assert set(store.pipeline(1, [f"SET {i} {i:01000}" for i in range(100)])) == {"+OK"}
        assert int(info(store)["log_write_bytes"]) > before + 100_000
        assert [one["role"] for one in partitions(store)] == ["leader"] * 2
        assert sum(int(one["keys"]) for one in partitions(store)) == 100
        until(lambda: int(store.pipeline(1, ["SCAN 0 COUNT 10"])[0].split()[0]) % 16384 == 0x2B67, "cursors are short")
        for count in (1, 10, 30):
            assert scan(store, count) == set(range(100))
        assert all(one["checkpoint"] != one["applied"] for one in partitions(store))
        config.write_text("checkpoint-interval-ms = 50\n")
        store.processes[1].send_signal(signal.SIGHUP)
        until(lambda: all(one["checkpoint"] == one["applied"] for one in partitions(store)), "they take checkpoints")

        config.write_text("checkpoint-interval-ms = 0\n")
        store.processes[1].send_signal(signal.SIGHUP)
        until(lambda: gives_memory_back(store), "memory is given back")


def split_by_size():
    with Store(sys.argv[1], 3, "--partitions", "2", "--shards", "1", "--split-bytes", "300K") as store:
        store.settled("there are two partitions", lambda now: len(now["partitions"]) == 2)
        keys = list(itertools.islice((key for key in map(str, itertools.count()) if slot(key) < SLOTS // 2), 400))
        assert set(store.pipeline(1, [f"SET {key} {key:01000}" for key in keys])) == {"+OK"}
        now = store.settled("the large one has split", lambda now: len(now["partitions"]) == 3)
        assert [one["first_slot"] for one in now["partitions"]] == [0, SLOTS // 4, SLOTS // 2], now
        assert store.pipeline(2, [f"GET {key}" for key in keys]) == [f"{key:01000}" for key in keys]


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        like_the_root(pathlib.Path(folder) / "skein.toml")
    split_by_size()
    print("ok")
