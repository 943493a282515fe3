#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the log names the fiber that blocks a shard, and SIGTERM still ends a node or a server, even
if the log itself is what blocks. Another program's calls and signals are left alone, and so is
a shutdown that computes for long.

    blocked_test.py BLOCKING
"""
import http.client
import json
import os
import pathlib
import re
import signal
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Cluster

BLOCKING = os.path.abspath(sys.argv[1])
LISTENING = r"listening addr=(\S+) "


def request(address, path):
    connection = http.client.HTTPConnection(address)
    connection.request("GET", path)
    assert connection.getresponse().status == 200


with Cluster(BLOCKING, 1, "--log-format", "json", "--shutdown-timeout-ms", "1000", started=False) as box:
    # This one stops first, so its timeout has passed by the time that the others have been ended.
    slow = box.spawn("slow", [BLOCKING, "slow"], stdin=subprocess.PIPE)
    box.logged("slow", LISTENING)
    slow.terminate()
    box.spawn("bare", [BLOCKING, "bare"])
    box.start(1, program=[BLOCKING, "node"])
    own = box.spawn("own", [BLOCKING, "own"], stdin=subprocess.PIPE)
    box.spawn("http", [BLOCKING, "http"])
    flood = box.spawn("flood", [BLOCKING, "http"], stderr=subprocess.PIPE, text=True)
    request(box.logged("http", LISTENING)[1], "/")
    request(next(match[1] for line in flood.stderr if (match := re.search(LISTENING, line))), "/flood")

    assert json.loads(box.logged(1, ".*a shard is blocked.*waiter.*\n")[0])["fields"]["fiber"] == "waiter"
    box.logged("http", '"a shard is blocked" .* fiber="waiter"')
    box.logged("own", '"a shard is blocked" .* fiber="main"')
    if os.path.exists("/proc/self/wchan"):
        box.logged("bare", '"a shard is blocked" .* fiber="waiter"')
    for process in box.processes.values():
        if process is not slow:
            process.terminate()
    box.await_exit("bare", -signal.SIGTERM)
    for name in (1, "http"):
        box.await_exit(name, 1)
        assert "a blocked shard cannot shut down" in box.log(name)
    box.await_exit("flood", 1)
    assert own.poll() is None, "a program with its own signals was ended, or its poll interrupted"
    own.stdin.close()
    box.await_exit("own")
    slow.stdin.close()
    box.await_exit("slow")
