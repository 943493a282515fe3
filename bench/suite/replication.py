# SPDX-License-Identifier: Apache-2.0
"""What the path between the nodes costs: waking a follower's clients, and encryption."""

import ctypes
import multiprocessing
import os
import random
import statistics
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

from . import servers
from .servers import Server, peers, shape
from .session import Failed, Result, Run, Session, Skipped, estimate, mean, output, ratios

NODES = 1, 2, 3
TRANSPORTS = "TCP", "TLS", "QUIC"
CLONE_NEWUSER, CLONE_NEWNET = 0x10000000, 0x40000000
# QUIC sends huge packets to a loopback address, so the namespace gets another one.
ETHERNET_HOST = "192.0.2.1"


@contextmanager
def cluster(session: Session, transport: str, *flags: str, host: str = "127.0.0.1") -> Iterator[Server]:
    program = session.program("skein")
    with peers.Measured(program, 0) as group:
        members, own_flags = [], {}
        for node in NODES:
            path, key = f"{group.dir}/{node}.key", ""
            own_flags[node] = ["--allow-plaintext"]
            if transport != "TCP":
                output(program, "key", "new", path)
                key = output(program, "key", "show", path).strip() + "@"
                own_flags[node] = ["--key", path, "--peer-transport", transport.lower()]
            members.append(f"{node}={key}{host}:{group.base + 100 + node}")
        for node in NODES:
            group.spawn(node, [program, "serve", f"--node={node}", "--peers", ",".join(members),
                               f"--listen=127.0.0.1:{group.base + node}",
                               f"--data={group.dir}/{node}", *own_flags[node], *flags])
        for node in NODES:
            group.await_ready(node)
        yield Server(transport, session, group)


def wake(server: Server, node: int, subscribes: bool) -> Run:
    delays = []
    with closing(server.group.client(server.node())) as sender, closing(server.group.client(node)) as waiter:
        if subscribes:
            waiter("SUBSCRIBE", "jobs")
        for _ in range(int(25 * server.session.form.seconds)):
            if not subscribes:
                waiter.send(("BLPOP", "jobs", 0))
            time.sleep(random.uniform(0.015, 0.035))
            began = time.monotonic()
            sender.send(("PUBLISH" if subscribes else "RPUSH", "jobs", "job"))
            if (reply := waiter.read())[-2:] != [b"jobs", b"job"]:
                raise Failed(f"the waiting client got {reply!r}")
            delays.append(1000 * (time.monotonic() - began))
            sender.read()
    return {"ms": statistics.median(delays)}


def wake_up(session: Session) -> None:
    """The median time from sending `RPUSH` or `PUBLISH` to the leader of three quiet nodes until a
    waiting client has the message."""
    rows = session.table("waits in", "on the leader, ms", "on a follower, ms", "follower, to leader")
    with servers.skein(session, 3) as server:
        nodes = {"leader": server.node(), "follower": server.node() % len(NODES) + 1}
        for command in "BLPOP", "SUBSCRIBE":
            runs = session.turns(list(nodes), lambda name: wake(server, nodes[name], command == "SUBSCRIBE"))
            shares = ratios(runs["follower"], runs["leader"], "ms")
            rows.append([command, mean(runs["leader"], "ms"), mean(runs["follower"], "ms"), estimate(shares)])
            session.target(f"{command} wakes on a follower, to the leader", shares, 2.5, 1.3)


def on_ethernet(section: Callable[[Session], None], session: Session) -> Result:
    """Moves this process into a network namespace of its own, with Ethernet's packet size."""
    maps = {"setgroups": "deny", "uid_map": f"0 {os.getuid()} 1", "gid_map": f"0 {os.getgid()} 1"}
    if ctypes.CDLL(None).unshare(CLONE_NEWUSER | CLONE_NEWNET) != 0:
        raise Skipped("this user may not create a network namespace")
    for name, text in maps.items():
        Path("/proc/self", name).write_text(text)
    output("ip", "link", "set", "lo", "mtu", 1500, "up")
    output("ip", "address", "add", ETHERNET_HOST, "dev", "lo")
    section(session)
    return session.result


def compare_transports(session: Session) -> None:
    rows = session.table("SET", "transport", "per second", "to TCP", "CPU us")
    with ExitStack() as stack:
        clusters = {name: stack.enter_context(cluster(session, name, "--shards=1", host=ETHERNET_HOST))
                    for name in TRANSPORTS}
        for outstanding, size in (1, 256), (16, 256), (1, 16384):
            words = ("SET", "key:{key}", "{body}", f"--size={size}", "--keys=10000", *shape(50, outstanding))
            what = f"50x{outstanding} of {size:,} bytes"
            for server in clusters.values():  # the first writes mostly wait for new memory
                server.load(*words, seconds=2 * session.form.seconds)
            runs = session.turns(TRANSPORTS, lambda name: clusters[name].load(*words))
            for name, own in runs.items():
                share = estimate(ratios(own, runs["TCP"])) if name != "TCP" else ""
                rows.append([what, name, mean(own), share, mean(own, "cpu_us")])
            session.target(f"SET {what} over QUIC, to TCP", ratios(runs["QUIC"], runs["TCP"]), None, 0.95)


def raft_quic(session: Session) -> None:
    """Durable SETs on three nodes whose peers talk plain TCP, TLS or QUIC, over a loopback device with
    packets of 1,500 bytes. CPU is that of all three nodes, for each SET."""
    session.program("skein")
    with ProcessPoolExecutor(1, multiprocessing.get_context("fork")) as child:
        session.result = child.submit(on_ethernet, compare_transports, session).result()
