#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The data that release 0.5.0 stored: that of 0.4.0, idempotent streams, the history on the nodes and in a bucket, the
registry's new records, and the folder of `skein setup`. Run it as 0.2.0/stored.py; `check NAME...` takes only those samples.
It needs rclone and openssl; `make` also needs REAL=redis-server (8.8 or newer), and ETCD_ENDPOINT for etcd_history.py."""
import importlib
import os
import re
import runpy
import sys
import tempfile
import time

import folder
from common import DATA, NODES, WINDOW, backup_script, moment, run, unpack
from nodes import PORT, SKEIN, Cluster

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.append(os.path.join(HERE, "..", "0.4.0"))
stored = runpy.run_path(os.path.join(HERE, "..", "0.4.0", "stored.py"))["stored"]
etcd_history = importlib.import_module("etcd_history")

earlier_write, earlier_listing = stored.write, stored.listing
UNDONE = ["{undo}a", "{undo}b", "{undo}c"]
making = None  # the folder of the sample that is being made


def skein(*words):
    return run(SKEIN, *words, "--connect", NODES)


def pipeline(c, *lines):
    c.file.write("".join(line + "\r\n" for line in lines).encode())
    c.file.flush()
    return [c.reply() for _ in lines]


def write(c, tag):
    if making and tag == "old":
        c("SET", "first", 1), c("DEL", "first")
        backup_script(making, "ship", "once")
    # Redis has no DELIFEQ.
    def either(*w):
        return c("DELEX", w[1], "IFEQ", w[2]) if w[0] == "DELIFEQ" and not making else c(*w)
    either.info = c.info
    earlier_write(either, tag)
    jobs = f"{tag}:jobs"  # its ids are of 2046, so its records last until then
    c("XADD", jobs, f"{stored.EXPIRY}-0", "job", "first"), c("XCFGSET", jobs, "IDMP-DURATION", 3600, "IDMP-MAXSIZE", 300)
    pipeline(c, *(f"XADD {jobs} IDMP shop order-{i} * job {i}" for i in range(150)), f"XADD {jobs} IDMPAUTO till * job auto")
    c("XGROUP", "CREATE", jobs, "workers", 0), c("XREADGROUP", "GROUP", "workers", "one", "COUNT", 4, "STREAMS", jobs, ">")
    c("XNACK", jobs, "workers", "FAIL", "IDS", 2, f"{stored.EXPIRY}-2", f"{stored.EXPIRY}-1")
    c("INCREX", f"{tag}:rate", "BYINT", 4, "PXAT", stored.EXPIRY)
    pipeline(c, *(line for i in range(12) for line in ("MULTI", f"RPUSH {tag}:p{i % 4} {i}", f"LRANGE {tag}:p{i % 4} 0 -1", "EXEC", "PING")))
    if not making:
        return
    if tag == "old":
        at = moment()
        pipeline(c, "SET {undo}a 1", "MULTI", "SET {undo}b 2", "SET {undo}c 3", "EXEC")
        write_id = skein("history", "list", "--key", "{undo}c").splitlines()[1].split()[3]
        with open(f"{making}/moments", "w") as f:
            f.write(f"{at}\nbefore {write_id}\n")
        c("DEL", *UNDONE)
    skein("cluster", "verify")
    backup_script(making, "ship", "once")
    if tag == "tail":
        skein("history", "hold"), skein("cluster", "reserve-stop", "3", "--wait")


def retries(c, tag):
    jobs = f"{tag}:jobs"
    ids = [c("XADD", jobs, "IDMP", "shop", f"order-{i}", "*", "job", i) for i in (0, 149)] + [c("XADD", jobs, "IDMPAUTO", "till", "*", "job", "auto")]
    owners = [(row[1], row[3]) for row in c("XPENDING", jobs, "workers", "-", "+", 9)]
    info = c("XINFO", "STREAM", jobs)
    return f"retries {tag} {ids} {owners} {[info[info.index(name) + 1] for name in (b'idmp-duration', b'idmp-maxsize')]}"


def listing(c):
    return earlier_listing(c) | {retries(c, "old"), retries(c, "tail")}


def compare(what, found, expected):
    assert found == expected, f"{what}: {len(found ^ expected)} lines differ: {min(found ^ expected)}"


def save_moments(root, source, save):
    """save(AT, FILE) makes a backup. The first two moments lie behind the nodes' checkpoints, so only the history has them."""
    whole = set(open(f"{DATA}/listing.txt").read().splitlines())
    old = {line for line in whole if line.startswith("function") or line.startswith(("0 ", "3 ", "retries")) and "old" in line.split()[1]}
    for at, undone in zip([*open(f"{root}/moments").read().splitlines(), "latest"], ([None] * 3, [b"1", None, None], [None] * 3)):
        there = tempfile.mkdtemp(dir=root)
        save(at, f"{there}/backup.snap")
        yield f"{source} at {at}", there, undone, whole if at == "latest" else old


