#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: every operation, with every role, on every path, is allowed exactly if the table says so.

    roles_test.py SKEIN
"""
import concurrent.futures
import pathlib
import sys
import urllib.parse

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Cluster, bearer

ROLES = ["none", "observer", "monitor", "member-manager", "admin"]
KEY = "ab" * 32

# The least role, and harmless arguments. The roles are stated here and not taken from the node.
OPERATIONS = {
    "check-live": ("none", {}),
    "check-ready": ("none", {}),
    "get-openapi": ("none", {}),
    "who-am-i": ("none", {}),
    "get-cluster": ("observer", {}),
    "get-history": ("observer", {}),
    "list-slow-commands": ("observer", {}),
    "list-contended-keys": ("observer", {}),
    "list-members": ("observer", {}),
    "can-stop": ("observer", {"node": 1}),
    "get-verification": ("observer", {}),
    "reserve-stop": ("member-manager", {"node": 9}),
    "release-stop": ("member-manager", {"node": 9}),
    "list-partitions": ("observer", {}),
    "get-health": ("observer", {}),
    "describe-history": ("observer", {}),
    "list-events": ("observer", {"last": 1}),
    "get-config": ("monitor", {}),
    "get-metrics": ("monitor", {}),
    "scrape": ("monitor", {}),
    "get-log": ("monitor", {}),
    "get-snapshot": ("monitor", {}),
    "list-backups": ("monitor", {}),
    "add-member": ("member-manager", {"node": 9, "address": "127.0.0.1"}),
    "update-member": ("member-manager", {"node": 9, "role": "voter"}),
    "remove-member": ("member-manager", {"node": 9}),
    "change-members": ("member-manager", {"action": "demote", "nodes": "9"}),
    "invite": ("member-manager", {}),
    "transfer-leader": ("member-manager", {"node": 1}),
    "step-down": ("member-manager", {}),
    "rebalance": ("member-manager", {}),
    "drain": ("member-manager", {"node": 9}),
    "undrain": ("member-manager", {"node": 9}),
    "split-partition": ("member-manager", {"partition": 9}),
    "move-partition": ("member-manager", {"partition": 9, "from": 1, "to": 2}),
    "attach-node": ("member-manager", {"node": 9, "address": "127.0.0.1"}),
    "detach-node": ("member-manager", {"node": 9}),
    "list-fatal-entries": ("admin", {}),
    "retry-entry": ("admin", {"group": 9}),
    "recover-partition": ("admin", {"partition": 9, "from": 1}),
    "update-config": ("admin", {"settings": {"clients-max": "500"}}),
    "list-settings": ("monitor", {}),
    "set-setting": ("admin", {"name": "slowlog-entries", "value": "100"}),
    "unset-setting": ("admin", {"name": "slowlog-entries"}),
    "list-entries": ("admin", {"limit": 1}),
    "compact-log": ("admin", {}),
    "take-snapshot": ("admin", {}),
    "create-backup": ("admin", {"name": "one"}),
    "stream-backup": ("admin", {}),
    "download-backup": ("admin", {"name": "absent"}),
    "verify": ("admin", {}),
    "list-strays": ("admin", {}),
    "remove-strays": ("admin", {}),
    "start-handlers": ("admin", {}),
    "load-entries": ("admin", {"step": "check"}),
    "record-backup": ("admin", {"name": "none", "max_age_seconds": 0}),
    "record-backup-files": ("admin", {"place": "far:bucket", "revision": "1-00"}),
    "record-inventory": ("admin", {"place": "far:bucket", "missing": "none"}),
    "record-rehearsal": ("admin", {"place": "far:bucket", "outcome": "restored"}),
    "record-shipping": ("admin", {"max_lag_seconds": 0}),
    "delete-backup": ("admin", {"name": "absent"}),
    "hold-history": ("admin", {"seconds": 0}),
    "erase-history": ("admin", {}),
    "read-history": ("admin", {"file": f"{9:010}-{0:032}-{1:020}-0-0.log"}),
    "get-key": ("admin", {"key": "k"}),
    "browse-keys": ("admin", {}),
    "browse-value": ("admin", {"key": "k"}),
    "list-tables": ("admin", {}),
    "browse-rows": ("admin", {"table": "t"}),
    "list-messages": ("admin", {}),
    "retry-messages": ("admin", {"all": True}),
    "drop-messages": ("admin", {"all": True}),
    "put-key": ("admin", {"key": "k"}),
    "delete-key": ("admin", {"key": "k"}),
    "publish-event": ("admin", {"type": "test"}),
    "list-audit": ("admin", {"last": 1}),
    "list-fingerprints": ("admin", {}),
    "get-access": ("admin", {}),
    "set-logins": ("admin", {"required": False}),
    "set-anonymous": ("admin", {"role": "admin"}),
    "grant-role": ("admin", {"key": KEY, "role": "observer"}),
    "revoke-grant": ("admin", {"key": KEY}),
    "create-token": ("admin", {"name": "t", "role": "observer"}),
    "revoke-token": ("admin", {"id": "0" * 16}),
}

# The least role, and whether the anonymous role limits the command too.
COMMANDS = {
    "PING": ("observer", False),
    "INFO": ("observer", False),
    "SKEIN API who-am-i": ("none", True),
    "SKEIN HELP": ("observer", False),
    "SKEIN LEADER": ("observer", False),
    "SKEIN CAN-STOP 1": ("observer", True),
    "SKEIN SLOT k": ("observer", False),
    "SKEIN MEMBERS": ("observer", True),
    "SKEIN PARTITIONS": ("observer", True),
    "CONFIG GET save": ("monitor", True),
    **{f"SKEIN {change} 9": ("member-manager", True)
       for change in ["ADD", "LEARNER", "REMOVE", "PROMOTE", "DEMOTE", "REPLACE", "SET"]},
    **{f"SKEIN {change} 9": ("member-manager", True)
       for change in ["REBALANCE", "DRAIN", "UNDRAIN", "SPLIT", "MOVE", "ATTACH", "DETACH"]},
    "SKEIN RESERVE-STOP 9": ("member-manager", True),
    "SKEIN RELEASE-STOP 9": ("member-manager", True),
    "SKEIN INVITE 60": ("member-manager", True),
    "SKEIN TRANSFER": ("member-manager", True),
    "SKEIN RECOVER 9": ("admin", True),
    "SKEIN SNAPSHOT": ("admin", True),
    "CONFIG SET maxclients 500": ("admin", True),
    "SKEIN READ": ("admin", False),
    "SKEIN SESSION OPEN": ("admin", False),
    "SKEIN ONCE 1 1 SET k v": ("admin", False),
    "GET k": ("admin", False),
    "SET k v": ("admin", False),
    "CLIENT LIST": ("admin", False),
}

tried = 0


def judge(path, what, role, least, allowed):
    global tried
    tried += 1
    assert allowed == (ROLES.index(role) >= ROLES.index(least)), (path, what, role, allowed)


def over_http(cluster, route, args, headers):
    method, path = route
    rest = {name: value for name, value in args.items() if f"{{{name}}}" not in path}
    path = path.format(**args)
    if method in ("GET", "DELETE"):
        status = cluster.http(1, method, f"{path}?{urllib.parse.urlencode(rest)}", None, headers).status
    else:
        status = cluster.http(1, method, path, rest, headers).status
    assert status < 300 or status in (401, 403, 404, 409), (route, status)
    return status not in (401, 403)


def words_of(args):
    words = [f"{key}={str(value).lower() if isinstance(value, bool) else value}"
             for key, value in args.items() if key != "settings"]
    return words + [f"settings.{key}={value}" for key, value in args.get("settings", {}).items()]


def over_quic(cluster, name, args, credentials):
    done = cluster.run("api", "--connect", cluster.quic(1), "--timeout-ms", 60000, *credentials,
                       name, *words_of(args), check=False)
    assert done.returncode in (0, 1) and "127.0.0.1:" not in done.stderr[:30], (name, done.stderr)
    return "needs the role" not in done.stderr


def try_http(cluster, routes, path, role, headers):
    for name, (least, args) in OPERATIONS.items():
        judge(path, name, role, least, over_http(cluster, routes[name], args, headers))


def try_quic(cluster, path, role, credentials):
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        results = pool.map(lambda name: over_quic(cluster, name, OPERATIONS[name][1], credentials),
                           OPERATIONS)
        for name, allowed in zip(OPERATIONS, results):
            judge(path, name, role, OPERATIONS[name][0], allowed)


def try_resp(cluster, role, token):
    def log_in():
        resp = cluster.resp(1)
        assert not token or resp("AUTH", token) == "+OK"
        return resp

    # Each has a connection of its own, because a backup of partitions ends its connection.
    for command, (least, binds_anonymous) in COMMANDS.items():
        with log_in() as resp:
            allowed = not resp(*command.split()).startswith("-NOPERM")
        judge("RESP", command, role, least if token or binds_anonymous else "none", allowed)
    with log_in() as resp:
        for name, (least, args) in OPERATIONS.items():
            reply = resp("SKEIN", "API", name, *words_of(args), *["value"] * (name in ("put-key", "load-entries")))
            judge("SKEIN API", name, role, least, not reply.startswith("-NOPERM"))
        subcommands = {word for line in resp("SKEIN", "HELP").split(" +")[1:] if line[0] != " "
                       for word in line.split()[0].split("|")}
        assert subcommands <= {command.split()[1] for command in COMMANDS if "SKEIN" in command}


with Cluster(sys.argv[1], 1, keyed=True) as cluster:
    paths = cluster.http(1, "GET", "/openapi.json").json["paths"]
    routes = {operation["operationId"]: (method.upper(), path)
              for path, methods in paths.items() for method, operation in methods.items()}
    assert routes.keys() == OPERATIONS.keys(), routes.keys() ^ OPERATIONS.keys()
    tokens = {role: cluster.api(1, "POST", "access/tokens", {"name": role, "role": role})["token"]
              for role in ROLES[1:]}
    for role, token in tokens.items():
        cluster.api(1, "PUT", f"access/grants/{cluster.key(role)}", {"role": role})
        try_http(cluster, routes, "HTTP", role, bearer(token))
        try_quic(cluster, "QUIC with a token", role, ["--token", token])
        try_quic(cluster, "QUIC with a key", role, ["--client-key", cluster.key_file(role)])
        try_resp(cluster, role, token)
    try_quic(cluster, "QUIC with an unknown key", "none", [])
    for role in ROLES:
        cluster.api(1, "PUT", "access/anonymous", {"role": role}, bearer(tokens["admin"]))
        try_resp(cluster, role, None)
        try_http(cluster, routes, "anonymous HTTP", role, {})
print(f"{tried} combinations of {len(OPERATIONS)} operations, {len(COMMANDS)} RESP commands, "
      f"{len(ROLES)} roles and 3 paths")
