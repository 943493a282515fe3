#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The data that release 0.8.0 stored: the file `addresses`, the registry's record of open tickets, and tickets that carry the
cluster's timing and the TCP port of a relay. Node 1 is the relay. Members 2 and 3 have no address, and start with their expired tickets
alone. The tickets for nodes 4 and 5 are still open; the first is recorded in a checkpoint, and the second in the log. They come from a
leader whose clock was 19 years ahead, so they and the listing are valid until 2046. The keys were made for this sample and protect nothing.
Run it as 0.6.0/stored.py. `make` needs faketime and REAL=valkey-server (9 or newer), from which the listing comes."""
import json
import os
import pathlib
import subprocess
import sys
import tempfile
import time

sys.path.append(os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "0.6.0"))
import samples

samples.DATA = samples.common.DATA = os.path.join(os.path.dirname(os.path.abspath(__file__)), "data")
from common import run, unpack
from nodes import ENV, PORT, SKEIN, Cluster
from samples import Moments, Twin, compare, listing, nothing_is_damaged, pack, skein, wait, write_types

MADE_AT_PORT = 7560
PEER_PORT = PORT + (10000 if PORT == MADE_AT_PORT else 20)
TIMING = {"tick-ms": "200", "election-ticks": "15"}


def api(*words, node=1):
    return json.loads(run(SKEIN, "api", *words, "--connect", f"redis://127.0.0.1:{PORT + node}") or "null")


class Nodes(Cluster):
    """Unless @has_fixed_ports, a node that has a ticket takes the peer port that its file `addresses` names."""

    def __init__(self, root, nodes, has_fixed_ports=True):
        self.root, self.nodes, self.has_fixed_ports = root, nodes, has_fixed_ports
        self.procs = [self.start(n) for n in nodes]

    def start(self, n, env=ENV):
        relay = f"{run(SKEIN, 'key', 'show', f'{self.root}/1.key')}@127.0.0.1:{PEER_PORT + 1}"
        if n == 1:
            own = ["--node", "1", "--key", f"{self.root}/1.key", "--peers", f"1={relay}", "--relay", f"{relay}/tcp={PEER_PORT + 5}",
                   *(f"--{name}={value}" for name, value in TIMING.items())]
        else:  # the tickets have the relay's port, so another one needs the flag
            own = ["--ticket-file", f"{self.root}/{n}.ticket", *(["--relay", relay] if PORT != MADE_AT_PORT else [])]
        own += ["--peer-listen", f"127.0.0.1:{PEER_PORT + n}"] * self.has_fixed_ports
        return subprocess.Popen([SKEIN, "serve", *own, "--data", f"{self.root}/node-{n}", "--listen", f"127.0.0.1:{PORT + n}", "--shards", "1",
                                 "--segment-bytes", "1M", "--history-ms", "0", "--command-timeout-ms", "20000", "--refuse-damaged"],
                                env=env, stdout=subprocess.DEVNULL, stderr=open(f"{self.root}/node-{n}.log", "a"))

    def join(self, n):
        self.nodes.append(n), self.procs.append(self.start(n))
        wait(lambda: any(row["node"] == n and row["role"] == "voter" for row in api("list-members")["members"]), f"node {n} votes")


def make(root):
    def invite(n, seconds):
        ticket = json.loads(skein("cluster", "invite", "--valid-seconds", str(seconds), "--json"))
        assert ticket["node"] == n
        pathlib.Path(f"{root}/{n}.ticket").write_text(ticket["ticket"] + "\n")
        return ticket["expires"]

    assert PORT == MADE_AT_PORT
    run(SKEIN, "key", "new", f"{root}/1.key")
    ahead = {"LD_PRELOAD": run("faketime", "-m", "now", "printenv", "LD_PRELOAD"), "FAKETIME": "+19y", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
    with Twin("homes") as c, Nodes(root, [1]) as cluster:
        c.ours = cluster.client(1)
        write_types(c)
        for n in (2, 3):
            invite(n, 120), cluster.join(n)
        cluster.procs[2].terminate(), cluster.procs[2].wait()
        cluster.procs[2] = cluster.start(3, ENV | ahead)
        cluster.client(3), skein("cluster", "transfer", "3")
        assert invite(4, 30 * 86_400) > time.time() + 18 * 366 * 86_400, "node 3 has lost its leadership; try again"
        for n in cluster.nodes:
            cluster.client(n), api("compact-log", node=n)
        assert invite(5, 30 * 86_400) > time.time() + 18 * 366 * 86_400, "node 3 has lost its leadership; try again"
        skein("cluster", "transfer", "1")
        c.ours = cluster.client(2)
        c("MSET", *(x for i in range(24) for x in (f"tail:{i}", i))), c.note("last"), c.save()
        assert int(c.ours("TIME")[0]) < time.time() + 60, "the wrong clock has reached the log"
        wait(lambda: all(os.path.exists(f"{root}/node-{n}/addresses") for n in (2, 3)), "the nodes have stored each other's addresses")
    pack("homes", root, *(path for path in os.listdir(root) if not path.endswith(".log")))


def check_tickets(root, expected):
    with Nodes(root, [1, 2, 3]) as cluster:
        for n in (1, 2, 3):
            compare(f"node {n}", listing(cluster.client(n)), expected)
        number = json.loads(skein("cluster", "invite", "--json"))["node"]
        assert number == 6, f"a new ticket has the number {number}, although those for 4 and 5 are open"
        cluster.join(4), compare("node 4", listing(cluster.client(4)), expected)
        for n in (2, 3, 4):
            timing = {row["name"]: row["value"] for row in api("get-config", node=n)["options"] if row["name"] in TIMING}
            assert timing == TIMING, f"node {n} has {timing} instead of its ticket's timing"
        assert cluster.client(4)("INCR", "{old}a") == 6, "it takes no writes"
    return f"{len(expected)} lines on each of 3 nodes; the open tickets keep their numbers, and one admits a node with its timing"


def check_addresses(root, expected):
    if PORT != MADE_AT_PORT:
        return f"skipped, because the stored addresses need COMPAT_PORT={MADE_AT_PORT}"
    with Nodes(root, [2, 3], has_fixed_ports=False) as cluster:
        for n in (2, 3):
            compare(f"node {n}", listing(cluster.client(n, 60)), expected)
        assert cluster.client(2)("INCR", "{old}a") == 6, "it takes no writes"
    return "without their relay, 2 nodes find each other at the stored addresses"


def enter_own_network():
    """The stored addresses have fixed ports, which are sure to be free only in a new network namespace."""
    isolated = ["unshare", "--net", *["--map-root-user"] * (os.getuid() != 0), "sh", "-ec", 'ip link set lo up; exec "$@"', "sh"]
    if PORT != MADE_AT_PORT and subprocess.run([*isolated, "true"], capture_output=True).returncode == 0:
        os.execvpe("unshare", [*isolated, sys.executable, "-B", *sys.argv], os.environ | {"COMPAT_PORT": str(MADE_AT_PORT)})


if __name__ == "__main__" and sys.argv[1:2] == ["make"]:
    with tempfile.TemporaryDirectory() as root:
        make(root)
elif __name__ == "__main__":
    enter_own_network()
    checks, good = (check_tickets, check_addresses), 0
    for check in checks:
        with tempfile.TemporaryDirectory() as root:
            try:
                unpack("homes", root)
                result = check(root, Moments("homes").load().lines["last"])
                nothing_is_damaged(root)
                print(f"ok    homes: {result}", flush=True)
                good += 1
            except Exception as e:
                print(f"FAULT homes: {e}", flush=True)
    print(f"{good} of {len(checks)}")
    sys.exit(good != len(checks))
