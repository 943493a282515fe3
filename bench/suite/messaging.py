# SPDX-License-Identifier: Apache-2.0
"""The messaging sockets beside libzmq, nng, msg-rs, pyzmq and bare sockets."""

import functools
import json
import os
import resource
import signal
import socket
import struct
import subprocess
import sys
import threading
import time
from dataclasses import dataclass
from pathlib import Path

from .session import (
    CACHE, CPUS, ROOT, Failed, Run, Runs, Session, Skipped, estimate, free_port, mean, median,
    number, ratios, spread, status_bytes,
)  # fmt: skip

PROGRAMS = {"threads": "skein", "skein": "skein", "libzmq": "zmq", "nng": "nng", "bare": "bare",
            "bare thread": "bare"}
MSGPEER = Path(os.environ.get("SKEIN_MSGPEER") or CACHE / "msgpeer/release/msgpeer")
WARMUP_COUNT = 1000
RUN_SECONDS_MAX = 300
IDLE_PEERS = 1000
FEED_SUBSCRIBERS = 10
FEED_COUNT = 100_000
CROWD_BURSTS = 60
# The title, the program, whether gathering is off in the publisher and in the proxy, and the subscribers.
FEEDS = {
    "prompt": ("Skein from threads, default settings", "skein", True, True, "feed-sub"),
    "threads": ("Skein, batching for 1 ms", "skein", False, False, "feed-sub"),
    "skein": ("Skein, batching, subscribers in fibers", "skein", False, False, "fiber-feed-sub"),
    "proxy": ("Skein, batching only in the proxy", "skein", True, False, "feed-sub"),
    "libzmq": ("libzmq", "zmq", False, False, "feed-sub"),
    "bare": ("bare sockets", "bare", True, True, "feed-sub"),
    "gathering": ("bare sockets, batching for 1 ms", "bare", False, False, "feed-sub"),
}
RR, PP, PS = ("rep", "req"), ("push", "pull"), ("pub", "sub")


@dataclass(frozen=True)
class Case:
    title: str
    modes: tuple[str, ...]  # the listening side first
    size: int
    count: int
    figure: str = "per_sec"
    outstanding: int = 1
    poll: bool = False
    scheme: str = "tcp"


REQUESTS_64 = Case("requests of 64 B, per second", RR, 64, 1_500_000, outstanding=2048)
REQUESTS_64K = Case("requests of 64 KiB, per second", RR, 65536, 20_000, outstanding=2048)
PUSH_64 = Case("push/pull of 64 B, per second", PP, 64, 4_000_000)
PUSH_64K = Case("push/pull of 64 KiB, per second", PP, 65536, 30_000)
TRIP = Case("median round trip, us", RR, 64, 10_000, "p50_us")
HEADLINES = REQUESTS_64, REQUESTS_64K


@functools.cache
def python_with_pyzmq() -> str:
    for python in sys.executable, "/usr/bin/python3":
        if subprocess.run([python, "-c", "import zmq"], capture_output=True, check=False).returncode == 0:
            return python
    raise Skipped("pyzmq is not installed")


def command(session: Session, system: str, case: Case, mode: str, url: str, count: int) -> list[object]:
    shape = ["--size", case.size, "--count", 0 if mode == "rep" else count]
    if mode == "req":
        shape += ["--outstanding", case.outstanding, "--warmup", WARMUP_COUNT]
    if system == "msg-rs":
        profile = "throughput" if case.outstanding > 1 else "latency"
        return [MSGPEER, f"bench-{mode}", url, *shape, "--profile", profile]
    if system in ("python", "pyzmq"):
        return ["env", f"SKEIN_LIBRARY={session.build}/libskein.so", f"PYTHONPATH={ROOT}/bindings/python",
                python_with_pyzmq(), "-B", ROOT / "bench/messaging/python_peer.py",
                "skein" if system == "python" else system, mode, url, case.size, count]
    if system in ("skein", "ethernet") and case.modes in (RR, PP, PS):
        listens = mode == case.modes[0]
        shape += ["--poll"] * case.poll + ["--tls-insecure"] * (case.scheme == "quic" and not listens)
        shape += ["--quic-packet-bytes", 1452] if system == "ethernet" else []
        return [session.program("skein"), "msg", "bench", mode, "--listen" if listens else "--connect",
                url, *shape, "--json"]
    return [session.program(f"bench/bench_msg_{PROGRAMS[system]}"), "threaded-" * (system == "bare thread") + mode,
            url, case.size, count, case.outstanding, int(case.poll)]


