#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the shipped history restores what it claims to, and names whatever keeps it from that.

    shipping_test.py SKEIN CASE...
"""
import datetime
import hashlib
import json
import os
import pathlib
import pty
import re
import shutil
import signal
import subprocess
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness import Disk, until
from offsite import Place, object_store
from harness.store import Store

SKEIN = os.path.abspath(sys.argv[1])
SMALL = ["--shards", "1"]


def mark(store, value):
    """Sets the key `state`, and returns a time at which it has that value."""
    assert store.pipeline(1, [f"SET state {value}"]) == ["+OK"]
    ms = time.time_ns() // 10**6 + 2
    until(lambda: time.time_ns() // 10**6 > ms + 2, "the moment has passed")
    return f"@{ms // 1000}.{ms % 1000:03}"


def state_at(place, moment, *options):
    backup = place.run("fetch", "--at", moment, *options)
    [value] = set(re.findall(rb"value-\w{3}", backup))
    return value.decode()


def skein(place, *words, status=0, says="", answer=""):
    done = subprocess.run([SKEIN, *words], env=place.variables, input=answer, capture_output=True, text=True,
                          check=False, timeout=200)
    output = done.stdout + done.stderr
    assert done.returncode == status and says in output, (words, done.returncode, output)
    assert not list(place.temporary.iterdir())
    return output


def age(place, days):
    """Makes all stored pieces older, as far as their names tell."""
    def earlier(match):
        return (datetime.date.fromisoformat(match[0]) - datetime.timedelta(days)).isoformat()
    for piece in place.pieces():
        piece.rename(piece.with_name(re.sub(r"\d{4}-\d\d-\d\d", earlier, piece.name)))
    # The next piece begins where the cursor ends, and would not continue the others otherwise.
    for cursor in place.folder.glob("history/*/cursor"):
        first, name, rest = cursor.read_text().split("\n", 2)
        until_ms = int(rest.split()[3])
        body = re.sub(r"\d{4}-\d\d-\d\d", earlier, name) + "\n" + rest.replace(str(until_ms), str(until_ms - days * 86400000), 1)
        cursor.write_text(f"{hashlib.sha256(body.encode()).hexdigest()}{first[64:]}\n{body}")


def case_pieces():
    with Store(SKEIN, 1, *SMALL, "--partitions", "2") as store:
        store.settled()
        place = Place(store)
        place.run("ship", status=64, says="at least 5", BACKUP_MAX_LOSS_SECONDS="4")
        assert b"neither a backup nor history" in place.run("list")
        too_early = f"@{int(time.time()) - 3600}"
        place.run("ship", "once", says="encrypted for 1")
        until(lambda: b"skein_cluster_shipping_max_lag_seconds 120" in store.http(1, "GET", "/metrics").body,
              "the lag is watched")
        moments = {}
        for value in ("value-one", "value-two", "value-end"):
            moments[value] = mark(store, value)
            place.run("ship", "once", says="continuing")
        start, one, two, end = place.pieces()
        assert not any(b"value-" in piece.read_bytes() for piece in place.pieces())
        store.kill(1)
        assert {value: state_at(place, moment) for value, moment in moments.items()} == {one: one for one in moments}
        assert b"value-end" in place.run("fetch")
        place.run("fetch", "--at=latest", "--into", store.dir / "pieces")
        *_, last = json.loads(store.run("history", "list", "--json", "--history", store.dir / "pieces").stdout)["writes"]
        assert state_at(place, f"before {last['id']}") == "value-two"
        for moment in (too_early, f"@{int(time.time()) + 5}"):
            place.refuses(moment, 1, "outside the shipped history")
        place.refuses("the other day", 64, "")

        def without(piece, moment, says):
            piece.rename(place.folder / "away")
            place.refuses(moment, 2, says)
            assert says.encode() in place.run("list", status=2)
            if piece != start:
                assert state_at(place, moments["value-one"]) == "value-one"
            (place.folder / "away").rename(piece)
        without(two, moments["value-end"], "piece 3 is missing")
        without(end, "latest", "piece 4 is missing")
        without(start, "latest", "the backup before piece 2 is missing")

        whole = two.read_bytes()
        for content in (whole[:-1], b"", whole[:300] + bytes([whole[300] ^ 1]) + whole[301:]):
            two.write_bytes(content)
            place.refuses("latest", 2, two.name)
        two.write_bytes(one.read_bytes())
        place.refuses("latest", 2, "missing")
        two.write_bytes(whole)
        (two.parent / "notes").touch()
        place.run("list", says="notes' is foreign")


def case_timelines():
    with Store(SKEIN, 1, *SMALL) as store:
        place = Place(store, BACKUP_RECIPIENTS="")
        place.run("ship", "once", says="NOT encrypted")
        before = mark(store, "value-old")
        mistake = mark(store, "value-bad")
        place.run("ship", "once")
        first = place.pieces()
        store.kill(1)
        (store.dir / "1").rename(store.dir / "original")
        (store.dir / "backup").write_bytes(place.run("fetch", "--at", before))
        store.run("snapshot", "restore", store.dir / "backup", "--data", store.dir / "1", "--replaces", "original")
        store.start(1)
        store.await_ready(1)
        place.run("ship", "once", says="shipping timeline")
        both = mark(store, "value-new")
        place.run("ship", "once")
        assert [state_at(place, one) for one in (mistake, "latest")] == ["value-bad", "value-new"]

        # The first cluster returns, and continues its own timeline.
        [second] = [piece for piece in place.pieces() if piece not in first and ".log" in piece.name]
        store.kill(1)
        shutil.rmtree(store.dir / "1")
        (store.dir / "original").rename(store.dir / "1")
        store.start(1)
        store.await_ready(1)
        place.run("ship", "once", status=1, says="belongs to another cluster")
        place.run("ship", "once", "--adopt-from", second.parent.name, says="continuing")
        for moment in (both, "latest"):
            place.refuses(moment, 1, "--timeline")
        assert state_at(place, both, "--timeline", first[0].parent.name[:8]) == "value-bad"
        assert state_at(place, both, "--timeline", second.parent.name) == "value-new"
        shutil.copy(second, first[1])
        place.refuses(mistake, 2, first[1].name, "--timeline", first[0].parent.name)

        # A timeline from which the cluster does not descend stays, however old it is.
        age(place, 15)
        place.run("ship", "once", KEEP_COUNT="1")
        assert len(list(second.parent.glob("0*"))) == 2

        # An ancestor goes as a whole, but not while it has one of the newest backups.
        (store.dir / "backup").write_bytes(place.run("fetch", "--at=latest", "--timeline", first[0].parent.name))
        store.kill(1)
        shutil.rmtree(store.dir / "1")
        store.run("snapshot", "restore", store.dir / "backup", "--data", store.dir / "1", "--replaces", "original")
        store.start(1)
        store.await_ready(1)
        age(place, 15)
        (first[0].parent / "cursor").unlink()
        place.run("ship", "once", KEEP_COUNT="2")
        assert first[0].parent.exists()
        place.run("ship", "once", KEEP_COUNT="1")
        assert not first[0].parent.exists() and second.parent.exists()


def case_owner():
    """A copy can read its original's destination, but writes there only after a hand-over."""
    with Store(SKEIN, 1, *SMALL) as store, Store(SKEIN, 1, *SMALL) as copy:
        place = Place(store, BACKUP_RECIPIENTS="")
        mark(store, "value-old")
        place.run("save")
        [first] = place.folder.glob("*.snap")
        copy.kill(1)
        shutil.rmtree(copy.dir / "1")
        copy.run("snapshot", "restore", first, "--data", copy.dir / "1")
        copy.start(1)
        copy.await_ready(1)
        owner = store.api(1, "GET", "cluster")["id"]
        for words in (["save"], ["ship", "once"]):
            place.run(*words, status=1, says=f"--adopt-from {owner}", SKEIN_CONNECT=copy.address(1))
        place.run("remove", first.name, "--yes", status=1, says=f"--adopt-from {owner}", SKEIN_CONNECT=copy.address(1))
        assert sorted(place.folder.iterdir()) == [place.folder / ".skein-owner", first]
        until(lambda: "backup_refused" in problems_of(copy), "the refusal is a problem")

        # Without that file, as release 0.9.0 has left it, the backups themselves say whose they are.
        with Store(SKEIN, 1, *SMALL) as stranger:
            Place(stranger, BACKUP_RECIPIENTS="").run("save")
            (place.folder / ".skein-owner").unlink()
            place.run("save", status=1, says="--adopt-from unknown", SKEIN_CONNECT=stranger.address(1))
        place.run("save")

        # An older backup does not pass under the newest name.
        saved = time.time()
        until(lambda: time.time() > saved + 2, "the next backup gets another name")
        place.run("save", "--adopt-from", owner, SKEIN_CONNECT=copy.address(1))
        assert "backup_refused" not in problems_of(copy)
        place.run("save", status=1, says="belongs to another cluster")
        saved = time.time()
        until(lambda: time.time() > saved + 2, "the next backup gets another name")
        place.run("save", SKEIN_CONNECT=copy.address(1))
        place.run("verify", SKEIN_CONNECT=copy.address(1))
        *_, earlier, newest = sorted(place.folder.glob("*.snap"))
        shutil.copy(earlier, newest)
        for action in ("verify", "rehearse"):
            place.run(action, status=2, says="older than its name", SKEIN_CONNECT=copy.address(1))


