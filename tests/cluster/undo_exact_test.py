#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: undo chooses the right writes, says what it leaves, and puts a key back whole or not at all.

    undo_exact_test.py SKEIN CASE...
"""
import contextlib
import os
import pathlib
import random
import re
import shlex
import socket
import subprocess
import sys
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import ENVIRONMENT, until
from harness.store import Store

SKEIN = os.path.abspath(sys.argv[1])
USERS = [f"user:{n}" for n in range(300)]
ITEMS = [f"{n:06}" + random.Random(n).randbytes(250).hex() for n in range(2000)]


@contextlib.contextmanager
def started(*flags):
    with Store(SKEIN, 1, "--shards", 1, *flags) as store, store.client(1) as client:
        if "--partitions" in flags:
            store.settled(condition=lambda map_: len(map_["partitions"]) > 1)
        until(lambda: store.api(1, "GET", "history")["from_ms"], "the history begins")
        yield store, client


def skein(store, *words, status=0, says=""):
    done = store.run(*words, *["--connect", store.address(1)] * ("--connect" not in words), check=False)
    assert done.returncode == status and says in done.stdout + done.stderr, done
    return done.stdout + done.stderr


def undo(store, *words, **expected):
    return skein(store, "undo", "--yes", *words, **expected)


def advice(output, beginning):
    return shlex.split(re.search(f"{beginning}.*: skein undo (.*)", output)[1])


def case_choice():
    with started() as (store, client):
        client.pipeline([["SET", key, "right"] for key in USERS] + [f"SET job:{n} 1" for n in range(300)])
        client.pipeline([text for n in range(200) for text in (f"HSET page:{n} a 1", f"PEXPIRE page:{n} 20")])
        until(lambda: client("DBSIZE") == 600, "the pages expire")
        undo(store, "--exact", status=1, says="no write stands out")

        client.pipeline([["SET", key, "wrong"] for key in [*USERS, "user:300"]])
        client.pipeline(["APPEND user:1 !", "DEL user:2", "DEL job:0"])
        undo(store, "--keep", status=1, says="no write stands out")
        output = undo(store, "--exact", says="replaced 298")
        for line in ('kept, but differs: "user:1"', 'left absent: "user:2"', 'created by the mistake: "user:300"'):
            assert line in output, output
        assert client("MGET user:0 user:1 user:2 user:300 job:0") == ["right", "wrong!", None, "wrong", None]
        # The undo is itself a mass overwrite.
        undo(store, "--exact", says="replaced 0")
        undo(store, "--exact", "--replace", says="added 1, replaced 1")
        assert set(client("MGET", *USERS)) == {"right"}

        client.pipeline([["DEL", key] for key in USERS])
        time.sleep(0.1)  # a pause sets the two deletions apart
        client.pipeline([f"DEL job:{n}" for n in range(300)])
        output = undo(store, "--exact", "--dry-run", says="would add 299")
        words = [word for word in advice(output, "An EARLIER large deletion") if word != "--dry-run"]
        undo(store, *words, says="added 300")
        assert client("DBSIZE") == 301


def case_twice():
    """Two mistakes hit the same keys, and are undone one after the other. Some values are large."""
    with started() as (store, client):
        right = {"user:0": "r" * 3_000_000, "user:1": "r" * 5_000_000} | dict.fromkeys(USERS[2:], "right")
        client.pipeline([["SET", *pair] for pair in right.items()])
        client.pipeline([["SET", key, "wrong"] for key in USERS])
        time.sleep(0.05)
        client.pipeline([["APPEND", key, "!"] for key in USERS])
        output = undo(store, "--exact", says="replaced 300")
        assert set(client("MGET", *USERS)) == {"wrong"}
        undo(store, *advice(output, "An EARLIER large change"), says="replaced 300")
        assert client.pipeline([["GET", key] for key in right]) == list(right.values())


def case_expiry():
    """The application goes on writing keys that have a wrong expiry."""
    with started("--partitions", 2, "--replicas", 1) as (store, client):
        client.pipeline([["RPUSH", key, "a"] for key in USERS] + [["RPUSH", "user:300", *ITEMS], "EXPIRE user:5 100000"])
        right_ms = client("PEXPIRETIME user:5")
        time.sleep(0.2)
        client.pipeline([["EXPIRE", key, 1000] for key in [*USERS, "user:300"]] + ["RPUSH user:0 b", "RPUSH user:300 b"])
        undo(store, "--keep", status=1, says="no write stands out")
        undo(store, "--exact", says="AN EXPIRY OF 301 KEYS")
        assert client.pipeline(["TTL user:0", "LLEN user:0", "TTL user:300", "LLEN user:300", "PEXPIRETIME user:5"]) == [
            -1, 2, -1, len(ITEMS) + 1, right_ms]

        client.pipeline(["PEXPIRE user:7 200", "RPUSH user:7 c"])
        until(lambda: not client("EXISTS user:7"), "the key expires")
        undo(store, "--key", "user:7", "--keep")
        assert client.pipeline(["LRANGE user:7 0 -1", "TTL user:7"]) == [["a", "c"], -1]

        client.pipeline(["DEL user:8", "SET user:8 newer PX 10"])
        until(lambda: not client("EXISTS user:8"), "the newer value expires")
        undo(store, "--key", "user:8", "--keep", status=1, says="later value")
        assert not client("EXISTS user:8")


def case_report():
    """Going back without --exact names the keys too, and its advice keeps to the database."""
    with started("--maxmemory", "64M") as (store, client):
        client.pipeline(["SET balance 100", "SELECT 1", "SET same 1"] + [["SET", key, "x" * 10000] for key in USERS])
        client.pipeline(["MULTI", "FLUSHDB", "SET stray 1", "EXEC", "SET user:0 new", "SET same 1", "SELECT 0",
                         "SET balance 0", ["SET", "report", "r" * 2_000_000], "CONFIG SET maxmemory 4000000"])
        output = undo(store, "--keep", "--match", "[us]*", status=1, says="raise maxmemory")
        assert client.pipeline(["SET app 1", "SELECT 1", "DBSIZE", "CONFIG SET maxmemory 64000000"]) == ["OK", "OK", 3, "OK"]
        words = advice(output, "to try again")
        assert words[words.index("--db") + 1] == "1" and "[us]*" in words, words
        output = undo(store, *words, says="added 299")
        assert re.findall(r'^([a-z, ]+): "(.*)" in db 1$', output, re.M) == [
            ("kept, but differs", "user:0"), ("created by the mistake", "stray")], output


@contextlib.contextmanager
def interrupting(store, interrupt):
    """A proxy that calls `interrupt` in the middle of the first large key. It passes no more if that returns true."""
    listener, left = socket.create_server(("127.0.0.1", 0)), [500_000]
    host, port = store.address(1).split(":")

    def pump(source, target, counts):
        with contextlib.suppress(OSError), source, target:
            while data := source.recv(65536):
                left[0] -= len(data) * counts
                if counts and left[0] <= 0 < left[0] + len(data) and interrupt():
                    break
                target.sendall(data)
            target.shutdown(socket.SHUT_RDWR)

    def accept():
        with contextlib.suppress(OSError):
            while True:
                near, far = listener.accept()[0], socket.create_connection((host, int(port)))
                for arguments in ((near, far, True), (far.dup(), near.dup(), False)):
                    threading.Thread(target=pump, args=arguments, daemon=True).start()
    threading.Thread(target=accept, daemon=True).start()
    with listener:
        yield f"127.0.0.1:{listener.getsockname()[1]}"


def staged(client):
    return until(lambda: client("KEYS skein-loading:*"), "a part has arrived")[0]


def case_whole():
    fills = {"LLEN": [["RPUSH", "big", *ITEMS]], "STRLEN": [["SET", "big", "".join(ITEMS) * 5]],
             "XLEN": [*(["XADD", "big", "*", "f", item] for item in ITEMS), "XGROUP CREATE big g 0"]}
    with started() as (store, client):
        for length, commands in fills.items():
            client.pipeline([*commands, "EXPIRE big 100000"])
            before = client.pipeline([f"{length} big", "PEXPIRETIME big"])
            skein(store, "backup", "save", store.dir / "big.snap")
            # To the tool, the deletion of its unfinished key is an eviction.
            for words in (["undo", "--exact", "--key", "big", "--yes"], ["backup", "load", store.dir / "big.snap"]):
                client("DEL big")
                removed = []
                with interrupting(store, lambda removed=removed: removed.append(client("DEL", staged(client)))) as address:
                    skein(store, *words, "--connect", address)
                assert removed == [1] and client.pipeline([f"{length} big", "PEXPIRETIME big"]) == before
                assert client("KEYS *") == ["big"]
            client("DEL big")

        client.pipeline([["RPUSH", "big", *ITEMS * 3], "DEL big"])
        with interrupting(store, lambda: staged(client) and client("CONFIG SET maxmemory 1000000") != "OK") as address:
            undo(store, "--exact", "--key", "big", "--connect", address, status=1, says="OOM")
        assert client("KEYS *") == []
        until(lambda: client("SET app 1") == "OK", "the application can write")


def case_killed():
    with started() as (store, client):
        client("RPUSH", "big", *ITEMS)
        skein(store, "backup", "save", store.dir / "big.snap")
        client("DEL big")
        tools = []

        def kill():
            staged(client)
            until(lambda: tools)[0].kill()
            return True
        with interrupting(store, kill) as address:
            tools.append(subprocess.Popen([SKEIN, "backup", "load", store.dir / "big.snap", "--connect", address],
                                          env=ENVIRONMENT))
            assert tools[0].wait() == -9
        until(lambda: client("KEYS *") == [], "the unfinished key expires")


def case_routine():
    """The application overwrites and deletes keys all the time, also those that the mistake hits."""
    with started() as (store, client):
        client.pipeline([["SET", key, "right"] for key in USERS] + [f"SET job:{n} 1" for n in range(4000)])
        jobs = iter(range(4000))
        for step in range(70):
            client.pipeline([f"DEL job:{next(jobs)}" for _ in range(20)] + [f"INCR hits:{n}" for n in range(20)] +
                            [f"SET user:{1000 + n} {step}" for n in range(2)] +
                            [["SET", key, "wrong"] for key in USERS if step == 40])
            time.sleep(0.1)
        undo(store, "--exact", says="Routine writes")
        assert set(client("MGET", *USERS)) == {"right"}
        assert client("MGET job:1399 job:1400 hits:0 user:1000") == [None, "1", "70", "69"]


def case_split():
    """The mistake lies before one split, and another one after it. The history is replayed on disk."""
    with started("--store", "lmdb") as (store, client):
        client.pipeline([["SET", key, "right"] for key in USERS])
        client("DEL", *USERS[:150])
        store.ctl("rebalance", "--partitions", 3, "--replicas", 1)
        store.settled()
        client.pipeline([["SET", key, "later"] for key in USERS[:5]])
        undo(store, "--exact", says="added 145")
        client("FLUSHALL")
        undo(store, "--exact", says="added 300")
        assert client("MGET", *USERS) == ["later"] * 5 + ["right"] * 295
        moment = f"@{time.time() + 0.002:.3f}"
        time.sleep(0.01)
        client.pipeline(["SET user:9 a", "APPEND user:9 b", "DEL user:10"])
        undo(store, "--exact", "--at", moment, says="added 1, replaced 1")
        assert client("MGET user:9 user:10") == ["right", "right"]


for case in sys.argv[2:]:
    globals()[f"case_{case}"]()
    print("ok", case, flush=True)
