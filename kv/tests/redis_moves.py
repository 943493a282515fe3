#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: skein follow moves all data of today's Redis and Valkey, from a master, a replica or a Redis
Cluster, and its cut-over notices every kind of difference.

    kv/tests/redis_moves.py SKEIN WORKLOAD SERVER:CHECK[,CHECK...]...

SERVER is debian, redis8 or valkey9, and WORKLOAD is the program redis_workload. The environment
variable SEED varies the workload.
"""
import collections
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "tests"))
from harness import ENVIRONMENT, OK, Error, Servers, until
from harness.peer_tools import TOOLS

PACKAGES = {"valkey9": "valkey-server=9.1.0", "redis8": "redis-server=8.8.0"}
SEED = int(os.environ.get("SEED", 1))
MASTER, REPLICA, MASTERS = 200, 203, (200, 201, 202)
LIBRARY = "#!lua name=%s\nredis.register_function('%s', function() return %d end)"
LATER_MS = 4102444800000
# As docs/store/migration.md lists them.
RIGHTS = """~* +@read +select +psync +replconf +info +client|pause +client|unpause +pubsub|numsub
    +function|list +command|getkeys +cluster|slots +cluster|nodes""".split()


def find_server(name):
    if name == "debian":
        return shutil.which("redis-server") or sys.exit(77)
    made = subprocess.run([TOOLS / "conda-env", PACKAGES[name]], stdout=subprocess.PIPE, text=True)
    if made.returncode:
        sys.exit(made.returncode)
    return f"{made.stdout.strip()}/{PACKAGES[name].split('=')[0]}"


def pairs(items):
    return dict(zip(items[::2], items[1::2]))


def value_of(client, key, horizon_ms):
    kind = client("TYPE", key)[1]
    if kind == b"hash":
        fields = pairs(client("HGETALL", key))
        times = client("HPEXPIRETIME", key, "FIELDS", len(fields), *fields)
        times = [-1] * len(fields) if isinstance(times, Error) else times
        return {field: at for field, at in zip(fields.items(), times) if at == -1 or at > horizon_ms} or None
    if kind == b"stream":
        stream = pairs(client("XINFO", "STREAM", key, "FULL", "COUNT", 0))
        groups = [[group[name] for name in (b"name", b"last-delivered-id", b"entries-read", b"pending")] +
                  [consumer[1] for consumer in group[b"consumers"]] for group in map(pairs, stream[b"groups"])]
        return [stream[name] for name in (b"entries", b"last-generated-id", b"entries-added", b"max-deleted-entry-id")], groups
    if kind == b"zset":
        return {name: float(score) for name, score in pairs(client("ZRANGE", key, 0, -1, "WITHSCORES")).items()}
    if kind == b"string":
        text = client("GET", key)
        return text[16:] if text and text.startswith(b"HYLL") else text
    return set(client("SMEMBERS", key)) if kind == b"set" else client("LRANGE", key, 0, -1) or None


class Move(Servers):
    def __init__(self, program, flags):
        super().__init__(sys.argv[1], 1, "--shards", "1", *flags)
        self.program, self.masters = program, [MASTER]

    def start_source(self, number, *flags):
        self.start_redis(self.program, "--dbfilename", f"{number}.rdb", "--repl-backlog-size", "64mb",
                         "--repl-diskless-sync-delay", "0", *flags, number=number, name=number)
        assert self.client(number)("ACL", "SETUSER", "mover", "on", ">secret", *RIGHTS) == OK
        return self.client(number)

    def start_cluster(self):
        """Three masters, and a replica of the first. The bus ports are ten higher."""
        self.masters = list(MASTERS)
        nodes = [self.start_source(n, "--cluster-enabled", "yes", "--cluster-port", self.base + n + 10,
                                   "--cluster-config-file", f"{n}.conf", "--cluster-node-timeout", 60000)
                 for n in (*MASTERS, REPLICA)]
        for i, node in enumerate(nodes):
            node("CLUSTER", "SET-CONFIG-EPOCH", i + 1)
        for i, node in enumerate(nodes[:3]):
            assert node("CLUSTER", "ADDSLOTSRANGE", i * 16384 // 3, (i + 1) * 16384 // 3 - 1) == OK
            for other in range(MASTER + i + 1, REPLICA + 1):
                node("CLUSTER", "MEET", "127.0.0.1", self.base + other, self.base + other + 10)
        until(lambda: all(b"cluster_state:ok" in node("CLUSTER", "INFO") for node in nodes), "the slots are known")
        until(lambda: nodes[3]("CLUSTER", "REPLICATE", nodes[0]("CLUSTER", "MYID")) == OK, "it replicates")
        until(lambda: nodes[3].field("master_link_status") == "up", "the replica has synchronized")
        until(lambda: all(b"slave" in node("CLUSTER", "NODES") for node in nodes), "the masters would vote for it")
        until(lambda: self.client()("SKEIN", "PARTITIONS").count(b"\npartition:") == 8, "the cluster has 8 partitions")
        return nodes

    def intruder(self):
        """A connection that may write beside the follower, to make the two sides differ."""
        node = self.client()
        assert node("CLIENT", "SETNAME", "skein-follow") == OK
        return node

    def source_url(self, number, user=""):
        return f"redis://{user}127.0.0.1:{self.base + number}"

    def follower(self, *flags, source=None):
        return [self.skein, "follow", "--source", self.source_url(source or self.masters[0], "mover:secret@"), "--connect",
                f"127.0.0.1:{self.base + 1}", "--temporary-dir", self.dir, *flags]

    def run_follower(self, *flags, status=0, says=""):
        done = subprocess.run(self.follower(*flags), env=ENVIRONMENT, text=True, capture_output=True, timeout=200)
        assert done.returncode == status and says in done.stdout + done.stderr, done
        return done.stdout

    def follow(self, *flags, source=None):
        self.spawn("follow", self.follower(*flags, source=source))
        self.await_caught_up()

    def said(self):
        with open(f"{self.dir}/follow.log") as log:
            return log.read()

    def await_caught_up(self):
        goals, node = [int(self.client(n).field("master_repl_offset")) for n in self.masters], self.client()

        def look():
            assert self.processes["follow"].poll() is None, "skein follow has ended"
            marker = node("GET", "skein:follow")
            offsets = re.findall(rb" [0-9a-f]{40} (\d+)", marker) if isinstance(marker, bytes) else []
            return offsets and all(int(offset) >= goal for offset, goal in zip(offsets, goals))
        until(look, "the cluster has caught up")

    def content(self, numbers, horizon_ms):
        result = {}
        for client in map(self.client, numbers):
            for library in map(pairs, client("FUNCTION", "LIST", "WITHCODE")):
                result["library", library[b"library_name"]] = library[b"library_code"]
            for db in range(16):
                for key in client("KEYS", "*") if client("SELECT", db) == OK else []:
                    at = client("PEXPIRETIME", key)
                    if isinstance(at, Error) and at.startswith("MOVED"):
                        continue  # Valkey 9.1 stores the keys of an MSETEX on any master
                    value = value_of(client, key, horizon_ms) if at == -1 or at > horizon_ms else None
                    if value is not None and key != b"skein:follow":
                        result[db, key] = value, at
        return result

    def differences(self):
        horizon_ms = time.time() * 1000 + 120000
        ours, theirs = self.content([1], horizon_ms), self.content(self.masters, horizon_ms)
        return {key: (ours.get(key), theirs.get(key)) for key in {*ours, *theirs} if ours.get(key) != theirs.get(key)}

    def cut_over(self, *flags):
        """Returns how many keys were copied again."""
        said = self.run_follower("--cut-over", *flags, says="both sides are equal")
        print(said.splitlines()[0])
        assert not self.differences(), self.differences()
        return int(re.search(r"(\d+) keys copied again", said)[1])

    def work(self, step, db):
        return set(subprocess.check_output([sys.argv[2], f"{self.source_url(self.masters[0])}/{db}", str(10 * SEED + step),
                                            "2500"], timeout=200).split())


def every_command(move, source, dbs):
    """Through the snapshot, through the stream, and through the backlog."""
    names = move.work(0, dbs[0])
    move.follow(source=source)
    names |= move.work(1, dbs[0]) | move.work(2, dbs[1])
    move.await_caught_up()
    move.kill("follow")
    # The cut-over must not be what moves the data. Some keys do differ: by expiry, by commands whose
    # result is unspecified, and by what Redis does not replicate of consumer groups.
    assert len([key for key in move.differences() if b"stream" not in key[1]]) <= 10, move.differences()
    names |= move.work(3, dbs[1])
    assert len(names) > 150, names
    move.cut_over()


def master(move):
    move.start_source(MASTER)
    every_command(move, MASTER, (0, 1))


def replica(move):
    source = move.start_source(MASTER)
    relay = move.start_source(REPLICA, "--replicaof", "127.0.0.1", move.base + MASTER)
    until(lambda: relay.field("master_link_status") == "up", "the replica has synchronized")
    source("SELECT", 3), source("SET", "before", 1), source("WAIT", 1, 0)
    move.follow(source=REPLICA)
    source("SET", "after", 2)
    move.await_caught_up()
    assert not move.differences(), "the stream began in the wrong database"
    move.kill("follow")
    every_command(move, REPLICA, (3, 0))
    assert source.field("sync_full") == "1", "the cut-over did not continue where the replica was left"


def differences(move):
    """Each key differs in one detail, and thousands of others expire meanwhile."""
    source, node = move.start_source(MASTER), move.intruder()
    changes = [("HPERSIST", "h0", "FIELDS", 1, "f2999"), ("HPEXPIREAT", "h1", LATER_MS + 1, "FIELDS", 1, "f2999"),
               ("HPEXPIREAT", "h2", LATER_MS, "FIELDS", 1, "f0"), ("PEXPIREAT", "h3", LATER_MS + 1),
               ("XGROUP", "CREATECONSUMER", "s0", "g", "idle"), ("XSETID", "s1", "5-0", "ENTRIESADDED", 9),
               ("XSETID", "s2", "5-0", "MAXDELETEDID", "2-0"), ("XGROUP", "SETID", "s3", "g", "5-0", "ENTRIESREAD", 0),
               ("XCLAIM", "s4", "g", "c", 0, "5-0", "TIME", 1000, "RETRYCOUNT", 7)]
    for i in range(6):
        source("HSET", f"h{i}", *(word for f in range(3000) for word in (f"f{f}", f)))
        assert source("HPEXPIREAT", f"h{i}", LATER_MS, "FIELDS", 1, "f2999") == [1]
        source("PEXPIREAT", f"h{i}", LATER_MS)
        source("XADD", f"s{i}", "5-0", "a", 1), source("XGROUP", "CREATE", f"s{i}", "g", 0)
        source("XREADGROUP", "GROUP", "g", "c", "STREAMS", f"s{i}", ">")
        source("XCLAIM", f"s{i}", "g", "c", 0, "5-0", "TIME", 1000)
    for name in ("lost", "changed"):
        source("FUNCTION", "LOAD", LIBRARY % (name, name, 1))
    for flags in (["--writers-stopped"], []):
        move.follow("--replace")
        move.kill("follow")
        for change in (*changes, ("FUNCTION", "DELETE", "lost"), ("FUNCTION", "LOAD", LIBRARY % ("extra", "lost", 1)),
                       ("FUNCTION", "LOAD", "REPLACE", LIBRARY % ("changed", "changed", 2))):
            assert not isinstance(node(*change), Error), change
        assert len(move.differences()) == len(changes) + 3
        source("EVAL", """for i = 1, 2000 do
            redis.call('set', 'brief' .. i, i, 'px', 5 * i)
            redis.call('hsetex', 'fading', 'px', 5 * i, 'fields', 1, i, i)
            redis.call('hsetex', 'single' .. i, 'px', 5 * i, 'fields', 1, i, i) end""", 0)
        assert move.cut_over(*flags) == len(changes)


def refusals(move):
    source = move.start_source(MASTER, "--databases", 32, "--repl-diskless-sync", "no")
    os.mkdir(f"{move.dir}/{MASTER}.rdb")
    move.run_follower(status=1, says="saving may have failed")
    os.rmdir(f"{move.dir}/{MASTER}.rdb")
    move.follow()
    move.kill("follow")
    for key, says in (("skein:follow", "the source has a key skein:follow"), ("far", "keys in database 20")):
        source("SET", key, 1), source("MOVE", "far", 20)
        move.run_follower("--cut-over", status=1, says=says)
        assert source("FLUSHALL") == OK
    assert move.client()("CONFIG", "SET", "maxmemory", "2mb", "maxmemory-policy", "volatile-lru") == OK
    for i in range(40):
        source("SET", i, "x" * 100000, "EX", 9000)
    move.run_follower("--cut-over", status=1, says="has evicted keys")
    assert source("FLUSHALL") == OK
    move.cut_over()
    source("CLIENT", "UNPAUSE"), source("SAVE")
    move.kill(1)
    shutil.copy(f"{move.dir}/{MASTER}.rdb", f"{move.dir}/1/dump.rdb")
    move.start(1), move.await_ready(1)
    with open(f"{move.dir}/1.log") as log:
        assert re.search(r"dump\.rdb.*skein snapshot load", log.read())


def lacking(move):
    """A renamed command stands for any that Skein lacks."""
    source = move.start_source(MASTER, "--rename-command", "LPUSH", "PREPEND", "--rename-command", "SWAPDB", "EXCHANGE")
    node = move.intruder()
    source("SET", "count", 1)
    move.follow()
    for _ in range(250):
        source("XADD", "trimmed", "MAXLEN", "~", 10, "LIMIT", 100, "*", "LIMIT", 1)
    move.await_caught_up()
    assert "a command failed" not in move.said() and not move.differences()
    node("SET", "count", "no number")
    source("INCR", "count"), source("PREPEND", "list", "first")
    until(lambda: source("RPUSH", "list", "more") and node("LINDEX", "list", 0) == b"first", "a busy key is copied")
    until(lambda: not move.differences(), "both keys are equal")
    move.kill("follow")
    if not isinstance(source("ARSET", "array", 0, "x"), Error):
        move.run_follower(status=1, says="the source ran ARSET")
        move.run_follower("--cut-over", status=1, says='the key "array" has the type array')
        source("DEL", "array"), source("XADD", "once", "IDMP", "producer", "id", "*", "a", 1)
        move.follow(), move.await_caught_up(), move.kill("follow")
        assert node("XADD", "once", "IDMP", "producer", "id", "*", "a", 1) == source("XRANGE", "once", "-", "+")[0][0]
    source("EXCHANGE", 0, 1)
    move.run_follower(status=1, says='the source ran EXCHANGE "0", which Skein lacks')


def large_keys(move):
    """No key fits a reply of the cluster, nor any collection a command. Each comes to differ near its end."""
    source, node, count = move.start_source(MASTER, "--rdbcompression", "no"), move.intruder(), 1100
    source("SELECT", 2), node("SELECT", 2)
    assert source("EVAL", """for i = 1, ARGV[1] do
        local text = string.rep('x', 2000) .. i
        redis.call('append', 'string', text:sub(500)) redis.call('rpush', 'list', text) redis.call('sadd', 'set', text)
        redis.call('hset', 'hash', i, text) redis.call('zadd', 'zset', i, text)
        for _, key in ipairs{'holes', 'trimmed'} do redis.call('xadd', key, i .. '-0', 'f', text) end end""", 0, count) is None
    # Entries stay pending when they are deleted.
    for key in ("holes", "trimmed"):
        for group, start in (("a", 0), ("b", 1), ("c", count - 3)):
            source("XGROUP", "CREATE", key, group, start)
            source("XREADGROUP", "GROUP", group, "reader", "COUNT", 9, "STREAMS", key, ">")
        assert source("XTRIM", key, "MINID", 4) == 3
    assert source("XDEL", "holes", 6, count) == 2
    source("PEXPIREAT", "list", LATER_MS)
    move.follow()
    move.kill("follow")
    assert not list(move.differences())
    last = f"{'x' * 2000}{count}"
    changes = [("SETRANGE", "string", 1500 * count, "y"), ("LSET", "list", -1, "y"), ("SREM", "set", last),
               ("HSET", "hash", count, "y"), ("ZINCRBY", "zset", 1, last), ("XDEL", "holes", count - 9),
               ("XCLAIM", "trimmed", "a", "reader", 0, 9, "RETRYCOUNT", 7)]
    for change in (*changes, ("CONFIG", "SET", "reply-bytes-max", "512K")):
        assert not isinstance(node(*change), Error), change
    move.run_follower("--cut-over", says=f" {len(changes)} keys copied again")
    assert node("CONFIG", "SET", "reply-bytes-max", "64M") == OK
    assert not list(move.differences())


def large_rename(move):
    """The cluster refuses to carry so much from one partition to another."""
    source, node = move.start_source(MASTER), move.client()
    until(lambda: node("SKEIN", "PARTITIONS").count(b"\npartition:") == 2, "the cluster has 2 partitions")
    source("EVAL", "for i = 1, 700 do redis.call('hset', 'a', i, string.rep('x', 100000)) end", 0)
    move.follow()
    source("EVAL", "redis.call('rename', 'a', 'b') redis.call('incr', 'count')", 0)
    move.await_caught_up()
    until(lambda: node("GET", "count") == b"1", "the rest of the batch is copied")
    assert (node("HLEN", "a"), node("HLEN", "b")) == (0, 700)
    assert "a batch was refused" in move.said()


def lost_connection(move):
    """Writes that were received are applied, because the source's backlog no longer has them."""
    source = move.start_source(MASTER, "--repl-backlog-size", "16kb")
    move.follow()
    source("SET", "streaming", 1)
    move.await_caught_up()
    move.processes[1].send_signal(signal.SIGSTOP)
    source("EVAL", "for i = 1, 3000 do redis.call('rpush', 'list', string.rep('x', 1000)) end", 0)
    assert source("CLIENT", "KILL", "TYPE", "normal", "USER", "mover") == 1
    due = int(source.field("uptime_in_seconds")) + 2
    until(lambda: int(source.field("uptime_in_seconds")) >= due, "the follower's next question is due")
    move.processes[1].send_signal(signal.SIGCONT)
    until(lambda: "1" in (source.field("sync_partial_ok"), source.field("sync_partial_err")), "it has reconnected")
    move.await_caught_up()
    assert source.field("sync_full") == "1" and not move.differences()


