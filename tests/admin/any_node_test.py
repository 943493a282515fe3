#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: every action of `skein cluster` works with the address of one node that does not lead.

    any_node_test.py SKEIN follower|witness|data_node resp|http|quic
    any_node_test.py SKEIN groups|logins|lost_leader
"""
import json
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import until
from harness.store import Store

SKEIN = sys.argv[1]
FLAGS = ("--shards", "1", "--election-ticks", "100")
# The tool cannot reach the address that such a node names, as behind a tunnel.
HIDDEN = ("--advertise", "127.0.0.1:1")


def roles(ask):
    return {member["node"]: member["role"] for member in json.loads(ask("members", "--json"))["members"]}


def move_leaders(store, ask):
    ask("transfer", 2, "--wait")
    until(lambda: store.leading() == 2, "node 2 leads")
    ask("stepdown", "--wait")
    until(lambda: store.leading() != 2, "node 2 has stepped down")
    store.ctl("transfer", 2, "--wait")
    ask("stepdown", 2, "--wait")
    until(lambda: store.leading() != 2, "node 2 has stepped down")
    store.ctl("transfer", 2, "--wait")
    assert json.loads(ask("transfer", 1, "--json"))["result"] == "begun"
    ask("transfer", 1, "--wait")
    assert "not a member" in ask("transfer", 9, status=1)
    until(lambda: all(member.get("answers") for member in json.loads(ask("members", "--json"))["members"]),
          "the list shows what the leader knows")


def settle(store):
    if store.map()["partitioned"]:
        store.ctl("rebalance")


def change_members(store, ask):
    assert ask("invite", 9).strip()
    for node in 5, 6:
        store.start(node, "--join")
    ask("learner", store.peers(5), "--wait")
    for action, role in ("promote", "voter"), ("demote", "learner"), ("add", "voter"):
        settle(store)
        ask(action, store.peers(5) if action == "add" else 5, "--wait")
        until(lambda role=role: roles(ask)[5] == role, f"node 5 is a {role}")
    for words in ("replace", 5, store.peers(6)), ("set", 1, 2, 3, 6), ("remove", 6):
        settle(store)
        ask(*words, "--wait")
    until(lambda: set(roles(ask)) == {1, 2, 3}, "only the founders are members")


def maintain(store, ask):
    ask("set", "slowlog-entries", 77)
    assert "77" in ask("settings")
    ask("unset", "slowlog-entries")
    ask("can-stop", 2, "--wait")
    ask("reserve-stop", 2, "--wait")
    ask("can-stop", 1, status=1)
    ask("release-stop", 2)
    ask("verify")
    assert "nightly" in ask("record-backup", "nightly", 3600)
    ask("record-shipping", 0)
    assert "halted" in ask("retry-entry", check=False)
    # The command is reached, and its failure ends the restart.
    ask("restart", f"touch {store.dir}/restarts-$NODE; false", 2, status=1)
    assert (store.dir / "restarts-2").exists()


def change_map(store, ask):
    ask("rebalance", "--partitions", 2, "--replicas", 2, "--force")
    store.start(7, "--data-node")
    ask("attach", store.peers(7))
    ask("rebalance")
    before = store.settled()["partitions"]
    ask("split", before[0]["id"])
    assert len(json.loads(ask("partitions", "--json"))["partitions"]) > len(before)
    ask("rebalance")
    partition = next(one for one in store.settled()["partitions"] if 7 not in one["voters"])
    ask("move", partition["id"], partition["voters"][0], 7)
    ask("transfer", 7, "--wait")
    ask("stepdown", 7, "--wait")
    for action in "drain", "undrain", "drain", "detach":
        ask(action, 7)
    assert "leader" in ask("recover-partition", partition["id"], "--accept-loss", status=1)
    for node in store.founders():
        assert "data directory" not in store.log(node), f"only replicas have left node {node}"


def every_action(kind, path):
    flags = {3: ["--witness"]} if kind == "witness" else {1: HIDDEN, 2: HIDDEN}
    with Store(SKEIN, 3, *FLAGS, node_flags=flags, keyed=True, graceful=False) as store:
        if kind == "data_node":
            store.ctl("rebalance", "--partitions", 2, "--replicas", 3)
            store.start(4, "--data-node")
            store.ctl("attach", store.peers(4))
            store.await_serving(4)
        at = {"resp": store.address, "http": store.url, "quic": store.quic}[path](4 if kind == "data_node" else 3)
        login = ("--client-key", store.key_file(1)) if path == "quic" else ()

        def ask(*words, **options):
            done = store.ctl(*words, *login, at=at, **options)
            return done.output if options else done.stdout

        if (kind, path) == ("witness", "quic"):  # it can check no key
            assert "the node is a witness" in ask("transfer", 2, status=1)
            return
        for step in move_leaders, maintain, change_members, change_map:
            store.ctl("transfer", 1, "--wait")
            step(store, ask)
            print("ok", step.__name__, flush=True)


def groups():
    """The node leads only some of the Raft groups, and in the end removes itself."""
    with Store(SKEIN, 4, *FLAGS, *HIDDEN, "--groups", 4, graceful=False) as store:
        store.ctl("transfer", 2, "--wait", at=store.address(4))
        until(lambda: store.voters()[2]["groups_led"] == 4, "node 2 leads all groups")
        store.ctl("remove", 4, "--wait", at=store.address(4))
        until(lambda: set(store.voters()) == {1, 2, 3}, "node 4 has left")


def logins():
    """A user has the same rights through any node."""
    with Store(SKEIN, 3, *FLAGS, node_flags={3: ["--witness"]}) as store:
        users = {"ops": "+@all", "narrow": "+@all -skein|api", "barred": "+@all -skein|transfer", "default": ""}
        for name, rules in users.items():
            assert store.ask(1, f"ACL SETUSER {name} on >secret ~* &* {rules}") == "OK"

        def transfer(heir, user, at, status=0):
            return store.ctl("transfer", heir, "--wait", "--user", user, "--password", "secret", at=at, status=status)

        for node in 2, 3:
            for user in "ops", "narrow":
                transfer(1, "ops", store.address())
                assert "permissions" in transfer(2, "barred", store.address(node), 1).stderr
                assert "node 2 leads" in transfer(2, user, store.address(node)).stdout
        # The witness of a closed cluster tells nobody over HTTP where the others are.
        until(lambda: store.http(3, "GET", "/api/v1/cluster").status == 401, "the witness is closed")
        assert "the node is a witness" in transfer(1, "ops", store.url(3), 1).stderr


def lost_leader():
    """Without a majority, the error says so and does not blame the node that answers."""
    with Store(SKEIN, 3, "--shards", "1", graceful=False) as store:
        for node in 1, 2:
            store.kill(node)
        until(lambda: store.info(3)["leader"] == "0", "node 3 has no leader")
        done = store.run("cluster", "transfer", 3, "--connect", store.address(3), "--timeout-ms", 10000, status=1)
        assert "a majority" in done.stderr, done.stderr


if len(sys.argv) > 3:
    every_action(*sys.argv[2:])
else:
    globals()[sys.argv[2]]()
