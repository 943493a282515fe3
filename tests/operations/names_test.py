#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: host names work wherever an address does, and a name that moves or vanishes is survived.
Names come from a private /etc/hosts, in a network without a name server."""

import pathlib
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import PATIENCE, enter_namespaces, until
from nodes import main, skein, system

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
    nodes.members = "1=one:7101,2=two:7102"
    for n in (1, 2):
        nodes.start(n, "--advertise", f"front:{nodes.base + n}", "--redis-mode", "cluster")
    nodes.await_serving(1, 2)
    until(lambda: (nodes.ask(2, "skein", "leader") or "").startswith("front:"), "the leader is advertised by name")
    until(lambda: nodes.ask(1, "cluster", "nodes").count(" front:") == 2, "all are")
    nodes.members += ",3=three:7103"
    nodes.start(3, "--join")
    skein("cluster", "add", "3=three:7103", "--wait", "--connect", f"front:{nodes.base + 1},front:{nodes.base + 2}")
    assert all(name in members(nodes) for name in ("one:7101", "two:7102", "three:7103"))
    # Node 3 vanishes with its name, and node 2 moves. Node 1 is not restarted.
    nodes.stop(3)
    nodes.stop(2)
    hosts(one="127.0.1.1", two="127.0.2.2")
    nodes.start(2)
    nodes.await_serving(1, 2)
    skein("cluster", "remove", "3", "--wait", "--connect", nodes.address(1, 2))
    assert "two:7102" in members(nodes)


def the_listening_address_may_differ(nodes):
    hosts(one="127.0.1.1", inside="127.0.3.2")
    nodes.members = "1=one:7101,2=outside:7102"
    nodes.start(1)
    nodes.start(2, "--peer-listen", "inside:7102")
    until(lambda: nodes.ask(2, "ping"), "node 2 runs before its name exists")
    until(lambda: "name=outside" in nodes.log(1), "the name is blamed")
    hosts(one="127.0.1.1", inside="127.0.3.2", outside="127.0.3.2")
    nodes.await_serving(1, 2)


def plaintext_stays_on_loopback(nodes):
    hosts(one="127.0.1.1")
    nodes.members = "1=one:7101,2=far:7102"
    nodes.start(1)
    until(lambda: nodes.ask(1, "ping"), "it runs")
    hosts(one="127.0.1.1", far="192.0.2.1")
    until(lambda: "--allow-plaintext" in nodes.log(1), "the name is refused")
    nodes.stop(1)
    assert nodes.start(1).wait(PATIENCE) == 1


main(names_are_stored_and_followed, the_listening_address_may_differ, plaintext_stays_on_loopback)
