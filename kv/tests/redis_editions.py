#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: while a cluster has nodes of 0.2.0, nothing of store edition 5 enters its log, and both
versions keep the same data. After the last upgrade the new commands work.

    RELEASED_SKEIN=PROGRAM-OF-0.2.0 kv/tests/redis_editions.py SKEIN [--partitions COUNT]
"""
import itertools
import os
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "tests"))
from harness import OK, Error, Servers, until

NODES = (1, 2, 3)
SERIALS = itertools.count()
HEXPIRE = ("HEXPIRE", "{k}h", 1000, "FIELDS", 1, "f")
EDITS = "redis.call('setbit', KEYS[1], ARGV[1], 1) redis.call('append', KEYS[1], 'x') return 1"


def served(client, *words):
    """Leaders change as nodes restart. Every command here may be applied twice."""
    def attempt():
        reply = client(*words)
        return None if isinstance(reply, Error) and reply.startswith(("NOLEADER", "UNKNOWN", "TRYAGAIN")) else [reply]
    return until(attempt, f"{words[0]} is served")[0]


def mixed(servers, upgraded):
    for node in NODES:
        client = servers.client(node)
        served(client, "SETRANGE", "{k}b", 5000 + node, "x")
        served(client, "HSET", "{k}h", "f", 1)
        assert served(client, "EVAL", EDITS, 1, "{k}b", 100 * upgraded + node) == 1
        served(client, "EXPIRE", "{k}b", 1000)
        served(client, "RENAME", "{k}b", "{k}c")
        served(client, "ZADD", "{k}z", 1, "a", 2, "b", 3, "c")
        assert served(client, "ZREMRANGEBYLEX", "{k}z", "[b", "[b") == 0
        assert isinstance(served(client, *HEXPIRE), Error)
        assert isinstance(served(client, "EVAL", "return redis.call(unpack(ARGV))", 1, "{k}h", *HEXPIRE), Error)
        # An old node lets this syntax pass, and a new leader rewrites the batch for its script.
        client.send(("MULTI",), ("BITCOUNT", "{k}c", 1), ("EVAL", "return 1", 1, "{k}c"), ("EXEC",))
        reply = [client.read() for _ in range(4)][3]
        assert isinstance(reply, Error) or isinstance(reply[0], Error), reply
    states = []
    for node in NODES:
        client = servers.client(node)
        assert client("SKEIN", "READ", "FOLLOWER") == OK
        states.append([served(client, name, key) for name in ("DUMP", "PEXPIRETIME") for key in ("{k}c", "{k}h", "{k}z")])
    assert states[0] == states[1] == states[2]
    assert all(process.poll() is None for process in servers.processes.values())


def subscribe(servers, node):
    listener = servers.client(node)
    assert listener("SUBSCRIBE", "news")[2] == 1
    return listener


def check_messages(servers, listeners):
    """A message may be lost while a leader changes, but each node hears on, and nothing twice."""
    def heard():
        text = str(next(SERIALS)).encode()
        if isinstance(servers.client()("PUBLISH", "news", text), Error):
            return False
        for listener in listeners:
            listener.send(("PING",))
            while (reply := listener.read())[0] != b"pong":
                got[listener].append(int(reply[2]))
        return all(len(numbers) >= 3 for numbers in got.values())
    got = {listener: [] for listener in listeners}
    until(heard, "every subscriber gets messages")
    assert all(numbers == sorted(set(numbers)) for numbers in got.values()), got


def main():
    with Servers(os.environ["RELEASED_SKEIN"], 3, *sys.argv[2:]) as servers:
        if sys.argv[2:]:
            until(lambda: servers.client().field("partitions") == sys.argv[-1], "the keys are partitioned")
        servers.skein = os.path.abspath(sys.argv[1])
        for node in NODES:
            servers.kill(node)
            servers.start(node)
            servers.await_ready(node)
            check_messages(servers, [subscribe(servers, one) for one in NODES])
            if node < 3:
                servers.client(servers.leading())("SKEIN", "TRANSFER", node)
                mixed(servers, node)
        for node in NODES:
            until(lambda node=node: servers.client(node)(*HEXPIRE) == [1], "the edition is raised")
        assert served(servers.client(), "ZREMRANGEBYLEX", "{k}z", "[b", "[b") == 1
    print("ok")


if __name__ == "__main__":
    main()
