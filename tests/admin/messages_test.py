#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the tools say "done" only when it is, give the reason for a failure, and work whichever
kinds of node --connect lists. A node that joins logs no error, and --help has the true defaults.

    messages_test.py SKEIN CASE...
"""
import collections
import contextlib
import http.server
import json
import pathlib
import re
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Cluster, until
from harness.store import Store

SKEIN = sys.argv[1]


def defaults():
    cluster = Cluster(SKEIN, 0, keyed=True)
    with cluster:
        stated = dict(re.findall(r"^  --([a-z0-9-]+) .*, default ([^,\]]+)", cluster.run("serve", "--help").stdout, re.M))
        shown = cluster.run("config", "show", "--node", 1, "--peers", "1=127.0.0.1:7101", "--data", cluster.dir / "1")
    in_force = dict(line.split()[:2] for line in shown.stdout.splitlines() if len(line.split()) > 2)
    # These follow the memory limit of the machine that runs the test, as their texts say.
    scaled = {"value-bytes-max", "checkpoint-log-bytes", "keep-log-bytes", "catchup-log-bytes", "pending-bytes-max"}
    assert len(stated) > 40 and {"query-bytes-max", "command-bytes-max"} <= stated.keys()
    wrong = {name: (text, in_force[name]) for name, text in stated.items()
             if text not in ("auto", in_force[name]) and name not in scaled}
    assert not wrong, wrong


def slips(store):
    for at in (store.address(), store.url(2)):
        store.refused("node 99 is not a member", "stepdown", 99, at=at)
        store.refused("no effect without --discover", "set", "voters", 5, at=at)
    store.refused("skein cluster stepdown NODE", "stepdown", "--node", 2)
    store.refused("only add and invite take --learner", "promote", 2, "--learner")
    store.refused("no partition 99", "recover-partition", 99)


def joining(store):
    """It starts before it is added, and the leader is not listed."""
    store.start(4, "--join")
    until(lambda: "does not know this node yet" in store.log(4), "the members have turned node 4 away")
    store.ctl("add", f"4={store.peer(4)}", "--learner", "--wait", at=store.address(2))
    members = json.loads(store.ctl("members", "--json").stdout)["members"]
    assert [member["role"] for member in members] == ["voter", "voter", "witness", "learner"], members
    assert not re.search(r"^\S+ error ", store.log(4), re.M), store.log(4)


def closed(store):
    """The witness comes first, and cannot check the password."""
    with store.resp(1) as resp:
        assert resp("ACL", "SETUSER", "ops", "on", ">secret", "~*", "&*", "+@all") == "+OK"
        assert resp("ACL", "SETUSER", "default", ">other") == "+OK"
    until(lambda: store.http(3, "GET", "/api/v1/cluster").status == 401, "the witness has heard of it")
    for login in (["--user", "ops", "--password", "secret"], ["--password", "other"]):
        for at in (store.address(3, 2, 1), ",".join(map(store.url, (3, 2, 1)))):
            for words in (["members"], ["promote", 2, "--wait"], ["partitions"], ["can-stop", 4], ["stepdown", 4],
                          ["set", "slowlog-entries", 9]):
                done = store.ctl(*words, *login, at=at)
                assert not re.search("WRONGPASS|wrong|witness, which", done.stderr), (words, at, done.stderr)
            status = store.run("status", "--connect", at, *login, "--timeout-ms", 30000)
            assert "a witness" in status.stdout and not status.stderr, status
            assert store.run("set", "--connect", at, *login, "--timeout-ms", 60000, "k", "v").stdout == "OK\n"


class Gateway(http.server.BaseHTTPRequestHandler):
    """Passes requests to node 1, but fails the next `server.failures[NAME]` for a path that ends in NAME."""

    def forward(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        name = self.path.partition("?")[0].rpartition("/")[2]
        status, reply = self.server.failure
        if self.server.failures[name] > 0:
            self.server.failures[name] -= 1
        else:
            status, reply, _ = self.server.store.http(1, self.command, self.path, body or None,
                                                      {"Content-Type": "application/json"})
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(reply)))
        with contextlib.suppress(ConnectionError):  # the tool's time may be over
            self.end_headers()
            self.wfile.write(reply)

    do_GET = do_POST = forward

    def log_message(self, *_):
        pass


def lost_requests():
    """The node does not lead the root, so only the map can show that its stepdown has work to do."""
    with (Store(SKEIN, 3, "--shards", "1", "--election-ticks", "100", "--partitions", "6") as store,
          http.server.ThreadingHTTPServer((store.host, 0), Gateway) as gateway):
        def preferred():
            return {one["voters"][0] for one in store.settled()["partitions"][1:]}
        node = min(preferred() - {store.leader()})
        gateway.store, gateway.failure, at = store, (502, b"Bad Gateway"), f"http://{store.host}:{gateway.server_port}"
        threading.Thread(target=gateway.serve_forever, daemon=True).start()
        for lost in ("partitions", "step-down"):
            gateway.failures = collections.Counter({lost: 10**9})
            done = store.run("cluster", "stepdown", node, "--wait", "--connect", at, "--timeout-ms", 1000, check=False)
            assert done.returncode != 0 and "done" not in done.stdout, (lost, done)
        gateway.failures = collections.Counter({"partitions": 5, "step-down": 3})
        store.ctl("stepdown", node, "--wait", at=at)
        assert gateway.failures.total() == 0, gateway.failures
        until(lambda: node not in preferred(), "the map prefers other leaders")
        gateway.failures = collections.Counter({"partitions": 10**9})
        gateway.failure = 403, b'{"error": "forbidden", "message": "not for you"}'
        assert "any partitions keep their leaders" in store.ctl("stepdown", node, "--wait", at=at).stderr
        gateway.shutdown()


def tools():
    with Store(SKEIN, 3, "--shards", "1", "--election-ticks", "100", "--partitions", "2", "--replicas", "0",
               node_flags={3: ["--witness"]}, keyed=True) as store:
        store.settled()
        store.ctl("transfer", 1, "--wait")
        slips(store)
        for node in (2, 3):
            until(lambda node=node: store.info(node)["leader"] == "1", "it knows the leader")
            status = store.run("status", "--connect", store.address(node), "--timeout-ms", 30000, check=False)
            assert status.returncode == 1 and "no node at --connect leads; node 1 does" in status.stderr, status
        assert store.map(at=store.address(3))["current"]
        # A flag that only spells out its default does not contradict the map.
        store.ctl("rebalance", "--replicas", 2)
        assert "fewer copies than --read-replicas" in store.ctl("rebalance", "--read-replicas", 1).stdout
        store.ctl("rebalance", "--read-replicas", 0)
        joining(store)
        assert "--replicas 0" not in store.run("status", "--connect", store.address(), check=False).stdout
        closed(store)
        for node in list(store.processes):
            store.kill(node)


for case in sys.argv[2:]:
    globals()[case]()
    print("ok", case)
