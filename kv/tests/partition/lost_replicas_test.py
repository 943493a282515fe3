#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: an operator's bad day costs no last copy, status tells what the replicas hold, a removed
node stops serving, and partitioning changes no result.

    lost_replicas_test.py SKEIN CASE...
"""
import json
import os
import pathlib
import shutil
import signal
import sys
import time
from concurrent.futures import ThreadPoolExecutor

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness import until
from harness.store import Store, slot

SKEIN, KEYS = sys.argv[1], 200
SMALL = ["--shards", "1"]
NO_LOG = ["--checkpoint-interval-ms", "200", "--keep-log-bytes", "0"]
LIBRARY = "#!lua name=shop\nredis.register_function('touch', function(k) return redis.call('incr', k[1]) end)"


def attach(store, node, *flags):
    until(lambda: store.map()["partitioned"], "there is a map")
    store.start(node, "--data-node", *flags)
    store.ctl("attach", f"{node}={store.peer(node)}")
    await_active(store, node)


def await_active(store, node):
    store.settled(f"node {node} is active", lambda now: any(
        one["node"] == node and one["state"] == "active" and one["up"] for one in now["nodes"]))


def directories(store, node, pattern="*"):
    return sorted(path.name for path in (store.dir / str(node) / "partitions").glob(f"[0-9]{pattern}"))


def empty(store, node):
    store.kill(node)
    shutil.rmtree(store.dir / str(node))


def states(now, node):
    return {one["state"] for one in now["replicas"] if one["node"] == node and not one["root"]}


def call(store, node, *words):
    with store.resp(node) as resp:
        return resp(*words)


def at_once(action, items):
    """Each order of a recovery first waits seconds for nodes that are down."""
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(action, items))


def await_no(store, node, why, at=None):
    """An election or a slow node may give another reason at first."""
    until(lambda: why in store.ctl("can-stop", node, at=at, check=False).stderr, f"can-stop says: {why}")


def await_checkpoints(store, nodes, pattern):
    """Then the log is cut, and a new replica needs the snapshot."""
    for node in nodes:
        until(lambda node=node: any(path.stat().st_size > 400000 for path in (store.dir / str(node)).glob(pattern)),
              f"node {node} has a checkpoint")


def case_best_replica():
    """Of three replicas one is lost, one emptied and one complete."""
    with Store(SKEIN, 1, "--replicas", "3", *SMALL) as store:
        for node in (2, 3):
            attach(store, node)
        one = store.settled("there are three voters", lambda now: all(
            len(one["voters"]) == 3 for one in now["partitions"]))["partitions"][0]["id"]
        store.fill(KEYS)
        until(lambda: states(store.map(), 3) == {"current"}, "node 3 has the keys")
        store.kill(2)
        store.kill(3)
        # The member loses its replica, but not the map.
        store.kill(1, signal.SIGTERM)
        for name in directories(store, 1):
            shutil.rmtree(store.dir / "1" / "partitions" / name)
        store.start(1)
        store.await_ready(1)
        store.refused("no node that answers has any", "recover-partition", one, "--accept-loss")
        store.start(3, "--data-node")
        until(lambda: states(store.map(), 3) == {"leaderless"}, "node 3 is back")
        for at in (None, store.url(1)):
            shown = store.ctl("recover-partition", one, at=at, check=False)
            rows = {row[1]: row[2:5] for row in map(str.split, shown.stdout.splitlines()[1:4])}
            assert shown.returncode and "Node 3 has the best replica" in shown.stdout, shown
            assert [rows[node][0] for node in "123"] == ["empty", "unknown", "leaderless"], rows
        whys = {1: "replica is empty", 2: "does not answer", "empty": "is not lost"}
        at_once(lambda source: store.refused(f"{whys[source]}; node 3 has the best", "recover-partition", one,
                                             source, "--accept-loss"), whys)
        store.ctl("recover-partition", one, "--accept-loss", at=store.url(1))
        store.check_filler(1, KEYS)

        # The lost replica returns. It may have writes that the recovery lacks.
        old = directories(store, 2)
        store.start(2, "--data-node")
        until(lambda: directories(store, 2, "*.quarantined") == [f"{old[0]}.quarantined"], "it is quarantined")
        store.settled("node 2 has a new replica", lambda now: states(now, 2) == {"current", "quarantined"})
        assert "replica quarantined" in store.log(2)
        until(lambda: "has quarantined 1" in json.dumps(store.api(1, "GET", "cluster")), "the dashboard says so")

        # The quarantined copy is the last one.
        for node in (2, 3):
            store.kill(node)
        store.kill(1, signal.SIGTERM)
        for node in (1, 2):
            for name in set(directories(store, node)) - {f"{old[0]}.quarantined"}:
                shutil.rmtree(store.dir / str(node) / "partitions" / name)
        store.start(1)
        store.start(2, "--data-node")
        store.await_ready(1)
        until(lambda: "quarantined" in states(store.map(), 2), "node 2 is back")
        store.ctl("recover-partition", one, "--accept-loss")
        store.check_filler(1, KEYS)


def case_settled_means_voting():
    """Each member is emptied as soon as the map has settled with all nodes up."""
    with Store(SKEIN, 3, "--partitions", "2", *SMALL) as store:
        store.settled()
        store.fill(KEYS)
        for node in (3, 1, 2):
            empty(store, node)
            store.start(node)
            now = store.settled("all are up", lambda now: all(one["up"] for one in now["nodes"]))
            assert states(now, node) == {"current"}, now
        store.check_filler(2, KEYS)


def case_overlapping_saves():
    """Saves to one file do not disturb each other. A lost partition is not passed over in silence."""
    with Store(SKEIN, 1, "--replicas", "1", *SMALL) as store:
        attach(store, 2)
        store.fill(KEYS)
        file = store.dir / "backup"
        at_once(lambda _: store.run("snapshot", "save", file, "--connect", store.address()), range(3))
        store.run("snapshot", "verify", file)
        assert not list(store.dir.glob("*.part"))
        empty(store, 2)
        store.start(2, "--data-node")
        until(lambda: states(store.map(), 2) == {"empty"}, "node 2 is back")
        assert "without a leader" in store.ctl("rebalance").stdout
        until(lambda: "but a partition has no leader" in store.ctl("partitions").stdout, "it is shown")


def case_too_few_nodes():
    """A map that has settled with fewer copies than were asked for says so."""
    with Store(SKEIN, 1, "--replicas", "2", "--partitions", "1", *SMALL) as store:
        store.settled()
        assert "fewer copies than --replicas" in store.ctl("rebalance").stdout
        until(lambda: "too few replicas" in store.ctl("partitions").stdout, "it is shown")
        attach(store, 2)
        until(lambda: "fewer copies" not in store.ctl("rebalance").stdout, "there are two copies")
        until(lambda: "settled;" in store.ctl("partitions").stdout, "nothing is lacking")


def case_outdated_root():
    """The root is recovered from a member that never heard of the nodes with the newest replicas."""
    with Store(SKEIN, 3, "--partitions", "1", *SMALL) as store:
        store.settled()
        store.kill(1, signal.SIGTERM)
        for node in (4, 5):
            attach(store, node)
        for _ in range(10):
            store.ctl("rebalance", "--no-wait")
        newest = store.settled("all five have a replica", lambda now: len(now["partitions"][0]["voters"]) == 5)
        assert set(store.pipeline(2, [f"SET filler-{i} {i:0100}" for i in range(KEYS)])) == {"+OK"}
        for node in (2, 3, 4, 5):
            store.kill(node)
        held = directories(store, 4)
        store.run("cluster", "recover", "--data", store.dir / "1", "--accept-loss")
        store.start(1)
        store.await_ready(1)
        store.ctl("attach", f"4={store.peer(4)}")
        store.start(4, "--data-node")
        now = until(lambda: (now := store.map())["nodes"][-1]["state"] == "active" and now, "node 4 is back")
        assert now["epoch"] < newest["epoch"]
        store.refused("has not adopted the root's map", "recover-partition", now["partitions"][0]["id"], "--accept-loss")
        while store.map()["epoch"] <= newest["epoch"]:
            store.ctl("rebalance", "--no-wait")
        until(lambda: "unlisted" in states(store.map(), 4), "node 4 keeps its replica")
        assert directories(store, 4) == held
        shown = store.ctl("recover-partition", newest["partitions"][0]["id"], "--accept-loss").stdout
        assert "Node 4 has the best replica" in shown, shown
        store.check_filler(1, KEYS)


def case_empty_beside_old_copy():
    """A recovery without data neither uses an unlisted copy nor deletes it."""
    with Store(SKEIN, 1, "--replicas", "1", *SMALL) as store:
        attach(store, 2)
        store.fill(KEYS)
        one = next(one for one in store.settled()["partitions"] if one["voters"] == [1])
        name, = (name for name in directories(store, 1) if name.startswith(f"{one['id']}-"))
        store.kill(1, signal.SIGTERM)
        shutil.copytree(store.dir / "1" / "partitions" / name, store.dir / "copy")
        store.start(1)
        store.ctl("drain", 1)
        until(lambda: not directories(store, 1), "the moved replicas are deleted")
        store.kill(2)
        (store.dir / "copy").rename(store.dir / "1" / "partitions" / name)
        shown = store.ctl("recover-partition", one["id"], "empty", "--accept-loss").stdout
        assert "unlisted" in shown and store.info(1)["keys"] == "0", shown
        until(lambda: f"{name}.quarantined" in directories(store, 1), "the copy is quarantined")


def case_emptied_node():
    """While an emptied node copies its partitions, everything says so."""
    with Store(SKEIN, 3, "--partitions", "1", *SMALL, *NO_LOG) as store:
        store.settled()
        store.fill(5000)
        await_checkpoints(store, (2, 3), "partitions/*/*.skc")
        store.ctl("can-stop", 2, "--wait")
        store.ctl("rebalance", "--bytes-per-second", "1K")
        empty(store, 1)
        await_no(store, 2, "node 1 does not answer")
        store.start(1)
        now = until(lambda: (now := store.map())["partitions"][0]["state"] == "catching-up" and states(now, 1) == {"empty"} and
                    all(one["state"] == "current" for one in now["replicas"] if one["root"]) and now,
                    "only the partition lags")
        lagging = next(one for one in now["replicas"] if one["node"] == 1 and not one["root"])
        assert not now["settled"] and lagging["lag_entries"] > 0, now
        until(lambda: "1:empty" in store.ctl("partitions").stdout, "the table says so")
        until(lambda: "node 1 has not caught up: 1 of its 2" in
              store.run("status", "--connect", store.address()).stdout, "status says so")
        assert store.http(1, "GET", "/readyz").status == 503
        until(lambda: "replicas have caught up" in json.dumps(store.api(2, "GET", "cluster")), "the dashboard says so")
        for at in (None, store.url(3)):
            await_no(store, 2, "the replica on node 1 is empty", at)
            await_no(store, 9, "has no node 9", at)
            store.ctl("can-stop", 1, "--wait", at=at)
        store.refused("the replica on node 1 is empty", "remove", 2)
        store.ctl("rebalance", "--bytes-per-second", 0)
        store.ctl("can-stop", 2, "--wait")
        until(lambda: store.http(1, "GET", "/readyz").status == 200, "node 1 is ready")
        assert store.info(1)["keys"] == "5000"


def case_lagging_member():
    """Without partitions: a member that needs a snapshot knows its leader, but is not ready."""
    with Store(SKEIN, 3, "--groups", "2", *SMALL, *NO_LOG, "--snapshot-bytes-per-second", "1K", keyed=True) as store:
        store.ctl("can-stop", 3, "--wait")
        store.kill(3, signal.SIGTERM)
        await_no(store, 1, "node 3 does not answer")
        store.ctl("can-stop", 3, "--wait")
        for _ in range(8):  # so that the log it misses is larger than a snapshot
            store.fill(10000)
        await_checkpoints(store, (1, 2), "*.skc")
        for node in (1, 2):
            until(lambda node=node: int(store.info(node)["log_first"]) > 10, "the log is cut")
        store.start(3)
        store.await_ready(3)
        await_no(store, 1, "node 3 is behind")
        assert store.http(3, "GET", "/readyz").status == 503
        row = until(lambda: (row := json.loads(store.run("status", "--json", "--connect", store.address()).stdout)
                             ["nodes"][2]).get("replicas") and row, "status has the replicas")
        assert row["replicas_current"] < row["replicas"] == 2 and row["lag_entries"] > 0, row
        for node in (1, 2):
            assert call(store, node, "CONFIG", "SET", "snapshot-bytes-per-second", "0") == "+OK"
        store.ctl("can-stop", 1, "--wait")
        until(lambda: store.http(3, "GET", "/readyz").status == 200, "node 3 is ready")


def case_witness():
    with Store(SKEIN, 3, *SMALL, node_flags={3: ["--witness"]}) as store:
        for node in (1, 2, 3):
            store.ctl("can-stop", node, "--wait", at=store.address(3, 2, 1))
        store.kill(3)
        await_no(store, 1, "node 3 does not answer")


def case_lost_node():
    """With keys: the only node with replicas is given up, and then it returns."""
    with Store(SKEIN, 1, "--replicas", "1", *SMALL, keyed=True) as store:
        attach(store, 2)
        store.ctl("drain", 1)
        until(lambda: not directories(store, 1), "the moved replicas are deleted")
        until(lambda: store.http(2, "GET", "/readyz").status == 200, "the data node is ready")
        await_no(store, 2, "too few voters")
        store.ctl("undrain", 1, "--no-wait")
        assert call(store, 1, "FUNCTION", "LOAD", LIBRARY) == "shop"
        assert store.pipeline(1, [f"SET key-{i} old" for i in range(40)]) == ["+OK"] * 40
        store.settled()
        store.kill(2)
        held = directories(store, 2)
        at_once(lambda one: store.ctl("recover-partition", one["id"], "empty", "--accept-loss"),
                [one for one in store.map()["partitions"] if one["voters"] == [2]])
        assert store.pipeline(1, [f"FCALL touch 1 count-{i}" for i in range(40)]) == [":1"] * 40
        store.ctl("drain", 2)
        store.ctl("detach", 2)
        store.start(2, "--data-node")
        store.await_exit(2)
        assert "was removed from the cluster" in store.log(2) and set(held) >= set(directories(store, 2)) != set()

        # It remembers that, also when it cannot ask.
        store.kill(1, signal.SIGTERM)
        store.start(2, "--data-node", "--command-timeout-ms", "4000")
        replies = until(lambda: call(store, 2, "MGET", *(f"key-{i}" for i in range(40))), "it answers")
        assert replies.startswith("-NOLEADER") and store.http(2, "GET", "/readyz").status == 503, replies
        store.start(1)
        store.await_exit(2)
        # A removed node ends at the first refusal, so it is attached before it starts.
        store.ctl("attach", f"2={store.peer(2)}", "--no-wait")
        store.start(2, "--data-node")
        await_active(store, 2)
        assert "shop" in until(lambda: call(store, 2, "FUNCTION", "LIST"), "it serves again")


def case_all_partitions_lost():
    """No partition is left that has the functions."""
    with Store(SKEIN, 1, "--replicas", "1", *SMALL) as store:
        attach(store, 2)
        store.ctl("drain", 1)
        assert call(store, 2, "FUNCTION", "LOAD", LIBRARY) == "shop"
        partitions = store.map()["partitions"]
        empty(store, 2)
        store.start(2, "--data-node")
        for one in partitions[:2]:
            store.ctl("recover-partition", one["id"], "empty", "--accept-loss")
            key = next(key for key in map(str, range(999)) if one["first_slot"] <= slot(key) <= one["last_slot"])
            assert store.pipeline(1, [f"FCALL touch 1 {key}"]) == [":1"]
            with store.resp(1) as resp:
                assert resp("WATCH", key) == "+OK" and call(store, 1, "SET", key, 1) == "+OK"
                assert [resp(*words.split()) for words in ("MULTI", f"DEL {key}", "EXEC")][2] == "*-1", "WATCH missed it"


def case_move_to_lost_node():
    with Store(SKEIN, 1, "--replicas", "1", *SMALL, *NO_LOG) as store:
        store.settled()
        store.fill(5000)
        await_checkpoints(store, [1], "partitions/*/*.skc")
        attach(store, 2)
        store.ctl("drain", 2)
        store.ctl("rebalance", "--bytes-per-second", "1K")
        store.ctl("undrain", 2, "--no-wait")
        until(lambda: any(one["leaving"] for one in store.map()["partitions"]), "a partition moves")
        store.kill(2)
        until(lambda: not store.map()["nodes"][1]["up"], "node 2 is down")
        store.refused("is down", "move", store.map()["partitions"][0]["id"], 1, 2)
        store.ctl("drain", 2)
        store.ctl("detach", 2)
        store.settled()
        store.check_filler(1, 5000)


def case_missed_move():
    """A replica that has missed a move forms a majority with the new one, which it does not know."""
    with Store(SKEIN, 1, "--replicas", "3", *SMALL) as store:
        for node in (2, 3):
            attach(store, node)
        key = next(key for key in map(str, range(99999)) if slot(key) == 0)
        assert store.pipeline(1, [f"SET {key} kept"]) == ["+OK"]
        store.kill(3)
        store.start(4, "--data-node")
        store.ctl("attach", f"4={store.peer(4)}", "--no-wait")
        until(lambda: store.map()["nodes"][-1]["state"] == "active", "node 4 has reported")
        store.ctl("drain", 1, "--no-wait")
        until(lambda: not any(name.startswith("1-") for name in directories(store, 1)), "partition 1 has moved")
        store.kill(2)
        store.start(3, "--data-node")
        assert store.pipeline(1, [f"GET {key}"]) == ["kept"]


def case_slow_replacement():
    """While a replacement waits for its new node, the old one is given a partition's only copy."""
    with Store(SKEIN, 3, "--replicas", "1", *SMALL) as store, ThreadPoolExecutor() as pool:
        store.settled()
        store.fill(KEYS)
        old = store.leader() % 3 + 1
        store.ctl("drain", old)
        until(lambda: not directories(store, old), "its replicas are deleted")
        replaced = pool.submit(store.ctl, "replace", old, f"4={store.peer(4)}", "--wait", check=False)
        until(lambda: any("waits for node 4" in store.ctl("members", at=store.address(node)).stdout
                          for node in (1, 2, 3)), "the change has begun")
        store.ctl("undrain", old)
        assert not directories(store, old), "the planner has used it"
        one = store.map()["partitions"][0]
        store.ctl("move", one["id"], one["voters"][0], old)
        store.start(4, "--join")
        assert "would lack a majority" in replaced.result().stderr, replaced.result()
        store.check_filler(old, KEYS)


