# SPDX-License-Identifier: Apache-2.0
"""For tests: a small Redis client, and Skein nodes and a redis-server on ports of their own."""
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time

from support.ports import reserve_ports


class Error(str):
    """An error reply."""


class Client:
    """Replies are ints, bytes, None, Error, or (kind, value) for the types of RESP3 and "+"."""

    def __init__(self, port, resp3=False):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=90)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.stream = self.socket.makefile("rb")
        if resp3:
            self.call("HELLO", 3)

    def send(self, *commands):
        data = []
        for words in commands:
            data.append(b"*%d\r\n" % len(words))
            for word in words:
                word = word if isinstance(word, bytes) else str(word).encode()
                data.append(b"$%d\r\n%s\r\n" % (len(word), word))
        self.socket.sendall(b"".join(data))

    def reply(self):
        line = self.stream.readline()
        if not line.endswith(b"\r\n"):
            raise ConnectionError("the connection ended")
        kind, rest = chr(line[0]), line[1:-2]
        if kind == "_" or (kind == "$" and rest == b"-1"):
            return None
        if kind == "*" and rest == b"-1":
            return ("*", None)
        if kind in "$=":
            return self.stream.read(int(rest) + 2)[:-2]
        if kind in "*~%>":
            items = [self.reply() for _ in range(int(rest) * (2 if kind == "%" else 1))]
            return items if kind == "*" else (kind, items)
        if kind == "-":
            return Error(rest.decode("latin-1"))
        return int(rest) if kind == ":" else (kind, rest)

    def call(self, *words):
        self.send(words)
        return self.reply()

    def info(self, field):
        text = self.call("INFO", "everything").decode()
        return dict(line.split(":", 1) for line in text.splitlines() if ":" in line)[field]

    def close(self):
        self.stream.close()
        self.socket.close()


OK = ("+", b"OK")


def until(condition, what):
    """Waits until the condition holds, and returns its value."""
    deadline = time.monotonic() + 90
    while time.monotonic() < deadline:
        try:
            value = condition()
            if value:
                return value
        except OSError:
            pass
        time.sleep(0.01)
    raise AssertionError("timed out waiting until " + what)


class Servers:
    """Starts `count` nodes, numbered from 1, and ends everything that it started."""

    def __init__(self, skein, count=1, flags=(), small=True):
        self.skein, self.count, self.flags = os.path.abspath(skein), count, list(flags)
        if small:
            self.flags += ["--command-timeout-ms", "60000", "--segment-bytes", "4M"]
        self.directory = tempfile.mkdtemp()
        self.base, self.lock = reserve_ports()
        self.processes = {}

    def __enter__(self):
        signal.signal(signal.SIGTERM, lambda *_: sys.exit("FAULT: terminated"))
        try:
            for node in range(1, self.count + 1):
                self.start(node)
            for node in range(1, self.count + 1):
                self.await_node(node)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        for name in list(self.processes):
            self.kill(name)
        shutil.rmtree(self.directory)
        os.close(self.lock)

    def spawn(self, name, arguments):
        with open(f"{self.directory}/{name}.log", "ab") as log:
            self.processes[name] = subprocess.Popen(
                arguments, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def start(self, node):
        peers = ",".join(f"{n}=127.0.0.1:{self.base + 100 + n}" for n in range(1, self.count + 1))
        self.spawn(node, [self.skein, "serve", "--node", str(node), "--peers", peers, "--listen",
                          f"127.0.0.1:{self.base + node}", "--data", f"{self.directory}/{node}",
                          *(["--tick-ms", "10"] if self.count == 1 else []), *self.flags])

    def await_node(self, node):
        until(lambda: self.client(node).call("DEL", "nothing") == 0, f"node {node} serves")

    def kill(self, name):
        process = self.processes.pop(name)
        process.kill()
        process.wait()

    def client(self, node=1, resp3=False):
        return Client(self.base + node, resp3)

    def leader(self):
        def leading():
            nodes = [n for n in self.processes if n != "redis"]
            return next((n for n in nodes if self.client(n).info("raft_role") == "leader"), None)
        return until(leading, "a node leads")

    def start_redis(self, program, *flags):
        """Returns its number for client()."""
        self.spawn("redis", [program, "--port", str(self.base + 200), "--bind", "127.0.0.1",
                             "--save", "", "--dir", self.directory, *flags])
        until(lambda: self.client(200).call("PING") == ("+", b"PONG"), "redis-server answers")
        return 200
