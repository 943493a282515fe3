#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: an operator gets a true member list, metrics and warnings from skein-etcd, can close its
management port, and can recover it with the suggested command.   operations_test.py SKEIN-ETCD SKEIN [CASE...]"""
import re
import shlex
import ssl
import subprocess
import sys
import time
import unittest
import urllib.request

from nodes import Client, Cluster, free_port, grpc, until
from peer import Case, Certificates

PROGRAM, SKEIN = sys.argv[1:3]


def run(*words):
    return subprocess.run(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=120, check=False)


def urls(client):
    return {member.ID: [*member.clientURLs] for member in client.MemberList(linearizable=True).members}


def scrape(url, context=None):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context))
    with opener.open(f"{url}/metrics", timeout=60) as page:
        return {name: float(value) for name, value in re.findall(r"^(\w\S*) (\S+)$", page.read().decode(), re.M)}


class Operations(Case):
    def cluster(self, count, *flags, **options):
        cluster = Cluster(PROGRAM, count, *flags, **options)
        self.addCleanup(cluster.close)
        self.http = [f"http://127.0.0.1:{free_port()}" for _ in range(count)]
        for command, url in zip(cluster.commands, self.http, strict=True):
            command.append(f"--http={url[7:]}")
        return cluster

    def skein(self, *words):
        return run(SKEIN, *words, f"--connect={','.join(self.http)}")

    def test_the_member_list(self):
        cluster = self.cluster(4)
        a, b, c, d = cluster.clients
        cluster.commands[2] += [f"--advertise=localhost:{c.port}"]
        cluster.commands[1] += ["--witness"]
        cluster.clients.remove(b)
        cluster.start()
        expected = {1: [f"http://127.0.0.1:{a.port}"], 2: [], 3: [f"http://localhost:{c.port}"], 4: [f"http://127.0.0.1:{d.port}"]}
        until(lambda: urls(a) == expected)
        self.assertRaisesRegex(grpc.RpcError, "is a witness", b.MemberList, wait=True)
        # A node that is removed has left the list and closed its port by then, so none of its calls fails.
        self.assertEqual(self.skein("cluster", "remove", "4", "--wait").returncode, 0)
        self.assertRaisesRegex(grpc.RpcError, "onnect", d.Put, key=b"k")
        del expected[4]
        cluster.clients.remove(d)
        self.assertEqual(cluster.processes.pop(3).wait(60), 0)
        del cluster.commands[3]
        # The others restart while a member is down, and have to know its URL from their own state.
        until(lambda: self.skein("cluster", "transfer", "1") and a.Status().leader == 1)
        until(lambda: a.Put(key=b"k"))
        for n in 2, 0:
            cluster.kill(n)
        cluster.launch(0)
        self.assertEqual(until(lambda: urls(a)), expected)

    def test_a_node_that_awaits_admission_answers_nobody(self):
        """Its empty state does not tell whether the cluster needs a login."""
        cluster = self.cluster(1, "--join", "--command-timeout-ms=200")
        cluster.commands[0].remove("--command-timeout-ms=30000")
        cluster.commands[0][2] += f",2=127.0.0.1:{free_port()}"
        cluster.launch(0)
        for call in cluster.clients[0].MemberList, cluster.clients[0].Status:
            self.assertRaisesRegex(grpc.RpcError, "no leader|timed out", call, wait=True)

    def test_recovery_needs_no_flags_and_forgets_the_old_members(self):
        cluster = self.cluster(2)
        a, b = cluster.start()
        b.Put(key=b"k")
        until(lambda: len(urls(b)) == 2 and b.Range(key=b"k").count)
        self.assertEqual(run(SKEIN, "api", "take-snapshot", f"--connect={self.http[1]}").returncode, 0)
        for n in 0, 1:
            cluster.kill(n)
        (cluster.dir / "my data").symlink_to("1")
        advice = run(SKEIN, "cluster", "recover", f"--data={cluster.dir}/my data").stdout
        words = shlex.split(re.search(r"skein-etcd (recover .*)", advice)[1])
        self.assertIn("recovered", run(PROGRAM, *words).stdout)
        cluster.launch(1)
        read = until(lambda: b.Range(key=b"k"))
        self.assertEqual(read.count, 1)
        self.assertGreater(b.watch(key=b"k", start_revision=read.kvs[0].mod_revision).read().compact_revision, 10**9)
        stream = b.watch(key=b"k", start_revision=read.header.revision)
        revision = b.Put(key=b"k").header.revision
        self.assertEqual(stream.events(1)[0].kv.mod_revision, revision)
        self.assertEqual(urls(b), {2: [f"http://127.0.0.1:{b.port}"]})

    def test_logins_end_the_anonymous_admin(self):
        a, = self.cluster(1).start()
        self.assertEqual(self.skein("snapshot", "save", self.folder / "open").returncode, 0)
        a.UserAdd(name="root", password="secret")
        a.UserGrantRole(user="root", role="root")
        a.AuthEnable()
        self.assertIn("needs the role admin", self.skein("snapshot", "save", self.folder / "closed").stdout)
        self.assertEqual(self.skein("cluster", "members").returncode, 0)
        self.assertRaisesRegex(grpc.RpcError, "user name is empty", a.MemberList)

    def test_logins_survive_a_start_without_a_majority(self):
        """The last entry turns them on, and no later one tells the node that it is committed."""
        for is_closed in False, True:
            cluster = self.cluster(2)
            a, _ = cluster.start()
            a.Put(key=b"k", value=b"secret")
            if is_closed:
                a.UserAdd(name="root", password="secret")
                a.UserGrantRole(user="root", role="root")
                a.AuthEnable()
            cluster.kill(0)
            cluster.kill(1)
            cluster.commands[0].remove("--command-timeout-ms=30000")
            cluster.commands[0].append("--command-timeout-ms=300")
            cluster.launch(0)
            del self.http[1]

            def save():
                result = self.skein("snapshot", "save", "--stale", self.folder / f"stale-{is_closed}")
                return (result.returncode == 0 or "needs the role" in result.stdout) and result
            self.assertEqual(until(save).returncode != 0, is_closed)
            if is_closed:
                self.assertRaises(grpc.RpcError, a.MemberList, wait=True)

    def test_metrics_and_credentials(self):
        tls, passwords = Certificates(self.folder), self.folder / "passwords"
        cluster = self.cluster(1, *tls.flags(), "--quota-bytes=10K", f"--http-password-file={passwords}",
                               credentials=tls.credentials)
        for text, why in ("\n", "it is empty"), ("# the admin\nold", "it has a comment"):
            passwords.write_text(text)
            self.assertIn(why, run(*cluster.commands[0]).stdout)
        passwords.write_text("\ufeffold\r\nnew\n")
        a, = cluster.start()

        def ask(password, *words):
            (self.folder / "mine").write_text(password)
            return self.skein(*words, f"--password-file={self.folder}/mine")
        self.assertNotEqual(self.skein("cluster", "members").returncode, 0)
        self.assertEqual([ask(word, "cluster", "members").returncode == 0 for word in ("old", "new", "ol")], [True, True, False])
        self.assertEqual(ask("new", "snapshot", "save", self.folder / "backup").returncode, 0)
        passwords.write_text("new")
        until(lambda: ask("old", "cluster", "members").returncode != 0)

        a.Put(key=b"k")
        self.assertRaisesRegex(grpc.RpcError, "space exceeded", a.Put, key=b"k", value=bytes(20000))
        context, url = ssl.create_default_context(cafile=tls.ca), f"https://127.0.0.1:{a.port}"
        self.assertRaises(OSError, scrape, url, context)
        context.load_cert_chain(tls.cert, tls.key)
        found, put = scrape(url, context), 'grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"'
        expected = {"etcd_server_has_leader": 1, "etcd_server_quota_backend_bytes": 10240, "skein_etcd_alarm": 1,
                    "etcd_mvcc_db_total_size_in_bytes": found["skein_etcd_live_bytes"], "etcd_server_proposals_failed_total": 0,
                    "etcd_disk_wal_fsync_duration_seconds_count": found["skein_wal_sync_seconds_count"],
                    f'grpc_server_handled_total{{grpc_code="ResourceExhausted",{put}}}': 1,
                    f"grpc_server_handling_seconds_count{{{put}}}": 2, "skein_etcd_no_space_total": 1}
        self.assertEqual({name: found.get(name) for name in expected}, expected)
        self.assertIn("skein_cluster_health", found)
        self.assertGreaterEqual(found['skein_node_request_seconds_count{kind="write"}'], 2)
        for kind in "certificate", "authority":
            self.assertAlmostEqual((found[f'skein_tls_{kind}_expiry_seconds{{port="client"}}'] - time.time()) / 86400, 30, 0)
        tls.key.write_text("no key")
        until(lambda: "keeps its old TLS files" in ask("new", "api", "get-cluster").stdout)

    def test_a_token_may_never_end(self):
        self.assertIn("or never", run(*self.cluster(1, "--auth-token-ms=always").commands[0]).stdout)
        a, = self.cluster(1, "--auth-token-ms=never").start()
        a.UserAdd(name="root", password="secret")
        a.UserGrantRole(user="root", role="root")
        a.AuthEnable()
        token = a.Authenticate(name="root", password="secret").token
        self.assertTrue(token[64:].startswith("ff" * 9 + "01"), "its expiry is the largest number")
        root = Client(a.port, token=token)
        root.UserChangePassword(name="root", password="other")
        self.assertRaisesRegex(grpc.RpcError, "invalid auth token", root.Put, key=b"k")

    def test_resuming_watches_share_one_pass(self):
        a, = self.cluster(1).start()
        start = a.Put(key=b"twice", value=b"before").header.revision + 1
        for _ in range(20):
            a.Txn(success=[{"request_put": {"key": b"busy/%d" % n}} for n in range(100)])
        a.Txn(success=[{"request_put": {"key": b"quiet/%d" % n}} for n in range(100)])
        stream = a.Watch()
        for n in range(100):
            stream.send(create_request={"key": b"quiet/%d" % n, "start_revision": start + 9 - n // 10})
        self.assertEqual(len({event.kv.key for event in stream.events(100)}), 100)
        self.assertTrue(1000 < scrape(self.http[0])["skein_etcd_indexed_changes_total"] < 2200)
        last = a.Txn(success=[{"request_put": {"key": b"twice", "value": b"between"}},
                              {"request_delete_range": {"key": b"twice", "range_end": b"\0"}}]).header.revision
        events = a.watch(key=b"twice", start_revision=last, prev_kv=True).events(2)
        self.assertEqual([event.prev_kv.value for event in events], [b"before"] * 2)


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *sys.argv[3:]])
