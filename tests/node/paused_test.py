#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a node blames `apply` for being slow, but not for a pause of the whole process.

    paused_test.py WEB
"""
import http.client
import os
import pathlib
import signal
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Cluster, until

WEB = os.path.abspath(sys.argv[1])
BLAME = "a slow callback"

with Cluster(WEB, 1, started=False) as box:
    node = box.spawn("web", [WEB, "--node", "1", "--peers", box.peers(1), "--data", str(box.data(1)),
                             "--listen", "127.0.0.1:0", "--shards", "1", "--command-timeout-ms", "1h"])
    connection = http.client.HTTPConnection(box.logged("web", r"listening node=1 addr=(\S+) ")[1])

    def finish():
        response = connection.getresponse()
        assert (response.status, response.read()) == (200, b"")

    connection.request("POST", "/", "pause")
    until(lambda: ") T " in pathlib.Path(f"/proc/{node.pid}/stat").read_text(), "the pause")
    time.sleep(2)
    node.send_signal(signal.SIGCONT)
    finish()
    connection.request("POST", "/", "a=1")
    finish()
    assert BLAME not in box.log("web")
    connection.request("POST", "/", "dawdle")
    finish()
    box.logged("web", BLAME + ".*callback=apply")
