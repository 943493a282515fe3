#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a gossip node on a wildcard address is reached by other hosts, wherever it met its seed and after a move.

    addresses_test.py PEER
"""
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Sandbox, enter_namespaces, lan, need
from harness.nats import inside, ip


def main():
    enter_namespaces()
    need("nft", "nsenter")
    peer = pathlib.Path(sys.argv[1]).resolve()
    lan.open_lan(2)
    with Sandbox() as sandbox:
        def start(name, host, port, seed, text=""):
            sandbox.spawn(name, [*inside(f"lan{host}"), peer, name, f"0.0.0.0:{port}", f"seeds:{seed}", text],
                          cwd=sandbox.dir)

        start("seed", 1, 7301, "127.0.1.1:7301")
        start("local", 1, 7302, "127.0.1.1:7301")
        sandbox.logged("local", "seed joined")
        start("remote", 2, 7301, "10.1.1.1", "1")
        sandbox.logged("local", "received 1")

        ip("lan1", "address flush dev eth", "address add 10.1.1.7/24 dev eth", "route replace default via 10.1.1.254")
        start("late", 2, 7303, "127.0.0.1:7301", "2")
        for name in "seed", "local":
            sandbox.logged(name, "received 2")


main()
