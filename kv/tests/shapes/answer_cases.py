# SPDX-License-Identifier: Apache-2.0
"""Goal: replies that applications rely on are right through any node: durations between writes,
empty transactions, cursors in Lua, the order of replies and messages, the fields of INFO, and
what Redis 7.4 adds."""

from shape import OK, Error, case, until


@case(sampled=True)
def durations(shape):
    client = shape.client(3)
    client("XADD", "s", "1-1", "f", "v")
    client("XGROUP", "CREATE", "s", "g", 0)
    client("XREADGROUP", "GROUP", "g", "c", "STREAMS", "s", ">")
    assert client("SET", "lock", 1, "EX", 1000) == OK
    clock = "local t = redis.call('time') return t[1] * 1000 + t[2] / 1000"
    begun = client("EVAL_RO", clock, 0)
    until(lambda: client("PTTL", "lock") < 999_900, "PTTL falls without a write")
    assert client("EVAL_RO", "return redis.call('pttl', KEYS[1])", 1, "lock") < 999_900
    until(lambda: client("EVAL_RO", clock, 0) > begun, "TIME rises without a write")
    client.send(("MULTI",), ("XPENDING", "s", "g", "-", "+", 1), ("EXEC",))
    assert [client.read() for _ in range(3)][2][0][0][2] >= 100
    assert client("SKEIN", "READ", "FOLLOWER") == OK
    until(lambda: client("PTTL", "lock") < 999_800, "PTTL falls on a follower")


@case(sampled=True)
def short_lives(shape):
    """kv/tests/scenario/server/local/server.txt checks how soon."""
    client = shape.client(1)
    assert client("SET", "brief", 1, "PX", 15) == OK
    until(lambda: client("EXISTS", "brief") == 0, "the key expires")


@case(sampled=True)
def empty_transactions(shape):
    client, other = shape.client(1), shape.client(2)
    for changes, wanted in ((True, ("*", None)), (False, [])):
        assert client("WATCH", "balance") == OK
        if changes:
            other("INCR", "balance")
        assert client("MULTI") == OK
        assert client("EXEC") == wanted
    client("WATCH", "balance")
    assert client("EXEC") == "ERR EXEC without MULTI"


@case(sampled=True)
def cursors(shape):
    client = shape.client(1)
    assert client("SELECT", 1) == OK
    names = [f"m{i}" for i in range(300)]
    client("SADD", "set", *names)
    client("HSET", "hash", *[word for name in names for word in (name, 1)])
    client("ZADD", "zset", *[word for name in names for word in (1, name)])
    client("MSET", *[word for name in names for word in (name, 1)])
    walk = """local cursor, seen = 0, 0
        repeat
            local words = {unpack(ARGV)}
            words[#words + 1] = tostring(cursor)
            local page = redis.call(unpack(words))
            cursor, seen = tonumber(page[1]), seen + #page[2]
        until cursor == 0
        return seen"""
    until(lambda: len(client("SCAN", 0, "COUNT", 200)[0]) <= 14, "the edition is raised")
    for name in ("EVAL", "EVAL_RO"):
        for words, count in ((("sscan", "set"), 300), (("hscan", "hash"), 600),
                             (("zscan", "zset"), 600), (("scan",), 303)):
            assert client(name, walk, 0, *words) == count, (name, words)
    # A cursor of an earlier release is a whole hash.
    assert 0 < len(client("SCAN", 2**47, "COUNT", 1000)[1]) < 250


@case(sampled=True)
def names_in_order(shape):
    client = shape.client(1)
    client("ZADD", "days", *[word for i in range(100, 400) for word in (i, f"d{i}")])
    assert client("ZRANGEBYLEX", "days", "[d200", "(d202") == [b"d200", b"d201"]
    assert client("ZRANGE", "days", "[d202", "(d200", "BYLEX", "REV") == [b"d202", b"d201"]
    assert client("ZREMRANGEBYLEX", "days", "(d349", "+") == 50
    assert client("ZLEXCOUNT", "days", "-", "[d109") == 10


@case(sampled=True)
def own_messages(shape):
    client = shape.client(3, resp3=True)
    client("SUBSCRIBE", "self")
    message = (">", [b"message", b"self", b"hello"])
    for command in (("PUBLISH", "self", "hello"), ("EVAL", "return redis.call('publish', 'self', 'hello')", 0)):
        assert [client(*command), client.read()] == [1, message]
        assert [client("MULTI"), client(*command)] == [OK, ("+", b"QUEUED")]
        assert [client("EXEC"), client.read()] == [[1], message]
    client.send(("BLPOP", "never", 0))
    shape.client(1)("PUBLISH", "self", "hello")
    assert client.read() == message