def certificates(move):
    """The masters are listed by IP address. Their certificates have the name in --source, or their own."""
    move.masters, names, nodes = MASTERS[:2], ("localhost", "second.invalid"), []
    path = f"{move.dir}/{{}}.pem".format
    for name in names:
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                        "-keyout", path(name + ".key"), "-out", path(name), "-subj", f"/CN={name}",
                        "-addext", f"subjectAltName=DNS:{name}"], check=True, capture_output=True)
        with open(path(name)) as certificate, open(path("trusted"), "a") as trusted:
            trusted.write(certificate.read())
    for i, (n, name) in enumerate(zip(move.masters, names)):
        nodes.append(move.start_source(
            n, "--cluster-enabled", "yes", "--cluster-port", move.base + n + 10, "--cluster-config-file", f"{n}.conf",
            "--tls-port", move.base + n + 20, "--tls-cluster", "yes", "--tls-auth-clients", "no",
            "--tls-cert-file", path(name), "--tls-key-file", path(name + ".key"), "--tls-ca-cert-file", path("trusted")))
        assert nodes[i]("CLUSTER", "ADDSLOTSRANGE", i * 8192, i * 8192 + 8191) == OK
    nodes[1]("CLUSTER", "MEET", "127.0.0.1", move.base + MASTER + 20, move.base + MASTER + 10)
    until(lambda: all(node("SET", key, 1) == OK for node, key in zip(nodes, "ba")), "the slots are known")
    move.source_url = lambda number, user: f"rediss://{user}localhost:{move.base + number + 20}?cacert={path('trusted')}"
    move.run_follower("--cut-over", status=1, says="(CN=second.invalid) is not valid")
    nodes[1]("CONFIG", "SET", "cluster-announce-hostname", names[1])
    until(lambda: names[1] in nodes[0]("CLUSTER", "NODES").decode(), "the name is announced")
    move.cut_over()


