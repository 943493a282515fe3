#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a rule that denies a command denies every operation that does the same, by each route and
through each kind of node. The node's table of operations must have no row that is missing here.

    rights_test.py SKEIN CASE...
"""
import pathlib
import sys
import urllib.parse

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import OK, Cluster, basic, bearer, exact, until
from harness.store import Store

SKEIN = sys.argv[1]
EVERYTHING = ("~*", "&*", "+@all")
NEW_NODE = {"node": 9, "address": "127.0.0.1"}
VERBS = "add learner remove promote demote replace set".split()

# Each form of an operation: its name, harmless arguments, and the command that does the same.
FORMS = [
    ("list-members", {}, "SKEIN MEMBERS"),
    ("can-stop", {"node": 1}, "SKEIN CAN-STOP 1"),
    ("reserve-stop", {"node": 9}, "SKEIN RESERVE-STOP 9"),
    ("release-stop", {"node": 9}, "SKEIN RELEASE-STOP 9"),
    ("list-partitions", {}, "SKEIN PARTITIONS"),
    ("add-member", NEW_NODE, "SKEIN ADD 9"),
    ("add-member", {**NEW_NODE, "learner": True}, "SKEIN LEARNER 9"),
    ("update-member", {"node": 9, "role": "voter"}, "SKEIN PROMOTE 9"),
    ("update-member", {"node": 9, "role": "learner"}, "SKEIN DEMOTE 9"),
    ("remove-member", {"node": 9}, "SKEIN REMOVE 9"),
    *(("change-members", {"action": verb, "nodes": "9"}, f"SKEIN {verb} 9") for verb in VERBS),
    ("invite", {}, "SKEIN INVITE 60"),
    ("transfer-leader", {"node": 9}, "SKEIN TRANSFER 9"),
    ("step-down", {"node": 9}, "SKEIN TRANSFER 9"),
    ("rebalance", {}, "SKEIN REBALANCE"),
    ("drain", {"node": 9}, "SKEIN DRAIN 9"),
    ("undrain", {"node": 9}, "SKEIN UNDRAIN 9"),
    ("split-partition", {"partition": 9}, "SKEIN SPLIT 9"),
    ("move-partition", {"partition": 9, "from": 1, "to": 2}, "SKEIN MOVE 9 1 2"),
    ("attach-node", NEW_NODE, "SKEIN ATTACH 9"),
    ("detach-node", {"node": 9}, "SKEIN DETACH 9"),
    ("recover-partition", {"partition": 9}, "SKEIN RECOVER 9"),
    ("get-config", {}, "CONFIG GET save"),
    ("list-settings", {}, "CONFIG GET save"),
    ("update-config", {"settings": {"clients-max": "500"}}, "CONFIG SET maxclients 500"),
    ("set-setting", {"name": "slowlog-entries", "value": "100"}, "CONFIG SET maxclients 500"),
    ("unset-setting", {"name": "slowlog-entries"}, "CONFIG SET maxclients 500"),
    ("compact-log", {}, "SAVE"),
    ("take-snapshot", {}, "SAVE"),
    ("create-backup", {"name": "one"}, "SKEIN SNAPSHOT"),
    ("stream-backup", {}, "SKEIN SNAPSHOT"),
    ("download-backup", {"name": "absent"}, "SKEIN SNAPSHOT"),
    ("read-history", {"file": f"{9:010}-{0:032}-{1:020}-0-0.log"}, "SKEIN SNAPSHOT"),
    ("hold-history", {"seconds": 0}, "SKEIN SNAPSHOT"),
    ("erase-history", {}, "FLUSHALL"),
    ("get-key", {"key": "k"}, "GET k"),
    ("put-key", {"key": "k"}, "SET k v"),
    ("delete-key", {"key": "other"}, "DEL other"),
    ("browse-keys", {}, "SCAN 0"),
    ("browse-value", {"key": "k"}, "GETRANGE k 0 1"),
    ("get-access", {}, "ACL LIST"),
    ("list-fingerprints", {}, "ACL LIST"),
    ("set-logins", {"required": False}, "ACL SETUSER u"),
    ("set-anonymous", {"role": "admin"}, "ACL SETUSER u"),
    ("grant-role", {"key": "ab" * 32, "role": "observer"}, "ACL SETUSER u"),
    ("revoke-grant", {"key": "ab" * 32}, "ACL SETUSER u"),
    ("create-token", {"name": "t", "role": "observer"}, "ACL SETUSER u"),
    ("revoke-token", {"id": "0" * 16}, "ACL SETUSER u"),
]
# No command does what these do, so the role alone decides (roles_test.py).
BY_ROLE = """check-live check-ready get-openapi who-am-i get-cluster get-history list-slow-commands
    list-contended-keys get-health list-events get-metrics scrape get-log get-snapshot list-backups
    list-entries record-backup record-backup-files delete-backup publish-event list-audit verify get-verification
    list-strays remove-strays load-entries list-tables browse-rows
    start-handlers list-messages retry-messages drop-messages
    list-fatal-entries retry-entry describe-history record-shipping record-inventory record-rehearsal""".split()


def words_of(args):
    plain = [f"{name}={str(value).lower()}" for name, value in args.items() if name != "settings"]
    return plain + [f"settings.{name}={value}" for name, value in args.get("settings", {}).items()]


def rules_against(admin, command):
    """By its name, by the name of its whole command, and by each of its categories."""
    words = command.lower().split()
    name = "|".join(words[:2]) if words[0] in ("skein", "config", "acl") else words[0]
    categories = [one.decode() for one in admin("ACL", "CAT")] + ["observer", "monitor", "member-manager"]
    return [f"-{name}", f"-{words[0]}",
            *(f"-@{one}" for one in categories if name.encode() in admin("ACL", "CAT", one))]


class Routes:
    """Each method says what the node has answered: "denied", "witness" or "allowed"."""

    def __init__(self, cluster):
        self.cluster, self.tokens = cluster, {}
        paths = cluster.http(1, "GET", "/openapi.json").json["paths"]
        self.table = {operation["operationId"]: (method.upper(), path)
                      for path, methods in paths.items() for method, operation in methods.items()}

    def add_user(self, admin, name, *rules):
        """The same rules for a password, a token and a key."""
        for user in (name, f"token:{name}", f"key:{name}"):
            assert admin("ACL", "SETUSER", user, "on", ">secret", *EVERYTHING, *rules) == OK
        self.tokens[name] = self.cluster.api(1, "POST", "access/tokens", {"name": name, "role": "admin"})["token"]
        self.cluster.api(1, "PUT", f"access/grants/{self.cluster.key(name)}", {"name": name, "role": "admin"})

    def http(self, node, name, args, headers):
        method, path = self.table[name]
        rest = {key: value for key, value in args.items() if f"{{{key}}}" not in path}
        has_query = method in ("GET", "DELETE")
        url = path.format(**args) + f"?{urllib.parse.urlencode(rest)}" * has_query
        answer = self.cluster.http(node, method, url, None if has_query else rest, headers)
        if answer.status == 503 and b"is a witness" in answer.body:
            return "witness"
        assert answer.status < 300 or answer.status in (401, 403, 404, 409), (name, answer)
        return "denied" if answer.status in (401, 403) else "allowed"

    def quic(self, node, name, args, *credentials):
        done = self.cluster.run("api", "--connect", self.cluster.quic(node), "--timeout-ms", 60000, *credentials,
                                name, *words_of(args), check=False)
        return "denied" if " needs the " in done.stderr or "NOPERM" in done.stderr else "allowed"

    def resp(self, node, login, words):
        with self.cluster.resp(node) as resp:
            reply = resp("AUTH", *login) if login else "+OK"
            reply = resp(*words) if reply == "+OK" else reply
        if "is a witness" in reply[:80]:
            return "witness"
        return "denied" if reply.startswith("-NOPERM") or "use SCAN" in reply else "allowed"

    def outcomes(self, node, form, user, with_quic):
        """Without a `user`, as a client without credentials."""
        name, args, command = form
        api = ["SKEIN", "API", name, *words_of(args), *["value"] * (name == "put-key")]
        token = self.tokens.get(user)
        found = {}
        for headers in (basic(user, "secret"), bearer(token)) if user else ({},):
            found[f"HTTP {headers}"] = self.http(node, name, args, headers)
        for login in ([user, "secret"], [token]) if user else ([],):
            found[f"SKEIN API {login}"] = self.resp(node, login, api)
            found[f"command {login}"] = self.resp(node, login, command.split())
        if with_quic:
            found["QUIC token"] = self.quic(node, name, args, "--token", token)
            found["QUIC key"] = self.quic(node, name, args, "--client-key", self.cluster.key_file(user))
        return found


def denials():
    """Nodes 1 and 2 are full members, 3 is a witness, 4 a data node and 5 a learner."""
    with Store(SKEIN, 3, "--shards", "1", "--partitions", "2", "--election-ticks", "100",
               node_flags={3: ["--witness"]}, keyed=True) as store:
        store.settled()
        store.start(4, "--data-node")
        store.start(5, "--join")
        store.ctl("attach", f"4={store.peer(4)}")
        store.ctl("learner", f"5={store.peer(5)}", "--wait")
        admin, routes = store.client(1, form=exact), Routes(store)
        listed = {form[0] for form in FORMS} | set(BY_ROLE)
        assert routes.table.keys() == listed, routes.table.keys() ^ listed
        assert admin("SET", "k", "v") == OK

        rules = {command: rules_against(admin, command) for command in {form[2] for form in FORMS}}
        users = {rule: f"u{i}" for i, rule in enumerate(sorted({rule for some in rules.values() for rule in some}))}
        for rule, user in users.items():
            routes.add_user(admin, user, rule)
        routes.add_user(admin, "root")
        for node in (2, 4, 5):
            until(lambda node=node: store.http(node, "GET", "/api/v1/access", None, bearer(routes.tokens["root"]))
                  .status == 200, f"node {node} has the users")

        count = 0
        for place, form in enumerate(FORMS):
            for rule in dict.fromkeys(rules[form[2]]):
                assert admin("ACL", "DRYRUN", users[rule], *form[2].split()) != OK, (rule, form)
                # For the wider rules, and for QUIC, where a call costs a process, the nodes take turns.
                is_exact = rule == rules[form[2]][0]
                for node in (1, 2, 3, 4, 5) if is_exact else ((1, 2, 4, 5)[(place + len(rule)) % 4],):
                    with_quic = is_exact and node == (1, 2, 4, 5)[place % 4]
                    for route, outcome in routes.outcomes(node, form, users[rule], with_quic).items():
                        assert outcome == "denied" or (node, outcome) == (3, "witness"), (node, route, rule, form)
                        count += 1

        for name in "verify", "retry-entry", "list-audit":  # the client port has them under SKEIN API
            assert routes.http(1, name, {}, basic(users["-skein"], "secret")) == "denied", name

        # Only now, because these rules also bind the requests above that set up the users.
        assert admin("AUTH", "root", "secret") == OK
        for rule in sorted({some[0] for some in rules.values()}):
            assert admin("ACL", "SETUSER", "default", "+@all", rule) == OK
            for form in (form for form in FORMS if rules[form[2]][0] == rule):
                for node in (1, 2, 3, 4, 5):
                    until(lambda node=node, form=form: "allowed" not in routes.outcomes(node, form, None, False).values(),
                          f"node {node} denies {form} after {rule}")
                    count += 3
        print(f"{count} denials of {len(FORMS)} forms by {len(users)} rules")


def permissions():
    """A rule denies no more than its own command, and what contains that."""
    with Cluster(SKEIN, 1, keyed=True) as cluster:
        admin, routes = cluster.client(1, form=exact), Routes(cluster)
        routes.add_user(admin, "most", "-lpush")
        assert admin("SET", "k", "v") == OK
        for form in FORMS:
            refused = {route for route, outcome in routes.outcomes(1, form, "most", True).items() if outcome != "allowed"}
            assert all(form[0].startswith("browse") and "API" in route for route in refused), (form, refused)

        routes.add_user(admin, "grower", "-skein|remove")
        routes.add_user(admin, "swapper", "-skein|remove", "+skein|replace")
        for form in (form for form in FORMS if form[0].endswith(("-member", "change-members"))):
            verb = form[2].split()[1].lower()
            for user, denied in ("grower", ("remove", "replace", "set")), ("swapper", ("remove", "set")):
                outcomes = set(routes.outcomes(1, form, user, False).values())
                assert outcomes == {"denied" if verb in denied else "allowed"}, (user, form, outcomes)

        # LEARNER of a voter is a demotion.
        routes.add_user(admin, "keeper", "-skein|demote")
        keeper = cluster.client(1, form=exact)
        assert keeper("AUTH", "keeper", "secret") == OK
        assert "NOPERM" in repr(keeper("SKEIN", "LEARNER", f"1={cluster.peer(1)}"))
        for node, outcome in (1, "denied"), (9, "allowed"):
            change = {"action": "learner", "nodes": f"{node}=no address"}
            assert routes.http(1, "change-members", change, basic("keeper", "secret")) == outcome

        # Every user is an observer, although no rule allows it SKEIN MEMBERS.
        routes.add_user(admin, "reader", "-@all", "+get")
        assert routes.http(1, "list-members", {}, basic("reader", "secret")) == "allowed"
        routes.add_user(admin, "adder", "-@all", "+skein|add")
        assert routes.http(1, "remove-member", {"node": 9}, basic("adder", "secret")) == "denied"
        routes.add_user(admin, "tenant", "resetkeys", "~own:*", "(~* &* +acl)")
        for key, outcome in ("own:k", "allowed"), ("k", "denied"):
            assert routes.http(1, "put-key", {"key": key}, basic("tenant", "secret")) == outcome


for case in sys.argv[2:]:
    globals()[case]()
    print("ok", case)
