# SPDX-License-Identifier: Apache-2.0
"""What the blocking and the asyncio socket share: options, endpoints, counters and closing."""

from __future__ import annotations

import atexit
import contextlib
import ctypes
import errno
import math
import operator
import os
import sys
import threading
import time
import warnings
import weakref
from collections.abc import Callable, Sequence
from ctypes import byref
from dataclasses import dataclass, field
from functools import partial
from select import POLLIN
from typing import Any, Literal, get_args

from . import _abi, _mailbox
from ._abi import lib
from ._convert import (
    Data,
    as_bytes,
    as_text,
    c_string,
    callback,
    choice,
    end_of,
    guarded,
    milliseconds,
    name_of,
    nanoseconds,
    read,
    retried,
    unsigned,
    verdict,
)
from ._errors import Error, UnsentWarning, end_daemon_at_exit, error_of, exiting
from ._fast import ANSWERABLE, FRAMES, ROUTED, speedups
from ._message import ANSWERING, DoesNotFit, Message, Outgoing
from ._running import running_requests
from ._security import Challenge, Curve, Plain, Security, Tls, TlsContext, Token

# In the order of the C enums.
Pattern = Literal[
    "req", "rep", "pub", "sub", "push", "pull",
    "surveyor", "respondent", "pair", "bus", "dealer", "router", "xpub", "xsub",
]  # fmt: skip
Dialect = Literal["msg", "sp", "zmtp"]
Overflow = Literal["drop-oldest", "drop-newest", "block", "conflate", "disconnect"]
Compression = Literal["none", "gzip", "zstd", "snappy", "lz4"]
Profile = Literal["balanced", "latency", "throughput"]
Access = Literal["subscribe", "receive", "publish"]
EventKind = Literal["connected", "disconnected", "failed", "refused"]

NO_WAIT = 1e-9
"""As `linger`: closing does not wait for unsent messages. (0 selects the default.)"""
# How long close() waits for other threads to leave the socket. After that, garbage collection
# gives its descriptors back.
_RETIRE_MS = 1000
# Seconds between a waiting worker's searches for requests that it has dropped.
REVIEW_INTERVAL = 0.05


@dataclass(frozen=True)
class Event:
    """A connection has come, gone or failed, or something was refused. `text` has the cause."""

    kind: EventKind
    peer: int
    identity: str
    routing_id: bytes
    error: Error | None  # None for "connected", and after an orderly end
    text: str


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
    unconfirmed: int = 0  # written to a connection that then broke
    unmatched: int = 0  # had no subscriber
    timeouts: int = 0
    handshake_failures: int = 0
    heartbeat_failures: int = 0
    dial_failures: int = 0
    protocol_errors: int = 0
    refused_connections: int = 0
    refused_subscriptions: int = 0
    gaps: int = 0


@dataclass(frozen=True)
class CloseReport:
    """The messages that closing left behind, and the final counters."""

    unsent: int
    unconfirmed: int
    unread: int
    stats: Stats | None = field(default=None, compare=False, repr=False)


def _stats(c: _abi.skein_msg_stats) -> Stats:
    drops = enumerate(c.traffic.drop_counts[: _abi.DROP_COUNT])
    return Stats(
        sent=c.traffic.sent_count,
        received=c.traffic.received_count,
        drops={lib.skein_msg_drop_name(i).decode(): count for i, count in drops if count},
        peers=c.peer_count,
        reconnects=c.reconnect_count,
        send_queue_bytes=c.traffic.send_queue_bytes,
        recv_queue_bytes=c.traffic.recv_queue_bytes,
        unconfirmed=c.unconfirmed_count,
        unmatched=c.unmatched_count,
        timeouts=c.timeout_count,
        handshake_failures=c.handshake_failure_count,
        heartbeat_failures=c.heartbeat_failure_count,
        dial_failures=c.dial_failure_count,
        protocol_errors=c.protocol_error_count,
        refused_connections=c.refused_count,
        refused_subscriptions=c.denied_count,
        gaps=c.traffic.gap_count,
    )