class Queue(threading.Thread):
    """Adds two jobs and completes one, over and over. A step that gets no reply is repeated at the
    next server. Only an acknowledged step is known to have happened, so the script skips a repetition."""

    STEP = """if redis.call('get', KEYS[3]) == ARGV[1] then return 1 end
        redis.call('set', KEYS[3], ARGV[1])
        redis.call('lpush', KEYS[1], 2 * ARGV[1], 2 * ARGV[1] + 1)
        redis.call('rpoplpush', KEYS[1], KEYS[2])
        return 1"""

    def __init__(self, move, name):
        super().__init__(daemon=True)
        self.move, self.steps, self.running, self.home = move, 0, True, MASTERS[1]
        self.keys = [f"{{{name}}}:{part}" for part in ("waiting", "done", "step")]
        self.start()

    def run(self):
        client, number = None, self.home
        while self.running or not client:
            try:
                client = client or self.move.client(number)
                reply = client("EVAL", self.STEP, 3, *self.keys, self.steps)
            except OSError:
                reply = Error("lost")
            if reply == 1:
                self.steps += 1
            else:
                client = None
                number = int(reply.split(":")[-1]) - self.move.base if reply.startswith("MOVED") else self.home
            time.sleep(0.01)


def await_progress(queues):
    goals = [queue.steps + 30 for queue in queues]
    until(lambda: all(queue.steps >= goal for queue, goal in zip(queues, goals)), "every queue advances")


