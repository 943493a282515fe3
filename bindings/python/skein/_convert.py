# SPDX-License-Identifier: Apache-2.0
"""Python's values as C takes them, with the checks that ctypes leaves out."""

import ctypes
import errno
import math
import time
import traceback
from collections.abc import Callable
from typing import Any, get_args

from . import _abi

Data = bytes | bytearray | memoryview | str

_TIMEOUT_MS_MAX = 2**31 - 1
# A signal that comes just before a C call, or to another thread, does not interrupt that call.
SLICE_MS = 100


def as_bytes(data: Data) -> bytes:
    if isinstance(data, str):
        return data.encode(errors="surrogateescape")
    return data if isinstance(data, bytes) else memoryview(data).tobytes()


def as_text(data: bytes) -> str:
    return data.decode(errors="surrogateescape")


def c_string(name: str, data: Data | None) -> bytes | None:
    """C would silently cut a text at its first NUL."""
    if data is None:
        return None
    if b"\0" in (result := as_bytes(data)):
        raise ValueError(f"the {name} contains a NUL")
    return result


def choice(name: str, value: str, kind: Any) -> int:
    if value not in get_args(kind):
        raise ValueError(f"{name} is {value!r}; use one of {', '.join(get_args(kind))}")
    return get_args(kind).index(value)


def unsigned(name: str, value: int, bits: int = 64) -> int:
    if not 0 <= value < 1 << bits:
        raise ValueError(f"{name} is {value}; it must not be negative, or above {(1 << bits) - 1}")
    return value


def nanoseconds(name: str, seconds: float) -> int:
    if not seconds >= 0:
        raise ValueError(
            f"{name} is {seconds}; it must not be negative, and math.inf means without limit"
        )
    return _abi.NEVER if seconds >= 2**32 else math.ceil(seconds * 1e9)


def milliseconds(seconds: float | None) -> int:
    if seconds is None:
        return -1
    return math.ceil(min(max(seconds, 0) * 1000, _TIMEOUT_MS_MAX))


def end_of(timeout: float | None) -> float:
    return math.inf if timeout is None else time.monotonic() + timeout


def read(view: _abi.skein_bytes) -> bytes:
    return ctypes.string_at(view.data, view.count) if view.count else b""


def name_of(identity: Any) -> str:
    return identity[0].name.decode(errors="replace") if identity else ""


def retried(function: Callable[..., int], *arguments: Any) -> int:
    """Call again after a signal whose handler raised nothing, as Python's own calls do."""
    while (rc := function(*arguments)) == -errno.EINTR:
        pass
    return rc


def sliced(
    function: Callable[..., Any],
    timeout: float | None,
    not_yet: int,
    *arguments: Any,
    slice_ms: int = SLICE_MS,
    idle: Callable[[], None] | None = None,
) -> Any:
    """Call a function whose last argument is a timeout, until it returns more than `not_yet`.
    `idle` is called after each slice of time that has brought nothing."""
    end = end_of(timeout)
    while True:
        left_ms = milliseconds(end - time.monotonic())
        rc = function(*arguments, min(left_ms, slice_ms))
        if idle and rc == not_yet:
            idle()
        if rc != -errno.EINTR and (rc != not_yet or left_ms <= slice_ms):
            return rc


def guarded(function: Callable[..., Any], refusal: Any, *arguments: Any) -> Any:
    """Call `function`. After an exception, print it and return `refusal`."""
    try:
        return function(*arguments)
    except SystemExit:  # which ends any other thread quietly too
        return refusal
    except BaseException:  # noqa: BLE001
        try:
            traceback.print_exc()
        except BaseException:  # noqa: BLE001
            pass
        return refusal


def callback(kind: Any, function: Callable[..., Any], refusal: Any, borrowed: list[Any]) -> Any:
    """A C pointer to `function`, which `borrowed` keeps alive. After an exception ctypes would
    return an undefined value, which could admit a peer, so this returns `refusal`."""
    borrowed.append(kind(lambda _arg, *arguments: guarded(function, refusal, *arguments)))
    return ctypes.cast(borrowed[-1], ctypes.c_void_p).value


def verdict(result: object) -> bool:
    """The coroutine that an `async def` callback returns is true, and must not admit everybody."""
    if hasattr(result, "__await__"):
        raise TypeError("a callback must be a plain function, not a coroutine")
    return bool(result)
