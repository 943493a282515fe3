#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: every shard serves transactions, scripts, blocking commands and subscribers, and the commands
that manage clients still reach them there. One node runs without partitions, and then with them.

    shards_test.py SKEIN [tls]      `tls` checks only the subscribers, over TLS
"""
import contextlib
import hashlib
import itertools
import pathlib
import re
import shutil
import socket
import ssl
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness import Error, until
from harness.store import Store

SKEIN = sys.argv[1]
CLIENT_COUNT = 12


def same(got, wanted):
    assert got == wanted, (got, wanted)


def metric(store, name):
    return int(re.search(rf"^skein_kv_{name} (\d+)", store.http(1, "GET", "/metrics").body.decode(), re.M)[1])


def is_closed(client):
    with contextlib.suppress(ConnectionError, ssl.SSLError):
        while True:
            client.read()
    return True


class Crowd:
    """Clients that send together, which keeps the first shard busy enough to migrate them."""

    def __init__(self, stack, store, *log_in):
        self.store, self.admin = store, stack.enter_context(store.client(1))
        self.clients = [stack.enter_context(store.client(1)) for _ in range(CLIENT_COUNT)]
        same(self.admin("FLUSHALL"), "OK")
        self.ids = [client.pipeline([*log_in, "CLIENT ID"])[-1] for client in self.clients]

    def ask(self, *commands):
        """Each client's last reply. A `#` in a command is the client's own key."""
        for n, client in enumerate(self.clients):
            client.send(*([str(word).replace("#", f"{{{n}}}") for word in (one.split() if isinstance(one, str) else one)]
                          for one in commands))
        return [[client.read() for _ in commands][-1] for client in self.clients]

    def check(self, wanted, *commands):
        same(self.ask(*commands), [wanted] * CLIENT_COUNT)

    def until_migrated(self, work):
        """Repeats `work` with 1, 2, ... until other shards have served many of its commands."""
        rounds, before = itertools.count(1), metric(self.store, "commands_lent_total")

        def some():
            for _ in range(10):
                work(next(rounds))
            return metric(self.store, "commands_lent_total") > before + 100
        until(some, "other shards serve the clients")

    def warm(self):
        self.until_migrated(lambda _: self.check("OK", "SET #warm v"))


def check_transactions(stack, store):
    crowd = Crowd(stack, store)

    def work(n):
        crowd.check("QUEUED", "WATCH #a", "MULTI", "INCR #a")
        crowd.check([n, n], "INCR #b", "EXEC")
        crowd.check("OK", "WATCH #w")
        crowd.check("OK", f"SET #w {n}")
        crowd.check(None, "MULTI", "INCR #a", "EXEC")
    crowd.until_migrated(work)
    # Open transactions return to the first shard for these commands.
    crowd.warm()
    crowd.check("QUEUED", "MULTI", "SET #c 1")
    crowd.check(["OK", "x", 0, 2], "ECHO x", "SPUBLISH # m", "INCR #c", "EXEC")
    crowd.warm()
    crowd.check("OK", "MULTI")
    until(lambda: crowd.admin("CLIENT LIST").count("flags=x") == CLIENT_COUNT, "the transactions are listed")


def check_rules(stack, store):
    with store.client(1) as admin:
        same(admin("ACL SETUSER worker reset on nopass +@all ~*"), "OK")
    crowd = Crowd(stack, store, "AUTH worker any")
    crowd.warm()
    crowd.check("QUEUED", "MULTI", "SET #ruled v")
    same(crowd.admin("ACL SETUSER worker -set"), "OK")
    assert all(isinstance(reply, Error) and "NOPERM" in reply for reply in crowd.ask("EXEC"))
    crowd.check(0, "EXISTS #ruled")


def check_scripts(stack, store):
    crowd = Crowd(stack, store)
    loaded = crowd.admin("SCRIPT", "LOAD", "return redis.call('INCR', KEYS[1])")
    crowd.until_migrated(lambda n: crowd.check(n, f"EVALSHA {loaded} 1 #n"))

    def work(n):
        crowd.check(n, ("EVAL", f"redis.call('INCR', KEYS[1]) return {n}", 1, "#m"))
        texts.append(f"redis.call('INCR', KEYS[1]) return {n}")
    texts = []
    crowd.until_migrated(work)
    same(crowd.admin("SCRIPT", "EXISTS", *(hashlib.sha1(text.encode()).hexdigest() for text in texts)), [1] * len(texts))
    crowd.until_migrated(lambda n: crowd.check(n, f"EVALSHA {loaded} 1 #o"))
    same(crowd.admin("SCRIPT FLUSH"), "OK")
    for _ in range(2):
        assert all("NOSCRIPT" in str(reply) for reply in crowd.ask(f"EVALSHA {loaded} 1 #o"))
        crowd.warm()


def check_blocking(stack, store):
    crowd = Crowd(stack, store)
    crowd.until_migrated(lambda n: crowd.check(str(n), f"RPUSH #q {n}", "BLMOVE #q #done LEFT LEFT 0"))
    crowd.check(None, "BLPOP #q 0.02")
    crowd.warm()
    crowd.check(None, "BLPOP #q 0.3")
    for command, push in (("BLPOP {%d}q 0", "RPUSH {%d}q job"), ("XREAD BLOCK 0 STREAMS {%d}s $", "XADD {%d}s * f job")):
        crowd.warm()
        for n, client in enumerate(crowd.clients):
            client.send(command % n, "PING")
        until(lambda: crowd.admin("CLIENT LIST").count("flags=b") == CLIENT_COUNT, "the clients are listed as blocked")
        same(crowd.admin.pipeline([f"CLIENT UNBLOCK {id}" for id in crowd.ids[6:]]), [1] * 6)
        crowd.admin.pipeline([push % n for n in range(6)])
        for n, client in enumerate(crowd.clients):
            same(["job" in str(client.read()), client.read()], [n < 6, "PONG"])
    # An element that comes at once may find its client still on the other shard.
    crowd.warm()
    for n, client in enumerate(crowd.clients):
        client.send(f"BLPOP {{{n}}}q 0")
    crowd.admin.pipeline([f"RPUSH {{{n}}}q soon" for n in range(CLIENT_COUNT)])
    same([client.read()[1] for client in crowd.clients], ["soon"] * CLIENT_COUNT)
    same(crowd.admin.info("clients")["blocked_clients"], "0")


def check_monitor(stack, store):
    crowd = Crowd(stack, store)
    crowd.warm()
    with store.client(1) as monitor:
        same(monitor("MONITOR"), "OK")
        crowd.check(["OK"], "MULTI", "SET #seen v", "EXEC")
        same(sum("seen" in monitor.read() for _ in range(3 * CLIENT_COUNT)), CLIENT_COUNT)


def subscribe(stack, connect, count, channel, *log_in):
    listeners = [stack.enter_context(connect()) for _ in range(count)]
    ids = [one.pipeline([*log_in, "CLIENT ID", f"SUBSCRIBE {channel}"])[-2] for one in listeners]
    return listeners, ids


def check_subscribers(stack, store, connect=None):
    connect = connect or (lambda: store.client(1))
    admin, before = stack.enter_context(store.client(1)), metric(store, "connections_lent_total")
    listeners, ids = subscribe(stack, connect, 40, "news")
    until(lambda: metric(store, "connections_lent_total") >= before + 12, "subscribers are migrated")
    same([admin("PUBSUB NUMSUB news"), admin("CLIENT LIST").count("flags=P")], [["news", 40], 40])
    # Each PING brings its client back and migrates it again, while messages are on their way.
    for first in range(0, 200, 20):
        admin.send(*(f"PUBLISH news {n}" for n in range(first, first + 20)))
        for listener in listeners:
            listener.send("PING")
        same([admin.read() for _ in range(20)], [40] * 20)
        for listener in listeners:
            heard = [listener.read() for _ in range(21)]
            same([int(one[2]) for one in heard if one[0] != "pong"], list(range(first, first + 20)))
    same(admin.pipeline([f"CLIENT KILL ID {id}" for id in ids[34:]]), [1] * 6)
    assert all(map(is_closed, listeners[34:]))
    for listener in listeners[28:34]:
        listener.close()
    until(lambda: admin("PUBSUB NUMSUB news")[1] == 28, "the subscribers that left are gone")

    same(admin("ACL SETUSER reader on nopass +@all &secret"), "OK")
    readers, _ = subscribe(stack, connect, 6, "secret", "AUTH reader any")
    same(admin("ACL SETUSER reader resetchannels"), "OK")
    assert all(map(is_closed, readers))

    slow, _ = subscribe(stack, connect, 3, "flood")
    for one in slow:
        one.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    same(admin("CONFIG", "SET", "client-output-buffer-limit", "pubsub 1mb 0 0"), "OK")
    until(lambda: admin.pipeline([("PUBLISH", "flood", "v" * 100000)] * 5)[-1] == 0, "slow subscribers are closed")
    same(admin("PUBLISH news last"), 28)
    same([listener.read()[2] for listener in listeners[:28]], ["last"] * 28)


def main():
    with Store(SKEIN, 1, "--shards", "3") as store:
        for is_partitioned in (False, True):
            if is_partitioned:
                store.ctl("rebalance", "--partitions", 3, "--replicas", 1)
                store.settled()
            for check in (check_transactions, check_rules, check_scripts, check_blocking, check_monitor, check_subscribers):
                with contextlib.ExitStack() as stack:
                    check(stack, store)
        with contextlib.ExitStack() as stack:
            listeners, _ = subscribe(stack, lambda: store.client(1), 24, "news")
            crowd = Crowd(stack, store)
            crowd.warm()
            for client in crowd.clients:
                client.send("BLPOP never 0")
            store.stop_all()
            assert all(map(is_closed, listeners + crowd.clients))
        assert "clients cut off" not in store.log(1)


class TlsStore(Store):
    def start(self, node, *flags):
        key, certificate = self.dir / "tls.key", self.dir / "tls.crt"
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes",
                        "-subj", "/CN=localhost", "-keyout", key, "-out", certificate], check=True, capture_output=True)
        self.tls = ssl.create_default_context(cafile=certificate)
        self.tls.check_hostname = False
        super().start(node, *flags, "--tls-listen", f"127.0.0.1:{self.base + 2}", "--tls-cert", certificate, "--tls-key", key)


def main_with_tls():
    if not shutil.which("openssl"):
        sys.exit(77)
    with TlsStore(SKEIN, 1, "--shards", "3") as store, contextlib.ExitStack() as stack:
        check_subscribers(stack, store, lambda: store.client(2, tls=store.tls))
        store.stop_all()


if __name__ == "__main__":
    main_with_tls() if "tls" in sys.argv[2:] else main()
