# SPDX-License-Identifier: Apache-2.0
"""Exceptions and warnings."""

import ctypes
import errno
import threading

from . import _abi


def _is_temporary(code: int) -> bool:
    return bool(_abi.lib.skein_msg_error_is_temporary(ctypes.byref(_abi.skein_msg(status=-code))))


class Error(Exception):
    """A failed call. `code` is an errno, or a code of skein/error.h."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(code, text)
        self.code = code

    def __str__(self) -> str:
        return str(self.args[1])

    @property
    def is_temporary(self) -> bool:
        """Whether the code says that the same request may succeed later, or at another peer."""
        return _is_temporary(self.code)


class Timeout(Error, TimeoutError):
    """The time ran out."""


class Closed(Error):
    """The socket was closed, perhaps by another thread."""


class Left(Error, EOFError):
    """The socket has left its pool of workers, and everything that was sent to it is received."""


class RemoteError(Error):
    """The peer answered a request with an error reply, so `code` is EREMOTEIO.

    `remote_code` is the code that the replier gave, or None, and `remote_name` is its name, such as
    "EINVALID". `is_temporary` judges that code, and is false without one.
    """

    remote_code: int | None = None
    remote_name: str | None = None

    @property
    def is_temporary(self) -> bool:
        return self.remote_code is not None and _is_temporary(self.remote_code)


class UnsentWarning(RuntimeWarning):
    """A socket was closed with messages that had not reached a peer."""


_KINDS = {
    _abi.ETIMEDOUT: Timeout,
    _abi.ECLOSED: Closed,
    _abi.EEOF: Left,
    errno.EREMOTEIO: RemoteError,
}
_TEXTS = {
    _abi.EEOF: b"the socket has left its pool, and no more messages will come",
    _abi.ETOOBIG: b"larger than the limit: message_bytes_max (16 MiB by default), 1,024 parts, "
    b"or a topic of 65,000 bytes",
    errno.EDEADLK: b"a callback must not wait for a socket; hand the work to another thread",
    errno.EOPNOTSUPP: b"this pattern of socket does not have the operation",
}


exiting = threading.Event()


def end_daemon_at_exit() -> None:
    """At exit the sockets are closed under the daemon threads. SystemExit ends those without a
    traceback, and unlike blocking them it releases their locks."""
    if exiting.is_set():
        thread = threading.current_thread()
        if thread.daemon and thread is not threading.main_thread():
            raise SystemExit


def error_of(rc: int, text: bytes = b"") -> Error:
    """The exception for a negative result of the C library."""
    if rc == -_abi.ECLOSED:
        end_daemon_at_exit()
    text = text or _TEXTS.get(-rc) or _abi.lib.skein_error_text(rc)
    return _KINDS.get(-rc, Error)(-rc, text.decode(errors="replace"))


def error_of_outcome(pointer: ctypes.c_void_p, status: int, text: bytes) -> Error:
    """The exception for the C message at `pointer`, which is the outcome of a failed request."""
    error = error_of(status, text)
    if isinstance(error, RemoteError) and (rc := _abi.lib.skein_msg_error(pointer)) != status:
        error.remote_code = -rc
        error.remote_name = _abi.lib.skein_error_name(rc).decode()
    return error
