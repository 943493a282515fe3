# SPDX-License-Identifier: Apache-2.0
"""Runs `on_event` on a thread of its own, so that one that blocks does not stop the sockets."""

from __future__ import annotations

import os
import queue
import threading
import warnings
from collections.abc import Callable
from functools import partial

from ._convert import guarded

_PATIENCE = 0.1
_BACKLOG_MAX = 65536


class _Dispatcher:
    def __init__(self) -> None:
        self._calls: queue.SimpleQueue[tuple[Callable[[], object], threading.Event]]
        self._calls = queue.SimpleQueue()
        self._latest = threading.Event()  # set when the last call has returned
        self._latest.set()
        self._dropped = 0
        threading.Thread(target=self._run, name="skein-events", daemon=True).start()

    def _run(self) -> None:
        reported = 0
        while True:
            call, returned = self._calls.get()
            guarded(call, None)
            del call  # which may keep a socket alive
            returned.set()
            if self._dropped > reported and self._calls.empty():
                count, reported = self._dropped - reported, self._dropped
                text = f"{count} events were dropped, because on_event was {_BACKLOG_MAX} behind"
                guarded(partial(warnings.warn, text, RuntimeWarning), None)

    def submit(self, call: Callable[[], object]) -> None:
        """Runs on the library's thread. That waits for a quick callback, so that a program sees an
        event before its effects."""
        if self._calls.qsize() >= _BACKLOG_MAX:
            self._dropped += 1
            return
        keeps_up, self._latest = self._latest.is_set(), threading.Event()
        self._calls.put((call, self._latest))
        if keeps_up:
            self._latest.wait(_PATIENCE)


_dispatchers: dict[int, _Dispatcher] = {}


def dispatcher() -> _Dispatcher:
    """This process's, because a fork has no threads."""
    return _dispatchers.get(os.getpid()) or _dispatchers.setdefault(os.getpid(), _Dispatcher())
