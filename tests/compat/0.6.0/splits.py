# SPDX-License-Identifier: Apache-2.0
"""Clusters that release 0.6.0 has split in place under writes, and that were killed in a further split. Their moments are:
    old        before the first split          split    after the splits
    last       after further writes            anew     in a cluster that was restored from "last"
Each archive has three nodes with their history, whose bases are links to checkpoints. That of the memory store also has a bucket with
both clusters, and one whose key was thrown away. The streamed backups are of "old" and "last"."""
import glob
import json
import os
import re
import signal
import subprocess
import tempfile
import time
from samples import EXPIRY, Moments, Twin, compare, listing, nothing_is_damaged, pack, restore, skein, wait, write_types
import common
from common import NODES, WINDOW, run, unpack
from nodes import ENV, SKEIN, Cluster

SETS = {"split": ["--shards", "2", *WINDOW], "split-lmdb": ["--shards", "1", "--store", "lmdb", *WINDOW]}
PLACE = "kept:bucket"


def backup_script(root, *words, to=None, **variables):
    """Runs `skein backup`. The cluster records the place, so its name is always the same."""
    env = {k: v for k, v in ENV.items() if not k.startswith(("RCLONE_", "BACKUP_", "KEEP_"))}
    env |= {"PATH": f"{common.BIN}:{ENV['PATH']}", "SKEIN_CONNECT": NODES, "BACKUP_TO": PLACE, "KEEP_DAYS": "9999", "TMPDIR": root,
            "RCLONE_CONFIG": os.devnull, "RCLONE_CONFIG_KEPT_TYPE": "alias", "RCLONE_CONFIG_KEPT_REMOTE": root, **variables}
    if not to:
        return run(SKEIN, "backup", *words, env=env)
    with open(to, "wb") as out:
        run(SKEIN, "backup", *words, env=env, stdout=out)


def partitions():
    return json.loads(skein("cluster", "partitions", "--json"))


# ---- making ----

def split_under_writes(c, count):
    """A list's pages change their owner, and rows of the index of expiries come and go."""
    splitting = subprocess.Popen([SKEIN, "cluster", "rebalance", "--partitions", str(count), "--connect", NODES], env=ENV, stdout=subprocess.DEVNULL)
    while splitting.poll() is None:
        n = c.real("LLEN", "steps")
        c("RENAME", f"wandering:{n}", f"wandering:{n + 1}"), c("RPUSH", "steps", n), c("DEL", f"brief:{n}")
        c("SET", f"brief:{n + 1}", 1, "PXAT", EXPIRY), c("HSET", f"tally:{n % 16}", n, n), c("PEXPIREAT", f"tally:{n % 16}", EXPIRY + n)
    assert splitting.returncode == 0


def write_tail(c):
    """What store edition 8 has changed: repeated keys, pipelines with long replies or unknown growth, and steps over expired keys."""
    c("SADD", "{s}a", *range(300)), c("SUNIONSTORE", "{s}b", *["{s}a"] * 100)
    c("ZADD", "{s}z", *(x for i in range(300) for x in (i / 8, i))), c("ZUNIONSTORE", "{s}y", 20, *["{s}z"] * 20, "AGGREGATE", "MAX")
    c.pipeline([line for i in range(12) for line in (f"RPUSH {{p}}list {i}", "LRANGE {p}list 0 -1", f"COPY {{p}}list {{p}}copy:{i % 3} REPLACE")])
    c.pipeline([f"SET {{e}}{i} 1 PX 50" for i in range(200)])
    time.sleep(0.3)
    c("MULTI"), c("RANDOMKEY"), c("MSET", *(x for i in range(8) for x in (f"tail:m{i}", i))), c("EXEC")
    c("SET", "tail:large", b"compressible " * 9000), c("DEL", "old:3:set"), c("LMOVE", "old:700:list", "tail:taken", "LEFT", "RIGHT")


def kill_in_split(cluster, pattern):
    """Kills all nodes once two of them have a new path in partitions/ that matches."""
    def found():
        return set(glob.glob(f"{cluster.root}/node-*/partitions/{pattern}"))

    def committed():
        return sum(len(re.findall(r"\bsplit +node=", open(log).read())) for log in glob.glob(f"{cluster.root}/*.log"))

    before, count = found(), committed()
    assert count > 0
    splitting = subprocess.Popen([SKEIN, "cluster", "split", str(partitions()["partitions"][-1]["id"]), "--no-wait", "--connect", NODES],
                                 env=ENV, stdout=subprocess.DEVNULL)
    wait(lambda: len(found() - before) >= 2, "two nodes have the new partition", pause=0.0005)
    cluster.end(signal.SIGKILL), splitting.kill(), splitting.wait()
    assert committed() == count and found() - before, "the split has ended too soon; try again"