def case_released():
    """A destination that release 0.9.0 has written serves its upgraded cluster, and no other."""
    released = pathlib.Path(os.environ["RELEASED_SKEIN"])
    with Store(released, 3, *SMALL) as store, Store(SKEIN, 1, *SMALL) as stranger:
        place = Place(store)
        # As in production, what writes backups cannot read them.
        identity = {"BACKUP_IDENTITY": place.variables.pop("BACKUP_IDENTITY")}
        place.command = [released.with_name("skein-backup")]
        place.run("ship", "once")
        moments = {"value-old": mark(store, "value-old")}
        place.run()
        place.run("ship", "once")
        [saved], stored = place.folder.glob("*.snap*"), place.pieces()

        place.command = [SKEIN, "backup"]
        for words in (["save"], ["ship", "once"]):
            place.run(*words, status=1, says="--adopt-from", SKEIN_CONNECT=stranger.address(1))
        for node in store.founders():  # that release cannot run beside this one
            store.stop(node)
        for node in store.founders():
            store.start(node, program=[SKEIN, "serve"])
        store.await_ready(*store.founders())
        moments["value-new"] = mark(store, "value-new")
        place.run("ship", "once", says="continuing")
        place.run("save")
        assert (place.folder / ".skein-owner").exists() and set(stored) < set(place.pieces())

        place.variables |= identity
        assert saved.name.encode() in place.run("list")
        assert b"value-old" in place.run("fetch", saved.name) and b"value-new" in place.run("fetch")
        assert {value: state_at(place, moment) for value, moment in moments.items()} == {one: one for one in moments}
        place.run("verify")
        place.run("rehearse")


