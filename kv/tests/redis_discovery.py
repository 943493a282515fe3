#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: clients that detect the mode get one answer, and Sentinel clients find the leader and hear of
its successor.

    kv/tests/redis_discovery.py SKEIN
"""
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "tests"))
from harness import OK, Error, Servers, until


def pairs(reply):
    items = reply[1] if reply[0] == "%" else reply
    return dict(zip(items[0::2], items[1::2], strict=True))


def mode(client):
    return (client.field("redis_mode"), pairs(client("HELLO"))[b"mode"], client.field("cluster_enabled"),
            isinstance(client("CLUSTER", "SLOTS"), Error))


def address(servers, node):
    return [b"127.0.0.1", b"%d" % (servers.base + node)]


def sentinels(servers):
    leader = servers.leading()
    other = leader % 3 + 1
    client, listener = servers.client(other, resp3=True), servers.client(other)
    until(lambda: client("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "asked") == address(servers, leader)
          and len(client("SENTINEL", "SENTINELS", "one")) == 2, "the nodes are known")
    masters = [pairs(master) for master in client("SENTINEL", "MASTERS")]
    assert [master[b"name"] for master in masters] == [b"one", b"two", b"skein"]
    assert [masters[0][field] for field in (b"ip", b"port", b"flags")] == [*address(servers, leader), b"master"]
    ports = sorted(int(pairs(node)[b"port"]) - servers.base for node in client("SENTINEL", "SENTINELS", "one"))
    assert ports == [node for node in (1, 2, 3) if node != other]
    assert client("SENTINEL", "SLAVES", "one") == [] and masters[0][b"num-slaves"] == b"0"
    assert client("SENTINEL", "CKQUORUM", "one")[1].startswith(b"OK ")
    assert "wrong number" in client("SENTINEL", "MASTER")

    listener("SUBSCRIBE", "+switch-master")
    assert client("SENTINEL", "FAILOVER", "one") == f"NOTLEADER node {leader} leads"
    assert servers.client(leader)("SENTINEL", "FAILOVER", "one") == OK
    heard = [listener.read()[2].split() for _ in range(4)]
    other = servers.leading()
    assert heard[3] == [b"asked", *address(servers, leader), *address(servers, other)], heard

    former = servers.client(leader)
    until(lambda: former("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "one") == address(servers, other),
          "the former leader knows its successor")
    former("PSUBSCRIBE", "*")
    servers.kill(other)
    until(lambda: former.read()[3].split()[:3] == [b"one", *address(servers, other)], "the failover is announced")


def main():
    for flags, wanted in ((["--redis-mode", "both"], ("standalone", b"standalone", "1", False)),
                          (["--redis-mode", "cluster"], ("cluster", b"cluster", "1", False))):
        with Servers(sys.argv[1], 1, *flags) as servers:
            assert mode(servers.client()) == wanted
    with Servers(sys.argv[1], 3, "--sentinel-names", "one,two", "--election-ticks", 60) as servers:
        assert mode(servers.client()) == ("standalone", b"standalone", "0", True)
        sentinels(servers)
    print("ok")


if __name__ == "__main__":
    main()
