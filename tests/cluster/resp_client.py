# SPDX-License-Identifier: Apache-2.0
"""A RESP2 client with structured replies. Strings are Latin-1, so any bytes pass."""
import socket


class Error(str):
    """An error reply, without its dash."""


def encode(command):
    words = [str(word).encode("latin-1") for word in (command.split() if isinstance(command, str) else command)]
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)


class Client:
    def __init__(self, store, node, tls=None):
        self.socket = socket.create_connection(("127.0.0.1", store.base + node), 90)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            self.socket = tls.wrap_socket(self.socket)
        self.file = self.socket.makefile("rb")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.file.close()
        self.socket.close()

    def send(self, *commands):
        self.socket.sendall(b"".join(map(encode, commands)))

    def read(self):
        line = self.file.readline().decode("latin-1")
        if not line:
            raise ConnectionResetError("the node closed the connection")
        kind, rest = line[0], line[1:-2]
        if kind in "$*" and rest == "-1":
            return None
        if kind == "$":
            return self.file.read(int(rest) + 2)[:-2].decode("latin-1")
        if kind == "*":
            return [self.read() for _ in range(int(rest))]
        return int(rest) if kind == ":" else Error(rest) if kind == "-" else rest

    def __call__(self, *words):
        self.send(words[0] if len(words) == 1 else words)
        return self.read()

    def pipeline(self, commands):
        replies = []
        for at in range(0, len(commands), 500):
            self.send(*commands[at:at + 500])
            replies += [self.read() for _ in commands[at:at + 500]]
        return replies

    def scan(self, *options):
        keys, cursor = [], "0"
        while True:
            reply = self("SCAN", cursor, *options)
            assert not isinstance(reply, Error), reply
            cursor, keys = reply[0], keys + reply[1]
            if cursor == "0":
                return keys

    def info(self, section):
        return dict(line.split(":", 1) for line in self("INFO", section).split("\r\n") if ":" in line)
