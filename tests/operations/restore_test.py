#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: two clusters never pass for one, and the backup tools say what a foreign file is."""

import gzip
import os
import pathlib
import re
import shutil
import sqlite3
import subprocess
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import until
from nodes import SKEIN, main, skein


def make_backup(nodes):
    nodes.members = nodes.peers(9)
    nodes.start(9)
    nodes.await_serving(9)
    assert nodes.ask(9, "set", "kept", "yes") == "OK"
    skein("snapshot", "save", "backup", "--connect", nodes.address(9))
    nodes.stop(9)
    nodes.members = nodes.peers(1, 2, 3)


def restore(n):
    skein("snapshot", "restore", "backup", "--data", f"data-{n}", "--node", n)


def a_second_restore_is_refused(nodes):
    make_backup(nodes)
    for n in (1, 2):
        restore(n)
    nodes.start(1)
    nodes.await_serving(1)
    nodes.start(2)
    nodes.await_exit(2, status=1)
    # Node 1's status or its claim may arrive first. Both refusals say to empty the directory.
    assert re.search("on one node only.*on empty data directories|has given way.*empty this directory", nodes.log(2))
    # The advice works.
    os.rename("data-2", "refused")
    for n in (2, 3):
        nodes.start(n)
    nodes.await_serving(1, 2, 3)
    assert nodes.ask(2, "get", "kept") == "yes"
    until(lambda: skein("cluster", "members", "--connect", nodes.address(1)).count("voter") == 3, "three voters")
    skein("status", "--connect", nodes.address(1, 2, 3))


def status_notices_two_clusters(nodes):
    for n in (1, 2):
        nodes.members = nodes.peers(n)
        nodes.start(n)
    nodes.await_serving(1, 2)
    assert "different clusters" in skein("status", "--connect", nodes.address(1, 2), status=1)


def a_new_node_does_not_ignore_a_dump(nodes):
    os.mkdir("data-1")
    pathlib.Path("data-1/dump.rdb").touch()
    nodes.start(1)
    nodes.await_exit(1, status=1)
    assert re.search(r"skein snapshot restore \S*data-1/dump.rdb --data", nodes.log(1))
    assert "would not be loaded" in skein("cluster", "init", "--data", "data-1", status=1)


def a_volume_may_have_other_files(nodes):
    make_backup(nodes)
    os.makedirs("data-1/lost+found")
    restore(1)
    assert "is not empty" in skein("snapshot", "restore", "backup", "--data", "data-1", status=1)
    pathlib.Path("zipped").write_bytes(gzip.compress(pathlib.Path("backup").read_bytes()))
    pathlib.Path("page").write_text("<html>404 Not Found</html>\n")
    sqlite3.connect("sqlite").execute("create table t (a)").connection.close()
    for name, kind in {"zipped": "gzip", "page": "text file", "sqlite": "SQLite"}.items():
        for words in (["verify", name], ["restore", name, "--data", "unused"]):
            assert kind in skein("snapshot", *words, status=1)


def an_interrupted_restore_starts_no_node(nodes):
    make_backup(nodes)
    words = ["snapshot", "restore", "backup", "--data", "data-1", "--store", "lmdb"]

    def interrupt():
        shutil.rmtree("data-1", ignore_errors=True)
        with subprocess.Popen([SKEIN, *words], stdout=subprocess.DEVNULL) as tool:
            while tool.poll() is None and not os.path.exists("data-1/table"):
                time.sleep(0.001)
            tool.kill()
        return os.path.exists("data-1/table") and not os.path.exists("data-1/identity")
    until(interrupt, "the tool is killed while it builds the table")
    nodes.members = nodes.peers(1)
    nodes.start(1, "--store", "lmdb")
    nodes.await_exit(1, status=1)
    assert "has not finished" in nodes.log(1)
    os.rename("data-1", "refused")
    skein(*words)
    nodes.start(1, "--store", "lmdb")
    nodes.await_serving(1)
    assert nodes.ask(1, "get", "kept") == "yes"


main(a_second_restore_is_refused, status_notices_two_clusters, a_volume_may_have_other_files,
     a_new_node_does_not_ignore_a_dump, an_interrupted_restore_starts_no_node)