class Process:
    """A pinned child whose CPU time is known once it has ended."""

    def __init__(self, words: list[object], cpus: list[int]) -> None:
        self.words = ["taskset", "-c", ",".join(map(str, cpus)), *map(str, words)]
        self.child = subprocess.Popen(self.words, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                                      stderr=subprocess.PIPE)
        self.watchdog = threading.Timer(RUN_SECONDS_MAX, self.child.kill)
        self.watchdog.daemon = True
        self.watchdog.start()
        self.cpu_seconds = 0.0

    def wait_ready(self) -> None:
        assert self.child.stderr
        line = self.child.stderr.readline().decode()
        if "ready" not in line and "listening" not in line:
            raise Failed(f"{' '.join(self.words)}: {line.strip()}")

    def report(self) -> Run:
        """The result of a program that goes on running."""
        assert self.child.stdout
        line = self.child.stdout.readline()
        if not line:
            self.finish()
            raise Failed(f"{' '.join(self.words)} printed nothing")
        return dict(json.loads(line))

    def finish(self, kill: bool = False) -> Run:
        assert self.child.stdout and self.child.stderr
        if self.child.returncode is not None:
            return {}
        if kill:
            os.kill(self.child.pid, signal.SIGKILL)
        text, errors = self.child.stdout.read(), self.child.stderr.read()
        _, self.child.returncode, usage = os.wait4(self.child.pid, 0)
        self.watchdog.cancel()
        self.cpu_seconds = usage.ru_utime + usage.ru_stime
        if self.child.returncode != 0 and not kill:
            raise Failed(f"{' '.join(self.words)}: {errors.decode().strip()}")
        return dict(json.loads(text)) if text and not kill else {}


