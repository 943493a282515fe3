#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: nodes behind real NATs form a cluster by their keys alone, and keep every acknowledged write
while mappings, leaders and the relay come and go.

    tests/quic/cluster_test.py SKEIN member|separate|without_udp|two_families
    RELEASED_SKEIN=PROGRAM tests/quic/cluster_test.py SKEIN upgrade|upgrade_partitions
"""
import itertools
import json
import os
import pathlib
import shutil
import signal
import socket
import sys
from concurrent.futures import ThreadPoolExecutor

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import PATIENCE, Cluster, Writer, enter_namespaces, need, run, run_cases, skip, until
from harness.nats import PUBLIC, Host, Router, open_internet


class BehindNats(Cluster):
    """The nodes in `hosts` run there, and the others on the public network."""

    host = PUBLIC

    def __init__(self, hosts, *flags, count=4):
        super().__init__(sys.argv[1], count, "--allow-unauthenticated", "--keep-log-bytes", "64K",
                         "--checkpoint-log-bytes", "1M", *flags, keyed=True, http=False, started=False)
        self.hosts, self.relay = hosts, None
        for node, host in hosts.items():
            host.expose(self.base + node)

    def defaults(self, node):
        return super().defaults(node) | {"--listen": f"0.0.0.0:{self.base + node}"}

    def launch(self, node, skein=None):
        self.start(node, *self.node_flags[node], program=[skein or self.skein, "serve"],
                   wrap=self.hosts[node].wrap if node in self.hosts else ())

    def status(self):
        return json.loads(self.run("status", "--json", "--connect", self.address(), check=False).stdout)

    def await_paths(self, *relayed):
        wanted = [{"from": a, "to": b, "path": "relayed" if (a, b) in relayed else "direct"}
                  for a, b in itertools.combinations(self.founders(), 2)]

        def look():
            status = self.status()
            if status.get("links") != wanted or status["health"] != "ok":
                raise LookupError(status.get("links"), status.get("problems"))
            return True
        until(look, f"the cluster is well, and only {relayed} are relayed", ignoring=[LookupError], pause_max=1)

    def await_problem(self, text):
        until(lambda: text in json.dumps(self.status().get("problems")), f"the status says: {text}", pause_max=1)

    def lead(self, node):
        until(lambda: self.ctl("transfer", node, check=False).returncode == 0, f"node {node} leads")

    def tool(self, *words, key, to, status=0):
        """Runs a command behind node 3's router, which knows node `to` only by its key."""
        return run(*self.hosts[3].wrap, self.skein, *words, "--connect", f"quic://{self.key(to)}",
                   "--relay", self.relay, "--client-key", self.key_file(key), "--timeout-ms", PATIENCE * 1000,
                   status=status)


def survive_faults(c, writer, relayed):
    large = {f"large-{i}": str(i % 10) * 100_000 for i in range(30)}
    c.lead(2)
    c.set_keys(4, large)
    for router in {host.router for host in c.hosts.values()}:
        router.flush()
    writer.await_more(20)
    c.await_paths(*relayed)

    c.lead(3)
    c.kill(3)
    writer.await_more(20)
    c.await_problem(f"tried the relay {c.relay.split('@')[1]} (it is up, but the node does not answer through it)")
    c.launch(3)
    c.await_paths(*relayed)

    c.lead(2)  # so the snapshot goes through the relay
    c.kill(4)
    shutil.rmtree(c.data(4))
    c.launch(4)
    c.await_serving(4)
    c.await_paths(*relayed)
    c.lead(4)
    c.check_keys(4, large)
    # The tool has the key of a running node, and must not take that node's place at the relay.
    registered_count = c.log(4).count("relay registered")
    c.tool("backup", "save", c.dir / "backup", key=4, to=4)
    c.run("snapshot", "verify", c.dir / "backup")
    assert c.log(4).count("relay registered") == registered_count > 0


def manage_through_the_public_node(c):
    """An operator reaches no other client port, and another node leads."""
    at = c.address(1)
    c.lead(4)
    until(lambda: c.run("status", "--connect", at, check=False).returncode == 0, "the status is good")
    c.ctl("transfer", 3, "--wait", at=at)
    assert c.ctl("invite", at=at).stdout.startswith("skein-")
    c.ctl("demote", 2, "--wait", at=at)
    assert 2 not in c.voters(at)
    c.ctl("promote", 2, "--wait", at=at)
    with ThreadPoolExecutor() as pool:
        rolling = pool.submit(c.ctl, "restart", f"touch {c.dir}/restart-$NODE$HOST", 2, at=at)
        until(lambda: (c.dir / "restart-2").exists() or rolling.done(), "the command has run")
        c.stop(2)
        c.launch(2)
        rolling.result()


