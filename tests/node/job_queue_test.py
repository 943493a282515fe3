#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the service in job_queue/ has what `skein serve` has, and `skein` manages it.

    job_queue_test.py SKEIN JOBS life|offline|data_node
"""
import http.client
import json
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import time

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import ENVIRONMENT, PATIENCE, Cluster, until

SKEIN, JOBS = (os.path.abspath(path) for path in sys.argv[1:3])
QUEUES = [f"queue-{i}" for i in range(12)]


class Queue(Cluster):
    """Nodes that find each other by gossip, unless they are given --peers or a ticket."""

    def __init__(self, count, *flags):
        super().__init__(SKEIN, count, "--shards", "2", *flags, keyed=True)

    def start(self, node, *flags):
        flags = list(flags)
        if "--peers" not in flags and "--ticket" not in flags:
            seeds = ",".join(f"127.0.0.1:{self.base + 150 + n}" for n in (1, 2, 3))
            flags += ["--discover", f"seeds:{seeds}", "--expect", "3", "--secret-file", self.secret_file(),
                      "--gossip", f"127.0.0.1:{self.base + 150 + node}",
                      "--peer-listen", f"127.0.0.1:{self.base + 100 + node}"]
        super().start(node, *flags, program=[JOBS])

    def alone(self):
        return ["--node", "1", "--peers", f"1={self.peer(1)}", "--key", self.key_file(1)]

    def ask(self, node, method, target, body=None):
        """The status and text of an answer that the state machine gave."""
        def attempt():
            connection = http.client.HTTPConnection("127.0.0.1", self.base + node, PATIENCE)
            try:
                connection.request(method, target, body)
                response = connection.getresponse()
                return response.status < 500 and (response.status, response.read().decode())
            finally:
                connection.close()
        return until(attempt, f"node {node} answers {method} {target}")

    def add(self, node, name):
        for queue in QUEUES:
            assert self.ask(node, "PUT", f"/{queue}?job={name}", f"for {queue}") == (200, "")

    def expect(self, node, count):
        for queue in QUEUES:
            assert self.ask(node, "GET", f"/{queue}") == (200, str(count)), queue

    def manage(self, node, *words):
        return self.run(*words, "--connect", self.url(node)).stdout

    def voters(self, node):
        members = self.api(node, "GET", "cluster")["members"]
        return {member["node"] for member in members if member["role"] == "voter"}

    def number(self, node):
        return self.api(node, "GET", "cluster")["node"]


def jobs(*words, variables=None):
    return subprocess.run([JOBS, *map(str, words)], capture_output=True, text=True, check=False,
                          timeout=PATIENCE, env={**ENVIRONMENT, **(variables or {})})


def life():
    with Queue(3, "--replace-after-ms", "3s") as old:
        old.add(1, "first")
        assert b"<html" in old.http(2, "GET", "/").body
        assert b"skein_replica_term" in old.http(2, "GET", "/metrics").body

        old.start(4)
        lost = old.number(3)
        old.kill(3)
        old.await_ready(4)
        wanted = {old.number(node) for node in (1, 2, 4)}
        until(lambda: old.voters(1) == wanted, f"the standby replaces node {lost}")
        old.add(4, "second")

        old.manage(1, "cluster", "rebalance", "--partitions", "4", "--timeout-ms", "100s")
        layout = old.api(2, "GET", "partitions")
        assert len(layout["partitions"]) >= 4, layout
        old.add(2, "third")
        old.expect(4, 3)

        old.api(1, "POST", "access/tokens", {"name": "kept", "role": "observer"})
        old.manage(2, "snapshot", "save", old.dir / "backup")
        moment = time.time() + 0.002
        until(lambda: time.time() > moment + 0.002, "the moment has passed")
        old.add(1, "too-late")
        old.manage(2, "snapshot", "save", old.dir / "past", "--at", f"@{moment:.3f}", "--program", JOBS)
        backups = [(old.dir / name).read_bytes() for name in ("backup", "past")]
    for backup in backups:
        check_restored(backup)


def check_restored(backup):
    with Queue(0) as new:
        (new.dir / "backup").write_bytes(backup)
        new.run("snapshot", "restore", new.dir / "backup", "--data", new.dir / "1")
        for node in (1, 2, 3):
            new.start(node)
        for node in (1, 2, 3):
            new.await_ready(node)
        new.expect(3, 3)
        assert "kept" in json.dumps(new.api(2, "GET", "access"))
        new.manage(1, "cluster", "rebalance", "--partitions", "2", "--timeout-ms", "100s")
        new.expect(2, 3)
        for queue in QUEUES:
            status, text = new.ask(2, "POST", f"/{queue}?lease_ms=1")
            assert status == 200 and text.endswith(f" for {queue}"), text


def command_line():
    glue = [HERE / "job_queue" / name for name in ("queue.h", "service.c", "main.c")]
    assert sum(len(path.read_text().splitlines()) for path in glue) <= 60
    shown = jobs("--help")
    assert shown.returncode == 0 and "--discover" in shown.stdout and "JOBS_DATA" in shown.stdout
    assert "--maxmemory" not in shown.stdout
    for words, variables, text in [([], {}, "--node N is required; see: jobs --help"),
                                   ([], {"JOBS_NODE": "x"}, "JOBS_NODE"),
                                   (["--maxmemory", "1G"], {}, "--maxmemory"),
                                   (["recover", "dir"], {}, "--accept-loss")]:
        done = jobs(*words, variables=variables)
        assert done.returncode == 64 and text in done.stderr, done


def stored_backup(cluster):
    """The sample has four partitions, and three jobs in each queue."""
    sample, data = HERE / "job_queue_sample.backup", cluster.dir / "1"
    cluster.run("snapshot", "verify", sample)
    loaded = cluster.run("snapshot", "load", sample, "--connect", f"127.0.0.1:{cluster.base}", check=False)
    assert loaded.returncode == 1 and "another state machine" in loaded.stderr, loaded
    advice = cluster.run("snapshot", "restore", sample, "--data", data, "--reset-clock").stdout
    assert '"jobs"' in advice and "skein serve" not in advice, advice
    store = cluster.run("serve", *cluster.alone(), "--data", data, "--listen", "127.0.0.1:0", check=False)
    assert store.returncode == 1 and "node/jobs" in store.stderr, store


def bare_backup(cluster):
    """The sample is of skein/replica.h: 1,000 counters, which begin like a store's state."""
    data = cluster.dir / "bare"
    advice = cluster.run("snapshot", "restore", HERE / "counter_sample.backup", "--data", data,
                         "--reset-clock").stdout
    assert "the program that made the backup" in advice and "skein serve" not in advice, advice
    assert "LAST INDEX" in cluster.run("cluster", "recover", "--data", data).stdout