def _event(pointer: Any) -> Event:
    c = pointer[0]
    error = error_of(c.error, c.text) if c.error not in (0, -_abi.EEOF) else None
    text = c.text.decode(errors="replace")
    kind = get_args(EventKind)[c.kind]
    return Event(kind, c.peer, name_of(c.identity), read(c.routing_id), error, text)


@dataclass(eq=False)
class _Endpoint:
    number: int
    given_url: str
    url: str
    borrowed: list[Any]  # what the C endpoint points to


class _Resources:
    """The C socket and what it points to. Closing leaves only the handle and the descriptor of
    fileno(), which other threads may still be using. Both are freed with the Python socket."""

    def __init__(self, label: str) -> None:
        self.handle = ctypes.c_void_p()
        self.borrowed: list[Any] = []
        self.label = label
        self.pid = os.getpid()
        self.endpoints: list[_Endpoint] = []
        self.event_tickets: list[int] = []  # at most one
        self.descriptors: list[int] = []  # the first is that of fileno()

    def shut_down(self, timeout: float | None, warn: bool, gives_up: bool) -> CloseReport:
        """With `gives_up`, a peer that makes no progress is not awaited."""
        if gives_up:  # this fails only where the shutdown does too
            retried(lib.skein_msgt_set, self.handle, _abi.MSG_CLOSE_GIVES_UP, 1, None)
        c = _abi.skein_msg_close_report()
        end, rc = end_of(timeout), -errno.EINTR
        try:
            while rc == -errno.EINTR:
                left_ms = milliseconds(end - time.monotonic())
                rc = lib.skein_msgt_shutdown(self.handle, left_ms, byref(c))
        finally:
            if rc == -errno.EINTR:  # a signal handler has raised an exception: stop waiting
                rest = _abi.skein_msg_close_report()
                if retried(lib.skein_msgt_shutdown, self.handle, 0, byref(rest)) != -_abi.ECLOSED:
                    c = rest
            urls = ", ".join(endpoint.url for endpoint in self.endpoints[:3])
            if rc not in (-_abi.ECLOSED, -errno.EDEADLK):  # so this call has closed it
                self._release()
            if warn and c.unsent_count + c.unconfirmed_count:
                self._warn(urls, c.unsent_count, c.unconfirmed_count)
        if rc == -errno.EDEADLK:
            raise error_of(rc)
        stats = None if rc == -_abi.ECLOSED else _stats(c.stats)
        return CloseReport(c.unsent_count, c.unconfirmed_count, c.unread_count, stats)

    def _release(self) -> None:
        if retried(lib.skein_msgt_retire, self.handle, _RETIRE_MS) == 0:
            self.endpoints.clear()
            self.borrowed.clear()
            self.end_events()
        _mailbox.loans.deliver()
        _mailbox.events.catch_up()

    def end_events(self) -> None:
        with contextlib.suppress(IndexError):
            lib.skein_msgt_mailbox_release(self.event_tickets.pop())

    def _warn(self, urls: str, unsent: int, unconfirmed: int) -> None:
        level, frame = 1, sys._getframe()
        while frame.f_back and frame.f_globals.get("__package__") == __package__:
            level, frame = level + 1, frame.f_back
        warnings.warn(
            f"the {self.label} socket ({urls or 'no endpoint'}) was closed with "
            f"{unsent} messages unsent and {unconfirmed} unconfirmed; give it a longer linger, "
            "or discard them with close(warn=False)",
            UnsentWarning,
            stacklevel=level,
        )

    def free(self) -> None:
        if lib.skein_msgt_flush(self.handle, 0) == -errno.EDEADLK:
            # The garbage collector runs within a callback, on the thread that closing needs.
            threading.Thread(target=self.free).start()
            return
        try:
            self.shut_down(None, True, gives_up=True)
        finally:
            lib.skein_msgt_close(self.handle)
            while self.descriptors and self.pid == os.getpid():  # a child may have closed them
                os.close(self.descriptors.pop())
            if self.pid == os.getpid():
                self.end_events()


