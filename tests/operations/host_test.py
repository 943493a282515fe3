#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a node fits a host that is not like a developer's, or says what is wrong with it: sandboxes,
file systems, limits and untidy networks. Usage: host_test.py SKEIN [CASE...]"""
import contextlib
import os
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Cluster, enter_namespaces, run, run_cases, skip, until

enter_namespaces()
SKEIN = os.path.abspath(sys.argv[1])


def after(script):
    """A wrapper that changes the mounts of one process."""
    return ["unshare", "--mount", "sh", "-ec", f'{script}; exec "$@"', "-"]


def status(nodes, address=None):
    return run(SKEIN, "status", "--connect", address or nodes.address(1), status=None).stdout


def data_on_tmpfs_is_a_notice(nodes):
    os.mkdir("memory")
    for kind in ("tmpfs", "ramfs"):
        nodes.start(1, "--data", "memory/data", wrap=after(f"mount -t {kind} none memory"))
        nodes.logged(1, f"storage is not durable.* on {kind}")
        nodes.await_ready(1)
        until(lambda: f"notice: node 1: the data directory is on {kind}" in status(nodes), "the notice")
        until(lambda: "health: ok" in status(nodes), "the cluster is healthy")
        nodes.stop(1)


def starts_without_proc(nodes):
    nodes.start(1, wrap=after("mount -t tmpfs none /proc; mount -t tmpfs none /sys"))
    nodes.await_serving(1)
    assert "using one shard" not in nodes.log(1)


def many_cores_fit_little_memory(nodes):
    pathlib.Path("status").write_text("Cpus_allowed_list:\t0-191\n")
    nodes.start(1, wrap=after("mount --bind status /proc/$$/status"), memory_bytes=400 << 20)
    nodes.await_serving(1)
    with nodes.client() as client:
        for key in range(300):
            assert client("SET", key, "v" * 100000) == "OK"
    assert "using one shard" not in nodes.log(1)
    nodes.stop(1)
    nodes.start(1, "--shards", 192, memory_bytes=400 << 20)
    nodes.logged(1, "--shards 192 does not fit")
    nodes.set_keys(1, {"key": "value"})


def clients_leave_stacks_for_peers(nodes):
    """Node 1 sees a kernel before 6.13 with few mappings. A peer returns while clients hold all they can."""
    run("cc", "-shared", "-xc", "-", "-o", "no_advice.so", stdin="int madvise(void) { return -1; }")
    pathlib.Path("limit").write_text("800\n")
    flags = "--peers", nodes.peers(1, 2, 3), "--shards", 1
    nodes.start(1, *flags, env={"LD_PRELOAD": os.path.abspath("no_advice.so")},
                wrap=after("mount --bind limit /proc/sys/vm/max_map_count"))
    for node in (2, 3):
        nodes.start(node, *flags)
    nodes.await_serving(1, 2, 3)
    nodes.await_edition(1)
    nodes.kill(3)
    with contextlib.ExitStack() as crowd:
        early = crowd.enter_context(nodes.client())
        assert early("PING") == "PONG"

        def arrive():
            """They come in groups, because on a busy machine each reply takes long."""
            with contextlib.suppress(ConnectionError):
                for _ in range(10):
                    client = crowd.enter_context(nodes.client())
                    client.send(("PING",), ("BLPOP", "jobs", 0))
                client.read()
            return nodes.log(1).partition("vm.max_map_count from 800")[2]

        until(arrive, "a client is refused", pause_max=0.001)
        nodes.start(3, *flags)
        until(lambda: "link connected node=1 to=3" in arrive(), "node 3 is back while clients keep coming")
        nodes.kill(2)
        until(lambda: early("SET", "key", "value") == "OK", "nodes 1 and 3 commit a write")
        assert not [line for line in nodes.log(1).splitlines() if " link " in line and "ENOMEM" in line]
    nodes.await_serving(1)


def a_dead_name_server_is_named(nodes):
    pathlib.Path("resolv.conf").write_text("nameserver 127.0.0.1\n")
    dead = after("mount --bind resolv.conf /etc/resolv.conf")
    for node, source in enumerate(("dns:db.test", "srv:_skein._udp.db.test", "seeds:db.test"), 1):
        nodes.start(node, "--discover", source, "--expect", 3, "--secret-file", nodes.secret_file(), wrap=dead)
        nodes.logged(node, "a discovery source does not answer.*db.test.*name servers")
        nodes.stop(node)
    nodes.start(1, "--data", "alone", wrap=dead, env={
        "OTEL_EXPORTER_OTLP_ENDPOINT": "http://db.test:4318", "OTEL_METRIC_EXPORT_INTERVAL": 100,
        "OTEL_EXPORTER_OTLP_TIMEOUT": 1000})
    nodes.logged(1, "export fails.*name server")
    nodes.kill(1)


class Lan:
    """Three hosts without an address on one link. Each has many bridges, with the same addresses."""

    def __init__(self, nodes):
        self.nodes = nodes
        run("ip", "link", "del", "lan", status=None)
        if run(*"ip link add lan up type bridge mcast_snooping 0".split(), status=None).returncode:
            skip("this kernel has no bridges")
        run(*"ip address add 10.9.0.254/24 dev lan".split())
        for node in (1, 2, 3):
            pid = nodes.spawn(f"host{node}", ["unshare", "--net", "sh", "-c", "echo made; exec sleep 600"]).pid
            nodes.logged(f"host{node}", "made")
            run(*f"ip link add v{pid} master lan up type veth peer name eth0 netns {pid}".split())
            self.ip(node, "link set lo up", "link set eth0 up",
                    *(f"link add br{i} up type bridge\naddress add 172.17.{i}.1/24 dev br{i}" for i in range(22)))

    def on(self, node):
        return ["nsenter", "--net", "--target", self.nodes.processes[f"host{node}"].pid]

    def ip(self, node, *lines):
        run(*self.on(node), "ip", "-batch", "-", stdin="\n".join(lines) + "\n")

    def form(self, listen, sign):
        for node in (1, 2, 3):
            self.nodes.start(node, "--discover", "mdns", "--expect", 3, "--secret-file", self.nodes.secret_file(),
                             "--shards", 1, "--listen", listen.format(node), "--allow-unauthenticated",
                             wrap=self.on(node))
        for node in (1, 2, 3):
            self.nodes.logged(node, sign)
            self.ip(node, f"address add 10.9.0.{node}/24 dev eth0")
        self.await_health("10.9.0.3:7101")

    def await_health(self, peer):
        def is_healthy():
            members = run(SKEIN, "cluster", "members", "--connect", "10.9.0.1:7001", status=None).stdout
            return peer in members and "health: ok; failures tolerated: 1" in status(self.nodes, "10.9.0.1:7001")
        until(is_healthy, f"the cluster is healthy with {peer}")


def mdns_beside_bridges_with_late_addresses(nodes):
    Lan(nodes).form("0.0.0.0:7001", "waiting")


def a_given_address_may_come_late(nodes):
    Lan(nodes).form("10.9.0.{}:7001", "waits for the network")


def an_ipv6_address_may_be_tentative(nodes):
    if run(*"ip link add six up type veth peer name other".split(), status=None).returncode or \
            run(*"ip address add fd00::2/64 dev six".split(), status=None).returncode:
        skip("this kernel has no veth or no IPv6")
    run(*"ip link set other up".split())
    nodes.start(1, "--listen", "[fd00::2]:7001", "--allow-unauthenticated")
    nodes.await_ready(1)


def a_running_node_gets_another_address(nodes):
    lan = Lan(nodes)
    lan.form("0.0.0.0:7001", "waiting")
    lan.ip(3, "address flush dev eth0", "address add 10.9.0.33/24 dev eth0")
    lan.await_health("10.9.0.33:7101")


run_cases([data_on_tmpfs_is_a_notice, starts_without_proc, many_cores_fit_little_memory, a_dead_name_server_is_named,
           clients_leave_stacks_for_peers, mdns_beside_bridges_with_late_addresses, a_given_address_may_come_late,
           an_ipv6_address_may_be_tentative, a_running_node_gets_another_address],
          sys.argv[2:], lambda: Cluster(SKEIN, started=False))
