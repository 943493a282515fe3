# SPDX-License-Identifier: Apache-2.0
"""Machines whose links can be cut, for a process that has a network and mounts of its own.

This process is the router between them, so its clients reach every machine whatever is cut.
"""
import pathlib

from .nats import inside, ip
from .sandbox import run


def open_lan(count):
    """Makes the machines 1 to `count`."""
    run("mount", "-t", "tmpfs", "none", "/run")
    pathlib.Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
    run("nft", "add table ip lan; add chain ip lan cuts { type filter hook forward priority 0; }")
    for n in range(1, count + 1):
        ip(None, f"netns add lan{n}", f"link add to{n} up type veth peer name eth netns lan{n}",
           f"address add 10.1.{n}.254/24 dev to{n}")
        ip(f"lan{n}", "link set lo up", "link set eth up", f"address add 10.1.{n}.1/24 dev eth",
           f"route add default via 10.1.{n}.254")


def cut(*directions):
    """Silently drops the packets of each (sender, receiver)."""
    run("nft", ";".join(f"add rule ip lan cuts iifname to{a} oifname to{b} drop" for a, b in directions))


def heal():
    run("nft", "flush chain ip lan cuts")


def on_lan(cluster_class):
    """A subclass whose node N runs on machine N."""
    class OnLan(cluster_class):
        def host_of(self, node):
            return f"10.1.{node}.1"

        def spawn(self, name, command, env=None, **options):
            return super().spawn(name, [*inside(f"lan{name}"), *command], env, **options)

        def restart(self, node):
            """Kills the node if it still runs, and starts it with the same command."""
            command = self.processes[node].args[len(inside("")):]
            self.kill(node)
            self.spawn(node, command)
    return OnLan
