# SPDX-License-Identifier: Apache-2.0
"""Goal: replies that count, list or change subscribers, connections, scripts and keys cover all
nodes, as if they were one server."""
import os
import signal

from shape import OK, Error, case, expect, until


def subscriber(shape, number, *words):
    client = shape.client(number)
    client.send(words)
    for _ in words[1:]:
        assert not isinstance(client.read(), Error)
    return client


def everywhere(shape, *words):
    return [shape.client(number)(*words) for number in (1, 2, 3)]


def await_no_subscribers(shape):
    until(lambda: not any(any(everywhere(shape, "PUBSUB", what)) for what in ("CHANNELS", "SHARDCHANNELS", "NUMPAT")),
          "no subscriber is left")


def is_closed(client):
    try:
        client("PING")
    except ConnectionError:
        return True
    return False


@case(sampled=True)
def subscribers_are_counted(shape):
    await_no_subscribers(shape)
    first, second, _ = (subscriber(shape, number, "SUBSCRIBE", "all", f"only{number}") for number in (1, 2, 3))
    for number in (2, 3):
        subscriber(shape, number, "PSUBSCRIBE", "a*")
        subscriber(shape, number, "SSUBSCRIBE", "all")
    expect(everywhere(shape, "PUBSUB", "NUMSUB", "all", "only3", "none"), [[b"all", 3, b"only3", 1, b"none", 0]] * 3)
    expect([sorted(names) for names in everywhere(shape, "PUBSUB", "CHANNELS")],
           [[b"all", b"only1", b"only2", b"only3"]] * 3)
    expect(everywhere(shape, "PUBSUB", "CHANNELS", "*2"), [[b"only2"]] * 3)
    expect(everywhere(shape, "PUBSUB", "NUMPAT"), [1] * 3)
    expect(everywhere(shape, "PUBSUB", "SHARDCHANNELS"), [[b"all"]] * 3)
    expect(everywhere(shape, "PUBSUB", "SHARDNUMSUB", "all"), [[b"all", 2]] * 3)
    first("UNSUBSCRIBE", "all")
    expect(everywhere(shape, "PUBLISH", "all", "x"), [4] * 3)
    expect(everywhere(shape, "SPUBLISH", "all", "x"), [2] * 3)
    client = shape.client(1)
    client.send(["MULTI"], ["PUBLISH", "only3", "x"], ["PUBSUB", "NUMSUB", "only3"], ["EXEC"])
    expect([client.read() for _ in range(4)][3], [1, [b"only3", 1]])
    script = "return {redis.call('publish', 'only3', 'x'), redis.call('pubsub', 'numsub', 'all')[2]}"
    for key in "abcdefgh":
        expect(everywhere(shape, "EVAL", script, 1, key), [[1, 2]] * 3)
    second.close()
    until(lambda: everywhere(shape, "PUBLISH", "only2", "x") == [0] * 3, "a closed subscriber is not counted")


@case
def many_long_channels(shape):
    names = [b"long%030000d" % i for i in range(40)]
    subscriber(shape, 3, "SUBSCRIBE", *names)
    expect(sorted(shape.client(1)("PUBSUB", "CHANNELS", "long*")) == names, True)


@case(sampled=True)
def connections_are_listed_and_closed(shape):
    clients = [shape.client(number) for number in (1, 2, 3)]
    ids = [client("CLIENT", "ID") for client in clients]
    for client in clients:
        client("CLIENT", "SETNAME", "worker")
    for number, resp3 in ((1, False), (2, True), (3, False)):
        lines = shape.client(number, resp3)("CLIENT", "LIST").removeprefix(b"txt:").splitlines()
        assert len({line.split()[0] for line in lines}) == len(lines), "ids are not unique"
        expect(sorted(int(line.split()[0][3:]) for line in lines if b" name=worker " in line), sorted(ids))
    admin = shape.client(1)
    expect(admin("CLIENT", "KILL", "ID", "x"), "ERR client-id should be greater than 0")
    expect(admin("CLIENT", "KILL", "127.0.0.1:1"), "ERR No such client")
    clients[2].send(["BLPOP", "never", 0])
    until(lambda: b"flags=b" in admin("CLIENT", "LIST", "ID", ids[2]), "the client blocks")
    expect(admin("CLIENT", "UNBLOCK", ids[2]), 1)
    expect(clients[2].read(), ("*", None))
    expect(admin("CLIENT", "KILL", "ID", ids[2]), 1)
    expect(admin("CLIENT", "KILL", f"127.0.0.1:{clients[1].socket.getsockname()[1]}"), OK)
    expect([is_closed(client) for client in clients], [False, True, True])


