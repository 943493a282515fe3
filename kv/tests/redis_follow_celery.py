#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a Celery queue under load moves from Redis to three nodes and loses no job. Producer and worker
connect through a TCP proxy, which is switched when the cut-over has ended. The longest pauses are
printed, and not judged, because they depend on the machine.

    kv/tests/redis_follow_celery.py SKEIN
"""
import os
import pathlib
import socket
import subprocess
import sys
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "tests"))
from harness import Servers, until
from harness.peer_tools import require_module

require_module("celery", "celery[redis]==5.5.3")
from celery import Celery

app = Celery("move")
# A job whose delivery is cut off by the switch is delivered again, as after any lost connection.
app.conf.update(task_acks_late=True, broker_transport_options={"visibility_timeout": 5},
                worker_enable_remote_control=False)


@app.task(name="record")
def record(path, number):
    with open(path, "a") as done:
        done.write(f"{number} {time.monotonic()}\n")


class Proxy:
    def __init__(self, port):
        self.port, self.sockets, self.lock = port, [], threading.Lock()
        self.listener = socket.create_server(("127.0.0.1", 0))
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            client, _ = self.listener.accept()
            with self.lock:
                server = socket.create_connection(("127.0.0.1", self.port))
                self.sockets += [client, server]
            for ends in ((client, server), (server, client)):
                ends[1].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                threading.Thread(target=self.copy, args=ends, daemon=True).start()

    @staticmethod
    def copy(source, sink):
        try:
            while data := source.recv(65536):
                sink.sendall(data)
            sink.shutdown(socket.SHUT_WR)
        except OSError:
            pass

    def switch(self, port):
        with self.lock:
            self.port = port
            for one in self.sockets:
                try:
                    one.shutdown(socket.SHUT_RDWR)
                except OSError:
                    pass


def longest_gap(times):
    return max(later - earlier for earlier, later in zip(times, times[1:]))


def move(servers):
    proxy = Proxy(servers.base + servers.start_redis("redis-server", "--repl-diskless-sync-delay", "0",
                                                     "--repl-backlog-size", "64mb"))
    app.conf.broker_url = url = f"redis://127.0.0.1:{proxy.listener.getsockname()[1]}/0"
    done, sent, stop = pathlib.Path(servers.dir, "done"), [], threading.Event()
    done.touch()

    def produce():
        while not stop.wait(0.004):
            record.delay(str(done), len(sent))
            sent.append(time.monotonic())

    def finished():
        return [line.split() for line in done.read_text().splitlines(True) if line.endswith("\n")]

    def await_jobs():
        goal = len(finished()) + 500
        until(lambda: time.sleep(0.2) or len(finished()) >= goal, "jobs are done")

    # The queue has a backlog when the worker starts, and when the copy is made.
    for _ in range(3000):
        record.delay(str(done), len(sent))
        sent.append(time.monotonic())
    producer = threading.Thread(target=produce, daemon=True)
    producer.start()
    follow = [servers.skein, "follow", "--source", f"redis://127.0.0.1:{proxy.port}",
              "--connect", ",".join(f"127.0.0.1:{servers.base + node}" for node in (1, 2, 3))]
    servers.spawn("follow", follow)
    servers.spawn("worker", [sys.executable, __file__, "worker", url])
    await_jobs()
    servers.kill("follow")
    subprocess.run([*follow, "--cut-over"], check=True, timeout=120)
    backlog = servers.client(2)("LLEN", "celery")
    proxy.switch(servers.base + 2)
    servers.kill("redis")
    await_jobs()
    assert producer.is_alive(), "the producer has failed"
    stop.set()
    producer.join()
    deadline = time.monotonic() + 240
    while missing := set(range(len(sent))) - {int(number) for number, _ in finished()}:
        assert time.monotonic() < deadline, f"{len(missing)} jobs are lost"
        time.sleep(0.5)
    times = sorted(float(at) for _, at in finished() if float(at) <= sent[-1])
    print(f"{len(sent)} jobs, none lost, {len(finished()) - len(sent)} run twice, {backlog} queued at the switch;",
          f"longest pause of the producer {longest_gap(sent):.2f} s, of the worker {longest_gap(times):.2f} s")


if sys.argv[1] == "worker":
    app.conf.broker_url = sys.argv[2]
    app.worker_main(["worker", "--pool", "solo", "--without-mingle", "--without-gossip"])
else:
    os.environ["C_FORCE_ROOT"] = "1"
    with Servers(sys.argv[1], 3, "--shards", "1") as cluster:
        move(cluster)
