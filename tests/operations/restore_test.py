#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: two clusters never pass for one, and the backup tools say what a foreign file is."""

import gzip
import os
import pathlib
import sqlite3
import sys

sys.dont_write_bytecode = True
from nodes import run, skein, until  # noqa: E402


def make_backup(nodes):
    nodes.peers = nodes.list_of(9)
    nodes.start(9)
    nodes.serving(9)
    assert nodes.ask(9, "set", "kept", "yes") == "OK"
    skein("snapshot", "save", "backup", "--connect", nodes.address(9))
    nodes.stop(9)
    nodes.peers = nodes.list_of(1, 2, 3)


def restore(n):
    skein("snapshot", "restore", "backup", "--data", f"data-{n}", "--node", n)


def a_second_restore_is_refused(nodes):
    make_backup(nodes)
    for n in (1, 2):
        restore(n)
    nodes.start(1)
    nodes.serving(1)
    assert nodes.start(2).wait(90) == 1
    assert "Restore a backup on one node only" in nodes.log(2)
    # The advice works.
    os.rename("data-2", "refused")
    for n in (2, 3):
        nodes.start(n)
    nodes.serving(1, 2, 3)
    assert nodes.ask(2, "get", "kept") == "yes"
    until("three voters", lambda: skein("cluster", "members", "--connect", nodes.address(1)).count("voter") == 3)
    skein("status", "--connect", nodes.address(1, 2, 3))


def status_notices_two_clusters(nodes):
    for n in (1, 2):
        nodes.peers = nodes.list_of(n)
        nodes.start(n)
    nodes.serving(1, 2)
    assert "different clusters" in skein("status", "--connect", nodes.address(1, 2), status=1)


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


run(a_second_restore_is_refused, status_notices_two_clusters, a_volume_may_have_other_files)
