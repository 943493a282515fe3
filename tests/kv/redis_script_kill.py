#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: SCRIPT KILL and FUNCTION KILL stop a runaway through any node, and its writes are undone.
A script that has changed a stored string in place does not pause, so no checkpoint sees that.

    tests/kv/redis_script_kill.py SKEIN [FLAG...]
"""
import pathlib
import select
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import OK, Error, Servers, until

# It is slow for its steps, so only the limit of time ends it.
SPIN = "local s = ('1'):rep(100000) while true do tonumber(s) end"
LIBRARY = f"#!lua name=spin\nredis.register_function('spin', function() {SPIN} end)"


def has_reply(client):
    return bool(select.select([client.socket], [], [], 0.01)[0])


def is_killed(servers, node, kill, *words):
    """False if the script ended otherwise, as it can on a busy machine."""
    runner, killer = servers.client(servers.leading()), servers.client(node)
    runner.send(words, ("EVAL", "return 7", 1, "key"))
    while not has_reply(runner) and (answer := killer(kill, "KILL")) != OK:
        assert answer.startswith("NOTBUSY"), answer
    reply = runner.read()
    assert isinstance(reply, Error), reply
    return runner.read() == 7 and "Script killed by user" in reply


def main():
    with Servers(sys.argv[1], 3, *(sys.argv[2:] or ["--shards", "1"])) as servers:
        client = servers.client(servers.leading())
        if "--partitions" in sys.argv:
            until(lambda: client.field("partitions") == "4", "the keys are partitioned")
        until(lambda: client("FUNCTION", "LOAD", "REPLACE", LIBRARY) == b"spin", "functions load")
        until(lambda: client("SET", "key", "old") == OK, "keys can be written")
        assert client("SCRIPT", "KILL").startswith("NOTBUSY")
        assert client("FUNCTION", "KILL").startswith("NOTBUSY")
        for node in (1, 2, 3):
            for kill, *words in (("SCRIPT", "EVAL", "redis.call('set', KEYS[1], 'new') " + SPIN),
                                 ("SCRIPT", "EVAL_RO", f"while true do pcall(function() {SPIN} end) end"),
                                 ("FUNCTION", "FCALL", "spin")):
                until(lambda args=(node, kill, *words, 1, "key"): is_killed(servers, *args),
                      f"{words[0]} is stopped through node {node}")
        assert until(lambda: (value := client("GET", "key")) and not isinstance(value, Error) and value,
                     "it is read") == b"old"

        if "--partitions" not in sys.argv:
            assert client("SET", "key", "a" * 2000) == OK
            assert not is_killed(servers, 1, "SCRIPT", "EVAL", "redis.call('append', KEYS[1], 'b') " + SPIN, 1, "key")
            assert until(lambda: client("STRLEN", "key") == 2000, "the change is undone")

        # A client that leaves during its script takes the request with it.
        leaver = servers.client(servers.leading())
        leaver.send(("EVAL", SPIN, 1, "key"))
        leaver.close()
        until(lambda: is_killed(servers, 1, "SCRIPT", "EVAL", SPIN, 1, "key"), "the next one is stopped")
    print("ok")


if __name__ == "__main__":
    main()