def case_new_members():
    """While a data node is down, the root's only member is replaced."""
    with Store(SKEIN, 1, "--replicas", "1", *SMALL) as store:
        attach(store, 5)
        store.ctl("drain", 1)
        store.fill(KEYS)
        store.kill(5, signal.SIGTERM)
        store.start(2, "--join")
        store.ctl("add", f"2={store.peer(2)}", "--wait")
        store.ctl("remove", 1, "--wait", at=store.address(1, 2))
        store.await_exit(1)
        store.count = 2
        store.start(5, "--data-node")
        store.check_filler(2, KEYS)


def case_same_results():
    """A read that outlasts the command timeout, WATCH across a split, and a load's check."""
    with Store(SKEIN, 1, "--replicas", "1", *SMALL) as store:
        store.settled()
        assert call(store, 1, "SET", "text", "x" * 3000) == "+OK"
        with store.resp(1) as changed, store.resp(1) as unchanged:
            assert store.pipeline(1, ["SET a 1", "SET b 1"]) == ["+OK"] * 2
            assert changed("WATCH", "a") == unchanged("WATCH", "b") == "+OK"
            assert store.pipeline(1, ["SET a 1"]) == ["+OK"]
            attach(store, 2, "--redirect")
            store.ctl("drain", 1)
            assert [changed(*words.split()) for words in ("MULTI", "INCR a", "EXEC")][2] == "*-1"
            assert [unchanged(*words.split()) for words in ("MULTI", "INCR b", "EXEC")][2] == ":2"
        assert slot("b") < slot("c") < slot("a")
        replies = store.pipeline(1, ["MULTI", "MSET a 5 b 5", "EXPIRE c 100", "EXEC", "GET a"])
        assert replies[4] == "5", replies
        assert call(store, 1, "CONFIG", "SET", "command-timeout-ms", 2000) == "+OK"
        copies, seconds = 10, 0
        while seconds < 2.5:
            begun = time.monotonic()
            replies = store.pipeline(1, ["MULTI", *["LCS text text LEN"] * copies, "EXEC"])
            assert replies[-1].split() == [":3000"] * copies, replies[-1][:200]
            seconds = time.monotonic() - begun
            copies = int(copies * min(10, 3.5 / seconds)) + 1
        store.run("snapshot", "save", store.dir / "backup", "--connect", store.address())
        store.kill(1, signal.SIGTERM)
        store.start(1, "--redirect")
        store.await_ready(1)
        assert store.pipeline(1, ["DBSIZE"]) == [":0"]
        loaded = store.run("snapshot", "load", store.dir / "backup", "--connect", store.address(), check=False)
        assert loaded.returncode and "the cluster has keys" in loaded.stderr, loaded


