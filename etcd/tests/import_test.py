#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: `skein-etcd import` copies keys, revisions, leases and users, and never finishes a copy that
lacks a write. The source is etcd 3.7, or another skein-etcd.   import_test.py SKEIN-ETCD etcd|self [CASE...]"""
import fcntl
import os
import re
import subprocess
import sys
import time
import unittest

from nodes import Client, Cluster, free_port, grpc, until
from peer import ALL, Case, Certificates, Etcd, endpoints, tool

PROGRAM = sys.argv[1]
ETCD = sys.argv[2] == "etcd" and tool("tools/build-etcd")


class Import(Case):
    def pair(self, *target_flags, tls=None):
        credentials = tls and tls.credentials
        if ETCD:
            flags = ["--client-cert-auth", *tls.flags("trusted-ca-file", "cert-file", "key-file")] if tls else []
            source = Etcd(ETCD, 1, *flags, credentials=credentials)
        else:
            source = Cluster(PROGRAM, 1, *(tls.flags() if tls else []), credentials=credentials)
        self.target = self.started(Cluster(PROGRAM, 3 if ETCD else 1, *target_flags, credentials=credentials))
        self.addresses = [f"--from={endpoints(source, 'https://' if tls else 'http://')}",
                          f"--to=127.0.0.1:{self.target.clients[0].port}"]
        return self.started(source).clients[0], self.target.clients[-1]

    def imports(self, status, text, *flags):
        done = subprocess.run([PROGRAM, "import", *self.addresses, *flags], text=True, timeout=120, check=False,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        self.assertEqual(done.returncode, status, done.stdout)
        self.assertIn(text, done.stdout)
        return done.stdout

    def lift_request_limit(self):
        for n, command in enumerate(self.target.commands):
            self.target.kill(n)
            command.remove("--max-request-bytes=1K")
        self.target.start()

    def test_bad_options(self):
        closed = f"127.0.0.1:{free_port()}"
        self.addresses = [f"--to={closed}"]
        self.imports(64, "--from")
        self.imports(64, "must be given together", f"--from={closed}", "--from-user=root")
        self.imports(1, "check the address", f"--from={closed}")
        self.imports(1, "not a list", f"--from={closed},{closed}")
        self.imports(1, "need https://", f"--from=http://{closed}", "--from-ca=ca.pem")
        self.imports(1, "missing.pem", f"--from={closed}", f"--from-ca={self.folder}/missing.pem")

    def test_keys_and_leases(self):
        old, new = self.pair()
        leases = [old.LeaseGrant(TTL=1000 + n).ID for n in range(70)]
        for batch in range(5):
            old.Txn(success=[{"request_put": {"key": b"k%03d" % n, "value": b"%d" % batch * n, "lease": leases[n % 60] * (n % 2)}}
                             for n in range(batch * 70, batch * 70 + 100)])
        for key in b"\0", b"\0\0", b"\xff\xff":
            old.Put(key=key)
        for n in range(24):  # after many small pairs, more than a response may hold
            old.Put(key=b"large%d" % n, value=bytes([n]) * 1500000)
        revision = old.DeleteRange(key=b"k007").header.revision
        old.Compact(revision=revision)
        began, left = time.monotonic(), {lease: old.LeaseTimeToLive(ID=lease).TTL for lease in leases}
        self.imports(0, f"406 keys and 70 leases at revision {revision}")
        self.assertTrue(new.Range(**ALL).kvs == old.Range(**ALL).kvs)
        for lease in leases:
            ours, theirs = (client.LeaseTimeToLive(ID=lease, keys=True) for client in (new, old))
            self.assertEqual((ours.grantedTTL, sorted(ours.keys)), (theirs.grantedTTL, sorted(theirs.keys)))
            self.assertGreaterEqual(ours.TTL, left[lease] - (time.monotonic() - began) - 2)  # each side rounds
        self.assertEqual(new.watch(**ALL, start_revision=revision).read().compact_revision, revision + 1)
        stream = new.watch(**ALL, start_revision=new.Range(key=b"k").header.revision)
        new.Put(key=b"k000")
        pair = stream.events(1)[0].kv
        self.assertEqual((pair.create_revision, pair.mod_revision, pair.version), (2, revision + 2, 2))
        self.imports(1, "needs a new cluster")

    def test_a_watch_from_the_last_revision_gets_its_events(self):
        old, new = self.pair()
        old.Put(key=b"a")
        revision = old.Txn(success=[{"request_put": {"key": key}} for key in (b"a", b"b")]).header.revision
        self.imports(0, f"2 keys and 0 leases at revision {revision}")
        for node in old, new:
            self.assertEqual(node.Range(**ALL).header.revision, revision)
            events = node.watch(**ALL, start_revision=revision).events(2)
            self.assertEqual([(event.kv.key, event.kv.version) for event in events], [(b"a", 2), (b"b", 1)])

    def test_a_lease_may_end_meanwhile(self):
        old, new = self.pair()
        old.Put(key=b"stays")
        old.Put(key=b"goes", lease=old.LeaseGrant(TTL=1000, ID=7).ID)
        old.LeaseRevoke(ID=7)
        self.imports(0, "2 keys and 0 leases", "--revision=3")
        until(lambda: new.Range(**ALL).kvs == old.Range(**ALL).kvs)

    def test_a_lease_may_end_after_it_was_copied(self):
        old, new = self.pair("--max-request-bytes=1K")
        for lease in 7, 8:
            old.Put(key=b"a%d" % lease, lease=old.LeaseGrant(TTL=1000, ID=lease).ID)
        revision = old.Put(key=b"b", value=b"v" * 100000).header.revision
        self.imports(1, "--max-request-bytes")
        old.LeaseRevoke(ID=7)
        self.lift_request_limit()
        self.imports(0, "done", f"--revision={revision}")
        self.assertEqual([pair.key for pair in new.Range(**ALL).kvs], [b"a8", b"b"])
        self.assertEqual([lease.ID for lease in new.LeaseLeases().leases], [8])

    def test_a_write_meanwhile_is_not_lost_silently(self):
        old, new = self.pair()
        old.Put(key=b"k", lease=old.LeaseGrant(TTL=1000).ID)
        old.DeleteRange(key=b"k")
        self.imports(1, 'has changed "k" since revision 2', "--revision=2")
        self.assertRaisesRegex(grpc.RpcError, "import has not finished", new.Range, key=b"k")
        self.imports(1, "another revision")
        self.imports(0, "done", "--revision=2", "--allow-changes")
        self.assertEqual(new.Range(key=b"k").count, 1)

    def test_a_change_of_rights_meanwhile_is_not_lost_silently(self):
        old, new = self.pair()
        old.RoleAdd(name="reader")
        old.UserAdd(name="app", password="secret")
        old.RoleGrantPermission(name="reader", perm={"key": b"k"})
        for role in "reader", "root":
            old.UserGrantRole(user="app", role=role)
        # A full pipe stops the import at its remark on the password, when it has read the roles.
        remarks, pipe = os.pipe()
        os.write(pipe, b"." * fcntl.fcntl(pipe, fcntl.F_GETPIPE_SZ))
        with subprocess.Popen([PROGRAM, "import", *self.addresses], stdout=subprocess.PIPE, stderr=pipe, text=True) as process:
            os.close(pipe)
            with open(remarks) as errors:
                self.assertTrue(any("1 roles and 1 users" in line for line in process.stdout))
                old.RoleAdd(name="writer")
                self.assertIn("has changed its users or roles", errors.read().lstrip("."))
        self.assertEqual(process.returncode, 1)
        self.assertRaisesRegex(grpc.RpcError, "import has not finished", new.Range, key=b"k")
        old.RoleRevokePermission(role="reader", key=b"k")
        old.UserRevokeRole(name="app", role="root")
        new.UserAdd(name="gone", options={"no_password": True})
        new.RoleAdd(name="former")
        self.imports(0, 'deleted the user "gone"')
        self.assertEqual((list(new.UserList().users), list(new.RoleList().roles)), (["app"], ["reader", "writer"]))
        self.assertEqual((list(new.UserGet(name="app").roles), list(new.RoleGet(role="reader").perm)), (["reader"], []))

    def test_only_the_operator_keeps_the_role_root(self):
        tls = Certificates(self.folder)
        old, new = self.pair(*tls.flags(), tls=tls)
        self.addresses += [flag for side in ("from", "to") for flag in tls.flags(f"{side}-ca", f"{side}-cert", f"{side}-key")]
        old.UserAdd(name="demoted", password="secret")
        for name in "root", "app", "demoted", "gone":  # the certificate's name is app
            new.UserAdd(name=name, password="secret")
            new.UserGrantRole(user=name, role="root")
        new.AuthEnable()
        self.imports(0, 'kept the user "app"')
        self.assertEqual({name: list(new.UserGet(name=name).roles) for name in new.UserList().users},
                         {"app": ["root"], "demoted": [], "root": ["root"]})

    def test_going_on_after_a_failure(self):
        old, new = self.pair("--max-request-bytes=1K")
        old.Put(key=b"a")
        old.Put(key=b"b", value=b"v" * 100000)
        self.imports(1, "--max-request-bytes")
        self.lift_request_limit()
        self.imports(0, "done")
        self.assertEqual(new.Range(**ALL).kvs, old.Range(**ALL).kvs)

    def test_certificates_and_a_password(self):
        tls = Certificates(self.folder)
        old, new = self.pair(*tls.flags(), tls=tls)
        old.Put(key=b"k")
        old.UserAdd(name="root", password="two words")
        old.UserGrantRole(user="root", role="root")
        old.UserAdd(name="app", password="secret")
        old.UserAdd(name="robot", options={"no_password": True})
        for role in "root", "reader":
            old.RoleAdd(name=role)
        for end in b"", b"l", b"\0":
            old.RoleGrantPermission(name="reader", perm={"key": b"k", "range_end": end})
        old.UserGrantRole(user="app", role="reader")
        old.AuthEnable()
        self.imports(1, "certificate")
        self.addresses += tls.flags("from-ca", "from-cert", "from-key") + tls.flags("to-ca", "to-cert", "to-key")
        self.imports(1, "needs the role root")
        (self.folder / "password").write_bytes(b"\xef\xbb\xbftwo words \r\n")
        new.UserAdd(name="root", password="of an earlier attempt")
        text = self.imports(0, "authentication is on", "--from-user=root", f"--from-password-file={self.folder}/password")
        self.assertEqual(re.findall(r'"(.*)" needs a password', text), ["app"])
        self.assertRaisesRegex(grpc.RpcError, "permission denied", new.UserList)
        for password in "", "secret":
            self.assertRaisesRegex(grpc.RpcError, "authentication failed", new.Authenticate, name="app", password=password)
        root = Client(new.port, tls.credentials, token=new.Authenticate(name="root", password="two words").token)
        self.assertEqual((root.UserList().users, root.UserGet(name="app").roles), (["app", "robot", "root"], ["reader"]))
        self.assertEqual([(one.key, one.range_end) for one in root.RoleGet(role="reader").perm],
                         [(b"k", b""), (b"k", b"\0"), (b"k", b"l")])
        root.UserChangePassword(name="app", password="new")
        self.assertTrue(new.Authenticate(name="app", password="new").token)
        self.assertEqual(new.Range(key=b"k").count, 1)  # the certificate's name is app


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *sys.argv[3:]])
