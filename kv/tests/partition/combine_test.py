#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the pipelines of many clients are combined, every client gets its own replies, and one
client's errors, aborted transaction or disconnect changes nothing for the others.

    combine_test.py SKEIN
"""
import contextlib
import itertools
import pathlib
import signal
import socket
import struct
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness import Error, until
from harness.store import SLOTS, Store, slot

PARTS, CLIENTS, ROUNDS = 4, 32, 6
TAGS = [next(f"{{{i}}}" for i in itertools.count() if slot(str(i)) * PARTS // SLOTS == part) for part in range(PARTS)]


def increments(name, step):
    return [f"INCRBY {tag}{name} {step}" for tag in TAGS]


def forwarded(store, node):
    lines = store.http(node, "GET", "/metrics").body.decode().splitlines()
    return sum(int(line.split()[-1]) for line in lines if line.startswith("skein_replica_forwarded_total"))


def connect(stack, store, node, *commands):
    client = stack.enter_context(store.client(node))
    assert not any(isinstance(reply, Error) for reply in client.pipeline([*commands, "PING"]))
    return client


def one_round(store, node, number):
    """Returns how many requests the node has forwarded for it."""
    with contextlib.ExitStack() as stack:
        # The two databases have the same keys, so a command that got its neighbour's would show.
        steady = [connect(stack, store, node, f"SELECT {i % 2}") for i in range(CLIENTS)]
        failing, aborting, garbling, *leaving = [connect(stack, store, node) for _ in range(5)]
        leaving[0].socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        before = forwarded(store, node)
        # All pipelines arrive at once.
        store.processes[node].send_signal(signal.SIGSTOP)
        try:
            for i, client in enumerate(steady):
                client.send(*increments(f"n{i // 2}", i + 1))
                if i == CLIENTS // 2:
                    failing.send(*increments("list", 1), *increments("failing", 1))
                    aborting.send(*increments("aborting", 1), "MULTI", *increments("never", 1), "INCR", "EXEC")
                    garbling.send(*increments("garbling", 1))
                    garbling.socket.sendall(b"*1\r\n$x\r\n")
                    for one in leaving:
                        one.send(*increments("leaving", 1))
                        one.close()
        finally:
            store.processes[node].send_signal(signal.SIGCONT)
        for i, client in enumerate(steady):
            assert [client.read() for _ in TAGS] == [number * (i + 1)] * PARTS, (number, i)
        assert all(failing.read().startswith("WRONGTYPE") for _ in TAGS)
        for client in failing, aborting, garbling:
            assert [client.read() for _ in TAGS] == [number] * PARTS
        assert [aborting.read() for _ in range(PARTS + 3)][-1].startswith("EXECABORT")
        assert garbling.read().startswith("ERR Protocol error")
        return forwarded(store, node) - before


def main():
    with Store(sys.argv[1], 2, "--groups", str(PARTS), "--shards", "1", "--election-ticks", "60") as store:
        with store.client(1) as client:
            for tag in TAGS:
                until(lambda tag=tag: not isinstance(client(f"RPUSH {tag}list x"), Error), "each group serves")
        counts = []

        def is_combined():
            counts.append(one_round(store, 1 + len(counts) % 2, len(counts) + 1))
            # By themselves, each client would send one request to each leader on the other node.
            return len(counts) >= ROUNDS and any(0 < count < CLIENTS for count in counts)
        until(is_combined, "writes are combined")
        with store.client(1) as client:
            assert client("EXISTS", *(f"{tag}never" for tag in TAGS)) == 0
        store.stop_all()
    print("ok", counts)


if __name__ == "__main__":
    main()
