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
import re
import select
import signal
import struct
import time

from .cluster import Cluster
from .disk import library
from .resp import Client
from .sandbox import run
from .waiting import PATIENCE

STEP_NS = 20_000  # about as long as a node needs to answer a message
SETUP_STEP_NS = 10_000_000
SETUP_NS = 3_000_000_000  # the nodes elect a leader, compare their clocks and raise the edition
KEY_COUNT = 1000
VALUE = "v" * 256
COMMANDS = {"SET": (lambda key: ["SET", key, VALUE], "OK"), "GET": (lambda key: ["GET", key], VALUE)}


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

    def __init__(self, skein, profile=None):
        super().__init__(skein, 3, "--shards", 1, "--segment-bytes", "16M", http=False, graceful=False)
        self.profile, self.now_ns, self.dump_count = profile, 1000 * 10**9, 0
        self.numbers = itertools.count()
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
                assert self.exchange(self.roles["leader"], {client: ["MSET", *words]}) == ["OK"]

    def role_of(self, node):
        with self.client(node) as client:
            return re.search(r"raft_role:(\w+)", self.exchange(node, {client: ["INFO", "everything"]})[0])[1]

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

    def exchange(self, node, commands):
        """Sends each client's command to `node`, which finds them all at once. Returns the replies."""
        for client, command in commands.items():
            client.send(command)
        sockets, deadline = [client.socket for client in commands], time.monotonic() + PATIENCE
        self.step(node)
        while len(select.select(sockets, [], [], 0)[0]) < len(sockets):
            assert time.monotonic() < deadline, f"node {node} does not answer"
            for other in self.orders[node]:
                self.step(other)
        return [client.read() for client in commands]

    def load(self, node, clients, command, round_count):
        words, reply = COMMANDS[command]
        for _ in range(round_count):
            commands = {client: words(f"key:{next(self.numbers) * 7919 % KEY_COUNT:012}") for client in clients}
            assert (replies := self.exchange(node, commands)) == [reply] * len(clients), replies[0][:200]

    def dump(self, node):
        """Returns callgrind's file with what the node has done since the last call."""
        self.dump_count += 1
        for other in self.orders[node]:
            self.step(other, 0)
        return self.dir / f"counts-{node}.{self.dump_count}"

    def measure(self, command, client_count, role):
        """The instructions, system calls and wake-ups for one command, on the node that has the clients."""
        node, round_count = self.roles[role], 200 if client_count == 1 else 40
        clients = [Client(self.base + node) for _ in range(client_count)]
        self.load(node, clients, command, round_count // 4)
        self.dump(node)
        self.load(node, clients, command, round_count)
        text = self.dump(node).read_text()
        for client in clients:
            client.close()
        if self.profile:
            (self.profile / f"{command}-{client_count}x1-{role}").write_text(text)
        instructions, calls = map(int, re.search(r"^totals: (\d+) (\d+)", text, re.MULTILINE).groups())
        wakes, own_calls = map(int, re.search(r"wakes=(\d+) own_calls=(\d+)", text).groups())
        totals = {"instructions": instructions, "system calls": calls - own_calls, "wake-ups": wakes}
        return {name: total / (round_count * client_count) for name, total in totals.items()}
