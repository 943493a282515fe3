# SPDX-License-Identifier: Apache-2.0
"""Counts what a request costs a node of a cluster, with the same result on a busy machine.

The work of three nodes depends on which of them is quicker and on which timers fire. So they run
under callgrind in lockstep: one node runs until all its threads sleep, while the others are stopped.
Their clock is stepped_clock.c, which advances by the same time in each step.
"""
import itertools
import mmap
import os
import pathlib
import random
import re
import select
import signal
import struct
import time

from .cluster import Cluster
from .disk import library
from .resp import Client, encode, text_of
from .sandbox import run
from .waiting import PATIENCE

STEP_NS = 20_000  # about as long as a node needs to answer a message
SETUP_STEP_NS = 10_000_000
SETUP_NS = 3_000_000_000  # the nodes elect a leader, compare their clocks and raise the edition
KEY_COUNT = 1000
VALUE = "v" * 256
SESSION_COUNT = 4000
LEASES = "--lease-drift-ppm", 500, "--read-level", "lease"


def key_of(n):
    return f"key:{n * 7919 % KEY_COUNT:012}"


def renew_session(n):
    """The write of bench/suite/real_use.py's load of sessions."""
    return ["SET", f"session:{n * 7919 % SESSION_COUNT:012}", text_of(random.Random(n).randbytes(500)), "EX", 1800]


def use_session(n):
    write, old = renew_session(n), renew_session(n - SESSION_COUNT)[2]
    return [["GET", write[1]], ["EXPIRE", write[1], 1800], ["GET", write[1]], write], [old, 1, old, "OK"]


# Each gives the commands of request number n, and their replies.
REQUESTS = {"SET": lambda n: ([["SET", key_of(n), VALUE]], ["OK"]), "GET": lambda n: ([["GET", key_of(n)]], [VALUE]),
            "sessions": use_session}


def threads_of(pid):
    """The state of each thread, and how often it has left a processor."""
    texts = [path.read_text() for path in pathlib.Path(f"/proc/{pid}/task").glob("*/status")]
    return [(re.search(r"State:\s(\w)", text)[1], re.findall(r"ctxt_switches:\s(\d+)", text)) for text in texts]


def await_sleep(pid):
    """A thread may wake another between two readings, so two passes must agree."""
    deadline, before = time.monotonic() + PATIENCE, None
    while (now := threads_of(pid)) != before:
        assert time.monotonic() < deadline, f"process {pid} does not come to rest"
        before = now if all(state == "S" for state, _ in now) else time.sleep(0.0003)


