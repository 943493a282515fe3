#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the store's commands work through every node of a partitioned cluster, and across a split
and a move, as they do on one Raft group.

    store_partitions_test.py SKEIN [FLAG...]
"""
import concurrent.futures
import contextlib
import itertools
import pathlib
import sys
import threading
import urllib.parse

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness import Error, until
from harness.store import SLOTS, Store, slot

SKEIN = sys.argv[1]
# No election may put a write in doubt on a busy machine.
FLAGS = ("--election-ticks", "60", "--shards", "2")
LIBRARY = "#!lua name=lib\nredis.register_function('bump', function(keys) return redis.call('INCR', keys[1]) end)"
# One hash tag in each sixteenth of the slots.
TAGS = [next(f"{{{i}}}" for i in itertools.count() if slot(str(i)) * 16 // SLOTS == part) for part in range(16)]
LOW, HIGH = TAGS[0], TAGS[-1]


def fails(reply, code):
    assert isinstance(reply, Error) and code in reply, reply


def same(got, wanted):
    assert got == wanted, (got, wanted)


def check_many_keys(client):
    keys = [f"{tag}k{i}" for i in range(8) for tag in TAGS]
    same(client.pipeline(["FLUSHALL", "DBSIZE", "RANDOMKEY"]), ["OK", 0, None])
    same(client("MSET", *(word for key in keys for word in (key, key + "v")), keys[0], "last"), "OK")
    same(client("MGET", "absent", *keys, keys[1]), [None, "last", *(key + "v" for key in keys[1:]), keys[1] + "v"])
    same(client("EXISTS", *keys, keys[0], "absent"), len(keys) + 1)
    same(client("DBSIZE"), len(keys))
    same(sorted(client("KEYS *")), sorted(keys))
    same(sorted(client.scan("COUNT", 7)), sorted(keys))
    same(sorted(client.scan("MATCH", "*k3", "TYPE", "string")), sorted(f"{tag}k3" for tag in TAGS))
    assert client("RANDOMKEY") in keys
    same(client.pipeline(["SWAPDB 0 3", "DBSIZE", "SELECT 3", "DBSIZE", f"GET {keys[0]}", "SWAPDB 3 0", "SELECT 0"]),
         ["OK", 0, "OK", len(keys), "last", "OK", "OK"])
    same(client.pipeline([("DEL", *keys[:40], keys[0], "absent"), "DBSIZE"]), [40, len(keys) - 40])
    same(client.pipeline([f"MSETNX {LOW}x 1 {keys[-1]} 1", f"RENAME {keys[-1]} {LOW}x", f"GET {LOW}x"]),
         [0, "OK", keys[-1] + "v"])


def check_transactions(client, other):
    same(client.pipeline(["MULTI", f"SET {LOW}a 1", f"INCR {LOW}a", f"SET {LOW}b x", "EXEC"])[-1], ["OK", 2, "OK"])
    replies = client.pipeline(["MULTI", f"INCR {LOW}a", f"INCR {HIGH}a", "EXEC", f"MGET {LOW}a {HIGH}a"])
    same(replies[3:], [[3, 1], ["3", "1"]])
    for interferes in (False, True):
        same(client(f"WATCH {LOW}a {HIGH}w"), "OK")
        other(f"SET {HIGH}{'w' if interferes else 'other'} 5")
        same(client.pipeline(["MULTI", f"SET {HIGH}w 1", "EXEC"])[-1], None if interferes else ["OK"])
    # Django's set_many.
    keys = [f"{tag}cached" for tag in TAGS]
    replies = client.pipeline(["MULTI", ("MSET", *(word for key in keys for word in (key, "v"))),
                               *(f"EXPIRE {key} 5000" for key in keys), "EXEC"])
    same(replies[-1], ["OK", *[1] * len(keys)])
    assert all(0 < ttl <= 5000 for ttl in other.pipeline([f"TTL {key}" for key in keys]))


def check_scripts(client, other):
    same(client("EVAL", "redis.call('SET', KEYS[1] .. 'x', 7) return redis.call('INCR', KEYS[1] .. 'x')", 1, HIGH), 8)
    reply = client("EVAL", f"redis.call('SET', KEYS[1], 1) return redis.call('SET', '{HIGH}far', 1)", 1, f"{LOW}near")
    same([reply, other(f"EXISTS {LOW}near {HIGH}far")], ["OK", 2])
    same(client("EVAL", "return 3", 0), 3)
    sha = client("SCRIPT", "LOAD", "return redis.call('GET', KEYS[1])")
    same(client("EVALSHA", sha, 1, f"{HIGH}x"), "8")
    same(client("FUNCTION", "LOAD", "REPLACE", LIBRARY), "lib")
    same(other.pipeline([f"FCALL bump 1 {tag}bumped" for tag in TAGS]), [1] * len(TAGS))
    same(len(other("FUNCTION LIST")), 1)


def check_sessions(client, other):
    session = client("SKEIN SESSION OPEN")
    for sequence, tag in enumerate(TAGS[::5], 1):
        same([one(f"SKEIN ONCE {session} {sequence} INCR {tag}once") for one in (client, other)], [1, 1])
    for one in (client, other):
        same(one(f"SKEIN ONCE {session} 9 DEL {LOW}once {HIGH}once"), 2)
    same(other(f"SKEIN SESSION CLOSE {session}"), "OK")
    fails(client(f"SKEIN ONCE {session} 10 INCR {HIGH}once"), "NOSESSION")


def await_blocked(client, count):
    until(lambda: int(client.info("clients")["blocked_clients"]) == count, f"{count} clients are blocked")


def check_blocking(store, node, other):
    with store.client(node) as client, store.client(node) as reader, store.client(node) as looker:
        client.send(f"BLPOP {HIGH}none {HIGH}queue 0")
        reader.send(f"XREAD BLOCK 0 STREAMS {LOW}stream $")
        await_blocked(looker, 2)
        other.pipeline([f"RPUSH {HIGH}queue a", f"XADD {LOW}stream 1-1 f v"])
        same(client.read(), [f"{HIGH}queue", "a"])
        same(reader.read(), [[f"{LOW}stream", [["1-1", ["f", "v"]]]]])
        same(client(f"BZPOPMIN {LOW}none 0.01"), None)
        client.send(f"BLPOP {LOW}none {HIGH}queue 0")
        await_blocked(looker, 1)
        other(f"RPUSH {HIGH}queue b")
        same(client.read(), [f"{HIGH}queue", "b"])


def subscribe(stack, store):
    listeners = [stack.enter_context(store.client(node)) for node in store.processes]
    for listener in listeners:
        same(listener("CONFIG SET notify-keyspace-events Esx"), "OK")
        listener.send("SUBSCRIBE news __keyevent@0__:expired __keyevent@0__:sadd")
        same([listener.read()[2] for _ in range(3)], [1, 2, 3])
    return listeners


def check_messages(store, client):
    """Each partition reports in order, so a repeated event would precede that partition's next."""
    with contextlib.ExitStack() as stack:
        listeners = subscribe(stack, store)
        same(client.pipeline(["PUBLISH news first", "PUBLISH news second"]), [1, 1])
        client.pipeline([command for tag in TAGS for command in (f"SADD {tag}set m", f"PEXPIRE {tag}set 1")])
        wanted = sorted([["news", "first"], ["news", "second"], *(
            [f"__keyevent@0__:{event}", f"{tag}set"] for tag in TAGS for event in ("sadd", "expired"))])
        for listener in listeners:
            same(sorted(listener.read()[1:] for _ in wanted), wanted)
        client.pipeline([f"SADD {tag}end m" for tag in TAGS])
        for listener in listeners:
            same(sorted(listener.read()[2] for _ in TAGS), sorted(f"{tag}end" for tag in TAGS))
        same(client("EXISTS", *(f"{tag}set" for tag in TAGS)), 0)


