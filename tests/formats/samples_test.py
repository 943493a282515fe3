#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the files that only an unusual event leaves behind still open, and still have their effect.

    samples_test.py SKEIN GOSSIP_PAIR [--write] [NAME...]

Version 0.7.0 wrote the sample `destination`, and release 0.6.0 the others. --write makes only those that
are missing, because a sample must never change, and checks nothing. The samples hold addresses, so the
test has a network of its own, where the ports can be fixed.
"""
import json
import os
import pathlib
import shutil
import signal
import sys

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent))
from harness import Cluster, until
from harness.cases import enter_namespaces
from harness.cluster import Discovered
from harness.disk import flip
from harness.sandbox import run

VALUES = {f"key:{n}": f"value {n}" for n in range(40)}
PLACE = "/srv/backups"
# So many long names make the roster exceed the 1,024 bytes that a checkpoint of version 3 has for it.
LEARNERS = {node: f"{'a' * 55}.{'b' * 55}.n{node}.localhost:{7100 + node}" for node in range(2, 10)}


def start(cluster, *nodes):
    for node in nodes:
        cluster.start(node)
    cluster.await_ready(*nodes)


def write_gossip(cluster):
    (cluster.dir / "ticket").write_text(run(GOSSIP_PAIR, cwd=cluster.dir).stdout)
    return "sender", "receiver", "ticket"


def check_gossip(cluster):
    assert run(GOSSIP_PAIR, (cluster.dir / "ticket").read_text(), cwd=cluster.dir).stdout == "a stored message\n"


def write_discovered(cluster):
    start(cluster, 1, 2, 3)
    cluster.set_keys(1, {f"number:{node}": cluster.info(node)["node"] for node in (1, 2, 3)})
    return 1, 2, "secret"


def check_discovered(cluster):
    """Two nodes are too few to found a cluster, so they must remember theirs."""
    start(cluster, 1, 2)
    cluster.check_keys(1, {f"number:{node}": cluster.info(node)["node"] for node in (1, 2)})


def write_repair(cluster):
    start(cluster, 1, 2, 3)
    for key, value in VALUES.items():
        cluster.set_keys(3, {key: value})
    until(lambda: cluster.info(3)["keys"] == str(len(VALUES)), "node 3 has all keys")
    cluster.stop_all()
    segment = min(cluster.data(3).glob("wal/*.wal"))
    flip(segment, segment.read_bytes().index(b"value 5"), 1)
    cluster.start(3)
    until(lambda: cluster.info(3)["log_repairing"] == "1", "node 3 waits for its repair")
    return 1, 3


def check_repair(cluster):
    cluster.start(3)
    until(lambda: cluster.info(3)["log_repairing"] == "1", "node 3 waits for its repair")
    cluster.start(1)
    until(lambda: cluster.info(3)["log_repairs"] == "1", "node 3 is repaired")
    cluster.check_keys(3, VALUES)


def write_yielded(cluster):
    """Node 1 loses its disk, and founds a second cluster while the others are down."""
    start(cluster, 1, 2, 3)
    cluster.set_keys(1, VALUES)
    cluster.stop_all()
    shutil.rmtree(cluster.data(1))
    cluster.start(1, "--peers", cluster.peers(1))
    cluster.await_serving(1)
    start(cluster, 2, 3)
    cluster.await_exit(1, status=1)
    return (1,)


def check_yielded(cluster):
    cluster.start(1, "--peers", cluster.peers(1))
    assert "has given way" in cluster.last_words(1)


def write_contested(cluster):
    """Node 3 is recovered although the others serve."""
    start(cluster, 1, 2, 3)
    cluster.set_keys(1, VALUES)
    cluster.kill(3, signal.SIGTERM)
    run(SKEIN, "cluster", "recover", "--data", cluster.data(3), "--accept-loss")
    cluster.start(3)
    until(lambda: all((cluster.data(node) / "contested").exists() for node in (1, 2)), "both store the verdict")
    return 1, 2, 3


def check_contested(cluster):
    start(cluster, 3)
    cluster.start(1)
    cluster.logged(1, "nothing shows which one is right")
    start(cluster, 2)
    cluster.check_keys(1, VALUES)


def write_removed(cluster):
    cluster.start(1, "--partitions", 1, "--replicas", 1)
    until(lambda: cluster.api(1, "GET", "partitions")["partitioned"], "there is a map")
    cluster.start(2, "--data-node")
    cluster.ctl("attach", cluster.peers(2))
    cluster.await_serving(2)
    cluster.ctl("drain", 2)
    cluster.ctl("detach", 2)
    cluster.await_exit(2, status=None)
    return 1, 2


def check_removed(cluster):
    """A node that is attached again deletes the file, but only if it has found it at its start."""
    start(cluster, 1)
    cluster.ctl("attach", cluster.peers(2))
    cluster.start(2, "--data-node")
    until(lambda: not (cluster.data(2) / "partitions/removed").exists(), "node 2 is admitted")


def write_records(cluster):
    start(cluster, 1)
    cluster.await_edition(1)
    for method, path, body in (
            ("PUT", "last-backup", {"name": "nightly", "max_age_seconds": 86400}),
            ("PUT", "shipping", {"place": PLACE, "max_lag_seconds": 77}),
            ("PUT", "inventory", {"place": PLACE, "missing": "older"}),
            ("PUT", "rehearsal", {"place": PLACE, "outcome": "restored", "seconds": 12}),
            ("POST", "events", {"type": "deployed", "message": "a stored event"})):
        cluster.api(1, method, path, body)
    for node, address in LEARNERS.items():
        cluster.start(node, "--join", "--peers", f"{cluster.peers(1)},{node}={address}",
                      "--peer-listen", cluster.peer(node))
        cluster.ctl("add", f"{node}={address}", "--learner", "--wait")
    cluster.api(1, "POST", "log/compact")
    return (1,)


def check_records(cluster):
    start(cluster, 1)
    history = cluster.api(1, "GET", "history")
    (place,), (rehearsal,) = history["places"], history["rehearsals"]
    assert (history["backup_name"], history["backup_place"]) == ("nightly", ""), history
    assert (place["place"], place["max_lag_seconds"], place["missing"]) == (PLACE, 77, "older"), place
    assert (rehearsal["outcome"], rehearsal["seconds"]) == ("restored", 12), rehearsal
    assert "a stored event" in json.dumps(cluster.api(1, "GET", "events"))
    assert "record-rehearsal" in json.dumps(cluster.api(1, "GET", "audit"))
    members = cluster.api(1, "GET", "members")["members"]
    assert {member["node"]: member["address"] for member in members if member["node"] > 1} == LEARNERS, members


def write_destination(cluster):
    start(cluster, 1)
    cluster.await_edition(1)
    cluster.api(1, "PUT", "backup-files", {"place": PLACE, "revision": "3-abc", "keep_days": 9})
    cluster.api(1, "PUT", "last-backup", {"name": "nightly", "max_age_seconds": 86400, "place": PLACE})
    return (1,)


def check_destination(cluster):
    start(cluster, 1)
    until(lambda: cluster.api(1, "GET", "history")["backup_place"] == PLACE, "the record is replayed")
    files = cluster.api(1, "GET", "history")["backup_files"]
    assert (files["revision"], files["keep_days"]) == ("3-abc", 9), files


def write_groups(cluster):
    cluster.start(1, "--groups", 3)
    cluster.set_keys(1, VALUES)
    cluster.run("snapshot", "save", cluster.dir / "backup.snap", "--connect", cluster.address(1))
    return ("backup.snap",)


def check_groups(cluster):
    cluster.run("snapshot", "restore", cluster.dir / "backup.snap", "--data", cluster.data(1))
    cluster.start(1, "--groups", 3)
    cluster.check_keys(1, VALUES)


def write_restoring(cluster):
    cluster.run("cluster", "set-aside", "a-stored-mark", "--data", cluster.data(1))
    return (1,)


def check_restoring(cluster):
    assert "a-stored-mark" in cluster.run("cluster", "inspect", "--data", cluster.data(1)).stdout


# The kind of cluster and its size, the writer, which returns the folders to keep, and the check.
SAMPLES = {
    "gossip": (Cluster, 0, write_gossip, check_gossip),
    "discovered": (Discovered, 3, write_discovered, check_discovered),
    "repair": (Cluster, 3, write_repair, check_repair),
    "yielded": (Cluster, 3, write_yielded, check_yielded),
    "contested": (Cluster, 3, write_contested, check_contested),
    "removed": (Cluster, 1, write_removed, check_removed),
    "records": (Cluster, 1, write_records, check_records),
    "destination": (Cluster, 1, write_destination, check_destination),
    "groups": (Cluster, 1, write_groups, check_groups),
    "restoring": (Cluster, 1, write_restoring, check_restoring),
}


def open_cluster(kind, count):
    cluster = kind(SKEIN, count, "--shards", 1, started=False)
    cluster.base = 7000
    return cluster


enter_namespaces()
SKEIN, GOSSIP_PAIR = map(os.path.abspath, sys.argv[1:3])
for name in [word for word in sys.argv[3:] if word != "--write"] or SAMPLES:
    kind, count, write, check = SAMPLES[name]
    archive = HERE / f"{name}.tar.xz"
    with open_cluster(kind, count) as cluster:
        if "--write" not in sys.argv:
            run("tar", "--no-same-owner", "-xf", archive, "-C", cluster.dir)
            check(cluster)
            assert not list(cluster.dir.glob("*/identity.damaged")), "a node has quarantined its data"
        elif not archive.exists():
            kept = write(cluster)
            cluster.stop_all()
            run("tar", "--owner=0", "--group=0", "--exclude=history", "-cJf", archive, "-C", cluster.dir, *kept)
    print("ok", name, flush=True)
