# SPDX-License-Identifier: Apache-2.0
"""The example servers beside nginx, h2o, gRPC C++, grpc-go and a bare loop."""

import contextlib
import hashlib
import math
import re
import resource
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from .session import (
    CACHE, ROOT, Failed, Run, Session, Skipped, estimate, free_port, mean, median, output, pinned, ratios,
    spread,
)  # fmt: skip

NGINX = """daemon off; master_process off; pid {0}/nginx.pid; error_log stderr;
events {{ worker_connections 1024; }}
http {{ access_log off; keepalive_requests 1000000000; default_type text/plain;
  client_body_temp_path {0}; proxy_temp_path {0}; fastcgi_temp_path {0};
  uwsgi_temp_path {0}; scgi_temp_path {0};
  server {{ listen 127.0.0.1:{1} {2}; location / {{ return 200 hello; }} }} }}
"""
H2O = """num-threads: 1
listen: {{host: 127.0.0.1, port: {1}}}
hosts: {{default: {{paths: {{/: {{file.dir: {0}}}}}}}}}
"""
PIPELINE = """init = function() batch = wrk.format():rep(16) end
request = function() return batch end
"""
GRPC_GO_BUILD = "echo module peer >go.mod && go mod tidy && go build -o server ."
GRPC_CPP_BUILD = """protoc --cpp_out=. --grpc_out=. --plugin=protoc-gen-grpc="$(command -v grpc_cpp_plugin)" echo.proto &&
cat *.cc | c++ -O2 -DNDEBUG -I. -o server -x c++ - $(pkg-config --cflags --libs grpc++ protobuf)"""
STREAM_MESSAGE_COUNT = 100  # below 128, so that it takes one byte
PLAIN, PIPELINED, H2 = "HTTP/1.1, 64 connections", "HTTP/1.1, 64x16 pipelined", "HTTP/2, 16x32 streams"
BROWSER = "HTTP/2, a browser's headers"
BROWSER_HEADERS = [
    "accept: text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8", "accept-language: en-US,en;q=0.5",
    "accept-encoding: gzip, deflate, br", "referer: https://shop.example/catalogue", "cookie: session=" + "0123456789abcdef" * 4,
    "sec-fetch-dest: document", "sec-fetch-mode: navigate", "sec-fetch-site: same-origin"]