def check_roles(client):
    """Cluster clients send SCRIPT LOAD and SCAN only to nodes that were never listed as replicas."""
    ranges = client("CLUSTER SLOTS")
    assert not {one[2][1] for one in ranges} & {node[1] for one in ranges for node in one[3:]}, ranges


def check_all(store, nodes):
    everyone = list(store.processes)
    for node in nodes:
        with store.client(node) as client, store.client(everyone[everyone.index(node) - 1]) as other:
            check_roles(client)
            check_many_keys(client)
            check_transactions(client, other)
            check_scripts(client, other)
            check_sessions(client, other)
            check_blocking(store, node, other)
            check_messages(store, client)


@contextlib.contextmanager
def running(works):
    """Repeats each function in a thread of its own, at least once before and once after the block."""
    stop, begun = threading.Event(), threading.Barrier(len(works) + 1)

    def repeat(work):
        try:
            work()
        finally:
            begun.wait()
        while not stop.wait(0.01):
            work()
        work()
    with concurrent.futures.ThreadPoolExecutor(len(works)) as pool:
        futures = [pool.submit(repeat, work) for work in works]
        try:
            begun.wait()
            yield
        finally:
            stop.set()
        for future in futures:
            future.result()


def ordered_writer(client, name):
    """One pipeline of dependent commands for all partitions, so every reply is known ahead."""
    keys, rounds = [f"{tag}{name}" for tag in TAGS], itertools.count()

    def work():
        n = 3 * next(rounds)
        replies = client.pipeline([*(f"INCR {key}" for key in keys), *(f"INCR {key}" for key in keys), ("MGET", *keys),
                                   ("MSET", *(word for key in keys for word in (key, n + 3))), *(f"GET {key}" for key in keys)])
        same(replies, [*[n + 1] * 16, *[n + 2] * 16, [str(n + 2)] * 16, "OK", *[str(n + 3)] * 16])
    return work