def case_retention():
    with Store(SKEIN, 1, *SMALL) as store:
        place = Place(store, KEEP_DAYS="3", KEEP_COUNT="1")

        def kinds():
            return " ".join(f"{int(piece.name[:10])}{piece.suffixes[-2]}" for piece in place.pieces())
        place.run("ship", "once")
        for day, wanted in enumerate(["1.start 2.base 2.log", "2.base 3.base 3.log", "3.base 4.base 4.log"]):
            mark(store, f"value-00{day}")
            age(place, 40 if day == 0 else 4)
            place.run("ship", "once", says="stored the backup")
            assert sorted(kinds().split()) == wanted.split(), kinds()
        moment = mark(store, "value-end")
        place.run("ship", "once")
        assert state_at(place, moment) == "value-end"
        # A lifecycle rule removes the newest backup and a piece. The shipper notices that.
        for piece in place.pieces():
            if piece.name.startswith("0000000004"):
                piece.unlink()
        place.run("ship", "once", says="piece 4 is missing")
        assert state_at(place, "latest") == "value-end"


def case_stall():
    """While the bucket hangs, the nodes drop their history. One node is down throughout."""
    with Store(SKEIN, 3, *SMALL) as store, object_store(store) as (remote, server):
        place = Place(store, **remote, SKEIN_CONNECT=store.address(3, 1, 2), BACKUP_MAX_LOSS_SECONDS="5")

        def problems():
            return [one["code"] for one in store.api(1, "GET", "cluster")["problems"]]
        store.await_edition(1)
        store.kill(3, signal.SIGTERM)
        with place.shipping():
            shipped = mark(store, "value-one")
            place.await_time(shipped)
            # An idle cluster moves the end of the history, and adds no files.
            count = len(place.pieces())
            for _ in range(3):
                place.await_time(f"@{time.time():.3f}")
            assert len(place.pieces()) <= count + 2
            server.send_signal(signal.SIGSTOP)
            until(lambda: "shipping_lag" in problems(), "the lag is a problem")
            lost = mark(store, "value-two")
            store.fill(100)
            assert "node 3" in store.run("history", "erase", "--yes", "--connect", store.address(1), check=False).stderr
            server.send_signal(signal.SIGCONT)
            until(lambda: "shipping_gap" in problems() and "shipping_lag" not in problems(), "the gap is reported")
            place.await_time(mark(store, "value-end"))
        assert "gap:" in store.log("ship") and b"gap" in place.run("list")
        place.refuses(lost, 1, "lies in a gap")
        assert [state_at(place, one) for one in (shipped, "latest")] == ["value-one", "value-end"]


def case_two():
    """A shipper notices what another has stored, and continues after that."""
    with Store(SKEIN, 1, *SMALL) as store:
        place = Place(store, BACKUP_MAX_LOSS_SECONDS="5")
        moments = {}
        with place.shipping():
            def is_noticed():
                value = f"value-{len(moments):03}"
                moments[value] = mark(store, value)
                place.run("ship", "once")
                return "another skein backup ship" in store.log("ship")
            until(is_noticed, "the second shipper is noticed")
            moments["value-end"] = mark(store, "value-end")
            place.await_time(moments["value-end"])
        assert b"gap" not in place.run("list")
        assert {value: state_at(place, moment) for value, moment in moments.items()} == {one: one for one in moments}


