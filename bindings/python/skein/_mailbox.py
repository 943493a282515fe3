# SPDX-License-Identifier: Apache-2.0
"""Events and returned buffers, which the library's thread posts without waiting for the GIL."""

from __future__ import annotations

import contextlib
import ctypes
import itertools
import os
import threading
import warnings
from collections.abc import Callable, Iterator
from typing import Any

from . import _abi
from ._abi import lib
from ._convert import guarded

ON_EVENT = ctypes.cast(lib.skein_msgt_mailbox_on_event, ctypes.c_void_p).value or 0
ON_RELEASE = ctypes.cast(lib.skein_msgt_mailbox_release, ctypes.c_void_p).value or 0

_PATIENCE = 0.1
_IDLE_MS = 1000
# These never wait, so they keep the GIL, which another thread could then hold for milliseconds.
_pointer = ctypes.c_void_p
_wait = ctypes.PYFUNCTYPE(ctypes.c_int, _pointer, ctypes.c_int)(("skein_msgt_mailbox_wait", lib))
_ticket = ctypes.PYFUNCTYPE(_pointer, _pointer, ctypes.c_uint64)(("skein_msgt_mailbox_ticket", lib))
_take = ctypes.PYFUNCTYPE(ctypes.POINTER(_abi.msgt_notice), _pointer)(
    ("skein_msgt_mailbox_take", lib)
)


class Mailbox:
    """A mailbox of the library, and a thread that empties it for as long as there are tickets."""

    def __init__(self, name: str, pause: float = 0) -> None:
        """Each turn of the thread takes the GIL from the program, so `pause` spaces them out."""
        self._name, self._pause = name, pause
        self._reset()
        os.register_at_fork(after_in_child=self._reset)

    def _reset(self) -> None:
        """The tickets that a fork has inherited belong to sockets that it cannot use."""
        self._handle = lib.skein_msgt_mailbox_open()
        self._tags = itertools.count()
        self._handlers: dict[int, Callable[[Any], object]] = {}
        self._delivering = threading.RLock()
        self._starting = threading.RLock()
        self._thread: threading.Thread | None = None
        self._is_busy = self._is_behind = False
        self._hurry = threading.Event()
        self._hurriers: set[object] = set()

    def ticket(self, handler: Callable[[Any], object]) -> int:
        """`handler` gets the pointer to each event, and last a null pointer for the release. It
        must not raise an exception."""
        tag = next(self._tags)
        with self._starting:
            self._handlers[tag] = handler
            if not self._thread:
                self._thread = threading.Thread(target=self._run, name=self._name, daemon=True)
                try:
                    self._thread.start()
                except RuntimeError:  # the interpreter is ending
                    self._thread = None
        return int(_ticket(self._handle, tag))

    def _run(self) -> None:
        while True:
            if lib.skein_msgt_mailbox_wait(self._handle, _IDLE_MS) == 0:
                self.deliver()
                if self._pause:
                    self._hurry.clear()
                    if not self._hurriers:
                        self._hurry.wait(self._pause)
                continue
            with self._starting:
                if not self._handlers:
                    self._thread = None
                    return

    @contextlib.contextmanager
    def hurried(self) -> Iterator[None]:
        """The thread makes no pause while somebody waits for a notice."""
        self._hurriers.add(token := object())
        self._hurry.set()
        try:
            yield
        finally:
            self._hurriers.discard(token)

    def deliver(self) -> None:
        """Handle the notices on this thread. Afterwards all that had been posted are handled."""
        with self._delivering:
            if self._is_busy:  # a finalizer or a signal handler has interrupted this very call
                return
            dropped, self._is_busy = 0, True
            try:
                while notice := _take(self._handle):
                    c = notice[0]
                    dropped += c.dropped_count
                    handler = self._handlers[c.tag] if c.event else self._handlers.pop(c.tag)
                    handler(c.event)
            finally:
                self._is_busy = self._is_behind = False
        if dropped:
            text = f"{dropped} events were dropped, because on_event was 65536 behind"
            guarded(warnings.warn, None, text, RuntimeWarning)

    def catch_up(self) -> None:
        """Wait for quick handlers, so that a program sees an event before its effects."""
        if not self._handlers or self._is_behind:
            return
        # In this order, because the thread is busy before it takes a notice.
        if _wait(self._handle, 0) != 0 and not self._is_busy:
            return
        if threading.current_thread() is self._thread:
            return
        caught_up = threading.Event()
        lib.skein_msgt_mailbox_release(self.ticket(lambda _: caught_up.set()))
        if not caught_up.wait(_PATIENCE):
            self._is_behind = self._is_busy  # until the mailbox is empty again


events = Mailbox("skein-events")
loans = Mailbox("skein-loans", pause=0.01)
