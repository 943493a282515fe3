#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a receiver built on opentelemetry-proto decodes the metrics and traces of real nodes, and
a collector that is dead or slow harms nothing.

  otlp_test.py SKEIN
"""
import concurrent.futures
import contextlib
import email.utils
import gzip
import http.server
import pathlib
import re
import socket
import ssl
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import peer_tools, run_cases, until
from fixture import cluster

peer_tools.require_module("opentelemetry", "opentelemetry-proto==1.27.0", "grpcio==1.66.2")
import grpc
from opentelemetry.proto.collector.metrics.v1 import metrics_service_pb2 as metrics_pb
from opentelemetry.proto.collector.metrics.v1 import metrics_service_pb2_grpc as metrics_grpc
from opentelemetry.proto.collector.trace.v1 import trace_service_pb2 as trace_pb
from opentelemetry.proto.collector.trace.v1 import trace_service_pb2_grpc as trace_grpc

QUICKLY = {"OTEL_BSP_SCHEDULE_DELAY": "20", "OTEL_METRIC_EXPORT_INTERVAL": "200"}


def attributes(pairs):
    return {p.key: getattr(p.value, p.value.WhichOneof("value")) for p in pairs}


class Receiver:
    def __init__(self):
        self.spans, self.metrics, self.resources, self.keys = [], {}, {}, set()
        self.statuses = []  # to answer with before accepting
        self.rejects = False  # whether a gRPC answer rejects some data points
        self.pause = None  # if set, it makes the Retry-After or RetryInfo of every answer
        self.requests = []  # (time, path, headers)

    def take(self, request, key):
        self.keys.add(key)
        is_trace = isinstance(request, trace_pb.ExportTraceServiceRequest)
        for group in request.resource_spans if is_trace else request.resource_metrics:
            resource = attributes(group.resource.attributes)
            node = resource["service.instance.id"]
            self.resources[node] = resource
            if is_trace:
                self.spans += [(node, span) for span in group.scope_spans[0].spans]
            else:
                self.metrics[node] = {m.name: m for m in group.scope_metrics[0].metrics}

    def rejection(self, request):
        if self.rejects and isinstance(request, metrics_pb.ExportMetricsServiceRequest):
            return {"rejected_data_points": 7, "error_message": "too old"}
        return None

    def children(self, parent):
        return {span.name: (node, span) for node, span in list(self.spans)
                if span.parent_span_id == parent.span_id and span.trace_id == parent.trace_id}

    def root(self, name):
        return next((span for _, span in reversed(list(self.spans)) if span.name == name), None)


@contextlib.contextmanager
def over_http(receiver, tls=None):
    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"]))
            receiver.requests.append((time.monotonic(), self.path, self.headers))
            status = receiver.statuses.pop() if receiver.statuses else 200
            kind = {"/base/v1/traces": trace_pb.ExportTraceServiceRequest,
                    "/base/v1/metrics": metrics_pb.ExportMetricsServiceRequest}[self.path.split("?")[0]]
            if self.headers["Content-Encoding"] == "gzip":
                body = gzip.decompress(body)
            if status == 200 and self.headers["Content-Type"] == "application/x-protobuf":
                receiver.take(kind.FromString(body), self.headers["x-key"])
            self.send_response(status)
            if receiver.pause:
                self.send_header("Retry-After", receiver.pause())
            self.send_header("Content-Length", "0")
            self.end_headers()

        def log_message(self, *arguments):
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        try:
            yield {"OTEL_EXPORTER_OTLP_ENDPOINT": f"http{'s' if tls else ''}://127.0.0.1:{server.server_port}/base/"}
        finally:
            server.shutdown()


@contextlib.contextmanager
def over_grpc(receiver):
    class Service:
        def __init__(self, response):
            self.response = response

        def Export(self, request, context):
            receiver.requests.append((time.monotonic(), None, None))
            if receiver.statuses:
                context.set_trailing_metadata([("grpc-status-details-bin", receiver.pause())])
                context.abort(receiver.statuses.pop(), "slow down")
            receiver.take(request, dict(context.invocation_metadata()).get("x-key"))
            assert context.time_remaining() < 3600, "the export has no grpc-timeout"
            return self.response(partial_success=receiver.rejection(request))

    server = grpc.server(concurrent.futures.ThreadPoolExecutor(2))
    trace_grpc.add_TraceServiceServicer_to_server(Service(trace_pb.ExportTraceServiceResponse), server)
    metrics_grpc.add_MetricsServiceServicer_to_server(Service(metrics_pb.ExportMetricsServiceResponse), server)
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    try:
        yield {"OTEL_EXPORTER_OTLP_ENDPOINT": f"http://127.0.0.1:{port}", "OTEL_EXPORTER_OTLP_PROTOCOL": "grpc"}
    finally:
        server.stop(0)


def forwarded_write(receiver):
    """The leader's span and its children, once a whole trace has arrived."""
    for node, root in list(receiver.spans):
        if root.name != "INCR" or node != "skein-2":
            continue
        span = root
        for name in ("replica.write", "forward", "replica.write"):
            node, span = receiver.children(span).get(name, (None, None)) if span else (None, None)
        if node == "skein-1" and len(receiver.children(span)) == 4:
            assert root.parent_span_id == b"" and root.kind == root.SPAN_KIND_SERVER and root.flags == 1
            assert attributes(root.attributes)["db.operation.name"] == "INCR"
            return span, receiver.children(span)
    return None


