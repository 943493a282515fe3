#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: 10,000 stalled handshakes, oversized certificates and clients that never read leave a
node's memory bounded, and old and new clients are served meanwhile.

    stall_test.py SKEIN MAKE_CERTIFICATES
"""
import contextlib
import os
import pathlib
import resource
import socket
import ssl
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import PATIENCE, Client, need, until
from fixture import Node, client_context, expect, run, workspace

SKEIN, MAKE_CERTIFICATES = (os.path.abspath(path) for path in sys.argv[1:3])
STALLED, PENDING_MAX, BUDGET_MIB, LIMIT_MIB = 10000, 1024, 128, 400


def mutual_context(name="client"):
    context = client_context()
    context.load_cert_chain(f"{name}.pem", f"{name}.key")
    return context


def client_hello():
    outgoing = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        client_context().wrap_bio(ssl.MemoryBIO(), outgoing,
                                  server_hostname="localhost").do_handshake()
    return outgoing.read()


def failures(node, *reasons):
    return sum(node.metric(1, f'skein_kv_tls_failures_total{{reason="{r}"}}') for r in reasons)


def stalled_handshakes(node, established):
    """A third sends nothing, a third half a ClientHello, a third a whole one."""
    hello, held, waits = client_hello(), [], []
    for i in range(STALLED):
        held.append(socket.create_connection(("127.0.0.1", node.tls_port), PATIENCE))
        with contextlib.suppress(ConnectionError):
            held[-1].sendall(hello[:len(hello) * (i % 3) // 2])
        if i % 100 == 0:
            begun = time.monotonic()
            assert established("PING") == "PONG"
            waits.append(time.monotonic() - begun)
    until(lambda: failures(node, "overload", "timeout") >= STALLED - PENDING_MAX, "the drops")
    assert node.metric(1, "skein_kv_tls_handshakes_pending") <= PENDING_MAX
    assert Client(node.tls_port, tls=mutual_context())("SET", "k", "v") == "OK"
    waits.sort()
    print(f"{STALLED} stalled handshakes: {failures(node, 'overload'):.0f} dropped, an established "
          f"client's PING took {waits[len(waits) // 2] * 1000:.1f} ms (median), "
          f"{waits[-1] * 1000:.1f} ms (worst)")


def oversized_certificates(node, _):
    names = ",".join(f"DNS:host-{i}.example.org" for i in range(3000))
    expect(run("openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=big",
               "-addext", f"subjectAltName={names}", "-keyout", "big.key", "-out", "big.pem"), 0)
    context = mutual_context("big")
    for _ in range(100):
        with contextlib.suppress(ssl.SSLError, ConnectionError):
            raise AssertionError(Client(node.tls_port, tls=context)("PING"))
    until(lambda: failures(node, "too_big") == 100, "the refusals")
    print(f"100 certificates of {os.path.getsize('big.pem') * 3 // 4096} KiB: all refused")


def clients_that_never_read(node, established):
    assert established("SET", "big", "x" * 500000) == "OK"
    deaf = [Client(node.tls_port, tls=mutual_context()) for _ in range(10)]
    for client in deaf:
        client.send(*[("GET", "big"), ("PING",)] * 400)
    until(lambda: node.metric(1, "skein_kv_reply_buffer_bytes") >= 10 * 500000, "blocked replies")
    assert established("GET", "k") == "v"
    print("10 clients that ask for 200 MB each and never read: others are served")


def check_memory(budget_mib, *cases):
    with Node(SKEIN, "--tls-client-ca=ca.pem") as node:
        first = Client(node.tls_port, tls=mutual_context())
        assert first("SET", "k", "v") == "OK"
        before = node.memory_mib(1)
        for case in cases:
            case(node, first)
        grown = node.memory_mib(1, "VmHWM") - before
        print(f"peak memory: {grown:.0f} MiB more than the {before:.0f} MiB at the start")
        assert grown < budget_mib and node.processes[1].poll() is None


need("openssl")
limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
if limit < STALLED + 200:
    print(f"SKIP: only {limit} descriptors are allowed")
    sys.exit(77)
resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))
with workspace(MAKE_CERTIFICATES):
    check_memory(BUDGET_MIB, stalled_handshakes, oversized_certificates)
    # The budget for replies follows the node's limit, which it inherits.
    resource.setrlimit(resource.RLIMIT_DATA, (LIMIT_MIB << 20, resource.getrlimit(resource.RLIMIT_DATA)[1]))
    check_memory(LIMIT_MIB, clients_that_never_read)
