#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: skein follow refuses what would lose data, applies each write of a busy Redis exactly once
through its own kills and the leader's, and exits from a cut-over only with both sides equal.

    kv/tests/redis_follow.py SKEIN [SERVER]
"""
import pathlib
import random
import re
import shutil
import subprocess
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "tests"))
from harness import ENVIRONMENT, OK, Error, Servers, until

SERVER = shutil.which(sys.argv[2] if len(sys.argv) > 2 else "redis-server") or sys.exit(77)
REDIS = 200
READS = {b"string": ["GET"], b"list": ["LRANGE", 0, -1], b"set": ["SMEMBERS"], b"hash": ["HGETALL"],
         b"zset": ["ZRANGE", 0, -1], b"stream": ["XRANGE", "-", "+"]}


def command(servers, *flags, source=None):
    nodes = ",".join(f"127.0.0.1:{servers.base + node}" for node in range(1, servers.count + 1))
    return [servers.skein, "follow", "--source", source or f"redis://127.0.0.1:{servers.base + REDIS}",
            "--connect", nodes, "--temporary-dir", servers.dir, *flags]


def run(servers, *flags, status=0, says="", source=None):
    done = subprocess.run(command(servers, *flags, source=source), env=ENVIRONMENT, text=True,
                          capture_output=True, timeout=90)
    assert done.returncode == status and says in done.stdout + done.stderr, done
    return done.stdout


def field(client, name):
    return re.search(rf"\n{name}:(\w+)", client("INFO").decode())[1]


def await_caught_up(servers):
    offset = int(field(servers.client(REDIS), "master_repl_offset"))

    def look():
        marker = servers.client(1)("GET", "skein:follow")
        found = isinstance(marker, bytes) and re.fullmatch(rb"1 [0-9a-f]{40} (\d+) \d+ [0-9a-f]{16}", marker)
        return found and int(found[1]) >= offset
    until(look, "the cluster has caught up")


def follow_and_stop(servers, *flags):
    servers.spawn("follow", command(servers, *flags))
    await_caught_up(servers)
    servers.kill("follow")


def content(client):
    result = {}
    for db in range(16):
        client("SELECT", db)
        for key in set(client("KEYS", "*")) - {b"skein:follow"}:
            kind = client("TYPE", key)[1]
            value = client(READS[kind][0], key, *READS[kind][1:])
            value = set(value) if kind == b"set" else set(zip(value[::2], value[1::2])) if kind == b"hash" else value
            # Redis caches the count in a HyperLogLog's head.
            value = value[16:] if key == b"visitors" else value
            result[db, key] = (value, client("PEXPIRETIME", key) > 0)
    return result


def assert_equal(servers):
    ours, theirs = content(servers.client(1)), content(servers.client(REDIS))
    assert ours == theirs, [key for key in {*ours, *theirs} if ours.get(key) != theirs.get(key)]


class Writer(threading.Thread):
    """Writes that must not be repeated, until the source stops answering or `running` is cleared."""

    def __init__(self, servers):
        super().__init__(daemon=True)
        self.client, self.rounds, self.running = servers.client(REDIS), 0, True
        self.start()

    def run(self):
        draw = random.Random(1)
        while self.running:
            n = self.rounds
            commands = [
                ("SELECT", draw.choice([0, 0, 3])), ("INCR", "count"), ("LPUSH", "queue", n), ("MULTI",),
                ("APPEND", b"\0\xff\r\n", "x"), ("HINCRBY", "hash", n % 200, 1), ("EXEC",),
                ("HINCRBYFLOAT", "hash", "half", 0.5),
                ("SADD", "set", n, -n), ("SPOP", "set"), ("ZINCRBY", "zset", 0.1, n % 50),
                ("XGROUP", "CREATE", "stream", "group", 0, "MKSTREAM"), ("XADD", "stream", "MAXLEN", "~", 150, "*", "n", n),
                ("XREADGROUP", "GROUP", "group", n % 3, "STREAMS", "stream", ">"), ("SET", f"job:{n % 300}", n, "EX", 9000),
                ("EVAL", "return redis.call('rpoplpush', KEYS[1], KEYS[2])", 2, "queue", "done"), ("PUBLISH", "news", n)]
            self.client.send(*commands)
            for _ in commands:
                self.client.read()
            self.rounds += 1
            threading.Event().wait(0.003)

    def await_progress(self):
        goal = self.rounds + 40
        until(lambda: self.rounds >= goal, "the source takes writes")


def intruder(servers, number=1):
    """A connection that may write beside the follower, to make the two sides differ."""
    node = servers.client(number)
    assert node("CLIENT", "SETNAME", "skein-follow") == OK
    return node


def refusals(servers):
    redis, node = servers.client(REDIS), intruder(servers)
    run(servers, status=1, says="--source", source=f"redis://127.0.0.1:{servers.base + 201}")
    run(servers, status=1, says="malformed", source="db:6379")
    run(servers, status=1, says="is a Skein node", source=f"redis://127.0.0.1:{servers.base + 1}")
    redis("ACL", "SETUSER", "reader", "on", ">secret", "~*", "+@all", "-psync")
    run(servers, status=1, says="allow PSYNC", source=f"redis://reader:secret@127.0.0.1:{servers.base + REDIS}")
    node("SET", "mine", 1)
    run(servers, status=1, says="--replace")
    assert node("GET", "mine") == b"1"
    redis("SET", "theirs", 1)
    follow_and_stop(servers, "--replace")
    assert_equal(servers)

    # Applications cannot write until the operator abandons the copy, which then does not resume.
    application = servers.client(2)
    assert "READONLY" in str(application("SET", "early", 1))
    application("SKEIN", "API", "set-setting", "name=following", "value=no")
    until(lambda: application("SET", "early", 1) == OK, "the cluster takes writes")
    run(servers, status=1, says="was abandoned")
    application("DEL", "early")
    redis("SET", "later", 1)
    follow_and_stop(servers, "--replace")
    until(lambda: "READONLY" in str(application("DEL", "early")), "it refuses them again")

    redis("SET", "big\x1b", "x" * (3 << 20))
    run(servers, status=1, says='SET "big\\x1b" was not applied')
    redis("DEL", "big\x1b")
    node("DEL", "skein:follow")
    follow_and_stop(servers, "--replace")


def exactly_once(servers):
    redis, writer = servers.client(REDIS), Writer(servers)
    redis("FUNCTION", "LOAD", "#!lua name=lib\nredis.register_function('one', function() return 1 end)")
    copies = field(redis, "sync_full")
    servers.spawn("follow", command(servers))
    for step in range(9):
        writer.await_progress()
        await_caught_up(servers)
        if step % 3 == 0:
            servers.kill("follow")
            writer.await_progress()
            servers.spawn("follow", command(servers))
        elif step % 3 == 1:
            leader = until(lambda: next((n for n in (1, 2, 3) if servers.client(n).field("raft_role") == "leader"), 0),
                           "a node leads")
            servers.kill(leader)
            servers.start(leader)
        else:
            redis("CLIENT", "KILL", "TYPE", "replica")
            redis("SWAPDB", 0, 3)
    writer.running = False
    writer.join()
    await_caught_up(servers)
    assert_equal(servers)
    assert field(redis, "sync_full") == copies, "it copied everything again"
    assert intruder(servers, 2)("FCALL", "one", 0) == 1

    # Of two followers, one stops.
    servers.spawn("second", command(servers))
    until(lambda: redis("INCR", "count") and
          1 in (servers.processes["follow"].poll(), servers.processes["second"].poll()), "a follower stops")
    servers.kill("second"), servers.kill("follow")
    follow_and_stop(servers)
    assert_equal(servers)


def a_late_transaction(servers):
    """A killed follower's last transaction arrives after its successor has read the marker."""
    redis, node = servers.client(REDIS), intruder(servers)
    redis("CONFIG", "SET", "repl-ping-replica-period", 1000)  # which would move the marker
    follow_and_stop(servers)
    resumed = field(redis, "sync_partial_ok")
    servers.spawn("follow", command(servers))
    until(lambda: field(redis, "sync_partial_ok") != resumed, "it has read the marker")
    node("SET", "skein:follow", node("GET", "skein:follow")[:-16] + b"0" * 16)
    redis("INCR", "late")
    await_caught_up(servers)
    servers.kill("follow")
    redis("CONFIG", "SET", "repl-ping-replica-period", 10)
    assert_equal(servers)


