#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a mistake on a running cluster can be undone, exactly, and what cannot be restored is refused.

    undo_test.py SKEIN CASE...
"""
import json
import os
import pathlib
import random
import shutil
import signal
import subprocess
import sys
import time

sys.dont_write_bytecode = True
from bank_test import ACCOUNTS, KEYS, NODES, Bank, begin_move  # noqa: E402
from offsite import Place, object_store  # noqa: E402
from resp_client import Client  # noqa: E402
from store import ENVIRONMENT, Store, strings_in, until  # noqa: E402

SKEIN = os.path.abspath(sys.argv[1])
SAMPLE = pathlib.Path(__file__).resolve().parent / "history-1.piece"


def skein(store, *words, status=0, says=""):
    done = store.run(*words, "--connect", store.connect(list(store.processes)), check=False)
    assert done.returncode == status and says in done.stdout + done.stderr, done
    return done.stdout


def listed(store, *options):
    return json.loads(skein(store, "history", "list", "--json", *options))["writes"]


def save(store, moment, *options, **expected):
    skein(store, "snapshot", "save", store.dir / "past", "--at", moment, *options, **expected)
    return store.dir / "past"


def now():
    """A time after all writes so far, and before all further ones."""
    ms = time.time_ns() // 10**6 + 2
    until(lambda: time.time_ns() // 10**6 > ms + 2, "the moment has passed")
    return f"@{ms // 1000}.{ms % 1000:03}"


def reach(store):
    return json.loads(skein(store, "history", "--json"))


def state(store, backup):
    """The strings of any kind of backup. It replaces the keys of the cluster."""
    with Client(store, 1) as client:
        assert client("FLUSHALL") == "OK"
        skein(store, "snapshot", "load", backup)
        return {key: client("GET", key) for key in client.scan()}


def run_bank(store):
    """Returns the moment before FLUSHALL, and the balances that the nodes' history has for it."""
    until(lambda: reach(store)["from_ms"], "the history begins")
    moments = []
    with Bank(store) as bank:
        for count in (7, 8):
            bank.await_progress()
            store.ctl("split", random.choice(store.settled()["partitions"])["id"], "--no-wait")
            for change in (lambda: None, lambda: begin_move(store)):
                change()
                least = list(bank.acknowledged)
                moments.append((least, now(), list(bank.possible)))
            store.stop(victim := random.choice(NODES))
            bank.await_progress()
            store.start(victim)
            store.await_ready(victim)
            store.settled(condition=lambda map_, count=count: len(map_["partitions"]) >= count)
        bank.await_progress()
    with Client(store, 1) as client:
        until(lambda: bank.audit(client), "the last audit is answered")
        balances = dict(zip(KEYS, client("MGET", *KEYS)))
        assert client("FLUSHALL") == "OK"
    store.stop(4)
    flush, *_ = listed(store, "--deletions")
    assert strings_in(save(store, f"before {flush['id']}")) == balances
    bank.check("the undo", list(balances.values()), bank.acknowledged)
    assert strings_in(save(store, now())) == {}
    for least, moment, most in moments:
        keys = strings_in(save(store, moment))
        bank.check("an earlier moment", [keys.get(key) for key in KEYS], least)
        assert all(int(keys[key]) <= limit + 1 for key, limit in zip(KEYS[len(ACCOUNTS):], most))
    print(f"{sum(bank.acknowledged)} transfers are restored")
    return f"before {flush['id']}", balances


def case_bank():
    if not shutil.which("rclone") or not shutil.which("age"):
        sys.exit(77)
    with Store(SKEIN, len(NODES), "--partitions", "6", "--replicas", "3", "--shards", "1", keyed=False) as store:
        store.settled(condition=lambda map_: len(map_["partitions"]) >= 6)
        with object_store(store) as (remote, _):
            place = Place(store, **remote, SKEIN_CONNECT=store.connect(NODES), BACKUP_MAX_LOSS_SECONDS="5")
            with place.shipping():
                moment, balances = run_bank(store)
                place.await_time(now())
            assert b"gap" not in place.run("times")
            for node in NODES:
                if node in store.processes:
                    store.stop(node)
                shutil.rmtree(store.dir / str(node))
            (store.dir / "shipped").write_bytes(place.run("fetch", "--at", moment))
        with Store(SKEIN, 0, "--shards", "1", keyed=False) as new:
            new.run("snapshot", "restore", store.dir / "shipped", "--data", new.dir / "1")
            new.start(1)
            assert new.pipeline(1, [f"GET {key}" for key in balances]) == list(balances.values())


