# SPDX-License-Identifier: Apache-2.0
"""Sockets and messages."""

from __future__ import annotations

import atexit
import ctypes
import errno
import math
import time
import weakref
from collections.abc import Callable, Iterator, Sequence
from ctypes import byref
from dataclasses import dataclass
from typing import Any, Literal, get_args

from . import _abi
from ._abi import lib

# In the order of the C enums.
Pattern = Literal[
    "req", "rep", "pub", "sub", "push", "pull",
    "surveyor", "respondent", "pair", "bus", "dealer", "router",
]  # fmt: skip
Dialect = Literal["msg", "sp", "zmtp"]
Overflow = Literal["drop-oldest", "drop-newest", "block", "conflate", "disconnect"]
Compression = Literal["none", "gzip", "zstd", "snappy", "lz4"]
Data = bytes | bytearray | memoryview | str

# Python handles signals only between calls, so a long wait is made of short ones.
_SLICE_MS = 100
_TIMEOUT_MS_MAX = 2**31 - 1


class Error(Exception):
    """A failed call. `code` is an errno, or a code of skein/error.h."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(code, text)
        self.code = code

    def __str__(self) -> str:
        return str(self.args[1])


class Timeout(Error, TimeoutError):
    """The time ran out."""


class Closed(Error):
    """The socket was closed, perhaps by another thread."""


class RemoteError(Error):
    """The peer answered a request with an error reply."""


def _error(rc: int, text: bytes = b"") -> Error:
    kinds = {_abi.ETIMEDOUT: Timeout, _abi.ECLOSED: Closed, errno.EREMOTEIO: RemoteError}
    return kinds.get(-rc, Error)(-rc, (text or lib.skein_error_text(rc)).decode(errors="replace"))


def _bytes(data: Data) -> bytes:
    if isinstance(data, str):
        return data.encode(errors="surrogateescape")
    return data if isinstance(data, bytes) else memoryview(data).tobytes()


def _choice(name: str, value: str, kind: Any) -> int:
    if value not in get_args(kind):
        raise ValueError(f"{name} is {value!r}; use one of {', '.join(get_args(kind))}")
    return get_args(kind).index(value)


def _milliseconds(seconds: float | None) -> int:
    if seconds is None:
        return -1
    return math.ceil(min(max(seconds, 0) * 1000, _TIMEOUT_MS_MAX))


def _read(view: _abi.skein_bytes) -> bytes:
    return ctypes.string_at(view.data, view.count) if view.count else b""


class _Outgoing:
    """A C message, and the objects that it points into."""

    def __init__(self, body: Data, topic: Data = b"", parts: Sequence[Data] = ()) -> None:
        self._data = [_bytes(data) for data in (body, topic, *parts)]
        views = [
            _abi.skein_bytes(None, ctypes.cast(ctypes.c_char_p(data), ctypes.c_void_p), len(data))
            for data in self._data
        ]
        self.c = _abi.skein_msg(views[0], views[1], part_count=len(parts))
        if parts:
            self.c.parts = (_abi.skein_bytes * len(parts))(*views[2:])


class Message:
    """A received message.

    `error` is set if this is the outcome of a request that failed. `last` marks the empty message
    that ends a survey. `gap` counts the publications that were dropped just before this one.
    """

    def __init__(self, pointer: ctypes.c_void_p) -> None:
        self._pointer = pointer
        weakref.finalize(self, lib.skein_msgt_free, pointer).atexit = False
        c = ctypes.cast(pointer, ctypes.POINTER(_abi.skein_msg)).contents
        self.body: bytes = _read(c.body)
        self.topic: str = _read(c.topic).decode(errors="surrogateescape")
        self.parts: list[bytes] = [_read(c.parts[i]) for i in range(c.part_count)]
        self.peer: int = c.peer
        self.identity: str = c.identity[0].name.decode(errors="replace") if c.identity else ""
        self.tag: int = c.tag
        self.gap: int = c.gap_count
        self.last: bool = c.status == -_abi.EEOF
        self.error: Error | None = None
        if c.status < 0 and not self.last:
            self.error = _error(c.status, self.body)

    def __repr__(self) -> str:
        return f"Message(body={self.body!r}, topic={self.topic!r}, peer={self.peer})"


@dataclass(frozen=True)
class Stats:
    """A socket's counters. `drops` maps each reason that occurred to its count."""

    sent: int
    received: int
    drops: dict[str, int]
    peers: int
    reconnects: int
    send_queue_bytes: int
    recv_queue_bytes: int


@dataclass(frozen=True)
class CloseReport:
    """The messages that closing left behind."""

    unsent: int
    unconfirmed: int
    unread: int