def case_rclone_variables():
    with Store(SKEIN, 1, *SMALL) as store:
        place = Place(store, BACKUP_TO=f":local:{store.dir}/place", RCLONE_PROGRESS="true", RCLONE_EXCLUDE="*",
                      RCLONE_IGNORE_EXISTING="true", RCLONE_MAX_SIZE="1B", RCLONE_CSV="true", RCLONE_HEAD="1",
                      RCLONE_LOG_FILE="/dev/stdout")
        place.run("save", status=64, says="RCLONE_DRY_RUN", RCLONE_DRY_RUN="true")
        for value, noise in (("value-one", {"RCLONE_LOG_LEVEL": "INFO"}), ("value-two", {"RCLONE_VERBOSE": "2"})):
            mark(store, value)
            place.run("ship", "once", **noise)
            assert value.encode() in place.run("fetch", "--at", "latest", **noise)
        place.run("save", says="encrypted for 1", **noise)
        (store.dir / "backup").write_bytes(place.run("fetch", **noise))
        store.run("snapshot", "verify", store.dir / "backup")


def case_successor():
    """All disks are lost, and the empty cluster that takes their place is shipped too."""
    with Store(SKEIN, 1, *SMALL) as store:
        place = Place(store)
        store.fill(2000)
        mark(store, "value-old")
        place.run("ship", "once")
        place.run("save")
        [nightly] = place.folder.glob("*.age")
        nightly.rename(place.folder / "2020-01-01T000000Z.snap.age")
        lost = place.pieces()[0].parent.name[:8]
        owner = store.api(1, "GET", "cluster")["id"]
        store.kill(1)
        shutil.rmtree(store.dir / "1")
        store.start(1)
        store.await_ready(1)
        place.run("ship", "once", status=1, says=f"--adopt-from {owner}")
        place.run("ship", "once", "--adopt-from", owner,
                  says=f"not known to continue timeline {lost}")
        place.refuses("latest", 1, lost)
        own = store.api(1, "GET", "history")["timeline"][:8]
        place.run("rehearse", says=f"has restored timeline {own}")
        assert store.api(1, "GET", "history")["rehearsals"]
        skein(place, "backup", "verify", status=1, says="--timeline")
        assert state_at(place, "latest", "--timeline", lost) == "value-old"
        too_late = mark(store, "value-new")
        place.run("ship", "once")
        place.run("fetch", "--at", too_late, says=f"not known to continue timeline {lost}")
        place.run("save")
        place.run("fetch", status=1, says="--timeline")

        # Nothing of the lost cluster expires, until the operator removes it.
        place.run("ship", "once", KEEP_DAYS="0", KEEP_COUNT="0")
        place.run("save", says="2020-01-01T000000Z.snap.age is kept", KEEP_COUNT="1")
        assert state_at(place, "latest", "--timeline", lost) == "value-old"
        assert re.search(f"timeline {lost}\n.*skein backup remove", skein(place, "status"))
        skein(place, "backup", "remove", "--timeline", own, "--yes", status=1, says="uses another timeline")
        skein(place, "backup", "remove", "--timeline", lost, status=1, says="not confirmed")
        for target in (f"--timeline={lost}", "2020-01-01T000000Z.snap.age"):
            skein(place, "backup", "remove", target, answer="yes")
        place.run("ship", "once")
        assert not re.search(f"{lost}|2020-", skein(place, "status") + skein(place, "backup", "list"))


def on_terminal(command, env):
    """Answers each request for a passphrase, and returns their number."""
    pid, terminal = pty.fork()
    if pid == 0:
        os.execvpe("bash", ["bash", "-c", command], env)
    said, count = b"", 0
    try:
        while more := os.read(terminal, 4096):
            said += more
            if len(re.findall(rb"(?:Enter|Confirm) passphrase[^:]*: ", said)) > count:
                count += 1
                os.write(terminal, b"open sesame\n")
    except OSError:
        pass
    os.close(terminal)
    assert os.waitpid(pid, 0)[1] == 0, said
    return count


