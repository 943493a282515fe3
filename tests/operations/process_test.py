#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a node fits in with service managers, other kernels, and settings as people type them.
$PRELOAD is large_pages.c, built."""

import json
import os
import pathlib
import signal
import socket
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import PATIENCE, until
from nodes import main, skein

LARGE_PAGES = {"LD_PRELOAD": os.path.abspath(os.environ["PRELOAD"])}


def tells_the_manager_and_survives_sighup(nodes):
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind("manager")
        manager.settimeout(90)
        node = nodes.start(1, env={"NOTIFY_SOCKET": os.path.abspath("manager")})
        assert manager.recv(100) == b"READY=1"
        assert nodes.ask(1, "ping") == "PONG"
        node.send_signal(signal.SIGHUP)
        until(lambda: "SIGHUP" in nodes.log(1), "the signal is logged")
        nodes.await_serving(1)
        nodes.stop(1)
        assert manager.recv(100) == b"STOPPING=1"


def runs_with_large_pages(nodes):
    nodes.start(1, env=LARGE_PAGES)
    nodes.await_serving(1)
    assert nodes.ask(1, "set", "big", "x" * 900_001) == "OK"
    skein("snapshot", "save", "backup", "--connect", nodes.address(1))
    nodes.stop(1)
    nodes.start(1, env=LARGE_PAGES)
    nodes.await_serving(1)
    assert nodes.ask(1, "strlen", "big") == 900001


def takes_values_as_typed(nodes):
    nodes.members = f" {nodes.members} ,"
    pathlib.Path("disk").write_text(
        "\ufeffread_iops = 100000\r\nwrite_iops = 100000\r\n"
        "read_bytes_per_second = 1000000000\r\nwrite_bytes_per_second = 1000000000\r\n"
    )
    env = {"SKEIN_STORE": "LMDB", "SKEIN_GROUPS": "", "SKEIN_REFUSE_DAMAGED": "True"}
    nodes.start(1, "--command-timeout-ms", "1m", "--value-bytes-max", "62MiB", "--io-properties", "disk", env=env)
    nodes.await_serving(1)
    assert os.path.exists("data-1/table/data.mdb")
    assert nodes.ask(1, "set", "big", "x" * (62 << 20)) == "OK"
    assert nodes.ask(1, "strlen", "big") == 62 << 20


def logs_json_with_priorities(nodes):
    assert "text or json" in skein("serve", "--log-format", "xml", status=64)
    pathlib.Path("1.log").touch()
    journal = {"JOURNAL_STREAM": "{0.st_dev}:{0.st_ino}".format(os.stat("1.log"))}
    nodes.start(1, "--log-format", "json", "--shards", 2, "--partitions", 2, env=journal)
    nodes.await_serving(1)
    text = "é level=error <0>"
    nodes.ask(1, "eval", "redis.log(redis.LOG_WARNING, ARGV[1])", 0, text)
    nodes.stop(1)
    lines = [(line[:3], json.loads(line[3:])) for line in nodes.log(1).splitlines()]
    assert {(prefix, line["level"]) for prefix, line in lines} == {("<6>", "info"), ("<4>", "warn")}
    assert any(text in line["fields"].values() for _, line in lines)
    # This node inherits the variable, but logs elsewhere, and fails.
    nodes.members = nodes.peers(2)
    pathlib.Path("data-2").touch()
    assert nodes.start(2, env=journal | {"SKEIN_LOG_FORMAT": "JSON"}).wait(PATIENCE) == 1
    assert "failed" in [json.loads(line)["event"] for line in nodes.log(2).splitlines()]


main(logs_json_with_priorities, tells_the_manager_and_survives_sighup,
     runs_with_large_pages, takes_values_as_typed)
