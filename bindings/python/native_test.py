# SPDX-License-Identifier: Apache-2.0
"""Goal: the extension module takes every usual call and agrees with ctypes, the library's thread
needs no GIL, and closing frees what a socket held."""

import asyncio
import contextlib
import functools
import gc
import inspect
import os
import selectors
import subprocess
import sys
import time
import unittest
import weakref
from unittest import mock

import skein
import skein.asyncio
from skein import Socket
from skein_test import ANY, HERE, WAIT, Fixture


class ExtensionTest(Fixture):
    def frames_by_each_way(self, sender, receiver, send):
        """What arrives with and without the extension module on either side, which must agree."""
        seen, addresses = [], (sender._address, receiver._address)
        for sender._address in None, addresses[0]:
            for receiver._address in None, addresses[1]:
                for copy in True, False:
                    send(copy=copy)
                    send(copy=copy)
                    message = receiver.recv(timeout=WAIT, copy=copy)
                    frames = receiver.recv_multipart(timeout=WAIT, copy=copy)
                    self.assertEqual(frames, message.frames)
                    self.assertTrue(type(frames[-1]) is bytes if copy else frames[-1].readonly)
                    seen.append((frames, message.topic, message.routing_id, message.parts))
        self.assertEqual(seen, seen[:1] * 8)
        return seen[0][0]

    def test_both_ways_agree_on_frames(self):
        strided = memoryview(b"a-b-")[::2]
        odd = ["é\udcff", bytearray(b"x"), memoryview(b"yz")[1:], b""]
        many = [b"%d" % number for number in range(1024)]
        for dialect in "msg", "zmtp":
            sub, pub = self.linked("sub", "pub", dialect=dialect)
            sub.subscribe()
            pub.wait_subscribers("", timeout=WAIT)
            router, dealer = self.open("router"), self.open("dealer", routing_id="d")
            dealer.connect(router.listen(ANY), dialect=dialect)
            router.wait_routing_id("d", timeout=WAIT)
            ways = (pub, sub, ""), (dealer, router, ""), (router, dealer, "d")
            for frames in [b"one"], (b"", b"b"), odd, [strided, b"c"], many:
                wanted = [skein._convert.as_bytes(frame) for frame in frames]
                for sender, receiver, to in ways:
                    send = functools.partial(sender.send_multipart, frames, routing_id=to)
                    self.assertEqual(self.frames_by_each_way(sender, receiver, send), wanted)
            self.assertRaisesRegex(skein.Error, "limit", dealer.send_multipart, [*many, b""])
            self.assertRaisesRegex(skein.Error, "limit", dealer.send_multipart, many * 2, copy=False)
            self.assertRaises(TypeError, dealer.send_multipart, [b"a", 5])
            self.assertRaises(TypeError, pub.publish, None, b"a")
            self.assertRaises(ValueError, dealer.send_multipart, [])
            self.assertRaises(ValueError, dealer.send, b"a", routing_id="d")
            self.assertRaises(skein.Error, router.publish, "d", b"a")

    @unittest.skipUnless(skein._fast.speedups, "the extension module is not in use")
    def test_no_usual_call_builds_its_message_with_ctypes(self):
        async def finished(result):
            return await result if inspect.isawaitable(result) else result

        async def exchange(kind):
            pub, sub, dealer, rep, req = map(kind, ["pub", "sub", "dealer", "rep", "req"])
            router = kind("router", raw=True)
            for server, client in (pub, sub), (router, dealer), (rep, req):
                client.connect(server.listen(ANY))
            sub.subscribe()
            await finished(sub.wait_subscribed(timeout=WAIT))
            await finished(pub.publish("t", bytearray(b"b"), parts=["p"]))
            self.assertEqual((await finished(sub.recv(timeout=WAIT))).frames, [b"t", b"b", b"p"])
            await finished(dealer.send_multipart([b"a", b"", b"c"], copy=False))
            await finished(router.send_multipart(await finished(router.recv_multipart(copy=False))))
            self.assertEqual(await finished(dealer.recv_multipart()), [b"a", b"", b"c"])
            ask = functools.partial(req.request, "a", parts=["b"], timeout=WAIT)
            loop = asyncio.get_running_loop()
            asking = loop.run_in_executor(None, ask) if kind is Socket else loop.create_task(ask())
            await finished(rep.send_json(len(await finished(rep.recv_multipart()))))
            self.assertEqual((await asking).json(), 2)
            for socket in pub, sub, dealer, router, req, rep:
                await finished(socket.close())

        with (
            mock.patch.object(skein._message.Outgoing, "for_ctypes", side_effect=AssertionError),
            mock.patch.object(skein.Message, "__init__", side_effect=AssertionError),
        ):
            for kind in Socket, skein.asyncio.Socket:
                asyncio.run(exchange(kind))


