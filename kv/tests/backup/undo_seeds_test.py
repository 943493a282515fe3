#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: after any mistake among other clients' writes, skein undo --exact puts back just its keys.

    undo_seeds_test.py SKEIN FIRST COUNT

The model reads every key before and after each wrong write, and so knows nothing of what a command does. A seed
makes either one wrong write, which it names by its ID, or a mass of them, which undo must find by itself. Meanwhile
other keys are written, expire and are evicted. The store has three databases, and a seed's hundred decides whether
it has partitions, Raft groups or neither.
"""
import itertools
import json
import os
import pathlib
import random
import re
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness import until
from harness.resp import Error
from harness.store import Store

SKEIN, FIRST, COUNT = os.path.abspath(sys.argv[1]), int(sys.argv[2]), int(sys.argv[3])
SHAPES = [["--partitions", 4, "--replicas", 1], ["--groups", 2],
          ["--partitions", 3, "--replicas", 1, "--unordered-pipelines"], []]
DBS, MASS_COUNT, FAR = (0, 1, 2), 300, 10**6

# A word such as S2 stands for a key of that type, and NEW for one that does not exist.
FILLS = {
    "S": ["SET S 10"], "L": ["RPUSH L c a b a"], "T": ["SADD T a b c OWN"], "Z": ["ZADD Z 0 a 0 b 0 c 0 OWN"],
    "H": ["HSET H a 1 b 2 c 3", f"HEXPIRE H {FAR} FIELDS 1 c"], "P": ["PFADD P OWN"], "G": ["GEOADD G 13 38 a 15 37 b"],
    "X": ["XADD X 1-1 f v", "XADD X 2-1 f v", "XADD X 3-1 f v", "XGROUP CREATE X g 0",
          "XREADGROUP GROUP g c COUNT 2 STREAMS X >"]}
MISTAKES = [text.strip() for text in f"""
    APPEND S1 x; BITFIELD S1 SET u8 0 7; BITOP NOT S1 S2; BLMOVE L1 L2 LEFT RIGHT 1; BLMPOP 1 1 L1 LEFT COUNT 9;
    BLPOP L1 1; BRPOP L1 1; BRPOPLPUSH L1 L2 1; BZMPOP 1 1 Z1 MIN; BZPOPMAX Z1 1; BZPOPMIN Z1 1; COPY L1 S1 REPLACE;
    COPY H1 S1 DB OTHER REPLACE; DECR S1; DECRBY S1 3; DEL S1 L1 H1 X1 Z2; DELEX S1 IFEQ 10; DELIFEQ S1 10;
    EVAL SCRIPT 3 S1 L1 NEW; EVALSHA SHA 3 S2 H1 NEW; FCALL wrong 2 S1 T1; EXPIRE H1 0; EXPIRE X1 500; EXPIREAT Z1 1;
    FLUSHALL; FLUSHDB; GEOADD G1 1 1 a; GEORADIUS G1 15 37 1 km STORE Z1; GEORADIUSBYMEMBER G1 a 1 km STORE S1;
    GEOSEARCHSTORE G2 G1 FROMMEMBER a BYRADIUS 1 km; GETDEL S1; GETEX S1 PX 20; GETSET S1 x; HDEL H1 a b c;
    HEXPIRE H1 500 FIELDS 1 a; HEXPIREAT H1 1 FIELDS 1 a; HGETDEL H1 FIELDS 1 b; HGETEX H1 PERSIST FIELDS 1 c;
    HINCRBY H1 a 1; HINCRBYFLOAT H1 a 0.5; HMSET H1 a x; HPERSIST H1 FIELDS 1 c; HPEXPIRE H1 20 FIELDS 2 a b;
    HPEXPIREAT H1 1 FIELDS 1 c; HSET H1 d 4; HSETEX H1 EX 500 FIELDS 1 a x; HSETNX H1 d 4; INCR S1; INCRBY S1 2;
    INCRBYFLOAT S1 0.5; INCREX S1; LINSERT L1 BEFORE b x; LMOVE L1 NEW LEFT LEFT; LMPOP 1 L1 RIGHT; LPOP L1 4;
    LPUSH L1 x; LPUSHX L1 x; LREM L1 0 a; LSET L1 1 x; LTRIM L1 1 0; MOVE H1 9; MSET S1 x L1 x NEW x;
    MSETEX 2 S1 x T1 x PX 20; MSETNX NEW x; PERSIST S1; PEXPIRE L1 20; PEXPIREAT T1 1; PFADD P1 x y; PFMERGE P1 P2;
    PSETEX S1 20 x; RENAME X1 S1; RENAMENX Z1 NEW; RESTORE L1 0 PAYLOAD REPLACE; RPOP L1; RPOPLPUSH L1 L2; RPUSH L1 x;
    RPUSHX L1 x; SADD T1 x; SDIFFSTORE T1 T1 T2; SET H1 x; SET S1 x KEEPTTL; SETBIT S1 99 1; SETEX Z1 500 x;
    SETNX NEW x; SETRANGE S1 1 xyz; SINTERSTORE T1 T2 NEW; SMOVE T1 T2 a; SORT L1 ALPHA STORE L2; SPOP T1 2; SREM T1 a;
    SUNIONSTORE S1 T1 T2; SWAPDB DB OTHER; UNLINK T1 P1; XACK X1 g 1-1; XACKDEL X1 g IDS 1 1-1; XADD X1 * f w;
    XAUTOCLAIM X1 g d 0 0; XCFGSET X1 IDMP-MAXSIZE 7; XCLAIM X1 g d 0 1-1; XDEL X1 2-1; XDELEX X1 IDS 1 3-1;
    XGROUP DESTROY X1 g; XIDMPRECORD X1 p i 1-1; XNACK X1 g FAIL IDS 1 1-1; XREADGROUP GROUP g d STREAMS X1 >;
    XSETID X1 9-9; XTRIM X1 MAXLEN 0; ZADD Z1 5 a; ZDIFFSTORE Z1 2 Z1 Z2; ZINCRBY Z1 1 a; ZINTERSTORE Z1 2 Z1 Z2;
    ZMPOP 1 Z1 MAX COUNT 9; ZPOPMAX Z1; ZPOPMIN Z1; ZRANGESTORE Z1 Z2 0 0; ZREM Z1 a; ZREMRANGEBYLEX Z1 - [b;
    ZREMRANGEBYRANK Z1 0 1; ZREMRANGEBYSCORE Z1 0 0; ZUNIONSTORE Z1 2 Z1 Z2;
    MULTI, DEL L1, RPUSH L1 x, INCR S2, EXPIRE T1 {FAR // 2}, EXEC; MULTI, SET NEW x, FLUSHDB, SET S1 x, EXEC
    """.split(";")]
MASSES = ["DEL K", "UNLINK K", "GETDEL K", "SET K wrong", "EXPIRE K 0", "EXPIRE K 500", "PEXPIRE K 20", "INCRBY K 5",
          "APPEND K x", "SETEX K 500 wrong", "MOVE K 9", "EVAL SCRIPT 1 K"]
SCRIPT = "for i, key in ipairs(KEYS) do if i == 2 then redis.call('DEL', key) else redis.call('SET', key, 'x') end end"
LIBRARY = f"#!lua name=mistakes\nredis.register_function('wrong', function(KEYS) {SCRIPT} end)"
LEFT_OUT = {"function", "publish", "spublish", "restore-asking"}  # they change no key, or are RESTORE


class World:
    def __init__(self, store, clients):
        self.store, self.clients = store, clients
        self.events = store.client(1)
        self.events("PSUBSCRIBE", "__keyevent@*__:evicted")
        self.serials, self.evicted_total = itertools.count(), 0
        admin = clients[0]
        admin("FUNCTION", "LOAD", LIBRARY)
        admin("SET", "sample", "restored")
        self.words = {"SCRIPT": SCRIPT, "SHA": admin("SCRIPT", "LOAD", SCRIPT), "PAYLOAD": admin("DUMP", "sample")}
        writes = {one[0] for one in admin("COMMAND") if "write" in one[2]}
        missing = writes - LEFT_OUT - {text.split()[0].lower() for text in MISTAKES}
        assert not missing, f"add a mistake for each of {missing}"

    def send(self, db, commands):
        replies = self.clients[db].pipeline(commands)
        assert not any(isinstance(reply, Error) for reply in replies), (commands, replies)
        return replies

    def read(self, keys):
        """The value and the expiry of those that exist."""
        state = {}
        for db, client in self.clients.items():
            names = [name for one, name in keys if one == db]
            replies = client.pipeline([[word, name] for name in names for word in ("DUMP", "PEXPIRETIME")])
            state |= {(db, name): pair for name, pair in zip(names, zip(replies[::2], replies[1::2]))
                      if pair[0] is not None and pair[1] != -2}
        return state

    def take_evicted(self):
        self.events.send(["PING"])
        evicted = set()
        while (message := self.events.read())[0] == "pmessage":
            evicted.add((int(re.search(r"\d+", message[2])[0]), message[3]))
        self.evicted_total += len(evicted)
        return evicted

    def fill_cache(self, count):
        """These keys have the nearest expiries, so they are the usual victims."""
        self.send(3, [["SET", f"cache:{next(self.serials)}", "c" * 4000, "EX", 1000] for _ in range(count)])


class Seed:
    def __init__(self, world, seed):
        self.world, self.draw, self.seed = world, random.Random(seed), seed
        self.db = self.draw.choice(DBS)
        self.keys = [(db, f"{kind}:{n}") for db in DBS for kind in [*FILLS, "job"] for n in (1, 2)]
        self.keys += [(db, "NEW") for db in DBS] + [(9, "H:1")]
        self.old, self.created, self.text = {}, set(), ""

    def words_of(self, text, **more):
        words = self.world.words | {"DB": self.db, "OTHER": (self.db + 1) % len(DBS)} | more
        text = text.replace(" DB OTHER REPLACE", " db OTHER REPLACE")
        return [words.get(word, re.sub(r"^([A-Z])(\d)$", r"\1:\2", word)) for word in text.split()]

    def fill(self):
        self.world.send(0, ["FLUSHALL"])
        for db in DBS:
            commands = [self.words_of(text, **{kind: f"{kind}:{n}", "OWN": f"{db}.{n}"})
                        for kind, texts in FILLS.items() for n in (1, 2) for text in texts]
            commands += [["EXPIRE", name, FAR] for one, name in self.keys if one == db and self.draw.random() < 0.3]
            self.world.send(db, commands)
        self.world.fill_cache(100)

    def write_others(self, keys, count):
        """**Returns** the keys that were written, which includes a deletion that finds nothing."""
        written = set()
        for db, name in self.draw.sample(keys, count):
            # The log does not name clients, so a write that looks like a mass mistake's would be part of it.
            deletion = "UNLINK" if self.text.startswith("DEL") else "DEL"
            command = self.draw.choice([["MSET", name, f"right{next(self.world.serials)}"], [deletion, name]])
            self.world.send(db, [command, f"SET {{{name}}}logged 1 PX 1"])  # alone, such a deletion may not be logged
            written.add((db, name))
        self.world.fill_cache(self.draw.randrange(8))
        return written

    def note(self, keys, commands):
        """Makes a wrong write, and records what it has changed."""
        before = self.world.read(keys)
        self.world.send(self.db, commands)
        after = self.world.read(keys)
        self.old |= {key: value for key, value in before.items() if after.get(key) != value}
        self.created |= after.keys() - before.keys()

    def make_one_mistake(self):
        self.text = MISTAKES[self.seed * 37 % len(MISTAKES)]
        commands = [self.words_of(text) for text in self.text.split(",")]
        time.sleep(0.002)  # so that it is the last write in the order of time
        self.note(self.keys, commands)
        listed = json.loads(self.run("history", "list", "--json", "--limit", 500).stdout)["writes"]
        return ["--at", "before " + [write for write in listed if write["command"] != "EVICT"][-1]["id"]]

    def make_mass_mistake(self):
        self.text = self.draw.choice(MASSES)
        users = [(self.db, f"user:{n}") for n in range(MASS_COUNT)]
        self.world.send(self.db, [["SET", name, n] for n, (_, name) in enumerate(users)])
        moved = [(9, name) for _, name in users if "MOVE" in self.text]
        before, others = self.world.read(users), [key for key in self.keys if "job" in key[1]]
        # One pipeline, so that a busy machine cannot make two mistakes of it. The others' writes are in between.
        commands = [self.words_of(self.text, K=name) for _, name in users]
        for _ in range(6):
            commands.insert(self.draw.randrange(MASS_COUNT), [self.draw.choice(["INCR", "DEL"]), "job:1"])
        self.world.send(self.db, ["MSET job:1 0"])
        self.world.send(self.db, commands)
        self.write_others(others, 2)
        self.keys += users + moved
        self.old, self.created = before, set(moved)
        return []

    def run(self, *words, **options):
        return self.world.store.run(*words, "--connect", self.world.store.address(1), **options)

    def check(self):
        world = self.world
        self.fill()
        world.store.api(1, "DELETE", "history")
        until(lambda: world.store.api(1, "GET", "history")["from_ms"], "the history begins again")
        self.write_others([key for key in self.keys if "job" in key[1]], 3)
        choice = self.make_mass_mistake() if self.seed % 5 == 4 else self.make_one_mistake()
        world.send(3, [["SET", f"brief:{n}", 1, "PX", 10] for n in range(110)])
        if " 20" in self.text:
            time.sleep(0.03)  # the wrong expiry passes
            world.send(3, ["SET tick 1"])
        time.sleep(0.002)  # in the mistake's own millisecond, a deletion that finds nothing may be part of it
        later = self.write_others(self.keys, 4)
        world.fill_cache(self.draw.choice([0, 150]))
        present = world.read(self.keys)
        evicted = world.take_evicted()
        done = self.run("undo", "--exact", "--yes", "--list-kept", *choice, check=False)
        # Only a write that did nothing, as PERSIST may, is not found.
        assert done.returncode == 0 or (not self.old and not self.created and "changed any key" in done.stderr), done
        expected = present | {key: value for key, value in self.old.items() if key not in later}
        found = world.read(self.keys)
        evicted_since = world.take_evicted()
        wrong = {key: (found.get(key), expected.get(key)) for key in self.keys if found.get(key) != expected.get(key)
                 and not (key in evicted_since and key not in found) and not (key in evicted and key not in found)}
        assert not wrong, (wrong, done.stdout)

        def named(label):
            return {(int(db), name) for name, db in re.findall(f'^{label}: "(.*)" in db (\\d+)$', done.stdout, re.M)}
        unsure = evicted | evicted_since | {key for key in named("[a-z ,]+") if key[0] == 3}
        assert named("(?:kept, but differs|left absent)") - unsure == (later & self.old.keys()) - unsure, done.stdout
        assert named("created by the mistake") - unsure == (self.created & present.keys()) - unsure, done.stdout


def run_seeds(shape, seeds):
    flags = ["--shards", 1, "--maxmemory", "1M", "--maxmemory-policy", "volatile-ttl", "--notify-keyspace-events", "Ee"]
    with Store(SKEIN, 1, *flags, *shape) as store:
        if "--partitions" in shape:
            store.settled(condition=lambda map_: len(map_["partitions"]) >= shape[1])
        clients = {db: store.client(1) for db in (*DBS, 3, 9)}
        for db, client in clients.items():
            client("SELECT", db)
        world = World(store, clients)
        for number in seeds:
            seed = Seed(world, number)
            try:
                seed.check()
            except AssertionError:
                print(f"{seed.text}\nreplay it with: {sys.argv[0]} {SKEIN} {number} 1", flush=True)
                raise
        return world.evicted_total


SEEDS = range(FIRST, FIRST + COUNT)
EVICTED = sum(run_seeds(SHAPES[hundred % len(SHAPES)], seeds)
              for hundred, seeds in itertools.groupby(SEEDS, lambda seed: seed // 100))
assert EVICTED > 0 or COUNT < 10, "no key was evicted"
print(f"{COUNT} of {COUNT} seeds, with {EVICTED} evictions")
