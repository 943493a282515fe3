# SPDX-License-Identifier: Apache-2.0
"""Waiting for several sockets and files at once."""

from __future__ import annotations

import errno
import time
from select import POLLIN
from typing import Any, Protocol

from . import _abi, _mailbox
from ._abi import lib
from ._base import REVIEW_INTERVAL, BaseSocket
from ._convert import SLICE_MS, sliced
from ._errors import error_of


class _File(Protocol):
    def fileno(self) -> int: ...


_Prepared = tuple[list[_File | int], list[tuple[int, _File]], Any]


class Poller:
    """Waits for Skein's sockets, descriptors, and other objects with a fileno method."""

    def __init__(self) -> None:
        self._events: dict[_File | int, int] = {}
        # At most one result of _prepare. A change replaces the list, also during a poll.
        self._prepared: list[_Prepared] = []
        self._review_at = 0.0

    def _prepare(self) -> _Prepared:
        """Build the C items, of which each poll takes a copy. A file's descriptor may change."""
        sources = list(self._events.items())
        items = (_abi.msgt_poll_item * len(sources))()
        files = []
        for index, (source, events) in enumerate(sources):
            items[index].events = events
            if isinstance(source, BaseSocket):
                items[index].socket = source._handle
            elif isinstance(source, int):
                items[index].fd = source
            else:
                files.append((index, source))
        return [source for source, _ in sources], files, items

    def register(self, source: _File | int, events: int = POLLIN) -> None:
        """Watch `source` for POLLIN, POLLOUT or both. Registering it again changes the events."""
        self._events[source] = events
        self._prepared = []

    def unregister(self, source: _File | int) -> None:
        """Stop watching `source`."""
        del self._events[source]
        self._prepared = []

    def poll(self, timeout: float | None = None) -> list[tuple[Any, int]]:
        """Wait for at most `timeout` seconds, and list what is ready with its events. A socket that
        was closed has POLLHUP."""
        if not (prepared := self._prepared):
            prepared.append(self._prepare())
        sources, files, template = prepared[0]
        items = type(template).from_buffer_copy(template)
        for index, file in files:
            items[index].fd = file.fileno()

        def review() -> None:
            for source in sources:
                if isinstance(source, BaseSocket):
                    source._review()

        rc = lib.skein_msgt_poll(items, len(sources), SLICE_MS if timeout is None else 0)
        if rc == -errno.EINTR or (rc == 0 and timeout != 0):
            rc = sliced(lib.skein_msgt_poll, timeout, 0, items, len(sources), idle=review)
        if rc < 0:
            raise error_of(rc)
        if (now := time.monotonic()) >= self._review_at:  # other sources may never be idle
            self._review_at = now + REVIEW_INTERVAL
            review()
        _mailbox.events.catch_up()
        return [(source, item.revents) for source, item in zip(sources, items) if item.revents]
