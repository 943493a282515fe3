# SPDX-License-Identifier: Apache-2.0
"""The CPU time of single commands on large keys, beside Valkey's."""

import random
import statistics
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path

from . import servers
from .pipelines import LAST_REPLY, encode
from .servers import Server
from .session import Failed, Run, Session, median, number, ratios, spread

TURN_NS, DEPTH_MAX, SHOWN_COUNT = 15e6, 1000, 10
# @ is a random element, and @+ the ninth after it. Commands that are joined by & count as one.
COMMANDS = """
GET word | SET word@ v | GET bits | APPEND tail abcdefgh | SETRANGE bits @ abc | GETRANGE bits @ @+ | INCRBYFLOAT sum 0.25
SETBIT bits @ 1 | BITFIELD bits INCRBY u8 @ 1 | BITCOUNT bits | BITPOS blank 1 | BITOP XOR mixed bits blank
EXPIRE bits 9000@ | RENAME bits moved & RENAME moved bits | PFADD today @ | PFADD page@ visitor | PFCOUNT today
PFCOUNT rare | PFCOUNT today yesterday | PFMERGE week today yesterday
LINDEX list @ | LRANGE list @ @+ | LRANGE list 0 -1 | LSET list @ e@ | LPOS list e@ | LINSERT list AFTER e@ x
LPUSH list x & LREM list 1 x | RPUSH list x & LPOP list | LMOVE list list RIGHT LEFT | SORT numbers LIMIT 0 5
MEMORY USAGE list | COPY list twin REPLACE | DUMP list
HGET hash e@ | HINCRBY hash e@ 2 | HRANDFIELD hash 50 | HSCAN hash 0 COUNT 50 | HGETALL hash
HEXPIRE hash 9000 FIELDS 1 e@ | HDEL hash e@
SISMEMBER set e@ | SADD set new@ | SRANDMEMBER set 50 | SMEMBERS tags | SINTER set tags | SINTER evens thirds
SINTERCARD 2 set evens LIMIT 5 | SDIFF tags set | SUNION evens thirds | SINTERSTORE both evens thirds | SPOP set
ZSCORE board e@ | ZRANK board e@ | ZRANGE board @ @+ | ZRANGEBYSCORE board @ +inf LIMIT 0 5 | ZCOUNT board -inf @
ZRANGE due 0 99 WITHSCORES | ZINCRBY board 2 e@ | ZINTER 2 board tags | ZUNIONSTORE all 2 due tags | ZPOPMAX board
ZREM board e@ | ZREMRANGEBYSCORE board @ @+ | ZREMRANGEBYRANK board 0 49
GEOSEARCH places FROMMEMBER e@ BYRADIUS 3 km ASC COUNT 5 | GEOSEARCH places FROMMEMBER e@ BYBOX 1 1 km WITHCOORD
GEORADIUS places 8.5 47.1 400 m | GEODIST places e@ e0
XRANGE log @ @+ | XPENDING log busy | XPENDING log busy - + 10 w3 | XPENDING log busy IDLE 9000000 - + 10
XINFO CONSUMERS log busy | XAUTOCLAIM log busy w1 0 @ COUNT 10 | XREADGROUP GROUP busy w2 COUNT 10 STREAMS log 0
XREADGROUP GROUP late w COUNT 10 STREAMS log > | XACK log busy @-1 | XADD log * f v
RANDOMKEY | SCAN 0 COUNT 50 | KEYS nothing* | DBSIZE | EVAL return(redis.call('get',KEYS[1])) 1 key@
"""


