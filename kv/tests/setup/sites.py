# SPDX-License-Identifier: Apache-2.0
"""The three kinds of cluster, each operated as the manual says, behind one interface."""
import json
import shutil

from harness import until
from harness.store import Store

KEY_COUNT = 200
LIBRARY = "#!lua name=site\nredis.register_function('echo', function(keys, args) return args[1] end)"


class Site(Store):
    """A node is known by the number of its directory and its client port. Its peer and gossip ports
    follow from its place, which can change."""

    def __init__(self, skein, partitioned=False):
        super().__init__(skein, 0, *["--partitions", "4", "--replicas", "3"] * partitioned)
        self.partitioned, self.members = partitioned, []
        self.places = {node: node for node in range(1, 10)}

    def address(self, *nodes):
        return super().address(*(nodes or sorted(self.processes)))

    def place(self, node):
        return f"127.0.0.1:{self.base + 100 + self.places[node]}"

    def defaults(self, node):
        return super().defaults(node) | {"--node": None, "--peers": None, "--command-timeout-ms": None, "--shards": 1}

    def serve(self, node, *flags):
        super().start(node, *flags)

    def write(self, node, key, value):
        until(lambda: self.ask(node, "SET", key, value) == "OK", f"node {node} writes")

    def expect(self, node, key, value):
        until(lambda: self.ask(node, "GET", key) == value, f"node {node} has {key}")

    def number(self, node):
        """Its number in the cluster."""
        return int(until(lambda: self.info(node)["node"], f"node {node} answers"))

    def roster(self):
        done = self.ctl("members", "--json", check=False)
        members = json.loads(done.stdout)["members"] if done.returncode == 0 else []
        return {member["node"]: (member["role"], member["address"]) for member in members}

    def await_voters(self):
        until(lambda: self.roster() == {self.number(node): ("voter", self.place(node))
                                        for node in self.members}, f"{self.members} are the voters")

    def await_failure(self, node, why):
        self.await_exit(node, status=1)
        assert why in self.log(node), (node, why)

    def empty(self, node):
        if node in self.processes:
            self.kill(node)
        shutil.rmtree(self.data(node), ignore_errors=True)

    def lose_everything(self):
        for node in self.places:
            self.empty(node)

    def signal(self, nodes, how):
        for node in nodes:
            self.processes[node].send_signal(how)

    def kill_all(self):
        for node in list(self.processes):
            self.kill(node)

    def create(self):
        """What is done once before the first start."""

    def found(self):
        self.members = [1, 2, 3]
        for node in self.members:
            self.start(node)

    def replace(self, node):
        self.empty(node)
        self.start(node)

    def shrink(self, node):
        number = self.number(node)
        if self.partitioned:
            self.ctl("drain", number)
        self.ctl("remove", number, "--wait")
        self.await_exit(node)
        self.members.remove(node)

    def restart_elsewhere(self):
        for node in self.members:
            self.start(node)
        self.ctl("add", *(f"{node}={self.place(node)}" for node in self.members), "--wait")


class FixedPeers(Site):
    def start(self, node, *flags):
        peers = ",".join(f"{n}={self.place(n)}" for n in self.members)
        self.serve(node, "--node", node, "--peers", peers, *flags)

    def grow(self, node):
        self.members.append(node)
        self.start(node, "--join")
        self.ctl("add", f"{node}={self.place(node)}", "--wait")


class Tickets(Site):
    def start(self, node, *flags):
        self.key(node)
        self.serve(node, "--node", node, "--peers", f"{node}={self.place(node)}", "--key",
                   self.key_file(node), *flags)

    def create(self):
        self.run("cluster", "init", "--data", self.data(1))

    def found(self, join=True):
        self.members = [1]
        self.start(1, *["--join"] * join)
        self.grow(2)
        self.grow(3)

    def grow(self, node):
        ticket = self.ctl("invite", f"{node}={self.place(node)}").stdout
        (self.dir / f"{node}.ticket").write_text(ticket)
        self.members.append(node)
        self.serve(node, "--ticket-file", self.dir / f"{node}.ticket")
        self.await_voters()

    def replace(self, node):
        self.empty(node)
        self.ctl("remove", node, "--wait")
        self.members.remove(node)
        self.grow(node)

    def restart_elsewhere(self):
        files = {n: self.data(n) / "node.key" if (self.data(n) / "node.key").exists() else self.key_file(n)
                 for n in self.members}
        peers = ",".join(f"{n}={self.run('key', 'show', files[n]).stdout.strip()}@{self.place(n)}"
                         for n in self.members)
        for node in self.members:
            self.serve(node, "--node", node, "--peers", peers, "--key", files[node], "--join")
        self.ctl("add", *(f"{node}={self.place(node)}" for node in self.members), "--wait")


class Discovery(Site):
    def gossip(self, node):
        return f"127.0.0.1:{self.base + 150 + self.places[node]}"

    def start(self, node, *flags, seeds=(1, 2, 3)):
        self.serve(node, "--discover", "seeds:" + ",".join(map(self.gossip, seeds)), "--expect", 3,
                   "--secret-file", self.secret_file(), "--gossip", self.gossip(node),
                   "--peer-listen", self.place(node), *flags)

    def grow(self, node):
        self.members.append(node)
        self.start(node, "--spare-learner")
        until(lambda: self.number(node) in self.roster(), f"node {node} is a learner")
        self.ctl("promote", self.number(node), "--wait")

    def restart_elsewhere(self):
        for node in self.members:
            self.start(node, seeds=self.members)
