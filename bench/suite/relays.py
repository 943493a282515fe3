# SPDX-License-Identifier: Apache-2.0
"""What NATs cost a cluster: on punched paths, and through a relay."""

import ctypes
import importlib
import json
import multiprocessing
import os
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack, contextmanager
from typing import Any

from .replication import NODES, on_ethernet
from .servers import Server, peers, shape
from .session import Failed, Run, Session, Skipped, estimate, mean, ratios

nats: Any = importlib.import_module("harness.nats")

CLONE_NEWNS = 0x20000
PLAIN, PUNCHED, RELAYED = "forwarded ports", "punched", "relayed"
PATHS = {PLAIN: [], PUNCHED: ["direct"] * 3, RELAYED: ["relayed"] * 3}
WORDS = ("SET", "key:{key}", "{body}", "--size=256", "--keys=10000", *shape(50, 16))


class BehindNats(Server):
    def target(self) -> list[str]:
        return [f"redis://{self.group.address(self.node())}"]

    def has_its_paths(self) -> bool:
        status = self.group.run("status", "--json", "--connect", self.group.address(*NODES), check=False)
        return [link["path"] for link in json.loads(status.stdout).get("links", [])] == PATHS[self.name]

    def measure(self) -> Run:
        run = self.load(*WORDS)
        if not self.has_its_paths():
            raise Failed(f"the links are no longer {self.name}")
        return run


@contextmanager
def cluster(session: Session, name: str, hosts: dict[int, Any]) -> Iterator[BehindNats]:
    skein = str(session.program("skein"))
    with peers.Measured(skein, 0, "--shards=1", "--allow-unauthenticated") as group:
        group.host = nats.PUBLIC
        ports = {node: group.base + 100 + node for node in NODES}
        members = {node: f"{node}={group.key(node)}" for node in NODES}
        flags = []
        if PATHS[name]:
            flags = ["--relay", f"{group.key('relay')}@{nats.PUBLIC}:{group.base}"]
            group.spawn("relay", [group.skein, "relay", "--listen", f"{nats.PUBLIC}:{group.base}",
                                  "--key", group.key_file("relay"), "--allow-any-key", "--rate=256M"])
        for node, host in hosts.items():
            host.expose(group.base + node)
            if not PATHS[name]:
                host.forward(ports[node])
                members[node] += f"@{host.router.address}:{ports[node]}"
            elif name == RELAYED:
                host.confine(ports[node])
        for node, host in hosts.items():
            group.start(node, "--peers", ",".join(members.values()), "--key", group.key_file(node),
                        f"--peer-listen=0.0.0.0:{ports[node]}", f"--listen=0.0.0.0:{group.base + node}", *flags,
                        wrap=host.wrap)
        group.await_ready(*NODES)
        server = BehindNats(name, session, group)
        peers.until(server.has_its_paths, f"the links are {name}")
        yield server


def compare_paths(session: Session) -> None:
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    if ctypes.CDLL(None).unshare(CLONE_NEWNS) != 0:
        raise Skipped("this user may not create a mount namespace")
    try:
        nats.open_internet()
        hosts = {node: nats.Host(node, nats.Router(node)) for node in NODES}
    except (AssertionError, FileNotFoundError) as error:
        raise Skipped(f"it needs nftables, and NAT in network namespaces: {error}") from error
    rows = session.table("paths", "SETs per second", "to forwarded ports", "CPU us")
    with ExitStack() as stack:
        clusters = {name: stack.enter_context(cluster(session, name, hosts)) for name in PATHS}
        for server in clusters.values():  # the first writes mostly wait for new memory
            server.load(*WORDS, seconds=2 * session.form.seconds)
        runs = session.turns(list(PATHS), lambda name: clusters[name].measure())
    for name, own in runs.items():
        rows.append([name, mean(own), estimate(ratios(own, runs[PLAIN])) if name != PLAIN else "", mean(own, "cpu_us")])
    session.target("SET 50x16 over punched paths, to plain QUIC", ratios(runs[PUNCHED], runs[PLAIN]), 0.9, 0.9)
    session.target("SET 50x16 through a relay, to plain QUIC", ratios(runs[RELAYED], runs[PLAIN]), 0.3, 0.6)


def relays(session: Session) -> None:
    """Durable SETs of 256 bytes, 50x16, on three nodes that are each behind a NAT in network namespaces.
    They talk plain QUIC through forwarded ports, or punch holes, or send everything through
    `skein relay`. CPU is that of the nodes and the relay, for each SET."""
    session.program("skein")
    with ProcessPoolExecutor(1, multiprocessing.get_context("fork")) as child:
        session.result = child.submit(on_ethernet, compare_paths, session).result()
