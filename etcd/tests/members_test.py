#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: etcd's Go client with auto-sync follows what skein-etcd inherits from the node, and a planned
change costs it no error, event or lease.   members_test.py SKEIN-ETCD SKEIN"""
import json
import signal
import socket
import subprocess
import sys

from nodes import ROOT
from peer import tool

sys.path.insert(0, str(ROOT / "tests"))
from harness import ENVIRONMENT, Cluster, until

PROGRAM, SKEIN = sys.argv[1:3]
CLIENT = tool("etcd/tests/go/build", "autosync")


class Nodes(Cluster):
    client = None

    def server(self):
        return [PROGRAM]

    def ctl(self, *words):
        return self.run("cluster", *words, "--connect", ",".join(map(self.url, self.processes))).stdout

    def report(self):
        print(file=self.client.stdin, flush=True)
        return json.loads(self.client.stdout.readline())

    def expect(self, what, *nodes, may_fail=False):
        wanted = sorted(f"http://127.0.0.1:{self.base + node}" for node in nodes)
        until(lambda: self.report()["Endpoints"] == wanted, f"{what}: the client has {wanted}")
        goal = self.report()["Writes"] + 20
        until(lambda: min((now := self.report())["Writes"], now["Events"]) >= goal, f"{what}: the client goes on")
        errors = (self.report()["Errors"] or [])[self.error_count:]
        assert all(may_fail and error.startswith("put") for error in errors), (what, errors)
        self.error_count += len(errors)
        print(f"{what}: {len(errors)} errors", flush=True)


def give_up_removal(nodes):
    """The leader dies while it waits for node 2, whose drain is held up by half a request."""
    nodes.ctl("transfer", 1, "--wait")
    with socket.create_connection(("127.0.0.1", nodes.base + 2)) as slow:
        slow.sendall(b"POST /v3/kv/put HTTP/1.1\r\nHost: etcd\r\nContent-Length: 99\r\n\r\n{")
        with subprocess.Popen([SKEIN, "cluster", "remove", "2", "--connect", nodes.url(1)], env=ENVIRONMENT) as removal:
            until(lambda: "draining clients" in nodes.log(2), "node 2 has its notice")
            removal.kill()
            nodes.kill(1)
    nodes.start(1)
    until(lambda: "serving clients again" in nodes.log(2), "node 2 stays")
    until(lambda: is_listening(nodes.base + 2), "node 2 takes clients")


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def change(nodes):
    nodes.expect("one endpoint given", 1, 2, 3)
    nodes.ctl("stepdown")
    nodes.expect("stepdown", 1, 2, 3)
    for node in 1, 2, 3:
        nodes.ctl("can-stop", node, "--wait")
        nodes.kill(node, signal.SIGTERM)
        nodes.start(node)
        nodes.await_ready(node)
    nodes.expect("a rolling restart", 1, 2, 3)
    nodes.start(4, "--join")
    nodes.ctl("learner", f"4={nodes.peer(4)}", "--wait")
    nodes.expect("a learner", 1, 2, 3)
    nodes.ctl("promote", 4, "--wait")
    nodes.expect("promote", 1, 2, 3, 4)
    nodes.ctl("demote", 3, "--wait")
    nodes.expect("demote", 1, 2, 4)
    nodes.ctl("promote", 3, "--wait")
    nodes.ctl("transfer", 4)
    nodes.ctl("remove", 4, "--wait")
    nodes.await_exit(4)
    nodes.expect("the leader is removed", 1, 2, 3)
    nodes.start(5, "--join", "--store=lmdb")
    nodes.ctl("replace", 3, f"5={nodes.peer(5)}", "--wait")
    nodes.await_exit(3)
    nodes.expect("replace", 1, 2, 5)
    ticket = nodes.ctl("invite", f"6=127.0.0.1:{nodes.base + 106}").split()[-1]
    nodes.start(6, f"--ticket={ticket}")
    nodes.expect("a ticket", 1, 2, 5, 6)
    nodes.start(7, "--join", "--witness")
    nodes.ctl("add", f"7={nodes.peer(7)}", "--wait")
    nodes.expect("a witness", 1, 2, 5, 6)
    nodes.ctl("verify")
    nodes.run("snapshot", "save", nodes.dir / "backup", "--connect", nodes.url(1))
    nodes.ctl("set", "quota-bytes", "1G")
    nodes.expect("verify, a backup and a setting", 1, 2, 5, 6)
    give_up_removal(nodes)
    nodes.expect("a removal is given up", 1, 2, 5, 6, may_fail=True)
    nodes.kill(6)
    nodes.expect("a crash", 1, 2, 5, 6, may_fail=True)
    nodes.ctl("remove", 6, "--wait")
    nodes.expect("a dead member is removed", 1, 2, 5)


with Nodes(SKEIN, 3, "--election-ticks=30", keyed=True) as cluster, subprocess.Popen(
        [CLIENT, f"http://127.0.0.1:{cluster.base + 1}"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as client:
    cluster.client, cluster.error_count = client, 0
    change(cluster)