def make(name, root):
    has_bucket = name == "split"

    def ship():
        return has_bucket and backup_script(root, "ship", "once")

    os.mkdir(f"{root}/bucket")
    with Twin(name) as c:
        with Cluster(root, SETS[name] + ["--tick-ms", "200"]) as cluster:
            c.ours = cluster.client(1)
            c("SET", "first", 1), ship(), write_types(c), c("RPUSH", "wandering:0", *(b"item %d" % i * 5 for i in range(300)))
            c.note("old"), skein("snapshot", "save", f"{root}/old.snap"), ship()
            split_under_writes(c, 3), split_under_writes(c, 6)
            c.note("split"), write_tail(c), skein("cluster", "verify")
            c.note("last"), skein("snapshot", "save", f"{root}/last.snap"), ship()
            if has_bucket:
                backup_script(root, "rehearse")
            kill_in_split(cluster, "*[0-9]/identity" if has_bucket else "*.seed")
        assert any(os.stat(path).st_nlink > 1 for path in glob.glob(f"{root}/node-1/**/*.skc", recursive=True)), "no base is a link"
        if has_bucket:
            with tempfile.TemporaryDirectory() as there, restore(f"{root}/last.snap", there) as cluster:
                c.ours = cluster.client(1)
                ship(), c("SET", "anew", 1), c.note("anew"), ship()
            make_sealed(root, c)
        c.save()
    pack(name, root, "node-1", "node-2", "node-3", *(["bucket", "sealed"] if has_bucket else []))
    pack(f"backup-{name}", root, "old.snap", "last.snap")


def make_sealed(root, moments):
    os.mkdir(f"{root}/sealed")
    recipient = re.search(r"age1\w+", run("age-keygen"))[0]
    with tempfile.TemporaryDirectory() as there, Cluster(there, ["--shards", "1"], 1) as cluster:
        cluster.client(1)("SET", "a", 1)
        backup_script(root, "ship", "once", BACKUP_TO="kept:sealed", BACKUP_RECIPIENTS=recipient)
    moments.lines["sealed"] = {recipient}


# ---- checking ----

def save_backup(what, root, expected, save):
    """save(FILE) makes the backup. Returns its check, which needs the ports."""
    there = tempfile.mkdtemp(dir=root)
    save(f"{there}/backup.snap")
    return lambda: check_restored(what, f"{there}/backup.snap", there, expected)


def check_restored(what, backup, root, expected, flags=()):
    with restore(backup, root, flags) as cluster:
        compare(what, listing(cluster.client(1)), expected)


def check_keys(name, root):
    unpack(name, root)
    expected = Moments(name).load().lines["last"]
    with Cluster(root, SETS[name]) as cluster:
        for n in cluster.nodes:
            compare(f"node {n}", listing(cluster.client(n)), expected)
        count = len(partitions()["partitions"])
        assert count >= 6, f"it has only {count} partitions"
        skein("cluster", "rebalance", "--partitions", str(count + 1)), skein("cluster", "verify")
        c = cluster.client(1)
        compare("after another split", listing(c), expected)
        assert c("INCR", "{old}a") == 6, "it takes no writes"
    nothing_is_damaged(root)
    return f"{len(expected)} lines on each of 3 nodes, and after another split"


def check_history(name, root):
    unpack(name, root)
    moments, checks = Moments(name).load(), []

    def save(source, at, *more):
        checks.append(save_backup(f"{source} at {at}", root, moments.lines[at],
                                  lambda file: run(SKEIN, "snapshot", "save", file, "--at", moments.times[at], *more)))

    save("a stopped node", "split", "--history", f"{root}/node-2")
    with Cluster(root, SETS[name] + ["--checkpoint-interval-ms", "300", "--checkpoints-kept", "1"]) as cluster:
        c = [cluster.client(n) for n in cluster.nodes][0]
        for _ in range(3):  # new checkpoints must not reuse a file that is also a base
            c("MSET", *(x for i in range(24) for x in (f"key{i}", os.urandom(30_000))))
            time.sleep(1.5)
        save("the nodes", "old", "--connect", NODES), save("the nodes", "last", "--connect", NODES)
    for check in checks:
        check()
    return "a moment from a stopped node, and 2 from the nodes after new checkpoints"


def check_bucket(name, root):
    unpack(name, root)
    moments = Moments(name).load()
    # "latest" needs no --timeline only because the second cursor names its parent.
    for at, time_of in (("old", moments.times["old"]), ("split", moments.times["split"]), ("anew", "latest")):
        save_backup(f"the bucket at {at}", root, moments.lines[at], lambda file: backup_script(root, "fetch", "--at", time_of, to=file))()
    (recipient,) = moments.lines["sealed"]
    assert recipient[:10] in backup_script(root, "list", BACKUP_TO="kept:sealed"), "the key of the sealed bucket is not named"
    with Cluster(root, SETS[name]) as cluster:
        for n in cluster.nodes:
            cluster.client(n)

        def status():
            return subprocess.run([SKEIN, "status", "--connect", NODES], env=ENV, capture_output=True, text=True).stdout

        wait(lambda: all(re.search(f"{word}.*{PLACE}", status()) for word in ("shipped", "rehearsed")), "skein status shows the place's records", 30)
        starts = glob.glob(f"{root}/bucket/history/*/*.start")
        backup_script(root, "ship", "once")
        assert glob.glob(f"{root}/bucket/history/*/*.start") == starts, "shipping does not go on from the stored cursor"
    return "3 moments of 2 timelines, a key's name and the cluster's records; shipping goes on"


def check_backups(name, root):
    unpack(name, root)
    moments = Moments(name.removeprefix("backup-")).load()
    for at in ("old", "last"):
        check_restored(at, f"{root}/{at}.snap", tempfile.mkdtemp(dir=root), moments.lines[at], ["--store", "lmdb"] * (name == "backup-split"))
    return "before and after the splits, restored into the other store"


CHECKS = [*((name, check) for name in SETS for check in (check_keys, check_history)), ("split", check_bucket),
          *((f"backup-{name}", check_backups) for name in SETS)]
