#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: under a memory limit, no size that clients choose ends a node or takes it past the limit,
and ordinary calls go on.   memory_test.py SKEIN-ETCD"""
import pathlib
import re
import resource
import sys
import unittest

from nodes import Cluster, grpc, harness, until

PROGRAM = sys.argv[1]
LIMIT_BYTES = 300_000_000
LARGE = b"v" * 1_400_000
ALL = {"key": b"\0", "range_end": b"\0"}
REFUSALS = (grpc.StatusCode.RESOURCE_EXHAUSTED, grpc.StatusCode.UNAVAILABLE)


def succeeded(futures):
    errors = [future.exception() for future in futures]
    for error in errors:
        assert not error or error.code() in REFUSALS, error
    return errors.count(None)


class Memory(unittest.TestCase):
    def setUp(self):
        self.cluster = Cluster(PROGRAM, 3)
        self.addCleanup(self.cluster.close)
        for command in self.cluster.commands:
            command[:0] = ["prlimit", f"--data={LIMIT_BYTES}"]
        self.clients = self.cluster.start()
        self.client = self.clients[0]
        for i in range(30):
            until(lambda i=i: self.client.Put(key=b"large/%02d" % i, value=LARGE))

    def tearDown(self):
        for client, process in zip(self.clients, self.cluster.processes.values()):
            self.assertIsNone(process.poll())
            until(lambda client=client: client.Put(key=b"small", value=b"v"))
            status = pathlib.Path(f"/proc/{process.pid}/status").read_text()
            self.assertLess(int(re.search(r"VmHWM:\s*(\d+)", status)[1]) * 1024, LIMIT_BYTES)

    def refused(self, text, call, **fields):
        with self.assertRaises(grpc.RpcError) as caught:
            call(**fields)
        self.assertIn(text, caught.exception.details())

    def lead(self, n):
        def leads():
            leader = self.client.Status().leader
            if leader not in (0, n):
                self.clients[leader - 1].MoveLeader(targetID=n)
            return leader == n
        until(leads)

    def test_responses(self):
        put, everything = {"request_put": {"key": b"mark"}}, {"request_range": ALL}
        for client in self.clients:
            self.refused("divide it", client.Txn, success=[put] + [everything] * 20)
            self.refused("divide it", client.DeleteRange, prev_kv=True, **ALL)
            self.refused("too large", client.Txn, success=[everything] * 20)
            self.refused("too large", client.Range, sort_target="VALUE", **ALL)
            self.assertEqual(client.Range(key=b"mark").count, 0)
        self.assertEqual(len(self.client.Range(**ALL).kvs), 30)
        some = {"request_range": {"limit": 5, **ALL}}
        self.assertEqual(len(self.client.Txn(success=[put, some]).responses[1].response_range.kvs), 5)
        calls = [client.Txn(later=True, success=ops)
                 for _ in range(30) for ops in ([put, some], [some]) for client in self.clients]
        self.assertGreater(succeeded(calls), 0)

    def test_growth(self):
        self.lead(1)
        again = [{"request_put": {"key": b"large/%02d" % i, "ignore_value": True}} for i in range(30)]
        self.refused("divide it", self.client.Txn, success=again)
        calls = [client.Txn(later=True, success=again[:10]) for _ in range(20) for client in self.clients[:2]]
        self.assertGreater(succeeded(calls), 0)
        # The history gives way to new keys, until those fill the node.
        for i in range(30, 60):
            until(lambda i=i: self.client.Put(key=b"large/%02d" % i, value=LARGE))
        with self.assertRaises(grpc.RpcError) as caught:
            for i in range(60, 200):
                self.client.Put(key=b"large/%02d" % i, value=LARGE)
        self.assertIn("database space exceeded", caught.exception.details())
        # The history takes none of this leader's memory, so the followers have to free it.
        self.lead(3)
        self.assertGreaterEqual(self.client.DeleteRange(**ALL).deleted, 60)
        until(lambda: self.client.Put(key=b"large", value=LARGE))

    def test_watches(self):
        streams = [self.client.watch(prev_kv=True, key=b"large/", range_end=b"large0%d" % i) for i in range(100)]
        for i in range(3):
            until(lambda i=i: self.clients[1].Put(key=b"large/%02d" % i, value=LARGE))
        self.client.Put(key=b"small")
        for stream in streams:
            stream.call.cancel()
        stream = self.client.watch(prev_kv=True, key=b"large/", range_end=b"large0")
        self.client.DeleteRange(key=b"large/", range_end=b"large0")
        self.assertIn("too large", stream.read().cancel_reason)


class SmallestVoter(unittest.TestCase):
    def test_writes_through_a_node_without_a_limit(self):
        limit_bytes = LIMIT_BYTES // 2
        cluster = Cluster(PROGRAM, 3)
        self.addCleanup(cluster.close)
        cluster.commands[1][:0] = ["prlimit", f"--data={limit_bytes}"]
        unlimited, small, on_disk = cluster.start()
        for i in range(10):
            until(lambda i=i: small.Put(key=b"first/%d" % i, value=LARGE))
        for client in (unlimited, on_disk):
            with self.assertRaises(grpc.RpcError) as caught:
                for i in range(limit_bytes // len(LARGE)):
                    client.Put(key=b"large/%d/%d" % (client.port, i), value=LARGE)
            self.assertIn("database space exceeded", caught.exception.details())
        self.assertGreaterEqual(small.Range(count_only=True, **ALL).count, 10)
        until(lambda: unlimited.DeleteRange(**ALL))
        until(lambda: unlimited.Put(key=b"large", value=LARGE))
        self.assertIsNone(cluster.processes[1].poll())

    def test_a_lowered_limit_shows_as_the_quota_and_as_an_alarm(self):
        limit_bytes = LIMIT_BYTES // 2
        cluster = Cluster(PROGRAM, 1)
        self.addCleanup(cluster.close)
        client, = cluster.start()
        until(lambda: client.Status().dbSizeQuota > limit_bytes)
        resource.prlimit(cluster.processes[0].pid, resource.RLIMIT_DATA, (limit_bytes, limit_bytes))
        until(lambda: client.Status().dbSizeQuota < limit_bytes / 2)
        with self.assertRaises(grpc.RpcError) as caught:
            for i in range(limit_bytes // len(LARGE)):
                client.Put(key=b"large/%d" % i, value=LARGE)
        self.assertIn("database space exceeded", caught.exception.details())
        status = client.Status()
        self.assertGreater(status.dbSize / status.dbSizeQuota, 0.9)
        self.assertEqual(list(status.errors), ["alarm:NOSPACE"])
        self.assertEqual(len(client.Alarm(action="GET").alarms), 1)
        client.DeleteRange(**ALL)
        until(lambda: not client.Alarm(action="GET").alarms)

    def test_a_full_disk_refuses_growth_until_keys_are_deleted(self):
        disk = harness.Disk(size_bytes=90 << 20)
        cluster = Cluster(PROGRAM, 1)
        self.addCleanup(cluster.close)
        cluster.spawn(0, cluster.commands[0], env=disk.attach(cluster.dir / "0"), stderr=None)
        client, = cluster.start()
        with self.assertRaises(grpc.RpcError) as caught:
            for i in range(100):
                client.Put(key=b"large/%d" % i, value=LARGE)
        self.assertIn("database space exceeded", caught.exception.details())
        self.assertGreaterEqual(client.Range(count_only=True, **ALL).count, 5)
        client.Compact(revision=until(lambda: client.DeleteRange(**ALL)).header.revision)
        until(lambda: client.Put(key=b"large", value=LARGE))


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *sys.argv[2:]])
