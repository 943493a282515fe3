#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: nodes of `skein serve` with identical command lines form a cluster and repair it.

    serve_test.py SKEIN SCENARIO

Every node has a network namespace and a working directory of its own. A bridge joins them, inside
one more namespace that this test creates, so nothing reaches the machine's network.
"""
import json
import os
import pathlib
import shutil
import subprocess
import sys
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness import Client, Sandbox, enter_namespaces, need, until

SKIP = 77
TOP = pathlib.Path(__file__).resolve().parents[3]
SECRET = "0123456789abcdef0123456789abcdef"
OPEN = ["--listen", "0.0.0.0:7001", "--allow-plaintext", "--allow-unauthenticated"]
SMALL = ["--segment-bytes", "1M", "--disk-reserve-bytes", "0"]
SEEDS = "seeds:10.9.0.11:7301,10.9.0.12:7301,10.9.0.13:7301"

sandbox = None  # main() makes it


def sh(command):
    subprocess.run(command.split(), check=True)


class Node:
    def __init__(self, index, arguments, secret=SECRET, program=None, prefix=24):
        self.name, self.ip, self.arguments = f"n{index}", f"10.9.0.{10 + index}", arguments
        self.program = program or [skein, "serve", *OPEN, *SMALL]
        self.dir = pathlib.Path(self.name)
        self.dir.mkdir()
        pathlib.Path(f"{self.name}.log").symlink_to(self.dir / "log")
        (self.dir / "secret").write_bytes(secret.encode())
        sh(f"ip netns add {self.name}")
        sh(f"ip link add v{self.name} master lan up type veth peer name eth netns {self.name}")
        sh(f"ip -n {self.name} address add {self.ip}/{prefix} dev eth")
        sh(f"ip -n {self.name} link set eth up")
        if prefix > 24:
            sh(f"ip -n {self.name} route add 10.9.0.0/24 dev eth")
        sh(f"ip -n {self.name} link set lo up")
        self.start()

    def start(self):
        command = ["nsenter", f"--net=/run/netns/{self.name}", *self.program, *self.arguments]
        self.process = sandbox.spawn(self.name, command, cwd=self.dir)

    def kill(self):
        sandbox.kill(self.name)

    def move(self, ip):
        sh(f"ip -n {self.name} address flush dev eth")
        sh(f"ip -n {self.name} address add {ip}/24 dev eth")
        self.ip = ip

    def log(self):
        return (self.dir / "log").read_text()

    def call(self, *words):
        """The reply, or an empty text if the node is not there."""
        try:
            with Client(7001, host=self.ip, seconds=10) as client:
                return client(*words)
        except OSError:
            return ""

    def leads(self):
        return "raft_role:leader" in self.call("INFO")

    def cluster(self, *words):
        return subprocess.run([skein, "cluster", "--connect", f"{self.ip}:7001", *words],
                              capture_output=True, text=True, check=False, timeout=120)

    def roles(self):
        """The role of each member, by its IP address."""
        result = self.cluster("members", "--json")
        members = json.loads(result.stdout)["members"] if result.returncode == 0 else []
        return {m["address"].split(":")[0]: m["role"] for m in members}


class Writer(threading.Thread):
    """Writes to any node that answers, and remembers what was acknowledged."""

    def __init__(self, nodes, value="v"):
        super().__init__(daemon=True)
        self.nodes, self.value, self.keys, self.stopped = nodes, value, [], False
        self.start()

    def run(self):
        count = 0
        while not self.stopped:
            count += 1
            if self.nodes[count % len(self.nodes)].call("SET", f"k{count}", self.value) == "OK":
                self.keys.append(f"k{count}")
            time.sleep(0.003)

    def progress(self, count=20):
        goal = len(self.keys) + count
        until(lambda: len(self.keys) >= goal, "writes")

    def check(self, node):
        """The node's own copy must have every acknowledged write."""
        self.stopped = True
        self.join()
        def ask():
            with Client(7001, host=node.ip) as client:
                assert client("SKEIN READ FOLLOWER") == "OK"
                replies = client.pipeline([f"GET {key}" for key in self.keys])
            assert None not in replies, "an acknowledged write is lost"
            return set(replies) == {self.value}
        until(lambda: node.call("PING") and ask(), "reads")
        print(f"{len(self.keys)} acknowledged writes, none lost")


