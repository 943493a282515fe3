# SPDX-License-Identifier: Apache-2.0
"""Ports that a test must know beforehand, by the protocol of tests/harness/ports.bash.

Binding port 0 and closing the socket is not safe: another program may get the port meanwhile, and a
child that another thread is starting keeps the socket open until it executes its program.
"""
import fcntl
import os
import pathlib
import threading

BLOCK_SIZE = 250
unused = []
unused_lock = threading.Lock()


def reserve_ports():
    """Returns the first port of a block, and the open file that holds the block."""
    tables = [table.read_text().splitlines()[1:] for table in pathlib.Path("/proc/net").glob("tcp*")]
    rows = [line.split() for table in tables for line in table]
    used = {int(row[1].split(":")[1], 16) for row in rows if row[3] == "0A"}
    for attempt in range(40):
        base = 10000 + (os.getpid() + attempt) % 40 * BLOCK_SIZE
        if used.intersection(range(base, base + BLOCK_SIZE)):
            continue
        path = f"/tmp/skein-test-ports-{base}.lock"
        lock = os.open(path, os.O_RDONLY | (0 if os.path.exists(path) else os.O_CREAT), 0o644)
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            return base, lock
        except BlockingIOError:
            os.close(lock)
    raise RuntimeError("no block of ports between 10000 and 19999 is free")


def free_port():
    """A port that is this process's until it ends. No port is returned twice."""
    with unused_lock:
        if not unused:
            base, _ = reserve_ports()
            unused.extend(range(base, base + BLOCK_SIZE))
        return unused.pop()
