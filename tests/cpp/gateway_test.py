#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a gateway serves HTTP/1 clients that are plain, half closed or gone.
This script is its backend too.

    gateway_test.py GATEWAY [CASE...]
"""
import http.client
import os
import pathlib
import socket
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import PATIENCE, Sandbox, run_cases
from harness.web import grpc_is_serving, request

PROGRAM = os.path.abspath(sys.argv[1])
WHOLE = b"HTTP/1.1 201 Created\r\nConnection: close\r\nContent-Length: 3\r\n\r\ntea"
STREAM = b"HTTP/1.1 200 OK\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n3\r\ntea\r\n"


class Gateway:
    def __init__(self, box):
        self.port, self.backend = box.base, socket.create_server(("127.0.0.1", box.base + 1))
        self.backend.settimeout(PATIENCE)
        box.spawn("gateway", [PROGRAM, f"127.0.0.1:{box.base}", f"http://127.0.0.1:{box.base + 1}"])
        box.logged("gateway", "listening")

    def ask(self, method="GET", headers=""):
        """Returns the client's connection, the backend's, and the head that the backend has received."""
        client = socket.create_connection(("127.0.0.1", self.port), PATIENCE)
        client.sendall(f"{method} /shop HTTP/1.1\r\nHost: a\r\n{headers}\r\n".encode())
        upstream = self.backend.accept()[0]
        upstream.settimeout(PATIENCE)
        return client, upstream, read_until(upstream, b"\r\n\r\n")


def read_until(connection, end):
    text = b""
    while not text.endswith(end):
        byte = connection.recv(1)
        assert byte, text
        text += byte
    return text


def response_of(client):
    response = http.client.HTTPResponse(client)
    response.begin()
    return response.status, response.read()


def hints_do_not_reach_http1_clients(box):
    client, upstream, _ = Gateway(box).ask()
    upstream.sendall(b"HTTP/1.1 103 Early Hints\r\nLink: </a.css>; rel=preload\r\n\r\n" + WHOLE)
    assert response_of(client) == (201, b"tea")


def only_departed_clients_lose_their_requests(box):
    gateway = Gateway(box)
    staying, leaving = ([gateway.ask(method)[:2] for method in ("GET", "PUT")] for _ in range(2))
    for client, _ in staying:
        client.shutdown(socket.SHUT_WR)
    for client, _ in leaving:
        client.close()
    for _, upstream in leaving:
        assert upstream.recv(1) == b""
    for client, upstream in staying:
        assert client.recv(1, socket.MSG_PEEK) == b"H"
        upstream.sendall(WHOLE)
        assert response_of(client) == (201, b"tea")


def a_probed_stream_is_whole_or_visibly_cut(box):
    gateway = Gateway(box)
    whole, cut = (gateway.ask()[:2] for _ in range(2))
    for client, upstream in whole, cut:
        upstream.sendall(STREAM)
        read_until(client, b"tea\r\n")
        client.shutdown(socket.SHUT_WR)
        assert client.recv(1) == b"0"
    whole[1].sendall(b"3\r\nrum\r\n0\r\n\r\n")
    assert whole[0].makefile("rb").read().lstrip(b"0").startswith(b"3\r\nrum\r\n0")
    cut[1].close()
    assert read_until(cut[0], b"\n").lstrip(b"0") == b"1\r\n"


def grpc_health_ignores_the_database(box):
    Gateway(box)
    assert request("127.0.0.1", box.base, "GET", "/readyz").status == 503
    assert grpc_is_serving(box.base)


run_cases([hints_do_not_reach_http1_clients, only_departed_clients_lose_their_requests,
           a_probed_stream_is_whole_or_visibly_cut, grpc_health_ignores_the_database], sys.argv[2:], Sandbox)