def case_keys():
    """A new key is enough from then on, the former one is until then, and either is read once."""
    with Store(SKEIN, 1, *SMALL) as store:
        place = Place(store)
        place.run("ship", "once")
        early = mark(store, "value-old")
        place.run("ship", "once")
        former, former_file = place.variables["BACKUP_RECIPIENTS"], (store.dir / "backup.key").rename(store.dir / "old.key")
        place = Place(store)
        new = place.variables["BACKUP_RECIPIENTS"]
        place.run("ship", "once", says="a new backup follows")
        mark(store, "value-new")
        place.run("ship", "once", BACKUP_RECIPIENTS=new + b", " + new)
        assert sum(".base" in piece.name for piece in place.pieces()) == 1
        assert b"value-old" in place.run("fetch", "--at", early, BACKUP_IDENTITY=former_file)
        place.run("fetch", "--at", "latest", status=2, says=new[:12].decode(), BACKUP_IDENTITY=former_file)
        for text in (place.run("list").splitlines()[-1], store.run("status", "--connect", store.address()).stdout.encode()):
            assert new[:12] in text and former[:12] not in text, text
        assert b"value-new" in subprocess.check_output(
            [*place.command, "fetch", "--at", "latest"], input=(store.dir / "backup.key").read_bytes(),
            env=place.variables | {"BACKUP_IDENTITY": "/dev/stdin"})


def problems_of(store):
    """Only those about what can be restored. A busy machine can have others."""
    return {one["code"]: one["severity"] for one in store.api(1, "GET", "cluster")["problems"]
            if one["code"].startswith(("shipping", "rehearsal", "history", "backup", "no_undo"))}


def case_health():
    """A rehearsal finds what the names cannot show, and the shipper repairs what it can."""
    with Store(SKEIN, 1, *SMALL) as store:
        place = Place(store)
        for _ in range(2):
            place.run("ship", "once")
        place.run("rehearse", status=64, says="BACKUP_IDENTITY", BACKUP_IDENTITY="")
        place.run("rehearse", "--at", "2 hours ago", status=1, says="outside")
        assert not (found := problems_of(store)), found
        start, log = place.pieces()
        log.write_bytes(log.read_bytes()[:-1])
        place.run("rehearse", status=2, says=log.name)
        assert problems_of(store) == {"rehearsal_failed": "warning"}
        place.run("ship", "once", says="a new backup follows")
        place.run("rehearse", says="has restored")
        assert not problems_of(store) and not list(place.temporary.iterdir())
        status = store.run("status", "--connect", store.address()).stdout
        assert f"{place.folder} can restore from" in status and "which restored timeline" in status, status
        start.unlink()
        place.run("ship", "once")
        assert problems_of(store) == {"shipping_damaged": "notice"}


def case_damage():
    """A file that was cut or changed in the place passes neither for a backup nor for a piece."""
    with Store(SKEIN, 1, *SMALL) as store:
        place = Place(store, BACKUP_RECIPIENTS="")
        mark(store, "value-one")
        place.run("save")
        [nightly] = place.folder.glob("*.snap")
        whole = place.run("fetch")
        for content in (whole[:-4096], whole[:5], bytes(len(whole)), whole.replace(b"value-one", b"value-two")):
            nightly.write_bytes(content)
            assert not place.run("fetch", status=1, says="cannot fetch")
        place.run("ship", "once")
        [start] = place.pieces()
        start.write_bytes(b"")
        assert b"can be restored" not in place.run("list", status=2, says="is empty")
        place.run("ship", "once", says="a new backup follows")
        assert problems_of(store) == {"shipping_damaged": "notice"}
        assert state_at(place, "latest") == "value-one"
        history = store.dir / "1/history"
        history.rename(store.dir / "away")
        history.touch()
        assert "history: unknown" in store.run("status", "--connect", store.address(), check=False).stdout


def case_lost_base():
    """If the node's stored base fails while it is copied, the present state is streamed instead."""
    with Store(SKEIN, 1, *SMALL) as store:
        place = Place(store, BACKUP_RECIPIENTS="")
        mark(store, "value-one")
        skein(place, "history", "erase", "--yes")
        for base in until(lambda: list((store.dir / "1/history").glob("*.base")), "there is a base"):
            content = bytes(base.stat().st_size)
            base.unlink()  # it is a link to the checkpoint
            base.write_bytes(content)
        place.run("ship", "once")
        assert state_at(place, "latest") == "value-one"


def case_split():
    """The times after a split are claimed only if the nodes had room for the new partition's base."""
    for budget, has_gap in (("1M", True), ("100M", False)):
        with Store(SKEIN, 1, *SMALL, "--partitions", "2", "--history-disk-bytes", budget) as store:
            store.settled()
            store.pipeline(1, [f"SET filler{n} {os.urandom(5000).hex()}" for n in range(400)])
            place = Place(store, BACKUP_RECIPIENTS="")
            place.run("ship", "once")
            before = mark(store, "value-one")
            store.ctl("rebalance", "--partitions", "3")
            after = mark(store, "value-two")
            store.fill(100)
            for _ in range(2):
                place.run("ship", "once")
            times = place.run("list").decode()
            assert ("gap" in times) == ("shipping_gap" in problems_of(store)) == has_gap, times
            for line in times.splitlines():
                for end in line.split()[1:3] if "can be restored" in line else ():
                    place.run("fetch", "--at", end)
            assert state_at(place, before) == "value-one"
            assert state_at(place, "latest" if has_gap else after) == "value-two"


