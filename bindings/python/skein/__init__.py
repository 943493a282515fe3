# SPDX-License-Identifier: Apache-2.0
"""Skein's messaging sockets, through the C library.

    from skein import Socket

    with Socket("req") as client:
        client.connect("tcp://127.0.0.1:7000")
        print(client.request(b"hello").body)

skein.asyncio has the same socket for coroutines. The module loads the file that the variable
SKEIN_LIBRARY names, or else the library that pip built with it, or else libskein-msg.so.2.
"""

from select import POLLHUP, POLLIN, POLLOUT

from ._base import NO_WAIT, CloseReport, Event, Stats
from ._buffers import Loan
from ._errors import Closed, Error, Left, RemoteError, Timeout, UnsentWarning
from ._message import DoesNotFit, Message
from ._poller import Poller
from ._security import Challenge, Curve, Plain, Tls, Token, curve_keypair
from ._socket import Socket, proxy

__all__ = [
    "NO_WAIT", "POLLHUP", "POLLIN", "POLLOUT", "Challenge", "CloseReport", "Closed", "Curve",
    "DoesNotFit", "Error", "Event", "Left", "Loan", "Message", "Plain", "Poller", "RemoteError",
    "Socket", "Stats", "Timeout", "Tls", "Token", "UnsentWarning", "curve_keypair", "proxy",
]  # fmt: skip