def wrong_writes(*flags):
    with Store(SKEIN, 1, "--shards", "1", *flags, keyed=False) as store, Client(store, 1) as client:
        until(lambda: reach(store)["from_ms"], "the history begins")
        client("MSET greeting hello other 1")
        client("DEL greeting")
        client("SET other 2")
        *_, deletion = listed(store, "--key", "greeting")
        skein(store, "snapshot", "load", save(store, f"before {deletion['id']}"), "--match", "greeting", "--keep")
        assert client("MGET greeting other") == ["hello", "2"]

        client("FLUSHALL")
        client.pipeline(["SET {a}1 x", "SET {a}2 x", "SET {a}3 x", "MULTI", "SET {a}4 x", "SET {a}5 x", "EXEC"])
        writes = listed(store, "--match", "{a}[35]")[-2:]
        for write, count in zip(writes, (2, 3)):
            assert state(store, save(store, f"before {write['id']}")) == {f"{{a}}{n + 1}": "x" for n in range(count)}

        client("MSET", *(word for n in range(200) for word in (f"{{a}}many{n}", n)))
        client("UNLINK", *(f"{{a}}many{n}" for n in range(200)))
        assert "DELETES 200 KEYS" in skein(store, "history", "list", "--deletions", "--limit", "1")


def case_wrong_writes():
    wrong_writes()
    wrong_writes("--store", "lmdb", "--groups", "2")


def case_limits():
    with Store(SKEIN, 1, "--shards", "1", "--groups", "2", keyed=False) as store:
        store.pipeline(1, ["SET secret classified"])
        until(lambda: "history: reaches back" in skein(store, "status"), "the status shows the history")
        early = now()
        save(store, f"@{int(time.time()) + 3600}", status=1, says="complete only up to")
        save(store, "2 hours ago", status=1, says="does not reach back")
        save(store, "03/04/2027", status=64)

        store.pipeline(1, ["ACL SETUSER narrow on >password +@all ~public:*", "DEL secret"])
        for words in (["history", "list"], ["snapshot", "save", store.dir / "past", "--at", early]):
            assert "secret" not in skein(store, *words, "--user", "narrow", "--password", "password", status=1)

        skein(store, "history", "hold")
        store.stop(1)
        store.start(1, "--history-ms", "200")
        store.await_ready(1)
        store.pipeline(1, ["SET later 1"])
        assert b"classified" in save(store, early).read_bytes()
        skein(store, "history", "release")
        until(lambda: (reach(store)["from_ms"] or 0) > float(early[1:]) * 1000, "the history expires")

        store.stop(1)
        store.start(1, "--history-disk-bytes", "2M")
        store.await_ready(1)
        store.pipeline(1, [f"SET filler {n:010000}" for n in range(600)] + ["SET secret classified", "DEL secret"])
        until(lambda: (it := reach(store))["from_ms"] and it["nodes"][0]["bytes"] <= 2 << 20, "it is within budget")

        skein(store, "history", "erase", status=64)
        skein(store, "history", "erase", "--yes", says="backups")
        until(lambda: reach(store)["from_ms"], "a new history begins")
        assert not any(b"classified" in file.read_bytes() for file in (store.dir / "1/history").glob("0*"))
        backup, before_restore = save(store, now()), now()

        store.stop(1, signal.SIGTERM)
        shutil.rmtree(store.dir / "1")
        store.run("snapshot", "restore", backup, "--data", store.dir / "1")
        store.start(1)
        store.await_ready(1)
        until(lambda: reach(store)["from_ms"], "the restored cluster has a history")
        save(store, before_restore, status=1, says="does not reach back")
        assert state(store, save(store, now()))["later"] == "1"