def case_full_hold():
    """During a hold the writes amount to more than the disk. Later writes are still shipped, and can be undone."""
    flags = ["--segment-bytes", "1M", "--checkpoint-log-bytes", "4M", "--keep-log-bytes", "1M", "--disk-reserve-bytes", "4M"]
    with Store(SKEIN, 1, *SMALL, *flags, started=False) as store:
        store.start(1, disk=Disk(size_bytes=64 << 20))
        store.await_ready(1)
        place = Place(store, BACKUP_RECIPIENTS="")
        place.run("ship", "once")
        skein(place, "history", "hold")
        for _ in range(25):
            with store.client(1) as client:
                for n in range(40):
                    until(lambda n=n: client.pipeline([["SET", f"filler{n}", os.urandom(100_000)]]) == ["OK"], "it is taken")
            place.run("ship", "once")
        moment = mark(store, "value-new")
        assert store.pipeline(1, ["DEL state"]) == [":1"]
        place.run("ship", "once")
        assert "gap" not in place.run("list").decode() and state_at(place, moment) == "value-new"
        skein(place, "snapshot", "save", str(store.dir / "past"), "--at", moment)
        assert b"value-new" in (store.dir / "past").read_bytes()

        def says_so():
            return "hold has given up" in store.run("status", "--connect", store.address(), check=False).stdout
        until(says_so, "the status says that the hold is shorter")
        skein(place, "history", "release")
        until(lambda: not says_so(), "the notice ends with the hold")


def case_downloads():
    """rclone succeeds without having fetched anything, as it does without the permission to read."""
    with Store(SKEIN, 1, *SMALL) as store:
        place = Place(store, BACKUP_TO=f":local,nounc=true:{store.dir}/place")
        for words in (["ship", "once"], ["ship", "once"], ["save"]):
            place.run(*words)
        assert [one["place"] for one in store.api(1, "GET", "history")["places"]] == [f":local:{place.folder}"]
        (store.dir / "rclone").write_text(f'#!/bin/sh\n[ "$1" = "$SKIPPED" ] || exec {shutil.which("rclone")} "$@"\n')
        (store.dir / "rclone").chmod(0o755)
        path, stored = f"{store.dir}:{place.variables['PATH']}", place.pieces()
        for skipped, *words in (("copy", "fetch"), ("copy", "fetch", "--at=latest"), ("cat", "ship", "once")):
            assert not place.run(*words, status=1, says="permission to read", PATH=path, SKIPPED=skipped)
        place.run("list", status=1, says="permission to read", PATH=path, SKIPPED="cat")
        assert place.pieces() == stored
        on_terminal("age -p -o ~/locked ~/backup.key", place.variables)
        assert on_terminal("BACKUP_IDENTITY=~/locked skein backup fetch --at latest >~/backup", place.variables) == 1
        store.run("snapshot", "verify", store.dir / "backup")


def case_outage():
    """However long the cluster is silent, the chain goes on where it was."""
    with Store(SKEIN, 1, *SMALL) as store:
        place = Place(store, BACKUP_MAX_LOSS_SECONDS="5", SKEIN_TIMEOUT_MS="2000")
        with place.shipping():
            store.processes[1].send_signal(signal.SIGSTOP)
            until(lambda: store.log("ship").count("cannot export the history:") >= 6, "the shipper has failed for long")
            store.processes[1].send_signal(signal.SIGCONT)
            place.await_time(mark(store, "value-end"))
        assert sum(".start" in piece.name for piece in place.pieces()) == 1


def case_promise():
    """A bucket that has less than its names or the cluster's record promise does not pass."""
    with Store(SKEIN, 1, *SMALL) as store:
        place = Place(store, BACKUP_RECIPIENTS="")
        place.run("rehearse", status=1, says="no history")
        assert problems_of(store) == {"rehearsal_failed": "warning"}
        place.run("ship", "once")
        mark(store, "value-one")
        place.run("ship", "once")
        shutil.copytree(place.folder, store.dir / "earlier")
        mark(store, "value-two")
        place.run("ship", "once")
        assert store.api(1, "GET", "history")["timeline"] in skein(place, "backup", "rehearse")
        *_, before, last = place.pieces()
        shutil.copy(before, last)
        reached = re.sub(r"T(..)(..)", r"T\1:\2:", before.name.split("_")[2])
        for options in ([], ["--into", store.dir / "pieces"]):
            place.refuses("latest", 2, f"from them is {reached}", *options)
        shutil.rmtree(place.folder)
        (store.dir / "earlier").rename(place.folder)
        assert state_at(place, "latest") == "value-one"
        place.run("rehearse", status=2, says=f"can be restored is {reached}")
        assert problems_of(store) == {"rehearsal_failed": "warning"}

        # The same holds for nightly backups, but not for those of another destination.
        place.variables["BACKUP_TO"] = nightly = store.dir / "nightly"
        nightly.mkdir()
        place.run("save")
        place.run("rehearse")
        [newest] = nightly.glob("*.snap")
        older = newest.rename(nightly / "2020-01-01T000000Z.snap")
        place.run("rehearse", status=2, says=f"recorded the backup {newest.name}")
        place.run("rehearse", older.name)
        place.run("save", BACKUP_TO=place.folder)
        place.run("rehearse")
        for words in (["save", "--lost=db1"], ["rehearse", "--remove-replaced"], ["list", "--attempt=2"]):
            skein(place, "backup", *words, status=64, says="only restore takes")