def check_trace(receiver, client):
    whole, children = until(lambda: client("INCR", "private") and forwarded_write(receiver),
                            "a trace over two nodes")
    stages = [children[name][1] for name in ("queue", "sync", "replicate", "apply")]
    lengths = [span.end_time_unix_nano - span.start_time_unix_nano for span in stages]
    assert min(lengths) >= 0 and sum(lengths) == whole.end_time_unix_nano - whole.start_time_unix_nano
    assert "private" not in str(receiver.spans)
    assert whole.trace_id.hex() in str(client("SLOWLOG", "GET", -1))


def check_metrics(receiver):
    until(lambda: receiver.metrics.get("skein-1", {}).get("skein_kv_keys")
          and receiver.metrics["skein-1"]["skein_kv_keys"].gauge.data_points[0].as_int == 2, "metrics")
    metrics = receiver.metrics["skein-1"]
    cpu = metrics["process_cpu_seconds_total"]
    assert cpu.unit == "s" and cpu.sum.is_monotonic and 0 < cpu.sum.data_points[0].as_double < 1000
    for name in ("process_resident_memory_bytes", "skein_host_memory_bytes", "skein_host_disk_bytes"):
        assert metrics[name].gauge.data_points[0].as_int > 1 << 20
    assert len(metrics["skein_host_cpu_seconds_total"].sum.data_points) == 8
    writes = next(point for point in metrics["skein_kv_batch_seconds"].histogram.data_points
                  if attributes(point.attributes) == {"kind": "write"})
    assert sum(writes.bucket_counts) == writes.count > 0 and 0 < writes.sum < 1000
    assert len(writes.bucket_counts) == len(writes.explicit_bounds) + 1
    print(f"{len(metrics)} metrics and {len(receiver.spans)} spans decoded")


def check_export(transport, compression):
    receiver = Receiver()
    with transport(receiver) as variables, cluster(
            2, ["--slowlog-us", 0, "--slowlog-entries", 10000],
            {**variables, **QUICKLY, "OTEL_EXPORTER_OTLP_COMPRESSION": compression,
             "OTEL_EXPORTER_OTLP_HEADERS": "x-key = a%20b=,", "OTEL_SERVICE_NAME": "shop\r",
             "OTEL_RESOURCE_ATTRIBUTES": "zone=z%2C1"}) as nodes:
        check_trace(receiver, nodes.client(2))
        check_metrics(receiver)
        assert receiver.keys == {"a b="}
        assert receiver.resources["skein-2"]["service.name"] == "shop"
        assert receiver.resources["skein-2"]["zone"] == "z,1"
        nodes.stop(2)
        nodes.stop(1)


def test_http():
    check_export(over_http, "none")


def test_grpc_with_gzip():
    check_export(over_grpc, "gzip")


