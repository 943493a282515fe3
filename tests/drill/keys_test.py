#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Real nodes with keys.

    keys_test.py SKEIN SCENARIO [PLAINTEXT_SKEIN]

`migrate` starts from PLAINTEXT_SKEIN, by default the same program. `capture`, `killed_ipv6` and
`names` run in network namespaces of their own, and are skipped where those are not permitted.
"""

import json
import os
import pathlib
import random
import re
import select
import socket
import subprocess
import sys
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import PATIENCE, Cluster, enter_namespaces, run, run_cases, until

SKEIN = os.path.abspath(sys.argv[1])


def skein(*args):
    """Its output, which is empty if it fails."""
    done = run(SKEIN, *args, status=None)
    return done.stdout if done.returncode == 0 else ""


class Keyed(Cluster):
    """A process is known by its slot, which is its node's number unless it pretends to be another node."""

    def __init__(self):
        super().__init__(SKEIN, 3, keyed=True, http=False, started=False, graceful=False)
        self.hosts = {}

    def place(self, n):
        return f"{self.hosts.get(n, self.host)}:{self.base + 100 + n}"

    def peer(self, n):
        return f"{self.key(n)}@{self.place(n)}"

    def plain_peers(self, *nodes):
        return ",".join(f"{n}={self.place(n)}" for n in nodes)

    def defaults(self, slot):
        return super().defaults(slot) | {"--key": None, "--metrics": self.url(slot).removeprefix("http://")}

    def serve(self, slot, *args, program=SKEIN):
        return super().start(slot, *args, program=[program, "serve"])

    def start(self, n, *args, key=None):
        self.serve(n, "--key", key or self.key_file(n), *args)

    def manage(self, *args):
        return self.ctl(*args, at=self.address(*self.running())).stdout

    def report(self):
        at = self.address(*self.running())
        return json.loads(until(lambda: skein("cluster", "members", "--json", "--connect", at), "a node answers"))

    def members(self):
        return {m["node"]: m for m in self.report()["members"]}

    def denied(self, n, reason):
        return self.metric(n, f'skein_link_denied_total{{reason="{reason}"}}')

    def up(self, *flags):
        self.flags = flags
        for n in (1, 2, 3):
            self.start(n)
        self.await_serving(1, 2, 3)


def killed(c, host="127.0.0.1"):
    """The followers of a killed leader learn of it by ICMP, and not from QUIC's idle timeout."""
    c.hosts = dict.fromkeys(c.founders(), host)
    c.up()
    leader = c.leading()
    followers = set(c.processes) - {leader}
    for n in followers:
        until(lambda: re.search(f"connected.* to={leader} over=quic", c.log(n)), "it has dialled")
    c.kill(leader)
    for n in followers:
        until(lambda: f"to={leader} over=quic error=ECONNREFUSED" in c.log(n), "it is refused")
        c.await_serving(n)


def killed_ipv6(c):
    killed(c, "[::1]")


def refusals(c):
    """Nobody gets in without a listed key or a good ticket."""
    c.up("--election-ticks", "50", "--tick-ms", "40")
    leader = c.leading()
    c.ask(leader, "SET", "k", "before")

    ticket = c.manage("invite", f"4={c.place(4)}").strip()
    short = c.manage("invite", f"5={c.place(5)}", "--valid-seconds", "1").strip()
    c.serve(4, "--ticket", ticket)
    until(lambda: c.members().get(4, {}).get("role") == "voter", "node 4 votes")
    until(lambda: c.ask(4, "GET", "k") == "before", "node 4 has the data")
    assert c.members()[4]["key"] == skein("key", "show", "4/node.key").split()[0]

    def refused_ticket(slot, text, reason, words):
        before = c.denied(leader, reason)
        assert c.serve(slot, "--ticket", text).wait(PATIENCE) == 1
        del c.processes[slot]
        assert words in c.log(slot) and c.denied(leader, reason) > before
        print(f"refused and counted: {reason}")

    def refused_node(slot, node, key, reason, extra):
        before = {n: c.denied(n, reason) for n in (1, 2)}
        peers = f"{c.peers(1, 2) if key else c.plain_peers(1, 2)},{node}={c.place(slot)}"
        c.serve(slot, "--node", str(node), "--peers", peers, *(["--key", key] if key else []))
        until(lambda: all(c.denied(n, reason) > before[n] for n in (1, 2)), extra)
        c.kill(slot)
        print(f"refused and counted: {extra} ({reason})")

    c.stop(4)
    refused_ticket(6, ticket, "ticket_used", "has been used")
    time.sleep(1)
    refused_ticket(7, short, "ticket_expired", "has expired")
    c.key("other")
    refused_node(8, 9, "other.key", "unknown_node", "an unknown key")
    refused_node(9, 3, "other.key", "wrong_key", "an unknown key as node 3")
    refused_node(10, 3, "4/node.key", "wrong_key", "a member's key as node 3")
    refused_node(11, 3, None, "plaintext", "plaintext as node 3")

    until(lambda: c.ctl("remove", 4, "--wait", check=False).returncode == 0, "node 4 is removed")
    until(lambda: all("a node is no longer a peer" in c.log(n) for n in (1, 2, 3)), "it is dropped")
    refused_ticket(12, ticket, "ticket_used", "has been used")
    before = c.denied(leader, "unknown_node")
    c.serve(4, "--ticket", ticket)
    until(lambda: c.denied(leader, "unknown_node") > before, "a removed key is refused")
    c.kill(4)
    print("refused and counted: a removed member's key (unknown_node)")
    assert sorted(c.members()) == [1, 2, 3]