def case_not_found():
    """rclone reports any 404 as a missing folder, which must not pass for an empty one."""
    with Store(SKEIN, 1, *SMALL) as store:
        place = Place(store, BACKUP_TO=f":local:{store.dir}/place", BACKUP_RECIPIENTS="")
        place.folder.rmdir()
        place.run("ship", "once", says="shipping timeline")
        assert sorted(os.listdir(place.folder)) == [".skein-owner", "history"]
        (store.dir / "rclone").write_text(
            f'#!/bin/sh\ncase "$*" in lsf*$HIDDEN*|cat*$HIDDEN*) exit 3; esac; exec {shutil.which("rclone")} "$@"\n')
        (store.dir / "rclone").chmod(0o755)
        path, stored = f"{store.dir}:{place.variables['PATH']}", place.pieces()
        for hidden in ("place/", "history/", stored[0].parent.name):
            for words in (["ship", "once"], ["fetch", "--at=latest"], ["rehearse"]):
                assert not place.run(*words, status=1, says="not found", PATH=path, HIDDEN=hidden)
        assert place.pieces() == stored


def case_renumbered():
    """A shipper has begun again with number 1 beside pieces that it could not see."""
    with Store(SKEIN, 1, *SMALL) as store:
        place = Place(store, BACKUP_RECIPIENTS="")
        for _ in range(4):
            early = mark(store, "value-old")
            place.run("ship", "once")
        hidden = place.pieces()[0].parent.rename(store.dir / "hidden")
        for _ in range(2):
            mark(store, "value-new")
            place.run("ship", "once")
        for piece in hidden.glob("0*"):
            piece.rename(place.pieces()[0].parent / piece.name)
        place.run("list", says="began again")
        assert [state_at(place, one) for one in (early, "latest")] == ["value-old", "value-new"]
        mark(store, "value-end")
        place.run("ship", "once", says="a new backup follows")
        assert any(piece.match("0000000005_*.base") for piece in place.pieces())
        assert [state_at(place, one) for one in (early, "latest")] == ["value-old", "value-end"]
        place.run("rehearse")


def case_slips():
    """Neither a line without effect nor a wrong clock removes a backup, or hides the newest."""
    with Store(SKEIN, 1, *SMALL) as store:
        settings = store.dir / "snapshot.env"
        place = Place(store, BACKUP_RECIPIENTS="", KEEP_COUNT="1", BACKUP_SETTINGS=settings)
        place.run("ship", "once")  # Among backups of no known cluster, nothing would be stored.
        old, future = (place.folder / f"{year}-01-01T000000Z.snap" for year in (2020, 2090))
        for file in (old, future):
            file.write_text("planted")
        for text in ("export KEEP_DAYS=90", "KEEP_DAYS: 90", "KEPP_DAYS=90", "keep_days=90", "KEEP_DAYS=",
                     "\ufeffKEEP_DAYS=90", "KEEP_DAYS=90\nKEEP_DAYS=9", "NOTE='open\nKEEP_DAYS=90",
                     "TZ=UTC KEEP_DAYS=90", "TZ=UTC \\\nKEEP_COUNT=90"):
            settings.write_text(text)
            place.run("save", status=3, says="snapshot.env:1:")
        settings.write_text("export BACKUP_RECIPIENTS=age1key")
        place.run("save", status=64, says="nothing is stored")
        settings.write_text('# A comment.\r\n\r\nHTTPS_PROXY=\r\nKEEP_DAYS=7\r\n KEEP_DAYS = "14"\r\n')
        place.run("save", status=3, says="KEEP_DAY is ignored", KEEP_DAY="90")
        for library in pathlib.Path("/usr/lib").glob("*/faketime/libfaketime.so.1"):
            mark(store, "value-old")
            place.run("save", status=3, says="clock differs", LD_PRELOAD=library, FAKETIME="+365d",
                      FAKETIME_DONT_FAKE_MONOTONIC="1", ASAN_OPTIONS="verify_asan_link_order=0")
        assert old.exists()
        mark(store, "value-new")
        place.run("save", says=f"removed {old.name}")
        assert b"value-new" in place.run("fetch", says=f"{future.name} is dated in the future")

        # Without the cluster, this machine's clock may as well be slow.
        future.write_bytes(place.run("fetch"))
        store.kill(1)
        assert not place.run("fetch", status=1, says="correct the clock")
        skein(place, "backup", "verify", status=1, says="correct the clock")
        skein(place, "backup", "verify", future.name)


