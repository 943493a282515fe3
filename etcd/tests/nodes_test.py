#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: over gRPC, real nodes answer every service as etcd does, and keep their state through crashes,
restores and imports.   nodes_test.py SKEIN-ETCD SKEIN [CASE...]"""
import hashlib
import json
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import time
import unittest

from nodes import ROOT, Client, Cluster, free_port, grpc, until

PROGRAM, SKEIN = sys.argv[1:3]
ALL = {"key": b"\0", "range_end": b"\0"}


def under(prefix):
    return {"key": prefix + b"/", "range_end": prefix + b"0"}


def put(key, **fields):
    return {"request_put": {"key": key, **fields}}


def keys(pairs):
    return b" ".join(pair.key for pair in pairs)


class Case(unittest.TestCase):
    def refused(self, text, call, **fields):
        with self.assertRaises(grpc.RpcError) as caught:
            call(**fields)
        self.assertIn(text, caught.exception.details())

    def cluster(self, count, *flags, **options):
        cluster = Cluster(PROGRAM, count, *flags, **options)
        self.addCleanup(cluster.close)
        return cluster


class Api(Case):
    @classmethod
    def setUpClass(cls):
        cluster = Cluster(PROGRAM, 3, "--watch-progress-ms=200")
        cls.addClassCleanup(cluster.close)
        cls.nodes = cluster.start()

    def test_bad_requests(self):
        a = self.nodes[0]
        revision = a.Range(key=b"k").header.revision
        self.refused("key is not provided", a.Put)
        self.refused("request is too large", a.Put, key=b"k", value=bytes(1600000))
        self.refused("invalid sort option", a.Range, key=b"k", sort_order=7)
        self.refused("future revision", a.Range, key=b"k", revision=revision + 1)
        self.refused("key not found", a.Put, key=b"k", ignore_lease=True)
        self.refused("lease not found", a.Txn, success=[put(b"k"), put(b"l", lease=7)])
        self.refused("duplicate key", a.Txn, failure=[put(b"k"), {"request_txn": {"success": [put(b"k")]}}])
        self.refused("too many operations", a.Txn, compare=[{"key": b"k"}] * 129)
        self.refused("unmarshal", a.channel.unary_unary("/etcdserverpb.KV/Put"), request=b"\x0a\x05k")
        self.assertEqual(a.Range(key=b"k" * 100000, range_end=b"kl").header.revision, revision)

    def test_ranges_in_pieces_and_pages(self):
        a = self.nodes[0]
        values = {b"r/%03d" % n: os.urandom(5000) for n in range(100)}
        revision = a.Txn(success=[put(key, value=value) for key, value in values.items()]).header.revision
        self.assertEqual(len(a.DeleteRange(key=b"r/050", range_end=b"r0", prev_kv=True).prev_kvs), 50)
        for node in self.nodes:
            self.assertEqual({pair.key: pair.value for pair in node.Range(**under(b"r"), revision=revision).kvs}, values)
            parts = [part.range_response for part in node.RangeStream(**under(b"r"), revision=revision, limit=99)]
            self.assertFalse(any(part.HasField("header") or part.count for part in parts[:-1]))
            self.assertEqual(([pair.key for part in parts for pair in part.kvs], parts[-1].count, parts[-1].more),
                             ([*values][:99], 100, True))
            start = b"r/"
            for count in (100, 70, 40, 10):
                page = node.Range(key=start, range_end=b"r0", limit=30, revision=revision, keys_only=True)
                self.assertEqual((page.count, page.more, page.kvs[0].value), (count, count > 30, b""))
                start = page.kvs[-1].key + b"\0"
            self.assertEqual(node.Range(key=b"r/029\0", range_end=b"r0", limit=5).count, 20)
            top = node.Range(**under(b"r"), revision=revision, sort_target="VALUE", sort_order="DESCEND", limit=3)
            self.assertEqual([pair.value for pair in top.kvs], sorted(values.values())[:-4:-1])

    def test_transactions(self):
        a, b, _ = self.nodes
        before = a.Put(key=b"t/a", value=b"1").header.revision
        inner = {"compare": [{"key": b"t/b", "version": 0}], "success": [put(b"t/c")], "failure": [put(b"t/c")]}
        read = {"request_range": under(b"t")}
        request = {"compare": [{"key": b"t/a", "target": "MOD", "mod_revision": before}], "failure": [read],
                   "success": [read, put(b"t/b"), {"request_txn": inner}, put(b"t/a", ignore_value=True), read]}
        first, _, nested, _, last = b.Txn(**request).responses
        self.assertEqual((first.response_range.header.revision, nested.response_txn.succeeded), (before, True))
        self.assertEqual([(pair.value, pair.version, pair.mod_revision) for pair in last.response_range.kvs],
                         [(b"1", 2, before + 1), (b"", 1, before + 1), (b"", 1, before + 1)])
        self.assertEqual(b.Txn(**request).responses[:], [last])
        self.assertEqual(a.Txn(success=[read]).responses[:], [last])

    def test_a_node_reads_its_own_writes(self):
        for node in self.nodes * 5:
            revision = node.Put(key=b"own").header.revision
            self.assertEqual(node.Range(key=b"own", serializable=True).kvs[0].mod_revision, revision)
            self.assertEqual({other.watch(key=b"idle").created.header.revision for other in self.nodes}, {revision})

    def test_watches_and_compaction(self):
        a, b, c = self.nodes
        first = a.Put(key=b"w/a", value=b"1").header.revision
        streams = [node.watch(**under(b"w"), start_revision=first, prev_kv=True) for node in self.nodes]
        deletes = a.watch(key=b"w/a", filters=["NOPUT"])
        b.Txn(success=[put(b"w/c"), put(b"x"), put(b"w/b")])
        last = c.DeleteRange(key=b"w/a").header.revision
        for stream in streams:
            events = stream.events(4)
            self.assertEqual((keys(e.kv for e in events), events[3].prev_kv.value), (b"w/a w/c w/b w/a", b"1"))
            progress = stream.send(progress_request={}).read()
            self.assertEqual((progress.watch_id, progress.header.revision), (-1, last))
            self.assertTrue(stream.send(cancel_request={}).read().canceled)
        self.assertEqual(deletes.events(1)[0].kv.mod_revision, last)
        c.Compact(revision=last, physical=True)
        self.refused("has been compacted", b.Range, key=b"w/a", revision=first)
        self.assertEqual(c.watch(key=b"w/a", start_revision=first).read().compact_revision, last)
        event = c.watch(key=b"w/a", start_revision=last, prev_kv=True).events(1)[0]
        self.assertEqual((event.type, event.HasField("prev_kv")), (1, False))
        self.assertEqual(b.watch(key=b"idle", progress_notify=True).read().header.revision, last)
        self.assertEqual(len({node.HashKV().hash for node in self.nodes}), 1)

    def test_fragments(self):
        a = self.nodes[0]
        for n in range(3):
            a.Put(key=b"f/%d" % n, value=bytes(800000))
        stream = a.watch(**under(b"f"), prev_kv=True, fragment=True)
        a.DeleteRange(**under(b"f"))
        self.assertEqual([(len(r.events), r.fragment) for r in (stream.read(), stream.read())], [(2, True), (1, False)])

    def test_leases(self):
        a, b, c = self.nodes
        lease = a.LeaseGrant(TTL=600).ID
        b.Txn(success=[put(key, lease=lease) for key in (b"l/c", b"l/b", b"l/a")])
        c.Put(key=b"l/b")
        self.assertEqual(sorted(c.LeaseTimeToLive(ID=lease, keys=True).keys), [b"l/a", b"l/c"])
        self.assertIn(lease, [status.ID for status in b.LeaseLeases().leases])
        renewals = b.LeaseKeepAlive().send(ID=5).send(ID=lease)
        self.assertEqual([renewals.read().TTL, renewals.read().TTL], [0, 600])
        stream = c.watch(**under(b"l"), filters=["NOPUT"])
        a.LeaseRevoke(ID=lease)
        self.assertEqual(keys(event.kv for event in stream.read().events), b"l/a l/c")
        self.assertEqual(a.LeaseGrant(TTL=1).TTL, 2)
        began = time.monotonic()
        a.Put(key=b"l/short", lease=a.LeaseGrant(TTL=6).ID)  # time for the put, after a stall too
        self.assertEqual(stream.events(1)[0].kv.key, b"l/short")
        self.assertGreaterEqual(time.monotonic() - began, 6)

    def test_locks(self):
        a, b, c = self.nodes
        leases = [a.LeaseGrant(TTL=600).ID for _ in range(4)]
        held = a.Lock(name=b"m", lease=leases[0]).key
        self.assertEqual((held, b.Lock(name=b"m", lease=leases[0]).key), (b"m/%x" % leases[0], held))
        gives_up, expires, waits = (node.Lock(name=b"m", lease=lease, later=True)
                                    for node, lease in zip(self.nodes, leases[1:], strict=True))
        until(lambda: a.Range(**under(b"m")).count == 4)
        gives_up.cancel()
        a.LeaseRevoke(ID=leases[2])
        until(lambda: a.Range(**under(b"m")).count == 2)
        self.assertFalse(waits.done())
        c.Unlock(key=held)
        self.refused("session is expired", expires.result)
        self.assertEqual(waits.result().key, b"m/%x" % leases[3])

    def test_elections(self):
        a, b, c = self.nodes
        self.refused("election: no leader", a.Leader, name=b"e")
        first = a.Campaign(name=b"e", lease=a.LeaseGrant(TTL=600).ID, value=b"1").leader
        observed = c.Observe(name=b"e")
        self.assertEqual(next(observed).kv.value, b"1")
        second = b.Campaign(name=b"e", lease=a.LeaseGrant(TTL=600).ID, value=b"4", later=True)
        b.Proclaim(leader=first, value=b"2")
        b.Proclaim(leader=first, value=b"3")
        c.Resign(leader=first)
        self.assertEqual([next(observed).kv.value for _ in range(3)], [b"2", b"3", b"4"])
        self.assertEqual(a.Leader(name=b"e").kv.key, second.result().leader.key)
        self.refused("election: not leader", a.Proclaim, leader=first)

    def test_alarms(self):
        a, b, _ = self.nodes
        a.Alarm(action="ACTIVATE", memberID=2, alarm="NOSPACE")
        self.refused("database space exceeded", b.Put, key=b"k")
        self.assertEqual([(alarm.memberID, alarm.alarm) for alarm in b.Alarm().alarms], [(2, 1)])
        b.Defragment()
        self.assertEqual(len(a.Alarm(action="DEACTIVATE", memberID=2, alarm="NOSPACE").alarms), 1)
        b.Put(key=b"alarm")

    def test_users(self):
        a, b, c = self.nodes
        self.refused("root user does not exist", a.AuthEnable)
        self.refused("authentication is not enabled", a.Authenticate, name="root")
        for name in ("root", "app"):
            a.UserAdd(name=name, password="secret")
            a.RoleAdd(name=name)
            a.UserGrantRole(user=name, role=name)
        for kind, key, end in (("READ", b"u/m", b"u0"), ("READWRITE", b"u/", b"u/m"), ("WRITE", b"v", b"")):
            a.RoleGrantPermission(name="app", perm={"permType": kind, "key": key, "range_end": end})
        lease = a.LeaseGrant(TTL=600).ID
        a.Put(key=b"hidden", lease=lease)
        a.AuthEnable()
        root = a.login("root", "secret")
        self.addCleanup(lambda: (root.AuthDisable(), b.AuthStatus(), c.AuthStatus()))
        self.refused("authentication failed", b.Authenticate, name="app", password="wrong")
        token = b.Authenticate(name="app", password="secret").token
        app = Client(c.port, token=token)
        for call in (c.Range, c.Put):
            self.refused("user name is empty", call, key=b"u/a")
        self.refused("invalid auth token", Client(c.port, token=token[:-6] + b"root".hex()).Put, key=b"u/a")
        app.Txn(success=[put(b"u/a"), put(b"v")])
        self.assertEqual(keys(app.Range(**under(b"u")).kvs), b"u/a")
        for call, fields in ((app.Put, {"key": b"u/m"}), (app.Put, {"key": b"v", "prev_kv": True}),
                             (app.Put, {"key": b"v", "lease": lease}), (app.Range, {**ALL, "key": b"u/"}),
                             (app.Txn, {"failure": [{"request_txn": {"compare": [{"key": b"hidden"}]}}]}),
                             (app.LeaseRevoke, {"ID": lease}), (app.LeaseTimeToLive, {"ID": lease, "keys": True}),
                             (app.UserList, {}), (app.UserGet, {"name": "root"}), (app.AuthDisable, {}),
                             (app.Compact, {"revision": 1}), (app.HashKV, {}), (app.Snapshot().next, {})):
            self.refused("permission denied", call, **fields)
        self.assertIn("permission denied", app.watch(**ALL).created.cancel_reason)
        self.assertEqual(keys(app.RoleGet(role="app").perm), b"u/ u/m v")
        self.refused("invalid auth management", root.UserRevokeRole, name="root", role="root")
        root.RoleRevokePermission(role="app", key=b"v")
        self.refused("permission denied", app.Put, key=b"v")
        root.RoleDelete(role="app")
        self.assertEqual((app.UserGet(name="app").roles, root.RoleList().roles), ([], ["root"]))
        root.UserChangePassword(name="app", password="other")
        self.refused("invalid auth token", app.Range, key=b"u/a")
        root.UserDelete(name="app")
        self.assertEqual(root.UserList().users, ["root"])


class Costs(Case):
    """The same writes are made twice, and must not take many times the processor time the second time."""

    def setUp(self):
        cluster = self.cluster(1)
        self.node, = cluster.start()
        self.pid = cluster.processes[0].pid

    def seconds(self):
        fields = pathlib.Path(f"/proc/{self.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def cost(self, client, prefix, then=lambda: None, **fields):
        before = self.seconds()
        for first in range(0, 10000, 125):
            client.Txn(success=[put(b"%s/%d" % (prefix, n), **fields) for n in range(first, first + 125)])
        then()
        return self.seconds() - before

    def test_candidates_cost_observers_nothing(self):
        node = self.node
        leader = node.Campaign(name=b"e", value=b"1").leader
        observers = [node.Observe(name=b"e") for _ in range(50)]

        def expect(value):
            self.assertEqual({next(observer).kv.value for observer in observers}, {value})

        def proclaim():
            node.Proclaim(leader=leader, value=b"2")
            expect(b"2")
        expect(b"1")
        usual = self.cost(node, b"other", proclaim)
        self.assertLess(self.cost(node, b"e", proclaim, value=b"3"), 5 * usual + 0.2)
        node.Resign(leader=leader)
        expect(b"3")
        node.DeleteRange(**under(b"e"))
        for value in (b"4", b"5"):  # the same key leads again after a time without a leader
            node.Put(key=b"e/0", value=value)
            node.DeleteRange(key=b"e/0")
        expect(b"4")
        expect(b"5")

    def test_rights_to_a_lease_are_checked_by_range(self):
        node = self.node
        for name in ("root", "app"):
            node.UserAdd(name=name, password="secret")
            node.RoleAdd(name=name)
            node.UserGrantRole(user=name, role=name)
        for granted in (under(b"a"), {"key": b"b"}, {"key": b"d", "range_end": b"\0"}):
            node.RoleGrantPermission(name="app", perm={"permType": "WRITE", **granted})
        node.AuthEnable()
        root, app = node.login("root", "secret"), node.login("app", "secret")
        lease = root.LeaseGrant(TTL=600).ID
        usual = self.cost(root, b"a/root", lease=lease)
        self.assertLess(self.cost(app, b"a/app", lease=lease), 5 * usual + 0.2)
        app.Txn(success=[put(key, lease=lease) for key in (b"b", b"d", b"z")])
        for forbidden in (b"a", b"a0", b"b\0", b"c"):
            root.Put(key=forbidden, lease=lease)
            self.refused("permission denied", app.LeaseRevoke, ID=lease)
            root.DeleteRange(key=forbidden)
        app.LeaseRevoke(ID=lease)


class Operations(Case):
    def test_crashes_and_leaders(self):
        cluster = self.cluster(3, "--checkpoint-entries=20", "--keep-log-bytes=1")
        a, b, c = nodes = cluster.start()
        urls = [[f"http://127.0.0.1:{node.port}"] for node in nodes]
        until(lambda: [member.clientURLs for member in b.MemberList().members] == urls)
        until(lambda: nodes[a.Status().leader - 1].MoveLeader(targetID=1))
        self.refused("not leader", b.MoveLeader, targetID=2)
        self.refused("bad leader transferee", a.MoveLeader, targetID=9)
        lease = a.LeaseGrant(TTL=600).ID
        for n in range(200):
            if n == 50:
                cluster.kill(2)
            b.Put(key=b"%d" % (n % 7), value=bytes(30000), lease=lease)
        cluster.start()
        expected = a.HashKV().hash
        stream = Client(c.port, hasleader="true").watch(key=b"k")
        cluster.kill(0)
        cluster.kill(1)
        self.refused("no leader", stream.read)
        self.assertEqual(c.Range(**ALL, serializable=True).count, 7)
        cluster.kill(2)
        for node in cluster.start():
            self.assertEqual((node.HashKV().hash, len(node.LeaseTimeToLive(ID=lease, keys=True).keys)), (expected, 7))
        self.assertEqual([e.kv.mod_revision for e in c.watch(**ALL, start_revision=1).events(200)], [*range(2, 202)])

    def test_a_damaged_table_is_repaired(self):
        cluster, port = self.cluster(3, "--verify-bytes-per-second=4K"), free_port()
        cluster.commands[2] += [f"--http={port}"]
        nodes = cluster.start()
        for i in range(10):  # several ranges at that rate
            nodes[0].Put(key=b"a%d" % i, value=bytes(1000))

        def skein(*words):
            return subprocess.run([SKEIN, *words, f"--connect=http://127.0.0.1:{port}"], capture_output=True,
                                  text=True, timeout=120, check=False)
        nodes[0].Put(key=b"k", value=b"a value that rots", lease=nodes[1].LeaseGrant(TTL=600).ID)
        self.assertEqual(skein("cluster", "verify").returncode, 0)
        self.assertEqual(skein("api", "take-snapshot").returncode, 0)
        with open(cluster.dir / "2/table/data.mdb", "r+b") as file:
            for found in re.finditer(b"that rots", file.read()):
                file.seek(found.start())
                file.write(b"T")
        self.assertEqual(json.loads(skein("cluster", "verify", "--json").stdout)["differed"], 1)
        self.assertEqual(until(lambda: nodes[2].Range(key=b"k")).kvs[0].value, b"a value that rots")
        self.assertEqual(skein("cluster", "verify").returncode, 0)

    def test_limits(self):
        a, = self.cluster(1, "--quota-bytes=100K", "--history-bytes=200K").start()
        nested = {}
        for _ in range(17):
            nested = {"success": [{"request_txn": nested}]}
        self.refused("too many operations", a.Txn, **nested)
        self.refused("request is too large", a.Put, key=bytes(65537))
        a.Put(key=b"a", value=bytes(60000))
        self.refused("database space exceeded", a.Put, key=b"b", value=bytes(60000))
        for _ in range(20):
            last = a.Put(key=b"a", value=bytes(60000)).header.revision
        self.assertEqual(len(a.Alarm().alarms), 1)
        delete = {"request_delete_range": {"key": b"a"}}
        self.refused("database space exceeded", a.Txn, success=[delete, delete, put(b"c", value=bytes(110000))])
        a.Txn(success=[put(b"c", value=bytes(60000)), delete])
        a.DeleteRange(key=b"c")
        a.Put(key=b"b", value=bytes(60000))
        self.assertEqual(len(a.Alarm().alarms), 0)
        until(lambda: a.Status().dbSizeInUse < 300 << 10)
        self.refused("has been compacted", a.Range, key=b"a", revision=2)
        self.assertEqual(a.Range(key=b"a", revision=last).count, 1)

    def restore(self, backup, *flags):
        cluster = self.cluster(1, *flags)
        (cluster.dir / "backup").write_bytes(backup)
        subprocess.run([SKEIN, "snapshot", "restore", cluster.dir / "backup", "--data", cluster.dir / "0"],
                       check=True, stdout=subprocess.DEVNULL)
        return cluster.start()[0]

    def test_a_restore_revives_no_token(self):
        node, = self.cluster(1, "--auth-token-ms=never").start()
        node.UserAdd(name="root", password="secret")
        node.UserGrantRole(user="root", role="root")
        node.AuthEnable()
        first = node.Authenticate(name="root", password="secret").token
        backup, ended = b"".join(response.blob for response in Client(node.port, token=first).Snapshot()), []
        # Two lives in a row make the same change of the same state.
        for life, name in enumerate(["root", "root", "app", "app"]):
            node = self.restore(backup) if life else node
            root = Client(node.port, token=first)
            (root.UserAdd if name == "app" else root.UserChangePassword)(name=name, password=f"life {life}")
            for token in ended:
                self.refused("invalid auth token", Client(node.port, token=token).UserGet, name=name)
            ended.append(node.Authenticate(name=name, password=f"life {life}").token)
            Client(node.port, token=ended[-1]).UserGet(name=name)

    def test_shipped_history(self):
        port = free_port()
        cluster = self.cluster(1, f"--http={port}")
        a, = cluster.start()

        def script(*words):
            folders = [os.path.dirname(os.path.abspath(program)) for program in (SKEIN, PROGRAM)]
            return subprocess.check_output([SKEIN, "backup", *words], timeout=120, env={
                "PATH": ":".join([*folders, os.environ["PATH"]]), "SKEIN_CONNECT": f"http://127.0.0.1:{port}",
                "BACKUP_TO": cluster.dir, "TMPDIR": cluster.dir})
        a.Put(key=b"first", value=b"1")
        script("ship", "once")
        a.Put(key=b"second", value=b"2")
        moment = time.time() + 0.002
        until(lambda: time.time() > moment + 0.002)
        a.DeleteRange(**ALL)
        script("ship", "once")
        cluster.kill(0)
        restored = self.restore(script("fetch", "--at", f"@{moment:.3f}", "--program", "skein-etcd"))
        self.assertEqual(keys(restored.Range(**ALL).kvs), b"first second")

    def test_undo(self):
        cluster, port = self.cluster(1), free_port()
        cluster.commands[0] += [f"--http={port}"]
        a, = cluster.start()

        def skein(*words):
            return subprocess.run([SKEIN, *words, f"--connect=http://127.0.0.1:{port}"], capture_output=True,
                                  text=True, timeout=120, check=False)
        revision = a.Put(key=b"k", value=b"kept").header.revision
        # The node also writes by itself, such as its URL, so the deletion need not come last.
        earlier_count = len(json.loads(skein("history", "list", "--json").stdout)["writes"])
        a.DeleteRange(**ALL)
        deletion = json.loads(skein("history", "list", "--json").stdout)["writes"][earlier_count]
        save = ["snapshot", "save", cluster.dir / "past", "--at", f"before {deletion['id']}"]
        self.assertIn("--program", skein(*save).stderr)
        done = skein(*save, "--program", PROGRAM)
        self.assertEqual(done.returncode, 0, done.stderr)
        pair, = self.restore((cluster.dir / "past").read_bytes()).Range(**ALL).kvs
        self.assertEqual((pair.value, pair.mod_revision), (b"kept", revision))

    def test_import_backup_and_restore(self):
        a, = self.cluster(1).start()
        pairs = [{"key": b"a", "value": b"1", "create_revision": 5, "mod_revision": 70, "version": 3, "lease": 9},
                 {"key": b"b", "value": b"2", "create_revision": 70, "mod_revision": 70, "version": 1}]
        self.refused("out of range", a.Load, revision=60, kvs=pairs[1:])
        self.refused("lease not found", a.Load, revision=80, kvs=pairs)
        a.Load(revision=80, kvs=pairs[:1], leases=[{"id": 9, "granted_s": 900, "remaining_s": 500}])
        for call in (a.Put, a.Range):
            self.refused("import has not finished", call, key=b"a")
        self.refused("another revision", a.Load, revision=81)
        a.Load(revision=80, kvs=pairs, last=True)
        self.refused("needs a new cluster", a.Load, revision=90)
        self.assertEqual(a.watch(**ALL, start_revision=79).read().compact_revision, 80)
        self.assertEqual(a.Put(key=b"c").header.revision, 81)
        backup = b"".join(response.blob for response in a.Snapshot())
        self.assertEqual((len(backup) % 512, backup[-32:]), (32, hashlib.sha256(backup[:-32]).digest()))
        restored = [self.restore(backup), self.restore(backup, "--store=lmdb"),
                    self.restore((ROOT / "etcd/tests/backup-1.bin").read_bytes())]
        for node in [a, *restored]:
            found, lease = node.Range(**ALL, limit=2).kvs, node.LeaseTimeToLive(ID=9, keys=True)
            self.assertEqual([{field.name: value for field, value in pair.ListFields()} for pair in found], pairs)
            self.assertEqual((lease.grantedTTL, lease.keys, 300 < lease.TTL < 500), (900, [b"a"], True))
        revisions = [node.watch(**ALL, start_revision=90).read().compact_revision for node in restored]
        self.assertGreater(min(revisions), 10**9)
        self.assertGreater(revisions[1], revisions[0])
        for node in restored:  # as Election.Observe of etcd's Go client does
            stream = node.watch(key=b"new", start_revision=node.Range(key=b"new").header.revision)
            node.Put(key=b"new")
            self.assertEqual(stream.events(1)[0].kv.key, b"new")

    def test_certificates(self):
        folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))

        def issue(name, subject, *more):
            subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                            "-subj", subject, "-keyout", f"{name}.key", "-out", f"{name}.pem", *more],
                           cwd=folder, check=True, capture_output=True)
            return grpc.ssl_channel_credentials(*((folder / f).read_bytes() for f in ("ca.pem", f"{name}.key", f"{name}.pem")))
        signed = ["-CA", "ca.pem", "-CAkey", "ca.key", "-addext", "subjectAltName=IP:127.0.0.1"]
        issue("ca", "/CN=ca")
        root, = self.cluster(1, f"--tls-cert={folder}/root.pem", f"--tls-key={folder}/root.key",
                             f"--tls-client-ca={folder}/ca.pem", credentials=issue("root", f"/OU={60 * 'u'}" * 5 + "/CN=root", *signed)).start()
        for credentials in (None, issue("stranger", "/CN=root"), grpc.ssl_channel_credentials((folder / "ca.pem").read_bytes())):
            self.assertRaises(grpc.RpcError, Client(root.port, credentials).Status)
        self.assertEqual(root.MemberList().members[0].clientURLs, [f"https://127.0.0.1:{root.port}"])
        app = Client(root.port, issue("app", "/CN=app/O=x,CN=root", *signed))
        stream = app.watch(key=b"k")
        root.UserAdd(name="root", options={"no_password": True})
        root.UserGrantRole(user="root", role="root")
        root.AuthEnable()
        root.Put(key=b"k")
        self.assertIn("permission denied", stream.read().cancel_reason)
        self.refused("permission denied", app.Range, key=b"k")

    def test_an_open_port_is_refused(self):
        command = [word.replace("--listen=127.0.0.1", "--listen=0.0.0.0") for word in self.cluster(1).commands[0]]
        result = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
        self.assertIn("--tls-client-ca", result.stderr)

    def test_dev(self):
        port = min(free_port() for _ in range(6))
        folder = self.enterContext(tempfile.TemporaryDirectory())
        with subprocess.Popen([PROGRAM, "dev", f"--base-port={port}", "--", "--segment-bytes=4M", "--max-txn-ops=1"],
                              stdout=subprocess.PIPE, text=True, env={**os.environ, "TMPDIR": folder}) as dev:
            try:
                self.assertTrue(any(line.startswith("ready") for line in dev.stdout))
                until(lambda: Client(port).Put(key=b"k"))
                self.assertEqual(until(lambda: Client(port + 2).Range(key=b"k")).count, 1)
                self.refused("too many operations", Client(port + 1).Txn, success=[put(b"a"), put(b"b")])
            finally:
                dev.terminate()
        self.assertEqual((dev.returncode, os.listdir(folder)), (0, []))


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *sys.argv[3:]])
