#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: skein-etcd behaves as its manual claims where it means to do better than etcd. Each case does the
same to both and prints what it saw, but judges only skein-etcd.   claims_test.py SKEIN-ETCD WRONG-CLOCK.so [CASE...]"""
import contextlib
import os
import pathlib
import re
import signal
import subprocess
import sys
import threading
import time
import unittest

from nodes import Client, Cluster, grpc, until
from peer import ALL, Case, Etcd, endpoints, leader, tool

PROGRAM, WRONG_CLOCK = sys.argv[1:3]
ETCD, ETCDCTL = tool("tools/build-etcd"), tool("etcd/tests/go/build", "etcdctl")
MIB = 1 << 20


def memory_mib(process, name):
    return int(re.search(rf"{name}:\s*(\d+)", pathlib.Path(f"/proc/{process.pid}/status").read_text())[1]) // 1024


def growth_mib(process, work):
    pathlib.Path(f"/proc/{process.pid}/clear_refs").write_text("5")  # resets the peak
    before = memory_mib(process, "VmRSS")
    work()
    return memory_mib(process, "VmHWM") - before


def fits(client, key):
    try:
        return bool(client.Put(key=key, value=b"v" * (MIB // 4)))
    except grpc.RpcError as error:
        assert "database space exceeded" in error.details(), error
        return False


def leased_key(client, ttl_s):
    client.Put(key=b"leased", lease=client.LeaseGrant(ID=7, TTL=ttl_s).ID)


def is_alive(client):
    return until(lambda: client.Range(key=b"leased")).count == 1


class Claims(Case):
    def both(self, count, observe, ours=(), theirs=()):
        """Returns what was observed of skein-etcd."""
        for name, cluster in (("etcd", Etcd(ETCD, count, *theirs)),
                              ("skein-etcd", Cluster(PROGRAM, count, "--tick-ms=30", "--backend=epoll", *ours))):
            with contextlib.closing(cluster):
                cluster.start()
                seen = observe(cluster)
            print(f"{self.id().split('.test_')[1]}: {name}: {seen}", flush=True)
        return seen

    def test_overwriting_needs_no_upkeep(self):
        def observe(cluster):
            return {"writes of 200": sum(fits(cluster.clients[0], b"k") for _ in range(200))}
        seen = self.both(1, observe, ["--quota-bytes=8M", "--history-bytes=8M"], [f"--quota-backend-bytes={8 * MIB}"])
        self.assertEqual(seen["writes of 200"], 200)

    def test_writes_resume_when_there_is_room(self):
        def observe(cluster):
            client, = cluster.clients
            self.assertFalse(all(fits(client, b"%d" % n) for n in range(400)))
            client.DeleteRange(**ALL)
            return {"resumes": fits(client, b"k"), "alarms": len(client.Alarm().alarms)}
        self.assertEqual(self.both(1, observe, ["--quota-bytes=8M"], [f"--quota-backend-bytes={8 * MIB}"]),
                         {"resumes": True, "alarms": 0})

    def test_stalled_watchers(self):
        def observe(cluster):
            client, = cluster.clients
            healthy = client.watch(key=b"k")

            def write():
                for _ in range(500):
                    revision = client.Put(key=b"k", value=b"v" * (MIB // 16)).header.revision
                    self.assertEqual(healthy.events(1)[0].kv.mod_revision, revision)
            alone = growth_mib(cluster.processes[0], write)
            first = client.Put(key=b"k", value=b"first").header.revision
            healthy.events(1)
            stalled = [self.spawn(ETCDCTL, f"--endpoints={endpoints(cluster)}", "--dial-timeout=30s", "watch", "k", "--prev-kv",
                                  f"--rev={first}", "-w", "json", stdout=subprocess.PIPE) for _ in range(10)]
            for process in stalled:
                process.stdout.readline()
                process.send_signal(signal.SIGSTOP)
            beside = growth_mib(cluster.processes[0], write)
            stalled[0].send_signal(signal.SIGCONT)
            revisions = []
            while len(revisions) < 500 and (line := stalled[0].stdout.readline()):
                revisions += map(int, re.findall(r'"kv":[^}]*?"mod_revision":(\d+)', line))
            self.assertEqual(revisions, list(range(first + 1, first + 501)))
            for process in stalled:
                process.kill()
            healthy.call.cancel()
            return {"MiB alone": alone, "MiB beside ten": beside}
        seen = self.both(1, observe)
        self.assertLess(seen["MiB beside ten"], seen["MiB alone"] + 24)  # each of them is owed 62 MiB

    def test_large_lists(self):
        def observe(cluster):
            client, = cluster.clients
            for batch in range(100):
                client.Txn(success=[{"request_put": {"key": b"%d/%d" % (batch, n), "value": b"v" * 4096}} for n in range(100)])

            def read():
                readers = [Client(client.port) for _ in range(5)]
                for call in [reader.Range(**ALL, later=True) for reader in readers]:
                    self.assertEqual(len(call.result().kvs), 10000)
            return {"MiB": growth_mib(cluster.processes[0], read)}
        self.assertLess(self.both(1, observe)["MiB"], 20)  # half of one response

    def test_a_lease_outlasts_an_outage(self):
        def observe(cluster):
            seen = {}
            leased_key(cluster.clients[0], 6)
            for outage in signal.SIGKILL, signal.SIGSTOP:
                cluster.clients[0].LeaseKeepAlive().send(ID=7).read()
                for process in cluster.processes.values():
                    process.send_signal(outage)
                time.sleep(7)
                for n, process in list(cluster.processes.items()):
                    process.send_signal(signal.SIGCONT)
                    if outage == signal.SIGKILL:
                        cluster.kill(n)
                cluster.start()
                time.sleep(1)
                seen[f"alive after {outage.name}"] = is_alive(cluster.clients[0])
            return seen
        self.assertTrue(all(self.both(3, observe).values()))

    def test_a_lease_outlasts_a_stalled_disk(self):
        def observe(cluster):
            slow, done = leader(cluster), threading.Event()
            client, renewing = cluster.clients[slow], set()

            def renew(node, lease):  # as clientv3 does: on one stream, for as long as that lasts
                while not done.wait(0.1):
                    with contextlib.suppress(grpc.RpcError):
                        stream = node.LeaseKeepAlive()
                        # The leader is to have a renewal of its own in its log when its disk stalls.
                        while stream.send(ID=lease).read() and not done.wait(0 if node is client else 1):
                            renewing.add(node)
            for node in cluster.clients:
                threading.Thread(target=renew, args=(node, node.LeaseGrant(TTL=5).ID)).start()
            self.addCleanup(done.set)
            until(lambda: client in renewing)
            calls = "fsync,fdatasync,pwritev2"
            strace = self.spawn("strace", "-f", f"-p{cluster.processes[slow].pid}", f"-o{self.folder}/calls", f"-etrace={calls}",
                                f"-einject={calls}:delay_enter=10s", stderr=subprocess.PIPE)
            if "attached" not in strace.stderr.readline():
                self.skipTest("strace may not attach")
            write = client.Put(key=b"k", later=True)
            time.sleep(10)
            strace.terminate()
            strace.wait()
            write.exception()
            self.assertRegex((self.folder / "calls").read_text(), "sync|SYNC")
            time.sleep(1)
            until(lambda: client.Range(key=b"k"))
            done.set()
            return {"leases of 3": len(client.LeaseLeases().leases)}
        self.assertEqual(self.both(3, observe)["leases of 3"], 3)

    def test_a_lease_ignores_the_wall_clock(self):
        """Not beside etcd, because LD_PRELOAD does not reach a Go program's clock."""
        cluster, offset = Cluster(PROGRAM, 1), self.folder / "offset"
        cluster.commands[0][:0] = ["env", f"LD_PRELOAD={os.path.abspath(WRONG_CLOCK)}", f"CLOCK_OFFSET={offset}"]
        client, = self.started(cluster).clients
        leased_key(client, 600)
        for step_s in 86400, -86400:
            before = client.LeaseTimeToLive(ID=7).TTL
            offset.write_text(str(step_s))
            until(lambda before=before: client.LeaseTimeToLive(ID=7).TTL < before - 1)
            self.assertTrue(is_alive(client))

    def test_elections_do_not_renew_a_lease(self):
        def observe(cluster):
            leased_key(cluster.clients[0], 4)
            elections = 0
            while elections < 12 and is_alive(cluster.clients[0]):
                n = leader(cluster)
                cluster.clients[n].MoveLeader(targetID=cluster.clients[n - 1].Status().header.member_id)
                elections += 1
                time.sleep(1)
            return {"elections": elections, "alive": is_alive(cluster.clients[0])}
        self.assertFalse(self.both(3, observe)["alive"])


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *sys.argv[3:]])
