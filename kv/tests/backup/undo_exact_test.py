#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: undo chooses the right writes, says what it leaves, and puts a key back whole or not at all.

    undo_exact_test.py SKEIN CASE...
"""
import contextlib
import json
import os
import pathlib
import random
import re
import shlex
import signal
import socket
import subprocess
import sys
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness import ENVIRONMENT, until
from harness.store import Store

SKEIN = os.path.abspath(sys.argv[1])
USERS = [f"user:{n}" for n in range(300)]
ITEMS = [f"{n:06}" + random.Random(n).randbytes(250).hex() for n in range(2000)]


@contextlib.contextmanager
def started(*flags, node_count=1):
    with Store(SKEIN, node_count, "--shards", 1, *flags) as store, store.client(1) as client:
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


def case_shared():
    """The mistake shares its transaction with valid writes, of its pipeline and of other clients."""
    with started("--partitions", 4, "--replicas", 1) as (store, client), contextlib.ExitStack() as stack:
        others = [stack.enter_context(store.client(1)) for _ in range(8)]
        jobs = named("job", 20)
        # A script makes the coordinator execute the whole pipeline.
        for prefix, script in ("cart", []), ("page", [["EVAL", "return redis.call('INCR', KEYS[1])", 1, "count"]]):
            keys = named(prefix, 300)
            client.pipeline([*each(keys, "SET K right"), *each(jobs, "SET K 0")])
            time.sleep(0.2)
            for first in range(0, 300, 100):
                for other in others:
                    other.send(*each(jobs[:6], "INCR K"))
                client.pipeline([*each(keys[first:first + 50], "DEL K"), *script, "INCR job:0", "SET job:9 done",
                                 *each(keys[first + 50:first + 100], "DEL K")])
                for other in others * 6:
                    other.read()
            output = undo(store, says="added 300, replaced 0")
            assert "may not have its last value" not in output, output
            assert set(client("MGET", *keys)) == {"right"}
            assert client("MGET job:0 job:5 job:9") == ["27", "24", "done"]

        # One unit goes back in all its partitions, to what the unit before it has left.
        pairs = [word for key in USERS[:8] for word in (key, "wrong")]
        overwrite = "for _, key in ipairs(KEYS) do redis.call('SET', key, 'wrong') end"
        for number, mistake in enumerate([[["MSET", *pairs]], ["MULTI", *each(USERS[:8], "SET K wrong"), "EXEC"],
                                          [["EVAL", overwrite, 8, *USERS[:8]]]]):
            client.pipeline([*each(USERS[:20], f"SET K {number}"), *mistake, *each(jobs[:20], f"SET K {number}")])
            listed = json.loads(skein(store, "history", "list", "--json", "--key", "user:3"))["writes"]
            undo(store, "--at", f"before {listed[-1]['id']}", says="replaced 8")
            assert set(client("MGET", *USERS[:20], *jobs[:20])) == {str(number)}

        # The log has only some versions of a large value that many units of a transaction change.
        append = ["EVAL", "return redis.call('APPEND', KEYS[1], '!')", 2, "large", "user:0"]
        client("SET", "large", "x" * 20_000)
        client.pipeline([append[:-1] + [key] for key in USERS[:40]])
        undo(store, "--key", "large", "--list-kept", says='may not have its last value: "large"')


def case_report():
    """Going back names the keys too, and its advice keeps to the database."""
    with started("--maxmemory", "64M") as (store, client):
        client.pipeline(["SET balance 100", "SELECT 1", "SET same 1"] + [["SET", key, "x" * 10000] for key in USERS])
        client.pipeline(["MULTI", "FLUSHDB", "SET stray 1", "EXEC", "SET user:0 new", "SET same 1", "SELECT 0",
                         "SET balance 0", ["SET", "report", "r" * 2_000_000], "CONFIG SET maxmemory 4000000"])
        output = undo(store, "--go-back", "--keep", "--match", "[us]*", status=1, says="raise maxmemory")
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
        # These may be missing from the history, if a new partition has no checkpoint yet.
        undo(store, "--exact", says="added 145, replaced 0, kept 5")
        client("FLUSHALL")
        undo(store, "--exact", says="added 300")
        assert client("MGET", *USERS) == ["later"] * 5 + ["right"] * 295
        moment = f"@{time.time() + 0.002:.3f}"
        time.sleep(0.01)
        client.pipeline(["SET user:9 a", "APPEND user:9 b", "DEL user:10"])
        undo(store, "--exact", "--at", moment, says="added 1, replaced 1")
        assert client("MGET user:9 user:10") == ["right", "right"]


def undo_asking(store, meanwhile, *words, answer=b"yes"):
    """Calls `meanwhile` while the question is open."""
    with subprocess.Popen([SKEIN, "undo", *words, "--connect", store.address(1)], env=ENVIRONMENT,
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as tool:
        output = b""
        while b"Type " not in output:
            part = os.read(tool.stdout.fileno(), 65536)
            assert part, output
            output += part
        meanwhile()
        output = tool.communicate(answer + b"\n")[0].decode()
    assert tool.returncode == 0, output
    return output


def each(keys, *texts):
    """The commands of a loop over `keys`, in which K stands for the key."""
    return [[key if word == "K" else word for word in text.split()] for key in keys for text in texts]


def named(prefix, count=150):
    return [f"{prefix}:{n}" for n in range(count)]


def check_loops(store, client, keys, new):
    """A wrong loop sends several commands for each key, and creates the keys in `new`."""
    for fill, *loop in (["HSET K a 1 b 2", "HSET K a bad", "HSET K b bad"],
                        ["HSET K a 1", *(f"HSET K {field} bad" for field in "abcde")],
                        ["HSET K a 1", "HSET K a bad", "EXPIRE K 900"],
                        ["RPUSH K a", "DEL K", "RPUSH K bad", "EXPIRE K 900"],
                        ["SET K 1", "SET K bad", "APPEND K !"]):
        client("FLUSHALL")
        client.pipeline(each(keys, fill))
        right = client.pipeline(each(keys, "DUMP K", "TTL K"))
        skein(store, "backup", "erase", "--yes")
        until(lambda: store.api(1, "GET", "history")["from_ms"], "the history begins again")
        client.pipeline(each(keys[:100] + new + keys[100:], *loop))
        client("SET", keys[0], "later")
        output = undo(store, "--exact", says=f"replaced {len(keys) - 1}, kept 1")
        assert f"not deleted: {len(new)}" in output and "EARLIER" not in output, output
        assert client("GET", keys[0]) == "later" and client.pipeline(each(keys[1:], "DUMP K", "TTL K")) == right[2:]
        assert len(set(client.pipeline(each(new, "DUMP K"))) - {None, right[0]}) == 1


def case_loops():
    with started() as (store, client):
        check_loops(store, client, named("h"), named("h", 160)[150:])


def case_partitioned_loops():
    """The names are binary, too."""
    keys = [b"\xff\0:%d\n\"" % n for n in range(310)]
    with started("--partitions", 3, "--replicas", 1) as (store, client):
        check_loops(store, client, keys[:300], keys[300:])


def case_later():
    """A client writes after the mistake, or while the question is open."""
    with started() as (store, client):
        client.pipeline(each(named("p"), "SET K old EX 600") + each(named("s"), "SET K old"))
        client.pipeline([*each(named("p"), "PERSIST K"), "SET p:1 new"])
        output = undo_asking(store, lambda: client("SET p:2 new"), "--exact")
        assert 'differs: "p:1"' in output and 'differs: "p:2"' in output, output
        assert client.pipeline(["TTL p:1", "TTL p:2"]) == [-1, -1] and client("TTL p:3") > 0

        client.pipeline(each(named("s"), "SET K bad"))
        output = undo_asking(store, lambda: client("DEL s:1"), "--exact")
        assert 'left absent: "s:1"' in output and client("MGET s:1 s:2") == [None, "old"], output

        moment = f"@{time.time() + 0.002:.3f}"
        until(lambda: time.time() > float(moment[1:]) + 0.002)
        client.pipeline(["DEL s:2 s:3", "SET s:4 bad"])
        undo_asking(store, lambda: client.pipeline(["SET s:2 new", "DEL s:2", "SET s:4 new"]), "--exact", "--at", moment)
        assert client("MGET s:2 s:3 s:4") == [None, "old", "new"]


def case_released():
    """With --go-back, a deletion is the suspect."""
    with started() as (store, client):
        client.pipeline(each(named("u") + named("cfg"), "SET K old"))
        client.pipeline(each(named("cfg"), "SET K new"))
        assert "--go-back" in undo(store, "--go-back", status=1, says="no write stands out")
        undo(store, "--go-back", "--replace", "--dry-run", says="replace 150")
        client.pipeline(each(named("u"), "DEL K"))
        time.sleep(0.01)
        client.pipeline(each(named("cfg"), "APPEND K er") + each(named("tmp"), "SET K 1") + each(named("tmp"), "PEXPIREAT K 1"))
        for flags in ([], ["--replace"]):
            assert "LATER change" in undo(store, "--go-back", *flags, "--dry-run", says="would add 150")
        undo_asking(store, lambda: None, "--go-back", answer=b"keep")
        assert client("MGET u:0 cfg:0") == ["old", "newer"]


def case_large():
    """A later write leaves the length of a large key as it was, or meets its wrong expiry."""
    with started() as (store, client):
        for fill, mistake, later, read in (
                (["HSET", "big", *(word for n, item in enumerate(ITEMS) for word in (n, item))], "HDEL big 0",
                 "HSET big 1 later", "HGET big 1"),
                (["RPUSH", "big", *ITEMS], "LPOP big", "LSET big 1 later", "LINDEX big 1"),
                (["SET", "big", "".join(ITEMS)], "APPEND big !", "SETRANGE big 900000 later", "GETRANGE big 900000 900004")):
            client.pipeline(["DEL big", fill])
            right = client("DUMP big")
            client(mistake)
            undo(store, "--exact", "--key", "big", says="replaced 1")
            assert client("DUMP big") == right
            # These writes come after the last look at the history.
            for write, answer, label in ((later, "later", "kept, but differs"), ("DEL big", None, "left absent")):
                client.pipeline(["DEL big", fill, mistake])
                with interrupting(store, lambda write=write: client(write) is None) as address:
                    undo(store, "--exact", "--key", "big", "--connect", address, status=int(not answer), says=f'{label}: "big"')
                assert (client(read) or None) == answer and client("KEYS skein-loading:*") == []

        client("RPUSH", "q", *ITEMS)
        time.sleep(0.2)  # an expiry that follows at once is part of that write
        client.pipeline(["PEXPIRE q 300", "RPUSH q a", "RPUSH q b"])
        until(lambda: not client("EXISTS q"), "the key expires")
        undo(store, "--exact", "--key", "q", "--keep", says="added 1")
        assert client.pipeline(["LLEN q", "LINDEX q -1", "TTL q"]) == [len(ITEMS) + 2, "b", -1]

        client.pipeline(["SET huge right", "SETRANGE huge 20000000 wrong"])
        undo(store, "--exact", "--key", "huge", says='may differ: "huge"')
        undo(store, "--exact", "--key", "huge", "--replace", says="replaced 1")
        assert client("GET huge") == "right"


def case_cache():
    """A store that evicts gives scripts little memory, so it cannot compare a large value."""
    with started("--maxmemory", "16M", "--maxmemory-policy", "allkeys-lru") as (store, client):
        client.pipeline([["RPUSH", "big", *ITEMS * 3], "LPOP big", "SET text right", "SETRANGE text 3000000 wrong"])
        for key in ("big", "text"):
            output = undo(store, "--exact", "--key", key)
            assert "replaced 1" in output or f'differ: "{key}"' in output, output
            undo(store, "--exact", "--key", key, "--replace")
        assert client.pipeline(["LLEN big", "GET text"]) == [3 * len(ITEMS), "right"]


def case_hot():
    """The application keeps hitting one key of the kind that the mistake overwrites."""
    with started() as (store, client):
        client.pipeline(each(USERS + named("job"), "SET K right") + each(named("job"), "DEL K"))
        client("SET user:9999 0")
        time.sleep(0.2)
        client.pipeline([f"SET user:9999 {n}" for n in range(2000)])
        time.sleep(1)
        client.pipeline(each(USERS, "SET K wrong"))
        undo(store, "--exact", says="added 0, replaced 300")
        assert set(client("MGET", *USERS)) == {"right"} and client("GET user:9999") == "1999"


def case_paced():
    """A script deletes keys in batches, with pauses."""
    with started() as (store, client):
        keys = named("user", 490)
        client.pipeline(each(keys, "SET K right"))
        time.sleep(3)  # what goes on for most of the history is routine
        for at in range(0, len(keys), 150):
            time.sleep(0.95)
            client.pipeline([["EVAL", "return redis.call('DEL', KEYS[1])", 1, key] for key in keys[at:at + 150]])
        output = undo(store, "--exact")
        # On a busy machine a pause may be so long that it ends the mistake, but then the rest is named.
        assert "added 490" in output or "NOT included" in output, output
        assert client("EXISTS", *keys[300:450]) == 150, output


def case_stated():
    """The selection is stated, a deletion apart from it is reported, and one that finds nothing counts."""
    with started() as (store, client):
        client.pipeline(["SELECT 2", *each(USERS + named("job"), "SET K right")])
        time.sleep(0.01)
        client("DEL user:0")
        time.sleep(1)
        client("DEL", *USERS[1:])
        time.sleep(0.01)
        client.pipeline(["UNLINK user:1", ["EVAL", "redis.call('DEL', unpack(KEYS))", 2, "user:2", "job:0"]])
        output = undo(store, "--exact", says="added 297")
        for text in ('--match "user:*" --db 2', 'NOT included: "user:0"', 'left absent: "user:1"'):
            assert text in output, output
        undo(store, *advice(output, "To take those back too"), says="added 1,")
        assert client("MGET user:0 user:1 user:2 job:0") == ["right", None, None, None]
        client("DEL", *named("job"))
        output = undo(store, "--exact", says="added 149")
        assert "EARLIER" not in output, output

        # The application gives a new key its expiry in the middle of the mistake.
        client.pipeline([*each(USERS[:150], "EXPIRE K 500"), "SET user:900 new", "EXPIRE user:900 900",
                         *each(USERS[150:], "EXPIRE K 500")])
        undo(store, "--exact", says='NOT included: "user:900"')
        assert client("TTL user:900") > 0 and client("TTL user:150") == -1


def case_unseen():
    """A client writes and deletes a key after the last look at the history."""
    with started() as (store, client):
        client.pipeline([["RPUSH", "big", *ITEMS], *each(USERS, "SET K right"), ["DEL", "big", *USERS]])
        with interrupting(store, lambda: not client.pipeline(["SET user:7 later", "DEL user:7"])) as address:
            output = undo(store, "--exact", "--connect", address)
        assert re.findall('may not have its last value: "(.*)"', output) == ["user:7"], output

        # A key that only gets its old expiry back keeps such a write, and so is not in doubt.
        client.pipeline(["MULTI", "UNLINK big", *each(USERS, "EXPIRE K 900"), "EXEC"])
        with interrupting(store, lambda: not client("APPEND user:7 !")) as address:
            output = undo(store, "--exact", "--connect", address)
        assert "last value" not in output and client.pipeline(["GET user:7", "TTL user:7"]) == ["right!", -1], output


def case_shipped():
    """The writes after --until count, whether they are shipped, only on the nodes, or lost."""
    with started() as (store, client):
        def run(*words):
            return subprocess.run([SKEIN, *words, "--connect", store.address(1)], check=True, text=True,
                                  env=ENVIRONMENT | {"BACKUP_TO": str(store.dir / "bucket")}, stdout=subprocess.PIPE).stdout
        (store.dir / "bucket").mkdir()
        client.pipeline(each(USERS, "SET K right"))
        run("backup", "ship", "once")
        client("DEL", *USERS)
        words = ["undo", "--exact", "--shipped", "--until", f"@{time.time() + 0.1:.3f}", "--list-kept", "--yes"]
        time.sleep(10.5)  # a fetch always reads ten seconds beyond its time
        for key in USERS[:3]:
            client.pipeline(each([key], "SET K later", "DEL K"))
            run("backup", "ship", "once")
        client("DEL user:3")
        assert "would add 296" in run(*words, "--dry-run")
        skein(store, "backup", "erase", "--yes")
        output = run(*words)
        assert "added 297" in output and output.count("may not have its last value") == 297, output


def case_newcomer():
    """An application that has run for only a part of the history is no suspect."""
    with started() as (store, client), store.client(1) as own:
        client.pipeline([*each(USERS + named("hits", 1500), "SET K 1"), ["DEL", *USERS]])
        ending = threading.Event()

        def work():
            while not ending.wait(0.1):
                jobs = named(f"job:{time.time_ns()}", 40)
                own.pipeline(each(jobs, "SET K 1") + each(jobs, "DEL K") +
                             each(random.sample(named("hits", 1500), 150), "INCR K"))
        time.sleep(4)
        worker = threading.Thread(target=work, daemon=True)
        worker.start()
        time.sleep(4)
        undo(store, "--keep", "--dry-run", says="would add 300")
        assert "EARLIER" not in undo(store, "--exact", says="added 300")
        ending.set()
        worker.join()


def case_running():
    """A loop that nobody has stopped is the suspect, as in release 0.8.0, and not the rightful deletion before it."""
    for flag, text in (("--keep", "DEL K"), ("--exact", "DEL K"), ("--exact", "SET K wrong")):
        with started() as (store, client), store.client(1) as own:
            keys, ending = named("user", 20000), threading.Event()
            client.pipeline([["MSET", *(word for key in keys + named("tmp") for word in (key, "right"))],
                             ["DEL", *named("tmp")]])

            def work(commands, ending=ending, own=own):
                for at in range(0, len(commands), 50):
                    if not ending.wait(0.1):
                        own.pipeline(commands[at:at + 50])
            time.sleep(8)  # what goes on for most of the history is routine
            worker = threading.Thread(target=work, args=[each(keys, text)], daemon=True)
            worker.start()
            time.sleep(4)
            output = undo(store, flag, "--list-kept", says="STILL GOING ON")
            ending.set()
            worker.join()
            assert client("MGET user:0 tmp:0") == ["right", None], output
            if flag == "--exact":
                assert "done, except" in output, output
                undo(store, flag)
                assert set(client("MGET", *keys)) == {"right"}


def case_beside():
    """A script also deletes a few keys of another prefix and of another database, and updates an index."""
    with started() as (store, client):
        carts = named("cart", 5)
        client.pipeline([*each(USERS + carts, "SET K right"), ["SADD", "index", *USERS], "SELECT 1", "SET user:0 right"])
        time.sleep(0.2)
        client.pipeline(["DEL user:0", "SELECT 0", *each(USERS, "DEL K", "SREM index K"), *each(carts, "DEL K")])
        output = undo(store, "--exact", "--list-kept", says="done, except")
        assert set(re.findall(r'NOT included: "(.*)" in db (\d)', output)) == {
            ("user:0", "1"), *((key, "0") for key in [*carts, "index"])}, output
        undo(store, *advice(output, "To take those back"))
        assert client.pipeline(["DBSIZE", "SCARD index", "SELECT 1", "DBSIZE"]) == [306, 300, "OK", 1]


def case_absent():
    """Plain undo leaves what the application has deleted since, even if the deletion found nothing."""
    for flags in ([], ["--partitions", 4, "--replicas", 1]):
        with started(*flags) as (store, client):
            client.pipeline([*each(USERS, "SET K right"), "SADD user:set a b", "SET job 1"])
            time.sleep(0.2)
            client("DEL", *USERS, "user:set")
            time.sleep(0.3)
            for key in USERS[:20]:
                assert client("DEL", key) == 0
                time.sleep(0.01)
            for _ in range(20):
                client("SREM user:set a")
            client("EVAL", "for _, key in ipairs(KEYS) do redis.call('DEL', key) end", 10, *USERS[20:30])
            for key, words in zip(USERS[30:], ("EXPIRE K 0", "PEXPIRE K -1", "EXPIREAT K 1", "GETEX K PXAT 1")):
                client(words.replace("K", key))
            client("EVAL", "for _, key in ipairs(KEYS) do redis.call('EXPIRE', key, 0) end", 6, *USERS[34:40])
            client("DEL job")
            output = undo(store, "--list-kept", says="added 261")
            assert client("EXISTS", "job", *USERS[:40]) == 0, output
            assert 'may not have its last value: "user:set"' in output, output


def case_looks_routine():
    """The mistake's writes that look like the application's stay, and are counted."""
    with started() as (store, client):
        client.pipeline(each(USERS, "SET K right"))
        time.sleep(0.2)
        client.pipeline([text for key in USERS[:150] for text in (f"DEL {key}", f"SET new:{key} 1")] +
                        each(USERS[150:], "DEL K"))
        output = undo(store, says="done, except")
        assert "look like the application's and stay: 150" in output, output


def case_unsplit():
    """The parts of each wrong write differ in their sizes, commands and prefixes."""
    with started("--partitions", 3, "--replicas", 1) as (store, client):
        keys, others = named("user:{a}", 300), [f"{kind}:{{{kind}}}" for kind in "bcdefg"]
        client.pipeline(each(keys + others, "SET K right"))
        for n, other in enumerate(others):
            client.pipeline(["MULTI", ["DEL", *keys[n::6]], ["SET", other, "wrong"], "EXEC"])
        assert "NOT included" not in undo(store, "--exact", says="added 300, replaced 6")


def moment():
    """A time that lies between the earlier and the later writes."""
    time.sleep(0.02)
    now = time.time()
    time.sleep(0.02)
    return f"@{now:.3f}"


def case_spelling():
    """An application's "hSet" is not one of undo's own commands, which look like "sET"."""
    with started() as (store, client):
        client.pipeline(["HSET a name right", "HSET b name right"])
        span = ["--at", moment()]
        client.pipeline(["hDel a name", "DEL b"])
        span += ["--until", moment()]
        client("hSET b paid 5")
        undo(store, "--exact", *span, says='kept, but differs: "b"')
        assert client.pipeline(["HGET a name", "HGET b paid"]) == ["right", "5"]


def case_boundary():
    """A transaction's parts have different times, and a span that ends between them takes them all."""
    # On a single node, the parts nearly always commit within the same millisecond.
    with started("--partitions", 3, "--replicas", 1, node_count=3) as (store, client):
        def write_apart():
            client("MSET", *(word for key in USERS for word in (key, "right")))
            before = moment()
            client("DEL", *USERS)
            listed = skein(store, "history", "list", "--json", "--since", before, "--limit", 1000)
            times = sorted({int(write["id"].split("-")[0]) for write in json.loads(listed)["writes"]})
            return len(times) > 1 and (before, f"@{times[0] / 1000:.3f}")
        before, between = until(write_apart, "the parts of a transaction have different times")
        undo(store, "--exact", "--at", before, "--until", between, says="added 300")


