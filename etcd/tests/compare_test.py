#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: seeded random requests, bad ones included, get the same responses, errors and events from
skein-etcd as from etcd 3.7, except for the differences that the manual lists.

    compare_test.py SKEIN-ETCD SKEIN [FIRST-SEED [SEEDS]]"""
import collections
import copy
import random
import subprocess
import sys
import unittest

from nodes import ROOT, Cluster, grpc, until
from peer import ALL, Case, Etcd, tool

PROGRAM, SKEIN = sys.argv[1:3]
FIRST = int(sys.argv[3]) if len(sys.argv) > 3 else random.randrange(1 << 32)
SEED_COUNT = int(sys.argv[4]) if len(sys.argv) > 4 else 10
REQUEST_COUNT = 1500
# Go sorts up to 12 elements stably, and etcd promises nothing about ties among more.
KEYS = [b"\0", b"a", b"a\0", b"a/1", b"a/2", b"b", b"b/1", b"c", b"d", b"\xff"]
LEASES, USERS, ROLES = [1, 2, 3, -4], ["ann", "bob"], ["reader", "writer", "other"]


class Requests:
    def __init__(self, seed):
        self.random, self.revision, self.is_restricted = random.Random(seed), 1, False

    def rarely(self, value, usual, one_in=25):
        return value if self.random.randrange(one_in) == 0 else usual

    def some(self, **fields):
        return {name: value for name, value in fields.items() if self.random.randrange(4) == 0}

    def key(self):
        return self.rarely(b"", self.random.choice(KEYS), 60)

    def keys(self):
        key, end = self.key(), self.random.choice([b"", b"", b"\0", *self.random.sample(KEYS, 2)])
        if self.is_restricted and end not in (b"", b"\0") and end <= key:
            end = b""  # see test_the_listed_differences
        return {"key": key, "range_end": end}

    def lease(self):
        return self.random.choice(LEASES)

    def a_revision(self):
        return self.rarely(self.random.choice([-1, -7, 1 << 62]), max(0, self.revision - self.random.randint(-1, 12)), 8)

    def Range(self):
        limits = {f"{end}_{kind}_revision": self.a_revision() for end in ("min", "max") for kind in ("mod", "create")}
        return self.keys() | self.rarely(self.some(**limits), {}, 3) | self.some(
            limit=self.random.randint(-1, 4), revision=self.a_revision(), sort_order=self.rarely(9, self.random.randrange(3)),
            sort_target=self.rarely(9, self.random.randrange(5)), serializable=True, keys_only=True, count_only=True)

    def Put(self):
        return {"key": self.key(), "value": self.random.choice([b"", b"1", b"2", b"30"])} | self.some(
            lease=self.lease(), prev_kv=True) | self.rarely(self.some(ignore_value=True, ignore_lease=True), {}, 3)

    def DeleteRange(self):
        return self.rarely(self.keys(), {"key": self.key()}, 3) | self.some(prev_kv=True)

    def compare(self):
        operands = [("version", self.random.randrange(3)), ("create_revision", self.a_revision()),
                    ("mod_revision", self.a_revision()), ("value", b"2"), ("lease", self.lease())]
        target = self.random.randrange(5)
        return self.keys() | dict([self.rarely(self.random.choice(operands), operands[target])]) | {
            "target": self.rarely(9, target), "result": self.rarely(9, self.random.randrange(4))}

    def operation(self, depth):
        kinds = {"request_range": self.Range, "request_put": self.Put, "request_delete_range": self.DeleteRange}
        if depth < 2:
            kinds["request_txn"] = lambda: self.Txn(depth + 1)
        kind = self.random.choice(list(kinds))
        return self.rarely({}, {kind: kinds[kind]()}, 100)

    def Txn(self, depth=0):
        return {"compare": [self.compare() for _ in range(self.random.randrange(3))]} | {
            branch: [self.operation(depth) for _ in range(self.random.randrange(4 - depth))] for branch in ("success", "failure")}

    def permission(self):
        key, end = self.key(), self.random.choice([b"", b"\0", *self.random.sample(KEYS, 2)])
        return {"key": key, "range_end": end}

    def of_users(self):
        user, role = self.rarely("", self.random.choice(USERS)), self.rarely("", self.random.choice(ROLES))
        return self.random.choice([
            ("UserAdd", {"name": user, "options": {"no_password": True}}), ("UserDelete", {"name": user}),
            ("UserGet", {"name": user}), ("UserList", {}), ("RoleList", {}), ("RoleAdd", {"name": role}),
            ("RoleAdd", {"name": role}), self.rarely(("RoleDelete", {"role": role}), ("RoleGet", {"role": role}), 4),
            ("UserGrantRole", {"user": self.random.choice([user, "app"]), "role": role}),
            ("UserRevokeRole", {"name": self.random.choice([user, user, "app"]), "role": role})])

    def of_leases(self):
        return self.random.choice([
            *[("LeaseGrant", {"ID": self.lease(), "TTL": self.rarely(1 << 40, 9000)})] * 3,
            ("LeaseRevoke", {"ID": self.lease()}), ("LeaseLeases", {}),
            ("LeaseTimeToLive", {"ID": self.lease()} | self.some(keys=True))])

    def next(self):
        kind, = self.random.choices(["Range", "Put", "DeleteRange", "Txn", "leases", "users", "rights", "Compact"],
                                    [20, 20, 5, 35, 8, 8, 3, 1])
        if kind == "rights":
            role = self.random.choice(ROLES)
            # Each role has one right, because etcd may list the same keys twice with different ones.
            return self.rarely(("RoleRevokePermission", {"role": role} | self.permission()), (
                "RoleGrantPermission", {"name": role, "perm": {"permType": ROLES.index(role)} | self.permission()}), 3)
        if kind == "Compact":
            return kind, {"revision": self.a_revision(), "physical": True}
        return getattr(self, f"of_{kind}")() if kind.islower() else (kind, getattr(self, kind)())


def ranges_in(name, fields):
    """Each range of a request, and whether it is within a transaction."""
    if name == "Range":
        yield fields, False
    for operation in fields.get("success", []) + fields.get("failure", []):
        if "request_range" in operation:
            yield operation["request_range"], True
        yield from ranges_in("Txn", operation.get("request_txn", {}))


def as_meant(name, fields):
    """The request for which etcd does what the manual promises for the original."""
    fields = copy.deepcopy(fields)
    for request, is_within in ranges_in(name, fields):
        if is_within and request.get("revision", 0) < 0:
            request["revision"] = 0
        if request.get("sort_target") and not request.get("sort_order"):
            request["sort_order"] = 1
    return fields


def drop_leases(name, fields, response):
    if name == "Range" and fields.get("keys_only"):
        for pair in response.kvs:
            pair.lease = 0
    if name == "Txn":
        for operation, answer in zip(fields["success" if response.succeeded else "failure"], response.responses, strict=True):
            drop_leases("Range", operation.get("request_range", {}), answer.response_range)
            if "request_txn" in operation:
                drop_leases("Txn", operation["request_txn"], answer.response_txn)


def outcome(client, name, fields):
    """The error, or the response without what depends on the cluster, the time or chance."""
    try:
        response = getattr(client, name)(**fields)
    except grpc.RpcError as error:
        return error.code().name, error.details()
    response.header.cluster_id = response.header.member_id = response.header.raft_term = 0
    drop_leases(name, fields, response)
    if name == "LeaseTimeToLive":
        response.TTL = min(response.TTL, 1)
        response.keys.sort()
    elif name == "LeaseLeases":
        response.leases.sort(key=lambda lease: lease.ID)
    elif name == "RoleGet":
        return "OK", sorted({(one.key, one.range_end, one.permType) for one in response.perm})
    return "OK", response


def operations(txn):
    for one in txn.get("success", []) + txn.get("failure", []):
        yield one
        yield from operations(one.get("request_txn", {}))


def may_crash_etcd(txn):
    """etcd 3.7.4 panics if a put keeps the lease or value of a key that an open range has just deleted."""
    return any(put.get("key", b"") >= delete.get("key", b"")
               for one in operations(txn) if (delete := one.get("request_delete_range", {})).get("range_end") == b"\0"
               for other in operations(txn) if (put := other.get("request_put", {})).keys() & {"ignore_lease", "ignore_value"})


class Compare(Case):
    def pair(self):
        etcd = Etcd(ETCD, 1, "--unsafe-no-fsync", "--bcrypt-cost=4", "--heartbeat-interval=20", "--election-timeout=200")
        return [self.started(cluster).clients[0] for cluster in (Cluster(PROGRAM, 1), etcd)]

    def enable_auth(self, clients):
        """Returns the clients of root, and those of a user with fewer rights."""
        for client in clients:
            for name in "root", "app":
                client.UserAdd(name=name, password="secret")
            client.UserGrantRole(user="root", role="root")
            client.RoleAdd(name="app")
            client.RoleGrantPermission(name="app", perm={"permType": "READWRITE", "key": b"a", "range_end": b"c"})
            client.UserGrantRole(user="app", role="app")
            client.AuthEnable()
        return ([client.login(name, "secret") for client in clients] for name in ("root", "app"))

    def compare_events(self, clients, start):
        """Returns the next revision. A last put marks the end of the events."""
        found = []
        for client in clients:
            last = client.Put(key=b"d").header.revision
            stream, events = client.watch(**ALL, start_revision=start, prev_kv=True), []
            while not events or events[-1].kv.mod_revision < last:
                events += stream.events(1)
            stream.call.cancel()
            found.append(events)
        for ours, theirs in zip(*found, strict=True):
            self.assertEqual(ours, theirs)
        return last + 1

    def run_seed(self, seed, seen):
        requests, admins, users, watched = Requests(seed), self.pair(), None, 2
        for n in range(REQUEST_COUNT):
            if n == REQUEST_COUNT // 2:
                admins, users = self.enable_auth(admins)
            requests.is_restricted = users and requests.random.randrange(2)
            ours, theirs = users if requests.is_restricted else admins
            name, fields = requests.next()
            if name == "Txn" and may_crash_etcd(fields):
                continue
            if name == "Compact":
                watched = self.compare_events(admins, watched)
            expected = outcome(theirs, name, as_meant(name, fields))
            self.assertEqual(outcome(ours, name, fields), expected, f"seed {seed}, request {n}: {name} {fields}")
            seen[expected[1] if expected[0] != "OK" else name] += 1
            if expected[0] == "OK" and name in ("Put", "DeleteRange", "Txn"):
                requests.revision = expected[1].header.revision
        self.compare_events(admins, watched)

    def test_random_requests(self):
        seen = collections.Counter()
        for seed in range(FIRST, FIRST + SEED_COUNT):
            self.run_seed(seed, seen)
            self.doCleanups()
        errors = [kind for kind in seen if " " in kind]
        print(f"{seen.total()} requests; {sum(map(seen.get, errors))} got one of {len(errors)} errors")
        self.assertGreaterEqual(len(errors), 12)

    def test_watches_after_a_restore(self):
        """The equal of a restore in etcd is a history that is compacted up to a revision without events of the key."""
        ours, theirs = self.pair()
        written = [client.Put(key=b"k").header.revision for client in (ours, theirs)]
        theirs.Compact(revision=theirs.Put(key=b"other").header.revision, physical=True)
        backup, cluster = self.folder / "backup", Cluster(PROGRAM, 1)
        self.addCleanup(cluster.close)
        backup.write_bytes(b"".join(response.blob for response in ours.Snapshot()))
        subprocess.run([SKEIN, "snapshot", "restore", backup, f"--data={cluster.dir}/0"], check=True, capture_output=True)
        found = []
        for client, old in zip((cluster.start()[0], theirs), written):
            read = client.Range(key=b"k").header.revision
            refused = client.watch(key=b"k", start_revision=old).read()
            stream = client.watch(key=b"k", start_revision=read)  # as Election.Observe of the Go client does
            client.Put(key=b"k")
            found.append((refused.canceled, refused.compact_revision - read, stream.events(1)[0].kv.mod_revision - read,
                          outcome(client, "Range", {"key": b"k", "revision": read})[0],
                          outcome(client, "Range", {"key": b"k", "revision": old})))
        self.assertEqual(*found)

    def test_what_a_login_allows(self):
        both, found = self.pair(), []
        for client, root, _ in zip(both, *self.enable_auth(both)):
            root.RoleGrantPermission(name="app", perm={"permType": "READWRITE", "key": b"x"})
            user = client.login("app", "secret")
            found.append([outcome(user, name, {"key": b"x", "range_end": end})[0]
                          for name in ("Range", "DeleteRange") for end in (b"", b"x\0", b"x\0\0", b"y")] +
                         [outcome(who, "MemberList", {})[0] for who in (client, user)])
        self.assertEqual(*found)

    def test_waiters_take_turns(self):
        found = []
        for client in self.pair():
            leases = [client.LeaseGrant(ID=n, TTL=600).ID for n in range(1, 8)]
            for _ in range(20):  # these leave deleted keys among the candidates
                client.Unlock(key=client.Lock(name=b"m", lease=leases[0]).key)
            held, waiters = client.Lock(name=b"m", lease=leases[0]), []
            for lease in reversed(leases[1:]):
                waiters.append(client.Lock(name=b"m", lease=lease, later=True))
                until(lambda client=client, waiters=waiters: client.Range(key=b"m/", range_end=b"m0").count > len(waiters))
            found.append([])
            for waiter in waiters:
                client.Unlock(key=held.key)
                held = waiter.result()
                found[-1].append((held.key, sum(other.done() for other in waiters)))
        self.assertEqual(*found)

    def test_the_listed_differences(self):
        both = self.pair()
        for client in both:
            client.Put(key=b"a", value=b"3", lease=client.LeaseGrant(ID=7, TTL=9000).ID)
            client.Put(key=b"b", value=b"2")
            client.Put(key=b"b/1", value=b"1")
        _, users = self.enable_auth(both)
        everything = {"key": b"a", "range_end": b"c"}
        cases = {
            "`keys_only`": (lambda client: client.Range(key=b"a", keys_only=True).kvs[0].lease, 7, 0),
            "negative `revision`": (lambda client: outcome(
                client, "Txn", {"success": [{"request_range": {"key": b"a", "revision": -2}}]})[0], "OK", "OUT_OF_RANGE"),
            "`sort_target`": (lambda client: client.Range(**everything, sort_target="VALUE", limit=1).kvs[0].key, b"b/1", b"b"),
            "ends before it begins": (lambda client: outcome(
                client, "Range", {"key": b"b", "range_end": b"0"})[0], "OK", "OK"),
        }
        manual = (ROOT / "docs/etcd.md").read_text()
        for words, (ask, *expected) in cases.items():
            self.assertEqual([ask(client) for client in users], expected, words)
            self.assertIn(words, manual)


if __name__ == "__main__":
    ETCD = tool("tools/build-etcd")
    print(f"the same requests: {sys.argv[0]} {PROGRAM} {SKEIN} {FIRST} {SEED_COUNT}", flush=True)
    unittest.main(argv=sys.argv[:1])