def _free(handle: ctypes.c_void_p, _borrowed: list[object]) -> None:
    lib.skein_msgt_close(handle)


_open_sockets: weakref.WeakSet[Socket] = weakref.WeakSet()


@atexit.register
def _close_all() -> None:
    # Daemon threads may still use these sockets, so they are shut down but not freed.
    for socket in list(_open_sockets):
        socket.close()


class Socket:
    """A messaging socket. Any number of threads may use it at once.

    Times are in seconds. A timeout of None waits without limit; Timeout is raised otherwise. The
    options are those of struct skein_msg_options, and 0 selects a default.
    """

    def __init__(
        self,
        pattern: Pattern,
        *,
        overflow: Overflow = "drop-oldest",
        compression: Compression = "none",
        timeout: float = 0,
        linger: float = 0,
        message_bytes_max: int = 0,
        peer_send_bytes_max: int = 0,
        last_value_bytes_max: int = 0,
        prefix_topics: bool = False,
        resend: bool = False,
    ) -> None:
        if min(timeout, linger, message_bytes_max, peer_send_bytes_max, last_value_bytes_max) < 0:
            raise ValueError("times and sizes must not be negative")
        options = _abi.skein_msg_options(
            overflow=_choice("overflow", overflow, Overflow),
            compression=_choice("compression", compression, Compression),
            timeout_ns=_milliseconds(timeout) * 1_000_000,
            linger_ns=_milliseconds(linger) * 1_000_000,
            message_bytes_max=message_bytes_max,
            peer_send_bytes_max=peer_send_bytes_max,
            last_value_bytes_max=last_value_bytes_max,
            prefix_topics=prefix_topics,
            resend=resend,
        )
        self._handle = ctypes.c_void_p()
        self._borrowed: list[object] = []  # what the endpoints' hooks point to
        why = ctypes.create_string_buffer(_abi.TEXT_BYTES)
        number = _choice("pattern", pattern, Pattern)
        if (rc := lib.skein_msgt_open(byref(self._handle), number, byref(options), why)) < 0:
            raise _error(rc, why.value)
        weakref.finalize(self, _free, self._handle, self._borrowed).atexit = False
        _open_sockets.add(self)

    def __enter__(self) -> Socket:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __iter__(self) -> Iterator[Message]:
        """Receive messages until the socket is closed."""
        try:
            while True:
                yield self.recv()
        except Closed:
            return

    def _check(self, rc: int) -> None:
        if rc == -_abi.ETIMEDOUT:
            buffer = ctypes.create_string_buffer(_abi.TEXT_BYTES)
            cause = lib.skein_msgt_last_error(self._handle, buffer)
            raise _error(rc, b"timed out; " + cause if cause else b"timed out")
        if rc < 0:
            raise _error(rc)

    def _wait(self, function: Callable[..., int], timeout: float | None, *arguments: Any) -> None:
        end = time.monotonic() + (math.inf if timeout is None else timeout)
        while True:
            left_ms = _milliseconds(end - time.monotonic())
            rc = function(self._handle, *arguments, min(left_ms, _SLICE_MS))
            if rc != -_abi.ETIMEDOUT or left_ms <= _SLICE_MS:
                return self._check(rc)

    def _add_endpoint(
        self,
        function: Callable[..., int],
        url: str,
        dialect: Dialect | None,
        token: Data | None,
        secret: Data | None,
    ) -> str:
        options = _abi.skein_msg_endpoint_options()
        if "\0" in url:
            raise ValueError("the URL contains a NUL")
        if dialect is not None:
            options.dialect = _choice("dialect", dialect, Dialect)
            options.dialect_mask = 1 << options.dialect
        if token is not None and secret is not None:
            raise ValueError("give a token or a secret, not both")
        for value, config_type, make_hook in (
            (token, _abi.skein_msg_token, lib.skein_msg_token_hook),
            (secret, _abi.skein_msg_challenge, lib.skein_msg_challenge_hook),
        ):
            if value is not None:
                config = config_type(_bytes(value), len(_bytes(value)))
                self._borrowed.append(config)
                options.hook = make_hook(byref(config))
        text = ctypes.create_string_buffer(_abi.TEXT_BYTES)
        if (endpoint := function(self._handle, _bytes(url), byref(options), text)) < 0:
            raise _error(endpoint, text.value)
        self._check(lib.skein_msgt_endpoint_url(self._handle, endpoint, text))
        return text.value.decode(errors="surrogateescape")

    def listen(
        self,
        url: str,
        *,
        dialect: Dialect | None = None,
        token: Data | None = None,
        secret: Data | None = None,
    ) -> str:
        """Accept peers, of any dialect by default. Returns the URL with the port that was picked."""
        return self._add_endpoint(lib.skein_msgt_listen, url, dialect, token, secret)

    def connect(
        self,
        url: str,
        *,
        dialect: Dialect = "msg",
        token: Data | None = None,
        secret: Data | None = None,
    ) -> None:
        """Connect in the background, and reconnect whenever the connection ends."""
        self._add_endpoint(lib.skein_msgt_connect, url, dialect, token, secret)

    def send(
        self,
        body: Data,
        *,
        parts: Sequence[Data] = (),
        peer: int = 0,
        tag: int = 0,
        timeout: float | None = None,
    ) -> None:
        """Queue a message. A router names the `peer`; `tag` returns with a request's outcome."""
        message = _Outgoing(body, parts=parts)
        message.c.peer, message.c.tag = peer, tag
        self._wait(lib.skein_msgt_send, timeout, byref(message.c))

    def publish(self, topic: Data, body: Data, *, timeout: float | None = None) -> None:
        """Queue a message for the subscribers of `topic`."""
        message = _Outgoing(body, topic)
        self._wait(lib.skein_msgt_send, timeout, byref(message.c))

    def recv(self, *, timeout: float | None = None) -> Message:
        """Wait for the next message."""
        pointer = ctypes.c_void_p()
        self._wait(lib.skein_msgt_recv, timeout, byref(pointer))
        return Message(pointer)

    def request(
        self, body: Data, *, parts: Sequence[Data] = (), timeout: float | None = None
    ) -> Message:
        """Send a request and wait for its reply, by default for the socket's timeout."""
        message, pointer = _Outgoing(body, parts=parts), ctypes.c_void_p()
        rc = lib.skein_msgt_request(
            self._handle, byref(message.c), byref(pointer), _milliseconds(timeout)
        )
        if not pointer:
            self._check(rc)
        reply = Message(pointer)
        if reply.error:
            raise reply.error
        return reply

    def reply(
        self,
        request: Message,
        body: Data,
        *,
        parts: Sequence[Data] = (),
        error: bool = False,
        timeout: float | None = None,
    ) -> None:
        """Answer a request or a survey. With `error`, the body is the text of an error reply."""
        message = _Outgoing(body, parts=parts)
        message.c.status = -errno.EREMOTEIO if error else 0
        self._wait(lib.skein_msgt_reply, timeout, request._pointer, byref(message.c))

    def subscribe(self, topic_filter: Data = "") -> None:
        """Receive the topics that match, such as "prices.*"; by default, all of them."""
        data = _bytes(topic_filter)
        self._check(lib.skein_msgt_subscribe(self._handle, data, len(data)))

    def unsubscribe(self, topic_filter: Data = "") -> None:
        """Undo one call of subscribe."""
        data = _bytes(topic_filter)
        self._check(lib.skein_msgt_unsubscribe(self._handle, data, len(data)))

    def wait_subscribed(self, *, timeout: float | None = None) -> None:
        """Wait until the subscriptions are in effect, so that no later publication is missed."""
        self._wait(lib.skein_msgt_wait_subscribed, timeout)

    def wait_subscribers(
        self, topic: Data, count: int = 1, *, timeout: float | None = None
    ) -> None:
        """Wait until `count` peers would receive `topic`."""
        data = _bytes(topic)
        self._wait(lib.skein_msgt_wait_subscribers, timeout, data, len(data), count)

    def wait_peers(self, count: int = 1, *, timeout: float | None = None) -> None:
        """Wait until `count` peers are connected."""
        self._wait(lib.skein_msgt_wait_peers, timeout, count)

    def flush(self, *, timeout: float | None = None) -> None:
        """Wait until everything queued was written or counted as dropped."""
        self._wait(lib.skein_msgt_flush, timeout)

    def stats(self) -> Stats:
        """Read the counters."""
        c = _abi.skein_msg_stats()
        self._check(lib.skein_msgt_stats_read(self._handle, byref(c)))
        drops = enumerate(c.traffic.drop_counts)
        return Stats(
            sent=c.traffic.sent_count,
            received=c.traffic.received_count,
            drops={lib.skein_msg_drop_name(i).decode(): count for i, count in drops if count},
            peers=c.peer_count,
            reconnects=c.reconnect_count,
            send_queue_bytes=c.traffic.send_queue_bytes,
            recv_queue_bytes=c.traffic.recv_queue_bytes,
        )

    def close(self, *, timeout: float | None = None) -> CloseReport:
        """Send what is queued, for at most the linger time, and wake every waiting thread."""
        c = _abi.skein_msg_close_report()
        lib.skein_msgt_shutdown(self._handle, _milliseconds(timeout), byref(c))
        return CloseReport(c.unsent_count, c.unconfirmed_count, c.unread_count)