class Lockstep(Cluster):
    """Three nodes with one shard each. `profile` is a folder that keeps the files of callgrind."""

    def __init__(self, skein, profile=None, flags=()):
        super().__init__(skein, 3, "--shards", 1, "--segment-bytes", "16M", *flags, http=False, graceful=False)
        self.profile, self.now_ns, self.dump_count = profile, 1000 * 10**9, 0
        self.numbers = itertools.count()
        self.suffix = "-leases" if flags == LEASES else ""
        self.orders = {node: [*self.founders()] for node in self.founders()}

    def set_up(self):
        with open(self.dir / "clock", "w+b") as file:
            file.truncate(mmap.PAGESIZE)
            self.shared = mmap.mmap(file.fileno(), 0)
        self.advance(0)
        # valgrind reads debug information slowly, and rejects that of a newer compiler.
        run("objcopy", "--strip-debug", self.skein, self.dir / "skein")
        for node in self.founders():
            # Meson's filling of allocations would be counted too.
            self.start(node, program=[self.dir / "skein", "serve"],
                       wrap=["valgrind", "--tool=callgrind", "--collect-systime=yes", "--vgdb=no",
                             f"--callgrind-out-file={self.dir}/counts-{node}"],
                       env={"LD_PRELOAD": library("stepped_clock"), "STEPPED_CLOCK": self.dir / "clock",
                            "MALLOC_PERTURB_": 0})
        for node in self.founders():
            self.logged(node, "listening")
        for node in self.founders():
            self.step(node, 0)
        for _, node in zip(range(SETUP_NS // SETUP_STEP_NS), itertools.cycle(self.founders())):
            self.step(node, SETUP_STEP_NS)
        roles = {node: self.role_of(node) for node in self.founders()}
        assert sorted(roles.values()) == ["follower", "follower", "leader"], roles
        # The leader asks only its quickest follower to confirm a read, and defers the other's entries.
        # So the counted follower must always be the slower one, whoever has won the election.
        leader, quick, slow = sorted(roles, key=lambda node: roles[node] != "leader")
        self.roles = {"leader": leader, "follower": slow}
        self.orders = {leader: [quick, slow, leader], slow: [leader, quick, leader, quick, slow]}
        for node in [leader, quick, slow] * 10:
            self.step(node, SETUP_STEP_NS)
        with self.client(self.roles["leader"]) as client:
            for first in range(0, KEY_COUNT, 50):
                words = [word for n in range(first, first + 50) for word in (f"key:{n:012}", VALUE)]
                assert self.exchange(self.roles["leader"], {client: [["MSET", *words]]}) == [["OK"]]

    def role_of(self, node):
        with self.client(node) as client:
            return re.search(r"raft_role:(\w+)", self.exchange(node, {client: [["INFO", "everything"]]})[0][0])[1]

    def advance(self, elapsed_ns):
        self.now_ns += elapsed_ns
        struct.pack_into("2Q", self.shared, 0, self.now_ns, self.dump_count)

    def step(self, node, elapsed_ns=STEP_NS):
        process = self.processes[node]
        self.advance(elapsed_ns)
        process.send_signal(signal.SIGCONT)
        await_sleep(process.pid)
        process.send_signal(signal.SIGSTOP)
        assert os.WIFSTOPPED(os.waitpid(process.pid, os.WUNTRACED)[1]), f"node {node} has ended"

    def exchange(self, node, pipelines):
        """Sends each client's commands to `node`, which finds them all at once. Returns each client's replies."""
        for client, commands in pipelines.items():
            client.socket.sendall(b"".join(map(encode, commands)))
        sockets, deadline = [client.socket for client in pipelines], time.monotonic() + PATIENCE
        self.step(node)
        while len(select.select(sockets, [], [], 0)[0]) < len(sockets):
            assert time.monotonic() < deadline, f"node {node} does not answer"
            for other in self.orders[node]:
                self.step(other)
        return [[client.read() for _ in commands] for client, commands in pipelines.items()]

    def load(self, node, clients, request, round_count):
        for _ in range(round_count):
            pipelines, expected = zip(*(REQUESTS[request](next(self.numbers)) for _ in clients))
            assert (replies := self.exchange(node, dict(zip(clients, pipelines)))) == list(expected), replies[0]

    def open_sessions(self, node, clients):
        """Writes the sessions that the next requests will find."""
        for _ in range(SESSION_COUNT // (4 * len(clients))):
            self.exchange(node, {client: [renew_session(next(self.numbers)) for _ in range(4)] for client in clients})

    def dump(self, node):
        """Returns callgrind's file with what the node has done since the last call."""
        self.dump_count += 1
        for other in self.orders[node]:
            self.step(other, 0)
        return self.dir / f"counts-{node}.{self.dump_count}"

    def measure(self, request, client_count, role, clients_role=None):
        """The instructions, system calls and wake-ups for one request, on the node with `role`. That node has
        the clients, unless another with `clients_role` has them."""
        counted, node = self.roles[role], self.roles[clients_role or role]
        round_count = 200 if client_count == 1 else 40
        clients = [Client(self.base + node) for _ in range(client_count)]
        if request == "sessions":
            self.open_sessions(node, clients)
        self.load(node, clients, request, round_count // 4)
        self.dump(counted)
        self.load(node, clients, request, round_count)
        text = self.dump(counted).read_text()
        for client in clients:
            client.close()
        if self.profile:
            (self.profile / f"{request}-{client_count}x1-{role}{self.suffix}").write_text(text)
        instructions, calls = map(int, re.search(r"^totals: (\d+) (\d+)", text, re.MULTILINE).groups())
        wakes, own_calls = map(int, re.search(r"wakes=(\d+) own_calls=(\d+)", text).groups())
        totals = {"instructions": instructions, "system calls": calls - own_calls, "wake-ups": wakes}
        return {name: total / (round_count * client_count) for name, total in totals.items()}