def rotate(c):
    """Over TLS with three groups: keys change, and a member that was away still finds back."""
    c.up("--peer-transport", "tls", "--groups", "3")
    disks = {n: m["raft_id"] for n, m in c.members().items()}
    c.stop(3)
    for n in (1, 2):
        c.stop(n)
        key = c.key(f"new-{n}")
        c.start(n, "--previous-key", f"{n}.key", key=f"new-{n}.key")
        if n == 1:
            c.start(3)
        until(lambda n=n, key=key: c.members()[n]["key"] == key, f"node {n} has its new key")
        until(lambda: c.report()["change"] != "running", "the change is over")
        if n == 1:
            until(lambda key=key: key in c.ask(3, "SKEIN", "MEMBERS"), "node 3 knows it")
            c.stop(3)
        c.stop(n)
        c.start(n, key=f"new-{n}.key")
        c.await_serving(n)
    c.start(3)
    until(lambda: key in c.ask(3, "SKEIN", "MEMBERS"), "node 3 learns the key that it missed")
    c.stop(1)
    c.await_serving(3)
    c.start(1)
    until(lambda: c.denied(2, "wrong_key") and c.denied(3, "wrong_key"), "the old key is refused")
    c.stop(1)
    assert {n: m["raft_id"] for n, m in c.members().items()} == disks


def migrate(c):
    """One rolling restart moves a plaintext cluster to keys while a client counts."""
    old = os.path.abspath(os.path.join(START, sys.argv[3])) if len(sys.argv) > 3 else SKEIN
    plain = c.plain_peers(1, 2, 3)
    for n in (1, 2, 3):
        c.serve(n, "--node", str(n), "--peers", plain, program=old)
    for n in (1, 2, 3):
        c.await_serving(n)
    lock, via, counts, errors, gaps = threading.Lock(), [3], [], [], [0.0]

    def count():
        last = time.monotonic()
        while via[0]:
            with lock:
                reply = c.ask(via[0] or 1, "INCR", "n")
            (counts if isinstance(reply, int) else errors).append(reply)
            gaps.append(time.monotonic() - last)
            last = time.monotonic()
            time.sleep(0.005)

    def progress():
        done = len(counts)
        until(lambda: len(counts) > done + 10, "the client goes on")

    client = threading.Thread(target=count, daemon=True)
    client.start()
    for n in (1, 2, 3):
        with lock:
            via[0] = 3 if n == 1 else 1
        c.stop(n)
        progress()
        c.start(n, "--migrate-to-keys")
        c.await_serving(n)
        progress()
        assert n == 3 or not any("key" in m for m in c.members().values())
    until(lambda: all(c.ask(n, "SKEIN", "MEMBERS").count("key=") == 3 for n in (1, 2, 3)), "all have the keys")
    progress()
    via[0] = 0
    client.join()
    print(f"{len(counts)} increments, {len(errors)} errors {errors[:3]}, longest gap {max(gaps) * 1000:.0f} ms")
    assert len(counts) <= int(c.ask(1, "GET", "n")) <= len(counts) + len(errors)

    c.stop(3)
    c.serve(4, "--node", "3", "--peers", f"1={c.place(1)},3={c.place(4)}")
    until(lambda: c.denied(1, "plaintext"), "plaintext is over, although the flag is still given")
    assert c.serve(3, "--node", "3", "--peers", plain).wait(PATIENCE) == 1
    assert "start it with that key" in c.log(3)


