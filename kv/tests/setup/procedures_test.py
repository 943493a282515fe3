#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: one cluster lives through the manual's procedures in any order, and loses no write.

    procedures_test.py SKEIN order SEED [PROCEDURE...]
    procedures_test.py SKEIN full memory|lmdb SEED [PROCEDURE...]

The seed shuffles the procedures, by default all, and chooses the machines. The commands are the code
blocks of secure-cluster.md and regions.md, with only the machines' numbers changed. The machines and
the stand-ins for ssh and systemctl are those of guide_test.py. But db1 to db9 become names without
numbers, and two administrators take turns, each with a copy of the folder.

In the full form each copy of the data takes 70 s ($COPY_SECONDS), which outlasts every default
timeout. The disks are 70 % full, as is --maxmemory, and no write may be refused for lack of room.
A restore or a recovery needs larger disks, so those come last.
"""
import base64
import collections
import contextlib
import json
import os
import pathlib
import random
import re
import shutil
import ssl
import subprocess
import sys
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
import harness
from harness import Client, Disk, Error
import guide_test
import serve_test
from serve_test import SMALL, TOP, Node, name_server

MACHINES = range(1, 10)
NAMES = dict(zip(MACHINES, "oak elm yew ash fir pine larch beech alder".split()))
ADMIN, COLLEAGUE = pathlib.Path("skein-admin"), pathlib.Path("colleague")
PARTITION = "skein cluster rebalance --partitions 4 --replicas 3"
PAIRS = [(f"left{i}", f"right{i}") for i in range(12)]
KEYS = [key for pair in PAIRS for key in pair]
BULK = {f"bulk{i}": f"{i}." * 200 for i in range(300)}
COPY_SECONDS = int(os.environ.get("COPY_SECONDS", "70")) if sys.argv[2] == "full" else 0
BALLAST_COUNT, BALLAST_BYTES = 1000, 32_000
FULL = 0.7
DISASTERS = ("restore", "recover", "take_over")


def until(condition, what):
    return harness.until(condition, what, seconds=harness.PATIENCE + 20 * COPY_SECONDS)


def shell(commands, check=True):
    """A new shell on the workstation, whose operator agrees to every plan."""
    commands = re.sub(r"\bdb(\d)", lambda found: NAMES[int(found[1])], commands)
    commands = commands.replace("db$n", f"$(sed -n ${{n}}p {os.getcwd()}/names)")
    enter = "cd skein-admin\n" * ADMIN.exists()
    done = subprocess.run(["sh", "-ec", enter + commands], input="yes\n", text=True,
                          capture_output=True, env={"PATH": os.environ["PATH"]}, timeout=900 + 40 * COPY_SECONDS,
                          check=False)
    assert done.returncode == 0 or not check, f"{commands}\n{done.stdout}{done.stderr}"
    return done.stdout


def block(page, heading, place=0):
    sections = re.split(r"^## (?:\d+\. )?", (TOP / "docs/store" / page).read_text(), flags=re.M)
    section = next(text for text in sections if text.startswith(heading))
    return re.findall(r"^```sh\n(.*?)^```", section, re.M | re.S)[place]


def renumber(commands, machines):
    """Replaces the numbers of single machines, and the lists of a region such as "4 5 6"."""
    words = {}
    for old, new in machines.items():
        words[str(old)] = str(new)
        if isinstance(old, tuple):
            for form in (lambda ns: " ".join(map(str, ns)), lambda ns: " ".join(f"db{n}" for n in ns),
                         lambda ns: " ".join(f"{n}=db{n}" for n in ns),
                         lambda ns: ",".join(f"db{n}:7001" for n in ns)):
                words[form(old)] = form(new)
    pattern = "|".join(map(re.escape, sorted(words, key=len, reverse=True)))
    return re.sub(rf"(?<![\d-])(?<!-n )({pattern})(?!\d)", lambda found: words[found[1]], commands)


def guide(heading, place=0):
    return shell(block("secure-cluster.md", heading, place))


class App(Client):
    """An application, which has the newest password and trusts only the cluster's authority."""

    def __init__(self, node):
        super().__init__(7001, host=f"10.9.0.{10 + node}", seconds=20, tls_name=NAMES[node],
                         tls=ssl.create_default_context(cafile=ADMIN / "ca.pem"))
        if self("AUTH", "app", (ADMIN / "app.password").read_text().strip()) != "OK":
            self.close()
            raise ConnectionRefusedError(f"db{node} does not have the password yet")