def discover(source, *more):
    return ["--discover", source, "--expect", "3", "--secret-file", "secret", *more]


def await_roles(asked, wanted):
    until(lambda: asked.roles() == wanted, f"roles {wanted}")


def await_cluster(nodes):
    for count, node in enumerate(nodes, 1):
        until(lambda node=node, n=count: node.call("SET", f"formed{n}", "1") == "OK", "a write")
    assert until(lambda: nodes[0].call("GET", f"formed{len(nodes)}") == "1", "a read")
    await_roles(nodes[0], {node.ip: "voter" for node in nodes})
    print(f"{len(nodes)} nodes formed one cluster")


def leader_of(nodes):
    return until(lambda: next((node for node in nodes if node.leads()), None), "a leader")


def name_server(*records):
    need("dnsmasq")
    return sandbox.spawn("dnsmasq", ["dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts",
                                     "--local=/test/", "--listen-address=10.9.0.1", "--bind-interfaces", *records])


def test_dns():
    """Also: a wrong secret stays out, and a standby replaces the killed leader."""
    name_server(*(f"--host-record=db.test,10.9.0.{10 + i}" for i in range(1, 6)))
    arguments = discover("dns:db.test", "--replace-after-ms", "1000")
    intruder = Node(5, arguments, secret="another secret of enough bytes")
    nodes = [Node(1, arguments), Node(2, arguments, secret=SECRET + "\n"),
             Node(3, arguments, secret="\ufeff" + SECRET + "\r\n")]
    await_cluster(nodes)
    standby = Node(4, arguments)
    until(lambda: "standing by" in standby.log(), "the standby")
    writer = Writer([*nodes, standby])
    writer.progress()
    dead = leader_of(nodes)
    dead.kill()
    voters = [node for node in [*nodes, standby] if node is not dead]
    await_roles(voters[0], {node.ip: "voter" for node in voters})
    print("the standby replaced the killed leader")
    voters[0].kill()  # the standby is now needed for every majority
    writer.progress()
    writer.check(standby)
    assert "another secret or cluster name" in intruder.log() and not intruder.call("PING")
    assert "event=joined" not in intruder.log()
    print("the node with the wrong secret stayed out")


def test_mdns():
    try:
        import zeroconf
    except ImportError:
        sys.exit(SKIP)
    # Two nodes are alone in their subnets, on the same link.
    nodes = [Node(i, discover("mdns"), prefix=24 if i == 1 else 32) for i in (1, 2, 3)]
    await_cluster(nodes)
    service, names = "_skein._udp.local.", set()

    def on_change(zeroconf, service_type, name, state_change):
        (names.discard if state_change.name == "Removed" else names.add)(name)

    peer = zeroconf.Zeroconf(interfaces=["10.9.0.1"])
    zeroconf.ServiceBrowser(peer, service, handlers=[on_change])
    until(lambda: len(names) == 3, "zeroconf's browser")
    infos = [until(lambda name=name: peer.get_service_info(service, name), name) for name in names]
    assert {info.parsed_addresses()[0] for info in infos} == {node.ip for node in nodes}
    assert all(info.port == 7301 and info.properties[b"cluster"] == b"skein" for info in infos)
    print("zeroconf sees", *sorted(names))
    nodes[0].process.terminate()
    assert nodes[0].process.wait() == 0
    until(lambda: len(names) == 2, "the goodbye")
    peer.close()


def test_seeds():
    nodes = [Node(i, discover(SEEDS)) for i in (1, 2, 3)]
    await_cluster(nodes)
    until(lambda: f"leader_addr:{leader_of(nodes).ip}:7001" in nodes[0].call("INFO"),
          "the leader's address")


def test_moving():
    """Every node comes back at another address, as pods do. They are found through SRV records."""
    def records(base):
        return [option for i in (1, 2, 3) for option in
                (f"--srv-host=_skein._udp.test,db{i}.test,7301",
                 f"--host-record=db{i}.test,10.9.0.{base + i}")]
    server = name_server(*records(10))
    nodes = [Node(i, discover("srv:_skein._udp.test")) for i in (1, 2, 3)]
    await_cluster(nodes)
    server.kill()
    server.wait()
    for i, node in enumerate(nodes, 1):
        node.kill()
        node.move(f"10.9.0.{20 + i}")
    name_server(*records(20))
    for node in nodes:
        node.start()
    assert until(lambda: nodes[0].call("GET", "formed3") == "1", "the data")
    await_cluster(nodes)


