#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the JSON gateway refuses bad input with its cause, speaks protobuf's JSON, streams both
ways, and ends the calls of clients that have left. The probes tell the truth."""
import base64
import http.client
import json
import socket
import sys
import unittest

from nodes import PATIENCE_S, Cluster, free_port, until

from google.protobuf import json_format  # isort: skip


class Gateway(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.metrics_port = free_port()
        cluster = Cluster(sys.argv[1], 1, f"--metrics=127.0.0.1:{cls.metrics_port}")
        cls.addClassCleanup(cluster.close)
        cls.grpc, = cluster.start()

    def send(self, path, body=None, port=None, **headers):
        link = http.client.HTTPConnection("127.0.0.1", port or self.grpc.port, timeout=PATIENCE_S)
        self.addCleanup(link.close)
        link.request("GET" if body is None else "POST", path, body, headers)
        return link

    def get(self, path, body=None, **more):
        response = self.send(path, body, **more).getresponse()
        return response.status, response.read().decode()

    def call(self, path, **fields):
        status, text = self.get("/v3/" + path, json.dumps(fields))
        self.assertEqual(status, 200, text)
        return json.loads(text)

    def test_bad_input(self):
        for path, body, cause in [
            ("range", "[]", "JSON object"), ("range", '{"key":', "ends within"), ("range", "{key:1}", "column"),
            ("range", b'{"key":"\xff"}', "malformed"), ("range", "", "key is not provided"),
            ("range", '{"key":"a b"}', "base64"), ("range", '{"key":"YQ="}', "base64"),
            ("range", '{"limit":1.5}', "limit"), ("range", '{"limit":"9223372036854775808"}', "limit"),
            ("range", '{"sort_order":"UP"}', "sort_order"), ("range", '{"keys_only":1}', "true or false"),
            ("range", '{"range_end":"","rangeEnd":""}', "twice"), ("txn", '{"success":{}}', "array"),
            ("txn", '{"compare":[{"version":1,"lease":1}]}', "cannot be combined"),
            ("txn", '{"success":[{"request_txn":' * 5000, "levels"), ("txn", '{"a":[' + "0," * 70000, "values"),
            ("put", '{"key":"YQ","value":"' + "A" * 2200000 + '"}', "request is too large"),
        ]:
            status, text = self.get("/v3/kv/" + path, body)
            self.assertEqual((status, json.loads(text)["code"]), (400, 3), cause)
            self.assertIn(cause, text)
        self.assertIn("too large", self.get("/v3/kv/put", "", **{"Content-Length": str(1 << 30)})[1])
        self.assertEqual([self.get(path)[0] for path in ("/v3/kv/put", "/v3/none", "/livezz")], [501, 404, 404])
        status, text = self.get("/v3/watch", "nonsense")
        self.assertEqual((status, json.loads(text)["error"]["code"]), (400, 3))

    def test_spellings(self):
        self.grpc.Put(key=b"\xfb\xff", value=b"v")
        for key in ("+/8=", "-_8", "+/\n8=\n"):
            answer = self.call("kv/range", key=key, countOnly=True, limit=1.0, revision=None, sortOrder=1, other=[{}])
            self.assertEqual((answer["count"], "kvs" in answer), ("1", False))
        self.assertEqual(self.call("lease/grant", ID=-(1 << 63), TTL="90")["ID"], str(-(1 << 63)))
        self.assertEqual(self.get("/v3beta/kv/lease/leases", "")[0], 200)
        name = 'a"\\\né}'
        self.call("auth/role/add", name=name)
        self.assertEqual(self.call("auth/role/list")["roles"], [name])

    def test_a_range_in_pieces_is_what_protobuf_prints(self):
        for n in range(9):
            self.grpc.Put(key=b"r%d" % n, value=bytes(range(256)) * 120 + b"x" * n)
        right = self.grpc.Range(key=b"r", range_end=b"s", limit=8)
        self.assertEqual(self.call("kv/range", key="cg==", range_end="cw==", limit=8),
                         json_format.MessageToDict(right, preserving_proto_field_name=True))

    def test_a_stream_goes_both_ways_and_ends_with_its_client(self):
        with socket.create_connection(("127.0.0.1", self.grpc.port), PATIENCE_S) as link, link.makefile("rb") as reader:
            def write(text):
                link.sendall(b"%x\r\n%s\r\n" % (len(text), text))

            def chunk():
                return json.loads(reader.read(int(reader.readline(), 16) + 2))["result"]
            link.sendall(b"POST /v3/watch HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n")
            write(b'{"create_request":{"key":"dw=="}}{"create_re')
            while reader.readline().strip():
                pass
            self.assertTrue(chunk()["created"])
            write(b'quest":{"key":"eA==","filters":["NOPUT"]}}\n')
            self.assertEqual(chunk()["watch_id"], "1")
            write(b"")
            self.grpc.Put(key=b"x")
            for size in (20000, 50000, 1_000_000, 1):
                self.grpc.Put(key=b"w", value=b"v" * size)
                self.assertEqual(base64.b64decode(chunk()["events"][0]["kv"]["value"]), b"v" * size)
            self.assertEqual(self.watch_count(), 2)
        until(lambda: self.watch_count() == 0)

    def metric(self, name, port):
        lines = self.get("/metrics", port=port)[1].splitlines()
        return next(int(line.split()[-1]) for line in lines if line.startswith(name))

    def watch_count(self):
        return self.metric("skein_etcd_watches", self.metrics_port)

    def test_watches_that_arrive_together_share_a_round_trip(self):
        cluster = Cluster(sys.argv[1], 2)
        self.addCleanup(cluster.close)
        nodes = cluster.start()
        follower = next(node for number, node in enumerate(nodes, 1) if node.Status().leader != number)
        before = self.metric("skein_replica_reads_total", follower.port)
        response = self.send("/v3/watch", '{"create_request":{"key":"dw=="}}' * 300, follower.port).getresponse()
        for _ in range(300):
            self.assertTrue(json.loads(response.readline())["result"]["created"])
        self.assertLess(self.metric("skein_replica_reads_total", follower.port) - before, 100)

    def test_a_forbidden_lease_does_not_refuse_earlier_renewals(self):
        cluster = Cluster(sys.argv[1], 1)
        self.addCleanup(cluster.close)
        node, = cluster.start()
        for name in ("root", "app"):
            node.UserAdd(name=name, password="secret")
        node.UserGrantRole(user="root", role="root")
        for lease in range(1, 9):
            node.LeaseGrant(ID=lease, TTL=600)
        node.Put(key=b"hidden", lease=6)
        node.AuthEnable()
        text = self.get("/v3/lease/keepalive", "".join(json.dumps({"ID": lease}) for lease in range(1, 9)),
                        port=node.port, Authorization=node.Authenticate(name="app", password="secret").token)[1]
        *renewed, refused = map(json.loads, text.splitlines())
        self.assertEqual([line["result"]["ID"] for line in renewed], list("12345"))
        self.assertIn("permission denied", refused["error"]["message"])

    def test_a_client_that_left_does_not_wait_for_a_lock(self):
        first, second = (self.grpc.LeaseGrant(TTL=600).ID for _ in range(2))
        self.call("lock/lock", name="bA==", lease=first)
        waiter = self.send("/v3/lock/lock", json.dumps({"name": "bA==", "lease": second}))
        until(lambda: self.grpc.Range(key=b"l/", range_end=b"l0").count == 2)
        waiter.close()
        until(lambda: self.grpc.Range(key=b"l/", range_end=b"l0").count == 1)

    def test_probes_with_an_alarm(self):
        self.assertIn("etcdcluster", json.loads(self.get("/version")[1]))
        self.assertIn("[+]linearizable_read ok", self.get("/readyz?verbose")[1])
        self.call("maintenance/alarm", action="ACTIVATE", memberID=1, alarm="CORRUPT")
        self.addCleanup(self.call, "maintenance/alarm", action="DEACTIVATE", memberID=1, alarm="CORRUPT")
        paths = ("/health", "/readyz", "/health?exclude=NOSPACE&exclude=CORRUPT", "/readyz/serializable_read")
        self.assertEqual([self.get(path)[0] for path in paths], [503, 503, 200, 200])

    def test_probes_without_a_majority(self):
        cluster = Cluster(sys.argv[1], 2)
        self.addCleanup(cluster.close)
        cluster.commands[0] = [word.replace("timeout-ms=30000", "timeout-ms=500") for word in cluster.commands[0]]
        port = cluster.start()[0].port
        cluster.kill(1)
        paths = ("/health", "/readyz", "/health?serializable=true", "/livez")
        self.assertEqual([self.get(path, port=port)[0] for path in paths], [503, 503, 200, 200])

    def test_a_witness_is_alive_and_says_why_it_refuses(self):
        cluster = Cluster(sys.argv[1], 3)
        self.addCleanup(cluster.close)
        cluster.commands[0] += ["--witness"]
        port = cluster.clients.pop(0).port
        cluster.start()
        until(lambda: self.get("/livez", port=port))
        self.assertEqual([self.get(path, port=port)[0] for path in ("/livez", "/readyz")], [200, 503])
        self.assertIn("is a witness", self.get("/v3/kv/range", '{"key": "aw=="}', port=port)[1])
        self.assertIn("is a witness", self.get("/v3/cluster/member/list", "{}", port=port)[1])


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *sys.argv[2:]])
