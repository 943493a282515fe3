# SPDX-License-Identifier: Apache-2.0
"""Clusters of release 0.7.0 whose leader hung twice under forwarded writes, so that their logs and their history have numbered
writes and inquiries (log edition 7). A checkpoint lies between the two failovers, and the nodes were killed. The moments are:
    old        before the first failover       resent   after it       last   after the second
The archive of the memory store also has a bucket. A backup is of "last", beside a directory into which it was restored under a mark."""
import glob
import json
import os
import pathlib
import re
import signal
import tempfile
from recorded import api
from common import NODES, WINDOW, run, unpack
from nodes import ENV, SKEIN, Cluster
from samples import Moments, Twin, compare, listing, nothing_is_damaged, pack, skein, write_types
from splits import PLACE, backup_script, check_restored, save_backup

SETS = {"failover": ["--shards", "1", "--lease-drift-ppm", "500", *WINDOW],
        "failover-lmdb": ["--shards", "2", "--partitions", "3", "--store", "lmdb", "--lease-drift-ppm", "500", *WINDOW]}
SCRIPT = f"-- {'So long a text travels as its digest. ' * 8}\nreturn redis.call('APPEND', KEYS[1], ARGV[1])"
INQUIRY = (48 | 1 << 31).to_bytes(4, "little") + bytes(8) + (7).to_bytes(8, "little")
MARK = "0123456789abcdef-1"


# ---- making ----

def write_forwarded(c, tag):
    """Each of these shows it if it is lost or applied twice."""
    c.pipeline([f"INCR count:{i}" for i in range(24)])
    for i in range(6):
        c("EVAL", SCRIPT, 1, f"text:{i}", tag), c("RPUSH", f"queue:{i}", tag, i, tag), c("BLMOVE", f"queue:{i}", f"{{queue:{i}}}taken", "LEFT", "RIGHT", 5)
    c("MULTI"), c("INCRBY", "from", -3), c("INCRBY", "to", 3), c("EXEC")


def inquiries(root):
    logs = glob.glob(f"{root}/node-1/**/*.wal", recursive=True)
    return {body for path in logs for body in re.findall(re.escape(INQUIRY) + b"(.{32})", pathlib.Path(path).read_bytes(), re.S)}


def hang_leader(cluster, c, tag):
    """The client is on node 1, which sends each write to node 3 before it finds that node silent."""
    skein("cluster", "transfer", "3"), write_forwarded(c, tag)
    before = inquiries(cluster.root)
    cluster.procs[2].send_signal(signal.SIGSTOP)
    write_forwarded(c, tag)
    cluster.procs[2].send_signal(signal.SIGCONT)
    cluster.client(3)
    assert inquiries(cluster.root) - before, "the failover has left no inquiry; try again"


def make(name, root):
    def ship():
        return name == "failover" and backup_script(root, "ship", "once")

    os.mkdir(f"{root}/bucket")
    with Twin(name) as c, Cluster(root, SETS[name] + ["--tick-ms", "200"]) as cluster:
        c.ours = cluster.client(1)
        c("SET", "first", 1), ship()
        if "--partitions" in SETS[name]:
            skein("cluster", "rebalance")
        write_types(c), c.note("old"), hang_leader(cluster, c, "a"), c.note("resent")
        for n in cluster.nodes:
            api("compact-log", node=n)
        hang_leader(cluster, c, "b"), c.note("last"), c.save(), ship()
        api("record-backup-files", f"place={PLACE}", "revision=3-abc", "keep_days=9999", "keep_count=5")
        api("record-backup", "name=nightly", "max_age_seconds=86400", f"place={PLACE}")
        skein("backup", "save", f"{root}/last.snap")
        skein("cluster", "set", "read-level", "lease")
    pack(name, root, "node-1", "node-2", "node-3", *(["bucket"] if name == "failover" else []))
    run(SKEIN, "cluster", "set-aside", MARK, "--data", f"{root}/restored/node-1")
    run(SKEIN, "snapshot", "restore", f"{root}/last.snap", "--data", f"{root}/restored/node-1", env=ENV | {"SKEIN_REBUILD": MARK})
    pathlib.Path(f"{root}/restored/node-1/restore-done").touch()  # as `skein backup restore` does through ssh
    pack(f"backup-{name}", root, "last.snap", "restored")


# ---- checking ----

def check_keys(name, root):
    unpack(name, root)
    expected = Moments(name).load().lines["last"]
    for n in (1, 2, 3):  # else the peers would silently repair what one node cannot read
        run(SKEIN, "log", "verify", f"{root}/node-{n}")
    with Cluster(root, SETS[name]) as cluster:
        for n in cluster.nodes:
            compare(f"node {n}", listing(cluster.client(n)), expected)
        history = api("describe-history")
        assert (history["backup_name"], history["backup_place"]) == ("nightly", PLACE), "the last backup is forgotten"
        assert [history["backup_files"][k] for k in ("revision", "keep_days", "keep_count")] == ["3-abc", 9999, 5], "the backups' settings are forgotten"
        assert re.search(r"read-level +lease", skein("cluster", "settings")), "the read level is forgotten"
        assert cluster.client(1)("INCR", "count:0") == 5, "it takes no writes"
    nothing_is_damaged(root)
    return f"{len(expected)} lines on each of 3 nodes, and the cluster's records"


def check_history(name, root):
    unpack(name, root)
    moments, checks = Moments(name).load(), []

    def save(source, at, *more):
        checks.append(save_backup(f"{source} at {at}", root, moments.lines[at],
                                  lambda file: run(SKEIN, "snapshot", "save", file, "--at", moments.times[at], *more)))

    save("a stopped node", "resent", "--history", f"{root}/node-2")
    with Cluster(root, SETS[name]) as cluster:
        for n in cluster.nodes:
            cluster.client(n)
        save("the nodes", "last", "--connect", NODES)
    for check in checks:
        check()
    return "a moment after each failover, from a stopped node and from the nodes"


def check_bucket(name, root):
    unpack(name, root)
    moments = Moments(name).load()
    for at, time_of in (("old", moments.times["old"]), ("last", "latest")):
        save_backup(f"the bucket at {at}", root, moments.lines[at], lambda file: backup_script(root, "fetch", "--at", time_of, to=file))()
    return "2 moments from the bucket"


def check_backup(name, root):
    unpack(name, root)
    expected = Moments(name.removeprefix("backup-")).load().lines["last"]
    check_restored("the backup", f"{root}/last.snap", tempfile.mkdtemp(dir=root), expected, ["--store", "lmdb"] * (name == "backup-failover"))
    facts = json.loads(run(SKEIN, "cluster", "inspect", "--data", f"{root}/restored/node-1"))
    assert facts["restored_from"] == MARK and facts["restored_here"] and "restored_seconds_ago" in facts, "the marks of the restore are lost"
    with Cluster(f"{root}/restored", ["--shards", "1"], 1) as cluster:
        compare("the restored directory", listing(cluster.client(1)), expected)
    return "restored into the other store; the directory of a restore starts, and has its marks"


CHECKS = [*((name, check) for name in SETS for check in (check_keys, check_history)), ("failover", check_bucket),
          ("backup-failover", check_backup), ("backup-failover-lmdb", check_backup)]