def lost_history(servers):
    redis = servers.client(REDIS)
    redis("CONFIG", "SET", "repl-backlog-size", 16384, "repl-diskless-sync", "no")
    for i in range(300):
        redis("APPEND", f"log{i % 3}", "x" * 4000)
    copies = int(field(redis, "sync_full"))
    follow_and_stop(servers)
    assert int(field(redis, "sync_full")) == copies + 1
    assert_equal(servers)
    redis("CONFIG", "SET", "repl-backlog-size", "64mb")


def cut_over(servers):
    redis, node = servers.client(REDIS), intruder(servers)
    redis("PFADD", "visitors", *range(500)), redis("PFCOUNT", "visitors")
    for key in ("value", "expiry", "missing"):
        redis("RPUSH", key, "a", "b")
    redis("SET", "session", "alive", "EX", 9000)
    follow_and_stop(servers)
    node("LSET", "value", 0, "c"), node("EXPIRE", "expiry", 9000), node("DEL", "missing")
    node("SET", "extra", 1)
    # As if the copy had lagged until the key expired.
    node("PEXPIRE", "session", 1)
    until(lambda: not node("EXISTS", "session"), "the session has expired")
    redis("EXPIRE", "session", 9000)
    writer = Writer(servers)
    writer.await_progress()
    said = run(servers, "--cut-over", says="both sides are equal")
    print(said, end="")
    # Redis 7.0 does not replicate a group's count of read entries, so each of the four rounds may
    # also copy the two streams.
    assert 5 <= int(re.search(r"(\d+) keys copied again", said)[1]) <= 6 + 4 * 2, said
    assert_equal(servers)
    assert node("EXISTS", "skein:follow") == 0
    assert all(servers.client(n)("DEL", "absent") == 0 for n in (1, 2, 3))
    writer.running = False
    assert redis("CLIENT", "UNPAUSE") == OK
    writer.join()
    run(servers, "--cut-over", status=1, says="--replace")