def measure(session: Session, system: str, case: Case) -> Run:
    slowdown = 1
    if case.size < 4096 and case.figure == "per_sec":
        slowdown = {"nng": 100, "msg-rs": 8, "libzmq": 2}.get(system, 1)
    count = max(int(case.count * session.form.scale / slowdown) // 100 * 100, 100)
    if len(case.modes) == 1:
        return Process(command(session, system, case, case.modes[0], "inproc://bench", count), CPUS[:2]).finish()
    port = free_port(socket.SOCK_DGRAM if case.scheme == "quic" else socket.SOCK_STREAM)
    listener, dialer = (command(session, system, case, mode, f"{case.scheme}://127.0.0.1:{port}", count)
                        for mode in case.modes)
    server = Process(listener, CPUS[:1])
    try:
        server.wait_ready()
        client = Process(dialer, CPUS[1:2])
        run = client.finish()
        if case.figure == "cpu_ns":
            return server.finish()
    finally:
        server.finish(kill=True)
    if run.get("lost"):
        raise Failed(f"{system} lost {run['lost']} messages: {case.title}")
    count += WARMUP_COUNT if case.modes == RR else 0
    return run | {"cpu_us": (server.cpu_seconds + client.cpu_seconds) * 1e6 / count}


def compare(session: Session, case: Case, *systems: str) -> dict[str, Runs]:
    present = [system for system in systems if system != "msg-rs" or MSGPEER.exists()]
    if case in HEADLINES:
        return session.precise_turns(present, lambda system: measure(session, system, case))
    return session.turns(present, lambda system: measure(session, system, case))


def idle_peer_bytes(session: Session) -> float:
    """The growth of a replier's resident memory for each peer that asked once and then is silent."""
    port = free_port()
    server = Process([session.program("skein"), "msg", "bench", "rep", "--listen", f"tcp://127.0.0.1:{port}"], CPUS[:1])
    peers, sizes = [], []
    try:
        server.wait_ready()
        # The first peers also touch the buffers that all of them share.
        for _ in range(2):
            for _ in range(IDLE_PEERS):
                peers.append(socket.create_connection(("127.0.0.1", port), RUN_SECONDS_MAX))
                peers[-1].sendall(struct.pack(">BBII", 2, 0, 1, 64) + bytes(64))
                peers[-1].recv(74)
            time.sleep(1.5)
            sizes.append(status_bytes(server.child.pid, "VmRSS"))
    finally:
        server.finish(kill=True)
        for peer in peers:
            peer.close()
    return (sizes[1] - sizes[0]) / IDLE_PEERS


def allow_all_descriptors() -> None:
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


def fibers(session: Session) -> None:
    """Two processes talk over TCP, each pinned to one core. Skein runs in fibers with its default
    options. "Bare" means plain sockets without a messaging library. Up to 2,048 requests are
    outstanding, and publishers block instead of dropping messages. libzmq cannot busy-poll, so it
    blocks in both round-trip rows. An idle peer adds {idle} KiB to a Skein server's resident
    memory. CPU time is that of both ends."""
    allow_all_descriptors()
    others = ["nng", *["msg-rs"] * MSGPEER.exists(), "bare"]
    rows = session.table("case", "Skein", "libzmq", "ratio", *others, "CPU, Skein/libzmq")
    for case, more in [
        (REQUESTS_64, ("nng", "msg-rs", "bare")),
        (REQUESTS_64K, ("nng", "msg-rs", "bare")),
        (PUSH_64, ("nng", "bare")),
        (PUSH_64K, ("nng", "bare")),
        (Case("publications of 64 B, per second", PS, 64, 4_000_000), ("bare",)),
        (Case("inproc between two cores, per second", ("inproc",), 64, 4_000_000), ("nng",)),
        (TRIP, ("nng", "msg-rs", "bare")),
        (Case("the same with busy-polling, us", RR, 64, 10_000, "p50_us", poll=True), ("bare",)),
        (Case("CPU per publication to 10 of 1,000 subscribers, ns", ("fanout-pub", "fanout-sub"),
              64, 100_000, "cpu_ns"), ()),
    ]:
        runs = compare(session, case, "skein", "libzmq", *more)
        factors = ratios(runs["skein"], runs["libzmq"], case.figure)
        has_cpu = case.modes in (RR, PP, PS) and not case.poll
        rows.append([case.title, mean(runs["skein"], case.figure), mean(runs["libzmq"], case.figure),
                     estimate(factors), *(mean(runs.get(name), case.figure) for name in others),
                     estimate(ratios(runs["skein"], runs["libzmq"], "cpu_us")) if has_cpu else ""])
        if case == REQUESTS_64K:
            session.target("CPU of fibers to bare sockets, requests of 64 KiB",
                           ratios(runs["skein"], runs["bare"], "cpu_us"), 1.4, 1.2)
        if case in HEADLINES:
            session.headline(case.title.split(",")[0] + ", fibers", "libzmq", factors)
    session.result.values["idle"] = number(idle_peer_bytes(session) / 1024)


def threads(session: Session) -> None:
    """The same cases run through `skein/msg_thread.h`, with one call for each message. Each
    process's application thread and I/O thread share one core. Both libraries send bodies of 64 KiB
    without copying them. For small messages, the bare loop has I/O threads too, and takes a lock in
    each call. The 1,000 subscribers share a second process, and get bursts of 50 messages."""
    rows = session.table("case", "Skein", "Skein/libzmq", "CPU, Skein/libzmq", "CPU, Skein/bare")
    for case in REQUESTS_64, REQUESTS_64K, PUSH_64, PUSH_64K, TRIP:
        bare = "bare" if case.size == 65536 else "bare thread"
        runs = compare(session, case, "threads", "libzmq", bare)
        to_libzmq, to_bare = (ratios(runs["threads"], runs[other], "cpu_us") for other in ("libzmq", bare))
        factors = ratios(runs["threads"], runs["libzmq"], case.figure)
        rows.append([case.title, mean(runs["threads"], case.figure), estimate(factors),
                     estimate(to_libzmq), estimate(to_bare)])
        if case == REQUESTS_64K:
            session.target("CPU of threads to bare sockets, requests of 64 KiB", to_bare, 1.7, 1.3)
        elif case == PUSH_64:
            session.target("CPU of threads to libzmq, push/pull of 64 B", to_libzmq, 0.45, 0.3)
        if case.size == 65536:
            session.target(f"threads to libzmq, {case.title.split(',')[0]}", factors, 0.9, 1.5)
        elif case != TRIP:
            session.target(f"threads to libzmq, {case.title.split(',')[0]}", factors, None, 3)
        if case in HEADLINES:
            session.headline(case.title.split(",")[0] + ", threads", "libzmq", factors)
    rows.extend(crowd_rows(session))


def measure_crowd(session: Session, system: str) -> Run:
    case = Case("", ("crowd-pub", "crowd-sub"), 64, max(int(CROWD_BURSTS * session.form.scale), 2))
    url = f"tcp://127.0.0.1:{free_port()},tcp://127.0.0.1:{free_port()}"
    listener, dialer = (command(session, system, case, mode, url, case.count) for mode in case.modes)
    processes = [Process(listener, CPUS[:1])]
    try:
        for _ in range(2):
            processes[0].wait_ready()
        processes.append(Process(dialer, CPUS[1:2]))
        subscribers, publisher = processes[1].report(), processes[0].report()
        return {"publisher": publisher["cpu_ns"], "subscribers": subscribers["cpu_ns"],
                "memory": status_bytes(processes[1].child.pid, "VmRSS") / 1e6}
    finally:
        for process in processes:
            process.finish(kill=True)


def crowd_rows(session: Session) -> list[list[str]]:
    """Publishing and subscribing are measured apart, because their costs differ severalfold."""
    allow_all_descriptors()
    runs = session.turns(["threads", "libzmq"], lambda system: measure_crowd(session, system))
    rows = []
    for title, figure, floor in [("publishing to 1,000 subscribers, CPU ns for each", "publisher", None),
                                 ("their receiving, CPU ns", "subscribers", 1.8),
                                 ("their memory, MB", "memory", 1.6)]:
        factors = ratios(runs["threads"], runs["libzmq"], figure)
        rows.append([title, mean(runs["threads"], figure), estimate(factors), "", ""])
        if floor:
            session.target(f"1,000 subscribers to libzmq, {'memory' if figure == 'memory' else 'CPU'}", factors, floor, 1)
    return rows


def measure_feed(session: Session, system: str) -> Run:
    library, prompt_publisher, prompt_proxy, subscriber_mode = FEEDS[system][1:]
    program = session.program(f"bench/bench_msg_{library}")
    count = max(int(FEED_COUNT * session.form.scale), 100)
    front, back = (f"tcp://127.0.0.1:{free_port()}" for _ in range(2))
    processes: list[Process] = []

    def start(mode: str, url: str, cpus: list[int]) -> Process:
        processes.append(Process([program, mode, url, 64, count, 1, 0], cpus))
        return processes[-1]

    try:
        start("prompt-" * prompt_publisher + "feed-pub", front, CPUS[:1]).wait_ready()
        start("prompt-" * prompt_proxy + "feed-proxy", f"{front},{back}", CPUS[:1]).wait_ready()
        subscribers = [start(subscriber_mode, back, CPUS[1:2]) for _ in range(FEED_SUBSCRIBERS)]
        delays = [subscriber.finish() for subscriber in subscribers]
    finally:
        for process in processes:
            process.finish(kill=True)
    costs = [process.cpu_seconds * 1e6 / count for process in processes]
    return {"cpu_us": sum(costs), "publisher": costs[0], "proxy": costs[1], "subscribers": sum(costs[2:]),
            **{key: sum(delay[key] for delay in delays) / len(delays) for key in ("p50_us", "p99_us")}}


def feed(session: Session) -> None:
    """A publisher sends 20,000 messages of 64 bytes a second through a proxy to ten subscribers.
    The table shows CPU time and delivery delay per message, in microseconds. With `gather_ns`,
    Skein delays messages to send them in batches. libzmq has no such option.

    The messages are evenly spaced. All twelve parties are processes, and the subscribers have a core of their
    own. The bare sockets only move the bytes, with one thread in each process."""
    runs = session.turns(list(FEEDS), lambda system: measure_feed(session, system))
    parts = "publisher", "proxy", "subscribers"
    rows = session.table("", *parts, "total CPU, this row/libzmq", "median delay", "p99")
    for system, (title, *_) in FEEDS.items():
        factors = ratios(runs[system], runs["libzmq"], "cpu_us")
        rows.append([title, *(mean(runs[system], part) for part in parts),
                     "" if system == "libzmq" else estimate(factors),
                     mean(runs[system], "p50_us"), mean(runs[system], "p99_us")])
        if system == "threads":
            session.target(f"CPU of a feed to libzmq, {title}", factors, 0.8, 0.5)


def python(session: Session) -> None:
    """The Python package with its extension module, beside pyzmq. Messages have 64 bytes, and each
    takes one call of `send` and one of `recv`. The last column is the same loop in C, on
    `skein/msg_thread.h`, which is the most that a binding could reach."""
    session.program("_speedups.abi3.so")
    session.program("libskein.so.2")
    rows = session.table("per second", "Skein", "pyzmq", "ratio", "to the loop in C")
    for case in Case("round trips", RR, 64, 20_000), Case("push/pull", PP, 64, 2_000_000):
        runs = compare(session, case, "python", "pyzmq", "threads")
        factors = ratios(runs["python"], runs["pyzmq"])
        rows.append([case.title, median(runs["python"]), median(runs["pyzmq"]), spread(factors),
                     spread(ratios(runs["python"], runs["threads"]))])
        session.target(f"Python to pyzmq, {case.title}", factors, 0.8, 1.5)


def python_cpu(session: Session, system: str, case: Case) -> Run:
    count = max(int(case.count * session.form.scale), 1000)
    url = f"tcp://127.0.0.1:{free_port()}"
    listener, dialer = (command(session, system, case, mode, url, count) for mode in case.modes)
    server = Process(listener, CPUS[:1])
    try:
        server.wait_ready()
        runs = Process(dialer, CPUS[1:2]).finish(), server.finish()
    finally:
        server.finish(kill=True)
    return {"cpu_us": sum(run["cpu_ns"] for run in runs) / 1000}


def python_paths(session: Session) -> None:
    """The CPU time of both processes for one message or one echo, with the libraries' threads. The
    body has 200 bytes, and a dealer keeps 100 messages outstanding."""
    session.program("_speedups.abi3.so")
    session.program("libskein.so.2")
    rows = session.table("CPU, us", "Skein", "pyzmq", "ratio")
    for case, floor, goal in [
        (Case("publishing with a topic", PS, 200, 500_000), 0.9, 0.5),
        (Case("ROUTER and DEALER, with three parts", ("router", "dealer"), 200, 100_000), 1.0, 0.6),
        (Case("the same with asyncio", ("async-router", "async-dealer"), 200, 30_000), 0.8, 0.5),
    ]:
        runs = session.turns(["python", "pyzmq"], functools.partial(python_cpu, session, case=case))
        factors = ratios(runs["python"], runs["pyzmq"], "cpu_us")
        rows.append([case.title, median(runs["python"], "cpu_us"), median(runs["pyzmq"], "cpu_us"),
                     spread(factors)])
        session.target(f"Python's CPU to pyzmq's, {case.title}", factors, floor, goal)


def quic(session: Session) -> None:
    """Requests per second between two pinned processes. Packets of 1,452 bytes are those of Ethernet,
    which msg-rs always uses. Skein's default on loopback is 32,000 bytes."""
    others = ["msg-rs"] * MSGPEER.exists()
    rows = session.table("message, outstanding", "Skein, 1,452 B", "Skein, 32,000 B", *others)
    for title, size, count, outstanding in [("64 B, 2,048", 64, 1_000_000, 2048),
                                            ("64 KiB, 64", 65536, 6000, 64), ("64 B, 1", 64, 10_000, 1)]:
        case = Case(title, RR, size, count, outstanding=outstanding, scheme="quic")
        runs = compare(session, case, "ethernet", "skein", *others)
        rows.append([title, *map(median, runs.values())])
