# SPDX-License-Identifier: Apache-2.0
"""turns.h's program in Python: Skein's package beside pyzmq, with both ends in this process.

    python3 python.py skein|peer push|parts|poll|requests SIZE URL
"""

import asyncio
import os
import sys
import time
from collections.abc import Callable
from typing import Any

SIDE, CASE, SIZE, URL = sys.argv[1], sys.argv[2], int(sys.argv[3]), sys.argv[4]
if SIDE == "skein":
    import skein.asyncio
else:
    import zmq.asyncio


def open_socket(pattern: str, listens: bool, is_async: bool = False, url: str = URL) -> Any:
    if SIDE == "skein":
        kind: Any = skein.asyncio.Socket if is_async else skein.Socket
        socket = kind(pattern)
        (socket.listen if listens else socket.connect)(url)
    else:
        context: Any = (zmq.asyncio.Context if is_async else zmq.Context).instance()
        socket = context.socket(getattr(zmq, {"req": "dealer", "rep": "router"}.get(pattern, pattern).upper()))
        socket.hwm = 0
        (socket.bind if listens else socket.connect)(url)
    return socket


def repeat(operation: Callable[[], object], units: int) -> None:
    print(0, flush=True)
    for line in sys.stdin:
        end, count = time.monotonic() + float(line), 0
        while count == 0 or time.monotonic() < end:
            operation()
            count += 1
        print(count * units, flush=True)
    os._exit(0)


def push(frames: list[bytes], units: int) -> None:
    sender, receiver = open_socket("push", True), open_socket("pull", False)
    repeat(lambda: (sender.send_multipart(frames), receiver.recv_multipart()), units)


def poll() -> None:
    """One of SIZE sockets has a message."""
    poller: Any = skein.Poller() if SIDE == "skein" else zmq.Poller()
    for number in range(SIZE):
        poller.register(open_socket("pull", True, url=f"{URL}{number}"), 1)
    sender = open_socket("push", False, url=f"{URL}{SIZE // 2}")
    repeat(lambda: (sender.send(b"job"), poller.poll()[0][0].recv()), SIZE)


def requests() -> None:
    """SIZE tasks make one request each. pyzmq's take the replies in any order."""
    server, client = open_socket("rep", True, True), open_socket("req", False, True)

    async def serve() -> None:
        for _ in range(SIZE):
            if SIDE == "skein":
                await server.reply(await server.recv(), b"answer")
            else:
                await server.send_multipart([(await server.recv_multipart())[0], b"answer"])

    async def ask() -> None:
        if SIDE == "skein":
            await client.request(b"question")
        else:
            await client.send(b"question")
            await client.recv()

    async def all_of_them() -> None:
        await asyncio.gather(serve(), *(ask() for _ in range(SIZE)))

    loop = asyncio.new_event_loop()
    repeat(lambda: loop.run_until_complete(all_of_them()), SIZE)


if CASE == "push":
    push([os.urandom(SIZE)], 1)
elif CASE == "parts":
    push([b"a short part"] * SIZE, SIZE)
else:
    {"poll": poll, "requests": requests}[CASE]()
