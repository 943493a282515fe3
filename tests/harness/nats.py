# SPDX-License-Identifier: Apache-2.0
"""Machines behind home routers, for a process that has a network and mounts of its own.

    host2 10.0.2.2 -- router2 198.51.100.2 --+-- 198.51.100.3 router3 -- 10.0.3.3 host3
                                             +-- 198.51.100.100, this process

A router lets UDP out and the replies in. TCP passes only to the ports that expose() and let_tcp_out()
name.
"""
import sys

from .sandbox import run

PUBLIC = "198.51.100.100"
PUBLIC_V6 = "2001:db8::100"
RULES = """
table ip router {
    set exposed { type inet_service; }
    chain source { type nat hook postrouting priority 100; }
    chain destination { type nat hook prerouting priority -100; }
    chain input { type filter hook input priority 0; policy drop; }
    chain block { type filter hook forward priority -1; }
    chain forward {
        type filter hook forward priority 0; policy drop;
        iifname "lan" meta l4proto udp accept
        ct state established,related accept
        ct status dnat accept
        tcp dport @exposed accept
        tcp sport @exposed accept
    }
}
"""
# What `conntrack --flush` sends: IPCTNL_MSG_CT_DELETE without attributes, asking for the result.
FLUSH = """
import socket, struct
link = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, 12)
link.send(struct.pack("IHHIIBBH", 20, 0x102, 5, 1, 0, socket.AF_INET, 0, 0))
assert struct.unpack_from("i", link.recv(4096), 16)[0] == 0
"""


def inside(namespace):
    return ["nsenter", f"--net=/run/netns/{namespace}"]


def ip(namespace, *lines):
    run(*(inside(namespace) if namespace else []), "ip", "-batch", "-", stdin="\n".join(lines) + "\n")


def open_internet():
    """Raises AssertionError where the kernel or the user's rights do not allow it."""
    run("mount", "-t", "tmpfs", "none", "/run")
    ip(None, "link set lo up", "link add internet up type bridge", f"address add {PUBLIC}/24 dev internet")
    run("nft", "add table ip clients; add chain ip clients out { type nat hook output priority -100; }")


class Router:
    """With `symmetric`, it gives a socket another outside port for each destination."""

    def __init__(self, number, symmetric=False):
        self.number, self.name, self.address = number, f"router{number}", f"198.51.100.{number}"
        self.symmetric, self.first_port = symmetric, 40000
        ip(None, f"netns add {self.name}",
           f"link add wan{number} master internet up type veth peer name wan netns {self.name}",
           f"route add 10.0.{number}.0/24 via {self.address}")
        ip(self.name, "link set wan up", f"address add {self.address}/24 dev wan", "link add lan up type bridge",
           f"address add 10.0.{number}.254/24 dev lan")
        run(*inside(self.name), "sh", "-c", "echo 1 >/proc/sys/net/ipv4/ip_forward")
        self.nft(RULES)
        self.use_new_ports()

    def nft(self, text):
        run(*inside(self.name), "nft", "-f", "-", stdin=text)

    def use_new_ports(self):
        self.first_port += 1000
        first, rule = self.first_port, 'add rule ip router source oifname "wan" meta l4proto udp'
        # The ranges are disjoint. Otherwise a peer could by chance get the port that the relay has
        # seen, and with it a direct path.
        to_peers = f"{rule} ip daddr != {PUBLIC} masquerade to :{first + 500}-{first + 999} fully-random;"
        self.nft(f"flush chain ip router source; {to_peers * self.symmetric} "
                 f'{rule} masquerade to :{first}-{first + 499} {"fully-random" * self.symmetric}')

    def flush(self):
        """Forgets every mapping, as in a reboot. The new ones get other ports."""
        self.use_new_ports()
        run(*inside(self.name), sys.executable, "-Sc", FLUSH)

    def let_tcp_out(self, port):
        self.nft(f'add rule ip router forward iifname "lan" tcp dport {port} accept; '
                 f'add chain ip router tcp_source {{ type nat hook postrouting priority 101; }}; '
                 f'add rule ip router tcp_source oifname "wan" tcp dport {port} masquerade')

    def block_udp(self, blocks=True):
        self.nft("flush chain ip router block" + "; add rule ip router block meta l4proto udp drop" * blocks)

    def add_ipv6(self, *hosts):
        """IPv6 is not translated, but a firewall lets in only replies."""
        outside, network = f"2001:db8::{self.number}", f"2001:db8:{self.number}:"
        ip(self.name, f"address add {outside}/64 dev wan nodad", f"address add {network}:fe/64 dev lan nodad",
           f"route add default via {PUBLIC_V6}")
        ip(None, f"address replace {PUBLIC_V6}/64 dev internet nodad", f"route add {network}:/64 via {outside}")
        for prefix in [], inside(self.name):
            run(*prefix, "sh", "-c", "echo 1 >/proc/sys/net/ipv6/conf/all/forwarding")
        self.nft('table ip6 router { chain forward { type filter hook forward priority 0; '
                 'iifname "wan" ct state new drop; }; }')
        for host in hosts:
            ip(host.name, f"address add {network}:{host.number}/64 dev eth nodad",
               f"route add default via {network}:fe")

    def move(self, address):
        """Gets another outside address."""
        ip(self.name, f"address del {self.address}/24 dev wan", f"address add {address}/24 dev wan")
        ip(None, f"route replace 10.0.{self.number}.0/24 via {address}")
        self.address = address
        self.flush()


class Host:
    """A machine behind `router`. A command runs there after the words of `wrap`."""

    def __init__(self, number, router):
        name, network = f"host{number}", f"10.0.{router.number}"
        self.name, self.number = name, number
        self.router, self.address, self.wrap = router, f"{network}.{number}", inside(name)
        ip(None, f"netns add {name}")
        ip(router.name, f"link add {name} master lan up type veth peer name eth netns {name}")
        ip(name, "link set lo up", "link set eth up", f"address add {self.address}/24 dev eth",
           f"route add default via {network}.254")

    def expose(self, port):
        """Lets this process reach the host's TCP port at PUBLIC."""
        self.router.nft(f"add element ip router exposed {{ {port} }}")
        run("nft", f"add rule ip clients out tcp dport {port} dnat to {self.address}")

    def forward(self, port):
        """Lets anybody reach the host's UDP port at the router's address."""
        self.router.nft(f'add rule ip router destination iifname "wan" udp dport {port} dnat to {self.address}; '
                        f'insert rule ip router source oifname "wan" udp sport {port} masquerade')

    def confine(self, port):
        """Lets the host's UDP port reach only PUBLIC."""
        self.router.nft(f"add rule ip router block udp sport {port} ip daddr != {PUBLIC} drop")
