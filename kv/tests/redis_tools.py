#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: scripts, functions, pub/sub, notifications, DUMP, RDB files and the commands of tools behave
as in a real server, in RESP2 and RESP3, errors included.

    kv/tests/redis_tools.py SKEIN [SERVER]

SERVER is redis-server unless given. Exit status: 0; 77 without it; else 1.
"""
import os
import pathlib
import shlex
import shutil
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "tests"))
from harness import OK, Client, Error, Servers, exact, until

LIBRARY = """#!lua name=lib
local function add(keys, args) return redis.call('incrby', keys[1], args[1]) end
redis.register_function('add', add)
"""
READER = """#!lua name=reader
redis.register_function{function_name = 'Read', description = 'text', flags = {'no-writes'},
    callback = function(keys, args) return redis.call(args[1], keys[1]) end}
"""
# As in redis_scripts.txt, "~" compares only whether the reply is an error. Several replies to one
# command are read by the lines "." behind it.
COMMANDS = f"""
eval 'return 1' -1
eval 'return 1' 2 a
eval 'return 1' x
eval_ro "return redis.call('set', 'k', 1)" 0
eval_ro "return redis.call('exists', 'nothing')" 0
eval '#!lua flags=no-writes,allow-stale|return redis.call("del", "k")' 0
eval '#!lua|error("line two")' 0
eval_ro '#!lua|return 1' 0
eval '#!python|return 1' 0
eval '#!lua flags=wrong|return 1' 0
eval '#!lua other=1|return 1' 0
eval '#!lua' 0
script load 'return 7'
script load 'return +'
evalsha 59b6ab2fbe0ee4b25733de0f62e6cda4899ef8e9 0
evalsha_ro 59B6AB2FBE0EE4B25733DE0F62E6CDA4899EF8E9 0
script exists 59b6ab2fbe0ee4b25733de0f62e6cda4899ef8e9 none
script kill
script flush
script flush now
~evalsha 59b6ab2fbe0ee4b25733de0f62e6cda4899ef8e9 0

function load "{LIBRARY.replace(chr(10), "|")}"
function load "{LIBRARY.replace(chr(10), "|")}"
function load replace "{LIBRARY.replace(chr(10), "|")}"
function load wrong "{LIBRARY.replace(chr(10), "|")}"
function load "{LIBRARY.replace(chr(10), "|").replace("=lib", "=other")}"
function load "{READER.replace(chr(10), "|")}"
function load 'return 1'
function load '#!lua|return 1'
function load '#!lua name=a-b|return 1'
function load '#!js name=a|return 1'
function load '#!lua name=a x=1|return 1'
function load '#!lua name=a|return 1'
function load '#!lua name=a|return +'
~function load '#!lua name=a|error("x")'
function load '#!lua name=a|redis.register_function("f")'
function load '#!lua name=a|redis.register_function("f", 1)'
function load '#!lua name=a|redis.register_function("f g", function() end)'
function load '#!lua name=a|redis.register_function{{function_name="f", flags={{"x"}}, callback=function() end}}'
~function load '#!lua name=a|redis.call("ping")'
fcall add 1 counter 5
fcall ADD 1 counter 2
fcall add 1 counter x
fcall_ro add 1 counter 1
fcall_ro read 1 counter get
fcall Read 1 counter del
fcall none 0
fcall add x
fcall add 2 a
fcall add -1
function list libraryname read* withcode
function list libraryname
function list x
function stats
function kill
function restore x
function restore x y
flushall
fcall add 1 counter 1
function delete lib
function delete lib
fcall add 1 counter 1
function flush x
function flush sync
function list
function nosuch
function delete

subscribe a b
.
psubscribe 'a*'
ssubscribe s
ping
ping text
get nothing
unsubscribe b c
.
unsubscribe
unsubscribe
punsubscribe
sunsubscribe
sunsubscribe
subscribe
publish a
publish a x
spublish a x
pubsub numsub a b
pubsub numpat
pubsub channels
pubsub shardnumsub s
pubsub channels a b
pubsub nosuch

multi
ping
set k 1
echo between
select 2
incr k
eval "return redis.call('incr', 'k')" 0
evalsha 0000000000000000000000000000000000000000 0
select 99
publish a x
client setname inside
exec
get k
select 0
multi
ping
exec
multi
select 5
discard
get k
watch k
multi
ping
unwatch
exec
multi
ping
nosuch
~exec

