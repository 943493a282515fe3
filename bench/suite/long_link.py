# SPDX-License-Identifier: Apache-2.0
"""Nodes on the hosts of `skein netem`, and plain TCP over the same links."""

import ctypes
import os
import shutil
import socket
import subprocess
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass
from typing import Any

from .servers import Server, peers
from .session import Failed, Run, Session, output

NODES = 1, 2, 3
CLONE_NEWNET = 0x40000000
# The emulator copies each packet in user space, on the cores that the nodes need too.
PACKET_BYTES = 9000
BLOCK_BYTES = 1 << 20
TRANSFER_SECONDS_MAX = 600


def enter(namespace: int) -> None:
    if ctypes.CDLL(None, use_errno=True).setns(namespace, CLONE_NEWNET) != 0:
        raise OSError(ctypes.get_errno(), "cannot enter a network namespace")


@dataclass
class Cluster:
    session: Session
    group: Any  # a Measured of tests/harness
    namespaces: dict[int, int]  # of each node's host, and as 0 that of this process
    nodes: Sequence[int] = NODES
    flags: Sequence[str] = ()

    @contextmanager
    def beside(self, node: int) -> Iterator[Server]:
        """The sockets and processes that this thread creates meanwhile are on the node's host."""
        enter(self.namespaces[node])
        try:
            yield Server("Skein", self.session, self.group, node)
        finally:
            enter(self.namespaces[0])

    def netem(self, *words: str) -> list[str]:
        return [self.group.skein, "netem", words[0], f"--control={self.group.dir}/control", *words[1:]]

    def set_round_trip(self, ms: float) -> None:
        output(*self.netem("set", f"all:all delay={ms / 2:g}ms" if ms else "all:all clear"))

    def start(self, node: int) -> None:
        members = ",".join(f"{n}=10.77.0.{n}:{self.group.base + 100}" for n in self.nodes)
        with self.beside(node):
            self.group.spawn(node, [self.group.skein, "serve", f"--node={node}", f"--peers={members}",
                                    f"--listen=127.0.0.1:{self.group.base + node}", "--allow-plaintext",
                                    f"--data={self.group.dir}/{node}", "--shards=1", *self.flags])

    def info(self, node: int, field: str) -> str:
        with self.beside(node), closing(self.group.client(node)) as client:
            return str(client.field(field))

    def leader(self) -> int:
        return int(peers.until(lambda: next((n for n in self.nodes if self.info(n, "raft_role") == "leader"), 0),
                               "a node leads"))

    def has_keys(self, node: int, count: int) -> bool:
        """In its own replica."""
        with suppress(OSError), self.beside(node), closing(self.group.client(node)) as client:
            return bool(client("SKEIN", "READ", "STALE", 60_000) == peers.OK and client("DBSIZE") == count)
        return False

    def refill(self, node: int, key_count: int, data_bytes: int) -> Run:
        """From the start of a node without its directory, until it answers from all its keys."""
        self.group.kill(node)
        shutil.rmtree(f"{self.group.dir}/{node}")
        began = time.monotonic()
        self.start(node)
        while not self.has_keys(node, key_count):
            if time.monotonic() > began + TRANSFER_SECONDS_MAX:
                raise Failed(f"node {node} does not catch up")
            time.sleep(0.05)
        return {"mb_per_sec": data_bytes / 1e6 / (time.monotonic() - began)}

    def plain_tcp(self, source: int, target: int, data_bytes: int) -> Run:
        """From the connect until the last byte has arrived, with the kernel's default buffers."""
        def send() -> None:
            with sender:
                sender.connect(listener.getsockname())
                for sent in range(0, data_bytes, BLOCK_BYTES):
                    sender.sendall(bytes(min(BLOCK_BYTES, data_bytes - sent)))

        with self.beside(source):
            sender = socket.socket()
        with self.beside(target):
            listener = socket.create_server((f"10.77.0.{target}", 0))
        listener.settimeout(TRANSFER_SECONDS_MAX)
        with listener, ThreadPoolExecutor(1) as pool:
            began, sending, block = time.monotonic(), pool.submit(send), bytearray(BLOCK_BYTES)
            with listener.accept()[0] as receiver:
                while receiver.recv_into(block):
                    pass
            sending.result()
        return {"mb_per_sec": data_bytes / 1e6 / (time.monotonic() - began)}


@contextmanager
def cluster(session: Session, round_trip_ms: float, numbers: Sequence[int] = NODES,
            flags: Sequence[str] = ()) -> Iterator[Cluster]:
    """The delay comes before the nodes connect. TCP takes a later rise for congestion."""
    with peers.Measured(session.program("skein"), 0) as group, ExitStack() as stack:
        nodes = Cluster(session, group, {}, numbers, flags)

        def keep_namespace(node: int, pid: int) -> None:
            nodes.namespaces[node] = os.open(f"/proc/{pid}/ns/net", os.O_RDONLY)
            stack.callback(os.close, nodes.namespaces[node])

        keep_namespace(0, os.getpid())
        group.spawn("netem", nodes.netem("run", "--hosts=" + ",".join(f"n{node}" for node in numbers)))
        peers.until(lambda: output(*nodes.netem("show"), statuses=(0, 1)), "the emulator runs")
        nodes.set_round_trip(round_trip_ms)
        for node in numbers:
            script = f"ip link set eth0 mtu {PACKET_BYTES} && echo ready && cat"
            with subprocess.Popen(nodes.netem("exec", f"n{node}", "--", "sh", "-c", script),
                                  stdin=subprocess.PIPE, stdout=subprocess.PIPE) as visitor:
                if not visitor.stdout or not visitor.stdout.readline():
                    raise Failed(f"cannot set up the host of node {node}")
                keep_namespace(node, visitor.pid)
            nodes.start(node)
        for node in numbers:
            with nodes.beside(node):
                group.await_ready(node)
        yield nodes
