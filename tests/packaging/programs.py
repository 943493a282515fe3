#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: both programs work with the outside libraries that they were built or shipped with.
tools/portable runs this on other systems' builds, and bundles_test.py on the archive.

    programs.py SKEIN SKEIN_ETCD
"""
import base64
import pathlib
import ssl
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Client, Cluster, run, until, web


class Secure(Cluster):
    """Three nodes that serve clients with TLS. The certificates come from GnuTLS too."""

    def __init__(self, skein, **options):
        super().__init__(skein, 3, "--shards", 1, **options)

    def set_up(self):
        self.run("setup", "new", "localhost", "--context", self.dir / "setup")
        (self.dir / "lmdb.yaml").write_text("store: lmdb\n")
        self.authority = self.dir / "setup/ca.pem"
        super().set_up()

    def defaults(self, node):
        return super().defaults(node) | {
            "--tls-listen": f"127.0.0.1:{self.base + 50 + node}", "--tls-cert": self.dir / "setup/1.secrets/tls.pem",
            "--tls-key": self.dir / "setup/1.secrets/tls.key", "--config": self.dir / "lmdb.yaml" if node == 3 else None}


class Etcd(Cluster):
    def server(self):
        return [self.skein]

    def call(self, node, path, **body):
        return web.request(self.host, self.base + node, "POST", f"/v3/{path}", body)

    def insist(self, node, path, **body):
        return until(lambda: (answer := self.call(node, path, **body)).status == 200 and answer, path).json


def check_store(cluster):
    context = ssl.create_default_context(cafile=cluster.authority)
    script = "return redis.call('SET', KEYS[1], cjson.encode({_VERSION}))"
    with Client(cluster.base + 51, tls=context) as client:
        until(lambda: client("EVAL", script, 1, "lua") == "OK", "a script writes over TLS")
    for node in (1, 2, 3):
        cluster.kill(node)
    for node in (1, 2, 3):
        cluster.start(node)
    cluster.await_ready(1, 2, 3)
    cluster.check_keys(3, {"lua": '["Lua 5.1"]'})

    url, text = f"tcp://127.0.0.1:{cluster.base + 60}", "compressible " * 500
    cluster.spawn("echo", [cluster.skein, "msg", "rep", "--listen", url])
    for method in ("gzip", "zstd", "lz4", "snappy"):
        assert text in cluster.run("msg", "req", "--connect", url, "--compress", method, "--data", text,
                                   "--timeout-ms", 60000).stdout
    cluster.run("sim", "--seed", 1)


def check_etcd(program, **options):
    with Etcd(program, 1, "--shards", 1, **options) as etcd:
        word = base64.b64encode(b"word").decode()
        etcd.insist(1, "kv/put", key=word, value=word)
        assert etcd.insist(1, "kv/range", key=word)["kvs"][0]["value"] == word
        etcd.insist(1, "auth/user/add", name="root", password="right")
        etcd.insist(1, "auth/user/grant", user="root", role="root")
        etcd.insist(1, "auth/enable")
        assert etcd.insist(1, "auth/authenticate", name="root", password="right")["token"]
        assert b"invalid user ID or password" in etcd.call(1, "auth/authenticate", name="root", password="wrong").body


if __name__ == "__main__":
    with Secure(sys.argv[1], keyed="libngtcp2" in run("ldd", sys.argv[1]).stdout) as store:
        check_store(store)
    check_etcd(sys.argv[2])
