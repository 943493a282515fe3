#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: no client's command costs an election, HTTP is not executed, and cluster-aware clients get
a map that is true."""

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


run(an_http_body_is_not_executed, the_cluster_map_is_true)
