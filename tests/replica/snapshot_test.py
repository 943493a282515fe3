#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a backup of a serving cluster is whole, and begins a new cluster that has all of it. A damaged
backup is refused, and a failed save leaves no file.

    snapshot_test.py SKEIN [STORE [GROUPS]]
"""
import contextlib
import glob
import json
import os
import pathlib
import re
import shutil
import signal
import socket
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import PATIENCE, Cluster, until
from harness.disk import flip

VALUES = {f"key:{n}": f"{n:0300}" for n in range(500)} | {"greeting": "hello"}


def refused(cluster, status, pattern, *words):
    said = cluster.run("snapshot", *words, status=status).stderr
    assert re.search(pattern, said), said
    return said


@contextlib.contextmanager
def half_a_backup(cluster):
    """Plays a leader that sends the first bytes to the process "save", and closes after the block."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(PATIENCE)
        cluster.spawn("save", [cluster.skein, "snapshot", "save", "cut",
                               f"--connect=127.0.0.1:{server.getsockname()[1]}"])
        with server.accept()[0] as client:
            client.recv(4096)
            client.sendall(b"$13\r\nrole:leader\r\n\r\n")
        with server.accept()[0] as client:
            client.recv(4096)
            client.sendall(b"+PIECES 0\r\n$3000000\r\n" + bytes(2_000_000))
            yield


def failed_saves(cluster):
    with half_a_backup(cluster):
        pass
    assert re.search("the node at 127.0.0.1:.* stopped sending.*save again", cluster.last_words("save"))
    assert not glob.glob("cut*")
    with half_a_backup(cluster):
        until(lambda: any(map(os.path.getsize, glob.glob("cut.*.part"))), "the first bytes are written")
        assert cluster.kill("save", signal.SIGTERM) == 143
    assert "interrupted: nothing was saved" in cluster.log("save") and not glob.glob("cut*")
    os.mkfifo("pipe")
    for place in ("pipe", cluster.dir):
        refused(cluster, 1, f"{place} is .*: name a file to write", "save", place, "--connect", cluster.address())
    assert pathlib.Path("pipe").is_fifo()


def damaged_backups(cluster, groups):
    flip(shutil.copy("backup", "bad"), 9000)
    assert "directory" not in refused(cluster, 2, "damaged at byte.*use another one", "verify", "bad")
    refused(cluster, 2, "damaged", "restore", "bad", "--data", "unused")
    assert not os.path.exists("unused/identity")
    if groups > 1:
        pathlib.Path("short").write_bytes(pathlib.Path("backup").read_bytes()[:-4096])
        cluster.run("snapshot", "verify", "short", status=2)


def restored(new, groups):
    new.run("snapshot", "restore", "backup", status=64)
    new.run("snapshot", "restore", "backup", "--data", new.data(1))
    refused(new, 1, "not empty", "restore", "backup", "--data", new.data(1))
    for node in (1, 2, 3):
        new.start(node)
    for node in (1, 2, 3):
        new.check_keys(node, VALUES)
        until(lambda node=node: new.ask(node, "DBSIZE") == len(VALUES), f"node {node} has no other key")
    until(lambda: len(new.voters()) == 3, "all three vote")
    until(lambda: groups == 1 or new.ask(2, "INFO skein").count("voters=3") == groups, "they vote in every group")
    new.ctl("can-stop", 1, "--wait")
    new.kill(1)
    new.set_keys(2, {"greeting": "again"})
    new.check_keys(3, {"greeting": "again"})
    # Alone, a node cannot know what it has missed, so it gives no backup.
    new.kill(2)
    new.kill(3)
    new.start(1, "--command-timeout-ms", 200)
    assert until(lambda: new.ask(1, "SKEIN SNAPSHOT"), "node 1 answers").startswith("ERR no majority")


def main(skein, store="memory", groups="1"):
    flags = "--store", store, "--groups", groups
    with Cluster(skein, 3, *flags, started=False) as old, contextlib.chdir(old.dir):
        connect = "--connect", old.address()
        refused(old, 1, "no node answers.*refused", "save", "none", *connect)
        for node in (1, 2, 3):
            old.start(node)
        # A save waits for the first election.
        until(lambda: old.ask(1, "PING"), "node 1 answers")
        old.run("snapshot", "save", "early", *connect, "--timeout-ms", PATIENCE * 1000)
        old.set_keys(2, VALUES)
        old.run("snapshot", "save", "backup", *connect, "--timeout-ms", PATIENCE * 1000)
        assert not glob.glob("backup.*.part")
        old.set_keys(1, {"greeting": "later"})
        assert json.loads(old.run("snapshot", "verify", "backup", "--json").stdout)["groups"] == int(groups)
        failed_saves(old)
        damaged_backups(old, int(groups))
        with Cluster(old.skein, 3, *flags, started=False) as new:
            restored(new, int(groups))
        old.check_keys(3, {"greeting": "later"})


main(*sys.argv[1:])