@case(sampled=True)
def expiring_fields(shape):
    client, listener = shape.client(1), shape.client(2)
    assert listener("CONFIG", "SET", "notify-keyspace-events", "Kgh") == OK
    client("HSET", "session", "a", 1, "b", 2)
    listener("SUBSCRIBE", "__keyspace@0__:session")
    assert client("EVAL", "return redis.call('hpexpire', KEYS[1], 20, 'fields', 2, 'a', 'b')", 1, "session") == [1, 1]
    assert [listener.read()[2] for _ in range(3)] == [b"hexpire", b"hexpired", b"del"]
    assert client("EXISTS", "session") == 0


@case(sampled=True)
def scripts_and_the_server(shape):
    client = shape.client(3)
    assert client("SELECT", 2) == OK and client("SET", "k", 1) == OK
    for name in ("EVAL", "EVAL_RO"):
        assert client(name, "return {redis.call('info'):match('role:%a+'), redis.call('wait', 1, 0), "
                           "redis.call('pubsub', 'numsub', 'c')}", 0) == [
            b"role:master", len(shape.voters) // 2, [b"c", 0]]
    assert client("EVAL", "local t = os.clock() while os.clock() - t < 0.01 do end return 1", 0) == 1
    too_many_mib = 70 if shape.name == "partitioned" else 40
    stopped = client("EVAL", "redis.call('flushall') return ('x'):rep(2^20):rep(ARGV[1])", 0, too_many_mib)
    assert isinstance(stopped, Error) and client("DBSIZE") == 1, stopped[:200]
    assert client("EVAL", "redis.call('flushdb') redis.call('set', 'new', 1) return redis.call('keys', '*')", 0) == [b"new"]
    assert client("KEYS", "*") == [b"new"]


@case(sampled=True)
def monitors(shape):
    monitor, client = shape.client(1), shape.client(1)
    assert monitor("MONITOR") == OK
    client("SET", "a b", b'"\n\xff')
    client("AUTH", "secret")
    lines = [monitor.read()[1].split(b"] ")[1] for _ in range(2)]
    assert lines == [b'"SET" "a b" "\\"\\n\\xff"', b'"AUTH" "(redacted)"'], lines
    assert monitor("RESET") == ("+", b"RESET") or monitor.read() == ("+", b"RESET")
    client("PING")
    assert monitor("ECHO", "quiet") == b"quiet"


@case(sampled=True)
def last_messages(shape):
    subscriber, publisher = shape.client(2), shape.client(3)
    for i in range(20):
        subscriber("SUBSCRIBE", "last")
        assert publisher("PUBLISH", "last", i) == 1
        assert subscriber("UNSUBSCRIBE") == [b"message", b"last", b"%d" % i]
        assert subscriber.read() == [b"unsubscribe", b"last", 0]


@case(sampled=True)
def large_floats(shape):
    client = shape.client(2)
    assert client("INCRBYFLOAT", "huge", "1e308") == b"1e+308"
    assert "NaN or Infinity" in client("INCRBYFLOAT", "huge", "1e308")
    assert "not a valid float" in client("INCRBYFLOAT", "huge", "x")
    assert client("EVAL", "return redis.call('incrbyfloat', KEYS[1], '-1e308')", 1, "huge") == b"0"
    assert client("HINCRBYFLOAT", "sums", "f", "9e20") == b"900000000000000000000"
    assert client("HINCRBYFLOAT", "sums", "f", "9e20") == b"1.8e+21"


@case(sampled=True)
def statistics(shape):
    client = shape.client(1)
    for key in "abcd":  # one in each partition
        client("SET", key, b"x" * 1_000_000)
    until(lambda: int(client.field("used_memory")) > 1_000_000, "this node has the value")
    client("DEL", *"abcd")
    assert int(client.field("used_memory_peak")) > 1_000_000
    assert int(client.field("used_memory_rss")) > 1_000_000
    assert int(client.field("process_id")) == shape.processes[1].pid
    assert client.field("maxmemory_human") and float(client.field("used_cpu_user")) >= 0
    assert client("CONFIG", "RESETSTAT") == OK
    client.send(("SET", "text", "-\n-"), ("GET", "text"), ("INCR", "text"), ("INCR", "n"), ("INCR",),
                ("LPOP", "text"), ("NOTHING",))
    assert sum(isinstance(client.read(), Error) for _ in range(7)) == 4
    incr = dict(pair.split("=") for pair in client.field("cmdstat_incr").split(","))
    assert (incr["calls"], incr["failed_calls"], incr["rejected_calls"]) == ("2", "1", "1"), incr
    assert int(incr["usec"]) > 0
    assert client.field("errorstat_WRONGTYPE") == "count=1"
    assert client.field("total_error_replies") == "4"
