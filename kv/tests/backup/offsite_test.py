#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: backups pass through pipes and reach an object store, a failure costs no old backup, and a
cluster without a majority can be saved and recovered.

    offsite_test.py SKEIN CASE...
"""
import gzip
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness import ENVIRONMENT, until
from offsite import serve_s3
from harness.store import Store, slot, strings_in

SKEIN, KEYS = os.path.abspath(sys.argv[1]), 100
SMALL = ["--shards", "1"]


def shell(store, command, status=0, says="", stdin=b"", **variables):
    """Runs a command line in the store's folder, with no variable of the caller's but PATH."""
    (store.dir / "tmp").mkdir(exist_ok=True)
    path = f"{os.path.dirname(SKEIN)}:{ENVIRONMENT['PATH']}"
    done = subprocess.run(
        ["bash", "-o", "pipefail", "-c", command], cwd=store.dir, input=stdin, capture_output=True,
        check=False, timeout=200, env={"PATH": path, "HOME": store.dir, "TMPDIR": store.dir / "tmp",
                                       "SKEIN_CONNECT": store.address(), **variables})
    assert done.returncode == status and says in done.stderr.decode(), (command, done.returncode, done.stderr)
    assert not list((store.dir / "tmp").iterdir()), f"{command} leaves a temporary file"
    return done.stdout


def restore(store, source, **variables):
    """Replaces the cluster with one node that has the backup, and checks its keys."""
    for node in list(store.processes):
        store.kill(node)
    shutil.rmtree(store.dir / "1")
    shell(store, f"{source} | skein snapshot restore - --data 1", **variables)
    store.count = 1
    store.start(1)
    store.check_filler(1, KEYS)


def case_pipes():
    for layout in ([], ["--partitions", "2"]):
        with Store(SKEIN, 1, *SMALL, *layout) as store:
            if layout:
                store.settled()
            store.fill(KEYS)
            backup = shell(store, "skein snapshot save - --json | tee saved", says="{")
            shell(store, "skein snapshot verify -", 1, "is empty")
            shell(store, "skein snapshot verify -", 1, "gzip -d", gzip.compress(backup))
            shell(store, "skein snapshot restore - --data cut", 2, "/dev/stdin", backup[:len(backup) // 2])
            assert not (store.dir / "cut/identity").exists()
            assert not shell(store, "TMPDIR=absent skein snapshot save -", 1, "set TMPDIR")
            assert not shell(store, f"skein snapshot save - --connect {store.address(9)}", 1, "no node answers")
            shell(store, "skein snapshot save - >/dev/full", 73, "No space")
            shell(store, f"skein snapshot verify <(skein snapshot save - --connect {store.url(1)})")
            store.pipeline(1, ["FLUSHALL"])
            shell(store, "skein snapshot load -", stdin=backup)
            store.check_filler(1, KEYS)
            restore(store, "cat saved")


def case_owner():
    """Root's offline commands leave no file that the directory's owner cannot use."""
    if os.geteuid() != 0:
        sys.exit(77)
    with Store(SKEIN, 1, *SMALL) as store:
        shell(store, "skein snapshot save saved && install -d -o 65534 -g 65534 new restored && "
                     "ln -s ../saved restored/link")
        for command in ("cluster init --data new", "snapshot restore saved --data restored",
                        "cluster recover --data restored --accept-loss"):
            shell(store, f"skein {command}")
            assert not shell(store, "find new restored ! -type l '(' -user 0 -o -group 0 ')'"), command
        assert (store.dir / "saved").stat().st_uid == 0


def case_recipe():
    if not shutil.which("rclone") or not shutil.which("age"):
        sys.exit(77)
    with Store(SKEIN, 1, *SMALL, "--partitions", "2") as store:
        store.settled()
        store.fill(KEYS)
        port, folder = store.base + 50, store.dir / "s3/bucket/my cluster"
        folder.mkdir(parents=True)
        old = [time.strftime("%Y-%m-%dT%H%M%SZ.snap.age", time.gmtime(time.time() - days * 86400))
               for days in (40, 30, 15, 13)]
        for name in [*old, "by-hand.snap"]:
            (folder / name).write_text("old")
        (store.dir / "rclone.conf").write_text(
            f"[far]\ntype = s3\nprovider = Other\nendpoint = http://127.0.0.1:{port}\n"
            "access_key_id = user\nsecret_access_key = secret\nregion = test\n")
        keys = shell(store, "for k in a b other; do age-keygen -o $k.key; done; age-keygen -y a.key; age-keygen -y b.key")
        settings = {"BACKUP_TO": "far:bucket/my cluster", "BACKUP_RECIPIENTS": keys.decode(),
                    "BACKUP_IDENTITY": "b.key", "RCLONE_CONFIG": "rclone.conf", "RCLONE_RETRIES": "1",
                    "RCLONE_LOW_LEVEL_RETRIES": "1"}

        def fails(status, says, **changes):
            shell(store, "skein backup save", status, says, **settings | changes)
            assert sorted(os.listdir(folder)) == [*old, "by-hand.snap"]
            assert "record-backup" not in store.log(1)

        def overdue():
            return [one for one in store.api(1, "GET", "cluster")["problems"] if one["code"] == "backup_old"]

        fails(64, "KEEP_DAYS", KEEP_DAYS="14d")
        fails(64, "absolute folder", BACKUP_TO="bucket")
        fails(64, "public keys", BACKUP_RECIPIENTS="age1typo")
        fails(1, "was not stored")
        with serve_s3(store.dir / "s3", port, "--read-only"):
            fails(1, "was not stored")
        with serve_s3(store.dir / "s3", port):
            fails(1, "no backup was saved", SKEIN_CONNECT=store.address(9))
            # It must not try to create a bucket, because the usual key is refused that.
            fails(1, "was not stored", BACKUP_TO="far:absent/folder")
            store.refused("NAME SECONDS", "record-backup", "earlier", "1h")
            store.ctl("record-backup", "earlier", 1)
            assert "earlier" in until(overdue, "the backup is overdue")[0]["message"]
            shell(store, "skein backup save", **settings)
            assert not overdue()
            until(lambda: b"backup_max_age_seconds 93600" in store.http(1, "GET", "/metrics").body, "it is counted")
            *kept, new = shell(store, "skein backup list", **settings).decode().split()[2::2]
            assert kept == old[2:] and b"filler" not in (folder / new).read_bytes()
            # As from cron, where PATH lacks the program.
            shell(store, f"PATH=${{PATH#*:}} KEEP_COUNT=1 '{SKEIN}' backup save", **settings)
            assert [(folder / name).exists() for name in (*kept, "by-hand.snap")] == [False, True, True]
            shell(store, f"skein snapshot verify '{folder / new}'", 1, "age -d")
            shell(store, f"skein backup fetch {old[0]}", 1, "there is no backup", **settings)
            shell(store, "BACKUP_IDENTITY=other.key skein backup fetch", 1, "cannot fetch", **settings)
            restore(store, "skein backup fetch", **settings)


def case_cut_upload():
    """Half an upload to a remote file system is not taken for a backup, and is removed later."""
    if not shutil.which("rclone"):
        sys.exit(77)
    with Store(SKEIN, 1, *SMALL) as store:
        store.fill(5000)
        remote = {"BACKUP_TO": ":local:far"}
        shell(store, """mkdir far; set -m; TMPDIR=. RCLONE_BWLIMIT=1k skein backup save &
                        until [ -n "$(ls -A far)" ]; do sleep 0.1; done; kill -KILL -$!""", **remote)
        assert b"neither a backup nor history" in shell(store, "skein backup list", **remote)
        [half] = (store.dir / "far").iterdir()
        assert ".snap" not in half.name, "two runs in one second would write to the same file"
        other = store.dir / "far/by-hand"
        other.write_text("mine")
        for file in (half, other):
            os.utime(file, (1e9, 1e9))
        shell(store, "skein backup save && skein backup fetch | skein snapshot verify -", **remote)
        assert not half.exists() and shell(store, "skein backup fetch by-hand", **remote) == b"mine"


def case_stale():
    """Of five nodes two are left, and the one that is named first lags."""
    for layout in (["--groups", "2"], ["--partitions", "3"]):
        with Store(SKEIN, 5, *SMALL, *layout) as store:
            if "--partitions" in layout:
                store.settled()
            store.kill(2, signal.SIGTERM)
            store.fill(KEYS)
            store.await_copies([1], KEYS)
            for node in (3, 4, 5):
                store.kill(node)
            store.start(2, "--command-timeout-ms", "2000")
            until(lambda: store.info(2), "node 2 is back")
            shell(store, f"skein snapshot save never --timeout-ms 300 --connect {store.address(2)}", 1)
            shell(store, f"skein snapshot save never --stale --connect {store.url(1)}", 64, "client addresses")
            if "--partitions" in layout:
                until(lambda: any(one["node"] == 1 and one["last_index"]
                                  for one in store.map(store.address(2))["replicas"]), "it reaches node 1")
                shell(store, f"skein snapshot save lagging --stale --connect {store.address(2)}")
                assert len(strings_in(store.dir / "lagging")) == KEYS
            shell(store, f"skein snapshot save saved --stale --connect {store.address(2, 3, 1)}",
                  says="may lack acknowledged writes")
            restore(store, "cat saved")


def case_recover_all():
    """Only a learner is left, and it has lost its replica of one partition."""
    with Store(SKEIN, 1, *SMALL, "--partitions", "6") as store:
        store.settled()
        store.fill(KEYS)
        store.start(2, "--join")
        store.ctl("learner", f"2={store.peer(2)}", "--wait")
        store.await_copies([2], KEYS)
        lost = store.settled()["partitions"][0]
        assert "0 had no leader" in store.ctl("recover-partition", "all", "--accept-loss").stdout
        store.kill(1)
        store.kill(2)
        store.run("cluster", "recover", "--data", store.dir / "2", "--accept-loss")
        [replica] = (store.dir / "2/partitions").glob(f"{lost['id']}-*")
        shutil.rmtree(replica)
        store.start(2, "--join")
        at = store.address(2)
        store.refused("without a leader: 6", "recover-partition", "all", at=at)
        store.refused("1 of 6 partitions were not", "recover-partition", "all", "--accept-loss", at=at)
        store.ctl("recover-partition", lost["id"], "empty", "--accept-loss", at=at)
        values = store.pipeline(2, [f"GET filler-{i}" for i in range(KEYS)])
        assert values == ["$-1" if slot(f"filler-{i}") <= lost["last_slot"] else f"{i:0100}" for i in range(KEYS)]
        assert set(store.pipeline(2, [f"SET filler-{i} new" for i in range(KEYS)])) == {"+OK"}


for case in sys.argv[2:]:
    globals()[f"case_{case}"]()
    print("ok", case, flush=True)