def steady_reader(client):
    keys = sorted(f"steady-{i}" for i in range(300))
    same(client.pipeline(["SELECT 5", ("MSET", *(word for key in keys for word in (key, "v")))]), ["OK", "OK"])

    def work():
        same(client("DBSIZE"), len(keys))
        same(sorted(client("KEYS *")), keys)
        same(sorted(set(client.scan("COUNT", 50))), keys)
    return work


def publisher(client, listeners):
    """Every listener gets each partition's messages and events once and in order."""
    rounds = itertools.count()
    for listener in listeners:
        listener.send(("SSUBSCRIBE", *TAGS))
        same([listener.read()[2] for _ in TAGS], list(range(1, 17)))

    def work():
        n = str(next(rounds))
        client.pipeline([command for tag in TAGS for command in (f"SADD {tag}told {n}", f"SPUBLISH {tag} {n}")])
        for listener in listeners:
            heard = [listener.read()[1:] for _ in range(2 * len(TAGS))]
            for tag in TAGS:
                same([one for one in heard if tag in (one[0], one[1].removesuffix("told"))],
                     [["__keyevent@0__:sadd", f"{tag}told"], [tag, n]])
    return work


def across(store, change):
    """What was begun before `change`, and what runs during it, is not disturbed."""
    nodes = list(store.processes)
    with contextlib.ExitStack() as stack:
        def connect(n):
            return stack.enter_context(store.client(nodes[n % len(nodes)]))
        client, watcher, spoilt = connect(0), connect(1), connect(2)
        client.pipeline(["FLUSHALL", ("FUNCTION", "LOAD", "REPLACE", LIBRARY)])
        session = client("SKEIN SESSION OPEN")
        once = [f"SKEIN ONCE {session} {n + 1} INCR {tag}once" for n, tag in enumerate(TAGS)]
        same(client.pipeline(once), [1] * 16)
        poppers, readers = [connect(n) for n in range(16)], [connect(n + 1) for n in range(16)]
        for tag, popper, reader in zip(TAGS, poppers, readers):
            popper.send(f"BRPOP {tag}queue 0")
            reader.send(f"XREAD BLOCK 0 STREAMS {tag}stream 0")
        same([watcher(f"WATCH {HIGH}kept"), spoilt(f"WATCH {HIGH}changed")], ["OK", "OK"])
        listeners = subscribe(stack, store)
        with running([*(ordered_writer(connect(n), f"counter{n}") for n in range(len(nodes))),
                      steady_reader(connect(1)), publisher(connect(2), listeners)]):
            change()
            store.settled()
        same(watcher.pipeline(["MULTI", f"SET {HIGH}kept 1", "EXEC"])[-1], ["OK"])
        client(f"SET {HIGH}changed 1")
        same(spoilt.pipeline(["MULTI", f"SET {HIGH}changed 2", "EXEC"])[-1], None)
        same(watcher.pipeline(once), [1] * 16)
        same(client.pipeline([f"FCALL bump 1 {tag}once" for tag in TAGS]), [2] * 16)
        client.pipeline([command for tag in TAGS for command in (f"RPUSH {tag}queue job", f"XADD {tag}stream 1-1 f v")])
        same([popper.read() for popper in poppers], [[f"{tag}queue", "job"] for tag in TAGS])
        same([reader.read()[0][1][0][0] for reader in readers], ["1-1"] * 16)
        client("PUBLISH news after")
        same([listener.read()[2] for listener in listeners], ["after"] * len(nodes))


