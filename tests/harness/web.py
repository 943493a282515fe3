# SPDX-License-Identifier: Apache-2.0
"""Single HTTP requests, which no proxy of the environment sees."""
import base64
import collections
import contextlib
import http.client
import json
import socket

from .waiting import PATIENCE

GRPC_CHECK = "/grpc.health.v1.Health/Check"


class Answer(collections.namedtuple("Answer", "status body headers")):
    @property
    def json(self):
        return json.loads(self.body)


def bearer(token):
    return {"Authorization": f"Bearer {token}"} if token else {}


def basic(user, password):
    return {"Authorization": "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()}


def request(host, port, method, path, body=None, headers=None):
    with contextlib.closing(http.client.HTTPConnection(host, port, PATIENCE)) as connection:
        connection.request(method, path, json.dumps(body) if isinstance(body, dict) else body, headers or {})
        response = connection.getresponse()
        return Answer(response.status, response.read(), response.headers)


def grpc_is_serving(port):
    def frame(kind, flags, stream, data):
        return len(data).to_bytes(3, "big") + bytes([kind, flags]) + stream.to_bytes(4, "big") + data

    fields = (b":method", b"POST", b":scheme", b"http", b":authority", b"a", b":path", GRPC_CHECK.encode(),
              b"content-type", b"application/grpc", b"te", b"trailers")
    head = b"".join(bytes([0] * (1 - i % 2) + [len(text)]) + text for i, text in enumerate(fields))
    with socket.create_connection(("127.0.0.1", port), PATIENCE) as connection, connection.makefile("rb") as reader:
        connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(4, 0, 0, b"") + frame(1, 4, 1, head)
                           + frame(0, 1, 1, bytes(5)))
        while True:
            header = reader.read(9)
            data = reader.read(int.from_bytes(header[:3], "big"))
            if header[3] == 0:
                return {b"\x08\x01": True, b"\x08\x02": False}[data[5:]]
