# SPDX-License-Identifier: Apache-2.0
"""Skein's messaging sockets, through the C library.

    from skein import Socket

    with Socket("req") as client:
        client.connect("tcp://127.0.0.1:7000")
        print(client.request(b"hello").body)

The module loads libskein.so.1, or the file that the variable SKEIN_LIBRARY names.
"""

from ._socket import Closed, CloseReport, Error, Message, RemoteError, Socket, Stats, Timeout

__all__ = ["CloseReport", "Closed", "Error", "Message", "RemoteError", "Socket", "Stats", "Timeout"]
