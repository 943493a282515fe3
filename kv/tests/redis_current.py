#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: every command on keys does what it does in today's Valkey or Redis. Calls are drawn from
the syntax that those servers report, with options in any order and with bad arguments. After each
call the reply, the keyspace events, the effect on WATCH and all data must equal those of one of
the two servers, which often differ from each other. The intended differences are listed below.

    [ONLY=REGEX] kv/tests/redis_current.py SKEIN [SEED [COUNT [FLAG...]]]

An even seed uses RESP3. The flags are the node's. With any, events are not compared, because those
of different partitions have no order. Then situations with several clients must end alike on those
servers and on three nodes with partitions.
"""
import os
import pathlib
import random
import re
import socket
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "tests"))
from harness import Error, Servers, until
from harness.peer_tools import TOOLS

PACKAGES = {"valkey-server": "9.1.0", "redis-server": "8.8.0"}

# ---- the intended differences ----

# Their results depend on chance, on the order of a table or on an encoding. See redis_types.py.
SKIPPED = re.compile(r".*scan|.*rand.*|spop|dump|restore.*|object.*|xinfo.*|wait.*|.*help|migrate")
# Calls, and the aspects of them that are not compared. With none, the call is not made.
INTENDED = [
    (r"geosearch.* BYPOLYGON", []),  # Skein lacks this option
    (r"xadd .* IDMP.* 7-\*", []),  # its ids are times; see redis_states.py
    (r"geo.* ANY|sort\S* set.* BY", []),  # several results are right
    (r"x(add|trim) .*~", []),  # approximate trimming depends on the encoding
    (r"xgroup .*(MKSTREAM|ENTRIESREAD).*\1", []),  # Skein allows these twice
    (r"x(group|n?ack|cfgset|idmprecord|\S*claim|readgroup|setid|delex)", ["aborts"]),  # a change of a group is a write
    (r"set (?=.*GET).*IFD.. (?!\w{16}\b)", []),  # Redis sends two replies
    # With Valkey's NX or XX, Skein still follows Redis: options in any order, and each only once.
    (r"hsetex(?=.* [NX]X).*(FIELDS.* [A-Z]| (F.X|[EP]X(AT)?|KEEPTTL) .*\2)", []),
    (r"xreadgroup .*CLAIM.* [\d-]+ >", []),  # after one stream's history, Redis forgets CLAIM
    (r"(h?incrbyfloat|increx.* BYFLOAT).* \d{19}", []),  # Skein adds exactly
    (r"hget(del|ex) (?!hash)", ["reply"]),  # of two errors, Skein reports the bad argument
    (r"pfcount", ["aborts"]),  # Skein caches no count, so it writes nothing
    (r"bitfield .*FAIL", ["aborts", "events"]),  # a string that only grows has changed too
    # A value that has expired already is not stored first.
    (r"(m?set|hset)\S* .*(AT 1|X 0|AT 0)( |$)", ["aborts", "events"])]
# For these, Skein sends the event "new" only if the destination was absent.
REPLACING = {"rename", "copy", "move"}

# ---- drawing calls ----

FIXTURE = [line.split() for line in """FLUSHALL
MSET string1 10 string2 a bitmap1 abc
SET bitmap2 a PXAT 4102444800000
RPUSH list1 a b c a
RPUSH list2 2
HSET hash1 a 1 b x c 2.5
HSET hash2 a 1
HPEXPIREAT hash1 4102444800000 FIELDS 1 b
SADD set1 a b c
SADD set2 a
ZADD sorted-set1 1 a 2 b 3 c
ZADD sorted-set2 0 a
ZADD lex1 0 a 0 b 0 c
PFADD hyperloglog1 a b
GEOADD geo1 13.1 38.1 a 13.4 38.3 b 14.9 37.2 c
XADD stream1 1-0 f a
XADD stream1 2-0 f b
XADD stream1 3-0 f c
XADD stream1 4-0 f d
XADD stream2 1-0 f a
XGROUP CREATE stream1 g 0
XGROUP CREATE stream1 h 2
XREADGROUP GROUP g a COUNT 3 STREAMS stream1 >
XCLAIM stream1 g a 0 2 TIME 1000
XCLAIM stream1 g a 0 1 TIME 2000""".splitlines()]
PLAIN_TYPES = ["string", "list", "hash", "set", "sorted-set", "stream"]
GROUPS = [*PLAIN_TYPES, "bitmap", "hyperloglog", "geo", "generic"]
KEYS = [f"{group}{n}" for group in [*GROUPS, "lex"] for n in (1, 2, 3)]
MISTAKES = ["x", "", "-1", "0", "1.5", "9223372036854775808"]
IDS = "1 2-0 3 4 5-1 0 9"
# The first row counts that matches "command argument".
VALUES = [
    (r"xreadgroup id", "> > > 0 2"), (r"xread id", "$ + " + IDS), (r"x\S* (start|end)", "- + (1 " + IDS),
    (r"x\S* (.*id|threshold)", IDS), (r".* group", "g g g h i"), (r".* min-idle-time", "1000000000 9000000000000"),
    (r"xclaim (ms|unix.*)", "0"), (r"xread.* milliseconds", "1"), (r".* timeout", "0.001"),
    (r".*lex.* (min|max)", "- + [a (a [c"), (r"z\S* (min|max|start|stop)", "0 1 -1 (1 3 -inf +inf"),
    (r".* longitude", "13.2 14.3 200"), (r".* latitude", "38.2 37.6"), (r".* (radius|width|height)", "50 900"),
    (r".* encoding", "u8 i5 i64 u64"), (r"(setbit value|bitpos bit)", "0 1"), (r".* (destination-)?db", "0 1 16"),
    (r"sort.* by.*", "nosort"), (r"sort.* (get.*|pattern)", "# string*"), (r"keys pattern", "s* *1"),
    (r".* if.*digest", "e6c632b61e964e1f E6C632B61E964E1F 0000000000000000"),
    (r"increx .*bound", "0 5 10 12 -3"),
    (r".* (offset|count|limit|entries.*)", "0 1 1 2 5")]
VALUES_BY_TYPE = {"integer": "0 1 1 2 5 -1 -2", "double": "0 1 2 -0.5 2.5"}


def as_dict(flat):
    return {name.decode(): value for name, value in zip(flat[::2], flat[1::2])}


def syntaxes(docs):
    """Yields the name, the group and the arguments of each command in a reply to COMMAND DOCS."""
    for name, flat in sorted(as_dict(docs).items()):
        doc = as_dict(flat)
        if "subcommands" in doc:
            yield from syntaxes(doc["subcommands"])
        else:
            yield name, doc["group"].decode().replace("_", "-"), doc.get("arguments", [])


class Call:
    def __init__(self, draw, name, group, arguments):
        self.draw, self.name, self.group = draw, name, "lex" if re.match("z.*lex", name) else group
        self.repeats = draw.randint(1, 3)
        parts = [part for part in map(self.argument, arguments) if part]
        options = [i for i, part in enumerate(parts) if part[0].isupper() and part[0] != "STREAMS"]
        if draw.random() < 0.3:
            for i, part in zip(options, draw.sample([parts[i] for i in options], len(options))):
                parts[i] = part
        repeats_option = options and draw.random() < 0.1
        if repeats_option:
            parts.insert(draw.choice(options), parts[draw.choice(options)])
        words = sum(parts, [])
        dice, at = draw.random(), draw.randrange(len(words))
        if dice < 0.03:
            words.pop()
        elif dice < 0.06:
            words.append("x")
        elif dice < 0.2 and words[at] not in KEYS and words[at] != "0.001" and words[at - 1] != "BLOCK":
            words[at] = draw.choice(MISTAKES)
        self.is_regular = dice >= 0.2 and not repeats_option
        self.words = name.split("|") + words

    def value(self, name, kind):
        draw = self.draw
        if kind == "key":
            if self.group == "generic" or (self.group in PLAIN_TYPES and draw.random() < 0.08):
                return draw.choice(PLAIN_TYPES) + draw.choice("1123")
            return self.group + draw.choice("11123")
        if name.startswith("num"):
            return str(self.repeats)
        for pattern, values in VALUES:
            if re.fullmatch(pattern, f"{self.name} {name}"):
                return draw.choice(values.split())
        if "seconds" in name:  # past, or so far from now and from each other that no clock matters
            seconds = draw.randrange(1, 10**6) * 1000 + ("unix" in name) * 4 * 10**9
            return str(int("unix" in name) if draw.random() < 0.15 else seconds * (1000 if "milli" in name else 1))
        return draw.choice(VALUES_BY_TYPE.get(kind, "a a b c d 10").split())

    def argument(self, flat):
        doc, draw = as_dict(flat), self.draw
        flags = {flag[1].decode() for flag in doc.get("flags", [])}
        kind, token = doc["type"].decode(), doc.get("token", b"").decode().upper()
        if "optional" in flags and draw.random() < 0.55:
            return []
        words = []
        for i in range(self.repeats if "multiple" in flags else 1):
            if token and (i == 0 or "multiple_token" in flags):
                words.append("7-*" if token == "*" else token)
            if kind == "oneof":
                words += self.argument(draw.choice(doc["arguments"]))
            elif kind == "block":
                words += sum(map(self.argument, doc["arguments"]), [])
            elif kind != "pure-token":
                words.append(self.value(doc["name"].decode().lower(), kind))
        return words


# ---- comparing ----

DUMP = """local all, call = {}, redis.call
local function sorted(list) table.sort(list) return list end
for _, key in ipairs(KEYS) do
  local kind, value = call('type', key).ok, {}
  if kind == 'string' then
    value = call('get', key)
    if value:sub(1, 4) == 'HYLL' then value = 'HYLL' end
  elseif kind == 'list' then value = call('lrange', key, 0, -1)
  elseif kind == 'set' then value = sorted(call('smembers', key))
  elseif kind == 'zset' then value = call('zrange', key, 0, -1, 'withscores')
  elseif kind == 'hash' then
    for i, field in ipairs(sorted(call('hkeys', key))) do
      value[i] = {field, call('hget', key, field), call('hpexpiretime', key, 'fields', 1, field)}
    end
  elseif kind == 'stream' then
    value = {{call('xrange', key, '-', '+'), unpack(call('xinfo', 'stream', key), 7, 12)}}
    for i, group in ipairs(call('xinfo', 'groups', key)) do
      local pending = call('xpending', key, group[2], '-', '+', 99)
      for _, row in ipairs(pending) do row[3] = row[3] > 1e9 end
      value[i + 1] = {group[2], group[4], group[8], pending}
    end
  end
  all[#all + 1] = {key, kind, call('pexpiretime', key), value}
end
return all"""


def same(a, b):
    """Large integers are times, and decimals may differ in their last digits."""
    if type(a) is not type(b):
        return False
    if isinstance(a, (list, tuple)):
        return len(a) == len(b) and all(map(same, a, b))
    if isinstance(a, int) and 10**10 < a < 10**14:
        return abs(a - b) <= 60000
    if isinstance(a, bytes) and all(re.fullmatch(rb"-?\d+\.\d{9,}", text) for text in (a, b)):
        return abs(float(a) - float(b)) <= 1e-9 * abs(float(a))
    return a == b or {a, b} == {b"0", b"-0"}  # Skein stores a score of -0 as 0


def timeless(value, name):
    """The reply without the durations in it, which shrink or grow while the test runs."""
    if isinstance(value, int) and name.endswith("ttl") and value > 0:
        return 10**11 + value * (1 if "p" in name else 1000)
    if not isinstance(value, (list, tuple)):
        return value
    if name in ("xpending", "xreadgroup") and len(value) == 4 and isinstance(value[2], int):
        return [*value[:2], value[2] > 10**9, value[3]]
    return type(value)(timeless(item, name) for item in value)


def comparable(words, reply):
    name = words[0]
    kind, items = reply if isinstance(reply, tuple) else ("*", reply)
    # Places at one distance come in any order; redis_types.py checks the order of others.
    is_unordered = re.fullmatch(r"s(members|union|inter|diff)|h?keys|hvals|hgetall|geo(search|radius).*", name)
    return (kind, sorted(items, key=repr)) if is_unordered and isinstance(items, list) else timeless(reply, name)


class Side:
    def __init__(self, name, servers, number, resp3, has_events):
        self.name, self.client, self.listener = name, servers.client(number, resp3), None
        self.syntaxes = list(syntaxes(servers.client(number)("COMMAND", "DOCS")))
        self.names = {name.split("|")[0] for name, _, _ in self.syntaxes}
        if has_events:
            self.client("CONFIG", "SET", "notify-keyspace-events", "EAn")
            self.listener = servers.client(number)
            self.listener("PSUBSCRIBE", "*")

    def run(self, commands):
        self.client.send(*commands, ["PUBLISH", "end", ""])
        replies, events = [self.client.read() for _ in range(len(commands) + 1)], []
        while self.listener and (message := self.listener.read())[2] != b"end":
            events.append(b" ".join(message[2:]).decode().removeprefix("__keyevent@"))
        return replies[:-1], events

    def observe(self, words):
        keys = sorted({word for word in words if word in KEYS}) or ["none"]
        replies, events = self.run([["WATCH", *keys], words, ["MULTI"], ["EXEC"], ["EVAL_RO", DUMP, len(keys), *keys]])
        assert isinstance(replies[4], list) and replies[4], (self.name, words, replies)
        events = [event for event in events if words[0] not in REPLACING or ":new " not in event]
        return {"reply": comparable(words, replies[1]), "events": events, "data": replies[4],
                "aborts": replies[3] != []}


def differences(a, b):
    return [aspect for aspect in a if not same(a[aspect], b[aspect])]


def compare(draw, count, skein, peers):
    """Yields a command's name and a report for each call that differs."""
    choices = [(peer, *syntax) for peer in peers for syntax in peer.syntaxes
               if syntax[1] in GROUPS and syntax[0].split("|")[0] in skein.names and not SKIPPED.fullmatch(syntax[0])
               and re.fullmatch(os.environ.get("ONLY", ".*"), syntax[0])]
    weights = [len(repr(choice[3])) ** 0.5 for choice in choices]  # more calls for a richer syntax
    left = 0
    for author, *syntax in draw.choices(choices, weights, k=count):
        call = Call(draw, *syntax)
        words = call.words
        ignored = [aspects for pattern, aspects in INTENDED if re.match(pattern, " ".join(words))]
        if [] in ignored:
            continue
        if left == 0:
            left = 30
            for side in (skein, *peers):
                side.run(FIXTURE)
        got = skein.observe(words)
        seen = {peer: peer.observe(words) for peer in peers}
        left = 0 if any("data" in differences(got, one) for one in seen.values()) or "DB" in words else left - 1
        # A server that lacks an option is no excuse for refusing it.
        accepts = call.is_regular and not isinstance(seen[author]["reply"], Error)
        wanted = {peer.name: one for peer, one in seen.items()
                  if words[0] in peer.names and not (accepts and isinstance(one["reply"], Error))}
        # Where the servers word an error differently, no client can depend on the words.
        replies = [one["reply"] for one in (got, *wanted.values())]
        if all(isinstance(reply, Error) for reply in replies) and len(set(replies)) == 3:
            ignored.append(["reply"])
        got = {aspect: value for aspect, value in got.items() if aspect not in sum(ignored, [])}
        if all(differences(got, one) for one in wanted.values()):
            aspects = sorted({aspect for one in wanted.values() for aspect in differences(got, one)})
            yield f"{words[0]} {aspects}", f"FAULT: {' '.join(word or repr(word) for word in words)}" + "".join(
                f"\n  {name:6.6} {({aspect: one[aspect] for aspect in aspects})!r:.500}"
                for name, one in {**wanted, "skein": got}.items())


# ---- situations with several clients, each of which has a node of its own ----

def watched_keys(a, b, c):
    """What EXEC replies after a lock came and went, after two swaps, and after unrelated deletions."""
    churn = [text for n in range(200) for text in (f"SET other:{n} 1", f"DEL other:{n}")]
    a("SET present 1")
    for key, meanwhile in (("lock", ["SET lock 1", "DEL lock", *churn]), ("present", ["SWAPDB 0 1"] * 2),
                           ("lock", churn)):
        a("WATCH", key)
        b.pipeline(meanwhile)
        yield a.pipeline(["MULTI", "SET taken 1", "EXEC"])[-1]


def order_of_pipelines(a, b, c):
    """Whether a reader that goes backwards ever finds a later counter ahead of an earlier one."""
    keys = [f"counter:{n}" for n in range(16)]
    for _ in range(30):
        a.send(*[["INCR", key] for key in keys])
        for reader in b, c:
            counts = [int(count or 0) for count in reader.pipeline([["GET", key] for key in reversed(keys)])]
            yield counts == sorted(counts)
        yield [a.read() for _ in keys]


def closing_clients(a, b, c):
    """A paused write goes with its client. Otherwise a client that closes one side gets all done."""
    c.send(*[["INCR", f"done:{n % 7}"] for n in range(70)])
    c.socket.shutdown(socket.SHUT_WR)
    yield [c.read() for _ in range(70)]
    b("CLIENT SETNAME leaving")
    a("CLIENT PAUSE 60000 WRITE")
    b.send("INCR paused")
    b.close()
    until(lambda: b"name=leaving" not in a("CLIENT LIST"), "the client is gone")
    a("CLIENT UNPAUSE")
    yield a("INCR paused")


def blocked_workers(a, b, c):
    """A worker that has left takes no job, and the one that waits gets it."""
    for number, worker in enumerate((b, c), 1):
        worker.send("BLPOP jobs 0")
        until(lambda: a("CLIENT LIST").count(b"cmd=blpop") == number, "the worker waits")  # noqa: B023
    b.close()
    until(lambda: a("CLIENT LIST").count(b"cmd=blpop") == 1, "the first worker is gone")
    a("RPUSH jobs first second")
    yield c.read(), a("LRANGE jobs 0 -1")


def random_draws(a, b, c):
    """Whether twenty hands differ, when a pipeline deals them and when a script does."""
    fill = ["SADD", "deck", *range(52)]
    a.pipeline([["HSET", "fields", *range(104)], ["ZADD", "scores", *range(104)]])
    for deal in ["SPOP", "deck"], ["SRANDMEMBER", "deck"], ["HRANDFIELD", "fields"], ["ZRANDMEMBER", "scores"]:
        script = """local hands = {}
            for i = 1, 20 do
              redis.call('sadd', KEYS[1], unpack(ARGV, 2))
              hands[i] = redis.call(ARGV[1], KEYS[2], 5)
            end
            return hands"""
        for hands in (a.pipeline([fill, [*deal, 5]] * 20)[1::2],
                      a("EVAL", script, 2, "deck", deal[1], deal[0], *range(52))):
            yield len({frozenset(hand) for hand in hands}) > 15


def one_server(a, b, c):
    """Counts, controls and settings reach the clients of all nodes."""
    yield a.field("cluster_enabled"), a("SELECT 1"), a("SET key 1"), a("SELECT 0"), a("EXISTS key")
    b("SUBSCRIBE news __keyevent@0__:set")
    b.read()
    yield a("PUBLISH news text"), b.read(), a("PUBSUB NUMSUB news")
    a("CONFIG SET notify-keyspace-events E$")
    yield c("CONFIG GET notify-keyspace-events"), c("SET key 1"), b.read()
    a("CONFIG", "SET", "notify-keyspace-events", "")
    yield a("CLIENT", "KILL", "ID", c("CLIENT ID")), until(c.is_closed, "the client is closed")


def past_expiries(a, b, c):
    """A time that has really passed is accepted, unlike one that only a wrong clock has passed."""
    yield a.pipeline(["SET old 1 EXAT 1000", "EXISTS old", "SET new 1", "EXPIREAT new 1000", "EXISTS new"])


def compare_situations(connections):
    """`connections` has a function for each server, which returns the first, second or third client."""
    for situation in (watched_keys, order_of_pipelines, closing_clients, blocked_workers, random_draws, one_server,
                      past_expiries):
        seen = {}
        for name, connect in connections.items():
            with connect(1) as a, connect(2) as b, connect(3) as c:
                a("FLUSHALL")
                seen[name] = list(situation(a, b, c))
        if any(seen["skein"] != theirs for theirs in seen.values()):
            yield situation.__name__, f"FAULT: {situation.__doc__}" + "".join(
                f"\n  {name:6.6} {results!r:.800}" for name, results in seen.items())


def await_map(servers):
    """A split would abort a WATCH, and a node counts as settled before it has a map."""
    until(lambda: re.search(rb"settled:1\s+policy_partitions:[1-9]", servers.client()("SKEIN", "PARTITIONS")),
          "the map has settled")


def main():
    seed = int(sys.argv[2]) if len(sys.argv) > 2 else 1
    count = int(sys.argv[3]) if len(sys.argv) > 3 else 3000
    flags, reports = sys.argv[4:], {}
    with Servers(sys.argv[1], 1, *flags) as servers:
        if "--partitions" in flags:
            await_map(servers)
        sides = [Side("skein", servers, 1, seed % 2 == 0, not flags)]
        for number, (name, version) in enumerate(PACKAGES.items(), 200):
            made = subprocess.run([TOOLS / "conda-env", f"{name}={version}"], stdout=subprocess.PIPE, text=True)
            if made.returncode != 0:
                return made.returncode
            servers.start_redis(f"{made.stdout.strip()}/{name}", "--hz", 200, number=number, name=name)
            sides.append(Side(name, servers, number, seed % 2 == 0, not flags))
        for kind, report in compare(random.Random(seed), count, sides[0], sides[1:]):
            reports.setdefault(kind, []).append(report)
        for side in sides[1:]:
            if side.listener:  # PUBLISH would count it
                side.listener.close()
        with Servers(sys.argv[1], 3, "--partitions", 4, "--shards", 1) as cluster:
            await_map(cluster)
            peers = {name: lambda _, at=number: servers.client(at) for number, name in enumerate(PACKAGES, 200)}
            for kind, report in compare_situations({"skein": cluster.client, **peers}):
                reports[kind] = [report]
    for kind in sorted(reports):
        print(*sorted(reports[kind], key=len)[:int(os.environ.get("SHOWN", 2))], sep="\n")
    print(f"{count} calls of seed {seed}: {sum(map(len, reports.values()))} differ")
    return 1 if reports else 0


sys.exit(main())
