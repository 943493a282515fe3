#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: SAVE, MEMORY STATS and ACL LOG describe one node, and a pause does not delay its stop.

    kv/tests/redis_operators.py SKEIN
"""
import pathlib
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "tests"))
from harness import OK, Servers

LONG_MS = 600_000


def refusals(skein):
    with tempfile.NamedTemporaryFile("w") as users:
        users.write("default admin secret\nviewer read-only public\n")
        users.flush()

        class Guarded(Servers):
            def is_ready(self, node):
                return self.client(node)("AUTH", "secret") == OK

        with Guarded(skein, 1, "--users-file", users.name) as servers:
            admin, viewer = servers.client(), servers.client()
            assert admin("AUTH", "secret") == OK and admin("ACL", "LOG") == []
            assert admin("ACL", "USERS") == [b"default", b"viewer"]
            assert admin("ACL", "DELUSER", "nobody") == 0
            assert "--users-file" in admin("ACL", "DELUSER", "nobody", "viewer")
            assert "WRONGPASS" in viewer("AUTH", "secret", "default")
            assert viewer("AUTH", "viewer", "public") == OK
            for command in (("SET", "a", 1), ("ACL", "LOG"), ("SET", "b", 1), ("CLIENT", "PAUSE", 1)):
                assert "NOPERM" in viewer(*command)
            log = [dict(zip(entry[::2], entry[1::2], strict=True)) for entry in admin("ACL", "LOG")]
            assert [(entry[b"object"], entry[b"username"], entry[b"count"]) for entry in log] == [
                (b"client|pause", b"viewer", 1), (b"set", b"viewer", 2), (b"acl|log", b"viewer", 1), (b"AUTH", b"(unknown)", 1)]
            assert len(admin("ACL", "LOG", 2)) == 2
            assert admin("ACL", "LOG", "RESET") == OK and admin("ACL", "LOG") == []


def saving(skein):
    for store in ("memory", "lmdb"):
        with Servers(skein, 1, "--store", store) as servers:
            client = servers.client()
            for _ in range(2):
                client("INCR", "n")
                applied = int(client.field("master_repl_offset"))
                assert store == "lmdb" or int(client.field("checkpoint")) < applied
                assert client("SAVE") == OK
                assert int(client.field("checkpoint")) >= applied


def memory(servers):
    client = servers.client(resp3=True)
    assert client("SET", "large", "x" * 1_000_000) == OK
    _, pairs = client("MEMORY", "STATS")
    stats = dict(zip(pairs[::2], pairs[1::2], strict=True))
    assert stats[b"peak.allocated"] >= stats[b"total.allocated"] >= stats[b"dataset.bytes"] >= 1_000_000
    assert stats[b"keys.count"] == client("DBSIZE")
    assert stats[b"dataset.percentage"][0] == "," and 0 < float(stats[b"dataset.percentage"][1]) <= 100


def a_pause_does_not_delay_a_stop(servers):
    client = servers.client()
    client.send(("CLIENT", "PAUSE", LONG_MS), ("SET", "never", 1))
    assert client.read() == OK
    servers.processes[1].terminate()
    assert servers.processes[1].wait(60) == 0


def main():
    refusals(sys.argv[1])
    saving(sys.argv[1])
    with Servers(sys.argv[1]) as servers:
        for check in (memory, a_pause_does_not_delay_a_stop):
            check(servers)
            print("ok", check.__name__, flush=True)


if __name__ == "__main__":
    main()
