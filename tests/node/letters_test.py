#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: an operator's restores, loads and recoveries do to a service's messages what the manual says.

    letters_test.py SKEIN LETTERS [CASE...]

`write_sample` stores letters_sample.tar.xz. Never do so again once that is released.
"""
import os
import pathlib
import re
import shutil
import struct
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Cluster, run, until, web

SKEIN, LETTERS = (os.path.abspath(path) for path in sys.argv[1:3])
SAMPLE = pathlib.Path(__file__).resolve().with_name("letters_sample.tar.xz")
KEYS = "ABCD"
START = "skein cluster start-handlers"
LONG_MS = 2**32 - 1


class Letters(Cluster):
    """One node, whose handlers fail until it is started again."""

    def __init__(self):
        super().__init__(SKEIN, 1, "--shards", 1, "--segment-bytes", "64K", started=False, graceful=False)
        self.backup = self.dir / "backup"

    def server(self):
        return [LETTERS]

    def begin(self, *flags, down=False):
        self.start(1, *flags, env={"DOWN": "1"} if down else {})
        self.await_ready(1)

    def manage(self, *words, **options):
        return self.run(*words, "--connect", self.url(1), **options)

    def send(self, action, key, other, number=0):
        letter = struct.pack("<3sxI", (action + key + other).encode(), number)
        assert web.request(self.host, self.base + 1, "POST", "/", letter).status == 200

    def total(self, action):
        answer = web.request(self.host, self.base + 1, "GET", "/")
        assert answer.status == 200, answer
        return sum(number for name, number in struct.iter_unpack("<3sxI", answer.body) if chr(name[0]) == action)

    def await_counts(self, **counts):
        until(lambda: all(self.total(action) >= count for action, count in counts.items()), f"{counts} arrive")
        assert {action: self.total(action) for action in counts} == counts and self.total("!") == 0

    def problems(self):
        return {problem["code"]: problem for problem in self.api(1, "GET", "cluster")["problems"]}

    def handled_ids(self):
        return set(re.findall(r"handler got (\w+)", self.log(1)))

    def fill(self):
        """Leaves 4 messages of each kind, of which only the numbered ones have arrived."""
        self.manage("cluster", "rebalance", "--partitions", 2)
        arrived = self.total("w")
        for key, other in zip(KEYS, KEYS[1:] + KEYS[0]):
            for action in "RCELHW":
                self.send(action, key, other, LONG_MS)
        self.await_counts(w=arrived + 4)

    def restore(self, *flags):
        if self.running():
            self.kill(1)
        shutil.rmtree(self.data(1))
        return self.run("snapshot", "restore", self.backup, "--data", self.data(1), *flags).stdout


def copies():
    with Letters() as cluster:
        cluster.begin(down=True)
        cluster.fill()
        until(lambda: len(cluster.handled_ids()) == 8, "each message has had an attempt")
        ids = cluster.handled_ids()
        cluster.manage("backup", "save", cluster.backup)

        assert START not in cluster.restore("--replaces", "original")
        cluster.begin()
        cluster.await_counts(c=4, e=4, w=4)
        assert cluster.handled_ids() == ids and not {"handlers_held", "messages_in_doubt"} & set(cluster.problems())
        cluster.send("C", "A", "B")
        cluster.await_counts(c=5)
        assert len(cluster.handled_ids()) == 9

        def expect_held(arrived):
            cluster.begin()
            assert START in cluster.problems()["handlers_held"]["fix"]
            cluster.send("L", "A", "B", 1500)
            cluster.await_counts(l=arrived, c=0, e=0)

        assert START in cluster.restore("--replaces", "1" * 32)
        expect_held(1)
        assert START in cluster.restore()
        expect_held(1)
        cluster.manage("backup", "save", cluster.dir / "of-copy")
        cluster.kill(1)
        run(LETTERS, "recover", cluster.data(1), "--accept-loss")
        expect_held(2)
        assert "recovered" in cluster.problems()["messages_in_doubt"]["message"]
        os.replace(cluster.dir / "of-copy", cluster.backup)
        assert START in cluster.restore("--replaces", "original")
        expect_held(2)
        cluster.manage("cluster", "start-handlers")
        cluster.await_counts(c=4, e=4)
        assert "handlers_held" not in cluster.problems()


def loads():
    with Letters() as cluster:
        cluster.begin(down=True)
        cluster.fill()
        cluster.manage("backup", "save", cluster.backup)
        cluster.restore("--without-keys", "--replaces", "original")
        cluster.begin(down=True)
        cluster.manage("cluster", "rebalance", "--partitions", 3)
        cluster.manage("backup", "load", cluster.backup)
        cluster.send("W", "A", "B")
        cluster.send("H", "A", "A", 1)  # it replaces the loaded one
        cluster.await_counts(w=5, h=2)
        assert "messages_in_doubt" not in cluster.problems()
        cluster.manage("backup", "load", cluster.backup, "--replace")
        assert "existing data" in cluster.problems()["messages_in_doubt"]["message"]
        cluster.kill(1)
        cluster.begin()
        cluster.send("W", "A", "B")
        cluster.await_counts(w=5, c=4, e=4)

        cluster.manage("backup", "save", cluster.dir / "stale", "--stale")
        cluster.restore("--without-keys")
        cluster.begin()
        cluster.manage("backup", "load", cluster.dir / "stale")
        assert "stale backup" in cluster.problems()["messages_in_doubt"]["message"]


def foreign_loads():
    with Letters() as cluster:
        cluster.begin(down=True)
        cluster.fill()
        cluster.manage("backup", "save", cluster.backup)
        cluster.kill(1)
        shutil.rmtree(cluster.data(1))
        cluster.begin()
        refusal = cluster.manage("backup", "load", cluster.backup, check=False)
        assert refusal.returncode == 1 and "--without-keys" in refusal.stderr, refusal
        assert cluster.total("C") == 0
        # An older tool does not say whose backup it loads.
        row = b"\xff\xfeoutboxh.."
        batch = struct.pack("<I", len(row)) + row + struct.pack("<I", 0)
        answer = cluster.http(1, "PUT", "/api/v1/backup/entries", batch)
        assert answer.status == 409 and b"its cluster" in answer.body, answer


def fatal_messages():
    """A recovery keeps a message that crashes `apply` for the operator, whichever way it has come."""
    for partition_count, other in (1, "A"), (2, "B"):
        with Letters() as cluster:
            def is_halted():
                if cluster.processes[1].poll() is not None:
                    cluster.start(1, env={"BUG": "1"})
                return b'"fatal_entry"' in cluster.http(1, "GET", "/api/v1/cluster").body

            cluster.start(1, env={"BUG": "1"})
            cluster.await_ready(1)
            if partition_count > 1:
                cluster.manage("cluster", "rebalance", "--partitions", partition_count)
            cluster.send("L", "A", other, 1000)
            until(is_halted, "the replica has halted")
            if partition_count > 1:
                partition = cluster.problems()["fatal_entry"]["fix"].split()[-1]
                cluster.manage("cluster", "recover-partition", partition, "--accept-loss")
            else:
                cluster.kill(1)
                run("env", "BUG=1", LETTERS, "recover", cluster.data(1), "--accept-loss")
                cluster.start(1, env={"BUG": "1"})
                cluster.await_ready(1)
            until(lambda: "crashed" in cluster.manage("outbox", "list", check=False).stdout, "the message has failed")
            cluster.send("W", "A", other)
            cluster.await_counts(w=1, l=0)
            cluster.kill(1)
            cluster.begin()
            cluster.manage("outbox", "retry", "--all")
            cluster.await_counts(l=1)


def write_sample():
    """A copy whose handlers were started, with its log, and the stale backup from which it came."""
    with Letters() as cluster:
        cluster.begin(down=True)
        cluster.fill()
        cluster.manage("backup", "save", cluster.backup, "--stale")
        cluster.restore()
        cluster.begin(down=True)
        cluster.manage("cluster", "start-handlers")
        cluster.fill()
        cluster.send("L", "A", "B", 1)
        cluster.await_counts(l=1)
        cluster.api(1, "POST", "snapshot")
        cluster.send("L", "A", "C", 1)
        cluster.await_counts(l=2)
        cluster.kill(1)
        run("tar", "--owner=0", "--group=0", "--exclude=history", "-cJf", SAMPLE, "-C", cluster.dir, "1", "backup")


def sample():
    """Its messages for later are due 49 days after it was written, so their counters may be either way."""
    with Letters() as cluster:
        run("tar", "--no-same-owner", "-xf", SAMPLE, "-C", cluster.dir)
        cluster.begin()
        cluster.send("W", "A", "B")
        cluster.await_counts(w=9, c=8, e=8, r=0)
        assert cluster.total("l") >= 2 and "handlers_held" not in cluster.problems()
        cluster.restore("--replaces", "original")
        cluster.begin()
        cluster.send("W", "A", "B")
        cluster.await_counts(w=5, c=4, e=4)
        assert "stale backup" in cluster.problems()["messages_in_doubt"]["message"]


for name in sys.argv[3:] or ["copies", "loads", "foreign_loads", "fatal_messages", "sample"]:
    globals()[name]()
