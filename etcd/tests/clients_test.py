#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: etcdctl, CoreDNS and Kubernetes' storage tests work on three nodes. Each case also runs on
etcd 3.7, which shows that it expects the right thing.   clients_test.py SKEIN-ETCD [CASE...]"""
import json
import os
import re
import signal
import socket
import struct
import subprocess
import sys
import unittest

from nodes import Cluster, free_port, until
from peer import Case, Etcd, endpoints, leader, tool

PROGRAM = sys.argv[1]


def go(name):
    return tool("etcd/tests/go/build", name)


def resolve(port, name):
    """The addresses of a name, or None without an answer."""
    question = b"".join(bytes([len(label)]) + label for label in name.split(b".")) + b"\0\0\1\0\1"
    with socket.socket(type=socket.SOCK_DGRAM) as udp:
        udp.settimeout(2)
        udp.connect(("127.0.0.1", port))
        try:
            udp.send(struct.pack(">6H", 1, 0, 1, 0, 0, 0) + question)
            reply = udp.recv(4096)
        except OSError:
            return None
    if reply[3] & 15 not in (0, 3):  # NOERROR, NXDOMAIN
        return None
    return sorted(map(socket.inet_ntoa, re.findall(rb"\x00\x01\x00\x01....\x00\x04(....)", reply[12 + len(question):], re.S)))


class OnSkein(Case):
    def cluster(self):
        return self.started(Cluster(PROGRAM, 3, "--watch-progress-ms=1000"))

    def ctl(self, words, pattern="", stdin="", fails=False):
        done = subprocess.run([*self.etcdctl, *words.split()], input=stdin, text=True, timeout=120, check=False,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        self.assertEqual(done.returncode != 0, fails, f"{words}: {done.stdout}")
        self.assertRegex(done.stdout, pattern or "^", words)
        return done.stdout

    def ctl_in_background(self, words):
        return self.spawn(*self.etcdctl, *words.split(), stdout=subprocess.PIPE)

    def test_etcdctl(self):
        program, cluster = go("etcdctl"), self.cluster()
        self.etcdctl = [program, "--dial-timeout=30s", "--command-timeout=30s", f"--endpoints={endpoints(cluster)}"]
        self.keys_and_leases()
        self.locks_and_elections()
        self.maintenance(cluster)
        self.users()

    def keys_and_leases(self):
        for words in "a 1", "b 0", "a 2":
            self.ctl(f"put {words}", "OK")
        self.ctl("get a --rev=2", "^a\n1\n$")
        self.ctl("get a --from-key --sort-by=VALUE --limit=1", "^b\n0\n$")
        self.ctl("txn", "^SUCCESS\n\n1\n", stdin='value("a") = "2"\n\ndel b\n\nget a\n\n')
        watch = self.ctl_in_background("watch b --rev=1")
        self.assertEqual("".join(watch.stdout.readline() for _ in range(5)), "PUT\nb\n0\nDELETE\nb\n")
        watch.kill()
        self.ctl("compact 4 --physical", "compacted revision 4")
        self.ctl("get a --rev=2", "has been compacted", fails=True)
        self.ctl("watch a --rev=2", "has been compacted", fails=True)
        lease = self.ctl("lease grant 500").split()[1]
        self.ctl(f"put c 1 --lease={lease}")
        self.ctl(f"lease keep-alive --once {lease}", r"TTL\(500\)")
        self.ctl(f"lease timetolive --keys {lease}", r"TTL\(500s\), remaining\((4\d\d|500)s\), attached keys\(\[c\]\)")
        self.ctl("lease list", f"found 1 leases\n{lease}")
        self.ctl(f"lease revoke {lease}", "revoked")
        self.ctl("del c", "^0")

    def locks_and_elections(self):
        for words in "lock mutex", "elect office candidate":
            name, first = words.split()[1], self.ctl_in_background(words)
            held = first.stdout.readline()
            second = self.ctl_in_background(words)
            until(lambda name=name: self.ctl(f"get --prefix {name}").count(name) == 2)
            first.send_signal(signal.SIGINT)
            self.assertIn(second.stdout.readline(), keys := self.ctl(f"get --prefix {name}"))
            self.assertNotIn(held, keys)
            second.send_signal(signal.SIGINT)
            self.assertEqual((first.wait(60), second.wait(60)), (0, 0))

    def maintenance(self, cluster):
        self.ctl("member list", r"(.*, started, .*http://127.0.0.1:\d+, false\n){3}")
        self.ctl("endpoint health --cluster", r"(.* is healthy.*\n){3}")
        self.assertEqual(self.ctl("endpoint status --cluster -w table").count(" true "), 1)
        until(lambda: len({row["HashKV"]["hash"] for row in json.loads(self.ctl("endpoint hashkv -w json"))}) == 1)
        successor = cluster.clients[leader(cluster) - 1]
        member = successor.Status().header.member_id
        self.ctl(f"move-leader {member:x}", "transferred")
        self.assertEqual(successor.Status().leader, member)
        successor.Alarm(action="ACTIVATE", memberID=member, alarm="NOSPACE")
        self.ctl("alarm list", "NOSPACE")
        self.ctl("put a 3", "database space exceeded", fails=True)
        self.ctl("defrag --cluster", r"(Finished .*\n){3}")
        self.ctl("alarm disarm", "NOSPACE")
        self.ctl("put a 3")
        self.etcdctl[-1] = f"--endpoints=127.0.0.1:{successor.port}"
        self.ctl(f"snapshot save {self.folder}/saved", "Snapshot saved")

    def users(self):
        for words in ("user add root:secret", "user add app:old", "role add reader", "user grant-role app reader",
                      "role grant-permission reader read a --prefix", "auth enable"):
            self.ctl(words)
        self.ctl("get a", "user name is empty", fails=True)
        self.ctl("--user=app:old get a", "a\n3")
        self.ctl("--user=app:old put a 4", "permission denied", fails=True)
        self.ctl("--user=root:secret user passwd app --interactive=false", stdin="new\n")
        self.ctl("--user=app:old get a", "authentication failed", fails=True)
        self.ctl("--user=app:new role get reader", r"\[a, b\)")
        for words, pattern in (("auth status", "true"), ("user list", "app\nroot"), ("user get app", "Roles: reader"),
                               ("role list", "reader"), ("role revoke-permission reader a --prefix", "revoked"),
                               ("user revoke-role app reader", "revoked"), ("role delete reader", "deleted"),
                               ("user delete app", "deleted"), ("auth disable", "Disabled")):
            self.ctl(f"--user=root:secret {words}", pattern)
        self.ctl("put a 4")

    def test_coredns(self):
        program = go("coredns")
        if "SKEIN_TEST_OWN_NETWORK" not in os.environ:
            isolated = ["unshare", "-rn", "sh", "-c", 'ip link set lo up && SKEIN_TEST_OWN_NETWORK=1 "$@"', "sh"]
            if subprocess.run([*isolated, "true"], check=False).returncode:
                self.skipTest("no network namespace")
            subprocess.run([*isolated, *sys.argv[:2], self.id().removeprefix("__main__.")], check=True)
            return
        cluster, port = self.cluster(), free_port()
        urls = endpoints(cluster, "http://").replace(",", " ")
        (self.folder / "Corefile").write_text(f"test:{port} {{\n bind 127.0.0.1\n etcd {{\n  endpoint {urls}\n }}\n}}\n")
        self.spawn(program, "-quiet", cwd=self.folder)
        doomed = leader(cluster)
        client = cluster.clients[doomed - 1]
        client.Put(key=b"/skydns/test/web/a", value=b'{"host": "192.0.2.1"}')
        client.Put(key=b"/skydns/test/web/b", value=b'{"host": "192.0.2.2"}', lease=client.LeaseGrant(TTL=500, ID=7).ID)
        until(lambda: resolve(port, b"web.test") == ["192.0.2.1", "192.0.2.2"])
        cluster.kill(doomed)
        until(lambda: resolve(port, b"b.web.test") == ["192.0.2.2"])
        client.LeaseRevoke(ID=7)
        until(lambda: resolve(port, b"b.web.test") == [])
        until(lambda: resolve(port, b"web.test") == ["192.0.2.1"])

    def test_storage(self):
        done = subprocess.run([go("storage"), "-test.v", f"-endpoints={endpoints(self.cluster())}"], text=True,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
        self.assertEqual(done.returncode, 0, re.sub(r"(?m)^ *(=== |--- PASS).*\n", "", done.stdout))
        passed = re.findall(r"--- PASS: TestStorage/(\S+)", done.stdout)
        self.assertTrue(passed)
        print(f"{sum('/' not in name for name in passed)} storage tests pass, and {len(passed)} with their subtests")


class OnEtcd(OnSkein):
    def cluster(self):
        return self.started(Etcd(tool("tools/build-etcd"), 3, "--watch-progress-notify-interval=1s"))


if __name__ == "__main__":
    tool("tools/build-etcd")
    unittest.main(argv=[sys.argv[0], *sys.argv[2:]])
