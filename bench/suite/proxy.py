# SPDX-License-Identifier: Apache-2.0
"""The example reverse proxy beside nginx, HAProxy and a bare loop."""

import math
import os
import re
import shutil
import statistics
import tempfile
from pathlib import Path

from .session import Failed, Run, Session, Skipped, free_port, median, output, pinned, ratios, spread
from .web import cpu_us, serving

NGINX = """daemon off; master_process off; pid {folder}/{port}.pid; error_log stderr;
events {{ worker_connections 1024; }}
http {{ access_log off; keepalive_requests 1000000000;
  client_body_temp_path {folder}; proxy_temp_path {folder}; fastcgi_temp_path {folder};
  uwsgi_temp_path {folder}; scgi_temp_path {folder};
  {body} }}
"""
BACKEND = "sendfile on; tcp_nopush on; open_file_cache max=8; server {{ listen 127.0.0.1:{port}; root {folder}; }}"
NGINX_PROXY = """upstream backend {{ server 127.0.0.1:{backend}; keepalive 128; keepalive_requests 1000000000; }}
  server {{ listen 127.0.0.1:{port}; location / {{
    proxy_pass http://backend; proxy_http_version 1.1; proxy_buffering off; proxy_buffer_size 64k;
    proxy_buffers 4 64k; proxy_set_header Connection ""; proxy_set_header Host $http_host;
    proxy_set_header X-Forwarded-For $remote_addr; proxy_set_header X-Forwarded-Proto $scheme;
    proxy_set_header X-Forwarded-Host $http_host; }} }}"""
HAPROXY = """global
  nbthread 1
  maxconn 256
  tune.pipesize 262144
defaults
  mode http
  timeout connect 5s
  timeout client 60s
  timeout server 60s
listen proxy
  bind 127.0.0.1:{port}
  option forwardfor
  {splice}
  http-reuse always
  http-request set-header X-Forwarded-Proto http
  http-request set-header X-Forwarded-Host %[req.hdr(host)]
  server backend 127.0.0.1:{backend}
"""
# The name, the size of a response, and the number of connections.
CASES = [("1 KB", 1000, 64), ("30 KB", 30000, 64), ("1 MB", 1000000, 16)]
PEERS = ["nginx", "HAProxy"]


def nginx(folder: Path, port: int, body: str) -> list[object]:
    config = folder / f"{port}.conf"
    config.write_text(NGINX.format(folder=folder, port=port, body=body))
    return ["nginx", "-e", "stderr", "-c", config]


def command_of(session: Session, system: str, folder: Path, port: int, backend: int, size: int) -> list[object]:
    if system == "Skein":
        return [session.program("examples/http_proxy"), f"127.0.0.1:{port}", f"127.0.0.1:{backend}"]
    if system == "bare loop":
        return [session.program("bench/bench_proxy_bare"), port, backend, *["splice"] * (size > 65536)]
    if system == "nginx":
        return nginx(folder, port, NGINX_PROXY.format(port=port, backend=backend))
    config = folder / "haproxy.cfg"
    config.write_text(HAPROXY.format(port=port, backend=backend, splice="option splice-response" * (size > 65536)))
    return ["haproxy", "-db", "-f", config]


def measure(session: Session, system: str, folder: Path, backend: int, size: int, connection_count: int) -> Run:
    port, seconds = free_port(), math.ceil(session.form.seconds)
    with serving(command_of(session, system, folder, port, backend, size), port) as pid:
        before = cpu_us(pid)
        text = output(*pinned(1, "wrk", "-t1", f"-c{connection_count}", f"-d{seconds}s",
                              f"http://127.0.0.1:{port}/{size}"))
        spent = cpu_us(pid) - before
    count = int((re.findall(r"(\d+) requests in", text) or [0])[0])
    if count == 0 or "Non-2xx" in text or re.search(r"(connect|read|write) [1-9]", text):
        raise Failed(f"{system}: requests failed:\n{text}")
    return {"per_sec": count / seconds, "cpu_us": spent / count}


def proxy(session: Session) -> None:
    """Each proxy has one core, keeps its connections to the backend open, and adds the X-Forwarded
    headers. `wrk` and the backend, an nginx that serves a file, share the other core and limit the
    rate, so the CPU time says more. It is the proxy's, with the kernel. nginx does not buffer
    responses, and HAProxy splices the long ones, as Skein does. There are 64 connections for the
    shorter responses, and 16 for the long ones. The bare loop passes bytes between two sockets
    without parsing them, and also splices the long responses."""
    if not shutil.which("haproxy"):
        raise Skipped("HAProxy is not installed")
    rows = session.table("response", "proxy", "requests per second", "CPU us", "Skein's, to it")
    with tempfile.TemporaryDirectory(dir="/tmp") as name:
        folder, backend = Path(name), free_port()
        with serving(nginx(folder, backend, BACKEND.format(port=backend, folder=folder)), backend, core=1):
            for case, size, connection_count in CASES:
                (folder / str(size)).write_bytes(os.urandom(size))
                runs = session.turns(["Skein", *PEERS, "bare loop"],
                                     lambda system: measure(session, system, folder, backend, size, connection_count))
                ours = runs["Skein"]
                for system, own in runs.items():
                    rows.append([case if own is ours else "", system, median(own), median(own, "cpu_us"),
                                 "" if own is ours else spread(ratios(ours, own, "cpu_us"))])
                best = min(PEERS, key=lambda peer: statistics.median(run["cpu_us"] for run in runs[peer]))
                session.target(f"proxy, {case}, CPU per request to the better peer",
                               ratios(ours, runs[best], "cpu_us"), None, 0.6, at_most=True)
