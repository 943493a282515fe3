#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: job queues lose no acknowledged job, and deliver none twice, while leaders are killed.

    kv/tests/redis_queue_drill.py SKEIN [KILLS [FLAG ...]]

Producers and consumers are spread over three nodes, and move on when theirs dies. There are three
queues. In "moved" consumers use BLMOVE and then LREM, and in "stream" XREADGROUP and then XACK: every
acknowledged job must be done, or still held for its consumer. In "popped" they use BLPOP, which as in
Redis loses a job whose reply is cut off: each missing job needs a connection that broke.
"""
import collections
import itertools
import pathlib
import sys
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "tests"))
from harness import OK, Error, Servers, until

QUEUES = ("moved", "popped", "stream")


class Drill:
    def __init__(self, servers):
        self.servers, self.numbers = servers, itertools.count()
        self.producing = self.consuming = True
        self.sent, self.acknowledged, self.done, self.cut_off = (
            collections.defaultdict(list) for _ in range(4))

    def produce(self, client, queue):
        job = b"%d" % next(self.numbers)
        self.sent[queue].append(job)
        words = ["XADD", queue, "*", "job", job] if queue == "stream" else ["RPUSH", queue, job]
        if not isinstance(client(*words), Error):
            self.acknowledged[queue].append(job)
        time.sleep(0.004)

    def consume(self, client, queue):
        words = {"moved": "BLMOVE moved held LEFT RIGHT 0.2", "popped": "BLPOP popped 0.2",
                 "stream": "XREADGROUP GROUP g c COUNT 1 BLOCK 200 STREAMS stream >"}[queue]
        reply = client(*words.split())
        if isinstance(reply, Error):
            raise ConnectionError(reply)
        if reply == ("*", None):
            return
        if queue == "stream":
            entry_id, (_, job) = reply[0][1][0]
            self.done[queue].append(job)
            client("XACK", queue, "g", entry_id)
        else:
            self.done[queue].append(reply if queue == "moved" else reply[1])
        if queue == "moved":
            client("LREM", "held", 1, reply)

    def work(self, step, queue, node):
        client = None
        while self.producing if step == self.produce else self.consuming:
            try:
                client = client or self.servers.client(node)
                step(client, queue)
            except OSError:
                if client and step == self.consume:
                    self.cut_off[queue].append(node)
                client, node = None, node % 3 + 1
                time.sleep(0.02)

    def start(self, step, nodes):
        threads = [threading.Thread(target=self.work, args=(step, queue, node), daemon=True)
                   for queue in QUEUES for node in nodes]
        for thread in threads:
            thread.start()
        return threads

    def progress(self):
        before = {queue: len(self.done[queue]) for queue in QUEUES}
        until(lambda: all(len(self.done[q]) > before[q] + 20 for q in QUEUES), "jobs are done")

    def judge(self, client):
        pending = client("XPENDING", "stream", "g", "-", "+", 10**6)
        held = {"moved": client("LRANGE", "held", 0, -1), "popped": [],
                "stream": [client("XRANGE", "stream", row[0], row[0])[0][1][1] for row in pending]}
        for queue in QUEUES:
            done = set(self.done[queue])
            missing = set(self.acknowledged[queue]) - done - set(held[queue])
            twice, cut_off = len(self.done[queue]) - len(done), len(self.cut_off[queue])
            print(f"{queue}: {len(self.acknowledged[queue])} acknowledged, {len(done)} done, "
                  f"{len(set(held[queue]) - done)} held, {len(missing)} missing, {twice} twice, "
                  f"{cut_off} connections of consumers broke")
            assert twice == 0 and done <= set(self.sent[queue])
            assert len(missing) <= (cut_off if queue == "popped" else 0)


def is_drained(client):
    group = client("XINFO", "GROUPS", "stream")[0]
    return client("EXISTS", "moved", "popped") == 0 and group[group.index(b"lag") + 1] == 0


def main():
    kills = int(sys.argv[2]) if len(sys.argv) > 2 else 20
    flags = ["--tick-ms", "20", "--checkpoint-log-bytes", "256K", *sys.argv[3:]]
    with Servers(sys.argv[1], 3, *flags) as servers:
        assert servers.client(1)("XGROUP", "CREATE", "stream", "g", 0, "MKSTREAM") == OK
        drill = Drill(servers)
        producers, consumers = drill.start(drill.produce, (1, 2)), drill.start(drill.consume, (1, 2, 3))
        for _ in range(kills):
            drill.progress()
            leader = servers.leading()
            servers.kill(leader)
            drill.progress()
            servers.start(leader)
            servers.await_ready(leader)
        drill.producing = False
        for thread in producers:
            thread.join()
        until(lambda: is_drained(servers.client(1)), "the queues are empty")
        drill.consuming = False
        for thread in consumers:
            thread.join()
        drill.judge(servers.client(1))
        print(f"{kills} leader kills: passed")


main()