def is_failure(error: BaseException | None) -> bool:
    """Whether `error` reports trouble, unlike sys.exit(0) and the end of a generator."""
    if isinstance(error, SystemExit):
        return bool(error.code)
    return error is not None and not isinstance(error, GeneratorExit)


_open_sockets: weakref.WeakSet[BaseSocket] = weakref.WeakSet()
_watched_pid = 0


@atexit.register
def _close_all() -> None:
    # Daemon threads may still use these sockets, so they are shut down but not freed. Receivers go
    # last, because a sender in this process may still have messages for them.
    exiting.set()
    # An exception may have ended the program, or be passing through a child of multiprocessing.
    has_failed = is_failure(getattr(sys, "last_value", None) or sys.exc_info()[1])
    sockets = sorted(_open_sockets, key=lambda s: s.pattern in ("pull", "sub", "xsub"))
    with contextlib.ExitStack() as stack:  # each is closed even if a warning is an error
        for socket in reversed(sockets):
            stack.callback(socket._resources.shut_down, None, True, has_failed)


def _watch_exit() -> None:
    """A child of multiprocessing ends without running the functions of atexit."""
    global _watched_pid
    util = sys.modules.get("multiprocessing.util")
    if util and _watched_pid != os.getpid() and sys.modules["multiprocessing"].parent_process():
        _watched_pid = os.getpid()
        util.Finalize(None, _close_all, exitpriority=0)


