#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: on three nodes, scripts leave the replicas alike through kills and restarts, and a runaway script
writes nothing.

    kv/tests/redis_nodes.py SKEIN
"""
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "tests"))
from harness import OK, Error, Servers

NODES = (1, 2, 3)
RANDOM = "return redis.call('rpush', KEYS[1], tostring({}) .. math.random())"
LIBRARY = "#!lua name=lib\nredis.register_function('bump', function(k) return redis.call('incr', k[1]) end)"


def replicas_agree(servers, *command):
    replies = []
    for node in NODES:
        client = servers.client(node)
        assert client("SKEIN", "READ", "FOLLOWER") == OK
        replies.append(client(*command))
    assert replies[0] == replies[1] == replies[2], replies
    return replies[0]


def scripts(servers):
    assert servers.client(1)("FUNCTION", "LOAD", LIBRARY) == b"lib"
    session = servers.client(1)("SKEIN", "SESSION", "OPEN")
    once = ("SKEIN", "ONCE", session, 1, "EVAL", RANDOM, 1, "once")
    assert [servers.client(node)(*once) for node in NODES] == [1, 1, 1]
    assert isinstance(servers.client(1)(*once[:-1], "onc{once}"), Error)
    for count in (1, 2):
        clients = [servers.client(node) for node in NODES]
        for client in clients:
            client.send(*[("INCR", "n"), ("EVAL", RANDOM, 1, "log"), ("FCALL", "bump", 1, "n")] * 50)
        replies = [client.read() for client in clients for _ in range(150)]
        counted = sorted(replies[0::3] + replies[2::3])
        assert counted == list(range(count * 300 - 299, count * 300 + 1)), counted
        leader = servers.leading()
        servers.kill(leader)
        servers.start(leader)
        for node in NODES:
            servers.await_ready(node)
    assert len(replicas_agree(servers, "LRANGE", "log", 0, -1)) == 300


def runaway(servers):
    reply = servers.client(2)("EVAL", "redis.call('del', KEYS[1]) while true do end", 1, "n")
    assert "the script was stopped" in reply, reply
    assert replicas_agree(servers, "GET", "n") == b"600"


def partitions(servers):
    client = servers.client(2)
    assert client("EVAL", "return redis.call('incr', '{a}other')", 1, "a") == 1
    assert client("EVAL", "return redis.call('incr', '{b}other')", 1, "a") == 1
    assert client("EVAL", "return #redis.call('keys', '*}other')", 0) == 2
    assert client("EVAL", "return redis.call('blpop', KEYS[1], 0)", 1, "none") is None
    assert client("EVAL", "return redis.call('echo', 0.1)", 0) == b"0.1"
    assert client("EVAL", "redis.call('flushall') return redis.call('dbsize')", 0) == 0


def main():
    with Servers(sys.argv[1], 3, "--groups", "4") as servers:
        for check in (partitions, scripts, runaway):
            check(servers)
            print("ok", check.__name__, flush=True)


if __name__ == "__main__":
    main()
