#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: curl works with our servers, our client works with nginx and through a proxy, a renewed
certificate is picked up, and idle connections are cheap.

peers_test.py curl|nginx|proxy|renewal|idle EXAMPLES HTTP_FETCH MAKE_CERTIFICATES
"""
import contextlib
import os
import pathlib
import re
import resource
import select
import shutil
import signal
import socket
import socketserver
import ssl
import subprocess
import sys
import tempfile
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import until

part, examples, http_fetch, make_certificates = sys.argv[1:]
os.environ["PATH"] += ":/usr/sbin"
BODY = os.urandom(300_000).hex().encode()
NGINX = """daemon off; master_process off; pid {0}/nginx.pid; error_log stderr;
events {{}}
http {{
  access_log off; gzip on; gzip_types *; absolute_redirect off;
  client_body_temp_path {0}; proxy_temp_path {0}; fastcgi_temp_path {0};
  uwsgi_temp_path {0}; scgi_temp_path {0};
  server {{
    listen 127.0.0.1:{1}; listen 127.0.0.1:{2} http2; listen 127.0.0.1:{3} ssl http2;
    ssl_certificate {0}/server.pem; ssl_certificate_key {0}/server.key; ssl_protocols TLSv1.2;
    root {0}; dav_methods PUT; keepalive_requests 2;
    location /moved {{ return 302 /file; }}
  }}
}}
"""


def expect(got, wanted, what):
    assert got == wanted, f"{what}: got {got[:200]!r}, not {wanted[:200]!r}"
    print("ok:", what)


@contextlib.contextmanager
def example(name, *arguments):
    command = [f"{examples}/{name}", *arguments]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server:
        try:
            yield server, re.search(r"[^ ]*$", server.stdout.readline().strip())[0]
        finally:
            server.terminate()
    assert server.returncode == 0, f"{name} ended with {server.returncode}"


def curl(*arguments, body=None):
    command = ["curl", "-q", "-sS", "--noproxy", "*", "-w", " %{http_version} %{http_code}"]
    if body is not None:
        command += ["--data-binary", "@-"]
    return subprocess.check_output([*command, *arguments], input=body, timeout=60)


def try_server(what, url, version, *options):
    tail = f" {version} 200".encode()
    expect(curl(*options, url + "/"), b"hello" + tail, f"{what}: GET")
    expect(curl(*options, url + "/echo", "-H", "Expect: 100-continue", body=BODY), BODY + tail,
           f"{what}: POST")
    expect(curl(*options, url + "/echo", "-H", "Transfer-Encoding: chunked", body=BODY),
           BODY + tail, f"{what}: POST of unknown length")


def test_curl(folder):
    with example("http_server", "0") as (_, plain):
        try_server("HTTP/1.1", f"http://{plain}", "1.1", "--http1.1")
        try_server("HTTP/2", f"http://{plain}", "2", "--http2-prior-knowledge")
        with example("http_server", f"unix:{folder}/socket"):
            try_server("Unix", "http://x", "1.1", "--unix-socket", f"{folder}/socket")
            with example("http_proxy", "127.0.0.1:0", plain, f"unix:{folder}/socket") as (_, proxy):
                try_server("proxy", f"http://{proxy}", "1.1", "--http1.1")
                try_server("proxy, HTTP/2", f"http://{proxy}", "2",
                           "--http2-prior-knowledge")
        assert not (folder / "socket").exists()
    with example("http_proxy", "127.0.0.1:0", f"unix:{folder}/socket") as (_, proxy):
        expect(curl(f"http://{proxy}/"), b"Bad Gateway\n 1.1 502", "no backend")
    with example("http_server", "0", folder / "server.pem", folder / "server.key") as (_, secure):
        try_server("TLS, HTTP/1.1", f"https://{secure}", "1.1", "--http1.1", "--cacert",
                   folder / "ca.pem")
        expect(curl("--http1.0", "--cacert", folder / "ca.pem", f"https://{secure}/"),
               b"hello 1.1 200", "TLS, HTTP/1.0")
        try_server("TLS, HTTP/2", f"https://{secure}", "2", "--cacert", folder / "ca.pem")
    with example("http_hello", "127.0.0.1:0") as (_, address):
        expect(curl(f"http://{address}/any"), b"hello 1.1 200", "hello world")


def fetch(*arguments, body=b"", **variables):
    own = {name: value for name, value in os.environ.items() if "_proxy" not in name.lower()}
    return subprocess.check_output([http_fetch, *arguments], input=body, timeout=60,
                                   env=own | variables)


def expect_failure(got, error, words, what):
    assert got.startswith(error + b" ") and words in got, f"{what}: got {got[:300]!r}"
    print("ok:", what)


def test_nginx(folder):
    # Bound sockets that do not listen keep other programs off the ports, but let nginx bind them.
    holders = [socket.socket() for _ in range(3)]
    for holder in holders:
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind(("127.0.0.1", 0))
    h1, h2, secure = (holder.getsockname()[1] for holder in holders)
    (folder / "nginx.conf").write_text(NGINX.format(folder, h1, h2, secure))
    with subprocess.Popen(["nginx", "-e", "stderr", "-c", folder / "nginx.conf"]) as nginx:
        try:
            while not (folder / "nginx.pid").exists():
                assert nginx.poll() is None, f"nginx ended with {nginx.returncode}"
                time.sleep(0.01)
            for protocol, url, version in [
                    ("auto", f"http://localhost:{h1}", 11), ("2", f"http://127.0.0.1:{h2}", 20),
                    ("1", f"https://localhost:{secure}", 11),
                    ("auto", f"https://localhost:{secure}", 20)]:
                what = f"nginx, {url.split(':')[0]}, version {version}"
                trust = [folder / "ca.pem"]
                (folder / "file").unlink(missing_ok=True)
                expect(fetch(protocol, "PUT", url + "/file", *trust, body=BODY),
                       b"%d 204\n" % version, f"{what}: PUT")
                expect(fetch(protocol, "GET", url + "/moved", *trust),
                       b"%d 200\n" % version + BODY, f"{what}: redirect, gzip")
                expect(fetch(protocol, "HEAD", url + "/file", *trust), b"%d 200\n" % version,
                       f"{what}: HEAD")
            url = f"https://localhost:{secure}/"
            expect_failure(fetch("auto", "GET", url, folder / "client.pem"), b"EIDENTITY",
                           b"certificate", "an untrusted certificate")
            expect_failure(fetch("tls13", "GET", url, folder / "ca.pem"), b"EPROTO",
                           b"TLS version", "require_tls13")
        finally:
            nginx.kill()


class Proxy(socketserver.StreamRequestHandler):
    """Sends everything to `backend`, whatever host is asked for, and notes the first line."""
    rbufsize = 0
    backend = None
    lines = []

    def handle(self):
        head = b""
        while not head.endswith(b"\r\n\r\n") and (line := self.rfile.readline()):
            head += line
        self.lines.append(head.split(b"\r\n")[0].decode())
        if b"Proxy-Authorization: Basic YW5uOnBAcys=\r\n" not in head:  # ann:p@s+
            self.wfile.write(b"HTTP/1.1 407 No\r\nConnection: close\r\nContent-Length: 0\r\n\r\n")
            return
        with socket.create_connection(self.backend) as far, contextlib.suppress(ConnectionError):
            if head.startswith(b"CONNECT "):
                self.wfile.write(b"HTTP/1.0 200 Connection established\r\n\r\n")
            else:
                far.sendall(head)
            other = {far: self.request, self.request: far}
            while data := (ready := select.select(list(other), [], [])[0][0]).recv(65536):
                other[ready].sendall(data)


def through_proxy(address, line, *arguments, **variables):
    """Returns what the client prints, after checking what the proxy was asked for."""
    Proxy.backend = ("127.0.0.1", int(address.split(":")[1]))
    Proxy.lines.clear()
    got = fetch(*arguments, **variables)
    expect(sorted(set(Proxy.lines)), [line] if line else [], f"the proxy got {line}")
    return got


def test_proxy(folder):
    trust = folder / "ca.pem"
    with (socketserver.ThreadingTCPServer(("127.0.0.1", 0), Proxy) as server,
          example("http_server", "0") as (_, plain),
          example("http_server", "0", folder / "server.pem", folder / "server.key") as (_, secure)):
        threading.Thread(target=server.serve_forever, daemon=True).start()
        anonymous = f"127.0.0.1:{server.server_address[1]}"
        proxy = f"http://ann:p%40s+@{anonymous}/"
        expect(through_proxy(plain, f"GET http://{plain}/?a HTTP/1.1", "auto", "GET",
                             f"http://{plain}?a", HTTP_PROXY=proxy), b"11 200\nhello", "http")
        tunnel = f"CONNECT {secure} HTTP/1.1"
        for protocol, version in ("1", 11), ("auto", 20):
            expect(through_proxy(secure, tunnel, protocol, "GET", f"https://{secure}", trust,
                                 https_proxy=proxy), b"%d 200\nhello" % version, "https")
        expect(through_proxy(plain, f"CONNECT {plain} HTTP/1.1", "2", "GET", f"http://{plain}",
                             http_proxy=proxy), b"20 200\nhello", "HTTP/2 without TLS")
        expect_failure(through_proxy(secure, tunnel, "auto", "GET", f"https://{secure}", trust,
                                     HTTPS_PROXY=anonymous), b"EREFUSED", b"407", "no password")
        for variables in [{"HTTPS_PROXY": proxy}, {"HTTP_PROXY": proxy, "REQUEST_METHOD": "GET"},
                          {"HTTP_PROXY": proxy, "NO_PROXY": "a.test, 127.0.0.0/8"}]:
            expect(through_proxy(plain, None, "auto", "GET", f"http://{plain}", **variables),
                   b"11 200\nhello", f"direct with {list(variables)}")
        socks = f"socks5://{anonymous}"
        expect_failure(fetch("auto", "GET", f"http://{plain}", HTTP_PROXY=socks),
                       b"EINVALID", b"HTTP_PROXY must be", "another kind of proxy")
        for variables in [{"HTTPS_PROXY": socks}, {"HTTP_PROXY": socks, "NO_PROXY": "127.0.0.1"}]:
            expect(fetch("auto", "GET", f"http://{plain}", **variables), b"11 200\nhello",
                   "an unusable proxy that is not needed")
        server.shutdown()


def test_renewal(folder):
    chain, key = folder / "live.pem", folder / "live.key"

    def install(name):
        shutil.copy(folder / f"{name}.pem", chain)
        shutil.copy(folder / f"{name}.key", key)

    def serves(name):
        served = ssl.get_server_certificate(("127.0.0.1", int(address.split(":")[1])))
        wanted = (folder / f"{name}.pem").read_text()
        return ssl.PEM_cert_to_DER_cert(served) == ssl.PEM_cert_to_DER_cert(wanted)

    def await_served(name):
        until(lambda: serves(name), f"{name}.pem is served")

    install("server")
    with example("http_server", "0", chain, key) as (server, address):
        assert serves("server")
        install("client")
        await_served("client")
        install("server")
        server.send_signal(signal.SIGHUP)
        await_served("server")


def resident_bytes(pid):
    text = pathlib.Path(f"/proc/{pid}/smaps_rollup").read_text()
    return 1024 * int(re.search(r"Rss:\s*(\d+)", text)[1])


def test_idle(_):
    count = 400
    request = b"POST /echo HTTP/1.1\r\nHost: a\r\nA: %s\r\nContent-Length: 9000\r\n\r\n%s" % (
        BODY[:6000], BODY[:8997] + b"end")
    with example("http_server", "0") as (server, address), contextlib.ExitStack() as stack:
        sizes = []
        # The first round also pays for what all connections share.
        for _ in range(2):
            for _ in range(count):
                connection = socket.create_connection(("127.0.0.1", int(address.split(":")[1])))
                stack.enter_context(connection).sendall(request)
                answer = b""
                while not answer.endswith(b"end"):
                    piece = connection.recv(65536)
                    assert piece
                    answer += piece
            sizes.append(resident_bytes(server.pid))
        each = (sizes[1] - sizes[0]) / count / 1024
        print(f"an idle connection takes {each:.1f} KiB")
        assert each <= 16 or resource.getpagesize() > 4096


if part in ("curl", "nginx") and not shutil.which(part):
    print(f"SKIP: {part} is missing")
    sys.exit(77)
with tempfile.TemporaryDirectory() as name:
    subprocess.run([make_certificates, name], check=True)
    globals()[f"test_{part}"](pathlib.Path(name))