def split_and_move(store):
    last = store.map()["partitions"][-1]
    store.ctl("split", last["id"])
    last = store.settled()["partitions"][-1]
    store.ctl("move", last["id"], last["leader"], next(node for node in (1, 2, 3) if node not in last["voters"]))


def check_busy(store):
    """Enough pipelining clients that some are served by the second shard."""
    with contextlib.ExitStack() as stack:
        admin, *clients = [stack.enter_context(store.client(1)) for _ in range(13)]
        ids = [client.pipeline(["CLIENT ID", f"CLIENT SETNAME busy{n}", f"SELECT {n % 3}"])[0] for n, client in enumerate(clients)]
        admin("FLUSHALL")
        before, rounds = admin.info("commandstats").get("cmdstat_incrby", "calls=0,"), 0

        def turn(some):
            nonlocal rounds
            rounds += 1
            for n, client in enumerate(some):
                client.send(*(f"INCRBY {tag}busy{n} {n + 1}" for tag in TAGS), "PING")
            for n, client in enumerate(some):
                same([client.read() for _ in range(17)], [*[rounds * (n + 1)] * 16, "PONG"])
        for _ in range(40):
            turn(clients)
        calls = [int(text.split("=")[1].split(",")[0]) for text in (before, admin.info("commandstats")["cmdstat_incrby"])]
        same(calls[1] - calls[0], rounds * 16 * len(clients))
        turn(clients)
        listed = admin("CLIENT LIST")
        assert all(f"id={id} " in listed and f"name=busy{n} " in listed for n, id in enumerate(ids)), listed
        turn(clients)
        same(admin.pipeline([f"CLIENT KILL ID {id}" for id in ids[8:]]), [1] * 4)
        for client in clients[8:]:
            with contextlib.suppress(ConnectionError):
                raise AssertionError(f"a killed client got {client.read()}")
        turn(clients[:8])
        same([client("CLIENT GETNAME") for client in clients[:8]], [f"busy{n}" for n in range(8)])
        until(lambda: admin.info("clients")["connected_clients"] == "9", "the killed clients are gone")


def check_long_reply(store):
    """Longer than a message between nodes, through nodes that lead, follow or lack the key."""
    value = "v" * (1 << 20)
    for node in store.processes:
        with store.client(node) as client:
            same(client.pipeline(["CONFIG SET reply-bytes-max 80mb", ("SET", "long", value)]), ["OK", "OK"])
            while isinstance(reply := client("MGET", *["long"] * 66), Error) and reply.startswith("NOLEADER"):
                continue  # A busy machine may take longer than a command's timeout.
            assert reply == [value] * 66, str(reply)[:200]
            same(client("DEL long"), 1)