def cluster_queue(move):
    """Queues stay busy through a crash of the follower, a failover of the source, and the switch."""
    nodes, queues = move.start_cluster(), [Queue(move, name) for name in "abcdefgh"]
    await_progress(queues)
    assert all(node("DBSIZE") > 0 for node in nodes[:3])
    move.follow()
    move.kill("follow")
    await_progress(queues)
    move.follow()
    assert nodes[3]("CLUSTER", "FAILOVER") == OK
    until(lambda: nodes[0].field("role") == "slave", "the first master has failed over")
    move.kill(MASTER)  # which --source names
    move.masters[0] = REPLICA
    await_progress(queues)
    move.await_caught_up()
    move.kill("follow")
    assert move.cut_over() == 0
    assert nodes[1].field("sync_full") == "1", "it copied everything again"
    for queue in queues:
        queue.home = 1
    for number in move.masters:
        move.kill(number)
    await_progress(queues)
    for queue in queues:
        queue.running = False
        queue.join()
        jobs = [int(job) for key in queue.keys[:2] for job in move.client()("LRANGE", key, 0, -1)]
        assert collections.Counter(jobs) == collections.Counter(range(2 * queue.steps))
    print(sum(2 * queue.steps for queue in queues), "jobs, none lost or repeated")


def cluster_changes(move):
    """The keys b, c and a belong to the first, second and third master."""
    nodes = move.start_cluster()[:3]
    move.follow(source=REPLICA)
    marker = move.client()("GET", "skein:follow")
    assert re.fullmatch(rb"2 3af99dd1( [0-9a-f]{40} \d+ 0){3} [0-9a-f]{16}", marker), marker
    for node, key in zip(nodes, "bca"):
        assert node("SET", key, 1) == OK
        node("FUNCTION", "LOAD", LIBRARY % ("all", "all", 1))
    nodes[1]("FLUSHALL"), nodes[1]("SET", "{c}later", 1), nodes[1]("FUNCTION", "FLUSH")
    until(lambda: not move.differences(), "only one master's data is flushed")

    slot, (old, new) = nodes[0]("CLUSTER", "KEYSLOT", "b"), (node("CLUSTER", "MYID") for node in nodes[:2])
    nodes[1]("CLUSTER", "SETSLOT", slot, "IMPORTING", old), nodes[0]("CLUSTER", "SETSLOT", slot, "MIGRATING", new)
    assert nodes[0]("MIGRATE", "127.0.0.1", move.base + MASTERS[1], "b", 0, 60000) == OK
    assert move.processes.pop("follow").wait(90) == 1
    move.run_follower("--cut-over", status=1, says="is moving slots")
    for i in (1, 0, 2):
        assert nodes[i]("CLUSTER", "SETSLOT", slot, "NODE", new) == OK
    nodes[1]("FUNCTION", "LOAD", LIBRARY % ("all", "all", 2))
    move.run_follower("--cut-over", status=1, says='different versions of the library "all"')
    nodes[1]("FUNCTION", "FLUSH")
    assert move.cut_over() == 0


