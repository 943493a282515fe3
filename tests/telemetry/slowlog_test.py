#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: SLOWLOG has the shape that Redis clients expect, names a cause, and shows no secret.

  slowlog_test.py SKEIN
"""
import pathlib
import re
import signal
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import run_cases, until
from fixture import cluster


def newest(client, name):
    """The arguments, the stages and the duration of the newest entry for a command."""
    entry = next(e for e in client("SLOWLOG", "GET", -1) if e[3][0] == name)
    assert len(entry) == 6 and entry[4].startswith("127.0.0.1:"), entry
    stages = dict(re.findall(r"(\w+)=(\w+)", entry[3][-1]))
    assert sum(int(v) for k, v in stages.items() if k.endswith("_us")) <= entry[2], entry
    return entry[3], stages, entry[2]


def test_entries():
    with cluster(1, ["--slowlog-us", 0, "--slowlog-entries", 8]) as nodes:
        client = nodes.client(1)
        client("MSET", "k", "v" * 200, *["a"] * 40)
        arguments, stages, _ = newest(client, "MSET")
        assert arguments[:3] == ["MSET", "k", "v" * 128 + "... (72 more bytes)"]
        assert arguments[31] == "... (12 more arguments)"
        assert int(stages["sync_us"]) > 0 and stages["forward_us"] == "0"
        client.socket.sendall(b"GET a\r\nGET b\r\nSTRLEN a\r\n")
        assert [client.read() for _ in range(3)] == ["a", None, 1]
        assert newest(client, "GET")[0][2] == "... (2 more commands: GET STRLEN)"
        client("AUTH", "sesame")
        arguments = newest(client, "AUTH")[0]
        assert arguments[:2] == ["AUTH", "(redacted)"] and "sesame" not in str(arguments)
        for _ in range(8):
            client("PING")
        assert client("SLOWLOG", "LEN") == 8
        assert len(client("SLOWLOG", "GET", 2)) == 2
        assert client("SLOWLOG", "GET", "x").startswith("ERR")
        assert client("SLOWLOG", "RESET") == "OK"
        assert client("SLOWLOG", "LEN") == 1
        nodes.stop(1)


def test_causes():
    flags = ["--slowlog-us", 0, "--command-timeout-ms", "1m", "--election-ticks", 20]
    with cluster(2, flags) as nodes:
        near, far = nodes.client(1), nodes.client(2)

        def write_while_stopped(client, stopped):
            nodes.processes[stopped].send_signal(signal.SIGSTOP)
            client.socket.sendall(b"INCR n\r\n")
            time.sleep(0.1)
            nodes.processes[stopped].send_signal(signal.SIGCONT)
            client.read()
            return newest(client, "INCR")[1]["cause"]

        until(lambda: write_while_stopped(near, 2) == "replicate", "a slow follower to be named")
        until(lambda: write_while_stopped(far, 1) == "forward", "a slow leader to be named")
        until(lambda: far("DECR", "n") is not None and int(newest(far, "DECR")[1]["replicate_us"]) > 0,
              "the leader's stages at the follower")


run_cases([case for name, case in globals().items() if name.startswith("test_")], sys.argv[2:])
