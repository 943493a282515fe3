# SPDX-License-Identifier: Apache-2.0
"""The cluster that `skein setup` makes, and a Valkey with the same certificate and password."""

import re
import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any
from urllib.parse import quote

from .servers import DURABLE, NODES, Server, peers, valkey_program
from .session import Session, output


class SecureServer(Server):
    """Node N is on 127.0.0.N. The load logs in as the application's user."""

    def port(self) -> int:
        return int(self.group.base + 1)

    def password(self, user: str) -> str:
        return str((self.group.dir / f"admin/{user}.password").read_text().strip())

    def client(self, node: int = 0) -> Any:
        host = f"127.0.0.{node or self.node()}"
        client = peers.Client(self.port(), host=host, tls_name=host, form=self.group.form,
                              tls=ssl.create_default_context(cafile=self.group.dir / "admin/ca.pem"))
        client("AUTH", self.password("admin"))
        return client

    def node(self) -> int:
        def leader() -> int:
            return next((node for node in NODES if b"raft_role:leader" in self.call("INFO", node=node)), 0)

        return self.fixed_node or int(peers.until(leader, "a node leads"))

    def target(self) -> list[str]:
        return [f"rediss://app:{quote(self.password('app'), safe='')}@127.0.0.{self.node()}:{self.port()}",
                f"--tls-ca={self.group.dir}/admin/ca.pem"]


def make_folder(program: str, group: Any) -> None:
    output(program, "setup", "new", *(f"127.0.0.{node}" for node in NODES), "--context", group.dir / "admin",
           "--client-port", group.base + 1, "--peer-port", group.base + 2, "--http-port", group.base + 3)


@contextmanager
def skein(session: Session, program: str = "") -> Iterator[Server]:
    """Starts the nodes as the systemd unit does."""
    program = program or session.program("skein")
    with peers.Measured(program, 0) as group:
        make_folder(program, group)
        admin = group.dir / "admin"
        output(program, "cluster", "init", "--data", group.data(1), "--node", 1)
        for node in NODES:
            text = (admin / f"{node}.env").read_text()
            text = text.replace(f"/run/credentials/skein@{node}.service/secret_", f"{admin}/{node}.secrets/")
            group.spawn(node, [program, "serve", "--node", node, "--data", group.data(node)],
                        dict(re.findall(r"^(\w+)=(.*)", text, re.MULTILINE)))
        peers.until(lambda: "tolerated: 1" in group.run("status", check=False, cwd=admin).output, "all nodes vote")
        yield SecureServer("Skein", session, group)


@contextmanager
def valkey(session: Session) -> Iterator[Server]:
    program, name = valkey_program(session)
    with peers.Measured("", 0) as group:
        make_folder(session.program("skein"), group)
        server, secrets = SecureServer(name, session, group, 1), group.dir / "admin/1.secrets"
        group.spawn(name, [program, "--bind", "127.0.0.1", "--port", 0, "--tls-port", server.port(), "--dir", group.dir,
                           "--tls-cert-file", secrets / "tls.pem", "--tls-key-file", secrets / "tls.key",
                           "--tls-auth-clients", "no", "--requirepass", server.password("admin"),
                           "--save", "", *DURABLE])
        group.while_running(name, lambda: server.call("PING"), f"{name} answers over TLS")
        server.call("ACL", "SETUSER", "app", "on", ">" + server.password("app"), "~*", "+@all", "-@admin")
        yield server
