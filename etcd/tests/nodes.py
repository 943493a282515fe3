# SPDX-License-Identifier: Apache-2.0
"""Clusters of real skein-etcd processes, and a small gRPC client for them."""
import functools
import os
import pathlib
import queue
import subprocess
import sys
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tests"))
import harness

# While no call waits, grpcio handles one event of all its connections in each such interval. With
# the default of 5 s, clients of stopped nodes keep another from connecting again for a minute.
os.environ["GRPC_CLIENT_CHANNEL_BACKUP_POLL_INTERVAL_MS"] = "10"
try:
    import grpc
    from google.protobuf import descriptor_pb2, message_factory
except ImportError as missing:
    print(f"SKIP: {missing}")
    sys.exit(77)

PATIENCE_S, free_port = harness.PATIENCE, harness.free_port
# A call fails while its node is unavailable.
until = functools.partial(harness.until, ignoring=(grpc.RpcError,))
with tempfile.NamedTemporaryFile() as compiled:
    subprocess.run(["protoc", f"-I{ROOT}", "-o", compiled.name, *ROOT.glob("etcd/proto/*.proto")], check=True)
    FILES = descriptor_pb2.FileDescriptorSet.FromString(compiled.read()).file
TYPES = message_factory.GetMessages(FILES)
METHODS = {method.name: (f"/{file.package}.{service.name}/{method.name}", method)
           for file in FILES for service in file.service for method in service.method}


class Stream:
    def __init__(self, start, request_type):
        self.requests, self.request_type = queue.Queue(), request_type
        self.call = start(iter(self.requests.get, None))

    def send(self, **fields):
        self.requests.put(self.request_type(**fields))
        return self

    def read(self):
        return next(self.call)

    def events(self, count):
        found = []
        while len(found) < count:
            response = self.read()
            assert not response.canceled, response
            found += response.events
        return found


class Client:
    """client.Put(key=b"k") makes that call; with later=True it returns a future."""

    def __init__(self, port, credentials=None, host="127.0.0.1", **metadata):
        target = f"{host}:{port}"
        options = [("grpc.max_receive_message_length", -1), ("grpc.enable_http_proxy", 0),
                   ("grpc.use_local_subchannel_pool", 1), ("grpc.initial_reconnect_backoff_ms", 100),
                   ("grpc.max_reconnect_backoff_ms", 100)]
        self.port, self.metadata = port, list(metadata.items())
        self.channel = (grpc.secure_channel(target, credentials, options) if credentials
                        else grpc.insecure_channel(target, options))

    def __getattr__(self, name):
        path, method = METHODS[name]
        request_type, response_type = TYPES[method.input_type[1:]], TYPES[method.output_type[1:]]
        kind = "_".join("stream" if side else "unary" for side in (method.client_streaming, method.server_streaming))
        stub = getattr(self.channel, kind)(path, request_type.SerializeToString, response_type.FromString)

        def call(later=False, wait=False, **fields):
            def start(request):
                return (stub.future if later else stub)(request, timeout=PATIENCE_S, metadata=self.metadata,
                                                        wait_for_ready=wait)
            return Stream(start, request_type) if method.client_streaming else start(request_type(**fields))
        return call

    def watch(self, **fields):
        stream = self.Watch().send(create_request=fields)
        stream.created = stream.read()
        return stream

    def login(self, name, password):
        return Client(self.port, token=self.Authenticate(name=name, password=password).token)


class Cluster(harness.Sandbox):
    """A test may edit `commands` before it starts them. The last of several nodes keeps its keys in LMDB."""

    def __init__(self, program, count, *flags, credentials=None):
        super().__init__()
        self.clients = [Client(self.base + n, credentials) for n in range(count)]
        peers = ",".join(f"{n + 1}=127.0.0.1:{self.base + 100 + n}" for n in range(count))
        self.commands = [[program, f"--node={n + 1}", f"--peers={peers}", f"--data={self.dir}/{n}",
                          f"--listen=127.0.0.1:{self.clients[n].port}", "--segment-bytes=4M", "--log-level=error",
                          "--election-ticks=30", "--command-timeout-ms=30000", *flags] for n in range(count)]
        if count > 1:
            self.commands[-1] += ["--store=lmdb", "--store-buffer-bytes=256K"]

    def launch(self, n):
        """The node logs only errors, which go to the test's own output."""
        self.spawn(n, self.commands[n], stderr=None)

    def start(self):
        for n in range(len(self.commands)):
            if n not in self.processes:
                self.launch(n)
        for client in self.clients:
            until(lambda client=client: client.AuthStatus(wait=True))
        return self.clients

    def close(self):
        try:
            for client in self.clients:
                client.channel.close()
            self.stop(*self.processes)
        finally:
            super().close()
