# SPDX-License-Identifier: Apache-2.0
"""The store beside etcd."""

import math
import re
import struct
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from . import servers
from .servers import GET, SET, Server, peers, shape
from .session import ROOT, Failed, Run, Session, estimate, mean, output, ratios

KEY = b"skein-bench"
RANGE = b"\x0a%c%s" % (len(KEY), KEY)
ELECTION_MS = 1000  # its default
PUT = RANGE + b"\x12\x80\x02" + b"v" * 256


def find_etcd(session: Session) -> str:
    """The system's stands in without Go, and in the smoke form."""
    built = output(ROOT / "tools/build-etcd", statuses=(0, 77)) if session.form.is_real else ""
    return built.strip() or "etcd"


def etcdctl(group: Any, *words: str) -> str:
    endpoints = group.address(1, 2, 3)
    return output("etcdctl", "--endpoints", endpoints, *words, statuses=(0, 1), env={"ETCDCTL_API": "3"})


@contextmanager
def cluster(session: Session, launcher: Any = peers.Measured) -> Iterator[Server]:
    program = find_etcd(session)
    session.result.values["version"] = output(program, "--version").split()[2]
    with launcher("", 0) as group:
        urls = {n: f"http://{group.host_of(n % 100)}:{group.base + n}" for n in (1, 2, 3, 101, 102, 103)}
        for n in 1, 2, 3:
            # It keeps every revision, so its default quota of 2 GiB would fill up.
            group.spawn(n, [
                program, f"--name=n{n}", f"--data-dir={group.dir}/{n}",
                f"--listen-client-urls={urls[n]}", f"--advertise-client-urls={urls[n]}",
                f"--listen-peer-urls={urls[100 + n]}", f"--initial-advertise-peer-urls={urls[100 + n]}",
                "--initial-cluster=" + ",".join(f"n{m}={urls[100 + m]}" for m in (1, 2, 3)),
                f"--quota-backend-bytes={8 << 30}", f"--election-timeout={ELECTION_MS}"])
        peers.until(lambda: "OK" in etcdctl(group, "put", KEY.decode(), "v" * 256), "etcd serves")
        yield Server("etcd", session, group)


def load(server: Server, writes: bool, outstanding: int) -> Run:
    def version() -> int:
        return int(re.findall(r'"Version" : (\d+)', etcdctl(server.group, "get", KEY.decode(), "-w", "fields"))[0])

    request, body = PUT if writes else RANGE, server.session.folder / "request"
    body.write_bytes(struct.pack(">BI", 0, len(request)) + request)
    leader = re.findall(r"^(\S+), \S+, \S+, .*?, true, (?:true|false), \d", etcdctl(server.group, "endpoint", "status"), re.M)[0]
    seconds, before, cpu = math.ceil(server.session.form.seconds), version(), server.cpu_seconds()
    text = output("h2load", f"-D{seconds}", "-c50", f"-m{outstanding}", "-d", body, "-H",
                  "content-type: application/grpc", "-H", "te: trailers",
                  f"http://{leader}/etcdserverpb.KV/{'Put' if writes else 'Range'}")
    count = int(re.findall(r"(\d+) succeeded", text)[0])
    server.settle()
    # A gRPC error also has the HTTP status 200, but it makes no version and has no value.
    answered = version() - before if writes else int(re.findall(r"\((\d+)\) data", text)[0]) // 256
    if not 0 < count <= answered:
        raise Failed(f"etcd did only {answered} of {count} requests")
    return {"per_sec": count / seconds, "cpu_us": (server.cpu_seconds() - cpu) * 1e6 / count}


def etcd(session: Session) -> None:
    """Skein and etcd {version} have three nodes each, and sync every write on a majority. Values
    have 256 bytes and reads are linearizable. Skein's clients use 100,000 random keys, while
    `h2load` sends etcd one repeated key.

    Reads come first, because etcd reads more slowly after a burst of writes."""
    with servers.skein(session, 3, ()) as ours, cluster(session) as peer:
        ours.warm()
        rows = session.table("command", "etcd, per second", "rate, Skein/etcd", "etcd, CPU us/command")
        for words, outstanding in (GET, 1), (SET, 1), (SET, 16):
            def measure(name: str) -> Run:
                if name == "peer":
                    return load(peer, words is SET, outstanding)
                return ours.load(*words, *shape(50, outstanding))

            what, runs = f"{words[0]} 50x{outstanding}", session.precise_turns(["ours", "peer"], measure)
            rates = ratios(runs["ours"], runs["peer"])
            rows.append([what, mean(runs["peer"]), estimate(rates), mean(runs["peer"], "cpu_us")])
            session.headline(what, "etcd", rates)
