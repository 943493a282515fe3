#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: no operation needs a tenth more instructions, system calls or wake-ups than instructions.json records.

    tests/instructions/instructions_test.py BUILD [--record] [--profile FOLDER] [OPERATION...]

valgrind counts what a server executes outside the kernel, libraries included, in a short and in a
long run. The difference leaves out starting and stopping. The two runs are interleaved, and the
first server is suspended while the second starts. So they last equally long, which also leaves out
timers. The one client writes a batch at once and waits for all its answers, so the server does the
same work however the machine schedules it.

Clients without a pipeline are counted on the leader and on a follower of three nodes, together with
the system calls and wake-ups that they cause. harness/lockstep.py makes those counts repeat.

Counts depend on the compiler and the C library, so each toolchain has its own. --record (`make
instructions`) replaces those of this toolchain, and scales the others by the same factors.
"""
import argparse
import json
import os
import platform
import random
import re
import shutil
import signal
import socket
import struct
import subprocess
import sys
import tempfile
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
from harness import ENVIRONMENT, Client, reserve_ports, until
from harness.lockstep import LEASES, Lockstep
from harness.resp import encode

RECORD = Path(__file__).with_name("instructions.json")
BATCH_COUNT = 32
REQUEST_COUNT = 4  # in a batch of an application, whose pipelines are short
SHORT_BATCHES, LONG_BATCHES = 100, 1300
KEY_COUNT = SHORT_BATCHES * BATCH_COUNT
# The least and the most that a count may be, relative to the record. One far below it means that
# the work was not done, or that the record is too old to notice a rise.
BOUNDS = (0.7, 1.1)
UNKNOWN_TOOLCHAIN_BOUNDS = (0.5, 1.5)


def expect(stream, wanted):
    got = stream.read(len(wanted))
    assert got == wanted, f"the server answered {got[:200]!r}"


def send_sets(stream, batches):
    for first in range(0, batches * BATCH_COUNT, BATCH_COUNT):
        stream.write(b"".join(b"*3\r\n$3\r\nSET\r\n$16\r\nkey:%012d\r\n$20\r\n%s\r\n"
                              % (n * 7919 % KEY_COUNT, b"v" * 20)
                              for n in range(first, first + BATCH_COUNT)))
        stream.flush()
        expect(stream, b"+OK\r\n" * BATCH_COUNT)
        yield


def send_gets(stream, batches):
    list(send_sets(stream, SHORT_BATCHES))
    for first in range(0, batches * BATCH_COUNT, BATCH_COUNT):
        stream.write(b"".join(b"*2\r\n$3\r\nGET\r\n$16\r\nkey:%012d\r\n" % (n * 7919 % KEY_COUNT)
                              for n in range(first, first + BATCH_COUNT)))
        stream.flush()
        expect(stream, (b"$20\r\n" + b"v" * 20 + b"\r\n") * BATCH_COUNT)
        yield


def application(request):
    """A small form of a load of bench/suite/real_use.py. request(n) gives commands and their replies."""
    def send(stream, batches):
        for first in range(0, batches * REQUEST_COUNT, REQUEST_COUNT):
            requests = [request(n) for n in range(first, first + REQUEST_COUNT)]
            stream.write(b"".join(encode(command) for commands, _ in requests for command in commands))
            stream.flush()
            expect(stream, b"".join(replies for _, replies in requests))
            yield
    return STORE, send, REQUEST_COUNT


def limit_rate(n):
    script = "local n = redis.call('incr', KEYS[1]) if n == 1 then redis.call('expire', KEYS[1], 6000) end return n"
    return [["EVAL", script, 1, f"limit:{n % 100}"]], b":%d\r\n" % (n // 100 + 1)


def run_job(n):
    job = random.Random(n).randbytes(200)
    return ([["LPUSH", "waiting", job], "LMOVE waiting active RIGHT LEFT", "MULTI", "RPOP active", "INCR done", "EXEC"],
            b":1\r\n$200\r\n%s\r\n+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n$200\r\n%s\r\n:%d\r\n" % (job, job, n + 1))


def use_session(n):
    key, value = f"session:{n % 400}", random.Random(n).randbytes(500)
    return ([["SET", key, value, "EX", 1800], ["GET", key], ["EXPIRE", key, 3600], ["GET", key]],
            b"+OK\r\n$500\r\n%s\r\n:1\r\n$500\r\n%s\r\n" % (value, value))


def send_messages(stream, batches):
    for first in range(1, batches * BATCH_COUNT, BATCH_COUNT):
        frames = b"".join(struct.pack(">BBII", 2, 0, n, 64) + bytes(64)
                          for n in range(first, first + BATCH_COUNT))
        stream.write(frames)
        stream.flush()
        expect(stream, frames)
        yield


def send_http1(stream, batches):
    for _ in range(batches):
        stream.write(b"GET / HTTP/1.1\r\nHost: localhost\r\nAccept: */*\r\n\r\n" * BATCH_COUNT)
        stream.flush()
        for _ in range(BATCH_COUNT):
            expect(stream, b"HTTP/1.1 200 OK\r\n")
            while stream.readline() not in (b"\r\n", b""):
                pass
            expect(stream, b"hello")
        yield


def send_http2(stream, batches, fields=()):
    data, headers, settings, window_update = 0, 1, 4, 8

    def frame(kind, flags, number, payload):
        return struct.pack(">IBI", len(payload) << 8 | kind, flags, number) + payload

    stream.write(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(settings, 0, 0, b"")
                 + frame(window_update, 0, 0, struct.pack(">I", 1 << 30)))
    request = b"\x82\x86\x84\x01\x09localhost"  # HPACK: GET, http, /, and the authority
    # The first request adds the further fields to the table, and the others refer to its entries.
    literals = b"".join(b"\x40%c%s%c%s" % (len(name), name, len(value), value) for name, value in fields)
    indexes = bytes(0x80 + 61 + len(fields) - n for n in range(len(fields)))
    for first in range(0, batches * BATCH_COUNT, BATCH_COUNT):
        stream.write(b"".join(frame(headers, 5, 2 * n + 1, request + (indexes if n else literals))
                              for n in range(first, first + BATCH_COUNT)))
        stream.flush()
        for _ in range(BATCH_COUNT):
            kind = None
            while kind != data:
                word, flags, _ = struct.unpack(">IBI", stream.read(9))
                kind, payload = word & 255, stream.read(word >> 8)
                if kind == settings and not flags:
                    stream.write(frame(settings, 1, 0, b""))
            assert payload == b"hello", f"the server answered {payload!r}"
        yield


STORE = ["skein", "serve", "--node", "1", "--peers", "1=127.0.0.1:{peer_port}", "--listen",
         "127.0.0.1:{port}", "--data", "{folder}/{port}", "--shards", "1", "--segment-bytes", "16M",
         "--tick-ms", "1000", "--command-timeout-ms", "600000",
         "--slowlog-us", "600000000"]  # or the count would depend on how busy the machine is
MESSAGING = ["skein", "msg", "bench", "rep", "--listen", "tcp://127.0.0.1:{port}"]
HTTP = ["examples/http_server", "{port}"]
BROWSER_FIELDS = [
    (b"accept", b"text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8"),
    (b"accept-language", b"en-US,en;q=0.5"), (b"accept-encoding", b"gzip, deflate, br"),
    (b"referer", b"https://shop.example/catalogue"), (b"cookie", b"session=" + b"0123456789abcdef" * 4),
    (b"sec-fetch-dest", b"document"), (b"sec-fetch-mode", b"navigate"), (b"sec-fetch-site", b"same-origin")]
OPERATIONS = {
    "SET": (STORE, send_sets, BATCH_COUNT),
    "GET": (STORE, send_gets, BATCH_COUNT),
    "limiter": application(limit_rate),
    "queue": application(run_job),
    "sessions": application(use_session),
    "message": (MESSAGING, send_messages, BATCH_COUNT),
    "HTTP/1.1": (HTTP, send_http1, BATCH_COUNT),
    "HTTP/2": (HTTP, send_http2, BATCH_COUNT),
    "HTTP/2-browser": (HTTP, lambda stream, batches: send_http2(stream, batches, BROWSER_FIELDS), BATCH_COUNT),
}
# The command, the number of clients, and the node that they use.
ON_THREE_NODES = {f"{command}-{count}x1-{role}": (command, count, role)
                  for role in ("leader", "follower") for command in ("SET", "GET") for count in (1, 50)}
# Here the clients use the leader, so the follower only stores and applies their writes. Its few system
# calls and wake-ups are not recorded, because one more batch of entries would change them by a tenth.
WITHOUT_CLIENTS = {"sessions-50x1-follower": ("sessions", 50, "follower", "leader")}
ON_THREE_NODES |= WITHOUT_CLIENTS
WITH_LEASES = {"GET-50x1-leader-leases": ("GET", 50, "leader")}


class Run:
    """A server under valgrind."""

    def __init__(self, options, folder, name, batches, port):
        self.words, self.send, _ = OPERATIONS[name]
        self.batches, self.port, self.log = batches, port, folder / f"{port}.log"
        self.out = (options.profile or folder) / f"{name.replace('/', '')}.{batches}"
        tool = "callgrind" if options.profile else "cachegrind"
        cpus = sorted(os.sched_getaffinity(0))
        # One processor means one shard. Every machine has epoll, and every valgrind knows it.
        command = ["taskset", "-c", str(cpus[(batches == LONG_BATCHES) % len(cpus)]),
                   options.build / "tests/refuse_io_uring", "ENOSYS", "valgrind", f"--tool={tool}",
                   "--cache-sim=no", "--vgdb=no", f"--{tool}-out-file={self.out}",
                   folder / Path(self.words[0]).name]
        command += [word.format(port=port, peer_port=port + 1, folder=folder) for word in self.words[1:]]
        # The harness's preloaded disk and meson's filling of allocations would be counted too.
        with open(self.log, "wb") as log:
            self.server = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                                           env=ENVIRONMENT | {"LD_PRELOAD": "", "MALLOC_PERTURB_": "0"})

    def __enter__(self):
        return self

    def __exit__(self, failure, *_):
        self.server.kill()
        self.server.wait()
        if failure:
            print(self.log.read_text(), file=sys.stderr)

    def listens(self):
        assert self.server.poll() is None, "the server has ended"
        return "listening" in self.log.read_text()

    def await_start(self):
        until(self.listens, "the server listens")
        if self.words is STORE:
            until(lambda: Client(self.port)("DEL", "nothing") == 0, "the node serves")

    def load(self):
        """Yields after each batch."""
        with socket.create_connection(("127.0.0.1", self.port), timeout=300) as client:
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            with client.makefile("rwb") as stream:
                yield from self.send(stream, self.batches)

    def instructions(self):
        self.server.wait(300)
        return int(re.search(r"^summary: (\d+)", self.out.read_text(), re.MULTILINE)[1])


def count_one(options, folder, name, port):
    with Run(options, folder, name, SHORT_BATCHES, port) as short:
        short.await_start()
        short.server.send_signal(signal.SIGSTOP)
        with Run(options, folder, name, LONG_BATCHES, port + 2) as long:
            long.await_start()
            short.server.send_signal(signal.SIGCONT)
            short_load, long_load = short.load(), long.load()
            for _ in short_load:
                for _ in range(LONG_BATCHES // SHORT_BATCHES):
                    next(long_load)
            assert not list(long_load)
            short.server.terminate()
            long.server.terminate()
            difference = long.instructions() - short.instructions()
    return round(difference / ((LONG_BATCHES - SHORT_BATCHES) * OPERATIONS[name][2]))


def count_alone(options, names):
    base, lock = reserve_ports()
    with tempfile.TemporaryDirectory() as folder:
        # valgrind reads debug information slowly, and rejects that of a newer compiler.
        for program in {OPERATIONS[name][0][0] for name in names}:
            subprocess.run(["objcopy", "--strip-debug", options.build / program,
                            Path(folder) / Path(program).name], check=True)
        counts = {name: count_one(options, Path(folder), name, base + 4 * i) for i, name in enumerate(names)}
    os.close(lock)
    return counts


def count_on_three_nodes(options, loads, flags=()):
    names = [name for name in options.operations if name in loads]
    if not names:
        return {}
    counts = {}
    with Lockstep(options.build / "skein", options.profile, flags) as cluster:
        for name in names:
            measured = cluster.measure(*loads[name])
            counts[name] = round(measured.pop("instructions"))
            if name not in WITHOUT_CLIENTS:
                counts |= {f"{name}, {what}": round(count, 3) for what, count in measured.items()}
    return counts


def count_all(options):
    return (count_alone(options, [name for name in options.operations if name in OPERATIONS]) |
            count_on_three_nodes(options, ON_THREE_NODES) | count_on_three_nodes(options, WITH_LEASES, LEASES))


def toolchain_of(build):
    text = subprocess.check_output(["readelf", "-p", ".comment", build / "skein"], text=True)
    # A program from clang also names the GCC that built the C library's start files.
    found = re.search(r"(clang) version (\d+)", text) or re.search(r"(GCC): .*\) (\d+)", text)
    compiler = " ".join(found.groups()) if found else "an unknown compiler"
    return f"{platform.machine()}, {compiler}, {' '.join(platform.libc_ver())}"


def reason_to_skip(build):
    rows = json.loads((build / "meson-info/intro-buildoptions.json").read_text())
    value = {row["name"]: row["value"] for row in rows}
    if (value["optimization"] != "2" or value["b_sanitize"] not in ("none", ["none"], [])
            or value["b_coverage"] or value["b_lto"] or value["mutations"] or value["portable"]):
        return "the counts are those of the default build, as `make build` configures it"
    if not shutil.which("valgrind"):
        return "valgrind is not installed"
    if subprocess.run([build / "tests/refuse_io_uring", "ENOSYS", "true"], check=False).returncode:
        return "this kernel has no seccomp"
    return None


def record(records, toolchain, counts):
    own = records.setdefault(toolchain, {})
    for name, count in counts.items():
        before = own.get(name, count)
        for other in records.values():
            other[name] = round(other.get(name, before) * count / before, None if isinstance(count, int) else 3)
        own[name] = count
    RECORD.write_text(json.dumps(records, indent=2) + "\n")
    print(f"recorded for {toolchain}: {counts}")


def check(records, toolchain, counts):
    """Returns whether all counts are within their bounds."""
    least, most = BOUNDS
    if toolchain not in records:
        least, most = UNKNOWN_TOOLCHAIN_BOUNDS
        print(f"{toolchain} has no record, so only a rise to {most} times another's fails")
    recorded = records.get(toolchain) or next(iter(records.values()))
    passed = True
    for name, count in counts.items():
        ratio = count / recorded[name]
        verdict = "ok" if least <= ratio <= most else "FAULT"
        passed &= verdict == "ok"
        print(f"{verdict:6}{name:32}{count:7,}, which is {ratio:.3f} of {recorded[name]:,}")
    if not passed:
        print("--profile FOLDER writes files for callgrind_annotate. "
              "If the change is intended, run `make instructions`.")
    return passed


def main():
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    names = [*OPERATIONS, *ON_THREE_NODES, *WITH_LEASES]
    parser.add_argument("build", type=Path)
    parser.add_argument("--record", action="store_true")
    parser.add_argument("--profile", type=Path, metavar="FOLDER", help="keep callgrind's files here")
    parser.add_argument("operations", nargs="*", default=names, metavar="OPERATION", help=", ".join(names))
    options = parser.parse_intermixed_args()
    if set(options.operations) - set(names):
        parser.error("the operations are " + ", ".join(names))
    if reason := reason_to_skip(options.build):
        print(f"skipped: {reason}")
        return 77
    if options.profile:
        options.profile.mkdir(parents=True, exist_ok=True)
    records, toolchain = json.loads(RECORD.read_text()), toolchain_of(options.build)
    counts = count_all(options)
    if options.record:
        record(records, toolchain, counts)
        return 0
    return 0 if check(records, toolchain, counts) else 1


sys.exit(main())
