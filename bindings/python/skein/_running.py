# SPDX-License-Identifier: Apache-2.0
"""Finds the requests that a worker is still working on.

A reference to a request proves nothing, because a loop's variable or an exception's traceback can
keep a dropped request forever. A call that was given the request does end when it drops it."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from types import FrameType
from typing import Any

from ._message import Message


def _frames() -> Iterator[FrameType]:
    """The unfinished calls of all threads, and of the tasks of this thread's event loop."""
    frame: FrameType | None
    for frame in sys._current_frames().values():
        while frame:
            yield frame
            frame = frame.f_back
    asyncio = sys.modules.get("asyncio")
    if asyncio and asyncio._get_running_loop():
        for task in asyncio.all_tasks():
            coroutine: Any = task.get_coro()
            while frame := getattr(coroutine, "cr_frame", None):
                yield frame
                coroutine = coroutine.cr_await


def running_requests() -> list[Message]:
    """The requests that are arguments of the program's unfinished calls."""
    found = []
    for frame in _frames():
        code, package = frame.f_code, str(frame.f_globals.get("__name__")).partition(".")[0]
        count = code.co_argcount + code.co_kwonlyargcount
        if count == 0 or package == __package__ or package in sys.stdlib_module_names:
            continue
        for value in map(frame.f_locals.get, code.co_varnames[:count]):
            if type(value) is Message and value._pointer:
                found.append(value)
    return found
