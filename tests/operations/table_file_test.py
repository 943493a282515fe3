#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: an LMDB file follows its data, and a restore knows how large that file will be.

    table_file_test.py SKEIN [CASE...]
"""
import os
import pathlib
import random
import re
import shutil
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Cluster, Disk, run_cases, until

SKEIN = os.path.abspath(sys.argv[1])
MIB = 1 << 20
FLAGS = ("--store", "lmdb", "--segment-bytes", "1M", "--checkpoint-log-bytes", "1M", "--history-ms", 0,
         "--disk-reserve-bytes", "1M")


def fill(cluster, keys, size):
    step = min(MIB // size, 1000)
    with cluster.client(1) as client:
        for at in range(0, len(keys), step):
            commands = [("SET", key, random.randbytes(size)) for key in keys[at:at + step]]
            until(lambda commands=commands: set(client.pipeline(commands)) == {"OK"}, "the keys are set")


def expect(cluster, reply, *command):
    with cluster.client(1) as client:
        until(lambda: client(*command) == reply, f"{command[0]} gives {reply}")


def file_bytes(cluster):
    return sum(os.path.getsize(f"{folder}/data.mdb") for folder, _, _ in os.walk(cluster.data(1))
               if folder.endswith("/table"))


def an_idle_file_shrinks_or_is_named():
    def is_named():
        status = cluster.run("status", "--connect", cluster.address(1), check=False).output
        return re.search(r"(?s)node 1 wastes \d\d MiB.*empty its data directory", status)

    with Cluster(SKEIN, 1, *FLAGS) as cluster:
        fill(cluster, range(150), 200_000)
        until(lambda: file_bytes(cluster) > 26 * MIB, "the keys are in the file")
        cluster.stop(1)
        taken = sum(path.stat().st_size for path in cluster.data(1).rglob("*"))
        cluster.start(1, disk=(disk := Disk(size_bytes=taken + 12 * MIB)))
        cluster.await_ready(1)
        expect(cluster, 0, "DEL", *range(30, 150))
        until(is_named, "the status names the waste for which there is no room")
        disk.change(size_bytes=1000 * MIB)
        expect(cluster, 0, "DEL", *range(5, 30))
        until(lambda: file_bytes(cluster) < 2 * MIB and not is_named(), "the file has shrunk")
        cluster.kill(1)
        cluster.start(1)
        cluster.await_ready(1)
        expect(cluster, 5, "DBSIZE")


def restore_tightly(cluster, *flags):
    """A small disk is refused untouched, and one of the size that is named does."""
    def restore(mib, status):
        shutil.rmtree(cluster.data(1))
        cluster.data(1).mkdir()
        return cluster.run("snapshot", "restore", cluster.dir / "backup", "--data", cluster.data(1), *flags,
                           status=status, env=Disk(size_bytes=mib * MIB).attach(cluster.data(1))).output

    needed = int(re.search(r"lacks at least \d+ MiB.* needs (\d+) MiB", restore(2, 1))[1])
    assert not list(cluster.data(1).iterdir())
    restore(needed + 1, 0)
    taken = sum(path.stat().st_size for path in cluster.data(1).rglob("*"))
    assert taken > (needed - 2) * MIB, (taken, needed)


def save_and_stop(cluster):
    fill(cluster, range(2400), 2100)  # each takes a page of twice its size
    cluster.run("snapshot", "save", cluster.dir / "backup", "--connect", cluster.address(1))
    cluster.kill(1)


def a_restore_names_its_room():
    with Cluster(SKEIN, 1, *FLAGS, "--groups", 2) as cluster:
        save_and_stop(cluster)
        restore_tightly(cluster, "--store", "lmdb")
        restore_tightly(cluster)
        cluster.start(1, disk=Disk(size_bytes=10 * MIB))
        cluster.await_exit(1, status=1)
        missing = int(re.search(r"lacks at least (\d+) MiB to build the table", cluster.log(1))[1])
        assert file_bytes(cluster) < MIB

        # No estimate foresees this limit.
        cluster.start(1, wrap=["sh", "-c", 'trap "" XFSZ; exec "$@"', "sh", "prlimit", f"--fsize={MIB}"])
        cluster.await_exit(1, status=1)
        assert "cannot store the state" in cluster.log(1) and "another program" not in cluster.log(1), cluster.log(1)
        shutil.rmtree(cluster.data(1) / "table")

        cluster.start(1, disk=Disk(size_bytes=(10 + missing + 3) * MIB))  # and room to run in
        cluster.await_ready(1)
        expect(cluster, 2400, "DBSIZE")


def a_backup_hurries_and_leaves_no_waste():
    """At its rate, the backup would take five minutes."""
    with Cluster(SKEIN, 1, *FLAGS, "--snapshot-bytes-per-second", "40K") as cluster:
        fill(cluster, range(50_000), 200)
        before = file_bytes(cluster)
        tool = cluster.spawn("tool", [SKEIN, "snapshot", "save", cluster.dir / "backup", "--connect", cluster.address(1)])
        until(lambda: fill(cluster, random.sample(range(50_000), 1000), 200) or tool.poll() is not None, "the backup ends")
        cluster.await_exit("tool")
        until(lambda: file_bytes(cluster) < 1.5 * before, "the file has shrunk")
        expect(cluster, 50_000, "DBSIZE")


def partitions_shrink_and_are_measured():
    with Cluster(SKEIN, 1, *FLAGS, "--partitions", 2, "--replicas", 1) as cluster:
        until(lambda: len(list(cluster.data(1).glob("partitions/*/table"))) >= 2, "there are partitions")
        fill(cluster, range(300), 200_000)
        until(lambda: file_bytes(cluster) > 50 * MIB, "the keys are in the files")
        expect(cluster, "OK", "FLUSHALL")
        until(lambda: file_bytes(cluster) < 17 * MIB, "the files have shrunk")
        save_and_stop(cluster)
        restore_tightly(cluster, "--store", "lmdb")
        restore_tightly(cluster)


run_cases([an_idle_file_shrinks_or_is_named, a_restore_names_its_room, a_backup_hurries_and_leaves_no_waste,
           partitions_shrink_and_are_measured], sys.argv[2:])
