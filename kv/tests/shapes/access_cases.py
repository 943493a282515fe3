# SPDX-License-Identifier: Apache-2.0
"""Goal: through any node, an action has the same guard and audit under each of its names, key names
stay hidden from users who may not read them, and no slip leaks a secret or widens rights."""
import json

from shape import OK, Error, case, expect, until


def user(shape, number, name, *rules):
    expect(shape.client(1)("ACL", "SETUSER", name, "reset", "on", ">pw", *rules), OK)
    client = shape.client(number)
    until(lambda: client("AUTH", name, "pw") == OK, f"{name} logs in")
    return client


def is_refused(reply):
    return isinstance(reply, Error) and reply.startswith("NOPERM")


def audit_log(client):
    return client("SKEIN", "API", "list-audit", "last=100").decode()


def new_token(client, name, role):
    return json.loads(client("SKEIN", "API", "create-token", f"name={name}", f"role={role}"))


@case(sampled=True)
def aliases_share_their_guard(shape):
    failover = ("SENTINEL", "FAILOVER", "mymaster")
    routes = [failover, ("SKEIN", "TRANSFER"), ("SKEIN", "API", "step-down"), ("SYNC",), ("SKEIN", "SNAPSHOT"),
              ("SAVE",), ("SKEIN", "API", "take-snapshot")]
    most = user(shape, 2, "most", "~*", "&*", "+@all", "-skein|transfer")
    expect([route for route in routes[:3] if not is_refused(most(*route))], [])
    admin = user(shape, 1, "ops", "~*", "&*", "+@all")
    apps = [user(shape, number, "app", "~app:*", "+@all") for number in (1, 2, 3)]
    admin("SKEIN", "API", "set-anonymous", "role=observer")
    try:
        anonymous = [shape.client(number) for number in (1, 2, 3)]
        until(lambda: all(is_refused(client("CONFIG", "RESETSTAT")) for client in anonymous), "all nodes know")
        for client in apps + anonymous:
            expect([route for route in routes if not is_refused(client(*route))], [])
    finally:
        admin("SKEIN", "API", "set-anonymous", "role=admin")
        until(lambda: not any(is_refused(shape.client_at(node)("CONFIG", "RESETSTAT")) for node in shape.nodes),
              "the cluster is open again")


@case(nodes_min=3)
def a_failover_is_audited(shape):
    leader = shape.leader()
    until(lambda: shape.client_at(leader)("SENTINEL", "FAILOVER", "mymaster") == OK, "the leader steps down")
    until(lambda: all(shape.leader(node) != leader for node in shape.voters), "another node leads")
    until(lambda: "SENTINEL arguments=FAILOVER" in audit_log(shape.client(1)), "the audit log has it")


@case
def a_flush_in_a_script_is_audited(shape):
    def count():
        return sum(shape.log(node).count("script: FLUSHDB") for node in shape.nodes)
    for key in "abcd":
        before = count()
        expect(shape.client(3)("EVAL", "return redis.call('flushdb')", 1, key), OK)
        until(lambda before=before: count() > before, "the flush is logged")


@case(sampled=True)
def only_readers_see_names(shape):
    rules = ("~own:*", "&*", "+@all", "(~push:* +lpush)", "(%W~write:* +@all)", "(~hash:* +@hash)", "(~len:* +strlen)")
    client, tracker = user(shape, 2, "mixed", *rules), user(shape, 3, "mixed", *rules)
    tracker("HELLO", 3)
    expect(tracker("CLIENT", "TRACKING", "ON", "BCAST"), OK)
    shape.client(1)("MSET", "push:1", 1, "write:1", 1, "other", 1)
    expect(client("RANDOMKEY"), None)
    tracker.send(["PING"])
    while (push := tracker.read())[0] == ">":
        expect(push[1][1], None)
    shape.client(1)("MSET", "own:1", 1, "hash:1", 1, "len:1", 1)
    for names in (client("KEYS", "*"), client("SCAN", 0, "COUNT", 1000)[1],
                  client("EVAL", "return redis.call('keys', '*')", 0)):
        expect(sorted(names), [b"hash:1", b"len:1", b"own:1"])


@case(sampled=True)
def slips_leak_no_secret(shape):
    client, monitor = shape.client(3), shape.client(3)
    token = new_token(client, "slip", "observer")["token"]
    expect(client("CONFIG", "SET", "slowlog-log-slower-than", 0), OK)
    monitor("MONITOR")
    for slip in ("ACL SETUSER >hunter2 on", "ACL SETUSER ann>hunter2 on", "ACL SETUSER ann on hunter2",
                 "ACL SETUSER ann on > hunter2", "ACL SETUSER hunter2 ann", "ACL SETUSER ann on ~*>hunter2",
                 "ACL DELUSER ann hunter2", "ACL hunter2", "AUTH hunter2 ann", "CONFIG SET hunter2 requirepass",
                 "CONFIG SET requirepass=hunter2", "CONFIG SET requirepass my hunter2 word",
                 "SENTINEL SET mymaster auth-pass hunter2", f"ACL SETUSER token:{token} on",
                 f"SKEIN API revoke-token id={token}", f"SKEIN REMOVE {token}", f"SKEIN API invite node={token}",
                 'SKEIN API update-config settings={"requirepas":"hunter2"}'):
        client(*slip.split())
    assert "empty" in client("ACL", "SETUSER", "ann", "on", ">")
    client("CONFIG", "SET", "slowlog-log-slower-than", 10000)
    client("ECHO", "end")
    texts = [repr(client(*words)) for words in (("SLOWLOG", "GET", 100), ("ACL", "LOG"), ("ACL", "USERS"))]
    while '"end"' not in texts[-1]:
        texts.append(monitor.read()[1].decode())
    until(lambda: "DELUSER ann" in audit_log(client), "the audit log has the changes")
    texts += [audit_log(client), *(line for node in shape.nodes for line in shape.log(node).splitlines())]
    expect([text for text in texts if "hunter2" in text or token[-128:-100] in text], [])


@case(sampled=True)
def deleting_rules_widens_no_token(shape):
    admin, client = shape.client(3), shape.client(2)
    token = new_token(admin, "ci", "admin")
    expect(admin("ACL", "SETUSER", "token:ci", "on", "~ci:*", "+@read"), OK)
    assert "would have the role admin" in admin("ACL", "DELUSER", "token:ci")
    until(lambda: client("AUTH", token["token"]) == OK and is_refused(client("GET", "k")), "the rules hold")
    admin("SKEIN", "API", "revoke-token", f"id={token['id']}")
    expect(admin("ACL", "DELUSER", "token:ci"), 1)
