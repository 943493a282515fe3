# SPDX-License-Identifier: Apache-2.0
"""The operator's commands act on the whole cluster, and say what is true of it."""
import json

from shape import OK, case, expect, until


def status(shape):
    done = shape.run("status", "--json", "--connect", shape.address(*shape.nodes), check=False)
    return json.loads(done.stdout) | {"exit": done.returncode}


def await_health(shape, verdict):
    try:
        return until(lambda: (now := status(shape)).get("health") == verdict and now, f"the cluster is {verdict}")
    except AssertionError:
        print("problems:", status(shape).get("problems"))
        raise


def setting(shape, node, name):
    return shape.client_at(node)("CONFIG", "GET", name)[1]


def groups(shape):
    """The leader and the voters of every Raft group. A partition prefers its first voter as its leader."""
    root = json.loads(shape.ctl("members", "--json").stdout)
    voters = [one["node"] for one in root["members"] if one["role"] == "voter"]
    return [(root["leader"], voters)] + [(one["leader"], one["voters"]) for one in shape.map()["partitions"]]


@case(sampled=True)
def a_setting_is_in_force_everywhere_when_done(shape):
    shape.refused("is not", "set", "maxmemory", "lots")
    shape.refused("restart each node", "set", "tick-ms", "20")
    shape.refused("takes NAME VALUE", "set", "maxmemory")
    done = shape.ctl("set", "slowlog-us", "-1", at=shape.address(shape.node_of(3)))
    expect(done.stdout, "done: slowlog-us is -1 on every node\n")
    expect({setting(shape, node, "slowlog-log-slower-than") for node in shape.nodes}, {b"-1"})
    assert ["slowlog-us", "-1"] in [line.split() for line in shape.ctl("settings").stdout.splitlines()]
    shape.ctl("unset", "slowlog-us")
    expect({setting(shape, node, "slowlog-log-slower-than") for node in shape.nodes}, {b"10000"})


@case(sampled=True)
def the_verdict_agrees_with_can_stop(shape):
    tolerated = await_health(shape, "ok")["failures_tolerated"]
    expect(tolerated, (len(shape.voters) - 1) // 2)
    for node in shape.nodes:
        if tolerated:
            shape.ctl("can-stop", node, "--wait")
        else:
            shape.refused("would lack a majority", "can-stop", node)


@case
def a_checkpoint_covers_every_replica(shape):
    replicas = shape.map()["replicas"]
    for node in shape.nodes:
        taken = shape.api(node, "POST", "snapshot")["snapshots"]
        expect({one["group"] for one in taken if one["bytes"]},
               {one["partition"] for one in replicas if one["node"] == node and one["state"] != "unlisted"})


@case(nodes_min=3, destructive=True)
def leadership_and_votes_move_in_every_group(shape):
    for node in sorted({node for _, voters in groups(shape) for node in voters})[-2:]:
        shape.ctl("transfer", node, "--wait")
        assert all(voters[0] == node for _, voters in groups(shape)[1:] if node in voters)
        # The tool has heard it from the new leaders, and the node that is asked may hear it later.
        until(lambda node=node: {leader for leader, voters in groups(shape) if node in voters} == {node},
              "the node leads wherever it votes")
        shape.ctl("stepdown", node, "--wait")
        until(lambda node=node: node not in [leader for leader, _ in groups(shape)], "the node leads nothing")
    learners = {one["node"] for one in json.loads(shape.ctl("members", "--json").stdout)["members"]} - {1, 2}
    shape.ctl("demote", 3, "--wait")
    assert not any(learners & set(voters) for _, voters in groups(shape))
    shape.refused("is a learner", "transfer", 3, "--wait")
    expect(await_health(shape, "degraded")["failures_tolerated"], 0)


@case(nodes_min=3, destructive=True)
def stepdown_lasts_for_a_node_that_leads_nothing_yet(shape):
    node = groups(shape)[-1][1][0]
    shape.kill(node)
    until(lambda: all(leader and leader != node for leader, _ in groups(shape)), "other nodes now lead")
    shape.ctl("stepdown", node, "--wait")
    assert node not in [voters[0] for _, voters in groups(shape)[1:]]


@case(nodes_min=3, destructive=True)
def status_waits_for_an_election(shape):
    await_health(shape, "ok")
    leader = groups(shape)[0][0]
    shape.kill(leader)
    expect(status(shape)["exit"], 0)


@case(nodes_min=3, destructive=True)
def status_fails_only_when_keys_are_unavailable(shape):
    shape.ctl("set", "maxmemory", "1G")
    for node in shape.nodes[2:]:
        shape.ctl("can-stop", node, "--wait")
        shape.processes[node].terminate()
        shape.await_exit(node)
        expect(await_health(shape, "degraded")["exit"], 0)
        expect(shape.client()("MSET", "a", 1, "b", 2, "c", 3), OK)
        shape.start(node)
        shape.await_serving(node)
        expect(setting(shape, node, "maxmemory"), b"1073741824")
    await_health(shape, "ok")
    # With partitions, these are one member and the data node, so the members keep their majority.
    for node in max(sorted(voters, reverse=True) for _, voters in groups(shape))[:2]:
        shape.kill(node)
    now = await_health(shape, "unavailable")
    expect(now["exit"], 1)
    assert "recover" in now["problems"][0]["fix"], now
