#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a data node is managed as a member is, and one setting says when any node is gone.

    data_node_test.py SKEIN CASE
"""
import http.client
import json
import os
import pathlib
import signal
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness import PATIENCE, bearer, until
from harness.store import Store

SKEIN = sys.argv[1]
SMALL = ["--shards", "1", "--partitions", "2"]
DATA = 4


def attach(store, *flags):
    until(lambda: store.map()["partitioned"], "there is a map")
    store.ctl("attach", f"{DATA}={store.peer(DATA)}", "--no-wait")
    store.start(DATA, "--data-node", *flags)
    store.settled("the data node has replicas", lambda now: now["nodes"][-1]["replicas"] > 0)
    await_ready(store)


def await_ready(store):
    until(lambda: store.http(DATA, "GET", "/readyz").status == 200, "the data node is ready")


def status(store, node, path, token=None):
    return store.http(node, "GET", f"/api/v1/{path}", headers=bearer(token)).status


def audited(store, node, words, headers=None):
    return until(lambda: [event for event in store.api(node, "GET", "audit", headers=headers)["events"]
                          if words in event["message"]], f"the audit log has {words}")[0]


def check_every_read(store):
    """Whatever the table of operations lists, a data node answers as a member does."""
    paths = store.http(DATA, "GET", "/openapi.json").json["paths"]
    for path in (path for path, methods in paths.items() if "get" in methods and "{" not in path):
        def agrees(path=path):
            wanted = 404 if "/log" in path else store.http(1, "GET", path).status
            return store.http(DATA, "GET", path).status == wanted
        until(agrees, f"{path} is answered")


def check_reports(store):
    version = until(lambda: store.api(1, "GET", "cluster")["members"][0]["version"], "node 1 reports")
    for node in (1, 2, 3, DATA):
        until(lambda node=node: [(one["node"], one["version"], one["url"], one["reachable"]) for one in
                                 store.api(node, "GET", "cluster")["data_nodes"]] ==
              [(DATA, version, store.url(DATA), True)], f"node {node} shows the data node")
    assert b"dashboard.js" in store.http(DATA, "GET", "/").body
    # Its dashboard may go on with a member.
    assert store.http(1, "GET", "/api/v1/cluster", headers={"Origin": store.url(DATA)}).status == 200


def check_own_operations(store):
    def limit(node):
        return next(one["value"] for one in store.api(node, "GET", "config")["options"]
                    if one["name"] == "command-timeout-ms")
    store.api(DATA, "PATCH", "config", {"settings": {"command-timeout-ms": 20077}})
    assert limit(DATA) == "20077" != limit(1)
    assert audited(store, 2, "update-config")["node"] == DATA
    store.api(DATA, "PUT", "keys/greeting", b"hello")
    assert store.api(1, "GET", "keys/greeting") == b"hello"
    store.api(DATA, "POST", "backups", {"name": "monday"})
    (store.dir / "copy").write_bytes(store.api(DATA, "GET", "backups/monday"))
    store.run("snapshot", "verify", store.dir / "copy")
    assert store.api(1, "GET", "backups") == {"backups": []}


def follow(store, headers):
    """The application's events from now on."""
    connection = http.client.HTTPConnection("127.0.0.1", store.base + 200 + DATA, PATIENCE)
    connection.request("GET", "/api/v1/events?types=app", headers={"Accept": "text/event-stream", **headers})
    stream = connection.getresponse()
    assert stream.status == 200 and stream.readline()
    return stream


def check_events(store):
    stream = follow(store, {})
    for node in (2, DATA):
        store.api(node, "POST", "events", {"type": "deploy"})
    events = (json.loads(line[5:]) for line in stream if line.startswith(b"data:") and b"app.deploy" in line)
    assert [next(events)["node"], next(events)["node"]] == [2, DATA]
    stream.close()


def check_changes(store):
    for at in (store.url(DATA), store.address(DATA)):
        heir = store.leader() % 3 + 1
        store.ctl("transfer", heir, "--wait", at=at)
        store.refused("is a data node", "add", f"{DATA}={store.peer(DATA)}", at=at)
        store.ctl("attach", f"9={store.peer(9)}", "--no-wait", at=at)
        assert store.map()["nodes"][-1]["node"] == 9
        store.ctl("detach", 9, at=at)
        store.settled("node 9 is forgotten", lambda now: now["nodes"][-1]["node"] == DATA)


def create_token(store, node, role, headers=None):
    made = store.api(node, "POST", "access/tokens", {"name": role, "role": role}, headers)
    until(lambda: all(status(store, other, "access/self", made["token"]) == 200 for other in (1, DATA)),
          "the token is known")
    return made


