# SPDX-License-Identifier: Apache-2.0
"""The socket for coroutines.

    from skein.asyncio import Socket

    async with Socket("pull") as jobs:
        jobs.listen("tcp://127.0.0.1:7000")
        async for job in jobs:
            print(job.body)

A message is taken or queued only in the step that returns from a call. So a call that is cancelled
or times out has taken no message and sent none, except that a request may be on its way.
"""

from __future__ import annotations

import asyncio
import ctypes
import errno
import itertools
import math
import os
import sys
import time
import weakref
from collections import OrderedDict, deque
from collections.abc import AsyncIterator, Callable, Sequence
from ctypes import byref
from select import POLLIN, POLLOUT
from typing import Any

from . import _abi, _mailbox
from ._abi import lib
from ._base import REVIEW_INTERVAL, BaseSocket, CloseReport, checked, fitted, is_failure
from ._buffers import Loan, c_view, writable
from ._convert import Data, as_bytes, end_of, nanoseconds, retried
from ._errors import Closed, Error, Left, error_of
from ._fast import VIEWS, speedups
from ._message import Message, Outgoing, to_json

__all__ = ["Socket"]

_TURN_COUNT = 32  # calls that did not have to wait, after which the other tasks get a turn
_PAUSE_MIN, _PAUSE_MAX = 0.001, 0.05
# The top 24 bits of the tags of request(), which tell its outcomes from those of send().
_REQUEST_MARK, _MARK_SHIFT = 0xD1C3A7, 40


def _settle(future: asyncio.Future[Any], result: object = None) -> None:
    if not future.done():
        future.set_result(result)


async def _until(future: asyncio.Future[Any], end: float) -> None:
    """Wait for `future`, which gets the result None at the time `end`."""
    timer = None
    if end < math.inf:
        timer = future.get_loop().call_later(end - time.monotonic(), _settle, future)
    try:
        await future
    finally:
        if timer:
            timer.cancel()


class _Watch:
    """The tasks that wait for one of a socket's descriptors.

    Registering it with the loop costs more than a message does, so it stays registered until it is
    ready and nobody waits. The socket may be gone by then, so the watch uses a duplicate.
    """

    def __init__(self, event: int) -> None:
        self._event = event
        self._waiters: dict[asyncio.Future[None], None] = {}  # in the order of their arrival
        self._loop: asyncio.AbstractEventLoop | None = None
        self._fd = -1
        self._has_woken = False
        self.collect: Callable[[], None] | None = None  # takes the messages for the waiters

    def __del__(self, close: Callable[[int], None] = os.close) -> None:
        if self._fd >= 0:  # the loop was closed first
            close(self._fd)

    def start(self, socket: Socket) -> asyncio.AbstractEventLoop:
        loop = asyncio.get_running_loop()
        if loop is not self._loop:
            self.stop()
            self._fd = os.dup(socket._descriptor(self._event))
            loop.add_reader(self._fd, self._on_ready)
            self._loop = loop
        return loop

    def stop(self) -> None:
        if self._loop and not self._loop.is_closed():
            self._loop.remove_reader(self._fd)
        if self._fd >= 0:
            os.close(self._fd)
        self._loop, self._fd = None, -1

    def _on_ready(self) -> None:
        if self.collect:
            self.collect()
        elif self._has_woken:  # the loop has polled again before it ran the tasks
            self._has_woken = False
        elif self._waiters:
            self._has_woken = True
            self.wake()
        else:
            self.stop()

    def has_waiters(self) -> bool:
        return bool(self._waiters)

    def wake(self) -> None:
        for waiter in self._waiters:
            _settle(waiter)

    async def wait(self, socket: Socket, end: float) -> None:
        waiter = self.start(socket).create_future()
        self._waiters[waiter] = None
        try:
            await (waiter if end == math.inf else _until(waiter, end))
        finally:
            del self._waiters[waiter]


