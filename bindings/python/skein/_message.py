# SPDX-License-Identifier: Apache-2.0
"""Messages, received and to be sent."""

from __future__ import annotations

import ctypes
import json
import os
import weakref
from collections.abc import Sequence
from functools import cached_property
from typing import Any

from . import _abi
from ._abi import lib
from ._buffers import Loan, Received, c_view, pinned
from ._convert import Data, as_bytes, as_text, name_of, nanoseconds, read
from ._errors import Error, error_of_outcome

ANSWERING = ("rep", "respondent")
# The requests that were pickled or copied, by the tokens that their copies carry.
_originals: weakref.WeakValueDictionary[bytes, Message] = weakref.WeakValueDictionary()


class Outgoing:
    """A message to send, whose buffers stay in place for as long as it lives."""

    peer = tag = deadline_ns = flags = status = 0
    request: Message | None = None  # what this answers
    loan: Loan | None = None

    def __init__(self, body: Data, topic: Data = b"", parts: Sequence[Data] = ()) -> None:
        if parts and isinstance(parts, (str, bytes, bytearray, memoryview)):
            raise ValueError("give the parts as a list, even if there is only one")
        self.buffers = list(map(pinned, (topic, body, *parts)))

    def for_ctypes(self) -> _abi.skein_msg:
        topic, body, *parts = map(c_view, self.buffers)
        c = _abi.skein_msg(body, topic, None, len(parts), self.status, self.peer, self.tag)
        c.deadline_ns, c.flags = self.deadline_ns, self.flags
        if parts:
            c.parts = (_abi.skein_bytes * len(parts))(*parts)
        return c

    def due(self, deadline: float | None) -> Outgoing:
        """Give it a `deadline` on the clock of time.monotonic(), which is the library's too."""
        if deadline is not None:
            self.deadline_ns = nanoseconds("deadline", max(deadline, 1e-9))
        return self

    def lend(self) -> None:
        self.loan = Loan()
        self.flags |= _abi.MSG_SHARE_PARTS

    def addressee(self) -> int | bytes:
        """The peer or routing id of a reply or a router's message; a raw one's is its body."""
        if self.request is not None:
            return self.request.peer
        return self.peer or bytes(self.buffers[0] or self.buffers[1])


to_json = json.JSONEncoder(separators=(",", ":")).encode


class Message:
    """A received message.

    `error` is set if this is the outcome of a request that failed. `last` marks the empty message
    that ends a survey. `gap` counts the publications that were dropped just before this one, and
    `reconnected` says that any number may have been. `routing_id` is the name that the sender gave
    itself at a router, or empty; unlike `identity`, it proves nothing. `deadline` is the value of
    time.monotonic() at which the sender gives up, if it has sent that. After `copy=False`, `body`
    and `parts` are read-only memoryviews.
    """

    # speedups.c makes messages without __init__, and sets only what differs from these.
    body: bytes
    peer: int
    topic: str = ""
    routing_id: bytes = b""
    identity: str = ""
    tag: int = 0
    deadline: float | None = None
    gap: int = 0
    reconnected: bool = False
    last: bool = False
    error: Error | None = None
    _flags = 0
    _pointer: int | None = None
    _token = b""

    def __init__(self, pointer: ctypes.c_void_p, pattern: str = "rep", copy: bool = True) -> None:
        c = ctypes.cast(pointer, ctypes.POINTER(_abi.skein_msg)).contents
        topic = read(c.topic)
        routed = pattern == "router"
        answerable = routed or pattern in ANSWERING
        # Only a reply or a view needs the C message, which keeps its neighbors in memory too.
        owner = Received(pointer) if answerable or not copy else None
        contents: Any = owner.view if owner and not copy else read
        self.body = contents(c.body)
        self.topic = "" if routed else as_text(topic)
        self.routing_id = topic if routed else b""
        self.parts = [contents(c.parts[i]) for i in range(c.part_count)]
        self.peer = c.peer
        self.identity = name_of(c.identity)
        self.tag = c.tag
        if c.deadline_ns not in (0, _abi.NEVER):
            self.deadline = c.deadline_ns / 1e9
        self.gap = c.gap_count
        self.reconnected = bool(c.flags & _abi.MSG_RECONNECTED)
        self.last = c.status == -_abi.EEOF
        if c.status < 0 and not self.last:
            self.error = error_of_outcome(pointer, c.status, bytes(self.body))
        self._flags = c.flags
        if answerable:
            self._pointer, self._owner = pointer.value, owner
        if not owner:
            lib.skein_msgt_release(pointer)

    @cached_property
    def parts(self) -> list[bytes]:
        """The parts after the body."""
        return []

    @property
    def frames(self) -> list[bytes]:
        """The parts as ZeroMQ has them: the topic if it is a part, the body, and the rest."""
        is_frame = self._flags & _abi.MSG_TOPIC_EMPTY or (
            self.topic and not self._flags & _abi.MSG_TOPIC_IN_BODY
        )
        topic = [as_bytes(self.topic)] if is_frame else []
        return [*topic, self.body, *self.parts]

    def json(self) -> Any:
        """Decode the body as JSON."""
        return json.loads(bytes(self.body))

    def __getstate__(self) -> dict[str, Any]:
        """Replace the C message by a token, because its address may be invalid when it is read."""
        if self._pointer is not None:
            self._token = self._token or os.urandom(16)
            _originals.setdefault(self._token, self)
        return {key: value for key, value in vars(self).items() if key not in ("_pointer", "_owner")}

    def __setstate__(self, state: dict[str, Any]) -> None:
        """Share the C message if this process still has it, so that the copy can be answered."""
        vars(self).update(state)
        original = _originals.get(self._token)
        if original is not None:
            self._pointer, self._owner = original._pointer, original._owner

    def __repr__(self) -> str:
        return f"Message(body={self.body!r}, topic={self.topic!r}, peer={self.peer})"


class DoesNotFit(Error):
    """recv_into has received `message`, which has parts or is larger than the buffer."""

    message: Message
