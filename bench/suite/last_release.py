# SPDX-License-Identifier: Apache-2.0
"""What plain requests cost, beside the last release."""

import re
import shutil
from functools import partial
from importlib import import_module
from pathlib import Path

from . import servers
from .servers import AS_RELEASED, GET, KEYS, LAST_RELEASE, SET, Server, shape
from .session import Run, Session, Skipped, median, number, ratios, spread


def write_on_new_cluster(session: Session, programs: dict[str, str], words: tuple[str, ...], name: str) -> Run:
    with servers.skein(session, 3, (), programs[name]) as server:
        server.load(*words, seconds=3 * session.form.seconds)  # the first writes mostly wait for new memory
        # A turn must be long enough to include a checkpoint, or its rate depends on whether it meets one.
        return server.load(*words, seconds=4 * session.form.seconds)


def last_release(session: Session) -> None:
    """Three nodes with default settings overwrite 100,000 small or 10,000 large values. Each turn has a
    new cluster, because two clusters of the same program can differ by a tenth for as long as they run."""
    programs = {"ours": session.program("skein"), "release": session.release(LAST_RELEASE)}
    rows = session.table("SET 50x16", f"rate, to {LAST_RELEASE}", f"CPU per command, to {LAST_RELEASE}")
    for size, key_count, floor in (256, KEYS, 0.97), (4096, KEYS // 10, AS_RELEASED):
        words = (*SET[:3], "--size", str(size), "--keys", str(key_count), *shape(50, 16))
        runs = session.turns(list(programs), partial(write_on_new_cluster, session, programs, words))
        rates = ratios(runs["ours"], runs["release"])
        rows.append([f"{size:,} bytes", spread(rates), spread(ratios(runs["ours"], runs["release"], "cpu_us"))])
        session.target(f"SET 50x16 of {size:,} bytes, to {LAST_RELEASE}", rates, floor, 1.05)


def instructions(session: Session) -> None:
    """One client sends one command at a time to the leader of three nodes. They run under callgrind, one at a
    time and on epoll, as in the test of instructions. The figures are the leader's, for one command."""
    if not shutil.which("valgrind"):
        raise Skipped("valgrind is not installed")
    counts = {}
    for name, program in ("ours", session.program("skein")), ("release", session.release(LAST_RELEASE)):
        with import_module("harness.lockstep").Lockstep(program) as cluster:
            counts[name] = {command: cluster.measure(command, 1, "leader") for command in ("SET", "GET")}
    rows = session.table("command", "count", "Skein", LAST_RELEASE, "ratio")
    for command, ours in counts["ours"].items():
        theirs = counts["release"][command]
        rows += [[f"{command} 1x1", what, number(ours[what]), number(theirs[what]), number(ours[what] / theirs[what])]
                 for what in ours]
        session.target(f"the leader's instructions for {command} 1x1, to {LAST_RELEASE}",
                       [ours["instructions"] / theirs["instructions"]], 0.8, 0.5)


def count_sleeps(pid: int) -> int:
    texts = [path.read_text() for path in Path(f"/proc/{pid}/task").glob("*/status")]
    return sum(int(count) for text in texts for count in re.findall(r"^voluntary_ctxt_switches:\s*(\d+)", text, re.M))


def load_and_count(setups: dict[str, Server], words: tuple[str, ...], name: str) -> Run:
    server = setups[name]
    pid = server.group.processes[server.node()].pid
    before = count_sleeps(pid)
    run = server.load(*words)
    return run | {"wakes": (count_sleeps(pid) - before) / (run["per_sec"] * run["end_s"])}


def wakes(session: Session) -> None:
    """How often a thread of the leader wakes for one command, on three nodes with default settings. That depends
    on how the nodes and the clients overlap, so the test of instructions cannot count it."""
    with servers.skein(session, 3, ()) as ours, servers.skein(session, 3, (), session.release(LAST_RELEASE)) as old:
        setups = {"ours": ours.warm(), "release": old.warm()}
        rows = session.table("command", "wake-ups", LAST_RELEASE, "the leader's CPU, us", LAST_RELEASE,
                             f"rate, to {LAST_RELEASE}")
        for command in SET, GET:
            for clients in 1, 50:
                runs = session.turns(list(setups), partial(load_and_count, setups, (*command, *shape(clients, 1))))
                rows.append([f"{command[0]} {clients}x1",
                             *(median(runs[name], figure) for figure in ("wakes", "busiest_us") for name in setups),
                             spread(ratios(runs["ours"], runs["release"]))])
