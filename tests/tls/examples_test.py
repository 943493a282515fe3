#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the examples work, and so the library does with OpenSSL's and GnuTLS's own programs: as
client and as server, with certificates and with raw public keys.

    examples_test.py SKEIN MAKE_CERTIFICATES TLS_ECHO TLS_MUTUAL
"""
import os
import pathlib
import shutil
import signal
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import need, until
from fixture import background, expect, run, workspace

SKEIN, MAKE_CERTIFICATES, ECHO, MUTUAL = (os.path.abspath(path) for path in sys.argv[1:5])
ANY_PORT, READY = "127.0.0.1:0", r"listening on port (\d+)\n"


def send(port, ca="ca.pem", name="localhost"):
    return run(ECHO, "send", f"127.0.0.1:{port}", ca, name, "hello")


def against_openssl():
    expect(run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=rsa",
               "-addext", "subjectAltName=DNS:localhost", "-keyout", "rsa.key", "-out", "rsa.pem"), 0)
    server = ("openssl", "s_server", "-accept", ANY_PORT, "-rev", "-cert", "rsa.pem", "-key",
              "rsa.key")
    ready = r"ACCEPT 127.0.0.1:(\d+)\n"
    # A server that insists on P-384 makes the client send a second ClientHello.
    with background(*server, "-groups", "P-384", ready=ready) as (_, port, _):
        expect(send(port, "rsa.pem"), 0, "^olleh$")
    with background(*server, "-tls1_2", ready=ready) as (_, port, _):
        expect(send(port, "rsa.pem"), 1, "TLS versions")


def echo():
    with background(ECHO, "serve", ANY_PORT, "server.pem", "server.key", ready=READY) as running:
        process, port, output = running
        expect(send(port), 0, "^hello$")
        expect(send(port, name="example.org"), 1, "not valid for the name")
        shutil.copy("rsa.pem", "server.pem")
        shutil.copy("rsa.key", "server.key")
        process.send_signal(signal.SIGHUP)
        until(lambda: "reloaded" in output(), "the reload")
        expect(send(port, "rsa.pem"), 0, "^hello$")
    assert process.returncode == 0


def certificates():
    with background(MUTUAL, ANY_PORT, "server.pem", "server.key", "ca.pem", ready=READY) as running:
        process, port, output = running
        client = ("openssl", "s_client", "-quiet", "-connect", f"127.0.0.1:{port}")
        expect(run(*client, "-cert", "client.pem", "-key", "client.key"), 0, "hello, CN=client")
        expect(run(*client), 1, "certificate required")
        until(lambda: "refused (no_certificate)" in output(), "the refusal")
    assert process.returncode == 0


def raw_keys():
    public = {name: run(SKEIN, "key", "new", name)[1].strip() for name in ("node", "ann", "bob")}
    with background(MUTUAL, ANY_PORT, "node", public["ann"], ready=READY) as (process, port, output):
        for name in ("ann", "bob"):
            expect(run("openssl", "pkey", "-in", name, "-pubout", "-out", "public"), 0)
            result = run("gnutls-cli", f"--port={port}", "--no-ca-verification",
                         "--priority=NORMAL:-CTYPE-ALL:+CTYPE-CLI-RAWPK:+CTYPE-SRV-RAWPK",
                         f"--rawpkkeyfile={name}", "--rawpkfile=public", "127.0.0.1")
            expect(result, None, "Raw Public Key")
            assert (f"hello, {public[name]}" in result[1]) == (name == "ann"), result
        until(lambda: f"({public['bob']}) is not pinned" in output(), "the refusal")
    assert process.returncode == 0


need("gnutls-cli", "openssl")
with workspace(MAKE_CERTIFICATES):
    for case in (against_openssl, echo, certificates, raw_keys):
        case()
        print("ok", case.__name__)