def packets_of_dev(c, *flags):
    """What crosses the peer ports of `skein dev` while a value is written at every node."""
    sniffer = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(0x0800))
    sniffer.settimeout(0.2)
    seen, stop = [], threading.Event()

    def sniff():
        while True:
            try:
                ip = sniffer.recv(1 << 17)
            except TimeoutError:
                if stop.is_set():
                    return
                continue
            if stop.is_set() and not select.select([sniffer], [], [], 0)[0]:
                return
            ports = {int.from_bytes(ip[at : at + 2], "big") for at in (20, 22)}
            if ip[9] in (socket.IPPROTO_TCP, socket.IPPROTO_UDP) and ports & {7101, 7102, 7103, 7104}:
                seen.append(ip)

    thread = threading.Thread(target=sniff, daemon=True)
    thread.start()
    dev = c.spawn("dev", [SKEIN, "dev", "--data", "dev" + "".join(flags), *flags])
    for port in (7001, 7002, 7003):
        until(lambda p=port: skein("set", f"k{p}", "a stored value", "--connect", f"127.0.0.1:{p}"), "a write")
    if not flags:
        joined = c.spawn("4", [SKEIN, "serve", "--ticket", skein("cluster", "invite").strip()])
        until(lambda: "stored" in skein("get", "k7001", "--connect", "127.0.0.1:7004"), "node 4 has it")
        joined.terminate()
        assert joined.wait(PATIENCE) == 0 and os.path.exists("skein-node-4/node.key")
        stop.set()
        thread.join()
        # A node without a key can still be added on loopback.
        peers = ",".join(f"{n}=127.0.0.1:{7100 + n}" for n in (1, 2, 3, 5))
        c.spawn("5", [SKEIN, "serve", "--cluster", "dev", "--node", "5", "--join", "--peers", peers,
                      "--data", "data-5", "--listen", "127.0.0.1:7005"])
        until(lambda: skein("cluster", "add", "5=127.0.0.1:7105", "--wait"), "node 5 is added")
        until(lambda: "stored" in skein("get", "k7001", "--connect", "127.0.0.1:7005"), "node 5 has it")
    dev.terminate()
    assert dev.wait(PATIENCE) == 0
    stop.set()
    thread.join()
    found, udp = sum(b"a stored value" in p for p in seen), sum(p[9] == 17 for p in seen)
    print(f"skein dev {' '.join(flags)}: {len(seen)} packets, {udp} UDP, {found} with the value")
    streams = {}
    for packet in seen:
        if packet[9] == socket.IPPROTO_TCP and (payload := packet[20 + packet[32] // 16 * 4 :]):
            streams.setdefault(frozenset([packet[20:22], packet[22:24]]), []).append(payload)
    # The failure detector has TCP connections of its own, which carry no data (docs/design/nodes.md).
    # After its hello, it sends only a greeting byte and zeros, or with keys a handshake and HMACs.
    # The nodes also ask each other questions through the mesh, which always uses TCP.
    # Both begin with a preface.
    data_streams = sum(stream[0][8:16] != b"KIEGUEST" and any(len(set(payload)) > 2 for payload in stream)
                       for stream in streams.values())
    return found, udp, data_streams


def capture(c):
    found, _, data_streams = packets_of_dev(c, "--plaintext")
    assert found > 0 and data_streams > 0
    found, udp, data_streams = packets_of_dev(c)
    assert found == 0 and udp > 0 and data_streams == 0


def names(c):
    """A member that comes back at another address is found by its name, and large values pass."""

    def resolve(third):
        with open("hosts", "w") as file:
            file.write(f"127.0.0.11 db-1\n127.0.0.12 db-2\n{third} db-3\n")

    resolve("127.0.0.13")
    subprocess.run(["mount", "--bind", "hosts", "/etc/hosts"], check=True)
    c.hosts = {n: f"db-{n}" for n in (1, 2, 3)}
    c.up("--value-bytes-max", "12M")
    assert c.members()[3]["address"] == c.place(3)
    c.stop(3)
    dialled = c.log(1).count("to=3 over=")
    resolve("127.0.0.23")
    c.start(3)
    until(lambda: any(
        "connected" in line and "to=3 over=" in line
        for line in [x for x in c.log(1).splitlines() if "to=3 over=" in x][dialled:]
    ), "node 1 dials the new address")  # fmt: skip
    value = random.randbytes(5 << 20).hex()
    for n in (1, 2, 3):
        until(lambda n=n: c.ask(n, "SET", "large", value) == "OK", "a large write")
    until(lambda: c.ask(3, "GET", "large") == value, "a large read")


START = os.getcwd()
if sys.argv[2] in ("capture", "killed_ipv6", "names"):
    enter_namespaces()
run_cases([killed, killed_ipv6, refusals, rotate, migrate, capture, names], sys.argv[2:3], Keyed)
