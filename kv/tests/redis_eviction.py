#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: with an eviction policy, a cluster takes several times --maxmemory without refusing a write,
keeps the keys that the policy protects, and removes the same keys on every node.

    kv/tests/redis_eviction.py SKEIN [POLICY...]
"""
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "tests"))
from harness import OK, Error, Servers, until

LIMIT = 2 << 20
VALUE = "v" * 2000


def pipeline(client, commands):
    client.send(*commands)
    return [client.read() for _ in commands]


def check(servers, policy):
    client = servers.client(servers.leading() % 3 + 1)
    assert client("SELECT", 5) == OK
    kept = [f"kept:{i}" for i in range(20)]
    expiry = {"volatile-ttl": ["EX", 90000]}.get(policy, [])
    pipeline(client, [["SET", key, VALUE, *expiry] for key in kept])
    for step in range(30):
        writes = [["SET", f"{step}:{i}", VALUE, "EX", 9000] for i in range(90)]
        writes += [["DEL", f"{step}"], ["RPUSH", f"{step}", *[VALUE] * 10], ["EXPIRE", f"{step}", 9000]]
        refused = [reply for reply in pipeline(client, writes) if isinstance(reply, Error)]
        assert not refused, (policy, refused[0])
        pipeline(client, [["STRLEN", key] for key in kept * 3])
    if policy != "allkeys-random":
        assert client("EXISTS", *kept) == len(kept), f"{policy} evicted a protected key"

    def agreed_keys():
        """Eviction may still be going on between the reads."""
        seen = [pipeline(servers.client(node), [["SELECT", 5], ["READONLY"], ["KEYS", "*"]])[2] for node in (1, 2, 3)]
        return seen[0] == seen[1] == seen[2] and len(seen[0]) < LIMIT / len(VALUE) and seen[0]
    assert len(until(agreed_keys, "all nodes have evicted the same keys")) > 400, policy


def main():
    for policy in sys.argv[2:] or ("allkeys-lru", "allkeys-lfu", "allkeys-random", "volatile-lru", "volatile-ttl"):
        flags = ["--maxmemory", str(LIMIT), "--maxmemory-policy", policy, "--election-ticks", "30"]
        with Servers(sys.argv[1], 3, *flags) as servers:
            check(servers, policy)
            if policy.startswith("volatile"):
                replies = pipeline(servers.client(1), [["SET", i, VALUE] for i in range(1500)])
                assert replies[0] == OK and replies[-1].startswith("OOM"), "keys without an expiry stay"
        print("ok", policy, flush=True)


main()