client getname
client reply maybe
client kill id 0
client kill id 999999
client kill 127.0.0.1:1
client kill type nosuch
client kill user nobody
client kill skipme maybe
client kill id 1 x
client unblock 999999
client unblock 1 maybe
client unblock x
client list type nosuch
client list id x
client list id 999999
client list x
client no-evict on
client getredir
command getkeys set a b
command getkeys mset a 1 b 2
command getkeys eval x 2 a b c
command getkeys evalsha x 0
command getkeys zunionstore d 2 a b
command getkeys xread count 1 streams a b 0 0
command getkeys watch a b
command getkeys ping x
command getkeys nosuch x
command getkeys get a b
command docs nosuch
command list filterby pattern hstrle*
command list filterby module x
acl whoami
acl users
acl getuser nobody
acl cat nosuch
acl dryrun default get k
acl dryrun nobody get k
acl dryrun default nosuch
acl genpass 0
config set notify-keyspace-events Elg
config get notify-keyspace-events
~config set notify-keyspace-events Q
config set notify-keyspace-events ''
config set save '' hz 10 appendonly no timeout 0
config set nosuch 1
config set hz 10 hz 10
config set databases 3
config set hz 1 x
config get databases
config set maxmemory 1gb
config get maxmemory
config set maxmemory 0
config resetstat

