# SPDX-License-Identifier: Apache-2.0
"""The socket for threads."""

from __future__ import annotations

import ctypes
import errno
import signal
import sys
import threading
from collections.abc import Callable, Iterator, Sequence
from ctypes import byref
from typing import Any

from . import _abi, _mailbox
from ._abi import lib
from ._base import BaseSocket, CloseReport, checked, fitted, is_failure
from ._buffers import Loan, c_view, writable
from ._convert import SLICE_MS, Data, as_bytes, milliseconds, retried, sliced
from ._errors import Closed, Error, Left, error_of
from ._fast import VIEWS, speedups
from ._message import Message, Outgoing, to_json


class Socket(BaseSocket):
    """A messaging socket. Any number of threads may use it at once.

    Times are in seconds. A timeout of None waits without limit; Timeout is raised otherwise. A call
    that waits runs signal handlers, and goes on waiting unless one raises an exception.
    """

    def __enter__(self) -> Socket:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        self._resources.shut_down(None, True, is_failure(error))

    def __iter__(self) -> Iterator[Message]:
        """Receive messages until the socket is closed or has left its pool."""
        try:
            while True:
                yield self.recv()
        except (Closed, Left):
            return

    def _wait(self, function: Callable[..., int], timeout: float | None, *arguments: Any) -> None:
        self._check(sliced(function, timeout, -_abi.ETIMEDOUT, self._handle, *arguments))
        _mailbox.events.catch_up()

    def _send(
        self, message: Outgoing, timeout: float | None, copy: bool = True
    ) -> Loan | None:
        if not copy:
            message.lend()
        self._check(sliced(self._offer, timeout, -_abi.ETIMEDOUT, message))
        return message.loan

    def send(
        self,
        body: Data,
        *,
        parts: Sequence[Data] = (),
        peer: int = 0,
        routing_id: Data = b"",
        tag: int = 0,
        deadline: float | None = None,
        timeout: float | None = None,
        copy: bool = True,
    ) -> Loan | None:
        """Queue a message. A router names the `peer` or its `routing_id`, and `tag` returns with a
        request's outcome. A rep answers the request that this thread received last. With
        send_deadlines, a worker skips the message once time.monotonic() has passed `deadline`."""
        if self._address and copy and deadline is None:
            if self._answers or peer or routing_id or tag:
                if self._sent(body, parts, peer, routing_id, tag, timeout):
                    return None
            elif speedups.send(self._address, timeout, b"", body, parts):
                return None
        message = self._plain(body, parts, peer, routing_id, tag).due(deadline)
        return self._send(message, timeout, copy)

    def send_multipart(
        self,
        frames: Sequence[Data],
        *,
        peer: int = 0,
        routing_id: Data = b"",
        deadline: float | None = None,
        timeout: float | None = None,
        copy: bool = True,
    ) -> Loan | None:
        """Send exactly these parts. A publication's first frame is its topic."""
        if self._address and copy and deadline is None:
            if self._sent_frames(frames, peer, routing_id, timeout):
                return None
        return self._send(self._framed(frames, peer, routing_id).due(deadline), timeout, copy)

    def send_json(
        self,
        value: Any,
        *,
        peer: int = 0,
        routing_id: Data = b"",
        deadline: float | None = None,
        timeout: float | None = None,
    ) -> None:
        """Send `value` as JSON."""
        body = to_json(value)
        Socket.send(
            self, body, peer=peer, routing_id=routing_id, deadline=deadline, timeout=timeout
        )

    def publish(
        self,
        topic: Data,
        body: Data,
        *,
        parts: Sequence[Data] = (),
        timeout: float | None = None,
        copy: bool = True,
    ) -> Loan | None:
        """Queue a message for the subscribers of `topic`."""
        if self._address and copy and not self._routes:
            if speedups.send(self._address, timeout, topic, body, parts):
                return None
        return self._send(self._publication(topic, body, parts), timeout, copy)

    def reply(
        self,
        request: Message,
        body: Data,
        *,
        parts: Sequence[Data] = (),
        error: bool | int = False,
        timeout: float | None = None,
        copy: bool = True,
    ) -> Loan | None:
        """Answer a request or a survey. With `error`, which is True or a code such as errno.EBUSY,
        the body is the text of an error reply."""
        if self._address and copy and not error and self._replied(request, body, parts, timeout):
            return None
        return self._send(self._answer(request, body, parts, error), timeout, copy)

    def _receive(
        self,
        function: Callable[..., Any],
        timeout: float | None,
        *arguments: Any,
        slice_ms: int = SLICE_MS,
    ) -> Any:
        return sliced(
            function, timeout, -_abi.ETIMEDOUT, *arguments, slice_ms=slice_ms, idle=self._review
        )

    def _finish_recv(self, result: Any, form: int, timeout: float | None) -> Any:
        """Go on after the first attempt of speedups.c, which has given `result`."""
        if result in (-_abi.ETIMEDOUT, -errno.EINTR):
            result = self._receive(speedups.recv, timeout, self._address, form)
        return self._adopted(result, not form & VIEWS)

    def recv(self, *, timeout: float | None = None, copy: bool = True) -> Message:
        """Wait for the next message. With `copy=False` its contents are memoryviews."""
        if self._address:
            form = self._form if copy else self._form | VIEWS
            # After fileno() has promised a message, only a call that may wait is sure to get it.
            wait_ms = SLICE_MS if timeout is None else self._has_fileno and timeout > 0
            result: Message = speedups.recv(self._address, form, wait_ms)
            if type(result) is not Message or self._has_events:
                result = self._finish_recv(result, form, timeout)
            elif self._answers:
                self._asked.request = result
            return result
        pointer = ctypes.c_void_p()
        self._check(self._receive(lib.skein_msgt_recv, timeout, self._handle, byref(pointer)))
        return self._received(pointer, copy)

    def recv_multipart(
        self, *, timeout: float | None = None, copy: bool = True
    ) -> list[bytes]:
        """Receive a message's frames. A request that failed raises its error."""
        if not self._address:
            return checked(self.recv(timeout=timeout, copy=copy)).frames
        form = self._frames_form if copy else self._frames_form | VIEWS
        wait_ms = SLICE_MS if timeout is None else self._has_fileno and timeout > 0
        result = speedups.recv(self._address, form, wait_ms)
        if type(result) is not list or self._has_events:
            result = self._finish_recv(result, form, timeout)
        return result if type(result) is list else checked(result).frames

    def recv_into(self, buffer: bytearray | memoryview, *, timeout: float | None = None) -> int:
        """Receive a body into `buffer` and return its size, or raise DoesNotFit."""
        with writable(buffer) as view:
            target, pointer = c_view(view), ctypes.c_void_p()
            arguments = self._handle, target.data, target.count, byref(pointer)
            # A slice that ends within a body costs a copy, so these are longer than usual.
            receive = lib.skein_msgt_recv_into
            self._check(self._receive(receive, timeout, *arguments, slice_ms=1000))
            return fitted(self._received(pointer, False), target.count)

    def recv_json(self, *, timeout: float | None = None) -> Any:
        """Receive a message and decode its body. A request that failed raises its error."""
        return checked(self.recv(timeout=timeout)).json()

    def request(
        self,
        body: Data,
        *,
        parts: Sequence[Data] = (),
        timeout: float | None = None,
        copy: bool = True,
    ) -> Message:
        """Send a request and wait for its reply, by default for the socket's timeout."""
        if self._address and copy:
            result = speedups.request(self._address, milliseconds(timeout), body, parts)
            if result is not None:
                return checked(self._adopted(result))
        message = Outgoing(body, parts=parts)
        pending, pointer = ctypes.c_void_p(), ctypes.c_void_p()
        head = self._handle, byref(message.for_ctypes())
        tail = byref(pending), milliseconds(timeout)
        try:
            if copy:
                rc = lib.skein_msgt_request_start(*head, *tail)
            else:
                lend = lib.skein_msgt_request_start_lent
                rc = Loan()._lend(message.buffers, lambda *loan: lend(*head, *loan, *tail))
            if rc == 0:
                wait = lib.skein_msgt_request_wait
                rc = sliced(wait, None, -_abi.EAGAIN, pending, byref(pointer))
        finally:
            lib.skein_msgt_request_end(pending)
        if not pointer:
            self._check(rc)
        return checked(self._received(pointer, copy))

    def wait_subscribed(self, *, timeout: float | None = None) -> None:
        """Wait until the subscriptions are in effect, so that no later publication is missed."""
        self._check(sliced(self._subscribed, timeout, -_abi.ETIMEDOUT))

    def wait_subscribers(
        self, topic: Data, count: int = 1, *, timeout: float | None = None
    ) -> None:
        """Wait until `count` peers would receive `topic`."""
        data = as_bytes(topic)
        self._wait(lib.skein_msgt_wait_subscribers, timeout, data, len(data), count)

    def wait_peers(self, count: int = 1, *, timeout: float | None = None) -> None:
        """Wait until `count` peers are connected."""
        self._wait(lib.skein_msgt_wait_peers, timeout, count)

    def wait_routing_id(self, routing_id: Data, *, timeout: float | None = None) -> int:
        """Wait until a router has a peer with this routing id, and return that peer."""
        data, peer = as_bytes(routing_id), ctypes.c_uint64()
        self._wait(lib.skein_msgt_wait_routing_id, timeout, data, len(data), byref(peer))
        return peer.value

    def flush(self, *, timeout: float | None = None) -> None:
        """Wait until everything queued was written or counted as dropped."""
        self._wait(lib.skein_msgt_flush, timeout)
        _mailbox.loans.deliver()

    def close(self, *, timeout: float | None = None, warn: bool = True) -> CloseReport:
        """Send what is queued, for at most the linger time, and wake every waiting thread. Messages
        that are left cause an UnsentWarning, unless `warn` is false. During an exception, the
        default linger time is 5 s without progress."""
        return self._resources.shut_down(timeout, warn, is_failure(sys.exc_info()[1]))


def proxy(front: Socket, back: Socket, capture: Socket | None = None) -> None:
    """Forward messages in both directions until a socket is closed, or a pull has left its pool.

    The usual pairs are router and dealer, xsub and xpub, and pull and push. `capture` gets a copy
    of each message. If a signal handler raises an exception here, forwarding still goes on until a
    socket is closed.
    """
    results: list[int] = []
    done = threading.Event()

    # A signal would cancel the C call, and with it a message that waits for room.
    def forward() -> None:
        signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
        handles = front._handle, back._handle, capture._handle if capture else None
        results.append(retried(lib.skein_msgt_proxy, *handles, -1))
        done.set()

    threading.Thread(target=forward, name="skein-proxy", daemon=True).start()
    done.wait()
    if results[0] == -_abi.EINVALID:
        raise Error(_abi.EINVALID, f"a {front.pattern} and a {back.pattern} cannot form this proxy")
    if results[0] not in (-_abi.ECLOSED, -_abi.EEOF):
        raise error_of(results[0])
