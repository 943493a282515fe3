#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: three full nodes with default flags are backed up, restarted in turn, compared, given a new
disk and restored, under writes. No write is refused or lost, and no tool needs a longer timeout.

It prints each step's time, slowest write and peak memory. The folder needs about ten times the size.
"""
import argparse
import array
import base64
import contextlib
import http.client
import json
import os
import pathlib
import random
import shutil
import struct
import sys
import threading
import time
import zlib

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import PATIENCE, Cluster, until

# Only a hang takes this long.
STEP_SECONDS = 6 * 3600


def name_of(key):
    return b"key:%012d" % key


def value_of(key, version, size):
    """Random bytes, which prove their own key and version."""
    body = struct.pack("<II", key, version) + random.randbytes(size - 12)
    return body + struct.pack("<I", zlib.crc32(body))


def version_in(key, value):
    assert value and value[-4:] == struct.pack("<I", zlib.crc32(value[:-4])), f"key {key} is missing or damaged"
    owner, version = struct.unpack_from("<II", value)
    assert owner == key, f"key {key} has the value of key {owner}"
    return version


class Redis:
    batch_count = 500

    def __init__(self, cluster, node):
        self.client = cluster.client(node, form=lambda _, value: value)
        self.close = self.client.close
        self.client("SKEIN", "READ", "FOLLOWER")  # from the node's own copy

    def put(self, values):
        replies = self.client.pipeline([["SET", name_of(key), value] for key, value in values.items()])
        assert set(replies) == {b"OK"}, f"a write was refused: {set(replies)}"

    def get(self, keys):
        values = self.client("MGET", *map(name_of, keys))
        assert isinstance(values, list), values
        return values


class Etcd:
    """It uses the JSON gateway, which needs no gRPC library."""
    batch_count = 100

    def __init__(self, cluster, node):
        self.connection = http.client.HTTPConnection(cluster.address(node), timeout=PATIENCE)
        self.close = self.connection.close

    def call(self, method, **fields):
        self.connection.request("POST", f"/v3/kv/{method}",
                                json.dumps(fields, default=lambda data: base64.b64encode(data).decode()))
        response = self.connection.getresponse()
        assert response.status == 200, f"a {method} was refused: {response.read()}"
        return json.load(response)

    def put(self, values):
        self.call("txn", success=[{"request_put": {"key": name_of(key), "value": value}}
                                  for key, value in values.items()])

    def get(self, keys):
        found = self.call("range", key=name_of(keys.start), range_end=name_of(keys.stop))
        return [base64.b64decode(one["value"]) for one in found.get("kvs", [])]


class Drill(Cluster):
    def __init__(self, options):
        super().__init__(options.skein, 3, "--store", options.store, parent=options.folder)
        self.options, self.protocol = options, Etcd if options.program else Redis
        self.versions = array.array("I", [0]) * (options.size // options.value_bytes)
        self.groups, self.backed_up = {}, None
        self.writer, self.stopping, self.faults, self.waits = None, threading.Event(), [], []

    # ---- the nodes ----

    def server(self):
        return [os.path.abspath(self.options.program)] if self.options.program else super().server()

    def defaults(self, node):
        return super().defaults(node) | {"--segment-bytes": None, "--command-timeout-ms": None}

    def start(self, node):
        if not self.options.cgroup:
            return super().start(node, memory_bytes=self.options.memory)
        if node not in self.groups:
            group = self.options.cgroup / f"{self.dir.name}-{node}"
            group.mkdir()
            self.groups[node] = group
            limit = "memory.max" if (group / "memory.max").exists() else "memory.limit_in_bytes"
            with (group / limit).open("r+") as file:
                file.write(str(self.options.memory))
        return super().start(node, wrap=["sh", "-c", 'echo $$ >"$0" && exec "$@"', self.groups[node] / "cgroup.procs"])

    def close(self, failed=False):
        self.stopping.set()
        super().close(failed)
        for group in self.groups.values():
            group.rmdir()

    def patiently(self, condition, what):
        def look():
            assert not self.faults, self.faults
            ended = {node: self.processes[node].returncode for node in self.running()
                     if self.processes[node].poll() is not None}
            assert not ended, f"nodes have ended: {ended}"
            return condition()
        until(look, what, seconds=STEP_SECONDS)

    def await_ready(self, *nodes):
        self.patiently(lambda: all(map(self.is_ready, nodes)), f"the nodes {nodes} are ready")

    def tool(self, *words, meanwhile=lambda: None):
        nodes = ",".join(map(self.url, self.founders())) if self.options.program else self.address()
        tool = self.spawn("tool", [self.skein, *words, "--connect", nodes], cwd=self.dir)
        self.patiently(lambda: meanwhile() or tool.poll() is not None, f"{words} ends")
        self.await_exit("tool")

    # ---- the client ----

    def write(self, node):
        count = min(max(self.options.rate // 100, 1), self.protocol.batch_count)
        try:
            with contextlib.closing(self.protocol(self, node)) as client:
                while not self.stopping.is_set():
                    keys, begun = random.sample(range(len(self.versions)), count), time.monotonic()
                    client.put({key: value_of(key, self.versions[key] + 1, self.options.value_bytes) for key in keys})
                    for key in keys:
                        self.versions[key] += 1
                    self.waits.append(time.monotonic() - begun)
                    self.stopping.wait(begun + count / self.options.rate - time.monotonic())
        except Exception as fault:  # it would end only this thread
            self.faults.append(fault)

    def write_through(self, node):
        """The client leaves a node before that stops, as behind a load balancer. None ends the writes."""
        if self.writer:
            self.stopping.set()
            self.writer.join()
            self.stopping.clear()
        assert not self.faults, self.faults
        self.writer = node and threading.Thread(target=self.write, args=(node,), daemon=True)
        if self.writer:
            self.writer.start()

    def batches(self):
        keys, count = range(len(self.versions)), self.protocol.batch_count
        return (keys[first:first + count] for first in keys[::count])

    def read_all(self, node):
        with contextlib.closing(self.protocol(self, node)) as client:
            return array.array("I", (version_in(key, value) for keys in self.batches()
                                     for key, value in zip(keys, client.get(keys), strict=True)))

    # ---- the steps ----

    def take(self, *steps):
        for step in steps:
            begun, self.waits = time.monotonic(), []
            step()
            print(f"ok {step.__name__:16}{time.monotonic() - begun:7.1f} s, "
                  f"slowest write {max(self.waits, default=0) * 1000:5.0f} ms, "
                  f"peak {max(self.memory_mib(node, 'VmHWM') for node in self.running()):5.0f} MiB", flush=True)

    def fill(self):
        with contextlib.closing(self.protocol(self, 1)) as client:
            for keys in self.batches():
                client.put({key: value_of(key, 0, self.options.value_bytes) for key in keys})
        self.write_through(1)
        self.patiently(lambda: self.waits, "the client writes")

    def back_up(self):
        self.backed_up = self.versions[:]
        self.tool("snapshot", "save", "backup")

    def restart_in_turn(self):
        def obey():
            for order in self.dir.glob("restart.*"):
                node = int(order.suffix[1:])
                self.write_through(node % 3 + 1)
                self.stop(node)
                self.start(node)
                order.unlink()
        self.tool("cluster", "restart", "touch restart.$NODE; while [ -e restart.$NODE ]; do sleep 0.1; done",
                  meanwhile=obey)

    def compare(self):
        self.tool("cluster", "verify")

    def new_disk(self):
        leader = self.leader()
        self.emptied = leader % 3 + 1
        self.write_through(leader)
        self.kill(self.emptied)
        shutil.rmtree(self.data(self.emptied))
        self.start(self.emptied)
        self.await_ready(self.emptied)
        self.tool("cluster", "can-stop", leader, "--wait")

    def read_new_disk(self):
        self.write_through(None)
        assert self.read_all(self.emptied) == self.versions, "an acknowledged write is lost"

    def restore(self):
        self.stop_all()
        for node in self.founders():
            shutil.rmtree(self.data(node))
        self.run("snapshot", "restore", self.dir / "backup", "--data", self.data(1), "--node", 1, seconds=STEP_SECONDS)
        self.start(1)
        self.await_ready(1)

    def read_restored(self):
        restored = self.read_all(1)
        assert all(least <= version <= most for least, version, most in zip(self.backed_up, restored, self.versions)), \
            "the backup lacks a write that was acknowledged before it"
        self.versions = restored

    def grow_again(self):
        self.write_through(1)
        self.start(2)
        self.await_ready(2)
        self.start(3)
        self.await_ready(3)
        self.tool("cluster", "can-stop", 1, "--wait")
        self.compare()
        self.write_through(None)


def size_of(text):
    return int(float(text[:-1]) * 1024 ** ("KMG".index(text[-1].upper()) + 1))


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("skein")
    parser.add_argument("--size", type=size_of, default="2G", help="of the values, such as 30M (2G)")
    parser.add_argument("--store", choices=("memory", "lmdb"), default="memory")
    parser.add_argument("--program", help="the path of skein-etcd, to test that instead of skein serve")
    parser.add_argument("--memory", type=size_of, help="each node's limit, such as 512M; by default as RLIMIT_DATA")
    parser.add_argument("--cgroup", type=pathlib.Path, help="set the limit in new cgroups below this folder")
    parser.add_argument("--value-bytes", type=int, default=1000, help="the length of each value (1000)")
    parser.add_argument("--rate", type=int, default=3000, help="writes a second (3000)")
    parser.add_argument("--folder", help="for the data, instead of the temporary folder")
    options = parser.parse_args()
    if options.cgroup and not options.memory:
        parser.error("--cgroup needs --memory")
    with Drill(options) as drill:
        drill.take(drill.fill, drill.back_up, drill.restart_in_turn, drill.compare, drill.new_disk,
                   drill.read_new_disk, drill.restore, drill.read_restored, drill.grow_again)


if __name__ == "__main__":
    main()
