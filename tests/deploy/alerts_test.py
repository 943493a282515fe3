#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: with real nodes and a real Prometheus, each alert fires for its fault and ends with it, none
fires in a rolling restart, and every query of the dashboard returns data.

    alerts_test.py SKEIN short|whole|etcd|FAULT...

The rules run twice, with only their durations changed. Faults use the "fast" copy, which waits two
seconds. The rolling restart uses the "paced" copy, whose time passes ten times as quickly.
"""
import contextlib
import glob
import http.client
import json
import os
import pathlib
import re
import resource
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
import urllib.parse

import yaml
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Cluster, enter_namespaces, need, skip, until
from chart import CHART, TOP, etcd_beside, run


VERDICT_SECONDS = 150  # a quiet cluster renews its verdict once a minute
GROUPS = {group["name"]: group["rules"] for group in yaml.safe_load((CHART / "monitoring/alerts.yaml").read_text())["groups"]}
RULES = GROUPS["skein"]
PROMETHEUS = 9  # it has the HTTP port of this node
DISK_BYTES = 256 << 20


def seconds(text):
    return int(text[:-1]) * {"m": 60, "h": 3600}[text[-1]]


def hastened(name, wait, window):
    return {"name": name, "rules": [rule | {
        "expr": re.sub(r"\[(\w+)\]", lambda match: f"[{window(seconds(match[1]))}s]", rule["expr"]),
        "for": f"{wait(seconds(rule.get('for', '0m')))}s", "labels": {"copy": name}}
        for rule in RULES + GROUPS["skein-etcd"]]}


class Drill(Cluster):
    program = None

    def server(self):
        # The shell makes a file size limit an error of the write, and not a signal.
        return ["sh", "-c", 'trap "" XFSZ; exec "$@"', "-", *(self.program or [self.skein]), "serve"]

    def restart(self, node, *flags, program=None):
        if node in self.processes:
            self.kill(node, signal.SIGTERM)
        self.program = program
        self.start(node, *flags)
        self.await_ready(node)

    def target(self, node):
        return self.url(node)[7:]

    def ctl(self, *words):
        return self.run("cluster", *words, "--connect", self.url(1))

    def send(self, *words):
        with self.resp(1) as resp:
            return resp(*words)

    def work(self):
        for i in range(4):
            self.send("MSET", f"a{i}", 1, f"b{i}", 2)
            self.send("GET", f"a{i}")

    @contextlib.contextmanager
    def watched(self):
        self.fired = set()
        (self.dir / "rules").write_text(json.dumps({"groups": [
            hastened("fast", lambda time: min(time, 2), lambda time: min(max(time // 45, 6), 30)),
            hastened("paced", lambda time: time // 10, lambda time: time // 10)]}))
        (self.dir / "config").write_text(json.dumps({
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"}, "rule_files": ["rules"],
            "scrape_configs": [{"job_name": "skein", "static_configs": [
                {"targets": [self.target(node) for node in self.processes]}]}]}))
        with open(self.dir / "prometheus.log", "w") as log, subprocess.Popen(
                ["prometheus", "--config.file=config", "--storage.tsdb.path=tsdb",
                 f"--web.listen-address={self.url(PROMETHEUS)[7:]}"], cwd=self.dir, stderr=log) as process:
            try:
                until(lambda: self.query(f"sum(up) == {self.count} and max(skein_cluster_health) == 0"), "all are scraped",
                      VERDICT_SECONDS)
                yield
                assert not re.search("Evaluating rule failed|Expanding alert template failed", self.log("prometheus"))
            finally:
                process.kill()

    def query(self, expression):
        return self.api(PROMETHEUS, "GET", "query?query=" + urllib.parse.quote(expression))["data"]["result"]

    def alerts(self, expression='ALERTS{copy="fast", alertstate="firing"}'):
        return {one["metric"]["alertname"].removeprefix("Skein") for one in self.query(expression)}

    def await_alerts(self, what, condition, meanwhile=lambda: None):
        def look():
            if condition(self.alerts()):
                return True
            meanwhile()
            time.sleep(0.2)
            return False
        try:
            until(look, what, VERDICT_SECONDS)
        except AssertionError as error:
            raise AssertionError(f"these fire: {self.alerts()}") from error

    @contextlib.contextmanager
    def fault(self, *names):
        """The body causes the fault, calls what it is given to await the alerts, and repairs it."""
        def fires(meanwhile=lambda: None):
            self.await_alerts(names, set(names).issubset, meanwhile)
            self.fired.update(names)
        self.await_alerts(f"none of {names} before", set(names).isdisjoint)
        yield fires
        self.await_alerts(f"none of {names} afterwards", set(names).isdisjoint)
        print("fired and ended:", *names, flush=True)


def first_backup(drill):
    drill.await_alerts("only NeverBackedUp", {"NeverBackedUp"}.__eq__)
    drill.fired.add("NeverBackedUp")
    drill.ctl("record-backup", "first", 86400)
    drill.ctl("record-shipping", 86400)
    drill.ctl("record-rehearsal", "far", "restored")
    drill.await_alerts("none", set().__eq__)


def query_dashboard(drill, file):
    board = json.loads((CHART / "monitoring" / file).read_text())
    queries = [target["expr"] for panel in board["panels"] for target in panel.get("targets", [])]
    queries += [re.fullmatch(r"label_values\((.*), \w+\)", variable["query"])[1]
                for variable in board["templating"]["list"] if variable["type"] == "query"]
    for query in queries:
        query = query.replace("$job", "skein").replace("$namespace", "").replace("$__rate_interval", "1m")
        until(lambda query=query: any(one["value"][1] != "NaN" for one in drill.query(query)) or drill.work(), query)
    print(f"{len(queries)} queries of the dashboard return data")
    return queries


def dashboard(drill):
    queries = query_dashboard(drill, "dashboard.json")
    # An "or" would hide a misspelt name. The rest exist only with TLS or LMDB.
    manual = (TOP / "docs/store/metrics.md").read_text()
    for name in set(re.findall(r"(\w+)\{", " ".join(queries + [rule["expr"] for rule in RULES]))):
        if not (re.search("_tls_|_table_", name) and re.search(f"`{name}[`{{]", manual)):
            until(lambda name=name: drill.query(name), f"Prometheus has scraped {name}", VERDICT_SECONDS)


def rolling_restart(drill):
    for node in (3, 2, 1):
        drill.ctl("can-stop", node, "--wait")
        drill.kill(node, signal.SIGTERM)
        until(lambda: drill.query("up == 0"), "Prometheus misses the node")
        drill.restart(node)
        until(lambda: not drill.query("up == 0"), "Prometheus finds the node")
        drill.work()
    until(lambda: drill.work() or not drill.alerts('ALERTS{copy="paced"}'), "no alert is pending", VERDICT_SECONDS)
    assert "NodeDown" in drill.alerts('max_over_time(ALERTS{copy="paced", alertstate="pending"}[1h])')
    fired = drill.alerts('max_over_time(ALERTS{copy="paced", alertstate="firing"}[1h])')
    assert not fired, fired
    print("no alert fired in a rolling restart")


def lost_nodes(drill):
    with drill.fault("NodeDown", "NoRedundancy", "CopiesMissing", "Degraded") as fires:
        drill.kill(3)
        fires()
        drill.await_alerts("no critical alert", {"Unavailable", "Down"}.isdisjoint)
        with drill.fault("Unavailable", "CommandsFailing") as fires:
            assert drill.send("CONFIG", "SET", "command-timeout-ms", 200) == "+OK"
            drill.kill(2)
            fires(lambda: drill.send("SET", "a", 1))
            with drill.fault("Down") as fires:
                drill.kill(1)
                fires()
                for node in (1, 2, 3):
                    drill.start(node)
    for node in (1, 2, 3):
        drill.await_ready(node)


def full_memory(drill):
    with drill.fault("MemoryFilling", "WritesRefused") as fires:
        assert drill.send("SET", "large", "x" * (3 << 20)) == "+OK"
        drill.ctl("set", "maxmemory", "2M")
        fires(drill.work)
        drill.ctl("unset", "maxmemory")


def old_backup(drill):
    with drill.fault("BackupOld") as fires:
        drill.ctl("record-backup", "brief", 1)
        fires()
        drill.ctl("record-backup", "lasting", 86400)
    with drill.fault("ShippingStalled", "ShippingGap", "ShippingDamaged", "RehearsalFailed") as fires:
        drill.ctl("record-shipping", 86400, "place=far")
        drill.ctl("record-inventory", "far", "older")
        drill.ctl("record-rehearsal", "far", "failed")
        drill.ctl("record-shipping", 1, int(time.time() - 60) * 1000, 1)
        fires()
        drill.ctl("record-shipping", 0)
        drill.ctl("record-shipping", 86400)
        drill.ctl("record-rehearsal", "far", "restored")


def lost_history(drill):
    with Drill(drill.skein, 1, "--shards=1") as single, single.watched():
        with single.fault("NoUndo") as fires:
            single.send("SET", "large", os.urandom(2 << 20).hex())
            single.api(1, "POST", "snapshot")
            single.kill(1)
            shutil.rmtree(single.dir / "1/history")
            single.restart(1, "--history-disk-bytes=1M")
            fires()
            single.restart(1)
        with single.fault("HistoryStopped") as fires:
            (single.dir / "1/history").rename(single.dir / "away")
            (single.dir / "1/history").touch()
            fires(single.work)
            (single.dir / "1/history").unlink()
            single.restart(1)
    drill.fired |= single.fired


def bad_clients(drill):
    with drill.fault("LoginsFailing") as fires:
        assert drill.send("ACL", "SETUSER", "app", "on", ">right") == "+OK"
        fires(lambda: [drill.send("AUTH", "app", "wrong") for _ in range(10)])
    with drill.fault("ClientsRefused") as fires, drill.resp(1) as only:
        assert only("CONFIG", "SET", "clients-max", 1) == "+OK"
        fires(lambda: drill.resp(1).close())
        only("CONFIG", "SET", "clients-max", 100)


def full_disk(drill):
    with drill.fault("DiskFilling") as fires:
        filler = drill.dir / "filler"
        filler.write_bytes(bytes(shutil.disk_usage(drill.dir).free - DISK_BYTES // 8))
        fires()
        filler.unlink()


def failing_checkpoint(drill):
    def checkpoint():
        drill.send("INCR", "{large}count")
        return drill.http(3, "POST", "/api/v1/snapshot").status < 300

    def limit(size):
        resource.prlimit(drill.processes[3].pid, resource.RLIMIT_FSIZE, (size, resource.RLIM_INFINITY))
    with drill.fault("CheckpointFailing") as fires:
        drill.send("SETRANGE", "large", 10 << 20, "x")
        limit(8 << 20)
        fires(checkpoint)
        limit(resource.RLIM_INFINITY)
        drill.send("DEL", "large")
        until(checkpoint, "a checkpoint succeeds")


def slow_disk(drill):
    calls = "pwrite64,pwritev,pwritev2,fdatasync"
    drill.restart(3, "--backend=epoll")
    with drill.fault("DiskSlow") as fires, subprocess.Popen(
            ["strace", "-fqo/dev/null", f"--trace={calls}", f"--inject={calls}:delay_enter=200ms",
             f"--attach={drill.processes[3].pid}"]) as tracer:
        try:
            fires(drill.work)
        finally:
            tracer.terminate()


def with_clock(skein, *variables):
    return ["env", "LD_PRELOAD=" + glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")[0], *variables, skein]


def wrong_clock(drill):
    with drill.fault("ClockSkew") as fires:
        drill.restart(3, program=with_clock(drill.skein, "FAKETIME=-20", "FAKETIME_DONT_FAKE_MONOTONIC=1"))
        fires()
        drill.restart(3)


def issue(drill, days):
    run("openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-days", str(days), "-subj", "/CN=skein",
        "-keyout", "tls.key", "-out", "tls.crt", cwd=drill.dir)


def expiring_certificate(drill):
    with drill.fault("CertificateExpiring") as fires:
        issue(drill, 3)
        drill.restart(3, f"--tls-listen=127.0.0.1:{drill.base + 50}", f"--tls-cert={drill.dir}/tls.crt",
                      f"--tls-key={drill.dir}/tls.key")
        fires()
        issue(drill, 90)


def pausing_leaders(drill):
    def pause():
        leader = drill.leader()
        other = leader % 3 + 1
        drill.processes[leader].send_signal(signal.SIGSTOP)
        until(lambda: f"\nleader:{leader}\r" not in drill.resp(other)("INFO", "skein"), "an election")
        time.sleep(0.3)
        drill.processes[leader].send_signal(signal.SIGCONT)
    with drill.fault("LeaderUnstable") as fires:
        fires(pause)


def crash_loop(drill):
    def crash():
        drill.kill(3)
        drill.restart(3)
        time.sleep(1.5)  # long enough to be scraped
    with drill.fault("NodeRestarting") as fires:
        fires(crash)


def corruption(drill):
    """It needs a node of its own, whose hour between two scrubs takes seconds."""
    with Drill(drill.skein, 1) as single, single.watched():
        with single.fault("Corruption") as fires:
            single.work()
            single.api(1, "POST", "snapshot")
            single.restart(1, "--backend=poll", "--scrub-hours=1", "--tick-ms=5000",
                           program=with_clock(drill.skein, "FAKETIME=+0 x100"))

            def rot():
                """A new checkpoint may replace the damaged one before the scrub comes."""
                with contextlib.suppress(FileNotFoundError), open(max(single.dir.glob("1/checkpoint-*.skc")), "r+b") as file:
                    file.seek(20)
                    file.write(b"rot")
            fires(rot)
        single.kill(1)  # by its clock, a graceful shutdown would time out
    drill.fired |= single.fired


def damaged_value(drill):
    with Drill(drill.skein, 3, "--shards=1", "--store=lmdb", keyed=True) as trio, trio.watched():
        with trio.fault("ReplicasDiffer") as fires:
            trio.send("SET", "key", "a value that rots")
            trio.ctl("verify")
            trio.api(3, "POST", "snapshot")
            with open(trio.dir / "3/table/data.mdb", "r+b") as file:
                file.seek(file.read().index(b"that rots"))
                file.write(b"T")
            trio.ctl("verify", "--no-wait")
            fires()
    drill.fired |= trio.fired


def isolated_learner(drill):
    with Drill(drill.skein, 2, "--shards=1", keyed=True) as pair:
        pair.ctl("demote", 2, "--wait")
        with pair.watched(), pair.fault("CopyLagging") as fires:
            until(lambda: pair.query("skein_copy_lag_seconds > 0"), "the lag is known")
            pair.kill(1)
            fires()
            pair.restart(1)
    drill.fired |= pair.fired


def unfinished_upgrade(drill):
    """It needs a cluster that has never had only this version."""
    old = Drill(drill.skein, 3, "--shards=1", keyed=True)
    old.program = [os.environ["RELEASED_SKEIN"]]
    with old:
        old.restart(1)
        with old.watched():
            old.await_alerts("MixedVersions", {"MixedVersions"}.issubset)
            for node in (2, 3):
                old.restart(node)
            old.await_alerts("one version", {"MixedVersions"}.isdisjoint)
    drill.fired.add("MixedVersions")
    print("fired and ended: MixedVersions")


# ---- skein-etcd ----

class EtcdDrill(Drill):
    def server(self):
        return [etcd_beside(self.skein)]

    def target(self, node):
        return f"127.0.0.1:{self.base + node}"

    def call(self, path, **fields):
        with contextlib.closing(http.client.HTTPConnection(self.target(1), timeout=60)) as connection:
            connection.request("POST", f"/v3/{path}", json.dumps(fields))
            return json.load(connection.getresponse())

    def put(self, size=3):
        return self.call("kv/put", key="a2V5", value="AAAA" * (size // 3))

    def work(self):
        self.put()
        self.call("kv/range", key="a2V5")
        self.call("kv/range")


def etcd_dashboard(drill):
    query_dashboard(drill, "dashboard-etcd.json")


def full_quota(drill):
    with drill.fault("EtcdQuotaFilling") as fires:
        assert "header" in drill.put(90000)
        drill.ctl("set", "quota-bytes", 100000)
        fires()
        with drill.fault("EtcdWritesRefused") as fires:
            assert "space exceeded" in drill.put(200000)["message"]
            fires()
            drill.ctl("unset", "quota-bytes")


def wrong_passwords(drill):
    with drill.fault("EtcdLoginsFailing") as fires:
        drill.call("auth/user/add", name="root", password="right")
        drill.call("auth/user/grant", user="root", role="root")
        drill.call("auth/enable")
        fires(lambda: [drill.call("auth/authenticate", name="nobody") for _ in range(10)])


def slow_writes(drill):
    def write():
        for node in (2, 3):
            drill.processes[node].send_signal(signal.SIGSTOP)
        timer = threading.Timer(0.4, lambda: [drill.processes[node].send_signal(signal.SIGCONT) for node in (2, 3)])
        timer.start()
        drill.put()
        timer.join()
    with drill.fault("EtcdWritesSlow") as fires:
        fires(write)


def lost_etcd_nodes(drill):
    with drill.fault("NodeDown", "NoRedundancy", "Degraded") as fires:
        drill.ctl("set", "command-timeout-ms", 2000)
        drill.kill(3)
        fires()
        with drill.fault("Unavailable", "EtcdCallsFailing") as fires:
            drill.kill(2)
            fires(drill.put)
            for node in (2, 3):
                drill.start(node)


def expiring_etcd_certificate(drill):
    """Prometheus then has to use the management port."""
    files = [f"--tls-cert={drill.dir}/tls.crt", f"--tls-key={drill.dir}/tls.key"]
    issue(drill, 3)
    single = EtcdDrill(drill.skein, 1, *files)
    single.target = lambda node: single.url(node)[7:]
    with single, single.watched():
        single.await_alerts("CertificateExpiring", {"CertificateExpiring"}.issubset)
        issue(drill, 90)
        single.await_alerts("its end", {"CertificateExpiring"}.isdisjoint)
    print("fired and ended: CertificateExpiring")


def etcd(skein):
    assert re.findall(r"^\| `(Skein\w+)`", (TOP / "docs/etcd.md").read_text(), re.M) == [
        rule["alert"] for rule in GROUPS["skein-etcd"]]
    with EtcdDrill(skein, 3, "--election-ticks=30", keyed=True) as drill:
        with drill.watched():
            for step in first_backup, etcd_dashboard, full_quota, slow_writes, wrong_passwords, lost_etcd_nodes:
                step(drill)
        expiring_etcd_certificate(drill)
    assert {f"Skein{name}" for name in drill.fired} >= {rule["alert"] for rule in GROUPS["skein-etcd"]}
    return 0


SHORT = [first_backup, dashboard, rolling_restart, full_memory, lost_nodes]
WHOLE = [*SHORT, old_backup, bad_clients, full_disk, failing_checkpoint, pausing_leaders, slow_disk, wrong_clock,
         expiring_certificate, crash_loop, corruption, damaged_value, isolated_learner, lost_history, unfinished_upgrade]


def main(skein, *names):
    need("prometheus")
    enter_namespaces(processes=True)
    if os.readlink("/proc/self") != str(os.getpid()):
        skip("this user may not mount /proc")
    manual = (TOP / "docs/store/monitoring.md").read_text()
    assert re.findall(r"^\| `(Skein\w+)`", manual, re.M) == [rule["alert"] for rule in RULES]
    # The machine's own disk may be full or slow enough for an alert.
    run("mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES}", "none", "/run")
    tempfile.tempdir = "/run"
    if names[0] == "etcd":
        return etcd(pathlib.Path(skein).absolute())
    steps = {"short": SHORT, "whole": WHOLE}.get(names[0]) or [globals()[name] for name in names]
    with Drill(pathlib.Path(skein).absolute(), 3, "--shards=2", "--partitions=2", keyed=True) as drill, drill.watched():
        for step in steps:
            step(drill)
    assert steps != WHOLE or {f"Skein{name}" for name in drill.fired} == {rule["alert"] for rule in RULES}
    print(f"{len(drill.fired)} of {len(RULES)} alerts fired")
    return 0


sys.exit(main(*sys.argv[1:]))