def test_partial_rejection_is_logged():
    receiver = Receiver()
    receiver.rejects = True
    with over_grpc(receiver) as variables, cluster(1, [], {**variables, **QUICKLY}) as nodes:
        nodes.logged(1, 'rejects a part of an export" count=7 why="too old"')


def test_every_shard_exports():
    """Two shards share the partitions, and each makes the spans of its own writes."""
    receiver = Receiver()
    with over_http(receiver) as variables, cluster(
            1, ["--shards", 2, "--partitions", 4, "--replicas", 1],
            {**variables, **QUICKLY, "OTEL_BSP_MAX_QUEUE_SIZE": "many"}) as nodes:
        client = nodes.client()
        until(lambda: "partition_3:" in str(client("INFO", "partitions")), "the partitions")
        for key in range(20):
            client("INCR", key)

        def count_traced():
            spans = [span for _, span in list(receiver.spans)]
            applied = {span.trace_id for span in spans if span.name == "apply"}
            return sum(span.name == "INCR" and span.trace_id in applied for span in spans)

        until(lambda: count_traced() == 20, "the stages of every write")
        assert nodes.log(1).count("ignoring a variable") == 1
        nodes.stop(1)


def test_only_overload_is_retried():
    receiver = Receiver()
    with over_http(receiver) as variables, cluster(1, [], {
            **variables, **QUICKLY, "OTEL_METRICS_EXPORTER": "none",
            "OTEL_EXPORTER_OTLP_COMPRESSION": "gzip"}) as nodes:
        client = nodes.client()
        until(lambda: receiver.root("SET"), "the first spans")
        receiver.statuses = [401]
        client("DECR", "n")
        nodes.logged(1, "refuses an export.* http_status=401")
        receiver.statuses = [503]
        client("INCR", "n")
        until(lambda: receiver.root("INCR"), "a retry")
        assert not receiver.root("DECR") and not receiver.metrics


def test_stopping_ends_the_backoff():
    """After five failures the next attempt is 4 s away, which is more than a stopping node waits."""
    receiver = Receiver()
    receiver.statuses = [503] * 5
    with over_http(receiver) as variables, cluster(1, [], {
            **variables, **QUICKLY, "OTEL_METRICS_EXPORTER": "none",
            "OTEL_EXPORTER_OTLP_TIMEOUT": "0", "OTEL_BSP_EXPORT_TIMEOUT": "0"}) as nodes:
        until(lambda: not receiver.statuses, "five attempts")
        nodes.client()("INCR", "n")
        nodes.stop(1)
        until(lambda: receiver.root("INCR"), "the last spans")


def retry_info():
    """A google.rpc.Status whose RetryInfo asks for 2 s."""
    def field(number, data):
        return bytes([number << 3 | 2, len(data)]) + data

    kind = b"type.googleapis.com/google.rpc.RetryInfo"
    return b"\x08\x08" + field(3, field(1, kind) + field(2, field(1, b"\x08\x02")))


def test_pauses_are_obeyed():
    """With the short timeout, the pause outlasts its batch."""
    cases = [(over_http, 429, lambda: "2", "1800"),
             (over_http, 503, lambda: email.utils.formatdate(time.time() + 3, usegmt=True), "0"),
             (over_grpc, grpc.StatusCode.RESOURCE_EXHAUSTED, retry_info, "0")]
    for (transport, status, pause, timeout) in cases:
        receiver = Receiver()
        receiver.statuses, receiver.pause = [status], pause
        with transport(receiver) as variables, cluster(1, [], {
                **variables, **QUICKLY, "OTEL_METRICS_EXPORTER": "none",
                "OTEL_EXPORTER_OTLP_TIMEOUT": timeout}) as nodes:
            client = nodes.client()
            until(lambda: client("INCR", "n") and len(receiver.requests) > 1, "a second request")
            assert receiver.requests[1][0] - receiver.requests[0][0] > 1.9
            assert "refuses an export" not in nodes.log(1)
            assert "ignoring a variable" not in nodes.log(1)


