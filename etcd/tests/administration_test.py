#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: an open watch comes through each administrative step as in etcd 3.7, apart from the differences
that the manual lists. With `etcd`, etcd itself is checked.   administration_test.py SKEIN-ETCD etcd|self"""
import sys
import unittest

from nodes import Cluster, grpc
from peer import Case, Etcd, tool

PROGRAM = sys.argv[1]
ETCD = sys.argv[2] == "etcd" and tool("tools/build-etcd")
READ = {"permType": "READ", "key": b"k"}
GOES_ON, RESUMES = "goes on", "UNAVAILABLE"
DENIED = "rpc error: code = PermissionDenied desc = etcdserver: permission denied"


def outcome(stream):
    try:
        response = stream.read()
    except grpc.RpcError as error:
        return error.code().name
    stream.call.cancel()
    return GOES_ON if response.events else response.cancel_reason


class Watches(Case):
    def setUp(self):
        self.node = self.started(Etcd(ETCD, 1) if ETCD else Cluster(PROGRAM, 1)).clients[0]

    def check(self, stream, root, ours):
        root.Put(key=b"k")
        self.assertEqual(outcome(stream), GOES_ON if ETCD else ours)

    def test_users_and_roles(self):
        node = self.node
        for name in "root", "app":
            node.UserAdd(name=name, password="secret")
            node.RoleAdd(name=name)
            node.UserGrantRole(user=name, role=name)
        stream = node.watch(key=b"k")
        node.AuthEnable()
        root = node.login("root", "secret")
        self.check(stream, root, RESUMES)
        for method, fields, ours in [
                ("UserAdd", {"name": "other", "password": "a"}, GOES_ON),
                ("UserChangePassword", {"name": "other", "password": "b"}, GOES_ON),
                ("UserDelete", {"name": "other"}, GOES_ON),
                ("RoleAdd", {"name": "more"}, GOES_ON),
                ("UserGrantRole", {"user": "app", "role": "more"}, GOES_ON),
                ("RoleDelete", {"role": "more"}, GOES_ON),
                ("Compact", {"revision": 8, "physical": True}, GOES_ON),
                ("Defragment", {}, GOES_ON),
                ("UserChangePassword", {"name": "app", "password": "secret"}, RESUMES),
                ("RoleRevokePermission", {"role": "app", "key": b"k"}, DENIED),
                ("UserRevokeRole", {"name": "app", "role": "app"}, DENIED),
                ("UserDelete", {"name": "app"}, DENIED)]:
            with self.subTest(method=method, fields=fields):
                root.RoleGrantPermission(name="app", perm=READ)
                root.UserGrantRole(user="app", role="app")
                app = node.login("app", "secret")
                stream = app.watch(key=b"k")
                getattr(root, method)(**fields)
                self.check(stream, root, ours)
                if ours == RESUMES:
                    self.assertIn("invalid auth token", app.watch(key=b"k").created.cancel_reason)
                    app = node.login("app", "secret")
                    self.assertEqual(outcome(app.watch(key=b"k", start_revision=stream.created.header.revision + 1)), GOES_ON)
        stream = root.watch(key=b"k")
        root.AuthDisable()
        self.check(stream, node, GOES_ON)

    @unittest.skipIf(ETCD, "etcd keeps these streams")
    def test_a_new_password_ends_quiet_streams(self):
        self.node.UserAdd(name="root", password="secret")
        self.node.UserGrantRole(user="root", role="root")
        self.node.AuthEnable()
        root = self.node.login("root", "secret")
        lease = root.Campaign(name=b"e").leader.lease
        watch, observer, renewals = root.watch(key=b"k"), root.Observe(name=b"e"), root.LeaseKeepAlive()
        next(observer)
        renewals.send(ID=lease).read()
        root.UserChangePassword(name="root", password="other")
        self.assertEqual([outcome(watch), outcome(renewals.send(ID=lease))], [RESUMES] * 2)
        self.assertRaises(grpc.RpcError, next, observer)
        self.assertEqual(observer.code().name, RESUMES)

    @unittest.skipIf(ETCD, "etcd has no import")
    def test_no_watch_misses_an_event_of_an_import(self):
        node, starts = self.node, (1, 10, 50, 100, 101)
        streams = [(start, node.watch(key=b"k", start_revision=start)) for start in (0, *starts)]
        node.Load(revision=100, last=True, kvs=[{"key": b"k", "create_revision": 10, "mod_revision": 10, "version": 1}])
        streams += [(start, node.watch(key=b"k", start_revision=start)) for start in starts]
        node.Put(key=b"k")
        for start, stream in streams:
            response = stream.read()
            self.assertEqual((response.compact_revision, [event.kv.mod_revision for event in response.events]),
                             (0, [101]) if start >= 100 else (100, []))


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *sys.argv[3:]])
