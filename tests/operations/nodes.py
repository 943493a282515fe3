# SPDX-License-Identifier: Apache-2.0
"""Real nodes for a test script whose first argument is the program and whose others name cases."""

import os
import random
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import time

SKEIN = os.path.abspath(sys.argv[1])
ENV = {k: v for k, v in os.environ.items() if not k.startswith("SKEIN_")}
ENV["SKEIN_COMMAND_TIMEOUT_MS"] = "50000"  # for busy machines


def until(what, condition, seconds=90):
    end = time.monotonic() + seconds
    while not (result := condition()):
        assert time.monotonic() < end, f"never happened: {what}"
        time.sleep(0.05)
    return result


def skein(*words, status=0):
    done = subprocess.run([SKEIN, *map(str, words)], env=ENV, capture_output=True, text=True, check=False)
    assert done.returncode == status, done
    return done.stdout + done.stderr


def enter_namespaces():
    """Continue with a network and mounts of this test's own, or skip it where that is not allowed."""
    if "IN_NAMESPACES" not in os.environ:
        unshare = ["unshare", "--net", "--mount", *(["--map-root-user"] if os.getuid() else [])]
        if not shutil.which("ip") or subprocess.run([*unshare, "true"], check=False).returncode:
            sys.exit(77)
        os.execvpe(unshare[0], [*unshare, sys.executable, *sys.argv], os.environ | {"IN_NAMESPACES": "1"})
    system("ip link set lo up")


def system(line):
    subprocess.run(line.split(), check=True)


class Nodes:
    """Up to nine nodes, on a loopback address of their own so that the ports are free."""

    def __init__(self):
        self.host = "127." + ".".join(str(random.randint(1, 254)) for _ in range(3))
        self.base = random.randrange(10000, 19000)
        self.peers = self.list_of(1)
        self.running = {}

    def list_of(self, *numbers):
        return ",".join(f"{n}={self.host}:{self.base + 10 + n}" for n in numbers)

    def address(self, *numbers):
        return ",".join(f"{self.host}:{self.base + n}" for n in numbers)

    def start(self, n, *flags, env=None, wrap=(), program=(SKEIN, "serve")):
        words = ["--node", n, "--peers", self.peers, "--data", f"data-{n}", "--listen", self.address(n), *flags]
        with open(f"{n}.log", "ab") as log:
            self.running[n] = subprocess.Popen(
                [*wrap, *program, *map(str, words)], env=ENV | (env or {}), stdout=log, stderr=log
            )
        return self.running[n]

    def stop(self, n):
        self.running[n].terminate()
        assert self.running.pop(n).wait(60) == 0

    def log(self, n):
        with open(f"{n}.log") as file:
            return file.read()

    def ask(self, n, *words):
        """The reply's text, or None for nil and for a node that is not there."""
        parts = [str(word).encode() for word in words]
        request = b"*%d\r\n" % len(parts) + b"".join(b"$%d\r\n%s\r\n" % (len(p), p) for p in parts)
        try:
            with socket.create_connection((self.host, self.base + n), 60) as peer, peer.makefile("rb") as replies:
                peer.sendall(request)
                line = replies.readline().decode().strip()
                if line in ("", "$-1"):
                    return None
                return replies.read(int(line[1:])).decode() if line[0] == "$" else line[1:]
        except OSError:
            return None

    def pipeline(self, n, lines):
        """The replies to inline commands that each answer with one line."""
        with socket.create_connection((self.host, self.base + n), 120) as peer, peer.makefile("rb") as replies:
            peer.sendall("".join(line + "\r\n" for line in lines).encode())
            return [replies.readline().decode().strip() for _ in lines]

    def info(self, n, field):
        lines = (self.ask(n, "info") or "").splitlines()
        return dict(line.split(":", 1) for line in lines if ":" in line).get(field)

    def serving(self, *numbers):
        for n in numbers:
            until(f"node {n} serves", lambda n=n: self.ask(n, "set", "probe", 1) == "OK")


def spread_leaders(nodes):
    """Starts three nodes with 100 keys, each leading some Raft groups. Returns the first group's leader."""
    nodes.peers = nodes.list_of(1, 2, 3)
    for n in (1, 2, 3):
        nodes.start(n, "--groups", 6, "--segment-bytes", "1M")
    nodes.serving(1, 2, 3)
    until("the keys are set", lambda: set(nodes.pipeline(1, [f"SET key:{i} {i}" for i in range(100)])) == {"+OK"})
    assert nodes.ask(1, "del", "probe") == "1"
    until("more than one node leads", lambda: sum(nodes.info(n, "raft_role") == "leader" for n in (1, 2, 3)) > 1)

    def maps():
        return [nodes.ask(n, "cluster", "nodes").splitlines() for n in (1, 2, 3)]

    until("all know each other", lambda: len({(len(lines), lines[0].split()[0]) for lines in maps()}) == 1)
    return int(maps()[0][0].split()[0], 16)


def run(*cases):
    assert set(sys.argv[2:]) <= {case.__name__ for case in cases}, "no such case"
    for case in cases:
        if case.__name__ not in (sys.argv[2:] or [case.__name__]):
            continue
        with tempfile.TemporaryDirectory() as folder:
            os.chdir(folder)
            nodes, begun = Nodes(), time.monotonic()
            try:
                case(nodes)
            except BaseException:
                for name in sorted(name for name in os.listdir() if name.endswith(".log")):
                    print(name, re.sub(r" frames=.*", "", nodes.log(name[:-4]))[-3000:], sep="\n")
                raise
            finally:
                for process in nodes.running.values():
                    process.kill()
                    process.wait()
                os.chdir("/")
        print("ok", case.__name__, f"{time.monotonic() - begun:.1f} s", flush=True)
