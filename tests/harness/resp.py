# SPDX-License-Identifier: Apache-2.0
"""A client of RESP2 and RESP3. Its `form` says how much of a reply's type a test sees.

    on the wire   plain           exact             flat
    +OK           "OK"            ("+", b"OK")      "+OK"
    -ERR no       Error("ERR no") Error("ERR no")   "-ERR no"
    :1            1               1                 ":1"
    $1 a          "a"             b"a"              "a"
    $-1           None            None              "$-1"
    *2 $1 a :1    ["a", 1]        [b"a", 1]         "a :1"
    %1 $1 a :1    ["a", 1]        ("%", [b"a", 1])  "a :1"

Most tests want `plain`. `exact` is for comparing with Redis, and `flat` for matching patterns.
Text is UTF-8, and any other bytes pass through it unchanged.
"""
import socket

from .waiting import PATIENCE

OK = ("+", b"OK")
STRINGS, AGGREGATES = "$=", "*~%>"
# A longer pipeline could fill the buffers of both directions, because nothing reads meanwhile.
PIPELINE_COMMANDS_MAX = 500


class Error(str):
    """An error reply, without its dash."""


def text_of(data):
    return data.decode(errors="surrogateescape")


def plain(kind, value):
    if value is None or kind in AGGREGATES:
        return value
    return {":": int, "-": Error}.get(kind, str)(text_of(value))


def exact(kind, value):
    if kind in ":-":
        return plain(kind, value)
    if kind in STRINGS + "_" or (kind == "*" and value is not None):
        return value
    return kind, value


def flat(kind, value):
    if value is None:
        return kind if kind == "_" else f"{kind}-1"
    if kind in AGGREGATES:
        return " ".join(value)
    return text_of(value) if kind in STRINGS else kind + text_of(value)


def encode(command):
    """A command is a sequence of words, or a text that has spaces between them."""
    words = [word if isinstance(word, bytes) else str(word).encode(errors="surrogateescape")
             for word in (command.split() if isinstance(command, str) else command)]
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)


class Client:
    """client("SET", "a", 1) and client("SET a 1") return the reply. `tls` is an ssl.SSLContext."""

    def __init__(self, port, resp3=False, *, host="127.0.0.1", tls=None, tls_name="localhost", form=plain,
                 seconds=PATIENCE):
        self.form = form
        self.socket = socket.create_connection((host, port), seconds)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_hostname=tls_name)
        self.file = self.socket.makefile("rb")
        if resp3:
            self("HELLO", 3)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        self.file.close()
        self.socket.close()

    def __call__(self, *words):
        self.send(words[0] if len(words) == 1 and not isinstance(words[0], bytes) else words)
        return self.read()

    def send(self, *commands):
        self.socket.sendall(b"".join(map(encode, commands)))

    def read(self, form=None):
        """The next reply. Raises ConnectionError if the connection ends before all of it came."""
        form = form or self.form
        line = self.file.readline()
        if not line.endswith(b"\r\n"):
            raise ConnectionResetError("the server closed the connection")
        kind, rest = chr(line[0]), line[1:-2]
        if kind == "_" or (kind in "$*" and rest == b"-1"):
            return form(kind, None)
        if kind in AGGREGATES:
            return form(kind, [self.read(form) for _ in range(int(rest) * (2 if kind == "%" else 1))])
        if kind in STRINGS:
            rest = self.file.read(int(rest))
            if self.file.read(2) != b"\r\n":
                raise ConnectionResetError("the server closed the connection within a reply")
        return form(kind, rest)

    def pipeline(self, commands):
        replies = []
        for at in range(0, len(commands), PIPELINE_COMMANDS_MAX):
            some = commands[at:at + PIPELINE_COMMANDS_MAX]
            self.send(*some)
            replies += [self.read() for _ in some]
        return replies

    def is_closed(self):
        """Waits for the connection's end. False if a reply comes instead."""
        try:
            return not self.file.peek(1)
        except OSError as error:
            return not isinstance(error, TimeoutError)

    def info(self, *sections):
        """The fields of INFO, as texts."""
        self.send(["INFO", *sections])
        reply = self.read(plain)
        if reply.startswith("LOADING"):  # until() then waits, as for a port that is not open yet
            raise ConnectionRefusedError(reply)
        return dict(line.split(":", 1) for line in reply.split("\r\n") if ":" in line and line[0] != "#")

    def field(self, name):
        return self.info("everything")[name]

    def scan(self, *options):
        """The keys of a whole SCAN."""
        keys, cursor = [], 0
        while True:
            reply = self("SCAN", cursor, *options)
            assert isinstance(reply, list), reply
            cursor = int(reply[0])
            keys += reply[1]
            if cursor == 0:
                return keys