@contextlib.contextmanager
def serving(command: list[object], port: int, core: int = 0) -> Iterator[int]:
    with subprocess.Popen(pinned(core, *command), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as server:
        try:
            while True:
                with socket.socket() as probe:
                    if probe.connect_ex(("127.0.0.1", port)) == 0:
                        break
                if server.poll() is not None:
                    raise Failed(f"{command[0]} did not start")
                time.sleep(0.01)
            yield server.pid
        finally:
            server.kill()


def cpu_us(pid: int) -> float:
    tasks = Path(f"/proc/{pid}/task").iterdir()
    return sum(int((task / "schedstat").read_text().split()[0]) for task in tasks) / 1000


def load(server: list[object], port: int, generator: list[object], seconds: int, body_bytes: int = 0) -> Run:
    with serving(server, port) as pid:
        before, own = cpu_us(pid), resource.getrusage(resource.RUSAGE_CHILDREN)
        text = output(*pinned(1, *generator))
        spent, after = cpu_us(pid) - before, resource.getrusage(resource.RUSAGE_CHILDREN)
    count = int((re.findall(r"(\d+) (?:requests in|succeeded)", text) or [0])[0])
    data_bytes = int((re.findall(r"\((\d+)\) data", text) or [0])[0])
    if count == 0 or "Non-2xx" in text or data_bytes < count * body_bytes:
        raise Failed(f"{server[0]}: requests failed:\n{text}")
    return {"per_sec": count / seconds, "cpu_us": spent / count, "per_cpu_sec": 1e6 * count / spent,
            "generator_busy": 100 * (sum(after[:2]) - sum(own[:2])) / seconds}


def measure(session: Session, system: str, shape: str, folder: Path) -> Run:
    port, config, seconds = free_port(), folder / "config", math.ceil(session.form.seconds)
    server: list[object]
    if system == "nginx":
        config.write_text(NGINX.format(folder, port, "http2" if shape == H2 else ""))
        server = ["nginx", "-e", "stderr", "-c", config]
    elif system == "h2o":
        config.write_text(H2O.format(folder, port))
        server = ["h2o", "-c", config]
    else:
        server = [session.program("examples/http_server" if system == "Skein" else "bench/bench_http_bare"), port]
    url = f"http://127.0.0.1:{port}/"
    if shape in (H2, BROWSER):
        headers = [f"-H{line}" for line in BROWSER_HEADERS if shape == BROWSER]
        return load(server, port, ["h2load", "-c16", "-m32", f"-D{seconds}", *headers, url], seconds, len("hello"))
    script = ["-s", folder / "pipeline.lua"] if shape == PIPELINED else []
    return load(server, port, ["wrk", "-t1", "-c64", f"-d{seconds}s", *script, url], seconds)


def http(session: Session) -> None:
    """Each server answers "hello" on one core, and the load generator (`wrk` or `h2load`) uses the
    other. The bare loop sends a fixed response without parsing the request. CPU time is the
    server's, including kernel time. Where the generator is nearly always busy, it limits the rate,
    which then scatters. The chart therefore compares requests per second of the server's CPU time."""
    rows = session.table("case", "server", "requests per second", "rate, Skein/this row",
                         "CPU us/request", "CPU, Skein/this row", "generator busy, %")
    with tempfile.TemporaryDirectory(dir="/tmp") as name:
        folder = Path(name)
        folder.chmod(0o755)  # h2o gives up root
        (folder / "index.html").write_text("hello")
        (folder / "pipeline.lua").write_text(PIPELINE)
        for shape, others in [(PLAIN, ["nginx", "bare loop"]), (PIPELINED, ["nginx", "bare loop"]), (H2, ["h2o", "nginx"]),
                              (BROWSER, ["h2o"])]:
            runs = session.precise_turns(["Skein", *others], lambda system: measure(session, system, shape, folder),
                                         figure="per_cpu_sec")
            ours = runs["Skein"]
            for system, own in runs.items():
                rate, cost = ("" if own is ours else estimate(ratios(ours, own, figure)) for figure in ("per_sec", "cpu_us"))
                rows.append([shape if own is ours else "", system, mean(own), rate, mean(own, "cpu_us"),
                             cost, mean(own, "generator_busy")])
            session.headline(f"{shape}, by CPU time", others[0], ratios(ours, runs[others[0]], "per_cpu_sec"))
            if shape == PLAIN:
                session.target("HTTP/1.1, CPU per request to the bare loop",
                               ratios(ours, runs["bare loop"], "cpu_us"), 1.25, 1.08)
            if shape == H2:
                session.target("HTTP/2, requests per second of CPU to h2o", ratios(ours, runs["h2o"], "per_cpu_sec"), 0.85, 1.2)


def built_peer(name: str, command: str, *sources: str) -> Path:
    digest = hashlib.sha256(b"".join((ROOT / source).read_bytes() for source in sources))
    folder = CACHE / f"{name}-{digest.hexdigest()[:12]}"
    if not (folder / "server").exists():
        folder.mkdir(parents=True, exist_ok=True)
        for source in sources:
            shutil.copy(ROOT / source, folder)
        output("env", "-C", folder, "sh", "-c", command)
    return folder / "server"


def measure_calls(session: Session, program: object, method: str, message: bytes, answer_count: int) -> Run:
    port, request, seconds = free_port(), session.folder / "request", math.ceil(session.form.seconds)
    request.write_bytes(len(message).to_bytes(5, "big") + message)
    # Calls that are in flight at the end do not count, so there are fewer of the long ones.
    generator: list[object] = [
        "h2load", "-c16", "-m32" if answer_count == 1 else "-m4", f"-D{seconds}", "-d", request,
        "-H", "content-type: application/grpc", "-H", "te: trailers", f"http://127.0.0.1:{port}/example.Echo/{method}"]
    # An error also has the HTTP status 200, but it has no message.
    return load([program, port], port, generator, seconds, answer_count * request.stat().st_size)


def grpc(session: Session) -> None:
    """`h2load` has one core and 16 connections, and the server has the other core. Each message has
    64 bytes of text. A connection carries 32 unary calls at once, or 4 calls in which the server
    streams 100 messages. gRPC C++ is Debian's, with one thread on a completion queue and no buffer hints."""
    if not shutil.which("grpc_cpp_plugin"):
        raise Skipped("gRPC C++ is not installed")
    programs = {"Skein": session.program("examples/grpc/grpc_server"),
                "gRPC C++": built_peer("grpc-cpp", GRPC_CPP_BUILD, "bench/grpc_cpp.cc", "examples/grpc/echo.proto")}
    if shutil.which("go"):
        programs["grpc-go"] = built_peer("grpc-go", GRPC_GO_BUILD, "bench/grpc_go/main.go")
    note = b"\n\x40" + b"0" * 64
    cases = [("unary", list(programs), "Say", note, 1),
             ("stream", ["Skein", "gRPC C++"], "Repeat", note + bytes([0x10, STREAM_MESSAGE_COUNT]), STREAM_MESSAGE_COUNT)]
    rows = session.table("case", "server", "calls per second", "CPU us per call", "CPU, to Skein's")
    for case, names, method, message, answer_count in cases:
        runs = session.turns(names, lambda name: measure_calls(session, programs[name], method, message, answer_count))
        ours = runs["Skein"]
        for name, own in runs.items():
            rows.append([case if own is ours else "", name, median(own), median(own, "cpu_us"),
                         "" if own is ours else spread(ratios(own, ours, "cpu_us"))])
        session.target(f"gRPC {case}, calls per second of CPU to gRPC C++", ratios(runs["gRPC C++"], ours, "cpu_us"), 1.5, 4)
