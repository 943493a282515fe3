#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a cluster that the last release's `skein setup` made upgrades node by node with unchanged
files. At every step each user, token and key works on every node, and nobody else gets in.

    SKEIN=NEW check-upgrade-setup.py RELEASED-SKEIN
"""
import json
import os
import pathlib
import ssl
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Client, Sandbox, run, until

OLD, NEW = os.path.abspath(sys.argv[1]), os.path.abspath(os.environ["SKEIN"])
NODES = (1, 2, 3)
AWAITED = ("LOADING", "NOLEADER", "TRYAGAIN", "UNKNOWN")


class Site(Sandbox):
    """The machines are loopback addresses, and the credentials stay in the administrator's folder."""

    def set_up(self):
        self.folder, self.programs = self.dir / "admin", {}
        run(OLD, "setup", "new", *map(self.host, NODES), "--context", self.folder, "--client-port", self.base,
            "--peer-port", self.base + 1, "--http-port", self.base + 2)
        run(OLD, "cluster", "init", "--data", self.dir / "1", "--node", 1)
        self.tls = ssl.create_default_context(cafile=self.folder / "ca.pem")
        self.passwords = {user: (self.folder / f"{name}.password").read_text().strip()
                          for user, name in (("default", "admin"), ("app", "app"))}
        self.tokens, self.keys = {}, {}
        for node in NODES:
            self.start(node, OLD)

    def tear_down(self):
        self.stop(*self.processes)

    def host(self, node):
        return f"127.0.0.{10 + node}"

    def settings(self, node):
        text = (self.folder / f"{node}.env").read_text()
        text = text.replace(f"/run/credentials/skein@{node}.service/secret_", f"{self.folder}/{node}.secrets/")
        return dict(line.split("=", 1) for line in text.splitlines() if not line.startswith("#"))

    def start(self, node, program):
        self.programs[node] = program
        self.spawn(node, [program, "serve", "--node", node, "--data", self.dir / str(node), "--shards", 1,
                          "--segment-bytes", "1M"], self.settings(node))

    def restart(self, node, program):
        self.admin("cluster", "can-stop", node, "--wait", "--timeout-ms", 60000)
        self.stop(node)
        self.start(node, program)

    def admin(self, *words):
        """The workstation has the program of node 1."""
        return until(lambda: (done := run(self.programs[1], *words, status=None, cwd=self.folder)).returncode == 0
                     and done, f"skein {' '.join(map(str, words))} succeeds").stdout.strip()

    def ask(self, node, login, *words):
        """The reply to a login that is refused, or else to the command."""
        def attempt():
            with Client(self.base, host=self.host(node), tls=self.tls, tls_name=self.host(node)) as client:
                reply = client("AUTH", *login) if login else "OK"
                reply = client(*words) if reply == "OK" else reply
            return not str(reply).startswith(AWAITED) and [reply]
        return until(attempt, f"node {node} answers {words[0]}")[0]

    def api(self, url, *words):
        return run(NEW, "api", "--connect", url, *words, status=None)

    def over_https(self, node, *words):
        return self.api(f"https://{self.host(node)}:{self.base + 2}", "--tls-ca", self.folder / "ca.pem", *words)

    def over_quic(self, node, key, *words):
        peers = dict(peer.split("=") for peer in self.settings(node)["SKEIN_PEERS"].split(","))
        return self.api(f"quic://{peers[str(node)]}", "--client-key", key, *words)

    def add_identities(self, name):
        """A user, a token and a key of this name."""
        self.passwords[name] = os.urandom(16).hex()
        assert self.ask(1, [self.passwords["default"]], "ACL", "SETUSER", name, "on", f">{self.passwords[name]}",
                        f"~{name}:*", "+@all", "-@dangerous") == "OK"
        self.tokens[name] = json.loads(self.admin("api", "create-token", f"name={name}", "role=admin"))
        self.keys[name] = run(OLD, "key", "new", self.dir / f"{name}.key").stdout.strip()
        self.admin("api", "grant-role", f"key={self.keys[name]}", f"name={name}", "role=admin")

    def remove_identities(self, name):
        self.admin("api", "revoke-token", f"id={self.tokens[name]['id']}")
        self.admin("api", "revoke-grant", f"key={self.keys[name]}")
        assert self.ask(1, [self.passwords["default"]], "ACL", "DELUSER", name) == 1

    def admits(self, node, name):
        """For each way of logging in, whether it works."""
        token = self.tokens[name]["token"]
        return [self.ask(node, [name, self.passwords[name]], "SET", f"{name}:key", node) == "OK",
                self.ask(node, [token], "GET", "app:key") == "kept",
                self.over_https(node, "--token", token, "get-key", "key=app:key").stdout.strip() == "kept",
                self.over_quic(node, self.dir / f"{name}.key", "get-key", "key=app:key").stdout.strip() == "kept"]

    def check(self, valid, removed):
        for node in NODES:
            for user in ("default", "app"):
                assert self.ask(node, [user, self.passwords[user]], "GET", "app:key") == "kept", (node, user)
            for name in valid:
                until(lambda node=node, name=name: all(self.admits(node, name)), f"node {node} admits {name}")
                assert self.ask(node, [name, self.passwords[name]], "GET", "app:key").startswith("NOPERM")
            for name in removed:
                until(lambda node=node, name=name: not any(self.admits(node, name)), f"node {node} refuses {name}")
            assert self.over_quic(node, self.folder / "2.secrets/node.key", "get-access").returncode == 0
            assert self.ask(node, None, "GET", "app:key").startswith("NOAUTH")
            assert self.over_https(node, "get-cluster").returncode == 1


def main():
    with Site() as site:
        site.admin("set", "app:key", "kept")
        until(lambda: site.admin("cluster", "members").count("voter") == 3, "all nodes vote")
        for name in ("old", "leaked"):
            site.add_identities(name)
        site.check(["old", "leaked"], [])

        site.restart(3, NEW)
        site.check(["old", "leaked"], [])
        site.restart(3, OLD)
        site.restart(2, NEW)
        site.add_identities("mixed")
        site.remove_identities("leaked")
        site.check(["old", "mixed"], ["leaked"])
        for node in (1, 3):
            site.restart(node, NEW)
            site.check(["old", "mixed"], ["leaked"])

        until(lambda: json.loads(site.admin("api", "get-access"))["logins_required"], "the cluster requires logins")
        site.add_identities("new")
        site.stop(*NODES)
        for node in NODES:
            site.start(node, NEW)
        site.check(["old", "mixed", "new"], ["leaked"])
        assert "logins" not in site.admin("status")


if __name__ == "__main__":
    main()