def cluster_atomic_migration(move):
    """Valkey 9 and Redis 8.4 put commands of their own into the stream when they move slots."""
    nodes = move.start_cluster()
    nodes[0]("RPUSH", "b", 1)
    move.follow()
    if nodes[0]("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", 3000, 3500, "NODE", nodes[1]("CLUSTER", "MYID")) != OK:
        assert not isinstance(nodes[1]("CLUSTER", "MIGRATION", "IMPORT", 3000, 3500), Error)
    assert move.processes.pop("follow").wait(90) == 1 and "is moving slots" in move.said()
    until(lambda: all(len(node("CLUSTER", "SLOTS")) == 5 for node in nodes), "the slots have moved")
    assert nodes[1]("RPUSH", "b", 2) == 2
    move.cut_over()


def cluster_commands(move):
    move.start_cluster()
    every_command(move, MASTER, (0, 0))


def main():
    flags = {"large_keys": ["--command-bytes-max", "2M"], "large_rename": ["--partitions", "2"]}
    for argument in sys.argv[3:]:
        server, checks = argument.split(":")
        for check in checks.split(","):
            with Move(find_server(server), ["--partitions", "8"] if check.startswith("cluster") else flags.get(check, [])) as move:
                try:
                    globals()[check](move)
                except Exception:
                    print(f"replay: SEED={SEED}", *sys.argv[:3], f"{server}:{check}")
                    raise
            print("ok", server, check, flush=True)


main()
