#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a node fits in with service managers, other kernels, and settings as people type them.
$PRELOAD is large_pages.c, built."""

import os
import pathlib
import signal
import socket
import sys

sys.dont_write_bytecode = True
from nodes import run, skein, until  # noqa: E402

LARGE_PAGES = {"LD_PRELOAD": os.path.abspath(os.environ["PRELOAD"])}


def tells_the_manager_and_survives_sighup(nodes):
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind("manager")
        manager.settimeout(90)
        node = nodes.start(1, env={"NOTIFY_SOCKET": os.path.abspath("manager")})
        assert manager.recv(100) == b"READY=1"
        assert nodes.ask(1, "ping") == "PONG"
        node.send_signal(signal.SIGHUP)
        until("the signal is logged", lambda: "SIGHUP" in nodes.log(1))
        nodes.serving(1)
        nodes.stop(1)
        assert manager.recv(100) == b"STOPPING=1"


def runs_with_large_pages(nodes):
    nodes.start(1, env=LARGE_PAGES)
    nodes.serving(1)
    assert nodes.ask(1, "set", "big", "x" * 900_001) == "OK"
    skein("snapshot", "save", "backup", "--connect", nodes.address(1))
    nodes.stop(1)
    nodes.start(1, env=LARGE_PAGES)
    nodes.serving(1)
    assert nodes.ask(1, "strlen", "big") == "900001"


def takes_values_as_typed(nodes):
    nodes.peers = f" {nodes.peers} ,"
    pathlib.Path("disk").write_text(
        "\ufeffread_iops = 100000\r\nwrite_iops = 100000\r\n"
        "read_bytes_per_second = 1000000000\r\nwrite_bytes_per_second = 1000000000\r\n"
    )
    env = {"SKEIN_STORE": "LMDB", "SKEIN_GROUPS": "", "SKEIN_REFUSE_DAMAGED": "True"}
    nodes.start(1, "--command-timeout-ms", "1m", "--value-bytes-max", "62MiB", "--io-properties", "disk", env=env)
    nodes.serving(1)
    assert os.path.exists("data-1/table/data.mdb")
    assert nodes.ask(1, "set", "big", "x" * (62 << 20)) == "OK"
    assert nodes.ask(1, "strlen", "big") == str(62 << 20)


run(tells_the_manager_and_survives_sighup, runs_with_large_pages, takes_values_as_typed)
