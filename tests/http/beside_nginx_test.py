#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the same quick, slow, streaming and abandoned requests go through Skein's proxy and through
nginx, while their backend restarts. Once it is back, Skein fails no request for a healthy route, and
in the end it leaves no request open at the backend.

    beside_nginx_test.py HTTP_GATEWAY
"""
import collections
import contextlib
import http.client
import http.server
import os
import pathlib
import select
import shutil
import socket
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import PATIENCE, Sandbox, until
from harness.web import request

TIMEOUT_S = 6
SLOW_COUNT = 25  # more timeouts in a row than a circuit breaker takes
NGINX = """daemon off; master_process off; pid {0}/nginx.pid; error_log stderr crit;
events {{ worker_connections 900; }}
http {{
  access_log off; client_body_temp_path {0}; proxy_temp_path {0}; fastcgi_temp_path {0};
  uwsgi_temp_path {0}; scgi_temp_path {0};
  upstream backend {{ server 127.0.0.1:{2}; keepalive 16; }}
  server {{
    listen 127.0.0.1:{1};
    location / {{
      proxy_pass http://backend; proxy_http_version 1.1; proxy_set_header Connection "";
      proxy_buffering off; proxy_read_timeout {3}s;
    }}
  }}
}}
"""


class Backend(http.server.BaseHTTPRequestHandler):
    """/slow never answers, and /events goes quiet. Both end when the proxy closes the connection."""
    protocol_version = "HTTP/1.1"
    held = []

    def log_message(self, *_):
        pass

    def do_GET(self):
        if self.path in ("/quick", "/held"):
            body = str(len(self.held)).encode()
            self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))
            return
        self.close_connection = True
        self.held.append(None)
        with contextlib.suppress(OSError):
            if self.path == "/events":
                self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\ndata: a\n\n")
            self.rfile.read()
        self.held.pop()


class Clients:
    """Counts outcomes by the phase in which their request began."""

    def __init__(self, port):
        self.port, self.phase, self.stopped = port, "before", threading.Event()
        self.seen = collections.defaultdict(list)
        kinds = [self.quick] * 3 + [self.slow] * SLOW_COUNT + [self.events] * 4 + [self.abandon]
        self.threads = [threading.Thread(target=self.repeat, args=[kind], daemon=True) for kind in kinds]
        for thread in self.threads:
            thread.start()

    def repeat(self, kind):
        while not self.stopped.wait(0.1):
            seen = self.seen[self.phase, kind.__name__]
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, PATIENCE)) as connection:
                try:
                    kind(connection, seen)
                except (OSError, http.client.HTTPException) as error:
                    seen.append(repr(error))

    def quick(self, connection, seen):
        for _ in range(3):
            connection.request("GET", "/quick")
            response = connection.getresponse()
            response.read()
            seen.append(response.status)

    def wait_for(self, sock):
        """Returns False if the test ends before anything arrives."""
        while not select.select([sock], [], [], 0.2)[0]:
            if self.stopped.is_set():
                return False
        return True

    def slow(self, connection, seen):
        connection.request("GET", "/slow")
        if self.wait_for(connection.sock):
            seen.append(connection.getresponse().status)

    def events(self, connection, seen):
        connection.request("GET", "/events")
        with connection.sock.dup() as sock, connection.getresponse() as response:
            seen.append(response.status)
            while response.status == 200 and self.wait_for(sock) and sock.recv(4096) not in (b"", b"0\r\n\r\n"):
                pass

    def abandon(self, connection, seen):
        connection.request("GET", "/slow")
        seen.append("left")

    def count(self, phase, kind, outcome):
        return self.seen[phase, kind].count(outcome)

    def stop(self):
        self.stopped.set()
        for thread in self.threads:
            thread.join()


def listen(box, name, command, port):
    box.spawn(name, command)
    box.while_running(name, lambda: socket.create_connection(("127.0.0.1", port)).close() is None, f"{name} listens")


def main(box):
    ports, backend_port = {"Skein": box.base, "nginx": box.base + 1}, box.base + 2
    backend = [sys.executable, SCRIPT, "backend", str(backend_port)]
    (box.dir / "nginx.conf").write_text(NGINX.format(box.dir, ports["nginx"], backend_port, TIMEOUT_S))
    listen(box, "backend", backend, backend_port)
    listen(box, "nginx", ["nginx", "-e", "stderr", "-c", box.dir / "nginx.conf"], ports["nginx"])
    listen(box, "Skein", [PROGRAM, f"127.0.0.1:{ports['Skein']}", f"http://127.0.0.1:{backend_port}",
                          str(1000 * TIMEOUT_S)], ports["Skein"])
    clients = {name: Clients(port) for name, port in ports.items()}

    def begin(phase):
        for one in clients.values():
            one.phase = phase

    def await_count(phase, kind, outcome, count):
        until(lambda: all(one.count(phase, kind, outcome) >= count for one in clients.values()),
              f"{count} {kind} requests {phase} the restart get {outcome}")

    await_count("before", "quick", 200, 10)
    await_count("before", "events", 200, 4)
    box.kill("backend")
    begin("during")
    await_count("during", "quick", 502, 45)
    listen(box, "restarted", backend, backend_port)
    begin("after")
    until(lambda: all(one.count("after", "slow", 504) + one.count("during", "slow", 504) >= SLOW_COUNT
                      for one in clients.values()), "the slow requests time out")
    await_count("after", "quick", 200, clients["Skein"].count("after", "quick", 200) + 30)
    failures = {}
    for name, one in clients.items():
        one.stop()
        healthy = one.seen["after", "quick"] + one.seen["after", "events"]
        failures[name] = [outcome for outcome in healthy if outcome != 200]
        print(f"{name} failed {len(failures[name])} of {len(healthy)} requests for healthy routes after the restart")
    assert not failures["Skein"], failures
    # The event streams would otherwise stay for an hour.
    until(lambda: request("127.0.0.1", backend_port, "GET", "/held").body == b"0", "no request is left open")
    box.stop("Skein")


if sys.argv[1] == "backend":
    http.server.ThreadingHTTPServer.request_queue_size = 512
    http.server.ThreadingHTTPServer(("127.0.0.1", int(sys.argv[2])), Backend).serve_forever()
SCRIPT, PROGRAM = os.path.abspath(__file__), os.path.abspath(sys.argv[1])
os.environ["PATH"] += ":/usr/sbin"
if not shutil.which("nginx"):
    print("SKIP: nginx is missing")
    sys.exit(77)
with Sandbox() as sandbox:
    main(sandbox)
