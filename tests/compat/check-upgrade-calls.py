#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: nodes of a release and of this version answer each other's calls, whichever of them leads.
    SKEIN=NEW-PROGRAM check-upgrade-calls.py RELEASED-PROGRAM [SERVE-FLAG...]
With --partitions, each version also has a data node. The last line is the result."""
import itertools
import json
import signal
import sys
import tempfile

from nodes import PORT, SKEIN, Client, Cluster, Refused, harness

old, flags = sys.argv[1], sys.argv[2:]
timeouts_ms = itertools.count(6000)


def until(condition, what):
    return harness.until(condition, what, ignoring=(Refused, OSError))


def api(client, *words):
    return json.loads(client("SKEIN", "API", *words))


def restart(cluster, n, program):
    cluster.procs[n - 1].send_signal(signal.SIGTERM)
    assert cluster.procs[n - 1].wait() == 0, f"node {n} did not end well"
    cluster.procs[n - 1] = cluster.start(n, program)


def add_data_node(cluster, n, program):
    members = cluster.peers
    cluster.peers, cluster.flags = f"{members},{n}=127.0.0.1:{PORT + 20 + n}", [*flags, "--data-node"]
    cluster.procs.append(cluster.start(n, program))
    cluster.peers, cluster.flags = members, flags
    until(lambda: api(Client(1), "attach-node", f"node={n}", f"address=127.0.0.1:{PORT + 20 + n}"), f"node {n} is attached")


def check_events(clients):
    """Each node's event reaches each member once."""
    def senders(member):
        return sorted(e["node"] for e in api(clients[member], "list-events", "types=config.changed", f"after={cursors[member]}")["events"])

    cursors = {m: api(clients[m], "list-events", "last=0")["cursor"] for m in (1, 2, 3)}
    expected = []
    # A copy of the first round's events would have arrived by the end of the second.
    for _ in range(2):
        for c in clients.values():
            api(c, "update-config", f"settings.command-timeout-ms={next(timeouts_ms)}")
        expected = sorted([*expected, *clients])
        for member in cursors:
            until(lambda m=member, count=len(expected): len(senders(m)) >= count, f"node {member} has all events")
            assert senders(member) == expected, (member, senders(member))


def check_calls(nodes):
    clients = {n: until(lambda n=n: Client(n), f"node {n} listens") for n in nodes}
    for n, c in clients.items():
        until(lambda c=c: c("SET", "k", "v"), f"node {n} serves")
        c("CLIENT", "SETNAME", f"on-{n}")
    subscribers = [Client(n) for n in nodes]
    for s in subscribers:
        s("SUBSCRIBE", "news")
    for n, c in clients.items():
        until(lambda c=c: c("CLIENT", "LIST").count(b"name=on-") == len(nodes), f"node {n} lists all clients")
        until(lambda c=c: c("PUBLISH", "news", "x") == len(nodes), f"node {n} counts all subscribers")
        # The text is longer than one of the release's frames.
        text = f"return {n} --" + "x" * 200_000
        digest = c("SCRIPT", "LOAD", text)
        assert all(other("EVALSHA", digest, 0) == n for other in clients.values())
        # Each node hands the leadership from one version to the other and back.
        for leader in (1, 2):
            until(lambda c=c, leader=leader: api(c, "transfer-leader", f"node={leader}") and api(c, "get-cluster")["leader"] == leader,
                  f"node {n} makes node {leader} lead")
            until(lambda c=c: api(c, "get-cluster")["failures_tolerated"] == 1, f"node {n} gets every node's replicas")
            answers = api(c, "describe-history")["nodes"]
            assert [node["error"] for node in answers] == [None] * len(nodes), answers
    check_events(clients)
    for c in (*clients.values(), *subscribers):
        c.socket.close()


with tempfile.TemporaryDirectory() as root, Cluster(root, flags, program=old) as cluster:
    nodes = [1, 2, 3]
    for n in nodes:
        cluster.client(n)
    restart(cluster, 2, SKEIN)
    if "--partitions" in flags:
        add_data_node(cluster, 4, old)
        add_data_node(cluster, 5, SKEIN)
        nodes += [4, 5]
    check_calls(nodes)
    # Node 2 goes back, so its new peers must notice that it speaks the release's formats again.
    restart(cluster, 1, SKEIN)
    restart(cluster, 2, old)
    check_calls(nodes)
print(f"ok: {len(nodes)} nodes of two versions answer each other")
