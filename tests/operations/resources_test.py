#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a node that runs short of memory, disk space, descriptors or address space refuses work
and lives, and what is dead is given back."""

import os
import pathlib
import socket
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import enter_namespaces, replace_file, until
from nodes import main, system

enter_namespaces()
SMALL_LOG = ["--segment-bytes", "2M", "--checkpoint-log-bytes", "2M", "--keep-log-bytes", "512K"]


def fill(nodes, n, error, value_bytes=10000, count=100):
    """Writes until every write of a pipeline is refused, and returns the keys that were stored."""
    stored = []
    for start in range(0, 10_000_000, count):
        keys = [f"key:{i}" for i in range(start, start + count)]
        replies = nodes.pipeline(n, [f"SET {key} {'v' * value_bytes}" for key in keys])
        assert all(reply == "+OK" or reply.startswith(error) for reply in replies), set(replies)
        stored += [key for key, reply in zip(keys, replies) if reply == "+OK"]
        if "+OK" not in replies:
            return stored
    raise AssertionError("nothing was refused")


def one_short_voter_stops_growth(nodes):
    nodes.members = nodes.peers(1, 2, 3)
    flags = [*SMALL_LOG, "--election-ticks", 40]
    nodes.start(1, *flags)
    nodes.start(2, *flags)
    nodes.start(3, *flags, "--maxmemory", "500KB", "--priority", 0)
    nodes.await_serving(1, 2, 3)
    assert nodes.ask(1, "set", "big", "v" * 900_000) == "OK"
    until(lambda: "Node 3" in nodes.ask(1, "set", "probe", 2), "node 1 refuses too")
    assert nodes.ask(3, "eval", "return redis.call('set', 'more', 1)", 0).startswith("OOM")
    assert nodes.info(3)["shortage"] == "memory"
    replies = nodes.pipeline(3, ["MULTI", "DEL big", "SET more 1", "EXEC", "STRLEN big"])
    assert [reply.split()[0] for reply in replies] == ["+OK", "+QUEUED", "-OOM", "-EXECABORT", ":900000"]
    # The short node has applied all that the others have.
    assert nodes.pipeline(3, ["SKEIN READ FOLLOWER", "DBSIZE"])[1] == ":2"
    assert nodes.ask(2, "del", "big") == 1
    nodes.await_serving(1, 2, 3)


def the_smallest_voter_bounds_a_write(nodes):
    nodes.members = nodes.peers(1, 2, 3)
    flags = [*SMALL_LOG, "--election-ticks", 40]
    nodes.start(1, *flags)
    nodes.start(2, *flags)
    small = nodes.start(3, *flags, "--priority", 0, memory_bytes=200_000_000)
    nodes.await_serving(1, 2, 3)
    until(lambda: all(0 < int(nodes.info(n)["memory_room"]) < 1 << 30 for n in (1, 2)), "the limit is known")
    bits = [f"SETBIT seen:{i} 100000000 1" for i in range(100)]
    # The cluster may still be at its first edition, which refuses a whole batch.
    assert nodes.pipeline(1, ["SETRANGE big 400000000 x", "SETRANGE big 300000000 x"])[0].startswith("-OOM")
    nodes.await_edition(1)
    reply = nodes.pipeline(1, ["MULTI", "SET small 1", *bits, "EXEC"])[-1]
    assert reply.startswith("-EXECABORT"), reply
    assert nodes.ask(2, "setrange", "big", 400_000_000, "x").startswith("OOM")
    assert nodes.pipeline(2, [bits[0], "SET small 2"]) == [":0", "+OK"]
    assert nodes.pipeline(3, ["SKEIN READ FOLLOWER", "DBSIZE"])[1] == ":3" and small.poll() is None


def the_limit_follows_the_rlimit(nodes):
    nodes.start(1, memory_bytes=200_000_000)
    nodes.await_serving(1)
    assert 20e6 < int(nodes.info(1)["maxmemory"]) < 100e6
    # A few bytes of these make a megabyte each.
    assert nodes.pipeline(1, [f"SETRANGE big:{i} 1000000 x" for i in range(1000)])[-1].startswith("-OOM")
    assert nodes.ask(1, "flushall") == "OK"
    stored = fill(nodes, 1, "-OOM")
    nodes.kill(1)
    nodes.start(1, memory_bytes=200_000_000)
    until(lambda: nodes.ask(1, "dbsize") == len(stored), "it has its keys")
    assert nodes.pipeline(1, ["FLUSHALL", "SET more 1"]) == ["+OK", "+OK"]


def growing_values_do_not_end_a_node(nodes):
    """The values that stay leave gaps in the heap, into which none of the next size fits."""
    node = nodes.start(1, *SMALL_LOG, "--maxmemory", 0, "--history-ms", 0, memory_bytes=128 << 20)
    nodes.await_serving(1)
    stored = fill(nodes, 1, "-OOM", 4000)
    for start in range(0, len(stored), 1000):
        nodes.pipeline(1, [f"DEL {key}" for i, key in enumerate(stored[start : start + 1000]) if i % 10])
    for i in range(400):
        reply = nodes.ask(1, "set", f"large:{i}", "v" * 400_000)
    assert reply.startswith("OOM") and node.poll() is None


def a_cache_keeps_within_the_limit(nodes):
    """--maxmemory is far too high for this process, and the values grow."""
    nodes.start(1, *SMALL_LOG, "--maxmemory", "4G", "--maxmemory-policy", "allkeys-random", "--history-ms", 0,
                memory_bytes=128 << 20)
    nodes.await_serving(1)
    for size in (2000, 20_000, 200_000):
        for step in range(300):
            writes = [["SET", f"{size}:{step}:{i}", "v" * size] for i in range(400_000 // size)]
            assert set(nodes.pipeline(1, writes)) == {"+OK"}, (size, step, nodes.info(1))
    info = nodes.info(1)
    assert int(info["used_memory"]) > 32 << 20 and int(info["maxmemory"]) < 128 << 20, info


def the_limit_is_followed(nodes):
    """The files of a version 2 cgroup are imitated, so the kernel enforces nothing."""
    cgroup = pathlib.Path("/sys/fs/cgroup")
    system(f"mount -t tmpfs cgroup {cgroup}")
    try:
        replace_file(cgroup / "memory.high", f"{256 << 20}\n")
        pathlib.Path("cgroup").write_text("0::/\n")
        nodes.start(1, wrap=["sh", "-c", 'mount --bind cgroup /proc/$$/cgroup && exec "$@"', "sh"])
        nodes.await_serving(1)
        assert 64 << 20 < int(nodes.info(1)["maxmemory"]) < 128 << 20
        assert nodes.ask(1, "setrange", "large", (20 << 20) - 1, "x") == 20 << 20
        replace_file(cgroup / "memory.stat", f"sock {130 << 20}\npagetables {130 << 20}\n")
        until(lambda: nodes.ask(1, "set", "probe", 1).startswith("OOM"), "the kernel's memory counts")
        assert len(nodes.ask(1, "get", "large")) == 20 << 20
        replace_file(cgroup / "memory.stat", "sock 0\n")
        replace_file(cgroup / "memory.max", f"{300 << 20}\n")
        replace_file(cgroup / "memory.high", "max\n")
        until(lambda: 100 << 20 < int(nodes.info(1)["maxmemory"]) < 150 << 20, "the new limit counts")
        # A change of any setting derives all of them again.
        assert nodes.ask(1, "config", "set", "timeout", 1000) == "OK"
        assert nodes.ask(1, "append", "large", "x") == (20 << 20) + 1
    finally:
        system(f"umount --lazy {cgroup}")


def full_disk(nodes, store, value_bytes):
    os.mkdir("data-1")
    system("mount -t tmpfs -o size=48m volume data-1")
    try:
        node = nodes.start(1, *SMALL_LOG, "--store", store)
        nodes.await_serving(1)
        stored = fill(nodes, 1, "-NOSPACE", value_bytes, 100_000 // value_bytes)
        assert len(stored) * value_bytes > 2 << 20
        nodes.stop(1)
        node = nodes.start(1, *SMALL_LOG, "--store", store)
        until(lambda: nodes.ask(1, "strlen", stored[-1]) == value_bytes, "reads work")
        for start in range(0, len(stored), 2000):
            assert set(nodes.pipeline(1, [f"DEL {key}" for key in stored[start : start + 2000]])) == {":1"}
        nodes.await_serving(1)
        for start in range(0, len(stored) // 2, 100):
            lines = [f"SET {key} {'v' * value_bytes}" for key in stored[start : start + 100]]
            until(lambda lines=lines: set(nodes.pipeline(1, lines)) == {"+OK"}, "the room is used again")
        fill(nodes, 1, "-NOSPACE", value_bytes, 100_000 // value_bytes)
        assert nodes.ask(1, "flushall") == "OK"
        nodes.await_serving(1)
        assert node.poll() is None
    finally:
        system("umount --lazy data-1")


def has_history():
    """An empty file takes no room, so it need not give way."""
    try:
        return any(file.stat().st_size for file in os.scandir("data-1/history"))
    except FileNotFoundError:  # a file has just been deleted
        return True


def is_refused_without_history(nodes):
    replies = nodes.pipeline(1, [f"SET {os.urandom(8).hex()} {'v' * 10000}" for _ in range(10)])
    return all(reply.startswith("-NOSPACE") for reply in replies) and not has_history()


def history_gives_way(nodes):
    os.mkdir("data-1")
    system("mount -t tmpfs -o size=48m volume data-1")
    try:
        nodes.start(1, *SMALL_LOG, "--history-disk-bytes", "1G")
        nodes.await_serving(1)
        until(lambda: list(pathlib.Path("data-1").glob("history/*base")), "there is a base")
        # More than the volume holds, in values that do not compress.
        for _ in range(600):
            writes = [f"SET same {os.urandom(5000).hex()}" for _ in range(10)]
            assert set(nodes.pipeline(1, writes)) == {"+OK"}
        # The first refusals pass when a checkpoint frees the log, and the history rightly returns.
        fill(nodes, 1, "-NOSPACE", 10000, 10)
        until(lambda: is_refused_without_history(nodes), "the history is gone")
    finally:
        system("umount --lazy data-1")


def a_service_gives_way(nodes):
    """A service refuses no write for space, and its log waits only briefly for room."""
    os.mkdir("data-1")
    system("mount -t tmpfs -o size=96m volume data-1")
    try:
        node = nodes.start(1, *SMALL_LOG, program=[os.environ["SERVICE"]])
        until(lambda: list(pathlib.Path("data-1").glob("history/*base")), "there is a base")
        system("fallocate --length 64M data-1/other")
        # By its own period, the node would look at its history only after a minute.
        until(lambda: not has_history(), "the history is gone", 40)
        assert node.poll() is None
    finally:
        system("umount --lazy data-1")


def full_disk_in_memory(nodes):
    full_disk(nodes, "memory", 10000)


def full_disk_with_lmdb(nodes):
    full_disk(nodes, "lmdb", 10000)


def full_disk_with_small_values_in_lmdb(nodes):
    full_disk(nodes, "lmdb", 200)


def clients_leave_descriptors_for_files(nodes):
    nodes.start(1, *SMALL_LOG, wrap=["prlimit", "--nofile=100"])
    nodes.await_serving(1)
    clients = [socket.create_connection((nodes.host, nodes.base + 1), 60) for _ in range(150)]
    assert clients[-1].recv(100) == b"-ERR max number of clients reached\r\n"
    clients[0].sendall(b"CONFIG GET maxclients\r\n")
    assert clients[0].recv(100).split()[-1] == b"50"
    clients[0].sendall(b"INFO clients\r\n")
    assert b"maxclients:50" in clients[0].recv(4096).split()
    for _ in range(20):  # new log segments and checkpoints
        clients[0].sendall(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$500000\r\n" + bytes(500000) + b"\r\n")
        assert clients[0].recv(100) == b"+OK\r\n"
    until(lambda: "replica checkpoint" in nodes.log(1), "a checkpoint is written")
    for client in clients:
        client.close()
    nodes.await_serving(1)


def lmdb_shares_the_address_space(nodes):
    nodes.start(1, *SMALL_LOG, "--store", "lmdb", "--groups", 16, wrap=["prlimit", f"--as={512 << 30}"])
    nodes.await_serving(1)
    assert set(nodes.pipeline(1, [f"SET key:{i} 1" for i in range(200)])) == {"+OK"}


def deleted_data_is_given_back(nodes):
    nodes.start(1, *SMALL_LOG[:2])
    nodes.await_serving(1)
    for start in range(0, 30000, 1000):
        nodes.pipeline(1, [f"SET key:{i} {'v' * 4000}" for i in range(start, start + 1000)])
    full_mib = nodes.memory_mib(1)
    assert nodes.ask(1, "flushall") == "OK"
    until(lambda: int(nodes.info(1)["used_memory"]) < 1 << 20, "the table is freed")
    until(lambda: nodes.memory_mib(1) < full_mib - 100, "the kernel has it back")
    until(lambda: sum(map(size_of, pathlib.Path("data-1").rglob("*.skc"))) < 1 << 20, "the files shrink")


def size_of(path):
    try:
        return path.stat().st_size
    except FileNotFoundError:
        return 0


def expired_keys_leave_an_idle_node(nodes):
    nodes.start(1, *SMALL_LOG[:2])
    nodes.await_serving(1)
    for start in range(0, 30000, 5000):
        nodes.pipeline(1, [f"SET key:{i} 1 PX 1500" for i in range(start, start + 5000)])
    until(lambda: nodes.info(1)["expired_keys"] == "30000", "all are removed")


def a_vanished_client_is_closed(nodes):
    nodes.start(1, *SMALL_LOG, "--keepalive-ms", "2s")
    nodes.await_serving(1)
    system("ip address add 192.0.2.9/32 dev lo")
    server = (nodes.host, nodes.base + 1)
    with socket.create_connection(server, 60, ("192.0.2.9", 0)), socket.create_connection(server, 60) as idle:
        until(lambda: nodes.info(1)["connected_clients"] == "3", "both are counted")
        system("ip address del 192.0.2.9/32 dev lo")
        until(lambda: nodes.info(1)["connected_clients"] == "2", "one is closed")
        idle.sendall(b"PING\r\n")
        assert idle.recv(100) == b"+PONG\r\n"


main(
    one_short_voter_stops_growth,
    the_smallest_voter_bounds_a_write,
    the_limit_follows_the_rlimit,
    growing_values_do_not_end_a_node,
    a_cache_keeps_within_the_limit,
    the_limit_is_followed,
    history_gives_way,
    a_service_gives_way,
    full_disk_in_memory,
    full_disk_with_lmdb,
    full_disk_with_small_values_in_lmdb,
    clients_leave_descriptors_for_files,
    lmdb_shares_the_address_space,
    deleted_data_is_given_back,
    expired_keys_leave_an_idle_node,
    a_vanished_client_is_closed,
)
