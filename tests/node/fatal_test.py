#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: real processes say why they crashed, halt at an entry that keeps ending them, and get past
it with every acknowledged write. `kill -9` alone raises no alarm, and halts nothing for good.

    fatal_test.py SKEIN FATAL_JOBS service|partitions|killed|store|resent
"""
import contextlib
import hashlib
import http.client
import itertools
import os
import pathlib
import shutil
import signal
import struct
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import ENVIRONMENT, PATIENCE, Cluster, until
from harness.disk import library

SKEIN, JOBS = (os.path.abspath(path) for path in sys.argv[1:3])
QUEUES = [f"queue-{i}" for i in range(6)]


class Supervised(Cluster):
    """Nodes that are started again whenever somebody looks at them."""

    def __init__(self, count, *flags, program=None, shards=2):
        super().__init__(SKEIN, count, "--shards", str(shards), *flags)
        self.program, self.death_count = program or [JOBS], 0

    def server(self):
        return ["env", f"FIXED={self.dir / 'fixed'}", "prlimit", "--core=0", *self.program]

    def revive(self):
        for node, process in list(self.processes.items()):
            if process.poll() is not None:
                self.death_count += 1
                self.start(node)

    def problems(self, code, node=1):
        self.revive()
        answer = self.http(node, "GET", "/api/v1/cluster")
        if answer.status != 200:
            raise ConnectionError(answer)
        return [problem for problem in answer.json["problems"] if problem["code"] == code]

    def await_halted(self, count):
        return until(lambda: len(found := self.problems("fatal_entry")) == count and found,
                     f"{count} replicas have halted")

    def send(self, node, method, target, body=None):
        connection = http.client.HTTPConnection("127.0.0.1", self.base + node, PATIENCE)
        with contextlib.closing(connection):
            connection.request(method, target, body)
            response = connection.getresponse()
            return response.status == 200 and (response.read().decode() or True)

    def add_to_all(self, job):
        for queue in QUEUES:
            until(lambda q=queue: self.revive() or self.send(1, "PUT", f"/{q}?job={job}", "work"),
                  f"{queue} takes a job")

    def lengths(self):
        return [int(until(lambda q=queue: self.revive() or self.send(1, "GET", f"/{q}"), "a read"))
                for queue in QUEUES]

    def poison(self, bug):
        with contextlib.suppress(ConnectionError, http.client.HTTPException):
            assert not self.send(self.leader(), "PUT", f"/{QUEUES[0]}?job=bad", bug)

    def manage(self, *words, check=True):
        return self.run(*words, "--connect", self.url(1), check=check)


def service():
    with Supervised(3) as cluster:
        cluster.add_to_all("first")
        cluster.poison("bug-abort secret")
        cluster.await_halted(3)
        assert cluster.death_count == 6
        status = cluster.manage("status", check=False).stdout
        assert "at the fatal entry" in status and "SIGABRT" in status, status
        assert "bring the missing nodes back" not in status, status
        events = until(lambda: cluster.api(2, "GET", "events?types=node.crashed&node=2")["events"],
                       "the crash is an event")
        assert "buggy_apply" in events[-1]["data"]["stack"] or "program+0x" in str(events), events
        assert b"secret" not in (cluster.dir / "2/crash").read_bytes()

        for node in (1, 2, 3):
            cluster.kill(node, signal.SIGTERM)
        data = cluster.dir / "1"
        report = cluster.run("cluster", "recover", "--data", data).stdout
        assert "is fatal (SIGABRT)" in report and "queue-0" in report, report
        done = subprocess.run([JOBS, "recover", data, "--accept-loss"], capture_output=True,
                              text=True, check=True, env=ENVIRONMENT, timeout=PATIENCE)
        assert "queue-0" in done.stdout, done
        cluster.start(1)
        shutil.rmtree(cluster.dir / "2")
        cluster.start(2, "--join")
        cluster.await_ready(1)
        cluster.manage("cluster", "add", f"2={cluster.peer(2)}", "--wait")
        assert cluster.lengths() == [1] * len(QUEUES) and cluster.death_count == 6

        # Another build tries again without being told.
        cluster.poison("bug-exit")
        assert "exit was called" in cluster.await_halted(2)[0]["message"]
        (cluster.dir / "fixed").touch()
        cluster.program = [shutil.copy(JOBS, cluster.dir / "newer")]
        cluster.kill(1)
        cluster.start(1)
        assert cluster.lengths() == [2] + [1] * (len(QUEUES) - 1)
        until(lambda: not cluster.problems("fatal_entry"), "node 2 has copied the state")


def partitions():
    with Supervised(3, "--partitions", "3") as cluster:
        cluster.manage("cluster", "rebalance", "--partitions", "3")
        cluster.add_to_all("first")
        cluster.poison("bug-abort")
        partition = cluster.await_halted(3)[0]["fix"].split()[-1]
        layout = cluster.api(2, "GET", "partitions")["partitions"]
        assert all(one["leader"] for one in layout if one["id"] != int(partition)), layout
        shown = cluster.manage("cluster", "recover-partition", partition, check=False)
        assert shown.returncode == 64 and "queue-0" in shown.stdout, shown
        done = cluster.manage("cluster", "recover-partition", partition, "--accept-loss")
        assert "queue-0" in done.stdout, done
        cluster.add_to_all("second")
        assert cluster.lengths() == [2] * len(QUEUES) and cluster.death_count == 6
        until(lambda: not cluster.problems("fatal_entry"), "no replica is halted")
        assert cluster.manage("cluster", "retry-entry", check=False).returncode == 1
        # A replay that met the entry would abort too.
        until(lambda: cluster.manage("snapshot", "save", cluster.dir / "past", "--at", "latest", "--program", JOBS,
                                     check=False).returncode == 0, "the history is replayed")
        assert b"bug-abort" not in (cluster.dir / "past").read_bytes()


def killed():
    with Supervised(1) as cluster:
        for i in range(5):
            cluster.add_to_all(f"job-{i}")
            cluster.kill(1)
            cluster.start(1)
        assert cluster.lengths() == [5] * len(QUEUES)
        assert not cluster.problems("fatal_entry") and not cluster.problems("crash")

        cluster.poison("bug-kill")
        assert "it tries again in" in cluster.await_halted(1)[0]["message"]
        # The stored form of version 1, which a later release must still read.
        stored = (cluster.dir / "1/fatal").read_bytes()
        magic, version, count, deaths, crashes, cause = struct.unpack("<8sI24xH24xII9x7p", stored)
        assert (magic, version, count, deaths, crashes, cause) == (b"SKEINFTL", 1, 1, 3, 0, b"killed")
        (cluster.dir / "fixed").touch()
        ordered = cluster.manage("cluster", "retry-entry", "0")
        assert "tries entry" in ordered.stdout and "skein status" in ordered.stderr, ordered
        assert cluster.lengths()[0] == 6
        assert not (cluster.dir / "1/fatal").exists()


def store():
    preload = f"LD_PRELOAD={library('fatal_sinh')}:{ENVIRONMENT['LD_PRELOAD']}"
    with Supervised(1, program=["env", preload, SKEIN, "serve"]) as cluster:
        script = "for i = 1, tonumber(ARGV[1]) do end return math.sinh(1)"
        with cluster.resp(1) as client:
            assert client("ACL", "SETUSER", "bob", "on", ">hunter2", "~*", "+@all") == "+OK"

        def crash_in_script(step_count, *login):
            with cluster.resp(1) as client:
                assert client("AUTH", *login) == "+OK"
                client.socket.sendall(f'EVAL_RO "{script}" 1 secret-key {step_count}\r\n'.encode())
                assert cluster.processes[1].wait(PATIENCE) == -signal.SIGSEGV
            cluster.start(1)
            cluster.await_ready(1)
            problem, = until(lambda: cluster.problems("crash"), "the crash is listed")
            assert "eval_ro" in problem["message"], problem
            return problem

        token = cluster.api(1, "POST", "access/tokens", {"name": "ci", "role": "admin"})["token"]
        advice = crash_in_script(1, token)["fix"]
        assert "ACL SETUSER token:ci off" in advice, advice
        # A long read runs in a fiber of its own.
        problem = crash_in_script(3_000_000, "bob", "hunter2")
        assert hashlib.sha1(script.encode()).hexdigest() in problem["message"], problem
        assert "user bob at 127.0.0.1:" in problem["message"], problem
        assert "ACL SETUSER bob off" in problem["fix"] and "bob -@scripting" in problem["fix"], problem
        record = (cluster.dir / "1/crash").read_bytes()
        assert struct.unpack_from("=8sQ", record) == (b"SKEINCRS", 1) and record[80:88] == b"SIGSEGV\0"
        assert b"hunter2" not in record and b"secret-key" not in record

    # The entry was committed without a limit, and does not fit into the one that follows.
    for kind in ("memory", "lmdb"):
        with Supervised(1, "--store", kind, "--checkpoint-log-bytes", "1G",
                        program=[SKEIN, "serve"]) as cluster:
            with cluster.resp(1) as client:
                assert client("SET", "kept", "yes") == "+OK" and client("MULTI") == "+OK"
                for i in range(30):
                    client("SETRANGE", f"big-{i}", 15_000_000, "x")
                client("SET", "innocent", "yes")
                assert client("EXEC").startswith(":15000001")
            cluster.kill(1)
            cluster.program = ["--data=300000000", SKEIN, "serve"]
            cluster.start(1)
            assert "while running setrange" in cluster.await_halted(1)[0]["message"]
            cluster.kill(1, signal.SIGTERM)
            done = cluster.run("cluster", "recover", "--data", cluster.dir / "1", "--accept-loss")
            assert 'setrange "big-29"' in done.stdout, done
            cluster.start(1)
            cluster.await_ready(1)
            with cluster.resp(1) as client:
                assert client("GET", "kept") == "yes" and client("DBSIZE") == ":1"


def resent():
    """A script that crashes or hangs its leader is not sent to the next one."""
    program = ["env", f"LD_PRELOAD={library('fatal_sinh')}:{ENVIRONMENT['LD_PRELOAD']}", SKEIN, "serve"]
    for (count, *flags), argument in itertools.product([[3], [4, "--partitions", "2", "--replicas", "3"]], [1, -1]):
        with Supervised(count, *flags, program=program, shards=1) as cluster:
            if flags:
                cluster.manage("cluster", "rebalance", "--partitions", "2")
                cluster.manage("cluster", "drain", "4")
            node = 4 if flags else cluster.leader() % 3 + 1
            # Meanwhile the detectors connect, which nothing reports.
            cluster.set_keys(node, {f"key-{i}": "yes" for i in range(100)})
            reply = cluster.ask(node, "EVAL", f"return math.sinh({argument})", 1, "key-0")
            assert reply.startswith("UNKNOWN"), reply
            cluster.set_keys(node, {"key-0": "a majority is left"})
            assert sum(process.poll() is not None for process in cluster.processes.values()) == (argument > 0)
            for other in cluster.running():
                cluster.kill(other)


{"service": service, "partitions": partitions, "killed": killed, "store": store, "resent": resent}[sys.argv[3]]()