def member():
    """Node 1 is public and is the relay. The others join by tickets, and node 4's NAT is symmetric."""
    relayed = (2, 4), (3, 4)
    with BehindNats({n: Host(n, Router(n, symmetric=n == 4)) for n in (2, 3, 4)}, "--shards", 1) as c:
        c.relay = c.peer(1)
        c.node_flags[1] = ["--peers", c.peers(1), "--relay", c.relay]
        c.launch(1)
        c.await_serving(1)
        for node in c.hosts:
            c.node_flags[node] = ["--ticket", c.ctl("invite", node).stdout.strip()]
            if node == 4:  # it is going to lose its data directory
                c.node_flags[node] += ["--key", c.key_file(node)]
            c.launch(node)
            until(lambda: node in c.voters(), f"node {node} votes", pause_max=0.5)
            c.lead(node)  # so the next ticket is issued and redeemed behind a NAT
        c.await_paths(*relayed)
        manage_through_the_public_node(c)
        c.await_paths(*relayed)
        c.key("stranger")
        assert "admits only" in c.tool("get", "key", key="stranger", to=4, status=None).output
        with Writer(c, c.founders()) as writer:
            survive_faults(c, writer, relayed)
            until(lambda: "only through the relay on node 1" in c.ctl("can-stop", 1, status=1).output)
            c.ctl("can-stop", 2, "--wait")
            c.kill(1)
            c.await_problem("cannot use the relay")
            c.launch(1)
            writer.await_more(20)
            c.await_paths(*relayed)
        for node in c.founders():
            writer.check(node)


def separate():
    """No node is public, and all have partitions on two shards. Nodes 1 and 2 share a router."""
    shared, relayed = Router(2), ((1, 4), (2, 4), (3, 4))
    hosts = {1: Host(1, shared), 2: Host(2, shared), 3: Host(3, Router(3)), 4: Host(4, Router(4, symmetric=True))}
    with BehindNats(hosts, "--shards", 2, "--partitions", 4) as c:
        c.relay = f"{c.key('relay')}@{PUBLIC}:{c.base}"
        (c.dir / "allowed").write_text("".join(f"{c.key(node)}\n" for node in hosts))
        relay = [c.skein, "relay", "--listen", f"{PUBLIC}:{c.base}", "--key", c.key_file("relay"),
                 "--allow", c.dir / "allowed"]
        c.spawn("relay", relay)
        for node in hosts:
            c.node_flags[node] = ["--peers", ",".join(f"{n}={c.key(n)}" for n in hosts), "--relay", c.relay]
            c.launch(node)
        c.await_serving(*hosts)
        c.ctl("rebalance", "--wait")
        c.await_paths(*relayed)
        with Writer(c, c.founders()) as writer:
            survive_faults(c, writer, relayed)
            hosts[3].router.move("198.51.100.33")
            writer.await_more(20)
            c.await_paths(*relayed)
            c.kill("relay")
            c.await_problem("cannot use the relay")
            writer.await_more()  # three of the four are connected directly
            c.spawn("relay", relay)
            c.await_paths(*relayed)
        for node in c.founders():
            writer.check(node)


def is_hung_up_on(data, port):
    with socket.create_connection((PUBLIC, port), timeout=PATIENCE) as sock:
        sock.sendall(data)
        try:
            return sock.recv(1) == b""
        except ConnectionResetError:
            return True


def without_udp():
    """Node 3's router drops all UDP, and lets TCP out only to port 443."""
    strict = Router(3)
    strict.block_udp()
    strict.let_tcp_out(443)
    with BehindNats({2: Host(2, Router(2)), 3: Host(3, strict)}, "--shards", 1, count=3) as c:
        c.node_flags[1] = ["--peers", c.peers(1), "--relay", f"{c.peer(1)}/tcp=443"]
        c.launch(1)
        c.await_serving(1)
        # Another protocol, an empty datagram, one that is too long, and one that never ends.
        for data in b"GET / HTTP/1.0\r\n\r\n", b"SR\0\0", b"SR\xff\xff", b"SR\x10\0x":
            assert is_hung_up_on(data, 443), data
        for node in c.hosts:
            c.node_flags[node] = ["--ticket", c.ctl("invite").stdout.strip(), "--key", c.key_file(node)]
            c.launch(node)
            until(lambda: node in c.voters(), f"node {node} votes", pause_max=0.5)
        c.await_paths((1, 3), (2, 3))
        assert c.status()["nodes_without_udp"] == [3]
        c.kill(2)  # so every write needs node 3
        large = {f"large-{i}": str(i % 10) * 100_000 for i in range(30)}
        c.set_keys(1, large)
        c.launch(2)
        c.await_paths((1, 3), (2, 3))
        c.kill(3)
        shutil.rmtree(c.data(3))
        c.launch(3)
        c.await_serving(3)
        c.await_paths((1, 3), (2, 3))
        c.lead(3)
        c.check_keys(3, large)
        strict.block_udp(False)
        c.await_paths()


