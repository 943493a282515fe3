# SPDX-License-Identifier: Apache-2.0
"""Goal: replies that applications rely on are right through any node: durations between writes,
empty transactions, cursors in Lua, the order of replies and messages, the fields of INFO, and
what Redis 7.4 adds."""
import time

from shape import OK, Error, case, until


@case(sampled=True)
def durations(shape):
    client = shape.client(3)
    client.call("XADD", "s", "1-1", "f", "v")
    client.call("XGROUP", "CREATE", "s", "g", 0)
    client.call("XREADGROUP", "GROUP", "g", "c", "STREAMS", "s", ">")
    assert client.call("SET", "lock", 1, "EX", 1000) == OK
    clock = "local t = redis.call('time') return t[1] * 1000 + t[2] / 1000"
    begun = client.call("EVAL_RO", clock, 0)
    until(lambda: client.call("PTTL", "lock") < 999_900, "PTTL falls without a write")
    assert client.call("EVAL_RO", "return redis.call('pttl', KEYS[1])", 1, "lock") < 999_900
    until(lambda: client.call("EVAL_RO", clock, 0) > begun, "TIME rises without a write")
    client.send(("MULTI",), ("XPENDING", "s", "g", "-", "+", 1), ("EXEC",))
    assert [client.reply() for _ in range(3)][2][0][0][2] >= 100
    assert client.call("SKEIN", "READ", "FOLLOWER") == OK
    until(lambda: client.call("PTTL", "lock") < 999_800, "PTTL falls on a follower")


@case(sampled=True)
def short_lives(shape):
    """The expirer looks every 100 ms unless it is woken. A busy machine delays only some rounds."""
    client = shape.client(1)

    def three_are_prompt():
        for _ in range(3):
            client.call("SET", "brief", 1, "PX", 15)
            time.sleep(0.035)
            if client.call("EXISTS", "brief"):
                return False
        return True
    until(three_are_prompt, "keys expire on time")


@case(sampled=True)
def empty_transactions(shape):
    client, other = shape.client(1), shape.client(2)
    for changes, wanted in ((True, ("*", None)), (False, [])):
        assert client.call("WATCH", "balance") == OK
        if changes:
            other.call("INCR", "balance")
        assert client.call("MULTI") == OK
        assert client.call("EXEC") == wanted
    client.call("WATCH", "balance")
    assert client.call("EXEC") == "ERR EXEC without MULTI"


@case(sampled=True)
def cursors(shape):
    client = shape.client(1)
    assert client.call("SELECT", 1) == OK
    names = [f"m{i}" for i in range(300)]
    client.call("SADD", "set", *names)
    client.call("HSET", "hash", *[word for name in names for word in (name, 1)])
    client.call("ZADD", "zset", *[word for name in names for word in (1, name)])
    client.call("MSET", *[word for name in names for word in (name, 1)])
    walk = """local cursor, seen = 0, 0
        repeat
            local words = {unpack(ARGV)}
            words[#words + 1] = tostring(cursor)
            local page = redis.call(unpack(words))
            cursor, seen = tonumber(page[1]), seen + #page[2]
        until cursor == 0
        return seen"""
    until(lambda: len(client.call("SCAN", 0, "COUNT", 200)[0]) <= 14, "the edition is raised")
    for name in ("EVAL", "EVAL_RO"):
        for words, count in ((("sscan", "set"), 300), (("hscan", "hash"), 600),
                             (("zscan", "zset"), 600), (("scan",), 303)):
            assert client.call(name, walk, 0, *words) == count, (name, words)
    # A cursor of an earlier release is a whole hash.
    assert 0 < len(client.call("SCAN", 2**47, "COUNT", 1000)[1]) < 250


@case(sampled=True)
def names_in_order(shape):
    client = shape.client(1)
    client.call("ZADD", "days", *[word for i in range(100, 400) for word in (i, f"d{i}")])
    assert client.call("ZRANGEBYLEX", "days", "[d200", "(d202") == [b"d200", b"d201"]
    assert client.call("ZRANGE", "days", "[d202", "(d200", "BYLEX", "REV") == [b"d202", b"d201"]
    assert client.call("ZREMRANGEBYLEX", "days", "(d349", "+") == 50
    assert client.call("ZLEXCOUNT", "days", "-", "[d109") == 10


@case(sampled=True)
def own_messages(shape):
    client = shape.client(3, resp3=True)
    client.call("SUBSCRIBE", "self")
    message = (">", [b"message", b"self", b"hello"])
    for command in (("PUBLISH", "self", "hello"), ("EVAL", "return redis.call('publish', 'self', 'hello')", 0)):
        assert [client.call(*command), client.reply()] == [1, message]
        assert [client.call("MULTI"), client.call(*command)] == [OK, ("+", b"QUEUED")]
        assert [client.call("EXEC"), client.reply()] == [[1], message]
    client.send(("BLPOP", "never", 0))
    shape.client(1).call("PUBLISH", "self", "hello")
    assert client.reply() == message


