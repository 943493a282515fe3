#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: skein_http_main_with explains a failed start, runs each hook in order, answers probes for all
shards, and stops without losing a request.

    main_test.py HOOKS [CASE...]
"""
import http.client
import http.server
import json
import os
import pathlib
import re
import select
import signal
import socket
import subprocess
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import PATIENCE, Sandbox, basic, run, run_cases, until
from harness.web import GRPC_CHECK, grpc_is_serving, request

PROGRAM = os.path.abspath(sys.argv[1])


def command(box, *flags):
    return [PROGRAM, "--listen", f"127.0.0.1:{box.base}", *flags]


def ask(box, path, method="GET", body=None, headers=None):
    return request("127.0.0.1", box.base, method, path, body, headers)


def start(box, *flags, env=None):
    process = box.spawn("app", command(box, *flags), env)
    box.while_running("app", lambda: ask(box, "/readyz").status == 200, "it is ready")
    return process


def check_hooks(output, count):
    events = re.findall(r"^hook (start \d|fiber|stop \d)", output, re.M)
    assert events == [*(f"start {i}" for i in range(count)), *["fiber"] * count,
                      *(f"stop {i}" for i in reversed(range(count)))], output


def begin_upload(box):
    connection = http.client.HTTPConnection("127.0.0.1", box.base, PATIENCE)
    connection.request("PUT", "/save", b"half", {"Content-Length": "8"})
    until(lambda: list(box.dir.glob("uploads/.upload-*")), "the upload has begun")
    return connection


def help_and_bad_options(box):
    for flag in "--help", "-h":
        text = run(*command(box, "--nonsense", flag)).stdout
        assert "--log-format text|json   [HOOKS_LOG_FORMAT, default text]" in text, text
        assert text.startswith("usage: ") and text.count("--shards") == 1, text
    text = run(*command(box, "--log-format=xml", "--drain-ms=soon"), env={"HOOKS_SHARD": 1}, status=64).stderr
    for part in '"xml" is not text or json', '--drain-ms: "soon"', "did you mean HOOKS_SHARDS?", "--help":
        assert part in text, text


def failed_starts(box):
    for fault, count, why in (("explained", 2, 'http: the "pump" is missing'),
                              ("silent", 2, "the start hook failed on shard 1"),
                              ("duplicate", 0, '"GET /healthz" matches the same requests'),
                              ("prefix", 0, "without :name or *")):
        done = run(*command(box, "--fault", fault), status=1)
        assert why in done.stderr, done.stderr
        check_hooks(done.stdout, count)
    with socket.create_server(("127.0.0.1", box.base)):
        done = run(*command(box, "--log-format=json"), status=1)
    assert "cannot listen" in json.loads(done.stderr.splitlines()[-1])["fields"]["why"], done.stderr
    check_hooks(done.stdout, 3)


def a_signal_ends_a_start_that_hangs(box):
    box.spawn("app", command(box, "--fault=hang"))
    box.logged("app", "hook start 1")
    box.stop("app")
    check_hooks(box.log("app"), 2)


def probes_cover_all_shards(box):
    start(box, "--own-sink")
    ask(box, "/set/cold")
    box.logged("app", '"event":"check fails"')
    for _ in range(6):
        answer = ask(box, "/readyz")
        assert (answer.status, answer.json["message"]) == (503, 'the check "warm" fails'), answer
        assert ask(box, "/healthz").json == {"status": "ok"}
    for user, password in ("ann", "word"), ("ann", "a"), ("bob", "words"), ("empty", ""), ("bare", ""):
        assert ask(box, "/a/board", headers=basic(user, password)).status == 401
    checks = ask(box, "/a/board?part=health", headers=basic("ann", "a:b")).json["checks"]
    assert [(one["name"], one["detail"]) for one in checks if not one["ok"]] == [("warm", 'a "private" detail')]
    page = ask(box, "/a/board", headers=basic("bob", "word")).body.decode()
    for part in {"view.js", "nothing", *re.findall(r"\?part=([\w.]+)", page)}:
        status = ask(box, f"/a/board?part={part}", headers=basic("bob", "word")).status
        assert status == (404 if part == "nothing" else 200), part
    ask(box, "/set/dead")
    assert ask(box, "/healthz").status == 503
    ask(box, "/set/well")
    until(lambda: ask(box, "/readyz").status == 200, "it is ready again")
    box.stop("app")


def uploads_are_whole_or_absent(box):
    start(box)
    assert ask(box, "/save", "PUT", b"data").status == 500
    box.logged("app", 'cannot save an upload" file="uploads/file"')
    os.mkdir("uploads")
    data = os.urandom(200000)
    form = b'--b0und\r\nContent-Disposition: form-data; name="f"; filename="f"\r\n\r\n' + data + b"\r\n--b0und--\r\n"
    kind = {"Content-Type": "multipart/form-data; boundary=b0und"}
    assert ask(box, "/save", "PUT", b"").body == b"0"
    assert ask(box, "/save", "PUT", form, kind).body == b"200000"
    assert ask(box, "/save", "PUT", form[:100000], kind).status == 400
    assert ask(box, "/save", "PUT", b"", {"Content-Length": "300001"}).status == 413
    begin_upload(box).close()
    box.stop("app")
    assert os.listdir("uploads") == ["file"] and (box.dir / "uploads/file").read_bytes() == data


def a_request_in_flight_ends_before_the_hooks(box):
    os.mkdir("uploads")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind("notify")
        manager.settimeout(PATIENCE)
        process = start(box, "--drain-ms=1h", env={"NOTIFY_SOCKET": box.dir / "notify"})
        process.send_signal(signal.SIGHUP)
        box.logged("app", "hook reload 0")
        upload = begin_upload(box)
        process.terminate()
        assert [manager.recv(64), manager.recv(64)] == [b"READY=1", b"STOPPING=1"]
    assert "hook fiber" not in box.log("app")
    upload.send(b"rest")
    assert upload.getresponse().read() == b"8"
    upload.close()
    box.await_exit("app")
    check_hooks(box.log("app"), 3)


def the_drain_has_a_limit(box):
    os.mkdir("uploads")
    start(box, "--drain-ms=1", "--stop-delay-ms=1h")
    upload = begin_upload(box)
    assert box.kill("app", signal.SIGINT) == 0
    upload.close()
    assert not os.listdir("uploads")


def it_serves_but_is_not_ready_during_the_delay(box):
    start(box, "--stop-delay-ms=1h").terminate()
    box.logged("app", "main stopping")
    assert [ask(box, path).status for path in ("/readyz", "/healthz", "/set/well")] == [503, 200, 200]


def ask_port(box, offset, path):
    return request("127.0.0.1", box.base + offset, "GET", path)


def all_ports_agree_on_readiness(box):
    ports = "--admin-listen", f"127.0.0.1:{box.base + 1}", "--own-listen", f"127.0.0.1:{box.base + 2}"

    def readiness():
        return [ask_port(box, offset, "/readyz").status for offset in range(3)]

    box.spawn("starting", command(box, *ports, "--fault=hang"))
    box.logged("starting", "hook start 1")
    assert ask_port(box, 2, "/readyz").status == 503
    box.stop("starting")
    process = start(box, *ports, "--stop-delay-ms=1h")
    assert readiness() == [200] * 3
    ask(box, "/set/cold")
    until(lambda: readiness() == [503] * 3, "no port is ready")
    ask(box, "/set/well")
    until(lambda: readiness() == [200] * 3, "all ports are ready")
    process.terminate()
    box.logged("app", "main stopping")
    assert readiness() == [503] * 3 and ask_port(box, 1, "/healthz").status == 200


def grpc_health_follows_readiness(box):
    process = start(box, "--stop-delay-ms=1h")
    if ask(box, GRPC_CHECK, "POST").status == 404:  # a build without HTTP/2
        return
    assert grpc_is_serving(box.base)
    ask(box, "/set/cold")
    until(lambda: not grpc_is_serving(box.base), "it is not serving")
    ask(box, "/set/well")
    until(lambda: grpc_is_serving(box.base), "it is serving")
    process.terminate()
    box.logged("app", "main stopping")
    assert not grpc_is_serving(box.base)


def the_second_port_outlasts_a_full_first_one(box):
    with socket.create_server(("127.0.0.1", box.base + 1)):
        assert "cannot listen" in run(*command(box, "--admin-listen", f"127.0.0.1:{box.base + 1}"), status=1).stderr
    os.mkdir("uploads")
    process = start(box, "--admin-listen", f"127.0.0.1:{box.base + 1}", "--shards=1", "--connections=1",
                    "--drain-ms=1h", "--helper-threads=5")
    assert ask(box, "/metrics").status == 404
    upload = begin_upload(box)
    assert b'skein_http_requests_in_flight{server="http"' in ask_port(box, 1, "/metrics").body
    assert [ask_port(box, 1, path).status for path in ("/readyz", "/gather", "/set/well")] == [200, 200, 404]
    process.terminate()
    box.logged("app", "main stopping")
    assert [ask_port(box, 1, path).status for path in ("/readyz", "/healthz")] == [503, 200]
    upload.close()
    box.await_exit("app")


def idle_connections_keep_their_places_on_all_shards(box: Sandbox) -> None:
    def total(metric: str) -> int:
        text = ask_port(box, 1, "/metrics").body.decode()
        return sum(int(value) for value in re.findall(rf"^{metric}(?:{{.*}})? (\d+)$", text, re.M))

    def ask_on(connections: list[http.client.HTTPConnection]) -> None:
        for connection in connections:
            connection.request("GET", "/healthz")
            response = connection.getresponse()
            assert response.status == 200 and response.read()

    process = start(box, "--admin-listen", f"127.0.0.1:{box.base + 1}")
    crowd = [http.client.HTTPConnection("127.0.0.1", box.base, PATIENCE) for _ in range(100)]
    ask_on(crowd)
    until(lambda: total("skein_fibers") < len(crowd), "idle connections give up their fibers")
    assert total("skein_listener_connections") == len(crowd)
    ask_on(crowd[:50])
    for connection in crowd[25:75]:
        connection.close()
    until(lambda: total("skein_listener_connections") == 50, "closed connections give up their places")
    process.terminate()
    box.await_exit("app")


def the_second_port_answers_without_descriptors(box):
    box.spawn("app", ["prlimit", "--nofile=64", *command(box, "--admin-listen", f"127.0.0.1:{box.base + 1}", "--shards=2")])
    box.logged("app", "main listening")
    backend = socket.create_server(("127.0.0.1", box.base + 2))
    hoarders = [socket.create_connection(("127.0.0.1", box.base)) for _ in range(8)]
    for connection in hoarders:
        connection.sendall(b"GET /hoard?to=127.0.0.1:%d HTTP/1.1\r\nHost: a\r\n\r\n" % (box.base + 2))
    assert select.select([backend], [], [], PATIENCE)[0]
    crowd = [socket.create_connection(("127.0.0.1", box.base)) for _ in range(100)]
    for connection in crowd:  # without a request, they would soon time out
        connection.sendall(b"GET /healthz HTTP/1.1\r\nHost: a\r\n\r\n")
    box.logged("app", "cannot accept")
    for path in ("/healthz", "/readyz", "/metrics") * 40:
        assert ask_port(box, 1, path).status == 200
    assert len(select.select(crowd, [], [], 0)[0]) < 64, "the probes have waited for connections to end"
    for connection in hoarders + crowd:
        connection.close()
    assert ask(box, "/healthz").status == 200


def the_access_log_has_the_client_and_the_trace(box):
    start(box, "--log-format=json")
    trace = "1" * 32
    ask(box, "/logged/a", headers={"X-Forwarded-For": "192.0.2.9, 192.0.2.1", "traceparent": f"00-{trace}-{'2' * 16}-01"})
    ask(box, "/logged/b", headers={"X-Forwarded-For": 'a" b=c', "traceparent": "nonsense"})
    box.stop("app")
    lines = [json.loads(line)["fields"] for line in box.log("app").splitlines() if '"event":"request"' in line]
    assert sorted((one["path"], one["client"], one.get("trace_id")) for one in lines) == [
        ("/logged/a", "192.0.2.1", trace), ("/logged/b", "unknown", None)], lines


def it_outlives_the_reader_of_its_log(box):
    reader, writer = os.pipe()
    os.close(reader)
    with subprocess.Popen(command(box), stdout=subprocess.DEVNULL, stderr=writer) as process:
        os.close(writer)
        try:
            until(lambda: process.poll() is not None or ask(box, "/logged/a").status, "it answers or has ended")
        finally:
            process.terminate()
    assert process.returncode == 0, process.returncode


def the_metrics_of_the_last_requests_are_exported(box):
    bodies = []

    class Collector(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            bodies.append(self.rfile.read(int(self.headers["Content-Length"])))
            self.send_response_only(200)
            self.end_headers()

    with http.server.HTTPServer(("127.0.0.1", 0), Collector) as collector:
        threading.Thread(target=collector.serve_forever, daemon=True).start()
        start(box, env={"OTEL_EXPORTER_OTLP_METRICS_ENDPOINT": f"http://127.0.0.1:{collector.server_port}/",
                        "OTEL_METRIC_EXPORT_INTERVAL": "3600000"})
        box.stop("app")
        until(lambda: any(b"skein_http_responses_total" in body for body in bodies), "the server's metrics arrive")
        assert all(b"service.instance.id" in body for body in bodies)
        collector.shutdown()


run_cases([help_and_bad_options, failed_starts, a_signal_ends_a_start_that_hangs, probes_cover_all_shards,
           uploads_are_whole_or_absent, a_request_in_flight_ends_before_the_hooks, the_drain_has_a_limit,
           it_serves_but_is_not_ready_during_the_delay, all_ports_agree_on_readiness, grpc_health_follows_readiness,
           the_second_port_outlasts_a_full_first_one, the_second_port_answers_without_descriptors,
           idle_connections_keep_their_places_on_all_shards,
           it_outlives_the_reader_of_its_log, the_metrics_of_the_last_requests_are_exported,
           the_access_log_has_the_client_and_the_trace], sys.argv[2:], Sandbox)