def two_families():
    """The NATs cannot be punched, but IPv6 can. The relay has only IPv4, and node 2 only its TCP port."""
    hosts = {n: Host(n, Router(n, symmetric=True)) for n in (1, 2, 3)}
    for host in hosts.values():
        host.router.add_ipv6(host)
    hosts[2].router.block_udp()
    hosts[2].router.let_tcp_out(443)
    with BehindNats(hosts, "--shards", 1, count=3) as c:
        allowed = c.dir / "allowed"

        def allow(*lines, answer):
            count = c.log("relay").count(answer)
            allowed.write_text("".join(f"{line}\n" for line in lines))
            relay.send_signal(signal.SIGHUP)
            until(lambda: c.log("relay").count(answer) > count, f"the relay says: {answer}")
        allowed.write_text(c.key(1))
        place = f"{c.key('relay')}@{PUBLIC}:{c.base}/tcp=443"
        relay = c.spawn("relay", [c.skein, "relay", "--listen", f"{PUBLIC}:{c.base}", "--listen-tcp", f"{PUBLIC}:443",
                                  "--key", c.key_file("relay"), "--allow", allowed])
        for node in hosts:
            c.node_flags[node] = ["--peers", ",".join(f"{n}={c.key(n)}" for n in hosts), "--relay", place]
            c.launch(node)
        until(lambda: "cannot register" in c.log(2) and "relay registered" in c.log(1), "only node 1 is admitted")
        allow(*map(c.key, hosts), answer="keys=3 disconnected=0")
        c.await_paths()
        allow(c.key(1), "nonsense", answer="keeping the previous keys")
        allow(c.key(1), c.key(3), answer="keys=2 disconnected=1")
        c.await_problem("node 2 cannot use the relay")
        c.kill("relay")
        c.stop_all()
        for node in hosts:
            c.launch(node)
        c.await_serving(*hosts)
        c.set_keys(1, {"key": "value"})


def upgrade(*flags):
    """A cluster of the last release is upgraded node by node, and a node goes back meanwhile.

    Node 1 is public and is the relay. Node 3's NAT is symmetric, so it reaches node 2 only through node 1.
    """
    old, relayed = os.environ["RELEASED_SKEIN"], (2, 3)
    hosts = {n: Host(n, Router(n, symmetric=n == 3)) for n in (2, 3)}
    with BehindNats(hosts, *(flags or ["--shards", 1]), count=3) as c:
        peers = ",".join([c.peers(1), *(f"{n}={c.key(n)}" for n in hosts)])
        for node in c.founders():
            c.node_flags[node] = ["--peers", peers, "--relay", c.peer(1)]
            c.launch(node, old)
        c.await_serving(*c.founders())
        c.await_paths(relayed)
        with Writer(c, c.founders()) as writer:
            for step, (node, skein) in enumerate([(3, c.skein), (3, old), (2, c.skein), (1, c.skein), (3, c.skein)]):
                c.stop(node)
                c.launch(node, skein)
                c.await_serving(*c.founders())
                c.lead(node)
                for through in c.founders():  # these keys lie in all partitions
                    values = {f"key-{i}": f"{step} {through}" for i in range(24)}
                    c.set_keys(through, values)
                    c.check_keys(through % 3 + 1, values)
                writer.await_more()
        c.await_paths(relayed)
        for node in c.founders():
            writer.check(node)
            assert "not a handshake" not in c.log(node), f"node {node} has not understood a handshake"


def upgrade_partitions():
    upgrade("--shards", 2, "--partitions", 4)


if __name__ == "__main__":
    enter_namespaces()
    need("nft", "nsenter")
    try:
        open_internet()
        Router(99).flush()
    except AssertionError as error:
        skip(f"needs a kernel that gives namespaces veth, bridges and NAT: {error}")
    run_cases([member, separate, without_udp, two_families, upgrade, upgrade_partitions], sys.argv[2:3] or ["member"])
