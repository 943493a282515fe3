#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: an operator can partition a store and manage it, with skein cluster and the API.

    operator_test.py SKEIN CASE...
"""
import json
import os
import pathlib
import signal
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness import until
from harness.store import SLOTS, Store, slot

SKEIN, KEYS = sys.argv[1], 2000
OTHER_TYPES = {"HSET hash f v": ("HGET hash f", "v"), "ZADD zset 1.5 m": ("ZSCORE zset m", "1.5"),
               "SADD set m": ("SMEMBERS set", "m"), "SET forever v": ("TTL forever", ":-1")}


def write_types(store):
    until(lambda: all(reply[0] != "-" for reply in store.pipeline(1, list(OTHER_TYPES))), "all types are taken")


def write(store):
    store.fill(KEYS)
    write_types(store)


def check(store, node):
    store.check_filler(node, KEYS)
    reads, wanted = zip(*OTHER_TYPES.values())
    assert store.pipeline(node, reads) == list(wanted)
    ttls = store.pipeline(node, [f"TTL filler-{i}" for i in range(0, KEYS, 50)])
    assert all(90000 < int(ttl[1:]) <= 100000 for ttl in ttls), ttls
    assert store.pipeline(node, ["DBSIZE"]) == [f":{KEYS + len(OTHER_TYPES)}"]


def restart(store, *flags):
    nodes = list(store.processes)
    assert not any([store.kill(node, signal.SIGTERM) for node in nodes])
    for node in nodes:
        store.start(node, *flags)
    for node in nodes:
        store.await_ready(node)


def partition_and_check(store):
    assert not store.map()["partitioned"]
    said = store.ctl("rebalance", "--partitions", 4, "--replicas", 2).stderr
    assert "cannot be undone" in said, said
    now = store.settled()
    assert len(now["partitions"]) >= 4 and {len(one["voters"]) for one in now["partitions"]} == {2}
    store.await_copies([1, 2, 3], 2 * KEYS, lambda counts: max(counts.values()) < 0.9 * KEYS)
    check(store, 2)
    assert "cannot be undone" not in store.ctl("rebalance").stderr
    assert store.map()["policy"]["replicas"] == 2


def grow(*flags):
    with Store(SKEIN, 3, *flags, node_flags={n: ["--shards", "2"] for n in (1, 2, 3)}) as store:
        write(store)
        partition_and_check(store)
        restart(store, "--shards", "3")
        check(store, 3)
        assert store.info(1)["shards"] == "3"
        store.await_copies([1, 2, 3], 2 * KEYS)


def case_one_group():
    grow("--groups", "1")


def case_four_groups():
    grow("--groups", "4")


def case_lmdb():
    grow("--groups", "2", "--store", "lmdb")


def check_cluster_commands(store, node, now):
    """CLUSTER and SKEIN SLOT agree with the map. False if a leader has changed meanwhile."""
    with store.resp(node) as resp:
        lines = [line.split() for line in resp("CLUSTER", "NODES").splitlines()]
        slots, where = resp("CLUSTER", "SLOTS"), resp("SKEIN", "SLOT", "k")
        assert [int(line[0], 16) for line in lines if "myself" in line[2]] == [node]
        assert int(resp("CLUSTER", "MYID"), 16) == node and resp("ROLE").startswith("master")
        assert resp("CLUSTER", "SHARDS").count("master") == len(now["partitions"])
        assert resp("WAIT", 0, 0) == f":{len(now['partitions'][0]['voters']) // 2}"
        state = resp("CLUSTER", "INFO")
    masters = {served: int(line[0], 16) for line in lines for served in line[8:]}
    owner = next(one for one in now["partitions"] if one["last_slot"] >= slot("k"))
    return ("slots_fail:0" in state and where == f":{slot('k')} :{owner['id']} :{owner['leader']}" and
            masters == {f"{one['first_slot']}-{one['last_slot']}": one["leader"] for one in now["partitions"]} and
            all(f":{one['first_slot']} :{one['last_slot']} 127.0.0.1 :{store.base + one['leader']} " in slots
                for one in now["partitions"]))


def check_refusals(store, at):
    for why, words in [("no such partition", ["split", 999]), ("no such node", ["drain", 9]),
                       ("no such node", ["detach", 9]), ("member of the root", ["detach", 1]),
                       ("point is not inside", ["split", store.map()["partitions"][0]["id"], SLOTS - 1]),
                       ("this number", ["attach", f"1={store.peer(30)}"]),
                       ("this address", ["attach", f"30={store.peer(1)}"]),
                       ("have keys", ["attach", f"30=127.0.0.1:{store.base + 130}"]),
                       ("address", ["attach", "30"]), ("node", ["drain", "x"]),
                       ("replicas", ["rebalance", "--replicas", 8]),
                       ("only rebalance", ["drain", 1, "--replicas", 1]),
                       ("drain the node first", ["remove", 1]),
                       ("--accept-loss", ["recover-partition", 1, 1])]:
        store.refused(why, *words, at=at)


def case_commands():
    """With keys: a data node, every action, over RESP and HTTP."""
    with Store(SKEIN, 3, "--shards", "1", "--redis-mode", "both", keyed=True) as store:
        write(store)
        for words in (["drain", 1], ["split", 0], ["attach", f"20={store.peer(20)}"]):
            store.refused("not partitioned", *words)
        store.ctl("rebalance", "--replicas", 2, at=store.url(2))
        for at in (None, store.url(1)):
            check_refusals(store, at)

        store.ctl("attach", f"20={store.peer(20)}", at=store.url(3))
        store.ctl("attach", f"21={store.peer(21)}")
        first = store.settled()["partitions"][0]
        store.ctl("split", first["id"], 100)
        assert [one["last_slot"] for one in store.map()["partitions"]][:2] == [99, first["last_slot"]]
        assert [node["state"] for node in store.map()["nodes"]][3:] == ["attached"] * 2
        store.refused("a data node has that number", "invite", 21)
        store.ctl("detach", 21, at=store.url(1))

        store.start(20, "--data-node")
        store.settled("node 20 has a share", lambda now: now["nodes"][-1]["slots"] > SLOTS / 4)
        store.await_copies([1, 2, 3, 20], 2 * KEYS, lambda counts: counts[20] > KEYS / 5)
        check(store, 20)
        data_node = store.address(20)
        with store.resp(20) as resp:
            until(lambda: resp("SKEIN", "UNDRAIN", 1) == "+STARTED", "the data node forwards a change")
            assert resp("SKEIN", "LEADER") == "$-1" and "db0:keys=" in resp("INFO", "everything")
        assert store.info(20)["role"] == "data"
        assert len(json.loads(store.ctl("members", "--json", at=data_node).stdout)["members"]) == 3
        store.refused("is a data node", "add", f"20={store.peer(20)}")
        for node in (1, 20):
            until(lambda node=node: check_cluster_commands(store, node, store.settled()), "CLUSTER agrees")
        until(lambda: store.map(data_node) == store.map(store.url(2)) == store.api(1, "GET", "partitions"),
              "all paths show the same map")

        one = store.settled()["partitions"][0]
        source, target = one["voters"][0], min({1, 2, 3, 20} - set(one["voters"]))
        store.ctl("move", one["id"], source, target, at=data_node)
        store.refused("drain it first", "detach", 20)
        store.ctl("drain", 20, at=data_node)
        store.await_copies([1, 2, 3, 20], 2 * KEYS, lambda counts: counts[20] == 0)
        store.ctl("drain", 3, "--no-wait", at=store.url(1))
        store.refused("too few nodes", "drain", 2)
        store.ctl("undrain", 3)
        store.ctl("detach", 20)
        store.kill(20)
        now = store.settled("node 20 is forgotten", lambda now: len(now["nodes"]) == 3)
        check(store, 1)
        until(lambda: f"skein_kv_partitions {len(now['partitions'])}\n" in
              store.http(1, "GET", "/metrics").body.decode(), "the metrics count the partitions")
        until(lambda: all(word in json.dumps(store.api(1, "GET", "audit"))
                          for word in ("rebalance", "attach-node", "SPLIT", "DRAIN 20")), "all is audited")


def case_zones():
    """Two nodes in each of two zones; then a read replica; then a node fails."""
    zones = {node: ["--zone", "ab"[node > 2]] for node in range(1, 5)}
    with Store(SKEIN, 4, "--replicas", "2", "--shards", "1", "--redis-mode", "both", node_flags=zones) as store:
        store.settled()
        write(store)
        now = store.settled("the replicas are in different zones", lambda now: all(
            sorted(node > 2 for node in one["voters"]) == [False, True] for one in now["partitions"]))
        assert [node["zone"] for node in now["nodes"]] == list("aabb")
        store.ctl("rebalance", "--replicas", 3, "--read-replicas", 1)
        now = store.settled("there are read replicas", lambda now: all(
            (len(one["voters"]), len(one["readers"])) == (3, 1) for one in now["partitions"]))
        store.await_copies([1, 2, 3, 4], 4 * KEYS)
        reader = next(one for one in now["partitions"] if one["last_slot"] >= slot("forever"))["readers"][0]
        assert store.pipeline(reader, ["READONLY", "GET forever"]) == ["+OK", "v"]
        store.kill(4)
        store.settled("node 4 is down", lambda now: not now["nodes"][3]["up"])
        check(store, 1)
        until(lambda: "fail" in store.pipeline(2, ["CLUSTER NODES"])[0].splitlines()[3], "node 4 has failed")


def case_recover():
    """Two replicas each, so a lost node takes the majority of its partitions with it."""
    with Store(SKEIN, 3, "--replicas", "2", "--shards", "1") as store:
        store.settled()
        write(store)
        store.await_copies([1, 2, 3], 2 * KEYS)
        ranges = store.settled()["partitions"]
        store.refused("needs no recovery", "recover-partition", ranges[0]["id"], "empty", "--accept-loss")
        store.kill(3)
        until(lambda: "in the map have no leader" in json.dumps(store.api(1, "GET", "cluster")), "it is noticed")
        for at, one in enumerate(one for one in ranges if 3 in one["voters"]):
            store.ctl("recover-partition", one["id"], min(one["voters"]), "--accept-loss",
                      at=store.url(1) if at % 2 else None)
        store.ctl("drain", 3)
        store.ctl("remove", 3, "--wait")
        check(store, 1)
        store.await_copies([1, 2], 2 * KEYS)


def case_recover_root():
    """Two of three nodes are lost, so the root is recovered first and then each partition."""
    with Store(SKEIN, 3, "--partitions", "2", "--shards", "1") as store:
        store.settled()
        write(store)
        store.await_copies([1, 2, 3], 3 * KEYS)
        check(store, 1)
        for node in (3, 2, 1):
            store.kill(node)
        store.run("cluster", "recover", "--data", store.dir / "1", "--accept-loss")
        store.start(1)
        store.await_ready(1)
        for one in store.map()["partitions"]:
            store.ctl("recover-partition", one["id"], 1, "--accept-loss")
        check(store, 1)
        store.settled("the lost nodes are forgotten", lambda now: len(now["nodes"]) == 1)


def case_keep_partitions():
    """Members 3 and 4 are lost. Member 2 keeps its replicas through the recovery of the root."""
    with Store(SKEIN, 4, "--replicas", "3", "--shards", "1", "--store", "lmdb") as store:
        store.settled()
        write(store)
        ranges = store.settled()["partitions"]
        store.await_copies([1, 2, 3, 4], 3 * KEYS)
        for node in (1, 2, 3, 4):
            store.kill(node)
        said = store.run("cluster", "recover", "--data", store.dir / "1", "--accept-loss").stdout
        assert 'KEEP ITS FOLDER "partitions"' in said, said
        (store.dir / "2").rename(store.dir / "old")
        (store.dir / "2").mkdir()
        (store.dir / "old" / "partitions").rename(store.dir / "2" / "partitions")
        store.count = 2
        store.start(1)
        store.start(2, "--join")
        store.ctl("add", f"2={store.peer(2)}", "--wait")
        for one in ranges:
            if {3, 4} <= set(one["voters"]):
                store.ctl("recover-partition", one["id"], min(one["voters"]), "--accept-loss")
        store.settled()
        check(store, 2)
        store.await_copies([1, 2], 2 * KEYS)


def case_witness():
    with Store(SKEIN, 3, "--partitions", "2", node_flags={3: ["--witness"]}) as store:
        now = store.settled()
        assert all(sorted(one["voters"]) == [1, 2] for one in now["partitions"]), now
        write(store)
        check(store, 2)


def case_plaintext():
    """In a network namespace of its own, because a node that accepted the address might dial it."""
    if not os.environ.get("IN_TEST_NAMESPACE"):
        if subprocess.run(["unshare", "-rn", "ip", "link", "set", "lo", "up"], check=False).returncode:
            sys.exit(77)
        subprocess.run(["unshare", "-rn", "sh", "-c", 'ip link set lo up && exec "$@"', "-", sys.executable,
                        sys.argv[0], SKEIN, "plaintext"], env=os.environ | {"IN_TEST_NAMESPACE": "1"}, check=True)
        return
    with Store(SKEIN, 1, "--partitions", "1") as store:
        store.settled()
        for at in (None, store.url(1)):
            store.refused("not loopback", "attach", "20=192.0.2.1:7101", at=at)
            store.refused("no keys", "attach", f"20={store.key(20)}@{store.peer(20)}", at=at)


for case in sys.argv[2:]:
    globals()[f"case_{case}"]()
    print("ok", case, flush=True)