def data(size: int) -> Iterator[str]:
    collections: list[tuple[str, int, Callable[[int], object]]] = [
        ("PFADD today", 40_000, str), ("PFADD yesterday", 40_000, oct), ("PFADD rare", 250, str),
        ("RPUSH list", size, "e{}".format), ("RPUSH numbers", 1000, lambda n: n * 37 % 1000),
        ("HSET hash", size, "e{0} {0}".format), ("SADD set", size, "e{}".format),
        ("SADD tags", 100, lambda n: f"e{n * 53}"), ("SADD evens", size // 50, lambda n: f"e{2 * n}"),
        ("SADD thirds", size // 50, lambda n: f"e{3 * n}"), ("ZADD board", size, "{0} e{0}".format),
        ("ZADD due", size // 50, lambda n: f"{1.8e9 + n / 3} e{n}"), ("MSET", size, "key{} v".format),
        ("GEOADD places", size, lambda n: f"{8 + n % 700 / 700:.5f} {47 + n // 700 / 700:.5f} e{n}")]
    yield from ("SET word v", "SET bits " + "skein" * 200_000, "SETBIT blank 7999999 1")
    for head, count, element in collections:
        for first in range(0, count, 500):
            yield " ".join([head, *(str(element(n)) for n in range(first, min(first + 500, count)))])
    for first in range(0, size, 500):
        yield f"EVAL for\tn={first},{first + 499}\tdo\tredis.call('xadd',KEYS[1],n..'-1','f',n)end 1 log"
    yield from ("XGROUP CREATE log busy 0", "XGROUP CREATE log late 0")
    yield from (f"XREADGROUP GROUP busy w{n % 8} COUNT 500 STREAMS log >" for n in range(size // 500))


def cpu_ns(server: Server) -> int:
    """The ticks of /proc/PID/stat are too coarse here."""
    time.sleep(0.002)  # a thread's time is added when it stops
    return sum(int(path.read_text().split()[0]) for path in Path(f"/proc/{server.pids()[0]}/task").glob("*/schedstat"))


def run_pipeline(server: Server, commands: list[str]) -> int:
    """Returns the nanoseconds of CPU. Parsing the replies would take far longer than making them."""
    request = b"".join(encode(command.split(" ")) for command in [*commands, "ECHO last"])
    with closing(server.group.client(server.fixed_node or 1)) as client:
        client("PING")
        before, replies = cpu_ns(server), bytearray(b"\r\n")
        client.socket.sendall(request)
        while not replies.endswith(LAST_REPLY):
            if not (received := client.socket.recv(1 << 20)):
                raise Failed(f"{server.name} has closed the connection")
            replies += received
        spent = cpu_ns(server) - before
    if (at := replies.find(b"\r\n-")) >= 0:
        raise Failed(f"{server.name}: {commands[0][:60]}: {bytes(replies[at + 2:at + 100])!r}")
    return spent


def compare(session: Session, setups: dict[str, Server], template: str, size: int) -> dict[str, list[Run]]:
    """Both servers get the same commands, so their data stays equal."""
    draws, depth = {name: random.Random(template) for name in setups}, 1

    def measure(name: str) -> Run:
        numbers = [draws[name].randrange(size - 9) for _ in range(depth)]
        lines = [line for n in numbers for line in template.replace("@+", str(n + 9)).replace("@", str(n)).split(" & ")]
        return {"cpu_us": run_pipeline(setups[name], lines) / depth / 1000}

    while depth < DEPTH_MAX and max(measure(name)["cpu_us"] for name in setups) * 1000 * depth < TURN_NS / 3:
        depth *= 10
    return session.turns(list(setups), measure)


def commands(session: Session) -> None:
    """One node, which logs and syncs every write, runs {count} kinds of commands beside one {peer} that
    writes nothing to disk. Large collections have {size:,} elements and bitmaps 1 MB, and up to 1,000
    commands are pipelined. In the median, Skein needs {middle} times the peer's CPU time. The table has
    the worst ratios; `@` is a random element, and `@+` the ninth after it."""
    size = 1_000_000 if session.form.is_real else 10_000
    templates = [one.strip() for line in COMMANDS.strip().splitlines() for one in line.split("|")]
    with servers.skein(session, 1) as ours, servers.valkey(session, "--appendonly", "no") as peer:
        setups, lines = {"ours": ours, "peer": peer}, list(data(size))
        for server in setups.values():
            for first in range(0, len(lines), 50):
                run_pipeline(server, lines[first:first + 50])
        ours.call("SAVE")  # or a checkpoint would fall into some command's turns
        ours.settle()
        # An older Redis may stand in for Valkey.
        results = {template: compare(session, setups, template, size) for template in templates
                   if isinstance(peer.call("COMMAND", "INFO", template.split()[0])[0], list)}
    costs = {template: ratios(runs["ours"], runs["peer"], "cpu_us") for template, runs in results.items()}
    worst = sorted(costs, key=lambda template: -statistics.median(costs[template]))
    session.result.values.update(count=len(worst), size=size, middle=number(statistics.median(costs[worst[len(worst) // 2]])))
    session.table("command", "Skein, CPU us", peer.name, "ratio").extend(
        [f"`{template}`", *(median(runs, "cpu_us") for runs in results[template].values()), spread(costs[template])]
        for template in worst[:SHOWN_COUNT])
    session.target(f"CPU of the worst command ({worst[0].split()[0]}), to {peer.name}", costs[worst[0]], 5, 2)
