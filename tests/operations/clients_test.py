#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a long command leaves room for others, HTTP is not executed, and cluster-aware clients get
a map that is true."""

import pathlib
import select
import socket
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import until
from nodes import main, spread_leaders


def an_http_body_is_not_executed(nodes):
    nodes.start(1, "--segment-bytes", "1M")
    nodes.await_serving(1)
    for head in (b"POST / HTTP/1.1\r\n", b"PUT / HTTP/1.1\r\nHost: localhost\r\n", b"GET / HTTP/1.1\r\nhost:localhost\r\n"):
        with socket.create_connection((nodes.host, nodes.base + 1), 60) as peer:
            peer.sendall(head + b"\r\nDEL probe\r\n")
            while peer.recv(1000):
                pass
        assert nodes.ask(1, "exists", "probe") == 1
    assert "HTTP request" in nodes.log(1)


def the_cluster_map_is_true(nodes):
    master = spread_leaders(nodes)
    for n in (1, 2, 3):
        lines = nodes.ask(n, "cluster", "nodes").splitlines()
        assert [nodes.address(master) in line for line in lines if "master" in line] == [True]
        assert [nodes.address(n) in line for line in lines if "myself" in line] == [True]
        assert sum("slave" in line for line in lines) == 2
        fields = [line.split(":")[0] for line in nodes.ask(n, "info").splitlines()]
        assert fields.count("role") == 1 and nodes.info(n)["cluster_enabled"] == "1"
    assert nodes.ask(master, "dbsize") == 100
    nodes.kill(master)
    other = master % 3 + 1
    until(lambda: nodes.ask(other, "cluster", "nodes").count("fail") == 1, "the dead node is marked")
    assert nodes.address(master) not in nodes.ask(other, "cluster", "nodes").splitlines()[0]


def loaded_cluster(nodes):
    """A leader with 200,000 keys."""
    nodes.members = nodes.peers(1, 2, 3)
    for n in (1, 2, 3):
        nodes.start(n, "--segment-bytes", "8M", "--election-ticks", 100, "--command-timeout-ms", "2m")
    nodes.await_serving(1, 2, 3)
    for start in range(0, 200_000, 1000):
        pairs = [word for i in range(start, start + 1000) for word in (f"user:{i}", 1)]
        until(lambda pairs=pairs: nodes.ask(1, "mset", *pairs) == "OK", "the keys are set")
    nodes.await_serving(1, 2, 3)
    return int(nodes.info(1)["leader"])


def a_long_read_yields(nodes):
    leader = loaded_cluster(nodes)
    with socket.create_connection((nodes.host, nodes.base + leader), 120) as peer, peer.makefile("rb") as replies:
        peer.sendall(b"KEYS late*\r\n" * 40)
        count = 0
        while not select.select([peer], [], [], 0)[0]:
            assert nodes.ask(leader, "set", f"late:{count}", 1) == "OK"
            count += 1
        # Writes went on, and all 40 commands saw one state.
        assert count > 1
        lengths = set()
        for _ in range(40):
            length = int(replies.readline()[1:])
            lengths.add(length)
            for _ in range(2 * length):
                replies.readline()
        assert len(lengths) == 1 and lengths.pop() < count
    follower = leader % 3 + 1
    assert nodes.ask(leader, "set", "fresh", 1) == "OK" and nodes.ask(follower, "keys", "fres*") == ["fresh"]


def a_long_read_leaves_room(nodes):
    nodes.start(1, "--segment-bytes", "4M", "--shutdown-timeout-ms", 500)
    nodes.await_serving(1)
    assert nodes.ask(1, "mset", *(word for i in range(30_000) for word in (f"user:{i}", 1))) == "OK"
    assert len(nodes.ask(1, "keys", "user:*")) == 30000
    assert nodes.pipeline(1, ["SELECT 3", "SADD set " + " ".join(map(str, range(9000)))])[1] == ":9000"
    assert nodes.pipeline(1, ["SELECT 3", "SINTERCARD 3 set set set"])[1] == ":9000"
    with socket.create_connection((nodes.host, nodes.base + 1), 120) as peer:
        # These take seconds. The node stops without waiting for them.
        peer.sendall(b"KEYS *u*s*e*r*x\r\n" * 1000)
        assert nodes.ask(1, "get", "user:7") == "1"
        assert not select.select([peer], [], [], 0)[0]
        nodes.stop(1)


def long_writes_are_applied(nodes):
    leader = loaded_cluster(nodes)
    # In one log entry: the leader runs the reads in it, and every member runs the writes.
    assert nodes.pipeline(leader, ["SET a 1", *["KEYS none*"] * 20])[-1] == ""
    for start in range(0, 50_000, 1000):
        assert nodes.ask(leader, "zadd", "scores", *(i // 2 for i in range(2 * start, 2 * start + 2000))) == 1000
    assert nodes.pipeline(leader, ["ZUNIONSTORE copy 1 scores"] * 2) == [":50000"] * 2
    assert nodes.ask(leader, "zremrangebyscore", "copy", "(9", "+inf") == 49990
    assert nodes.ask(leader, "del", *(f"user:{i}" for i in range(200_000))) == 200000
    nodes.await_serving(1, 2, 3)


main(a_long_read_leaves_room, a_long_read_yields, long_writes_are_applied, an_http_body_is_not_executed, the_cluster_map_is_true)
