# SPDX-License-Identifier: Apache-2.0
"""The launcher of nodes: of `skein serve`, of an older release, or of a service built on the library."""
import json
import os
import re

from . import web
from .resp import Client, Error, flat, plain
from .sandbox import Sandbox, environment_with, run
from .waiting import PATIENCE, until


class Cluster(Sandbox):
    """Nodes 1 to `count` on loopback, which are ready when the `with` begins.

    `flags` are for every start of every node, and `node_flags[node]` for its first. With
    `started=False` the test starts the nodes. At the end they must stop well, unless `graceful` is
    false. Node N has the ports base + N for clients, base + 100 + N for peers and base + 200 + N
    for HTTP, which release 0.1.0 lacks (`http=False`).
    """

    host = "127.0.0.1"
    form = staticmethod(plain)

    def __init__(self, skein, count=1, *flags, keyed=False, http=True, node_flags=None, started=True,
                 graceful=True, parent=None):
        super().__init__(parent)
        self.skein, self.count, self.flags = os.path.abspath(skein), count, flags
        self.keyed, self.has_http, self.node_flags = keyed, http, node_flags or {}
        self.started, self.graceful, self.keys = started, graceful, {}

    def set_up(self):
        if self.started:
            for node in self.founders():
                self.start(node, *self.node_flags.get(node, []))
            for node in self.founders():
                self.await_ready(node)

    def tear_down(self):
        if self.graceful:
            self.stop_all()

    # ---- names and addresses ----

    def founders(self):
        return range(1, self.count + 1)

    def running(self):
        return [name for name in self.processes if isinstance(name, int)]

    def data(self, node):
        return self.dir / str(node)

    def host_of(self, node):
        return self.host

    def address(self, *nodes):
        """For --connect: where clients reach these nodes, or the founders."""
        return ",".join(f"{self.host_of(node)}:{self.base + node}" for node in nodes or self.founders())

    def peer(self, node):
        return (f"{self.key(node)}@" if self.keyed else "") + f"{self.host_of(node)}:{self.base + 100 + node}"

    def peers(self, *nodes):
        return ",".join(f"{node}={self.peer(node)}" for node in nodes)

    def url(self, node):
        return f"http://{self.host_of(node)}:{self.base + 200 + node}"

    def quic(self, node):
        return f"quic://{self.peer(node)}"

    def key(self, name):
        """The public key in `key_file(name)`, which is made on first use."""
        if name not in self.keys:
            action = "show" if os.path.exists(self.key_file(name)) else "new"
            self.keys[name] = self.run("key", action, self.key_file(name)).stdout.strip()
        return self.keys[name]

    def key_file(self, name):
        return str(self.dir / f"{name}.key")

    # ---- starting and stopping ----

    def server(self):
        return [self.skein, "serve"]

    def defaults(self, node):
        """The flags that a node gets unless the test gives them. None leaves a flag out."""
        return {"--node": node, "--peers": self.peers(*sorted({*self.founders(), node})), "--data": self.data(node),
                "--listen": self.address(node), "--http": self.base + 200 + node if self.has_http else None,
                "--key": self.key_file(node) if self.keyed else None,
                "--segment-bytes": "1M", "--command-timeout-ms": 20000}

    def command(self, node, *flags, program=None):
        given = [str(word) for word in (*self.flags, *flags)]
        names = {word.split("=")[0] for word in given}
        if names & {"--discover", "--ticket", "--ticket-file"}:  # the node then learns these by itself
            names |= {"--node", "--peers", "--key"}
        usual = [str(word) for name, value in self.defaults(node).items()
                 if name not in names and value is not None for word in (name, value)]
        return [*(program or self.server()), *usual, *given]

    def start(self, node, *flags, program=None, wrap=(), env=None, disk=None, memory_bytes=None, **options):
        """Starts a node without waiting for it, and returns its process.

        `program` replaces the words of server(), and `wrap` stands before them. `disk` is a Disk.
        `memory_bytes` is the kernel's RLIMIT_DATA, under which no sanitizer can run.
        """
        if memory_bytes:
            wrap = ["prlimit", f"--data={memory_bytes}", *wrap]
        if disk:
            env = environment_with(env, disk.attach(self.data(node)))
        return self.spawn(node, [*wrap, *self.command(node, *flags, program=program)], env, **options)

    def stop_all(self):
        self.stop(*self.running())

    def is_ready(self, node):
        if self.has_http:
            return self.http(node, "GET", "/readyz").status == 200
        return self.serves(node)

    def serves(self, node):
        """Whether a write through this node commits. It changes no key."""
        return self.ask(node, "DEL", "nothing") == 0

    def await_ready(self, *nodes):
        for node in nodes:
            self.while_running(node, lambda: self.is_ready(node), f"node {node} is ready")

    def await_serving(self, *nodes):
        for node in nodes:
            self.while_running(node, lambda: self.serves(node), f"node {node} serves")

    def await_edition(self, node):
        """A new cluster serves a moment before it has raised its edition."""
        log_edition = 4 if self.has_http else 2  # only management asks for control commands at once
        self.while_running(node, lambda: int(self.info(node)["edition"].split(".")[0]) >= log_edition,
                           "the edition has risen")

    # ---- asking ----

    def client(self, node=1, resp3=False, **options):
        return Client(self.base + node, resp3, **{"host": self.host_of(node), "form": self.form} | options)

    def resp(self, node):
        """A client whose replies are flat texts."""
        return Client(self.base + node, host=self.host_of(node), form=flat)

    def ask(self, node, *words):
        """The plain reply to one command, on a connection of its own."""
        with Client(self.base + node, host=self.host_of(node)) as client:
            return client(*words)

    def set_keys(self, node, values):
        """Waits until the node has acknowledged each of them."""
        for key, value in values.items():
            until(lambda: self.ask(node, "SET", key, value) == "OK", f"node {node} writes {key}")

    def check_keys(self, node, values):
        """Waits only for answers. A wrong one fails at once."""
        def read():
            with Client(self.base + node, host=self.host_of(node)) as client:
                replies = client.pipeline([["GET", key] for key in values])
            return not any(isinstance(reply, Error) for reply in replies) and replies
        replies = until(read, f"node {node} answers reads")
        wrong = [key for key, reply in zip(values, replies) if reply != values[key]]
        assert not wrong, f"node {node} has lost or altered {len(wrong)} of {len(values)} keys, such as {wrong[:5]}"

    def info(self, node, *sections):
        with self.resp(node) as client:
            return client.info(*sections)

    def http(self, node, method, path, body=None, headers=None):
        return web.request(self.host_of(node), self.base + 200 + node, method, path, body, headers)

    def api(self, node, method, path, body=None, headers=None):
        """The JSON of a request that must succeed. It waits while 503 says that nothing was changed."""
        def attempt():
            answer = self.http(node, method, f"/api/v1/{path}", body, headers)
            return answer.status != 503 and answer
        answer = until(attempt, f"{method} {path} is served")
        assert answer.status < 300, (method, path, answer)
        return answer.json if answer.headers["Content-Type"] == "application/json" else answer.body

    def metric(self, node, name):
        """`name` includes the labels."""
        text = self.http(node, "GET", "/metrics").body.decode()
        return float(re.search(f"^{re.escape(name)} (.*)", text, re.M)[1])

    def leader(self, node=1, headers=None):
        """The leader that `node` knows of, which may have died since."""
        return until(lambda: self.api(node, "GET", "cluster", headers=headers)["leader"], "a node leads")

    def leading(self):
        """A running node that says that it leads."""
        return until(lambda: next((node for node in self.running()
                                   if self.info(node).get("raft_role") == "leader"), None), "a node leads")

    def voters(self, at=None):
        """The rows of `skein cluster members`, by node. There are none if no node answers."""
        done = self.ctl("members", "--json", at=at, check=False)
        members = json.loads(done.stdout)["members"] if done.returncode == 0 else []
        return {member["node"]: member for member in members if member["role"] == "voter"}

    def run(self, *words, check=True, status=0, **options):
        """Runs `skein WORDS`."""
        return run(self.skein, *words, status=status if check else None, **options)

    def ctl(self, *words, at=None, **options):
        """Runs `skein cluster WORDS` with the addresses `at`, or those of the founders."""
        return self.run("cluster", *words, "--connect", at or self.address(), "--timeout-ms", PATIENCE * 1000,
                        **options)


class Discovered(Cluster):
    """`count` founders that find each other by gossip. A node that starts later is a standby."""

    def gossip(self, node):
        return f"{self.host_of(node)}:{self.base + 150 + node}"

    def defaults(self, node):
        return super().defaults(node) | {
            "--node": None, "--peers": None, "--discover": f"seeds:{self.gossip(1)}", "--gossip": self.gossip(node),
            "--expect": self.count, "--secret-file": self.secret_file(), "--peer-listen": self.peer(node)}
