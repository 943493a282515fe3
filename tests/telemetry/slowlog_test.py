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

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "support"))
from serve_node import cluster, run_tests, until


def newest(client, name):
    """The arguments, the stages and the duration of the newest entry for a command."""
    entry = next(e for e in client.call("SLOWLOG", "GET", -1) if e[3][0] == name)
    assert len(entry) == 6 and entry[4].startswith("127.0.0.1:"), entry
    stages = dict(re.findall(r"(\w+)=(\w+)", entry[3][-1]))
    assert sum(int(v) for k, v in stages.items() if k.endswith("_us")) <= entry[2], entry
    return entry[3], stages, entry[2]


def test_entries(folder):
    with cluster([sys.argv[1]], folder, ["--slowlog-us", 0, "--slowlog-entries", 8]) as nodes:
        client = nodes[0].client()
        client.call("MSET", "k", "v" * 200, *["a"] * 40)
        arguments, stages, _ = newest(client, "MSET")
        assert arguments[:3] == ["MSET", "k", "v" * 128 + "... (72 more bytes)"]
        assert arguments[31] == "... (12 more arguments)"
        assert int(stages["sync_us"]) > 0 and stages["forward_us"] == "0"
        client.socket.sendall(b"GET a\r\nGET b\r\nSTRLEN a\r\n")
        assert [client.reply() for _ in range(3)] == ["a", None, 1]
        assert newest(client, "GET")[0][2] == "... (2 more commands: GET STRLEN)"
        client.call("AUTH", "sesame")
        arguments = newest(client, "AUTH")[0]
        assert arguments[:2] == ["AUTH", "(redacted)"] and "sesame" not in str(arguments)
        for _ in range(8):
            client.call("PING")
        assert client.call("SLOWLOG", "LEN") == 8
        assert len(client.call("SLOWLOG", "GET", 2)) == 2
        assert client.call("SLOWLOG", "GET", "x").startswith("-ERR")
        assert client.call("SLOWLOG", "RESET") == "OK"
        assert client.call("SLOWLOG", "LEN") == 1
        nodes[0].stop()


def test_causes(folder):
    flags = ["--slowlog-us", 0, "--command-timeout-ms", "1m", "--election-ticks", 20]
    with cluster([sys.argv[1]] * 2, folder, flags) as (leader, follower):
        near, far = leader.client(), follower.client()

        def write_while_stopped(client, stopped):
            stopped.process.send_signal(signal.SIGSTOP)
            client.socket.sendall(b"INCR n\r\n")
            time.sleep(0.1)
            stopped.process.send_signal(signal.SIGCONT)
            client.reply()
            return newest(client, "INCR")[1]["cause"]

        until("a slow follower to be named", lambda: write_while_stopped(near, follower) == "replicate")
        until("a slow leader to be named", lambda: write_while_stopped(far, leader) == "forward")
        until("the leader's stages at the follower",
              lambda: far.call("DECR", "n") is not None and int(newest(far, "DECR")[1]["replicate_us"]) > 0)


run_tests(globals())