def case_leap():
    """The node and the jobs share a clock that jumps ahead, and the jobs run more than once."""
    library = next(pathlib.Path("/usr/lib").glob("*/faketime/libfaketime.so.1"), None) or sys.exit(77)
    with Store(SKEIN, 1, *SMALL) as store:
        place = Place(store, BACKUP_RECIPIENTS="", KEEP_COUNT="1")
        place.run("ship", "once")
        place.run("save")
        stored = [*place.pieces(), *place.folder.glob("*.snap")]

        def restart(days):
            clock = {"LD_PRELOAD": str(library), "FAKETIME": f"+{days}d", "FAKETIME_DONT_FAKE_MONOTONIC": "1",
                     "ASAN_OPTIONS": "verify_asan_link_order=0"}
            store.kill(1)
            store.start(1, env=os.environ | clock)
            store.await_ready(1)
            place.variables |= clock
        restart(365)
        skein(place, "backup", "ship", "once", status=3, says="365 days without a backup")
        for _ in range(2):
            skein(place, "backup", "save", status=3, says="365 days without a backup")
        assert all(file.exists() for file in stored)
        restart(369)
        skein(place, "backup", "save", says=f"removed {stored[-1].name}")


def case_undo_choice():
    """Undo does not pass off a part of a mistake as all of it."""
    with Store(SKEIN, 1, *SMALL) as store:
        place = Place(store, BACKUP_RECIPIENTS="")
        store.pipeline(1, ["MSET a1 1 a2 2 b 3", "DEL a1", "DEL a2", "SELECT 1", "SET c 4"])
        skein(place, "undo", "--go-back", "--match", "a*", "--keep", "--yes", status=1, says="no write stands out")
        store.pipeline(1, ["MULTI", "SELECT 0", "FLUSHDB", "SELECT 1", "FLUSHDB", "EXEC"])
        flushed = time.time()
        skein(place, "undo", "--go-back", "--keep", "--dry-run", says="would add 2")
        until(lambda: time.time() > flushed + 4, "another flush counts as a deletion of its own")
        store.pipeline(1, ["SELECT 2", "SET d 5", "FLUSHDB"])
        skein(place, "undo", "--go-back", "--keep", "--dry-run", says="An EARLIER large deletion")
        skein(place, "undo", "--go-back", "--keep", "--db", "1", "--yes", says="added 1")
        assert store.pipeline(1, ["SELECT 1", "GET c"]) == ["+OK", "4"]
        place.run("ship", "once")
        skein(place, "undo", "--go-back", "--shipped", "--timeline", "0" * 32, status=1, says="there is no timeline")


def case_undo():
    with Store(SKEIN, 1, *SMALL) as store:
        place = Place(store, BACKUP_RECIPIENTS="")
        place.run("ship", "once")
        store.pipeline(1, ["MSET a* 1 ab 2 count 3 gone 4", "DEL gone"])

        def values():
            return store.pipeline(1, [f"GET {key}" for key in ("a*", "ab", "count", "gone")])
        skein(place, "undo", "--go-back", "--keep", "--replace", status=64)
        skein(place, "undo", "--go-back", "--keep", "--yes", status=1, says="no write stands out")
        assert store.api(1, "GET", "history")["nodes"][0]["held_until_ms"]
        store.pipeline(1, ["FLUSHALL", "SET count 0"])
        assert "FLUSHALL" in skein(place, "undo", "--go-back", "--keep", "--dry-run", "--yes", says="would add 2")
        skein(place, "undo", "--go-back", "--keep", answer="no", status=1, says="not confirmed")
        skein(place, "undo", "--go-back", "--yes", status=1, says="give --replace")
        assert values() == ["$-1", "$-1", "0", "$-1"]
        skein(place, "undo", "--go-back", answer="keep")
        assert values() == ["1", "2", "0", "$-1"]
        store.pipeline(1, ["MSET a* wrong ab right"])
        skein(place, "undo", "--go-back", "--key", "a*", "--replace", "--yes")
        place.run("ship", "once")
        skein(place, "history", "erase", "--yes")
        skein(place, "undo", "--go-back", "--shipped", "--match", "c*", "--replace", answer="yes")
        assert values() == ["1", "right", "3", "$-1"]


if not shutil.which("rclone") or not shutil.which("age"):
    sys.exit(77)
for case in sys.argv[2:]:
    globals()[f"case_{case}"]()
    print("ok", case, flush=True)
