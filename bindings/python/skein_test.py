# SPDX-License-Identifier: Apache-2.0
"""The Python module over the shared library that SKEIN_LIBRARY names."""

import ctypes
import os
import subprocess
import threading
import unittest
from pathlib import Path

import skein
from skein import Socket, _abi

WAIT = 60


class SkeinTest(unittest.TestCase):
    def linked(self, server, client, **credentials):
        a, b = Socket(server), Socket(client, timeout=WAIT)
        self.addCleanup(a.close)
        self.addCleanup(b.close)
        b.connect(a.listen("tcp://127.0.0.1:0", **credentials), **credentials)
        return a, b

    def test_the_structs_match_the_headers(self):
        lines = ["#include <skein/msg_auth.h>"]
        facts = [
            f"SKEIN_{name} == {getattr(_abi, name)}" for name in ("ETIMEDOUT", "ECLOSED", "EEOF")
        ]
        facts.append(f"SKEIN_MSG_DROP_COUNT == {_abi.DROP_COUNT}")
        for name, kind in vars(_abi).items():
            if name.startswith("skein_"):
                facts.append(f"sizeof(struct {name}) == {ctypes.sizeof(kind)}")
                for field, _ in kind._fields_:
                    facts.append(
                        f"offsetof(struct {name}, {field}) == {getattr(kind, field).offset}"
                    )
        lines += [f'_Static_assert({fact}, "{fact}");' for fact in facts]
        include = Path(__file__).resolve().parents[2] / "include"
        words = ["cc", "-fsyntax-only", f"-I{include}", "-xc", "-"]
        subprocess.run(words, input="\n".join(lines), text=True, check=True)

    def test_errors(self):
        with self.assertRaisesRegex(ValueError, "use one of req"):
            Socket("request")
        with Socket("pull") as socket:
            with self.assertRaisesRegex(skein.Error, "tcp://"):
                socket.connect("localhost:1")
            with self.assertRaises(TimeoutError):
                socket.recv(timeout=0.01)
            with self.assertRaises(skein.Error):
                socket.send(b"the wrong way")
            with self.assertRaises(TypeError):
                socket.send(5)
        with self.assertRaises(skein.Closed):
            socket.recv()

    def test_requests_from_threads(self):
        server, client = self.linked("rep", "req", secret="between us")

        def serve():
            for request in server:
                server.reply(request, request.body.upper(), error=request.body == b"bad")

        thread = threading.Thread(target=serve)
        thread.start()
        self.assertEqual(client.request(bytearray(b"a\0b")).body, b"A\0B")
        with self.assertRaisesRegex(skein.RemoteError, "BAD"):
            client.request("bad")
        client.send("tagged", tag=7)
        self.assertEqual(client.recv(timeout=WAIT).tag, 7)
        server.close()
        thread.join()

    def test_publications(self):
        publisher, subscriber = self.linked("pub", "sub", token="sesame")
        subscriber.subscribe("prices.*")
        subscriber.wait_subscribed(timeout=WAIT)
        publisher.publish("weather", "rain")
        publisher.publish("prices.café", "5")
        message = subscriber.recv(timeout=WAIT)
        self.assertEqual((message.topic, message.body), ("prices.café", b"5"))
        self.assertEqual((publisher.stats().sent, publisher.stats().drops), (1, {}))

    def test_parts(self):
        router, dealer = self.linked("router", "dealer")
        dealer.send("a", parts=["", b"c"])
        message = router.recv(timeout=WAIT)
        router.send("back", peer=message.peer)
        self.assertEqual((message.parts, dealer.recv(timeout=WAIT).body), ([b"", b"c"], b"back"))

    def test_close_reports_what_is_unsent(self):
        socket = Socket("push")
        socket.send("nobody is there")
        self.assertEqual(socket.close(timeout=0).unsent, 1)

    def test_a_fork_opens_its_own_sockets(self):
        with Socket("pull") as inherited:
            url = inherited.listen("tcp://127.0.0.1:0")
            if (pid := os.fork()) == 0:
                try:
                    self.assertRaises(skein.Closed, inherited.recv)
                    with Socket("push", linger=WAIT) as socket:
                        socket.connect(url)
                        socket.send("from the child")
                finally:
                    os._exit(0)
            self.assertEqual(inherited.recv(timeout=WAIT).body, b"from the child")
            os.waitpid(pid, 0)


if __name__ == "__main__":
    unittest.main()