def unsafe_cut_overs(servers):
    redis = servers.client(REDIS)
    source = f"redis://mover:secret@127.0.0.1:{servers.base + REDIS}"
    rights = "~* +@read +select +psync +replconf +info +client|pause +client|unpause +pubsub|numsub".split()
    rights.append("+function|list")
    redis("FLUSHALL"), redis("SET", "key", 1)
    follow_and_stop(servers, "--replace")
    for lacking, says in (("-select", "refuses SELECT"), ("-type", "refuses TYPE"), ("-pubsub", "allow PUBSUB"),
                          ("-function", "refuses FUNCTION"), ("-getrange", "refuses GETRANGE")):
        assert redis("ACL", "SETUSER", "mover", "reset", "on", ">secret", *rights, lacking) == OK
        run(servers, "--cut-over", status=1, says=says, source=source)
    redis("ACL", "SETUSER", "mover", *rights)
    sentinel = servers.client(REDIS)
    sentinel("SUBSCRIBE", "__sentinel__:hello")
    run(servers, "--cut-over", status=1, says="Sentinels watch the source", source=source)
    assert redis("SET", "unpaused", 1) == OK
    run(servers, "--cut-over", "--failover-stopped", says="equal: 2 comparisons", source=source)
    assert redis("CLIENT", "UNPAUSE") == OK


def restarted_source(servers):
    follow_and_stop(servers, "--replace")
    wanted = content(servers.client(1))
    servers.kill("redis")
    servers.start_redis(SERVER, "--repl-diskless-sync-delay", "0", "--dbfilename", "other.rdb")
    run(servers, status=1, says="the cluster keeps its copy")
    assert content(servers.client(1)) == wanted
    servers.client(REDIS)("SET", "only", 1)
    run(servers, "--replace", "--cut-over", "--writers-stopped")
    assert_equal(servers)
    assert not isinstance(servers.client(REDIS)("SET", "unpaused", 1), Error)


def partitioned(servers):
    servers.start_redis(SERVER, "--repl-diskless-sync-delay", "0", "--repl-backlog-size", "64mb")
    until(lambda: servers.client(1)("SKEIN", "PARTITIONS").count(b"\npartition:") > 1, "the cluster has partitions")
    redis, writer = servers.client(REDIS), Writer(servers)
    redis("FUNCTION", "LOAD", "#!lua name=lib\nredis.register_function('one', function() return 1 end)")
    for _ in range(3):
        writer.await_progress()
        follow_and_stop(servers)
        redis("SWAPDB", 0, 3)
    writer.running = False
    writer.join()
    said = run(servers, "--cut-over")
    assert re.search(r" [012] keys copied again", said), said  # only the two streams, as above
    assert_equal(servers)
    assert servers.client(1)("FCALL", "one", 0) == 1


def main():
    with Servers(sys.argv[1], 3, "--shards", "1", "--value-bytes-max", "1M", "--command-bytes-max", "2M") as servers:
        servers.start_redis(SERVER, "--repl-diskless-sync-delay", "0", "--repl-backlog-size", "64mb")
        for check in (refusals, exactly_once, a_late_transaction, lost_history, cut_over, unsafe_cut_overs,
                      restarted_source):
            check(servers)
            print("ok", check.__name__, flush=True)
    with Servers(sys.argv[1], 1, "--shards", "1", "--partitions", "4") as servers:
        partitioned(servers)


main()
