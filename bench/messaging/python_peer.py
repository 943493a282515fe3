# SPDX-License-Identifier: Apache-2.0
"""peer.h's program in Python, with Skein's package or pyzmq, one message for each call.

    python3 python_peer.py skein|pyzmq MODE URL SIZE COUNT
"""

import json
import signal
import statistics
import sys
import time
from typing import Any

WARMUP_COUNT = 1000
HIGH_WATER_MARK = 16384  # as in zmq.c


def open_socket(library: str, mode: str, url: str) -> Any:
    listens = mode in ("rep", "push")
    if library == "skein":
        import skein

        socket: Any = skein.Socket(mode)  # type: ignore[arg-type]
        (socket.listen if listens else socket.connect)(url)
    else:
        import zmq

        socket = zmq.Context.instance().socket(getattr(zmq, mode.upper()))
        socket.hwm = HIGH_WATER_MARK
        (socket.bind if listens else socket.connect)(url)
    if listens:
        print("ready", file=sys.stderr, flush=True)
    return socket


def main() -> None:
    library, mode, url = sys.argv[1:4]
    body, count = b"x" * int(sys.argv[4]), int(sys.argv[5])
    socket, ours = open_socket(library, mode, url), library == "skein"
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
