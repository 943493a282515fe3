# SPDX-License-Identifier: Apache-2.0
"""The rows of HTTP, TLS, WebSocket and gRPC."""

import gzip
import json
import random
import re
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from functools import partial

from ..session import Failed, output, status_bytes
from .libraries import KB, MB
from .sides import SETTLE_SECONDS, SITE_COUNT, Bench, Command, Listener, Row, Turn, cpu_of, repeating, start_of, under

# Debian's settings for files, with the cipher and the level of gzip that Skein uses.
NGINX = """daemon off; master_process off; pid {own}/nginx.pid; error_log stderr;
events {{ worker_connections {connections}; }}
http {{ access_log off; sendfile on; tcp_nopush on; keepalive_requests 1000000000; root {folder};
  client_body_temp_path {own}; proxy_temp_path {own}; fastcgi_temp_path {own}; uwsgi_temp_path {own}; scgi_temp_path {own};
  types {{ application/json json; }} gzip_types application/json; gzip_comp_level 4;
  ssl_protocols TLSv1.3; ssl_prefer_server_ciphers on; ssl_conf_command Ciphersuites TLS_AES_128_GCM_SHA256;
  server {{ listen 127.0.0.1:{port} backlog=4096 {tls}; server_name localhost; {more}
    location = /hello {{ return 200 hello; }}
    location = /v1/traces {{ return 200; }}
    location = /logged {{ access_log {own}/access; return 200 hello; }}
    location /proxied/ {{ alias {folder}/site/; }}
    location /site/packed/ {{ gzip_static on; }}
    location /gzip/ {{ alias {folder}/site/; gzip on; }} }}
  {sites} }}
"""
NGINX_UPSTREAM = "upstream backend {{ server {}; keepalive 128; keepalive_requests 1000000000; }}"
NGINX_PROXY = """location ~ ^/proxied/ { proxy_pass http://backend; proxy_http_version 1.1; proxy_buffering off;
  proxy_buffer_size 64k; proxy_buffers 4 64k; proxy_set_header Connection ""; proxy_set_header X-Forwarded-For $remote_addr; }"""
SPARE_CONNECTION_COUNT = 1000  # of nginx, which allocates its table of connections at the start
PROXIED_SIZES = 10 * KB, 30 * KB, 100 * KB
FILE_SIZES = KB, 100 * KB, 10 * MB, 100 * MB
JSON_SIZES = 2 * KB, 100 * KB, MB
PACKED_COUNTS = 200, 2000
GZIP = "-H", "accept-encoding: gzip"
VERSIONS: dict[str, list[str]] = {"HTTP/1.1": ["--h1"], "HTTP/2": []}
BOUNDARY = b"0123456789-a-boundary"

Start = Callable[[], AbstractContextManager[Listener]]
Load = Callable[[Listener], AbstractContextManager[Turn]]


def skein(bench: Bench, kind: str = "", routes: int = 0, sites: int = 0, collector: Start | None = None,
          backend: Start | None = None) -> AbstractContextManager[Listener]:
    env = {"BACKEND": f"http://{bench.shared('backend', backend).address}"} if backend else {}
    if collector:
        env = {"OTEL_EXPORTER_OTLP_ENDPOINT": f"http://{bench.shared('collector', collector).address}", "OTEL_METRICS_EXPORTER": "none"}
    return bench.serving(lambda port: [bench.program("web"), f"127.0.0.1:{port}", routes, *([kind, sites] if kind else [])], env)


def nginx(bench: Bench, kind: str = "", routes: int = 0, sites: int = 0, connections: int = 10_000,
          backend: Start | None = None) -> AbstractContextManager[Listener]:
    folder = bench.session.folder
    upstream = NGINX_UPSTREAM.format(bench.shared("backend", backend).address) if backend else ""

    def certificate(name: str) -> str:
        return f"ssl_certificate {folder}/{name}.pem; ssl_certificate_key {folder}/{name}.key;\n"

    def command(port: int) -> Command:
        pages = "".join(f"location = /pages/{n} {{ return 200 hello; }}\n" for n in range(routes))
        others = "".join(f"server {{ listen 127.0.0.1:{port}; server_name site{n}.test; {certificate(f'site{n}')} }}" for n in range(sites))
        text = NGINX.format(own=folder / f"nginx-{port}", folder=folder, port=port, sites=others + upstream,
                            connections=connections + SPARE_CONNECTION_COUNT, tls="ssl http2" if kind else "",
                            more=pages + (kind and certificate(kind)) + (upstream and NGINX_PROXY))
        return ["nginx", "-e", "stderr", "-c", bench.file(f"nginx-{port}/config", text.encode())]
    return bench.serving(command)