def check_backup(what, root, undone, expected):
    run(SKEIN, "snapshot", "restore", f"{root}/backup.snap", "--data", f"{root}/node-1")
    with Cluster(root, ["--shards", "1"], 1) as cluster:
        c = cluster.client(1)
        assert c("MGET", *UNDONE) == undone, f"{what}: the pipeline is cut at another write"
        c("DEL", *UNDONE)
        compare(what, listing(c) if what.endswith("latest") else keys_listing(c) | {retries(c, "old")}, expected)


def check_history(name, root):
    unpack(name, root)
    with stored.Nodes(root, name) as cluster:
        for n in cluster.nodes:
            cluster.client(n)
        backups = list(save_moments(root, "nodes", lambda at, file: skein("snapshot", "save", file, "--at", at)))
        backups += save_moments(root, "bucket", lambda at, file: backup_script(root, "fetch", "--at", at, to=file))
        backup_script(root, "ship", "once")
        starts = [file for _, _, files in os.walk(f"{root}/bucket") for file in files if file.endswith(".start")]
        assert len(starts) == 1, "shipping does not go on from the stored cursor"
        skein("cluster", "verify")
    for backup in backups:
        check_backup(*backup)
    return "3 moments from the nodes and from the bucket"


class WithMetrics(stored.Nodes):
    def start(self, n, program):
        self.flags = ["--shards", "1", "--metrics", f"127.0.0.1:{PORT + 5 + n}"]
        return super().start(n, program)


def check_records(name, root):
    unpack(name, root)
    with WithMetrics(root, name) as cluster:
        cluster.procs[2].kill(), cluster.procs.pop().wait()  # its return would end the reservation
        cluster.client(1), cluster.client(2)
        skein("cluster", "release-stop", "3")
        until, metrics = time.time() + 20, {}
        while "skein_cluster_shipping_max_lag_seconds" not in metrics and time.time() < until:
            time.sleep(0.5)
            text = run(SKEIN, "metrics", "--connect", f"127.0.0.1:{PORT + 6}")
            metrics = dict(re.findall(r"^(\w+)\S* (\S+)$", text, re.M))
        assert float(metrics.get("skein_cluster_verified_age_seconds", -1)) >= 0, "the last comparison is forgotten"
        assert float(metrics.get("skein_cluster_shipping_max_lag_seconds", 0)) == 120, "the shipper's report is forgotten"
    return "a reserved stop, the last comparison and the shipper's report"


def make_learner(root):
    with stored.Nodes(root, "") as cluster:
        cluster.client(3)
        skein("cluster", "demote", "3", "--wait")
        time.sleep(3)
        skein("snapshot", "save", f"{root}/backup.snap")
    run("tar", "--owner=0", "--group=0", "-cJf", f"{DATA}/backup-learner.tar.xz", "-C", root, "backup.snap")


def check_learner(name, root):
    unpack(name, root)
    run(SKEIN, "snapshot", "restore", f"{root}/backup.snap", "--data", f"{root}/node-1")
    with stored.Nodes(root, name) as cluster:
        cluster.client(2), cluster.client(3)
        skein("cluster", "set", *cluster.peers.split(","), "--wait")
        assert [line.split()[0] for line in skein("cluster", "members").splitlines() if "learner" in line] == ["3"], "the learner has a vote"
    return "the learner is one again"


def check_keys(name, root):
    return f"{stored.check(name, root)} keys on each of 3 nodes"


keys_listing = runpy.run_path(stored.__file__)["listing"]
stored.DATA, stored.write, stored.listing = DATA, write, listing
stored.SETS = {name: flags + WINDOW for name, flags in stored.SETS.items() if name != "keys"}
CHECKS = [*((name, check_keys) for name in [*stored.SETS, "backup-types", "backup-partitions"]),
          *((name, check_history) for name in stored.SETS), ("types", check_records), ("backup-learner", check_learner),
          *etcd_history.CHECKS, ("setup", folder.check)]

if __name__ == "__main__" and sys.argv[1:] == ["make"]:
    stored.make_listing()
    for name in stored.SETS:
        with tempfile.TemporaryDirectory() as making:
            stored.make(name, making)
    for make in (make_learner, etcd_history.make, folder.make):
        with tempfile.TemporaryDirectory() as root:
            make(root)
elif __name__ == "__main__":
    chosen, good = [row for row in CHECKS if row[0] in sys.argv[2:]] or CHECKS, 0
    for name, check in chosen:
        with tempfile.TemporaryDirectory() as root:
            try:
                print(f"ok    {name}: {check(name, root)}", flush=True)
                good += 1
            except Exception as e:
                print(f"FAULT {name}: {e}", flush=True)
    print(f"{good} of {len(chosen)}")
    sys.exit(good != len(chosen))