@case(sampled=True)
def scripts_are_shared(shape):
    digest = shape.client(3)("SCRIPT", "LOAD", "return 7 --" + "x" * 200000)
    expect(shape.client(1)("SCRIPT", "EXISTS", digest, "0" * 40, "x"), [1, 0, 0])
    client = shape.client(2)
    client.send(["INCR", "n"], ["MULTI"], ["EVALSHA", digest, 0], ["EXEC"])
    expect([client.read() for _ in range(4)], [1, OK, ("+", b"QUEUED"), [7]])
    expect(client("SCRIPT", "FLUSH"), OK)
    assert all(reply.startswith("NOSCRIPT") for reply in everywhere(shape, "EVALSHA", digest, 0))


@case(sampled=True)
def keys_are_counted(shape):
    client = shape.client(2)
    client("MSET", *[word for i in range(100) for word in (f"k{i}", i)])
    client("EXPIRE", "k0", 1000)
    expect(everywhere(shape, "DBSIZE"), [100] * 3)
    until(lambda: all(b"db0:keys=100,expires=1," in text for text in everywhere(shape, "INFO", "keyspace")),
          "INFO counts all keys once")
    expect(everywhere(shape, "WAIT", 1, 0), [len(shape.voters) // 2] * 3)


@case(nodes_min=3)
def sentinels_announce_a_bounded_number_of_names(shape):
    client, listener = shape.client(2), subscriber(shape, 2, "SUBSCRIBE", "+switch-master")
    leader = shape.leader()
    for i in range(200):
        expect(client("SENTINEL", "GET-MASTER-ADDR-BY-NAME", f"{i:0127}")[0], b"127.0.0.1")
    shape.ctl("transfer", leader % 3 + 1, "--wait")
    names = {listener.read()[2].split()[0]}
    listener.send(["PING"])
    while (message := listener.read())[0] == b"message":
        names.add(message[2].split()[0])
    assert {b"mymaster", b"0" * 127} <= names and len(names) < 100, len(names)


@case(destructive=True, nodes_min=3)
def counts_follow_failures(shape):
    node, client = shape.node_of(3), shape.client(1)
    for number in (2, 3):
        subscriber(shape, number, "SUBSCRIBE", "c")
    expect(client("PUBSUB", "NUMSUB", "c"), [b"c", 2])
    shape.processes[node].send_signal(signal.SIGSTOP)
    try:
        # The signal reaches one thread first, and another could still answer.
        os.waitid(os.P_PID, shape.processes[node].pid, os.WSTOPPED)
        assert client("SCRIPT", "FLUSH").startswith(f"UNKNOWN node {node} has not answered")
        until(lambda: client("PUBSUB", "NUMSUB", "c")[1] == 1, "a silent node's subscribers expire")
    finally:
        shape.processes[node].send_signal(signal.SIGCONT)
    until(lambda: client("PUBSUB", "NUMSUB", "c")[1] == 2, "they count again")
    shape.kill(node)
    shape.start(node)
    until(lambda: everywhere(shape, "PUBSUB", "NUMSUB", "c") == [[b"c", 1]] * 3, "a restarted node knows the others'")


@case(flags=("--redis-mode", "cluster"), nodes_min=3)
def cluster_clients_add_counts_up(shape):
    subscriber(shape, 2, "SUBSCRIBE", "c")
    expect(everywhere(shape, "PUBSUB", "NUMSUB", "c"), [[b"c", 0], [b"c", 1], [b"c", 0]])
    expect(everywhere(shape, "PUBLISH", "c", "x"), [0, 1, 0])
