# SPDX-License-Identifier: Apache-2.0
"""A socket of nng that waits for a peer, sends one message, and prints what it receives.

nngcat cannot wait for a peer, and drops a survey or a bus message that has none. With --interval it
repeats them, but nng 1.5 sometimes hangs or exits when a receive times out. Here nothing times out.

Usage: nng_peer.py --surveyor0|--bus0 --data TEXT --quoted --listen|--dial URL, as for nngcat."""

import ctypes
import sys
import threading

PIPE_ADDED = 1  # NNG_PIPE_EV_ADD_POST
HOUR_MS = 3_600_000

pattern, _, text, _, role, url = (word.removeprefix("--") for word in sys.argv[1:])
nng, socket, connected = ctypes.CDLL("libnng.so.1"), ctypes.c_uint32(), threading.Event()


def call(name, *arguments):
    error = getattr(nng, f"nng_{name}")(*arguments)
    assert error == 0, f"nng_{name} fails with {error}"


@ctypes.CFUNCTYPE(None, ctypes.c_uint32, ctypes.c_int, ctypes.c_void_p)
def on_pipe(*_):
    connected.set()


call(f"{pattern}_open", ctypes.byref(socket))
if pattern == "surveyor0":
    call("socket_set_ms", socket, b"surveyor:survey-time", HOUR_MS)
call("pipe_notify", socket, PIPE_ADDED, on_pipe, None)
call(role, socket, url.encode(), None, 0)
connected.wait()
call("send", socket, text.encode(), ctypes.c_size_t(len(text)), 0)
while True:
    room, size = ctypes.create_string_buffer(100), ctypes.c_size_t(100)
    call("recv", socket, room, ctypes.byref(size), 0)
    print(f'"{room.value.decode()}"', flush=True)
