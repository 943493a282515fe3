# SPDX-License-Identifier: Apache-2.0
"""Goal: payloads of 64 KiB to 64 MiB arrive intact, and are copied no more often than promised.
Usage: copies_test.py COUNTER, where COUNTER is the library made of copy_counter.c."""

import ctypes
import itertools
import os
import random
import sys
import tempfile
import zlib
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

COUNTER = os.path.abspath(sys.argv[1])
if os.environ.get("LD_PRELOAD") != COUNTER:
    os.environ["LD_PRELOAD"] = COUNTER
    os.execv(sys.executable, [sys.executable, "-B", *sys.argv])
sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "bindings/python"))
from skein import Socket  # noqa: E402

WAIT, KIB, MIB = 60, 1 << 10, 1 << 20
COPIED = ctypes.c_size_t.in_dll(ctypes.CDLL(COUNTER), "copied_bytes")
DATA = memoryview(random.Random(1).randbytes(MIB + 1) * 64)
BUFFER = memoryview(bytearray(64 * MIB))
MIXED = [64 * KIB, 5, 3 * MIB, 256 * KIB - 5, 100 * KIB, 0, 900, MIB, 70 * KIB, 5 * MIB, 200 * KIB]


def check(frames, expected):
    sums = [0, 0]
    for side, parts in enumerate((frames, expected)):
        for part in parts:
            sums[side] = zlib.crc32(part, sums[side])
    assert sums[0] == sums[1] and len(frames) in (1, len(expected))  # SP joins the parts


def stream(messages, send, receive):
    with ThreadPoolExecutor(1) as pool:
        sending = pool.submit(lambda: [send(frames) for frames in messages])
        for frames in messages:
            check(receive(), frames)
        sending.result()


def lent(server, client, messages, copy=False):
    stream(
        messages,
        lambda frames: client.send_multipart(frames, copy=copy, timeout=WAIT),
        lambda: server.recv_multipart(copy=copy, timeout=WAIT),
    )


def copied(server, client, messages):
    lent(server, client, messages, copy=True)


def into(server, client, messages):
    stream(
        messages,
        lambda frames: client.send_multipart(frames, copy=False, timeout=WAIT),
        lambda: [BUFFER[: server.recv_into(BUFFER, timeout=WAIT)]],
    )


def echoed(server, client, messages):
    def ask(frames):
        check(client.request(frames[0], parts=frames[1:], copy=False, timeout=WAIT).frames, frames)

    def answer():
        request = server.recv(copy=False, timeout=WAIT)
        server.reply(request, request.body, parts=request.parts, copy=False)
        return request.frames

    stream(messages, ask, answer)


def measure(way, url, dialect, sizes, patterns=("pull", "push")):
    """`sizes` has the sizes of the parts of each message."""
    messages = [[DATA[i : i + size] for size in parts] for i, parts in enumerate(sizes)]
    options = {"message_bytes_max": 65 * MIB, "overflow": "block"}
    with Socket(patterns[0], **options) as server, Socket(patterns[1], **options) as client:
        client.connect(server.listen(url), dialect=dialect)
        client.wait_peers(timeout=WAIT)
        if server.pattern == "sub":
            server.subscribe()
            client.wait_subscribers("", timeout=WAIT)
        way(server, client, [[DATA[:MIB]]])  # io_uring copies the start of a bulk transfer
        expected = 2 if way is copied else 0
        # A body that arrives while a busy machine keeps the thread from recv_into is copied,
        # and so is one that it delivers in many short pieces.
        for _ in range(20 if way is into else 3):
            before = COPIED.value
            way(server, client, messages)
            copies = (COPIED.value - before) / sum(map(sum, sizes))
            if fine := abs(copies - expected) < 0.1:
                break
    print("ok" if fine else "FAILED", f"{copies:.3f}", way.__name__, url[:3], dialect, sizes[:2])
    return fine


def cases(urls):
    for url, shift in itertools.product(urls, range(16, 27)):
        yield lent, url, "msg", [[1 << shift]] * max(1, 4 * MIB >> shift)
    bodies = [[size] for size in MIXED]
    parts = [[6, a, b, 3] for a, b in itertools.pairwise(MIXED[:8])] + [[6] + [100 * KIB] * 40]
    for url, dialect in zip(itertools.cycle(urls), ("msg", "zmtp", "sp")):
        for way in lent, into, copied:
            yield way, url, dialect, bodies
        yield into, url, dialect, [[64 * KIB]] * 64
        yield lent, url, dialect, [[9 * KIB], [200 * KIB]] * 20
        yield lent, url, dialect, [[6, 64 * KIB, 3]] * 64
        yield lent, url, dialect, parts, ("sub", "pub")
        yield copied, url, dialect, parts
        yield echoed, url, dialect, parts, ("router", "req")


with tempfile.TemporaryDirectory() as folder:
    results = [measure(*case) for case in cases(["tcp://127.0.0.1:0", f"ipc://{folder}/s"])]
sys.exit(not all(results))
