#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a clock that is a day ahead does no lasting harm. $PRELOAD is wrong_clock.c, built."""

import os
import pathlib
import shutil
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import until
from nodes import main, skein

WRONG = {"LD_PRELOAD": os.path.abspath(os.environ["PRELOAD"]), "CLOCK_OFFSET": "offset"}
OFFSET = pathlib.Path("offset")


def keeps_a_key_for_an_hour(nodes, n):
    assert nodes.ask(n, "set", "session", "data", "exat", int(time.time()) + 3600) == "OK"
    return nodes.ask(n, "get", "session") == "data"


def a_jump_is_not_followed(nodes):
    nodes.start(1, env=WRONG)
    nodes.await_serving(1)
    OFFSET.write_text("86400")
    assert keeps_a_key_for_an_hour(nodes, 1)


def the_majority_bounds_a_leader(nodes):
    nodes.members = nodes.peers(1, 2, 3)
    for n in (1, 2, 3):
        nodes.start(n)
    nodes.await_serving(1, 2, 3)
    nodes.stop(1)
    OFFSET.write_text("86400")
    nodes.start(1, env=WRONG)
    nodes.await_serving(1)
    until(lambda: nodes.ask(2, "skein", "transfer", 1) and nodes.info(1)["leader"] == "1", "node 1 leads")
    nodes.await_serving(1)
    assert keeps_a_key_for_an_hour(nodes, 1)


def a_restore_resets_log_time(nodes):
    OFFSET.write_text("86400")
    nodes.start(1, env=WRONG)
    nodes.await_serving(1)
    assert not keeps_a_key_for_an_hour(nodes, 1)
    assert nodes.ask(1, "set", "kept", "yes") == "OK"
    skein("snapshot", "save", "backup", "--connect", nodes.address(1))
    nodes.stop(1)
    shutil.rmtree("data-1")
    skein("snapshot", "restore", "backup", "--data", "data-1", "--reset-clock")
    nodes.start(1)
    nodes.await_serving(1)
    assert keeps_a_key_for_an_hour(nodes, 1)
    assert nodes.ask(1, "get", "kept") == "yes"


def the_history_follows_log_time(nodes):
    OFFSET.write_text("86400")
    nodes.start(1, env=WRONG)
    nodes.await_serving(1)
    until(lambda: list(pathlib.Path("data-1/history").glob("*base")), "there is a base")
    nodes.stop(1)
    nodes.start(1)
    nodes.await_serving(1)
    assert nodes.ask(1, "set", "kept", "first") == "OK"
    os.mkdir("pieces")
    skein("history", "export", "pieces/1", "--connect", nodes.address(1))
    assert nodes.ask(1, "set", "kept", "second") == "OK"
    skein("history", "export", "pieces/2", "--after", "pieces", "--connect", nodes.address(1))
    skein("snapshot", "save", "backup", "--history", "pieces", "--at", "latest")
    assert b"second" in pathlib.Path("backup").read_bytes()
    for source in (["--connect", nodes.address(1)], ["--history", "pieces"]):
        assert "s ahead of the node's clock" in skein("snapshot", "save", "past", "--at", f"@{time.time():.3f}",
                                                      *source, status=1)


main(a_jump_is_not_followed, the_majority_bounds_a_leader, a_restore_resets_log_time, the_history_follows_log_time)
