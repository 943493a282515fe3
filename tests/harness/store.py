# SPDX-License-Identifier: Apache-2.0
"""A partitioned store of real processes, and clients that record what they see."""
import binascii
import contextlib
import itertools
import json
import random
import threading
import time

from .cluster import Cluster
from .waiting import until

SLOTS = 16384
NOT_APPLIED = ("-NOLEADER", "-BUSY", "-STOPPING", "-TRYAGAIN", "-LOADING")


def slot(key):
    return binascii.crc_hqx(key.encode(), 0) % SLOTS


def strings_in(path):
    """The keys of a backup that has only strings. None may appear twice."""
    data, at, result = path.read_bytes(), 9, {}

    def text():
        nonlocal at
        first = data[at]
        size = 1 if first < 0x40 else 2 if first < 0x80 else 5
        count = int.from_bytes(data[at + 1:at + 5], "big") if size == 5 else (
            int.from_bytes(data[at:at + size], "big") & 0x3fff)
        at += size + count
        return data[at - count:at].decode("latin-1")
    while (opcode := data[at]) != 255:
        at += {254: 2, 252: 9}.get(opcode, 1)
        if opcode in (0, 250):
            key, value = text(), text()
            assert opcode == 250 or key not in result, f"{key} appears twice"
            result |= {key: value} if opcode == 0 else {}
    return result


class Store(Cluster):
    def refused(self, why, *words, at=None):
        done = self.ctl(*words, at=at, check=False)
        assert done.returncode != 0 and why in done.stderr, (words, done.returncode, done.stderr)

    def map(self, at=None):
        return json.loads(self.ctl("partitions", "--json", at=at).stdout)

    def settled(self, what="the map has settled", condition=lambda _: True):
        def look():
            now = self.map()
            return (now["partitioned"] and now["current"] and now["settled"] and
                    all(one["leader"] for one in now["partitions"]) and condition(now) and now)
        return until(look, what)

    def info(self, node, section="skein"):
        return super().info(node, section)

    def is_ready(self, node):
        """It knows the leader. Its replicas may still be catching up."""
        return self.info(node).get("leader", "0") != "0"

    def pipeline(self, node, commands):
        """The replies. A command that was not applied, or is in doubt, is repeated."""
        replies, left = [None] * len(commands), list(range(len(commands)))

        def attempt():
            with contextlib.suppress(ConnectionError), self.resp(node) as resp:
                for at in range(0, len(left), 500):
                    resp.send(*(commands[i] for i in left[at:at + 500]))
                    for i in left[at:at + 500]:
                        replies[i] = resp.read()
            left[:] = [i for i in left if replies[i] is None or replies[i].startswith((*NOT_APPLIED, "-UNKNOWN"))]
            return not left
        until(attempt, f"node {node} serves")
        return replies

    def fill(self, count):
        """Only these keys expire, so a node's count of them is exact even under load."""
        commands = [f"SET filler-{i} {i:0100} EX 100000" for i in range(count)]
        assert set(self.pipeline(1, commands)) == {"+OK"}

    def check_filler(self, node, count):
        values = self.pipeline(node, [f"GET filler-{i}" for i in range(count)])
        assert values == [f"{i:0100}" for i in range(count)], "keys are lost or altered"

    def await_copies(self, nodes, total, condition=lambda _: True):
        """The filler keys on each node, once there are `total` copies and no more."""
        counts = {}

        def look():
            counts.update({node: int(self.info(node)["keys_expiring"]) for node in nodes})
            return sum(counts.values()) == total and condition(counts)
        try:
            until(look, f"the nodes hold their shares of {total} copies")
        except AssertionError as error:
            raise AssertionError(counts) from error
        return counts


class Load:
    """Two clients for each eighth of the slots, so that a pause of any partition is noticed."""

    def __init__(self, store, nodes):
        self.store, self.nodes, self.running = store, nodes, True
        self.events, self.acknowledged, self.faults = [], [], []
        self.longest, self.lock, self.processes = (0, ""), threading.Lock(), itertools.count()
        self.phase = "start"
        self.keys = [[key for key in (f"{'nr'[i % 2]}-{i}" for i in range(160))
                      if slot(key) * 8 // SLOTS == part] for part in range(8)]
        self.threads = [threading.Thread(target=self.run, args=(i,), daemon=True) for i in range(16)]

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.running = False
        for thread in self.threads:
            thread.join()
        assert not self.faults, self.faults[:5]

    def record(self, process, kind, function, key, value, observed=""):
        with self.lock:
            self.events.append(f'{{:process {process}, :type :{kind}, :f :{function}, :key "{key}", '
                               f':value {value}{observed}, :time {time.monotonic_ns()}}}\n')

    def attempt(self, resp, key, value):
        """One recorded operation: a read if `value` is None. Returns whether it succeeded."""
        function, words = (("get", ["GET", key]) if value is None else
                           ("add", ["INCRBY", key, value]) if key[0] == "n" else
                           ("put", ["SET", key, value]))
        process, argument = next(self.processes), "nil" if value is None else f'"{value}"'
        self.record(process, "invoke", function, key, argument)
        try:
            reply = resp(*words)
        except OSError:
            reply = ""
        if not reply or reply[0] == "-":
            if reply and not reply.startswith((*NOT_APPLIED, "-UNKNOWN")):
                self.faults.append((words, reply))
            applied = value is not None and not reply.startswith(NOT_APPLIED)
            self.record(process, "info" if applied else "fail", function, key, argument)
            return False
        if function == "get":
            self.record(process, "ok", function, key, "nil" if reply == "$-1" else f'"{reply}"')
        else:
            self.record(process, "ok", function, key, argument,
                        f', :observed "{reply[1:]}"' if function == "add" else "")
        return True

    def run(self, number):
        try:
            self.work(number)
        except Exception as error:
            self.faults.append(error)
            raise

    def work(self, number):
        serials, resp, node = itertools.count(1), None, None
        while self.running and not self.faults:
            serial, begun = next(serials), time.monotonic()
            key = random.choice(self.keys[number // 2])
            # A quarter of the operations write a key that nothing overwrites.
            key = f"once-{{{key}}}-{number}-{serial}" if serial % 4 == 0 else key
            while self.running:
                value = (None if serial % 4 == 1 else random.randint(1, 10**6) if key[0] == "n" else
                         f"v{number}.{next(self.processes)}")
                try:
                    if resp is None:
                        node = random.choice(self.nodes)
                        resp = self.store.resp(node)
                    if self.attempt(resp, key, value):
                        self.acknowledged += [(key, value)] * key.startswith("once")
                        break
                except OSError:
                    pass
                resp = resp and resp.close()
                time.sleep(0.01)
            with self.lock:
                self.longest = max(self.longest, (time.monotonic() - begun, self.phase))
            if serial % 50 == 0 or node not in self.nodes:
                resp = resp and resp.close()
            time.sleep(0.01)

    def check(self):
        """After the load: nothing acknowledged is lost, and the history is linearizable."""
        with self.store.resp(1) as resp:
            for key in itertools.chain(*self.keys):
                until(lambda key=key: self.attempt(resp, key, None), f"{key} is read")
        values = self.store.pipeline(2, [f"GET {key}" for key, _ in self.acknowledged])
        lost = [key for (key, _), value in zip(self.acknowledged, values) if value == "$-1" or value.startswith("-")]
        assert self.acknowledged and not lost, f"acknowledged writes are lost: {lost[:10]}"
        path = self.store.dir / "history"
        path.write_text("; skein history 1\n" + "".join(self.events))
        return self.store.run("check-history", path, "--timeout", 100).stdout.strip()