def ask(node, *commands):
    """The last reply, or None unless all succeed."""
    with contextlib.suppress(OSError), App(node) as app:
        replies = app.pipeline(commands)
        return None if any(isinstance(reply, Error) for reply in replies) else replies[-1]
    return None


class Load:
    """Each client raises both counters of its pairs in a transaction, and reads them on any node.

    A counter is never below the number of acknowledged transactions, nor above that of the attempted
    ones, and the two of a pair are equal."""

    def __init__(self, cluster, seed):
        self.cluster, self.faults = cluster, []
        self.least, self.most = collections.Counter(), collections.Counter()
        self.may_lose, self.count, self.longest_pause, self.written = False, 0, 0.0, time.monotonic()
        self.locks = [threading.Lock() for _ in range(2)]
        for i, lock in enumerate(self.locks):
            threading.Thread(target=self.run, args=(PAIRS[i::2], lock, random.Random(f"{seed}.{i}")),
                             daemon=True).start()

    def run(self, pairs, lock, chance):
        apps = {}
        while True:
            time.sleep(0.3 if COPY_SECONDS else 0.03)  # the log must grow much more slowly than a copy
            with lock:
                for step in (self.write, self.read):
                    node = chance.choice(self.cluster.nodes())
                    try:
                        apps[node] = apps.get(node) or App(node)
                        step(apps[node], chance.choice(pairs), node)
                    except OSError:
                        if node in apps:
                            apps.pop(node).close()
                    except Exception as fault:  # it would end only this thread
                        self.faults.append(fault)

    def write(self, app, pair, node):
        self.most[pair] += 1
        replies = app.pipeline([["MULTI"], ["INCR", pair[0]], ["INCR", pair[1]], ["EXEC"]])
        assert not any(str(one).lstrip("-").startswith(("OOM", "NOSPACE")) for one in replies), f"db{node}: {replies}"
        reply = replies[-1]
        if isinstance(reply, Error):
            raise ConnectionAbortedError(reply)
        self.count += 1
        if not self.may_lose:
            self.judge(pair, [value - 1 for value in reply], node)
            self.least[pair] = reply[0]
            self.longest_pause = max(self.longest_pause, time.monotonic() - self.written)
        self.written = time.monotonic()

    def read(self, app, pair, node):
        reply = app("MGET", *pair)
        if isinstance(reply, Error):
            raise ConnectionAbortedError(reply)
        if not self.may_lose:
            self.judge(pair, [int(value or 0) for value in reply], node)

    def judge(self, pair, values, node):
        assert self.least[pair] <= values[0] == values[1] <= self.most[pair], \
            f"db{node} has {pair} = {values}, outside of {self.least[pair]} to {self.most[pair]}"

    def progress(self):
        goal = self.count + 10
        until(lambda: self.faults or self.count >= goal, "the clients write")
        assert not self.faults, self.faults

    def on(self, node):
        """The counters in the node's own replicas, which are at least as new as this call."""
        return {key: int(until(lambda key=key: ask(
            node, "SKEIN READ FOLLOWER", ["MGET", key]), f"db{node} has {key}")[0] or 0) for key in KEYS}

    def acknowledged(self):
        return {key: self.least[pair] for pair in PAIRS for key in pair}

    @contextlib.contextmanager
    def losing(self, kept, is_atomic=True):
        """A disaster, which may lose any write that is newer than the values `kept`."""
        self.may_lose = True
        yield
        with self.locks[0], self.locks[1]:
            node = self.cluster.voters[0]
            values = dict(zip(KEYS, until(lambda: ask(node, ["MGET", *KEYS]), "a read")))
            for pair in PAIRS:
                left, right = (int(values[key] or 0) for key in pair)
                assert kept[pair[0]] <= left <= self.most[pair] and kept[pair[1]] <= right <= self.most[pair] \
                    and (left == right or not is_atomic), (pair, left, right, kept, self.most[pair])
                if left != right:
                    until(lambda pair=pair, left=left: ask(node, ["SET", pair[1], left]), "a repair")
                self.least[pair] = left
            self.may_lose, self.written = False, time.monotonic()


