#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: workers on healthy nodes get each job of 1 KB to 900 KB once, while the queue's leader changes.

    kv/tests/redis_kept_jobs.py SKEIN TRANSFERS KILLS [FLAG ...]

Four workers take jobs with BLPOP. Before the leader is killed, its own clients finish their commands
and go to the other nodes, because a job is rightly lost with the node that was sending it.
"""
import concurrent.futures
import itertools
import pathlib
import random
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "tests"))
from harness import Cluster, Error, until

WORKERS = 4
SIZES = (1000, 20_000, 70_000, 300_000, 900_000)


class Queue:
    def __init__(self, cluster):
        self.cluster, self.healthy, self.stopping = cluster, [1, 2, 3], False
        self.sent, self.acknowledged, self.taken = {}, set(), []
        self.numbers, self.room = itertools.count(), threading.Semaphore(2 * WORKERS)
        self.nodes, self.lock = {}, threading.Lock()

    def produce(self, client):
        if not self.room.acquire(timeout=0.2):
            return
        number = next(self.numbers)
        self.sent[number] = job = f"{number}:".ljust(random.choice(SIZES), "x")
        if isinstance(client("RPUSH", "jobs", job), Error):
            self.room.release()
        else:
            self.acknowledged.add(number)

    def work(self, client):
        reply = client("BLPOP", "jobs", 0.2)
        if isinstance(reply, Error):
            assert reply.startswith(("NOLEADER", "BUSY")), reply
        elif reply:
            number = int(reply[1].partition(":")[0])
            assert reply[1] == self.sent.pop(number, None), f"job {number} is altered, or came twice"
            self.taken.append(number)
            self.room.release()

    def run(self, place, step):
        while not self.stopping:
            with self.lock:
                node = self.nodes[place] = self.healthy[place % len(self.healthy)]
                healthy = self.healthy
            with self.cluster.client(node) as client:
                while self.healthy is healthy and not self.stopping:
                    step(client)

    def leader(self):
        def look():
            reply = self.cluster.ask(self.healthy[0], "SKEIN", "SLOT", "jobs")
            return not isinstance(reply, Error) and reply[0][2]
        return until(look, "the queue has a leader")

    def transfer(self):
        old = self.leader()

        def has_moved():
            self.cluster.http(old, "POST", "/api/v1/leader/step-down", {"node": old})
            return self.leader() != old
        until(has_moved, f"node {old} hands the queue over")

    def kill(self):
        old = self.leader()
        with self.lock:
            self.healthy = [node for node in (1, 2, 3) if node != old]
        until(lambda: old not in self.nodes.values(), f"the clients leave node {old}")
        self.cluster.kill(old)
        self.cluster.await_serving(*self.healthy)
        self.cluster.start(old)
        self.cluster.await_ready(old)
        with self.lock:
            self.healthy = [1, 2, 3]


def main():
    transfers, kills, flags = int(sys.argv[2]), int(sys.argv[3]), sys.argv[4:]
    with Cluster(sys.argv[1], 3, "--segment-bytes", "16M", *flags) as cluster, \
            concurrent.futures.ThreadPoolExecutor(WORKERS + 1) as pool:
        if "--partitions" in flags:
            until(lambda: cluster.api(1, "GET", "partitions").get("settled"), "the map has settled")
        queue = Queue(cluster)
        clients = [pool.submit(queue.run, place, step)
                   for place, step in enumerate([queue.work] * WORKERS + [queue.produce])]

        def await_jobs(count):
            until(lambda: len(queue.taken) >= count or any(client.done() for client in clients), "jobs flow")
            for client in clients:
                if client.done():
                    client.result()
        try:
            for change in [queue.transfer] * transfers + [queue.kill] * kills:
                await_jobs(len(queue.taken) + WORKERS)
                change()
            await_jobs(len(queue.taken) + WORKERS)
        finally:
            queue.stopping = True
        for client in clients:
            client.result()
        left = {int(job.partition(":")[0]) for job in cluster.ask(1, "LRANGE", "jobs", 0, -1)}
        lost = queue.acknowledged - set(queue.taken) - left
        assert not lost, f"{len(lost)} jobs are lost, of {[len(queue.sent[number]) for number in lost]} bytes"
        print(f"{len(queue.taken)} jobs through {transfers} transfers and {kills} kills, and none is lost")


main()