class Socket(BaseSocket):
    """skein.Socket with coroutines for the calls that wait, for the tasks of one event loop.

    `on_event` does not run in the loop; pass events on with loop.call_soon_threadsafe.
    """

    def _prepare(self) -> None:
        self._watches = {POLLIN: _Watch(POLLIN), POLLOUT: _Watch(POLLOUT)}
        self._is_closing = False
        self._reviewing_loop: asyncio.AbstractEventLoop | None = None
        self._recv_turns = itertools.cycle([False] * (_TURN_COUNT - 1) + [True])
        self._send_turns = itertools.cycle([False] * (_TURN_COUNT - 1) + [True])
        self._sender: weakref.ref[asyncio.Task[Any]] | None = None  # at the end of the last turn
        self._lines: dict[int | bytes, OrderedDict[Outgoing, asyncio.Future[None] | None]] = {}
        self._tags = itertools.count(_REQUEST_MARK << _MARK_SHIFT)
        self._requests: dict[int, asyncio.Future[Message | Error | None]] = {}
        self._viewing_tags: set[int] = set()  # of the requests with copy=False
        self._set_aside: deque[Message] = deque()  # outcomes of send() that _collect met

    async def __aenter__(self) -> Socket:
        return self

    async def __aexit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        await self._close(None, True, is_failure(error))

    async def __aiter__(self) -> AsyncIterator[Message]:
        """Receive messages until the socket is closed or has left its pool."""
        try:
            while True:
                yield await self.recv()
        except (Closed, Left):
            return

    def _descriptor(self, event: int) -> int:
        # Another thread is closing the socket, and may take the descriptor away at any moment.
        return self._check(
            -_abi.ECLOSED if self._is_closing else lib.skein_msgt_fd(self._handle, event)
        )

    async def _ready(self, event: int, end: float) -> None:
        if end < math.inf and time.monotonic() >= end:
            self._check(-_abi.ETIMEDOUT)
        await self._watches[event].wait(self, end)

    async def _poll(self, attempt: Callable[..., int], end: float, *arguments: Any) -> None:
        """Wait for something that no descriptor shows."""
        pause = _PAUSE_MIN
        while (rc := retried(attempt, *arguments, 0)) == -_abi.ETIMEDOUT:
            if (left := end - time.monotonic()) <= 0:
                break
            await asyncio.sleep(min(pause, left))
            pause = min(2 * pause, _PAUSE_MAX)
        self._check(rc)

    async def _end_turn(self) -> None:
        """Only a task that sends in a loop gives way. One that sends once would be overtaken."""
        task = asyncio.current_task()
        if self._sender and self._sender() is task:
            await asyncio.sleep(0)
        elif task:
            self._sender = weakref.ref(task)

    async def _send(
        self, message: Outgoing, timeout: float | None, copy: bool = True
    ) -> Loan | None:
        if not copy:
            message.lend()
        end = end_of(timeout)
        if self._lines or (rc := self._offer(message, 0)) == -_abi.ETIMEDOUT:
            await self._send_in_turn(message, end)
        else:
            self._check(rc)
        return message.loan

    async def _send_in_turn(self, message: Outgoing, end: float) -> None:
        """Send after the calls that already wait. Each addressee has a line of its own, so that a
        full one delays no other."""
        addressed = message.request is not None or self.pattern == "router"
        key = message.addressee() if addressed else 0
        line = self._lines.setdefault(key, OrderedDict())
        line[message] = None
        try:
            while next(iter(line)) is not message:
                if time.monotonic() >= end:
                    self._check(-_abi.ETIMEDOUT)
                turn = line[message] = asyncio.get_running_loop().create_future()
                await _until(turn, end)
            if addressed:
                return await self._poll(self._offer, end, message)
            while (rc := self._offer(message, 0)) == -_abi.ETIMEDOUT:
                await self._ready(POLLOUT, end)
            self._check(rc)
        finally:
            del line[message]
            if not line:
                del self._lines[key]
            # They wake in order, so many can send in one turn of the loop.
            for waiter in itertools.islice(line.values(), _TURN_COUNT):
                if waiter:
                    _settle(waiter)

    async def send(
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
        request's outcome. A rep answers the last request; with several tasks, use reply. With
        send_deadlines, a worker skips the message once time.monotonic() has passed `deadline`."""
        # If a rep gave way here, another task could receive a later request. Its recv gives way.
        if not self._answers and next(self._send_turns):
            await self._end_turn()
        if self._address and copy and deadline is None and not self._lines:
            if self._sent(body, parts, peer, routing_id, tag, 0):
                return None
        message = self._plain(body, parts, peer, routing_id, tag).due(deadline)
        return await self._send(message, timeout, copy)

    async def send_multipart(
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
        if not self._answers and next(self._send_turns):
            await self._end_turn()
        if self._address and copy and deadline is None and not self._lines:
            if self._sent_frames(frames, peer, routing_id, 0):
                return None
        return await self._send(self._framed(frames, peer, routing_id).due(deadline), timeout, copy)

    async def send_json(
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
        await Socket.send(
            self, body, peer=peer, routing_id=routing_id, deadline=deadline, timeout=timeout
        )

    async def publish(
        self,
        topic: Data,
        body: Data,
        *,
        parts: Sequence[Data] = (),
        timeout: float | None = None,
        copy: bool = True,
    ) -> Loan | None:
        """Queue a message for the subscribers of `topic`."""
        if next(self._send_turns):
            await self._end_turn()
        if self._address and copy and not (self._lines or self._routes):
            if speedups.send(self._address, 0, topic, body, parts):
                return None
        return await self._send(self._publication(topic, body, parts), timeout, copy)

    async def reply(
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
        if next(self._send_turns):
            await self._end_turn()
        if self._address and copy and not (self._lines or error):
            if self._replied(request, body, parts, 0):
                return None
        return await self._send(self._answer(request, body, parts, error), timeout, copy)

    def _take_any(self, form: int, copy: bool) -> Any:
        """The next message, which the extension module gives in `form`, or None."""
        if self._address and (not self._requests or (copy and not self._viewing_tags)):
            result = speedups.recv(self._address, form if copy else form | VIEWS, 0)
            if type(result) is not int:
                return self._adopted(result) if self._answers or self._has_events else result
            if result != -errno.EINTR:
                return None if result == -_abi.ETIMEDOUT else self._adopted(result, copy)
        pointer = ctypes.c_void_p()
        if (rc := retried(lib.skein_msgt_recv, self._handle, byref(pointer), 0)) == -_abi.ETIMEDOUT:
            return None
        self._check(rc)
        if self._requests:
            tag = ctypes.cast(pointer, ctypes.POINTER(_abi.skein_msg)).contents.tag
            if tag in self._requests:
                copy = tag not in self._viewing_tags
        return self._received(pointer, copy)

    def _take(self, form: int, copy: bool) -> Any:
        """The next message that is not the outcome of a request(), or None."""
        if self.pattern != "req":
            return self._take_any(form, copy)
        while message := self._take_any(self._form, copy):
            if message.tag >> _MARK_SHIFT != _REQUEST_MARK:
                return message
            if future := self._requests.get(message.tag):
                _settle(future, message)
        return None

    def _plan_review(self) -> None:
        loop = asyncio.get_running_loop()
        if self._reviewing_loop is not loop:
            self._reviewing_loop = loop
            delay = max(self._review_at - time.monotonic(), 0) + REVIEW_INTERVAL
            loop.call_later(delay, self._on_review_due, weakref.ref(self))

    @staticmethod
    def _on_review_due(reference: weakref.ref[Socket]) -> None:
        if socket := reference():
            socket._reviewing_loop = None
            # A program that is not asking for more may be at work on a request in a local variable.
            if socket._watches[POLLIN].has_waiters() and not socket._is_closing:
                socket._review()
                if socket._held_count > 0 and not socket._has_fileno:
                    socket._plan_review()

    async def _await_message(self, form: int, timeout: float | None, copy: bool) -> Any:
        end = end_of(timeout)
        while True:
            if self._review_at < math.inf:
                self._plan_review()
            if not self._set_aside:
                await self._ready(POLLIN, end)
            if message := self._set_aside.popleft() if self._set_aside else self._take(form, copy):
                return message

    async def recv(self, *, timeout: float | None = None, copy: bool = True) -> Message:
        """Wait for the next message. With `copy=False` its contents are memoryviews."""
        if next(self._recv_turns):
            await asyncio.sleep(0)
        taken = None if self._set_aside else self._take(self._form, copy)
        message: Message = taken or await self._await_message(self._form, timeout, copy)
        return message

    async def recv_multipart(
        self, *, timeout: float | None = None, copy: bool = True
    ) -> list[bytes]:
        """Receive a message's frames. A request that failed raises its error."""
        if next(self._recv_turns):
            await asyncio.sleep(0)
        result = None if self._set_aside else self._take(self._frames_form, copy)
        result = result or await self._await_message(self._frames_form, timeout, copy)
        return result if type(result) is list else checked(result).frames

    async def recv_into(
        self, buffer: bytearray | memoryview, *, timeout: float | None = None
    ) -> int:
        """Copy the next body to `buffer` and return its size, or raise DoesNotFit."""
        with writable(buffer) as view:
            message = await self.recv(timeout=timeout, copy=False)
            count = fitted(message, view.nbytes)
            ctypes.memmove(c_view(view).data, c_view(message.body).data, count)
            return count

    async def recv_json(self, *, timeout: float | None = None) -> Any:
        """Receive a message and decode its body. A request that failed raises its error."""
        return checked(await self.recv(timeout=timeout)).json()

    def _collect(self) -> None:
        """The loop reads for all outstanding requests, so a reply wakes only its own task."""
        try:
            while message := self._take(self._form, True):
                self._set_aside.append(message)
                self._watches[POLLIN].wake()
        except Error as error:
            self._fail_requests(error)

    def _fail_requests(self, error: Error) -> None:
        self._watches[POLLIN].collect = None
        for future in self._requests.values():
            _settle(future, error)

    async def request(
        self,
        body: Data,
        *,
        parts: Sequence[Data] = (),
        timeout: float | None = None,
        copy: bool = True,
    ) -> Message:
        """Send a request and wait for its reply, by default for the socket's timeout. A cancelled
        request that still waits for a peer is not sent, and any reply to one is discarded."""
        if self.pattern != "req":
            raise error_of(-errno.EOPNOTSUPP)
        end, tag, watch = end_of(timeout), next(self._tags), self._watches[POLLIN]
        deadline_ns = 0 if timeout is None else nanoseconds("timeout", max(end, 1e-9))
        future = self._requests[tag] = watch.start(self).create_future()
        watch.collect = self._collect
        if not copy:
            self._viewing_tags.add(tag)
        try:
            if next(self._send_turns):
                await self._end_turn()
            is_sent = False
            if self._address and copy and not self._lines:
                is_sent = speedups.send(self._address, 0, b"", body, parts, 0, tag, deadline_ns)
            if not is_sent:
                message = Outgoing(body, parts=parts)
                message.tag, message.deadline_ns = tag, deadline_ns
                await self._send(message, timeout, copy)
            await _until(future, end)
        except asyncio.CancelledError:
            if not self._is_closing:
                lib.skein_msgt_request_cancel(self._handle, tag)
            raise
        finally:
            del self._requests[tag]
            self._viewing_tags.discard(tag)
            if not self._requests:
                watch.collect = None
        outcome = future.result()
        if isinstance(outcome, Error):
            raise outcome
        if outcome is None or isinstance(outcome.error, TimeoutError):
            self._check(-_abi.ETIMEDOUT)
        assert outcome
        if outcome.error and outcome.error.code == errno.ECONNRESET:
            self._check(-errno.ECONNRESET)
        return checked(outcome)

    async def wait_subscribed(self, *, timeout: float | None = None) -> None:
        """Wait until the subscriptions are in effect, so that no later publication is missed."""
        await self._poll(self._subscribed, end_of(timeout))

    async def wait_subscribers(
        self, topic: Data, count: int = 1, *, timeout: float | None = None
    ) -> None:
        """Wait until `count` peers would receive `topic`."""
        data, wait = as_bytes(topic), lib.skein_msgt_wait_subscribers
        await self._poll(wait, end_of(timeout), self._handle, data, len(data), count)
        _mailbox.events.catch_up()

    async def wait_peers(self, count: int = 1, *, timeout: float | None = None) -> None:
        """Wait until `count` peers are connected."""
        await self._poll(lib.skein_msgt_wait_peers, end_of(timeout), self._handle, count)
        _mailbox.events.catch_up()

    async def wait_routing_id(self, routing_id: Data, *, timeout: float | None = None) -> int:
        """Wait until a router has a peer with this routing id, and return that peer."""
        data, peer, wait = as_bytes(routing_id), ctypes.c_uint64(), lib.skein_msgt_wait_routing_id
        await self._poll(wait, end_of(timeout), self._handle, data, len(data), byref(peer))
        _mailbox.events.catch_up()
        return peer.value

    async def flush(self, *, timeout: float | None = None) -> None:
        """Wait until everything queued was written or counted as dropped."""
        await self._poll(lib.skein_msgt_flush, end_of(timeout), self._handle)
        _mailbox.loans.deliver()

    async def close(self, *, timeout: float | None = None, warn: bool = True) -> CloseReport:
        """As skein.Socket.close. If this is cancelled, closing goes on in the background."""
        return await self._close(timeout, warn, is_failure(sys.exc_info()[1]))

    async def _close(self, timeout: float | None, warn: bool, gives_up: bool) -> CloseReport:
        # The closure keeps the socket from being freed meanwhile.
        closing = asyncio.get_running_loop().run_in_executor(
            None, lambda: self._resources.shut_down(timeout, warn, gives_up)
        )
        self._is_closing = True
        self._fail_requests(error_of(-_abi.ECLOSED))
        for watch in self._watches.values():
            watch.stop()
            watch.wake()
        return await asyncio.shield(closing)
