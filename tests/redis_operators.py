#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the commands with which operators manage and watch a node's clients do what they say: CLIENT
PAUSE, the idle timeout, LATENCY, SAVE, LASTSAVE, MEMORY STATS, ACL LOG, the flags of keys,
the tips of commands, and the count of tracked keys.

    tests/redis_operators.py SKEIN
"""
import sys
import tempfile
import time

from redis_peer import OK, Error, Servers, until

LONG_MS = 600_000


def is_closed(admin, client_id):
    return admin.call("CLIENT", "LIST", "ID", client_id) == b""


def paused_writes(servers):
    admin, writer, scripter, transactor = (servers.client() for _ in range(4))
    for wrong in (("x",), (-1,), (2**63 - 1,), (1, "READ"), (1, "ALL", "ALL")):
        assert isinstance(admin.call("CLIENT", "PAUSE", *wrong), Error), wrong
    assert admin.call("CLIENT", "PAUSE", LONG_MS, "WRITE") == OK
    assert admin.call("CLIENT", "PAUSE", 0, "WRITE") == OK  # it does not shorten the first
    writer.send(("GET", "n"), ("INCR", "n"))
    scripter.send(("PING",), ("EVAL", "return redis.call('incr', KEYS[1])", 1, "n"))
    transactor.send(("MULTI",), ("INCR", "n"), ("EXEC",))
    assert writer.reply() is None and scripter.reply() == ("+", b"PONG")
    assert [transactor.reply(), transactor.reply()] == [OK, ("+", b"QUEUED")]
    assert admin.call("GET", "n") is None

    killed = servers.client()
    killed_id = killed.call("CLIENT", "ID")
    killed.send(("PING",), ("INCRBY", "n", 100))
    killed.reply()
    assert admin.call("CLIENT", "KILL", "ID", killed_id) == 1
    assert admin.call("CLIENT", "UNPAUSE") == OK
    assert sorted([writer.reply(), scripter.reply(), *transactor.reply()]) == [1, 2, 3]
    assert admin.call("GET", "n") == b"3"


def paused_reads(servers):
    client = servers.client()
    begun = time.monotonic()
    assert client.call("CLIENT", "PAUSE", 200) == OK
    assert client.call("PING") == ("+", b"PONG") and time.monotonic() - begun >= 0.19
    assert client.call("CLIENT", "PAUSE", LONG_MS, "ALL") == OK
    client.send(("EXISTS", "nothing"))
    assert servers.client(resp3=True).call("CLIENT", "UNPAUSE") == OK
    assert client.reply() == 0


def idle_clients(servers):
    subscriber, blocked, idle, admin = (servers.client() for _ in range(4))
    assert isinstance(admin.call("CONFIG", "SET", "timeout", -1), Error)
    subscriber.call("SUBSCRIBE", "news")
    blocked.send(("BLPOP", "jobs", 0))
    until(lambda: admin.info("blocked_clients") == "1", "the client blocks")
    idle_id = idle.call("CLIENT", "ID")
    assert admin.call("CONFIG", "SET", "timeout", 1) == OK
    until(lambda: is_closed(servers.client(), idle_id), "the idle client is closed")
    until(lambda: servers.client().call("CONFIG", "SET", "timeout", 0) == OK, "the timeout is off")
    admin = servers.client()
    assert admin.call("PUBLISH", "news", 1) == 1 and admin.call("RPUSH", "jobs", "job") == 1
    assert blocked.reply() == [b"jobs", b"job"]


def latency(servers):
    client = servers.client()
    slow = ("EVAL", "for i = 1, 3000000 do end", 0)
    assert client.call(*slow) is None and client.call("LATENCY", "LATEST") == []
    assert client.call("CONFIG", "SET", "latency-monitor-threshold", 1) == OK
    begun = int(time.time())
    assert [client.call(*slow) for _ in range(3)] == [None] * 3
    assert client.call("CONFIG", "SET", "latency-monitor-threshold", 0) == OK
    history = client.call("LATENCY", "HISTORY", "command")
    seconds = [second for second, _ in history]
    assert seconds == sorted(set(seconds)) and begun <= seconds[-1] <= time.time()
    longest = max(ms for _, ms in history)
    assert client.call("LATENCY", "LATEST") == [[b"command", *history[-1], longest]] and longest >= 1
    assert client.call("LATENCY", "HISTORY", "fork") == [] and client.call("LATENCY", "RESET", "fork") == 0
    assert client.call("LATENCY", "RESET") == 1 and client.call("LATENCY", "LATEST") == []


def tracked_keys(servers):
    clients, other = [servers.client(resp3=True) for _ in range(2)], servers.client()

    def counts():
        return other.info("tracking_total_keys"), other.info("tracking_total_items")
    for client in clients:
        assert client.call("CLIENT", "TRACKING", "ON") == OK
        client.call("MGET", "a", "ab")
    assert counts() == ("2", "4")
    other.call("SET", "a", 1)
    until(lambda: counts() == ("1", "2"), "the key is forgotten")


def descriptions(servers):
    client = servers.client()
    begun = int(time.time())
    assert begun <= client.call("LASTSAVE") <= time.time()
    assert client.call("COMMAND", "LIST", "FILTERBY", "PATTERN", "GETR*") == [b"getrange"]
    for command, wanted in (("GET a", ["RO access"]), ("SET a 1", ["OW update"]), ("SET a 1 GET", ["RW access update"]),
                            ("DEL a b", ["RM delete"] * 2), ("SMOVE a b m", ["RW access delete", "RW insert"]),
                            ("ZUNIONSTORE a 1 b", ["OW update", "RO access"]), ("SORT a STORE b", ["RO access", "OW update"])):
        keys = client.call("COMMAND", "GETKEYSANDFLAGS", *command.split())
        assert [key for key, _ in keys] == [b"a", b"b"][:len(wanted)], command
        assert [" ".join(flag.decode() for _, flag in flags) for _, flags in keys] == wanted, command


def tips(servers):
    client = servers.client()
    touch, dbsize = client.call("COMMAND", "INFO", "touch", "dbsize")
    assert touch[7] == [("+", b"request_policy:multi_shard"), ("+", b"response_policy:agg_sum")]
    assert dbsize[7] == []


def refusals(skein):
    with tempfile.NamedTemporaryFile("w") as users:
        users.write("default admin secret\nviewer read-only public\n")
        users.flush()

        class Guarded(Servers):
            def await_node(self, node):
                until(lambda: self.client(node).call("AUTH", "secret") == OK, "the node serves")

        with Guarded(skein, 1, ["--users-file", users.name]) as servers:
            admin, viewer = servers.client(), servers.client()
            assert admin.call("AUTH", "secret") == OK and admin.call("ACL", "LOG") == []
            assert admin.call("ACL", "USERS") == [b"default", b"viewer"]
            assert admin.call("ACL", "DELUSER", "nobody") == 0
            assert "--users-file" in admin.call("ACL", "DELUSER", "nobody", "viewer")
            assert "WRONGPASS" in viewer.call("AUTH", "secret", "default")
            assert viewer.call("AUTH", "viewer", "public") == OK
            for command in (("SET", "a", 1), ("ACL", "LOG"), ("SET", "b", 1), ("CLIENT", "PAUSE", 1)):
                assert "NOPERM" in viewer.call(*command)
            log = [dict(zip(entry[::2], entry[1::2], strict=True)) for entry in admin.call("ACL", "LOG")]
            assert [(entry[b"object"], entry[b"username"], entry[b"count"]) for entry in log] == [
                (b"client|pause", b"viewer", 1), (b"set", b"viewer", 2), (b"acl|log", b"viewer", 1), (b"AUTH", b"(unknown)", 1)]
            assert len(admin.call("ACL", "LOG", 2)) == 2
            assert admin.call("ACL", "LOG", "RESET") == OK and admin.call("ACL", "LOG") == []


def saving(skein):
    for store in ("memory", "lmdb"):
        with Servers(skein, 1, ["--store", store]) as servers:
            client = servers.client()
            for _ in range(2):
                client.call("INCR", "n")
                applied = int(client.info("master_repl_offset"))
                assert store == "lmdb" or int(client.info("checkpoint")) < applied
                assert client.call("SAVE") == OK
                assert int(client.info("checkpoint")) >= applied


def memory(servers):
    client = servers.client(resp3=True)
    assert client.call("SET", "large", "x" * 1_000_000) == OK
    _, pairs = client.call("MEMORY", "STATS")
    stats = dict(zip(pairs[::2], pairs[1::2], strict=True))
    assert stats[b"peak.allocated"] >= stats[b"total.allocated"] >= stats[b"dataset.bytes"] >= 1_000_000
    assert stats[b"keys.count"] == client.call("DBSIZE")
    assert stats[b"dataset.percentage"][0] == "," and 0 < float(stats[b"dataset.percentage"][1]) <= 100


def a_pause_does_not_delay_a_stop(servers):
    client = servers.client()
    client.send(("CLIENT", "PAUSE", LONG_MS), ("SET", "never", 1))
    assert client.reply() == OK
    servers.processes[1].terminate()
    assert servers.processes[1].wait(60) == 0


def main():
    refusals(sys.argv[1])
    saving(sys.argv[1])
    with Servers(sys.argv[1]) as servers:
        for check in (paused_writes, paused_reads, idle_clients, latency, tracked_keys, descriptions, tips,
                      memory, a_pause_does_not_delay_a_stop):
            check(servers)
            print("ok", check.__name__, flush=True)


if __name__ == "__main__":
    main()
