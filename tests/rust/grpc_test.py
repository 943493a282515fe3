#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the Rust example with tonic serves gRPC's own client on three nodes. A watch on one node sees
a lock that was taken on another, and sees it expire.

    grpc_test.py SKEIN LOCKS        "tools/check-rust BUILD examples" runs it
"""
import importlib
import pathlib
import subprocess
import sys

import grpc

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import PATIENCE, Cluster

TOP = pathlib.Path(__file__).resolve().parents[2]


class Locks(Cluster):
    def server(self):
        return [sys.argv[2]]

    def channel(self, node):
        return grpc.insecure_channel(f"127.0.0.1:{self.base + node}", [("grpc.enable_http_proxy", 0)])


with Locks(sys.argv[1], 3, "--shards", "1", keyed=True) as cluster, cluster.channel(1) as one, cluster.channel(2) as two:
    subprocess.run(["protoc", "-I", TOP / "bindings/rust/examples/src/bin/locks", "locks.proto",
                    f"--python_out={cluster.dir}"], check=True)
    sys.path.insert(0, str(cluster.dir))
    locks = importlib.import_module("locks_pb2")
    acquire = one.unary_unary("/locks.Locks/Acquire", locks.AcquireRequest.SerializeToString, locks.Holder.FromString)
    watch = two.unary_stream("/locks.Locks/Watch", locks.WatchRequest.SerializeToString, locks.Holder.FromString)

    def take(owner, lifetime_ms):
        return acquire(locks.AcquireRequest(name="printer", owner=owner, lifetime_ms=lifetime_ms), PATIENCE)

    holders = watch(locks.WatchRequest(name="printer"), PATIENCE)
    assert next(holders).token == 0
    ann = take("ann", 600_000)
    assert ann == take("bob", 1) == next(holders) == locks.Holder(owner="ann", token=1)
    assert take("ann", 100) == ann and next(holders).token == 0
    assert take("bob", 1).token == 2
    assert "INFO skein:" in cluster.log(1)
