#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a mistake on a running cluster can be undone, exactly, and what cannot be restored is refused.

    undo_test.py SKEIN CASE...
"""
import json
import os
import pathlib
import random
import re
import shutil
import signal
import subprocess
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness import ENVIRONMENT, until
from bank_test import ACCOUNTS, KEYS, NODES, Bank, begin_move
from offsite import Place, object_store
from harness.store import Store, slot, strings_in

SKEIN = os.path.abspath(sys.argv[1])
SAMPLE = pathlib.Path(__file__).resolve().parent / "history-1.piece"


def skein(store, *words, status=0, says=""):
    done = store.run(*words, "--connect", store.address(*store.processes), check=False)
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


def state(store, backup, node=1):
    """The strings of any kind of backup. It replaces the keys of the cluster."""
    with store.client(node) as client:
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
            store.kill(victim := random.choice(NODES))
            bank.await_progress()
            store.start(victim)
            store.await_ready(victim)
            store.settled(condition=lambda map_, count=count: len(map_["partitions"]) >= count)
        bank.await_progress()
    with store.client(1) as client:
        until(lambda: bank.audit(client), "the last audit is answered")
        balances = dict(zip(KEYS, client("MGET", *KEYS)))
        assert client("FLUSHALL") == "OK"
    store.kill(4)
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
    with Store(SKEIN, len(NODES), "--partitions", "6", "--replicas", "3", "--shards", "1") as store:
        store.settled(condition=lambda map_: len(map_["partitions"]) >= 6)
        with object_store(store) as (remote, _):
            place = Place(store, **remote, SKEIN_CONNECT=store.address(*NODES), BACKUP_MAX_LOSS_SECONDS="5")
            with place.shipping():
                moment, balances = run_bank(store)
                place.await_time(now())
            assert b"gap" not in place.run("list")
            for node in NODES:
                if node in store.processes:
                    store.kill(node)
                shutil.rmtree(store.dir / str(node))
            (store.dir / "shipped").write_bytes(place.run("fetch", "--at", moment))
        with Store(SKEIN, 0, "--shards", "1") as new:
            new.run("snapshot", "restore", store.dir / "shipped", "--data", new.dir / "1")
            new.start(1)
            assert new.pipeline(1, [f"GET {key}" for key in balances]) == list(balances.values())


def wrong_writes(*flags):
    with Store(SKEIN, 1, "--shards", "1", *flags) as store, store.client(1) as client:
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
    with Store(SKEIN, 1, "--shards", "1", "--groups", "2") as store:
        store.pipeline(1, ["SET secret classified"])
        until(lambda: "history: reaches back" in skein(store, "status"), "the status shows the history")
        early = now()
        save(store, f"@{int(time.time()) + 3600}", status=1, says="complete only up to")
        save(store, "2 hours ago", status=1, says="does not reach back")
        save(store, "03/04/2027", status=64)
        absent = store.http(1, "GET", "/api/v1/history/files?node=99&partition=0")
        assert absent.status == 503 and b"node 99 does not answer" in absent.body, absent

        store.pipeline(1, ["DEL secret"])
        # The history also has the published messages.
        for rules in ("~public:* &*", "%W~* &*", "~* resetchannels", "~* &* -skein|snapshot"):
            assert store.pipeline(1, [f"ACL SETUSER narrow reset on >password +@all {rules}"]) == ["+OK"]
            for words in (["history", "list"], ["history", "export", store.dir / "piece"],
                          ["snapshot", "save", store.dir / "past", "--at", early, "--stale"]):
                assert not skein(store, *words, "--user", "narrow", "--password", "password", status=1,
                                 says="only an admin who may take a backup")
            with store.resp(1) as resp:
                assert resp("AUTH", "narrow", "password") == "+OK"
                assert resp("SKEIN", "API", "read-history", "stale=true").startswith("-NOPERM")

        skein(store, "history", "hold")
        store.kill(1)
        store.start(1, "--history-ms", "200")
        store.await_ready(1)
        store.pipeline(1, ["SET later 1"])
        assert b"classified" in save(store, early).read_bytes()
        skein(store, "history", "release")
        until(lambda: (reach(store)["from_ms"] or 0) > float(early[1:]) * 1000, "the history expires")

        store.kill(1)
        store.start(1, "--history-disk-bytes", "2M")
        store.await_ready(1)
        store.pipeline(1, [f"SET filler {n:010000}" for n in range(600)] + ["SET secret classified", "DEL secret"])
        until(lambda: (it := reach(store))["from_ms"] and it["nodes"][0]["bytes"] <= 2 << 20, "it is within budget")

        skein(store, "history", "erase", status=64)
        assert "--history-disk-bytes" not in skein(store, "history", "erase", "--yes", says="backups")
        until(lambda: reach(store)["from_ms"], "a new history begins")
        assert not any(b"classified" in file.read_bytes() for file in (store.dir / "1/history").glob("0*"))
        backup, before_restore = save(store, now()), now()

        store.kill(1, signal.SIGTERM)
        shutil.rmtree(store.dir / "1")
        store.run("snapshot", "restore", backup, "--data", store.dir / "1")
        store.start(1)
        store.await_ready(1)
        until(lambda: reach(store)["from_ms"], "the restored cluster has a history")
        save(store, before_restore, status=1, says="does not reach back")
        assert state(store, save(store, now()))["later"] == "1"


def case_long_hold():
    """The end of a hold of three hours leaves the last hour."""
    with Store(SKEIN, 1, "--shards", "1") as store:
        until(lambda: reach(store)["from_ms"], "the history begins")
        skein(store, "history", "hold")
        store.pipeline(1, ["SET key held"])
        save(store, moment := now())
        store.kill(1, signal.SIGTERM)
        for log in (store.dir / "1/history").glob("*.log"):
            os.utime(log, (time.time() - 3 * 3600,) * 2)
        store.start(1)
        store.await_ready(1)
        until(lambda: reach(store)["nodes"][0]["budget_bytes"], "the node has looked at its history")
        skein(store, "history", "release")
        assert store.pipeline(1, ["CONFIG SET history-disk-bytes 16777216"]) == ["+OK"]
        until(lambda: reach(store)["nodes"][0]["budget_bytes"] == 16 << 20, "it has looked again")
        assert b"held" in save(store, moment).read_bytes()


def case_stopped():
    """The operator stops the node after a mistake, and returns after three hours."""
    with Store(SKEIN, 1, "--shards", "1", "--groups", "2") as store:
        until(lambda: reach(store)["from_ms"], "the history begins")
        store.pipeline(1, ["SET a 1", "SET b 2"])
        moment = now()
        store.pipeline(1, ["DEL a"])
        store.kill(1, signal.SIGTERM)
        folder = store.dir / "1/history"
        for log in folder.glob("*.log"):
            os.utime(log, (time.time() - 3 * 3600,) * 2)
        copy = shutil.copytree(folder, store.dir / "copy")
        assert "identity" in store.run("history", "list", "--history", copy, status=1).stderr
        assert "nowhere is not" in store.run("history", "list", "--history", f"{folder},nowhere", status=1).stderr
        *_, deletion = json.loads(store.run("history", "list", "--json", "--history", folder).stdout)["writes"]
        words = ["snapshot", "save", store.dir / "offline", "--at", f"before {deletion['id']}", "--history"]
        # Nothing proves that the other Raft group had no later write.
        assert "--stale" in store.run(*words, folder, status=1).stderr
        store.run(*words, f"{copy},{folder.parent}", "--stale")

        store.start(1)
        store.await_ready(1)
        until(lambda: reach(store)["nodes"][0]["budget_bytes"], "the node has looked at its history")
        assert state(store, save(store, moment)) == state(store, store.dir / "offline") == {"a": "1", "b": "2"}


def case_repair():
    """Keys come back beside those that were written since, or as the table of a new node."""
    with Store(SKEIN, 1, "--shards", "1", "--groups", "2", "--store", "lmdb", "--key-bytes-max", "100") as store:
        items = [str(n) * 100_000 for n in range(4)]  # too much for one command
        load = ["snapshot", "load", store.dir / "past"]
        with store.client(1) as client:
            client.pipeline(["MSET a old b old", ["RPUSH", "list", *items], "SELECT 1", "SET a other", "SELECT 0"])
            skein(store, "snapshot", "save", store.dir / "past")
            client.pipeline(["SET a new", "DEL b", "LPOP list"])
            skein(store, *load, "--list-kept", status=64)
            skein(store, *load, "--to-db", 5, status=1, says="several databases")
            skein(store, *load, "--prefix", "x" * 100, "--keep", status=1, says="--key-bytes-max")
            skein(store, *load, "--keep", "--list-kept", "--dry-run", says='kept in db 1: "a"')
            *kept, summary = map(json.loads, skein(store, *load, "--keep", "--list-kept", "--json").splitlines())
            assert sorted((one["db"], one["key"]) for one in kept) == [(0, "a"), (0, "list"), (1, "a")]
            assert summary["added"] == 1
            skein(store, *load, "--prefix", "was:")
            skein(store, *load, "--db", 0, "--to-db", 5)
            assert client.pipeline(["MGET a b was:a", "LRANGE was:list 0 -1", "LLEN list", "SELECT 5", "GET a",
                                    "LRANGE list 0 -1"]) == [["new", "old", "old"], items, 3, "OK", "old", items]
        store.kill(1)
        shutil.rmtree(store.dir / "1")
        store.run("snapshot", "restore", store.dir / "past", "--data", store.dir / "1", "--store", "lmdb")
        assert not list(store.dir.glob("1/**/checkpoint-*"))
        store.start(1)
        store.check_keys(1, {"a": "old", "b": "old"})


def case_routine():
    """Mass deletions stand out while locks are released all the time."""
    mistakes = {2: [f"DEL app:user:{n}" for n in range(300)], 5: [["DEL", *(f"app:lock:{n}" for n in range(7, 407))]]}
    with Store(SKEIN, 1, "--shards", "1") as store, store.client(1) as client:
        client("MSET", *(word for n in range(300) for word in (f"app:user:{n}", 1)))
        for second in range(8):
            client.pipeline([f"SET app:lock:{n} 1" for n in range(250)] + mistakes.get(second, []) +
                            [f"DEL app:lock:{n}" for n in range(250)])
            time.sleep(1)
        found = json.loads(skein(store, "history", "list", "--deletions", "--json"))["large_deletions"]
        assert {("app:user:0", 300), ("app:lock:7", 400)} <= {(one["key"], one["keys"]) for one in found}, found


def case_minority():
    """One node of three hangs, and then a second one goes."""
    with Store(SKEIN, 3, "--shards", "1", "--groups", "2") as store:
        store.await_edition(3)
        until(lambda: reach(store)["from_ms"], "the history begins")
        store.pipeline(3, ["SET a old", "SET b old"])
        early = now()
        store.pipeline(3, ["SET a new", "SET b new"])
        now()
        store.pipeline(3, ["DEL a"])
        # A shipper's two commands get past the first node, with less time than they would wait for it.
        store.processes[1].send_signal(signal.SIGSTOP)
        for words in (["history", "export", store.dir / "piece"], ["cluster", "record-shipping", 0]):
            for nodes in (store.address(), ",".join(map(store.url, (1, 2, 3)))):
                until(lambda words=words, nodes=nodes: store.run(
                    *words, "--connect", nodes, "--timeout-ms", 1900, check=False).returncode == 0, "it is passed over")
        store.kill(1)
        store.kill(2)
        found = store.run("history", "list", "--json", "--connect", store.address())
        *_, deletion = json.loads(found.stdout)["writes"]
        assert deletion["command"] == "DEL" and re.search("may be missing.*complete only up to", found.stderr), found
        skein(store, "history", "hold", status=1, says="yes")
        save(store, "latest", status=1, says="--stale")
        past = {}
        for moment, *options in ([early], [f"before {deletion['id']}", "--stale"], ["latest", "--stale"]):
            past[store.dir / f"past-{len(past)}"] = save(store, moment, *options).read_bytes()
        refused = store.run("history", "list", "--connect", store.url(3), "--timeout-ms", 500, check=False)
        assert refused.returncode == 1 and "recover" in refused.stderr, refused

        # The history outlasts a recovery, as that message says.
        store.kill(3, signal.SIGTERM)
        store.run("cluster", "recover", "--data", store.dir / "3", "--accept-loss")
        store.start(3)
        store.await_ready(3)
        past[store.dir / "recovered"] = save(store, early).read_bytes()
        for file, content in past.items():
            file.write_bytes(content)
        old = {"a": "old", "b": "old"}
        assert [state(store, file, 3) for file in past] == [old, {"a": "new", "b": "new"}, {"b": "new"}, old]


def case_aborted_split():
    """The root aborts a split, and gets a new base. The partition takes a write before it hears of the abort."""
    with Store(SKEIN, 1, "--shards", "1") as store:
        store.ctl("rebalance", "--partitions", 2, "--replicas", 1)
        store.start(2, "--data-node")
        store.ctl("attach", f"2={store.peer(2)}")
        store.pipeline(2, ["GET any"])
        store.settled("node 2 is up", lambda map_: all(one["up"] for one in map_["nodes"]))
        store.ctl("rebalance")
        partitions = store.settled()["partitions"]
        parent = next(one for one in partitions if one["voters"] == [2])
        held_count = sum(one["voters"] == [1] for one in partitions)
        key = next(f"k{n}" for n in range(1000) if parent["first_slot"] <= slot(f"k{n}") <= parent["last_slot"])
        assert store.pipeline(2, [f"SET {key} old"]) == ["+OK"]
        until(lambda: reach(store)["from_ms"], "the history begins")
        with store.resp(2) as resp:
            store.processes[2].send_signal(signal.SIGSTOP)
            store.ctl("split", parent["id"], "--no-wait")
            until(lambda: store.map()["settled"], "the split is aborted")
            # The root's history begins again, with a checkpoint that contains the abort.
            store.api(1, "POST", "log/compact")
            store.kill(1, signal.SIGTERM)
            shutil.rmtree(store.dir / "1/history")
            store.start(1)
            store.await_ready(1)
            until(lambda: len(list(store.dir.glob("1/history/*.base"))) > held_count, "node 1 has its bases")
            moment = now()
            resp.socket.sendall(f"SET {key} new\r\n".encode())
            store.processes[2].send_signal(signal.SIGCONT)
            assert resp.read() == "+OK"
        store.settled()
        assert strings_in(save(store, moment)) == {key: "old"}


def case_large_table():
    """A table that is too large for the nodes' own history is still exported. A hole stands for its size."""
    with Store(SKEIN, 1, "--shards", "1", "--store", "lmdb") as store:
        store.pipeline(1, ["SET key first"])
        store.kill(1, signal.SIGTERM)
        [table] = (store.dir / "1").glob("*/data.mdb")
        os.truncate(table, 1100 << 20)
        store.start(1)
        store.await_ready(1)
        skein(store, "history", "erase", "--yes")
        store.pipeline(1, ["SET key second"])
        save(store, now(), status=1, says="see: skein history")
        skein(store, "history", says="skein backup ship")
        pieces = store.dir / "pieces"
        pieces.mkdir()
        skein(store, "history", "export", pieces / "1")
        assert not list(store.dir.glob("1/history/*.lent")), "the base was not streamed"
        store.pipeline(1, ["SET key third"])
        moment = now()
        store.pipeline(1, ["FLUSHALL"])
        skein(store, "history", "export", pieces / "2", "--after", pieces)
        assert state(store, save(store, moment, "--history", pieces)) == {"key": "third"}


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
    with Store(SKEIN, 1, "--shards", "1") as store:
        with store.client(1) as client:
            for key, value in values.items():
                assert client("SET", key, value) == "OK"
        assert state(store, save(store, "latest")) == values
        sample = SAMPLE.with_name("history-1-compressed.piece")
        assert sample.stat().st_size < 1000
        store.run("snapshot", "save", store.dir / "past", "--history", sample, "--at", "latest")
        assert state(store, store.dir / "past") == {"a": "abc" * 3000}


def case_sample():
    """The piece has two partitions, and two MSETs across them."""
    with Store(SKEIN, 0) as store:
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
