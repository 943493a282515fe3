#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the management API does what docs/store/management.md says, against real nodes.

    api_test.py SKEIN GROUP...

The groups "node" and "guarded" need one node; "cluster" and "witness" need several.
"""
import base64
import contextlib
import http.client
import json
import pathlib
import queue
import socket
import subprocess
import sys
import threading
import urllib.parse

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import ENVIRONMENT, PATIENCE, Cluster, basic, bearer, until

SKEIN = sys.argv[1]
PATIENT = ["--election-ticks", "30"]  # so that a busy machine causes no elections


@contextlib.contextmanager
def server_sent_events(cluster, node, query="", headers=None):
    connection = http.client.HTTPConnection("127.0.0.1", cluster.base + 200 + node, PATIENCE)
    connection.request("GET", f"/api/v1/events?{query}",
                       headers={"Accept": "text/event-stream", **(headers or {})})
    with contextlib.closing(connection), connection.getresponse() as response:
        assert response.status == 200
        yield (json.loads(line[5:]) for line in response if line.startswith(b"data:"))


@contextlib.contextmanager
def websocket_events(cluster, node, query):
    def messages(file):
        while True:
            opcode, length = file.read(2)
            data = file.read(int.from_bytes(file.read(2), "big") if length == 126 else length)
            if opcode == 0x81:
                yield json.loads(data)
    key = base64.b64encode(bytes(16)).decode()
    with socket.create_connection(("127.0.0.1", cluster.base + 200 + node), PATIENCE) as stream:
        stream.sendall(f"GET /api/v1/events?{query} HTTP/1.1\r\nHost: localhost\r\n"
                       f"Upgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Key: {key}\r\n"
                       "Sec-WebSocket-Version: 13\r\n\r\n".encode())
        with stream.makefile("rb") as file:
            assert b" 101 " in file.readline()
            while file.readline().strip():
                pass
            yield messages(file)


@contextlib.contextmanager
def command_events(*flags):
    lines = queue.Queue()
    with subprocess.Popen([SKEIN, "events", "--json", "--timeout-ms", "60000", *flags],
                          stdout=subprocess.PIPE, env=ENVIRONMENT) as process:
        reader = threading.Thread(target=lambda: [lines.put(line) for line in process.stdout])
        reader.start()
        try:
            yield (json.loads(lines.get(timeout=PATIENCE)) for _ in iter(int, 1))
        finally:
            process.kill()
            reader.join()


def events(cluster, node, query, headers=None):
    return cluster.api(node, "GET", f"events?{query}", headers=headers)["events"]


def publish(cluster, node, message, headers=None):
    cluster.api(node, "POST", "events", {"type": "note", "message": message}, headers)


# ---- one node ----

def bad_requests_are_explained(cluster):
    for status, word, method, path, body in [
        (404, "openapi.json", "GET", "nothing", None),
        (405, "GET", "DELETE", "cluster", None),
        (400, "it takes group", "GET", "log?grop=0", None),
        (400, "twice", "GET", "log?group=0&group=0", None),
        (400, "0 to 2147483647", "GET", "log?group=-1", None),
        (404, "no Raft group 7", "GET", "log?group=7", None),
        (400, "UTF-8", "GET", "keys/%ff", None),
        (400, "control character", "GET", "keys/a%0Ab", None),
        (400, "beginning with a letter", "GET", "backups/.%2FLOCK", None),
        (400, "cursor", "GET", "events?after=7", None),
        (400, "is missing", "POST", "access/tokens", {"name": "x"}),
        (400, "one of", "POST", "access/tokens", {"name": "x", "role": "root"}),
        (400, "not a JSON object", "POST", "events", "type=x"),
        (400, "too deeply", "POST", "events", "[" * 20000),
        (413, "32768", "POST", "events", " " * 40000),
        (409, "tick-ms", "PATCH", "config", {"settings": {"tick-ms": 10}}),
        (409, "lock you out", "PUT", "access/anonymous", {"role": "none"}),
    ]:
        answer = cluster.http(1, method, f"/api/v1/{path}", body)
        assert answer.status == status and word in answer.json["message"], (path, answer)
    cluster.api(1, "POST", "events", b'\xef\xbb\xbf{"type": "bom"}\r\n')


def keys_are_those_of_resp(cluster):
    with cluster.resp(1) as resp:
        for key in ["plain", "a//b/./c", "<b>é ?#%+&"]:
            path = f"keys/{urllib.parse.quote(key)}"
            cluster.api(1, "PUT", path, bytes(range(256)))
            assert resp("GET", key) == bytes(range(256)).decode(errors="surrogateescape")
            assert resp("SET", key, "") == "+OK" and cluster.api(1, "GET", path) == b""
            cluster.api(1, "DELETE", path)
            assert cluster.http(1, "GET", f"/api/v1/{path}").status == 404
            assert cluster.http(1, "DELETE", f"/api/v1/{path}").status == 404
        resp("RPUSH", "list", "x")
        assert "WRONGTYPE" in cluster.http(1, "GET", "/api/v1/keys/list").json["message"]


def foreign_pages_are_kept_out(cluster):
    for status, headers in [
        (403, {"Origin": "https://example.org"}),
        (403, {"Origin": "null"}),
        (403, {"Origin": "http://127.0.0.1:1"}),
        (403, {"Sec-Fetch-Site": "cross-site"}),
        (401, {"Host": "rebound.example", "Origin": "http://rebound.example"}),
        (204, {"Origin": cluster.url(1), "Sec-Fetch-Site": "same-origin"}),
    ]:
        assert cluster.http(1, "GET", "/api/v1/keys/page").status == 404
        answer = cluster.http(1, "PUT", "/api/v1/keys/page", "x", headers)
        assert answer.status == status and "Access-Control-Allow-Origin" not in answer.headers
    assert cluster.http(1, "GET", "/api/v1/cluster", None, {"Host": "rebound.example"}).status == 401
    assert cluster.http(1, "GET", "/metrics", None, {"Host": "db-1:7201"}).status == 200


def events_reach_every_path(cluster):
    cursor = cluster.api(1, "GET", "events?last=0")["cursor"]
    query = f"types=app.note,config&after={cursor}"
    publish(cluster, 1, "before")
    with server_sent_events(cluster, 1, query) as sent, \
            websocket_events(cluster, 1, query) as socket_, \
            command_events("--connect", cluster.quic(1), "--client-key", cluster.key_file(1),
                           "--types", "app.note,config", "--after", cursor) as quic:
        first = [next(stream) for stream in (sent, socket_, quic)]
        assert {event["message"] for event in first} == {"before"}
        cluster.api(1, "POST", "events", {"type": "notes"})
        options = cluster.api(1, "PATCH", "config", {"settings": {"clients-max": 77}})["options"]
        assert {"name": "clients-max", "value": "77", "source": "runtime", "live": True,
                "needs_restart": False} in options
        for stream in sent, socket_, quic:
            assert next(stream)["data"] == {"option": "clients-max", "source": "runtime"}
    with server_sent_events(cluster, 1, "types=config", {"Last-Event-ID": first[0]["cursor"]}) as sent:
        assert next(sent)["type"] == "config.changed"


def tokens_end_and_are_audited(cluster):
    made = cluster.api(1, "POST", "access/tokens", {"name": "ci", "role": "observer"})
    token = made["token"]
    for forged in [token.replace("observer", "admin"), token[:-1] + "01"[token[-1] == "0"], "x"]:
        assert cluster.http(1, "GET", "/api/v1/cluster", None, bearer(forged)).status == 401
    assert not events(cluster, 1, "types=audit", bearer(token))
    with server_sent_events(cluster, 1, "types=none", bearer(token)) as stream, cluster.resp(1) as resp:
        assert resp("AUTH", token) == "+OK" and resp("PING") == "+PONG"
        cluster.api(1, "DELETE", f"access/tokens/{made['id']}")
        assert cluster.http(1, "GET", "/api/v1/cluster", None, bearer(token)).status == 401
        with contextlib.suppress(ConnectionError):
            assert resp("PING") != "+PONG"
        assert not list(stream)
    with cluster.resp(1) as resp:
        assert resp("AUTH", token).startswith("-WRONGPASS")
        resp("SKEIN", "INVITE", "60")
    until(lambda: {"actor": "anonymous", "path": "resp", "operation": "SKEIN",
                   "arguments": {"arguments": "INVITE 60"}}
          in [event["data"] for event in cluster.api(1, "GET", "audit")["events"]], "it is audited")
    audit = json.dumps(cluster.api(1, "GET", "audit"))
    assert f"revoke-token id={made['id']}" in audit and token not in audit + cluster.log(1)


def the_log_shows_metadata_and_shrinks(cluster):
    cluster.api(1, "PUT", "keys/k?origin=billing&correlation_id=order+7&priority=high", "v")
    metadata = [item for entry in cluster.api(1, "GET", "log/entries")["entries"]
                for item in entry["metadata"]]
    assert [(item["origin"], item["correlation_id"], item["priority"]) for item in metadata] == [
        ("billing", "order 7", "high")]
    before = cluster.api(1, "GET", "log")
    assert before["first_index"] == 1
    assert cluster.api(1, "POST", "log/compact")["first_index"] > before["applied_index"]
    snapshot = cluster.api(1, "POST", "snapshot")["snapshots"][0]
    assert snapshot["index"] >= before["applied_index"] and snapshot["bytes"] > 0
    until(lambda: events(cluster, 1, "types=snapshot.done"), "the snapshot is an event")


def the_commands_use_both_paths(cluster):
    for via in (["--connect", cluster.url(1)],
                ["--connect", cluster.quic(1), "--client-key", cluster.key_file(1)]):
        via += ["--timeout-ms", "60000"]
        assert cluster.run("set", *via, "a b/c", "é").stdout == "OK\n"
        assert cluster.run("get", *via, "a b/c").stdout == "é\n"
        assert cluster.run("del", *via, "a b/c", "absent").stdout == "1\n"
        assert cluster.run("get", *via, "a b/c", check=False).returncode == 2
        assert " leader " in cluster.run("status", *via).stdout
        assert json.loads(cluster.run("cluster", *via, "members", "--json").stdout)["leader"] == 1
        assert "\nskein_kv_keys " in cluster.run("metrics", *via).stdout
        cluster.run("snapshot", *via, "save", cluster.dir / "saved")
        assert cluster.api(1, "GET", "backups") == {"backups": []}
    publish(cluster, 1, "\x9b31mred")
    screen = cluster.run("top", "--connect", cluster.url(1)).stdout
    assert "leader 1" in screen and "?31mred" in screen, screen


def node():
    with Cluster(SKEIN, 1, "--tick-ms", "20", keyed=True) as cluster:
        for check in [bad_requests_are_explained, keys_are_those_of_resp, foreign_pages_are_kept_out,
                      events_reach_every_path, tokens_end_and_are_audited,
                      the_log_shows_metadata_and_shrinks, the_commands_use_both_paths]:
            check(cluster)
        cluster.api(1, "PUT", 'keys/k?origin=a%22b&priority=low', "v")
        cluster.stop(1)
        assert 'origin="a\\"b" correlation_id="" priority=low' in cluster.run(
            "log", "inspect", cluster.dir / "1").stdout
        listed = json.loads(cluster.run("log", "inspect", cluster.dir / "1", "--entries",
                                        "--json").stdout)["groups"][0]["list"]
        assert any(item["origin"] == 'a"b' for entry in listed for item in entry.get("metadata", []))


# ---- several nodes ----

def leaders(cluster, node):
    return {group["leader"] for group in cluster.api(node, "GET", "cluster")["partitions"]}


def has_event(cluster, node, kind, about):
    until(lambda: events(cluster, node, f"types={kind}&node={about}"), f"{kind} of {about} is seen")


def any_node_changes_leaders_and_members(cluster, token):
    until(lambda: cluster.http(1, "POST", "/api/v1/leader/transfer", {"node": 3}) and
          leaders(cluster, 1) == {3}, "node 3 leads all groups")
    cluster.run("cluster", "--connect", cluster.url(1), "stepdown", "3", "--wait")
    until(lambda: 3 not in leaders(cluster, 3), "node 3 has stepped down")
    # The new node gets the token from a snapshot.
    for node in 1, 2, 3:
        cluster.api(node, "POST", "log/compact")
    cluster.start(4, "--join")
    key, address = cluster.peer(4).split("@")
    cluster.api(3, "POST", "members", {"node": 4, "address": address, "key": key})
    via = ["--connect", cluster.quic(3), "--token", token]
    cluster.run("cluster", *via, "add", f"4={cluster.peer(4)}", "--wait")
    until(lambda: cluster.http(4, "GET", "/api/v1/access", None, bearer(token)).status == 200,
          "the new node knows the token")
    has_event(cluster, 1, "member.added", 4)
    cluster.run("cluster", *via, "transfer", "4", "--wait")
    cluster.api(1, "DELETE", "members/4")
    cluster.await_exit(4, status=0)
    has_event(cluster, 2, "member.removed", 4)
    until(lambda: "remove-member node=4" in json.dumps(cluster.api(2, "GET", "audit")), "it is audited")


def a_failure_shows_and_events_go_on(cluster):
    publish(cluster, 1, "0")
    with command_events("--connect", ",".join(cluster.url(n) for n in (1, 2, 3)),
                        "--types", "app") as stream:
        assert next(stream)["message"] == "0"
        cluster.kill(1)
        until(lambda: not {1, None} & leaders(cluster, 2), "other nodes now lead")
        for number in "123":
            publish(cluster, 3, number)
        notes = (event["message"] for event in stream if event["type"] != "events.lost")
        assert [next(notes) for _ in range(3)] == ["1", "2", "3"]
    has_event(cluster, 2, "member.unhealthy", 1)
    status = until(lambda: (view := cluster.api(2, "GET", "cluster"))["health"] == "degraded" and
                   view["members"][2]["memory_bytes"] and view, "node 2 shows the figures of node 3")
    assert status["members"][0]["state"] == "unreachable"
    assert status["members"][2]["url"] == cluster.url(3)
    cluster.kill(3)
    until(lambda: cluster.http(2, "GET", "/readyz").status == 503, "the last node is not ready")
    until(lambda: cluster.api(2, "GET", "cluster")["health"] == "unavailable", "it says so")
    assert cluster.http(2, "GET", "/healthz").status == 200


def several():
    with Cluster(SKEIN, 3, "--groups", "2", *PATIENT, keyed=True) as cluster:
        token = cluster.api(1, "POST", "access/tokens", {"name": "ops", "role": "admin"})["token"]
        any_node_changes_leaders_and_members(cluster, token)
        a_failure_shows_and_events_go_on(cluster)


def witnessed():
    """A witness shows the cluster and follows the anonymous role, and sends the rest elsewhere."""
    with Cluster(SKEIN, 3, *PATIENT, node_flags={3: ["--witness"]}, keyed=True) as cluster:
        until(lambda: cluster.api(3, "GET", "cluster")["members"][2]["role"] == "witness", "it shows")
        assert cluster.http(3, "GET", "/api/v1/keys/k").json["error"] == "witness"
        for heir in 1, 2:
            cluster.run("cluster", "transfer", heir, "--wait", "--connect", f"{cluster.url(1)},{cluster.url(3)}")
        token = cluster.api(1, "POST", "access/tokens", {"name": "ops", "role": "admin"})["token"]
        cluster.run("api", "--connect", f"{cluster.url(3)},{cluster.url(2)}", "--token", token,
                    "--timeout-ms", 60000, "set-anonymous", "role=none")
        until(lambda: cluster.http(3, "GET", "/api/v1/cluster").status == 401, "the witness closes")
        with cluster.resp(3) as resp:
            for command in ("SKEIN MEMBERS", "MONITOR", "SLOWLOG GET"):
                assert resp(*command.split()).startswith("-NOPERM"), command
            for command in ("CLIENT LIST", "CLIENT PAUSE 1"):  # these cover all nodes
                assert resp(*command.split()).startswith("-WITNESS"), command


def guarded():
    """Passwords close HTTP too, and roles survive restarts, with the state on disk."""
    with Cluster(SKEIN, 1, "--requirepass", "s3cret", "--store", "lmdb") as cluster:
        admin = basic("default", "s3cret")
        for headers in {}, basic("default", "wrong"):
            assert cluster.http(1, "GET", "/api/v1/cluster", None, headers).status == 401
        bare = cluster.run("metrics", "--connect", cluster.url(1).removeprefix("http://"), check=False)
        assert bare.returncode == 1 and "needs credentials" in bare.stderr, bare
        assert b"s3cret" not in cluster.http(1, "GET", "/api/v1/config", None, admin).body
        cluster.http(1, "PATCH", "/api/v1/config", {"settings": {"requirepass": "n3w"}}, admin)
        until(lambda: "update-config" in cluster.log(1), "the attempt is logged")
        assert "n3w" not in cluster.log(1)
        assert "not loopback" in cluster.http(1, "POST", "/api/v1/members", {
            "node": 2, "address": "192.0.2.1:7101"}, admin).json["message"]
        tokens = [cluster.run("api", "--connect", cluster.url(1), "--password", "s3cret", "--field",
                              "token", "create-token", "name=t", "role=admin",
                              f"valid_seconds={seconds}").stdout.strip() for seconds in (1, 3600)]
        cluster.api(1, "POST", "log/compact", None, admin)
        cluster.api(1, "PUT", "keys/k?origin=test", "v", admin)
        cluster.kill(1)
        cluster.start(1)
        cluster.await_ready(1)
        (cluster.dir / "token").write_text(f"\ufeff{tokens[1]}\r\n")
        assert cluster.run("get", "--connect", f"127.0.0.1:{cluster.base + 1}", "--timeout-ms", 60000,
                           "--token-file", cluster.dir / "token", "k").stdout == "v\n"
        until(lambda: cluster.http(1, "GET", "/api/v1/cluster", None, bearer(tokens[0])).status == 401,
              "the token expires")
        cluster.api(1, "POST", "backups", {"name": "b"}, admin)
        assert tokens[1][-128:].encode() not in cluster.api(1, "GET", "backups/b", None, admin)


for group in sys.argv[2:]:
    {"node": node, "cluster": several, "witness": witnessed, "guarded": guarded}[group]()
    print(f"{group}: passed")