def case_growth():
    """The time and the space for an undo do not grow with a key's size for each write to that key."""
    def limited_undo(*words):
        done = subprocess.run(["prlimit", "--cpu=10", f"--fsize={64 << 20}", SKEIN, "undo", "--exact", "--yes", *words,
                               "--connect", store.address(1)], env=ENVIRONMENT, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done
        return done.stdout

    with started() as (store, client):
        client.pipeline([["HSET", "same", n, "v"] for n in range(20000)] + ["COPY same sliding", "COPY same last"])
        client.pipeline(["SETRANGE bits 8000000 x", ["RPUSH", "small", *ITEMS[:400]], "COPY small gone"])
        begin = moment()
        client.pipeline([command for n in range(3000) for command in
                         (f"HSET same {n} v", f"EXPIRE sliding {1000 + n}", f"SETBIT bits {n} 1")])
        client.pipeline(["HSET last 7 v", "HSET last 9 w", "EXPIRE small 1000", "EXPIRE gone 1000"])
        span = ["--at", begin, "--until", moment()]
        client.pipeline([f"LSET small 0 {n}" for n in range(1000)] + ["LSET gone 0 later", "DEL gone"])
        assert "5 of 5 keys: added 0, replaced 4, kept 1" in limited_undo(*span)
        assert client.pipeline(["TTL sliding", "GETBIT bits 5", "HGET last 9", "TTL small", "LINDEX small 0"]) == [
            -1, 0, "v", -1, "999"]
        limited_undo(*span, "--match", "gone", "--replace")
        assert client("LINDEX gone 0") == "later"

    script = "redis.call('INCR', KEYS[2]) return redis.call('SETBIT', KEYS[1], ARGV[1], 1)"
    with started() as (store, client):
        client.pipeline(["SETRANGE bits 8000000 x", "SET count 0"])
        begin = moment()
        client.pipeline([command for n in range(5000) for command in
                         ("MULTI", "GET count", f"SETBIT bits {n} 1", "INCR count", "EXEC")])
        client.pipeline([["EVAL", script, 2, "bits", "count", 5000 + n] for n in range(5000)])
        assert "2 of 2 keys: added 0, replaced 2" in limited_undo("--at", begin, "--until", moment())
        assert client.pipeline(["BITCOUNT bits 0 9999", "GET count"]) == [0, "0"]


def case_memory():
    with started() as (store, client):
        client.pipeline([["SETRANGE", key, 150_000, "x"] for key in USERS])
        client("DEL", *USERS[:100])
        done = subprocess.run(["prlimit", f"--data={200 << 20}", SKEIN, "undo", "--exact", "--yes", "--connect",
                               store.address(1)], env=ENVIRONMENT, capture_output=True, text=True, check=False)
        assert done.stderr.count("warning: memory") == 1 and "added 100" in done.stdout, done


def case_backup():
    """skein backup reads the history of a stopped node, and erases that of a running one."""
    with started() as (store, client):
        client.pipeline(["SET secret classified", "DEL secret", "SET last 1"])
        listed = json.loads(skein(store, "history", "list", "--json", "--key", "secret"))["writes"]
        save = ["backup", "save", store.dir / "old.snap", "--at", f"before {listed[-1]['id']}"]
        store.kill(1, signal.SIGTERM)
        store.run(*save, "--history", store.dir / "1")
        assert "only save FILE" in store.run("backup", "list", "--history", store.dir / "1", status=64).stderr
        store.start(1)
        store.await_ready(1)
        skein(store, "backup", "erase", status=64)
        skein(store, *save)
        skein(store, "backup", "erase", "--yes", says="backups")
        until(lambda: store.api(1, "GET", "history")["from_ms"], "the history begins again")
        skein(store, *save, status=1)
        skein(store, "backup", "load", store.dir / "old.snap", "--keep", says="added 1")
        with store.client(1) as again:
            assert again("GET secret") == "classified"


for case in sys.argv[2:]:
    globals()[f"case_{case}"]()
    print("ok", case, flush=True)
