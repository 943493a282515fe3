# SPDX-License-Identifier: Apache-2.0
"""Memory that Python and the library share instead of copying it."""

from __future__ import annotations

import ctypes
import threading
import weakref
from collections.abc import Callable

from . import _abi
from ._abi import lib
from ._convert import Data, as_bytes
from ._errors import error_of
from ._mailbox import ON_RELEASE, loans

_COPIED_BYTES_MAX = 8192  # which take less time to copy than to pin
_get_buffer = ctypes.PYFUNCTYPE(ctypes.c_int, ctypes.py_object, ctypes.c_void_p, ctypes.c_int)(
    ("PyObject_GetBuffer", ctypes.pythonapi)
)
_release_buffer = ctypes.PYFUNCTYPE(None, ctypes.c_void_p)(("PyBuffer_Release", ctypes.pythonapi))


def pinned(data: Data) -> bytes | memoryview:
    """An object whose bytes stay at one address for as long as it lives."""
    if isinstance(data, bytes):
        return data
    if isinstance(data, str):
        return as_bytes(data)
    view = memoryview(data)
    return view if view.c_contiguous and view.nbytes > _COPIED_BYTES_MAX else view.tobytes()


def writable(buffer: bytearray | memoryview) -> memoryview:
    view = memoryview(buffer)
    if view.readonly or not view.c_contiguous:
        raise TypeError("give a buffer that is writable and contiguous, such as a bytearray")
    return view


def c_view(data: bytes | memoryview) -> _abi.skein_bytes:
    if isinstance(data, bytes):
        return _abi.skein_bytes(None, ctypes.c_void_p.from_buffer(ctypes.c_char_p(data)), len(data))
    # ctypes gives no address of a read-only buffer. A Py_buffer has 11 fields and starts with it.
    fields = (ctypes.c_void_p * 11)()
    _get_buffer(data, fields, 0)
    view = _abi.skein_bytes(None, fields[0], data.nbytes)
    _release_buffer(fields)
    return view


class Received:
    """Owns a received C message."""

    def __init__(self, pointer: ctypes.c_void_p) -> None:
        weakref.finalize(self, lib.skein_msgt_release, pointer).atexit = False

    def view(self, part: _abi.skein_bytes) -> memoryview:
        """A read-only view that keeps the message alive."""
        if not part.count:
            return memoryview(b"")
        array = (ctypes.c_ubyte * part.count).from_address(part.data)
        vars(array)["owner"] = self
        return memoryview(array).cast("B").toreadonly()


class Loan:
    """What a send with `copy=False` returns. The buffers must stay unchanged until it is done."""

    def __init__(self) -> None:
        self._is_done = False
        self._lent = threading.Lock()  # held until it is done; an Event costs more than a send
        self._lent.acquire()

    @property
    def done(self) -> bool:
        """Whether the socket has finished with the buffers."""
        if not self._is_done:
            loans.deliver()
        return self._is_done

    def wait(self, timeout: float | None = None) -> None:
        """Block until it is done, or raise Timeout."""
        if self.done:
            return
        limit = -1 if timeout is None else min(max(timeout, 0), threading.TIMEOUT_MAX)
        with loans.hurried():
            if self._lent.acquire(timeout=limit):
                self._lent.release()
        if not self._is_done:
            raise error_of(-_abi.ETIMEDOUT)

    def _lend(self, buffers: list[bytes | memoryview], send: Callable[[int, int], int]) -> int:
        """Call `send(release, arg)`, and keep the buffers until the library releases them."""
        is_refused = False

        def on_release(_: object) -> None:
            if not is_refused:  # or else the caller may try again with the same buffers
                buffers.clear()
                self._is_done = True
                self._lent.release()

        ticket = loans.ticket(on_release)
        if (rc := send(ON_RELEASE, ticket)) < 0:
            is_refused = True
            lib.skein_msgt_mailbox_release(ticket)
            loans.deliver()
        return rc
