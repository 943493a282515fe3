# SPDX-License-Identifier: Apache-2.0
"""Starts and loads the servers that speak Redis' protocol."""

import json
import random
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from .session import ROOT, Failed, Run, Session, cpu_seconds, output

sys.path.insert(0, str(ROOT / "tests"))
peers: Any = __import__("harness")

VALKEY_PACKAGE = "valkey-server=9.1.0"
KEYS = 100_000
SET = ("SET", "key:{key}", "{random-body}", "--size", "256", "--keys", str(KEYS))
GET = ("GET", "key:{key}", "--keys", str(KEYS))
FILL_BATCH_COUNT = 1000


def shape(clients: int, outstanding: int) -> tuple[str, ...]:
    return "--connections", str(clients), "--pipeline", str(outstanding)


@dataclass
class Server:
    name: str
    session: Session
    group: Any  # a Measured of tests/harness
    fixed_node: int = 0  # else the clients connect to the leader

    def node(self) -> int:
        return self.fixed_node or int(self.group.leading())

    def client(self, node: int = 0) -> Any:
        return self.group.client(node or self.node())

    def target(self) -> list[str]:
        """For `skein bench`."""
        return [f"redis://127.0.0.1:{self.group.base + self.node()}"]

    def pids(self) -> list[int]:
        return [process.pid for process in self.group.processes.values()]

    def cpu_seconds(self) -> float:
        return sum(map(cpu_seconds, self.pids()))

    def call(self, *words: object, node: int = 0) -> Any:
        client = self.client(node)
        client.socket.settimeout(600)
        try:
            if isinstance(reply := client(*words), peers.Error):
                raise Failed(f"{self.name}: {words[0]}: {reply}")
            return reply
        finally:
            client.close()

    def used_memory(self) -> int:
        return int(self.call("INFO", "memory").split(b"used_memory:")[1].split()[0])

    def settle(self) -> None:
        """Waits for a checkpoint that is still being written, which would slow the next turn."""
        for _ in range(100):
            before = self.cpu_seconds()
            time.sleep(0.1)
            if self.cpu_seconds() - before < 0.015:
                return

    def fill(self, count: int, *words: bytes) -> None:
        """Sends a command for each number below `count`, in random order. It replaces %012d."""
        command = b"*%d\r\n" % len(words)
        for word in words:
            command += b"$%d\r\n%s\r\n" % (len(word % 0 if b"%" in word else word), word)
        order = random.Random(0).sample(range(count), count)
        client = self.client()
        for first in range(0, count, FILL_BATCH_COUNT):
            numbers = order[first:first + FILL_BATCH_COUNT]
            client.socket.sendall(b"".join(command % n for n in numbers))
            for _ in numbers:
                if isinstance(reply := client.read(), peers.Error):
                    raise Failed(f"{self.name}: {reply}")
        client.close()

    def warm(self) -> "Server":
        """Writes every key, and then enough for the log in memory to reach its usual size."""
        self.fill(KEYS, b"SET", b"key:%012d", b"v" * 256)
        self.load(*SET, *shape(50, 64), seconds=2 * self.session.form.seconds)
        return self

    def load(self, *words: str, seconds: float = 0, during: Callable[[], None] | None = None) -> Run:
        """With `during`, the load ends as soon as that function returns."""
        generator_path = self.session.program("skein")
        target, before = self.target(), self.cpu_seconds()
        duration_ms = int(1000 * (seconds or self.session.form.seconds))
        command = [generator_path, "bench", *target, *words, "--json", f"--duration-ms={duration_ms}",
                   "--timeout-ms=60s"]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as generator:
            if during:
                try:
                    during()
                finally:
                    generator.send_signal(signal.SIGINT)
            result = json.loads(generator.communicate()[0])
        if result["errors"] or not result["ok"]:
            raise Failed(f"{self.name}: {result['errors']} errors, such as {result['first_error']}")
        self.settle()
        run = {name: result[name] for name in ("per_sec", "p50_ms", "p99_ms", "p999_ms", "end_s")}
        return run | {"cpu_us": (self.cpu_seconds() - before) * 1e6 / result["ok"]}


@contextmanager
def skein(session: Session, nodes: int, flags: Sequence[str] = ("--shards", "1"), program: str = "") -> Iterator[Server]:
    with peers.Measured(program or session.program("skein"), nodes, *flags) as group:
        yield Server("Skein", session, group)


def find_valkey() -> str:
    """Debian 12 has none, so conda-forge's is next. Redis stands in without either."""
    if program := shutil.which("valkey-server"):
        return program
    folder = output(ROOT / "tools/conda-env", VALKEY_PACKAGE, statuses=(0, 1, 77)).strip()
    return f"{folder}/valkey-server" if folder else "redis-server"


def valkey_program(session: Session) -> tuple[str, str]:
    """Its path and its name."""
    program = session.valkey or find_valkey()
    name, _, version = output(program, "--version").split()[:3]
    session.result.values["peer"] = f"{name} {version.removeprefix('v=')}"
    return program, name


@contextmanager
def valkey(session: Session, *flags: str) -> Iterator[Server]:
    program, name = valkey_program(session)
    with peers.Measured("", 0) as group:
        node = group.start_redis(program, "--appendonly", "yes", "--appendfsync", "always", *flags)
        yield Server(name, session, group, node)


@contextmanager
def bare(session: Session) -> Iterator[Server]:
    with peers.Measured("", 0) as group:
        group.spawn("bare", [session.program("bench/bench_http_bare"), str(group.base + 1), "resp"])
        peers.until(lambda: group.client(1)("PING") == peers.OK, "the bare loop answers")
        yield Server("bare", session, group, 1)
