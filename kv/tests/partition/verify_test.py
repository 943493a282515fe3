#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: with real processes under load, `skein cluster verify` finds a value that has changed in one
node's memory or table file, and the node is repaired without a restart.

    verify_test.py SKEIN memory|table
"""
import json
import os
import pathlib
import re
import signal
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness import until
from harness.store import Load, Store

SKEIN = sys.argv[1]
VALUE, CHANGED = "a value to be changed", "A value to be changed"


def change_in_memory(process):
    """As bad memory would, in a process that this test has started."""
    # A running node could reuse a freed copy of the value between the read and the write.
    process.send_signal(signal.SIGSTOP)
    os.waitid(os.P_PID, process.pid, os.WSTOPPED)
    try:
        with open(f"/proc/{process.pid}/maps") as maps, open(f"/proc/{process.pid}/mem", "r+b", 0) as memory, \
                open(f"/proc/{process.pid}/pagemap", "rb") as pagemap:
            for start, end in re.findall(r"^(\w+)-(\w+) rw-p", maps.read(), re.M):
                first, last = int(start, 16) // 4096, int(end, 16) // 4096
                if last - first > 1 << 20:
                    continue
                pagemap.seek(first * 8)
                for page, flags in enumerate(pagemap.read((last - first) * 8)[7::8], first):
                    if flags & 0x80:  # the page is present
                        memory.seek(page * 4096)
                        for found in re.finditer(VALUE.encode(), memory.read(4096)):
                            memory.seek(page * 4096 + found.start())
                            memory.write(CHANGED.encode())
    except PermissionError:
        print("SKIP: this system does not let a process write to its child's memory")
        sys.exit(77)
    process.send_signal(signal.SIGCONT)


def change_in_tables(folder):
    for path in folder.rglob("data.mdb"):
        with open(path, "r+b") as file:
            for found in re.finditer(VALUE.encode(), file.read()):
                file.seek(found.start())
                file.write(CHANGED.encode())


def agrees(store):
    return store.ctl("verify", check=False).stdout.startswith("ok: the replicas agree in ")


def finds_and_repairs(store, text):
    done = store.ctl("verify", "--json", check=False)
    assert done.returncode == 1 and json.loads(done.stdout)["differed"] >= 1, done
    until(lambda: text in json.dumps(store.api(1, "GET", "events?types=replica.replaced")), "it is replaced")
    until(lambda: agrees(store), "the replicas agree again")
    assert "replaced" in [problem["code"] for problem in store.api(1, "GET", "cluster")["problems"]]


def read_on(store, node):
    until(lambda: store.ctl("transfer", node, "--wait", check=False).returncode == 0, f"node {node} leads")
    return store.pipeline(node, [f"GET key-{i}" for i in range(4)])


def prepare(store):
    with store.resp(1) as resp:
        for i in range(4):
            until(lambda i=i: resp("SET", f"key-{i}", VALUE) == "+OK", "a write succeeds")
    until(lambda: agrees(store), "the replicas agree")


def memory():
    with Store(SKEIN, 3, "--shards=2", "--partitions=2", "--replicas=3",
               node_flags={3: ["--store=lmdb"]}) as store:
        store.settled()
        prepare(store)
        change_in_memory(store.processes[2])
        store.settled()
        with Load(store, [1, 2, 3]) as load:
            finds_and_repairs(store, "on node 2 differs")
        load.check()
        assert read_on(store, 2) == [VALUE] * 4
        store.stop_all()


def table():
    with Store(SKEIN, 3, "--shards=1", "--store=lmdb") as store:
        prepare(store)
        for node in (2, 3):
            store.api(node, "POST", "snapshot")
        change_in_tables(store.dir / "2")
        finds_and_repairs(store, "on node 2 has a damaged value")
        assert read_on(store, 2) == [VALUE] * 4

        # The write is in the log, so the node meets the damage at every start.
        store.kill(3)
        change_in_tables(store.dir / "3")
        assert store.pipeline(1, ["APPEND key-0 !"]) == [f":{len(VALUE) + 1}"]
        store.start(3)
        until(lambda: "the quarantined state is replaced" in store.log(3), "node 3 is repaired")
        assert read_on(store, 3) == [VALUE + "!"] + [VALUE] * 3
        until(lambda: agrees(store), "the replicas agree")
        store.stop_all()


{"memory": memory, "table": table}[sys.argv[2]]()
print("ok")