def await_failure(store, node, why):
    store.await_exit(node, status=1)
    assert why in store.log(node).splitlines()[-1], store.log(node)


def case_deleted_directory():
    """Its memory is the last copy, so the node refuses writes and stays up for a backup."""
    for flags in ([], ["--partitions", "2"]):
        with Store(SKEIN, 1, *flags, *SMALL) as store:
            if flags:
                store.settled()
            store.fill(KEYS)
            while (store.dir / "1").exists():  # the node may be creating or renaming a file
                shutil.rmtree(store.dir / "1", ignore_errors=True)
            until(lambda store=store: "was deleted" in call(store, 1, "SET", "key", "value"), "a refusal")
            assert "the data directory was deleted" in store.log(1)
            assert {one["state"] for one in store.map()["replicas"]} == {"empty"}
            (store.dir / "1").mkdir()
            store.run("snapshot", "save", store.dir / "backup", "--connect", store.address())
            empty(store, 1)
            store.run("snapshot", "restore", store.dir / "backup", "--data", store.dir / "1")
            store.start(1)
            store.check_filler(1, KEYS)


def case_other_key():
    """A member exits with a key that the others do not list, and serves once they do."""
    with Store(SKEIN, 3, *SMALL, keyed=True) as store:
        store.fill(KEYS)
        store.kill(3)
        store.keyed = False
        store.start(3)
        await_failure(store, 3, "key for node 3")
        store.keyed = True
        del store.keys[3]
        os.remove(store.key_file(3))
        store.start(3)
        await_failure(store, 3, "another key for node 3")
        store.ctl("add", f"3={store.peer(3)}", "--wait")
        store.start(3)
        store.check_filler(3, KEYS)


