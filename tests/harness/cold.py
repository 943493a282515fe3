# SPDX-License-Identifier: Apache-2.0
"""Data that is larger than a node's memory: the limits, the data, and the work that reads it."""
import concurrent.futures
import contextlib
import ctypes
import os
import pathlib
import random
import threading
import time

from .resp import Error
from .sandbox import run
from .waiting import until

MIB = 1 << 20
# Only a hang takes this long.
STEP_SECONDS = 1800
BYTES_PER_SESSION = 50_000
CLONE_NEWNS = 0x20000


@contextlib.contextmanager
def cgroup(name, memory_bytes, device=None, reads_per_second=0):
    """Yields the words that run a command in new cgroups below this process's own. Raises OSError if
    the machine does not allow that."""
    own = dict(line.split(":", 2)[1:] for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines())
    if "memory" in own:
        limits = [("memory", "memory.limit_in_bytes", memory_bytes),
                  ("blkio", "blkio.throttle.read_iops_device", f"{device} {reads_per_second}")]
    else:
        limits = [("", "memory.max", memory_bytes), ("", "io.max", f"{device} riops={reads_per_second}")]
    with contextlib.ExitStack() as stack:
        words = []
        for controller, file, value in limits if device else limits[:1]:
            group = pathlib.Path(f"/sys/fs/cgroup/{controller}{own.get(controller, '')}/skein-{os.getpid()}-{name}")
            if not group.exists():
                group.mkdir()
                stack.callback(group.rmdir)
                words += ["sh", "-c", 'echo $$ >"$0" && exec "$@"', str(group / "cgroup.procs")]
            with (group / file).open("r+") as limit:
                limit.write(str(value))
        yield words


