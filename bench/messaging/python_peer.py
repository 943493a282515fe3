# SPDX-License-Identifier: Apache-2.0
"""peer.h's program in Python, with Skein's package or pyzmq, one message for each call.

    python3 python_peer.py skein|pyzmq MODE URL SIZE COUNT

Besides the modes of peer.h it has pub and sub with a topic, router and dealer with three parts, and
async-router and async-dealer. In these, each side reports its own CPU time for a message.
"""

import asyncio
import json
import signal
import statistics
import sys
import time
from typing import Any

WARMUP_COUNT = 1000
HIGH_WATER_MARK = 16384  # as in zmq.c
TOPIC = b"prices.tea"
OUTSTANDING_COUNT = 100


def open_socket(library: str, mode: str, url: str) -> Any:
    is_async, pattern = mode.startswith("async-"), mode.removeprefix("async-")
    listens = pattern in ("rep", "push", "pub", "router")
    if library == "skein":
        import skein.asyncio

        kind: Any = skein.asyncio.Socket if is_async else skein.Socket
        overflow = "block" if pattern == "pub" else "drop-oldest"
        socket = kind(pattern, raw=pattern == "router", overflow=overflow)
        (socket.listen if listens else socket.connect)(url)
    else:
        import zmq.asyncio

        context: Any = (zmq.asyncio.Context if is_async else zmq.Context).instance()
        socket = context.socket(zmq.XPUB if pattern == "pub" else getattr(zmq, pattern.upper()))
        socket.hwm = HIGH_WATER_MARK
        if pattern == "pub":
            socket.xpub_nodrop = True
        (socket.bind if listens else socket.connect)(url)
    if listens:
        print("ready", file=sys.stderr, flush=True)
    return socket


def feed(socket: Any, mode: str, ours: bool, body: bytes, count: int) -> None:
    if mode == "sub":
        for _ in range(count):
            assert socket.recv_multipart() == [TOPIC, body]
    elif ours:
        for _ in range(count):
            socket.publish(TOPIC, body)
    else:
        for _ in range(count):
            socket.send_multipart([TOPIC, body])


def echo(socket: Any, mode: str, frames: list[bytes], count: int) -> None:
    if mode == "router":
        for _ in range(count):
            socket.send_multipart(socket.recv_multipart())
        return
    for number in range(count + OUTSTANDING_COUNT):
        if number >= OUTSTANDING_COUNT:
            assert socket.recv_multipart() == frames
        if number < count:
            socket.send_multipart(frames)


async def echo_in_loop(socket: Any, mode: str, frames: list[bytes], count: int) -> None:
    if mode == "async-router":
        for _ in range(count):
            await socket.send_multipart(await socket.recv_multipart())
        return
    for number in range(count + OUTSTANDING_COUNT):
        if number >= OUTSTANDING_COUNT:
            assert await socket.recv_multipart() == frames
        if number < count:
            await socket.send_multipart(frames)


async def measure_cpu(socket: Any, mode: str, ours: bool, body: bytes, count: int) -> None:
    """Leaves out the start of the interpreter, and counts the library's threads."""
    if mode == "sub":
        socket.subscribe(TOPIC)
    elif mode == "pub" and ours:
        socket.wait_subscribers(TOPIC)
    elif mode == "pub":
        socket.recv()
    for length in WARMUP_COUNT, count:
        begun = time.process_time()
        if mode in ("pub", "sub"):
            feed(socket, mode, ours, body, length)
        elif mode in ("router", "dealer"):
            echo(socket, mode, [b"id", b"{}", body], length)
        else:
            await echo_in_loop(socket, mode, [b"id", b"{}", body], length)
    print(json.dumps({"cpu_ns": (time.process_time() - begun) * 1e9 / count}), flush=True)


def main() -> None:
    library, mode, url = sys.argv[1:4]
    body, count = b"x" * int(sys.argv[4]), int(sys.argv[5])
    socket, ours = open_socket(library, mode, url), library == "skein"
    if mode not in ("req", "rep", "push", "pull"):
        asyncio.run(measure_cpu(socket, mode, ours, body, count))
        if not ours:
            socket.context.destroy()  # which sends what is queued, as Skein does at exit
        return
    send, recv = socket.send, socket.recv
    while mode == "rep":
        send(recv().body if ours else recv())
    if mode == "push":
        for _ in range(count + WARMUP_COUNT):
            send(body)
        signal.pause()
    trips = []
    for length in WARMUP_COUNT, count:
        begun, cpu_begun = time.perf_counter(), time.process_time()
        if mode == "req":
            for _ in range(length):
                sent = time.perf_counter()
                send(body)
                assert (recv().body if ours else recv()) == body
                trips.append(time.perf_counter() - sent)
        else:
            for _ in range(length):
                assert (recv().body if ours else recv()) == body
    print(json.dumps({"per_sec": count / (time.perf_counter() - begun),
                      "cpu_ns": (time.process_time() - cpu_begun) * 1e9 / count,
                      "p50_us": statistics.median(trips[WARMUP_COUNT:] or [0]) * 1e6}))


main()
