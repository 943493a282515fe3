# SPDX-License-Identifier: Apache-2.0
"""Real nodes on loopback, for the tests of configuration and telemetry."""
import contextlib
import os
import pathlib
import re
import socket
import subprocess
import tempfile
import time

from ports import free_port

# No setting of the caller's may reach a node, least of all an OTLP endpoint.
ENVIRONMENT = {k: v for k, v in os.environ.items() if not k.startswith(("SKEIN_", "OTEL_"))}


def until(what, condition, seconds=60):
    deadline = time.monotonic() + seconds
    while not (result := condition()):
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.02)
    return result


class Client:
    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=60)
        self.input = self.socket.makefile("rb")

    def call(self, *words):
        self.socket.sendall(b"*%d\r\n" % len(words) + b"".join(
            b"$%d\r\n%s\r\n" % (len(w), w) for w in (str(word).encode() for word in words)))
        return self.reply()

    def reply(self):
        line = self.input.readline().decode().rstrip("\r\n")
        kind, rest = line[:1], line[1:]
        if kind == "*":
            return [self.reply() for _ in range(int(rest))]
        if kind == "$":
            return None if rest == "-1" else self.input.read(int(rest) + 2)[:-2].decode()
        return int(rest) if kind == ":" else rest if kind == "+" else line


class Node:
    def __init__(self, skein, log, arguments, variables=None):
        self.log = log
        with open(log, "w") as file:
            self.process = subprocess.Popen([skein, "serve", *map(str, arguments)], stderr=file,
                                            env={**ENVIRONMENT, **(variables or {})})

    def __enter__(self):
        return self

    def __exit__(self, *error):
        self.process.kill()
        self.process.wait()
        if error[0]:
            print(self.log.read_text()[-4000:])

    def logged(self, pattern):
        def look():
            ended = self.process.poll() is not None
            match = re.search(pattern, self.log.read_text())
            assert match or not ended, f"the node ended without logging {pattern}"
            return match
        return until(pattern, look)

    def client(self):
        return Client(int(self.logged(r"listening.* addr=127\.0\.0\.1:(\d+)").group(1)))

    def stop(self):
        self.process.terminate()
        assert self.process.wait(60) == 0


@contextlib.contextmanager
def cluster(programs, folder, flags=(), variables=None):
    """One node for each program, all serving. The first one leads."""
    peers = ",".join(f"{i + 1}=127.0.0.1:{free_port()}" for i in range(len(programs)))
    with contextlib.ExitStack() as stack:
        nodes = [stack.enter_context(Node(
            program, folder / f"log{i + 1}",
            ["--node", i + 1, "--peers", peers, "--data", folder / f"data{i + 1}", "--listen",
             "127.0.0.1:0", "--segment-bytes", "1M", "--priority", 0 if i else 4, *flags], variables))
            for i, program in enumerate(programs)]
        clients = [node.client() for node in nodes]
        until("a leader", lambda: "role:leader" in clients[0].call("INFO", "skein"))
        for client in clients:
            until("a write", lambda: client.call("SET", "ready", 1) == "OK")  # noqa: B023
        yield nodes


def run_tests(names):
    for name, test in list(names.items()):
        if name.startswith("test_"):
            with tempfile.TemporaryDirectory(prefix="skein-test-") as temporary:
                test(pathlib.Path(temporary))
            print("ok", name, flush=True)
