#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the HTTP and gRPC clients lose no request and repeat none through an nginx that ends its
connections every few requests and is reloaded again and again. `skein bench` speaks gRPC over TLS.

reload_test.py HTTP_TRAFFIC MAKE_CERTIFICATES SKEIN
"""
import contextlib
import os
import pathlib
import select
import shutil
import signal
import socket
import subprocess
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import until

traffic, make_certificates, skein = sys.argv[1:]
os.environ["PATH"] += ":/usr/sbin"
RELOAD_COUNT = 6
CALLER_COUNT = 30
# TLS is 1.2 on both sides of nginx, as it is by default before 1.23.4. Requests stay in memory,
# because the workers of root's nginx cannot write to the folder.
NGINX = """daemon off; pid {folder}/nginx.pid; error_log {folder}/error.log notice;
events {{}}
http {{
  access_log off; keepalive_requests 200;
  client_body_temp_path {folder}/t; proxy_temp_path {folder}/t; fastcgi_temp_path {folder}/t;
  uwsgi_temp_path {folder}/t; scgi_temp_path {folder}/t;
  ssl_certificate {folder}/server.pem; ssl_certificate_key {folder}/server.key;
  ssl_protocols TLSv1.2; proxy_ssl_protocols TLSv1.2; grpc_ssl_protocols TLSv1.2;
  upstream web {{ server {backend}; keepalive 64; }}
  upstream rpc {{ server {backend}; keepalive 64; }}
  server {{
    listen 127.0.0.1:{ports[0]}; listen 127.0.0.1:{ports[1]} http2;
    listen 127.0.0.1:{ports[2]} ssl http2; listen unix:{folder}/socket http2;
    location / {{ proxy_pass https://web; proxy_http_version 1.1; proxy_set_header Connection ""; }}
    location /t.T/ {{ grpc_pass grpcs://rpc; }}
  }}
}}
"""


@contextlib.contextmanager
def running(*command, **options):
    """SIGTERM makes nginx end its workers too."""
    with subprocess.Popen(command, **options) as process:
        try:
            yield process
        finally:
            process.terminate()


def await_progress(client):
    """Waits for requests that were made from now on."""
    while select.select([client.stdout], [], [], 0)[0]:
        assert client.stdout.readline() == b"progress\n"
    assert client.stdout.readline() == b"progress\n"


def run(folder, ports, mode, where, *trust):
    stop, log = folder / "stop", folder / "error.log"
    for leftover in stop, log, folder / "socket":
        leftover.unlink(missing_ok=True)
    with contextlib.ExitStack() as stack:
        server = stack.enter_context(running(
            traffic, "serve", "127.0.0.1:0", folder / "server.pem", folder / "server.key",
            stdout=subprocess.PIPE, text=True))
        backend = server.stdout.readline().split()[-1]
        (folder / "nginx.conf").write_text(NGINX.format(folder=folder, backend=backend, ports=ports))
        nginx = stack.enter_context(running("nginx", "-e", log, "-c", folder / "nginx.conf"))
        until(lambda: (folder / "nginx.pid").exists() or nginx.poll() is not None, "nginx runs")
        assert nginx.poll() is None, log.read_text()
        client = stack.enter_context(running(traffic, mode, where, stop, *trust,
                                             stdout=subprocess.PIPE, bufsize=0))
        for count in range(1, RELOAD_COUNT + 1):
            await_progress(client)
            nginx.send_signal(signal.SIGHUP)
            until(lambda n=count: log.read_text().count("exited with code 0") >= n,
                  "the old worker has ended")
        await_progress(client)
        stop.touch()
        done, failed, wrong = map(int, client.stdout.read().splitlines()[-1].split())
        assert client.wait(120) == 0
    print(f"{mode} {where}: {done} requests, {failed} failed, {wrong} wrong")
    # A POST on HTTP/1.1 may cross nginx's closing of its connection, and must then not be repeated.
    assert wrong == 0 and failed <= (RELOAD_COUNT * CALLER_COUNT if mode == "post" else 0)
    assert server.returncode == 0


def bench(folder):
    (folder / "request").write_bytes(bytes(4))
    with running(traffic, "serve", "127.0.0.1:0", folder / "server.pem", folder / "server.key",
                 stdout=subprocess.PIPE, text=True) as server:
        command = [skein, "bench", f"grpcs://{server.stdout.readline().split()[-1]}/t.T/Unary",
                   "--data-file", folder / "request", "--connections", "1", "--rate", "10",
                   "--duration-ms", "200"]
        subprocess.run([*command, "--tls-ca", folder / "ca.pem"], check=True)
        refused = subprocess.run(command, capture_output=True, text=True, check=False)
        assert refused.returncode == 1 and "certificate" in refused.stderr, refused


def main(folder):
    subprocess.run([make_certificates, folder], check=True)
    # Bound sockets that do not listen keep other programs off the ports, but let nginx bind them.
    holders = [socket.socket() for _ in range(3)]
    for holder in holders:
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind(("127.0.0.1", 0))
    h1, h2, secure = ports = [holder.getsockname()[1] for holder in holders]
    trust = folder / "ca.pem"
    bench(folder)
    run(folder, ports, "get", f"http://127.0.0.1:{h1}/")
    run(folder, ports, "get", f"https://127.0.0.1:{secure}/", trust)
    run(folder, ports, "post", f"http://127.0.0.1:{h1}/")
    run(folder, ports, "post2", f"https://127.0.0.1:{secure}/", trust)
    run(folder, ports, "unary", f"dns:///127.0.0.1:{h2}")
    run(folder, ports, "unary", f"unix://{folder}/socket")
    run(folder, ports, "stream", f"127.0.0.1:{h2}")
    run(folder, ports, "stream", f"127.0.0.1:{secure}", trust)


if not shutil.which("nginx"):
    print("SKIP: nginx is missing")
    sys.exit(77)
with tempfile.TemporaryDirectory() as name:
    main(pathlib.Path(name))
