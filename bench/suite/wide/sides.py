# SPDX-License-Identifier: Apache-2.0
"""A row, and the ways to measure its two sides. Nothing starts until a side is entered."""

import itertools
import select
import socket
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from ..messaging import python_with_pyzmq
from ..servers import peers
from ..session import ROOT, Failed, Run, Session, cpu_seconds, output, status_bytes
from ..web import built_peer

GO_BUILD = "go build -ldflags=-s -o server ."
SITE_COUNT, PORT_COUNT = 1000, 250
SETTLE_SECONDS = 2.5  # for a server to give back what idle connections do not need

Work = Callable[[float], float]  # works for about so many seconds, and returns its units
Turn = Callable[[float], Run]  # the same, and returns the `cost` of a unit and the `peak` of memory
Side = AbstractContextManager[Turn]
Command = Sequence[object]


@dataclass
class Row:
    """In `feature`, {bytes} marks a size with which the job grows. With {count}, the cost is that
    of one element, or should not depend on the size for another reason."""

    feature: str
    size: int
    peer: str
    ours: Side
    theirs: Side | None  # without a peer, only the growth of the cost is judged
    unit: str = "ns"  # or B
    is_long: bool = False  # whether an operation takes so long that it gets fewer turns, and none to warm up

    def title(self) -> str:
        return self.feature.format(bytes=in_units(self.size, "B"), count=f"{self.size:,}")


def in_units(value: float, unit: str) -> str:
    *smaller, largest = ("ns", "us", "ms", "s") if unit == "ns" else ("B", "kB", "MB", "GB")
    for name in smaller:
        if value < 999.5:
            return f"{value:.3g} {name}"
        value /= 1000
    return f"{value:.3g} {largest}"


def repeating(operation: Callable[[], object], units: float = 1) -> Work:
    def work(seconds: float) -> float:
        end, count = time.monotonic() + seconds, 0
        while count == 0 or time.monotonic() < end:
            operation()
            count += 1
        return count * units
    return work


def cpu_of(pids: Sequence[int], work: Work, more_seconds: Callable[[], float] = float) -> Turn:
    def spent() -> float:
        time.sleep(0.002)  # a thread's time is added when it stops
        return sum(map(cpu_seconds, pids)) + more_seconds()

    def turn(seconds: float) -> Run:
        before, units = spent(), work(seconds)
        return {"cost": (spent() - before) * 1e9 / units, "peak": sum(status_bytes(pid, "VmHWM") for pid in pids)}
    return turn


def memory_of(pids: Sequence[int], work: Work) -> Turn:
    """The first turn makes one operation. The next gives the resident memory that it has added for good."""
    def resident(name: str = "VmRSS") -> int:
        return sum(status_bytes(pid, name) for pid in pids)

    before, units, settled = resident(), 0.0, 0.0

    def turn(_: float) -> Run:
        nonlocal units, settled
        if units:
            time.sleep(max(settled - time.monotonic(), 0))
        else:
            units, settled = work(0), time.monotonic() + SETTLE_SECONDS
        return {"cost": max((resident() - before) / units, 1), "peak": resident("VmHWM")}
    return turn


FIGURES: dict[str, Callable[..., Turn]] = {"ns": cpu_of, "B": memory_of}


@contextmanager
def under(start: Callable[[], AbstractContextManager[Any]], load: Callable[[Any], Side]) -> Iterator[Turn]:
    with start() as server, load(server) as turn:
        yield turn


@contextmanager
def start_of(start: Callable[[], AbstractContextManager[Any]]) -> Iterator[Turn]:
    """All the CPU time that a server has used when it is ready. `start` gives something with `pids()`."""
    def turn(_: float) -> Run:
        with start() as server:
            (pid,) = server.pids()
            return {"cost": cpu_seconds(pid) * 1e9, "peak": status_bytes(pid, "VmHWM")}
    yield turn


@dataclass
class Listener:
    pid: int
    port: int

    def pids(self) -> list[int]:
        return [self.pid]

    @property
    def address(self) -> str:
        return f"127.0.0.1:{self.port}"