def test_stuck():
    """A spare whose Raft port is blocked does not keep a healthy one from being used."""
    arguments = discover(SEEDS, "--replace-after-ms", "1000")
    nodes = [Node(i, arguments) for i in (1, 2, 3)]
    await_cluster(nodes)
    blocked = Node(4, [*arguments, "--zone", "preferred"])
    for rule in ("to 10.9.0.0/24 ipproto udp sport 7101", "to 10.9.0.0/24 ipproto udp dport 7101"):
        sh(f"ip -n {blocked.name} rule add {rule} blackhole")
    healthy = Node(5, arguments)
    until(lambda: all("standing by" in node.log() for node in (blocked, healthy)), "the spares")
    nodes[2].kill()
    await_roles(nodes[0], {node.ip: "voter" for node in (nodes[0], nodes[1], healthy)})
    assert "serve identity" in blocked.log()


def test_return():
    """Learners, zones and several groups; the replaced voter returns as a spare."""
    def arguments(zone):
        return discover(SEEDS, "--replace-after-ms", "1000", "--spare-learner", "--groups", "3",
                        "--zone", zone)
    nodes = [Node(i, arguments(zone)) for i, zone in enumerate("abc", 1)]
    await_cluster(nodes)
    nodes += [Node(4, arguments("a")), Node(5, arguments("c"))]
    roles = {node.ip: "voter" if i < 3 else "learner" for i, node in enumerate(nodes)}
    await_roles(nodes[0], roles)
    writer = Writer(nodes)
    writer.progress()
    nodes[2].kill()
    del roles[nodes[2].ip]
    await_roles(nodes[0], roles | {nodes[4].ip: "voter"})
    nodes[2].start()
    assert nodes[2].process.wait(timeout=120) == 1
    nodes[2].start()
    await_roles(nodes[0], roles | {nodes[4].ip: "voter", nodes[2].ip: "learner"})
    assert (nodes[2].dir / "skein-node/removed/identity").exists()
    writer.check(nodes[2])


def survive_each_failure(nodes, witness):
    data = [node for node in nodes if node is not witness]
    await_roles(data[0], {node.ip: "witness" if node is witness else "voter" for node in nodes})
    assert until(lambda: witness.call("GET", "a"), "the witness").startswith("WITNESS")
    assert len(witness.call("SENTINEL", "MYID")) == 40
    writer = Writer(data, "a secret value " * 100)
    for role in ("witness", "leader", "follower", "leader"):
        writer.progress()
        leader = leader_of(data)
        victim = {"leader": leader, "witness": witness}.get(role) or data[data[0] is leader]
        victim.kill()
        writer.progress(200 if victim is witness else 20)
        victim.start()
        if victim is not witness:
            until(lambda victim=victim: victim.call("SET", "back", "1") == "OK", "its return")
        time.sleep(2)  # the leader relies on a node again once that has kept up for a round
        until(lambda: all(node.call("WAIT", 0, 0) == 1 for node in data), "both copies count")
        print(f"writes went on without the {role}")
    writer.check(data[0])
    assert "snapshot installed" in witness.log()
    assert not any(b"a secret value" in path.read_bytes()
                   for path in witness.dir.rglob("*") if path.is_file())


COMPACT = ["--checkpoint-entries", "50", "--keep-log-bytes", "0"]


def test_witness():
    """A dead witness is replaced too."""
    arguments = discover(SEEDS, *COMPACT, "--groups", "2", "--replace-after-ms", "8000")
    nodes = [Node(1, [*arguments, "--witness"]), Node(2, arguments), Node(3, arguments)]
    survive_each_failure(nodes, nodes[0])
    spare = Node(4, [*arguments, "--witness"])
    nodes[0].kill()
    await_roles(nodes[1], {spare.ip: "witness", nodes[1].ip: "voter", nodes[2].ip: "voter"})


