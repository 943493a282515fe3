# SPDX-License-Identifier: Apache-2.0
"""Starts and loads the servers that speak Redis' protocol."""

import json
import os
import random
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from .session import ROOT, Failed, Run, Runs, Session, cpu_seconds, estimate, mean, output, ratios

sys.path.insert(0, str(ROOT / "tests"))
peers: Any = __import__("harness")

VALKEY_PACKAGE = "valkey-server=9.1.0"
LAST_RELEASE = "0.10.0"
# Equal programs differ by this much between runs.
AS_RELEASED = 0.95
NODES = 1, 2, 3
KEYS = 100_000
SET = ("SET", "key:{key}", "{random-body}", "--size", "256", "--keys", str(KEYS))
GET = ("GET", "key:{key}", "--keys", str(KEYS))
DURABLE = "--appendonly", "yes", "--appendfsync", "always"
# A replica answers the primary's question before it has synced what came with it, and may then stay
# silent for a second. WAIT makes the primary ask twice.
AWAIT_TWO_DISKS = ["WAIT", "1", "0", "{then}", "WAITAOF", "1", "1", "0"]
FILL_BATCH_COUNT = 1000


def shape(clients: int, outstanding: int) -> tuple[str, ...]:
    return "--connections", str(clients), "--pipeline", str(outstanding)


def take_count(words: Sequence[str], flag: str) -> tuple[int, list[str]]:
    """Returns the value of a flag that `shape` gave, and the other words."""
    at = words.index(flag)
    return int(words[at + 1]), [*words[:at], *words[at + 2:]]


def isolate(folder: Path) -> None:
    """Puts the servers' data into `folder`, and keeps the caller's variables from configuring them."""
    os.environ["TMPDIR"] = tempfile.tempdir = str(folder)
    for name in [name for name in os.environ if name.startswith(("SKEIN_", "OTEL_"))]:
        del os.environ[name]


@dataclass
class Server:
    name: str
    session: Session
    group: Any  # a Measured of tests/harness
    fixed_node: int = 0  # else the clients connect to the leader
    is_spread: bool = False  # whether a load divides its connections among all nodes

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
        """Writes every key, and then enough for the log in memory to reach its usual size. Deeper pipelines
        would sometimes count as a bulk load, which slows the first turns of only some clusters (docs/design/storage.md)."""
        self.fill(KEYS, b"SET", b"key:%012d", b"v" * 256)
        self.load(*SET, *shape(50, 8), seconds=3 * self.session.form.seconds)
        return self

    def generators(self, words: Sequence[str]) -> list[list[str]]:
        """The arguments of each `skein bench` that a load needs."""
        if not self.is_spread:
            return [[*self.target(), *words]]
        total, rest = take_count(words, "--connections")
        shares = {node: (total + node - 1) // len(NODES) for node in NODES}
        return [[*replace(self, fixed_node=node).target(), *rest, f"--connections={share}"]
                for node, share in shares.items() if share]

    def load(self, *words: str, seconds: float = 0, during: Callable[[], None] | None = None) -> Run:
        """With `during`, the load ends as soon as that function returns. A spread load has the
        latencies of its slowest node."""
        duration_ms = int(1000 * (seconds or self.session.form.seconds))
        commands = [[self.session.program("skein"), "bench", *arguments, "--json", f"--duration-ms={duration_ms}",
                     "--timeout-ms=60s"] for arguments in self.generators(words)]
        before = {pid: cpu_seconds(pid) for pid in self.pids()}
        with ExitStack() as stack:
            generators = [stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE)) for command in commands]
            if during:
                try:
                    during()
                finally:
                    for generator in generators:
                        generator.send_signal(signal.SIGINT)
            results = [json.loads(generator.communicate()[0]) for generator in generators]
        for result in results:
            if result["errors"] or not result["ok"]:
                raise Failed(f"{self.name}: {result['errors']} errors, such as {result['first_error']}")
        self.settle()
        count = sum(result["ok"] for result in results)
        costs = [(cpu_seconds(pid) - before.get(pid, 0)) * 1e6 / count for pid in self.pids()]
        run = {name: max(result[name] for result in results) for name in ("p50_ms", "p99_ms", "p999_ms", "end_s")}
        return run | {"per_sec": sum(result["per_sec"] for result in results), "cpu_us": sum(costs),
                      "busiest_us": max(costs, default=0)}


class ReplicatedValkey(Server):
    def load(self, *words: str, seconds: float = 0, during: Callable[[], None] | None = None) -> Run:
        """One WAITAOF ends each pipeline, so the generator counts the whole pipeline as one request."""
        depth, rest = take_count(words, "--pipeline")
        flags_at = next(at for at, word in enumerate(rest) if word.startswith("--"))
        pipeline = [*rest[:flags_at], "{then}"] * depth + AWAIT_TWO_DISKS
        run = super().load(*pipeline, *rest[flags_at:], seconds=seconds, during=during)
        return run | {"per_sec": run["per_sec"] * depth} | {name: run[name] / depth for name in ("cpu_us", "busiest_us")}


@contextmanager
def skein(session: Session, nodes: int, flags: Sequence[str] = ("--shards", "1"), program: str = "",
          sync_ms: int = 0) -> Iterator[Server]:
    with peers.Measured(program or session.program("skein"), nodes, *flags, sync_ms=sync_ms) as group:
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
def valkey(session: Session, *flags: str, sync_ms: int = 0) -> Iterator[Server]:
    program, name = valkey_program(session)
    with peers.Measured("", 0, sync_ms=sync_ms) as group:
        node = group.start_redis(program, *DURABLE, *flags)
        yield Server(name, session, group, node)


@contextmanager
def replicated_valkey(session: Session) -> Iterator[Server | None]:
    """A primary and two replicas. It is None where Redis stands in, because Debian 12's lacks WAITAOF."""
    program, name = valkey_program(session)
    if name != "Valkey":
        yield None
        return
    with peers.Measured("", 0) as group:
        for node in NODES:
            group.data(node).mkdir()
            role = ["--repl-diskless-sync-delay", 0] if node == 1 else ["--replicaof", group.host, group.base + 1]
            group.start_redis(program, *DURABLE, "--dir", group.data(node), *role, number=node, name=node)
        server = ReplicatedValkey("three Valkeys", session, group, 1)
        with closing(server.client()) as client:
            peers.until(lambda: client("INCR", "probe") and client("WAITAOF", 1, 2, 500) == [1, 2], "both replicas sync")
        yield server


def compare_replicated(session: Session, what: str, runs: dict[str, Runs]) -> list[str]:
    """Adds the bar for three Valkeys if they ran, and returns the cells with their rate and the ratio."""
    if "replicated" not in runs:
        return ["", ""]
    rates = ratios(runs["ours"], runs["replicated"])
    session.headline(what, "three Valkeys", rates)
    return [mean(runs["replicated"]), estimate(rates)]


@contextmanager
def bare(session: Session) -> Iterator[Server]:
    with peers.Measured("", 0) as group:
        group.spawn("bare", [session.program("bench/bench_http_bare"), str(group.base + 1), "resp"])
        peers.until(lambda: group.client(1)("PING") == peers.OK, "the bare loop answers")
        yield Server("bare", session, group, 1)
