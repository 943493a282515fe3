# SPDX-License-Identifier: Apache-2.0
"""Waiting for several sockets and files at once."""

from __future__ import annotations

from select import POLLIN
from typing import Any, Protocol

from . import _abi, _mailbox
from ._base import BaseSocket
from ._convert import sliced
from ._errors import error_of


class _File(Protocol):
    def fileno(self) -> int: ...


class Poller:
    """Waits for Skein's sockets, descriptors, and other objects with a fileno method."""

    def __init__(self) -> None:
        self._events: dict[_File | int, int] = {}

    def register(self, source: _File | int, events: int = POLLIN) -> None:
        """Watch `source` for POLLIN, POLLOUT or both. Registering it again changes the events."""
        self._events[source] = events

    def unregister(self, source: _File | int) -> None:
        """Stop watching `source`."""
        del self._events[source]

    def poll(self, timeout: float | None = None) -> list[tuple[Any, int]]:
        """Wait for at most `timeout` seconds, and list what is ready with its events. A socket that
        was closed has POLLHUP."""
        sources = list(self._events.items())
        items = (_abi.msgt_poll_item * len(sources))()
        for item, (source, events) in zip(items, sources):
            item.events = events
            if isinstance(source, BaseSocket):
                item.socket = source._handle
            else:
                item.fd = source if isinstance(source, int) else source.fileno()
        if (rc := sliced(_abi.lib.skein_msgt_poll, timeout, 0, items, len(items))) < 0:
            raise error_of(rc)
        _mailbox.events.catch_up()
        return [(source, item.revents) for item, (source, _) in zip(items, sources) if item.revents]