@dataclass
class Bench:
    """Every program runs in the session's folder, which has the certificates and the site."""

    session: Session
    group: Any  # a Measured of tests/harness, for the workers and the web servers
    stack: ExitStack = field(default_factory=ExitStack)  # is closed after each area
    numbers: Iterator[int] = field(default_factory=itertools.count)
    kept: dict[str, Any] = field(default_factory=dict)

    def sizes(self, *sizes: int) -> Sequence[int]:
        return sizes if self.session.form.is_real else sizes[:1]

    def shared(self, name: str, start: Callable[[], AbstractContextManager[Any]]) -> Any:
        """What several rows of an area need starts with the first of them."""
        if name not in self.kept:
            self.kept[name] = self.stack.enter_context(start())
            self.stack.callback(self.kept.pop, name)
        return self.kept[name]

    def file(self, name: str, content: bytes) -> Path:
        path = self.session.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)
        return path

    def program(self, name: str) -> str:
        """One of bench/wide, by the stem of its source."""
        if name != "go":
            return self.session.program(f"bench/bench_wide_{name}")
        sources = sorted(str(path.relative_to(ROOT)) for path in (ROOT / "bench/wide/go").iterdir())
        return str(built_peer("wide", GO_BUILD, *sources))

    def launcher(self, name: str) -> Command:
        if name != "python":
            return [self.program(name)]
        self.session.program("_speedups.abi3.so")
        return ["env", f"SKEIN_LIBRARY={self.session.program('libskein.so.2')}", f"PYTHONPATH={ROOT}/bindings/python",
                python_with_pyzmq(), "-B", ROOT / "bench/wide/python.py"]

    def write_certificates(self) -> None:
        output("env", "-C", self.session.folder, self.program("go"), "certificates", SITE_COUNT)

    @contextmanager
    def running(self, command: Callable[[int], Command], env: dict[str, str], **options: Any) -> Iterator[tuple[int, Any]]:
        """Yields a free port, which `command` gets and which also names the process, and the process."""
        port = self.group.base + next(self.numbers) % PORT_COUNT
        process = self.group.spawn(port, command(port), env, cwd=self.session.folder, **options)
        try:
            with process:
                try:
                    yield port, process
                finally:
                    process.kill()
        except Failed:
            print(self.group.log_end(port))
            raise
        finally:
            (self.group.dir / f"{port}.log").unlink()

    @contextmanager
    def serving(self, command: Callable[[int], Command], env: dict[str, str] | None = None) -> Iterator[Listener]:
        """Go has one thread, as the other servers have."""
        with self.running(command, {"GOMAXPROCS": "1"} | (env or {})) as (port, process):
            self.group.while_running(port, lambda: socket.create_connection((self.group.host, port)), "it listens").close()
            yield Listener(process.pid, port)

    @contextmanager
    def worker(self, program: str, *words: object, threads: int = 1) -> Iterator[tuple[int, Work]]:
        """Yields the process id and the turns of a program that follows bench/wide/turns.h. {port} is a free one."""
        def command(port: int) -> Command:
            return [*self.launcher(program), *(str(word).replace("{port}", str(port)) for word in words)]

        with self.running(command, {"GOMAXPROCS": str(threads)}, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as (_, process):
            def units() -> float:
                if select.select([process.stdout], [], [], peers.PATIENCE)[0] and (line := process.stdout.readline()):
                    return float(line)
                raise Failed(f"{' '.join(process.args)[:300]} has ended or hangs")

            def work(seconds: float) -> float:
                process.stdin.write(b"%f\n" % seconds)
                return units()

            units()
            yield process.pid, work

    @contextmanager
    def alone(self, program: str, *words: object, figure: Callable[..., Turn] = cpu_of) -> Iterator[Turn]:
        """A worker's own cost. A word that is a function is called first, and may start a server."""
        with self.worker(program, *(word() if callable(word) else word for word in words)) as (pid, work):
            yield figure([pid], work)

    def pair(self, feature: str, peer: str, program: str, case: str, sizes: Sequence[int], *words: object,
             in_go: bool = False, unit: str = "ns") -> Iterator[Row]:
        """The rows of a case whose two sides are workers."""
        figure = FIGURES[unit]
        for size in self.sizes(*sizes):
            yield Row(feature, size, peer, self.alone(program, "skein", case, size, *words, figure=figure),
                      self.alone("go" if in_go else program, "peer", case, size, *words, figure=figure), unit)
