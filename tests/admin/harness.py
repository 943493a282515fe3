# SPDX-License-Identifier: Apache-2.0
"""Real nodes on loopback, and plain clients of their three ports."""
import base64
import collections
import http.client
import json
import os
import pathlib
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "support"))
from ports import reserve_ports  # noqa: E402

PATIENCE = 60
PIP_PACKAGES = ["schemathesis==4.32.5", "playwright==1.66.1"]
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("SKEIN_")}


class Answer(collections.namedtuple("Answer", "status body headers")):
    @property
    def json(self):
        return json.loads(self.body)


def until(condition, what):
    """Waits for a true result of `condition`, and returns it."""
    deadline = time.monotonic() + PATIENCE
    while True:
        try:
            if result := condition():
                return result
        except (ConnectionError, http.client.HTTPException) as error:
            result = error
        assert time.monotonic() < deadline, f"gave up waiting until {what}: {result!r}"
        time.sleep(0.03)


def bearer(token):
    return {"Authorization": f"Bearer {token}"} if token else {}


def basic(user, password):
    return {"Authorization": "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()}


class Resp:
    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port), PATIENCE)
        self.file = self.socket.makefile("rb")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.file.close()
        self.socket.close()

    def __call__(self, *words):
        """The reply as text, with its first byte unless it is a bulk string."""
        data = [word if isinstance(word, bytes) else str(word).encode() for word in words]
        self.socket.sendall(b"*%d\r\n" % len(data) +
                            b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in data))
        return self.read()

    def read(self):
        line = self.file.readline().decode().rstrip("\r\n")
        if line[:1] == "$" and line != "$-1":
            return self.file.read(int(line[1:]) + 2)[:-2].decode("latin-1")
        if line[:1] == "*":
            return " ".join(self.read() for _ in range(int(line[1:])))
        return line


class Cluster:
    def __init__(self, skein, count, *flags, keyed=True, node_flags=None):
        self.skein, self.count, self.flags, self.keyed = str(skein), count, flags, keyed
        self.base, self.lock = reserve_ports()
        self.dir = pathlib.Path(tempfile.mkdtemp(prefix="skein-admin-"))
        self.processes, self.keys, self.node_flags = {}, {}, node_flags or {}

    def __enter__(self):
        try:
            for node in range(1, self.count + 1):
                self.start(node, *self.node_flags.get(node, []))
            for node in self.processes:
                self.await_ready(node)
        except BaseException as error:
            self.__exit__(type(error))
            raise
        return self

    def __exit__(self, failure, *_):
        codes = {node: self.stop(node, signal.SIGKILL if failure else signal.SIGTERM)
                 for node in list(self.processes)}
        if failure or any(codes.values()):
            for log in sorted(self.dir.glob("*.log")):
                print(f"---- {log.name}", *log.read_text(errors="replace").splitlines()[-25:], sep="\n")
        shutil.rmtree(self.dir)
        os.close(self.lock)
        assert failure or not any(codes.values()), f"exit codes: {codes}"

    def key(self, name):
        """The public key in `key_file(name)`, which is made on first use."""
        if name not in self.keys:
            self.keys[name] = self.run("key", "new", self.key_file(name)).stdout.strip()
        return self.keys[name]

    def key_file(self, name):
        return str(self.dir / f"{name}.key")

    def peer(self, node):
        return (f"{self.key(node)}@" if self.keyed else "") + f"127.0.0.1:{self.base + 100 + node}"

    def url(self, node):
        return f"http://127.0.0.1:{self.base + 200 + node}"

    def quic(self, node):
        return f"quic://{self.peer(node)}"

    def resp(self, node):
        return Resp(self.base + node)

    def server(self):
        return [self.skein, "serve"]

    def http_flags(self, node):
        return ["--http", str(self.base + 200 + node)]

    def start(self, node, *flags):
        peers = ",".join(f"{n}={self.peer(n)}" for n in sorted({*range(1, self.count + 1), node}))
        with open(self.dir / f"{node}.log", "ab") as log:
            self.processes[node] = subprocess.Popen(
                [*self.server(), "--node", str(node), "--peers", peers,
                 "--data", self.dir / str(node), "--listen", f"127.0.0.1:{self.base + node}",
                 *self.http_flags(node), "--segment-bytes", "1M",
                 "--command-timeout-ms", "20000", *(["--key", self.key_file(node)] * self.keyed),
                 *self.flags, *flags], stderr=log, env=ENVIRONMENT)

    def stop(self, node, how=signal.SIGKILL):
        process = self.processes.pop(node)
        process.send_signal(how)
        return process.wait(PATIENCE)

    def log(self, node):
        return (self.dir / f"{node}.log").read_text(errors="replace")

    def await_ready(self, node):
        until(lambda: self.http(node, "GET", "/readyz").status == 200, f"node {node} is ready")

    def run(self, *words, check=True, stdin=""):
        done = subprocess.run([self.skein, *map(str, words)], capture_output=True, input=stdin,
                              encoding="utf-8", errors="replace", timeout=2 * PATIENCE,
                              env=ENVIRONMENT, check=False)
        assert not check or done.returncode == 0, (words, done.returncode, done.stdout, done.stderr)
        return done

    def http(self, node, method, path, body=None, headers=None):
        connection = http.client.HTTPConnection("127.0.0.1", self.base + 200 + node, PATIENCE)
        try:
            data = json.dumps(body) if isinstance(body, dict) else body
            connection.request(method, path, data, headers or {})
            response = connection.getresponse()
            return Answer(response.status, response.read(), response.headers)
        finally:
            connection.close()

    def api(self, node, method, path, body=None, headers=None):
        """The JSON of a request that must succeed. It is repeated while nothing was changed."""
        def attempt():
            answer = self.http(node, method, f"/api/v1/{path}", body, headers)
            return answer.status != 503 and answer
        answer = until(attempt, f"{method} {path} is served")
        assert answer.status < 300, (method, path, answer)
        return answer.json if answer.headers["Content-Type"] == "application/json" else answer.body

    def leader(self, node=1, headers=None):
        return until(lambda: self.api(node, "GET", "cluster", headers=headers)["leader"], "one leads")


class Discovered(Cluster):
    """`count` founders that find each other by gossip. A node that starts later is a standby."""

    def gossip(self, node):
        return f"127.0.0.1:{self.base + 150 + node}"

    def start(self, node, *flags):
        secret = self.dir / "secret"
        if not secret.exists():
            secret.touch(0o600)
            secret.write_text(os.urandom(32).hex())
        with open(self.dir / f"{node}.log", "ab") as log:
            self.processes[node] = subprocess.Popen(
                [self.skein, "serve", "--discover", f"seeds:{self.gossip(1)}", "--gossip", self.gossip(node),
                 "--expect", str(self.count), "--secret-file", secret, "--data", self.dir / str(node),
                 "--peer-listen", f"127.0.0.1:{self.base + 100 + node}", "--segment-bytes", "1M",
                 "--listen", f"127.0.0.1:{self.base + node}", "--http", str(self.base + 200 + node),
                 *self.flags, *flags], stderr=log, env=ENVIRONMENT)
