# SPDX-License-Identifier: Apache-2.0
"""skein-etcd beside etcd, both through gRPC."""

import re
import struct
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from . import etcd
from .servers import Server, peers
from .session import ROOT, Failed, Run, Session, Skipped, median, number, output, ratios, spread, status_bytes

OBJECT_COUNT, OBJECT_BYTES, LISTER_COUNT = 100_000, 4096, 10
WATCH_COUNT = 10_000
# etcd holds each response about three times.
LISTS_MEMORY_BYTES = 14 << 30


def generator() -> str:
    if program := output(ROOT / "etcd/tests/go/build", "load", statuses=(0, 77)).strip():
        return program
    raise Skipped("Go is not installed")


@contextmanager
def skein_etcd(session: Session) -> Iterator[Server]:
    program = session.program("etcd/skein-etcd")
    with peers.Measured("", 0) as group:
        members = ",".join(f"{n}=127.0.0.1:{group.base + 100 + n}" for n in (1, 2, 3))
        for n in 1, 2, 3:
            group.spawn(n, [program, f"--node={n}", f"--peers={members}", f"--data={group.dir}/{n}",
                            f"--listen=127.0.0.1:{group.base + n}"])
        peers.until(lambda: "OK" in etcd.etcdctl(group, "put", "ready", "yes"), "skein-etcd serves")
        yield Server("skein-etcd", session, group)


def addresses(server: Server) -> list[str]:
    return [f"127.0.0.1:{server.group.base + n}" for n in (1, 2, 3)]


def load(server: Server, kind: str, *flags: str) -> Run:
    program, before = generator(), server.cpu_seconds()
    count, seconds = map(float, output(program, f"-endpoints={','.join(addresses(server))}",
                                       f"-duration={server.session.form.seconds}s", *flags, kind).split())
    server.settle()
    return {"per_sec": count / seconds, "cpu_us": (server.cpu_seconds() - before) * 1e6 / count}


def etcd_api(session: Session) -> None:
    """skein-etcd and etcd {version} have three nodes each. The clients use grpc-go, and share 50
    connections that are spread over all nodes. There are 10,000 keys with values of 256 bytes. An
    update is Kubernetes' transaction, and a range is a linearizable read of one key. In the last row
    1,000 watchers, each on a stream of its own, get every put, and the unit is a delivered event.
    CPU time is that of all three nodes."""
    generator()
    with skein_etcd(session) as ours, etcd.cluster(session) as peer:
        both = {"ours": ours, "peer": peer}
        for server in both.values():
            load(server, "fill")
        rows = session.table("call", "clients", "per second", "to etcd's", "CPU us", "to etcd's")
        for kind, clients in [(kind, n) for kind in ("range", "put", "update") for n in (50, 500)] + [("watch", 50)]:
            runs = session.turns(list(both), lambda name: load(both[name], kind, f"-clients={clients}"))
            rates, costs = (ratios(runs["ours"], runs["peer"], figure) for figure in ("per_sec", "cpu_us"))
            rows.append([kind, str(clients), median(runs["ours"]), spread(rates), median(runs["ours"], "cpu_us"), spread(costs)])
            if kind == "watch":
                session.target("skein-etcd: events to 1,000 watchers, to etcd's", rates, 1.5, 5)
            else:
                floor, goal = (0.5, 0.2) if kind == "range" else (0.33, 0.1)
                session.target(f"skein-etcd: CPU per {kind}, {clients} clients, to etcd's", costs, floor, goal)


def etcd_resume(session: Session) -> None:
    """{count} watches, each of a key or a prefix of its own, resume over {changes} changes of other
    keys, and get one event each. They share 50 streams to three nodes, whose CPU time is added up.
    Every run has a new history, so nothing is cached. The peer is etcd {version}."""
    generator()
    count = WATCH_COUNT if session.form.is_real else WATCH_COUNT // 20
    session.result.values.update(count=f"{count:,}", changes=f"{10 * count:,}")
    with skein_etcd(session) as ours, etcd.cluster(session) as peer:
        both = {"ours": ours, "peer": peer}

        def measure(name: str) -> Run:
            load(both[name], "history", f"-keys={count}")
            return load(both[name], "resume", f"-keys={count}")

        runs = session.turns(list(both), measure)
        costs = ratios(runs["ours"], runs["peer"], "cpu_us")
        rows = session.table("CPU us per watch", "etcd's", "ratio")
        rows.append([median(runs["ours"], "cpu_us"), median(runs["peer"], "cpu_us"), spread(costs)])
        session.target("skein-etcd: CPU to resume watches, to etcd's", costs, 2, 0.5)


