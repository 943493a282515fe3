#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a node's passwords and rights hold on every path, and its TLS port works with other
programs' clients and with Skein's own commands.

    access_test.py SKEIN MAKE_CERTIFICATES [reload]     reload: also change the files
"""
import hashlib
import os
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Client, need, replace_file, until
from fixture import Node, client_context, expect, run, workspace

SKEIN, MAKE_CERTIFICATES = (os.path.abspath(path) for path in sys.argv[1:3])
USERS = ("\ufeff# name rights password\r\nviewer\tread-only  two words \r\n\r\n"
         f"app read-write sha256:{hashlib.sha256(b'a@p,p').hexdigest()}\r\napp read-write next")
WRITE_SCRIPT = "return redis.call('set', KEYS[1], 'by script')"


def log_in(node, *credentials):
    client = Client(node.tls_port, tls=client_context())
    assert client("AUTH", *credentials) == "OK"
    return client


def anonymous_clients_can_do_nothing(node):
    admin = log_in(node, "secret")
    names = {row[0] for row in admin("COMMAND")} - {"auth", "quit", "reset"}
    assert len(names) > 50
    for name in sorted(names) + ["unknown"]:
        client = Client(node.port)
        for words in ([name], [name, "k", "v"]) if name != "hello" else ([name], [name, "3"]):
            assert client(*words).startswith("NOAUTH"), words
    client = Client(node.port)
    assert client("SKEIN", "SNAPSHOT").startswith("NOAUTH")
    assert client("EVAL", "return 7", "0").startswith("NOAUTH")
    assert admin("SCRIPT", "EXISTS", hashlib.sha1(b"return 7").hexdigest()) == [0]
    for wrong in (["secre"], [""], ["viewer", "secret"], ["nobody", "secret"],
                  ["default\0", "secret"], ["viewer", "x" * 600]):
        assert client("AUTH", *wrong).startswith("WRONGPASS"), wrong
    assert client("HELLO", "3", "AUTH", "app", "x").startswith("WRONGPASS")
    assert node.metric(1, "skein_kv_auth_failures_total") == 7
    assert 3 in client("HELLO", "3", "AUTH", "app", "next")
    assert " user=app " in client("CLIENT", "INFO")
    assert client("RESET") == "RESET" and client("GET", "k").startswith("NOAUTH")
    assert admin("CONFIG", "GET", "requirepass") == ["requirepass", "(hidden)"]


def anonymous_clients_have_limits(node):
    client = Client(node.port)
    client.send(("SET", "k", "x" * 5000))
    assert client.read().startswith("NOAUTH") and client.is_closed()
    client = Client(node.port)
    client.send(*[("AUTH", "guess")] * 40)
    assert [client.read().split()[0] for _ in range(32)] == ["WRONGPASS"] * 32 and client.is_closed()
    eager = Client(node.port)
    eager.send(("AUTH", "secret"), ("SET", "big", "x" * 500000))
    assert [eager.read(), eager.read()] == ["OK", "OK"]


def rights_hold(node):
    admin, app = log_in(node, "secret"), log_in(node, "app", "a@p,p")
    viewer = log_in(node, "viewer", "two words")
    assert app("SET", "k", "v") == "OK" and viewer("GET", "k") == "v"
    for name, _, flags, *_ in admin("COMMAND"):
        if "write" in flags:
            assert viewer(name, "k", "1").startswith("NOPERM"), name
    viewer.send(("GET", "k"), ("DEL", "k"), ("GET", "k"))
    assert [viewer.read().split()[0] for _ in range(3)] == ["v", "NOPERM", "v"]
    viewer.send(("MULTI",), ("GET", "k"), ("SET", "k", "w"), ("EXEC",))
    assert [viewer.read().split()[0] for _ in range(4)] == ["OK", "QUEUED", "NOPERM", "EXECABORT"]

    digest = app("SCRIPT", "LOAD", WRITE_SCRIPT)
    assert viewer("EVAL", "return redis.call('get', KEYS[1])", "1", "k") == "v"
    for call in (("EVAL", WRITE_SCRIPT, "1", "k"), ("EVALSHA", digest, "1", "k")):
        assert "read-only scripts" in viewer(*call)
        assert viewer("MULTI") == "OK" and viewer(*call) == "QUEUED"
        assert "read-only scripts" in viewer("EXEC")[0]
    assert "not allowed from script" in app("EVAL", "return redis.call('flushall')", "0")

    session = app("SKEIN", "SESSION", "OPEN")
    assert viewer("SKEIN", "ONCE", session, "1", "SET", "k", "w").startswith("NOPERM")
    assert viewer("SKEIN", "SESSION", "CLOSE", session).startswith("NOPERM")
    for line in ("FLUSHALL", "flushdb", f"SKEIN ONCE {session} 1 FLUSHALL", "SKEIN SNAPSHOT",
                 "SKEIN REMOVE 1", "skein add 2=127.0.0.1:9", "SKEIN TRANSFER", "SKEIN INVITE",
                 "CONFIG SET loglevel off", "CLIENT LIST", "SCRIPT FLUSH"):
        for client in (viewer, app):
            assert client(*line.split()).startswith("NOPERM"), line
    assert viewer("GET", "k") == "v"
    assert app("SKEIN", "ONCE", session, "1", "SET", "k", "w") == "OK"
    assert app("EVALSHA", digest, "1", "k") == "OK" and admin("FLUSHALL") == "OK"


def other_programs_connect(node):
    port, script = node.tls_port, "AUTH secret\r\nPING\r\nQUIT\r\n"
    redis = ("redis-cli", "--no-auth-warning", "--cacert", "ca.pem")
    expect(run(*redis, "--tls", "-p", port, "-a", "secret", "SET", "k", "v"), 0, "OK")
    expect(run(*redis, "-3", "-u", f"rediss://app:next@localhost:{port}", "GET", "k"), 0, "^v$")
    expect(run(*redis, "-p", port, "PING"), None, "requires TLS")
    gnutls = ("gnutls-cli", "--x509cafile=ca.pem", f"--port={port}", "--verify-hostname=localhost",
              "127.0.0.1")
    expect(run(*gnutls, text=script), 0, "TLS1.3", "certificate is trusted", r"\+PONG")
    expect(run(*gnutls, "--inline-commands", text="^rekey^\n" + script), 0, "Rekey was", r"\+PONG")
    openssl = ("openssl", "s_client", "-CAfile", "ca.pem", "-verify_return_error", "-ign_eof",
               "-verify_ip", "127.0.0.1", "-connect", f"127.0.0.1:{port}")
    expect(run(*openssl, "-sess_out", "ticket", text=script), 0, "New, TLSv1.3", r"\+PONG")
    expect(run(*openssl, "-sess_in", "ticket", text=script), 0, "Reused, TLSv1.3", r"\+PONG")
    expect(run(*openssl, "-tls1_2", text=script), 1, "alert")
    until(lambda: node.metric(1, 'skein_kv_tls_failures_total{reason="version"}') == 1, "the count")


def own_commands_connect(node):
    plain, secure = f"--connect=127.0.0.1:{node.port}", f"--connect=127.0.0.1:{node.tls_port}"
    good = (secure, "--tls-ca=ca.pem", "--password-file=password")
    url = f"--connect=rediss://app:a%40p%2Cp@localhost:{node.tls_port}/0"
    expect(run(SKEIN, "set", url, "--tls-ca=ca.pem", "k", "w"), 0, "OK")
    expect(run(SKEIN, "get", plain, "k", env={"SKEIN_PASSWORD": "secret"}), 0, "^w$")
    expect(run(SKEIN, "get", url, "k", env={"SSL_CERT_FILE": "ca.pem"}), 0, "^w$")
    commands = (["del", "k"], ["status"], ["cluster", "members"], ["snapshot", "save", "backup"],
                ["cluster", "transfer", "1"])
    for command in commands:
        expect(run(SKEIN, *command, *good), 0)
    for command in (*commands, ["get", "k"], ["cluster", "remove", "1"]):
        expect(run(SKEIN, *command, plain), 1, "requires a password")
        expect(run(SKEIN, *command, plain, "--password=x"), 1, "WRONGPASS")
    viewer = (plain, "--user=viewer", "--password=two words")
    expect(run(SKEIN, "set", "k", "v", *viewer), 1, "NOPERM")
    expect(run(SKEIN, "snapshot", "save", "stolen", *viewer), 1, "NOPERM")
    expect(run(SKEIN, "get", "k", secure), 1, "requires TLS")
    expect(run(SKEIN, "get", "k", plain, "--tls-ca=ca.pem"), 1, "does not speak TLS")
    expect(run(SKEIN, "get", "k", secure, "--tls-ca=other/ca.pem"), 1, "trusted authority")
    expect(run(SKEIN, "get", "k", *good, "--tls-name=elsewhere"), 1, "not valid for the name")
    expect(run(SKEIN, "get", "k", "--user=app"), 64, "--user needs")


def files_are_reloaded(node):
    old, kept = log_in(node, "app", "a@p,p"), log_in(node, "app", "next")
    replace_file("users", "app read-write next\nnew admin fresh\n")
    for name in ("server.pem", "server.key"):
        replace_file(name, pathlib.Path("other", name).read_text(), 0o600)
    assert old.is_closed() and kept("PING") == "PONG"
    until(lambda: "certificates reloaded" in node.log(1), "the new certificate")
    assert Client(node.tls_port, tls=client_context("other/ca.pem"))("AUTH", "new", "fresh") == "OK"
    replace_file("users", "app next\n")
    until(lambda: "line 1: expected NAME" in node.log(1), "the complaint")
    assert kept("PING") == "PONG" and Client(node.port)("PING").startswith("NOAUTH")
    assert not any(secret in node.log(1) for secret in ("secret", "fresh", "guess"))


def mutual_tls():
    with Node(SKEIN, "--tls-client-ca=ca.pem", "--tls-only", "--allow-tls12") as node:
        assert node.logged(1, r"listening.* addr=\S+:(\d+)")[1] == str(node.tls_port)
        at = f"127.0.0.1:{node.tls_port}"
        get = (SKEIN, "get", "k", f"--connect={at}", "--tls-ca=ca.pem")
        expect(run(*get, "--tls-cert=client.pem", "--tls-key=client.key"), 2, "nil")
        expect(run(*get), 1, "requires a client certificate")
        expect(run(*get, "--tls-cert=other/client.pem", "--tls-key=other/client.key"), 1, "refused")
        openssl = ("openssl", "s_client", "-tls1_2", "-ign_eof", "-connect", at)
        mine, script = ("-cert", "client.pem", "-key", "client.key"), "PING\r\nQUIT\r\n"
        expect(run(*openssl, *mine, "-sess_out", "ticket", text=script), 0, "TLSv1.2", r"\+PONG")
        expect(run(*openssl, *mine, "-sess_in", "ticket", text=script), 0, "Reused", r"\+PONG")
        expect(run(*openssl, text=script), 1, "alert")
        name = run("openssl", "x509", "-in", "client.pem", "-noout", "-subject")[1].split("=")[-1].strip()
        context = client_context()
        context.load_cert_chain("client.pem", "client.key")
        early = Client(node.tls_port, tls=context)
        assert early("ACL", "SETUSER", f"cert:{name}", "on", "~own:*", "+@all") == "OK"
        for client in (early, Client(node.tls_port, tls=context)):
            assert client("ACL", "WHOAMI") == f"cert:{name}" and client("GET", "own:k") is None
            assert client("GET", "k").startswith("NOPERM")


def anonymous_clients_make_room():
    with Node(SKEIN, "--requirepass=secret", "--clients-max=2") as node:
        first = Client(node.port)
        assert first("AUTH", "secret") == "OK"
        client = Client(node.port)
        assert client("PING").startswith("NOAUTH")
        second = Client(node.port)
        assert second("AUTH", "secret") == "OK" and client.is_closed()
        assert "max number of clients" in Client(node.port).read() and first("PING") == "PONG"


def keys():
    status, public_key = run(SKEIN, "key", "new", "node.key")
    assert status == 0 and len(public_key) == 65 and os.stat("node.key").st_mode & 0o777 == 0o600
    expect(run(SKEIN, "key", "new", "node.key"), 1, "never overwritten")
    expect(run("openssl", "pkey", "-in", "node.key", "-outform", "DER", "-out", "der.key"), 0)
    expect(run("openssl", "pkey", "-in", "node.key", "-pubout", "-outform", "DER", "-out", "pub"), 0)
    assert pathlib.Path("pub").read_bytes()[-32:].hex() == public_key.strip()
    windows = "\ufeff" + pathlib.Path("node.key").read_text().replace("\n", "\r\n")
    pathlib.Path("windows.key").write_bytes(windows.encode())
    for name in ("node.key", "der.key", "windows.key"):
        assert run(SKEIN, "key", "show", name) == (0, public_key)
    expect(run(SKEIN, "key", "show", "server.key"), 1, "not an Ed25519 key")
    expect(run(SKEIN, "key", "show", "ca.pem"), 1, "not an unencrypted PKCS#8")


need("redis-cli", "gnutls-cli", "openssl")
with workspace(MAKE_CERTIFICATES):
    keys()
    mutual_tls()
    anonymous_clients_make_room()
    pathlib.Path("users").write_bytes(USERS.encode())
    pathlib.Path("password").write_bytes(b"secret\r\n")
    with Node(SKEIN, "--requirepass-file=password", "--users-file=users") as started:
        for case in (anonymous_clients_can_do_nothing, anonymous_clients_have_limits, rights_hold,
                     other_programs_connect,
                     own_commands_connect, *([files_are_reloaded] if sys.argv[3:] else [])):
            case(started)
            print("ok", case.__name__)
print("ok")
