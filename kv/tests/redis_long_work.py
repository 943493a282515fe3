#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: long work of every kind keeps to its limit, and the cluster serves afterwards.

    kv/tests/redis_long_work.py SKEIN [--elections] [--partitions COUNT]

With --elections the nodes have the default election timeout, and the work must cost no election.
That needs a machine that is not overloaded.
"""
import sys
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "tests"))
from harness import Error, Servers, until

LARGE = "local s = ('1'):rep(30000000) "
LOOP, BREAK = "while true do ", "do break end "  # Lua compiles this in quadratic time
RUNAWAYS = (
    ("EVAL_RO", 'local i, s = 0 while true do i = i + 1 s = i / 7 .. "" end'),
    ("EVAL_RO", LARGE + "local t = s .. 'x' coroutine.wrap(function() while s < t do end end)()"),
    ("EVAL_RO", "local f, a, b = table.foreach, {}, {} "
                "for i = 1, 60 do a, b = {[a] = f, [b] = f}, {[a] = f, [b] = f} end f(a, f)"),
    ("EVAL_RO", f"for i = 1, 1e9 do loadstring('{LOOP}' .. ('{BREAK}'):rep(75000) .. 'end') end"),
    ("EVAL_RO", LARGE + "local t = {} for i = 1, 7000 do t[i] = s end return math.max(unpack(t))"),
    ("EVAL", LARGE + "while true do tonumber(s) end"),
    ("EVAL", "while true do redis.call('lcs', KEYS[1], KEYS[1], 'len') end"),
)


def terms(servers):
    """Returns the root's terms, and the number of campaigns in any partition."""
    logs = [Path(f"{servers.dir}/{node}.log").read_text() for node in (1, 2, 3)]
    return [servers.client(node).field("term") for node in (1, 2, 3)], "".join(logs).count(" candidate ")


def settled(servers):
    """Leaders move for a while after a split."""
    before = terms(servers)
    time.sleep(3)
    return terms(servers) == before and before


def main():
    counts_elections = sys.argv[2:3] == ["--elections"]
    flags = sys.argv[3:] if counts_elections else ["--election-ticks", 100, *sys.argv[2:]]
    with Servers(sys.argv[1], 3, "--shards", "1", *flags) as servers:
        client = servers.client(servers.leading() % 3 + 1)
        until(lambda: client("SADD", "set", *range(100)) == 0, "sets can be written")
        client("SET", "text", "ab" * 1000)
        if "--partitions" in sys.argv:
            until(lambda: client.field("partitions") == sys.argv[-1], "the keys are partitioned")
        before = counts_elections and until(lambda: settled(servers), "the leaders stay")
        for name, script in RUNAWAYS:
            reply = client(name, script, 1, "text")
            assert isinstance(reply, Error) and "the script was stopped" in reply, reply
            assert not counts_elections or terms(servers) == before, (name, script)

        assert len(client("SCRIPT", "LOAD", LOOP + BREAK * 75000 + "end")) == 40

        # Each of these is quick enough to go unannounced.
        crowd = [servers.client(1) for _ in range(40)]
        for other in crowd:
            other.send(("EVAL_RO", "for i = 1, 100000 do local s = i / 7 .. '' end return 1", 0))
        assert [other.read() for other in crowd] == [1] * 40
        lcs = ("LCS", "text", "text", "LEN")
        client.send(*[lcs] * 12, ("PING",), *[lcs] * 12, ("INCR", "text"))
        assert [client.read() for _ in range(26)].count(2000) == 24
        client.send(("MULTI",), *[lcs] * 12, ("EVAL", "return 7", 1, "text"), ("EXEC",))
        reply = [client.read() for _ in range(15)][-1]
        assert reply == [2000] * 12 + [7], reply
        assert len(client("SRANDMEMBER", "set", -200_000)) == 200_000
        assert not counts_elections or terms(servers) == before
        servers.await_serving(1, 2, 3)
    print("ok")


if __name__ == "__main__":
    main()
