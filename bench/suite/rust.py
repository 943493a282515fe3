# SPDX-License-Identifier: Apache-2.0
"""A replicated service on the Rust crate, beside the same in C and on openraft."""

import os
import re
import shutil
import socket
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

from .servers import peers
from .session import ROOT, Failed, Run, Session, Skipped, cpu_seconds, estimate, mean, output, ratios

NODES = 1, 2, 3
OPENRAFT_RUST_MIN = 1, 88
RUST, C = "Skein, in Rust", "Skein, in C"
# How long raft-log lets a sync wait for more entries: its default, and not at all.
WAIT_US = {"openraft, 1 ms sync delay": 1000, "openraft, no sync delay": 0}


def build_programs(session: Session) -> Path:
    found = shutil.which("cargo") and re.search(r"(\d+)\.(\d+)", output("cargo", "--version"))
    if not found or tuple(map(int, found.groups())) < OPENRAFT_RUST_MIN:
        raise Skipped("openraft needs Rust {}.{} or later".format(*OPENRAFT_RUST_MIN))
    session.program("libskein.a")
    target = Path(os.environ.get("CARGO_TARGET_DIR") or session.build / "rust/target")
    # The C program contains the library too.
    output(ROOT / "tools/rust-env", session.build, "cargo", "build", "--release", "--locked",
           "--manifest-path", ROOT / "bench/rust/Cargo.toml", env={"RUST_VERSION": "system", "SKEIN_STATIC": "1"})
    return target / "release"


def skein_node(program: object) -> Callable[[Any, int], list[object]]:
    def words(group: Any, node: int) -> list[object]:
        members = ",".join(f"{n}=127.0.0.1:{group.base + 100 + n}" for n in NODES)
        return [program, f"--node={node}", "--peers", members, f"--listen=127.0.0.1:{group.base + node}",
                f"--data={group.dir}/{node}", "--shards=1"]
    return words


def openraft_node(program: object, wait_us: int) -> Callable[[Any, int], list[object]]:
    def words(group: Any, node: int) -> list[object]:
        return [program, node, f"{group.dir}/{node}", wait_us, f"127.0.0.1:{group.base + node}",
                *(f"127.0.0.1:{group.base + 100 + n}" for n in NODES)]
    return words


def write_on_leader(group: Any, seconds: float) -> Run | None:
    def cpu() -> float:
        return sum(cpu_seconds(process.pid) for process in group.processes.values())

    for node in NODES:
        before, answer = cpu(), "follower"
        with suppress(ConnectionRefusedError), socket.create_connection(("127.0.0.1", group.base + node), 60) as port:
            port.sendall(b"%d\n" % (1000 * seconds))
            answer = port.makefile().readline().strip()
        if answer == "follower":
            continue
        if not re.fullmatch(r"\d+ \d+", answer):
            raise Failed(f"{group.processes[node].args[0]}: a write failed or was miscounted")
        count, nanoseconds = map(int, answer.split())
        return {"per_sec": 1e9 * count / nanoseconds, "cpu_us": 1e6 * (cpu() - before) / count}
    return None


def rust(session: Session) -> None:
    """Three nodes keep counters and sync every write. The 256 writers run in the leader's process,
    so that no network hides the cost of the Rust binding. openraft 0.10.2 uses pipelined appends
    over TCP, no snapshots, and the log store raft-log 0.4.6, which can delay syncs to batch writes.
    CPU time covers all three nodes.

    Each writer waits for its own counter, whose name has 16 bytes. The writers are fibers in C, and tokio
    tasks in Rust. Each node has one shard, or one tokio worker, or both."""
    programs = build_programs(session)
    commands = {RUST: skein_node(programs / "skein_counters"), C: skein_node(session.program("bench/bench_counters"))}
    commands |= {name: openraft_node(programs / "openraft_counters", wait) for name, wait in WAIT_US.items()}
    with ExitStack() as stack:
        groups = {name: stack.enter_context(peers.Measured(programs, 0)) for name in commands}
        for name, group in groups.items():
            for node in NODES:
                group.spawn(node, list(map(str, commands[name](group, node))))

        def measure(name: str) -> Run:
            # A node prepares its next log file after a turn, which is not the next one's cost.
            time.sleep(session.form.seconds / 5)
            run: Run = peers.until(lambda: write_on_leader(groups[name], session.form.seconds), f"{name} has a leader")
            return run

        for name in groups:
            measure(name)
        runs = session.turns(list(groups), measure)
    rows = session.table("service", "writes per second", "CPU us/write", "rate, Skein in Rust/this row")
    for name, own in runs.items():
        rows.append([name, mean(own), mean(own, "cpu_us"), "" if name == RUST else estimate(ratios(runs[RUST], own))])
    faster = max(WAIT_US, key=lambda name: sum(run["per_sec"] for run in runs[name]))
    session.target("a service in Rust, to C", ratios(runs[RUST], runs[C]), 0.7, 0.95)
    session.target("a service in Rust, to openraft", ratios(runs[RUST], runs[faster]), None, 3)
