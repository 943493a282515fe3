#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the key browser shows every byte of every type exactly once, and only to those who may read;
slow commands, versions, certificates and standbys are reported; q quits skein top.

    insight_test.py SKEIN GROUP...
"""
import os
import pathlib
import pty
import select
import signal
import subprocess
import sys
import termios
import urllib.parse

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import ENVIRONMENT, PATIENCE, Cluster, Discovered, basic, bearer, until

SKEIN = sys.argv[1]


def content(value):
    return value["text"].encode() if value["hex"] is None else bytes.fromhex(value["hex"])


def pages(cluster, operation, headers=None, **args):
    while True:
        page = cluster.api(1, "GET", f"browse/{operation}?{urllib.parse.urlencode(args)}", None, headers)
        yield page
        if page["cursor"] is None:
            return
        args["cursor"] = page["cursor"]


def names(cluster, headers=None, **args):
    return sorted(content(key["name"]) for page in pages(cluster, "keys", headers, **args) for key in page["keys"])


def rows(cluster, **args):
    return [tuple(map(content, row["cells"])) for page in pages(cluster, "value", **args) for row in page["rows"]]


def status(cluster, query, headers=None):
    return cluster.http(1, "GET", f"/api/v1/browse/{query}", None, headers).status


def browse(cluster):
    words = [b"w%03d" % i for i in range(300)]
    text, binary, odd_key = ("a" + "€" * 5000).encode(), bytes(range(256)) * 40, b"\0\xff<b>"
    with cluster.resp(1) as resp:
        for word in words:
            resp("XADD", "stream", "*", "f", word)
        resp("MSET", *(part for word in words for part in (b"{s}" + word, "v")))
        resp("MSET", "text", text, odd_key, binary, "", "", "k" * 3000, "v")
        resp("RPUSH", "list", *words, "x" * 5000)
        resp("SADD", "set", *words)
        resp("HSET", "hash", *(part for word in words for part in (word, word + b"\0")))
        resp("ZADD", "zset", *(part for i, word in enumerate(words) for part in (i, word)))
        resp("SELECT", 9)
        assert resp("SET", "brief", "v", "EX", 5000) == "+OK"

    for bad in "keys?db=16", "keys?type=tree", "value?id=" + "0" * 5000:
        assert status(cluster, bad) == 400, bad
    for bad in "keys?cursor=x", "value", "value?id=0", "value?id=zz", "value?key=list&cursor=-1", \
               "value?key=stream&cursor=x", "value?key=set&cursor=x":
        assert status(cluster, bad) == 409, bad
    assert status(cluster, "value?key=absent") == status(cluster, "value?key=brief") == 404

    for partitioned in False, True:
        if partitioned:
            cluster.api(1, "POST", "partitions/rebalance", {"partitions": 3})
            until(lambda: (shown := cluster.api(1, "GET", "partitions"))["settled"] and
                  len(shown["partitions"]) >= 3, "the partitions have split")
        assert names(cluster) == sorted([b"{s}" + word for word in words] + [
            b"text", odd_key, b"", b"k" * 1024, b"list", b"set", b"hash", b"zset", b"stream"])
        assert names(cluster, type="zset") == [b"zset"] and names(cluster, pattern="*w29[89]") == [b"{s}w298", b"{s}w299"]
        [brief] = next(pages(cluster, "keys", db=9))["keys"]
        assert brief["name"]["text"] == "brief" and 0 < brief["ttl_ms"] <= 5000000 and brief["size"] == 1
        assert b"".join(piece for _, piece in rows(cluster, key="text")) == text
        assert all(page["rows"][0]["cells"][1]["text"] for page in pages(cluster, "value", key="text"))
        assert b"".join(piece for _, piece in rows(cluster, id=odd_key.hex())) == binary
        assert rows(cluster, id="") == [(b"0", b"")]
        assert rows(cluster, key="list") == [(b"%d" % i, word) for i, word in enumerate([*words, b"x" * 1024])]
        assert rows(cluster, key="zset") == [(word, b"%d" % i) for i, word in enumerate(words)]
        assert sorted(rows(cluster, key="set")) == [(word,) for word in words]
        assert sorted(rows(cluster, key="hash")) == [(word, word + b"\0") for word in words]
        assert [row[1:] for row in rows(cluster, key="stream")] == [(b"f", word) for word in words]


def q_quits_top(cluster):
    for key, code in (b"q", 0), (None, -signal.SIGTERM):
        ours, theirs = pty.openpty()
        usual = termios.tcgetattr(theirs)
        top = subprocess.Popen(["setsid", "--ctty", SKEIN, "top", "--connect", cluster.url(1)],
                               stdin=theirs, stdout=theirs, env=ENVIRONMENT)
        try:
            screen = b""
            while b"EVENTS" not in screen:
                assert select.select([ours], [], [], PATIENCE)[0], screen
                screen += os.read(ours, 65536)
            if key:
                os.write(ours, b"x" + key)
            else:
                top.terminate()
            assert top.wait(PATIENCE) == code and termios.tcgetattr(theirs) == usual
        finally:
            top.kill()
            os.close(ours)
            os.close(theirs)


def open_node():
    with Cluster(SKEIN, 1, "--slowlog-us", "0", keyed=True) as cluster:
        with cluster.resp(1) as resp:
            resp("SET", "secret-key", "secret-value")
        slow = until(lambda: cluster.api(1, "GET", "slow-commands")["commands"], "a command is slow")[0]
        stages = {name[:-3]: us for name, us in slow.items() if name.endswith("_us") and name != "total_us"}
        assert (slow["command"], slow["node"]) == ("SET", 1) and "secret" not in str(slow)
        assert stages[slow["cause"]] == max(stages.values()) and 0 <= slow["total_us"] - sum(stages.values()) < 8
        with cluster.resp(1) as resp:
            resp("EVAL", "for i = 1, 3e6 do end", 0)
        script = until(lambda: [one for one in cluster.api(1, "GET", "slow-commands")["commands"]
                                if one["command"] == "EVAL"], "the script is slow")[0]
        assert script["apply_us"] > 1000, "a script's time is not the disk's"
        q_quits_top(cluster)
    with Cluster(SKEIN, 1, keyed=True) as cluster:
        browse(cluster)


def guarded_node():
    cluster = Cluster(SKEIN, 1)
    (cluster.dir / "users").write_text("boss admin b\nreader read-only r\n")
    pem = cluster.dir / "tls.pem"
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=a", "-days", "90",
                    "-keyout", pem, "-out", pem.with_suffix(".crt")], check=True, capture_output=True)
    cluster.flags = ["--users-file", cluster.dir / "users", "--tls-listen", f"127.0.0.1:{cluster.base + 50}",
                     "--tls-cert", pem.with_suffix(".crt"), "--tls-key", pem]
    with cluster:
        boss, reader = basic("boss", "b"), basic("reader", "r")
        cluster.api(1, "PUT", "keys/k", "v", boss)
        tokens = {role: bearer(cluster.api(1, "POST", "access/tokens", {"name": role, "role": role}, boss)["token"])
                  for role in ("admin", "member-manager")}
        for query in "keys", "value?key=k":
            assert status(cluster, query) == status(cluster, query, basic("reader", "b")) == 401
            assert status(cluster, query, tokens["member-manager"]) == 403
        for allowed in boss, reader, tokens["admin"]:
            assert names(cluster, allowed) == [b"k"] and status(cluster, "value?key=k", allowed) == 200
        node = until(lambda: (one := cluster.api(1, "GET", "cluster", None, reader)["members"][0])["version"] and one,
                     "the node has reported")
        assert node["version"] in cluster.run("version").stdout
        [certificate] = node["certificates"]
        assert certificate["port"] == "client" and abs(certificate["expires"] - pem.stat().st_mtime - 90 * 86400) < 600


def standbys():
    with Discovered(SKEIN, 1) as cluster:
        assert not cluster.api(1, "GET", "cluster")["standbys"]
        cluster.start(2)
        [standby] = until(lambda: cluster.api(1, "GET", "cluster")["standbys"], "the standby is listed")
        assert standby["address"] == cluster.gossip(2) and not standby["witness"]
        cluster.stop(2)
        until(lambda: not cluster.api(1, "GET", "cluster")["standbys"], "the standby is gone")


for group in sys.argv[2:]:
    {"open": open_node, "guarded": guarded_node, "standbys": standbys}[group]()
    print(f"{group}: passed")