def one_variable_serves_every_command(cluster):
    def skein(*words, connect=cluster.url(1), **variables):
        return subprocess.run([SKEIN, *words], capture_output=True, text=True, check=False,
                              timeout=PATIENCE, env={**ENVIRONMENT, "SKEIN_CONNECT": connect, **variables})

    for words, text in [(["top", "--once"], "leader"),
                        (["api", "get-cluster"], cluster.api(1, "GET", "cluster")["id"]),
                        (["metrics"], "skein_replica_term")]:
        until(lambda words=words, text=text: text in skein(*words).stdout, f"{words} prints {text}")
    nowhere = f"http://127.0.0.1:{cluster.base}"
    assert skein("api", "get-cluster", connect=nowhere, SKEIN_API=cluster.url(1)).returncode == 0
    done = skein("top", "--once", connect="http://no-port")
    assert done.returncode == 64 and "SKEIN_CONNECT" in done.stderr, done

    assert cluster.api(1, "GET", "cluster")["is_store"] is False

    # A service has no keys, which differs from a key that is absent.
    for words in (["get", "a"], ["del", "a"], ["set", "a", "b"]):
        done = skein(*words)
        assert done.returncode == 1 and "has no keys" in done.stderr, done
    assert json.loads(skein("status", "--json", "--timeout-ms", "60s").stdout)["nodes"][0]["keys"] is None
    done = skein("status", "--timeout-ms", "200", connect=f"127.0.0.1:{cluster.base + 1}")
    assert done.returncode == 1 and "--connect http://" in done.stderr, done


def offline():
    command_line()
    with Queue(0) as cluster:
        bare_backup(cluster)
        stored_backup(cluster)
        settings = cluster.dir / "jobs.toml"
        settings.write_text("checkpoints-kept = 1\n")
        cluster.start(1, *cluster.alone(), "--config", settings)
        cluster.expect(1, 3)
        assert cluster.ask(1, "PUT", "/a?job=" + "x" * 32, "b")[0] == 400
        assert cluster.ask(1, "POST", "/queue-0?lease_ms=60000") == (200, "first for queue-0")
        assert cluster.ask(1, "POST", "/queue-0") == (200, "second for queue-0")
        assert cluster.ask(1, "DELETE", "/queue-0?job=none")[0] == 404
        cluster.await_ready(1)
        one_variable_serves_every_command(cluster)

        settings.write_text("checkpoints-kept = 2\n")
        cluster.processes[1].send_signal(signal.SIGHUP)
        until(lambda: "changed=1" in cluster.log(1), "the file is reloaded")

        ticket = cluster.manage(1, "cluster", "invite", f"2=127.0.0.1:{cluster.base + 102}").strip()
        cluster.start(2, "--ticket", ticket)
        until(lambda: cluster.voters(1) == {1, 2}, "the invited node votes")
        cluster.add(2, "fourth")
        cluster.kill(2)
        cluster.kill(1)
        shutil.rmtree(cluster.dir / "2")

        data = cluster.dir / "1"
        report = cluster.run("cluster", "recover", "--data", data).stdout
        assert "LAST INDEX" in report and f"recover {data} --accept-loss" in report, report
        assert cluster.run("cluster", "recover", "--data", data, "--accept-loss", check=False).returncode == 1
        cluster.run("log", "verify", data)
        assert jobs("recover", data, "--accept-loss").returncode == 0
        cluster.start(1, *cluster.alone())
        cluster.expect(1, 4)


def data_node():
    with Queue(0) as cluster:
        cluster.start(1, *cluster.alone())
        cluster.add(1, "first")
        cluster.manage(1, "cluster", "rebalance", "--partitions", "2", "--replicas", "1")
        cluster.manage(1, "cluster", "attach", f"2={cluster.peer(2)}")
        cluster.start(2, "--node", "2", "--peers", f"1={cluster.peer(1)},2={cluster.peer(2)}",
                      "--key", cluster.key_file(2), "--data-node")
        cluster.add(2, "second")
        cluster.manage(2, "cluster", "drain", "1", "--timeout-ms", "100s")
        cluster.manage(2, "snapshot", "save", cluster.dir / "backup")
        for node in (2, 1):
            cluster.stop(node)
        shutil.rmtree(cluster.dir / "1")
        cluster.run("snapshot", "restore", cluster.dir / "backup", "--data", cluster.dir / "1")
        cluster.start(1, *cluster.alone())
        cluster.expect(1, 2)


{"life": life, "offline": offline, "data_node": data_node}[sys.argv[3]]()
