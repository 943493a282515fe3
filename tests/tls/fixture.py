# SPDX-License-Identifier: Apache-2.0
"""What the TLS tests share: a temporary folder with certificates, a node, a small RESP client."""
import contextlib
import os
import pathlib
import re
import shutil
import socket
import ssl
import subprocess
import sys
import tempfile
import time
import urllib.request

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "support"))
from ports import free_port  # noqa: E402

PATIENCE = 60


def need(*programs):
    for program in programs:
        if not shutil.which(program):
            print(f"SKIP: {program} is not installed")
            sys.exit(77)


def until(condition, what):
    deadline = time.monotonic() + PATIENCE
    while not (result := condition()):
        assert time.monotonic() < deadline, f"gave up waiting for {what}"
        time.sleep(0.02)
    return result


def run(*argv, text="", env=None):
    """The exit status and both outputs together."""
    done = subprocess.run([str(a) for a in argv], input=text, stdout=subprocess.PIPE, text=True,
                          stderr=subprocess.STDOUT, timeout=PATIENCE, check=False, errors="replace",
                          env={**os.environ, **(env or {})})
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


class Node:
    """One node with a plaintext, a TLS and a metrics port."""

    def __init__(self, skein, *flags):
        self.log = pathlib.Path("node.log")
        shutil.rmtree("data", ignore_errors=True)
        with self.log.open("w") as log:
            self.process = subprocess.Popen(
                [skein, "serve", "--node=1", f"--peers=1=127.0.0.1:{free_port()}",
                 "--data=data", "--tick-ms=10", "--segment-bytes=1M", "--listen=127.0.0.1:0",
                 "--metrics=127.0.0.1:0", "--tls-listen=127.0.0.1:0", "--tls-cert=server.pem",
                 "--tls-key=server.key", "--command-timeout-ms=60000", *flags], stderr=log)
        until(lambda: self.port_of("metrics") or self.process.poll() is not None, "the node")
        assert self.process.poll() is None, self.log.read_text()
        self.port, self.tls_port = self.port_of("listening"), self.port_of("TLS port")

    def port_of(self, event):
        found = re.search(event + r".* addr=127\.0\.0\.1:(\d+)", self.log.read_text())
        return found and int(found[1])

    def metric(self, name):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        url = f"http://127.0.0.1:{self.port_of('metrics')}/metrics"
        with opener.open(url, timeout=PATIENCE) as reply:
            return float(re.search(f"^{re.escape(name)} (.*)", reply.read().decode(), re.M)[1])

    def memory_mib(self, field="VmRSS"):
        status = pathlib.Path(f"/proc/{self.process.pid}/status").read_text()
        return int(re.search(field + r":\s*(\d+)", status)[1]) / 1024

    def __enter__(self):
        return self

    def __exit__(self, failure, *_):
        self.process.terminate()
        try:
            status = self.process.wait(PATIENCE)
        finally:
            self.process.kill()
        if failure or status != 0:
            print(self.log.read_text()[-3000:])
        assert failure or status == 0


def client_context(ca="ca.pem"):
    return ssl.create_default_context(cafile=ca)


class Client:
    """Replies are text ("+OK", "-ERR ...", ":1", a bulk string), lists, None, or "closed"."""

    def __init__(self, port, context=None):
        self.socket = socket.create_connection(("127.0.0.1", port), PATIENCE)
        if context:
            self.socket = context.wrap_socket(self.socket, server_hostname="localhost")
        self.input = self.socket.makefile("rb")

    def send(self, *commands):
        self.socket.sendall(b"".join(
            b"*%d\r\n" % len(command)
            + b"".join(b"$%d\r\n%s\r\n" % (len(w.encode()), w.encode()) for w in command)
            for command in commands))

    def reply(self):
        try:
            line = self.input.readline().decode().rstrip("\r\n")
        except (ConnectionError, ssl.SSLEOFError):
            line = ""
        if not line:
            return "closed"
        if line in ("$-1", "*-1", "_"):
            return None
        if line[0] in "$=":
            return self.input.read(int(line[1:]) + 2)[:-2].decode()
        if line[0] in "*%":
            return [self.reply() for _ in range(int(line[1:]) * (2 if line[0] == "%" else 1))]
        return line

    def __call__(self, *words):
        self.send(words)
        return self.reply()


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
