#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: host names work wherever an address does, and a name that moves or vanishes is survived.
Names come from a private /etc/hosts, in a network without a name server."""

import pathlib
import sys
import tempfile

sys.dont_write_bytecode = True
from nodes import enter_namespaces, run, skein, system, until  # noqa: E402

enter_namespaces()
with tempfile.NamedTemporaryFile("w") as table, tempfile.NamedTemporaryFile("w") as resolv:
    resolv.write("nameserver 127.0.0.1\n")
    resolv.flush()
    system(f"mount --bind {table.name} /etc/hosts")
    system(f"mount --bind {resolv.name} /etc/resolv.conf")
    # Writes go through this descriptor, which outlives the file's name.
    HOSTS = open(table.name, "w")  # noqa: SIM115


def hosts(**addresses):
    HOSTS.seek(0)
    HOSTS.write("".join(f"{address} {name}\n" for name, address in addresses.items()))
    HOSTS.truncate()
    HOSTS.flush()
    assert pathlib.Path("/etc/hosts").read_text().count("\n") == len(addresses)


def members(nodes):
    return skein("cluster", "members", "--connect", nodes.address(1, 2))


def names_are_stored_and_followed(nodes):
    hosts(one="127.0.1.1", two="127.0.1.2", three="127.0.1.3", front=nodes.host)
    nodes.peers = "1=one:7101,2=two:7102"
    for n in (1, 2):
        nodes.start(n, "--advertise", f"front:{nodes.base + n}")
    nodes.serving(1, 2)
    until("the leader is advertised by name", lambda: (nodes.ask(2, "skein", "leader") or "").startswith("front:"))
    until("all are", lambda: nodes.ask(1, "cluster", "nodes").count(" front:") == 2)
    nodes.peers += ",3=three:7103"
    nodes.start(3, "--join")
    skein("cluster", "add", "3=three:7103", "--wait", "--connect", f"front:{nodes.base + 1},front:{nodes.base + 2}")
    assert all(name in members(nodes) for name in ("one:7101", "two:7102", "three:7103"))
    # Node 3 vanishes with its name, and node 2 moves. Node 1 is not restarted.
    nodes.stop(3)
    nodes.stop(2)
    hosts(one="127.0.1.1", two="127.0.2.2")
    nodes.start(2)
    nodes.serving(1, 2)
    skein("cluster", "remove", "3", "--wait", "--connect", nodes.address(1, 2))
    assert "two:7102" in members(nodes)


def the_listening_address_may_differ(nodes):
    hosts(one="127.0.1.1", inside="127.0.3.2")
    nodes.peers = "1=one:7101,2=outside:7102"
    nodes.start(1)
    nodes.start(2, "--peer-listen", "inside:7102")
    until("node 2 runs before its name exists", lambda: nodes.ask(2, "ping"))
    until("the name is blamed", lambda: "name=outside" in nodes.log(1))
    hosts(one="127.0.1.1", inside="127.0.3.2", outside="127.0.3.2")
    nodes.serving(1, 2)


def plaintext_stays_on_loopback(nodes):
    hosts(one="127.0.1.1")
    nodes.peers = "1=one:7101,2=far:7102"
    nodes.start(1)
    until("it runs", lambda: nodes.ask(1, "ping"))
    hosts(one="127.0.1.1", far="192.0.2.1")
    until("the name is refused", lambda: "--allow-plaintext" in nodes.log(1))
    nodes.stop(1)
    assert nodes.start(1).wait(60) == 1


run(names_are_stored_and_followed, the_listening_address_may_differ, plaintext_stays_on_loopback)