@contextlib.contextmanager
def loop_disk(folder, size_bytes):
    """Mounts a new disk on the empty `folder`, and yields its device number. The process enters a mount
    namespace, so the disk is gone however it ends."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNS) != 0:
        raise OSError(ctypes.get_errno(), "cannot enter a mount namespace")
    run("mount", "--make-rprivate", "/")
    image = pathlib.Path(folder) / "image"
    with image.open("wb") as file:
        file.truncate(size_bytes)
    run("/sbin/mkfs.ext4", "-q", "-T", "largefile", "-E", "nodiscard,lazy_journal_init=1", image)
    made = run("/sbin/losetup", "--find", "--show", "--direct-io=on", image, status=None)
    image.unlink()
    if made.returncode:
        raise OSError(made.output)
    try:
        run("mount", made.stdout.strip(), folder)
    finally:
        run("/sbin/losetup", "--detach", made.stdout.strip())  # takes effect when it is unmounted
    try:
        device = os.stat(folder).st_dev
        yield f"{os.major(device)}:{os.minor(device)}"
    finally:
        run("umount", "--lazy", folder)


def write(client, commands, batch_count):
    """Repeats the commands that a node has refused, as it does while its memory is short."""
    def send():
        replies = client.pipeline(batch)
        errors = [reply for reply in replies if isinstance(reply, Error)]
        assert all(error.startswith(("OOM", "TRYAGAIN")) for error in errors), errors[0]
        batch[:] = [command for command, reply in zip(batch, replies) if isinstance(reply, Error)]
        return not batch

    commands = iter(commands)
    while batch := [command for _, command in zip(range(batch_count), commands)]:
        until(send, "the writes are accepted")


def write_ballast(client, name, size_bytes):
    """Large values take the least CPU for their size. Returns their number."""
    value, count = random.randbytes(60_000), size_bytes // 60_000 + 1
    write(client, (("SET", f"{name}:{i}", value) for i in range(count)), 16)
    return count


class ColdWork:
    """Fills a cluster through `node`, and has a method for each kind of work on the cold data."""

    def __init__(self, cluster, node, data_bytes):
        self.cluster, self.data_bytes = cluster, data_bytes
        self.client = cluster.client(node, seconds=STEP_SECONDS)
        self.session_count = data_bytes // BYTES_PER_SESSION
        self.element_count = min(data_bytes // 200_000, 6000) // 100 * 100
        self.key_count, self.due = 0, 0
        self.steps = [self.expire, self.read_list, self.read_hash, self.read_set, self.read_sorted_set,
                      self.read_stream, self.change_collections, self.delete_collections, self.scan, self.back_up]

    def fill_collections(self, prefix):
        def element(i):
            return f"{i:06}" + "e" * 1000

        for name, command, words in (("list", "RPUSH", lambda i: [element(i)]),
                                     ("hash", "HSET", lambda i: [i, element(i)]),
                                     ("set", "SADD", lambda i: [element(i)]),
                                     ("zset", "ZADD", lambda i: [i, element(i)]),
                                     ("stream", "XADD", lambda i: ["*", "field", element(i)])):
            write(self.client, ((command, prefix + name, *words(i)) for i in range(self.element_count)), 200)
            self.key_count += 1

    def fill(self):
        """The last ballast pushes all else out of memory. The first tells how long that will take."""
        begun = time.time()
        self.key_count += write_ballast(self.client, "first", self.data_bytes * 7 // 10)
        for prefix in ("read-", "change-", "delete-"):
            self.fill_collections(prefix)
        self.due = int(2 * time.time() - begun) + 2
        value = random.randbytes(2100)
        write(self.client, (("SET", f"session:{i}", value, "EXAT", self.due) for i in range(self.session_count)), 400)
        self.key_count += write_ballast(self.client, "last", self.data_bytes * 3 // 10)
        time.sleep(max(self.due - 0.5 - time.time(), 0))

    def expect(self, count, *command):
        reply = self.client(*command)
        assert (len(reply) if isinstance(reply, list) else reply) == count, (command, str(reply)[:300])

    def expire(self):
        until(lambda: time.sleep(0.2) or int(self.client.info("stats")["expired_keys"]) >= self.session_count,
              "the sessions are removed", seconds=STEP_SECONDS)
        self.expect(self.key_count, "DBSIZE")

    def read_list(self):
        self.expect(self.element_count, "LRANGE", "read-list", 0, -1)

    def read_hash(self):
        self.expect(2 * self.element_count, "HGETALL", "read-hash")

    def read_set(self):
        self.expect(self.element_count, "SMEMBERS", "read-set")

    def read_sorted_set(self):
        self.expect(self.element_count, "ZRANGE", "read-zset", 0, -1)

    def read_stream(self):
        self.expect(self.element_count, "XRANGE", "read-stream", "-", "+")

    def change_collections(self):
        half = self.element_count // 2
        self.expect(0, "LREM", "change-list", 0, "absent")
        self.expect(half, "HDEL", "change-hash", *range(0, self.element_count, 2))
        self.expect(half // 2, "SPOP", "change-set", half // 2)
        self.expect(half, "ZREMRANGEBYRANK", "change-zset", 0, half - 1)
        self.expect(half, "XTRIM", "change-stream", "MAXLEN", half)

    def delete_collections(self):
        """Their pages are freed in the background, also during the next steps."""
        self.expect(5, "DEL", *(f"delete-{name}" for name in ("list", "hash", "set", "zset", "stream")))
        self.key_count -= 5

    def scan(self):
        cursor, keys = None, set()
        while cursor != "0":
            cursor, some = self.client("SCAN", cursor or 0, "COUNT", 1000)
            keys.update(some)
        assert len(keys) == self.key_count, (len(keys), self.key_count)

    def back_up(self):
        backup = self.cluster.dir / "backup"
        self.cluster.run("snapshot", "save", backup, "--connect", self.cluster.address(), seconds=STEP_SECONDS)
        assert backup.stat().st_size > self.data_bytes
        backup.unlink()

    def ping(self, node, stopping):
        """Returns the most reads for which the shard has waited during one PING, and the longest time."""
        pid, most, longest = self.cluster.processes[node].pid, 0, 0

        def faults():
            return int(os.pread(stat.fileno(), 1000, 0).rsplit(b")", 1)[1].split()[9])

        with self.cluster.client(node, seconds=STEP_SECONDS) as client, open(f"/proc/{pid}/task/{pid}/stat") as stat:
            while not stopping.is_set():
                before, begun = faults(), time.monotonic()
                assert client("PING") == "PONG"
                longest, most = max(longest, time.monotonic() - begun), max(most, faults() - before)
                stopping.wait(0.01)
        return most, longest

    def read_bytes(self):
        texts = (pathlib.Path(f"/proc/{self.cluster.processes[node].pid}/io").read_text() for node in self.cluster.running())
        return sum(int(text.split("read_bytes:")[1].split()[0]) for text in texts)

    def take(self, step):
        """Runs a step while every node is pinged, and returns its figures. The nodes have one shard."""
        stopping, begun, before = threading.Event(), time.monotonic(), self.read_bytes()
        with concurrent.futures.ThreadPoolExecutor() as pool:
            pings = [pool.submit(self.ping, node, stopping) for node in self.cluster.running()]
            try:
                step()
            finally:
                stopping.set()
        reads, seconds = map(max, zip(*(ping.result() for ping in pings)))
        return {"seconds": time.monotonic() - begun, "read_mib": (self.read_bytes() - before) / MIB,
                "ping_reads": reads, "ping_ms": seconds * 1000}
