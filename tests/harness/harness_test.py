#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the harness reports failures, leaves nothing behind, and its disks and limits reach a node.

    harness_test.py SKEIN [CASE...]
"""
import os
import pathlib
import select
import socket
import sys
import time
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import OK, Client, Cluster, Disk, Error, Sandbox, exact, flat, plain, run, run_cases, until

SKEIN = os.path.abspath(sys.argv[1])
raises = unittest.TestCase().assertRaisesRegex


def failures_are_reported_and_leave_nothing():
    with raises(AssertionError, "for: it is there.*FileNotFound"):
        until(lambda: open("/no/such/file"), "it is there", seconds=0)
    with raises(AssertionError, "(?s)process 1 ended.*no-such-flag"), Cluster(SKEIN, 1, "--no-such-flag"):
        pass
    with raises(AssertionError, "process 1 ended with -9"), Cluster(SKEIN, 1, "--tick-ms", 10) as cluster:
        other = cluster.spawn("other", ["sleep", 1000])
        cluster.processes[1].kill()
    assert other.poll() is not None and not cluster.dir.exists()


def replies_have_three_forms():
    wanted = {plain: ["OK", "ERR no", 1, "é", None, None, ["a", 1]],
              exact: [OK, "ERR no", 1, "é".encode(), None, ("*", None), ("%", [b"a", 1])],
              flat: "+OK -ERR no :1 é $-1 *-1 a :1"}
    for form, reply in wanted.items():
        with socket.create_server(("127.0.0.1", 0)) as server, Client(server.getsockname()[1], form=form) as client:
            with server.accept()[0] as peer:
                peer.sendall("*7|+OK|-ERR no|:1|$2|é|$-1|*-1|%1|$1|a|:1|$9|cut".replace("|", "\r\n").encode())
            assert client.read() == reply and not client.is_closed()
            with raises(ConnectionError, "within a reply"):
                client.read()
            assert client.is_closed()


def the_free_space_is_not_the_hosts():
    with Sandbox() as sandbox:
        measure = [sys.executable, "-c", "import shutil; print(shutil.disk_usage('.').free)"]
        assert int(run(*measure, cwd=sandbox.dir).stdout) == 64 << 30
        folder = sandbox.dir / "small"
        folder.mkdir()
        small = {"env": Disk(size_bytes=1 << 20).attach(folder), "cwd": folder}
        assert int(run(*measure, **small).stdout) == 1 << 20
        run("dd", "if=/dev/urandom", "of=file", "bs=64K", "count=20", status=1, **small)
        assert 1 << 19 < (folder / "file").stat().st_size <= 1 << 20


def a_small_disk_fills_and_grows():
    with Cluster(SKEIN, 1, "--tick-ms", 10, started=False) as cluster:
        cluster.start(1, disk=(disk := Disk(size_bytes=24 << 20)))
        cluster.await_serving(1)
        client = cluster.client()
        replies = (client("SET", key, os.urandom(50000)) for key in range(500))
        assert next(reply for reply in replies if isinstance(reply, Error)).startswith("NOSPACE")
        disk.change(size_bytes=1 << 30)
        until(lambda: client("SET more 1") == "OK", "the node takes writes again")


def a_slow_disk_holds_a_write():
    with Cluster(SKEIN, 1, started=False) as cluster:
        cluster.start(1, disk=(disk := Disk()))
        cluster.await_serving(1)
        client = cluster.client()
        disk.change(sync_ms=10**9)
        client.send("SET key 1")
        assert not select.select([client.socket], [], [], 0.2)[0]
        disk.change(sync_ms=0, bytes_per_second=1000000)
        assert client.read() == "OK"
        begun = time.monotonic()
        assert client("SET", "key", os.urandom(300000)) == "OK"
        assert time.monotonic() - begun >= 0.3  # a busy machine only adds to it


def a_node_sees_its_memory_limit():
    with Cluster(SKEIN, 1, "--tick-ms", 10, started=False) as cluster:
        cluster.start(1, memory_bytes=300 << 20)
        cluster.await_serving(1)
        assert 0 < int(cluster.info(1)["maxmemory"]) < 300 << 20


run_cases([failures_are_reported_and_leave_nothing, replies_have_three_forms, the_free_space_is_not_the_hosts,
           a_small_disk_fills_and_grows, a_slow_disk_holds_a_write, a_node_sees_its_memory_limit], sys.argv[2:])
