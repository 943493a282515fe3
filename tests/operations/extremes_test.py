#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: no request ends a node that has a memory limit. Three nodes of 300 MB take seeded random
commands, pipelines, transactions and scripts with extreme sizes, offsets and counts, also from many
clients at once. Meanwhile an ordinary client's writes succeed unless --maxmemory is reached, and
all of them are there after the nodes were killed.

DURATION and SEED in the environment choose the length and the requests."""

import collections
import contextlib
import itertools
import os
import pathlib
import random
import re
import select
import sys
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Client, encode, enter_namespaces, until
from nodes import main, system

SECONDS = float(os.environ.get("DURATION", 10))
SEED = int(os.environ.get("SEED", 1))
NODES = (1, 2, 3)
MB = 1000 * 1000
LIMIT_BYTES = 307_200_000
INTEGERS = (0, 1, -1, 100, 5000, 10**6, 10**8, 2**31 - 1, 2**32, 2**63 - 1, -5000, -(10**6), -(10**8), -(2**63) + 1)
SIZES = (1, 1000, 100_000, MB, MB, 4 * MB, 12 * MB, 19 * MB)

# A word that begins with a capital S, L, E, H, Z, X or G and a colon is one of a few keys of that
# type, and K: is any of them. The other capitals are: D a key of its own, N an extreme number, O an
# offset in bytes, B one in bits, V a value, and W a pattern of keys. What follows * is repeated.
GROWING = """
set S: V | set D V | append S: V | setrange S: O x | setrange D O x | setbit S: B 1 | setbit D B 1
bitfield D set u8 B 1 | bitfield S: incrby i64 B N | bitop or D S: S: | bitop not D S: | bitop one D S: S: S:
copy K: D | copy K: D | copy S: S: replace | rename S: D | move K: 2 | expire K: 1000 | persist K: | getex S: ex 1000
getset S: V | set S: x get | getdel S: | mset * D x | rpush L: V | rpush L: * I | lset L: 0 V | lmove L: D left left
hset H: I V | hset H: * U x | hexpire H: 1000 fields 1 I | sadd E: V | sadd E: * U | zadd Z: 1 V | zadd Z: * I U
xadd X: ** f V | xadd X: ** * f x | xgroup create X: D 0 | xgroup create X: g 0 | xgroup setid X: g 0
xreadgroup group g V streams X: > | xautoclaim X: g V 0 0 count 8000 justid
xreadgroup group g c streams X: > | geoadd G: * 13.3 38.1 U | pfadd D * U | pfmerge D D
sunionstore D E: E: E: | sunionstore D * E: | sinterstore D E: E: | sdiffstore D E: D | zunionstore D 3 Z: Z: E: | zinterstore D 2 Z: Z:
zdiffstore D 1 Z: | zrangestore D Z: 0 -1 | geosearchstore D G: fromlonlat 13 38 byradius 1000 km
georadius G: 13 38 1000 km store D | sort L: by W alpha limit 0 10 | sort L: by nosort get W store D
sort L: alpha get W get W store D | sort E: alpha store D | bitop xor D * S: | restore D 0 BOMB | publish news V
"""
OTHERS = """
get S: | mget * S: | getrange S: N N | bitcount S: N N | bitpos S: 0 N | lcs S: S: | lcs w:1 w:2 idx | dump K:
lrange L: N N | lrange L: 0 -1 | lpop L: N | lpos L: 1 count N | ltrim L: N N | lrem L: N 1 | lmpop 1 L: left count N
hgetall H: | hrandfield H: N withvalues | hscan H: 0 count N | hmget H: * I | smembers E: | srandmember E: N | spop E: N
sunion E: E: E: | sunion * E: | sinter * E: | sinter E: E: | zunion 2 Z: Z: withscores | zrandmember Z: N withscores | zrange Z: N N | zpopmin Z: N
xrange X: - + count N | xinfo stream X: full count N | xautoclaim X: g d 0 0 count N | xpending X: g - + N
geosearch G: fromlonlat 13 38 byradius 1000 km asc withcoord | sort_ro L: by W alpha | sort_ro L: by nosort get W
sort E: alpha | keys ** | scan 0 count N | exists * K: | del K: | del * D | memory usage K: samples N | echo V
"""
SCRIPTS = (
    "for i = 1, 200 do redis.call('setrange', KEYS[1] .. i, ARGV[1], 'x') end",
    "for i = 1, 200 do redis.pcall('copy', KEYS[2], KEYS[1] .. i) end",
    "for i = 1, 200 do redis.call('set', KEYS[1] .. i, string.rep('x', ARGV[1])) end",
    "for i = 1, 200 do redis.call('set', KEYS[1], '') redis.call('setrange', KEYS[1], ARGV[1], 'x') end",
    "local all = {} for i = 1, 200 do all[i] = redis.call('get', KEYS[2]) end return all",
    "local all = {} for i = 1, 200 do all[i] = string.rep('x', ARGV[1]) .. i end return cjson.encode(all)",
    "return coroutine.wrap(function() local s = 'x' while true do s = s .. s end end)()",
)


def templates(text):
    return [one.split() for line in text.split("\n") for one in line.split("|") if one.strip()]


def crc64(data):
    crc = 0
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x95AC9329AC4BC9B5 if crc & 1 else 0)
    return crc


def make_bomb():
    """The DUMP of a list whose compressed elements expand to 88 times their size."""
    packed = b"\0x" + b"\xe0\xff\0" * 1000
    element = b"\xc3\x80" + len(packed).to_bytes(4, "big") + b"\x80" + (1 + 264 * 1000).to_bytes(4, "big") + packed
    body = b"\x01\x40\x64" + element * 100 + b"\x09\0"
    return body + crc64(body).to_bytes(8, "little")


BOMB = make_bomb()


class Requests:
    """Draws commands. With a tag all keys of a request are in one partition."""

    def __init__(self, seed):
        self.random = random.Random(seed)
        self.tag = ""

    def word(self, word):
        pick = self.random.choice
        if word == "K:":
            word = pick("SLEHZXG") + ":"
        if word[0].isupper() and word[1:] == ":":
            return f"{self.tag}{word}{self.random.randrange(8 if word == 'S:' else 2)}"
        draw = {
            "D": lambda: f"{self.tag}d:{self.random.randrange(300)}",
            "N": lambda: pick(INTEGERS),
            "O": lambda: pick(SIZES + INTEGERS[:9]),
            "B": lambda: 8 * pick(SIZES + INTEGERS[:9]),
            "V": lambda: bytes([self.random.randrange(256)]) * pick(SIZES),
            "W": lambda: f"{self.tag}S:*",
            "I": lambda: self.random.randrange(8),
            "U": lambda: self.random.getrandbits(40),
            "BOMB": lambda: BOMB,
            "**": lambda: "*",
        }
        return draw[word]() if word in draw else word

    def command(self, template):
        if "*" not in template:
            return [self.word(word) for word in template]
        at = template.index("*")
        words = template[:at] + template[at + 1 :] * self.random.choice((1, 100, 5000, 30000))
        return [self.word(word) for word in words]

    def script(self):
        keys = [self.word("D"), self.word("S:")]
        return ["eval", self.random.choice(SCRIPTS), 2, *keys, self.random.choice(SIZES)]

    def some(self, count):
        """Mostly of one kind, so that their needs add up. Their own size stays below 30 MB."""
        kinds = self.random.sample(self.random.choice((GROWING_TEMPLATES,) * 2 + (OTHER_TEMPLATES,)), 2)
        size = 0
        for _ in range(count):
            data = encode(self.command(kinds[self.random.random() < 0.1]))
            size += len(data) * (20 if len(data) < MB else 1)
            yield data
            if size > 10 * MB:
                return


GROWING_TEMPLATES, OTHER_TEMPLATES = templates(GROWING), templates(OTHERS)


class Flooder(Client):
    """Sends bytes, and does not parse the replies, which may be huge."""

    def __init__(self, nodes, n):
        super().__init__(nodes.base + n)

    def send(self, data):
        """A node may drop a client for which it has no memory."""
        with contextlib.suppress(OSError):
            self.socket.sendall(data + b"ECHO the-end\r\n")

    def drain(self):
        """The first bytes of the replies."""
        head = tail = b""
        with contextlib.suppress(OSError):
            while not tail.endswith(b"the-end\r\n") and (data := self.socket.recv(1 << 20)):
                head += data[: max(0, 8000 - len(head))]
                tail = tail[-16:] + data[-16:]
        return head


class Storm:
    def __init__(self, nodes):
        self.nodes, self.counts, self.recent = nodes, collections.Counter(), collections.deque(maxlen=12)
        self.is_over = threading.Event()

    def exchange(self, draw, kind, payloads):
        """Each payload has a client of its own, and no reply is read before all are sent."""
        self.recent.append((time.strftime("%X"), kind, len(payloads), len(payloads[0]), payloads[0][:110]))
        with contextlib.ExitStack() as stack:
            clients = [stack.enter_context(Flooder(self.nodes, draw.random.choice(NODES))) for _ in payloads]
            senders = [threading.Thread(target=c.send, args=(p,)) for c, p in zip(clients, payloads)]
            for sender in senders:
                sender.start()
            for client, sender in zip(clients, senders):
                replies = client.drain()
                sender.join()
                self.counts[kind] += 1
                for word in (b"OOM the command needs", b"OOM command not", b"DISKFAILED", b"-BUSY", b"-UNKNOWN"):
                    self.counts[word.decode()] += word in replies

    def publish_to_slow_readers(self, draw):
        with contextlib.ExitStack() as stack:
            for _ in range(90):
                client = stack.enter_context(Flooder(self.nodes, draw.random.choice(NODES)))
                client.socket.sendall(b"SUBSCRIBE news\r\n")
                client.socket.recv(100)
            self.exchange(draw, "publish", [encode(["publish", "news", draw.word("V")]) * 2])

    def step(self, draw):
        draw.tag = draw.random.choice(("", "{t}"))
        count, choice = draw.random.choice((2, 10, 100, 300)), draw.random.randrange(100)
        if choice < 30:
            self.exchange(draw, "command", list(draw.some(1)))
        elif choice < 45:
            self.exchange(draw, "pipeline", [b"".join(draw.some(count))])
        elif choice < 65:
            self.exchange(draw, "multi", [b"MULTI\r\n" + b"".join(draw.some(count)) + b"EXEC\r\n"])
        elif choice < 73:
            self.exchange(draw, "script", [encode(draw.script()) for _ in range(draw.random.choice((1, 1, 5)))])
        elif choice < 85:
            self.exchange(draw, "burst", (list(draw.some(30)) * 10)[:30])
        elif choice < 87:
            self.publish_to_slow_readers(draw)
        elif choice < 91:
            self.exchange(draw, "flush", [b"FLUSHDB\r\nSELECT 2\r\nFLUSHDB\r\n"])
        else:
            self.exchange(draw, "delete", [encode(["del", *(f"{t}d:{i}" for i in range(300) for t in ("", "{t}"))])])
            self.exchange(draw, "prepare", [b"".join(encode(draw.command(one)) for one in PREPARATIONS)])

    def rage(self, seed):
        draw = Requests(seed)
        while not self.is_over.is_set():
            with contextlib.suppress(OSError):  # the test itself notices a node that has ended
                self.step(draw)


PREPARATIONS = templates(
    "setrange S: O x | setrange w:1 5000 x | setrange w:2 5000 y | rpush L: * I | sadd E: * U | zadd Z: * I U"
)


def check_running(nodes):
    ended = {n: process.returncode for n, process in nodes.processes.items() if process.poll() is not None}
    assert not ended, f"nodes have ended: {ended}"


def show_crashes(nodes, flags):
    """A node names the frames of its crash when it starts again."""
    for n in [n for n, process in nodes.processes.items() if process.poll() is not None]:
        print(f"node {n} has ended after:", *re.findall(r".*(?:Z error |^skein).*", nodes.log(n), re.M)[-8:], sep="\n")
        process = nodes.start(n, *flags)
        with contextlib.suppress(AssertionError):
            until(lambda n=n, p=process: "process crashed" in nodes.log(n) or p.poll() is not None, "the report", 30)
        print(f"node {n}:", *re.findall(r".*process crashed.*", nodes.log(n)), sep="\n")


def write_ordinary(nodes, number):
    """True once it is acknowledged. False if it was refused, which only --maxmemory excuses."""

    def is_decided():
        check_running(nodes)
        try:
            reply = nodes.pipeline(NODES[number % 3], ["SELECT 1", f"SET ordinary:{number} {number}"])[1]
        except OSError:
            return None
        assert reply.startswith(("+OK", "-OOM", "-NOLEADER", "-UNKNOWN", "-BUSY", "-TRYAGAIN")), reply
        return reply if reply.startswith(("+OK", "-OOM")) else None

    reply = until(is_decided, "an ordinary write is answered", 180)
    assert reply == "+OK" or any("memory is short" in nodes.log(n) for n in NODES), reply
    return reply == "+OK"


def check_peaks(nodes):
    for n in NODES:
        peak_bytes = int(nodes.memory_mib(n, "VmHWM") * 2**20)
        print(f"node {n} took at most {peak_bytes // MB} MB")
        assert peak_bytes < LIMIT_BYTES


def weather(nodes, *flags, is_enforced=True):
    limits = [f"--data={LIMIT_BYTES}"] if is_enforced else []

    def start():
        for n in NODES:
            nodes.start(n, "--election-ticks", 100, *flags, wrap=["prlimit", *limits, "--core=0"])
        for n in NODES:
            until(lambda n=n: check_running(nodes) or nodes.ask(n, "del", "x") == 0, f"node {n} serves", 300)

    nodes.members = nodes.peers(*NODES)
    start()
    storm, acknowledged, refused_count = Storm(nodes), [], 0
    threads = [threading.Thread(target=storm.rage, args=(SEED * 10 + i,), daemon=True) for i in range(3)]
    for thread in threads:
        thread.start()
    end = time.monotonic() + SECONDS
    try:
        for number in itertools.count():
            if time.monotonic() > end:
                storm.is_over.set()
            if not any(thread.is_alive() for thread in threads):
                break
            if write_ordinary(nodes, number):
                acknowledged.append(number)
            else:
                refused_count += 1
            time.sleep(0.05)
        assert storm.is_over.is_set() and not storm.counts["DISKFAILED"]
        if not is_enforced:
            check_peaks(nodes)
        for process in nodes.processes.values():
            process.kill()
            process.wait()
        start()
        found = nodes.pipeline(1, ["SELECT 1", *(f"EXISTS ordinary:{number}" for number in acknowledged)])[1:]
        assert found == [":1"] * len(acknowledged), collections.Counter(found)
        until(lambda: check_running(nodes) or nodes.ask(1, "flushall") == "OK", "the data is gone")
        until(lambda: write_ordinary(nodes, 0), "there is room again")
        until(lambda: nodes.ask(2, "setbit", "large", 10**8, 1) == 0, "also for large writes")
    except BaseException:
        print(f"SEED={SEED} DURATION={SECONDS}; the last requests:", *storm.recent, sep="\n")
        storm.is_over.set()
        show_crashes(nodes, flags)
        raise
    finally:
        storm.is_over.set()
        print(f"{len(acknowledged)} ordinary writes, {refused_count} refused;", dict(storm.counts), flush=True)


def plain(nodes):
    weather(nodes, "--shards", 1)


def partitions(nodes):
    weather(nodes, "--shards", 2, "--partitions", 4)


def lmdb(nodes):
    weather(nodes, "--shards", 1, "--store", "lmdb")


def crowd(nodes):
    """Each blocked client has stacks, which the limit counts although they are hardly touched."""
    nodes.start(1, "--shards", 1, wrap=["prlimit", "--data=150000000", "--core=0"])
    nodes.await_serving(1)
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(Flooder(nodes, 1)) for _ in range(900)]
        for client in clients:
            client.send(b"BLPOP queue 0\r\n")
        refused = select.poll()
        for client in clients:
            refused.register(client.socket, select.POLLIN)
        until(lambda: check_running(nodes) or refused.poll(0), "a client finds no memory")
    until(lambda: check_running(nodes) or nodes.ask(1, "set", "k", "v") == "OK", "the node serves again")


def costly(nodes):
    """A short transaction that would take hours is discarded, also if it first makes its own large
    key or spans partitions. Many commands that only could be slow are applied."""
    nodes.start(1, "--shards", 1, "--partitions", 2, "--command-timeout-ms", 20000)
    nodes.await_serving(1)
    until(lambda: nodes.info(1).get("partitions") == "2", "there are two partitions")
    members = range(20_000)

    def transact(*commands):
        with Flooder(nodes, 1) as client, client.socket.makefile("rb") as replies:
            client.send(b"".join(encode(words) for words in [["multi"], *commands, ["exec"]]))
            return [replies.readline().decode() for _ in range(len(commands) + 2)][-1]

    unions = [["sadd", "{a}set", *members]] + [["sunionstore", "{a}out", "{a}set"]] * 50_000
    until(lambda: "longer than a script may" in transact(*unions), "it is discarded")
    until(lambda: "too long" in transact(["set", "{b}mark", 1], *unions), "it is refused at LOCK")
    assert nodes.ask(1, "exists", "{a}set", "{a}out", "{b}mark") == 0

    assert nodes.ask(1, "rpush", "{a}list", *members) == 20000
    assert transact(*(["lrem", "{a}list", 1, i] for i in range(500))) == "*500\r\n"
    assert transact(["set", "{b}mark", 1], *(["lrem", "{a}list", 1, i] for i in range(500, 1000))) == "*501\r\n"
    assert nodes.pipeline(1, [f"LREM {{a}}list 1 {i}" for i in range(1000, 1500)]) == [":1"] * 500
    assert nodes.ask(1, "llen", "{a}list") == 18500


def cgroup(nodes):
    """In a cgroup no allocation fails, and the kernel kills the process instead. These nodes only
    read such a limit, from files in the test's own mounts, and must keep within it by themselves."""
    system("mount -t tmpfs none /sys/fs/cgroup")
    os.mkdir("/sys/fs/cgroup/memory")
    for name in ("memory.max", "memory/memory.limit_in_bytes"):
        with open(f"/sys/fs/cgroup/{name}", "w") as file:
            file.write(f"{LIMIT_BYTES}\n")
    weather(nodes, "--shards", 2, "--partitions", 4, is_enforced=False)


if "cgroup" in (sys.argv[2:] or ["cgroup"]):
    enter_namespaces()
main(plain, partitions, lmdb, crowd, costly, cgroup)
