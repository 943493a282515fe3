#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a node that is cut off from the leader ends its watches and waiting locks while the others
commit, and serves them again once it has caught up.   cut_test.py SKEIN-ETCD"""
import sys

from nodes import Client, Cluster, grpc, harness, until

from harness import lan
from harness.nats import inside


class CutCluster(Cluster):
    def __init__(self, program):
        super().__init__(program, 3, "--allow-plaintext", "--allow-unauthenticated", "--command-timeout-ms=1000")
        self.clients = [Client(self.base + n, host=f"10.1.{n + 1}.1") for n in range(3)]
        peers = ",".join(f"{n}=10.1.{n}.1:{self.base + 100}" for n in (1, 2, 3))
        for n, command in enumerate(self.commands):
            own = [word.replace("--listen=127.0.0.1", f"--listen=10.1.{n + 1}.1") for word in command
                   if not word.startswith("--peers=") and word != "--command-timeout-ms=30000"]
            self.commands[n] = [*inside(f"lan{n + 1}"), *own, f"--peers={peers}"]


def is_sent_away(read):
    try:
        read()
    except grpc.RpcError as error:
        return error.code() == grpc.StatusCode.UNAVAILABLE and "commits without this node" in error.details()
    return False


def main():
    harness.enter_namespaces()
    lan.open_lan(3)
    cluster = CutCluster(sys.argv[1])
    try:
        nodes = cluster.start()
        leader = until(lambda: nodes[0].Status().leader)
        follower = leader % 3 + 1
        node, other = nodes[follower - 1], nodes[follower % 3]
        until(lambda: other.Lock(name=b"lock", lease=other.LeaseGrant(TTL=600).ID))
        waiting = node.Lock(name=b"lock", lease=until(lambda: node.LeaseGrant(TTL=600).ID), later=True)
        until(lambda: node.Range(key=b"lock/", range_end=b"lock0").count >= 2)
        stream = node.watch(key=b"k")
        lan.cut((leader, follower), (follower, leader))
        until(lambda: other.Put(key=b"k", value=b"v"))
        assert is_sent_away(stream.read)
        assert is_sent_away(waiting.result)
        lan.heal()
        start = stream.created.header.revision + 1
        assert until(lambda: node.watch(key=b"k", start_revision=start).events(1))[0].kv.value == b"v"
    finally:
        lan.heal()
        cluster.close()


main()
