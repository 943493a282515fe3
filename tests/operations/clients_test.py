#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: no client's command costs an election, HTTP is not executed, and cluster-aware clients get
a map that is true."""

import select
import socket
import sys

sys.dont_write_bytecode = True
from nodes import run, spread_leaders, until  # noqa: E402


def an_http_body_is_not_executed(nodes):
    nodes.start(1, "--segment-bytes", "1M")
    nodes.serving(1)
    for head in (b"POST / HTTP/1.1\r\n", b"PUT / HTTP/1.1\r\nHost: localhost\r\n", b"GET / HTTP/1.1\r\nhost:localhost\r\n"):
        with socket.create_connection((nodes.host, nodes.base + 1), 60) as peer:
            peer.sendall(head + b"\r\nDEL probe\r\n")
            while peer.recv(1000):
                pass
        assert nodes.ask(1, "exists", "probe") == "1"
    assert "HTTP request" in nodes.log(1)


def the_cluster_map_is_true(nodes):
    master = spread_leaders(nodes)
    for n in (1, 2, 3):
        lines = nodes.ask(n, "cluster", "nodes").splitlines()
        assert [nodes.address(master) in line for line in lines if "master" in line] == [True]
        assert [nodes.address(n) in line for line in lines if "myself" in line] == [True]
        assert sum("slave" in line for line in lines) == 2
        fields = [line.split(":")[0] for line in nodes.ask(n, "info").splitlines()]
        assert fields.count("role") == 1 and nodes.info(n, "cluster_enabled") == "1"
    assert nodes.ask(master, "dbsize") == "100"
    nodes.running.pop(master).kill()
    other = master % 3 + 1
    until("the dead node is marked", lambda: nodes.ask(other, "cluster", "nodes").count("fail") == 1)
    assert nodes.address(master) not in nodes.ask(other, "cluster", "nodes").splitlines()[0]


def loaded_cluster(nodes):
    """A leader with 200,000 keys, and an election timeout of 0.2 s."""
    nodes.peers = nodes.list_of(1, 2, 3)
    for n in (1, 2, 3):
        nodes.start(n, "--segment-bytes", "8M", "--tick-ms", 20, "--command-timeout-ms", "2m")
    nodes.serving(1, 2, 3)
    for start in range(0, 200_000, 1000):
        pairs = [word for i in range(start, start + 1000) for word in (f"user:{i}", 1)]
        until("the keys are set", lambda pairs=pairs: nodes.ask(1, "mset", *pairs) == "OK")
    nodes.serving(1, 2, 3)
    return int(nodes.info(1, "leader"))


def a_long_read_yields(nodes):
    leader = loaded_cluster(nodes)
    term = nodes.info(leader, "term")
    with socket.create_connection((nodes.host, nodes.base + leader), 120) as peer, peer.makefile("rb") as replies:
        peer.sendall(b"KEYS late*\r\n" * 40)
        count = 0
        while not select.select([peer], [], [], 0)[0]:
            assert nodes.ask(leader, "set", f"late:{count}", 1) == "OK"
            count += 1
        # Writes went on, and all 40 commands saw one state.
        assert count > 5
        lengths = set()
        for _ in range(40):
            length = int(replies.readline()[1:])
            lengths.add(length)
            for _ in range(2 * length):
                replies.readline()
        assert len(lengths) == 1 and lengths.pop() < count
    follower = leader % 3 + 1
    assert nodes.ask(leader, "set", "fresh", 1) == "OK" and nodes.ask(follower, "keys", "fres*") == "1"
    assert nodes.info(follower, "term") == term


def a_long_read_leaves_room(nodes):
    nodes.start(1, "--segment-bytes", "4M", "--shutdown-timeout-ms", 500)
    nodes.serving(1)
    assert nodes.ask(1, "mset", *(word for i in range(30_000) for word in (f"user:{i}", 1))) == "OK"
    assert nodes.ask(1, "keys", "user:*") == "30000"
    assert nodes.pipeline(1, ["SELECT 3", "SADD set " + " ".join(map(str, range(9000)))])[1] == ":9000"
    assert nodes.pipeline(1, ["SELECT 3", "SINTERCARD 3 set set set"])[1] == ":9000"
    with socket.create_connection((nodes.host, nodes.base + 1), 120) as peer:
        # These take seconds. The node stops without waiting for them.
        peer.sendall(b"KEYS *u*s*e*r*x\r\n" * 1000)
        assert nodes.ask(1, "get", "user:7") == "1"
        assert not select.select([peer], [], [], 0)[0]
        nodes.stop(1)


def a_long_write_costs_no_election(nodes):
    leader = loaded_cluster(nodes)
    term = nodes.info(leader, "term")
    # In one log entry: the leader runs the reads in it, and every member runs the writes.
    assert nodes.pipeline(leader, ["SET a 1", *["KEYS none*"] * 20])[-1] == "*0"
    for start in range(0, 50_000, 1000):
        assert nodes.ask(leader, "zadd", "scores", *(i // 2 for i in range(2 * start, 2 * start + 2000))) == "1000"
    assert nodes.pipeline(leader, ["ZUNIONSTORE copy 1 scores"] * 2) == [":50000"] * 2
    assert nodes.ask(leader, "zremrangebyscore", "copy", "(9", "+inf") == "49990"
    assert nodes.ask(leader, "del", *(f"user:{i}" for i in range(200_000))) == "200000"
    nodes.serving(1, 2, 3)
    assert [nodes.info(n, "term") for n in (1, 2, 3)] == [term] * 3


run(a_long_read_leaves_room, a_long_read_yields, a_long_write_costs_no_election, an_http_body_is_not_executed, the_cluster_map_is_true)