class BaseSocket:
    """The part of a socket that does not wait for peers."""

    def __init__(
        self,
        pattern: Pattern,
        *,
        name: str | None = None,
        profile: Profile = "balanced",
        overflow: Overflow = "drop-oldest",
        compression: Compression = "none",
        compression_level: int = 0,
        compress_bytes_min: int = 0,
        timeout: float = 0,
        linger: float = 0,
        handshake_timeout: float = 0,
        reconnect_min: float = 0,
        reconnect_max: float = 0,
        heartbeat: float = 0,
        heartbeat_timeout: float = 0,
        message_bytes_max: int = 0,
        peer_send_bytes_max: int = 0,
        peer_recv_bytes_max: int = 0,
        send_bytes_max: int = 0,
        recv_bytes_max: int = 0,
        peer_count_max: int = 0,
        request_count_max: int = 0,
        dedup_bytes_max: int = 0,
        last_value_bytes_max: int = 0,
        prefix_topics: bool = False,
        resend: bool = False,
        routing_id: Data | None = None,
        raw: bool = False,
        verbose_subscriptions: bool = False,
        latest_only: bool = False,
        subscription_count_max: int = 0,
        subscription_bytes_max: int = 0,
        ipc_mode: int = 0,
        peer_outstanding_max: int = 0,
        send_deadlines: bool = False,
        gather: float | None = None,
        authorize: Callable[[str, Access, str], bool] | None = None,
        on_event: Callable[[Event], object] | None = None,
    ) -> None:
        """The options are those of struct skein_msg_options, and 0 selects a default. Times are in
        seconds, and math.inf means never. `linger=NO_WAIT` closes without waiting. `gather` is
        gather_ns, except that 0 turns gathering off and None selects the default.

        `authorize(identity, access, topic)` runs on the thread that serves all sockets, so it must
        be quick and must not wait for a socket. `on_event(event)` runs on a thread of its own.
        """
        end_daemon_at_exit()
        own_id = b"" if routing_id is None else as_bytes(routing_id)
        options = _abi.skein_msg_options(
            name=c_string("name", name),
            profile=choice("profile", profile, Profile),
            overflow=choice("overflow", overflow, Overflow),
            compression=choice("compression", compression, Compression),
            compression_level=compression_level,
            compress_bytes_min=unsigned("compress_bytes_min", compress_bytes_min),
            timeout_ns=nanoseconds("timeout", timeout),
            linger_ns=nanoseconds("linger", linger),
            handshake_ns=nanoseconds("handshake_timeout", handshake_timeout),
            reconnect_ns_min=nanoseconds("reconnect_min", reconnect_min),
            reconnect_ns_max=nanoseconds("reconnect_max", reconnect_max),
            heartbeat_ns=nanoseconds("heartbeat", heartbeat),
            heartbeat_timeout_ns=nanoseconds("heartbeat_timeout", heartbeat_timeout),
            message_bytes_max=unsigned("message_bytes_max", message_bytes_max),
            peer_send_bytes_max=unsigned("peer_send_bytes_max", peer_send_bytes_max),
            peer_recv_bytes_max=unsigned("peer_recv_bytes_max", peer_recv_bytes_max),
            send_bytes_max=unsigned("send_bytes_max", send_bytes_max),
            recv_bytes_max=unsigned("recv_bytes_max", recv_bytes_max),
            peer_count_max=unsigned("peer_count_max", peer_count_max, 32),
            request_count_max=unsigned("request_count_max", request_count_max, 32),
            dedup_bytes_max=unsigned("dedup_bytes_max", dedup_bytes_max),
            last_value_bytes_max=unsigned("last_value_bytes_max", last_value_bytes_max),
            prefix_topics=prefix_topics,
            resend=resend,
            routing_id=own_id or None,
            routing_id_bytes=len(own_id),
            raw=raw,
            verbose_subscriptions=verbose_subscriptions,
            latest_only=latest_only,
        )
        settings = (  # in the order of enum skein_msg_option_name
            unsigned("subscription_count_max", subscription_count_max, 32),
            unsigned("subscription_bytes_max", subscription_bytes_max),
            unsigned("ipc_mode", ipc_mode, 32),
            unsigned("peer_outstanding_max", peer_outstanding_max),
            int(bool(send_deadlines)),
            0 if gather is None else nanoseconds("gather", gather) or _abi.NEVER,
        )
        number = choice("pattern", pattern, Pattern)
        resources = _Resources(name or pattern)
        if authorize is not None:
            allows = authorize

            def on_access(identity: Any, access: int, topic: int, count: int) -> bool:
                text = as_text(ctypes.string_at(topic, count))
                return verdict(allows(name_of(identity), get_args(Access)[access], text))

            options.authorize = callback(_abi.authorize_fn, on_access, False, resources.borrowed)
        if on_event is not None:
            notify = on_event

            def on_notice(pointer: Any) -> None:
                if pointer:
                    guarded(lambda: verdict(notify(_event(pointer))), None)

            resources.event_tickets.append(_mailbox.events.ticket(on_notice))
            options.on_event, options.arg = _mailbox.ON_EVENT, resources.event_tickets[0]
        why = ctypes.create_string_buffer(_abi.WHY_BYTES_MAX)
        if (rc := lib.skein_msgt_open(byref(resources.handle), number, byref(options), why)) < 0:
            resources.end_events()
            raise error_of(rc, why.value)
        weakref.finalize(self, resources.free).atexit = False
        for setting, value in enumerate(settings):
            if value and (rc := lib.skein_msgt_set(resources.handle, setting, value, why)) < 0:
                raise error_of(rc, why.value)
        if pattern in ("push", "pair", "dealer", "router", "rep") or overflow == "block":
            # An exception or garbage collection may close it, and must tell slow from stalled.
            retried(lib.skein_msgt_set, resources.handle, _abi.MSG_CLOSE_GIVES_UP, 2, None)
        self.pattern: Pattern = pattern
        self._resources, self._handle, self._raw = resources, resources.handle, raw
        self._has_fileno = False
        self._held_count = 0
        self._review_at = 0.0 if pattern in ("rep", "router") else math.inf
        self._has_events = on_event is not None
        self._asked = threading.local()  # .request is the one that send() answers
        self._answers = pattern in ANSWERING
        self._routes = pattern == "router"
        self._address = resources.handle.value if speedups else None  # for speedups.c
        self._form = ANSWERABLE | ROUTED if self._routes else ANSWERABLE if self._answers else 0
        # A rep needs the Message itself, for its next send.
        self._frames_form = self._form if self._answers else self._form & ROUTED | FRAMES
        self._prepare()
        _open_sockets.add(self)
        _watch_exit()

    def _prepare(self) -> None:
        """Set up the state of a subclass, which keeps the signature of __init__ this way."""

    def _check(self, rc: int) -> int:
        if rc == -_abi.ETIMEDOUT:
            cause = self.last_error().encode()
            raise error_of(rc, b"timed out; " + cause if cause else b"timed out")
        if rc == -errno.ECONNRESET:
            raise error_of(rc, lib.skein_error_text(rc) + b"; " + self.last_error().encode())
        if rc == -_abi.ECLOSED and self._resources.pid != os.getpid():
            raise error_of(rc, b"the socket belongs to the parent process; open one after the fork")
        if rc < 0:
            raise error_of(rc)
        return rc

    def _subscribed(self, timeout_ms: int) -> int:
        rc = lib.skein_msgt_wait_subscribed(self._handle, timeout_ms)
        _mailbox.events.catch_up()
        if rc in (-errno.EACCES, -_abi.ETOOBIG, -_abi.EINVALID):
            raise error_of(rc, lib.skein_error_text(rc) + b"; " + self.last_error().encode())
        return int(rc)

    # ---- endpoints ----

    def _add_endpoint(
        self,
        function: Callable[..., int],
        url: str,
        options: _abi.skein_msg_endpoint_options,
        dialect: Dialect | None,
        token: Data | None,
        secret: Data | None,
        security: Security | None,
        tls: Tls | None,
    ) -> str:
        c_url = c_string("URL", url)
        borrowed: list[Any] = []
        if [token, secret, security].count(None) < 2:
            raise ValueError("give a token or a secret or security, not both")
        if token is not None:
            security = Token(token)
        if secret is not None:
            security = Challenge(secret)
        if dialect is None and isinstance(security, (Plain, Curve)):
            dialect = "zmtp"
        if dialect is not None:
            options.dialect = choice("dialect", dialect, Dialect)
            options.dialect_mask = 1 << options.dialect
        if security is not None:
            security._apply(options, borrowed)
        if tls is not None:
            options.transport_options = tls._transport_options(self._handle, url, borrowed)
        text = ctypes.create_string_buffer(_abi.WHY_BYTES_MAX)
        # It is listed first, because a signal handler can raise an exception right after the call.
        endpoint = _Endpoint(-1, url, url, borrowed)
        self._resources.endpoints.append(endpoint)
        endpoint.number = retried(function, self._handle, c_url, byref(options), text)
        if endpoint.number < 0:
            self._forget(endpoint)
            raise error_of(endpoint.number, text.value)
        self._check(lib.skein_msgt_endpoint_url(self._handle, endpoint.number, text))
        endpoint.url = as_text(text.value)
        return endpoint.url

    def _forget(self, endpoint: _Endpoint) -> None:
        with contextlib.suppress(ValueError):  # another thread has closed the socket
            self._resources.endpoints.remove(endpoint)
        endpoint.borrowed.clear()

    def listen(
        self,
        url: str,
        *,
        dialect: Dialect | None = None,
        token: Data | None = None,
        secret: Data | None = None,
        security: Security | None = None,
        tls: Tls | None = None,
        extensions: bool = True,
    ) -> str:
        """Accept peers, of any dialect by default. Returns the URL with the port that was picked.
        `token` and `secret` are short for the security Token and Challenge."""
        options = _abi.skein_msg_endpoint_options(no_extensions=not extensions)
        return self._add_endpoint(
            lib.skein_msgt_listen, url, options, dialect, token, secret, security, tls
        )

    def connect(
        self,
        url: str,
        *,
        dialect: Dialect | None = None,
        token: Data | None = None,
        secret: Data | None = None,
        security: Security | None = None,
        tls: Tls | None = None,
        extensions: bool = True,
        peer_routing_id: Data | None = None,
    ) -> None:
        """Connect in the background, and reconnect whenever the connection ends. The dialect is
        "msg" by default, and "zmtp" with Plain or Curve."""
        options = _abi.skein_msg_endpoint_options(
            no_extensions=not extensions, peer_routing_id=c_string("routing id", peer_routing_id)
        )
        self._add_endpoint(
            lib.skein_msgt_connect, url, options, dialect, token, secret, security, tls
        )

    def close_endpoint(self, url: str) -> None:
        """Stop listening at `url` or connecting to it, and disconnect its peers once their queues
        are written, or after the linger time."""
        for endpoint in list(self._resources.endpoints):
            if url in (endpoint.given_url, endpoint.url) and endpoint.number >= 0:
                number, endpoint.number = endpoint.number, -1
                self._check(retried(lib.skein_msgt_endpoint_close, self._handle, number))
                return self._forget(endpoint)
        self.stats()  # which raises Closed if that is the reason
        raise ValueError(f"the socket has no endpoint {url}")

    def reload_tls(self) -> bool:
        """Read the files of every endpoint's Tls again, and return whether any had changed. New
        connections use the new contents, and established ones go on. Files that cannot be used
        leave the old contents in place, and raise Error once the others have been read."""
        endpoints = list(self._resources.endpoints)
        contexts = [x for e in endpoints for x in list(e.borrowed) if isinstance(x, TlsContext)]
        self.stats()  # which raises Closed
        has_changed, failure = False, None
        for context in contexts:
            error = _abi.tls_error()
            rc = retried(lib.skein_msgt_tls_reload, self._handle, context, byref(error))
            has_changed |= rc > 0
            if rc < 0 and not failure:
                failure = error_of(rc, error.text)
        if failure:
            raise failure
        return has_changed

    def disconnect(self, peer: int) -> None:
        """End one connection, and count its queue as dropped."""
        self._check(lib.skein_msgt_disconnect(self._handle, peer))

    def subscribe(self, topic_filter: Data = "") -> None:
        """Receive the topics that match, such as "prices.*"; by default, all of them."""
        data = as_bytes(topic_filter)
        if (rc := lib.skein_msgt_subscribe(self._handle, data, len(data))) == -_abi.EINVALID:
            raise error_of(rc, b"a filter is limited to 65,000 bytes and 32 wildcards, with > last")
        self._check(rc)

    def unsubscribe(self, topic_filter: Data = "") -> None:
        """Undo one call of subscribe."""
        data = as_bytes(topic_filter)
        self._check(lib.skein_msgt_unsubscribe(self._handle, data, len(data)))

    def leave(self) -> None:
        """Stop getting new work, on a pull, rep, dealer or router. Receiving returns what was sent
        before, and then raises Left, which ends a loop over the socket. Any thread or signal
        handler may call this."""
        self._check(retried(lib.skein_msgt_leave, self._handle))

    def _review(self) -> None:
        """Free the places in a pool of the requests that the program has dropped but still refers
        to. Call it while the program waits for more."""
        began = time.monotonic()
        if began < self._review_at or self._has_fileno:
            return
        self._review_at = began + REVIEW_INTERVAL
        running = running_requests() if self._held_count > 0 else []
        # With very many tasks, the search must not take much of their time.
        self._review_at += 10 * (time.monotonic() - began)
        pointers = (ctypes.c_void_p * len(running))(*(request._pointer for request in running))
        review = lib.skein_msgt_review_requests
        self._held_count = retried(review, self._handle, pointers, len(running))

    def fileno(self) -> int:
        """A descriptor that is readable for as long as recv would not wait. Only poll it."""
        own = self._check(lib.skein_msgt_fd(self._handle, POLLIN))
        if not self._has_fileno and self.pattern in ("rep", "router"):
            hold = _abi.MSG_HOLD, _abi.MSG_HOLD_UNTIL_TAKE  # nothing shows when the program waits
            self._check(retried(lib.skein_msgt_set, self._handle, *hold, None))
        self._has_fileno = True
        given = self._resources.descriptors
        # A duplicate outlives close(). epoll forgets a closed descriptor without waking anybody.
        if not given:
            try:
                given.append(os.dup(own))
            finally:  # another thread may have closed the socket, and its descriptor
                self._check(lib.skein_msgt_fd(self._handle, POLLIN))
        return given[0]

    def stats(self) -> Stats:
        """Read the counters."""
        c = _abi.skein_msg_stats()
        self._check(lib.skein_msgt_stats_read(self._handle, byref(c)))
        _mailbox.events.catch_up()
        return _stats(c)

    def last_error(self) -> str:
        """Why a connection last failed or ended, or what was last refused; else empty."""
        buffer = ctypes.create_string_buffer(_abi.TEXT_BYTES)
        text = lib.skein_msgt_last_error(self._handle, buffer)
        _mailbox.events.catch_up()
        return str(text.decode(errors="replace"))

    # ---- received messages ----

    def _received(self, pointer: ctypes.c_void_p, copy: bool = True) -> Message:
        message: Message = self._adopted(Message(pointer, self.pattern, copy))
        return message

    def _adopted(self, result: Any, copy: bool = True) -> Any:
        """Finish a message or its frames. speedups.c gives one that has a status as an address."""
        if isinstance(result, int):
            return self._received(ctypes.c_void_p(self._check(result)), copy)
        if self._answers:
            self._asked.request = result
        if self._has_events:
            _mailbox.events.catch_up()
        return result

    # ---- shortcuts through speedups.c ----
    # These return whether the message is queued, and leave the rest, errors included, to _offer.
    # A body of ... stands for the first of the parts.

    def _sent(
        self,
        body: Any,
        parts: Sequence[Data],
        peer: int,
        routing_id: Data,
        tag: int,
        timeout: float | None,
    ) -> Any:
        if self._answers:
            return self._replied(getattr(self._asked, "request", None), body, parts, timeout)
        if not (peer or routing_id or tag):
            return speedups.send(self._address, timeout, b"", body, parts)
        if routing_id and (not self._routes or self._raw):
            return False
        return speedups.send(self._address, timeout, routing_id, body, parts, peer, tag, 0)

    def _sent_frames(
        self, frames: Sequence[Data], peer: int, routing_id: Data, timeout: float | None
    ) -> Any:
        if self._raw and not (peer or routing_id):
            return speedups.send(self._address, timeout, b"", ..., frames)
        if self.pattern in ("pub", "xpub") and type(frames) in (list, tuple) and len(frames) > 1:
            return speedups.send(self._address, timeout, ..., ..., frames)
        if self._routes and not (peer or routing_id):
            return False
        return self._sent(..., frames, peer, routing_id, 0, timeout)

    def _replied(
        self, request: Message | None, body: Any, parts: Sequence[Data], timeout: float | None
    ) -> bool:
        if not (request and request._pointer):
            return False
        if not speedups.reply(self._address, timeout, request._pointer, body, parts):
            return False
        if self._answers and getattr(self._asked, "request", None) is request:
            self._asked.request = None
        return True

    # ---- checking and offering a message ----

    def _plain(
        self, body: Data, parts: Sequence[Data], peer: int, routing_id: Data, tag: int = 0
    ) -> Outgoing:
        if self.pattern in ANSWERING:
            if (request := getattr(self._asked, "request", None)) is None:
                raise Error(errno.EOPNOTSUPP, "there is no request to answer; receive one first")
            return self._answer(request, body, parts, False)
        if routing_id and (self.pattern != "router" or self._raw):
            raise ValueError("routing_id is for a router; a raw one takes it as the first frame")
        message = Outgoing(body, routing_id, parts)
        message.peer, message.tag = operator.index(peer), operator.index(tag)
        return message

    def _publication(self, topic: Data, body: Data, parts: Sequence[Data]) -> Outgoing:
        if self.pattern == "router":  # which would take the topic for a routing id
            raise error_of(-errno.EOPNOTSUPP)
        return Outgoing(body, topic, parts)

    def _framed(self, frames: Sequence[Data], peer: int, routing_id: Data) -> Outgoing:
        if isinstance(frames, (str, bytes, bytearray, memoryview)) or not frames:
            raise ValueError("give a list of one or more frames")
        if self.pattern == "router" and not (self._raw or peer or routing_id):
            raise ValueError(
                "name a peer or a routing_id, or open the router with raw=True "
                "to have the routing id in the first frame"
            )
        if self.pattern not in ("pub", "xpub") or len(frames) == 1:
            return self._plain(frames[0], frames[1:], peer, routing_id)
        message = Outgoing(frames[1], frames[0], frames[2:])
        message.flags = 0 if message.buffers[0] else _abi.MSG_TOPIC_EMPTY
        return message

    def _answer(self, request: Message, body: Data, parts: Sequence[Data], error: int) -> Outgoing:
        if request._pointer is None and request._token:
            raise Error(_abi.EINVALID, "this copy has outlived its request; keep the original")
        if request._pointer is None:
            raise Error(_abi.EINVALID, "only a rep, a respondent or a router receives requests")
        message = Outgoing(body, parts=parts)
        message.status = -errno.EREMOTEIO if error is True else -abs(error or 0)
        message.request = request
        return message

    def _offer(self, message: Outgoing, timeout_ms: int) -> int:
        request = message.request
        offer = self._offer_by_extension if self._address else self._offer_by_ctypes
        if message.loan:
            rc = message.loan._lend(message.buffers, partial(offer, message, timeout_ms))
        else:
            rc = offer(message, timeout_ms, 0, 0)
        if rc == 0 and request and getattr(self._asked, "request", None) is request:
            self._asked.request = None
        return int(rc)

    def _offer_by_extension(self, m: Outgoing, timeout_ms: int, release: int, ticket: int) -> Any:
        request = m.request._pointer if m.request else 0
        return speedups.offer(
            self._address, timeout_ms, request, m.buffers,
            m.peer, m.tag, m.deadline_ns, m.flags, m.status, release, ticket,
        )  # fmt: skip

    def _offer_by_ctypes(self, m: Outgoing, timeout_ms: int, release: int, ticket: int) -> Any:
        head = (self._handle, m.request._pointer) if m.request else (self._handle,)
        if release:
            lend = lib.skein_msgt_reply_lent if m.request else lib.skein_msgt_send_lent
            return lend(*head, byref(m.for_ctypes()), release, ticket, timeout_ms)
        send = lib.skein_msgt_reply if m.request else lib.skein_msgt_send
        return send(*head, byref(m.for_ctypes()), timeout_ms)


def checked(message: Message) -> Message:
    """For the helpers that return only the contents, in which a failure would go unnoticed."""
    if message.error:
        raise message.error
    if message.last:
        raise error_of(-_abi.ETIMEDOUT, b"the survey is over")
    return message


def fitted(message: Message, capacity: int) -> int:
    """The result of recv_into."""
    count = len(checked(message).body)
    if count <= capacity and not message.parts:
        return count
    error = DoesNotFit(
        _abi.ETOOBIG,
        f"a body of {count} bytes and {len(message.parts)} more parts do not fit a buffer of "
        f"{capacity} bytes; this exception's `message` has them",
    )
    message.body = bytes(message.body)  # it may lie in the buffer, which it does not keep alive
    error.message = message
    raise error
