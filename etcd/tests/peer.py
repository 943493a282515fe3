# SPDX-License-Identifier: Apache-2.0
"""Real etcd, its clients, and what the tests beside them share."""
import pathlib
import subprocess
import sys
import tempfile
import unittest

from nodes import ROOT, Cluster, free_port, grpc, until

ALL = {"key": b"\0", "range_end": b"\0"}


def tool(script, *words):
    """The path that a script prints after building or fetching a program. Its status 77 skips the test."""
    done = subprocess.run([ROOT / script, *words], stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode:
        sys.exit(done.returncode)
    return done.stdout.strip()


def endpoints(cluster, scheme=""):
    return ",".join(f"{scheme}127.0.0.1:{client.port}" for client in cluster.clients)


def leader(cluster):
    """The index of the node that leads."""
    def leading():
        statuses = {n: cluster.clients[n].Status() for n in cluster.processes}
        return [n for n, status in statuses.items() if status.leader == status.header.member_id]
    return until(leading)[0]


class Etcd(Cluster):
    def __init__(self, program, count, *flags, credentials=None):
        super().__init__(program, count, credentials=credentials)
        peers = [f"http://127.0.0.1:{free_port()}" for _ in range(count)]
        self.commands = [
            [program, f"--name=n{n}", f"--data-dir={self.dir}/{n}", "--log-level=fatal", "--logger=zap",
             f"--listen-client-urls={url}", f"--advertise-client-urls={url}",
             f"--listen-peer-urls={peers[n]}", f"--initial-advertise-peer-urls={peers[n]}",
             "--initial-cluster=" + ",".join(f"n{m}={peer}" for m, peer in enumerate(peers)), *flags]
            for n, url in enumerate(endpoints(self, "https://" if credentials else "http://").split(","))]

    def close(self):
        for n in list(self.processes):
            self.kill(n)
        super().close()


class Certificates:
    """An authority, and one certificate that is good for servers on loopback and for clients."""

    def __init__(self, folder):
        self.ca, self.cert, self.key = folder / "ca.pem", folder / "app.pem", folder / "app.key"
        signed = ["-CA", "ca.pem", "-CAkey", "ca.key", "-addext", "subjectAltName=IP:127.0.0.1"]
        for name, more in ("ca", []), ("app", signed):
            subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                            "-subj", f"/CN={name}", "-keyout", f"{name}.key", "-out", f"{name}.pem", *more],
                           cwd=folder, check=True, capture_output=True)
        self.credentials = grpc.ssl_channel_credentials(*(path.read_bytes() for path in (self.ca, self.key, self.cert)))

    def flags(self, ca="tls-client-ca", cert="tls-cert", key="tls-key"):
        return f"--{ca}={self.ca}", f"--{cert}={self.cert}", f"--{key}={self.key}"


class Case(unittest.TestCase):
    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))

    def started(self, cluster):
        self.addCleanup(cluster.close)
        cluster.start()
        return cluster

    def spawn(self, *command, **options):
        process = self.enterContext(subprocess.Popen(command, text=True, **options))
        self.addCleanup(process.kill)
        return process
