# SPDX-License-Identifier: Apache-2.0
"""What the TLS tests share: a temporary folder with certificates, and a node that uses them."""
import contextlib
import os
import pathlib
import re
import ssl
import subprocess
import tempfile

from harness import ENVIRONMENT, PATIENCE, Cluster, until


def run(*argv, text="", env=None):
    """The exit status and both outputs together."""
    done = subprocess.run([str(a) for a in argv], input=text, stdout=subprocess.PIPE, text=True,
                          stderr=subprocess.STDOUT, timeout=PATIENCE, check=False, errors="replace",
                          env={**ENVIRONMENT, **(env or {})})
    return done.returncode, done.stdout


def expect(result, status, *patterns):
    assert status in (None, result[0]), result
    for pattern in patterns:
        assert re.search(pattern, result[1]), (pattern, result)


@contextlib.contextmanager
def workspace(make_certificates):
    """Changes into a new folder that holds ca.pem, server.* and client.*, and other/ with more."""
    with tempfile.TemporaryDirectory() as folder:
        os.chdir(folder)
        os.mkdir("other")
        for target in (".", "other"):
            subprocess.run([make_certificates, target], check=True)
        yield


class Node(Cluster):
    """One node with a plaintext, a TLS and a metrics port."""

    def __init__(self, skein, *flags):
        super().__init__(skein, 1, "--tick-ms=10", "--command-timeout-ms=60000", "--tls-cert=server.pem",
                         "--tls-key=server.key", *flags, http=False)
        self.port, self.tls_port = self.base + 1, self.base + 50

    def defaults(self, node):
        return super().defaults(node) | {"--tls-listen": f"{self.host}:{self.tls_port}",
                                         "--metrics": self.url(node).removeprefix("http://")}

    def is_ready(self, node):
        return self.http(node, "GET", "/metrics") and "listening" in self.log(node)


def client_context(ca="ca.pem"):
    return ssl.create_default_context(cafile=ca)


@contextlib.contextmanager
def background(*argv, ready):
    """Runs a server until the block ends. Yields its process, the first group of the pattern @ready
    in its output, and a function that returns its output so far."""
    with tempfile.NamedTemporaryFile(dir=".") as log:
        process = subprocess.Popen([str(a) for a in argv], stdin=subprocess.PIPE, stdout=log,
                                   stderr=log)

        def output():
            return pathlib.Path(log.name).read_text(errors="replace")

        try:
            until(lambda: re.search(ready, output()) or process.poll() is not None, argv[0])
            found = re.search(ready, output())
            assert found, output()
            yield process, found[found.lastindex or 0], output
        finally:
            process.terminate()
            process.communicate(timeout=PATIENCE)