def case_data_node_yields():
    """Node 1 has lost its disk and founded a second cluster while the others were down."""
    with Store(SKEIN, 3, *SMALL) as store:
        store.fill(KEYS)
        until(lambda: all(store.info(node)["keys_expiring"] == str(KEYS) for node in (2, 3)), "copies")
        store.kill(2)
        store.kill(3)
        empty(store, 1)
        store.count = 1
        store.start(1, "--replicas", "1")
        store.await_ready(1)
        attach(store, 5)
        store.count = 3
        store.start(2)
        store.start(3)
        await_failure(store, 1, "has given way to another cluster")
        await_failure(store, 5, "has given way to another cluster")
        store.start(5, "--data-node")
        await_failure(store, 5, "delete the file yielded")
        assert directories(store, 5)


def case_data_node_copied_or_left_behind():
    with Store(SKEIN, 1, "--replicas", "1", *SMALL, keyed=True) as store:
        attach(store, 2)
        store.fill(KEYS)
        store.run("snapshot", "save", store.dir / "backup", "--connect", store.address())
        store.kill(2, signal.SIGTERM)
        shutil.copytree(store.dir / "2", store.dir / "3")
        store.start(2, "--data-node")
        store.check_filler(2, KEYS)
        copy = store.run("serve", "--node", 2, "--data-node", "--data", store.dir / "3", *SMALL,
                         "--key", store.key_file(2), "--listen", store.address(3), "--peers",
                         f"1={store.peer(1)},2={store.key(2)}@127.0.0.1:{store.base + 103}", check=False)
        assert copy.returncode == 1 and "is a copy" in copy.stderr, copy
        held = directories(store, 2)
        empty(store, 1)
        store.run("snapshot", "restore", store.dir / "backup", "--data", store.dir / "1")
        store.flags = SMALL
        store.start(1)
        await_failure(store, 2, "leads another cluster")
        store.start(2, "--data-node")
        await_failure(store, 2, "leads another cluster")
        assert held and directories(store, 2) == held
        store.check_filler(1, KEYS)


def case_withdrawn_add():
    with Store(SKEIN, 1, *SMALL) as store:
        store.ctl("add", f"2={store.peer(2)}")
        until(lambda: store.ctl("remove", 2, "--wait", check=False).returncode == 0, "it is withdrawn")
        assert "waits for node 2" not in store.ctl("members").stdout
        store.refused("not a member", "remove", 2)


for case in sys.argv[2:]:
    globals()[f"case_{case}"]()
    print("ok", case, flush=True)
