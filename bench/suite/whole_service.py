# SPDX-License-Identifier: Apache-2.0
"""What a service that uses all three libraries pays for their joints."""

import itertools
import resource
import shutil
import statistics
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from . import etcd
from .servers import NODES, peers
from .session import Run, Runs, Session, free_port, median, output, pinned, ratios, spread
from .web import built_peer

CHECK_COUNT = 1_000_000
CLIENT_COUNT = 50
GO_BUILD = "go build -ldflags=-s -o load . && go build -ldflags=-s -o server github.com/nats-io/nats-server/v2"
MESSAGING, ROUTES = 50, 100  # these ports follow the clients' by so much
QUEUES = (f"queue{number}" for number in itertools.count(100))


@dataclass
class Side:
    """Three nodes and their load generator. bench/whole_service/load.c describes its arguments."""

    session: Session
    group: Any
    generator: str
    more: tuple[object, ...] = ()

    def load(self, kind: str, clients: int, name: str = "") -> Run:
        pids, ports = zip(*((self.group.processes[n].pid, self.group.base + n) for n in NODES), strict=True)
        text = output(self.generator, kind, name or next(QUEUES), int(1000 * self.session.form.seconds), clients,
                      *pids, *ports, *self.more)
        count, seconds, servers_cpu, own_cpu = map(float, text.split())
        return {"per_sec": count / seconds, "cpu_us": servers_cpu * 1e6 / count, "generator_us": own_cpu * 1e6 / count}


@contextmanager
def job_service(session: Session) -> Iterator[Side]:
    program, generator = session.program("bench/bench_jobs"), session.program("bench/bench_jobs_load")
    with peers.Measured("", 0) as group:
        for n in NODES:
            group.spawn(n, [program, f"--node={n}", f"--peers={group.peers(*NODES)}", f"--data={group.data(n)}",
                            f"--listen={group.address(n)}", f"--http={group.base + 200 + n}",
                            f"--messaging=tcp://127.0.0.1:{group.base + MESSAGING + n}"])
        for n in NODES:
            group.while_running(n, lambda: group.http(n, "GET", "/readyz").status == 200, f"node {n} is ready")
        token = group.api(1, "POST", "access/tokens", {"name": "bench", "scopes": "submit,read,work"})["token"]
        yield Side(session, group, generator, (*(group.base + MESSAGING + n for n in NODES), token))


def go_program(name: str) -> str:
    """`server` is NATS, and `load` is the peers' load generator."""
    sources = (f"bench/whole_service/{file}" for file in ("peers.go", "go.mod", "go.sum"))
    return str(built_peer("whole-service", GO_BUILD, *sources).with_name(name))


@contextmanager
def nats(session: Session) -> Iterator[Side]:
    program = go_program("server")
    session.result.values["nats"] = output(program, "--version").split()[-1].lstrip("v")
    with peers.Measured("", 0) as group:
        routes = ", ".join(f'"nats://127.0.0.1:{group.base + ROUTES + n}"' for n in NODES)
        for n in NODES:
            configuration = group.dir / f"{n}.conf"
            configuration.write_text(
                f'server_name: n{n}\nlisten: "{group.address(n)}"\n'
                f'jetstream {{ store_dir: "{group.data(n)}", sync_interval: always }}\n'
                f'cluster {{ name: bench, listen: "127.0.0.1:{group.base + ROUTES + n}", routes: [{routes}] }}\n')
            group.spawn(n, [program, "--config", configuration])
        for n in NODES:
            group.while_running(n, lambda: "Server is ready" in (group.dir / f"{n}.log").read_text(), f"NATS {n} is ready")
        yield Side(session, group, go_program("load"))


def compare(session: Session, clients: int, loads: dict[str, tuple[Side, str]]) -> dict[str, Runs]:
    def measure(name: str) -> Run:
        side, kind = loads[name]
        return side.load(kind, clients)

    if session.form.is_real:
        for name in loads:
            measure(name)  # warms it up
    return session.turns(list(loads), measure)


def job_rates(session: Session) -> None:
    with nats(session) as peer, job_service(session) as ours:
        runs = compare(session, CLIENT_COUNT, {"Skein": (ours, "jobs"), "NATS JetStream": (peer, "jobs"),
                                               "NATS JetStream, fetching ahead": (peer, "batches")})
    rows = session.table("jobs", "per second", "servers' CPU us", "generator's CPU us")
    for name, own in runs.items():
        rows.append([name, median(own), median(own, "cpu_us"), median(own, "generator_us")])
    our_runs = runs.pop("Skein")
    faster = max(runs.values(), key=lambda own: statistics.median(run["per_sec"] for run in own))
    session.target("jobs a second, to those of NATS JetStream", ratios(our_runs, faster), 1, 3)


def deliveries(session: Session) -> None:
    rows = session.table("changes at a time", "CPU us for each delivery", "etcd's", "ratio")
    with etcd.cluster(session) as server, job_service(session) as ours:
        loads = {"Skein": (ours, "feed"), "etcd": (Side(session, server.group, go_program("load")), "feed")}
        for clients in CLIENT_COUNT, 1:
            runs = compare(session, clients, loads)
            costs = ratios(runs["Skein"], runs["etcd"], "cpu_us")
            rows.append([str(clients), *(median(own, "cpu_us") for own in runs.values()), spread(costs)])
            session.target(f"CPU per change to 1,000 followers, {clients} at a time, to etcd's", costs, 0.5, 0.1)


def token_checks(session: Session) -> None:
    program = session.program("bench/bench_tokens")

    def measure(_: str) -> Run:
        with tempfile.TemporaryDirectory(dir=session.folder) as folder:
            text = output(*pinned(0, program, int(CHECK_COUNT * session.form.scale), "--node=1",
                                  f"--peers=1=127.0.0.1:{free_port()}", f"--data={folder}/data"))
        return {name: float(ns) for name, ns in map(str.split, text.splitlines())}

    runs = session.turns(["tokens"], measure)["tokens"]
    rows = session.table("on one node", "CPU ns")
    rows.append(["a linearizable read", median(runs, "read")])
    rows.append(["a repeated check of an application's token", median(runs, "check")])
    rows.append(["a repeated check of an operator's token", median(runs, "role")])
    slower = [{"ns": max(run["check"], run["role"])} for run in runs]
    session.target("a repeated check of a token, to a linearizable read on one node",
                   ratios(slower, [{"ns": run["read"]} for run in runs], "ns"), 2, 0.5)


def whole_service(session: Session) -> None:
    """examples/jobs, NATS {nats} and etcd {version} have three nodes each, which sync every write. Each
    client has a connection of its own, and the clients are spread over all nodes. CPU time is that of all
    three nodes.

    50 clients submit jobs of 256 bytes, each with an id that makes it safe to repeat, and 50 workers hold
    one job at a time. A job counts when its completion has been confirmed. NATS has a work queue with three
    replicas and `sync_interval: always`. It also runs as it recommends for throughput: the clients share three
    connections, and three workers fetch up to 500 jobs ahead and do not wait for their acknowledgements. The
    target counts the faster of its two rates.

    1,000 followers get every change, as server-sent events or from etcd's watch. A change has about 80
    bytes. The writers wait until every follower has their changes, so neither side gains from followers that lag.

    One fiber on a node with one shard repeats a linearizable read, `skein_token_check` and
    `skein_node_token_role`. The target counts the slower of the two checks."""
    if shutil.which("go"):
        most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
        job_rates(session)
        deliveries(session)
    else:
        print("skipped the comparisons with NATS and etcd: Go is not installed")
        session.result.values.update(nats="(not measured)", version="(not measured)")
    token_checks(session)
