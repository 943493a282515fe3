# SPDX-License-Identifier: Apache-2.0
"""Goal: a limit counts only what the client sent or caused, a transaction that exceeds one is refused
whole, and a store that is out of memory can be drained."""
from shape import OK, Error, case, expect, until

SMALL = ("--value-bytes-max", "400K", "--reply-bytes-max", "1M", "--query-bytes-max", "1M", "--command-bytes-max", "1M")


def pipeline(client, *commands):
    client.send(*commands)
    return [client.read() for _ in commands]


def transact(client, *commands):
    return pipeline(client, ["MULTI"], *commands, ["EXEC"])[-1]


def expect_error(reply, *words):
    assert isinstance(reply, Error) and all(word in reply for word in words), repr(reply)[:300]


@case(flags=SMALL, sampled=True)
def cached_scripts_cost_nothing(shape):
    client = shape.client(2)
    shas = [client("SCRIPT", "LOAD", f"--{n:030000}\nreturn {{{n}, redis.call('incr', KEYS[1])}}") for n in (0, 1)]
    for keys in (["{t}a", "{t}b"], ["a", "b"]):
        calls = [["EVALSHA", shas[n % 2], 1, keys[n % 2]] for n in range(2000)]
        expect(transact(client, *calls), [[n % 2, n // 2 + 1] for n in range(2000)])


@case(flags=SMALL, sampled=True)
def transactions_are_refused_whole(shape):
    client = shape.client(3)
    for key in ("a", "b"):  # in one partition, and in two
        for watched in ([], [["WATCH", "a"]]):
            pipeline(client, *watched)
            reply = transact(client, ["INCR", "a"], ["EVAL", "return ('x'):rep(2 ^ 21)", 1, key], ["INCR", key])
            expect_error(reply, "EXECABORT", "--reply-bytes-max")
    for words, flag in ((["SET", "b", "v" * 500000], "--value-bytes-max"), (["SET", "k" * 70000, 1], "--key-bytes-max")):
        replies = pipeline(client, ["MULTI"], ["INCR", "a"], words, ["EXEC"])
        expect_error(replies[2], flag)
        expect_error(replies[3], "EXECABORT")
    expect(client("DBSIZE"), 0)
    expect(transact(client, ["EVAL", "return {err = 'EXECABORT mine'}", 0], ["INCR", "a"]), ["EXECABORT mine", 1])


@case(flags=SMALL, sampled=True)
def pipelines_share_no_limit(shape):
    client, value = shape.client(2), b"v" * 300000
    expect(client("MSET", "a", value, "b", 1), OK)
    replies = pipeline(client, ["INCR", "b"], *[["GET", "a"], ["GET", "b"]] * 8)
    assert replies == [2, *[value, b"2"] * 8]
    assert pipeline(client, *[["MGET", "a", "b"]] * 8) == [[value, b"2"]] * 8
    for key, other, first in (("{a}1", "a", "PING"), ("{a}2", "b", "PING"), ("{a}3", "a", "WATCH")):
        client(first, "a")
        script = ["EVAL", "return {redis.call('incr', KEYS[1]), ('v'):rep(300000)}", 2, key, other]
        assert pipeline(client, *[script] * 8) == [[n + 1, value] for n in range(8)], key


@case(flags=SMALL, sampled=True, destructive=True)
def scripts_drain_a_full_store(shape):
    client, early = shape.client(1), shape.client(1)
    expect(client("RPUSH", "a", *range(9)), 9)
    expect(client("FUNCTION", "LOAD", """#!lua name=queue
        local function add(keys) return redis.call('rpush', keys[2], 0) end
        redis.register_function('add', add)
        redis.register_function{function_name = 'force', callback = add, flags = {'allow-oom'}}"""), b"queue")
    pipeline(early, ["MULTI"], ["LPOP", "a"], ["SET", "k", "v"])
    shape.ctl("set", "maxmemory", 1)  # one full node would affect only its own partitions
    until(lambda: all(isinstance(client("SET", f"{{{tag}}}probe", 1), Error) for tag in "abk"), "the memory is short")
    expect_error(early("EXEC"), "EXECABORT", "OOM")
    for other in ("{a}b", "b"):
        def script(text, other=other):
            return ["EVAL", text, 2, "a", other]
        push = "return redis.call('rpush', KEYS[2], 0)"
        expect_error(client(*script("redis.call('publish', 'c', 1) " + push)), "OOM")
        expect(client(*script("redis.call('lpop', KEYS[1]) " + push)), 1)
        expect(client(*script("#!lua flags=allow-oom\n" + push)), 2)
        expect(client("FCALL", "force", 2, "a", other), 3)
        expect(client(*script("#!lua flags=no-writes\nreturn redis.call('llen', KEYS[2])")), 3)
        expect_error(client("FCALL", "add", 2, "a", other), "OOM")
        expect_error(transact(client, ["LPOP", "a"], script("#!lua\nreturn 1")), "EXECABORT", "OOM")
        expect(transact(client, ["LLEN", other], script("return redis.call('del', KEYS[2])")), [3, 1])
    expect(client("LLEN", "a"), 7)


@case(sampled=True)
def too_many_arguments_keep_the_connection(shape):
    client, count = shape.client(2), 1 << 20
    expect(client("SET", "kept", 1), OK)
    client.send("MULTI", "DEL kept")
    client.socket.sendall(b"*%d\r\n$3\r\nDEL\r\n" % (count + 1) + b"$1\r\nk\r\n" * count)
    client.send("EXEC", "GET kept")
    _, _, refusal, outcome, value = (client.read() for _ in range(5))
    expect(refusal, "ERR the command has 1048577 arguments, and the limit is 1048576; divide it")
    expect((outcome.split()[0], value), ("EXECABORT", b"1"))