class Cluster:
    """What the operator believes, and the procedures."""

    def __init__(self, seed, full):
        self.chance, self.full = random.Random(seed), full
        self.voters, self.learners, self.unused, self.is_partitioned = [1, 2, 3], [], list(MACHINES[3:]), False
        self.chooses_numbers = False
        guide("Start")
        guide("Start", 1)
        until(lambda: "tolerated: 1" in shell("skein status", check=False), "all have joined")
        guide("Connect")
        self.set_up_backups()
        until(lambda: ask(1, *(["SET", key, value] for key, value in BULK.items())), "the keys")
        if full:
            full.fill()
        self.load = Load(self, seed)
        shutil.copytree(ADMIN, COLLEAGUE)

    def change_shift(self, has_new_secrets):
        """The other administrator gets the newer folder, and works next."""
        if has_new_secrets:
            said = shell(f"cd ../{COLLEAGUE}; ! skein cluster restart 2>&1")
            assert "this folder" in said and "restarting" not in said, said
        shell(f"rsync -rc --delete ./ ../{COLLEAGUE}; cd ..; mv {ADMIN} away; mv {COLLEAGUE} {ADMIN}; mv away {COLLEAGUE}")

    def set_up_backups(self):
        (ADMIN / "rclone.conf").write_text(f"[offsite]\ntype = alias\nremote = {os.getcwd()}\n")
        guide("Back up")

    def nodes(self):
        return self.voters + self.learners

    def check(self):
        wanted = {**dict.fromkeys(self.voters, "voter"), **dict.fromkeys(self.learners, "learner")}
        members = json.loads(shell("skein cluster members --json"))["members"]
        assert {member["node"]: member["role"] for member in members} == wanted, members
        assert re.findall(r"^\d+", (ADMIN / "peers").read_text(), re.M) == list(map(str, sorted(wanted)))
        until(lambda: "health: ok" in shell("skein status", check=False), "the cluster is healthy")
        assert self.map()["partitioned"] == self.is_partitioned
        for node in self.nodes():
            assert until(lambda node=node: ask(node, ["MGET", *BULK]), f"db{node} reads") == list(BULK.values())
        if self.full:
            self.full.check(self.voters[-1])
        self.load.progress()

    def map(self):
        return json.loads(shell("skein cluster partitions --json"))

    def lose(self, nodes):
        for n in nodes:
            shell(f"ssh root@db{n} 'systemctl stop skein@{n} && rm -rf /var/lib/skein/{n} /etc/skein/{n}.*'")

    def admit(self, commands, new):
        """Runs commands that bring in the machines `new`, whose nodes must get the machines' numbers."""
        if self.chooses_numbers:
            setup, rest = commands.split("\n", 1)
            for n in new:
                setup = setup.replace(f"db{n}", f"{n}=db{n}")
            commands = f"{setup}\n{rest}"
        shell(commands)

    def restart_partitions(self):
        if self.is_partitioned:
            shell(PARTITION)

    # ---- the procedures ----

    def certificates(self):
        guide("Renew")
        guide("Restart")

    def keys(self):
        before = (ADMIN / "peers").read_text()
        guide("Renew", 1)
        guide("Restart")
        members = shell("skein cluster members --json")
        assert not any(key in members for key in re.findall("=(.*)@", before))

    def passwords(self):
        for place in (0, 1):
            guide("Change the passwords", place)
            guide("Restart")

    def add(self):
        new = self.unused.pop(0)
        self.admit(renumber(block("secure-cluster.md", "Add"), {4: new}), [new])
        self.voters.append(new)

    def replace(self):
        old, new = self.chance.choice(self.nodes()), self.unused.pop(0)
        if self.chance.random() < 0.5:
            shell(f"skein cluster can-stop {old} --wait")
            self.lose([old])
        self.admit(renumber(block("secure-cluster.md", "Add", 1), {2: old, 5: new}), [new])
        role = self.voters if old in self.voters else self.learners
        role[role.index(old)] = new

    def disk(self):
        node = self.chance.choice(self.nodes())
        shell(f"skein cluster can-stop {node} --wait")
        self.lose([node])
        shell(f"rsync -rc {node}.* root@db{node}:/etc/skein/\n"
              f"ssh root@db{node} systemctl enable --now skein@{node}")
        until(lambda: "health: ok" in shell("skein status", check=False), f"db{node} is back")

    def partition(self):
        shell(PARTITION)
        self.is_partitioned = True

    def region(self):
        new = [self.unused.pop(0) for _ in range(3)]
        self.admit(renumber(block("regions.md", "Add the copy"), {(4, 5, 6): new}), new)
        self.learners += new

    def move(self):
        shell(renumber(block("regions.md", "Move"), {(1, 2, 3): self.voters, (4, 5, 6): self.learners}))
        self.voters, self.learners = self.learners, self.voters
        now = self.map()
        copies = {one["partition"] for one in now["replicas"] if one["node"] in self.learners
                  and one["state"] not in ("empty", "unknown")}
        assert copies >= {one["id"] for one in now["partitions"]}, now

    def take_over(self):
        kept = self.load.acknowledged()
        begun = time.monotonic()

        def has_caught_up():
            lags = re.findall(r"the copy on node \d+ is at most (\d+) s", shell("skein status", check=False))
            return len(lags) == len(self.learners) and max(map(int, lags)) < time.monotonic() - begun - 5
        until(has_caught_up, "the copy has the writes")
        machines = {(4, 5, 6): self.learners, 4: self.learners[0]}
        with self.load.losing(kept, is_atomic=not self.is_partitioned):
            self.lose(self.voters)
            self.voters, self.learners = self.learners, []
            for place in (0, 1):
                shell(renumber(block("regions.md", "Take over", place), machines))
            self.set_up_backups()
            self.restart_partitions()
        # The new folder counts on from its own highest node, and does not know the lost ones.
        self.chooses_numbers = max(self.voters) + 1 not in self.unused[:1]

    def restore(self):
        kept = self.load.acknowledged()
        shell("rsync -rc snapshot.* root@db3:/etc/skein/; ssh root@db3 systemctl start skein-snapshot")
        self.load.progress()
        with self.load.losing(kept):
            guide("Restore")
            self.restart_partitions()

    def recover(self):
        # The guide's one survivor must have every partition.
        whole = [n for role in (self.voters, self.learners) for n in role
                 if not self.is_partitioned or len(role) <= 3]
        if not whole:
            self.remove()
            self.check()
            whole = self.voters
        survivor = self.chance.choice(whole)
        if self.is_partitioned:
            shell("skein cluster rebalance")
        with self.load.losing(self.load.on(survivor), is_atomic=not self.is_partitioned):
            self.lose(n for n in self.nodes() if n != survivor)
            guide("Recover")

    def remove(self):
        node = self.chance.choice(self.voters)
        shell(f"skein cluster drain {node}\n" * self.is_partitioned +
              f"skein cluster remove db{node} --wait")
        self.voters.remove(node)


