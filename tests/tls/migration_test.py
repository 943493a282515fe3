#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: connections that move between shards, with and without TLS, lose no byte and keep their
state, and a revoked password or a stop reaches them there.

    migration_test.py SKEIN MAKE_CERTIFICATES
"""
import os
import pathlib
import random
import ssl
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Client, replace_file, until
from fixture import Node, client_context, workspace

SKEIN, MAKE_CERTIFICATES = (os.path.abspath(path) for path in sys.argv[1:3])
CLIENT_COUNT = 12
USERS = "admin admin secret\napp read-write one\n"


def log_in(node, number, *credentials):
    client = Client(node.tls_port, tls=client_context()) if number % 2 else Client(node.port)
    assert client("AUTH", *credentials) == "OK"
    return client


def work(client, number, stop):
    """Returns how many increments were acknowledged, or None if the node closed the connection."""
    dice, count = random.Random(number), 0
    assert client("SELECT", str(number)) == "OK" and client("CLIENT", "SETNAME", "me") == "OK"
    while not stop.is_set():
        commands, wanted = [], []
        for _ in range(dice.choice([1, 1, 5, 40])):
            count += 1
            commands.append(("INCR", "n"))
            wanted.append(count)
        # What follows a command for shard 0 has been received already, and must go back with it.
        if dice.random() < 0.03:
            value = str(count) * dice.choice([1, 20000])
            commands += [("CLIENT", "GETNAME"), ("SET", "v", value), ("PING",), ("STRLEN", "v")]
            wanted += ["me", "OK", "PONG", len(value)]
        try:
            client.send(*commands)
            for reply in wanted:
                assert (got := client.read()) == reply, (got, wanted)
        except (ConnectionError, ssl.SSLError):
            return None
    return count


def under_load(node, credentials, act):
    stop = threading.Event()
    with ThreadPoolExecutor(CLIENT_COUNT) as pool:
        before = node.metric(1, "skein_kv_connections_lent_total")
        jobs = [pool.submit(work, log_in(node, i, *credentials), i, stop)
                for i in range(CLIENT_COUNT)]
        try:
            until(lambda: node.metric(1, "skein_kv_connections_lent_total") > before + 2 * CLIENT_COUNT
                  or any(job.done() for job in jobs), "migrated connections")
            act(jobs)
        finally:
            stop.set()
        return [job.result() for job in jobs]


def until_all_closed(jobs):
    until(lambda: all(job.done() for job in jobs), "the clients to be closed")


with workspace(MAKE_CERTIFICATES):
    users = pathlib.Path("users")
    users.write_text(USERS)
    with Node(SKEIN, "--shards=3", "--users-file=users", "--slowlog-us=0") as node:
        admin = log_in(node, 0, "admin", "secret")
        counts = under_load(node, ("app", "one"), lambda jobs: None)
        assert f"cmdstat_incr:calls={sum(counts)}," in admin("INFO", "commandstats")
        assert node.metric(1, 'skein_kv_commands_total{command="incr"}') == sum(counts)

        entries = [entry[3] for entry in admin("SLOWLOG", "GET", "128") if entry[3][0] == "INCR"]
        assert entries and all(words[-1].startswith("(cause=") for words in entries), entries

        def revoke(jobs):
            replace_file(users, USERS.replace("one", "two"))
            until_all_closed(jobs)

        assert admin("FLUSHALL") == "OK"
        assert under_load(node, ("app", "one"), revoke) == [None] * CLIENT_COUNT

        def stop_node(jobs):
            node.processes[1].terminate()
            until_all_closed(jobs)
            node.processes[1].wait()

        assert admin("FLUSHALL") == "OK"
        assert under_load(node, ("app", "two"), stop_node) == [None] * CLIENT_COUNT
