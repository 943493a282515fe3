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
import time
import weakref
from collections import OrderedDict, deque
from collections.abc import AsyncIterator, Callable, Sequence
from ctypes import byref
from select import POLLIN, POLLOUT
from typing import Any

from . import _abi
from ._abi import lib
from ._base import BaseSocket, CloseReport, checked, fitted
from ._buffers import Loan, c_view, writable
from ._convert import Data, as_bytes, end_of, nanoseconds, retried
from ._errors import Closed, Error, error_of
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
    """The tasks that wait for one descriptor, for which a loop takes only one callback."""

    def __init__(self) -> None:
        self._waiters: dict[asyncio.Future[None], None] = {}  # in the order of their arrival

    def wake(self) -> None:
        for waiter in self._waiters:
            _settle(waiter)

    async def wait(self, fd: int, end: float) -> None:
        loop = asyncio.get_running_loop()
        if not self._waiters:
            loop.add_reader(fd, self.wake)
        waiter = loop.create_future()
        self._waiters[waiter] = None
        try:
            await _until(waiter, end)
        finally:
            del self._waiters[waiter]
            if not self._waiters:
                loop.remove_reader(fd)


class Socket(BaseSocket):
    """skein.Socket with coroutines for the calls that wait, for the tasks of one event loop.

    `on_event` does not run in the loop; pass events on with loop.call_soon_threadsafe.
    """

    def _prepare(self) -> None:
        self._watches = {POLLIN: _Watch(), POLLOUT: _Watch()}
        self._calls = itertools.count(1)
        self._sender: weakref.ref[asyncio.Task[Any]] | None = None
        self._streak = 0  # the sends of that task in a row
        self._lines: dict[int | bytes, OrderedDict[Outgoing, asyncio.Future[None] | None]] = {}
        self._tags = itertools.count(_REQUEST_MARK << _MARK_SHIFT)
        self._requests: dict[int, asyncio.Future[Message | Error | None]] = {}
        self._reply_copies: dict[int, bool] = {}  # the argument `copy` of each request
        self._collector: asyncio.Task[None] | None = None
        self._set_aside: deque[Message] = deque()  # outcomes of send() that the collector met

    async def __aenter__(self) -> Socket:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def __aiter__(self) -> AsyncIterator[Message]:
        """Receive messages until the socket is closed."""
        try:
            while True:
                yield await self.recv()
        except Closed:
            return

    async def _share_loop(self) -> None:
        if next(self._calls) % _TURN_COUNT == 0:
            await asyncio.sleep(0)

    async def _ready(self, event: int, end: float) -> None:
        if time.monotonic() >= end:
            self._check(-_abi.ETIMEDOUT)
        await self._watches[event].wait(self._check(lib.skein_msgt_fd(self._handle, event)), end)

    async def _poll(self, attempt: Callable[..., int], end: float, *arguments: Any) -> None:
        """Wait for something that no descriptor shows."""
        pause = _PAUSE_MIN
        while (rc := retried(attempt, *arguments, 0)) == -_abi.ETIMEDOUT:
            if (left := end - time.monotonic()) <= 0:
                break
            await asyncio.sleep(min(pause, left))
            pause = min(2 * pause, _PAUSE_MAX)
        self._check(rc)

    async def _send(
        self, message: Outgoing, timeout: float | None, copy: bool = True
    ) -> Loan | None:
        if not copy:
            message.lend()
        end = end_of(timeout)
        # Only a task that sends in a loop gives way. One that sends once would be overtaken.
        task = asyncio.current_task()
        if task and (not self._sender or self._sender() is not task):
            self._sender, self._streak = weakref.ref(task), 0
        self._streak += 1
        if self._streak % _TURN_COUNT == 0:
            await asyncio.sleep(0)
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
        timeout: float | None = None,
        copy: bool = True,
    ) -> Loan | None:
        """Queue a message. A router names the `peer` or its `routing_id`, and `tag` returns with a
        request's outcome. A rep answers the last request; with several tasks, use reply."""
        return await self._send(self._plain(body, parts, peer, routing_id, tag), timeout, copy)

    async def send_multipart(
        self,
        frames: Sequence[Data],
        *,
        peer: int = 0,
        routing_id: Data = b"",
        timeout: float | None = None,
        copy: bool = True,
    ) -> Loan | None:
        """Send exactly these parts. A publication's first frame is its topic."""
        return await self._send(self._framed(frames, peer, routing_id), timeout, copy)

    async def send_json(
        self, value: Any, *, peer: int = 0, routing_id: Data = b"", timeout: float | None = None
    ) -> None:
        """Send `value` as JSON."""
        await self._send(self._plain(to_json(value), (), peer, routing_id), timeout)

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
        return await self._send(self._publication(topic, body, parts), timeout, copy)

    async def reply(
        self,
        request: Message,
        body: Data,
        *,
        parts: Sequence[Data] = (),
        error: bool = False,
        timeout: float | None = None,
        copy: bool = True,
    ) -> Loan | None:
        """Answer a request or a survey. With `error`, the body is the text of an error reply."""
        return await self._send(self._answer(request, body, parts, error), timeout, copy)

    def _take(self, copy: bool = True) -> Message | None:
        """The next message that is not the outcome of a request(), without waiting."""
        while True:
            pointer = ctypes.c_void_p()
            if (rc := retried(lib.skein_msgt_recv, self._handle, byref(pointer), 0)) < 0:
                if rc == -_abi.ETIMEDOUT:
                    return None
                raise error_of(rc)
            wants_copy = copy
            if self._requests:
                tag = ctypes.cast(pointer, ctypes.POINTER(_abi.skein_msg)).contents.tag
                wants_copy = self._reply_copies.get(tag, copy)
            message = self._received(pointer, wants_copy)
            if self.pattern != "req" or message.tag >> _MARK_SHIFT != _REQUEST_MARK:
                return message
            if future := self._requests.get(message.tag):
                _settle(future, message)

    async def recv(self, *, timeout: float | None = None, copy: bool = True) -> Message:
        """Wait for the next message. With `copy=False` its contents are memoryviews."""
        end = end_of(timeout)
        await self._share_loop()
        while not (message := self._set_aside.popleft() if self._set_aside else self._take(copy)):
            await self._ready(POLLIN, end)
        return message

    async def recv_multipart(
        self, *, timeout: float | None = None, copy: bool = True
    ) -> list[bytes]:
        """Receive a message's frames. A request that failed raises its error."""
        return checked(await self.recv(timeout=timeout, copy=copy)).frames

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

    async def _collect(self) -> None:
        """One task reads for all outstanding requests, so a reply wakes only its own."""
        try:
            while True:
                while message := self._take():
                    self._set_aside.append(message)
                    self._watches[POLLIN].wake()
                await self._ready(POLLIN, math.inf)
        except Error as error:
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
        """Send a request and wait for its reply, by default for the socket's timeout. The reply to
        a cancelled request is discarded."""
        if self.pattern != "req":
            raise error_of(-errno.EOPNOTSUPP)
        end, message = end_of(timeout), Outgoing(body, parts=parts)
        tag = message.c.tag = next(self._tags)
        if timeout is not None:
            message.c.deadline_ns = nanoseconds("timeout", max(end, 1e-9))
        future = self._requests[tag] = asyncio.get_running_loop().create_future()
        self._reply_copies[tag] = copy
        if not self._collector or self._collector.done():
            self._collector = asyncio.create_task(self._collect())
        try:
            await self._send(message, timeout, copy)
            await _until(future, end)
        finally:
            del self._requests[tag], self._reply_copies[tag]
            if not self._requests and self._collector:
                self._collector.cancel()
                self._collector = None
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

    async def wait_peers(self, count: int = 1, *, timeout: float | None = None) -> None:
        """Wait until `count` peers are connected."""
        await self._poll(lib.skein_msgt_wait_peers, end_of(timeout), self._handle, count)

    async def wait_routing_id(self, routing_id: Data, *, timeout: float | None = None) -> int:
        """Wait until a router has a peer with this routing id, and return that peer."""
        data, peer, wait = as_bytes(routing_id), ctypes.c_uint64(), lib.skein_msgt_wait_routing_id
        await self._poll(wait, end_of(timeout), self._handle, data, len(data), byref(peer))
        return peer.value

    async def flush(self, *, timeout: float | None = None) -> None:
        """Wait until everything queued was written or counted as dropped."""
        await self._poll(lib.skein_msgt_flush, end_of(timeout), self._handle)

    async def close(self, *, timeout: float | None = None, warn: bool = True) -> CloseReport:
        """As skein.Socket.close. If this is cancelled, closing goes on in the background."""
        # The bound method keeps the socket from being freed meanwhile.
        return await asyncio.to_thread(self._close, timeout, warn)

    def _close(self, timeout: float | None, warn: bool) -> CloseReport:
        return self._resources.shut_down(timeout, warn)
