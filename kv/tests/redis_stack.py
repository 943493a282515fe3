#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a Redis 8.8 with modules is refused, unless --skip-modules is given. Then all its plain keys
arrive, with what XADD IDMP and XNACK have left in them, and exactly the rest is listed.

    kv/tests/redis_stack.py SKEIN MODULE
"""
import os
import pathlib
import re
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "tests"))
from harness import ENVIRONMENT, OK, Servers, until
from harness.peer_tools import TOOLS

REDIS = 200
AUXILIARY = "auxiliary data of the module type testnotes"
LONG = "n" * 300


def key(name, db=0, kind="testnotes"):
    return f'the key "{name}" in database {db}, of the module type {kind}'


def skein(servers, *words, status=0):
    done = subprocess.run([servers.skein, *words], env=ENVIRONMENT, text=True, capture_output=True, timeout=90)
    assert done.returncode == status, done
    return done


def listed(text):
    return sorted(re.findall(r"^left out: (.*)", text, re.M))


def add_jobs(client, stream, first, count, text=""):
    """Returns the ids."""
    jobs = [["XADD", stream, *(["IDMP", "p", n] if n % 2 else ["IDMPAUTO", "q"]), "MAXLEN", "~", 100 if text else 0,
             "LIMIT", 1000, "*", "n", n, "text", text] for n in range(first, first + count)]
    client.send(*jobs)
    return [client.read() for _ in jobs]


def files(servers, redis, node, nodes):
    path, wanted = f"{servers.dir}/dump.rdb", sorted([AUXILIARY, key("note"), key("\\x1b" + LONG, 5),
                                                           key("vectors", kind="vectorset")])
    assert redis("SAVE") == OK
    for words in (["verify"], ["restore", "--data", f"{servers.dir}/new"], ["load", "--connect", nodes]):
        assert skein(servers, "snapshot", *words, path, status=1).stderr.rstrip().count("--skip-modules") == 1
        assert node("DBSIZE") == 0
        done = skein(servers, "snapshot", *words, path, "--skip-modules")
        assert listed(done.stderr) == wanted and "keys 2," in done.stdout, done
    assert sorted(node("KEYS", "*")) == [b"large", b"plain"]
    node("FLUSHALL")


def following(servers, redis, node, nodes):
    follow = ["follow", "--source", f"redis://127.0.0.1:{servers.base + REDIS}", "--connect", nodes,
              "--temporary-dir", servers.dir]
    assert "--skip-modules" in skein(servers, *follow, status=1).stderr
    servers.spawn("follow", [servers.skein, *follow, "--skip-modules"])
    until(lambda: node("GET", "plain"), "the snapshot is loaded")
    ids = add_jobs(redis, "live", 0, 6)
    assert add_jobs(redis, "live", 0, 6) == ids  # Redis replicates these too
    redis("SET", "replaced", 1), redis("NOTES.INDEX"), redis("NOTES.SET", "replaced")
    for _ in range(20):
        redis("NOTES.SET", "note")
    redis("RENAME", "note", "renamed"), redis("SET", "last", 1)
    until(lambda: node("GET", "last") and not node("EXISTS", "replaced"), "the writes are applied")
    servers.kill("follow")
    assert b"cmdstat_command|getkeys:calls=2," in redis("INFO", "commandstats")  # once for each command
    with open(f"{servers.dir}/follow.log") as log:
        said = log.read()
    assert "the command NOTES.INDEX" in listed(said) and '"live"' not in said, said
    assert "--skip-modules" in skein(servers, *follow, "--cut-over", status=1).stderr
    done = skein(servers, *follow, "--cut-over", "--skip-modules")
    assert listed(done.stderr) == sorted([key("renamed"), key("replaced"), key("\\x1b" + LONG, 5),
                                          key("vectors", kind="vectorset")]), done
    assert " 0 keys copied again" in done.stdout, done
    assert sorted(node("KEYS", "*")) == [b"large", b"last", b"live", b"plain"]
    assert add_jobs(node, "live", 0, 6) == ids


def main():
    made = subprocess.run([TOOLS / "conda-env", "redis-server=8.8.0"], stdout=subprocess.PIPE, text=True)
    if made.returncode != 0:
        return made.returncode
    with Servers(sys.argv[1], 1, "--shards", "1") as servers:
        servers.start_redis(made.stdout.strip() + "/redis-server", "--repl-diskless-sync-delay", "0", "--loadmodule",
                            os.path.abspath(sys.argv[2]), "--stream-idmp-duration", "100")
        redis, node, nodes = servers.client(REDIS), servers.client(1), f"127.0.0.1:{servers.base + 1}"
        until(lambda: node("XCFGSET", "none", "IDMP-MAXSIZE", 1) == "ERR no such key", "the newest commands work")
        redis("SELECT", 5), redis("NOTES.SET", "\x1b" + LONG), redis("SELECT", 0)
        redis("NOTES.SET", "note"), redis("VADD", "vectors", "VALUES", 2, 1, 2, "a"), redis("SET", "plain", 1)
        # This stream is too large for one RESTORE, and its oldest records have lost their entries.
        redis("XGROUP", "CREATE", "large", "g", 0, "MKSTREAM"), redis("XCFGSET", "large", "IDMP-DURATION", 9000)
        ids = add_jobs(redis, "large", 0, 150, "x" * 4000)
        redis("XREADGROUP", "GROUP", "g", "c", "COUNT", 3, "STREAMS", "large", ">")
        assert redis("XNACK", "large", "g", "FAIL", "IDS", 2, ids[-1], ids[-2], "FORCE") == 2
        files(servers, redis, node, nodes)
        following(servers, redis, node, nodes)
        assert add_jobs(node, "large", 0, 150, "x" * 4000) == ids
        claimed = node("XREADGROUP", "GROUP", "g", "d", "COUNT", 2, "CLAIM", 3600000, "STREAMS", "large", ">")
        assert [entry[0] for entry in claimed[0][1]] == [ids[-1], ids[-2]], claimed
    print("ok")
    return 0


sys.exit(main())