def idle_costs(server: Server, count: int) -> Run:
    def resident() -> float:
        return sum(status_bytes(pid, "VmRSS") for pid in server.pids()) / (1 << 20)

    seconds, empty = 20 if server.session.form.is_real else 1, resident()
    with subprocess.Popen([generator(), f"-endpoints={','.join(addresses(server))}", f"-keys={count}", "idle"],
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE) as watchers:
        if not watchers.stdout or not watchers.stdout.readline():
            raise Failed(f"{server.name} did not accept all watches")
        time.sleep(3)  # the work of opening the watches is not part of the figures
        before = server.cpu_seconds()
        time.sleep(seconds)
        costs = {"resident memory, MiB": resident(), "memory that the watches add, MiB": resident() - empty,
                 "CPU, ms per second": (server.cpu_seconds() - before) * 1000 / seconds}
        watchers.communicate()
    return costs


def etcd_idle(session: Session) -> None:
    """{count} watches of quiet keys have a stream each, on 50 connections to three nodes. The figures
    are the sums of the nodes, from one run, and the CPU time includes their heartbeats. The peer is
    etcd {version}."""
    generator()
    count = WATCH_COUNT if session.form.is_real else WATCH_COUNT // 10
    session.result.values["count"] = f"{count:,}"
    with skein_etcd(session) as server:
        ours = idle_costs(server, count)
    with etcd.cluster(session) as server:
        peer = idle_costs(server, count)
    rows = session.table("idle watches", "skein-etcd", "etcd", "ratio")
    for what in ours:
        rows.append([what, number(ours[what]), number(peer[what]), number(ours[what] / peer[what])])
        session.target(f"skein-etcd: idle watches, {what.split(',')[0]}, to etcd's", [ours[what] / peer[what]], 1, 0.33)


def list_unpaged(server: Server, count: int) -> None:
    """h2load discards a response as it comes, whereas grpc-go would hold all of them."""
    request, body = b"\x0a\x01/\x12\x010", server.session.folder / "request"
    body.write_bytes(struct.pack(">BI", 0, len(request)) + request)
    listers = [subprocess.Popen(["h2load", "-n1", "-d", str(body), "-H", "content-type: application/grpc", "-H", "te: trailers",
                                 f"http://{addresses(server)[n % 3]}/etcdserverpb.KV/Range"], stdout=subprocess.PIPE, text=True)
               for n in range(LISTER_COUNT)]
    for text in [lister.communicate()[0] for lister in listers]:
        if int(re.findall(r"\((\d+)\) data", text)[0]) < count * OBJECT_BYTES:
            raise Failed(f"{server.name} did not list all objects:\n{text}")


def peaks(server: Server, count: int) -> Run:
    def peak() -> float:
        return sum(status_bytes(pid, "VmHWM") for pid in server.pids()) / (1 << 20)

    load(server, "fill", f"-keys={count}", f"-size={OBJECT_BYTES}")
    load(server, "list", f"-keys={count}", f"-clients={LISTER_COUNT}")
    paged = peak()
    list_unpaged(server, count)
    return {"in pages of 500": paged, "in one response": peak()}


def etcd_lists(session: Session) -> None:
    """Three nodes get {count} objects of 4 KiB, and then ten clients list them all at the same time.
    The figure is the sum of the nodes' peak resident memory since their start, from one run. For
    etcd {version} it includes the mapped pages of its file."""
    generator()
    available = int(re.findall(r"MemAvailable:\s*(\d+)", Path("/proc/meminfo").read_text())[0]) * 1024
    if session.form.is_real and available < LISTS_MEMORY_BYTES:
        raise Skipped(f"etcd may need {LISTS_MEMORY_BYTES >> 30} GiB of memory")
    count = OBJECT_COUNT if session.form.is_real else int(OBJECT_COUNT * session.form.scale)
    session.result.values["count"] = f"{count:,}"
    with skein_etcd(session) as server:
        ours = peaks(server, count)
    with etcd.cluster(session) as server:
        peer = peaks(server, count)
    rows = session.table("list", "skein-etcd, MiB", "etcd, MiB", "ratio")
    for how in ours:
        rows.append([how, number(ours[how]), number(peer[how]), number(ours[how] / peer[how])])
        session.target(f"skein-etcd: memory, lists {how}, to etcd's", [ours[how] / peer[how]], 1, 0.4)