def shuffled(names, chance):
    """Those that need a second region keep their order, and follow it."""
    chance.shuffle(names)
    ordered = [name for name in ("region", "move", "take_over") if name in names]
    rest = iter(ordered)
    return [next(rest) if name in ordered else name for name in names]


class Full:
    """Makes 32 MB stand for a full node."""

    size = BALLAST_COUNT * BALLAST_BYTES
    # The reserve shrinks with the data. The history leaves two reserves free, and with a reserve of 0
    # it takes the default for that, which is half of this data.
    FLAGS = ["--segment-bytes", "1M", "--disk-reserve-bytes", "2M"]

    def __init__(self, store):
        # The manual asks a store in memory for the room of a second checkpoint. History must give way.
        used = self.size * (2 if store == "memory" else 1) + self.size // 4
        self.disks = {n: Disk(size_bytes=int(used / FULL)) for n in MACHINES}
        flags = {"SKEIN_STORE": store, "SKEIN_SNAPSHOT_BYTES_PER_SECOND": self.size // COPY_SECONDS,
                 "SKEIN_CHECKPOINT_LOG_BYTES": "1M", "SKEIN_KEEP_LOG_BYTES": "256K", "SKEIN_CATCHUP_LOG_BYTES": "4M",
                 "SKEIN_MAXMEMORY": int(self.size / FULL)}
        for n, disk in self.disks.items():
            variables = flags | disk.attach(pathlib.Path(f"n{n}/disk").absolute()) | {"LIMITED_DISK": self.folder(n)}
            pathlib.Path(f"n{n}/limits").write_text("env " + " ".join(f"{k}={v}" for k, v in variables.items()))

    @staticmethod
    def folder(node):
        return pathlib.Path(f"/var/lib/skein/{node}")

    @staticmethod
    def value(key):
        return base64.b64encode(random.Random(key).randbytes(BALLAST_BYTES // 4 * 3)).decode()

    def fill(self):
        with App(1) as app:
            for key in range(BALLAST_COUNT):
                reply = app("SET", f"ballast{key}", self.value(key))
                assert reply == "OK", (key, reply)
        for disk in self.disks.values():
            disk.change(checkpoint_bytes_per_second=self.size // COPY_SECONDS)

    def enlarge(self):
        """These procedures keep the old data beside the new, and ask for twice the backup's size."""
        for disk in self.disks.values():
            disk.change(size_bytes=disk.limits["size_bytes"] + 3 * self.size)

    def check(self, node):
        with App(node) as app:
            for first in range(0, BALLAST_COUNT, 50):
                keys = range(first, first + 50)
                assert app("MGET", *(f"ballast{key}" for key in keys)) == list(map(self.value, keys))


def test_order():
    live(int(sys.argv[3]), sys.argv[4:])


def test_full():
    # A split needs room for copies of the whole partition.
    live(int(sys.argv[4]), sys.argv[5:], store=sys.argv[3], left_out="partition")


def live(seed, names, store=None, left_out=None):
    chance = random.Random(seed)
    if not names:
        names = ["certificates", "keys", "passwords", "add", "replace", "disk", "partition", "region",
                 "move", "restore", "recover", *["take_over"] * (seed % 2)]
        names = [name for name in names if name != left_out]
    pathlib.Path("names").write_text("".join(f"{name}\n" for name in NAMES.values()))
    name_server(*(f"--host-record={NAMES[i]}.test,10.9.0.{10 + i}" for i in MACHINES))
    for i in MACHINES:
        Node(i, [], program=["true"])
    guide_test.furnish(Full.FLAGS if store else SMALL)
    cluster = Cluster(seed, store and Full(store))
    for name in sorted(shuffled(names, chance), key=lambda name: bool(store) and name in DISASTERS):
        if store and name in DISASTERS:
            cluster.full.enlarge()
        begun, cluster.load.longest_pause = time.monotonic(), 0
        print(f"{name}: ", end="", flush=True)
        try:
            getattr(cluster, name)()
            cluster.change_shift(name in ("certificates", "keys", "passwords"))
            cluster.check()
        except BaseException:
            print("FAILED; replay:", *sys.argv, "\n", shell("skein status 2>&1 || true; skein cluster partitions 2>&1", False))
            raise
        print(f"{time.monotonic() - begun:.0f} s, writes paused for {cluster.load.longest_pause:.1f} s; "
              f"voters {cluster.voters}, learners {cluster.learners}", flush=True)
    print(f"order {seed} passed, with {cluster.load.count} acknowledged transactions")


if __name__ == "__main__":
    sys.exit(serve_test.main(globals()))