def check_rights(store):
    boss = bearer(create_token(store, DATA, "admin")["token"])
    store.api(DATA, "PUT", "access/anonymous", {"role": "none"}, boss)
    assert status(store, DATA, "cluster") == 401 and store.http(DATA, "GET", "/healthz").status == 200
    tokens = {role: create_token(store, 1, role, boss) for role in ("observer", "member-manager")}
    observer, manager = tokens["observer"]["token"], tokens["member-manager"]["token"]

    def undrain(token):
        def attempt():
            code = store.http(DATA, "POST", "/api/v1/partitions/undrain", {"node": 2}, bearer(token)).status
            return code < 500 and code
        return until(attempt, "the root answers")
    assert store.api(DATA, "GET", "members", headers=bearer(observer))["members"]
    assert undrain(observer) == 403 and status(store, DATA, "audit", manager) == 403
    until(lambda: undrain(manager) == 202, "the manager is served")
    record = audited(store, DATA, "undrain", boss)
    assert record["node"] == DATA and record["data"]["actor"].startswith("token:member-manager:")
    store.api(1, "DELETE", f"access/tokens/{tokens['member-manager']['id']}", headers=boss)
    assert undrain(manager) == 401, "a revocation holds at once for changes"
    stream = follow(store, bearer(observer))
    store.api(1, "DELETE", f"access/tokens/{tokens['observer']['id']}", headers=boss)
    stream.read()  # it ends with the token
    assert status(store, DATA, "cluster", observer) == 401

    # A member's key is an admin on every node, and a data node's on none.
    def over_quic(key):
        return store.run("api", "list-audit", "--connect", store.quic(DATA), "--client-key",
                         store.key_file(key), "--timeout-ms", 60000, check=False)
    assert over_quic(1).returncode == 0 and "needs the role admin" in over_quic(DATA).stderr
    return boss


def case_management():
    with Store(SKEIN, 3, *SMALL, "--replicas", "2", keyed=True) as store:
        attach(store)
        for check in (check_every_read, check_reports, check_own_operations, check_events, check_changes):
            check(store)
        boss = check_rights(store)

        # Without the root it still describes itself.
        until(lambda: store.api(1, "GET", "partitions", headers=boss)["settled"], "nothing moves")
        await_ready(store)
        for node in (1, 2, 3):
            store.kill(node)
        store.api(DATA, "GET", "metrics", headers=boss)
        assert store.http(DATA, "GET", "/readyz").status == 200


def case_keys():
    def restart(key, *flags):
        store.keys[DATA] = store.key(key)
        os.replace(store.key_file(key), store.key_file(DATA))
        store.start(DATA, "--data-node", *flags)

    def write(value):
        assert store.pipeline(DATA, [f"SET key-{i} {value}" for i in range(20)]) == ["+OK"] * 20
        assert store.pipeline(1, [f"GET key-{i}" for i in range(20)]) == [value] * 20

    with Store(SKEIN, 1, *SMALL, "--replicas", "2", keyed=True) as store:
        attach(store)
        write("first")
        store.keys["first"] = store.key(DATA)
        os.replace(store.key_file(DATA), store.key_file("first"))
        store.kill(DATA, signal.SIGTERM)
        restart("second", "--previous-key", store.key_file("first"))
        write("second")
        store.kill(DATA)
        store.start(DATA, "--data-node")
        write("again")

        store.kill(DATA)
        refusals = store.log(1).count("its key is not the listed one")
        restart("first")
        until(lambda: store.log(1).count("its key is not the listed one") > refusals, "the old key is refused")
        assert until(lambda: store.http(DATA, "GET", "/readyz"), "it answers").status == 503

        # A lost key is replaced from outside.
        store.kill(DATA)
        store.keys[DATA] = store.key("third")
        store.ctl("attach", f"{DATA}={store.peer(DATA)}", "--no-wait")
        restart("third")
        write("third")


def case_gone():
    """Without --discover, the flag replaces replicas and leaves the members alone."""
    with Store(SKEIN, 3, *SMALL, "--replicas", "3", "--replace-after-ms", "5s") as store:
        attach(store)
        store.fill(50)
        store.kill(3)
        until(lambda: not any(3 in one["voters"] + one["leaving"] for one in store.map()["partitions"]),
              "node 3 holds nothing")
        assert len(store.api(1, "GET", "members")["members"]) == 3
        store.check_filler(DATA, 50)


def case_starting():
    """A rebalance waits for an attached node to start, and names one that does not."""
    with Store(SKEIN, 1, *SMALL, "--replicas", "1") as store:
        store.settled()
        store.ctl("attach", store.peers(DATA))
        assert "waiting" not in store.ctl("rebalance", "--no-wait").output
        done = store.run("cluster", "rebalance", "--connect", store.address(), "--timeout-ms", 30000)
        assert "the map has settled" in done.stdout and f"node {DATA} has not started" in done.stdout, done.output

        store.spawn("tool", [SKEIN, "cluster", "rebalance", "--connect", store.address(),
                             "--timeout-ms", PATIENCE * 1000])
        store.logged("tool", f"waiting for node {DATA} to start")
        store.start(DATA, "--data-node")
        store.await_exit("tool")
        now = store.map()
        assert any(DATA in one["voters"] for one in now["partitions"]), now
        assert "not started" not in store.log("tool")
        store.ctl("split", now["partitions"][0]["id"])


globals()["case_" + sys.argv[2]]()