def go(bench: Bench, service: str, *kind: str) -> AbstractContextManager[Listener]:
    return bench.serving(lambda port: [bench.program("go"), service, f"127.0.0.1:{port}", *kind])


def orders(size: int) -> bytes:
    draw = random.Random(size).randrange
    return json.dumps([{"id": draw(10**5), "customer": f"The customer {draw(10**9)}", "total": draw(10**5) / 100,
                        "labels": ["gift", "express"]} for _ in range(size // 100)]).encode()


@contextmanager
def site(bench: Bench) -> Iterator[None]:
    for size in *bench.sizes(*FILE_SIZES), *PROXIED_SIZES:
        bench.file(f"site/{size}", random.randbytes(size))
    for size in JSON_SIZES:
        bench.file(f"site/{size}.json", orders(size))
    text = orders(100 * KB)
    packed = gzip.compress(text)
    for count in bench.sizes(*PACKED_COUNTS):
        bench.file(f"packed-{count}", b"".join(b"http://localhost/site/packed/%d.json\n" % n for n in range(count)))
    for n in range(count):
        bench.file(f"site/packed/{n}.json", text)
        bench.file(f"site/packed/{n}.json.gz", packed)
    bench.file("form", b'--%s\r\nContent-Disposition: form-data; name="file"; filename="a"\r\n\r\n%s\r\n--%s--\r\n'
               % (BOUNDARY, random.randbytes(10 * MB), BOUNDARY))
    time.sleep(3 * bench.session.form.is_real)  # a server cannot rely on the times of a file that has just changed
    yield


def h2load(bench: Bench, url: str, count: int, *flags: object, reply_bytes_max: float = 1e12) -> Load:
    """`url` has {} for the server's address."""
    @contextmanager
    def load(server: Listener) -> Iterator[Turn]:
        def run() -> None:
            text = output("env", "-C", bench.session.folder, "h2load", f"-n{count}", *flags, url.format(server.address))
            if f"codes: {count} 2xx" not in text or int(re.findall(r"\((\d+)\) data", text)[0]) > count * reply_bytes_max:
                raise Failed(f"{url}: the replies are wrong:\n{text}")
        bench.shared("site", partial(site, bench))
        yield cpu_of([server.pid], repeating(run, count))
    return load


def go_load(bench: Bench, case: str, size: int, *words: object) -> Load:
    @contextmanager
    def load(server: Listener) -> Iterator[Turn]:
        with bench.worker("go", "peer", case, size, server.address, *words, threads=2) as (_, work):
            yield cpu_of([server.pid], work)
    return load


def served(feature: str, size: int, peer: str, starts: Sequence[Start], load: Load, is_long: bool = False) -> Row:
    return Row(feature, size, peer, under(starts[0], load), under(starts[1], load), is_long=is_long)


def with_nginx(bench: Bench, kind: str = "", routes: int = 0, sites: int = 0) -> list[Start]:
    return [partial(skein, bench, kind, routes, sites), partial(nginx, bench, kind, routes, sites)]


def downloads(size: int) -> int:
    return max(2, min(2000, 100 * MB // size))


def http(bench: Bench) -> Iterator[Row]:
    both = with_nginx(bench)

    def hello(path: str, *flags: str) -> Load:
        return h2load(bench, "http://{}" + path, 2500, "--h1", "-c16", *flags)

    for size in bench.sizes(*FILE_SIZES):
        yield served("a static file of {bytes}", size, "nginx", both,
                     h2load(bench, f"http://{{}}/site/{size}", downloads(size), "--h1", f"-c{min(8, downloads(size))}"))
    yield served("a static file of {bytes} for one client", KB, "nginx", both, h2load(bench, f"http://{{}}/site/{KB}", 1000, "--h1"))
    for size in bench.sizes(2 * KB, MB):
        yield served("a gzipped file of {bytes}", size, "nginx", both, h2load(
            bench, f"http://{{}}/gzip/{size}.json", max(8, 2 * MB // size), "--h1", "-c8", *GZIP, reply_bytes_max=size / 2))
    for count in bench.sizes(*PACKED_COUNTS):
        yield served("a precompressed file of 100 kB, one of {count}", count, "nginx", both, h2load(
            bench, "http://{}", max(count, 1000), "--h1", *GZIP, f"-ipacked-{count}", "-B", reply_bytes_max=50 * KB))
    for count in bench.sizes(100, 1000, 10_000):
        yield served("hello from one of {count} routes", count, "nginx", with_nginx(bench, routes=count), hello(f"/pages/{count // 2}"))
    yield served("hello with an access log", 1, "nginx", both, hello("/logged"))
    yield served("hello with 15 headers", 1, "nginx", both, hello("/hello", *(f"-Hx-field-{n}: {'some text ' * 7}end" for n in range(15))))
    yield served("hello on a new connection", 1, "nginx", both, go_load(bench, "connect", 1, "plain"))
    yield served("hello with every request traced", 1, "Skein without", [partial(skein, bench, collector=both[1]), both[0]], hello("/hello"))
    yield Row("a web server's start", 1, "nginx", start_of(both[0]), start_of(both[1]))
    upload, both = bench.sizes(KB, 10 * MB)[-1], [both[0], partial(go, bench, "web")]
    for feature, size, path, file, kind in [
            ("an upload of {bytes}, read in pieces", upload, "pieces", f"site/{upload}", "application/octet-stream"),
            ("an upload of {bytes}, read whole", upload, "whole", f"site/{upload}", "application/octet-stream"),
            ("an upload of {bytes}, in a form", 10 * MB, "form", "form", f"multipart/form-data; boundary={BOUNDARY.decode()}"),
            *(("a JSON body of {bytes}, checked", size, "json", f"site/{size}.json", "application/json") for size in bench.sizes(100 * KB, MB))]:
        yield served(feature, size, "Go's net/http", both,
                     h2load(bench, "http://{}/" + path, max(8, min(80, 8 * MB // size)), "--h1", "-d", file, "-H", f"content-type: {kind}"))

    secure = with_nginx(bench, "ecdsa")
    for version, flags in VERSIONS.items():
        yield served(f"HTTPS hello, {version}", 1, "nginx", secure, h2load(bench, "https://{}/hello", 3000, "-c4", *flags))
        for size in bench.sizes(KB, 100 * KB, 100 * MB):
            yield served(f"HTTPS file of {{bytes}}, {version}", size, "nginx", secure,
                         h2load(bench, f"https://{{}}/site/{size}", max(1, downloads(size) // 2), *flags))
        yield served(f"HTTPS upload of {{bytes}}, {version}", upload, "Go's net/http", [secure[0], partial(go, bench, "web", "ecdsa")],
                     h2load(bench, "https://{}/pieces", 6, "-d", f"site/{upload}", *flags))

    plain_nginx = partial(nginx, bench)
    for name, scheme, kind in ("HTTP", "http", ""), ("HTTPS", "https", "ecdsa"):
        proxies: list[Start] = [partial(skein, bench, kind, backend=plain_nginx), partial(nginx, bench, kind, backend=plain_nginx)]
        for size in bench.sizes(*PROXIED_SIZES):
            yield served(f"a proxied body of {{bytes}}, {name}", size, "nginx", proxies,
                         h2load(bench, f"{scheme}://{{}}/proxied/{size}", downloads(size), "--h1", "-c16"))

    def url(kind: str, path: str) -> str:
        bench.shared("site", partial(site, bench))
        return f"http{'s' * bool(kind)}://{bench.shared('nginx ' + kind, partial(nginx, bench, kind)).address}{path}"

    large = bench.sizes(*FILE_SIZES)[-1]
    yield from bench.pair("HTTP client, a new TLS connection", "libcurl", "clients", "http1", [1], partial(url, "ecdsa", "/hello"), "close")
    for feature, case, at_once, kind, path in [
            ("hello, one at a time", "http1", 1, "", "/hello"), ("hello, 32 at once", "http1", 32, "", "/hello"),
            ("hello over HTTP/2, 32 at once", "http2", 32, "ecdsa", "/hello"),
            ("100 MB", "http1", 1, "", f"/site/{large}"), ("100 MB over TLS", "http1", 1, "ecdsa", f"/site/{large}"),
            ("100 MB over HTTP/2", "http2", 1, "ecdsa", f"/site/{large}")]:
        yield from bench.pair(f"HTTP client, {feature}", "libcurl", "clients", case, [at_once], partial(url, kind, path))


@contextmanager
def memory_slope(bench: Bench, start: Callable[[int], AbstractContextManager[Listener]], load: str, most: int) -> Iterator[Turn]:
    """Compares the whole memory of a server for `most` idle connections with that of one for a tenth as
    many. The growth of one server would leave out what it allocates ahead, and count its one-time buffers."""
    def resident(count: int) -> int:
        with start(count) as server, bench.worker("go", "peer", "idle", count, server.address, load, threads=2) as (_, work):
            work(0)
            time.sleep(SETTLE_SECONDS)
            return status_bytes(server.pid, "VmRSS")

    few, many = resident(most // 10), resident(most)
    yield lambda _: {"cost": max((many - few) / (most - most // 10), 1), "peak": many}


def connections(bench: Bench) -> Iterator[Row]:
    for name, kind, load in ("RSA-2048", "rsa", "rsa"), ("ECDSA P-256", "ecdsa", "ecdsa"), ("resumed", "ecdsa", "resumed"):
        yield served(f"TLS handshake, {name}", 1, "nginx", with_nginx(bench, kind), go_load(bench, "connect", 1, load))
    for count in bench.sizes(SITE_COUNT // 10, SITE_COUNT):
        yield served("TLS handshake for the last of {count} certificates", count, "nginx", with_nginx(bench, "ecdsa", sites=count),
                     go_load(bench, "connect", 1, "ecdsa"))

    @contextmanager
    def idle_second(server: Listener) -> Iterator[Turn]:
        time.sleep(SETTLE_SECONDS)  # the first check after the start reads every file
        yield cpu_of([server.pid], repeating(partial(time.sleep, 1)))

    yield served("idle server CPU with {count} certificates", SITE_COUNT, "Skein with one certificate",
                 [partial(skein, bench, "ecdsa", sites=SITE_COUNT), partial(skein, bench, "ecdsa")], idle_second, is_long=True)
    most = bench.sizes(1000, 10_000)[-1]
    for name, key, load in ("HTTP", "", "plain"), ("HTTPS", "ecdsa", "resumed"), ("WebSocket", "", "websocket"):
        def ours(_: int, key: str = key) -> AbstractContextManager[Listener]:
            return skein(bench, key)

        def theirs(count: int, key: str = key, load: str = load) -> AbstractContextManager[Listener]:
            return go(bench, "web") if load == "websocket" else nginx(bench, key, connections=count)

        yield Row(f"memory of each further idle {name} connection, up to {{count}}", most, "gws" if load == "websocket" else "nginx",
                  memory_slope(bench, ours, load, most), memory_slope(bench, theirs, load, most), "B")


def messages(bench: Bench) -> Iterator[Row]:
    both: list[Start] = [partial(skein, bench), partial(go, bench, "web")]
    for kind, sizes in ("text", [100]), ("binary", [100 * KB, MB]), ("Cyrillic", [100 * KB]), ("deflated", [KB, 100 * KB]):
        for size in bench.sizes(*sizes):
            yield served(f"WebSocket echo of {{bytes}}, {kind}", size, "gws", both, go_load(bench, "echo", size, kind))
    for count in bench.sizes(100, 1000):
        yield served("WebSocket broadcast to each of {count} members", count, "gws", both, go_load(bench, "room", count, "text"))
    both = [both[0], partial(go, bench, "grpc")]
    for feature, case, method, sizes in [("echo of {bytes}", "grpc", "Echo", [100 * KB, MB, 10 * MB]),
                                         ("streams both ways of {bytes}", "grpc-stream", "Chat", [100, 100 * KB]),
                                         ("a client's stream of {bytes}", "grpc-stream", "Drain", [100, MB])]:
        for size in bench.sizes(*sizes):
            yield served(f"gRPC server, {feature}", size, "grpc-go", both, go_load(bench, case, size, method))
    yield from bench.pair("gRPC client, echo of {bytes}", "grpc-go", "clients", "grpc", (100, 100 * KB, MB),
                          lambda: bench.shared("grpc-go", both[1]).address, in_go=True)
