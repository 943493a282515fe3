#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the rules of ACL SETUSER hold for every command of the table and on every port, reach every
node and open connection, survive restarts and restores, and are answered as Redis answers them.

    acl_test.py SKEIN CASE...
"""
import pathlib
import shutil
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import OK, Cluster, Error, basic, bearer, exact, until
from harness.store import Store

SKEIN = sys.argv[1]
TENANT = ("app1", "on", ">open-sesame", "~app1:*", "&app1:*", "+@all")
# Every foreign key, channel and value has this in it.
CANARY = "canary"
CALL = "return redis.call(unpack(ARGV))"
LIBRARY = "#!lua name=lib\nredis.register_function('run', function(_, a) return redis.call(unpack(a)) end)"
# Commands whose keys or channels their syntax does not show. K stands for one.
FORMS = ["SORT K STORE K", "GEORADIUS K 0 0 1 km STORE K", "GEORADIUSBYMEMBER K m 1 km STOREDIST K",
         "PFMERGE K K", "EVAL return 1 K", "EVAL_RO return 1 K", "EVALSHA abc 1 K", "FCALL run 1 K",
         "FCALL_RO run 1 K", "EVALSHA_RO abc 1 K", "SKEIN ONCE 0000000000000001 1 SET K v"]
FOR_ALL_KEYS = ["FLUSHALL", "FLUSHDB", "SWAPDB 0 1", "SYNC", "MONITOR", "SLOWLOG GET", "SKEIN SNAPSHOT",
                "SORT app1:list BY can*", "SORT_RO app1:list GET can*", "sort app1:list get # get can*->f",
                "ACL SETUSER app1 ~*", "ACL DELUSER app1", "ACL LOG", "ACL LIST", "ACL GETUSER default",
                "FUNCTION FLUSH", "CONFIG SET maxmemory 1", "SKEIN INVITE 60", "SKEIN ADD 9", "PSUBSCRIBE *",
                "SKEIN ONCE 0000000000000001 1 FLUSHALL", "SKEIN API list-entries", "SKEIN API get-key key=canary",
                "SKEIN API browse-keys", "SKEIN API create-token name=t role=admin"]


def client(cluster, node=1, *login, resp3=False):
    one = cluster.client(node, form=exact)
    if login:
        assert one("AUTH", *login) == OK, login
    if resp3:
        one("HELLO", 3)
    return one


def tenant(cluster, node=1, resp3=False):
    return client(cluster, node, "app1", "open-sesame", resp3=resp3)


def is_refused(reply):
    return isinstance(reply, Error) and reply.startswith("NOPERM")


def pairs(flat):
    return dict(zip(flat[::2], flat[1::2], strict=True))


def spell(argument):
    """The required words of an argument of COMMAND DOCS."""
    argument = pairs(argument)
    name, kind = argument[b"name"].decode(), argument[b"type"]
    if ("+", b"optional") in argument.get(b"flags", []):
        return []
    if kind in (b"oneof", b"block"):
        parts = argument[b"arguments"]
        return [word for part in parts[:1 if kind == b"oneof" else None] for word in spell(part)]
    if kind == b"key" or name in ("channel", "shardchannel"):
        return ["K"]
    return [name if kind == b"pure-token" else "0.01" if name == "timeout" else "1"]


def every_form(admin):
    forms = [[name.decode()] + [word for part in pairs(doc).get(b"arguments", []) for word in spell(part)]
             for name, doc in pairs(admin("COMMAND", "DOCS")).items()]
    return forms + [form.split() for form in FORMS]


def try_command(cluster, form):
    """With its own keys the command is allowed, and with any one foreign key it is refused."""
    places = [at for at, word in enumerate(form) if word == "K"]
    for foreign in [*places, None]:
        words = [word if word != "K" else CANARY if at == foreign else "app1:k" for at, word in enumerate(form)]
        one = tenant(cluster)
        one.send(("EVAL", CALL, 0, *words), ("FCALL", "run", 0, *words), ("MULTI",), words, ("DISCARD",))
        in_scripts, queued = [one.read(), one.read()], [one.read(), one.read()][1]
        one.close()
        one = tenant(cluster)
        reply = one(*words)
        one.close()
        if foreign is None:
            assert CANARY not in repr([reply, in_scripts]), (words, reply, in_scripts)
            assert not places or not is_refused(reply), (words, reply)
        else:
            assert is_refused(reply) and is_refused(queued), (words, reply, queued)
            assert all(isinstance(r, Error) and ("executing the script" in r or "not allowed from script" in r)
                       for r in in_scripts), (words, in_scripts)
    return bool(places)


def commands_are_confined(cluster, admin):
    forms = every_form(admin)
    with_keys = {form[0].lower() for form in forms if try_command(cluster, form)}
    for name, _, flags, first_key, *_ in admin("COMMAND"):
        has_keys = first_key or ("+", b"movablekeys") in flags
        assert not has_keys or name.decode() in with_keys or name == b"sunsubscribe", name
    one = tenant(cluster)
    for line in FOR_ALL_KEYS:
        assert is_refused(one(*line.split())), line
        assert isinstance(one("EVAL", CALL, 0, *line.split()), Error), line
    one("DEL", "app1:k")
    assert one("SET", "app1:own", 1) == OK
    for words in (("KEYS", "*"), ("SCAN", 0, "COUNT", 1000), ("RANDOMKEY",)):
        one.send(words, ("EVAL", CALL, 0, *words), ("EVAL_RO", CALL, 0, *words), ("MULTI",),
                 ("SET", "app1:own", 2), words, ("EXEC",))
        replies = [one.read() for _ in range(7)]
        assert CANARY not in repr(replies) and repr(replies).count("app1:own") == 4, replies
    assert one("KEYS", CANARY) == []
    check = "return {redis.acl_check_cmd('get', 'app1:k'), redis.acl_check_cmd('get', 'k')}"
    assert one("EVAL", check, 0) == [1, None]


def notices_are_confined(cluster, admin):
    assert admin("ACL", "SETUSER", "app1", "allchannels") == OK
    listener, cache, spy = tenant(cluster), tenant(cluster, resp3=True), client(cluster)
    listener("PSUBSCRIBE", "__key*")
    assert cache("CLIENT", "TRACKING", "ON", "BCAST") == OK
    spy("SUBSCRIBE", f"__keyspace@0__:{CANARY}")
    assert tenant(cluster)("PUBSUB", "CHANNELS") == []
    assert admin("SET", CANARY, CANARY) == OK and admin("SET", "app1:own", 3) == OK
    assert [listener.read()[2:] for _ in range(2)] == [
        [b"__keyspace@0__:app1:own", b"set"], [b"__keyevent@0__:set", b"app1:own"]]
    assert cache.read() == (">", [b"invalidate", [b"app1:own"]])
    # A monitor that logs in as the tenant sees nothing more.
    monitor = client(cluster)
    monitor.send(("MONITOR",), ("AUTH", "app1", "open-sesame"))
    assert monitor.read() == OK
    until(lambda: monitor.read() == OK, "it has logged in")
    assert admin("GET", CANARY) and monitor("PING") == ("+", b"PONG")


def api_is_confined(cluster):
    token = cluster.api(1, "POST", "access/tokens", {"name": "ci", "role": "admin"})["token"]
    assert client(cluster)("ACL", "SETUSER", "token:ci", "on", "nopass", *TENANT[3:]) == OK
    assert "WRONGPASS" in client(cluster)("AUTH", "token:ci", "anything")
    assert is_refused(client(cluster, 1, token)("GET", CANARY))
    cluster.api(1, "PUT", "access/grants/" + cluster.key("ops"), {"name": "ops", "role": "admin"})
    assert client(cluster)("ACL", "SETUSER", "key:ops", "on", *TENANT[3:]) == OK
    assert "needs the role" in cluster.run("api", "--connect", cluster.quic(1), "--client-key", cluster.key_file("ops"),
                                           "get-key", f"key={CANARY}", check=False).stderr
    paths = cluster.http(1, "GET", "/openapi.json").json["paths"]
    for headers in (basic("app1", "open-sesame"), bearer(token)):
        for path, methods in paths.items():
            for method in methods:
                url = path.replace("{key}", CANARY).replace("{name}", "b").replace("{node}", "1")
                answer = cluster.http(1, method.upper(), url, None, headers)
                assert CANARY.encode() not in answer.body, (method, path, answer)
                assert method == "get" or answer.status == 403, (method, path, answer)
        assert b"app1:own" in cluster.http(1, "GET", "/api/v1/browse/keys", None, headers).body
        assert cluster.http(1, "GET", "/api/v1/browse/value?key=app1:own", None, headers).status == 200
        assert cluster.http(1, "GET", f"/api/v1/browse/value?key={CANARY}", None, headers).status == 403


def confined():
    with Cluster(SKEIN, 1, "--notify-keyspace-events", "KEA", "--slowlog-us", "0", keyed=True) as cluster:
        admin = client(cluster)
        assert admin("SET", CANARY, CANARY) == OK and admin("HSET", "canary2", "f", CANARY) == 1
        assert admin("FUNCTION", "LOAD", LIBRARY) == b"lib"
        assert admin("ACL", "SETUSER", *TENANT) == OK
        commands_are_confined(cluster, admin)
        notices_are_confined(cluster, admin)
        api_is_confined(cluster)
        assert admin("GET", CANARY) == CANARY.encode() and admin("DBSIZE") == 3


HASH = "0" * 63 + "1"
SCRIPT = f"""
ACL SETUSER u; ACL GETUSER u; ACL LIST; ACL USERS; AUTH u x; ACL GETUSER nobody; ACL DELUSER default
ACL SETUSER u bogus; ACL SETUSER u +bogus; ACL SETUSER u +@bogus; ACL SETUSER u +client|bogus
ACL SETUSER u #abc; ACL SETUSER u <absent; ACL SETUSER u %X~a; ACL SETUSER u ~* ~a; ACL SETUSER u &* &a
ACL SETUSER u (+get; ACL SETUSER u (on); ACL SETUSER u on bogus; ACL GETUSER u; ACL CAT; ACL CAT bogus
ACL SETUSER u on >a >b <a #{HASH} ~k* %R~r* %W~w* &c* +get; ACL GETUSER u; ACL LIST
ACL SETUSER u !{HASH} (+set ~s* &d); ACL GETUSER u; ACL LIST; ACL DRYRUN u SET s1 v; ACL DRYRUN u SET k1 v
ACL DRYRUN u GET w1; ACL DRYRUN u DEL k; ACL DRYRUN u GET; ACL DRYRUN u BOGUS; ACL DRYRUN nobody GET k
ACL SETUSER u clearselectors +@all -@admin -lpop +config|get -client|id; ACL DRYRUN u PUBLISH x m
ACL LOG RESET; AUTH u a; AUTH u b; ACL WHOAMI; GET k1; GET x; SET r1 v; GET r1; SET w1 v; GET w1
SET w1 v GET; STRLEN w1; INCR w2; LPUSH w3 a; LPOP k1; RPOP w3; COPY r1 w4; COPY w1 k2; RENAME k9 r1; DEL w1 r1
MGET k1 x; WATCH x; CLIENT ID; CLIENT LIST; CONFIG SET maxmemory 0; ACL SETUSER u ~*; PUBLISH c1 m; PUBLISH x m
SUBSCRIBE c1 x; PSUBSCRIBE c1*; SPUBLISH x m; MULTI; SET k1 v; GET x; EXEC; EVAL return 1 r1; EVAL_RO return 1 r1
RESET; ACL SETUSER u reset; ACL GETUSER u; ACL SETUSER u on nopass -@all +select|0; AUTH u any; SELECT 0; SELECT 1
RESET; ACL DELUSER u u nobody; ACL GENPASS 0; ACL LOG x
"""


def users_move_over(theirs, ours):
    """The steps of docs/store/migration.md."""
    for rules in ("web on >one ~web:* %R~shared:* &web:* +@read +@write -@dangerous -script|debug (+get ~x)",
                  "ops on >two ~* &* +@all -module|load -cluster|reset", "default resetkeys ~public:*"):
        assert theirs("ACL", "SETUSER", *rules.split()) == OK
    for line in sorted(theirs("ACL", "LIST"), key=lambda line: line.startswith(b"user default ")):
        _, name, *rules = line.split()
        assert ours("ACL", "SETUSER", name, "reset", *rules) == OK, line
    for line in ("GET web:a; GET public:a; AUTH web one; SET web:a 1; SET shared:a 1; GET shared:a; GET x; DEL x; "
                 "KEYS *; AUTH ops one; AUTH ops two; GET web:a").split(";"):
        a, b = (one(*line.split()) for one in (ours, theirs))
        assert a == b or (is_refused(a) and is_refused(b)), (line, a, b)


def like_redis():
    if not shutil.which("redis-server"):
        sys.exit(77)
    with Cluster(SKEIN, 1) as cluster, subprocess.Popen(
            ["redis-server", "--port", str(cluster.base + 9), "--bind", "127.0.0.1", "--save", ""],
            stdout=subprocess.DEVNULL, cwd=cluster.dir) as server:
        try:
            ours, theirs = client(cluster), until(lambda: client(cluster, 9), "redis-server listens")
            # The words of errors and the flags of users differ between Redis' own versions.
            is_exact = theirs.field("redis_version").startswith("7.0.")
            faults = []
            for line in filter(str.strip, SCRIPT.replace("\n", ";").split(";")):
                a, b = (one(*line.split()) for one in (ours, theirs))
                if "GETUSER" in line and b:  # Skein's RESTORE always checks its payload
                    b[1] = [flag for flag in b[1] if flag != b"sanitize-payload"]
                if a != b and (is_exact or isinstance(a, Error) != isinstance(b, Error)):
                    faults.append((line, a, b))
            logs = [[[pairs(entry)[field] for field in (b"reason", b"context", b"object", b"username", b"count")]
                     for entry in one("ACL", "LOG", 100)] for one in (ours, theirs)]
            faults += [(a, b) for a, b in zip(*logs, strict=True) if a != b and is_exact]
            names = [{name for category in (b"fast", b"slow") for name in one("ACL", "CAT", category)}
                     for one in (ours, theirs)]
            for category in ours("ACL", "CAT") if is_exact else []:
                differing = set(ours("ACL", "CAT", category)) ^ set(theirs("ACL", "CAT", category))
                # Redis 7.0 gives HELP and MEMORY STATS no category.
                faults += [(category, name) for name in differing & names[0] & names[1]
                           if not name.endswith((b"|help", b"|stats"))]
            # A rule may name whatever Redis has, even if Skein lacks it.
            for name in theirs("COMMAND", "LIST") if is_exact else []:
                if ours("ACL", "SETUSER", "default", b"-" + name, b"+" + name, "+@all") != OK:
                    faults.append(name)
            assert not faults, "\n".join(map(repr, faults))
            users_move_over(theirs, ours)
        finally:
            server.kill()


def changes_reach_connections(store, admin, node):
    assert admin("ACL", "SETUSER", "app1", "reset", *TENANT[1:]) == OK
    idle, subscriber, blocked, transactor = (tenant(store, node) for _ in range(4))
    assert idle("SET", "app1:k", "v") == OK and is_refused(idle("GET", CANARY))
    assert idle("KEYS", "*") == [b"app1:k"]
    assert "executing the script" in idle("EVAL", CALL, 1, "app1:{k}", "GET", "{k}")
    assert pairs(client(store, node, "root", "toor")("ACL", "LOG", 1)[0])[b"context"] == b"lua"
    subscriber("SUBSCRIBE", "app1:news")
    transactor.send(("MULTI",), ("SET", "app1:k", "late"))
    assert [transactor.read(), transactor.read()] == [OK, ("+", b"QUEUED")]
    blocked.send(("BLPOP", "app1:jobs", 0))
    until(lambda: idle.field("blocked_clients") == "1", "the client waits")
    assert admin("ACL", "SETUSER", "app1", "resetkeys", "%R~app1:k", "resetchannels") == OK
    assert is_refused(blocked.read()) and subscriber.is_closed() and is_refused(transactor("EXEC"))
    assert is_refused(idle("SET", "app1:k", "w")) and idle("GET", "app1:k") == b"v"
    assert admin("ACL", "DELUSER", "app1") == 1 and idle.is_closed()


def concurrent_changes_add_up(store):
    editors = [client(store, node, "root", "toor") for node in (1, 2, 3, 4)]
    for number, editor in enumerate(editors):
        editor.send(*[("ACL", "SETUSER", "shared", f"~{number}.{turn}") for turn in range(3)])
    assert all(editor.read() == OK for editor in editors for _ in range(3))
    assert len(pairs(editors[0]("ACL", "GETUSER", "shared"))[b"keys"].split()) == 12


def is_closed_to_anybody(store, node):
    """The listener of a killed node may outlive it for a moment, and then resets the connection."""
    return until(lambda: client(store, node)("GET", CANARY), f"node {node} answers").startswith("NOAUTH")


def everywhere():
    root = basic("root", "toor")
    with Store(SKEIN, 3, "--shards", "2", "--partitions", "2", keyed=True) as store:
        store.settled()
        store.start(4, "--data-node")
        store.ctl("attach", f"4={store.peer(4)}")
        until(lambda: client(store, 4)("SET", CANARY, 1) == OK, "the data node serves")
        admin, anybody = client(store, 2), client(store, 4)
        token = store.api(1, "POST", "access/tokens", {"name": "ci", "role": "admin"})["token"]
        assert admin("ACL", "SETUSER", "root", "on", ">toor", "~*", "&*", "+@all") == OK
        assert admin("ACL", "SETUSER", "default", "off") == OK and anybody.is_closed()
        assert admin("GET", CANARY) == b"1" and admin("AUTH", "root", "toor") == OK
        assert store.http(1, "GET", "/api/v1/keys/" + CANARY).status == 401
        assert client(store, 4, token)("GET", CANARY) == b"1"
        for node in (1, 4):
            changes_reach_connections(store, admin, node)
        concurrent_changes_add_up(store)

        assert admin("FLUSHALL") == OK and client(store, 4, "root", "toor")("FLUSHDB") == OK
        store.run("snapshot", "save", store.dir / "backup", "--connect", store.address(), "--user", "root",
                  "--password", "toor")
        for wanted in ("user:root: FLUSHALL", "user:root: FLUSHDB", "SNAPSHOT", "SETUSER root on ~*"):
            until(lambda wanted=wanted: wanted in str(store.api(3, "GET", "audit?last=200", headers=root)), wanted)
        users = admin("ACL", "LIST")

        # Without a leader, a node has only its own file to go by.
        until(lambda: all((store.dir / f"{node}/users").exists() and b"shared" in (store.dir / f"{node}/users").read_bytes()
                          for node in (1, 4)), "the nodes have saved their copies")
        for node in (1, 2, 3, 4):
            store.kill(node)
        for path in filter(pathlib.Path.is_file, store.dir.rglob("*")):
            assert b"open-sesame" not in path.read_bytes(), path
        store.start(1)
        store.start(4, "--data-node")
        assert is_closed_to_anybody(store, 1) and is_closed_to_anybody(store, 4)
        restored(store.dir / "backup", users)


def restored(backup, users):
    cluster = Cluster(SKEIN, 1)
    cluster.run("snapshot", "restore", backup, "--data", cluster.dir / "1")
    with cluster:
        assert is_closed_to_anybody(cluster, 1)
        assert client(cluster, 1, "root", "toor")("ACL", "LIST") == users


def audited():
    with Cluster(SKEIN, 1) as cluster:
        admin = client(cluster)
        assert admin("ACL", "SETUSER", "root", "on", ">toor", "~*", "&*", "+@all") == OK
        assert isinstance(admin("ACL", "SETUSER", "root", "forgot-the-sign"), Error)
        admin.send(("MULTI",), ("FLUSHDB",), ("EXEC",), ("EVAL", CALL, 0, "FLUSHALL"))
        assert [admin.read() for _ in range(4)][2:] == [[OK], OK]
        assert admin("ACL", "SETUSER", "default", "resetpass") == OK
        root = basic("root", "toor")
        cluster.api(1, "POST", "backups", {"name": "one"}, root)
        (cluster.dir / "backup").write_bytes(cluster.api(1, "GET", "backups/one", headers=root))
        for wanted in ("anonymous: FLUSHDB", "script: FLUSHALL", "user:root: download-backup"):
            until(lambda wanted=wanted: wanted in str(cluster.api(1, "GET", "audit", headers=root)), wanted)
        assert "toor" not in cluster.log(1) and "forgot" not in cluster.log(1)
        restored(cluster.dir / "backup", admin("ACL", "LIST"))
    # The anonymous role must not be a way to make oneself an admin.
    with Cluster(SKEIN, 1) as cluster:
        token = cluster.api(1, "POST", "access/tokens", {"name": "root", "role": "admin"})["token"]
        cluster.run("api", "--connect", cluster.url(1), "--token", token, "set-anonymous", "role=observer")
        assert is_refused(client(cluster)("ACL", "SETUSER", "me", "on", "nopass", "+@all"))


def locked_out():
    """The way back of docs/store/recovery.md."""
    with Cluster(SKEIN, 1) as cluster:
        admin = client(cluster)
        assert admin("SET", CANARY, 1) == OK and admin("ACL", "SETUSER", "default", "reset") == OK
        assert is_closed_to_anybody(cluster, 1)
        (cluster.dir / "rescue").write_text("rescue admin toor\n")
        cluster.kill(1)
        cluster.start(1, "--users-file", cluster.dir / "rescue")
        admin = until(lambda: client(cluster, 1, "rescue", "toor"), "the node listens")
        assert admin("ACL", "SETUSER", "default", "reset", "on", "nopass", "~*", "&*", "+@all") == OK
        # Its only voter has a password now, so the cluster has begun to require logins.
        cluster.run("api", "--connect", cluster.url(1), "--user", "rescue", "set-logins", "required=false",
                    env={"SKEIN_PASSWORD": "toor"})
        cluster.kill(1)
        cluster.start(1)
        until(lambda: client(cluster)("GET", CANARY) == b"1", "the cluster is open again")


for case in sys.argv[2:]:
    globals()[case]()
    print("ok", case)