def test_witness_by_hand():
    """With --peers and LMDB: an emptied witness rejoins, and a directory keeps its role."""
    def arguments(number):
        return ["--node", str(number), "--data", "data", "--store", "lmdb", *COMPACT, "--peers",
                ",".join(f"{i}=10.9.0.{10 + i}:7101" for i in (1, 2, 3))]
    nodes = [Node(1, arguments(1)), Node(2, arguments(2)), Node(3, [*arguments(3), "--witness"])]
    witness = nodes[2]
    survive_each_failure(nodes, witness)
    assert "cannot lead" in leader_of(nodes).cluster("transfer", "3").stderr
    witness.kill()
    witness.arguments.pop()
    witness.start()
    assert witness.process.wait() == 1 and "belongs to a witness" in witness.log()
    shutil.rmtree(witness.dir / "data")
    witness.arguments.append("--witness")
    witness.start()
    until(lambda: '"was admitted"' in witness.log(), "the new disk")
    await_roles(nodes[0], {nodes[0].ip: "voter", nodes[1].ip: "voter", witness.ip: "witness"})


def test_founder():
    """On a network, an emptied founder without a key hears the members before it founds again."""
    def arguments(number, *more):
        return ["--node", str(number), "--data", "data", *more, "--peers",
                ",".join(f"{i}=10.9.0.{10 + i}:7101" for i in range(1, number + 1))]
    founder = Node(1, arguments(1))
    for number in (2, 3):
        Node(number, arguments(number, "--join"))
        assert founder.cluster("add", f"{number}=10.9.0.{10 + number}:7101", "--wait").returncode == 0
    founder.kill()
    shutil.rmtree(founder.dir / "data")
    founder.start()
    assert founder.process.wait(timeout=120) == 1 and "no second cluster is founded" in founder.log()


def test_example():
    os.environ["CLUSTER_SECRET"] = SECRET
    program = [os.path.join(os.path.dirname(skein), "examples/cluster_hello")]
    nodes = [Node(i, [name, "0.0.0.0:7301", "seeds:10.9.0.11"], program=program)
             for i, name in enumerate(["alice", "bob", "carol"], 1)]
    until(lambda: all(node.log().count("delivered") == 2 for node in nodes), "the greetings")
    assert "received: hello from carol" in nodes[1].log()
    nodes[0].kill()
    until(lambda: "alice failed" in nodes[2].log(), "the failure")


def read_deployment(name):
    try:
        import yaml
    except ImportError:
        sys.exit(SKIP)
    return list(yaml.safe_load_all((TOP / "deploy" / name).read_text()))[-1]


def deployed(count, arguments):
    """Start nodes with a command line from deploy/."""
    os.mkdir("/run/secrets")
    pathlib.Path("/run/secrets/cluster").write_text(SECRET)
    pathlib.Path("/run/secrets/password").write_text("sesame")
    return [Node(i, [*arguments, *SMALL], program=[skein]) for i in range(1, count + 1)]


def succeeds(node, *command):
    return subprocess.run(["nsenter", f"--net=/run/netns/{node.name}", *command],
                          capture_output=True, check=False).returncode == 0


def test_compose():
    name_server(*(f"--host-record=db{i}.test,10.9.0.{10 + i}" for i in (1, 2, 3)))
    service = read_deployment("compose.yaml")["services"]["db1"]
    assert service["restart"] in ("always", "unless-stopped")
    for node in deployed(3, service["command"]):
        until(lambda node=node: succeeds(node, skein, *service["healthcheck"]["test"][2:]),
              "the health check")


def main(scenarios):
    global sandbox
    enter_namespaces(processes=True)
    with Sandbox() as sandbox:
        os.chdir(sandbox.dir)
        pathlib.Path("resolv.conf").write_text("nameserver 10.9.0.1\nsearch test\n")
        try:
            for command in ("mount --bind resolv.conf /etc/resolv.conf", "mount -t tmpfs none /run",
                            "ip link add lan up type bridge mcast_snooping 0",
                            "ip address add 10.9.0.1/24 dev lan"):
                sh(command)
        except subprocess.CalledProcessError:
            return SKIP
        scenarios["test_" + sys.argv[2]]()
    return 0


skein = os.path.abspath(sys.argv[1])
if __name__ == "__main__":
    sys.exit(main(globals()))