def case_long_hold():
    """The end of a hold of three hours leaves the last hour."""
    with Store(SKEIN, 1, "--shards", "1", keyed=False) as store:
        until(lambda: reach(store)["from_ms"], "the history begins")
        skein(store, "history", "hold")
        store.pipeline(1, ["SET key held"])
        save(store, moment := now())
        store.stop(1, signal.SIGTERM)
        for log in (store.dir / "1/history").glob("*.log"):
            os.utime(log, (time.time() - 3 * 3600,) * 2)
        store.start(1)
        store.await_ready(1)
        until(lambda: reach(store)["nodes"][0]["budget_bytes"], "the node has looked at its history")
        skein(store, "history", "release")
        assert store.pipeline(1, ["CONFIG SET history-disk-bytes 16777216"]) == ["+OK"]
        until(lambda: reach(store)["nodes"][0]["budget_bytes"] == 16 << 20, "it has looked again")
        assert b"held" in save(store, moment).read_bytes()


def case_times():
    def parse(text, zone="UTC"):
        done = subprocess.run([SKEIN, "history", "time", text], capture_output=True, text=True, check=False,
                              env={**ENVIRONMENT, "TZ": zone})
        assert done.returncode in (0, 64), done
        return int(done.stdout) if done.returncode == 0 else None
    noon, paris = 1782907200000, "CET-1CEST,M3.5.0,M10.5.0/3"  # 2026-07-01 12:00 UTC
    for text in ("2026-07-01 12:00", "2026-07-01T12:00:00Z", "2026-07-01 14:00:00+02",
                 "2026-07-01 07:30 -04:30", "@1782907200"):
        assert parse(text) == noon, text
    if os.path.exists("/usr/share/zoneinfo/Europe/Paris"):
        assert parse("2026-07-01 14:00 Europe/Paris") == noon
    assert parse("2026-07-01 14:00:00.25 CEST", paris) == noon + 250
    for text in ("2026-10-25 02:30", "2026-03-29 02:30", "03/04/2026", "2026-02-30 12:00", "12:00 Nowhere/Town",
                 "2026-07-01 12:00 IST", "10 minutes", ""):
        assert parse(text, paris) is None, text
    assert abs(parse("10 minutes ago") / 1000 + 600 - time.time()) < 60


def case_packed():
    """Values of all sizes come back, whether they are compressed, padded to a page, or neither."""
    draw = random.Random(1)
    values = {f"k{n}": draw.randbytes(size).hex() if n % 5 else "abcd" * size
              for n, size in enumerate([3, 3000, 40_000, 300_000] * 12)}
    with Store(SKEIN, 1, "--shards", "1", keyed=False) as store:
        with Client(store, 1) as client:
            for key, value in values.items():
                assert client("SET", key, value) == "OK"
        assert state(store, save(store, "latest")) == values
        sample = SAMPLE.with_name("history-1-compressed.piece")
        assert sample.stat().st_size < 1000
        store.run("snapshot", "save", store.dir / "past", "--history", sample, "--at", "latest")
        assert state(store, store.dir / "past") == {"a": "abc" * 3000}


def case_sample():
    """The piece has two partitions, and two MSETs across them."""
    with Store(SKEIN, 0, keyed=False) as store:
        def replay(piece, moment):
            return store.run("snapshot", "save", store.dir / "past", "--history", piece, "--at", moment, check=False)
        last = json.loads(store.run("history", "list", "--json", "--history", SAMPLE).stdout)["writes"][-1]
        for moment, value in (("latest", "new"), (f"before {last['id']}", "old")):
            assert replay(SAMPLE, moment).returncode == 0
            assert strings_in(store.dir / "past") == {"a": value, "b": value}
        (store.dir / "damaged").write_bytes(SAMPLE.read_bytes().replace(b"new", b"wen"))
        done = replay(store.dir / "damaged", "latest")
        assert done.returncode == 2 and "damaged" in done.stderr, done


for case in sys.argv[2:]:
    globals()[f"case_{case}"]()
