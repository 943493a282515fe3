# SPDX-License-Identifier: Apache-2.0
"""As much of libzmq as the tests need, through ctypes."""

import ctypes
from ctypes import c_char_p, c_int, c_size_t, c_void_p

from programs import PATIENCE_SECONDS

TYPES = ["pair", "pub", "sub", "req", "rep", "dealer", "router", "pull", "push", "xpub"]
OPTIONS = {
    "subscribe": 6,
    "linger": 17,
    "reconnect_ms": 18,
    "receive_ms": 27,
    "send_ms": 28,
    "plain_server": 44,
    "username": 45,
    "password": 46,
    "curve_server": 47,
    "public_key": 48,
    "secret_key": 49,
    "server_key": 50,
}
SEND_MORE = 2
RECEIVE_MORE = 13

lib = ctypes.CDLL("libzmq.so.5", use_errno=True)
lib.zmq_ctx_new.restype = lib.zmq_socket.restype = c_void_p
lib.zmq_socket.argtypes = [c_void_p, c_int]
lib.zmq_setsockopt.argtypes = [c_void_p, c_int, c_void_p, c_size_t]
lib.zmq_getsockopt.argtypes = [c_void_p, c_int, c_void_p, c_void_p]
lib.zmq_bind.argtypes = lib.zmq_connect.argtypes = [c_void_p, c_char_p]
lib.zmq_send.argtypes = lib.zmq_recv.argtypes = [c_void_p, c_void_p, c_size_t, c_int]
lib.zmq_close.argtypes = lib.zmq_ctx_term.argtypes = [c_void_p]


def check(result):
    assert result >= 0, f"libzmq: errno {ctypes.get_errno()}"
    return result


def context(case):
    handle = lib.zmq_ctx_new()
    case.callback(lib.zmq_ctx_term, handle)
    return handle


def key_pair():
    public, secret = ctypes.create_string_buffer(41), ctypes.create_string_buffer(41)
    check(lib.zmq_curve_keypair(public, secret))
    return public.value.decode(), secret.value.decode()


class Socket:
    def __init__(self, case, kind, within=None, **options):
        self.handle = lib.zmq_socket(within or context(case), TYPES.index(kind))
        case.callback(lib.zmq_close, self.handle)
        wait_ms = PATIENCE_SECONDS * 1000
        defaults = {"linger": 0, "reconnect_ms": 10, "receive_ms": wait_ms, "send_ms": wait_ms}
        for name, value in (defaults | options).items():
            data = value.encode() if isinstance(value, str) else bytes(c_int(value))
            check(lib.zmq_setsockopt(self.handle, OPTIONS[name], data, len(data)))

    def bind(self, url):
        check(lib.zmq_bind(self.handle, url.encode()))

    def connect(self, url):
        check(lib.zmq_connect(self.handle, url.encode()))

    def send(self, *parts):
        for number, part in enumerate(parts, 1):
            check(lib.zmq_send(self.handle, part, len(part), SEND_MORE * (number < len(parts))))

    def recv(self):
        buffer, parts = ctypes.create_string_buffer(1 << 20), []
        more, size = c_int(1), c_size_t(4)
        while more.value:
            count = check(lib.zmq_recv(self.handle, buffer, len(buffer), 0))
            parts.append(buffer[:count])
            lib.zmq_getsockopt(self.handle, RECEIVE_MORE, ctypes.byref(more), ctypes.byref(size))
        return parts