@case(sampled=True)
def expiring_fields(shape):
    client, listener = shape.client(1), shape.client(2)
    assert listener.call("CONFIG", "SET", "notify-keyspace-events", "Kgh") == OK
    client.call("HSET", "session", "a", 1, "b", 2)
    listener.call("SUBSCRIBE", "__keyspace@0__:session")
    assert client.call("EVAL", "return redis.call('hpexpire', KEYS[1], 20, 'fields', 2, 'a', 'b')", 1, "session") == [1, 1]
    assert [listener.reply()[2] for _ in range(3)] == [b"hexpire", b"hexpired", b"del"]
    assert client.call("EXISTS", "session") == 0


@case(sampled=True)
def scripts_and_the_server(shape):
    client = shape.client(3)
    assert client.call("SELECT", 2) == OK and client.call("SET", "k", 1) == OK
    for name in ("EVAL", "EVAL_RO"):
        assert client.call(name, "return {redis.call('info'):match('role:%a+'), redis.call('wait', 1, 0), "
                           "redis.call('pubsub', 'numsub', 'c')}", 0) == [
            b"role:master", len(shape.voters) // 2, [b"c", 0]]
    assert client.call("EVAL", "local t = os.clock() while os.clock() - t < 0.01 do end return 1", 0) == 1
    too_many_mib = 70 if shape.name == "partitioned" else 40
    stopped = client.call("EVAL", "redis.call('flushall') return ('x'):rep(2^20):rep(ARGV[1])", 0, too_many_mib)
    assert isinstance(stopped, Error) and client.call("DBSIZE") == 1, stopped[:200]
    assert client.call("EVAL", "redis.call('flushdb') redis.call('set', 'new', 1) return redis.call('keys', '*')", 0) == [b"new"]
    assert client.call("KEYS", "*") == [b"new"]


@case(sampled=True)
def monitors(shape):
    monitor, client = shape.client(1), shape.client(1)
    assert monitor.call("MONITOR") == OK
    client.call("SET", "a b", b'"\n\xff')
    client.call("AUTH", "secret")
    lines = [monitor.reply()[1].split(b"] ")[1] for _ in range(2)]
    assert lines == [b'"SET" "a b" "\\"\\n\\xff"', b'"AUTH" "(redacted)"'], lines
    assert monitor.call("RESET") == ("+", b"RESET") or monitor.reply() == ("+", b"RESET")
    client.call("PING")
    assert monitor.call("ECHO", "quiet") == b"quiet"


@case(sampled=True)
def last_messages(shape):
    subscriber, publisher = shape.client(2), shape.client(3)
    for i in range(20):
        subscriber.call("SUBSCRIBE", "last")
        assert publisher.call("PUBLISH", "last", i) == 1
        assert subscriber.call("UNSUBSCRIBE") == [b"message", b"last", b"%d" % i]
        assert subscriber.reply() == [b"unsubscribe", b"last", 0]


@case(sampled=True)
def large_floats(shape):
    client = shape.client(2)
    assert client.call("INCRBYFLOAT", "huge", "1e308") == b"1e+308"
    assert "NaN or Infinity" in client.call("INCRBYFLOAT", "huge", "1e308")
    assert "not a valid float" in client.call("INCRBYFLOAT", "huge", "x")
    assert client.call("EVAL", "return redis.call('incrbyfloat', KEYS[1], '-1e308')", 1, "huge") == b"0"
    assert client.call("HINCRBYFLOAT", "sums", "f", "9e20") == b"900000000000000000000"
    assert client.call("HINCRBYFLOAT", "sums", "f", "9e20") == b"1.8e+21"


@case(sampled=True)
def statistics(shape):
    client = shape.client(1)
    for key in "abcd":  # one in each partition
        client.call("SET", key, b"x" * 1_000_000)
    until(lambda: int(client.info("used_memory")) > 1_000_000, "this node has the value")
    client.call("DEL", *"abcd")
    assert int(client.info("used_memory_peak")) > 1_000_000
    assert int(client.info("used_memory_rss")) > 1_000_000
    assert int(client.info("process_id")) == shape.processes[1].pid
    assert client.info("maxmemory_human") and float(client.info("used_cpu_user")) >= 0
    assert client.call("CONFIG", "RESETSTAT") == OK
    client.send(("SET", "text", "-\n-"), ("GET", "text"), ("INCR", "text"), ("INCR", "n"), ("INCR",),
                ("LPOP", "text"), ("NOTHING",))
    assert sum(isinstance(client.reply(), Error) for _ in range(7)) == 4
    incr = dict(pair.split("=") for pair in client.info("cmdstat_incr").split(","))
    assert (incr["calls"], incr["failed_calls"], incr["rejected_calls"]) == ("2", "1", "1"), incr
    assert int(incr["usec"]) > 0
    assert client.info("errorstat_WRONGTYPE") == "count=1"
    assert client.info("total_error_replies") == "4"
