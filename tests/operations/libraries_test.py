#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: with the settings in docs/store/clients.md, client libraries do not resend a write whose reply
was lost. With their defaults they do, which shows that the test can tell. Installs the libraries."""

import contextlib
import os
import pathlib
import shutil
import socket
import subprocess
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from nodes import main, spread_leaders

HERE = pathlib.Path(__file__).resolve().parent
CACHE = pathlib.Path(os.environ.get("XDG_CACHE_HOME", pathlib.Path.home() / ".cache"), "skein")
REDIS_PY, IOREDIS, GO_REDIS = "redis==8.2.1", "ioredis@6.2.0", "github.com/redis/go-redis/v9@v9.24.1"

if not shutil.which("npm") or not shutil.which("go"):
    sys.exit(77)


def output(*words, **options):
    return subprocess.run([*map(str, words)], check=True, stdout=subprocess.PIPE, text=True, timeout=900, **options).stdout


class Relay:
    """Stands before node 1, and closes the connection in place of the reply to the first INCR."""

    def __init__(self, nodes):
        self.node = (nodes.host, nodes.base + 1)
        self.listener = socket.create_server((nodes.host, 0))
        self.port = self.listener.getsockname()[1]
        self.armed = False
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            client, node, doomed = self.listener.accept()[0], socket.create_connection(self.node), threading.Event()
            threading.Thread(target=self.copy, args=(client, node, doomed, True), daemon=True).start()
            threading.Thread(target=self.copy, args=(node, client, doomed, False), daemon=True).start()

    def copy(self, source, target, doomed, is_request):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                if is_request and self.armed and b"counter" in data:
                    self.armed = False
                    doomed.set()
                elif not is_request and doomed.is_set() and data.endswith(b":1\r\n"):
                    break
                target.sendall(data)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)


def check(nodes, *program, env=None):
    relay = Relay(nodes)
    nodes.start(1, "--advertise", f"{nodes.host}:{relay.port}", "--redis-mode", "both")
    nodes.await_serving(1)
    for mode in ("single", "cluster"):
        for settings, applied in (("default", "2"), ("safe", "1")):
            nodes.ask(1, "del", "counter")
            relay.armed = True
            said = output(*program, nodes.host, relay.port, mode, settings, env=env)
            print(f"  {mode}, {settings}: {said.strip()}")
            assert nodes.ask(1, "get", "counter") == applied
            assert said.startswith("failed:" if settings == "safe" else "2")


def python():
    return output(HERE / "../../tools/python-env", REDIS_PY).strip() + "/python"


def redis_py(nodes):
    check(nodes, python(), HERE / "clients/incr.py")


def ioredis(nodes):
    folder = CACHE / IOREDIS
    if not (folder / "node_modules/ioredis").exists():
        output("npm", "install", "--prefix", folder, "--no-audit", "--no-fund", "--ignore-scripts", IOREDIS)
    check(nodes, "node", HERE / "clients/incr.js", env=os.environ | {"NODE_PATH": str(folder / "node_modules")})


def go_redis(nodes):
    os.mkdir("go")
    shutil.copy(HERE / "clients/incr.go", "go")
    for words in (["mod", "init", "incr"], ["get", GO_REDIS], ["mod", "tidy"], ["build"]):
        output("go", *words, cwd="go")
    check(nodes, "go/incr")


def redis_py_follows_a_failover(nodes):
    master = spread_leaders(nodes)
    output(python(), HERE / "clients/failover.py", nodes.host, nodes.base + master, nodes.processes[master].pid)


main(redis_py, ioredis, go_redis, redis_py_follows_a_failover)