dump nothing
restore k 0 x
restore new 0 x
restore new -1 x
restore new x x
restore new 0 x wrong
restore new 0 x idletime -1
restore new 0 x freq 256
restore new 0 x freq 1 idletime 1
"""
EVENTS = """
set a 1 ex 100
incr n
rename n m
del a m none
rpush l a b
lpop l 2
hset h f 1
sadd s a
zadd z 1 a
xadd x 1-1 f v
eval "redis.call('set', 'from', 1) redis.call('publish', '__key', 'x') redis.call('del', 'from')" 0
select 4
set b 1
select 0
"""
failures = []


def compare(what, ours, theirs, loosely=False):
    if isinstance(ours, Error) != isinstance(theirs, Error) or (ours != theirs and not loosely):
        failures.append(what)
        print(f"{what}\n    skein: {str(ours)[:400]}\n    redis: {str(theirs)[:400]}")


def compare_commands(pair, text):
    for line in filter(None, text.splitlines()):
        words = [word.replace("|", "\n") for word in shlex.split(line.lstrip("~"))]
        replies = [client.read() if line == "." else client(*words) for client in pair]
        compare(line, *replies, loosely=line[0] == "~")


def compare_scripts(pair):
    with open(os.path.join(os.path.dirname(__file__), "redis_scripts.txt")) as file:
        lines = [line for line in file.read().splitlines() if line and line[0] != "#"]
    for line in lines:
        replies = [c("EVAL", line.lstrip("~"), 2, "k", "h", 10, "word") for c in pair]
        compare(line, *replies, loosely=line[0] == "~")


def until_end(subscriber):
    heard = [subscriber.read()]
    while "the end" not in str(heard[-1]):
        heard.append(subscriber.read())
    return heard


def messages(port, resp3):
    subscriber, other = Client(port, resp3, form=exact), Client(port, form=exact)
    seen = [subscriber(*words) for words in
            (("SUBSCRIBE", "news"), ("PSUBSCRIBE", "n?w*"), ("SSUBSCRIBE", "news"))]
    seen += [other(*words) for words in (
        ("PUBLISH", "news", b"\0\r\n"), ("PUBLISH", "now", ""), ("PUBLISH", "other", "x"),
        ("SPUBLISH", "news", "shard"), ("EVAL", "return redis.call('publish', 'news', 's')", 0),
        ("PUBSUB", "CHANNELS", "n*"), ("PUBSUB", "NUMSUB", "news"), ("PUBSUB", "NUMPAT"),
        ("PUBSUB", "SHARDCHANNELS"), ("PUBLISH", "new", "the end"))]
    seen += until_end(subscriber)
    return seen + [subscriber("RESET"), other("PUBLISH", "news", "x")]


def notifications(port, resp3, letters):
    subscriber, other = Client(port, resp3, form=exact), Client(port, form=exact)
    other("FLUSHALL")
    other("CONFIG", "SET", "notify-keyspace-events", letters)
    subscriber("PSUBSCRIBE", "__key*")
    for line in filter(None, EVENTS.splitlines()):
        other(*shlex.split(line))
    other("SET", "brief", 1, "PX", 1)
    until(lambda: other("GET", "brief") is None, "the key has expired")
    other("PUBLISH", "__key", "the end")
    heard = until_end(subscriber)
    other("CONFIG", "SET", "notify-keyspace-events", "")
    subscriber("RESET")
    return heard


def clients(port, resp3):
    client, other = Client(port, resp3, form=exact), Client(port, form=exact)
    client.send(("CLIENT", "REPLY", "OFF"), ("INCR", "c"), ("PING",), ("CLIENT", "REPLY", "ON"),
                ("CLIENT", "REPLY", "SKIP"), ("INCR", "c"), ("GETDEL", "c"))
    seen = [client.read(), client.read()]
    number = client("CLIENT", "ID")
    for reason in ("TIMEOUT", "ERROR", None):
        client.send(("BLPOP", "empty", 0))
        until(lambda: b"flags=b" in other("CLIENT", "LIST", "ID", number), "it blocks")
        if reason:
            seen += [other("CLIENT", "UNBLOCK", number, reason), client.read()]
    seen += [other("CLIENT", "KILL", "ID", number), client.file.read()]
    seen += [other("RPUSH", "empty", "stays"), other("LPOP", "empty")]
    return seen + [other("ROLE")[0]]


def fill(client):
    """Every type, small and large, with numbers of every width, so that each encoding occurs."""
    numbers = [0, 12, 13, -1, 127, 128, -4096, 4096, 40000, -2**23, 2**24, 2**31, -2**63]
    items = numbers + ["", "text", "x" * 70, "ab" * 3000, "y" * 17000]
    many = [f"item {i}" for i in range(700)]
    commands = [("FLUSHALL",), ("FUNCTION", "FLUSH"), ("SET", "expiring", "v", "PXAT", 2**42)]
    commands += [("SET", f"string {i}", item) for i, item in enumerate(items)]
    for name, values in (("numbers", numbers), ("few", items[:-3]), ("odd", items), ("many", many)):
        commands += [("RPUSH", f"list {name}", *values), ("SADD", f"set {name}", *values)]
        for i, value in enumerate(values):
            commands += [("HSET", f"hash {name}", value, values[-i]),
                         ("ZADD", f"zset {name}", ["inf", "-inf", 0.5][i] if i < 3 else i, value),
                         ("XADD", f"stream {name}", f"{1 + i // 3 * 1000}-{i % 3}", f"f{i % 5 // 4}",
                          value, "n", i)]
    commands += [("XDEL", "stream many", "1001-1"), ("XGROUP", "CREATE", "stream many", "g", 0),
                 ("XREADGROUP", "GROUP", "g", "ann", "COUNT", 3, "STREAMS", "stream many", ">"),
                 ("XREADGROUP", "GROUP", "g", "bob", "COUNT", 2, "STREAMS", "stream many", ">"),
                 ("XGROUP", "CREATE", "stream empty", "g", "$", "MKSTREAM"),
                 ("FUNCTION", "LOAD", LIBRARY), ("SELECT", 9), ("SET", "elsewhere", 1), ("SELECT", 0)]
    client.send(*commands)
    for words in commands:
        reply = client.read()
        assert not isinstance(reply, Error) or words[0] == "FUNCTION", (words[:2], reply)


def value_of(client, key):
    kind = client("TYPE", key)[1].decode()
    if kind == "stream":
        groups = [group[:8] for group in client("XINFO", "GROUPS", key)]
        pending = groups and client("XPENDING", key, "g", "-", "+", 99)
        return client("XRANGE", key, "-", "+"), groups, [(p[0], p[1], p[3]) for p in pending]
    if kind == "hash":
        fields = client("HGETALL", key)
        return dict(zip(fields[::2], fields[1::2]))
    if kind == "set":
        return sorted(client("SMEMBERS", key))
    name, *rest = {"string": ["GET"], "list": ["LRANGE", 0, -1],
                   "zset": ["ZRANGE", 0, -1, "WITHSCORES"]}[kind]
    return client(name, key, *rest)


def content(client):
    client("SELECT", 9)
    elsewhere = client("GET", "elsewhere")
    client("SELECT", 0)
    assert client("TTL", "expiring") > 10**9 and elsewhere == b"1"
    return {key: value_of(client, key) for key in client("KEYS", "*")}


def check_dump(ours, theirs, wanted, both_ways):
    ours("FLUSHALL")
    for key, value in wanted.items():
        assert ours("RESTORE", key, 0, theirs("DUMP", key)) == OK, key
        compare(f"RESTORE {key}", value_of(ours, key), value)
        for target in (ours, theirs) if both_ways else (ours,):
            assert target("RESTORE", "copy", 10**7, ours("DUMP", key), "REPLACE") == OK, key
            compare(f"DUMP {key}", value_of(target, "copy"), value)
    assert 0 < ours("PTTL", "copy") <= 10**7
    assert ours("RESTORE", "copy", 1, ours("DUMP", "expiring"), "REPLACE", "ABSTTL") == OK
    assert ours("EXISTS", "copy") == 0
    theirs("DEL", "copy")
    if both_ways:
        assert ours("FUNCTION", "RESTORE", theirs("FUNCTION", "DUMP"), "FLUSH") == OK
        assert theirs("FUNCTION", "RESTORE", ours("FUNCTION", "DUMP"), "FLUSH") == OK
        compare("FUNCTION RESTORE", *(c("FUNCTION", "RESTORE", c("FUNCTION", "DUMP"))
                                      for c in (ours, theirs)))


def check_refusals(servers, path):
    with open(path, "rb") as file:
        whole = file.read()
    middle = whole.index(b"elsewhere")
    for data, status, words in (
            (whole[:len(whole) // 2], 2, "the data ends early"),
            (whole[:middle] + b"E" + whole[middle + 1:], 2, "the checksum does not match"),
            (b"REDIS0099" + whole[9:], 1, "offset 9: RDB version 99 is not supported"),
            (b"REDIS0009\x07\x01m\x00", 1, 'module type AAAAAAAAA (key "m"); to leave out'),
            (b"REDIS0009\xfe\x10", 1, "database 16"),
            (whole + b"*1\r\n", 1, "append-only file")):
        with open(path, "wb") as file:
            file.write(data)
        run = subprocess.run([servers.skein, "snapshot", "restore", path, "--data", path + ".new"],
                             capture_output=True, text=True, check=False)
        assert run.returncode == status and words in run.stderr and "offset" in run.stderr, run
        assert not os.path.exists(path + ".new")


def check_files(servers, program, theirs, wanted, both_ways):
    """Redis -> RDB -> Skein in several groups -> redis-cli --rdb -> Redis."""
    path = f"{servers.dir}/dump.rdb"
    assert theirs("SAVE") == OK
    servers.kill(1)
    shutil.rmtree(f"{servers.dir}/1")
    subprocess.run([servers.skein, "snapshot", "restore", path, "--data", f"{servers.dir}/1",
                    "--groups", "3"], check=True, stdout=subprocess.DEVNULL)
    servers.flags += ("--groups", "3")
    servers.start(1)
    servers.await_ready(1)
    ours = servers.client()
    compare("the imported file", content(ours), wanted)
    check_refusals(servers, path)
    if not both_ways:
        return
    assert [ours("FCALL", "add", 1, key, 2) for key in "abc"] == [2, 2, 2]
    ours("DEL", *"abc")
    subprocess.run(["redis-cli", "-p", str(servers.base + 1), "--rdb", path], check=True,
                   capture_output=True)
    servers.kill("redis")
    theirs = servers.client(servers.start_redis(program, "--sanitize-dump-payload", "yes"))
    compare("the exported file", content(theirs), wanted)
    assert theirs("FCALL", "add", 1, "a", 2) == 2


def check_docs(ours):
    names = ours("COMMAND", "LIST")
    docs = ours("COMMAND", "DOCS")
    assert sorted(docs[::2]) == sorted(names), set(names) - set(docs[::2])
    assert b"get" in ours("ACL", "CAT", "string")
    # Not compared, because Redis 8 has a module built in.
    assert ours("MODULE", "LIST") == [] and ours("INFO", "modules") == b"# Modules\r\n"
    for name in ("ACL", "CLIENT", "COMMAND", "CONFIG", "FUNCTION", "PUBSUB", "SCRIPT"):
        assert len(ours(name, "HELP")) > 4
    for name, other, known in (("MEMORY", "DOCTOR", "USAGE"), ("OBJECT", "HELP", "ENCODING")):
        assert f"only {name} {known} key" in str(ours(name, other))


def main():
    program = sys.argv[2] if len(sys.argv) > 2 else "redis-server"
    if not shutil.which(program) or not shutil.which("redis-cli"):
        print("skipped: redis-server or redis-cli is not installed")
        return 77
    with Servers(sys.argv[1]) as servers:
        numbers = (1, servers.start_redis(program, "--sanitize-dump-payload", "yes"))
        ours, theirs = (servers.client(number) for number in numbers)
        version = tuple(map(int, theirs.field("redis_version").split(".")))
        for resp3 in (False, True) if version >= (7,) else ():
            pair = [servers.client(number, resp3) for number in numbers]
            ports = [servers.base + number for number in numbers]
            compare_commands(pair, "flushall")
            compare_scripts(pair)
            compare_commands(pair, COMMANDS)
            compare("messages", *(messages(port, resp3) for port in ports))
            compare("clients", *(clients(port, resp3) for port in ports))
            for letters in ("KEA", "Elx"):
                compare(letters, *(notifications(port, resp3, letters) for port in ports))
        check_docs(ours)
        fill(theirs)
        wanted = content(theirs)
        check_dump(ours, theirs, wanted, version >= (7,))
        check_files(servers, program, theirs, wanted, version >= (7,))
    print(f"{len(failures)} differences")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
