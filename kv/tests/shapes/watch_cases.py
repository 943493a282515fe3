# SPDX-License-Identifier: Apache-2.0
"""Goal: EXEC fails after every kind of write of a watched key through another node, also one that
leaves the key as it was, and succeeds otherwise. "a" and "b" are in different partitions."""
from shape import OK, Error, case, expect

WRITES = ["SET a 1", "INCR a; DECR a", "DEL a; SET a 1", "MSET a 1 b 1", "RENAME a b; RENAME b a",
          "MULTI; INCR a; INCR b; DECR a; EXEC", "MULTI; RENAME a b; RENAME b a; EXEC", "EXPIRE a 99; PERSIST a",
          "EVAL redis.call('set','a',1) 1 b", "COPY b a REPLACE", "MOVE a 1; SET a 1", "FLUSHALL; SET a 1",
          "FLUSHDB; SET a 1", "SWAPDB 0 2; SET a 1", "SET absent 1; DEL absent", "MSET absent 1 a2 1 b 1; DEL absent b",
          "MULTI; SET absent 1; INCR b; INCR c; DEL absent; EXEC",
          "MULTI; RPUSH list x; INCR b; INCR c; RPOP list; EXEC", "LMOVE list l2 LEFT LEFT; LMOVE l2 list LEFT LEFT",
          "EVAL redis.call('set','absent',1)redis.call('del','absent') 0", "SWAPDB 0 2; SWAPDB 0 2"]
HARMLESS = ["INCR b", "MGET a b", "MSETNX a 2 b 2", "DEL absent b", "COPY a b REPLACE",
            "MULTI; GET a; INCR b; LREM list 0 y; EXEC"]


def commits_after(watcher, other, commands, target):
    expect(watcher("WATCH", "a", "absent", "list"), OK)
    for command in commands.split(";"):
        assert not isinstance(reply := other(*command.split()), Error), (command, reply)
    watcher.send(["MULTI"], ["SET", target, 1], ["EXEC"])
    reply = [watcher.read() for _ in range(3)][2]
    assert reply in ([OK], ("*", None)), reply
    return reply == [OK]


@case(sampled=True)
def every_write_is_noticed(shape):
    wrong = []
    for n, commands in enumerate(WRITES + HARMLESS):
        watcher, other = shape.client(n % 3 + 1), shape.client((n + 1) % 3 + 1)
        for words in (["FLUSHALL"], ["MSET", "a", 1, "b", 1], ["RPUSH", "list", "x"]):
            other(*words)
        if commits_after(watcher, other, commands, "ab"[n % 2]) != (commands in HARMLESS):
            wrong.append(commands)
    expect(wrong, [])
