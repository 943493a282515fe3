#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: contended transactions stay atomic, and every node serves them, while a partitioned cluster
is upgraded one node at a time from a release whose transactions have no common time.

    RELEASED_SKEIN=PROGRAM transactions_upgrade_test.py SKEIN
"""
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
from harness import Error, Servers, until

KEYS = ("b", "c", "y", "x")  # one in each partition
SCRIPT = "local r = {} for i, key in ipairs(ARGV) do r[i] = redis.call('incr', key) end return r"
CALLS = ([("EVAL", SCRIPT, 1, "x", *KEYS)], [("MULTI",), *(("INCR", key) for key in KEYS), ("EXEC",)],
         [("MGET", *KEYS)])


def run(client, commands):
    client.send(*commands)
    return [client.read() for _ in commands][-1]


def work(client):
    """Returns the counts that its writes have reached."""
    counts, deadline = [], time.monotonic() + 120
    for commands in CALLS * 5:
        while isinstance(reply := run(client, commands), Error):
            assert any(word in str(reply) for word in ("NOLEADER", "BUSY", "UNKNOWN")), reply
            assert time.monotonic() < deadline, reply
        assert len(set(reply)) == 1, reply
        counts += [count for count in reply[:1] if isinstance(count, int)]
    client.close()
    return counts


def main():
    new, old = sys.argv[1], os.environ["RELEASED_SKEIN"]
    counts = []
    with Servers(old, 3, "--shards", "1", "--partitions", "4") as servers, ThreadPoolExecutor(6) as pool:
        until(lambda: len({row[1] for row in servers.client()("SKEIN", "SLOT", *KEYS)}) == 4
              and isinstance(run(servers.client(), CALLS[0]), list), "there are transactions")
        servers.skein = new
        for node in 1, 2, 3:
            servers.kill(node)
            servers.start(node)
            servers.await_ready(node)
            for own in pool.map(work, [servers.client(n) for n in (1, 2, 3) * 2]):
                counts += own
        assert len(set(counts)) == len(counts) and int(servers.client()("GET", "x")) >= max(counts)
    print("ok")


if __name__ == "__main__":
    main()