def test_details_of_the_variables():
    receiver, token = Receiver(), "t" * 6000
    with over_http(receiver) as variables, cluster(1, [], {
            **QUICKLY, "OTEL_EXPORTER_OTLP_ENDPOINT": variables["OTEL_EXPORTER_OTLP_ENDPOINT"] + "?k=v",
            "OTEL_EXPORTER_OTLP_HEADERS": f"User-Agent=mine,x-key={token}\r",
            "OTEL_RESOURCE_ATTRIBUTES": "zone=1,broken",
            "OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE": "delta"}) as nodes:
        until(lambda: receiver.metrics, "metrics")
        _, path, headers = receiver.requests[0]
        assert path.endswith("s?k=v") and headers.get_all("User-Agent") == ["mine"]
        assert receiver.keys == {token}
        resource = receiver.resources["skein-1"]
        assert "zone" not in resource and resource["telemetry.sdk.language"] == "c"
        nodes.logged(1, "ignoring a variable.*TEMPORALITY")


def test_own_authority_with_tls12():
    folder = tempfile.TemporaryDirectory()
    key, cert = pathlib.Path(folder.name, "key.pem"), pathlib.Path(folder.name, "cert.pem")
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1",
                    "-nodes", "-keyout", key, "-out", cert, "-subj", "/CN=collector",
                    "-addext", "subjectAltName=IP:127.0.0.1"], check=True, capture_output=True)
    receiver, tls = Receiver(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(cert, key)
    tls.maximum_version = ssl.TLSVersion.TLSv1_2
    with over_http(receiver, tls) as variables, cluster(1, [], {
            **variables, **QUICKLY, "OTEL_EXPORTER_OTLP_CERTIFICATE": str(cert)}):
        until(lambda: receiver.metrics, "metrics")


def counter(nodes, name):
    address = nodes.logged(1, r"metrics addr=(\S+)").group(1)
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{address}/metrics") as page:
        match = re.search(f"^{re.escape(name)} (\\d+)", page.read().decode(), re.M)
    return match and int(match.group(1))


def test_dead_and_silent_collectors():
    """The exports never end in this test, so a write that waited for one would hang."""
    for state in ("dead", "silent"):
        with socket.socket() as collector:
            collector.bind(("127.0.0.1", 0))
            if state == "silent":
                collector.listen()
            variables = {"OTEL_EXPORTER_OTLP_ENDPOINT": f"http://127.0.0.1:{collector.getsockname()[1]}",
                         "OTEL_EXPORTER_OTLP_TIMEOUT": "600000", "OTEL_BSP_EXPORT_TIMEOUT": "600000",
                         "OTEL_BSP_MAX_QUEUE_SIZE": "100", **QUICKLY}
            with cluster(1, ["--metrics", "127.0.0.1:0"], variables) as nodes:
                client = nodes.client()
                for i in range(100):
                    assert client("INCR", "n") == i + 1
                assert counter(nodes, 'skein_telemetry_spans_dropped_total{reason="queue_full"}') >= 500
                nodes.stop(1)


def test_exports_while_a_node_starts_and_stops():
    """With this interval, exports fall between the steps of opening and closing the replicas."""
    with over_http(Receiver()) as variables:
        variables = {**variables, "OTEL_METRIC_EXPORT_INTERVAL": "1"}
        for flags in [["--groups", 16], ["--store", "lmdb"], ["--partitions", 4]]:
            with cluster(1, flags, variables) as nodes:
                nodes.stop(1)


def test_nothing_is_exported_unless_configured():
    receiver = Receiver()
    with over_http(receiver) as variables:
        cases = [QUICKLY, {**variables, "OTEL_SDK_DISABLED": "TRUE"},
                 {**variables, "OTEL_EXPORTER_OTLP_PROTOCOL": "http/json"}]
        for case in cases:
            with cluster(1, ["--metrics", "127.0.0.1:0"], case) as nodes:
                assert counter(nodes, "skein_telemetry_spans_exported_total") is None
                nodes.stop(1)
                if case is cases[-1]:
                    nodes.logged(1, "OTEL_EXPORTER_OTLP_PROTOCOL: expected http/protobuf or grpc")
    assert not receiver.keys


run_cases([case for name, case in globals().items() if name.startswith("test_")], sys.argv[2:])
