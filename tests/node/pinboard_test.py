#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: examples/pinboard.c works as its page says when all three machines are behind real NATs, also
for its own protocol, and also where no hole can be punched.

    tests/node/pinboard_test.py SKEIN PINBOARD
"""
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Sandbox, enter_namespaces, need, run, skip, until
from harness.nats import PUBLIC, Host, Router, open_internet

SKEIN, PINBOARD = (pathlib.Path(path).resolve() for path in sys.argv[1:3])

enter_namespaces()
need("nft", "nsenter", "curl")
try:
    open_internet()
    hosts = {node: Host(node, Router(node, symmetric=node == 3)) for node in (1, 2, 3)}
except AssertionError as error:
    skip(f"needs a kernel that gives namespaces veth, bridges and NAT: {error}")


def expect(node, path, text, *flags):
    command = [*hosts[node].wrap, "curl", "-s", "--noproxy", "*", *flags, f"127.0.0.1:{7000 + node}{path}"]
    until(lambda: text in run(*command, status=None).stdout, f"node {node} answers {path} with {text}")


with Sandbox() as box:
    def start(node):
        box.spawn(node, [*hosts[node].wrap, PINBOARD, "--data", box.dir / f"data-{node}", "--shards", 1,
                         "--segment-bytes", "1M", *flags[node]])

    keys = {name: run(SKEIN, "key", "new", box.dir / name).stdout.strip() for name in ("relay", "ann")}
    box.spawn("relay", [SKEIN, "relay", "--key", box.dir / "relay", "--listen", "0.0.0.0:7400", "--allow-any-key"])
    flags = {1: ["--node", 1, "--key", box.dir / "ann", "--peers", f"1={keys['ann']}", "--http", 8081,
                 "--relay", f"{keys['relay']}@{PUBLIC}:7400"]}
    start(1)
    for node in (2, 3):
        ticket = until(lambda: run(*hosts[1].wrap, SKEIN, "cluster", "invite", "--connect", "http://127.0.0.1:8081",
                                   status=None).stdout.strip(), "there is a ticket")
        flags[node] = ["--ticket", ticket]
        start(node)
        box.logged(node, f"{node} of {node} members vote")
    expect(2, "/notes", "1 to 1000 bytes", "-d", "x" * 1001)
    expect(2, "/bell/9", "no other node", "-X", "POST")
    for caller, called in (1, 2), (2, 3), (3, 1):
        expect(caller, f"/bell/{called}", "rung", "-X", "POST")
        box.logged(called, f"node {caller} rings")
    box.kill(1)
    expect(3, "/notes", "pinned", "-d", "Where is Ann?")
    box.logged(2, "node [23] leads")
    start(1)
    expect(1, "/notes", "Where is Ann?")
    box.stop(1, 2, 3)