class BackgroundTest(Fixture):
    def test_the_sockets_work_while_a_call_keeps_the_gil(self):
        code = """if True:
            import ctypes, sys, skein
            events = []
            push = skein.Socket("push", on_event=events.append)
            print(push.listen("tcp://127.0.0.1:0"), flush=True)
            loans = [push.send(bytes(100000), copy=False) for _ in range(8)]
            libc = ctypes.PyDLL(None)  # whose calls keep the GIL
            libc.write(1, b"\\n", 1)
            libc.read(0, ctypes.create_string_buffer(1), 1)
            push.flush()
            assert all(loan.done for loan in loans)
            while len(events) < 3:
                push.stats()
            print(*(event.kind for event in events[:3]))
        """
        with subprocess.Popen([sys.executable, "-Bc", code], stdin=-1, stdout=-1, cwd=HERE) as child:
            try:
                url = child.stdout.readline().decode().strip()
                child.stdout.readline()
                with Socket("pull") as first:
                    first.connect(url)
                    sizes = [len(first.recv(timeout=WAIT).body) for _ in range(8)]
                second = self.open("pull")
                second.connect(url)
                second.wait_peers(timeout=WAIT)
                kinds = sorted(child.communicate(b"x", timeout=WAIT)[0].split())
            finally:
                child.kill()
        self.assertEqual(sizes, [100000] * 8)
        self.assertEqual(kinds, [b"connected", b"connected", b"disconnected"])

    def test_an_event_is_seen_before_its_effects(self):
        kinds = []
        with mock.patch.object(skein._mailbox, "_PATIENCE", WAIT):
            pull = self.open("pull", on_event=lambda e: time.sleep(0.01) or kinds.append(e.kind))
            push = self.open("push")
            push.connect(pull.listen(ANY))
            push.send("x")
            pull.recv(timeout=WAIT)
            self.assertEqual(kinds, ["connected"])
            pull.close()
            self.assertEqual(kinds, ["connected", "disconnected"])

    def test_closing_frees_what_a_socket_held(self):
        def descriptors():
            return len(os.listdir("/proc/self/fd"))

        async def use_in_a_loop():
            socket = skein.asyncio.Socket("pull")
            with contextlib.suppress(skein.Timeout):
                await socket.recv(timeout=0.001)
            await socket.close()
            return socket

        gc.collect()
        before, kept = descriptors(), [asyncio.run(use_in_a_loop())]
        callbacks = [lambda *_: True for _ in range(5)]
        alive = [weakref.ref(callback) for callback in callbacks]
        socket = Socket("pull", on_event=callbacks.pop(), authorize=callbacks.pop())
        tls = [skein.Tls(self_signed_name="x", admit=callbacks.pop()) for _ in range(3)]
        poller = skein.Poller()
        poller.register(socket)
        poller.poll(0)
        socket.listen("quic://127.0.0.1:0", tls=tls.pop())
        url = socket.listen("tls://127.0.0.1:0", tls=tls.pop())
        self.assertRaises(skein.Error, socket.listen, "tls://127.0.0.1:x", tls=tls.pop())
        socket.close_endpoint(url)
        gc.collect()  # ctypes makes cycles
        self.assertEqual([bool(callback()) for callback in alive], [True, False, False, True, True])
        socket.close()
        end = time.monotonic() + WAIT
        while any(callback() for callback in alive) and time.monotonic() < end:
            gc.collect()
        self.assertEqual(([callback() for callback in alive], descriptors()), ([None] * 5, before))
        for call in socket.recv, socket.fileno, socket.reload_tls, kept[0].stats:
            self.assertRaises(skein.Closed, call)
        self.assertRaises(skein.Closed, socket.listen, ANY)
        self.assertIsNone(socket.close().stats)

    def test_an_event_loop_notices_that_a_socket_was_closed(self):
        socket = Socket("pull")
        descriptor = socket.fileno()
        with selectors.DefaultSelector() as selector:
            selector.register(descriptor, selectors.EVENT_READ)
            self.assertEqual((socket.fileno(), selector.select(0)), (descriptor, []))
            socket.close()
            self.assertEqual(len(selector.select(0)), 1)
        del socket
        gc.collect()
        self.assertRaises(OSError, os.fstat, descriptor)


if __name__ == "__main__":
    unittest.main()