def check_replicas(store):
    """Each replica shows its writes' metadata and has its own metrics. A move or split copies no
    log, so the check is repeated after one."""
    def attempt():
        partitions, origin = store.settled()["partitions"], f"attempt{next(attempts)}"
        for n, tag in enumerate(TAGS):
            store.api(1 + n % 3, "PUT", f"keys/{urllib.parse.quote(tag)}?origin={origin}&correlation_id={n}", "v")
        for one, node in itertools.product(partitions, (1, 2, 3)):
            answer = store.http(node, "GET", f"/api/v1/log/entries?partition={one['id']}")
            series = f'skein_partition_applied_index{{partition="{one["id"]}"}}'
            holds = node in one["voters"]
            if (answer.status, series in store.http(node, "GET", "/metrics").body.decode()) != (200 if holds else 404, holds):
                return False
            wanted = [str(n) for n, tag in enumerate(TAGS) if one["first_slot"] <= slot(tag[1:-1]) <= one["last_slot"]]
            if node == one["leader"] and wanted != [item["correlation_id"] for entry in answer.json["entries"]
                                                    for item in entry["metadata"] if item["origin"] == origin]:
                return False
        return True
    attempts = itertools.count()
    until(attempt, "the replicas show their metadata and metrics")
    with store.client(4) as client:
        same(client("MGET", *TAGS), ["v"] * 16)


def check_backup(store):
    """backup_test.py compares the contents."""
    with store.client(1) as client:
        client.pipeline(["FLUSHALL", *(f"SET {tag}saved v" for tag in TAGS)])
    said = store.run("snapshot", "save", store.dir / "backup", "--connect", store.address(4)).stdout
    assert f"keys {len(TAGS)}," in said and "functions 1" in said, said


def info_of(store, node):
    with store.client(node) as client:
        return client.info("stats")


def check_memory(store):
    value = "v" * 20000

    def configure(*words):
        for node in store.processes:
            with store.client(node) as client:
                same(client("CONFIG", "SET", *words), "OK")
    configure("maxmemory", "4mb")
    with store.client(1) as client, store.client(2) as other:
        refusal = next(reply for i in range(3000) if (reply := client("SET", f"big-{i}", value)) != "OK")
        fails(refusal, "OOM")
        same(other("GET big-0"), value)
        configure("maxmemory-policy", "allkeys-lru")
        # The keys of one partition fill nodes that need not be the one that is asked.
        for n, tag in enumerate(TAGS[::4]):
            for i in range(150):
                until(lambda: (other if n % 2 else client)("SET", f"{tag}{i}", value) == "OK", "there is room")  # noqa: B023
        assert 0 < client("DBSIZE") < 500
    assert any(int(info_of(store, node)["evicted_keys"]) for node in store.processes)


def main():
    with Store(SKEIN, 3, *FLAGS, "--redis-mode", "both", *sys.argv[2:]) as store:
        check_busy(store)
        across(store, lambda: store.ctl("rebalance", "--partitions", 3, "--replicas", 2))
        store.ctl("attach", f"4={store.peer(4)}", "--no-wait")
        store.start(4, "--data-node")
        until(lambda: int(store.info(4)["partition_epoch"]), "the data node has the map")
        store.settled("the data node has a share", lambda now: any(4 in one["voters"] for one in now["partitions"]))
        across(store, lambda: split_and_move(store))
        check_all(store, [1, 2, 3, 4])
        check_busy(store)
        check_long_reply(store)
        check_replicas(store)
        check_backup(store)
        if "lmdb" not in sys.argv:
            check_memory(store)
        store.stop_all()


if __name__ == "__main__":
    main()
